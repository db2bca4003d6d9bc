/* Zab (Junqueira, Reed and Serafini 2011): the messages, state and functions that its files share.
 * README.md explains the algorithm. Step numbers such as f.1.2 refer to the paper.
 *
 * A zxid is the pair (epoch in which a transaction was proposed, slot), compared in that order. A
 * member's log is its "history". A "pump" function runs at the end of every step and does whatever
 * work has become possible.
 *
 * Invariant: the initial history of an epoch holds every transaction that is ever committed in an
 * earlier one. */
#ifndef SYNOD_CONSENSUS_ZAB_H
#define SYNOD_CONSENSUS_ZAB_H

#include "consensus/shared/local.h"
#include "consensus/shared/read_index.h"
#include "consensus/shared/term_log.h"

enum zab_kind {
    ZAB_PING = 1, /* heartbeat, all to all; a leader's has the last zxid that it sent */
    /* Discovery. */
    ZAB_LOOKING,  /* pre-vote; current, zxid: how recent the sender's history is */
    ZAB_CEPOCH,   /* pre-vote granted; carries the sender's acceptedEpoch */
    ZAB_NEWEPOCH, /* promise to follow no leader below this epoch */
    ZAB_ACKEPOCH, /* promised; current, zxid. Also requests a new synchronisation */
    ZAB_PULL,     /* your history is the most recent: send it from this slot on */
    ZAB_HISTORY,  /* zxid, entry: a transaction of the pulled history */
    /* Synchronisation. */
    ZAB_SNAP,      /* up to slot all is committed, and not in my memory: fetch it */
    ZAB_DIFF,      /* zxid, entry: a transaction of the initial history */
    ZAB_NEWLEADER, /* zxid: the end of the initial history, which has all been sent */
    /* Broadcast. */
    ZAB_PROPOSE, /* zxid, entry */
    ZAB_ACK,     /* my currentEpoch is yours, and your history is on my disk up to slot */
    ZAB_COMMIT,  /* carries only delivered_upto */
    ZAB_TRANSFER_NOW,
    ZAB_READ, /* the first of the read messages (read_index.h) */
    ZAB_KINDS = ZAB_READ + READ_INDEX_OK + 1,
};

enum {
    ZAB_FLAG_LEADING = 1,   /* on every message from the epoch's leader */
    ZAB_FLAG_HEARS_YOU = 2, /* PING, READ_INDEX: your messages reach me, and I have a vote */
    ZAB_FLAG_ANSWER = 4,    /* PING: send an ACK. HISTORY: request the next page */
    ZAB_FLAG_JUMP = 8,      /* record HARD: the history restarts after its slot */
    ZAB_FLAG_TRUNC = 16,    /* record HARD: the history ends at its slot */
};

/* The header of a message or record. */
struct zab_header {
    uint8_t kind;
    uint8_t flags;
    uint64_t epoch; /* the writer's acceptedEpoch; record ENTRY: that of the zxid */
    uint64_t delivered_upto;
    uint64_t current;    /* its currentEpoch */
    uint64_t slot;       /* the slot of a zxid */
    uint64_t slot_epoch; /* the epoch of that zxid */
    uint64_t prev_epoch; /* of the zxid before it */
    uint64_t session;    /* see zab_follower; LOOKING, CEPOCH: the number of the attempt */
    uint64_t stamp, echo;
    struct read_index_message read;
};

extern const struct header_format zab_messages, zab_records;

/* How recent a history is, as an ACKEPOCH tells it. */
struct zab_summary {
    uint64_t current, last_epoch, last;
    uint64_t delivered_upto;
};

/* The leader's view of a follower. The paper assumes FIFO channels, and resynchronises a follower
 * whose connection breaks. A session models such a connection: it ends when the follower notices a
 * gap. */
struct zab_follower {
    struct zab_summary summary;
    uint64_t session;   /* 0: none, so nothing is sent */
    uint64_t sessions;  /* the number of sessions so far */
    uint64_t sent_upto; /* the last slot sent in this session */
    uint64_t began_at;  /* its first slot; 0 after the next heartbeat */
    bool told;          /* NEWLEADER was sent in it */
};

/* The election phases map to Zab's: PHASE_CANDIDATE is discovery, PHASE_TAKING_OVER is
 * synchronisation, and PHASE_LEADING is broadcast. */
struct zab {
    struct local my;
    struct election election;
    struct read_index reads;
    struct missing missing;
    struct window log;
    struct term_log history; /* over that window */

