/* synod user token. The secret stays in this process: only its SHA-256 hash is sent. */
#include "cli/cluster/user_token.h"

#include "service/consul/command.h"

#include <openssl/rand.h>
#include <openssl/sha.h>
#include <synod_consul.pb-c.h>

/* The hash is unsalted and fast, so a short secret could be found from a backup. */
#define SECRET_MIN 16u

const struct option user_token_flags[] = {
    {"secret-file", OPTION_STRING, .group = "Tokens", .hint = "FILE",
     .help = "token add: use the secret in FILE (- is standard input) instead of a random one, "
             "for example to keep an existing Consul token; at least 16 characters"},
    {"description", OPTION_STRING, .hint = "TEXT", .help = "token add: a note for token list"},
    {.name = NULL},
};

static const struct rpc_method rpc_token_add = {"/synod.v1.Tokens/AddToken",
                                                &synod__v1__add_token_response__descriptor,
                                                "synod user token list"};
static const struct rpc_method rpc_token_list = {
    "/synod.v1.Tokens/ListTokens", &synod__v1__list_tokens_response__descriptor, NULL};
static const struct rpc_method rpc_token_delete = {"/synod.v1.Tokens/DeleteToken",
                                                   &synod__v1__delete_token_response__descriptor,
                                                   "synod user token list"};

const char *user_token_flag_given(const struct options *options)
{
    for (const struct option *flag = user_token_flags; flag->name != NULL; flag++) {
        if (options_given(options, flag->name))
            return flag->name;
    }
    return NULL;
}

struct uuid_text {
    char text[CONSUL_UUID_TEXT + 1];
};

static struct uuid_text uuid_text(struct bytes uuid)
{
    struct uuid_text made = {""};
    if (uuid.size == CONSUL_UUID_SIZE)
        (void)consul_uuid_format(uuid.data, made.text);
    return made;
}

static void json_token(struct json *json, const Synod__V1__ConsulToken *token)
{
    json_text(json, "id", uuid_text(bytes_pb(token->id)).text);
    json_bytes(json, "user", bytes_pb(token->user));
    json_bytes(json, "description", bytes_pb(token->description));
}

/* --- add -------------------------------------------------------------------------------------- */

static bool random_uuid(uint8_t ret_uuid[CONSUL_UUID_SIZE])
{
    if (RAND_bytes(ret_uuid, CONSUL_UUID_SIZE) != 1)
        return false;
    ret_uuid[6] = (ret_uuid[6] & 0x0f) | 0x40; /* version 4 */
    ret_uuid[8] = (ret_uuid[8] & 0x3f) | 0x80;
    return true;
}

static enum exit_code read_secret(const struct options *options, char ret_secret[TOKEN_MAX + 1])
{
    if (!token_file_read(options_string(options, "secret-file"), "user", ret_secret))
        return EXIT_CODE_USAGE;
    if (strcmp(ret_secret, "anonymous") == 0)
        return usage_error(options, "Consul's clients send \"anonymous\" to mean no token: use "
                                    "`synod serve --consul-default-user` for them");
    if (strlen(ret_secret) < SECRET_MIN)
        return usage_error(options,
                           "the secret is too short to be safe: use at least %u random "
                           "characters, or omit --secret-file to generate one",
                           SECRET_MIN);
    return EXIT_CODE_OK;
}

/* The request may be repeated, because the server recognizes the user's secret. A repetition that
 * overtakes the original is refused, and the next one finds the token. */
static enum exit_code send_add(struct session *session, const Synod__V1__AddTokenRequest *request)
{
    enum exit_code code = EXIT_CODE_OK;
    for (int attempt = 0; attempt < 2; attempt++) {
        code = session_finish(
            session, &rpc_token_add,
            session_start(session, &rpc_token_add, &request->base, SYNOD_CALL_REPEATABLE));
        if (session->rpc.status.code != GRPC_ALREADY_EXISTS)
            break;
    }
    session_explain(session, &rpc_token_add, code);
    return code;
}

/* `generated` is NULL if the user chose the secret. */
static void print_added(const struct session *session, const Synod__V1__ConsulToken *sent,
                        const char *generated)
{
    const Synod__V1__AddTokenResponse *response = session_response(session);
    const Synod__V1__ConsulToken *token = response->existing != NULL ? response->existing : sent;
    bool created = bytes_equal(bytes_pb(token->id), bytes_pb(sent->id));
    if (session->json) {
        struct json json = json_begin();
        json_token(&json, token);
        json_bool(&json, "created", created);
        if (generated != NULL)
            json_text(&json, "secret", generated);
        json_end(&json);
        return;
    }
    print_safely(stdout,
                 created ? "token %s added for user %s\n"
                         : "token %s of user %s already has this secret\n",
                 uuid_text(bytes_pb(token->id)).text, (const char *)sent->user.data);
    if (generated != NULL)
        printf("secret: %s\nStore the secret now. It cannot be shown again.\n", generated);
}

