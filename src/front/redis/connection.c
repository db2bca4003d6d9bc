/* Redis's connection and server commands, such as AUTH, HELLO, PING, INFO and CONFIG. */
#include "front/redis/internal.h"

#define DEFAULT_USER "default" /* for AUTH with only a password */
#define DATABASES 16
#define MILLION 1000000u

static const char wrong_password[] =
    "WRONGPASS invalid username-password pair or user is disabled.";

/* --- Authentication --------------------------------------------------------------------------- */

static void on_compared(struct call *call, const char *hash)
{
    struct redis_client *client = call->state;
    struct redis_request *request = redis_oldest(client);
    if (hash == NULL)
        redis_fail(request, wrong_password);
    audit_raw(call, "auth", request->culprit, hash != NULL ? GRPC_OK : GRPC_UNAUTHENTICATED);
    redis_again(request);
}

/* Returns true once the client is logged in as that user. Otherwise the request waits, or has an
 * error. Users may log in before authentication is enabled, so that applications can be given their
 * passwords first. */
static bool log_in(struct redis_request *request, struct bytes name, struct bytes password)
{
    struct redis_client *client = request->client;
    if (!redis_fresh(request))
        return false;
    const struct users *users = front_users(client->front->carrier);
    const struct user *user = users_find(users, name);
    if (users->provisional)
        return redis_allowed(request, REFUSAL_USER_EMPTY);
    if (user == NULL && !users->enabled && bytes_is(name, DEFAULT_USER))
        return request->count > 2 ||
               redis_fail(request, "ERR AUTH <password> called without any password configured for "
                                   "the default user. Are you sure your configuration is correct?");
    if (request->revision == 0 || user == NULL || user->since > request->revision) {
        request->revision = users->revision;
        request->culprit = name;
        if (!password_compare_user(client->call, name, password, on_compared))
            return redis_fail(request, redis_busy);
        (void)redis_begin(request, NULL);
        return false;
    }
    access_log_in(client->call, name, request->revision);
    return true;
}

void redis_auth(struct redis_request *request, struct resp *out)
{
    struct bytes name = request->count == 2 ? bytes_text(DEFAULT_USER) : word_next(request);
    if (request->count > 3)
        redis_fail(request, redis_syntax);
    else if (log_in(request, name, word_next(request)))
        resp_status(out, "OK");
}

void redis_hello(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    const struct bytes *login = NULL;
    const struct bytes *name = NULL;
    int64_t version = client->version3 ? 3 : 2;
    if (words_left(request) > 0)
        version = word_integer(request, "ERR Protocol version is not an integer or out of range");
    if (version != 2 && version != 3)
        redis_fail(request, "NOPROTO unsupported protocol version");
    while (words_left(request) > 0) {
        if (word_option(request, "auth", 2)) {
            login = &request->words[request->at];
            request->at += 2;
        } else if (word_option(request, "setname", 1)) {
            name = &request->words[request->at++];
        } else {
            redis_fail_for(request, "ERR Syntax error in HELLO option '%w'", word_next(request));
        }
    }
    if (request->error != NULL || (login != NULL && !log_in(request, login[0], login[1])) ||
        !redis_allowed(request, access_any_user(client->call)) ||
        (name != NULL && !redis_set_name(request, *name)))
        return;
    out->version3 = client->version3 = version == 3;
    resp_header(out, RESP_MAP, 7);
    resp_named_text(out, "server", "redis");
    resp_named_text(out, "version", REDIS_VERSION);
    resp_named_count(out, "proto", (uint64_t)version);
    resp_named_count(out, "id", client->id);
    resp_named_text(out, "mode", "standalone");
    resp_named_text(out, "role", "master");
    resp_text(out, "modules");
    resp_header(out, RESP_ARRAY, 0);
}

/* --- The connection ---------------------------------------------------------------------------*/

void redis_echo(struct redis_request *request, struct resp *out)
{
    resp_bulk(out, word_next(request));
}

void redis_ping(struct redis_request *request, struct resp *out)
{
    if (request->count > 2) {
        redis_fail(request, redis_arity);
    } else if (request->client->subscribed > 0 && !out->version3) {
        resp_header(out, RESP_ARRAY, 2);
        resp_text(out, "pong");
        resp_bulk(out, request->count == 2 ? word_next(request) : BYTES_EMPTY);
    } else if (request->count == 2) {
        redis_echo(request, out);
    } else {
        resp_status(out, "PONG");
    }
}

static uint8_t word_database(struct redis_request *request, uint8_t otherwise)
{
    uint64_t database = word_within(request, 0, DATABASES - 1, "ERR DB index is out of range");
    return request->error == NULL ? (uint8_t)database : otherwise;
}

