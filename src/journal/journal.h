/* The journal: what survives. One append-only log per member, in preallocated segments, with group
 * commit: while a sync is in flight new records queue, and they all go together in the next. No
 * timers. Format: doc/formats/journal.md.
 *
 * Invariant: on_durable(lsn) is called only when every record up to lsn would be found by a
 * recovery that happens now. An error from a write or a sync is final: the journal reports it once
 * through on_failure and accepts nothing more (after a failed fsync the page cache lies). The
 * exception is a write that is refused for lack of space, before its sync: it is repeated. */
#ifndef SYNOD_JOURNAL_JOURNAL_H
#define SYNOD_JOURNAL_JOURNAL_H

#include "journal/format.h"
#include "world/world.h"

struct journal;

/* One record. Records with a slot and an entry (or that stand for an empty one) are found again by
 * slot with journal_read. */
struct journal_record {
    uint64_t lsn; /* result of append; given in replay */
    uint8_t type;
    bool located; /* this record holds the value of `slot`: journal_read finds the last such one */
    uint32_t era;
    uint64_t slot; /* 0: none */
    struct bytes head;
    struct blob *entry; /* NULL: empty */
};

struct journal_config {
    struct world *world;
    struct mem *mem;
    uint64_t cluster; /* in every segment's header; another cluster's files are refused */
    uint64_t member;
    uint64_t segment_size;    /* bytes of a segment, a multiple of 4096 */
    uint64_t record_size_max; /* one that no segment holds gets a larger one */
    uint64_t snapshot_slot;   /* of the state that the log is replayed onto; 0: none */
    void *owner;
    void (*on_durable)(void *owner, uint64_t lsn);
    void (*on_failure)(void *owner, enum status status, const char *what);
};

typedef void (*journal_replay_fn)(void *owner, const struct journal_record *record);

/* Makes the log of a new member: the directory "log" and an empty first segment, of at most that
 * size (0: the usual one). To be called
 * before the member's identity is written, so that an identity without a log is a loss and not a
 * start that was interrupted. A log without records is what such a start left, and stays; one with
 * records is CORRUPT: it belongs to a member that has lost its identity, its engine with it. */
enum status journal_create(struct world *world, struct mem *mem, uint64_t cluster, uint64_t member,
                           uint64_t segment_size, struct text *error) MUST_CHECK;
/* OK: there is a log. CORRUPT, and what to do: a member that exists has lost it. */
enum status journal_expect(struct world *world, struct text *error) MUST_CHECK;
/* Opens the log in the directory "log", creating it if it is not there, and hands every record to
 * `replay` in order. A torn tail (records that were never acknowledged) is dropped; damage in front
 * of intact records is CORRUPT, and so is a log that was trimmed further than snapshot_slot: the
 * member must not vote, and `error` says which file, where, and what to do. */
enum status journal_open(const struct journal_config *config, journal_replay_fn replay,
                         struct text *error, struct journal **ret_journal) MUST_CHECK;
/* Stops without waiting: nothing is called any more. Jobs under way must have come back (the world
 * is drained first). NULL is allowed. */
void journal_close(struct journal *journal);

/* Queues a record; returns its lsn, one more than the last. Keeps a reference to the entry until it
 * is durable. The write starts with the next journal_flush, or when the one under way is done. */
uint64_t journal_append(struct journal *journal, const struct journal_record *record);
void journal_flush(struct journal *journal);
uint64_t journal_durable(const struct journal *journal);
uint64_t journal_last(const struct journal *journal);
/* Bytes appended and not yet durable: back-pressure for the host. */
uint64_t journal_pending_bytes(const struct journal *journal);

/* There is no room on the disk for the next segment: the log has what is left of its last one, and
 * then waits. Or a copy-on-write file system has refused a write into the current segment. */
bool journal_full(const struct journal *journal);
/* Full, and more than half of that is used: the rest is for records that matter more than entries.
 * Or a batch waits that is larger than the rest, or that the disk has refused. */
bool journal_starves(const struct journal *journal);
/* If it is full: looks whether there is room now. */
void journal_try_again(struct journal *journal);

/* Everything that only concerns slots <= slot may go, if it was written before lsn_keep: removes
 * (or recycles) whole segments from the front, but keeps about `keep_bytes` of log for peers that
 * lag. */
