#include "roster/may_stop.h"

static const json_t *own_entry(const json_t *document)
{
    return status_member(document, field_id(document, "member"));
}

bool may_stop(const json_t *document)
{
    const json_t *entry = own_entry(document);
    return entry == NULL || json_is_true(json_object_get(entry, "may_stop"));
}

const json_t *status_member_named(const json_t *document, const char *name)
{
    size_t i = 0;
    while (status_member_at(document, i) != NULL &&
           strcmp(field_text(status_member_at(document, i), "name"), name) != 0)
        i++;
    return status_member_at(document, i);
}

bool may_stop_other(const json_t *document, const char *name)
{
    return json_is_true(json_object_get(status_member_named(document, name), "may_stop"));
}
