/* Defines the table of all services' replicated parts (table.h), which the state machine
 * applies. */
#include "service/table.h"

DEFINE_SERVICES(SERVICE_TABLE);
