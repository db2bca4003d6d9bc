/* A log that has lost its end, and files that are copied back over a data directory. */
#include "replica/support_cluster.h"
#include "test.h"

#include "replica/internal.h"
#include "replica/recovery/origin.h"
#include "sim/disk_file.h"
#include "sim/internal.h"

static struct sim_member *machine_of(struct cluster *c, uint32_t member)
{
    return container_of(cluster_replica(c, member)->world, struct sim_member, world);
}

static void put(struct cluster *c)
{
    uint64_t before = cluster_acknowledged(c);
    cluster_put(c, 0);
    assert_true(cluster_run_until_quiet(c, 10 * SECOND));
    assert_int_equal(cluster_acknowledged(c), before + 1);
}

static struct cluster *running(uint64_t seed, uint32_t members)
{
    struct cluster *c = cluster_new(seed, members);
    assert_true(cluster_run_until_leader(c, 20 * SECOND) >= 0);
    put(c);
    cluster_run(c, 3 * SECOND);
    return c;
}

static void finish(struct cluster *c)
{
    cluster_run(c, 8 * SECOND);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static uint64_t birth_of_origin(const struct sim_member *m)
{
    return disk_find(&m->disk, ORIGIN_NAME)->birth;
}

static uint64_t mark_on_disk(const struct sim_member *m)
{
    uint8_t contents[HIGH_WATER_SIZE];
    file_read(disk_find(&m->disk, "high-water"), 0, contents, sizeof contents);
    return load_u64(contents + 32);
}

static void a_member_whose_log_lost_its_end_recovers_from_its_peers(void **state)
{
    (void)state;
    for (int removes = 0; removes < 2; removes++) {
        struct cluster *c = running(1, 3);
        struct sim_member *m = machine_of(c, 0);
        put(c);
        uint64_t lsn = journal_high_water(m->replica->journal);
        cluster_run(c, 2 * SECOND);
        cluster_crash(c, 1, false);
        m->lost = true;
        lost_tail_cut(m, lsn, removes != 0);
        cluster_restart(c, 0);
        assert_int_not_equal(m->identity.log, 0);
        cluster_run(c, 5 * SECOND);
        assert_false(cluster_votes(c, 0));
        cluster_restart(c, 1);
        cluster_run(c, 5 * SECOND);
        assert_true(cluster_votes(c, 0));
        put(c);
        finish(c);
    }
}

static void the_mark_follows_a_log_that_is_never_idle(void **state)
{
    (void)state;
    struct cluster *c = running(2, 1);
    struct sim_member *m = machine_of(c, 0);
    for (int round = 0; round < 5; round++) {
        uint64_t lsn = journal_high_water(m->replica->journal);
        for (int i = 0; i < 12; i++) {
            put(c);
            cluster_run(c, SECOND / 10);
        }
        assert_in_range(mark_on_disk(m), lsn, journal_high_water(m->replica->journal));
    }
    finish(c);
}

static void a_stop_writes_both_files(void **state)
{
    (void)state;
    struct cluster *c = running(3, 1);
    struct sim_member *m = machine_of(c, 0);
    uint64_t birth = birth_of_origin(m);
    put(c);
    uint64_t lsn = journal_high_water(m->replica->journal);
    assert_true(mark_on_disk(m) < lsn);
    member_stop(m);
    while (m->state == MEMBER_DRAINING)
        cluster_run(c, MILLISECOND / 100);
    assert_int_equal(mark_on_disk(m), lsn);
    assert_int_not_equal(birth_of_origin(m), birth);
    cluster_restart(c, 0);
    assert_int_equal(m->replica->origin->expected, lsn);
    finish(c);
}

static void origin_is_renewed_once_a_minute_while_the_log_grows(void **state)
{
    (void)state;
    struct cluster *c = running(4, 1);
    struct sim_member *m = machine_of(c, 0);
    uint64_t birth = birth_of_origin(m);
    cluster_run(c, 50 * SECOND);
    assert_int_equal(birth_of_origin(m), birth);
    cluster_run(c, 10 * SECOND);
    assert_int_not_equal(birth_of_origin(m), birth);
    birth = birth_of_origin(m);
    cluster_run(c, 130 * SECOND);
    assert_int_equal(birth_of_origin(m), birth);
    finish(c);
}

static void a_power_cut_during_a_renewal_looks_like_no_copy_and_no_loss(void **state)
{
    (void)state;
    for (uint64_t step = 0; step < 100; step++) {
        struct cluster *c = running(step, 1);
        struct sim_member *m = machine_of(c, 0);
        put(c);
        member_stop(m);
        for (uint64_t jobs = step % 14; jobs > 0 && m->state == MEMBER_DRAINING; jobs--) {
            const struct list *queue = &m->queues[DISK_QUEUE_BULK];
            if (!list_empty(queue))
                cluster_run(c, container_of(queue->next, struct disk_job, link)->took_ns);
        }
        member_die(m, DEATH_POWER);
        cluster_restart(c, 0);
        assert_false(m->replica->origin->copied);
        finish(c);
    }
}

static void an_unconfirmed_copy_keeps_its_origin_at_a_stop(void **state)
{
    (void)state;
    struct cluster *c = running(5, 3);
    struct sim_member *m = machine_of(c, 0);
    cluster_crash(c, 2, false);
    cluster_crash(c, 0, false);
    cluster_keep_disk(c, 0);
    cluster_restore_files(c, 0, false);
    uint64_t birth = birth_of_origin(m);
    cluster_run(c, 70 * SECOND);
    member_stop(m);
    cluster_run(c, 10 * SECOND);
    assert_int_equal(birth_of_origin(m), birth);
    cluster_free(c);
}

static void tear_the_mark(struct sim_member *m)
{
    *file_byte(&m->disk, disk_find(&m->disk, "high-water"), 35) ^= 1;
}

static void copy_the_files(struct sim_member *m)
{
    disk_renew_files(&m->disk);
}

/* As a start of an earlier release does. */
static void replace_origin(struct sim_member *m)
{
    struct disk_file *file = disk_find(&m->disk, ORIGIN_NAME);
    uint8_t *contents = file_byte(&m->disk, file, 0);
    file->birth = ++m->disk.births;
    store_u64(contents + 16, file->birth);
    store_u32(contents + 24, crc32c(0, bytes_of(contents, 24)));
}

static void a_torn_copied_or_outdated_mark_proves_nothing(void **state)
{
    (void)state;
    void (*const changes[])(struct sim_member *) = {tear_the_mark, copy_the_files, replace_origin};
    for (size_t i = 0; i < COUNT_OF(changes); i++) {
        struct cluster *c = running(6, 3);
        struct sim_member *m = machine_of(c, 0);
        m->lost = true;
        lost_tail_cut(m, mark_on_disk(m), false);
        changes[i](m);
        cluster_restart(c, 0);
        assert_int_equal(m->identity.log, 0);
        assert_int_equal(m->replica->origin->copied, changes[i] == copy_the_files);
        cluster_free(c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_whose_log_lost_its_end_recovers_from_its_peers),
        cmocka_unit_test(the_mark_follows_a_log_that_is_never_idle),
        cmocka_unit_test(a_stop_writes_both_files),
        cmocka_unit_test(origin_is_renewed_once_a_minute_while_the_log_grows),
        cmocka_unit_test(a_power_cut_during_a_renewal_looks_like_no_copy_and_no_loss),
        cmocka_unit_test(an_unconfirmed_copy_keeps_its_origin_at_a_stop),
        cmocka_unit_test(a_torn_copied_or_outdated_mark_proves_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
