/* The archiver's connection to one member at a time, and the calls of synod.v1.Archive on it.
 *
 * A call that blocks runs the event loop. If it fails, it returns NULL or false, `why` has the
 * cause, and the connection has moved on to the next member. A response is borrowed until the next
 * call of the same kind. */
#ifndef SYNOD_CLI_ARCHIVE_RUN_FEED_H
#define SYNOD_CLI_ARCHIVE_RUN_FEED_H

#include "cli/cli.h"

#include "synod_archive.pb-c.h"

#define FEED_MEMBERS_MAX 32U

struct feed {
    struct session *session;
    struct grpc_connection connection; /* its epoch changes with the member */
    bool cancelled;                    /* once set, calls fail */
    char why[768];
    bool refused; /* the failure needs other credentials or another release, so it will not pass */
    /* The owner sets its on_response, which may ask for more. */
    struct rpc base;

    /* Private. */
    struct rpc unary;
    struct rpc follow;
    char *token;
    uint64_t epoch;   /* of the connection that feed_connect has prepared */
    uint64_t cluster; /* at the listed endpoint, if the others were discovered */
    struct grpc_endpoint members[FEED_MEMBERS_MAX];
};

void feed_open(struct feed *feed, struct session *session);
void feed_close(struct feed *feed);
/* Waits for a connection, logs in, and discovers the other members if only one is listed. */
bool feed_connect(struct feed *feed);
/* Is the connection still the one of feed_connect? Otherwise all calls fail. */
bool feed_connected(const struct feed *feed);
const char *feed_member(const struct feed *feed);
/* Moves on to the next member. Returns false. */
bool feed_leave(struct feed *feed, const char *why);

const Synod__V1__PositionResponse *feed_position(struct feed *feed);
const Synod__V1__FollowResponse *feed_follow(struct feed *feed, uint64_t slot, uint64_t keep_slot,
                                             uint32_t wait_ms);
/* Begins the stream `base`, without waiting for a response. */
bool feed_base_begin(struct feed *feed, uint64_t min_slot);
void feed_base_more(struct feed *feed);

#endif
