/* What the files of the snapshots share: a stream that checks a file as it is read.
 *
 * Invariant: pieces begin at multiples of DISK_PAGE, in the file and in memory, and right
 * in front of a piece in memory is what the one before left of a block that its end has cut. */
#ifndef SYNOD_JOURNAL_SNAPSHOT_INTERNAL_H
#define SYNOD_JOURNAL_SNAPSHOT_INTERNAL_H

#include "journal/files.h"
#include "journal/format.h"
#include "journal/journal.h"

#define SNAPSHOT_PART_MAX ((size_t)SNAPSHOT_BLOCK_HEADER_SIZE + SNAPSHOT_BLOCK_MAX)

struct snapshot_stream {
    const struct snapshot_config *config; /* the header has to agree with its cluster, */
    uint64_t slot;                        /* and with this */
    void *owner;
    snapshot_consume_fn consume; /* may be NULL */

    struct snapshot_check check; /* this and the rest begin as zero */
    bool whole;                  /* the file has ended well */
    uint64_t offset;             /* of the next piece */
    uint8_t *data;    /* two pieces, each with its lead before it: one is read, one looked at */
    uint32_t arrived; /* pieces: the even ones go to the first place */
    size_t held;      /* bytes of the lead before the piece that comes next */
};

/* Makes of a job that has the file one that reads the next piece. */
void snapshot_stream_next(struct snapshot_stream *stream, struct disk_job *job);
/* It has been read: the job is made to read the next one, which may be begun at once. Returns the
 * bytes to be taken before that is said to have arrived. */
struct bytes snapshot_stream_arrived(struct snapshot_stream *stream, struct disk_job *job);
/* Checks them and hands on their content. */
enum status snapshot_stream_take(struct snapshot_stream *stream, struct bytes piece) MUST_CHECK;
/* The same for bytes that lie anywhere. `left` keeps what is not a whole part of the file yet. */
enum status snapshot_stream_check(struct snapshot_stream *stream, struct bytes *left) MUST_CHECK;
/* Frees it. What is returned holds if the file is whole. */
struct snapshot_info snapshot_stream_end(struct snapshot_stream *stream);

#endif
