/* The identity file, in the forms that there were, and what keeps members apart by it. */
#include "base/hash.h"
#include "replica/identity.h"
#include "test.h"

#include <string.h>

#define NEWEST 4 /* 5 is the same, with long URLs */

static struct identity sample(void)
{
    struct identity identity = {.cluster = 7,
                                .disk = 8,
                                .log = 9,
                                .generation = 10,
                                .era = 1,
                                .engine = 2,
                                .self = 2,
                                .initial_members = 3,
                                .members_count = 3};
    for (uint32_t i = 0; i < 3; i++) {
        struct identity_member *member = &identity.members[i];
        *member = (struct identity_member){
            .id = 100 + i, .node = (uint16_t)(i + 1), .name = "m", .peer_urls_count = 1};
        memcpy(member->peer_urls[0], "http://10.0.0.1:2380", 21);
    }
    return identity;
}

/* As the programs before wrote it: each version has one field more. */
static struct bytes encode_old(const struct identity *identity, uint32_t version, uint8_t *raw)
{
    uint8_t newest[IDENTITY_SIZE_MAX];
    struct buffer from = buffer_over(newest, sizeof newest);
    struct writer w = writer_of(raw, IDENTITY_SIZE_MAX);
    assert_true(identity_encode(&from, identity));
    struct reader r = reader_of(bytes_of(newest, from.size - 4));
    write_u64(&w, read_u64(&r));
    read_u32(&r);
    write_u32(&w, version);
    for (uint32_t field = 0; field < 4; field++) { /* cluster, disk, log, generation */
        uint64_t value = read_u64(&r);
        if (field < 2 || (field == 2 && version > 1) || version > 3)
            write_u64(&w, value);
    }
    write_bytes(&w, read_bytes(&r, 8)); /* era, engine, self */
    uint32_t founders = read_u32(&r);
    if (version > 2)
        write_u32(&w, founders);
    write_bytes(&w, read_bytes(&r, reader_left(&r)));
    write_u32(&w, crc32c(0, writer_bytes(&w)));
    return writer_bytes(&w);
}

static void every_version_is_read(void **state)
{
    (void)state;
    static uint8_t raw[IDENTITY_SIZE_MAX];
    for (uint32_t version = 1; version <= NEWEST; version++) {
        struct identity identity = sample();
        static struct identity found;
        struct bytes file = encode_old(&identity, version, raw);
        assert_int_equal(identity_decode(file, &found), STATUS_OK);
        assert_int_equal(found.outdated, version < NEWEST);
        identity.log = version > 1 ? 9 : 0;
        identity.generation = version > 3 ? 10 : 0;
        assert_true(identity_equal(&found, &identity));
    }
    struct identity identity = sample();
    static struct identity found;
    assert_int_equal(identity_decode(encode_old(&identity, NEWEST + 2, raw), &found),
                     STATUS_UNSUPPORTED);
}

static void members_of_another_generation_are_strangers(void **state)
{
    (void)state;
    struct identity identity = sample();
    uint64_t link = identity_link(&identity);
    identity.disk = identity.log = 77; /* these are its own */
    identity.self = 1;
    assert_int_equal(identity_link(&identity), link);
    identity.generation = 11;
    assert_int_not_equal(identity_link(&identity), link);
    identity.generation = 0;
    assert_int_not_equal(identity_link(&identity), link);
}

