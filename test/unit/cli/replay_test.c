/* Replays archives that are built slot by slot, with chosen clocks and coverage. */
#include "archive/options/replay.h"
#include "cli/archive/archive.h"
#include "service/kv/command.h"
#include "service/shard/command.h"
#include "test.h"
#include "world/file_map.h"
#include "world/real.h"

#include <ftw.h>
#include <stdlib.h>
#include <unistd.h>

#define CLUSTER 7
#define DAY 86400U

static char home[64], message[2048];
static struct text error;
static struct bucket *bucket;
static struct archive *archive;
static struct machine *member;
static struct arena arena;
static struct archive_entry pending[16];
static uint32_t pending_count;
static uint64_t sequence;

static struct archive_history *newest(void)
{
    return archive_history(archive, archive_histories_count(archive) - 1);
}

static void apply(struct bytes entry)
{
    machine_apply(member, machine_slot(member) + 1, entry);
    struct slot_digests digests = replay_digests(member);
    pending[pending_count++] =
        (struct archive_entry){arena_copy(&arena, entry), digests.history, digests.state};
}

/* One slot, with the command `count` times. All times in this file are in seconds. */
static void batch(uint64_t time, uint32_t count, struct command command)
{
    uint8_t space[1024];
    struct buffer entry = buffer_over(space, sizeof space);
    batch_header_store(buffer_extend(&entry, BATCH_HEADER_SIZE),
                       &(struct batch_header){1, 1, ++sequence, time * 1000, .count = count});
    for (uint32_t i = 0; i < count; i++)
        command_encode(&entry, &command);
    apply(buffer_bytes(&entry));
}

static void puts_at(uint64_t time, uint32_t count)
{
    batch(time, count,
          (struct command){COMMAND_PUT, .put = {.key = bytes_text("k"), .value = bytes_text("v")}});
}

static void append(uint64_t written, uint64_t covered, uint64_t covered_slot,
                   const struct archive_catalog *catalog)
{
    struct archive_position end = {.written_ms = written * 1000,
                                   .covered_ms = covered * 1000,
                                   .covered_slot = covered_slot,
                                   .revision = store_revision(machine_store(member))};
    assert_int_equal(
        archive_append(archive, newest(), pending, pending_count, &end, catalog, &error),
        ARCHIVE_OK);
    pending_count = 0;
}

static void flush(uint64_t time)
{
    append(time, time, machine_slot(member), NULL);
}

/* The snapshot file, with blocks of at most 50 bytes unless it is large. */
static struct bytes snapshot(void)
{
    struct buffer content;
    struct snapshot_sums sums;
    struct machine_saver *saver = machine_save(member);
    buffer_init(&content, mem_system(), 2 * ARCHIVE_PIECE_SIZE);
    while (machine_save_next(saver, &content))
        continue;
    machine_save_end(saver);
    struct buffer file = buffer_over(arena_alloc(&arena, content.size + 8192), content.size + 8192);
    snapshot_header_encode(&(struct snapshot_header){CLUSTER, machine_slot(member), .era = 1},
                           buffer_extend(&file, SNAPSHOT_HEADER_SIZE), &sums);
    for (struct bytes left = buffer_bytes(&content); left.size > 0;) {
        struct bytes block = bytes_take(&left, content.size <= 4096 ? 50 : SNAPSHOT_BLOCK_MAX);
        snapshot_block_encode(block, buffer_extend(&file, SNAPSHOT_BLOCK_HEADER_SIZE), &sums);
        buffer_append(&file, block);
    }
    snapshot_footer_encode(buffer_extend(&file, SNAPSHOT_FOOTER_SIZE), &sums);
    buffer_release(&content);
    return buffer_bytes(&file);
}

static void add_base_covered(uint64_t time, uint64_t covered)
{
    struct archive_base bases[4];
    struct bytes file = snapshot();
    struct archive_catalog catalog = newest()->catalog;
    for (uint32_t i = 0; i < catalog.bases_count; i++)
        bases[i] = catalog.bases[i];
    struct archive_base *base = &bases[catalog.bases_count++];
    *base = (struct archive_base){
        machine_slot(member), time,        file.size,
        newest()->chunks + 1, time * 1000, store_revision(machine_store(member)),
        .release = "9.9.9"};
    catalog.bases = bases;
    for (uint64_t i = 0; file.size > 0; i++)
        assert_true(archive_write_piece(archive, newest(), base, i,
                                        bytes_take(&file, ARCHIVE_PIECE_SIZE), &error));
    append(time, covered, machine_slot(member), &catalog);
}

