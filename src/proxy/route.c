/* Decides which cluster gets the proxy's calls. It asks the current cluster where the prefix is,
 * follows a move to its target, and activates the target if the command that drove the move has
 * died. During an import it stays with etcd until the new cluster has taken over. */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"

#include <synod_shard.pb-c.h>

#define POLL_MS 100 /* between rounds, while the route waits for a change */
#define HURRY_MS 200
#define RETRY_MS 50
#define RETIRED_MS 5000
#define RESPONSE_BYTES_MAX ((size_t)64 * 1024)
#define ETCD_LEASES_BYTES_MAX ((size_t)256 * 1024) /* further ones wait for their next renewal */

struct upstream *route_upstream(const struct route *route)
{
    return route->etcd != NULL ? route->etcd : route->cluster;
}

uint64_t route_ask(struct route *route)
{
    route->proxy->changed = true;
    return route->rounds_wanted = route->rounds_begun + 1;
}

void route_note_lease(struct route *route, int64_t lease)
{
    if (route->etcd != NULL && route->etcd_leases.size + sizeof lease <= ETCD_LEASES_BYTES_MAX)
        buffer_append(&route->etcd_leases, bytes_of(&lease, sizeof lease));
}

void route_hurry(struct route *route)
{
    route->hurry_ms = proxy_now(route->proxy) + HURRY_MS;
}

static bool flags_swapped(const struct route *route)
{
    return route->etcd != NULL && route->cluster->active->kind == SERVER_ETCD;
}

/* A source that was never restored knows of every move, so it can do without a silent target. */
static bool awaits_target(const struct route *route)
{
    const struct target_query *target = &route->target;
    if (target->upstream == NULL || route->changes > 0 || target->answer == TARGET_LACKS_PREFIX)
        return false;
    return !route->source_never_restored || !target_is_silent(target);
}

bool route_holds_calls(const struct route *route)
{
    return route->arriving || awaits_target(route);
}

const char *route_why_not_followed(const struct route *route)
{
    if (route->unconfirmed)
        return GRPC_PREFIX_UNCONFIRMED;
    return GRPC_PREFIX_MOVED_HEAD ": this proxy does not follow it; use a proxy whose --prefix is "
                                  "the moved prefix in `synod shard list`";
}

const char *route_problem(const struct route *route)
{
    if (flags_swapped(route))
        return "--endpoints is an etcd: list the new Synod cluster there, and etcd in --from-etcd";
    if (!upstream_healthy(route->cluster))
        return upstream_problem(route->cluster);
    if (route->etcd != NULL && !upstream_healthy(route->etcd))
        return upstream_problem(route->etcd);
    if (awaits_target(route))
        return "the cluster in --to has not answered whether it has received the prefix: start it, "
               "or correct --to";
    if (route->unconfirmed)
        return GRPC_PREFIX_UNCONFIRMED;
    return route->arriving ? "the prefix has moved to a cluster that does not serve it yet" : NULL;
}

/* --- Changing clusters ------------------------------------------------------------------------ */

/* A write in flight is refused by the cluster that is left, and the proxy needs that answer to send
 * it again. */
static void retire(struct route *route, struct upstream *upstream)
{
    upstream->retired_ms = proxy_now(route->proxy);
    list_push(&route->retired, &upstream->link);
    route->changes++;
}

/* Takes ownership of `target`. Calls wait until a round has shown that it serves the prefix. */
static void switch_to(struct route *route, struct upstream *target, struct bytes moved_prefix)
{
    grpc_call_cancel(&route->call);
    sources_add(&route->sources, route->cluster, moved_prefix, target);
    retire(route, route->cluster);
    route->cluster = target;
    route->arriving = true;
    route->activating = route->unconfirmed = route->warned = false;
    route->retry_ms = 0;
}

