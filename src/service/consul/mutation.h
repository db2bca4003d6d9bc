/* Changing the service's state. A mutation is one command or one timer. All its changes share one
 * index, and a mutation that changes nothing visible uses none.
 *
 * A record that was read from a row is invalid once that row is written. Functions that write
 * therefore take copies (mutation_keep) of the names that they need afterwards. */
#ifndef SYNOD_SERVICE_CONSUL_MUTATION_H
#define SYNOD_SERVICE_CONSUL_MUTATION_H

#include "service/consul/rows.h"

struct undo;

struct mutation {
    struct machine *machine;
    struct consul_indexes *indexes;
    uint64_t index;       /* of its changes */
    bool changed;         /* it has used that index */
    uint32_t work;        /* rows written, roughly */
    bool undoable;        /* set it before the first change; events then wait for mutation_end */
    struct undo *undo;    /* the old rows, newest first */
    struct bytes touched; /* the last node on which it has touched all instances */
    struct consul_cache before;
};

struct mutation mutation_begin(struct machine *machine);
void mutation_end(struct mutation *m);
/* Ends an undoable mutation by restoring everything. */
void mutation_undo(struct mutation *m);

/* A copy that lives until the command ends. */
struct bytes mutation_keep(const struct mutation *m, struct bytes bytes);
/* An encoder into the machine's row buffer, which it empties. */
struct codec mutation_encoder(const struct mutation *m);
void mutation_put(struct mutation *m, struct bytes key, struct bytes value);
void mutation_put_number(struct mutation *m, struct bytes key, uint64_t number);
/* Writes the row buffer. */
void mutation_put_encoded(struct mutation *m, struct bytes key);
/* Does the row exist, with the contents of the row buffer? */
bool mutation_matches(const struct mutation *m, struct bytes key);
void mutation_delete(struct mutation *m, struct bytes key);
/* Records a visible change: sets `*latest` (may be NULL) to the mutation's index, and emits an
 * event.
 */
void mutation_announce(struct mutation *m, uint64_t *latest, enum consul_topic topic,
                       struct bytes name);
/* Sets the timer of a subject to expire after `ms`; CLOCK_NEVER removes it. */
void mutation_timer(struct mutation *m, struct bytes subject, uint64_t ms);
bool timer_running(const struct machine *machine, struct bytes subject);
/* A timer of `ms` has expired. If the leader changed less than `ms` ago, the client may not have
 * been able to renew it. Then this restarts the timer from that change, and returns true. */
bool timer_extend(struct mutation *m, struct bytes subject, uint64_t ms);
/* The state on which `apply` checks permissions that depend on stored records. */
struct authority mutation_authority(const struct mutation *m);

/* tombstones.c */
void tombstone_add(struct mutation *m, struct bytes key);
/* Forgets the oldest if there are too many. */
void tombstones_trim(struct mutation *m);

/* keys.c */
enum refusal keys_apply(struct mutation *m, const struct command *command);
/* `session` is text; an empty one stands for no holder. */
bool keys_held_by(const struct consul_entry *entry, struct bytes session);
/* Releases or deletes the keys of a session that ends. */
void keys_release(struct mutation *m, const struct consul_session *session);

/* sessions.c */
enum refusal session_apply_create(struct mutation *m, const struct command *command);
enum refusal session_apply_renew(struct mutation *m, const struct command *command);
enum refusal session_apply_destroy(struct mutation *m, const struct command *command);
void session_expire(struct mutation *m, struct bytes uuid);
/* Ends the sessions that depend on a check; with an empty `check`, all sessions of the node. */
void sessions_invalidate(struct mutation *m, struct bytes node, struct bytes check);

/* catalog.c: nodes and instances. Names must not be borrowed from rows. */
void node_put(struct mutation *m, struct consul_node node);
/* Creates the node of a caller if necessary, and gives it a `serfHealth`. */
void node_adopt(struct mutation *m, const struct consul_node *node);
void node_remove(struct mutation *m, struct bytes name);
/* Removes the node if it exists only to own something, and owns nothing. */
void node_prune(struct mutation *m, struct bytes name);
/* Something on the node has changed. It concerns one instance, or all if `service_id` is empty. */
void node_touch(struct mutation *m, struct bytes name, struct bytes service_id);
void instance_put(struct mutation *m, struct consul_instance instance);
void instance_remove(struct mutation *m, struct bytes node, struct bytes id);

/* checks.c */
/* A passing `serfHealth`. With a TTL of 0 it never expires. */
struct consul_check check_of_node(struct bytes node, uint64_t ttl_ms);
/* Registers a check whose node and service exist, and restarts its TTL. */
void check_put(struct mutation *m, struct consul_check check);
void check_set_status(struct mutation *m, struct bytes node, struct bytes id,
                      enum consul_health status, struct bytes output);
void check_remove(struct mutation *m, struct bytes node, struct bytes id);
enum refusal check_apply_update(struct mutation *m, const struct command *command);
enum refusal check_apply_probe(struct mutation *m, const struct command *command);
/* The timer of a ROW_CHECK or ROW_REAP subject has expired. */
void check_expire(struct mutation *m, struct bytes subject);

/* registration.c */
enum refusal registration_apply(struct mutation *m, const struct command *command);
enum refusal deregistration_apply(struct mutation *m, const struct command *command);

/* members.c */
enum refusal member_apply_heartbeat(struct mutation *m, const struct command *command);
/* A member has stopped, moved or was removed. */
void members_lost(struct mutation *m);

/* access.c */
enum refusal consul_authorize_command(const struct authority *authority,
                                      const struct command *command);

/* tokens.c */
enum refusal token_apply_add(struct mutation *m, const struct command *command);
enum refusal token_apply_delete(struct mutation *m, const struct command *command);
/* Builds the derived rows, after a snapshot was loaded. */
void tokens_load(struct machine *machine);
void tokens_remove_user(struct machine *machine, struct bytes user);

/* codec.c */
void consul_code_command(struct codec *c, struct command *command);
enum refusal consul_check_command(const struct command *command);

/* Refuses a command, and tells the client which ID was the cause. */
static inline enum refusal mutation_refuse(const struct mutation *m, enum refusal refusal,
                                           struct bytes id)
{
    CONSUL_RESULT(&m->machine->result)->subject = id;
    return refusal;
}

#endif
