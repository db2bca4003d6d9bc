/* Sockets: a client's connection. The first bytes decide what is spoken on it: the HTTP/2
 * preface, the first byte of another protocol, or else HTTP/1.1.
 *
 * Invariant: at most one write is under way, and while one is, nothing is read: a client
 * that does not take its answers cannot ask for more. (Raw connections are read on: see raw.c.) */
#ifndef SYNOD_FRONT_SERVER_CONNECTION_H
#define SYNOD_FRONT_SERVER_CONNECTION_H

#include "front/grpc/encoding.h"
#include "front/server/front.h"
#include "net/net.h"

struct front_socket {
    struct list link;
    struct list dirty;
    struct io_thread *io;
    struct net_stream stream;
    struct timer timer;       /* handshake, idling without a call, a write that goes nowhere */
    enum limit timer_limit;   /* which of these it is */
    size_t unsent;            /* bytes of the pending write when the timer was set */
    struct timer stall_timer; /* runs while a request may be unfinished */
    uint8_t silent_checks;    /* by stall_timer, since the last byte arrived */
    uint8_t sniffed_size;
    uint8_t sniffed[4];
    bool uncounted;  /* it was refused, or another I/O thread has it now */
    bool pages_only; /* it may make no calls */
    bool closing;
    bool ending; /* close when everything is written */
    struct front_session *session;
    struct http_session *http;
    struct gateway *gateway;         /* of http, once something was posted */
    struct front_session *websocket; /* the gateway's session, after an upgrade */
    struct front_protocol *protocol; /* NULL: HTTP, or not known yet */
    struct stream *raw;              /* the one stream of its session */
};

/* Accepts one connection of a listener. */
void front_socket_accept(const struct front_listener *listener, uv_stream_t *queue);
/* A socket without a descriptor, and the other end of it: appends what it has written, which is
 * under way until then. */
struct front_socket *front_socket_detached(struct io_thread *io);
void front_socket_take(struct front_socket *socket, struct buffer *into);
/* Takes over a connection whose first bytes another I/O thread has read; `protocol` NULL: HTTP/2.
 */
void front_socket_adopt(struct io_thread *io, const struct net_passage *passage,
                        struct front_protocol *protocol, struct bytes bytes);
/* Reads, or lets the client wait. */
void front_socket_read(struct front_socket *socket, bool on);
/* Bytes came in. */
void front_socket_receive(struct front_socket *socket, struct bytes bytes);
/* There is something to write. */
void front_socket_touch(struct front_socket *socket);
/* Writes what there is; called once a turn for what was touched. */
void front_socket_flush(struct front_socket *socket);
/* Closes at once. */
void front_socket_close(struct front_socket *socket);
/* Ends in order: what is under way is answered. */
void front_socket_stop(struct front_socket *socket);

/* --- What nghttp2 allocates --------------------------------------------------------------------*/

/* Session memory: what nghttp2 allocates for a session. It asks for 26 KiB at the beginning, of
 * which an idle connection uses less than five: those, and no more, are to be resident. So the
 * first blocks lie side by side in a few pages of their own, what is used in front, and what is
 * only reserved (the table of streams, the rest of the frame to be) in pages that nobody touches.
 * Later blocks come from the I/O thread's allocator.
 *
 * Invariant: a block inside the pages is given back with all of them, and not before. */

struct session_memory {
    struct mem *mem;
    uint8_t *pages; /* NULL: the system gave none, and everything comes from `mem` */
    size_t front;   /* used from their beginning, */
    size_t back;    /* and from here to their end */
    bool opening;   /* new blocks go there */
};

/* Stays where it is as long as the session lives. */
nghttp2_mem session_memory_open(struct session_memory *memory, struct mem *mem);
/* After the session is gone. */
void session_memory_close(struct session_memory *memory);

/* --- Sessions ----------------------------------------------------------------------------------*/

/* Sessions: HTTP/2 on a socket. nghttp2 does the protocol; this is the glue between its callbacks
 * and the calls, with the limits that a hostile client meets.
 *
 * Flow control is by hand: the connection's window opens for everything that arrives, a stream's
 * window only for what its call has taken, so a call that does not get on stops itself alone. */

