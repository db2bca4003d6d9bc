/* The CLIENT subcommands. They see this member's Redis connections. With authentication enabled,
 * root sees all of them, and any other user only its own. */
#include "front/redis/internal.h"

#include <inttypes.h>

#define SECOND_NS 1000000000u
#define ADDRESS_SIZE 80u
#define CLIENTS_PER_WORK 16u /* that a filter checks for the cost of reading one entry */

/* --- The caller's connection ------------------------------------------------------------------*/

static bool is_printable(struct bytes value)
{
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] <= ' ' || value.data[i] > '~')
            return false;
    }
    return true;
}

bool redis_set_name(struct redis_request *request, struct bytes name)
{
    if (!is_printable(name))
        return redis_fail(request, "ERR Client names cannot contain spaces, newlines or "
                                   "special characters.");
    if (name.size > STREAM_NAME_MAX)
        return redis_allowed(request, REFUSAL_TOO_LARGE);
    buffer_clear(&request->client->name);
    buffer_append(&request->client->name, name);
    return true;
}

void redis_client_id(struct redis_request *request, struct resp *out)
{
    resp_count(out, request->client->id);
}

void redis_client_setname(struct redis_request *request, struct resp *out)
{
    if (redis_set_name(request, word_next(request)))
        resp_status(out, "OK");
}

void redis_client_getname(struct redis_request *request, struct resp *out)
{
    if (request->client->name.size == 0)
        resp_null(out, RESP_BULK);
    else
        resp_bulk(out, buffer_bytes(&request->client->name));
}

void redis_client_reply(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    client->skipped = 0;
    if (word_option(request, "skip", 0))
        client->skipped = 2; /* its own answer, and the next */
    else if (word_option(request, "off", 0))
        client->silent = true;
    else if (word_option(request, "on", 0))
        client->silent = false;
    else
        redis_fail(request, redis_syntax);
    resp_status(out, "OK");
}

void redis_client_setinfo(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    struct bytes value = request->words[3];
    bool is_name = word_option(request, "lib-name", 1);
    struct buffer *field = is_name ? &client->library_name : &client->library_version;
    if (!is_name && !word_option(request, "lib-ver", 1)) {
        redis_fail(request, "ERR Unrecognized option '%2'");
    } else if (!is_printable(value)) {
        redis_fail(request, "ERR %2 cannot contain spaces, newlines or special characters.");
    } else {
        buffer_clear(field);
        buffer_append(field, bytes_of(value.data, min_u64(value.size, REDIS_LIBRARY_MAX)));
        resp_status(out, "OK");
    }
}

/* NO-EVICT and NO-TOUCH only show in CLIENT LIST: there is no eviction and no LRU clock. */
void redis_client_switch(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    bool *flag = word_is(request->words[1], "no-evict") ? &client->no_evict : &client->no_touch;
    if (word_option(request, "on", 0))
        *flag = true;
    else if (word_option(request, "off", 0))
        *flag = false;
    else
        redis_fail(request, redis_syntax);
    resp_status(out, "OK");
}

/* Accepting ON without sending invalidations would leave the client's cache stale. */
void redis_client_tracking(struct redis_request *request, struct resp *out)
{
    if (word_option(request, "on", 0))
        redis_fail(request, "ERR client-side caching is not supported by Synod: disable it in the "
                            "client");
    else if (!word_option(request, "off", 0))
        redis_fail(request, redis_syntax);
    resp_status(out, "OK");
}

void redis_client_trackinginfo(struct redis_request *request, struct resp *out)
{
    (void)request;
    resp_header(out, RESP_MAP, 3);
    resp_text(out, "flags");
    resp_header(out, RESP_ARRAY, 1);
    resp_text(out, "off");
    resp_text(out, "redirect");
    resp_header(out, RESP_INTEGER, -1);
    resp_text(out, "prefixes");
    resp_header(out, RESP_ARRAY, 0);
}

/* --- Selecting connections --------------------------------------------------------------------*/

enum client_type {
    TYPE_ANY,
    TYPE_NORMAL,
    TYPE_PUBSUB,
    TYPE_REPLICATION, /* matches nothing: members replicate over the peer port */
};

/* A zero field matches every connection. */
struct client_filter {
    enum client_type type;
    uint64_t id;
    uint64_t min_age_s;
    struct bytes address;
    struct bytes user;
    bool skip_caller;
};

static struct bytes user_of(const struct redis_client *client)
{
    struct bytes name = client->call->who.name;
    return name.size > 0 ? name : bytes_text("default");
}

static const char *address_of(const struct redis_client *client, char buffer[ADDRESS_SIZE])
{
    const struct front_session *session = client->call->stream.session;
    struct text text = text_of(buffer, ADDRESS_SIZE);
    bool ipv6 = strchr(session->remote, ':') != NULL;
    text_print(&text, "%s%s%s:%u", ipv6 ? "[" : "", session->remote, ipv6 ? "]" : "",
               (unsigned)session->remote_port);
    return buffer;
}

