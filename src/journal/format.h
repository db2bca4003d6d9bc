/* The on-disk formats of the log and of snapshots, and the scanner that finds the end of a log.
 * Nothing here performs I/O, so recovery and the offline tools share it. */
#ifndef SYNOD_JOURNAL_FORMAT_H
#define SYNOD_JOURNAL_FORMAT_H

#include "base/base.h"

/* The log format: segment headers and record headers. doc/formats/journal.md has the offsets. A
 * record is a fixed header and a body, which consists of the caller's own header and an entry. A
 * "check" is a CRC-32C.
 *
 * Invariant: every record can be verified on its own, and names the check of the one before it. */

#define SECTOR_SIZE 512u         /* the unit that a disk writes atomically */
#define BLOCK_BYTES 4096U        /* the unit that a disk or a file system loses */
#define SEGMENT_RECORDS_AT 4096u /* the first page is reserved for the header */
#define SEGMENT_HEADER_SIZE 64u  /* the bytes of that page that are used */
#define SEGMENT_SIZE_MAX (1u << 30)
#define SEGMENT_VERSION_PLAIN 1U /* every segment has the same seed */
#define SEGMENT_VERSION 2U       /* the seed comes from the nonce */
#define RECORD_HEADER_SIZE 48u
#define RECORD_ALIGNMENT 8u

struct segment_header {
    uint32_t version;
    uint64_t cluster;
    uint64_t member;
    uint64_t number;
    uint64_t size;  /* of the whole file */
    uint64_t nonce; /* random */
    uint32_t seed;  /* of the records' checks; set by encode and decode */
};

/* Writes SEGMENT_HEADER_SIZE bytes and sets the seed. */
void segment_header_encode(struct segment_header *header, uint8_t *at);
/* Returns CORRUPT if it is not a segment or is damaged, and UNSUPPORTED if its version
 * (ret_header->version) is newer. */
enum status segment_header_decode(struct bytes bytes, struct segment_header *ret_header) MUST_CHECK;

enum record_flags {
    RECORD_LOCATED = 1, /* holds the value of its slot */
    RECORD_LAST = 2,    /* ends its batch: the next record starts at the next sector */
    RECORD_FLAGS_ALL = 3,
};

struct record_header {
    uint32_t check;      /* of this header, seeded by the segment */
    uint32_t body_check; /* of the body */
    uint32_t previous;   /* the previous record's check, which chains the records */
    uint32_t length;     /* of this header and the body, without padding */
    uint32_t head_size;
    uint32_t era;
    uint64_t lsn;
    uint64_t slot;
    uint32_t batch; /* index in the batch; all records before lsn - batch were already durable */
    uint8_t type;
    uint8_t flags;
};

/* Writes RECORD_HEADER_SIZE bytes and sets header->check. */
void record_header_encode(struct record_header *header, uint32_t seed, uint8_t *at);
/* Reads RECORD_HEADER_SIZE bytes. False if the check fails or the fields are inconsistent. */
bool record_header_decode(const uint8_t *at, uint32_t seed, struct record_header *ret_header);

uint64_t record_align(uint64_t offset, uint64_t alignment);
/* Where the next record starts after one at `offset`. */
uint64_t record_end(const struct record_header *header, uint64_t offset);

/* The journal's own record. Its head is a struct checkpoint, the nonce of its segment, and zeros.
 * No client knows the nonce, so a stored value cannot pass for a checkpoint. */
#define RECORD_CHECKPOINT 255U
#define CHECKPOINT_NONCE_AT 16U
#define CHECKPOINT_LENGTH (RECORD_HEADER_SIZE + 24U)

/* With a snapshot of `slot` or a later one, no record before `lsn` is needed. 0: no such claim. */
struct checkpoint {
    uint64_t slot;
    uint64_t lsn;
};

/* All zeros if the record with this header and head is not a checkpoint. */
struct checkpoint checkpoint_decode(const struct record_header *header, const uint8_t *head);

/* How to read a log whose damage a snapshot has made harmless. */
struct scan_skip {
    struct checkpoint from; /* the scan begins at this record; lsn 0: at the start of the log */
    uint64_t segment;       /* of the first damage */
    uint64_t offset;
    uint64_t checkpoint_segment; /* of the checkpoint that names `from`, which comes after it */
    uint64_t checkpoint_offset;
};

/* The scanner is given the segments of a log in order, and decides where the log ends and why.
 *
 * Invariant: a log is truncated only where a power failure can explain it. The writer has one batch
 * in flight at a time, in sectors that were zero before. So an incomplete batch is a torn tail if
 * (1) no later record proves that it was durable, and (2) one of its sectors is still zero.
 * Anything else is damage to acknowledged records: the result is CORRUPT, and the member must not
 * vote. */

