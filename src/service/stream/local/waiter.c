/* One request that waits for stream entries, and the rate-limited write that refreshes its
 * consumer's last-seen time. */
#include "service/stream/local/internal.h"

#define REFRESH_AGE_MS 1000u               /* a time that is more recent is left alone */
#define REFRESH_COST_NS (10 * MILLISECOND) /* 100 per second and member */
#define REFRESH_BURST_NS SECOND            /* debt up to which the required age does not rise */
#define REFRESH_DOUBLINGS 10u              /* of that age, over as much debt again */
#define REFRESH_WAIT_MS 250u               /* the longest that one delays an empty reply */
#define REFRESH_PAUSE_MS 1000u             /* after one that failed or took longer */

static void refreshes_pause(struct waiting *w)
{
    w->refresh_resumes_ns = waiting_after(w, REFRESH_PAUSE_MS);
}

void waiter_unlink(struct waiter *waiter)
{
    if (waiter->taker.gate != NULL)
        waiter->taker.gate->postponed = NULL;
    list_remove(&waiter->link);
    heap_remove(&waiter->queue->waiting->deadlines, &waiter->deadline);
}

void waiter_end(struct waiter *waiter, enum status status, const struct result *result)
{
    struct waiting *w = waiter->queue->waiting;
    struct request *request = waiter->request;
    if (waiter->refresh_until_ns != 0 && replica_now(w->replica) >= waiter->refresh_until_ns)
        refreshes_pause(w);
    replica_cancel(&waiter->refresh);
    waiter_unlink(waiter);
    queue_mark_dirty(waiter->queue);
    mem_free(w->mem, waiter, sizeof *waiter + waiter->taker.consumer.size);
    if (request == NULL)
        return;
    request->waiter = NULL;
    request->on_cancel = NULL;
    request_finish(request, status, result);
}

void waiters_end(struct list *waiters, enum status status, const struct result *result)
{
    while (!list_empty(waiters))
        waiter_end(waiters_first(waiters), status, result);
}

/* A taker stays until its TAKE is applied, so that its deliveries can be returned. */
static void waiter_cancel(struct request *request)
{
    struct waiter *waiter = request->waiter;
    ensure(waiter->request == request);
    request->waiter = NULL;
    request->on_cancel = NULL;
    waiter->request = NULL;
    if (waiter->taking)
        waiter->taker.gate = NULL;
    else
        waiter_end(waiter, STATUS_OK, NULL);
}

/* Has no effect unless the waiter is blocked. */
static void waiter_set_deadline(struct waiter *waiter)
{
    if (waiter->confirmed && !waiter->taking)
        heap_set(&waiter->queue->waiting->deadlines, &waiter->deadline,
                 max_u64(waiter->until_ns, waiter->refresh_until_ns), 0);
}

void waiter_block(struct waiter *waiter, struct list *blocked)
{
    ensure(!waiter->taking);
    list_move(blocked, &waiter->link);
    waiter->confirmed = true;
    waiter_set_deadline(waiter);
    if (waiter->taker.gate != NULL)
        (void)waiter_reserve(waiter, 0);
}

static void waiter_resume(struct waiter *waiter)
{
    waiter_unlink(waiter);
    list_push(&waiter->queue->arrived, &waiter->link);
    queue_mark_dirty(waiter->queue);
}

bool waiter_reserve(struct waiter *waiter, uint64_t size)
{
    struct stream_gate *gate = waiter->taker.gate;
    if (gate->reserve(gate, size))
        return true;
    waiter_unlink(waiter);
    list_push(&waiter->queue->postponed, &waiter->link);
    waiter->confirmed = false;
    gate->postponed = waiter;
    gate->resume = waiter_resume;
    gate->wanted = size;
    queue_mark_dirty(waiter->queue);
    return false;
}

void stream_end_wait(struct request *request)
{
    struct waiter *waiter = request->waiter;
    if (waiter == NULL)
        return;
    waiter->until_ns = replica_now(waiter->queue->waiting->replica);
    waiter_set_deadline(waiter);
}

static void on_refreshed(struct request *request, enum status status, const struct result *result)
{
    struct waiter *waiter = container_of(request, struct waiter, refresh);
    (void)result;
    if (status != STATUS_OK)
        refreshes_pause(waiter->queue->waiting);
    waiter->refresh_until_ns = 0;
    waiter_set_deadline(waiter);
}

