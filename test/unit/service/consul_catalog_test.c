/* The Consul service in one machine: the catalog, checks, probes and members. */
#include "service/support_consul.h"

#include "quorum/quorum.h"

#include <stdio.h>

static struct consul_check ttl_check(uint64_t deregister_ms)
{
    return (struct consul_check){
        .id = T("ttl"),
        .definition = {CONSUL_CHECK_TTL, .interval_ms = 1000, .deregister_ms = deregister_ms}};
}

/* It is pinned if it has an origin. */
static void register_probed(const char *target, const char *origin)
{
    struct consul_check check = {.id = T("tcp"),
                                 .definition = {CONSUL_CHECK_TCP, .interval_ms = 1000,
                                                .target = T(target), .origin = T(origin),
                                                .pinned = origin[0] != '\0'}};
    assert_int_equal(register_service("n", "web", "web", &check), REFUSAL_NONE);
}

/* Returns the status afterwards. */
static enum consul_health probe(uint64_t member, enum consul_health status)
{
    APPLY(PROBE, .node_name = T("n"), .id = T("tcp"), .status = status, .member = member,
          .index = check_on("n", "tcp").generation);
    return check_on("n", "tcp").status;
}

static struct consul_probers probers(void)
{
    struct consul_check check = check_on("n", "tcp");
    return consul_probers(MACHINE, &check);
}

static void announce_all(void)
{
    assert_int_equal(heartbeat(1, "m1", "10.0.0.1"), REFUSAL_NONE);
    assert_int_equal(heartbeat(2, "m2", "10.0.0.2"), REFUSAL_NONE);
    assert_int_equal(heartbeat(3, "m3", "10.0.0.3"), REFUSAL_NONE);
}

static bool has_node(const char *name)
{
    return consul_node(MACHINE, T(name), &(struct consul_node){0});
}

static uint64_t service_index(const char *name)
{
    return consul_service_index(MACHINE, T(name));
}

static void a_callers_node_exists_while_it_owns_something(void **state)
{
    struct consul_check check = ttl_check(5000);
    (void)state;
    register_service("N", "web1", "Web", &check);
    create_session(1, (struct consul_session){.node_checks = T("\12serfHealth")});
    assert_int_equal(consul_totals(MACHINE).nodes, 1);
    assert_true(consul_instances(MACHINE, T("wEB")).more);
    assert_int_equal(check_on("n", CONSUL_NODE_CHECK).status, CONSUL_PASSING);
    assert_int_equal(SUBMIT(DEREGISTER, .node_name = T("n"), .id = T(CONSUL_NODE_CHECK)),
                     REFUSAL_CONSUL_RESERVED);
    APPLY(DEREGISTER, .node_name = T("n"), .service_id = T("web1"));
    assert_true(has_node("n"));
    APPLY(SESSION_DESTROY, .id = session_id(1));
    assert_int_equal(keyspace_rows(machine_keyspace(MACHINE, KEYSPACE_CONSUL)), 1); /* indexes */
}

static void an_external_node_stays_until_it_is_deregistered(void **state)
{
    struct consul_node node = {.name = T("ext"), .address = T("10.1.1.1")};
    struct consul_session session = {.id = session_id(1)};
    struct consul_check orphan = {.id = T("c"), .service_id = T("none")};
    (void)state;
    assert_int_equal(SUBMIT(SESSION_CREATE, .node = &node, .session = &session),
                     REFUSAL_CONSUL_NO_NODE);
    assert_int_equal(SUBMIT(REGISTER, .node = &node, .checks = &orphan, .checks_count = 1),
                     REFUSAL_CONSUL_NO_SERVICE);
    assert_text(RESULT->subject, "none");
    APPLY(REGISTER, .node = &node);
    APPLY(SESSION_CREATE, .node = &node, .session = &session);
    node.address = T("10.2.2.2");
    APPLY(REGISTER, .node = &node, .keeps_node = true);
    assert_int_equal(consul_indexes(MACHINE)->nodes, 2);
    APPLY(DEREGISTER, .node_name = T("ext"));
    assert_false(session_lives(1));
    assert_int_equal(keyspace_rows(machine_keyspace(MACHINE, KEYSPACE_CONSUL)), 1);
}

