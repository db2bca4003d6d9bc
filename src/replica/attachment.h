/* The interface for the member-local parts of services, such as lease timers and wait queues
 * (service/local/part.h). They attach one set of hooks, and may use the functions here in
 * addition to request.h. The replica does not know what is behind the hooks. */
#ifndef SYNOD_REPLICA_ATTACHMENT_H
#define SYNOD_REPLICA_ATTACHMENT_H

#include "replica/request.h"

enum replica_notice {
    NOTICE_BEFORE_SNAPSHOT, /* a snapshot is about to replace the machine */
    NOTICE_AFTER_SNAPSHOT,  /* it has: any state may have changed, without an event */
    NOTICE_LESSOR_CHANGED,
    NOTICE_ROUTE_CHANGED, /* messages to the leader or the lessor may have been lost */
};

/* Hooks may submit requests, which are only collected. They never run the engine. */
struct replica_hooks {
    void *owner;
    /* Once per loop iteration, before the collected reads and writes are sent. */
    void (*tick)(void *owner, uint64_t now);
    /* The latest time for the next tick; TIME_NEVER if there is none. */
    uint64_t (*deadline)(const void *owner);
    void (*on_event)(void *owner, unsigned service, void *event); /* from machine_emit */
    void (*on_notice)(void *owner, enum replica_notice notice);
    /* From replica_send_lessor on another member. */
    void (*on_lessor_message)(void *owner, uint16_t from, bool is_answer, struct bytes body);
    /* The replica has failed all its requests and ticks no more. May be called repeatedly. */
    void (*stop)(void *owner);
    /* After `stop`, while the machine still exists. */
    void (*close)(void *owner);
};

/* Exactly once, between replica_open and replica_start. Every hook must be set. */
void replica_attach(struct replica *replica, const struct replica_hooks *hooks);
/* The `owner` of the hooks. */
void *replica_attached(const struct replica *replica);

struct mem *replica_mem(const struct replica *replica);
/* This member's node number. */
uint16_t replica_node(const struct replica *replica);
void replica_log(const struct replica *replica, enum log_level level, const char *message);
uint64_t replica_election_timeout(const struct replica *replica);
uint64_t replica_request_timeout(const struct replica *replica);
/* A monotonic clock that stops while clients cannot renew their leases and sessions. */
uint64_t replica_service_time(const struct replica *replica);
/* When that clock reaches `service_ns`, by replica_now; TIME_NEVER if it would stop before. It
 * continues only in a loop iteration, after which deadlines are computed again. */
uint64_t replica_service_wake(const struct replica *replica, uint64_t service_ns);
/* Why this member cannot serve requests now; OK if it can. */
enum status replica_serving(const struct replica *replica);
/* When this member will have had no leader for `patience_ns`; TIME_NEVER if it has one. */
uint64_t replica_cut_off_at(const struct replica *replica, uint64_t patience_ns);
/* A rate limit: true if `*next_ns` has come, which then moves to `now + pause_ns`. */
bool time_for(uint64_t *next_ns, uint64_t now, uint64_t pause_ns);

/* --- Holding a request -------------------------------------------------------------------------
 * The holder of a request keeps it in at most one list, by `link`, until it finishes it. */

enum request_kind {
    REQUEST_NONE,
    REQUEST_WRITE,
    REQUEST_READ,
    REQUEST_OTHER,
};

/* Sets its kind and deadline. False: this member does not serve, and the request is finished. */
bool request_admit(struct replica *replica, struct request *request, enum request_kind kind);
void request_finish(struct request *request, enum status status, const struct result *result);
/* A `done` callback that does nothing. */
void request_ignore(struct request *request, enum status status, const struct result *result);
/* Fails the requests whose deadline is at or before `until` (TIME_NEVER: all), oldest first. The
 * status is STOPPED if the replica has stopped. */
void requests_fail(struct replica *replica, struct list *requests, uint64_t until,
                   enum status status);
/* The earlier of `wake` and the first deadline in the list. */
uint64_t requests_wake(const struct list *requests, uint64_t wake);
/* Like replica_read for a request that was admitted, but calls `confirmed` instead of finishing it.
 */
void replica_confirm(struct replica *replica, struct request *request,
                     void (*confirmed)(struct replica *replica, struct request *request));

/* --- Writes of the member's own ----------------------------------------------------------------*/

/* Proposes a small command whose result nothing waits for. It bypasses the quota and the check of
 * the cluster version, and may be lost. */
void replica_propose(struct replica *replica, const struct command *command);
/* True if so many batches wait that the member's optional writes should. The queues of clients do
 * not count, because the member's own writes bypass them. */
bool replica_crowded(const struct replica *replica);
/* True if half of the backlog is used, so a client's further writes may soon be refused. */
bool replica_backlogged(const struct replica *replica);
/* False if there is no leader, or full disks prevent a write from being committed. */
bool replica_writable(const struct replica *replica);
/* True if this member takes proposals itself, as a leader does. */
bool replica_proposes(const struct replica *replica);

/* --- The lessor: the one member that the log names to run timers on its own clock --------------*/

/* `node` is NODE_NONE until a member has claimed the role. `round` and `era` are valid only on
 * the lessor itself. */
struct command_lessor replica_lessor(const struct replica *replica);
bool replica_is_lessor(const struct replica *replica);
#define LESSOR_MESSAGE_MAX 64u
/* Best effort. The body is copied. */
void replica_send_lessor(struct replica *replica, uint16_t to, bool is_answer, struct bytes body);

#endif
