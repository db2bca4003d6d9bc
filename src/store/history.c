/* The history: all versions in revision order, as an array of chunks of pointers.
 *
 * An empty chunk is harmless, because its first_mod and first_sub still separate its neighbours. So
 * searches need no special case, and freeing or merging chunks can be deferred. */
#include "store/history.h"

void history_release(struct history *history)
{
    for (size_t i = 0; i < history->count; i++) {
        struct history_chunk *chunk = history->chunks[i];
        for (uint32_t j = 0; j < chunk->count; j++)
            version_free(history->mem, chunk->versions[j]);
        mem_free(history->mem, chunk, sizeof *chunk);
    }
    mem_free(history->mem, history->chunks, history->capacity * sizeof *history->chunks);
}

static struct history_chunk *history_add_chunk(struct history *history, const struct version *first)
{
    history->chunks = mem_grow(history->mem, history->chunks, &history->capacity,
                               history->count + 1, sizeof *history->chunks);
    struct history_chunk *chunk = mem_alloc(history->mem, sizeof *chunk);
    chunk->first_mod = first->mod;
    chunk->first_sub = first->sub;
    chunk->count = 0;
    history->chunks[history->count++] = chunk;
    return chunk;
}

void history_append(struct history *history, struct version *version)
{
    struct history_chunk *last = history->count == 0 ? NULL : history->chunks[history->count - 1];
    if (last == NULL || last->count == HISTORY_CHUNK)
        last = history_add_chunk(history, version);
    last->versions[last->count++] = version;
}

static bool before(int64_t mod_a, uint32_t sub_a, int64_t mod_b, uint32_t sub_b)
{
    return mod_a != mod_b ? mod_a < mod_b : sub_a < sub_b;
}

/* The last chunk that begins before (mod, sub); 0 if none does. */
static size_t history_seek_chunk(const struct history *history, int64_t mod, uint32_t sub)
{
    size_t low = 0;
    size_t high = history->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const struct history_chunk *chunk = history->chunks[middle];
        if (before(chunk->first_mod, chunk->first_sub, mod, sub))
            low = middle + 1;
        else
            high = middle;
    }
    return low == 0 ? 0 : low - 1;
}

struct history_position history_seek(const struct history *history, int64_t mod, uint32_t sub)
{
    struct history_position position = {history_seek_chunk(history, mod, sub), 0};
    if (history->count == 0)
        return position;
    const struct history_chunk *chunk = history->chunks[position.chunk];
    uint32_t high = chunk->count;
    while (position.index < high) {
        uint32_t middle = (position.index + high) / 2;
        if (before(chunk->versions[middle]->mod, chunk->versions[middle]->sub, mod, sub))
            position.index = middle + 1;
        else
            high = middle;
    }
    return position;
}

struct version *history_next(const struct history *history, struct history_position *position)
{
    while (position->chunk < history->count) {
        const struct history_chunk *chunk = history->chunks[position->chunk];
        if (position->index < chunk->count)
            return chunk->versions[position->index++];
        *position = (struct history_position){position->chunk + 1, 0};
    }
    return NULL;
}

struct version *history_prev(const struct history *history, struct history_position *position)
{
    while (position->index == 0) {
        if (position->chunk == 0)
            return NULL;
        position->chunk--;
        position->index = history->chunks[position->chunk]->count;
    }
    return history->chunks[position->chunk]->versions[--position->index];
}

void history_replace(struct history *history, const struct version *old, struct version *version)
{
    struct history_position position = history_seek(history, old->mod, old->sub);
    const struct version *found = history_next(history, &position);
    ensure(found == old);
    history->chunks[position.chunk]->versions[position.index - 1] = version;
}

void history_remove(struct history *history, const struct history_position *position)
{
    struct history_chunk *chunk = history->chunks[position->chunk];
    ensure(position->index < chunk->count);
    chunk->count--;
    memmove(chunk->versions + position->index, chunk->versions + position->index + 1,
            (chunk->count - position->index) * sizeof chunk->versions[0]);
}

bool history_tidy(struct history *history, size_t chunk)
{
    struct history_chunk *at = history->chunks[chunk];
    size_t gone = chunk;
    if (at->count > 0) {
        if (chunk + 1 >= history->count)
            return false;
        struct history_chunk *next = history->chunks[chunk + 1];
        if (at->count + next->count > HISTORY_CHUNK / 2)
            return false;
        memcpy(at->versions + at->count, next->versions, next->count * sizeof at->versions[0]);
        at->count += next->count;
        gone = chunk + 1;
    }
    mem_free(history->mem, history->chunks[gone], sizeof *at);
    history->count--;
    memmove(history->chunks + gone, history->chunks + gone + 1,
            (history->count - gone) * sizeof history->chunks[0]);
    return true;
}
