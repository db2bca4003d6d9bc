/* A blocking HTTP/1.1 client with one connection, which it keeps open between requests. */
#ifndef SYNOD_CLI_IMPORT_CONSUL_HTTP_CLIENT_H
#define SYNOD_CLI_IMPORT_CONSUL_HTTP_CLIENT_H

#include "cli/dial.h"
#include "front/http/parser.h"

#define HTTP_CLIENT_BODY_MAX ((size_t)256 * 1024 * 1024)

struct http_client {
    /* Set by the caller, who zeroes the rest. */
    struct cli_host *host;
    struct net_address address;
    struct net_tls *tls;
    const char *server_name; /* that the certificate must have; NULL: the address's host */
    uint64_t timeout_ms;     /* without a byte from the server */

    struct dial dial;
    bool dialed;
    struct buffer head; /* of the last response */
    struct buffer chunks;
};

/* Borrowed until the next request. */
struct http_reply {
    struct http_response_head head;
    struct bytes body;
    char problem[320]; /* unless the outcome is HTTP_OUTCOME_OK */
};

enum http_outcome {
    HTTP_OUTCOME_OK,        /* with any status */
    HTTP_OUTCOME_NO_REPLY,  /* not one byte has arrived */
    HTTP_OUTCOME_TRUNCATED, /* the response broke off or stalled */
    HTTP_OUTCOME_MALFORMED,
    HTTP_OUTCOME_TOO_LARGE,
};

void http_client_init(struct http_client *client);
void http_client_release(struct http_client *client);
/* `fields` are further header lines, each with its CR LF. The request must be safe to repeat: it is
 * sent again if the server has closed the connection since the last one. */
enum http_outcome http_client_send(struct http_client *client, const char *method,
                                   struct bytes target, const char *fields, struct bytes body,
                                   struct http_reply *ret_reply);

#endif
