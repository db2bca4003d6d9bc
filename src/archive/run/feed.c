#include "archive/run/feed.h"

#include "terminal/print.h"

#define DIAL_TIMEOUT_MS 1000
#define PROBE_MIN_MS 500

static const struct rpc_method position = {"/synod.v1.Archive/Position",
                                           .response = &synod__v1__position_response__descriptor};
const struct rpc_method feed_follow_method = {"/synod.v1.Archive/Follow",
                                              .response = &synod__v1__follow_response__descriptor};
static const struct rpc_method read_base = {"/synod.v1.Archive/ReadBase",
                                            .response = &synod__v1__base_response__descriptor};
const struct rpc_method feed_report_method = {
    "/synod.v1.Archive/Report", .response = &synod__v1__backup_report_response__descriptor};

static void on_follow_response(void *owner, const void *response)
{
    (void)response;
    ((struct rpc *)owner)->done = true;
}

void feed_open(struct feed *feed, const struct feed_config *config)
{
    struct synod *client = config->client;
    size_t listed = min_u64(client->endpoints_count, FEED_LISTED_MAX);
    feed->config = config;
    feed->epoch = UINT64_MAX;
    feed->roster =
        (struct roster){config->loop, &client->grpc, client->timeout_ms, .confidential = true};
    roster_open(&feed->roster, client->endpoints, listed);
    memcpy(feed->members, client->endpoints, listed * sizeof *feed->members);
    feed->connection =
        (struct grpc_connection){.endpoints = feed->members,
                                 .endpoints_count = listed,
                                 .dial_timeout_ms = DIAL_TIMEOUT_MS,
                                 .probe_ms = max_u64(client->timeout_ms / 5, PROBE_MIN_MS)};
    rpc_init(&feed->unary);
    rpc_init(&feed->follow);
    rpc_init(&feed->base);
    rpc_init(&feed->report);
    feed->follow.on_response = on_follow_response;
    feed->follow.owner = &feed->follow;
    client->grpc.any_size = true; /* an entry can exceed the usual limit */
    grpc_connection_open(&feed->connection, &client->grpc);
}

void feed_close(struct feed *feed)
{
    if (feed->keep_slot != 0)
        grpc_timer_set(&feed->pins_timer, feed->roster.grpc, GRPC_NEVER);
    roster_close(&feed->roster);
    rpc_release(&feed->unary);
    rpc_release(&feed->follow);
    rpc_release(&feed->base);
    rpc_release(&feed->report);
    grpc_connection_close(&feed->connection);
}

bool feed_connected(const struct feed *feed)
{
    return feed->connection.state == GRPC_READY && feed->connection.epoch == feed->epoch;
}

const char *feed_member(const struct feed *feed)
{
    return feed->connection.endpoints[feed->connection.endpoint].text;
}

bool feed_leave(struct feed *feed, const char *why)
{
    struct text text = text_of(feed->why, sizeof feed->why);
    feed->refused = false;
    if (!feed_connected(feed))
        return text_fail(&text, "%s", feed->connection.error);
    text_print(&text, "%s: %s", feed_member(feed), why);
    grpc_connection_fail(&feed->connection, why);
    return false;
}

/* --- Calls ------------------------------------------------------------------------------------ */

/* Sends a request, and waits for its response. It does not leave the member. The timeout restarts
 * while the response is arriving, because a large one can take longer on a slow link. */
static bool exchange(struct feed *feed, struct rpc *rpc, const struct rpc_method *method,
                     const ProtobufCMessage *request, uint64_t wait_ms)
{
    uint64_t deadline_ms = grpc_client_clock(feed->roster.grpc) + wait_ms + feed->roster.timeout_ms;
    bool stream = rpc != &feed->unary;
    if (!feed_connected(feed)) {
        rpc->status = (struct grpc_status){.code = GRPC_UNAVAILABLE};
        return false;
    }
    if (stream)
        rpc_stream_send(rpc, &feed->connection, method, request);
    else
        (void)rpc_start(rpc, &feed->connection, method, request, 0);
    while (!rpc->done && !feed->cancelled && grpc_client_clock(feed->roster.grpc) < deadline_ms) {
        size_t before = grpc_call_partial(&rpc->call);
        uv_run(feed->config->loop, UV_RUN_ONCE);
        if (grpc_call_partial(&rpc->call) > before)
            deadline_ms = grpc_client_clock(feed->roster.grpc) + feed->roster.timeout_ms;
    }
    if (!rpc->done) {
        grpc_call_cancel(&rpc->call);
        rpc->status = (struct grpc_status){
            GRPC_DEADLINE_EXCEEDED,
            .message = "no response in time; the member may be cut off, or have no quorum"};
    } else if (stream && rpc->status.code == GRPC_OK && !grpc_call_active(&rpc->call)) {
        rpc->status = (struct grpc_status){GRPC_UNAVAILABLE, .message = "the stream has ended"};
    }
    return rpc->status.code == GRPC_OK;
}

