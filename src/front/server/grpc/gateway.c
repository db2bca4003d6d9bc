/* The call is a stream without HTTP/2: what its I/O thread would hand to nghttp2 is taken here,
 * message by message. */
#include "front/server/call.h"

#include <etcd_election.pb-c.h>
#include <synod_barrier.pb-c.h>
#include <synod_clock.pb-c.h>
#include <synod_lock.pb-c.h>
#include <synod_stream.pb-c.h>

#define MESSAGE_BYTES_MAX ((size_t)64 * 1024 * 1024)

struct gateway {
    struct front_socket *socket;
    struct front_session *session;
    struct stream *stream;                  /* NULL: none */
    const ProtobufCMessageDescriptor *type; /* of its answers */
    struct framing framing;
    struct buffer json;
    size_t held; /* of its answer, and counted */
    bool failed; /* what the call said is no message, or too long */
    char text[512];
};

/* --- Paths ------------------------------------------------------------------------------------*/

#define KV &etcdserverpb__kv__descriptor
#define WATCH &etcdserverpb__watch__descriptor
#define LEASE &etcdserverpb__lease__descriptor
#define STREAM &synod__v1__stream__descriptor
#define ETCD_LOCK &v3lockpb__lock__descriptor
#define ELECTION &v3electionpb__election__descriptor
#define LOCK &synod__v1__lock__descriptor
#define BARRIER &synod__v1__barrier__descriptor
#define CLUSTER &etcdserverpb__cluster__descriptor
#define CLOCK &synod__v1__clock__descriptor
#define MAINTENANCE &etcdserverpb__maintenance__descriptor
#define AUTH &etcdserverpb__auth__descriptor

static const struct route {
    const char *path; /* etcd's behind "/v3"; ours whole */
    const ProtobufCServiceDescriptor *service;
    const char *method;
} routes[] = {
    {"/kv/range", KV, "Range"},
    {"/kv/put", KV, "Put"},
    {"/kv/deleterange", KV, "DeleteRange"},
    {"/kv/txn", KV, "Txn"},
    {"/kv/compaction", KV, "Compact"},
    {"/watch", WATCH, "Watch"},
    {"/lease/grant", LEASE, "LeaseGrant"},
    {"/lease/revoke", LEASE, "LeaseRevoke"},
    {"/lease/keepalive", LEASE, "LeaseKeepAlive"},
    {"/lease/timetolive", LEASE, "LeaseTimeToLive"},
    {"/lease/leases", LEASE, "LeaseLeases"},
    {"/kv/lease/revoke", LEASE, "LeaseRevoke"}, /* as older clients have them */
    {"/kv/lease/timetolive", LEASE, "LeaseTimeToLive"},
    {"/kv/lease/leases", LEASE, "LeaseLeases"},
    {"/synod/v1/stream/publish", STREAM, "Publish"},
    {"/synod/v1/stream/take", STREAM, "Take"},
    {"/synod/v1/stream/settle", STREAM, "Settle"},
    {"/synod/v1/stream/read", STREAM, "Read"},
    {"/synod/v1/stream/configure", STREAM, "Configure"},
    {"/synod/v1/stream/describe", STREAM, "Describe"},
    {"/synod/v1/stream/delete", STREAM, "Delete"},
    {"/synod/v1/stream/retry", STREAM, "Retry"},
    {"/lock/lock", ETCD_LOCK, "Lock"},
    {"/lock/unlock", ETCD_LOCK, "Unlock"},
    {"/election/campaign", ELECTION, "Campaign"},
    {"/election/proclaim", ELECTION, "Proclaim"},
    {"/election/leader", ELECTION, "Leader"},
    {"/election/observe", ELECTION, "Observe"},
    {"/election/resign", ELECTION, "Resign"},
    {"/synod/v1/lock/acquire", LOCK, "Acquire"},
    {"/synod/v1/lock/hold", LOCK, "Hold"},
    {"/synod/v1/lock/release", LOCK, "Release"},
    {"/synod/v1/lock/list", LOCK, "List"},
    {"/synod/v1/barrier/arrive", BARRIER, "Arrive"},
    {"/cluster/member/add", CLUSTER, "MemberAdd"},
    {"/cluster/member/remove", CLUSTER, "MemberRemove"},
    {"/cluster/member/update", CLUSTER, "MemberUpdate"},
    {"/cluster/member/list", CLUSTER, "MemberList"},
    {"/cluster/member/promote", CLUSTER, "MemberPromote"},
    {"/synod/v1/clock/moment", CLOCK, "Moment"},
    {"/synod/v1/clock/asof", CLOCK, "AsOf"},
    {"/maintenance/alarm", MAINTENANCE, "Alarm"},
    {"/maintenance/status", MAINTENANCE, "Status"},
    {"/maintenance/defragment", MAINTENANCE, "Defragment"},
    {"/maintenance/hash", MAINTENANCE, "Hash"},
    {"/maintenance/hashkv", MAINTENANCE, "HashKV"},
    {"/maintenance/snapshot", MAINTENANCE, "Snapshot"},
    {"/maintenance/transfer-leadership", MAINTENANCE, "MoveLeader"},
    {"/auth/enable", AUTH, "AuthEnable"},
    {"/auth/disable", AUTH, "AuthDisable"},
    {"/auth/status", AUTH, "AuthStatus"},
    {"/auth/authenticate", AUTH, "Authenticate"},
    {"/auth/user/add", AUTH, "UserAdd"},
    {"/auth/user/get", AUTH, "UserGet"},
    {"/auth/user/list", AUTH, "UserList"},
    {"/auth/user/delete", AUTH, "UserDelete"},
    {"/auth/user/changepw", AUTH, "UserChangePassword"},
    {"/auth/user/grant", AUTH, "UserGrantRole"},
    {"/auth/user/revoke", AUTH, "UserRevokeRole"},
    {"/auth/role/add", AUTH, "RoleAdd"},
    {"/auth/role/get", AUTH, "RoleGet"},
    {"/auth/role/list", AUTH, "RoleList"},
    {"/auth/role/delete", AUTH, "RoleDelete"},
    {"/auth/role/grant", AUTH, "RoleGrantPermission"},
    {"/auth/role/revoke", AUTH, "RoleRevokePermission"},
};

