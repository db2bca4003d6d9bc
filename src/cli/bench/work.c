/*
 * The requests of each bench workload.
 *
 * A key is the prefix and a zero-padded number. By default, a value is a window into one run of
 * random letters, which costs nothing per request. In the watch workload, a value begins with the
 * put's start time, from which the event's latency is computed.
 */
#include "cli/bench/bench.h"

static const struct grpc_status lost = {.code = GRPC_UNAVAILABLE, .message = "no stream"};

static ProtobufCBinaryData key_of(const struct bench *bench, uint64_t index, uint8_t *ret_key)
{
    size_t prefix = strlen(bench->config.prefix);
    size_t size = bench->config.key_size;
    memcpy(ret_key, bench->config.prefix, prefix);
    for (size_t i = size; i > prefix; i--) {
        ret_key[i - 1] = (uint8_t)('0' + index % 10);
        index /= 10;
    }
    return (ProtobufCBinaryData){size, ret_key};
}

static uint64_t next_index(struct bench *bench)
{
    if (bench->config.sequential || bench->phase == BENCH_FILL)
        return bench->next_key++ % bench->config.keys;
    return prng_below(&bench->prng, bench->config.keys);
}

static void *message_alloc(void *owner, size_t size)
{
    return arena_alloc(owner, size);
}

static void message_free(void *owner, void *at)
{
    (void)owner;
    (void)at;
}

/* Valid until the next call; NULL if the message is malformed. */
static const void *unpack(struct bench *bench, const ProtobufCMessageDescriptor *type,
                          struct bytes message)
{
    ProtobufCAllocator allocator = {message_alloc, message_free, &bench->message};
    arena_reset(&bench->message);
    return protobuf_c_message_unpack(type, &allocator, message.size, message.data);
}

/* --- Keys ------------------------------------------------------------------------------------- */

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    bench_complete(container_of(call, struct bench_worker, call), status);
}

static bool start(struct bench_worker *worker, enum bench_series series,
                  const struct rpc_method *method, const ProtobufCMessage *request)
{
    worker->series = series;
    worker->call.on_end = on_end;
    grpc_call_begin(&worker->call);
    grpc_call_pack(&worker->call, request);
    return grpc_call_start(&worker->call, &worker->lane->connection, method->path,
                           worker->lane->bench->config.timeout_ms, false);
}

/* Valid until the next call. */
static uint8_t *next_value(struct bench *bench, uint64_t index)
{
    const struct bench_config *config = &bench->config;
    if (config->values == VALUES_LETTERS)
        return bench->value + prng_below(&bench->prng, VALUES_SLACK);
    if (config->values == VALUES_RANDOM)
        values_random(&bench->prng, bench->value, config->value_size);
    else
        values_pod(config->seed, index, ++bench->puts, bench->value, config->value_size);
    return bench->value;
}

static bool start_put(struct bench *bench, struct bench_worker *worker)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t key[BENCH_KEY_MAX];
    uint64_t index = next_index(bench);
    request.key = key_of(bench, index, key);
    request.value.data = next_value(bench, index);
    request.value.len = bench->config.value_size;
    if (bench->config.kind == BENCH_WATCH)
        store_u64(request.value.data, worker->started_ns);
    return start(worker, SERIES_WRITE, &rpc_put, &request.base);
}

/* Assembling a large response would cost the generator as much as it costs the server to send. */
static void discard(struct grpc_call *call, struct bytes bytes)
{
    (void)call;
    (void)bytes;
}

static bool start_read(struct bench *bench, struct bench_worker *worker)
{
    static const struct rpc_method streamed = {.path = "/etcdserverpb.KV/RangeStream"};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint8_t key[BENCH_KEY_MAX];
    uint8_t end[BENCH_KEY_MAX];
    uint64_t index = next_index(bench);
    request.key = key_of(bench, index, key);
    request.serializable = bench->config.serializable;
    if (bench->config.kind == BENCH_RANGE && bench->config.span > 1) {
        request.range_end = key_of(bench, index + bench->config.span, end);
        request.limit = (int64_t)bench->config.span;
    }
    worker->call.on_bytes = discard;
    return start(worker, SERIES_READ, bench->config.range_stream ? &streamed : &rpc_range,
                 &request.base);
}

/* --- Leases ----------------------------------------------------------------------------------- */

static void on_granted(struct grpc_call *call, struct bytes message)
{
    struct bench_worker *worker = container_of(call, struct bench_worker, call);
    const Etcdserverpb__LeaseGrantResponse *response =
        unpack(worker->lane->bench, rpc_lease_grant.response, message);
    worker->lease = response != NULL ? response->id : 0;
}

