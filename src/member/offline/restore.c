/* Writes a backup as a member's directory: an identity, an empty log, and a snapshot of the slot
 * after which the first configuration begins. The member is new although it has state, and
 * bootstraps its cluster as usual. Its first entry raises the counters (machine/raise.h).
 *
 * Invariant: the identity is written last, and no member starts without it (target.h). */
#include "member/internal.h"

#include "compress/compress.h"
#include "journal/journal.h"
#include "member/offline/target.h"
#include "service/consul/tokens.h"
#include "service/kv/command.h"
#include "service/stream/read.h"
#include "service/znode/read.h"
#include "store/import_leases.h"
#include "world/log.h"

#include <inttypes.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define FIRST_SLOT 1u
/* A smaller backup is restored uncompressed, and the new cluster compresses it itself. */
#define COMPRESSED_FROM_BYTES (UINT64_C(256) * 1024 * 1024)
#define TERM_MAX (UINT64_C(1) << 61) /* of a backup; with any bump, the term fits 63 bits */
#define SLICE_FRAMING 64U            /* more than the file adds to each slice of a snapshot */

struct writing {
    struct offline offline;
    struct machine_saver *saver;
    enum status status;
};

static bool fail(struct text *error, const char *what, const char *why)
{
    return text_fail(error, "%s: %s", what, why);
}

static bool compresses(const struct database *database, const struct database_change *change)
{
    enum compression_mode mode = compression_mode_of(change->compression);
    return mode == COMPRESSION_AUTO ? database_history_bytes(database) >= COMPRESSED_FROM_BYTES
                                    : mode != COMPRESSION_OFF;
}

/* A backup without root has no authentication, so the members' own hash file admits root. */
static void set_root_hash(struct users *users, const char *hash)
{
    struct user *root = (struct user *)users_find(users, bytes_text(ROOT));
    if (root == NULL || hash == NULL)
        return;
    struct users_change change = {USERS_PASSWORD, .name = root->name, .value = bytes_text(hash)};
    root->passwordless = false;
    enum refusal refusal = users_apply(users, &change);
    ensure(refusal == REFUSAL_NONE);
}

static uint64_t count_streams(const struct machine *machine)
{
    return streams_names(machine_keyspace(machine, KEYSPACE_STREAMS), BYTES_EMPTY, NULL).left;
}

/* The state machine at FIRST_SLOT; NULL on failure. */
static struct machine *machine_of(const struct database *database,
                                  const struct database_change *change, const struct era *era,
                                  struct text *error, struct restored *ret_found)
{
    struct machine *machine = machine_new(mem_system(), era);
    struct users users;
    users_init(&users, mem_system());
    store_use_compressor(machine_store(machine),
                         &(struct store_compressor){.algorithm = compressor_system()});
    if (compresses(database, change))
        machine_enable_compression(machine);
    bool good = database_restore(database, change, machine_store(machine), error) == STATUS_OK &&
                database_extras(database, machine, error) == STATUS_OK &&
                database_users(database, &users, error) == STATUS_OK;
    set_root_hash(&users, change->root_hash);
    bool has_root = users_find(&users, bytes_text(ROOT)) != NULL;
    if (good && machine_take_users(machine, &users) != STATUS_OK)
        good = fail(error, "users and roles", "there are too many");
    users_release(&users);
    if (good) {
        bool drops = consul_totals(machine).tokens > 0 && database_users_changed(database);
        if (drops)
            consul_remove_tokens(machine);
        leases_adopt_checkpoints(machine);
        if (!change->keep_revisions)
            machine_await_raise(machine);
        machine_apply(machine, FIRST_SLOT, BYTES_EMPTY);
        const struct store *store = machine_store(machine);
        struct consul_totals consul = consul_totals(machine);
        *ret_found = (struct restored){.revision = store_revision(store),
                                       .keys = store_keys(store),
                                       .leases = store_client_leases(store),
                                       .users = machine_users(machine)->users_count,
                                       .streams = count_streams(machine),
                                       .znodes = znode_totals(machine).nodes,
                                       .consul_keys = consul.keys,
                                       .consul_instances = consul.instances,
                                       .consul_sessions = consul.sessions,
                                       .consul_tokens = consul.tokens,
                                       .tokens_dropped = drops,
                                       .compressed = store_compression_enabled(store),
                                       .has_root = has_root};
        shard_referrals(machine, ret_found->referrals);
        shard_forget_endpoints(machine);
        return machine;
    }
    machine_free(machine);
    return NULL;
}

/* The size of the machine's snapshot file. */
static uint64_t snapshot_bytes(struct machine *machine)
{
    struct machine_saver *saver = machine_save(machine);
    struct buffer slice;
    uint64_t size = 0;
    buffer_init(&slice, mem_system(), SIZE_MAX / 2);
    for (bool more = true; more; buffer_clear(&slice)) {
        more = machine_save_next(saver, &slice);
        size += slice.size + SLICE_FRAMING;
    }
    buffer_release(&slice);
    machine_save_end(saver);
    return size;
}

