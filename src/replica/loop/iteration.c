/* One loop iteration: runs the timers of all parts, pulls the reads and proposals that they have
 * collected, flushes the journal once, does a bounded amount of background work, and sets the
 * timer.
 *
 * The order matters. The voter status comes first, so that the engine never acts on a vote that it
 * should have given up. Whatever may submit a request runs before the pulls, and the pulls run
 * before the flush, so that no work is left waiting for another event. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/clock/clock.h"
#include "replica/health/health.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/reads/reads.h"
#include "replica/recovery/origin.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

#define TIME_STEPS_MAX 64 /* in one iteration */

static void transfer(struct replica *r, uint16_t node)
{
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = node});
}

void replica_publish(struct replica *r)
{
    struct command command = members_own(r);
    replica_submit(r, &r->loop->publish, &command);
}

static void on_heartbeat(struct replica *r, uint64_t now)
{
    uint16_t node;
    r->loop->leader_heard_ns = status_leader_heard(r);
    removal_tick(r);
    if (!r->ready && r->loop->publish.kind == REQUEST_NONE && replica_serving(r) == STATUS_OK)
        replica_publish(r); /* it was refused, for example while a snapshot was loaded */
    change_tick(r, now);
    if (handover_by_placement(r, now, &node))
        transfer(r, node);
}

/* The engine sees only whole messages, so it is told when a link is busy with a large one. That
 * only postpones its timeouts. No timer is needed, because the engine wakes for every heartbeat.
 * The bytes of a peer that reports this member as unheard must not make it count as a follower. */
static void poll_links(struct replica *r, uint64_t now)
{
    uint64_t last = r->loop->links_polled_ns;
    if (now - last < r->config.heartbeat_ns / 2)
        return;
    r->loop->links_polled_ns = now;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        if (node == r->self)
            continue;
        struct world_link link = links_state(r, node);
        if (link.receiving && link.heard_ns > last && !probes_unheard_by(r, i))
            replica_step(r, (struct input){.kind = INPUT_HEARD, .from = node});
        if (link.sending)
            replica_step(r, (struct input){.kind = INPUT_BACKLOG, .from = node});
    }
}

static void send_reads(struct replica *r)
{
    /* A new or restored cluster reconfigures once. No read may succeed before that. */
    if (version_cluster_is_new(r) || raise_is_due(r))
        return;
    for (uint32_t kind = 0; kind < READS_KINDS; kind++) {
        struct input input = {INPUT_READ, .covered = kind == READS_COVERED,
                              .token = reads_next_round(r, kind)};
        if (input.token != 0)
            replica_step(r, input);
    }
}

/* The step may apply the entry, and so free its batch. */
static void propose_now(struct replica *r, struct blob *entry)
{
    struct blob *stamped = log_clock_stamp(r, entry);
    member_set spared = prefixes_spared(r, blob_bytes(stamped));
    replica_step(r, (struct input){.kind = INPUT_PROPOSE, .entry = stamped, .spared = spared});
    blob_drop(stamped);
}

static void send_proposals(struct replica *r)
{
    struct blob *entry;
    if (!proposals_prepare(r))
        return;
    while ((entry = proposals_next(r)) != NULL) {
        propose_now(r, entry);
        blob_drop(entry);
    }
}

/* A graceful stop ends when another member leads, or at its deadline. */
static void finish_stop(struct replica *r, uint64_t now)
{
    struct loop *loop = r->loop;
    if (loop->stop_deadline != 0 &&
        (now >= loop->stop_deadline ||
         (r->role != ROLE_LEADER && replica_proposer(r) != NODE_NONE))) {
        loop->stop_deadline = 0;
        loop->stopped(loop->stop_owner);
    }
}

static void hand_over(struct replica *r, uint64_t now)
{
    uint16_t node;
    if (handover_by_request(r, now, &node))
        transfer(r, node);
    finish_stop(r, now);
    if (now >= probes_wake(r))
        slow_excuse_peers(r);
    if (!health_tick(r, now))
        return;
    if (handover_by_health(r, now, &node))
        transfer(r, node);
    member_set ignored = handover_begin_ignoring(r, now);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if ((ignored >> i & 1) != 0 && handover_ignores(r, (int)i)) /* unless a step reconfigured */
            replica_step(r,
                         (struct input){INPUT_PEER, .from = r->era.configuration.members[i].node});
    }
}

