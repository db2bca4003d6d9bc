/* The simulated cluster (sim/sim.h) by hand: the same members, disks, links, clients and oracles,
 * but nothing goes wrong by itself, and everything that happens is asked for by a test.
 *
 * It checks while it runs all that the simulator checks. */
#ifndef TEST_SUPPORT_CLUSTER_H
#define TEST_SUPPORT_CLUSTER_H

#include "replica/replica.h"
#include "service/kv/local/lessor.h"

#define CLUSTER_PENDING_BYTES (512u * 1024) /* of each member's log */

struct cluster;

/* Every cluster from now on runs over this engine. */
void cluster_use_engine(const struct engine_ops *ops);
/* `members` whole replicas over fresh disks, started. */
struct cluster *cluster_new(uint64_t seed, uint32_t members);
/* The same; they take a snapshot every so many slots, and have a quota of so many bytes. 0: none.
 */
struct cluster *cluster_new_with(uint64_t seed, uint32_t members, uint64_t snapshot_slots,
                                 uint64_t quota);
/* The same with compression, and this limit for its backlog; 0: the default. */
struct cluster *cluster_new_compressing(uint64_t seed, uint32_t members, uint64_t quota,
                                        uint64_t backlog);
/* Before time passes: that founder is told that these, by place, never had data. */
void cluster_begin_without(struct cluster *cluster, uint32_t member, member_set absent);
void cluster_free(struct cluster *cluster);

/* Lets virtual time pass. */
void cluster_run(struct cluster *cluster, uint64_t ns);
/* Runs until some live member leads and has told so, at most `ns`; its place, or -1. A new cluster
 * has then raised its version, and is in its second era. */
int cluster_run_until_leader(struct cluster *cluster, uint64_t ns);
/* Runs until no client waits any more, at most `ns`. */
bool cluster_run_until_quiet(struct cluster *cluster, uint64_t ns);
uint64_t cluster_now(const struct cluster *cluster);

/* The process dies at once. With `power` the disk loses what was not synced. */
void cluster_crash(struct cluster *cluster, uint32_t member, bool power);
void cluster_restart(struct cluster *cluster, uint32_t member);
/* Starts again with an empty disk, under the old identity. */
void cluster_wipe(struct cluster *cluster, uint32_t member);
/* Copies its disk as it is now; starts again with the copy. */
void cluster_keep_disk(struct cluster *cluster, uint32_t member);
void cluster_put_disk_back(struct cluster *cluster, uint32_t member);
/* Restarts with that copy put back file by file; if `declared`, with the operator's override. */
void cluster_restore_files(struct cluster *cluster, uint32_t member, bool declared);
/* Starts again with the disk of another member. */
void cluster_mix_up_disks(struct cluster *cluster, uint32_t member, uint32_t other);
/* Copies its memory and its disk. No client may be waiting at it. */
void cluster_take_image(struct cluster *cluster, uint32_t member);
/* The same process continues from that image. */
void cluster_revert(struct cluster *cluster, uint32_t member);
/* Restarts an initial member with an empty disk and its bootstrap flags. */
void cluster_erase(struct cluster *cluster, uint32_t member, member_set absent, bool seedless);
/* Members that start from now on accept the identity of a successor at their address. */
void cluster_allow_rejoin(struct cluster *cluster);
/* A client adds the member on that spare machine, with the address of a removed one that runs. */
void cluster_add_again(struct cluster *cluster, uint32_t via, uint32_t whom);
/* It is up, and has its vote. */
bool cluster_votes(const struct cluster *cluster, uint32_t member);
bool cluster_alive(const struct cluster *cluster, uint32_t member);
void cluster_pause(struct cluster *cluster, uint32_t member, bool paused);
/* From now on its clock runs so many millionths fast. */
void cluster_drift(struct cluster *cluster, uint32_t member, int64_t millionths);
/* From now on nothing goes from one to the other, and the sender is told so. */
void cluster_cut(struct cluster *cluster, uint32_t from, uint32_t to, bool cut);
/* From now on so many millionths of all messages are lost. */
void cluster_set_loss(struct cluster *cluster, uint32_t millionths);
/* Links, disks that are slow, hang or break, and paused members. */
void cluster_heal(struct cluster *cluster);

/* Values of puts get up to so many bytes longer. */
void cluster_set_value_size(struct cluster *cluster, uint32_t size_max);
/* A job of this disk takes some 30 ms, until the cluster is healed. */
void cluster_slow_disk(struct cluster *cluster, uint32_t member);
/* This disk does nothing any more, until the cluster is healed. */
void cluster_hang_disk(struct cluster *cluster, uint32_t member);
/* The log of this member waits for its disk, the rest of it goes on. */
void cluster_hold_log(struct cluster *cluster, uint32_t member, bool hold);
/* There is no room on this disk, until it is told otherwise. */
void cluster_fill_disk(struct cluster *cluster, uint32_t member, bool full);
/* From now on this disk also refuses overwrites when it is full. */
void cluster_copy_on_write(struct cluster *cluster, uint32_t member);
/* How many published snapshots are on its disk. */
uint32_t cluster_snapshot_files(const struct cluster *cluster, uint32_t member);
/* The next write of this disk fails. */
void cluster_break_disk(struct cluster *cluster, uint32_t member);
/* A bit of the newest snapshot of a member rots, if it has an older one to fall back to. */
bool cluster_damage_snapshot(struct cluster *cluster, uint32_t member);
/* That oracle is not asked any more. */
void cluster_without(struct cluster *cluster, const char *oracle);
/* The history may fork from now on, so no oracle watches it. Use only cluster_submit as a client.
 */
