/* Edge cases of an archiver's feed. The simulator and archive_feed_test cover the rest. */
#include "replica/feed.h"
#include "replica/support_cluster.h"
#include "test.h"

struct answer {
    enum status status; /* BUSY until it has arrived */
    uint64_t file_size;
    uint64_t data_size; /* or that of the entries */
};

static void on_done(void *owner, enum status status, const struct feed_piece *piece)
{
    struct answer *answer = owner;
    *answer = (struct answer){status, piece != NULL ? piece->size : 0,
                              piece != NULL ? piece->data.size : 0};
    for (uint32_t i = 0; piece != NULL && i < piece->count; i++)
        answer->data_size += blob_bytes(piece->entries[i].entry).size;
}

static struct cluster *begin(void)
{
    struct cluster *c = cluster_new(1, 3);
    assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
    cluster_put(c, 0);
    cluster_run(c, SECOND);
    return c;
}

static void request_base(struct cluster *c, struct feed *feed, uint64_t min_slot,
                         struct answer *answer)
{
    answer->status = STATUS_BUSY;
    assert_int_equal(replica_feed_base(feed, min_slot), STATUS_OK);
    for (int i = 0; i < 60 && answer->status == STATUS_BUSY; i++)
        cluster_run(c, SECOND);
}

static void a_snapshot_of_a_future_slot_times_out(void **state)
{
    (void)state;
    struct cluster *c = begin();
    struct answer answer;
    struct feed *feed = replica_feed_open(cluster_replica(c, 0), &answer, on_done);
    request_base(c, feed, cluster_slot(c, 0) + 1000, &answer);
    assert_int_equal(answer.status, STATUS_TIMEOUT);
    replica_feed_close(feed);
    cluster_free(c);
}

static void a_request_after_the_last_piece_gets_no_data(void **state)
{
    (void)state;
    struct cluster *c = begin();
    struct answer answer;
    struct feed *feed = replica_feed_open(cluster_replica(c, 0), &answer, on_done);
    uint64_t received = 0;
    do {
        request_base(c, feed, 1, &answer);
        assert_int_equal(answer.status, STATUS_OK);
        received += answer.data_size;
    } while (answer.data_size > 0);
    assert_true(received > 0);
    assert_int_equal(received, answer.file_size);
    replica_feed_close(feed);
    cluster_free(c);
}

static void a_piece_of_the_log_stays_within_its_size_limit(void **state)
{
    (void)state;
    struct cluster *c = begin();
    struct answer answer = {0};
    struct feed *feed = replica_feed_open(cluster_replica(c, 0), &answer, on_done);
    cluster_set_value_size(c, 40000);
    for (int i = 0; i < 100; i++) {
        cluster_put(c, 0);
        cluster_run(c, SECOND / 10);
    }
    assert_int_equal(replica_feed_follow(feed, 1, 0, 0), STATUS_OK);
    cluster_run(c, SECOND);
    assert_in_range(answer.data_size, 1000000, 1U << 20);
    replica_feed_close(feed);
    cluster_free(c);
}

static void a_damaged_snapshot_is_not_sent(void **state)
{
    (void)state;
    struct cluster *c = begin();
    struct answer answer;
    for (int round = 0; round < 3; round++) {
        struct feed *feed = replica_feed_open(cluster_replica(c, 0), &answer, on_done);
        if (round < 2)
            cluster_put(c, 0);
        else
            assert_true(cluster_damage_snapshot(c, 0)); /* which needs two snapshots */
        cluster_run(c, SECOND);
        request_base(c, feed, cluster_slot(c, 0), &answer);
        assert_int_equal(answer.status, round < 2 ? STATUS_OK : STATUS_IO);
        replica_feed_close(feed);
    }
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_snapshot_of_a_future_slot_times_out),
        cmocka_unit_test(a_request_after_the_last_piece_gets_no_data),
        cmocka_unit_test(a_piece_of_the_log_stays_within_its_size_limit),
        cmocka_unit_test(a_damaged_snapshot_is_not_sent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
