/* Maintains /zookeeper/config, which lists the cluster's members that have announced that they
 * serve ZooKeeper's protocol. Curator watches this node, and connects to the addresses in it. */
#include "service/znode/edit.h"

#define CONFIG_SIZE_MAX ((size_t)MEMBERS_MAX * (ZNODE_ADDRESSES_MAX + 64))

bool znode_server(const struct machine *machine, uint64_t member, struct znode_server *ret_server)
{
    struct znode_key key;
    struct codec c = {
        .in = znode_row(machine, znode_key_numbered(&key, ZNODE_ROW_SERVER, member, BYTES_EMPTY))};
    znode_code_server(&c, ret_server);
    return !c.in.failed;
}

static void forget_servers(struct machine *machine, bool all)
{
    struct keyspace *keys = machine->keyspaces[KEYSPACE_ZNODES];
    struct znode_key key;
    struct row row;
    struct bytes first = znode_key(&key, ZNODE_ROW_SERVER, BYTES_EMPTY);
    for (bool more = keyspace_seek(keys, first, &row); more && bytes_begin(row.key, first);) {
        struct znode_server server;
        znode_code_server(&(struct codec){.in = reader_of(row.value)}, &server);
        if (all || configuration_member(&machine->era.configuration, server.member) == NULL)
            more = keyspace_delete(keys, row.key) && keyspace_seek(keys, first, &row);
        else
            more = keyspace_next(&row);
    }
}

static void write_servers(const struct machine *machine, struct text *text)
{
    const struct configuration *configuration = &machine->era.configuration;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct member *member = &configuration->members[i];
        bool votes = member->awaits || (configuration_voters(configuration) >> i & 1);
        struct znode_server server;
        if (!znode_server(machine, member->id, &server))
            continue;
        text_add(text, "server.");
        text_u64(text, server.number);
        text_add(text, "=");
        text_bytes(text, server.address);
        text_add(text, votes ? ":participant" : ":observer");
        text_add(text, server.client_address.size > 0 ? ";" : "");
        text_bytes(text, server.client_address);
        text_add(text, "\n");
    }
}

void znode_configure(struct machine *machine, bool forget)
{
    struct bytes path = bytes_text(ZNODE_CONFIG_PATH);
    struct znode old = {0};
    struct edit e;
    if (keyspace_rows(machine->keyspaces[KEYSPACE_ZNODES]) == 0)
        return;
    struct text text = text_of(arena_alloc(&machine->scratch, CONFIG_SIZE_MAX), CONFIG_SIZE_MAX);
    forget_servers(machine, forget);
    write_servers(machine, &text);
    (void)znode_get(machine, path, &old);
    if (text.size + old.data.size == 0)
        return;
    text_add(&text, "version=");
    if (bytes_begin(old.data, bytes_of(text.data, text.size)))
        return;
    edit_begin(&e, machine, 0);
    text_hex(&text, e.zxid);
    (void)znode_get(machine, path, &old); /* the tree's first edit has just created it */
    struct znode node = old;
    node.data = bytes_of(text.data, text.size);
    node.null = false;
    node.stat.mzxid = e.zxid;
    node.stat.mtime = machine->wall_ms;
    edit_replace(&e, path, &old, &node);
    edit_end(&e);
}

/* Server numbers must be unique, because a reconfig that removes a number would remove every member
 * that has it. */
static bool number_taken(const struct machine *machine, const struct znode_server *server)
{
    const struct configuration *configuration = &machine->era.configuration;
    for (uint32_t i = 0; i < configuration->count; i++) {
        struct znode_server other;
        if (znode_server(machine, configuration->members[i].id, &other) &&
            other.member != server->member && other.number == server->number)
            return true;
    }
    return false;
}

void znode_announce(struct machine *machine, const struct znode_server *server)
{
    const struct member *member = configuration_member(&machine->era.configuration, server->member);
    struct edit e = {.machine = machine};
    struct znode_server numbered = *server;
    struct znode_key key;
    if (member == NULL)
        return;
    if (numbered.number == ZNODE_SERVER_ANY) {
        numbered.number = member->node;
        while (number_taken(machine, &numbered))
            numbered.number++;
    }
    struct buffer *value = edit_buffer(&e);
    znode_code_server(&(struct codec){.out = value}, &numbered);
    edit_put(&e, znode_key_numbered(&key, ZNODE_ROW_SERVER, member->id, BYTES_EMPTY),
             buffer_bytes(value));
    znode_configure(machine, false);
}
