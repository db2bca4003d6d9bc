/*
 * The client loop of the workload: a client wakes, picks a member, sends a request, and waits for
 * the answer or a timeout. Also builds the requests for reconfigurations and leader transfers.
 *
 * Invariant: a client has at most one pending request. A cancelled request is never answered, so
 * its outcome stays unknown.
 */
#include "replica/internal.h"
#include "sim/draw.h"
#include "sim/lock/lock.h"
#include "sim/run.h"
#include "sim/workload_internal.h"

#define CLIENT_BITS 16
#define CALM_THINK_NS (30 * WORKLOAD_MS)
#define CALM_TIMEOUT_NS (1 * WORKLOAD_S)

const struct workload_part *const workload_parts[WORKLOAD_PARTS_MAX] = {
    &stream_part, &lock_part, &znode_part, &consul_workload};

static void client_wake(void *owner, uint64_t argument);

struct workload *workload_new(struct sim *sim, struct oracle *oracle)
{
    struct mem *mem = sim_mem(sim);
    struct workload *w = mem_zero(mem, sizeof *w);
    w->sim = sim;
    w->oracle = oracle;
    w->truth = oracle_truth(oracle);
    w->mem = mem;
    w->options = sim_options(sim);
    w->prng = sim_stream(sim, STREAM_WORKLOAD);
    w->history = history_new(mem);
    w->clients = mem_zero(mem, w->options->clients * sizeof *w->clients);
    w->ready = mem_zero(mem, sim_members(sim) * sizeof *w->ready);
    w->progress = mem_zero(mem, sim_members(sim) * sizeof *w->progress);
    arena_init(&w->arena, mem);
    arena_init(&w->scratch, mem);
    list_init(&w->asks);
    watches_init(w);
    w->truth->owner = w;
    w->truth->on_lease_ended = lease_on_ended;
    w->truth->on_lease_checkpoint = lease_on_checkpoint;
    return w;
}

static void ask_free(struct ask *ask)
{
    list_remove(&ask->link);
    ask->workload->asks_count--;
    mem_free(ask->workload->mem, ask, sizeof *ask);
}

void workload_free(struct workload *w)
{
    list_each (at, &w->asks)
        ask_free(container_of(at, struct ask, link));
    watches_release(w);
    history_free(w->history);
    arena_release(&w->arena);
    arena_release(&w->scratch);
    mem_free(w->mem, w->leases, w->leases_capacity * sizeof *w->leases);
    mem_free(w->mem, w->lost, w->lost_capacity * sizeof *w->lost);
    mem_free(w->mem, w->clients, w->options->clients * sizeof *w->clients);
    mem_free(w->mem, w->ready, sim_members(w->sim) * sizeof *w->ready);
    mem_free(w->mem, w->progress, sim_members(w->sim) * sizeof *w->progress);
    mem_free(w->mem, w, sizeof *w);
}

void workload_violation(struct workload *w, const char *oracle, const char *what,
                        const struct ask *ask, int64_t a, int64_t b)
{
    if (!sim_oracle_on(w->sim, oracle))
        return;
    if (ask == NULL)
        sim_violation(w->sim, oracle, "%s (%lld, %lld)", what, (long long)a, (long long)b);
    else
        sim_violation(w->sim, oracle, "%s (%lld, %lld), client %u at member %u", what, (long long)a,
                      (long long)b, ask->client, ask->index + 1);
}

bool workload_up(struct workload *w, uint32_t index)
{
    return sim_replica(w->sim, index) != NULL;
}

struct store *workload_store(struct workload *w, uint32_t index)
{
    return machine_store(replica_machine(sim_replica(w->sim, index)));
}

/* --- Clients --------------------------------------------------------------------------------- */

static void client_later(struct workload *w, uint32_t client, uint64_t pause)
{
    if (w->clients[client].planned)
        return; /* its request was refused at once, which scheduled the wake-up */
    w->clients[client].planned = true;
    sim_at(w->sim, sim_now(w->sim) + pause, client_wake, w, client);
}

