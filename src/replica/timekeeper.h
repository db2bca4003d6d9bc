/* This member's clocks and the log's: stamps, TICKs, commit wait. See timekeeper.c. */
#ifndef SYNOD_REPLICA_TIMEKEEPER_H
#define SYNOD_REPLICA_TIMEKEEPER_H

#include "replica/replica.h"

struct timekeeper {
    uint64_t keeper;   /* its name in stamps; 0: none is drawn for this leadership yet */
    uint64_t shift;    /* the log's, as it was seen last, */
    uint64_t shift_ns; /* and when that was first seen */
    uint64_t seen;     /* the log's clock, */
    uint64_t seen_ns;  /* and when that, or the shift, was first seen */
    uint64_t used_ns;  /* when it last stamped for a client */
    uint64_t tick_ns;  /* no TICK before */
    bool ticking;
    struct request tick;
    struct list waits; /* for the wall clock, by request.until in milliseconds */
};

void timekeeper_init(struct replica *r);
void timekeeper_fail_all(struct replica *r, enum status status);
/* This member has become the leader. */
void timekeeper_take_office(struct replica *r);
/* A reference to what is to be proposed now: the batch, or a stamped copy if it has a TICK. */
struct blob *timekeeper_stamp(struct replica *r, struct blob *entry);
/* How far this member's wall clock may be from the true time, in milliseconds; at least 1. */
uint16_t timekeeper_uncertainty(const struct replica *r);
void timekeeper_tick(struct replica *r, uint64_t now);
uint64_t timekeeper_wake(const struct replica *r);

#endif
