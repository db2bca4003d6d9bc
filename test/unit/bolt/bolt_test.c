/* Bolt files: what is written is read, as many pages as were counted, and no damage is believed. */
#include "base/hash.h"
#include "bolt/bolt.h"
#include "libc_mem.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct mem mem = {.resize = libc_resize};

/* The i-th pair: keys grow, and some values are longer than a page. */
static struct bytes pair(uint32_t i, char key[16], size_t *ret_size)
{
    snprintf(key, 16, "key%08u", i);
    *ret_size = i % 97 == 5 ? 10000 : i % 40;
    return bytes_text(key);
}

static uint8_t value_byte(uint32_t i)
{
    return (uint8_t)(i * 31 + 1);
}

/* A file with an empty bucket "a" and `count` pairs in "b". */
static struct buffer file_of(uint32_t count)
{
    struct buffer pages;
    struct buffer file;
    struct bolt_tree tree;
    struct bolt_size size = {.pages = 0};
    struct bolt_bucket buckets[2] = {{.name = "a"}, {.name = "b"}};
    char key[16];
    size_t value;
    buffer_init(&pages, &mem, SIZE_MAX / 2);
    buffer_init(&file, &mem, SIZE_MAX / 2);
    bolt_tree_begin(&tree, &mem, &pages, BOLT_HEADER_PAGES, 0);
    assert_true(bolt_tree_end(&tree, &buckets[0].root));
    bolt_tree_release(&tree);
    for (uint32_t i = 0; i < count; i++) {
        struct bytes name = pair(i, key, &value);
        bolt_count(&size, name.size, value);
    }
    uint64_t first = BOLT_HEADER_PAGES + 1;
    bolt_tree_begin(&tree, &mem, &pages, first, strlen("key00000000"));
    for (uint32_t i = 0; i < count; i++) {
        struct bytes name = pair(i, key, &value);
        uint8_t *at = bolt_tree_add(&tree, name, value);
        assert_non_null(at);
        memset(at, value_byte(i), value);
    }
    assert_true(bolt_tree_end(&tree, &buckets[1].root));
    uint64_t whole = first + bolt_pages(&size, strlen("key00000000"));
    assert_int_equal(buckets[1].root, whole - 1);
    bolt_tree_release(&tree);
    bolt_header(&file, &mem, buckets, 2, whole);
    buffer_append(&file, buffer_bytes(&pages));
    assert_int_equal(file.size, whole * BOLT_PAGE);
    buffer_release(&pages);
    return file;
}

static void assert_pairs(struct bytes bytes, uint32_t count)
{
    struct bolt_file file;
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    char name[16];
    size_t size;
    assert_int_equal(bolt_open(bytes, &file), STATUS_OK);
    assert_int_equal(file.pages, bytes.size / BOLT_PAGE);
    assert_true(bolt_bucket(&file, "a", &pairs));
    assert_false(bolt_next(&pairs, &key, &value));
    assert_false(pairs.failed);
    assert_false(bolt_bucket(&file, "c", &pairs));
    assert_false(pairs.failed);
    assert_true(bolt_bucket(&file, "b", &pairs));
    for (uint32_t i = 0; i < count; i++) {
        assert_true(bolt_next(&pairs, &key, &value));
        assert_true(bytes_equal(key, pair(i, name, &size)));
        assert_int_equal(value.size, size);
        assert_true(size == 0 ||
                    (value.data[0] == value_byte(i) && value.data[size - 1] == value_byte(i)));
    }
    assert_false(bolt_next(&pairs, &key, &value));
    assert_false(pairs.failed);
}

static void what_is_written_is_read(void **state)
{
    (void)state;
    static const uint32_t counts[] = {0, 1, 2, 100, 5000, 60000};
    for (size_t i = 0; i < sizeof counts / sizeof *counts; i++) {
        struct buffer file = file_of(counts[i]);
        assert_pairs(buffer_bytes(&file), counts[i]);
        buffer_release(&file);
    }
}