static uint64_t client_pause(struct workload *w, uint32_t client)
{
    struct client *c = &w->clients[client];
    uint64_t wake_at = c->wake_at;
    c->wake_at = 0;
    if (wake_at > sim_now(w->sim))
        return wake_at - sim_now(w->sim);
    uint64_t think = w->options->think_ns;
    if (w->calm && think < CALM_THINK_NS)
        think = CALM_THINK_NS;
    if (w->calm && think > 10 * CALM_THINK_NS)
        think = 10 * CALM_THINK_NS;
    return draw_exponential(w->prng, think + 1);
}

/* Whether clients may use this member. After the safety phase they avoid paused members. */
static bool member_usable(struct workload *w, uint32_t index)
{
    /* After the safety phase, clients also avoid a removed member that keeps running. */
    if (w->calm && w->options->rejoin && !sim_belongs(w->sim, index))
        return false;
    return workload_up(w, index) && !(w->calm && sim_paused(w->sim, index));
}

/* Usually the same member as last time, unless that is down. After the safety phase, members are
 * used round-robin, so that each can show progress. */
static uint32_t client_member(struct workload *w, uint32_t client)
{
    uint32_t members = sim_members(w->sim);
    uint32_t index = w->clients[client].index;
    uint32_t moves = w->clients[client].holder ? 3 : 10; /* percent */
    if (w->calm) {
        index = w->rotate++ % members;
    } else if (!workload_up(w, index) || draw_percent(w->prng, moves)) {
        index = (uint32_t)prng_below(w->prng, members);
    }
    for (uint32_t i = 0; i < members && !member_usable(w, index); i++)
        index = (index + 1) % members;
    w->clients[client].index = index;
    return member_usable(w, index) ? index : NOWHERE;
}

static void client_wake(void *owner, uint64_t argument)
{
    struct workload *w = owner;
    uint32_t client = (uint32_t)argument;
    struct client *c = &w->clients[client];
    c->planned = false;
    if (w->stopped || c->ask != NULL || sim_violated(w->sim))
        return;
    if (!w->calm && w->issued >= w->options->operations) {
        c->sleeping = true;
        return;
    }
    uint32_t index = client_member(w, client);
    if (index != NOWHERE) {
        w->issued++;
        ask_something(w, client, index);
    }
    if (c->ask == NULL)
        client_later(w, client, client_pause(w, client));
}

/* --- Requests -------------------------------------------------------------------------------- */

struct ask *ask_new(struct workload *w, enum ask_kind kind, uint32_t client, uint32_t index)
{
    struct ask *ask = mem_zero(w->mem, sizeof *ask);
    ask->workload = w;
    ask->kind = kind;
    ask->client = client;
    ask->index = index;
    ask->number = ++w->ask_next;
    ask->call_ns = sim_now(w->sim);
    ask->complete = w->oracle->complete;
    ask->revision = w->truth->revision;
    list_push(&w->asks, &ask->link);
    w->asks_count++;
    w->clients[client].ask = ask;
    return ask;
}

void ask_end(struct ask *ask)
{
    struct workload *w = ask->workload;
    uint32_t client = ask->client;
    if (w->options->prefixed != 0 && !w->stopped && ask->kind != ASK_READ && ask->kind != ASK_STALE)
        sim_at(w->sim, sim_now(w->sim), prefixes_probe, w, 0);
    w->clients[client].ask = NULL;
    ask_free(ask);
    if (!w->stopped)
        client_later(w, client, client_pause(w, client));
}

/* Abandons a request that will get no answer. */
static void ask_give_up(struct ask *ask)
{
    struct workload *w = ask->workload;
    if (!ask->waiting)
        replica_cancel(&ask->request);
    else if (ask->recorded)
        history_failed(w->history, ask->history, ++w->clock);
    if (!ask->waiting)
        answer_lost(ask);
    w->counts.unknown++;
    sim_trace(w->sim, ask->index, "unanswered", ask->client, ask->number);
    ask_end(ask);
}

