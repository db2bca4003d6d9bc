/* What a list of members tells: who is meant, what may fail, who can go, how a new one is started.
 */

#include "cli/cluster/cluster.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

#define MEMBERS 5

/* m1 to m3 vote, m4 learns, and one without a name has been added. */
struct cluster {
    Etcdserverpb__Member members[MEMBERS];
    Etcdserverpb__Member *pointers[MEMBERS];
    char names[MEMBERS][8];
    char peers[MEMBERS][40];
    char *urls[MEMBERS];
    struct membership list;
};

static void cluster_make(struct cluster *cluster, size_t count)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        Etcdserverpb__Member *member = &cluster->members[i];
        etcdserverpb__member__init(member);
        snprintf(cluster->names[i], sizeof cluster->names[i], "m%zu", i + 1);
        if (i >= 4)
            cluster->names[i][0] = '\0';
        snprintf(cluster->peers[i], sizeof cluster->peers[i], "http://10.0.0.%zu:2380", i + 1);
        cluster->urls[i] = cluster->peers[i];
        cluster->pointers[i] = member;
        member->id = 0xa1 + i;
        member->name = cluster->names[i];
        member->peerurls = &cluster->urls[i];
        member->n_peerurls = 1;
        member->islearner = i == 3;
    }
    cluster->list = (struct membership){cluster->pointers, count};
}

static void a_member_is_named_by_name_or_id(void **state)
{
    (void)state;
    struct cluster cluster;
    cluster_make(&cluster, MEMBERS);
    strcpy(cluster.names[1], "a3"); /* which is also the id of the next one: names come first */
    assert_ptr_equal(membership_find(&cluster.list, "m1"), &cluster.members[0]);
    assert_ptr_equal(membership_find(&cluster.list, "a3"), &cluster.members[1]);
    assert_ptr_equal(membership_find(&cluster.list, "0xa3"), &cluster.members[2]);
    assert_ptr_equal(membership_find(&cluster.list, "A5"), &cluster.members[4]);
    assert_null(membership_find(&cluster.list, "m9"));
    assert_null(membership_find(&cluster.list, "a9"));
    assert_null(membership_find(&cluster.list, ""));
}

/* `tolerated` is what the monitor says; -1: there is no monitor. */
static void described_as(const struct cluster *cluster, int tolerated, const char *expected)
{
    char room[256];
    struct text text = text_of(room, sizeof room);
    json_t *status =
        tolerated < 0 ? NULL : json_pack("{s{si}}", "verdict", "failures_tolerated", tolerated);
    membership_describe(&cluster->list, status, &text);
    json_decref(status);
    assert_string_equal(room, expected);
}

static void it_is_said_how_many_may_fail(void **state)
{
    (void)state;
    struct cluster cluster;
    cluster_make(&cluster, 1);
    described_as(&cluster, 0, "1 member: the cluster tolerates 0 failures");
    cluster_make(&cluster, 3);
    described_as(&cluster, 1, "3 members: the cluster tolerates 1 failure");
    described_as(&cluster, 0, "3 members: the cluster tolerates 0 failures");
    described_as(&cluster, -1, "3 members");
    cluster_make(&cluster, 4);
    described_as(&cluster, 1, "3 members: the cluster tolerates 1 failure; 1 non-voting learner");
    cluster_make(&cluster, 5);
    cluster.members[3].islearner = false;
    described_as(&cluster, 1,
                 "5 members, of which not all have started: the cluster tolerates 1 failure");
    Etcdserverpb__Member *many[30];
    for (size_t i = 0; i < COUNT_OF(many); i++)
        many[i] = &cluster.members[0];
    cluster.list = (struct membership){many, COUNT_OF(many)};
    described_as(&cluster, 3, "30 members: the cluster tolerates at least 3 failures");
}

