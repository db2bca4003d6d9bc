/* Consul's clients. Each has a session that it renews until it falls silent, sends one command at a
 * time to any member, and keeps a few blocking queries open. Members send heartbeats until the
 * clients stop. Then every timer must run out, so all sessions with a TTL must end. */
#include "service/consul/local/internal.h"
#include "sim/consul/oracle.h"
#include "sim/consul/requests.h"
#include "sim/draw.h"
#include "sim/workload_internal.h"

#define DRAW_STREAM 52u
#define COMMANDS_MAX 500u /* in a run; then they only renew */
#define QUERIES 3u        /* of each client */

/* A pending request. */
struct call {
    struct request request;
    struct consul_clients *all;
    uint32_t index; /* NOWHERE: none is pending */
};

struct watch_call {
    struct call call;
    struct consul_query query;
};

struct consul_client {
    struct call call;
    enum command_kind kind;
    uint64_t command; /* its hash */
    uint64_t sent_ns;
    uint64_t sent_slot;
    uint32_t session; /* 0: none */
    bool created;     /* the session's creation was acknowledged */
    uint64_t renew_ns;
    struct watch_call watches[QUERIES];
};

struct consul_clients {
    struct workload *w;
    struct consul_model *model;
    struct prng prng;
    struct consul_client *clients;
    uint64_t announced[SIM_MEMBERS_MAX]; /* each member's announced incarnation, plus 1 */
    uint32_t sessions;
    uint32_t commands;
    uint32_t busy; /* clients that have not left */
};

/* Picks a member for the call. NULL if that one is down or paused. */
static struct replica *call_begin(struct call *call, request_done_fn done)
{
    struct sim *sim = call->all->w->sim;
    uint32_t index = (uint32_t)prng_below(&call->all->prng, sim_members(sim));
    struct replica *replica = sim_paused(sim, index) ? NULL : sim_replica(sim, index);
    if (replica != NULL && replica_installing(replica))
        replica = NULL; /* the front end refuses the call */
    if (replica != NULL)
        call->index = index;
    request_init(&call->request, done);
    return replica;
}

static void call_cancel(struct call *call)
{
    if (call->index != NOWHERE)
        replica_cancel(&call->request);
    call->index = NOWHERE;
}

/* --- Commands --------------------------------------------------------------------------------- */

static void on_result(struct request *request, enum status status, const struct result *result)
{
    struct consul_client *c = container_of(request, struct consul_client, call.request);
    struct consul_clients *all = c->call.all;
    sim_trace(all->w->sim, c->call.index, "consul answer", c->kind, status);
    c->call.index = NOWHERE;
    if (status != STATUS_OK)
        return;
    all->w->counts.consul_answers++;
    consul_oracle_result(all->model, c->command, c->sent_slot, result);
    if (c->kind == COMMAND_CONSUL_SESSION_DESTROY || result->refusal == REFUSAL_CONSUL_NO_SESSION) {
        c->created = false;
    } else if (result->refusal == REFUSAL_NONE && (c->kind == COMMAND_CONSUL_SESSION_CREATE ||
                                                   c->kind == COMMAND_CONSUL_SESSION_RENEW)) {
        uint64_t lifetime_ms = all->model->sessions[c->session].lifetime_ms;
        consul_promise(all->model, c->session, c->sent_ns);
        c->created = true;
        /* One renewal in five is sent at about the time when the session ends. */
        uint64_t percent = draw_percent(&all->prng, 80) ? 40 : draw_between(&all->prng, 85, 130);
        c->renew_ns =
            c->sent_ns + (lifetime_ms > 0 ? lifetime_ms : 1000) * WORKLOAD_MS / 100 * percent;
    }
}

/* False if the client has nothing to send. */
static bool next_command(struct consul_client *c, struct consul_request *r,
                         struct command *ret_command)
{
    struct consul_clients *all = c->call.all;
    uint64_t now = sim_now(all->w->sim);
    if (!c->created && all->sessions + 1 < PLAIN_SESSIONS && draw_percent(&all->prng, 50)) {
        r->session = c->session = ++all->sessions;
        *ret_command = consul_draw_session(r, COMMAND_CONSUL_SESSION_CREATE);
    } else if (c->created && now >= c->renew_ns) {
        *ret_command = consul_draw_session(r, COMMAND_CONSUL_SESSION_RENEW);
    } else if (c->created && draw_percent(&all->prng, 3)) {
        struct model_session *session = &all->model->sessions[c->session];
        session->destroy_ns = session->destroy_ns != 0 ? session->destroy_ns : now;
        *ret_command = consul_draw_session(r, COMMAND_CONSUL_SESSION_DESTROY);
    } else if (all->commands < COMMANDS_MAX) {
        all->commands += all->w->truth->cluster_version >= CLUSTER_VERSION_FLOOR;
        *ret_command = consul_draw_command(r);
    } else {
        return false;
    }
    return true;
}

static void send_command(struct consul_client *c)
{
    struct consul_clients *all = c->call.all;
    struct workload *w = all->w;
    struct command command;
    struct consul_request r = {.prng = &all->prng,
                               .model = all->model,
                               .replica = call_begin(&c->call, on_result),
                               .session = c->session,
                               .slack_ms =
                                   5 * (w->options->delay_ns + w->options->disk_ns) / WORKLOAD_MS};
    if (r.replica == NULL || !next_command(c, &r, &command)) {
        c->call.index = NOWHERE;
        return;
    }
    c->kind = command.kind;
    c->command = consul_command_hash(w->mem, &command);
    c->sent_ns = sim_now(w->sim);
    c->sent_slot = w->truth->slot;
    replica_submit(r.replica, &c->call.request, &command);
}

