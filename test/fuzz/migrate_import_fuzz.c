/* Fuzz: any bytes as a snapshot of ZooKeeper, as its log, and as transactions whose checksums are
 * right. What comes of them is grafted; then the same bytes are requests of a session. The tree
 * must stay a tree, and leave no row behind when its nodes are deleted. */
#include "base/status.h"
#include "machine/service.h"
#include "machine/state.h"
#include "migrate/zookeeper/image.h"
#include "quorum/support_era.h"
#include "world/real.h"

#define ROWS_MAX                                                                                   \
    20u /* zxid, count; four nodes in packs, each with its family and a list of three rows */

static void apply(struct machine *machine, enum command_kind kind, struct znode_command z)
{
    const struct command command = {.kind = kind, .payload = PAYLOAD_OF(struct znode_command, z)};
    if (command_check(&command, 0) == REFUSAL_NONE)
        command_type(kind)->apply(machine, &command);
}

static void on_node(void *machine, const struct znode_op *op)
{
    apply(machine, COMMAND_ZNODE_IMPORT, (struct znode_command){.ops = op, .ops_count = 1});
}

static void on_session(void *machine, const struct znode_session *session)
{
    apply(machine, COMMAND_ZNODE_IMPORT,
          (struct znode_command){.sessions = session, .sessions_count = 1});
}

static void make_log(struct buffer *log, struct reader r)
{
    buffer_append(log, bytes_text("ZKLG"));
    jute_int(log, 2);
    jute_long(log, 0);
    for (uint64_t zxid = 1; !r.failed; zxid++) {
        struct buffer record;
        buffer_init(&record, log->mem, log->limit);
        jute_long(&record, zxid % 3);
        jute_int(&record, 0);
        jute_long(&record, zxid);
        jute_long(&record, zxid);
        jute_int(&record, (int8_t)read_u8(&r));
        buffer_append(&record, read_sized(&r));
        jute_long(log, image_checksum(buffer_bytes(&record)));
        jute_bytes(log, buffer_bytes(&record));
        buffer_u8(log, 'B');
        buffer_release(&record);
    }
}

static struct bytes read_word(struct reader *r)
{
    static const char *const words[] = {"/",
                                        "/a",
                                        "/a/",
                                        "/a/b",
                                        "/a/b/c",
                                        "/zookeeper/quota/a",
                                        "/zookeeper/quota/a/zookeeper_stats",
                                        "/zookeeper/quota/a/zookeeper_limits",
                                        "countHardLimit=2",
                                        "ip",
                                        "auth",
                                        "digest",
                                        "::1/9"};
    uint8_t which = read_u8(r) % 16;
    return which < sizeof words / sizeof *words ? bytes_text(words[which]) : read_sized(r);
}

static void make_requests(struct machine *machine, struct reader r)
{
    const struct znode_id ids[] = {{bytes_text("ip"), bytes_text("::1")},
                                   {bytes_text("digest"), bytes_text("a:b")}};
    struct znode_op ops[4];
    struct znode_acl acls[4];
    struct znode_command z = {
        .session = {.id = 1, .timeout_ms = 100}, .ids = {ids, 2}, .hard_quotas = true, .ops = ops};
    for (uint64_t ms = 0; !r.failed; ms += read_u8(&r)) {
        clock_tick(machine, &(struct stamp){1, 1, ms});
        on_session(machine, &z.session);
        z.ops_count = read_u8(&r) % 5;
        for (uint32_t i = 0; i < z.ops_count; i++) {
            uint8_t bits = read_u8(&r);
            ops[i] =
                (struct znode_op){.verb = bits % 8,
                                  .mode = bits / 8 % 8,
                                  .version = -1,
                                  .ttl_ms = 50,
                                  .acl = &acls[i],
                                  .acl_count = 1,
                                  .stat = &(const struct znode_stat){.owner = 1, .cversion = bits}};
            ops[i].path = read_word(&r);
            ops[i].data = read_word(&r);
            acls[i] =
                (struct znode_acl){ZNODE_MAY_ALL, {bytes_text("world"), bytes_text("anyone")}};
            if (bits >= 128) {
                acls[i].who.scheme = read_word(&r);
                acls[i].who.id = read_word(&r);
            }
            on_node(machine, &ops[i]);
        }
        apply(machine, COMMAND_ZNODE_WRITE, z);
    }
}

static void take_apart(struct machine *machine)
{
    uint64_t count = znode_totals(machine).nodes;
    struct bytes *paths = arena_alloc(&machine->scratch, count * sizeof *paths);
    ensure(znode_leaves(machine, bytes_text("/"), &machine->scratch, paths, (uint32_t)count) ==
           count);
    for (uint64_t i = 0; i < count; i++) {
        struct znode node;
        ensure(znode_path_valid(paths[i]) && znode_get(machine, paths[i], &node));
        ensure(node.stat.children == znode_children(machine, paths[i]).count);
        ensure(!znode_acl_list(machine, node.acl).failed);
    }
    for (uint64_t i = 0; i < count; i++)
        on_node(machine, &(struct znode_op){.verb = ZNODE_PRUNE, .path = paths[i]});
    ensure(znode_totals(machine).nodes == 4 && znode_totals(machine).ephemerals == 0);
    apply(machine, COMMAND_ZNODE_BUMP, (struct znode_command){0});
    ensure(machine_due(machine) == CLOCK_NEVER);
    ensure(keyspace_rows(machine->keyspaces[KEYSPACE_ZNODES]) <= ROWS_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char only_a_root[128] = "ZKSN\0\0\0\2";
    struct bytes input = bytes_of(data, size);
    struct era era = era_of(1);
    struct machine *machine = machine_new(mem_system(), &era);
    struct image image;
    struct buffer log;
    buffer_init(&log, mem_system(), SIZE_MAX / 2);
    make_log(&log, reader_of(input));
    image_init(&image, mem_system(), 0);
    (void)image_snapshot(&image, bytes_of(only_a_root, sizeof only_a_root));
    (void)image_snapshot(&image, input);
    (void)image_log(&image, input);
    (void)image_log(&image, buffer_bytes(&log));
    image_visit(&image, machine, on_node, on_session);
    make_requests(machine, reader_of(input));
    take_apart(machine);
    image_release(&image);
    buffer_release(&log);
    machine_free(machine);
    return 0;
}
