/* Lease, Maintenance and Health through the whole front. */
#include "backup/database.h"
#include "front_etcd/support_rig.h"
#include "quorum/support_era.h"
#include "store/support_hash.h"
#include "test.h"

#include <health.pb-c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LEASE "/etcdserverpb.Lease/"
#define MAINTENANCE "/etcdserverpb.Maintenance/"

static int64_t grant(struct rig *rig, int64_t id, int64_t ttl, int64_t ttl_expected)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = id;
    request.ttl = ttl;
    Etcdserverpb__LeaseGrantResponse *reply =
        rig_reply(rig_call(rig, LEASE "LeaseGrant", &request.base),
                  &etcdserverpb__lease_grant_response__descriptor);
    int64_t granted = reply->id;
    assert_int_equal(reply->ttl, ttl_expected);
    assert_int_equal(reply->header->revision, 1); /* a grant is no revision */
    etcdserverpb__lease_grant_response__free_unpacked(reply, NULL);
    return granted;
}

static void leases_are_granted_with_the_least_time_or_more(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    assert_int_equal(grant(rig, 5, 1, 2), 5);
    assert_int_equal(grant(rig, 6, 60, 60), 6);
    assert_true(grant(rig, 0, 60, 60) > 0);
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = 5;
    request.ttl = 10;
    rig_assert_failed(rig_call(rig, LEASE "LeaseGrant", &request.base), 9,
                      "etcdserver: lease already exists");
    request.ttl = 9000000001;
    rig_assert_failed(rig_call(rig, LEASE "LeaseGrant", &request.base), 11,
                      "etcdserver: too large lease TTL");
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    revoke.id = 99;
    rig_assert_failed(rig_call(rig, LEASE "LeaseRevoke", &revoke.base), 5,
                      "etcdserver: requested lease not found");
    rig_close(rig);
}

static void assert_kept(struct exchange *stream, int64_t id, int64_t ttl)
{
    Etcdserverpb__LeaseKeepAliveResponse *reply =
        rig_next(stream, &etcdserverpb__lease_keep_alive_response__descriptor);
    assert_non_null(reply);
    assert_int_equal(reply->id, id);
    assert_int_equal(reply->ttl, ttl);
    etcdserverpb__lease_keep_alive_response__free_unpacked(reply, NULL);
}

static void renewals_are_answered_in_order_and_a_missing_lease_with_zero(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    (void)grant(rig, 5, 60, 60);
    rig->replica->hold = true;
    struct exchange *stream = rig_begin(rig, LEASE "LeaseKeepAlive", NULL, NULL);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    for (int64_t id = 4; id < 7; id++) {
        request.id = id;
        rig_send(stream, &request.base);
    }
    rig_end(stream);
    rig_turn(rig);
    assert_null(rig_next(stream, &etcdserverpb__lease_keep_alive_response__descriptor));
    for (int i = 0; i < 3; i++) {
        fake_replica_release(rig->replica); /* one at a time */
        rig_turn(rig);
    }
    assert_kept(stream, 4, 0);
    assert_kept(stream, 5, 60);
    assert_kept(stream, 6, 0);
    assert_int_equal(stream->grpc_status, 0);
    rig_close(rig);
}

static void a_renewal_that_comes_while_others_wait_queues_up_behind_them(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->hold = true;
    struct exchange *stream = rig_begin(rig, LEASE "LeaseKeepAlive", NULL, NULL);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    for (request.id = 4; request.id < 7; request.id++)
        rig_send(stream, &request.base);
    rig_turn(rig);
    fake_replica_release(rig->replica); /* 4 is answered, but the turn has not ended */
    rig_send(stream, &request.base);
    for (int i = 0; i < 4; i++) {
        rig_turn(rig);
        fake_replica_release(rig->replica);
    }
    rig_turn(rig);
    for (int64_t id = 4; id <= 7; id++)
        assert_kept(stream, id, 0);
    rig_close(rig);
}

