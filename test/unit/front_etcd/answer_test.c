/* What waits for clients: how much of it there is, whom it keeps waiting, and what is refused. */
#include "front/server/call.h"
#include "front_etcd/support_rig.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KV "/etcdserverpb.KV/"
#define KEYS 64
#define KIB ((size_t)1024)
#define MIB ((size_t)1024 * 1024)
#define TOO_LARGE                                                                                  \
    "grpc: trying to send message larger than max; nothing was changed: leave out prev_kv, give "  \
    "the transaction's ranges a limit, compare fewer keys, or read outside the transaction"
#define DELETE_TOO_LARGE                                                                           \
    "grpc: trying to send message larger than max; nothing was deleted: delete without the "       \
    "previous values (prev_kv), "                                                                  \
    "or a smaller range at a time"

static void put(struct rig *rig, const char *key, char mail, size_t size)
{
    char *value = malloc(size + 1);
    memset(value, mail, size);
    value[size] = '\0';
    fake_replica_put(rig->replica, key, value);
    free(value);
}

/* So many keys k00, k01, ... with values of this size, each of another message. */
static void fill(struct rig *rig, int keys, size_t size)
{
    char key[16];
    for (int i = 0; i < keys; i++) {
        snprintf(key, sizeof key, "k%02d", i);
        put(rig, key, (char)('0' + i), size);
    }
}

static Etcdserverpb__RangeRequest everything(void)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_data("k");
    range.range_end = rig_data("l");
    return range;
}

/* A transaction of ranges over everything, and perhaps a put. */
struct reading {
    Etcdserverpb__RangeRequest range;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__RequestOp ops[RIG_CALLS_MAX];
    Etcdserverpb__RequestOp *pointers[RIG_CALLS_MAX];
    Etcdserverpb__TxnRequest txn;
};

static const ProtobufCMessage *reading_of(struct reading *reading, size_t ranges, bool write)
{
    *reading = (struct reading){.range = everything(),
                                .put = ETCDSERVERPB__PUT_REQUEST__INIT,
                                .txn = ETCDSERVERPB__TXN_REQUEST__INIT};
    reading->put.key = rig_data("written");
    for (size_t i = 0; i < ranges + write; i++) {
        Etcdserverpb__RequestOp *op = &reading->ops[i];
        etcdserverpb__request_op__init(op);
        op->request_case = i == ranges ? ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT
                                       : ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        if (i == ranges)
            op->request_put = &reading->put;
        else
            op->request_range = &reading->range;
        reading->pointers[i] = op;
    }
    reading->txn.n_success = ranges + write;
    reading->txn.success = reading->pointers;
    return &reading->txn.base;
}

/* The client reads again what it has left so far. */
static void take_all(struct rig *rig)
{
    rig->lazy = false;
    for (uint32_t i = 0; i < rig->exchanges_count; i++) {
        struct exchange *exchange = &rig->exchanges[i];
        nghttp2_session_consume(rig->client, exchange->stream, exchange->body.size);
    }
    rig_turn(rig);
}

static size_t waiting(const struct rig *rig)
{
    return rig->socket->session->output_bytes + rig->front->held_bytes;
}

static bool written(const struct rig *rig)
{
    struct kv kv;
    return store_get(machine_store(rig->replica->machine), bytes_text("written"), NULL, &kv);
}

static void a_range_that_is_not_read_is_not_made(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    fill(rig, KEYS, 100 * KIB);
    rig->lazy = true;
    Etcdserverpb__RangeRequest range = everything();
    struct exchange *call = rig_call(rig, KV "Range", &range.base);
    assert_false(call->closed);
    assert_true(waiting(rig) > 0 && waiting(rig) < MIB);
    take_all(rig);
    Etcdserverpb__RangeResponse *reply = rig_reply(call, &etcdserverpb__range_response__descriptor);
    assert_int_equal(reply->n_kvs, KEYS);
    assert_int_equal(reply->count, KEYS);
    for (int i = 0; i < KEYS; i++)
        assert_int_equal(reply->kvs[i]->value.data[100 * KIB - 1], '0' + i);
    etcdserverpb__range_response__free_unpacked(reply, NULL);
    assert_int_equal(waiting(rig), 0);
    rig_close(rig);
}

