/* The Multi-Paxos acceptor: makes promises, accepts values, and reports them to a candidate, one
 * "page" (message) per accepted slot.
 *
 * Invariant (Lamport 2001, P1a): after promising ballot b it accepts nothing below b. Every promise
 * or accepted value is in its log before the message that reports it leaves. */
#include "consensus/multipaxos/multipaxos.h"

/* Limits the entry bytes of the promise pages sent in one step. */
#define PAGES_BYTES_MAX (4u << 20)

static void acceptor_note_recorded(struct multipaxos *p, struct ballot ballot)
{
    if (ballot_compare(ballot, p->recorded) > 0)
        p->recorded = ballot;
}

void multipaxos_persist_hard(struct multipaxos *p, struct effects *fx)
{
    struct multipaxos_record record = {.ballot = p->promised,
                                       .delivered_upto = p->log.delivered_upto};
    struct bytes header = effects_header(fx, p->variant->records, &record);
    p->election.ballot_lsn = effects_persist(fx, RECORD_HARD, p->jumped_upto, header, NULL);
    acceptor_note_recorded(p, p->promised);
}

void multipaxos_promise(struct multipaxos *p, struct ballot ballot, struct effects *fx)
{
    ensure(ballot_compare(ballot, p->promised) >= 0);
    p->promised = ballot;
    /* Following a leader raises the promise in memory only. That is safe because no message has
     * reported it, and the first value accepted in that ballot records it. */
    if (ballot_compare(p->recorded, ballot) < 0)
        multipaxos_persist_hard(p, fx);
}

void multipaxos_nack(struct multipaxos *p, uint16_t to, struct effects *fx)
{
    struct multipaxos_message nack = multipaxos_compose(p, MESSAGE_NACK);
    multipaxos_send(p, fx, to, &nack, NULL);
}

void multipaxos_on_prepare(struct multipaxos *p, uint16_t from,
                           const struct multipaxos_message *message, struct effects *fx)
{
    if (message->slot == 0) {
        p->my.counters.dropped++;
        return;
    }
    if (!read_lease_lets(&p->reads.lease, p->my.now, from))
        return; /* the candidate will retry */
    int order = ballot_compare(message->ballot, p->promised);
    if (order < 0) {
        multipaxos_nack(p, from, fx);
        return;
    }
    if (order > 0)
        multipaxos_step_down(p);
    election_support(&p->election, &p->my);
    multipaxos_promise(p, message->ballot, fx);
    const struct peer *candidate = local_peer(&p->my, from);
    bool repeated = ballot_compare(message->ballot, p->page_ballot) == 0 && candidate != NULL;
    struct resend pages = {.busy = repeated && peer_backlogged(&p->my, candidate),
                           .position = message->slot,
                           .bytes = window_bytes_from(&p->log, message->slot, 0)};
    if (!resend_allowed(&p->page_wait, pages, p->my.now, p->my.config.heartbeat_ns))
        return; /* the pages may still be on their way */
    p->paging = true;
    p->page_ballot = message->ballot;
    p->page_next = message->slot;
}

/* The next page for the candidate: what this member accepted from page_next on. */
static struct multipaxos_message acceptor_next_page(const struct multipaxos *p,
                                                    struct blob **ret_entry)
{
    struct multipaxos_message page = multipaxos_compose(p, MESSAGE_PROMISE);
    page.from = p->page_next - 1;
    *ret_entry = NULL;
    if (p->page_next <= p->log.base) {
        page.slot = p->log.base;
        page.flags = FLAG_FLOOR;
        return page;
    }
    uint64_t end = p->log.base + p->log.capacity;
    for (uint64_t slot = p->page_next; slot <= p->log.last && slot <= end; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        if (cell == NULL || !cell->accepted)
            continue;
        page.slot = slot;
        page.flags = FLAG_REPORT;
        if (cell->chosen)
            page.flags |= FLAG_CHOSEN;
        page.vbal = cell->vbal;
        *ret_entry = cell->entry;
        return page;
    }
    page.slot = page.from;
    page.flags = FLAG_LAST;
    return page;
}

void multipaxos_pump_pages(struct multipaxos *p, struct effects *fx)
{
    uint64_t bytes = 0;
    if (ballot_compare(p->page_ballot, p->promised) != 0)
        p->paging = false; /* a higher ballot was promised since */
    while (p->paging && local_may_add(&p->my, fx)) {
        if (bytes > PAGES_BYTES_MAX) {
            p->my.again = true;
            return;
        }
        struct blob *entry;
        struct multipaxos_message page = acceptor_next_page(p, &entry);
        struct bytes header = effects_header(fx, &multipaxos_messages, &page);
        effects_send(fx, p->page_ballot.node, header, entry);
        bytes += blob_bytes(entry).size;
        if (bytes >= LARGE_ENTRY_BYTES)
            peer_on_backlog(&p->my, local_peer(&p->my, p->page_ballot.node));
        p->page_next = page.slot + 1;
        if (page.flags & FLAG_LAST)
            p->paging = false;
    }
}