struct front_session {
    struct front_socket *socket;
    struct io_thread *io;
    nghttp2_session *http2; /* NULL: there is none, and only one stream at a time */
    struct session_memory memory;
    /* The common name in the client's certificate, if the connection has one that was verified: the
     * client is that user, unless it shows a token. Set before the first stream, and kept as long
     * as the session. */
    struct bytes certified;
    struct bytes subject; /* all of that certificate's; only on a raw connection */
    char remote[64];      /* its address */
    uint16_t remote_port;
    bool secure;          /* it speaks TLS */
    struct buffer fields; /* of the arriving request, until it is known to be gRPC */
    struct list streams;
    struct list pinged;  /* of them, those that wait for the answer to our ping */
    struct list crowded; /* the core's: calls that wait until more of the output was taken */
    uint32_t holds;      /* the socket's, and one for each call that the core has not released */
    /* Of all calls, not yet handed to nghttp2: what the core makes and the I/O thread gets rid of.
     */
    _Atomic size_t output_bytes;
    _Atomic uint64_t input_bytes; /* held of the input budget, by both threads */
    uint64_t bucket_ms;           /* when the allowances were last filled up */
    uint32_t resets;              /* allowances left */
    uint32_t pings;
    bool abused;
    uint64_t json_iteration; /* the last loop iteration that parsed a JSON message */
    size_t json_cost;        /* of the messages parsed in it */
};

/* The callbacks and options that all sessions share. */
enum status front_session_setup(struct front *front) MUST_CHECK;
void front_session_teardown(struct front *front);

struct front_session *front_session_open(struct front_socket *socket);
/* One without HTTP/2: of the gateway, or of another protocol. */
struct front_session *front_session_open_plain(struct front_socket *socket);
void front_session_close(struct front_session *session);
/* A stream of it was released. */
void front_session_let_go(struct front_session *session);
/* False: the connection is of no use any more. */
bool front_session_receive(struct front_session *session, struct bytes bytes);
/* Puts up to about FRONT_GATHER_SIZE bytes into io->gather; false: the connection is of no
 * use any more. */
bool front_session_produce(struct front_session *session);
/* NEWS_ALIVE follows if the client is. All streams that ask meanwhile share one ping. */
void front_session_ping(struct front_session *session, struct stream *stream);
/* GOAWAY; streams end, unary calls go on. */
void front_session_stop(struct front_session *session);
/* Nothing will be read or written any more. */
bool front_session_done(const struct front_session *session);

/* --- Streams -----------------------------------------------------------------------------------*/

/* Streams: the half of a call that its I/O thread works with: one HTTP/2 stream,
 * from its headers to its trailers. The other half is struct call (call.h), in the same block of
 * memory.
 *
 * Invariant: a stream is answered exactly once, with a code; what the core says of it after
 * that does not reach the client. */

struct stream {
    struct list link;
    struct list woken;
    struct list pinged;
    struct front_session *session;
    const struct method *method; /* NULL until the headers are complete */
    int32_t id;
    uint32_t header_bytes;

    /* what the headers say */
    char path[96 + 1];
    bool get;
    bool post;
    bool grpc; /* the content type */
    bool requires_leader;
    bool is_json;           /* a call of the gateway; the core may read this */
    struct json_call *json; /* its JSON state, until the stream is gone */
    char encoding[24];
    bool timed; /* it has a timeout */
    uint64_t timeout_ns;
    struct buffer token; /* empty: none */

    /* what comes in */
    struct framing framing;
    struct buffer backlog; /* bytes that wait for their call or a later iteration; window shut */
    size_t backlog_taken;  /* of a raw connection: so much of it was handed over */
    uint8_t silent_checks; /* by the socket's stall_timer, since the last byte arrived */
    _Atomic bool awaits_input; /* raw: the core holds the first part of a large request */
    bool held;                 /* a message is with the core, and the next one has to wait */
    bool taken;                /* a unary call has its message */
    bool half_closed;          /* the client sends no more */
    bool half_closed_told;
    bool known; /* to the core */
    bool gone;  /* closed; the core has to release it */

    /* what goes out */
    struct buffer output; /* framed messages */
    size_t output_sent;
    bool responding; /* headers are submitted */
    bool answered;   /* and were given to the socket */
    bool paused;     /* nghttp2 waits for more output */
    bool finished;
    bool delivered; /* it ended well, and all of that was given to the socket */
    enum grpc_code code;
    struct blob *text; /* of a failure, terminated; or NULL */
    char age[24];      /* of the state that was read, in milliseconds; empty: not to be told */
    /* Output of this call that the client has not taken, wherever it is. */
    _Atomic size_t waiting;

    struct timer deadline;
    uint64_t began_ns;
};

