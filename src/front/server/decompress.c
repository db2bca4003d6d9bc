/* Compressed requests. They are decompressed on the core thread, one at a time, so that no queue
 * between threads holds more than clients have sent.
 *
 * 2 KB can expand to 2 MiB before the client is authenticated. So each loop iteration decompresses
 * a bounded amount. Further messages wait in order of arrival, and count against the input budget.
 * A call has at most one waiting message, because it asks for the next only after handling it. */
#include "front/server/call.h"

/* The message that crosses this bound is finished, so a message of any allowed size gets through.
 */
#define ITERATION_BYTES_MAX ((size_t)16 * 1024 * 1024)

static bool may_proceed(struct call *call)
{
    return !call->finished && call_passes(call, access_method(call));
}

static void decompress_now(struct call *call, struct bytes compressed)
{
    struct front *front = call->front;
    struct front_session *session = call->stream.session;
    struct buffer message;
    buffer_init(&message, front->mem, front->config.request_bytes_max + FRONT_MESSAGE_SLACK);
    bool valid = call->stream.ops->decompress(call, compressed, &message);
    front->decompressed_bytes += message.failed ? message.limit : message.size;
    if (valid) {
        (void)input_hold(session, message.size, 0);
        call_message(call, buffer_bytes(&message));
        (void)input_hold(session, 0, message.size);
    }
    buffer_release(&message);
}

static void defer(struct call *call, struct bytes compressed)
{
    struct front_session *session = call->stream.session;
    ensure(call->compressed == NULL);
    (void)input_hold(session, compressed.size, 0);
    call->compressed = blob_copy(call->front->mem, compressed);
    list_push(&call->front->deferred, &call->deferred);
    front_wake(call->front);
    if (!input_admits(session, compressed.size)) {
        decompress_cancel(call);
        call_log_limit(call, LIMIT_INPUT_SHARE);
        call_fault(call, FAULT_OVERLOADED);
    }
}

/* The caller drops the message. */
static struct blob *take_deferred(struct call *call)
{
    struct blob *compressed = call->compressed;
    ensure(compressed != NULL);
    call->compressed = NULL;
    list_remove(&call->deferred);
    (void)input_hold(call->stream.session, 0, compressed->size);
    return compressed;
}

void decompress_message(struct call *call, struct bytes compressed)
{
    if (!may_proceed(call))
        return;
    if (call->front->decompressed_bytes < ITERATION_BYTES_MAX)
        decompress_now(call, compressed);
    else
        defer(call, compressed);
}

void decompress_cancel(struct call *call)
{
    if (call->compressed != NULL)
        blob_drop(take_deferred(call));
}

void decompress_resume(struct front *front)
{
    front->decompressed_bytes = 0;
    while (!list_empty(&front->deferred) && front->decompressed_bytes < ITERATION_BYTES_MAX) {
        struct call *call = container_of(front->deferred.next, struct call, deferred);
        struct blob *compressed = take_deferred(call);
        if (may_proceed(call))
            decompress_now(call, bytes_of(compressed->data, compressed->size));
        blob_drop(compressed);
    }
}
