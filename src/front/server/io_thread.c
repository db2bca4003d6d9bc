/* The client server's I/O threads (io_thread.h): their timers, the mailboxes that carry messages to
 * and from the core thread, and their startup and shutdown. */
#include "front/server/output.h"

#include <pthread.h>

static bool is_first(const struct io_thread *io)
{
    return io == &io->front->core;
}

/* --- Timers ----------------------------------------------------------------------------------- */

/* The loop's timer only moves earlier. A cleared deadline costs one idle wake-up, which is cheaper
 * than re-arming the timer for every call that ends in time. */

static void timers_arm(struct timers *timers);

static void on_timer(uv_timer_t *handle)
{
    struct timers *timers = container_of(handle, struct timers, handle);
    uint64_t now = uv_now(handle->loop);
    timers->armed_ms = 0;
    struct heap_item *top;
    while ((top = heap_top(&timers->heap)) != NULL && top->key <= now) {
        heap_remove(&timers->heap, top);
        struct timer *timer = (struct timer *)top;
        timer->fire(timer);
    }
    timers_arm(timers);
}

static void timers_arm(struct timers *timers)
{
    struct heap_item *top = heap_top(&timers->heap);
    if (top == NULL || (timers->armed_ms != 0 && timers->armed_ms <= top->key))
        return;
    uint64_t now = uv_now(timers->handle.loop);
    timers->armed_ms = top->key > now ? top->key : now + 1;
    (void)uv_timer_start(&timers->handle, on_timer, timers->armed_ms - now, 0);
}

void timers_init(struct timers *timers, uv_loop_t *loop, struct mem *mem)
{
    heap_init(&timers->heap, mem);
    timers->armed_ms = 0;
    timers->count = 0;
    (void)uv_timer_init(loop, &timers->handle);
}

void timer_init(struct timer *timer, void (*fire)(struct timer *timer))
{
    heap_item_init(&timer->item);
    timer->fire = fire;
}

void timer_set(struct timers *timers, struct timer *timer, uint64_t after_ms)
{
    /* The loop's time is rounded down and dates from the start of the iteration. A deadline based
     * on it would be early, so this one starts from the exact time, rounded up. */
    uint64_t now_ms = uv_hrtime() / MILLISECOND + 1;
    uint64_t deadline;
    if (__builtin_add_overflow(after_ms > 0 ? now_ms : uv_now(timers->handle.loop), after_ms,
                               &deadline))
        deadline = UINT64_MAX;
    heap_set(&timers->heap, &timer->item, deadline, ++timers->count);
    timers_arm(timers);
}

void timer_clear(struct timers *timers, struct timer *timer)
{
    if (heap_contains(&timer->item))
        heap_remove(&timers->heap, &timer->item);
}

/* --- Mailboxes ---------------------------------------------------------------------------------*/

/* A mailbox has two buffers that are swapped: one is filled while the other is read. Each message
 * is followed by its bytes and by padding. */

#define MAIL_ALIGN ((size_t)16)
#define KEPT_BYTES ((size_t)1024 * 1024) /* a larger buffer is freed after it is read */

static void mailbox_init(struct mailbox *box, const struct mem *mem)
{
    box->mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    box->read = 0;
    box->mem = (struct mem){.resize = mem->resize};
    buffer_init(&box->waiting, &box->mem, SIZE_MAX / 2);
    buffer_init(&box->opened, &box->mem, SIZE_MAX / 2);
}

static void mailbox_release(struct mailbox *box)
{
    buffer_release(&box->waiting);
    buffer_release(&box->opened);
    uv_mutex_destroy(&box->mutex);
}

static size_t mail_size(size_t bytes)
{
    return (sizeof(struct mail) + bytes + MAIL_ALIGN - 1) & ~(MAIL_ALIGN - 1);
}

/* Returns how many bytes wait, this message included. */
static size_t mailbox_post(struct mailbox *box, const struct mail *mail, struct bytes bytes)
{
    uv_mutex_lock(&box->mutex);
    struct mail *at = (struct mail *)(void *)buffer_extend(&box->waiting, mail_size(bytes.size));
    *at = *mail;
    at->size = (uint32_t)bytes.size;
    (void)bytes_copy(at + 1, bytes);
    size_t waiting = box->waiting.size;
    uv_mutex_unlock(&box->mutex);
    return waiting;
}

/* Returns the number of bytes read. Messages that are posted meanwhile wait for a later call. If
 * `read` returns false, this returns 0, and the next call continues after that message. */
