/* Data directories of the first release, written here byte by byte in its formats: who votes after
 * the migration, and what a failed migration leaves. */
#include "replica/recovery/state.h"

#include "journal/support_disk.c" /* NOLINT(bugprone-suspicious-include) */

#include "service/local/part.h"
#include "sim/compressor.h"
#include "test.h" /* last: it defines `fail` as a macro */

#include <stdio.h>
#include <stdlib.h>

#define MEMBERS 3
#define CLUSTER 7
#define SEGMENT_BYTES 65536
#define PUTS 5 /* the last one is in the log, but not known to be committed */
#define PACKETS_MAX 4096
#define FIRST_SEGMENT "log/0000000000000001.log"

struct host {
    struct fake_disk disk;
    struct world_ops ops;
    struct identity identity;
    struct replica *replica;
    bool ready; /* a write of its own was committed */
    bool fatal;
    char error[1024];
};

struct packet {
    uint16_t from, to;
    size_t head_size, entry_size;
    uint8_t data[];
};

static struct {
    struct host hosts[MEMBERS];
    uint32_t count;
    uint16_t engine;
    uint64_t now;
    struct packet *packets[PACKETS_MAX];
    uint32_t packets_count;
} net;

/* --- The world -------------------------------------------------------------------------------- */

static uint64_t net_now(struct world *world)
{
    (void)world;
    return net.now;
}

static void net_arm(struct world *world, uint64_t deadline)
{
    (void)world;
    (void)deadline;
}

static void net_set_peers(struct world *world, const struct world_peer *peers, uint32_t count)
{
    (void)world;
    (void)peers;
    (void)count;
}

static void net_send(struct world *world, uint16_t to, struct bytes head, struct blob *entry)
{
    struct bytes body = blob_bytes(entry);
    struct packet *packet = malloc(sizeof *packet + head.size + body.size);
    *packet = (struct packet){container_of(world, struct host, disk.world)->identity.self, to,
                              head.size, body.size};
    bytes_copy(packet->data, head);
    bytes_copy(packet->data + head.size, body);
    assert_true(net.packets_count < PACKETS_MAX);
    net.packets[net.packets_count++] = packet;
}

static void deliver(const struct packet *packet)
{
    struct host *host = &net.hosts[packet->to - 1];
    if (host->replica == NULL)
        return;
    struct bytes body = bytes_of(packet->data + packet->head_size, packet->entry_size);
    struct blob *entry = body.size > 0 ? blob_copy(&host->disk.process.mem, body) : NULL;
    replica_events(host->replica)
        .on_message(host->replica, packet->from, bytes_of(packet->data, packet->head_size), entry);
    blob_drop(entry);
}

static void pass_time(uint64_t ns)
{
    for (uint64_t until = net.now + ns; net.now < until; net.now += 5 * MILLISECOND) {
        for (uint32_t i = 0; i < net.count; i++) {
            if (net.hosts[i].replica == NULL)
                continue;
            replica_events(net.hosts[i].replica).on_timer(net.hosts[i].replica);
            fake_drain(&net.hosts[i].disk);
        }
        for (uint32_t i = 0; i < net.packets_count; i++) {
            deliver(net.packets[i]);
            free(net.packets[i]);
        }
        net.packets_count = 0;
    }
}

static void net_open(uint32_t count, uint16_t engine, uint64_t seed)
{
    memset(&net, 0, sizeof net);
    net.count = count;
    net.engine = engine;
    net.now = SECOND;
    for (uint32_t i = 0; i < count; i++) {
        struct host *host = &net.hosts[i];
        fake_init(&host->disk, seed * MEMBERS + i);
        host->ops = *host->disk.world.ops;
        host->ops.now = net_now;
        host->ops.arm = net_arm;
        host->ops.send = net_send;
        host->ops.set_peers = net_set_peers;
        host->disk.world.ops = &host->ops;
    }
}

static void net_close(void)
{
    for (uint32_t i = 0; i < net.packets_count; i++)
        free(net.packets[i]);
    for (uint32_t i = 0; i < net.count; i++)
        fake_release(&net.hosts[i].disk);
}

/* --- Members ---------------------------------------------------------------------------------- */

static uint64_t first_disk(uint32_t member)
{
    return (UINT64_C(0x50000000) + member * 2) << 32 | 1;
}

