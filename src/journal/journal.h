/* The journal: a member's write-ahead log and its snapshots. The log is append-only and lies in
 * preallocated segment files. Records are numbered consecutively by their lsn (log sequence
 * number). Group commit needs no timer: records queue while a sync is in flight, and share the next
 * one. See doc/formats/journal.md for the format.
 *
 * Invariant: on_durable(lsn) is called only when a recovery at that instant would find every record
 * up to lsn.
 *
 * A write or sync error is fatal, because the page cache cannot be trusted after a failed fsync.
 * The journal reports it once through on_failure and writes nothing more. The exception is a write
 * that fails for lack of space before its sync: it is retried. */
#ifndef SYNOD_JOURNAL_JOURNAL_H
#define SYNOD_JOURNAL_JOURNAL_H

#include "journal/format.h"
#include "world/world.h"

struct journal;

/* One log record. journal_read finds the `located` ones by their slot, which is their position in
 * the consensus log. Type, era and the caller's header are opaque to the journal, except that the
 * type RECORD_CHECKPOINT is its own. Such records are replayed too, and the caller ignores them. */
struct journal_record {
    uint64_t lsn; /* set in replay; ignored by journal_append */
    uint8_t type;
    bool located; /* it holds the value of `slot`; journal_read finds the last such record */
    uint32_t era;
    uint64_t slot; /* 0: none */
    struct bytes header;
    struct blob *entry; /* NULL: empty */
};

struct journal_config {
    struct world *world;
    struct mem *mem;
    uint64_t cluster; /* in every segment's header; another cluster's files are refused */
    uint64_t member;
    uint64_t segment_size;    /* bytes of a segment, a multiple of 4096 */
    uint64_t record_size_max; /* a record that exceeds a segment gets a larger segment */
    uint64_t snapshot_slot;   /* of the state that the log is replayed onto; 0: none */
    uint64_t high_water;      /* an earlier journal_high_water, which the log must reach */
    struct scan_skip *skip;   /* see journal_open; NULL: all damage is refused */
    void *owner;
    void (*on_durable)(void *owner, uint64_t lsn);
    void (*on_failure)(void *owner, enum status status, const char *what);
};

typedef void (*journal_replay_fn)(void *owner, const struct journal_record *record);

/* Creates the log of a new member: the directory "log" and an empty first segment of at most
 * `segment_size` bytes (0: the default). Call it before the member's identity is written, so that
 * an identity without a log always means data loss, never an interrupted first start.
 *
 * An existing log without records is left over from such a start, and is kept. One with records is
 * CORRUPT: its member has lost its identity, which names the engine that wrote them. */
enum status journal_create(struct world *world, struct mem *mem, uint64_t cluster, uint64_t member,
                           uint64_t segment_size, struct text *error) MUST_CHECK;
/* For an existing member: returns CORRUPT, with advice in `error`, if its log is missing. */
enum status journal_expect(struct world *world, struct text *error) MUST_CHECK;
/* Opens the log in the directory "log", creating it if necessary, and passes every record to
 * `replay` in order. A torn tail (records that were never acknowledged) is dropped.
 *
 * Returns CORRUPT for any other damage, and for a log that was trimmed beyond snapshot_slot or ends
 * before high_water. The member must not vote then, and `error` names the file, the offset and the
 * remedy.
 *
 * If the snapshot may have made the damaged records unnecessary, it also fills in the zeroed
 * `config->skip`. The caller then discards what was replayed, and calls again with the same `skip`.
 * That replays the log as if it had been trimmed up to the first needed record. */
enum status journal_open(const struct journal_config *config, journal_replay_fn replay,
                         struct text *error, struct journal **ret_journal) MUST_CHECK;
/* Frees the journal without flushing or calling back. The caller must have drained all disk jobs.
 * NULL is allowed. */
void journal_close(struct journal *journal);

/* Queues a record and returns its lsn. Keeps a reference to the entry until it is durable. The
 * write starts with the next journal_flush, or when the current write completes. */
uint64_t journal_append(struct journal *journal, const struct journal_record *record);
void journal_flush(struct journal *journal);
uint64_t journal_durable(const struct journal *journal);
uint64_t journal_last(const struct journal *journal);
/* The last record that was replayed or passed to journal_append. No message depends on the
 * checkpoints after it. */
uint64_t journal_last_appended(const struct journal *journal);
/* The last durable record that is not a checkpoint. A log that ends before it has lost data. */
uint64_t journal_high_water(const struct journal *journal);
/* Writes a checkpoint into a later 4 KiB block than all records, once they are durable, so that
 * recovery notices if their last block is lost. Call it when the log is idle, and before closing.
 * Does nothing if the log is sealed or empty, or if journal_append is called first. */
