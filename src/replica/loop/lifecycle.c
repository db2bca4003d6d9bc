/* Opens a replica from its snapshot and log, starts it, stops it and frees it. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/clock/clock.h"
#include "replica/health/health.h"
#include "replica/identity_peers.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/reads/reads.h"
#include "replica/recovery/origin.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

#define SEGMENT_BYTES_DEFAULT (UINT64_C(16) * 1024 * 1024)

/* --- The journal's events -------------------------------------------------------------------- */

static void on_durable(void *owner, uint64_t lsn)
{
    struct replica *r = owner;
    if (r->failed)
        return;
    gate_open(r, lsn);
    handshake_flush(r);
    if (r->installing)
        r->loop->missed_lsn = lsn;
    else
        replica_step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {lsn}});
    retention_on_durable(r, lsn);
    source_on_durable(r, lsn);
}

static void on_journal_failure(void *owner, enum status status, const char *what)
{
    (void)status;
    replica_fail(owner, what);
}

/* RECORD_ERA: the old engine delivers what it had accepted up to its last slot. */
static void replay_end(struct replica *r, struct bytes header)
{
    struct reader reader = reader_of(header);
    uint32_t number = read_u32(&reader);
    uint64_t slot = read_u64(&reader);
    uint64_t applied = TIME_NEVER;
    while (number == r->era.number + 1 && applied != machine_slot(r->machine)) {
        applied = machine_slot(r->machine);
        replica_step(r, (struct input){.kind = INPUT_END, .slot = slot});
    }
}

/* True if the record is for the current engine. */
static bool replay_configuration(struct replica *r, const struct journal_record *record)
{
    if (record->type == RECORD_ERA)
        replay_end(r, record->header);
    if (record->type >= RECORD_HOST)
        return false;
    /* A snapshot that is now unreadable led this member into that configuration. */
    if (record->era > r->era.number)
        metadata_lose(r);
    return record->era == r->era.number;
}

static void on_record(void *owner, const struct journal_record *record)
{
    struct replica *r = owner;
    metadata_replay(r, record);
    bootstrap_replay(r, record);
    doubt_replay(r, record);
    if (!replay_configuration(r, record))
        return;
    ensure(record->era == r->era.number);
    replica_step(r, (struct input){.kind = INPUT_RECORD,
                                   .type = record->type,
                                   .lsn = {record->lsn},
                                   .slot = record->slot,
                                   .header = record->header,
                                   .entry = record->entry});
}

/* --- Opening --------------------------------------------------------------------------------- */

static enum status boot_journal(struct replica *r, struct scan_skip *skip, struct text *error)
{
    const struct replica_config *c = &r->config;
    const struct identity *identity = c->identity;
    struct journal_config config = {.world = r->world,
                                    .mem = r->mem,
                                    .cluster = identity->cluster,
                                    .member = identity_log_owner(identity),
                                    .segment_size = c->segment_bytes != 0 ? c->segment_bytes
                                                                          : SEGMENT_BYTES_DEFAULT,
                                    .record_size_max = c->record_bytes,
                                    .snapshot_slot = r->snapshot.slot,
                                    .high_water = r->origin->expected,
                                    .skip = skip,
                                    .owner = r,
                                    .on_durable = on_durable,
                                    .on_failure = on_journal_failure};
    return journal_open(&config, on_record, error, &r->journal);
}

static enum status boot_engine(struct replica *r, struct text *error)
{
    r->alive_ns = replica_now(r);
    if (!host_supports(r)) {
        text_add(error,
                 "this version of synod lacks the cluster's consensus engine: use a newer one");
        return STATUS_UNSUPPORTED;
    }
    host_create_engine(r);
    return STATUS_OK;
}

/* Loads the newest snapshot, and then applies the log after it while reading it. */
static enum status boot(struct replica *r, struct scan_skip *skip, struct text *error)
{
    enum status status = origin_boot(r, error);
    if (status == STATUS_OK)
        status = snapshots_boot(r, error);
    if (status == STATUS_OK)
        status = boot_engine(r, error);
    if (status != STATUS_OK)
        return status;
    install_adopt(r, &r->snapshot);
    if (r->snapshot.slot != 0)
        install_notify_engine(r);
    status = boot_journal(r, skip, error);
    if (status == STATUS_OK && r->observer.on_recovered != NULL)
        r->observer.on_recovered(r->observer.owner, journal_last(r->journal));
    if (status == STATUS_OK && journal_last(r->journal) == 0 && !r->config.alone)
        status = identity_renew_disk(r->world, r->mem, r->config.identity, error);
    return status;
}

