/* Sessions and streams: the protocol-neutral state of a connection and its calls on the I/O thread.
 */
#include "front/server/call.h"

#include <openssl/crypto.h>

#define CALLS_FREE_MAX 1024U
#define SUBJECT_MAX 4096
#define CERTIFIED_MAX 256 /* the longest user name in a certificate, plus one */

/* --- Sessions ---------------------------------------------------------------------------------*/

static struct bytes copy_of(const struct front_session *session, const struct text *text)
{
    return bytes_copy(mem_alloc(session->io->mem, text->size), bytes_of(text->data, text->size));
}

/* Copies the names of a verified client certificate, if there is one. */
static void take_names(struct front_session *session, bool with_subject)
{
    const struct net_stream *stream = &session->socket->stream;
    char buffers[2][SUBJECT_MAX];
    struct text name = text_of(buffers[0], CERTIFIED_MAX);
    if (net_stream_name(stream, &name))
        session->certified = copy_of(session, &name);
    struct text java = text_of(buffers[0], SUBJECT_MAX);
    struct text openssl = text_of(buffers[1], SUBJECT_MAX);
    if (with_subject && net_stream_subject(stream, &java, &openssl)) {
        session->subject = copy_of(session, &java);
        session->openssl_subject = copy_of(session, &openssl);
    }
}

struct front_session *front_session_open(struct front_socket *socket, bool with_subject)
{
    const struct front_api *api = socket->io->front->config.api;
    struct front_session *session = mem_zero(socket->io->mem, sizeof *session);
    session->socket = socket;
    session->io = socket->io;
    session->errors = socket->protocol->errors;
    if (session->errors == NULL)
        session->errors = api != NULL ? api->errors : &generic_errors;
    take_names(session, with_subject);
    session->secure = socket->stream.secure != NULL;
    session->host = host_hold(socket->host);
    session->of_operator = socket->of_operator;
    session->of_status = socket->of_status;
    session->holds = 1;
    list_init(&session->streams);
    list_init(&session->blocked);
    list_init(&session->reading);
    struct text remote = text_of(session->remote, sizeof session->remote);
    session->remote_port = net_stream_peer(&socket->stream, &remote);
    session->number =
        1 + atomic_fetch_add_explicit(&socket->io->front->sessions_opened, 1, memory_order_relaxed);
    session->host_hash = hash_bytes(0, bytes_text(session->remote));
    return session;
}

static void session_drop(struct front_session *session)
{
    ensure(session->holds > 0);
    if (--session->holds > 0)
        return;
    mem_free(session->io->mem, (void *)(uintptr_t)session->certified.data, session->certified.size);
    mem_free(session->io->mem, (void *)(uintptr_t)session->subject.data, session->subject.size);
    mem_free(session->io->mem, (void *)(uintptr_t)session->openssl_subject.data,
             session->openssl_subject.size);
    host_drop(session->host);
    mem_free(session->io->mem, session, sizeof *session);
}

void front_session_close(struct front_session *session)
{
    struct front_socket *socket = session->socket;
    list_each (at, &session->streams) {
        stream_gone(container_of(at, struct stream, link));
    }
    socket->transport->close(socket);
    front_session_unblock(session);
    session->socket = NULL;
    session_drop(session);
}

void front_session_hang_up(struct front_session *session)
{
    if (session->hung_up_ms == 0)
        session->hung_up_ms = pause_now_ms();
}

void front_session_block(struct front_session *session, size_t size)
{
    ensure(!session->write_blocked && size > 0);
    session->write_blocked = true;
    session->holds++;
    session->io->blocks++;
    io_emit(session->io, EVENT_BLOCKED, session, bytes_of(&size, sizeof size));
}

void front_session_unblock(struct front_session *session)
{
    if (!session->write_blocked)
        return;
    session->write_blocked = false;
    io_emit(session->io, EVENT_UNBLOCKED, session, BYTES_EMPTY);
}

void front_session_release_write(struct front_session *session)
{
    struct io_thread *io = session->io;
    io->blocks--;
    session_drop(session);
    io_check_end(io);
}

void front_session_evict(struct front_session *session)
{
    struct front_socket *socket = session->socket;
    if (socket == NULL)
        return;
    limit_log_socket(socket, LIMIT_OUTPUT, "");
    net_stream_discard_on_close(&socket->stream);
    socket->aborted = true;
    front_socket_touch(socket);
}

/* --- Opening a stream -------------------------------------------------------------------------*/

static struct call *block_take(struct io_thread *io, const struct stream_ops *ops)
{
    io->blocks++;
    if (!ops->recycled || list_empty(&io->calls_free))
        return mem_alloc(io->mem, ops->size);
    struct stream *stream = container_of(io->calls_free.next, struct stream, link);
    ensure(stream->ops == ops);
    list_remove(&stream->link);
    io->calls_free_count--;
    return container_of(stream, struct call, stream);
}

