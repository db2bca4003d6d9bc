/* The proxy's connections to one cluster. It probes the member in use with linearizable reads, and
 * fails over when that member is lost, or stays silent while another one answers. Members of
 * another cluster are never used. A "lane" is one connection to a member (upstream.h). */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"

#include <strings.h>

#define PROBE_EVERY_MS 100
#define LATE_MS 200    /* after this long without an answer, the other members are probed too */
#define STANDBY_MS 200 /* one of them must then answer for this long */
#define HEALTHY_MS 2000
#define DISK_FULL_FIELD 4 /* of a ShardResponse */
#define USUAL_MS_MAX 1500 /* the most of a probe's time that distance explains */

/* A Range of the key "\0" that returns no data. */
static const uint8_t range_request[] = {0x0a, 0x01, 0x00, 0x48, 0x01};

/* Locate also fails on a member that has a CORRUPT alarm. etcd would write AuthStatus to its log.
 * Synod refuses a Range without a user at once, whereas etcd does that only after the linearizable
 * read. */
static const struct {
    const char *path;
    struct bytes request;
} probes[] = {
    [SERVER_UNKNOWN] = {.path = "/synod.Cluster/Agreement"},
    [SERVER_SYNOD] = {.path = "/synod.v1.Shard/Locate"},
    [SERVER_ETCD] = {"/etcdserverpb.KV/Range", {range_request, sizeof range_request}},
};

static uint64_t now_of(const struct backend *backend)
{
    return proxy_now(backend->upstream->proxy);
}

static bool lane_open(const struct grpc_connection *lane)
{
    return lane->state == GRPC_READY && !lane->draining;
}

static bool backend_foreign(const struct backend *backend)
{
    uint64_t expected = backend->upstream->cluster;
    return expected != 0 && backend->cluster != 0 && backend->cluster != expected;
}

void backend_log(const struct backend *backend, enum log_level level, const char *message,
                 const char *reason)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "endpoint", backend->listed->url);
    if (grpc_endpoint_is_pinned(&backend->endpoint))
        log_field_text(&fields, "address", backend->endpoint.text);
    if (reason != NULL)
        log_field_text(&fields, "reason", reason);
    proxy_log(backend->upstream->proxy, level, message, line);
}

/* --- Probes ----------------------------------------------------------------------------------- */

static void probe_send(struct backend *backend)
{
    struct grpc_call *probe = &backend->probe;
    struct bytes request = probes[backend->kind].request;
    if (grpc_call_active(probe) || !lane_open(&backend->lanes[LANE_PROBES]))
        return;
    grpc_call_begin(probe);
    uint8_t *at = grpc_call_message(probe, request.size);
    if (at == NULL)
        return;
    (void)bytes_copy(at, request);
    backend->probed_ms = now_of(backend);
    if (backend->unanswered_ms == 0)
        backend->unanswered_ms = backend->probed_ms;
    (void)grpc_call_start(probe, &backend->lanes[LANE_PROBES], probes[backend->kind].path, 0,
                          false);
}

/* A restore gives the same members a new ID. */
static bool was_restored(const struct backend *backend)
{
    const struct upstream *upstream = backend->upstream;
    bool restored = !upstream->named && backend->was_member;
    for (size_t i = 0; i < upstream->backends_count; i++)
        restored &= upstream->backends[i]->cluster != upstream->cluster;
    return restored;
}

static void note_cluster(struct backend *backend)
{
    struct upstream *upstream = backend->upstream;
    if (upstream->cluster == 0 && backend == upstream->active) {
        upstream->cluster = backend->cluster;
    } else if (backend_foreign(backend) && was_restored(backend)) {
        backend_log(backend, LOG_WARN, "the cluster has a new ID, as after a restore", NULL);
        upstream->cluster = backend->cluster;
        upstream->proxy->changed = true;
    }
    for (size_t i = 0; i < upstream->backends_count; i++) {
        struct backend *one = upstream->backends[i];
        one->was_member |= one->cluster != 0 && one->cluster == upstream->cluster;
        if (backend_foreign(one) && upstream_healthy(upstream))
            one->was_member = false; /* another cluster has taken over its address */
        if (backend_foreign(one) && !one->reported_foreign)
            backend_log(one, LOG_ERROR,
                        upstream->named
                            ? "this member is not in the cluster to which the prefix has moved; "
                              "correct the endpoints with synod shard split, and restart this proxy"
                            : "this member belongs to another cluster, and is not used; list only "
                              "the members of one cluster",
                        NULL);
        one->reported_foreign = backend_foreign(one);
    }
}