void journal_trim(struct journal *journal, uint64_t slot, uint64_t lsn_keep, uint64_t keep_bytes);
/* The log can only be replayed onto a snapshot of at least this slot. */
uint64_t journal_floor(const struct journal *journal);
/* The first slot from which on every located slot is still in the log; 0 when there is none. */
uint64_t journal_first_slot(const struct journal *journal);

/* One located record, read back. */
struct journal_entry {
    struct bytes head;
    struct blob *entry; /* NULL: empty */
};

/* A request to read the values of consecutive slots back; off the core thread. */
struct journal_read {
    uint64_t slot;      /* first */
    uint32_t count_max; /* at most so many, */
    uint64_t bytes_max; /* and not many more bytes than this (at least one entry) */
    void *owner;
    /* The entries, and what they point at, are borrowed for the call. status NOT_FOUND: trimmed or
     * not durable. */
    void (*done)(struct journal_read *read, enum status status, const struct journal_entry *entries,
                 uint32_t count);
};
/* The memory of `read` belongs to the caller until done; done may be called from inside for errors
 * that are known at once. */
void journal_read(struct journal *journal, struct journal_read *read);

struct journal_stats {
    uint64_t records;
    uint64_t bytes;
    uint64_t syncs;
    uint64_t sync_ns_total;
    uint64_t sync_buckets[16]; /* syncs that took less than 0.1 ms * 2^i; the last: all others */
    uint64_t batch_records_max;
    uint64_t segments;
    uint64_t disk_bytes;
    bool full; /* as journal_full says */
};
void journal_stats(const struct journal *journal, struct journal_stats *ret_stats);
/* Asserts the invariants of the whole state. For the simulator and tests, outside callbacks. */
void journal_check(const struct journal *journal);

/* What is left of a log and its snapshots when some of it is damaged. The member begins anew and
 * learns everything from the others; until it has done so, the old files are kept in the directory
 * "damaged": if all members are damaged, they are all that there is.
 *
 * Invariant: a file is either where it was or there, whole, whenever the power goes. */

/* Moves all files of the log and the snapshots away; `number` tells them from those of another
 * time. For boot; may be repeated if it was interrupted. */
enum status damaged_set_aside(struct world *world, struct mem *mem, uint64_t number,
                              struct text *error) MUST_CHECK;
/* They are not needed any more. Nobody waits for it. */
void damaged_discard(struct world *world, struct mem *mem);

/* Snapshots: the state after one slot, in a file of checksummed blocks, published by rename.
 * Format: doc/formats/snapshot.md. The content is opaque here.
 *
 * Invariant: a file with a snapshot's final name is whole. It is written beside
 * ("snap/<slot>.tmp"), synced, renamed to "snap/<slot>.snap", and the directory is synced; only
 * then is `done` called. All work runs on the bulk queue. */

struct snapshot_writer;

struct snapshot_info {
    uint64_t slot; /* 0: none */
    uint32_t era;
    uint64_t size;             /* of the file */
    struct snapshot_mark mark; /* as it was given to snapshot_write, here or at its sender */
};

typedef bool (*snapshot_produce_fn)(void *owner, struct buffer *slice);
typedef enum status (*snapshot_consume_fn)(void *owner, struct bytes piece);
typedef void (*snapshot_received_fn)(void *owner, enum status status,
                                     const struct snapshot_info *info);

struct snapshot_config {
    struct world *world;
    struct mem *mem;
    uint64_t cluster;
};

/* Starts writing; of the header, the cluster is filled in here. `produce` is called on the core
 * thread whenever the disk can take more: it appends the next slice of content (about 128 KiB) to
 * the buffer and returns false with the last slice. `done` is called once, at the end or with an
 * error. Both get `owner`. */
struct snapshot_writer *
snapshot_write(const struct snapshot_config *config, const struct snapshot_header *header,
               void *owner, snapshot_produce_fn produce,
               void (*done)(void *owner, enum status status, uint64_t size));

/* Held, it asks for no further slice; let go, it goes on. May be called inside `produce`. */
void snapshot_write_hold(struct snapshot_writer *writer, bool hold);
/* No further slice is asked for: `done` comes soon, with STOPPED and nothing left behind, or as if
 * nothing had been said when all was written already. */
