/* The history: all versions, ordered by revision (`mod`) and index within the revision (`sub`), in
 * chunks of pointers. Versions are appended at the end. Compaction removes them anywhere, and
 * merges sparse chunks afterwards.
 *
 * Invariant: (mod, sub) increases strictly from front to back. */
#ifndef SYNOD_STORE_HISTORY_H
#define SYNOD_STORE_HISTORY_H

#include "store/version.h"

#define HISTORY_CHUNK 508u

struct history_chunk {
    int64_t first_mod; /* (first_mod, first_sub) is a lower bound for this and later chunks */
    uint32_t first_sub;
    uint32_t count;
    struct version *versions[HISTORY_CHUNK];
};

struct history { /* all zero but `mem`: empty */
    struct mem *mem;
    struct history_chunk **chunks;
    size_t count; /* chunks */
    uint32_t capacity;
};

/* A position before a version, or at the end. Chunks between positions may be empty. */
struct history_position {
    size_t chunk;
    uint32_t index;
};

/* Frees chunks and versions. */
void history_release(struct history *history);
void history_append(struct history *history, struct version *version);
/* The position before the first version at or after (mod, sub). */
struct history_position history_seek(const struct history *history, int64_t mod, uint32_t sub);
/* Returns the version after the position, and advances past it; NULL at the end. */
struct version *history_next(const struct history *history, struct history_position *position);
/* Returns the version before the position, and moves back over it; NULL at the front. */
struct version *history_prev(const struct history *history, struct history_position *position);
/* Replaces `old` with a version that has the same (mod, sub). */
void history_replace(struct history *history, const struct version *old, struct version *version);
/* Removes the version after the position. */
void history_remove(struct history *history, const struct history_position *position);
/* Frees the chunk if it is empty, or merges it with the next if together they are at most half
 * full. Returns true if a chunk was freed. */
bool history_tidy(struct history *history, size_t chunk);

#endif
