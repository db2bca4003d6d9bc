/* Losing the vote and recovering it.
 *
 * A member that has forgotten a promise or an accepted value can undo a decision. A member is LOST
 * if a peer has seen a later voting incarnation of it or a longer log than it has now, if its log
 * was damaged, or if its disk is not the one recorded at bootstrap. A member that joins later also
 * starts as LOST. A lost member learns chosen entries and serves clients, but does not vote.
 *
 * It recovers its vote when every other voter has recorded its new incarnation, which voids all its
 * earlier messages, and has reported its highest promise and its last slot. Those reports cover
 * what was forgotten, because any candidate that holds an old promise, and any leader that counted
 * an old acceptance, is among these voters. So the member promises the highest reported ballot, and
 * votes once it has delivered the highest reported slot. This follows Viewstamped Replication
 * Revisited (Liskov and Cowling 2012); Michael et al. (2017) showed that earlier messages must be
 * voided first. If a voter is gone for good, a new configuration restores the vote
 * (membership/change.c).
 *
 * A member whose directory is a file-level copy (origin.c) does not start its engine, and tells its
 * peers not to rely on it, until recovery_decide_copy has decided.
 *
 * Invariant: a member votes only while it remembers every answer that it may have given. */
#include "replica/recovery/state.h"

#define LISTEN_NS (1200 * MILLISECOND) /* for calls from absent or unknown members */
#define LOG_LENGTHS_NS SECOND          /* between records of the peers' log lengths */

void recovery_init(struct replica *r)
{
    r->voter = arena_zero(&r->parts, sizeof *r->voter);
}

/* --- Losing the vote ------------------------------------------------------------------------- */

/* An incarnation older than all listed ones proves nothing, unless this member started as new. A
 * new member has never voted, so its directory must be a copy from before the bootstrap. */
bool recovery_has_forgotten(const struct replica *r, uint64_t voted, uint64_t log)
{
    const struct incarnation *incarnation = metadata_incarnation(r, voted);
    bool began_new = r->metadata->voter_status == VOTER_NEW || r->voter->bootstrapped;
    uint64_t oldest = r->metadata->incarnations[0].number;
    if (r->metadata->voter_status == VOTER_LOST || voted == 0 ||
        (voted < oldest && !began_new && !legacy_is_incarnation(oldest)))
        return false;
    return incarnation == NULL || log > incarnation->records;
}

void recovery_log_loss(const struct replica *r, int witness)
{
    const char *what =
        r->metadata->incarnations_count < 2
            ? "the cluster exists, and this member's data directory is new"
            : "this member's data directory is older than the state that a peer has seen";
    members_log(r, LOG_WARN, what, witness < 0 ? 0 : (member_set)1 << witness);
    members_log(r, LOG_WARN,
                "this member is catching up with its peers, and has no vote until it has finished",
                0);
}

void recovery_mark_lost(struct replica *r)
{
    r->metadata->voter_status = VOTER_LOST;
    r->voter->bootstrapped = false;
}

/* --- Copied directories ---------------------------------------------------------------------- */

static member_set other_voters(const struct replica *r)
{
    return configuration_voters(&r->era.configuration) & others(r);
}

/* A copy from a time with fewer members may be a quorum by itself, with no voter to ask. */
static bool copy_may_be_outdated(const struct replica *r, uint64_t now, bool unknown_caller)
{
    return now < r->voter->listen_ns || /* members that were added later get time to call */
           unknown_caller || r->engine_started || /* it is learning a later configuration */
           (other_voters(r) == 0 && r->config.seeds_count > r->era.configuration.count);
}

bool recovery_check_copy(struct replica *r, uint64_t now, bool unknown_caller)
{
    if (!origin_unconfirmed(r) || r->metadata->voter_status == VOTER_NEW)
        return false;
    if (r->metadata->voter_status == VOTER_LOST || members_removed(r, r->self)) {
        r->metadata->voter_status = VOTER_LOST;
        metadata_write(r);
        origin_confirm(r);
        return false;
    }
    const struct configuration *configuration = &r->era.configuration;
    enum copy_decision decision =
        recovery_decide_copy(configuration, self_index(r), r->handshakes->of);
    if (decision == COPY_RECOVERS) {
        members_log(
            r, LOG_INFO,
            "the data directory was copied or moved; this member votes again as soon as it has "
            "caught up with the others",
            0);
    } else if (decision == COPY_CURRENT && !copy_may_be_outdated(r, now, unknown_caller)) {
        for (member_set left = other_voters(r); left != 0; left &= left - 1) {
            const struct handshake *report = &r->handshakes->of[__builtin_ctzll(left)];
            ensure(report->ready && !report->lost);
        }
        members_log(
            r, LOG_INFO,
            "the data directory was copied or moved, and no other voter has seen a later state of "
            "this member; it votes",
            0);
        origin_confirm(r);
    }
    return decision == COPY_RECOVERS;
}

