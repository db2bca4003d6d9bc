/*
 * gRPC client: concurrent calls over HTTP/2, plain or in TLS, behind one descriptor.
 *
 * A client owns an epoll set and the timers. A connection owns one socket at a time, to one of a
 * list of endpoints. When the socket fails, every call on it ends with UNAVAILABLE, and the
 * connection moves to the next address or endpoint by itself. The caller owns a call's memory and
 * can reuse it without allocation: begin it, add a message, start it. Its callbacks come from
 * grpc_client_poll.
 *
 * Invariant: a started call ends exactly once, by on_end or by grpc_call_cancel. After that it may
 * be begun again, also from within on_end.
 */
#ifndef SYNOD_CLIENT_GRPC_GRPC_H
#define SYNOD_CLIENT_GRPC_GRPC_H

#include "client/error.h"
#include "net/address.h"
#include "net/grpc_code.h"
#include "net/lookup.h"
#include "net/tls.h"

#include <netinet/in.h>
#include <protobuf-c/protobuf-c.h>
#include <pthread.h>

#define GRPC_MESSAGE_MAX ((size_t)64 << 20)

struct grpc_status {
    int code;
    bool sent;      /* the request left this process, so the server may have acted on it */
    bool oversized; /* the response exceeds GRPC_MESSAGE_MAX */
    bool answered;  /* the code is the server's */
    enum server_error error;
    enum net_cause cause; /* if the connection has failed */
    char message[256];
};

/* Sets the code, the message and the error that it stands for. */
void grpc_status_set(struct grpc_status *status, int code, const char *message);

/* Was the request refused for want of a login, or of a newer one? */
static inline bool grpc_status_needs_login(const struct grpc_status *status)
{
    return status->code == GRPC_UNAUTHENTICATED || status->error == ERROR_TOKEN_OLD ||
           status->error == ERROR_NO_USER;
}

#define GRPC_ADDRESSES_MAX ((unsigned)NET_ADDRESSES_MAX)

union grpc_address {
    struct sockaddr_in6 six; /* first, so that an initializer zeroes every byte */
    struct sockaddr_in four;
    struct sockaddr any;
};

struct grpc_addresses {
    uint32_t count;
    union grpc_address of[GRPC_ADDRESSES_MAX];
};

/* A *pinned* endpoint stands for one address of a host name. Its `text` shows that address. Its
 * `url` keeps the name, which TLS verifies. */
struct grpc_endpoint {
    char text[280]; /* host:port, as the user gave it, without its scheme */
    struct net_address url;
    char name[280]; /* if pinned: the `text` of the name; otherwise empty */
    union grpc_address address;
};

static inline bool grpc_endpoint_is_pinned(const struct grpc_endpoint *endpoint)
{
    return endpoint->name[0] != '\0';
}

/* Parses "host:port", a URL or a bare "host" (port 2379). A name is resolved each time it is
 * dialled. `tls` applies if the text has no scheme. Returns false with a message. */
bool grpc_endpoint_parse(const char *text, bool tls, struct grpc_endpoint *ret_endpoint,
                         char *ret_error, size_t error_capacity);

/* Must it be resolved before it can be dialled? */
bool grpc_endpoint_is_name(const struct grpc_endpoint *endpoint);
struct grpc_endpoint grpc_endpoint_pin(const struct grpc_endpoint *name,
                                       const union grpc_address *address);
bool grpc_address_equal(const union grpc_address *a, const union grpc_address *b);
bool grpc_addresses_contain(const struct grpc_addresses *all, const union grpc_address *one);
/* Like net_lookup_read. A failed lookup has no addresses. */
bool grpc_lookup_read(int lookup, struct grpc_addresses *ret_found);

#define GRPC_PARKED_MAX 32

/* A lookup that took too long for its caller. */
struct grpc_parked {
    struct net_address name;
    int lookup;
    uint64_t since_ms;
};

