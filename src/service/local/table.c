/* Defines the table of all services' local parts (service/table.h), which host.c runs. */
#include "service/table.h"

DEFINE_LOCAL_PARTS(SERVICE_TABLE);
