/* All members lose power while they store a value that contains log records, with every engine. */
#include "journal/format.h"
#include "replica/loop/loop.h"
#include "replica/support_cluster.h"
#include "sim/disk_file.h"
#include "sim/internal.h"
#include "test.h"

#include <string.h>

#define MEMBERS 3

/* Each segment has its own checksum seed, so this adds the first record header of every segment on
 * the disk, at every alignment. */
static void add_records(const struct sim_disk *disk, struct buffer *value)
{
    for (const struct disk_name *name = disk->names; name < disk->names + disk->names_count;
         name++) {
        if (name->live == NULL || strstr(name->name, ".log") == NULL)
            continue;
        uint8_t header[RECORD_HEADER_SIZE + 1] = {0};
        file_read(name->live, DISK_PAGE, header, RECORD_HEADER_SIZE);
        for (uint32_t i = 0; i < RECORD_ALIGNMENT; i++)
            buffer_append(value, bytes_of(header, sizeof header));
    }
}

/* The pending log write reaches the disk without its third sector. */
static void tear_write(struct sim_member *m)
{
    static const uint8_t zeros[DISK_SECTOR];
    struct list *queue = &m->queues[DISK_QUEUE_LOG];
    assert_false(list_empty(queue));
    struct disk_job *job = container_of(queue->next, struct disk_job, link);
    assert_int_equal(job->op, DISK_WRITE);
    assert_int_equal(disk_begin(&m->disk, job), STATUS_OK);
    struct disk_file *file = m->disk.handles[job->file];
    file_write(&m->disk, file, job->offset + 2 * sizeof zeros, bytes_of(zeros, sizeof zeros), true);
    file_sync(&m->disk, file);
    list_init(queue); /* or the crash could complete the write */
}

static void never_answered(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    (void)status;
    (void)result;
    fail();
}

static void no_member_gives_up_its_log(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(7, MEMBERS);
    struct sim *sim = container_of(cluster_replica(c, 0)->world, struct sim_member, world)->sim;
    cluster_run(c, 5 * SECONDS);
    cluster_put(c, 0);
    cluster_run(c, 3 * SECONDS);

    uint8_t storage[32 * DISK_SECTOR];
    struct buffer value = buffer_over(storage, sizeof storage);
    for (uint32_t i = 0; i < 2 * MEMBERS; i++) /* twice, because the tear destroys some */
        add_records(&sim->members[i % MEMBERS].disk, &value);
    assert_false(value.failed);
    struct command put = {.kind = COMMAND_PUT};
    put.put.key = bytes_text("log");
    put.put.value = buffer_bytes(&value);
    struct request request = {.done = never_answered};
    for (uint32_t i = 0; i < MEMBERS; i++)
        cluster_hold_log(c, i, true);
    cluster_submit(c, 0, &request, &put);
    cluster_run(c, 20 * MS);
    for (uint32_t i = 0; i < MEMBERS; i++) {
        /* Under Mencius, the owner of a slot sends the value only once it is on its disk. */
        if (i == 0 || sim->options.engine != engine_mencius.id)
            tear_write(&sim->members[i]);
        cluster_crash(c, i, true);
        cluster_hold_log(c, i, false);
    }

    for (uint32_t i = 0; i < MEMBERS; i++)
        cluster_restart(c, i);
    cluster_run(c, 5 * SECONDS);
    cluster_put(c, 0);
    cluster_run(c, 3 * SECONDS);
    assert_null(cluster_violation(c));
    assert_int_equal(cluster_acknowledged(c), 2);
    cluster_free(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {cmocka_unit_test(no_member_gives_up_its_log)};
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
