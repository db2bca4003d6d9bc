/* The state on the disk: fetching it, writing it down, and having room for it. */
#ifndef SYNOD_REPLICA_STORAGE_H
#define SYNOD_REPLICA_STORAGE_H

#include "journal/journal.h"
#include "replica/message.h"
#include "replica/replica.h"

/* --- catchup.c: fetching the entries that this member missed ---------------------------------- */

#define CATCHUP_TIMEOUT_NS SECOND /* without progress */

struct fetch {
    uint16_t from; /* NODE_NONE: nothing is being fetched */
    uint64_t id;
    uint64_t first;      /* the slot that was asked for last */
    uint64_t slot;       /* the next one wanted */
    uint64_t deadline;   /* give up and let the engine ask again */
    uint64_t link_bytes; /* received from the source when the deadline first passed */
};

struct catchup {
    struct fetch fetch;
    uint64_t id_last;
    uint64_t retry_ns; /* nothing is fetched before: the last snapshot was of no use */
    bool failed;       /* the last question got no answer, or a snapshot that is damaged */
    uint16_t in_vain;  /* who was asked last, if nothing came of it */
    uint16_t
        pinned_at; /* the source of the installed snapshot, while it has more entries to send */
};

/* Asks for chosen entries from that slot on: whoever the engine hears of that has them, */
void catchup_start(struct replica *r, uint64_t slot);
/* or this peer. */
void catchup_from(struct replica *r, uint16_t from, uint64_t slot);
/* There is a way to that peer now: it is asked, if nothing has come of the last question yet. */
void catchup_reaches(struct replica *r, uint16_t node);
void catchup_on_message(struct replica *r, uint16_t from, const struct message *message,
                        struct blob *payload);
void catchup_tick(struct replica *r, uint64_t now);
uint64_t catchup_wake(const struct replica *r);
void catchup_release(struct replica *r);
/* The state is that of this snapshot now. */
void catchup_adopt(struct replica *r, const struct snapshot_info *info);
bool catchup_fetches(const struct replica *r);
/* An id for a request; each is higher than the last. */
uint64_t catchup_next_id(struct replica *r);
/* A snapshot from this source is being installed; NODE_NONE: a download was unusable. */
void catchup_on_download(struct replica *r, uint16_t source);

/* --- download.c: receiving another member's snapshot ------------------------------------------ */

/* A state that is being read from a snapshot. */
struct load {
    struct replica *replica;
    struct machine *machine;
    struct machine_loader *loader;
};

struct download {
    struct snapshot_receiver *receiver; /* NULL: there is no download */
    uint64_t slot;
    uint64_t size;
    uint32_t checksum; /* from the footer, once `identified` */
    uint16_t from;
    bool identified;
    bool waiting;       /* for the local disk, with no chunk in flight */
    uint64_t id;        /* of the requests for chunks; probes have higher ids */
    uint64_t probe_id;  /* the first probe after the last request for a chunk; 0: none */
    uint64_t requested; /* bytes before this offset were requested */
    uint64_t began_ns;
    uint64_t deadline;    /* of the next probe */
    uint64_t grace_until; /* another source may take over then; 0: none has answered */
    uint64_t round_trip_ns;
    uint64_t period_end;    /* of the period in which throughput is measured */
    uint64_t period_offset; /* bytes written when it began */
    uint64_t period_chunks; /* written in the period before */
    uint8_t timeouts;       /* in a row */
    uint8_t given_up;       /* sources, since the last complete download */
    bool installing;        /* everything has arrived and is being read into `load` */
    struct load load;
};

void download_begin(struct replica *r, uint16_t from, uint64_t slot, uint64_t size);
/* SNAPSHOT_CHUNK or NOTHING. */
void download_on_answer(struct replica *r, uint16_t from, const struct message *message,
                        struct blob *payload);
/* True while a download runs and there is no reason to ask another member. */
bool download_blocks_fetch(const struct replica *r);
/* A member has answered a fetch. True if there is no download, or a stalled one was given up. */
bool download_yields(struct replica *r);
void download_tick(struct replica *r, uint64_t now);
uint64_t download_wake(const struct replica *r);
/* Has no effect once the installation has begun. */
void download_cancel(struct replica *r);
/* Once a turn of the loop. */
void catchup_turn(struct replica *r);
/* Is a snapshot of another member coming in? */
bool catchup_receives(const struct replica *r);

/* --- source.c: serving members that catch up -------------------------------------------------- */