/* The header is the first field of every response, and the cluster's ID is the first of that. */
static void on_probe_message(struct grpc_call *probe, struct bytes message)
{
    struct backend *backend = probe->owner;
    struct reader response = reader_of(message);
    struct wire_field field;
    if (backend->kind == SERVER_UNKNOWN || !field_next(&response, &field) || field.number != 1)
        return;
    struct reader header = reader_of(field.content);
    backend->disk_full = false;
    while (backend->kind == SERVER_SYNOD && field_next(&response, &field))
        backend->disk_full |= field.number == DISK_FULL_FIELD && field.value != 0;
    if (!field_next(&header, &field) || field.number != 1)
        return;
    backend->upstream->proxy->changed |= backend->cluster != field.value;
    backend->cluster = field.value;
    note_cluster(backend);
}

static bool probe_succeeded(const struct backend *backend, int code)
{
    bool no_user = code == GRPC_INVALID_ARGUMENT || code == GRPC_PERMISSION_DENIED ||
                   code == GRPC_UNAUTHENTICATED;
    return (code == GRPC_OK && !backend_foreign(backend)) ||
           (backend->kind == SERVER_ETCD && no_user);
}

void backend_answered(struct backend *backend)
{
    struct upstream *upstream = backend->upstream;
    backend->answered_ms = now_of(backend);
    backend->unanswered_ms = grpc_call_active(&backend->probe) ? backend->answered_ms : 0;
    if (backend->standby_ms == 0)
        backend->standby_ms = backend->answered_ms;
    for (size_t i = 0; backend == upstream->active && i < upstream->backends_count; i++)
        upstream->backends[i]->standby_ms = 0;
}

static void on_probe_end(struct grpc_call *probe, const struct grpc_status *status)
{
    struct backend *backend = probe->owner;
    if (!status->answered)
        return;
    if (backend->kind == SERVER_UNKNOWN && status->code != GRPC_UNAVAILABLE) {
        backend->kind = status->code == GRPC_UNIMPLEMENTED ? SERVER_ETCD : SERVER_SYNOD;
        backend->upstream->proxy->changed = true;
        probe_send(backend);
    } else if (probe_succeeded(backend, status->code)) {
        uint64_t took_ms = min_u64(now_of(backend) - backend->probed_ms, USUAL_MS_MAX);
        backend->usual_ms = usual_time(backend->usual_ms, took_ms);
        backend_answered(backend);
    } else {
        backend->standby_ms = 0;
    }
}

static void on_lane_state(struct grpc_connection *lane)
{
    struct backend *backend = lane->owner;
    backend->upstream->proxy->changed = true;
    if (lane != &backend->lanes[LANE_PROBES])
        return;
    backend->kind = SERVER_UNKNOWN; /* another program may have the address now */
    backend->standby_ms = backend->cluster = backend->distance_ms = 0;
    backend->disk_full = false;
    if (lane->state != GRPC_READY) {
        if (!backend->reported_down && backend->upstream->proxy->stop_ms == 0)
            backend_log(backend, LOG_WARN, "no connection to a member; retrying", lane->error);
        backend->reported_down = true;
        return;
    }
    backend_log(backend, LOG_INFO, "connected to a member", NULL);
    backend->was_connected = true;
    backend->reported_down = false;
    for (size_t i = 0; i < backend->lanes_count; i++)
        grpc_connection_hurry(&backend->lanes[i]);
    probe_send(backend);
}

/* --- Connections for streams ------------------------------------------------------------------ */

