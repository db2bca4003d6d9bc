/* Local reads for part of the data (--local-read-prefix): which reads a member's prefixes cover,
 * and which holders of a follower lease an entry cannot affect. The engine carries a holder's
 * prefixes to the leader as the opaque scope of its lease (quorum_lease.h). In a scope, each prefix
 * follows one byte with its length.
 *
 * Invariant: an entry spares a holder only if no covered read at that holder can give another
 * result because of it, apart from the header's revision. Whatever is not known to be harmless
 * spares no holder. */
#include "replica/reads/reads.h"

#define SCOPE_SIZE_MAX ((size_t)READ_PREFIXES_MAX * (1 + READ_PREFIX_SIZE_MAX))

struct blob *prefixes_scope(const struct replica_config *config)
{
    size_t size = 0;
    ensure(config->read_prefixes_count <= READ_PREFIXES_MAX);
    for (uint32_t i = 0; i < config->read_prefixes_count; i++)
        size += 1 + strlen(config->read_prefixes[i]);
    if (size == 0)
        return NULL;
    struct blob *scope = blob_new(config->mem, size);
    uint8_t *at = scope->data;
    for (uint32_t i = 0; i < config->read_prefixes_count; i++) {
        struct bytes prefix = bytes_text(config->read_prefixes[i]);
        ensure(prefix.size > 0 && prefix.size <= READ_PREFIX_SIZE_MAX);
        *at = (uint8_t)prefix.size;
        at += 1 + bytes_copy(at + 1, prefix).size;
    }
    blob_seal(scope);
    return scope;
}

/* Empty if the scope is malformed. */
static struct bytes next_prefix(struct reader *scope)
{
    struct bytes prefix = read_bytes(scope, read_u8(scope));
    return scope->failed ? BYTES_EMPTY : prefix;
}

/* --- Covered reads --------------------------------------------------------------------------- */

/* True if `end` is the first key after all that begin with the prefix. */
static bool ends_prefix(struct bytes end, struct bytes prefix)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == UINT8_MAX)
        prefix.size--;
    if (prefix.size == 0 || end.size != prefix.size)
        return false;
    size_t last = prefix.size - 1;
    return bytes_begin(end, bytes_of(prefix.data, last)) && end.data[last] == prefix.data[last] + 1;
}

static bool covers_range(const struct replica *r, const struct key_range *range)
{
    for (struct reader scope = reader_of(blob_bytes(r->reads.scope)); !reader_done(&scope);) {
        struct bytes prefix = next_prefix(&scope);
        if (bytes_begin(range->key, prefix) &&
            (key_range_single(range) || bytes_begin(range->end, prefix) ||
             ends_prefix(range->end, prefix)))
            return true;
    }
    return false;
}

/* A revision that is not applied here may exist elsewhere. */
static bool covers_query(const struct replica *r, const struct range_query *query)
{
    return covers_range(r, &query->range) &&
           query->revision <= store_revision(machine_store(r->machine));
}

static bool covers_operations(const struct replica *r, const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->compares_count; i++) {
        if (!covers_range(r, &txn->compares[i].range))
            return false;
    }
    for (uint32_t i = 0; i < txn_size(txn); i++) {
        const struct command *op = txn_at(txn, i);
        if (op->kind == COMMAND_TXN ? !covers_operations(r, &op->txn)
                                    : op->kind != COMMAND_RANGE || !covers_query(r, &op->range))
            return false;
    }
    return true;
}

/* Counting one key is how a client learns the current revision, whichever keys it may read. */
bool replica_covers_query(const struct replica *r, const struct range_query *query)
{
    return r->reads.scope != NULL && replica_readable(r) == STATUS_OK &&
           !(query->count_only && key_range_single(&query->range)) && covers_query(r, query);
}

/* A transaction that names no key is good for nothing but its revision. */
static bool names_keys(const struct txn *txn)
{
    bool found = txn->compares_count > 0;
    for (uint32_t i = 0; i < txn_size(txn) && !found; i++)
        found = txn_at(txn, i)->kind != COMMAND_TXN || names_keys(&txn_at(txn, i)->txn);
    return found;
}

bool replica_covers_txn(const struct replica *r, const struct txn *txn)
{
    return r->reads.scope != NULL && replica_readable(r) == STATUS_OK && names_keys(txn) &&
           covers_operations(r, txn);
}

/* --- Entries --------------------------------------------------------------------------------- */

static bool overlaps(struct bytes prefixes, const struct key_range *range)
{
    for (struct reader scope = reader_of(prefixes); !reader_done(&scope);) {
        struct bytes prefix = next_prefix(&scope);
        if (bytes_begin(range->key, prefix) || key_range_contains(range, prefix))
            return true;
    }
    return false;
}

/* Looks at both branches of a transaction. Decoding has bounded the depth. */
static bool writes_into(struct bytes prefixes, const struct command *op)
{
    if (op->kind == COMMAND_PUT)
        return overlaps(prefixes, &(struct key_range){.key = op->put.key});
    if (op->kind == COMMAND_DELETE)
        return overlaps(prefixes, &op->delete.range);
    for (uint32_t i = 0; op->kind == COMMAND_TXN && i < txn_size(&op->txn); i++) {
        if (writes_into(prefixes, txn_at(&op->txn, i)))
            return true;
    }
    return false;
}

static bool may_affect(struct bytes prefixes, const struct command *command)
{
    struct command storage;
    const struct command *op = command_operation(command, &storage);
    return !command_is_confined(command->kind) || (op != NULL && writes_into(prefixes, op));
}

static member_set spared_by(const struct replica *r, struct bytes encoded, member_set holders,
                            struct arena *arena)
{
    struct command command;
    if (command_decode(encoded, arena, &command) != STATUS_OK)
        return 0;
    members_each (index, holders) {
        if (may_affect(engine_lease_scope(r->engine, index), &command))
            holders &= ~((member_set)1 << index);
    }
    return holders;
}

member_set prefixes_spared(const struct replica *r, struct bytes entry)
{
    member_set holders = 0;
    struct batch_header header;
    struct arena arena;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        size_t size = engine_lease_scope(r->engine, i).size;
        holders |= (member_set)(size > 0 && size <= SCOPE_SIZE_MAX) << i;
    }
    if (holders == 0 || batch_header_load(entry, &header) != STATUS_OK)
        return 0;
    struct reader commands = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    arena_init(&arena, r->mem);
    for (uint32_t i = 0; i < header.count && holders != 0; i++) {
        holders = spared_by(r, read_bytes(&commands, read_u32(&commands)), holders, &arena);
        arena_reset(&arena);
    }
    arena_release(&arena);
    return holders;
}
