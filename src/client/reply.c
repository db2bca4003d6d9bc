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
#define POOL_MAX ((size_t)1 << 30) /* 2 bytes on the wire can decode to 100 */
#define DEPTH_MAX 32

struct pool_block {
    struct pool_block *next;
    size_t left;
    alignas(8) char data[];
};

static bool pool_grow(struct pool *pool, size_t size)
{
    size += BLOCK_MIN + pool->size / 4;
    struct pool_block *block =
        pool->size + size > POOL_MAX ? NULL : calloc(1, sizeof *block + size);
    if (block == NULL)
        return false;
    block->next = pool->blocks;
    block->left = size / 8 * 8;
    pool->blocks = block;
    pool->size += size;
    return true;
}

void *pool_array(struct pool *pool, size_t count, size_t size)
{
    size_t need = (count * size + 8) / 8 * 8;
    bool fits = pool->blocks != NULL && need <= pool->blocks->left;
    if (count > POOL_MAX / size || (!fits && !pool_grow(pool, need))) {
        pool->failed = true;
        return NULL;
    }
    pool->blocks->left -= need;
    return pool->blocks->data + pool->blocks->left;
}

ProtobufCBinaryData pool_join(struct pool *pool, struct synod_bytes bytes, const char *tail)
{
    size_t more = strlen(tail);
    uint8_t *copy = pool_array(pool, bytes.size + more, 1);
    if (copy == NULL)
        return to_wire(synod_text(""));
    memcpy(copy, to_wire(bytes).data, bytes.size);
    memcpy(copy + bytes.size, tail, more + 1);
    return (ProtobufCBinaryData){bytes.size + more, copy};
}

void pool_release(struct pool *pool)
{
    while (pool->blocks != NULL) {
        struct pool_block *next = pool->blocks->next;
        free(pool->blocks);
        pool->blocks = next;
    }
    *pool = (struct pool){0};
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

bool message_is_shallow(const ProtobufCMessageDescriptor *type, struct bytes message)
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

static void *on_alloc(void *pool, size_t size)
{
    return pool_array(pool, size, 1);
}

static void on_free(void *pool, void *at)
{
    (void)pool;
    (void)at;
}

/* Every response begins with its header. */
static bool unpack(struct reply *reply, const ProtobufCMessageDescriptor *type,
                   struct bytes message)
{
    ProtobufCAllocator allocator = {on_alloc, on_free, &reply->pool};
    if (message_is_shallow(type, message))
        reply->response = protobuf_c_message_unpack(type, &allocator, message.size, message.data);
    const Etcdserverpb__CompactionResponse *any = reply->response;
    if (any == NULL || any->header == NULL)
        return false;
    reply->view.revision = any->header->revision;
    reply->view.cluster_id = any->header->cluster_id;
    reply->view.member_id = any->header->member_id;
    reply->view.term = any->header->raft_term;
    return any->header->revision < INT64_MAX; /* callers add 1 */
}

struct reply *reply_decode(const ProtobufCMessageDescriptor *type, struct bytes message)
{
    struct pool pool = {0};
    struct reply *reply = pool_array(&pool, 1, sizeof *reply);
    if (reply == NULL)
        return NULL;
    *reply = (struct reply){.view = {.message = "", .bytes.data = ""}, .pool = pool};
    list_init(&reply->link);
    struct synod_bytes whole = {(const char *)message.data, message.size};
    if (type == NULL)
        reply->view.bytes = from_wire(pool_join(&reply->pool, whole, ""));
    if (!reply->pool.failed && (type == NULL || unpack(reply, type, message)))
        return reply;
    reply_free(reply);
    return NULL;
}

void reply_free(struct reply *reply)
{
    if (reply == NULL)
        return;
    struct pool pool = reply->pool; /* a copy: the reply itself is in the pool */
    list_remove(&reply->link);
    pool_release(&pool);
}
