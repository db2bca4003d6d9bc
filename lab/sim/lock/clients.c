/*
 * Simulated clients of a run's one lock, election or barrier. They follow the rules of
 * doc/services/locks.md, and are otherwise as awkward as those allow: they retry at another member
 * while the first call is still pending, send releases twice, and die.
 */
#include "machine/service.h"
#include "sim/draw.h"
#include "sim/lock/lock.h"

#define THINK_NS (60 * WORKLOAD_MS)

/* A random running member; NOWHERE if 4 draws find none. */
static uint32_t some_member(struct workload *w)
{
    for (int tries = 0; tries < 4; tries++) {
        uint32_t index = (uint32_t)prng_below(w->prng, sim_members(w->sim));
        if (!sim_paused(w->sim, index) && workload_up(w, index))
            return index;
    }
    return NOWHERE;
}

/* Accessing a member's replica from outside schedules a loop iteration for it. */
static void poke(void *owner, uint64_t index)
{
    (void)workload_up(owner, (uint32_t)index);
}

static void poke_at(struct workload *w, uint32_t index, uint64_t ns)
{
    sim_at(w->sim, ns, poke, w, index);
}

/* --- Requests that do not wait --------------------------------------------------------------- */

struct errand {
    struct request request;
    struct list link;
    struct lockers *all;
    struct locker *locker;
    uint32_t index;
    int64_t token; /* of the lock that it releases */
};

static struct errand *errand_new(struct lockers *all, uint32_t index, request_done_fn done)
{
    struct errand *errand = arena_alloc(&all->w->arena, sizeof *errand);
    *errand = (struct errand){.all = all, .index = index};
    request_init(&errand->request, done);
    list_push(&all->errands, &errand->link);
    return errand;
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct errand *errand = container_of(request, struct errand, request);
    list_remove(&errand->link);
    if (request->subject != 0)
        lease_spoken_of(errand->all->w, request->subject);
    if (status != STATUS_OK || errand->token == 0 || errand->token != errand->locker->token)
        return;
    oracle_complete(errand->all->w->oracle, result->revision);
    errand->locker->token = 0;
}

static void send(struct locker *locker, uint32_t index, struct command command, int64_t releases)
{
    struct errand *errand = errand_new(locker->all, index, on_done);
    errand->locker = locker;
    errand->token = releases;
    replica_submit(sim_replica(locker->all->w->sim, index), &errand->request, &command);
}

/* --- Calls that wait ------------------------------------------------------------------------- */

static void attempt_end(struct attempt *attempt, bool withdraw)
{
    if (attempt->locker->attempt == attempt) {
        attempt->locker->attempt = NULL;
        if (attempt->hold && !attempt->locker->releasing)
            attempt->locker->token = 0;
    }
    list_remove(&attempt->link);
    wait_end(attempt->wait, withdraw);
}

/* The client drops its call. The member notices after 1 ms to 3 s. */
static void abandon(struct locker *locker)
{
    struct workload *w = locker->all->w;
    struct attempt *attempt = locker->attempt;
    if (attempt == NULL)
        return;
    locker->attempt = NULL;
    attempt->end_ns = sim_now(w->sim) + draw_logarithmic(w->prng, WORKLOAD_MS, 3 * WORKLOAD_S);
    poke_at(w, attempt->index, attempt->end_ns);
}

static void hear(struct locker *locker, enum wait_event event, const struct wait_state *state)
{
    struct workload *w = locker->all->w;
    if (event == WAIT_PROBE && !w->stopped) {
        lease_spoken_of(w, locker->lease);
        wait_renew(locker->attempt->wait);
    } else if (state->refusal == REFUSAL_LEASE_NOT_FOUND) {
        locker->lease = 0;
    } else if (state->refusal == REFUSAL_BARRIER_AHEAD) {
        ARRIVE_COMMAND(&locker->command)->phase = 1; /* a client has deleted the barrier */
    } else if (event == WAIT_GRANTED && state->command.kind == COMMAND_LOCK) {
        locker->key = arena_copy(&w->arena, state->key);
        locker->token = state->token;
        locker->since = store_revision(workload_store(w, locker->attempt->index));
        locker->releasing = false;
    } else if (event == WAIT_GRANTED && draw_percent(w->prng, 85)) {
        ARRIVE_COMMAND(&locker->command)->phase = state->phase;
    }
}