static void lane_add(struct backend *backend)
{
    struct grpc_connection *lane = &backend->lanes[backend->lanes_count++];
    *lane = (struct grpc_connection){.endpoints = &backend->endpoint,
                                     .endpoints_count = 1,
                                     .owner = backend,
                                     .on_state = on_lane_state,
                                     .relays = true};
    grpc_connection_open(lane, &backend->upstream->proxy->client);
}

static bool streams_full(const struct backend *backend)
{
    bool full = true;
    for (size_t i = LANE_STREAMS; i < backend->lanes_count; i++)
        full &= lane_open(&backend->lanes[i]) && grpc_connection_full(&backend->lanes[i]);
    return full;
}

/* A stream beyond the member's limit would wait until another ends, which may be never. */
static struct grpc_connection *stream_lane(struct backend *backend)
{
    for (size_t i = LANE_STREAMS; i < backend->lanes_count; i++) {
        if (lane_open(&backend->lanes[i]) && !grpc_connection_full(&backend->lanes[i]))
            return &backend->lanes[i];
    }
    if (backend->lanes_count == COUNT_OF(backend->lanes) || !streams_full(backend))
        return NULL;
    lane_add(backend);
    if (backend->lanes_count == COUNT_OF(backend->lanes))
        backend_log(backend, LOG_WARN,
                    "opened the last connection for streams; raise --max-concurrent-streams on "
                    "the members, or further watches will fail",
                    NULL);
    return NULL;
}

/* One idle connection is kept, so that a stream that comes and goes does not dial each time. */
static void close_spare_lanes(struct backend *backend)
{
    while (backend->lanes_count > LANES &&
           grpc_connection_idle(&backend->lanes[backend->lanes_count - 1]) &&
           grpc_connection_idle(&backend->lanes[backend->lanes_count - 2]))
        grpc_connection_close(&backend->lanes[--backend->lanes_count]);
}

bool upstream_streams_full(const struct upstream *upstream)
{
    const struct backend *active = upstream->active;
    return active->lanes_count == COUNT_OF(active->lanes) && streams_full(active);
}

/* --- The member in use ------------------------------------------------------------------------ */

bool backend_usable(const struct backend *backend)
{
    bool belongs =
        !backend_foreign(backend) && (backend->cluster != 0 || !backend->upstream->named);
    return backend->kind != SERVER_UNKNOWN && belongs && lane_open(&backend->lanes[LANE_PROBES]);
}

static bool backend_lost(const struct backend *backend)
{
    return backend->reported_down || backend_foreign(backend) ||
           backend->lanes[LANE_PROBES].draining;
}

static bool backend_late(const struct backend *backend)
{
    uint64_t late_ms = LATE_MS + (backend_lost(backend) ? 0 : backend->usual_ms);
    return backend->unanswered_ms != 0 && now_of(backend) - backend->unanswered_ms >= late_ms;
}

bool backend_healthy(const struct backend *backend)
{
    return backend_usable(backend) && backend->answered_ms != 0 &&
           now_of(backend) - backend->answered_ms < HEALTHY_MS + backend->usual_ms;
}

bool backend_failing(const struct backend *backend)
{
    return backend_lost(backend) || (backend == backend->upstream->active && backend_late(backend));
}

/* A member that shuts down still answers the calls that it has accepted. */
static void backend_disconnect(struct backend *backend, enum lane first, const char *why)
{
    for (size_t i = first; i < backend->lanes_count; i++) {
        if (!backend->lanes[i].draining)
            grpc_connection_fail(&backend->lanes[i], why);
    }
}

static void fail_over(struct upstream *upstream, struct backend *next)
{
    struct backend *previous = upstream->active;
    if (previous->was_connected) {
        backend_log(next, LOG_WARN, "failing over to another member", upstream_problem(upstream));
        upstream->proxy->counts.failovers++;
    }
    upstream->active = next;
    note_cluster(next);
    upstream->proxy->changed = true;
    for (size_t i = 0; i < upstream->backends_count; i++)
        upstream->backends[i]->standby_ms = 0;
    backend_disconnect(previous, LANE_CALLS, "the member does not answer");
}

/* During an election no member answers, so the proxy stays. Without a connection it takes the first
 * that answers; if none does, any, because serializable reads need no quorum. */