static void maintain_storage(struct replica *r, uint64_t now)
{
    snapshots_tick(r);
    retention_tick(r);
    compaction_prioritize(r);
    disks_tick(r, now);
    compaction_tick(r);
    compression_tick(r);
    repacking_tick(r, now);
    if (!download_active(r))
        snapshots_start_if_due(r, install_on_written);
}

static void arm_at(struct replica *r, uint64_t wake)
{
    wake = min_u64(wake, discard_wake(r));
    if (r->loop->stop_deadline != 0)
        wake = min_u64(wake, r->loop->stop_deadline);
    if (wake != r->loop->armed) {
        r->loop->armed = wake;
        r->world->ops->arm(r->world, wake);
    }
}

static void arm(struct replica *r)
{
    uint64_t wake = r->ops->wake(r->engine);
    if (!r->diverged || replica_now(r) < r->loop->retire_ns) /* later, voter_tick does nothing */
        wake = min_u64(wake, recovery_wake(r));
    if (members_outside(r) && !removal_done(r))
        wake = min_u64(wake, r->loop->heartbeat_ns);
    wake = min_u64(wake, discovery_wake(r));
    wake = min_u64(wake, proposals_wake(r));
    wake = min_u64(wake, reads_wake(r));
    wake = min_u64(wake, log_clock_wake(r));
    wake = min_u64(wake, r->hooks.deadline(r->hooks.owner));
    wake = min_u64(wake, fetch_wake(r));
    wake = min_u64(wake, feeds_wake(r));
    wake = min_u64(wake, snapshots_wake(r));
    wake = min_u64(wake, disks_wake(r));
    wake = min_u64(wake, origin_wake(r));
    wake = min_u64(wake, handover_wake(r));
    wake = min_u64(wake, probes_wake(r));
    wake = min_u64(wake, compaction_wake(r));
    wake = min_u64(wake, compression_wake(r));
    wake = min_u64(wake, repacking_wake(r));
    arm_at(r, wake);
}

/* Neither the engine nor the services run. The timer only lets pending requests time out. */
static void iterate_installing(struct replica *r, uint64_t now)
{
    journal_flush(r->journal);
    feeds_tick(r, now);
    finish_stop(r, now);
    arm_at(r, min_u64(r->loop->armed, now + r->config.heartbeat_ns));
}

void replica_iterate(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    dispatch_download(r);
    if (r->failed)
        return;
    uint64_t now = replica_now(r);
    if (r->installing) {
        iterate_installing(r, now);
        return;
    }
    service_time_tick(r, now);
    voter_tick(r, now);
    if (r->failed)
        return;
    origin_tick(r, now);
    discovery_tick(r, now);
    peers_tick(r);
    if (time_for(&r->loop->heartbeat_ns, now, r->config.heartbeat_ns))
        on_heartbeat(r, now);
    poll_links(r, now);
    for (int i = 0; i < TIME_STEPS_MAX && r->ops->wake(r->engine) <= now; i++)
        replica_step(r, (struct input){.kind = INPUT_TIME});
    lessor_tick(r, now);
    version_tick(r, now, replica_is_lessor(r));
    raise_tick(r, now);
    log_clock_tick(r, now);
    r->hooks.tick(r->hooks.owner, now);
    install_restate_if_needed(r);
    send_reads(r);
    send_proposals(r);
    journal_flush(r->journal);
    hand_over(r, now);
    feeds_tick(r, now);
    maintain_storage(r, now);
    if (r->diverged && now >= r->loop->retire_ns && !r->stopping) {
        r->leaderless_since = now;
        replica_retire(r);
    }
    if (!r->failed)
        arm(r);
}

void replica_on_timer(void *owner)
{
    struct replica *r = owner;
    if (!r->started || r->failed)
        return;
    uint64_t now = replica_now(r);
    if (r->role == ROLE_LEADER && r->loop->armed != 0 && now > r->loop->armed &&
        now - r->loop->armed > r->config.heartbeat_ns)
        r->counts.heartbeats_late++;
    r->loop->armed = TIME_NEVER;
    proposals_expire(r, now);
    reads_expire(r, now);
    fetch_tick(r, now);
    replica_iterate(r);
}

void replica_retire(struct replica *r)
{
    r->failed = true;
    r->role = ROLE_FOLLOWER;
    r->leader = NODE_NONE;
    handover_stop(r);
    snapshots_cancel(r);
    fetch_cancel(r);
    feeds_tick(r, replica_now(r));
    reads_expire(r, TIME_NEVER);
    log_clock_stop(r);
    proposals_expire(r, TIME_NEVER);
    if (r->hooks.owner != NULL)
        r->hooks.stop(r->hooks.owner);
}
