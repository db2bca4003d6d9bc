/* I/O threads do all network work: sockets, TLS, the transports, and the deadlines of calls. The
 * first one runs on the core thread and accepts connections. --front-threads adds others, each with
 * its own loop, and connections move to them once their transport is known. Handlers, and all state
 * that they use, stay on the core thread.
 *
 * An I/O thread sends events to the core, and the core sends actions back. Both are function calls
 * on the first I/O thread, and messages in mailboxes on the others.
 *
 * An I/O thread never refers to a call after EVENT_GONE, and the core never refers to it after
 * ACTION_RELEASED. So the I/O thread can free the call when that action arrives. Likewise, a
 * session stays allocated from EVENT_BLOCKED until ACTION_UNBLOCKED. */
#ifndef SYNOD_FRONT_SERVER_IO_THREAD_H
#define SYNOD_FRONT_SERVER_IO_THREAD_H

#include "front/server/hosts.h"
#include "front/server/pause.h"
#include "front/server/server.h"
#include "net/net.h"
#include "net/rpc_methods.h"

#include <stdatomic.h>

/* --- Timers ------------------------------------------------------------------------------------*/

/* All deadlines of an I/O thread are in one heap, behind one timer of its loop. That timer is armed
 * only while the heap is not empty. */

struct timer {
    struct heap_item item;
    void (*fire)(struct timer *timer); /* may set or clear any timer, this one included */
};

struct timers {
    struct heap heap;
    uint64_t armed_ms; /* when the loop's timer fires; 0: it is not armed */
    uint64_t count;    /* orders equal deadlines: first set, first fired */
    uv_timer_t handle;
};

/* The owner must close the handle, and then release the heap. */
void timers_init(struct timers *timers, uv_loop_t *loop, struct mem *mem);
void timer_init(struct timer *timer, void (*fire)(struct timer *timer));
/* Fires once, this many milliseconds from now and never earlier; replaces an earlier deadline. */
void timer_set(struct timers *timers, struct timer *timer, uint64_t after_ms);
void timer_clear(struct timers *timers, struct timer *timer);

/* --- Mailboxes ---------------------------------------------------------------------------------*/

/* One thread posts messages to a mailbox, and another empties it. The bytes of a message are copied
 * into the mailbox, so neither thread frees what the other allocated. Each message is delivered
 * exactly once, in the order of posting. */

struct mail {
    void *about;
    uint32_t size; /* of the bytes that follow it in the mailbox */
    uint8_t kind;
    uint8_t code;
};

struct mailbox {
    uv_mutex_t mutex; /* guards all the rest */
    struct mem mem;
    struct buffer waiting;
    struct buffer opened; /* being read; only the reader uses it without the mutex */
    size_t read;          /* of `opened`; likewise */
};

/* --- I/O threads -------------------------------------------------------------------------------*/

/* The events that an I/O thread reports to the core about a call. */
enum io_event {
    EVENT_NEEDS_LEADER, /* the call requires a leader */
    EVENT_MESSAGE,      /* a message from the client */
    EVENT_COMPRESSED,   /* the same, compressed */
    EVENT_BURST,        /* a message after which the next one follows without ACTION_NEXT */
    EVENT_HALF_CLOSED,  /* the client sends no more */
    EVENT_TAKEN,        /* credit: the transport has taken io_event_size bytes of output */
    EVENT_DELIVERING,   /* the socket has a backlog, and the client is receiving it */
    EVENT_ALIVE,        /* the client has answered a ping */
    EVENT_CANCELLED,    /* the transport failed the call: a deadline or a bad message */
    EVENT_DAMAGED,      /* a value in packed output does not match its checksum */
    EVENT_GONE,         /* the stream is closed, which returns the rest of its credit */
    /* The rest is not about a call. */
    EVENT_BLOCKED,      /* about a session: a write keeps io_event_size bytes in memory */
    EVENT_UNBLOCKED,    /* about a session: that write has ended */
    EVENT_LIMIT,        /* a limit to log, and the fields of the line */
    EVENT_CAUGHT_UP,    /* it has reached ACTION_MARK */
    EVENT_THREAD_ENDED, /* the thread has ended */
};

