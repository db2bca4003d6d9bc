/* The connections of ZooKeeper clients: framing, the session handshake, and backpressure.
 *
 * Packets are processed only in process, never inside a callback of the replica, and only while
 * there is capacity for them and their replies. A client that sends faster than it reads therefore
 * waits. */
#include "front/zookeeper/internal.h"

#include "machine/service.h"

#include <openssl/rand.h>

#define WARN_PAUSE_MS 1000
#define REQUEST_COST 256u /* bytes of overhead for a request in the pipeline */
#define NAME_SIZE_USUAL 32u
#define EXPECTED_MAX ((uint64_t)4 * 1024 * 1024)
#define EXPECTED_SMALL ((uint64_t)16 * 1024) /* fits in any window, and needs no reservation */
#define RESULT_SIZE 96U                      /* of an operation of a multi, without its path */
#define BEHIND_MAX (2 * ZK_ANSWER_BYTES_MAX) /* events cannot be held back for a slow client */
#define AUDITED_PATH_MAX 256u
#define AUDITED_FIELDS_MAX 2816u
#define XID_PING (-2)
#define DELAY_CHECKS 8U   /* per session timeout */
#define STATE_CONNECTED 3 /* in each event */

static struct zk_client *client_at(struct znode_client *znode)
{
    return container_of(znode, struct zk_client, znode);
}

void zk_warn(struct zk_client *client, const char *message, const char *reason)
{
    struct zk_front *front = client->front;
    uint64_t now = uv_now(front->carrier->loop);
    char buffer[512];
    struct text fields = text_of(buffer, sizeof buffer);
    if (now < front->warn_ms)
        return;
    front->warn_ms = now + WARN_PAUSE_MS;
    describe_text(&fields, "remote-addr", bytes_text(zk_remote(client)));
    describe_text(&fields, "reason", bytes_text(reason));
    front_log(front->carrier, LOG_WARN, message, buffer);
}

/* Closes the connection. The protocol cannot tell the client why, so the reason is logged. */
static void reject(struct zk_client *client, const char *why)
{
    call_finish(client->call);
    zk_warn(client, "closed the connection of a ZooKeeper client", why);
}

static void start_pinging(struct zk_client *client);

/* The input that waits for the call. */
static uint64_t backlog_of(const struct zk_client *client)
{
    return client->call->stream.session->input_bytes - client->call->input_held;
}

static bool is_downloading(const struct zk_client *client)
{
    return call_output_unread(client->call) >= UNREAD_HIGH ||
           client->call->stream.session->blocked_bytes > 0;
}

static void send_with(struct zk_client *client, void (*write)(struct call *, struct bytes))
{
    struct buffer *out = &client->front->out;
    struct call *call = client->call;
    ensure(!out->failed);
    store_u32(out->data, __builtin_bswap32((uint32_t)out->size - ZK_LENGTH_SIZE));
    if (call->held > BEHIND_MAX && !call->finished) {
        client->front->carrier->calls_cut++;
        call_fault(call, FAULT_UNREAD);
        reject(client, "it does not read its events and responses");
    }
    write(call, buffer_bytes(out));
    client->traffic.sent++;
    client->front->traffic.sent++;
    client->znode.congested |= !call_can_write(call);
    if (!client->pinging && is_downloading(client)) {
        client->heard = false; /* earlier input has renewed the session already */
        client->backlog = backlog_of(client);
        client->delivered = call->stream.session->progress;
        start_pinging(client);
    }
    if (out->capacity > FRONT_OUTPUT_HIGH)
        buffer_release(out);
}

void zk_send(struct zk_client *client)
{
    send_with(client, call_write);
}

/* --- The session ----------------------------------------------------------------------------- */

