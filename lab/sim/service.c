/*
 * When clients could renew, for the oracles of leases and sessions. A lease can be renewed while a
 * running leader exchanges messages with a quorum. A session also needs that leader to commit. The
 * rest of the time is an outage, except for its first two election timeouts, which members may need
 * to notice it.
 *
 * Invariant: this relies on the simulated network, and not on what members believe about their
 * peers. In doubt it counts time as service, so an outage is never too long.
 */
#include "replica/internal.h"
#include "sim/internal.h"
#include "sim/oracle_internal.h"

#define ALLOWED_TIMEOUTS 2
#define CHECKS_PER_TIMEOUT 20

void service_on_delivery(struct sim *sim, uint32_t from, uint32_t to)
{
    if (!sim->links[to][from].cut)
        sim->links[from][to].contact_ns = sim->now;
}

void service_on_input(struct sim_member *m, const struct input *input)
{
    if (input->kind == INPUT_PROPOSE && m->proposed_ns == 0)
        m->proposed_ns = m->sim->now;
}

/* The bytes of a message on a slow link count while they arrive. */
static uint64_t contact_with(const struct sim_member *m, uint32_t peer)
{
    const struct sim *sim = m->sim;
    const struct link *link = &sim->links[peer][m->index];
    return peer == m->index ? sim->now
                            : max_u64(link->contact_ns, min_u64(link->busy_until, sim->now));
}

static uint64_t quorum_contact(const struct sim_member *m)
{
    const struct configuration *configuration = &m->replica->era.configuration;
    uint64_t contacts[MEMBERS_MAX];
    uint64_t latest = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        contacts[i] = contact_with(m, configuration->members[i].node - 1U);
    for (uint32_t i = 0; i < configuration->count; i++) {
        member_set since = 0;
        for (uint32_t k = 0; k < configuration->count; k++)
            since |= (member_set)(contacts[k] >= contacts[i]) << k;
        if (contacts[i] > latest && quorum_phase2(&configuration->quorums, since))
            latest = contacts[i];
    }
    return latest;
}

static void note_served(struct sim *sim, struct service_log *log, uint64_t served_ns)
{
    uint64_t until = served_ns + ALLOWED_TIMEOUTS * sim->options.election_ns;
    if (until <= max_u64(log->until_ns, sim->now))
        return;
    if (log->until_ns < sim->now) {
        log->outages = sim_grow(sim_mem(sim), log->outages, &log->capacity, log->count + 1,
                                sizeof *log->outages);
        log->outages[log->count++] = (struct span){log->until_ns, sim->now};
    }
    log->until_ns = until;
}

void service_watch(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (m->replica == NULL || replica_coordinator(m->replica) != m->index + 1) {
        m->proposed_ns = 0;
        return;
    }
    if (m->proposed_ns == 0 && journal_low_on_space(m->replica->journal))
        m->proposed_ns = sim->now; /* it drops the writes of other members */
    uint64_t timeout = sim->options.election_ns;
    if (sim->now + ALLOWED_TIMEOUTS * timeout <
        sim->service[RENEWAL_OF_SESSION].until_ns + timeout / CHECKS_PER_TIMEOUT)
        return;
    uint64_t contact = quorum_contact(m);
    note_served(sim, &sim->service[RENEWAL_OF_LEASE], contact);
    note_served(sim, &sim->service[RENEWAL_OF_SESSION],
                m->proposed_ns != 0 ? min_u64(contact, m->proposed_ns) : contact);
}

static uint64_t overlap(struct span a, struct span b)
{
    uint64_t from = max_u64(a.from_ns, b.from_ns);
    return max_u64(min_u64(a.to_ns, b.to_ns), from) - from;
}

uint64_t sim_ended_early(const struct sim *sim, enum renewal renewal, uint64_t promised_ns,
                         uint64_t lifetime_ns, uint64_t ended_ns)
{
    const struct service_log *log = &sim->service[renewal];
    struct span life = {promised_ns - min_u64(promised_ns, lifetime_ns), ended_ns};
    if (promised_ns == 0)
        return 0;
    uint64_t due = promised_ns + overlap(life, (struct span){log->until_ns, TIME_NEVER});
    for (uint32_t i = 0; i < log->count; i++)
        due += overlap(life, log->outages[i]);
    return due - min_u64(due, ended_ns);
}
