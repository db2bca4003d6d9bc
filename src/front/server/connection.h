/* The I/O thread's side of a client: its socket, its session and the streams of its calls. This is
 * the interface for transports, which parse and produce the bytes of a protocol.
 *
 * A socket has at most one write in progress, and is not read meanwhile. So a client that does not
 * read its responses cannot send more requests. A transport with `read` has its own bound instead.
 */
#ifndef SYNOD_FRONT_SERVER_CONNECTION_H
#define SYNOD_FRONT_SERVER_CONNECTION_H

#include "front/server/front.h"
#include "net/net.h"

/* The time from connecting, or from a request's first byte, to the end of its header. */
#define SOCKET_HANDSHAKE_MS 5000
#define SOCKET_SNIFF_MAX 4

struct front_socket;

/* --- Transports --------------------------------------------------------------------------------*/

enum recognition {
    RECOGNIZED_NO,
    RECOGNIZED_YES,
    RECOGNIZED_MORE, /* it needs more bytes to decide */
};

/* All functions run on the socket's I/O thread. */
struct transport {
    /* Looks at the first bytes, and must decide on SOCKET_SNIFF_MAX of them. NULL accepts any. */
    enum recognition (*recognize)(struct bytes first);
    /* Sets socket->state. The session exists already. */
    void (*open)(struct front_socket *socket);
    void (*input)(struct front_socket *socket, struct bytes bytes);
    /* Appends to io->gather: about socket->write_max bytes if it has a choice, and up to about
     * FRONT_GATHER_SIZE. Called only while no write is in progress. False: close the connection
     * once this output is written. */
    bool (*output)(struct front_socket *socket);
    /* Frees socket->state. All streams are gone already. */
    void (*close)(struct front_socket *socket);
    /* Expires stalled uploads; see input_watch. Returns whether another check is needed. */
    bool (*check_uploads)(struct front_socket *socket);

    /* The following are optional. Begins a graceful shutdown; the default sets socket->ending. */
    void (*stop)(struct front_socket *socket);
    /* Starts or pauses reading, for a transport that applies backpressure of its own. */
    void (*read)(struct front_socket *socket, bool allowed);
    /* A write that had to wait has completed, and the socket's timeout was cleared. */
    void (*written)(struct front_socket *socket);
    /* The client has shut down its sending side, but may still read, as netcat does. False: close
     * the connection now, which is the default. */
    bool (*half_closed)(struct front_socket *socket);
    /* Do the first bytes show that the client is the `synod` command? */
    bool (*is_operator)(struct bytes first);
    /* Its connections stay on the core thread, and may be spares, for health checks. */
    bool local;
};

/* raw.c: a connection that is one call of its protocol's method. Input arrives as messages of any
 * size, and output leaves unchanged. The call is half-closed when the client sends no more or the
 * member stops. If it ends successfully the connection closes after its output, otherwise at once.
 */
extern const struct transport raw_transport;
/* It is not read while this much input waits for its call. */
#define RAW_BACKLOG_HIGH ((size_t)256 * 1024)

/* --- Sockets -----------------------------------------------------------------------------------*/

