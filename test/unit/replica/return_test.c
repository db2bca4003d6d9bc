/* Members that return to a cluster which has changed while they were away. */
#include "replica/membership/membership.h"
#include "replica/support_cluster.h"
#include "test.h"

static struct cluster *running(uint64_t seed, uint32_t machines, uint32_t founders)
{
    struct cluster *c = cluster_new_founded(seed, machines, founders, 0);
    assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
    cluster_run(c, 2 * SECOND);
    return c;
}

static void put(struct cluster *c, uint32_t member)
{
    uint64_t before = cluster_acknowledged(c);
    cluster_put(c, member);
    assert_true(cluster_run_until_quiet(c, 20 * SECOND));
    assert_int_equal(cluster_acknowledged(c), before + 1);
}

static void change(struct cluster *c, uint32_t via, enum member_verb verb, uint32_t whom)
{
    cluster_change_member(c, via, verb, whom);
    cluster_run(c, 5 * SECOND);
    assert_int_equal(cluster_changed(c), STATUS_OK);
}

static void finish(struct cluster *c)
{
    cluster_run(c, 5 * SECOND);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

/* Member 0 goes down. Members 4 and 5, which it has never met, take the place of 1 to 3. */
static void replace_the_peers(struct cluster *c)
{
    cluster_crash(c, 0, false);
    cluster_run(c, 3 * SECOND);
    cluster_add(c, 1, 4);
    cluster_add(c, 1, 5);
    for (uint32_t old = 1; old <= 3; old++) {
        change(c, 4, MEMBER_REMOVE, old);
        cluster_crash(c, old, false);
    }
}

static void a_member_returns_after_all_its_peers_were_replaced(void **state)
{
    (void)state;
    struct cluster *c = running(1, 6, 4);
    replace_the_peers(c);
    put(c, 4);
    cluster_crash(c, 5, false); /* now member 0 is needed for a quorum */
    cluster_restart(c, 0);
    cluster_run(c, 10 * SECOND);
    assert_true(cluster_votes(c, 0));
    put(c, 0);
    finish(c);
}

static void a_member_returns_after_all_its_peers_have_moved(void **state)
{
    (void)state;
    struct cluster *c = running(2, 3, 3);
    cluster_crash(c, 0, false);
    cluster_run(c, 3 * SECOND);
    for (uint32_t peer = 1; peer <= 2; peer++) {
        change(c, 1, MEMBER_UPDATE, peer);
        cluster_move(c, peer);
    }
    cluster_restart(c, 0);
    cluster_run(c, 10 * SECOND);
    put(c, 0);
    assert_int_equal(cluster_dials(c, 0, 1), 1);
    assert_int_equal(cluster_dials(c, 0, 2), 1);
    assert_int_equal(discovery_hints(cluster_replica(c, 0), &(const struct hint *){NULL}), 0);
    finish(c);
}

/* No peer remembers its incarnations, but the log does: under a lower number, its batches would be
 * taken for duplicates. */
static void a_wiped_member_takes_writes_after_all_its_witnesses_were_removed(void **state)
{
    (void)state;
    struct cluster *c = running(3, 6, 4);
    for (int i = 0; i < 5; i++) {
        cluster_crash(c, 0, false);
        cluster_restart(c, 0);
        cluster_run(c, 3 * SECOND);
    }
    put(c, 0);
    uint64_t incarnation = cluster_replica(c, 0)->incarnation;
    replace_the_peers(c);
    cluster_wipe(c, 0);
    cluster_admit(c, 0);
    cluster_run(c, 10 * SECOND);
    assert_true(cluster_replica(c, 0)->incarnation > incarnation);
    put(c, 0);
    finish(c);
}

static void a_plain_address_never_replaces_one_with_tls(void **state)
{
    (void)state;
    struct cluster *c = running(5, 3, 3);
    cluster_crash(c, 2, false);
    cluster_run(c, SECOND);
    struct replica *r = cluster_replica(c, 0);
    char *recorded = r->config.identity->members[2].peer_urls[0];
    assert_true(bytes_to_string(bytes_text("https://m3:0"), recorded, IDENTITY_URL_MAX));
    discovery_on_answer(r, "http://m3:1", 3, BYTES_EMPTY);
    assert_int_equal(discovery_hints(r, &(const struct hint *){NULL}), 0);
    discovery_on_answer(r, "https://m3:1", 3, BYTES_EMPTY);
    assert_int_equal(discovery_hints(r, &(const struct hint *){NULL}), 1);
    cluster_free(c);
}

static uint16_t replaced_by;

static void on_replaced(void *owner, const struct identity *identity)
{
    (void)owner;
    replaced_by = identity->self;
}

/* A peer answers that member `node` has this address. Returns the identity that is taken, or 0. */
static uint16_t told(struct replica *r, uint16_t node, const char *url)
{
    static struct identity identity;
    static uint8_t raw[IDENTITY_SIZE_MAX];
    identity = *r->config.identity;
    identity.self = node;
    struct identity_member *member = &identity.members[identity.members_count++];
    *member = (struct identity_member){.id = 999, .node = node, .peer_urls_count = 1};
    assert_true(bytes_to_string(bytes_text(url), member->peer_urls[0], IDENTITY_URL_MAX));
    struct buffer answer = buffer_over(raw, sizeof raw);
    assert_true(identity_encode(&answer, &identity));
    r->config.on_replaced = on_replaced;
    replaced_by = 0;
    discovery_on_answer(r, "http://m1:0", 1, buffer_bytes(&answer));
    return replaced_by;
}

static void only_a_joining_member_takes_a_later_identity_at_its_address(void **state)
{
    (void)state;
    struct cluster *c = running(4, 4, 3);
    change(c, 0, MEMBER_ADD, 3);
    cluster_admit(c, 3);
    struct replica *r = cluster_replica(c, 3);
    assert_int_equal(told(r, 5, r->config.peer_url), 5);
    assert_int_equal(told(r, 5, "http://elsewhere:0"), 0);
    cluster_run(c, 3 * SECOND);
    assert_true(cluster_votes(c, 3));
    assert_int_equal(told(r, 5, r->config.peer_url), 0);
    finish(c);
}

static void a_voter_takes_a_later_identity_only_if_it_was_removed(void **state)
{
    (void)state;
    struct cluster *c = running(6, 3, 3);
    struct replica *r = cluster_replica(c, 2);
    assert_int_equal(told(r, 4, r->config.peer_url), 0);
    r->config.rejoins = true;
    assert_int_equal(told(r, 4, r->config.peer_url), 4);
    r->config.peer_url = "http://former:0"; /* the peer lists this member at another address */
    assert_int_equal(told(r, 4, r->config.peer_url), 0);
    cluster_free(c);
}

static void refuse(struct cluster *c, uint32_t member, uint16_t by, uint64_t after_ns)
{
    cluster_run(c, after_ns);
    removal_on_refused(cluster_replica(c, member), by);
}

/* The answer lists a removed initial member too, here at the address from before its move. One
 * refusing peer is no quorum, and it may have joined since. */
static void a_moved_initial_member_learns_of_its_removal_from_refusals(void **state)
{
    (void)state;
    struct cluster *c = running(7, 2, 2);
    struct replica *r = cluster_replica(c, 0);
    r->config.rejoins = true;
    r->config.peer_url = "http://moved:0";
    refuse(c, 0, 9, 0);
    refuse(c, 0, 9, 4 * SECOND);
    assert_int_equal(told(r, 10, r->config.peer_url), 0);
    removal_reset(r);
    refuse(c, 0, 9, 2 * SECOND);
    assert_int_equal(told(r, 10, r->config.peer_url), 0);
    refuse(c, 0, 9, 5 * SECOND);
    assert_int_equal(told(r, 10, "http://elsewhere:0"), 0);
    assert_int_equal(told(r, 10, r->config.peer_url), 10);
    assert_false(removal_done(r));
    r->era.node_last = 10; /* then the answer may be older than the removal */
    assert_int_equal(told(r, 10, r->config.peer_url), 0);
    cluster_free(c);
}

/* A peer that is behind, or runs on an old copy, does not know a member that was added later. */
static void refusals_do_not_prove_the_removal_of_a_later_member(void **state)
{
    (void)state;
    struct cluster *c = running(8, 2, 1);
    cluster_add(c, 0, 1);
    struct replica *r = cluster_replica(c, 1);
    r->config.rejoins = true;
    r->config.peer_url = "http://former:0";
    refuse(c, 1, 1, 0);
    refuse(c, 1, 1, 6 * SECOND);
    assert_int_equal(told(r, 3, r->config.peer_url), 0);
    cluster_free(c);
}

static uint32_t asked_former, asked_current;

static void count_questions(struct world *world, const char *url, struct bytes question)
{
    (void)world;
    (void)question;
    asked_former += strcmp(url, "http://m1:0") == 0;
    asked_current += strcmp(url, "http://moved:0") == 0;
}

/* A peer may have taken the former address. */
static void a_moved_member_asks_at_its_former_address_and_not_at_its_own(void **state)
{
    (void)state;
    static const char *const seeds[] = {"http://m1:0", "http://moved:0"};
    struct cluster *c = running(9, 2, 2);
    cluster_crash(c, 1, false);
    struct replica *r = cluster_replica(c, 0);
    struct world_ops ops = *r->world->ops;
    ops.ask = count_questions;
    r->world->ops = &ops;
    r->config.peer_url = seeds[1];
    r->config.seeds = seeds;
    r->config.seeds_count = 2;
    cluster_run(c, 5 * SECOND);
    assert_true(asked_former > 0);
    assert_int_equal(asked_current, 0);
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_returns_after_all_its_peers_were_replaced),
        cmocka_unit_test(a_member_returns_after_all_its_peers_have_moved),
        cmocka_unit_test(a_wiped_member_takes_writes_after_all_its_witnesses_were_removed),
        cmocka_unit_test(a_plain_address_never_replaces_one_with_tls),
        cmocka_unit_test(a_voter_takes_a_later_identity_only_if_it_was_removed),
        cmocka_unit_test(only_a_joining_member_takes_a_later_identity_at_its_address),
        cmocka_unit_test(a_moved_initial_member_learns_of_its_removal_from_refusals),
        cmocka_unit_test(refusals_do_not_prove_the_removal_of_a_later_member),
        cmocka_unit_test(a_moved_member_asks_at_its_former_address_and_not_at_its_own),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
