/* The quorum arithmetic behind vote_next: when the peers' reports suffice to recover a vote, or to
 * confirm a copied directory. vote.c explains why the rules are safe. */
#ifndef SYNOD_REPLICA_RECOVERY_RULES_H
#define SYNOD_REPLICA_RECOVERY_RULES_H

#include "consensus/engine.h"
#include "quorum/quorum.h"

/* The values up to VOTER_INTACT are stored in the log and sent to peers. */
enum voter_status {
    VOTER_UNKNOWN, /* nothing is recorded yet */
    VOTER_NEW,     /* an initial member with an empty directory; the cluster may not exist yet */
    VOTER_LOST,    /* it may have forgotten a promise: it learns and serves, but does not vote */
    VOTER_INTACT,  /* it remembers every promise that it made, and may vote */
    VOTER_WAITING, /* it was new, and has heard of its cluster: it never bootstraps */
};

/* What a peer has reported since it recorded this member's current incarnation. */
struct handshake {
    bool known;
    bool ready; /* the peer has recorded this incarnation as one that may vote */
    bool lost;  /* the peer is itself waiting to recover its vote */
    enum voter_status voter_status;
    uint64_t disk;
    struct ballot ballot; /* the highest that the peer has promised */
    uint64_t slot;        /* the last one in the peer's log */
};

struct recovery_plan {
    bool prepares; /* all voters know this incarnation: ask them to record it as a voting one */
    bool complete; /* they have done so, and the fields below are final */
    uint64_t slot; /* no peer relies on this member's log until it has delivered this slot */
    bool at_once;  /* it may vote before that */
    struct ballot ballot; /* it must promise this ballot */
};

enum copy_decision {
    COPY_WAITS,    /* a voter that has not answered may have seen a later state of this member */
    COPY_RECOVERS, /* it gives up its vote, and recovers it from the others */
    COPY_CURRENT,  /* every other voter has answered, and none has seen a later state */
};

/* `handshakes` is indexed like the configuration. A member's own element is empty. */

/* The peers that have reported this status; with VOTER_UNKNOWN, all that have reported. */
member_set handshakes_with(const struct handshake *handshakes, uint32_t count,
                           enum voter_status voter_status);
/* The peers that have recorded this incarnation as a voting one, and so reject older disks. */
member_set handshakes_ready(const struct handshake *handshakes, uint32_t count);
/* The first ready report of an intact peer covers every vote of this member that it has counted. */
bool handshake_is_final(const struct handshake *handshake);
/* Are enough peers intact to make up for what the others have forgotten? */
bool recovery_possible(const struct configuration *configuration,
                       const struct handshake *handshakes);
/* `abandoned`: members that have stopped for good with the history that this member's old disk has
 * forgotten. They are in no quorum of the history that continues, so they are not asked. */
struct recovery_plan recovery_decide(const struct configuration *configuration, uint32_t self,
                                     const struct handshake *handshakes, member_set abandoned);
/* What a member does whose data directory is a copy. Recovery is preferred, because it also covers
 * the last second before a copy of a running member, which peers may not have recorded. It is
 * impossible when too many directories were copied, as in a move of the whole cluster. */
enum copy_decision recovery_decide_copy(const struct configuration *configuration, uint32_t self,
                                        const struct handshake *handshakes);

#endif
