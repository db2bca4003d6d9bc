/*
 * The simulated network between members. As in production, each direction has its own connection.
 * It is established by dialling, and breaks when a process dies or after a long silence, which
 * loses the messages in flight. The network also drops, duplicates, delays and reorders single
 * messages, which TCP would not.
 *
 * Invariant: a message is delivered whole, or not at all.
 */
#include "replica/message.h"
#include "sim/internal.h"

#define PACKETS_FLYING_MAX 20000u
#define SILENCE_NS (5 * SECONDS) /* after which the kernel closes a connection */
#define DIAL_NS (50 * MS)
#define BACKLOG_NS_MAX                                                                             \
    (20 * SECONDS) /* a slow link drops messages beyond this, like a full queue */

struct packet {
    uint32_t from;
    uint32_t to;
    uint64_t incarnation_from;
    uint64_t incarnation_to;
    uint64_t number; /* on its link */
    bool late;       /* outlives its connection */
    bool has_entry;
    size_t head_size;
    size_t entry_size;
    uint8_t bytes[];
};

static size_t packet_size(const struct packet *packet)
{
    return sizeof *packet + packet->head_size + packet->entry_size;
}

void network_drop(struct sim *sim, void *at)
{
    struct packet *packet = at;
    sim->packets_flying--;
    mem_free(&sim->pool.mem, packet, packet_size(packet));
}

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_NETWORK];
}

/* No message faults occur between two healed members, or in the sickness phase. */
static bool faulty(const struct sim *sim, uint32_t from, uint32_t to)
{
    return sim->nemesis.phase != PHASE_SICKNESS &&
           (!sim->members[from].healed || !sim->members[to].healed);
}

/* --- Connections ----------------------------------------------------------------------------- */

static void notify_link(struct sim *sim, uint32_t index, uint32_t peer, bool up)
{
    struct sim_member *m = &sim->members[index];
    if (!sim->options.hints || m->paused || m->replica == NULL || m->state == MEMBER_DRAINING)
        return;
    sim_trace(sim, index, up ? "link up" : "link down", peer + 1, 0);
    sim->running = m;
    m->world_events.on_peer(m->world_events.owner, (uint16_t)(peer + 1), up);
    sim->running = NULL;
    member_want_iteration(m);
    member_settle(m);
}

static void link_plan(struct sim *sim, uint32_t from, uint32_t to, uint64_t after)
{
    struct link *link = &sim->links[from][to];
    if (link->due != 0)
        return;
    link->due = sim->now + after;
    struct sim_event event = {.kind = EVENT_LINK, .index = from, .argument = to};
    event_push(sim, link->due, &event);
}

static bool process_there(const struct sim_member *m)
{
    return m->replica != NULL && m->state != MEMBER_DRAINING;
}

/* Members connect only to known peers, and refuse others. */
static bool know_each_other(const struct sim *sim, uint32_t from, uint32_t to)
{
    const struct sim_member *a = &sim->members[from];
    const struct sim_member *b = &sim->members[to];
    return !a->early && !b->early && !rivals_apart(a, b) && (a->peers >> to & 1) != 0 &&
           (b->peers >> from & 1) != 0 && addresses_listens(b, a->dials[to]) &&
           addresses_listens(a, b->dials[from]);
}

static bool link_sound(const struct sim *sim, uint32_t from, uint32_t to)
{
    const struct link *link = &sim->links[from][to];
    return process_there(&sim->members[to]) &&
           sim->members[to].incarnation == link->incarnations[1] && !link->cut &&
           know_each_other(sim, from, to);
}

static void link_break(struct sim *sim, uint32_t from, uint32_t to)
{
    sim->links[from][to].up = false;
    link_plan(sim, from, to, DIAL_NS);
    notify_link(sim, from, to, false);
}

