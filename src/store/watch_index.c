/* The index from changed keys to their watchers.
 *
 * Single-key watchers are in a table with linear hashing, so even a million never cause one long
 * rehash. Range watchers are in an interval tree: an AVL tree ordered by start key, in which each
 * node knows the range in its subtree that ends last. Its depth is logarithmic for any ranges that
 * clients choose.
 *
 * Ready watchers are ignored for that maximum. So a revision with a million changes wakes each
 * watcher once, and its remaining changes find none. */
#include "store/watch_index.h"

#define BUCKETS_FIRST 16u
#define PER_BUCKET 2u

void watch_index_release(struct watch_index *index)
{
    ensure(index->singles == 0 && index->ranges == 0);
    mem_free(index->mem, index->buckets, index->buckets_capacity * sizeof(struct watcher *));
}

static bool is_single(const struct watcher *watcher)
{
    return watcher->end_size == 0;
}

/* The offset of the key from the start of the struct. */
static size_t watcher_key_offset(const struct watcher *watcher)
{
    return is_single(watcher) ? offsetof(struct watcher, bucket) + sizeof watcher->bucket
                              : sizeof *watcher;
}

void *watch_owner(struct watcher *watcher)
{
    return (uint8_t *)watcher - watcher->owner_size;
}

size_t watcher_size(const struct watcher *watcher)
{
    return watcher->owner_size + watcher_key_offset(watcher) + watcher->key_size +
           watcher->end_size;
}

static struct bytes watcher_key(const struct watcher *watcher)
{
    return bytes_of((const uint8_t *)watcher + watcher_key_offset(watcher), watcher->key_size);
}

struct key_range watch_range(const struct watcher *watcher)
{
    struct bytes key = watcher_key(watcher);
    return (struct key_range){key, bytes_of(key.data + key.size, watcher->end_size)};
}

bool watcher_wants(const struct watcher *watcher, const struct version *version)
{
    return version_tombstone(version) ? !watcher->no_delete : !watcher->no_put;
}

/* --- Single keys --------------------------------------------------------------------------------
 */

/* Linear hashing: a bucket of the upper half that does not exist yet maps to the lower half. */
static size_t bucket_of(const struct watch_index *index, uint32_t hash)
{
    size_t bucket = hash & (index->buckets_capacity - 1);
    return bucket < index->buckets_count ? bucket : bucket - index->buckets_capacity / 2;
}

static void bucket_push(struct watcher **head, struct watcher *watcher)
{
    watcher->bucket.next = *head;
    watcher->bucket.link = head;
    if (*head != NULL)
        (*head)->bucket.link = &watcher->bucket.next;
    *head = watcher;
}

static void bucket_take(struct watcher *watcher)
{
    *watcher->bucket.link = watcher->bucket.next;
    if (watcher->bucket.next != NULL)
        watcher->bucket.next->bucket.link = watcher->bucket.link;
}

/* Resizing moves the array, so the back pointer of each bucket's first watcher is updated. */
static void buckets_resize(struct watch_index *index, size_t capacity)
{
    index->buckets =
        mem_resize(index->mem, index->buckets, index->buckets_capacity * sizeof(struct watcher *),
                   capacity * sizeof(struct watcher *));
    index->buckets_capacity = capacity;
    for (size_t i = 0; i < index->buckets_count; i++) {
        if (index->buckets[i] != NULL)
            index->buckets[i]->bucket.link = &index->buckets[i];
    }
}

static void buckets_grow(struct watch_index *index)
{
    if (index->buckets_count == index->buckets_capacity)
        buckets_resize(index,
                       index->buckets_capacity == 0 ? BUCKETS_FIRST : index->buckets_capacity * 2);
    if (index->buckets_count == 0) {
        for (; index->buckets_count < BUCKETS_FIRST; index->buckets_count++)
            index->buckets[index->buckets_count] = NULL;
        return;
    }
    struct watcher **from = &index->buckets[index->buckets_count - index->buckets_capacity / 2];
    index->buckets[index->buckets_count++] = NULL;
    for (struct watcher *at = *from, *next; at != NULL; at = next) {
        next = at->bucket.next;
        struct watcher **to = &index->buckets[bucket_of(index, at->weight)];
        if (to == from)
            continue;
        bucket_take(at);
        bucket_push(to, at);
    }
}