static void take_connect(struct zk_client *client, struct reader *r)
{
    const struct zookeeper_config *config = &client->front->config;
    struct znode_session *session = &client->znode.session;
    (void)jute_read_int(r); /* the protocol version, which ZooKeeper also ignores */
    uint64_t zxid = jute_read_long(r);
    int64_t timeout = jute_read_int(r);
    session->id = jute_read_long(r);
    struct bytes password = jute_read_bytes(r, NULL);
    client->knows_read_only = reader_left(r) > 0;
    client->znode.read_only = client->knows_read_only && read_u8(r) != 0 && config->read_only;
    client->znode.zxid_seen = zxid > INT64_MAX ? 0 : zxid;
    timeout = timeout < config->timeout_ms_min ? config->timeout_ms_min : timeout;
    session->timeout_ms =
        timeout > config->timeout_ms_max ? config->timeout_ms_max : (uint32_t)timeout;
    if (r->failed) {
        reject(client, "its first packet is not a connect request");
        return;
    }
    /* A password of the wrong size is replaced by a random one, which cannot match. */
    if (session->id != 0 && password.size == ZNODE_PASSWORD_SIZE)
        memcpy(session->password, password.data, password.size);
    else if (RAND_bytes(session->password, ZNODE_PASSWORD_SIZE) != 1)
        panic("cannot get random bytes for the session password");
    timer_clear(front_timers(client->front->carrier), &client->timer);
    client->state = ZK_WAITING;
    znode_connect(client->front->carrier->replica, &client->znode);
}

static void send_session(struct zk_client *client, const struct znode_session *session)
{
    struct buffer *out = zk_begin(client->front);
    jute_int(out, 0);
    jute_int(out, (int32_t)session->timeout_ms);
    jute_long(out, session->id);
    jute_bytes(out, bytes_of(session->password, ZNODE_PASSWORD_SIZE));
    if (client->knows_read_only)
        buffer_u8(out, client->znode.read_only);
    zk_send(client);
}

static void on_open(struct znode_client *znode)
{
    send_session(client_at(znode), &znode->session);
    zk_wake(client_at(znode));
}

static void on_closed(struct znode_client *znode, enum znode_closed why)
{
    struct zk_client *client = client_at(znode);
    if (why == ZNODE_CLOSED_UNKNOWN)
        send_session(client, &(struct znode_session){0});
    else if (why == ZNODE_CLOSED_AHEAD)
        reject(client, "it has seen a zxid that this cluster never had: restart the client");
    else if (why == ZNODE_CLOSED_WATCHES)
        reject(client, "watches take too much memory, or their ACLs too much time");
    call_finish(client->call);
}

/* --- Requests and answers -------------------------------------------------------------------- */

static const char *verb_name(uint8_t verb)
{
    static const char *const verbs[] = {[ZNODE_CREATE] = "create",
                                        [ZNODE_DELETE] = "delete",
                                        [ZNODE_SET_DATA] = "setData",
                                        [ZNODE_SET_ACL] = "setACL",
                                        [ZNODE_CHECK] = "check"};
    return verb <= ZNODE_CHECK ? verbs[verb] : "multi";
}

/* The names that the client has proved, as in ZooKeeper's audit log: without password hashes. */
static void describe_identities(struct text *fields, struct znode_ids ids)
{
    char space[AUDITED_PATH_MAX];
    struct text names = text_of(space, sizeof space);
    for (uint32_t i = 0; i < ids.count; i++) {
        struct znode_id id = ids.items[i];
        bool is_stored_form = !bytes_equal(zk_shown_id(id).scheme, id.scheme);
        if (is_stored_form || bytes_is(id.scheme, "ip") || id.id.size == 0)
            continue;
        text_add(&names, names.size > 0 ? " " : "");
        text_bytes(&names, id.scheme);
        text_add(&names, ":");
        text_bytes(&names, bytes_is(id.scheme, "digest") ? zk_user_of(id.id) : id.id);
    }
    if (names.size > 0)
        describe_text(fields, "identities", bytes_of(space, names.size));
}

/* Writes a line for each operation of the oldest write. `outcomes` is NULL unless it succeeded. */
static void audit_oldest(struct zk_client *client, enum grpc_code code,
                         const struct znode_outcome *outcomes)
{
    struct reader r = reader_of(buffer_bytes(&client->audited));
    for (uint32_t i = 0, count = read_u32(&r); i < count; i++) {
        char line[AUDITED_FIELDS_MAX];
        struct text fields = text_of(line, sizeof line);
        uint8_t verb = read_u8(&r);
        struct bytes path = read_sized(&r);
        if (verb == ZNODE_CREATE && outcomes != NULL)
            path = outcomes[i].path; /* with its sequence number */
        describe_text(&fields, "command", bytes_text(count > 1 ? "multi" : verb_name(verb)));
        describe_text(&fields, "name", path);
        if (count > 1)
            describe_text(&fields, "operation", bytes_text(verb_name(verb)));
        describe_identities(&fields, client->znode.ids);
        audit_fields(client->call, &fields);
        audit_end(client->call, code);
    }
    buffer_consume(&client->audited, client->audited.size - reader_left(&r));
}

