/* What a member does and logs when a peer or an operator does something that should not happen. */
#include "consensus/multipaxos/multipaxos.h"
#include "replica/loop/loop.h"
#include "replica/membership/membership.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <string.h>

static const char *awaited;
static uint32_t logged;

static void count_line(struct world *world, enum log_level level, const char *message,
                       const char *fields)
{
    (void)world;
    (void)level;
    (void)fields;
    logged += strstr(message, awaited) != NULL;
}

/* Returns a follower that has applied a write. Its log lines with this text are counted. */
static struct replica *begin(struct cluster **ret_cluster, const char *text)
{
    static struct world_ops ops;
    struct cluster *c = *ret_cluster = cluster_new(1, 3);
    int leader = cluster_run_until_leader(c, 10 * SECOND);
    assert_true(leader >= 0);
    cluster_put(c, (uint32_t)leader);
    cluster_run(c, SECOND);
    struct replica *r = cluster_replica(c, (uint32_t)(leader + 1) % 3);
    ops = *r->world->ops;
    ops.log = count_line;
    r->world->ops = &ops;
    awaited = text;
    logged = 0;
    return r;
}

static void a_member_stops_if_the_leader_contradicts_a_committed_entry(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "committed different entries");
    uint8_t buffer[HEADER_SIZE_MAX];
    struct multipaxos_message accept = {MESSAGE_ACCEPT, .ballot = r->ballot,
                                        .slot = machine_slot(r->machine)};
    struct input input = {INPUT_MESSAGE, .from = r->leader,
                          .header = header_encode(&multipaxos_messages, &accept, buffer),
                          .entry = blob_copy(r->mem, bytes_text("other"))};
    cluster_allow_fork(c);
    replica_step(r, input);
    replica_step(r, input);
    blob_drop(input.entry);
    assert_int_equal(logged, 1);
    assert_int_equal(replica_serving(r), STATUS_CORRUPT);
    cluster_free(c);
}

static void a_message_of_a_newer_release_is_ignored_with_one_warning(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "upgrade this member");
    for (int i = 0; i < 3; i++)
        dispatch_message(r, r->leader, bytes_text("\xfe"), NULL);
    assert_int_equal(logged, 1);
    assert_int_equal(replica_serving(r), STATUS_OK);
    cluster_free(c);
}

static void an_unknown_member_is_reported_only_if_it_keeps_connecting(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "an unknown member of this cluster keeps connecting");
    uint32_t calls = 0;
    for (; calls < 300 && logged == 0; calls++) {
        discovery_on_caller(r, 9);
        cluster_run(c, SECOND / 2);
    }
    assert_int_equal(logged, 1);
    assert_true(calls > 2);
    assert_int_equal(replica_serving(r), STATUS_OK);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static void the_rank_of_an_unknown_member_cannot_be_changed(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "");
    char line[256];
    struct text why = text_of(line, sizeof line);
    struct request request;
    struct replica_change change = {.engine = "", .quorums = "", .member = 999, .rank = 1};
    request_init(&request, NULL);
    assert_false(replica_change(r, &request, &change, &why));
    assert_string_equal(line, "there is no such member");
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_stops_if_the_leader_contradicts_a_committed_entry),
        cmocka_unit_test(a_message_of_a_newer_release_is_ignored_with_one_warning),
        cmocka_unit_test(an_unknown_member_is_reported_only_if_it_keeps_connecting),
        cmocka_unit_test(the_rank_of_an_unknown_member_cannot_be_changed),
    };
    cluster_use_engine(&engine_multipaxos);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
