/* Follower leases for local reads (quorum_lease.h): granting, renewal and slot announcements.
 *
 * Invariant: in true time, a follower's lease expires first, then the leader's lease, then the
 * promises that the grantors made to the leader. */
#include "consensus/shared/read_index.h"

/* --- The holder ------------------------------------------------------------------------------ */

/* Notes an announced slot, even without a lease, because a grant may be in flight. */
static void follower_lease_note(struct follower_lease *grant, uint64_t slot)
{
    grant->slot = max_u64(grant->slot, slot);
}

/* Applies the reply to a request sent at `asked_ns`; `slot` is the last that may be in flight. The
 * lease counts from the request, because the reply's travel time is unknown. */
static void follower_lease_take(struct follower_lease *grant, uint64_t asked_ns, uint64_t length_ns,
                                uint64_t slot)
{
    follower_lease_note(grant, slot);
    grant->until = max_u64(grant->until, asked_ns + length_ns);
}

/* Is a read that comes now safe at the slot of the lease? */
static bool follower_lease_holds(const struct follower_lease *grant, uint64_t now)
{
    return now < grant->until;
}

/* --- The leader ------------------------------------------------------------------------------ */

/* Grants member `index` the remainder of `lease`; the grant announces `slot`. Returns how long the
 * holder may rely on it, or 0 if too little is left. */
static uint64_t follower_leases_grant(struct follower_leases *granted, uint32_t index,
                                      const struct read_lease *lease, uint64_t now, uint64_t slot)
{
    ensure(index < MEMBERS_MAX);
    struct follower_lease *grant = &granted->of[index];
    uint64_t left = lease->held_until > now ? lease->held_until - now : 0;
    uint64_t drift = 2 * read_lease_margin(lease, left); /* this clock fast, the holder's slow */
    if (left <= drift)
        return 0;
    /* A new holder either learns the slot from the grant or has no lease. But a renewal may be lost
     * while the previous lease is still valid, so it does not advance the slot. */
    follower_lease_take(grant, now, left, follower_lease_holds(grant, now) ? grant->slot : slot);
    granted->holders |= (member_set)1 << index;
    return left - drift;
}

uint64_t follower_leases_limit(const struct follower_leases *granted, uint64_t now)
{
    uint64_t limit = UINT64_MAX;
    for (member_set left = granted->holders; left != 0; left &= left - 1) {
        const struct follower_lease *grant = &granted->of[__builtin_ctzll(left)];
        if (follower_lease_holds(grant, now) && grant->slot < limit)
            limit = grant->slot;
    }
    return limit;
}

/* Drops expired leases. Returns the next expiry, or TIME_NEVER if none is left. */
static uint64_t follower_leases_expire(struct follower_leases *granted, uint64_t now)
{
    uint64_t next = TIME_NEVER;
    for (member_set left = granted->holders; left != 0; left &= left - 1) {
        int index = __builtin_ctzll(left);
        if (!follower_lease_holds(&granted->of[index], now))
            granted->holders &= ~((member_set)1 << index);
        else if (granted->of[index].until < next)
            next = granted->of[index].until;
    }
    return next;
}

/* Requests and announcements. There is no retransmission timer: a holder keeps asking, and each
 * request repairs any loss. */

/* Requests per lease period. If the lease lasts at least four round trips, renewals leave no
 * gap. */
#define ASKS_A_LEASE 6

static const struct header_field fields[] = {
    {"life", HEADER_CLOCK, offsetof(struct lease_message, incarnation)},
    {"slot", HEADER_NUMBER, offsetof(struct lease_message, slot)},
    {"stamp", HEADER_CLOCK, offsetof(struct lease_message, stamp)},
    {"lease", HEADER_NUMBER, offsetof(struct lease_message, lease)},
};

/* Bit masks, by index in that table. */
enum {
    INCARNATION = 1,
    SLOT = 2,
    TIMES = 4 | 8,
};

static const struct header_kind kinds[SHARE_KINDS] = {
    [SHARE_ASK] = {"SHARE_ASK", INCARNATION | TIMES},
    [SHARE_GRANT] = {"SHARE_GRANT", INCARNATION | SLOT | TIMES},
    [SHARE_ANNOUNCE] = {"SHARE_ANNOUNCE", INCARNATION | SLOT},
    [SHARE_NOTED] = {"SHARE_NOTED", INCARNATION | SLOT},
    [SHARE_MODE] = {"SHARE_MODE", 0},
};

const struct header_format lease_messages = {
    .fields = fields,
    .kinds = kinds,
    .kinds_count = SHARE_KINDS,
    .size = sizeof(struct lease_message),
};

static void send(uint16_t to, enum lease_kind kind, struct lease_message message,
                 struct effects *fx)
{
    message.kind = (uint8_t)kind;
    effects_send_early(fx, to, effects_header(fx, &lease_messages, &message), NULL);
}