static size_t mailbox_drain(struct mailbox *box,
                            bool (*read)(void *owner, const struct mail *mail, struct bytes bytes),
                            void *owner)
{
    if (box->read == 0) {
        uv_mutex_lock(&box->mutex);
        struct buffer empty = box->opened;
        box->opened = box->waiting;
        box->waiting = empty;
        uv_mutex_unlock(&box->mutex);
    }
    size_t size = box->opened.size;
    while (box->read < size) {
        const struct mail *mail = (const struct mail *)(void *)(box->opened.data + box->read);
        box->read += mail_size(mail->size);
        if (!read(owner, mail, bytes_of(mail + 1, mail->size)))
            return 0;
    }
    box->read = 0;
    uv_mutex_lock(&box->mutex);
    if (box->opened.capacity > KEPT_BYTES)
        buffer_release(&box->opened);
    buffer_clear(&box->opened);
    uv_mutex_unlock(&box->mutex);
    return size;
}

/* --- Events and actions ----------------------------------------------------------------------- */

/* Events and actions are function calls on the first I/O thread, and messages on the others. The
 * receiver is signalled once, at the end of the loop iteration. */

/* An I/O thread stops reading while this many bytes of its events wait for the core. */
#define EVENTS_BYTES_MAX ((size_t)16 * 1024 * 1024)
/* Beyond this many bytes of actions, work that can wait does so, or it would delay all others. */
#define ACTIONS_BYTES_HIGH ((size_t)4 * 1024 * 1024)
/* After this much packed output, it serves its sockets before it reads further actions. */
#define EXPANDED_BYTES_MAX ((size_t)2 * 1024 * 1024)

static void io_read(struct io_thread *io, bool on)
{
    io->waiting = !on;
    list_each (at, &io->sockets)
        front_socket_read(container_of(at, struct front_socket, link), on);
}

static bool read_event(void *owner, const struct mail *mail, struct bytes bytes);

void io_emit(struct io_thread *io, enum io_event event, void *about, struct bytes bytes)
{
    struct mail mail = {.about = about, .kind = (uint8_t)event};
    if (io->posts)
        io_post(io, &mail, bytes);
    else if (event <= EVENT_GONE)
        call_on_event(about, event, bytes);
    else
        (void)read_event(io, &mail, bytes);
}

void io_post(struct io_thread *io, const struct mail *mail, struct bytes bytes)
{
    size_t waiting = mailbox_post(&io->events, mail, bytes);
    if (!io->events_posted) {
        io->events_posted = true;
        io_wake(io);
    }
    if (waiting > EVENTS_BYTES_MAX && !io->waiting)
        io_read(io, false);
}

static void io_adopt(struct io_thread *io, struct front_protocol *protocol, struct bytes bytes)
{
    struct adoption adoption;
    memcpy(&adoption, bytes.data, sizeof adoption);
    if (io->closing)
        net_handoff_close(&adoption.handoff);
    else
        front_socket_adopt(io, &adoption, protocol, bytes_from(bytes, sizeof adoption));
}

static void close_revoked(struct io_thread *io)
{
    list_each (at, &io->sockets) {
        struct front_socket *socket = container_of(at, struct front_socket, link);
        if (socket->closing || !net_stream_is_revoked(&socket->stream))
            continue;
        socket->aborted = true;
        front_socket_touch(socket);
    }
}

static bool read_action(void *owner, const struct mail *action, struct bytes bytes)
{
    struct io_thread *io = owner;
    switch ((enum io_action)action->kind) {
    case ACTION_ADOPT:
        io_adopt(io, action->about, bytes);
        break;
    case ACTION_EVICT:
        front_session_evict(action->about);
        break;
    case ACTION_UNBLOCKED:
        front_session_release_write(action->about);
        break;
    case ACTION_STOP:
        io_stop(io);
        break;
    case ACTION_CLOSE:
        io_flush(io); /* send the responses that are ready */
        io_close(io);
        break;
    case ACTION_CHECK_CRL:
        close_revoked(io);
        break;
    case ACTION_MARK:
        io_emit(io, EVENT_CAUGHT_UP, NULL, BYTES_EMPTY);
        break;
    case ACTION_RESUME_READS:
        io_read(io, true);
        break;
    default:
        stream_run_action(&((struct call *)action->about)->stream, action, bytes);
        break;
    }
    return io->expanded_bytes < EXPANDED_BYTES_MAX;
}

void io_read_actions(struct io_thread *io)
{
    bool resumed = io->actions.read > 0;
    io->expanded_bytes = 0;
    (void)mailbox_drain(&io->actions, read_action, io);
    /* A resumed read has used up the signal for newer actions. */
    if ((resumed || io->actions.read > 0) && !io->ending)
        (void)uv_async_send(&io->wake);
}

/* --- On the core ------------------------------------------------------------------------------*/