/* A file system without a fixed size reports a total of 0. */
static bool check_space(const char *directory, struct machine *machine, struct text *error)
{
    struct statvfs disk;
    if (statvfs(directory, &disk) != 0 || disk.f_blocks == 0)
        return true;
    uint64_t needed = snapshot_bytes(machine);
    uint64_t available = (uint64_t)(geteuid() == 0 ? disk.f_bfree : disk.f_bavail) * disk.f_frsize;
    return needed <= available ||
           text_fail(error,
                     "no space for the restored data: it needs %" PRIu64 " MiB, and %s has %" PRIu64
                     " MiB free. Free some space or use a larger disk, and restore again",
                     (needed >> 20) + 1, directory, available >> 20);
}

static bool produce(void *owner, struct buffer *slice)
{
    struct writing *writing = owner;
    return machine_save_next(writing->saver, slice);
}

static void on_written(void *owner, enum status status, uint64_t size)
{
    struct writing *writing = owner;
    (void)size;
    writing->status = status;
    uv_stop(&writing->offline.loop);
}

static bool write_member(struct writing *writing, struct machine *machine,
                         struct identity *identity, struct text *error)
{
    struct world *world = real_world_world(writing->offline.real);
    struct identity made;
    struct snapshot_config config = {
        .world = world, .mem = mem_system(), .cluster = identity->cluster};
    struct snapshot_header header = {.slot = FIRST_SLOT, .era = identity->era};
    writing->saver = machine_save(machine);
    if (snapshot_write(&config, &header, writing, produce, on_written) != NULL)
        uv_run(&writing->offline.loop, UV_RUN_DEFAULT);
    machine_save_end(writing->saver);
    if (writing->status != STATUS_OK)
        return fail(error, "cannot write the snapshot", status_text(writing->status));
    identity->disk = world->ops->random(world) | 1;
    return identity_open(world, mem_system(), identity, 0, error, &made) == STATUS_OK;
}

bool restore_measure(const struct database *database, const char *compression, struct text *error,
                     struct restored *ret_found, uint64_t *ret_bytes)
{
    static const struct era any = {.number = 1, .cluster_version = 1};
    const struct database_change change = {.compression = compression};
    struct machine *machine = machine_of(database, &change, &any, error, ret_found);
    if (machine == NULL)
        return false;
    if (ret_bytes != NULL)
        *ret_bytes = snapshot_bytes(machine);
    machine_free(machine);
    return true;
}

bool restore_try(const struct database *database, struct text *error, struct restored *ret_found)
{
    return restore_measure(database, NULL, error, ret_found, NULL);
}

/* As etcdutl's flag promises, a bump keeps the term increasing even without the raise. Never 0,
 * because in Raft each slot has a term. */
static uint64_t first_term(const struct database *database, const struct database_change *change)
{
    return change->bump > 0 ? min_u64(database_term(database), TERM_MAX) + (uint64_t)change->bump
                            : 1;
}

/* Members link only if their generations are equal. It is that of earlier releases only if they
 * restore the same state. They never await a raise, and they change the counters of services. */
static uint64_t generation_of(const struct database *database, const struct database_change *change,
                              struct machine *machine)
{
    const struct store *store = machine_store(machine);
    uint64_t generation =
        hash_bytes((uint64_t)change->bump, bytes_of(database->sum, DATABASE_SUM_SIZE));
    generation = hash_fold(generation, change->mark_compacted);
    if (first_term(database, change) != 1)
        generation = hash_fold(generation, first_term(database, change));
    if (store_has_lease_checkpoints(store))
        generation = hash_fold(generation, CLUSTER_VERSION_LEASE_CHECKPOINTS);
    if (store_compression_enabled(store))
        generation = hash_fold(generation, CLUSTER_VERSION_COMPRESSION);
    if (machine_awaits_raise(machine) || machine_needs_time(machine))
        generation = hash_fold(generation, CLUSTER_VERSION_RAISE + machine_awaits_raise(machine));
    if (shard_move_at(machine, 0, &(struct shard){0})) /* they keep the endpoints of a move */
        generation = hash_fold(generation, KEYSPACE_SHARD);
    if (change->root_hash != NULL) /* the comparison of states does not cover users */
        generation = hash_bytes(generation, bytes_text(change->root_hash));
    return generation | 1;
}

bool restore_in_place(const struct database *database, const struct database_change *change,
                      const char *directory, struct identity *identity, struct text *error,
                      struct restored *ret_restored)
{
    if (!change->keep_revisions && raise_floor_at(log_wall_us() / 1000) == 0)
        return text_fail(error, RAISE_CLOCK_WRONG);
    struct era era = identity_era(identity);
    era.slot = FIRST_SLOT;
    era.round = first_term(database, change);
    struct machine *machine = machine_of(database, change, &era, error, ret_restored);
    if (machine == NULL)
        return false;
    identity->generation = generation_of(database, change, machine);
    struct writing writing = {.status = STATUS_IO};
    target_make_parents(directory);
    bool begun = offline_open(&writing.offline, directory, error) && target_begin(directory, error);
    bool good = begun && check_space(directory, machine, error) &&
                write_member(&writing, machine, identity, error);
    if (good)
        target_finish(directory);
    else if (begun)
        target_abandon(directory);
    offline_close(&writing.offline);
    machine_free(machine);
    return good;
}

bool restore_directory(const struct database *database, const struct database_change *change,
                       const char *directory, struct identity *identity, struct text *error,
                       struct restored *ret_restored)
{
    if (!target_is_free(directory, error) ||
        !restore_in_place(database, change, directory, identity, error, ret_restored))
        return false;
    target_give_to_owner(directory);
    return true;
}
