/* Follower leases for local reads (quorum_lease.h): granting, renewal and slot announcements.
 *
 * Invariant: in true time, a follower's lease expires first, then the leader's lease, then the
 * promises that the grantors made to the leader. */
#include "consensus/shared/read_index.h"

/* --- The holder ------------------------------------------------------------------------------ */

/* Notes an announced slot, even without a lease, because a grant may be in flight. */
static void share_note(struct share *share, uint64_t slot)
{
    share->slot = max_u64(share->slot, slot);
}

/* Applies the reply to a request sent at `asked_ns`; `slot` is the last that may be in flight. The
 * lease counts from the request, because the reply's travel time is unknown. */
static void share_take(struct share *share, uint64_t asked_ns, uint64_t length_ns, uint64_t slot)
{
    share_note(share, slot);
    share->until = max_u64(share->until, asked_ns + length_ns);
}

/* Is a read that comes now safe at the slot of the lease? */
static bool share_holds(const struct share *share, uint64_t now)
{
    return now < share->until;
}

/* --- The leader ------------------------------------------------------------------------------ */

/* Grants member `index` the remainder of `lease`; the grant announces `slot`. Returns how long the
 * holder may rely on it, or 0 if too little is left. */
static uint64_t shares_grant(struct shares *shares, uint32_t index, const struct read_lease *lease,
                             uint64_t now, uint64_t slot)
{
    ensure(index < MEMBERS_MAX);
    struct share *share = &shares->of[index];
    uint64_t left = lease->held_until > now ? lease->held_until - now : 0;
    uint64_t drift = 2 * read_lease_margin(lease, left); /* this clock fast, the holder's slow */
    if (left <= drift)
        return 0;
    /* A new holder either learns the slot from the grant or has no lease. But a renewal may be lost
     * while the previous lease is still valid, so it does not advance the slot. */
    share_take(share, now, left, share_holds(share, now) ? share->slot : slot);
    shares->holders |= (member_set)1 << index;
    return left - drift;
}

uint64_t shares_limit(const struct shares *shares, uint64_t now)
{
    uint64_t limit = UINT64_MAX;
    for (member_set left = shares->holders; left != 0; left &= left - 1) {
        const struct share *share = &shares->of[__builtin_ctzll(left)];
        if (share_holds(share, now) && share->slot < limit)
            limit = share->slot;
    }
    return limit;
}

/* Drops expired leases. Returns the next expiry, or TIME_NEVER if none is left. */
static uint64_t shares_expire(struct shares *shares, uint64_t now)
{
    uint64_t next = TIME_NEVER;
    for (member_set left = shares->holders; left != 0; left &= left - 1) {
        int index = __builtin_ctzll(left);
        if (!share_holds(&shares->of[index], now))
            shares->holders &= ~((member_set)1 << index);
        else if (shares->of[index].until < next)
            next = shares->of[index].until;
    }
    return next;
}

/* Requests and announcements. There is no retransmission timer: a holder keeps asking, and each
 * request repairs any loss. */

/* Requests per lease period. If the lease lasts at least four round trips, renewals leave no
 * gap. */
#define ASKS_A_LEASE 6

static const struct head_field fields[] = {
    {"life", HEAD_CLOCK, offsetof(struct share_message, life)},
    {"slot", HEAD_NUMBER, offsetof(struct share_message, slot)},
    {"stamp", HEAD_CLOCK, offsetof(struct share_message, stamp)},
    {"lease", HEAD_NUMBER, offsetof(struct share_message, lease)},
};

/* Bit masks, by index in that table. */
enum {
    LIFE = 1,
    SLOT = 2,
    TIMES = 4 | 8,
};

static const struct head_kind kinds[SHARE_KINDS] = {
    [SHARE_ASK] = {"SHARE_ASK", LIFE | TIMES},
    [SHARE_GRANT] = {"SHARE_GRANT", LIFE | SLOT | TIMES},
    [SHARE_ANNOUNCE] = {"SHARE_ANNOUNCE", LIFE | SLOT},
    [SHARE_NOTED] = {"SHARE_NOTED", LIFE | SLOT},
    [SHARE_MODE] = {"SHARE_MODE", 0},
};

const struct head_format share_messages = {
    .fields = fields,
    .kinds = kinds,
    .kinds_count = SHARE_KINDS,
    .size = sizeof(struct share_message),
};

