/*
 * The real world: the implementation of world.h with files, disk threads, TCP links to the other
 * members and the system clock, on one libuv loop that is shared with the front ends.
 *
 * Invariant: the owner's events are called only on the core thread, and never from inside one of
 * its own calls: a world_ops function never calls back.
 */
#ifndef SYNOD_WORLD_REAL_H
#define SYNOD_WORLD_REAL_H

#include "base/base.h"
#include "net/net.h"
#include "world/log.h"
#include "world/world.h"

#include <stdint.h>
#include <uv.h>

#define REAL_WORLD_LISTEN_MAX 8
#define REAL_WORLD_MESSAGE_BYTES_MAX ((uint32_t)(33 * 1024 * 1024 + 64 * 1024))
#define REAL_WORLD_QUEUE_BYTES_MAX ((uint32_t)(16 * 1024 * 1024))

struct real_world_config {
    uv_loop_t *loop;
    struct mem *mem;  /* NULL: mem_system() */
    const char *root; /* the data directory; NULL: no disk, and disk jobs fail */
    uint64_t cluster; /* members of another cluster are turned away */
    uint16_t self;
    struct net_address listen[REAL_WORLD_LISTEN_MAX]; /* host "": 0.0.0.0 */
    uint32_t listen_count;
    const char *version_json; /* the peer port's answer to GET /version; borrowed; NULL: 404 */
    enum log_level log_level;
    enum log_format log_format;
    /* Borrowed for the world's life. Its functions may be filled in any time before
     * real_world_start_links. */
    const struct world_events *events;
    uint32_t message_bytes_max; /* header and entry of one message; 0: the default above */
    uint32_t queue_bytes_max;   /* unsent bytes kept for one peer; 0: the default above */
    uint64_t unverified_max;    /* unauthenticated peer connections; 0: the built-in limit */
};

struct real_world;

/* Opens and locks the data directory. Nothing touches the network yet, so that recovery can run
 * with disk_run first. From here on SIGPIPE and SIGXFSZ are ignored: the call that would raise them
 * returns an error instead. On failure `error` has a readable message. */
enum status real_world_open(const struct real_world_config *config, struct text *error,
                            struct real_world **ret_real) MUST_CHECK;
struct world *real_world_world(struct real_world *real);
/* Sets the cluster and member ID, if they come from recovery rather than from the config. Call it
 * before set_peers and real_world_start_links. */
void real_world_set_self(struct real_world *real, uint64_t cluster, uint16_t self);
/* Sets the TLS contexts for incoming and outgoing peer links; borrowed. Call it before set_peers
 * and real_world_start_links. */
void real_world_set_tls(struct real_world *real, struct net_tls *accept, struct net_tls *connect);
/* Call it every second. It starts the trial TLS handshakes that are due, and returns how many
 * connected peers have failed their last one. `ret_nodes` gets up to `capacity` of them. */
uint32_t real_world_try_tls(struct real_world *real, uint16_t *ret_nodes, uint32_t capacity);
/* Closes the links whose certificates the CAs and the CRL, as last read, no longer admit. */
void real_world_close_revoked(struct real_world *real);
/* Listens, and has the loop dial every peer. Fails if one of the addresses cannot be listened on.
 */
enum status real_world_start_links(struct real_world *real, struct text *error) MUST_CHECK;
/* Stops the timer, and closes the links after offering pending output to the kernel. No further
 * event is called. Disk jobs still run and complete, and logging still works. Idempotent. */
void real_world_stop(struct real_world *real);
/* Stops and waits for the disk jobs; calls `drained`, in which the owner may free itself (disk_run
 * and the log still work); releases everything, and calls `closed` from the loop. Both may be
 * NULL. */
void real_world_close(struct real_world *real, void (*drained)(void *owner),
                      void (*closed)(void *owner), void *owner);
/* Logs a line for code other than the world's owner; `caller` names the source. */
void real_world_log(struct real_world *real, enum log_level level, const char *caller,
                    const char *message, const char *fields);

/* Queries: a request to a member from a process that is not in its cluster yet, such as a new
 * member that must learn its ID before it can handshake. Format: doc/formats/link.md. */

/*
 * Queries the member at `url` ("http://host:port"; with `tls`, https too), and appends its reply to
 * `answer` (at most 64 KiB). Blocks for up to `timeout_ms` plus the name lookup, so call it before
 * the loop runs or on a separate thread. On failure `answer` is unchanged, and `error` has a
 * readable message:
 * - INVALID: the URL is malformed, or the server is not a member;
 * - TOO_LARGE: the question exceeds 4 KiB, or the reply does not fit into `answer`;
 * - UNSUPPORTED: the member uses another protocol version;
 * - NOT_FOUND: it has no answer now, but may have one later;
 * - IO: it cannot be reached;
 * - TIMEOUT or CORRUPT.
 */
enum status link_ask(const char *url, struct net_tls *tls, struct bytes question,
                     uint64_t timeout_ms, struct buffer *answer, struct text *error) MUST_CHECK;
/* The same. If a member replies, even without an answer, `ret_cluster` gets its cluster. */
enum status link_ask_which(const char *url, struct net_tls *tls, struct bytes question,
                           uint64_t timeout_ms, struct buffer *answer, struct text *error,
                           uint64_t *ret_cluster) MUST_CHECK;

/*
 * The allocator of the real program: struct mem over slabs and malloc.
 *
 * There is one per process, for the core thread only: neither `used` nor the slabs have a lock.
 * Disk threads allocate nothing, and each connection thread has an allocator of its own.
 */

/* Always the same one; the first call tunes malloc for a small resident size. */
struct mem *mem_system(void);
/* See world_ops.keep_memory. Returning pages and faulting them in again would double the CPU time
 * of loading a snapshot. */
void mem_system_keep(bool keep);
/* For a server. Where transparent huge pages are always on, the kernel would fill released and
 * untouched pages again, in slabs, malloc's heap and the mappings of connections. Child processes
 * inherit the setting. */
void mem_system_disable_huge_pages(void);
/* An allocator without slabs, for each of `threads` connection threads to copy. */
struct mem mem_for_threads(uint32_t threads);

/* Resource limits of this process. */

/* The machine's memory, or the cgroup limit (version 1 or 2) if that is lower. `root` is prepended
 * to /proc and /sys: "" outside tests. */
uint64_t memory_limit(const char *root);
/* The same, or memory.high if that is lower. Above it, the kernel throttles the process. */
uint64_t memory_unthrottled(const char *root);
/* Raises the limit on open files as far as is allowed, and returns it. */
uint64_t raise_descriptor_limit(void);

#endif
