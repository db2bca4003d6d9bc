/* What the files of the agent share. All of it runs on one thread. Times are in milliseconds of
 * agent_now. */
#ifndef SYNOD_AGENT_INTERNAL_H
#define SYNOD_AGENT_INTERNAL_H

#include "agent/agent.h"
#include "agent/local.h"
#include "agent/registry.h"
#include "front/consul/agent_node.h"
#include "front/consul/dns/message.h"
#include "net/http/client.h"

#define AGENT_REQUEST_MAX ((size_t)17 * 1024 * 1024)
#define AGENT_RESPONSES_MAX ((size_t)256 * 1024 * 1024) /* of all that are being received */
#define AGENT_DNS_QUERIES_MAX 256U
#define AGENT_RECURSIONS_MAX 128U /* of those queries, so that silent recursors stop no others */
#define AGENT_PROBES_MAX 256U
#define AGENT_TOKEN_MAX 4096U
#define AGENT_TOKEN_RULE "A token may have up to 4,096 printable ASCII characters"
#define AGENT_SILENCE_MS 3000U  /* see liveness_cut_off */
#define AGENT_PATIENCE_MS 1000U /* after this time without a response, another member is tried */

/* One address of an entry of --join, or of a learned member. Each of those has NET_ADDRESSES_MAX of
 * these in a row. */
struct upstream {
    struct agent *agent;
    struct net_address address;
    struct sockaddr_storage at; /* AF_UNSPEC: unused */
    bool resolving;
    bool unresolved;        /* the last lookup has failed, which was logged */
    struct link *renewal;   /* in progress; or NULL */
    uint64_t renewal_ms;    /* when that was sent */
    uint64_t renewal_token; /* the hash of its token */
    bool unanswered;        /* the last renewal, even if abandoned, may still be applied */
    struct link *inquiry;   /* for its cluster ID, in progress; or NULL */
    uint64_t inquiry_ms;    /* when the last one was sent */
    uint64_t trusted_ms;    /* a learned member may be chosen until this time */
};

struct liveness {
    struct upstream *current; /* it has acknowledged the last renewal; NULL: it has failed since */
    size_t fallback;          /* the member for stale reads while there is no current one */
    size_t cursor;            /* the last member that was tried */
    uint64_t attempt_ms;      /* when that was */
    uint64_t next_ms;
    uint64_t acknowledged_ms; /* when the last acknowledged renewal was sent; 0: there is none */
    uint64_t fence_ms;
    uint64_t serving_ms; /* when the fence was last lifted */
    uint64_t silent_ms;  /* since when all members are asked, and none responds; or 0 */
    unsigned failures;   /* since that renewal */
    uint64_t refused_ms; /* since when the members refuse the configured token; 0: they do not */
    const struct upstream *refuser; /* the last member that has refused it */
    uint64_t renewals_total;
    uint64_t failures_total;
    /* The last one that has renewed the node. It takes over if a reload brings a wrong token. */
    char proven_token[AGENT_TOKEN_MAX + 1];
    bool proven_next;
    bool gave_up; /* the token was refused from the start, so the agent exits */
    bool fenced;
    bool token_problem; /* `problem` is a refused token */
    char problem[512];  /* the cause of the last failure */
};

struct learned {
    json_t *members;  /* an array of HOST:PORT; or NULL */
    char cluster[17]; /* their cluster ID, in hexadecimal; empty: unknown */
    bool unsaved;
    bool failing; /* the last save has failed, which was logged */
    char *saving; /* the file's text; NULL: no save is in progress */
    int error;
    uv_work_t work;
};