static void a_service_follows_its_instances_nodes_and_checks(void **state)
{
    struct consul_node node = {.name = T("a"), .address = T("10.0.0.9")};
    struct consul_check of_node[] = {{.id = T("disk")}, {.id = T("load")}};
    (void)state;
    register_service("a", "web1", "web", NULL);
    register_service("b", "db1", "db", NULL);
    register_service("a", "web1", "web", NULL);
    assert_int_equal(LATEST, 3);
    assert_int_equal(service_index("web"), 2);
    APPLY(REGISTER, .node = &node, .agent = true, .checks = of_node, .checks_count = 2);
    assert_int_equal(service_index("web"), 4);
    assert_int_equal(service_index("db"), 3);
    assert_int_equal(consul_node_index(MACHINE, T("a")), 4);
    assert_int_equal(consul_node_index(MACHINE, T("b")), 3);
    register_service("a", "web1", "db", NULL);
    assert_int_equal(service_index("web"), 5);
    assert_int_equal(service_index("db"), 5);
    assert_int_equal(consul_totals(MACHINE).services, 1);
}

static void a_registration_can_replace_the_checks(void **state)
{
    struct consul_node node = {.name = T("n"), .address = T("10.0.0.9")};
    struct consul_instance instance = {.id = T("web"), .name = T("web")};
    struct consul_check check = ttl_check(0);
    (void)state;
    register_service("n", "web", "web", &check);
    create_session(1, (struct consul_session){.service_checks = T("\3ttl")});
    APPLY(REGISTER, .node = &node, .agent = true, .instance = &instance);
    assert_true(session_lives(1));
    APPLY(REGISTER, .node = &node, .agent = true, .instance = &instance, .replaces_checks = true);
    assert_false(session_lives(1));
    assert_int_equal(consul_totals(MACHINE).checks, 1);
    assert_int_equal(machine_due(MACHINE), CLOCK_NEVER);
}

/* consul_submit compares what each command adds with its cost. */
static void costs_cover_long_names_and_many_checks(void **state)
{
    char name[CONSUL_NAME_MAX + 1];
    char id[CONSUL_ID_MAX + 1];
    uint8_t list[2 * 200];
    struct consul_check checks[200];
    (void)state;
    set_key("first", "");
    snprintf(name, sizeof name, "%0*d", CONSUL_NAME_MAX, 0);
    snprintf(id, sizeof id, "%0*d", CONSUL_ID_MAX, 0);
    struct consul_node node = {.name = T(name), .id = T(name), .address = T(name)};
    struct consul_instance instance = {.id = T(id), .name = T(name), .address = T(name)};
    for (size_t i = 0; i < COUNT_OF(checks); i++) {
        list[2 * i] = 1;
        list[2 * i + 1] = (uint8_t)(i + 1);
        checks[i] = ttl_check(0);
        checks[i].id = bytes_of(&list[2 * i + 1], 1);
        checks[i].service_id = T(id);
    }
    struct consul_session session = {.id = session_id(1), .ttl_ms = 1};
    APPLY(SESSION_CREATE, .node = &node, .agent = true, .session = &session);
    APPLY(REGISTER, .node = &node, .agent = true, .instance = &instance, .checks = checks,
          .checks_count = COUNT_OF(checks));
    session.id = session_id(2);
    session.service_checks = bytes_of(list, sizeof list);
    APPLY(SESSION_CREATE, .node = &node, .agent = true, .session = &session);
    TXN({CONSUL_LOCK, T("k"), .session = session_text(2), .flags = UINT64_MAX});
}

/* --- Checks ----------------------------------------------------------------------------------- */

