/* One member of the model (model.h). It gathers evidence and executes effects as the replica does,
 * except that a write is durable at once. */
#include "explore/votes/model.h"

static struct model_member *member_at(struct model *x, uint32_t index)
{
    return &x->state.members[index];
}

uint8_t votes_era(const struct model *x, uint32_t index)
{
    return x->scenario->voters[1] != 0 && x->state.members[index].applied >= 1 ? 2 : 1;
}

uint64_t votes_incarnation(const struct model_member *m)
{
    return m->incarnations.count == 0 ? 0 : m->incarnations.of[m->incarnations.count - 1].number;
}

bool votes_can_vote(const struct model *x, uint32_t index)
{
    return vote_is_intact(x->state.members[index].vote) &&
           (x->scenario->voters[votes_era(x, index) - 1] >> index & 1) != 0;
}

bool votes_has_state(const struct model *x, uint32_t index)
{
    const struct model_member *m = &x->state.members[index];
    return m->applied > 0 || m->restored_again ||
           (x->scenario->restored && m->disk <= MODEL_MEMBERS);
}

static struct peer_records records_of(struct model *x, uint32_t index)
{
    return (struct peer_records){member_at(x, index)->met, MODEL_ALL & ~(1U << index)};
}

static uint64_t granted(const struct model *x, uint32_t index)
{
    const struct model_ledger *ledger = &x->state.ledger;
    uint8_t value = ledger->chosen[1];
    return ledger->grantee[value] == index ? ledger->named[value] : 0;
}

static uint64_t named(const struct model *x, uint32_t index)
{
    return votes_era(x, index) == 2 ? granted(x, index) : 0;
}

/* The random half falls with each fault, so that a later incarnation does not win a tie by luck. */
static void renumber(struct model *x, uint32_t index, uint64_t seen)
{
    struct model_member *m = member_at(x, index);
    uint64_t count = (max_u64(seen, votes_incarnation(m)) >> 32) + 1;
    if (m->incarnations.count > 0)
        m->incarnations.of[m->incarnations.count - 1].records = m->records;
    incarnations_begin(&m->incarnations, records_of(x, index), m->vote,
                       count << 32 | (UINT8_MAX - x->state.ledger.faults), named(x, index));
    memset(m->reports, 0, sizeof m->reports);
}

unsigned votes_report(struct model *x, uint32_t index, struct evidence evidence, uint64_t seen)
{
    struct model_member *m = member_at(x, index);
    struct vote_step step = vote_next(m->vote, &evidence);
    m->vote = step.vote;
    if (step.effects & VOTE_REGAINED)
        incarnations_drop_before(&m->incarnations, votes_incarnation(m));
    if (step.effects & VOTE_RENUMBER)
        renumber(x, index, seen);
    if (step.effects & VOTE_STORE) {
        m->stored = (struct vote){m->vote.status, m->vote.rollback, .reach = m->vote.reach,
                                  .reverted = m->vote.reverted};
        m->stored_era = votes_era(x, index);
    }
    if (step.effects & VOTE_FORGET)
        m->leads = m->proposal = 0;
    if (step.effects & VOTE_PROMISE)
        m->promised = (uint8_t)max_u64(m->promised, step.plan.ballot.round);
    m->copied &= m->vote.copy;
    m->discards |= (step.effects & VOTE_DISCARD) != 0;
    return step.effects;
}

/* A copy from an earlier configuration is assumed to be called by a later member. */
static void weigh_reports(struct model *x, uint32_t index)
{
    struct model_member *m = member_at(x, index);
    uint8_t era = votes_era(x, index);
    struct evidence evidence = {
        EVIDENCE_REPORTS, .removed = era == 2 && (x->scenario->removed >> index & 1) != 0,
        .reports = {&x->configurations[era - 1], index, m->reports, .applied = m->applied}};
    evidence.reports.incomplete =
        era == 1 && x->scenario->voters[1] != 0 && x->state.ledger.chosen[1] != 0;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        if (m->reports[i].known && member_at(x, i)->vote.rollback == ROLLBACK_ABANDONED)
            evidence.reports.abandoned |= 1U << i;
    }
    evidence.reports.promised = (votes_report(x, index, evidence, 0) & VOTE_PROMISE) != 0;
    votes_report(x, index, evidence, 0);
}

static void report_configuration(struct model *x, uint32_t index, struct evidence evidence)
{
    struct model_member *m = member_at(x, index);
    uint8_t era = votes_era(x, index);
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        peer_record_note_grant(&m->met[i], i != index && era == 2 ? granted(x, i) : 0);
    evidence.forgotten =
        incarnations_lack(&m->incarnations, m->vote, m->records, named(x, index), 0);
    evidence.began = m->stored_era < era ? era - 1U : UINT64_MAX;
    votes_report(x, index, evidence, 0);
    weigh_reports(x, index);
}

void votes_start(struct model *x, uint32_t index, struct evidence evidence)
{
    struct model_member *m = member_at(x, index);
    m->vote = m->stored;
    m->leads = m->proposal = 0;
    m->records = (uint8_t)max_u64(m->records, 1); /* the metadata */
    evidence.kind = EVIDENCE_START;
    evidence.copy = m->copied;
    evidence.on_request = x->scenario->joins;
    evidence.restored = x->scenario->restored && votes_has_state(x, index);
    m->asked = false;
    report_configuration(x, index, evidence);
}

void votes_erase(struct model *x, uint32_t index, uint8_t disk, bool first)
{
    memset(member_at(x, index), 0, sizeof(struct model_member));
    member_at(x, index)->disk = disk;
    votes_start(x, index, (struct evidence){.first = first});
}