struct grpc_timer {
    struct list link;
    uint64_t at_ms;
    void (*fire)(struct grpc_timer *timer);
};

struct grpc_client {
    int epoll;
    uint64_t now_ms; /* as of the last poll, or grpc_client_clock */
    uint64_t due_ms; /* no timer fires before */
    struct net_tls_config tls_config;
    struct net_tls *tls; /* from tls_config, on first use */
    char tls_problem[400];
    uint64_t trust_due_ms; /* when the TLS files are next looked at */
    uint64_t tls_reloads;  /* net_tls_reloads when the connections were last checked */
    struct list connections;
    struct list dirty; /* connections with something to write */
    struct list timers;
    bool any_size;                              /* answers may exceed GRPC_MESSAGE_MAX */
    char *token;                                /* sent with each call, owned; NULL: none */
    bool of_operator;                           /* its connections send GRPC_SETTING_OPERATOR */
    struct grpc_parked parked[GRPC_PARKED_MAX]; /* the oldest first */
    uint32_t parked_count;
    uint8_t read_buffer[64 * 1024];
};

#define GRPC_TICK_MS 10 /* timers fire up to this late */
#define GRPC_NEVER UINT64_MAX

/* A deadline that is never early: `now_ms` is rounded down. */
static inline uint64_t grpc_deadline(uint64_t now_ms, uint64_t timeout_ms)
{
    return timeout_ms == 0 ? now_ms : now_ms + timeout_ms + 1;
}

/* `client` must be zeroed. False, with errno: no descriptor is available. */
bool grpc_client_init(struct grpc_client *client);
/* Closes what is open, without callbacks. */
void grpc_client_release(struct grpc_client *client);
/* Sets now_ms, and returns it. This clock goes on while the machine sleeps, as leases do. */
uint64_t grpc_client_clock(struct grpc_client *client);
/* Waits up to the timeout for input, reads it, and fires the timers that are due. */
void grpc_client_poll(struct grpc_client *client, int timeout_ms);
/* Writes the pending output of all calls, batched per connection. */
void grpc_client_flush(struct grpc_client *client);
/* NULL: the TLS files are unusable; client->tls_problem says why. */
struct net_tls *grpc_client_tls(struct grpc_client *client);

/* Keeps a lookup for the next grpc_lookup_resume of its name. Retries therefore do not pile up
 * threads, and a name server that is slower than every attempt is still heard. */
void grpc_lookup_park(struct grpc_client *client, const struct net_address *name, int lookup);
/* Takes the name's parked lookup, or starts one. Returns as net_lookup_start does. */
int grpc_lookup_resume(struct grpc_client *client, const struct net_address *name);

void grpc_timer_init(struct grpc_timer *timer, void (*fire)(struct grpc_timer *timer));
/* It fires once; GRPC_NEVER stops it. */
void grpc_timer_set(struct grpc_timer *timer, struct grpc_client *client, uint64_t at_ms);

enum grpc_connection_state {
    GRPC_CONNECTING, /* until the server's SETTINGS; no call is sent before that */
    GRPC_READY,
    GRPC_WAITING, /* to dial the next endpoint */
    GRPC_CLOSED,  /* by grpc_connection_close */
};

#define GRPC_LATE_DIALS_MAX 4U

/* The socket of a handshake that has timed out. If it advances after all, the server is distant. */
struct grpc_late_dial {
    int socket;
    bool accepted;
    uint64_t step_ms;
};