void io_send_action(struct io_thread *io, const struct mail *action, struct bytes bytes)
{
    if (!io->posts) {
        if (action->kind <= ACTION_RELEASED)
            stream_run_action(&((struct call *)action->about)->stream, action, bytes);
        else
            (void)read_action(io, action, bytes);
        return;
    }
    if (mailbox_post(&io->actions, action, bytes) > ACTIONS_BYTES_HIGH && !io->behind) {
        io->behind = true;
        (void)mailbox_post(&io->actions, &(struct mail){.kind = ACTION_MARK}, BYTES_EMPTY);
    }
    io->actions_posted = true;
    front_wake(io->front);
}

void io_signal(struct io_thread *io)
{
    if (!io->actions_posted)
        return;
    io->actions_posted = false;
    (void)uv_async_send(&io->wake);
}

static void on_caught_up(struct io_thread *io)
{
    io->behind = false;
    list_splice(&io->front->woken, &io->postponed);
    front_wake(io->front);
}

static bool read_event(void *owner, const struct mail *mail, struct bytes bytes)
{
    struct io_thread *io = owner;
    if (mail->kind == EVENT_THREAD_ENDED)
        front_io_ended(io->front, io);
    else if (mail->kind == EVENT_CAUGHT_UP)
        on_caught_up(io);
    else if (mail->kind == EVENT_BLOCKED)
        output_blocked(mail->about, io_event_size(bytes));
    else if (mail->kind == EVENT_UNBLOCKED)
        output_blocked(mail->about, 0);
    else if (mail->kind == EVENT_LIMIT)
        limit_log_write(io->front, (enum limit)mail->code, (const char *)bytes.data);
    else
        call_on_event(mail->about, (enum io_event)mail->kind, bytes);
    return true;
}

void io_read_events(struct io_thread *io)
{
    if (mailbox_drain(&io->events, read_event, io) > EVENTS_BYTES_MAX && !io->ended)
        io_send_action(io, &(struct mail){.kind = ACTION_RESUME_READS}, BYTES_EMPTY);
}

/* --- The end of a loop iteration -------------------------------------------------------------- */

/* An idle handle keeps the loop from sleeping. The work is done in the prepare handle. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

void io_wake(struct io_thread *io)
{
    if (!io->ending)
        (void)uv_idle_start(&io->idle, on_idle);
}

void io_run_woken(struct io_thread *io)
{
    struct list woken;
    io->iteration++;
    pauses_settle(io);
    list_init(&woken);
    list_splice(&woken, &io->woken);
    while (!list_empty(&woken)) {
        struct stream *stream = container_of(woken.next, struct stream, woken);
        list_remove(&stream->woken);
        stream->ops->woken(stream);
    }
}

void io_flush(struct io_thread *io)
{
    struct list dirty;
    list_init(&dirty);
    list_splice(&dirty, &io->dirty);
    io->closes = 0;
    while (!list_empty(&dirty)) {
        struct front_socket *socket = container_of(dirty.next, struct front_socket, dirty);
        list_remove(&socket->dirty);
        front_socket_flush(socket);
    }
    if (io->events_posted) {
        io->events_posted = false;
        (void)uv_async_send(&io->front->wake);
    }
}

bool io_busy(const struct io_thread *io)
{
    return !list_empty(&io->woken) || !list_empty(&io->dirty);
}

static void on_prepare(uv_prepare_t *prepare)
{
    struct io_thread *io = prepare->data;
    if (is_first(io)) {
        front_end_iteration(io->front);
        return;
    }
    io_run_woken(io);
    io_flush(io);
    if (!io_busy(io))
        (void)uv_idle_stop(&io->idle);
}

/* libuv runs the newest check handle first, so this precedes the world's writes to the peers. A
 * lone client then does not wait for the commit notices. More sockets would delay the peers. */
static void on_check(uv_check_t *check)
{
    struct io_thread *io = check->data;
    if (io->dirty.next == io->dirty.prev)
        io_flush(io);
    for (uint32_t i = 0; i < io->front->threads_count; i++)
        io_signal(&io->front->threads[i]);
}

/* --- Startup ---------------------------------------------------------------------------------- */

void io_open(struct io_thread *io, struct front *front, uv_loop_t *loop, struct mem *mem)
{
    io->front = front;
    io->loop = loop;
    io->mem = mem;
    io->iteration = 1;
    net_loop_init(&io->net, loop, mem);
    list_init(&io->sockets);
    list_init(&io->dirty);
    list_init(&io->woken);
    list_init(&io->half_sent);
    list_init(&io->calls_free);
    buffer_init(&io->gather, mem, SIZE_MAX / 2);
    io->read_buffer = mem_alloc(mem, FRONT_READ_SIZE);
    timers_init(&io->timers, io->loop, io->mem);
    (void)uv_prepare_init(io->loop, &io->prepare);
    (void)uv_idle_init(io->loop, &io->idle);
    (void)uv_check_init(io->loop, &io->check);
    io->prepare.data = io;
    io->check.data = io;
    io->idle.data = io;
    io->timers.handle.data = io;
    (void)uv_prepare_start(&io->prepare, on_prepare);
    if (is_first(io))
        (void)uv_check_start(&io->check, on_check);
    io->handles += 4;
    pauses_open(io);
}