/* --- The leader ------------------------------------------------------------------------------ */

static void announce(const struct local_reads *local, const struct peer *to, struct effects *fx)
{
    struct lease_message message = {.incarnation = local->incarnation,
                                    .slot = local->announced_upto};
    if ((local->granted.holders & peer_bit(to)) != 0 &&
        local->granted.of[to->index].slot < local->announced_upto)
        send(to->node, SHARE_ANNOUNCE, message, fx);
}

static void announce_last(struct local_reads *local, struct read_index_view view,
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
                   struct lease_message message, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    bool granted = message.lease != 0 && read_index_may_lease(view) && !view.my->config.direct_acks;
    announce(local, from, fx);
    announce_last(local, view, fx);
    message.slot = message.lease = 0;
    if (granted) {
        read_lease_delegate(&reads->lease);
        message.slot = local->announced_upto;
        message.lease = follower_leases_grant(&local->granted, from->index, &reads->lease,
                                              view.my->now, message.slot);
    }
    send(from->node, SHARE_GRANT, message, fx);
}

/* --- The holder ------------------------------------------------------------------------------ */

bool local_reads_use(struct local_reads *local, const struct local *my)
{
    if (my->config.local_reads)
        local->wanted_until = my->now + LEASE_IDLE_TIMEOUTS * my->config.election_ns;
    return follower_lease_holds(&local->grant, my->now);
}

/* Has this member delivered all that the leader reported within this time? */
static bool keeps_up(struct local_reads *local, struct read_index_view view,
                     const struct peer *leader, uint64_t within_ns)
{
    if (view.slot >= local->target_slot) {
        local->current_ns = view.slot >= leader->delivered_upto ? view.my->now : local->target_ns;
        local->target_slot = leader->delivered_upto;
        local->target_ns = view.my->now;
    }
    return !local_passed(view.my, local->current_ns, within_ns);
}

/* Writes wait for lease holders. So a member only probes the link if its replies arrive too late to
 * be useful, or not at all, or if it is too far behind to answer reads. */
static void ask(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    const struct local *my = view.my;
    struct lease_message message = {.incarnation = local->incarnation, .stamp = my->now};
    const struct peer *leader = local_peer(my, view.election->leader);
    uint64_t length = local_lease_for(my, leader != NULL ? leader->distance_ns : 0);
    bool current = leader != NULL && keeps_up(local, view, leader, length);
    local->ask_at = my->now + length / ASKS_A_LEASE + 1;
    if (current && !local_passed(my, local->answered_ns, length * 2 / 3))
        message.lease = length;
    if (view.ready)
        read_lease_delegate(&reads->lease); /* so that the leader's own reads are local too */
    else if (view.election->leader != NODE_NONE)
        send(view.election->leader, SHARE_ASK, message, fx);
}

static void on_grant(struct local_reads *local, const struct local *my,
                     const struct lease_message *message)
{
    if (message->incarnation != local->incarnation || message->stamp > my->now)
        return;
    local->answered_ns = message->stamp;
    follower_lease_take(&local->grant, message->stamp, message->lease, message->slot);
}

/* --- Both ------------------------------------------------------------------------------------ */

bool local_reads_on_message(struct read_index *reads, struct read_index_view view,
                            const struct input *input, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    struct lease_message message;
    if (!header_is_common(input->header))
        return false;
    struct peer *from = local_peer(view.my, input->from);
    if (from == NULL || !view.my->started ||
        !header_decode(&lease_messages, input->header, &message))
        return false;
    if (message.kind == SHARE_ASK) {
        peer_asks_for_lease(view.my, from, message.lease);
        on_ask(reads, view, from, message, fx);
    } else if (message.kind == SHARE_GRANT) {
        on_grant(local, view.my, &message);
    } else if (message.kind == SHARE_ANNOUNCE) {
        follower_lease_note(&local->grant, message.slot);
        send(from->node, SHARE_NOTED, message, fx);
    } else if (message.kind == SHARE_NOTED && message.incarnation == local->incarnation) {
        follower_lease_note(&local->granted.of[from->index], message.slot);
    } else if (message.kind == SHARE_MODE) {
        from->reads_locally_ns = view.my->now;
    }
    return true;
}

void local_reads_pump(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    const struct local *my = view.my;
    local->wake = follower_leases_expire(&local->granted, my->now);
    if (local->granted.holders != 0)
        announce_last(local, view, fx);
    if (my->config.local_reads && local_passed(my, local->mode_ns, my->config.election_ns / 2)) {
        local->mode_ns = my->now;
        peers_each (peer, my)
            send(peer->node, SHARE_MODE, (struct lease_message){0}, fx);
    }
    if (my->now >= local->wanted_until || my->config.lease_ns == 0)
        return;
    if (my->now >= local->ask_at)
        ask(reads, view, fx);
    local->wake = min_u64(local->wake, local->ask_at);
}