static void a_bounded_number_of_renewals_is_in_flight(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->hold = true;
    struct exchange *stream = rig_begin(rig, LEASE "LeaseKeepAlive", NULL, NULL);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    for (request.id = 1; request.id <= 6000; request.id++)
        rig_send(stream, &request.base);
    rig_end(stream);
    rig_turn(rig);
    assert_in_range(rig->replica->submitted, 4096, 4096 + METHOD_BURST_MAX);
    for (int i = 0; i < 10; i++) {
        fake_replica_release(rig->replica);
        rig_turn(rig);
    }
    for (int64_t id = 1; id <= 6000; id++)
        assert_kept(stream, id, 0);
    assert_int_equal(stream->grpc_status, 0);
    rig_close(rig);
}

static void a_renewal_that_is_done_early_waits_for_those_before_it(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->hold = true;
    struct exchange *stream = rig_begin(rig, LEASE "LeaseKeepAlive", NULL, NULL);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    for (request.id = 1; request.id <= 3; request.id++)
        rig_send(stream, &request.base);
    rig_turn(rig);
    list_move(&rig->replica->held, rig->replica->held.next); /* 1 is done last */
    fake_replica_release_one(rig->replica);
    fake_replica_release_one(rig->replica);
    rig_turn(rig);
    assert_int_equal(stream->body.size, 0);
    fake_replica_release_one(rig->replica);
    rig_turn(rig);
    for (int64_t id = 1; id <= 3; id++)
        assert_kept(stream, id, 0);
    rig_close(rig);
}

static void a_reset_stream_cancels_its_renewals(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->hold = true;
    struct exchange *stream = rig_begin(rig, LEASE "LeaseKeepAlive", NULL, NULL);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    for (request.id = 1; request.id <= 100; request.id++)
        rig_send(stream, &request.base);
    rig_turn(rig);
    assert_true(rig->front->input_bytes > 0);
    rig_reset(stream);
    rig_turn(rig);
    assert_int_equal(rig->front->input_bytes, 0);
    fake_replica_release(rig->replica);
    rig_close(rig);
}

