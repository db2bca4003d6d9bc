/* Reading the Consul service's state. Records and cursors are borrowed until the state changes.
 * Names of nodes and services match in any case. Lookups accept any bytes. */
#ifndef SYNOD_SERVICE_CONSUL_READ_H
#define SYNOD_SERVICE_CONSUL_READ_H

#include "machine/auth/authorize.h"
#include "service/consul/command.h"

/* The index of the latest change of each kind. All are 0 until the service is first used, and the
 * first change has index 2. */
struct consul_indexes {
    uint64_t latest;
    uint64_t keys;
    uint64_t sessions;
    uint64_t nodes;
    uint64_t services;
    uint64_t checks;
    uint64_t extinction; /* a service lost its last instance */
    uint64_t floor;      /* tombstones up to this index may have been discarded */
    uint64_t bump;       /* of the last raise: changes below it may have been lost */
};

const struct consul_indexes *consul_indexes(const struct machine *machine);
/* The indexes of reads, as clients get them in X-Consul-Index, except that these can be 0. */
uint64_t consul_key_index(const struct machine *machine, struct bytes key);
uint64_t consul_prefix_index(const struct machine *machine, struct bytes prefix);
uint64_t consul_service_index(const struct machine *machine, struct bytes name);
uint64_t consul_node_index(const struct machine *machine, struct bytes name);
/* The longest beginning of `name` that an existing key shares. */
struct bytes consul_shared_prefix(const struct machine *machine, struct bytes name);
/* The index of the key's last deletion; 0 if it has no tombstone. */
uint64_t consul_delete_index(const struct machine *machine, struct bytes key);

struct consul_totals {
    uint64_t keys;
    uint64_t locks;
    uint64_t tombstones;
    uint64_t sessions;
    uint64_t nodes;
    uint64_t services;
    uint64_t instances;
    uint64_t checks;
    uint64_t tokens;
};

/* Takes logarithmic time. */
struct consul_totals consul_totals(const struct machine *machine);

/* A position in a range of rows. Each `_next` function returns false at the end. */
struct consul_cursor {
    const struct machine *machine;
    struct row row;
    struct bytes prefix;
    bool more;
};

bool consul_entry(const struct machine *machine, struct bytes key, struct consul_entry *ret_entry);
/* In the order of their keys. */
struct consul_cursor consul_entries(const struct machine *machine, struct bytes prefix);
/* Only those whose keys are greater than `after`. */
struct consul_cursor consul_entries_after(const struct machine *machine, struct bytes prefix,
                                          struct bytes after);
bool consul_entries_next(struct consul_cursor *cursor, struct consul_entry *ret_entry);
/* Runs operations that only read, as COMMAND_CONSUL_KV would. The result is in the arena. */
enum refusal consul_read_ops(const struct machine *machine, const struct consul_command *command,
                             struct arena *arena, struct consul_result *ret_result);

bool consul_session(const struct machine *machine, struct bytes uuid,
                    struct consul_session *ret_session);
/* Those of one node, or all if `node` is empty; in the order of their IDs. */
struct consul_cursor consul_sessions(const struct machine *machine, struct bytes node);
bool consul_sessions_next(struct consul_cursor *cursor, struct consul_session *ret_session);

bool consul_node(const struct machine *machine, struct bytes name, struct consul_node *ret_node);
struct consul_cursor consul_nodes(const struct machine *machine);
bool consul_nodes_next(struct consul_cursor *cursor, struct consul_node *ret_node);

bool consul_instance(const struct machine *machine, struct bytes node, struct bytes id,
                     struct consul_instance *ret_instance);
/* Those of one service, or all if `name` is empty; ordered by service, node and ID. */
struct consul_cursor consul_instances(const struct machine *machine, struct bytes name);
/* Those of one service on one node, ordered by ID. */
struct consul_cursor consul_instances_on(const struct machine *machine, struct bytes name,
                                         struct bytes node);
/* Those on one node, ordered by ID. */
struct consul_cursor consul_node_instances(const struct machine *machine, struct bytes node);
bool consul_instances_next(struct consul_cursor *cursor, struct consul_instance *ret_instance);
/* The worst status among the checks of the instance and of its node. */
enum consul_health consul_instance_health(const struct machine *machine,
                                          const struct consul_instance *instance);

bool consul_check(const struct machine *machine, struct bytes node, struct bytes id,
                  struct consul_check *ret_check);
/* Those on one node, or all if `node` is empty; ordered by node and ID. */
struct consul_cursor consul_checks(const struct machine *machine, struct bytes node);
/* Those of one instance, or of the node itself if `service_id` is empty. */
struct consul_cursor consul_instance_checks(const struct machine *machine, struct bytes node,
                                            struct bytes service_id);
bool consul_checks_next(struct consul_cursor *cursor, struct consul_check *ret_check);

/* The IDs of the members that are responsible for an HTTP or TCP check; 0: there is none. The first
 * always probes it. The second probes it while it is critical or has a `suspect`. */
struct consul_probers {
    uint64_t first;
    uint64_t second;
};

struct consul_probers consul_probers(const struct machine *machine,
                                     const struct consul_check *check);
/* Is a member with this address on the machine from which the check was registered? */
bool consul_at_origin(const struct consul_definition *definition, struct bytes member_address);

bool consul_token(const struct machine *machine, struct bytes hash, struct consul_token *ret_token);
/* The user's token with the lowest ID above `id`. An empty user means any user. */
bool consul_token_after(const struct machine *machine, struct bytes user, struct bytes id,
                        struct consul_token *ret_token);
bool consul_token_with_id(const struct machine *machine, struct bytes id,
                          struct consul_token *ret_token);
struct consul_cursor consul_tokens(const struct machine *machine);
bool consul_tokens_next(struct consul_cursor *cursor, struct consul_token *ret_token);

/* Permissions are those of etcd keys. A key stands for itself. The others are judged as the keys
 * _consul/service/NAME, _consul/node/NAME and _consul/session/NODE, with names in lower case. */
enum consul_resource {
    CONSUL_RESOURCE_KEY,
    CONSUL_RESOURCE_SERVICE,
    CONSUL_RESOURCE_NODE,
    CONSUL_RESOURCE_SESSION,
};

extern const char *const consul_resource_prefixes[];

/* Does the registration write the node, and so need permission for it? */
bool consul_writes_node(const struct machine *machine, const struct consul_command *c);
enum refusal consul_authorize(const struct authority *authority, const struct principal *who,
                              enum consul_resource resource, struct bytes name,
                              enum permission_kind kind);
/* Users may access their own sessions without a permission. */
enum refusal consul_authorize_session(const struct authority *authority,
                                      const struct principal *who,
                                      const struct consul_session *session,
                                      enum permission_kind kind);
/* The permission for a check is that for its service, or else for its node. */
enum refusal consul_authorize_check(const struct machine *machine,
                                    const struct authority *authority, const struct principal *who,
                                    const struct consul_check *check, enum permission_kind kind);
/* `authority->arena` must be set. */
enum refusal consul_authorize_op(const struct authority *authority, const struct principal *who,
                                 const struct consul_op *op);

#endif