void votes_apply(struct model *x, uint32_t index)
{
    struct model_member *m = member_at(x, index);
    uint8_t era = votes_era(x, index);
    m->applied++;
    m->leads = m->proposal = 0;
    if (votes_era(x, index) == era) {
        weigh_reports(x, index);
        return;
    }
    m->promised = m->accepted = m->value = 0;
    memset(m->reports, 0, sizeof m->reports);
    report_configuration(x, index,
                         (struct evidence){EVIDENCE_CONFIGURATION,
                                           .granted = named(x, index) == votes_incarnation(m)});
}

void votes_adopt(struct model *x, uint32_t index, const uint8_t disks[MODEL_MEMBERS])
{
    struct model_member *m = member_at(x, index);
    memcpy(m->initial_disks, disks, MODEL_MEMBERS);
    m->knows_disks = m->heard = true;
    struct evidence evidence = {EVIDENCE_INITIAL_DISKS, .listed = disks[index] == m->disk,
                                .restarted = votes_incarnation(m) >> 32 > 1,
                                .has_state = votes_has_state(x, index)};
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        evidence.unanswered |= i != index && !m->reports[i].known;
    votes_report(x, index, evidence, 0);
}

static struct message handshake_of(struct model *x, uint32_t from, uint32_t to)
{
    const struct model_member *m = member_at(x, from);
    const struct peer_record *met = &m->met[to];
    struct incarnation offer = incarnations_offer(&m->incarnations, met);
    uint8_t era = votes_era(x, from);
    return (struct message){MESSAGE_HANDSHAKE,
                            .era = era,
                            .incarnation = votes_incarnation(m),
                            .log = m->records,
                            .voter_status = (uint8_t)vote_published(m->vote),
                            .behind = vote_is_behind(m->vote, m->applied),
                            .previous = offer.number,
                            .records = offer.records,
                            .recovering = m->vote.preparing,
                            .met = met->incarnation,
                            .voted = met->voted,
                            .met_log = met->log,
                            .round = m->promised,
                            .slot = m->accepted != 0 ? era : m->applied};
}

void votes_handshake(struct model *x, uint32_t from, uint32_t to)
{
    struct model_member *m = member_at(x, to);
    const struct model_member *sender = member_at(x, from);
    struct message h = handshake_of(x, from, to);
    uint64_t known = m->met[from].incarnation;
    (void)peer_record_note_log(&m->met[from], &h);
    uint8_t disk = sender->initial_disks[to];
    if (sender->knows_disks && !m->knows_disks) {
        m->heard = true;
        votes_report(x, to,
                     (struct evidence){EVIDENCE_CLUSTER_DISKS, .listed = disk == m->disk,
                                       .skipped = disk == 0, .forgotten = h.voted != 0},
                     0);
    }
    if (m->vote.refuses)
        return;
    struct evidence witness =
        incarnations_witness(&m->incarnations, m->vote, m->records, &m->met[from], &h);
    m->reverted &= !witness.reverted;
    votes_report(x, to, witness, h.met);
    incarnations_note_held(&m->incarnations, records_of(x, to), from, &h);
    (void)peer_record_update(&m->met[from], &h);
    if (m->met[from].incarnation != known)
        m->reports[from] = (struct handshake){0};
    if (h.era == votes_era(x, to))
        report_keep(&m->reports[from], &m->met[from], votes_incarnation(m), &h);
    if (sender->knows_disks && !m->knows_disks)
        votes_adopt(x, to, sender->initial_disks);
    if (h.era > votes_era(x, to))
        votes_report(x, to, (struct evidence){.kind = EVIDENCE_CLUSTER_PROOF}, 0);
    weigh_reports(x, to);
    if (m->discards)
        votes_erase(x, to, m->disk, false);
}

static bool accepts(struct model *x, uint32_t from, uint32_t to)
{
    const struct model_member *sender = member_at(x, from);
    struct peer_record *met = &member_at(x, to)->met[from];
    struct message message = {MESSAGE_ENGINE, .incarnation = votes_incarnation(sender),
                              .log = sender->records};
    return peer_record_note_log(met, &message) && peer_record_trusts(met, message.incarnation);
}

bool votes_exchange(struct model *x, uint32_t a, uint32_t b)
{
    return accepts(x, a, b) && accepts(x, b, a);
}

/* A structure's assignment may fill its padding with anything. */
static void normalize_vote(struct vote *vote)
{
    struct vote was = *vote;
    memset(vote, 0, sizeof *vote);
    vote->status = was.status;
    vote->rollback = was.rollback;
    vote->reach = was.reach;
    vote->reverted = was.reverted;
    vote->copy = was.copy;
    vote->held = was.held;
    vote->restored = was.restored;
    vote->refuses = was.refuses;
    vote->preparing = was.preparing;
    vote->bootstrapped = was.bootstrapped;
}

/* The reports of an intact member decide nothing, and are dropped before it needs them again. */
static void normalize_report(struct handshake *report, bool needed)
{
    struct handshake was = *report;
    memset(report, 0, sizeof *report);
    if (!needed)
        return;
    report->known = was.known;
    report->ready = was.ready;
    report->lost = was.lost;
    report->voter_status = was.voter_status;
    report->ballot.round = was.ballot.round;
    report->slot = was.slot;
}

void votes_normalize(struct model_member *m)
{
    struct incarnations *list = &m->incarnations;
    memset(&list->of[list->count], 0, (INCARNATIONS_MAX - list->count) * sizeof list->of[0]);
    normalize_vote(&m->stored);
    normalize_vote(&m->vote);
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        normalize_report(&m->reports[i], m->vote.status == VOTER_LOST || m->vote.copy);
}
