/* The simulator to its own parts: a whole cluster in one process and one thread, over virtual time,
 * with disks, networks, clocks and processes that fail as the seed says.
 *
 *     options.c    what a seed draws: cluster, faults, limits, workload
 *     draw.c       random numbers of several shapes
 *     pool.c       memory that goes all at once
 *     disk*.c      one member's disk: unsynced writes, crashes, rot, errors, a full disk
 *     network.c    links between members: delay, loss, duplication, reordering, cuts
 *     addresses.c  where machines listen; questions to an address
 *     world.c      world.h over the three above
 *     member.c     one member's process: boot, crash, pause, restart, wiped disk; its clock
 *     cluster.c    the members, the event queue and virtual time
 *     nemesis.c    what goes wrong when; the liveness phase that follows
 *     churn.c      who belongs to the cluster: machines that join, members that leave
 *     trace.c      the trace: its hash, and its columns for people
 *     workload*.c  clients, through the same requests as production
 *     oracle*.c    what must hold at every moment
 *     stream/      clients, model and oracles of time and streams
 *     znode/       the same of ZooKeeper's tree
 *     consul/      the same of the Consul service
 *     move/        a prefix that moves in from a second cluster, or from a model of etcd
 *     run.c        one seed from beginning to end
 *     shrink.c     smaller options that fail alike
 *
 * Invariant: a run is a function of its options. Nothing in this module reads a clock, an
 * address, an uninitialised byte or the order of a hash table, so one seed is one trace, on every
 * compiler. */
#ifndef SYNOD_SIM_SIM_H
#define SYNOD_SIM_SIM_H

#include "replica/replica.h"
#include "sim/options.h"

struct sim;

/* Randomness is drawn from a stream of its own for each concern, so that one more draw in one does
 * not shift the others. */
enum sim_stream {
    STREAM_OPTIONS,
    STREAM_NETWORK,
    STREAM_DISK,
    STREAM_PROCESS,
    STREAM_CLOCK,
    STREAM_NEMESIS,
    STREAM_WORKLOAD,
    STREAM_MEMBERS, /* what replicas ask of world.random */
    STREAM_COUNT,
};

const struct sim_options *sim_options(const struct sim *sim);
struct prng *sim_stream(struct sim *sim, enum sim_stream stream);
/* Virtual time, nanoseconds: the true one, which no member's clock shows exactly. */
uint64_t sim_now(const struct sim *sim);
/* What an exact wall clock shows then. */
uint64_t sim_wall_ms(uint64_t ns);
/* Calls `fn` at that time. For clients; a call can't be taken back. */
void sim_at(struct sim *sim, uint64_t time, void (*fn)(void *owner, uint64_t argument), void *owner,
            uint64_t argument);
struct mem *sim_mem(struct sim *sim);

/* Members are named by place, 0 .. members - 1; node number = place + 1. */
uint32_t sim_members(const struct sim *sim);
/* A peer address of the machine at that place; addresses.c says at which ports it listens. */
#define SIM_PORTS 4u
#define SIM_URL_MAX 32
void sim_url(uint32_t index, uint32_t port, struct text *text);
/* With `rejoin`: the address of a removed member that would like to return, or NULL. */
const char *sim_removed_url(const struct sim *sim);
/* What this run could change and has not so far: bits of enum sim_change. */
uint32_t sim_unchanged(const struct sim *sim);
/* Is the machine at that place a member, as the newest era says that any member has entered? */
bool sim_belongs(const struct sim *sim, uint32_t index);
/* NULL while it is down. It may be paused: then it does nothing, and requests to it wait. */
struct replica *sim_replica(struct sim *sim, uint32_t index);
bool sim_paused(const struct sim *sim, uint32_t index);
/* True while a minority is kept sick. A reconfiguration would then count as a change of leader. */
bool sim_sick(const struct sim *sim);
/* True once that member has been starved of CPU, which pauses it again and again. */
bool sim_was_starved(const struct sim *sim, uint32_t index);
/* The time that all members together have spent in slow applies. */
uint64_t sim_blocked_ns(const struct sim *sim);
/* The true time at which that member acts: in the rest of a slow step, the end of its apply. */
uint64_t sim_now_at(const struct sim *sim, uint32_t index);
/* Grows with each start: a request of an earlier life died with it, its outcome is unknown. */
uint64_t sim_life(const struct sim *sim, uint32_t index);

/* The seed is lost: notes what is wrong (the first one counts), and the run ends soon. `oracle` is
 * a short name that stays the same, like "agreement". */
void sim_violation(struct sim *sim, const char *oracle, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* The same unless it holds; `o` is anything that has the `sim`. */
#define demand(o, holds, ...) ((holds) ? (void)0 : sim_violation((o)->sim, __VA_ARGS__))
bool sim_violated(const struct sim *sim);
/* The names of all oracles, NULL behind the last. */
const char *sim_oracle(size_t i);
/* An oracle that was switched off (--without NAME) must not report. */
bool sim_oracle_on(const struct sim *sim, const char *oracle);

/* A line of the trace: folded into the trace's hash always, printed where it is asked for. `what`
 * is a short literal, a and b are numbers that matter. */
void sim_trace(struct sim *sim, uint32_t index, const char *what, uint64_t a, uint64_t b);

#endif
