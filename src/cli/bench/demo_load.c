/* What the comparisons of `synod bench engines` do with a demo cluster: load it with puts, and keep
 * its leader in one place. */
#include "cli/bench/bench.h"
#include "cli/cluster/cluster.h"

#include "synod.pb-c.h"

static const char *failure_cause(const struct bench *bench)
{
    if (bench->interrupted)
        return "interrupted";
    return bench->messages_count > 0 ? bench->messages[0].status.message : "no answer";
}

struct put_figures demo_puts(struct demo *demo, size_t first, size_t count,
                             struct bench_config load)
{
    struct grpc_endpoint endpoints[DEMO_MEMBERS_MAX];
    struct session_host host;
    if (demo->failure[0] != '\0')
        return (struct put_figures){0};
    for (size_t i = 0; i < count; i++)
        endpoints[i] = demo->members[first + i].endpoint;
    load.kind = BENCH_PUT;
    load.connections *= count;
    load.until_success = load.quiet = true;
    load.timeout_ms = 10000;
    load.keys = 10000;
    load.key_size = 16;
    load.prefix = "bench/";
    struct bench bench = {
        .config = load, .client = &host, .endpoints = endpoints, .endpoints_count = count};
    const struct histogram *puts = &bench.series[SERIES_WRITE];
    session_host_init(&host, NULL);
    if (!bench_run(&bench) || puts->count == 0 || bench.interrupted)
        demo_fail(demo, "%s: puts through %s failed: %s", demo->engine, demo->members[first].name,
                  failure_cause(&bench));
    else if (puts->count <= load.connections * load.streams)
        fprintf(stderr, "%s: too few puts through %s for a reliable figure; raise --duration\n",
                demo->engine, demo->members[first].name);
    session_host_release(&host);
    demo->interrupted |= bench.interrupted;
    return (struct put_figures){.per_second = (double)puts->count * 1e9 /
                                              (double)(bench.ended_ns - bench.started_ns),
                                .mean_ms = histogram_mean(puts) / 1e6,
                                .median_ms = (double)histogram_quantile(puts, 0.5) / 1e6};
}

bool demo_lead_from_first(struct demo *demo, bool direct_acks)
{
    Etcdserverpb__MoveLeaderRequest move = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    Synod__ChangeRequest change = SYNOD__CHANGE_REQUEST__INIT;
    char direct[] = "direct";
    move.targetid = demo->members[0].id;
    change.acks = direct;
    return demo_call(demo, demo->leader, &rpc_move_leader, &move.base) != NULL &&
           (!direct_acks || demo_call(demo, demo->members, &rpc_change, &change.base) != NULL);
}

/* It asks the initial leader, which has seen the transfer succeed. */
uint64_t demo_leading_term(struct demo *demo)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *status =
        demo_call(demo, demo->leader, &rpc_status, &request.base);
    return status != NULL && status->leader == demo->members[0].id ? status->raftterm : 0;
}

void demo_check_term(struct demo *demo, uint64_t term, const char *where)
{
    if (demo_leading_term(demo) != term || term == 0)
        fprintf(stderr,
                "%s%s: an election took place during the run, so its figures are not comparable; "
                "repeat it on an idle machine\n",
                demo->engine, where);
}