static void on_timeout(void *owner, uint64_t argument)
{
    struct workload *w = owner;
    struct ask *ask = w->clients[argument & ((1u << CLIENT_BITS) - 1)].ask;
    if (ask != NULL && ask->number == argument >> CLIENT_BITS)
        ask_give_up(ask);
}

static void ask_transfer(struct ask *ask)
{
    struct workload *w = ask->workload;
    struct replica *replica = sim_replica(w->sim, ask->index);
    struct replica_status status;
    replica_status(replica, &status);
    uint64_t to = status.member;
    if (status.peers_count > 0)
        to = status.peers[prng_below(w->prng, status.peers_count)].id;
    request_init(&ask->request, on_other);
    replica_transfer(replica, &ask->request, to);
}

/* Usually a majority, because members can change only under majority quorums; but another kind
 * until the quorums have changed once. Some draws are unsafe, and must be refused. */
static void draw_quorums(struct workload *w, const struct replica_agreement *now, struct text *text)
{
    struct prng *prng = w->prng;
    bool others = (sim_unchanged(w->sim) & CHANGE_QUORUMS) != 0;
    uint64_t kind = draw_between(prng, others ? 60 : 0, 99);
    if (kind < 60) {
        text_add(text, "majority");
    } else if (kind < 80) {
        text_add(text, "q1=");
        text_u64(text, 1 + prng_below(prng, now->voters));
        text_add(text, " q2=");
        text_u64(text, 1 + prng_below(prng, now->voters));
    } else if (kind < 90) {
        text_add(text, "groups");
        for (uint32_t i = 0; i < now->voters; i++) {
            text_add(text, i > 0 && draw_percent(prng, 60) ? "+" : " ");
            text_add(text, now->names[i]);
        }
    } else {
        text_add(text, "weights");
        for (uint32_t i = 0; i < now->voters; i++) {
            text_add(text, " ");
            text_add(text, now->names[i]);
            text_add(text, "=");
            text_u64(text, 1 + prng_below(prng, 3));
        }
    }
}

static void ask_era(struct ask *ask)
{
    struct replica *replica = sim_replica(ask->workload->sim, ask->index);
    struct prng *prng = ask->workload->prng;
    char storage[2][1024];
    struct text quorums = text_of(storage[0], sizeof storage[0]);
    struct text why = text_of(storage[1], sizeof storage[1]);
    struct replica_agreement now;
    uint32_t count = 0;
    while (engines_all[count] != NULL)
        count++;
    replica_agreement(replica, &now);
    if (draw_percent(prng, 50))
        draw_quorums(ask->workload, &now, &quorums);
    struct replica_change change = {.engine = engines_all[prng_below(prng, count)]->name,
                                    .quorums = storage[0]};
    change.acks =
        draw_chance(prng, ask->workload->options->direct_acks) ? ACKS_DIRECT : ACKS_LEADER;
    if (change.acks == ACKS_DIRECT)
        change.engine = engine_multipaxos.name;
    change.finishes_upgrade = ask->workload->options->old > 0 && draw_percent(prng, 30);
    if (ask->workload->options->ranks != 0) {
        const struct configuration *configuration =
            &machine_era(replica_machine(replica))->configuration;
        change.member = configuration->members[prng_below(prng, configuration->count)].id;
        change.rank = (uint8_t)prng_below(prng, 3);
    }
    request_init(&ask->request, on_other);
    if (!replica_change(replica, &ask->request, &change, &why))
        on_other(&ask->request, STATUS_OK, NULL); /* a refusal is an answer */
}

