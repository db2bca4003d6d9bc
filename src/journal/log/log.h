/* The log from inside. */
#ifndef SYNOD_JOURNAL_LOG_LOG_H
#define SYNOD_JOURNAL_LOG_LOG_H

#include "journal/files.h"
#include "journal/format.h"
#include "journal/journal.h"

/* Positions: where in the log the last value of each slot was written. One word for each slot from
 * the first to the last that the log holds.
 *
 * Invariant: a slot whose position was forgotten (trimmed, or left behind by a jump) is
 * below positions_first. */

struct position {
    uint64_t segment; /* 0: none */
    uint64_t offset;
};

struct positions {
    struct mem *mem;
    uint64_t *words; /* segment << 32 | offset / 8; 0: none */
    uint64_t base;   /* the slot of words[0] */
    uint64_t count;
    uint32_t capacity;
    uint64_t forgotten; /* the last slot whose position was dropped; 0: none */
};

void positions_init(struct positions *positions, struct mem *mem);
void positions_release(struct positions *positions);
/* Replaces an earlier position of the slot. */
void positions_put(struct positions *positions, uint64_t slot, struct position position);
struct position positions_get(const struct positions *positions, uint64_t slot);
/* Forgets every slot whose position is in this segment or before it. */
void positions_forget(struct positions *positions, uint64_t segment);
/* The first slot from which on nothing was forgotten; 0: no slot is known. */
uint64_t positions_first(const struct positions *positions);

/* What the files of the journal share: the segments, the batches on their way to the disk, and the
 * spare segment.
 *
 * Invariant: at most one batch is being written at any time. Recovery builds on it: a
 * record that was written at all proves that every earlier batch was durable. */

struct segment {
    uint64_t number;
    int file;
    uint64_t size;
    uint32_t seed;
    bool allocated;    /* without written zeros; not known for a recovered segment */
    uint64_t used;     /* where the next batch goes */
    uint64_t lsn_last; /* of its durable records; 0: none yet */
    uint64_t slot_max; /* the highest slot that any of its records is about */
};

/* A record that waits. Its header is completed when its batch is sealed; the head, small entries
 * and padding lie behind it in the batch's buffer. */
struct batch_item {
    struct record_header header;
    size_t at;          /* of the header in the buffer */
    size_t tail;        /* of what comes behind the entry in the buffer */
    uint64_t offset;    /* in the batch as written */
    struct blob *entry; /* written from where it is, kept until durable; NULL: in the buffer */
};

struct batch {
    struct batch *next;
    struct buffer buffer;
    struct batch_item *items;
    uint32_t count;
    uint32_t capacity;
    uint32_t entries; /* items with an entry outside of the buffer */
    uint64_t size;    /* as written; padded to a sector when sealed */
};

/* The next segment, made while it is not needed yet: zeros, then the header, then its name. */
enum spare_state {
    SPARE_NONE,
    SPARE_CREATING,
    SPARE_WRITING,
    SPARE_NAMING,
    SPARE_READY,
    SPARE_REMOVING, /* cleaning up after a failure */
};

struct spare {
    uint64_t size_min; /* for the batch that waits for it; 0: none does */
    uint64_t batches;  /* written since the log last moved to a new segment */
    uint64_t bytes;    /* of those batches */
    bool allocate;     /* the previous segment's batches were large: no zeros are written */
    enum spare_state state;
    struct segment segment;
    struct disk_job job;
    struct bytes part;
    uint8_t header[SEGMENT_HEADER_SIZE];
};

struct journal {
    struct journal_config config;
    struct segment *segments; /* in order, consecutive numbers; the last one is written to */
    uint32_t segments_count;
    uint32_t segments_capacity;
    struct positions positions;
    uint64_t lsn_last;
    uint64_t lsn_durable;
    uint32_t chain; /* the check of the last record that was sealed */

    struct batch *batch_first; /* the next to be written */
    struct batch *batch_last;  /* the one that fills */
    struct batch *batch_idle;  /* memory to use again */
    struct batch *flying;      /* being written; NULL: none */
    bool waiting;              /* for the spare: the next batch does not fit any more */
    bool refused;              /* the disk had no space for `flying`, which is not written yet */
    bool writing;              /* `write_job` is under way */
    uint64_t pending_bytes;
    struct disk_job write_job;
    struct bytes write_parts[DISK_PARTS_MAX];

    struct spare spare;
    struct buffer leaving; /* of struct segment, on their way out: the first is under way */
    struct disk_job trim_job;
    bool trim_stuck;
    bool trim_waits; /* the first removal found the disk full */
    uint64_t floor;  /* slots up to it may be in removed segments; durable */

    bool failed;
    char failure[256];
    struct journal_stats stats;
};

/* Of the last segment. */
struct segment *journal_active(const struct journal *journal);
/* NULL: not (any more) in the log. */
struct segment *journal_segment(const struct journal *journal, uint64_t number);
void journal_segment_add(struct journal *journal, const struct segment *segment);
/* Forgets the first or the last one; its file is the caller's. */
void journal_segment_drop(struct journal *journal, struct segment *segment);
/* A record is durable at this offset of the segment. */
void journal_note(struct journal *journal, struct segment *segment,
                  const struct record_header *header, uint64_t offset);
/* Submits the write of `flying`, unless it is under way. */
void journal_write(struct journal *journal);
/* The end: reported once. `job` failed while `doing`. */
void journal_fail(struct journal *journal, const char *doing, const struct disk_job *job);

/* spare.c */
/* Fills in the spare, and one job that serves to create it, to write its header and to name it. */
void spare_plan(struct journal *journal, uint64_t number, uint64_t size);
void spare_prepare(struct journal *journal);
/* The disk is full: removes the spare, so that the current segment can use its space. */
void spare_give_up(struct journal *journal);
/* Makes room for a batch of this size; false: it has to wait for the spare. */
bool spare_room_for(struct journal *journal, uint64_t size);

/* batch.c */
struct batch *batch_new(struct mem *mem);
void batch_free(struct batch *batch);
/* Whether one more record of this size belongs into another batch. */
bool batch_full(const struct batch *batch, uint64_t size, uint64_t size_max);
/* Returns the bytes that the record takes. */
uint64_t batch_add(struct batch *batch, const struct journal_record *record);
/* Completes the headers, continuing `chain`; returns the check of the last one. */
uint32_t batch_seal(struct batch *batch, uint32_t seed, uint32_t chain);
/* The bytes of a sealed batch; at most DISK_PARTS_MAX spans. */
uint32_t batch_parts(const struct batch *batch, struct bytes *parts);
/* Empties it for the next use; drops the entries. */
void batch_clear(struct batch *batch);

#endif