static bool is_denial(const struct grpc_status *status)
{
    return status->code == GRPC_UNAUTHENTICATED || status->code == GRPC_PERMISSION_DENIED ||
           status->code == GRPC_INVALID_ARGUMENT;
}

static bool fail(struct feed *feed, const struct grpc_status *status)
{
    char why[512];
    bool denied = is_denial(status);
    bool unknown = status->code == GRPC_UNIMPLEMENTED;
    bool lacks_root = denied && status->error != ERROR_OTHER; /* others name their own remedy */
    snprintf(why, sizeof why, "%s%s",
             unknown ? "the server cannot be archived: it is etcd or a proxy; connect to a member"
                     : status->message,
             lacks_root ? "; archiving needs the root role: set --user, or --cert and --key" : "");
    (void)feed_leave(feed, why);
    feed->refused = denied || unknown;
    return false;
}

static bool log_in(struct feed *feed)
{
    struct synod *client = feed->config->client;
    const struct synod_reply *reply;
    struct grpc_status status = {0};
    if (client->user == NULL)
        return true;
    if (!feed_connected(feed))
        return feed_leave(feed, "");
    feed->login_at = feed->members[feed->connection.endpoint];
    client_use_endpoints(client, &feed->login_at, 1);
    struct synod_task *task = synod_connect(client);
    while ((reply = synod_wait(task, 0))->status == SYNOD_PENDING && !feed->cancelled)
        uv_run(feed->config->loop, UV_RUN_ONCE);
    bool good = reply->status == SYNOD_OK;
    grpc_status_set(&status, reply->grpc_code, reply->message);
    synod_end(task);
    grpc_connection_close(&client->home.connection);
    return good || fail(feed, &status);
}

/* Logs in again if the token has expired. */
static const void *call(struct feed *feed, struct rpc *rpc, const struct rpc_method *method,
                        const ProtobufCMessage *request, uint64_t wait_ms)
{
    bool good = exchange(feed, rpc, method, request, wait_ms);
    if (!good && is_denial(&rpc->status) && feed->config->client->user != NULL) {
        if (!log_in(feed))
            return NULL;
        good = exchange(feed, rpc, method, request, wait_ms);
    }
    return good || fail(feed, &rpc->status) ? rpc->response : NULL;
}

static bool has_header(struct feed *feed, const Etcdserverpb__ResponseHeader *header)
{
    return header != NULL || feed_leave(feed, "malformed response");
}

const Synod__V1__PositionResponse *feed_position(struct feed *feed, uint64_t archive_id)
{
    Synod__V1__PositionRequest request = SYNOD__V1__POSITION_REQUEST__INIT;
    request.archive_id = archive_id;
    const Synod__V1__PositionResponse *response =
        call(feed, &feed->unary, &position, &request.base, 0);
    return response != NULL && has_header(feed, response->header) ? response : NULL;
}

const Synod__V1__FollowResponse *feed_follow(struct feed *feed, uint64_t slot, uint64_t keep_slot,
                                             uint32_t wait_ms)
{
    Synod__V1__FollowRequest request = SYNOD__V1__FOLLOW_REQUEST__INIT;
    request.slot = slot;
    request.keep_slot = keep_slot;
    request.wait_ms = wait_ms;
    const Synod__V1__FollowResponse *response =
        call(feed, &feed->follow, &feed_follow_method, &request.base, wait_ms);
    return response != NULL && has_header(feed, response->header) ? response : NULL;
}

bool feed_base_begin(struct feed *feed, uint64_t min_slot)
{
    Synod__V1__BaseRequest request = SYNOD__V1__BASE_REQUEST__INIT;
    request.min_slot = min_slot;
    if (!log_in(feed)) /* the token may have expired */
        return false;
    rpc_stream_send(&feed->base, &feed->connection, &read_base, &request.base);
    return true;
}

