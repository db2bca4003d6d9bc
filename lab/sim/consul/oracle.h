/*
 * The oracles of the Consul service.
 *
 * - consul: every result, and the content and index of every read, equals the model's. So a probed
 *   check turns critical only after two members, or its only prober, saw it fail.
 * - exclusion: a session expires no earlier than twice its TTL after its last acknowledged renewal
 *   was sent, and its locks then stay free for the lock-delay. Both are measured in true time, less
 *   clock drift. Outages do not count against the session.
 * - blocking: the index of a read rises whenever its content changes. Its waiters are woken then,
 *   and otherwise only by their timeout or a snapshot.
 */
#ifndef SYNOD_SIM_CONSUL_ORACLE_H
#define SYNOD_SIM_CONSUL_ORACLE_H

#include "service/consul/local/consul.h"
#include "sim/consul/model.h"

/* A blocking query, as its client knows it. */
struct consul_query {
    struct consul_wait wait;
    uint32_t view;
    uint64_t content; /* the hash of what it has read */
    uint64_t base_slot;
    uint32_t iterations_overdue;
};

/* A member has applied a slot, or has `installed` a snapshot. */
void consul_oracle_state(struct oracle *oracle, const struct machine *machine, bool installed);
/* The answer to a command with this hash, which was sent after the slot `sent_slot`. */
void consul_oracle_result(struct consul_model *m, uint64_t command, uint64_t sent_slot,
                          const struct result *result);

/* Reads a view at a member, and prepares to wait for `wait_ns`. */
struct consul_query consul_query_begin(struct consul_model *m, struct replica *replica,
                                       uint32_t view, uint64_t wait_ns);
/* The query is still waiting after a loop iteration of its member. */
void consul_query_check(struct consul_model *m, struct replica *replica,
                        struct consul_query *query);
/* The query has completed with OK. */
void consul_query_end(struct consul_model *m, struct replica *replica,
                      const struct consul_query *query);

/* The creation or a renewal of a session, which was sent at that time, was acknowledged. */
void consul_promise(struct consul_model *m, uint32_t session, uint64_t sent_ns);
/* For the model: a session has ended; a key that such a session held is acquired. */
void consul_check_promise(struct consul_model *m, uint32_t session);
void consul_check_delay(struct consul_model *m, uint32_t key);

#endif
