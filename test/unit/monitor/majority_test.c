/* Which members are outvoted, for each way in which their states can differ. */
#include "base/support_mem.h"
#include "monitor/compare.h"
#include "test.h"

#define COUNT_MAX 5

static struct member_state {
    struct machine *machine;
    struct comparison comparison;
    struct report report;
    struct replica_contact sent; /* its last report, as all peers have it */
    bool outvoted;
} members[COUNT_MAX];
static struct test_mem mem;
static struct replica_status status;

static void run_round(uint32_t count, uint32_t down, uint64_t now)
{
    for (uint32_t i = 0; i < count; i++) {
        struct member_state *m = &members[i];
        if (i == down)
            continue;
        status = (struct replica_status){.member = i + 1};
        for (uint32_t k = 0; k < count; k++) {
            if (k != i)
                status.peers[status.peers_count++] = (struct replica_peer){
                    &members[k].sent, .id = k + 1, .node = (uint16_t)(k + 1), .link.up = k != down};
        }
        comparison_update(&m->comparison, m->machine, &status, now, &m->report);
        m->outvoted |= m->comparison.outvoted_slot != 0;
        struct buffer out = buffer_over(m->sent.report, sizeof m->sent.report);
        report_encode(&out, &m->report);
        m->sent.report_size = out.size;
        m->sent.report_ns = now;
    }
}

/* Members with the same letter have the same state, and those after `voters` are learners. */
static void expect(const char *states, uint32_t voters, uint32_t down, const char *outvoted)
{
    uint32_t count = (uint32_t)strlen(states);
    struct era era = {.number = 1, .cluster_version = 1, .engine = 1, .node_last = (uint16_t)count};
    era.configuration.count = count;
    era.configuration.quorums = quorum_majority(voters);
    for (uint32_t i = 0; i < count; i++)
        era.configuration.members[i] = (struct member){.id = i + 1, .node = (uint16_t)(i + 1)};
    for (uint32_t i = 0; i < count; i++) {
        members[i] = (struct member_state){.machine = machine_new(&mem.mem, &era)};
        machine_apply(members[i].machine, 1, bytes_of(states + i, 1));
    }
    for (uint64_t round = 1; round <= 4; round++) {
        for (uint32_t i = 0; i < count; i++) { /* no two members are at the same slot */
            while (machine_slot(members[i].machine) < 300 * round + 7 * (uint64_t)i)
                machine_apply(members[i].machine, machine_slot(members[i].machine) + 1,
                              BYTES_EMPTY);
        }
        run_round(count, down, round * SECOND);
    }
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(members[i].outvoted, outvoted[i] == 'x');
        machine_free(members[i].machine);
    }
}

static void a_minority_is_outvoted(void **state)
{
    (void)state;
    expect("baa", 3, COUNT_MAX, "x..");
    expect("aab", 3, COUNT_MAX, "..x");
    expect("abaca", 5, COUNT_MAX, ".x.x.");
    expect("aabba", 5, COUNT_MAX, "..xx.");
    expect("ab", 1, COUNT_MAX, ".x");
}

static void without_a_majority_all_go_on(void **state)
{
    (void)state;
    expect("aaa", 3, COUNT_MAX, "...");
    expect("abc", 3, COUNT_MAX, "...");
    expect("aba", 3, 2, "...");
    expect("aabb", 4, COUNT_MAX, "....");
    expect("aabcd", 5, COUNT_MAX, ".....");
    expect("abbbb", 2, COUNT_MAX, ".....");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_minority_is_outvoted),
        cmocka_unit_test(without_a_majority_all_go_on),
    };
    test_mem_init(&mem);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
