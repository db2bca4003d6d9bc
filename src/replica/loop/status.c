/* What the replica tells about itself: for metrics, health checks and status requests.
 *
 * Engines speak only to whom they need, so two followers may never hear each other. For
 * those who watch the cluster, every member sends every other a report (src/monitor says what is in
 * it, and when). Its envelope measures the round trip and the difference of the clocks, as NTP's
 * symmetric mode does: each side returns the other's last stamp, plus the time that it held it.
 *
 * Invariant: no decision of the replica depends on a report. */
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

#define WALL_MS_MAX (UINT64_C(1) << 52)

/* Of a member of the era; NULL: it has not reported. */
static const struct replica_contact *contact_with(const struct replica *r, uint16_t node)
{
    int place = members_place(r, node);
    return place >= 0 && r->contacts[place].node == node ? &r->contacts[place].known : NULL;
}

void replica_report(struct replica *r, struct bytes report)
{
    ensure(report.size <= REPORT_SIZE_MAX);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct contact *contact = &r->contacts[i];
        uint16_t node = r->era.configuration.members[i].node;
        struct message message = {.kind = MESSAGE_REPORT,
                                  .id = replica_now(r),
                                  .wall_ms = r->world->ops->wall_ms(r->world),
                                  .inner = report};
        if (contact->node == node)
            message.echo = contact->stamp + (message.id - contact->known.report_ns);
        if (node != r->self && metadata_of(r, node).level >= REPORT_LEVEL)
            replica_send(r, node, &message, NULL);
    }
}

void contact_on_report(struct replica *r, int place, const struct message *message)
{
    struct contact *contact = &r->contacts[place];
    struct replica_contact *known = &contact->known;
    uint16_t node = r->era.configuration.members[place].node;
    uint64_t now = replica_now(r);
    if (message->inner.size == 0 || message->inner.size > REPORT_SIZE_MAX ||
        message->wall_ms > WALL_MS_MAX)
        return;
    if (contact->node != node)
        *contact = (struct contact){.node = node};
    contact->stamp = message->id;
    known->report_ns = now;
    known->incarnation = message->start;
    known->applied_here = machine_slot(r->machine);
    known->report_size = message->inner.size;
    memcpy(known->report, message->inner.data, message->inner.size);
    if (message->echo <= r->alive_ns || message->echo > now)
        return; /* it has not heard this start yet */
    known->round_trip_ns = now - message->echo;
    histogram_add(&known->round_trips_ns, SHORT_FIRST_NS, known->round_trip_ns);
    /* The report was under way for anything between no time and the whole round trip. */
    int64_t least = (int64_t)message->wall_ms - (int64_t)r->world->ops->wall_ms(r->world);
    int64_t most = least + (int64_t)(known->round_trip_ns / MILLISECOND);
    known->clock_ahead_ms = least > 0 ? least : most < 0 ? most : 0;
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
                                                 .level = metadata_of(r, peer->node).level,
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
    return by_design ? r->lessor_node : r->leader;
}

void replica_status(struct replica *r, struct replica_status *ret_status)
{
    struct engine_status engine = replica_engine(r);
    bool led = r->leaderless_since == 0 || replica_speaker(r) != NODE_NONE;
    uint64_t term = machine_term(r->machine); /* who leads has a higher one before the log has it */
    *ret_status = (struct replica_status){
        .cluster = r->config.identity->cluster,
        .member = members_id(r, r->self),
        .leader = members_id(r, replica_speaker(r)),
        .term = max_u64(r->term, term),
        .leading = replica_speaker(r) == r->self,
        .serving = replica_serving(r) == STATUS_OK,
        .diverged = r->diverged,
        .votes = standing_votes(r) && !r->diverged,
        .engine = r->ops->name,
        .slot_proposed = engine.next_slot > 0 ? engine.next_slot - 1 : 0,
        .slot_chosen = engine.delivered_upto,
        .slot_applied = machine_slot(r->machine),
        .snapshot_slot = r->snapshot.slot,
        .proposals_pending = propose_pending(r),
        .leader_changes = r->counters.leader_changes + engine.counters.leader_changes,
        .elections = r->counters.elections + engine.counters.elections,
        .ballots_burned = r->counters.ballots_burned + engine.counters.ballots_burned,
        .leaderless_ns = led ? 0 : replica_now(r) - r->leaderless_since,
        .disk_wait_ns = handover_disk_wait(r),
        .quota_bytes = r->config.quota_bytes,
        .counts = r->counts,
        .receives_snapshot = catchup_receives(r),
    };
    journal_stats(r->journal, &ret_status->journal);
    status_peers(r, &engine, ret_status);
}

struct machine *replica_machine(const struct replica *r)
{
    return r->machine;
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