static void identity_from_flags(uint32_t member, struct identity *identity)
{
    *identity = (struct identity){.cluster = CLUSTER,
                                  .disk = 99,
                                  .era = 1,
                                  .engine = net.engine,
                                  .self = (uint16_t)(member + 1),
                                  .initial_members = net.count,
                                  .members_count = net.count};
    for (uint32_t i = 0; i < net.count; i++) {
        identity->members[i] = (struct identity_member){
            .id = 100 + i, .node = (uint16_t)(i + 1), .name = {'m', (char)('1' + i)}};
    }
}

static void on_ready(void *owner)
{
    ((struct host *)owner)->ready = true;
}

static void on_fatal(void *owner, const char *what)
{
    struct host *host = owner;
    host->fatal = true;
    snprintf(host->error, sizeof host->error, "%s", what);
}

static bool start(uint32_t member)
{
    static struct identity wanted;
    struct host *host = &net.hosts[member];
    struct text error = text_of(host->error, sizeof host->error);
    struct replica_config config = {.world = &host->disk.world,
                                    .mem = &host->disk.process.mem,
                                    .identity = &host->identity,
                                    .heartbeat_ns = 10 * MILLISECOND,
                                    .election_ns = 100 * MILLISECOND,
                                    .segment_bytes = SEGMENT_BYTES,
                                    .record_bytes = 8192,
                                    .compressor = sim_compressor(),
                                    .owner = host,
                                    .on_fatal = on_fatal,
                                    .on_ready = on_ready};
    struct replica *replica;
    identity_from_flags(member, &wanted);
    host->ready = host->fatal = false;
    if (identity_open(config.world, config.mem, &wanted, SEGMENT_BYTES, &error, &host->identity) !=
            STATUS_OK ||
        replica_open(&config, &error, &replica) != STATUS_OK)
        return false;
    local_parts_open(replica, &(struct local_config){.wait_bytes = 1u << 20});
    replica_start(replica);
    if (host->fatal)
        return false;
    host->replica = replica;
    for (uint32_t i = 0; i < net.count; i++) {
        if (i == member || net.hosts[i].replica == NULL)
            continue;
        replica_events(replica).on_peer(replica, (uint16_t)(i + 1), true);
        replica_events(replica).on_peer(net.hosts[i].replica, (uint16_t)(member + 1), true);
    }
    return true;
}

static void cut_power(uint32_t member)
{
    struct fake_disk *disk = &net.hosts[member].disk;
    net.hosts[member].replica = NULL;
    fake_crash(disk);
    disk->fail_write = disk->fail_sync = disk->fail_create = 0;
}

static void expect_serving(uint32_t member, uint64_t keys)
{
    struct host *host = &net.hosts[member];
    assert_true(host->ready);
    assert_true(voter_can_vote(host->replica));
    assert_int_equal(store_keys(machine_store(host->replica->machine)), keys);
}

/* --- Directories of the first release --------------------------------------------------------- */

struct old {
    uint64_t disk;    /* 0: the one that the peers know */
    uint32_t puts;    /* in its log */
    bool never_met;   /* it has heard no peer */
    uint32_t misread; /* how often 0.2.0 was started on it */
    uint32_t missing; /* so many of the first puts are not in its log */
    uint64_t joined;  /* under 0.2.0 it met a new cluster with this initial disk; 0: it did not */
};

static void write_identity(uint32_t member, uint64_t disk)
{
    uint8_t raw[256];
    struct writer w = writer_of(raw, sizeof raw);
    write_bytes(&w, bytes_text("SYNODID1"));
    write_u32(&w, 1);
    write_u64(&w, CLUSTER);
    write_u64(&w, disk);
    write_u32(&w, 1);
    write_u16(&w, net.engine);
    write_u16(&w, (uint16_t)(member + 1));
    write_u32(&w, net.count);
    for (uint32_t i = 0; i < net.count; i++) {
        write_u64(&w, 100 + i);
        write_u16(&w, (uint16_t)(i + 1));
        write_sized(&w, bytes_of((uint8_t[]){'m', (uint8_t)('1' + i)}, 2));
        write_u32(&w, 0);
    }
    write_u32(&w, crc32c(0, writer_bytes(&w)));
    fake_put(&net.hosts[member].disk, "identity", raw, writer_size(&w));
}

static uint32_t identity_version(uint32_t member)
{
    return load_u32(fake_at(&net.hosts[member].disk, "identity", 8));
}

