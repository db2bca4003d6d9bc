/* A quorum is lost for good: one member goes on by itself.
 *
 * It is started without any link, as if it alone were every quorum. So it decides all that it had
 * accepted, whether the others knew of it or not, as a new leader does; then it ends the era, and
 * the next one has nobody else. What it writes is the log as any member has it. Invariant: before
 * it decides anything its identity has a new generation, so none of the others can hear of it or
 * answer it, nor can it find itself among them again if this is interrupted. */
#include "cli/backup/recover.h"

#include "journal/journal.h"
#include "replica/replica.h"
#include "service/service.h"
#include "world/real.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define HEARTBEAT_NS UINT64_C(10000000) /* nobody is far */
#define ELECTION_NS UINT64_C(100000000)

struct recovery {
    uv_loop_t loop;
    struct mem *mem;
    struct real_world *real;
    struct world_events events;
    struct identity identity;
    struct replica *replica;
    struct replica_observer observer;
    struct request request;
    uint64_t newest_ms; /* when the newest write in the log was made; 0: there is none */
    bool decided;       /* the others are out, and that is on the disk */
    char why[512];      /* it went wrong; empty: it did not */
};

static void fail(struct recovery *recovery, const char *what)
{
    struct text why = text_of(recovery->why, sizeof recovery->why);
    text_add(&why, what);
    uv_stop(&recovery->loop);
}

/* --- Looking --------------------------------------------------------------------------------- */

static void on_input(void *owner, const struct input *input)
{
    struct recovery *recovery = owner;
    struct batch_header header;
    if (input->kind == INPUT_RECORD && input->entry != NULL &&
        batch_header_load(blob_bytes(input->entry), &header) == STATUS_OK &&
        header.wall_ms > recovery->newest_ms)
        recovery->newest_ms = header.wall_ms;
}

static void on_fatal(void *owner, const char *what)
{
    fail(owner, what);
}

static void on_removed(void *owner)
{
    fail(owner, "this member was removed from the cluster: recover from another one's directory");
}

static void on_ready(void *owner);

static bool open_replica(struct recovery *recovery, struct text *error)
{
    struct world *world = real_world_world(recovery->real);
    recovery->observer = (struct replica_observer){.owner = recovery, .on_input = on_input};
    struct replica_config config = {.world = world,
                                    .mem = recovery->mem,
                                    .identity = &recovery->identity,
                                    .alone = true,
                                    .heartbeat_ns = HEARTBEAT_NS,
                                    .election_ns = ELECTION_NS,
                                    .observer = &recovery->observer,
                                    .owner = recovery,
                                    .on_fatal = on_fatal,
                                    .on_removed = on_removed,
                                    .on_ready = on_ready};
    if (identity_load(world, error, &recovery->identity) != STATUS_OK ||
        journal_expect(world, error) != STATUS_OK ||
        replica_open(&config, error, &recovery->replica) != STATUS_OK)
        return false;
    if (recovery->why[0] != '\0')
        text_add(error, recovery->why);
    else if (machine_slot(replica_machine(recovery->replica)) == 0 && recovery->newest_ms == 0)
        text_add(error, "this member has never had any data");
    return error->size == 0;
}

static bool has_member(const char *directory)
{
    char path[4096];
    struct text text = text_of(path, sizeof path);
    text_add(&text, directory);
    text_add(&text, "/identity");
    return access(path, F_OK) == 0;
}

struct recovery *recovery_open(const char *directory, struct text *error)
{
    if (!has_member(directory)) {
        text_add(error, directory);
        text_add(error, " is no member's data directory: there is no file \"identity\"");
        return NULL;
    }
    struct recovery *recovery = calloc(1, sizeof *recovery);
    recovery->mem = mem_system();
    uv_loop_init(&recovery->loop);
    struct real_world_config config = {.loop = &recovery->loop,
                                       .mem = recovery->mem,
                                       .root = directory,
                                       .events = &recovery->events,
                                       .log_level = LOG_ERROR,
                                       .log_format = LOG_CONSOLE};
    if (real_world_open(&config, error, &recovery->real) == STATUS_OK &&
        open_replica(recovery, error))
        return recovery;
    recovery_close(recovery);
    return NULL;
}

const char *recovery_name(const struct recovery *recovery)
{
    return identity_member(&recovery->identity, recovery->identity.self)->name;
}

static const struct configuration *members_of(const struct recovery *recovery)
{
    return &machine_era(replica_machine(recovery->replica))->configuration;
}

bool recovery_needed(const struct recovery *recovery)
{
    return members_of(recovery)->count > 1;
}

