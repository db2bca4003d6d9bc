/*
 * A slow disk in the only quorum (SICK_SLOW_QUORUM). One voter's syncs outlast an election timeout,
 * and others are killed until every quorum needs it. The cluster must keep committing, and a leader
 * that survives must keep the leadership, because no other member could do better.
 */
#include "journal/log/log.h"
#include "replica/internal.h"
#include "replica/membership/membership.h"
#include "replica/recovery/state.h"
#include "sim/internal.h"

#define LENGTH_SYNCS 30
/* An election has three steps that need the slow disk, and each may find it busy. */
#define STALL_SYNCS 6

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_NEMESIS];
}

static struct sim_member *any_member(struct sim *sim)
{
    return &sim->members[prng_below(prng_of(sim), sim->options.members)];
}

/* The voters that remain when as many others as possible have failed, starting with `first`. */
static uint32_t survivors(struct sim *sim, uint32_t slow, uint32_t first)
{
    uint32_t left = machines_voting(sim) & machines_intact(sim);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        uint32_t index = (first + i) % sim->options.members;
        if (index != slow && forms_newest_quorum(sim, left & ~(1U << index)))
            left &= ~(1U << index);
    }
    return left;
}

bool sim_slow_quorum(const struct sim *sim)
{
    return sim_sick(sim) && sim->slow_quorum.slow != NULL;
}

bool slow_quorum_begin(struct sim *sim, struct sim_member *leader)
{
    struct slow_quorum *q = &sim->slow_quorum;
    struct sim_member *slow = draw_percent(prng_of(sim), 50) ? leader : any_member(sim);
    uint32_t left = survivors(sim, slow->index, leader->index);
    if (!forms_newest_quorum(sim, left) || forms_newest_quorum(sim, left & ~(1U << slow->index)))
        return false;
    /* A link that earlier faults have left dead would add its timeout to the stall. */
    if (slow->state == MEMBER_UP && handshake_missing(slow->replica) != 0)
        return false;
    uint64_t period = max_u64(sim->options.election_ns, SECONDS);
    slow->sickness = SICK_SLOW_DISK;
    slow->severity = draw_between(prng_of(sim), period * 5 / 4, 2 * period);
    *q = (struct slow_quorum){.slow = slow,
                              .survivors = left,
                              .era = sim->newest.number,
                              .fatals = sim->fatals,
                              .progress_ns = sim->now};
    sim->result->faults++;
    sim_trace(sim, slow->index, "slow quorum", left, slow->severity);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (((machines_voting(sim) & ~left) >> i & 1) != 0)
            member_die(&sim->members[i], DEATH_KILL);
    }
    /* Without a hint, it may notice its disk before the deaths. A rank, or a client's pending
     * request for a transfer, may move the leadership. */
    if ((left >> leader->index & 1) != 0 && sim->options.hints && sim->options.ranks == 0 &&
        handover_wake(leader->replica) == TIME_NEVER)
        q->leader = leader;
    return true;
}

/* Simulated segments are so small that a log often waits for the next. That takes three more syncs,
 * in turn with those of a snapshot and of trimming, so each of them counts as progress. */
static void note_segment_switch(struct sim *sim)
{
    struct slow_quorum *q = &sim->slow_quorum;
    const struct journal *journal = q->slow->replica != NULL ? q->slow->replica->journal : NULL;
    uint32_t step = journal != NULL && journal->waiting ? 1 + journal->spare.state : 0;
    if (step != q->switch_step && q->switch_step != 0)
        q->progress_ns = sim->now;
    q->switch_step = step;
}

/* A message that arrives after the hint makes a dead voter look alive until it times out. */
void slow_quorum_on_delivery(struct sim *sim, uint32_t from, uint32_t to)
{
    struct slow_quorum *q = &sim->slow_quorum;
    if (q->leader == &sim->members[to] && sim->members[from].state == MEMBER_DOWN &&
        !sim->links[to][from].up)
        q->leader = NULL;
}

/* A leader loses its quorum while a survivor that has changed its address is not connected, and
 * while the slow member does not vote, because it loads a snapshot in place of its state. */
static void note_absences(struct sim *sim)
{
    struct slow_quorum *q = &sim->slow_quorum;
    if (q->slow->replica != NULL && q->slow->replica->installing)
        q->leader = NULL;
    for (uint32_t i = 0; q->leader != NULL && i < sim->options.members; i++) {
        if ((q->survivors >> i & 1) != 0 && i != q->leader->index &&
            !(sim->links[i][q->leader->index].up && sim->links[q->leader->index][i].up))
            q->leader = NULL;
    }
}

uint64_t sim_slow_quorum_end(const struct sim *sim)
{
    return sim->slow_quorum.progress_ns;
}

enum sick_outcome slow_quorum_watch(struct sim *sim)
{
    struct slow_quorum *q = &sim->slow_quorum;
    struct sim_member *leader = sickness_leader(sim);
    uint64_t sync_ns = q->slow->severity + 10 * sim->options.disk_ns;
    /* A pending reconfiguration changes the quorums, or a member finds earlier damage and exits. */
    if (sim->newest.number != q->era || sim->fatals != q->fatals)
        return SICK_SERVED;
    if (leader != NULL && machine_slot(leader->replica->machine) != q->slot) {
        q->slot = machine_slot(leader->replica->machine);
        q->progress_ns = sim->now;
    }
    note_segment_switch(sim);
    note_absences(sim);
    /* A killed leader or owner of slots is not replaced while it may be applying a slow entry. */
    const struct replica *judge = leader != NULL ? leader->replica : q->slow->replica;
    if (judge != NULL && (leader == NULL || judge->ops->owner != NULL) &&
        engine_excused_silence(judge->engine) > 0)
        q->progress_ns = sim->now;
    if (leader != NULL)
        sickness_write(sim, leader);
    if (leader != NULL && q->leader != NULL && leader != q->leader)
        return SICK_UNSERVED;
    if (sim->now - q->progress_ns > 2 * sim->options.election_ns + STALL_SYNCS * sync_ns)
        return SICK_UNSERVED;
    return sim->now - sim->nemesis.since < LENGTH_SYNCS * sync_ns ? SICK_WAITING : SICK_SERVED;
}
