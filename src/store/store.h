/* The store: an ordered keyspace in memory with its whole history since the last compaction (MVCC),
 * and the leases that keys hang on. Deterministic: the same calls give the same state and the same
 * digest on every member.
 *
 * Shape: a B+ tree from key to its newest version; each version points to the one before; and a
 * chunked vector of all versions in revision order, which *is* the history: a watch from an old
 * revision is a walk along it, a snapshot is its written form, compaction thins it out.
 *
 * Invariant: a version's content is immutable; a revision once shown never changes until compaction
 * takes it away, and the newest version of a living key is never taken. */
#ifndef SYNOD_STORE_STORE_H
#define SYNOD_STORE_STORE_H

#include "store/compression.h"
#include "store/keyspace.h"
#include "store/range.h"
#include "store/watch.h"

struct store;

struct store *store_new(struct mem *mem);
/* Watchers must be closed before. NULL is allowed. */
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
/* The revision of the last compaction; 0 if there was none. Reads at it are legal, below it not. */
int64_t store_compacted(const struct store *store);
/* KEY_EMPTY, INVALID_SORT, COMPACTED or FUTURE_REVISION; or NONE and a result in the arena. */
enum refusal store_range(const struct store *store, const struct range_query *query,
                         struct arena *arena, struct range_result *ret_result);
/* The same within a budget, for whoever may not take long: each key that is looked at takes
 * READ_KEY_COST of it, and each pair that is given its bytes. READS_TOO_MUCH when it is used up. */
#define READ_KEY_COST 256u
enum refusal store_range_within(const struct store *store, const struct range_query *query,
                                struct arena *arena, uint64_t *budget,
                                struct range_result *ret_result);
/* Keys that live in the range now, in logarithmic time. */
uint64_t store_count(const struct store *store, const struct key_range *range);
/* The current version of one key; false if it does not exist. Without an arena, the value has only
 * its size. */
bool store_get(const struct store *store, struct bytes key, struct arena *arena, struct kv *ret_kv);
/* Memory that keys, versions, leases and index take, in bytes, and what the deletion of every
 * living key would add: what the quota counts. So deletions always fit, and compaction gives back
 * more than they took. */
uint64_t store_size(const struct store *store);
/* The same without what compaction could give back at once. */
uint64_t store_size_in_use(const struct store *store);
uint64_t store_keys(const struct store *store);
/* What was done to this store since it was made or loaded. For metrics: no part of its state. */
struct store_counts {
    uint64_t puts;
    uint64_t put_bytes; /* of their keys and values */
    uint64_t deletes;   /* of single keys */
    uint64_t compacted; /* versions that compaction has freed */
};
struct store_counts store_counts(const struct store *store);
/* Running digest over every change since the beginning; equal on members that applied the same. */
uint64_t store_digest(const struct store *store);
/* From now on that digest covers a value through its checksum, which saves a pass over it.
 * All members must switch before the same change. */
void store_fold_checksums(struct store *store);
/* Digest of the current version of every key. A snapshot does not store it: loading recomputes it,
 * so it also covers data that was altered on the way. */
uint64_t store_content_digest(const struct store *store);

/* --- Hashes ----------------------------------------------------------------------------------- */

/* One number over the history that a store keeps, to compare members by; made slice by
 * slice while commands go on being applied. It is the number that etcd gives for the same history,
 * so a move from there can be checked with it.
 *
 * Invariant: a hash is of one revision, as one compaction left it. When what counts for it may have
 * been freed, or another store takes the place of this one, it begins anew. So nobody waits for it.
 */
struct store_hasher {
    int64_t wanted;    /* what was asked for */
    int64_t revision;  /* that it is of, */
    int64_t compacted; /* as this compaction left it */
    int64_t newest;    /* the store's, when it began */
    uint64_t generation;
    int64_t living_at; /* of what was compacted, the versions count that live at this revision */
    int64_t living;    /* keys, as far as it has come */
    int64_t mod;       /* it goes on at this place of the history */
    uint32_t sub;
    uint32_t crc;
    bool done; /* `crc` is the hash */
};

