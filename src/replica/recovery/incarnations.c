/* The list of this member's incarnations, and its records of its peers' (incarnations.h). */
#include "replica/recovery/incarnations.h"

static uint64_t current(const struct incarnations *list)
{
    return list->of[list->count - 1].number;
}

const struct incarnation *incarnations_find(const struct incarnations *list, uint64_t number)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (list->of[i].number == number)
            return &list->of[i];
    }
    return NULL;
}

static void drop(struct incarnations *list, uint32_t at)
{
    list->count--;
    memmove(&list->of[at], &list->of[at + 1], (list->count - at) * sizeof list->of[0]);
}

void incarnations_drop_before(struct incarnations *list, uint64_t number)
{
    while (list->count > 1 && list->of[0].number < number)
        drop(list, 0);
}

/* How likely a peer is to hold it. One between the two is held only after a delayed offer. */
static unsigned need_of(struct peer_records met, uint64_t number)
{
    unsigned need = 0;
    members_each (i, met.peers) {
        const struct peer_record *peer = &met.of[i];
        need |= (number == peer->holds ? 4U : 0) | (number == peer->offered ? 2U : 0) |
                (number > peer->holds && number < peer->offered ? 1U : 0);
    }
    return need;
}

/* The oldest one stays. Numbers below it prove nothing, so an old copy could otherwise restart its
 * way past the incarnation that reveals it. */
static void evict(struct incarnations *list, struct peer_records met, uint64_t named)
{
    uint32_t at = list->of[1].number == named ? 2 : 1;
    for (uint32_t i = at + 1; i < list->count; i++) {
        uint64_t number = list->of[i].number;
        if (number != named && need_of(met, number) < need_of(met, list->of[at].number))
            at = i;
    }
    drop(list, at);
}

/* A peer that has not confirmed the last offer is asked first. Without a claim to a vote, any
 * handshake is accepted, and so counts as an offer. */
void incarnations_begin(struct incarnations *list, struct peer_records met, struct vote vote,
                        uint64_t number, uint64_t named)
{
    ensure(list->count == 0 || current(list) < number);
    if (list->count == INCARNATIONS_MAX)
        evict(list, met, named);
    list->of[list->count++] = (struct incarnation){number, UINT64_MAX};
    members_each (i, met.peers) {
        struct peer_record *peer = &met.of[i];
        if (peer->offered == peer->holds || vote.status != VOTER_INTACT)
            peer->offered = number;
    }
}

/* An incarnation older than all listed ones proves nothing, unless this member started without ever
 * having voted, or the list begins under the first release, whose numbers have no order. */
bool incarnations_lack(const struct incarnations *list, struct vote vote, uint64_t records,
                       uint64_t voted, uint64_t log)
{
    const struct incarnation *found = incarnations_find(list, voted);
    if (list->count == 0)
        return false;
    uint64_t oldest = list->of[0].number;
    bool complete = vote_is_unused(vote) || vote.bootstrapped || oldest <= UINT32_MAX;
    if (found != NULL)
        return log > min_u64(found->records, records);
    return voted != 0 && (voted > oldest || complete);
}

/* A late copy of a handshake may name an incarnation that was since dropped from the list. Those up
 * to `holds` are accounted for. A peer that has gone back repeats its report under a new number. */
static bool is_superseded(const struct peer_record *peer, const struct message *m)
{
    return m->voted > UINT32_MAX && /* the numbers of the first release have no order */
           (m->incarnation < peer->incarnation || m->voted <= peer->holds);
}

struct evidence incarnations_witness(const struct incarnations *list, struct vote vote,
                                     uint64_t records, const struct peer_record *peer,
                                     const struct message *m)
{
    bool dropped = is_superseded(peer, m) && m->voted < current(list) &&
                   incarnations_find(list, m->voted) == NULL;
    bool forgotten = !dropped && incarnations_lack(list, vote, records, m->voted, m->met_log);
    bool running = forgotten && m->voted == current(list);
    return (struct evidence){EVIDENCE_WITNESS, .forgotten = forgotten,
                             .reused = running || m->met > current(list), .reverted = running};
}