static void one_damaged_head_is_survived_and_two_are_not(void **state)
{
    (void)state;
    struct bolt_file opened;
    struct buffer file = file_of(100);
    file.data[40] ^= 1;
    assert_pairs(buffer_bytes(&file), 100);
    file.data[40] ^= 1;
    file.data[BOLT_PAGE + 40] ^= 1;
    assert_pairs(buffer_bytes(&file), 100);
    file.data[40] ^= 1;
    assert_int_equal(bolt_open(buffer_bytes(&file), &opened), STATUS_CORRUPT);
    assert_int_equal(bolt_open(bytes_text("no such file"), &opened), STATUS_INVALID);
    buffer_release(&file);
}

/* Reads all that is there; returns how many pairs. */
static uint64_t read_all(struct bytes bytes)
{
    struct bolt_file file;
    struct bytes name;
    struct bytes key;
    struct bytes value;
    uint64_t count = 0;
    if (bolt_open(bytes, &file) != STATUS_OK)
        return 0;
    struct bolt_cursor buckets = bolt_buckets(&file);
    struct bolt_cursor pairs;
    while (bolt_next_bucket(&buckets, &name, &pairs)) {
        while (bolt_next(&pairs, &key, &value))
            count += 1 + (key.size + value.size > 0 ? key.data[0] * 0u : 0u);
    }
    return count;
}

static void damage_ends_the_reading(void **state)
{
    (void)state;
    struct buffer file = file_of(3000);
    uint8_t *copy = malloc(file.size);
    struct prng prng = prng_seed(7);
    assert_int_equal(read_all(buffer_bytes(&file)), 3000);
    for (int round = 0; round < 3000; round++) {
        memcpy(copy, file.data, file.size);
        for (int i = 0; i < 4; i++) {
            /* Where numbers stand: at the beginnings of pages. */
            size_t page = (size_t)prng_below(&prng, file.size / BOLT_PAGE);
            copy[page * BOLT_PAGE + prng_below(&prng, 64)] = (uint8_t)prng_next(&prng);
        }
        size_t size = round % 3 == 0 ? (size_t)prng_below(&prng, file.size) : file.size;
        /* An exact copy, so that a sanitizer sees each byte too far. */
        uint8_t *exact = malloc(size + 1);
        memcpy(exact, copy, size);
        (void)read_all(bytes_of(exact, size));
        free(exact);
    }
    free(copy);
    buffer_release(&file);
}

/* All pairs claim the same bytes: a small file would become a large state. */
static void no_more_is_read_than_the_file_has(void **state)
{
    (void)state;
    struct buffer pages;
    struct buffer file;
    struct bolt_tree tree;
    struct bolt_bucket bucket = {.name = "b"};
    struct bolt_file opened;
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    char name[16];
    buffer_init(&pages, &mem, SIZE_MAX / 2);
    buffer_init(&file, &mem, SIZE_MAX / 2);
    bolt_tree_begin(&tree, &mem, &pages, BOLT_HEADER_PAGES, 0);
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof name, "key%03d", i);
        bolt_tree_put(&tree, bytes_text(name), bytes_text("v"));
    }
    assert_true(bolt_tree_end(&tree, &bucket.root));
    bolt_tree_release(&tree);
    bolt_header(&file, &mem, &bucket, 1, BOLT_HEADER_PAGES + 1);
    for (size_t i = 0; i < 100; i++)
        store_u32(pages.data + 16 + i * 16 + 12, 1000);
    buffer_append(&file, buffer_bytes(&pages));
    assert_int_equal(bolt_open(buffer_bytes(&file), &opened), STATUS_OK);
    assert_true(bolt_bucket(&opened, "b", &pairs));
    int read = 0;
    while (bolt_next(&pairs, &key, &value))
        read++;
    assert_true(pairs.failed);
    assert_in_range(read, 1, 20);
    buffer_release(&pages);
    buffer_release(&file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_written_is_read),
        cmocka_unit_test(one_damaged_head_is_survived_and_two_are_not),
        cmocka_unit_test(damage_ends_the_reading),
        cmocka_unit_test(no_more_is_read_than_the_file_has),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
