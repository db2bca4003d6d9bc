/* What I/O threads and the core say to each other: plain calls on the first I/O thread, messages
 * otherwise. What was posted in a turn is announced once, at its end. */
#include "front/server/call.h"

/* What an I/O thread has told and the core has not heard yet: above that, the I/O thread's clients
 * wait. */
#define NEWS_BYTES_MAX ((size_t)16 * 1024 * 1024)

/* --- On the I/O thread
 * ------------------------------------------------------------------------------*/

void io_tell(struct io_thread *io, enum news news, struct call *call, struct bytes bytes)
{
    if (!io->posts) {
        call_hear(call, news, bytes);
        return;
    }
    struct mail mail = {.about = call, .kind = (uint8_t)news, .size = (uint32_t)bytes.size};
    size_t waiting = mailbox_post(&io->news, &mail, bytes);
    if (!io->news_posted) {
        io->news_posted = true;
        io_wake(io);
    }
    if (waiting > NEWS_BYTES_MAX && !io->waiting) {
        io->waiting = true;
        list_each (at, &io->sockets) {
            front_socket_read(container_of(at, struct front_socket, link), false);
        }
    }
}

static void io_read_on(struct io_thread *io)
{
    io->waiting = false;
    list_each (at, &io->sockets) {
        front_socket_read(container_of(at, struct front_socket, link), true);
    }
}

static void io_adopt(struct io_thread *io, struct front_protocol *protocol, struct bytes bytes)
{
    struct net_passage passage;
    memcpy(&passage, bytes.data, sizeof passage);
    struct bytes read = bytes_of(bytes.data + sizeof passage, bytes.size - sizeof passage);
    if (io->closing)
        net_passage_end(&passage);
    else
        front_socket_adopt(io, &passage, protocol, read);
}

static void read_order(void *owner, const struct mail *order, struct bytes bytes)
{
    struct io_thread *io = owner;
    switch ((enum order)order->kind) {
    case ORDER_ADOPT:
        io_adopt(io, order->about, bytes);
        break;
    case ORDER_STOP:
        io_stop(io);
        break;
    case ORDER_CLOSE:
        io_flush(io); /* what was answered before */
        io_close(io);
        break;
    case ORDER_READ_ON:
        io_read_on(io);
        break;
    default:
        stream_obey(&((struct call *)order->about)->stream, order, bytes);
        break;
    }
}

void io_read_orders(struct io_thread *io)
{
    (void)mailbox_empty(&io->orders, read_order, io);
}

/* --- On the core ------------------------------------------------------------------------------*/

void io_order(struct io_thread *io, const struct mail *order, struct bytes bytes)
{
    if (!io->posts) {
        stream_obey(&((struct call *)order->about)->stream, order, bytes);
        return;
    }
    (void)mailbox_post(&io->orders, order, bytes);
    io->orders_posted = true;
    front_wake(io->front);
}

void io_signal(struct io_thread *io)
{
    if (!io->orders_posted)
        return;
    io->orders_posted = false;
    (void)uv_async_send(&io->wake);
}

static void read_news(void *owner, const struct mail *mail, struct bytes bytes)
{
    struct io_thread *io = owner;
    if (mail->kind == NEWS_IO_THREAD_ENDED)
        front_io_ended(io->front, io);
    else
        call_hear(mail->about, (enum news)mail->kind, bytes);
}

void io_read_news(struct io_thread *io)
{
    if (mailbox_empty(&io->news, read_news, io) > NEWS_BYTES_MAX && !io->ended)
        io_order(io, &(struct mail){.kind = ORDER_READ_ON}, BYTES_EMPTY);
}