void journal_seal(struct journal *journal);
/* Writes segments of SEGMENT_VERSION from now on, which release 0.7 refuses. The log leaves an
 * older segment as soon as the next one is ready. May be called repeatedly. */
void journal_upgrade(struct journal *journal);
/* Bytes appended and not yet durable: back-pressure for the host. */
uint64_t journal_pending_bytes(const struct journal *journal);

/* True if the disk has no space for the next segment: the log fills its current one, and then
 * waits. Also true if a copy-on-write file system has refused a write into the current segment. */
bool journal_full(const struct journal *journal);
/* True if the disk is full and less than half a segment is left. The caller reserves the rest for
 * records that matter more than entries, such as votes. Also true if a waiting batch exceeds the
 * rest, or the disk has refused it. */
bool journal_low_on_space(const struct journal *journal);
/* Retries whatever failed for lack of disk space. */
void journal_retry(struct journal *journal);

/* Removes the oldest segments whose records all have a slot <= `slot` and an lsn < `lsn_keep`.
 * Keeps at least `keep_bytes` of log for peers that lag. */
void journal_trim(struct journal *journal, uint64_t slot, uint64_t lsn_keep, uint64_t keep_bytes);
/* Queues a checkpoint, which lets recovery skip damage in what journal_trim could remove with these
 * arguments, record by record. The snapshot of `slot`, and the records from `lsn_keep` on that
 * restate the earlier ones, must be durable. */
void journal_checkpoint(struct journal *journal, uint64_t slot, uint64_t lsn_keep);
/* The slot of the newest checkpoint that is not beyond the snapshot; 0 if there is none. */
uint64_t journal_checkpoint_slot(const struct journal *journal);
/* The log can only be replayed onto a snapshot of at least this slot. */
uint64_t journal_floor(const struct journal *journal);
/* The lowest slot such that no located slot at or above it was trimmed; 0 if there is none. */
uint64_t journal_first_slot(const struct journal *journal);

/* One located record, read back. */
struct journal_entry {
    struct bytes header;
    struct blob *entry; /* NULL: empty */
};

/* A request to read back the values of consecutive slots. The I/O runs in the background. */
struct journal_read {
    uint64_t slot;      /* the first slot */
    uint32_t count_max; /* the most entries to return */
    uint64_t bytes_max; /* a soft limit; at least one entry is returned */
    void *owner;
    /* The entries and their bytes are valid only during the call. NOT_FOUND: the first slot is
     * trimmed or not durable yet. */
    void (*done)(struct journal_read *read, enum status status, const struct journal_entry *entries,
                 uint32_t count);
};
/* `read` must stay valid until `done`, which may be called before this returns if an error is known
 * at once. */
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
    bool full; /* see journal_full */
};
void journal_stats(const struct journal *journal, struct journal_stats *ret_stats);
/* Asserts the invariants of the whole state. For the simulator and tests, outside callbacks. */
void journal_check(const struct journal *journal);

/* Damaged files. A member with a damaged log or snapshot starts empty and recovers from its peers.
 * Until it has, the old files are kept in the directory "damaged": if all members are damaged, they
 * are the only copy of the data.
 *
 * Invariant: after a power failure, each file is complete in either its old or its new
 * directory. */

/* Moves all log and snapshot files there. `number` distinguishes them from those of an earlier
 * incident. Synchronous, and safe to repeat after an interruption. */
enum status damaged_set_aside(struct world *world, struct mem *mem, uint64_t number,
                              struct text *error) MUST_CHECK;
/* Deletes those files in the background. */
void damaged_discard(struct world *world, struct mem *mem);

/* Snapshots: the state after one slot, in a file of checksummed blocks. The content is opaque here.
 * See doc/formats/snapshot.md for the format.
 *
 * Invariant: a file with a snapshot's final name is complete. It is written as "snap/<slot>.tmp",
 * synced, and renamed to "snap/<slot>.snap" ("published"). `done` is called only after the
 * directory is synced too. All I/O runs on the bulk queue, so it never delays a log write. */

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

/* Starts writing a snapshot. The header's cluster is taken from `config`. `produce` is called on
 * the core thread whenever the disk can take more: it appends the next slice of content (about 128
 * KiB) to the buffer, and returns false with the last slice. `done` is called once, at the end or
 * with an error. Both get `owner`. */
struct snapshot_writer *
snapshot_write(const struct snapshot_config *config, const struct snapshot_header *header,
               void *owner, snapshot_produce_fn produce,
               void (*done)(void *owner, enum status status, uint64_t size));