static bool can_take_over(const struct backend *backend, bool lost, bool anybody)
{
    if (backend == backend->upstream->active || !backend_usable(backend))
        return false;
    if (backend->standby_ms == 0)
        return anybody;
    return lost || backend->answered_ms >= backend->standby_ms + STANDBY_MS;
}

/* A member that can accept the writes which the one in use refuses, or NULL. */
static struct backend *find_space(const struct upstream *upstream)
{
    for (size_t i = 0; i < upstream->backends_count && upstream->active->disk_full; i++) {
        struct backend *backend = upstream->backends[i];
        if (backend_healthy(backend) && !backend_late(backend) && !backend->disk_full)
            return backend;
    }
    return NULL;
}

/* Calls in progress stay with their member. It is probed until they have ended, and they fail if it
 * stops answering while the member in use does. */
static void move_to_better(struct upstream *upstream)
{
    struct backend *better = nearest_find(upstream);
    if (better != NULL)
        backend_log(better, LOG_INFO, "switching to a nearer member", NULL);
    else if ((better = find_space(upstream)) != NULL)
        backend_log(better, LOG_WARN, "switching to another member",
                    "the disk of the member in use is full");
    if (better != NULL) {
        upstream->active = better;
        upstream->proxy->changed = true;
    }
    for (size_t i = 0; i < upstream->backends_count; i++) {
        struct backend *backend = upstream->backends[i];
        if (backend != upstream->active && backend->unanswered_ms != 0 && !backend_idle(backend) &&
            now_of(backend) > max_u64(backend->unanswered_ms, upstream->suspect_ms) + HEALTHY_MS +
                                  backend->usual_ms)
            backend_disconnect(backend, LANE_CALLS, "the member does not answer");
    }
}

void upstream_maintain(struct upstream *upstream)
{
    names_maintain(upstream);
    move_to_better(upstream);
    struct backend *active = upstream->active;
    uint64_t now = proxy_now(upstream->proxy);
    bool lost = backend_lost(active);
    if (active->unanswered_ms == 0 && !backend_usable(active))
        active->unanswered_ms = now;
    bool suspect = lost || backend_late(active);
    upstream->suspect_ms = suspect ? now : upstream->suspect_ms;
    for (size_t i = 0; i < upstream->backends_count; i++) {
        struct backend *backend = upstream->backends[i];
        bool wanted = backend == active || suspect || backend->kind == SERVER_UNKNOWN ||
                      active->disk_full || backend->nearer_ms != 0 || !backend_idle(backend);
        if (wanted && now >= backend->probed_ms + PROBE_EVERY_MS)
            probe_send(backend);
        if (!suspect)
            backend->standby_ms = 0;
        close_spare_lanes(backend);
    }
    for (int anybody = 0; suspect && anybody <= (lost && backend_late(active)); anybody++) {
        for (size_t i = 0; i < upstream->backends_count; i++) {
            if (can_take_over(upstream->backends[i], lost, anybody != 0)) {
                fail_over(upstream, upstream->backends[i]);
                return;
            }
        }
    }
}

struct grpc_connection *upstream_lane(struct upstream *upstream, enum lane lane)
{
    struct backend *active = upstream->active;
    if (!backend_usable(active))
        return NULL;
    if (lane == LANE_STREAMS)
        return stream_lane(active);
    return lane_open(&active->lanes[lane]) ? &active->lanes[lane] : NULL;
}

bool upstream_tried(const struct upstream *upstream)
{
    const struct backend *active = upstream->active;
    return active->answered_ms != 0 || backend_lost(active) || backend_late(active);
}

bool upstream_connected(const struct upstream *upstream)
{
    bool connected = false;
    for (size_t i = 0; i < upstream->backends_count; i++)
        connected |= backend_usable(upstream->backends[i]);
    return connected;
}

bool upstream_healthy(const struct upstream *upstream)
{
    return backend_healthy(upstream->active);
}

