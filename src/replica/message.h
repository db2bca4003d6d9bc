/* Encodes and decodes the messages between members. An engine's messages travel opaquely inside
 * MESSAGE_ENGINE. The other kinds belong to the replica: forwarding, catch-up, leases,
 * handshakes and monitoring. A message is a header, described here, and an optional payload such
 * as a log entry. Format: doc/formats/message.md.
 *
 * The decoder validates everything, because a peer's bytes may be damaged or from another
 * release. */
#ifndef SYNOD_REPLICA_MESSAGE_H
#define SYNOD_REPLICA_MESSAGE_H

#include "base/base.h"

enum message_kind {
    MESSAGE_ENGINE = 1,         /* inner: the engine's header; payload: its entry */
    MESSAGE_FORWARD = 2,        /* payload: a batch for the leader to propose */
    MESSAGE_FETCH = 3,          /* id, slot: requests the chosen entries from this slot on */
    MESSAGE_LOG = 4,            /* id, slot, inner: the record's header; payload: the entry */
    MESSAGE_LOG_END = 5,        /* id, slot: the answer ends before this slot; more: ask again */
    MESSAGE_NOTHING = 6,        /* id: the source cannot serve that request */
    MESSAGE_SNAPSHOT = 7,       /* id, slot, size: offers a snapshot instead of trimmed log */
    MESSAGE_SNAPSHOT_READ = 8,  /* id, slot, offset */
    MESSAGE_SNAPSHOT_CHUNK = 9, /* id, slot, offset; payload: bytes of the file */
    MESSAGE_LEASE_ASK = 10,     /* inner: a question to the lessor, which times leases */
    MESSAGE_LEASE_REPLY = 11,   /* inner: its answer */
    /* The handshake: the sender's voter status, and what it has recorded about the receiver. It
     * uses `slot`, `ask` and all fields after that; inner: the disk IDs of the initial members, if
     * known; payload: a summary of the sender's history. */
    MESSAGE_HANDSHAKE = 12,
    MESSAGE_FULL = 13,      /* the sender's disk is full: it takes no entries for some seconds */
    MESSAGE_BOOTSTRAP = 14, /* inner: a header of the bootstrap's Paxos; payload: disk IDs */
    MESSAGE_REPORT = 15,    /* id: the sender's clock; echo, wall_ms; inner: the monitor's report.
                               Without inner, the payload is a health probe */
    MESSAGE_REMOVED = 16,   /* the receiver was removed, and the sender has applied a later entry */
    MESSAGE_KIND_LAST = MESSAGE_REMOVED,
};

struct message {
    enum message_kind kind;
    uint32_t era;         /* in every message: the sender's configuration, */
    uint64_t incarnation; /* its incarnation, */
    uint64_t log;         /* and an LSN up to which its log is durable */
    uint64_t id;
    uint64_t slot;
    uint64_t offset;
    uint64_t size;
    uint64_t echo; /* the last `id` that the receiver sent, plus the time since it came */
    uint64_t wall_ms;
    bool more;
    bool ask;             /* the receiver must reply with its own handshake */
    uint8_t voter_status; /* enum voter_status */
    bool behind;          /* intact, but peers must not rely on its log yet */
    uint64_t disk;        /* the disk ID of the sender's data directory */
    uint64_t previous;    /* the sender's last voting incarnation that the receiver knows, */
    uint64_t records;     /* and the length of its log when that incarnation ended */
    bool recovering;      /* the sender is about to vote again, in this incarnation */
    uint64_t met;         /* the receiver's newest incarnation that the sender knows; 0: none */
    uint64_t voted;       /* the receiver's last incarnation that may have voted, */
    uint64_t met_log;     /* and the durable LSN that this incarnation last reported */
    uint64_t round;       /* the highest ballot that the sender promised */
    uint16_t node;
    uint16_t cluster_version; /* the newest that the sender supports (quorum/quorum.h) */
    struct bytes inner;
};

/* The maximum size of a header, without `inner`. */
#define MESSAGE_HEADER_MAX 112

/* Encodes the header into the buffer, which must be large enough. */
struct bytes message_encode(const struct message *message, uint8_t *buffer, size_t size);
/* `inner` borrows from the header. Fails with INVALID, or with UNSUPPORTED for an unknown kind. */
enum status message_decode(struct bytes header, struct message *ret_message) MUST_CHECK;

#endif
