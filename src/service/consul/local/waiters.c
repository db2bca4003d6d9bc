/* Blocking queries. Waiters with the same topic and name share a subject. A change finds its
 * subjects in logarithmic time, and wakes no other. */
#include "service/consul/local/internal.h"

#include "service/consul/rows.h"

#define SUBJECT_OVERHEAD (sizeof(struct subject) + KEYSPACE_ROW_OVERHEAD + sizeof(void *))

struct subject {
    struct list requests;
    struct keyspace *map;
    uint32_t waiters; /* including those that are ready */
    uint32_t key_size;
    uint8_t key[];
};

struct waiter {
    struct consul_part *part;
    struct request *request;
    struct subject *subject;
    struct heap_item timeout;
    uint64_t index;
};

static bool ignores_case(enum consul_topic topic)
{
    return topic == CONSUL_TOPIC_SERVICE || topic == CONSUL_TOPIC_NODE;
}

static struct bytes subject_key(struct row_key *key, enum consul_topic topic, struct bytes name)
{
    return ignores_case(topic) ? key_of_name(key, (enum row_type)topic, name)
                               : key_of(key, (enum row_type)topic, name);
}

static struct subject *subject_in(struct bytes value)
{
    struct subject *subject;
    (void)bytes_copy((void *)&subject, value);
    return subject;
}

static struct subject *subject_open(struct consul_part *part, struct keyspace *map,
                                    struct bytes key)
{
    struct bytes value;
    if (keyspace_get(map, key, &value))
        return subject_in(value);
    struct subject *subject = mem_alloc(part->mem, sizeof *subject + key.size);
    *subject = (struct subject){.map = map, .key_size = (uint32_t)key.size};
    list_init(&subject->requests);
    (void)bytes_copy(subject->key, key);
    keyspace_put(map, key, bytes_of((const void *)&subject, sizeof(void *)));
    part->bytes += SUBJECT_OVERHEAD + 2 * key.size;
    return subject;
}

static void waiter_free(struct request *request)
{
    struct waiter *waiter = request->waiter;
    struct consul_part *part = waiter->part;
    struct subject *subject = waiter->subject;
    request->on_cancel = NULL;
    request->waiter = NULL;
    list_remove(&request->link);
    heap_remove(&part->timeouts, &waiter->timeout);
    part->counts.waiting--;
    part->bytes -= sizeof *waiter;
    mem_free(part->mem, waiter, sizeof *waiter);
    if (--subject->waiters > 0)
        return;
    (void)keyspace_delete(subject->map, bytes_of(subject->key, subject->key_size));
    part->bytes -= SUBJECT_OVERHEAD + 2 * (size_t)subject->key_size;
    mem_free(part->mem, subject, sizeof *subject + subject->key_size);
}

void consul_wait(struct replica *replica, struct request *request, const struct consul_wait *wait)
{
    struct consul_part *part = consul_part_of(replica);
    struct row_key storage;
    struct bytes key = subject_key(&storage, wait->topic, wait->name);
    if (wait->prefix && ignores_case(wait->topic))
        key.size--; /* without the terminator of the name */
    if (!request_admit(replica, request, REQUEST_OTHER))
        return;
    if (part->bytes + sizeof(struct waiter) + SUBJECT_OVERHEAD + 2 * key.size > part->bytes_max) {
        request_finish(request, STATUS_BUSY, NULL);
        return;
    }
    struct subject *subject = subject_open(part, wait->prefix ? part->prefixes : part->exact, key);
    struct waiter *waiter = mem_alloc(part->mem, sizeof *waiter);
    *waiter =
        (struct waiter){.part = part, .request = request, .subject = subject, .index = wait->index};
    heap_item_init(&waiter->timeout);
    heap_set(&part->timeouts, &waiter->timeout, wait->until_ns, part->arrivals++);
    subject->waiters++;
    part->counts.waiting++;
    part->bytes += sizeof *waiter;
    request->waiter = waiter;
    request->on_cancel = waiter_free;
    list_push(&subject->requests, &request->link);
}

struct consul_wait_counts consul_wait_counts(const struct replica *replica)
{
    return consul_part_of(replica)->counts;
}

/* --- Waking ----------------------------------------------------------------------------------- */

static void make_ready(struct waiter *waiter)
{
    heap_remove(&waiter->part->timeouts, &waiter->timeout);
    list_move(&waiter->part->ready, &waiter->request->link);
}

static void make_ready_until(struct consul_part *part, uint64_t until)
{
    struct heap_item *first;
    while ((first = heap_top(&part->timeouts)) != NULL && first->key <= until)
        make_ready(container_of(first, struct waiter, timeout));
}

static void subject_wake(struct consul_part *part, struct subject *subject, uint64_t index)
{
    list_each (link, &subject->requests) {
        struct waiter *waiter = container_of(link, struct request, link)->waiter;
        if (index > waiter->index) {
            make_ready(waiter);
            part->counts.woken++;
        }
    }
}

/* Wakes the subjects that watch a prefix of the key. The last subject that is not after the key is
 * either its longest watched prefix, or shares a part with it that no watched prefix exceeds.
 * Either way, the search continues with a shorter key. */
static void wake_prefixes(struct consul_part *part, struct bytes key, uint64_t index)
{
    struct row row;
    while (key.size > 0 && keyspace_seek_floor(part->prefixes, key, &row)) {
        size_t common = 0;
        while (common < row.key.size && common < key.size &&
               row.key.data[common] == key.data[common])
            common++;
        if (common == row.key.size)
            subject_wake(part, subject_in(row.value), index);
        key.size = common - (common == row.key.size);
    }
}

void waiters_on_event(struct consul_part *part, const struct consul_event *event)
{
    struct row_key storage;
    struct bytes value;
    if (part->timeouts.count == 0)
        return;
    if (event->topic == CONSUL_TOPIC_ALL) {
        make_ready_until(part, TIME_NEVER);
        return;
    }
    struct bytes key = subject_key(&storage, event->topic, event->name);
    if (keyspace_get(part->exact, key, &value))
        subject_wake(part, subject_in(value), event->index);
    wake_prefixes(part, key, event->index);
}

/* Takes the requests first: one that `done` submits again belongs to the next tick. */
static void finish_ready(struct consul_part *part, enum status status)
{
    struct list ready;
    list_init(&ready);
    list_splice(&ready, &part->ready);
    while (!list_empty(&ready)) {
        struct request *request = container_of(ready.next, struct request, link);
        waiter_free(request);
        request_finish(request, status, NULL);
    }
}

void waiters_tick(struct consul_part *part, uint64_t now)
{
    make_ready_until(part, now);
    finish_ready(part, STATUS_OK);
}

uint64_t waiters_deadline(const struct consul_part *part)
{
    const struct heap_item *first = heap_top(&part->timeouts);
    if (!list_empty(&part->ready))
        return replica_now(part->replica);
    return first != NULL ? first->key : TIME_NEVER;
}

void waiters_stop(struct consul_part *part)
{
    make_ready_until(part, TIME_NEVER);
    finish_ready(part, STATUS_STOPPED);
}
