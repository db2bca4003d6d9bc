/* The local parts of all services, for host.c. */
#include "service/table.h"
#include "service/local/part.h"

DEFINE_LOCAL_PARTS(SERVICE_TABLE);
