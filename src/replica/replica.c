/* The replica's centre: the one place where the engine is stepped and its effects are
 * executed, the turn of the loop, and the timer.
 *
 * Invariant: the engine is stepped from one place, effects are executed in their order, and
 * nothing steps it again before the last list is done. Callbacks to fronts only collect work; the
 * turn sends it off. */
#include "replica/internal.h"

#define STORE_WORK_BUDGET 2000
#define STEPS_A_TURN_MAX 64

uint64_t replica_clock(const struct replica *r)
{
    return r->world->ops->now(r->world);
}

void replica_log(const struct replica *r, enum log_level level, const char *message,
                 const char *fields)
{
    r->world->ops->log(r->world, level, message, fields);
}

void replica_fail(struct replica *r, const char *what)
{
    if (r->failed)
        return;
    r->failed = true;
    replica_log(r, LOG_ERROR, what, "");
    r->config.on_fatal(r->config.owner, what);
}

/* A state that is wrong must not lead, end leases or be copied; so for the others this member is
 * dead, as soon as its last digest has had time to reach them. The process stays to say why. */
static void diverge(struct replica *r)
{
    r->diverged = true;
    r->retire_ns = replica_clock(r) + 2 * r->config.heartbeat_ns;
}

bool replica_alarmed(const struct replica *r, enum alarm_kind kind, uint64_t member)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(r->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (alarms[i].kind == kind && (member == 0 || alarms[i].member == member))
            return true;
    }
    return false;
}

enum status replica_serving(const struct replica *r)
{
    if (r->diverged)
        return STATUS_CORRUPT;
    return r->failed || r->stopped != NULL ? STATUS_STOPPED : STATUS_OK;
}

/* Of its log it claims no more than what the engine needs, or members would tell each other for
 * ever that the record of the last telling is durable. */
void replica_sign(const struct replica *r, struct message *message)
{
    uint64_t durable = journal_durable(r->journal);
    message->era = r->era.number;
    message->start = metadata_start(r);
    message->log = r->claimed < durable ? r->claimed : durable;
}

void replica_send(struct replica *r, uint16_t to, const struct message *message,
                  struct blob *payload)
{
    if (!r->started)
        return;
    uint8_t raw[MESSAGE_HEAD_MAX + ENTRY_RECORD_OVERHEAD + REPORT_SIZE_MAX];
    struct writer w = writer_of(raw, sizeof raw);
    struct message signed_message = *message;
    replica_sign(r, &signed_message);
    message_encode(&w, &signed_message);
    ensure(!w.failed);
    r->world->ops->send(r->world, to, writer_bytes(&w), payload);
}

uint16_t replica_proposer(const struct replica *r)
{
    return r->failed ? NODE_NONE : r->ops->proposer(r->engine);
}

bool replica_proposes(const struct replica *r)
{
    return replica_proposer(r) == r->config.identity->self;
}

bool replica_disk_lags(const struct replica *r)
{
    uint64_t max = r->config.pending_bytes;
    return journal_starves(r->journal) ||
           journal_pending_bytes(r->journal) > (max != 0 ? max : space_backlog(r));
}

void replica_show_installed(const struct replica *r)
{
    const struct replica_observer *observer = r->config.observer;
    if (observer != NULL && observer->on_installed != NULL)
        observer->on_installed(observer->owner, machine_slot(r->machine), r->machine);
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
    uint64_t id = members_id(r, r->config.identity->self);
    propose_internal(r, &(struct command){COMMAND_DIGEST, .digest = {id, slot, digest}});
}

#define APPLY_SLOW_NS (100 * MILLISECOND)

static void count_applied(struct replica *r)
{
    uint64_t took = replica_clock(r) - r->apply_began_ns;
    histogram_add(&r->counts.apply_ns, SHORT_FIRST_NS, took);
    r->counts.applies_slow += took > APPLY_SLOW_NS;
    r->counts.entries_agreed++;
}

