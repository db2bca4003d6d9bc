/* The seeded test of flow control: a member without a network or threads (rig.c), clients of four
 * protocols (clients.c), the invariants (checks.c), and the steps that a seed picks (flow_test.c).
 */
#ifndef SYNOD_TEST_FLOW_FLOW_H
#define SYNOD_TEST_FLOW_FLOW_H

#include "front/server/output.h"

#include <nghttp2/nghttp2.h>

#define KIB ((size_t)1024)
#define CLIENTS_MAX 32
#define CHANNELS_MAX 64
#define LIST_LENGTH 24U /* of etcd's range of keys, and of Redis's queue */
#define TICK_MS 500

enum protocol {
    ETCD,
    REDIS,
    ZOOKEEPER,
    CONSUL,
    PROTOCOLS
};

/* The kinds of values. The seed picks the size of BIG. JOB is as large as SMALL. */
enum value {
    TINY,
    SMALL,
    BIG,
    JOB,
    VALUES
};

enum client_role {
    ETCD_GET,
    ETCD_LIST,
    ETCD_TXN,
    ETCD_WATCH,
    REDIS_GET,
    REDIS_WORKER,
    REDIS_SUBSCRIBER,
    ZOOKEEPER_GET,
    CONSUL_GET,
    CONSUL_TXN,
    ROLES
};

enum pace {
    PROMPT,
    SLOW_SOCKET, /* only TCP shows its progress */
    SLOW_WINDOW, /* only credit shows its progress */
    PAUSING,     /* reads its socket, but leaves some gRPC streams unread */
    STALLED,
    PACES
};

/* The states that a campaign must reach. */
enum state {
    LANE_WAIT,
    HUGE_WAIT,
    EXPRESS_USED,
    LOAN_USED,
    STALL_CUT,
    EVICTION,
    CALL_WINDOW_FULL,
    CONNECTION_WINDOW_FULL,
    SHARED_PART,
    RESERVATION,
    SLOW_HOLDER,
    STATES
};

/* A gRPC stream, or the whole connection of another protocol. */
struct channel {
    int32_t id;
    struct buffer request;
    unsigned expected; /* values, not counting jobs and published values */
    unsigned arrived;
    unsigned jobs;
    enum value value; /* that is arriving */
    size_t matched;   /* bytes of it */
    size_t window_owed;
    bool listens; /* it also gets every published value */
    bool paused;
    bool reset;
    bool closed;
    bool succeeded;
};

struct client {
    enum protocol protocol;
    enum client_role role;
    enum pace pace;
    unsigned period;               /* it reads at least once in this many ticks */
    struct front_session *session; /* stays allocated until the end of the seed */
    nghttp2_session *http2;
    struct buffer unsent;
    struct channel channels[CHANNELS_MAX];
    unsigned channels_count;
    bool hung_up;
    bool may_be_cut;

    /* What checks.c has seen. */
    size_t unread;
    uint64_t activity;
    uint64_t progress_earliest; /* bounds on the observation at which it last made progress */
    uint64_t progress_latest;
    const struct call *holder;
    unsigned holding_ticks; /* while others waited, and since the last cut */
    bool evicted;
};

struct flow {
    uint64_t seed;
    struct prng prng;
    uint64_t trace;
    bool scarce;        /* the total is small enough to be reached */
    uint64_t elsewhere; /* unread output of further clients, which leaves nothing to borrow */
    size_t budget;
    size_t big_size;
    size_t requested; /* bytes, which bounds the cost of a seed */
    unsigned published[PROTOCOLS];
    bool stored[PROTOCOLS][VALUES];
    unsigned ticks;
    uint64_t observations;
    uint64_t cuts;
    bool reached[STATES];

    struct mem mem; /* of the server */
    struct mem clients_mem;
    struct front *front;
    struct io_thread *io;
    struct front_protocol *protocols[PROTOCOLS];
    struct client clients[CLIENTS_MAX]; /* the first ones write, one for each protocol */
    unsigned clients_count;
};

extern struct flow flow;

static inline struct client *clients_end(void)
{
    return flow.clients + flow.clients_count;
}

static inline unsigned draw_below(size_t bound)
{
    return (unsigned)prng_below(&flow.prng, bound);
}

/* --- rig.c ------------------------------------------------------------------------------------ */

/* A `total` of 0 selects the default. */
void server_open(bool mailboxes, size_t total);
void server_close(void);
/* Iterates over undelivered messages, starting from NULL. */
const struct mail *mail_next(const struct mailbox *box, const struct mail *mail);
/* Delivers one message. False: there is none. */
bool server_deliver(struct mailbox *box);
void server_run_core(void);
void server_run_io(void);
void server_run_replica(void);
/* Runs the server until it would sleep. */
void server_settle(void);
/* Advances the clock by TICK_MS, and fires the timers that are due. */
void server_tick(void);

/* --- clients.c -------------------------------------------------------------------------------- */

struct client *client_open(enum client_role role);
void client_close(struct client *client);
bool client_connected(const struct client *client);
/* These three return whether any bytes moved. */
bool client_send(struct client *client);
bool client_read(struct client *client, size_t most);
bool client_open_windows(struct client *client, size_t most);
/* Lets one client read all that it can get without any time passing. */
bool client_serve(struct client *client);
/* Stores the values that the clients of this role read. */
void store_values(enum client_role role);
void publish(enum protocol protocol);
struct channel *client_get(struct client *client, enum value value);
/* Makes the request that is typical of the client's role, if it can make one now. */
void client_request(struct client *client);
bool channel_complete(const struct client *client, const struct channel *channel);

/* --- checks.c --------------------------------------------------------------------------------- */

void require(bool holds, const char *invariant);
bool lanes_have_waiters(void);
/* Follows everything that the server does. Extends the trace, and checks cuts and evictions. */
void observe(bool may_cut);
void check_counts(void);
/* These need a settled server. */
void check_memory(void);
void check_no_lost_wakeup(void);
void check_holders(void);
void check_all_arrived(void);

#endif
