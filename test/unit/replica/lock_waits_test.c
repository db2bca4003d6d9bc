/* A member that has diverged stops ticking its local parts, so it must end its lock waits first.
 * Otherwise a client would wait forever, or would never learn that its lease is not renewed. */
#include "machine/state.h"
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "service/lock/local/locks.h"
#include "test.h"

#define LEASE_TTL 3600

struct locker {
    struct wait *wait;
    uint32_t events;
    enum wait_event last;
    enum status status;
    bool ends_itself; /* in the callback of its failure, as front ends do */
    const char *name;
    struct replica *diverges; /* at its grant */
};

static void on_event(void *owner, enum wait_event event, const struct wait_state *state)
{
    struct locker *locker = owner;
    locker->events++;
    locker->last = event;
    locker->status = state->status;
    if (event == WAIT_GRANTED && locker->diverges != NULL)
        locker->diverges->diverged = true;
    if (event == WAIT_FAILED && locker->ends_itself)
        wait_end(locker->wait, true);
}

static void begin(struct replica *replica, struct locker *locker, int64_t lease)
{
    const struct command command = {
        .kind = COMMAND_LOCK,
        .payload = LOCK_PAYLOAD(.name = bytes_text(locker->name != NULL ? locker->name : "mutex"),
                                .lease = lease)};
    locker->wait = wait_begin(locks_of(replica), &(struct wait_spec){.command = &command,
                                                                     .limit_ns = WAIT_FOREVER,
                                                                     .grant_ttl = LEASE_TTL,
                                                                     .hold = true,
                                                                     .owner = locker,
                                                                     .on_event = on_event});
}

static void expect(const struct locker *locker, uint32_t events, enum wait_event last,
                   enum status status)
{
    assert_int_equal(locker->events, events);
    assert_int_equal(locker->last, last);
    assert_int_equal(locker->status, status);
}

static void diverge_with_waits(bool on_leader)
{
    struct cluster *c = cluster_new(1, 3);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    uint32_t bad = on_leader ? leader : (leader + 1) % 3;
    struct replica *replica = cluster_replica(c, bad);
    struct locker holder = {.ends_itself = on_leader};
    struct locker queued = {.ends_itself = on_leader};
    cluster_run(c, SECOND);
    begin(replica, &holder, 1001);
    cluster_run(c, SECOND);
    begin(replica, &queued, 1002);
    cluster_run(c, SECOND);
    expect(&holder, 1, WAIT_GRANTED, STATUS_OK);
    expect(&queued, 1, WAIT_QUEUED, STATUS_OK);

    cluster_without(c, "digest");
    replica_machine(replica)->digest ^= 1;
    for (uint32_t i = 0; i < 2000 && replica_serving(replica) == STATUS_OK; i++) {
        cluster_put(c, (bad + 1) % 3);
        cluster_run(c, 20 * MILLISECOND);
    }
    cluster_run(c, SECOND);
    expect(&holder, 2, WAIT_FAILED, STATUS_CORRUPT);
    expect(&queued, 2, WAIT_FAILED, STATUS_CORRUPT);

    struct locker late = {0};
    begin(replica, &late, 1003);
    assert_null(late.wait);
    if (!on_leader) {
        wait_end(holder.wait, true);
        wait_end(queued.wait, true);
    }
    cluster_free(c);
    assert_int_equal(holder.events + queued.events + late.events, 4);
}

static void waits_fail_on_a_diverged_follower(void **state)
{
    (void)state;
    diverge_with_waits(false);
}

static void waits_fail_on_a_diverged_leader(void **state)
{
    (void)state;
    diverge_with_waits(true);
}

/* Both locks are free, and both waits become ready in the same loop iteration. */
static void no_lock_is_granted_between_divergence_and_retirement(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 1);
    struct replica *replica =
        cluster_replica(c, (uint32_t)cluster_run_until_leader(c, 10 * SECOND));
    struct locker first = {.ends_itself = true, .name = "first", .diverges = replica};
    struct locker second = {.ends_itself = true, .name = "second"};
    cluster_run(c, SECOND);
    begin(replica, &first, 1001);
    begin(replica, &second, 1002);
    cluster_run(c, SECOND);
    expect(&first, 2, WAIT_FAILED, STATUS_CORRUPT);
    expect(&second, 1, WAIT_FAILED, STATUS_CORRUPT);
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(waits_fail_on_a_diverged_follower),
        cmocka_unit_test(waits_fail_on_a_diverged_leader),
        cmocka_unit_test(no_lock_is_granted_between_divergence_and_retirement),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
