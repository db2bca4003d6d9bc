/* Acts on the decisions of recovery/: starts the engine, withdraws its vote when the member
 * turns out to have lost state, and restores it. recovery/recovery.c explains the rules.
 *
 * Invariant: when the member gives up its vote, it changes its incarnation, drops the messages in
 * the gate and tells the engine, all before the engine gets any other input. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/recovery.h"

/* The new number is above all that peers have seen, so they can tell new messages from old ones. */
static void renumber(struct replica *r, uint64_t seen)
{
    metadata_next_incarnation(r, seen);
    gate_clear(r);
    proposals_renew(r);
    replica_listen(r);
    handshake_restart(r);
}

static void give_up_vote(struct replica *r, uint64_t seen)
{
    recovery_mark_lost(r);
    renumber(r, seen);
    if (r->engine_started)
        replica_step(r, (struct input){.kind = INPUT_FORGET});
}

/* `witness` is the index of the peer that revealed the loss, or -1. */
static void lose(struct replica *r, int witness, uint64_t seen)
{
    recovery_log_loss(r, witness);
    give_up_vote(r, seen);
}

static void restore_vote(struct replica *r, const struct recovery_plan *plan)
{
    uint32_t era = r->era.number;
    replica_step(r,
                 (struct input){.kind = INPUT_RECOVER, .ballot = plan->ballot, .slot = plan->slot});
    if (r->era.number == era) /* otherwise the recovery starts again in the new configuration */
        recovery_finish(r, plan);
}

/* Takes the result of a bootstrap step: a reference to the chosen initial disks, or NULL. */
static void adopt_chosen(struct replica *r, struct blob *disks)
{
    if (disks == NULL)
        return;
    ensure(voter_is_new(r));
    replica_log(r, LOG_INFO, "the initial members have bootstrapped the cluster");
    if (!bootstrap_adopt(r, blob_bytes(disks)))
        lose(r, -1, 0);
    blob_drop(disks);
}

void voter_on_bootstrap(struct replica *r, uint16_t from, struct bytes header, struct blob *disks)
{
    adopt_chosen(r, bootstrap_on_message(r, from, header, disks));
}

void voter_on_later_configuration(struct replica *r)
{
    /* An unconfirmed copy learns the rest of its configuration without voting. */
    if (recovery_awaits_confirmation(r) && !r->engine_started)
        replica_start_engine(r);
    if (!bootstrap_on_cluster_exists(r))
        lose(r, -1, 0);
}

/* The loop retires the member at the end of this iteration. */
static void stop_if_abandoned(struct replica *r)
{
    if (!history_must_stop(r))
        return;
    r->diverged = true;
    r->loop->retire_ns = replica_now(r);
    journal_flush(r->journal);
}

/* A member that has stopped still compares and answers, because a peer's vote may depend on it. */
static void answer_after_stop(struct replica *r, int index, const struct message *m,
                              struct blob *summary)
{
    history_compare(r, index, m, summary);
    stop_if_abandoned(r);
    if (m->ask)
        handshake_reply(r, index);
    handshake_flush(r);
}

void voter_on_handshake(struct replica *r, int index, const struct message *m, struct blob *summary)
{
    uint16_t node = r->era.configuration.members[index].node;
    if (!handshake_is_valid(r, index, m))
        return;
    if (r->diverged) {
        answer_after_stop(r, index, m, summary);
        return;
    }
    if (recovery_has_forgotten(r, m->voted, m->met_log)) {
        history_on_rollback(r, index, m->voted);
        lose(r, index, m->met);
    } else if (m->met > r->incarnation) {
        renumber(r, m->met);
    }
    history_compare(r, index, m, summary);
    bool restarted = handshake_record_peer(r, index, m);
    if (restarted)
        history_recheck(r, ~((member_set)1 << index));
    if (restarted && m->voter_status == VOTER_LOST && r->engine_started)
        replica_step(
            r, (struct input){.kind = INPUT_PEER, .from = node, .up = true, .lost_state = true});
    if (history_is_behind(r, index))
        fetch_from(r, node, machine_slot(r->machine) + 1);
    handshake_keep_report(r, index, m);
    if (bootstrap_needs(r, m->inner) && !bootstrap_adopt(r, m->inner))
        lose(r, index, 0);
    if (m->era > r->era.number)
        voter_on_later_configuration(r);
    if (m->ask)
        handshake_reply(r, index);
    voter_tick(r, replica_now(r));
}

void voter_tick(struct replica *r, uint64_t now)
{
    stop_if_abandoned(r);
    if (r->diverged && now >= r->loop->retire_ns)
        return;
    recovery_expire_lease(r, now);
    /* The log also remembers incarnations, even when all peers that knew them were removed. Under a
     * lower number, every batch of this member would be dropped as a duplicate. */
    uint64_t logged = machine_incarnation(r->machine, r->self);
    if (logged > r->incarnation && !r->config.alone)
        lose(r, -1, logged);
    adopt_chosen(r, bootstrap_propose(r));
    if (bootstrap_continues(r)) {
        adopt_chosen(r, bootstrap_on_durable(r));
        adopt_chosen(r, bootstrap_on_time(r));
    }
    if (recovery_check_copy(r, now, discovery_called(r))) {
        give_up_vote(r, 0);
        origin_confirm(r);
    }
    struct recovery_plan plan;
    if (recovery_advance(r, &plan))
        restore_vote(r, &plan);
    if (!r->engine_started && recovery_may_start_engine(r, now))
        replica_start_engine(r);
    if (handshake_retry(r, now)) {
        voter_warn(r, now);
        if (recovery_awaits_slot(r) && !replica_crowded(r))
            proposals_announce(r); /* an idle log would never reach that slot */
    }
    recovery_tick(r, now);
    handshake_flush(r);
}
