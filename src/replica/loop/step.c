/* Steps the engine, executes its effects, and switches engines when a configuration ends.
 *
 * Effects are executed in order, and the engine is not stepped again until all are done. Callbacks
 * that run meanwhile only collect work, which the next loop iteration sends.
 *
 * A configuration ends with the entry that holds COMMAND_ERA. The switch is safe by these rules:
 *
 *  - The old engine's deliveries and answers after that entry are void. No client has seen them,
 *    because a client is answered when its own member applies. Their batches are sent again.
 *  - No engine sees a message (dispatch.c) or a record (lifecycle.c) of another configuration.
 *  - A member takes part in a configuration only after applying all earlier entries. It has one
 *    log, so a durable vote there proves that those entries are durable too.
 *  - Unanswered reads are asked again.
 *  - A read lease that an earlier incarnation granted is honoured in every configuration.
 *
 * Invariant: the engine is that of r->era, and after every step the machine is in it too. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/clock/clock.h"
#include "replica/health/health.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/reads/reads.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

#define APPLY_SLOW_NS (100 * MILLISECOND)

/* --- Divergence ------------------------------------------------------------------------------ */

/* A wrong state must not lead, expire leases or be copied. So the member falls silent once its last
 * digest has had time to reach its peers. The process stays up to report the reason. */
static void diverge(struct replica *r)
{
    r->diverged = true;
    r->loop->retire_ns = replica_now(r) + 2 * r->config.heartbeat_ns;
}

/* Every voter proposes its digest at the same slots. */
static void propose_digest(struct replica *r, uint64_t slot, uint64_t digest)
{
    if (r->booting || r->diverged || !members_vote(r) || slot <= r->loop->digest_slot)
        return;
    r->loop->digest_slot = slot;
    uint64_t id = members_id(r, r->self);
    replica_propose(r, &(struct command){COMMAND_DIGEST, .digest = {id, slot, digest}});
}

static void on_divergence(void *owner, uint64_t slot, uint64_t own, uint64_t others)
{
    struct replica *r = owner;
    if (r->diverged)
        return;
    replica_log_with(r, LOG_ERROR, DIVERGED_TEXT,
                     ",\"slot\":%" PRIu64 ",\"own-digest\":\"%" PRIx64
                     "\",\"others-digest\":\"%" PRIx64 "\"",
                     slot, own, others);
    propose_digest(r, slot, own); /* so that the alarm names this member */
    diverge(r);
}

static void on_service(void *owner, unsigned service, void *event)
{
    struct replica *r = owner;
    if (r->hooks.owner != NULL) /* not yet while the log is replayed */
        r->hooks.on_event(r->hooks.owner, service, event);
}

void replica_listen(struct replica *r)
{
    struct machine_events events = {.owner = r,
                                    .node = r->self,
                                    .incarnation = r->incarnation,
                                    .on_result = admission_on_result,
                                    .on_batch = proposals_on_batch,
                                    .on_divergence = on_divergence,
                                    .on_lessor = lessor_on_change,
                                    .on_service = on_service};
    machine_listen(r->machine, &events);
}

/* --- Effects --------------------------------------------------------------------------------- */

static void effect_persist(struct replica *r, const struct effect *fx)
{
    ensure(fx->type != RECORD_ENTRY || fx->header.size <= ENTRY_RECORD_OVERHEAD);
    if (!replica_check_entry(r, fx->entry))
        return;
    struct journal_record record = {.type = fx->type,
                                    .located = fx->type == RECORD_ENTRY,
                                    .era = r->era.number,
                                    .slot = fx->slot,
                                    .header = fx->header,
                                    .entry = fx->entry};
    r->claimed = journal_append(r->journal, &record);
    ensure(r->claimed == fx->lsn.value);
    r->counts.entries_accepted += blob_bytes(fx->entry).size > 0;
    slow_on_accepted(r, fx->slot, blob_bytes(fx->entry));
}

