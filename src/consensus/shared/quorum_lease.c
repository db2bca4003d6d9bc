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

/* Grants member `index` the remainder of `lease`; the grant announces its marked slot. Returns how
 * long the holder may rely on it, or 0 if too little is left. */
static uint64_t follower_leases_grant(struct follower_leases *granted, uint32_t index,
                                      const struct read_lease *lease, uint64_t now, uint64_t last)
{
    ensure(index < MEMBERS_MAX);
    struct follower_lease *grant = &granted->of[index].lease;
    uint64_t left = lease->held_until > now ? lease->held_until - now : 0;
    uint64_t drift = 2 * read_lease_margin(lease, left); /* this clock fast, the holder's slow */
    if (left <= drift)
        return 0;
    /* A new holder either learns the slot from the grant or has no lease. But a renewal may be lost
     * while the previous lease is still valid, so it does not advance the slot. No slot has been
     * marked for a new holder, so its lease begins at the last. */
    if (!follower_lease_holds(grant, now))
        granted->of[index] = (struct granted_lease){.lease.slot = last, .marked = last};
    follower_lease_take(grant, now, left, grant->slot);
    granted->holders |= (member_set)1 << index;
    return left - drift;
}

uint64_t follower_leases_limit(const struct follower_leases *granted, uint64_t now)
{
    uint64_t limit = UINT64_MAX;
    members_each (i, granted->holders) {
        const struct granted_lease *grant = &granted->of[i];
        if (follower_lease_holds(&grant->lease, now))
            limit = min_u64(limit, max_u64(grant->lease.slot, grant->clear));
    }
    return limit;
}

/* Drops expired leases. Returns the next expiry, or TIME_NEVER if none is left. */
static uint64_t follower_leases_expire(struct follower_leases *granted, const struct local *my)
{
    uint64_t next = TIME_NEVER;
    if (granted->holders == 0)
        return next;
    peers_each (peer, my) {
        const struct follower_lease *grant = &granted->of[peer->index].lease;
        if (follower_lease_holds(grant, my->now)) {
            next = min_u64(next, grant->until);
            continue;
        }
        granted->holders &= ~peer_bit(peer);
        peer_set_lease_scope(peer, NULL);
    }
    return next;
}

void local_reads_reset(struct local_reads *local)
{
    local->reset_upto = local->announced_upto;
    members_each (i, local->granted.holders) {
        struct granted_lease *grant = &local->granted.of[i];
        grant->marked = local->announced_upto;
        grant->clear = 0;
    }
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
                 struct blob *scope, struct effects *fx)
{
    message.kind = (uint8_t)kind;
    effects_send_early(fx, to, effects_header(fx, &lease_messages, &message), scope);
}

/* --- The leader ------------------------------------------------------------------------------ */

static void announce(const struct local_reads *local, const struct peer *to, struct effects *fx)
{
    const struct granted_lease *grant = &local->granted.of[to->index];
    struct lease_message message = {.incarnation = local->incarnation, .slot = grant->marked};
    if ((local->granted.holders & peer_bit(to)) != 0 && grant->lease.slot < grant->marked)
        send(to->node, SHARE_ANNOUNCE, message, NULL, fx);
}

static bool spares(const struct local_reads *local, struct read_index_view view, uint64_t slot,
                   const struct peer *holder)
{
    if (holder->lease_scope == NULL || slot <= local->reset_upto)
        return false;
    const struct window_cell *cell = window_find(view.log, slot);
    return cell != NULL && (cell->spared & peer_bit(holder)) != 0;
}

/* Announces the last new slot that is marked for a holder. Releases the slots that it has heard of,
 * and those that follow them up to the next marked one. */
static void examine(struct local_reads *local, struct read_index_view view, struct effects *fx)
{
    uint64_t examined = local->announced_upto;
    local->announced_upto = max_u64(examined, view.last);
    peers_each (peer, view.my) {
        struct granted_lease *grant = &local->granted.of[peer->index];
        uint64_t slot = view.last;
        if ((local->granted.holders & peer_bit(peer)) == 0)
            continue;
        while (slot > examined && spares(local, view, slot, peer))
            slot--;
        if (slot > examined) {
            grant->marked = slot;
            announce(local, peer, fx);
        }
        grant->clear = max_u64(grant->clear, grant->lease.slot);
        while (spares(local, view, grant->clear + 1, peer))
            grant->clear++;
    }
}

/* A request may come from an earlier incarnation, so the scope changes only between leases. */
static bool scope_fits(const struct local_reads *local, const struct local *my,
                       const struct peer *from, const struct blob *scope)
{
    return !follower_lease_holds(&local->granted.of[from->index].lease, my->now) ||
           bytes_equal(blob_bytes(from->lease_scope), blob_bytes(scope));
}

/* With direct acknowledgements others deliver without the leader, so it has nothing to promise. */
static void on_ask(struct read_index *reads, struct read_index_view view, struct peer *from,
                   struct lease_message message, struct blob *scope, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    bool granted = message.lease != 0 && read_index_may_lease(view) &&
                   !view.my->config.direct_acks && scope_fits(local, view.my, from, scope);
    announce(local, from, fx);
    examine(local, view, fx);
    message.slot = message.lease = 0;
    if (granted) {
        read_lease_delegate(&reads->lease);
        message.lease = follower_leases_grant(&local->granted, from->index, &reads->lease,
                                              view.my->now, local->announced_upto);
    }
    if (message.lease != 0) {
        message.slot = local->granted.of[from->index].marked;
        peer_set_lease_scope(from, scope);
    }
    send(from->node, SHARE_GRANT, message, NULL, fx);
}

/* --- The holder ------------------------------------------------------------------------------ */

bool local_reads_use(struct local_reads *local, const struct local *my)
{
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
        send(view.election->leader, SHARE_ASK, message, my->config.lease_scope, fx);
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
        on_ask(reads, view, from, message, input->entry, fx);
    } else if (message.kind == SHARE_GRANT) {
        on_grant(local, view.my, &message);
    } else if (message.kind == SHARE_ANNOUNCE) {
        follower_lease_note(&local->grant, message.slot);
        send(from->node, SHARE_NOTED, message, NULL, fx);
    } else if (message.kind == SHARE_NOTED && message.incarnation == local->incarnation) {
        follower_lease_note(&local->granted.of[from->index].lease, message.slot);
        examine(local, view, fx);
    } else if (message.kind == SHARE_MODE) {
        from->reads_locally_ns = view.my->now;
    }
    return true;
}

void local_reads_pump(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    struct local_reads *local = &reads->local;
    const struct local *my = view.my;
    local->wake = follower_leases_expire(&local->granted, my);
    if (local->granted.holders != 0)
        examine(local, view, fx);
    if (my->config.local_reads && local_passed(my, local->mode_ns, my->config.election_ns / 2)) {
        local->mode_ns = my->now;
        peers_each (peer, my)
            send(peer->node, SHARE_MODE, (struct lease_message){0}, NULL, fx);
    }
    if (my->now >= local->wanted_until || my->config.lease_ns == 0)
        return;
    if (my->now >= local->ask_at)
        ask(reads, view, fx);
    local->wake = min_u64(local->wake, local->ask_at);
}
