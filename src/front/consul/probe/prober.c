/* Schedules the probes of Consul's HTTP, TCP and gRPC checks. It keeps a task for each check that
 * this member probes, and reads the check itself from the replicated state whenever it needs it.
 *
 * A task waits for its timer, then in a lane (a queue with a concurrency limit), and then for its
 * probe and any report. Only then is the timer set again, so the probes of a check never
 * overlap. */
#include "front/consul/probe/prober.h"

#include "front/consul/probe/policy.h"
#include "front/consul/probe/probe.h"

#include <ctype.h>

#define NEW_STAGGER_MS 1000u    /* a new check is probed within this time */
#define MOVED_STAGGER_MS 10000u /* and one that was taken over within this, or its interval */
#define RETRY_MS 1000u          /* after an inconclusive probe */
#define SLOW_MS 1000u           /* a longer probe moves its check to a slow lane */

/* The work of one loop iteration. A TLS handshake counts as several starts. */
#define REVIEWS_PER_STEP 256u
#define STARTS_PER_STEP 16u
#define TLS_STARTS 8u

/* A lane is a queue with its own limit of concurrent probes. Targets or name servers that hang can
 * thus delay only checks of their own kind. Its index is a sum of these flags. */
#define LANE_NAMED 1u /* the target has a host name, so a probe needs a thread */
#define LANE_SLOW 2u
#define LANES 4u

/* The limits, for a member that accepts this many clients. With fewer descriptors they shrink. */
#define FULL_CONNECTIONS 16384u
static const uint32_t lane_slots[LANES] = {192, 32, 256, 32};

struct lane {
    struct list waiting;
    uint32_t running; /* probes and their reports */
    uint32_t slots;
};

enum task_state {
    TASK_IDLE,
    TASK_QUEUED,
    TASK_RUNNING, /* its probe, its report or both */
};

struct task {
    struct consul_prober *prober;
    struct list link;   /* in `tasks` */
    struct list review; /* in `reviews`, if the check may have changed */
    struct list queue;  /* in a lane, while TASK_QUEUED */
    struct task *same_hash;
    struct timer timer;     /* until the next probe; during one, until it counts as slow */
    struct probe *probe;    /* NULL: none is running */
    struct request request; /* while `reporting` */
    struct probe_history history;
    uint64_t generation;
    uint64_t interval_ms;
    uint64_t due_ms; /* of the timer; TIME_NEVER: it is not set */
    uint64_t started_ms;
    enum task_state state;
    enum probe_role role;
    unsigned lane; /* while it is not TASK_IDLE */
    bool named;    /* see LANE_NAMED */
    bool slow;     /* see LANE_SLOW */
    bool tls;
    bool reporting;
    bool inconclusive; /* its last probe was */
    bool requested;    /* the last review found another member's suspicion */
    bool blank;        /* the last review as first prober found no output */
    struct bytes node;
    struct bytes id;
    uint8_t names[];
};

struct consul_prober {
    struct front *front;
    struct mem *mem;
    uint64_t self;
    uint64_t seed;
    struct map by_hash;
    struct list tasks;
    struct list reviews;
    struct lane lanes[LANES];
    unsigned next_lane;
    struct timer step;
    bool rescan; /* any check may have changed, or moved to another member */
    bool stopping;
    uint64_t waiting; /* tasks in lanes */
    uint64_t assigned;
    uint64_t results[CONSUL_CRITICAL + 1];
    uint64_t inconclusive;
    struct probe_context context;
};

static uint64_t now_ms(const struct consul_prober *prober)
{
    return uv_now(prober->front->loop);
}

static void request_step(struct consul_prober *prober)
{
    if (!heap_contains(&prober->step.item))
        timer_set(front_timers(prober->front), &prober->step, 1);
}

/* --- Tasks ------------------------------------------------------------------------------------ */

static uint64_t hash_of(const struct consul_prober *prober, struct bytes node, struct bytes id)
{
    uint64_t hash = prober->seed;
    for (size_t i = 0; i < node.size; i++)
        hash = hash_fold(hash, (uint64_t)tolower(node.data[i]));
    return hash_bytes(hash, id);
}

static void enqueue(struct task *task)
{
    task->state = TASK_QUEUED;
    task->lane = (task->named ? LANE_NAMED : 0) + (task->slow ? LANE_SLOW : 0);
    list_push(&task->prober->lanes[task->lane].waiting, &task->queue);
    task->prober->waiting++;
    request_step(task->prober);
}

static void dequeue(struct task *task)
{
    list_remove(&task->queue);
    task->prober->waiting--;
    task->state = TASK_IDLE;
}

/* Frees the slot of a probe that has run for SLOW_MS. If the slow lane is full, the probe is
 * cancelled and later queued there. */
