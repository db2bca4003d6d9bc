/* Invariant: no compaction is pending between calls. So the state, and a backup of it, depend only
 * on the slot, and not on when a member wrote the snapshot or how far it had compacted by then. */
#include "member/offline/replay.h"

#include "compress/compress.h"
#include "world/real.h"

/* As on a busy member, so many bytes of the newest values may stay uncompressed. */
#define COMPRESSION_BACKLOG (UINT64_C(64) * 1024 * 1024)
#define COMPRESSION_SLICE (UINT64_C(256) * 1024)
#define PART_MAX ((size_t)SNAPSHOT_BLOCK_HEADER_SIZE + SNAPSHOT_BLOCK_MAX)

void replay_begin(struct replay *replay, bool checks_values,
                  void (*on_damage)(void *owner, int64_t revision))
{
    static const struct era any = {.number = 1, .cluster_version = 1};
    *replay = (struct replay){.machine = machine_new(mem_system(), &any)};
    struct store *store = machine_store(replay->machine);
    store_use_compressor(store, &(struct store_compressor){.algorithm = compressor_system(),
                                                           .on_damage = on_damage});
    if (checks_values)
        store_distrust_snapshot(store);
    replay->loader = machine_load(replay->machine, CLUSTER_VERSION_LATEST);
    buffer_init(&replay->partial, mem_system(), 2 * PART_MAX);
}

static bool load_result(enum status status, struct text *error)
{
    if (status == STATUS_UNSUPPORTED)
        return text_fail(error, "the snapshot needs a newer release of synod");
    return status == STATUS_OK || text_fail(error, "the snapshot is damaged");
}

/* Leaves an incomplete block in `left`. */
static enum status load_blocks(struct replay *replay, struct bytes *left)
{
    enum status status = STATUS_OK;
    for (size_t used = 1; used > 0 && status == STATUS_OK;) {
        struct bytes content;
        status = snapshot_check_take(&replay->check, *left, &used, &content);
        if (status == STATUS_OK && content.size > 0)
            status = machine_load_piece(replay->loader, content);
        *left = bytes_from(*left, used);
    }
    return status;
}

bool replay_load(struct replay *replay, struct bytes piece, struct text *error)
{
    struct buffer *partial = &replay->partial;
    enum status status = STATUS_OK;
    if (partial->size > 0) {
        size_t held = partial->size;
        buffer_append(partial, bytes_of(piece.data, min_u64(piece.size, PART_MAX)));
        struct bytes left = buffer_bytes(partial);
        status = load_blocks(replay, &left);
        size_t used = partial->size - left.size;
        if (used < held)
            return load_result(status, error); /* the whole piece did not complete the block */
        piece = bytes_from(piece, used - held);
        buffer_clear(partial);
    }
    if (status == STATUS_OK)
        status = load_blocks(replay, &piece);
    buffer_append(partial, piece);
    return load_result(status, error);
}

/* Does what a member does in the background to free memory. */
static void settle(struct machine *machine)
{
    struct store *store = machine_store(machine);
    store_skip_compaction_hash(store);
    while (store_work(store, UINT32_MAX))
        continue;
    machine_compress_values(machine, true);
    while (store_compression_backlog(store) > COMPRESSION_BACKLOG &&
           store_compress(store, COMPRESSION_SLICE))
        continue;
}

bool replay_load_end(struct replay *replay, uint64_t cluster, uint64_t slot, struct text *error)
{
    enum status status = machine_load_end(replay->loader);
    replay->loader = NULL;
    if (replay->check.expected != SNAPSHOT_PART_END)
        return text_fail(error, "the snapshot is truncated");
    if (!load_result(status, error))
        return false;
    if (replay->check.header.cluster != cluster || machine_slot(replay->machine) != slot)
        return text_fail(error, "the snapshot is of slot %" PRIu64 " in cluster %" PRIx64,
                         machine_slot(replay->machine), replay->check.header.cluster);
    settle(replay->machine);
    return true;
}

bool replay_apply(struct replay *replay, struct bytes entry, struct text *error)
{
    struct machine *machine = replay->machine;
    machine_apply(machine, machine_slot(machine) + 1, entry);
    /* From here on, machine_apply would skip the commands that this release does not know. */
    if (machine_era(machine)->cluster_version > CLUSTER_VERSION_LATEST)
        return text_fail(error,
                         "slot %" PRIu64
                         " raises the cluster version to %u, which needs a newer release of synod",
                         machine_slot(machine), machine_era(machine)->cluster_version);
    settle(machine);
    return true;
}

struct slot_digests replay_digests(const struct machine *machine)
{
    struct slot_digests digests = {0};
    (void)machine_digests_at(machine, machine_slot(machine), &digests);
    return digests;
}

void replay_end(struct replay *replay)
{
    if (replay->loader != NULL) {
        enum status abandoned = machine_load_end(replay->loader);
        (void)abandoned;
    }
    machine_free(replay->machine);
    if (replay->partial.mem != NULL)
        buffer_release(&replay->partial);
    *replay = (struct replay){0};
}
