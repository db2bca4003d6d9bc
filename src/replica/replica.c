/* The replica's centre: boot, the one place where the engine is stepped and its effects are
 * executed, the turn of the loop, and the timer.
 *
 * Invariant: the engine is stepped from one place, effects are executed in their order, and
 * nothing steps it again before the last list is done. Callbacks to fronts only collect work; the
 * turn sends it off. */
#include "replica/internal.h"

#include "base/panic.h"
#include "journal/damaged.h"

#include <string.h>

#define REQUEST_TIMEOUT_NS (5 * SECOND) /* and two election timeouts, as etcd's clients expect */
#define HANG_NS SECOND /* a sync that takes less is slow, however short the election timeout is */
#define SEGMENT_BYTES_DEFAULT (UINT64_C(16) * 1024 * 1024)
#define RECORD_BYTES_DEFAULT (UINT64_C(8) * 1024 * 1024)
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

enum status replica_serving(const struct replica *r)
{
    if (r->failed || r->stopped != NULL)
        return STATUS_STOPPED;
    return r->diverged ? STATUS_CORRUPT : STATUS_OK;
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
    uint8_t raw[MESSAGE_HEAD_MAX + ENTRY_RECORD_OVERHEAD];
    struct writer w = writer_of(raw, sizeof raw);
    struct message signed_message = *message;
    replica_sign(r, &signed_message);
    message_encode(&w, &signed_message);
    ensure(!w.failed);
    r->world->ops->send(r->world, to, writer_bytes(&w), payload);
}

uint16_t replica_proposer(const struct replica *r)
{
    return r->ops->proposer(r->engine);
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
}

/* States this member's digest at the points where every member does. */
static void state_digest(struct replica *r)
{
    uint64_t slot;
    uint64_t digest;
    if (r->booting || !members_vote(r) || catchup_fetches(r) ||
        machine_slot(r->machine) % MACHINE_DIGEST_INTERVAL)
        return;
    machine_digest_point(r->machine, &slot, &digest);
    if (slot == r->digest_slot)
        return;
    r->digest_slot = slot;
    struct command command = {.kind = COMMAND_DIGEST};
    command.digest.member = identity_member(r->config.identity, r->config.identity->self)->id;
    command.digest.slot = slot;
    command.digest.digest = digest;
    propose_internal(r, &command);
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
    snapshots_on_applied(r, entry.size);
    /* At boot there are no turns, and the log may hold more than there ever was at once. */
    r->store_work = !r->booting || store_work(machine_store(r->machine), STORE_WORK_BUDGET);
    state_digest(r);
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

static struct request *transfer_request(const struct replica *r)
{
    return list_empty(&r->transfers) ? NULL : container_of(r->transfers.next, struct request, link);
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
    if (r->role == ROLE_LEADER && !led)
        lessor_claim(r);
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
    r->diverged = true;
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
    if (!r->started || r->failed)
        return;
    enum status status = message_decode(head, &message);
    if (status == STATUS_UNSUPPORTED)
        level_on_unknown(r, from);
    if (status != STATUS_OK)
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
    if (r->started && up && members_outside(r))
        catchup_reaches(r, node);
    if (!r->started || place < 0)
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

static void on_durable(void *owner, uint64_t lsn)
{
    struct replica *r = owner;
    if (r->failed)
        return;
    gate_open(r, lsn);
    standing_on_durable(r);
    replica_step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {lsn}});
    snapshots_on_durable(r, lsn);
    catchup_on_durable(r, lsn);
}

static void on_journal_failure(void *owner, enum status status, const char *what)
{
    (void)status;
    replica_fail(owner, what);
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

/* It is done when the log names another lessor: then that one leads, and has written. The engine
 * gives a transfer up after an election timeout; as long again clients are served, then it is told
 * anew. */
static void transfer_tick(struct replica *r, uint64_t now)
{
    struct request *request = transfer_request(r);
    uint16_t lessor = lessor_node(r);
    if (request == NULL)
        return;
    if (lessor_round(r) > r->transfer_round && lessor != r->config.identity->self) {
        request_finish(request, lessor == r->transfer_node ? STATUS_OK : STATUS_NOT_LEADER, NULL);
    } else if (now >= request->deadline) {
        request_finish(request, STATUS_TIMEOUT, NULL);
    } else if (r->role == ROLE_LEADER && now >= r->transfer_again_ns) {
        r->transfer_again_ns = now + 2 * r->config.election_ns;
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = r->transfer_node});
    }
}

