/*
 * State and functions shared by the files of the real world (real.h).
 *
 * Each peer has two independent links. We dial the outgoing link, and only send on it. The peer
 * dials the incoming link, and we only receive on it. peer.c alone combines the two into the up and
 * down events that the world's owner sees.
 */
#ifndef SYNOD_WORLD_REAL_INTERNAL_H
#define SYNOD_WORLD_REAL_INTERNAL_H

#include "net/net.h"
#include "world/disk/disk.h"
#include "world/peer/frame.h"
#include "world/real.h"

#define RECEIVE_SIZE ((size_t)128 * 1024)
#define REASON_SIZE 256
#define NO_TLS                                                                                     \
    "this address uses TLS, but this member has no peer certificate: set --peer-cert-file and "    \
    "--peer-key-file"

/*      NEW ────────┐
 *      IDLE ──timer┴─► RESOLVING ──► CONNECTING ──► HANDSHAKE ──► UP
 *       ▲                  │              │             │          │
 *       └── (no addresses) ┘              └─────────► CLOSING ◄────┘
 *       └───────────────────────────────────────────────┘            */
enum dial_state {
    DIAL_NEW,  /* dialled at the end of the iteration, if its address is valid */
    DIAL_IDLE, /* waiting for the timer */
    DIAL_RESOLVING,
    DIAL_CONNECTING,
    DIAL_HANDSHAKE, /* our hello is out, the answer is not in */
    DIAL_UP,
    DIAL_CLOSING,
};

struct incoming;

/* Heap-allocated. A removed peer is freed once libuv has closed its handles. If the member is added
 * again before that, it gets a new struct peer. */
struct peer {
    struct real_world *real;
    struct list link; /* in real->peers, until it is freed */
    uint16_t node;
    char name[256]; /* its number while it has none */
    struct net_address address;
    bool reachable;          /* its address is valid */
    unsigned callbacks_open; /* that must still come before it may be freed */
    uint64_t token;          /* sent only to its address; echoing it proves its identity */
    uint64_t echo;           /* a token received in its name; echoed in our hello */
    uint64_t tokens_offered; /* tokens received since our last hello */

    enum dial_state state;
    bool leaving;      /* removed: its links close at the end of the iteration */
    bool stopped;      /* its links end, or have ended, for good */
    bool at_once;      /* skip the backoff: the peer is back */
    uint32_t unproven; /* refusals in a row because of a wrong echo */
    uint32_t backoff_ms;
    uv_timer_t timer; /* backoff in IDLE; timeout while connecting or in the handshake */
    uv_getaddrinfo_t resolve;
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    uint32_t addresses_count;
    uint32_t addresses_tried;
    struct net_stream stream;
    uint8_t handshake[HANDSHAKE_SIZE + 1]; /* the answer, plus a byte to detect excess input */
    size_t handshake_size;
    uint64_t largest;         /* message since the queue was last empty */
    uint32_t message_max;     /* that both of us accept */
    char reason[REASON_SIZE]; /* why the last attempt failed, as it was logged */
    uint64_t reason_at;
    uint64_t up_at;

    struct outbox filling; /* frames of this iteration */
    struct outbox writing; /* frames that the system has not taken yet */
    bool dropping;         /* the queue is full, which was logged */
    int write_error;       /* of send_write, until send_flush reports it */
    uint64_t drained_ms;   /* loop time at which the socket last had nothing unsent */
    uint64_t held_ns;      /* the link's timeout is extended by so much */
    uint64_t held_until;   /* until then; 0: it is not */

    uint64_t trial_at;      /* when the next trial handshake is due (ask.c) */
    uint64_t trial_reloads; /* of our TLS files, when a trial last succeeded */
    uint64_t tried_reloads; /* the same, when one last began */
    bool trial_failed;

    struct incoming *incoming;
    bool incoming_lost; /* it broke, and neither link has reconnected since */
    bool reported_up;
    struct world_link counters;
};

/* An HTTP request on the peer port (peer/probe.c). */
struct probe {
    char line[64];  /* the start of the request line */
    uint32_t size;  /* of the request so far; 0: the connection is not a probe */
    bool line_ends; /* the last byte other than CR was LF */
};

enum probe_state {
    PROBE_INCOMPLETE,
    PROBE_COMPLETE,
    PROBE_INVALID
};

#define PROBE_ANSWER_MAX 512

/* Can a connection that starts with these bytes be a probe? A handshake never is. */
bool probe_begins(struct bytes input);
enum probe_state probe_read(struct probe *probe, struct bytes input);
void probe_answer(const struct probe *probe, const char *version_json, struct text *answer);

struct incoming {
    struct real_world *real;
    struct list link;    /* in real->incoming */
    struct peer *claims; /* the peer that it claims to be */
    struct peer *peer;   /* the same, once proved; NULL: unauthenticated */
    struct net_stream stream;
    uv_timer_t timer; /* timeout of the hello; then of `held` */
    unsigned handles_open;
    bool closing;
    bool held; /* not read until our outgoing link is up */
    bool asks; /* it sends a query, and stays unauthenticated */
    uint8_t hello[HELLO_SIZE];
    size_t hello_size;
    struct probe probe;
    struct frame_decoder decoder;
};