static void a_connection_has_its_share_whatever_it_asks_for(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 400 * KIB});
    fill(rig, KEYS, 10 * KIB);
    rig->lazy = true;
    Etcdserverpb__RangeRequest range = everything();
    struct exchange *calls[20];
    for (int i = 0; i < 20; i++)
        calls[i] = rig_call(rig, KV "Range", &range.base);
    assert_true(waiting(rig) < 600 * KIB);
    /* Who asks for little on the same connection is not refused for it. */
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_data("other");
    struct exchange *small = rig_call(rig, KV "Put", &request.base);
    take_all(rig);
    assert_int_equal(small->grpc_status, 0);
    for (int i = 0; i < 20; i++) {
        Etcdserverpb__RangeResponse *reply =
            rig_reply(calls[i], &etcdserverpb__range_response__descriptor);
        assert_int_equal(reply->n_kvs, KEYS);
        etcdserverpb__range_response__free_unpacked(reply, NULL);
    }
    rig_close(rig);
}

static void of_what_has_to_be_kept_the_oldest_goes(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 2 * MIB});
    struct reading reading;
    rig->lazy = true;
    rig->replica->hold = true;
    struct exchange *calls[4]; /* they grow to 800 KiB each after they were admitted */
    for (int i = 0; i < 4; i++)
        calls[i] = rig_call(rig, KV "Txn", reading_of(&reading, 1, true));
    fill(rig, 8, 100 * KIB);
    fake_replica_release(rig->replica);
    rig_turn(rig);
    assert_true(waiting(rig) < 3 * MIB);
    take_all(rig);
    for (int i = 0; i < 2; i++)
        rig_assert_failed(calls[i], 14, failure_not_taken.text);
    for (int i = 2; i < 4; i++) {
        Etcdserverpb__TxnResponse *reply =
            rig_reply(calls[i], &etcdserverpb__txn_response__descriptor);
        assert_int_equal(reply->responses[0]->response_range->n_kvs, 8);
        etcdserverpb__txn_response__free_unpacked(reply, NULL);
    }
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

static void reads_wait_for_the_budget(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 2 * MIB});
    struct reading reading;
    fill(rig, 8, 100 * KIB);
    rig->lazy = true;
    struct exchange *calls[4]; /* of 800 KiB each */
    for (int i = 0; i < 4; i++)
        calls[i] = rig_call(rig, KV "Txn", reading_of(&reading, 1, false));
    assert_true(rig->front->held_bytes <= MIB);
    take_all(rig);
    for (int i = 0; i < 4; i++) {
        Etcdserverpb__TxnResponse *reply =
            rig_reply(calls[i], &etcdserverpb__txn_response__descriptor);
        assert_int_equal(reply->responses[0]->response_range->n_kvs, 8);
        etcdserverpb__txn_response__free_unpacked(reply, NULL);
    }
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

static void a_write_waits_for_the_budget_before_it_is_proposed(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 4 * MIB});
    struct reading reading;
    fill(rig, 8, 100 * KIB);
    rig->lazy = true;
    rig->replica->hold = true;
    uint64_t submitted = rig->replica->submitted;
    struct exchange *calls[8]; /* of 800 KiB each */
    for (int i = 0; i < 8; i++)
        calls[i] = rig_call(rig, KV "Txn", reading_of(&reading, 1, true));
    assert_int_equal(rig->replica->submitted - submitted, 3); /* one is in the express lane */
    rig_reset(calls[0]);                                      /* returns its reservation */
    rig_reset(calls[3]);                                      /* is never proposed */
    rig_turn(rig);
    rig->replica->hold = false;
    fake_replica_release(rig->replica);
    take_all(rig);
    for (int i = 4; i < 8; i++)
        assert_true(calls[i]->closed && calls[i]->grpc_status == 0);
    assert_int_equal(rig->replica->submitted - submitted, 7);
    assert_int_equal(rig->front->lanes[LANE_LARGE].used, 0);
    assert_int_equal(rig->socket->session->reserved, 0);
    rig_close(rig);
}

