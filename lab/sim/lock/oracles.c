/*
 * The oracles of locks, elections and barriers, which lock.h lists. Other clients may delete these
 * keys and revoke these leases at any time, so the checks use the reference model's state, not what
 * a client intended.
 */
#include "machine/service.h"
#include "sim/lock/lock.h"

static int64_t revision_at(struct workload *w, uint32_t index)
{
    return store_revision(workload_store(w, index));
}

static void violation(const struct attempt *attempt, const char *oracle, const char *what,
                      int64_t a)
{
    sim_violation(attempt->locker->all->w->sim, oracle, "%s (%lld), at member %u", what,
                  (long long)a, attempt->index + 1);
}

/* --- Locks and candidates -------------------------------------------------------------------- */

static bool has_key(const struct truth *t, const struct wait_state *state, int64_t revision)
{
    const struct truth_version *v = model_key(t, state->key, revision);
    return v != NULL && (state->command.kind == COMMAND_ARRIVE || v->create == state->token);
}

static const char *oracle_of_keys(const struct attempt *attempt)
{
    static const char *const names[] = {"holder", "leader", "phase"};
    return names[attempt->locker->all->subject];
}

static bool key_holds(const struct truth *t, struct bytes name, const struct truth_version *v,
                      int64_t revision)
{
    return model_holds(model_older(t, name, v->create, revision),
                       lock_key_shared_by(name, v->key->key));
}

/* The latest revision that any client had seen when this call began, or the tolerated age ago. */
static int64_t revision_known(const struct attempt *attempt)
{
    const struct lockers *all = attempt->locker->all;
    uint64_t now = sim_now(all->w->sim);
    uint64_t age = locks_tolerance(locks_of(sim_replica(all->w->sim, attempt->index)));
    age = (age < 5 * WORKLOAD_S ? age : 5 * WORKLOAD_S) / 50 * 51; /* clocks drift */
    uint64_t slot = now < age ? 0 : oracle_complete_at(all->w->oracle, now - age);
    return truth_at_slot(all->w->truth, slot > attempt->complete ? slot : attempt->complete)
        ->revision;
}

/* A check that uses only what clients were told, not the model's rules. Does another client believe
 * that it holds the lock, with a key that exists at this revision, while one of the two is
 * exclusive? */
static bool has_rival(const struct locker *locker, int64_t token, int64_t revision)
{
    const struct lockers *all = locker->all;
    const struct command_lock *own = LOCK_COMMAND(&locker->command);
    for (uint32_t i = 0; i < all->w->options->lockers; i++) {
        const struct locker *other = &all->lockers[i];
        if (other->token == 0 || other->token == token ||
            !bytes_equal(LOCK_COMMAND(&other->command)->name, own->name) ||
            (LOCK_COMMAND(&other->command)->shared_by != 0 && own->shared_by != 0))
            continue;
        const struct truth_version *v = model_key(all->w->truth, other->key, revision);
        if (v != NULL && v->create == other->token && other->since <= revision)
            return true;
    }
    return false;
}

static void judge_grant(const struct attempt *attempt, const struct wait_state *state,
                        int64_t revision)
{
    const struct locker *locker = attempt->locker;
    const struct truth *t = locker->all->w->truth;
    const struct command_lock *lock = LOCK_COMMAND(&state->command);
    struct older older = model_older(t, lock->name, state->token, revision);
    bool early = !model_holds(older, lock->shared_by);
    int64_t known = revision_known(attempt);
    if (!has_key(t, state, revision))
        violation(attempt, oracle_of_keys(attempt), "\"yours\" without a key", state->token);
    else if (early && !key_holds(t, lock->name, older.last, revision))
        violation(attempt, "turn", "somebody overtakes one who waits", state->token);
    else if (early || has_rival(locker, state->token, revision))
        violation(attempt, "holder", "more hold than their modes allow", state->token);
    else if (known > revision && !has_key(t, state, known))
        violation(attempt, "holder", "\"yours\" of a key that is long gone", state->token);
    else if (locker->attempt == attempt && locker->taken == state->token)
        violation(attempt, "holder", "\"yours\" of a key that was taken back", state->token);
}

