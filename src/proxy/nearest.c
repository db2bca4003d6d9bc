/* Finds a member that is much nearer to the proxy than the one in use.
 *
 * A probe also waits for the leader, so the distance is measured with a call that the member
 * answers by itself. While probes are fast, no member can be much nearer, and nothing is measured.
 */
#include "proxy/internal.h"

#define PING_PATH "/grpc.health.v1.Health/Check"
#define PING_EVERY_MS 500
#define GAIN_MS 10 /* members of one data centre differ by less */
#define GAIN_PERCENT 20
#define NEARER_FOR_MS 10000

/* An error is an answer too. */
static void on_ping_end(struct grpc_call *ping, const struct grpc_status *status)
{
    struct backend *backend = ping->owner;
    uint64_t took_ms = proxy_now(backend->upstream->proxy) - backend->pinged_ms;
    backend->distance_ms = status->answered ? usual_time(backend->distance_ms, took_ms) : 0;
}

void nearest_init(struct backend *backend)
{
    grpc_call_init(&backend->ping);
    backend->ping.owner = backend;
    backend->ping.on_end = on_ping_end;
}

static void ping_send(struct backend *backend, uint64_t now)
{
    if (grpc_call_active(&backend->ping) || !backend_usable(backend) ||
        now < backend->pinged_ms + PING_EVERY_MS)
        return;
    grpc_call_begin(&backend->ping);
    backend->pinged_ms = now;
    if (grpc_call_message(&backend->ping, 0) != NULL)
        (void)grpc_call_start(&backend->ping, &backend->lanes[LANE_PROBES], PING_PATH, 0, false);
}

static bool is_nearer(const struct backend *backend, const struct backend *active)
{
    uint64_t gain_ms = max_u64(GAIN_MS, active->distance_ms * GAIN_PERCENT / 100);
    return backend_usable(backend) && backend->distance_ms != 0 &&
           backend->distance_ms + gain_ms <= active->distance_ms;
}

struct backend *nearest_find(struct upstream *upstream)
{
    struct backend *active = upstream->active;
    struct backend *nearest = NULL;
    uint64_t now = proxy_now(upstream->proxy);
    bool slow = active->usual_ms > GAIN_MS && upstream->backends_count > 1;
    for (size_t i = 0; i < upstream->backends_count; i++) {
        struct backend *backend = upstream->backends[i];
        if (slow && (backend == active || active->distance_ms > GAIN_MS))
            ping_send(backend, now);
        if (!slow || !is_nearer(backend, active))
            backend->nearer_ms = 0;
        else if (backend->nearer_ms == 0 || !backend_healthy(backend) || backend->disk_full)
            backend->nearer_ms = now;
        else if (now - backend->nearer_ms >= NEARER_FOR_MS &&
                 (nearest == NULL || backend->distance_ms < nearest->distance_ms))
            nearest = backend;
    }
    return nearest;
}
