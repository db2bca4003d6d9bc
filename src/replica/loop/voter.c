/* Passes the evidence of peers and of the log to recovery/, and executes the effects that concern
 * the engine: it starts the engine, withdraws its vote, and restores it (recovery/vote.h).
 *
 * Invariant: when the member gives up its vote, it changes its incarnation, drops the messages in
 * the gate and tells the engine, all before the engine gets any other input. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/recovery.h"

static void discard_log(struct replica *r)
{
    replica_log(r, LOG_WARN, "this member sets its log aside, and takes its peers' data instead");
    r->failed = true;
    r->config.identity->log = replica_random(r) | 1;
    r->config.on_reverted(r->config.owner);
}

static struct vote_step execute(struct replica *r, struct vote_step step)
{
    if (step.effects & VOTE_RENUMBER) {
        proposals_renew(r);
        replica_listen(r);
    }
    if ((step.effects & VOTE_FORGET) && r->engine_started)
        replica_step(r, (struct input){.kind = INPUT_FORGET});
    if (step.effects & VOTE_PROMISE)
        replica_step(
            r, (struct input){INPUT_RECOVER, .ballot = step.plan.ballot, .slot = step.plan.slot});
    if (step.effects & VOTE_STOP) { /* the loop retires the member at the end of this iteration */
        r->diverged = true;
        r->loop->retire_ns = replica_now(r);
        journal_flush(r->journal);
    }
    if ((step.effects & VOTE_DISCARD) && !r->failed)
        discard_log(r);
    return step;
}

static unsigned report(struct replica *r, struct evidence evidence, struct witness witness)
{
    return execute(r, recovery_report(r, &evidence, witness)).effects;
}

void voter_start(struct replica *r)
{
    execute(r, recovery_start(r));
}

/* Takes the result of a bootstrap step: a reference to the chosen initial disks, or NULL. */
static void adopt_chosen(struct replica *r, struct blob *disks)
{
    if (disks == NULL)
        return;
    ensure(voter_is_new(r));
    replica_log(r, LOG_INFO, "the initial members have bootstrapped the cluster");
    report(r, bootstrap_adopt(r, blob_bytes(disks)), NO_WITNESS);
    blob_drop(disks);
}

void voter_on_bootstrap(struct replica *r, uint16_t from, struct bytes header, struct blob *disks)
{
    adopt_chosen(r, bootstrap_on_message(r, from, header, disks));
}

void voter_on_later_configuration(struct replica *r)
{
    report(r, (struct evidence){.kind = EVIDENCE_CLUSTER_PROOF}, NO_WITNESS);
    /* An unconfirmed copy learns the rest of its configuration without voting. */
    if (voter_is_copy(r) && !r->engine_started)
        replica_start_engine(r);
}

static void stop_if_outvoted(struct replica *r)
{
    if (history_is_outvoted(r))
        report(r, (struct evidence){.kind = EVIDENCE_OUTVOTED}, NO_WITNESS);
}

/* A member that has stopped still compares and answers, because a peer's vote may depend on it. */
static void answer_after_stop(struct replica *r, int index, const struct message *m,
                              struct blob *summary)
{
    history_compare(r, index, m, summary);
    stop_if_outvoted(r);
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
    struct witness witness = {(member_set)1 << index, m->voted, m->met};
    report(r, recovery_witness(r, index, m), witness);
    history_compare(r, index, m, summary);
    bool restarted = handshake_record_peer(r, index, m);
    if (restarted)
        history_recheck(r, ~((member_set)1 << index));
    if (restarted && m->voter_status == VOTER_LOST && r->engine_started)
        replica_step(
            r, (struct input){.kind = INPUT_PEER, .from = node, .up = true, .lost_state = true});
    if (history_is_behind(r, index) && !voter_is_reverted(r))
        fetch_from(r, node, machine_slot(r->machine) + 1);
    handshake_keep_report(r, index, m);
    if (bootstrap_needs(r, m->inner))
        report(r, bootstrap_adopt(r, m->inner), (struct witness){.peer = witness.peer});
    if (m->era > r->era.number)
        voter_on_later_configuration(r);
    if (r->failed)
        return;
    if (m->ask)
        handshake_reply(r, index);
    voter_tick(r, replica_now(r));
}

/* The log also remembers incarnations and batches, even when all peers that knew them were removed.
 * Under a used number, every batch of this member would be dropped as a duplicate. */
static void check_log(struct replica *r)
{
    uint64_t logged = machine_incarnation(r->machine, r->self);
    bool reverted = proposals_were_reverted(r);
    if (logged > r->incarnation || reverted)
        report(r,
               (struct evidence){EVIDENCE_WITNESS, .forgotten = !r->config.alone, .reused = true,
                                 .reverted = reverted},
               (struct witness){.seen = logged});
}

/* True if the recovery waits only for a slot. If the engine's promise ends the configuration, the
 * second report finds no handshakes, and the recovery starts again. */
static bool weigh_reports(struct replica *r)
{
    unsigned effects = report(r, recovery_reports(r, discovery_called(r)), NO_WITNESS);
    if (effects & VOTE_PROMISE) {
        struct evidence evidence = recovery_reports(r, discovery_called(r));
        evidence.reports.promised = true;
        report(r, evidence, NO_WITNESS);
    }
    return (effects & VOTE_AWAIT) != 0;
}

void voter_tick(struct replica *r, uint64_t now)
{
    stop_if_outvoted(r);
    if (r->diverged && now >= r->loop->retire_ns)
        return;
    check_log(r);
    if (r->failed)
        return;
    if (voter_is_new(r))
        adopt_chosen(r, bootstrap_propose(r));
    if (bootstrap_continues(r)) {
        adopt_chosen(r, bootstrap_on_durable(r));
        adopt_chosen(r, bootstrap_on_time(r));
    }
    bool awaits_slot = !voter_is_intact(r) && weigh_reports(r);
    if (r->failed && !r->diverged)
        return;
    if (!r->engine_started && recovery_may_start_engine(r, now))
        replica_start_engine(r);
    if (handshake_retry(r, now)) {
        if (!download_blocks_fetch(r)) /* peers in a later configuration would look absent */
            voter_warn(r, now);
        if (awaits_slot && !replica_crowded(r))
            proposals_announce(r); /* an idle log would never reach that slot */
    }
    recovery_tick(r, now);
    handshake_flush(r);
}
