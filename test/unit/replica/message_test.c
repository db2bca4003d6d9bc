/* Messages between members survive the round trip, and nothing else is taken for one. */
#include "replica/message.h"
#include "test.h"

#include <string.h>

static struct message sample(enum message_kind kind)
{
    struct message m = {.kind = kind, .incarnation = UINT64_C(0xfedcba9876543210), .log = 5};
    switch (kind) {
    case MESSAGE_REPORT:
        m.id = m.echo = m.wall_ms = 7; /* fall through */
    case MESSAGE_ENGINE:
    case MESSAGE_LEASE_ASK:
    case MESSAGE_LEASE_REPLY:
    case MESSAGE_BOOTSTRAP:
        m.inner = bytes_text("the engine's own head");
        break;
    case MESSAGE_LOG:
        m.inner = bytes_text("the head of its record");
        /* fall through */
    case MESSAGE_FETCH:
        m.id = 7;
        m.slot = UINT64_MAX;
        break;
    case MESSAGE_LOG_END:
        m.id = 7;
        m.slot = 19;
        m.more = true;
        break;
    case MESSAGE_NOTHING:
        m.id = 1;
        break;
    case MESSAGE_SNAPSHOT:
        m.id = 2;
        m.slot = 3;
        m.size = 1u << 30;
        break;
    case MESSAGE_SNAPSHOT_READ:
    case MESSAGE_SNAPSHOT_CHUNK:
        m.id = 2;
        m.slot = 3;
        m.offset = 99;
        break;
    case MESSAGE_HANDSHAKE:
        m.ask = true;
        m.voter_status = 2;
        m.behind = true;
        m.disk = 12;
        m.previous = 13;
        m.records = 14;
        m.recovering = true;
        m.met = 15;
        m.voted = 21;
        m.met_log = 16;
        m.round = 17;
        m.node = 18;
        m.slot = 19;
        m.cluster_version = 20;
        m.inner = bytes_text("disks");
        break;
    default: /* they have no fields */
        break;
    }
    return m;
}

static struct bytes encode(const struct message *m, uint8_t raw[MESSAGE_HEADER_MAX])
{
    return message_encode(m, raw, MESSAGE_HEADER_MAX);
}

static void every_kind_survives_the_round_trip(void **state)
{
    (void)state;
    for (int kind = MESSAGE_ENGINE; kind <= MESSAGE_KIND_LAST; kind++) {
        uint8_t raw[MESSAGE_HEADER_MAX];
        struct message sent = sample((enum message_kind)kind);
        struct message got;
        assert_int_equal(message_decode(encode(&sent, raw), &got), STATUS_OK);
        assert_int_equal(got.kind, kind);
        assert_true(got.id == sent.id && got.slot == sent.slot && got.offset == sent.offset);
        assert_true(got.size == sent.size && got.incarnation == sent.incarnation &&
                    got.more == sent.more);
        assert_true(got.log == sent.log && got.ask == sent.ask && got.behind == sent.behind &&
                    got.voter_status == sent.voter_status);
        assert_true(got.disk == sent.disk && got.previous == sent.previous);
        assert_true(got.records == sent.records && got.met == sent.met);
        assert_true(got.met_log == sent.met_log && got.voted == sent.voted &&
                    got.recovering == sent.recovering && got.round == sent.round);
        assert_true(got.node == sent.node && got.cluster_version == sent.cluster_version);
        assert_true(bytes_equal(got.inner, sent.inner));
    }
}

static void every_truncation_and_extension_is_refused(void **state)
{
    (void)state;
    for (int kind = MESSAGE_FORWARD; kind <= MESSAGE_FULL; kind++) {
        uint8_t raw[MESSAGE_HEADER_MAX + 1];
        struct message sent = sample((enum message_kind)kind);
        struct message got;
        struct bytes whole = encode(&sent, raw);
        size_t fixed = whole.size - sent.inner.size; /* what is inner has no size of its own */
        for (size_t size = 0; size < fixed; size++)
            assert_int_not_equal(message_decode(bytes_of(raw, size), &got), STATUS_OK);
        raw[whole.size] = 0;
        if (sent.inner.size > 0)
            continue;
        assert_int_equal(message_decode(bytes_of(raw, whole.size + 1), &got), STATUS_INVALID);
    }
}

static void unknown_kinds_and_flags_are_refused(void **state)
{
    (void)state;
    struct message got;
    uint8_t unknown[] = {0, MESSAGE_KIND_LAST + 1, 255};
    for (size_t i = 0; i < sizeof unknown; i++)
        assert_int_equal(message_decode(bytes_of(&unknown[i], 1), &got), STATUS_UNSUPPORTED);
    uint8_t raw[MESSAGE_HEADER_MAX];
    struct message sent = sample(MESSAGE_LOG_END);
    struct bytes whole = encode(&sent, raw);
    raw[whole.size - 1] = 2;
    assert_int_equal(message_decode(whole, &got), STATUS_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_survives_the_round_trip),
        cmocka_unit_test(every_truncation_and_extension_is_refused),
        cmocka_unit_test(unknown_kinds_and_flags_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
