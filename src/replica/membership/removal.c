/* A member outside the configuration, because it has not joined yet or was removed. No engine sends
 * to it, so it polls its peers for chosen entries. They serve a removed member only up to its
 * removal (catchup/source.c), and then tell it to leave.
 *
 * Invariant: a removed member stays until the cluster has progressed without it. The entry that
 * removed it may be durable only here until a quorum of the new configuration has voted, and a
 * member votes there only when it has all earlier entries. */
#include "replica/membership/membership.h"

#include "replica/catchup/catchup.h"
#include "replica/recovery/recovery.h"

#define REFUSED_NS (5 * SECOND)
#define FETCH_GRACE_NS (2 * SECOND) /* for a removed member to fetch the entry that removed it */
#define HANG_UP_NS (5 * SECOND)

struct removal {
    uint16_t asked;      /* the peer that was polled last */
    member_set refused;  /* peers that do not know this member */
    uint64_t refused_ns; /* since when */
    uint64_t leave_ns;   /* a member that may have been replaced does not exit before */
    uint64_t doubted_ns; /* when any peer first refused this initial member, or 0 */
    bool dismissed;      /* a peer has applied an entry after this member's removal */
    bool left;
    uint64_t caller;    /* the incarnation of the removed peer that called last, */
    uint64_t caller_ns; /* and when it first did */
};

void removal_init(struct replica *r)
{
    r->removal = arena_zero(&r->parts, sizeof *r->removal);
}

bool removal_done(const struct replica *r)
{
    return r->removal->left;
}

/* Every identity lists the initial members, so a peer refuses one only after it has applied the
 * removal. The delay is a safety margin, because the member gives up its data. */
static void record_evidence(struct replica *r)
{
    struct removal *m = r->removal;
    if (identity_initial_index(r->config.identity, r->self) < 0)
        return;
    if (m->doubted_ns == 0)
        m->doubted_ns = replica_now(r);
    r->removal_evident = replica_now(r) - m->doubted_ns >= REFUSED_NS;
}

static bool configuration_has_progressed(const struct replica *r)
{
    return machine_slot(r->machine) > r->era.slot;
}

static void leave(struct replica *r)
{
    ensure(r->removal->refused != 0 || r->removal->dismissed || configuration_has_progressed(r));
    /* A replacement that was told the identity of its predecessor needs time to find that out. */
    if (r->removal->leave_ns == 0)
        r->removal->leave_ns = replica_now(r) + REFUSED_NS;
    if (r->removal->left || (voter_is_provisional(r) && replica_now(r) < r->removal->leave_ns))
        return;
    r->removal->left = true;
    r->awaits_return = r->config.rejoins;
    replica_log(r, LOG_WARN, "this member was removed from the cluster");
    if (r->config.on_removed != NULL)
        r->config.on_removed(r->config.owner);
}

/* A single peer that refuses may just be behind. If a quorum refuses for 5 s, the cluster has
 * continued without this member. */
void removal_on_refused(void *owner, uint16_t node)
{
    struct replica *r = owner;
    struct removal *m = r->removal;
    if (!r->started || r->failed)
        return;
    recovery_on_cluster_sign(r);
    record_evidence(r);
    int index = members_index(r, node);
    bool joining = members_outside(r) && !members_removed(r, r->self);
    if (index < 0 || joining || metadata_of(r, node).incarnation == 0)
        return; /* the peer may not have learned yet that this member joins */
    if (m->refused == 0)
        m->refused_ns = replica_now(r);
    m->refused |= (member_set)1 << index;
    if (replica_now(r) - m->refused_ns >= REFUSED_NS &&
        quorum_suffices(&r->era.configuration.quorums, m->refused))
        leave(r);
}

void removal_on_dismissed(struct replica *r)
{
    if (voter_is_restored(r))
        return; /* the peer may belong to another restore of the same backup */
    r->removal->dismissed = true;
    leave(r);
}

/* Release 0.7 ignores MESSAGE_REMOVED. Without a link it is refused, and then leaves too. */
void removal_on_caller(struct replica *r, uint16_t node, const struct message *message)
{
    struct removal *m = r->removal;
    if (!configuration_has_progressed(r))
        return;
    if (m->caller != message->incarnation) {
        m->caller = message->incarnation;
        m->caller_ns = replica_now(r);
    }
    uint64_t calling_ns = replica_now(r) - m->caller_ns;
    bool knows = message->era == r->era.number;
    if (knows || calling_ns >= FETCH_GRACE_NS)
        replica_send(r, node, &(struct message){.kind = MESSAGE_REMOVED}, NULL);
    if (calling_ns >= HANG_UP_NS)
        peers_drop_removed(r);
}

void removal_reset(struct replica *r)
{
    r->removal->refused = 0;
    r->removal->doubted_ns = 0;
    r->removal_evident = false;
}

/* The next node after `after` that this member knows of, wrapping around. */
static uint16_t next_known(const struct replica *r, uint16_t after)
{
    const struct identity *identity = r->config.identity;
    uint32_t last = r->era.node_last;
    for (uint32_t i = 0; i < identity->members_count; i++)
        last = identity->members[i].node > last ? identity->members[i].node : last;
    for (uint32_t i = 1; i <= last; i++) {
        uint16_t node = (uint16_t)((after + i - 1) % last + 1);
        bool known = members_index(r, node) >= 0;
        if (node != identity->self && (known || identity_member(identity, node) != NULL))
            return node;
    }
    return NODE_NONE;
}

void removal_tick(struct replica *r)
{
    struct removal *m = r->removal;
    /* A peer of release 0.7 serves later entries instead of sending MESSAGE_REMOVED. */
    if (m->dismissed || (members_removed(r, r->self) && configuration_has_progressed(r)))
        leave(r);
    if (!members_outside(r) || m->left || m->dismissed || fetch_active(r))
        return;
    m->asked = next_known(r, m->asked);
    fetch_from(r, m->asked, machine_slot(r->machine) + 1);
}