#define CHUNK_REQUESTS_MAX 40 /* queued for one peer: its largest window, and some probes */

struct chunk_request {
    uint64_t id;
    uint64_t slot;
    uint64_t offset;
};

/* Keeps the log after `slot` for a peer, and with `file` the snapshot of that slot. */
struct pin {
    uint64_t slot;
    uint64_t until; /* 0: there is no pin */
    bool file;
};

/* What is being read for one peer. */
struct serve {
    struct replica *replica;
    uint16_t node;
    bool log_busy;
    uint64_t id;        /* of its last FETCH */
    uint64_t log_first; /* what was asked for, */
    int64_t log_left;   /* and what may still be sent for it, in bytes */
    struct journal_read log;
    struct pin pin;
    struct chunk_request chunks[CHUNK_REQUESTS_MAX]; /* a ring; the first is being read */
    uint32_t chunks_first;
    uint32_t chunks_count;
    struct snapshot_read chunk;
};

struct source {
    struct serve serves[MEMBERS_MAX]; /* one for each member that has asked */
    uint64_t log_from;                /* entries of the log are handed out from this slot on, */
    uint64_t log_upto;                /* and up to this one: what was applied there is durable */
    uint64_t settle_slot;             /* the next such slot, */
    uint64_t settle_lsn;              /* once this record is durable */
    uint64_t complain_ns;
    bool verifying; /* the newest snapshot */
    bool damaged;   /* it failed its checks, and is not served */
};

/* FETCH or SNAPSHOT_READ. */
void source_on_request(struct replica *r, uint16_t from, const struct message *message);
uint32_t source_chunk_size(const struct replica *r);
/* The state is that of the snapshot of this slot now. */
void source_adopt(struct replica *r, uint64_t slot);
/* A snapshot was published. Removes all but the newest `keep` and those that are pinned. */
void source_on_published(struct replica *r, uint32_t keep);
/* Ends all pins if the log has grown too large or the disk is full. */
void source_limit_pins(struct replica *r, const struct journal_stats *log);
/* The log may be trimmed up to this slot. */
uint64_t source_trim_slot(const struct replica *r);
/* The log is durable up to here. */
void catchup_on_durable(struct replica *r, uint64_t lsn);
/* True if a snapshot file is pinned for a peer. */
bool catchup_sends_snapshot(const struct replica *r);

/* --- snapshots.c: taking snapshots of the own state ------------------------------------------- */

struct snapshots {
    struct snapshot_info begun; /* that is being written; slot 0: none */
    uint64_t bytes_since;       /* of entries applied since */
    uint64_t bytes_before;      /* of entries between the newest published one and `begun` */
    uint64_t older_slot;        /* of the one before the newest, until it is removed; 0: none */
    bool demanded;              /* whatever the log has grown */
    bool postponed;             /* the last one was cancelled in favour of a compaction */
    struct machine_saver *saver;
    struct snapshot_writer *writer; /* NULL: none is being written */
    uint64_t begun_ns;
    uint64_t pace;        /* bytes that it writes each millisecond, at least */
    uint64_t lead;        /* bytes that it writes for each byte of new entries, at least */
    uint64_t written;     /* bytes of it that were made */
    bool held;            /* it waits until the next slice is due */
    bool hurry;           /* somebody waits for it to end */
    uint64_t retry_ns;    /* after a failure: not again before */
    uint64_t restate_lsn; /* once durable, the log before the snapshot may go */
    uint64_t pinned_lsn;  /* restate_lsn of a trim that a pin held back; 0: none */
};

/* As soon as possible: what the log held of applied slots is lost. */
void snapshots_demand(struct replica *r);
/* The newest snapshot is unreadable: writes a new one, if necessary of the same slot. */
void snapshots_replace(struct replica *r);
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
/* Cancels the one that is being written, so that a compaction can run; it starts again after that.
 * Does nothing if the snapshot is urgent, which a restarted one is. */
void snapshots_postpone(struct replica *r);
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
/* The `ceiling` of a capped command. It is above the size at which bulk commands are refused, so
 * that a full service can still make room, and below the size at which writes of keys are. */
uint64_t space_ceiling(const struct replica *r, unsigned keyspace);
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
/* Bytes of the store and the keyspaces, including what a compaction is still to free. */
uint64_t space_used(const struct replica *r);
/* By how many bytes they may grow before a compaction cancels what blocks it. */
uint64_t space_headroom(const struct replica *r);
/* The store is nearly full, and a compaction is still to give some of it back. */
bool space_scarce(const struct replica *r);

#endif
