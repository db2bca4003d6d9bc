/* synod bench lock: measures a lock handover, relative to a put. The two are timed alternately and
 * through the same member, so a busy machine slows both alike. */
#include "cli/bench/bench.h"
#include "cli/cli.h"
#include "service/lock/keys.h"

#include <etcd_lock.pb-c.h>

#define LEASE_TTL 3600
#define AT_ONCE 256u

static const struct option flags[] = {
    {"waiters", OPTION_NUMBER, .preset = "2", .minimum = 1, .maximum = LOCK_QUEUE_MAX - 1,
     .help = "number of clients waiting for the lock, spread over the endpoints"},
    {"total", OPTION_NUMBER, .preset = "1000", .minimum = 1, .maximum = 1000000,
     .help = "handovers"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "bench lock",
    .summary = "measure lock handover time",
    .description =
        "Measures the time from the holder's Unlock until the next waiter acquires the lock,\n"
        "and compares it with a put by the same holder. After unlocking, a client rejoins the\n"
        "wait queue. Also works against etcd.\n"
        "Exit codes: 0 success, 1 a request failed, 2 usage error, 4 cannot connect.\n",
    .examples = "  synod bench lock\n"
                "  synod bench lock --waiters 10000 --endpoints m1:2379,m2:2379,m3:2379\n",
    .tables = {flags, session_flags},
};

static const struct rpc_method rpc_lock = {"/v3lockpb.Lock/Lock",
                                           &v3lockpb__lock_response__descriptor, NULL};
static const struct rpc_method rpc_unlock = {"/v3lockpb.Lock/Unlock",
                                             &v3lockpb__unlock_response__descriptor, NULL};

struct contender {
    struct contest *contest;
    struct grpc_connection *connection;
    struct rpc rpc;
    int64_t lease;
};

struct contest {
    struct session *session;
    char name[48];
    struct contender *all;
    size_t count;
    struct contender *holder;
    struct rpc rpc;
    struct histogram puts;
    struct histogram handovers;
};

static bool await(struct contest *c, const struct rpc *rpc)
{
    while (!rpc->done)
        uv_run(&c->session->client.loop, UV_RUN_ONCE);
    if (rpc->status.code != GRPC_OK)
        session_print_error(c->session, &rpc->status);
    return rpc->status.code == GRPC_OK;
}

static void on_locked(void *owner, const void *response)
{
    struct contender *one = owner;
    (void)response;
    if (one->rpc.method == &rpc_lock)
        one->contest->holder = one;
}

static bool await_holder(struct contest *c)
{
    uv_loop_t *loop = &c->session->client.loop;
    for (uint64_t end = uv_now(loop) + c->session->timeout_ms; !c->holder && uv_now(loop) < end;)
        uv_run(loop, UV_RUN_ONCE);
    if (c->holder == NULL)
        fprintf(stderr, "synod bench lock: no client acquired the lock within --timeout\n");
    return c->holder != NULL && await(c, &c->holder->rpc);
}

static bool put(struct contest *c, const struct contender *one)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = pb_text(c->name);
    request.lease = c->all[0].lease;
    (void)rpc_start(&c->rpc, one->connection, &rpc_put, &request.base, c->session->timeout_ms);
    return await(c, &c->rpc);
}

static void join_queue(struct contest *c, struct contender *one)
{
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = pb_text(c->name);
    request.lease = one->lease;
    (void)rpc_start(&one->rpc, one->connection, &rpc_lock, &request.base, 0);
}

/* Grants all leases, or revokes them. */
static bool set_leases(struct contest *c, bool live)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    grant.ttl = LEASE_TTL;
    for (size_t i = 0; i < c->count + AT_ONCE; i++) {
        if (i >= AT_ONCE && !await(c, &c->all[i - AT_ONCE].rpc))
            return false;
        if (i >= c->count)
            continue;
        grant.id = revoke.id = c->all[i].lease;
        (void)rpc_start(&c->all[i].rpc, c->all[0].connection,
                        live ? &rpc_lease_grant : &rpc_lease_revoke,
                        live ? &grant.base : &revoke.base, c->session->timeout_ms);
    }
    return true;
}