static uint32_t hash_key(struct bytes key)
{
    return (uint32_t)hash_u64(hash_bytes(0, key));
}

static void single_add(struct watch_index *index, struct watcher *watcher)
{
    if (index->singles >= index->buckets_count * PER_BUCKET)
        buckets_grow(index);
    watcher->weight = hash_key(watcher_key(watcher));
    bucket_push(&index->buckets[bucket_of(index, watcher->weight)], watcher);
    index->singles++;
}

/* --- Ranges -------------------------------------------------------------------------------------
 */

static bool ends_after(const struct watcher *watcher, struct bytes key)
{
    struct key_range range = watch_range(watcher);
    return key_range_endless(&range) || bytes_compare(range.end, key) > 0;
}

/* Whether the range of any idle watcher in the subtree ends after the key. */
static bool reaches(const struct watcher *node, struct bytes key)
{
    return node != NULL && node->node.furthest != NULL && ends_after(node->node.furthest, key);
}

static uint32_t height_of(const struct watcher *node)
{
    return node == NULL ? 0 : node->weight;
}

static void node_update(struct watcher *at)
{
    at->weight = 1 + (uint32_t)max_u64(height_of(at->node.child[0]), height_of(at->node.child[1]));
    at->node.furthest = at->ready ? NULL : at;
    for (unsigned side = 0; side < 2; side++) {
        const struct watcher *child = at->node.child[side];
        struct key_range range =
            at->node.furthest != NULL ? watch_range(at->node.furthest) : (struct key_range){0};
        if (child != NULL && !key_range_endless(&range) && reaches(child, range.end))
            at->node.furthest = child->node.furthest;
    }
}

static void node_update_above(struct watcher *at)
{
    for (; at != NULL; at = at->node.parent)
        node_update(at);
}

void watcher_make_ready(struct watch_index *index, struct watcher *watcher)
{
    watcher->ready = true;
    if (!is_single(watcher))
        node_update_above(watcher);
    index->on_ready[watcher->listener](watch_owner(watcher), watcher);
}

void watcher_make_idle(struct watcher *watcher)
{
    watcher->ready = false;
    if (!is_single(watcher))
        node_update_above(watcher);
}

/* Replaces `at` in its parent with `other`, which may be NULL. */
static void node_replace(struct watch_index *index, struct watcher *at, struct watcher *other)
{
    struct watcher *parent = at->node.parent;
    *(parent == NULL ? &index->root : &parent->node.child[parent->node.child[1] == at]) = other;
    if (other != NULL)
        other->node.parent = parent;
}

/* Rotates a node above its parent. */
static void node_lift(struct watch_index *index, struct watcher *at)
{
    struct watcher *parent = at->node.parent;
    node_replace(index, parent, at);
    parent->node.parent = at;
    bool side = parent->node.child[1] == at;
    struct watcher *moved = at->node.child[!side];
    parent->node.child[side] = moved;
    at->node.child[!side] = parent;
    if (moved != NULL)
        moved->node.parent = parent;
    node_update(parent);
    node_update(at);
}

/* Rebalances from a changed node up to the root (Adelson-Velsky and Landis 1962). */
static void node_balance(struct watch_index *index, struct watcher *at)
{
    for (; at != NULL; at = at->node.parent) {
        node_update(at);
        bool side = height_of(at->node.child[1]) > height_of(at->node.child[0]);
        struct watcher *tall = at->node.child[side];
        if (height_of(tall) <= height_of(at->node.child[!side]) + 1)
            continue;
        if (height_of(tall->node.child[!side]) > height_of(tall->node.child[side])) {
            tall = tall->node.child[!side];
            node_lift(index, tall);
        }
        node_lift(index, tall);
    }
}

