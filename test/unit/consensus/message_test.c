/* Heads of messages and records, ballots, effects, the list of engines: what goes in comes out, and
 * what is not exactly right does not come in. */
#include "consensus/multipaxos/multipaxos.h"
#include "consensus/raft/raft.h"
#include "consensus/support_cluster.h"
#include "consensus/zab/zab.h"
#include "libc_mem.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct multipaxos_message random_message(struct prng *prng, uint8_t kind)
{
    struct multipaxos_message message = {.kind = kind};
    message.flags = (uint8_t)prng_next(prng);
    message.ballot = (struct ballot){prng_next(prng) >> 2, (uint16_t)prng_next(prng), 1};
    message.delivered_upto = prng_next(prng) >> (2 + prng_below(prng, 60));
    message.from = prng_next(prng) >> (2 + prng_below(prng, 60));
    message.slot = prng_next(prng) >> (2 + prng_below(prng, 60));
    message.id = prng_next(prng);
    message.stamp = prng_next(prng);
    message.echo = prng_next(prng);
    message.vbal = (struct ballot){prng_next(prng) >> 2, (uint16_t)prng_next(prng), 1};
    return message;
}

static void messages_survive_the_round_trip(void **state)
{
    (void)state;
    struct prng prng = prng_seed(1);
    for (uint32_t round = 0; round < 5000; round++) {
        uint8_t kind = (uint8_t)(1 + prng_below(&prng, MESSAGE_KINDS - 1));
        struct multipaxos_message message = random_message(&prng, kind);
        uint8_t first[HEADER_SIZE_MAX];
        uint8_t second[HEADER_SIZE_MAX];
        struct bytes head = header_encode(&multipaxos_messages, &message, first);
        struct multipaxos_message back;
        assert_true(header_decode(&multipaxos_messages, head, &back));
        assert_int_equal(back.kind, kind);
        assert_int_equal(back.flags, message.flags);
        assert_int_equal(ballot_compare(back.ballot, message.ballot), 0);
        assert_int_equal(back.delivered_upto, message.delivered_upto);
        struct bytes again = header_encode(&multipaxos_messages, &back, second);
        assert_true(bytes_equal(head, again));
        for (size_t size = 0; size < head.size; size++)
            assert_false(header_decode(&multipaxos_messages, bytes_of(first, size), &back));
    }
}

static void damaged_heads_never_do_more_than_fail(void **state)
{
    (void)state;
    struct prng prng = prng_seed(2);
    for (uint32_t round = 0; round < 20000; round++) {
        uint8_t bytes[HEADER_SIZE_MAX];
        size_t size = prng_below(&prng, sizeof bytes + 1);
        for (size_t i = 0; i < size; i++)
            bytes[i] = (uint8_t)prng_next(&prng);
        if (size >= 5) {
            bytes[0] = (uint8_t)prng_below(&prng, MESSAGE_KINDS + 1);
            store_u32(bytes + 1, 7);
        }
        struct multipaxos_message message;
        struct multipaxos_record record;
        if (header_decode(&multipaxos_messages, bytes_of(bytes, size), &message)) {
            assert_true(message.slot <= HEADER_NUMBER_MAX);
            assert_true(message.ballot.round <= HEADER_NUMBER_MAX);
        }
        if (header_decode(&multipaxos_records, bytes_of(bytes, size), &record))
            assert_true(record.delivered_upto <= HEADER_NUMBER_MAX);
    }
}

static struct raft_message random_raft_message(struct prng *prng, uint8_t kind)
{
    struct raft_message message = {.kind = kind, .flags = (uint8_t)prng_next(prng)};
    message.term = 2 + (prng_next(prng) >> (3 + prng_below(prng, 58)));
    message.delivered_upto = prng_next(prng) >> (2 + prng_below(prng, 60));
    message.slot = 2 + (prng_next(prng) >> (3 + prng_below(prng, 58)));
    message.log_term = 1 + prng_below(prng, message.term - 1);
    message.prev_term = 1 + prng_below(prng, message.log_term);
    message.first = 1 + prng_below(prng, message.slot);
    message.asked = prng_next(prng) >> 2;
    message.id = prng_next(prng);
    message.stamp = prng_next(prng);
    message.echo = prng_next(prng);
    message.last = message.slot + prng_below(prng, 1000);
    message.last_term = message.log_term + prng_below(prng, message.term - message.log_term + 1);
    return message;
}