struct grpc_connection {
    /* Set before grpc_connection_open; all borrowed. */
    const struct grpc_endpoint *endpoints;
    size_t endpoints_count;
    size_t endpoint; /* the one in use; set it to choose the first */
    void *owner;
    /* Called on every change to READY, and on every failure; may be NULL. */
    void (*on_state)(struct grpc_connection *connection);
    /* Time limit for a name lookup, and again for each step of the handshake. It doubles with each
     * round, and grows if the servers prove to be distant. 0: 2 seconds. */
    uint64_t dial_timeout_ms;
    /* After this much silence, with calls open, the server is probed; it has twice as long to
     * answer. 0, and at most: 5 seconds. */
    uint64_t probe_ms;
    /* If set, it replaces dial_timeout_ms while there is only one address to try, and the server
     * is then probed after 5 seconds. */
    uint64_t sole_timeout_ms;
    /* For a proxy. A call with `on_bytes` opens its own window, and after GOAWAY the calls that the
     * server has accepted continue. */
    bool relays;
    char **token; /* where this connection's token is; NULL: it uses the client's */

    /* Read-only for the owner. */
    struct grpc_client *client;
    enum grpc_connection_state state;
    char error[256]; /* where it last failed, and why */
    enum net_cause cause;
    uint64_t failures;    /* in a row; 0 once a server has answered */
    uint64_t failed_ms;   /* when the first of them was */
    uint64_t epoch;       /* failures ever */
    uint64_t refusals;    /* the last failures in a row that were not timeouts */
    uint64_t distance_ms; /* the slowest step of the last handshake, up to a second */
    bool reached;         /* it has been READY */
    bool draining;        /* it relays and has received GOAWAY: start no further call */

    /* Private. */
    struct nghttp2_session *session;
    int socket;         /* -1: none */
    struct ssl_st *ssl; /* NULL: plain */
    bool looking_up;    /* `socket` leads to the resolver thread */
    bool testing_tls;   /* `socket` only finds out whether the server speaks TLS */
    bool accepted;      /* the TCP connection is established */
    bool has_settings;  /* the server's SETTINGS have arrived */
    bool blocked;       /* it waits until the socket can be written to */
    bool in_session;    /* nghttp2 is calling us: the session must not be deleted */
    bool failing;       /* fail once nghttp2 has returned */
    struct list link;
    struct list dirty;
    struct list calls;
    uint32_t calls_count;
    union grpc_address address;  /* the last that was dialled for a name */
    struct grpc_addresses tried; /* of the current endpoint, in this round */
    bool untried;                /* that endpoint has further addresses */
    uint32_t further[2]; /* addresses beyond one per endpoint: in this round, and the last */
    struct grpc_timer timer;
    uint64_t dialled_ms;
    uint64_t step_ms;     /* when the current step of the handshake began */
    uint32_t steps;       /* that are complete */
    uint64_t patience_ms; /* the time that the slowest step so far justifies for each further one */
    struct grpc_late_dial late[GRPC_LATE_DIALS_MAX];
    uint32_t late_count;
    uint64_t read_ms; /* when bytes last came */
    bool probed;      /* since then */
    uint8_t *out;
    size_t out_size;
    size_t out_done;
};

/* Begins to connect. Calls may be started at once; they wait for the connection. */
void grpc_connection_open(struct grpc_connection *connection, struct grpc_client *client);
/* Drops the connection, ending its calls with UNAVAILABLE, and dials the next endpoint. */
void grpc_connection_fail(struct grpc_connection *connection, const char *why);
/* Like grpc_connection_fail, but calls that are `bound` continue on `rest`, which takes over the
 * socket. That needs `rest` to be CLOSED; close it again when it is idle. Not from a callback other
 * than a timer's. */
void grpc_connection_leave(struct grpc_connection *connection, struct grpc_connection *rest,
                           const char *why);
/* A WAITING connection takes over the socket of an idle, READY one with the same endpoints, which
 * is closed. Not from a callback other than a timer's. */
void grpc_connection_adopt(struct grpc_connection *connection, struct grpc_connection *other);
/* Skips the backoff, if the connection is waiting to redial, and resets it. */
void grpc_connection_hurry(struct grpc_connection *connection);
static inline bool grpc_connection_idle(const struct grpc_connection *connection)
{
    return list_empty(&connection->calls);
}

/* How many addresses a round tries, as far as the names have been resolved. */
static inline size_t grpc_connection_choices(const struct grpc_connection *connection)
{
    return connection->endpoints_count + max_u64(connection->further[0], connection->further[1]);
}

