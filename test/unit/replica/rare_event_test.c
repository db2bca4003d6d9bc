/* What a member does and logs when a peer or an operator does something that should not happen. */
#include "consensus/multipaxos/multipaxos.h"
#include "replica/loop/loop.h"
#include "replica/membership/membership.h"
#include "replica/recovery/state.h"
#include "replica/storage/storage.h"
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

struct call {
    struct request request;
    bool finished;
    enum refusal refusal;
};

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    assert_int_equal(status, STATUS_OK);
    call->finished = true;
    call->refusal = result != NULL ? result->refusal : REFUSAL_NONE;
}

static struct request *request_of(struct call *call)
{
    *call = (struct call){0};
    request_init(&call->request, on_done);
    return &call->request;
}

static enum refusal add_learner(struct cluster *c, struct replica *r, const char *url)
{
    struct call call;
    struct bytes urls[] = {bytes_text(url)};
    struct member_change change = {MEMBER_ADD_LEARNER, .peer_urls = urls, .peer_urls_count = 1};
    replica_change_member(r, request_of(&call), &change);
    cluster_run(c, 2 * SECOND);
    assert_true(call.finished);
    return call.refusal;
}

static void a_url_with_a_zone_is_refused_while_an_old_member_cannot_dial_it(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "refused a peer URL with an IPv6 zone");
    cluster_install(c, r->self % 3, 3);
    cluster_run(c, 5 * SECOND);
    assert_int_equal(add_learner(c, r, "http://[fe80::1%25eth0]:2380"), REFUSAL_OLD_MEMBERS);
    assert_int_equal(logged, 1);
    cluster_free(c);
}

static void a_full_configuration_takes_no_more_members(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "");
    struct call call;
    struct bytes url = bytes_text("http://one-more:2380");
    struct member_change change = {MEMBER_ADD, .peer_urls = &url, .peer_urls_count = 1};
    /* The simulator has fewer machines than that. */
    struct configuration *members = &((struct era *)machine_era(r->machine))->configuration;
    uint32_t count = members->count;
    for (; members->count < MEMBERS_MAX - 1; members->count++)
        members->members[members->count] = members->members[0];
    replica_change_member(r, request_of(&call), &change);
    members->count = count;
    cluster_run(c, SECOND);
    assert_int_equal(call.refusal, REFUSAL_MEMBER_TOO_MANY);
    cluster_free(c);
}

static void commit_waits_end_in_the_order_of_their_times(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "");
    struct call late;
    struct call early;
    uint64_t now_ms = r->world->ops->wall_ms(r->world);
    assert_false(replica_commit_wait(r, request_of(&late), now_ms + 3600000));
    assert_true(replica_commit_wait(r, request_of(&late), now_ms + 2000));
    assert_true(replica_commit_wait(r, request_of(&early), now_ms + 100));
    cluster_run(c, SECOND);
    assert_true(early.finished && !late.finished);
    cluster_run(c, 2 * SECOND);
    assert_true(late.finished);
    cluster_free(c);
}

static void malformed_reports_and_summaries_of_a_peer_are_ignored(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "");
    int peer = members_index(r, r->leader);
    static const uint8_t large[REPORT_SIZE_MAX + 1];
    struct message message = {.incarnation = UINT64_MAX, .inner = bytes_of(large, sizeof large)};
    status_on_report(r, peer, &message);
    assert_int_not_equal(r->loop->contacts[peer].known.incarnation, UINT64_MAX);
    struct blob *truncated = blob_copy(r->mem, bytes_text("x"));
    history_compare(r, peer, &message, truncated);
    blob_drop(truncated);
    assert_int_not_equal(r->handshakes->histories[peer].incarnation, UINT64_MAX);
    cluster_free(c);
}

static void a_snapshot_of_another_slot_than_announced_is_refused(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "");
    struct buffer saved;
    buffer_init(&saved, r->mem, 1U << 20);
    struct machine_saver *saver = machine_save(r->machine);
    while (machine_save_next(saver, &saved))
        continue;
    machine_save_end(saver);
    struct load load = {.replica = r};
    uint64_t slot = machine_slot(r->machine);
    snapshots_load_begin(&load, slot);
    assert_int_equal(snapshots_load_piece(&load, buffer_bytes(&saved)), STATUS_OK);
    assert_int_equal(snapshots_load_end(&load, slot + 1), STATUS_INVALID);
    assert_int_equal(snapshots_load_end(&load, slot), STATUS_OK);
    cluster_free(c);
}

static void ignore_fatal(void *owner, const char *what)
{
    (void)owner;
    (void)what;
}

/* The simulator kills a member at its first failure. A process finishes its loop iteration. */
static void a_failed_member_reports_its_first_failure_and_then_does_nothing(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "recover from another member, or restore a backup");
    struct engine_status before = replica_engine(r);
    r->config.on_fatal = ignore_fatal;
    r->config.alone = true;
    metadata_lose(r);
    metadata_lose(r);
    assert_int_equal(logged, 1);
    assert_int_equal(replica_serving(r), STATUS_STOPPED);
    replica_step(r, (struct input){INPUT_MESSAGE, .from = r->leader, .header = bytes_text("\xff")});
    assert_int_equal(replica_engine(r).counters.dropped, before.counters.dropped);
    assert_int_equal(snapshots_load_piece(&(struct load){.replica = r}, bytes_text("x")),
                     STATUS_STOPPED);
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_stops_if_the_leader_contradicts_a_committed_entry),
        cmocka_unit_test(a_message_of_a_newer_release_is_ignored_with_one_warning),
        cmocka_unit_test(an_unknown_member_is_reported_only_if_it_keeps_connecting),
        cmocka_unit_test(the_rank_of_an_unknown_member_cannot_be_changed),
        cmocka_unit_test(a_url_with_a_zone_is_refused_while_an_old_member_cannot_dial_it),
        cmocka_unit_test(a_full_configuration_takes_no_more_members),
        cmocka_unit_test(commit_waits_end_in_the_order_of_their_times),
        cmocka_unit_test(malformed_reports_and_summaries_of_a_peer_are_ignored),
        cmocka_unit_test(a_snapshot_of_another_slot_than_announced_is_refused),
        cmocka_unit_test(a_failed_member_reports_its_first_failure_and_then_does_nothing),
    };
    cluster_use_engine(&engine_multipaxos);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
