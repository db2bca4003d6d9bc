/* The files of a journal as bytes: also for who looks at them without running a member. */
#ifndef SYNOD_JOURNAL_FORMAT_H
#define SYNOD_JOURNAL_FORMAT_H

#include "base/base.h"

/* The bytes of a log: the header of a segment and the header of a record, encoded and checked.
 * Pure functions; the full specification with offsets is doc/formats/journal.md.
 *
 * Invariant: a record's check is seeded by its segment's header, which holds a random
 * number. So no bytes that a client stored, and no record of another segment, pass for a record of
 * this one; and every record can be verified alone. */

#define SECTOR_SIZE 512u         /* what a disk writes as a whole or not at all */
#define SEGMENT_RECORDS_AT 4096u /* the header has the first page for itself */
#define SEGMENT_HEADER_SIZE 64u  /* of which so many bytes are used */
#define SEGMENT_SIZE_MAX (1u << 30)
#define SEGMENT_VERSION 1u
#define RECORD_HEADER_SIZE 48u
#define RECORD_ALIGNMENT 8u

struct segment_header {
    uint32_t version;
    uint64_t cluster;
    uint64_t member;
    uint64_t number;
    uint64_t size;  /* of the whole file */
    uint64_t nonce; /* random */
    uint32_t seed;  /* of the checks of this segment's records; result of encode and decode */
};

/* Writes SEGMENT_HEADER_SIZE bytes and sets the seed. */
void segment_header_encode(struct segment_header *header, uint8_t *at);
/* CORRUPT: not a segment or damaged; UNSUPPORTED: of a newer version (ret_header->version). */
enum status segment_header_decode(struct bytes bytes, struct segment_header *ret_header) MUST_CHECK;

enum record_flags {
    RECORD_LOCATED = 1, /* holds the value of its slot */
    RECORD_LAST = 2,    /* ends its batch: the next record starts at the next sector */
    RECORD_FLAGS_ALL = 3,
};

struct record_header {
    uint32_t check;      /* of this header, seeded by the segment */
    uint32_t body_check; /* of head and entry */
    uint32_t previous;   /* the check of the record before: the chain */
    uint32_t length;     /* header, head and entry, without padding */
    uint32_t head_size;
    uint32_t era;
    uint64_t lsn;
    uint64_t slot;
    uint32_t batch; /* place in the batch, from 0: everything before lsn - batch was durable when
                     * this was written */
    uint8_t type;
    uint8_t flags;
};

/* Writes RECORD_HEADER_SIZE bytes and sets header->check. */
void record_header_encode(struct record_header *header, uint32_t seed, uint8_t *at);
/* False unless the check holds and the fields fit together; needs RECORD_HEADER_SIZE bytes. */
bool record_header_decode(const uint8_t *at, uint32_t seed, struct record_header *ret_header);

uint64_t record_align(uint64_t offset, uint64_t alignment);
/* Where the next record starts after one at `offset`. */
uint64_t record_end(const struct record_header *header, uint64_t offset);

/* Scan: reads the segments of a log in order, and decides where it ends and why. Pure: it is handed
 * the bytes; recovery and the offline reader share it.
 *
 * Invariant: a log is cut short only where a power cut can have done it. The writer has one
 * batch under way at a time, in sectors that held zeros before. So a batch that is not whole is a
 * torn tail if (1) no later record says that it was durable, and (2) a sector of it still holds
 * zeros. Everything else is damage to acknowledged records: CORRUPT, the member must not vote. */

struct scan_record {
    struct record_header header;
    uint64_t segment;
    uint64_t offset;
    struct bytes head;
    struct bytes entry;
};

enum scan_end {
    SCAN_END_CLEAN,   /* only zeros behind it */
    SCAN_END_TORN,    /* a batch that a power cut left in part */
    SCAN_END_DAMAGED, /* bytes that no power cut leaves */
};

struct scan {
    /* Set by scan_init. */
    void *owner;
    void (*on_record)(void *owner, const struct scan_record *record);
    struct text *error;
    bool any_identity; /* take cluster and member from the first segment */
    uint64_t cluster;
    uint64_t member;

