/* Linearizable reads: the leader's confirmation rounds, reads under a lease, and reads that
 * followers forward to the leader. read_index.h gives the safety argument and defines the terms. */
#include "consensus/shared/read_index.h"

void read_index_init(struct read_index *reads, const struct engine_config *config)
{
    memset(reads, 0, sizeof *reads);
    read_lease_init(&reads->lease, config);
    reads->local.wake = TIME_NEVER;
}

void read_index_start(struct read_index *reads, const struct local *my, uint64_t unique)
{
    reads->read_id = hash_fold(hash_fold(my->config.seed, my->now), unique);
    reads->local.incarnation = reads->read_id;
}

static struct pending_read *read_add(struct read_index *reads, const struct local *my)
{
    for (uint32_t i = 0; i < READS_MAX; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state != READ_FREE)
            continue;
        *read = (struct pending_read){.state = READ_WAITING,
                                      .deadline = my->now + my->config.election_ns +
                                                  2 * peers_round_trip(my)};
        reads->count++;
        return read;
    }
    return NULL;
}

static void read_remove(struct read_index *reads, struct pending_read *read)
{
    ensure(read->state != READ_FREE);
    ensure(reads->count > 0);
    read->state = READ_FREE;
    reads->count--;
}

/* --- Leases ---------------------------------------------------------------------------------- */

bool read_index_may_lease(struct read_index_view view)
{
    return view.ready && view.election->transfer_to == NODE_NONE;
}

/* Until when a read that arrives now is valid without a round; 0 if it needs one. */
static uint64_t read_until(struct read_index *reads, struct read_index_view view, bool local)
{
    if (reads->settled_upto < reads->exposed_upto || !read_index_may_lease(view))
        return 0;
    return read_lease_use(&reads->lease, view.my->now, local);
}

/* A read that arrives while slots are exposed must wait for them. Under a lease it needs no round,
 * because the lease was checked after the read arrived. */
static void confirm_by_lease(struct read_index *reads, struct read_index_view view,
                             struct pending_read *read, bool local)
{
    if (!read_index_may_lease(view) || read_lease_use(&reads->lease, view.my->now, local) == 0)
        return;
    read->state = READ_CONFIRMED;
    read->slot = view.slot > reads->exposed_upto ? view.slot : reads->exposed_upto;
    ensure(read_index_unsettled(reads, read->slot));
}

/* True if a round should be started just to renew the lease. */
static bool renewal_due(const struct read_index *reads, struct read_index_view view)
{
    return read_index_may_lease(view) && read_lease_ends(&reads->lease, view.my->now);
}

uint64_t read_index_limit(const struct read_index *reads, const struct local *my)
{
    return follower_leases_limit(&reads->local.granted, my->now);
}

/* Answers reads under a follower lease whose slot has been delivered. Such reads also asked the
 * leader, and the first answer wins. */
static void answer_by_follower_lease(struct read_index *reads, uint64_t upto, struct effects *fx)
{
    for (uint32_t i = 0; i < READS_MAX && reads->count > 0; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state == READ_FREE || read->lease_slot == 0 || read->lease_slot > upto)
            continue;
        effects_read_ok(fx, read->token, read->lease_slot, TIME_NEVER);
        read_remove(reads, read);
    }
}

/* --- The leader ------------------------------------------------------------------------------ */

void read_index_ask(struct read_index *reads, struct read_index_view view,
                    const struct input *input, struct effects *fx)
{
    const struct follower_lease *grant = &reads->local.grant;
    const struct engine_config *config = &view.my->config;
    uint64_t token = input->token;
    bool local = config->local_reads && (config->lease_scope == NULL || input->covered);
    bool leased = local && local_reads_use(&reads->local, view.my);
    uint64_t until =
        leased && grant->slot <= view.slot ? grant->until : read_until(reads, view, local);
    if (until != 0) {
        effects_read_ok(fx, token, view.slot, until);
        return;
    }
    struct pending_read *read = read_add(reads, view.my);
    if (read == NULL) {
        effects_read_fail(fx, token);
        return;
    }
    read->token = token;
    read->id = reads->read_id++;
    read->lease_slot = leased ? grant->slot : 0;
    confirm_by_lease(reads, view, read, local);
}

