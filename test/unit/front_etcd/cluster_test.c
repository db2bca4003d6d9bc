/* The Cluster service through the whole front: every answer, every refusal, and that a change is
 * answered only when a read after it was. */
#include "front_etcd/support_rig.h"
#include "test.h"

#define CLUSTER "/etcdserverpb.Cluster/"
#define BAD_URLS "etcdserver: given member URLs are invalid"

static char *url(const char *text)
{
    return (char *)(uintptr_t)text;
}

static struct exchange *member_add(struct rig *rig, const char *const *urls, size_t count,
                                   bool learner)
{
    char *texts[16];
    for (size_t i = 0; i < count; i++)
        texts[i] = url(urls[i]);
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.peerurls = texts;
    request.n_peerurls = count;
    request.islearner = learner;
    return rig_call(rig, CLUSTER "MemberAdd", &request.base);
}

static struct exchange *member_update(struct rig *rig, uint64_t id, const char *to)
{
    char *texts[] = {url(to)};
    Etcdserverpb__MemberUpdateRequest request = ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    request.id = id;
    request.peerurls = texts;
    request.n_peerurls = 1;
    return rig_call(rig, CLUSTER "MemberUpdate", &request.base);
}

static struct exchange *member_remove(struct rig *rig, uint64_t id)
{
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    request.id = id;
    return rig_call(rig, CLUSTER "MemberRemove", &request.base);
}

static struct exchange *member_promote(struct rig *rig, uint64_t id)
{
    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    request.id = id;
    return rig_call(rig, CLUSTER "MemberPromote", &request.base);
}

