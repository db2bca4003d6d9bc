/* The list of open readers (reader.h). compaction.c asks it before each pass. */
#include "store/reader.h"

#include "store/store_internal.h"

#define COMPACTION_SLICE 2000U

static void reader_end(struct store_reader *reader, enum reader_state state)
{
    if (reader->state == READER_OPEN)
        list_remove(&reader->link);
    reader->state = state;
}

void store_reader_open(struct store *store, struct store_reader *reader, int64_t revision)
{
    store_reader_close(reader);
    reader->revision = revision;
    reader->state = READER_OPEN;
    list_push(&store->readers, &reader->link);
}

void store_reader_close(struct store_reader *reader)
{
    reader_end(reader, READER_CLOSED);
}

bool store_reader_ready(struct store *store, const struct store_reader *reader)
{
    return !store->compaction.active || store->compaction.target <= reader->revision ||
           !compaction_slice(store, COMPACTION_SLICE);
}

bool readers_below(const struct store *store, int64_t revision)
{
    list_each (at, &store->readers) {
        if (container_of(at, struct store_reader, link)->revision < revision)
            return true;
    }
    return false;
}

static uint32_t end_below(struct store *store, int64_t revision, enum reader_state state)
{
    uint32_t count = 0;
    list_each (at, &store->readers) {
        struct store_reader *reader = container_of(at, struct store_reader, link);
        if (reader->revision < revision) {
            reader_end(reader, state);
            count++;
        }
    }
    return count;
}

uint32_t store_cancel_readers(struct store *store)
{
    if (!store_work_blocked(store))
        return 0;
    return end_below(store, compaction_next_target(store), READER_CANCELLED);
}

void readers_adopt(struct store *to, struct store *from)
{
    (void)end_below(from, to->compacted, READER_LOST);
    list_splice(&to->readers, &from->readers);
}

void readers_abandon(struct store *store)
{
    (void)end_below(store, INT64_MAX, READER_LOST);
}