/* Has a READY connection as many calls as the server allows? Another would wait until one ends. */
bool grpc_connection_full(const struct grpc_connection *connection);
/* Ends calls without callbacks. Not from a callback. */
void grpc_connection_close(struct grpc_connection *connection);

/* Unlike base's buffers, it does not abort when memory runs out. */
struct grpc_buffer {
    uint8_t *data;
    size_t size;
    size_t capacity;
};

/* A request header. */
struct grpc_field {
    const char *name; /* static, in lower case */
    struct bytes value;
    bool secret; /* not indexed, so that compression does not relate it to other calls' values */
};

#define GRPC_FIELDS_MAX 3

struct grpc_call {
    /* One message of the answer, borrowed until the callback returns. It may cancel the call, but
     * not begin it again. May be NULL. */
    void (*on_message)(struct grpc_call *call, struct bytes message);
    void (*on_end)(struct grpc_call *call, const struct grpc_status *status);
    void *owner;
    bool needs_leader; /* a member without a leader must end the call */
    bool bound;        /* it cannot be repeated at another member */
    /* The following are optional. Further headers, read by grpc_call_start; unused ones have no
     * name. */
    struct grpc_field fields[GRPC_FIELDS_MAX];
    /* Replaces on_message on a connection that relays: the next piece of the response, with its
     * framing. The server sends one window more than grpc_call_consume has released. */
    void (*on_bytes)(struct grpc_call *call, struct bytes bytes);
    /* A response header or trailer that gRPC does not define. */
    void (*on_field)(struct grpc_call *call, struct bytes name, struct bytes value);
    /* Everything that was added to a stream has been sent. */
    void (*on_sent)(struct grpc_call *call);

    /* Private. */
    struct grpc_connection *connection; /* NULL unless active */
    int32_t stream;
    bool half_closed; /* the request's last message is in `out` */
    uint16_t http_status;
    struct list link;
    struct grpc_timer deadline;
    struct grpc_buffer out;
    size_t out_done;
    struct grpc_buffer in; /* a message of which only a part has come */
    struct grpc_status status;
};

void grpc_call_init(struct grpc_call *call);
void grpc_call_release(struct grpc_call *call);
bool grpc_call_active(const struct grpc_call *call);
/* How much of an incomplete message has arrived. */
size_t grpc_call_partial(const struct grpc_call *call);
/* Is it the only active call on its connection? */
bool grpc_call_alone(const struct grpc_call *call);
/* Forgets the previous request. Not while active. */
void grpc_call_begin(struct grpc_call *call);
/* Adds a message of `size` bytes and returns where to write it. NULL, or false: it is too large, or
 * memory has run out. */
uint8_t *grpc_call_message(struct grpc_call *call, size_t size);
bool grpc_call_pack(struct grpc_call *call, const ProtobufCMessage *message);
/* The message of a request that has exactly one; borrowed. */
struct bytes grpc_call_request(const struct grpc_call *call);
/* Exchanges the request with one that was put aside. Not while active. */
void grpc_call_swap_request(struct grpc_call *call, struct grpc_buffer *other);
/* Sends what was added, also for a second time. With `stream` the request stays open for more. A
 * timeout counts from now_ms; 0 is none. Returns false, and does nothing, if the connection is down
 * (neither CONNECTING nor READY). */
bool grpc_call_start(struct grpc_call *call, struct grpc_connection *connection, const char *path,
                     uint64_t timeout_ms, bool stream);
/* Sends what was added to an active stream since; `last` ends the request. */
void grpc_call_push(struct grpc_call *call, bool last);
/* Opens the window of an active call by `size` bytes, also beyond its initial size. */
void grpc_call_consume(struct grpc_call *call, size_t size);
/* Ends an active call without callbacks; harmless on others. */
void grpc_call_cancel(struct grpc_call *call);

#endif