static void members_are_listed_by_id_without_a_revision(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    fake_replica_put(rig->replica, "k", "v");
    rig->replica->members[1].id = 0x11;
    rig->replica->members[1].learns = true;
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = true;
    Etcdserverpb__MemberListResponse *reply =
        rig_reply(rig_call(rig, CLUSTER "MemberList", &request.base),
                  &etcdserverpb__member_list_response__descriptor);
    assert_int_equal(reply->header->revision, 0);
    assert_int_equal(reply->header->cluster_id, 0xc1);
    assert_int_equal(reply->n_members, 2);
    assert_int_equal(reply->members[0]->id, 0x11);
    assert_string_equal(reply->members[0]->name, "");
    assert_true(reply->members[0]->islearner);
    assert_string_equal(reply->members[1]->name, "one");
    assert_string_equal(reply->members[1]->clienturls[0], "http://127.0.0.1:2379");
    assert_false(reply->members[1]->islearner);
    etcdserverpb__member_list_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void a_member_that_is_added_has_an_id_and_no_name(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    static const char *const urls[] = {" http://n.example:2390 ", "http://[::1]:2390"};
    Etcdserverpb__MemberAddResponse *reply =
        rig_reply(member_add(rig, urls, 2, false), &etcdserverpb__member_add_response__descriptor);
    assert_int_equal(reply->header->revision, 0);
    assert_int_equal(reply->member->id, 0x51);
    assert_string_equal(reply->member->name, "");
    assert_false(reply->member->islearner); /* it will vote, */
    assert_int_equal(reply->member->n_clienturls, 0);
    assert_int_equal(reply->member->n_peerurls, 2);
    assert_string_equal(reply->member->peerurls[0], "http://[::1]:2390");
    assert_string_equal(reply->member->peerurls[1], "http://n.example:2390");
    assert_int_equal(reply->n_members, 3);
    assert_int_equal(reply->members[0]->id, 0x51);
    assert_true(reply->members[0]->islearner); /* but does not yet */
    etcdserverpb__member_add_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void a_learner_is_added_promoted_moved_and_removed(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    static const char *const urls[] = {"https://10.0.0.3:2380"};
    const ProtobufCMessageDescriptor *members = &etcdserverpb__member_promote_response__descriptor;
    Etcdserverpb__MemberAddResponse *added =
        rig_reply(member_add(rig, urls, 1, true), &etcdserverpb__member_add_response__descriptor);
    assert_true(added->member->islearner);
    etcdserverpb__member_add_response__free_unpacked(added, NULL);
    Etcdserverpb__MemberPromoteResponse *reply = rig_reply(member_promote(rig, 0x51), members);
    assert_int_equal(reply->n_members, 3);
    assert_false(reply->members[0]->islearner);
    etcdserverpb__member_promote_response__free_unpacked(reply, NULL);
    reply = rig_reply(member_update(rig, 0x51, "http://10.0.0.4:2380"), members);
    assert_string_equal(reply->members[0]->peerurls[0], "http://10.0.0.4:2380");
    etcdserverpb__member_promote_response__free_unpacked(reply, NULL);
    reply = rig_reply(member_remove(rig, 0x51), members);
    assert_int_equal(reply->header->revision, 0);
    assert_int_equal(reply->n_members, 2);
    etcdserverpb__member_promote_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void addresses_are_checked_before_anything_is_proposed(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "",
        "h:1",
        "http://",
        "http://h",
        "http://h:",
        "http://:1",
        "http://h:0",
        "http://h:1/",
        "http://h:abc",
        "http://h:65536",
        "http://h:-1",
        "http://h:1 x",
        "http://a b:1",
        "http://[::1]",
        "http://::1:1",
        "ftp://h:1",
        "unix://h:1",
        "http://u@h:1",
        "http://h:1?x=1",
        "http://[]:1",
    };
    struct rig *rig = rig_open();
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        rig_assert_failed(member_add(rig, &bad[i], 1, false), 3, BAD_URLS);
    rig_assert_failed(member_add(rig, bad, 0, false), 3, BAD_URLS);
    rig_assert_failed(member_update(rig, 0xa1, "nonsense"), 3, BAD_URLS);
    static const char *const many[] = {"http://h:1", "http://h:2", "http://h:3",
                                       "http://h:4", "http://h:5", "http://h:6",
                                       "http://h:7", "http://h:8", "http://h:9"};
    rig_assert_failed(member_add(rig, many, 9, false), 3, BAD_URLS);
    assert_int_equal(rig->replica->members_count, 2);
    /* What only the replica can tell. */
    rig->replica->hold = true;
    struct exchange *call = member_add(rig, many, 1, false);
    fake_replica_release_one(rig->replica);
    rig->replica->fail = STATUS_INVALID;
    fake_replica_release(rig->replica);
    rig_turn(rig);
    rig_assert_failed(call, 3, BAD_URLS);
    rig_close(rig);
}

static void refusals_have_the_codes_and_texts_of_etcd(void **state)
{
    (void)state;
    static const struct {
        enum refusal refusal;
        int code;
        const char *text;
    } refusals[] = {
        {REFUSAL_MEMBER_ADDRESS_TAKEN, 9, "etcdserver: Peer URLs already exists"},
        {REFUSAL_MEMBER_VOTES, 9, "etcdserver: can only promote a learner member"},
        {REFUSAL_MEMBER_BEHIND, 9,
         "etcdserver: can only promote a learner member which is in sync with leader"},
        {REFUSAL_MEMBER_TOO_MANY_LEARN, 9, "etcdserver: too many learner members in cluster"},
        {REFUSAL_MEMBER_TOO_MANY, 9, "synod: the cluster has the maximum number of members"},
        {REFUSAL_MEMBER_NOT_ENOUGH_STARTED, 2,
         "etcdserver: re-configuration failed due to not enough started members"},
        {REFUSAL_MEMBER_UNHEALTHY, 14, "etcdserver: unhealthy cluster"},
    };
    struct rig *rig = rig_open();
    rig_assert_failed(member_remove(rig, 99), 5, "etcdserver: member not found");
    rig_assert_failed(member_promote(rig, 99), 5, "etcdserver: member not found");
    rig_assert_failed(member_update(rig, 99, "http://h:1"), 5, "etcdserver: member not found");
    for (size_t i = 0; i < sizeof refusals / sizeof refusals[0]; i++) {
        rig->replica->refusal = refusals[i].refusal;
        rig_assert_failed(member_promote(rig, 0xb2), refusals[i].code, refusals[i].text);
    }
    rig->replica->fail = STATUS_TIMEOUT;
    rig_assert_failed(member_promote(rig, 0xb2), 14, "etcdserver: request timed out");
    rig_close(rig);
}

static void a_removal_is_between_two_reads(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->hold = true;
    struct exchange *call = member_remove(rig, 0xb2);
    for (uint64_t submitted = 1; submitted <= 3; submitted++) { /* read, removal, read */
        assert_int_equal(rig->replica->submitted, submitted);
        assert_false(call->closed);
        if (submitted < 3)
            fake_replica_release_one(rig->replica);
        rig_turn(rig);
    }
    fake_replica_release(rig->replica);
    rig_turn(rig);
    assert_int_equal(call->grpc_status, 0);
    rig_close(rig);
}

static void a_member_that_removes_itself_answers_without_reading_again(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__MemberRemoveResponse *reply =
        rig_reply(member_remove(rig, 0xa1), &etcdserverpb__member_remove_response__descriptor);
    assert_int_equal(reply->n_members, 1);
    assert_int_equal(rig->replica->submitted, 2);
    etcdserverpb__member_remove_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(members_are_listed_by_id_without_a_revision),
        cmocka_unit_test(a_member_that_is_added_has_an_id_and_no_name),
        cmocka_unit_test(a_learner_is_added_promoted_moved_and_removed),
        cmocka_unit_test(addresses_are_checked_before_anything_is_proposed),
        cmocka_unit_test(refusals_have_the_codes_and_texts_of_etcd),
        cmocka_unit_test(a_removal_is_between_two_reads),
        cmocka_unit_test(a_member_that_removes_itself_answers_without_reading_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
