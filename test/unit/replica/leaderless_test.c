/* The host over an engine that has no leader: it must not take one for granted.
 *
 * The engine is a stub, for members that neither die nor lose a message: they own the slots in
 * turn. Each puts its entries into its own slots, and when it hears of a later one it fills those
 * before it with nothing. A slot is chosen as soon as its owner has spoken. */
#include "consensus/shared/local.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <string.h>

#define SEC UINT64_C(1000000000)
#define SLOTS 4096 /* more than a test uses */

struct turns {
    struct local my;
    uint64_t next; /* own slot */
    uint64_t delivered;
    uint64_t beat_at;
    bool known[SLOTS];
    struct blob *entries[SLOTS];
};

static size_t turns_size(const struct engine_config *config)
{
    (void)config;
    return sizeof(struct turns);
}

static void turns_init(void *engine, const struct engine_config *config)
{
    struct turns *t = engine;
    memset(t, 0, sizeof *t);
    local_init(&t->my, config);
    t->delivered = config->begin_slot;
    t->next = t->delivered + t->my.index + 1;
    t->beat_at = TIME_NEVER;
}

static void turns_release(void *engine)
{
    struct turns *t = engine;
    for (uint64_t i = 0; i < SLOTS; i++)
        blob_drop(t->entries[i]);
}

static void learn(struct turns *t, uint64_t slot, struct blob *entry)
{
    assert_true(slot < SLOTS);
    t->known[slot] = true;
    t->entries[slot] = blob_keep(entry);
}

/* Slot 0 is a heartbeat. Both say whether the receiver is heard. */
static void tell(struct turns *t, uint64_t slot, struct blob *entry, struct effects *fx)
{
    for (uint32_t i = 0; i < t->my.config.configuration->count; i++) {
        const struct peer *peer = &t->my.peers[i];
        uint64_t head[2] = {slot, peer_hears(&t->my, peer)};
        if (i != t->my.index)
            effects_send(fx, peer->node, bytes_of(head, sizeof head), entry);
    }
}

static uint64_t say(struct turns *t, struct blob *entry, struct effects *fx)
{
    uint64_t slot = t->next;
    t->next += t->my.config.configuration->count;
    learn(t, slot, entry);
    tell(t, slot, entry, fx);
    return slot;
}

static void on_start(void *engine, const struct input *input, struct effects *fx)
{
    struct turns *t = engine;
    (void)input;
    (void)fx;
    t->my.started = true;
    t->beat_at = t->my.now;
}

static void on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct turns *t = engine;
    (void)input;
    if (t->my.now < t->beat_at)
        return;
    t->beat_at = t->my.now + t->my.config.heartbeat_ns;
    tell(t, 0, NULL, fx);
}

static void on_message(void *engine, const struct input *input, struct effects *fx)
{
    struct turns *t = engine;
    struct peer *peer = local_peer(&t->my, input->from);
    uint64_t head[2];
    if (!t->my.started)
        return;
    assert_int_equal(input->header.size, sizeof head);
    memcpy(head, input->header.data, sizeof head);
    peer_heard(&t->my, peer, t->delivered, true);
    peer->hears_us = head[1] != 0;
    if (head[0] == 0)
        return;
    learn(t, head[0], input->entry);
    while (t->next < head[0])
        say(t, NULL, fx);
}

static void on_propose(void *engine, const struct input *input, struct effects *fx)
{
    say(engine, input->entry, fx);
}

/* Whatever was complete before stands below the next own slot. */
static void on_read(void *engine, const struct input *input, struct effects *fx)
{
    effects_read_ok(fx, input->token, say(engine, NULL, fx), TIME_NEVER);
}

static void turns_settle(void *engine, struct effects *fx)
{
    struct turns *t = engine;
    while (t->known[t->delivered + 1] && local_may_add(&t->my, fx)) {
        t->delivered++;
        effects_deliver(fx, t->delivered, (struct bytes){0}, t->entries[t->delivered]);
    }
}

static uint64_t turns_wake(const void *engine)
{
    const struct turns *t = engine;
    return t->my.again ? t->my.now : t->beat_at;
}

static uint16_t turns_proposer(const void *engine)
{
    const struct turns *t = engine;
    return peers_connected(&t->my) == t->my.everybody ? t->my.config.self : NODE_NONE;
}

static uint32_t turns_capacity(const void *engine)
{
    return turns_proposer(engine) == NODE_NONE ? 0 : 8;
}

static void turns_status(const void *engine, struct engine_status *ret_status)
{
    const struct turns *t = engine;
    *ret_status = (struct engine_status){.delivered_upto = t->delivered, .next_slot = t->next};
    local_status(&t->my, ret_status);
}

static const struct engine_ops engine_turns = {
    .name = "turns",
    .id = 1, /* as the identity says; nobody looks it up */
    .size = turns_size,
    .init = turns_init,
    .release = turns_release,
    .on = {[INPUT_START] = on_start,
           [INPUT_TIME] = on_time,
           [INPUT_MESSAGE] = on_message,
           [INPUT_PROPOSE] = on_propose,
           [INPUT_READ] = on_read},
    .settle = turns_settle,
    .wake = turns_wake,
    .proposer = turns_proposer,
    .capacity = turns_capacity,
    .status = turns_status,
};

static void puts_and_reads_go_through_every_member(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(3, 3);
    cluster_run(c, 2 * SEC);
    for (uint32_t i = 0; i < 60; i++) {
        cluster_put(c, i % 3);
        cluster_read(c, (i + 1) % 3);
        cluster_run(c, SEC / 50);
    }
    assert_true(cluster_run_until_quiet(c, 5 * SEC));
    assert_int_equal(cluster_acknowledged(c), 60);
    assert_int_equal(cluster_reads(c), 60);
    cluster_check_end(c);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static uint32_t leases_of(struct cluster *c, uint32_t member)
{
    struct lease_info info;
    uint32_t count = 0;
    for (int64_t id = 1; id <= 6; id++)
        count +=
            store_lease_get(machine_store(replica_machine(cluster_replica(c, member))), id, &info);
    return count;
}

/* One member holds the office; the others ask it. What is not renewed ends everywhere. */
static void leases_are_kept_and_end(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(4, 3);
    cluster_run(c, 3 * SEC);
    struct replica_status status;
    uint32_t speakers = 0;
    for (uint32_t i = 0; i < 3; i++) {
        replica_status(cluster_replica(c, i), &status);
        assert_true(status.leader != 0);
        speakers += status.leading;
    }
    assert_int_equal(speakers, 1);
    for (uint32_t i = 0; i < 6; i++)
        cluster_grant(c, i % 3);
    cluster_run(c, SEC / 2);
    assert_int_equal(leases_of(c, 1), 6);
    for (uint32_t i = 0; i < 30; i++) {
        cluster_touch_lease(c, i % 3);
        cluster_run(c, SEC / 10);
    }
    cluster_run(c, 20 * SEC);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(leases_of(c, i), 0);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(puts_and_reads_go_through_every_member),
        cmocka_unit_test(leases_are_kept_and_end),
    };
    cluster_use_engine(&engine_turns);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
