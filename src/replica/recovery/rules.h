/* How a member that has lost a part of its memory gets its vote back: when have the others told it
 * enough, and what has it to do first?
 *
 * standing.c asks them, and says why their word is enough. Invariant: the answer depends on
 * what they said and on nothing else. So the explorer asks the same question of its small clusters,
 * and no second statement of the rule can differ from this one. */
#ifndef SYNOD_REPLICA_RECALL_H
#define SYNOD_REPLICA_RECALL_H

#include "consensus/engine.h"
#include "quorum/quorum.h"

/* Has a member a vote? See standing.c. */
enum standing {
    STANDING_NONE,  /* nothing is recorded yet */
    STANDING_NEW,   /* its directory is new, and it does not know whether there is a cluster */
    STANDING_LOST,  /* it may have promised what it does not know any more: it learns and serves */
    STANDING_WHOLE, /* it knows all that it ever promised: it votes */
};

/* What a peer said since it has met this start. */
struct greeting {
    bool known;
    bool ready; /* it holds this start for one with a vote: its word counts for getting one */
    bool lost;  /* it has no vote, and waits to get it back */
    enum standing standing;
    uint64_t holds; /* the last start of ours with a vote, as it says */
    uint64_t disk;
    struct ballot ballot; /* the highest that it promised */
    uint64_t slot;        /* the last of its log */
};

struct recall {
    bool prepares; /* all voters have met this start: they are asked to hold it for a voting one */
    bool complete; /* they do, and what they said then decides: */
    uint64_t slot; /* nobody may rely on this member's memory before it has delivered this one, */
    bool at_once;  /* but it may vote before */
    struct ballot ballot; /* its promise, whatever it had promised */
};

/* Greetings are by place in the configuration; nobody greets itself. */
/* Those that have met this start, and have this standing or any (NONE). */
member_set recall_told(const struct greeting *greetings, uint32_t count, enum standing standing);
/* Those that hold this start for one with a vote: no older disk of this member can vote beside it.
 */
member_set recall_ready(const struct greeting *greetings, uint32_t count);
/* Do so many have a vote that what the others forgot can be made up for? */
bool recall_possible(const struct configuration *configuration, const struct greeting *greetings);
/* Of the member at that place. */
struct recall recall_judge(const struct configuration *configuration, uint32_t self,
                           const struct greeting *greetings);
enum copy_verdict {
    COPY_WAITS,    /* a voter that has not answered may have seen a later state of this member */
    COPY_RECOVERS, /* it gives up its vote, and recovers it from the others */
    COPY_CURRENT,  /* every other voter has answered, and none has seen a later state */
};

/* What a member does whose data directory is a copy. Recovery is preferred, because it also covers
 * the last second before a copy of a running member, which peers may not have recorded. It is
 * impossible when too many directories were copied, as in a move of the whole cluster. */
enum copy_verdict recall_judge_copy(const struct configuration *configuration, uint32_t self,
                                    const struct greeting *greetings);
/* Is what a peer said final? The first word of one that is whole covers all that it may have
 * counted of ours. */
bool recall_settled(const struct greeting *greeting);

#endif
