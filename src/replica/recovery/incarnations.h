/* What members remember of each other's incarnations. A member cannot tell by itself that its disk
 * was rolled back, but a peer that has seen a later incarnation or a longer log can. The functions
 * are pure, so the model checker calls them too.
 *
 * Invariant: each peer holds, as this member's last voting incarnation, the one that it last
 * reported or the one that was last offered to it. Both are durable here before the offer is sent,
 * and stay listed however often the member restarts. */
#ifndef SYNOD_REPLICA_RECOVERY_INCARNATIONS_H
#define SYNOD_REPLICA_RECOVERY_INCARNATIONS_H

#include "replica/message.h"
#include "replica/recovery/vote.h"

#define INCARNATIONS_MAX (MEMBERS_MAX + 8)

struct incarnation {
    uint64_t number;
    uint64_t records; /* in the log when it ended; UINT64_MAX: it is still running */
};

/* This member's own that a peer may hold, oldest first. The last is the current one. */
struct incarnations {
    uint32_t count;
    struct incarnation of[INCARNATIONS_MAX];
};

/* What this member has recorded about a peer. */
struct peer_record {
    uint64_t incarnation; /* the peer's newest known incarnation; 0: none */
    uint64_t voted;       /* its last incarnation that may have voted */
    uint64_t log;         /* how far its log was durable in that incarnation, by its own report */
    uint64_t holds;   /* this member's last voting incarnation according to the peer; 0: unknown */
    uint64_t offered; /* the last incarnation that may ask the peer to record it instead */
    uint64_t lsn;     /* of the record that holds all this; 0: it was read at startup */
    uint16_t cluster_version; /* the newest cluster version that it supports; 0: unknown */
};

struct peer_records {
    struct peer_record *of; /* by index in the configuration */
    member_set peers;
};

/* NULL if it is not listed. */
const struct incarnation *incarnations_find(const struct incarnations *list, uint64_t number);
/* Adds the current one. `named` is the one to which the log has given the vote, or 0. */
void incarnations_begin(struct incarnations *list, struct peer_records met, struct vote vote,
                        uint64_t number, uint64_t named);
/* Drops those with a lower number. */
void incarnations_drop_before(struct incarnations *list, uint64_t number);
/* A witness remembers that incarnation `voted` had a vote and `log` records. Is that more than
 * this member remembers, whose log has `records` now? */
bool incarnations_lack(const struct incarnations *list, struct vote vote, uint64_t records,
                       uint64_t voted, uint64_t log);
/* What a peer's handshake proves about this member. */
struct evidence incarnations_witness(const struct incarnations *list, struct vote vote,
                                     uint64_t records, const struct peer_record *peer,
                                     const struct message *handshake);
/* The peer has reported what it holds, so the current incarnation may be offered to it. */
void incarnations_note_held(struct incarnations *list, struct peer_records met, uint32_t index,
                            const struct message *handshake);
/* For a handshake: the incarnation that the current one continues. Without records, it is no offer.
 */
struct incarnation incarnations_offer(const struct incarnations *list,
                                      const struct peer_record *peer);

/* Takes a handshake. True if the record has changed. */
bool peer_record_update(struct peer_record *peer, const struct message *handshake);
/* Takes the log length of any message. False if it is below the recorded one: the message is then
 * an old one, or its sender was reverted, and it must not count as a vote or a report. */
bool peer_record_note_log(struct peer_record *peer, const struct message *message);
/* Takes the incarnation to which the log has given the peer's vote; 0 for an initial vote. */
void peer_record_note_grant(struct peer_record *peer, uint64_t named);
/* May messages from this incarnation be processed, once the record is durable? */
bool peer_record_trusts(const struct peer_record *peer, uint64_t incarnation);
/* Keeps the report in a handshake, if it is about both members' current incarnations. */
void report_keep(struct handshake *report, const struct peer_record *peer, uint64_t own,
                 const struct message *handshake);

#endif
