/* Notices pauses, dates the input that has waited through them, and finds the late writes
 * (pause.h). */
#include "front/server/call.h"

#include <time.h>

/* An idle thread reads the clock this often, so that a longer gap can only be a pause. */
constexpr uint64_t TICK_MS = 250;
/* Shorter stalls are normal on a busy machine, and change nothing. */
constexpr uint64_t PAUSE_MIN_MS = 1000;
/* After a shorter pause, a request counts as no older than the kernel can prove. */
constexpr uint64_t PAUSE_LONG_MS = 2000;
/* A client that keeps its socket full must not be held for ever. */
constexpr uint64_t SETTLE_MAX_MS = 2000;
/* With this much unread input, the kernel may have made the client wait. */
constexpr size_t FULL_BYTES = (size_t)32 * 1024;

const struct failure failure_paused = {GRPC_UNAVAILABLE, GRPC_MEMBER_PAUSED};

uint64_t pause_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / MILLISECOND;
}

/* --- Dating input ------------------------------------------------------------------------------*/

static uint32_t listeners_count(const struct io_thread *io)
{
    const struct front *front = io->front;
    return io == &front->core && front->listeners != nullptr ? front->config.listen_urls_count : 0;
}

static void note_waited(struct front_socket *socket, struct waited waited)
{
    socket->waited = waited;
    socket->hung_up |= net_stream_hung_up(&socket->stream);
    list_move(&socket->io->pauses.sockets, &socket->unsettled);
    socket->io->pauses.settling = true;
    io_wake(socket->io);
}

static uint64_t newest_input_ms(const struct front_socket *socket, uint64_t otherwise_ms)
{
    uint64_t silent_ms;
    if (!net_stream_silence(&socket->stream, &silent_ms))
        return otherwise_ms;
    uint64_t now = pause_now_ms();
    return now > silent_ms ? now - silent_ms : 1;
}

static void date_socket(struct front_socket *socket, size_t unread)
{
    const struct pauses *pauses = &socket->io->pauses;
    bool is_long = pauses->ended_ms - pauses->began_ms >= PAUSE_LONG_MS;
    uint64_t newest_ms = newest_input_ms(socket, is_long ? pauses->began_ms : pauses->ended_ms);
    uint64_t oldest_ms = is_long ? min_u64(pauses->began_ms, newest_ms) : newest_ms;
    if (socket->waited.oldest_ms != 0) /* it has not been read since an earlier pause */
        oldest_ms = min_u64(oldest_ms, socket->waited.oldest_ms);
    note_waited(socket, (struct waited){oldest_ms, newest_ms, .was_full = unread >= FULL_BYTES});
}

/* Of each socket, this also asks whether its client has gone. That news comes behind the requests,
 * so a read would show it too late. */
static void survey(struct io_thread *io, const struct front_socket *reading, size_t size)
{
    list_each (at, &io->sockets) {
        struct front_socket *socket = container_of(at, struct front_socket, link);
        if (socket->closing || socket->stream.detached)
            continue;
        size_t unread = net_stream_unread(&socket->stream) + (socket == reading ? size : 0);
        if (unread > 0)
            date_socket(socket, unread);
        else
            socket->hung_up |= net_stream_hung_up(&socket->stream);
        if (socket->hung_up && socket->session != nullptr)
            front_session_hang_up(socket->session);
    }
    for (uint32_t i = 0; i < listeners_count(io); i++)
        io->front->listeners[i].unsettled = true;
    io->pauses.settling = true;
    io_wake(io);
}

/* Returns the time. If `size` bytes have just left the kernel, `reading` is their socket. */
static uint64_t look_while(struct io_thread *io, const struct front_socket *reading, size_t size)
{
    struct pauses *pauses = &io->pauses;
    uint64_t before = pauses->awake_ms;
    uint64_t now = pauses->awake_ms = pause_now_ms();
    if (now - before < PAUSE_MIN_MS + TICK_MS)
        return now;
    pauses->began_ms = before;
    pauses->ended_ms = now;
    survey(io, reading, size);
    return now;
}

static uint64_t look(struct io_thread *io)
{
    return look_while(io, nullptr, 0);
}

static void on_tick(struct timer *timer)
{
    struct io_thread *io = container_of(timer, struct io_thread, pause_timer);
    (void)look(io);
    timer_set(&io->timers, timer, TICK_MS);
}

void pauses_open(struct io_thread *io)
{
    io->pauses.awake_ms = pause_now_ms();
    list_init(&io->pauses.sockets);
    timer_init(&io->pause_timer, on_tick);
    timer_set(&io->timers, &io->pause_timer, TICK_MS);
}

uint64_t pause_date_input(struct front_socket *socket, size_t size)
{
    uint64_t now = look_while(socket->io, socket, size);
    struct waited *waited = &socket->waited;
    if (waited->oldest_ms == 0)
        return now;
    if (!waited->was_full) /* what has arrived since the pause was also sent since */
        waited->newest_ms = newest_input_ms(socket, waited->newest_ms);
    return waited->newest_ms;
}

