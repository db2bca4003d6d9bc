/* The engine: one interface for every consensus algorithm.
 *
 *     engine_step(ops, engine, input, effects)
 *
 * An engine is a state machine. It never fails, allocates, blocks or reads a clock: time, messages,
 * durability and the seed of its randomness are inputs, and all that it wants done comes back as an
 * ordered list of effects. The contract, all of it:
 *
 *  1. step is a pure function of state and input. wake() gives the next deadline. Pseudo-randomness
 *     is seeded state.
 *  2. Effects are executed in list order. A SEND is held until every record persisted before it (in
 *     this step or an earlier one) is durable: a promise can never leave before it is on disk. A
 *     SEND_EARLY claims nothing about the disk and leaves at once. Before a slow apply, the host
 *     executes a step's records and messages ahead of its other effects.
 *  3. Messages may be lost, duplicated, delayed and reordered.
 *  4. A member's own vote counts through the same gate: only when DURABLE says so.
 *  5. Durability is named by a local sequence number (lsn), never by slot or ballot. An engine that
 *     removes records of its past does so by another record.
 *  6. Every member delivers the same entries at the same slots, from begin_slot + 1, without gaps.
 *     A no-op is a NULL entry.
 *  7. Duplicate proposals are dropped by the replicated state machine, for every algorithm alike.
 *  8. The effects of a step are bounded (EFFECTS_MAX, EFFECTS_HEADS_MAX); more work is continued by
 *     wake() == now.
 *
 *  9. The engine's state begins with a struct local (local.h), which engine_step keeps.
 *
 * Entries are blobs: an engine keeps references to those in its window and no copies. Heads are
 * small, encoded by the engine, and opaque to everybody else. */
#ifndef SYNOD_CONSENSUS_ENGINE_H
#define SYNOD_CONSENSUS_ENGINE_H

#include "consensus/head.h"
#include "quorum/quorum.h"

/* Types of log records that engines write; the host's own begin at RECORD_HOST. */
enum record_type {
    RECORD_ENTRY = 1,  /* slot, head, entry: this value was accepted at this slot */
    RECORD_HARD = 2,   /* head: promises and whatever else must survive */
    RECORD_ACCEPT = 3, /* slot, head: the value that is already recorded, under a newer ballot */
    RECORD_HOST = 64,
};

enum input_kind {
    INPUT_RECORD,  /* boot: replay one durable record, in lsn order: lsn, type, slot, head, entry */
    INPUT_END,     /* boot: slot: all up to there is chosen, as the log of the next era says */
    INPUT_START,   /* boot is over; always as follower, a new ballot is required to lead */
    INPUT_TIME,    /* `now` has reached wake() */
    INPUT_MESSAGE, /* from, head, entry */
    INPUT_PROPOSE, /* entry, token; only where capacity() > 0, otherwise it is rejected */
    INPUT_READ,    /* token: at which slot is a linearizable read safe? */
    INPUT_DURABLE, /* every record up to and including lsn is durable */
    INPUT_CHOSEN, /* slot, head, entry: fetched from a peer; known to be chosen. The head is that of
                   * the ENTRY record in the peer's log */
    INPUT_SNAPSHOT, /* slot, head: a snapshot of the state after this slot is durable here; the head
                     * is the mark that came with the delivery of that slot, here or at the member
                     * that took the snapshot. If the engine has not delivered so far it continues
                     * behind it; in any case it persists again whatever hard state must outlive the
                     * log before the snapshot */
    INPUT_PEER,     /* from, up: a hint that the connection to a peer came up or went down. anew:
                     * the peer has lost what it promised and accepted: no answer that it gave
                     * before counts any more */
    INPUT_HEARD,    /* from: another message of the host, or a part of any message, came from this
                     * peer. On a slow link the engine's own may wait behind it */
    INPUT_TRANSFER, /* node: hand the leadership over (0: to whoever is most up to date) */
    INPUT_FORGET,   /* this member has lost a part of what it promised and accepted: it learns, but
                     * neither votes nor leads. Also before START */
    INPUT_RECALL,   /* ballot: of what it has lost, no promise was above this, and no value accepted
                     * that others could miss is behind what it has delivered: it votes again.
                     * slot: the last in the log of any voter that remembers */
    INPUT_BACKLOG,  /* from: earlier messages to this peer have not left yet. Repeated about every
                     * heartbeat while that lasts */
    INPUT_KINDS,
};

/* No peer is excused for longer after its last message. */
#define SLOW_SILENCE_MAX_NS (60 * SECOND)

/* What the host has learned about slow applies since the last input. It only affects liveness. */
struct slow_entry {
    uint64_t slot;         /* a peer that has not applied this slot yet */
    uint64_t allowance_ns; /* may be silent for this much longer; 0: nothing to report */
    bool blocked;          /* this member was applying, and could not read its peers' messages */
};

/* The longest silence since its last message that a peer of this engine is allowed now, or 0. */
uint64_t engine_excused_silence(const void *engine);

