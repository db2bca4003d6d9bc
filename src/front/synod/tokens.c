/* synod.v1.Tokens: the tokens with which Consul's clients authenticate. A secret never reaches this
 * service, and its hash never leaves it. */
#include "front/synod/internal.h"
#include "service/consul/read.h"

#define PAGE_BYTES ((size_t)2 * 1024 * 1024)
#define TOKEN_OVERHEAD 32u /* of its ID and framing in a response */

static void describe(Synod__V1__ConsulToken *message, const struct consul_token *token)
{
    synod__v1__consul_token__init(message);
    message->id = message_data(token->id);
    message->user = message_data(token->user);
    message->description = message_data(token->description);
}

static void call_add(struct call *call, const void *message)
{
    const Synod__V1__AddTokenRequest *request = message;
    if (request->token == NULL) {
        call_refuse(call, REFUSAL_CONSUL_INVALID);
        return;
    }
    const struct consul_token token = {.hash = message_bytes(request->hash),
                                       .id = message_bytes(request->token->id),
                                       .user = message_bytes(request->token->user),
                                       .description = message_bytes(request->token->description)};
    struct consul_token existing;
    if (consul_token(front_machine(call->front), token.hash, &existing) &&
        bytes_equal(existing.user, token.user)) {
        Synod__V1__AddTokenResponse response = SYNOD__V1__ADD_TOKEN_RESPONSE__INIT;
        Synod__V1__ConsulToken found;
        describe(&found, &existing);
        response.existing = &found;
        call_reply(call, &response.base);
        return;
    }
    const struct command command = {.kind = COMMAND_CONSUL_TOKEN_ADD,
                                    .payload = CONSUL_PAYLOAD(.token = &token)};
    call_submit(call, &command, reply_empty);
}

static void call_list(struct call *call, const void *message)
{
    const Synod__V1__ListTokensRequest *request = message;
    Synod__V1__ListTokensResponse response = SYNOD__V1__LIST_TOKENS_RESPONSE__INIT;
    struct arena *arena = &call->front->arena;
    struct bytes user = message_bytes(request->user);
    struct bytes after = message_bytes(request->after);
    struct consul_token *tokens = NULL;
    size_t count = 0;
    if (user.size > 0 && users_find(front_users(call->front), user) == NULL) {
        call_refuse(call, REFUSAL_USER_NOT_FOUND);
        return;
    }
    size_t size = 0;
    for (struct consul_token token;
         consul_token_after(front_machine(call->front), user, after, &token); after = token.id) {
        response.more = size >= PAGE_BYTES;
        if (response.more)
            break;
        size += TOKEN_OVERHEAD + token.user.size + token.description.size;
        tokens = arena_more(arena, tokens, count, sizeof *tokens);
        tokens[count++] = token;
    }
    response.tokens = message_list(arena, &synod__v1__consul_token__descriptor, count);
    response.n_tokens = count;
    for (size_t i = 0; i < count; i++)
        describe(response.tokens[i], &tokens[i]);
    call_reply(call, &response.base);
}

static void call_delete(struct call *call, const void *message)
{
    const Synod__V1__DeleteTokenRequest *request = message;
    const struct command command = {.kind = COMMAND_CONSUL_TOKEN_DELETE,
                                    .payload = CONSUL_PAYLOAD(.id = message_bytes(request->id))};
    struct consul_token token;
    /* An unknown ID may be a secret that was given by mistake, so it must not reach any log. */
    if (consul_token_with_id(front_machine(call->front), message_bytes(request->id), &token))
        call_submit(call, &command, reply_empty);
    else
        call_refuse(call, REFUSAL_CONSUL_NO_TOKEN);
}

const struct method token_methods[] = {
    {"AddToken", NULL, ACCESS_ROOT, .fresh = true, .request = call_add},
    {"ListTokens", NULL, ACCESS_ROOT, .fresh = true, .request = call_list},
    {"DeleteToken", NULL, ACCESS_ROOT, .fresh = true, .request = call_delete},
    {0},
};