static void the_time_to_live_of_a_missing_lease_is_minus_one(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    (void)grant(rig, 5, 60, 60);
    struct command put = {.kind = COMMAND_PUT,
                          .put = {.key = bytes_text("k"), .value = bytes_text("v"), .lease = 5}};
    fake_replica_apply(rig->replica, &put);
    rig->replica->ttl_left = 42;
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = 5;
    request.keys = true;
    Etcdserverpb__LeaseTimeToLiveResponse *reply =
        rig_reply(rig_call(rig, LEASE "LeaseTimeToLive", &request.base),
                  &etcdserverpb__lease_time_to_live_response__descriptor);
    assert_int_equal(reply->ttl, 42);
    assert_int_equal(reply->grantedttl, 60);
    assert_int_equal(reply->n_keys, 1);
    rig_assert_data(reply->keys[0], "k");
    etcdserverpb__lease_time_to_live_response__free_unpacked(reply, NULL);
    request.id = 6;
    reply = rig_reply(rig_call(rig, LEASE "LeaseTimeToLive", &request.base),
                      &etcdserverpb__lease_time_to_live_response__descriptor);
    assert_int_equal(reply->ttl, -1);
    assert_int_equal(reply->grantedttl, 0);
    etcdserverpb__lease_time_to_live_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void status_names_what_is_wrong(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->leaderless = true;
    struct command alarm = {.kind = COMMAND_ALARM,
                            .alarm = {.activate = true, .member = 0xa1, .alarm = ALARM_NO_SPACE}};
    fake_replica_apply(rig->replica, &alarm);
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    Etcdserverpb__StatusResponse *reply =
        rig_reply(rig_call(rig, MAINTENANCE "Status", &request.base),
                  &etcdserverpb__status_response__descriptor);
    assert_string_equal(reply->version, ETCD_API_VERSION);
    assert_int_equal(reply->raftterm, 7);
    assert_int_equal(reply->dbsizequota, INT64_C(2147483648));
    assert_int_equal(reply->n_errors, 2);
    assert_string_equal(reply->errors[0], "etcdserver: no leader");
    assert_string_equal(reply->errors[1], "memberID:161 alarm:NOSPACE ");
    etcdserverpb__status_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void a_learner_has_no_vote_and_that_is_no_error(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    rig->replica->voteless = true;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    for (int learns = 0; learns < 2; learns++) {
        rig->replica->members[0].learns = learns;
        Etcdserverpb__StatusResponse *reply =
            rig_reply(rig_call(rig, MAINTENANCE "Status", &request.base),
                      &etcdserverpb__status_response__descriptor);
        assert_true(reply->islearner);
        assert_int_equal(reply->n_errors, learns ? 0 : 1);
        etcdserverpb__status_response__free_unpacked(reply, NULL);
    }
    rig_close(rig);
}

static size_t call_alarm(struct rig *rig, int action, uint64_t member, int kind)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = (Etcdserverpb__AlarmRequest__AlarmAction)action;
    request.memberid = member;
    request.alarm = (Etcdserverpb__AlarmType)kind;
    Etcdserverpb__AlarmResponse *reply =
        rig_reply(rig_call(rig, MAINTENANCE "Alarm", &request.base),
                  &etcdserverpb__alarm_response__descriptor);
    size_t count = reply->n_alarms;
    etcdserverpb__alarm_response__free_unpacked(reply, NULL);
    return count;
}

static void alarms_are_raised_listed_and_lowered(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    assert_int_equal(call_alarm(rig, 0, 0, 0), 0);
    assert_int_equal(call_alarm(rig, 1, 0xb2, 1), 1);
    assert_int_equal(call_alarm(rig, 1, 0, 1), 1);
    assert_int_equal(call_alarm(rig, 0, 0, 0), 2);
    assert_int_equal(call_alarm(rig, 2, 0xb2, 1), 1);
    assert_int_equal(call_alarm(rig, 2, 0xb2, 1), 0); /* it was not there any more */
    Etcdserverpb__AlarmRequest invented = ETCDSERVERPB__ALARM_REQUEST__INIT;
    invented.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    invented.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    invented.memberid = 3;
    rig_assert_failed(rig_call(rig, MAINTENANCE "Alarm", &invented.base), 5,
                      "etcdserver: member not found");
    assert_int_equal(call_alarm(rig, 0, 0, 0), 1);
    rig_close(rig);
}

static void the_leadership_moves_to_a_member_and_to_no_stranger(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    request.targetid = 0xb2;
    Etcdserverpb__MoveLeaderResponse *reply =
        rig_reply(rig_call(rig, MAINTENANCE "MoveLeader", &request.base),
                  &etcdserverpb__move_leader_response__descriptor);
    assert_null(reply->header);
    etcdserverpb__move_leader_response__free_unpacked(reply, NULL);
    request.targetid = 1;
    rig_assert_failed(rig_call(rig, MAINTENANCE "MoveLeader", &request.base), 9,
                      "etcdserver: bad leader transferee");
    rig->replica->leaderless = true;
    rig_turn(rig);
    rig_assert_failed(rig_call(rig, MAINTENANCE "MoveLeader", &request.base), 9,
                      "etcdserver: not leader");
    rig_close(rig);
}

static struct buffer snapshot_take(struct rig *rig)
{
    struct buffer file;
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct exchange *stream = rig_call(rig, MAINTENANCE "Snapshot", &request.base);
    Etcdserverpb__SnapshotResponse *piece;
    uint64_t remaining = 1;
    buffer_init(&file, fake_mem(), SIZE_MAX / 2);
    while ((piece = rig_next(stream, &etcdserverpb__snapshot_response__descriptor)) != NULL) {
        assert_int_not_equal(remaining, 0); /* only the last piece says so */
        remaining = piece->remaining_bytes;
        buffer_append(&file, bytes_of(piece->blob.data, piece->blob.len));
        etcdserverpb__snapshot_response__free_unpacked(piece, NULL);
    }
    assert_int_equal(remaining, 0);
    assert_int_equal(stream->grpc_status, 0);
    return file;
}

/* The same contents, as far as a client can tell. */
static void assert_same_store(struct store *a, struct store *b)
{
    assert_int_equal(store_revision(a), store_revision(b));
    assert_int_equal(store_compacted(a), store_compacted(b));
    assert_int_equal(store_leases(a), store_leases(b));
    assert_int_equal(hash_at_once(a, 0), hash_at_once(b, 0));
}

static struct store *restored(struct bytes file, const struct database_change *change)
{
    char line[256];
    struct text error = text_of(line, sizeof line);
    struct database database;
    struct store *store = store_new(fake_mem());
    assert_int_equal(database_open(file, false, &error, &database), STATUS_OK);
    assert_true(database.summed);
    assert_int_equal(database_restore(&database, change, store, &error), STATUS_OK);
    return store;
}

static void fill(struct rig *rig)
{
    const struct command grant = {.kind = COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(7, 60)};
    struct command put = {.kind = COMMAND_PUT};
    char key[16];
    fake_replica_apply(rig->replica, &grant);
    for (int i = 0; i < 20000; i++) {
        snprintf(key, sizeof key, "key%d", i % 15000);
        put.put.key = bytes_text(key);
        put.put.value = bytes_text("a value of some length, so that it takes slices");
        put.put.lease = i % 100 == 0 ? 7 : 0;
        fake_replica_apply(rig->replica, &put);
    }
    struct command delete = {.kind = COMMAND_DELETE, .delete.range.key = bytes_text("key3")};
    fake_replica_apply(rig->replica, &delete);
}

static void a_snapshot_is_a_database_that_can_be_restored(void **state)
{
    (void)state;
    static const struct database_change none = {.bump = 0};
    struct rig *rig = rig_open();
    struct store *store = machine_store(rig->replica->machine);
    fill(rig);
    for (int compacted = 0; compacted < 2; compacted++) {
        struct buffer file = snapshot_take(rig);
        assert_int_equal(file.size % BOLT_PAGE, DATABASE_SUM_SIZE);
        struct store *copy = restored(buffer_bytes(&file), &none);
        assert_same_store(store, copy);
        store_free(copy);
        buffer_release(&file);
        struct command compact = {.kind = COMMAND_COMPACT,
                                  .payload =
                                      COMPACT_PAYLOAD(.revision = store_revision(store) - 5)};
        fake_replica_apply(rig->replica, &compact);
    }
    rig_close(rig);
}

static void a_restored_revision_can_be_raised_and_compacted(void **state)
{
    (void)state;
    static const struct database_change raise = {.bump = 1000};
    static const struct database_change compact = {.bump = 1000, .mark_compacted = true};
    struct rig *rig = rig_open();
    fake_replica_put(rig->replica, "a", "1");
    fake_replica_put(rig->replica, "a", "2");
    struct buffer file = snapshot_take(rig);
    struct store *store = restored(buffer_bytes(&file), &raise);
    assert_int_equal(store_revision(store), 1003);
    assert_int_equal(store_compacted(store), 0);
    store_free(store);
    store = restored(buffer_bytes(&file), &compact);
    assert_int_equal(store_revision(store), 1003);
    assert_int_equal(store_compacted(store), 1003);
    assert_int_equal(store_keys(store), 1);
    store_free(store);
    buffer_release(&file);
    rig_close(rig);
}

static void users_apply_name(struct rig *rig, enum users_verb verb)
{
    struct command command = {.kind = COMMAND_USERS,
                              .payload = USERS_PAYLOAD(.verb = verb, .name = bytes_text("u"),
                                                       .value = bytes_text("hash"))};
    fake_replica_apply(rig->replica, &command);
}

/* A token of whoever knew an earlier password may still be signed, and not too old. */
static void what_was_proved_before_a_backup_counts_as_little_behind_it(void **state)
{
    (void)state;
    char line[256];
    struct text error = text_of(line, sizeof line);
    struct database database;
    struct users users;
    struct rig *rig = rig_open();
    const struct users *before = machine_users(rig->replica->machine);
    users_apply_name(rig, USERS_ADD);
    for (int i = 0; i < 5; i++)
        users_apply_name(rig, USERS_PASSWORD);
    struct buffer file = snapshot_take(rig);
    users_init(&users, fake_mem());
    assert_int_equal(database_open(buffer_bytes(&file), false, &error, &database), STATUS_OK);
    assert_int_equal(database_users(&database, &users, &error), STATUS_OK);
    users_apply_name(rig, USERS_PASSWORD); /* nor does one that was given after the backup */
    assert_true(users.users[0].since > before->revision);
    users_release(&users);
    buffer_release(&file);
    rig_close(rig);
}

static void a_damaged_database_is_refused(void **state)
{
    (void)state;
    char line[256];
    struct text error = text_of(line, sizeof line);
    struct database database;
    struct rig *rig = rig_open();
    fake_replica_put(rig->replica, "a", "1");
    struct buffer file = snapshot_take(rig);
    file.data[file.size - 100] ^= 1;
    assert_int_equal(database_open(buffer_bytes(&file), false, &error, &database), STATUS_CORRUPT);
    assert_string_equal(line, "is damaged or truncated: its checksum does not match");
    buffer_release(&file);
    rig_close(rig);
}

static void a_snapshot_ends_when_another_state_takes_the_place(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    char key[16];
    for (int i = 0; i < 30000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        fake_replica_put(rig->replica, key, "a value of some length, so that it takes slices");
    }
    rig->lazy = true;
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct exchange *stream = rig_call(rig, MAINTENANCE "Snapshot", &request.base);
    assert_false(stream->closed);
    struct era era = era_of(1);
    struct machine *old = rig->replica->machine;
    rig->replica->machine = machine_new(fake_mem(), &era);
    machine_free(old);
    rig_take(stream);
    rig_wait(rig, stream);
    assert_int_equal(stream->grpc_status, 14);
    rig_close(rig);
}

static void a_snapshot_waits_for_a_client_that_does_not_take_it(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    char key[16];
    char value[2000];
    memset(value, 'v', sizeof value - 1);
    value[sizeof value - 1] = '\0';
    for (int i = 0; i < 2000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        fake_replica_put(rig->replica, key, value);
    }
    rig->lazy = true;
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct exchange *stream = rig_call(rig, MAINTENANCE "Snapshot", &request.base);
    assert_false(stream->closed);
    assert_int_equal(etcd_of(rig->front)->snapshots, 1);
    rig_reset(stream);
    rig_turn(rig);
    assert_int_equal(etcd_of(rig->front)->snapshots, 0);
    rig_close(rig);
}

static int64_t hash_compact_revision(struct rig *rig)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    Etcdserverpb__HashKVResponse *reply =
        rig_reply(rig_call(rig, MAINTENANCE "HashKV", &request.base),
                  &etcdserverpb__hash_kvresponse__descriptor);
    int64_t revision = reply->compact_revision;
    assert_int_equal(reply->hash_revision, reply->header->revision);
    etcdserverpb__hash_kvresponse__free_unpacked(reply, NULL);
    return revision;
}