uint8_t redis_selected(struct redis_request *request, uint8_t otherwise)
{
    request->at = 1;
    uint8_t database = word_database(request, otherwise);
    request->error = NULL;
    return database;
}

void redis_select(struct redis_request *request, struct resp *out)
{
    request->client->database = word_database(request, request->client->database);
    resp_status(out, "OK");
}

void redis_hang_up(struct redis_request *request, struct resp *out)
{
    (void)out;
    call_finish(request->client->call);
}

void redis_quit(struct redis_request *request, struct resp *out)
{
    resp_status(out, "OK");
    redis_send(request);
    redis_hang_up(request, out);
}

void redis_reset(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    multi_clear(client);
    pubsub_leave(client);
    buffer_release(&client->name);
    client->version3 = client->silent = client->no_evict = client->no_touch = false;
    client->database = 0;
    access_log_out(client->call);
    resp_status(out, "RESET");
}

/* --- The server -------------------------------------------------------------------------------*/

uint64_t redis_wall_us(void)
{
    uv_timeval64_t now = {0};
    (void)uv_gettimeofday(&now);
    return (uint64_t)now.tv_sec * MILLION + (uint64_t)now.tv_usec;
}

void redis_time(struct redis_request *request, struct resp *out)
{
    uint64_t now = redis_wall_us();
    (void)request;
    resp_header(out, RESP_ARRAY, 2);
    resp_decimal(out, now / MILLION);
    resp_decimal(out, now % MILLION);
}

/* Begins a section of INFO if it was requested. */
static bool section(const struct redis_request *request, const char *name, struct text *text,
                    const char *lines)
{
    bool wanted = request->count == 1;
    for (uint32_t i = 1; i < request->count; i++) {
        struct bytes word = request->words[i];
        wanted |= word_is(word, name) || word_is(word, "all") || word_is(word, "default") ||
                  word_is(word, "everything");
    }
    text_add(text, wanted && text->size > 0 ? "\r\n" : "");
    text_add(text, wanted ? lines : "");
    return wanted;
}

void redis_info(struct redis_request *request, struct resp *out)
{
    char buffer[512];
    struct text text = text_of(buffer, sizeof buffer);
    section(request, "server", &text,
            "# Server\r\nredis_version:" REDIS_VERSION "\r\nsynod_version:" SYNOD_VERSION
            "\r\nredis_mode:standalone\r\narch_bits:64\r\n");
    if (section(request, "clients", &text, "# Clients\r\nconnected_clients:"))
        text_print(&text, "%u\r\nblocked_clients:%u\r\n", request->client->front->clients,
                   request->client->front->blocked);
    section(request, "persistence", &text,
            "# Persistence\r\nloading:0\r\naof_rewrite_in_progress:0\r\n");
    section(request, "replication", &text, "# Replication\r\nrole:master\r\n");
    section(request, "cluster", &text, "# Cluster\r\ncluster_enabled:0\r\n");
    resp_text(out, buffer);
}

/* Every acknowledged write is already on a quorum, so WAIT returns at once. A member that has
 * diverged cannot promise that: the others may lack its writes. */
void redis_wait(struct redis_request *request, struct resp *out)
{
    struct replica_agreement agreement;
    (void)word_integer(request, NULL);
    (void)word_integer(request, NULL);
    if (!redis_allowed(request, call_check_corrupt(request->client->call)) ||
        !redis_spend(request, MEMBERS_MAX))
        return;
    replica_agreement(request->client->front->carrier->replica, &agreement);
    resp_count(out, agreement.copies > 0 ? agreement.copies - 1 : 0);
}

/* After an error for COMMAND DOCS, redis-cli falls back on its built-in help. */
void redis_command(struct redis_request *request, struct resp *out)
{
    if (request->count > 1)
        redis_fail(request, "ERR unknown subcommand '%1'");
    resp_header(out, RESP_ARRAY, 0);
}

void redis_config_get(struct redis_request *request, struct resp *out)
{
    (void)request;
    resp_header(out, RESP_MAP, 0);
}

/* Tuning parameters have no meaning here and are ignored. Those that a client would rely on are
 * refused. */
void redis_config_set(struct redis_request *request, struct resp *out)
{
    for (uint32_t i = 2; i < request->count; i += 2) {
        if (word_is(request->words[i], "requirepass"))
            redis_fail(request, "ERR passwords are set per user: see `synod user --help`");
        if (word_is(request->words[i], "notify-keyspace-events"))
            redis_fail(request,
                       "ERR keyspace notifications are not supported by Synod: use XREAD BLOCK");
    }
    resp_status(out, "OK");
}
