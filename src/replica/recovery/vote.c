/* Decides whether a member may vote (vote.h).
 *
 * A member that has forgotten a promise or an accepted value can undo a decision, so it is LOST: it
 * learns chosen entries and serves clients, but does not vote. It recovers its vote when every
 * other voter has recorded its new incarnation, which voids all its earlier messages, and has
 * reported its highest promise and its last slot. Those reports cover what was forgotten, because
 * any candidate that holds an old promise, and any leader that counted an old acceptance, is among
 * these voters. This follows Viewstamped Replication Revisited (Liskov and Cowling 2012); Michael
 * et al. (2017) showed that earlier messages must be voided first.
 *
 * Invariant: a member votes only while it remembers every answer that it may have given. */
#include "replica/recovery/vote.h"

static void become(struct vote_step *s, enum voter_status status, unsigned effects)
{
    s->vote.status = status;
    s->vote.held = s->vote.preparing = s->vote.bootstrapped = false;
    s->vote.restored &= vote_is_unused(s->vote);
    s->effects |= VOTE_STORE | effects;
}

static void withhold_bootstrap(struct vote_step *s)
{
    if (s->vote.status == VOTER_NEW)
        become(s, VOTER_WAITING, VOTE_ANNOUNCE);
}

/* After a restart it is still waiting and restored, so it neither bootstraps nor joins. */
static void refuse(struct vote_step *s)
{
    withhold_bootstrap(s);
    s->vote.refuses = true;
}

static void lose(struct vote_step *s)
{
    become(s, VOTER_LOST, VOTE_RENUMBER | VOTE_FORGET);
}

static void regain(struct vote_step *s, uint64_t reach, const char *notice)
{
    become(s, VOTER_INTACT, VOTE_REGAINED | VOTE_ANNOUNCE);
    s->vote.rollback = ROLLBACK_NONE;
    s->vote.reach = reach;
    s->notice = notice;
}

/* A vote that was recovered in an earlier configuration is void if this one began within the slots
 * that the peers reported then: the member may have forgotten votes that the new voters counted.
 * So is a vote that the log has given to an unknown incarnation. If the log gives it to the current
 * one, the member has sent nothing in this configuration, and so has forgotten nothing. */
static void on_configuration(struct vote_step *s, const struct evidence *e)
{
    s->vote.preparing = false;
    if (s->vote.status == VOTER_INTACT && (e->began <= s->vote.reach || e->forgotten))
        become(s, VOTER_LOST, 0);
    if (s->vote.status == VOTER_LOST && e->granted && !s->vote.reverted)
        regain(s, 0,
               "this member has caught up and is now a voter: the log gives this member its vote");
}

static void on_start(struct vote_step *s, const struct evidence *e)
{
    s->effects = VOTE_RENUMBER | VOTE_STORE;
    s->vote.copy = e->copy;
    if (s->vote.status == VOTER_UNKNOWN)
        become(s, e->first ? VOTER_NEW : VOTER_LOST, 0);
    if (e->gap)
        become(s, VOTER_LOST, 0);
    /* A request is never stored, so no directory carries the permission to create a cluster. A
     * restore is a request in itself. */
    s->vote.held = s->vote.status == VOTER_NEW && e->on_request && !e->restored;
    s->vote.restored = vote_is_unused(s->vote) && e->restored;
    on_configuration(s, e);
    if (e->alone) /* no peer is left that remembers more */
        s->vote = (struct vote){.status = VOTER_INTACT};
    if (s->vote.rollback == ROLLBACK_ABANDONED)
        s->effects |= VOTE_STOP;
}

/* Two restores of one backup have the same link ID. If the cluster began with another disk of this
 * member, its data is what this restore was meant to replace. A member that the bootstrap skipped
 * joins, but only the first time. */
static void on_cluster_disks(struct vote_step *s, const struct evidence *e)
{
    if (e->listed || (e->skipped && !e->forgotten))
        s->vote.restored = false;
    if (s->vote.restored)
        refuse(s);
}

/* Peers accept an incarnation that claims no vote without checking it. A restarted or restored
 * member may run on an image from before the bootstrap. A peer that has not answered may know that,
 * and would discard its evidence if the same incarnation now claimed a vote. */
static void on_initial_disks(struct vote_step *s, const struct evidence *e)
{
    s->effects = VOTE_STORE;
    if (vote_is_unused(s->vote) && e->listed) {
        become(s, VOTER_INTACT, VOTE_ANNOUNCE);
        s->vote.bootstrapped = true;
        if (e->unanswered && (e->restarted || e->has_state))
            s->effects |= VOTE_RENUMBER;
    } else if (vote_is_unused(s->vote)) {
        lose(s);
    }
}

/* A process that was reverted may have filled its slots a second time under the same ballot, so it
 * must not recover with its log. It keeps the log until an intact voter has as much. */
static void on_witness(struct vote_step *s, const struct evidence *e)
{
    if (e->forgotten && s->vote.restored) {
        refuse(s);
        return;
    }
    if (e->forgotten && e->reverted && !s->vote.reverted) {
        s->vote.reverted = true;
        s->effects |= VOTE_STORE;
    }
    if (e->forgotten && s->vote.status == VOTER_INTACT)
        s->vote.rollback = ROLLBACK_FOUND;
    if (e->forgotten && s->vote.status != VOTER_LOST)
        lose(s);
    if (e->reused) {
        s->vote.preparing = false;
        s->effects |= VOTE_RENUMBER | VOTE_STORE;
    }
}