/* A CRC-32C over the versions since the last compaction up to the revision (0: the newest), and the
 * older ones that still live there. Equal on equal members, if `compacted` is: a revision that was
 * compacted keeps the hash that it had before, for as long as this store remembers that.
 * FUTURE_REVISION, COMPACTED or NONE. */
enum refusal store_hash_begin(const struct store *store, int64_t revision,
                              struct store_hasher *ret_hasher);
/* Goes on, unless it is done: about `budget` bytes, where each version takes READ_KEY_COST more.
 * COMPACTED: the revision is gone. */
enum refusal store_hash_next(const struct store *store, struct store_hasher *hasher,
                             uint64_t budget);

/* --- Writing: only from apply -------------------------------------------------------------------
 */

/* Opens the revision that the following changes share. Nothing is numbered if nothing changes. */
void store_begin(struct store *store);
/* Closes it: revision + 1 if anything changed; wakes watchers. Returns the revision after it. */
int64_t store_commit(struct store *store);
/* Between revisions: goes on from this one, if it is ahead. */
void store_leap(struct store *store, int64_t revision);

struct put {
    struct bytes key;
    struct bytes value;
    int64_t lease;
    bool ignore_value;
    bool ignore_lease;
    bool want_previous; /* for the caller, who reads it before the put */
    /* NULL; or a key that is new here has this create_revision and version from elsewhere. The
     * caller then compacts, since the history does not lead to them. */
    const struct kv *past;
    bool past_replaces;                 /* `past` also counts for a key that exists */
    struct compressed_value compressed; /* if present, it is stored in place of `value` */
};
/* Would this put be refused? KEY_NOT_FOUND (ignore_* on a missing key), LEASE_NOT_FOUND. */
enum refusal store_put_check(const struct store *store, const struct put *put);
/* The put must have passed the check. */
void store_put(struct store *store, const struct put *put);
/* Deletes the range, and returns how many keys that were. */
int64_t store_delete(struct store *store, const struct key_range *range);
/* COMPACTED if not above the last compaction, FUTURE_REVISION if above the current one. Takes
 * effect for readers at once; memory is given back by store_work. */
enum refusal store_compact(struct store *store, int64_t revision);
/* Is a compaction still to give memory back? */
bool store_compacting(const struct store *store);
/* Does a slice of background work (compaction, about `budget` versions). True while there is more.
 */
bool store_work(struct store *store, uint32_t budget);
/* Is a compaction pending that cannot start, because a saver has yet to read what it would free? */
bool store_work_blocked(const struct store *store);
/* From now on store_work multiplies its budget by this factor, which is 1 at first. */
void store_work_boost(struct store *store, uint32_t factor);
/* Does not hash the revision of the last compaction, unless that has already begun. */
void store_skip_compaction_hash(struct store *store);

/* --- Leases (the durable half: existence, TTL, attached keys; who times them is the host) --------
 */

#define LEASE_TTL_MAX INT64_C(9000000000)