static void describe_data(const struct recovery *recovery, FILE *out)
{
    struct replica_status status;
    replica_status(recovery->replica, &status);
    char when[64] = "";
    time_t seconds = (time_t)(recovery->newest_ms / 1000);
    struct tm parts;
    if (recovery->newest_ms != 0 && gmtime_r(&seconds, &parts) != NULL)
        strftime(when, sizeof when, ", the newest of %Y-%m-%d %H:%M:%S UTC", &parts);
    fprintf(out, "has       the log up to entry %" PRIu64 "%s\n", status.slot_proposed, when);
    if (status.slot_proposed > status.slot_applied)
        fprintf(out,
                "          It does not know whether entry %" PRIu64
                " and what follows were decided: they will count.\n",
                status.slot_applied + 1);
    if (!status.votes)
        fprintf(out, "          It had no vote, so it may lack much: rather take a member that had "
                     "one.\n");
}

void recovery_describe(const struct recovery *recovery, FILE *out)
{
    struct arena arena;
    uint32_t count;
    arena_init(&arena, recovery->mem);
    struct command_member *members = replica_members(recovery->replica, &arena, &count);
    uint64_t self = identity_member(&recovery->identity, recovery->identity.self)->id;
    fprintf(out, "member    %s, %016" PRIx64 " of the cluster %016" PRIx64 "\n",
            recovery_name(recovery), self, recovery->identity.cluster);
    describe_data(recovery, out);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id != self)
            fprintf(out, "gives up  %.*s, %016" PRIx64 ", %.*s\n", (int)members[i].name.size,
                    (const char *)members[i].name.data, members[i].id,
                    (int)members[i].peer_urls[0].size, (const char *)members[i].peer_urls[0].data);
    }
    fprintf(out,
            "\nWrites that were acknowledged and never reached this member are lost, and "
            "nobody can tell from\nhere which. The members that are given up cannot come back: "
            "their data directories are of no\nuse any more. If one of them can still be "
            "read, look what it has before you go on.\n");
    arena_release(&arena);
}

/* --- Going on alone -------------------------------------------------------------------------- */

/* The next era has decided something: all before it is on the disk. */
static void on_read(struct request *request, enum status status, const struct result *result)
{
    struct recovery *recovery = container_of(request, struct recovery, request);
    (void)result;
    recovery->decided = status == STATUS_OK;
    if (!recovery->decided)
        fail(recovery, status_text(status));
    uv_stop(&recovery->loop);
}

static void on_alone(struct request *request, enum status status, const struct result *result)
{
    struct recovery *recovery = container_of(request, struct recovery, request);
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE) {
        fail(recovery, status != STATUS_OK ? status_text(status)
                                           : "this member is not in its cluster any more");
        return;
    }
    request_init(request, on_read);
    replica_read(recovery->replica, request);
}

static void on_ready(void *owner)
{
    struct recovery *recovery = owner;
    request_init(&recovery->request, on_alone);
    replica_go_alone(recovery->replica, &recovery->request);
}

bool recovery_run(struct recovery *recovery, struct text *error)
{
    struct world *world = real_world_world(recovery->real);
    if (identity_separate(world, recovery->mem, &recovery->identity, error) != STATUS_OK)
        return false;
    recovery->events = replica_events(recovery->replica);
    replica_start(recovery->replica);
    uv_run(&recovery->loop, UV_RUN_DEFAULT);
    if (!recovery->decided)
        text_add(error, recovery->why);
    return recovery->decided;
}

static void on_drained(void *owner)
{
    struct recovery *recovery = owner;
    replica_close(recovery->replica);
}

void recovery_close(struct recovery *recovery)
{
    if (recovery == NULL)
        return;
    if (recovery->replica != NULL)
        replica_halt(recovery->replica);
    if (recovery->real != NULL)
        real_world_close(recovery->real, on_drained, NULL, recovery);
    while (uv_run(&recovery->loop, UV_RUN_DEFAULT) != 0)
        continue;
    uv_loop_close(&recovery->loop);
    free(recovery);
}

/* Was it done to this member before, and has it others since? The founders were given up then. */
static bool was_done(const struct recovery *recovery)
{
    const struct identity *identity = &recovery->identity;
    for (uint32_t i = 0; i < identity->founders; i++) {
        uint16_t node = identity->members[i].node;
        if (node != identity->self && configuration_place(members_of(recovery), node) >= 0)
            return false;
    }
    return identity->generation != 0;
}

bool recovery_force(const char *directory, bool *ret_done, struct text *error)
{
    *ret_done = false;
    if (!has_member(directory))
        return true;
    struct recovery *recovery = recovery_open(directory, error);
    if (recovery == NULL)
        return false;
    bool needed = recovery_needed(recovery);
    bool again = needed && was_done(recovery);
    if (again)
        text_add(error, "--force-new-cluster: this member has gone on without the others before, "
                        "and is not alone any more: take the flag away; to give these up as well: "
                        "synod recover");
    else if (needed)
        *ret_done = recovery_run(recovery, error);
    recovery_close(recovery);
    return !needed || *ret_done;
}
