/*
 * State that the files of the consensus oracles share.
 *
 * - oracle.c: the observer; agreement, prefix, digest, model
 * - oracle_engine.c: ballot, proposal, durability, monotone, index
 * - oracle_state.c: compares a member's whole state with the reference model
 * - oracle_truth.c: the reference model of keys, leases and compaction
 * - oracle_truth_txn.c: the reference model of transactions
 */
#ifndef SYNOD_SIM_ORACLE_INTERNAL_H
#define SYNOD_SIM_ORACLE_INTERNAL_H

#include "sim/oracle.h"
#include "sim/oracle_truth.h"

/* Grows an array to at least `needed` items, and zeroes the new ones. The array may move. */
void *sim_grow(struct mem *mem, void *items, uint32_t *capacity, uint32_t needed, size_t size);
/* Never 0. */
uint64_t oracle_entry_hash(struct bytes entry);

/* --- oracle_truth.c, oracle_truth_txn.c ------------------------------------------------------ */

struct truth_key *truth_key(const struct truth *truth, struct bytes key);
/* The key's current version, or NULL if it does not exist. `key` may be NULL. */
const struct truth_version *truth_living(const struct truth_key *key);
bool truth_lease_lives(const struct truth *truth, int64_t id);
enum refusal truth_put_refused(const struct truth *truth, const struct put *put);
void truth_put(struct truth *truth, const struct put *put);
void truth_delete(struct truth *truth, const struct key_range *range);
void truth_txn(struct truth *truth, const struct txn *txn);

/* --- prefixes.c ------------------------------------------------------------------------------ */

/* The last slot above `after`, and at most `upto`, that can change the result of a read within the
 * prefixes; `after` if there is none. */
uint64_t truth_last_affecting(const struct truth *truth, struct sim_prefixes prefixes,
                              uint64_t after, uint64_t upto);

/* --- oracle.c -------------------------------------------------------------------------------- */

#define READS_REMEMBERED 64u /* pending read index requests at one member */

struct member_watch {
    struct oracle *oracle;
    uint32_t index;
    struct replica_observer observer;

    /* Reset with each incarnation. */
    uint64_t delivered; /* 0: nothing yet */
    uint64_t log;       /* hash of what it has delivered so far */
    bool started;
    bool reverted; /* to an image, and unaware: it may fill a slot again under the same ballot */
    uint32_t era;
    uint16_t engine; /* of that era */
    struct ballot ballot;
    bool ballot_known;
    struct {
        uint64_t token;
        uint64_t floor; /* the answer may not be below this slot, */
        bool covered;   /* unless the slots between do not affect the member's prefixes */
    } reads[READS_REMEMBERED];

    /* `released` and the durable promise survive restarts, until the disk is wiped. */
    uint64_t released;           /* the highest record that a sent message relied on */
    uint64_t written;            /* the last record of this incarnation */
    uint64_t durable;            /* the last that the disk reported durable */
    uint32_t promised_era;       /* of the newest promise */
    struct ballot promised;      /* the highest that was durable */
    struct ballot promised_next; /* durable once record `promised_lsn` is */
    uint64_t promised_lsn;
};

/* Which member leads a ballot. */
struct ballot_owner {
    uint32_t era;
    struct ballot ballot;
    uint16_t leader; /* as followers report it; 0: none has yet */
    uint32_t index;  /* the member that claimed to lead; UINT32_MAX: none yet */
    uint64_t incarnation;
};

/* An entry that was recorded at a slot under one header. Each slot has a list of these. */
struct proposal {
    struct proposal *next;
    uint64_t header;
    uint64_t entry;
    /* Where slots have owners: the one member that has recorded it so far, and in which record. */
    const struct member_watch *only;
    uint64_t lsn;
};

struct completion {
    uint64_t ns;
    uint64_t slot;
};

struct digest_seen {
    uint64_t log;
    uint64_t digest;
};

struct oracle {
    struct sim *sim;
    struct mem *mem;
    struct arena arena;   /* lasts for the run */
    struct arena scratch; /* of one comparison */
    struct truth *truth;
    struct stream_oracle *streams; /* NULL: this run has none */
    uint32_t members;
    struct member_watch watches[MEMBERS_MAX];
    uint64_t complete;              /* the highest slot that a client has seen */
    struct completion *completions; /* the history of `complete` */
    uint32_t completions_count;
    uint32_t completions_capacity;
    struct digest_seen *digests; /* by slot */
    uint32_t digests_capacity;
    struct proposal **proposals; /* by slot */
    uint32_t proposals_capacity;
    struct ballot_owner *ballots; /* in order */
    uint32_t ballots_count;
    uint32_t ballots_capacity;
    struct oracle_counts counts;
};

/* --- oracle_engine.c ------------------------------------------------------------------------- */

void engine_on_down(struct member_watch *watch);
void engine_on_recovered(struct member_watch *watch, uint64_t lsn_last);
void engine_on_era(struct member_watch *watch, const struct era *era);
void engine_on_input(struct member_watch *watch, const struct input *input);
void engine_on_effect(struct member_watch *watch, const struct effect *effect);
void engine_on_release(struct member_watch *watch, uint64_t lsn);

/* --- oracle_state.c -------------------------------------------------------------------------- */

/* Compares every key, version and lease of a member with the reference model at its slot. */
void state_compare(struct oracle *oracle, uint32_t index, struct machine *machine);
bool oracle_kv_equal(const struct kv *kv, const struct truth_version *version);

#endif
