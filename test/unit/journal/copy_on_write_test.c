/* The log on a full disk that also refuses overwrites. */
#include "support_host.h"
#include "test.h"

static struct host host;

static void append_durably(uint32_t count)
{
    host_append(&host, count);
    journal_flush(host.journal);
    fake_drain(&host.disk);
    assert_int_equal(host.durable, host.appended);
}

/* The refused batch is written again later; a power cut before that loses nothing durable. */
static void a_full_copy_on_write_disk_makes_the_log_wait(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 40; seed++) {
        host_init(&host, seed);
        assert_int_equal(host_open(&host), STATUS_OK);
        append_durably(1);
        assert_true(fake_size(&host.disk, "log/0000000000000002.log") > 0);
        host.disk.files.copy_on_write = host.disk.files.faults.full = true;
        host_append(&host, 1);
        journal_flush(host.journal);
        fake_drain(&host.disk);
        journal_retry(host.journal);
        fake_drain(&host.disk);
        assert_int_equal(host.durable, 1);
        assert_true(journal_full(host.journal) && journal_low_on_space(host.journal));
        assert_int_equal(fake_size(&host.disk, "log/0000000000000002.log"), -1);
        host.disk.files.faults.full = false;
        if (seed % 2 == 0) {
            fake_crash(&host.disk);
            assert_int_equal(host_open(&host), STATUS_OK);
            assert_true(host.replayed >= 1);
        }
        for (int i = 0; i < 2; i++) { /* the batch, then the spare */
            journal_retry(host.journal);
            journal_retry(host.journal); /* must not submit the job a second time */
            fake_drain(&host.disk);
        }
        assert_false(journal_full(host.journal));
        for (uint32_t i = 0; i < 30; i++)
            append_durably(2);
        host_close(&host);
        assert_int_equal(host_open(&host), STATUS_OK);
        assert_int_equal(host.replayed, host.durable);
        assert_false(host.foreign);
        assert_int_equal(host.failures, 0);
        host_close(&host);
        host_release(&host);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_copy_on_write_disk_makes_the_log_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
