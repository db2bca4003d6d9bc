/* Identifies the sender of a request: the user that its token belongs to, and its node.
 *
 * An agent names its node. Any other client machine is a node of the catalog too, named after its
 * client certificate or else its address. */
#include "front/consul/api.h"

#include "front/consul/agent_node.h"

#include <ctype.h>
#include <openssl/sha.h>

struct bytes request_token(struct arena *arena, const struct route_request *request)
{
    struct bytes token;
    struct bytes parameters = request->query;
    if ((!http_query_value(arena, &parameters, "token", &token) || token.size == 0) &&
        (!http_header_value(request, "X-Consul-Token", &token) || token.size == 0) &&
        http_header_value(request, "Authorization", &token)) {
        if (!consul_same_name(bytes_cut(&token, ' '), bytes_text("Bearer")))
            token = BYTES_EMPTY;
        while (bytes_begin(token, bytes_text(" ")))
            token = bytes_from(token, 1);
    }
    return token;
}

void query_take_token(struct query *query, const struct route_request *request)
{
    struct bytes token = request_token(query_arena(query), request);
    query->has_token = token.size > 0 && !bytes_is(token, "anonymous");
    if (query->has_token)
        (void)SHA256(token.data, token.size, query->token_hash);
}

/* The token may be newer than a state of unknown age. Clients give up after status 403. */
static bool fail_unknown_token(struct query *query)
{
    if (replica_leader_silence(query->call->front->replica) != TIME_NEVER)
        return query_fail(query, ERROR_403, "ACL not found");
    call_fault(query->call, FAULT_NO_LEADER);
    return false;
}

/* A token proves the user again each time, at the current auth revision. */
bool query_identify(struct query *query)
{
    const struct users *users = front_users(query->call->front);
    const char *fallback = query->api->config.default_user;
    struct consul_token token = {.user = bytes_text(fallback != NULL ? fallback : "")};
    if (!users->enabled)
        return true;
    if (users->provisional)
        return call_passes(query->call, REFUSAL_DENIED);
    if (query->has_token &&
        !consul_token(query_machine(query), bytes_of(query->token_hash, CONSUL_TOKEN_HASH_SIZE),
                      &token))
        return fail_unknown_token(query);
    if (users_find(users, token.user) == NULL)
        return call_passes(query->call, REFUSAL_USER_EMPTY);
    access_log_in(query->call, token.user, users->revision);
    query->call->default_user = !query->has_token;
    return true;
}

struct authority query_authority(const struct query *query)
{
    struct front *front = query->call->front;
    return (struct authority){
        .users = front_users(front), .store = front_store(front), .arena = &front->arena};
}

bool query_sees(const struct query *query, enum consul_resource resource, struct bytes name)
{
    struct authority authority = query_authority(query);
    return consul_authorize(&authority, &query->call->who, resource, name, PERMISSION_READ) ==
           REFUSAL_NONE;
}

bool query_sees_check(const struct query *query, const struct consul_check *check)
{
    struct authority authority = query_authority(query);
    return consul_authorize_check(query_machine(query), &authority, &query->call->who, check,
                                  PERMISSION_READ) == REFUSAL_NONE;
}

struct bytes consul_folded(struct arena *arena, struct bytes name)
{
    uint8_t *folded = arena_alloc(arena, name.size + 1);
    for (size_t i = 0; i < name.size; i++)
        folded[i] = (uint8_t)tolower(name.data[i]);
    return bytes_of(folded, name.size);
}

bool query_may_use_agent(const struct query *query, enum permission_kind kind)
{
    struct authority authority = query_authority(query);
    const struct principal *who = &query->call->who;
    size_t size = sizeof CONSUL_AGENT_SPACE + query->agent_node.size;
    struct writer key = writer_of(arena_alloc(query_arena(query), size), size);
    write_bytes(&key, bytes_text(CONSUL_AGENT_SPACE));
    write_bytes(&key, consul_folded(query_arena(query), query->agent_node));
    return consul_authorize(&authority, who, CONSUL_RESOURCE_KEY, writer_bytes(&key), kind) ==
               REFUSAL_NONE ||
           consul_authorize(&authority, who, CONSUL_RESOURCE_NODE, query->agent_node, kind) ==
               REFUSAL_NONE;
}

