/* What the files of Consul's API share: the front end's state, and one request. */
#ifndef SYNOD_FRONT_CONSUL_API_H
#define SYNOD_FRONT_CONSUL_API_H

#include "base/json.h"
#include "front/consul/directory.h"
#include "front/consul/front.h"
#include "front/consul/probe/prober.h"
#include "front/consul/target.h"
#include "front/http/router.h"
#include "service/consul/local/consul.h"

/* Clients choose features by this version. It is the lowest on which Nomad places services. */
#define CONSUL_API_VERSION "1.8.0"

/* The IDs of the checks that mark maintenance. The second is followed by the service's ID. */
#define CONSUL_NODE_MAINTENANCE "_node_maintenance"
#define CONSUL_SERVICE_MAINTENANCE "_service_maintenance:"

/* The label of a request in metrics. */
enum consul_area {
    AREA_KV,
    AREA_TXN,
    AREA_SESSION,
    AREA_AGENT,
    AREA_CATALOG,
    AREA_HEALTH,
    AREA_STATUS,
    AREAS,
};

struct consul_front {
    struct http_router router;
    struct http_route routes[3];
    struct mem *mem;
    struct consul_config config;
    struct consul_dns *dns;
    struct front *front;         /* NULL until consul_front_open */
    struct consul_guard guard;   /* its `member_address` is `address` */
    char address[NET_HOST_MAX];  /* of this member's machine: an IP address if one is known */
    uint16_t port;               /* of its first HTTP listener; 0: none */
    char too_large[192];         /* the response to a body that is not read at all */
    uint64_t requests[AREAS][2]; /* reads and writes */
    uint64_t shared_answers;

    struct directory *directory;
    struct timer indexing;        /* runs while the directory is behind the state */
    struct consul_prober *prober; /* NULL until consul_front_start */
    struct consul_reaper *reaper; /* likewise */
    struct answers *answers;
};

/* The node that a client stands for. */
struct caller {
    struct consul_node node;
    char id[CONSUL_UUID_TEXT];
};

struct decoder;
struct endpoint;
struct filter;

/* One request, from its arrival to its response. It is the state of its call. */
struct query {
    struct consul_front *api;
    struct call *call;
    const struct endpoint *endpoint;
    struct bytes name;       /* the decoded rest of the path after the endpoint's own */
    struct bytes agent_node; /* the node of the agent that sent it; empty: a direct client */
    struct bytes parameters; /* not decoded */
    struct bytes body;       /* kept only for a transaction that reads */
    struct filter *filter;   /* of ?filter, while `get` runs; otherwise NULL */
    bool agent_failed;       /* that node had failed before its agent started */
    bool accepts_gzip;
    bool prefers_text;
    bool has_token;
    uint8_t token_hash[CONSUL_TOKEN_HASH_SIZE];

    /* For reads. */
    bool stale;             /* it uses the local state */
    bool plain_text;        /* the response is not JSON */
    bool hashed;            /* its index is presented as a content hash */
    uint64_t max_stale_ns;  /* 0: no limit */
    struct bytes tags;      /* a list of the decoded ?tag parameters; see selection_prepare */
    struct bytes node_meta; /* the same for ?node-meta */
    uint64_t fresh_slot;    /* of the first state that it could have been answered from */
    struct consul_wait wait;
    uint8_t uuid[CONSUL_UUID_SIZE]; /* of the session that it names */
    struct consul_snapshot *snapshot;

    /* For writes: sends the response, unless the command was refused. */
    void (*applied)(struct query *query, const struct consul_result *result);
    char missing[160]; /* the permission to name if it is denied */
    uint8_t storage[];
};

/* Writes the body of a successful read, and returns its status. It may also fail the call. A body
 * that is not JSON goes straight into `out->out`, which is a struct buffer. */
typedef unsigned render_fn(struct query *query, struct json *out);
typedef void write_fn(struct query *query, struct decoder *body);

struct endpoint {
    const char *path;    /* after /v1/. If it ends with a slash, a name follows. */
    const char *missing; /* the error for an empty name; NULL: it may be empty */
    render_fn *get;
    write_fn *put;
    write_fn *delete;

    /* The rest concerns reads. `prepare` validates a request, and may adjust `wait`. `admits`
     * checks permissions before the read blocks. Both return false after failing the call. */
    bool (*prepare)(struct query *query);
    bool (*admits)(struct query *query);
    uint64_t (*index)(const struct query *query); /* NULL: it has none, and does not block */
    enum consul_topic topic;
    bool local;        /* it describes this member, so it needs no leader */
    bool early;        /* it is also answered while the member is catching up */
    bool any_age;      /* with ?stale, it is answered although the state's age is unknown */
    bool anonymous;    /* it needs no token */
    bool reads_by_put; /* `put` may start a read, which then gets the body; GET is not allowed */
};

/* Each ends with a NULL path. */
extern const struct endpoint consul_kv_endpoints[];
extern const struct endpoint consul_txn_endpoints[];
extern const struct endpoint consul_session_endpoints[];
extern const struct endpoint consul_agent_endpoints[];
extern const struct endpoint consul_catalog_endpoints[];
extern const struct endpoint consul_health_endpoints[];
extern const struct endpoint consul_status_endpoints[];

/* agent.c: does a registration have ?replace-existing-checks? */
bool consul_replaces_checks(struct arena *arena, struct bytes parameters);

/* status.c: redirects to this member's dashboard. */
void consul_show_dashboard(struct call *call);

/* dispatch.c: the handler of every route. */
void consul_dispatch(struct call *call, const struct route_request *request);
bool consul_needs_data(struct bytes raw_path);

/* --- query.c ---------------------------------------------------------------------------------- */

