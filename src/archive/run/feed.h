/* The archiver's connection to one member at a time, and the calls of synod.v1.Archive on it.
 *
 * A call that blocks runs the event loop. If it fails, it returns NULL or false, `why` has the
 * cause, and the connection has moved on to the next member. A response is borrowed until the next
 * call of the same kind. */
#ifndef SYNOD_ARCHIVE_RUN_FEED_H
#define SYNOD_ARCHIVE_RUN_FEED_H

#include "client/client.h"
#include "roster/roster.h"

#include <synod_archive.pb-c.h>

#define FEED_LISTED_MAX ((size_t)32) /* further endpoints are ignored */
#define FEED_CONTACTS_MAX (FEED_LISTED_MAX + ROSTER_ADVERTISED_MAX)

/* All of it is borrowed. */
struct feed_config {
    uv_loop_t *loop;      /* it runs the client, and wakes at least every GRPC_TICK_MS */
    struct synod *client; /* has the listed endpoints, the timeout and the user */
};

/* Makes the member at one of the roster's contacts keep its log (pins.c). */
struct log_pin {
    uint64_t slot;    /* of the last request */
    uint64_t sent_ms; /* likewise */
};

struct feed {
    const struct feed_config *config;
    struct grpc_connection connection; /* its epoch changes with the member */
    bool cancelled;                    /* once set, calls fail */
    char why[768];
    bool refused; /* the failure needs other credentials or another release, so it will not pass */
    /* The owner sets its on_response, which may ask for more. */
    struct rpc base;

    /* Private. */
    struct rpc unary;
    struct rpc follow;
    struct rpc report;
    uint64_t epoch;  /* of the connection that feed_connect has prepared */
    uint64_t member; /* at that connection */
    struct roster roster;
    struct grpc_endpoint login_at;
    struct grpc_endpoint
        members[FEED_CONTACTS_MAX + 1]; /* the connection's; the listed ones first */
    struct log_pin pins[FEED_CONTACTS_MAX];
    uint64_t keep_slot;
    struct grpc_timer pins_timer;
};

void feed_open(struct feed *feed, const struct feed_config *config);
void feed_close(struct feed *feed);
/* Waits for a connection, logs in, and discovers the other members. */
bool feed_connect(struct feed *feed);
/* Reads the list of members again. */
bool feed_discover(struct feed *feed);
/* Does it follow a discovered member, while no member advertises a listed endpoint? */
bool feed_is_stranded(const struct feed *feed);
/* Is the connection still the one of feed_connect? Otherwise all calls fail. */
bool feed_connected(const struct feed *feed);
const char *feed_member(const struct feed *feed);
/* Moves on to the next member. Returns false. */
bool feed_leave(struct feed *feed, const char *why);

/* `archive_id` may be 0. */
const Synod__V1__PositionResponse *feed_position(struct feed *feed, uint64_t archive_id);
const Synod__V1__FollowResponse *feed_follow(struct feed *feed, uint64_t slot, uint64_t keep_slot,
                                             uint32_t wait_ms);
/* Begins the stream `base`, without waiting for a response. */
bool feed_base_begin(struct feed *feed, uint64_t min_slot);
void feed_base_more(struct feed *feed);
/* Sends a report for `synod status`. It does not wait, and ignores failures. */
void feed_report(struct feed *feed, const Synod__V1__BackupReport *report);

extern const struct rpc_method feed_report_method;

/* --- pins.c ----------------------------------------------------------------------------------- */

extern const struct rpc_method feed_follow_method;

/* Asks all members to keep their log from this slot on, whenever the loop runs. */
void feed_keep(struct feed *feed, uint64_t slot);

#endif