static void log_move(struct route *route, enum log_level level, const char *message,
                     const Synod__V1__ShardRecord *move)
{
    char line[2 * LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    describe_text(&fields, "prefix", bytes_of(move->prefix.data, move->prefix.len));
    log_field_text(&fields, "endpoints", move->endpoints);
    proxy_log(route->proxy, level, message, line);
}

/* NULL: the record's endpoints cannot be used, and that has been logged. */
static struct upstream *open_recorded(struct route *route, const Synod__V1__ShardRecord *move,
                                      struct arena *arena)
{
    const char *names[PROXY_ENDPOINTS_MAX];
    struct proxy_urls endpoints = {names, 0};
    char buffer[8];
    struct text ignored = text_of(buffer, sizeof buffer);
    for (struct bytes rest = bytes_text(move->endpoints);
         rest.size > 0 && endpoints.count < PROXY_ENDPOINTS_MAX;)
        names[endpoints.count++] = arena_string(arena, bytes_cut(&rest, ','));
    route->unconfirmed = endpoints.count == 0;
    if (upstream_check(route->proxy, endpoints, &ignored) &&
        upstream_as_secure(route->cluster, endpoints))
        return upstream_open(route->proxy, endpoints, move->cluster);
    if (!route->warned && route->unconfirmed)
        log_move(route, LOG_ERROR, GRPC_PREFIX_UNCONFIRMED, move);
    else if (!route->warned)
        log_move(route, LOG_ERROR,
                 "the prefix has moved to endpoints that are invalid, lack TLS, or are this "
                 "proxy's own; correct them with synod shard split, or set --to",
                 move);
    route->warned = true;
    return NULL;
}

/* The operator's endpoints for the target come before the recorded ones. */
static void follow(struct route *route, const Synod__V1__ShardRecord *move, struct arena *arena)
{
    if (move->proof.len > ROUTE_PROOF_MAX)
        return;
    struct upstream *target = target_is_cluster(&route->target, move->cluster)
                                  ? target_take(&route->target)
                                  : open_recorded(route, move, arena);
    if (target == NULL)
        return;
    log_move(route, LOG_INFO, "the prefix has moved; following it", move);
    switch_to(route, target, bytes_of(move->prefix.data, move->prefix.len));
    route->activation = (struct activation){move->revision, move->has_compaction_key,
                                            .proof_size = move->proof.len};
    (void)bytes_copy(route->activation.proof, bytes_of(move->proof.data, move->proof.len));
}

/* Changes to the cluster in --to once that has the prefix, whatever the current one says. */
static void heed_target(struct route *route)
{
    struct target_query *target = &route->target;
    bool connected = upstream_connected(route->cluster);
    if (connected != route->source_connected) {
        target_ask_again(target);
        route->source_never_restored = false;
        (void)route_ask(route);
    }
    route->source_connected = connected;
    target_maintain(target);
    if (target->answer != TARGET_HAS_PREFIX)
        return;
    /* After two changes, the prefix has moved on from that cluster. */
    if (route->changes > 1 ||
        (route->cluster->named && target_is_cluster(target, route->cluster->cluster))) {
        target_close(target);
        return;
    }
    proxy_log(route->proxy, LOG_INFO, "the cluster in --to has the prefix; using it", "");
    struct bytes moved = bytes_of(route->proxy->config.prefix.data, target->prefix_size);
    switch_to(route, target_take(target), moved);
}

/* etcd's ID is unknown while it is down, or requires a user. */
static bool has_taken_over(struct route *route, const Synod__V1__ShardRecord *own)
{
    uint64_t etcd = route->etcd->active->cluster;
    if (own == NULL || own->phase != SYNOD__V1__SHARD_RECORD__PHASE__ACTIVE)
        return false;
    if (own->prefix.len == 0 && (etcd != 0 ? own->cluster == etcd : own->from_etcd))
        return true;
    if (!route->warned)
        proxy_log(route->proxy, LOG_ERROR,
                  "--endpoints has imported another cluster than --from-etcd; staying with etcd",
                  "");
    route->warned = true;
    return false;
}

static void leave_etcd(struct route *route)
{
    proxy_log(route->proxy, LOG_INFO, "the import has finished; leaving etcd", "");
    upstream_end_streams(route->etcd, "the cluster has taken over from etcd");
    retire(route, route->etcd);
    route->etcd = NULL;
}

/* A cluster with the right ID may have lost its data, and would then serve an empty prefix. */
static void arrive(struct route *route, const Synod__V1__ShardRecord *own)
{
    if (own != NULL &&
        bytes_begin(route->proxy->config.prefix, bytes_of(own->prefix.data, own->prefix.len))) {
        route->arriving = route->activating =
            own->phase == SYNOD__V1__SHARD_RECORD__PHASE__RECEIVING;
        return;
    }
    if (!route->warned)
        proxy_log(
            route->proxy, LOG_ERROR,
            "the cluster to which the prefix has moved does not have it; restore that cluster "
            "from a backup that was taken after the move, and run synod shard split again",
            "");
    route->warned = true;
    route->retry_ms = proxy_now(route->proxy) + POLL_MS;
}

static void handle_response(struct route *route)
{
    struct arena arena;
    arena_init(&arena, route->proxy->mem);
    const Synod__V1__ShardResponse *response = message_unpack(
        &arena, &synod__v1__shard_response__descriptor, buffer_bytes(&route->response));
    if (response == NULL) {
        route->retry_ms = proxy_now(route->proxy) + RETRY_MS;
    } else if (route->etcd != NULL && !has_taken_over(route, response->own)) {
        route->rounds_done = route->rounds_begun;
    } else {
        if (route->etcd != NULL)
            leave_etcd(route);
        route->source_never_restored = response->never_restored;
        route->unconfirmed = false;
        if (route->arriving)
            arrive(route, response->own);
        if (response->n_moves > 0 &&
            response->moves[0]->phase >= SYNOD__V1__SHARD_RECORD__PHASE__MOVED)
            follow(route, response->moves[0], &arena);
        route->rounds_done = route->rounds_begun;
    }
    arena_release(&arena);
}

/* --- Rounds ----------------------------------------------------------------------------------- */

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct route *route = call->owner;
    buffer_clear(&route->response);
    buffer_append(&route->response, message);
}

