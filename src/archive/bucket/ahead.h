/* Reads announced objects ahead, each on a connection of its own. It makes one attempt and reports
 * no error: what it does not have, the caller requests as usual. */
#ifndef SYNOD_ARCHIVE_BUCKET_AHEAD_H
#define SYNOD_ARCHIVE_BUCKET_AHEAD_H

#include "archive/bucket/connection.h"

#define S3_AHEAD_SIZE_MAX ((size_t)2 * 1024 * 1024) /* of one object */
#define S3_AHEAD_AGE_NS (30 * SECOND)               /* since its request */

struct s3_fetch {
    char name[BUCKET_NAME_MAX + 1]; /* empty: unused */
    uint64_t announced;             /* the number of its last announcement; 0: unused */
    uint64_t began_ns;
    struct http_client http;
};

/* The owner sets `connection`, and zeroes the rest. */
struct s3_ahead {
    struct s3_connection *connection;
    struct s3_fetch fetches[BUCKET_AHEAD_MAX + 1]; /* with the object that is about to be taken */
    uint64_t announcements;
    uint64_t resume_ns; /* after a failure, no fetch begins before this */
};

/* If all fetches are in use, this replaces the one that was announced longest ago. */
void s3_ahead_expect(struct s3_ahead *ahead, const char *name);
/* Waits for the object if it is on its way, and appends it, once. False: request it. */
bool s3_ahead_take(struct s3_ahead *ahead, const char *name, struct buffer *into);
/* Call this before an object changes. */
void s3_ahead_forget(struct s3_ahead *ahead, const char *name);
/* Call this before the connection is closed. */
void s3_ahead_close(struct s3_ahead *ahead);

#endif