static void effect_deliver(struct replica *r, const struct effect *fx)
{
    struct bytes entry = blob_bytes(fx->entry);
    ensure(fx->header.size <= SNAPSHOT_MARK_MAX);
    if (!replica_check_entry(r, fx->entry))
        return;
    ensure(!configuration_ended(r));
    if (r->started && !proposals_check_entry(r, entry))
        return;
    r->mark.size = (uint8_t)fx->header.size;
    bytes_copy(r->mark.data, fx->header);
    r->apply_began_ns = replica_now(r);
    const struct store *store = machine_store(r->machine);
    uint64_t put_before = store_counts(store).put_bytes;
    machine_apply(r->machine, fx->slot, entry);
    if (version_exceeded(r))
        return;
    if (r->observer.on_applied != NULL)
        r->observer.on_applied(r->observer.owner, fx->slot, r->machine);
    if (!r->booting && entry.size > 0) {
        uint64_t took = replica_now(r) - r->apply_began_ns;
        histogram_add(&r->counts.apply_ns, SHORT_FIRST_NS, took);
        r->counts.applies_slow += took > APPLY_SLOW_NS;
        r->counts.entries_agreed++;
        r->loop->slow.applying_ns += took;
    }
    snapshots_on_applied(r, entry.size);
    compaction_on_applied(r);
    doubt_on_applied(r);
    compression_on_applied(r, max_u64(entry.size, store_counts(store).put_bytes - put_before));
    if (fx->slot % MACHINE_DIGEST_INTERVAL == 0 && !fetch_active(r)) {
        uint64_t slot;
        uint64_t digest;
        machine_digest_point(r->machine, &slot, &digest);
        propose_digest(r, slot, digest);
    }
}

static void log_leader(const struct replica *r)
{
    char name[256];
    char line[6 * sizeof name + 96]; /* if every byte is escaped */
    struct text shown = text_of(name, sizeof name);
    struct text fields = text_of(line, sizeof line);
    text_bytes(&shown, members_name(r, r->leader));
    text_print(&fields, ",\"leader\":\"%" PRIx64 "\",\"term\":%" PRIu64 ",\"leader-name\":",
               members_id(r, r->leader), r->ballot.round);
    text_json(&fields, bytes_text(name));
    r->world->ops->log(r->world, LOG_INFO,
                       r->role == ROLE_LEADER ? "became leader" : "found a leader", line);
}

static void effect_role(struct replica *r, const struct effect *fx)
{
    bool moved =
        fx->role != r->role || fx->to != r->leader || ballot_compare(fx->ballot, r->ballot) != 0;
    bool led = r->role == ROLE_LEADER; /* then lease timers continue, even in a new ballot */
    r->role = fx->role;
    r->leader = fx->to;
    r->ballot = fx->ballot;
    r->loop->term = max_u64(r->loop->term, r->ballot.round);
    if (r->booting || !moved)
        return;
    if (r->leader != NODE_NONE) {
        r->leaderless_since = 0;
        log_leader(r);
    } else if (r->leaderless_since == 0) {
        r->leaderless_since = replica_now(r);
    }
    proposals_resend(r);
    replica_notify(r, NOTICE_ROUTE_CHANGED);
    reads_retry(r);
    if (r->role == ROLE_LEADER && !led) {
        lessor_claim(r);
        log_clock_on_leadership(r);
    }
}

static void effect_conflict(struct replica *r, const struct effect *fx)
{
    if (r->diverged)
        return;
    replica_log_with(r, LOG_ERROR,
                     "this member and a peer committed different entries at the same slot, because "
                     "too many disks were lost or rolled back at once, so it has stopped serving; "
                     "move its data directory away and keep it, check the data on the other "
                     "members, and restart this one with an empty directory",
                     ",\"slot\":%" PRIu64, fx->slot);
    diverge(r);
}

static void effect_execute(struct replica *r, const struct effect *fx)
{
    if (r->observer.on_effect != NULL)
        r->observer.on_effect(r->observer.owner, fx);
    switch (fx->kind) {
    case EFFECT_PERSIST:
        effect_persist(r, fx);
        break;
    case EFFECT_SEND:
        gate_send(r, MESSAGE_ENGINE, fx->to, fx->header, fx->entry);
        break;
    case EFFECT_SEND_EARLY:
        if (reads_lease_holds(r, fx->until))
            replica_send(r, fx->to, &(struct message){MESSAGE_ENGINE, .inner = fx->header},
                         fx->entry);
        break;
    case EFFECT_DELIVER:
        effect_deliver(r, fx);
        break;
    case EFFECT_READ_OK:
        reads_on_ok(r, fx->token, fx->slot, fx->until);
        break;
    case EFFECT_READ_FAIL:
        reads_on_fail(r, fx->token);
        break;
    case EFFECT_REJECT:
        proposals_resend(r);
        break;
    case EFFECT_FETCH:
        if (!journal_low_on_space(r->journal)) /* it could not store the entries */
            fetch_start(r, fx->slot);
        break;
    case EFFECT_CONFLICT:
        effect_conflict(r, fx);
        break;
    case EFFECT_ROLE:
        effect_role(r, fx);
        break;
    }
}

/* After the end of a configuration, only records and messages still count. */
static bool effect_outlives(const struct effect *fx)
{
    return fx->kind == EFFECT_PERSIST || fx->kind == EFFECT_SEND || fx->kind == EFFECT_SEND_EARLY;
}