static void audit_later(struct zk_client *client, const struct znode_request *request)
{
    buffer_u32(&client->audited, request->count);
    for (uint32_t i = 0; i < request->count; i++) {
        struct bytes path = request->ops[i].path;
        buffer_u8(&client->audited, (uint8_t)request->ops[i].verb);
        buffer_sized(&client->audited, bytes_take(&path, AUDITED_PATH_MAX));
    }
}

/* Estimates the size of a read's reply. A read between two writes must run between them, even if
 * the output buffer is full. So reads are admitted to the pipeline only while their replies will
 * probably fit. */
static uint64_t expected_size(const struct zk_client *client, const struct znode_read *read)
{
    struct znode node;
    bool data = read->verb == ZNODE_GET_DATA;
    if ((data || read->verb == ZNODE_GET_CHILDREN) &&
        znode_get(zk_machine(client->front), read->path, &node))
        return data ? node.data.size : (uint64_t)node.stat.children * NAME_SIZE_USUAL;
    return 0;
}

/* The size is estimated only while output is held, to spare other reads a second lookup. */
static bool may_read(struct znode_client *znode, const struct znode_request *request)
{
    struct zk_client *client = client_at(znode);
    const struct front *carrier = client->front->carrier;
    uint64_t size = 0;
    meter_work_begin(client->front->carrier);
    if (front_readable(carrier) == STATUS_OK && output_budget_in_use(carrier)) {
        for (uint32_t i = 0; i < request->count; i++)
            size += expected_size(client, &request->reads[i]);
    }
    znode->congested = !call_await_turn(client->call) || !call_await_budget(client->call, size);
    client->call->meter.timing = !znode->congested; /* on_answer follows at once */
    if (client->call->wanted > 0)
        start_pinging(client);
    return !znode->congested;
}

static uint64_t multi_size(const struct znode_request *request)
{
    uint64_t size = 0;
    if (request->kind != ZNODE_REQUEST_WRITE || request->count == 1)
        return 0;
    for (uint32_t i = 0; i < request->count; i++)
        size +=
            RESULT_SIZE + (request->ops[i].verb == ZNODE_CREATE ? request->ops[i].path.size : 0);
    return size;
}

/* Once a write is in flight, neither its reply nor those of earlier reads can wait. Without spare
 * memory for them all, the write waits until the earlier requests have been answered. */
static bool reserve_replies(struct zk_client *client, const struct znode_request *request)
{
    uint64_t size = client->expected + multi_size(request);
    if (request->kind == ZNODE_REQUEST_READ || request->kind == ZNODE_REQUEST_PING ||
        size <= EXPECTED_SMALL || call_reserve_spare(client->call, size))
        return true;
    if (!zk_alone(client))
        return false;
    if (call_reserve(client->call, size))
        return true;
    client->znode.congested = true;
    start_pinging(client);
    return false;
}

void zk_ask(const struct zk_packet *packet, struct znode_request *request)
{
    struct zk_client *client = packet->client;
    size_t held =
        REQUEST_COST + client->ids_bytes + packet->size + request->count * sizeof *request->reads;
    if (request->kind == ZNODE_REQUEST_PING) /* pings are only counted, and share one tag */
        held = 0;
    const union zk_tag tag = {{packet->xid, (int8_t)packet->opcode, held & 0xffffff}};
    ensure(tag.held == held);
    request->tag = tag.bits;
    if (request->kind == ZNODE_REQUEST_WRITE && client->front->carrier->config.audit == AUDIT_ALL)
        audit_later(client, request);
    if (request->kind == ZNODE_REQUEST_READ) {
        for (uint32_t i = 0; client->outstanding > 0 && i < request->count; i++)
            client->expected += expected_size(client, &request->reads[i]);
        client->znode.linearizable = client->linearizable || !call_recent(client->call);
    }
    client->expected += multi_size(request);
    (void)call_hold_input(client->call, held, 0);
    client->outstanding++;
    /* pings are delayed on purpose */
    if (client->timed_ms == 0 && request->kind != ZNODE_REQUEST_PING) {
        client->timed_tag = tag.bits;
        client->timed = client->call->meter;
        if (packet->opcode == JUTE_ERROR) /* a part of a packet is not a request */
            client->timed.operation = NULL;
        client->timed_ms = uv_now(client->front->carrier->loop);
    }
    client->znode.sender = call_sender(client->call);
    znode_submit(&client->znode, request);
}

