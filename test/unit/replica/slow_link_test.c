/* Catching up over links that are slow, pause or break, with every engine. */
#include "replica/catchup/catchup.h"
#include "replica/catchup/download.h"
#include "replica/loop/loop.h"
#include "replica/proposals/proposals.h"
#include "replica/storage/storage.h"
#include "replica/support_cluster.h"
#include "service/kv/local/internal.h"
#include "sim/disk_file.h"
#include "sim/internal.h"
#include "test.h"

#include <string.h>

#define LARGE_VALUE 50000 /* at most; a slow link needs several election timeouts for it */
#define SLOW 10000        /* bytes a second */
#define CHUNK_A_SECOND 65536

struct scene {
    struct cluster *c;
    struct sim *sim;
    uint32_t leader;
    uint32_t lags;
    uint32_t third;
};

static struct scene begin(uint64_t snapshot_slots)
{
    struct scene s = {.c = cluster_new_with(9, 3, snapshot_slots, 0)};
    assert_true(cluster_run_until_leader(s.c, 20 * SECONDS) >= 0);
    cluster_run(s.c, 3 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
    s.lags = (s.leader + 1) % 3;
    s.third = (s.leader + 2) % 3;
    s.sim = container_of(cluster_replica(s.c, 0)->world, struct sim_member, world)->sim;
    return s;
}

static void finish(struct scene *s)
{
    assert_null(cluster_violation(s->c));
    cluster_free(s->c);
}

static void throttle(struct scene *s, uint32_t machines, uint64_t bandwidth)
{
    s->sim->options.safety_ns = TIME_NEVER; /* the limit applies to all messages */
    s->sim->options.slow_links = machines;
    s->sim->options.bandwidth = bandwidth;
}

static void put(struct scene *s, uint32_t via, uint32_t count, uint32_t size_max)
{
    cluster_set_value_size(s->c, size_max);
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(s->c, via);
        assert_true(cluster_run_until_quiet(s->c, 60 * SECONDS));
    }
}

static uint64_t bytes_to(const struct scene *s, uint32_t member)
{
    uint64_t bytes = 0;
    for (uint32_t from = 0; from < 3; from++)
        bytes += s->sim->links[from][member].bytes_sent;
    return bytes;
}

static void catch_up(struct scene *s, uint64_t slot, uint64_t seconds)
{
    for (uint64_t i = 0; i < 10 * seconds && cluster_slot(s->c, s->lags) < slot; i++)
        cluster_run(s->c, SECONDS / 10);
    assert_in_range(cluster_slot(s->c, s->lags), slot, UINT64_MAX);
}

/* --- Entries --------------------------------------------------------------------------------- */

/* Returns how many bytes the lagging member has missed. */
static uint64_t miss_large_entries(struct scene *s)
{
    cluster_crash(s->c, s->lags, false);
    cluster_run(s->c, 3 * SECONDS);
    uint64_t before = bytes_to(s, s->third);
    put(s, s->leader, 8, LARGE_VALUE);
    return bytes_to(s, s->third) - before;
}

static void missed_large_entries_cross_a_slow_link_once(void **state)
{
    (void)state;
    struct scene s = begin(0);
    uint64_t missed = miss_large_entries(&s);
    uint64_t before = bytes_to(&s, s.lags);
    throttle(&s, 1U << s.lags, SLOW);
    cluster_restart(s.c, s.lags);
    catch_up(&s, cluster_slot(s.c, s.leader), 60);
    assert_in_range(bytes_to(&s, s.lags) - before, missed / 2, missed * 3 / 2);
    finish(&s);
}

/* What the lagging member sends or is sent in this time arrives just after it. */
static void hold_messages(struct scene *s, uint64_t ns)
{
    for (uint32_t peer = 0; peer < 3; peer++) {
        network_clog(s->sim, peer, s->lags, s->sim->now + ns);
        network_clog(s->sim, s->lags, peer, s->sim->now + ns);
    }
    cluster_run(s->c, ns - 1);
}