/* A server without the service has an empty response: nothing has moved. */
static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct route *route = call->owner;
    route->proxy->changed = true;
    route->activating = false;
    route->answered = status->answered && !route->response.failed &&
                      (status->code == GRPC_OK || status->code == GRPC_UNIMPLEMENTED);
    if (!route->answered)
        route->retry_ms = proxy_now(route->proxy) + RETRY_MS;
    else if (route->reported_bytes > 0)
        buffer_consume(&route->etcd_leases, route->reported_bytes);
    route->reported_bytes = 0;
}

static void begin_round(struct route *route, struct grpc_connection *lane)
{
    struct bytes prefix = route->proxy->config.prefix;
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = (ProtobufCBinaryData){prefix.size, (uint8_t *)prefix.data};
    if (route->activating) {
        request.revision = route->activation.revision;
        request.has_compaction_key = route->activation.has_compaction_key;
        request.proof =
            (ProtobufCBinaryData){route->activation.proof_size, route->activation.proof};
    }
    route->reported_bytes = route->etcd_leases.size;
    request.etcd_leases = (void *)route->etcd_leases.data;
    request.n_etcd_leases = route->etcd_leases.size / sizeof *request.etcd_leases;
    buffer_clear(&route->response);
    grpc_call_begin(&route->call);
    route->begun_ms = proxy_now(route->proxy);
    route->rounds_begun++;
    if (grpc_call_pack(&route->call, &request.base))
        (void)grpc_call_start(
            &route->call, lane,
            route->activating ? "/synod.v1.Shard/Activate" : "/synod.v1.Shard/Locate", 0, false);
}

static bool round_due(const struct route *route)
{
    uint64_t now = proxy_now(route->proxy);
    if (grpc_call_active(&route->call) || now < route->retry_ms)
        return false;
    return route->arriving || route->rounds_done < route->rounds_wanted ||
           (now < route->hurry_ms && now >= route->begun_ms + PROXY_TICK_FAST_MS) ||
           ((route->etcd != NULL || route->unconfirmed) && now >= route->begun_ms + POLL_MS);
}

void route_maintain(struct route *route)
{
    if (route->answered) {
        route->answered = false;
        handle_response(route);
    }
    if (route->target.upstream != NULL)
        heed_target(route);
    /* A target may come back from a restore without the prefix. */
    route->arriving |= !list_empty(&route->sources) && !upstream_connected(route->cluster);
    upstream_maintain(route->cluster);
    sources_maintain(&route->sources);
    if (route->etcd != NULL)
        upstream_maintain(route->etcd);
    list_each (at, &route->retired) {
        struct upstream *upstream = container_of(at, struct upstream, link);
        if (upstream_idle(upstream) || proxy_now(route->proxy) >= upstream->retired_ms + RETIRED_MS)
            upstream_close(upstream);
    }
    struct grpc_connection *lane = upstream_lane(route->cluster, LANE_CALLS);
    bool identified = route->etcd == NULL || upstream_tried(route->etcd);
    if (flags_swapped(route) && !route->warned) {
        route->warned = true;
        proxy_log(route->proxy, LOG_ERROR, route_problem(route), "");
    }
    if (lane != NULL && identified && !flags_swapped(route) && round_due(route))
        begin_round(route, lane);
}

void route_open(struct route *route, struct proxy *proxy)
{
    *route = (struct route){.proxy = proxy, .rounds_wanted = 1};
    list_init(&route->retired);
    list_init(&route->sources);
    buffer_init(&route->response, proxy->mem, RESPONSE_BYTES_MAX);
    buffer_init(&route->etcd_leases, proxy->mem, ETCD_LEASES_BYTES_MAX);
    grpc_call_init(&route->call);
    route->call.owner = route;
    route->call.on_message = on_message;
    route->call.on_end = on_end;
    route->cluster = upstream_open(proxy, proxy->config.endpoints, 0);
    if (proxy->config.target.count > 0)
        target_open(&route->target, proxy);
    if (proxy->config.etcd.count > 0)
        route->etcd = upstream_open(proxy, proxy->config.etcd, 0);
}

void route_close(struct route *route)
{
    grpc_call_release(&route->call);
    buffer_release(&route->response);
    buffer_release(&route->etcd_leases);
    sources_close(&route->sources);
    target_close(&route->target);
    list_each (at, &route->retired)
        upstream_close(container_of(at, struct upstream, link));
    if (route->etcd != NULL)
        upstream_close(route->etcd);
    upstream_close(route->cluster);
}