/* The pings of a client that a rate limit or the output budget delays wait behind its requests. So
 * while it shows signs of life, or is not read, this pings on its behalf. That renews the session,
 * and the reply prevents a read timeout. Pings also wait during a download, which needs only the
 * renewal. kazoo sends none while it reads a reply, so receiving that is a sign of life too. */
static void on_delay_check(struct timer *timer)
{
    struct zk_client *client = container_of(timer, struct zk_client, timer);
    bool delayed = client->delay.waiting || client->call->wanted > 0;
    client->pinging = (delayed || is_downloading(client)) && !client->call->finished;
    if (!client->pinging)
        return;
    timer_set(front_timers(client->front->carrier), timer,
              client->znode.session.timeout_ms / DELAY_CHECKS + 1);
    uint64_t backlog = backlog_of(client);
    uint64_t delivered = client->call->stream.session->progress;
    bool alive = client->heard || backlog != client->backlog ||
                 (delayed ? backlog >= RAW_BACKLOG_HIGH : delivered != client->delivered);
    client->delivered = delivered;
    call_send_action(client->call, (struct mail){.kind = ACTION_PROBE}, BYTES_EMPTY);
    client->heard = false;
    client->backlog = backlog;
    if (alive && !delayed)
        znode_keep_alive(&client->znode);
    else if (alive && client->znode.connection != NULL)
        zk_ask(&(struct zk_packet){.client = client, .xid = XID_PING, .opcode = JUTE_PING},
               &(struct znode_request){.kind = ZNODE_REQUEST_PING});
}

static void start_pinging(struct zk_client *client)
{
    if (client->pinging)
        return;
    client->pinging = true;
    timer_init(&client->timer, on_delay_check);
    timer_set(front_timers(client->front->carrier), &client->timer,
              client->znode.session.timeout_ms / DELAY_CHECKS + 1);
}

static const char *write_name(const struct znode_request *request)
{
    return request->count == 1 ? verb_name((uint8_t)request->ops[0].verb) : "multi";
}

static const char *read_name(const struct znode_request *request)
{
    static const char *const verbs[] = {[ZNODE_EXISTS] = "exists",
                                        [ZNODE_GET_DATA] = "getData",
                                        [ZNODE_GET_CHILDREN] = "getChildren",
                                        [ZNODE_GET_ACL] = "getACL",
                                        [ZNODE_GET_DESCENDANTS] = "getAllChildrenNumber",
                                        [ZNODE_GET_EPHEMERALS] = "getEphemerals",
                                        [ZNODE_SYNC] = "sync"};
    if (request->count == 0)
        return request->kind == ZNODE_REQUEST_CLOSE ? "closeSession" : "ping";
    if (request->reads[0].verb > ZNODE_SYNC)
        return "watches";
    return request->count == 1 ? verbs[request->reads[0].verb] : "multiRead";
}

static bool only_deletes(const struct znode_request *request)
{
    bool deletes = false;
    for (uint32_t i = 0; i < request->count; i++) {
        if (request->ops[i].verb != ZNODE_DELETE && request->ops[i].verb != ZNODE_CHECK)
            return false;
        deletes |= request->ops[i].verb == ZNODE_DELETE;
    }
    return deletes;
}

bool zk_pace(const struct zk_packet *packet, const struct znode_request *request)
{
    struct zk_client *client = packet->client;
    struct meter *meter = &client->call->meter;
    bool write = request->kind == ZNODE_REQUEST_WRITE;
    if (!reserve_replies(client, request))
        return false;
    meter_open(meter, LOAD_ZOOKEEPER, write ? write_name(request) : read_name(request),
               packet->size, front_now_ns(client->front->carrier));
    meter->write = write;
    meter->waits = true; /* only the timed request can be slow */
    meter->exempt =
        write ? only_deletes(request) : request->count == 0 || request->reads[0].verb > ZNODE_SYNC;
    if (request->count > 0)
        meter_key(client->call, meter, LOAD_ZOOKEEPER,
                  write ? request->ops[0].path : request->reads[0].path);
    if (client->delay.paid) /* a client that gets replies may send no pings */
        znode_keep_alive(&client->znode);
    if (rates_pace(client->call, meter, &client->delay))
        return true;
    meter->counted = true; /* not if the connection ends meanwhile */
    if (client->outstanding == 0)
        call_unreserve(client->call);
    start_pinging(client);
    return false;
}

