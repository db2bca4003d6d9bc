/* Encodes watch events once for all watches that read the same batch.
 *
 * Watches of one key or range pull the same batches at about the same time, without their values.
 * So recent batches are cached in encoded form, and each value is decompressed once.
 *
 * Invariant: the cache is used only for identical events. An event is identified by its position in
 * the history, which is the same on all members, and so also after a snapshot is installed. */
#include "front/etcd/handler.h"

#define EVENTS_TAG ((11U << 3) | 2U) /* WatchResponse.events, length-delimited */
#define EVENT_KV 2U
#define EVENT_PREV_KV 3U
#define DELETE_TYPE "\x08\x01" /* Event.type = DELETE */
/* A cache that has grown beyond this is emptied before it takes another batch. */
#define CACHE_BYTES_MAX ((size_t)2 * 1024 * 1024)

struct event_mark {
    int64_t revision;
    uint32_t sub;
    uint32_t end; /* the offset at which its encoding ends */
    bool previous;
};

void watch_cache_init(struct watch_cache *cache, struct mem *mem)
{
    *cache = (struct watch_cache){.size = 0};
    for (size_t i = 0; i < COUNT_OF(cache->batches); i++) {
        buffer_init(&cache->batches[i].marks, mem, SIZE_MAX / 2);
        buffer_init(&cache->batches[i].encoded, mem, INT32_MAX);
    }
}

static void evict(struct watch_cache *cache, struct watch_events *events)
{
    cache->size -= events->marks.capacity + events->encoded.capacity;
    events->count = 0;
    buffer_release(&events->marks);
    buffer_release(&events->encoded);
}

void watch_cache_release(struct watch_cache *cache)
{
    for (size_t i = 0; i < COUNT_OF(cache->batches); i++)
        evict(cache, &cache->batches[i]);
}

static const struct event_mark *marks_of(const struct watch_events *events)
{
    return (const void *)events->marks.data;
}

static bool held(const struct watch_events *events, const struct watch_batch *batch)
{
    if (events->count != batch->count)
        return false;
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct event *event = &batch->events[i];
        const struct event_mark *mark = &marks_of(events)[i];
        if (mark->revision != event->kv.mod_revision || mark->sub != event->sub ||
            mark->previous != event->has_previous)
            return false;
    }
    return true;
}

static size_t event_size(const struct event *event)
{
    return (event->kind == EVENT_DELETE ? strlen(DELETE_TYPE) : 0) + pair_size(&event->kv) +
           (event->has_previous ? pair_size(&event->previous) : 0);
}

static uint8_t *event_write(const struct store *store, const struct event *event, uint8_t *at)
{
    *at++ = EVENTS_TAG;
    at += store_varint(at, event_size(event));
    if (event->kind == EVENT_DELETE)
        at += bytes_copy(at, bytes_text(DELETE_TYPE)).size;
    at = pair_write(store, &event->kv, EVENT_KV, at);
    return event->has_previous ? pair_write(store, &event->previous, EVENT_PREV_KV, at) : at;
}

uint64_t watch_events_size(const struct watch_batch *batch)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        size_t size = event_size(&batch->events[i]);
        sum += 1 + varint_size(size) + size;
    }
    return sum;
}

const struct watch_events *watch_cache_get(struct watch_cache *cache, const struct store *store,
                                           const struct watch_batch *batch)
{
    uint64_t first = batch->count > 0 ? (uint64_t)batch->events[0].kv.mod_revision : 0;
    struct watch_events *events = &cache->batches[first % COUNT_OF(cache->batches)];
    if (held(events, batch) && events->encoded.data != NULL)
        return events;
    evict(cache, events);
    if (cache->size > CACHE_BYTES_MAX)
        watch_cache_release(cache);
    uint8_t *at = buffer_extend(&events->encoded, watch_events_size(batch));
    if (at == NULL)
        return NULL;
    for (const struct event *event = batch->events; events->count < batch->count;
         events->count++, event++) {
        at = event_write(store, event, at);
        const struct event_mark mark = {event->kv.mod_revision, event->sub,
                                        (uint32_t)(at - events->encoded.data), event->has_previous};
        buffer_append(&events->marks, bytes_of(&mark, sizeof mark));
    }
    cache->size += events->marks.capacity + events->encoded.capacity;
    return events;
}

struct bytes watch_events_encoded(const struct watch_events *events, uint32_t from, uint32_t to)
{
    size_t begin = from == 0 ? 0 : marks_of(events)[from - 1].end;
    size_t end = to == 0 ? 0 : marks_of(events)[to - 1].end;
    return bytes_of(events->encoded.data + begin, end - begin);
}
