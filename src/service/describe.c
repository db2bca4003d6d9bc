#include "service/describe.h"

#define VALUE_MAX 300U /* of one value, as it is written */

void describe_value(struct text *fields, struct bytes value)
{
    size_t at = fields->size;
    value.size = value.size < VALUE_MAX ? value.size : VALUE_MAX;
    text_json(fields, value);
    for (; fields->size - at > VALUE_MAX + 2; text_json(fields, value)) {
        value.size /= 2;
        text_cut(fields, at);
    }
}

void describe_text(struct text *fields, const char *name, struct bytes value)
{
    text_add(fields, ",\"");
    text_add(fields, name);
    text_add(fields, "\":");
    describe_value(fields, value);
}

void describe_range(struct text *fields, const struct key_range *range)
{
    describe_text(fields, "key", range->key);
    if (range->end.size > 0)
        describe_text(fields, "range_end", range->end);
}

void describe_lease(struct text *fields, int64_t id)
{
    text_add(fields, ",\"lease\":\"");
    text_hex(fields, (uint64_t)id);
    text_add(fields, "\"");
}