bool recovery_awaits_confirmation(const struct replica *r)
{
    return origin_unconfirmed(r) && r->metadata->voter_status == VOTER_INTACT;
}

/* --- Recovering the vote --------------------------------------------------------------------- */

/* The incarnation to which the log last gave this member's vote; 0 for an initial vote. */
static uint64_t named(const struct replica *r)
{
    return r->era.configuration.members[self_index(r)].incarnation;
}

/* Peers may not rely on this member's log until it has delivered slot `reach`. */
static void become_intact(struct replica *r, uint64_t reach)
{
    struct metadata *metadata = r->metadata;
    /* Either the peers or the log know this incarnation as the one with the vote. */
    ensure(r->handshakes->preparing || named(r) == r->incarnation);
    metadata->voter_status = VOTER_INTACT;
    if (metadata->rollback == ROLLBACK_FOUND)
        metadata->rollback = ROLLBACK_NONE;
    metadata->reach = reach;
    metadata->incarnations[0] = metadata->incarnations[metadata->incarnations_count - 1];
    metadata->incarnations_count = 1;
    r->handshakes->preparing = false;
    metadata_write(r);
    handshake_request(r, others(r)); /* peers may count on this member again */
}

bool recovery_advance(struct replica *r, struct recovery_plan *ret_plan)
{
    r->voter->awaited = 0;
    if (!voter_is_lost(r) || !r->metadata->cluster_exists || !members_vote(r) ||
        replica_now(r) < r->voter->quiet_ns)
        return false;
    member_set abandoned = r->metadata->rollback == ROLLBACK_FOUND ? history_abandoned(r) : 0;
    *ret_plan = recovery_decide(&r->era.configuration, self_index(r), r->handshakes->of, abandoned);
    if (ret_plan->prepares && !r->handshakes->preparing) {
        r->handshakes->preparing = true;
        handshake_request(r, others(r));
    }
    if (!ret_plan->complete)
        return false;
    if (ret_plan->at_once || machine_slot(r->machine) >= ret_plan->slot)
        return true;
    r->voter->awaited = ret_plan->slot;
    return false;
}

void recovery_finish(struct replica *r, const struct recovery_plan *plan)
{
    ensure(plan->complete && voter_is_lost(r));
    ensure(plan->at_once || plan->slot <= machine_slot(r->machine));
    for (member_set left = other_voters(r) & ~history_abandoned(r); left != 0; left &= left - 1) {
        const struct handshake *report = &r->handshakes->of[__builtin_ctzll(left)];
        ensure(report->ready && ballot_compare(report->ballot, plan->ballot) <= 0);
        ensure(report->voter_status != VOTER_INTACT || report->slot <= plan->slot);
    }
    become_intact(r, plan->slot);
    replica_log(r, LOG_INFO,
                "this member has recovered its state from its peers: it has its vote back");
}

bool recovery_awaits_slot(const struct replica *r)
{
    return r->voter->awaited != 0;
}

/* --- Reconfiguration ------------------------------------------------------------------------- */

/* A vote that was recovered in an earlier configuration is void if this one began within the slots
 * that the peers reported then. The member may have forgotten votes of this configuration, and the
 * new voters that counted them were never asked. The vote is also void if the log has given it to
 * an incarnation that this disk does not know, because that incarnation may have voted here. */
static void void_outdated_vote(struct replica *r)
{
    const struct metadata *metadata = r->metadata;
    bool outlived = metadata->era < r->era.number && r->era.slot <= metadata->reach;
    if (metadata->voter_status == VOTER_INTACT &&
        (outlived || recovery_has_forgotten(r, named(r), 0)))
        r->metadata->voter_status = VOTER_LOST;
}

/* If the configuration names the current incarnation, the member has sent nothing in it yet, and so
 * has forgotten nothing. */
static void take_vote(struct replica *r)
{
    if (r->metadata->voter_status != VOTER_LOST || !members_vote(r) || named(r) != r->incarnation)
        return;
    become_intact(r, 0);
    members_log(r, LOG_INFO,
                "this member has caught up and is now a voter: the log gives this member its vote",
                0);
}

/* The peers' reports describe promises of the old configuration, so they are requested again. */
void recovery_on_reconfigured(struct replica *r)
{
    void_outdated_vote(r);
    history_on_reconfigured(r);
    handshake_restart(r);
    take_vote(r);
}

/* --- Startup and time ------------------------------------------------------------------------ */

/* An engine honours an earlier incarnation's read lease for the lease time that is configured now.
 * If that was longer before, the member waits it out before it votes. It also waits if the engine
 * found no ballot and so assumes a first start, because granting a lease writes nothing to disk. */
