/* The entries of streams. As in Redis, each has an increasing id and pairs of a field and a
 * value. */
#ifndef SYNOD_SERVICE_STREAM_ENTRY_H
#define SYNOD_SERVICE_STREAM_ENTRY_H

#include "base/base.h"

/* Written `<ms>-<seq>`. No entry has 0-0. */
struct stream_id {
    uint64_t ms;
    uint64_t seq;
};

#define STREAM_ID_ZERO ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})
#define STREAM_ID_TEXT_SIZE 42 /* with the terminator */

/* Negative, zero or positive. */
int stream_id_compare(struct stream_id a, struct stream_id b);
bool stream_id_is_zero(struct stream_id id);
/* Step to the next or the previous id; false, and no change, if there is none. */
bool stream_id_next(struct stream_id *id);
bool stream_id_previous(struct stream_id *id);
void stream_id_text(struct text *text, struct stream_id id);
/* `<ms>-<seq>`, or `<ms>` alone, which gets `missing_seq`. False for anything else. */
bool stream_id_parse(struct bytes text, uint64_t missing_seq, struct stream_id *ret_id);

/* Fields are stored as RESP bulk strings, `$<length>\r\n<bytes>\r\n` for each name and each value,
 * so that a reply only copies them. */
struct stream_fields {
    uint32_t pairs; /* at least 1; 0 stands for an entry that is gone */
    struct bytes encoded;
};

/* From 2 * `pairs` strings (name, value, name, ...), in the arena. */
struct stream_fields stream_fields_of(struct arena *arena, const struct bytes *strings,
                                      uint32_t pairs);
/* The next name or value from a reader of `encoded`; the reader fails if there is none. */
struct bytes stream_fields_read(struct reader *r);
/* Returns whether the fields are well formed. */
bool stream_fields_valid(const struct stream_fields *fields);

struct stream_entry {
    struct stream_id id;
    struct stream_fields fields;
    uint64_t added_ms;     /* by the log's clock */
    struct bytes only_for; /* a revived dead letter: the only group that gets it; else NULL data */
};

#endif