const char *upstream_problem(const struct upstream *upstream)
{
    const struct grpc_connection *lane = &upstream->active->lanes[LANE_PROBES];
    if (backend_foreign(upstream->active))
        return "the member in use belongs to another cluster";
    if (upstream->active->lanes_count == 0 && upstream->active->listed->unresolved)
        return "cannot resolve the host name of the member";
    if (lane->draining)
        return "the member in use is shutting down";
    if (lane->state == GRPC_READY)
        return "the member in use does not answer linearizable reads: it is frozen or corrupt, or "
               "has no "
               "quorum";
    return lane->error[0] != '\0' ? lane->error : "no member has accepted a connection yet";
}

/* --- Opening and closing ---------------------------------------------------------------------- */

static bool endpoint_parse(const struct proxy *proxy, const char *text, struct grpc_endpoint *ret,
                           struct text *error)
{
    const struct net_tls_config *tls = &proxy->config.endpoints_tls;
    char problem[512];
    bool secure = tls->trusted != NULL || tls->certificate != NULL || tls->trusts_all;
    return grpc_endpoint_parse(text, secure, ret, problem, sizeof problem) ||
           text_fail(error, "%s", problem);
}

static bool is_loopback(const char *host)
{
    return strcasecmp(host, "localhost") == 0 || strcmp(host, "127.0.0.1") == 0;
}

static bool is_own_address(const struct proxy *proxy, const struct net_address *to)
{
    struct net_address own;
    for (size_t i = 0; i < proxy->config.listen.count; i++) {
        if (net_address_parse_as(proxy->config.listen.of[i], "http", &own) != NULL ||
            own.port != to->port || own.local != to->local)
            continue;
        bool wildcard = own.host[0] == '\0' || strcmp(own.host, "0.0.0.0") == 0;
        if (strcmp(own.host, to->host) == 0 ||
            (is_loopback(to->host) && (wildcard || is_loopback(own.host))))
            return true;
    }
    return false;
}

bool upstream_is_proxy(const struct proxy *proxy, const char *endpoint)
{
    char problem[8];
    struct grpc_endpoint parsed;
    return grpc_endpoint_parse(endpoint, false, &parsed, problem, sizeof problem) &&
           is_own_address(proxy, &parsed.url);
}

bool upstream_as_secure(const struct upstream *upstream, struct proxy_urls endpoints)
{
    char buffer[8];
    struct text ignored = text_of(buffer, sizeof buffer);
    struct grpc_endpoint endpoint;
    bool secure = true;
    for (size_t i = 0; i < endpoints.count; i++)
        secure &= endpoint_parse(upstream->proxy, endpoints.of[i], &endpoint, &ignored) &&
                  endpoint.url.tls;
    return secure || !upstream->active->endpoint.url.tls;
}

bool upstream_check(const struct proxy *proxy, struct proxy_urls endpoints, struct text *error)
{
    struct grpc_endpoint endpoint;
    if (endpoints.count == 0 || endpoints.count > PROXY_ENDPOINTS_MAX)
        return text_fail(error, "list 1 to %u members", PROXY_ENDPOINTS_MAX);
    for (size_t i = 0; i < endpoints.count; i++) {
        if (!endpoint_parse(proxy, endpoints.of[i], &endpoint, error))
            return false;
        if (is_own_address(proxy, &endpoint.url))
            return text_fail(error, "%s is the proxy's own address: list the members",
                             endpoint.text);
    }
    return true;
}

void backend_connect(struct backend *backend)
{
    while (backend->lanes_count < LANES)
        lane_add(backend);
}

struct backend *backend_insert(struct upstream *upstream, struct listed_endpoint *listed,
                               size_t index)
{
    struct backend *backend = mem_zero(upstream->proxy->mem, sizeof *backend);
    ensure(upstream->backends_count < BACKENDS_MAX);
    for (size_t i = upstream->backends_count++; i > index; i--)
        upstream->backends[i] = upstream->backends[i - 1];
    upstream->backends[index] = backend;
    backend->upstream = upstream;
    backend->listed = listed;
    backend->endpoint = listed->endpoint;
    grpc_call_init(&backend->probe);
    backend->probe.owner = backend;
    backend->probe.on_message = on_probe_message;
    backend->probe.on_end = on_probe_end;
    nearest_init(backend);
    return backend;
}