static void block_release(struct io_thread *io, struct call *call)
{
    io->blocks--;
    if (!call->stream.ops->recycled || io->closing || io->calls_free_count >= CALLS_FREE_MAX) {
        mem_free(io->mem, call, call->stream.ops->size);
        return;
    }
    list_push(&io->calls_free, &call->stream.link);
    io->calls_free_count++;
}

struct stream *stream_new(struct front_session *session, const struct stream_ops *ops)
{
    struct io_thread *io = session->io;
    struct call *call = block_take(io, ops);
    call_init(call, io->front);
    memset(call + 1, 0, ops->size - sizeof *call);
    struct stream *stream = &call->stream;
    stream->session = session;
    stream->ops = ops;
    stream->began_ns = uv_hrtime();
    stream->arrived_ms = session->heard_ms;
    list_init(&stream->woken);
    list_init(&stream->half_sent);
    list_push(&session->streams, &stream->link);
    timer_init(&stream->deadline, NULL);
    buffer_init(&stream->output, io->mem, INT32_MAX);
    buffer_init(&stream->token, io->mem, INT32_MAX);
    buffer_init(&stream->scope, io->mem, FENCE_PREFIX_MAX);
    session->holds++;
    host_add(session->host, RESOURCE_CALLS, 1);
    return stream;
}

void stream_emit(struct stream *stream, enum io_event event, struct bytes bytes)
{
    stream->known = true;
    io_emit(stream->session->io, event, container_of(stream, struct call, stream), bytes);
}

void stream_wake(struct stream *stream)
{
    if (!list_empty(&stream->woken))
        return;
    list_push(&stream->session->io->woken, &stream->woken);
    io_wake(stream->session->io);
}

/* --- Tokens -----------------------------------------------------------------------------------*/

/* A token of the usual size is part of the fixed cost of a call. It does not count against the
 * input budget, and is not rejected when others have used that up. */
static size_t token_weight(size_t size)
{
    return size > 1024 ? size : 0;
}

static void token_count(struct stream *stream, size_t new_size)
{
    size_t more = token_weight(new_size);
    size_t less = token_weight(stream->token.size);
    if (more != less)
        (void)input_hold(stream->session, more, less);
}

static void token_release(struct stream *stream)
{
    if (stream->token.data != NULL)
        OPENSSL_cleanse(stream->token.data, stream->token.capacity);
    token_count(stream, 0);
    buffer_release(&stream->token);
}

void stream_set_token(struct stream *stream, struct bytes token)
{
    ensure(!stream->known);
    token_count(stream, token.size);
    buffer_clear(&stream->token);
    buffer_append(&stream->token, token);
}

bool stream_admit_token(struct stream *stream)
{
    if (token_weight(stream->token.size) == 0 || !input_full(stream->session))
        return true;
    limit_log_socket(stream->session->socket, LIMIT_INPUT_SHARE, "");
    stream_fault(stream, FAULT_OVERLOADED);
    token_release(stream);
    return false;
}

/* --- Output -----------------------------------------------------------------------------------*/

void stream_output_taken(struct stream *stream, size_t size)
{
    stream->output_sent += size;
    if (stream->output_sent < stream->output.size) {
        list_move(&stream->session->io->half_sent, &stream->half_sent);
    } else {
        stream->output_sent = 0;
        buffer_release(&stream->output); /* thousands of streams may be idle */
        if (stream->finished && size <= OUTPUT_TINY)
            return; /* EVENT_GONE returns it, which saves most calls an event */
    }
    if (size > 0 && !stream->own_output)
        stream_emit(stream, EVENT_TAKEN, bytes_of(&size, sizeof size));
}

void streams_shrink(struct io_thread *io)
{
    list_each (at, &io->half_sent) {
        struct stream *stream = container_of(at, struct stream, half_sent);
        struct buffer old = stream->output;
        list_remove(at);
        if (stream->output_sent <= old.size / 2)
            continue;
        struct bytes unsent = stream_unsent(stream);
        buffer_init(&stream->output, old.mem, old.limit);
        buffer_append(&stream->output, unsent);
        stream->output_sent = 0;
        buffer_release(&old);
    }
}

uint8_t *stream_extend(struct stream *stream, size_t size)
{
    struct buffer *output = &stream->output;
    if (stream->output_sent > output->size / 2 || size > output->limit - output->size) {
        buffer_consume(output, stream->output_sent);
        stream->output_sent = 0;
    }
    return buffer_extend(output, size);
}

