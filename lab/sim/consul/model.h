/*
 * The reference model of the Consul service, implemented independently over arrays (state.h). It
 * derives the indexes of reads by comparing their contents before and after each change, and keeps
 * them for every slot.
 *
 * It covers only what simulated clients do: the names of state.h, no registrations under the name
 * of a member, no tokens, and too few keys for tombstones to be dropped.
 */
#ifndef SYNOD_SIM_CONSUL_MODEL_H
#define SYNOD_SIM_CONSUL_MODEL_H

#include "sim/consul/state.h"
#include "sim/oracle_internal.h"

/* The state from a slot on, until the next version. */
struct consul_version {
    uint64_t slot;
    uint64_t latest;
    struct plain_contents contents;
    uint64_t indexes[VIEWS];
    uint64_t concerned[VIEWS]; /* the index of the last change that may wake the view's waiters */
    bool compared;             /* the oracle has compared it with a member's state */
};

/* The result of a command. Both are hashes. */
struct consul_outcome {
    uint64_t slot;
    uint64_t command;
    uint64_t result;
};

/* In the following, a `due` is a time on the log clock, and 0 if the timer is not set. */
struct model_session {
    uint64_t lifetime_ms;
    uint64_t delay_ms;
    uint64_t due;
    uint32_t checks; /* a bit for each that it depends on */
    bool deletes;
    /* In true time; 0: never. Clients set the last two. */
    uint64_t expired_ns;
    uint64_t promised_ns; /* until when its client relies on it */
    uint64_t destroy_ns;  /* when the first request to destroy it was sent */
    bool destroyed;
};

struct model_check {
    uint64_t interval_ms;
    uint64_t deregister_ms;
    uint64_t origin; /* the hash of that address if it is pinned; otherwise 0 */
    uint64_t due;
    uint64_t reap_due;
    uint64_t failed; /* the one member whose probe has failed since the last other result; or 0 */
};

struct model_lock {
    uint64_t due;     /* of its lock-delay */
    uint32_t lost_by; /* the session that held it when it ended, until another one acquires it */
};

struct consul_model {
    struct truth *truth;
    struct sim *sim;
    struct plain_state state;
    uint64_t written[PLAIN_KEYS]; /* the index of the last write or deletion */
    struct model_lock locks[PLAIN_KEYS];
    struct model_session sessions[PLAIN_SESSIONS];
    struct model_check checks[PLAIN_NODES][PLAIN_CHECKS];
    uint64_t announced[PLAIN_NODES]; /* the member that has sent a heartbeat with this name */
    struct configuration configuration;

    uint64_t index; /* of the change in progress */
    uint64_t extinction;
    uint64_t bump;
    uint64_t relabelled; /* an instance got another name or tags, which its checks show */

    struct consul_version *versions; /* the first is the empty state */
    uint32_t versions_count;
    uint32_t versions_capacity;
    struct consul_outcome *outcomes;
    uint32_t outcomes_count;
    uint32_t outcomes_capacity;
};

/* Allocates from the run's memory, and registers the model with `truth`, which then feeds it. */
struct consul_model *consul_model_new(struct truth *truth, struct sim *sim);
/* Called by the reference model with a Consul command, a TICK, or an ERA that took effect. */
void consul_model_apply(struct truth *truth, const struct command *command);
struct consul_version *consul_model_at(const struct consul_model *m, uint64_t slot);
bool consul_model_has_timers(struct consul_model *m);
uint64_t consul_command_hash(struct mem *mem, const struct command *command);
/* Folds an entry or a failure of a transaction into the hash of its result. */
uint64_t consul_fold_entry(uint64_t hash, uint32_t key, struct plain_key entry);
uint64_t consul_fold_failure(uint64_t hash, uint32_t op_index, enum consul_cause cause);

/* --- Between the files of the model ----------------------------------------------------------- */

/* model.c */
uint64_t model_after(const struct consul_model *m, uint64_t ms);

/* model_keys.c. Functions that take a command return the hash of its result. */
uint64_t model_transaction(struct consul_model *m, const struct consul_command *c);
uint64_t model_session_create(struct consul_model *m, const struct consul_command *c);
void model_session_end(struct consul_model *m, uint32_t number);
/* Ends the node's sessions that depend on the check; all of them for PLAIN_NONE. */
void model_invalidate(struct consul_model *m, uint32_t node, uint32_t check);

/* model_catalog.c */
void model_adopt(struct consul_model *m, const struct consul_node *node);
void model_prune(struct consul_model *m, uint32_t node);
uint64_t model_register(struct consul_model *m, const struct consul_command *c);
uint64_t model_deregister(struct consul_model *m, const struct consul_command *c);
uint64_t model_update(struct consul_model *m, const struct consul_command *c);
uint64_t model_probe(struct consul_model *m, const struct consul_command *c);
uint64_t model_heartbeat(struct consul_model *m, const struct consul_command *c);
void model_check_expired(struct consul_model *m, uint32_t node, uint32_t check);
void model_reap(struct consul_model *m, uint32_t node, uint32_t check);

#endif
