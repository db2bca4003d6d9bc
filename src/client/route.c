/* Follows a moved prefix to the cluster that has it now (src/service/shard/README.md).
 *
 * A target has one prefix and one source, and a move is final. So the clusters form a tree whose
 * root is the configured one, and a route is never forgotten.
 *
 * Invariant: a connection to a target carries only Locate and Activate until one of their responses
 * has shown the expected cluster, and that it is active. */
#include "client/task.h"

#include <stdio.h>
#include <stdlib.h>
#include <synod_shard.pb-c.h>

#define HOPS_MAX 8
#define CLUSTERS_MAX 256
#define ENDPOINTS_MAX 64
#define PROOF_MAX 64
#define REFRESH_MS 1000 /* between two lookups of the address of an unreachable target */

#define LOCATE "/synod.v1.Shard/Locate"
#define MOVED(text) GRPC_PREFIX_MOVED_HEAD text

struct target {
    struct synod_cluster cluster;
    struct synod_cluster *source;
    uint64_t id;
    struct scope prefix;
    /* The arguments of Activate. */
    int64_t revision;
    bool has_compaction_key;
    uint8_t proof[PROOF_MAX];
    size_t proof_size;

    struct pool pool; /* the endpoints */
    const char *endpoints_text;
    char *token;
    uint64_t refresh_ms;
    bool announced; /* to on_moved_write */
};

static struct target *target_of(struct synod_cluster *cluster)
{
    return container_of(cluster, struct target, cluster);
}

