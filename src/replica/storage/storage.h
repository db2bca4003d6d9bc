/* This member's own storage: the memory quota, free disk space, snapshots, compaction and
 * compression. */
#ifndef SYNOD_REPLICA_STORAGE_H
#define SYNOD_REPLICA_STORAGE_H

#include "replica/internal.h"

/* --- quota.c: memory use against the quota ---------------------------------------------------- */

/* Bytes of the store and the keyspaces, including what a compaction is still to free. */
uint64_t quota_used(const struct replica *r);
/* Is the use above the quota plus so many tenths of it? */
bool quota_exceeded(const struct replica *r, uint64_t tenths);
/* Would a write of `cost` bytes not fit? */
bool quota_is_full(const struct replica *r, uint64_t cost);
/* By how many bytes the use may grow before a compaction cancels what blocks it. */
uint64_t quota_headroom(const struct replica *r);
/* True if the store is nearly full and a compaction is pending. */
bool quota_scarce(const struct replica *r);
/* The `ceiling` of a capped command. It is above the size at which bulk commands are refused, so
 * that a full service can still free space, and below the size at which writes of keys are. */
uint64_t quota_ceiling(const struct replica *r, unsigned keyspace);
/* Would the state and that of a snapshot file of this size take too much memory together? */
bool quota_excludes_second(const struct replica *r, uint64_t file_size);

/* --- discard.c: freeing replaced state machines in slices ------------------------------------- */

void discard_init(struct replica *r);
/* Takes a machine that has no watchers. */
void discard_machine(struct replica *r, struct machine *machine);
bool discard_pending(const struct replica *r);
/* Runs one slice, if there is work. */
void discard_tick(struct replica *r);
uint64_t discard_wake(const struct replica *r);
/* Frees the rest at once. */
void discard_release(struct replica *r);

/* --- disks.c: full disks, here and at peers --------------------------------------------------- */

void disks_init(struct replica *r);
/* MESSAGE_FULL from the peer at this index. */
void disks_on_peer_full(struct replica *r, int index);
/* The members that have not reported a full disk in the last 3 s. */
member_set disks_with_space(const struct replica *r, uint64_t now);
void disks_on_reconfigured(struct replica *r);
void disks_tick(struct replica *r, uint64_t now);
uint64_t disks_wake(const struct replica *r);

/* --- snapshots.c: writing and loading snapshots ----------------------------------------------- */

/* A state machine that is being read from a snapshot. */
struct load {
    struct replica *replica;
    struct machine *machine;
    struct machine_loader *loader; /* NULL after snapshots_load_end */
    enum status status;            /* of the ended loader */
};

/* `owner` is a struct load. Beginning again discards what was loaded. */
void snapshots_load_begin(void *owner, uint64_t slot);
enum status snapshots_load_piece(void *owner, struct bytes piece);
/* Ends the loader if necessary. OK if the machine is complete, valid and at `slot`. */
enum status snapshots_load_end(void *owner, uint64_t slot);
void snapshots_init(struct replica *r);
/* Creates r->machine from the newest intact snapshot, or empty if there is none. */
enum status snapshots_boot(struct replica *r, struct text *error) MUST_CHECK;
/* The default rule. In bytes: the log since the last snapshot, that snapshot, the state, the quota.
 */
bool snapshots_worth_writing(uint64_t log, uint64_t last, uint64_t used, uint64_t quota);
/* Starts writing a snapshot if one is due. The disk calls `done` with the replica as its owner. */
void snapshots_start_if_due(struct replica *r,
                            void (*done)(void *owner, enum status status, uint64_t size));
/* Call from `done`. True if `ret_info` describes a snapshot that is now on disk. */
bool snapshots_finish(struct replica *r, enum status status, uint64_t size,
                      struct snapshot_info *ret_info);
void snapshots_on_applied(struct replica *r, size_t size);
/* A peer's snapshot has replaced the state. */
void snapshots_on_installed(struct replica *r);
/* Part of the log is unreadable: takes a snapshot as soon as possible. */
void snapshots_demand(struct replica *r);
/* The newest snapshot is unreadable or too old: writes a new one, if necessary of the same slot. */
void snapshots_replace(struct replica *r);
/* True if the last snapshot could not be written, and it is too early to try again. */
bool snapshots_failing(const struct replica *r);
/* May a download begin? If a snapshot is being written, returns false and speeds it up. */
bool snapshots_give_way(struct replica *r);
/* Cancels the one that is being written, so that a compaction can run; it starts again after that.
 * Does nothing if the snapshot is urgent, which a restarted one is. */
void snapshots_postpone(struct replica *r);
void snapshots_cancel(struct replica *r);
/* NULL if no snapshot is being written. */
struct snapshot_writer *snapshots_writer(const struct replica *r);
/* Resumes a paced snapshot when its next slice is due. */
void snapshots_tick(struct replica *r);
uint64_t snapshots_wake(const struct replica *r);

/* --- compaction.c: freeing superseded versions in slices -------------------------------------- */

void compaction_init(struct replica *r);
void compaction_on_applied(struct replica *r);
/* Gives a pending compaction priority over backups and snapshots when memory is short. */
void compaction_prioritize(struct replica *r);
/* Runs one slice, if there is work. */
void compaction_tick(struct replica *r);
uint64_t compaction_wake(const struct replica *r);

/* --- compression.c: compressing values in the background -------------------------------------- */

void compression_init(struct replica *r);
/* Call on every new, empty store. */
void compression_attach(struct replica *r, struct store *store);
/* Does this member compress values? */
bool compression_active(const struct replica *r);
/* For the values of this member's own commands; NULL if they enter the log uncompressed. */
struct compressor *compression_for_log(const struct replica *r);
/* Bytes that it has yet to compress; 0 if it is not active. */
uint64_t compression_backlog(const struct replica *r);
/* `size` counts the values of the entry uncompressed. */
void compression_on_applied(struct replica *r, size_t size);
/* Runs one slice, if that is due. */
void compression_tick(struct replica *r);
uint64_t compression_wake(const struct replica *r);

/* --- repack.c: returning the memory of sparse pages ------------------------------------------- */

void repacking_init(struct replica *r);
void repacking_release(struct replica *r);
/* Runs one slice, if there is work. */
void repacking_tick(struct replica *r, uint64_t now);
uint64_t repacking_wake(const struct replica *r);

#endif
