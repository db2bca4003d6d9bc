/* The verdict, of views that are made by hand; and the reports that views are made of. */
#include "monitor/health.h"
#include "quorum/quorum.h"
#include "quorum/releases.h"
#include "replica/request.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

static struct configuration configuration;
static struct view view;
static struct cluster_health verdict;

/* All is well at 14:03, and m1 leads and judges. */
static void begin(uint32_t count, const char *quorums)
{
    const char *names[MEMBERS_MAX];
    char room[256];
    struct text error = text_of(room, sizeof room);
    configuration.count = count;
    view = (struct view){.configuration = &configuration, .wall_ms = 50560000, .zoned = true};
    for (uint32_t i = 0; i < count; i++) {
        struct view_member *member = &view.members[i];
        configuration.members[i].node = (uint16_t)(i + 1);
        snprintf(member->name, sizeof member->name, "m%u", i + 1);
        names[i] = member->name;
        member->reported = true;
        member->report = (struct report){.leader = 1, .votes = 1, .peers_count = count};
        for (uint32_t k = 0; k < count; k++)
            member->report.peers[k] = (struct report_peer){k == i ? 0 : (uint16_t)(k + 1), true, 0};
    }
    assert_true(quorum_text_parse(quorums, names, count, &configuration.quorums, &error));
}

static void cut(uint32_t from, uint32_t to)
{
    view.members[to - 1].report.peers[from - 1].silent_ms = 30000;
    view.members[from - 1].reported &= to != 1;
}

static void stop(uint32_t number)
{
    for (uint32_t i = 1; i <= configuration.count; i++)
        cut(number, i);
    view.members[number - 1].trouble = LINK_CLOSED;
}

static const char *headline(void)
{
    health_compute(&view, &verdict);
    return verdict.headline;
}

#define DOWN(name) "Degraded: " name " is down since 14:02, "
#define GROUPS "groups m1+m2+m3 m4+m5+m6 m7+m8+m9"

