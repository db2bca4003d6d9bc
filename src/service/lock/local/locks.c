/* The hooks of the local part of locks, and the read rounds (batched ReadIndex) that bound the age
 * of the state.
 *
 * A paused or lagging member may see a wait at the front of its queue although the lock has long
 * moved on. A read round before each grant would detect that, but add a round trip to each
 * handover. So the member runs rounds in the background while it has queued waits, and a grant
 * waits for a round only if the last one is too old. */
#include "service/lock/local/internal.h"

#define ROUND_INTERVAL_NS (50 * MILLISECOND)
#define TOLERANCE_MAX_NS (5 * SECOND) /* no request timeout is shorter */
#define TASK_WORK 32u
#define TICK_WORK 8192u

static void *locks_open(struct replica *replica, const struct local_config *config)
{
    struct mem *mem = replica_mem(replica);
    struct locks *locks = mem_alloc(mem, sizeof *locks);
    *locks = (struct locks){.replica = replica,
                            .mem = mem_within(mem),
                            .bytes_max = config->wait_bytes,
                            .seed = replica_random(replica)};
    arena_init(&locks->scratch, mem);
    list_init(&locks->waits);
    list_init(&locks->ready);
    list_init(&locks->unconfirmed);
    heap_init(&locks->timers, mem);
    request_init(&locks->round, NULL);
    return locks;
}

static void locks_stop(void *state)
{
    struct locks *locks = state;
    locks->stopped = true;
    list_each (at, &locks->waits)
        wait_fail(container_of(at, struct wait, link), replica_serving(locks->replica));
}

static void locks_close(void *state)
{
    struct locks *locks = state;
    list_each (at, &locks->waits)
        wait_free(container_of(at, struct wait, link));
    replica_cancel(&locks->round);
    heap_release(&locks->timers);
    arena_release(&locks->scratch);
    ensure(locks->mem.used == 0);
    mem_free(locks->mem.parent, locks, sizeof *locks);
}

struct locks *locks_of(const struct replica *replica)
{
    return local_state(replica, SERVICE_LOCK);
}

bool locks_busy(const struct locks *locks)
{
    return !list_empty(&locks->ready);
}

const struct locks_counts *locks_counts(const struct locks *locks)
{
    return &locks->counts;
}

struct store *locks_store(const struct locks *locks)
{
    return machine_store(replica_machine(locks->replica));
}

void task_init(struct task *task, struct locks *locks, void (*run)(struct task *task))
{
    *task = (struct task){.locks = locks, .run = run};
    list_init(&task->link);
}

void task_wake(void *owner)
{
    struct task *task = owner;
    list_move(&task->locks->ready, &task->link);
}

static void on_ready(void *owner, struct watcher *watcher)
{
    const struct wakeup *wakeup = owner;
    (void)watcher;
    wakeup->call(wakeup->owner);
}

struct watcher *locks_watch(struct store *store, struct watch_spec spec, struct wakeup wakeup)
{
    spec.owner = &wakeup;
    spec.owner_size = sizeof wakeup;
    spec.on_ready = on_ready;
    return watch_open(store, &spec);
}

/* --- The age of the state -------------------------------------------------------------------- */

/* The duration of rounds is included, or a distant member could never grant a lock. A single slow
 * round is ignored, because the member may have been paused during it. */
uint64_t locks_tolerance(const struct locks *locks)
{
    uint64_t round_time = min_u64(locks->round_times_ns[0], locks->round_times_ns[1]);
    return min_u64(2 * (ROUND_INTERVAL_NS + round_time), TOLERANCE_MAX_NS);
}

bool locks_confirms(struct wait *wait)
{
    struct locks *locks = wait->task.locks;
    /* The wait's own command counts as a round: it is ordered after every write that had completed
     * when it was submitted. */
    uint64_t known = wait->submitted_ns > locks->fresh_ns ? wait->submitted_ns : locks->fresh_ns;
    if (replica_now(locks->replica) - known <= locks_tolerance(locks))
        return true;
    locks->counts.delayed++;
    wait->state.step = STEP_CONFIRM;
    list_move(&locks->unconfirmed, &wait->task.link);
    return false;
}

static void on_round(struct request *request, enum status status, const struct result *result)
{
    struct locks *locks = container_of(request, struct locks, round);
    (void)result;
    locks->round_in_flight = false;
    if (status == STATUS_OK && replica_read_holds(locks->replica, request)) {
        locks->fresh_ns = locks->submitted_ns;
        locks->round_times_ns[0] = locks->round_times_ns[1];
        locks->round_times_ns[1] = replica_now(locks->replica) - locks->submitted_ns;
    }
    /* A background round may time out because the member was paused. Such a timeout fails no
     * wait. */
    if (status != STATUS_TIMEOUT || locks->round_needed) {
        list_each (at, &locks->unconfirmed)
            container_of(at, struct wait, task.link)->state.status = status;
    }
    list_splice(&locks->ready, &locks->unconfirmed);
}

/* When the next round is due. */
static uint64_t round_due(const struct locks *locks)
{
    bool needed = !list_empty(&locks->unconfirmed);
    if (locks->round_in_flight || (!needed && locks->queues.count == 0))
        return TIME_NEVER;
    return needed ? replica_now(locks->replica) : locks->submitted_ns + ROUND_INTERVAL_NS;
}

static void start_round(struct locks *locks)
{
    ensure(!locks->round_in_flight);
    locks->round_in_flight = true;
    locks->round_needed = !list_empty(&locks->unconfirmed);
    locks->submitted_ns = replica_now(locks->replica);
    request_init(&locks->round, on_round);
    replica_read(locks->replica, &locks->round);
}

/* --- The hooks ------------------------------------------------------------------------------- */

/* Does at most a few milliseconds of work. */
static void locks_tick(void *state, uint64_t now)
{
    struct locks *locks = state;
    if (list_empty(&locks->waits))
        return;
    struct heap_item *timer;
    while ((timer = heap_top(&locks->timers)) != NULL && timer->key <= now) {
        heap_remove(&locks->timers, timer);
        task_wake(&container_of(timer, struct wait, timer)->task);
    }
    for (locks->work = 0; !list_empty(&locks->ready) && locks->work < TICK_WORK;) {
        struct task *task = container_of(locks->ready.next, struct task, link);
        list_remove(&task->link);
        locks->work += TASK_WORK;
        task->run(task);
        arena_reset(&locks->scratch);
    }
    uint64_t due = round_due(locks);
    if (due <= replica_now(locks->replica))
        start_round(locks);
}

static uint64_t locks_deadline(const void *state)
{
    const struct locks *locks = state;
    if (list_empty(&locks->waits))
        return TIME_NEVER;
    if (locks_busy(locks))
        return replica_now(locks->replica);
    const struct heap_item *timer = heap_top(&locks->timers);
    return min_u64(round_due(locks), timer != NULL ? timer->key : TIME_NEVER);
}

const struct local_part lock_local = {
    .open = locks_open,
    .tick = locks_tick,
    .deadline = locks_deadline,
    .stop = locks_stop,
    .close = locks_close,
};
