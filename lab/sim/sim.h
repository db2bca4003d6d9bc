/*
 * The simulator's interface for its workloads and oracles. It runs a whole cluster in one thread
 * over virtual time, with disks, networks, clocks and processes that fail as the seed determines.
 * README.md lists the files and describes a run.
 *
 * Invariant: a run is a function of its options. Nothing in this module depends on a real clock, a
 * memory address, an uninitialised byte or the order of a hash table, so a seed gives the same
 * trace with every compiler.
 */
#ifndef SYNOD_SIM_SIM_H
#define SYNOD_SIM_SIM_H

#include "replica/replica.h"
#include "sim/options.h"

struct sim;

/* Each subsystem has its own random stream, so that an extra draw in one does not shift the
 * others. */
enum sim_stream {
    STREAM_OPTIONS,
    STREAM_NETWORK,
    STREAM_DISK,
    STREAM_PROCESS,
    STREAM_CLOCK,
    STREAM_NEMESIS,
    STREAM_WORKLOAD,
    STREAM_MEMBERS, /* for the replicas' world.random */
    STREAM_REVERT,
    STREAM_ERASED,
    STREAM_OUTAGE,
    STREAM_COUNT,
};

const struct sim_options *sim_options(const struct sim *sim);
struct prng *sim_stream(struct sim *sim, enum sim_stream stream);
/* True virtual time in nanoseconds. Members' clocks deviate from it. */
uint64_t sim_now(const struct sim *sim);
/* What an exact wall clock shows at that true time. */
uint64_t sim_wall_ms(uint64_t ns);
/* Schedules a call of `fn` at `time`. It cannot be cancelled. */
void sim_at(struct sim *sim, uint64_t time, void (*fn)(void *owner, uint64_t argument), void *owner,
            uint64_t argument);
struct mem *sim_mem(struct sim *sim);

/* The number of machines. Each has an index from 0, and the node number index + 1. */
uint32_t sim_members(const struct sim *sim);
/* A peer address of the machine at that index; addresses.c says at which ports it listens. */
#define SIM_PORTS 4u
#define SIM_URL_MAX 32
void sim_url(uint32_t index, uint32_t port, struct text *text);
/* With `rejoin`: the address of a removed member that would like to return, or NULL. */
const char *sim_removed_url(const struct sim *sim);
/* The kinds of change that this run could make but has not made yet: bits of enum sim_change. */
uint32_t sim_unchanged(const struct sim *sim);
/* Whether the machine is a member in the newest configuration that any member has entered. */
bool sim_belongs(const struct sim *sim, uint32_t index);
/* NULL while the member is down, or closed to clients (revert.c). A paused member does nothing, and
 * requests to it wait. */
struct replica *sim_replica(struct sim *sim, uint32_t index);
bool sim_paused(const struct sim *sim, uint32_t index);
/* True while the liveness phase leaves the healed members only the links of one of them. */
bool sim_star(const struct sim *sim);
/* True while a minority is kept sick. A reconfiguration would then count as a change of leader. */
bool sim_sick(const struct sim *sim);
/* True while every quorum needs a slow disk (slow_quorum.c). */
bool sim_slow_quorum(const struct sim *sim);
/* When it last made progress; 0: this run has none. */
uint64_t sim_slow_quorum_end(const struct sim *sim);
/* True once that member has been starved of CPU, which pauses it again and again. */
bool sim_was_starved(const struct sim *sim, uint32_t index);
/* The time that all members together have spent in slow applies. */
uint64_t sim_blocked_ns(const struct sim *sim);
/* The total of the long periods in which a leader applied nothing. */
uint64_t sim_stalled_ns(const struct sim *sim);
/* What a renewal needs (service.c). */
enum renewal {
    RENEWAL_OF_LEASE,   /* a leader with a quorum */
    RENEWAL_OF_SESSION, /* and a commit */
};
/* By how much a lease or session has ended too early; 0 if it has not. It was promised to last for
 * `lifetime_ns`, until `promised_ns`, and outages during its life come on top of that. */
uint64_t sim_ended_early(const struct sim *sim, enum renewal renewal, uint64_t promised_ns,
                         uint64_t lifetime_ns, uint64_t ended_ns);
/* The true time at which that member acts: in the rest of a slow step, the end of its apply. */
uint64_t sim_now_at(const struct sim *sim, uint32_t index);
/* Increases with each boot. A request to an earlier incarnation has an unknown outcome. */
uint64_t sim_incarnation(const struct sim *sim, uint32_t index);

struct sim_prefixes {
    const char *const *of;
    uint32_t count;
};
/* The prefixes that the machine is to read locally if it boots now (prefixes.c). */
struct sim_prefixes sim_draw_prefixes(const struct sim *sim, uint32_t index);
/* Those of its running process. */
struct sim_prefixes sim_prefixes(const struct sim *sim, uint32_t index);

/* Fails the run, which then ends soon. Only the first violation is recorded. `oracle` is a stable
 * short name, such as "agreement". */
void sim_violation(struct sim *sim, const char *oracle, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Reports a violation unless `holds`. `o` points at any struct with a `sim` field. */
#define demand(o, holds, ...) ((holds) ? (void)0 : sim_violation((o)->sim, __VA_ARGS__))
bool sim_violated(const struct sim *sim);
/* The name of the i-th oracle; NULL after the last. */
const char *sim_oracle(size_t i);
/* An oracle that was switched off (--without NAME) must not report. */
bool sim_oracle_on(const struct sim *sim, const char *oracle);

/* Adds an event to the trace hash, and prints it if the trace is shown. `what` is a short literal,
 * and `a` and `b` are its arguments. */
void sim_trace(struct sim *sim, uint32_t index, const char *what, uint64_t a, uint64_t b);

#endif
