/* Memory and disk: is there room for a write? See space.c. */
#ifndef SYNOD_REPLICA_SPACE_H
#define SYNOD_REPLICA_SPACE_H

#include "replica/replica.h"

#define BACKLOG_BYTES_MIN (UINT64_C(8) * 1024 * 1024) /* twice ENTRY_BYTES_USUAL */
#define BACKLOG_BYTES_MAX (UINT64_C(64) * 1024 * 1024)

struct space {
    struct request request; /* raises the alarm */
    bool raising;
    uint64_t cost; /* of the write that did not fit */
    bool disk_full;
    uint64_t look_ns;              /* whether there is room on the disk again: not before */
    uint64_t full_ns[MEMBERS_MAX]; /* until then a peer, by place, takes no entries; */
    uint64_t full_last_ns;         /* and until then any */
    bool peers_full;               /* so many that nothing can be chosen */
};

/* Is there room for a write that adds so many bytes? If not, it sees to the alarm. */
bool space_for(struct replica *r, uint64_t cost);
/* The same for a command. One that comes in bulk is refused earlier, and raises no alarm. */
bool space_admits(struct replica *r, const struct command *command);
/* Up to how many bytes streams may grow by what no cost foresees (stream_command.ceiling): beyond
 * where publishers are refused, so that a full queue still buries, but not until keys are. */
uint64_t space_ceiling(const struct replica *r);
/* What may wait at each place on the way into the log, in bytes: less where the quota is small, for
 * all of it may end in the store of a full member. */
uint64_t space_backlog(const struct replica *r);
/* This peer's disk is full. */
void space_on_full(struct replica *r, int place);
/* Those, by place, that have not said so lately. */
member_set space_with_room(const struct replica *r, uint64_t now);
/* Members have other places. */
void space_on_era(struct replica *r);
/* Once a turn. */
void space_tick(struct replica *r, uint64_t now);
uint64_t space_wake(const struct replica *r);
/* The store is nearly full, and a compaction is still to give some of it back. */
bool space_scarce(const struct replica *r);

#endif