static void stop_tick(struct replica *r, uint64_t now)
{
    bool handed_over = r->role != ROLE_LEADER && replica_proposer(r) != NODE_NONE;
    if (r->stopped == NULL || r->stop_deadline == 0 || (!handed_over && now < r->stop_deadline))
        return;
    r->stop_deadline = 0;
    r->stopped(r->stop_owner);
}

/* A leader whose disk hangs or is full holds everybody back, but its heartbeats do not: it hands
 * over, unless somebody has said to whom. There is no timer of its own, for a leader wakes with
 * every heartbeat. */
static void stall_tick(struct replica *r, uint64_t now)
{
    uint64_t durable = journal_durable(r->journal);
    uint64_t patience = r->config.election_ns > HANG_NS ? r->config.election_ns : HANG_NS;
    bool idle = durable == journal_last(r->journal) && !journal_starves(r->journal);
    if (durable != r->durable_seen || idle) {
        r->durable_seen = durable;
        r->durable_ns = now;
    } else if (now - r->durable_ns >= patience && r->role == ROLE_LEADER &&
               r->era.configuration.count > 1 && transfer_request(r) == NULL) {
        r->durable_ns = now;
        replica_log(r, LOG_WARN, "this member's disk is stuck, or it was paused: it hands over",
                    "");
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = ranks_heir(r)});
    }
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void arm(struct replica *r)
{
    uint64_t wake = r->ops->wake(r->engine);
    wake = earlier(wake, standing_wake(r));
    wake = earlier(wake, members_wake(r));
    wake = earlier(wake, propose_wake(r));
    wake = earlier(wake, reads_wake(r));
    wake = earlier(wake, lessor_wake(r));
    wake = earlier(wake, catchup_wake(r));
    wake = earlier(wake, snapshots_wake(r));
    wake = earlier(wake, space_wake(r));
    if (r->store_work)
        wake = earlier(wake, replica_clock(r) + MILLISECOND);
    if (transfer_request(r) != NULL)
        wake = earlier(wake, transfer_request(r)->deadline);
    if (r->stopped != NULL && r->stop_deadline != 0)
        wake = earlier(wake, r->stop_deadline);
    if (wake != r->armed) {
        r->armed = wake;
        r->world->ops->arm(r->world, wake);
    }
}

/* Sends off what was collected. Called once a turn of the loop, and after the timer. */
static void on_turn(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_clock(r);
    standing_tick(r, now);
    members_tick(r, now);
    for (int i = 0; i < STEPS_A_TURN_MAX && r->ops->wake(r->engine) <= now; i++)
        replica_step(r, (struct input){.kind = INPUT_TIME});
    lessor_tick(r, now);
    reads_dispatch(r);
    propose_dispatch(r);
    catchup_turn(r);
    journal_flush(r->journal);
    transfer_tick(r, now);
    stop_tick(r, now);
    stall_tick(r, now);
    snapshots_tick(r);
    space_tick(r, now);
    if (r->store_work)
        r->store_work = store_work(machine_store(r->machine), STORE_WORK_BUDGET);
    snapshots_consider(r);
    if (!r->failed)
        arm(r);
}

static void on_timer(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    r->armed = TIME_NEVER;
    uint64_t now = replica_clock(r);
    propose_expire(r, now);
    reads_expire(r, now);
    catchup_tick(r, now);
    on_turn(r);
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
    r->diverged = true;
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
                                    .on_lessor = on_lessor};
    machine_listen(r->machine, &events);
}

/* --- Life ------------------------------------------------------------------------------------ */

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
    struct journal_config config = {
        .world = r->world,
        .mem = r->mem,
        .cluster = identity->cluster,
        .member = identity_log_owner(identity),
        .segment_size = c->segment_bytes != 0 ? c->segment_bytes : SEGMENT_BYTES_DEFAULT,
        .record_size_max = c->record_bytes != 0 ? c->record_bytes : RECORD_BYTES_DEFAULT,
        .snapshot_slot = snapshots_newest(r)->slot,
        .owner = r,
        .on_durable = on_durable,
        .on_failure = on_journal_failure};
    return journal_open(&config, on_record, error, &r->journal);
}

