/* Parses the record of a user's state machine (machine_record.h). */
#include "session/machine_record.h"

#include <jansson.h>
#include <stdio.h>

static constexpr size_t RECORD_SIZE_MAX = 4096;

bool machine_record_parse(struct bytes value, struct machine_record *ret_record)
{
    const char *position;
    const char *sha256;
    if (value.size == 0 || value.size > RECORD_SIZE_MAX)
        return false;
    json_t *fields = json_loadb((const char *)value.data, value.size, 0, nullptr);
    bool parsed = json_unpack(fields, "{s:I, s:I, s:s, s:s}", "format", &ret_record->format, "slot",
                              &ret_record->slot, "position", &position, "sha256", &sha256) == 0;
    if (parsed) {
        snprintf(ret_record->position, sizeof ret_record->position, "%s", position);
        snprintf(ret_record->sha256, sizeof ret_record->sha256, "%s", sha256);
    }
    json_decref(fields);
    return parsed;
}

bool machine_is_record(struct bytes value)
{
    struct machine_record ignored;
    return machine_record_parse(value, &ignored);
}
