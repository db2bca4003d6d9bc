/* Finds forked histories, and keeps them apart.
 *
 * A member on an old disk image cannot know that it has forgotten anything. Together with members
 * that missed the same entries it is a quorum, and decides those slots again. The engines assume
 * that this never happens: they would append the rest of one history to the other. So every
 * handshake carries a summary of what its sender has applied, and members whose histories conflict
 * exchange nothing but handshakes and reports.
 *
 * Without a fork, all members apply prefixes of one log. Two summaries therefore prove a conflict
 * if the shorter history has a batch that the longer one lacks, or if the digests of one slot
 * differ. A faulty machine also changes the digest, so that counts only with a sign of a rollback.
 *
 * A fork begins with the start of a member. After any start, a peer that falls silent is therefore
 * suspended until the histories have been compared. To the engine, that is a cut link.
 *
 * Invariant: a member's history is abandoned only on a sign of a rollback, and only if a quorum
 * holds another one or the member has stopped anyway. Its log is then never extended again. */
#include "replica/recovery/state.h"

#define SUMMARY_SIZE_MAX (2 + 2 * (8 + 4) + MEMBERS_MAX * (2 + 3 * 8))

struct history_point {
    uint64_t slot;
    uint32_t digest; /* slot_digests.history; 0: unknown */
};

/* The payload of a handshake. Format: doc/formats/message.md. */
struct summary {
    unsigned rollback; /* enum rollback */
    struct history_point applied;
    struct history_point answer; /* at the slot that the receiver last reported */
    unsigned count;
    struct last_batch batches[MEMBERS_MAX]; /* the last applied one of each member */
    uint64_t conflicts[MEMBERS_MAX];        /* peer_history.conflict of the same members */
};

/* Further bytes are from a newer version. */
static void code_summary(struct codec *c, struct summary *s)
{
    code_byte(c, &s->rollback, ROLLBACK_ABANDONED);
    code_u64(c, &s->applied.slot);
    code_u32(c, &s->applied.digest);
    code_u64(c, &s->answer.slot);
    code_u32(c, &s->answer.digest);
    code_byte(c, &s->count, MEMBERS_MAX);
    for (uint32_t i = 0; i < s->count; i++) {
        code_u16(c, &s->batches[i].node);
        code_u64(c, &s->batches[i].incarnation);
        code_u64(c, &s->batches[i].sequence);
        code_u64(c, &s->conflicts[i]);
    }
}

static struct history_point point_at(const struct replica *r, uint64_t slot)
{
    struct slot_digests digests;
    bool known = !r->installing && machine_digests_at(r->machine, slot, &digests);
    return (struct history_point){slot, known ? digests.history : 0};
}

static struct last_batch last_batch_of(const struct replica *r, uint16_t node)
{
    uint64_t incarnation = machine_incarnation(r->machine, node);
    return (struct last_batch){node, incarnation, machine_session(r->machine, node, incarnation)};
}

struct blob *history_summary(const struct replica *r, uint32_t index)
{
    struct summary s = {.rollback = r->metadata->vote.rollback,
                        .applied = point_at(r, machine_slot(r->machine)),
                        .answer = point_at(r, r->handshakes->histories[index].slot),
                        .count = r->era.configuration.count};
    for (uint32_t i = 0; i < s.count; i++) {
        s.batches[i] = last_batch_of(r, r->era.configuration.members[i].node);
        s.conflicts[i] = r->handshakes->histories[i].conflict;
    }
    uint8_t raw[SUMMARY_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    code_summary(&(struct codec){.out = &out}, &s);
    ensure(!out.failed);
    return blob_copy(r->mem, buffer_bytes(&out));
}

/* --- Queries --------------------------------------------------------------------------------- */

member_set history_conflicts(const struct replica *r)
{
    member_set set = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set |= (member_set)(r->handshakes->histories[i].conflict != 0) << i;
    return set;
}

/* The conflicting peers that have not abandoned their history. Every loop iteration asks. */
static member_set unsettled_conflicts(const struct replica *r)
{
    member_set conflicts = history_conflicts(r);
    return conflicts == 0 ? 0 : conflicts & ~history_abandoned(r);
}

member_set history_abandoned(const struct replica *r)
{
    member_set set = (member_set)(r->metadata->vote.rollback == ROLLBACK_ABANDONED)
                     << self_index(r);
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set |= (member_set)(r->handshakes->histories[i].rollback == ROLLBACK_ABANDONED) << i;
    return set;
}

bool history_is_rolled_back(const struct replica *r)
{
    return r->metadata->vote.rollback == ROLLBACK_FOUND;
}

/* Is a member known to be on an old disk, and still without its vote? */
static bool rollback_is_known(const struct replica *r)
{
    bool known = history_is_rolled_back(r);
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        known |= r->handshakes->histories[i].rollback == ROLLBACK_FOUND;
    return known;
}

/* While a fork is possible but not settled, a member that matches both sides may yet follow one. */
member_set history_missing(const struct replica *r)
{
    if (rollback_is_known(r) || unsettled_conflicts(r) != 0)
        return others(r) & ~history_abandoned(r);
    return r->handshakes->unchecked;
}

/* --- Suspending peers ------------------------------------------------------------------------ */

static void publish_withheld(struct replica *r)
{
    r->withheld = r->handshakes->suspended | history_conflicts(r) | history_abandoned(r);
    if (r->metadata->vote.rollback == ROLLBACK_ABANDONED)
        r->withheld = others(r);
}

void history_recheck(struct replica *r, member_set peers)
{
    struct handshakes *h = r->handshakes;
    peers &= others(r) & ~h->unchecked & ~history_abandoned(r);
    if (machine_slot(r->machine) == 0 || members_outside(r))
        return;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (peers >> i & 1) {
            h->histories[i].heard_ns = replica_now(r);
            h->histories[i].awaited = h->histories[i].release_ns = h->histories[i].latest = 0;
            h->histories[i].matches = false;
        }
    }
    h->unchecked |= peers;
    handshake_request(r, peers);
}