static void read_answer(struct read_index *reads, struct read_index_view view,
                        struct pending_read *read, struct effects *fx)
{
    if (read_index_unsettled(reads, read->slot)) {
        read->state = READ_CONFIRMED;
        return;
    }
    if (read->from == NODE_NONE) {
        effects_read_ok(fx, read->token, read->slot, TIME_NEVER);
    } else {
        struct read_index_message answer = {
            .kind = READ_INDEX_OK, .id = read->id, .slot = read->slot, .until = TIME_NEVER};
        view.send(view.my, read->from, &answer, fx);
    }
    read_remove(reads, read);
}

void read_index_expose(struct read_index *reads, uint64_t slot)
{
    ensure(slot > reads->exposed_upto);
    reads->exposed_upto = slot;
}

bool read_index_unsettled(const struct read_index *reads, uint64_t delivered_upto)
{
    return reads->settled_upto < reads->exposed_upto && reads->settled_upto < delivered_upto;
}

void read_index_settle(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    if (!read_index_unsettled(reads, view.slot))
        return;
    reads->settled_upto = view.slot;
    for (uint32_t i = 0; i < READS_MAX && reads->count > 0; i++)
        if (reads->reads[i].state == READ_CONFIRMED)
            read_answer(reads, view, &reads->reads[i], fx);
}

/* A round confirms the reads of all rounds before it, too. */
static void round_confirm(struct read_index *reads, struct read_index_view view,
                          const struct read_index_round *round, struct effects *fx)
{
    const struct local *my = view.my;
    uint64_t id = round->id;
    if (local_phase1(my, my->everybody & ~round->acks))
        return;
    if (round->lease != 0 && !local_phase1(my, my->everybody & ~round->grants))
        read_lease_hold(&reads->lease, round->began_ns, round->lease);
    for (uint32_t i = 0; i < READS_MAX; i++)
        if (reads->reads[i].state == READ_CONFIRMING && reads->reads[i].round <= id)
            read_answer(reads, view, &reads->reads[i], fx);
    for (uint32_t i = 0; i < READ_INDEX_ROUNDS_MAX; i++)
        if (reads->rounds[i].id <= id)
            reads->rounds[i].id = 0;
}

static void round_send(struct read_index_view view, struct read_index_round *round,
                       struct effects *fx)
{
    const struct local *my = view.my;
    struct read_index_message ask = {
        .kind = READ_ROUND, .id = round->id, .lease = round->lease, .until = TIME_NEVER};
    round->sent_ns = my->now;
    peers_each (peer, my)
        view.send(my, peer->node, &ask, fx);
}

/* Starts one round for all waiting reads, unless there are none and no lease renewal is due. */
static void round_start(struct read_index *reads, struct read_index_view view,
                        struct read_index_round *round, struct effects *fx)
{
    const struct local *my = view.my;
    uint64_t next = reads->round_id + 1;
    bool wanted = renewal_due(reads, view);
    for (uint32_t i = 0; i < READS_MAX; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state != READ_WAITING)
            continue;
        read->state = READ_CONFIRMING;
        read->slot = view.slot;
        if (read->slot < reads->exposed_upto)
            read->slot = reads->exposed_upto;
        read->round = next;
        wanted = true;
    }
    if (!wanted)
        return;
    *round = (struct read_index_round){
        .id = next, .acks = my->self, .grants = my->self, .began_ns = my->now};
    if (read_index_may_lease(view))
        round->lease = read_lease_ask(&reads->lease, my->now, my->config.self);
    reads->round_id = next;
    round_send(view, round, fx);
    round_confirm(reads, view, round, fx);
}

static void on_ack(struct read_index *reads, struct read_index_view view, struct peer *from,
                   const struct read_index_message *message, struct effects *fx)
{
    if (!view.ready)
        return;
    from->hears_us = true;
    for (uint32_t i = 0; i < READ_INDEX_ROUNDS_MAX; i++) {
        struct read_index_round *round = &reads->rounds[i];
        if (round->id == 0 || round->id != message->id)
            continue;
        round->acks |= (member_set)1 << from->index;
        if (round->lease != 0 && message->lease == round->lease)
            round->grants |= (member_set)1 << from->index;
        round_confirm(reads, view, round, fx);
        return;
    }
}

/* Handles a follower's READ_INDEX. An answer based on the lease is sent only while the lease is
 * valid. */
