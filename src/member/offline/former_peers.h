/* The record of the peers that a recovery gives up. The member asks them before it first serves,
 * and refuses if their cluster was never lost. */
#ifndef SYNOD_MEMBER_FORMER_PEERS_H
#define SYNOD_MEMBER_FORMER_PEERS_H

#include "replica/replica.h"

/* Gives the identity in `work` a new generation, and writes the record for it in `home`, the
 * member's own directory. That clears a refusal, and keeps the peers of earlier recoveries. */
bool former_peers_give_up(struct world *home, struct world *work, struct replica *replica,
                          struct identity *identity, struct text *error) MUST_CHECK;
bool former_peers_refused(struct world *home, const struct identity *identity);

#endif
