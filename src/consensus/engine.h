/* The interface that every consensus algorithm (an "engine") implements.
 *
 *     engine_step(ops, engine, input, effects)
 *
 * An engine is a deterministic state machine that decides the log of one era (a section of the log
 * with fixed members, quorums and algorithm). It never fails, allocates, blocks or reads a clock.
 * Its host (the replica, the model checker or a test) passes in time, messages, durability and a
 * random seed, and executes the ordered list of effects that comes back. The full contract:
 *
 *  1. A step is a pure function of state and input. wake() gives the next deadline.
 *     Pseudo-randomness is seeded state.
 *  2. Effects are executed in list order. A SEND is held until every record persisted before it (in
 *     this step or an earlier one) is durable, so a promise never leaves before it is on disk. This
 *     is the durability gate. A SEND_EARLY claims nothing about the disk and leaves at once. Before
 *     a slow apply, the host executes a step's records and messages ahead of its other effects.
 *  3. Messages may be lost, duplicated, delayed and reordered.
 *  4. A member's own vote passes the same gate: it counts only after INPUT_DURABLE.
 *  5. Durability is identified by a local sequence number (lsn), never by slot or ballot. An engine
 *     cancels earlier records only by writing another record.
 *  6. Every member delivers (passes to the state machine) the same entries at the same slots, from
 *     begin_slot + 1, without gaps. A no-op is a NULL entry.
 *  7. The replicated state machine drops duplicate proposals, under every algorithm.
 *  8. The effects of a step are bounded (EFFECTS_MAX, EFFECTS_HEADERS_MAX). An engine with more
 * work returns wake() == now.
 *  9. The engine's state begins with a struct local (local.h), which engine_step maintains.
 *
 * Entries are reference-counted blobs: an engine holds references to those in its window and never
 * copies them. The header of a message or record is small, encoded by the engine, and opaque to the
 * host. */
#ifndef SYNOD_CONSENSUS_ENGINE_H
#define SYNOD_CONSENSUS_ENGINE_H

#include "consensus/header.h"
#include "quorum/quorum.h"

/* Types of log records that engines write; the host's own begin at RECORD_HOST. */
enum record_type {
    RECORD_ENTRY = 1,  /* slot, header, entry: this value was accepted at this slot */
    RECORD_HARD = 2,   /* header: promises and other state that must survive a restart */
    RECORD_ACCEPT = 3, /* slot, header: the recorded value, accepted in a newer ballot */
    RECORD_HOST = 64,
};

enum input_kind {
    INPUT_RECORD,  /* boot: a durable record, in lsn order: lsn, type, slot, header, entry */
    INPUT_END,     /* boot: the next era's log shows that everything up to `slot` is chosen */
    INPUT_START,   /* ends the boot, always as a follower: leading needs a new ballot */
    INPUT_TIME,    /* `now` has reached wake() */
    INPUT_MESSAGE, /* from, header, entry */
    INPUT_PROPOSE, /* entry, token, spared; only where capacity() > 0, otherwise it is rejected */
    INPUT_READ,    /* token, covered: at which slot is a linearizable read safe? */
    INPUT_DURABLE, /* every record up to and including lsn is durable */
    /* Slot, header, entry: a chosen entry fetched from a peer, with the header of the ENTRY record
     * in that peer's log. */
    INPUT_CHOSEN,
    /* `slot`, header: a snapshot of the state after this slot is durable locally. The header is the
     * mark from that slot's EFFECT_DELIVER, at whichever member took the snapshot. An engine that
     * has not delivered that far continues after the snapshot. In every case it persists again the
     * hard state that must outlive the log before the snapshot. */
    INPUT_SNAPSHOT,
    /* `from`, `up`: a hint that the connection to a peer came up or went down. With `lost_state`,
     * the peer has lost what it promised and accepted, so its earlier replies no longer count. */
    INPUT_PEER,
    /* `from`: a host-level message, or part of any message, arrived from this peer. On a slow link
     * the engine's own messages may be queued behind it. */
    INPUT_HEARD,
    INPUT_TRANSFER, /* node: transfer leadership (0: to the most up-to-date member) */
    /* This member has lost some of what it promised and accepted. It still learns, but neither
     * votes nor leads. May precede INPUT_START. */
    INPUT_FORGET,
    /* Vote recovery is complete, and the member votes again. No lost promise was above `ballot`,
     * and it has delivered every lost accepted value that others could miss. `slot` is the last
     * slot in the log of any voter with intact state. */
    INPUT_RECOVER,
    INPUT_BACKLOG, /* from: earlier messages to this peer have not left yet. Repeated about every
                    * heartbeat while that lasts */
    INPUT_KINDS,
};

