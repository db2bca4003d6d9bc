#include "archive/bucket/ahead.h"

/* Keeps an idle connection for the next fetch. */
static void drop(struct s3_fetch *fetch)
{
    if (fetch->http.busy)
        http_client_close(&fetch->http);
    http_reply_release(&fetch->http.reply);
    fetch->name[0] = '\0';
    fetch->announced = 0;
}

/* Also frees what has expired. */
static struct s3_fetch *find(struct s3_ahead *ahead, const char *name)
{
    struct s3_fetch *found = NULL;
    uint64_t now_ns = uv_hrtime();
    for (size_t i = 0; i < COUNT_OF(ahead->fetches); i++) {
        struct s3_fetch *fetch = &ahead->fetches[i];
        if (fetch->began_ns != 0 && now_ns - fetch->began_ns > S3_AHEAD_AGE_NS) {
            drop(fetch);
            http_client_close(&fetch->http); /* a firewall may have forgotten it */
            fetch->began_ns = 0;
        }
        if (strcmp(fetch->name, name) == 0)
            found = fetch;
    }
    return found;
}

static struct s3_fetch *begin(struct s3_ahead *ahead, const char *name)
{
    const struct s3_connection *connection = ahead->connection;
    struct s3_fetch *fetch = ahead->fetches;
    for (size_t i = 1; i < COUNT_OF(ahead->fetches); i++) {
        if (ahead->fetches[i].announced < fetch->announced)
            fetch = &ahead->fetches[i];
    }
    drop(fetch);
    memcpy(fetch->name, name, strlen(name) + 1);
    fetch->began_ns = uv_hrtime();
    struct http_client *http = &fetch->http;
    http->net = connection->http.net;
    http->address = connection->http.address;
    http->tls = connection->http.tls;
    http->read_buffer = connection->http.read_buffer;
    http->addresses_count = connection->http.addresses_count;
    memcpy(http->addresses, connection->http.addresses, sizeof http->addresses);
    const struct s3_request request = {"GET", name, "", .reply_max = S3_AHEAD_SIZE_MAX};
    s3_request_set(&request, &connection->settings, &connection->credentials.keys, http);
    http_client_send(http);
    return fetch;
}

void s3_ahead_expect(struct s3_ahead *ahead, const char *name)
{
    struct s3_fetch *fetch = find(ahead, name);
    /* It uses the addresses that an earlier request has found. */
    if (fetch == NULL && ahead->connection->http.addresses_count > 0 &&
        uv_hrtime() >= ahead->resume_ns)
        fetch = begin(ahead, name);
    if (fetch != NULL)
        fetch->announced = ++ahead->announcements;
}

/* The server may be throttling, or may serve only a few connections. The pause keeps the time that
 * is lost on such a server under a tenth. */
static void back_off(struct s3_ahead *ahead, uint64_t lost_ns)
{
    ahead->resume_ns = uv_hrtime() + SECOND + 10 * lost_ns;
    for (size_t i = 0; i < COUNT_OF(ahead->fetches); i++) {
        struct http_client *http = &ahead->fetches[i].http;
        if (http->busy)
            drop(&ahead->fetches[i]);
        http_client_close(http);
    }
}

bool s3_ahead_take(struct s3_ahead *ahead, const char *name, struct buffer *into)
{
    struct s3_fetch *fetch = find(ahead, name);
    if (fetch == NULL)
        return false;
    const struct http_reply *reply = &fetch->http.reply;
    uint64_t began_ns = uv_hrtime();
    (void)s3_wait(ahead->connection, &fetch->http, false);
    bool complete = reply->outcome == HTTP_OUTCOME_OK;
    bool healthy = (complete || reply->outcome == HTTP_OUTCOME_TOO_LARGE) &&
                   (reply->status == 200 || reply->status == 404);
    bool good = complete && reply->status == 200 && reply->body.size <= into->limit;
    if (good)
        buffer_append(into, buffer_bytes(&reply->body));
    drop(fetch);
    if (!healthy)
        back_off(ahead, uv_hrtime() - began_ns);
    return good;
}

void s3_ahead_forget(struct s3_ahead *ahead, const char *name)
{
    struct s3_fetch *fetch = find(ahead, name);
    if (fetch != NULL)
        drop(fetch);
}

void s3_ahead_close(struct s3_ahead *ahead)
{
    for (size_t i = 0; i < COUNT_OF(ahead->fetches); i++)
        http_client_release(&ahead->fetches[i].http);
}
