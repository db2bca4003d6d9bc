/* The state of the client server (a "front"), shared with transports and handlers.
 *
 * Handlers run on the core thread, which also runs the replica. A front has I/O threads, of which
 * the core thread is one. An I/O thread has sockets. A socket has one session, which has streams.
 * A stream is the I/O thread's half of a call.
 *
 * A listener speaks one protocol. The front's *API* supplies the protocols of the listeners whose
 * URLs name none, and the default error texts.
 *
 * Callbacks never write to a socket. They mark it (front_socket_touch), and each marked socket is
 * written once at the end of the loop iteration. */
#ifndef SYNOD_FRONT_SERVER_FRONT_H
#define SYNOD_FRONT_SERVER_FRONT_H

#include "front/server/direct.h"
#include "front/server/exposition.h"
#include "front/server/io_thread.h"
#include "front/server/rates.h"
#include "front/server/users/users.h"

#include <inttypes.h>
#include <stdio.h>

#define FRONT_READ_SIZE ((size_t)64 * 1024)
/* A socket writes about this much per loop iteration. The rest stays in its streams, where it
 * counts against their windows. */
#define FRONT_GATHER_SIZE ((size_t)256 * 1024)
/* The largest piece of output that goes to an I/O thread at once. */
#define FRONT_OUTPUT_HIGH ((size_t)256 * 1024)
/* Input up to this size is accepted even when other connections have used up the budget. */
#define FRONT_INPUT_SMALL ((size_t)8 * 1024)
#define FRONT_LEADER_CHECK_MS 250
/* A message may exceed the largest write by this much. */
#define FRONT_MESSAGE_SLACK ((uint64_t)512 * 1024)

/* What waits for the output budget (lanes.c). */
enum {
    LANE_LARGE,   /* responses of up to a quarter of the budget */
    LANE_EXPRESS, /* the same, for clients that are probably not frozen */
    LANE_HUGE,    /* larger ones */
    LANE_ORDERS,  /* the orders of sorted ranges */
    OUTPUT_LANES
};

struct output_lane {
    struct list queued; /* waiting calls, oldest first */
    bool newest_next;   /* the end of that queue that is served next */
    uint64_t used;      /* bytes that are held, or reserved for the responses to writes */
};

struct front {
    struct front_config config;
    uv_loop_t *loop;
    struct replica *replica;
    struct mem *mem;
    struct front_protocol *clients;    /* the API's protocol on client listeners */
    struct front_protocol *monitoring; /* the API's protocol on the metrics listeners */
    struct method methods[METHODS_MAX];
    uint32_t methods_count;
    void *api_state;

    struct front_listener *listeners;
    struct io_thread core;     /* runs on the core thread */
    struct io_thread *threads; /* the others */
    uint32_t threads_count;
    uint32_t threads_left; /* not ended yet */
    uint32_t thread_next;  /* for the next connection */
    uv_async_t wake;       /* signals events; open while there are other I/O threads */
    struct hosts hosts;
    struct list spares; /* sockets that their host's share did not admit, oldest first */
    uint32_t spares_count;
    struct list postponed; /* sockets whose TLS handshake waits for CPU time; they are not polled */
    uint32_t accepted;     /* connections, in this loop iteration */
    _Atomic uint64_t input_bytes; /* in use of the input budget */
    _Atomic uint64_t sessions_opened;

    struct list woken;    /* calls to resume before this loop iteration ends */
    uint64_t turn_end_ns; /* when waiting work must yield; 0 and 1: see turn.c */
    struct call *turn_of; /* the woken call that runs, until it has made its first step */
    struct output_lane lanes[OUTPUT_LANES]; /* of the output budget */
    struct output_lane loan;                /* beyond it, from the total for unread output */
    unsigned lane_turn;                     /* the lane that is served next */
    bool lanes_waiting;                     /* false: no call is in a lane's queue */
    struct call *admitted;                  /* the call from such a queue that runs */
    struct timer stall_timer;               /* finds the clients that keep those queues waiting */
    unsigned waiting_checks;                /* by that timer, since the queues were last empty */
    uint64_t tickets;                       /* numbers the waits and trials (express.c) */
    uint64_t tickets_checked;               /* that number at the last check */
    struct list trials;                     /* calls with an unfinished trial, oldest first */
    uint64_t trial_ended_ns;                /* when the last one ended */
    size_t pending_calls;                   /* calls with held output */
    uint64_t reserved_bytes;                /* for the responses to all writes */
    struct list readers;            /* sessions with unread output, least recently read first */
    uint64_t unread_bytes;          /* of those sessions, in streams and blocked writes */
    const struct command *measured; /* is being submitted, and its response is known to fit */
    struct list shared;             /* held output that calls may share, oldest first */
    struct list holders;   /* calls with unsent output on the core, least recently read first */
    uint64_t held_bytes;   /* by all holders */
    uint64_t calls_cut;    /* calls that were failed to free that memory */
    struct list listening; /* calls whose clients wait for events (call_listen) */
    struct timer leader_timer;
    struct timer crl_timer;
    uint64_t crl_reloads;         /* net_tls_reloads when the connections were last checked */
    struct request progress_read; /* while the disk is full or stalled */
    bool progress_reading;
    bool behind;                   /* the last such read has failed */
    struct list lasting;           /* calls that can last indefinitely, such as watches */
    uint64_t fence_digest;         /* the fence's hash at the last front_check_fence */
    struct direct_clients *direct; /* NULL until a split asks for them (direct.h) */

    struct list parked;        /* woken calls that wait until a snapshot is installed */
    struct list deferred;      /* calls whose compressed message waits, oldest first */
    size_t decompressed_bytes; /* in this loop iteration */