struct input {
    enum input_kind kind;
    uint64_t now; /* nanoseconds of a clock that never goes back; on every input */
    uint16_t from;
    uint16_t node;
    bool up;
    bool anew;
    uint8_t type;
    struct slow_entry slow; /* on any input */
    member_set sick;        /* on any input: members that others should not wait for; only a hint */
    struct lsn lsn;
    uint64_t slot;
    uint64_t token;
    struct ballot ballot;
    struct bytes head;  /* borrowed for the call */
    struct blob *entry; /* borrowed for the call; NULL: empty */
};

enum effect_kind {
    EFFECT_PERSIST,    /* type, slot, head, entry -> lsn */
    EFFECT_SEND,       /* to, head, entry: after everything persisted so far is durable */
    EFFECT_SEND_EARLY, /* to, head, entry: now; not at all if the clock has reached `until` */
    EFFECT_DELIVER, /* slot, head, entry: chosen; the slot after the last one delivered. The head is
                     * the engine's mark of the slot (MARK_MAX bytes at most, often none), which
                     * the host keeps with a snapshot taken there */
    EFFECT_READ_OK, /* token, slot, until: serve when applied >= slot. The state that is read then
                     * is the right one if, after reading it, the clock is still below `until` */
    EFFECT_READ_FAIL, /* token: could not be confirmed; ask again */
    EFFECT_REJECT,    /* token, to: a proposal was not taken; `to` is the leader if known */
    EFFECT_FETCH, /* slot: chosen slots from there on are missing here, and somebody has them. The
                   * host decides whom it asks (engine_source), and brings them as INPUT_CHOSEN
                   * in slot order, or as a snapshot. Sent again while they are missing: the
                   * host ignores what is under way */
    EFFECT_CONFLICT, /* slot: a leader has another entry there than the one that is settled here,
                      * and that was settled when it began to lead (local_told).
                      * Never, unless more disks forgot their votes than the others can make up
                      * for */
    EFFECT_ROLE,     /* role, to (leader, 0 if unknown), ballot: what changed */
};

enum role {
    ROLE_FOLLOWER,
    ROLE_CANDIDATE,
    ROLE_LEADER, /* phase 1 is done and the barrier of this leadership is delivered */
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
    struct bytes head;  /* lives in the list */
    struct blob *entry; /* referenced by the list until effects_clear() */
};

#define MARK_MAX 16
#define EFFECTS_MAX 1024
#define EFFECTS_HEADS_MAX (128 * 1024)

/* Owned by the host; cleared by it before each step, after it has executed the last one's. */
struct effects {
    uint32_t count;
    struct lsn lsn_last; /* of the last record persisted; recovery sets it before the first step */
    size_t heads_used;
    struct effect items[EFFECTS_MAX];
    uint8_t heads[EFFECTS_HEADS_MAX];
    uint8_t scratch[HEAD_SIZE_MAX];
};

void effects_init(struct effects *fx, struct lsn lsn_last);
void effects_clear(struct effects *fx);
/* Encodes a head for one of the functions below. Good until the next call. */
struct bytes effects_head(struct effects *fx, const struct head_format *format, const void *head);
struct lsn effects_persist(struct effects *fx, enum record_type type, uint64_t slot,
                           struct bytes head, struct blob *entry);
void effects_send(struct effects *fx, uint16_t to, struct bytes head, struct blob *entry);
void effects_send_early(struct effects *fx, uint16_t to, struct bytes head, struct blob *entry);
/* Early, and only while the clock is below `until`. */
void effects_send_until(struct effects *fx, uint16_t to, struct bytes head, uint64_t until);
void effects_deliver(struct effects *fx, uint64_t slot, struct bytes mark, struct blob *entry);
void effects_read_ok(struct effects *fx, uint64_t token, uint64_t slot, uint64_t until);
void effects_read_fail(struct effects *fx, uint64_t token);
void effects_reject(struct effects *fx, uint64_t token, uint16_t leader);
void effects_fetch(struct effects *fx, uint64_t slot);
void effects_conflict(struct effects *fx, uint64_t slot);
void effects_role(struct effects *fx, enum role role, uint16_t leader, struct ballot ballot);

struct engine_config {
    uint16_t self;        /* this member's node number */
    uint64_t begin_slot;  /* the log begins behind this slot, */
    uint64_t begin_round; /* and its ballots above this round */
    uint16_t first; /* this node stands for leader at once, and the others wait for it; NODE_NONE:
                     * everybody waits a moment */
    uint64_t alive_ns; /* since when this life of the member goes on, if the engine begins later
                        * than that; 0: now. What an earlier life granted is over by a lease
                        * behind it */
    const struct configuration *configuration; /* outlives the engine */
    uint64_t heartbeat_ns;
    uint64_t election_ns;  /* silence after which a leader is suspected; at least 5 heartbeats */
    bool adaptive;         /* it is suspected sooner while messages are punctual (shared/delay.h) */
    uint32_t window_slots; /* at most so many slots beyond the delivered ones; a power of two */
    uint64_t window_bytes; /* the leader proposes no more while so many bytes are undelivered */
    uint32_t tail_slots;   /* delivered entries kept in memory for takeovers */
    uint64_t tail_bytes;
    uint64_t lease_ns; /* the longest lease for reads that is granted (read_lease.h); 0: none is */
    bool lease_reads;  /* leading, read by a lease of that length instead of asking each time */
    bool local_reads;  /* following, read by a share of the leader's lease (quorum_lease.h) */
    bool direct_acks;  /* as the era says (quorum/quorum.h) */
    uint32_t lease_drift; /* millionths by which no clock is faster or slower than true time */
    uint64_t seed;
};

