/* What source.c shares with feed.c: its state, and the rules for what may be served. The simulator
 * inspects the feeds. */
#ifndef SYNOD_REPLICA_CATCHUP_SOURCE_H
#define SYNOD_REPLICA_CATCHUP_SOURCE_H

#include "replica/catchup/catchup.h"
#include "replica/feed.h"

#define SERVE_BYTES_MAX (1024u * 1024)

/* Keeps the log after `slot` for a peer or a feed, and with `file` the snapshot of that slot. */
struct pin {
    uint64_t slot;
    uint64_t until; /* 0: there is no pin */
    bool file;
};

struct feed {
    struct replica *replica;
    void *owner;
    feed_done_fn done; /* NULL: it is closed */
    struct pin pin;
    bool base;         /* the request is replica_feed_base */
    bool reading;      /* the disk has `log` or `file` */
    uint64_t slot;     /* of the request */
    uint64_t deadline; /* of the request */
    struct journal_read log;
    struct snapshot_read file;
    struct snapshot_info snapshot; /* being sent; slot 0: none yet */
    uint64_t offset;               /* the bytes before it were verified and sent */
    struct snapshot_check check;
};

struct source {
    struct serve *serves; /* MEMBERS_MAX, one for each member that has asked */
    uint64_t log_from;    /* the first slot that may be served from the log */
    uint64_t log_upto;    /* the last one */
    uint64_t settle_slot; /* becomes log_upto once settle_lsn is durable */
    uint64_t settle_lsn;
    uint64_t warn_ns;
    bool sent;      /* a transfer of the newest snapshot has begun */
    bool verifying; /* the newest snapshot */
    bool damaged;   /* it failed its checks, and is not served */
    struct feed feeds[FEEDS_MAX];
    uint32_t feeds_waiting;  /* a bit for each feed with a request that has no read yet */
    bool feeds_asked;        /* a request has come since the last tick began */
    uint64_t feed_pin_bytes; /* PIN_LOG_BYTES, unless the simulator lowers it */
};

enum servable {
    SERVABLE_NOW,
    SERVABLE_LATER, /* the slot is not applied, or not durable yet */
    SERVABLE_NEVER, /* it was trimmed, or an installed snapshot covers it */
};

/* May this slot, which is not 0, be read from the log? If so, all up to log_upto may. */
enum servable source_servable(struct replica *r, uint64_t slot);
/* After a restart, only the alarm shows that this member has diverged. */
bool source_suspect(const struct replica *r);
/* A read of the snapshot of this slot has failed. If that is the newest, it is replaced. */
void source_on_unreadable(struct replica *r, uint64_t slot, enum status status);

#endif