static void leave_fast_lane(struct task *task)
{
    struct lane *lanes = task->prober->lanes;
    struct lane *slow = &lanes[task->lane + LANE_SLOW];
    if (slow->running >= slow->slots) {
        probe_cancel(task->probe, false);
        return;
    }
    lanes[task->lane].running--;
    slow->running++;
    task->lane += LANE_SLOW;
    request_step(task->prober);
}

static void on_due(struct timer *timer)
{
    struct task *task = container_of(timer, struct task, timer);
    if (task->state == TASK_RUNNING) {
        leave_fast_lane(task);
        return;
    }
    task->due_ms = TIME_NEVER;
    enqueue(task);
}

static struct task *task_for(struct consul_prober *prober, struct bytes node, struct bytes id)
{
    uint64_t hash = hash_of(prober, node, id);
    struct task *first = map_get(&prober->by_hash, hash);
    for (struct task *task = first; task != NULL; task = task->same_hash) {
        if (consul_same_name(task->node, node) && bytes_equal(task->id, id))
            return task;
    }
    struct task *task = mem_zero(prober->mem, sizeof *task + node.size + id.size);
    task->prober = prober;
    task->same_hash = first;
    task->due_ms = TIME_NEVER;
    task->node = bytes_copy(task->names, node);
    task->id = bytes_copy(task->names + node.size, id);
    list_init(&task->review);
    timer_init(&task->timer, on_due);
    list_push(&prober->tasks, &task->link);
    map_put(&prober->by_hash, hash, task);
    return task;
}

static void set_role(struct task *task, enum probe_role role)
{
    task->prober->assigned -= task->role >= PROBE_ROLE_FIRST;
    task->prober->assigned += role >= PROBE_ROLE_FIRST;
    task->role = role;
}

static void task_free(struct task *task)
{
    struct consul_prober *prober = task->prober;
    uint64_t hash = hash_of(prober, task->node, task->id);
    struct task *first = map_take(&prober->by_hash, hash);
    struct task **at = &first;
    while (*at != task)
        at = &(*at)->same_hash;
    *at = task->same_hash;
    if (first != NULL)
        map_put(&prober->by_hash, hash, first);
    if (task->state == TASK_QUEUED)
        dequeue(task);
    if (task->reporting)
        replica_cancel(&task->request);
    set_role(task, PROBE_ROLE_NONE);
    timer_clear(front_timers(prober->front), &task->timer);
    list_remove(&task->link);
    list_remove(&task->review);
    mem_free(prober->mem, task, sizeof *task + task->node.size + task->id.size);
}

/* Never postpones a probe, so frequent changes cannot starve a check. */
static void probe_within(struct task *task, uint64_t after_ms)
{
    uint64_t due_ms = now_ms(task->prober) + after_ms;
    if (task->state != TASK_IDLE || due_ms >= task->due_ms)
        return;
    task->due_ms = due_ms;
    timer_set(front_timers(task->prober->front), &task->timer, after_ms);
}

/* Reads the task's check, and returns this member's current role for it. */
static enum probe_role load(const struct task *task, struct consul_check *ret_check)
{
    const struct machine *machine = front_machine(task->prober->front);
    if (!consul_check(machine, task->node, task->id, ret_check) ||
        ret_check->definition.type < CONSUL_CHECK_HTTP)
        return PROBE_ROLE_NONE;
    return probe_role(ret_check, consul_probers(machine, ret_check), task->prober->self);
}

/* --- Following the replicated state ----------------------------------------------------------- */

static void request_review(struct task *task)
{
    if (list_empty(&task->review))
        list_push(&task->prober->reviews, &task->review);
    request_step(task->prober);
}

static void on_event(void *owner, const struct consul_event *event)
{
    struct consul_prober *prober = owner;
    if (event->topic == CONSUL_TOPIC_PROBE) {
        request_review(task_for(prober, event->name, event->check));
    } else if (event->topic == CONSUL_TOPIC_PROBERS || event->topic == CONSUL_TOPIC_ALL) {
        prober->rescan = true;
        request_step(prober);
    }
}

/* Only takes note of the checks. The reviews, which cost more, are spread over loop iterations. */
static void rescan(struct consul_prober *prober)
{
    struct consul_cursor cursor = consul_checks(front_machine(prober->front), BYTES_EMPTY);
    prober->rescan = false;
    list_each (at, &prober->tasks)
        request_review(container_of(at, struct task, link));
    for (struct consul_check check; consul_checks_next(&cursor, &check);) {
        if (check.definition.type >= CONSUL_CHECK_HTTP)
            request_review(task_for(prober, check.node, check.id));
    }
}