static void on_event(void *owner, enum wait_event event, const struct wait_state *state)
{
    struct attempt *attempt = owner;
    struct workload *w = attempt->locker->all->w;
    bool heard = attempt->locker->attempt == attempt;
    sim_trace(w->sim, attempt->index, "lock news", event, (uint64_t)state->token);
    judge_news(attempt, event, state);
    w->counts.grants += event == WAIT_GRANTED;
    attempt->granted |= event == WAIT_GRANTED;
    if (event != WAIT_PROBE)
        attempt->state = state;
    if (heard)
        hear(attempt->locker, event, state);
    if (state->step == STEP_OVER)
        attempt_end(attempt, !heard || event != WAIT_GRANTED);
}

static void vary_lock(struct locker *locker, struct command_lock *lock, struct wait_spec *spec)
{
    struct workload *w = locker->all->w;
    lock->lease = locker->lease;
    lock->try_only = spec->limit_ns == 0;
    lock->has_value = draw_percent(w->prng, 70);
    lock->value = lock->has_value ? workload_value(w) : BYTES_EMPTY;
    spec->hold = draw_percent(w->prng, 30);
}

static void attempt_begin(struct locker *locker, uint32_t index)
{
    struct lockers *all = locker->all;
    struct workload *w = all->w;
    struct replica *replica = sim_replica(w->sim, index);
    if (replica_readable(replica) == STATUS_CORRUPT) /* a front end refuses the call */
        return;
    struct attempt *attempt = arena_alloc(&w->arena, sizeof *attempt);
    struct command command = locker->command;
    struct wait_spec spec = {&command, WAIT_FOREVER, .owner = attempt, .on_event = on_event};
    all->fronts[index].used = true;
    if (draw_percent(w->prng, 20))
        spec.limit_ns = prng_below(w->prng, 3) * THINK_NS;
    if (locker->lease == 0) {
        spec.grant_ttl = lease_ttl_min(replica);
        locker->lease = lease_reserve(w, spec.grant_ttl);
    }
    if (command.kind == COMMAND_LOCK) {
        vary_lock(locker, LOCK_COMMAND(&command), &spec);
    } else {
        struct command grant = {COMMAND_LEASE_GRANT,
                                .payload = LEASE_PAYLOAD(locker->lease, spec.grant_ttl)};
        if (spec.grant_ttl != 0)
            send(locker, index, grant, 0);
        spec.grant_ttl = 0;
        ARRIVE_COMMAND(&command)->lease = locker->lease;
        ARRIVE_COMMAND(&command)->parties += draw_percent(w->prng, 2) && !w->calm;
    }
    *attempt = (struct attempt){.locker = locker,
                                .index = index,
                                .complete = w->oracle->complete,
                                .end_ns = WAIT_FOREVER,
                                .hold = spec.hold};
    list_push(&all->attempts, &attempt->link);
    locker->attempt = attempt;
    lease_spoken_of(w, locker->lease);
    attempt->wait = wait_begin(locks_of(replica), &spec);
}

/* --- Clients --------------------------------------------------------------------------------- */

static void go_on_holding(struct locker *locker, uint32_t index)
{
    struct workload *w = locker->all->w;
    if (!locker->releasing && draw_percent(w->prng, 45)) {
        struct put put = {locker->key, workload_value(w), .lease = locker->lease};
        if (locker->all->subject == SUBJECT_ELECTION)
            send(locker, index, lock_proclaim(&w->arena, &put, locker->token), 0);
        return;
    }
    abandon(locker);
    locker->releasing = true; /* repeated until one is answered */
    send(locker, index, lock_release(&w->arena, locker->key, locker->token), locker->token);
}

/* Deletes only the barrier's key; the arrivals stay. */
static void reset_barrier(struct locker *locker, uint32_t index)
{
    struct workload *w = locker->all->w;
    struct bytes name = bytes_text(LOCK_NAME);
    struct kv kv;
    if (store_get(workload_store(w, index), name, NULL, &kv))
        send(locker, index, lock_release(&w->arena, name, kv.create_revision), 0);
}

