/* The connection to an S3 server: signs a request, retries it, and explains its failure. */
#ifndef SYNOD_ARCHIVE_BUCKET_CONNECTION_H
#define SYNOD_ARCHIVE_BUCKET_CONNECTION_H

#include "archive/bucket/credentials.h"
#include "archive/bucket/document.h"
#include "archive/bucket/settings.h"
#include "net/http/client.h"

struct s3_connection {
    struct s3_settings settings;
    struct s3_document document; /* of the last response, unless that is an object */
    struct http_client http;     /* its `reply` is the last response */
    bool *refused;               /* the bucket's, which a failure sets */
    unsigned attempts;           /* of the last request */

    /* Private. */
    struct s3_credentials credentials;
    const bool *cancelled;
    uv_loop_t own_loop;
    struct net_loop own_net;
    char input[64 * 1024];
};

struct s3_request {
    const char *method; /* a PUT never overwrites */
    const char *name;   /* NULL: a page of a list */
    const char *query;  /* as in struct sigv4_request */
    struct bytes body;
    size_t reply_max;
};

/* `connection` must be zeroed except for `refused`, and must be closed even after a failure. It
 * contacts no server. */
bool s3_connection_open(struct s3_connection *connection, const struct bucket_config *config,
                        struct mem *mem, struct text *error);
void s3_connection_close(struct s3_connection *connection);
/* BUCKET_MISSING stands for NoSuchKey, and BUCKET_EXISTS for the failed condition of a PUT. */
enum bucket_result s3_send(struct s3_connection *connection, const struct s3_request *request,
                           struct text *error);

#endif
