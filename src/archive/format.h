/* The content of an archive's objects (doc/formats/archive.md). */
#ifndef SYNOD_ARCHIVE_FORMAT_H
#define SYNOD_ARCHIVE_FORMAT_H

#include "archive/archive.h"

struct stored_chunk {
    struct archive_chunk chunk;
    uint8_t previous[ARCHIVE_HASH_SIZE]; /* of the chunk before; zeros in the first */
    uint64_t catalog_chunk;              /* 0: the catalog is still that of the history's header */
    struct archive_catalog catalog;      /* only if catalog_chunk is this chunk */
};

/* A history as it is before its first chunk. */
void code_history(struct codec *c, struct archive_history *history);
void code_chunk(struct codec *c, struct stored_chunk *stored);
/* Are its bases in order, and within what the chunk of this number and end has archived? */
bool catalog_is_valid(const struct archive_catalog *catalog, uint64_t chunk,
                      const struct archive_position *end);

#endif
