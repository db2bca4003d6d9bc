/* One client's wait for a lock or a barrier, from the grant of its lease to its withdrawal. A
 * result, the deletion of its key, a change in its queue or a deadline only wakes the wait.
 * wait_run then decides from the current state. */
#include "service/lock/local/internal.h"

#define RETRY_NS (100 * MILLISECOND)

static struct replica *replica_of(const struct wait *wait)
{
    return wait->task.locks->replica;
}

static struct arena *scratch_of(const struct wait *wait)
{
    return &wait->task.locks->scratch;
}

static bool is_lock(const struct wait *wait)
{
    return wait->state.command.kind == COMMAND_LOCK;
}

static bool has_failed(const struct wait *wait)
{
    return wait->state.status != STATUS_OK || wait->state.refusal != REFUSAL_NONE;
}

/* Wakes the wait at `ns` at the latest. */
static void wake_at(struct wait *wait, uint64_t ns)
{
    if (ns != WAIT_FOREVER && (!heap_contains(&wait->timer) || ns < wait->timer.key))
        heap_set(&wait->task.locks->timers, &wait->timer, ns, 0);
}

static void stop_watching(struct wait *wait)
{
    lock_queue_leave(wait);
    if (wait->watcher != NULL)
        watch_close(locks_store(wait->task.locks), wait->watcher);
    wait->watcher = NULL;
}

static void notify(struct wait *wait, enum wait_event event)
{
    struct locks_counts *counts = &wait->task.locks->counts;
    ensure(wait->state.step != STEP_OVER);
    counts->granted += event == WAIT_GRANTED;
    counts->lost += event == WAIT_LOST;
    if (event == WAIT_GRANTED && wait->spec.hold) {
        wait->state.step = STEP_HOLD;
    } else if (event != WAIT_QUEUED && event != WAIT_PROBE) {
        wait->state.step = STEP_OVER;
        stop_watching(wait);
    }
    if (!wait->ended)
        wait->spec.on_event(wait->spec.owner, event, &wait->state);
}

/* Permissions may be revoked during the wait. */
static enum refusal authorize_wait(const struct wait *wait)
{
    struct machine *machine = replica_machine(replica_of(wait));
    struct authority authority = {.users = machine_users(machine),
                                  .store = machine_store(machine),
                                  .arena = scratch_of(wait)};
    return authorize_command(&authority, &wait->state.command);
}

/* --- Writes ---------------------------------------------------------------------------------- */

static void submit(struct wait *wait, struct command command, request_done_fn done)
{
    ensure(!wait->busy);
    wait->busy = true;
    request_init(&wait->request, done);
    if (command.kind != COMMAND_WITHDRAW) /* a withdrawal frees a lock that others wait for */
        wait->request.sender = wait->spec.sender;
    replica_submit(replica_of(wait), &wait->request, &command);
}

/* Wakes the wait. Returns it if the write succeeded; otherwise records the failure and returns
 * NULL. */
static struct wait *finish_write(struct request *request, enum status status,
                                 const struct result *result)
{
    struct wait *wait = container_of(request, struct wait, request);
    enum refusal refusal = status == STATUS_OK ? result->refusal : REFUSAL_NONE;
    wait->busy = false;
    task_wake(&wait->task);
    if (status == STATUS_OK && refusal == REFUSAL_NONE)
        return wait;
    wait->state.status = status;
    wait->state.refusal = refusal;
    return NULL;
}

static void on_applied(struct request *request, enum status status, const struct result *result)
{
    struct wait *wait = finish_write(request, status, result);
    if (wait == NULL)
        return;
    const struct lock_result *applied = LOCK_RESULT(result);
    wait->state.revision = result->revision;
    if (is_lock(wait)) {
        wait->state.token = applied->token;
        wait->state.others = applied->ahead;
        wait->acquired = wait->state.at_once = applied->acquired;
    } else {
        wait->state.phase = applied->phase;
    }
    struct watch_spec spec = {.range.key = wait->state.key, .no_put = true};
    if (!wait->ended)
        wait->watcher = locks_watch(locks_store(wait->task.locks), spec,
                                    (struct wakeup){task_wake, &wait->task});
}