static void raft_messages_survive_the_round_trip(void **state)
{
    (void)state;
    struct prng prng = prng_seed(3);
    for (uint32_t round = 0; round < 5000; round++) {
        uint8_t kind = (uint8_t)(1 + prng_below(&prng, RAFT_KINDS - 1));
        struct raft_message message = random_raft_message(&prng, kind);
        uint8_t first[HEADER_SIZE_MAX];
        uint8_t second[HEADER_SIZE_MAX];
        struct bytes head = header_encode(&raft_messages, &message, first);
        struct raft_message back;
        assert_true(header_decode(&raft_messages, head, &back));
        assert_int_equal(back.kind, kind);
        assert_int_equal(back.flags, message.flags);
        assert_int_equal(back.term, message.term);
        assert_int_equal(back.delivered_upto, message.delivered_upto);
        struct bytes again = header_encode(&raft_messages, &back, second);
        assert_true(bytes_equal(head, again));
        for (size_t size = 0; size < head.size; size++)
            assert_false(header_decode(&raft_messages, bytes_of(first, size), &back));
    }
}

static void what_no_raft_member_says_is_malformed(void **state)
{
    (void)state;
    const struct raft_message wrong[] = {
        {.kind = RAFT_APPEND, .term = 2, .slot = 0, .log_term = 1},
        {.kind = RAFT_APPEND, .term = 2, .slot = 2, .log_term = 3, .prev_term = 1},
        {.kind = RAFT_APPEND, .term = 2, .slot = 2, .log_term = 1, .prev_term = 2},
        {.kind = RAFT_APPEND, .term = 2, .slot = 2, .log_term = 1},
        {.kind = RAFT_APPEND, .term = 2, .slot = 1, .log_term = 1, .prev_term = 1},
        {.kind = RAFT_PROBE, .term = 2, .slot = 1},
        {.kind = RAFT_VOTE, .term = 2, .slot = 1, .log_term = 2},
        {.kind = RAFT_PRE_VOTE, .term = 2, .slot = 1},
        {.kind = RAFT_REJECT, .term = 2, .slot = 3, .first = 4},
        {.kind = RAFT_REJECT, .term = 2, .slot = 3},
        {.kind = RAFT_LEND, .term = 2, .slot = 2, .log_term = 1, .prev_term = 1, .last = 2},
        {.kind = RAFT_LEND, .term = 2, .slot = 1, .log_term = 1, .last_term = 1},
        {.kind = RAFT_LEND, .term = 2, .slot = 1, .log_term = 1, .last = 1, .last_term = 3},
        {.kind = RAFT_COMMIT, .term = HEADER_NUMBER_MAX + 1},
        {.kind = RAFT_COMMIT, .term = 1, .delivered_upto = HEADER_NUMBER_MAX + 1},
        {.kind = RAFT_APPENDED, .term = 1, .slot = HEADER_NUMBER_MAX + 1},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        uint8_t buffer[HEADER_SIZE_MAX];
        struct raft_message back;
        assert_false(
            header_decode(&raft_messages, header_encode(&raft_messages, &wrong[i], buffer), &back));
    }
    struct prng prng = prng_seed(4);
    for (uint32_t round = 0; round < 20000; round++) {
        uint8_t bytes[HEADER_SIZE_MAX];
        size_t size = prng_below(&prng, sizeof bytes + 1);
        for (size_t i = 0; i < size; i++)
            bytes[i] = (uint8_t)prng_next(&prng);
        if (size > 0)
            bytes[0] = (uint8_t)prng_below(&prng, RAFT_KINDS + 1);
        char line[256];
        struct text text = text_of(line, sizeof line);
        header_describe(&raft_messages, bytes_of(bytes, size), &text);
        assert_true(text.size > 0);
        assert_false(text.truncated);
    }
}

