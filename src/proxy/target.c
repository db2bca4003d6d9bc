/* Asks the cluster in --to whether it has received the proxy's prefix (target.h). */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"

#include <synod_shard.pb-c.h>

#define ASK_EVERY_MS 100U
#define SILENT_MS 1000U

/* An import from etcd covers every prefix, but is no split. */
static bool has_prefix(const Synod__V1__ShardRecord *own, struct bytes prefix)
{
    return own != NULL && own->phase == SYNOD__V1__SHARD_RECORD__PHASE__ACTIVE && !own->from_etcd &&
           bytes_begin(prefix, bytes_of(own->prefix.data, own->prefix.len));
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct target_query *query = call->owner;
    struct proxy *proxy = query->upstream->proxy;
    struct arena arena;
    arena_init(&arena, proxy->mem);
    const Synod__V1__ShardResponse *response =
        message_unpack(&arena, &synod__v1__shard_response__descriptor, message);
    if (response != NULL) {
        query->answer = TARGET_LACKS_PREFIX;
        if (has_prefix(response->own, proxy->config.prefix)) {
            query->answer = TARGET_HAS_PREFIX;
            query->prefix_size = response->own->prefix.len;
        }
        query->awaited_ms = 0;
        query->reported_silent = false;
        proxy->changed = true;
    }
    arena_release(&arena);
}

/* A failed question is repeated like an answered one. */
static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    (void)call;
    (void)status;
}

static void ask(struct target_query *query)
{
    struct proxy *proxy = query->upstream->proxy;
    struct grpc_connection *lane = upstream_lane(query->upstream, LANE_CALLS);
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = message_data(proxy->config.prefix);
    if (query->awaited_ms == 0)
        query->awaited_ms = proxy_now(proxy);
    if (lane == NULL)
        return;
    query->asked_ms = proxy_now(proxy);
    grpc_call_begin(&query->call);
    if (grpc_call_pack(&query->call, &request.base))
        (void)grpc_call_start(&query->call, lane, "/synod.v1.Shard/Locate", 0, false);
}

void target_maintain(struct target_query *query)
{
    struct proxy *proxy = query->upstream->proxy;
    upstream_maintain(query->upstream);
    if (!grpc_call_active(&query->call) && proxy_now(proxy) >= query->asked_ms + ASK_EVERY_MS)
        ask(query);
    if (target_is_silent(query) && !query->reported_silent) {
        query->reported_silent = true;
        proxy_log(proxy, LOG_WARN,
                  "the cluster in --to does not answer; it must list the members of a Synod "
                  "cluster that has a quorum",
                  "");
    }
}

void target_ask_again(struct target_query *query)
{
    grpc_call_cancel(&query->call);
    query->asked_ms = 0;
    if (query->answer == TARGET_LACKS_PREFIX) /* a move is final, so the other answer stays true */
        query->answer = TARGET_UNKNOWN;
}

bool target_is_silent(const struct target_query *query)
{
    return query->awaited_ms != 0 &&
           proxy_now(query->upstream->proxy) >= query->awaited_ms + SILENT_MS;
}

bool target_is_cluster(const struct target_query *query, uint64_t cluster)
{
    return query->upstream != NULL && query->upstream->cluster == cluster;
}

void target_open(struct target_query *query, struct proxy *proxy)
{
    *query = (struct target_query){.upstream = upstream_open(proxy, proxy->config.target, 0)};
    grpc_call_init(&query->call);
    query->call.owner = query;
    query->call.on_message = on_message;
    query->call.on_end = on_end;
}

struct upstream *target_take(struct target_query *query)
{
    struct upstream *upstream = query->upstream;
    grpc_call_release(&query->call);
    query->upstream = NULL;
    return upstream;
}

void target_close(struct target_query *query)
{
    if (query->upstream != NULL)
        upstream_close(target_take(query));
}