/* Prepares the call's meter for the next packet to the client. */
static void meter_packet(struct zk_client *client, struct bytes path, bool charged)
{
    struct meter *meter = &client->call->meter;
    meter_key(client->call, meter, LOAD_ZOOKEEPER, path);
    meter->charged = charged;
    meter->exempt = !charged;
    meter->write = false;
    meter->response_bytes = 0;
}

static void meter_answer(struct zk_client *client, const struct znode_answer *answer, bool timed)
{
    bool refused = answer->error == ZNODE_QUOTA_EXCEEDED;
    if (timed) {
        client->timed.waits = false;
        client->timed.response_bytes = client->call->meter.response_bytes;
        meter_end(client->call, &client->timed,
                  refused ? GRPC_RESOURCE_EXHAUSTED
                          : zk_audit_code(answer->written != NULL ? answer->written->error
                                                                  : answer->error));
    } else if (refused) {
        meter_refusal(client->call, &client->call->meter);
    }
}

static void count_latency(struct zk_traffic *traffic, uint64_t ms)
{
    if (traffic->timed++ == 0 || ms < traffic->least_ms)
        traffic->least_ms = ms;
    if (ms > traffic->most_ms)
        traffic->most_ms = ms;
    traffic->total_ms += ms;
    traffic->last_ms = ms;
}

static void count_answer(struct zk_client *client, union zk_tag tag, uint64_t zxid)
{
    client->last.opcode = (enum jute_opcode)tag.opcode;
    client->last.xid = tag.xid >= 0 ? tag.xid : client->last.xid;
    client->last.zxid = zxid;
    client->last.at_ms = uv_now(client->front->carrier->loop);
    if (client->timed_ms == 0 || tag.bits != client->timed_tag)
        return;
    count_latency(&client->traffic, client->last.at_ms - client->timed_ms);
    count_latency(&client->front->traffic, client->last.at_ms - client->timed_ms);
    client->timed_ms = 0;
}

static void on_answer(struct znode_client *znode, const struct znode_answer *answer)
{
    struct zk_client *client = client_at(znode);
    const union zk_tag tag = {.bits = answer->tag};
    (void)call_hold_input(client->call, 0, tag.held);
    bool timed = client->timed_ms != 0 && tag.bits == client->timed_tag;
    bool reads = answer->kind == ZNODE_REQUEST_READ && answer->found != NULL && answer->count > 0;
    if (!client->call->meter.timing)
        meter_work_begin(client->front->carrier);
    client->call->meter.timing = false;
    meter_packet(client, reads ? answer->found->read.path : BYTES_EMPTY, reads);
    count_answer(client, tag, answer->zxid);
    if (--client->outstanding == 0)
        client->expected = 0;
    /* Only the oldest write reserves in a lane, and a later read may wait for that lane. */
    if (client->outstanding == 0 ||
        (answer->kind == ZNODE_REQUEST_WRITE && client->call->reserved_lane != NULL))
        call_unreserve(client->call);
    if (answer->kind == ZNODE_REQUEST_WRITE && client->audited.size > 0) {
        enum znode_error error = answer->written != NULL ? answer->written->error : answer->error;
        audit_oldest(client, zk_audit_code(error),
                     answer->written != NULL ? answer->written->outcomes : NULL);
    }
    if (tag.opcode != JUTE_ERROR && !client->call->finished) {
        zk_write_answer(client->front, answer);
        zk_send(client);
    }
    meter_answer(client, answer, timed);
    meter_work(client->call);
    if (client->input.size > 0 || client->ending)
        call_wake(client->call);
}

static void on_event(struct znode_client *znode, enum znode_event event, struct bytes path,
                     uint64_t zxid)
{
    meter_work_begin(client_at(znode)->front->carrier);
    struct buffer *out = zk_begin_answer(client_at(znode)->front, JUTE_XID_EVENT, zxid, ZNODE_OK);
    meter_packet(client_at(znode), path, false);
    jute_int(out, (int32_t)event);
    jute_int(out, STATE_CONNECTED);
    jute_bytes(out, path);
    send_with(client_at(znode), call_write_shared);
    meter_work(client_at(znode)->call);
}

/* --- Packets --------------------------------------------------------------------------------- */

