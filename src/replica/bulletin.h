/* Bulletins: a front end sends bytes to the same front end on all other members, past the log. They
 * may be lost (doc/formats/message.md). */
#ifndef SYNOD_REPLICA_BULLETIN_H
#define SYNOD_REPLICA_BULLETIN_H

#include "replica/request.h"

/* `member` is the sender's ID. `body` is borrowed. */
typedef void (*bulletin_fn)(void *owner, uint64_t member, struct bytes body);

/* Sets the only listener; NULL: none. */
void replica_on_bulletin(struct replica *replica, void *owner, bulletin_fn listener);
/* The body is copied. */
void replica_bulletin(struct replica *replica, struct bytes body);

#endif
