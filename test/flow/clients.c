/* Clients of the four protocols. Every value begins with a marker and its kind, so a client finds,
 * compares and counts the values in its responses without parsing the protocol around them. */
#include "flow.h"

#include "front/grpc/encoding.h"
#include "service/znode/jute.h"

#include <etcd_rpc.pb-c.h>
#include <openssl/evp.h>

#define MARKER "Zflowmarker"
#define MARKER_SIZE (sizeof MARKER - 1)
#define VALUE_MAX (600 * KIB)

static const char *const keys[VALUES] = {"/tiny", "/small", "/big", "/jobs"};

/* --- Values ----------------------------------------------------------------------------------- */

/* A value is valid base64, which is how Consul takes and returns it. */
static struct bytes value_bytes(enum value value)
{
    static uint8_t values[VALUES][VALUE_MAX];
    uint8_t *data = values[value];
    if (data[0] == 0) {
        struct prng prng = prng_seed(value);
        for (size_t i = 0; i < VALUE_MAX; i++)
            data[i] = (uint8_t)(i < MARKER_SIZE ? MARKER[i] : 'a' + (int)prng_below(&prng, 26));
        data[MARKER_SIZE] = (uint8_t)('0' + value);
    }
    return bytes_of(data, value == TINY ? 64 : value == BIG ? flow.big_size : 16 * KIB);
}

static void receive_values(struct channel *channel, struct bytes bytes)
{
    while (bytes.size > 0) {
        if (channel->matched < MARKER_SIZE) {
            char next = (char)bytes_take(&bytes, 1).data[0];
            channel->matched =
                next == MARKER[channel->matched] ? channel->matched + 1 : next == MARKER[0];
            continue;
        }
        if (channel->matched == MARKER_SIZE)
            channel->value = (enum value)(bytes.data[0] % VALUES);
        struct bytes rest = bytes_from(value_bytes(channel->value), channel->matched);
        struct bytes part = bytes_take(&bytes, rest.size);
        require(bytes_begin(rest, part), "values arrive intact");
        channel->matched += part.size;
        if (part.size == rest.size) {
            channel->matched = 0;
            channel->jobs += channel->value == JOB;
            channel->arrived += channel->value != JOB;
        }
    }
}

static struct channel *expect_values(struct channel *channel, enum value value, unsigned count)
{
    channel->expected += count;
    flow.requested += count * value_bytes(value).size;
    return channel;
}

bool channel_complete(const struct client *client, const struct channel *channel)
{
    if (!channel->listens)
        return channel->arrived == channel->expected &&
               (client->protocol != ETCD || channel->succeeded);
    if (flow.clients[client->protocol].evicted) /* the publisher's last writes may be lost */
        return channel->arrived >= channel->expected;
    return channel->arrived == channel->expected + flow.published[client->protocol];
}

/* --- etcd ------------------------------------------------------------------------------------- */

static struct channel *channel_of(struct client *client, int32_t id)
{
    return &client->channels[id / 2];
}

static int on_header(nghttp2_session *http2, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags,
                     void *client)
{
    (void)http2;
    (void)flags;
    if (bytes_is(bytes_of(name, name_size), "grpc-status"))
        channel_of(client, frame->hd.stream_id)->succeeded =
            bytes_is(bytes_of(value, value_size), "0");
    return 0;
}

static int on_data(nghttp2_session *http2, uint8_t flags, int32_t id, const uint8_t *data,
                   size_t size, void *client)
{
    (void)http2;
    (void)flags;
    channel_of(client, id)->window_owed += size;
    receive_values(channel_of(client, id), bytes_of(data, size));
    return 0;
}

static int on_close(nghttp2_session *http2, int32_t id, uint32_t error, void *client)
{
    (void)http2;
    (void)error;
    channel_of(client, id)->closed = true;
    return 0;
}