static void adopt_definition(struct task *task, const struct consul_check *check)
{
    struct consul_target target;
    struct sockaddr_storage at;
    bool valid = consul_target_parse(&check->definition, &target) == NULL;
    task->generation = check->generation;
    task->interval_ms = check->definition.interval_ms;
    task->history = (struct probe_history){0};
    task->named = valid && !net_address_numeric(&target.address, &at);
    task->tls = valid && target.address.tls;
    task->slow = false;
    if (task->state == TASK_QUEUED) { /* it may belong in another lane now */
        dequeue(task);
        enqueue(task);
    }
}

static void review(struct task *task)
{
    struct consul_prober *prober = task->prober;
    struct consul_check check;
    enum probe_role role = load(task, &check);
    bool outdated = role == PROBE_ROLE_NONE || check.generation != task->generation;
    list_remove(&task->review);
    task->requested &= role != PROBE_ROLE_NONE && probe_is_requested(&check, prober->self);
    if (task->state == TASK_RUNNING) {
        if (task->probe != NULL && outdated)
            probe_cancel(task->probe, false);
        return; /* it is reviewed again when it has finished */
    }
    if (role == PROBE_ROLE_NONE) {
        task_free(task);
        return;
    }
    bool redefined = outdated && task->generation != 0;
    bool promoted = role >= PROBE_ROLE_FIRST && task->role < PROBE_ROLE_FIRST;
    bool requested = probe_is_requested(&check, prober->self);
    bool blank = probe_is_first(&check); /* it is new, or was registered again with a status */
    uint64_t random = replica_random(prober->front->replica);
    if (outdated)
        adopt_definition(task, &check);
    if (requested && !task->requested)
        probe_within(task, 0);
    else if (role == PROBE_ROLE_SECOND)
        probe_within(task, task->interval_ms + random % NEW_STAGGER_MS);
    else if (redefined || (blank && !task->blank))
        probe_within(task, random % NEW_STAGGER_MS);
    else if (promoted)
        probe_within(task, random % (min_u64(task->interval_ms, MOVED_STAGGER_MS) + 1));
    task->requested = requested;
    task->blank = blank && role != PROBE_ROLE_SECOND;
    set_role(task, role);
}

/* --- Probes and reports ----------------------------------------------------------------------- */

static void rest_if_finished(struct task *task)
{
    if (task->probe != NULL || task->reporting)
        return;
    task->prober->lanes[task->lane].running--;
    task->state = TASK_IDLE;
    probe_within(task, task->inconclusive ? RETRY_MS : task->interval_ms);
    request_review(task);
}

/* A lost report needs no retry: the next probe finds that the check still differs. */
static void on_reported(struct request *request, enum status status, const struct result *result)
{
    struct task *task = container_of(request, struct task, request);
    (void)result;
    if (status == STATUS_OK)
        task->history.output_ms = now_ms(task->prober) + PROBE_OUTPUT_PERIOD_MS;
    task->reporting = false;
    rest_if_finished(task);
}

static void report(struct task *task, const struct probe_result *result)
{
    struct consul_prober *prober = task->prober;
    struct consul_check check;
    enum probe_role role = load(task, &check);
    if (role == PROBE_ROLE_NONE || check.generation != task->generation)
        return;
    probe_history_add(&task->history, result->status);
    enum consul_health status = probe_status(&check, &task->history, result->status);
    struct command command = {.kind = COMMAND_CONSUL_PROBE,
                              .payload = CONSUL_PAYLOAD(.node_name = task->node, .id = task->id,
                                                        .status = status, .output = result->output,
                                                        .member = prober->self,
                                                        .index = task->generation)};
    if (!probe_worth_reporting(&check, role, &task->history, CONSUL_COMMAND(&command),
                               now_ms(prober)))
        return;
    task->reporting = true;
    request_init(&task->request, on_reported);
    replica_submit(prober->front->replica, &task->request, &command);
}

static void on_result(void *owner, const struct probe_result *result)
{
    struct task *task = owner;
    task->inconclusive = result->inconclusive;
    if (result->inconclusive) {
        task->prober->inconclusive++;
    } else {
        task->prober->results[result->status]++;
        report(task, result);
    }
}

static void on_ended(void *owner)
{
    struct task *task = owner;
    struct consul_prober *prober = task->prober;
    task->probe = NULL;
    timer_clear(front_timers(prober->front), &task->timer);
    if (prober->stopping) {
        task_free(task);
        front_handle_closed(prober->front); /* the last one frees the prober */
    } else {
        task->slow = now_ms(prober) - task->started_ms >= SLOW_MS;
        rest_if_finished(task);
    }
}

