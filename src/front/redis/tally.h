/* The numbers of subscribers that members tell each other, for PUBSUB NUMSUB. */
#ifndef SYNOD_FRONT_REDIS_TALLY_H
#define SYNOD_FRONT_REDIS_TALLY_H

#include "front/server/call.h"

#define TALLY_BUCKETS 64u /* a set of buckets is a uint64_t */

/* One channel on this member. */
struct tally_row {
    struct list link; /* in its bucket, while `count` is not 0 */
    uint64_t id;      /* from tally_id */
    uint32_t count;
};

struct tally_peer {
    uint64_t member; /* 0: unused */
    uint64_t heard_ns;
    uint64_t digests[TALLY_BUCKETS];
    struct blob *rows[TALLY_BUCKETS]; /* as received */
};

struct tally {
    struct mem *mem;
    struct front *carrier; /* NULL unless it is running */
    struct timer timer;
    bool hurried;      /* the timer is set for the end of the pause */
    uint64_t pause_ns; /* no bulletin is sent before this time */
    uint64_t due;      /* buckets to send */
    uint64_t wanted;   /* buckets to ask for */
    uint32_t next;     /* the bucket that is sent first */
    uint64_t digests[TALLY_BUCKETS];
    struct list rows[TALLY_BUCKETS];
    struct tally_peer peers[MEMBERS_MAX];
};

void tally_init(struct tally *tally, struct mem *mem);
void tally_start(struct tally *tally, struct front *carrier);
/* Tells the other members that this one has no subscribers any more. */
void tally_stop(struct tally *tally);
uint64_t tally_id(struct bytes name, bool shard);
void tally_set(struct tally *tally, struct tally_row *row, uint32_t count);
/* The channel's subscribers on all other members. */
uint64_t tally_elsewhere(const struct tally *tally, uint64_t id);

#endif
