/* Fields of an encoded protobuf message, one by one, read where they lie. */
#ifndef SYNOD_FRONT_ETCD_FIELDS_H
#define SYNOD_FRONT_ETCD_FIELDS_H

#include "base/base.h"

enum wire {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_BYTES = 2,
    WIRE_FIXED32 = 5,
};

struct field_seen {
    uint64_t number;
    enum wire wire;
    uint64_t value;
    struct bytes content;
};

/* False at the end, and for nonsense, which the reader remembers. */
bool field_next(struct reader *r, struct field_seen *ret);

#endif