    /* Hard state: never changed without a record. */
    uint64_t accepted_epoch; /* f.p: of the last NEWEPOCH acknowledged */
    uint64_t current_epoch;  /* f.a: of the last NEWLEADER acknowledged */

    uint64_t epochs[MEMBERS_MAX]; /* the acceptedEpoch of the others, as last heard */
    uint16_t promised_to; /* the sender of that NEWEPOCH, if it arrived since the last restart */
    uint64_t fetch_upto;  /* it must deliver up to here before it can continue */

    member_set answered;   /* the senders of CEPOCH, ACKEPOCH or ACK, by phase */
    uint16_t source;       /* discovery: the member whose history is pulled */
    uint64_t pulled_upto;  /* how much of that history has arrived */
    uint64_t served_epoch; /* in which a candidate last pulled from this member */
    uint64_t served_upto;  /* the last slot that it was sent */
    struct resend_wait page_wait;
    uint64_t initial_upto;   /* the last slot of the initial history */
    struct lsn initial_lsn;  /* the record that accepted it */
    uint64_t announced_upto; /* delivered_upto in the last message to all */
    uint64_t acked[MEMBERS_MAX];
    struct zab_follower followers[MEMBERS_MAX];
    struct window_cell cells[];
};

/* A received message. */
struct zab_message {
    struct peer *from;
    struct zab_header header;
    struct blob *entry;
};

static inline bool zab_leads(const struct zab *z)
{
    return z->election.phase >= PHASE_TAKING_OVER;
}

static inline bool zab_established(const struct zab *z)
{
    return z->election.phase == PHASE_LEADING;
}

/* message.c */
/* The caller sets kind, flags, slot and session; the rest is filled in from the state. A message
 * that reports durable state waits for the disk. */
void zab_send(const struct zab *z, uint16_t to, struct zab_header header, struct effects *fx);

/* history.c */
/* Writes both epochs. */
struct lsn zab_persist(struct zab *z, uint8_t flags, struct effects *fx);
/* Raises acceptedEpoch if it is lower. The member then stops leading or following. */
void zab_accept_epoch(struct zab *z, uint64_t epoch, struct effects *fx);
/* Accepts the history up to `upto` in this epoch, and truncates uncommitted transactions after
 * it. */
struct lsn zab_accept_history(struct zab *z, uint64_t upto, struct effects *fx);
/* Writes a transaction, replacing everything from its slot on. False if it does not fit yet. */
bool zab_write(struct zab *z, uint64_t slot, uint64_t epoch, struct blob *entry,
               struct effects *fx);
/* Stores the transaction of a message that continues the history. True if the history then holds
 * it. */
bool zab_take(struct zab *z, const struct zab_message *m, struct effects *fx);
void zab_on_record(void *engine, const struct input *input, struct effects *fx);
void zab_on_chosen(void *engine, const struct input *input, struct effects *fx);
void zab_on_snapshot(void *engine, const struct input *input, struct effects *fx);

/* discovery.c */
/* Stops leading, campaigning or following. A former leader or candidate backs off. */
void zab_step_down(struct zab *z);
/* Campaigns for leadership. `unasked` skips the pre-vote. */
void zab_campaign(struct zab *z, bool unasked, struct effects *fx);
/* Sends, or resends, the current phase's request to all peers. */
void zab_ask(struct zab *z, struct effects *fx);
void zab_on_discovery(struct zab *z, const struct zab_message *m, struct effects *fx);
/* Does the candidate still need anything from that member? */
bool zab_awaits(const struct zab *z, uint16_t node);
void zab_pump_discovery(struct zab *z, struct effects *fx);

/* leader.c */
/* Discovery is over, and the history up to `upto` is the initial one. */
void zab_lead(struct zab *z, uint64_t upto, struct effects *fx);
void zab_ping(const struct zab *z, const struct peer *peer, struct effects *fx);
void zab_on_follower(struct zab *z, const struct zab_message *m);
uint32_t zab_capacity(const void *engine);
void zab_on_propose(void *engine, const struct input *input, struct effects *fx);
void zab_leader_tick(struct zab *z);
void zab_pump_leader(struct zab *z, struct effects *fx);

/* follower.c */
/* Handles a leader's message. False if this member does not follow that leader. */
bool zab_on_leader(struct zab *z, const struct zab_message *m, struct effects *fx);
void zab_pump_fetch(struct zab *z, struct effects *fx);

static inline struct zab_summary zab_summary_of(const struct zab_header *header)
{
    return (struct zab_summary){header->current, header->slot_epoch, header->slot,
                                header->delivered_upto};
}

#endif