struct agent {
    struct agent_config config;
    struct mem *mem;
    uv_loop_t loop;
    struct front *front;
    struct http_router router;
    struct consul_dns *dns;
    struct probe_context probes; /* its loop and buffer also serve the connections to members */
    struct net_tls *tls;
    char node[CONSUL_NAME_MAX];
    char id[CONSUL_UUID_TEXT + 1];
    char address[NET_HOST_MAX]; /* empty until it is known */
    int data_dir;
    struct upstream upstreams[2 * AGENT_MEMBERS_MAX * NET_ADDRESSES_MAX]; /* --join comes first */
    size_t upstreams_count;
    struct learned learned;
    uint64_t resolved_ms;
    uint64_t requests_total;
    uint64_t request_failures_total;
    struct list idle_links;
    unsigned idle_count;
    struct list requests;
    struct list changes;    /* of callers, which wait for their turn */
    struct list entries;    /* the registry */
    uint64_t registrations; /* rises when an entry becomes `registered` */
    struct liveness liveness;
    struct sync sync;
    struct dns_name domain; /* the members'; until a renewal, the configured or default one */
    unsigned dns_queries;
    unsigned recursions;
    struct list recursions_sent; /* those that do not wait for another one */
    uint64_t recursor_warning_ms;
    uint64_t dns_warning_ms; /* no refusal is logged before this time */
    unsigned probes_running;
    uint64_t crowded_warning_ms;
    uint64_t reclaim_ms; /* no check is asked to give up its place before this time */
    bool unsaved;        /* the registry differs from its file */
    bool reload_due;     /* after SIGHUP */
    uint64_t stop_ms;    /* when it began to stop; 0: it is running */
};

/* --- agent.c ---------------------------------------------------------------------------------- */

/* It keeps running while the machine is suspended, as the members' timers do. */
uint64_t agent_now(void);
/* Logs with one field, which `format` describes. */
void agent_log(struct agent *agent, enum log_level level, const char *message, const char *key,
               const char *format, ...) PRINTF_LIKE(5);
void agent_stop(struct agent *agent);

/* --- link.c: connections to members ----------------------------------------------------------- */

struct message {
    struct bytes method;
    struct bytes path; /* percent-encoded, like the query */
    struct bytes query;
    struct bytes token;
    struct bytes fields; /* further header lines */
    struct bytes body;
    bool for_node;       /* it gets AGENT_PATH_PREFIX */
    bool repeatable;     /* it may be sent again after a failure */
    bool stale;          /* any member may answer, even while the agent is fenced */
    bool streams;        /* the body of a response with status 200 is not collected */
    uint64_t wait_ms;    /* of a blocking query; otherwise 0 */
    uint64_t timeout_ms; /* beyond that; 0: the default */
    /* Not 0: a write that is repeatable until this time, and loses its worth with each delay. */
    uint64_t repeat_until_ms;
    struct call *writer; /* the caller that waits for this write, and outlives it; or NULL */
};

typedef void link_done_fn(void *owner, const struct http_client *client);
/* As http_reply_options.on_body. It may abandon the link. */
typedef void link_piece_fn(void *owner, struct bytes piece, uint64_t left);

struct link_events {
    link_done_fn *done;
    link_piece_fn *piece; /* for a message that `streams` */
};

bool links_open(struct agent *agent, struct text *error);
void links_tick(struct agent *agent);
/* Replaces the members that are used besides those in --join. */
void links_set_learned(struct agent *agent, const struct net_address *addresses, size_t count);
/* The number of upstreams in use. */
size_t links_addresses(const struct agent *agent);
bool upstream_is_learned(const struct upstream *upstream);
/* Has it an address, and is it in --join or has it just confirmed the cluster ID? */
bool upstream_is_usable(const struct upstream *upstream);
/* Cancels its renewal and inquiry, and voids its confirmation. */
void upstream_reset(struct upstream *upstream);
/* Sets the node's address if the upstream is not of the preferred family, but one in --join is.
 * A loopback address goes to `loopback` instead, because the member may know a better one. */
void links_choose_address(const struct upstream *upstream, char loopback[INET6_ADDRSTRLEN]);
/* Calls `done` once, and never before it returns. */
struct link *link_send(struct upstream *upstream, const struct message *message,
                       struct link_events events, void *owner);
/* The same for an inquiry, which asks for the cluster ID. The upstream is its owner. */
struct link *link_inquire(struct upstream *upstream, link_done_fn *done);
/* Gives the rest of the response to another owner. */
void link_hand_over(struct link *link, struct link_events events, void *owner);
/* Stops or resumes reading. Input that has arrived may still follow. */
void link_pause(struct link *link, bool paused);
const struct http_client *link_client(const struct link *link);
/* Closes it without `done`, and sets the pointer to NULL. Accepts a pointer to NULL. */
void link_abandon(struct link **link);
/* Can it be the value of a header? */
bool token_is_valid(struct bytes token);
/* Returns the prefix followed by the percent-encoded text. */
struct bytes url_with(struct arena *arena, const char *prefix, struct bytes text);