static void raft_messages_are_described_in_a_few_words(void **state)
{
    (void)state;
    uint8_t buffer[HEADER_SIZE_MAX];
    char line[256];
    struct text text = text_of(line, sizeof line);
    struct raft_message append = {.kind = RAFT_APPEND,
                                  .term = 4,
                                  .delivered_upto = 6,
                                  .slot = 7,
                                  .log_term = 3,
                                  .prev_term = 2};
    header_describe(&raft_messages, header_encode(&raft_messages, &append, buffer), &text);
    assert_string_equal(line, "APPEND term=4 chosen=6 slot=7 prev-term=2 log-term=3");
    text = text_of(line, sizeof line);
    struct raft_message reply = {
        .kind = RAFT_VOTE_REPLY, .flags = RAFT_FLAG_GRANTED, .term = 4, .id = 2};
    header_describe(&raft_messages, header_encode(&raft_messages, &reply, buffer), &text);
    assert_string_equal(line, "VOTE_REPLY term=4 id=2 granted");
    text = text_of(line, sizeof line);
    header_describe(&raft_messages, bytes_of(buffer, 3), &text);
    assert_string_equal(line, "malformed");
}

static void raft_records_and_marks_survive_the_round_trip(void **state)
{
    (void)state;
    struct raft_record record = {0, RAFT_FLAG_JUMP, 9, 65535, 1000};
    uint8_t buffer[HEADER_SIZE_MAX];
    struct bytes head = header_encode(&raft_records, &record, buffer);
    struct raft_record back;
    assert_true(header_decode(&raft_records, head, &back));
    assert_int_equal(back.flags, RAFT_FLAG_JUMP);
    assert_int_equal(back.term, 9);
    assert_int_equal(back.vote, 65535);
    assert_int_equal(back.delivered_upto, 1000);
    assert_false(header_decode(&raft_records, bytes_of(buffer, head.size + 1), &back));
    assert_false(header_decode(&raft_records, bytes_of(buffer, head.size - 1), &back));
    uint8_t mark[TERM_MARK_SIZE];
    uint64_t term;
    assert_true(term_mark_decode(term_mark_encode(9, mark), &term));
    assert_int_equal(term, 9);
    assert_false(term_mark_decode(term_mark_encode(0, mark), &term));
    assert_false(term_mark_decode(term_mark_encode(HEADER_NUMBER_MAX + 1, mark), &term));
    assert_false(term_mark_decode(bytes_of(mark, 7), &term));
    assert_true(TERM_MARK_SIZE <= MARK_MAX);
}

static void records_survive_the_round_trip(void **state)
{
    (void)state;
    struct multipaxos_record record = {0, FLAG_CHOSEN, {9, 3, BALLOT_CLASSIC}, 1000, 0};
    uint8_t buffer[HEADER_SIZE_MAX];
    struct bytes head = header_encode(&multipaxos_records, &record, buffer);
    struct multipaxos_record back;
    assert_true(header_decode(&multipaxos_records, head, &back));
    assert_int_equal(back.flags, FLAG_CHOSEN);
    assert_int_equal(ballot_compare(back.ballot, record.ballot), 0);
    assert_int_equal(back.delivered_upto, 1000);
    assert_false(header_decode(&multipaxos_records, bytes_of(buffer, head.size + 1), &back));
}

/* --- What is on the wire and on disks already --------------------------------------------------
 */

static void assert_bytes(struct bytes head, const char *hex)
{
    char written[2 * HEADER_SIZE_MAX + 1] = "";
    for (size_t i = 0; i < head.size; i++)
        snprintf(written + 2 * i, 3, "%02x", head.data[i]);
    assert_string_equal(written, hex);
}