static void a_ttl_check_expires_and_ends_its_sessions(void **state)
{
    struct consul_check check = ttl_check(0);
    struct consul_session session = {.service_checks = T("\3ttl")};
    (void)state;
    assert_int_equal(create_session(1, session), REFUSAL_CONSUL_NO_CHECK);
    register_service("n", "web", "web", &check);
    assert_int_equal(create_session(1, session), REFUSAL_NONE);
    uint64_t index = LATEST;
    pass_ms(1000);
    APPLY(CHECK_UPDATE, .node_name = T("n"), .id = T("ttl"), .output = T("fine"));
    pass_ms(900);
    change_leader();
    pass_ms(999);
    assert_int_equal(LATEST, index);
    pass_ms(2);
    assert_int_equal(check_on("n", "ttl").status, CONSUL_CRITICAL);
    assert_text(check_on("n", "ttl").output,
                "TTL expired (last output before timeout follows): fine");
    assert_false(session_lives(1));
    assert_int_equal(create_session(2, session), REFUSAL_CONSUL_CHECK_CRITICAL);
    check.keeps_status = true;
    register_service("n", "web", "web", &check);
    assert_int_equal(check_on("n", "ttl").status, CONSUL_CRITICAL);
    assert_int_equal(SUBMIT(CHECK_UPDATE, .node_name = T("n"), .id = T(CONSUL_NODE_CHECK)),
                     REFUSAL_CONSUL_NO_TTL);
}

static void a_service_that_stays_critical_is_removed(void **state)
{
    struct consul_check check = ttl_check(800);
    (void)state;
    register_service("n", "web", "web", &check);
    APPLY(CHECK_UPDATE, .node_name = T("n"), .id = T("ttl"), .status = CONSUL_CRITICAL);
    pass_ms(700);
    APPLY(CHECK_UPDATE, .node_name = T("n"), .id = T("ttl"), .status = CONSUL_WARNING);
    pass_ms(700);
    APPLY(CHECK_UPDATE, .node_name = T("n"), .id = T("ttl"), .status = CONSUL_CRITICAL);
    pass_ms(400);
    APPLY(CHECK_UPDATE, .node_name = T("n"), .id = T("ttl"), .status = CONSUL_CRITICAL);
    pass_ms(400);
    assert_true(has_node("n"));
    pass_ms(1);
    assert_int_equal(keyspace_rows(machine_keyspace(MACHINE, KEYSPACE_CONSUL)), 1);
    assert_int_equal(service_index("web"), LATEST);
}

static void a_failed_probe_needs_a_second_member(void **state)
{
    (void)state;
    announce_all();
    register_probed("10.0.0.9:80", "");
    uint64_t index = LATEST;
    assert_int_equal(probe(1, CONSUL_CRITICAL), CONSUL_PASSING);
    assert_int_equal(probe(1, CONSUL_CRITICAL), CONSUL_PASSING);
    assert_int_equal(check_on("n", "tcp").suspect, 1);
    assert_int_equal(probe(2, CONSUL_PASSING), CONSUL_PASSING);
    assert_int_equal(probe(2, CONSUL_CRITICAL), CONSUL_PASSING);
    assert_int_equal(LATEST, index);
    assert_int_equal(probe(1, CONSUL_CRITICAL), CONSUL_CRITICAL);
    assert_int_equal(probe(3, CONSUL_WARNING), CONSUL_WARNING);
}

static void a_new_definition_drops_earlier_probes(void **state)
{
    (void)state;
    announce_all();
    register_probed("10.0.0.9:80", "");
    uint64_t generation = check_on("n", "tcp").generation;
    probe(1, CONSUL_CRITICAL);
    register_probed("10.0.0.9:80", "");
    assert_int_equal(check_on("n", "tcp").generation, generation);
    register_probed("10.0.0.9:81", "");
    assert_int_equal(check_on("n", "tcp").suspect, 0);
    assert_int_equal(
        SUBMIT(PROBE, .node_name = T("n"), .id = T("tcp"), .member = 2, .index = generation),
        REFUSAL_CONSUL_NO_CHECK);
}

/* --- Members ---------------------------------------------------------------------------------- */

static void a_silent_member_turns_critical_and_probes_nothing(void **state)
{
    (void)state;
    announce_all();
    register_probed("10.0.0.9:80", "");
    uint64_t index = LATEST;
    assert_true(probers().second != 0 && probers().first != probers().second);
    pass_ms(CONSUL_MEMBER_TTL_MS);
    heartbeat(2, "m2", "10.0.0.2");
    assert_int_equal(LATEST, index);
    pass_ms(1);
    assert_int_equal(check_on("m1", CONSUL_NODE_CHECK).status, CONSUL_CRITICAL);
    assert_int_equal(probers().first, 2);
    assert_int_equal(probers().second, 0);
    assert_int_equal(probe(1, CONSUL_CRITICAL), CONSUL_PASSING);
    assert_int_equal(probe(1, CONSUL_PASSING), CONSUL_PASSING);
    assert_int_equal(probe(2, CONSUL_CRITICAL), CONSUL_CRITICAL); /* nobody could confirm it */
    heartbeat(1, "m1", "10.0.0.1");
    assert_int_equal(probers().first + probers().second, 3);
}

