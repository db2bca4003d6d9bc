/* The internal state of the log, shared by the files of this directory. Other modules use
 * journal.h. */
#ifndef SYNOD_JOURNAL_LOG_LOG_H
#define SYNOD_JOURNAL_LOG_LOG_H

#include "journal/files.h"
#include "journal/format.h"
#include "journal/journal.h"

/* Positions: the index from a slot to the last record that holds its value. It has one word for
 * each slot from the first to the last in the log.
 *
 * Invariant: a slot whose position was dropped (by trimming, or by a jump to a distant slot) is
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
/* Drops the positions that are in this segment or an earlier one. */
void positions_forget(struct positions *positions, uint64_t segment);
/* The first known slot after all dropped ones; 0 if there is none. */
uint64_t positions_first(const struct positions *positions);

/* The segments, the batches that wait to be written, and the spare segment.
 *
 * Invariant: at most one batch is being written at any time. Recovery relies on this: any record on
 * disk proves that every earlier batch was durable. */

struct segment {
    uint64_t number;
    int file;
    uint64_t size;
    uint64_t nonce;
    uint32_t seed;
    uint32_t version;
    bool allocated;    /* without written zeros; not known for a recovered segment */
    uint64_t used;     /* where the next batch goes */
    uint64_t lsn_last; /* of its durable records; 0: none yet */
    uint64_t slot_max; /* the highest slot of any of its records */
};

/* A queued record. Its header is completed when the batch is sealed. In the batch's buffer, the
 * header is followed by the caller's header, the entry if it is small, and padding. */
struct batch_item {
    struct record_header header;
    size_t at;          /* offset of the header in the buffer */
    size_t tail;        /* offset in the buffer of what follows the entry */
    uint64_t offset;    /* in the batch as written */
    struct blob *entry; /* written without a copy, kept until durable; NULL: in the buffer */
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

/* The spare is the next segment. It is prepared in advance: zeros, then the header, then the rename
 * to its final name. */
enum spare_state {
    SPARE_NONE,
    SPARE_CREATING,
    SPARE_WRITING,
    SPARE_NAMING,
    SPARE_UPGRADING, /* its header is written again, in a newer version */
    SPARE_READY,
    SPARE_REMOVING, /* cleaning up after a failure */
};

struct spare {
    uint64_t size_min; /* the size that a waiting batch needs; 0: none is waiting */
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
    struct segment *segments; /* with consecutive numbers; the last one is written to */
    uint32_t segments_count;
    uint32_t segments_capacity;
    struct positions positions;
    uint64_t lsn_last;
    uint64_t lsn_appended; /* see journal_last_appended */
    uint64_t lsn_durable;
    uint64_t high_water; /* see journal_high_water */
    uint32_t chain;      /* the check of the last record that was sealed */

    struct batch *batch_first; /* the next to be written */
    struct batch *batch_last;  /* the one that records are appended to */
    struct batch *batch_idle;  /* an empty one, kept for reuse */
    struct batch *in_flight;   /* being written; NULL: none */
    bool waiting;              /* for the spare, because the next batch does not fit */
    bool refused;              /* the disk had no space for `flying`, which is not written yet */
    bool writing;              /* `write_job` is under way */
    uint64_t pending_bytes;
    struct disk_job write_job;
    struct bytes write_parts[DISK_PARTS_MAX];

    uint32_t version; /* of new segments */
    struct spare spare;
    struct buffer removals; /* struct segment items to be removed; the first is in progress */
    struct disk_job trim_job;
    bool trim_stuck;
    bool trim_waits; /* the first removal found the disk full */
    uint64_t floor;  /* slots up to it may be in removed segments; durable */

    struct checkpoint checkpoint; /* the newest one that the snapshot satisfies */
    struct buffer runs; /* the durable records that raised slot_max, since that checkpoint */
    uint64_t slot_max;  /* of all durable records and the snapshot that they were replayed onto */
    bool sealed;        /* the last durable record is a checkpoint at the start of a block */
    bool seal_due;

    bool failed;
    char failure[256];
    struct journal_stats stats;
};

/* The last segment, which is being written to. */
struct segment *journal_active(const struct journal *journal);
/* Returns NULL if the log has no segment with that number. */
struct segment *journal_segment(const struct journal *journal, uint64_t number);
void journal_segment_add(struct journal *journal, const struct segment *segment);
/* Takes the first or the last segment off the list. The caller closes its file. */
void journal_segment_drop(struct journal *journal, struct segment *segment);
/* Indexes a record that is durable at this offset of the segment. */
void journal_index(struct journal *journal, struct segment *segment,
                   const struct record_header *header, uint64_t offset);
/* Numbers a record and adds it to the open batch. */
void journal_queue(struct journal *journal, const struct journal_record *record);
/* Submits the write of `flying`, unless it is under way. */
void journal_write(struct journal *journal);
/* Stops the log for good, and reports the first such failure: `job` failed while `doing`. */
void journal_fail(struct journal *journal, const char *doing, const struct disk_job *job);

/* checkpoint.c */
/* Notes a record that is durable at this offset of its segment. */
void checkpoint_note(struct journal *journal, const struct record_header *header, uint64_t offset);
/* Queues the seal that journal_seal has asked for, if nothing else is pending. */
void checkpoint_seal_if_due(struct journal *journal);

/* spare.c */
/* Initializes the spare and its job, which is reused to create, write and rename the file. */
void spare_plan(struct journal *journal, uint64_t number, uint64_t size);
void spare_prepare(struct journal *journal);
/* The disk is full: removes the spare, so that the current segment can use its space. */
void spare_give_up(struct journal *journal);
/* Switches to the spare if a batch of this size does not fit in the active segment, or that has an
 * older version. Returns false if the batch must wait for the spare. */
bool spare_ensure_space(struct journal *journal, uint64_t size);

/* batch.c */
struct batch *batch_new(struct mem *mem);
void batch_free(struct batch *batch);
/* Whether a further record of this size must go into a new batch. */
bool batch_full(const struct batch *batch, uint64_t size, uint64_t size_max);
/* Returns the bytes that the record takes. */
uint64_t batch_add(struct batch *batch, const struct journal_record *record);
/* Completes the headers, continuing `chain`; returns the check of the last one. */
uint32_t batch_seal(struct batch *batch, const struct segment *segment, uint32_t chain);
/* The bytes of a sealed batch; at most DISK_PARTS_MAX spans. */
uint32_t batch_parts(const struct batch *batch, struct bytes *parts);
/* Empties the batch for reuse, and drops its entries. */
void batch_clear(struct batch *batch);

#endif