/* The links deliver only every 1.5 s, so every answer arrives after its request has timed out. */
static void late_answers_count(void **state)
{
    (void)state;
    struct scene s = begin(0);
    (void)miss_large_entries(&s);
    uint64_t slot = cluster_slot(s.c, s.leader);
    cluster_restart(s.c, s.lags);
    for (uint32_t i = 0; i < 30 && cluster_slot(s.c, s.lags) < slot; i++)
        hold_messages(&s, 1500 * MS);
    assert_true(cluster_slot(s.c, s.lags) >= slot);
    finish(&s);
}

/* The round trip takes 1.6 s, and the question is repeated every second. */
static void a_late_answer_of_the_lessor_counts(void **state)
{
    (void)state;
    struct scene s = begin(0);
    cluster_grant(s.c, s.leader);
    assert_true(cluster_run_until_quiet(s.c, SECONDS));
    const struct lessor *lessor = lessor_of(cluster_replica(s.c, s.lags));
    for (uint32_t i = 0; i < 20 && list_empty(&lessor->asks); i++)
        cluster_touch_lease(s.c, s.lags);
    assert_false(list_empty(&lessor->asks));
    for (uint32_t i = 0; i < 6; i++)
        hold_messages(&s, 800 * MS);
    assert_true(list_empty(&lessor->asks) && list_empty(&lessor->sent));
    finish(&s);
}

/* Mencius and Fast Paxos propose a follower's slow entry a second time, in a new ballot. */
static bool has_one_proposer;

/* Makes four large writes through the leader, and returns the bytes that a follower was sent; or
 * through a follower, and returns the bytes that the leader was sent. */
static uint64_t write_large(bool forwarded, bool all_slow, uint64_t bandwidth)
{
    struct scene s = begin(0);
    uint64_t term = cluster_replica(s.c, s.leader)->loop->term;
    uint64_t before = bytes_to(&s, forwarded ? s.leader : s.lags);
    throttle(&s, all_slow ? 7 : 1U << s.lags, bandwidth);
    s.sim->streams[STREAM_WORKLOAD] = prng_seed(1); /* the same values at every bandwidth */
    cluster_set_value_size(s.c, LARGE_VALUE);
    for (uint32_t i = 0; i < 4; i++) {
        int64_t revision = store_revision(machine_store(cluster_replica(s.c, s.lags)->machine));
        cluster_put(s.c, forwarded ? s.third : s.leader);
        cluster_run(s.c, 20 * SECONDS);
        assert_int_equal(store_revision(machine_store(cluster_replica(s.c, s.lags)->machine)),
                         revision + 1);
    }
    uint64_t bytes = bytes_to(&s, forwarded ? s.leader : s.lags) - before;
    if (has_one_proposer)
        assert_int_equal(cluster_replica(s.c, s.leader)->loop->term, term);
    finish(&s);
    return bytes;
}

static void a_large_write_causes_no_election_and_is_not_repeated(void **state)
{
    (void)state;
    uint64_t once = write_large(false, true, 0);
    assert_in_range(write_large(false, true, SLOW), 1, once * 5 / 4);
    assert_in_range(write_large(false, false, SLOW), 1, once * 5 / 4);
}

static void a_large_forwarded_write_is_not_repeated(void **state)
{
    (void)state;
    uint64_t once = write_large(true, true, 0);
    assert_in_range(write_large(true, true, SLOW), 1, has_one_proposer ? once * 5 / 4 : once * 2);
}

/* Writes at many phases of the heartbeat. Returns the bytes that the leader sent to a follower. */
static uint64_t write_through_proxies(uint64_t bandwidth, uint64_t buffer_ns)
{
    struct scene s = begin(0);
    const struct link *link = &s.sim->links[s.leader][s.lags];
    uint64_t before = link->bytes_sent;
    throttle(&s, 7, bandwidth);
    s.sim->options.buffer_ns = buffer_ns;
    s.sim->streams[STREAM_WORKLOAD] = prng_seed(1);
    cluster_set_value_size(s.c, LARGE_VALUE);
    for (uint32_t i = 0; i < 10; i++) {
        uint64_t slot = cluster_slot(s.c, s.lags);
        cluster_put(s.c, s.leader);
        cluster_run(s.c, 12 * SECONDS + 10 * MS);
        assert_true(cluster_slot(s.c, s.lags) > slot);
    }
    uint64_t bytes = link->bytes_sent - before;
    finish(&s);
    return bytes;
}

