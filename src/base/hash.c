/* A non-cryptographic 64-bit hash, and a seeded pseudo-random generator. The hash values must never
 * change, because members of different versions compare digests that are made from them. */
#include "base/hash.h"
#include "base/status.h"

__extension__ typedef unsigned __int128 wide_product;

/* Multiply and fold: the high and the low half of a 128-bit product carry every bit of both. */
static uint64_t hash_multiply(uint64_t a, uint64_t b)
{
    wide_product product = (wide_product)a * b;
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

#define HASH_A 0x9e3779b97f4a7c15u
#define HASH_B 0xd1b54a32d192ed03u

uint64_t hash_u64(uint64_t value)
{
    return hash_multiply(value ^ HASH_A, HASH_B);
}

uint64_t hash_fold(uint64_t hash, uint64_t value)
{
    return hash_multiply(hash ^ HASH_B, value ^ HASH_A) + hash;
}

uint64_t hash_bytes(uint64_t hash, struct bytes bytes)
{
    const uint8_t *at = bytes.data;
    size_t left = bytes.size;
    for (; left >= 8; left -= 8, at += 8)
        hash = hash_fold(hash, load_u64(at));
    uint64_t tail = 0;
    if (left > 0 && bytes.size > 8)
        tail = load_u64(at + left - 8) >> (64 - 8 * left);
    for (size_t i = 0; bytes.size < 8 && i < left; i++)
        tail |= (uint64_t)at[i] << (8 * i);
    return hash_fold(hash_fold(hash, tail), bytes.size);
}

/* Each step of a hash depends on the previous one. Four independent lanes run in parallel. */
uint64_t hash_wide(uint64_t hash, struct bytes bytes)
{
    if (bytes.size < 128)
        return hash_bytes(hash, bytes);
    uint64_t lanes[] = {1, 2, 3};
    size_t at = 0;
    for (; at + 32 <= bytes.size; at += 32) {
        hash = hash_fold(hash, load_u64(bytes.data + at));
        lanes[0] = hash_fold(lanes[0], load_u64(bytes.data + at + 8));
        lanes[1] = hash_fold(lanes[1], load_u64(bytes.data + at + 16));
        lanes[2] = hash_fold(lanes[2], load_u64(bytes.data + at + 24));
    }
    hash = hash_fold(hash_fold(hash_fold(hash, lanes[0]), lanes[1]), lanes[2]);
    return hash_bytes(hash, bytes_from(bytes, at));
}

static uint64_t prng_splitmix(uint64_t *state)
{
    uint64_t z = (*state += 0x9e3779b97f4a7c15u);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
}

struct prng prng_seed(uint64_t seed)
{
    struct prng prng;
    for (int i = 0; i < 4; i++)
        prng.state[i] = prng_splitmix(&seed);
    return prng;
}

static uint64_t prng_rotate(uint64_t x, unsigned by)
{
    return x << by | x >> (64 - by);
}

uint64_t prng_next(struct prng *prng)
{
    uint64_t *s = prng->state;
    uint64_t result = prng_rotate(s[1] * 5, 7) * 9;
    uint64_t t = s[1] << 17;
    s[2] ^= s[0];
    s[3] ^= s[1];
    s[1] ^= s[2];
    s[0] ^= s[3];
    s[2] ^= t;
    s[3] = prng_rotate(s[3], 45);
    return result;
}

uint64_t prng_below(struct prng *prng, uint64_t bound)
{
    ensure(bound > 0);
    uint64_t reject = (0 - bound) % bound; /* 2^64 mod bound: what would bias the remainder */
    uint64_t value = prng_next(prng);
    while (value < reject)
        value = prng_next(prng);
    return value % bound;
}