/* Adds the next spare machine, or promotes, readdresses or removes a member. */
static void ask_member(struct ask *ask)
{
    struct workload *w = ask->workload;
    struct replica *replica = sim_replica(w->sim, ask->index);
    const struct era *era = machine_era(replica_machine(replica));
    const struct configuration *configuration = &era->configuration;
    uint64_t what = prng_below(w->prng, 100);
    uint64_t whom = prng_below(w->prng, configuration->count);
    bool joins = what < 45 && era->node_last < sim_members(w->sim);
    bool moves = !joins && (what < 45 || what >= 80);
    char storage[32];
    struct text url = text_of(storage, sizeof storage);
    sim_url(joins ? era->node_last : configuration->members[whom].node - 1u,
            moves ? (uint32_t)prng_below(w->prng, SIM_PORTS) : 0, &url);
    const char *reused = joins ? sim_removed_url(w->sim) : NULL;
    struct bytes urls[] = {bytes_of(url.data, url.size), bytes_text(reused != NULL ? reused : "")};
    struct member_change change = {.id = joins ? 0 : configuration->members[whom].id,
                                   .peer_urls = urls,
                                   .peer_urls_count = reused != NULL ? 2 : 1};
    if (joins)
        change.verb = what < 33 ? MEMBER_ADD : MEMBER_ADD_LEARNER;
    else if (moves)
        change.verb = MEMBER_UPDATE;
    else
        change.verb = what % 2 == 0 ? MEMBER_PROMOTE : MEMBER_REMOVE;
    request_init(&ask->request, on_other);
    replica_change_member(replica, &ask->request, &change);
}

static void ask_hand_over(struct ask *ask)
{
    struct replica *replica = sim_replica(ask->workload->sim, ask->index);
    ask->waiting = false;
    switch (ask->kind) {
    case ASK_WRITE:
    case ASK_COMPACT:
    case ASK_ALARM:
    case ASK_USERS:
        request_init(&ask->request, on_written);
        ask->request.sender = (struct sender){ask->client % 2, (uint64_t)ask->client + 1};
        replica_submit(replica, &ask->request, &ask->command);
        break;
    case ASK_STALE:
        request_init(&ask->request, on_stale_read);
        replica_read_recent(replica, &ask->request);
        break;
    case ASK_READ:
    case ASK_TXN_READ:
        request_init(&ask->request, ask->kind == ASK_READ ? on_read : on_txn_read);
        ask->covered = ask->kind == ASK_READ ? replica_covers_query(replica, &ask->command.range)
                                             : replica_covers_txn(replica, &ask->command.txn);
        (ask->covered ? replica_read_covered : replica_read)(replica, &ask->request);
        break;
    case ASK_GRANT:
    case ASK_REVOKE:
    case ASK_RENEW:
    case ASK_QUERY:
        lease_submit(ask);
        break;
    case ASK_ERA:
        ask_era(ask);
        break;
    case ASK_MEMBER:
        ask_member(ask);
        break;
    case ASK_TRANSFER:
    case ASK_KINDS:
        ask_transfer(ask);
        break;
    }
}

void ask_submit(struct ask *ask)
{
    struct workload *w = ask->workload;
    struct client *client = &w->clients[ask->client];
    uint64_t number = ask->number;
    uint64_t timeout = w->options->timeout_ns;
    if (w->calm && timeout > w->options->election_ns + CALM_TIMEOUT_NS)
        timeout = w->options->election_ns + CALM_TIMEOUT_NS;
    /* Clients back off. Otherwise their retries alone could keep a slow leader's queue longer than
     * their timeout. */
    if (w->calm)
        timeout += (sim_now(w->sim) - w->calm_ns) / (20 * SECOND) * SECOND;
    sim_trace(w->sim, ask->index, "ask", ask->client, ask->number);
    /* With slow disks, eras can change so quickly that no lessor has time to answer. */
    bool of_lessor = ask->kind == ASK_RENEW || ask->kind == ASK_QUERY;
    bool due = !of_lessor || ask->call_ns > w->truth->lessor_ns + 2 * SECOND;
    due &= !sim_slow_quorum(w->sim); /* a commit may then outlast the timeout */
    w->asked[ask->kind] += due && w->calm && w->progress[ask->index] > w->calm_ns;
    sim_at(w->sim, ask->call_ns + timeout, on_timeout, w, number << CLIENT_BITS | ask->client);
    ask->waiting = sim_paused(w->sim, ask->index);
    if (ask->waiting)
        return;
    ask->submitting = true;
    ask_hand_over(ask);
    /* The request has been freed if it failed at once. */
    if (client->ask != NULL && client->ask->number == number)
        client->ask->submitting = false;
}

