/* Writes and signs a request to S3. */
#ifndef SYNOD_ARCHIVE_BUCKET_REQUEST_H
#define SYNOD_ARCHIVE_BUCKET_REQUEST_H

#include "archive/bucket/credentials.h"
#include "archive/bucket/settings.h"
#include "net/http/client.h"

struct s3_request {
    const char *method; /* a PUT never overwrites */
    const char *name;   /* NULL: a page of a list */
    const char *query;  /* as in struct sigv4_request */
    struct bytes body;
    size_t reply_max;
    bool peek; /* asks for the first BUCKET_PEEK_SIZE bytes; a server may send more */
};

static inline bool s3_request_is(const struct s3_request *request, const char *method)
{
    return strcmp(request->method, method) == 0;
}

/* Makes it the next request of `http`. */
void s3_request_set(const struct s3_request *request, const struct s3_settings *settings,
                    const struct s3_keys *keys, struct http_client *http);

#endif
