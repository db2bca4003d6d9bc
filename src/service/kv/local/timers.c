/* The timers of leases. Every member keeps them, but only one, the lessor, acts on them: it
 * proposes checkpoints and expiries. See internal.h for the safety argument. */
#include "service/kv/local/internal.h"
#include "store/import_leases.h"

#define EXPIRE_BATCH_MAX 1000
#define EXPIRE_LATER_NS (100 * MILLISECOND) /* while too many writes are queued */
#define EXPIRE_AGAIN_NS SECOND              /* until an expiry that was not applied is repeated */
#define CHECKPOINT_BATCH_MAX 1000
#define CHECKPOINT_PAUSE_NS (500 * MILLISECOND) /* collects the leases that become due */
#define CLEAR_AGAIN_NS SECOND

struct lease_timer *timer_find(const struct lessor *l, int64_t lease)
{
    struct id_node *node = id_tree_find(&l->timers, lease);
    return node == NULL ? NULL : container_of(node, struct lease_timer, lease);
}

static void checkpoint_schedule(struct lessor *l, struct lease_timer *timer)
{
    if (l->config.checkpoint_ns == 0)
        return;
    timer->checkpoint_ns = replica_now(l->replica) + l->config.checkpoint_ns;
    list_move(&l->checkpoints, &timer->checkpoint_link);
}

static int64_t timer_logged_ttl(const struct lease_timer *timer)
{
    return timer->remaining != 0 ? timer->remaining : timer->ttl;
}

void timer_restart(struct lessor *l, struct lease_timer *timer)
{
    timer->expiring = false;
    checkpoint_schedule(l, timer);
    heap_set(&l->due, &timer->due,
             replica_service_time(l->replica) + (uint64_t)timer_logged_ttl(timer) * SECOND,
             (uint64_t)timer->lease.id);
}

void timers_restart(struct lessor *l)
{
    for (struct id_node *at = NULL; (at = id_tree_next(&l->timers, at)) != NULL;)
        timer_restart(l, container_of(at, struct lease_timer, lease));
}

static void timer_new(struct lessor *l, const struct lease_info *lease)
{
    ensure(timer_find(l, lease->id) == NULL);
    struct lease_timer *timer = mem_alloc(l->mem, sizeof *timer);
    *timer = (struct lease_timer){.lease.id = lease->id,
                                  .ttl = lease->ttl,
                                  .generation = lease->generation,
                                  .remaining = lease->remaining,
                                  .checkpointed = lease->remaining != 0};
    list_init(&timer->checkpoint_link);
    heap_item_init(&timer->due);
    id_tree_add(&l->timers, &timer->lease);
    timer_restart(l, timer);
}

static void timer_free(struct lessor *l, struct lease_timer *timer)
{
    id_tree_remove(&l->timers, &timer->lease);
    heap_remove(&l->due, &timer->due);
    list_remove(&timer->checkpoint_link);
    mem_free(l->mem, timer, sizeof *timer);
}

void timers_clear(struct lessor *l)
{
    struct heap_item *top;
    while ((top = heap_top(&l->due)) != NULL)
        timer_free(l, container_of(top, struct lease_timer, due));
}

static void on_granted(void *owner, const struct lease_info *lease)
{
    struct lessor *l = owner;
    if (!lease_is_reserved(lease->id))
        histogram_add(&l->counts.ttl_s, 1, (uint64_t)lease->ttl);
    timer_new(l, lease);
}

static void on_revoked(void *owner, int64_t id)
{
    struct lessor *l = owner;
    l->counts.revoked += !lease_is_reserved(id);
    struct lease_timer *timer = timer_find(l, id);
    if (timer != NULL)
        timer_free(l, timer);
}

