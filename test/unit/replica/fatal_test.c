/* What a member does at a fatal error, and before its process ends. */
#include "consensus/multipaxos/multipaxos.h"
#include "replica/catchup/download.h"
#include "replica/loop/loop.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/state.h"
#include "replica/storage/storage.h"
#include "replica/support_probe.h"
#include "test.h"

#include <string.h>

static void ignore_fatal(void *owner, const char *what)
{
    (void)owner;
    (void)what;
}

/* The simulator kills a member at its first failure. A process finishes its loop iteration. */
static struct replica *begin(struct cluster **ret_cluster, const char *text)
{
    struct replica *r = probe_follower(ret_cluster, text);
    r->config.on_fatal = ignore_fatal;
    cluster_allow_fork(*ret_cluster);
    return r;
}

static void a_failed_member_reports_its_first_failure_and_then_does_nothing(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "recover from another member, or restore a backup");
    struct engine_status before = replica_engine(r);
    r->config.alone = true;
    metadata_lose(r);
    metadata_lose(r);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(replica_serving(r), STATUS_STOPPED);
    replica_step(r, (struct input){INPUT_MESSAGE, .from = r->leader, .header = bytes_text("\xff")});
    assert_int_equal(replica_engine(r).counters.dropped, before.counters.dropped);
    assert_int_equal(snapshots_load_piece(&(struct load){.replica = r}, bytes_text("x")),
                     STATUS_STOPPED);
    replica_diverge(r, 1);
    assert_false(r->diverged);
    probe = (struct probe){.text = ""};
    struct load load = {.replica = r};
    snapshots_load_begin(&load, 1);
    r->download->complete = true;
    install_on_loaded(&load, STATUS_IO, &(struct snapshot_info){.slot = 1});
    removal_on_refused(r, r->leader);
    assert_int_equal(probe.logged, 0);
    cluster_free(c);
}

static void receive(struct replica *r, struct multipaxos_message message, struct blob *entry)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    message.ballot = r->ballot;
    replica_step(r, (struct input){INPUT_MESSAGE, .from = r->leader,
                                   .header = header_encode(&multipaxos_messages, &message, buffer),
                                   .entry = entry});
}

static struct blob *sealed_entry(struct replica *r)
{
    struct blob *entry = blob_copy(r->mem, bytes_text("entry"));
    blob_seal(entry);
    return entry;
}

static void an_entry_that_is_damaged_in_memory_is_not_written(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "in memory does not match its checksum");
    struct blob *entry = sealed_entry(r);
    uint64_t last = journal_last(r->journal);
    entry->data[0] ^= 1;
    receive(r, (struct multipaxos_message){MESSAGE_ACCEPT, .slot = machine_slot(r->machine) + 1},
            entry);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(journal_last(r->journal), last);
    cluster_free(c);
}

static void an_entry_that_is_damaged_in_memory_is_not_applied(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "in memory does not match its checksum");
    struct blob *entry = sealed_entry(r);
    uint64_t slot = machine_slot(r->machine) + 1;
    receive(r, (struct multipaxos_message){MESSAGE_ACCEPT, .slot = slot}, entry);
    entry->data[0] ^= 1;
    receive(r, (struct multipaxos_message){MESSAGE_COMMIT, .delivered_upto = slot}, NULL);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(machine_slot(r->machine), slot - 1);
    cluster_free(c);
}

static void an_entry_that_is_damaged_in_memory_is_not_sent(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "in memory does not match its checksum");
    struct blob *entry = sealed_entry(r);
    replica_send(r, r->leader, &(struct message){.kind = MESSAGE_LOG}, entry);
    entry->data[0] ^= 1;
    replica_send(r, r->leader, &(struct message){.kind = MESSAGE_LOG}, entry);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(probe.sent[MESSAGE_LOG], 1);
    cluster_free(c);
}

static void a_member_stops_before_a_configuration_that_it_does_not_support(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "use a newer one");
    struct era *next = (struct era *)machine_era(r->machine);
    next->number++;
    next->cluster_version = CLUSTER_VERSION_LATEST + 1;
    configuration_switch(r, true);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(r->era.number, next->number - 1);
    cluster_free(c);
}

static void a_member_stops_at_an_entry_of_a_newer_cluster_version(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, version_too_old);
    ((struct era *)machine_era(r->machine))->cluster_version = CLUSTER_VERSION_LATEST + 1;
    replica_step(r, (struct input){INPUT_CHOSEN, .slot = machine_slot(r->machine) + 1});
    assert_int_equal(probe.logged, 1);
    assert_int_equal(replica_serving(r), STATUS_STOPPED);
    cluster_free(c);
}

static void a_new_single_member_stops_if_a_later_member_of_its_cluster_connects(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, discovery_lost_cluster);
    r->era.configuration.members[0].node = r->self;
    r->era.configuration.count = 1;
    r->metadata->vote.status = VOTER_NEW;
    discovery_on_caller(r, 9);
    r->config.seeds_count = 1;
    discovery_tick(r, replica_now(r));
    assert_int_equal(replica_serving(r), STATUS_OK); /* the record is not durable yet */
    r->metadata->lsn = journal_durable(r->journal);
    discovery_tick(r, replica_now(r));
    assert_int_equal(probe.logged, 1);
    assert_int_equal(replica_serving(r), STATUS_STOPPED);
    cluster_free(c);
}

static void count_reopen(void *owner)
{
    ++*(uint32_t *)owner;
}

static void a_member_reopens_if_it_has_freed_its_state_and_cannot_load_the_new_one(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = begin(&c, "restarting from this member's own data");
    uint32_t reopened = 0;
    struct load load = {.replica = r};
    r->config.owner = &reopened;
    r->config.on_reopen = count_reopen;
    r->installing = true;
    snapshots_load_begin(&load, 1);
    r->download->complete = true;
    install_on_loaded(&load, STATUS_IO, &(struct snapshot_info){.slot = 1});
    assert_int_equal(reopened, 1);
    assert_int_equal(probe.logged, 1);
    assert_int_equal(replica_serving(r), STATUS_STOPPED);
    cluster_free(c);
}

static void a_member_does_not_start_without_the_engine_of_its_cluster(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    ((struct era *)machine_era(r->machine))->engine = 99;
    snapshots_demand(r);
    cluster_run(c, SECOND);
    cluster_install(c, r->self - 1U, 0);
    assert_non_null(cluster_violation(c));
    assert_non_null(strstr(cluster_violation(c), "lacks the cluster's consensus engine"));
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failed_member_reports_its_first_failure_and_then_does_nothing),
        cmocka_unit_test(an_entry_that_is_damaged_in_memory_is_not_written),
        cmocka_unit_test(an_entry_that_is_damaged_in_memory_is_not_applied),
        cmocka_unit_test(an_entry_that_is_damaged_in_memory_is_not_sent),
        cmocka_unit_test(a_member_stops_before_a_configuration_that_it_does_not_support),
        cmocka_unit_test(a_member_stops_at_an_entry_of_a_newer_cluster_version),
        cmocka_unit_test(a_new_single_member_stops_if_a_later_member_of_its_cluster_connects),
        cmocka_unit_test(a_member_reopens_if_it_has_freed_its_state_and_cannot_load_the_new_one),
        cmocka_unit_test(a_member_does_not_start_without_the_engine_of_its_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
