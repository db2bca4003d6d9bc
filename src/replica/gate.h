/* Messages held until their records are durable. See gate.c. */
#ifndef SYNOD_REPLICA_GATE_H
#define SYNOD_REPLICA_GATE_H

#include "wire/message.h"

struct replica;

struct gate {
    struct list held; /* in order; the lsn they wait for never falls */
};

/* What an engine says: `kind` is MESSAGE_ENGINE or MESSAGE_FOUNDING. */
void gate_send(struct replica *r, enum message_kind kind, uint16_t to, struct bytes head,
               struct blob *entry);
void gate_open(struct replica *r, uint64_t lsn_durable);
void gate_clear(struct replica *r);
void gate_send_now(struct replica *r, uint16_t to, struct bytes head, struct blob *entry);
void gate_init(struct replica *r);

#endif