/* Pauses or resumes the calls of `produce`. May be called from `produce`. */
void snapshot_write_pause(struct snapshot_writer *writer, bool hold);
/* Stops calling `produce`. `done` follows soon, with STOPPED and the file removed. If everything
 * was already written, the snapshot completes normally instead. */
void snapshot_write_cancel(struct snapshot_writer *writer);

/* Receives a snapshot's content at startup. `begin` is called first, and again if the file turns
 * out to be damaged and an older one is tried: the content so far must then be discarded. The
 * pieces that `consume` gets need not match the writer's slices. It can abort by returning an
 * error. */
struct snapshot_reader {
    void *owner;
    void (*begin)(void *owner, uint64_t slot);
    snapshot_consume_fn consume;
};

/* At startup: finds, verifies and reads the newest snapshot, and removes unfinished ones. The slot
 * is 0 if there is none. `reader` may be NULL. If a file is damaged, the next older one is tried.
 * Returns CORRUPT and an error text if all are damaged. */
enum status snapshot_newest(const struct snapshot_config *config,
                            const struct snapshot_reader *reader, struct text *error,
                            struct snapshot_info *ret_info) MUST_CHECK;
/* Removes all published snapshots but the newest `keep`, in the background. */
void snapshot_prune(const struct snapshot_config *config, uint32_t keep);
/* Removes the published snapshot of this slot, if there is one, in the background. */
void snapshot_remove(const struct snapshot_config *config, uint64_t slot);
/* Like snapshot_prune, but also keeps the snapshots of these slots. */
void snapshot_prune_except(const struct snapshot_config *config, uint32_t keep,
                           const uint64_t *slots, uint32_t count);
/* Reads a published snapshot through all checks, in the background. `consume` gets the content and
 * can stop the reading with a status other than OK. After an error only `info->slot` is valid. */
void snapshot_verify(const struct snapshot_config *config, uint64_t slot, void *owner,
                     snapshot_consume_fn consume, snapshot_received_fn done);

/* For sending a snapshot to a peer: reads raw bytes of the published file. The bytes are valid only
 * during `done`, which may be called at once for an error. */
struct snapshot_read {
    uint64_t slot;
    uint64_t offset;
    uint32_t size;
    void *owner;
    void (*done)(struct snapshot_read *read, enum status status, struct bytes bytes);
    /* Private. */
    struct disk_job job;
    struct world *world;
    struct mem *mem;
};
void snapshot_read(const struct snapshot_config *config, struct snapshot_read *read);

/* Receiving a snapshot from a peer: its raw bytes arrive in order, are verified, and are written to
 * "snap/<slot>.part". snapshot_receive_end reads the file back, verifies it again, passes its
 * content to `consume`, and publishes it. */
struct snapshot_receiver;
typedef enum status (*snapshot_accept_fn)(void *owner, uint64_t slot);
struct snapshot_receiver *snapshot_receive(const struct snapshot_config *config, uint64_t slot,
                                           uint64_t size);
uint64_t snapshot_receive_offset(const struct snapshot_receiver *receiver);
/* Bytes received but not written yet, for flow control. 0 after a failure. */
uint64_t snapshot_receive_unwritten(const struct snapshot_receiver *receiver);
/* True if a write or a check has failed. Further chunks are pointless. */
bool snapshot_receive_failed(const struct snapshot_receiver *receiver);
/* All bytes have arrived, passed their checks, and are durable. */
bool snapshot_receive_complete(const struct snapshot_receiver *receiver);
/* Optional, before the first chunk: `consume` gets the content as it arrives, and the file is not
 * read back at the end. */
void snapshot_receive_consume(struct snapshot_receiver *receiver, void *owner,
                              snapshot_consume_fn consume);
/* Copies the bytes, and writes them in the background. */
void snapshot_receive_chunk(struct snapshot_receiver *receiver, struct bytes bytes);
/* Finishes the transfer and frees the receiver. `consume` gets the content, one piece per disk job,
 * before the whole file is verified; it can abort by returning an error. The next callback is
 * called after the last piece of an intact file: unless it returns OK, the file is removed instead
 * of published. Either may be NULL.
 *
 * `done` may be called before this returns if an error is known at once. Its `info` describes the
 * published file, is borrowed, and is meaningless after an error. */
void snapshot_receive_end(struct snapshot_receiver *receiver, void *owner,
                          snapshot_consume_fn consume, snapshot_accept_fn accept,
                          snapshot_received_fn done);
void snapshot_receive_cancel(struct snapshot_receiver *receiver);

#endif