static inline struct bytes optional_text(const char *text)
{
    return text != NULL ? bytes_text(text) : BYTES_EMPTY;
}

static inline uint64_t number_field(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

/* --- members.c, metrics.c, data_dir.c --------------------------------------------------------- */

/* Reads the members that an earlier run has learned. */
void members_open(struct agent *agent);
/* `node` is the response to a renewal. */
void members_learn(struct upstream *from, const json_t *node);
/* Asks members for their cluster ID, when that is due. */
void members_tick(struct agent *agent);
/* Writes `partial`, and renames it durably. Runs on any thread. Returns 0 or an errno value. */
int agent_replace_file(int directory, const char *partial, const char *name, struct bytes rest);
enum status agent_metrics_open(struct agent *agent, struct text *error);

/* --- liveness.c: renewals and fencing --------------------------------------------------------- */

void liveness_open(struct agent *agent);
void liveness_tick(struct agent *agent);
/* Reads the clock, so it is right even directly after the process was frozen. */
bool liveness_fenced(const struct agent *agent);
/* Is the agent fenced, and has no member responded to anything for a while? */
bool liveness_cut_off(const struct agent *agent);
/* Renews soon, to find out whether the current member works. */
void liveness_verify(struct agent *agent);
void liveness_member_lost(struct upstream *upstream);

/* --- request.c: requests that survive a failover ---------------------------------------------- */

/* A member's response, or status 500 and the agent's own explanation. */
struct answer {
    unsigned status;
    struct bytes body;
    const struct http_reply *reply; /* NULL if it is the agent's */
    const struct message *message;  /* that it answers */
    struct agent *agent;
    /* Set if the response streams. `body` is then its first piece, and `left` more bytes follow.
     * The receiver must call link_hand_over or link_abandon. */
    struct link *link;
    uint64_t left;
    bool paused; /* it is answer_paused */
};

/* The agent's refusal of a write that has waited through its own pause. */
struct answer answer_paused(void);

typedef void answer_fn(void *owner, const struct answer *answer);

/* Copies the message. */
struct agent_request *agent_request_new(struct agent *agent, const struct message *message,
                                        answer_fn *done, void *owner);
const struct message *agent_request_message(const struct agent_request *request);
/* Calls `done` once, possibly before it returns, and then frees the request. */
void agent_request_start(struct agent_request *request);
/* It is not sent a second time from now on. */
void agent_request_end_repeats(struct agent_request *request);
/* Does the answer say that the cluster is unavailable? A write may still take effect. */
bool answer_shows_outage(const struct answer *answer);
/* Cancels a request whose `done` has not been called. Accepts NULL. */
void agent_request_free(struct agent_request *request);
/* Sends, moves or fails requests, as the clock and the current member require. */
void agent_requests_advance(struct agent *agent);

/* --- dns.c, recursor.c ------------------------------------------------------------------------ */

/* Ignores a name that is not valid. */
void agent_set_domain(struct agent *agent, struct bytes domain);
/* `response` is empty if every recursor has failed. */
typedef void recursed_fn(void *owner, struct bytes response);
/* Sends a valid query to each recursor in turn, until one answers. Calls `done` once, possibly
 * before it returns. */
void recursors_ask(struct agent *agent, struct bytes query, bool over_tcp, recursed_fn *done,
                   void *owner);

/* --- checks.c, script.c ----------------------------------------------------------------------- */

/* Runs the check at its interval, if it is of a kind that runs. Repeating either is harmless. */
void check_start(struct agent *agent, struct entry *check);
void check_stop(struct entry *check);
/* The node had failed, so checks that have not run since the agent started are critical. */
void checks_reset(struct agent *agent);
/* Like probe_start and probe_cancel. */
struct script *script_start(struct probe_context *context,
                            const struct consul_definition *definition,
                            const struct probe_events *events, void *owner);
void script_cancel(struct script *script);

#endif
