/* Detects diverged state by comparing this member's digests with those that peers report (their
 * "claims").
 *
 * Members are rarely at the same slot. A claim for an earlier slot is checked against the digests
 * that the state machine keeps. A claim for a later slot waits until this member gets there.
 *
 * A member that differs from two peers cannot tell whether those agree with each other. So each
 * member also reports a digest on which it has seen a majority agree. */
#include "monitor/compare.h"

#define REPORT_VALID_NS (3 * SECOND) /* a silent peer may have restarted with other data */

static uint64_t checkpoint_of(uint64_t slot)
{
    return slot - slot % MACHINE_DIGEST_INTERVAL;
}

/* Returns false if the claim cannot be checked. */
static bool check_claim(struct peer_comparison *peer, const struct machine *machine,
                        struct claim claim)
{
    struct slot_digests own;
    if (claim.state == 0 || !machine_digests_at(machine, claim.slot, &own))
        return false;
    if (claim.slot <= peer->mismatch.slot || claim.slot < peer->matched.slot)
        return true;
    if (own.state == claim.state) {
        peer->matched = claim;
        peer->mismatch = (struct claim){0};
    } else {
        peer->mismatch = claim;
    }
    return true;
}

static void check_report(struct peer_comparison *peer, const struct machine *machine,
                         const struct replica_contact *contact)
{
    struct report report;
    if (!report_decode(bytes_of(contact->report, contact->report_size), &report))
        return;
    struct claim latest = {report.slot, (uint32_t)report.state_digest};
    struct claim checkpoint = {checkpoint_of(report.slot), (uint32_t)report.checkpoint_digest};
    if (contact->incarnation != peer->incarnation) {
        /* It may have restarted with other data, unless it repeats the claim that differed. */
        if (latest.slot != peer->mismatch.slot || latest.state != peer->mismatch.state)
            peer->mismatch = (struct claim){0};
        peer->ahead = peer->matched = peer->majority = (struct claim){0};
        peer->incarnation = contact->incarnation;
    }
    if (peer->majority.slot == 0)
        peer->majority = (struct claim){report.majority_slot, (uint32_t)report.majority_digest};
    if (check_claim(peer, machine, latest))
        return;
    (void)check_claim(peer, machine, checkpoint);
    /* The oldest claim stays: under load, this member might never reach the newest. */
    if (latest.slot > machine_slot(machine) && peer->ahead.slot == 0)
        peer->ahead = latest;
}

static void check_peer(struct peer_comparison *peer, const struct machine *machine,
                       const struct replica_contact *contact)
{
    if (peer->ahead.slot != 0 && peer->ahead.slot <= machine_slot(machine)) {
        (void)check_claim(peer, machine, peer->ahead);
        peer->ahead = (struct claim){0};
    }
    if (contact != NULL && contact->report_ns != peer->report_ns) {
        peer->report_ns = contact->report_ns;
        check_report(peer, machine, contact);
    }
}

static struct peer_comparison find_peer(const struct comparison *comparison, uint16_t node)
{
    for (uint32_t i = 0; i < comparison->peers_count; i++) {
        if (comparison->peers[i].node == node)
            return comparison->peers[i];
    }
    return (struct peer_comparison){.node = node};
}

static uint32_t state_digest_at(const struct machine *machine, uint64_t slot)
{
    struct slot_digests digests;
    return machine_digests_at(machine, slot, &digests) ? digests.state : 0;
}

static bool is_current(const struct peer_comparison *peer, uint64_t now)
{
    return peer->report_ns + REPORT_VALID_NS > now;
}

static bool is_voter(const struct configuration *configuration, uint64_t id)
{
    const struct member *member = configuration_member(configuration, id);
    return member != NULL &&
           (configuration_voters(configuration) >> (member - configuration->members) & 1) != 0;
}

/* The latest claim at or after which this member has matched a majority of the voters, counting
 * itself. It is taken from a peer, because this member's state may have changed since the match. */
static struct claim majority_claim(const struct comparison *comparison,
                                   const struct configuration *configuration,
                                   const struct replica_status *status, uint64_t now,
                                   struct claim own)
{
    struct claim claims[MEMBERS_MAX];
    struct claim best = {0};
    uint32_t count = 0;
    int needed = __builtin_popcountll(configuration_voters(configuration)) / 2 + 1 -
                 is_voter(configuration, status->member);
    if (needed == 0)
        return own;
    for (uint32_t i = 0; i < comparison->peers_count; i++) {
        const struct peer_comparison *peer = &comparison->peers[i];
        if (is_voter(configuration, status->peers[i].id) && status->peers[i].link.up &&
            is_current(peer, now) && peer->mismatch.slot == 0 && peer->matched.slot != 0)
            claims[count++] = peer->matched;
    }
    for (uint32_t i = 0; i < count; i++) {
        int agreeing = 0;
        for (uint32_t k = 0; k < count; k++)
            agreeing += claims[k].slot >= claims[i].slot;
        if (agreeing >= needed && claims[i].slot > best.slot)
            best = claims[i];
    }
    return best;
}

/* Returns the slot of the peer's claim of a majority, if this member had another state there. */
static uint64_t check_majority(struct peer_comparison *peer, const struct machine *machine,
                               uint64_t now)
{
    struct claim claim = is_current(peer, now) ? peer->majority : (struct claim){0};
    struct slot_digests own;
    if (claim.slot > machine_slot(machine))
        return 0;
    peer->majority = (struct claim){0};
    bool differs = machine_digests_at(machine, claim.slot, &own) && own.state != claim.state;
    return differs ? claim.slot : 0;
}

void comparison_update(struct comparison *comparison, const struct machine *machine,
                       const struct replica_status *status, uint64_t now, struct report *own)
{
    struct comparison next = {.base_slot = machine_base_slot(machine),
                              .peers_count = status->peers_count};
    if (status->installing)
        return; /* there are no digests; the last report still holds for its slot */
    if (next.base_slot != comparison->base_slot)
        comparison->peers_count = 0; /* a snapshot has replaced the state that was compared */
    own->slot = machine_slot(machine);
    own->digest = machine_digest(machine) >> 16;
    own->state_digest = state_digest_at(machine, own->slot);
    own->checkpoint_digest = state_digest_at(machine, checkpoint_of(own->slot));
    own->differing_peers = 0;
    own->peers_count = status->peers_count;
    for (uint32_t i = 0; i < status->peers_count; i++) {
        struct peer_comparison *peer = &next.peers[i];
        *peer = find_peer(comparison, status->peers[i].node);
        check_peer(peer, machine, status->peers[i].contact);
        own->peers[i].node = peer->node;
        own->differing_peers |= (uint64_t)(peer->mismatch.slot != 0) << i;
        next.outvoted_slot = max_u64(next.outvoted_slot, check_majority(peer, machine, now));
    }
    struct claim majority = majority_claim(&next, &machine_era(machine)->configuration, status, now,
                                           (struct claim){own->slot, (uint32_t)own->state_digest});
    own->majority_slot = majority.slot;
    own->majority_digest = majority.state;
    if (majority.slot >= next.outvoted_slot)
        next.outvoted_slot = 0; /* a majority has agreed with this member since */
    *comparison = next;
}