void history_start(struct replica *r)
{
    r->handshakes->first_incarnation = r->incarnation;
    history_recheck(r, others(r));
    r->handshakes->suspended = r->handshakes->unchecked;
    publish_withheld(r);
}

static void release(struct replica *r, int index)
{
    r->handshakes->unchecked &= ~((member_set)1 << index);
    r->handshakes->suspended &= ~((member_set)1 << index);
    r->handshakes->histories[index].foreign_ns = 0;
    publish_withheld(r);
}

/* A member that starts waits as long for its peers, so it has decided nothing without them yet. */
void history_tick(struct replica *r, uint64_t now)
{
    struct handshakes *h = r->handshakes;
    members_each (index, h->unchecked & ~h->suspended) {
        if (now >= h->histories[index].heard_ns + PATIENCE * r->config.heartbeat_ns) {
            h->suspended |= (member_set)1 << index;
            publish_withheld(r);
        }
    }
}

bool history_admits(struct replica *r, int index, const struct message *m)
{
    struct peer_history *peer = &r->handshakes->histories[index];
    if ((r->handshakes->unchecked | r->withheld) == 0)
        return true;
    uint64_t now = replica_now(r);
    history_tick(r, now);
    peer->heard_ns = now;
    if ((r->withheld >> index & 1) == 0)
        return true;
    if (peer->conflict != 0 || history_abandoned(r) >> index & 1)
        return false;
    /* In another configuration, the peer may not know this member, and then never answers it. */
    if (m->era != r->era.number && peer->foreign_ns == 0)
        peer->foreign_ns = now;
    if (m->era != r->era.number && now >= peer->foreign_ns + PATIENCE * r->config.heartbeat_ns)
        release(r, index);
    /* A peer that has not noticed the fork yet would append this history to its own. */
    if (m->kind == MESSAGE_FETCH && rollback_is_known(r))
        return (r->withheld >> index & 1) == 0;
    return (r->withheld >> index & 1) == 0 ||
           (m->kind != MESSAGE_ENGINE && m->kind != MESSAGE_LOG && m->kind != MESSAGE_SNAPSHOT);
}

void history_on_reconfigured(struct replica *r)
{
    struct handshakes *h = r->handshakes;
    struct peer_history before[MEMBERS_MAX];
    memcpy(before, h->histories, sizeof before);
    member_set unchecked = 0;
    member_set suspended = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        int index = configuration_index(&r->previous, r->era.configuration.members[i].node);
        h->histories[i] = index < 0 ? (struct peer_history){0} : before[index];
        unchecked |= index < 0 ? 0 : (h->unchecked >> index & 1) << i;
        suspended |= index < 0 ? 0 : (h->suspended >> index & 1) << i;
    }
    h->unchecked = members_outside(r) ? 0 : unchecked;
    h->suspended = suspended & h->unchecked;
    publish_withheld(r);
}

/* --- Comparing ------------------------------------------------------------------------------- */

static bool batch_follows(struct last_batch a, struct last_batch b)
{
    return a.incarnation != b.incarnation ? a.incarnation > b.incarnation : a.sequence > b.sequence;
}

