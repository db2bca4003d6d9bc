/* The verdict: does the cluster serve, how many more failures would it survive, what is wrong, and
 * what helps? A function of one member's view and of nothing else. The dashboard, `synod status`,
 * `synod demo` and the metrics all show what is computed here.
 *
 * Invariant: whatever is said about quorums comes from the era's own predicates (quorum/quorum.h)
 * and the links that work, never from counting members. */
#ifndef SYNOD_MONITOR_VERDICT_H
#define SYNOD_MONITOR_VERDICT_H

#include "monitor/report.h"
#include "world/world.h"

#define SILENT_MS 3000 /* three reports are missing */
/* Longer, so that a member that has stopped is silent for all before one of its links is blamed. */
#define CUT_MS 5000
#define STUCK_MS 5000 /* for a sync, and for a write */
#define LAGGING_S 3
#define FINDINGS_MAX 16

#define MEMBER_BIT(i) ((member_set)1 << (i))

/* A member, as the judge knows it. */
struct view_member {
    char name[256]; /* its id while it has none */
    char client_url[272];
    char peer_url[272];
    bool unnamed;  /* it was added, and has not published its name yet */
    bool older;    /* its version sends no reports */
    bool reported; /* `report` is current; otherwise it is the last one, or zero */
    struct report report;
    uint64_t report_age_ms;
    uint64_t round_trip_us;
    uint64_t slow_ms;          /* by how much it answers late, if that makes it sick; otherwise 0 */
    uint32_t restarts;         /* in a row, if it restarts in a loop; otherwise 0 */
    uint64_t lag_slots;        /* behind the furthest member, */
    uint64_t lag_s;            /* which was there so long ago */
    int64_t clock_ahead_ms;    /* of the judge's */
    enum link_trouble trouble; /* when the judge dials it */
    const char *reason;
};

struct view {
    const struct configuration *configuration;
    uint32_t self; /* the judge's place; the count of members if it has none */
    struct view_member members[MEMBERS_MAX];
    bool bootstrapping; /* the judge is a new initial member, and knows of no cluster yet */
    bool no_space;      /* that alarm is raised */
    member_set corrupt; /* that one, for these */
    member_set running; /* whoever asks has reached these, even if no member does */
    uint64_t wall_ms;
    bool zoned; /* times are told for a zone so far east of UTC: */
    int zone_minutes;
};

enum health {
    HEALTH_GOOD,
    HEALTH_DEGRADED,    /* it serves, and there is a finding */
    HEALTH_UNAVAILABLE, /* nothing is decided */
};

struct finding {
    const char *kind; /* for programs: doc/operations/monitoring.md lists them */
    member_set members;
    char text[768];   /* "what: why"; the part before the colon may stand in the headline */
    char advice[768]; /* commands stand between backticks */
};

struct cluster_verdict {
    enum health health;
    char headline[1024];
    uint32_t tolerated;   /* any so many more members may fail; beyond 13 voters, perhaps more */
    int leader;           /* the place of one that a quorum can follow; -1: none */
    member_set alive;     /* the judge hears them, or somebody whom it hears does */
    member_set differing; /* they have diverged, or their state is not that of most */
    member_set hears[MEMBERS_MAX];
    uint64_t silent_ms[MEMBERS_MAX]; /* since any other member heard it */
    uint32_t findings_count;
    struct finding findings[FINDINGS_MAX]; /* the gravest first */
};

void verdict_reach(const struct view *view, struct cluster_verdict *ret_verdict);

/* findings.c, for verdict.c */
/* Adds the findings, once it is known who is alive and who hears whom. */
void verdict_find(const struct view *view, struct cluster_verdict *verdict);

struct names {
    char text[256];
};

/* "m1, m2 and m3", with `last` in the place of " and ". */
struct names view_names(const struct view *view, member_set set, const char *last);

#endif
