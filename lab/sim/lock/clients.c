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

struct oneshot {
    struct request request;
    struct list link;
    struct lockers *all;
    struct locker *locker;
    uint32_t index;
    int64_t token; /* of the lock that it releases */
};

static struct oneshot *oneshot_new(struct lockers *all, uint32_t index, request_done_fn done)
{
    struct oneshot *oneshot = arena_alloc(&all->w->arena, sizeof *oneshot);
    *oneshot = (struct oneshot){.all = all, .index = index};
    request_init(&oneshot->request, done);
    list_push(&all->oneshots, &oneshot->link);
    return oneshot;
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct oneshot *oneshot = container_of(request, struct oneshot, request);
    list_remove(&oneshot->link);
    if (request->subject != 0)
        lease_note_use(oneshot->all->w, request->subject);
    if (status != STATUS_OK || oneshot->token == 0 || oneshot->token != oneshot->locker->token)
        return;
    oracle_complete(oneshot->all->w->oracle, result->revision);
    oneshot->locker->token = 0;
}

static void send(struct locker *locker, uint32_t index, struct command command, int64_t releases)
{
    struct oneshot *oneshot = oneshot_new(locker->all, index, on_done);
    oneshot->locker = locker;
    oneshot->token = releases;
    replica_submit(sim_replica(locker->all->w->sim, index), &oneshot->request, &command);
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

static void handle_event(struct locker *locker, enum wait_event event,
                         const struct wait_state *state)
{
    struct workload *w = locker->all->w;
    if (event == WAIT_PROBE && !w->stopped) {
        lease_note_use(w, locker->lease);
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
    judge_event(attempt, event, state);
    w->counts.grants += event == WAIT_GRANTED;
    attempt->granted |= event == WAIT_GRANTED;
    if (event != WAIT_PROBE)
        attempt->state = state;
    if (heard)
        handle_event(attempt->locker, event, state);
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
    lease_note_use(w, locker->lease);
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
        lease_note_use(w, locker->lease);
        lease_renew(sim_replica(w->sim, index), &oneshot_new(locker->all, index, on_done)->request,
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
    struct observer_client *observer_client = owner;
    observer_client->ready = true;
}

static void observer_client_leave(struct observer_client *observer_client)
{
    if (observer_client->index != NOWHERE)
        observer_close(&observer_client->observer,
                       workload_store(observer_client->all->w, observer_client->index));
    observer_client->index = NOWHERE;
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct oneshot *oneshot = container_of(request, struct oneshot, request);
    struct observer_client *observer_client = &oneshot->all->observer_client;
    (void)result;
    list_remove(&oneshot->link);
    if (status != STATUS_OK || request != observer_client->asking ||
        !replica_read_holds(sim_replica(oneshot->all->w->sim, oneshot->index), request))
        return;
    observer_client->observer =
        (struct observer){bytes_text(LOCK_NAME), .wakeup = {on_ready, observer_client}};
    observer_client->index = oneshot->index;
    observer_client->ready = observer_client->moved = true;
}

static void observer_client_move(void *owner, uint64_t unused)
{
    struct observer_client *observer_client = owner;
    struct workload *w = observer_client->all->w;
    uint32_t index = some_member(w);
    if (w->stopped)
        return;
    sim_at(w->sim, sim_now(w->sim) + draw_exponential(w->prng, 10 * THINK_NS), observer_client_move,
           owner, unused);
    if (index == NOWHERE)
        return;
    observer_client_leave(observer_client);
    observer_client->asking = &oneshot_new(observer_client->all, index, on_fresh)->request;
    replica_read(sim_replica(w->sim, index), observer_client->asking);
}

/* The observer reads slowly: in about one loop iteration of five. */
static void observer_client_iteration(struct observer_client *observer_client)
{
    struct workload *w = observer_client->all->w;
    struct observation seen;
    if (replica_installing(sim_replica(w->sim, observer_client->index)) ||
        !draw_percent(w->prng, 20))
        return;
    while (observer_client->ready) {
        observer_client->ready = false;
        if (observer_next(&observer_client->observer, workload_store(w, observer_client->index),
                          &w->scratch, &seen) == REFUSAL_NONE)
            judge_observation(observer_client, &seen);
        arena_reset(&w->scratch);
    }
    judge_observation(observer_client, NULL);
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
    all->observer_client = (struct observer_client){.all = all, .index = NOWHERE};
    list_init(&all->attempts);
    list_init(&all->oneshots);
    list_init(&all->recorded);
    w->truth->on_command = judge_command;
    w->truth->command_owner = all;
    for (uint32_t i = 0; i < w->options->lockers; i++) {
        all->lockers[i] = (struct locker){.all = all, .command = command_of(all, i, shared_by)};
        sim_at(w->sim, sim_now(w->sim) + THINK_NS, locker_wake, &all->lockers[i], 0);
    }
    if (all->subject == SUBJECT_ELECTION)
        sim_at(w->sim, sim_now(w->sim) + THINK_NS, observer_client_move, &all->observer_client, 0);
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
    list_each (at, &all->oneshots) {
        struct oneshot *oneshot = container_of(at, struct oneshot, link);
        if (oneshot->index != index)
            continue;
        replica_cancel(&oneshot->request);
        list_remove(at);
    }
    if (all->observer_client.index == index)
        observer_client_leave(&all->observer_client);
    all->fronts[index] = (struct lock_front){0};
}

static void iteration(void *part, uint32_t index)
{
    struct lockers *all = part;
    struct workload *w = all->w;
    struct lock_front *front = &all->fronts[index];
    record_ends(all, w->oracle->complete);
    if (all->observer_client.index == index)
        observer_client_iteration(&all->observer_client);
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

const struct workload_part lock_part = {.start = start,
                                        .member_down = member_down,
                                        .iteration = iteration,
                                        .quiet = quiet,
                                        .judge = judge};