bool zk_alone(struct zk_client *client)
{
    client->state = client->outstanding > 0 ? ZK_ALONE : ZK_OPEN;
    return client->state == ZK_OPEN;
}

void zk_wake(struct zk_client *client)
{
    client->state = ZK_OPEN;
    call_wake(client->call);
}

/* Every condition that makes this false wakes the call when it ends. */
static bool may_take(const struct zk_client *client)
{
    if (client->state == ZK_WAITING || client->znode.congested || client->delay.waiting)
        return false;
    return client->outstanding == 0 ||
           (client->state == ZK_OPEN && znode_has_capacity(&client->znode) &&
            client->expected < EXPECTED_MAX && !input_full(client->call->stream.session));
}

/* Processes the first packet of `input`, and consumes it only if it is finished. Returns false if
 * there is no complete packet. */
static bool take_packet(struct zk_client *client, struct bytes *input)
{
    struct reader r = reader_of(*input);
    struct zk_packet packet = {.client = client, .size = (uint32_t)jute_read_int(&r)};
    if (client->state == ZK_NEW && zk_take_word(client, *input))
        return false;
    if (packet.size > client->front->config.packet_bytes_max) {
        reject(client, client->state == ZK_NEW
                           ? "it does not speak ZooKeeper's protocol"
                           : "a packet is larger than --zookeeper-max-packet-bytes");
        return false;
    }
    packet.body = reader_of(read_bytes(&r, packet.size));
    if (r.failed)
        return false;
    bool done = true;
    if (front_corrupt(client->front->carrier)) {
        reject(client, "this member has diverged, or knows of a rival cluster; run synod status");
    } else if (client->state == ZK_NEW && zk_awaits_import(client->front)) {
        reject(client, "this member does not have ZooKeeper's data yet: see `synod status`");
    } else if (client->state == ZK_NEW) {
        take_connect(client, &packet.body);
    } else {
        client->state = ZK_OPEN;
        packet.xid = jute_read_int(&packet.body);
        packet.opcode = (enum jute_opcode)jute_read_int(&packet.body);
        if (packet.body.failed)
            reject(client, "a packet has no header");
        else
            done = zk_take(&packet);
        arena_reset(&client->front->arena);
    }
    if (done) {
        client->traffic.received++;
        client->front->traffic.received++;
        *input = bytes_of(r.at, reader_left(&r));
        client->progress = (struct zk_progress){0};
    }
    return true;
}

/* Processes as many packets as possible. Returns true if no complete packet is left. */
static bool take_packets(struct zk_client *client, struct bytes *input)
{
    while (input->size > 0) {
        if (client->call->finished || !may_take(client))
            return false;
        if (!take_packet(client, input))
            break;
        if (input->size > 0 && !call_await_turn(client->call))
            return false;
    }
    return true;
}

/* Processes the buffered input and then `arrived`, which is copied only if it has to wait too.
 * Returns whether to keep reading from the socket. */
static bool process(struct zk_client *client, struct bytes arrived)
{
    struct buffer before = client->input;
    size_t held = before.size;
    if (client->znode.congested && call_await_space(client->call)) {
        client->znode.congested = false;
        znode_resume(&client->znode);
    }
    if (held > 0)
        buffer_append(&before, arrived);
    struct bytes rest = held > 0 ? buffer_bytes(&before) : arrived;
    buffer_init(&client->input, before.mem, before.limit);
    bool starved = take_packets(client, &rest);
    if (rest.size == before.size) {
        client->input = before;
    } else {
        buffer_append(&client->input, rest);
        buffer_release(&before);
    }
    if (rest.size != held && !call_hold_input(client->call, rest.size, held) && rest.size > held) {
        call_log_limit(client->call, LIMIT_INPUT_SHARE);
        call_finish(client->call);
    }
    call_await_input(client->call, starved ? rest.size : 0);
    if (client->ending && starved && client->outstanding == 0 && client->state != ZK_WAITING)
        call_finish(client->call);
    return starved || rest.size < FRONT_READ_SIZE;
}

/* --- The connection's call ------------------------------------------------------------------- */

/* Counts a connection that opens or closes. Returns the number of connections from its address. */
static uintptr_t count_host(const struct zk_client *client, bool comes)
{
    struct map *hosts = &client->front->hosts;
    uint64_t key = hash_bytes(0, bytes_text(zk_remote(client)));
    uintptr_t count = (uintptr_t)map_take(hosts, key);
    count = comes ? count + 1 : count - 1;
    if (count > 0)
        map_put(hosts, key, (void *)count);
    return count;
}