/* Slow applies excuse a peer's silence for at most this long after its last message. */
#define SLOW_SILENCE_MAX_NS (60 * SECOND)

/* What the host has learned about slow applies since the last input. It only affects liveness. */
struct slow_entry {
    uint64_t slot;         /* a peer that has not applied this slot yet */
    uint64_t allowance_ns; /* may be silent for this much longer; 0: nothing to report */
    bool blocked;          /* this member was applying, and could not read its peers' messages */
};

/* The longest silence since its last message that a peer of this engine is allowed now, or 0. */
uint64_t engine_excused_silence(const void *engine);
/* The last time at which a phase 2 quorum was heard, of members that hear this one; 0 if there is
 * none. This member counts as heard `now`. */
uint64_t engine_quorum_heard(const void *engine, uint64_t now);
/* The scope of the follower lease that member `index` holds from this one. Empty if it holds none,
 * or one for all data. Valid until the next step. */
struct bytes engine_lease_scope(const void *engine, uint32_t index);

struct input {
    enum input_kind kind;
    uint64_t now; /* nanoseconds of a clock that never goes back; on every input */
    uint16_t from;
    uint16_t node;
    bool up;
    bool lost_state;
    bool covered; /* the read is within engine_config.lease_scope */
    uint8_t type;
    member_set
        spared; /* the entry affects nothing within the engine_lease_scope of these members */
    struct slow_entry slow; /* on any input */
    member_set sick;        /* on any input: a hint that these members are too slow to wait for */
    member_set slow_disks;  /* on any input: a hint that the syncs of these members take long */
    member_set better;      /* on any input: a hint that these members should rather lead, */
    member_set worse;       /* and that these should rather not */
    uint64_t election_ns; /* on any input: it replaces engine_config.election_ns, unless it is 0 */
    /* On any input: the longest read lease to ask for and to grant from now on, unless it is 0. The
     * host must make a later incarnation wait for that long. */
    uint64_t lease_ns;
    struct lsn lsn;
    uint64_t slot;
    uint64_t token;
    struct ballot ballot;
    struct bytes header; /* borrowed for the call */
    struct blob *entry;  /* borrowed for the call; NULL: empty */
};

enum effect_kind {
    EFFECT_PERSIST,    /* type, slot, header, entry -> lsn */
    EFFECT_SEND,       /* to, header, entry: once everything persisted so far is durable */
    EFFECT_SEND_EARLY, /* to, header, entry: now; dropped if the clock has reached `until` */
    /* `slot`, header, entry: the next chosen slot. The header is the engine's mark of the slot (at
     * most MARK_MAX bytes, often empty), which the host stores with a snapshot taken there. */
    EFFECT_DELIVER,
    /* `token`, `slot`, `until`: serve the read when applied >= slot. The result is valid only if
     * the clock is still below `until` after the state was read. */
    EFFECT_READ_OK,
    EFFECT_READ_FAIL, /* token: could not be confirmed; ask again */
    EFFECT_REJECT,    /* token, to: a proposal was not taken; `to` is the leader if known */
    /* Chosen slots from `slot` on are missing here, and a peer has them. The host picks the peer
     * (engine_source), and supplies them as INPUT_CHOSEN in slot order, or as a snapshot. Repeated
     * while they are missing; the host ignores requests for a fetch in progress. */
    EFFECT_FETCH,
    /* A leader's entry at `slot` differs from the one committed here, which was committed before
     * that leader took over (local_told). Happens only if more disks lost their votes than the
     * other members can compensate for. */
    EFFECT_CONFLICT,
    EFFECT_ROLE, /* role, to (leader, 0 if unknown), ballot: what changed */
};

enum role {
    ROLE_FOLLOWER,
    ROLE_CANDIDATE,
    ROLE_LEADER, /* phase 1 is done and this leader's barrier (its first no-op) is delivered */
};

struct effect {
    enum effect_kind kind;
    enum role role;
    uint8_t type;
    uint16_t to;
    struct lsn lsn;
    uint64_t slot;
    uint64_t token;
    uint64_t until;
    struct ballot ballot;
    struct bytes header; /* stored in the effect list */
    struct blob *entry;  /* referenced by the list until effects_clear() */
};

