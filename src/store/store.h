/* The store: an ordered in-memory key-value map with its whole history since the last compaction
 * (MVCC), and leases. It is deterministic: the same calls give the same state and the same digest
 * on every member.
 *
 * A B+ tree maps each key to its newest version, and each version points to the previous one. The
 * history is a chunked array of all versions in revision order. A watch from an old revision walks
 * it, a snapshot serializes it, and compaction removes versions from it.
 *
 * Invariant: a version's content is immutable. A committed revision never changes until it is
 * compacted, and compaction never removes the newest version of a live key. */
#ifndef SYNOD_STORE_STORE_H
#define SYNOD_STORE_STORE_H

#include "store/compression.h"
#include "store/keyspace.h"
#include "store/range.h"
#include "store/watch.h"

struct store;

struct store *store_new(struct mem *mem);
/* All watchers must be closed first. NULL is allowed. */
void store_free(struct store *store);
/* Returns a store without data that has this one's revision and takes over its watchers. It holds
 * their positions until store_adopt_watchers moves them on, and must not be read or written. */
struct store *store_vacate(struct store *store);
/* Ends the savers, frees about `*budget` bytes, and lowers the budget. False if only store_free is
 * left to do. The store must have no watchers, and is unusable afterwards. */
bool store_discard(struct store *store, uint64_t *budget);

/* --- Reading ------------------------------------------------------------------------------------
 */

/* The last revision; 1 when nothing was ever written. Sees the writes of an open transaction. */
int64_t store_revision(const struct store *store);
/* The revision of the last compaction; 0 if there was none. Reads below it are refused. */
int64_t store_compacted(const struct store *store);
/* KEY_EMPTY, INVALID_SORT, COMPACTED or FUTURE_REVISION; or NONE and a result in the arena. */
enum refusal store_range(const struct store *store, const struct range_query *query,
                         struct arena *arena, struct range_result *ret_result);
/* The same with bounded work. Each visited key costs READ_KEY_COST of the budget, and each returned
 * pair costs its size. Returns READS_TOO_MUCH if the budget is exceeded. */
#define READ_KEY_COST 256u
enum refusal store_range_within(const struct store *store, const struct range_query *query,
                                struct arena *arena, uint64_t *budget,
                                struct range_result *ret_result);
/* The number of live keys in the range, in logarithmic time. */
uint64_t store_count(const struct store *store, const struct key_range *range);
/* The current version of one key; false if it does not exist. Without an arena, the value has only
 * its size. */
bool store_get(const struct store *store, struct bytes key, struct arena *arena, struct kv *ret_kv);
/* The logical value: borrowed from the version, or in the arena. Without an arena, only its size.
 */
struct bytes store_value(const struct store *store, const struct version *v, struct arena *arena);
/* Writes the value of a pair that was read with only its size, and is still borrowed. This saves a
 * copy of a compressed value. */
void store_copy_value(const struct store *store, const struct kv *kv, uint8_t *out);
/* The size that the quota counts: the bytes of keys, versions, leases and the index, plus a
 * reserved tombstone for every live key. So deletions always fit, and compaction frees more than
 * they used. */
uint64_t store_size(const struct store *store);
/* The same, minus what a compaction at the current revision would free. */
uint64_t store_size_in_use(const struct store *store);
uint64_t store_keys(const struct store *store);
/* Counters for metrics, since the store was created or loaded. They are not part of its state. */
struct store_counts {
    uint64_t puts;
    uint64_t put_bytes; /* of their keys and values */
    uint64_t deletes;   /* of single keys */
    uint64_t compacted; /* versions that compaction has freed */
};
struct store_counts store_counts(const struct store *store);
/* A running hash of every change ever made; equal on members that applied the same commands. */
uint64_t store_digest(const struct store *store);
/* From now on that digest covers a value through its checksum, which saves a pass over it.
 * All members must switch before the same change. */
void store_fold_checksums(struct store *store);
/* Digest of the current version of every key. A snapshot does not store it: loading recomputes it,
 * so it also covers data that was altered on the way. */
uint64_t store_content_digest(const struct store *store);

/* --- Hashes ----------------------------------------------------------------------------------- */

/* A hash of the retained history, for comparing members. It is computed in slices (bounded steps)
 * while commands continue to be applied. It equals etcd's HashKV for the same history, so it can
 * verify a migration.
 *
 * Invariant: a hash covers one revision, as one compaction left it. It restarts if versions that it
 * covers may have been freed, or a snapshot replaces the store. So nothing has to wait for it. */
struct store_hasher {
    int64_t wanted;    /* the requested revision */
    int64_t revision;  /* the revision that is hashed */
    int64_t compacted; /* the compacted revision that the hash is based on */
    int64_t newest;    /* the store's revision when it began */
    uint64_t generation;
    int64_t living_at; /* compacted versions count if they are current at this revision */
    int64_t living;    /* live keys seen so far */
    int64_t mod;       /* it resumes at (mod, sub) in the history */
    uint32_t sub;
    uint32_t crc;
    bool done; /* `crc` is the hash */
};