static void locker_wake(void *owner, uint64_t unused)
{
    struct locker *locker = owner;
    struct workload *w = locker->all->w;
    uint64_t now = sim_now(w->sim);
    if (w->stopped)
        return; /* remaining waiters are granted, or end with their leases */
    uint64_t think = w->calm ? 4 * THINK_NS : THINK_NS;
    sim_at(w->sim, now + draw_exponential(w->prng, think), locker_wake, locker, unused);
    uint32_t index = some_member(w);
    uint64_t what = prng_below(w->prng, 1000);
    if (index == NOWHERE)
        return;
    bool renewed = locker->attempt != NULL && locker->attempt->hold;
    if (locker->lease != 0 && now >= locker->renew_ns && !renewed) {
        locker->renew_ns = now + 400 * WORKLOAD_MS;
        lease_spoken_of(w, locker->lease);
        lease_renew(sim_replica(w->sim, index), &errand_new(locker->all, index, on_done)->request,
                    locker->lease);
    }
    if (what < (locker->all->subject == SUBJECT_BARRIER ? 40 : 5)) { /* crash and restart */
        abandon(locker);
        locker->lease = locker->token = 0;
    } else if (what < 55 && locker->all->subject == SUBJECT_BARRIER) {
        reset_barrier(locker, index);
    } else if (locker->token != 0) {
        go_on_holding(locker, index);
    } else if (locker->attempt == NULL || what < 150) {
        abandon(locker);
        attempt_begin(locker, index);
    }
}

/* --- The observer of the election ------------------------------------------------------------ */

static void on_ready(void *owner)
{
    struct onlooker *onlooker = owner;
    onlooker->ready = true;
}

static void onlooker_leave(struct onlooker *onlooker)
{
    if (onlooker->index != NOWHERE)
        observer_close(&onlooker->observer, workload_store(onlooker->all->w, onlooker->index));
    onlooker->index = NOWHERE;
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct errand *errand = container_of(request, struct errand, request);
    struct onlooker *onlooker = &errand->all->onlooker;
    (void)result;
    list_remove(&errand->link);
    if (status != STATUS_OK || request != onlooker->asking ||
        !replica_read_holds(sim_replica(errand->all->w->sim, errand->index), request))
        return;
    onlooker->observer = (struct observer){bytes_text(LOCK_NAME), .wakeup = {on_ready, onlooker}};
    onlooker->index = errand->index;
    onlooker->ready = onlooker->moved = true;
}

static void onlooker_move(void *owner, uint64_t unused)
{
    struct onlooker *onlooker = owner;
    struct workload *w = onlooker->all->w;
    uint32_t index = some_member(w);
    if (w->stopped)
        return;
    sim_at(w->sim, sim_now(w->sim) + draw_exponential(w->prng, 10 * THINK_NS), onlooker_move, owner,
           unused);
    if (index == NOWHERE)
        return;
    onlooker_leave(onlooker);
    onlooker->asking = &errand_new(onlooker->all, index, on_fresh)->request;
    replica_read(sim_replica(w->sim, index), onlooker->asking);
}

/* The observer reads slowly: in about one loop iteration of five. */
static void onlooker_turn(struct onlooker *onlooker)
{
    struct workload *w = onlooker->all->w;
    struct observation seen;
    if (replica_installing(sim_replica(w->sim, onlooker->index)) || !draw_percent(w->prng, 20))
        return;
    while (onlooker->ready) {
        onlooker->ready = false;
        if (observer_next(&onlooker->observer, workload_store(w, onlooker->index), &w->scratch,
                          &seen) == REFUSAL_NONE)
            judge_observation(onlooker, &seen);
        arena_reset(&w->scratch);
    }
    judge_observation(onlooker, NULL);
}

/* --- The part -------------------------------------------------------------------------------- */