static inline struct machine *query_machine(const struct query *query)
{
    return front_machine(query->call->front);
}

/* It is reset when the handler returns. */
static inline struct arena *query_arena(const struct query *query)
{
    return &query->call->front->arena;
}

/* The decoded value of the first parameter of that name; empty if there is none. */
bool query_value(const struct query *query, const char *name, struct bytes *ret_value);
bool query_has(const struct query *query, const char *name);
/* Go's notations of a boolean, and of a duration. */
bool consul_parse_bool(struct bytes text, bool *ret_value);
bool consul_parse_duration(struct bytes text, int64_t *ret_ns);
/* How long a query blocks, given its ?wait. */
uint64_t consul_wait_ns(int64_t requested);
/* Reads the parameters for consistency and blocking. False: the call has failed. */
bool query_read_options(struct query *query);
/* Runs the endpoint's `get` on a state that is recent enough, after blocking if requested. */
void query_read(struct query *query);
void query_submit(struct query *query, enum command_kind kind, const struct consul_command *fields,
                  void (*applied)(struct query *query, const struct consul_result *result));
/* An empty buffer with the limit of a response. The caller releases it. */
struct buffer query_buffer(const struct query *query);
/* Responds with the JSON in the buffer, and releases that. */
void query_respond(struct query *query, unsigned status, struct buffer *json);
/* Two values for `applied`: an empty body; and `true`, or `false` if an operation failed. */
void respond_empty(struct query *query, const struct consul_result *result);
void respond_success(struct query *query, const struct consul_result *result);
/* The milliseconds for X-Consul-LastContact. */
uint64_t query_last_contact_ms(const struct query *query);
bool query_knows_leader(const struct query *query);

/* --- negotiation.c ---------------------------------------------------------------------------- */

/* Is this the first media type in the Accept header? */
bool request_prefers(const struct route_request *request, const char *type);
/* Remembers what the client accepts. */
void query_negotiate(struct query *query, const struct route_request *request);
/* Compresses the body into `out`, if the client accepts that and its size is suitable. Otherwise
 * `out` stays empty. */
void query_compress(const struct query *query, struct bytes body, struct buffer *out);
/* Sends the response, with that compressed body instead of its own unless it is empty. */
void query_send(struct query *query, const struct http_response *response, struct bytes compressed);

/* --- caller.c --------------------------------------------------------------------------------- */

/* The token of a request; empty if it has none. */
struct bytes request_token(struct arena *arena, const struct route_request *request);
/* Remembers the request's token. */
void query_take_token(struct query *query, const struct route_request *request);
/* Determines the user on the current state. False: the call has failed. */
bool query_identify(struct query *query);
struct authority query_authority(const struct query *query);
/* May the user read it? */
bool query_sees(const struct query *query, enum consul_resource resource, struct bytes name);
bool query_sees_check(const struct query *query, const struct consul_check *check);
/* A permission for the agent's node allows this too. Only the front end checks this space. */
#define CONSUL_AGENT_SPACE "_consul/agent/"
bool query_may_use_agent(const struct query *query, enum permission_kind kind);
/* A name in lower case, as permissions spell it. */
struct bytes consul_folded(struct arena *arena, struct bytes name);
/* The client's address, and the TaggedAddresses of a node that has only that address. */
struct bytes caller_address(const struct query *query);
struct bytes caller_tagged_addresses(struct arena *arena, struct bytes address);
/* The result borrows from `storage`, the connection and the arena. */
const struct consul_node *query_caller(const struct query *query, struct caller *storage);

/* --- denial.c --------------------------------------------------------------------------------- */

/* Before a write is submitted: remembers the first permission that the user lacks for it. */
void query_note_missing(struct query *query, enum command_kind kind,
                        const struct consul_command *c);
/* Fails the call with the permission that the user lacks, and returns false. */
bool query_deny(struct query *query);

/* --- errors.c --------------------------------------------------------------------------------- */

/* The codes of failed calls, named after the HTTP status that consul_status_of gives them. */
#define ERROR_400 GRPC_INVALID_ARGUMENT
#define ERROR_401 GRPC_UNAUTHENTICATED
#define ERROR_403 GRPC_PERMISSION_DENIED
#define ERROR_404 GRPC_NOT_FOUND
#define ERROR_409 GRPC_ABORTED
#define ERROR_413 GRPC_OUT_OF_RANGE
#define ERROR_500 GRPC_FAILED_PRECONDITION
#define ERROR_501 GRPC_UNIMPLEMENTED

#define CONSUL_RESERVED_ERROR "Synod maintains the check %q of this node itself"

extern const struct error_texts consul_errors;
unsigned consul_status_of(enum grpc_code code);
/* These fail the call and return false. */
bool query_fail(struct query *query, enum grpc_code code, const char *text);
/* In `format`, %s stands for `value` as it is, and %q for it in quotes, as Go writes it. */
bool query_fail_with(struct query *query, enum grpc_code code, const char *format,
                     struct bytes value);
/* The body has `size` bytes, which exceeds --consul-max-value-bytes. */
bool query_fail_size(struct query *query, size_t size);
/* Appends a format like that of query_fail_with. */
void consul_format(struct buffer *out, const char *format, struct bytes value);
void query_refuse(struct query *query, enum refusal refusal, struct bytes subject);
/* Appends Consul's text for a session ID that is no UUID. */
void explain_malformed_session(struct buffer *out, struct bytes id);
/* Appends Consul's text for a failed operation. */
void explain_failure(struct buffer *out, const struct consul_failure *failure);
/* Fails the call with the text in the buffer, and releases that. */
bool query_fail_buffer(struct query *query, enum grpc_code code, struct buffer *text);

#endif
