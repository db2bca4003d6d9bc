/* AWS Signature Version 4 for S3, as pure functions. */
#ifndef SYNOD_ARCHIVE_BUCKET_SIGV4_H
#define SYNOD_ARCHIVE_BUCKET_SIGV4_H

#include "base/base.h"

#define SIGV4_HASH_SIZE 65   /* hexadecimal, with its terminator */
#define SIGV4_SECRET_MAX 256 /* likewise with its terminator */

struct sigv4_field {
    const char *name; /* in lower case */
    const char *value;
};

struct sigv4_request {
    const char *method;
    const char *path;                 /* escaped */
    const char *query;                /* escaped, and in the order of the parameters' names */
    const struct sigv4_field *fields; /* in the order of their names */
    size_t fields_count;
    const char *payload_hash;
    const char *time; /* as in 20130524T000000Z */
    const char *region;
};

void sigv4_hash(struct bytes bytes, char ret_hash[static SIGV4_HASH_SIZE]);
/* Appends the text with all but the unreserved characters escaped. A path keeps its slashes. */
void sigv4_escape(struct text *out, const char *text, bool path);
/* Appends the value of the Authorization field. */
void sigv4_sign(const struct sigv4_request *request, const char *key_id, const char *secret,
                struct text *out);

#endif