static void a_hash_of_what_was_never_compacted_says_minus_one(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    assert_int_equal(hash_compact_revision(rig), -1);
    Etcdserverpb__CompactionRequest compact = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compact.revision = 1;
    Etcdserverpb__CompactionResponse *reply =
        rig_reply(rig_call(rig, "/etcdserverpb.KV/Compact", &compact.base),
                  &etcdserverpb__compaction_response__descriptor);
    etcdserverpb__compaction_response__free_unpacked(reply, NULL);
    assert_int_equal(hash_compact_revision(rig), 1);
    rig_close(rig);
}

static Etcdserverpb__HashKVResponse *hash_reply(struct exchange *exchange)
{
    return rig_reply(exchange, &etcdserverpb__hash_kvresponse__descriptor);
}

static void nobody_waits_for_a_hash_and_it_is_of_one_revision(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    char key[16];
    for (int i = 0; i < 20000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        fake_replica_put(rig->replica, key, "a value of some length, so that it takes slices");
    }
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    Etcdserverpb__HashKVResponse *before =
        hash_reply(rig_call(rig, MAINTENANCE "HashKV", &request.base));
    struct exchange *hash = rig_begin(rig, MAINTENANCE "HashKV", NULL, NULL);
    rig_send(hash, &request.base);
    rig_end(hash);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_data("key9");
    struct exchange *written = rig_call(rig, "/etcdserverpb.KV/Put", &put.base);
    assert_int_equal(written->grpc_status, 0);
    assert_true(written->closed_as < hash->closed_as);
    Etcdserverpb__HashKVResponse *after = hash_reply(hash);
    assert_int_equal(after->hash, before->hash);
    assert_int_equal(after->hash_revision, before->hash_revision);
    assert_int_equal(after->header->revision, before->header->revision);
    etcdserverpb__hash_kvresponse__free_unpacked(before, NULL);
    etcdserverpb__hash_kvresponse__free_unpacked(after, NULL);
    rig_close(rig);
}