static void backend_close(struct backend *backend)
{
    grpc_call_release(&backend->probe);
    grpc_call_release(&backend->ping);
    for (size_t i = 0; i < backend->lanes_count; i++) {
        backend->lanes[i].on_state = NULL;
        grpc_connection_fail(&backend->lanes[i], "the proxy has left this cluster");
        grpc_connection_close(&backend->lanes[i]);
    }
    backend->lanes_count = 0;
}

void backend_remove(struct upstream *upstream, size_t index)
{
    backend_close(upstream->backends[index]);
    mem_free(upstream->proxy->mem, upstream->backends[index], sizeof(struct backend));
    upstream->backends_count--;
    for (size_t i = index; i < upstream->backends_count; i++)
        upstream->backends[i] = upstream->backends[i + 1];
}

static void add_endpoint(struct upstream *upstream, const char *url)
{
    char buffer[8];
    struct text ignored = text_of(buffer, sizeof buffer);
    for (size_t i = 0; i < upstream->listed_count; i++) {
        if (strcmp(upstream->listed[i].url, url) == 0)
            return;
    }
    struct listed_endpoint *listed = &upstream->listed[upstream->listed_count++];
    bool valid = endpoint_parse(upstream->proxy, url, &listed->endpoint, &ignored);
    ensure(valid);
    (void)snprintf(listed->url, sizeof listed->url, "%s", url);
    listed->is_name = grpc_endpoint_is_name(&listed->endpoint);
    listed->lookup = -1;
    (void)backend_insert(upstream, listed, upstream->backends_count);
}

struct upstream *upstream_open(struct proxy *proxy, struct proxy_urls endpoints, uint64_t cluster)
{
    struct upstream *upstream = mem_zero(proxy->mem, sizeof *upstream);
    list_init(&upstream->link);
    upstream->cluster = cluster;
    upstream->named = cluster != 0;
    upstream->proxy = proxy;
    for (size_t i = 0; i < endpoints.count; i++)
        add_endpoint(upstream, endpoints.of[i]);
    upstream->active = upstream->backends[0];
    for (size_t i = 0; i < upstream->backends_count; i++) {
        if (!upstream->backends[i]->listed->is_name)
            backend_connect(upstream->backends[i]);
    }
    names_maintain(upstream);
    return upstream;
}

void upstream_reconnect(struct upstream *upstream, const char *why)
{
    for (size_t i = 0; i < upstream->backends_count; i++)
        backend_disconnect(upstream->backends[i], LANE_PROBES, why);
}

void upstream_end_streams(struct upstream *upstream, const char *why)
{
    for (size_t i = 0; i < upstream->backends_count; i++) {
        for (size_t lane = LANE_STREAMS; lane < upstream->backends[i]->lanes_count; lane++)
            grpc_connection_fail(&upstream->backends[i]->lanes[lane], why);
    }
}

bool backend_idle(const struct backend *backend)
{
    bool idle = true;
    for (size_t i = LANE_CALLS; i < backend->lanes_count; i++)
        idle &= grpc_connection_idle(&backend->lanes[i]);
    return idle;
}

bool upstream_idle(const struct upstream *upstream)
{
    bool idle = true;
    for (size_t i = 0; i < upstream->backends_count; i++)
        idle &= backend_idle(upstream->backends[i]);
    return idle;
}

size_t upstream_count(const struct upstream *upstream, const struct listed_endpoint *listed,
                      bool (*test)(const struct backend *backend))
{
    size_t count = 0;
    for (size_t i = 0; i < upstream->backends_count; i++) {
        const struct backend *backend = upstream->backends[i];
        count += backend->listed == listed && (test == NULL || test(backend));
    }
    return count;
}

/* The calls end first, because their callbacks may look at the member in use. */
void upstream_close(struct upstream *upstream)
{
    list_remove(&upstream->link);
    names_close(upstream);
    for (size_t i = 0; i < upstream->backends_count; i++)
        backend_close(upstream->backends[i]);
    while (upstream->backends_count > 0)
        backend_remove(upstream, upstream->backends_count - 1);
    mem_free(upstream->proxy->mem, upstream, sizeof *upstream);
}
