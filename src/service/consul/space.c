/* Measures Consul's keys by prefix, and its other records by kind. */
#include "service/consul/space.h"

#include "service/consul/rows.h"

static const struct {
    const char *label;
    uint8_t types[4]; /* the record, then its indexes */
} kinds[] = {
    {"catalog nodes", {ROW_NODE, ROW_MEMBER}},
    {"catalog services", {ROW_INSTANCE, ROW_BY_SERVICE, ROW_SERVICE}},
    {"catalog checks", {ROW_CHECK, ROW_INSTANCE_CHECK}},
    {"sessions", {ROW_SESSION, ROW_SESSION_CHECK, ROW_HELD}},
    {"tombstones", {ROW_TOMBSTONE, ROW_TOMBSTONE_AGE}},
    {"tokens", {ROW_TOKEN}},
};

static void visit(struct space_walk *walk, const struct row *row, uint64_t size)
{
    uint8_t type = row->key.data[0];
    struct space_usage usage = {.live = size};
    if (type == ROW_ENTRY) {
        struct consul_entry entry = {.key = bytes_from(row->key, 1)};
        code_consul_entry(&(struct codec){.in = reader_of(row->value)}, &entry);
        usage.keys = 1;
        usage.uncompressed = entry.key.size + entry.value.size;
        space_add(walk, entry.key, usage);
        return;
    }
    const char *label = "timers and counters";
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (memchr(kinds[i].types, type, sizeof kinds[i].types) != NULL) {
            label = kinds[i].label;
            usage.keys = type == kinds[i].types[0];
        }
    }
    space_add_labelled(walk, label, usage);
}

bool consul_measure(const struct keyspace *rows, struct space_walk *walk)
{
    return keyspace_measure(rows, walk, BYTES_EMPTY, &walk->key, visit);
}