static void submit_command(struct wait *wait)
{
    wait->state.step = STEP_WAIT;
    wait->submitted_ns = replica_now(replica_of(wait));
    submit(wait, wait->state.command, on_applied);
}

static void on_withdrawn(struct request *request, enum status status, const struct result *result)
{
    struct wait *wait = container_of(request, struct wait, request);
    /* Not accepted. After a timeout it would still be in flight. */
    if (status == STATUS_BUSY ||
        (status == STATUS_OK && result->refusal == REFUSAL_PREFIX_MOVING)) {
        wait->busy = false;
        wake_at(wait, replica_now(replica_of(wait)) + RETRY_NS);
        return;
    }
    wait->withdraw = false;
    if (finish_write(request, status, result) != NULL && LOCK_RESULT(result)->withdrawn)
        wait->state.token = 0;
}

/* Submits the withdrawal if one is needed, and returns whether it did. Only the call that created
 * the key withdraws it. */
static bool withdrawing(struct wait *wait)
{
    const struct wait_state *state = &wait->state;
    if (!wait->withdraw || state->token == 0 || state->token != state->revision)
        return false;
    submit(
        wait,
        (struct command){COMMAND_WITHDRAW, .payload = WITHDRAW_PAYLOAD(state->key, state->token)},
        on_withdrawn);
    return true;
}

/* --- The lease ------------------------------------------------------------------------------- */

/* The TTL counts from the time of the request, less 1/32 for the drift between this member's clock
 * and the lessor's. */
static void extend_lease(struct wait *wait, int64_t ttl)
{
    uint64_t ns = (uint64_t)ttl * SECOND;
    wait->lease_ns = wait->renewal_ns + ns - ns / 32;
    wait->probe_ns = wait->renewal_ns + ns / 3;
}

static void on_granted(struct request *request, enum status status, const struct result *result)
{
    struct wait *wait = finish_write(request, status, result);
    if (wait != NULL)
        extend_lease(wait, LEASE_RESULT(result)->ttl);
}

static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    struct wait *wait = container_of(request, struct wait, renewal);
    wait->renewing = false;
    task_wake(&wait->task);
    if (status == STATUS_OK)
        extend_lease(wait, LEASE_RESULT(result)->ttl);
    else
        wait->probe_ns = replica_now(replica_of(wait)) + RETRY_NS;
    if (wait->state.step != STEP_LEASE)
        return;
    wait->state.status = status;
    if (status == STATUS_OK && LEASE_RESULT(result)->ttl == 0)
        wait->state.refusal = REFUSAL_LEASE_NOT_FOUND;
}

void wait_renew(struct wait *wait)
{
    ensure(wait->spec.hold && !wait->ended);
    if (wait->renewing || wait->state.step == STEP_OVER || has_failed(wait))
        return;
    wait->state.refusal = authorize_wait(wait);
    if (has_failed(wait)) {
        task_wake(&wait->task);
        return;
    }
    wait->renewing = true;
    wait->renewal_ns = replica_now(replica_of(wait));
    request_init(&wait->renewal, on_renewed);
    lease_renew(replica_of(wait), &wait->renewal, LOCK_COMMAND(&wait->state.command)->lease);
}

/* A partitioned member cannot see its key being deleted, so the lock counts as lost as soon as its
 * lease may have expired. Returns whether the wait continues. */
static bool check_hold(struct wait *wait, uint64_t now)
{
    if (now >= wait->lease_ns) {
        notify(wait, WAIT_LOST);
        return false;
    }
    if (now >= wait->probe_ns) {
        wait->probe_ns = WAIT_FOREVER;
        notify(wait, WAIT_PROBE);
    }
    wake_at(wait, wait->lease_ns);
    wake_at(wait, wait->probe_ns);
    return !wait->ended && !has_failed(wait);
}