static void range_add(struct watch_index *index, struct watcher *watcher)
{
    struct watcher *parent = NULL;
    struct watcher **link = &index->root;
    while (*link != NULL) {
        parent = *link;
        link = &parent->node.child[bytes_compare(watcher_key(watcher), watcher_key(parent)) >= 0];
    }
    *link = watcher;
    watcher->node.child[0] = watcher->node.child[1] = NULL;
    watcher->node.parent = parent;
    node_balance(index, watcher);
    index->ranges++;
}

/* A node with two children is replaced by its in-order successor, which has at most one. */
static void range_remove(struct watch_index *index, struct watcher *watcher)
{
    struct watcher *successor = watcher;
    if (watcher->node.child[0] != NULL && watcher->node.child[1] != NULL)
        for (successor = watcher->node.child[1]; successor->node.child[0] != NULL;)
            successor = successor->node.child[0];
    struct watcher *changed =
        successor->node.parent == watcher ? successor : successor->node.parent;
    node_replace(index, successor, successor->node.child[successor->node.child[0] == NULL]);
    if (successor != watcher) {
        successor->node = watcher->node;
        node_replace(index, watcher, successor);
        for (unsigned side = 0; side < 2; side++)
            if (successor->node.child[side] != NULL)
                successor->node.child[side]->node.parent = successor;
    }
    node_balance(index, changed);
    index->ranges--;
}

void watch_index_add(struct watch_index *index, struct watcher *watcher)
{
    if (is_single(watcher))
        single_add(index, watcher);
    else
        range_add(index, watcher);
}

void watch_index_remove(struct watch_index *index, struct watcher *watcher)
{
    if (!is_single(watcher)) {
        range_remove(index, watcher);
        return;
    }
    bucket_take(watcher);
    index->singles--;
}

struct watcher *watch_index_any(struct watch_index *index)
{
    if (index->root != NULL)
        return index->root;
    if (index->singles == 0)
        return NULL;
    while (index->buckets[index->sweep] == NULL)
        index->sweep = (index->sweep + 1) % index->buckets_count;
    return index->buckets[index->sweep];
}

/* --- Waking -------------------------------------------------------------------------------------
 */

static void wake(struct watch_index *index, struct watcher *watcher, const struct version *version)
{
    if (watcher->ready || version->mod < watcher->next || !watcher_wants(watcher, version))
        return;
    /* An idle watcher has received all earlier events, so its next ones begin here. */
    watcher->next = version->mod;
    watcher_make_ready(index, watcher);
}

static void wake_singles(struct watch_index *index, const struct version *version)
{
    struct bytes key = key_bytes(version->key);
    uint32_t hash = hash_key(key);
    for (struct watcher *at = index->buckets[bucket_of(index, hash)]; at != NULL;
         at = at->bucket.next) {
        if (at->weight == hash && bytes_equal(watcher_key(at), key))
            wake(index, at, version);
    }
}

/* In order, skipping subtrees that end too early or begin too late. */
static void wake_ranges(struct watch_index *index, struct watcher *at,
                        const struct version *version)
{
    struct bytes key = key_bytes(version->key);
    for (; reaches(at, key); at = at->node.child[1]) {
        wake_ranges(index, at->node.child[0], version);
        if (bytes_compare(watcher_key(at), key) > 0)
            return;
        if (ends_after(at, key))
            wake(index, at, version);
    }
}

void watch_index_notify(struct watch_index *index, const struct history *history, int64_t revision)
{
    if (index->singles == 0 && index->ranges == 0)
        return;
    struct history_position position = history_seek(history, revision, 0);
    struct version *v;
    while ((v = history_next(history, &position)) != NULL) {
        if (index->singles > 0)
            wake_singles(index, v);
        wake_ranges(index, index->root, v);
    }
}