static void append(struct fake_disk *disk, struct journal *journal, struct journal_record record)
{
    record.era = 1;
    journal_append(journal, &record);
    journal_flush(journal);
    fake_drain(disk);
    blob_drop(record.entry);
}

/* Accepted in round or term 1 of the first member. */
static void append_put(struct fake_disk *disk, struct journal *journal, uint64_t slot)
{
    uint8_t head[32];
    uint8_t entry[64];
    struct writer w = writer_of(head, sizeof head);
    write_u8(&w, 0);
    if (net.engine == engine_raft.id) {
        write_varint(&w, 1);
        write_varint(&w, 0);
    } else {
        write_u64(&w, 1);
        write_u16(&w, 1);
        write_u8(&w, BALLOT_CLASSIC);
    }
    write_varint(&w, slot - 1);
    const uint8_t put[] = {7, 0, 0, 0, 1, 1, 0, 1, (uint8_t)('a' + slot), 1, 'v'};
    batch_header_store(entry, &(struct batch_header){1, 1, slot, .count = 1});
    memcpy(entry + BATCH_HEADER_SIZE, put, sizeof put);
    struct blob *blob =
        blob_copy(&disk->process.mem, bytes_of(entry, BATCH_HEADER_SIZE + sizeof put));
    append(disk, journal,
           (struct journal_record){.type = RECORD_ENTRY,
                                   .located = true,
                                   .slot = slot,
                                   .header = writer_bytes(&w),
                                   .entry = blob});
}

/* What 0.2.0 wrote: lost, in a cluster that exists, without initial disks. In its second
 * incarnation it has learned them from a migrated peer. */
static void append_misreading(struct fake_disk *disk, struct journal *journal, uint64_t start,
                              uint64_t initial_disk)
{
    uint8_t head[128];
    struct writer w = writer_of(head, sizeof head);
    write_u64(&w, start);
    write_u8(&w, VOTER_LOST);
    write_u64(&w, 0);
    write_u8(&w, 1);
    write_u8(&w, 0);
    write_u8(&w, 1);
    write_u64(&w, start);
    write_u64(&w, UINT64_MAX);
    write_u8(&w, (uint8_t)net.count);
    for (uint32_t i = 0; i < net.count; i++)
        write_u64(&w, start >> 32 == 1 ? 0 : initial_disk);
    append(disk, journal,
           (struct journal_record){.type = RECORD_METADATA, .header = writer_bytes(&w)});
}

static void ignore_durable(void *owner, uint64_t lsn)
{
    (void)owner;
    (void)lsn;
}

static void write_old(uint32_t member, struct old old)
{
    struct host *host = &net.hosts[member];
    struct fake_disk *disk = &host->disk;
    struct text error = text_of(host->error, sizeof host->error);
    struct journal *journal;
    struct journal_config config = {.world = &disk->world,
                                    .mem = &disk->process.mem,
                                    .cluster = CLUSTER,
                                    .member = 100 + member,
                                    .segment_size = SEGMENT_BYTES,
                                    .record_size_max = 8192,
                                    .on_durable = ignore_durable};
    write_identity(member, old.disk != 0 ? old.disk : first_disk(member));
    assert_int_equal(journal_open(&config, NULL, &error, &journal), STATUS_OK);
    uint8_t head[64];
    struct writer w = writer_of(head, sizeof head);
    write_u64(&w, 1);
    write_u8(&w, (uint8_t)net.count);
    for (uint32_t i = 0; i < net.count; i++) {
        write_u16(&w, (uint16_t)(i + 1));
        write_u64(&w, i == member || old.never_met ? 0 : first_disk(i));
    }
    append(disk, journal, (struct journal_record){.type = RECORD_HOST, .header = writer_bytes(&w)});
    for (uint64_t slot = 1 + old.missing; slot <= old.puts; slot++)
        append_put(disk, journal, slot);
    for (uint64_t i = 1; i <= old.misread; i++)
        append_misreading(disk, journal, i << 32, old.joined != 0 ? old.joined : 2);
    fake_kill(disk);
}

static void count_new_records(void *owner, const struct journal_record *record)
{
    uint32_t *counts = owner;
    counts[record->type > RECORD_HOST]++;
}