/* The leader's socket is empty long before the entry has arrived. */
static void a_large_write_in_the_buffer_of_a_proxy_is_not_repeated(void **state)
{
    (void)state;
    uint64_t once = write_through_proxies(0, 0);
    assert_in_range(write_through_proxies(SLOW, 2 * SECONDS), 1, once * 21 / 20);
    assert_in_range(write_through_proxies(SLOW, 60 * SECONDS), 1, once * 21 / 20);
}

static void a_large_write_that_is_lost_behind_another_is_resent(void **state)
{
    (void)state;
    struct scene s = begin(0);
    const struct store *store = machine_store(cluster_replica(s.c, s.leader)->machine);
    int64_t revision = store_revision(store);
    throttle(&s, 7, SLOW);
    s.sim->options.buffer_ns = 60 * SECONDS;
    cluster_set_value_size(s.c, LARGE_VALUE);
    for (uint32_t i = 0; i < 4; i++) {
        cluster_put(s.c, s.leader);
        cluster_run(s.c, 300 * MS);
        s.sim->links[s.leader][s.lags].cut = s.sim->links[s.leader][s.third].cut = true;
        cluster_put(s.c, s.leader);
        cluster_run(s.c, 50 * MS);
        s.sim->links[s.leader][s.lags].cut = s.sim->links[s.leader][s.third].cut = false;
        cluster_run(s.c, 30 * SECONDS);
        assert_int_equal(store_revision(store), revision += 2);
    }
    finish(&s);
}

/* Other traffic keeps the links between the leader and the lagging member busy. */
static void run_with_busy_links(struct scene *s, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += 10 * MS) {
        s->sim->links[s->leader][s->lags].busy_until = s->sim->now + 20 * MS;
        s->sim->links[s->lags][s->leader].busy_until = s->sim->now + 20 * MS;
        cluster_run(s->c, 10 * MS);
    }
}

static void lose_a_write_on_a_busy_link(bool forwarded, uint32_t size_max, uint64_t within_ns)
{
    struct scene s = begin(0);
    cluster_crash(s.c, s.third, false);
    cluster_run(s.c, 3 * SECONDS);
    put(&s, s.leader, 3, 0);
    const struct store *store = machine_store(cluster_replica(s.c, s.leader)->machine);
    int64_t revision = store_revision(store);
    uint32_t via = forwarded ? s.lags : s.leader;
    struct link *link = &s.sim->links[via][forwarded ? s.leader : s.lags];
    run_with_busy_links(&s, SECONDS);
    cluster_set_value_size(s.c, size_max);
    link->cut = true;
    cluster_put(s.c, via);
    run_with_busy_links(&s, 50 * MS);
    link->cut = false;
    assert_int_equal(store_revision(store), revision);
    run_with_busy_links(&s, within_ns);
    assert_int_equal(store_revision(store), revision + 1);
    finish(&s);
}

static void a_lost_entry_is_resent_on_a_busy_link(void **state)
{
    (void)state;
    lose_a_write_on_a_busy_link(false, 0, 3 * SECONDS);
    lose_a_write_on_a_busy_link(false, LARGE_VALUE, 8 * SECONDS);
}

static void a_lost_forwarded_write_is_resent_on_a_busy_link(void **state)
{
    (void)state;
    lose_a_write_on_a_busy_link(true, 0, 7 * SECONDS);
    lose_a_write_on_a_busy_link(true, LARGE_VALUE, 15 * SECONDS);
}

static void repeated_requests_do_not_queue_the_same_entries_again(void **state)
{
    (void)state;
    struct scene s = begin(0);
    uint64_t slot = cluster_slot(s.c, s.leader) + 1;
    uint64_t before = bytes_to(&s, s.lags);
    put(&s, s.leader, 6, LARGE_VALUE);
    cluster_run(s.c, SECONDS);
    uint64_t once = bytes_to(&s, s.lags) - before;
    throttle(&s, 1U << s.lags, once / 6);
    for (uint32_t i = 0; i < 5; i++) {
        cluster_ask_log(s.c, s.lags, s.leader, slot);
        cluster_run(s.c, SECONDS);
    }
    assert_in_range(bytes_to(&s, s.lags) - before - once, once / 2, once * 3 / 2);
    finish(&s);
}

