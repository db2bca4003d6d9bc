/* A replica's life: it is opened from its snapshot and its log, started, halted and closed. */
#include "replica/internal.h"

#include "journal/journal.h"

#define REQUEST_TIMEOUT_NS (5 * SECOND) /* and two election timeouts, as etcd's clients expect */
#define SEGMENT_BYTES_DEFAULT (UINT64_C(16) * 1024 * 1024)

static void on_durable(void *owner, uint64_t lsn)
{
    struct replica *r = owner;
    if (r->failed)
        return;
    gate_open(r, lsn);
    standing_greet(r);
    replica_step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {lsn}});
    snapshots_on_durable(r, lsn);
    catchup_on_durable(r, lsn);
}

static void on_journal_failure(void *owner, enum status status, const char *what)
{
    (void)status;
    replica_fail(owner, what);
}

static void on_record(void *owner, const struct journal_record *record)
{
    struct replica *r = owner;
    metadata_replay(r, record);
    founding_replay(r, record);
    if (!eras_replay(r, record))
        return;
    replica_step(r, (struct input){.kind = INPUT_RECORD,
                                   .type = record->type,
                                   .lsn = {record->lsn},
                                   .slot = record->slot,
                                   .head = record->head,
                                   .entry = record->entry});
}

static enum status boot_journal(struct replica *r, struct text *error)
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
                                    .owner = r,
                                    .on_durable = on_durable,
                                    .on_failure = on_journal_failure};
    return journal_open(&config, on_record, error, &r->journal);
}

/* Snapshot first, then the log behind it; the state is rebuilt while the log is read. */
static enum status boot(struct replica *r, struct text *error)
{
    enum status status = origin_boot(r, error);
    if (status == STATUS_OK)
        status = snapshots_boot(r, error);
    if (status == STATUS_OK)
        status = eras_boot(r, error);
    if (status != STATUS_OK)
        return status;
    catchup_adopt(r, &r->snapshot);
    if (r->snapshot.slot != 0)
        snapshots_tell(r);
    status = boot_journal(r, error);
    if (status == STATUS_OK && r->observer.on_recovered != NULL)
        r->observer.on_recovered(r->observer.owner, journal_last(r->journal));
    return status;
}

static enum status open_once(const struct replica_config *config, struct text *error,
                             struct replica **ret_replica)
{
    struct replica *r = mem_zero(config->mem, sizeof *r);
    r->config = *config;
    r->self = config->identity->self;
    if (config->observer != NULL)
        r->observer = *config->observer;
    if (config->level == 0)
        r->config.level = ERA_LEVEL;
    if (config->record_bytes == 0)
        r->config.record_bytes = ENTRY_BYTES_MAX + ENTRY_RECORD_OVERHEAD;
    r->world = config->world;
    r->mem = config->mem;
    r->effects = mem_zero(config->mem, sizeof *r->effects);
    effects_init(r->effects, (struct lsn){0});
    r->request_timeout_ns = REQUEST_TIMEOUT_NS + 2 * config->election_ns;
    r->snapshot_config = (struct snapshot_config){
        .world = r->world, .mem = r->mem, .cluster = config->identity->cluster};
    r->armed = TIME_NEVER;
    r->booting = true;
    gate_init(r);
    handover_init(r);
    proposals_init(r);
    reads_init(r);
    timekeeper_init(r);
    *ret_replica = r;
    enum status status = boot(r, error);
    r->booting = false;
    r->claimed = status == STATUS_OK ? journal_last(r->journal) : 0;
    return status;
}

/* A member that others can teach begins anew where its log or its snapshots are damaged; what is
 * left of them is kept until it has a vote again. */
enum status replica_open(const struct replica_config *config, struct text *error,
                         struct replica **ret_replica)
{
    struct identity *identity = config->identity;
    size_t before = error->size;
    enum status status = open_once(config, error, ret_replica);
    /* The files of a log that was given up before may not be set aside whole yet. */
    bool earlier = status == STATUS_MISMATCH && identity->log != 0;
    if (identity->members_count == 1 || config->alone || (status != STATUS_CORRUPT && !earlier))
        return status;
    if (identity->outdated) {
        text_add(error, IDENTITY_NOT_MIGRATED);
        return status;
    }
    replica_log(*ret_replica, LOG_ERROR,
                earlier ? "the log is not the one that this member's identity names: it is set "
                          "aside, and the member learns from the others"
                        : error->data + before);
    replica_close(*ret_replica);
    *ret_replica = NULL;
    text_cut(error, before);
    if (config->observer != NULL && config->observer->on_anew != NULL)
        config->observer->on_anew(config->observer->owner);
    status = identity_begin_anew(config->world, config->mem, identity, error);
    if (status == STATUS_OK)
        status = damaged_set_aside(config->world, config->mem, identity->log, error);
    return status == STATUS_OK ? open_once(config, error, ret_replica) : status;
}

static void publish(struct replica *r)
{
    struct command command = members_own(r);
    replica_submit(r, &r->publish, &command);
}

static void on_published(struct request *request, enum status status, const struct result *result)
{
    struct replica *r = container_of(request, struct replica, publish);
    (void)result;
    if (status == STATUS_OK && !r->ready_told) {
        r->ready_told = true;
        (void)space_for(r, 1); /* started with less than it has, it says so at once */
        r->config.on_ready(r->config.owner);
    } else if (status == STATUS_TIMEOUT) {
        publish(r);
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
    standing_begin(r);
    replica_listen(r);
    journal_flush(r->journal);
    request_init(&r->publish, on_published);
    publish(r);
    replica_turn(r);
}

void replica_retire(struct replica *r)
{
    r->failed = true;
    r->role = ROLE_FOLLOWER;
    r->leader = NODE_NONE;
    handover_stop(r);
    snapshots_cancel(r);
    catchup_release(r);
    reads_expire(r, TIME_NEVER);
    timekeeper_stop(r);
    propose_expire(r, TIME_NEVER);
    if (r->hooks.owner != NULL)
        r->hooks.stop(r->hooks.owner);
}

void replica_halt(struct replica *r)
{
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
    founding_release(r);
    gate_clear(r);
    journal_close(r->journal);
    if (r->engine != NULL)
        r->ops->release(r->engine);
    mem_free(r->mem, r->engine, r->engine_size);
    effects_clear(r->effects);
    mem_free(r->mem, r->effects, sizeof *r->effects);
    machine_free(r->machine);
    mem_free(r->mem, r, sizeof *r);
}