/* The log is intact, and has exactly the records that the first release wrote. */
static void expect_old_log(uint32_t member)
{
    struct host *host = &net.hosts[member];
    struct text error = text_of(host->error, sizeof host->error);
    uint32_t counts[2] = {0};
    struct journal *journal;
    struct journal_config config = {.world = &host->disk.world,
                                    .mem = &host->disk.process.mem,
                                    .cluster = CLUSTER,
                                    .member = 100 + member,
                                    .segment_size = SEGMENT_BYTES,
                                    .owner = counts};
    assert_int_equal(journal_open(&config, count_new_records, &error, &journal), STATUS_OK);
    assert_int_equal(counts[0], 1 + PUTS);
    assert_int_equal(counts[1], 0);
    fake_kill(&host->disk);
}

/* --- Tests ------------------------------------------------------------------------------------ */

static uint16_t engine_of_test(void **state)
{
    return ((const struct engine_ops *)*state)->id;
}

static void start_all(void)
{
    for (uint32_t i = 0; i < net.count; i++)
        assert_true(net.hosts[i].replica != NULL || start(i));
    pass_time(3 * SECOND);
}

static void all_members_keep_their_data_and_votes(void **state)
{
    for (uint32_t count = 1; count <= MEMBERS; count += 2) {
        for (uint32_t misread = 0; misread <= 2; misread++) {
            net_open(count, engine_of_test(state), 1);
            for (uint32_t i = 0; i < count; i++)
                write_old(i, (struct old){.puts = PUTS, .misread = misread});
            for (int restart = 0; restart < 2; restart++) {
                start_all();
                for (uint32_t i = 0; i < count; i++) {
                    expect_serving(i, PUTS);
                    cut_power(i);
                }
            }
            net_close();
        }
    }
}

static void a_majority_serves_while_a_member_restarts_often_alone(void **state)
{
    net_open(MEMBERS, engine_of_test(state), 2);
    for (uint32_t i = 0; i < MEMBERS; i++)
        write_old(i, (struct old){.puts = PUTS});
    for (int i = 0; i < 2 * INCARNATIONS_MAX; i++) {
        assert_true(start(0));
        pass_time(20 * MILLISECOND);
        cut_power(0);
    }
    assert_true(start(0) && start(1));
    pass_time(3 * SECOND);
    expect_serving(0, PUTS);
    expect_serving(1, PUTS);
    net_close();
}

/* Members 0 and 2 had committed the puts. If 1 and 2 formed a quorum now, those would be lost. */
static void a_member_that_lost_its_data_does_not_vote(void **state)
{
    const struct old lost[] = {{.disk = UINT64_C(1) << 40 | 1},
                               {.disk = UINT64_MAX},
                               {.disk = UINT64_C(1) << 40 | 1, .misread = 1},
                               {.disk = UINT64_MAX, .never_met = true}};
    for (size_t i = 0; i <= COUNT_OF(lost); i++) {
        net_open(MEMBERS, engine_of_test(state), 3 + i);
        write_old(0, (struct old){.puts = PUTS});
        write_old(1, (struct old){.puts = 1});
        if (i < COUNT_OF(lost)) /* otherwise its directory is empty */
            write_old(2, lost[i]);
        for (int restart = 0; restart < 2; restart++) {
            assert_true(start(2));
            assert_true(restart == 0 || voter_is_lost(net.hosts[2].replica));
            assert_true(start(1));
            pass_time(3 * SECOND);
            assert_true(voter_is_lost(net.hosts[2].replica));
            assert_false(net.hosts[1].ready || net.hosts[2].ready);
            cut_power(1);
            cut_power(2);
        }
        start_all();
        for (uint32_t member = 0; member < MEMBERS; member++)
            expect_serving(member, PUTS);
        net_close();
    }
}

/* Its own records of the loss must count after a restart, when a snapshot may hide the gap. */
static void a_real_loss_ends_the_repair(void **state)
{
    const struct old lost[] = {{.puts = PUTS, .misread = 1, .missing = 1},
                               {.puts = PUTS, .misread = 2, .joined = 77}};
    for (size_t i = 0; i < COUNT_OF(lost); i++) {
        if (lost[i].missing > 0 && engine_of_test(state) != engine_raft.id)
            continue; /* a Multi-Paxos log may have gaps */
        net_open(MEMBERS, engine_of_test(state), 8);
        write_old(0, lost[i]);
        for (int restart = 0; restart < 2; restart++) {
            assert_true(start(0));
            pass_time(SECOND);
            assert_true(voter_is_lost(net.hosts[0].replica));
            assert_true(restart == 0 || net.hosts[0].replica->metadata->legacy == LEGACY_NONE);
            cut_power(0);
        }
        net_close();
    }
}

