/*
 * Memory pools, and the decoding of responses into them.
 *
 * A reply and everything that it points to share one pool, so they are freed together. Pool size
 * and nesting depth are bounded, so a faulty server cannot exhaust memory or the stack.
 */
#include "client/task.h"

#include <stdalign.h>
#include <stdlib.h>

#define BLOCK_MIN 512
#define PILE_MAX ((size_t)1 << 30) /* 2 bytes on the wire can decode to 100 */
#define DEPTH_MAX 32

struct pile_block {
    struct pile_block *next;
    size_t left;
    alignas(8) char data[];
};

static bool pile_grow(struct pile *pile, size_t size)
{
    size += BLOCK_MIN + pile->size / 4;
    struct pile_block *block =
        pile->size + size > PILE_MAX ? NULL : calloc(1, sizeof *block + size);
    if (block == NULL)
        return false;
    block->next = pile->blocks;
    block->left = size / 8 * 8;
    pile->blocks = block;
    pile->size += size;
    return true;
}

void *pile_array(struct pile *pile, size_t count, size_t size)
{
    size_t need = (count * size + 8) / 8 * 8;
    bool fits = pile->blocks != NULL && need <= pile->blocks->left;
    if (count > PILE_MAX / size || (!fits && !pile_grow(pile, need))) {
        pile->failed = true;
        return NULL;
    }
    pile->blocks->left -= need;
    return pile->blocks->data + pile->blocks->left;
}

ProtobufCBinaryData pile_join(struct pile *pile, struct synod_bytes bytes, const char *tail)
{
    size_t more = strlen(tail);
    uint8_t *copy = pile_array(pile, bytes.size + more, 1);
    if (copy == NULL)
        return to_wire(synod_text(""));
    memcpy(copy, to_wire(bytes).data, bytes.size);
    memcpy(copy + bytes.size, tail, more + 1);
    return (ProtobufCBinaryData){bytes.size + more, copy};
}

void pile_release(struct pile *pile)
{
    while (pile->blocks != NULL) {
        struct pile_block *next = pile->blocks->next;
        free(pile->blocks);
        pile->blocks = next;
    }
    *pile = (struct pile){0};
}

/* Skips one field; returns its type if it is a message. */
static const ProtobufCMessageDescriptor *
read_field(struct reader *reader, const ProtobufCMessageDescriptor *type, struct bytes *ret_body)
{
    uint64_t tag = read_varint(reader);
    reader->failed |= tag > UINT32_MAX;
    if (tag % 8 == PROTOBUF_C_WIRE_TYPE_VARINT) {
        (void)read_varint(reader);
        return NULL;
    }
    if (tag % 8 != PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED) {
        (void)read_bytes(reader, tag % 8 == PROTOBUF_C_WIRE_TYPE_64BIT ? 8 : 4);
        return NULL;
    }
    *ret_body = read_sized(reader);
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(type, (unsigned)(tag / 8));
    return field != NULL && field->type == PROTOBUF_C_TYPE_MESSAGE ? field->descriptor : NULL;
}

bool parcel_is_shallow(const ProtobufCMessageDescriptor *type, struct bytes message)
{
    const ProtobufCMessageDescriptor *types[DEPTH_MAX] = {type};
    struct reader readers[DEPTH_MAX] = {reader_of(message)};
    for (size_t depth = 1; depth > 0;) {
        struct reader *reader = &readers[depth - 1];
        if (reader->failed || depth == DEPTH_MAX)
            return false;
        if (reader_left(reader) == 0) {
            depth--;
            continue;
        }
        types[depth] = read_field(reader, types[depth - 1], &message);
        if (types[depth] != NULL && types[depth] != &mvccpb__key_value__descriptor) /* a leaf */
            readers[depth++] = reader_of(message);
    }
    return true;
}

static void *on_alloc(void *pile, size_t size)
{
    return pile_array(pile, size, 1);
}

static void on_free(void *pile, void *at)
{
    (void)pile;
    (void)at;
}

/* Every response begins with its header. */
static bool unpack(struct parcel *parcel, const ProtobufCMessageDescriptor *type,
                   struct bytes message)
{
    ProtobufCAllocator allocator = {on_alloc, on_free, &parcel->pile};
    if (parcel_is_shallow(type, message))
        parcel->response = protobuf_c_message_unpack(type, &allocator, message.size, message.data);
    const Etcdserverpb__CompactionResponse *any = parcel->response;
    if (any == NULL || any->header == NULL)
        return false;
    parcel->view.revision = any->header->revision;
    parcel->view.cluster_id = any->header->cluster_id;
    parcel->view.member_id = any->header->member_id;
    parcel->view.term = any->header->raft_term;
    return any->header->revision < INT64_MAX; /* callers add 1 */
}

struct parcel *parcel_decode(const ProtobufCMessageDescriptor *type, struct bytes message)
{
    struct pile pile = {0};
    struct parcel *parcel = pile_array(&pile, 1, sizeof *parcel);
    if (parcel == NULL)
        return NULL;
    *parcel = (struct parcel){.view = {.message = "", .bytes.data = ""}, .pile = pile};
    list_init(&parcel->link);
    struct synod_bytes whole = {(const char *)message.data, message.size};
    if (type == NULL)
        parcel->view.bytes = from_wire(pile_join(&parcel->pile, whole, ""));
    if (!parcel->pile.failed && (type == NULL || unpack(parcel, type, message)))
        return parcel;
    parcel_free(parcel);
    return NULL;
}

void parcel_free(struct parcel *parcel)
{
    if (parcel == NULL)
        return;
    struct pile pile = parcel->pile; /* a copy: the reply itself is in the pool */
    list_remove(&parcel->link);
    pile_release(&pile);
}
