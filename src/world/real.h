/* The real world: files, threads for the disk, TCP links to the other members, the system's clock,
 * over one libuv loop that is shared with the fronts.
 *
 * Invariant: the inhabitant is called on the core thread only, from the loop or from
 * inside none of its own calls: a world_ops function never calls back. */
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
    uint32_t message_bytes_max; /* head and entry of one message; 0: the default above */
    uint32_t queue_bytes_max;   /* unsent bytes kept for one peer; 0: the default above */
    uint64_t strangers_max;     /* at the members' port at once; 0: as many as it has places */
};

struct real_world;

/* Opens and locks the data directory; nothing touches the network yet, so that recovery can run
 * with disk_run first. From here on SIGPIPE and SIGXFSZ are ignored: both come back as errors of
 * the call that caused them. On failure `error` says why, for a person. */
enum status real_world_open(const struct real_world_config *config, struct text *error,
                            struct real_world **ret_real) MUST_CHECK;
struct world *real_world_world(struct real_world *real);
/* Says who this member is, for one that learns it in recovery (and not from the config). Before
 * set_peers and real_world_start_links. */
void real_world_set_self(struct real_world *real, uint64_t cluster, uint16_t self);
/* For peers at https: who we are for those who come to us, and for those whom we go to. Borrowed.
 * Before set_peers and real_world_start_links. */
void real_world_set_tls(struct real_world *real, struct net_tls *accept, struct net_tls *connect);
/* Listens, and has the loop dial every peer. Fails if one of the addresses cannot be listened on.
 */
enum status real_world_start_links(struct real_world *real, struct text *error) MUST_CHECK;
/* Ends the links, after what was sent was offered to the system, and the timer. No event is called
 * any more; disk jobs go on and are reported, and the log can be written. Harmless when repeated.
 */
void real_world_stop(struct real_world *real);
/* Stops and waits for the disk jobs; calls `drained`, in which the inhabitant may free itself
 * (disk_run and the log still work); releases everything, and calls `closed` from the loop. Both
 * may be NULL. */
void real_world_close(struct real_world *real, void (*drained)(void *owner),
                      void (*closed)(void *owner), void *owner);
/* A line of the same log from somebody who is not the inhabitant: `caller` names the place. */
void real_world_log(struct real_world *real, enum log_level level, const char *caller,
                    const char *message, const char *fields);

/* Ask: a question to a member, from a process that has no place in its cluster yet: a new member
 * that must learn who it is before it can greet anybody. Format: doc/formats/link.md. */

/* Asks the member at `url` ("http://host:port"; with `tls`, https too), and appends what it says to
 * `answer` (64 KiB at most). Blocks, for `timeout_ms` milliseconds at most and as long as the name
 * service takes: for a process in which nothing else runs yet, or a thread of its own. On failure
 * `answer` is as it was, and `error` says why, for a person: INVALID: the URL is none, or no member
 * is there; TOO_LARGE: the question has more than 4 KiB, or `answer` no room; UNSUPPORTED: the
 * member speaks another version; NOT_FOUND: it has no answer, and may have one later; TIMEOUT; IO:
 * it cannot be reached; CORRUPT. */
enum status link_ask(const char *url, struct net_tls *tls, struct bytes question,
                     uint64_t timeout_ms, struct buffer *answer, struct text *error) MUST_CHECK;
/* The same. If a member replies, even without an answer, `ret_cluster` gets its cluster. */
enum status link_ask_which(const char *url, struct net_tls *tls, struct bytes question,
                           uint64_t timeout_ms, struct buffer *answer, struct text *error,
                           uint64_t *ret_cluster) MUST_CHECK;

/* Mem over malloc: the allocator of the real program.
 *
 * One per process, for the core thread: `used` is counted without a lock, and small blocks have no
 * lock either. A thread that does disk work allocates nothing; one that carries connections has an
 * allocator of its own. */

/* Always the same one; the first call tunes malloc for a small resident size. */
struct mem *mem_system(void);
/* See world_ops.keep_memory. Returning pages and faulting them in again would double the CPU time
 * of loading a snapshot. */
void mem_system_keep(bool keep);
/* What threads copy that need memory: malloc as it is, for so many of them. */
struct mem mem_for_threads(uint32_t threads);

/* How much memory there is for this process. */

/* The machine's, or what the control groups that this process is in leave of it (version 1 or 2).
 * `root` is where /proc and /sys are: "". */
uint64_t memory_limit(const char *root);
/* Raises the limit on open files as far as is allowed, and returns it. */
uint64_t raise_descriptor_limit(void);

#endif
