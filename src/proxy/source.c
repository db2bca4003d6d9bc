/* Detects a prefix with two owners. Once a second, it asks each cluster that the proxy's prefix has
 * left whether it serves the prefix again, and logs the repair command if it does. */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"
#include "service/shard/command.h"

#include <synod_shard.pb-c.h>

#define SOURCES_MAX 8U /* the latest, in a chain of moves */
#define ASK_EVERY_MS 1000U
#define TIMEOUT_MS 2000U
#define SERVES_MS 15000U /* after its last answer; covers a failover */
#define LOG_EVERY_MS 60000U

struct source {
    struct list link;
    struct proxy *proxy;
    struct grpc_endpoint endpoints[PROXY_ENDPOINTS_MAX];
    struct grpc_connection connection;
    struct grpc_call call;
    char repair[3 * SHARD_ENDPOINTS_MAX]; /* the command */
    bool failed;                          /* the last call; another member gets the next */
    uint64_t asked_ms;
    uint64_t served_ms; /* when it last answered that it serves the prefix; 0: it does not */
    uint64_t logged_ms;
};

static bool serves(const struct proxy *proxy, const Synod__V1__ShardResponse *response)
{
    struct shard own = {0};
    if (response->own != NULL)
        own = (struct shard){response->own->phase, .prefix = bytes_of(response->own->prefix.data,
                                                                      response->own->prefix.len)};
    /* The target may have taken over the addresses of a retired source. */
    return response->header->cluster_id != proxy->route.cluster->cluster &&
           shard_serves(&own,
                        response->n_moves > 0 ? (enum shard_phase)response->moves[0]->phase
                                              : SHARD_NONE,
                        proxy->config.prefix);
}

static void note_answer(struct source *source, bool serving)
{
    uint64_t now = proxy_now(source->proxy);
    if (serving && (source->served_ms == 0 || now >= source->logged_ms + LOG_EVERY_MS)) {
        char line[LOG_LINE_MAX];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "repair", source->repair);
        proxy_log(source->proxy, LOG_ERROR,
                  "the prefix has two owners: its source has forgotten the move, and serves it "
                  "again; this proxy stays with the target",
                  line);
        source->logged_ms = now;
    } else if (!serving && source->served_ms != 0) {
        proxy_log(source->proxy, LOG_INFO, "the prefix has one owner again", "");
    }
    source->served_ms = serving ? now : 0;
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct source *source = call->owner;
    struct arena arena;
    arena_init(&arena, source->proxy->mem);
    const Synod__V1__ShardResponse *response =
        message_unpack(&arena, &synod__v1__shard_response__descriptor, message);
    if (response != NULL && response->header != NULL)
        note_answer(source, serves(source->proxy, response));
    arena_release(&arena);
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct source *source = call->owner;
    source->failed = status->code != GRPC_OK;
}

static void ask(struct source *source)
{
    struct bytes prefix = source->proxy->config.prefix;
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = (ProtobufCBinaryData){prefix.size, (uint8_t *)prefix.data};
    if (source->failed && source->connection.state == GRPC_READY)
        grpc_connection_fail(&source->connection, "the member does not answer");
    source->failed = false;
    source->asked_ms = proxy_now(source->proxy);
    grpc_call_begin(&source->call);
    if (grpc_call_pack(&source->call, &request.base))
        (void)grpc_call_start(&source->call, &source->connection, "/synod.v1.Shard/Locate",
                              TIMEOUT_MS, false);
}

void sources_maintain(struct list *sources)
{
    list_each (at, sources) {
        struct source *source = container_of(at, struct source, link);
        if (!grpc_call_active(&source->call) &&
            proxy_now(source->proxy) >= source->asked_ms + ASK_EVERY_MS)
            ask(source);
    }
}

bool sources_serve(const struct list *sources)
{
    bool found = false;
    list_each (at, sources) {
        const struct source *source = container_of(at, struct source, link);
        found |= source->served_ms != 0 && proxy_now(source->proxy) < source->served_ms + SERVES_MS;
    }
    return found;
}

static void source_close(struct source *source)
{
    list_remove(&source->link);
    grpc_call_release(&source->call);
    grpc_connection_close(&source->connection);
    mem_free(source->proxy->mem, source, sizeof *source);
}

static void list_urls(const struct upstream *upstream, char ret_urls[SHARD_ENDPOINTS_MAX])
{
    struct text list = text_of(ret_urls, SHARD_ENDPOINTS_MAX);
    for (size_t i = 0; i < upstream->listed_count; i++)
        text_print(&list, "%s%s", i > 0 ? "," : "", upstream->listed[i].url);
}

void sources_add(struct list *sources, const struct upstream *left, struct bytes prefix,
                 const struct upstream *target)
{
    size_t count = 0;
    list_each (at, sources)
        count++;
    if (count == SOURCES_MAX)
        source_close(container_of(sources->next, struct source, link));
    struct source *source = mem_zero(left->proxy->mem, sizeof *source);
    char from[SHARD_ENDPOINTS_MAX], to[SHARD_ENDPOINTS_MAX];
    struct text repair = text_of(source->repair, sizeof source->repair);
    for (size_t i = 0; i < left->listed_count; i++)
        source->endpoints[i] = left->listed[i].endpoint;
    list_urls(left, from);
    list_urls(target, to);
    shard_repair_command(&repair, prefix, from, to);
    source->proxy = left->proxy;
    source->connection.endpoints = source->endpoints;
    source->connection.endpoints_count = left->listed_count;
    grpc_connection_open(&source->connection, &left->proxy->client);
    grpc_call_init(&source->call);
    source->call.owner = source;
    source->call.on_message = on_message;
    source->call.on_end = on_end;
    list_push(sources, &source->link);
}

void sources_close(struct list *sources)
{
    list_each (at, sources)
        source_close(container_of(at, struct source, link));
}
