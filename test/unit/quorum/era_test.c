/* Eras to bytes and back; what no encoder makes is refused. */
#include "libc_mem.h"
#include "quorum/support_era.h"
#include "test.h"

#include <stdlib.h>

static struct mem mem = {.resize = libc_resize};

static struct bytes encode(struct buffer *buffer, const struct era *era)
{
    buffer_clear(buffer);
    era_encode(buffer, era);
    assert_false(buffer->failed);
    return buffer_bytes(buffer);
}

static bool decode(struct bytes bytes, struct era *era)
{
    struct reader r = reader_of(bytes);
    era_decode(&r, era);
    return reader_done(&r);
}

static void an_era_comes_back_as_it_was(void **state)
{
    (void)state;
    struct buffer buffer;
    buffer_init(&buffer, &mem, 10000);
    const uint8_t weights[] = {3, 1, 1, 1, 1};
    const uint64_t groups[] = {3, 12, 48};
    struct quorum_system systems[] = {quorum_majority(5), quorum_flexible(5, 4, 2),
                                      quorum_weighted(5, weights), quorum_hierarchical(groups, 3)};
    for (uint32_t i = 0; i < 4; i++) {
        struct era era = era_of(i == 3 ? 6 : 5);
        struct era back;
        era.number = 7;
        era.slot = 1000;
        era.round = UINT64_MAX;
        era.first = 2;
        era.cluster_version = 300;
        era.configuration.members[1].rank = (uint8_t)(80 * i); /* any */
        era.configuration.quorums = systems[i];
        struct bytes bytes = encode(&buffer, &era);
        assert_true(decode(bytes, &back));
        for (uint64_t set = 0; set < 64; set++) {
            assert_int_equal(quorum_phase1(&back.configuration.quorums, set),
                             quorum_phase1(&era.configuration.quorums, set));
            assert_int_equal(quorum_phase2(&back.configuration.quorums, set),
                             quorum_phase2(&era.configuration.quorums, set));
        }
        assert_int_equal(back.slot, 1000);
        assert_int_equal(back.cluster_version, 300);
        assert_int_equal(back.configuration.members[1].rank, 80 * i);
        assert_int_equal(back.configuration.count, era.configuration.count);
        for (size_t size = 0; size < bytes.size; size++)
            assert_false(decode(bytes_of(bytes.data, size), &back));
    }
    buffer_release(&buffer);
}

#define HEAD 5u   /* format, level, flags; of the first format: a format alone */
#define FIXED 27u /* from the number to the count of members */
#define MEMBER 20u

/* As the first programs that had eras wrote it: without level, flags, ranks, and a fast quorum. */
static void an_era_of_the_first_format_is_read(void **state)
{
    (void)state;
    struct buffer buffer;
    struct buffer old;
    struct era era = era_of(3);
    struct era back;
    buffer_init(&buffer, &mem, 10000);
    buffer_init(&old, &mem, 10000);
    era.slot = 99;
    era.configuration.members[2].incarnation = 7;
    struct bytes bytes = encode(&buffer, &era);
    size_t at = HEAD + FIXED;
    buffer_u16(&old, 1);
    buffer_append(&old, bytes_of(bytes.data + HEAD, FIXED));
    for (uint32_t i = 0; i < 3; i++, at += MEMBER)
        buffer_append(&old, bytes_of(bytes.data + at, MEMBER - 1));
    buffer_append(&old, bytes_of(bytes.data + at, 3));
    at += 4;
    buffer_append(&old, bytes_of(bytes.data + at, bytes.size - at));
    assert_true(decode(buffer_bytes(&old), &back));
    assert_int_equal(back.cluster_version, 1);
    assert_int_equal(back.slot, 99);
    assert_int_equal(back.configuration.members[2].incarnation, 7);
    assert_int_equal(back.configuration.members[2].rank, RANK_DEFAULT);
    assert_true(quorum_phase1(&back.configuration.quorums, 3));
    buffer_release(&buffer);
    buffer_release(&old);
}

static void places_that_are_kept_free_are_empty(void **state)
{
    (void)state;
    struct buffer buffer;
    struct era era = era_of(3);
    struct era back;
    buffer_init(&buffer, &mem, 10000);
    size_t size = encode(&buffer, &era).size;
    const size_t free_places[] = {HEAD - 1, HEAD + FIXED + 3 * MEMBER + 3};
    for (size_t i = 0; i < 2; i++) {
        buffer.data[free_places[i]] = 2;
        assert_false(decode(bytes_of(buffer.data, size), &back));
        buffer.data[free_places[i]] = 0;
        assert_true(decode(bytes_of(buffer.data, size), &back));
    }
    buffer_release(&buffer);
}

static void what_cannot_be_an_era_is_refused(void **state)
{
    (void)state;
    struct era era = era_of(4);
    assert_true(era_valid(&era));
    era.configuration.quorums = quorum_flexible(4, 2, 2); /* two halves would both decide */
    assert_false(era_valid(&era));
    era = era_of(3);
    era.configuration.members[1].node = 1;
    assert_false(era_valid(&era));
    era = era_of(3);
    era.first = 9;
    assert_false(era_valid(&era));
    era = era_of(3);
    era.number = 0;
    assert_false(era_valid(&era));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_era_comes_back_as_it_was),
        cmocka_unit_test(an_era_of_the_first_format_is_read),
        cmocka_unit_test(places_that_are_kept_free_are_empty),
        cmocka_unit_test(what_cannot_be_an_era_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