static struct bytes bytes_wire(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

/* --- Routes ---------------------------------------------------------------------------------- */

/* One hop; NULL: no move from this cluster is known to cover the keys. */
static struct synod_cluster *next_hop(struct synod_cluster *from, struct bytes keys)
{
    for (struct synod_cluster *at = from->next; at != NULL; at = at->next) {
        if (target_of(at)->source == from && bytes_begin(keys, scope_bytes(&target_of(at)->prefix)))
            return at;
    }
    return NULL;
}

struct synod_cluster *route_owner(struct synod_cluster *from, const struct scope *scope)
{
    struct synod_cluster *next;
    while (scope->known && (next = next_hop(from, scope_bytes(scope))) != NULL)
        from = next;
    return from;
}

void route_move(struct synod_task *task, struct synod_cluster *to)
{
    if (task->cluster == to)
        return;
    task->cluster->tasks--;
    to->tasks++;
    task->cluster = to;
    task->epoch = to->connection.epoch;
    task->tries = task->expired = 0;
}

struct synod_cluster *client_cluster_of(const struct synod_task *task)
{
    return task != NULL ? task->cluster : NULL;
}

struct synod_task *client_send_to(struct synod_task *task, struct synod_cluster *cluster)
{
    if (task != NULL && cluster != NULL)
        route_move(task, cluster);
    return task;
}

void route_release(struct synod *client)
{
    while (client->home.next != NULL) {
        struct target *target = target_of(client->home.next);
        client->home.next = target->cluster.next;
        failover_release(&target->cluster.failover);
        pool_release(&target->pool);
        free(target->token);
        free(target);
    }
}

/* --- Learning of a move ---------------------------------------------------------------------- */

/* Keeps the recorded endpoints that are as secure as the connection to the source. Returns NULL, or
 * an error message. */
static const char *set_endpoints(struct target *target, const char *text)
{
    const struct grpc_connection *source = &target->source->connection;
    bool tls = source->endpoints[source->endpoint].url.tls;
    struct pool pool = {0};
    char problem[400];
    size_t count = 0;
    size_t most = 1;
    bool plain = false;
    for (const char *at = text; *at != '\0' && most < ENDPOINTS_MAX; at++)
        most += *at == ',';
    const char *copy = (const char *)pool_join(&pool, synod_text(text), "").data;
    char *list = (char *)pool_join(&pool, synod_text(text), "").data;
    struct grpc_endpoint *endpoints = pool_array(&pool, most, sizeof *endpoints);
    for (char *one; !pool.failed && count < most && (one = strsep(&list, ",")) != NULL;) {
        one += strspn(one, " ");
        if (one[0] == '\0' ||
            !grpc_endpoint_parse(one, tls, &endpoints[count], problem, sizeof problem))
            continue;
        plain |= !endpoints[count].url.tls;
        count += endpoints[count].url.tls || !tls;
    }
    if (count == 0) {
        bool failed = pool.failed;
        pool_release(&pool);
        return failed  ? MOVED(", but there is no memory to follow it")
               : plain ? MOVED(" to a cluster without TLS, and a TLS client does not follow it "
                               "there; connect to it directly (see `synod shard list`)")
                       : MOVED(", but its recorded endpoints are invalid; see `synod shard list`");
    }
    grpc_connection_fail(&target->cluster.connection, "the cluster has new endpoints");
    failover_disconnect(&target->cluster.failover, "the cluster has new endpoints");
    pool_release(&target->pool);
    target->pool = pool;
    target->endpoints_text = copy;
    cluster_set_endpoints(&target->cluster, endpoints, count);
    return NULL;
}

static const char *add_target(struct synod_cluster *source, const Synod__V1__ShardRecord *move)
{
    struct synod *client = source->client;
    struct synod_cluster *last = &client->home;
    size_t clusters = 1;
    size_t hops = 1;
    for (; last->next != NULL; last = last->next)
        clusters++;
    for (struct synod_cluster *at = source; at != &client->home; at = target_of(at)->source)
        hops++;
    if (hops > HOPS_MAX || clusters >= CLUSTERS_MAX)
        return MOVED(", but a client follows at most 8 moves in a row, to 255 clusters in all; "
                     "connect to a later cluster (see `synod shard list`)");
    struct target *target = calloc(1, sizeof *target);
    if (target == NULL)
        return MOVED(", but there is no memory to follow it");
    cluster_init(&target->cluster, client, &target->token);
    target->source = source;
    target->id = move->cluster;
    scope_add(&target->prefix, bytes_wire(move->prefix));
    target->revision = move->revision;
    target->has_compaction_key = move->has_compaction_key;
    target->proof_size = bytes_copy(target->proof, bytes_wire(move->proof)).size;
    const char *problem = set_endpoints(target, move->endpoints);
    if (problem != NULL)
        free(target);
    else
        last->next = &target->cluster;
    return problem;
}

static const char spans[] = ROUTE_SPANS;

/* Takes a source's response to Locate. Returns NULL if there is a route for the keys now. */
static const char *learn(struct synod_cluster *source, const Synod__V1__ShardResponse *response,
                         struct bytes keys)
{
    const Synod__V1__ShardRecord *move = response->n_moves > 0 ? response->moves[0] : NULL;
    if (move == NULL || move->phase < SYNOD__V1__SHARD_RECORD__PHASE__MOVED ||
        !bytes_begin(keys, bytes_wire(move->prefix)) || move->proof.len > PROOF_MAX)
        return spans;
    if (move->endpoints[0] == '\0')
        return GRPC_PREFIX_UNCONFIRMED;
    struct synod_cluster *known = next_hop(source, keys);
    if (known == NULL)
        return add_target(source, move);
    target_of(known)->id = move->cluster; /* a restore changes it */
    if (strcmp(target_of(known)->endpoints_text, move->endpoints) == 0)
        return NULL;
    return set_endpoints(target_of(known), move->endpoints);
}

static void ask_locate(struct synod_task *task, const struct task_method *method)
{
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = (ProtobufCBinaryData){task->scope.size, task->scope.prefix};
    task_ask(task, method, &request.base);
}

/* --- A task whose keys have moved ------------------------------------------------------------ */

static void unpark(struct synod_task *task)
{
    task->method = task->parked_method;
    task->parked_method = NULL;
    grpc_call_swap_request(&task->call, &task->parked);
}

static void handle_move(struct synod_task *task, struct reply *reply)
{
    const char *problem = learn(task->cluster, reply->response, scope_bytes(&task->scope));
    unpark(task);
    if (problem != NULL) {
        task_refuse(task, problem == spans ? ERROR_PREFIX_MOVED : ERROR_CANNOT_FOLLOW, problem);
        return;
    }
    route_move(task, route_owner(task->cluster, &task->scope));
    task_retry(task);
}

static bool locate_refused(struct synod_task *task, const struct grpc_status *status)
{
    (void)status;
    unpark(task);
    task_refuse(task, ERROR_PREFIX_MOVED, GRPC_PREFIX_MOVED);
    return true;
}

bool route_follow(struct synod_task *task)
{
    static const struct task_method locate = {LOCATE, &synod__v1__shard_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_move,
                                              .refused = locate_refused};
    const struct task_method *method = task->method;
    if (!task->client->follows || !task->scope.known || task->internal || method == &locate)
        return false;
    struct synod_cluster *owner = route_owner(task->cluster, &task->scope);
    task_cancel(task);
    task->retry_ms = 0;
    if (owner != task->cluster) {
        route_move(task, owner);
        task_retry(task);
        return true;
    }
    grpc_call_swap_request(&task->call, &task->parked);
    ask_locate(task, &locate);
    task->parked_method = method;
    return true;
}

bool route_choose(struct synod_task *task)
{
    if (!task->client->follows || task->internal || task->parked_method != NULL)
        return true;
    struct bytes request = grpc_call_request(&task->call);
    struct scope scope = scope_of(task->method->path, request, NULL, NULL);
    if (scope.known)
        task->scope = scope;
    if (list_empty(&task->lease_link)) /* lease.c decides where a lease is renewed */
        route_move(task, route_owner(task->cluster, &task->scope));
    return !scope.known || leases_admit(task, request);
}

/* Taking a lock and arriving at a barrier are retried like reads, but they write. */
static bool writes(const struct task_method *method)
{
    return method->path != NULL && ((method->flags & SYNOD_CALL_READS) == 0 ||
                                    strcmp(method->path, "/synod.v1.Lock/Acquire") == 0 ||
                                    strcmp(method->path, "/synod.v1.Barrier/Arrive") == 0);
}

void route_announce(struct synod_task *task)
{
    struct synod *client = task->client;
    if (task->cluster == &client->home || client->on_moved_write == NULL || task->internal ||
        !writes(task->method))
        return;
    struct target *target = target_of(task->cluster);
    if (!target->announced)
        client->on_moved_write(client->owner, scope_bytes(&target->prefix), target->id,
                               target->endpoints_text);
    target->announced = true;
}

/* --- Checking a target ----------------------------------------------------------------------- */

static void handle_identity(struct synod_task *task, struct reply *reply);

static void activate(struct synod_task *task, struct target *target)
{
    /* It counts as a read, because it is safe to repeat and no user sees its outcome. */
    static const struct task_method method = {"/synod.v1.Shard/Activate",
                                              &synod__v1__shard_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_identity};
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.revision = target->revision;
    request.has_compaction_key = target->has_compaction_key;
    request.proof = (ProtobufCBinaryData){target->proof_size, target->proof};
    task_ask(task, &method, &request.base);
}

static void reject(struct synod_task *task)
{
    const struct grpc_connection *connection = &task->cluster->connection;
    char why[sizeof task->message];
    snprintf(why, sizeof why,
             "%.120s: this is not the cluster %" PRIx64
             " that received the prefix; see `synod shard list`",
             connection->endpoints[connection->endpoint].text, target_of(task->cluster)->id);
    task_end(task, SYNOD_UNAVAILABLE, GRPC_UNAVAILABLE, why);
}

/* A cluster that was bootstrapped again has the same ID, but no record. */
static void handle_identity(struct synod_task *task, struct reply *reply)
{
    struct target *target = target_of(task->cluster);
    const Synod__V1__ShardRecord *own = ((const Synod__V1__ShardResponse *)reply->response)->own;
    if (reply->view.cluster_id != target->id || own == NULL ||
        !bytes_equal(bytes_wire(own->prefix), scope_bytes(&target->prefix))) {
        reject(task);
    } else if (own->phase != SYNOD__V1__SHARD_RECORD__PHASE__ACTIVE) {
        activate(task, target);
    } else {
        task->cluster->checked = task->epoch == task->cluster->connection.epoch;
        task_conclude(task, reply);
    }
}

/* etcd or a proxy listens at this address now. */
static bool identity_refused(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_UNIMPLEMENTED)
        reject(task);
    return task->over;
}

