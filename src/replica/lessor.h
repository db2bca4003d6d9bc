/* Who times the leases, and asking it. See lessor.c. */
#ifndef SYNOD_REPLICA_LESSOR_H
#define SYNOD_REPLICA_LESSOR_H

#include "replica/replica.h"
#include "wire/message.h"

struct lease_clock {
    struct id_node lease;
    struct heap_item due;
    int64_t ttl;
    uint64_t generation;
    bool expiring; /* its end was proposed at `due.key` less a pause: no renewal any more */
};

struct lessor {
    uint16_t node; /* who holds the office, as the log says; 0: nobody yet */
    uint64_t round;
    uint64_t claimed;      /* the round that this start of the member asked for last, */
    uint32_t claimed_era;  /* and in which era */
    struct id_tree clocks; /* by the lease's id, on every member */
    struct heap due;       /* the same, by deadline; only meaningful on the lessor */
    struct list asks;      /* requests that wait for the lessor's word */
    uint64_t ask_next;
    uint64_t ask_retry_ns;
    uint64_t ask_again_ns; /* an ask or its answer may have been lost: then everything again */
    uint64_t expire_ns;    /* nothing is ended before */
    uint64_t claim_ns;     /* the office is not looked at before */
    uint32_t remote_count; /* asks of other members that wait for a confirmed round here */
};

void lessor_init(struct replica *r);
void lessor_release(struct replica *r);
/* Keeps the clocks of another machine from here on. */
void lessor_adopt(struct replica *r, struct machine *machine);
void lessor_on_grant(void *owner, const struct lease_info *lease);
void lessor_on_revoke(void *owner, int64_t id);
void lessor_on_office(struct replica *r, uint16_t node, uint64_t round);
/* Proposes that this member is the lessor. */
void lessor_claim(struct replica *r);
void lessor_on_ask(struct replica *r, uint16_t from, const struct message *message);
void lessor_on_tell(struct replica *r, const struct message *message);
void lessor_ask_again(struct replica *r);
void lessor_tick(struct replica *r, uint64_t now);
void lessor_clear(struct replica *r);
uint64_t lessor_wake(const struct replica *r);
void lessor_fail_all(struct replica *r, enum status status);
/* Who holds the office, as this member has applied the log (NODE_NONE: nobody yet), and its round.
 */
uint16_t lessor_node(const struct replica *r);
uint64_t lessor_round(const struct replica *r);

#endif
