/* Member change: synod member add, promote, remove and update. */
#ifndef SYNOD_CLI_MEMBER_CHANGE_H
#define SYNOD_CLI_MEMBER_CHANGE_H

#include "cli/session.h"

extern const struct rpc_method rpc_change; /* of engine, quorums or acknowledgements */
extern const struct option member_change_flags[];
/* The first argument says what to do; complains if it is none of them. */
enum exit_code member_change(struct session *session, const struct options *options);

#endif