static enum exit_code token_add(struct session *session, const struct options *options)
{
    Synod__V1__AddTokenRequest request = SYNOD__V1__ADD_TOKEN_REQUEST__INIT;
    Synod__V1__ConsulToken token = SYNOD__V1__CONSUL_TOKEN__INIT;
    uint8_t id[CONSUL_UUID_SIZE];
    uint8_t random[CONSUL_UUID_SIZE];
    uint8_t hash[CONSUL_TOKEN_HASH_SIZE];
    char secret[TOKEN_MAX + 1] = "";
    bool chosen = options_given(options, "secret-file");
    token.id = pb_bytes(bytes_of(id, sizeof id));
    token.user = pb_text(options->arguments[2]);
    token.description = pb_text(options_string(options, "description"));
    if (token.user.len == 0)
        return usage_error(options, "the user name is empty");
    if (token.description.len > CONSUL_NAME_MAX)
        return usage_error(options, "--description may have at most %u bytes", CONSUL_NAME_MAX);
    if (!random_uuid(id) || !random_uuid(random)) {
        fputs("synod user: the system provides no random numbers\n", stderr);
        return EXIT_CODE_FAILED;
    }
    (void)consul_uuid_format(random, secret);
    enum exit_code code = chosen ? read_secret(options, secret) : EXIT_CODE_OK;
    if (code != EXIT_CODE_OK)
        return code;
    (void)SHA256((const uint8_t *)secret, strlen(secret), hash);
    request.token = &token;
    request.hash = pb_bytes(bytes_of(hash, sizeof hash));
    code = send_add(session, &request);
    if (code == EXIT_CODE_OK)
        print_added(session, &token, chosen ? NULL : secret);
    else if (code == EXIT_CODE_IN_DOUBT && chosen)
        fputs("It is safe to run the same command again.\n", stderr);
    else if (code == EXIT_CODE_IN_DOUBT)
        fprintf(stderr, "If the token %s is listed, delete it: its secret is lost.\n",
                uuid_text(bytes_pb(token.id)).text);
    return code;
}

/* --- list and delete -------------------------------------------------------------------------- */

static void list_one(struct json *json, struct table *table, const Synod__V1__ConsulToken *token)
{
    if (json != NULL) {
        json_object_begin(json, NULL);
        json_token(json, token);
        json_object_end(json);
        return;
    }
    table_cell(table, "%s", uuid_text(bytes_pb(token->id)).text);
    table_bytes(table, bytes_pb(token->user));
    table_bytes(table, bytes_pb(token->description));
}

static void print_list(const struct session *session, Synod__V1__ListTokensResponse *const *pages,
                       size_t count)
{
    struct json json = {0};
    struct table table;
    table_init(&table, (const char *const[]){"ID", "USER", "DESCRIPTION", NULL});
    if (session->json) {
        json = json_begin();
        json_array_begin(&json, "tokens");
    }
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < pages[i]->n_tokens; k++)
            list_one(session->json ? &json : NULL, &table, pages[i]->tokens[k]);
    }
    if (session->json) {
        json_array_end(&json);
        json_end(&json);
    } else {
        table_print(&table, stdout);
    }
    table_release(&table);
}

/* Prints nothing unless all pages arrive. */
static enum exit_code token_list(struct session *session, const char *user)
{
    Synod__V1__ListTokensRequest request = SYNOD__V1__LIST_TOKENS_REQUEST__INIT;
    Synod__V1__ListTokensResponse **pages = NULL;
    size_t count = 0;
    struct arena arena;
    enum exit_code code;
    arena_init(&arena, session_mem());
    request.user = pb_text(user != NULL ? user : "");
    while ((code = session_call(session, &rpc_token_list, &request.base)) == EXIT_CODE_OK) {
        Synod__V1__ListTokensResponse *page = session_take_response(session);
        pages = arena_more(&arena, (void *)pages, count, sizeof(Synod__V1__ListTokensResponse *));
        pages[count++] = page;
        if (!page->more || page->n_tokens == 0)
            break;
        request.after = page->tokens[page->n_tokens - 1]->id;
    }
    if (code == EXIT_CODE_OK)
        print_list(session, pages, count);
    for (size_t i = 0; i < count; i++)
        protobuf_c_message_free_unpacked(&pages[i]->base, NULL);
    arena_release(&arena);
    return code;
}

static enum exit_code token_delete(struct session *session, const struct options *options)
{
    Synod__V1__DeleteTokenRequest request = SYNOD__V1__DELETE_TOKEN_REQUEST__INIT;
    uint8_t id[CONSUL_UUID_SIZE];
    if (!consul_uuid_parse(bytes_text(options->arguments[2]), id))
        return usage_error(options, "a token's ID is a UUID: see synod user token list");
    request.id = pb_bytes(bytes_of(id, sizeof id));
    enum exit_code code = session_call(session, &rpc_token_delete, &request.base);
    struct uuid_text name = uuid_text(bytes_pb(request.id));
    if (code == EXIT_CODE_OK && session->json) {
        struct json json = json_begin();
        json_text(&json, "id", name.text);
        json_end(&json);
    } else if (code == EXIT_CODE_OK) {
        printf("token %s deleted\n", name.text);
    }
    return code;
}

enum exit_code user_token(struct session *session, const struct options *options)
{
    int count = options->arguments_count;
    const char *verb = count > 1 ? options->arguments[1] : "";
    if (count == 3 && strcmp(verb, "add") == 0)
        return token_add(session, options);
    if (strcmp(verb, "list") == 0)
        return token_list(session, options->arguments[2]);
    if (count == 3 && strcmp(verb, "delete") == 0)
        return token_delete(session, options);
    return usage_error(options, "expected token add NAME, token list [NAME] or token delete ID");
}
