/* The Cluster service: who belongs to the cluster, and changing that. Its headers carry no
 * revision, and its lists are in the order of ids.
 *
 * A change is answered when a read that was asked for after it has been: then the members agree in
 * their new form. */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <stdlib.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"

/* The change that a call has asked for. */
struct membership {
    enum member_verb verb;
    uint64_t id; /* of the member that it is about; 0 until an added one has it */
};

/* --- Answers ----------------------------------------------------------------------------------*/

static char **member_urls(struct arena *arena, const struct bytes *urls, uint32_t count)
{
    char **texts = arena_alloc(arena, count * sizeof *texts);
    for (uint32_t i = 0; i < count; i++)
        texts[i] = message_text(arena, urls[i]);
    return texts;
}

static Etcdserverpb__Member *member_message(struct front *front,
                                            const struct command_member *member)
{
    struct arena *arena = &front->reply;
    Etcdserverpb__Member *message = arena_alloc(arena, sizeof *message);
    etcdserverpb__member__init(message);
    message->id = member->id;
    message->name = message_text(arena, member->name);
    message->n_peerurls = member->peer_urls_count;
    message->peerurls = member_urls(arena, member->peer_urls, member->peer_urls_count);
    message->n_clienturls = member->client_urls_count;
    message->clienturls = member_urls(arena, member->client_urls, member->client_urls_count);
    message->islearner = replica_learns(front->replica, member->id);
    message->synod_rank = replica_rank(front->replica, member->id) - RANK_USUAL;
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
    struct command_member *members = replica_members(front->replica, &front->reply, &count);
    Etcdserverpb__Member **messages = arena_alloc(&front->reply, count * sizeof *messages);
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
    Etcdserverpb__ResponseHeader header = message_header(front, 0);
    arena_reset(&front->reply);
    reply.header = &header;
    reply.members = members_message(front, &reply.n_members);
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

static void added_reply(struct call *call, const struct membership *change)
{
    struct front *front = call->front;
    Etcdserverpb__MemberAddResponse reply = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header(front, 0);
    Etcdserverpb__Member added = ETCDSERVERPB__MEMBER__INIT;
    arena_reset(&front->reply);
    reply.header = &header;
    reply.members = members_message(front, &reply.n_members);
    added.id = change->id;
    for (size_t i = 0; i < reply.n_members; i++) {
        if (reply.members[i]->id == change->id)
            added = *reply.members[i];
    }
    /* What was asked for: one that is to vote may have to catch up first, and learn until then. */
    added.islearner = change->verb == MEMBER_ADD_LEARNER;
    reply.member = &added;
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

static void on_members_fresh(struct request *request, enum status status,
                             const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL)
        members_reply(call);
}

void call_member_list(struct call *call, struct bytes message)
{
    const Etcdserverpb__MemberListRequest *request =
        call_decode(call, &etcdserverpb__member_list_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->linearizable)
        call_read(call, on_members_fresh);
    else
        members_reply(call);
}

/* --- Addresses --------------------------------------------------------------------------------*/

/* How many bytes of the text are a host: a name, an IPv4 address, or an IPv6 address in brackets.
 */
static size_t host_size(const char *text)
{
    if (text[0] != '[')
        return strspn(text, LETTERS DIGITS ".-_");
    size_t size = strspn(text + 1, "abcdefABCDEF" DIGITS ":.");
    return size > 0 && text[1 + size] == ']' ? size + 2 : 0;
}

/* Reads "http://host:port" or the same with https, blanks around it left out; false: it is
 * something else. */
static bool read_url(const char *text, struct bytes *ret_url)
{
    static const char blanks[] = " \t\r\n";
    text += strspn(text, blanks);
    size_t scheme = strncmp(text, "http://", 7) == 0    ? 7
                    : strncmp(text, "https://", 8) == 0 ? 8
                                                        : 0;
    const char *host = text + scheme;
    size_t size = scheme == 0 ? 0 : host_size(host);
    if (size == 0 || host[size] != ':')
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

/* Reads a member's peer addresses, in order; false: there is none, or one that is bad, or twice
 * the same. */
static bool read_urls(char *const *texts, size_t count, struct bytes urls[ADDRESSES_MAX])
{
    if (count == 0 || count > ADDRESSES_MAX)
        return false;
    for (size_t i = 0; i < count; i++) {
        if (!read_url(texts[i], &urls[i]))
            return false;
    }
    qsort(urls, count, sizeof *urls, compare_urls);
    for (size_t i = 1; i < count; i++) {
        if (bytes_equal(urls[i - 1], urls[i]))
            return false;
    }
    return true;
}

/* --- Changes ----------------------------------------------------------------------------------*/

static void on_change_fresh(struct request *request, enum status status,
                            const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    const struct membership *change = call->state;
    if (change->verb == MEMBER_ADD || change->verb == MEMBER_ADD_LEARNER)
        added_reply(call, change);
    else
        members_reply(call);
}

/* It is in the log. A read shows that the members agree in their new form; a member that has
 * removed itself has no part in that, and nothing to read any more. */
static void on_change_chosen(struct request *request, enum status status,
                             const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    struct membership *change = call->state;
    if (status == STATUS_INVALID) {
        call_fail(call, failure_member_urls);
    } else if (status != STATUS_OK) {
        call_fail(call, failure_of_status(status));
    } else if (result->refusal != REFUSAL_NONE) {
        call_refuse(call, result->refusal);
    } else if (change->verb == MEMBER_REMOVE && change->id == front_status(call->front)->member) {
        members_reply(call);
    } else {
        change->id = result->member.id;
        call_read(call, on_change_fresh);
    }
}

static void change_members(struct call *call, const struct member_change *change)
{
    struct membership *state = call_state(call, sizeof *state);
    char room[400];
    struct text fields = text_of(room, sizeof room);
    if (change->id != 0) {
        text_add(&fields, ",\"member\":\"");
        text_hex(&fields, change->id);
        text_add(&fields, "\"");
    }
    if (change->peer_urls_count > 0) {
        text_add(&fields, ",\"url\":");
        text_json(&fields, change->peer_urls[0]);
    }
    audit_fields(call, &fields);
    state->verb = change->verb;
    state->id = change->id;
    call_ask(call, on_change_chosen);
    replica_change_member(call->front->replica, &call->request, change);
}

/* The same for what gives a member its addresses. */
static void change_addresses(struct call *call, enum member_verb verb, uint64_t id,
                             char *const *texts, size_t count)
{
    struct bytes urls[ADDRESSES_MAX];
    if (read_urls(texts, count, urls))
        change_members(call, &(struct member_change){.verb = verb,
                                                     .id = id,
                                                     .peer_urls = urls,
                                                     .peer_urls_count = (uint32_t)count});
    else
        call_fail(call, failure_member_urls);
}

void call_member_add(struct call *call, struct bytes message)
{
    const Etcdserverpb__MemberAddRequest *request =
        call_decode(call, &etcdserverpb__member_add_request__descriptor, message);
    if (request != NULL)
        change_addresses(call, request->islearner ? MEMBER_ADD_LEARNER : MEMBER_ADD, 0,
                         request->peerurls, request->n_peerurls);
}

void call_member_update(struct call *call, struct bytes message)
{
    const Etcdserverpb__MemberUpdateRequest *request =
        call_decode(call, &etcdserverpb__member_update_request__descriptor, message);
    if (request != NULL)
        change_addresses(call, MEMBER_UPDATE, request->id, request->peerurls, request->n_peerurls);
}

/* Whether enough of the others are there is judged now, and it may be carried out later. But it is
 * only asked for while something can be decided, as all changes are (method.h: fresh). */
void call_member_remove(struct call *call, struct bytes message)
{
    const Etcdserverpb__MemberRemoveRequest *request =
        call_decode(call, &etcdserverpb__member_remove_request__descriptor, message);
    if (request != NULL)
        change_members(call, &(struct member_change){.verb = MEMBER_REMOVE, .id = request->id});
}

void call_member_promote(struct call *call, struct bytes message)
{
    const Etcdserverpb__MemberPromoteRequest *request =
        call_decode(call, &etcdserverpb__member_promote_request__descriptor, message);
    if (request != NULL)
        change_members(call, &(struct member_change){.verb = MEMBER_PROMOTE, .id = request->id});
}
