/* Peer addresses of the simulated machines, and questions to them (world_ops.ask).
 *
 * A machine listens at all of its ports until the log first gives its member a new address. From
 * then on it listens at the newest one alone, so a member that has missed the change must find it
 * by discovery. Every member has the current address of every machine as its seeds. */
#include "replica/internal.h"
#include "sim/internal.h"

struct question {
    struct sim *sim;
    uint32_t from;
    uint32_t to;
    uint32_t port;
    uint64_t incarnation;
    size_t size;
    uint8_t bytes[];
};

static void seed_set(struct sim *sim, uint32_t index, uint32_t port)
{
    struct text url = text_of(sim->members[index].url, sizeof sim->members[index].url);
    sim_url(index, port, &url);
    sim->seeds[index] = url.data;
}

void addresses_init(struct sim *sim, uint32_t index)
{
    sim->members[index].only_port = SIM_PORTS;
    seed_set(sim, index, 0);
}

uint32_t addresses_port(uint32_t index, struct bytes address)
{
    uint32_t port = 0;
    for (; port < SIM_PORTS; port++) {
        char buffer[SIM_URL_MAX];
        struct text url = text_of(buffer, sizeof buffer);
        sim_url(index, port, &url);
        if (bytes_is(address, url.data))
            break;
    }
    return port;
}

bool addresses_listens(const struct sim_member *m, uint32_t port)
{
    return port < SIM_PORTS && (m->only_port == SIM_PORTS || m->only_port == port);
}

void addresses_move(struct sim *sim, uint32_t index, uint32_t port)
{
    sim_trace(sim, index, "moves to port", port, 0);
    sim->members[index].only_port = port;
    seed_set(sim, index, port);
    network_peers_changed(sim, index);
}

/* The operator moves a machine as soon as any member has applied the change. */
void addresses_tick(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct replica *r =
            sim->members[i].state == MEMBER_UP ? sim->members[i].replica : NULL;
        if (r == NULL || machine_slot(r->machine) <= sim->addresses_slot)
            continue;
        sim->addresses_slot = machine_slot(r->machine);
        const struct configuration *configuration = &machine_era(r->machine)->configuration;
        for (uint32_t k = 0; k < configuration->count; k++) {
            uint32_t index = configuration->members[k].node - 1U;
            struct command_member known = members_known(r, &configuration->members[k]);
            uint32_t port = addresses_port(index, known.peer_urls[0]);
            if (port < SIM_PORTS && !bytes_is(known.peer_urls[0], sim->seeds[index]))
                addresses_move(sim, index, port);
        }
    }
}

static void question_arrives(void *owner, uint64_t argument)
{
    static uint8_t raw[IDENTITY_SIZE_MAX];
    struct question *q = owner;
    struct sim *sim = q->sim;
    struct sim_member *asker = &sim->members[q->from];
    struct sim_member *asked = &sim->members[q->to];
    struct buffer answer = buffer_over(raw, sizeof raw);
    char buffer[SIM_URL_MAX];
    struct text url = text_of(buffer, sizeof buffer);
    (void)argument;
    sim_url(q->to, q->port, &url);
    bool reached = asker->incarnation == q->incarnation && member_works(asker) &&
                   member_works(asked) && addresses_listens(asked, q->port) &&
                   !sim->links[q->from][q->to].cut && !sim->links[q->to][q->from].cut;
    bool own = identity_link(&asker->identity) == identity_link(&asked->identity);
    const struct world_events *events = &asked->world_events;
    if (reached && !events->on_question(events->owner, bytes_of(q->bytes, q->size), &answer))
        answer.size = 0;
    mem_free(&sim->pool.mem, q, sizeof *q + q->size);
    if (!reached || (!own && answer.size == 0))
        return;
    sim->running = asker;
    asker->world_events.on_answer(asker->world_events.owner, url.data,
                                  own ? asked->identity.self : NODE_NONE, buffer_bytes(&answer));
    sim->running = NULL;
    member_want_iteration(asker);
}

void addresses_ask(struct sim_member *m, const char *url, struct bytes question)
{
    struct sim *sim = m->sim;
    for (uint32_t to = 0; to < sim->options.members; to++) {
        uint32_t port = addresses_port(to, bytes_text(url));
        if (port == SIM_PORTS)
            continue;
        struct question *q = mem_alloc(&sim->pool.mem, sizeof *q + question.size);
        *q = (struct question){sim, m->index, to, port, m->incarnation, question.size};
        bytes_copy(q->bytes, question);
        uint64_t delay = regions_delay_ns(&sim->options, m->index, to) + sim->options.delay_ns;
        sim_at(sim, sim->now + 4 * delay, question_arrives, q, 0);
    }
}
