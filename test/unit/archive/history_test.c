/* Chains, encryption and retention, over a directory. */
#include "archive/archive.h"
#include "test.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static const uint8_t key[ARCHIVE_KEY_SIZE] = {1};
static char home[64], message[1024];
static struct text error;
static struct bucket *bucket;
static struct archive *archive;

static struct archive *open_loaded(void)
{
    struct archive *opened = archive_open(bucket, key, true, &error);
    assert_non_null(opened);
    assert_true(archive_load(opened, &error));
    return opened;
}

static struct archive_history *newest(struct archive *of)
{
    return archive_history(of, archive_histories_count(of) - 1);
}

static enum archive_result begin(struct archive *in, uint64_t ms)
{
    return archive_begin(in, 7, 1, &(struct archive_position){.next_slot = 10, .written_ms = ms},
                         &error);
}

static int enter(void **state)
{
    (void)state;
    snprintf(home, sizeof home, "/tmp/synod-archive-XXXXXX");
    assert_non_null(mkdtemp(home));
    assert_int_equal(chdir(home), 0);
    error = text_of(message, sizeof message);
    bucket = bucket_open(&(struct bucket_config){".", .create = true}, &error);
    archive = open_loaded();
    assert_int_equal(begin(archive, 1), ARCHIVE_OK);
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
    archive_close(archive);
    bucket_close(bucket);
    return nftw(home, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static void expect_error(const char *part)
{
    if (strstr(message, part) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", message, part);
    text_cut(&error, 0);
}

/* Appends one slot, which covers the time `ms`. */
static enum archive_result append(struct archive *to, const char *entry, uint64_t ms,
                                  const struct archive_catalog *catalog)
{
    struct archive_history *history = newest(to);
    struct archive_position end = {
        .written_ms = ms, .covered_ms = ms, .covered_slot = history->end.next_slot};
    return archive_append(to, history, &(struct archive_entry){bytes_text(entry), 3, 4}, 1, &end,
                          catalog, &error);
}

static struct archive_base upload_base(uint64_t ms)
{
    struct archive_history *history = newest(archive);
    struct archive_base base = {history->end.next_slot - 1, ms, 4, history->chunks + 1,
                                .time_ms = ms};
    assert_true(archive_write_piece(archive, history, &base, 0, bytes_text("base"), &error));
    return base;
}

static void add_base(uint64_t ms, bool verified)
{
    struct archive_base bases[8];
    struct archive_catalog catalog = newest(archive)->catalog;
    for (uint32_t i = 0; i < catalog.bases_count; i++)
        bases[i] = catalog.bases[i];
    bases[catalog.bases_count] = upload_base(ms);
    bases[catalog.bases_count++].verified_ms = verified;
    catalog.bases = bases;
    assert_int_equal(append(archive, "e", ms, &catalog), ARCHIVE_OK);
}

static bool reads_whole(void)
{
    assert_true(archive_load(archive, &error));
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        const struct archive_history *history = archive_history(archive, i);
        struct archive_reader reader = {history, .next = history->catalog.first_chunk};
        struct archive_chunk chunk;
        struct bytes piece;
        if (history->damage[0] != '\0')
            return text_fail(&error, "%s", history->damage);
        while (reader.next <= history->chunks) {
            if (!archive_read_chunk(archive, &reader, &chunk, &error))
                return false;
        }
        for (uint32_t b = 0; b < history->catalog.bases_count; b++) {
            if (!archive_read_piece(archive, history, &history->catalog.bases[b], 0, &piece,
                                    &error))
                return false;
        }
    }
    return true;
}

static bool count_one(void *owner, const char *name)
{
    (void)name;
    ++*(unsigned *)owner;
    return true;
}

static unsigned objects_in(const char *folder)
{
    unsigned count = 0;
    assert_true(bucket_list(bucket, folder, NULL, count_one, &count, &error));
    return count;
}

static void collect(struct archive *in)
{
    for (bool more = true; more;)
        assert_true(archive_collect(in, newest(in), 3, &more, &error));
}

static bool expire(uint64_t from_ms)
{
    struct archive_catalog catalog = newest(archive)->catalog;
    bool changed =
        archive_expire(archive, newest(archive),
                       (struct archive_retention){10000, .retain_ms = 10000 - from_ms}, &catalog);
    if (changed)
        assert_int_equal(append(archive, "", 0, &catalog), ARCHIVE_OK);
    collect(archive);
    assert_true(reads_whole());
    return changed;
}

static void only_the_right_key_opens_it(void **state)
{
    (void)state;
    assert_null(archive_open(bucket, (const uint8_t[ARCHIVE_KEY_SIZE]){2}, true, &error));
    expect_error("wrong key");
    assert_false(archive_may_retry(NULL));
    assert_null(archive_open(bucket, NULL, false, &error));
    expect_error("is encrypted");
    assert_int_equal(unlink("synod-archive"), 0);
    assert_null(archive_open(bucket, NULL, true, &error));
    expect_error("synod-archive is missing");
    assert_int_equal(unlink("history/00000001"), 0);
    archive_close(archive_open(bucket, NULL, true, &error));
    assert_null(archive_open(bucket, key, false, &error));
    expect_error("not encrypted");
}

static void a_writer_that_loses_continues_after_the_winner(void **state)
{
    (void)state;
    struct archive *other = open_loaded();
    add_base(10, false);
    assert_int_equal(append(archive, "first", 20, NULL), ARCHIVE_OK);
    assert_int_equal(append(archive, "", 30, NULL), ARCHIVE_OK);
    assert_int_equal(append(other, "late", 40, NULL), ARCHIVE_LOST);
    assert_int_equal(newest(other)->end.next_slot, 13);
    assert_int_equal(newest(other)->end.anchor_slot, 11);
    assert_int_equal(newest(other)->catalog.bases_count, 1);
    assert_int_equal(append(other, "next", 25, NULL), ARCHIVE_OK);
    assert_int_equal(newest(other)->end.covered_ms, 30);
    assert_int_equal(begin(archive, 50), ARCHIVE_OK);
    assert_int_equal(begin(other, 50), ARCHIVE_LOST);
    assert_int_equal(archive_histories_count(other), 2);
    assert_true(reads_whole());
    archive_close(other);
}

static void an_object_is_valid_only_in_its_place(void **state)
{
    (void)state;
    for (uint64_t ms = 1; ms <= 3; ms++)
        assert_int_equal(append(archive, "e", ms, NULL), ARCHIVE_OK);
    assert_int_equal(rename("log/00000001/000000000001", "log/00000001/000000000002"), 0);
    assert_false(reads_whole());
    expect_error("000000000001 is missing");
    struct archive_reader reader = {newest(archive), .next = 2};
    assert_false(archive_read_chunk(archive, &reader, &(struct archive_chunk){0}, &error));
    expect_error("000000000002 is damaged");
    assert_false(archive_may_retry(archive));
}

static void the_lost_end_of_an_old_history_is_noticed(void **state)
{
    (void)state;
    uint64_t from_ms, to_ms;
    add_base(10, false);
    assert_int_equal(append(archive, "e", 20, NULL), ARCHIVE_OK);
    assert_int_equal(append(archive, "e", 30, NULL), ARCHIVE_OK);
    assert_int_equal(begin(archive, 40), ARCHIVE_OK);
    assert_int_equal(unlink("log/00000001/000000000003"), 0);
    assert_false(reads_whole());
    expect_error("000000000003 is missing");
    assert_true(archive_covers(archive_history(archive, 0), &from_ms, &to_ms));
    assert_int_equal(to_ms, 20);
}

static void retention_keeps_the_newest_verified_base_before_the_window(void **state)
{
    (void)state;
    add_base(10, true);
    (void)upload_base(15); /* abandoned */
    assert_int_equal(append(archive, "e", 16, NULL), ARCHIVE_OK);
    add_base(20, true);
    add_base(30, false);
    add_base(40, true);
    struct archive_base uploading = upload_base(45);
    assert_false(expire(19));
    assert_int_equal(objects_in("base/"), 5);
    assert_true(expire(39));
    assert_int_equal(newest(archive)->catalog.bases[0].time_ms, 20);
    assert_int_equal(objects_in("base/"), 4);
    assert_int_equal(objects_in("log/"), 4);
    assert_true(expire(1000));
    assert_int_equal(objects_in("base/"), 2);
    assert_true(
        archive_read_piece(archive, newest(archive), &uploading, 0, &(struct bytes){0}, &error));
}

static void an_old_history_stays_until_a_later_one_is_verified(void **state)
{
    (void)state;
    add_base(10, true);
    for (uint64_t ms = 11; ms < 100; ms++)
        assert_int_equal(append(archive, "e", ms, NULL), ARCHIVE_OK);
    assert_int_equal(begin(archive, 200), ARCHIVE_OK);
    add_base(210, false);
    assert_false(expire(1000));
    add_base(220, true);
    assert_false(expire(99));
    assert_true(expire(201));
    assert_int_equal(archive_histories_count(archive), 1);
    assert_int_equal(objects_in(""), 1 + 1 + 3 + 2);
}

static void another_cluster_keeps_its_history_for_a_day(void **state)
{
    const uint64_t day_ms = 86400000;
    const struct archive_position start = {.next_slot = 10, .written_ms = 200};
    (void)state;
    add_base(10, true);
    assert_int_equal(archive_begin(archive, 8, 1, &start, &error), ARCHIVE_OK);
    add_base(210, true);
    for (uint64_t now_ms = day_ms - 1000; now_ms <= day_ms + 1000; now_ms += 2000) {
        struct archive_catalog catalog = newest(archive)->catalog;
        (void)archive_expire(archive, newest(archive),
                             (struct archive_retention){now_ms, .retain_ms = 1}, &catalog);
        assert_int_equal(catalog.first_history > 1, now_ms > day_ms);
    }
}

static void a_paused_writer_neither_forks_nor_collects(void **state)
{
    (void)state;
    add_base(10, true);
    struct archive *paused = open_loaded();
    add_base(20, true);
    add_base(30, true);
    assert_true(expire(1000));
    collect(paused);
    assert_int_equal(append(paused, "e", 1000000, NULL), ARCHIVE_LOST);
    assert_int_equal(newest(paused)->chunks, newest(archive)->chunks);
    assert_true(reads_whole());
    archive_close(paused);
}

static void nothing_is_written_where_the_history_is_not(void **state)
{
    (void)state;
    add_base(10, true);
    assert_int_equal(mkdir("bare", 0700) | chdir("bare"), 0);
    assert_int_equal(append(archive, "e", 20, NULL), ARCHIVE_FAILED);
    expect_error("check that its disk is mounted");
    assert_true(archive_may_retry(archive));
    assert_int_equal(objects_in(""), 0);

    struct archive *other = open_loaded(); /* another archive with the same key and numbers */
    assert_int_equal(begin(other, 1), ARCHIVE_OK);
    assert_int_equal(append(other, "e", 10, NULL), ARCHIVE_OK);
    archive_close(other);
    assert_int_equal(append(archive, "e", 20, NULL), ARCHIVE_FAILED);
    expect_error("was replaced");
    assert_int_equal(objects_in("log/"), 1);

    assert_int_equal(chdir(".."), 0);
    assert_int_equal(append(archive, "e", 20, NULL), ARCHIVE_OK);
    assert_true(reads_whole());
}

static void a_clock_that_is_ahead_does_not_empty_the_archive(void **state)
{
    (void)state;
    for (uint64_t ms = 10; ms <= 40; ms += 10)
        add_base(ms, true);
    add_base(1000000, true);
    struct archive_catalog catalog = newest(archive)->catalog;
    assert_true(archive_expire(archive, newest(archive), (struct archive_retention){1000000, 30, 3},
                               &catalog));
    assert_int_equal(catalog.bases[0].time_ms, 30);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, enter, leave)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_right_key_opens_it),
        TEST(a_writer_that_loses_continues_after_the_winner),
        TEST(an_object_is_valid_only_in_its_place),
        TEST(the_lost_end_of_an_old_history_is_noticed),
        TEST(retention_keeps_the_newest_verified_base_before_the_window),
        TEST(an_old_history_stays_until_a_later_one_is_verified),
        TEST(another_cluster_keeps_its_history_for_a_day),
        TEST(a_paused_writer_neither_forks_nor_collects),
        TEST(nothing_is_written_where_the_history_is_not),
        TEST(a_clock_that_is_ahead_does_not_empty_the_archive),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
