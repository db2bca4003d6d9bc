/* Disaster recovery: one member continues alone after its cluster has lost its quorum.
 *
 * The replica starts without links and counts itself as every quorum. Like a new leader, it commits
 * all that it had accepted. It then commits a configuration without the other members. The result
 * is an ordinary log.
 *
 * Invariant: the identity gets a new generation before anything is committed. The other members
 * refuse that generation, so this member never rejoins them, even if recovery is interrupted. */
#include "member/internal.h"

#include "compress/compress.h"
#include "journal/journal.h"
#include "service/local/part.h"

#define HEARTBEAT_NS UINT64_C(10000000) /* there are no peers to wait for */
#define ELECTION_NS UINT64_C(100000000)

struct recovery {
    struct offline offline;
    struct identity identity;
    struct replica_observer observer;
    struct request request;
    uint64_t newest_ms; /* see recovery_report */
    bool decided;       /* the removal of the other members is durable */
    struct arena arena; /* for reports */
    struct text *error;
};

static void fail(void *owner, const char *what)
{
    struct recovery *recovery = owner;
    text_cut(recovery->error, 0);
    text_add(recovery->error, what);
    uv_stop(&recovery->offline.loop);
}

/* --- Opening --------------------------------------------------------------------------------- */

static void on_input(void *owner, const struct input *input)
{
    struct recovery *recovery = owner;
    struct batch_header header;
    if (input->kind == INPUT_RECORD && input->entry != NULL &&
        batch_header_load(blob_bytes(input->entry), &header) == STATUS_OK &&
        header.wall_ms > recovery->newest_ms)
        recovery->newest_ms = header.wall_ms;
}

static void on_removed(void *owner)
{
    fail(owner,
         "this member was removed from the cluster: recover from another member's data directory");
}

static void on_ready(void *owner);

static bool load(struct recovery *recovery, const char *directory, struct text *error)
{
    if (!offline_open(&recovery->offline, directory, error))
        return false;
    struct world *world = real_world_world(recovery->offline.real);
    recovery->observer = (struct replica_observer){.owner = recovery, .on_input = on_input};
    struct replica_config config = {.world = world,
                                    .mem = mem_system(),
                                    .identity = &recovery->identity,
                                    .alone = true,
                                    .compressor = compressor_system(),
                                    .heartbeat_ns = HEARTBEAT_NS,
                                    .election_ns = ELECTION_NS,
                                    .observer = &recovery->observer,
                                    .owner = recovery,
                                    .on_fatal = fail,
                                    .on_removed = on_removed,
                                    .on_ready = on_ready};
    if (identity_load(world, error, &recovery->identity) != STATUS_OK ||
        journal_expect(world, error) != STATUS_OK ||
        replica_open(&config, error, &recovery->offline.replica) != STATUS_OK)
        return false;
    if (error->size == 0 && machine_slot(replica_machine(recovery->offline.replica)) == 0 &&
        recovery->newest_ms == 0)
        text_add(error, "this member has never had any data");
    return error->size == 0;
}

static struct recovery *recovery_new(const char *directory, struct text *error)
{
    struct recovery *recovery = mem_zero(mem_system(), sizeof *recovery);
    recovery->error = error;
    arena_init(&recovery->arena, mem_system());
    if (load(recovery, directory, error))
        return recovery;
    recovery_close(recovery);
    return NULL;
}

static bool stat_identity(const char *directory, struct stat *ret_found)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/identity", directory);
    return stat(path, ret_found) == 0;
}

struct recovery *recovery_open(const char *directory, struct text *error)
{
    struct stat found;
    if (!stat_identity(directory, &found))
        text_print(error, "%s is not a member's data directory: it has no file \"identity\"",
                   directory);
    else if (found.st_uid != geteuid()) /* the member could not open the new files */
        text_print(error,
                   "the files in %s belong to user %u, but this process runs as user %u: "
                   "run it as their owner, or chown them",
                   directory, found.st_uid, geteuid());
    else
        return recovery_new(directory, error);
    return NULL;
}

