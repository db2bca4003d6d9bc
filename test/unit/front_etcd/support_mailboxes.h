/* An I/O thread that uses mailboxes, but runs on the test's thread and the core's loop. */
#ifndef SYNOD_TEST_FRONT_ETCD_SUPPORT_MAILBOXES_H
#define SYNOD_TEST_FRONT_ETCD_SUPPORT_MAILBOXES_H

#include "front/server/front.h"

static inline void mailbox_thread_on_events(uv_async_t *wake)
{
    struct front *front = wake->data;
    io_read_events(&front->threads[0]);
}

static inline struct io_thread *mailbox_thread_open(struct front *front)
{
    struct io_thread *io = mem_zero(front->mem, sizeof *io);
    front->config.threads = 1;
    front->threads = io;
    io_open(io, front, front->loop, front->mem);
    ensure(io_open_mailboxes(io, front->mem) == STATUS_OK);
    front->threads_count = 1;
    front->threads_left = 1;
    ensure(uv_async_init(front->loop, &front->wake, mailbox_thread_on_events) == 0);
    front->wake.data = front;
    front->handles++;
    return io;
}

#endif