static bool cut_prefix(struct bytes *path, const char *prefix)
{
    size_t size = strlen(prefix);
    if (path->size < size || memcmp(path->data, prefix, size) != 0)
        return false;
    *path = bytes_of(path->data + size, path->size - size);
    return true;
}

/* "/v3beta" is what some clients of etcd 3.3 still say. */
static const struct route *route_find(struct bytes path)
{
    bool etcd = cut_prefix(&path, "/v3beta") || cut_prefix(&path, "/v3");
    for (size_t i = 0; i < sizeof routes / sizeof *routes; i++) {
        if (bytes_equal(path, bytes_text(routes[i].path)))
            return etcd != cut_prefix(&path, "/synod/") ? &routes[i] : NULL;
    }
    return NULL;
}

/* --- Errors -----------------------------------------------------------------------------------*/

static unsigned status_of(enum grpc_code code)
{
    static const uint16_t statuses[GRPC_CODES] = {
        [GRPC_OK] = 200,
        [GRPC_CANCELED] = 499,
        [GRPC_INVALID_ARGUMENT] = 400,
        [GRPC_DEADLINE_EXCEEDED] = 504,
        [GRPC_NOT_FOUND] = 404,
        [GRPC_PERMISSION_DENIED] = 403,
        [GRPC_RESOURCE_EXHAUSTED] = 429,
        [GRPC_FAILED_PRECONDITION] = 400,
        [GRPC_ABORTED] = 409,
        [GRPC_OUT_OF_RANGE] = 400,
        [GRPC_UNIMPLEMENTED] = 501,
        [GRPC_UNAVAILABLE] = 503,
        [GRPC_UNAUTHENTICATED] = 401,
    };
    return statuses[code] == 0 ? 500 : statuses[code];
}

/* As etcd 3.4 and 3.5 say it, and as 3.6 does. */
static void add_error(struct buffer *json, enum grpc_code code, const char *text)
{
    char number[32];
    struct text end = text_of(number, sizeof number);
    buffer_append(json, bytes_text("{\"error\":"));
    json_quoted(json, bytes_text(text));
    buffer_append(json, bytes_text(",\"message\":"));
    json_quoted(json, bytes_text(text));
    text_add(&end, ",\"code\":");
    text_u64(&end, code);
    text_add(&end, "}");
    buffer_append(json, bytes_text(number));
}

static void refuse(struct gateway *gateway, enum grpc_code code, const char *text)
{
    struct buffer json;
    buffer_init(&json, gateway->socket->io->mem, INT32_MAX);
    add_error(&json, code, text);
    http_session_reply(gateway->socket->http, status_of(code), buffer_bytes(&json));
    buffer_release(&json);
}

/* --- Requests ---------------------------------------------------------------------------------*/

