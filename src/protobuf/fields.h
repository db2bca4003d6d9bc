/* Decodes a flat protobuf message straight into a struct, by a table of its fields. */
#ifndef SYNOD_PROTOBUF_FIELDS_H
#define SYNOD_PROTOBUF_FIELDS_H

#include "protobuf/protobuf.h"

/* What a field becomes. */
enum field_kind {
    KIND_UNKNOWN, /* skipped */
    KIND_BYTES,
    KIND_I64,
    KIND_ENUM,
    KIND_BOOL,
};

/* Where a message's field is stored. Arrays of these are indexed by field number. */
struct field {
    enum field_kind kind;
    size_t offset;
};

/* Bytes point into the message. INVALID: it is malformed. */
static inline enum status fields_read(struct bytes message, const struct field *fields,
                                      size_t count, void *into)
{
    struct reader r = reader_of(message);
    struct wire_field seen;
    while (field_next(&r, &seen)) {
        if (seen.number >= count || fields[seen.number].kind == KIND_UNKNOWN)
            continue;
        enum field_kind kind = fields[seen.number].kind;
        void *at = (uint8_t *)into + fields[seen.number].offset;
        r.failed = seen.wire != (kind == KIND_BYTES ? WIRE_BYTES : WIRE_VARINT);
        if (kind == KIND_BYTES)
            *(struct bytes *)at = seen.content;
        else if (kind == KIND_I64)
            *(int64_t *)at = (int64_t)seen.value;
        else if (kind == KIND_ENUM)
            *(uint32_t *)at = (uint32_t)seen.value;
        else
            *(bool *)at = seen.value != 0;
    }
    return r.failed ? STATUS_INVALID : STATUS_OK;
}

#endif