static void multipaxos_heads_stay_what_they_were(void **state)
{
    (void)state;
    static const char *const expected[MESSAGE_KINDS] = {
        "",
        "01a52c01000000000000020001010607",
        "02a52c010000000000000200010104",
        "03a52c01000000000000020001010204",
        "04a52c010000000000000200010103",
        "05a52c010000000000000200010102030800000000000000090001",
        "06a52c010000000000000200010103",
        "07a52c010000000000000200010103",
        "08a52c0100000000000002000101",
        "09a52c0100000000000002000101",
        "0aa52c01000000000000020001010405",
        "0ba52c01000000000000020001010405",
        "0ca52c010000000000000200010104",
        "0da52c01000000000000020001010304",
        "0ea52c0100000000000002000101",
    };
    uint8_t buffer[HEADER_SIZE_MAX];
    struct multipaxos_message message = {.flags = 0xa5,
                                         .ballot = {300, 2, BALLOT_CLASSIC},
                                         .delivered_upto = 1,
                                         .from = 2,
                                         .slot = 3,
                                         .id = 4,
                                         .lease = 5,
                                         .stamp = 6,
                                         .echo = 7,
                                         .vbal = {8, 9, BALLOT_CLASSIC}};
    for (message.kind = 1; message.kind < MESSAGE_KINDS; message.kind++)
        assert_bytes(header_encode(&multipaxos_messages, &message, buffer), expected[message.kind]);
    struct multipaxos_record record = {
        .flags = FLAG_CHOSEN, .ballot = {300, 2, BALLOT_CLASSIC}, .delivered_upto = 1000};
    assert_bytes(header_encode(&multipaxos_records, &record, buffer),
                 "202c01000000000000020001e807");
}

static void raft_heads_stay_what_they_were(void **state)
{
    (void)state;
    static const char *const expected[RAFT_KINDS] = {
        "",
        "01a5ac02010203090a",
        "02a5ac0201020407",
        "03a5ac02010607",
        "04a5ac0201020407",
        "05a5ac020107",
        "06a5ac0201020304",
        "07a5ac02010203",
        "08a5ac020102",
        "09a5ac0201020405",
        "0aa5ac020102",
        "0ba5ac0201",
        "0ca5ac0201",
        "0da5ac02010708",
        "0ea5ac02010708",
        "0fa5ac020107",
        "10a5ac02010207",
        "11a5ac0201",
        "12a5ac02010203040b0c",
    };
    uint8_t buffer[HEADER_SIZE_MAX];
    struct raft_message message = {.flags = 0xa5,
                                   .term = 300,
                                   .delivered_upto = 1,
                                   .slot = 2,
                                   .prev_term = 3,
                                   .log_term = 4,
                                   .first = 5,
                                   .asked = 6,
                                   .id = 7,
                                   .lease = 8,
                                   .stamp = 9,
                                   .echo = 10,
                                   .last = 11,
                                   .last_term = 12};
    for (message.kind = 1; message.kind < RAFT_KINDS; message.kind++)
        assert_bytes(header_encode(&raft_messages, &message, buffer), expected[message.kind]);
    struct raft_record record = {
        .flags = RAFT_FLAG_JUMP, .term = 300, .vote = 0x8001, .delivered_upto = 1000};
    assert_bytes(header_encode(&raft_records, &record, buffer), "20ac02818002e807");
}

static void zab_heads_stay_what_they_were(void **state)
{
    (void)state;
    static const char *const expected[ZAB_KINDS] = {NULL,
                                                    "01a501020405070809",
                                                    "02a5010203040507",
                                                    "03a5010207",
                                                    "04a50102",
                                                    "05a5010203040507",
                                                    "06a5010204",
                                                    "07a50102040506",
                                                    "08a5010204",
                                                    "09a5010204050607",
                                                    "0aa50102040507",
                                                    "0ba5010204050607",
                                                    "0ca5010204",
                                                    "0da50102",
                                                    "0ea50102",
                                                    "0fa501020a0b0c",
                                                    "10a501020a0b0c",
                                                    "11a501020a0b0c",
                                                    "12a501020a0b0c"};
    uint8_t buffer[HEADER_SIZE_MAX];
    struct zab_header head = {0, 0xa5, 1, 2, 3, 4,
                              5, 6,    7, 8, 9, {.id = 10, .slot = 11, .lease = 12}};
    assert_bytes(header_encode(&zab_records, &head, buffer), "a5010203");
    for (head.kind = 1; head.kind < ZAB_KINDS; head.kind++)
        assert_bytes(header_encode(&zab_messages, &head, buffer), expected[head.kind]);
}