static void a_cluster_that_never_formed_bootstraps(void **state)
{
    net_open(MEMBERS, engine_of_test(state), 9);
    write_old(0, (struct old){.never_met = true});
    start_all();
    for (uint32_t member = 0; member < MEMBERS; member++)
        expect_serving(member, 0);
    net_close();
}

enum fault {
    FAULT_DEATH,
    FAULT_POWER, /* among the background jobs that follow the start */
    FAULT_WRITE,
    FAULT_SYNC,
    FAULT_CREATE,
    FAULTS,
};

/* Returns whether the directory is still one of the first release after the fault. */
static bool migrate_with_fault(enum fault fault, uint32_t at)
{
    struct fake_disk *disk = &net.hosts[0].disk;
    disk->fail_status = STATUS_IO;
    disk->die = fault == FAULT_DEATH ? at : 0;
    disk->fail_write = fault == FAULT_WRITE ? at : 0;
    disk->fail_sync = fault == FAULT_SYNC ? at : 0;
    disk->fail_create = fault == FAULT_CREATE ? at : 0;
    if (!start(0))
        assert_true(net.hosts[0].error[0] != '\0');
    else if (fault != FAULT_DEATH)
        for (uint32_t step = 0; (fault != FAULT_POWER || step < at) && fake_step(disk); step++)
            continue;
    cut_power(0);
    return identity_version(0) == 1;
}

static void an_interrupted_migration_is_all_or_nothing(void **state)
{
    uint32_t outcomes[2] = {0};
    for (enum fault fault = 0; fault < FAULTS; fault++) {
        for (uint32_t at = 1; at <= (fault <= FAULT_POWER ? 40 : 8); at++) {
            for (uint64_t seed = 1; seed <= 4; seed++) {
                net_open(1, engine_of_test(state), seed);
                write_old(0, (struct old){.puts = PUTS});
                bool old = migrate_with_fault(fault, at);
                outcomes[old]++;
                if (old)
                    expect_old_log(0);
                assert_true(start(0));
                pass_time(SECOND);
                expect_serving(0, PUTS);
                net_close();
            }
        }
    }
    assert_true(outcomes[0] > 0 && outcomes[1] > 0);
}

static void a_damaged_directory_is_refused_and_left_alone(void **state)
{
    static const struct {
        const char *file;
        uint64_t offset;
    } damages[] = {{"identity", 20}, {FIRST_SEGMENT, 20}, {FIRST_SEGMENT, 4096 + 512 + 50}};
    for (uint32_t count = 1; count <= MEMBERS; count += 2) {
        for (size_t i = 0; i < COUNT_OF(damages); i++) {
            struct host *host = &net.hosts[0];
            net_open(count, engine_of_test(state), 1);
            write_old(0, (struct old){.puts = PUTS});
            *fake_at(&host->disk, damages[i].file, damages[i].offset) ^= 1;
            assert_false(start(0));
            assert_non_null(strstr(host->error, count == 1 ? "needs a copy" : "not migrated"));
            cut_power(0);
            assert_int_equal(identity_version(0), 1);
            *fake_at(&host->disk, damages[i].file, damages[i].offset) ^= 1;
            expect_old_log(0);
            net_close();
        }
    }
}

#define WITH_BOTH_ENGINES(test)                                                                    \
    cmocka_unit_test_prestate(test, (void *)&engine_multipaxos),                                   \
        cmocka_unit_test_prestate(test, (void *)&engine_raft)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_BOTH_ENGINES(all_members_keep_their_data_and_votes),
        WITH_BOTH_ENGINES(a_majority_serves_while_a_member_restarts_often_alone),
        WITH_BOTH_ENGINES(a_member_that_lost_its_data_does_not_vote),
        WITH_BOTH_ENGINES(a_real_loss_ends_the_repair),
        WITH_BOTH_ENGINES(a_cluster_that_never_formed_bootstraps),
        WITH_BOTH_ENGINES(an_interrupted_migration_is_all_or_nothing),
        WITH_BOTH_ENGINES(a_damaged_directory_is_refused_and_left_alone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
