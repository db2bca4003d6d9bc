/* The replica's centre: the one place where the engine is stepped and its effects are
 * executed, the turn of the loop, and the timer.
 *
 * Invariant: the engine is stepped from one place, effects are executed in their order, and
 * nothing steps it again before the last list is done. Callbacks to fronts only collect work; the
 * turn sends it off. */
#include "replica/internal.h"

#define STORE_WORK_BUDGET 2000
#define APPLY_SLOW_NS (100 * MILLISECOND)
#define STEPS_A_TURN_MAX 64

uint64_t replica_now(const struct replica *r)
{
    return r->world->ops->now(r->world);
}

bool time_for(uint64_t *next_ns, uint64_t now, uint64_t pause_ns)
{
    if (now < *next_ns)
        return false;
    *next_ns = now + pause_ns;
    return true;
}

void replica_log(const struct replica *r, enum log_level level, const char *message)
{
    r->world->ops->log(r->world, level, message, "");
}

void replica_log_with(const struct replica *r, enum log_level level, const char *message,
                      const char *format, ...)
{
    char line[256];
    struct text fields = text_of(line, sizeof line);
    va_list values;
    va_start(values, format);
    text_vprint(&fields, format, values);
    va_end(values);
    r->world->ops->log(r->world, level, message, line);
}

uint64_t replica_record(struct replica *r, uint8_t type, struct bytes head, struct blob *entry)
{
    struct journal_record record = {
        .type = type, .era = r->era.number, .head = head, .entry = entry};
    return journal_append(r->journal, &record);
}

void replica_fail(struct replica *r, const char *what)
{
    if (r->failed)
        return;
    r->failed = true;
    replica_log(r, LOG_ERROR, what);
    r->config.on_fatal(r->config.owner, what);
}

/* A state that is wrong must not lead, end leases or be copied; so for the others this member is
 * dead, as soon as its last digest has had time to reach them. The process stays to say why. */
static void diverge(struct replica *r)
{
    r->diverged = true;
    r->retire_ns = replica_now(r) + 2 * r->config.heartbeat_ns;
}

enum status replica_serving(const struct replica *r)
{
    if (r->diverged)
        return STATUS_CORRUPT;
    return r->failed || r->stopped != NULL ? STATUS_STOPPED : STATUS_OK;
}

uint16_t replica_proposer(const struct replica *r)
{
    return r->failed ? NODE_NONE : r->ops->proposer(r->engine);
}

bool replica_proposes(const struct replica *r)
{
    return replica_proposer(r) == r->self;
}

uint64_t replica_cut_off_at(const struct replica *r, uint64_t patience_ns)
{
    bool alone = r->leaderless_since != 0 && replica_proposer(r) == NODE_NONE;
    return alone ? r->leaderless_since + patience_ns : TIME_NEVER;
}

struct engine_status replica_engine(const struct replica *r)
{
    struct engine_status status;
    r->ops->status(r->engine, &status);
    return status;
}

struct engine_peer replica_peer(const struct replica *r, uint16_t node)
{
    struct engine_status status = replica_engine(r);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        if (status.peers[i].node == node)
            return status.peers[i];
    }
    return (struct engine_peer){0};
}

bool replica_disk_lags(const struct replica *r)
{
    uint64_t max = r->config.pending_bytes;
    return journal_starves(r->journal) ||
           journal_pending_bytes(r->journal) > (max != 0 ? max : space_backlog(r));
}

/* --- Effects --------------------------------------------------------------------------------- */

static void effect_persist(struct replica *r, const struct effect *fx)
{
    ensure(fx->type != RECORD_ENTRY || fx->head.size <= ENTRY_RECORD_OVERHEAD);
    struct journal_record record = {.type = fx->type,
                                    .located = fx->type == RECORD_ENTRY,
                                    .era = r->era.number,
                                    .slot = fx->slot,
                                    .head = fx->head,
                                    .entry = fx->entry};
    r->claimed = journal_append(r->journal, &record);
    ensure(r->claimed == fx->lsn.value);
    r->counts.entries_accepted += blob_bytes(fx->entry).size > 0;
}

/* Every voter does so at the same points of the log. */
static void state_digest(struct replica *r, uint64_t slot, uint64_t digest)
{
    if (r->booting || r->diverged || !members_vote(r) || slot <= r->digest_slot)
        return;
    r->digest_slot = slot;
    uint64_t id = members_id(r, r->self);
    replica_propose(r, &(struct command){COMMAND_DIGEST, .digest = {id, slot, digest}});
}