/* Entries that need the member's vote would wait behind the answer. */
static void a_round_trip_spent_in_queues_does_not_enlarge_an_answer(void **state)
{
    (void)state;
    struct scene s = begin(0);
    uint64_t slot = cluster_slot(s.c, s.leader) + 1;
    uint64_t before = bytes_to(&s, s.lags);
    while (bytes_to(&s, s.lags) - before < 2000000)
        put(&s, s.leader, 1, LARGE_VALUE);
    for (uint32_t i = 0; i < 200; i++) {
        s.sim->links[s.leader][s.lags].busy_until = s.sim->now + 100 * MS;
        cluster_run(s.c, 10 * MS);
    }
    before = bytes_to(&s, s.lags);
    cluster_ask_log(s.c, s.lags, s.leader, slot);
    cluster_run(s.c, SECONDS);
    assert_in_range(bytes_to(&s, s.lags) - before, 500000, 1600000);
    finish(&s);
}

/* The quorum needs the lagging member, and each answer to it takes two election timeouts. */
static void a_leader_is_elected_during_a_catch_up(void **state)
{
    (void)state;
    struct scene s = begin(0);
    cluster_crash(s.c, s.lags, false);
    put(&s, s.leader, 400, LARGE_VALUE);
    uint64_t slot = cluster_slot(s.c, s.leader);
    cluster_crash(s.c, s.third, false);
    cluster_run(s.c, 5 * SECONDS);
    throttle(&s, 7, 500000);
    cluster_restart(s.c, s.lags);
    const struct replica *source = cluster_replica(s.c, s.leader);
    for (uint32_t i = 0; i < 1000 && !replica_peer(source, (uint16_t)(s.lags + 1)).up; i++)
        cluster_run(s.c, MS);
    fetch_from(cluster_replica(s.c, s.lags), source->self, cluster_slot(s.c, s.lags) + 1);
    cluster_run(s.c, 14 * SECONDS);
    assert_true(cluster_slot(s.c, s.lags) < slot);
    assert_true(cluster_slot(s.c, s.leader) > slot);
    finish(&s);
}

/* The followers have a large entry, but no commit for it, when they lose their leader. Asserts
 * that they commit it, and returns the bytes that they were sent. */
static uint64_t take_over_entry(uint32_t size_max, uint64_t buffer_ns, bool leader_restarts)
{
    struct scene s = begin(0);
    uint64_t slot = cluster_slot(s.c, s.lags);
    s.sim->links[s.lags][s.leader].cut = s.sim->links[s.third][s.leader].cut = true;
    s.sim->streams[STREAM_WORKLOAD] = prng_seed(1);
    cluster_set_value_size(s.c, size_max);
    cluster_put(s.c, s.leader);
    cluster_run(s.c, 50 * MS);
    cluster_crash(s.c, s.leader, false);
    s.sim->links[s.lags][s.leader].cut = s.sim->links[s.third][s.leader].cut = false;
    throttle(&s, 7, SLOW);
    s.sim->options.buffer_ns = buffer_ns;
    cluster_run(s.c, 500 * MS);
    if (leader_restarts)
        cluster_restart(s.c, s.leader);
    cluster_run(s.c, 20 * SECONDS);
    assert_true(cluster_slot(s.c, s.lags) > slot);
    uint64_t bytes = bytes_to(&s, s.lags) + bytes_to(&s, s.third);
    finish(&s);
    return bytes;
}

static void a_takeover_ends_although_an_entry_takes_several_election_timeouts(void **state)
{
    (void)state;
    (void)take_over_entry(LARGE_VALUE, 0, true);
    (void)take_over_entry(LARGE_VALUE, 60 * SECONDS, true);
}

/* A new leader announces itself separately only before an entry of 8 KiB or more. */
static void a_takeover_ends_with_entries_of_a_few_kilobytes(void **state)
{
    (void)state;
    for (uint32_t size_max = 4000; size_max <= 16000; size_max += 2000)
        (void)take_over_entry(size_max, 0, true);
}

static void a_takeover_through_proxies_sends_no_more_copies(void **state)
{
    (void)state;
    uint64_t direct = take_over_entry(LARGE_VALUE, 0, false);
    assert_in_range(take_over_entry(LARGE_VALUE, 60 * SECONDS, false), 1, direct * 11 / 10);
}

