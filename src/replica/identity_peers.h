/* The part of identity.c that only the replica uses. */
#ifndef SYNOD_REPLICA_IDENTITY_PEERS_H
#define SYNOD_REPLICA_IDENTITY_PEERS_H

#include "replica/identity.h"

/* The other members, by their index in the identity, except those that a recovery has removed. */
member_set identity_peers(const struct identity *identity);

#endif