static uint64_t seconds_since(const struct redis_client *client, uint64_t then_ns)
{
    return (replica_now(client->front->carrier->replica) - then_ns) / SECOND_NS;
}

static bool is_visible(const struct redis_request *request, const struct redis_client *client)
{
    return !client->call->finished &&
           (client == request->client ||
            access_user(request->client->call, client->call->who.name) == REFUSAL_NONE);
}

/* NULL if there is no such connection, or the caller may not see it. */
static struct redis_client *find_client(const struct redis_request *request, int64_t id)
{
    struct redis_client *client =
        id > 0 ? map_get(&request->client->front->client_by_id, (uint64_t)id) : NULL;
    return client != NULL && is_visible(request, client) ? client : NULL;
}

static bool matches(const struct redis_request *request, const struct client_filter *filter,
                    const struct redis_client *client)
{
    char address[ADDRESS_SIZE];
    enum client_type type = client->subscribed > 0 ? TYPE_PUBSUB : TYPE_NORMAL;
    return (filter->type == TYPE_ANY || filter->type == type) &&
           (filter->id == 0 || filter->id == client->id) &&
           !(filter->skip_caller && client == request->client) &&
           seconds_since(client, client->connected_ns) >= filter->min_age_s &&
           (filter->user.data == NULL || bytes_equal(filter->user, user_of(client))) &&
           (filter->address.data == NULL ||
            bytes_is(filter->address, address_of(client, address))) &&
           is_visible(request, client);
}

static enum client_type word_client_type(struct redis_request *request)
{
    struct bytes word = word_next(request);
    if (word_is(word, "normal"))
        return TYPE_NORMAL;
    if (word_is(word, "pubsub"))
        return TYPE_PUBSUB;
    if (!word_is(word, "master") && !word_is(word, "replica") && !word_is(word, "slave"))
        redis_fail_for(request, "ERR Unknown client type '%w'", word);
    return TYPE_REPLICATION;
}

/* Charges the request for one pass over all connections. */
static bool may_scan(struct redis_request *request)
{
    return redis_spend(
        request, min_u64(request->client->front->clients / CLIENTS_PER_WORK, REDIS_WORK_MAX / 2));
}

/* --- INFO and LIST ----------------------------------------------------------------------------*/

static bool is_blocked(const struct redis_client *client)
{
    return client->begun_count > 0 && redis_oldest(client)->blocked;
}

/* A user name may contain bytes that would break the line into fields. */
static void add_field(struct text *text, const char *name, struct bytes value)
{
    text_print(text, " %s=", name);
    for (size_t i = 0; i < min_u64(value.size, STREAM_NAME_MAX); i++) {
        struct bytes byte = bytes_of(value.data + i, 1);
        text_bytes(text, is_printable(byte) ? byte : bytes_text("?"));
    }
}

/* Libraries parse Redis's buffer statistics as numbers, so those without a counterpart are 0. */
static void write_line(const struct redis_client *client, struct resp *out)
{
    char line[2 * STREAM_NAME_MAX + 2 * REDIS_LIBRARY_MAX + 1024];
    char address[ADDRESS_SIZE];
    struct text text = text_of(line, sizeof line);
    text_print(&text, "id=%" PRIu64 " addr=%s laddr= fd=-1", client->id,
               address_of(client, address));
    add_field(&text, "name", buffer_bytes(&client->name));
    text_print(&text, " age=%" PRIu64 " idle=%" PRIu64 " flags=",
               seconds_since(client, client->connected_ns),
               seconds_since(client, client->active_ns));
    size_t flags_begin = text.size;
    text_print(&text, "%s%s%s%s%s", client->subscribed > 0 ? "P" : "",
               client->multi.open ? "x" : "", is_blocked(client) ? "b" : "",
               client->no_evict ? "e" : "", client->no_touch ? "T" : "");
    text_add(&text, text.size == flags_begin ? "N" : "");
    text_print(&text, " db=%u sub=%u psub=%u ssub=%u multi=%d watch=0", client->database,
               client->subscribed_to[CHANNEL_PLAIN], client->subscribed_to[CHANNEL_PATTERN],
               client->subscribed_to[CHANNEL_SHARD],
               client->multi.open ? (int)client->multi.count : -1);
    text_print(&text,
               " qbuf=%zu qbuf-free=0 argv-mem=0 multi-mem=%zu rbs=0 rbp=0 obl=0 oll=0 omem=%zu "
               "tot-mem=%zu events=r cmd=%s",
               client->input.size - client->input_taken, client->multi.bytes, client->call->held,
               client->call->input_held + client->call->held,
               client->last_command != NULL ? client->last_command->name : "NULL");
    add_field(&text, "user", user_of(client));
    text_print(&text, " redir=-1 resp=%d", client->version3 ? 3 : 2);
    add_field(&text, "lib-name", buffer_bytes(&client->library_name));
    add_field(&text, "lib-ver", buffer_bytes(&client->library_version));
    text_add(&text, "\n");
    buffer_append(&out->bytes, bytes_of(line, text.size));
}