/* Starts a CRC-32C over the versions since the last compaction up to the revision (0: the newest),
 * and the older ones that are still current there. Members with equal state and equal `compacted`
 * get equal hashes. A compacted revision keeps the hash that it had before, as long as this store
 * remembers it. FUTURE_REVISION, COMPACTED or NONE. */
enum refusal store_hash_begin(const struct store *store, int64_t revision,
                              struct store_hasher *ret_hasher);
/* Hashes about `budget` more bytes, where each version costs an additional READ_KEY_COST. Returns
 * COMPACTED if the revision was compacted meanwhile. */
enum refusal store_hash_next(const struct store *store, struct store_hasher *hasher,
                             uint64_t budget);

/* --- Writing: only from apply -------------------------------------------------------------------
 */

/* Opens a revision, which all changes until store_commit share. */
void store_begin(struct store *store);
/* Closes it. If anything changed, increments the revision and wakes watchers. Returns the current
 * revision. */
int64_t store_commit(struct store *store);
/* Raises the current revision to this one, if it is higher. No revision may be open. */
void store_bump(struct store *store, int64_t revision);

struct put {
    struct bytes key;
    struct bytes value;
    int64_t lease;
    bool ignore_value;
    bool ignore_lease;
    bool want_previous; /* ignored here: the caller reads it before the put */
    /* For imports, otherwise NULL: a new key takes its create_revision and version from here. The
     * caller must compact afterwards, because the history does not explain them. */
    const struct kv *past;
    bool past_replaces;                 /* `past` also counts for a key that exists */
    struct compressed_value compressed; /* if present, it is stored in place of `value` */
};
/* Would this put be refused? KEY_NOT_FOUND (ignore_* on a missing key), LEASE_NOT_FOUND. */
enum refusal store_put_check(const struct store *store, const struct put *put);
/* The put must have passed the check. */
void store_put(struct store *store, const struct put *put);
/* Deletes the range, and returns the number of deleted keys. */
int64_t store_delete(struct store *store, const struct key_range *range);
/* Returns COMPACTED unless the revision is above the last compaction, and FUTURE_REVISION if it is
 * above the current one. Takes effect for readers at once; store_work frees the memory. */
enum refusal store_compact(struct store *store, int64_t revision);
/* Whether a compaction still has memory to free. */
bool store_compacting(const struct store *store);
/* Does a slice of background work (compaction, about `budget` versions). True while there is more.
 */
bool store_work(struct store *store, uint32_t budget);
/* Is a compaction pending that cannot start, because a saver or reader needs what it frees? */
bool store_work_blocked(const struct store *store);
/* From now on store_work multiplies its budget by this factor, which is 1 at first. */
void store_work_boost(struct store *store, uint32_t factor);
/* Does not hash the revision of the last compaction, unless that has already begun. */
void store_skip_compaction_hash(struct store *store);

/* --- Leases: existence, TTL and attached keys; the host times them ---------------------------- */

#define LEASE_TTL_MAX INT64_C(9000000000)

struct lease_info {
    int64_t id;
    int64_t ttl; /* seconds, as granted */
    /* A unique grant number, from 1. An ID that is granted again gets a new one, and so does a
     * lease whose checkpoint is cleared. */
    uint64_t generation;
    int64_t remaining; /* seconds left at the last checkpoint, up to `ttl`; 0: no checkpoint */
};

/* LEASE_EXISTS, LEASE_TTL_TOO_LARGE. id must not be 0. */
enum refusal store_lease_grant(struct store *store, int64_t id, int64_t ttl);
/* The same with a TTL that is not too large; a lease that exists is replaced, and its keys stay. */
void store_lease_regrant(struct store *store, int64_t id, int64_t ttl);
/* Records the remaining time of an existing lease, capped at its TTL. 0 clears the checkpoint and
 * gives the lease a new generation. */
void store_lease_checkpoint(struct store *store, int64_t id, int64_t remaining);
/* Does any lease have a checkpoint? Visits all leases. */
bool store_has_lease_checkpoints(const struct store *store);
/* LEASE_NOT_FOUND; deletes all attached keys in key order, within the open revision. */
enum refusal store_lease_revoke(struct store *store, int64_t id);
bool store_lease_get(const struct store *store, int64_t id, struct lease_info *ret_info);
uint64_t store_leases(const struct store *store);
/* All leases, ordered by id, in the arena. */
struct lease_info *store_lease_list(const struct store *store, struct arena *arena,
                                    uint32_t *ret_count);
/* Replaces the lease by the one with the next generation; begin with a zeroed one. False: there is
 * none. Takes linear time if the given lease no longer exists. */
bool store_lease_next(const struct store *store, struct lease_info *lease);
/* The keys of a lease in key order, in the arena. */
struct bytes *store_lease_keys(const struct store *store, int64_t id, struct arena *arena,
                               uint32_t *ret_count);
