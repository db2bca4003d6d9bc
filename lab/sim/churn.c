/*
 * Membership of the simulated cluster, according to the newest era (configuration) that any member
 * has entered. Machines beyond the initial members are spare. Each joins once, after the log has
 * added a member for it.
 *
 * Invariant: the member on the machine at index i has node number i + 1.
 */
#include "replica/internal.h"
#include "sim/internal.h"

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_PROCESS];
}

uint32_t sim_initial_members(const struct sim *sim)
{
    uint32_t founders = sim->options.founders;
    return founders == 0 || founders > sim->options.members ? sim->options.members : founders;
}

void churn_init(struct sim *sim)
{
    sim->newest = identity_era(&sim->members[0].identity);
    sim->before = sim->newest.configuration;
}

/* Whether two configurations of the same members have the same quorums. */
static bool quorums_alike(const struct configuration *a, const struct configuration *b)
{
    for (member_set set = 0; set >> a->count == 0; set++) {
        if (quorum_phase1(&a->quorums, set) != quorum_phase1(&b->quorums, set) ||
            quorum_phase2(&a->quorums, set) != quorum_phase2(&b->quorums, set))
            return false;
    }
    return true;
}

static uint32_t changes_between(const struct era *from, const struct era *to)
{
    const struct configuration *a = &from->configuration;
    const struct configuration *b = &to->configuration;
    uint32_t changes = from->engine != to->engine ? CHANGE_ENGINE : 0;
    if (a->count != b->count || configuration_voters(a) != configuration_voters(b))
        changes |= CHANGE_MEMBERS;
    else if (!quorums_alike(a, b))
        changes |= CHANGE_QUORUMS;
    return changes;
}

void churn_on_era(struct sim *sim, const struct era *era)
{
    if (era->number <= sim->newest.number)
        return;
    sim->result->changes |= changes_between(&sim->newest, era);
    sim->before = sim->newest.configuration;
    sim->newest = *era;
}

uint32_t sim_unchanged(const struct sim *sim)
{
    member_set voters = configuration_voters(&sim->newest.configuration);
    uint32_t possible = CHANGE_ENGINE | CHANGE_ADDRESS;
    possible |= (voters & (voters - 1)) != 0 ? CHANGE_QUORUMS : 0; /* two or more */
    possible |= sim->options.members > 1 ? CHANGE_MEMBERS : 0;
    return possible & ~sim->result->changes;
}

/* Converts a set of machines to a set of indexes in a configuration. */
static member_set indexes_of(const struct configuration *configuration, uint32_t machines)
{
    member_set set = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        set |= (member_set)(machines >> (configuration->members[i].node - 1) & 1) << i;
    return set;
}

static bool decide(const struct configuration *configuration, uint32_t machines)
{
    member_set set = indexes_of(configuration, machines);
    return quorum_phase1(&configuration->quorums, set) &&
           quorum_phase2(&configuration->quorums, set);
}

bool member_decides_alone(const struct sim_member *m, const struct era *era)
{
    return decide(&era->configuration, 1u << m->index);
}

/* Until a new era has an entry, it needs the quorums of the old one as well. */
bool forms_quorum(const struct sim *sim, uint32_t machines)
{
    return decide(&sim->newest.configuration, machines) && decide(&sim->before, machines);
}

bool forms_newest_quorum(const struct sim *sim, uint32_t machines)
{
    return decide(&sim->newest.configuration, machines);
}

bool can_recover_votes(const struct sim *sim, uint32_t machines)
{
    const struct configuration *configuration = &sim->newest.configuration;
    return quorum_intersects_in(&configuration->quorums, configuration->count,
                                indexes_of(configuration, machines));
}

uint32_t machines_voting(const struct sim *sim)
{
    const struct configuration *configuration = &sim->newest.configuration;
    member_set voters = configuration_voters(configuration);
    uint32_t machines = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        machines |= (uint32_t)(voters >> i & 1) << (configuration->members[i].node - 1);
    return machines;
}

bool member_belongs(const struct sim_member *m)
{
    return configuration_index(&m->sim->newest.configuration, (uint16_t)(m->index + 1)) >= 0;
}

void sim_url(uint32_t index, uint32_t port, struct text *text)
{
    text_add(text, "http://m");
    text_u64(text, index + 1);
    text_add(text, ":");
    text_u64(text, port);
}

/* Asks `other` for the identity of the member that has one of this machine's addresses. */
static bool introduced(const struct sim_member *m, const struct sim_member *other,
                       struct identity *ret_found)
{
    for (uint32_t port = 0; port < SIM_PORTS; port++) {
        char storage[32];
        struct text url = text_of(storage, sizeof storage);
        sim_url(m->index, port, &url);
        if (replica_introduce(other->replica, bytes_of(url.data, url.size), ret_found) == STATUS_OK)
            return true;
    }
    return false;
}

/* Faults ended so long ago that an operator would have read the members' logs and intervened. */
static bool stuck(const struct sim *sim)
{
    return sim->nemesis.phase > PHASE_SAFETY && sim->now - sim->nemesis.since > 30 * SECONDS;
}

static bool current(const struct sim_member *m)
{
    return member_belongs(m) && m->replica->era.number == m->sim->newest.number;
}

/* Joins a spare machine, like `synod serve --initial-cluster-state existing`. */
static void admit(struct sim *sim, struct sim_member *m)
{
    static struct identity found;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *other = &sim->members[i];
        /* A member that waits for its bootstrap does not answer: see join_on_question. */
        if (!member_works(other) || other->early || other->erased.active ||
            (stuck(sim) && !current(other)) || !introduced(m, other, &found))
            continue;
        if (rejoin_awaits_disk(m, &found))
            return;
        m->identity = found;
        m->identity.disk = prng_next(prng_of(sim)) | 1;
        m->spare = false;
        sim_trace(sim, m->index, "joins", i + 1, 0);
        member_boot_later(m, draw_between(prng_of(sim), 1, 500 * MS));
        return;
    }
}

void churn_tick(struct sim *sim)
{
    if (sim->options.rejoin)
        rejoin_tick(sim);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        struct sim_member *m = &sim->members[i];
        if (m->spare && member_belongs(m))
            admit(sim, m);
        if (m->left && m->state == MEMBER_UP)
            member_stop(m);
        /* The supervisor of an erased member restarts it, until an operator reads the message. */
        bool unattended = m->erased.active && sim->nemesis.phase == PHASE_SAFETY;
        if (sim->newest.number > 1 && m->told_to_join && !unattended) {
            m->erased = (struct erased){0};
            m->told_to_join = false;
            member_die(m, DEATH_KILL);
            disk_wipe(&m->disk);
            m->initialized = false;
            m->spare = true;
        }
    }
}

void churn_judge(struct sim *sim)
{
    const struct sim_member *dialled[SIM_MEMBERS_MAX] = {0}; /* the first to dial each peer */
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        for (uint32_t peer = 0; peer < sim->options.members; peer++) {
            if (peer == i || m->state != MEMBER_UP || !member_belongs(m) ||
                !member_belongs(&sim->members[peer]))
                continue;
            if (dialled[peer] == NULL)
                dialled[peer] = m;
            if (m->dials[peer] != dialled[peer]->dials[peer])
                sim_violation(sim, "links", "member %u looks for m%u at port %u, member %u at %u",
                              i + 1, peer + 1, m->dials[peer], dialled[peer]->index + 1,
                              dialled[peer]->dials[peer]);
        }
    }
}