/* Needs no digest, so it also works if a snapshot has replaced the slots in question. */
static bool shorter_has_more(const struct replica *r, const struct summary *s)
{
    uint64_t slot = machine_slot(r->machine);
    for (uint32_t i = 0; i < s->count; i++) {
        struct last_batch own = last_batch_of(r, s->batches[i].node);
        if ((s->applied.slot <= slot && batch_follows(s->batches[i], own)) ||
            (slot <= s->applied.slot && batch_follows(own, s->batches[i])))
            return true;
    }
    return false;
}

/* The member on the old disk may not know it yet. Its incarnation then differs between the two. */
static bool rollback_is_likely(const struct replica *r, uint16_t peer, const struct summary *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct last_batch *b = &s->batches[i];
        if (s->conflicts[i] != 0 || (b->node != r->self && b->node != peer &&
                                     b->incarnation != machine_incarnation(r->machine, b->node)))
            return true;
    }
    return rollback_is_known(r);
}

/* The number alone does not tell: the incarnations of a wiped or forgotten disk may be higher. */
static bool is_of_this_process(const struct replica *r, uint64_t incarnation)
{
    uint64_t first = r->handshakes->first_incarnation;
    return incarnation == first ||
           (incarnation > first &&
            incarnations_find(&r->metadata->incarnations, incarnation) != NULL);
}

/* Has the peer found a conflict with this member, or with one whose history matches this one's? */
static bool conflict_is_reported(const struct replica *r, const struct summary *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        int index = members_index(r, s->batches[i].node);
        if (index < 0 || s->conflicts[i] == 0)
            continue;
        const struct peer_history *third = &r->handshakes->histories[index];
        if (s->batches[i].node == r->self ? is_of_this_process(r, s->conflicts[i])
                                          : third->matches && s->conflicts[i] == third->incarnation)
            return true;
    }
    return false;
}

/* A batch from the old disk may be applied after the rollback was found. Other batches of this
 * member say nothing about a fork: they are from the lost disk, or follow the loss of its vote. */
static void note_old_disk_writer(struct replica *r)
{
    uint64_t own = machine_incarnation(r->machine, r->self);
    if (own <= r->handshakes->old_disk_last &&
        incarnations_find(&r->metadata->incarnations, own) != NULL)
        r->handshakes->old_disk_writer = own;
}

/* Has this member's history grown on the old disk, without the peer that remembers the newer one?
 * If that peer is behind and no digest can be compared, it may only lag, but nothing can show it.
 * A batch from an incarnation up to the forgotten one is no sign of growth. Nor is one of a process
 * that was reverted with its memory, because that process began on the newer disk. */
static bool grew_on_old_disk(const struct replica *r, const struct summary *s, uint64_t forgotten)
{
    uint64_t own = r->handshakes->old_disk_writer;
    for (const struct last_batch *b = s->batches; b < s->batches + s->count; b++) {
        if (b->node == r->self)
            return own > max_u64(b->incarnation, forgotten) ||
                   (own == r->handshakes->first_incarnation && !is_of_this_process(r, forgotten) &&
                    !is_of_this_process(r, b->incarnation));
    }
    return false;
}

static void note_conflict(struct replica *r, int index, uint64_t incarnation)
{
    struct peer_history *peer = &r->handshakes->histories[index];
    bool known = peer->conflict != 0;
    peer->conflict = max_u64(peer->conflict, incarnation);
    peer->matches = false;
    if (known)
        return;
    members_log(r, LOG_WARN,
                "a peer's history conflicts with this member's, because a member ran on an old "
                "copy of its disk; they no longer replicate to each other, and the history of the "
                "majority continues: see `synod status`",
                (member_set)1 << index);
    handshake_request(r, others(r));
}

/* No conflict was found. If nothing could be compared, other members first get time to report what
 * they know. So do entries in flight, which may be the first ones of a fork. */
static void release_when_settled(struct replica *r, int index, bool likely)
{
    struct peer_history *peer = &r->handshakes->histories[index];
    uint64_t slot = machine_slot(r->machine);
    uint64_t now = replica_now(r);
    bool behind = slot < peer->slot;
    if ((r->handshakes->unchecked >> index & 1) == 0)
        return;
    bool in_flight = behind && replica_engine(r).next_slot > slot + 1 && rollback_is_known(r);
    if ((likely && !peer->matches) || in_flight) {
        if (peer->release_ns == 0)
            peer->release_ns = now + PATIENCE * r->config.heartbeat_ns;
        if (now < peer->release_ns) {
            peer->awaited = slot;
            return;
        }
        if (!peer->matches && behind && !rollback_is_known(r))
            doubt_on_uncompared(r);
    }
    release(r, index);
}

