/* A virtual machine goes back to a snapshot that includes its memory (option `revert`). The process
 * continues from the image under the same incarnation, with its disk as it was then. Its clock runs
 * on, and its connections break.
 *
 * An image must not point at simulated clients, so none may use the process until it is taken. The
 * rest of the simulator sees a revert as a death and a start: sim_member.incarnation grows.
 *
 * A peer can detect the revert of a voter only if it has durably recorded a longer log than the
 * voter has now. Random runs drop the voter's messages to all other peers until it has noticed. If
 * that still happens after the safety phase, the operator wipes it. A learner needs no such peer.
 * A voter that proposes meanwhile would take its own entries for the chosen ones, so it receives
 * nothing but the handshakes of those peers, and is wiped if it restarts first.
 *
 * Invariant: in a random run, a reverted voter must reach a peer before it can serve a linearizable
 * request. So its read leases have expired, and it is no quorum by itself. */
#include "replica/recovery/state.h"
#include "sim/internal.h"
#include "sim/oracle_internal.h"

#define TICK_NS (50 * MS)
#define IMAGE_PERCENT 60 /* of the processes */

/* What a peer has recorded about the log length of the incarnation in an image. */
struct sighting {
    uint64_t durable;
    uint64_t written; /* in the record `lsn` of the peer's process `process` */
    uint64_t lsn;
    uint64_t process;
};

/* The pool keeps the memory. This is the state of the process outside it. */
struct image {
    uint64_t incarnation; /* the replica's */
    uint64_t length;      /* of the log; from the revert on, it follows the process */
    uint64_t taken_ns;
    uint64_t timer_local;
    uint32_t peers;
    uint32_t dials[SIM_MEMBERS_MAX];
    bool needs_no_peer; /* it could serve reads or writes without sending a message */
    bool refills;       /* since the revert, it may have proposed in slots that it had used */
    bool undetectable;  /* the operator must wipe the member */
    struct identity identity;
    struct sim_disk disk;
    struct member_watch watch;
    struct sighting sightings[SIM_MEMBERS_MAX];
};

static struct member_watch *watch_of(const struct sim_member *m)
{
    return &m->sim->oracle->watches[m->index];
}

/* --- Images ---------------------------------------------------------------------------------- */

/* A leader confirms a read by itself if no election can succeed without it, as with two voters. */
static bool needs_no_peer(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    if (!members_vote(r))
        return false;
    member_set self = (member_set)1 << self_index(r);
    bool may_lead = r->role != ROLE_FOLLOWER || quorum_phase1(&configuration->quorums, self);
    return may_lead && (quorum_phase2(&configuration->quorums, self) ||
                        !quorum_phase1(&configuration->quorums, others(r)));
}

bool revert_take_image(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (m->image == NULL) {
        m->image = mem_zero(&sim->pool.mem, sizeof *m->image);
        disk_init(&m->image->disk, &sim->pool.mem, m->disk.prng);
    }
    struct image *image = m->image;
    if (!list_empty(&m->queues[0]) || !list_empty(&m->queues[1]) || m->installing ||
        !disk_copy_open(&image->disk, &m->disk))
        return false;
    pool_save(&m->pool);
    image->incarnation = m->replica->incarnation;
    image->length = journal_last(m->replica->journal);
    image->taken_ns = sim->now;
    image->timer_local = sim->timers[m->index].at == TIME_NEVER ? TIME_NEVER : m->timer_local;
    image->peers = m->peers;
    memcpy(image->dials, m->dials, sizeof m->dials);
    image->identity = m->identity;
    image->watch = *watch_of(m);
    image->needs_no_peer = needs_no_peer(m->replica);
    image->undetectable = image->refills = false;
    memset(image->sightings, 0, sizeof image->sightings);
    sim_trace(sim, m->index, "image taken", image->length, 0);
    return true;
}

static bool is_learner(const struct sim_member *m)
{
    return !m->voted && !members_vote(m->replica) && (machines_voting(m->sim) >> m->index & 1) == 0;
}

void revert_to_image(struct sim_member *m)
{
    struct sim *sim = m->sim;
    struct image *image = m->image;
    ensure(m->pool.image != NULL);
    sim_trace(sim, m->index, "reverted", m->replica->role, is_learner(m));
    sim->result->faults++;
    if (!is_learner(m)) {
        m->reverted = m->lost = true;
        m->lost_incarnation = m->incarnation;
    }
    workload_member_down(sim->workload, m->index);
    oracle_member_down(sim->oracle, m->index, true);
    network_member_died(sim, m->index, DEATH_KILL);
    for (uint32_t i = 0; i < DISK_QUEUES; i++)
        list_init(&m->queues[i]);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        sim->links[m->index][i].packets_void = sim->links[m->index][i].packets_sent;
        sim->links[i][m->index].packets_void = sim->links[i][m->index].packets_sent;
        if (sim->members[i].image != NULL)
            sim->members[i].image->sightings[m->index] = (struct sighting){0};
    }

    pool_revert(&m->pool);
    bool copied = disk_copy_open(&m->disk, &image->disk);
    ensure(copied);
    m->incarnation++;
    m->met = 0;
    m->installing = false;
    m->identity = image->identity;
    m->peers = image->peers;
    memcpy(m->dials, image->dials, sizeof m->dials);
    m->timer_local = image->timer_local;
    *watch_of(m) = image->watch;
    watch_of(m)->reverted = m->reverted;
    member_set_timer(m);
    network_member_up(sim, m->index);
    workload_member_up(sim->workload, m->index);
    member_want_iteration(m);
}

/* --- Sightings ------------------------------------------------------------------------------- */

