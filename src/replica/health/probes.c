/* Probes. Every member measures its disk and its links, and sends the result to all others a few
 * times per period (health_period, 1 s by default). So each member also knows the links between the
 * others.
 *
 * A probe travels in the same queue as entries, so its round trip includes the backlog of the link
 * and the time for which either process did not run. It is the payload of a REPORT without a
 * report (doc/formats/message.md).
 *
 * Only the leader's links carry the writes, so idle links between followers prove nothing. While
 * the leader answers late, followers therefore pad a probe now and then, as a trial of their
 * bandwidth. */
#include "replica/health/health.h"

#include "replica/recovery/recovery.h"

#define PROBE_SIZE_MAX (56 + 24 * MEMBERS_MAX) /* without padding */
#define TRIAL_BYTES_MIN 8192
#define TRIAL_BYTES_MAX 65536
#define TRIAL_PAUSE 4 /* periods; four times as many after a failure */
#define DELAY_US_MAX UINT32_MAX
#define LATE_NS (20 * MILLISECOND)
#define STARVED_FROM 10 /* late rounds among the last 16 that make a member starved, */
#define STARVED_UNTIL 5 /* and that keep it so */
#define BUSY_CPU_PERCENT 15
#define BUSY_BYTES_PER_MS 1000
/* The usual round trip is the shortest one. It rises by 12 ms per minute with default timings, so
 * that a longer route becomes usual. */
#define USUAL_RISE_DIVISOR 20000
#define SAMPLES_MIN 4 /* a member may answer slowly while it starts */
#define SETTLE 10     /* periods for which a single restart counts */
/* A member that a supervisor starts less often is mostly reported as down. */
#define RESTART_INTERVAL_MAX_NS (90 * SECOND)

enum {
    FLAG_BUSY = 1,
    FLAG_THROTTLED = 2
};
enum {
    FLAG_UNHEARD = 1,
    FLAG_OUTDONE = 2,
    FLAG_FAST = 4
};

struct probed_peer {
    uint64_t incarnation; /* that sent the last probe; 0: none came */
    uint64_t stamp;       /* of that probe, by the peer's clock */
    uint64_t arrived_ns;
    uint64_t resumed_ns;       /* when a probe last ended a silence */
    uint64_t usual_ns;         /* 0: no round trip is known */
    uint64_t settled_usual_ns; /* the last one that rested on SAMPLES_MIN samples */
    uint32_t samples;
    uint64_t delay_ns;
    uint64_t started_ns; /* when its incarnation was first seen */
    uint64_t settled_ns; /* if it stays up until then, it is not in a restart loop */
    uint32_t restarts;
    uint64_t fast_until; /* its last trial arrived in time, and counts until then */
    uint64_t bytes;      /* exchanged with it, at the last round */
};

struct probes {
    uint64_t iteration_ns; /* the last one */
    uint64_t durable;      /* the durable LSN then */
    uint64_t disk_wait_ns;
    uint64_t last_wait_ns; /* for the last sync that has ended */
    uint64_t throttled_until;
    uint64_t round_ns; /* the last round */
    uint64_t next_ns;
    uint64_t cpu_ns; /* used until the last round */
    uint64_t busy_until;
    uint64_t leader_bytes;    /* exchanged with the leader, per round */
    uint64_t trial_ns;        /* when the last one was sent; 0: never */
    uint64_t trial_period_ns; /* health_period when it was sent */
    /* A bit for each of the last rounds: it began late, and load was not the reason. */
    uint16_t late;
    bool starved;
    uint16_t successor; /* see probes_announce */
    bool requested;
    uint64_t announced_until;
    struct probed_peer peers[MEMBERS_MAX];
    struct probe of[MEMBERS_MAX];
};

void probes_init(struct replica *r)
{
    r->probes = arena_zero(&r->parts, sizeof *r->probes);
}

void probes_reset(struct replica *r)
{
    memset(r->probes->peers, 0, sizeof r->probes->peers);
    memset(r->probes->of, 0, sizeof r->probes->of);
}

const struct probe *probes_of(const struct replica *r, uint32_t index)
{
    return &r->probes->of[index];
}

