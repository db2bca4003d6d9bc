/* Nodes and service instances, and the indexes that blocking queries of the catalog use. */
#include "service/consul/mutation.h"

static void node_store(struct mutation *m, struct consul_node *node)
{
    struct row_key key;
    struct codec c = mutation_encoder(m);
    code_consul_node(&c, node);
    mutation_put_encoded(m, key_of_name(&key, ROW_NODE, node->name));
}

/* Call it after the instances of the service have been updated. */
static void service_touch(struct mutation *m, struct bytes name)
{
    struct row_key key;
    struct bytes row = key_of_name(&key, ROW_SERVICE, name);
    bool extinct = !consul_instances(m->machine, name).more;
    if (extinct)
        mutation_delete(m, row);
    else
        mutation_put_number(m, row, m->index);
    mutation_announce(m, extinct ? &m->indexes->extinction : NULL, CONSUL_TOPIC_SERVICE, name);
}

/* The IDs of the node's instances, as a list that outlives changes. */
static struct bytes instance_ids(const struct mutation *m, struct bytes node)
{
    struct consul_cursor cursor = consul_node_instances(m->machine, node);
    struct consul_instance instance;
    size_t size = 0;
    for (struct consul_cursor counted = cursor; consul_instances_next(&counted, &instance);)
        size += VARINT_SIZE_MAX + instance.id.size;
    struct writer w = writer_of(arena_alloc(&m->machine->scratch, size), size);
    while (consul_instances_next(&cursor, &instance))
        write_sized(&w, instance.id);
    return writer_bytes(&w);
}

/* The record, health or checks of an instance, or of the node if `id` is empty, have changed. */
static void notify_directory(const struct mutation *m, struct bytes node, struct bytes id)
{
    struct consul_event event = {CONSUL_TOPIC_INSTANCE, node, id, m->index};
    machine_emit(m->machine, SERVICE_CONSUL, &event);
}

static void instance_touch(struct mutation *m, struct bytes node, struct bytes id)
{
    struct consul_instance instance;
    notify_directory(m, node, id);
    if (consul_instance(m->machine, node, id, &instance))
        service_touch(m, instance.name);
}

void node_touch(struct mutation *m, struct bytes name, struct bytes service_id)
{
    struct consul_node node;
    if (consul_node(m->machine, name, &node) && node.contents_index != m->index) {
        node.contents_index = m->index;
        node_store(m, &node);
    }
    mutation_announce(m, NULL, CONSUL_TOPIC_NODE, name);
    if (service_id.size > 0) {
        instance_touch(m, name, service_id);
        return;
    }
    if (consul_same_name(m->touched, name)) /* a command can change hundreds of its checks */
        return;
    m->touched = mutation_keep(m, name);
    notify_directory(m, name, BYTES_EMPTY);
    struct bytes ids = instance_ids(m, name);
    for (struct bytes id; consul_list_next(&ids, &id);)
        instance_touch(m, name, id);
}

/* --- Nodes ------------------------------------------------------------------------------------ */

void node_put(struct mutation *m, struct consul_node node)
{
    struct consul_node old;
    struct row_key key;
    bool exists = consul_node(m->machine, node.name, &old);
    node.create_index = exists ? old.create_index : m->index;
    node.modify_index = old.modify_index;
    node.contents_index = old.contents_index;
    struct codec c = mutation_encoder(m);
    code_consul_node(&c, &node);
    if (mutation_matches(m, key_of_name(&key, ROW_NODE, node.name)))
        return;
    struct bytes name = mutation_keep(m, node.name);
    node.modify_index = m->index;
    node_store(m, &node);
    mutation_announce(m, &m->indexes->nodes, CONSUL_TOPIC_NODES, BYTES_EMPTY);
    node_touch(m, name, BYTES_EMPTY);
    if (exists) { /* for lists that select by node */
        mutation_announce(m, NULL, CONSUL_TOPIC_SERVICES, name);
        mutation_announce(m, NULL, CONSUL_TOPIC_CHECKS, name);
    }
}

/* A node that is named by a certificate follows its client to a new address. */
void node_adopt(struct mutation *m, const struct consul_node *node)
{
    struct consul_node stored;
    struct consul_check check;
    if (!consul_node(m->machine, node->name, &stored))
        stored = (struct consul_node){.name = node->name};
    if (!stored.external) {
        stored.id = node->id;
        stored.address = node->address;
        stored.tagged_addresses = node->tagged_addresses;
        node_put(m, stored);
    }
    if (!consul_check(m->machine, node->name, bytes_text(CONSUL_NODE_CHECK), &check))
        check_put(m, check_of_node(node->name, 0));
}