uint64_t store_lease_keys_count(const struct store *store, int64_t id);
/* The first of those keys, borrowed. False: there is none. */
bool store_lease_first_key(const struct store *store, int64_t id, struct bytes *ret_key);
/* The same for the first one that is at least `from`, or greater than it if `after`. */
bool store_lease_seek(const struct store *store, int64_t id, struct bytes from, bool after,
                      struct bytes *ret_key);
/* Visits the attached keys of each lease. Returns false if it stopped because there are more than
 * `visits_max` leases and keys. */
bool store_visit_leased(const struct store *store, uint32_t visits_max,
                        void (*visit)(void *owner, struct bytes key, int64_t lease), void *owner);
/* Whether the lease exists with this generation. */
bool store_lease_is(const struct store *store, int64_t id, uint64_t generation);
/* Notifies the host of lease changes, including the leases of a loaded snapshot. */
struct lease_events {
    void *owner;
    void (*on_grant)(void *owner, const struct lease_info *lease);
    void (*on_revoke)(void *owner, int64_t id);
    void (*on_checkpoint)(void *owner, const struct lease_info *lease);
};
void store_lease_listen(struct store *store, const struct lease_events *events);

/* --- Snapshot -----------------------------------------------------------------------------------
 */

/* A saver serializes the current state in slices, while commands continue to be applied. Versions
 * are immutable, so it sees the state at its start. A compaction waits until the saver has passed
 * the compacted revision. The saver verifies compressed and current values, and calls on_damage
 * before it ends if one is damaged. */
struct store_saver;
struct store_saver *store_save(struct store *store);
/* Appends about 128 KiB, or nothing while a compaction pass is being finished. Returns false with
 * the last slice. */
bool store_save_next(struct store_saver *saver, struct buffer *slice);
void store_save_end(struct store_saver *saver);
/* True if a snapshot replaced the store, or the saver was cancelled. Only store_save_end is allowed
 * then. */
bool store_save_lost(const struct store_saver *saver);

/* For other formats, such as etcd's, a saver can return the history change by change. */
/* A saver for a backup. It walks twice (store_save_again), and it may be cancelled. */
struct store_saver *store_save_backup(struct store *store);
/* Lets compactions pass the backups that block one; returns how many. From then on, such a backup
 * keeps the removed versions that it has yet to read. */
uint32_t store_overtake_backups(struct store *store);
/* The memory for those versions. It is not part of store_size. */
uint64_t store_kept_size(const struct store *store);
/* Cancels the backups that were overtaken. */
void store_cancel_backups(struct store *store);
bool store_save_cancelled(const struct store_saver *saver);
/* The revision at which the walk began. */
int64_t store_save_revision(const struct store_saver *saver, int64_t *ret_compacted);
/* The leases at that revision, owned by the saver. */
const struct lease_info *store_save_leases(const struct store_saver *saver, uint64_t *ret_count);
/* Call this until it returns true. It finishes a running compaction pass, in slices. */
bool store_save_ready(struct store_saver *saver);
/* The next change, borrowed until the next call or command; false at the end. In a backup's first
 * walk, values have only their size. */
bool store_save_change(struct store_saver *saver, struct store_change *ret_change);
/* Goes back to the first change: once, and only for a backup. */
void store_save_again(struct store_saver *saver);

/* Takes the next record (a 32-bit length and that many bytes) from a piece of a snapshot. Returns
 * false when the piece is used up. `partial` keeps an incomplete record for the next call, and its
 * `failed` is set if the record exceeds its limit. */
bool store_next_record(struct buffer *partial, struct bytes *piece, struct reader *ret_record);

/* Loading into an empty store: pieces in order, of any size. */
struct store_loader;
struct store_loader *store_load(struct store *store);
/* Call before loading a snapshot that another member wrote. Its compressed values are then
 * decompressed, and one that does not match its checksum makes store_load_piece return CORRUPT. */
void store_distrust_snapshot(struct store *store);
enum status store_load_piece(struct store_loader *loader, struct bytes piece) MUST_CHECK;

/* Loading from another format, such as etcd's: call store_load_begin, add the leases and the
 * changes in order, then call store_load_complete. Each returns false if no valid history could
 * contain its argument, and the load has then failed for good.
 *
 * Compacted versions may still be present, in part or whole; store_work frees them before anything
 * is saved. If compression is enabled, at most 64 MiB of values are left for store_compress. */
struct store_begin {
    int64_t revision;
    int64_t compacted;
    uint64_t digest; /* the same on all members that load the same */
    uint64_t leases; /* how many were ever granted: at least as many as follow */
    int64_t floor;   /* compaction has finished up to here; 0 for other formats */
};
bool store_load_begin(struct store_loader *loader, const struct store_begin *begin);
bool store_load_lease(struct store_loader *loader, int64_t id, int64_t ttl);
/* The checkpoint of a lease that was loaded. One that is not below the TTL is ignored. */
void store_load_checkpoint(struct store_loader *loader, int64_t id, int64_t remaining);
bool store_load_change(struct store_loader *loader, const struct store_change *change);
bool store_load_complete(struct store_loader *loader);

/* INVALID if the content was not complete. Frees the loader in any case. */
enum status store_load_end(struct store_loader *loader) MUST_CHECK;

#endif