void cluster_allow_fork(struct cluster *cluster);
/* Submits the test's own request at a live member. */
void cluster_submit(struct cluster *cluster, uint32_t member, struct request *request,
                    const struct command *command);
/* What a live member has written to its log so far cannot be read back. */
void cluster_damage_log(struct cluster *cluster, uint32_t member);

/* A client writes a new unique value to a random key through this member. */
void cluster_put(struct cluster *cluster, uint32_t member);
/* A client reads a key linearizably through this member. */
void cluster_read(struct cluster *cluster, uint32_t member);
/* A client compacts the history up to a few revisions ago. */
void cluster_compact(struct cluster *cluster, uint32_t member);
/* A client asks for a lease of a few seconds. */
void cluster_grant(struct cluster *cluster, uint32_t member);
/* A client does something with the newest lease: mostly it renews it. */
void cluster_touch_lease(struct cluster *cluster, uint32_t member);
void cluster_transfer(struct cluster *cluster, uint32_t member, uint32_t to);
/* A client lets the cluster go on with another engine; only if it is in that era, unless that is 0.
 */
void cluster_change(struct cluster *cluster, uint32_t member, const char *engine, uint32_t era);
/* It is stopped, and started with a program that knows this level; 0: the one of now. */
void cluster_install(struct cluster *cluster, uint32_t member, uint16_t level);
/* It is stopped, and goes on without the others, who must be dead: then it is started as usual. */
void cluster_go_alone(struct cluster *cluster, uint32_t member);
/* Only the first so many found the cluster; the others are spare machines. */
struct cluster *cluster_new_founded(uint64_t seed, uint32_t members, uint32_t founders,
                                    uint64_t snapshot_slots);
/* The same; serializable reads show nothing that is older than `staleness_ns`. */
struct cluster *cluster_new_bounded(uint64_t seed, uint32_t members, uint32_t founders,
                                    uint64_t staleness_ns);
/* A client reads a key through this member, and takes what is no older than that. */
void cluster_read_recent(struct cluster *cluster, uint32_t member);
/* A client adds, promotes or removes the member on that machine, or gives it its second address. */
void cluster_change_member(struct cluster *cluster, uint32_t via, enum member_verb verb,
                           uint32_t whom);
/* A client gives the member on that machine another rank. */
void cluster_change_rank(struct cluster *cluster, uint32_t via, uint32_t whom, uint8_t rank);
/* A machine that the log has given a place (or whose disk was wiped) asks who it is, and starts. */
void cluster_admit(struct cluster *cluster, uint32_t whom);
/* Adds the member on that machine, starts it, and waits until it votes. */
void cluster_add(struct cluster *cluster, uint32_t via, uint32_t whom);
/* From now on that machine listens only at its second address. */
void cluster_move(struct cluster *cluster, uint32_t member);
/* Was it removed, and knows it? */
bool cluster_left(const struct cluster *cluster, uint32_t member);
/* At which of a peer's addresses the member looks for it: 0 or 1. */
uint32_t cluster_dials(const struct cluster *cluster, uint32_t member, uint32_t peer);
/* That a live member is in. */
const struct era *cluster_era(struct cluster *cluster, uint32_t member);
/* What became of the last one: OK, MISMATCH if somebody was faster, BUSY while it is under way. */
enum status cluster_changed(const struct cluster *cluster);
struct replica *cluster_replica(struct cluster *cluster, uint32_t member);
/* The slot that a live member applied last. */
uint64_t cluster_slot(struct cluster *cluster, uint32_t member);
/* A live member is asked for its log from a slot on, as if by a member that lags. */
void cluster_ask_log(struct cluster *cluster, uint32_t from, uint32_t member, uint64_t slot);
/* Members that are started from now on grant leases of that length, and read by them. */
void cluster_set_lease(struct cluster *cluster, uint64_t ns);
/* A member in each of these regions, by name; nothing takes time but distance. They read by leases
 * of `lease_ns` if that is not 0, those in `local` by shares. The first leads, and all is quiet. */
struct cluster *cluster_new_far(const char *const *regions, uint32_t members, uint32_t founders,
                                uint64_t lease_ns, uint32_t local);
/* The same with timers and leases that follow the distance, as by default. Any member may lead. */
struct cluster *cluster_new_adaptive(const char *const *regions, uint32_t members, uint32_t local);
/* A client changes how the members agree. */
void cluster_change_to(struct cluster *cluster, uint32_t via, const struct replica_change *change);
/* Like cluster_new_far. The members in `prefixed` read the prefix k000 locally. */
struct cluster *cluster_new_prefixed(const char *const *regions, uint32_t members,
                                     uint32_t founders, uint64_t lease_ns, uint32_t prefixed);
/* Members that start from now on have this prefix of lab/sim/prefixes.c, counted from 1. */
void cluster_choose_prefix(struct cluster *cluster, uint32_t choice);
/* A client sends this read or write, whose data must outlive the cluster. */
void cluster_ask(struct cluster *cluster, uint32_t member, const struct command *command);
/* How often its code ran. */
uint64_t cluster_turns(const struct cluster *cluster, uint32_t member);
/* Puts and reads that succeeded. */
uint64_t cluster_acknowledged(const struct cluster *cluster);
uint64_t cluster_reads(const struct cluster *cluster);
/* The first thing that was found wrong; NULL if nothing was. */
const char *cluster_violation(const struct cluster *cluster);
/* After healing and quiet: every live member has the same state, no lease outlived its time, and
 * what clients heard explains itself. */
void cluster_check_end(struct cluster *cluster);

#endif
