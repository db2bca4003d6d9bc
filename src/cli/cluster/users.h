/* Users: what the commands user, role and auth share. */
#ifndef SYNOD_CLI_CLUSTER_USERS_H
#define SYNOD_CLI_CLUSTER_USERS_H

#include "cli/cli.h"

/* A change of users or roles: all of them answer with a header alone. */
#define USERS_METHOD(name, find_out)                                                               \
    {                                                                                              \
        "/etcdserverpb.Auth/" name, &etcdserverpb__auth_enable_response__descriptor, find_out      \
    }

/* Makes the change, and says that what `format` describes was done. */
enum exit_code users_change(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Prints names, one a line, or as a JSON list under that key. */
void users_print_names(const struct session *session, const Etcdserverpb__ResponseHeader *header,
                       const char *key, char *const *names, size_t count);

#endif
