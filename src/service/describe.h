/* What a command is about, for the audit log: members of a JSON object, each behind a comma. */
#ifndef SYNOD_SERVICE_DESCRIBE_H
#define SYNOD_SERVICE_DESCRIBE_H

#include "store/kv.h"

/* A JSON string alone. What is too long is cut: nobody hides what he does behind a long key. */
void describe_value(struct text *fields, struct bytes value);
void describe_text(struct text *fields, const char *name, struct bytes value);
void describe_range(struct text *fields, const struct key_range *range);
void describe_lease(struct text *fields, int64_t id);

#endif