static ssize_t read_request(nghttp2_session *http2, int32_t id, uint8_t *into, size_t most,
                            uint32_t *flags, nghttp2_data_source *source, void *client)
{
    (void)http2;
    (void)source;
    struct channel *channel = channel_of(client, id);
    size_t size = min_u64(most, channel->request.size);
    if (size == 0)
        return NGHTTP2_ERR_DEFERRED;
    memcpy(into, channel->request.data, size);
    buffer_consume(&channel->request, size);
    if (channel->request.size == 0 && !channel->listens)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)size;
}

static void etcd_open(struct client *client)
{
    static const uint32_t windows[] = {4 * KIB, 64 * KIB, 64 * KIB, 1024 * KIB};
    nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                     windows[draw_below(COUNT_OF(windows))]};
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;
    ensure(nghttp2_session_callbacks_new(&callbacks) == 0);
    ensure(nghttp2_option_new(&option) == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    nghttp2_option_set_no_auto_window_update(option, 1);
    ensure(nghttp2_session_client_new2(&client->http2, callbacks, client, option) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);
    nghttp2_submit_settings(client->http2, NGHTTP2_FLAG_NONE, &window, 1);
    nghttp2_submit_window_update(client->http2, NGHTTP2_FLAG_NONE, 0, 1 << 30);
}

static ProtobufCBinaryData binary(const char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)(uintptr_t)text};
}

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){binary(name).data, binary(value).data, strlen(name), strlen(value),
                        NGHTTP2_NV_FLAG_NONE};
}

static struct channel *etcd_call(struct client *client, const char *path,
                                 const ProtobufCMessage *message)
{
    ensure(client->channels_count < CHANNELS_MAX);
    struct channel *channel = &client->channels[client->channels_count++];
    size_t size = protobuf_c_message_get_packed_size(message);
    buffer_init(&channel->request, &flow.clients_mem, INT32_MAX);
    uint8_t *at = buffer_extend(&channel->request, FRAMING_HEADER_SIZE + size);
    framing_header_store(at, (uint32_t)size);
    protobuf_c_message_pack(message, at + FRAMING_HEADER_SIZE);
    nghttp2_nv fields[] = {field(":method", "POST"), field(":scheme", "http"), field(":path", path),
                           field(":authority", "localhost"),
                           field("content-type", "application/grpc")};
    nghttp2_data_provider provider = {.read_callback = read_request};
    channel->id =
        nghttp2_submit_request(client->http2, NULL, fields, COUNT_OF(fields), &provider, NULL);
    return channel;
}

static void etcd_put(struct client *client, const char *key, struct bytes value)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = binary(key);
    put.value = (ProtobufCBinaryData){value.size, (uint8_t *)(uintptr_t)value.data};
    (void)etcd_call(client, "/etcdserverpb.KV/Put", &put.base);
}

static struct channel *etcd_range(struct client *client, const char *key, const char *end)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = binary(key);
    range.range_end = binary(end);
    range.serializable = draw_below(2) == 0;
    return etcd_call(client, "/etcdserverpb.KV/Range", &range.base);
}

static struct channel *etcd_txn(struct client *client)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp write = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp read = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&write, &read};
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    put.key = binary("other");
    range.key = binary(keys[BIG]);
    write.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    write.request_put = &put;
    read.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    read.request_range = &range;
    txn.success = ops;
    txn.n_success = COUNT_OF(ops);
    return expect_values(etcd_call(client, "/etcdserverpb.KV/Txn", &txn.base), BIG, 1);
}

/* Watches the big value and the published ones, from the first revision. */
static struct channel *etcd_watch(struct client *client)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest watch = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = binary(keys[BIG]);
    create.range_end = binary("/f");
    create.start_revision = 1;
    watch.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    watch.create_request = &create;
    struct channel *channel = etcd_call(client, "/etcdserverpb.Watch/Watch", &watch.base);
    channel->listens = true;
    return expect_values(channel, BIG, 1);
}