static struct gateway *gateway_of(struct front_socket *socket)
{
    struct mem *mem = socket->io->mem;
    if (socket->gateway != NULL)
        return socket->gateway;
    struct gateway *gateway = mem_zero(mem, sizeof *gateway);
    gateway->socket = socket;
    gateway->session = front_session_open_plain(socket, gateway);
    buffer_init(&gateway->json, mem, MESSAGE_BYTES_MAX * 2);
    framing_init(&gateway->framing, mem, MESSAGE_BYTES_MAX);
    socket->gateway = gateway;
    return gateway;
}

/* Three bytes of JSON can become two hundred of memory, before anybody is asked who he is. Keys and
 * values, being base64, have none of these signs. */
static bool has_too_many_values(struct bytes body)
{
    size_t count = 0;
    for (size_t i = 0; i < body.size; i++)
        count += body.data[i] == '{' || body.data[i] == '[' || body.data[i] == ',';
    return count > 65536;
}

/* Without the piece of the text that the parser quotes: it may be a password. */
static void add_syntax_error(struct text *error, const json_error_t *where)
{
    const char *quote = strstr(where->text, " near ");
    size_t size = quote != NULL ? (size_t)(quote - where->text) : strlen(where->text);
    text_bytes(error, bytes_of(where->text, size));
    text_add(error, " at byte ");
    text_i64(error, where->position);
}

/* The messages of the body, framed; a call that is no stream has one, and that may be left out. */
static bool read_body(struct bytes body, const ProtobufCMessageDescriptor *type, bool several,
                      struct buffer *out, struct text *error)
{
    uint8_t head[FRAMING_HEAD_SIZE] = {0};
    size_t messages = 0;
    while (true) {
        json_error_t where;
        while (body.size > 0 && strchr(" \t\r\n", body.data[0]) != NULL && body.data[0] != 0)
            body = bytes_of(body.data + 1, body.size - 1);
        if (body.size == 0 && (messages > 0 || several))
            return true;
        json_t *value = body.size == 0 ? json_object()
                                       : json_loadb((const char *)body.data, body.size,
                                                    JSON_DISABLE_EOF_CHECK, &where);
        size_t begin = out->size;
        buffer_append(out, bytes_of(head, sizeof head));
        bool good = value != NULL && json_to_message(value, type, out, error);
        if (value == NULL)
            add_syntax_error(error, &where);
        size_t used = body.size == 0 ? 0 : (size_t)where.position;
        json_decref(value);
        if (!good || out->failed || (++messages > 1 && !several))
            return false;
        framing_head_store(out->data + begin, (uint32_t)(out->size - begin - sizeof head));
        body = bytes_of(body.data + used, body.size - used);
    }
}

static void header(struct stream *stream, const char *name, struct bytes value)
{
    stream_header(stream, bytes_text(name), value);
}

static void begin(struct gateway *gateway, const struct route *route, struct bytes authorization,
                  struct bytes messages)
{
    char path[96];
    struct text text = text_of(path, sizeof path);
    text_add(&text, "/");
    text_add(&text, route->service->name);
    text_add(&text, "/");
    text_add(&text, route->method);
    struct stream *stream = stream_new(gateway->session, 1);
    gateway->stream = stream;
    gateway->failed = false;
    gateway->text[0] = '\0';
    header(stream, ":path", bytes_of(path, text.size));
    header(stream, ":method", bytes_text("POST"));
    header(stream, "content-type", bytes_text("application/grpc"));
    if (authorization.size > 0)
        header(stream, "authorization", authorization);
    stream_begin(stream);
    if (messages.size > 0)
        stream_data(stream, messages);
    if (route->service != WATCH) /* it goes on for as long as the client listens */
        stream_half_close(stream);
}

bool gateway_post(void *owner, const struct http_request *request, struct bytes body)
{
    struct front_socket *socket = owner;
    const struct route *route = route_find(request->path);
    char why[256];
    struct text error = text_of(why, sizeof why);
    if (route == NULL || socket->pages_only)
        return false;
    struct gateway *gateway = gateway_of(socket);
    const ProtobufCMethodDescriptor *method =
        protobuf_c_service_descriptor_get_method_by_name(route->service, route->method);
    struct buffer messages;
    buffer_init(&messages, socket->io->mem, INT32_MAX);
    bool several = route->service == WATCH || strcmp(route->method, "LeaseKeepAlive") == 0;
    gateway->type = method->output;
    timer_clear(&socket->io->timers, &socket->timer); /* the call has its own limits */
    if (!gateway_origin_allowed(socket, request))
        refuse(gateway, GRPC_PERMISSION_DENIED,
               "synod: only this member's own page may send requests: open it by its address, or "
               "add its name to --host-whitelist");
    else if (has_too_many_values(body))
        refuse(gateway, GRPC_INVALID_ARGUMENT, "etcdserver: request is too large");
    else if (read_body(body, method->input, several, &messages, &error))
        begin(gateway, route, request->authorization, buffer_bytes(&messages));
    else
        refuse(gateway, GRPC_INVALID_ARGUMENT, why);
    buffer_release(&messages);
    return true;
}