bool probes_unheard_by(const struct replica *r, uint32_t index)
{
    const struct probe *probe = probes_of(r, index);
    return probe->current && (probe->unheard >> members_index(r, r->self) & 1) != 0;
}

uint64_t probes_disk_wait(const struct replica *r)
{
    return journal_durable(r->journal) != journal_last(r->journal) ? r->probes->disk_wait_ns : 0;
}

bool probes_fast(const struct replica *r, uint32_t index)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct probe *probe = &r->probes->of[i];
        if (probe->current && (i == index ? probe->fast != 0 : (probe->fast >> index & 1) != 0))
            return true;
    }
    return false;
}

bool probes_throttled(const struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->probes->of[i].current && r->probes->of[i].throttled)
            return true;
    }
    return false;
}

bool probes_starved(const struct replica *r)
{
    return r->probes->starved && probes_wake(r) != TIME_NEVER;
}

bool probes_unsettled(const struct replica *r, uint32_t index)
{
    const struct probed_peer *peer = &r->probes->peers[index];
    return probes_restarts(r, index) > 1 ||
           (peer->restarts > 0 && replica_now(r) - peer->started_ns < SETTLE * health_period(r));
}

bool probes_just_resumed(const struct replica *r, uint32_t index)
{
    uint64_t resumed = r->probes->peers[index].resumed_ns;
    return resumed != 0 && replica_now(r) - resumed < 2 * health_period(r);
}

uint32_t probes_restarts(const struct replica *r, uint32_t index)
{
    const struct probed_peer *peer = &r->probes->peers[index];
    return replica_now(r) < peer->settled_ns ? peer->restarts : 0;
}

uint64_t probes_wake(const struct replica *r)
{
    return r->era.configuration.count > 1 ? r->probes->next_ns : TIME_NEVER;
}

/* --- Measuring ------------------------------------------------------------------------------- */

/* A member wakes for every heartbeat. In a longer gap it could not see its disk's progress. */
static void measure_disk(struct replica *r, uint64_t now)
{
    struct probes *p = r->probes;
    uint64_t durable = journal_durable(r->journal);
    bool idle = durable == journal_last(r->journal) && !journal_low_on_space(r->journal);
    uint64_t elapsed = min_u64(now - p->iteration_ns, 2 * r->config.heartbeat_ns);
    if (durable != p->durable)
        p->last_wait_ns = p->disk_wait_ns + elapsed;
    p->disk_wait_ns = idle || durable != p->durable ? 0 : p->disk_wait_ns + elapsed;
    if (replica_disk_lags(r))
        p->throttled_until = now + health_period(r);
    p->durable = durable;
    p->iteration_ns = now;
}

/* Returns the bytes that were exchanged with the peer since the last round. */
static uint64_t measure_link(struct replica *r, const struct engine_peer *seen, struct probe *own)
{
    uint64_t now = replica_now(r);
    int index = members_index(r, seen->node);
    uint64_t period = max_u64(health_period(r), r->probes->of[index].period_ns);
    struct probed_peer *peer = &r->probes->peers[index];
    struct world_link link = links_state(r, seen->node);
    uint64_t heard = max_u64(max_u64(link.heard_ns, seen->heard_ns), peer->arrived_ns);
    uint64_t met = metadata_of(r, seen->node).incarnation;
    bool probed = peer->incarnation != 0 && peer->incarnation == met;
    /* A restarted peer whose disk hangs cannot finish its handshake, but may lead the others. */
    bool hung = peer->incarnation > met && r->probes->of[index].disk_wait_ns >= period;
    r->probes->of[index].current = (probed || hung) && now - peer->arrived_ns < 2 * period;
    if (heard == 0 || now > heard + period + period / 2)
        own->unheard |= (member_set)1 << index;
    /* If other bytes arrive and no probe does, the next probe is waiting behind them. */
    uint64_t due = peer->arrived_ns + 2 * period / PROBES_PER_PERIOD;
    own->delay_ns[index] = probed ? max_u64(peer->delay_ns, max_u64(heard, due) - due) : 0;
    own->usual_ns[index] = peer->settled_usual_ns;
    own->fast |= (member_set)(now < peer->fast_until) << index;
    uint64_t before = peer->bytes;
    peer->bytes = link.bytes_sent + link.bytes_received;
    return peer->bytes - min_u64(before, peer->bytes);
}