static void add_base(uint64_t time)
{
    add_base_covered(time, time);
}

static void begin_history(uint64_t time)
{
    struct archive_position start = {machine_slot(member) + 1, .written_ms = time * 1000};
    assert_int_equal(archive_begin(archive, CLUSTER, 1, &start, &error), ARCHIVE_OK);
    add_base(time);
}

/* History 1 begins at time 1000, with a base of slot 1 and revision 1. */
static int enter(void **state)
{
    (void)state;
    struct era era = {1, CLUSTER_VERSION_LATEST, .engine = 1, .node_last = 1,
                      .configuration = {.count = 1, .members = {{.id = 1, .node = 1}}}};
    era.configuration.quorums = quorum_majority(1);
    snprintf(home, sizeof home, "/tmp/synod-replay-XXXXXX");
    assert_non_null(mkdtemp(home));
    assert_int_equal(chdir(home), 0);
    error = text_of(message, sizeof message);
    bucket = bucket_open(&(struct bucket_config){"archive", .create = true}, &error);
    archive = archive_open(bucket, NULL, true, &error);
    assert_true(archive_load(archive, &error));
    arena_init(&arena, mem_system());
    member = machine_new(mem_system(), &era);
    machine_apply(member, 1, BYTES_EMPTY);
    sequence = pending_count = 0;
    begin_history(1000);
    return 0;
}

