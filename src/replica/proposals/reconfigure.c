/* Builds the command that ends the current configuration and starts the next. The state machine
 * refuses it if another reconfiguration came first. */
#include "replica/proposals/proposals.h"

#include "replica/recovery/recovery.h"

/* The leader is the first to learn of the switch, so it stays the leader if it still votes. */
struct command reconfigure_command(const struct replica *r, struct era *next,
                                   const struct command_member *joins)
{
    member_set voters = configuration_voters(&next->configuration);
    member_set up = voters_healthy(r, &next->configuration) & voters;
    int leader = configuration_index(&next->configuration, r->leader);
    bool stays = leader >= 0 && (voters >> leader & 1) != 0;
    /* The log recognises an outdated draft by the number of its base configuration. */
    ensure(next->number == machine_era(r->machine)->number);
    next->number++;
    next->round = r->ballot.round;
    next->first = stays ? r->leader : members_preferred(r, &next->configuration, up);
    return (struct command){.kind = COMMAND_ERA, .era = {.next = next, .joins = joins}};
}

void reconfigure_propose(struct replica *r, struct era *next)
{
    struct command command = reconfigure_command(r, next, NULL);
    replica_propose(r, &command);
}