/* --- The other protocols ---------------------------------------------------------------------- */

static void redis_add(struct client *client, enum value value)
{
    struct bytes data = value_bytes(value);
    buffer_print(&client->unsent,
                 "*5\r\n$4\r\nXADD\r\n$%zu\r\n%s\r\n$1\r\n*\r\n$1\r\nf\r\n$%zu\r\n",
                 strlen(keys[value]), keys[value], data.size);
    buffer_append(&client->unsent, data);
    buffer_text(&client->unsent, "\r\n");
}

static void zookeeper_begin(struct buffer *out, enum jute_opcode opcode, const char *path,
                            size_t rest)
{
    jute_int(out, (int32_t)(3 * sizeof(int32_t) + strlen(path) + rest));
    jute_int(out, 1);
    jute_int(out, opcode);
    jute_bytes(out, bytes_text(path));
}

static void zookeeper_create(struct buffer *out, const char *path, struct bytes data)
{
    static const char acl_and_flags[] = "\0\0\0\1\0\0\0\37\0\0\0\5world\0\0\0\6anyone\0\0\0";
    zookeeper_begin(out, JUTE_CREATE, path, sizeof(int32_t) + data.size + sizeof acl_and_flags);
    jute_bytes(out, data);
    buffer_append(out, bytes_of(acl_and_flags, sizeof acl_and_flags));
}

static void consul_put(struct buffer *out, const char *path, struct bytes body)
{
    buffer_print(out, "PUT /v1/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %zu\r\n\r\n", path,
                 body.size);
    buffer_append(out, body);
}

static void consul_set(struct buffer *out, const char *key, struct bytes base64)
{
    static uint8_t decoded[VALUE_MAX];
    char path[32];
    int size = EVP_DecodeBlock(decoded, base64.data, (int)base64.size);
    snprintf(path, sizeof path, "kv%s", key);
    consul_put(out, path, bytes_of(decoded, (size_t)size));
}

/* --- Requests --------------------------------------------------------------------------------- */

static enum protocol protocol_of(enum client_role role)
{
    if (role >= ZOOKEEPER_GET)
        return role == ZOOKEEPER_GET ? ZOOKEEPER : CONSUL;
    return role >= REDIS_GET ? REDIS : ETCD;
}

struct channel *client_get(struct client *client, enum value value)
{
    struct buffer *out = &client->unsent;
    if (client->protocol == ETCD)
        return expect_values(etcd_range(client, keys[value], ""), value, 1);
    if (client->protocol == REDIS) {
        buffer_print(out, "XRANGE %s - + COUNT 1\r\n", keys[value]);
    } else if (client->protocol == ZOOKEEPER) {
        zookeeper_begin(out, JUTE_GET_DATA, keys[value], 1);
        buffer_u8(out, 0);
    } else {
        buffer_print(out, "GET /v1/kv%s HTTP/1.1\r\nHost: localhost\r\n\r\n", keys[value]);
    }
    return expect_values(client->channels, value, 1);
}

/* Waits for earlier writes, which may have to raise the cluster version first. */
static void await_writes(struct client *client)
{
    (void)client_serve(client);
    const struct channel *channel = client_get(client, TINY);
    for (unsigned i = 0; !channel_complete(client, channel); i++) {
        require(i < 1000, "an idle server answers");
        (void)client_serve(client);
    }
}

static void write_value(struct client *writer, enum value value)
{
    if (flow.stored[writer->protocol][value])
        return;
    flow.stored[writer->protocol][value] = true;
    if (writer->protocol == ETCD)
        etcd_put(writer, keys[value], value_bytes(value));
    else if (writer->protocol == REDIS)
        redis_add(writer, value);
    else if (writer->protocol == ZOOKEEPER)
        zookeeper_create(&writer->unsent, keys[value], value_bytes(value));
    else
        consul_set(&writer->unsent, keys[value], value_bytes(value));
    await_writes(writer);
}

