/* Read-only queries about the voter status of this member and of its peers (vote.h). */
#include "replica/recovery/state.h"

#define LAG_SLOTS_MAX 1000 /* about one window of the engine */

bool voter_is_reverted(const struct replica *r)
{
    return r->metadata->vote.reverted;
}

bool voter_is_intact(const struct replica *r)
{
    return vote_is_intact(r->metadata->vote);
}

const char voter_restore_refused[] =
    "this member was restored from a backup, but has found a cluster from an earlier restore of "
    "that backup, and joining it would undo this restore. To restore the cluster, stop all "
    "members, restore each one into an empty data directory, including this one, and only then "
    "start them. "
    "Only if the other members still have a quorum can you keep their data instead: start this "
    "member with an empty data directory, all members in --initial-cluster, and "
    "--initial-cluster-state existing";

bool voter_is_restored(const struct replica *r)
{
    return r->metadata->vote.restored;
}

bool voter_is_copy(const struct replica *r)
{
    return r->metadata->vote.copy;
}

bool voter_is_provisional(const struct replica *r)
{
    return r->config.on_replaced != NULL && vote_is_provisional(r->metadata->vote, r->ready);
}

bool voter_is_waiting(const struct replica *r)
{
    return r->metadata->vote.status == VOTER_WAITING;
}

bool voter_is_new(const struct replica *r)
{
    return r->metadata->vote.status == VOTER_NEW;
}

bool voter_is_lost(const struct replica *r)
{
    return r->metadata->vote.status == VOTER_LOST;
}

bool voter_can_vote(const struct replica *r)
{
    return voter_is_intact(r) && members_vote(r);
}

/* Every incarnation proposes a batch when it starts, which follows all earlier writes in the log.
 * The state names the last incarnation whose batch was applied, so the answer survives a restart.
 * After a wipe, that incarnation may be one of the lost disk. An intact member no longer lists all
 * of its own, but has caught up once it is at `reach`.
 *
 * A restore or an import sets a generation, and gives each initial member the whole state before
 * its first batch. An empty directory in such a cluster is at slot 0 until it is lost. */
bool voter_has_data(const struct replica *r)
{
    uint64_t logged = machine_incarnation(r->machine, r->self);
    bool recovered = r->metadata->vote.status == VOTER_INTACT &&
                     machine_slot(r->machine) >= r->metadata->vote.reach;
    if (r->config.identity->generation != 0 && machine_slot(r->machine) > 0 &&
        (recovered || voter_is_new(r)))
        return true;
    return logged != 0 &&
           (recovered || incarnations_find(&r->metadata->incarnations, logged) != NULL);
}

bool voter_bootstrapped(const struct replica *r)
{
    return r->metadata->vote.bootstrapped;
}

bool peer_is_intact(const struct replica *r, uint16_t node)
{
    int index = members_index(r, node);
    if (index < 0)
        return false;
    if ((configuration_voters(&r->era.configuration) >> index & 1) == 0)
        return true;
    const struct handshake *handshake = &r->handshakes->of[index];
    return handshake->known && handshake->voter_status == VOTER_INTACT;
}

bool peer_is_lost(const struct replica *r, uint16_t node)
{
    int index = members_index(r, node);
    return index >= 0 && r->handshakes->of[index].known && r->handshakes->of[index].lost;
}

bool peers_await_restore(const struct replica *r)
{
    members_each (i, reported(r, VOTER_NEW)) {
        if (links_state(r, r->era.configuration.members[i].node).up)
            return r->config.identity->generation != 0;
    }
    return false;
}

bool peer_keeps_up(const struct replica *r, uint16_t node)
{
    struct engine_peer peer = replica_peer(r, node);
    return peer.up && peer.delivered_upto + LAG_SLOTS_MAX >= replica_engine(r).delivered_upto;
}

member_set voters_healthy(const struct replica *r, const struct configuration *configuration)
{
    member_set set = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        uint16_t node = configuration->members[i].node;
        if (node == r->self ? voter_can_vote(r) : peer_keeps_up(r, node) && peer_is_intact(r, node))
            set |= (member_set)1 << i;
    }
    return set;
}
