/* The replicated parts of all services, for the machine. */
#include "service/table.h"

DEFINE_SERVICES(SERVICE_TABLE);
