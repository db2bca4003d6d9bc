/* Reading protobuf. */
#include "front/server/grpc/encoding.h"

bool field_next(struct reader *r, struct field_seen *ret)
{
    if (r->failed || reader_left(r) == 0)
        return false;
    uint64_t tag = read_varint(r);
    *ret = (struct field_seen){.number = tag >> 3, .wire = (enum wire)(tag & 7)};
    r->failed |= ret->number == 0;
    switch (ret->wire) {
    case WIRE_VARINT:
        ret->value = read_varint(r);
        break;
    case WIRE_FIXED64:
        (void)read_bytes(r, 8);
        break;
    case WIRE_BYTES:
        ret->content = read_sized(r);
        break;
    case WIRE_FIXED32:
        (void)read_bytes(r, 4);
        break;
    default:
        r->failed = true;
    }
    return !r->failed;
}

#define UNFOLDED_BYTES_MAX ((size_t)32 * 1024 * 1024)

struct unfolding {
    struct arena *arena;
    size_t left;
};

static void *unfold_alloc(void *owner, size_t size)
{
    struct unfolding *unfolding = owner;
    if (size > unfolding->left)
        return NULL;
    unfolding->left -= size;
    return arena_alloc(unfolding->arena, size);
}

static void unfold_free(void *owner, void *at)
{
    (void)owner;
    (void)at;
}

void *message_unfold(struct arena *arena, const ProtobufCMessageDescriptor *descriptor,
                     struct bytes message)
{
    struct unfolding unfolding = {.arena = arena, .left = UNFOLDED_BYTES_MAX};
    ProtobufCAllocator allocator = {unfold_alloc, unfold_free, &unfolding};
    static const uint8_t nothing[1];
    const uint8_t *data = message.size > 0 ? message.data : nothing;
    return protobuf_c_message_unpack(descriptor, &allocator, message.size, data);
}
