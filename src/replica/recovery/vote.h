/* The one function that decides whether a member may vote, bootstrap or take another identity.
 * Detectors report evidence and change nothing. ../README.md has the table of states and evidence.
 *
 * Invariant: vote_next is pure. The model checker calls it too (lab/explore/votes), so the rules
 * that it checks are the rules that run. */
#ifndef SYNOD_REPLICA_RECOVERY_VOTE_H
#define SYNOD_REPLICA_RECOVERY_VOTE_H

#include "replica/recovery/rules.h"

/* The values are stored in the log and sent to peers. */
enum rollback {
    ROLLBACK_NONE,
    ROLLBACK_FOUND,     /* the member has lost its vote because its disk is an old one */
    ROLLBACK_ABANDONED, /* the cluster continues with another history: it has stopped for good */
};

/* The first four fields are stored in the log. */
struct vote {
    enum voter_status status;
    enum rollback rollback;
    uint64_t reach;    /* after a recovery: no peer relies on this member's log before this slot */
    bool reverted;     /* its log may have entries that no engine can tell from the chosen ones */
    bool copy;         /* the directory is a copy, which may be out of date (origin.c) */
    bool held;         /* it is new, and takes no part in a bootstrap until it is asked to */
    bool preparing;    /* peers are asked to record this incarnation as a voting one */
    bool bootstrapped; /* this process was new, and has one of the initial disks */
    bool restored;     /* it has only a backup's state, which no peer's data may replace */
    bool refuses; /* it was restored, and has found a cluster that began without it: it exits */
};

/* Each kind names the fields of struct evidence that it uses. */
enum evidence_kind {
    /* first, gap, copy, alone, on_request, restored; forgotten and began as for CONFIGURATION */
    EVIDENCE_START,
    EVIDENCE_REQUEST,       /* a client asks for a bootstrap */
    EVIDENCE_CLUSTER_SIGN,  /* an unverified sign that the cluster exists */
    EVIDENCE_CLUSTER_PROOF, /* a trusted peer is in a later configuration */
    /* listed, skipped, forgotten: a handshake names the initial disks. It is reported
     * before any other evidence of that handshake. */
    EVIDENCE_CLUSTER_DISKS,
    EVIDENCE_INITIAL_DISKS, /* listed: they include this member's disk */
    EVIDENCE_WITNESS,       /* forgotten, reused, reverted: what a peer or the log remembers */
    EVIDENCE_CONFIGURATION, /* began, granted, forgotten: a new configuration has begun */
    EVIDENCE_REPORTS,       /* reports, removed: what the peers have answered so far */
    EVIDENCE_OUTVOTED,      /* the cluster continues with a conflicting history */
    /* foreign, rival, removed, has_state, served: another member has its address */
    EVIDENCE_SUCCESSOR,
};

struct reports {
    const struct configuration *configuration;
    uint32_t self;
    const struct handshake *handshakes;
    member_set abandoned; /* members that have stopped for good with their history */
    uint64_t applied;     /* this member's last slot */
    bool incomplete;      /* the configuration may lack members that were added later */
    bool quiet;           /* a read lease of an earlier incarnation may still be running */
    bool promised;        /* the engine has executed VOTE_PROMISE for these reports */
};

struct evidence {
    enum evidence_kind kind;
    bool first;      /* an initial member that has never had a log */
    bool gap;        /* replay found that the log lacks records */
    bool copy;       /* the directory is not the original */
    bool alone;      /* the operator has given up all other members */
    bool on_request; /* an empty member bootstraps only when a client asks */
    bool listed;     /* see EVIDENCE_INITIAL_DISKS */
    bool restored;   /* its state is that of a backup */
    bool skipped;    /* the cluster was bootstrapped without any disk of this member */
    bool unanswered; /* a peer has not yet answered the current incarnation's handshake */
    bool restarted;  /* this is not the first incarnation on its disk */
    bool forgotten;  /* it had a vote in an incarnation, or with a log, that this disk lacks */
    bool reused;     /* another process has used its incarnation number, or a higher one */
    bool reverted;   /* its memory went back with its disk, and other voters have continued */
    bool granted;    /* the configuration gives its vote to the current incarnation */
    bool removed;    /* the cluster has removed it */
    bool foreign;    /* the successor belongs to another cluster */
    bool rival;      /* which has not added it, while restored peers of its own wait for it */
    bool has_state;  /* it has applied entries, or was restored from a backup */
    bool served;     /* this process has been ready */
    uint64_t began;  /* the configuration began after this slot; UINT64_MAX: `reach` is from it */
    struct reports reports;
};

/* The caller executes them in this order. */
enum vote_effect {
    VOTE_REGAINED = 1 << 0, /* drop all earlier incarnations: no peer can rely on them any more */
    VOTE_RENUMBER = 1 << 1, /* begin a new incarnation, and drop unsent messages and all reports */
    VOTE_STORE = 1 << 2, /* write the state; nothing that depends on it is sent before the sync */
    VOTE_ANNOUNCE = 1 << 3, /* exchange handshakes with all peers */
    VOTE_FORGET = 1 << 4,   /* the engine stops voting */
    VOTE_PROMISE = 1 << 5,  /* the engine takes `plan`; then report again, with `promised` */
    VOTE_AWAIT = 1 << 6,    /* only the delivery of plan.slot is missing */
    VOTE_STOP = 1 << 7,     /* stop serving */
    VOTE_REPLACE = 1 << 8,  /* take the successor's identity, and set the log aside */
    VOTE_DISCARD = 1 << 9,  /* set the log aside, and start again without it */
};

struct vote_step {
    struct vote vote;
    unsigned effects;
    struct recovery_plan plan;
    const char *notice; /* for the operator; may be NULL */
};

struct vote_step vote_next(struct vote vote, const struct evidence *evidence) MUST_CHECK;

/* The status that peers see, and that the metadata record stores. */
static inline enum voter_status vote_published(struct vote vote)
{
    return vote.status == VOTER_WAITING ? VOTER_LOST : vote.status;
}

/* It has never had a vote, and its disk may be one of the initial ones. */
static inline bool vote_is_unused(struct vote vote)
{
    return vote.status == VOTER_NEW || vote.status == VOTER_WAITING;
}

/* It may propose and accept the initial disks. */
static inline bool vote_may_bootstrap(struct vote vote)
{
    return vote.status == VOTER_NEW && !vote.held;
}

static inline bool vote_is_intact(struct vote vote)
{
    return vote.status == VOTER_INTACT && !vote.copy;
}

/* Its peers must not count on it yet, although its status is intact or new. */
static inline bool vote_is_behind(struct vote vote, uint64_t applied)
{
    return applied < vote.reach || vote.held || (vote.copy && vote.status == VOTER_INTACT);
}

/* A member that has no vote and has never served may have been given a wrong identity. */
static inline bool vote_is_provisional(struct vote vote, bool served)
{
    return vote.status != VOTER_INTACT && !served;
}

#endif
