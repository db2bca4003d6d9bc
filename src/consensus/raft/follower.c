/* The follower: its log becomes that of its leader.
 *
 * Invariant: what it acknowledges up to a slot is durable here and equal, up to that slot,
 * to the log of the leader of that term. A log is cut only at the first entry that truly differs:
 * an append that was delayed must not cut what newer ones brought. */
#include "consensus/raft/raft.h"

#include "base/panic.h"

void raft_append(struct raft *p, uint64_t term, struct blob *entry, struct effects *fx)
{
    uint8_t buffer[HEAD_SIZE_MAX];
    struct raft_record record = {.term = term, .delivered_upto = p->log.delivered_upto};
    struct bytes head = head_encode(&raft_records, &record, buffer);
    struct window_cell *cell = raft_log_append(p, term, entry);
    cell->lsn = effects_persist(fx, RECORD_ENTRY, cell->slot, head, entry);
}

void raft_learn_upto(struct raft *p, uint64_t upto)
{
    local_told(&p->my, upto);
    if (upto > p->known_upto)
        p->known_upto = upto;
    uint64_t commit = p->known_upto < p->verified ? p->known_upto : p->verified;
    if (commit > p->commit)
        p->commit = commit;
}

static void follower_verify(struct raft *p, uint64_t slot)
{
    if (slot > p->verified)
        p->verified = slot;
    raft_learn_upto(p, p->known_upto);
}

/* What is verified was written before, so the gate covers it. */
static void follower_acknowledge(struct raft *p, uint16_t to, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_APPENDED);
    message.slot = p->verified;
    raft_send_durable(fx, to, &message);
}

/* Slots below the base are chosen: a leader cannot have anything else there. */
static bool follower_holds(const struct raft *p, uint64_t slot, uint64_t term)
{
    return slot < p->log.base || (slot <= p->log.last && raft_log_term(p, slot) == term);
}

/* Says where the two logs may meet: in front of the whole run of the term that is wrong here. */
static void follower_reject(struct raft *p, uint16_t to, uint64_t slot, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_REJECT);
    message.slot = slot;
    message.first = p->log.last + 1;
    if (slot <= p->log.last) {
        message.log_term = raft_log_term(p, slot);
        message.first = slot;
        while (message.first > p->log.delivered_upto + 1 &&
               raft_log_term(p, message.first - 1) == message.log_term)
            message.first--;
    }
    raft_send(p, fx, to, &message, NULL);
}

/* An entry that is settled here is another one there. Nobody correct says that, unless it leads no
 * more and has not heard of it. */
static bool follower_refuses(const struct raft *p, uint64_t slot, struct effects *fx)
{
    bool settled = slot <= p->commit || slot <= p->verified;
    if (slot <= p->verified || (settled && slot <= p->my.told_upto))
        effects_conflict(fx, slot);
    return settled;
}

/* Do the logs agree up to `slot`? If not, the leader hears why. */
static bool follower_match(struct raft *p, uint16_t from, uint64_t slot, uint64_t term,
                           struct effects *fx)
{
    if (follower_holds(p, slot, term))
        return true;
    if (slot > p->log.last || !follower_refuses(p, slot, fx))
        follower_reject(p, from, slot, fx);
    return false;
}

void raft_on_probe(struct raft *p, struct peer *peer, const struct raft_message *message,
                   bool answer, struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    raft_learn_upto(p, message->delivered_upto);
    if (!raft_follows(p) || !follower_match(p, peer->node, message->slot, message->prev_term, fx))
        return;
    follower_verify(p,
                    message->slot > p->log.delivered_upto ? message->slot : p->log.delivered_upto);
    if (answer)
        follower_acknowledge(p, peer->node, fx);
}

/* The entry is the next one, or one that differs. False if it cannot be taken now, or never. */
static bool follower_take(struct raft *p, const struct raft_message *message, struct blob *entry,
                          struct effects *fx)
{
    if (message->slot <= p->log.last) {
        if (follower_refuses(p, message->slot, fx))
            return false;
        raft_log_truncate(p, message->slot);
    }
    if (!window_reach(&p->log, p->log.last + 1))
        return false; /* it comes again */
    raft_append(p, message->log_term, entry, fx);
    return true;
}

void raft_on_append(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct blob *entry, struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    raft_learn_upto(p, message->delivered_upto);
    if (!raft_follows(p) ||
        !follower_match(p, peer->node, message->slot - 1, message->prev_term, fx))
        return;
    bool here = follower_holds(p, message->slot, message->log_term);
    if (!here && !follower_take(p, message, entry, fx))
        return;
    follower_verify(p,
                    message->slot > p->log.delivered_upto ? message->slot : p->log.delivered_upto);
    follower_acknowledge(p, peer->node, fx);
}

void raft_on_behind(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    raft_learn_upto(p, message->delivered_upto);
    p->behind_upto = message->slot;
}