struct scan_record {
    struct record_header header;
    uint64_t segment;
    uint64_t offset;
    struct bytes data;
    struct bytes entry;
};

enum scan_end {
    SCAN_END_CLEAN,   /* only zeros follow */
    SCAN_END_TORN,    /* a power failure left a partial batch */
    SCAN_END_DAMAGED, /* a power failure cannot explain the bytes */
};

struct scan {
    /* Set by scan_init. */
    void *owner;
    void (*on_record)(void *owner, const struct scan_record *record);
    struct text *error;
    bool any_identity; /* take cluster and member from the first segment */
    uint64_t cluster;
    uint64_t member;
    struct scan_skip skip;

    /* The position so far, which the next batch must continue. */
    uint64_t first;  /* number of the first intact segment; above 1: the log was trimmed */
    uint64_t number; /* of the last segment seen; 0: none */
    bool blank;      /* that one has a damaged header and only zeros, so it must be the last */
    uint64_t lsn_next;
    uint32_t chain;
    bool started;              /* a record was seen */
    uint32_t skipped_in_batch; /* records of the first batch that come before skip.from */

    /* The end of the log as known so far. */
    bool ended;
    enum scan_end end;
    uint64_t tail_segment;
    uint64_t tail_offset;  /* where the next batch may go */
    uint64_t tail_batch;   /* start of that segment's last complete batch, or tail_offset */
    uint64_t tail_nonzero; /* end of the last sector that is not all zeros */
    uint64_t bad_segment;  /* of the first invalid record */
    uint64_t bad_offset;
    uint64_t later_segment; /* of a later record, which rules out a torn tail; 0: none */
    uint64_t later_offset;
    uint64_t later_lsn;

    uint64_t records;
    uint64_t batches;
    uint64_t bytes; /* occupied by complete batches */
};

/* The advice that is appended to errors about a damaged log. It begins with a space. */
#define SCAN_REMEDY                                                                                \
    " The votes and entries that this member stored there are lost. A member of a larger cluster " \
    "can recover from its peers; a single member needs a copy of its data directory from before "  \
    "the damage."

void scan_init(struct scan *scan, void *owner,
               void (*on_record)(void *owner, const struct scan_record *record),
               struct text *error);
/* Scans the next segment. `number` is from its file name. Fills in ret_header on success. */
enum status scan_segment(struct scan *scan, uint64_t number, struct bytes image,
                         struct segment_header *ret_header) MUST_CHECK;
/* Call after the last segment. Returns CORRUPT if an acknowledged record is damaged or missing. */
enum status scan_finish(struct scan *scan) MUST_CHECK;
/* After scan_finish. Returns CORRUPT if the log ends before this record, which was once durable. */
enum status scan_check_length(struct scan *scan, uint64_t high_water) MUST_CHECK;
/* After `failed` has found damage, call this with every segment and one zeroed `skip`. It looks for
 * the last checkpoint that a verified snapshot of `snapshot_slot` satisfies, and that is not before
 * the damage. If there is one, a new scan with this `skip` may succeed. */
void scan_find_skip(const struct scan *failed, struct bytes image, uint64_t snapshot_slot,
                    struct scan_skip *skip);
/* Appends the warning for a log that was read with this `skip`. */
void scan_explain_skip(const struct scan_skip *skip, struct text *text);

/* The snapshot format: a header, blocks of content and a footer, encoded and verified piece by
 * piece. See doc/formats/snapshot.md.
 *
 * Invariant: the checks form a chain from the header through every block to the footer. So a file
 * with a valid footer holds exactly the content that was written, complete and in order. */

#define SNAPSHOT_VERSION 2u /* 1 had no mark */
#define SNAPSHOT_MARK_MAX 16u
#define SNAPSHOT_HEADER_SIZE 64u
#define SNAPSHOT_BLOCK_HEADER_SIZE 8u
#define SNAPSHOT_BLOCK_MAX (256u << 10)
#define SNAPSHOT_FOOTER_SIZE 32u

/* The consensus engine's data in a snapshot's header. Opaque here, and often empty. */
struct snapshot_mark {
    uint8_t size;
    uint8_t data[SNAPSHOT_MARK_MAX];
};

/* Running totals, which the writer and the verifier compute in the same way. */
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

/* Each writes a header or footer of its fixed size. The first two also update the sums. */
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

/* Verifies the header, block or footer at the start of `bytes`. `*ret_used` is 0 if more bytes are
 * needed. `*ret_content` is a block's content, borrowed from `bytes`, or empty. */
enum status snapshot_check_take(struct snapshot_check *check, struct bytes bytes, size_t *ret_used,
                                struct bytes *ret_content) MUST_CHECK;

#endif