struct lease_info {
    int64_t id;
    int64_t ttl; /* seconds, as granted */
    /* Of all leases ever granted, which one this is, from 1: an id that is granted again gets
     * another number, and so does a lease whose checkpoint is cleared. */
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
/* Shows the keys that hang on leases, lease by lease. False: it stopped after `visits_max` leases
 * and keys. */
bool store_visit_leased(const struct store *store, uint32_t visits_max,
                        void (*visit)(void *owner, struct bytes key, int64_t lease), void *owner);
/* Does the lease exist that was granted as the n-th? */
bool store_lease_is(const struct store *store, int64_t id, uint64_t generation);
/* Tells the host about leases that come and go, including those of a loaded snapshot. */
struct lease_events {
    void *owner;
    void (*on_grant)(void *owner, const struct lease_info *lease);
    void (*on_revoke)(void *owner, int64_t id);
    void (*on_checkpoint)(void *owner, const struct lease_info *lease);
};
void store_lease_listen(struct store *store, const struct lease_events *events);

/* --- Snapshot -----------------------------------------------------------------------------------
 */

/* A walk over the state as it is now, in slices, while commands go on being applied: versions are
 * immutable, so the walk sees the state of its beginning. A compaction waits until the walk has
 * passed the compacted revision. The walk checks compressed and current values, and calls on_damage
 * before its end if one is damaged. */
struct store_saver;
struct store_saver *store_save(struct store *store);
/* Appends about 128 KiB, or nothing yet while compaction is being finished; false when that was the
 * last. */
bool store_save_next(struct store_saver *saver, struct buffer *slice);
void store_save_end(struct store_saver *saver);
/* The store was freed under it (a snapshot took its place), or it was cancelled: nothing but
 * store_save_end is left. */
bool store_save_lost(const struct store_saver *saver);

/* The same walk for formats of others: what the history has, change by change. */
/* A saver for a backup. It walks twice (store_save_again), and it may be cancelled. */
struct store_saver *store_save_backup(struct store *store);
/* Cancels the backups that block a compaction; returns how many. */
uint32_t store_cancel_backups(struct store *store);
bool store_save_cancelled(const struct store_saver *saver);
/* The revision at which the walk began. */
int64_t store_save_revision(const struct store_saver *saver, int64_t *ret_compacted);
/* The leases of that moment; the saver's. */
const struct lease_info *store_save_leases(const struct store_saver *saver, uint64_t *ret_count);
/* To be called until it is true: a compaction that had begun is finished first, in slices. */
bool store_save_ready(struct store_saver *saver);
/* The next change, borrowed until the next call or command; false at the end. In a backup's first
 * walk, values have only their size. */
bool store_save_change(struct store_saver *saver, struct store_change *ret_change);
/* Goes back to the first change: once, and only for a backup. */
void store_save_again(struct store_saver *saver);

/* Takes the next record (a 32-bit length and so many bytes) off a piece of a snapshot. False: the
 * piece is used up, and `partial` keeps what it cut off; or has failed, if that cannot fit. */
bool store_next_record(struct buffer *partial, struct bytes *piece, struct reader *ret_record);

/* Loading into an empty store: pieces in order, of any size. */
struct store_loader;
struct store_loader *store_load(struct store *store);
/* Call before loading a snapshot that another member wrote. Its compressed values are then
 * decompressed, and one that does not match its checksum makes store_load_piece return CORRUPT. */
void store_distrust_snapshot(struct store *store);
enum status store_load_piece(struct store_loader *loader, struct bytes piece) MUST_CHECK;

/* The same from formats of others: the beginning, leases, changes in order, and that it was all.
 * False: no store could have grown like that; then nothing more helps. What is compacted may still
 * be there, in part or whole: it goes before anything is saved (store_work). If compression is
 * enabled, at most 64 MiB of values are left for store_compress. */
struct store_begin {
    int64_t revision;
    int64_t compacted;
    uint64_t digest; /* the same on all members that load the same */
    uint64_t leases; /* how many were ever granted: at least as many as follow */
    int64_t floor;   /* nothing older can be freed any more; 0 from others */
};
bool store_load_begin(struct store_loader *loader, const struct store_begin *begin);
bool store_load_lease(struct store_loader *loader, int64_t id, int64_t ttl);
/* The checkpoint of a lease that was loaded. One that is not below the TTL is ignored. */
void store_load_checkpoint(struct store_loader *loader, int64_t id, int64_t remaining);
bool store_load_change(struct store_loader *loader, const struct store_change *change);
bool store_load_whole(struct store_loader *loader);

/* INVALID if the content was not complete. Frees the loader in any case. */
enum status store_load_end(struct store_loader *loader) MUST_CHECK;

#endif
