/* What a get waits depends on how long after a put it comes. So the gets slip against the puts by
 * one whole interval in the course of a run, and a short run meets every phase alike. */
#include "cli/plan/steady.h"

#include "base/panic.h"
#include "cli/histogram.h"

#include <stdlib.h>

#define UNDER_WAY_MAX 1024
#define TIMEOUT_MS 10000

struct timed {
    struct rpc rpc;
    struct histogram *times; /* NULL: there is no call */
    bool counts;
};

static void on_due(uv_timer_t *timer)
{
    uv_stop(timer->loop);
}

/* The writer does not run meanwhile, and lends its timer. */
static void wait_until(struct demo *demo, uint64_t ns)
{
    for (uint64_t now = uv_hrtime(); now < ns; now = uv_hrtime()) {
        uv_timer_start(&demo->writer.retry, on_due, (ns - now) / 1000000 + 1, 0);
        uv_run(&demo->client.loop, UV_RUN_ONCE);
    }
    uv_timer_stop(&demo->writer.retry);
}

static void collect(struct demo *demo, struct timed *timed)
{
    if (timed->times == NULL)
        return;
    while (!timed->rpc.done)
        uv_run(&demo->client.loop, UV_RUN_ONCE);
    if (timed->rpc.response == NULL && demo->failure[0] == '\0')
        (void)show_failed(demo, "%s: a request failed: %s", demo->engine,
                          timed->rpc.status.message);
    if (timed->counts)
        histogram_record(timed->times, timed->rpc.ended_ns - timed->rpc.started_ns);
    rpc_release(&timed->rpc);
}

bool steady_measure(struct demo *demo, uint32_t puts, uint32_t gets, uint64_t warmup_ms,
                    struct steady *ret_steady)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint8_t key[] = "bench/steady";
    uint64_t members = demo->members_count;
    uint64_t seconds = puts * members;
    uint64_t gets_each = seconds * gets + 1;
    uint64_t gap_ns = seconds * 1000000000 / (gets_each * members);
    uint64_t early = warmup_ms * 1000000 / gap_ns; /* gets that do not count */
    uint64_t began = uv_hrtime();
    uint64_t done[2] = {0}; /* gets and puts */
    struct timed *all = calloc(UNDER_WAY_MAX, sizeof *all);
    struct histogram(*times)[2] = calloc(members, sizeof *times);
    if (all == NULL || times == NULL)
        panic("out of memory");
    get.key = put.key = put.value = (ProtobufCBinaryData){sizeof key - 1, key};
    while (done[0] < early + gets_each * members && !demo->interrupted &&
           demo->failure[0] == '\0') {
        const uint64_t due[2] = {done[0] * gap_ns, early * gap_ns + done[1] * 1000000000};
        bool writes = due[1] <= due[0];
        struct timed *timed = &all[(done[0] + done[1]) % UNDER_WAY_MAX];
        size_t member = done[writes]++ % members;
        collect(demo, timed);
        wait_until(demo, began + due[writes]);
        timed->times = &times[member][writes];
        timed->counts = writes || done[0] > early;
        rpc_init(&timed->rpc);
        (void)rpc_start(&timed->rpc, &demo->members[member].connection,
                        writes ? &rpc_put : &rpc_range, writes ? &put.base : &get.base, TIMEOUT_MS);
    }
    for (size_t i = 0; i < UNDER_WAY_MAX; i++)
        collect(demo, &all[i]);
    for (size_t i = 0; i < members; i++) {
        ret_steady->get[i] = histogram_mean(&times[i][0]) / 1e6;
        ret_steady->put[i] = (double)histogram_quantile(&times[i][1], 0.5) / 1e6;
    }
    free(times);
    free(all);
    return demo->interrupted ? show_failed(demo, "interrupted") : demo->failure[0] == '\0';
}
