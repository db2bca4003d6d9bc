/* Messages between members: encode and decode, nothing else. What an engine says to its peers
 * travels opaquely inside ENGINE; the others are the hosts': forwarding, catching up, leases. The
 * head is described here; a payload (an entry, a chunk) travels beside it. Format:
 * doc/formats/message.md.
 *
 * Decoding trusts nothing: a peer's bytes may be damaged, or from another version. */
#ifndef SYNOD_REPLICA_MESSAGE_H
#define SYNOD_REPLICA_MESSAGE_H

#include "base/base.h"

enum message_kind {
    MESSAGE_ENGINE = 1,         /* inner: the engine's head; payload: its entry */
    MESSAGE_FORWARD = 2,        /* payload: a batch for the leader to propose */
    MESSAGE_FETCH = 3,          /* id, slot: please send chosen entries from here on */
    MESSAGE_LOG = 4,            /* id, slot, inner: the head of its record; payload: the entry
                                 * chosen there */
    MESSAGE_LOG_END = 5,        /* id, slot: the answer ends before this slot; more: ask again */
    MESSAGE_NOTHING = 6,        /* id: cannot help */
    MESSAGE_SNAPSHOT = 7,       /* id, slot, size: the log begins later; take this snapshot */
    MESSAGE_SNAPSHOT_READ = 8,  /* id, slot, offset */
    MESSAGE_SNAPSHOT_CHUNK = 9, /* id, slot, offset; payload: bytes of the file */
    MESSAGE_LEASE_ASK = 10,     /* inner: a question to the lessor */
    MESSAGE_LEASE_TELL = 11,    /* inner: its answer */
    /* Who its sender is and what it knows of the receiver: ask, standing, behind, disk, previous,
     * records, recall, met, voted, met_log, round, node, slot, level; inner: the disks that the
     * cluster began with, if it knows them. */
    MESSAGE_GREET = 12,
    MESSAGE_FULL = 13,     /* its sender's disk is full: for some seconds it takes no entries */
    MESSAGE_FOUNDING = 14, /* inner: a head of Paxos at the first start; payload: a charter */
    MESSAGE_REPORT = 15,   /* id: its sender's clock; echo, wall_ms; inner: how its sender is.
                            * Or no inner, and a payload: a health probe */
    MESSAGE_KIND_LAST = MESSAGE_REPORT,
};

struct message {
    enum message_kind kind;
    uint32_t era;   /* on every message: the one that the sender is in, */
    uint64_t start; /* which start of it this is, */
    uint64_t log;   /* and a record up to which its log is durable */
    uint64_t id;
    uint64_t slot;
    uint64_t offset;
    uint64_t size;
    uint64_t echo; /* the last `id` that the receiver sent, plus the time since it came */
    uint64_t wall_ms;
    bool more;
    bool ask;             /* for an answer of the same kind */
    uint8_t voter_status; /* the replica's, */
    bool behind;          /* but it still lacks entries from before its recovery */
    uint64_t disk;        /* number of the sender's data directory */
    uint64_t previous;    /* its last start with a vote that the receiver holds, and the records */
    uint64_t records;     /* that its log had in the end: so it continues that one */
    bool recall;          /* the sender is about to vote again, in this incarnation */
    uint64_t met;   /* the last start of the receiver that it has met; 0: none. The last in which */
    uint64_t voted; /* the receiver may have had a vote, and how far its log was durable then, as */
    uint64_t met_log; /* it said itself */
    uint64_t round;   /* the highest ballot that the sender promised */
    uint16_t node;
    uint16_t cluster_version; /* the newest that the sender knows (quorum/quorum.h) */
    struct bytes inner;
};

/* Of every head, without what is in `inner`. */
#define MESSAGE_HEAD_MAX 112

/* Writes the head, which has to fit. */
struct bytes message_encode(const struct message *message, uint8_t *room, size_t size);
/* `inner` borrows from the head. INVALID or UNSUPPORTED (a kind that is not known). */
enum status message_decode(struct bytes head, struct message *ret_message) MUST_CHECK;

#endif