/* The dialled member does not know the caller. Both are notified. */
static void link_refuse(struct sim *sim, uint32_t from, uint32_t to)
{
    struct sim_member *m = &sim->members[from];
    struct sim_member *peer = &sim->members[to];
    sim->links[from][to].refused = true;
    sim->running = m;
    m->world_events.on_unknown(m->world_events.owner, (uint16_t)(to + 1));
    member_settle(m);
    sim->running = peer;
    peer->world_events.on_caller(peer->world_events.owner, (uint16_t)(from + 1));
    sim->running = NULL;
    member_settle(peer);
}

void network_link_due(struct sim *sim, uint32_t from, uint32_t to)
{
    struct link *link = &sim->links[from][to];
    const struct sim_member *m = &sim->members[from];
    const struct sim_member *peer = &sim->members[to];
    if (link->due != sim->now)
        return;
    link->due = 0;
    if (!process_there(m))
        return; /* its next incarnation dials again */
    if (link->up) {
        if (!link_sound(sim, from, to))
            link_break(sim, from, to);
        return;
    }
    bool reached = !m->paused && !peer->paused && process_there(peer) && !link->cut &&
                   !sim->links[to][from].cut;
    if (!reached || !know_each_other(sim, from, to)) {
        link_plan(sim, from, to, DIAL_NS / 2 + prng_below(prng_of(sim), 4 * DIAL_NS));
        link->foreign = reached && rivals_apart(m, peer);
        link->refused = false;
        if (reached && !m->early && !peer->early && !link->foreign && (m->peers >> to & 1) != 0 &&
            (peer->peers >> from & 1) == 0 && addresses_listens(peer, m->dials[to]))
            link_refuse(sim, from, to);
        return;
    }
    link->up = true;
    link->foreign = link->refused = false;
    link->incarnations[0] = m->incarnation;
    link->incarnations[1] = peer->incarnation;
    link->arrival = link->busy_until = link->drained_ns = sim->now;
    notify_link(sim, from, to, true);
}

void network_peers_changed(struct sim *sim, uint32_t index)
{
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer == index)
            continue;
        link_plan(sim, index, peer, 1 + draw_exponential(prng_of(sim), sim->options.delay_ns));
        link_plan(sim, peer, index, 1 + draw_exponential(prng_of(sim), sim->options.delay_ns));
    }
}

void network_member_up(struct sim *sim, uint32_t index)
{
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer == index)
            continue;
        struct link *link = &sim->links[index][peer];
        link->up = link->foreign = link->refused = false;
        link->due = 0;
        link_plan(sim, index, peer, 1 + draw_exponential(prng_of(sim), sim->options.delay_ns));
    }
}

/* When a process is killed, its kernel resets its connections. After a power cut, peers notice only
 * by a timeout. */
void network_member_died(struct sim *sim, uint32_t index, enum death how)
{
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        struct link *link = &sim->links[peer][index];
        sim->links[index][peer].up = false;
        if (peer == index || !link->up)
            continue;
        link->due = 0;
        bool silent = how == DEATH_POWER || sim->links[index][peer].cut;
        link_plan(sim, peer, index,
                  silent ? SILENCE_NS : 1 + draw_exponential(prng_of(sim), sim->options.delay_ns));
    }
}

void network_cut(struct sim *sim, uint32_t from, uint32_t to, bool cut)
{
    struct link *link = &sim->links[from][to];
    if (link->cut == cut)
        return;
    link->cut = cut;
    sim_trace(sim, from, cut ? "cut" : "mended", to + 1, 0);
    if (cut && link->up)
        link_plan(sim, from, to, SILENCE_NS);
}

void network_clog(struct sim *sim, uint32_t from, uint32_t to, uint64_t until)
{
    struct link *link = &sim->links[from][to];
    sim_trace(sim, from, "clog", to + 1, until);
    link->clog_until = until;
}

/* --- Slow links ------------------------------------------------------------------------------ */

/* After the safety phase only snapshot chunks are slow: clients must be served in time then, and a
 * transfer must still end. */
