/*
 * The steady load of synod bench engines: one put a second, and concurrent gets. The members
 * take turns. In one *pass*, each member receives `puts` puts, and about `gets` gets a second. The
 * same schedule is repeated `passes` times.
 *
 * A get's latency depends on how soon after a put it comes. So the gets drift against the puts by
 * one whole interval in each pass, and even a short pass samples every offset equally.
 *
 * One stall of the machine spoils a mean, but slow gets cannot be dropped as outliers: those that
 * overlap a put are what is measured. They are the same gets in every pass, while a stall hits
 * different ones, so each get counts with its median over the passes.
 */
#include "cli/bench/bench.h"

#define IN_FLIGHT_MAX 1024
#define TIMEOUT_MS 10000

struct timed {
    struct rpc rpc;
    double *ms; /* where its time goes; NULL: there is no call */
};

static void wait_until(struct demo *demo, uint64_t ns)
{
    for (uint64_t now = uv_hrtime(); now < ns; now = uv_hrtime()) {
        uv_run(&demo->client.loop, UV_RUN_NOWAIT); /* sends, and handles signals */
        grpc_client_poll(demo->client.grpc, (int)((ns - now) / MILLISECOND) + 1);
    }
}

static void collect(struct demo *demo, struct timed *timed)
{
    if (timed->ms == NULL)
        return;
    while (!timed->rpc.done)
        uv_run(&demo->client.loop, UV_RUN_ONCE);
    if (timed->rpc.response == NULL)
        demo_fail(demo, "%s: a request failed: %s", demo->engine, timed->rpc.status.message);
    *timed->ms = (double)(timed->rpc.ended_ns - timed->rpc.started_ns) / 1e6;
    rpc_release(&timed->rpc);
}

static int by_time(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double median(double *times, size_t count)
{
    qsort(times, count, sizeof *times, by_time);
    return times[(count - 1) / 2];
}

bool steady_measure(struct demo *demo, uint32_t puts, uint32_t gets, uint32_t passes,
                    uint64_t warmup_ms, struct steady *ret_steady)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint8_t key[] = "bench/steady";
    uint64_t members = demo->count;
    uint64_t seconds = puts * members;
    /* The pairs below are {gets, puts}. `each` is per member and pass; the extra get causes the
     * drift. */
    const uint64_t each[2] = {seconds * gets + 1, puts};
    uint64_t gap_ns = seconds * 1000000000 / (each[0] * members);
    uint64_t early = warmup_ms * 1000000 / gap_ns; /* warm-up gets; later ones overwrite them */
    uint64_t began = uv_hrtime();
    uint64_t done[2] = {0};
    struct timed *all = allocated(calloc(IN_FLIGHT_MAX, sizeof *all));
    /* By member, then by request, then by pass. */
    double *times[2] = {allocated(calloc(members * each[0] * passes, sizeof(double))),
                        allocated(calloc(members * each[1] * passes, sizeof(double)))};
    get.key = put.key = put.value = (ProtobufCBinaryData){sizeof key - 1, key};
    while (done[0] < early + each[0] * members * passes && !demo->interrupted &&
           demo->failure[0] == '\0') {
        const uint64_t due[2] = {done[0] * gap_ns, early * gap_ns + done[1] * 1000000000};
        bool writes = due[1] <= due[0];
        struct timed *timed = &all[(done[0] + done[1]) % IN_FLIGHT_MAX];
        uint64_t turn = done[writes] / members;
        size_t member = done[writes]++ % members;
        uint64_t request = member * each[writes] + turn % each[writes];
        collect(demo, timed);
        wait_until(demo, began + due[writes]);
        timed->ms = &times[writes][request * passes + turn / each[writes] % passes];
        rpc_init(&timed->rpc);
        (void)rpc_start(&timed->rpc, &demo->members[member].connection,
                        writes ? &rpc_put : &rpc_range, writes ? &put.base : &get.base, TIMEOUT_MS);
    }
    for (size_t i = 0; i < IN_FLIGHT_MAX; i++) /* the oldest first */
        collect(demo, &all[(done[0] + done[1] + i) % IN_FLIGHT_MAX]);
    for (size_t i = 0; i < members; i++) {
        ret_steady->put[i] = median(&times[1][i * each[1] * passes], each[1] * passes);
        ret_steady->get[i] = 0;
        for (uint64_t k = i * each[0]; k < (i + 1) * each[0]; k++)
            ret_steady->get[i] += median(&times[0][k * passes], passes) / (double)each[0];
    }
    free(times[0]);
    free(times[1]);
    free(all);
    return demo->interrupted ? demo_fail(demo, "interrupted") : demo->failure[0] == '\0';
}
