/* A stream that verifies a snapshot file while it is read, shared by read.c and write.c. The file
 * is read in pieces, into two alternating buffers, so that reading overlaps with verifying.
 *
 * Invariant: pieces are aligned to DISK_PAGE in the file and in memory, for direct I/O. If a block
 * spans two pieces, its first part is copied to just before the second piece (the "lead"). */
#ifndef SYNOD_JOURNAL_SNAPSHOT_INTERNAL_H
#define SYNOD_JOURNAL_SNAPSHOT_INTERNAL_H

#include "journal/files.h"
#include "journal/format.h"
#include "journal/journal.h"

#define SNAPSHOT_PART_MAX ((size_t)SNAPSHOT_BLOCK_HEADER_SIZE + SNAPSHOT_BLOCK_MAX)

struct snapshot_stream {
    const struct snapshot_config *config; /* the header must have its cluster ID */
    uint64_t slot;                        /* and this slot */
    void *owner;
    snapshot_consume_fn consume; /* may be NULL */

    struct snapshot_check check; /* this field and the following start as zero */
    bool whole;                  /* the footer is valid, and nothing follows it */
    uint64_t offset;             /* of the next piece */
    uint8_t *data;               /* two buffers, each a lead and a piece */
    uint32_t arrived;            /* pieces so far; the even ones use the first buffer */
    size_t held;                 /* bytes in the lead of the next piece */
};

/* Sets up a job, whose file is open, to read the next piece. */
void snapshot_stream_next(struct snapshot_stream *stream, struct disk_job *job);
/* Call when that read is done. Sets up the job for the next piece, which may be started at once.
 * Returns the piece, which must be passed to snapshot_stream_take before the next call. */
struct bytes snapshot_stream_arrived(struct snapshot_stream *stream, struct disk_job *job);
/* Verifies the piece, and passes its content to `consume`. */
enum status snapshot_stream_take(struct snapshot_stream *stream, struct bytes piece) MUST_CHECK;
/* The same for bytes in any buffer. An incomplete header, block or footer stays in `left`. */
enum status snapshot_stream_check(struct snapshot_stream *stream, struct bytes *left) MUST_CHECK;
/* Frees the buffers. The result is valid only if the file was complete. */
struct snapshot_info snapshot_stream_end(struct snapshot_stream *stream);

#endif