static void on_index(struct read_index *reads, struct read_index_view view,
                     const struct peer *asker, const struct read_index_message *message,
                     struct effects *fx)
{
    uint16_t from = asker->node;
    uint64_t id = message->id;
    uint64_t until = read_until(reads, view, false);
    if (until != 0) {
        struct read_index_message answer = {
            .kind = READ_INDEX_OK, .id = id, .slot = view.slot, .until = until};
        view.send(view.my, from, &answer, fx);
        return;
    }
    if (view.election->phase < PHASE_TAKING_OVER)
        return; /* the follower retries with the current leader until it times out */
    for (uint32_t i = 0; i < READS_MAX; i++)
        if (reads->reads[i].state != READ_FREE && reads->reads[i].from == from &&
            reads->reads[i].id == id)
            return;
    struct pending_read *read = read_add(reads, view.my);
    if (read == NULL)
        return;
    read->from = from;
    read->id = id;
    member_set unconfirmed = view.my->everybody & ~view.my->self & ~peer_bit(asker);
    if (!message->confirms || !view.ready || local_phase1(view.my, unconfirmed)) {
        confirm_by_lease(reads, view, read, false);
        return;
    }
    read->slot = max_u64(view.slot, reads->exposed_upto);
    read_answer(reads, view, read, fx);
}

/* --- The follower ---------------------------------------------------------------------------- */

static void on_round(struct read_index *reads, struct read_index_view view, uint16_t from,
                     const struct read_index_message *message, struct effects *fx)
{
    struct read_index_message ack = {.kind = READ_ACK, .id = message->id, .until = TIME_NEVER};
    ack.lease = read_lease_grant(&reads->lease, view.my->now, from, message->lease);
    view.send(view.my, from, &ack, fx);
}

static void on_index_ok(struct read_index *reads, const struct read_index_message *message,
                        struct effects *fx)
{
    for (uint32_t i = 0; i < READS_MAX; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state == READ_FREE || read->from != NODE_NONE || read->id != message->id)
            continue;
        effects_read_ok(fx, read->token, message->slot, TIME_NEVER);
        read_remove(reads, read);
        return;
    }
}

static void ask_leader(struct read_index_view view, struct pending_read *read, struct effects *fx)
{
    struct read_index_message ask = {.kind = READ_INDEX, .id = read->id, .until = TIME_NEVER};
    read->state = READ_FORWARDED;
    view.send(view.my, view.election->leader, &ask, fx);
}

/* --- Both ------------------------------------------------------------------------------------ */

void read_index_on_message(struct read_index *reads, struct read_index_view view, struct peer *from,
                           const struct read_index_message *message, struct effects *fx)
{
    reads->lease.length_ns = view.my->lease_ns;
    switch (message->kind) {
    case READ_ROUND:
        peer_asks_for_lease(view.my, from, message->lease);
        on_round(reads, view, from->node, message, fx);
        break;
    case READ_ACK:
        on_ack(reads, view, from, message, fx);
        break;
    case READ_INDEX:
        on_index(reads, view, from, message, fx);
        break;
    case READ_INDEX_OK:
        on_index_ok(reads, message, fx);
        break;
    }
}

void read_index_on_peer(struct read_index *reads, uint16_t node)
{
    for (uint32_t i = 0; i < READS_MAX && reads->count > 0; i++)
        if (reads->reads[i].state != READ_FREE && reads->reads[i].from == node)
            read_remove(reads, &reads->reads[i]);
}

void read_index_reset(struct read_index *reads)
{
    read_lease_drop(&reads->lease);
    local_reads_reset(&reads->local);
    for (uint32_t i = 0; i < READS_MAX && reads->count > 0; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state == READ_FREE)
            continue;
        if (read->from != NODE_NONE)
            read_remove(reads, read);
        else
            read->state = READ_WAITING;
    }
    memset(reads->rounds, 0, sizeof reads->rounds);
    reads->exposed_upto = reads->settled_upto = 0;
}

static void send_newest_round_again(struct read_index *reads, struct read_index_view view,
                                    struct effects *fx)
{
    struct read_index_round *newest = NULL;
    for (uint32_t i = 0; i < READ_INDEX_ROUNDS_MAX; i++)
        if (reads->rounds[i].id != 0 && (newest == NULL || reads->rounds[i].id > newest->id))
            newest = &reads->rounds[i];
    if (newest != NULL && view.my->now - newest->sent_ns >= view.my->config.heartbeat_ns / 2)
        round_send(view, newest, fx);
}

