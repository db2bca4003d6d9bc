/* The turn, and the age of the state.
 *
 * A member that slept, or lags, sees a turn come that is long over. A read round before each grant
 * would show that, but add a round trip to each handover. So the rounds are made beforehand, for as
 * long as anybody stands in a line here, and a grant waits for one only if the last is too old. */
#include "service/lock/local/internal.h"

#define ROUND_INTERVAL_NS (50 * MILLISECOND)
#define TOLERANCE_MAX_NS (5 * SECOND) /* no request waits less for its answer */
#define TASK_WORK 32u
#define TURN_WORK 8192u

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

/* What rounds take counts, or a distant member could never grant. One slow round does not: the
 * member may have slept in it. */
uint64_t locks_tolerance(const struct locks *locks)
{
    uint64_t took = min_u64(locks->took_ns[0], locks->took_ns[1]);
    return min_u64(2 * (ROUND_INTERVAL_NS + took), TOLERANCE_MAX_NS);
}

bool locks_confirms(struct wait *wait)
{
    struct locks *locks = wait->task.locks;
    /* Its own command is as good as a round: it came behind all that was complete before. */
    uint64_t known = wait->asked_ns > locks->fresh_ns ? wait->asked_ns : locks->fresh_ns;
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
    locks->asking = false;
    if (status == STATUS_OK && replica_read_holds(locks->replica, request)) {
        locks->fresh_ns = locks->asked_ns;
        locks->took_ns[0] = locks->took_ns[1];
        locks->took_ns[1] = replica_now(locks->replica) - locks->asked_ns;
    }
    /* A round that ran out while the member slept says nothing about the next one. */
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
    if (locks->asking || (!needed && locks->lines.count == 0))
        return TIME_NEVER;
    return needed ? replica_now(locks->replica) : locks->asked_ns + ROUND_INTERVAL_NS;
}

static void ask_round(struct locks *locks)
{
    locks->asking = true;
    locks->round_needed = !list_empty(&locks->unconfirmed);
    locks->asked_ns = replica_now(locks->replica);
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
    for (locks->work = 0; !list_empty(&locks->ready) && locks->work < TURN_WORK;) {
        struct task *task = container_of(locks->ready.next, struct task, link);
        list_remove(&task->link);
        locks->work += TASK_WORK;
        task->run(task);
        arena_reset(&locks->scratch);
    }
    uint64_t due = round_due(locks);
    if (due <= replica_now(locks->replica))
        ask_round(locks);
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