static void it_speaks_of_the_quorums_that_the_cluster_has(void **state)
{
    static const struct {
        uint32_t count;
        const char *quorums, *stopped, *headline;
    } cases[] = {
        {1, "majority", "", "Healthy: the only member must not fail"},
        {2, "majority", "", "Healthy: every voter is needed"},
        {3, "majority", "", "Healthy: one more failure is safe"},
        {3, "majority", "3", DOWN("m3") "no further failure is safe"},
        {3, "majority", "23", "No quorum: start m2 or m3"},
        {5, "majority", "5", DOWN("m5") "one more failure is safe"},
        {5, "majority", "2345", "No quorum: start two of m2, m3, m4 and m5"},
        {13, "majority", "", "Healthy: six more failures are safe"},
        {32, "majority", "", "Healthy: at least three more failures are safe"},
        {5, "q1=4 q2=2", "", "Healthy: one more failure is safe"},
        {5, "q1=4 q2=2", "345", DOWN("m3") "no further failure is safe"},
        {3, "weights m1=1 m2=3 m3=1", "", "Healthy: m2 must not fail"},
        {3, "weights m1=1 m2=3 m3=1", "23", "No quorum: start m2"},
        {9, GROUPS, "", "Healthy: three more failures are safe"},
        {9, GROUPS, "36789", DOWN("m3") "no further failure is safe"},
        {9, GROUPS, "356789", "No quorum: start m5 or m6"},
        {9, GROUPS, "456789", "No quorum: start m4 and m5"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin(cases[i].count, cases[i].quorums);
        for (const char *digit = cases[i].stopped; *digit != '\0'; digit++)
            stop((uint32_t)(*digit - '0'));
        assert_string_equal(headline(), cases[i].headline);
    }
}

static void the_margin_is_what_trying_every_set_gives(void **state)
{
    static const uint64_t rows[] = {0x07, 0x18, 0x60};
    static const uint8_t weights[] = {1, 3, 2, 1, 1, 2, 1};
    const struct quorum_system systems[] = {
        quorum_majority_of(0x1f),    quorum_flexible(7, 5, 3),     quorum_flexible(7, 3, 5),
        quorum_weighted(7, weights), quorum_hierarchical(rows, 3), quorum_grid(rows, 3)};
    (void)state;
    for (const struct quorum_system *system = systems; system < systems + 6; system++) {
        for (unsigned up = 1; up < 128; up += 2) {
            int fatal = 7;
            begin(7, "majority");
            configuration.quorums = *system;
            for (unsigned down = 127 & ~up; down != 0; down &= down - 1)
                stop((uint32_t)__builtin_ctz(down) + 1);
            for (unsigned lost = 0; lost < 128; lost++) {
                if (__builtin_popcount(lost) < fatal &&
                    !(quorum_phase1(system, up & ~lost) && quorum_phase2(system, up & ~lost)))
                    fatal = __builtin_popcount(lost);
            }
            health_compute(&view, &verdict);
            assert_int_equal(verdict.tolerated, fatal > 0 ? fatal - 1 : 0);
            assert_int_equal(verdict.health != HEALTH_UNAVAILABLE, quorum_phase2(system, up));
        }
    }
}

static member_set must_run(void)
{
    health_compute(&view, &verdict);
    assert_int_equal(health_serves(&view), verdict.health != HEALTH_UNAVAILABLE);
    return verdict.must_run;
}

static void a_member_may_stop_unless_the_others_cannot_spare_it_now(void **state)
{
    static const struct {
        uint32_t count;
        const char *quorums, *stopped;
        member_set must_run;
    } cases[] = {
        {1, "majority", "", 0},
        {2, "majority", "", 0},
        {3, "majority", "", 0},
        {3, "majority", "3", 0x3},
        {5, "majority", "5", 0},
        {5, "majority", "45", 0x7},
        {3, "weights m1=1 m2=3 m3=1", "", 0},
        {9, GROUPS, "36789", 0x1b},
    };
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin(cases[i].count, cases[i].quorums);
        for (const char *digit = cases[i].stopped; *digit != '\0'; digit++)
            stop((uint32_t)(*digit - '0'));
        assert_int_equal(must_run(), cases[i].must_run);
    }
    begin(3, "majority");
    view.members[2].lag_s = LAGGING_S;
    assert_int_equal(must_run(), 0x3);
    begin(3, "majority");
    view.members[2].report.votes = 0;
    assert_int_equal(must_run(), 0x3);
    begin(3, "majority");
    cut(2, 3);
    assert_int_equal(must_run(), 0x1);
}

static void any_member_may_stop_once_an_outage_has_outlasted_an_election(void **state)
{
    (void)state;
    begin(3, "majority");
    stop(3);
    view.long_outage = true; /* it has ended since the last sample */
    assert_int_equal(must_run(), 0x3);
    view.members[0].report.leader = view.members[1].report.leader = 0;
    assert_int_equal(must_run(), 0);
    view.long_outage = false;
    assert_int_equal(must_run(), 0x3);
    stop(2);
    assert_int_equal(must_run(), 0x1);
    view.long_outage = true;
    assert_int_equal(must_run(), 0);
}

static void links_count_as_members_do(void **state)
{
    (void)state;
    begin(3, "majority");
    cut(2, 3);
    assert_string_equal(headline(), "Degraded: m3 cannot hear m2; m1 must not fail");
    cut(1, 3);
    assert_string_equal(headline(),
                        "Degraded: m3 cannot hear m1 and m2, no further failure is safe");
    cut(1, 2);
    assert_string_equal(headline(), "No quorum: reconnect m2 or m3");
    begin(3, "majority");
    stop(3);
    view.running = MEMBER_BIT(2);
    view.zone_minutes = -90;
    assert_string_equal(headline(),
                        "Degraded: m3 is cut off since 12:32, no further failure is safe");
}

