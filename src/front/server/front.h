/* The front's own shape, shared by its files: front > I/O threads > sockets > sessions > streams,
 * calls.
 *
 * A socket is a client's connection, carried by an I/O thread; when its first bytes say HTTP/2
 * it has a session; a session has streams, each of which is half of a call. Nothing is written from
 * inside a callback: whoever has something to send touches its socket, and what was touched is
 * written once, at the end of the turn. */
#ifndef SYNOD_FRONT_SERVER_FRONT_H
#define SYNOD_FRONT_SERVER_FRONT_H

#include "front/http/http.h"
#include "front/server/io_thread.h"
#include "front/server/users/users.h"

#include <inttypes.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>

#define FRONT_READ_SIZE ((size_t)64 * 1024)
/* About as much is given to a socket in one turn; the rest waits where it is accounted for. */
#define FRONT_GATHER_SIZE ((size_t)256 * 1024)
/* A streaming call makes no more output while so much of its own waits. */
#define FRONT_OUTPUT_HIGH ((size_t)256 * 1024)
/* So little input is taken even when others have used up the budget for it. */
#define FRONT_INPUT_SMALL ((size_t)8 * 1024)
#define FRONT_LEADER_CHECK_MS 250
#define FRONT_MESSAGE_SLACK ((uint64_t)512 * 1024) /* above a write's size, as etcd has it */

struct front {
    struct front_config config;
    uv_loop_t *loop;
    struct replica *replica;
    struct mem *mem;
    struct http_front *http;
    struct method methods[METHODS_MAX];
    uint32_t methods_count;
    void *api_state;
    nghttp2_session_callbacks *callbacks; /* of all sessions */
    nghttp2_option *options;

    struct front_listener *listeners;
    struct io_thread core;     /* on this thread */
    struct io_thread *threads; /* the others */
    uint32_t threads_count;
    uint32_t threads_left;        /* not ended yet */
    uint32_t thread_next;         /* for the next connection */
    uv_async_t wake;              /* there is news; open while there are other I/O threads */
    _Atomic uint32_t connections; /* of all I/O threads; here and below */
    _Atomic uint32_t calls;
    _Atomic uint64_t input_bytes; /* held of requests that still arrive, or wait */

    struct list woken;     /* calls that want to go on before the turn ends */
    struct list holders;   /* calls that hold memory; whose client took something last is last */
    uint64_t held_bytes;   /* by all of them */
    uint64_t calls_cut;    /* that ended because they held it, since the start */
    struct list listening; /* calls, by call_listen */
    struct timer leader_timer;

    struct list deferred;      /* calls whose gzip message waits, oldest first */
    size_t decompressed_bytes; /* in this loop iteration */

    struct arena arena; /* for handlers: emptied when the outermost one returns */
    uint32_t handlers_running;
    struct arena slice;    /* for one step of their work: who needs it empties it first */
    struct buffer posting; /* a message on its way to another I/O thread */
    struct logins logins;
    struct passwords passwords;

    struct replica_status status; /* taken once a turn */
    bool status_fresh;
    uint64_t rejecting_ms; /* no TLS failure is logged before this time */
    bool closing;
    uint32_t handles; /* what must have ended before the front may be freed */
    void (*closed)(void *owner);
    void *closed_owner;
};

/* Makes sure that the end of this turn comes, even if nothing else happens in the loop. */
static inline void front_wake(struct front *front)
{
    io_wake(&front->core);
}

static inline struct machine *front_machine(const struct front *front)
{
    return replica_machine(front->replica);
}

static inline struct store *front_store(const struct front *front)
{
    return machine_store(front_machine(front));
}

static inline const struct users *front_users(const struct front *front)
{
    return machine_users(front_machine(front));
}

/* Timers of the core thread. */
static inline struct timers *front_timers(struct front *front)
{
    return &front->core.timers;
}

static inline uint32_t front_connections(const struct front *front)
{
    return atomic_load_explicit(&front->connections, memory_order_relaxed);
}

/* Input budget of an HTTP/1.1 connection, which has one request or response at a time: it holds
 * `now` bytes instead of `before`. False: that exceeds its share. `front` is a struct front: this
 * is also http.h's hook. */
bool front_hold(void *front, size_t now, size_t before);

/* The I/O thread that is to have the next connection. */
struct io_thread *front_io_for(struct front *front);
/* An I/O thread that is not the first has come to its end. */
void front_io_ended(struct front *front, struct io_thread *io);
/* The replica's status, at most one turn old. */
const struct replica_status *front_status(struct front *front);
/* No leader has been known for longer than a takeover lasts. */
bool front_leaderless(struct front *front);
bool front_has_alarm(const struct front *front, uint64_t member, enum alarm_kind kind);
/* This member's state is not what the others agreed on, or somebody said so. */
bool front_corrupt(struct front *front);
/* NONE if the command may be submitted. `size` is that of the request that it came in. */
enum refusal front_admit(struct front *front, const struct command *command, size_t size);
void front_log(struct front *front, enum log_level level, const char *message, const char *fields);
/* The end of a turn: runs the calls that were woken, writes what sockets have, calls the I/O
 * threads. */
void front_turn(struct front *front);
/* A handle of the loop was closed, or an I/O thread has ended. */
void front_handle_closed(struct front *front);
/* The sum over all I/O threads of what io_count was told. */
uint64_t front_counted(const struct front *front, const struct method *method, unsigned stat);
void front_add_durations(const struct front *front, const struct method *method,
                         struct histogram *took);
/* Writes the front's own metrics (http.h's hook). */
void front_metrics_write(void *owner, struct buffer *out);

/* A page of HTTP: the request and the answer are as over HTTP/1.1. */
extern const struct method page_method;

/* --- Listeners ---------------------------------------------------------------------------------*/

struct front_listener {
    struct front *front;
    struct net_address address;
    struct front_protocol *protocol; /* NULL: the first bytes tell */
    bool open;
    bool pages_only;
    bool plain; /* is spoken there; */
    bool tls;   /* is spoken there */
    union net_handle handle;
};

enum status front_listeners_open(struct front *front, struct text *error);
void front_listeners_close(struct front *front);

#endif
