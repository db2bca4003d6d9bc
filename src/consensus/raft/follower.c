/* The Raft follower: handles AppendEntries, so that its log converges on the leader's.
 *
 * Invariant: when it acknowledges a slot, its log is durable up to there and identical to the log
 * of that term's leader. It truncates only at the first entry that really conflicts, because a
 * delayed append must not remove entries that newer ones added. */
#include "consensus/raft/raft.h"

void raft_append(struct raft *p, uint64_t term, struct blob *entry, struct effects *fx)
{
    struct raft_record record = {.term = term, .delivered_upto = p->log.delivered_upto};
    struct bytes header = effects_header(fx, &raft_records, &record);
    struct window_cell *cell = term_log_append(&p->history, term, entry);
    cell->lsn = effects_persist(fx, RECORD_ENTRY, cell->slot, header, entry);
}

/* Verified entries were persisted earlier, so the durability gate holds this reply until they are
 * on disk. */
void raft_acknowledge(struct raft *p, uint16_t to, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_APPENDED);
    message.slot = p->history.verified;
    raft_send_durable(fx, to, &message);
}

/* Rejects, and hints where the logs may match: before the whole run of the conflicting term. */
static void follower_reject(struct raft *p, uint16_t to, uint64_t slot, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_REJECT);
    message.slot = slot;
    message.first = p->log.last + 1;
    if (slot <= p->log.last) {
        message.log_term = term_log_term(&p->history, slot);
        message.first = slot;
        while (message.first > p->log.delivered_upto + 1 &&
               term_log_term(&p->history, message.first - 1) == message.log_term)
            message.first--;
    }
    raft_send(p, fx, to, &message, NULL);
}

/* True if the logs match up to `slot`. Otherwise it tells the leader why not. */
static bool follower_match(struct raft *p, uint16_t from, uint64_t slot, uint64_t term,
                           struct effects *fx)
{
    if (term_log_holds(&p->history, slot, term))
        return true;
    if (slot > p->log.last || !term_log_refuses(&p->history, slot, fx))
        follower_reject(p, from, slot, fx);
    return false;
}

void raft_on_probe(struct raft *p, struct peer *peer, const struct raft_message *message,
                   bool answer, struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    term_log_learn(&p->history, message->delivered_upto);
    if (!term_log_follows(&p->history) ||
        !follower_match(p, peer->node, message->slot, message->prev_term, fx))
        return;
    term_log_verify(&p->history,
                    message->slot > p->log.delivered_upto ? message->slot : p->log.delivered_upto);
    if (answer)
        raft_acknowledge(p, peer->node, fx);
}

/* Appends the next entry, or replaces a conflicting one. False if that is impossible, now or
 * ever. */
static bool follower_take(struct raft *p, const struct raft_message *message, struct blob *entry,
                          struct effects *fx)
{
    if (message->slot <= p->log.last && term_log_refuses(&p->history, message->slot, fx))
        return false;
    if (!term_log_make_space(&p->history, message->slot))
        return false; /* the leader will resend it */
    raft_append(p, message->log_term, entry, fx);
    return true;
}

void raft_on_append(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct blob *entry, struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    term_log_learn(&p->history, message->delivered_upto);
    if (!term_log_follows(&p->history) ||
        !follower_match(p, peer->node, message->slot - 1, message->prev_term, fx))
        return;
    bool here = term_log_holds(&p->history, message->slot, message->log_term);
    if (!here && !follower_take(p, message, entry, fx))
        return;
    term_log_verify(&p->history,
                    message->slot > p->log.delivered_upto ? message->slot : p->log.delivered_upto);
    raft_acknowledge(p, peer->node, fx);
}

void raft_on_behind(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct effects *fx)
{
    if (!raft_follow(p, peer->node, message->term, fx))
        return;
    term_log_learn(&p->history, message->delivered_upto);
    p->behind_upto = message->slot;
}