/* An untimed put confirms that earlier requests on its connection have been applied. */
static bool hand_over(struct contest *c)
{
    struct contender *one = c->holder;
    V3lockpb__UnlockRequest request = V3LOCKPB__UNLOCK_REQUEST__INIT;
    if (!put(c, one))
        return false;
    histogram_record(&c->puts, c->rpc.ended_ns - c->rpc.started_ns);
    request.key = ((const V3lockpb__LockResponse *)(const void *)one->rpc.response)->key;
    c->holder = NULL;
    (void)rpc_start(&c->rpc, one->connection, &rpc_unlock, &request.base, c->session->timeout_ms);
    if (!await(c, &c->rpc) || !await_holder(c))
        return false;
    histogram_record(&c->handovers, c->holder->rpc.ended_ns - c->rpc.started_ns);
    join_queue(c, one);
    return put(c, one) && put(c, c->holder);
}

static bool measure(struct contest *c, uint64_t total)
{
    for (size_t i = 0; i < c->count; i++) {
        join_queue(c, &c->all[i]);
        /* Future holders join one by one, so that the lock goes from member to member. */
        bool settle = i <= total || i % AT_ONCE == 0 || i + c->session->endpoints_count >= c->count;
        if (settle && !put(c, &c->all[i]))
            return false;
    }
    bool good = await_holder(c);
    while (good && c->handovers.count < total)
        good = hand_over(c);
    for (size_t i = 0; i < c->count; i++) { /* did all of them really wait? */
        if (c->all[i].rpc.done && !await(c, &c->all[i].rpc))
            return false;
    }
    return good;
}

static void report(const struct contest *c)
{
    double put = (double)histogram_quantile(&c->puts, 0.5);
    double handover = (double)histogram_quantile(&c->handovers, 0.5);
    struct table table;
    if (c->session->json) {
        struct json json = json_begin();
        json_u64(&json, "waiters", c->count - 1);
        json_double(&json, "put_median_ns", put);
        json_double(&json, "handover_median_ns", handover);
        json_double(&json, "puts_per_handover", handover / put);
        json_end(&json);
        return;
    }
    table_init(&table, (const char *const[]){"", LATENCY_TITLES, NULL});
    table_cell(&table, "put");
    latency_cells(&table, &c->puts);
    table_cell(&table, "handover");
    latency_cells(&table, &c->handovers);
    table_print(&table, stdout);
    table_release(&table);
    printf("With %zu waiting, a lock handover takes as long as %.2f puts.\n", c->count - 1,
           handover / put);
}

static enum exit_code run(struct session *session, const struct options *options)
{
    static struct contest c; /* too large for a small stack */
    Etcdserverpb__StatusRequest hello = ETCDSERVERPB__STATUS_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_status, &hello.base);
    if (code != EXIT_CODE_OK)
        return code;
    (void)bench_choose_endpoints(session, false);
    size_t members = session->endpoints_count;
    ensure(members > 0);
    int64_t first_lease = (int64_t)(uv_hrtime() << 16 & INT64_MAX) + 1;
    struct grpc_connection *connections = mem_zero(session_mem(), members * sizeof *connections);
    c.session = session;
    c.count = (size_t)options_number(options, "waiters") + 1;
    c.all = mem_zero(session_mem(), c.count * sizeof *c.all);
    snprintf(c.name, sizeof c.name, "bench/lock-%" PRIx64, (uint64_t)first_lease);
    rpc_init(&c.rpc);
    for (size_t i = 0; i < members; i++) {
        connections[i].endpoints = &session->endpoints[i];
        connections[i].endpoints_count = 1;
        grpc_connection_open(&connections[i], session->client.grpc);
    }
    for (size_t i = 0; i < c.count; i++) {
        c.all[i] =
            (struct contender){&c, &connections[i % members], .lease = first_lease + (int64_t)i};
        rpc_init(&c.all[i].rpc);
        c.all[i].rpc.on_response = on_locked;
        c.all[i].rpc.owner = &c.all[i];
    }
    bool granted = set_leases(&c, true);
    bool good = granted && measure(&c, (uint64_t)options_number(options, "total"));
    if (good)
        report(&c);
    for (size_t i = 0; i < members; i++)
        grpc_connection_close(&connections[i]);
    grpc_connection_open(&connections[0], session->client.grpc); /* without the waiters */
    good = granted && set_leases(&c, false) && good;
    grpc_connection_close(&connections[0]);
    for (size_t i = 0; i < c.count; i++)
        rpc_release(&c.all[i].rpc);
    rpc_release(&c.rpc);
    mem_free(session_mem(), c.all, c.count * sizeof *c.all);
    mem_free(session_mem(), connections, members * sizeof *connections);
    return good ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

const struct subcommand cmd_bench_lock = {&spec, .in_session = run};