struct front_socket {
    struct list link;
    struct list dirty;
    struct list spare;     /* in front->spares, or in no list */
    struct list postponed; /* in front->postponed, or in no list */
    struct list unsettled; /* in io->pauses.sockets, or in no list */
    struct waited waited;
    struct host *host;
    struct io_thread *io;
    struct net_stream stream;
    struct front_protocol *protocol;
    struct front_protocol *accepted_for; /* which counts it; may be NULL */
    const struct transport *transport;   /* NULL until the first bytes are recognized */
    void *state;                         /* the transport's */
    struct front_session *session;       /* exists while there is a transport */
    struct timer timer;                  /* handshake, idle or write timeout */
    enum limit timer_limit;              /* which of these it is */
    size_t unsent;                       /* bytes of the pending write when the timer was set */
    uint32_t write_max;                  /* smaller on a slow link */
    uint32_t blocked_size;               /* of the pending write */
    uint64_t blocked_ms;                 /* when it began */
    struct timer stall_timer;            /* runs while a request may be unfinished */
    struct packet_cursor { /* for record_per_packet: a packet can span several writes */
        uint32_t left;     /* bytes of its body, once the header is complete */
        uint8_t header_taken;
    } packet;
    uint8_t silent_checks; /* by stall_timer, since the last byte arrived */
    uint8_t sniffed_size;
    uint8_t sniffed[SOCKET_SNIFF_MAX];
    bool uncounted;   /* in its host: it is a spare, was refused, or has moved */
    bool of_operator; /* see transport.is_operator */
    bool of_status;   /* as its listener; it then stays on the core thread */
    bool reads_first; /* a blocked write has ended, and the socket was not polled since */
    bool was_postponed;
    bool hung_up;   /* after a pause, the kernel had the end of its input */
    bool close_due; /* its connection has ended, and it waits to be closed */
    bool closing;
    bool ending;  /* further input is ignored */
    bool aborted; /* close at the end of this loop iteration, without waiting for the client */
};

/* A connection on its way to another I/O thread. */
struct adoption {
    struct net_handoff handoff;
    struct host *host; /* held for it */
    struct waited waited;
    uint64_t heard_ms; /* when the bytes arrived that were read of it */
};

/* Accepts one connection from a listener. */
void front_socket_accept(const struct front_listener *listener, uv_stream_t *queue);
/* At the end of a loop iteration: lets some postponed TLS handshakes continue. */
void front_sockets_resume(struct front *front);
/* For tests: a socket without a descriptor. Each write stays in progress until front_socket_take
 * appends it to `into`. */
struct front_socket *front_socket_detached(struct io_thread *io);
void front_socket_take(struct front_socket *socket, struct buffer *into);
/* Takes over a connection whose first `bytes` another I/O thread has read. */
void front_socket_adopt(struct io_thread *io, const struct adoption *adoption,
                        struct front_protocol *protocol, struct bytes bytes);
/* Starts or pauses reading. */
void front_socket_read(struct front_socket *socket, bool on);
void front_socket_receive(struct front_socket *socket, struct bytes bytes);
/* Schedules front_socket_flush for the end of this loop iteration. */
void front_socket_touch(struct front_socket *socket);
void front_socket_flush(struct front_socket *socket);
/* Closes the socket and logs `limit` after `ms`, unless socket->timer is cleared or set again. */
void front_socket_expire(struct front_socket *socket, enum limit limit, uint64_t ms);
/* Closes the socket now. Must not be called from a transport's input or output function. */
void front_socket_close(struct front_socket *socket);
/* Closes the socket after the requests in progress are answered. */
void front_socket_stop(struct front_socket *socket);

/* --- Sessions ----------------------------------------------------------------------------------*/

/* The part of a connection that its calls share: the client's identity and the budgets. It outlives
 * the socket until the core has released the last call. */
struct front_session {
    struct front_socket *socket; /* NULL once it is closed */
    struct io_thread *io;
    /* Constant after the transport has opened, so the core may read them. */
    const struct error_texts *errors;
    struct bytes certified; /* the common name in a verified client certificate; or empty */
    struct bytes subject; /* that certificate's subject in Java's spelling; raw connections only */
    struct bytes openssl_subject; /* the same in OpenSSL's */
    char remote[64];              /* the client's address */
    uint64_t host_hash;           /* of `remote` */
    struct host *host;
    bool of_operator; /* see transport.is_operator */
    bool of_status;   /* as its listener */
    uint64_t number;  /* unique in this process, from 1 */
    uint16_t remote_port;
    bool secure;        /* TLS */
    bool answers_pings; /* its transport has them */