void snapshot_write_cancel(struct snapshot_writer *writer);

/* Who gets the content of a snapshot while it is read. `begin` is called first, and again if a file
 * turns out to be damaged and an older one is tried: what came before it is void. `consume` gets
 * pieces that need not match those of the writer; a status other than OK from it ends the reading.
 */
struct snapshot_reader {
    void *owner;
    void (*begin)(void *owner, uint64_t slot);
    snapshot_consume_fn consume;
};

/* The newest whole snapshot, found, checked and read at boot; leftovers (*.tmp) are removed. slot
 * 0: none. `reader` may be NULL. A damaged newest file falls back to an older one if there is one;
 * if a damaged file is all there is: CORRUPT and a text. */
enum status snapshot_newest(const struct snapshot_config *config,
                            const struct snapshot_reader *reader, struct text *error,
                            struct snapshot_info *ret_info) MUST_CHECK;
/* Removes all published snapshots but the newest `keep`. In the background. */
void snapshot_prune(const struct snapshot_config *config, uint32_t keep);
/* Removes the published snapshot of this slot, if there is one. In the background. */
void snapshot_remove(const struct snapshot_config *config, uint64_t slot);
/* The same, but the snapshots of these slots stay too. */
void snapshot_prune_except(const struct snapshot_config *config, uint32_t keep,
                           const uint64_t *slots, uint32_t count);
/* Reads a published snapshot through all checks, in the background. `consume` gets the content and
 * can stop the reading with a status other than OK. After an error only `info->slot` is valid. */
void snapshot_verify(const struct snapshot_config *config, uint64_t slot, void *owner,
                     snapshot_consume_fn consume, snapshot_received_fn done);

/* Sending: reads raw bytes of the published file. `done` gets bytes that are borrowed for the call;
 * it may be called from inside for errors that are known at once. */
struct snapshot_read {
    uint64_t slot;
    uint64_t offset;
    uint32_t size;
    void *owner;
    void (*done)(struct snapshot_read *read, enum status status, struct bytes bytes);
    /* Used inside while the read is under way. */
    struct disk_job job;
    struct world *world;
    struct mem *mem;
};
void snapshot_read(const struct snapshot_config *config, struct snapshot_read *read);

/* Receiving: raw bytes in order of offset into "snap/<slot>.part", checked as they arrive.
 * snapshot_receive_end reads the file back through every check, hands its content to `consume` on
 * the way, and publishes it. */
struct snapshot_receiver;
typedef enum status (*snapshot_verdict_fn)(void *owner, uint64_t slot);
struct snapshot_receiver *snapshot_receive(const struct snapshot_config *config, uint64_t slot,
                                           uint64_t size);
uint64_t snapshot_receive_offset(const struct snapshot_receiver *receiver);
/* Bytes taken and not written yet: ask for more when they are few. 0 after a failure. */
uint64_t snapshot_receive_unwritten(const struct snapshot_receiver *receiver);
/* A write or a check failed: nothing that comes can help any more. */
bool snapshot_receive_failed(const struct snapshot_receiver *receiver);
/* All bytes have arrived, passed their checks, and are durable. */
bool snapshot_receive_sound(const struct snapshot_receiver *receiver);
/* Before the first chunk: `consume` gets the content as it arrives, and the file is not read back.
 */
void snapshot_receive_consume(struct snapshot_receiver *receiver, void *owner,
                              snapshot_consume_fn consume);
/* Copies the bytes; written in the background. */
void snapshot_receive_chunk(struct snapshot_receiver *receiver, struct bytes bytes);
/* Consumes the receiver. `consume` gets the content in pieces, one a disk job, before all of it is
 * known to be whole; a status other than OK from it ends it. `verdict` is called after the last
 * piece of an intact file; unless it returns OK, the file is removed instead of published. Either
 * may be NULL. `done` may be called from inside for errors that are known at once; `info` is that
 * of the published file, borrowed, and means nothing after an error. */
void snapshot_receive_end(struct snapshot_receiver *receiver, void *owner,
                          snapshot_consume_fn consume, snapshot_verdict_fn verdict,
                          snapshot_received_fn done);
void snapshot_receive_cancel(struct snapshot_receiver *receiver);

#endif