#define MARK_MAX 16
#define EFFECTS_MAX 1024
#define EFFECTS_HEADERS_MAX (128 * 1024)

/* Owned by the host, which executes and clears it before the next step. */
struct effects {
    uint32_t count;
    struct lsn lsn_last; /* of the last record persisted; recovery sets it before the first step */
    size_t headers_used;
    struct effect items[EFFECTS_MAX];
    uint8_t headers[EFFECTS_HEADERS_MAX];
    uint8_t scratch[HEADER_SIZE_MAX];
};

void effects_init(struct effects *fx, struct lsn lsn_last);
void effects_clear(struct effects *fx);
/* Encodes a header for one of the functions below. Valid until the next call. */
struct bytes effects_header(struct effects *fx, const struct header_format *format,
                            const void *header);
struct lsn effects_persist(struct effects *fx, enum record_type type, uint64_t slot,
                           struct bytes header, struct blob *entry);
void effects_send(struct effects *fx, uint16_t to, struct bytes header, struct blob *entry);
void effects_send_early(struct effects *fx, uint16_t to, struct bytes header, struct blob *entry);
/* Like effects_send_early, but the message is dropped once the clock reaches `until`. */
void effects_send_until(struct effects *fx, uint16_t to, struct bytes header, uint64_t until);
void effects_deliver(struct effects *fx, uint64_t slot, struct bytes mark, struct blob *entry);
void effects_read_ok(struct effects *fx, uint64_t token, uint64_t slot, uint64_t until);
void effects_read_fail(struct effects *fx, uint64_t token);
void effects_reject(struct effects *fx, uint64_t token, uint16_t leader);
void effects_fetch(struct effects *fx, uint64_t slot);
void effects_conflict(struct effects *fx, uint64_t slot);
void effects_role(struct effects *fx, enum role role, uint16_t leader, struct ballot ballot);

struct engine_config {
    uint16_t self;        /* this member's node number */
    uint64_t begin_slot;  /* the era's log begins after this slot */
    uint64_t begin_round; /* its ballots are above this round */
    /* This node campaigns at once, and the others wait for it. With NODE_NONE, every member waits
     * briefly. */
    uint16_t first;
    /* When this incarnation (run of the process) started, if that was before the engine; 0: now.
     * Leases granted by an earlier incarnation have expired one lease period later. */
    uint64_t alive_ns;
    const struct configuration *configuration; /* outlives the engine */
    uint64_t heartbeat_ns;
    uint64_t election_ns;  /* silence after which a leader is suspected; at least 5 heartbeats */
    bool adaptive;         /* suspect it sooner while messages are punctual (shared/delay.h) */
    uint32_t window_slots; /* maximum slots beyond the delivered ones; a power of two */
    uint64_t window_bytes; /* proposals stop while this many bytes are undelivered */
    uint32_t tail_slots;   /* delivered entries kept in memory for takeovers */
    uint64_t tail_bytes;
    uint64_t lease_ns; /* the longest read lease to grant (read_lease.h); 0: none */
    /* Unless this is 0, the lease follows the distance, in multiples of lease_ns and up to this
     * length. The engine reports what it needs in its status, and the host allows it in an input.
     */
    uint64_t lease_max_ns;
    bool lease_reads; /* as leader, read under a lease of that length instead of asking a quorum */
    bool local_reads; /* as follower, read under a follower lease (quorum_lease.h) */
    /* The part of the data that this lease covers, which only hosts interpret; NULL: all. It
     * outlives the engine. */
    struct blob *lease_scope;
    bool direct_acks;     /* direct acknowledgements, set by the era (quorum/quorum.h) */
    uint32_t lease_drift; /* maximum drift of any clock from true time, in parts per million */
    uint64_t seed;
};

struct engine_counters {
    uint64_t elections;      /* candidacies */
    uint64_t leader_changes; /* observed by this member */
    uint64_t ballots_burned; /* own ballots that did not win */
    uint64_t dropped;        /* malformed or foreign messages */
};

struct engine_peer {
    uint16_t node;
    bool up;                 /* heard from within the election timeout */
    bool reads_locally;      /* it reported local reads within the election timeout */
    uint64_t delivered_upto; /* the last that it reported */
    uint64_t heard_ns;       /* time of its last message; 0: never */
    uint64_t round_trip_ns;  /* smoothed; 0: unknown */
};