    struct list streams;
    struct load_row *client_row; /* core only: the rows that it has used last; or NULL */
    struct load_row *prefix_row;
    struct list blocked;          /* core only: calls that wait for the client to read */
    struct list reading;          /* core only: in front->readers */
    uint64_t progress;            /* core only: changes when the client reads (output_credit) */
    uint64_t reserved;            /* core only: for the responses to its writes */
    size_t output_bytes;          /* core only: the sum of its calls' `waiting` */
    size_t borrowed_bytes;        /* core only: its calls' part of front->loan */
    size_t blocked_bytes;         /* core only: from EVENT_BLOCKED */
    bool evicted;                 /* core only: it is being closed, and is not in the total */
    bool write_blocked;           /* EVENT_UNBLOCKED is still to be sent */
    uint32_t holds;               /* by the socket, unreleased calls and blocked writes */
    _Atomic uint64_t input_bytes; /* held of the input budget, by both threads */
    _Atomic bool delayed;         /* a rate limit delays its next request */
    _Atomic bool paced;           /* a delayed request has started since the last idle timeout */
    _Atomic uint64_t heard_ms;    /* when its newest input arrived (pause.h) */
    _Atomic uint64_t hung_up_ms;  /* when the client was found to send no more; or 0 */
    uint64_t parse_iteration;     /* for a transport that limits parsing per loop iteration: */
    size_t parse_cost;            /* the work done in that iteration */
};

struct front_session *front_session_open(struct front_socket *socket, bool with_subject);
/* Ends all its streams and drops the socket's hold. */
void front_session_close(struct front_session *session);
/* The client sends no more. */
void front_session_hang_up(struct front_session *session);
/* These tell the core that a write keeps `size` bytes in memory, and that it has ended. */
void front_session_block(struct front_session *session, size_t size);
void front_session_unblock(struct front_session *session);
/* These handle ACTION_UNBLOCKED and ACTION_EVICT. */
void front_session_release_write(struct front_session *session);
void front_session_evict(struct front_session *session);

/* --- Streams -----------------------------------------------------------------------------------*/

struct stream;

/* A transport's operations on one kind of stream. Only `push` and `close` are required. */
struct stream_ops {
    size_t size;   /* of the transport's structure, which begins with a struct call */
    bool recycled; /* its blocks are kept on a free list; true for at most one kind */
    /* The stream has new output, or has finished. */
    void (*push)(struct stream *stream);
    /* The stream is gone: release the transport's part. */
    void (*close)(struct stream *stream);
    /* Receives what a handler passed to call_metadata. */
    void (*metadata)(struct stream *stream, struct bytes bytes);
    /* The core is ready for the next message. */
    void (*next)(struct stream *stream);
    /* Follows stream_wake, outside of any handler. */
    void (*woken)(struct stream *stream);
    /* Checks that the client is alive, and reports EVENT_ALIVE. */
    void (*ping)(struct stream *stream);
    /* On the core thread: expands a EVENT_COMPRESSED message, or fails the call and returns false.
     */
    bool (*decompress)(struct call *call, struct bytes compressed, struct buffer *message);
};

/* The I/O thread's half of a call. The core's half, struct call, is in the same block of memory.
 *
 * A stream finishes exactly once, with a code. Later output from the core is discarded. */
struct stream {
    struct list link;
    struct list woken;
    /* Constant once the core knows the stream, so the core may read them. */
    struct front_session *session;
    const struct stream_ops *ops;
    const struct method *method; /* NULL until the request's header is complete */
    const void *context;         /* passed from the transport to the method's handlers */
    struct buffer token;         /* the authentication token; empty: none */
    struct buffer scope;         /* the prefix of the proxy that sent it (machine/fence.h) */
    int64_t foreign_lease;       /* of its last command (fence_foreign_lease) */
    uint64_t arrived_ms;         /* the earliest that its request may have arrived (pause.h) */
    uint64_t timeout_ms;         /* that its client has named; or 0 */
    bool scoped;                 /* a proxy sent it */
    bool old_etcd_client;        /* it says that it is etcd's Go client 3.4 or 3.5 */
    bool ignores_certificate;    /* the client certificate does not authenticate this call */
    bool converts_output;        /* its transport collects each message, within the input budget */

