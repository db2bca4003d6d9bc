/* Named counters that only grow: the example service of src/service/README.md. */
#ifndef SYNOD_SERVICE_COUNTER_COMMAND_H
#define SYNOD_SERVICE_COUNTER_COMMAND_H

#include "machine/machine.h"

#define SERVICE_COUNTER 31u
#define KEYSPACE_COUNTER 15u /* key: the name; value: 8 bytes, little-endian */

#define COMMAND_COUNTER_ADD COMMAND_KIND(SERVICE_COUNTER, 1)

#define REFUSAL_COUNTER_OVERFLOW SERVICE_REFUSAL(SERVICE_COUNTER, 1) /* sum above UINT64_MAX */
#define REFUSAL_COUNTER_NAME SERVICE_REFUSAL(SERVICE_COUNTER, 2)     /* empty or too long */

#define COUNTER_NAME_MAX 255u

struct counter_command {
    struct bytes name;
    uint64_t amount;
};

#define COUNTER_COMMAND(command) PAYLOAD_AS(struct counter_command, command)
#define COUNTER_PAYLOAD(...) PAYLOAD_OF(struct counter_command, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct counter_command);

struct counter_result {
    uint64_t value;
};

#define COUNTER_RESULT(result) PAYLOAD_AS(struct counter_result, result)
RESULT_PAYLOAD_FITS(struct counter_result);

/* Emitted by every successful add. Borrowed for the call of `on_event`. */
struct counter_event {
    struct bytes name;
    uint64_t value;
};

static inline bool counter_name_valid(struct bytes name)
{
    return name.size > 0 && name.size <= COUNTER_NAME_MAX;
}

/* The value in this member's state; 0 if the counter does not exist. */
uint64_t counter_value(const struct machine *machine, struct bytes name);

#endif
