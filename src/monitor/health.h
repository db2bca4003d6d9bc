/* Computes the cluster's health status: whether it serves, how many more failures it survives, what
 * is wrong, and what to do. The result is a pure function of one member's view. The dashboard,
 * `synod status`, `synod demo` and the metrics all show it.
 *
 * Invariant: every statement about quorums comes from the current configuration's quorum predicates
 * (quorum/quorum.h) and the working links, never from counting members. */
#ifndef SYNOD_MONITOR_HEALTH_H
#define SYNOD_MONITOR_HEALTH_H

#include "monitor/report.h"
#include "monitor/thresholds.h"
#include "replica/request.h"
#include "world/world.h"

#define SILENT_MS 3000 /* three reports are missing */
/* Longer than SILENT_MS, so that a stopped member is silent for all peers before a link is
 * blamed. */
#define CUT_MS 5000
#define STUCK_MS 5000 /* for a sync, and for a write */
#define LAGGING_S 3
#define WARNINGS_MAX 16
#define NOTICES_MAX 8

#define MEMBER_BIT(i) ((member_set)1 << (i))

/* A member, as seen by the observer (the member that computes the status). */
struct view_member {
    char name[256]; /* its id while it has none */
    char client_url[272];
    char peer_url[272];
    bool unnamed;  /* it was added, and has not published its name yet */
    bool reported; /* `report` is current; otherwise it is the last one, or zero */
    bool linked;   /* the observer's connections to it and from it are both open */
    bool fresh;    /* it has started or reappeared within CUT_MS, so its links may not be up yet */
    struct report report;
    uint64_t report_age_ms;
    uint64_t round_trip_us;
    uint64_t slow_ms;          /* by how much it answers late, if that makes it sick; otherwise 0 */
    uint32_t restarts;         /* in a row, if it restarts in a loop; otherwise 0 */
    uint64_t lag_slots;        /* slots behind the most advanced member */
    uint64_t lag_s;            /* how long ago that member passed its slot */
    int64_t clock_ahead_ms;    /* relative to the observer's clock */
    enum link_trouble trouble; /* the error when the observer connects to it */
    enum link_distrust distrust;
    bool foreign; /* a member of another cluster answers at its address */
    const char *reason;
};

struct view {
    const struct configuration *configuration;
    uint32_t self; /* the observer's index; the member count if it is not a member */
    struct view_member members[MEMBERS_MAX];
    struct replica_wait wait; /* of the observer */
    bool described;           /* the observer comes from `synod init` */
    bool expects_archiver;
    uint64_t serving_ms;   /* since the observer first saw the cluster serve */
    bool grown;            /* see monitor_config */
    bool set_aside;        /* the observer has no data but that in damaged/ */
    bool waiting;          /* the observer is empty, and waits to join its cluster */
    bool bootstrapping;    /* the observer is an initial member with no cluster yet */
    bool in_setup;         /* the observer serves only root (machine/auth/setup.h) */
    bool long_outage;      /* the cluster has not served for longer than an election takes */
    bool no_space;         /* the NOSPACE alarm is raised */
    member_set corrupt;    /* the members with a CORRUPT alarm */
    member_set running;    /* the client has reached these, even if no member does */
    const char *directory; /* the observer's data directory, as an absolute path; NULL: unknown */
    /* The lease of an unfinished import from etcd, ZooKeeper and Consul; 0: there is none. */
    int64_t imports[3];
    bool receives;      /* a split or live import into this cluster is unfinished */
    bool receives_etcd; /* `synod import --live` has begun, and has not switched */
    bool awaits_import; /* the observer refuses ZooKeeper's clients until an import has finished */
    uint64_t wall_ms;
    bool zoned; /* show times in the zone `zone_minutes` east of UTC */
    int zone_minutes;
};

enum health {
    HEALTH_GOOD,
    HEALTH_DEGRADED,    /* it serves, but there is a warning */
    HEALTH_UNAVAILABLE, /* it cannot commit writes */
};

struct warning {
    const char *kind; /* for programs: doc/operations/monitoring.md lists them */
    member_set members;
    char text[768];    /* "what: why"; the part before the colon may appear in the headline */
    char advice[1024]; /* commands are enclosed in backticks */
};