static void effect_deliver(struct replica *r, const struct effect *fx)
{
    struct bytes entry = blob_bytes(fx->entry);
    ensure(fx->head.size <= SNAPSHOT_MARK_MAX);
    r->mark.size = (uint8_t)fx->head.size;
    bytes_copy(r->mark.data, fx->head);
    r->apply_began_ns = replica_now(r);
    machine_apply(r->machine, fx->slot, entry);
    if (level_surpassed(r))
        return;
    if (r->observer.on_applied != NULL)
        r->observer.on_applied(r->observer.owner, fx->slot, r->machine);
    if (!r->booting && entry.size > 0) {
        uint64_t took = replica_now(r) - r->apply_began_ns;
        histogram_add(&r->counts.apply_ns, SHORT_FIRST_NS, took);
        r->counts.applies_slow += took > APPLY_SLOW_NS;
        r->counts.entries_agreed++;
    }
    snapshots_on_applied(r, entry.size);
    /* At boot there are no turns, and the log may hold more than there ever was at once. */
    r->store_work = !r->booting || store_work(machine_store(r->machine), STORE_WORK_BUDGET);
    if (fx->slot % MACHINE_DIGEST_INTERVAL == 0 && !catchup_fetches(r)) {
        uint64_t slot;
        uint64_t digest;
        machine_digest_point(r->machine, &slot, &digest);
        state_digest(r, slot, digest);
    }
}

static void effect_role(struct replica *r, const struct effect *fx)
{
    bool moved =
        fx->role != r->role || fx->to != r->leader || ballot_compare(fx->ballot, r->ballot) != 0;
    bool led = r->role == ROLE_LEADER; /* then leases keep their clocks, also in a new ballot */
    r->role = fx->role;
    r->leader = fx->to;
    r->ballot = fx->ballot;
    r->term = max_u64(r->term, r->ballot.round);
    if (r->booting || !moved)
        return;
    if (r->leader != NODE_NONE) {
        r->leaderless_since = 0;
        replica_log_with(r, LOG_INFO, r->role == ROLE_LEADER ? "became leader" : "found a leader",
                         ",\"leader\":\"%" PRIx64 "\",\"term\":%" PRIu64, members_id(r, r->leader),
                         r->ballot.round);
    } else if (r->leaderless_since == 0) {
        r->leaderless_since = replica_now(r);
    }
    propose_resend(r);
    replica_notify(r, NOTICE_ROUTE_CHANGED);
    reads_retry(r);
    if (r->role == ROLE_LEADER && !led) {
        lessor_claim(r);
        timekeeper_take_office(r);
    }
}

