/* The state on the disk: fetching it, writing it down, and having room for it. */
#ifndef SYNOD_REPLICA_STORAGE_H
#define SYNOD_REPLICA_STORAGE_H

#include "journal/journal.h"
#include "replica/message.h"
#include "replica/replica.h"

/* --- catchup.c: fetching what this member missed; serving others ------------------------------ */

/* A state that is being read from a snapshot. */
struct load {
    struct replica *replica;
    struct machine *machine;
    struct machine_loader *loader;
};

struct fetch {
    uint16_t from; /* NODE_NONE: nothing is being fetched */
    uint64_t id;
    uint64_t first;    /* the slot that was asked for last */
    uint64_t slot;     /* the next one wanted */
    uint64_t deadline; /* give up and let the engine ask again */
    struct snapshot_receiver *receiver;
    uint64_t snapshot_slot;
    uint64_t snapshot_size;
    uint64_t snapshot_began_ns;
    uint64_t asked;  /* its bytes before here were asked for, */
    uint64_t ahead;  /* at most so many before those in front of them are here */
    bool retried;    /* asked again, and nothing came since */
    bool waiting;    /* for the own disk: the next chunk is not asked for yet */
    bool installing; /* all has come, and is read back into: */
    struct load load;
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
    uint64_t id_last;
    uint64_t retry_ns; /* nothing is fetched before: the last snapshot was of no use */
    bool failed;       /* the last question got no answer, or a snapshot that is damaged */
    uint16_t in_vain;  /* who was asked last, if nothing came of it */
    struct serve serves[MEMBERS_MAX]; /* one for each member that has asked */
    uint64_t log_from;                /* entries of the log are handed out from this slot on, */
    uint64_t log_upto;                /* and up to this one: what was applied there is durable */
    uint64_t settle_slot;             /* the next such slot, */
    uint64_t settle_lsn;              /* once this record is durable */
};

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

/* --- snapshots.c: taking snapshots of the own state ------------------------------------------- */

struct snapshots {
    struct snapshot_info begun; /* that is being written; slot 0: none */
    uint64_t bytes_since;       /* of entries applied since */
    bool demanded;              /* whatever the log has grown */
    struct machine_saver *saver;
    struct snapshot_writer *writer; /* NULL: none is being written */
    uint64_t begun_ns;
    uint64_t written;     /* bytes of it that were made */
    bool held;            /* it waits until the next slice is due */
    bool hurry;           /* somebody waits for it to end */
    uint64_t retry_ns;    /* after a failure: not again before */
    uint64_t restate_lsn; /* once durable, the log before the snapshot may go */
};

/* As soon as possible: what the log held of applied slots is lost. */
void snapshots_demand(struct replica *r);
void snapshots_consider(struct replica *r);
/* Once a turn: lets the one that is being written go on when its time has come. */
void snapshots_tick(struct replica *r);
uint64_t snapshots_wake(const struct replica *r);
void snapshots_on_durable(struct replica *r, uint64_t lsn);
/* Tells the engine of the newest snapshot. */
void snapshots_tell(struct replica *r);
/* The owner of these two is a struct load, which may be begun again. */
void snapshots_load_begin(void *owner, uint64_t slot);
enum status snapshots_load_piece(void *owner, struct bytes piece);
/* At boot: reads the newest whole snapshot, if there is one, into the member's machine. */
enum status snapshots_boot(struct replica *r, struct text *error);
void snapshots_on_applied(struct replica *r, size_t size);
/* Another one is to be received. False while the own one is being written; that hurries then. */
bool snapshots_give_way(struct replica *r);
void snapshots_cancel(struct replica *r);
/* One of another member is the state now. */
void snapshots_installed(struct replica *r, const struct snapshot_info *info);

/* --- space.c: is there room for a write, in memory and on the disk? --------------------------- */

#define BACKLOG_BYTES_MIN (UINT64_C(8) * 1024 * 1024) /* twice ENTRY_BYTES_USUAL */
#define BACKLOG_BYTES_MAX (UINT64_C(64) * 1024 * 1024)

struct space {
    struct request request; /* raises the alarm */
    uint64_t cost;          /* of the write that did not fit */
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