struct engine_counters {
    uint64_t elections;      /* candidacies */
    uint64_t leader_changes; /* seen */
    uint64_t ballots_burned; /* ballots that were drawn and did not lead */
    uint64_t dropped;        /* malformed or foreign messages */
};

struct engine_peer {
    uint16_t node;
    bool up;                 /* heard from within the election timeout */
    bool reads_locally;      /* it said so within the same time */
    uint64_t delivered_upto; /* the last that it reported */
    uint64_t heard_ns;       /* when; 0: never */
    uint64_t round_trip_ns;  /* smoothed; 0: unknown */
};

struct engine_status {
    enum role role;
    uint16_t leader;         /* NODE_NONE: unknown */
    struct ballot ballot;    /* the highest promised */
    uint64_t delivered_upto; /* delivered up to here */
    uint64_t next_slot; /* leader: the next one to propose at; else one past the last accepted */
    bool forgot; /* after replay: the records did not give back all that this member had said */
    struct engine_counters counters;
    uint32_t peers_count;
    struct engine_peer peers[MEMBERS_MAX];
};

/* What an algorithm is. Its state begins with a struct local (local.h). */
struct engine_ops {
    const char *name;         /* as in --engine */
    uint16_t id;              /* as in eras; never reused */
    uint16_t cluster_version; /* that a cluster needs to change to it (quorum/quorum.h); 0: any */
    /* A ballot names a round and not who leads in it, so any two phase 1 quorums must meet. */
    bool electors_meet;
    bool direct_acks; /* it can run with engine_config.direct_acks */
    /* The place of the only member that may put a command into the slot, and so needs no quorum to
     * choose a no-op there. NULL: slots have no owners. */
    uint32_t (*owner)(const struct configuration *configuration, uint64_t slot);
    size_t (*size)(const struct engine_config *config);
    void (*init)(void *engine, const struct engine_config *config);
    /* Drops every blob that it holds. */
    void (*release)(void *engine);
    const struct engine_ops *extends; /* its state begins with that engine's; NULL: with none */
    /* A handler for each kind of input; NULL: that of the engine that it extends, or nothing is to
     * do. engine_step keeps DURABLE and HEARD to itself; passes START on once, and TIME and PEER
     * (of a peer, whose `down` it has set) only after it. */
    void (*on[INPUT_KINDS])(void *engine, const struct input *input, struct effects *fx);
    /* After every input: whatever has become possible, so that no handler has to think of it. Work
     * that is stopped by the bound on effects goes on at once (local_may_add). */
    void (*settle)(void *engine, struct effects *fx);
    uint64_t (*wake)(const void *engine);
    /* Where proposals are taken and reads are confirmed: at the leader, or here, if this member
     * may propose without leading. NODE_NONE: nowhere yet. */
    uint16_t (*proposer)(const void *engine);
    /* How many proposals can be taken now; 0 unless it is the proposer. */
    uint32_t (*capacity)(const void *engine);
    void (*status)(const void *engine, struct engine_status *ret_status);
    /* Panics if an invariant does not hold. For tests and the simulator. */
    void (*check)(const void *engine);
    /* A hash of everything that decides what the engine will do, except how late it is: two states
     * with the same one react alike, but for time. For the explorer. */
    uint64_t (*fingerprint)(const void *engine);
    /* What its messages and its records say. */
    const struct head_format *messages;
    const struct head_format *records;
};

/* Takes one input, then settles. */
void engine_step(const struct engine_ops *ops, void *engine, const struct input *input,
                 struct effects *fx);

/* Whom to ask for chosen slots that are missing here: the leader first; when `after` was asked in
 * vain, the next one. NODE_NONE: nobody who is up has any. */
uint16_t engine_source(const struct engine_status *status, uint16_t after);

extern const struct engine_ops engine_multipaxos;
extern const struct engine_ops engine_raft;
extern const struct engine_ops engine_zab;
extern const struct engine_ops engine_mencius;
extern const struct engine_ops engine_fastpaxos;
/* Decides one slot, and no other: single-decree Paxos. No log runs on it, so it is not among the
 * engines below. */
extern const struct engine_ops engine_paxos;

/* Every engine, NULL at the end. */
extern const struct engine_ops *const engines_all[];
#define ENGINE_DEFAULT "multipaxos"
/* For --engine: the name of the i-th consensus engine, NULL behind the last. */
const char *engine_choice(size_t i);
/* By name or by id; NULL if there is none. */
const struct engine_ops *engine_by_name(const char *name);
const struct engine_ops *engine_by_id(uint16_t id);

#endif
