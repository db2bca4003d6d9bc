/* A chunk that decodes has a consistent range of slots, and is encoded to one that decodes again.
 */
#include "archive/format.h"
#include "world/real.h"

static bool decode(struct bytes content, struct arena *arena, struct stored_chunk *ret_stored)
{
    struct codec c = {.in = reader_of(content), .arena = arena};
    *ret_stored = (struct stored_chunk){0};
    code_chunk(&c, ret_stored);
    return reader_done(&c.in);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    struct buffer again;
    struct stored_chunk stored;
    arena_init(&arena, mem_system());
    buffer_init(&again, mem_system(), SIZE_MAX / 2);
    code_history(&(struct codec){.in = reader_of(bytes_of(data, size))},
                 &(struct archive_history){0});
    if (decode(bytes_of(data, size), &arena, &stored)) {
        ensure(stored.chunk.first_slot > 0 &&
               stored.chunk.first_slot <= stored.chunk.end.next_slot);
        code_chunk(&(struct codec){.out = &again}, &stored);
        bool decodes = decode(buffer_bytes(&again), &arena, &stored);
        ensure(decodes);
    }
    buffer_release(&again);
    arena_release(&arena);
    return 0;
}