static void weigh_log(struct vote_step *s, const struct reports *r)
{
    member_set intact = handshakes_with(r->handshakes, r->configuration->count, VOTER_INTACT) &
                        configuration_voters(r->configuration);
    members_each (i, intact) {
        if (r->handshakes[i].slot >= r->applied)
            s->effects = VOTE_DISCARD;
    }
}

static void weigh_copy(struct vote_step *s, const struct evidence *e)
{
    const struct reports *r = &e->reports;
    enum copy_decision decision = recovery_decide_copy(r->configuration, r->self, r->handshakes);
    if (s->vote.status == VOTER_LOST || e->removed) {
        become(s, VOTER_LOST, 0);
    } else if (decision == COPY_RECOVERS) {
        lose(s);
        s->notice = "the data directory was copied or moved; this member votes again as soon as it "
                    "has caught up with the others";
    } else if (decision == COPY_CURRENT && !r->incomplete) {
        s->notice = "the data directory was copied or moved, and no other voter has seen a later "
                    "state of this member; it votes";
    } else {
        return;
    }
    s->vote.copy = false;
}

static void weigh_recovery(struct vote_step *s, const struct reports *r)
{
    if ((configuration_voters(r->configuration) >> r->self & 1) == 0 || r->quiet)
        return;
    /* Only the member whose old disk caused a fork recovers without those on the other side. */
    member_set abandoned = s->vote.rollback == ROLLBACK_FOUND ? r->abandoned : 0;
    s->plan = recovery_decide(r->configuration, r->self, r->handshakes, abandoned);
    if (s->plan.prepares && !s->vote.preparing) {
        s->vote.preparing = true;
        s->effects |= VOTE_ANNOUNCE;
    }
    if (!s->plan.complete)
        return;
    if (!s->plan.at_once && r->applied < s->plan.slot)
        s->effects |= VOTE_AWAIT;
    else if (!r->promised)
        s->effects |= VOTE_PROMISE;
    else
        regain(s, s->plan.slot,
               "this member has recovered its state from its peers: it has its vote back");
}

/* In its own cluster, the entry that added a successor was chosen after the removal, so its log is
 * no longer needed. Another cluster proves nothing of the kind. */
static bool may_be_replaced(struct vote vote, const struct evidence *e)
{
    bool provisional = vote_is_provisional(vote, e->served);
    return e->foreign ? provisional && !e->has_state && !e->rival : provisional || e->removed;
}

static void on_successor(struct vote_step *s, const struct evidence *e)
{
    if (s->vote.restored && !e->foreign)
        refuse(s);
    else if (may_be_replaced(s->vote, e))
        s->effects = VOTE_REPLACE;
}

static void decide(struct vote_step *s, const struct evidence *e)
{
    switch (e->kind) {
    case EVIDENCE_START:
        on_start(s, e);
        break;
    case EVIDENCE_REQUEST:
        s->effects = s->vote.held ? VOTE_ANNOUNCE : 0;
        s->notice = s->vote.held ? "a client has asked this member for a bootstrap" : NULL;
        s->vote.held = false;
        break;
    case EVIDENCE_CLUSTER_SIGN: /* it may be forged, so it only withholds a bootstrap */
        withhold_bootstrap(s);
        break;
    case EVIDENCE_CLUSTER_PROOF:
        if (s->vote.restored) /* only the initial disks tell whether it may join */
            withhold_bootstrap(s);
        else if (vote_is_unused(s->vote))
            lose(s);
        else if (s->vote.reverted)
            s->effects = VOTE_DISCARD;
        break;
    case EVIDENCE_CLUSTER_DISKS:
        on_cluster_disks(s, e);
        break;
    case EVIDENCE_INITIAL_DISKS:
        on_initial_disks(s, e);
        break;
    case EVIDENCE_WITNESS:
        on_witness(s, e);
        break;
    case EVIDENCE_CONFIGURATION:
        on_configuration(s, e);
        break;
    case EVIDENCE_REPORTS:
        if (s->vote.reverted)
            weigh_log(s, &e->reports);
        else if (s->vote.copy && !vote_is_unused(s->vote))
            weigh_copy(s, e);
        else if (s->vote.status == VOTER_LOST)
            weigh_recovery(s, &e->reports);
        break;
    case EVIDENCE_OUTVOTED:
        become(s, VOTER_LOST, VOTE_STOP);
        s->vote.rollback = ROLLBACK_ABANDONED;
        break;
    case EVIDENCE_SUCCESSOR:
        on_successor(s, e);
        break;
    }
}

static void check_step(struct vote before, const struct evidence *e, const struct vote_step *s)
{
    const struct vote *v = &s->vote;
    bool same = v->status == before.status && v->rollback == before.rollback &&
                v->reach == before.reach && v->reverted == before.reverted;
    bool gains = v->status == VOTER_INTACT && before.status != VOTER_INTACT;
    ensure(same || (s->effects & VOTE_STORE) != 0);
    ensure(v->status != VOTER_UNKNOWN);
    ensure(v->status != VOTER_NEW || before.status <= VOTER_NEW);
    ensure(!(v->restored || v->refuses) || vote_is_unused(*v));
    ensure(!v->held || v->status == VOTER_NEW);
    ensure(!(v->preparing || v->reverted) || v->status == VOTER_LOST);
    ensure(!gains || e->alone || e->listed || e->granted || e->reports.promised);
}

struct vote_step vote_next(struct vote vote, const struct evidence *evidence)
{
    struct vote_step step = {.vote = vote};
    if (vote.refuses)
        return step;
    if (vote.rollback != ROLLBACK_ABANDONED || evidence->kind == EVIDENCE_START)
        decide(&step, evidence);
    check_step(vote, evidence, &step);
    return step;
}