void stream_output_add(struct stream *stream, struct bytes bytes)
{
    stream->own_output = true;
    buffer_append(&stream->output, bytes);
}

static void receive_output(struct stream *stream, struct bytes bytes, bool packed)
{
    size_t size = packed ? packed_full_size(bytes) : bytes.size;
    if (stream->finished)
        return; /* EVENT_GONE returns its credit */
    uint8_t *at = stream_extend(stream, size);
    ensure(at != NULL); /* the core has checked for capacity */
    if (!packed)
        memcpy(at, bytes.data, size);
    else if (!packed_expand(stream, bytes, at))
        return;
    stream->ops->push(stream);
}

/* --- Ending a stream --------------------------------------------------------------------------*/

static void count_end(struct stream *stream, enum grpc_code code)
{
    struct io_thread *io = stream->session->io;
    uint64_t took = uv_hrtime() - stream->began_ns;
    unsigned bucket = 0;
    while (bucket + 1 < HISTOGRAM_BUCKETS && took >= (uint64_t)SHORT_FIRST_NS << bucket)
        bucket++;
    io_count(io, stream->method, METHOD_HANDLED + (unsigned)code, 1);
    io_count(io, stream->method, METHOD_TOOK + bucket, 1);
    io_count(io, stream->method, METHOD_TOOK_NS, took);
}

static void stream_finish(struct stream *stream, enum grpc_code code, struct bytes text)
{
    if (stream->finished)
        return;
    stream->finished = true;
    stream->code = code;
    count_end(stream, code);
    timer_clear(&stream->session->io->timers, &stream->deadline);
    if (text.size > 0) {
        stream->text = blob_new(stream->session->io->mem, text.size + 1);
        memcpy(stream->text->data, text.data, text.size);
        stream->text->data[text.size] = '\0';
    }
    stream->ops->push(stream);
}

void stream_fail(struct stream *stream, struct failure failure)
{
    if (stream->finished)
        return;
    stream->abandoned = true;
    stream_finish(stream, failure.code, bytes_text(failure.text));
    if (stream->known)
        stream_emit(stream, EVENT_CANCELLED, BYTES_EMPTY);
}

void stream_fault(struct stream *stream, enum fault fault)
{
    stream_fail(stream, *stream->session->errors->faults[fault]);
}

static void stream_release(struct stream *stream)
{
    struct front_session *session = stream->session;
    struct io_thread *io = session->io;
    ensure(stream->gone);
    token_release(stream);
    buffer_release(&stream->scope);
    blob_drop(stream->text);
    block_release(io, container_of(stream, struct call, stream));
    session_drop(session);
    io_check_end(io);
}

void stream_gone(struct stream *stream)
{
    struct io_thread *io = stream->session->io;
    timer_clear(&io->timers, &stream->deadline);
    stream->ops->close(stream);
    buffer_release(&stream->output);
    stream->output_sent = 0;
    list_remove(&stream->woken);
    list_remove(&stream->half_sent);
    list_remove(&stream->link);
    host_subtract(stream->session->host, RESOURCE_CALLS, 1);
    if (!stream->finished)
        count_end(stream, GRPC_CANCELED);
    atomic_store_explicit(&stream->abandoned, true, memory_order_relaxed);
    stream->gone = true;
    stream->finished = true;
    if (stream->known)
        stream_emit(stream, EVENT_GONE, BYTES_EMPTY);
    else
        stream_release(stream);
}

void stream_run_action(struct stream *stream, const struct mail *action, struct bytes bytes)
{
    switch ((enum io_action)action->kind) {
    case ACTION_OUTPUT:
    case ACTION_PACKED:
        receive_output(stream, bytes, action->kind == ACTION_PACKED);
        break;
    case ACTION_METADATA:
        if (!stream->finished)
            stream->ops->metadata(stream, bytes);
        break;
    case ACTION_FINISH:
        stream_finish(stream, (enum grpc_code)action->code, bytes);
        break;
    case ACTION_NEXT:
        stream->held = false;
        stream->burst = stream->method->bursts ? METHOD_BURST_MAX - 1 : 0;
        if (!stream->finished)
            stream->ops->next(stream);
        break;
    case ACTION_PING:
        if (!stream->finished && stream->ops->ping != NULL)
            stream->ops->ping(stream);
        else if (!stream->finished)
            stream_emit(stream, EVENT_ALIVE, BYTES_EMPTY);
        break;
    case ACTION_PROBE:
        if (!stream->gone && net_stream_delivering(&stream->session->socket->stream))
            stream_emit(stream, EVENT_DELIVERING, BYTES_EMPTY);
        break;
    case ACTION_RELEASED:
        stream_release(stream);
        break;
    default:
        panic("unknown order for a call");
    }
}
