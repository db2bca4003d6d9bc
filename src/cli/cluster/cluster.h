/* Cluster: what a list of members tells: who is meant, what the cluster survives, whether it can do
 * without one, and how a new one is started. */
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
/* Where the members take clients; those that say so. Free with free(). */
struct grpc_endpoint *members_endpoints(const struct membership *list, size_t *ret_count);
/* 1 is usual, and 0 is that of a witness. */
int32_t member_rank(const Etcdserverpb__Member *member);
/* Its name; before it has started it has none, and this is its id. */
void member_label(const Etcdserverpb__Member *member, struct text *out);

/* How many of those that vote may fail, and the others still decide; once all have started. */
uint32_t membership_spare(const struct membership *list);
/* The same as a sentence: "3 members: any 1 may fail". */
void membership_describe(const struct membership *list, struct text *out);

/* An array of objects; with a state for each member, unless `states` is NULL. */
void json_members(struct json *json, const char *key, const struct membership *list,
                  const char *const *states);

/* Could the others decide without this member? up[i] says whether members[i] can vote now. If not,
 * says why; if so, who of them is down, or nothing. */
bool membership_can_lose(const struct membership *list, const Etcdserverpb__Member *member,
                         const bool *up, struct text *ret_why);

#define SERVE_FLAGS 7

/* How a member that was added is started: `synod serve` with these flags. */
struct serve_command {
    const char *names[SERVE_FLAGS]; /* without dashes */
    char *values[SERVE_FLAGS];      /* owned */
};

/* `added` is in the list; `name` is what it will be called. Without client addresses they are made
 * from the first one for peers: the same host, the port before it. */
void serve_command_make(struct serve_command *command, const struct membership *list,
                        const Etcdserverpb__Member *added, const char *name,
                        const char *const *client_urls, size_t client_urls_count);
void serve_command_release(struct serve_command *command);
/* Indented, as it can be given to a shell. */
void serve_command_print(const struct serve_command *command, FILE *out);

/* What a quorum system survives and costs, beside a majority. For up to QUORUM_CHECKED_MEMBERS_MAX
 * members, who have these names by place. */
void quorum_show(const struct quorum_system *system, const char *const *names, uint32_t count,
                 bool json);

extern const struct rpc_method rpc_change; /* of engine, quorums or acknowledgements */
extern const struct option member_change_flags[];
/* The first argument says what to do; complains if it is none of them. */
enum exit_code member_change(struct session *session, const struct options *options);

#endif
