/* Matches Redis's glob-style patterns without recursion, in a bounded number of steps. */
#include "front/redis/glob.h"

/* The byte at `*at`, or the one that it escapes; steps over it. */
static uint8_t literal(struct bytes pattern, size_t *at)
{
    if (pattern.data[*at] == '\\' && *at + 1 < pattern.size)
        ++*at;
    return pattern.data[(*at)++];
}

/* Does the element at `*at`, which is no star, match the byte? Steps over it. */
static bool element_matches(struct bytes pattern, size_t *at, uint8_t c)
{
    uint8_t first = pattern.data[*at];
    if (first != '[')
        return literal(pattern, at) == c || first == '?';
    bool negated = ++*at < pattern.size && pattern.data[*at] == '^';
    bool found = false;
    for (*at += negated; *at < pattern.size && pattern.data[*at] != ']';) {
        uint8_t from = literal(pattern, at);
        uint8_t to = from;
        if (*at + 1 < pattern.size && pattern.data[*at] == '-') {
            to = pattern.data[*at + 1];
            *at += 2;
        }
        found |= (from <= c && c <= to) || (to <= c && c <= from);
    }
    *at += *at < pattern.size;
    return found != negated;
}

struct bytes glob_prefix(struct bytes pattern)
{
    size_t size = 0;
    while (size < pattern.size && strchr("*?[\\", pattern.data[size]) == NULL)
        size++;
    return bytes_of(pattern.data, size);
}

/* After a mismatch, only the last star needs to backtrack, by matching one more byte. */
bool glob_matches(struct bytes pattern, struct bytes name)
{
    size_t at = 0;
    size_t matched = 0;
    size_t after_star = 0; /* 0: there was none */
    size_t star_matched = 0;
    for (size_t steps = pattern.size; steps < GLOB_STEPS_MAX;) {
        size_t before = at;
        if (at < pattern.size && pattern.data[at] == '*') {
            after_star = ++at;
            star_matched = matched;
            continue;
        }
        if (matched == name.size || (after_star > 0 && after_star == pattern.size))
            return at == pattern.size;
        bool fits = at < pattern.size && element_matches(pattern, &at, name.data[matched++]);
        steps += at - before;
        if (fits)
            continue;
        if (after_star == 0)
            return false;
        at = after_star;
        matched = ++star_matched;
    }
    return false;
}