static struct command command_of(struct lockers *all, uint32_t number, uint32_t shared_by)
{
    struct workload *w = all->w;
    uint32_t count = w->options->lockers;
    if (all->subject == SUBJECT_BARRIER) /* with more than 3, one is always late */
        return (struct command){COMMAND_ARRIVE, .payload = ARRIVE_PAYLOAD(
                                                    bytes_text(LOCK_NAME), workload_key(w, number),
                                                    0, count - (count > 3), 1)};
    struct command command = {
        COMMAND_LOCK,
        .payload = LOCK_PAYLOAD(.name = bytes_text(number == 4 ? LOCK_NAME "/b" : LOCK_NAME))};
    if (all->subject == SUBJECT_LOCK && draw_percent(w->prng, 65))
        LOCK_COMMAND(&command)->shared_by = draw_percent(w->prng, 80) ? shared_by : LOCK_READERS;
    return command;
}

static void *start(struct workload *w)
{
    if (w->options->lockers == 0)
        return NULL;
    struct lockers *all = arena_zero(&w->arena, sizeof *all);
    uint32_t shared_by = (uint32_t)prng_below(w->prng, 4);
    all->w = w;
    all->subject = (enum subject)w->options->lock_subject;
    all->lockers = arena_alloc(&w->arena, w->options->lockers * sizeof *all->lockers);
    all->onlooker = (struct onlooker){.all = all, .index = NOWHERE};
    list_init(&all->attempts);
    list_init(&all->errands);
    list_init(&all->recorded);
    w->truth->on_command = judge_command;
    w->truth->command_owner = all;
    for (uint32_t i = 0; i < w->options->lockers; i++) {
        all->lockers[i] = (struct locker){.all = all, .command = command_of(all, i, shared_by)};
        sim_at(w->sim, sim_now(w->sim) + THINK_NS, locker_wake, &all->lockers[i], 0);
    }
    if (all->subject == SUBJECT_ELECTION)
        sim_at(w->sim, sim_now(w->sim) + THINK_NS, onlooker_move, &all->onlooker, 0);
    return all;
}

static void end_attempts(struct lockers *all, uint32_t index, uint64_t until)
{
    list_each (at, &all->attempts) {
        struct attempt *attempt = container_of(at, struct attempt, link);
        if (attempt->index == index && attempt->end_ns <= until)
            attempt_end(attempt, true);
    }
}

static void member_down(void *part, uint32_t index)
{
    struct lockers *all = part;
    end_attempts(all, index, WAIT_FOREVER);
    list_each (at, &all->errands) {
        struct errand *errand = container_of(at, struct errand, link);
        if (errand->index != index)
            continue;
        replica_cancel(&errand->request);
        list_remove(at);
    }
    if (all->onlooker.index == index)
        onlooker_leave(&all->onlooker);
    all->fronts[index] = (struct lock_front){0};
}

static void turn(void *part, uint32_t index)
{
    struct lockers *all = part;
    struct workload *w = all->w;
    struct lock_front *front = &all->fronts[index];
    record_ends(all, w->oracle->complete);
    if (all->onlooker.index == index)
        onlooker_turn(&all->onlooker);
    if (!front->used)
        return;
    end_attempts(all, index, sim_now(w->sim));
    if (replica_installing(sim_replica(w->sim, index)) ||
        replica_readable(sim_replica(w->sim, index)) == STATUS_CORRUPT) { /* no service runs */
        front->was_busy = true;
        return;
    }
    /* Its events come with its next loop iteration. A lost wake-up is detected below. */
    bool busy = locks_busy(locks_of(sim_replica(w->sim, index)));
    if (busy)
        poke_at(w, index, sim_now(w->sim));
    if (busy || front->was_busy)
        front->judged = 0;
    front->was_busy = busy;
    if (busy)
        return;
    int64_t revision = store_revision(workload_store(w, index));
    list_each (at, &all->attempts) {
        const struct attempt *attempt = container_of(at, struct attempt, link);
        if (attempt->index == index && attempt->granted)
            judge_hold(attempt);
        if (attempt->index == index && attempt->state != NULL && front->judged != revision)
            judge_silence(attempt, revision);
    }
    front->judged = revision;
}

/* The workload already waits for all leases to end, which ends every waiting call. */
static bool quiet(const void *part)
{
    (void)part;
    return true;
}

static void judge(void *part)
{
    record_ends(part, UINT64_MAX);
}

const struct workload_part lock_part = {
    .start = start, .member_down = member_down, .turn = turn, .quiet = quiet, .judge = judge};