static void note_sighting(const struct sim_member *peer, const struct sim_member *m)
{
    const struct replica *r = peer->replica;
    struct sighting *w = &m->image->sightings[peer->index];
    struct peer_record record = metadata_of(r, (uint16_t)(m->index + 1));
    if (!r->metadata->changed && record.voted == m->image->incarnation)
        *w = (struct sighting){w->durable, record.log, metadata_lsn(r), peer->incarnation};
    if (w->process == peer->incarnation && journal_durable(r->journal) >= w->lsn)
        w->durable = w->written;
    if (member_lost(peer))
        *w = (struct sighting){0};
}

static bool can_detect(const struct sim_member *m, uint32_t peer)
{
    return m->image->sightings[peer].durable > m->image->length &&
           !member_lost(&m->sim->members[peer]);
}

/* A process that ends before it has noticed leaves what looks like an ordinary old disk. */
static void follow_reverted(struct sim_member *m)
{
    const struct replica *r = m->replica;
    if (r->incarnation == m->image->incarnation) {
        m->image->length = journal_last(r->journal);
        m->image->refills |= replica_proposes(r);
        return;
    }
    bool keeps_log = m->image->refills && !voter_is_reverted(r);
    m->image->undetectable |= keeps_log;
    if (keeps_log || r->metadata->vote.status == VOTER_INTACT ||
        !metadata_incarnation_is_durable(r))
        return;
    sim_trace(m->sim, m->index, "notices the revert", 0, 0);
    m->reverted = watch_of(m)->reverted = false;
}

void revert_on_noticed(void *owner)
{
    struct sim_member *m = owner;
    demand(m, m->image != NULL, "boot", "member %u reports a revert that never happened",
           m->index + 1);
    sim_trace(m->sim, m->index, "sets its log aside", 0, 0);
    m->reverted = watch_of(m)->reverted = false;
    m->adopts = m->lost = true;
    m->lost_incarnation = m->incarnation;
    member_crash_now(m, DEATH_KILL);
}

bool revert_shields(struct sim_member *m, uint32_t from, struct bytes head)
{
    if (m->reverted)
        follow_reverted(m);
    if (!m->reverted || m->sim->options.revert == 0 || !m->image->refills)
        return false;
    return head.data[0] != MESSAGE_HANDSHAKE || !can_detect(m, from);
}

void revert_watch(struct sim_member *m)
{
    if (m->replica == NULL)
        return;
    if (m->reverted)
        follow_reverted(m);
    for (uint32_t i = 0; i < m->sim->options.members; i++) {
        const struct sim_member *other = &m->sim->members[i];
        if (other != m && (other->reverted || other->pool.image != NULL))
            note_sighting(m, other);
    }
}

bool revert_withholds(struct sim_member *m, uint32_t to)
{
    if (m->reverted)
        follow_reverted(m);
    if (!m->reverted || m->sim->options.revert == 0 || can_detect(m, to))
        return false;
    m->image->undetectable |= m->sim->nemesis.phase != PHASE_SAFETY;
    return true;
}

/* --- Random runs ----------------------------------------------------------------------------- */

static struct prng *prng_of(const struct sim_member *m)
{
    return &m->sim->streams[STREAM_REVERT];
}

void revert_on_boot(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (sim->options.revert > 0 && sim->nemesis.phase == PHASE_SAFETY && !m->early &&
        !member_lost(m) && draw_percent(prng_of(m), IMAGE_PERCENT))
        m->image_at = sim->now + draw_between(prng_of(m), 1, 2 * sim->options.election_ns);
}

static bool may_revert(const struct sim_member *m)
{
    const struct sim *sim = m->sim;
    const struct image *image = m->image;
    if (m->pool.image == NULL || m->replica->incarnation != image->incarnation ||
        image->needs_no_peer || !member_belongs(m) || m->successor != NULL ||
        !members_bootstrapped(sim) ||
        sim->now - image->taken_ns <=
            max_u64(sim->options.lease_ns, sim->options.lease_max_ns) * 9 / 8)
        return false;
    if (is_learner(m))
        return journal_last(m->replica->journal) > image->length;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if ((machines_voting(sim) >> i & 1) != 0 && can_detect(m, i))
            return members_may_lose(sim, m->index);
    }
    return false;
}

/* The network may come back later than the process, which meanwhile takes requests. */
static void revert(struct sim_member *m)
{
    struct sim *sim = m->sim;
    revert_to_image(m);
    if (draw_percent(prng_of(m), 50))
        return;
    uint64_t until = sim->now + draw_between(prng_of(m), 1, sim->options.election_ns);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (i != m->index)
            network_clog(sim, m->index, i, until);
    }
}

static void step(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (m->reverted && m->image->undetectable) {
        member_die(m, DEATH_KILL);
        m->reverted = false;
        member_wipe(m);
        member_boot_later(m, MS);
    }
    if (sim->nemesis.phase != PHASE_SAFETY || member_lost(m)) {
        m->image_at = 0;
        return;
    }
    if (m->state != MEMBER_UP || m->paused)
        return;
    if (m->image_at != 0 && sim->now >= m->image_at && revert_take_image(m))
        m->image_at = 0;
    else if (may_revert(m) && draw_chance(prng_of(m), sim->options.revert))
        revert(m);
}

static void tick(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    (void)argument;
    if (sim->nemesis.phase == PHASE_OVER)
        return;
    sim_at(sim, sim->now + TICK_NS, tick, sim, 0);
    for (uint32_t i = 0; i < sim->options.members; i++)
        step(&sim->members[i]);
}

void revert_start(struct sim *sim)
{
    if (sim->options.revert > 0)
        sim_at(sim, TICK_NS, tick, sim, 0);
}