void store_values(enum client_role role)
{
    struct client *writer = &flow.clients[protocol_of(role)];
    write_value(writer, TINY);
    write_value(writer, SMALL);
    if (role != ETCD_LIST && role != REDIS_WORKER && role != REDIS_SUBSCRIBER)
        write_value(writer, BIG);
    for (unsigned i = 0; i < LIST_LENGTH; i++) {
        if (role == ETCD_LIST)
            etcd_put(writer, (char[]){'l', (char)('a' + i), '\0'}, value_bytes(SMALL));
        else if (role == REDIS_WORKER)
            redis_add(writer, JOB);
    }
    await_writes(writer);
}

void publish(enum protocol protocol)
{
    struct client *writer = &flow.clients[protocol];
    struct bytes data = value_bytes(SMALL);
    flow.published[protocol]++;
    if (protocol == ETCD) {
        etcd_put(writer, "/events", data);
    } else {
        buffer_print(&writer->unsent, "*3\r\n$7\r\nPUBLISH\r\n$6\r\nevents\r\n$%zu\r\n", data.size);
        buffer_append(&writer->unsent, data);
        buffer_text(&writer->unsent, "\r\n");
    }
    (void)client_send(writer);
}

static struct channel *etcd_request(struct client *client)
{
    if (client->role == ETCD_GET)
        return client_get(client, draw_below(4) == 0 ? SMALL : BIG);
    if (client->role == ETCD_LIST)
        return expect_values(etcd_range(client, "l", "m"), SMALL, LIST_LENGTH);
    return client->role == ETCD_TXN ? etcd_txn(client) : etcd_watch(client);
}

void client_request(struct client *client)
{
    bool idle = channel_complete(client, client->channels);
    if (client->protocol == ETCD && client->channels_count < CHANNELS_MAX / 2) {
        struct channel *channel = etcd_request(client);
        channel->paused = client->pace == PAUSING && draw_below(3) > 0;
        client->may_be_cut |= channel->paused;
    } else if (client->role == REDIS_GET || client->role == ZOOKEEPER_GET ||
               (client->role == CONSUL_GET && idle)) {
        (void)client_get(client, draw_below(4) == 0 ? SMALL : BIG);
    } else if (client->role == CONSUL_TXN && idle) {
        char txn[160]; /* each client's reply differs, so that none is shared */
        snprintf(txn, sizeof txn,
                 "[{\"KV\":{\"Verb\":\"set\",\"Key\":\"other%td\",\"Value\":\"\"}},"
                 "{\"KV\":{\"Verb\":\"get\",\"Key\":\"big\"}}]",
                 client - flow.clients);
        consul_put(&client->unsent, "txn", bytes_text(txn));
        (void)expect_values(client->channels, BIG, 1);
    } else if (client->role == REDIS_WORKER && idle) {
        buffer_print(&client->unsent, "XREADGROUP GROUP g%td c COUNT 100 STREAMS %s >\r\n",
                     client - flow.clients, keys[JOB]);
        (void)client_get(client, TINY); /* marks the end of that reply */
    }
}

/* --- Connections ------------------------------------------------------------------------------ */

bool client_connected(const struct client *client)
{
    return client->session->socket != NULL;
}

static bool send_to(struct client *client, struct front_socket *socket)
{
    const uint8_t *data;
    ssize_t more;
    while (client->http2 != NULL && (more = nghttp2_session_mem_send(client->http2, &data)) > 0)
        buffer_append(&client->unsent, bytes_of(data, (size_t)more));
    size_t size = min_u64(client->unsent.size, FRONT_READ_SIZE);
    if (size == 0 || (socket->stream.writing && socket->transport->read == NULL))
        return false;
    front_socket_receive(socket, bytes_of(client->unsent.data, size));
    buffer_consume(&client->unsent, size);
    return true;
}