void read_index_tick(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    if (reads->count == 0)
        return;
    for (uint32_t i = 0; i < READS_MAX; i++) {
        struct pending_read *read = &reads->reads[i];
        if (read->state == READ_FREE)
            continue;
        if (view.my->now >= read->deadline) {
            if (read->from == NODE_NONE)
                effects_read_fail(fx, read->token);
            read_remove(reads, read);
        } else if (read->state == READ_FORWARDED && view.election->leader != NODE_NONE) {
            ask_leader(view, read, fx);
        }
    }
    send_newest_round_again(reads, view, fx);
}

uint32_t read_index_rounds(uint64_t round_trip_ns)
{
    uint64_t rounds = READ_INDEX_ROUNDS_NEAR + round_trip_ns / (5 * MILLISECOND);
    return rounds < READ_INDEX_ROUNDS_MAX ? (uint32_t)rounds : READ_INDEX_ROUNDS_MAX;
}

void read_index_pump(struct read_index *reads, struct read_index_view view, struct effects *fx)
{
    reads->lease.length_ns = view.my->lease_ns;
    local_reads_pump(reads, view, fx);
    if (view.my->config.local_reads)
        answer_by_follower_lease(reads, view.slot, fx);
    if (reads->count == 0 && !renewal_due(reads, view))
        return;
    if (view.ready) {
        uint32_t rounds = read_index_rounds(peers_round_trip(view.my));
        for (uint32_t i = 0; i < rounds; i++) {
            if (reads->rounds[i].id != 0)
                continue;
            round_start(reads, view, &reads->rounds[i], fx);
            return;
        }
    } else if (view.election->leader != NODE_NONE) {
        for (uint32_t i = 0; i < READS_MAX; i++)
            if (reads->reads[i].state == READ_WAITING)
                ask_leader(view, &reads->reads[i], fx);
    }
}

uint64_t read_index_wake(const struct read_index *reads, const struct election *election,
                         const struct local *my)
{
    uint64_t wake = election_wake(election, my, &reads->lease);
    return reads->local.wake < wake ? reads->local.wake : wake;
}

/* --- Check and fingerprint ------------------------------------------------------------------- */

void read_index_check(const struct read_index *reads, struct read_index_view view, uint64_t barrier)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < READS_MAX; i++) {
        const struct pending_read *read = &reads->reads[i];
        count += read->state == READ_FREE ? 0 : 1;
        if (read->state == READ_CONFIRMING || read->state == READ_CONFIRMED) {
            ensure(view.ready);
            ensure(read->slot >= barrier);
            ensure(read->round <= reads->round_id);
        }
        if (read->state == READ_FORWARDED)
            ensure(read->from == NODE_NONE);
    }
    ensure(count == reads->count);
}

/* Read and round ids are hashed as they are, because replies that carry them may be in flight. */
uint64_t read_index_fold(const struct read_index *reads, const struct local *my, uint64_t hash)
{
    hash = FOLD(hash, reads->read_id, reads->round_id);
    if (reads->settled_upto < reads->exposed_upto)
        hash = FOLD(hash, reads->exposed_upto, reads->settled_upto);
    for (uint32_t i = 0, left = reads->count; i < READS_MAX && left > 0; i++) {
        const struct pending_read *read = &reads->reads[i];
        if (read->state == READ_FREE)
            continue;
        left--;
        hash = hash_fold(hash, (uint64_t)read->state | (uint64_t)read->from << 8 |
                                   (uint64_t)(my->now >= read->deadline) << 32);
        hash = FOLD(hash, read->token, read->id);
        if (read->state == READ_CONFIRMING || read->state == READ_CONFIRMED)
            hash = FOLD(hash, read->slot, read->round);
    }
    for (uint32_t i = 0; i < READ_INDEX_ROUNDS_MAX; i++) {
        const struct read_index_round *round = &reads->rounds[i];
        if (round->id != 0)
            hash = hash_fold(hash_fold(hash, round->id),
                             round->acks << 1 |
                                 local_passed(my, round->sent_ns, my->config.heartbeat_ns / 2));
    }
    return hash;
}