static inline size_t io_event_size(struct bytes event)
{
    size_t size;
    memcpy(&size, event.data, sizeof size);
    return size;
}

/* The actions that the core requests of an I/O thread, for one call or for the whole thread. */
enum io_action {
    ACTION_OUTPUT,   /* bytes for the client */
    ACTION_PACKED,   /* the same, with values to decompress (packed.c) */
    ACTION_METADATA, /* bytes for the transport itself */
    ACTION_FINISH,   /* the end: code and text */
    ACTION_NEXT,     /* the message was handled, and the next may come */
    ACTION_PING,     /* check that the client is alive */
    ACTION_PROBE,    /* answer with EVENT_DELIVERING if that is true */
    ACTION_RELEASED, /* the core has forgotten the call */
    /* The rest is not for a call. */
    ACTION_EVICT,        /* for a session: close its connection, and discard its output */
    ACTION_UNBLOCKED,    /* for a session: answers EVENT_UNBLOCKED */
    ACTION_ADOPT,        /* a connection: a struct adoption, and what was read of it */
    ACTION_STOP,         /* no new calls; streams end */
    ACTION_CLOSE,        /* everything ends now */
    ACTION_MARK,         /* answer with EVENT_CAUGHT_UP */
    ACTION_CHECK_CRL,    /* close the connections whose certificates are revoked */
    ACTION_RESUME_READS, /* the core has caught up */
};

/* Limits that are logged when they close a connection or reject a request (limit_log.c). */
enum limit {
    LIMIT_CONNECTIONS = RESOURCE_CONNECTIONS, /* the shared resources come first */
    LIMIT_CALLS = RESOURCE_CALLS,
    LIMIT_HANDSHAKE = RESOURCES,
    LIMIT_IDLE,
    LIMIT_WRITE_STALL,
    LIMIT_UPLOAD_STALL,
    LIMIT_INPUT_SHARE,
    LIMIT_OUTPUT,
    LIMIT_OUTPUT_WAIT,
    LIMIT_REQUEST_SIZE,
    LIMIT_HEADER_SIZE,
    LIMIT_QUERY_SIZE,
    LIMIT_RESPONSE_SIZE,
    LIMIT_MISSED_MESSAGES,
    LIMIT_BEHIND,
    LIMIT_PIPELINE,
    LIMIT_RESETS,
    LIMIT_PINGS,
    LIMIT_KEEPALIVE,
    LIMIT_PROTOCOL,
    LIMITS,
};

static inline enum limit limit_of_resource(enum resource resource)
{
    return (enum limit)resource;
}

/* Statistics: of connections, which have no method, and of each method's calls. */
enum io_stat {
    CONNECTIONS_ACCEPTED,
    CONNECTIONS_REFUSED,
    CONNECTIONS_ABUSED,
    BYTES_RECEIVED,
    BYTES_SENT,
    METHOD_STARTED,
    METHOD_RECEIVED, /* messages */
    METHOD_SENT,
    METHOD_TOOK_NS,
    METHOD_TOOK,                                      /* a histogram's buckets */
    METHOD_HANDLED = METHOD_TOOK + HISTOGRAM_BUCKETS, /* by code */
    IO_STATS = METHOD_HANDLED + GRPC_CODES,
};

struct io_thread {
    struct front *front;
    uv_loop_t *loop;
    struct mem *mem;
    struct net_loop net;
    bool posts; /* it communicates with the core through mailboxes */
    struct timers timers;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle; /* keeps the loop from sleeping while work is pending */
    struct pauses pauses;
    struct timer pause_timer;

