/*
 * The world: disk, network, clock and randomness, as one const table of functions. It is the core's
 * only source of nondeterminism, so the core runs identically over the real world (real.h) and the
 * simulator. A world has one owner, normally the replica, which receives its events.
 *
 * All calls and callbacks happen on the core thread. The real world may run a disk job on another
 * thread, but completes it on this one.
 */
#ifndef SYNOD_WORLD_WORLD_H
#define SYNOD_WORLD_WORLD_H

#include "base/base.h"

struct world;

enum disk_op {
    DISK_CREATE, /* name, size: a new file of `size` written zeros, synced; -> file. The directory
                  * is not synced. Fails with EXISTS */
    DISK_OPEN,   /* name: an existing file for reading and writing; -> file, size */
    DISK_CLOSE,  /* file */
    DISK_READ, /* file, offset, into, size; -> moved (less than size only at the end of the file) */
    DISK_WRITE,          /* file, offset, parts; all or an error; then fdatasync if `sync` */
    DISK_SYNC,           /* file */
    DISK_RENAME,         /* name, to: replaces; then syncs the directory */
    DISK_REMOVE,         /* name; then syncs the directory */
    DISK_SYNC_DIRECTORY, /* name */
    DISK_MAKE_DIRECTORY, /* name, mode 0700; fine if it exists; syncs the parent */
    DISK_LIST, /* name: calls `listed` for each file of a directory, in name order (run only) */
};

#define DISK_PARTS_MAX 256
#define DISK_NAME_MAX 96
/* The alignment of direct I/O. */
#define DISK_PAGE 4096u

/* What distinguishes a file from a copy of it. */
struct file_origin {
    uint64_t inode;
    uint64_t birth_ns; /* 0: the file system does not record it */
};

/* One job for a disk. The memory belongs to the caller and stays untouched until `done`. Names are
 * relative to the data directory. */
struct disk_job {
    enum disk_op op;
    char name[DISK_NAME_MAX];
    char to[DISK_NAME_MAX];
    int file;
    uint64_t offset;
    uint64_t size;
    void *into;
    struct bytes *parts;
    uint32_t parts_count;
    bool sync;
    bool direct;   /* of a read: nothing writes to the file meanwhile, so it may go round the page
                    * cache; it does if offset and memory are multiples of DISK_PAGE */
    bool allocate; /* of a creation: allocating is enough, if the file system can. The file reads as
                    * zeros and its space is reserved, but a sync into it also writes metadata.
                    * Of a write: the file was created that way */
    void (*listed)(void *owner, const char *name);

    enum status status;        /* result */
    int error;                 /* the system's errno behind a failure, for the message; 0 if none */
    uint64_t moved;            /* bytes read or written */
    struct file_origin origin; /* of a file that was created or opened */
    uint64_t took_ns;          /* time that the job itself took */
    void (*done)(struct disk_job *job);
    void *owner;
    struct list link; /* private to the world */
};

/* Jobs of one queue run one after the other in order of submission; the two queues are independent,
 * so that a snapshot or a prepared segment never delays a sync of the log. */
enum disk_queue {
    DISK_QUEUE_LOG,
    DISK_QUEUE_BULK,
};

enum log_level {
    LOG_DEBUG,
    LOG_INFO,
    LOG_WARN,
    LOG_ERROR,
};

struct world_peer {
    uint16_t node;
    const char *url;   /* "http://host:port", as members publish it; the first of several */
    struct bytes name; /* for the log; empty: it has none yet */
};

/* Why the last attempt to reach a peer failed. */
enum link_trouble {
    LINK_FINE,
    LINK_CLOSED,      /* its host refuses or ends connections: no process is there */
    LINK_MUTE,        /* its host accepts connections, and nothing answers on them */
    LINK_UNREACHABLE, /* its host does not answer, or its name is unknown */
    LINK_TLS,         /* the handshake fails */
    LINK_REJECTED,    /* the server rejects this member as a peer */
};

/* Whose CA is not trusted, if that is why a TLS handshake fails. */
enum link_distrust {
    DISTRUST_NONE,
    DISTRUST_PEER_CA, /* by this member */
    DISTRUST_OWN_CA,  /* by the peer */
};

/* The state of the links with one peer, and their counters since it became one. */
struct world_link {
    bool up;
    bool sending;         /* messages of earlier iterations are still on this host */
    bool receiving;       /* a message has partly arrived */
    uint64_t incoming_ns; /* since when its connection to us is open; 0: it is not */
    uint64_t heard_ns;    /* when bytes last came from it, by `now`; 0: never */
    bool foreign;         /* the last attempt reached a member of another cluster */
    enum link_trouble trouble;
    enum link_distrust distrust; /* with LINK_TLS */
    const char *reason;          /* readable, unless LINK_FINE; valid for this iteration */
    uint64_t connects;           /* links established by us */
    uint64_t messages_sent;
    uint64_t messages_dropped; /* not connected, or the queue was full */
    uint64_t messages_received;
    uint64_t messages_damaged; /* what came was no frame, or failed its checksum */
    uint64_t bytes_sent;       /* handed to the system */
    uint64_t bytes_received;
    uint64_t bytes_queued; /* now */
};