static void effect_conflict(struct replica *r, const struct effect *fx)
{
    if (r->diverged)
        return;
    replica_log_with(
        r, LOG_ERROR,
        "another member decided otherwise where this one had decided: too many disks were "
        "lost or put back at once, and it stops serving; keep its data directory, see what "
        "the others have, and start it with an empty one",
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
        gate_send(r, MESSAGE_ENGINE, fx->to, fx->head, fx->entry);
        break;
    case EFFECT_SEND_EARLY:
        if (reads_hold(r, fx->until))
            replica_send(r, fx->to, &(struct message){MESSAGE_ENGINE, .inner = fx->head},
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
        propose_resend(r);
        break;
    case EFFECT_FETCH:
        if (!journal_starves(r->journal)) /* it could not keep what it gets */
            catchup_start(r, fx->slot);
        break;
    case EFFECT_CONFLICT:
        effect_conflict(r, fx);
        break;
    case EFFECT_ROLE:
        effect_role(r, fx);
        break;
    }
}

/* Behind the end of an era only what is written and told to others still counts. */
static bool effect_outlives(const struct effect *fx)
{
    return fx->kind == EFFECT_PERSIST || fx->kind == EFFECT_SEND || fx->kind == EFFECT_SEND_EARLY;
}

void replica_step(struct replica *r, struct input input)
{
    ensure(!r->stepping);
    if (r->failed)
        return;
    r->stepping = true;
    input.now = replica_now(r);
    struct effects *fx = r->effects;
    uint64_t applied = machine_slot(r->machine);
    if (!r->booting)
        fx->lsn_last.value = journal_last(r->journal);
    if (r->observer.on_input != NULL)
        r->observer.on_input(r->observer.owner, &input);
    r->counts.entries_seen += !r->booting && blob_bytes(input.entry).size > 0;
    engine_step(r->ops, r->engine, &input, fx);
    for (uint32_t i = 0; i < fx->count && !r->failed; i++) {
        ensure(!r->booting || fx->items[i].kind == EFFECT_DELIVER ||
               fx->items[i].kind == EFFECT_ROLE);
        if (!eras_over(r) || effect_outlives(&fx->items[i]))
            effect_execute(r, &fx->items[i]);
    }
    effects_clear(fx);
    r->stepping = false;
    if (eras_over(r))
        eras_enter(r, true);
    else if (machine_slot(r->machine) != applied && !r->booting)
        reads_on_applied(r);
}

/* --- What the world tells -------------------------------------------------------------------- */

/* A message as large as this holds up the heartbeats behind it. */
#define LARGE_MESSAGE (64u * 1024)

static void on_message(void *owner, uint16_t from, struct bytes head, struct blob *entry)
{
    struct replica *r = owner;
    struct message message;
    int place = members_place(r, from);
    if (!r->started)
        return;
    enum status status = message_decode(head, &message);
    if (status == STATUS_UNSUPPORTED)
        level_on_unknown(r, from);
    if (status == STATUS_OK && message.kind == MESSAGE_REPORT && place >= 0)
        contact_on_report(r, place, &message);
    if (status != STATUS_OK || r->failed || message.kind == MESSAGE_REPORT)
        return;
    /* Whoever asks for what is chosen may have it, met or not: it may be too far behind to greet.
     * And the end of an answer is heard by who has become a member in the middle of it. */
    bool harmless = message.kind == MESSAGE_FETCH || message.kind == MESSAGE_SNAPSHOT_READ ||
                    message.kind == MESSAGE_LOG_END;
    if (place < 0 || harmless) {
        members_on_stranger(r, from, &message, entry);
        return;
    }
    bool met = metadata_of(r, from).start == message.start;
    if (message.kind == MESSAGE_GREET) {
        standing_on_greet(r, place, &message);
        if (!met && members_outside(r)) /* now it has a link to here, and can answer */
            catchup_reaches(r, from);
        return;
    }
    /* A batch counts once, whatever this member forgets of who sent it. */
    if (!metadata_trusts(r, place, message.start, message.log) &&
        !(met && message.kind == MESSAGE_FORWARD)) {
        if (members_outside(r)) /* it passes eras of others, and meets nobody on its way */
            members_on_stranger(r, from, &message, entry);
        return;
    }
    if (message.kind != MESSAGE_ENGINE && entry != NULL && entry->size >= LARGE_MESSAGE)
        replica_step(r, (struct input){.kind = INPUT_HEARD, .from = from});
    if (entry != NULL && message.kind != MESSAGE_SNAPSHOT_CHUNK &&
        (!propose_fits(r, entry) || replica_disk_lags(r)))
        return; /* as if a link had lost it */
    switch (message.kind) {
    case MESSAGE_ENGINE:
        if (eras_accept(r, from, &message))
            replica_step(r, (struct input){INPUT_MESSAGE, .from = from, .head = message.inner,
                                           .entry = entry});
        break;
    case MESSAGE_FORWARD:
        propose_forwarded(r, entry);
        break;
    case MESSAGE_LEASE_ASK:
    case MESSAGE_LEASE_TELL:
        r->hooks.on_lessor_message(r->hooks.owner, from, message.kind == MESSAGE_LEASE_TELL,
                                   message.inner);
        break;
    case MESSAGE_FOUNDING:
        founding_on_message(r, from, message.inner, entry);
        break;
    case MESSAGE_FULL:
        space_on_full(r, place);
        break;
    default:
        catchup_on_message(r, from, &message, entry);
        break;
    }
}

static void on_peer(void *owner, uint16_t node, bool up)
{
    struct replica *r = owner;
    int place = members_place(r, node);
    if (!r->started || r->failed)
        return;
    if (up && members_outside(r))
        catchup_reaches(r, node);
    if (place < 0)
        return;
    if (up) {
        members_on_peer(r);
        standing_on_peer(r, place);
    }
    replica_step(r, (struct input){.kind = INPUT_PEER, .from = node, .up = up});
    if (up && node == r->leader)
        propose_resend(r);
    if (up && node == r->lessor_node)
        replica_notify(r, NOTICE_ROUTE_CHANGED);
}

/* --- The turn -------------------------------------------------------------------------------- */

static void compact_slice(struct replica *r)
{
    struct store *store = machine_store(r->machine);
    if (!store_compacting(store)) {
        r->store_work = false;
        r->compact_began_ns = 0;
        return;
    }
    uint64_t began = replica_now(r);
    if (r->compact_began_ns == 0)
        r->compact_began_ns = began;
    r->store_work = store_work(store, STORE_WORK_BUDGET);
    uint64_t now = replica_now(r);
    histogram_add(&r->counts.compact_slice_ns, SHORT_FIRST_NS, now - began);
    if (store_compacting(store))
        return;
    histogram_add(&r->counts.compact_ns, LONG_FIRST_NS, now - r->compact_began_ns);
    r->counts.compacted_ms = r->world->ops->wall_ms(r->world);
    r->compact_began_ns = 0;
}

static void arm(struct replica *r)
{
    uint64_t wake = r->ops->wake(r->engine);
    wake = min_u64(wake, standing_wake(r));
    wake = min_u64(wake, members_wake(r));
    wake = min_u64(wake, discovery_wake(r));
    wake = min_u64(wake, propose_wake(r));
    wake = min_u64(wake, reads_wake(r));
    wake = min_u64(wake, timekeeper_wake(r));
    wake = min_u64(wake, r->hooks.deadline(r->hooks.owner));
    wake = min_u64(wake, catchup_wake(r));
    wake = min_u64(wake, snapshots_wake(r));
    wake = min_u64(wake, space_wake(r));
    wake = min_u64(wake, handover_wake(r));
    if (r->store_work)
        wake = min_u64(wake, replica_now(r) + MILLISECOND);
    if (wake != r->armed) {
        r->armed = wake;
        r->world->ops->arm(r->world, wake);
    }
}

void replica_turn(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_now(r);
    standing_tick(r, now);
    origin_tick(r, now);
    discovery_tick(r, now);
    members_tick(r, now);
    links_poll(r, now);
    for (int i = 0; i < STEPS_A_TURN_MAX && r->ops->wake(r->engine) <= now; i++)
        replica_step(r, (struct input){.kind = INPUT_TIME});
    lessor_tick(r, now);
    timekeeper_tick(r, now);
    r->hooks.tick(r->hooks.owner, now);
    reads_dispatch(r);
    propose_dispatch(r);
    catchup_turn(r);
    journal_flush(r->journal);
    handover_tick(r, now);
    snapshots_tick(r);
    space_tick(r, now);
    if (r->store_work)
        compact_slice(r);
    snapshots_consider(r);
    if (r->diverged && now >= r->retire_ns && r->stopped == NULL) {
        r->leaderless_since = now;
        replica_retire(r);
    }
    if (!r->failed)
        arm(r);
}

static void on_timer(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_now(r);
    if (r->role == ROLE_LEADER && r->armed != 0 && now > r->armed &&
        now - r->armed > r->config.heartbeat_ns)
        r->counts.heartbeats_late++;
    r->armed = TIME_NEVER;
    propose_expire(r, now);
    reads_expire(r, now);
    catchup_tick(r, now);
    replica_turn(r);
}

struct world_events replica_events(struct replica *r)
{
    return (struct world_events){.owner = r,
                                 .on_timer = on_timer,
                                 .on_message = on_message,
                                 .on_peer = on_peer,
                                 .on_unknown = members_on_unknown,
                                 .on_caller = members_on_caller,
                                 .on_question = members_on_question,
                                 .on_answer = discovery_on_answer,
                                 .on_turn = replica_turn};
}

/* --- The machine's word ---------------------------------------------------------------------- */

static void on_divergence(void *owner, uint64_t slot, uint64_t own, uint64_t others)
{
    struct replica *r = owner;
    if (r->diverged)
        return;
    replica_log_with(
        r, LOG_ERROR,
        "this member's state differs from that of the majority, and it stops serving; keep its "
        "data directory, see what the others have, and start it with an empty one",
        ",\"slot\":%" PRIu64 ",\"own-digest\":\"%" PRIx64 "\",\"others-digest\":\"%" PRIx64 "\"",
        slot, own, others);
    state_digest(r, slot, own); /* or no alarm names it */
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
                                    .incarnation = metadata_start(r),
                                    .on_result = propose_on_result,
                                    .on_batch = propose_on_batch,
                                    .on_divergence = on_divergence,
                                    .on_lessor = lessor_on_change,
                                    .on_service = on_service};
    machine_listen(r->machine, &events);
}