/* --- Waiting --------------------------------------------------------------------------------- */

/* A member that has diverged still ticks for a moment, but its state proves nothing. */
static void grant(struct wait *wait)
{
    if (replica_serving(replica_of(wait)) == STATUS_CORRUPT)
        wait->state.status = STATUS_CORRUPT;
    wait->state.refusal = authorize_wait(wait);
    notify(wait, has_failed(wait) ? WAIT_FAILED : WAIT_GRANTED);
}

static void wait_for_others(struct wait *wait, uint64_t now)
{
    if (now >= wait->give_up_ns) {
        stop_watching(wait);
        wait->state.step = STEP_LEAVE;
        wait->withdraw = true;
        task_wake(&wait->task);
        return;
    }
    wake_at(wait, wait->give_up_ns);
    if (!wait->queued) {
        wait->queued = true;
        notify(wait, WAIT_QUEUED);
    }
}

static bool has_key(const struct wait *wait)
{
    struct kv kv;
    return store_get(locks_store(wait->task.locks), wait->state.key, NULL, &kv) &&
           kv.create_revision == wait->state.token;
}

static void check_lock(struct wait *wait, uint64_t now)
{
    if (!has_key(wait)) {
        notify(wait, wait->state.token == 0 ? WAIT_GAVE_UP : WAIT_LOST);
        return;
    }
    if (!wait->acquired)
        lock_queue_check(wait);
    if (has_failed(wait))
        notify(wait, WAIT_FAILED);
    else if (wait->queue != NULL)
        wait_for_others(wait, now);
    else if (wait->acquired && wait->state.step != STEP_HOLD && locks_confirms(wait))
        grant(wait);
}

/* A party's key is deleted when the phase opens, when its lease ends, or when a later run of the
 * barrier reaches this phase. The state at the revision of the deletion shows which, even if the
 * barrier was removed since. An open phase stays open, so a stale state is safe here. */
static void check_barrier(struct wait *wait, uint64_t now)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(&wait->state.command);
    struct store *store = locks_store(wait->task.locks);
    struct arena *arena = scratch_of(wait);
    struct watch_batch gone;
    struct kv kv;
    enum watch_state state = watch_next(store, wait->watcher, arena, 1, 1, &gone);
    if (wait->state.phase <= arrive->phase && state == WATCH_EVENTS)
        wait->state.phase = barrier_phase(store, arrive->name, wait->state.revision,
                                          gone.events[0].kv.mod_revision, arena);
    if (wait->state.phase <= arrive->phase)
        wait->state.phase = barrier_phase(store, arrive->name, wait->state.revision, 0, arena);
    if (wait->state.phase > arrive->phase) {
        wait->state.others = arrive->parties;
        grant(wait);
    } else if (!store_get(store, wait->state.key, NULL, &kv)) {
        notify(wait, WAIT_LOST);
    } else {
        struct key_range arrivals = barrier_arrivals(arena, arrive->name, arrive->phase);
        wait->state.others = (uint32_t)store_count(store, &arrivals);
        wait_for_others(wait, now);
    }
}

static void wait_run(struct task *task)
{
    struct wait *wait = container_of(task, struct wait, task);
    uint64_t now = replica_now(replica_of(wait));
    if (wait->ended) {
        if (!wait->busy && !withdrawing(wait))
            wait_free(wait);
    } else if (wait->state.step == STEP_OVER) {
        return;
    } else if (has_failed(wait)) {
        notify(wait, WAIT_FAILED);
    } else if (wait->state.step == STEP_LEASE) {
        submit_command(wait);
        task_wake(task); /* the lease's deadlines already apply while the command is in flight */
    } else if (wait->state.step == STEP_LEAVE) {
        if (!wait->busy && !withdrawing(wait))
            notify(wait, WAIT_GAVE_UP);
    } else if ((!wait->spec.hold || check_hold(wait, now)) && !wait->busy) {
        (is_lock(wait) ? check_lock : check_barrier)(wait, now);
        /* The checks covered the current state. A snapshot also wakes the watcher. */
        if (wait->watcher != NULL)
            watch_skip(wait->watcher);
    }
}