static void on_timer(struct timer *timer)
{
    reject(container_of(timer, struct zk_client, timer),
           "it did not send a connect request in time");
}

static bool on_watch_bytes(struct znode_client *znode, int32_t bytes)
{
    struct call *call = client_at(znode)->call;
    if (bytes > 0)
        return call_take_shared(call, RESOURCE_ZNODE_WATCHES, (uint32_t)bytes);
    call_return_shared(call, (uint32_t)-bytes);
    return true;
}

static struct zk_client *client_of(struct call *call)
{
    static const struct znode_callbacks callbacks = {.on_open = on_open,
                                                     .on_answer = on_answer,
                                                     .on_event = on_event,
                                                     .on_watch_bytes = on_watch_bytes,
                                                     .on_closed = on_closed,
                                                     .may_read = may_read};
    if (call->state != NULL)
        return call->state;
    struct zk_front *front = container_of(call_method(call), struct zk_front, protocol.method);
    struct zk_client *client = call_state(call, sizeof *client);
    front->carrier = call->front;
    list_push(&front->clients, &client->link);
    client->front = front;
    client->call = call;
    client->since_ms = uv_now(front->carrier->loop);
    client->linearizable = front->config.linearizable;
    client->znode.callbacks = &callbacks;
    client->znode.hard_quotas = front->config.hard_quotas;
    buffer_init(&client->input, front->mem, INT32_MAX);
    buffer_init(&client->audited, front->mem, INT32_MAX);
    timer_init(&client->timer, on_timer);
    timer_set(front_timers(front->carrier), &client->timer, ZK_CONNECT_MS);
    zk_auth_init(client);
    uint32_t most = front->config.host_connections_max;
    if (count_host(client, true) > most && most > 0)
        reject(client, "its address has reached --zookeeper-max-client-connections");
    return client;
}

static void on_bytes(struct call *call, struct bytes bytes)
{
    struct zk_client *client = client_of(call);
    client->heard = true;
    znode_keep_alive(&client->znode);
    call->busy = !process(client, bytes);
}

static void on_woken(struct call *call)
{
    if (process(client_of(call), BYTES_EMPTY) && call->busy)
        call_resume(call);
}

static void on_half_closed(struct call *call)
{
    client_of(call)->ending = true;
    on_woken(call);
}

static void on_over(struct call *call)
{
    struct zk_client *client = call->state;
    rates_cancel(&client->delay);
    znode_disconnect(&client->znode);
    while (client->audited.size > 0)
        audit_oldest(client, GRPC_CANCELED, NULL);
    zk_sasl_release(client);
    zk_auth_release(client);
    timer_clear(front_timers(client->front->carrier), &client->timer);
    (void)call_hold_input(client->call, 0, client->call->input_held);
    (void)count_host(client, false);
    buffer_release(&client->audited);
    buffer_release(&client->input);
    list_remove(&client->link);
}

struct front_protocol *zookeeper_front_new(struct mem *mem, const struct zookeeper_config *config)
{
    struct zk_front *front = mem_zero(mem, sizeof *front);
    ensure(config->packet_bytes_max <= ZOOKEEPER_PACKET_BYTES_MAX);
    front->protocol.method = (struct method){ZOOKEEPER_SCHEME,    RAW_METHOD,
                                             .message = on_bytes, .half_closed = on_half_closed,
                                             .woken = on_woken,   .over = on_over};
    front->protocol.counts = true;
    front->protocol.record_per_packet = true;
    front->protocol.certificate_optional = config->certificate_optional;
    front->protocol.metrics = zk_write_metrics;
    front->started_ns = uv_hrtime();
    front->config = *config;
    if (config->sasl == NULL)
        front->config.sasl = zookeeper_sasl_new(mem);
    front->mem = mem;
    list_init(&front->clients);
    map_init(&front->hosts, mem);
    arena_init(&front->arena, mem);
    buffer_init(&front->out, mem, ZK_ANSWER_BYTES_MAX);
    zk_servers_init(front);
    return &front->protocol;
}

void zookeeper_front_free(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    ensure(list_empty(&front->clients));
    buffer_release(&front->out);
    arena_release(&front->arena);
    map_release(&front->hosts);
    zookeeper_sasl_free(front->config.sasl);
    mem_free(front->mem, front, sizeof *front);
}
