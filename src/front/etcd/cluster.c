/* etcd's Cluster service: listing and changing members. Its headers carry no revision, and its
 * lists are ordered by ID.
 *
 * A change is answered after a linearizable read that follows it, which shows that the new
 * configuration has a working quorum. */
#include "front/etcd/handler.h"

#include <stdlib.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"
#define HOST_SIZE_MAX 254 /* a DNS name with its final dot */

static const struct failure bad_urls = {GRPC_INVALID_ARGUMENT,
                                        "etcdserver: given member URLs are invalid"};

/* The change that a call has asked for. */
struct membership {
    enum member_verb verb;
    uint64_t id; /* the member concerned; 0 until an added one has an ID */
};

/* --- Answers ----------------------------------------------------------------------------------*/

static Etcdserverpb__Member *member_message(struct front *front,
                                            const struct command_member *member)
{
    struct arena *arena = &front->arena;
    Etcdserverpb__Member *message = message_new(arena, &etcdserverpb__member__descriptor);
    message->id = member->id;
    message->name = arena_string(arena, member->name);
    message->n_peerurls = member->peer_urls_count;
    message->peerurls = message_texts(arena, member->peer_urls, member->peer_urls_count);
    message->n_clienturls = member->client_urls_count;
    message->clienturls = message_texts(arena, member->client_urls, member->client_urls_count);
    message->islearner = replica_learns(front->replica, member->id);
    message->synod_rank = replica_rank(front->replica, member->id) - RANK_DEFAULT;
    return message;
}

static int compare_members(const void *a, const void *b)
{
    const Etcdserverpb__Member *const *x = a;
    const Etcdserverpb__Member *const *y = b;
    return ((*x)->id > (*y)->id) - ((*x)->id < (*y)->id);
}

static Etcdserverpb__Member **members_message(struct front *front, size_t *ret_count)
{
    uint32_t count;
    struct command_member *members = replica_members(front->replica, &front->arena, &count);
    Etcdserverpb__Member **messages = arena_alloc(&front->arena, count * sizeof *messages);
    for (uint32_t i = 0; i < count; i++)
        messages[i] = member_message(front, &members[i]);
    qsort(messages, count, sizeof *messages, compare_members);
    *ret_count = count;
    return messages;
}

/* The answers to a list, a removal, an update and a promotion are the same on the wire. */
static void members_reply(struct call *call)
{
    struct front *front = call->front;
    Etcdserverpb__MemberListResponse reply = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    reply.members = members_message(front, &reply.n_members);
    reply_at(call, &reply.base, 0);
}

static void added_reply(struct call *call)
{
    const struct membership *change = call->state;
    struct front *front = call->front;
    Etcdserverpb__MemberAddResponse reply = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    Etcdserverpb__Member added = ETCDSERVERPB__MEMBER__INIT;
    reply.members = members_message(front, &reply.n_members);
    added.id = change->id;
    for (size_t i = 0; i < reply.n_members; i++) {
        if (reply.members[i]->id == change->id)
            added = *reply.members[i];
    }
    /* Report what was requested. A new voter may be a learner until it has caught up. */
    added.islearner = change->verb == MEMBER_ADD_LEARNER;
    reply.member = &added;
    reply_at(call, &reply.base, 0);
}

/* No peer URLs: only what the status page also shows without a login. */
static void public_members_reply(struct call *call)
{
    Etcdserverpb__MemberListResponse reply = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    reply.members = members_message(call->front, &reply.n_members);
    for (size_t i = 0; i < reply.n_members; i++)
        reply.members[i]->n_peerurls = 0;
    reply_at(call, &reply.base, 0);
}

static void call_member_list(struct call *call, const void *message)
{
    const Etcdserverpb__MemberListRequest *request = message;
    /* For --cluster, an old etcdctl lists the members without its login. */
    enum refusal refusal = access_any_user(call);
    bool anonymous = refusal == REFUSAL_USER_EMPTY && call->stream.old_etcd_client;
    call_then_fn reply = anonymous ? public_members_reply : members_reply;
    if (!anonymous && !call_passes(call, refusal))
        return;
    /* A member that is catching up knows the members of a past configuration. */
    bool outdated = front_readable(call->front) == STATUS_CATCHING_UP &&
                    !front_status(call->front)->bootstrapping;
    if (request->linearizable || outdated)
        call_when_fresh(call, reply);
    else
        reply(call);
}

/* --- Addresses --------------------------------------------------------------------------------*/

/* The length of the host at the start of the text: a name, an IPv4 address, or an IPv6 address in
 * brackets. */
static size_t host_size(const char *text)
{
    if (text[0] != '[')
        return strspn(text, LETTERS DIGITS ".-_");
    size_t size = strspn(text + 1, "abcdefABCDEF" DIGITS ":.");
    if (size > 0 && text[1 + size] == '%') /* a zone */
        size += 1 + strspn(text + 2 + size, LETTERS DIGITS ".-_");
    return size > 0 && text[1 + size] == ']' ? size + 2 : 0;
}

/* Parses "http://host:port" or "https://host:port", ignoring surrounding whitespace. Returns false
 * for anything else. */
static bool read_url(char *text, struct bytes *ret_url)
{
    static const char blanks[] = " \t\r\n";
    text += strspn(text, blanks);
    for (char *at = text; *at != '\0' && strchr("HTPShtps", *at) != NULL; at++)
        *at = (char)(*at | 0x20); /* a scheme is case-insensitive */
    size_t scheme = strncmp(text, "http://", 7) == 0    ? 7
                    : strncmp(text, "https://", 8) == 0 ? 8
                                                        : 0;
    const char *host = text + scheme;
    size_t size = scheme == 0 ? 0 : host_size(host);
    if (size == 0 || size > HOST_SIZE_MAX || host[size] != ':')
        return false;
    const char *port = host + size + 1;
    size_t digits = strspn(port, DIGITS);
    const char *end = port + digits;
    long number = digits == 0 || digits > 5 ? 0 : strtol(port, NULL, 10);
    *ret_url = bytes_of(text, (size_t)(end - text));
    return number > 0 && number <= UINT16_MAX && end[strspn(end, blanks)] == '\0';
}