static void a_running_member_is_reconnected_and_not_brought_back(void **state)
{
    (void)state;
    begin(3, "majority");
    stop(2);
    stop(3);
    view.members[1].trouble = LINK_UNREACHABLE;
    view.running = MEMBER_BIT(1);
    assert_string_equal(headline(), "No quorum: start m3");
    view.members[2].trouble = LINK_MUTE;
    assert_string_equal(headline(), "No quorum: bring back m3");
    begin(5, "majority");
    for (uint32_t number = 2; number <= 5; number++)
        stop(number);
    view.running = MEMBER_BIT(1) | MEMBER_BIT(2) | MEMBER_BIT(3);
    assert_string_equal(headline(), "No quorum: reconnect two of m2, m3 and m4");
    begin(3, "majority");
    configuration.quorums = quorum_flexible(3, 3, 3);
    stop(2);
    stop(3);
    view.running = MEMBER_BIT(1);
    assert_string_equal(headline(), "No quorum: reconnect m2, and start m3");
}

static void a_death_is_no_cut_while_the_others_have_not_reported_it(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[0].report.peers[2] = (struct report_peer){3, false, 900};
    view.members[2].reported = false;
    assert_string_equal(headline(),
                        "Degraded: m3 is silent since 14:02, no further failure is safe");
}

static void a_bootstrap_names_the_missing_members_and_no_data_loss(void **state)
{
    (void)state;
    begin(3, "majority");
    view.bootstrapping = true;
    for (uint32_t i = 0; i < 3; i++)
        view.members[i].report.votes = view.members[i].report.leader = 0;
    stop(3);
    assert_string_equal(headline(), "No quorum: start m3");
    assert_int_equal(verdict.warnings_count, 3);
    assert_string_equal(verdict.warnings[1].text,
                        "m1 has no vote yet: it is waiting for the remaining initial members (m3)");
    assert_non_null(strstr(verdict.warnings[1].advice, "--initial-cluster-without"));
    for (uint32_t i = 0; i < verdict.warnings_count; i++) {
        assert_null(strstr(verdict.warnings[i].text, "lost"));
        assert_null(strstr(verdict.warnings[i].advice, "lost"));
    }
}

static void advice_after_a_rollback_names_only_remedies_that_work(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[1].report.votes = 0;
    (void)headline();
    assert_non_null(strstr(verdict.warnings[0].advice, "--data-dir-moved"));
    view.members[1].report.rolled_back = 1;
    (void)headline();
    assert_string_equal(verdict.warnings[0].text,
                        "m2 has no vote yet: its data directory is an old copy");
    assert_null(strstr(verdict.warnings[0].advice, "--data-dir-moved"));
    view.members[1].report.diverged = view.members[1].report.abandoned = 1;
    (void)headline();
    assert_non_null(strstr(verdict.warnings[0].advice, "`synod recover` on a copy"));
    assert_non_null(strstr(verdict.warnings[0].advice, "Repeat the writes that you need."));
}

/* No member leads, all have applied 50 slots, and those in `lost` have lost their votes. */
static void lose(uint32_t count, const char *lost)
{
    begin(count, "majority");
    for (uint32_t i = 0; i < count; i++) {
        struct report *report = &view.members[i].report;
        report->lost = strchr(lost, (int)('1' + i)) != NULL;
        report->votes = !report->lost;
        report->leader = 0;
        report->era = report->applied_term = 2;
        report->slot = 50;
    }
}

#define RECOVER(name) "No quorum: too many votes are lost; run synod recover on " name

