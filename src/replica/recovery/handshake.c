/* The handshake. A member cannot tell by itself that its disk was wiped or rolled back, but its
 * peers can. So whenever a member starts, it and each peer exchange their voter status and what
 * each remembers of the other: the newest incarnation, the last voting one, and the length of its
 * log.
 *
 * Invariant: a handshake is sent only when all metadata that it reports is durable. */
#include "replica/recovery/state.h"

/* No member restarts this often and no engine reaches this round: such a message is damaged. */
#define INCARNATION_JUMP_MAX (UINT64_C(1) << 56)
#define ROUND_MAX (UINT64_MAX >> 2)

void handshake_init(struct replica *r)
{
    r->handshakes = arena_zero(&r->parts, sizeof *r->handshakes);
}

/* --- Sending --------------------------------------------------------------------------------- */

struct bytes handshake_initial_disks(const struct replica *r, uint8_t into[8 * MEMBERS_MAX])
{
    struct writer w = writer_of(into, 8 * MEMBERS_MAX);
    bool known = false;
    for (uint32_t i = 0; i < r->config.identity->initial_members; i++) {
        write_u64(&w, r->metadata->disks[i]);
        known |= r->metadata->disks[i] != 0;
    }
    return known ? writer_bytes(&w) : (struct bytes){0};
}

static bool is_behind(const struct replica *r)
{
    return vote_is_behind(r->metadata->vote, machine_slot(r->machine));
}

static void send_handshake(struct replica *r, uint32_t index, bool ask)
{
    struct metadata *metadata = r->metadata;
    struct engine_status engine = replica_engine(r);
    uint8_t disks[8 * MEMBERS_MAX];
    bool behind = is_behind(r);
    r->handshakes->sent_behind |= behind;
    struct incarnation held = incarnations_offer(&metadata->incarnations, &metadata->met[index]);
    struct message m = {.kind = MESSAGE_HANDSHAKE,
                        .ask = ask,
                        .voter_status = (uint8_t)vote_published(metadata->vote),
                        .behind = behind,
                        .disk = r->config.identity->disk,
                        .previous = held.number,
                        .records = held.records,
                        .recovering = metadata->vote.preparing,
                        .met = metadata->met[index].incarnation,
                        .voted = metadata->met[index].voted,
                        .met_log = metadata->met[index].log,
                        .round = engine.ballot.round,
                        .node = engine.ballot.node,
                        .cluster_version = r->config.cluster_version,
                        .slot = engine.next_slot > 0 ? engine.next_slot - 1 : 0,
                        .inner = handshake_initial_disks(r, disks)};
    if (r->diverged) /* what it remembers belongs to a history that has ended */
        m = (struct message){MESSAGE_HANDSHAKE, .voter_status = VOTER_LOST, .disk = m.disk,
                             .cluster_version = m.cluster_version, .inner = m.inner};
    struct blob *summary = history_summary(r, index);
    replica_send(r, r->era.configuration.members[index].node, &m, summary);
    blob_drop(summary);
}

/* It waits only for the records that concern its receiver. On a slow disk, another peer that keeps
 * restarting would otherwise hold it back for ever. */
void handshake_flush(struct replica *r)
{
    struct handshakes *g = r->handshakes;
    if (g->owed == 0 || journal_durable(r->journal) < r->metadata->vote_lsn)
        return;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        member_set peer = (member_set)1 << i;
        if ((g->owed & peer) == 0 || journal_durable(r->journal) < r->metadata->met[i].lsn)
            continue;
        send_handshake(r, i, (g->asks & peer) != 0);
        g->owed &= ~peer;
        g->asks &= ~peer;
    }
}

void handshake_reply(struct replica *r, int index)
{
    r->handshakes->owed |= (member_set)1 << index;
}

void handshake_restart(struct replica *r)
{
    struct handshakes *h = r->handshakes;
    memset(h->of, 0, sizeof h->of);
    h->owed = h->asks = others(r);
}

/* A member that is not intact keeps asking every peer. A lost voter is asked too, because it
 * announces its recovery only once. */
member_set handshake_missing(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    if (r->metadata->vote.status != VOTER_INTACT)
        return others(r);
    member_set lost = reported(r, VOTER_LOST) & configuration_voters(configuration);
    member_set ready = handshakes_ready(r->handshakes->of, configuration->count);
    return others(r) & (~ready | lost | history_missing(r));
}