static bool throttled(const struct sim *sim, const struct packet *packet)
{
    const struct sim_options *o = &sim->options;
    return (o->slow_links & (1U << packet->from | 1U << packet->to)) != 0 &&
           (sim->now < o->safety_ns || packet->bytes[0] == MESSAGE_SNAPSHOT_CHUNK);
}

/* The bytes a second that the link of a sick member carries; 0: there is no such limit. */
static uint64_t sick_bandwidth(const struct sim *sim, const struct packet *packet)
{
    const struct sim_member *m = &sim->members[packet->from];
    if (m->sickness != SICK_THROTTLED)
        m = &sim->members[packet->to];
    return m->sickness == SICK_THROTTLED ? m->severity : 0;
}

static bool stalled(const struct sim_options *o, uint64_t at)
{
    return o->stall_ns != 0 && o->flow_ns != 0 && at % (o->flow_ns + o->stall_ns) >= o->flow_ns;
}

/* When a slow link that starts at `at` has transmitted so many bytes. */
static uint64_t transmitted_at(const struct sim_options *o, uint64_t at, uint64_t bytes)
{
    uint64_t needed = o->bandwidth == 0 ? 0 : bytes * SECONDS / o->bandwidth;
    if (o->stall_ns == 0 || o->flow_ns == 0)
        return at + needed;
    uint64_t period = o->flow_ns + o->stall_ns;
    uint64_t flowed = at / period * o->flow_ns + min_u64(at % period, o->flow_ns) + needed;
    return flowed / o->flow_ns * period + flowed % o->flow_ns;
}

struct world_link network_link_state(struct sim *sim, uint32_t index, uint32_t peer)
{
    const struct link *out = &sim->links[index][peer];
    const struct link *in = &sim->links[peer][index];
    bool receiving = in->up && in->busy_until > sim->now && link_sound(sim, peer, index);
    bool flows = receiving && in->clog_until <= sim->now && !stalled(&sim->options, sim->now);
    bool queued = out->busy_until > sim->now + sim->options.buffer_ns;
    return (struct world_link){.up = out->up,
                               .foreign = out->foreign,
                               .trouble = out->refused ? LINK_REJECTED : LINK_FINE,
                               .sending = out->up && queued,
                               .receiving = receiving,
                               .heard_ns = flows ? member_clock(&sim->members[index]) : 0,
                               .bytes_sent = out->bytes_sent,
                               .bytes_received = in->bytes_received};
}

/* --- Messages -------------------------------------------------------------------------------- */

static struct packet *packet_new(struct sim *sim, uint32_t from, uint32_t to, struct bytes head,
                                 struct blob *entry)
{
    struct bytes body = blob_bytes(entry);
    struct packet *packet = mem_alloc(&sim->pool.mem, sizeof *packet + head.size + body.size);
    *packet = (struct packet){.from = from,
                              .to = to,
                              .incarnation_from = sim->members[from].incarnation,
                              .incarnation_to = sim->members[to].incarnation,
                              .number = ++sim->links[from][to].packets_sent,
                              .has_entry = entry != NULL,
                              .head_size = head.size,
                              .entry_size = body.size};
    if (head.size > 0)
        memcpy(packet->bytes, head.data, head.size);
    if (body.size > 0)
        memcpy(packet->bytes + head.size, body.data, body.size);
    sim->packets_flying++;
    return packet;
}