void waiter_add(struct wait_queue *queue, struct request *request, const struct stream_taker *taker,
                uint64_t wait_ms)
{
    struct waiting *w = queue->waiting;
    struct waiter *waiter = mem_zero(w->mem, sizeof *waiter + taker->consumer.size);
    ensure(request->waiter == NULL && list_empty(&request->link));
    heap_item_init(&waiter->deadline);
    request_init(&waiter->refresh, on_refreshed);
    waiter->queue = queue;
    waiter->request = request;
    waiter->until_ns = waiting_after(w, wait_ms);
    waiter->taker = *taker;
    waiter->taker.consumer = bytes_copy(waiter->consumer, taker->consumer);
    request->waiter = waiter;
    request->on_cancel = waiter_cancel;
    list_push(&queue->arrived, &waiter->link);
    queue_mark_dirty(queue);
}

/* --- Last-seen times ------------------------------------------------------------------------- */

/* How old a last-seen time must be for a refresh now; STREAM_NEVER: none is sent. The age rises
 * with the member's debt, so the budget goes to the consumers that have waited longest, however
 * often the others poll. */
static uint64_t refresh_age_ms(const struct waiting *w)
{
    uint64_t now = replica_now(w->replica);
    uint64_t excess = w->refresh_paid_ns - min_u64(w->refresh_paid_ns, now + REFRESH_BURST_NS);
    if (excess >= REFRESH_BURST_NS || now < w->refresh_resumes_ns || replica_crowded(w->replica) ||
        !replica_writable(w->replica))
        return STREAM_NEVER;
    return (uint64_t)REFRESH_AGE_MS << (excess * REFRESH_DOUBLINGS / REFRESH_BURST_NS);
}

/* The greatest age of the consumer's last-seen time in any of its streams. */
static uint64_t waiter_unseen_ms(const struct waiter *waiter)
{
    const struct waiting *w = waiter->queue->waiting;
    const struct keyspace *keys = waiting_keys(w);
    const struct stream_command *command = STREAM_COMMAND(&waiter->queue->command);
    uint64_t now_ms = replica_log_time(w->replica);
    uint64_t seen_ms = now_ms;
    for (uint32_t i = 0; i < command->take.sources_count; i++) {
        struct stream_info stream;
        struct group_info group;
        struct consumer_info consumer;
        if (streams_find(keys, command->take.sources[i].name, &stream) &&
            streams_group(keys, &stream, command->group, &group) &&
            streams_consumer(keys, &group, waiter->taker.consumer, &consumer))
            seen_ms = min_u64(seen_ms, consumer.seen_ms);
    }
    return now_ms - seen_ms;
}

/* Records an empty poll in the log, so that other members do not report the consumer as idle. Best
 * effort: the TAKE reads the consumer's history after the greatest ID and so never delivers. Its
 * outcome does not matter to the poll, whose answer comes from the read round. */
void waiter_refresh(struct waiter *waiter)
{
    struct waiting *w = waiter->queue->waiting;
    uint64_t age_ms = refresh_age_ms(w);
    if (age_ms == STREAM_NEVER || waiter->refresh_until_ns != 0 ||
        waiter_unseen_ms(waiter) < age_ms)
        return;
    struct stream_source sources[STREAM_SOURCES_MAX];
    const struct stream_taker taker = {.consumer = waiter->taker.consumer};
    struct command command = waiter->queue->command;
    const struct stream_take *poll = &STREAM_COMMAND(&waiter->queue->command)->take;
    ensure(poll->sources_count <= STREAM_SOURCES_MAX);
    for (uint32_t i = 0; i < poll->sources_count; i++)
        sources[i] = (struct stream_source){poll->sources[i].name, true, STREAM_ID_MAX};
    STREAM_COMMAND(&command)->take = (struct stream_take){.sources = sources,
                                                          .sources_count = poll->sources_count,
                                                          .takers = &taker,
                                                          .takers_count = 1};
    w->refresh_paid_ns = max_u64(w->refresh_paid_ns, replica_now(w->replica)) + REFRESH_COST_NS;
    waiter->refresh_until_ns = waiting_after(w, REFRESH_WAIT_MS);
    replica_submit(w->replica, &waiter->refresh, &command);
}