void judge_hold(const struct attempt *attempt)
{
    const struct truth_lease *lease =
        truth_lease(attempt->locker->all->w->truth, LOCK_COMMAND(&attempt->state->command)->lease);
    if (lease != NULL && lease->expired)
        violation(attempt, "holder", "a hold goes on after its lease has run out", lease->id);
}

/* --- All waiters ----------------------------------------------------------------------------- */

/* A barrier that was deleted and created again does not open for earlier arrivals. */
static bool opens_for(const struct wait_state *state, const struct truth_version *barrier)
{
    return barrier != NULL && model_phase(barrier) > ARRIVE_COMMAND(&state->command)->phase &&
           barrier->create <= state->revision;
}

/* Checks every revision from the arrival to this one: the barrier may have been deleted since. */
static bool was_open(const struct truth *t, const struct wait_state *state, int64_t revision)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(&state->command);
    const struct truth_key *key = truth_key(t, arrive->name);
    for (const struct truth_version *v = key != NULL ? key->newest : NULL; v; v = v->before) {
        if (v->mod <= revision && opens_for(state, v))
            return true;
        if (v->mod <= state->revision)
            break;
    }
    return false;
}

static bool may_pass(const struct truth *t, const struct wait_state *state, int64_t revision)
{
    const struct command *command = &state->command;
    if (command->kind == COMMAND_ARRIVE)
        return opens_for(state, model_key(t, ARRIVE_COMMAND(command)->name, revision));
    return has_key(t, state, revision) &&
           model_holds(model_older(t, LOCK_COMMAND(command)->name, state->token, revision),
                       LOCK_COMMAND(command)->shared_by);
}

void judge_event(const struct attempt *attempt, enum wait_event event,
                 const struct wait_state *state)
{
    struct workload *w = attempt->locker->all->w;
    int64_t revision = revision_at(w, attempt->index);
    if (event == WAIT_GRANTED && state->command.kind == COMMAND_LOCK)
        judge_grant(attempt, state, revision);
    else if (event == WAIT_GRANTED && !was_open(w->truth, state, revision))
        violation(attempt, "phase", "\"open\" before all had arrived", revision);
    else if (event == WAIT_LOST && !attempt->hold &&
             (has_key(w->truth, state, revision) || may_pass(w->truth, state, revision)))
        violation(attempt, oracle_of_keys(attempt), "\"lost\" of what is not", revision);
    if (event == WAIT_GRANTED)
        oracle_complete(w->oracle, revision);
}

void judge_silence(const struct attempt *attempt, int64_t revision)
{
    const struct truth *t = attempt->locker->all->w->truth;
    const struct wait_state *state = attempt->state;
    if (state->step == STEP_LEAVE)
        return;
    if (!has_key(t, state, revision))
        violation(attempt, oracle_of_keys(attempt), "a key is gone, and nobody is told", revision);
    else if (!attempt->granted && state->step != STEP_CONFIRM && may_pass(t, state, revision))
        violation(attempt, "turn", "a turn has come, and nobody is told", state->token);
}

void judge_phase(struct oracle *oracle, uint64_t slot, const struct store *store)
{
    if (sim_options(oracle->sim)->lockers == 0)
        return;
    struct bytes name = bytes_text(LOCK_NAME);
    struct key_range arrivals = {bytes_text(LOCK_NAME "/"), bytes_text(LOCK_NAME "0")};
    int64_t revision = truth_at_slot(oracle->truth, slot)->revision;
    const struct truth_version *v = model_key(oracle->truth, name, revision);
    struct kv kv;
    if (store_get(store, name, &oracle->scratch, &kv) != (v != NULL) ||
        (v != NULL && !oracle_kv_equal(&kv, v)))
        sim_violation(oracle->sim, "phase",
                      "a phase does not open with its last arrival, at slot %llu",
                      (unsigned long long)slot);
    else if (v != NULL && store_count(store, &arrivals) !=
                              model_older(oracle->truth, name, INT64_MAX, revision).count)
        sim_violation(oracle->sim, "phase", "others count than have arrived, at slot %llu",
                      (unsigned long long)slot);
}