struct world_ops {
    /* Nanoseconds since some fixed point, counting suspends (CLOCK_BOOTTIME); never goes back. */
    uint64_t (*now)(struct world *world);
    /* Milliseconds since 1970. For timestamps only; no timeout depends on it. */
    uint64_t (*wall_ms)(struct world *world);
    /* The maximum error of wall_ms; 0, or no function: unknown. */
    uint16_t (*wall_error_ms)(struct world *world);
    /* The CPU time that the calling thread has used. NULL in a world that does not count it. */
    uint64_t (*cpu_ns)(struct world *world);
    uint64_t (*random)(struct world *world);
    /* on_timer will be called at or after `deadline` (once); replaces the earlier deadline. */
    void (*arm)(struct world *world, uint64_t deadline);
    /* Best effort: dropped if the peer is not connected or its queue is full. A message never
     * overtakes an earlier one, even across connections. Keeps a reference to the entry until it is
     * written; copies the header. */
    void (*send)(struct world *world, uint16_t to, struct bytes header, struct blob *entry);
    /* Offers what was sent to the system now, not at the end of the iteration. Calls no event. NULL
     * in a world that sends at once. */
    void (*flush)(struct world *world);
    /* Peers may not read for that long from now on, and no link is closed because of it. NULL in a
     * world that closes none. */
    void (*hold_links)(struct world *world, uint64_t ns);
    /* Sets the other members; the list is copied, and this member is skipped. New peers are
     * dialled. Messages from a removed peer are ignored at once. Its links close at the end of the
     * iteration, after pending output was offered to the kernel, and on_peer then reports it down
     * if it was up. A peer whose address changed is removed and added. An invalid address is logged
     * and not dialled. May be called at any time on the core thread, also from on_message, on_peer
     * and on_iteration, and before the links start. */
    void (*set_peers)(struct world *world, const struct world_peer *peers, uint32_t count);
    /* The links with a peer; false if there is no such peer. NULL in a world that does
     * not count. */
    bool (*link)(struct world *world, uint16_t node, struct world_link *ret_link);
    /* Sends a question of at most 4 KiB to whichever process is at that peer address; both are
     * copied. Best effort: on_answer is called later if a member replies. */
    void (*ask)(struct world *world, const char *url, struct bytes question);
    /* Does the job now, on this thread. For boot and for tools. Returns job->status. */
    enum status (*disk_run)(struct world *world, struct disk_job *job);
    /* Read-ahead hint: this job will soon be passed to disk_run, perhaps after others, and may be
     * started now. One at a time. NULL in a world where nothing is gained. */
    void (*disk_ahead)(struct world *world, struct disk_job *job);
    /* Calls job->done on the core thread when it is done, never from inside this call. */
    void (*disk_submit)(struct world *world, enum disk_queue queue, struct disk_job *job);
    /* While this is on, memory that is freed will soon be needed again, and need not go back to the
     * system. NULL in a world where nothing is gained. */
    void (*keep_memory)(struct world *world, bool keep);
    /* One line of the log: a message and key=value fields that are already formatted as JSON
     * members (",\"key\":value"...) or empty. */
    void (*log)(struct world *world, enum log_level level, const char *message, const char *fields);
};

struct world {
    const struct world_ops *ops;
    struct mem *mem; /* blobs that the world makes (received entries) come from here */
};

/* The events that the world reports to its owner. Any of them may be NULL. */
struct world_events {
    void *owner;
    void (*on_timer)(void *owner);
    /* Header and entry are borrowed for the call. */
    void (*on_message)(void *owner, uint16_t from, struct bytes header, struct blob *entry);
    void (*on_peer)(void *owner, uint16_t node, bool up);
    /* A dialled peer has answered that this member is not, or not yet, in its configuration. It is
     * still redialled, and this is called for each such answer. */
    void (*on_unknown)(void *owner, uint16_t node);
    /* An incoming connection claims to be this member of the cluster, which is not a peer: it is
     * joining, was removed, or this member has forgotten it. The claim is unverified. */
    void (*on_caller)(void *owner, uint16_t node);
    /* A query from an unauthenticated process, normally one that is not in the cluster yet. It has
     * at most 4 KiB and is borrowed for the call; the answer at most 64 KiB. False: no answer. */
    bool (*on_question)(void *owner, struct bytes question, struct buffer *answer);
    /* Member `node` replied to `ask` at that address; 0: a member of another cluster did. The
     * answer is empty if it had none; both are borrowed for the call. */
    void (*on_answer)(void *owner, const char *url, uint16_t node, struct bytes answer);
    /* Called once per loop iteration, after all its input: flush what was collected. */
    void (*on_iteration)(void *owner);
};

#endif
