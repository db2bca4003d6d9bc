/* I/O threads: who carries connections. The first I/O thread runs on the core thread and accepts;
 * with
 * --front-threads there are others, each a thread with a loop of its own, and connections that turn
 * out to speak HTTP/2 are moved to them. An I/O thread has everything that has to do with the
 * network: sockets, HTTP/2, gRPC's framing, deadlines of calls. The handlers of the methods, and
 * all that they touch, stay on the core thread.
 *
 * Between the two travel the messages named here, through mailboxes (mailbox.h) if the I/O thread
 * is a thread of its own, as plain calls if it is the core's. Either way neither side looks into
 * the other.
 *
 * Invariant: after the core has released a call it never speaks of it again, and after a
 * I/O thread has said that a call is gone it never speaks of it again. */
#ifndef SYNOD_FRONT_ETCD_IO_THREAD_H
#define SYNOD_FRONT_ETCD_IO_THREAD_H

#include "front/etcd/front.h"
#include "front/etcd/grpc_code.h"
#include "front/etcd/mailbox.h"
#include "front/etcd/method.h"
#include "front/etcd/timers.h"
#include "net/stream.h"

#include <nghttp2/nghttp2.h>
#include <stdatomic.h>

struct call;
struct stream;

/* What an I/O thread tells the core about a call. */
enum news {
    NEWS_LEADER,          /* the client wants a leader to be known */
    NEWS_MESSAGE,         /* a message of the client's */
    NEWS_HALF_CLOSED,     /* it has said all that it had to say */
    NEWS_DRAINED,         /* all output was taken */
    NEWS_ALIVE,           /* the client has answered a ping */
    NEWS_CANCELLED,       /* the call ended on the I/O thread: out of time, or a broken message */
    NEWS_GONE,            /* the stream is closed */
    NEWS_IO_THREAD_ENDED, /* about the I/O thread: the thread has come to its end */
};

/* What the core tells an I/O thread: about a call, or about the I/O thread as a whole. */
enum order {
    ORDER_OUTPUT,   /* framed bytes for the client */
    ORDER_AGE,      /* of the state that was read, in milliseconds: goes with the end */
    ORDER_FINISH,   /* the end: code and text */
    ORDER_NEXT,     /* the message was handled, and the next may come */
    ORDER_PING,     /* find out whether the client is there */
    ORDER_RELEASED, /* the core has forgotten the call */
    ORDER_ADOPT,    /* a connection: its descriptor, and what was read of it */
    ORDER_STOP,     /* no new calls; streams end */
    ORDER_CLOSE,    /* everything ends now */
    ORDER_READ_ON,  /* the core has caught up */
};

/* What is counted of the calls of one method. */
enum method_stat {
    METHOD_STARTED,
    METHOD_RECEIVED, /* messages */
    METHOD_SENT,
    METHOD_TOOK_NS,
    METHOD_TOOK,                                      /* a histogram's buckets */
    METHOD_HANDLED = METHOD_TOOK + HISTOGRAM_BUCKETS, /* by code */
    METHOD_STATS = METHOD_HANDLED + GRPC_CODES,
};

/* Counted by the I/O thread, read by the core whenever somebody wants to know. */
struct io_stats {
    _Atomic uint64_t connections_refused;
    _Atomic uint64_t connections_accepted;
    _Atomic uint64_t connections_abused;
    _Atomic uint64_t calls_finished;
    _Atomic uint64_t calls_failed;
    _Atomic uint64_t bytes_received;
    _Atomic uint64_t bytes_sent;
    _Atomic uint64_t methods[METHODS_COUNT + 1][METHOD_STATS]; /* by method_index */
};

/* Only one thread writes, so this is no more than an addition. */
static inline void stat_add(_Atomic uint64_t *stat, uint64_t value)
{
    atomic_store_explicit(stat, atomic_load_explicit(stat, memory_order_relaxed) + value,
                          memory_order_relaxed);
}

static inline uint64_t stat_get(const _Atomic uint64_t *stat)
{
    return atomic_load_explicit(stat, memory_order_relaxed);
}

static inline void stat_method(struct io_stats *stats, const struct method *method, unsigned stat,
                               uint64_t value)
{
    stat_add(&stats->methods[method_index(method)][stat], value);
}

struct io_thread {
    struct etcd_front *front;
    uv_loop_t *loop;
    struct mem *mem;
    struct net_loop net;
    bool posts; /* what it and the core say to each other goes by messages */
    struct timers timers;
    uv_prepare_t prepare;
    uv_idle_t idle; /* runs while there is something to do at the end of the turn */

    struct list sockets;
    struct list dirty; /* sockets that have something to write */
    struct list woken; /* streams whose input goes on before the turn ends */
    struct list calls_free;
    uint32_t calls_free_count;
    uint32_t blocks; /* calls that were not released yet */
    uint8_t *read_buffer;
    struct buffer gather; /* what one socket writes this turn */
    bool stopping;
    bool closing;
    bool waiting;     /* nothing is read until the core has caught up */
    bool ending;      /* its handles are being closed */
    bool ended;       /* the core knows that nothing is left of it */
    uint32_t handles; /* of the loop's that are not closed yet */
    struct io_stats stats;

    /* Of an I/O thread that posts. */
    struct mailbox orders; /* for the I/O thread; */
    struct mailbox news;   /* from it */
    bool orders_posted;    /* since the I/O thread was last woken; the core's */
    bool news_posted;      /* since the core was last woken; the I/O thread's */
    uv_async_t wake;       /* there are orders */

    /* Of an I/O thread that is a thread. */
    uv_loop_t own_loop;
    struct mem own_mem;
    uv_thread_t thread;
    bool running;
};

/* `loop` is the core's for the first I/O thread. */
void io_open(struct io_thread *io, struct etcd_front *front, uv_loop_t *loop, struct mem *mem);
/* One on a thread of its own; `mem` is a template of what allocates for any thread. */
enum status io_start(struct io_thread *io, struct etcd_front *front,
                     const struct mem *mem) MUST_CHECK;
/* Makes the I/O thread one that posts. */
enum status io_open_boxes(struct io_thread *io, const struct mem *mem) MUST_CHECK;
/* After it has ended. */
void io_release(struct io_thread *io);
/* Closes every connection; the rest ends when nothing is under way any more. */
void io_close(struct io_thread *io);
void io_stop(struct io_thread *io);
/* Makes sure that the end of this turn comes, even if nothing else happens in the loop. */
void io_wake(struct io_thread *io);
/* The end of a turn: input that had to wait goes on; then sockets are written, and the core is
 * called if there is news. */
void io_go_on(struct io_thread *io);
void io_flush(struct io_thread *io);
bool io_busy(const struct io_thread *io);
/* A handle of the loop was opened, or closed. */
void io_handle_opened(struct io_thread *io);
void io_handle_closed(struct io_thread *io);
/* Ends an I/O thread that is closing, once nothing of it is left. */
void io_check_end(struct io_thread *io);

/* On the I/O thread: to the core. */
void io_tell(struct io_thread *io, enum news news, struct call *call, struct bytes bytes);
/* On the core: about a call, whose I/O thread is told; `text` is static. */
void io_order(struct io_thread *io, const struct mail *order, struct bytes bytes);
/* What the other side has posted. */
void io_read_orders(struct io_thread *io);
void io_read_news(struct io_thread *io);
/* On the core, at the end of its turn: lets the I/O thread know of what was posted. */
void io_signal(struct io_thread *io);

#endif