static void effect_deliver(struct replica *r, const struct effect *fx)
{
    const struct replica_observer *observer = r->config.observer;
    struct bytes entry = blob_bytes(fx->entry);
    ensure(fx->head.size <= SNAPSHOT_MARK_MAX);
    r->mark.size = (uint8_t)fx->head.size;
    if (fx->head.size > 0)
        memcpy(r->mark.data, fx->head.data, fx->head.size);
    r->apply_began_ns = replica_clock(r);
    machine_apply(r->machine, fx->slot, entry);
    if (level_surpassed(r))
        return;
    if (observer != NULL && observer->on_applied != NULL)
        observer->on_applied(observer->owner, fx->slot, r->machine);
    if (!r->booting && entry.size > 0)
        count_applied(r);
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

static void log_leader(struct replica *r)
{
    char line[128];
    struct text fields = text_of(line, sizeof line);
    text_add(&fields, ",\"leader\":\"");
    text_hex(&fields, members_id(r, r->leader));
    text_add(&fields, "\",\"term\":");
    text_u64(&fields, r->ballot.round);
    replica_log(r, LOG_INFO, r->role == ROLE_LEADER ? "became leader" : "found a leader", line);
}

static void effect_role(struct replica *r, const struct effect *fx)
{
    bool moved =
        fx->role != r->role || fx->to != r->leader || ballot_compare(fx->ballot, r->ballot) != 0;
    bool led = r->role == ROLE_LEADER; /* then leases keep their clocks, also in a new ballot */
    r->role = fx->role;
    r->leader = fx->to;
    r->ballot = fx->ballot;
    r->term = r->ballot.round > r->term ? r->ballot.round : r->term;
    if (r->booting || !moved)
        return;
    if (r->leader != NODE_NONE) {
        r->leaderless_since = 0;
        log_leader(r);
    } else if (r->leaderless_since == 0) {
        r->leaderless_since = replica_clock(r);
    }
    propose_resend(r);
    lessor_ask_again(r);
    reads_retry(r);
    if (r->role == ROLE_LEADER && !led) {
        lessor_claim(r);
        timekeeper_take_office(r);
    }
}

static void effect_conflict(struct replica *r, const struct effect *fx)
{
    char line[IDENTITY_NAME_MAX + 64];
    struct text fields = text_of(line, sizeof line);
    if (r->diverged)
        return;
    text_add(&fields, ",\"slot\":");
    text_u64(&fields, fx->slot);
    replica_log(r, LOG_ERROR,
                "another member decided otherwise where this one had decided: too many disks were "
                "lost or put back at once, and it stops serving; keep its data directory, see what "
                "the others have, and start it with an empty one",
                line);
    diverge(r);
}

static void effect_execute(struct replica *r, const struct effect *fx)
{
    const struct replica_observer *observer = r->config.observer;
    if (observer != NULL && observer->on_effect != NULL)
        observer->on_effect(observer->owner, fx);
    switch (fx->kind) {
    case EFFECT_PERSIST:
        effect_persist(r, fx);
        break;
    case EFFECT_SEND:
        gate_send(r, MESSAGE_ENGINE, fx->to, fx->head, fx->entry);
        break;
    case EFFECT_SEND_EARLY:
        if (reads_hold(r, fx->until))
            gate_send_now(r, fx->to, fx->head, fx->entry);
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
    input.now = replica_clock(r);
    const struct replica_observer *observer = r->config.observer;
    struct effects *fx = r->effects;
    uint64_t applied = machine_slot(r->machine);
    if (!r->booting)
        fx->lsn_last.value = journal_last(r->journal);
    if (observer != NULL && observer->on_input != NULL)
        observer->on_input(observer->owner, &input);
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
    int place = configuration_place(&r->era.configuration, from);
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
    if (message.kind == MESSAGE_GREET) {
        members_on_greet(r, from, &message);
        return;
    }
    if (!metadata_trusts(r, place, message.start, message.log) &&
        !propose_takes(r, from, &message)) {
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
            replica_step(
                r, (struct input){
                       .kind = INPUT_MESSAGE, .from = from, .head = message.inner, .entry = entry});
        break;
    case MESSAGE_FORWARD:
        propose_forwarded(r, entry);
        break;
    case MESSAGE_LEASE_ASK:
        lessor_on_ask(r, from, &message);
        break;
    case MESSAGE_LEASE_TELL:
        lessor_on_tell(r, &message);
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
    int place = configuration_place(&r->era.configuration, node);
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
    if (up && node == lessor_node(r))
        lessor_ask_again(r);
}

static void on_unknown(void *owner, uint16_t node)
{
    members_on_unknown(owner, node);
}

static void on_caller(void *owner, uint16_t node)
{
    members_on_caller(owner, node);
}

static bool on_question(void *owner, struct bytes question, struct buffer *answer)
{
    return members_on_question(owner, question, answer);
}

/* --- The turn -------------------------------------------------------------------------------- */

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void compact_slice(struct replica *r)
{
    struct store *store = machine_store(r->machine);
    if (!store_compacting(store)) {
        r->store_work = false;
        r->compact_began_ns = 0;
        return;
    }
    uint64_t began = replica_clock(r);
    if (r->compact_began_ns == 0)
        r->compact_began_ns = began;
    r->store_work = store_work(store, STORE_WORK_BUDGET);
    uint64_t now = replica_clock(r);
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
    wake = earlier(wake, standing_wake(r));
    wake = earlier(wake, members_wake(r));
    wake = earlier(wake, propose_wake(r));
    wake = earlier(wake, reads_wake(r));
    wake = earlier(wake, lessor_wake(r));
    wake = earlier(wake, timekeeper_wake(r));
    wake = earlier(wake, waiting_wake(r));
    wake = earlier(wake, znodes_wake(r));
    wake = earlier(wake, catchup_wake(r));
    wake = earlier(wake, snapshots_wake(r));
    wake = earlier(wake, space_wake(r));
    wake = earlier(wake, handover_wake(r));
    if (r->store_work)
        wake = earlier(wake, replica_clock(r) + MILLISECOND);
    if (wake != r->armed) {
        r->armed = wake;
        r->world->ops->arm(r->world, wake);
    }
}

void replica_turn(struct replica *r)
{
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_clock(r);
    standing_tick(r, now);
    members_tick(r, now);
    for (int i = 0; i < STEPS_A_TURN_MAX && r->ops->wake(r->engine) <= now; i++)
        replica_step(r, (struct input){.kind = INPUT_TIME});
    lessor_tick(r, now);
    timekeeper_tick(r, now);
    waiting_tick(r, now);
    znodes_tick(r, now);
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
    if (r->diverged && now >= r->retire_ns && r->stopped == NULL)
        replica_retire(r);
    if (!r->failed)
        arm(r);
}

static void on_turn(void *owner)
{
    replica_turn(owner);
}

static void on_timer(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_clock(r);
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
                                 .on_unknown = on_unknown,
                                 .on_caller = on_caller,
                                 .on_question = on_question,
                                 .on_turn = on_turn};
}

/* --- The machine's word ---------------------------------------------------------------------- */

static void on_result(void *owner, uint64_t sequence, uint32_t index, const struct result *result)
{
    propose_on_result(owner, sequence, index, result);
}

static void on_batch(void *owner, uint64_t sequence, enum batch_outcome outcome)
{
    propose_on_batch(owner, sequence, outcome);
}

static void on_divergence(void *owner, uint64_t slot, uint64_t own, uint64_t others)
{
    struct replica *r = owner;
    if (r->diverged)
        return;
    char line[160];
    struct text fields = text_of(line, sizeof line);
    text_add(&fields, ",\"slot\":");
    text_u64(&fields, slot);
    text_add(&fields, ",\"own-digest\":\"");
    text_hex(&fields, own);
    text_add(&fields, "\",\"others-digest\":\"");
    text_hex(&fields, others);
    text_add(&fields, "\"");
    replica_log(
        r, LOG_ERROR,
        "this member's state differs from that of the majority, and it stops serving; keep its "
        "data directory, see what the others have, and start it with an empty one",
        line);
    state_digest(r, slot, own); /* or no alarm names it */
    diverge(r);
}

static void on_lessor(void *owner, uint16_t node, uint64_t round)
{
    lessor_on_office(owner, node, round);
}

void replica_listen(struct replica *r)
{
    struct machine_events events = {.owner = r,
                                    .node = r->config.identity->self,
                                    .incarnation = metadata_start(r),
                                    .on_result = on_result,
                                    .on_batch = on_batch,
                                    .on_divergence = on_divergence,
                                    .on_lessor = on_lessor,
                                    .on_znode = znodes_on_change,
                                    .on_unseated = znodes_on_unseated,
                                    .on_stream = waiting_on_stream,
                                    .on_broadcast = waiting_on_broadcast};
    machine_listen(r->machine, &events);
    waiting_look_again(r);
}
