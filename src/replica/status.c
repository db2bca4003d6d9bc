/* What the replica tells about itself: for metrics, health checks and status requests. Reading it
 * changes nothing. */
#include "replica/internal.h"

void histogram_add(struct histogram *histogram, uint64_t first, uint64_t value)
{
    uint32_t bucket = 0;
    for (uint64_t bound = first; bucket < HISTOGRAM_BUCKETS - 1 && value >= bound; bound *= 2)
        bucket++;
    histogram->buckets[bucket]++;
    histogram->count++;
    histogram->sum += value;
}

static void status_peers(const struct replica *r, const struct engine_status *engine,
                         struct replica_status *status)
{
    status->peers_count = engine->peers_count;
    for (uint32_t i = 0; i < engine->peers_count; i++) {
        const struct engine_peer *peer = &engine->peers[i];
        status->peers[i] = (struct replica_peer){.id = members_id(r, peer->node),
                                                 .node = peer->node,
                                                 .contact = contact_with(r, peer->node),
                                                 .level = metadata_level(r, peer->node),
                                                 .up = peer->up,
                                                 .slot = peer->delivered_upto,
                                                 .round_trip_ns = peer->round_trip_ns};
        if (r->world->ops->link != NULL)
            (void)r->world->ops->link(r->world, peer->node, &status->peers[i].link);
    }
}

uint16_t replica_speaker(const struct replica *r)
{
    bool by_design = r->leader == NODE_NONE && replica_proposes(r);
    return by_design ? lessor_node(r) : r->leader;
}

void replica_status(struct replica *r, struct replica_status *ret_status)
{
    struct engine_status engine;
    r->ops->status(r->engine, &engine);
    const struct identity *identity = r->config.identity;
    uint64_t term = machine_term(r->machine); /* who leads has a higher one before the log has it */
    *ret_status = (struct replica_status){
        .cluster = identity->cluster,
        .member = members_id(r, identity->self),
        .leader = members_id(r, replica_speaker(r)),
        .term = r->term > term ? r->term : term,
        .leading = replica_speaker(r) == identity->self,
        .serving = replica_serving(r) == STATUS_OK,
        .diverged = r->diverged,
        .votes = standing_votes(r) && !r->diverged,
        .engine = r->ops->name,
        .slot_proposed = engine.next_slot > 0 ? engine.next_slot - 1 : 0,
        .slot_chosen = engine.delivered_upto,
        .slot_applied = machine_slot(r->machine),
        .snapshot_slot = snapshots_newest(r)->slot,
        .proposals_pending = propose_pending(r),
        .proposals_failed = r->writes_failed,
        .batches = r->batches_applied,
        .commands = r->commands_applied,
        .reads = r->reads_served,
        .read_rounds = r->read_rounds,
        .leader_changes = r->counters.leader_changes + engine.counters.leader_changes,
        .elections = r->counters.elections + engine.counters.elections,
        .ballots_burned = r->counters.ballots_burned + engine.counters.ballots_burned,
        .leaderless_ns = r->leaderless_since == 0 || replica_speaker(r) != NODE_NONE
                             ? 0
                             : replica_clock(r) - r->leaderless_since,
        .disk_wait_ns =
            journal_durable(r->journal) == journal_last(r->journal) || r->durable_ns == 0
                ? 0
                : replica_clock(r) - r->durable_ns,
        .quota_bytes = r->config.quota_bytes,
        .batch_commands = r->batch_commands,
        .commit_ns = r->commit_ns,
        .stages = r->stages,
        .counts = r->counts,
        .receives_snapshot = catchup_receives(r),
    };
    journal_stats(r->journal, &ret_status->journal);
    status_peers(r, &engine, ret_status);
}

struct machine *replica_machine(struct replica *r)
{
    return r->machine;
}

int64_t replica_lease_ttl_min(const struct replica *r)
{
    /* One and a half election timeouts: a lease must survive a change of leader. */
    return (int64_t)((r->config.election_ns * 3 / 2 + SECOND - 1) / SECOND);
}

uint64_t replica_now(const struct replica *r)
{
    return replica_clock(r);
}

uint64_t replica_random(struct replica *r)
{
    return r->world->ops->random(r->world);
}

struct command_member *replica_members(struct replica *r, struct arena *arena, uint32_t *ret_count)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    struct command_member *members = arena_zero(arena, configuration->count * sizeof *members);
    for (uint32_t i = 0; i < configuration->count; i++)
        members[i] = members_known(r, &configuration->members[i]);
    *ret_count = configuration->count;
    return members;
}
