/* What the files of `synod limit` share. */
#ifndef SYNOD_CLI_LIMIT_LIMIT_H
#define SYNOD_CLI_LIMIT_LIMIT_H

#include "cli/cli.h"

#include "synod_limits.pb-c.h"

/* The roster, in which each member has its latest response. */
struct limits {
    struct session *session;
    struct roster roster;
};

/* members.c */
/* Finds the members, and sends each a request that changes nothing. Returns another code than
 * EXIT_CODE_OK after a message, if the members are unknown or one rejects the request. */
enum exit_code limits_open(struct limits *limits, const struct rpc_method *method,
                           const ProtobufCMessage *request);
/* Sends a change to the members that have responded. */
void limits_change(struct limits *limits, const struct rpc_method *method,
                   const ProtobufCMessage *request);
/* NULL: the member was missed, and limits_error says why. */
const Synod__V1__LimitsResponse *limits_of(const struct roster_member *member);
const char *limits_error(const struct roster_member *member);

/* show.c */
/* Prints "VERB user app: 500 writes/s". */
void limit_print(const char *verb, const Synod__V1__Limit *limit);
/* The limit in the response that has the same subject, name, amounts and mode, or NULL. */
const Synod__V1__Limit *limit_find(const Synod__V1__LimitsResponse *response,
                                   const Synod__V1__Limit *limit);
bool limits_differ(const struct roster *roster);
void limits_print_table(const struct roster *roster);
void limits_print_json(const struct roster *roster);

#endif