static void honour_old_leases(struct replica *r, uint64_t now, struct ballot ballot)
{
    uint64_t before = r->metadata->lease_ns;
    if (before > r->config.lease_ns || (before != 0 && ballot.round == 0))
        r->voter->quiet_ns = now + before + before / 1000000 * LEASE_DRIFT + LEASE_DRIFT;
    r->metadata->lease_ns = max_u64(before, r->config.lease_ns);
}

void recovery_start(struct replica *r)
{
    uint64_t now = replica_now(r);
    /* Nothing was ever decided. The member may still have an initial state, from a restore. */
    bool fresh = r->config.identity->log == 0 && journal_last(r->journal) == 0 &&
                 r->era.number == r->config.identity->era &&
                 machine_slot(r->machine) == r->era.slot;
    bool is_initial = identity_initial_index(r->config.identity, r->self) >= 0;
    if (r->metadata->voter_status == VOTER_UNKNOWN)
        r->metadata->voter_status = fresh && is_initial ? VOTER_NEW : VOTER_LOST;
    if (r->metadata->voter_status == VOTER_LOST && journal_last(r->journal) == 0)
        recovery_log_loss(r, -1);
    r->metadata->cluster_exists |= !is_initial || r->era.number > 1;
    void_outdated_vote(r);
    struct engine_status engine = replica_engine(r);
    if (engine.forgot)
        metadata_lose(r);
    if (r->config.alone) { /* no peer is left that remembers more */
        r->metadata->voter_status = VOTER_INTACT;
        r->metadata->rollback = ROLLBACK_NONE;
        r->metadata->cluster_exists = true;
        r->metadata->reach = 0;
    }
    honour_old_leases(r, now, engine.ballot);
    metadata_next_incarnation(r, 0);
    r->voter->patience_ns = now + PATIENCE * r->config.heartbeat_ns;
    r->handshakes->warn_ns = now + (origin_unconfirmed(r) ? 2 * SECOND : SECOND);
    r->voter->listen_ns = now + LISTEN_NS;
    history_start(r);
    doubt_start(r);
    handshake_request(r, others(r));
}

void recovery_expire_lease(struct replica *r, uint64_t now)
{
    if (now >= r->voter->quiet_ns)
        r->metadata->lease_ns = r->config.lease_ns;
}

/* A lost member starts at once, as a learner. */
bool recovery_may_start_engine(const struct replica *r, uint64_t now)
{
    if (!voter_is_intact(r))
        return voter_is_lost(r);
    member_set ready = handshakes_ready(r->handshakes->of, r->era.configuration.count);
    return now >= r->voter->quiet_ns && (ready == others(r) || now >= r->voter->patience_ns);
}

/* When the peers' log lengths are recorded next. A handshake waits for the newest record, so on a
 * slow disk it would never be sent if these records did not wait for it. */
static uint64_t log_lengths_due(const struct replica *r)
{
    return r->metadata->grown && r->handshakes->owed == 0 ? r->metadata->written_ns + LOG_LENGTHS_NS
                                                          : TIME_NEVER;
}

void recovery_tick(struct replica *r, uint64_t now)
{
    const struct metadata *metadata = r->metadata;
    if (now >= log_lengths_due(r))
        metadata_write(r);
    handshake_announce_caught_up(r);
    history_tick(r, now);
    doubt_tick(r, now);
    if (!r->voter->damage_discarded && metadata->voter_status == VOTER_INTACT &&
        machine_slot(r->machine) >= metadata->reach) {
        r->voter->damage_discarded = true;
        damaged_discard(r->world, r->mem);
    }
}

uint64_t recovery_wake(const struct replica *r)
{
    uint64_t wake = TIME_NEVER;
    if (handshake_missing(r) != 0 || !voter_is_intact(r))
        wake = r->handshakes->ask_ns;
    if (!r->engine_started && voter_is_intact(r))
        wake = min_u64(wake, max_u64(r->voter->patience_ns, r->voter->quiet_ns));
    return min_u64(wake, log_lengths_due(r));
}

void recovery_check(const struct replica *r)
{
    const struct metadata *metadata = r->metadata;
    const struct handshakes *h = r->handshakes;
    ensure(metadata->incarnations[metadata->incarnations_count - 1].number == r->incarnation);
    ensure(metadata->met[self_index(r)].lsn == 0); /* records have moved with their members */
    ensure(metadata->voter_status != VOTER_UNKNOWN);
    ensure(metadata->voter_status != VOTER_NEW || !r->engine_started);
    ensure(metadata->voter_status != VOTER_INTACT || metadata->era == r->era.number ||
           metadata->reach < r->era.slot); /* see void_outdated_vote */
    ensure(!r->origin->unconfirmed || !r->origin->recorded);
    ensure(metadata->rollback != ROLLBACK_ABANDONED || (r->diverged && voter_is_lost(r)));
    ensure((h->suspended & ~h->unchecked) == 0);
    ensure(((h->suspended | history_conflicts(r)) & ~r->withheld) == 0);
}