static void on_wake(uv_async_t *wake)
{
    io_read_actions(wake->data);
}

enum status io_open_mailboxes(struct io_thread *io, const struct mem *mem)
{
    if (uv_async_init(io->loop, &io->wake, on_wake) != 0)
        return STATUS_NO_MEMORY;
    mailbox_init(&io->actions, mem);
    mailbox_init(&io->events, mem);
    list_init(&io->postponed);
    io->wake.data = io;
    io->posts = true;
    io->handles++;
    return STATUS_OK;
}

static void io_main(void *argument)
{
    struct io_thread *io = argument;
    (void)pthread_setname_np(pthread_self(), "synod-front");
    (void)uv_run(io->loop, UV_RUN_DEFAULT);
    io_emit(io, EVENT_THREAD_ENDED, NULL, BYTES_EMPTY);
    (void)uv_async_send(&io->front->wake);
}

enum status io_start(struct io_thread *io, struct front *front, const struct mem *mem)
{
    io->own_mem = (struct mem){.resize = mem->resize};
    if (uv_loop_init(&io->own_loop) != 0)
        return STATUS_NO_MEMORY;
    io_open(io, front, &io->own_loop, &io->own_mem);
    if (io_open_mailboxes(io, mem) == STATUS_OK &&
        uv_thread_create(&io->thread, io_main, io) == 0) {
        io->running = true;
        return STATUS_OK;
    }
    /* The thread never ran, so its handles are closed here. */
    io_close(io);
    (void)uv_run(&io->own_loop, UV_RUN_DEFAULT);
    io_release(io);
    return STATUS_NO_MEMORY;
}

/* --- Shutdown --------------------------------------------------------------------------------- */

void io_stop(struct io_thread *io)
{
    io->stopping = true;
    list_each (at, &io->sockets) {
        front_socket_stop(container_of(at, struct front_socket, link));
    }
}

void io_close(struct io_thread *io)
{
    io->closing = true;
    io->stopping = true;
    list_each (at, &io->sockets) {
        front_socket_close(container_of(at, struct front_socket, link));
    }
    io_check_end(io);
}

static void on_own_handle_closed(uv_handle_t *handle)
{
    io_handle_closed(handle->data);
}

void io_check_end(struct io_thread *io)
{
    if (!io->closing || io->ending || !list_empty(&io->sockets) || io->blocks > 0)
        return;
    /* The core needs these handles while other I/O threads can still send events. */
    if (is_first(io) && io->front->threads_left > 0)
        return;
    io->ending = true;
    timer_clear(&io->timers, &io->pause_timer);
    uv_close((uv_handle_t *)&io->timers.handle, on_own_handle_closed);
    uv_close((uv_handle_t *)&io->prepare, on_own_handle_closed);
    uv_close((uv_handle_t *)&io->check, on_own_handle_closed);
    uv_close((uv_handle_t *)&io->idle, on_own_handle_closed);
    if (io->posts)
        uv_close((uv_handle_t *)&io->wake, on_own_handle_closed);
}

/* Closing a thread's last handle ends its loop, and io_main reports that. */
void io_handle_closed(struct io_thread *io)
{
    ensure(io->handles > 0);
    if (--io->handles > 0)
        return;
    if (is_first(io))
        front_handle_closed(io->front);
    else if (io->loop == io->front->loop)
        front_io_ended(io->front, io);
}

void io_release(struct io_thread *io)
{
    if (io->running)
        (void)uv_thread_join(&io->thread);
    while (!list_empty(&io->calls_free)) {
        struct stream *stream = container_of(io->calls_free.next, struct stream, link);
        list_remove(&stream->link);
        mem_free(io->mem, container_of(stream, struct call, stream), stream->ops->size);
    }
    heap_release(&io->timers.heap);
    buffer_release(&io->gather);
    net_loop_release(&io->net);
    mem_free(io->mem, io->read_buffer, FRONT_READ_SIZE);
    if (io->posts) {
        mailbox_release(&io->actions);
        mailbox_release(&io->events);
    }
    /* Not earlier: the core may have signalled an I/O thread that had just ended. */
    if (io->loop == &io->own_loop)
        (void)uv_loop_close(&io->own_loop);
}