/* A client on this member's machine stands for that machine, so it is the same node whether it asks
 * here through the loopback interface, or another member through the network. */
struct bytes caller_address(const struct query *query)
{
    struct bytes remote = bytes_text(query->call->stream.session->remote);
    struct bytes own = bytes_text(query->api->address);
    struct consul_ip ip;
    if (bytes_is(remote, NET_PEER_LOCAL))
        return own;
    if (!consul_ip_parse(remote, &ip) || !consul_ip_is_loopback(&ip))
        return remote;
    return consul_ip_parse(own, &ip) && consul_ip_is_loopback(&ip) ? remote : own;
}

/* Names of nodes appear in DNS, where a label has no colon, and no hyphen at either end. */
static struct bytes address_as_name(struct arena *arena, struct bytes address)
{
    size_t capacity = address.size + 3;
    struct text name = text_of(arena_alloc(arena, capacity), capacity);
    text_add(&name, bytes_begin(address, bytes_text(":")) ? "0" : "");
    text_bytes(&name, address);
    text_add(&name, name.size > 0 && name.data[name.size - 1] == ':' ? "0" : "");
    for (char *colon = name.data; (colon = strchr(colon, ':')) != NULL;)
        *colon = '-';
    return bytes_text(name.data);
}

struct bytes caller_tagged_addresses(struct arena *arena, struct bytes address)
{
    static const char *const names[][2] = {
        {"lan", "lan"}, {"lan_ipv6", "lan_ipv4"}, {"wan", "wan"}, {"wan_ipv6", "wan_ipv4"}};
    size_t capacity = COUNT_OF(names) * (address.size + 16);
    struct writer w = writer_of(arena_alloc(arena, capacity), capacity);
    struct consul_ip ip;
    bool numeric = consul_ip_parse(address, &ip);
    for (size_t i = 0; i < COUNT_OF(names); i += numeric ? 1 : 2) {
        write_sized(&w, bytes_text(names[i][consul_ip_is_v4(&ip)]));
        write_sized(&w, address);
    }
    return writer_bytes(&w);
}

/* A client whose name is that of a member's or an agent's node gets a suffix, and keeps it while it
 * owns something. The ID, which follows from the plain name, shows whose node that is. */
static struct bytes distinct_name(const struct query *query, struct bytes name, struct bytes id)
{
    struct consul_node node;
    char *suffixed = arena_alloc(query_arena(query), CONSUL_NAME_MAX);
    struct text text = text_of(suffixed, CONSUL_NAME_MAX);
    text_bytes(&text, bytes_of(name.data, min_u64(name.size, CONSUL_NAME_MAX / 2)));
    do
        text_add(&text, AGENT_NAME_SUFFIX);
    while (!text.truncated &&
           agent_liveness(query_machine(query), bytes_text(suffixed)) != AGENT_NONE);
    bool taken = consul_node(query_machine(query), name, &node)
                     ? node.member != 0 || agent_liveness(query_machine(query), name) != AGENT_NONE
                     : consul_node(query_machine(query), bytes_text(suffixed), &node) &&
                           !node.external && bytes_equal(node.id, id);
    return taken ? bytes_text(suffixed) : name;
}

const struct consul_node *query_caller(const struct query *query, struct caller *storage)
{
    if (query->agent_node.size > 0) {
        struct consul_node stored;
        (void)consul_node(query_machine(query), query->agent_node, &stored);
        storage->node = (struct consul_node){.name = query->agent_node,
                                             .id = stored.id,
                                             .address = stored.address,
                                             .meta = stored.meta};
        return &storage->node;
    }
    struct bytes address = caller_address(query);
    struct bytes name = query->call->stream.session->certified;
    uint8_t uuid[CONSUL_UUID_SIZE];
    if (!consul_name_valid(name, CONSUL_NAME_MAX))
        name = address_as_name(query_arena(query), address);
    store_u64(uuid, hash_bytes(1, name));
    store_u64(uuid + 8, hash_bytes(2, name));
    struct bytes id = consul_uuid_format(uuid, storage->id);
    storage->node = (struct consul_node){.name = distinct_name(query, name, id),
                                         .id = id,
                                         .address = address,
                                         .tagged_addresses =
                                             caller_tagged_addresses(query_arena(query), address)};
    return &storage->node;
}