/* A TLS client cannot have sent a request before it was accepted. */
void pause_date_accepted(struct front_socket *socket, const struct front_listener *listener)
{
    (void)look(socket->io);
    size_t unread = listener->unsettled && listener->plain ? net_stream_unread(&socket->stream) : 0;
    if (unread > 0)
        date_socket(socket, unread);
}

void pause_adopt(struct front_socket *socket, struct waited waited)
{
    (void)look(socket->io);
    if (waited.oldest_ms != 0)
        note_waited(socket, waited);
}

/* --- Holding calls -----------------------------------------------------------------------------*/

void pause_hold(struct stream *stream)
{
    const struct front_socket *socket = stream->session->socket;
    if (socket->waited.oldest_ms == 0)
        return;
    stream->held = stream->unsettled = true;
    stream->arrived_ms = socket->waited.oldest_ms;
}

/* The newest byte belongs to the newest request, so a client that sends one just as the pause ends
 * is served. */
static void release_streams(struct front_socket *socket)
{
    const struct list *streams = &socket->session->streams;
    list_each (at, &socket->session->streams) {
        struct stream *stream = container_of(at, struct stream, link);
        if (!stream->unsettled)
            continue;
        if (at == streams->prev && !stream->taken)
            stream->arrived_ms = socket->waited.newest_ms;
        stream->held = stream->unsettled = false;
        if (!stream->finished)
            stream->ops->next(stream);
    }
}

void pauses_settle(struct io_thread *io)
{
    if (!io->pauses.settling)
        return;
    uint64_t now = look(io);
    bool may_wait =
        now < max_u64(io->pauses.ended_ms, io->front->core.pauses.ended_ms) + SETTLE_MAX_MS;
    list_each (at, &io->pauses.sockets) {
        struct front_socket *socket = container_of(at, struct front_socket, unsettled);
        if (may_wait && net_stream_unread(&socket->stream) > 0)
            continue;
        if (socket->session != nullptr)
            release_streams(socket);
        list_remove(&socket->unsettled);
        socket->waited = (struct waited){0};
    }
    io->pauses.settling = !list_empty(&io->pauses.sockets);
    for (uint32_t i = 0; i < listeners_count(io); i++) {
        struct front_listener *listener = &io->front->listeners[i];
        listener->unsettled = listener->unsettled && listener->open && may_wait &&
                              (listener->paused || net_listener_has_queue(&listener->handle));
        io->pauses.settling |= listener->unsettled;
    }
}

/* --- The decision, on the core thread ----------------------------------------------------------*/

/* A connection that is one call has its requests in order. They share the date of its newest
 * input, so that a pipeline is refused whole or not at all. */
static uint64_t arrival_of(const struct call *call)
{
    return call_method(call)->raw ? call->stream.session->heard_ms : call->stream.arrived_ms;
}

static bool late_after(const struct pauses *pauses, const struct call *call, uint64_t now,
                       uint64_t patience_ms)
{
    uint64_t arrived_ms = arrival_of(call);
    uint64_t ended_ms = pauses->ended_ms;
    if (arrived_ms > ended_ms)
        return false;
    uint64_t began_ms =
        min_u64(pauses->began_ms, ended_ms); /* another thread may be setting both */
    /* A client that stopped sending before the pause, as netcat does, is waiting for its answer. */
    bool given_up = call->stream.abandoned || call->stream.session->hung_up_ms > began_ms;
    if (given_up)
        return true;
    if (call->stream.timeout_ms != 0)
        return now >= arrived_ms + call->stream.timeout_ms;
    /* A request may have waited on purpose before, as behind a blocking read. */
    return ended_ms - max_u64(arrived_ms, began_ms) >= patience_ms;
}

static void log_pause(struct front *front, const struct pauses *pauses)
{
    char fields[48];
    uint64_t ended_ms = pauses->ended_ms;
    if (ended_ms <= front->core.pauses.logged_ms + PAUSE_MIN_MS) /* each thread notices it */
        return;
    front->core.pauses.logged_ms = ended_ms;
    snprintf(fields, sizeof fields, ",\"pause-ms\":%" PRIu64,
             ended_ms - min_u64(pauses->began_ms, ended_ms));
    front_log(front, LOG_WARN,
              "this process was paused, and refuses the writes that may have waited past their "
              "deadline; check the machine for swapping or a lack of CPU time",
              fields);
}

bool call_is_late(struct call *call, uint64_t patience_ms)
{
    struct io_thread *core = &call->front->core;
    uint64_t now = look(core);
    const struct pauses *own = &call->stream.session->io->pauses;
    bool after_core = late_after(&core->pauses, call, now, patience_ms);
    if (!after_core && !late_after(own, call, now, patience_ms))
        return false;
    log_pause(call->front, after_core ? &core->pauses : own);
    return true;
}

bool call_require_timely(struct call *call)
{
    /* After its first write, a call can no longer say that nothing was changed. */
    if (call->written || !call_is_late(call, PAUSE_PATIENCE_MS))
        return true;
    call_fail(call, failure_paused);
    return false;
}
