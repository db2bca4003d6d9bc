/* The oracle `rivals`: two clusters that reach each other do not both serve, and no member reports
 * a rival unless an operator has made one. Random runs have one history, so they check only the
 * second part. replica_rivals_test restores and recovers clusters. */
#include "replica/internal.h"
#include "sim/internal.h"

bool rivals_apart(const struct sim_member *a, const struct sim_member *b)
{
    return a->identity.generation != b->identity.generation;
}

void rivals_watch(struct sim_member *m)
{
    if (m->state == MEMBER_UP && !m->sim->superseded)
        demand(m, m->replica->rival == RIVAL_NONE, "rivals",
               "member %u reports a rival, and there is only one cluster", m->index + 1);
}

static bool serves(const struct sim_member *m)
{
    return member_works(m) && replica_readable(m->replica) == STATUS_OK &&
           replica_proposer(m->replica) != NODE_NONE;
}

void rivals_judge(struct sim *sim)
{
    const struct sim_member *end = sim->members + sim->options.members;
    for (struct sim_member *a = sim->members; a < end; a++) {
        for (const struct sim_member *b = a + 1; b < end; b++)
            demand(a, !(serves(a) && serves(b) && rivals_apart(a, b)), "rivals",
                   "members %u and %u serve different clusters", a->index + 1, b->index + 1);
    }
}