/* Asks a cluster about the target's prefix, in the background. NULL: there is no memory. */
static struct synod_task *start_internal(struct target *target, struct synod_cluster *at,
                                         const struct task_method *method)
{
    struct synod_task *task = task_new(at->client, sizeof *task);
    if (task == NULL)
        return NULL;
    task->internal = true;
    task->scope = target->prefix;
    route_move(task, at);
    ask_locate(task, method);
    task_orphan(task_start(task));
    return task;
}

bool route_check(struct synod_cluster *cluster)
{
    static const struct task_method method = {LOCATE, &synod__v1__shard_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_identity,
                                              .refused = identity_refused};
    if (cluster->check == NULL)
        cluster->check = start_internal(target_of(cluster), cluster, &method);
    return cluster->check != NULL;
}

static void handle_address(struct synod_task *task, struct reply *reply)
{
    (void)learn(task->cluster, reply->response, scope_bytes(&task->scope));
    task_conclude(task, reply);
}

void route_refresh(struct synod_task *task)
{
    static const struct task_method method = {LOCATE, &synod__v1__shard_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_address};
    struct synod_cluster *cluster = task->cluster;
    if (cluster->checked || cluster->connection.epoch == 0 || task->internal ||
        task_now(task) < target_of(cluster)->refresh_ms)
        return;
    target_of(cluster)->refresh_ms = task_now(task) + REFRESH_MS;
    (void)start_internal(target_of(cluster), target_of(cluster)->source, &method);
}