    struct list sockets;
    uint32_t closes;       /* sockets that were due to close, since the last flush began */
    struct list dirty;     /* sockets that have something to write */
    struct list woken;     /* streams to resume before this iteration ends */
    struct list half_sent; /* streams of the socket that is being written, with output left */
    uint64_t iteration;    /* of the loop, from 1 */
    struct list calls_free;
    uint32_t calls_free_count;
    uint32_t blocks; /* calls and blocked writes that the core has not released yet */
    uint8_t *read_buffer;
    struct buffer gather; /* the output of the socket that is being written */
    bool stopping;
    bool closing;
    bool waiting;     /* nothing is read until the core has caught up */
    bool ending;      /* its handles are being closed */
    bool ended;       /* the core has received its final event */
    uint32_t handles; /* not closed yet */
    _Atomic uint64_t stats[METHODS_MAX + 1][IO_STATS]; /* by method.number; the core reads them */
    struct {
        uint64_t next_ms;    /* nothing is logged before this time */
        uint32_t suppressed; /* events since the last line */
    } limit_logs[LIMITS];

    /* Only if it uses mailboxes. */
    struct mailbox actions; /* to the I/O thread */
    struct mailbox events;  /* from it */
    bool actions_posted;    /* since the last signal; used by the core only */
    bool events_posted;     /* since the last signal; used by the I/O thread only */
    bool behind;            /* an ACTION_MARK is unanswered; used by the core only */
    struct list postponed;  /* calls that wait for that answer; used by the core only */
    uv_async_t wake;        /* signals waiting actions */
    size_t expanded_bytes;  /* of packed output, in this loop iteration */

    /* Only if it has a thread of its own. */
    uv_loop_t own_loop;
    struct mem own_mem;
    uv_thread_t thread;
    bool running;
};

/* Only one thread writes, so this needs no atomic addition. `method` may be NULL. */
static inline void io_count(struct io_thread *io, const struct method *method, unsigned stat,
                            uint64_t more)
{
    _Atomic uint64_t *count = &io->stats[method != NULL ? method->number : 0][stat];
    atomic_store_explicit(count, atomic_load_explicit(count, memory_order_relaxed) + more,
                          memory_order_relaxed);
}

/* `loop` is the core's for the first I/O thread. */
void io_open(struct io_thread *io, struct front *front, uv_loop_t *loop, struct mem *mem);
/* Starts an I/O thread of its own. `mem` is a template of a thread-safe allocator. */
enum status io_start(struct io_thread *io, struct front *front, const struct mem *mem) MUST_CHECK;
/* Makes the I/O thread communicate through mailboxes. */
enum status io_open_mailboxes(struct io_thread *io, const struct mem *mem) MUST_CHECK;
/* After it has ended. */
void io_release(struct io_thread *io);
/* Closes every connection. The I/O thread ends when its last call is released. */
void io_close(struct io_thread *io);
void io_stop(struct io_thread *io);
/* Keeps the loop from sleeping before the end of this iteration has run. */
void io_wake(struct io_thread *io);
/* These two end a loop iteration. The first resumes woken streams. The second writes touched
 * sockets, and signals the core if events were posted. */
void io_run_woken(struct io_thread *io);
void io_flush(struct io_thread *io);
bool io_busy(const struct io_thread *io);
/* A handle of the loop was closed. */
void io_handle_closed(struct io_thread *io);
/* Ends an I/O thread that is closing, once nothing of it is left. */
void io_check_end(struct io_thread *io);

/* On the I/O thread: sends an event to the core. */
void io_emit(struct io_thread *io, enum io_event event, void *about, struct bytes bytes);
/* The same for any message, on an I/O thread that uses mailboxes. */
void io_post(struct io_thread *io, const struct mail *mail, struct bytes bytes);
/* On the core: sends an action to an I/O thread. */
void io_send_action(struct io_thread *io, const struct mail *action, struct bytes bytes);
/* Handle what the other side has posted. */
void io_read_actions(struct io_thread *io);
void io_read_events(struct io_thread *io);
/* On the core, at the end of a loop iteration: wakes the I/O thread if actions were posted. */
void io_signal(struct io_thread *io);

#endif