static void the_loop_sleeps_while_a_defragmentation_waits(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    struct exchange *calls[2];
    rig->replica->repacking = true;
    for (size_t i = 0; i < COUNT_OF(calls); i++) {
        calls[i] = rig_begin(rig, "/etcdserverpb.Maintenance/Defragment", NULL, NULL);
        rig_send(calls[i], &request.base);
        rig_end(calls[i]);
    }
    for (int steps = 0; rig_step(rig); steps++)
        assert_true(steps < 100);
    rig_reset(calls[0]);
    rig_turn(rig);
    assert_false(calls[1]->closed);
    rig->replica->repacking = false;
    rig_wait(rig, calls[1]);
    assert_int_equal(calls[1]->grpc_status, GRPC_OK);
    rig_close(rig);
}

static void health_is_told_for_the_whole_server_only(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    static char other[] = "other";
    Grpc__Health__V1__HealthCheckRequest request = GRPC__HEALTH__V1__HEALTH_CHECK_REQUEST__INIT;
    Grpc__Health__V1__HealthCheckResponse *reply =
        rig_reply(rig_call(rig, "/grpc.health.v1.Health/Check", &request.base),
                  &grpc__health__v1__health_check_response__descriptor);
    assert_int_equal(reply->status, 1);
    grpc__health__v1__health_check_response__free_unpacked(reply, NULL);
    request.service = other;
    rig_assert_failed(rig_call(rig, "/grpc.health.v1.Health/Check", &request.base), 5,
                      "unknown service");
    struct exchange *stream = rig_call(rig, "/grpc.health.v1.Health/Watch", &request.base);
    reply = rig_next(stream, &grpc__health__v1__health_check_response__descriptor);
    assert_int_equal(reply->status, 3);
    grpc__health__v1__health_check_response__free_unpacked(reply, NULL);
    assert_false(stream->closed);
    rig_close(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leases_are_granted_with_the_least_time_or_more),
        cmocka_unit_test(renewals_are_answered_in_order_and_a_missing_lease_with_zero),
        cmocka_unit_test(a_renewal_that_comes_while_others_wait_queues_up_behind_them),
        cmocka_unit_test(a_bounded_number_of_renewals_is_in_flight),
        cmocka_unit_test(a_renewal_that_is_done_early_waits_for_those_before_it),
        cmocka_unit_test(a_reset_stream_cancels_its_renewals),
        cmocka_unit_test(the_time_to_live_of_a_missing_lease_is_minus_one),
        cmocka_unit_test(status_names_what_is_wrong),
        cmocka_unit_test(a_learner_has_no_vote_and_that_is_no_error),
        cmocka_unit_test(alarms_are_raised_listed_and_lowered),
        cmocka_unit_test(the_leadership_moves_to_a_member_and_to_no_stranger),
        cmocka_unit_test(a_snapshot_is_a_database_that_can_be_restored),
        cmocka_unit_test(a_restored_revision_can_be_raised_and_compacted),
        cmocka_unit_test(what_was_proved_before_a_backup_counts_as_little_behind_it),
        cmocka_unit_test(a_damaged_database_is_refused),
        cmocka_unit_test(a_snapshot_ends_when_another_state_takes_the_place),
        cmocka_unit_test(a_snapshot_waits_for_a_client_that_does_not_take_it),
        cmocka_unit_test(a_hash_of_what_was_never_compacted_says_minus_one),
        cmocka_unit_test(nobody_waits_for_a_hash_and_it_is_of_one_revision),
        cmocka_unit_test(the_loop_sleeps_while_a_defragmentation_waits),
        cmocka_unit_test(health_is_told_for_the_whole_server_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