static void the_member_that_keeps_the_most_writes_is_the_one_to_recover(void **state)
{
    (void)state;
    lose(3, "12");
    assert_string_equal(headline(), RECOVER("m3"));
    assert_int_equal(verdict.warnings_count, 1);
    assert_string_equal(verdict.warnings[0].kind, "quorum lost");
    view.members[1].report.slot = 51; /* it has no vote, but more data */
    view.directory = "/data/my synod";
    assert_string_equal(headline(), RECOVER("m2"));
    assert_non_null(strstr(verdict.warnings[0].advice, "`synod recover DATA_DIR`"));
    view.members[0].report.unapplied = 9;
    view.members[0].report.accepted_term = view.members[1].report.applied_term;
    assert_string_equal(headline(), RECOVER("m1"));
    assert_non_null(strstr(verdict.warnings[0].advice, "`synod recover '/data/my synod'`"));
    view.members[0].report.applied_term = 1; /* it has accepted those entries since */
    assert_string_equal(headline(), RECOVER("m1"));
    view.members[0].report.accepted_term = 1; /* a later leader has replaced those entries */
    assert_string_equal(headline(), RECOVER("m2"));
    lose(4, "124");
    configuration.quorums = quorum_majority_of(0x7);
    view.members[3].report.slot = 51; /* a learner */
    assert_string_equal(headline(), RECOVER("m4"));
    stop(4);
    assert_string_equal(headline(), RECOVER("m3"));
}

static void assert_no_survivor(void)
{
    assert_null(strstr(headline(), "recover"));
    assert_int_equal(verdict.survivor, -1);
}

static void no_member_is_named_while_there_may_be_another_way(void **state)
{
    struct report *third = &view.members[2].report;
    uint64_t *const doubts[] = {&third->bootstrapping, &third->installing, &third->diverged,
                                &third->directory_lost, &third->era};
    (void)state;
    for (size_t i = 0; i < sizeof doubts / sizeof *doubts; i++) {
        lose(3, "12");
        ++*doubts[i];
        assert_no_survivor();
    }
    lose(5, "123");
    stop(5);
    assert_no_survivor();
    lose(3, "1");
    view.members[1].report.votes = third->votes = 0; /* unconfirmed copies */
    assert_no_survivor();
    lose(2, "1"); /* the other voter is in every quorum */
    assert_no_survivor();
    lose(3, "123");
    view.members[0].report.slot = view.members[1].report.slot = third->slot = 0;
    assert_no_survivor();
}

static void data_that_was_set_aside_is_reported(void **state)
{
    (void)state;
    lose(3, "123");
    for (size_t i = 0; i < 3; i++) {
        view.members[i].report.slot = 0;
        view.members[i].report.set_aside = 1;
    }
    assert_string_equal(headline(),
                        "No quorum: all remaining data was set aside; run synod recover");
    view.grown = true; /* the later members may only be down */
    assert_no_survivor();
    assert_non_null(strstr(verdict.warnings[verdict.warnings_count - 1].advice, "Only if half"));
    view.set_aside = true;
    stop(3); /* it may have been removed */
    for (view.self = 0; view.self <= 3; view.self += 3) {
        assert_non_null(strstr(headline(), "this member's data was set aside"));
        assert_int_equal(verdict.warnings_count, 1);
    }
    view.self = 0;
    view.grown = false; /* a removal leaves no trace in the identity file */
    assert_non_null(strstr(headline(), "this member's data was set aside"));
    assert_int_equal(verdict.warnings_count, 1);
}

static void an_incomplete_restore_gets_advice_that_works(void **state)
{
    (void)state;
    lose(3, "");
    for (size_t i = 0; i < 3; i++)
        view.members[i].report.votes = 0;
    assert_null(strstr(headline(), "restore")); /* unconfirmed copies */
    view.members[0].report.bootstrapping = 1;
    assert_non_null(strstr(headline(), "stop all members, restore all again"));
    view.members[1].report.bootstrapping = view.members[2].report.bootstrapping = 1;
    assert_null(strstr(headline(), "restore"));
    begin(3, "majority");
    stop(2);
    stop(3);
    view.members[1].foreign = view.members[2].foreign = true;
    assert_non_null(strstr(headline(), "m2 and m3 are in another cluster than m1"));
}