struct undelivered {
    uint64_t count;
    uint64_t round; /* the latest in which one of them was accepted; at least the given one */
};

struct engine_status {
    enum role role;
    uint16_t leader;         /* NODE_NONE: unknown */
    struct ballot ballot;    /* the highest promised */
    uint64_t delivered_upto; /* delivered up to here */
    uint64_t next_slot;      /* leader: next slot to propose; otherwise the last accepted + 1 */
    bool forgot; /* replay could not restore everything that this member had acknowledged */
    uint64_t lease_wanted_ns; /* see engine_config.lease_max_ns */
    struct engine_counters counters;
    uint32_t peers_count;
    struct engine_peer peers[MEMBERS_MAX];
};

/* One consensus algorithm. Its state begins with a struct local (local.h). */
struct engine_ops {
    const char *name; /* as in --engine */
    uint16_t id;      /* stored in the log with each era; never reused */
    /* Set if a ballot does not identify its leader, so any two phase 1 quorums must intersect. */
    bool electors_meet;
    bool direct_acks; /* it can run with engine_config.direct_acks */
    /* The index of the only member that may put a command into the slot, and so needs no quorum to
     * choose a no-op there. NULL: slots have no owners. */
    uint32_t (*owner)(const struct configuration *configuration, uint64_t slot);
    size_t (*size)(const struct engine_config *config);
    void (*init)(void *engine, const struct engine_config *config);
    /* Drops every blob that it holds. */
    void (*release)(void *engine);
    const struct engine_ops *extends; /* the engine whose state this one embeds first, or NULL */
    /* One handler per input kind. A NULL handler falls back to the extended engine, if there is
     * one. engine_step handles DURABLE and BACKLOG itself. It passes START on once, and TIME, HEARD
     * and PEER only after that. For PEER it has validated the peer and set its `down` flag. */
    void (*on[INPUT_KINDS])(void *engine, const struct input *input, struct effects *fx);
    /* Runs after every input and does whatever has become possible, so handlers need not. Work cut
     * short by the bound on effects continues in an immediate next step (local_may_add). */
    void (*settle)(void *engine, struct effects *fx);
    uint64_t (*wake)(const void *engine);
    /* The member that takes proposals and confirms reads: the leader, or this member if it may
     * propose without leading. NODE_NONE: none yet. */
    uint16_t (*proposer)(const void *engine);
    /* How many proposals can be taken now; 0 unless it is the proposer. */
    uint32_t (*capacity)(const void *engine);
    void (*status)(const void *engine, struct engine_status *ret_status);
    /* How many undelivered entries it holds that are chosen, or were accepted in `round` or later.
     * It walks the window, so it is not part of the status. May be NULL. */
    struct undelivered (*undelivered)(const void *engine, uint64_t round);
    /* Panics if an invariant does not hold. For tests and the simulator. */
    void (*check)(const void *engine);
    /* A hash of all state that determines the engine's behaviour, except the absolute time. States
     * with equal fingerprints react alike, apart from timing. Used by the model checker. */
    uint64_t (*fingerprint)(const void *engine);
    /* The header formats of its messages and records. */
    const struct header_format *messages;
    const struct header_format *records;
};

/* Handles one input, then calls `settle`. */
void engine_step(const struct engine_ops *ops, void *engine, const struct input *input,
                 struct effects *fx);

/* The peer to fetch missing chosen slots from: the leader first, or the next peer if `after`
 * failed. NODE_NONE if no live peer has any. */
uint16_t engine_source(const struct engine_status *status, uint16_t after);

extern const struct engine_ops engine_multipaxos;
extern const struct engine_ops engine_raft;
extern const struct engine_ops engine_zab;
extern const struct engine_ops engine_mencius;
extern const struct engine_ops engine_fastpaxos;
/* Single-decree Paxos, which decides one slot only. It cannot run a log, so it is not in
 * engines_all. */
extern const struct engine_ops engine_paxos;

/* Every engine, NULL-terminated. */
extern const struct engine_ops *const engines_all[];
#define ENGINE_DEFAULT "multipaxos"
/* For --engine: the name of the i-th consensus engine, NULL after the last. */
const char *engine_choice(size_t i);
/* By name or by id; NULL if there is none. */
const struct engine_ops *engine_by_name(const char *name);
const struct engine_ops *engine_by_id(uint16_t id);

#endif