static void huge_responses_do_not_delay_large_ones(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 16 * MIB});
    struct reading reading;
    fill(rig, 8, 100 * KIB);
    rig->lazy = true;
    for (int i = 0; i < 2; i++) /* one is not read, and the other waits */
        (void)rig_call(rig, KV "Txn", reading_of(&reading, 10, false));
    uint64_t held = rig->front->held_bytes;
    assert_in_range(held, 7 * MIB, 8 * MIB);
    (void)rig_call(rig, KV "Txn", reading_of(&reading, 1, false));
    assert_in_range(rig->front->held_bytes - held, 800 * KIB, MIB);
    take_all(rig);
    assert_int_equal(rig->front->held_bytes, 0);
    assert_int_equal(rig->front->calls_cut, 0);
    rig_close(rig);
}

/* All clients answer pings, and none may be cut. */
static void a_huge_response_waits_for_the_express_lane(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = 10 * MIB});
    struct reading reading;
    struct exchange *large[9];
    fill(rig, 8, 100 * KIB);
    rig->lazy = true;
    rig->replica->hold = true;
    for (int i = 0; i < 9; i++)
        large[i] = rig_call(rig, KV "Txn", reading_of(&reading, 1, true));
    rig_turn(rig);
    assert_in_range(rig->front->lanes[LANE_EXPRESS].used, 2 * MIB, 3 * MIB);
    for (int i = 0; i < 3; i++)
        rig_reset(large[i]);
    rig_turn(rig);
    (void)rig_call(rig, KV "Txn", reading_of(&reading, 9, true));
    assert_int_equal(rig->front->lanes[LANE_HUGE].used, 0);
    rig->replica->hold = false;
    fake_replica_release(rig->replica);
    take_all(rig);
    assert_int_equal(rig->front->calls_cut, 0);
    rig_close(rig);
}

static void sorted_ranges_wait_for_the_budget(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = MIB});
    char key[16];
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof key, "k%04d", i);
        put(rig, key, 'v', 100);
    }
    Etcdserverpb__RangeRequest range = everything();
    range.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    rig->lazy = true;
    struct exchange *calls[12];
    for (int i = 0; i < 12; i++)
        calls[i] = rig_begin(rig, KV "Range", NULL, NULL);
    for (int i = 0; i < 12; i++) {
        rig_send(calls[i], &range.base);
        rig_end(calls[i]);
    }
    rig_turn(rig);
    take_all(rig);
    for (int i = 0; i < 12; i++) {
        Etcdserverpb__RangeResponse *reply =
            rig_reply(calls[i], &etcdserverpb__range_response__descriptor);
        assert_int_equal(reply->n_kvs, 5000);
        rig_assert_data(reply->kvs[0]->key, "k4999");
        etcdserverpb__range_response__free_unpacked(reply, NULL);
    }
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

static void a_transaction_that_would_read_too_much_changes_nothing(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct reading reading;
    fill(rig, 8, 100 * KIB);
    uint64_t submitted = rig->replica->submitted;
    rig_assert_failed(rig_call(rig, KV "Txn", reading_of(&reading, 30, true)), 8, TOO_LARGE);
    assert_int_equal(rig->replica->submitted, submitted);
    rig_assert_failed(rig_call(rig, KV "Txn", reading_of(&reading, 30, false)), 8, TOO_LARGE);
    Etcdserverpb__DeleteRangeRequest delete = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    delete.key = rig_data("k");
    delete.range_end = rig_data("l");
    delete.prev_kv = true;
    fill(rig, 20, MIB);
    rig_assert_failed(rig_call(rig, KV "DeleteRange", &delete.base), 8, DELETE_TOO_LARGE);
    delete.prev_kv = false;
    struct exchange *deletion = rig_call(rig, KV "DeleteRange", &delete.base);
    assert_int_equal(deletion->grpc_status, 0);
    assert_false(written(rig));
    rig_close(rig);
}

/* Between the check and the log others go on writing. */
static void an_answer_that_grew_on_its_way_is_lost_and_what_was_written_stands(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct reading reading;
    fill(rig, 8, 1 * KIB);
    rig->replica->hold = true;
    struct exchange *call = rig_call(rig, KV "Txn", reading_of(&reading, 30, true));
    fill(rig, 8, 100 * KIB);
    fake_replica_release(rig->replica);
    rig_turn(rig);
    rig_assert_failed(call, 8, failure_response_lost.text);
    assert_true(written(rig));
    rig_close(rig);
}