/* --- Snapshots ------------------------------------------------------------------------------- */

static const struct download *download(struct scene *s)
{
    return cluster_replica(s->c, s->lags)->download;
}

static uint64_t received(struct scene *s)
{
    return download(s)->receiver == NULL ? 0 : snapshot_receive_offset(download(s)->receiver);
}

/* The lagging member is down and needs a snapshot of about 25 chunks. */
static struct scene miss_a_snapshot(uint32_t puts_before)
{
    struct scene s = begin(40);
    put(&s, s.leader, puts_before, 100);
    cluster_crash(s.c, s.lags, false);
    cluster_run(s.c, 3 * SECONDS);
    put(&s, s.leader, 200, 16000);
    put(&s, s.leader, 100, 0);
    cluster_run(s.c, 2 * SECONDS);
    return s;
}

/* Returns the source. */
static uint32_t download_a_third(struct scene *s)
{
    throttle(s, 1U << s->lags, CHUNK_A_SECOND);
    cluster_restart(s->c, s->lags);
    for (uint32_t i = 0; i < 600 && received(s) <= download(s)->size / 3; i++)
        cluster_run(s->c, SECONDS / 10);
    assert_true(received(s) > download(s)->size / 3);
    return download(s)->from - 1U;
}

/* The download that is running reaches its end without starting again. */
static void complete_the_download(struct scene *s, uint32_t puts_a_second)
{
    uint64_t id = download(s)->id;
    uint64_t slot = download(s)->slot;
    for (uint32_t i = 0; i < 120 && cluster_slot(s->c, s->lags) < slot; i++) {
        assert_int_equal(download(s)->id, id);
        put(s, s->leader, puts_a_second, 2000);
        cluster_run(s->c, SECONDS);
    }
    assert_true(cluster_slot(s->c, s->lags) >= slot);
}

static void isolate(struct scene *s, bool cut)
{
    for (uint32_t i = 1; i < 3; i++) {
        cluster_cut(s->c, s->lags, (s->lags + i) % 3, cut);
        cluster_cut(s->c, (s->lags + i) % 3, s->lags, cut);
    }
}

static void pauses_do_not_repeat_any_chunk(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint64_t before = bytes_to(&s, s.lags);
    s.sim->options.stall_ns = 3 * SECONDS;
    s.sim->options.flow_ns = 4 * SECONDS;
    (void)download_a_third(&s);
    uint64_t sent = 0;
    uint64_t size = download(&s)->size;
    uint64_t slot = download(&s)->slot;
    for (uint32_t i = 0; i < 100000 && cluster_slot(s.c, s.lags) < slot; i++) {
        sent = bytes_to(&s, s.lags) - before; /* without the entries that follow the snapshot */
        cluster_run(s.c, MS);
    }
    assert_true(cluster_slot(s.c, s.lags) >= slot);
    assert_in_range(sent, size, size * 11 / 10);
    finish(&s);
}

static void a_transfer_resumes_after_the_connection_broke(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint32_t source = download_a_third(&s);
    isolate(&s, true);
    cluster_run(s.c, 90 * SECONDS);
    assert_int_equal(download(&s)->from, source + 1);
    uint32_t other = 3 - s.lags - source; /* it is reachable first, and offers its own snapshot */
    cluster_cut(s.c, s.lags, other, false);
    cluster_cut(s.c, other, s.lags, false);
    cluster_run(s.c, 2 * SECONDS);
    isolate(&s, false);
    assert_int_equal(download(&s)->from, source + 1);
    complete_the_download(&s, 0);
    finish(&s);
}

static void another_source_starts_from_the_first_byte(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint32_t source = download_a_third(&s);
    cluster_crash(s.c, source, false);
    for (uint32_t i = 0; i < 3000 && download(&s)->from == source + 1; i++)
        cluster_run(s.c, 10 * MS);
    assert_int_equal(download(&s)->from - 1, 3 - s.lags - source);
    assert_int_equal(received(&s), 0);
    complete_the_download(&s, 0);
    finish(&s);
}

