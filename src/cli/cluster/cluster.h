/* Helpers for the member commands: finding a member in a member list, whether a removal is safe,
 * and the command that starts a new member. */
#ifndef SYNOD_CLI_CLUSTER_CLUSTER_H
#define SYNOD_CLI_CLUSTER_CLUSTER_H

#include "cli/cli.h"
#include "quorum/quorum.h"

struct membership {
    Etcdserverpb__Member *const *members;
    size_t count;
};

/* A member by its name or its id in hexadecimal, with or without 0x; NULL: there is none. */
const Etcdserverpb__Member *membership_find(const struct membership *list, const char *text);
/* Leader priority: 1 by default, 0 for a witness, which leads only if no other member can. */
int32_t member_rank(const Etcdserverpb__Member *member);

uint32_t membership_voters(const struct membership *list);
/* "3 members: the cluster tolerates 1 failure", as the monitor says in this status document.
 * Without one, it only counts the members. */
void membership_describe(const struct membership *list, const json_t *status, struct text *out);

/* An array of objects; with a state for each member, unless `states` is NULL. */
void json_members(struct json *json, const char *key, const struct membership *list,
                  const char *const *states);

/* Would the next configuration have a quorum without this member? `up` has the members, by index,
 * that can vote now. If not, `ret_why` gets the reason; if so, it names those that are missing, if
 * any. `missing` introduces their names. */
bool membership_can_lose(const struct membership *list, const Etcdserverpb__Member *member,
                         member_set up, const char *missing, struct text *ret_why);

#define SERVE_FLAGS 7

/* The `synod serve` flags that start a newly added member. */
struct serve_command {
    const char *names[SERVE_FLAGS]; /* without dashes */
    char *values[SERVE_FLAGS];      /* owned */
};

/* `added` is in the list, and will be called `name`. Without client URLs, one is derived from the
 * first peer URL: the same host, and the port minus 1. */
void serve_command_make(struct serve_command *command, const struct membership *list,
                        const Etcdserverpb__Member *added, const char *name,
                        const char *const *client_urls, size_t client_urls_count);
void serve_command_release(struct serve_command *command);
/* Prints it indented, and quoted for a shell. */
void serve_command_print(const struct serve_command *command, FILE *out);

/* Prints a quorum system's fault tolerance and write cost, compared with a majority. For up to
 * QUORUM_CHECKED_MEMBERS_MAX members; `names` is by member index. */
void quorum_show(const struct quorum_system *system, const char *const *names, uint32_t count,
                 bool json);

/* The RPC behind `synod member engine`, `quorum` and `acks`. */
extern const struct rpc_method rpc_change;
extern const struct option member_change_flags[];
/* Runs `synod member add`, `promote`, `remove`, `update` or `rank`, as the first argument says, or
 * prints a usage error. */
enum exit_code member_change(struct session *session, const struct options *options);

#endif
