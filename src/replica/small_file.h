/* Small files in the data directory that are read whole and replaced atomically: the new contents
 * are written to NAME.tmp, synced, and renamed. After a crash the file is the old one or the new
 * one. */
#ifndef SYNOD_REPLICA_SMALL_FILE_H
#define SYNOD_REPLICA_SMALL_FILE_H

#include "world/world.h"

struct small_file {
    const char *name;
    struct bytes contents; /* copied */
    /* Optional: changes the contents in place once the new file exists. */
    void (*complete)(uint8_t *contents, struct file_origin origin);
};

/* Reads at most `capacity` bytes into `into`. `ret_origin` may be NULL. */
enum status small_file_read(struct world *world, const char *name, uint8_t *into, size_t capacity,
                            struct bytes *ret_contents, struct file_origin *ret_origin) MUST_CHECK;
/* Blocks until the file is durable. */
enum status small_file_write(struct world *world, struct mem *mem,
                             const struct small_file *file) MUST_CHECK;
/* Writes in the background. At most one write of each name may be in progress. */
void small_file_write_later(struct world *world, struct mem *mem, const struct small_file *file,
                            void (*done)(void *owner, enum status status), void *owner);

/* A text in memory, of which a small file has a copy. */
struct saved_text {
    struct buffer text; /* read-only for its owner */

    /* Private. */
    struct world *world;
    const char *name;
    const char *warning;
    bool saving;
    bool unsaved; /* no write of this text has begun, or it has failed */
    bool closed;
};

/* Reads the file, and gives the result in `ret_status`. `warning` is logged if a write fails. Both
 * strings are borrowed. */
struct saved_text *saved_text_open(struct world *world, struct mem *mem, const char *name,
                                   size_t size_max, const char *warning, enum status *ret_status);
/* Saves the text in the background, if it has changed or the last write has failed. */
void saved_text_set(struct saved_text *saved, struct bytes text);
/* A write in progress is finished first. */
void saved_text_close(struct saved_text *saved);

#endif