static void a_member_that_runs_may_still_be_of_no_use(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[1].report.votes = 0;
    assert_string_equal(headline(), "Degraded: m2 has no vote yet, no further failure is safe");
    view.members[2].report.disk_full = 1;
    assert_string_equal(headline(), "No quorum: repair m2 or m3");
    stop(3);
    assert_string_equal(headline(), "No quorum: start m3");
    begin(3, "majority");
    view.members[2].report.votes = 0;
    view.members[2].report.installing = 1;
    assert_string_equal(headline(),
                        "Degraded: m3 is installing a snapshot, no further failure is safe");
    begin(3, "majority");
    view.members[1].report.stalled_ms = 20000;
    assert_non_null(strstr(headline(), "Stalled:"));
    view.members[0].report.leader = 0;
    assert_non_null(strstr(headline(), "No leader:"));
    view.self = 3;
    assert_non_null(strstr(headline(), "Not a member:"));
}

static void a_sick_member_is_named_with_the_cause(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[2].report.log_blocked = 1;
    assert_string_equal(headline(), "Degraded: m3 is dropping log lines, one more failure is safe");
    view.members[1].slow_ms = 800;
    assert_string_equal(headline(),
                        "Degraded: m2 answers its peers late, one more failure is safe");
    view.members[1].report.starved = 1;
    assert_string_equal(headline(), "Degraded: m2 gets little CPU, one more failure is safe");
    assert_int_equal(verdict.warnings_count, 2);
    view.members[2].restarts = 3;
    assert_string_equal(headline(), "Degraded: m3 keeps restarting, no further failure is safe");
    stop(3);
    assert_string_equal(headline(), DOWN("m3") "no further failure is safe");
}

static void divergence_is_said_before_silence(void **state)
{
    (void)state;
    begin(5, "majority");
    stop(2);
    view.members[2].report.diverged = 1;
    assert_string_equal(headline(), "Degraded: m3 has diverged, no further failure is safe");
}

static void states_that_differ_at_one_slot_are_not_healthy(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[0].report.digest = view.members[2].report.digest = 7;
    assert_string_equal(headline(), "Healthy: one more failure is safe"); /* m2 does not tell */
    view.members[1].report.digest = 8;
    assert_string_equal(
        headline(), "Degraded: m2 has another state than m1 and m3, no further failure is safe");
    assert_int_equal(verdict.warnings_count, 1);
    view.members[0].report.slot = 1; /* now nobody can tell which side is right */
    assert_non_null(strstr(headline(), "Degraded: m2 has another state than m3"));
    assert_int_equal(verdict.warnings_count, 2);
    view.members[2].report.slot = 1;
    assert_string_equal(headline(), "Healthy: one more failure is safe");
}

/* Every member lists all five nodes as its peers, so bit i stands for member i + 1. */
static void a_reported_difference_names_the_smaller_side(void **state)
{
    (void)state;
    begin(5, "majority");
    for (uint32_t i = 0; i < 5; i++)
        view.members[i].report.slot = 100 - i;
    for (uint32_t i = 0; i < 3; i++)
        view.members[i].report.differing_peers = MEMBER_BIT(3) | MEMBER_BIT(4);
    assert_string_equal(
        headline(),
        "Degraded: m4 has another state than m1, m2 and m3, no further failure is safe");
    assert_int_equal(verdict.differing, MEMBER_BIT(3) | MEMBER_BIT(4));
    stop(4);
    stop(5);
    health_compute(&view, &verdict);
    assert_int_equal(verdict.differing, 0);

    begin(5, "majority");
    view.members[4].report.differing_peers = MEMBER_BIT(1); /* nobody else has compared yet */
    assert_non_null(strstr(headline(), "Degraded: m2 has another state than m5"));
    assert_int_equal(verdict.differing, MEMBER_BIT(1) | MEMBER_BIT(4));
}

