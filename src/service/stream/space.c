/* Measures streams by name. A stream's groups, pending entries and indexes count towards it. */
#include "service/stream/space.h"

#include "service/stream/rows.h"

/* `walk->key` is the name of the stream. */
static void visit(struct space_walk *walk, const struct row *row, uint64_t size)
{
    space_add(walk, buffer_bytes(&walk->key),
              (struct space_usage){.live = size, .uncompressed = row->value.size});
}

bool streams_measure(const struct keyspace *rows, struct space_walk *walk)
{
    const struct bytes names = KEY(0, ROW_STREAM);
    struct bytes from = walk->key.size > 0 ? buffer_bytes(&walk->key) : walk->prefix;
    struct found found;
    bool more = rows_from(rows, names, NAMED(names, from), &found);
    for (; more; more = keyspace_next(&found.row) && rows_under(names, &found)) {
        struct stream_info stream = {0};
        struct bytes name = read_rest(&found.rest);
        if (!bytes_begin(name, walk->prefix))
            break;
        space_walk_remember(&walk->key, name);
        code_stream(READING(found.row.value), &stream);
        if (!space_walk_continues(walk) ||
            !keyspace_measure(rows, walk, KEY(stream.number), &walk->inner, visit))
            return false;
        walk->budget -= SPACE_SEEK_UNITS;
        space_add(walk, name,
                  (struct space_usage){.keys = 1, .live = keyspace_row_space(rows, &found.row)});
    }
    return true;
}
