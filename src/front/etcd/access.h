/* Access: who a call comes from, and whether he may have what he asks for. Every handler that shows
 * or changes something asks here, or says in the table of methods what it needs (method.h); the
 * rules themselves are those of service/users/authorize.h. */
#ifndef SYNOD_FRONT_ETCD_ACCESS_H
#define SYNOD_FRONT_ETCD_ACCESS_H

#include "service/service.h"

struct call;

/* Who asks, for requests of the replica; NULL while nobody has to say it. Whoever was found out by
 * the last of the following, which do that anew each time: a token may become too old. */
const struct principal *access_who(const struct call *call);
/* NONE, or why not: TOKEN_INVALID, USER_EMPTY, USER_CHANGED, DENIED. All are about the state of
 * now. What the table says that the call's method needs. */
enum refusal access_method(struct call *call);
enum refusal access_any_user(struct call *call);
enum refusal access_command(struct call *call, const struct command *command);
/* To read it. */
enum refusal access_range(struct call *call, const struct key_range *range);
/* To read it on and on: his token may have become too old meanwhile. */
enum refusal access_range_still(struct call *call, const struct key_range *range);
enum refusal access_lease(struct call *call, int64_t id, enum permission_kind kind);
/* To see his roles: a user his own, root everybody's. */
enum refusal access_user(struct call *call, struct bytes name);
/* To see its permissions: who has the role, and root. */
enum refusal access_role(struct call *call, struct bytes role);

#endif