void feed_base_more(struct feed *feed)
{
    Synod__V1__BaseRequest request = SYNOD__V1__BASE_REQUEST__INIT;
    if (grpc_call_active(&feed->base.call))
        rpc_stream_send(&feed->base, &feed->connection, &read_base, &request.base);
}

void feed_report(struct feed *feed, const Synod__V1__BackupReport *report)
{
    if (!feed_connected(feed) || grpc_call_active(&feed->report.call))
        return;
    (void)grpc_client_clock(feed->roster.grpc); /* the timeout counts from here */
    (void)rpc_start(&feed->report, &feed->connection, &feed_report_method, &report->base,
                    feed->roster.timeout_ms);
}

/* --- Connecting ------------------------------------------------------------------------------- */

/* Keeps the listed endpoints first, and the one in use at its address. */
static void update_endpoints(struct feed *feed)
{
    struct grpc_connection *connection = &feed->connection;
    const struct roster *roster = &feed->roster;
    const struct grpc_endpoint current = feed->members[connection->endpoint];
    size_t count = roster->listed_count;
    size_t index = connection->endpoint < count ? connection->endpoint : SIZE_MAX;
    for (size_t i = 0; i < roster->count; i++) {
        const struct contact *contact = roster->members[i].contact;
        if (contact == NULL || contact->listed || contact_leaves_tls(contact))
            continue;
        index = net_address_equal(&contact->endpoint.url, &current.url) ? count : index;
        feed->members[count++] = contact->endpoint;
    }
    if (index == SIZE_MAX)
        feed->members[index = count++] = current;
    connection->endpoint = index;
    connection->endpoints_count = count;
}

/* Only at a listed endpoint may the cluster change: a member that advertises "localhost" would
 * otherwise lead the archiver to whatever runs on its own host. */
static bool may_use(struct feed *feed)
{
    struct roster *roster = &feed->roster;
    const struct net_address url = feed->members[feed->connection.endpoint].url;
    if (feed->connection.endpoint < roster->listed_count)
        return true;
    roster_refresh(roster);
    for (bool settled = false; !settled && !feed->cancelled; uv_run(roster->loop, UV_RUN_ONCE)) {
        settled = roster_step(roster);
        for (size_t i = 0; i < roster->count; i++) {
            const struct contact *contact = roster->members[i].contact;
            if (roster->members[i].reached && net_address_equal(&contact->endpoint.url, &url))
                return true;
        }
    }
    return false;
}

bool feed_discover(struct feed *feed)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    const Etcdserverpb__MemberListResponse *list =
        call(feed, &feed->unary, &rpc_member_list, &request.base, 0);
    if (list == NULL || !has_header(feed, list->header))
        return false;
    if (!feed_connected(feed) || (feed->connection.endpoint >= feed->roster.listed_count &&
                                  list->header->cluster_id != feed->roster.cluster))
        return feed_leave(
            feed,
            "this advertised client URL leads to another cluster; list all members in --endpoints");
    feed->member = list->header->member_id;
    bool first = feed->roster.list == NULL;
    roster_learn(&feed->roster, (void *)feed->unary.response);
    feed->unary.response = NULL;
    if (first)
        roster_settle(&feed->roster);
    roster_refresh(&feed->roster);
    update_endpoints(feed);
    return true;
}

bool feed_is_stranded(const struct feed *feed)
{
    bool stranded = feed->connection.endpoint >= feed->roster.listed_count;
    for (size_t i = 0; i < feed->roster.listed_count; i++)
        stranded &= !feed->roster.contacts[i].advertised;
    return stranded;
}

bool feed_connect(struct feed *feed)
{
    struct grpc_connection *connection = &feed->connection;
    if (!feed_connected(feed)) {
        uint64_t epoch = connection->epoch;
        (void)roster_step(&feed->roster);
        update_endpoints(feed);
        while (connection->state != GRPC_READY && connection->epoch == epoch && !feed->cancelled)
            uv_run(feed->config->loop, UV_RUN_ONCE);
        if (connection->state != GRPC_READY)
            return feed_leave(feed, "");
        feed->epoch = connection->epoch;
        if (!may_use(feed))
            return feed_leave(feed,
                              "this advertised client URL leads to another cluster or a proxy, or "
                              "has not identified itself in time; list all members in --endpoints");
        if (!log_in(feed))
            return false;
    }
    return feed_discover(feed);
}