void node_remove(struct mutation *m, struct bytes name)
{
    struct row_key key;
    struct consul_node node;
    struct consul_check check;
    if (!consul_node(m->machine, name, &node))
        return;
    sessions_invalidate(m, name, BYTES_EMPTY);
    struct bytes ids = instance_ids(m, name);
    for (struct bytes id; consul_list_next(&ids, &id);)
        instance_remove(m, name, id);
    for (struct consul_cursor cursor;
         cursor = consul_checks(m->machine, name), consul_checks_next(&cursor, &check);)
        check_remove(m, name, mutation_keep(m, check.id));
    mutation_delete(m, key_of_name(&key, ROW_NODE, name));
    notify_directory(m, name, BYTES_EMPTY);
    mutation_announce(m, &m->indexes->nodes, CONSUL_TOPIC_NODES, BYTES_EMPTY);
    mutation_announce(m, NULL, CONSUL_TOPIC_NODE, name);
}

void node_prune(struct mutation *m, struct bytes name)
{
    struct consul_node node;
    if (!consul_node(m->machine, name, &node) || node.member != 0 || node.external ||
        consul_sessions(m->machine, name).more || consul_node_instances(m->machine, name).more)
        return;
    struct consul_cursor checks = consul_checks(m->machine, name);
    for (struct consul_check check; consul_checks_next(&checks, &check);) {
        if (!bytes_is(check.id, CONSUL_NODE_CHECK))
            return;
    }
    node_remove(m, name);
}

/* --- Instances -------------------------------------------------------------------------------- */

static struct bytes by_service_key(struct row_key *key, const struct consul_instance *instance)
{
    (void)key_of_name(key, ROW_BY_SERVICE, instance->name);
    (void)key_name(key, instance->node);
    return key_id(key, instance->id);
}

void instance_put(struct mutation *m, struct consul_instance instance)
{
    struct consul_instance old;
    struct row_key key;
    struct row_key index_key;
    struct bytes row = key_of_id(&key, ROW_INSTANCE, instance.node, instance.id);
    bool exists = consul_instance(m->machine, instance.node, instance.id, &old);
    instance.create_index = exists ? old.create_index : m->index;
    instance.modify_index = old.modify_index;
    struct codec c = mutation_encoder(m);
    code_consul_instance(&c, &instance);
    if (mutation_matches(m, row))
        return;
    if (exists && !consul_same_name(old.name, instance.name)) {
        mutation_delete(m, by_service_key(&index_key, &old));
        service_touch(m, old.name);
    }
    /* Clients see the name and tags of a service in its checks too. */
    if (exists && !(bytes_equal(old.name, instance.name) && bytes_equal(old.tags, instance.tags)))
        mutation_announce(m, &m->indexes->checks, CONSUL_TOPIC_CHECKS, BYTES_EMPTY);
    instance.modify_index = m->index;
    c = mutation_encoder(m);
    code_consul_instance(&c, &instance);
    mutation_put_encoded(m, row);
    mutation_put(m, by_service_key(&index_key, &instance), row);
    mutation_announce(m, &m->indexes->services, CONSUL_TOPIC_SERVICES, BYTES_EMPTY);
    node_touch(m, instance.node, instance.id);
}

void instance_remove(struct mutation *m, struct bytes node, struct bytes id)
{
    struct consul_instance instance;
    struct row_key start;
    struct row_key key;
    if (!consul_instance(m->machine, node, id, &instance))
        return;
    struct bytes under = key_of_id(&start, ROW_INSTANCE_CHECK, node, id);
    while (rows_first_key(m->machine, under, &key)) {
        struct bytes link = bytes_of(key.data, key.size);
        struct bytes check = bytes_from(link, under.size);
        mutation_delete(m, link);
        check_remove(m, node, bytes_cut(&check, '\0'));
    }
    struct bytes name = mutation_keep(m, instance.name);
    mutation_delete(m, by_service_key(&key, &instance));
    mutation_delete(m, key_of_id(&key, ROW_INSTANCE, node, id));
    service_touch(m, name);
    mutation_announce(m, &m->indexes->services, CONSUL_TOPIC_SERVICES, BYTES_EMPTY);
    node_touch(m, node, id);
}