static void nobody_leaves_who_is_needed(void **state)
{
    (void)state;
    struct cluster cluster;
    char room[256];
    struct text why = text_of(room, sizeof room);
    cluster_make(&cluster, MEMBERS);
    const struct membership *list = &cluster.list;
    member_set up = 0xf;
    assert_true(membership_can_lose(list, &cluster.members[0], up, "down", &why));
    assert_string_equal(room, "a quorum needs 2 of the 3 remaining members; down: a5");
    text_cut(&why, 0);
    assert_true(membership_can_lose(list, &cluster.members[4], up, "down", &why));
    assert_string_equal(room, "");
    up = 0xd;
    assert_true(membership_can_lose(list, &cluster.members[3], up, "down", &why)); /* no vote */
    assert_true(membership_can_lose(list, &cluster.members[1], up, "down", &why)); /* it is down */
    text_cut(&why, 0);
    assert_false(membership_can_lose(list, &cluster.members[0], up, "down", &why));
    assert_string_equal(room, "a quorum needs 2 of the 3 remaining members; down: m2 a5");
    cluster_make(&cluster, 1);
    text_cut(&why, 0);
    assert_false(membership_can_lose(list, &cluster.members[0], up, "down", &why));
    assert_string_equal(room, "it is the only voting member");
}

static void started_with(const struct cluster *cluster, size_t added, const char *name,
                         const char *client_url, const char *expected)
{
    char *text = NULL;
    size_t size = 0;
    struct serve_command command;
    FILE *out = open_memstream(&text, &size);
    serve_command_make(&command, &cluster->list, &cluster->members[added], name, &client_url,
                       client_url != NULL);
    serve_command_print(&command, out);
    serve_command_release(&command);
    fclose(out);
    assert_string_equal(text, expected);
    free(text);
}

static void the_command_that_starts_a_new_member_is_complete(void **state)
{
    (void)state;
    struct cluster cluster;
    cluster_make(&cluster, MEMBERS);
    cluster.list = (struct membership){cluster.pointers + 3, 2};
    started_with(&cluster, 4, "m5", NULL,
                 "  synod serve --name m5 \\\n"
                 "      --listen-client-urls http://10.0.0.5:2379 \\\n"
                 "      --advertise-client-urls http://10.0.0.5:2379 \\\n"
                 "      --listen-peer-urls http://10.0.0.5:2380 \\\n"
                 "      --initial-advertise-peer-urls http://10.0.0.5:2380 \\\n"
                 "      --initial-cluster m4=http://10.0.0.4:2380,m5=http://10.0.0.5:2380 \\\n"
                 "      --initial-cluster-state existing\n");
    /* A host's name is not listened on; others without a name are called by their id; and what a
     * shell would take for its own is quoted. */
    strcpy(cluster.peers[4], "http://m5.example:2380");
    cluster.names[3][0] = '\0';
    started_with(
        &cluster, 4, "it's", "http://[::1]:1",
        "  synod serve --name 'it'\\''s' \\\n"
        "      --listen-client-urls 'http://[::1]:1' \\\n"
        "      --advertise-client-urls 'http://[::1]:1' \\\n"
        "      --listen-peer-urls http://0.0.0.0:2380 \\\n"
        "      --initial-advertise-peer-urls http://m5.example:2380 \\\n"
        "      --initial-cluster 'a4=http://10.0.0.4:2380,it'\\''s=http://m5.example:2380' "
        "\\\n"
        "      --initial-cluster-state existing\n");
}

static void programs_read_who_votes_and_who_has_started(void **state)
{
    (void)state;
    struct cluster cluster;
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    struct json json = json_of(out);
    cluster_make(&cluster, MEMBERS);
    cluster.list = (struct membership){cluster.pointers + 3, 2};
    json_members(&json, NULL, &cluster.list, NULL);
    fclose(out);
    assert_string_equal(
        text, "[{\"name\":\"m4\",\"id\":\"a4\",\"is_learner\":true,\"rank\":1,"
              "\"started\":true,\"peer_urls\":[\"http://10.0.0.4:2380\"],\"client_urls\":[]},"
              "{\"name\":\"\",\"id\":\"a5\",\"is_learner\":false,\"rank\":1,"
              "\"started\":false,\"peer_urls\":[\"http://10.0.0.5:2380\"],\"client_urls\":[]}]");
    free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_is_named_by_name_or_id),
        cmocka_unit_test(it_is_said_how_many_may_fail),
        cmocka_unit_test(nobody_leaves_who_is_needed),
        cmocka_unit_test(the_command_that_starts_a_new_member_is_complete),
        cmocka_unit_test(programs_read_who_votes_and_who_has_started),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
