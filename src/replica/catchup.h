/* Fetching what this member missed; serving others. See catchup.c. */
#ifndef SYNOD_REPLICA_CATCHUP_H
#define SYNOD_REPLICA_CATCHUP_H

#include "journal/journal.h"
#include "journal/snapshot.h"
#include "replica/replica.h"
#include "wire/message.h"

struct fetch {
    bool active;
    uint16_t from;
    uint64_t id;
    uint64_t first;    /* the slot that was asked for last */
    uint64_t slot;     /* the next one wanted */
    uint64_t deadline; /* give up and let the engine ask again */
    struct snapshot_receiver *receiver;
    uint64_t snapshot_slot;
    uint64_t snapshot_size;
    uint64_t snapshot_began_ns;
    uint64_t asked;                /* its bytes before here were asked for, */
    uint64_t ahead;                /* at most so many before those in front of them are here */
    bool retried;                  /* asked again, and nothing came since */
    bool waiting;                  /* for the own disk: the next chunk is not asked for yet */
    bool installing;               /* all has come; it is read back into: */
    struct machine *machine;       /* the state to be, */
    struct machine_loader *loader; /* and how far it is */
};

/* What is being read for one peer; one request of it at a time. */
struct serve {
    struct replica *replica;
    uint16_t node;
    uint64_t id;
    bool log_busy;
    bool chunk_busy;
    uint64_t log_first;   /* what was asked for, */
    int64_t log_left;     /* and what may still be sent for it, in bytes */
    uint64_t chunks_upto; /* so far it was asked for */
    uint64_t chunk_ns;    /* when the last one was; 0: never */
    struct journal_read log;
    struct snapshot_read chunk;
};

struct catchup {
    struct fetch fetch;
    uint64_t id_next;
    uint64_t retry_ns; /* nothing is fetched before: the last snapshot was of no use */
    bool failed;       /* the last question got no answer, or a snapshot that is damaged */
    uint16_t in_vain;  /* who was asked last, if nothing came of it */
    struct serve serves[MEMBERS_MAX]; /* one for each member that has asked */
    uint64_t log_from;                /* entries of the log are handed out from this slot on, */
    uint64_t log_upto;                /* and up to this one: what was applied there is durable */
    uint64_t settle_slot;             /* the next such slot, */
    uint64_t settle_lsn;              /* once this record is durable */
};

void catchup_init(struct replica *r);
/* Asks for chosen entries from that slot on: whoever the engine hears of that has them, */
void catchup_start(struct replica *r, uint64_t slot);
/* or this peer. */
void catchup_from(struct replica *r, uint16_t from, uint64_t slot);
/* There is a way to that peer now: it is asked, if nothing has come of the last question yet. */
void catchup_reaches(struct replica *r, uint16_t node);
void catchup_on_message(struct replica *r, uint16_t from, const struct message *message,
                        struct blob *payload);
/* The log is durable up to here. */
void catchup_on_durable(struct replica *r, uint64_t lsn);
/* Once a turn of the loop. */
void catchup_turn(struct replica *r);
void catchup_tick(struct replica *r, uint64_t now);
uint64_t catchup_wake(const struct replica *r);
void catchup_release(struct replica *r);
/* The state is that of this snapshot now. */
void catchup_adopt(struct replica *r, const struct snapshot_info *info);
bool catchup_fetches(const struct replica *r);
/* Did somebody ask for a piece of a snapshot a moment ago? */
bool catchup_sends_snapshot(const struct replica *r);
/* Is a snapshot of another member coming in? */
bool catchup_receives(const struct replica *r);

#endif