static void send(uint16_t to, enum share_kind kind, struct share_message message,
                 struct effects *fx)
{
    message.kind = (uint8_t)kind;
    effects_send_early(fx, to, effects_head(fx, &share_messages, &message), NULL);
}

/* --- The leader ------------------------------------------------------------------------------ */

static void announce(const struct local_reads *local, const struct peer *to, struct effects *fx)
{
    struct share_message message = {.life = local->life, .slot = local->announced_upto};
    if ((local->shares.holders & peer_bit(to)) != 0 &&
        local->shares.of[to->index].slot < local->announced_upto)
        send(to->node, SHARE_ANNOUNCE, message, fx);
}

static void announce_news(struct local_reads *local, struct read_index_view view,
                          struct effects *fx)
{
    if (view.last <= local->announced_upto)
        return;
    local->announced_upto = view.last;
    peers_each (peer, view.my)
        announce(local, peer, fx);
}

/* With direct acknowledgements others deliver without the leader, so it has nothing to promise. */
static void on_ask(struct read_index *reads, struct read_index_view view, const struct peer *from,
                   struct share_message message, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    bool shares = message.lease != 0 && read_index_may_lease(view) && !view.my->config.direct_acks;
    announce(local, from, fx);
    announce_news(local, view, fx);
    message.slot = message.lease = 0;
    if (shares) {
        read_lease_share(&reads->lease);
        message.slot = local->announced_upto;
        message.lease =
            shares_grant(&local->shares, from->index, &reads->lease, view.my->now, message.slot);
    }
    send(from->node, SHARE_GRANT, message, fx);
}

/* --- The holder ------------------------------------------------------------------------------ */

bool local_reads_use(struct local_reads *local, const struct local *my)
{
    if (my->config.local_reads)
        local->wanted_until = my->now + SHARE_IDLE_TIMEOUTS * my->config.election_ns;
    return share_holds(&local->share, my->now);
}

/* Writes wait for lease holders. So a member whose replies arrive too late to be useful, or not at
 * all, only probes the link. */
static void ask(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    const struct local *my = view.my;
    struct share_message message = {.life = local->life, .stamp = my->now};
    local->ask_at = my->now + my->config.lease_ns / ASKS_A_LEASE + 1;
    if (!local_passed(my, local->answered_ns, my->config.lease_ns * 2 / 3))
        message.lease = my->config.lease_ns;
    if (view.ready)
        read_lease_share(&reads->lease); /* so that the leader's own reads are local too */
    else if (view.election->leader != NODE_NONE)
        send(view.election->leader, SHARE_ASK, message, fx);
}

static void on_grant(struct local_reads *local, const struct local *my,
                     const struct share_message *message)
{
    if (message->life != local->life || message->stamp > my->now)
        return;
    local->answered_ns = message->stamp;
    share_take(&local->share, message->stamp, message->lease, message->slot);
}

/* --- Both ------------------------------------------------------------------------------------ */

bool local_reads_on_message(struct read_index *reads, struct read_index_view view,
                            const struct input *input, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    struct share_message message;
    if (!head_is_common(input->head))
        return false;
    struct peer *from = local_peer(view.my, input->from);
    if (from == NULL || !view.my->started || !head_decode(&share_messages, input->head, &message))
        return false;
    if (message.kind == SHARE_ASK) {
        on_ask(reads, view, from, message, fx);
    } else if (message.kind == SHARE_GRANT) {
        on_grant(local, view.my, &message);
    } else if (message.kind == SHARE_ANNOUNCE) {
        share_note(&local->share, message.slot);
        send(from->node, SHARE_NOTED, message, fx);
    } else if (message.kind == SHARE_NOTED && message.life == local->life) {
        share_note(&local->shares.of[from->index], message.slot);
    } else if (message.kind == SHARE_MODE) {
        from->reads_locally_ns = view.my->now;
    }
    return true;
}

void local_reads_pump(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    const struct local *my = view.my;
    local->wake = shares_expire(&local->shares, my->now);
    if (local->shares.holders != 0)
        announce_news(local, view, fx);
    if (my->config.local_reads && local_passed(my, local->told_ns, my->config.election_ns / 2)) {
        local->told_ns = my->now;
        peers_each (peer, my)
            send(peer->node, SHARE_MODE, (struct share_message){0}, fx);
    }
    if (my->now >= local->wanted_until || my->config.lease_ns == 0)
        return;
    if (my->now >= local->ask_at)
        ask(reads, view, fx);
    local->wake = min_u64(local->wake, local->ask_at);
}