bool client_send(struct client *client)
{
    if (!client_connected(client) || !send_to(client, client->session->socket))
        return false;
    observe(false);
    return true;
}

/* A detached socket's `rest` is its backlog, so taking a part of it is TCP progress. */
bool client_read(struct client *client, size_t most)
{
    struct front_socket *socket = client->session->socket;
    if (socket == NULL || socket->stream.rest.size == 0)
        return false;
    struct buffer *backlog = &socket->stream.rest;
    size_t size = min_u64(most, backlog->size);
    if (client->http2 != NULL)
        ensure(nghttp2_session_mem_recv(client->http2, backlog->data, size) == (ssize_t)size);
    else
        receive_values(client->channels, bytes_of(backlog->data, size));
    buffer_consume(backlog, size);
    if (backlog->size == 0) {
        buffer_release(backlog);
        front_socket_take(socket, &client->unsent); /* appends nothing, and ends the write */
    }
    observe(false);
    return true;
}

bool client_open_windows(struct client *client, size_t most)
{
    for (unsigned i = 0; i < client->channels_count; i++) {
        struct channel *channel = &client->channels[i];
        if (channel->paused || channel->closed || channel->window_owed == 0)
            continue;
        /* An unlimited reader also enlarges its window, as gRPC's clients do. */
        size_t size = most == SIZE_MAX ? channel->window_owed + 32 * KIB
                                       : min_u64(most, channel->window_owed);
        nghttp2_submit_window_update(client->http2, NGHTTP2_FLAG_NONE, channel->id, (int32_t)size);
        channel->window_owed -= min_u64(size, channel->window_owed);
    }
    return client_send(client);
}

bool client_serve(struct client *client)
{
    for (bool moved = false;; moved = true) {
        server_settle();
        bool read = client_read(client, SIZE_MAX);
        if (!client_open_windows(client, SIZE_MAX) && !read)
            return moved;
    }
}

struct client *client_open(enum client_role role)
{
    static const uint8_t zookeeper_connect[32] = {[3] = 28};
    struct client *client = &flow.clients[flow.clients_count];
    struct buffer *out = &client->unsent;
    *client = (struct client){.protocol = protocol_of(role), .role = role, .period = 1};
    client->channels_count = client->protocol != ETCD;
    client->channels[0].listens = role == REDIS_SUBSCRIBER;
    buffer_init(out, &flow.clients_mem, INT32_MAX);
    if (client->protocol == ETCD)
        etcd_open(client);
    else if (client->protocol == ZOOKEEPER)
        buffer_append(out, bytes_of(zookeeper_connect, sizeof zookeeper_connect));
    else if (client->protocol == CONSUL)
        buffer_text(out, "GET /v1/kv/none HTTP/1.1\r\nHost: localhost\r\n\r\n");
    else if (role == REDIS_WORKER)
        buffer_print(out, "XGROUP CREATE %s g%u 0\r\n", keys[JOB], flow.clients_count);
    else
        buffer_text(out, role == REDIS_SUBSCRIBER ? "SUBSCRIBE events\r\n" : "PING\r\n");
    /* HTTP/1.1 stays on the core thread. */
    struct front_socket *socket =
        front_socket_detached(client->protocol == CONSUL ? &flow.front->core : flow.io);
    socket->protocol = flow.protocols[client->protocol];
    (void)send_to(client, socket);
    client->session = socket->session;
    client->session->holds++; /* as a blocked write does */
    socket->io->blocks++;
    flow.clients_count++;
    for (unsigned i = 0; !client_serve(client); i++)
        require(i < 1000, "an idle server answers");
    return client;
}

void client_close(struct client *client)
{
    front_session_release_write(client->session);
    nghttp2_session_del(client->http2);
    buffer_release(&client->unsent);
    for (unsigned i = 0; client->protocol == ETCD && i < client->channels_count; i++)
        buffer_release(&client->channels[i].request);
}
