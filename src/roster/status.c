/* Reads the members' status documents (roster.h). */
#include "roster/roster.h"

#include <stdlib.h>

#define REPORT_LATE_MS 1500 /* members report every second */

const char *field_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

json_int_t field_number(const json_t *object, const char *key)
{
    return json_integer_value(json_object_get(object, key));
}

uint64_t field_id(const json_t *object, const char *key)
{
    return strtoull(field_text(object, key), NULL, 16);
}

static json_int_t weight_of(const json_t *document)
{
    return field_number(json_object_get(document, "verdict"), "weight");
}

json_t *status_parse(const ProtobufCMessage *response)
{
    const Synod__HealthResponse *health = (const void *)response;
    json_t *document = health != NULL
                           ? json_loadb((const char *)health->json.data, health->json.len, 0, NULL)
                           : NULL;
    if (weight_of(document) != 0)
        return document;
    json_decref(document);
    return NULL;
}

json_t *status_member_at(const json_t *document, size_t index)
{
    return index < MEMBERS_MAX ? json_array_get(json_object_get(document, "members"), index) : NULL;
}

json_t *status_member(const json_t *document, uint64_t id)
{
    size_t i = 0;
    while (status_member_at(document, i) != NULL &&
           field_id(status_member_at(document, i), "id") != id)
        i++;
    return status_member_at(document, i);
}

const char *status_client_url(const json_t *document, uint64_t id)
{
    return field_text(status_member(document, id), "client_url");
}

bool status_serves(const json_t *document)
{
    return strcmp(field_text(json_object_get(document, "verdict"), "health"), "unavailable") != 0;
}

bool status_is_as_informed(const json_t *document, const json_t *other)
{
    return weight_of(document) >= weight_of(other);
}

bool status_is_up(const json_t *document, uint64_t id, bool answered)
{
    const json_t *member = status_member(document, id);
    return json_is_true(json_object_get(member, "alive")) &&
           (answered || field_number(member, "silent_ms") < REPORT_LATE_MS);
}