/* Snapshot first, then the log behind it; the state is rebuilt while the log is read. */
static enum status boot(struct replica *r, struct text *error)
{
    struct snapshot_info info;
    enum status status = snapshots_boot(r, error, &info);
    if (status != STATUS_OK)
        return status;
    status = eras_boot(r, error);
    if (status != STATUS_OK)
        return status;
    lessor_adopt(r, r->machine);
    replica_listen(r);
    catchup_init(r);
    catchup_adopt(r, &info);
    if (info.slot != 0) {
        replica_show_installed(r);
        snapshots_tell(r);
    }
    status = boot_journal(r, error);
    const struct replica_observer *observer = r->config.observer;
    if (status == STATUS_OK && observer != NULL && observer->on_recovered != NULL)
        observer->on_recovered(observer->owner, journal_last(r->journal));
    return status;
}

static enum status open_once(const struct replica_config *config, struct text *error,
                             struct replica **ret_replica)
{
    struct replica *r = mem_zero(config->mem, sizeof *r);
    r->config = *config;
    if (config->level == 0)
        r->config.level = ERA_LEVEL;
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
    list_init(&r->transfers);
    request_init(&r->publish, NULL);
    proposals_init(r);
    reads_init(r);
    lessor_init(r);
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
    replica_log(*ret_replica, LOG_ERROR, error->data + before, "");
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

static void publish(struct replica *r);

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

static void publish(struct replica *r)
{
    struct command command = members_own(r);
    request_init(&r->publish, on_published);
    replica_submit(r, &r->publish, &command);
}

void replica_start(struct replica *r)
{
    r->started = true;
    r->leaderless_since = replica_clock(r);
    standing_begin(r);
    replica_listen(r);
    journal_flush(r->journal);
    publish(r);
    on_turn(r);
}

void replica_transfer(struct replica *r, struct request *request, uint64_t member)
{
    enum status status = STATUS_NOT_FOUND;
    uint16_t node = NODE_NONE;
    member_set voters = configuration_voters(&r->era.configuration);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->era.configuration.members[i].id == member && (voters >> i & 1) != 0) {
            node = r->era.configuration.members[i].node;
            status = STATUS_OK;
        }
    }
    if (r->role != ROLE_LEADER)
        status = STATUS_NOT_LEADER;
    else if (transfer_request(r) != NULL)
        status = STATUS_BUSY;
    if (status != STATUS_OK || node == r->config.identity->self) {
        request_finish(request, status, NULL);
        return;
    }
    r->transfer_node = node;
    request->kind = REQUEST_TRANSFER;
    request->deadline = replica_clock(r) + r->request_timeout_ns;
    list_push(&r->transfers, &request->link);
    r->transfer_round = r->ballot.round > lessor_round(r) ? r->ballot.round : lessor_round(r);
    r->transfer_again_ns = 0;
}

void replica_stop(struct replica *r, void *owner, void (*stopped)(void *owner))
{
    r->stop_owner = owner;
    if (r->failed || !r->started || r->role != ROLE_LEADER || r->era.configuration.count == 1) {
        stopped(owner);
        return;
    }
    r->stop_deadline = replica_clock(r) + r->config.election_ns;
    r->stopped = stopped;
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = ranks_heir(r)});
    on_turn(r);
}

void replica_halt(struct replica *r)
{
    r->started = false;
    r->failed = true;
    if (transfer_request(r) != NULL)
        request_finish(transfer_request(r), STATUS_STOPPED, NULL);
    snapshots_cancel(r);
    catchup_release(r);
    reads_fail_all(r, STATUS_STOPPED);
    lessor_fail_all(r, STATUS_STOPPED);
    proposals_fail_all(r, STATUS_STOPPED);
}

void replica_close(struct replica *r)
{
    if (r == NULL)
        return;
    replica_halt(r);
    proposals_release(r);
    founding_release(r);
    gate_clear(r);
    journal_close(r->journal);
    if (r->engine != NULL)
        r->ops->release(r->engine);
    mem_free(r->mem, r->engine, r->engine_size);
    if (r->effects != NULL)
        effects_clear(r->effects);
    mem_free(r->mem, r->effects, sizeof *r->effects);
    if (r->machine != NULL)
        machine_free(r->machine);
    lessor_release(r);
    mem_free(r->mem, r, sizeof *r);
}