void incarnations_note_held(struct incarnations *list, struct peer_records met, uint32_t index,
                            const struct message *m)
{
    if (m->incarnation < met.of[index].incarnation)
        return;
    uint64_t voted = m->voted;
    uint64_t oldest = met.of[index].offered = current(list);
    met.of[index].holds = voted;
    members_each (i, met.peers)
        oldest = min_u64(oldest, met.of[i].holds);
    if (incarnations_find(list, voted) != NULL)
        incarnations_drop_before(list, oldest);
}

/* If the one that the peer holds is no longer listed, any log length covers it. */
struct incarnation incarnations_offer(const struct incarnations *list,
                                      const struct peer_record *peer)
{
    const struct incarnation *held = incarnations_find(list, peer->holds);
    if (peer->offered != current(list))
        return (struct incarnation){0};
    return held != NULL ? *held : (struct incarnation){peer->holds, UINT64_MAX};
}

/* A peer's incarnation is accepted if it claims no vote, or if it knows the last voting incarnation
 * on record here and all of its log. Any other is outdated or runs on an old disk. */
static bool continues(const struct peer_record *peer, const struct message *m)
{
    bool knows = peer->voted == 0 || (m->previous == peer->voted && m->records >= peer->log);
    return m->incarnation > peer->incarnation &&
           (m->voter_status != VOTER_INTACT || (m->records != 0 && knows));
}

bool peer_record_update(struct peer_record *peer, const struct message *m)
{
    struct peer_record before = *peer;
    if (continues(peer, m))
        peer->incarnation = m->incarnation;
    if (m->incarnation != peer->incarnation)
        return false;
    peer->cluster_version = m->cluster_version;
    if (peer->voted != m->incarnation && (m->voter_status == VOTER_INTACT || m->recovering)) {
        peer->voted = m->incarnation;
        peer->log = m->log;
    }
    return peer->incarnation != before.incarnation || peer->voted != before.voted ||
           peer->cluster_version != before.cluster_version;
}

static bool has_shrunk(const struct peer_record *peer, const struct message *m)
{
    return m->incarnation == peer->voted && m->log < peer->log;
}

bool peer_record_note_log(struct peer_record *peer, const struct message *m)
{
    if (peer->voted != 0 && m->incarnation == peer->voted && m->incarnation == peer->incarnation)
        peer->log = max_u64(peer->log, m->log);
    return !has_shrunk(peer, m);
}

/* That incarnation may have voted without this member seeing it. An older disk must not be accepted
 * as the peer, because it could then drop the numbers that reveal it. The numbers of the first
 * release have no order. */
void peer_record_note_grant(struct peer_record *peer, uint64_t named)
{
    if (named > max_u64(peer->voted, UINT32_MAX)) {
        peer->voted = named;
        peer->log = 0;
    }
}

bool peer_record_trusts(const struct peer_record *peer, uint64_t incarnation)
{
    return incarnation != 0 && incarnation == peer->incarnation;
}

void report_keep(struct handshake *report, const struct peer_record *peer, uint64_t own,
                 const struct message *m)
{
    if (!peer_record_trusts(peer, m->incarnation) || has_shrunk(peer, m) || m->met != own ||
        handshake_is_final(report))
        return;
    *report = (struct handshake){.known = true,
                                 .ready = m->voted == own,
                                 .lost = m->voter_status == VOTER_LOST,
                                 .disk = m->disk,
                                 .slot = m->slot};
    report->voter_status = m->behind ? VOTER_LOST : (enum voter_status)m->voter_status;
    if (m->round != 0)
        report->ballot = (struct ballot){m->round, m->node, BALLOT_CLASSIC};
}
