/* The cluster version lets members of different releases work together.
 *
 * Each member reports the version that it supports in its handshakes. Peers record that, so a
 * member that is down delays nothing. The cluster version rises in the log just before the first
 * command that needs it. Until then, the cluster can be rolled back.
 *
 * Invariant: every voter has reported support for the log's version, and a member that lacks a
 * version applies nothing after the entry that introduces it. */
#include "replica/proposals/proposals.h"

#include "quorum/releases.h"
#include "replica/recovery/recovery.h"

struct cluster_version {
    uint64_t warn_ns;
    uint64_t raise_ns; /* of the next attempt for compression */
    uint16_t lowest;   /* of the members that this incarnation has met; 0: none */
};

void version_init(struct replica *r)
{
    r->version = arena_zero(&r->parts, sizeof *r->version);
}

const char version_too_old[] =
    "this version of synod does not support the cluster version: use a newer one";

/* A learner that has not reported yet does not count. If it turns out to be too old, it exits. */
static bool knows(const struct replica *r, uint32_t index, uint16_t version)
{
    bool votes = configuration_voters(&r->era.configuration) >> index & 1;
    uint16_t node = r->era.configuration.members[index].node;
    uint16_t reported =
        node == r->self ? r->config.cluster_version : metadata_of(r, node).cluster_version;
    return reported >= version || (reported == 0 && !votes);
}

bool version_supported(const struct replica *r, uint16_t version, struct text *why)
{
    member_set older = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        older |= (member_set)!knows(r, i, version) << i;
    if (older == 0 || version <= machine_era(r->machine)->cluster_version)
        return true;
    text_add(why, "the cluster has members of an older version: upgrade ");
    members_names(r, older, why);
    return text_fail(why, " first");
}

static void warn(struct replica *r, const char *what)
{
    if (time_for(&r->version->warn_ns, replica_now(r), WARN_INTERVAL_NS))
        replica_log(r, LOG_WARN, what);
}

/* A member that is new or has lost its disk may not have heard from all voters yet. */
static bool awaits_handshakes(const struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (!knows(r, i, 1))
            return !voter_can_vote(r);
    }
    return false;
}

enum status replica_raise_version(struct replica *r, uint16_t version)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    if (version <= machine_era(r->machine)->cluster_version)
        return STATUS_OK;
    if (!version_supported(r, version, &why)) {
        if (awaits_handshakes(r))
            return STATUS_BUSY;
        warn(r, line);
        return STATUS_UNSUPPORTED;
    }
    /* A reconfiguration fails if another came first, so no unchecked member can gain a vote. */
    struct era next = *machine_era(r->machine);
    next.cluster_version = version;
    reconfigure_propose(r, &next);
    return STATUS_OK;
}

bool replica_began_at(const struct replica *r, uint16_t version)
{
    return voter_bootstrapped(r) && (r->version->lowest == 0 || r->version->lowest >= version);
}

static void note_lowest(struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t reported = metadata_of(r, r->era.configuration.members[i].node).cluster_version;
        if (reported != 0 && (r->version->lowest == 0 || reported < r->version->lowest))
            r->version->lowest = reported;
    }
}

/* The version that this member wants for compression; 0 if the cluster has it already. */
static uint16_t compression_version(struct replica *r)
{
    enum compression_mode mode = r->config.compression;
    uint16_t current = machine_era(r->machine)->cluster_version;
    uint16_t requested = mode == COMPRESSION_FAST ? CLUSTER_VERSION_FAST_COMPRESSION
                         : mode == COMPRESSION_ON ? CLUSTER_VERSION_COMPRESSION
                                                  : 0;
    if (mode == COMPRESSION_OFF)
        return 0;
    note_lowest(r);
    for (uint16_t version =
             (uint16_t)min_u64(r->config.cluster_version, CLUSTER_VERSION_FAST_COMPRESSION);
         version >= CLUSTER_VERSION_COMPRESSION && version > current; version--) {
        if (version <= requested || replica_began_at(r, version))
            return version;
    }
    return 0;
}

bool version_awaits_compression(struct replica *r)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    uint16_t version = compression_version(r);
    return version != 0 && version_supported(r, version, &why);
}

bool version_raise_for_compression(struct replica *r)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    uint16_t version = compression_version(r);
    if (version == 0)
        return false;
    text_add(&why, machine_era(r->machine)->cluster_version < CLUSTER_VERSION_COMPRESSION
                       ? "value compression stays off, because "
                       : "value compression cannot switch to LZ4, because ");
    if (version_supported(r, version, &why))
        return time_for(&r->version->raise_ns, replica_now(r), r->request_timeout_ns) &&
               replica_raise_version(r, version) == STATUS_OK;
    if (r->config.compression != COMPRESSION_AUTO && !awaits_handshakes(r))
        warn(r, line);
    return false;
}

void version_tick(struct replica *r)
{
    note_lowest(r);
    if (r->ready && !r->stopping)
        (void)version_raise_for_compression(r);
}

static const char *const features[] = {
    [2] = "users or another engine",    [3] = "locks, queues, znodes or another feature of 0.2",
    [4] = "lease checkpoints",          [5] = "Consul's API or tokens",
    [6] = "sharding or a live import",  [7] = "value compression",
    [8] = "value compression with LZ4", [9] = "stream expiry",
};
_Static_assert(COUNT_OF(features) == CLUSTER_VERSION_LATEST + 1,
               "name the feature of the new cluster version");

void version_on_reconfigured(struct replica *r, uint16_t before)
{
    uint16_t version = r->era.cluster_version;
    r->version->raise_ns = 0; /* a raise that was in flight is decided */
    if (version <= before || version > CLUSTER_VERSION_LATEST)
        return; /* version_exceeded reports a version that this release does not know */
    char line[320];
    struct text text = text_of(line, sizeof line);
    text_print(&text,
               "the cluster version has risen from %u to %u, for %s: releases before %s cannot run "
               "in this cluster",
               (unsigned)before, (unsigned)version, features[version], oldest_release(version));
    /* A new cluster takes compression while it starts, and has no release to go back to. */
    bool initial =
        (!r->ready || replica_began_at(r, version)) && r->config.compression == COMPRESSION_AUTO &&
        version >= CLUSTER_VERSION_COMPRESSION && version <= CLUSTER_VERSION_FAST_COMPRESSION;
    replica_log_with(r, initial ? LOG_INFO : LOG_WARN, line,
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

void version_on_unknown_message(struct replica *r, uint16_t from)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    text_add(&text, "ignoring a message that this version of synod does not understand; upgrade "
                    "this member to the version of ");
    text_bytes(&text, members_name(r, from));
    warn(r, line);
}
