/* The planner: what clients will wait, and how often the cluster will stand still, for a given
 * layout of members; and which layout is best. Arithmetic alone; src/plan/README.md has the
 * formulas.
 *
 * Times are milliseconds, rates are by the second. A *site* is a place where members or clients
 * stand, and that can fail as a whole: a region. */
#ifndef SYNOD_PLAN_PLAN_H
#define SYNOD_PLAN_PLAN_H

#include "consensus/engine.h"

#define PLAN_SITES_MAX 13
#define PLAN_MEMBERS_MAX 9
#define PLAN_NAME_MAX 64
#define PLAN_WITHIN_A_SITE 1.0 /* the usual round trip */

struct plan_site {
    char name[PLAN_NAME_MAX];
    uint32_t zones; /* over which members are spread here; 0: none may stand here */
    double clients; /* the part of all requests that comes from here; the parts add up to 1 */
};

/* What is given: the sites, the machines, and the load. */
struct plan_world {
    uint32_t count;
    struct plan_site sites[PLAN_SITES_MAX];
    double rtt[PLAN_SITES_MAX][PLAN_SITES_MAX]; /* [a][a]: between two machines of one site */
    double sync;
    double uplink_bytes; /* a second */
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

/* The name of each; NULL behind the last. */
const char *plan_read_mode(size_t mode);
/* The same for `synod member acks`: 0 to the leader, 1 direct. */
const char *plan_acks(size_t direct);

struct plan_layout {
    uint32_t count;
    uint32_t sites[PLAN_MEMBERS_MAX];
    uint32_t leader;
    bool ordered; /* as in the cluster, where that decides whose slot is next; else the worst order
                   */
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
    double writes_max; /* the most that the cluster takes */
    const char *limit; /* what limits them */
};

/* What members have to be started with. */
struct plan_timings {
    uint32_t heartbeat;
    uint32_t election;
    uint32_t lease;
    bool adaptive; /* they are the defaults, so no flag has to fix the election timeout */
};

/* latency.c */
/* No sites and no load yet; usual machines. */
struct plan_world plan_world_usual(void);
/* Do its engine, quorums, read mode and acknowledgements go together? */
bool plan_possible(const struct plan_layout *layout);
/* Of a layout that is possible. */
struct plan_times plan_times(const struct plan_world *world, const struct plan_layout *layout);
struct plan_timings plan_timings(const struct plan_world *world, const struct plan_layout *layout);
/* For how long nobody can write after the leader was killed, or fell `silent`: the mean over its
 * possible successors. INFINITY if there is none. */
double plan_failover(const struct plan_world *world, const struct plan_layout *layout, bool silent);

/* failure.c */
enum plan_domain {
    PLAN_NOTHING,
    PLAN_ZONE,
    PLAN_REGION,
};

/* Do the others still elect a leader and write, after any one such domain has failed and so many
 * members besides, whichever they are? */
bool plan_survives(const struct plan_world *world, const struct plan_layout *layout,
                   enum plan_domain domain, int members);
/* Do the others go on without all members at this site? */
bool plan_survives_site(const struct plan_layout *layout, uint32_t site);
/* The zone of a member within its site, from 0. */
uint32_t plan_zone(const struct plan_world *world, const struct plan_layout *layout,
                   uint32_t member);
/* Minutes a year without writes. */
double plan_standstill(const struct plan_world *world, const struct plan_layout *layout);

/* search.c */
/* What a layout has to offer, and what there is to choose from. */
struct plan_goals {
    enum plan_domain domain; /* it survives one of these, */
    int spare;               /* and so many members */
    double standstill;       /* minutes a year, at most */
    uint32_t engines;        /* a bit for each place in engines_all; */
    uint32_t read_modes;     /* for each enum plan_reads; */
    uint32_t acks;           /* 1: to the leader, 2: direct */
    bool majority;           /* no other quorums */
    /* These members, unless its count is 0; this leader, if it is one of them; these quorums,
     * unless their count is 0. */
    struct plan_layout fixed;
};

enum plan_merit {
    PLAN_FASTEST,  /* for the load; of those within 5 %, the one with the fewest members */
    PLAN_WRITES,   /* the same for writes alone */
    PLAN_SMALLEST, /* the fastest with the fewest members, however long it stands still */
    PLAN_MERITS,
};

struct plan_choice {
    enum plan_merit merit;
    struct plan_layout layout;
    struct plan_times times;
    double standstill;
};

struct plan_choices {
    uint64_t layouts;                   /* that were compared; 0: none survives what was asked */
    uint32_t count;                     /* no goal is missed if the first is PLAN_FASTEST */
    struct plan_choice of[PLAN_MERITS]; /* those that offer something over the first */
};

/* Tries three, five and seven members, at most three at a site, with every leader, quorum system,
 * engine, read mode and way to acknowledge that the goals allow. */
void plan_search(const struct plan_world *world, const struct plan_goals *goals,
                 struct plan_choices *ret_choices);

#endif