/* On its first flags, a member that began alone would make a second cluster. */
static void a_member_without_data_is_told_to_join(void **state)
{
    (void)state;
    begin(7, "majority");
    stop(2);
    view.members[2].report.diverged = 1;
    view.members[3].report.directory_lost = 1;
    health_compute(&view, &verdict);
    assert_int_equal(verdict.warnings_count, 3);
    for (uint32_t i = 0; i < verdict.warnings_count; i++)
        assert_non_null(strstr(verdict.warnings[i].advice, "--initial-cluster-state existing"));
}

static void an_added_member_is_told_to_start_for_the_first_time(void **state)
{
    (void)state;
    begin(4, "majority");
    stop(4);
    view.members[3].unnamed = true;
    health_compute(&view, &verdict); /* it has been heard, so it has run */
    assert_non_null(strstr(verdict.warnings[0].advice, "out-of-memory kill"));
    for (uint32_t i = 0; i < 3; i++)
        view.members[i].report.peers[3] = (struct report_peer){4, false, SILENT_EVER};
    assert_string_equal(headline(), "Degraded: m4 is down, no further failure is safe");
    assert_string_equal(verdict.warnings[0].kind, "down");
    assert_string_equal(verdict.warnings[0].text, "m4 is down: it was added, but has not started");
    assert_non_null(strstr(verdict.warnings[0].advice, "`synod member add` printed"));
    view.members[3].trouble = LINK_UNREACHABLE;
    health_compute(&view, &verdict);
    assert_string_equal(verdict.warnings[0].kind, "silent");
    assert_non_null(strstr(verdict.warnings[0].text, "has not started or is unreachable"));
}

static void assert_advises_recovery(uint32_t findings)
{
    health_compute(&view, &verdict);
    assert_int_equal(verdict.warnings_count, findings);
    for (uint32_t i = 0; i < findings; i++) {
        assert_non_null(strstr(verdict.warnings[i].advice, "`synod help recover`"));
        assert_null(strstr(verdict.warnings[i].advice, "--initial-cluster-state existing"));
        assert_null(strstr(verdict.warnings[i].advice, "it recovers"));
    }
}

static void half_of_the_voters_are_not_told_to_rejoin(void **state)
{
    (void)state;
    begin(4, "majority");
    stop(3);
    stop(4);
    assert_advises_recovery(2);
    begin(3, "majority");
    view.members[1].report.votes = view.members[2].report.votes = 0;
    assert_advises_recovery(2);
    begin(3, "majority");
    stop(3);
    view.members[1].report.directory_lost = 1;
    strcpy(view.members[1].client_url, "http://m2:2379");
    assert_advises_recovery(2);
    assert_non_null(strstr(verdict.warnings[1].advice, "save FILE --endpoints http://m2:2379"));
}

static void advice_to_compact_says_what_is_lost(void **state)
{
    (void)state;
    begin(3, "majority");
    view.no_space = true;
    health_compute(&view, &verdict);
    assert_non_null(strstr(verdict.warnings[0].advice, "snapshot save"));
}

static void the_judge_finds_its_own_clock_off(void **state)
{
    (void)state;
    begin(3, "majority");
    view.members[1].clock_ahead_ms = view.members[2].clock_ahead_ms = 5000;
    health_compute(&view, &verdict);
    assert_int_equal(verdict.warnings_count, 1);
    assert_string_equal(verdict.warnings[0].text,
                        "the clock of m1 is off: it is 5 s behind the others");
}

static void a_member_before_the_previous_release_is_told_what_to_install(void **state)
{
    (void)state;
    begin(3, "majority");
    strcpy(view.members[0].report.version, "0.10.0");
    strcpy(view.members[1].report.version, PREVIOUS_RELEASE);
    assert_string_equal(headline(), "Healthy: one more failure is safe");
    strcpy(view.members[2].report.version, "0.6.0");
    assert_non_null(strstr(headline(), "Degraded: m3 runs release 0.6.0"));
    assert_int_equal(verdict.warnings_count, 1);
    assert_non_null(strstr(verdict.warnings[0].advice, PREVIOUS_RELEASE));
    assert_int_equal(verdict.must_run, 0);
}