/* Turns the lines that were written into one bulk string. */
static void end_lines(struct resp *out)
{
    resp_header_at(out, 0, RESP_BULK, (int64_t)out->bytes.size);
    buffer_text(&out->bytes, "\r\n");
}

void redis_client_info(struct redis_request *request, struct resp *out)
{
    write_line(request->client, out);
    end_lines(out);
}

void redis_client_list(struct redis_request *request, struct resp *out)
{
    if (word_option(request, "id", 1)) {
        while (words_left(request) > 0) {
            struct redis_client *client =
                find_client(request, word_integer(request, "ERR Invalid client ID"));
            if (client != NULL && redis_spend(request, 1))
                write_line(client, out);
        }
        end_lines(out);
        return;
    }
    struct client_filter filter = {.type = TYPE_ANY};
    if (request->count == 4 && word_option(request, "type", 1))
        filter.type = word_client_type(request);
    if (words_left(request) > 0)
        redis_fail(request, redis_syntax);
    if (!may_scan(request))
        return;
    list_each (at, &request->client->front->connections) {
        const struct redis_client *client = container_of(at, struct redis_client, link);
        if (matches(request, &filter, client) && redis_spend(request, 1))
            write_line(client, out);
    }
    end_lines(out);
}

/* --- KILL and UNBLOCK -------------------------------------------------------------------------*/

static void word_kill_filter(struct redis_request *request, struct client_filter *filter)
{
    static const char bad_id[] = "ERR client-id should be greater than 0";
    if (word_option(request, "id", 1)) {
        filter->id = word_count(request, bad_id);
        if (filter->id == 0)
            redis_fail(request, bad_id);
    } else if (word_option(request, "maxage", 1)) {
        filter->min_age_s = word_count(request, "ERR maxage is not an integer or out of range");
        if (filter->min_age_s == 0)
            redis_fail(request, "ERR maxage should be greater than 0");
    } else if (word_option(request, "type", 1)) {
        filter->type = word_client_type(request);
    } else if (word_option(request, "addr", 1)) {
        filter->address = word_next(request);
    } else if (word_option(request, "laddr", 1)) {
        redis_fail(request, "ERR the LADDR filter is not supported by Synod: use ID, ADDR, USER, "
                            "TYPE or MAXAGE");
    } else if (word_option(request, "user", 1)) {
        filter->user = word_next(request);
    } else if (word_option(request, "skipme", 1)) {
        filter->skip_caller = word_option(request, "yes", 0);
        if (!filter->skip_caller && !word_option(request, "no", 0))
            redis_fail(request, redis_syntax);
    } else {
        redis_fail(request, redis_syntax);
    }
}

void redis_client_kill(struct redis_request *request, struct resp *out)
{
    bool by_address = request->count == 3; /* the old form, without filter names */
    struct client_filter filter = {.skip_caller = !by_address};
    uint64_t killed = 0;
    if (by_address)
        filter.address = word_next(request);
    while (words_left(request) > 0)
        word_kill_filter(request, &filter);
    if (!may_scan(request))
        return;
    list_each (at, &request->client->front->connections) {
        struct redis_client *client = container_of(at, struct redis_client, link);
        if (!matches(request, &filter, client))
            continue;
        killed++;
        if (client == request->client)
            client->closing = "";
        else
            call_fail_text(client->call, GRPC_CANCELED, "closed by CLIENT KILL");
    }
    if (!by_address)
        resp_count(out, killed);
    else if (killed > 0)
        resp_status(out, "OK");
    else
        redis_fail(request, "ERR No such client");
}

void redis_client_unblock(struct redis_request *request, struct resp *out)
{
    bool with_error = request->count == 4 && word_is(request->words[3], "error");
    if (request->count > 4)
        redis_fail(request, redis_subcommand_syntax);
    if (request->count == 4 && !with_error && !word_is(request->words[3], "timeout"))
        redis_fail(request, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    struct redis_client *client = find_client(request, word_integer(request, NULL));
    struct redis_request *read = client != NULL && is_blocked(client) ? redis_oldest(client) : NULL;
    bool ends = read != NULL && !read->unblocked;
    if (ends) {
        read->unblocked = true;
        read->interrupted = with_error;
        stream_end_wait(&read->request);
    }
    resp_count(out, ends);
}