    /* Where the next batch is expected, and what it continues. */
    uint64_t first;  /* number of the first segment seen; above 1: the log was trimmed */
    uint64_t number; /* of the last segment seen; 0: none */
    uint64_t lsn_next;
    uint32_t chain;
    bool started; /* a record was seen */

    /* The end of the log as known so far. */
    bool ended;
    enum scan_end end;
    uint64_t tail_segment;
    uint64_t tail_offset;  /* where the next batch may go */
    uint64_t tail_batch;   /* where the last whole batch of this segment starts, or tail_offset */
    uint64_t tail_nonzero; /* behind the last byte in use, whatever it is; a multiple of a sector */
    uint64_t bad_segment;  /* of the first record that is not whole */
    uint64_t bad_offset;
    uint64_t later_segment; /* a record that proves the end wrong; 0: none */
    uint64_t later_offset;
    uint64_t later_lsn;

    uint64_t records;
    uint64_t batches;
    uint64_t bytes; /* occupied by whole batches */
};

/* What to do about a log that cannot be trusted: sentences with a space before them. */
#define SCAN_REMEDY                                                                                \
    " The votes and entries that this member stored there are lost. A member of a larger cluster " \
    "can recover from its peers; a single member needs a copy of its data directory from before "  \
    "the damage."

void scan_init(struct scan *scan, void *owner,
               void (*on_record)(void *owner, const struct scan_record *record),
               struct text *error);
/* Takes the next segment, whose name says `number`. ret_header is filled in when OK. */
enum status scan_segment(struct scan *scan, uint64_t number, struct bytes image,
                         struct segment_header *ret_header) MUST_CHECK;
/* After the last segment: CORRUPT if something that was acknowledged is damaged or missing. */
enum status scan_finish(struct scan *scan) MUST_CHECK;

/* The bytes of a snapshot file: a header, blocks of content, a footer; encoded and checked piece by
 * piece, without I/O. The specification is doc/formats/snapshot.md.
 *
 * Invariant: the checks form a chain from the header over every block to the footer, so a
 * file that ends well holds exactly the content that was written, whole and in order. */

#define SNAPSHOT_VERSION 2u /* 1 had no mark */
#define SNAPSHOT_MARK_MAX 16u
#define SNAPSHOT_HEADER_SIZE 64u
#define SNAPSHOT_BLOCK_HEADER_SIZE 8u
#define SNAPSHOT_BLOCK_MAX (256u << 10)
#define SNAPSHOT_FOOTER_SIZE 32u

/* A few bytes that are kept with a snapshot; opaque here, often none. */
struct snapshot_mark {
    uint8_t size;
    uint8_t data[SNAPSHOT_MARK_MAX];
};

/* What a check of the file has seen so far; the writer keeps the same sums. */
struct snapshot_sums {
    uint32_t chain;
    uint64_t blocks;
    uint64_t bytes; /* of content */
};

struct snapshot_header {
    uint64_t cluster;
    uint64_t slot;
    uint32_t era;
    struct snapshot_mark mark;
};

/* Each writes the stated number of bytes and moves the sums on. */
void snapshot_header_encode(const struct snapshot_header *header, uint8_t *at,
                            struct snapshot_sums *sums);
void snapshot_block_encode(struct bytes content, uint8_t *at, struct snapshot_sums *sums);
void snapshot_footer_encode(uint8_t *at, const struct snapshot_sums *sums);

enum snapshot_part {
    SNAPSHOT_PART_HEADER,
    SNAPSHOT_PART_BLOCK,
    SNAPSHOT_PART_END, /* the footer was seen; nothing may follow */
};

struct snapshot_check {
    enum snapshot_part expected;
    struct snapshot_header header;
    struct snapshot_sums sums;
};

/* Takes the next item at the front of `bytes`. ret_used 0: more bytes are needed than are there.
 * ret_content is the content of a block, borrowed from `bytes`, or empty. */
enum status snapshot_check_take(struct snapshot_check *check, struct bytes bytes, size_t *ret_used,
                                struct bytes *ret_content) MUST_CHECK;

#endif
