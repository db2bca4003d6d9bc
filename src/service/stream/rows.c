/* Encodes the keys of stream rows so that they sort like their tuples of numbers, and searches
 * ranges of rows. rows.h has the layout. */
#include "service/stream/rows.h"

/* A number up to SMALL_MAX takes one byte. A larger one is a byte with SMALL_MAX plus its size,
 * followed by the number in big-endian order. */
#define SMALL_MAX 247u

struct bytes key_of_numbers(uint8_t buf[KEY_NUMBERS_SIZE], const uint64_t *numbers, size_t count)
{
    uint8_t *at = buf;
    ensure(count * (1 + sizeof *numbers) <= KEY_NUMBERS_SIZE);
    for (size_t i = 0; i < count; i++) {
        uint64_t number = numbers[i];
        if (number <= SMALL_MAX) {
            *at++ = (uint8_t)number;
            continue;
        }
        unsigned size = 8 - (unsigned)__builtin_clzll(number) / 8;
        *at++ = (uint8_t)(SMALL_MAX + size);
        store_u64(at, __builtin_bswap64(number << (64 - 8 * size)));
        at += size;
    }
    return bytes_of(buf, (size_t)(at - buf));
}

struct bytes key_with_name(uint8_t buf[KEY_NAMED_SIZE], struct bytes key, struct bytes name)
{
    struct writer w = writer_of(buf, KEY_NAMED_SIZE);
    size_t left = KEY_NAMED_SIZE - key.size;
    write_bytes(&w, key);
    write_bytes(&w, bytes_of(name.data, name.size < left ? name.size : left));
    return writer_bytes(&w);
}

bool rows_under(struct bytes prefix, struct found *found)
{
    found->rest = reader_of(found->row.key);
    return bytes_equal(read_bytes(&found->rest, prefix.size), prefix);
}

bool rows_from(const struct keyspace *keys, struct bytes prefix, struct bytes from,
               struct found *ret_found)
{
    return keyspace_seek(keys, from, &ret_found->row) && rows_under(prefix, ret_found);
}

bool rows_first(const struct keyspace *keys, struct bytes prefix, struct found *ret_found)
{
    return rows_from(keys, prefix, prefix, ret_found);
}

uint64_t rows_count(const struct keyspace *keys, struct bytes from, struct bytes end)
{
    return bytes_compare(from, end) < 0 ? keyspace_rank(keys, end) - keyspace_rank(keys, from) : 0;
}

uint64_t found_number(struct found *found)
{
    unsigned header = read_u8(&found->rest);
    uint64_t number = header <= SMALL_MAX ? header : 0;
    for (; header > SMALL_MAX; header--)
        number = number << 8 | read_u8(&found->rest);
    return number;
}

struct stream_id found_id(struct found *found)
{
    uint64_t ms = found_number(found);
    return (struct stream_id){ms, found_number(found)};
}
