/* Measuring and writing the events of one revision. See range.c, which does the same with pairs. */
#include "front/etcd/watch_large.h"

#include "front/etcd/message.h"
#include "front/server/call.h"

void watch_large_begin(struct watch_large *large, struct watcher *watcher, int64_t id,
                       bool fragment, int64_t revision)
{
    *large = (struct watch_large){.watcher = watcher,
                                  .id = id,
                                  .fragment = fragment,
                                  .measured = fragment,
                                  .place = {.revision = revision}};
}

static Etcdserverpb__WatchResponse response_of(const struct watch_large *large,
                                               Etcdserverpb__ResponseHeader *header)
{
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    response.header = header;
    response.watch_id = large->id;
    return response;
}

/* Measured: begins the message, if there is anything to say, and goes back to the first event. */
static void begin_message(struct watch_large *large, struct call *call)
{
    struct front *front = call->front;
    Etcdserverpb__ResponseHeader header = message_header(front, large->place.revision);
    Etcdserverpb__WatchResponse response = response_of(large, &header);
    large->measured = true;
    if (large->size == 0)
        return;
    size_t size = protobuf_c_message_get_packed_size(&response.base);
    uint8_t *at = arena_alloc(&front->reply, size);
    (void)protobuf_c_message_pack(&response.base, at);
    if (!call_begin_message(call, size + large->size))
        return;
    call_write(call, bytes_of(at, size));
    large->place = (struct watch_place){.revision = large->place.revision};
}

static void write_events(struct watch_large *large, struct call *call,
                         const struct watch_batch *batch)
{
    struct front *front = call->front;
    struct watch_events *events = &etcd_of(front)->watch_events;
    if (!watch_events_hold(events, batch)) {
        call_fail(call, failure_answer_too_large);
        return;
    }
    struct bytes encoded = watch_events_encoded(events, 0, events->count);
    etcd_of(front)->events += events->count;
    if (!large->fragment) {
        if (encoded.size > large->size || (large->place.done && encoded.size < large->size))
            call_fail(call, failure_not_taken); /* cannot be: the revision is the same */
        large->size -= encoded.size;
        call_write(call, encoded);
        return;
    }
    Etcdserverpb__ResponseHeader header = message_header(front, large->place.revision);
    Etcdserverpb__WatchResponse response = response_of(large, &header);
    response.fragment = !large->place.done;
    large->size += encoded.size;
    if (encoded.size > 0 || (large->place.done && large->size > 0))
        call_send_with(call, &response.base, encoded);
}

void watch_large_go_on(struct watch_large *large, struct call *call)
{
    struct front *front = call->front;
    struct watch_batch batch;
    uint64_t bytes_max = large->measured ? ANSWER_PIECE : UINT64_MAX;
    arena_reset(&front->reply);
    if (watch_part(front_store(front), large->watcher, &large->place, &front->reply, bytes_max,
                   &batch) == WATCH_COMPACTED) {
        call_fail(call, failure_not_taken); /* in the middle of a message; the client asks again */
        return;
    }
    if (large->measured)
        write_events(large, call, &batch);
    else
        large->size += watch_events_size(&batch);
    if (large->place.done && !large->measured)
        begin_message(large, call);
    if (large->place.done && large->measured) {
        watch_pass(large->watcher, large->place.revision);
        large->watcher = NULL;
    }
}