static int compare_urls(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Reads a member's peer addresses, sorted and without repetitions. Returns their number; 0: there
 * are none, too many, or a bad one. */
static uint32_t read_urls(char *const *texts, size_t count, struct bytes urls[ADDRESSES_MAX])
{
    if (count == 0 || count > ADDRESSES_MAX)
        return 0;
    for (size_t i = 0; i < count; i++) {
        if (!read_url(texts[i], &urls[i]))
            return 0;
    }
    qsort(urls, count, sizeof *urls, compare_urls);
    uint32_t distinct = 1;
    for (size_t i = 1; i < count; i++) {
        if (!bytes_equal(urls[distinct - 1], urls[i]))
            urls[distinct++] = urls[i];
    }
    return distinct;
}

/* --- Changes ----------------------------------------------------------------------------------*/

/* Only a peer can tell that a learner has caught up. This is the answer of etcd's learners, after
 * which its Go client tries another endpoint. */
static const struct failure own_promotion = {GRPC_FAILED_PRECONDITION,
                                             "etcdserver: rpc not supported for learner"};

/* The change is committed. A read then shows that the new configuration works. A member that has
 * removed itself can no longer read, and answers at once. */
static void on_change_chosen(struct request *request, enum status status,
                             const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    struct membership *change = call->state;
    bool adds = change->verb == MEMBER_ADD || change->verb == MEMBER_ADD_LEARNER;
    if (status != STATUS_OK) {
        call_fail(call, status == STATUS_INVALID ? bad_urls : failure_of_status(status));
    } else if (result->refusal == REFUSAL_MEMBER_BEHIND &&
               change->id == front_status(call->front)->member) {
        call_fail(call, own_promotion);
    } else if (result->refusal != REFUSAL_NONE) {
        call_refuse(call, result->refusal);
    } else if (change->verb == MEMBER_REMOVE && change->id == front_status(call->front)->member) {
        members_reply(call);
    } else {
        change->id = result->member.id;
        call_when_fresh(call, adds ? added_reply : members_reply);
    }
}

static void change_members(struct call *call, const struct member_change *change)
{
    struct membership *state = call_state(call, sizeof *state);
    char buffer[400];
    struct text fields = text_of(buffer, sizeof buffer);
    if (change->id != 0)
        text_print(&fields, ",\"member\":\"%" PRIx64 "\"", change->id);
    if (change->peer_urls_count > 0) {
        text_add(&fields, ",\"url\":");
        text_json(&fields, change->peer_urls[0]);
    }
    audit_fields(call, &fields);
    if (!call_require_timely(call))
        return;
    state->verb = change->verb;
    state->id = change->id;
    call_ask(call, on_change_chosen);
    replica_change_member(call->front->replica, &call->request, change);
}

/* The same for a change that has peer URLs. */
static void change_addresses(struct call *call, struct member_change change, char *const *texts,
                             size_t count)
{
    struct bytes urls[ADDRESSES_MAX];
    change.peer_urls = urls;
    change.peer_urls_count = read_urls(texts, count, urls);
    if (change.peer_urls_count > 0)
        change_members(call, &change);
    else
        call_fail(call, bad_urls);
}

void call_member_add(struct call *call, const void *message)
{
    const Etcdserverpb__MemberAddRequest *request = message;
    enum member_verb verb = request->islearner ? MEMBER_ADD_LEARNER : MEMBER_ADD;
    change_addresses(call, (struct member_change){.verb = verb, .era = request->synod_era},
                     request->peerurls, request->n_peerurls);
}

static void call_member_update(struct call *call, const void *message)
{
    const Etcdserverpb__MemberUpdateRequest *request = message;
    change_addresses(call, (struct member_change){.verb = MEMBER_UPDATE, .id = request->id},
                     request->peerurls, request->n_peerurls);
}

/* Whether enough other members are healthy is checked now, although the removal may be applied
 * later. Like every change, it is proposed only while the cluster has a quorum. */
void call_member_remove(struct call *call, const void *message)
{
    const Etcdserverpb__MemberRemoveRequest *request = message;
    change_members(call, &(struct member_change){
                             .verb = MEMBER_REMOVE, .id = request->id, .era = request->synod_era});
}

void call_member_promote(struct call *call, const void *message)
{
    const Etcdserverpb__MemberPromoteRequest *request = message;
    change_members(call, &(struct member_change){
                             .verb = MEMBER_PROMOTE, .id = request->id, .era = request->synod_era});
}

const struct method cluster_methods[] = {
    {"MemberList", "/v3/cluster/member/list", ACCESS_ASKED, .anytime = true,
     .request = call_member_list},
    {"MemberAdd", "/v3/cluster/member/add", ACCESS_ROOT, .fresh = true, .request = call_member_add},
    {"MemberRemove", "/v3/cluster/member/remove", ACCESS_ROOT, .fresh = true,
     .request = call_member_remove},
    {"MemberUpdate", "/v3/cluster/member/update", ACCESS_ROOT, .fresh = true,
     .request = call_member_update},
    {"MemberPromote", "/v3/cluster/member/promote", ACCESS_ROOT, .fresh = true,
     .request = call_member_promote},
    {0},
};