static void init_parts(struct replica *r)
{
    arena_init(&r->parts, r->mem);
    r->loop = arena_zero(&r->parts, sizeof *r->loop);
    r->loop->replica = r;
    r->loop->armed = TIME_NEVER;
    gate_init(r);
    metadata_init(r);
    handshake_init(r);
    bootstrap_init(r);
    recovery_init(r);
    reads_init(r, prefixes_scope(&r->config));
    disks_init(r);
    snapshots_init(r);
    compaction_init(r);
    compression_init(r);
    repacking_init(r);
    discard_init(r);
    source_init(r);
    retention_init(r);
    download_init(r);
    fetch_init(r);
    proposals_init(r);
    version_init(r);
    admission_init(r);
    service_time_init(r);
    log_clock_init(r);
    discovery_init(r);
    peers_init(r);
    removal_init(r);
    health_init(r);
    handover_init(r);
    change_init(r);
    lessor_init(r);
}

static enum status open_once(const struct replica_config *config, struct scan_skip *skip,
                             struct text *error, struct replica **ret_replica)
{
    struct replica *r = mem_zero(config->mem, sizeof *r);
    r->config = *config;
    r->self = config->identity->self;
    if (config->observer != NULL)
        r->observer = *config->observer;
    if (config->cluster_version == 0)
        r->config.cluster_version = CLUSTER_VERSION_LATEST;
    if (config->record_bytes == 0)
        r->config.record_bytes = ENTRY_BYTES_MAX + ENTRY_RECORD_OVERHEAD;
    r->world = config->world;
    r->mem = config->mem;
    r->effects = mem_zero(config->mem, sizeof *r->effects);
    effects_init(r->effects, (struct lsn){0});
    r->request_timeout_ns = REQUEST_TIMEOUT_NS + 2 * config->election_ns;
    r->election_ns = config->election_ns;
    r->lease_ns = config->lease_ns;
    r->voters_lease_ns = config->lease_max_ns;
    r->snapshot_config = (struct snapshot_config){
        .world = r->world, .mem = r->mem, .cluster = config->identity->cluster};
    r->booting = true;
    init_parts(r);
    *ret_replica = r;
    enum status status = boot(r, skip, error);
    r->booting = false;
    r->claimed = status == STATUS_OK ? journal_last(r->journal) : 0;
    return status;
}

/* The identity also lists initial members that were removed. The readable part of the log may show
 * that. */
static bool has_peers(const struct replica *r)
{
    const struct identity *identity = r->config.identity;
    members_each (i, identity_peers(identity)) {
        if (r->ops == NULL || !members_removed(r, identity->members[i].node))
            return true;
    }
    return false;
}

/* Damage in records that the snapshot replaces is skipped in a second attempt. After other damage,
 * a member that has peers to recover from starts with an empty log. The damaged files are kept
 * until it has its vote again. */
enum status replica_open(const struct replica_config *config, struct text *error,
                         struct replica **ret_replica)
{
    struct identity *identity = config->identity;
    size_t before = error->size;
    struct scan_skip skip = {0};
    enum status status = open_once(config, &skip, error, ret_replica);
    if (skip.from.lsn != 0) {
        replica_close(*ret_replica);
        text_cut(error, before);
        if (config->observer != NULL && config->observer->on_replay_repeated != NULL)
            config->observer->on_replay_repeated(config->observer->owner);
        status = open_once(config, &skip, error, ret_replica);
    }
    /* A crash may have interrupted the move of an abandoned log's files. */
    bool earlier = status == STATUS_MISMATCH && identity->log != 0;
    if (config->alone || (status != STATUS_CORRUPT && !earlier))
        return status;
    if (earlier ? identity->members_count == 1 : !has_peers(*ret_replica)) {
        if (!identity->outdated)
            text_add(error,
                     " Without a copy or a backup, run synod recover: it shows what is lost, "
                     "and continues from the intact part.");
        return status;
    }
    if (identity->outdated) {
        text_add(error, IDENTITY_NOT_MIGRATED);
        return status;
    }
    replica_log(*ret_replica, earlier ? LOG_WARN : LOG_ERROR,
                earlier ? "the log belongs to an earlier identity of this member, as is normal "
                          "after it has joined, rejoined or been reverted: moving it to "
                          "damaged/, and getting the data from the other members"
                        : error->data + before);
    replica_close(*ret_replica);
    *ret_replica = NULL;
    text_cut(error, before);
    if (config->observer != NULL && config->observer->on_log_abandoned != NULL)
        config->observer->on_log_abandoned(config->observer->owner);
    status = identity_abandon_log(config->world, config->mem, identity, error);
    if (status == STATUS_OK)
        status = damaged_set_aside(config->world, config->mem, identity->log, error);
    return status == STATUS_OK ? open_once(config, NULL, error, ret_replica) : status;
}