/* Rounds come at random times, so that they cannot stay in step with a periodic stall. */
bool probes_measure(struct replica *r, uint64_t now)
{
    struct probes *p = r->probes;
    measure_disk(r, now);
    if (now < probes_wake(r))
        return false;
    uint64_t interval = health_period(r) / PROBES_PER_PERIOD;
    uint64_t elapsed = now - p->round_ns;
    uint64_t cpu = r->world->ops->cpu_ns != NULL ? r->world->ops->cpu_ns(r->world) : 0;
    uint64_t bytes = 0;
    struct engine_status engine = replica_engine(r);
    struct probe *own = &p->of[members_index(r, r->self)];
    *own = (struct probe){
        .current = true, .period_ns = health_period(r), .disk_wait_ns = p->disk_wait_ns};
    for (uint32_t i = 0; i < engine.peers_count; i++) {
        uint64_t exchanged = measure_link(r, &engine.peers[i], own);
        bytes += exchanged;
        if (engine.peers[i].node == r->leader)
            p->leader_bytes = exchanged;
    }
    if (cpu - p->cpu_ns > elapsed / 100 * BUSY_CPU_PERCENT ||
        bytes > elapsed / MILLISECOND * BUSY_BYTES_PER_MS)
        p->busy_until = now + 2 * health_period(r);
    own->busy = now < p->busy_until;
    own->throttled = now < p->throttled_until;
    if (probes_throttled(r)) /* a disk that is idle just now must not look fast */
        own->disk_wait_ns = max_u64(p->disk_wait_ns, p->last_wait_ns);
    p->late = (uint16_t)(p->late << 1 | (now - p->next_ns >= LATE_NS && !own->busy));
    p->starved = __builtin_popcount(p->late) >= (p->starved ? STARVED_UNTIL : STARVED_FROM);
    p->cpu_ns = cpu;
    p->round_ns = now;
    p->next_ns = now + interval * 3 / 4 + replica_random(r) % (interval / 2 + 1);
    return true;
}

static uint64_t farthest_voter(const struct replica *r)
{
    member_set voters = configuration_voters(&r->era.configuration);
    uint64_t longest = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        longest = max_u64(longest, (voters >> i & 1) * r->probes->peers[i].usual_ns);
    return longest;
}

/* Distance is no sickness, and neither is jitter of up to the distance. Nor is an answer late if it
 * comes before that of a distant voter would. */
static void measure_round_trip(const struct replica *r, struct probed_peer *peer, uint64_t sample)
{
    uint64_t period = max_u64(r->config.election_ns, SECOND);
    uint64_t most = max_u64(period / 4, r->config.adaptive ? r->config.election_ns * 4 / 5 : 0);
    uint64_t risen =
        peer->usual_ns != 0 ? peer->usual_ns + health_period(r) / USUAL_RISE_DIVISOR : sample;
    peer->usual_ns = min_u64(min_u64(sample, risen), most) | 1;
    peer->samples += peer->samples < SAMPLES_MIN;
    if (peer->samples == SAMPLES_MIN)
        peer->settled_usual_ns = peer->usual_ns;
    peer->delay_ns = sample - min_u64(sample, max_u64(2 * peer->usual_ns, farthest_voter(r)));
}

/* --- Sending and receiving ------------------------------------------------------------------- */