static int remove_one(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

static int leave(void **state)
{
    (void)state;
    machine_free(member);
    arena_release(&arena);
    archive_close(archive);
    bucket_close(bucket);
    return nftw(home, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

/* Runs the command on the archive. `message` gets its output. */
static int run(const struct subcommand *command, const char *flags)
{
    char line[256];
    char *words[16];
    int count = 0;
    snprintf(line, sizeof line, "command archive %s", flags);
    for (char *word = strtok(line, " "); word != NULL; word = strtok(NULL, " "))
        words[count++] = word;
    words[count] = NULL;
    FILE *output = tmpfile();
    int saved[] = {dup(1), dup(2)};
    fflush(stdout);
    dup2(fileno(output), 1);
    dup2(fileno(output), 2);
    int code = command_run(command, count, words);
    fflush(stdout);
    for (int i = 0; i < 2; i++) {
        dup2(saved[i], i + 1);
        close(saved[i]);
    }
    rewind(output);
    message[fread(message, 1, sizeof message - 1, output)] = '\0';
    fclose(output);
    return code;
}

static void expect(const struct subcommand *command, const char *flags, int code, const char *part)
{
    if (run(command, flags) != code || strstr(message, part) == NULL)
        fail_msg("%s: wanted code %d and \"%s\", got: %s", flags, code, part, message);
}

#define EXPORTS(flags, part) expect(&cmd_archive_export, "out.db " flags, 0, part)
#define REFUSES(flags, part) expect(&cmd_archive_export, "out.db " flags, 1, part)

static void a_snapshot_loads_in_pieces_of_any_size(void **state)
{
    (void)state;
    puts_at(1001, 3);
    for (size_t size = 1; size < 130; size++) {
        struct replay replay;
        replay_begin(&replay, true, NULL);
        for (struct bytes left = snapshot(); left.size > 0;)
            assert_true(replay_load(&replay, bytes_take(&left, size), &error));
        assert_true(replay_load_end(&replay, CLUSTER, 2, &error));
        assert_int_equal(replay_digests(replay.machine).state, replay_digests(member).state);
        replay_end(&replay);
    }
}

static void a_revision_inside_a_slot_gives_the_slot_before(void **state)
{
    (void)state;
    puts_at(1001, 1);
    puts_at(1002, 3);
    apply(BYTES_EMPTY);
    add_base(1003);
    EXPORTS("--revision 2", "revision 2 (history 1, slot 2,");
    EXPORTS("--revision 4", "revision 2 (history 1, slot 2,");
    assert_non_null(strstr(message, "revision 4 was committed together with later ones"));
    EXPORTS("--revision 5", "revision 5 (history 1, slot 3,");
    EXPORTS("--slot 4", "revision 5 (history 1, slot 4,");
    REFUSES("--revision 6",
            "revision 6 is not covered; history 1 (cluster 7) covers revision 1 to");
    REFUSES("--slot 5", "slot 5 is not covered");
}

static void an_export_does_not_depend_on_the_progress_of_a_compaction(void **state)
{
    (void)state;
    struct bytes files[2];
    puts_at(1001, 9);
    batch(1002, 1, (struct command){COMMAND_COMPACT, .payload = COMPACT_PAYLOAD(.revision = 8)});
    flush(1003);
    assert_true(store_compacting(machine_store(member)));
    for (int i = 0; i < 2; i++) { /* from the log, and then from a base */
        EXPORTS("--slot 3", "revision 10");
        assert_true(file_map("out.db", &files[i]));
        add_base(1004 + (uint64_t)i);
    }
    assert_true(bytes_equal(files[0], files[1]));
}

static void two_histories_need_a_choice(void **state)
{
    (void)state;
    puts_at(1001, 1);
    flush(1002);
    begin_history(1010);
    puts_at(1011, 5);
    flush(1012);
    REFUSES("--slot 2", "choose a history with --history");
    EXPORTS("--slot 2 --history 1", "synod snapshot restore ");
    EXPORTS("--as-of latest", "revision 7 (history 2");
    EXPORTS("--as-of latest --history 1", "revision 2 (history 1");
    REFUSES("--as-of latest --history 3", "no time is covered by history 3");
}

static void latest_includes_the_writes_after_the_covered_time(void **state)
{
    (void)state;
    puts_at(1001, 1);
    flush(1002);
    puts_at(1003, 2);
    append(1004, 0, 0, NULL);
    EXPORTS("--as-of @1002", "revision 2 (history 1");
    EXPORTS("--as-of latest", "revision 4 (history 1");
    assert_null(strstr(message, "warning"));

    struct archive_position start = {machine_slot(member) + 1, .written_ms = 1010000};
    assert_int_equal(archive_begin(archive, CLUSTER, 1, &start, &error), ARCHIVE_OK);
    add_base_covered(1010, 0);
    puts_at(1011, 1);
    append(1012, 0, 0, NULL);
    EXPORTS("--as-of latest", "revision 5 (history 2");
    EXPORTS("--history 2 --slot 4", "revision 5 (history 2");
}

static void a_wrong_digest_stops_the_replay(void **state)
{
    (void)state;
    puts_at(1001, 1);
    puts_at(1002, 1);
    puts_at(1003, 1);
    pending[1].state_digest ^= 2;
    flush(1004);
    EXPORTS("--slot 2", "slot 2");
    REFUSES("--slot 4", "the state at slot 3 has a different digest");
    expect(&cmd_archive_verify, "", 1, "release 9.9.9");
}

static void a_base_must_have_the_replayed_state(void **state)
{
    (void)state;
    puts_at(1001, 1);
    pending[0].history_digest = pending[0].state_digest = 0;
    struct store *store = machine_store(member);
    store_begin(store);
    store_put(store, &(struct put){bytes_text("not in"), .value = bytes_text("the log")});
    store_commit(store);
    add_base(1002);
    expect(&cmd_archive_verify, "", 1, "base at slot 2");
    expect(&cmd_archive_verify, "--history 1 --from-base 2", 0, "verified 1 base and slots 2 to 2");
    expect(&cmd_archive_verify, "--history 1 --from-base 3", 1, "no base at slot 3");
}

static void an_unknown_cluster_version_stops_the_replay(void **state)
{
    (void)state;
    batch(
        1001, 1,
        (struct command){COMMAND_CLUSTER_VERSION, .cluster_version = {CLUSTER_VERSION_LATEST + 1}});
    flush(1002);
    REFUSES("--as-of latest", "needs a newer release of synod (history 1, base at slot 1");
    add_base(1003);
    REFUSES("--as-of latest", "newer release of synod (history 1, base at slot 2, written by "
                              "release 9.9.9)");
}

static void a_later_shard_move_needs_force(void **state)
{
    (void)state;
    struct shard move = {.prefix = bytes_text("p/"),
                         .cluster = 8,
                         .ticket = bytes_text("0123456789abcdef"),
                         .number = 1,
                         .endpoints = bytes_text("http://127.0.0.1:1")};
    batch(1001, 1, (struct command){COMMAND_SHARD_FREEZE, .payload = SHARD_PAYLOAD(.shard = move)});
    flush(1002);
    EXPORTS("--slot 1", "slot 1");
    batch(1003, 1, (struct command){COMMAND_SHARD_COMMIT, .payload = SHARD_PAYLOAD(.shard = move)});
    flush(1004);
    for (int i = 0; i < 2; i++) { /* in the log, and then in a later base */
        REFUSES("--slot 2", "the prefix \"p/\" was moved to another shard later");
        EXPORTS("--slot 2 --force", "slot 2");
        EXPORTS("--slot 3", "slot 3");
        apply(BYTES_EMPTY);
        add_base(1005 + (uint64_t)i);
    }
    /* This row pushes the record out of the base's first piece. */
    keyspace_put(machine_keyspace(member, KEYSPACE_FIRST_SERVICE), bytes_text("large"),
                 bytes_of(arena_zero(&arena, ARCHIVE_PIECE_SIZE), ARCHIVE_PIECE_SIZE));
    apply(BYTES_EMPTY);
    add_base(1007);
    REFUSES("--slot 2", "the prefix \"p/\" was moved to another shard later");
    EXPORTS("--slot 3", "slot 3");
}

static enum exit_code replay_after_retention(struct options *options)
{
    struct opened_archive opened;
    struct replayed replayed;
    bool more;
    assert_int_equal(opened_archive_open(options, "archive", &opened), EXIT_CODE_OK);
    struct archive_catalog catalog = newest()->catalog;
    catalog.bases[1].verified_ms = 1;
    assert_true(
        archive_expire(archive, newest(), (struct archive_retention){.now_ms = 1004000}, &catalog));
    append(1005, 0, 0, &catalog);
    assert_true(archive_collect(archive, newest(), 100, &more, &error));
    enum exit_code code = replay_to_target(&opened, options, &replayed);
    opened_archive_close(&opened);
    return code;
}

static void retention_is_not_damage(void **state)
{
    (void)state;
    static const struct options_spec spec = {"replay", .arguments_max = 1,
                                             .tables = {replay_flags, archive_flags}};
    puts_at(1001, 1);
    flush(1002);
    puts_at(1002, 1);
    add_base(1003);
    expect(&(struct subcommand){&spec, .run = replay_after_retention}, "--slot 2", 1,
           "slot 2 is not covered");
    assert_non_null(strstr(message, "retention has removed objects of history 1"));
}

static void a_time_ends_at_a_later_batch_or_at_its_coverage(void **state)
{
    (void)state;
    puts_at(1010, 1);
    puts_at(1020, 1);
    puts_at(1025, 1); /* sent after 1030, through a member whose clock is a little behind */
    append(1035, 1005, 1, NULL);
    append(1036, 1030, 3, NULL);
    flush(1040);
    EXPORTS("--as-of @1009.999", "slot 1,");
    EXPORTS("--as-of @1010", "slot 2,");
    EXPORTS("--as-of 1970-01-01T00:17:09.000Z", "slot 3,");
    EXPORTS("--as-of @1040", "slot 4,");
    REFUSES("--as-of @1040.001", "covers 1970-01-01T00:16:40.000Z to 1970-01-01T00:17:20.000Z");
    REFUSES("--as-of @999.999", "is not covered");
}

static void damage_leaves_earlier_times_restorable(void **state)
{
    (void)state;
    for (uint64_t second = 1010; second < 1060; second += 10) {
        puts_at(second - 1, 1);
        flush(second);
    }
    char name[64];
    snprintf(name, sizeof name, "log/00000001/%012" PRIu64, newest()->chunks - 2);
    assert_true(bucket_remove(bucket, name, &error));
    REFUSES("--as-of latest", "is missing; restore it from a copy of the archive, or use a time up "
                              "to 1970-01-01T00:17:00.000Z");
    REFUSES("--as-of @1045",
            "to 1970-01-01T00:17:00.000Z; the object log/00000001/000000000004 is missing");
    EXPORTS("--as-of @1020 --force", "slot 3,");
    add_base(1060);
    flush(1070);
    REFUSES("--as-of @1045", "covers 1970-01-01T00:17:40.000Z to 1970-01-01T00:17:50.000Z");
    EXPORTS("--as-of @1015", "slot 2,");
    EXPORTS("--as-of @1065", "slot 6,");
}

static void a_lost_catalog_leaves_the_one_before(void **state)
{
    (void)state;
    puts_at(1001, 1);
    flush(1002);
    add_base(1003);
    for (uint64_t second = 1004; second < 1104; second++)
        flush(second);
    assert_true(bucket_remove(bucket, "log/00000001/000000000003", &error));
    EXPORTS("--as-of @1002 --force", "slot 2,");
    REFUSES("--as-of @1050", "000000000003 is missing");
}

static void a_damaged_base_falls_back_to_the_one_before(void **state)
{
    (void)state;
    char name[96];
    for (uint64_t second = 1010; second < 1040; second += 10) {
        puts_at(second - 1, 1);
        add_base(second);
        const struct archive_base *base = &newest()->catalog.bases[(second - 1000) / 10];
        snprintf(name, sizeof name, "archive/base/00000001/%012" PRIu64 "-%016" PRIx64 "/000000",
                 base->chunk, base->id);
        assert_int_equal(second == 1020 ? unlink(name) : truncate(name, 50), 0);
    }
    EXPORTS("--as-of latest", "revision 4 (history 1, slot 4,");
    assert_non_null(strstr(message, "trying the earlier base at slot 1"));
    EXPORTS("--as-of @1025", "slot 3,");
    EXPORTS("--revision 3", "slot 3,");
}

static void a_clock_that_was_ahead_leaves_the_next_history_alone(void **state)
{
    (void)state;
    puts_at(1001, 1);
    flush(1010);
    flush(1020 + DAY);
    puts_at(1030, 1);
    pending_count = 0; /* the archiver has stopped */
    begin_history(1100);
    puts_at(1110, 1);
    flush(1120);
    EXPORTS("--as-of @1005", "revision 2 (history 1");
    REFUSES("--as-of @1050", "is not covered");
    EXPORTS("--as-of @1115", "revision 4 (history 2");
    EXPORTS("--as-of latest", "revision 4 (history 2");
}

static void a_wrong_clock_matters_only_at_the_cut(void **state)
{
    (void)state;
    puts_at(1001 + 7 * DAY, 1);
    flush(1010);
    puts_at(500, 1);
    flush(1020);
    puts_at(500, 1);
    puts_at(1022, 1);
    apply(pending[0].entry); /* a duplicate */
    puts_at(1028, 1);
    flush(1030);
    puts_at(1031 + 7 * DAY, 1);
    flush(1040);
    REFUSES("--as-of @1005", "slot 2 has the timestamp 1970-01-08T00:16:41.000Z; use --revision");
    REFUSES("--as-of @1015", "slot 3 has the timestamp");
    REFUSES("--as-of @1021", "--slot with a slot from 3 to 4");
    EXPORTS("--as-of @1025", "slot 6,");
    EXPORTS("--as-of latest", "slot 8,");
}

/* The archiver has started while it could not tell that the member's clock was the wrong one. */
static void a_wrong_clock_is_noticed_in_a_chunk_without_coverage(void **state)
{
    (void)state;
    puts_at(1005 + DAY, 1);
    append(1010 + DAY, 0, 0, NULL);
    append(1020 + DAY, 1020, 2, NULL);
    append(1030 + DAY, 1030, 2, NULL);
    REFUSES("--as-of @1015", "a revision from 1 to 2");
    REFUSES("--as-of @1025", "a revision from 1 to 2");
}

static void coverage_of_the_future_gives_no_old_state(void **state)
{
    (void)state;
    puts_at(1001, 1);
    flush(1010);
    flush(1020 + DAY); /* an archiver starts with its clock ahead */
    puts_at(1030, 1);
    flush(1040 + DAY);
    REFUSES("--as-of @2000", "slot 3 has the timestamp 1970-01-01T00:17:10.000Z; use --revision "
                             "with a revision from 2 to 3");
    EXPORTS("--as-of @1005", "slot 2,");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, enter, leave)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_snapshot_loads_in_pieces_of_any_size),
        TEST(a_revision_inside_a_slot_gives_the_slot_before),
        TEST(an_export_does_not_depend_on_the_progress_of_a_compaction),
        TEST(two_histories_need_a_choice),
        TEST(latest_includes_the_writes_after_the_covered_time),
        TEST(a_wrong_digest_stops_the_replay),
        TEST(a_base_must_have_the_replayed_state),
        TEST(an_unknown_cluster_version_stops_the_replay),
        TEST(a_later_shard_move_needs_force),
        TEST(retention_is_not_damage),
        TEST(a_time_ends_at_a_later_batch_or_at_its_coverage),
        TEST(damage_leaves_earlier_times_restorable),
        TEST(a_lost_catalog_leaves_the_one_before),
        TEST(a_damaged_base_falls_back_to_the_one_before),
        TEST(a_clock_that_was_ahead_leaves_the_next_history_alone),
        TEST(a_wrong_clock_is_noticed_in_a_chunk_without_coverage),
        TEST(a_wrong_clock_matters_only_at_the_cut),
        TEST(coverage_of_the_future_gives_no_old_state),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
