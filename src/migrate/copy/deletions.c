/* One small request can delete more keys than a COPY can name. This expresses such deletions as
 * ranges of adjacent keys and, if those are too many, as revoked leases. */
#include "migrate/copy/copier.h"

#include <stdlib.h>

#define RANGES_FEW 256U     /* up to this many ranges, no lease is revoked */
#define LEASE_KEYS_MIN 256U /* that a revocation must delete to be used */

struct noted_key {
    struct bytes key; /* only of KEY_DELETED */
    int64_t lease;
    enum key_fate fate;
    bool revoked;
};

void deletions_init(struct deletions *deletions)
{
    arena_init(&deletions->arena, session_mem());
    buffer_init(&deletions->keys, session_mem(), SIZE_MAX / 2);
    deletions->count = 0;
}

void deletions_release(struct deletions *deletions)
{
    buffer_release(&deletions->keys);
    arena_release(&deletions->arena);
}

void deletions_note(struct deletions *deletions, const Mvccpb__KeyValue *kv, enum key_fate fate)
{
    struct noted_key noted = {.lease = kv->lease, .fate = fate};
    if (fate == KEY_DELETED) {
        noted.key = arena_copy(&deletions->arena, bytes_pb(kv->key));
        deletions->count++;
    }
    buffer_append(&deletions->keys, bytes_of(&noted, sizeof noted));
}

/* Finds the next run of deleted keys at or after `*end`. It begins and ends with a key that no
 * revocation deletes. */
static bool next_range(const struct noted_key *keys, size_t count, size_t *ret_first, size_t *end)
{
    size_t at = *end;
    while (at < count && (keys[at].fate != KEY_DELETED || keys[at].revoked))
        at++;
    *ret_first = at;
    for (; at < count && keys[at].fate == KEY_DELETED; at++) {
        if (!keys[at].revoked)
            *end = at + 1;
    }
    return *ret_first < count;
}

static size_t count_ranges(const struct noted_key *keys, size_t count)
{
    size_t ranges = 0;
    for (size_t first, end = 0; next_range(keys, count, &first, &end);)
        ranges++;
    return ranges;
}

static int by_lease(const void *left, const void *right)
{
    const struct noted_key *a = *(struct noted_key *const *)left;
    const struct noted_key *b = *(struct noted_key *const *)right;
    if (a->lease == b->lease) /* qsort need not be stable */
        return (a > b) - (a < b);
    return (a->lease > b->lease) - (a->lease < b->lease);
}

/* Revokes the large leases that keep no key. */
static void plan_revocations(struct deletions *deletions, int64_t revision, struct buffer *list)
{
    struct noted_key *keys = (void *)deletions->keys.data;
    size_t count = deletions->keys.size / sizeof *keys;
    struct noted_key **sorted = arena_alloc(&deletions->arena, count * sizeof(struct noted_key *));
    for (size_t i = 0; i < count; i++)
        sorted[i] = &keys[i];
    qsort((void *)sorted, count, sizeof(struct noted_key *), by_lease);
    for (size_t first = 0, end = 0; first < count; first = end) {
        Mvccpb__KeyValue change = MVCCPB__KEY_VALUE__INIT;
        size_t fates[KEY_DELETED + 1] = {0};
        change.lease = sorted[first]->lease;
        change.mod_revision = revision;
        for (; end < count && sorted[end]->lease == change.lease; end++) {
            fates[sorted[end]->fate]++;
            if (sorted[end]->fate == KEY_DELETED)
                change.key = pb_bytes(sorted[end]->key);
        }
        if (change.lease == 0 || fates[KEY_KEPT] > 0 || fates[KEY_DELETED] < LEASE_KEYS_MIN)
            continue;
        changes_keep(list, &deletions->arena, &change);
        for (size_t i = first; i < end; i++)
            sorted[i]->revoked = true;
    }
}

void deletions_plan(struct deletions *deletions, int64_t after, int64_t upto, struct buffer *list)
{
    const struct noted_key *keys = (void *)deletions->keys.data;
    size_t count = deletions->keys.size / sizeof *keys;
    if (count_ranges(keys, count) > RANGES_FEW)
        plan_revocations(deletions, after + 1, list);
    int64_t made = 0;
    for (size_t first, end = 0; next_range(keys, count, &first, &end); made++) {
        Mvccpb__KeyValue change = MVCCPB__KEY_VALUE__INIT;
        change.key = pb_bytes(keys[first].key);
        change.mod_revision = after + 1 + made % (upto - after);
        if (end - first > 1) { /* the range ends at the last key followed by a zero byte */
            struct bytes last = keys[end - 1].key;
            change.value.len = last.size + 1;
            change.value.data = arena_zero(&deletions->arena, change.value.len);
            memcpy(change.value.data, last.data, last.size);
        }
        changes_keep(list, &deletions->arena, &change);
    }
}