/* --- Lifecycle -------------------------------------------------------------------------------- */

/* Allocates the wait together with copies of all bytes that `draft` borrows. */
static struct wait *wait_copy(struct locks *locks, struct wait draft)
{
    struct command *command = &draft.state.command;
    bool lock = is_lock(&draft);
    draft.state.key = lock ? lock_key(&locks->scratch, LOCK_COMMAND(command))
                           : barrier_key(&locks->scratch, ARRIVE_COMMAND(command));
    if (command->who != NULL)
        draft.who = *command->who;
    struct bytes *borrowed[] = {
        &draft.state.key, &draft.who.name,
        lock ? &LOCK_COMMAND(command)->name : &ARRIVE_COMMAND(command)->name,
        lock ? &LOCK_COMMAND(command)->value : &ARRIVE_COMMAND(command)->party};
    draft.size = sizeof draft;
    for (size_t i = 0; i < 4; i++)
        draft.size += borrowed[i]->size;
    struct wait *wait = mem_alloc(&locks->mem, draft.size);
    struct writer tail = writer_of(wait + 1, draft.size - sizeof draft);
    for (size_t i = 0; i < 4; i++)
        *borrowed[i] = write_copy(&tail, *borrowed[i]);
    if (command->who != NULL)
        command->who = &wait->who;
    *wait = draft;
    return wait;
}

struct wait *wait_begin(struct locks *locks, const struct wait_spec *spec)
{
    if (locks->stopped || locks->mem.used > locks->bytes_max)
        return NULL;
    uint64_t now = replica_now(locks->replica);
    struct wait *wait =
        wait_copy(locks, (struct wait){.spec = *spec, .state.command = *spec->command});
    ensure(is_lock(wait) || (!spec->hold && spec->grant_ttl == 0));
    task_init(&wait->task, locks, wait_run);
    list_push(&locks->waits, &wait->link);
    locks->counts.waits++;
    heap_item_init(&wait->queue_item);
    heap_item_init(&wait->timer);
    request_init(&wait->request, NULL);
    request_init(&wait->renewal, NULL);
    wait->give_up_ns = spec->limit_ns < WAIT_FOREVER - now ? now + spec->limit_ns : WAIT_FOREVER;
    wait->renewal_ns = now;
    if (spec->grant_ttl != 0) {
        struct command lease = {
            .kind = COMMAND_LEASE_GRANT,
            .who = spec->command->who,
            .payload = LEASE_PAYLOAD(LOCK_COMMAND(spec->command)->lease, spec->grant_ttl)};
        submit(wait, lease, on_granted);
    } else if (spec->hold) {
        wait_renew(wait); /* to learn when the lease expires */
    } else {
        submit_command(wait);
    }
    return wait;
}

void wait_end(struct wait *wait, bool withdraw)
{
    ensure(!wait->ended);
    wait->ended = true;
    wait->withdraw = withdraw;
    stop_watching(wait);
    task_wake(&wait->task);
}

void wait_fail(struct wait *wait, enum status status)
{
    ensure(status != STATUS_OK);
    if (wait->ended || wait->state.step == STEP_OVER)
        return;
    wait->state.status = status;
    notify(wait, WAIT_FAILED);
}

void wait_free(struct wait *wait)
{
    struct locks *locks = wait->task.locks;
    ensure(wait->ended && wait->watcher == NULL && wait->queue == NULL);
    replica_cancel(&wait->request);
    replica_cancel(&wait->renewal);
    heap_remove(&locks->timers, &wait->timer);
    list_remove(&wait->task.link);
    list_remove(&wait->link);
    locks->counts.waits--;
    mem_free(&locks->mem, wait, wait->size);
}