void multipaxos_accept(struct multipaxos *p, struct window_cell *cell, struct ballot ballot,
                       struct blob *entry, struct effects *fx)
{
    ensure(!cell->chosen);
    ensure(ballot_compare(ballot, cell->vbal) > 0);
    ensure(ballot_compare(ballot, p->promised) == 0);
    struct multipaxos_record record = {.ballot = ballot, .delivered_upto = p->log.delivered_upto};
    struct bytes header = effects_header(fx, p->variant->records, &record);
    if (cell->accepted && multipaxos_entries_equal(cell->entry, entry)) {
        cell->lsn = effects_persist(fx, RECORD_ACCEPT, cell->slot, header, NULL);
    } else {
        cell->lsn = effects_persist(fx, RECORD_ENTRY, cell->slot, header, entry);
        window_store(&p->log, cell, entry);
    }
    cell->vbal = ballot;
    acceptor_note_recorded(p, ballot);
    /* The commit may have overtaken its ACCEPT. */
    if (ballot_compare(ballot, p->known_ballot) == 0 && cell->slot <= p->known_upto)
        cell->chosen = true;
}

void multipaxos_send_accepted(const struct multipaxos *p, uint16_t to, uint64_t slot,
                              struct effects *fx)
{
    struct multipaxos_message accepted = multipaxos_compose(p, MESSAGE_ACCEPTED);
    accepted.slot = slot;
    struct bytes header = effects_header(fx, &multipaxos_messages, &accepted);
    effects_send(fx, to, header, NULL);
}

static void acceptor_reply(struct multipaxos *p, uint16_t to, uint64_t slot, struct effects *fx)
{
    if (!multipaxos_may_vote(p))
        return;
    if (p->my.config.direct_acks)
        multipaxos_direct_send(p, slot, fx);
    else
        multipaxos_send_accepted(p, to, slot, fx);
}

/* True if the slot is chosen, or was accepted in this very ballot. `ret_same` says whether the
 * value equals the leader's. If it does not, either that leader was deposed or a member has lost
 * what it accepted. */
static bool acceptor_has(const struct multipaxos *p, const struct multipaxos_message *message,
                         const struct blob *entry, bool *ret_same)
{
    const struct window_cell *cell = window_find(&p->log, message->slot);
    *ret_same = true;
    if (cell == NULL || !cell->accepted)
        return message->slot <= p->log.delivered_upto;
    *ret_same = multipaxos_entries_equal(cell->entry, entry);
    return cell->chosen || ballot_compare(cell->vbal, message->ballot) == 0;
}

void multipaxos_on_accept(struct multipaxos *p, uint16_t from,
                          const struct multipaxos_message *message, struct blob *entry,
                          struct effects *fx)
{
    if (!multipaxos_follow(p, from, message->ballot, fx))
        return;
    multipaxos_learn_upto(p, message->ballot, message->delivered_upto);
    multipaxos_take(p, from, message, entry, fx);
}

void multipaxos_take(struct multipaxos *p, uint16_t from, const struct multipaxos_message *message,
                     struct blob *entry, struct effects *fx)
{
    bool same;
    if (acceptor_has(p, message, entry, &same)) {
        if (same)
            acceptor_reply(p, from, message->slot, fx);
        else if (message->slot <= p->my.told_upto)
            effects_conflict(fx, message->slot);
        return;
    }
    if (!window_fits(&p->log, message->slot))
        return; /* this member lags: it fetches, and the leader sends again */
    multipaxos_accept(p, window_claim(&p->log, message->slot), message->ballot, entry, fx);
    acceptor_reply(p, from, message->slot, fx);
}

void multipaxos_on_forget(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    (void)input;
    (void)fx;
    p->my.nonvoting = true;
    p->paging = false;
    if (p->election.phase != PHASE_FOLLOWING)
        multipaxos_give_way(p);
}

/* Vote recovery. The member may also have granted a lease that it has forgotten. */
void multipaxos_on_recover(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    ensure(p->my.started);
    ensure(p->election.phase == PHASE_FOLLOWING);
    p->round_max = max_u64(p->round_max, input->ballot.round);
    if (ballot_compare(input->ballot, p->promised) > 0) {
        multipaxos_give_way(p); /* its leader's ballot is lower */
        p->promised = input->ballot;
    }
    multipaxos_persist_hard(p, fx);
    read_lease_start(&p->reads.lease, p->my.now);
    p->my.nonvoting = false;
}