bool handshake_retry(struct replica *r, uint64_t now)
{
    if (!time_for(&r->handshakes->ask_ns, now, r->config.heartbeat_ns))
        return false;
    handshake_request(r, handshake_missing(r));
    return true;
}

/* A revert breaks all connections, and a reverted peer should learn of it before anything else. */
void handshake_on_link_up(struct replica *r, int index)
{
    handshake_request(r, (member_set)1 << index);
    handshake_flush(r);
}

void handshake_announce_caught_up(struct replica *r)
{
    if (!r->handshakes->sent_behind || is_behind(r))
        return;
    r->handshakes->sent_behind = false;
    handshake_request(r, others(r));
}

/* --- Receiving ------------------------------------------------------------------------------- */

static bool plausible(const struct replica *r, int index, const struct message *m)
{
    return m->incarnation != 0 &&
           m->incarnation >> 1 <= r->metadata->met[index].incarnation / 2 + INCARNATION_JUMP_MAX &&
           m->met >> 1 <= r->incarnation / 2 + INCARNATION_JUMP_MAX && m->round <= ROUND_MAX &&
           m->voter_status >= VOTER_NEW && m->voter_status <= VOTER_INTACT;
}

static bool names_other_disks(const struct replica *r, const struct message *m)
{
    uint8_t buffer[8 * MEMBERS_MAX];
    struct bytes disks = handshake_initial_disks(r, buffer);
    return disks.size != 0 && m->inner.size != 0 && !bytes_equal(m->inner, disks);
}

/* Entries can arrive before their sender's handshake. An intact member that has never added a peer
 * has missed no entries, so it loses nothing by waiting for that handshake. */
bool handshake_is_separate(struct replica *r, uint16_t node, const struct message *m)
{
    enum outsider *known = &r->handshakes->outsiders[node % MEMBERS_MAX];
    if (m->kind == MESSAGE_HANDSHAKE && m->inner.size != 0)
        *known = names_other_disks(r, m) ? OUTSIDER_SEPARATE : OUTSIDER_SAME;
    if (*known == OUTSIDER_UNKNOWN)
        return r->era.node_last == 1 && voter_is_intact(r);
    return *known == OUTSIDER_SEPARATE;
}

/* The same members form two clusters if some were wrongly told that the others never had data. */
static bool bootstrapped_separately(struct replica *r, int index, const struct message *m)
{
    if (!names_other_disks(r, m))
        return false;
    if (time_for(&r->handshakes->warn_ns, replica_now(r), WARN_INTERVAL_NS))
        members_log(r, LOG_ERROR,
                    "this member and a peer belong to clusters that were bootstrapped separately: "
                    "stop the member whose data you do not want to keep, move its data directory "
                    "away, and start it again",
                    (member_set)1 << index);
    return true;
}

bool handshake_is_valid(struct replica *r, int index, const struct message *m)
{
    return plausible(r, index, m) && !bootstrapped_separately(r, index, m);
}

/* If the peer holds another incarnation than the last handshake named, or got no offer, it has not
 * accepted the current one, and is told again. */
bool handshake_record_peer(struct replica *r, int index, const struct message *m)
{
    struct metadata *metadata = r->metadata;
    struct peer_record *met = &metadata->met[index];
    struct peer_record before = *met;
    incarnations_note_held(&metadata->incarnations, peer_records_of(r), (uint32_t)index, m);
    bool offers = met->offered != before.offered;
    metadata->changed |= met->holds != before.holds;
    if ((offers || met->holds != before.holds) && m->met != r->incarnation)
        handshake_request(r, (member_set)1 << index);
    if (peer_record_update(met, m) || offers)
        met->lsn = metadata_write(r);
    if (met->incarnation != before.incarnation)
        r->handshakes->of[index] = (struct handshake){0};
    return met->incarnation != before.incarnation;
}

void handshake_keep_report(struct replica *r, int index, const struct message *m)
{
    if (m->era == r->era.number)
        report_keep(&r->handshakes->of[index], &r->metadata->met[index], r->incarnation, m);
}

bool handshake_note_log(struct replica *r, int index, const struct message *m)
{
    struct peer_record *met = &r->metadata->met[index];
    uint64_t before = met->log;
    bool current = peer_record_note_log(met, m);
    r->metadata->changed |= met->log != before;
    if (!current)
        handshake_reply(r, index);
    return current;
}
