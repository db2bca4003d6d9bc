/* Parcel: one reply with all that it points to, in a pile that is freed at once.
 *
 * Unlike base's arenas, a pile survives that memory runs out, and remembers it: whoever builds
 * something in one goes on as far as he can, and looks at `failed` once, at the end. */
#ifndef SYNOD_CLIENT_PARCEL_H
#define SYNOD_CLIENT_PARCEL_H

#include "base/base.h"

#include <etcd_rpc.pb-c.h>
#include <synod.h>

struct pile { /* all zero: empty */
    struct pile_block *blocks;
    size_t size; /* of all of them */
    bool failed;
};

/* Zeroed, and with one more zero byte behind it; or NULL. */
void *pile_array(struct pile *pile, size_t count, size_t size);
/* `bytes`, and `tail` behind them; empty if it fails. */
ProtobufCBinaryData pile_join(struct pile *pile, struct synod_bytes bytes, const char *tail);
void pile_release(struct pile *pile);

struct parcel {
    struct synod_reply reply;
    const void *response; /* the message, decoded */
    struct pile pile;
    struct list link;
};

/* Decodes a message, and fills in what its header says; without a type it becomes reply.bytes.
 * NULL: it is malformed, or there is no memory. */
struct parcel *parcel_decode(const ProtobufCMessageDescriptor *type, struct bytes message);
/* Harmless with NULL. */
void parcel_free(struct parcel *parcel);
/* May protobuf-c be given this? It would follow messages in messages until the stack is full. */
bool parcel_is_shallow(const ProtobufCMessageDescriptor *type, struct bytes message);

static inline ProtobufCBinaryData to_wire(struct synod_bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size,
                                 (uint8_t *)(uintptr_t)(bytes.size > 0 ? bytes.data : "")};
}

static inline struct synod_bytes from_wire(ProtobufCBinaryData data)
{
    return (struct synod_bytes){data.len > 0 ? (const char *)data.data : "", data.len};
}

#endif