/* --- Blocking queries ------------------------------------------------------------------------- */

static void on_woken(struct request *request, enum status status, const struct result *result)
{
    struct watch_call *watch = container_of(request, struct watch_call, call.request);
    struct workload *w = watch->call.all->w;
    uint32_t index = watch->call.index;
    (void)result;
    sim_trace(w->sim, index, "consul woken", watch->query.view, status);
    watch->call.index = NOWHERE;
    if (status != STATUS_OK)
        return;
    w->counts.consul_queries++;
    consul_query_end(watch->call.all->model, sim_replica(w->sim, index), &watch->query);
}

static void send_query(struct watch_call *watch)
{
    struct consul_clients *all = watch->call.all;
    struct replica *replica = call_begin(&watch->call, on_woken);
    if (replica == NULL)
        return;
    uint32_t view = (uint32_t)prng_below(&all->prng, VIEWS);
    uint64_t wait_ns = draw_logarithmic(&all->prng, 100 * WORKLOAD_MS, 3 * WORKLOAD_S);
    watch->query = consul_query_begin(all->model, replica, view, wait_ns);
    consul_wait(replica, &watch->call.request, &watch->query.wait);
}

/* --- The part --------------------------------------------------------------------------------- */

static void wake(void *owner, uint64_t argument)
{
    struct consul_client *c = owner;
    struct consul_clients *all = c->call.all;
    struct workload *w = all->w;
    bool leaves = w->stopped || sim_violated(w->sim);
    (void)argument;
    if (leaves || sim_now(w->sim) - c->sent_ns > w->options->timeout_ns)
        call_cancel(&c->call);
    for (struct watch_call *watch = c->watches; watch < c->watches + QUERIES; watch++) {
        if (leaves || draw_percent(&all->prng, 2))
            call_cancel(&watch->call);
        else if (watch->call.index == NOWHERE)
            send_query(watch);
    }
    if (leaves) {
        all->busy--;
        return;
    }
    if (c->call.index == NOWHERE)
        send_command(c);
    uint64_t most_ns = draw_percent(&all->prng, 2) ? 2 * WORKLOAD_S : 120 * WORKLOAD_MS;
    sim_at(w->sim, sim_now(w->sim) + draw_between(&all->prng, 1, most_ns), wake, c, 0);
}

static void *start(struct workload *w)
{
    const struct sim_options *o = w->options;
    if (o->consul_clients == 0)
        return NULL;
    struct consul_clients *all = mem_alloc(w->mem, sizeof *all);
    *all = (struct consul_clients){.w = w,
                                   .model = consul_model_new(w->truth, w->sim),
                                   .prng = draw_stream(o->seed, DRAW_STREAM),
                                   .busy = o->consul_clients};
    all->clients = mem_zero(w->mem, o->consul_clients * sizeof *all->clients);
    for (struct consul_client *c = all->clients; c < all->clients + o->consul_clients; c++) {
        c->call = (struct call){.all = all, .index = NOWHERE};
        for (uint32_t i = 0; i < QUERIES; i++)
            c->watches[i].call = c->call;
        sim_at(w->sim, sim_now(w->sim), wake, c, 0);
    }
    return all;
}

static void member_down(void *part, uint32_t index)
{
    const struct consul_clients *all = part;
    for (uint32_t i = 0; i < all->w->options->consul_clients; i++) {
        struct consul_client *c = &all->clients[i];
        if (c->call.index == index)
            call_cancel(&c->call);
        for (uint32_t k = 0; k < QUERIES; k++) {
            if (c->watches[k].call.index == index)
                call_cancel(&c->watches[k].call);
        }
    }
}

static void iteration(void *part, uint32_t index)
{
    struct consul_clients *all = part;
    struct workload *w = all->w;
    struct replica *replica = sim_replica(w->sim, index);
    if (replica == NULL)
        return;
    if (w->stopped) {
        heartbeat_free(consul_part_of(replica));
    } else if (all->announced[index] != sim_incarnation(w->sim, index) + 1) {
        all->announced[index] = sim_incarnation(w->sim, index) + 1;
        consul_announce(replica, bytes_text(plain_nodes[PLAIN_FIRST_MEMBER + index]),
                        consul_machine_address(index), 8500);
    }
    for (uint32_t i = 0; i < w->options->consul_clients * QUERIES; i++) {
        struct watch_call *watch = &all->clients[i / QUERIES].watches[i % QUERIES];
        if (watch->call.index == index)
            consul_query_check(all->model, replica, &watch->query);
    }
}

static bool quiet(const void *part)
{
    const struct consul_clients *all = part;
    return all->busy == 0 && !consul_model_has_timers(all->model);
}

static void judge(void *part)
{
    const struct consul_clients *all = part;
    for (uint32_t index = 0; index < sim_members(all->w->sim); index++) {
        const struct replica *replica = sim_replica(all->w->sim, index);
        demand(all->w, replica == NULL || consul_wait_counts(replica).waiting == 0, "blocking",
               "member %u keeps a cancelled query", index + 1);
    }
}

const struct workload_part consul_workload = {start, member_down, iteration, quiet, judge};