/* Sends the commit notice before a slow apply, so that all members apply at the same time. */
static void send_ahead(struct replica *r, const struct effects *fx)
{
    for (uint32_t i = 0; i < fx->count && !r->failed; i++) {
        if (effect_outlives(&fx->items[i]))
            effect_execute(r, &fx->items[i]);
    }
    if (r->world->ops->flush != NULL)
        r->world->ops->flush(r->world);
}

void replica_step(struct replica *r, struct input input)
{
    ensure(!r->loop->stepping);
    if (r->failed)
        return;
    ensure(!r->installing);
    r->loop->stepping = true;
    input.now = replica_now(r);
    blob_seal(input.entry);
    struct effects *fx = r->effects;
    uint64_t applied = machine_slot(r->machine);
    input.slow = slow_take_pending(r);
    input.sick = r->sick;
    input.slow_disks = r->slow_disks;
    input.better = r->better;
    input.worse = r->worse;
    input.election_ns = r->election_ns;
    input.lease_ns = r->lease_ns;
    if (!r->booting)
        fx->lsn_last.value = journal_last(r->journal);
    if (r->observer.on_input != NULL)
        r->observer.on_input(r->observer.owner, &input);
    r->counts.entries_seen += !r->booting && blob_bytes(input.entry).size > 0 &&
                              !(input.kind == INPUT_MESSAGE && header_is_common(input.header));
    engine_step(r->ops, r->engine, &input, fx);
    bool sent = slow_may_block(r, fx);
    if (sent)
        send_ahead(r, fx);
    for (uint32_t i = 0; i < fx->count && !r->failed; i++) {
        ensure(!r->booting || fx->items[i].kind == EFFECT_DELIVER ||
               fx->items[i].kind == EFFECT_ROLE);
        if (sent && effect_outlives(&fx->items[i]))
            continue;
        if (!configuration_ended(r) || effect_outlives(&fx->items[i]))
            effect_execute(r, &fx->items[i]);
    }
    effects_clear(fx);
    r->loop->stepping = false;
    slow_after_step(r);
    if (configuration_ended(r))
        configuration_switch(r, true);
    else if (machine_slot(r->machine) != applied && !r->booting)
        reads_on_applied(r);
}

void replica_start_engine(struct replica *r)
{
    r->engine_started = true;
    if (!voter_can_vote(r))
        replica_step(r, (struct input){.kind = INPUT_FORGET});
    replica_step(r, (struct input){.kind = INPUT_START});
}

/* --- The switch ------------------------------------------------------------------------------ */

bool configuration_ended(const struct replica *r)
{
    return machine_era(r->machine)->number != r->era.number;
}

/* Tells a later replay that what the old engine accepted up to its last slot was chosen. */
static void write_end(struct replica *r)
{
    uint8_t raw[12];
    store_u32(raw, r->era.number);
    store_u64(raw + 4, r->era.slot);
    replica_record(r, RECORD_ERA, bytes_of(raw, sizeof raw), NULL);
}

void configuration_switch(struct replica *r, bool delivered)
{
    ensure(!r->loop->stepping && machine_era(r->machine)->number > r->era.number);
    if (!host_supports(r)) {
        replica_fail(r, "this version of synod does not support the cluster's new engine or "
                        "cluster version: use a newer one");
        return;
    }
    uint16_t version_before = r->era.cluster_version;
    r->previous = r->era.configuration;
    host_free_engine(r);
    host_create_engine(r);
    removal_reset(r);
    disks_on_reconfigured(r);
    health_on_reconfigured(r);
    handover_on_reconfigured(r);
    metadata_on_reconfigured(r);
    if (r->booting)
        return;
    if (delivered)
        write_end(r);
    replica_log_with(
        r, LOG_INFO, "the cluster has changed its members, quorums, engine or cluster version",
        ",\"era\":%u,\"engine\":\"%s\",\"voters\":%d,\"member-count\":%u,\"cluster-version\":%u",
        r->era.number, r->ops->name,
        __builtin_popcountll(configuration_voters(&r->era.configuration)),
        r->era.configuration.count, (unsigned)r->era.cluster_version);
    version_on_reconfigured(r, version_before);
    r->role = ROLE_FOLLOWER;
    r->leader = NODE_NONE;
    r->leaderless_since = replica_now(r);
    recovery_on_reconfigured(r);
    if (voter_is_copy(r))
        r->engine_started = false; /* the new voters must confirm the copy first */
    if (r->engine_started)
        replica_start_engine(r);
    reads_restart(r);
    replica_notify(r, NOTICE_ROUTE_CHANGED);
}