static void on_checkpoint(void *owner, const struct lease_info *lease)
{
    struct lessor *l = owner;
    struct lease_timer *timer = timer_find(l, lease->id);
    ensure(timer != NULL);
    timer->generation = lease->generation;
    timer->remaining = lease->remaining;
    timer->checkpointed = lease->remaining != 0;
    if (timer->checkpointed)
        return;
    timer->clear_ns = 0;
    timer_restart(l, timer); /* an expiry in flight names the old generation */
}

void timers_adopt(struct lessor *l)
{
    struct arena arena;
    arena_init(&arena, l->mem);
    uint32_t count;
    struct store *store = machine_store(replica_machine(l->replica));
    const struct lease_info *leases = store_lease_list(store, &arena, &count);
    timers_clear(l);
    for (uint32_t i = 0; i < count; i++)
        timer_new(l, &leases[i]);
    arena_release(&arena);
    struct lease_events events = {.owner = l,
                                  .on_grant = on_granted,
                                  .on_revoke = on_revoked,
                                  .on_checkpoint = on_checkpoint};
    store_lease_listen(store, &events);
}

struct lease_end {
    uint64_t due;
    int64_t id;
};

static int end_compare(const void *a, const void *b, const void *context)
{
    const struct lease_end *x = a;
    const struct lease_end *y = b;
    (void)context;
    if (x->due != y->due)
        return x->due < y->due ? -1 : 1;
    return (x->id > y->id) - (x->id < y->id);
}

int64_t *lease_ids(struct replica *replica, struct arena *arena, uint32_t *ret_count)
{
    const struct lessor *l = lessor_of(replica);
    size_t count = l->due.count;
    int64_t *ids = arena_alloc(arena, count * sizeof *ids);
    struct lease_end *ends = arena_alloc(arena, count * sizeof *ends);
    for (size_t i = 0; i < count; i++) {
        const struct lease_timer *timer = container_of(l->due.items[i], struct lease_timer, due);
        ends[i] = (struct lease_end){timer->expiring ? 0 : timer->due.key, timer->lease.id};
    }
    sort_stable(ends, arena_alloc(arena, count * sizeof *ends), count, sizeof *ends, end_compare,
                NULL);
    *ret_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!lease_is_reserved(ends[i].id))
            ids[(*ret_count)++] = ends[i].id;
    }
    return ids;
}

/* --- Checkpoints ----------------------------------------------------------------------------- */

/* Proposes an EXPIRE or a CHECKPOINT, which counts only while this member stays the lessor. */
static void propose_as_lessor(struct lessor *l, struct command *command)
{
    struct command_expire *expire = EXPIRE_COMMAND(command);
    struct command_lessor claim = replica_lessor(l->replica);
    expire->node = claim.node;
    expire->round = claim.round;
    expire->era = claim.era;
    replica_propose(l->replica, command);
}

void checkpoint_clear(struct lessor *l, struct lease_timer *timer)
{
    static const int64_t none = 0;
    if (!time_for(&timer->clear_ns, replica_now(l->replica), CLEAR_AGAIN_NS))
        return;
    struct command command = {.kind = COMMAND_LEASE_CHECKPOINT,
                              .payload = EXPIRE_PAYLOAD(.ids = &timer->lease.id,
                                                        .generations = &timer->generation,
                                                        .remaining = &none, .count = 1)};
    propose_as_lessor(l, &command);
}

/* NULL: there is no lease, or checkpoints are off. */
static struct lease_timer *checkpoint_next(const struct lessor *l)
{
    return list_empty(&l->checkpoints)
               ? NULL
               : container_of(l->checkpoints.next, struct lease_timer, checkpoint_link);
}