static void ballots_are_ordered_by_round_then_node_then_kind(void **state)
{
    (void)state;
    const struct ballot ordered[] = {
        {0, 0, 0}, {1, 1, BALLOT_FAST}, {1, 1, BALLOT_CLASSIC}, {1, 2, BALLOT_FAST}, {2, 1, 0}};
    for (int i = 0; i < 5; i++)
        for (int k = 0; k < 5; k++) {
            int order = ballot_compare(ordered[i], ordered[k]);
            assert_int_equal((order > 0) - (order < 0), (i > k) - (i < k));
        }
    assert_true(ballot_is_zero(ordered[0]));
    assert_false(ballot_is_zero(ordered[1]));
    uint8_t bytes[BALLOT_SIZE];
    struct writer w = writer_of(bytes, sizeof bytes);
    write_ballot(&w, ordered[3]);
    assert_int_equal(writer_size(&w), BALLOT_SIZE);
    struct reader r = reader_of(writer_bytes(&w));
    assert_int_equal(ballot_compare(read_ballot(&r), ordered[3]), 0);
    assert_true(reader_done(&r));
}

static void effects_keep_order_heads_and_entries(void **state)
{
    (void)state;
    struct mem mem = {.resize = libc_resize};
    struct effects *fx = malloc(sizeof *fx);
    effects_init(fx, (struct lsn){41});
    struct blob *entry = blob_copy(&mem, bytes_text("value"));
    uint8_t head[4] = {1, 2, 3, 4};
    struct lsn lsn = effects_persist(fx, RECORD_ENTRY, 9, bytes_of(head, 4), entry);
    assert_int_equal(lsn.value, 42);
    head[0] = 99; /* the list has its own copy */
    effects_send(fx, 2, bytes_of(head, 2), entry);
    effects_deliver(fx, 9, (struct bytes){0}, NULL);
    effects_reject(fx, 5, 3);
    assert_int_equal(fx->count, 4);
    assert_int_equal(fx->items[0].kind, EFFECT_PERSIST);
    assert_int_equal(fx->items[0].header.data[0], 1);
    assert_int_equal(fx->items[1].header.data[0], 99);
    assert_int_equal(fx->items[3].to, 3);
    assert_int_equal(entry->references, 3);
    effects_clear(fx);
    assert_int_equal(entry->references, 1);
    assert_int_equal(fx->lsn_last.value, 42); /* numbers go on */
    blob_drop(entry);
    assert_int_equal(mem.used, 0);
    free(fx);
}

static void engines_are_found_by_name_and_by_id(void **state)
{
    (void)state;
    assert_ptr_equal(engine_by_name("multipaxos"), &engine_multipaxos);
    assert_ptr_equal(engine_by_id(engine_multipaxos.id), &engine_multipaxos);
    assert_ptr_equal(engine_by_name("raft"), &engine_raft);
    assert_ptr_equal(engine_by_id(2), &engine_raft);
    assert_null(engine_by_name("multipaxo"));
    assert_null(engine_by_id(0));
    for (size_t i = 0; engines_all[i] != NULL; i++)
        for (size_t k = 0; k < i; k++)
            assert_int_not_equal(engines_all[i]->id, engines_all[k]->id);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_survive_the_round_trip),
        cmocka_unit_test(damaged_heads_never_do_more_than_fail),
        cmocka_unit_test(records_survive_the_round_trip),
        cmocka_unit_test(raft_messages_survive_the_round_trip),
        cmocka_unit_test(what_no_raft_member_says_is_malformed),
        cmocka_unit_test(raft_messages_are_described_in_a_few_words),
        cmocka_unit_test(raft_records_and_marks_survive_the_round_trip),
        cmocka_unit_test(multipaxos_heads_stay_what_they_were),
        cmocka_unit_test(raft_heads_stay_what_they_were),
        cmocka_unit_test(zab_heads_stay_what_they_were),
        cmocka_unit_test(ballots_are_ordered_by_round_then_node_then_kind),
        cmocka_unit_test(effects_keep_order_heads_and_entries),
        cmocka_unit_test(engines_are_found_by_name_and_by_id),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