static void compare(struct replica *r, int index, uint64_t incarnation, const struct summary *s)
{
    struct peer_history *peer = &r->handshakes->histories[index];
    uint64_t slot = machine_slot(r->machine);
    struct history_point common = s->applied.slot <= slot ? s->applied : s->answer;
    bool complete = s->applied.slot <= slot || s->answer.slot >= peer->awaited;
    uint32_t own = point_at(r, common.slot).digest;
    bool compared = own != 0 && common.digest != 0;
    bool matches = compared ? own == common.digest : min_u64(slot, s->applied.slot) == 0;
    bool likely = rollback_is_likely(r, r->era.configuration.members[index].node, s);
    bool inferred = complete && !matches &&
                    (conflict_is_reported(r, s) ||
                     (peer->forgotten != 0 && grew_on_old_disk(r, s, peer->forgotten)));
    bool proven = shorter_has_more(r, s) || (compared && !matches && likely);
    bool disproven = compared && !peer->proven && common.slot == min_u64(slot, s->applied.slot);
    /* A disk that was wiped before this member accepted it may have used a higher number. */
    bool current =
        incarnation == peer->incarnation || incarnation == r->metadata->met[index].incarnation;
    if (proven || inferred) {
        peer->proven |= proven;
        note_conflict(r, index, incarnation);
        release(r, index);
    } else if (complete && current) {
        peer->matches = matches;
        peer->forgotten = matches ? 0 : peer->forgotten;
        if (matches &&
            (disproven || incarnation > peer->conflict)) { /* or restarted with other data */
            peer->conflict = 0;
            peer->proven = false;
        }
        release_when_settled(r, index, likely);
    }
}

void history_compare(struct replica *r, int index, const struct message *m, struct blob *payload)
{
    struct peer_history *peer = &r->handshakes->histories[index];
    struct summary s = {0};
    struct codec c = {.in = reader_of(blob_bytes(payload))};
    code_summary(&c, &s);
    if (c.in.failed)
        return;
    if (m->incarnation > peer->incarnation ||
        (m->incarnation == peer->incarnation && peer->rollback != ROLLBACK_ABANDONED))
        peer->rollback = (enum rollback)s.rollback;
    peer->incarnation = max_u64(peer->incarnation, m->incarnation);
    peer->latest = m->incarnation;
    peer->slot = s.applied.slot;
    if (peer->awaited == 0)
        peer->awaited = machine_slot(r->machine);
    note_old_disk_writer(r);
    compare(r, index, m->incarnation, &s);
    publish_withheld(r);
    for (uint32_t i = 0; i < s.count; i++)
        doubt_on_batch(r, s.batches[i]);
    if (peer->rollback == ROLLBACK_FOUND)
        doubt_on_rollback(r, (uint32_t)index);
    if (history_is_rolled_back(r))
        doubt_on_rollback(r, self_index(r));
}

void history_on_rollback(struct replica *r, struct witness witness)
{
    if (witness.peer != 0)
        r->handshakes->histories[__builtin_ctzll(witness.peer)].forgotten = witness.voted;
    r->handshakes->old_disk_last = r->incarnation;
    r->handshakes->old_disk_writer = machine_incarnation(r->machine, r->self);
}

bool history_is_behind(const struct replica *r, int index)
{
    return rollback_is_known(r) && r->withheld == 0 &&
           r->handshakes->histories[index].slot > machine_slot(r->machine);
}

/* --- Abandoning a history -------------------------------------------------------------------- */

void history_on_abandoned(struct replica *r)
{
    publish_withheld(r);
    replica_log_with(
        r, LOG_ERROR,
        "this member has writes that the cluster has lost, because a member ran on an "
        "old copy of its disk and the majority continued from there; it has stopped "
        "serving, and keeps its data directory. Stop it, move the directory away and "
        "keep it, and restart it with all members in --initial-cluster and "
        "--initial-cluster-state existing or join. To read the lost writes, run `synod "
        "recover` on a copy of that directory, and start the copy on an isolated "
        "machine; a backup from this member may lack the last ones",
        ",\"slot\":%" PRIu64 ",\"revision\":%" PRId64, machine_slot(r->machine),
        store_revision(machine_store(r->machine)));
}

bool history_is_outvoted(const struct replica *r)
{
    member_set conflicts = unsettled_conflicts(r);
    return conflicts != 0 &&
           (r->diverged || quorum_suffices(&r->era.configuration.quorums, conflicts));
}