/* Flips a bit of the member's newest snapshot, so many bytes before its end. */
static void damage_snapshot(struct scene *s, uint32_t member, uint64_t from_end)
{
    struct sim_disk *disk = &s->sim->members[member].disk;
    const struct disk_name *newest = NULL;
    for (uint32_t i = 0; i < disk->names_count; i++) {
        const struct disk_name *name = &disk->names[i];
        if (name->live != NULL && strstr(name->name, ".snap") != NULL &&
            (newest == NULL || strcmp(name->name, newest->name) > 0))
            newest = name;
    }
    ensure(newest != NULL);
    *file_byte(disk, newest->live, newest->live->size - from_end) ^= 1;
}

static void a_file_with_another_checksum_is_not_continued(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint32_t source = download_a_third(&s);
    isolate(&s, true);
    cluster_run(s.c, 5 * SECONDS);
    uint64_t before = received(&s);
    damage_snapshot(&s, source, 1);
    isolate(&s, false);
    for (uint32_t i = 0; i < 1000 && received(&s) == before; i++)
        cluster_run(s.c, 10 * MS);
    assert_int_equal(received(&s), 0);
    catch_up(&s, cluster_slot(s.c, s.leader), 90);
    finish(&s);
}

/* The source writes many snapshots meanwhile, and would trim its log after each. */
static void one_snapshot_is_enough_while_clients_write(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint32_t source = download_a_third(&s);
    uint64_t slot = download(&s)->slot;
    s.sim->options.safety_ns = 0; /* only chunks are slow */
    for (uint32_t i = 0; i < 8; i++) {
        put(&s, s.leader, 40, 16000);
        cluster_run(s.c, SECONDS / 2);
    }
    assert_true(cluster_replica(s.c, source)->snapshot.slot > slot + 120);
    assert_in_range(journal_first_slot(cluster_replica(s.c, source)->journal), 1, slot + 1);
    complete_the_download(&s, 0);
    catch_up(&s, cluster_slot(s.c, s.leader), 5);
    snapshots_replace(cluster_replica(s.c, source)); /* the next snapshot frees the space */
    cluster_run(s.c, 2 * SECONDS);
    assert_true(journal_first_slot(cluster_replica(s.c, source)->journal) > slot + 1);
    finish(&s);
}

static void a_pin_ends_at_the_byte_limit(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    struct replica *source = cluster_replica(s.c, download_a_third(&s));
    uint64_t limit = (UINT64_C(256) << 20) + 2 * source->snapshot.size;
    source_limit_pins(source, &(struct journal_stats){.disk_bytes = limit});
    assert_true(source_sends_snapshot(source));
    source_limit_pins(source, &(struct journal_stats){.disk_bytes = limit + 1});
    assert_false(source_sends_snapshot(source));
    finish(&s);
}

/* No quorum exists until the transfer is done, so the new snapshot may be of the same slot. */
static void a_source_replaces_its_damaged_snapshot(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    const struct replica *source = cluster_replica(s.c, s.leader);
    for (uint32_t i = 0; i < 200 && source->snapshot.slot < cluster_slot(s.c, s.leader); i++) {
        put(&s, s.leader, 1, 2000);
        cluster_run(s.c, SECONDS);
    }
    cluster_crash(s.c, s.third, false);
    damage_snapshot(&s, s.leader, source->snapshot.size / 2);
    cluster_restart(s.c, s.lags);
    catch_up(&s, cluster_slot(s.c, s.leader), 20);
    finish(&s);
}

/* --- Snapshots that do not fit beside the old state ------------------------------------------- */

static void a_member_keeps_its_vote_during_a_fast_transfer(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(5);
    s.sim->options.vacate_bytes = 1;
    throttle(&s, 1U << s.lags, UINT64_C(10) * CHUNK_A_SECOND);
    cluster_restart(s.c, s.lags);
    for (uint32_t i = 0; i < 20000 && s.sim->result->vacated == 0; i++) {
        cluster_run(s.c, MS);
        assert_true(!cluster_replica(s.c, s.lags)->installing || download(&s)->complete);
    }
    assert_int_equal(s.sim->result->vacated, 1);
    catch_up(&s, cluster_slot(s.c, s.leader), 20);
    finish(&s);
}

static void a_slow_transfer_keeps_the_old_state_until_it_ends(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(5);
    s.sim->options.vacate_bytes = 1;
    (void)download_a_third(&s);
    assert_false(cluster_replica(s.c, s.lags)->installing);
    complete_the_download(&s, 0);
    assert_int_equal(s.sim->result->vacated, 1);
    finish(&s);
}

