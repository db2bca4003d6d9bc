/* Encodes watch events once for all watches that read the same batch.
 *
 * Watches of one key or range pull the same batches one after another. So the last batch is cached
 * in encoded form until a watch pulls different events.
 *
 * Invariant: the cache is used only for identical events. An event is identified by the address of
 * its key and its revision. No revision changes a key twice, and a key that reuses a freed key's
 * address has only later revisions. */
#include "front/etcd/handler.h"

#define EVENTS_TAG ((11U << 3) | 2U) /* WatchResponse.events, length-delimited */
/* Larger buffers are not reused, because few watches read a batch of that size. */
#define MARKS_KEPT ((size_t)32 * 1024)
#define ENCODED_KEPT ((size_t)1024 * 1024)

struct event_mark {
    const uint8_t *key;
    int64_t revision;
    uint32_t end; /* the offset at which its encoding ends */
    bool deleted;
    bool previous;
};

void watch_events_init(struct watch_events *events, struct mem *mem)
{
    *events = (struct watch_events){.count = 0};
    buffer_init(&events->marks, mem, SIZE_MAX / 2);
    buffer_init(&events->encoded, mem, INT32_MAX);
}

void watch_events_release(struct watch_events *events)
{
    buffer_release(&events->marks);
    buffer_release(&events->encoded);
}

static const struct event_mark *marks_of(const struct watch_events *events)
{
    return (const void *)events->marks.data;
}

static struct event_mark mark_of(const struct event *event)
{
    return (struct event_mark){.key = event->kv.key.data,
                               .revision = event->kv.mod_revision,
                               .deleted = event->kind == EVENT_DELETE,
                               .previous = event->has_previous};
}

static bool held(const struct watch_events *events, const struct watch_batch *batch)
{
    if (events->count != batch->count)
        return false;
    for (uint32_t i = 0; i < batch->count; i++) {
        struct event_mark mark = mark_of(&batch->events[i]);
        const struct event_mark *ours = &marks_of(events)[i];
        if (mark.key != ours->key || mark.revision != ours->revision ||
            mark.deleted != ours->deleted || mark.previous != ours->previous)
            return false;
    }
    return true;
}

struct event_message {
    Mvccpb__Event event;
    Mvccpb__KeyValue kv;
    Mvccpb__KeyValue previous;
};

/* Fills in the message; returns its size. */
static size_t message_of(struct event_message *message, const struct event *event)
{
    mvccpb__event__init(&message->event);
    if (event->kind == EVENT_DELETE)
        message->event.type = MVCCPB__EVENT__EVENT_TYPE__DELETE;
    message_kv(&message->kv, &event->kv);
    message->event.kv = &message->kv;
    if (event->has_previous) {
        message_kv(&message->previous, &event->previous);
        message->event.prev_kv = &message->previous;
    }
    return protobuf_c_message_get_packed_size(&message->event.base);
}

static void encode(struct buffer *into, const struct event *event)
{
    struct event_message message;
    size_t size = message_of(&message, event);
    buffer_varint(into, EVENTS_TAG);
    buffer_varint(into, size);
    uint8_t *at = buffer_extend(into, size);
    if (at != NULL)
        (void)protobuf_c_message_pack(&message.event.base, at);
}

uint64_t watch_events_size(const struct watch_batch *batch)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        struct event_message message;
        size_t size = message_of(&message, &batch->events[i]);
        sum += varint_size(EVENTS_TAG) + varint_size(size) + size;
    }
    return sum;
}

bool watch_events_hold(struct watch_events *events, const struct watch_batch *batch)
{
    if (held(events, batch))
        return true;
    if (events->marks.capacity > MARKS_KEPT || events->encoded.capacity > ENCODED_KEPT)
        watch_events_release(events);
    buffer_clear(&events->marks);
    buffer_clear(&events->encoded);
    for (uint32_t i = 0; i < batch->count; i++) {
        struct event_mark mark = mark_of(&batch->events[i]);
        encode(&events->encoded, &batch->events[i]);
        mark.end = (uint32_t)events->encoded.size;
        buffer_append(&events->marks, bytes_of(&mark, sizeof mark));
    }
    events->count = events->encoded.failed ? 0 : batch->count;
    return !events->encoded.failed;
}

struct bytes watch_events_encoded(const struct watch_events *events, uint32_t from, uint32_t to)
{
    size_t begin = from == 0 ? 0 : marks_of(events)[from - 1].end;
    size_t end = to == 0 ? 0 : marks_of(events)[to - 1].end;
    return bytes_of(events->encoded.data + begin, end - begin);
}