static void launch(struct sim *sim, struct packet *packet, bool ordered)
{
    struct link *link = &sim->links[packet->from][packet->to];
    uint64_t bytes = packet->head_size + packet->entry_size;
    uint64_t sent = max_u64(sim->now, sim->members[packet->from].blocked_until);
    uint64_t leaves = max_u64(sent, link->busy_until);
    uint64_t limit = sick_bandwidth(sim, packet);
    if (limit != 0)
        leaves = link->busy_until = leaves + bytes * SECONDS / limit;
    else if (throttled(sim, packet))
        leaves = link->busy_until = transmitted_at(&sim->options, leaves, bytes);
    if (limit != 0 || sim->now < sim->options.safety_ns)
        link->drained_ns = link->busy_until;
    link->bytes_sent += bytes;
    uint64_t at = leaves + regions_delay_ns(&sim->options, packet->from, packet->to) +
                  draw_exponential(prng_of(sim), sim->options.delay_ns);
    if (!ordered)
        at += draw_exponential(prng_of(sim), 4 * sim->options.delay_ns);
    if (at < link->clog_until)
        at = link->clog_until;
    if (ordered && at <= link->arrival)
        at = link->arrival + 1;
    if (ordered)
        link->arrival = at;
    struct sim_event event = {.kind = EVENT_PACKET, .index = packet->to, .at = packet};
    event_push(sim, at, &event);
}

void network_send(struct sim *sim, uint32_t from, uint32_t to, struct bytes head,
                  struct blob *entry)
{
    const struct sim_options *o = &sim->options;
    struct link *link = &sim->links[from][to];
    trace_message(sim, TRACE_SEND, from, to, head, blob_bytes(entry).size);
    if (!link->up || link->cut || sim->packets_flying > PACKETS_FLYING_MAX ||
        link->busy_until > sim->now + BACKLOG_NS_MAX) {
        trace_loss(sim, from, to, head);
        return;
    }
    if (!link_sound(sim, from, to)) {
        trace_loss(sim, from, to, head);
        /* The peer has restarted, and resets the connection. */
        if (process_there(&sim->members[to]))
            link_plan(sim, from, to, 1 + draw_exponential(prng_of(sim), o->delay_ns));
        return;
    }
    bool fails = faulty(sim, from, to);
    if (fails && draw_chance(prng_of(sim), o->loss)) {
        trace_loss(sim, from, to, head);
        sim->result->faults++;
        return;
    }
    struct packet *packet = packet_new(sim, from, to, head, entry);
    bool reorder = fails && draw_chance(prng_of(sim), o->reorder);
    bool twice = fails && draw_chance(prng_of(sim), o->duplicate);
    packet->late = fails && draw_chance(prng_of(sim), o->late);
    sim->result->faults += (uint64_t)reorder + (uint64_t)twice + (uint64_t)packet->late;
    if (twice) {
        struct packet *second = packet_new(sim, from, to, head, entry);
        second->late = packet->late;
        launch(sim, second, false);
    }
    launch(sim, packet, !reorder && !packet->late);
}

void network_deliver(struct sim *sim, void *at)
{
    struct packet *packet = at;
    struct sim_member *m = &sim->members[packet->to];
    bool alive = process_there(m) && !sim->links[packet->from][packet->to].cut;
    if (!packet->late && (m->incarnation != packet->incarnation_to ||
                          sim->members[packet->from].incarnation != packet->incarnation_from))
        alive = false;
    struct bytes head = bytes_of(packet->bytes, packet->head_size);
    if (!alive || packet->number <= sim->links[packet->from][packet->to].packets_void ||
        revert_shields(m, packet->from, head)) {
        trace_loss(sim, packet->from, packet->to, head);
        network_drop(sim, packet);
        return;
    }
    trace_message(sim, TRACE_ARRIVE, packet->to, packet->from, head, packet->entry_size);
    sim->links[packet->from][packet->to].bytes_received += head.size + packet->entry_size;
    service_on_delivery(sim, packet->from, packet->to);
    slow_quorum_on_delivery(sim, packet->from, packet->to);
    struct blob *entry = NULL;
    if (packet->has_entry)
        entry = blob_copy(&m->pool.mem,
                          bytes_of(packet->bytes + packet->head_size, packet->entry_size));
    sim->running = m;
    m->world_events.on_message(m->world_events.owner, (uint16_t)(packet->from + 1), head, entry);
    sim->running = NULL;
    blob_drop(entry);
    network_drop(sim, packet);
    member_want_iteration(m);
    member_settle(m);
}