static void removed_and_renamed_members_lose_their_nodes(void **state)
{
    struct era next = *machine_era(MACHINE);
    (void)state;
    announce_all();
    register_probed("127.0.0.1:80", "10.0.0.1");
    heartbeat(1, "renamed", "10.0.0.1");
    assert_int_equal(check_on("n", "tcp").status, CONSUL_PASSING);
    assert_false(has_node("m1"));
    assert_true(has_node("renamed"));
    next.number++;
    next.configuration.count = 1;
    next.configuration.quorums = quorum_majority(1);
    struct command era = {.kind = COMMAND_ERA, .era = {.next = &next}};
    assert_int_equal(feed_apply(&consul_feed, &era)->refusal, REFUSAL_NONE);
    assert_int_equal(heartbeat(2, "m2", "10.0.0.2"), REFUSAL_MEMBER_NOT_FOUND);
    heartbeat(1, "renamed", "10.0.0.1");
    assert_false(has_node("m2"));
    assert_int_equal(consul_totals(MACHINE).instances, 2);
    assert_false(has_node("m3"));
}

static void a_member_never_shares_a_node_with_clients(void **state)
{
    struct consul_node node;
    (void)state;
    heartbeat(1, "n", "10.0.0.1");
    assert_int_equal(register_service("n", "web", "web", NULL), REFUSAL_CONSUL_MEMBER_NODE);
    assert_int_equal(create_session(1, (struct consul_session){0}), REFUSAL_CONSUL_MEMBER_NODE);
    register_service("taken", "web", "web", NULL);
    heartbeat(2, "taken", "10.0.0.2");
    heartbeat(3, "n", "10.0.0.3");
    uint64_t index = LATEST;
    heartbeat(1, "n", "10.0.0.1");
    heartbeat(2, "taken", "10.0.0.2");
    heartbeat(3, "n", "10.0.0.3");
    assert_int_equal(LATEST, index);
    assert_int_equal(consul_totals(MACHINE).nodes, 4);
    assert_true(consul_node(MACHINE, T("taken"), &node));
    assert_int_equal(node.member, 0);
}

static void a_pinned_check_fails_when_its_machine_has_no_member(void **state)
{
    (void)state;
    announce_all();
    register_probed("127.0.0.1:80", "10.0.0.2");
    assert_int_equal(probers().first, 2);
    assert_int_equal(probers().second, 0);
    heartbeat(2, "m2", "10.0.0.22");
    assert_int_equal(check_on("n", "tcp").status, CONSUL_CRITICAL);

    announce_all();
    probe(2, CONSUL_PASSING);
    APPLY(DEREGISTER, .node_name = T("m2"));
    assert_int_equal(check_on("n", "tcp").status, CONSUL_CRITICAL);

    announce_all();
    probe(2, CONSUL_PASSING);
    pass_ms(CONSUL_MEMBER_TTL_MS + 1);
    assert_int_equal(check_on("n", "tcp").status, CONSUL_CRITICAL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CONSUL_TEST(a_callers_node_exists_while_it_owns_something),
        CONSUL_TEST(an_external_node_stays_until_it_is_deregistered),
        CONSUL_TEST(a_service_follows_its_instances_nodes_and_checks),
        CONSUL_TEST(a_registration_can_replace_the_checks),
        CONSUL_TEST(costs_cover_long_names_and_many_checks),
        CONSUL_TEST(a_ttl_check_expires_and_ends_its_sessions),
        CONSUL_TEST(a_service_that_stays_critical_is_removed),
        CONSUL_TEST(a_failed_probe_needs_a_second_member),
        CONSUL_TEST(a_new_definition_drops_earlier_probes),
        CONSUL_TEST(a_silent_member_turns_critical_and_probes_nothing),
        CONSUL_TEST(removed_and_renamed_members_lose_their_nodes),
        CONSUL_TEST(a_member_never_shares_a_node_with_clients),
        CONSUL_TEST(a_pinned_check_fails_when_its_machine_has_no_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