/* --- Lifecycle ------------------------------------------------------------------------------- */

void workload_start(struct workload *w)
{
    ensure(!w->started && w->options->clients < 1u << CLIENT_BITS);
    w->started = true;
    for (uint32_t i = 0; i < w->options->clients; i++) {
        w->clients[i].index = (uint32_t)prng_below(w->prng, sim_members(w->sim));
        w->clients[i].holder = w->options->weight_lease > 0 && i % 4 == 2;
        client_later(w, i, client_pause(w, i));
    }
    watches_start(w);
    for (uint32_t i = 0; i < WORKLOAD_PARTS_MAX; i++) {
        w->parts[i] = workload_parts[i]->start(w);
    }
}

void workload_member_up(struct workload *w, uint32_t index)
{
    oracle_member_up(w->oracle, index);
}

void workload_member_down(struct workload *w, uint32_t index)
{
    watches_member_down(w, index);
    prefixes_cancel(w, index);
    for (uint32_t i = 0; i < WORKLOAD_PARTS_MAX; i++) {
        if (w->parts[i] != NULL)
            workload_parts[i]->member_down(w->parts[i], index);
    }
    list_each (at, &w->asks) {
        struct ask *ask = container_of(at, struct ask, link);
        if (ask->index == index)
            ask_give_up(ask);
    }
}

void workload_iteration(struct workload *w, uint32_t index)
{
    for (uint32_t i = 0; w->asks_count > 0 && i < w->options->clients; i++) {
        struct ask *ask = w->clients[i].ask;
        if (ask != NULL && ask->waiting && ask->index == index)
            ask_hand_over(ask);
    }
    watches_iteration(w, index);
    for (uint32_t i = 0; i < WORKLOAD_PARTS_MAX; i++) {
        if (w->parts[i] != NULL)
            workload_parts[i]->iteration(w->parts[i], index);
    }
}

void workload_calm(struct workload *w)
{
    w->calm = true;
    w->calm_ns = sim_now(w->sim);
    for (uint32_t i = 0; i < w->options->clients; i++) {
        if (w->clients[i].sleeping)
            client_later(w, i, client_pause(w, i));
        w->clients[i].sleeping = false;
    }
}

void workload_stop(struct workload *w)
{
    w->stopped = true;
    for (uint32_t i = 0; i < sim_members(w->sim); i++)
        prefixes_cancel(w, i);
}

/* Waits for leases that have yet to expire. lease_judge() reports those that are overdue. */
bool workload_quiet(const struct workload *w)
{
    if (w->asks_count > 0)
        return false;
    for (uint32_t i = 0; i < WORKLOAD_PARTS_MAX; i++) {
        if (w->parts[i] != NULL && !workload_parts[i]->quiet(w->parts[i]))
            return false;
    }
    for (uint32_t i = 0; w->truth->leases_live > 0 && i < w->truth->leases_count; i++) {
        const struct truth_lease *lease = w->truth->leases[i];
        if (lease->slot_ended == 0 && w->calm && !lease_overdue(w, lease))
            return false;
    }
    return true;
}

bool workload_progressed(const struct workload *w, uint32_t index, uint64_t since)
{
    return w->progress[index] > since;
}

void workload_counts(const struct workload *w, struct workload_counts *ret_counts)
{
    *ret_counts = w->counts;
}