static inline const char *stream_text(const struct stream *stream)
{
    return stream->text != NULL ? (const char *)stream->text->data : "";
}

struct stream *stream_new(struct front_session *session, int32_t id);
/* To its call, which knows of it from then on. */
void stream_tell(struct stream *stream, enum news news, struct bytes bytes);
/* HTTP/2 has closed it. */
void stream_gone(struct stream *stream);
void stream_header(struct stream *stream, struct bytes name, struct bytes value);
/* The headers are complete; without HTTP/2, the method is known by other means. */
void stream_begin(struct stream *stream);
void stream_begin_call(struct stream *stream, const struct method *method);
void stream_data(struct stream *stream, struct bytes bytes);
void stream_half_close(struct stream *stream);
/* nghttp2 took `size` bytes of output; called from the session. */
void stream_output_taken(struct stream *stream, size_t size);
/* Nobody will take what waits. */
void stream_output_drop(struct stream *stream);
/* The end of the turn, for a stream that was woken. */
void stream_run_woken(struct stream *stream);
/* For the metrics; once for each stream. */
void stream_count_end(struct stream *stream, enum grpc_code code);
/* Ends it from this side. */
void stream_fail(struct stream *stream, struct failure failure);
/* The same, and frees its buffered input at once. */
void stream_fail_input(struct stream *stream, struct failure failure);

/* --- The input budget (input.c) ----------------------------------------------------------------*/

/* The connection holds `more` bytes more and `less` bytes less. False: it now exceeds its share. */
bool input_hold(struct front_session *session, size_t more, size_t less);
/* Does the connection exceed its share? */
bool input_full(const struct front_session *session);
/* May a complete request of this size be handled? */
bool input_admits(const struct front_session *session, size_t size);
void input_init(struct front_socket *socket);
/* A request may be unfinished: checks the socket for stalled uploads until none is left. */
void input_watch(struct front_socket *socket);

/* --- Logging of limits (limit_log.c) -----------------------------------------------------------*/

/* On the socket's I/O thread. `fields` are further fields of the line, or "". */
void limit_log_socket(struct front_socket *socket, enum limit limit, const char *fields);
/* On the core: writes a line that an I/O thread has prepared. */
void limit_log_write(struct front *front, enum limit limit, const char *fields);

/* --- What the core orders ---------------------------------------------------------------------*/

/* Room for output, which is counted already; stream_push when it is filled. NULL: there is none. */
uint8_t *stream_extend(struct stream *stream, size_t size);
/* Lets nghttp2 know that there is something to send: output, or the end. */
void stream_push(struct stream *stream);
void stream_finish(struct stream *stream, enum grpc_code code, struct bytes text);
void stream_next(struct stream *stream);
void stream_release(struct stream *stream);
/* One of these, in a message. */
void stream_obey(struct stream *stream, const struct mail *order, struct bytes bytes);

/* --- Other protocols ---------------------------------------------------------------------------*/

/* Raw connections: those that speak another protocol than HTTP (server.h: front_protocol). Such a
 * connection is one streaming call, whose messages are the bytes as they arrive, and whose output
 * leaves as it is. So TLS, threads, users and all budgets are those of every other client.
 *
 * The call is half closed when the client sends no more, or the member stops. If it ends well, the
 * connection is closed behind its output; if it fails, at once. */

/* Begins the call of socket->protocol. Its session is the socket's, and ends it. */
struct stream *raw_open(struct front_socket *socket);
void raw_receive(struct stream *stream, struct bytes bytes);
/* Hands the call what has waited for it, and moves its output to io->gather. */
void raw_produce(struct stream *stream);
/* Reads the socket if that is `allowed` and the call keeps up; otherwise lets the client wait. */
void raw_read(struct stream *stream, bool allowed);

/* --- The gateway -------------------------------------------------------------------------------*/

/* The JSON gateway (grpc/gateway.h) on an HTTP/1.1 connection, which may become a WebSocket.
 *
 * Invariant: a connection has one call at a time. */

/* http.h's hook: a request was posted on this socket. */
bool gateway_post(void *socket, const struct http_request *request, struct bytes body);
/* Turns what its call has to say into HTTP, as long as not too much waits. Only for a socket
 * that has no write under way. */
void gateway_produce(struct gateway *gateway);
/* Is there a call? */
bool gateway_busy(const struct gateway *gateway);
/* Ends it as when the service stops: streams are over. NULL is allowed, here and below. */
void gateway_stop(struct gateway *gateway);
void gateway_close(struct gateway *gateway);

#endif