/* The keys of a lease: there is no way to ask for some of them. */
static void what_cannot_be_asked_for_in_parts_is_given_whole(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct command grant = {.kind = COMMAND_LEASE_GRANT,
                            .payload = LEASE_PAYLOAD(.id = 5, .ttl = 60)};
    fake_replica_apply(rig->replica, &grant);
    char *key = malloc(MIB);
    memset(key, 'k', MIB);
    for (int i = 0; i < 10; i++) {
        key[0] = (char)('0' + i);
        struct command command = {.kind = COMMAND_PUT,
                                  .put = {.key = bytes_of(key, MIB), .lease = 5}};
        fake_replica_apply(rig->replica, &command);
    }
    free(key);
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = 5;
    request.keys = true;
    Etcdserverpb__LeaseTimeToLiveResponse *reply =
        rig_reply(rig_call(rig, "/etcdserverpb.Lease/LeaseTimeToLive", &request.base),
                  &etcdserverpb__lease_time_to_live_response__descriptor);
    assert_int_equal(reply->n_keys, 10);
    assert_int_equal(reply->keys[9].data[0], '9');
    etcdserverpb__lease_time_to_live_response__free_unpacked(reply, NULL);
    rig_close(rig);
}

static void a_large_sorted_range_is_sorted_in_slices(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    char key[16];
    enum {
        COUNT = 5000
    };
    for (int i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "k%04d", i * 7 % COUNT);
        fake_replica_put(rig->replica, key, "v");
    }
    Etcdserverpb__RangeRequest range = everything();
    range.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    for (range.limit = 0; range.limit <= 3000; range.limit += 3000) {
        Etcdserverpb__RangeResponse *reply = rig_reply(rig_call(rig, KV "Range", &range.base),
                                                       &etcdserverpb__range_response__descriptor);
        assert_int_equal(reply->n_kvs, range.limit == 0 ? COUNT : range.limit);
        assert_int_equal(reply->more, range.limit != 0);
        assert_int_equal(reply->count, COUNT);
        for (size_t i = 0; i < reply->n_kvs; i++)
            assert_int_equal(reply->kvs[i]->mod_revision, COUNT + 1 - (int64_t)i);
        etcdserverpb__range_response__free_unpacked(reply, NULL);
    }
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

/* A response of a watch that is kept, and one that was made while it was. */
static void a_stream_says_everything_in_its_order(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    create.key = rig_data("k00");
    create.start_revision = 1;
    fill(rig, 1, MIB);
    rig->lazy = true;
    struct exchange *stream = rig_begin(rig, "/etcdserverpb.Watch/Watch", NULL, NULL);
    rig_send(stream, &request.base);
    rig_turn(rig);
    assert_true(rig->front->held_bytes >= MIB);
    rig_send(stream, &request.base);
    rig_turn(rig);
    take_all(rig);
    for (int i = 0; i < 4; i++) {
        Etcdserverpb__WatchResponse *response =
            rig_next(stream, &etcdserverpb__watch_response__descriptor);
        assert_non_null(response);
        assert_int_equal(response->created, i % 2 == 0);
        assert_int_equal(response->watch_id, i / 2);
        assert_int_equal(response->n_events, i % 2);
        etcdserverpb__watch_response__free_unpacked(response, NULL);
    }
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

static void send_watch(struct exchange *stream, const char *key, const char *end, bool fragment)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    create.key = rig_data(key);
    create.range_end = rig_data(end);
    create.fragment = fragment;
    rig_send(stream, &request.base);
}

/* A deletion of many keys: one message or its fragments, and a request that came in the middle of
 * it is answered behind it. */
