/* The cluster version lets this release share a cluster with the previous one.
 *
 * A cluster below CLUSTER_VERSION_FLOOR rises once, before it takes any write (batches.c). It rises
 * to the floor if it has been used, and to the newest version if it is new. After that, only the
 * operator raises it (membership/change.c).
 *
 * Invariant: a member that lacks a version applies nothing after the entry that introduces it. */
#include "replica/proposals/proposals.h"

#include "quorum/releases.h"
#include "replica/recovery/recovery.h"

struct cluster_version {
    uint64_t warn_ns;
    uint64_t raise_ns; /* of the next attempt to reach the floor */
};

void version_init(struct replica *r)
{
    r->version = arena_zero(&r->parts, sizeof *r->version);
}

const char version_too_old[] =
    "this version of synod does not support the cluster version: use a newer one";

/* The members that have reported a version below this member's. */
static member_set older_members(const struct replica *r)
{
    member_set older = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        uint16_t reported = metadata_of(r, node).cluster_version;
        if (node != r->self && reported != 0 && reported < r->config.cluster_version)
            older |= (member_set)1 << i;
    }
    return older;
}

/* A learner that has not reported does not count. If it turns out to be too old, it exits. */
member_set version_lagging_members(const struct replica *r)
{
    member_set lagging = older_members(r);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        if (node != r->self && metadata_of(r, node).cluster_version == 0)
            lagging |= configuration_voters(&r->era.configuration) & (member_set)1 << i;
    }
    return lagging;
}

/* A member of any release publishes itself before it reports that it is ready. */
bool version_cluster_is_new(const struct replica *r)
{
    uint32_t published;
    (void)machine_members(r->machine, &published);
    return published == 0 && version_is_below_floor(r);
}

/* To a member that is far behind, any cluster looks new. So only the lessor may conclude that,
 * because it has applied a command of its own. 0: this member must leave the raise to others. */
static uint16_t first_version(const struct replica *r, bool is_lessor)
{
    if (!version_cluster_is_new(r) || older_members(r) != 0)
        return CLUSTER_VERSION_FLOOR;
    return is_lessor ? r->config.cluster_version : 0;
}

/* A reconfiguration begins with an election. With custom quorums, that may need more members than
 * the writes that are going on. */
static bool could_elect(struct replica *r, uint64_t now)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    if (r->config.alone || configuration_by_majority(configuration))
        return true;
    member_set up = voters_healthy(r, configuration);
    if (quorum_suffices(&configuration->quorums, up))
        return true;
    if (time_for(&r->version->warn_ns, now, WARN_INTERVAL_NS))
        members_log(r, LOG_WARN,
                    "this member takes no writes until the cluster version has risen, which needs "
                    "enough voters for an election: start the members that are down",
                    configuration_voters(configuration) & ~up);
    return false;
}

void version_tick(struct replica *r, uint64_t now, bool is_lessor)
{
    if (!version_is_below_floor(r) || members_outside(r) || replica_proposer(r) == NODE_NONE)
        return;
    struct era next = *machine_era(r->machine);
    next.cluster_version = first_version(r, is_lessor);
    if (next.cluster_version != 0 && could_elect(r, now) &&
        time_for(&r->version->raise_ns, now, r->request_timeout_ns))
        reconfigure_propose(r, &next);
}

void version_on_reconfigured(struct replica *r, uint16_t before)
{
    uint16_t version = r->era.cluster_version;
    r->version->raise_ns = 0; /* a raise that was in flight is decided */
    if (version > before && version >= CLUSTER_VERSION_FLOOR)
        replica_log_with(r, LOG_INFO, "the cluster version has risen",
                         ",\"cluster-version\":%u,\"oldest-release\":\"%s\"", (unsigned)version,
                         oldest_release(version));
}

bool version_exceeded(struct replica *r)
{
    if (machine_era(r->machine)->cluster_version <= r->config.cluster_version)
        return false;
    replica_fail(r, version_too_old);
    return true;
}

bool version_admits(struct replica *r, int index, const struct message *handshake)
{
    if (handshake->cluster_version >= CLUSTER_VERSION_FLOOR)
        return true;
    if (time_for(&r->version->warn_ns, replica_now(r), WARN_INTERVAL_NS))
        members_log(r, LOG_ERROR,
                    "ignoring a member whose release is too old for this one: install each release "
                    "up to " PREVIOUS_RELEASE " on all members first, in order",
                    (member_set)1 << index);
    return false;
}

void version_on_unknown_message(struct replica *r, uint16_t from)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    text_add(&text, "ignoring a message that this version of synod does not understand; upgrade "
                    "this member to the version of ");
    text_bytes(&text, members_name(r, from));
    if (time_for(&r->version->warn_ns, replica_now(r), WARN_INTERVAL_NS))
        replica_log(r, LOG_WARN, line);
}
