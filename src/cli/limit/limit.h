/* What the files of `synod limit` share. */
#ifndef SYNOD_CLI_LIMIT_LIMIT_H
#define SYNOD_CLI_LIMIT_LIMIT_H

#include "cli/cli.h"
#include "quorum/quorum.h"

#include "synod_limits.pb-c.h"

/* The members of a cluster, and each one's latest response. Starts zeroed. */
struct roster {
    struct session *session;
    uint64_t cluster;
    size_t count;
    struct roster_member {
        uint64_t id;
        char name[256];
        struct grpc_endpoint endpoint;       /* where it has responded, or else the advertised */
        bool addressed;                      /* `endpoint` is set */
        Synod__V1__LimitsResponse *response; /* owned; NULL: the member was missed */
        char error[512];                     /* why it was missed */
        bool in_doubt;                       /* it may have received a change */
    } members[MEMBERS_MAX];                  /* in the order of their names */
};

/* members.c */
/* Finds the members, and sends each a request that changes nothing. Returns another code than
 * EXIT_CODE_OK after a message, if the members are unknown or one rejects the request. */
enum exit_code roster_open(struct roster *roster, const struct rpc_method *method,
                           const ProtobufCMessage *request);
/* Sends a change to the members that have responded. */
void roster_change(struct roster *roster, const struct rpc_method *method,
                   const ProtobufCMessage *request);
void roster_release(struct roster *roster);

/* show.c */
/* Prints "VERB user app: 500 writes/s". */
void limit_print(const char *verb, const Synod__V1__Limit *limit);
/* The limit in the response that has the same subject, name, amounts and mode, or NULL. */
const Synod__V1__Limit *limit_find(const Synod__V1__LimitsResponse *response,
                                   const Synod__V1__Limit *limit);
bool roster_differs(const struct roster *roster);
void roster_print_table(const struct roster *roster);
void roster_print_json(const struct roster *roster);

#endif