void recovery_close(struct recovery *recovery)
{
    if (recovery == NULL)
        return;
    offline_close(&recovery->offline);
    arena_release(&recovery->arena);
    mem_free(mem_system(), recovery, sizeof *recovery);
}

static const struct configuration *members_of(const struct recovery *recovery)
{
    return &machine_era(replica_machine(recovery->offline.replica))->configuration;
}

void recovery_describe(struct recovery *recovery, struct recovery_report *ret_report)
{
    const struct identity_member *self =
        identity_member(&recovery->identity, recovery->identity.self);
    struct replica_status status;
    uint32_t count;
    replica_status(recovery->offline.replica, &status);
    *ret_report = (struct recovery_report){
        .cluster = recovery->identity.cluster,
        .self = {self->id, arena_copy(&recovery->arena, bytes_text(self->name)), BYTES_EMPTY},
        .alone = members_of(recovery)->count <= 1,
        .votes = status.votes,
        .slot_applied = status.slot_applied,
        .slot_proposed = status.slot_proposed,
        .newest_ms = recovery->newest_ms,
    };
    struct command_member *all =
        replica_members(recovery->offline.replica, &recovery->arena, &count);
    ensure(count <= MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (all[i].id != self->id)
            ret_report->others[ret_report->others_count++] =
                (struct recovery_member){all[i].id, arena_copy(&recovery->arena, all[i].name),
                                         arena_copy(&recovery->arena, all[i].peer_urls[0])};
    }
}

/* --- Recovering ------------------------------------------------------------------------------ */

/* A read in the new configuration has succeeded, so all before it is durable. */
static void on_read(struct request *request, enum status status, const struct result *result)
{
    struct recovery *recovery = container_of(request, struct recovery, request);
    (void)result;
    recovery->decided = status == STATUS_OK;
    if (!recovery->decided)
        fail(recovery, status_text(status));
    uv_stop(&recovery->offline.loop);
}

static void on_alone(struct request *request, enum status status, const struct result *result)
{
    struct recovery *recovery = container_of(request, struct recovery, request);
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE) {
        fail(recovery,
             status != STATUS_OK ? status_text(status) : "this member is no longer in its cluster");
        return;
    }
    request_init(request, on_read);
    replica_read(recovery->offline.replica, request);
}

static void on_ready(void *owner)
{
    struct recovery *recovery = owner;
    request_init(&recovery->request, on_alone);
    replica_go_alone(recovery->offline.replica, &recovery->request);
}

bool recovery_run(struct recovery *recovery)
{
    struct world *world = real_world_world(recovery->offline.real);
    if (identity_separate(world, mem_system(), &recovery->identity, recovery->error) != STATUS_OK)
        return false;
    recovery->offline.events = replica_events(recovery->offline.replica);
    local_parts_open(recovery->offline.replica, &(struct local_config){0});
    replica_start(recovery->offline.replica);
    uv_run(&recovery->offline.loop, UV_RUN_DEFAULT);
    return recovery->decided;
}

/* A recovery removes all other initial members, and sets a generation. */
static bool was_recovered(const struct recovery *recovery)
{
    const struct identity *identity = &recovery->identity;
    for (uint32_t i = 0; i < identity->initial_members; i++) {
        uint16_t node = identity->members[i].node;
        if (node != identity->self && configuration_index(members_of(recovery), node) >= 0)
            return false;
    }
    return identity->generation != 0;
}

bool recovery_force(const char *directory, bool *ret_done, struct text *error)
{
    struct stat found;
    *ret_done = false;
    if (!stat_identity(directory, &found))
        return true;
    struct recovery *recovery = recovery_new(directory, error);
    bool good = recovery != NULL;
    bool needed = good && members_of(recovery)->count > 1;
    if (needed && was_recovered(recovery))
        good = text_fail(error,
                         "--force-new-cluster: this member was recovered before and has new peers: "
                         "remove the flag, or run synod recover to remove those peers too");
    else if (needed)
        good = *ret_done = recovery_run(recovery);
    recovery_close(recovery);
    return good;
}