    _Atomic bool awaits_input; /* raw: the core holds the first part of a large request */
    _Atomic bool abandoned;    /* it has failed or is gone, which the core may not have heard yet */
    bool unsettled;            /* it is `held` by pause_hold */
    bool held;                 /* a message is with the core, and the next one must wait */
    uint8_t burst;             /* how many more messages need not wait (method.bursts) */
    bool taken;                /* a unary call has its message */
    bool known;                /* the core has had an event for it */
    bool gone;                 /* closed, and waiting for the core to release it */

    struct buffer output;
    size_t output_sent;
    struct list half_sent; /* in io->half_sent */
    bool own_output;       /* the transport made it, so the core has not counted it */
    bool finished;
    bool delivered; /* it ended successfully, and all its output was given to the socket */
    enum grpc_code code;
    struct blob *text; /* of a failure, NUL-terminated; or NULL */

    struct timer deadline; /* the transport's; cleared when the stream finishes */
    uint64_t began_ns;
};

static inline const char *stream_text(const struct stream *stream)
{
    return stream->text != NULL ? (const char *)stream->text->data : "";
}

/* The output that the transport has not taken yet. */
static inline struct bytes stream_unsent(const struct stream *stream)
{
    return bytes_from(buffer_bytes(&stream->output), stream->output_sent);
}

/* For transports. The transport's part of a new stream is zeroed. */
struct stream *stream_new(struct front_session *session, const struct stream_ops *ops);
/* Sends an event to the stream's call. */
void stream_emit(struct stream *stream, enum io_event event, struct bytes bytes);
/* Schedules ops->woken. */
void stream_wake(struct stream *stream);
/* Sets the token, before the first event. */
void stream_set_token(struct stream *stream, struct bytes token);
/* False: a large token puts the connection over its share, and the stream has failed. */
bool stream_admit_token(struct stream *stream);
/* The transport has taken `size` bytes of stream_unsent. */
void stream_output_taken(struct stream *stream, size_t size);
/* After a socket's output was gathered: frees the memory for which credit was returned. */
void streams_shrink(struct io_thread *io);
/* Appends the transport's own output to a finished stream that has no other. */
void stream_output_add(struct stream *stream, struct bytes bytes);
/* Ends the call from the transport's side. */
void stream_fail(struct stream *stream, struct failure failure);
void stream_fault(struct stream *stream, enum fault fault);
/* The transport is done with the stream, and must not use it again. */
void stream_gone(struct stream *stream);

/* For the core. Returns space for output that is already accounted for, or NULL. */
uint8_t *stream_extend(struct stream *stream, size_t size);
void stream_run_action(struct stream *stream, const struct mail *action, struct bytes bytes);

/* --- The input budget (input.c) ----------------------------------------------------------------*/

/* The connection holds `more` bytes more and `less` bytes less. False: it now exceeds its share. */
bool input_hold(struct front_session *session, size_t more, size_t less);
/* Does the connection exceed its share? */
bool input_full(const struct front_session *session);
/* May a complete request of this size be handled? */
bool input_admits(const struct front_session *session, size_t size);
void input_init(struct front_socket *socket);
/* A request may be unfinished: calls transport->check_uploads periodically until it returns false.
 */
void input_watch(struct front_socket *socket);
/* Counts one check without progress. True: the upload has expired, and that was logged. */
bool input_stalled(struct front_socket *socket, uint8_t *silent_checks);

/* --- Logging of limits (limit_log.c) -----------------------------------------------------------*/

/* On the socket's I/O thread. `fields` are further fields of the line, or "". */
void limit_log_socket(struct front_socket *socket, enum limit limit, const char *fields);
/* On the core: writes a line that an I/O thread has prepared. */
void limit_log_write(struct front *front, enum limit limit, const char *fields);

#endif