struct world_events replica_events(struct replica *r)
{
    return (struct world_events){.owner = r,
                                 .on_timer = replica_on_timer,
                                 .on_message = dispatch_message,
                                 .on_peer = dispatch_link,
                                 .on_unknown = removal_on_refused,
                                 .on_caller = discovery_on_caller,
                                 .on_question = join_on_question,
                                 .on_answer = discovery_on_answer,
                                 .on_iteration = replica_iterate};
}

/* --- Starting and stopping ------------------------------------------------------------------- */

static void on_published(struct request *request, enum status status, const struct result *result)
{
    struct replica *r = container_of(request, struct loop, publish)->replica;
    (void)result;
    /* This command may share its entry with a reconfiguration, whose election is still ahead. */
    bool era_ends = !r->ready && machine_era(r->machine)->number > r->era.number;
    if (status == STATUS_OK && era_ends) {
        replica_publish(r); /* so that the reconfiguration is over before clients come */
    } else if (status == STATUS_OK && !r->ready) {
        r->ready = true;
        (void)admission_has_space(r, 1); /* raises the alarm at once if the quota was lowered */
        r->config.on_ready(r->config.owner);
    } else if (status == STATUS_TIMEOUT) {
        replica_publish(r);
    }
}

void replica_start(struct replica *r)
{
    char line[256];
    struct text error = text_of(line, sizeof line);
    if (identity_migrate(r->world, r->mem, r->config.identity, &error) != STATUS_OK) {
        replica_fail(r, line);
        return;
    }
    ensure(r->hooks.owner != NULL);
    r->started = true;
    r->leaderless_since = replica_now(r);
    high_water_start(r);
    voter_start(r);
    change_start(r);
    voter_tick(r, replica_now(r));
    journal_flush(r->journal);
    request_init(&r->loop->publish, on_published);
    replica_publish(r);
    replica_iterate(r);
}

void replica_stop(struct replica *r, void *owner, void (*stopped)(void *owner))
{
    r->loop->stop_owner = owner;
    if (r->failed || !r->started || r->installing || r->role != ROLE_LEADER ||
        r->era.configuration.count == 1) {
        stopped(owner);
        return;
    }
    /* The transfer begins only when the leader's read lease has expired. */
    r->loop->stop_deadline = replica_now(r) + r->lease_ns + r->election_ns;
    r->loop->stopped = stopped;
    r->stopping = true;
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = handover_successor(r)});
    replica_iterate(r);
}

void replica_halt(struct replica *r)
{
    if (r->started) {
        journal_seal(r->journal);
        origin_stop(r);
    }
    r->started = false;
    replica_retire(r);
}

void replica_close(struct replica *r)
{
    if (r == NULL)
        return;
    replica_halt(r);
    if (r->hooks.owner != NULL)
        r->hooks.close(r->hooks.owner);
    proposals_release(r);
    bootstrap_release(r);
    gate_clear(r);
    journal_close(r->journal);
    host_free_engine(r);
    reads_release(r);
    effects_clear(r->effects);
    mem_free(r->mem, r->effects, sizeof *r->effects);
    machine_free(r->machine);
    discard_release(r);
    repacking_release(r);
    arena_release(&r->parts);
    mem_free(r->mem, r, sizeof *r);
}