/* --- Answers ----------------------------------------------------------------------------------*/

void gateway_fail(struct gateway *gateway, const char *text)
{
    struct text copy = text_of(gateway->text, sizeof gateway->text);
    text_add(&copy, text);
    front_socket_touch(gateway->socket);
}

/* An answer is put together whole, and stays until the client has taken it. So all of them count
 * with what is held of requests; false: it is too much. */
static bool hold(struct gateway *gateway, size_t size)
{
    size_t before = gateway->held;
    gateway->held = size;
    return size == before || front_hold(gateway->socket->io->front, size, before);
}

/* Of a stream each message is an answer by itself; another one's is kept until its end is known. */
static void take_message(struct gateway *gateway, struct bytes message)
{
    struct buffer *json = &gateway->json;
    bool streams = gateway->stream->method->stream;
    if (streams)
        buffer_append(json, bytes_text("{\"result\":"));
    if (!message_to_json(message, gateway->type, json))
        gateway->failed = true;
    if (!streams || gateway->failed)
        return;
    buffer_append(json, bytes_text("}\n"));
    http_session_piece(gateway->socket->http, buffer_bytes(json));
    buffer_release(json);
}

static void take_output(struct gateway *gateway)
{
    struct stream *stream = gateway->stream;
    size_t size = stream->output.size - stream->output_sent;
    struct bytes input = bytes_of(stream->output.data + stream->output_sent, size);
    struct bytes message;
    enum framing_event event = FRAMING_MORE;
    while (!gateway->failed &&
           (event = framing_next(&gateway->framing, &input, &message)) == FRAMING_MESSAGE)
        take_message(gateway, message);
    gateway->failed |=
        event != FRAMING_MORE || !hold(gateway, gateway->framing.message.size + gateway->json.size);
    stream_output_taken(stream, size);
}

static void end(struct gateway *gateway)
{
    struct stream *stream = gateway->stream;
    struct http_session *http = gateway->socket->http;
    struct buffer *json = &gateway->json;
    enum grpc_code code = gateway->failed ? GRPC_RESOURCE_EXHAUSTED : stream->code;
    const char *text = gateway->failed        ? "the answer is too large for JSON: ask for less"
                       : gateway->text[0]     ? gateway->text
                       : stream->text != NULL ? stream->text
                                              : "";
    bool streams = stream->method != NULL && stream->method->stream;
    if (code != GRPC_OK) {
        buffer_clear(json);
        if (streams)
            buffer_append(json, bytes_text("{\"error\":"));
        add_error(json, code, text);
        if (streams)
            buffer_append(json, bytes_text("}\n"));
    }
    gateway->stream = NULL;
    framing_release(&gateway->framing);
    framing_init(&gateway->framing, gateway->socket->io->mem, MESSAGE_BYTES_MAX);
    struct buffer answer = *json;
    buffer_init(json, answer.mem, answer.limit);
    stream->delivered = code == GRPC_OK;
    stream_gone(stream);
    (void)hold(gateway, answer.size);
    if (streams && answer.size > 0)
        http_session_piece(http, buffer_bytes(&answer));
    if (streams)
        http_session_piece(http, BYTES_EMPTY);
    else
        http_session_reply(http, status_of(code), buffer_bytes(&answer));
    buffer_release(&answer);
}

void gateway_produce(struct gateway *gateway)
{
    if (gateway->stream == NULL)
        (void)hold(gateway, 0);
    while (gateway->stream != NULL &&
           http_session_output(gateway->socket->http)->size < FRONT_GATHER_SIZE) {
        struct stream *stream = gateway->stream;
        if (stream->output.size > stream->output_sent)
            take_output(gateway);
        else if (stream->finished || gateway->failed)
            end(gateway);
        else
            return;
    }
}

bool gateway_busy(const struct gateway *gateway)
{
    return gateway != NULL && gateway->stream != NULL;
}

void gateway_stop(struct gateway *gateway)
{
    if (gateway_busy(gateway) && gateway->stream->method != NULL &&
        method_lasts(gateway->stream->method))
        stream_fail(gateway->stream, failure_stopped);
}

void gateway_close(struct gateway *gateway)
{
    if (gateway == NULL)
        return;
    struct mem *mem = gateway->socket->io->mem;
    (void)hold(gateway, 0);
    front_session_close(gateway->session);
    framing_release(&gateway->framing);
    buffer_release(&gateway->json);
    mem_free(mem, gateway, sizeof *gateway);
}