/* Its first proposal times out while it refuses all requests, even its own. */
static void a_member_becomes_ready_after_a_long_installation(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(5);
    s.sim->options.vacate_bytes = 1;
    cluster_restart(s.c, s.lags);
    for (uint32_t i = 0; i < 400000 && s.sim->result->vacated == 0; i++)
        cluster_run(s.c, MS / 20);
    struct replica *r = cluster_replica(s.c, s.lags);
    assert_true(r->installing && !r->ready);
    proposals_expire(r, TIME_NEVER);
    catch_up(&s, cluster_slot(s.c, s.leader), 20);
    cluster_run(s.c, 5 * SECONDS);
    assert_true(r->ready);
    finish(&s);
}

static void a_full_disk_frees_the_log_that_was_kept_for_a_transfer(void **state)
{
    (void)state;
    struct scene s = miss_a_snapshot(0);
    uint32_t source = download_a_third(&s);
    const struct replica *r = cluster_replica(s.c, source);
    uint64_t slot = download(&s)->slot;
    s.sim->options.safety_ns = 0; /* only chunks are slow */
    put(&s, s.leader, 160, 16000);
    assert_true(r->snapshot.slot > slot);
    assert_in_range(journal_first_slot(r->journal), 1, slot + 1);
    cluster_fill_disk(s.c, source, true);
    for (uint32_t i = 0; i < 500 && !journal_full(r->journal); i++) {
        cluster_put(s.c, s.leader);
        cluster_run(s.c, 5 * MS);
    }
    cluster_run(s.c, SECONDS);
    assert_true(journal_first_slot(r->journal) > slot + 1);
    cluster_fill_disk(s.c, source, false);
    catch_up(&s, cluster_slot(s.c, s.leader), 300);
    finish(&s);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missed_large_entries_cross_a_slow_link_once),
        cmocka_unit_test(late_answers_count),
        cmocka_unit_test(a_late_answer_of_the_lessor_counts),
        cmocka_unit_test(a_large_write_causes_no_election_and_is_not_repeated),
        cmocka_unit_test(a_large_forwarded_write_is_not_repeated),
        cmocka_unit_test(a_large_write_in_the_buffer_of_a_proxy_is_not_repeated),
        cmocka_unit_test(a_large_write_that_is_lost_behind_another_is_resent),
        cmocka_unit_test(a_lost_entry_is_resent_on_a_busy_link),
        cmocka_unit_test(a_lost_forwarded_write_is_resent_on_a_busy_link),
        cmocka_unit_test(repeated_requests_do_not_queue_the_same_entries_again),
        cmocka_unit_test(a_takeover_ends_with_entries_of_a_few_kilobytes),
        cmocka_unit_test(a_takeover_ends_although_an_entry_takes_several_election_timeouts),
        cmocka_unit_test(a_takeover_through_proxies_sends_no_more_copies),
        cmocka_unit_test(pauses_do_not_repeat_any_chunk),
        cmocka_unit_test(a_transfer_resumes_after_the_connection_broke),
        cmocka_unit_test(another_source_starts_from_the_first_byte),
        cmocka_unit_test(a_file_with_another_checksum_is_not_continued),
        cmocka_unit_test(one_snapshot_is_enough_while_clients_write),
        cmocka_unit_test(a_pin_ends_at_the_byte_limit),
        cmocka_unit_test(a_source_replaces_its_damaged_snapshot),
        cmocka_unit_test(a_member_keeps_its_vote_during_a_fast_transfer),
        cmocka_unit_test(a_slow_transfer_keeps_the_old_state_until_it_ends),
        cmocka_unit_test(a_member_becomes_ready_after_a_long_installation),
        cmocka_unit_test(a_full_disk_frees_the_log_that_was_kept_for_a_transfer),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        has_one_proposer = engines_all[i]->extends == NULL;
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    const struct CMUnitTest paxos[] = {
        cmocka_unit_test(a_leader_is_elected_during_a_catch_up),
        cmocka_unit_test(a_round_trip_spent_in_queues_does_not_enlarge_an_answer),
    };
    cluster_use_engine(&engine_multipaxos);
    return failed + cmocka_run_group_tests(paxos, NULL, NULL);
}
