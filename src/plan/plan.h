/* The planner behind `synod plan`: predicts client latency and downtime for a layout of members,
 * and searches for the best layout. It is pure arithmetic; README.md has the formulas.
 *
 * Times are in milliseconds, and rates are per second. A "site" is a region: a location of members
 * or clients that can fail as a whole. */
#ifndef SYNOD_PLAN_PLAN_H
#define SYNOD_PLAN_PLAN_H

#include "consensus/engine.h"

#define PLAN_SITES_MAX 13
#define PLAN_MEMBERS_MAX 9
#define PLAN_NAME_MAX 64
#define PLAN_LOAD_S 10      /* members report their requests of so many seconds */
#define PLAN_READS_USUAL 45 /* the load, unless it is known */
#define PLAN_WRITES_USUAL 5
#define PLAN_WITHIN_A_SITE 1.0 /* the usual round trip */

struct plan_site {
    char name[PLAN_NAME_MAX];
    uint32_t zones; /* that members are spread over; 0: the site hosts no members */
    double clients; /* the fraction of all requests from here; the sites add up to 1 */
};

/* The inputs: the sites, the machines and the load. */
struct plan_world {
    uint32_t count;
    struct plan_site sites[PLAN_SITES_MAX];
    double rtt[PLAN_SITES_MAX][PLAN_SITES_MAX]; /* [a][a]: between two machines of one site */
    double sync;
    double uplink_bytes; /* per second */
    double disk_bytes;
    double writes;
    double reads; /* linearizable ones */
    double value_bytes;
    bool steady; /* writes come evenly spaced, and not at random */
};

/* As --read-mode. */
enum plan_reads {
    PLAN_QUORUM,
    PLAN_LEASE,
    PLAN_LOCAL, /* at the members that clients talk to */
    PLAN_READ_MODES,
};

/* The name of a read mode; NULL after the last. */
const char *plan_read_mode(size_t mode);
/* The same for `synod member acks`: 0 to the leader, 1 direct. */
const char *plan_acks(size_t direct);

struct plan_layout {
    uint32_t count;
    uint32_t sites[PLAN_MEMBERS_MAX];
    uint32_t leader;
    /* The members are in the cluster's order, which decides slot ownership in Mencius. Otherwise
     * the worst order is assumed. */
    bool ordered;
    struct quorum_system quorums;
    const struct engine_ops *engine;
    enum plan_reads reads;
    bool direct_acks;
};

/* Mean times of requests. */
struct plan_waits {
    double write;
    double read;
    double stale; /* a serializable read; a new connection costs twice that on top */
};

struct plan_times {
    struct plan_waits of[PLAN_SITES_MAX]; /* for sites with clients */
    uint32_t via[PLAN_SITES_MAX];         /* the member that they talk to */
    struct plan_waits mean;
    double request;    /* the mean over reads and writes */
    double writes_max; /* the maximum write rate */
    const char *limit; /* what limits them */
};

/* The timings that the members need. */
struct plan_timings {
    uint32_t heartbeat;
    uint32_t election;
    uint32_t lease;
    bool adaptive; /* the members arrive at them without flags */
};

/* latency.c */
/* Typical machines, with no sites and no load. */
struct plan_world plan_world_usual(void);
/* True if the engine, quorums, read mode and acknowledgement mode are compatible. */
bool plan_possible(const struct plan_layout *layout);
/* The layout must pass plan_possible. */
struct plan_times plan_times(const struct plan_world *world, const struct plan_layout *layout);
struct plan_timings plan_timings(const struct plan_world *world, const struct plan_layout *layout);
/* The write outage after the leader is killed, or goes `silent`, averaged over its possible
 * successors. INFINITY if there is none. */
double plan_failover(const struct plan_world *world, const struct plan_layout *layout, bool silent);

/* failure.c */
enum plan_domain {
    PLAN_NOTHING,
    PLAN_ZONE,
    PLAN_REGION,
};

/* True if the cluster can still elect a leader and write after losing any one `domain` plus any
 * `members` further members. */
bool plan_survives(const struct plan_world *world, const struct plan_layout *layout,
                   enum plan_domain domain, int members);
/* True if the cluster survives the loss of all members at this site. */
bool plan_survives_site(const struct plan_layout *layout, uint32_t site);
/* The zone of a member within its site, from 0. */
uint32_t plan_zone(const struct plan_world *world, const struct plan_layout *layout,
                   uint32_t member);
/* Minutes a year without writes. */
double plan_downtime(const struct plan_world *world, const struct plan_layout *layout);

/* search.c */
/* The requirements on a layout, and the options to choose from. */
struct plan_goals {
    enum plan_domain domain; /* must survive the loss of one such domain */
    int spare;               /* plus this many members */
    double downtime;         /* minutes a year, at most */
    uint32_t engines;        /* a bit for each index in engines_all */
    uint32_t read_modes;     /* a bit for each enum plan_reads */
    uint32_t acks;           /* 1: to the leader, 2: direct */
    bool majority;           /* no other quorums */
    /* Fixed choices: the members (unless `count` is 0), the leader (if it is one of them), and the
     * quorums (unless their count is 0). */
    struct plan_layout fixed;
};

enum plan_merit {
    PLAN_FASTEST,  /* for the load; of those within 5 %, the one with the fewest members */
    PLAN_WRITES,   /* the same for writes alone */
    PLAN_SMALLEST, /* the fastest with the fewest members, whatever its downtime */
    PLAN_MERITS,
};

struct plan_choice {
    enum plan_merit merit;
    struct plan_layout layout;
    struct plan_times times;
    double downtime;
};

struct plan_choices {
    uint64_t layouts; /* how many were compared; 0: none survives the required failures */
    uint32_t count;   /* no goal is missed if the first is PLAN_FASTEST */
    /* The best choice, then alternatives that beat it in some way. */
    struct plan_choice of[PLAN_MERITS];
};

/* Tries 3, 5 and 7 members, at most 3 per site, with every leader, quorum system, engine, read mode
 * and acknowledgement mode that the goals allow. */
void plan_search(const struct plan_world *world, const struct plan_goals *goals,
                 struct plan_choices *ret_choices);

#endif