static uint32_t round_trip(const struct identity *identity, struct identity *ret_found)
{
    static uint8_t raw[IDENTITY_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    assert_true(identity_encode(&out, identity));
    assert_int_equal(identity_decode(buffer_bytes(&out), ret_found), STATUS_OK);
    assert_false(ret_found->outdated);
    assert_true(identity_equal(identity, ret_found));
    return load_u32(raw + 8);
}

static void only_a_long_url_changes_the_version(void **state)
{
    (void)state;
    static struct identity found;
    struct identity identity = sample();
    struct identity_member *members = identity.members;
    memset(members[0].name, 'n', 127);
    memset(members[1].name, 'n', 253);
    memset(members[2].name, 'n', 253);
    members[2].name[252] = 'x';
    memset(members[0].peer_urls[0], 'u', 255);
    assert_int_equal(round_trip(&identity, &found), 4);
    assert_string_equal(found.members[0].name, members[0].name);
    assert_in_range(strlen(found.members[1].name), 100, 127);
    assert_true(identity_same_name(found.members[1].name, members[1].name));
    assert_false(identity_same_name(found.members[1].name, members[2].name));
    members[0].peer_urls[0][255] = 'u';
    assert_int_equal(round_trip(&identity, &found), 5);
    assert_string_equal(found.members[0].peer_urls[0], members[0].peer_urls[0]);
}

/* The member "mSELF" of a cluster of `count` members, which are numbered from `first`. */
static struct identity cluster_of(uint32_t first, uint32_t count, uint16_t self)
{
    struct identity identity = {.cluster = first, .self = self, .members_count = count};
    for (uint32_t i = 0; i < count; i++) {
        struct identity_member *member = &identity.members[i];
        struct text name = text_of(member->name, sizeof member->name);
        struct text url = text_of(member->peer_urls[0], sizeof member->peer_urls[0]);
        member->node = (uint16_t)(i + 1);
        member->peer_urls_count = 1;
        text_print(&name, "m%u", first + i);
        text_print(&url, "http://10.0.0.%u:2380", first + i);
    }
    return identity;
}

static void peers_are_asked_only_about_a_new_name_or_an_unknown_cluster(void **state)
{
    (void)state;
    static struct identity found;
    static struct identity wanted;
    wanted = cluster_of(1, 3, 1);
    for (uint32_t count = 1; count <= 5; count++) { /* the cluster has grown or shrunk */
        found = cluster_of(1, count, 1);
        assert_int_equal(identity_in_doubt(&found, &wanted), count == 1);
    }
    found = cluster_of(7, 3, 1); /* the same names at other addresses */
    for (uint32_t i = 0; i < 3; i++)
        memcpy(found.members[i].name, wanted.members[i].name, sizeof found.members[i].name);
    assert_true(identity_in_doubt(&found, &wanted));
    found = cluster_of(1, 1, 1);
    found.generation = 1; /* restored */
    assert_false(identity_in_doubt(&found, &wanted));
    found.members[0].name[0] = 'x';
    assert_true(identity_in_doubt(&found, &wanted));
}

static void a_peer_tells_whose_directory_it_is(void **state)
{
    (void)state;
    static struct identity found;
    static struct identity told;
    static struct identity wanted;
    char line[512];
    struct text error = text_of(line, sizeof line);
    found = cluster_of(7, 1, 1);
    wanted = told = cluster_of(1, 3, 1);
    assert_false(identity_check_with_peer(&found, &told, &wanted, &error));
    assert_non_null(strstr(line, "\"m7\" of cluster 7"));
    found = cluster_of(1, 3, 2);
    assert_false(identity_check_with_peer(&found, &told, &wanted, &error));
    found = cluster_of(1, 3, 1);
    found.members[0].name[0] = 'x';
    assert_true(identity_check_with_peer(&found, &told, &wanted, &error));
    assert_true(identity_equal(&wanted, &found));
}

static void a_long_name_is_not_cut_inside_a_character(void **state)
{
    (void)state;
    static struct identity found;
    for (size_t shift = 0; shift < 3; shift++) {
        struct identity identity = sample();
        struct text name = text_of(identity.members[0].name, sizeof identity.members[0].name);
        text_bytes(&name, bytes_of("nn", shift));
        for (int i = 0; i < 80; i++)
            text_add(&name, "\xe2\x82\xac");
        assert_int_equal(round_trip(&identity, &found), 4);
        assert_int_equal((strcspn(found.members[0].name, "~") - shift) % 3, 0);
        assert_true(identity_same_name(found.members[0].name, name.data));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_version_is_read),
        cmocka_unit_test(only_a_long_url_changes_the_version),
        cmocka_unit_test(peers_are_asked_only_about_a_new_name_or_an_unknown_cluster),
        cmocka_unit_test(a_peer_tells_whose_directory_it_is),
        cmocka_unit_test(members_of_another_generation_are_strangers),
        cmocka_unit_test(a_long_name_is_not_cut_inside_a_character),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