void judge_observation(struct observer_client *observer_client, const struct observation *seen)
{
    struct workload *w = observer_client->all->w;
    int64_t revision = seen != NULL ? seen->revision : revision_at(w, observer_client->index);
    const struct truth_version *last = observer_client->seen;
    const struct truth_version *v =
        model_older(w->truth, observer_client->observer.name, INT64_MAX, revision).first;
    const char *wrong = NULL;
    if (seen == NULL)
        wrong = v != NULL && v != last ? "an observer is not told who leads" : NULL;
    else if (v == NULL || !oracle_kv_equal(&seen->leader, v))
        wrong = "an observer sees one who does not lead";
    else if (last != NULL &&
             (v->create == last->create ? v->mod < last->mod : v->create < last->create))
        wrong = "an observer goes back";
    else if (last != NULL && v->create == last->create && v->before != last &&
             !observer_client->moved && w->truth->compacted <= last->mod)
        wrong = "an observer misses a value, or sees it twice";
    if (wrong != NULL)
        workload_violation(w, "leader", wrong, NULL, revision, last != NULL ? last->mod : 0);
    if (seen == NULL)
        return;
    observer_client->seen = v;
    observer_client->moved = false;
    oracle_complete(w->oracle, revision);
}

/* --- What these clients write ---------------------------------------------------------------- */

struct recorded {
    struct list link;
    uint32_t number;
    const struct truth_version *first;
};

/* Other clients read these keys, so the history must include them, as plain puts and deletions. */
static void record(struct lockers *all, struct truth_version *const *events, uint32_t count)
{
    struct workload *w = all->w;
    struct history_op *ops = arena_zero(&w->arena, count * sizeof *ops);
    struct recorded *recorded = arena_alloc(&w->arena, sizeof *recorded);
    for (uint32_t i = 0; i < count; i++) {
        ops[i].kind = events[i]->deleted ? HISTORY_DELETE : HISTORY_PUT;
        ops[i].key = history_string(w->history, events[i]->key->key);
        ops[i].value = events[i]->deleted ? 0 : history_string(w->history, events[i]->value);
        ops[i].lease = events[i]->lease;
    }
    struct history_request request = {.then = ops, .then_count = count};
    recorded->number = history_call(w->history, w->options->clients, ++w->clock, &request);
    recorded->first = events[0];
    list_push(&all->recorded, &recorded->link);
}

void record_ends(struct lockers *all, uint64_t slot)
{
    struct history *history = all->w->history;
    list_each (at, &all->recorded) {
        const struct recorded *recorded = container_of(at, struct recorded, link);
        if (recorded->first->slot > slot)
            return;
        struct history_op *ops =
            history_ok(history, recorded->number, ++all->w->clock, recorded->first->mod, true);
        for (uint32_t i = 0; i < history->operations[recorded->number].then_count; i++)
            ops[i].count = ops[i].kind == HISTORY_DELETE;
        list_remove(at);
    }
}

static void judge_release(struct lockers *all, const struct truth_version *gone)
{
    for (uint32_t i = 0; i < all->w->options->lockers; i++) {
        struct locker *locker = &all->lockers[i];
        if (locker->lease == gone->lease)
            locker->taken = gone->create;
        if (locker->token == gone->create && !locker->releasing)
            workload_violation(all->w, "holder", "a lock is taken from its holder (client, token)",
                               NULL, i, gone->create);
    }
}

void judge_command(void *owner, const struct command *command)
{
    struct lockers *all = owner;
    const struct truth *t = all->w->truth;
    uint32_t first = all->followed;
    bool guarded = command->kind == COMMAND_TXN && command->txn.compares_count == 1 &&
                   command->txn.compares[0].range.key.data[0] == (uint8_t)LOCK_NAME[0];
    guarded |= command->kind == COMMAND_WITHDRAW;
    all->followed = t->events_count;
    if (first == t->events_count ||
        !(guarded || command->kind == COMMAND_LOCK || command->kind == COMMAND_ARRIVE))
        return;
    record(all, t->events + first, t->events_count - first);
    if (guarded && t->events[first]->deleted)
        judge_release(all, t->events[first]->before);
}