/* `limit_ns`: the time in which a trial with this padding has to arrive; 0: it is none. */
static struct blob *encode(const struct replica *r, const struct probe *own, uint64_t limit_ns,
                           size_t padding)
{
    const struct configuration *configuration = &r->era.configuration;
    struct buffer out;
    buffer_init(&out, r->mem, PROBE_SIZE_MAX + TRIAL_BYTES_MAX + sizeof(struct blob));
    blob_begin(&out, PROBE_SIZE_MAX + padding);
    buffer_u8(&out, own->busy * FLAG_BUSY | own->throttled * FLAG_THROTTLED);
    buffer_varint(&out, own->period_ns / 1000);
    buffer_varint(&out, own->disk_wait_ns / 1000);
    buffer_varint(&out, (limit_ns + 999) / 1000);
    buffer_u8(&out, (uint8_t)configuration->count);
    for (uint32_t i = 0; i < configuration->count; i++) {
        buffer_u16(&out, configuration->members[i].node);
        buffer_u8(&out, (own->unheard >> i & 1) * FLAG_UNHEARD |
                            (own->outdone >> i & 1) * FLAG_OUTDONE |
                            (own->fast >> i & 1) * FLAG_FAST);
        buffer_varint(&out, own->delay_ns[i] / 1000);
    }
    for (uint32_t i = 0; i < configuration->count; i++)
        buffer_varint(&out, (own->usual_ns[i] + 999) / 1000);
    buffer_varint(&out, max_u64((read_leases_recorded(r) + 999) / 1000, 1));
    buffer_u16(&out,
               replica_now(r) < r->probes->announced_until ? r->probes->successor : NODE_NONE);
    buffer_u8(&out, r->probes->requested);
    memset(buffer_extend(&out, padding), 0, padding);
    ensure(!out.failed);
    return blob_end(&out);
}

/* Does this member or that peer find the leader late? */
static bool needs_trial(const struct replica *r, uint32_t index)
{
    int leader = members_index(r, r->leader);
    const struct probe *own = probes_of(r, (uint32_t)members_index(r, r->self));
    const struct probe *peer = probes_of(r, index);
    uint64_t period = health_period(r);
    if (leader < 0 || r->leader == r->self || peer == own || index == (uint32_t)leader ||
        own->delay_ns[index] >= period / 4)
        return false;
    return own->delay_ns[leader] >= period / 100 ||
           (peer->current && peer->delay_ns[leader] >= period / 2);
}

/* A trial demands four times the rate of the link with the leader, and at least 256 kB/s with
 * default timings. NULL if none is due. */
static struct blob *encode_trial(struct replica *r, const struct probe *own)
{
    struct probes *p = r->probes;
    uint64_t period = health_period(r);
    uint64_t pause = TRIAL_PAUSE * min_u64(period, p->trial_period_ns) *
                     (probes_fast(r, (uint32_t)members_index(r, r->self)) ? 1 : 4);
    if (p->trial_ns != 0 && p->round_ns - p->trial_ns < pause)
        return NULL;
    p->trial_ns = p->round_ns;
    p->trial_period_ns = period;
    uint64_t size = min_u64(max_u64(p->leader_bytes / 2, TRIAL_BYTES_MIN), TRIAL_BYTES_MAX);
    uint64_t demanded = 4 * max_u64(p->leader_bytes, 2 * TRIAL_BYTES_MIN); /* per round */
    return encode(r, own, period / PROBES_PER_PERIOD / 1000 * size / demanded * 1000 + 1, size);
}

void probes_send(struct replica *r, member_set outdone)
{
    const struct configuration *configuration = &r->era.configuration;
    struct probe *own = &r->probes->of[members_index(r, r->self)];
    own->outdone = outdone;
    struct blob *plain = encode(r, own, 0, 0);
    member_set tried = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        tried |= (member_set)needs_trial(r, i) << i;
    struct blob *trial = tried != 0 ? encode_trial(r, own) : NULL;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct probed_peer *peer = &r->probes->peers[i];
        uint16_t node = configuration->members[i].node;
        struct message message = {.kind = MESSAGE_REPORT, .id = replica_now(r)};
        uint64_t held = message.id - peer->arrived_ns;
        if (peer->incarnation != 0 && held < max_u64(own->period_ns, r->probes->of[i].period_ns))
            message.echo = peer->stamp + held;
        if (node != r->self && metadata_of(r, node).incarnation != 0)
            replica_send(r, node, &message, trial != NULL && (tried >> i & 1) != 0 ? trial : plain);
    }
    blob_drop(plain);
    blob_drop(trial);
}

void probes_announce(struct replica *r, uint16_t successor, bool requested)
{
    r->probes->successor = successor;
    r->probes->requested = requested;
    r->probes->announced_until = replica_now(r) + health_period(r);
    probes_send(r, probes_of(r, (uint32_t)members_index(r, r->self))->outdone);
}

