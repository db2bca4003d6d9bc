/* synod user token: the tokens with which Consul's clients authenticate as a user. */
#ifndef SYNOD_CLI_CLUSTER_USER_TOKEN_H
#define SYNOD_CLI_CLUSTER_USER_TOKEN_H

#include "cli/cli.h"

extern const struct option user_token_flags[];

/* The first argument is "token". */
enum exit_code user_token(struct session *session, const struct options *options);
/* A flag of `token add` that was given, or NULL. */
const char *user_token_flag_given(const struct options *options);

#endif