struct listener {
    union net_handle handle;
    struct real_world *real;
    bool tls;
    bool plain; /* plaintext is accepted too, during a migration to TLS */
};

struct real_world {
    struct world world;
    struct real_world_config config; /* with the defaults filled in; root is not kept */
    struct log log;
    struct prng prng;
    uint64_t wall_error_second; /* when the kernel was last asked, */
    uint16_t wall_error_ms;     /* and what it said */
    struct disk disk;
    struct disk_worker workers[2]; /* by enum disk_queue */
    struct disk_job *ahead;        /* begun by disk_ahead, not yet run; NULL: none */
    uv_async_t disk_finished;
    uv_prepare_t before_poll;
    uv_check_t after_poll;
    uv_timer_t timer;
    uv_idle_t overdue; /* runs once when a deadline has already passed */
    uint64_t deadline;
    struct net_loop net;
    struct net_tls *tls_accept; /* NULL: no peer TLS */
    struct net_tls *tls_connect;
    struct listener listeners[REAL_WORLD_LISTEN_MAX * NET_ADDRESSES_MAX];
    uint32_t listeners_count;
    struct list peers; /* those that are leaving too */
    struct list incoming;
    uint32_t incoming_count;
    struct list questions; /* ask.c: in progress */
    uint8_t *receive;      /* RECEIVE_SIZE bytes, valid within one read callback */
    uint64_t refused_at;   /* when a rejected connection was last logged */
    uint32_t handles_open; /* callbacks that must still come before the memory may go */
    bool in_iteration;     /* on_iteration is running */
    bool started;
    bool stopping;
    bool closing;
    bool finishing; /* the disk is drained, the last handles are going */
    void (*drained)(void *owner);
    void (*closed)(void *owner);
    void *closed_owner;
};

/* real.c */
uint64_t real_world_now(void);
/* Registers a handle or request whose callback must come before the world is freed. */
void real_world_hold(struct real_world *real);
/* Called when that callback has come. May free the world: the caller must not use it afterwards. */
void real_world_unhold(struct real_world *real);

/* peer.c */
/* NULL: there is no such peer, or it has been removed. */
struct peer *peer_find(const struct real_world *real, uint16_t node);
/* Implements world_ops.set_peers. */
void peer_set_all(struct real_world *real, const struct world_peer *peers, uint32_t count);
/* At the end of a loop iteration: flushes the peer's output, dials it if it is new, and closes its
 * links if it was removed. */
void peer_end_iteration(struct peer *peer);
/* Registers a handle or request of a peer, whose callback must come before it is freed. */
void peer_hold(struct peer *peer);
/* Called when that callback has come. May free the peer: the caller must not use it afterwards. */
void peer_unhold(struct peer *peer);
/* Calls on_peer if the peer went up or down since the last report. */
void peer_report(struct peer *peer);
/* Logs a line about a peer; `address` and `reason` may be NULL. */
void peer_log(const struct peer *peer, enum log_level level, const char *message,
              const char *address, const char *reason);
/* Encodes a handshake message from this member. */
void peer_handshake(const struct real_world *real, enum handshake_kind kind, uint16_t to,
                    uint8_t ret_raw[HANDSHAKE_SIZE]);
/* Options for a link's socket: no delay, and dead hosts noticed. */
void peer_tune_socket(struct net_stream *stream);
/* The system closes a link whose peer does not read. This allows the peer `ns` more. */
void peer_hold_link(struct peer *peer, uint64_t ns);

/* dial.c: outgoing links */
void dial_init(struct peer *peer);
void dial_start(struct peer *peer);
/* The peer has dialled us, so it is running and its token may be new: skips the backoff. */
void dial_at_once(struct peer *peer);
/* Closes the link permanently, after offering pending output to the kernel. Idempotent. */
void dial_stop(struct peer *peer);

/* send.c: what goes out on an established link */
void send_add(struct peer *peer, struct bytes header, struct blob *entry);
/* Offers what was added to the system; a link that fails is closed. */
void send_flush(struct peer *peer);
/* The same, but it calls no event, so the owner may be on the stack. The next send_flush reports a
 * failure. */
void send_write(struct peer *peer);
/* Forgets everything that was not sent. */
void send_clear(struct peer *peer);
uint64_t send_queued(const struct peer *peer);
/* True if flushed frames still wait in this process or in the socket. */
bool send_backlogged(struct peer *peer);
/* dial.c, for send.c: the link has failed. */
void dial_fail(struct peer *peer, const char *what, int error);
/* Called when the rest of a partial write has been sent. */
void send_done(struct net_stream *stream);

/* ask.c: queries of a running member; implements world_ops.ask */
void ask_start(struct real_world *real, const char *url, struct bytes question);
#define TRIAL_NS (60 * SECOND) /* between trial handshakes while nothing changes */
void ask_stop_all(struct real_world *real);

/* listen.c and incoming.c: incoming links */
enum status listen_start(struct real_world *real, struct text *error);
void listen_stop(struct real_world *real);
void incoming_accept(struct real_world *real, struct listener *listener);
void incoming_close(struct incoming *incoming, const char *reason);
/* Starts reading from a held link, now that replies can reach the peer. */
void incoming_resume(struct incoming *incoming);

#endif
