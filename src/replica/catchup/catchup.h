/* Catch-up: a member that lacks chosen slots pulls them from a peer, as log entries or as a
 * snapshot. These functions report what has arrived; loop/install.c applies it. */
#ifndef SYNOD_REPLICA_CATCHUP_H
#define SYNOD_REPLICA_CATCHUP_H

#include "replica/internal.h"

#define CATCHUP_TIMEOUT_NS SECOND /* without progress */

/* --- source.c: serving peers ------------------------------------------------------------------ */

void source_init(struct replica *r);
/* MESSAGE_FETCH or MESSAGE_SNAPSHOT_READ. */
void source_on_request(struct replica *r, uint16_t from, const struct message *message);
uint32_t source_chunk_size(const struct replica *r);
/* The state now comes from the snapshot of this slot, so earlier log entries are not served. */
void source_adopt(struct replica *r, uint64_t slot);
void source_on_durable(struct replica *r, uint64_t lsn);
/* Removes all snapshots but the newest `keep` and those that are pinned. */
void source_prune(struct replica *r, uint32_t keep);
/* A snapshot was published. Limits the peers' pins, and calls source_prune. */
void source_on_published(struct replica *r, uint32_t keep);
/* Ends the pins of all peers if the log has grown too large or the disk is full. */
void source_limit_pins(struct replica *r, const struct journal_stats *log);
/* Call after a trim. In the same cases, ends the oldest pin of a feed and returns true. */
bool source_limit_feed_pins(struct replica *r);
/* The log may be trimmed up to this slot. */
uint64_t source_trim_slot(const struct replica *r);
/* True if a snapshot file is pinned. */
bool source_sends_snapshot(const struct replica *r);

/* --- feed.c: serving archivers (replica/feed.h) ----------------------------------------------- */

/* Starts the reads that have become possible, or fails the requests if the member cannot serve. */
void feeds_tick(struct replica *r, uint64_t now);
uint64_t feeds_wake(const struct replica *r);

/* --- retention.c: removing the log and the snapshots that are no longer needed ---------------- */

void retention_init(struct replica *r);
/* Makes this the newest snapshot (r->snapshot). */
void retention_publish(struct replica *r, const struct snapshot_info *info);
/* The log before the newest snapshot and before record `first` may go once record `lsn` is durable.
 * If `lsn` is 0, it must stay. */
void retention_trim_after(struct replica *r, uint64_t first, uint64_t lsn);
/* True if the log has no checkpoint for the newest snapshot, and none is under way. */
bool retention_lacks_checkpoint(const struct replica *r);
void retention_on_durable(struct replica *r, uint64_t lsn);
void retention_tick(struct replica *r);

/* --- download.c: receiving a peer's snapshot -------------------------------------------------- */

void download_init(struct replica *r);
/* Fetches and downloads number their requests from one rising sequence. */
uint64_t download_next_id(struct replica *r);
bool download_id_was_used(const struct replica *r, uint64_t id);
void download_begin(struct replica *r, uint16_t from, uint64_t slot, uint64_t size);
bool download_active(const struct replica *r);
/* Bytes that have arrived and are not on the disk yet. */
uint64_t download_unwritten(const struct replica *r);
/* MESSAGE_SNAPSHOT_CHUNK or MESSAGE_NOTHING. False if the file has changed at its source. */
bool download_on_answer(struct replica *r, uint16_t from, const struct message *message,
                        struct blob *payload) MUST_CHECK;
/* True while a download runs and there is no reason to ask another member. */
bool download_blocks_fetch(const struct replica *r);
/* A member has answered a fetch. True if there is no download, or a stalled one was given up. */
bool download_yields(struct replica *r);
/* Continues a download that was waiting for the local disk. */
void download_resume(struct replica *r);
/* True if the file is checked and durable, and can be loaded only when the old state is freed. */
bool download_needs_memory(const struct replica *r);
/* If the whole file has arrived and there is memory for it, finishes loading it into a new state
 * machine. The disk calls `done` with a struct load as its owner. */
void download_load_if_complete(struct replica *r, void (*done)(void *owner, enum status status,
                                                               const struct snapshot_info *info));
/* Call from `done`, after ending the load. Returns the member that sent the snapshot. */
uint16_t download_finish(struct replica *r);
/* Has no effect once download_load_if_complete has acted. If the replica then fails or halts, the
 * load ends at its next piece. */
void download_cancel(struct replica *r);
void download_tick(struct replica *r, uint64_t now);
uint64_t download_wake(const struct replica *r);
void download_check(const struct replica *r);

/* --- fetch.c: requesting entries, and choosing the source ------------------------------------- */

void fetch_init(struct replica *r);
/* Requests chosen entries from `slot` on, from the peer that the engine suggests or from `from`. */
void fetch_start(struct replica *r, uint64_t slot);
void fetch_from(struct replica *r, uint16_t from, uint64_t slot);
/* Continues a fetch that was waiting for the local disk. */
void fetch_resume(struct replica *r);
/* This peer has become reachable. Asks it instead, if the last request is still unanswered. */
void fetch_on_reachable(struct replica *r, uint16_t node);
/* Any answer of a source. True if it is the next chosen entry, which the engine must get. */
bool fetch_on_answer(struct replica *r, uint16_t from, const struct message *message,
                     struct blob *payload) MUST_CHECK;
/* A snapshot from this source is being installed; NODE_NONE: a download was unusable. */
void fetch_on_download(struct replica *r, uint16_t source);
/* True while a fetch or a responsive download is in progress. */
bool fetch_active(const struct replica *r);
/* These four include the download. */
void fetch_tick(struct replica *r, uint64_t now);
uint64_t fetch_wake(const struct replica *r);
void fetch_cancel(struct replica *r);
void fetch_check(const struct replica *r);

#endif
