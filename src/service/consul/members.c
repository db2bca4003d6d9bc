/* Members in the catalog. Each member that serves the API proposes heartbeats, which keep its node,
 * its instance of the service "consul" and its `serfHealth` registered. All members therefore agree
 * on which of them are alive, and derive from that who probes each check. */
#include "service/consul/mutation.h"

/* The node of a ROW_MEMBER, if it still stands for that member. */
static bool member_node(const struct machine *machine, const struct row *row,
                        struct consul_node *ret_node)
{
    return consul_node(machine, row->value, ret_node) &&
           ret_node->member == load_be64(row->key.data + 1);
}

static bool is_alive(const struct machine *machine, struct bytes node)
{
    struct consul_check check;
    return consul_check(machine, node, bytes_text(CONSUL_NODE_CHECK), &check) &&
           check.status == CONSUL_PASSING;
}

static bool is_loopback(struct bytes address)
{
    return bytes_begin(address, bytes_text("127.")) || bytes_is(address, "::1");
}

/* Members whose addresses are loopback addresses share one machine. */
bool consul_at_origin(const struct consul_definition *definition, struct bytes member_address)
{
    return bytes_equal(definition->origin, member_address) ||
           (is_loopback(definition->origin) && is_loopback(member_address));
}

/* Rendezvous hashing: when a member stops, only its own checks move. */
struct consul_probers consul_probers(const struct machine *machine,
                                     const struct consul_check *check)
{
    struct consul_probers probers = {0};
    uint64_t best[2] = {0};
    struct row_key key;
    uint64_t hash = hash_bytes(0, key_of_id(&key, ROW_CHECK, check->node, check->id));
    struct consul_cursor cursor = rows_with_prefix(machine, key_begin(&key, ROW_MEMBER));
    for (struct row row; rows_advance(&cursor, &row);) {
        struct consul_node node;
        if (!member_node(machine, &row, &node) || !is_alive(machine, node.name) ||
            (check->definition.pinned && !consul_at_origin(&check->definition, node.address)))
            continue;
        uint64_t score = hash_u64(hash_fold(hash, node.member)) | 1;
        if (score > best[0]) {
            best[1] = best[0];
            best[0] = score;
            probers = (struct consul_probers){node.member, probers.first};
        } else if (score > best[1]) {
            best[1] = score;
            probers.second = node.member;
        }
    }
    return probers;
}

/* A check of a loopback address must not keep passing after its machine has failed. */
void members_lost(struct mutation *m)
{
    struct consul_cursor cursor = consul_checks(m->machine, BYTES_EMPTY);
    struct orphan {
        struct bytes node;
        struct bytes id;
    } *orphans = NULL;
    size_t count = 0;
    for (struct consul_check check; consul_checks_next(&cursor, &check);) {
        if (!check.definition.pinned || check.definition.type < CONSUL_CHECK_HTTP ||
            consul_probers(m->machine, &check).first != 0)
            continue;
        orphans = arena_more(&m->machine->scratch, orphans, count, sizeof *orphans);
        orphans[count++] =
            (struct orphan){mutation_keep(m, check.node), mutation_keep(m, check.id)};
    }
    for (size_t i = 0; i < count; i++)
        check_set_status(m, orphans[i].node, orphans[i].id, CONSUL_CRITICAL,
                         bytes_text("The check has a loopback target, and no Synod member is "
                                    "running on the machine that registered it"));
    mutation_announce(m, NULL, CONSUL_TOPIC_PROBERS, BYTES_EMPTY);
}

static void member_remove(struct mutation *m, const struct row *row)
{
    struct consul_node node;
    struct bytes name = mutation_keep(m, row->value);
    bool has_node = member_node(m->machine, row, &node);
    mutation_delete(m, mutation_keep(m, row->key));
    if (has_node)
        node_remove(m, name);
}

/* A member never shares a node with clients, whose sessions would end when it stops. If they had
 * the name first, the member's node gets a suffix. */
static struct bytes free_name(const struct mutation *m, const struct consul_node *announced)
{
    struct bytes name = announced->name;
    struct consul_node other;
    if (!consul_node(m->machine, name, &other) || other.member == announced->member ||
        (other.member != 0 &&
         configuration_member(&m->machine->era.configuration, other.member) == NULL))
        return name;
    char *suffixed = arena_alloc(&m->machine->scratch, CONSUL_NAME_MAX);
    struct text text = text_of(suffixed, CONSUL_NAME_MAX);
    text_bytes(&text, bytes_take(&name, CONSUL_NAME_MAX / 2));
    text_add(&text, "-");
    text_hex(&text, announced->member);
    return bytes_text(suffixed);
}

/* Removes one member that has left the cluster, or the old node of a renamed one. */
static bool remove_outdated(struct mutation *m, const struct consul_node *announced)
{
    struct row_key key;
    struct consul_cursor cursor = rows_with_prefix(m->machine, key_begin(&key, ROW_MEMBER));
    for (struct row row; rows_advance(&cursor, &row);) {
        uint64_t id = load_be64(row.key.data + 1);
        if (configuration_member(&m->machine->era.configuration, id) == NULL ||
            (id == announced->member && !bytes_equal(row.value, announced->name))) {
            member_remove(m, &row);
            return true;
        }
    }
    return false;
}

enum refusal member_apply_heartbeat(struct mutation *m, const struct command *command)
{
    const struct consul_command *c = CONSUL_COMMAND(command);
    struct consul_instance instance = *c->instance;
    struct consul_node node = *c->node;
    struct row_key key;
    if (configuration_member(&m->machine->era.configuration, node.member) == NULL)
        return REFUSAL_MEMBER_NOT_FOUND;
    node.name = free_name(m, &node);
    struct consul_node old;
    bool lost = consul_node(m->machine, node.name, &old) && old.member != 0 &&
                !bytes_equal(old.address, node.address); /* it has left its machine */
    while (remove_outdated(m, &node))
        lost |= m->changed; /* not if its node was deregistered before */
    node.external = false;
    instance.node = node.name;
    node_put(m, node);
    instance_put(m, instance);
    check_put(m, check_of_node(node.name, CONSUL_MEMBER_TTL_MS));
    (void)key_begin(&key, ROW_MEMBER);
    struct bytes row = key_number(&key, node.member);
    if (m->changed || !row_exists(m->machine, row)) {
        mutation_put(m, row, node.name);
        mutation_announce(m, NULL, CONSUL_TOPIC_PROBERS, BYTES_EMPTY);
    }
    if (lost) /* only now, because this member may have replaced the other on its machine */
        members_lost(m);
    return REFUSAL_NONE;
}