struct cluster_health {
    enum health health;
    char headline[1024];
    uint32_t tolerated;   /* any set of this size may fail; a lower bound above 13 voters */
    int leader;           /* the index of a leader that a quorum follows; -1: none */
    int survivor;         /* the index of the member to run `synod recover` on; -1: none */
    member_set alive;     /* heard by the observer, or by a member that it hears */
    member_set differing; /* diverged, or their state differs from the majority's */
    member_set must_run;  /* stopping one of these would cause or prolong an avoidable outage */
    member_set hears[MEMBERS_MAX];
    uint64_t silent_ms[MEMBERS_MAX]; /* since any other member heard it */
    uint32_t warnings_count;
    struct warning warnings[WARNINGS_MAX]; /* the most severe first */
    uint32_t notices_count;
    struct warning notices[NOTICES_MAX]; /* these do not change `health` */
    struct warning *last;                /* the latest of either; NULL: there was no space for it */
};

void health_compute(const struct view *view, struct cluster_health *ret_health);

/* The value of `alive` alone. The observer must be a member. */
member_set health_alive(const struct view *view);
/* Does the cluster commit writes? The observer must be a member. */
bool health_serves(const struct view *view);

/* warnings/order.c: adds all warnings and notices. `alive` and `hears` must be filled in first. */
void health_find_warnings(const struct view *view, struct cluster_health *health);

/* warnings/message.c */
/* Adds a warning, whose text is "what: why". The headline shows the part before the colon. */
void health_warn(struct cluster_health *health, const char *kind, member_set members,
                 const char *format, ...) PRINTF_LIKE(4);
void health_notice(struct cluster_health *health, const char *kind, member_set members,
                   const char *format, ...) PRINTF_LIKE(4);
/* Appends whole sentences to the advice of the warning or notice that was added last. */
void health_advise(struct cluster_health *health, const char *format, ...) PRINTF_LIKE(2);

struct names {
    char text[256];
};

/* "m1, m2 and m3", with `last` instead of " and ". */
struct names view_names(const struct view *view, member_set set, const char *last);
/* Removes and returns the member whose name sorts first. */
uint32_t view_take_first(const struct view *view, member_set *set);

struct span {
    char text[32];
};

/* "45 s", "12 min", "5 h" or "29 days". */
struct span span_of(uint64_t seconds);
/* The same, but at least 1 s. */
struct span span_of_age(uint64_t age_ms);

/* What the checks in warnings/ share with the summary and the count of safe failures. */
/* The reporting members with an expired certificate that a restart does not renew, or with files
 * that would not work after a restart. */
member_set view_bad_certificates(const struct view *view);

struct quota_outlook {
    const struct report *fullest; /* NULL: no member reports a quota */
    uint64_t percent;
    uint64_t full_in_s; /* the soonest; 0: not within QUOTA_FORECAST_S */
};

struct quota_outlook view_quota(const struct view *view);

enum certificate_state {
    CERTIFICATE_VALID,
    CERTIFICATE_EXPIRING,
    CERTIFICATE_EXPIRED,
};

struct certificate_outlook {
    uint64_t expires_s; /* 0: there is no certificate */
    uint32_t member;
    enum port port;
    enum certificate_state state;
};

/* Of the certificates in the worst state, the first to expire. */
struct certificate_outlook view_certificate(const struct view *view);
/* Will an archiver that did not stop on purpose have missed its report, `in_ms` from now? */
bool archive_is_overdue(const struct report *report, uint64_t in_ms);

/* survivor.c */
/* The value of `survivor`. `leader` and `differing` must be filled in first. */
int health_find_survivor(const struct view *view, const struct cluster_health *health);
/* True if no voter can vote again, and the only data left is in damaged/ directories. */
bool health_is_set_aside(const struct view *view);
/* True if the observer's data was set aside, and the members may differ from those it knows. */
bool health_is_blind(const struct view *view);
/* For a cluster that does not serve: says how to recover from damaged/, if a member has files
 * there. */
void health_warn_set_aside(const struct view *view, struct cluster_health *health);
void health_find_rival(const struct view *view, uint32_t index, struct cluster_health *health);

#endif
