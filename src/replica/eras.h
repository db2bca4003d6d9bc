/* From one era to the next: the host exchanges its engine. See eras.c. */
#ifndef SYNOD_REPLICA_ERAS_H
#define SYNOD_REPLICA_ERAS_H

#include "journal/journal.h"
#include "quorum/era.h"
#include "wire/message.h"

struct replica;

/* At boot: the engine of the era that the state is in. UNSUPPORTED with a text if there is none. */
enum status eras_boot(struct replica *r, struct text *error);
/* At boot: a record of the log. Is it one for the engine? */
bool eras_replay(struct replica *r, const struct journal_record *record);
/* Has the state passed the end of the engine's era? Then what it still delivers is void. */
bool eras_over(const struct replica *r);
/* Enters the era that the state is in. */
void eras_enter(struct replica *r, bool delivered);
/* Is this for the engine? A peer that is in a later era has what this member lacks. */
bool eras_accept(struct replica *r, uint16_t from, const struct message *message);

#endif