    struct arena arena; /* for handlers; reset when the outermost one returns */
    uint32_t handlers_running;
    struct arena slice;    /* scratch space for one step of a handler; reset it before use */
    struct buffer posting; /* output on its way to another I/O thread */
    struct buffer packed;  /* the start of that output, if it has compressed values (packed.c) */
    size_t packed_size;    /* how much of `posting` that stands for */
    struct logins logins;
    struct passwords passwords;
    char explained[512];               /* the last text of access_explain */
    struct load *load;                 /* the busiest clients, users and prefixes (load.h) */
    struct timer load_timer;           /* ends its time slices */
    bool load_running;                 /* that timer is set */
    bool rate_limited;                 /* at least one rate limit is set */
    struct rates *rates;               /* NULL until a rate limit is set (rates.h) */
    struct space_limits *space_limits; /* NULL until a space limit is set */
    struct limit_store *limit_store;   /* the limits that an operator has set; may be NULL */
    struct saved_text *applied;        /* the record of `synod apply`; may be NULL */
    _Atomic uint32_t hits;             /* see front_take_hits */

    struct replica_status status; /* cached for one loop iteration */
    bool status_fresh;
    uint64_t rejecting_ms; /* no TLS failure is logged before this time */
    bool closing;
    uint32_t handles; /* must all be closed before the front is freed */
    void (*closed)(void *owner);
    void *closed_owner;
};

/* Keeps the loop from sleeping before it has run front_end_iteration. */
static inline void front_wake(struct front *front)
{
    io_wake(&front->core);
}

/* Any I/O thread may call this. */
static inline void front_note_hit(struct front *front, enum front_hit hit)
{
    atomic_fetch_or_explicit(&front->hits, 1U << hit, memory_order_relaxed);
}

static inline struct machine *front_machine(const struct front *front)
{
    return replica_machine(front->replica);
}

/* See replica_readable. A proxy has no state, and gets OK. */
static inline enum status front_readable(const struct front *front)
{
    return front->replica != NULL ? replica_readable(front->replica) : STATUS_OK;
}

static inline struct store *front_store(const struct front *front)
{
    return machine_store(front_machine(front));
}

static inline const struct users *front_users(const struct front *front)
{
    return machine_users(front_machine(front));
}

/* See machine/auth/setup.h. */
static inline bool front_in_setup(const struct front *front)
{
    return front->replica != NULL && setup_pending(front_machine(front));
}

/* The timers of the core thread. */
static inline struct timers *front_timers(struct front *front)
{
    return &front->core.timers;
}

/* The time at which this loop iteration began, comparable with uv_hrtime. */
static inline uint64_t front_now_ns(const struct front *front)
{
    return uv_now(front->loop) * MILLISECOND;
}

static inline uint32_t front_connections(const struct front *front)
{
    return (uint32_t)hosts_total(&front->hosts, RESOURCE_CONNECTIONS) + front->spares_count;
}

static inline uint32_t front_calls(const struct front *front)
{
    return (uint32_t)hosts_total(&front->hosts, RESOURCE_CALLS);
}

/* The default error texts, used if neither the protocol nor an API supplies any. */
extern const struct error_texts generic_errors;

/* Copies a method into the table of those that have statistics, and returns the copy. */
struct method *front_add_method(struct front *front, const struct method *method);
/* The I/O thread for the next connection. */
struct io_thread *front_io_for(struct front *front);
/* An I/O thread other than the core's has ended. */
void front_io_ended(struct front *front, struct io_thread *io);
/* The replica's status, at most one loop iteration old. */
const struct replica_status *front_status(struct front *front);
/* Has no leader been known for longer than an election takes? */
bool front_leaderless(struct front *front);
/* Did a request end with NO_LEADER only because a full disk keeps this member behind? */
bool front_blames_disk(struct front *front, enum status status);
bool front_has_alarm(const struct front *front, uint64_t member, enum alarm_kind kind);
/* Has this member's state diverged, or does it have a CORRUPT alarm? */
bool front_corrupt(struct front *front);
/* REFUSAL_NONE if the command may be submitted. `size` is the size of its request. */
enum refusal front_admit(struct front *front, const struct command *command, size_t size);
/* The fence is the record of the key prefixes that have moved, or are moving, to another cluster.
 * If it has changed, this checks whether each lasting call may continue. */
void front_check_fence(struct front *front);
void front_log(struct front *front, enum log_level level, const char *message, const char *fields);
/* Ends a loop iteration: resumes woken calls, writes touched sockets, signals the I/O threads. */
void front_end_iteration(struct front *front);
/* A handle of the loop was closed, or an I/O thread has ended. */
void front_handle_closed(struct front *front);
/* The sum of an io_count statistic over all I/O threads. */
uint64_t front_counted(const struct front *front, const struct method *method, unsigned stat);
void front_add_durations(const struct front *front, const struct method *method,
                         struct histogram *took);
/* Appends the metrics of the server, its API and its protocols. Must be called by a handler. */
void front_metrics_write(struct front *front, struct buffer *out);

/* --- Listeners ---------------------------------------------------------------------------------*/

struct front_listener {
    struct front *front;
    struct net_address address;
    struct front_protocol *protocol;
    bool open;
    bool plain;     /* accepts connections without TLS */
    bool tls;       /* accepts connections with TLS */
    bool of_status; /* see front_config.status_urls_count */
    bool paused;    /* it holds a connection for the next loop iteration, and is not polled */
    bool unsettled; /* its queue may have connections from a pause (pause.h) */
    union net_handle handle;
};

enum status front_listeners_open(struct front *front, struct text *error);
/* At the end of a loop iteration: lets the listeners accept again. */
void front_listeners_resume(struct front *front);
void front_listeners_close(struct front *front);

#endif