static void the_largest_report_fits_and_no_part_of_it_is_taken(void **state)
{
    uint8_t raw[REPORT_SIZE_MAX];
    struct buffer w = buffer_over(raw, sizeof raw);
    struct report report;
    (void)state;
    memset(&report, 'x', sizeof report);
    report.votes = report.diverged = report.disk_full = report.directory_lost = 1;
    report.installing = report.catching_up = report.abandoned = report.rolled_back = 1;
    report.state_digest = report.checkpoint_digest = report.majority_digest = UINT32_MAX;
    report.leader = UINT16_MAX; /* a node */
    report.limits_digest = UINT32_MAX;
    report.starved = report.log_blocked = report.server_lines_differ = 1;
    report.server_lines_age = 2; /* the largest of enum lines_age */
    report.lost = report.bootstrapping = 1;
    report.era = report.unapplied = UINT32_MAX;
    report.unknown_caller = 1;
    snprintf(report.version, sizeof report.version, "%s", SYNOD_VERSION); /* as the sender does */
    report.metrics_url[sizeof report.metrics_url - 1] = '\0';
    report.peers_count = MEMBERS_MAX;
    for (uint16_t i = 0; i < MEMBERS_MAX; i++)
        report.peers[i] = (struct report_peer){i, true, SILENT_EVER};
    report_encode(&w, &report);
    assert_false(w.failed);
    for (size_t size = 0; size < w.size; size++)
        assert_false(report_decode(bytes_of(raw, size), &report));
    assert_true(report_decode(buffer_bytes(&w), &report));
    assert_true(report_peer(&report, 31).connected);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_speaks_of_the_quorums_that_the_cluster_has),
        cmocka_unit_test(the_margin_is_what_trying_every_set_gives),
        cmocka_unit_test(a_member_may_stop_unless_the_others_cannot_spare_it_now),
        cmocka_unit_test(any_member_may_stop_once_an_outage_has_outlasted_an_election),
        cmocka_unit_test(links_count_as_members_do),
        cmocka_unit_test(a_running_member_is_reconnected_and_not_brought_back),
        cmocka_unit_test(a_death_is_no_cut_while_the_others_have_not_reported_it),
        cmocka_unit_test(a_bootstrap_names_the_missing_members_and_no_data_loss),
        cmocka_unit_test(advice_after_a_rollback_names_only_remedies_that_work),
        cmocka_unit_test(the_member_that_keeps_the_most_writes_is_the_one_to_recover),
        cmocka_unit_test(no_member_is_named_while_there_may_be_another_way),
        cmocka_unit_test(data_that_was_set_aside_is_reported),
        cmocka_unit_test(an_incomplete_restore_gets_advice_that_works),
        cmocka_unit_test(a_member_that_runs_may_still_be_of_no_use),
        cmocka_unit_test(states_that_differ_at_one_slot_are_not_healthy),
        cmocka_unit_test(a_reported_difference_names_the_smaller_side),
        cmocka_unit_test(a_sick_member_is_named_with_the_cause),
        cmocka_unit_test(divergence_is_said_before_silence),
        cmocka_unit_test(a_member_without_data_is_told_to_join),
        cmocka_unit_test(an_added_member_is_told_to_start_for_the_first_time),
        cmocka_unit_test(half_of_the_voters_are_not_told_to_rejoin),
        cmocka_unit_test(advice_to_compact_says_what_is_lost),
        cmocka_unit_test(the_judge_finds_its_own_clock_off),
        cmocka_unit_test(a_member_before_the_previous_release_is_told_what_to_install),
        cmocka_unit_test(the_largest_report_fits_and_no_part_of_it_is_taken),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