/* A keep-alive's answer ends the request although its stream goes on. A TTL of zero says that the
 * lease is gone: take a new one. */
static void on_kept_alive(struct grpc_call *call, struct bytes message)
{
    struct bench_worker *worker = container_of(call, struct bench_worker, call);
    struct grpc_status status = {.code = GRPC_OK};
    const Etcdserverpb__LeaseKeepAliveResponse *response =
        unpack(worker->lane->bench, &etcdserverpb__lease_keep_alive_response__descriptor, message);
    if (response == NULL || response->ttl <= 0) {
        status = (struct grpc_status){.code = GRPC_NOT_FOUND, .message = "lease has expired"};
        worker->lease = 0;
        grpc_call_cancel(call);
    }
    bench_complete(worker, &status);
}

/* Such a stream ends only by failing; its worker may be waiting rather than in flight. */
static void on_keep_alive_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct bench_worker *worker = container_of(call, struct bench_worker, call);
    if (list_empty(&worker->link))
        bench_complete(worker, status->code != GRPC_OK ? status : &lost);
}

static bool start_lease(struct bench *bench, struct bench_worker *worker)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseKeepAliveRequest keep = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct grpc_call *call = &worker->call;
    grant.ttl = bench->config.ttl;
    keep.id = worker->lease;
    worker->setting_up = bench->config.kind == BENCH_LEASE_KEEP_ALIVE && worker->lease == 0;
    if (worker->lease == 0) {
        call->on_message = worker->setting_up ? on_granted : NULL;
        return start(worker, SERIES_LEASE, &rpc_lease_grant, &grant.base);
    }
    if (grpc_call_active(call)) {
        grpc_call_pack(call, &keep.base);
        grpc_call_push(call, false);
        return true;
    }
    call->on_message = on_kept_alive;
    call->on_end = on_keep_alive_end;
    grpc_call_begin(call);
    grpc_call_pack(call, &keep.base);
    return grpc_call_start(call, &worker->lane->connection, rpc_lease_keep_alive_path, 0, true);
}

bool work_start(struct bench_worker *worker)
{
    struct bench *bench = worker->lane->bench;
    enum bench_kind kind = bench->phase == BENCH_FILL ? BENCH_PUT : bench->config.kind;
    if (kind == BENCH_MIXED)
        kind = prng_below(&bench->prng, 100) < bench->config.reads_percent ? BENCH_GET : BENCH_PUT;
    if (kind == BENCH_PUT || kind == BENCH_WATCH)
        return start_put(bench, worker);
    if (kind == BENCH_GET || kind == BENCH_RANGE)
        return start_read(bench, worker);
    return start_lease(bench, worker);
}

/* --- Watchers --------------------------------------------------------------------------------- */

/* Reader and writer are this one process, so their clocks agree. */
static void on_events(struct grpc_call *call, struct bytes message)
{
    struct bench *bench = call->owner;
    const Etcdserverpb__WatchResponse *response =
        unpack(bench, &etcdserverpb__watch_response__descriptor, message);
    uint64_t now = uv_hrtime();
    if (response != NULL && response->created && !response->canceled) {
        bench->watchers_created++;
        bench->event_last_ns = now;
    }
    for (size_t i = 0; response != NULL && i < response->n_events; i++) {
        const Mvccpb__KeyValue *pair = response->events[i]->kv;
        uint64_t started = pair != NULL && pair->value.len >= 8 ? load_u64(pair->value.data) : 0;
        if (bench->phase < BENCH_MEASURE || started < bench->started_ns)
            continue;
        bench->event_last_ns = now;
        histogram_record(&bench->series[SERIES_EVENT], now - started);
    }
}

static void on_events_end(struct grpc_call *call, const struct grpc_status *status)
{
    bench_count_error(call->owner, SERIES_EVENT, status);
}

/* Watcher i watches key i modulo the number of keys, so each put is seen by watchers / keys. */
void work_watch(struct bench *bench, struct grpc_call *streams, size_t count)
{
    const struct bench_config *config = &bench->config;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    uint8_t key[BENCH_KEY_MAX];
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    for (size_t i = 0, watcher = 0; i < count; i++) {
        struct grpc_call *call = &streams[i];
        grpc_call_init(call);
        call->owner = bench;
        call->on_message = on_events;
        call->on_end = on_events_end;
        grpc_call_begin(call);
        for (; watcher < config->watchers * (i + 1) / count; watcher++) {
            create.key = key_of(bench, watcher % config->keys, key);
            grpc_call_pack(call, &request.base);
        }
        if (!grpc_call_start(call, &bench->lanes[i % config->connections].connection,
                             rpc_watch_path, 0, true))
            on_events_end(call, &lost);
    }
}
