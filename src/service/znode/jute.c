/* Reads and writes Jute, ZooKeeper's serialization format. Malformed input only fails the
 * reader. */
#include "service/znode/jute.h"

int32_t jute_read_int(struct reader *r)
{
    return (int32_t)__builtin_bswap32(read_u32(r));
}

uint64_t jute_read_long(struct reader *r)
{
    return __builtin_bswap64(read_u64(r));
}

struct bytes jute_read_bytes(struct reader *r, bool *ret_null)
{
    int32_t size = jute_read_int(r);
    if (ret_null != NULL)
        *ret_null = size == -1;
    return size == -1 ? BYTES_EMPTY : read_bytes(r, (uint32_t)size);
}

uint32_t jute_read_count(struct reader *r, size_t least)
{
    int32_t count = jute_read_int(r);
    r->failed |= count != -1 && (uint32_t)count > reader_left(r) / least;
    return r->failed || count == -1 ? 0 : (uint32_t)count;
}

void jute_read_acl(struct reader *r, struct arena *arena, struct znode_op *op)
{
    op->acl_count = jute_read_count(r, 3 * sizeof(int32_t));
    struct znode_acl *acl = arena_alloc(arena, op->acl_count * sizeof *acl);
    for (uint32_t i = 0; i < op->acl_count; i++) {
        acl[i].rights = (uint32_t)jute_read_int(r);
        acl[i].who.scheme = jute_read_bytes(r, NULL);
        acl[i].who.id = jute_read_bytes(r, NULL);
    }
    op->acl = acl;
}

void jute_read_stat(struct reader *r, bool persisted, struct znode_stat *ret_stat)
{
    ret_stat->czxid = jute_read_long(r);
    ret_stat->mzxid = jute_read_long(r);
    ret_stat->ctime = jute_read_long(r);
    ret_stat->mtime = jute_read_long(r);
    ret_stat->version = jute_read_int(r);
    ret_stat->cversion = jute_read_int(r);
    ret_stat->aversion = jute_read_int(r);
    ret_stat->owner = jute_read_long(r);
    ret_stat->data_size = persisted ? 0 : (uint32_t)jute_read_int(r);
    ret_stat->children = persisted ? 0 : (uint32_t)jute_read_int(r);
    ret_stat->pzxid = jute_read_long(r);
}

void jute_int(struct buffer *buffer, int32_t value)
{
    buffer_u32(buffer, __builtin_bswap32((uint32_t)value));
}

void jute_long(struct buffer *buffer, uint64_t value)
{
    buffer_u64(buffer, __builtin_bswap64(value));
}

void jute_bytes(struct buffer *buffer, struct bytes bytes)
{
    jute_int(buffer, (int32_t)bytes.size);
    buffer_append(buffer, bytes);
}

void jute_stat(struct buffer *buffer, const struct znode_stat *stat)
{
    jute_long(buffer, stat->czxid);
    jute_long(buffer, stat->mzxid);
    jute_long(buffer, stat->ctime);
    jute_long(buffer, stat->mtime);
    jute_int(buffer, stat->version);
    jute_int(buffer, stat->cversion);
    jute_int(buffer, stat->aversion);
    jute_long(buffer, stat->owner);
    jute_int(buffer, (int32_t)stat->data_size);
    jute_int(buffer, (int32_t)stat->children);
    jute_long(buffer, stat->pzxid);
}
