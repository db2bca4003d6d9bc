/* Locks and barriers as keys, in the form that etcd's recipes have:
 *
 *     NAME/<lease in hex>        a place in the line of a lock: exclusive, like any other key there
 *     NAME/~<lease in hex>.<n>   shared by n
 *     NAME                       of a barrier: "phase N", the first that is not open; absent: 1
 *     NAME/N/<party>             has arrived in phase N; the value is how many it expects
 *
 * A line is in the order of create revisions. A run of a barrier lasts from its first arrival until
 * NAME is deleted; arrivals older than the last put of NAME do not count.
 * Keys and ranges are made in the arena. */
#ifndef SYNOD_SERVICE_LOCK_KEYS_H
#define SYNOD_SERVICE_LOCK_KEYS_H

#include "service/lock/command.h"

/* All keys under NAME/; the shared ones; the shared ones of one lease. */
struct key_range lock_line(struct arena *arena, struct bytes name);
struct key_range lock_line_shared(struct arena *arena, struct bytes name);
struct key_range lock_line_shared_of(struct arena *arena, struct bytes name, int64_t lease);
struct bytes lock_key(struct arena *arena, const struct command_lock *lock);
/* Is it a key that lock_key makes for that lease? The name is borrowed from it. */
bool lock_key_name(struct bytes key, int64_t lease, struct bytes *ret_name);
/* Of a key in the line of that name: 0 if it is exclusive, else its n (1 if it names none). */
uint32_t lock_key_shared_by(struct bytes name, struct bytes key);

/* Who holds: by how many keys are older, and whether one of those is exclusive. Younger keys never
 * matter, so who holds goes on holding. */
bool lock_holds(uint32_t shared_by, uint64_t older, bool older_exclusive);
/* The keys of a line in key order, without values. LINE_TOO_LONG. */
enum refusal lock_line_read(const struct store *store, struct bytes name, struct arena *arena,
                            struct range_result *ret_keys);
/* The oldest key of a line, borrowed from the store. KEY_NOT_FOUND, LINE_TOO_LONG. */
enum refusal lock_leader(const struct store *store, struct bytes name, struct arena *arena,
                         struct kv *ret_leader);

/* Transactions that do nothing unless the key still has that token. They borrow the bytes. */
struct command lock_release(struct arena *arena, struct bytes key, int64_t token);
struct command lock_proclaim(struct arena *arena, const struct put *put, int64_t token);

struct key_range barrier_arrivals(struct arena *arena, struct bytes name, uint64_t phase);
/* A zero byte follows it. */
struct bytes barrier_key(struct arena *arena, const struct command_arrive *arrive);
/* The value of NAME, and back: 0 if it names no phase. */
struct bytes barrier_phase_text(struct arena *arena, uint64_t phase);
uint64_t barrier_phase_of(struct bytes value);
/* For one who arrived at a revision: the phase at a later one, or now if that is 0. 0 if NAME holds
 * something else, if another run has begun since, or if that was compacted. */
uint64_t barrier_phase(const struct store *store, struct bytes name, int64_t arrived,
                       int64_t revision, struct arena *arena);

#endif