static uint64_t read_microseconds(struct reader *in)
{
    return min_u64(read_varint(in), DELAY_US_MAX) * 1000;
}

/* `list` reads the sender's list of members again. */
static void decode_distances(const struct replica *r, struct reader in, struct reader list,
                             struct probe *probe)
{
    for (uint32_t count = read_u8(&list); count > 0; count--) {
        int index = members_index(r, read_u16(&list));
        uint64_t usual = read_microseconds(&in);
        (void)read_u8(&list);
        (void)read_varint(&list);
        if (index >= 0)
            probe->usual_ns[index] = usual;
    }
    probe->lease_ns = read_microseconds(&in);
    probe->successor = read_u16(&in);
    probe->requested = read_u8(&in) != 0;
}

/* Members that the sender does not list are unknown to it, and so unheard. */
static bool decode(const struct replica *r, struct bytes payload, struct probe *ret_probe,
                   uint64_t *ret_limit_ns)
{
    struct reader in = reader_of(payload);
    *ret_probe = (struct probe){.current = true, .unheard = ~(member_set)0};
    uint8_t state = read_u8(&in);
    ret_probe->busy = (state & FLAG_BUSY) != 0;
    ret_probe->throttled = (state & FLAG_THROTTLED) != 0;
    ret_probe->period_ns = read_microseconds(&in);
    ret_probe->disk_wait_ns = read_microseconds(&in);
    *ret_limit_ns = read_microseconds(&in);
    const struct reader list = in;
    for (uint32_t count = read_u8(&in); count > 0 && !in.failed; count--) {
        int index = members_index(r, read_u16(&in));
        uint8_t flags = read_u8(&in);
        uint64_t delay = read_microseconds(&in);
        if (index < 0)
            continue;
        ret_probe->unheard &= ~((member_set)((flags & FLAG_UNHEARD) == 0) << index);
        ret_probe->outdone |= (member_set)((flags & FLAG_OUTDONE) != 0) << index;
        ret_probe->fast |= (member_set)((flags & FLAG_FAST) != 0) << index;
        ret_probe->delay_ns[index] = delay;
    }
    if (!in.failed)
        decode_distances(r, in, list, ret_probe);
    return !in.failed;
}

/* Supervisors double their pauses, so a loop has ended only when the member has stayed up for more
 * than twice its last interval. */
static void note_restart(struct probed_peer *peer, uint64_t incarnation, uint64_t now)
{
    uint64_t interval = now - peer->started_ns;
    bool again = interval < RESTART_INTERVAL_MAX_NS && now < peer->settled_ns;
    if (peer->incarnation != 0)
        peer->restarts = again ? peer->restarts + 1 : 1;
    peer->settled_ns = now + min_u64(interval * 5 / 2, RESTART_INTERVAL_MAX_NS);
    peer->started_ns = now;
    peer->incarnation = incarnation;
    peer->usual_ns = peer->delay_ns = peer->samples = 0; /* it may have moved */
}

void probes_on_message(struct replica *r, int index, const struct message *message,
                       struct bytes payload)
{
    struct probed_peer *peer = &r->probes->peers[index];
    struct probe probe;
    uint64_t now = replica_now(r);
    uint64_t limit_ns;
    if (!decode(r, payload, &probe, &limit_ns))
        return;
    r->probes->of[index] = probe;
    if (peer->incarnation != message->incarnation)
        note_restart(peer, message->incarnation, now);
    if (now - peer->arrived_ns > max_u64(health_period(r), probe.period_ns))
        peer->resumed_ns = now;
    peer->stamp = message->id;
    peer->arrived_ns = now;
    if (message->echo <= r->alive_ns || message->echo > now)
        return;
    uint64_t sample = now - message->echo;
    if (limit_ns == 0)
        measure_round_trip(r, peer, sample);
    else if (sample <= 2 * peer->usual_ns + peer->delay_ns + limit_ns)
        peer->fast_until = now + 2 * TRIAL_PAUSE * health_period(r);
    else
        peer->fast_until = 0;
}