/* Returns whether more leases may be due. */
static bool checkpoint_due(struct lessor *l, uint64_t now)
{
    int64_t ids[CHECKPOINT_BATCH_MAX];
    uint64_t generations[CHECKPOINT_BATCH_MAX];
    int64_t remaining[CHECKPOINT_BATCH_MAX];
    struct command command = {
        .kind = COMMAND_LEASE_CHECKPOINT,
        .payload = EXPIRE_PAYLOAD(.ids = ids, .generations = generations, .remaining = remaining)};
    struct command_expire *batch = EXPIRE_COMMAND(&command);
    uint64_t service_ns = replica_service_time(l->replica);
    uint32_t visited = 0;
    for (; visited < CHECKPOINT_BATCH_MAX; visited++) {
        struct lease_timer *timer = checkpoint_next(l);
        if (timer == NULL || timer->checkpoint_ns > now)
            break;
        checkpoint_schedule(l, timer);
        if (timer->expiring || timer->due.key <= service_ns)
            continue;
        int64_t left = (int64_t)((timer->due.key - service_ns + SECOND - 1) / SECOND);
        if (left >= timer_logged_ttl(timer))
            continue;
        timer->checkpointed = true;
        ids[batch->count] = timer->lease.id;
        generations[batch->count] = timer->generation;
        remaining[batch->count++] = left;
    }
    if (batch->count > 0)
        propose_as_lessor(l, &command);
    return visited == CHECKPOINT_BATCH_MAX;
}

static void checkpoints_tick(struct lessor *l, uint64_t now)
{
    if (l->config.checkpoint_ns == 0 || now < l->checkpoint_ns)
        return;
    l->checkpoint_ns = now + min_u64(CHECKPOINT_PAUSE_NS, l->config.checkpoint_ns);
    if (!replica_proposes(l->replica) || replica_crowded(l->replica))
        return;
    if (checkpoint_due(l, now))
        l->checkpoint_ns = now + MILLISECOND;
}

/* --- Expiry ----------------------------------------------------------------------------------- */

static void expire_due(struct lessor *l)
{
    uint64_t now = replica_service_time(l->replica);
    int64_t ids[EXPIRE_BATCH_MAX];
    uint64_t generations[EXPIRE_BATCH_MAX];
    uint32_t count = 0;
    struct heap_item *top;
    while (count < EXPIRE_BATCH_MAX && (top = heap_top(&l->due)) != NULL && top->key <= now) {
        struct lease_timer *timer = container_of(top, struct lease_timer, due);
        l->counts.expired += !timer->expiring && !lease_is_reserved(timer->lease.id);
        timer->expiring = true;
        heap_set(&l->due, top, now + EXPIRE_AGAIN_NS, top->key2);
        ids[count] = timer->lease.id;
        generations[count++] = timer->generation;
    }
    if (count == 0)
        return;
    struct command command = {
        .kind = COMMAND_LEASE_EXPIRE,
        .payload = EXPIRE_PAYLOAD(.ids = ids, .generations = generations, .count = count)};
    propose_as_lessor(l, &command);
}

void timers_tick(struct lessor *l, uint64_t now)
{
    bool held = fence_receiving(replica_machine(l->replica));
    if (l->held && !held && replica_is_lessor(l->replica))
        timers_restart(l); /* the source has renewed these leases until now */
    l->held = held;
    if (held || !replica_is_lessor(l->replica))
        return;
    checkpoints_tick(l, now);
    if (now < l->expire_ns)
        return;
    if (replica_crowded(l->replica))
        l->expire_ns = now + EXPIRE_LATER_NS;
    else
        expire_due(l);
}

uint64_t timers_deadline(const struct lessor *l)
{
    if (l->held != fence_receiving(replica_machine(l->replica)))
        return replica_now(l->replica);
    if (l->held || !replica_is_lessor(l->replica))
        return TIME_NEVER;
    const struct heap_item *top = heap_top(&l->due);
    const struct lease_timer *next = checkpoint_next(l);
    uint64_t due = top != NULL ? replica_service_wake(l->replica, top->key) : TIME_NEVER;
    uint64_t wake = max_u64(due, l->expire_ns);
    if (next != NULL)
        wake = min_u64(wake, max_u64(next->checkpoint_ns, l->checkpoint_ns));
    return wake;
}
