/* I/O threads: their loops and turns, and how they begin and end. What travels between them and the
 * core is in lane_post.c. */
#include "front/server/call.h"

#include <pthread.h>

static bool is_first(const struct io_thread *io)
{
    return io == &io->front->core;
}

/* --- The turn ---------------------------------------------------------------------------------*/

/* Idle handles keep the loop from sleeping; the work is done when it prepares to. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

void io_wake(struct io_thread *io)
{
    if (!io->ending)
        (void)uv_idle_start(&io->idle, on_idle);
}

void io_go_on(struct io_thread *io)
{
    struct list woken;
    list_init(&woken);
    list_splice(&woken, &io->woken);
    while (!list_empty(&woken)) {
        struct stream *stream = container_of(woken.next, struct stream, woken);
        list_remove(&stream->woken);
        stream_run_woken(stream);
    }
}

void io_flush(struct io_thread *io)
{
    struct list dirty;
    list_init(&dirty);
    list_splice(&dirty, &io->dirty);
    while (!list_empty(&dirty)) {
        struct front_socket *socket = container_of(dirty.next, struct front_socket, dirty);
        list_remove(&socket->dirty);
        front_socket_flush(socket);
    }
    if (io->news_posted) {
        io->news_posted = false;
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
        front_turn(io->front);
        return;
    }
    io_go_on(io);
    io_flush(io);
    if (!io_busy(io))
        (void)uv_idle_stop(&io->idle);
}

/* --- Beginning --------------------------------------------------------------------------------*/

static void io_open_handles(struct io_thread *io)
{
    timers_init(&io->timers, io->loop, io->mem);
    (void)uv_prepare_init(io->loop, &io->prepare);
    (void)uv_idle_init(io->loop, &io->idle);
    io->prepare.data = io;
    io->idle.data = io;
    (void)uv_prepare_start(&io->prepare, on_prepare);
    io->handles += 3;
}

void io_open(struct io_thread *io, struct front *front, uv_loop_t *loop, struct mem *mem)
{
    io->front = front;
    io->loop = loop;
    io->mem = mem;
    net_loop_init(&io->net, loop, mem);
    list_init(&io->sockets);
    list_init(&io->dirty);
    list_init(&io->woken);
    list_init(&io->calls_free);
    buffer_init(&io->gather, mem, SIZE_MAX / 2);
    io->read_buffer = mem_alloc(mem, FRONT_READ_SIZE);
    io_open_handles(io);
}

static void on_wake(uv_async_t *wake)
{
    io_read_orders(wake->data);
}

enum status io_open_boxes(struct io_thread *io, const struct mem *mem)
{
    if (mailbox_init(&io->orders, mem) != STATUS_OK)
        return STATUS_NO_MEMORY;
    if (mailbox_init(&io->news, mem) != STATUS_OK) {
        mailbox_release(&io->orders);
        return STATUS_NO_MEMORY;
    }
    if (uv_async_init(io->loop, &io->wake, on_wake) != 0) {
        mailbox_release(&io->orders);
        mailbox_release(&io->news);
        return STATUS_NO_MEMORY;
    }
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
    io_tell(io, NEWS_IO_THREAD_ENDED, NULL, BYTES_EMPTY);
    (void)uv_async_send(&io->front->wake);
}

enum status io_start(struct io_thread *io, struct front *front, const struct mem *mem)
{
    io->own_mem = (struct mem){.resize = mem->resize};
    if (uv_loop_init(&io->own_loop) != 0)
        return STATUS_NO_MEMORY;
    io_open(io, front, &io->own_loop, &io->own_mem);
    if (io_open_boxes(io, mem) == STATUS_OK && uv_thread_create(&io->thread, io_main, io) == 0) {
        io->running = true;
        return STATUS_OK;
    }
    /* It never ran: what it has is ended here. */
    io_close(io);
    (void)uv_run(&io->own_loop, UV_RUN_DEFAULT);
    io_release(io);
    return STATUS_NO_MEMORY;
}

/* --- End --------------------------------------------------------------------------------------*/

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

static void on_timers_closed(uv_handle_t *handle)
{
    struct timers *timers = handle->data;
    io_handle_closed(container_of(timers, struct io_thread, timers));
}

void io_check_end(struct io_thread *io)
{
    if (!io->closing || io->ending || !list_empty(&io->sockets) || io->blocks > 0)
        return;
    /* The others still have something to say to the core, whose turns are the first I/O thread's.
     */
    if (is_first(io) && io->front->threads_left > 0)
        return;
    io->ending = true;
    uv_close((uv_handle_t *)&io->timers.handle, on_timers_closed);
    uv_close((uv_handle_t *)&io->prepare, on_own_handle_closed);
    uv_close((uv_handle_t *)&io->idle, on_own_handle_closed);
    if (io->posts)
        uv_close((uv_handle_t *)&io->wake, on_own_handle_closed);
}

void io_handle_opened(struct io_thread *io)
{
    io->handles++;
}

/* The last one of a thread lets its loop end, and lane_main says so. */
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
        mem_free(io->mem, container_of(stream, struct call, stream), sizeof(struct call));
    }
    timers_release(&io->timers);
    buffer_release(&io->gather);
    net_loop_release(&io->net);
    mem_free(io->mem, io->read_buffer, FRONT_READ_SIZE);
    if (io->posts) {
        mailbox_release(&io->orders);
        mailbox_release(&io->news);
    }
    /* No earlier: the core may have called an I/O thread that had just ended. */
    if (io->loop == &io->own_loop)
        (void)uv_loop_close(&io->own_loop);
}