static void start(struct task *task)
{
    static const struct probe_events events = {on_result, on_ended};
    struct consul_prober *prober = task->prober;
    struct consul_check check;
    dequeue(task);
    if (load(task, &check) == PROBE_ROLE_NONE || check.generation != task->generation) {
        probe_within(task, RETRY_MS);
        request_review(task);
        return;
    }
    prober->lanes[task->lane].running++;
    task->state = TASK_RUNNING;
    task->started_ms = now_ms(prober);
    if ((task->lane & LANE_SLOW) == 0)
        timer_set(front_timers(prober->front), &task->timer, SLOW_MS);
    task->probe = probe_start(&prober->context, &check.definition, &events, task);
}

/* The lanes take turns. NULL: each is empty or full. */
static struct task *next_startable(struct consul_prober *prober)
{
    for (unsigned i = 0; i < LANES; i++) {
        struct lane *lane = &prober->lanes[prober->next_lane++ % LANES];
        if (lane->running < lane->slots && !list_empty(&lane->waiting))
            return container_of(lane->waiting.next, struct task, queue);
    }
    return NULL;
}

static void on_step(struct timer *timer)
{
    struct consul_prober *prober = container_of(timer, struct consul_prober, step);
    if (prober->rescan)
        rescan(prober);
    for (unsigned i = 0; i < REVIEWS_PER_STEP && !list_empty(&prober->reviews); i++)
        review(container_of(prober->reviews.next, struct task, review));
    unsigned starts = 0;
    for (struct task *task; starts < STARTS_PER_STEP && (task = next_startable(prober)) != NULL;) {
        starts += task->tls ? TLS_STARTS : 1;
        start(task);
    }
    if (starts >= STARTS_PER_STEP || !list_empty(&prober->reviews))
        request_step(prober);
}

/* --- The prober ------------------------------------------------------------------------------- */

struct consul_prober *consul_prober_start(struct front *front, const struct consul_guard *guard)
{
    struct consul_prober *prober = mem_zero(front->mem, sizeof *prober);
    uint64_t connections = min_u64(front->config.connections_max, FULL_CONNECTIONS);
    prober->front = front;
    prober->mem = front->mem;
    prober->self = front_status(front)->member;
    prober->seed = replica_random(front->replica);
    map_init(&prober->by_hash, front->mem);
    list_init(&prober->tasks);
    list_init(&prober->reviews);
    for (unsigned i = 0; i < LANES; i++) {
        list_init(&prober->lanes[i].waiting);
        prober->lanes[i].slots =
            (uint32_t)max_u64(lane_slots[i] * connections / FULL_CONNECTIONS, 4);
    }
    timer_init(&prober->step, on_step);
    net_loop_init(&prober->context.net, front->loop, front->mem);
    prober->context.timers = front_timers(front);
    prober->context.guard = guard;
    consul_observe(front->replica, on_event, prober);
    on_event(prober, &(struct consul_event){.topic = CONSUL_TOPIC_ALL});
    return prober;
}

void consul_prober_stop(struct consul_prober *prober)
{
    if (prober == NULL)
        return;
    prober->stopping = true;
    consul_observe(prober->front->replica, NULL, NULL);
    timer_clear(front_timers(prober->front), &prober->step);
    list_each (at, &prober->tasks) {
        struct task *task = container_of(at, struct task, link);
        if (task->probe != NULL) {
            prober->front->handles++;
            timer_clear(front_timers(prober->front), &task->timer);
            probe_cancel(task->probe, true);
        } else {
            task_free(task);
        }
    }
}

void consul_prober_free(struct consul_prober *prober)
{
    if (prober == NULL)
        return;
    ensure(list_empty(&prober->tasks));
    probe_context_release(&prober->context);
    map_release(&prober->by_hash);
    mem_free(prober->mem, prober, sizeof *prober);
}

void consul_prober_metrics(const struct consul_prober *prober, struct buffer *out)
{
    static const char *const results[] = {"passing", "warning", "critical"};
    const char *name = "synod_consul_probes_total";
    if (prober == NULL)
        return;
    metric_header(out, METRIC_COUNTER, name, "This member's probes of HTTP, TCP and gRPC checks.");
    for (unsigned i = 0; i < COUNT_OF(results); i++)
        metric_labelled(out, name, (double)prober->results[i], "result=\"%s\"", results[i]);
    metric_sample(out, name, "result=\"inconclusive\"", (double)prober->inconclusive);
    metric_gauge(out, "synod_consul_checks_assigned",
                 "HTTP, TCP and gRPC checks of which this member is the first prober.",
                 prober->assigned);
    metric_gauge(out, "synod_consul_probes_waiting",
                 "Probes that are due, but wait because too many are running.", prober->waiting);
}
