/* Zab (Junqueira, Reed and Serafini 2011), inside: its messages, its state, and what its files
 * offer each other. src/consensus/zab/README.md tells the story; steps such as f.1.2 are those of
 * the paper.
 *
 * A zxid is the pair (epoch in which a transaction was proposed, slot), ordered in that way.
 *
 * Invariant: the initial history of an epoch holds every transaction that is ever committed in an
 * earlier one. */
#ifndef SYNOD_CONSENSUS_ZAB_H
#define SYNOD_CONSENSUS_ZAB_H

#include "consensus/shared/local.h"
#include "consensus/shared/read_index.h"
#include "consensus/shared/term_log.h"

enum zab_kind {
    ZAB_PING = 1, /* everybody to everybody; a leader's has the last zxid that it sent */
    /* Discovery. */
    ZAB_LOOKING,  /* would you follow me? current and zxid: how recent my history is */
    ZAB_CEPOCH,   /* I would; the head has my acceptedEpoch */
    ZAB_NEWEPOCH, /* follow nobody below this epoch */
    ZAB_ACKEPOCH, /* I will not; current and zxid. Again whenever I need to be synchronised */
    ZAB_PULL,     /* your history is the most recent: send it from this slot on */
    ZAB_HISTORY,  /* zxid, entry: a transaction of it */
    /* Synchronisation. */
    ZAB_SNAP,      /* up to slot all is committed, and not in my memory: fetch it */
    ZAB_DIFF,      /* zxid, entry: a transaction of the initial history, */
    ZAB_NEWLEADER, /* which has all been sent with this zxid */
    /* Broadcast. */
    ZAB_PROPOSE, /* zxid, entry */
    ZAB_ACK,     /* my currentEpoch is yours, and your history is on my disk up to slot */
    ZAB_COMMIT,  /* nothing but the head's delivered_upto */
    ZAB_TRANSFER_NOW,
    ZAB_READ, /* and the following: enum read_word */
    ZAB_KINDS = ZAB_READ + READ_INDEX_OK + 1,
};

enum {
    ZAB_FLAG_LEADING = 1,   /* on all that the leader of the epoch says */
    ZAB_FLAG_HEARS_YOU = 2, /* PING: your messages reach me, and I have a vote */
    ZAB_FLAG_ANSWER = 4,    /* PING: I miss an ACK. HISTORY: ask for the next page */
    ZAB_FLAG_JUMP = 8,      /* record HARD: the history begins anew behind its slot */
    ZAB_FLAG_TRUNC = 16,    /* record HARD: the history ends at its slot */
};

/* The head of a message, and of a record. */
struct zab_head {
    uint8_t kind;
    uint8_t flags;
    uint64_t epoch; /* the writer's acceptedEpoch; record ENTRY: that of the zxid */
    uint64_t delivered_upto;
    uint64_t current;    /* its currentEpoch */
    uint64_t slot;       /* of a zxid, */
    uint64_t slot_epoch; /* and its epoch */
    uint64_t prev_epoch; /* of the zxid before it */
    uint64_t session;    /* see zab_follower; LOOKING, CEPOCH: the number of the attempt */
    uint64_t stamp, echo;
    struct read_index_message read;
};

extern const struct head_format zab_messages, zab_records;

/* How recent a history is, as an ACKEPOCH tells it. */
struct zab_summary {
    uint64_t current, last_epoch, last;
    uint64_t delivered_upto;
};

/* The paper's channels keep the order, and a follower whose connection breaks is synchronised anew.
 * A session stands for such a connection: it breaks when the follower notices a gap. */
struct zab_follower {
    struct zab_summary summary;
    uint64_t session;   /* 0: none, so nothing is sent */
    uint64_t sessions;  /* so far */
    uint64_t sent_upto; /* in this one */
    uint64_t began_at;  /* its first slot; 0 after the next heartbeat */
    bool told;          /* NEWLEADER was sent in it */
};

/* The phases of the election are Zab's: a CANDIDATE discovers, who is TAKING_OVER synchronises, and
 * who is LEADING broadcasts. */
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
    uint16_t promised_to;         /* whose NEWEPOCH it was, if it came in this life */
    uint64_t fetch_upto;          /* so far it has to deliver before it can go on */

    member_set answered;     /* by phase: who sent CEPOCH, ACKEPOCH, or ACK */
    uint16_t source;         /* discovery: whose history is pulled, */
    uint64_t pulled_upto;    /* and how far it is here */
    uint64_t initial_upto;   /* the initial history ends here, */
    struct lsn initial_lsn;  /* as this record says */
    uint64_t announced_upto; /* delivered_upto in the last message to all */
    uint64_t acked[MEMBERS_MAX];
    struct zab_follower followers[MEMBERS_MAX];
    struct window_cell cells[];
};

/* A message that came. */
struct zab_message {
    struct peer *from;
    struct zab_head head;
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
/* The caller gives kind, flags, slot and session; the rest is filled in from the state. What claims
 * something about the disk waits for it. */
void zab_send(const struct zab *z, uint16_t to, struct zab_head head, struct effects *fx);

/* history.c */
/* Writes both epochs. */
struct lsn zab_persist(struct zab *z, uint8_t flags, struct effects *fx);
/* Raises acceptedEpoch, if that is lower; then this member leads and follows no more. */
void zab_accept_epoch(struct zab *z, uint64_t epoch, struct effects *fx);
/* The history up to `upto` is accepted in this epoch, and what is not committed behind it goes. */
struct lsn zab_accept_history(struct zab *z, uint64_t upto, struct effects *fx);
/* Writes a transaction in place of all from its slot on. False if it has no place yet. */
bool zab_write(struct zab *z, uint64_t slot, uint64_t epoch, struct blob *entry,
               struct effects *fx);
/* The transaction of a message that continues the history. True if it is here afterwards. */
bool zab_take(struct zab *z, const struct zab_message *m, struct effects *fx);
void zab_on_record(void *engine, const struct input *input, struct effects *fx);
void zab_on_chosen(void *engine, const struct input *input, struct effects *fx);
void zab_on_snapshot(void *engine, const struct input *input, struct effects *fx);

/* discovery.c */
/* Neither leads, stands nor follows any more. Who led or stood waits before it tries again. */
void zab_step_down(struct zab *z);
/* Stands for leader. `unasked`: without asking who would follow. */
void zab_campaign(struct zab *z, bool unasked, struct effects *fx);
/* Sends the question of its phase to all, also again. */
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
/* A message of a leader. False if this member does not follow it. */
bool zab_on_leader(struct zab *z, const struct zab_message *m, struct effects *fx);
void zab_pump_fetch(struct zab *z, struct effects *fx);

static inline struct zab_summary zab_summary_of(const struct zab_head *head)
{
    return (struct zab_summary){head->current, head->slot_epoch, head->slot, head->delivered_upto};
}

#endif
