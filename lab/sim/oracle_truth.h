/*
 * The reference model, or "truth": the cluster's one history, according to the log. It takes each
 * slot's entry when the first member delivers it, and executes it independently. Its rules are
 * written from etcd's documented behaviour, not from the product's store. Every answer, every watch
 * and every member's state is compared with it.
 *
 * Invariant: it forgets nothing. It keeps the versions that members discard by compaction.
 */
#ifndef SYNOD_SIM_ORACLE_TRUTH_H
#define SYNOD_SIM_ORACLE_TRUTH_H

#include "machine/service.h"
#include "service/kv/local/lessor.h"
#include "service/lock/keys.h"
#include "service/stream/read.h"
#include "service/users/command.h"
#include "service/znode/read.h"

/* One change of a key. Also the event that watchers of it see. */
struct truth_version {
    struct truth_key *key;
    struct truth_version *before; /* of the same key; NULL for the first */
    int64_t mod;
    int64_t create; /* the key's create revision; 0 for a deletion */
    int64_t number;
    int64_t lease;
    uint64_t slot;
    struct bytes value;
    bool deleted;
};

struct truth_key {
    struct bytes key;
    struct truth_version *newest;
};

struct truth_lease {
    int64_t id;
    int64_t ttl;
    uint64_t generation;             /* unique among all leases, from 1 */
    int64_t remaining;               /* seconds, by its checkpoint; 0: it has none */
    uint64_t slot_checkpoint;        /* of the last change to these two; 0: none */
    const struct truth_lease *older; /* a copy from before that change */
    uint64_t slot_granted;
    uint64_t slot_ended; /* 0: not ended */
    uint64_t granted_ns;
    uint64_t ended_ns;
    uint32_t keys_ended; /* keys that were deleted with it */
    int64_t revision;    /* of that deletion; 0: it had no keys */
    bool expired;        /* by its lessor; else it was revoked */
};

/* The state after a slot. */
struct truth_slot {
    uint64_t log;   /* hash of all entries so far */
    uint64_t entry; /* of this one */
    int64_t revision;
    int64_t compacted;
    uint32_t access_changes; /* commands so far that may have changed users, roles or members */
    uint32_t keys;           /* that exist */
    uint32_t leases;
};

struct truth_session {
    uint64_t incarnation;
    uint64_t sequence;
};

#define TRUTH_ORIGINS_MAX 64

struct truth {
    struct mem *mem;
    struct arena arena;   /* lasts for the run */
    struct arena scratch; /* of one entry */

    struct truth_key **keys; /* in key order */
    uint32_t keys_count;
    uint32_t keys_capacity;
    struct truth_version **events; /* in order */
    uint32_t events_count;
    uint32_t events_capacity;
    struct truth_slot *slots; /* by slot; 0: the beginning */
    uint32_t slots_capacity;
    struct truth_lease **leases; /* in order of their grants */
    uint32_t leases_count;
    uint32_t leases_capacity;
    struct map leases_by_id; /* the newest of each id */

    bool opaque; /* in a run with a move: it records entries, and move/ledger.c judges them */
    uint64_t slot;
    int64_t revision;
    int64_t compacted;
    uint32_t access_changes;
    uint32_t keys_live;
    uint32_t leases_live;
    uint32_t open; /* events of the open revision */
    struct truth_session sessions[TRUTH_ORIGINS_MAX];
    uint32_t era;
    uint64_t era_slot;
    uint16_t cluster_version;
    uint64_t lease_generations;
    uint16_t lessor;
    uint64_t lessor_round;
    uint32_t lessor_era;
    uint64_t lessor_ns;                   /* when the lessor last changed */
    uint64_t no_space[TRUTH_ORIGINS_MAX]; /* ids of members whose alarm is on */
    uint32_t no_space_count;
    uint64_t now;         /* time of the entry that is being applied */
    uint64_t wall_ms;     /* from its header */
    uint64_t incarnation; /* from its header */
    struct clock clock;
    struct stream_model *streams; /* NULL: this run has none */
    struct tree_model *tree;      /* likewise */
    struct consul_model *consul;  /* likewise */

    void *owner;
    void (*on_lease_ended)(void *owner, const struct truth_lease *lease);      /* may be NULL */
    void (*on_lease_checkpoint)(void *owner, const struct truth_lease *lease); /* or NULL */
    void *command_owner;
    void (*on_command)(void *owner, const struct command *command); /* after each; or NULL */
};

struct truth *truth_new(struct mem *mem);
void truth_free(struct truth *truth);
/* Applies the entry of the next slot. */
void truth_apply(struct truth *truth, uint64_t slot, struct bytes entry, uint64_t now);

/* The state after a slot that has been applied. */
const struct truth_slot *truth_at_slot(const struct truth *truth, uint64_t slot);
/* Index of the first event at or after a revision; events_count if there is none. */
uint32_t truth_seek(const struct truth *truth, int64_t revision);
/* The slot that created a revision; 0 for the initial revision. */
uint64_t truth_slot_of(const struct truth *truth, int64_t revision);
/* Index of the first key that is not before this one. */
uint32_t truth_find(const struct truth *truth, struct bytes key);
/* The version of a key at a revision; NULL if the key did not exist then. */
const struct truth_version *truth_version_at(const struct truth_key *key, int64_t revision);
/* The newest lease of that id; NULL if there never was one. */
struct truth_lease *truth_lease(const struct truth *truth, int64_t id);

#endif