static void a_large_revision_is_sent_as_a_whole_and_not_held(void **state)
{
    (void)state;
    enum {
        COUNT = 20000
    };
    for (int fragment = 0; fragment < 2; fragment++) {
        struct rig *rig = rig_open();
        char key[16];
        for (int i = 0; i < COUNT; i++) {
            snprintf(key, sizeof key, "k%06d", i);
            fake_replica_put(rig->replica, key, "v");
        }
        struct exchange *stream = rig_begin(rig, "/etcdserverpb.Watch/Watch", NULL, NULL);
        send_watch(stream, "k", "l", fragment);
        rig_turn(rig);
        rig->lazy = true;
        struct command deletion = {.kind = COMMAND_DELETE,
                                   .delete = {.range = {bytes_text("k"), bytes_text("l")}}};
        fake_replica_apply(rig->replica, &deletion);
        rig_turn(rig);
        assert_true(waiting(rig) > 0 && waiting(rig) < MIB / 2);
        send_watch(stream, "x", "", false);
        rig_end(stream);
        rig_turn(rig);
        take_all(rig);
        size_t events = 0;
        size_t messages = 0;
        Etcdserverpb__WatchResponse *response;
        while ((response = rig_next(stream, &etcdserverpb__watch_response__descriptor)) != NULL) {
            assert_int_equal(response->created, response->n_events == 0);
            for (size_t i = 0; i < response->n_events; i++) {
                snprintf(key, sizeof key, "k%06d", (int)events++);
                rig_assert_data(response->events[i]->kv->key, key);
            }
            assert_int_equal(response->fragment, events > 0 && events < COUNT);
            messages += response->n_events > 0;
            etcdserverpb__watch_response__free_unpacked(response, NULL);
        }
        assert_int_equal(events, COUNT);
        assert_true(fragment ? messages > 2 : messages == 1);
        assert_false(stream->closed); /* a half-closed watch stays open */
        rig_close(rig);
    }
}

static void who_does_not_read_may_not_ask(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct exchange *stream = rig_begin(rig, "/etcdserverpb.Lease/LeaseKeepAlive", NULL, NULL);
    enum {
        COUNT = 20000
    };
    rig->lazy = true;
    request.id = 5;
    for (int i = 0; i < COUNT; i++)
        rig_send(stream, &request.base);
    rig_end(stream);
    rig_turn(rig);
    assert_true(rig->replica->submitted < COUNT / 2);
    assert_true(waiting(rig) < 64 * KIB);
    for (int i = 0; i < 20; i++)
        take_all(rig);
    assert_int_equal(rig->replica->submitted, COUNT);
    assert_int_equal(stream->grpc_status, 0);
    rig_close(rig);
}

static void what_is_held_goes_with_its_call(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct reading reading;
    fill(rig, 8, 100 * KIB);
    rig->lazy = true;
    struct exchange *reset = rig_call(rig, KV "Txn", reading_of(&reading, 1, false));
    (void)rig_call(rig, KV "Txn", reading_of(&reading, 1, false));
    uint64_t held = rig->front->held_bytes;
    rig_reset(reset);
    rig_turn(rig);
    assert_true(rig->front->held_bytes < held);
    rig_reconnect(rig);
    rig_turn(rig);
    assert_int_equal(rig->front->held_bytes, 0);
    rig_close(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_range_that_is_not_read_is_not_made),
        cmocka_unit_test(a_connection_has_its_share_whatever_it_asks_for),
        cmocka_unit_test(of_what_has_to_be_kept_the_oldest_goes),
        cmocka_unit_test(reads_wait_for_the_budget),
        cmocka_unit_test(a_write_waits_for_the_budget_before_it_is_proposed),
        cmocka_unit_test(huge_responses_do_not_delay_large_ones),
        cmocka_unit_test(a_huge_response_waits_for_the_express_lane),
        cmocka_unit_test(sorted_ranges_wait_for_the_budget),
        cmocka_unit_test(a_transaction_that_would_read_too_much_changes_nothing),
        cmocka_unit_test(an_answer_that_grew_on_its_way_is_lost_and_what_was_written_stands),
        cmocka_unit_test(what_cannot_be_asked_for_in_parts_is_given_whole),
        cmocka_unit_test(a_large_sorted_range_is_sorted_in_slices),
        cmocka_unit_test(a_stream_says_everything_in_its_order),
        cmocka_unit_test(a_large_revision_is_sent_as_a_whole_and_not_held),
        cmocka_unit_test(who_does_not_read_may_not_ask),
        cmocka_unit_test(what_is_held_goes_with_its_call),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
