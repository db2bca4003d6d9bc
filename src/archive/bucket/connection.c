#include "archive/bucket/connection.h"

#include "base/unicode.h"

#include <openssl/evp.h>
#include <sys/ioctl.h>
#include <time.h>

#define RETRY_NS (15 * SECOND)  /* no attempt begins later */
#define CONNECT_NS (3 * SECOND) /* for each address */
#define STALL_NS (12 * SECOND)
#define ATTEMPT_NS (600 * SECOND) /* even with progress */
#define PAUSE_FIRST_NS (100 * MILLISECOND)
#define PAUSE_MAX_NS (3 * SECOND)
#define TICK_MS 20
#define ERROR_BODY_MAX ((size_t)256 * 1024)

bool s3_connection_open(struct s3_connection *connection, const struct bucket_config *config,
                        struct mem *mem, struct text *error)
{
    struct http_client *http = &connection->http;
    const struct net_tls_config tls = {.trusted = s3_setting(config->ca_file, "AWS_CA_BUNDLE")};
    buffer_init(&connection->document.keys, mem, S3_DOCUMENT_MAX);
    if (!s3_settings_read(config, &connection->settings, error) ||
        !s3_credentials_find(config->credentials_file, &connection->credentials, error) ||
        (connection->settings.address.tls && net_tls_open(&tls, error, &http->tls) != STATUS_OK))
        return false;
    http->net = config->net;
    if (http->net == NULL) {
        int number = uv_loop_init(&connection->own_loop);
        if (number != 0)
            return text_fail(error, "cannot create an event loop: %s", uv_strerror(number));
        http->net = &connection->own_net;
        net_loop_init(http->net, &connection->own_loop, mem);
    }
    http->address = connection->settings.address;
    http->read_buffer = net_vector(connection->input, sizeof connection->input);
    connection->cancelled = config->cancelled;
    return true;
}

void s3_connection_close(struct s3_connection *connection)
{
    http_client_release(&connection->http);
    net_tls_close(connection->http.tls);
    if (connection->http.net == &connection->own_net) {
        uv_loop_close(&connection->own_loop);
        net_loop_release(&connection->own_net);
    }
    buffer_release(&connection->document.keys);
    OPENSSL_cleanse(&connection->credentials, sizeof connection->credentials);
}

/* --- One attempt ------------------------------------------------------------------------------ */

static bool is_cancelled(const struct s3_connection *connection)
{
    return connection->cancelled != NULL && *connection->cancelled;
}

static bool is_put(const struct s3_request *request)
{
    return strcmp(request->method, "PUT") == 0;
}

static void set_request(struct s3_connection *connection, const struct s3_request *request)
{
    const struct s3_settings *settings = &connection->settings;
    const struct s3_keys *keys = &connection->credentials.keys;
    char target_storage[32 * 1024], lines_storage[sizeof *keys + 1024];
    struct text target = text_of(target_storage, sizeof target_storage);
    text_print(&target, "%s/", settings->path);
    if (request->name != NULL) {
        sigv4_escape(&target, settings->prefix, true);
        text_add(&target, request->name);
    }

    char now[20], hash[SIGV4_HASH_SIZE], md5[32] = "";
    uint8_t digest[16];
    strftime(now, sizeof now, "%Y%m%dT%H%M%SZ", gmtime_r(&(time_t){time(NULL)}, &(struct tm){0}));
    sigv4_hash(request->body, hash);
    /* A bucket with Object Lock requires this. An OpenSSL in FIPS mode has no MD5. */
    if (is_put(request) &&
        EVP_Digest(request->body.data, request->body.size, digest, NULL, EVP_md5(), NULL) == 1)
        EVP_EncodeBlock((uint8_t *)md5, digest, sizeof digest);
    const struct sigv4_field all[] = {
        {"content-md5", md5},
        {"host", settings->host},
        {"if-none-match", is_put(request) ? "*" : ""},
        {"x-amz-content-sha256", hash},
        {"x-amz-date", now},
        {"x-amz-security-token", keys->token},
    };
    struct sigv4_field fields[COUNT_OF(all)];
    struct sigv4_request signing = {
        request->method, target.data, request->query, fields, 0, hash, now, settings->region};
    struct text lines = text_of(lines_storage, sizeof lines_storage);
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        if (all[i].value[0] == '\0')
            continue;
        fields[signing.fields_count++] = all[i];
        if (all[i].value != settings->host)
            text_print(&lines, "%s: %s\r\n", all[i].name, all[i].value);
    }
    text_add(&lines, "authorization: ");
    sigv4_sign(&signing, keys->id, keys->secret, &lines);
    text_add(&lines, "\r\nuser-agent: synod/" SYNOD_VERSION "\r\n");
    if (request->query[0] != '\0')
        text_print(&target, "?%s", request->query);
    ensure(!target.truncated && !lines.truncated);
    connection->http.options.body_max = max_u64(request->reply_max, ERROR_BODY_MAX);
    http_client_set_request(&connection->http,
                            &(struct http_client_request){
                                bytes_text(request->method), bytes_text(target.data),
                                bytes_text(settings->host), bytes_text(lines.data), request->body});
}

/* Changes whenever bytes move. On a slow link, the kernel holds many seconds of an upload. */
static uint64_t progress_of(const struct http_client *http)
{
    int descriptor, queued = 0;
    if (http->open && uv_fileno(&http->stream.handle.any, &descriptor) == 0)
        (void)ioctl(descriptor, TIOCOUTQ, &queued);
    return http->reply.received - net_stream_unsent(&http->stream) - (uint64_t)queued;
}

/* Returns getaddrinfo's error. With 0, the reply has an outcome unless the call is cancelled. */
static int attempt(struct s3_connection *connection, const struct s3_request *request)
{
    struct http_client *http = &connection->http;
    s3_credentials_refresh(&connection->credentials);
    set_request(connection, request);
    if (!http->open || http->stream.closing) {
        int number = net_address_resolve(&http->address, http->addresses, &http->addresses_count);
        if (number != 0)
            return number;
    }
    http_client_send(http);
    uint64_t began_ns = uv_hrtime(), since_ns = began_ns, progress = 0;
    while (http->busy && !is_cancelled(connection)) {
        uv_run(http->net->loop, UV_RUN_ONCE);
        uint64_t before = progress, now_ns = uv_hrtime();
        progress = progress_of(http);
        bool stalled = now_ns - since_ns > (http->stream.answered ? STALL_NS : CONNECT_NS);
        if (http->busy && ((stalled && progress == before) || now_ns - began_ns > ATTEMPT_NS))
            http_client_abort(http, UV_ETIMEDOUT);
        if (stalled || progress != before)
            since_ns = now_ns;
    }
    if (http->busy)
        http_client_close(http);
    bool is_object = request->name != NULL && http->reply.status == 200;
    s3_document_parse(&connection->document,
                      is_object ? BYTES_EMPTY : buffer_bytes(&http->reply.body));
    return 0;
}

/* --- Failures --------------------------------------------------------------------------------- */

static bool code_is(const struct s3_connection *connection, const char *code)
{
    return strcmp(connection->document.code, code) == 0;
}

static bool may_pass(const struct s3_connection *connection, const struct s3_request *request)
{
    const struct http_reply *reply = &connection->http.reply;
    unsigned status = reply->status;
    if (reply->outcome != HTTP_OUTCOME_OK) /* EPROTO: TLS has refused the server */
        return reply->outcome == HTTP_OUTCOME_TRUNCATED ||
               (reply->outcome == HTTP_OUTCOME_NO_REPLY && connection->http.error != UV_EPROTO);
    if (status == 200) /* Amazon warns that such a page may have invalid XML */
        return request->name == NULL && !connection->document.is_list;
    return status == 408 || status == 429 || status == 500 || (status >= 502 && status <= 504) ||
           code_is(connection, "RequestTimeout") || code_is(connection, "OperationAborted") ||
           code_is(connection, "ConditionalRequestConflict");
}

/* Appends a text of the server, unless it repeats the beginning of a secret. */
static void quote(const struct s3_connection *connection, const char *before, struct bytes text,
                  struct text *error)
{
    const struct s3_keys *keys = &connection->credentials.keys;
    const char *const secrets[] = {keys->secret, keys->token};
    text.size = min_u64(text.size, 255);
    for (size_t i = 0; i < COUNT_OF(secrets) && text.size > 0; i++) {
        size_t size = strnlen(secrets[i], 12);
        if (size > 0 && memmem(text.data, text.size, secrets[i], size) != NULL)
            return;
    }
    if (text.size > 0 && text.data[text.size - 1] == '.')
        text.size--;
    text_add(error, text.size > 0 ? before : "");
    text_escaped(error, text);
}

static const char *remedy(const struct s3_connection *connection, const struct s3_request *request)
{
    static const char *const by_code[][2] = {
        {"NoSuchBucket", "create the bucket, or check its name and --s3-endpoint"},
        {"InvalidAccessKeyId", "check the access key ID, the session token and --s3-endpoint"},
        {"SignatureDoesNotMatch",
         "check the secret access key, and that no proxy changes requests"},
        {"ExpiredToken",
         "renew the credentials; a credentials file is read again without a restart"},
        {"InvalidToken", "check the session token"},
        {"RequestTimeTooSkewed", "correct the clock of this machine or of the server"},
        {"InvalidObjectState", "restore the object from its cold storage class"},
        {"NotImplemented", "the server must support ListObjectsV2 and PUT with If-None-Match"},
    };
    unsigned status = connection->http.reply.status;
    for (size_t i = 0; i < COUNT_OF(by_code); i++) {
        if (code_is(connection, by_code[i][0]))
            return by_code[i][1];
    }
    if (status == 403 && request->name == NULL)
        return "the credentials need s3:ListBucket";
    if (status == 403 && is_put(request))
        return "the credentials need s3:PutObject";
    if (status == 403)
        return strcmp(request->method, "GET") != 0
                   ? "the credentials need s3:DeleteObject"
                   : "the credentials need s3:GetObject, and s3:ListBucket to see that an object "
                     "is missing";
    if (status >= 300 && status < 400)
        return "redirects are not followed, so check --s3-region and --s3-endpoint";
    if (status != 200 && may_pass(connection, request))
        return "check the server's health, and try again";
    return "check --s3-endpoint, --s3-region and --s3-addressing";
}

static void explain_reply(const struct s3_connection *connection, const struct s3_request *request,
                          struct text *error)
{
    const struct http_reply *reply = &connection->http.reply;
    const struct s3_document *document = &connection->document;
    struct bytes region, date;
    text_print(error, "HTTP %u%s", reply->status, reply->status == 200 ? " without a list" : "");
    quote(connection, " ", bytes_text(document->code), error);
    quote(connection, ": ", bytes_text(document->message), error);
    if (code_is(connection, "RequestTimeTooSkewed") && http_reply_field(reply, "date", &date))
        quote(connection, "; the server's time is ", date, error);
    if (!http_reply_field(reply, "x-amz-bucket-region", &region))
        region = bytes_text(document->region);
    if (region.size > 0 && !bytes_is(region, connection->settings.region))
        quote(connection, "; the bucket is in another region: use --s3-region ", region, error);
    else
        text_print(error, "; %s", remedy(connection, request));
    if (connection->credentials.problem[0] != '\0')
        text_print(error, "; also, %s", connection->credentials.problem);
}

static void explain(const struct s3_connection *connection, const struct s3_request *request,
                    int unresolved, struct text *error)
{
    const struct http_client *http = &connection->http;
    if (is_cancelled(connection))
        text_add(error, "cancelled");
    else if (unresolved != 0)
        text_print(error,
                   "cannot resolve the host name (%s); check DNS, --s3-endpoint, "
                   "--s3-region and --s3-addressing",
                   gai_strerror(unresolved));
    else if (http->reply.outcome == HTTP_OUTCOME_TOO_LARGE ||
             (request->name != NULL && http->reply.outcome == HTTP_OUTCOME_OK &&
              http->reply.status == 200))
        text_print(error, "the response exceeds %zu bytes, so it is not of this archive",
                   request->reply_max);
    else if (http->reply.outcome == HTTP_OUTCOME_OK)
        explain_reply(connection, request, error);
    else if (http->reply.outcome == HTTP_OUTCOME_MALFORMED)
        text_print(error, "%s; check the scheme and port of --s3-endpoint", http->reply.problem);
    else
        text_print(error, "%s; check %s", http->why,
                   http->error == UV_EPROTO ? "--s3-cacert and --s3-endpoint"
                                            : "the server, the network and --s3-endpoint");
}

/* --- Retries ---------------------------------------------------------------------------------- */

static enum bucket_result result_of(const struct s3_connection *connection,
                                    const struct s3_request *request)
{
    const struct http_reply *reply = &connection->http.reply;
    bool get = strcmp(request->method, "GET") == 0;
    if (reply->outcome != HTTP_OUTCOME_OK)
        return BUCKET_FAILED;
    if (request->name == NULL)
        return reply->status == 200 && connection->document.is_list ? BUCKET_OK : BUCKET_FAILED;
    if (get ? reply->status == 200 && reply->body.size <= request->reply_max
            : reply->status == 200 || reply->status == 204)
        return BUCKET_OK;
    if (is_put(request))
        return reply->status == 412 ? BUCKET_EXISTS : BUCKET_FAILED;
    /* The 404 of a missing bucket, or of another kind of server, says nothing about the object. */
    return reply->status == 404 && code_is(connection, "NoSuchKey") ? BUCKET_MISSING
                                                                    : BUCKET_FAILED;
}

static void on_tick(uv_timer_t *timer)
{
    (void)timer;
}

static void on_timer_closed(uv_handle_t *timer)
{
    timer->data = NULL;
}

enum bucket_result s3_send(struct s3_connection *connection, const struct s3_request *request,
                           struct text *error)
{
    uv_loop_t *loop = connection->http.net->loop;
    uv_timer_t timer;
    uv_timer_init(loop, &timer);
    timer.data = connection;
    uv_timer_start(&timer, on_tick, TICK_MS, TICK_MS);
    enum bucket_result result = BUCKET_FAILED;
    uint64_t began_ns = uv_hrtime();
    connection->attempts = 0;
    int unresolved = 0;
    for (uint64_t pause_ns = PAUSE_FIRST_NS; !is_cancelled(connection);) {
        connection->attempts++;
        unresolved = attempt(connection, request);
        result = result_of(connection, request);
        uint64_t now_ns = uv_hrtime();
        uint64_t next_ns = now_ns + pause_ns / 2 + now_ns % (pause_ns / 2); /* with jitter */
        if (result != BUCKET_FAILED || next_ns - began_ns > RETRY_NS ||
            !(unresolved != 0 ? unresolved == EAI_AGAIN : may_pass(connection, request)))
            break;
        http_client_close(&connection->http); /* another address may be healthy */
        while (uv_hrtime() < next_ns && !is_cancelled(connection))
            uv_run(loop, UV_RUN_ONCE);
        pause_ns = min_u64(2 * pause_ns, PAUSE_MAX_NS);
    }
    uv_close((uv_handle_t *)&timer, on_timer_closed);
    while (timer.data != NULL)
        uv_run(loop, UV_RUN_NOWAIT);
    if (result != BUCKET_FAILED)
        return result;
    *connection->refused =
        !is_cancelled(connection) && unresolved == 0 && !may_pass(connection, request);
    const char *action = request->name == NULL                 ? "list the objects"
                         : is_put(request)                     ? "write "
                         : strcmp(request->method, "GET") == 0 ? "read "
                                                               : "remove ";
    text_print(error, "cannot %s%s at %s", action, request->name == NULL ? "" : request->name,
               connection->settings.host);
    if (connection->attempts > 1)
        text_print(error, " (%u attempts)", connection->attempts);
    text_add(error, ": ");
    explain(connection, request, unresolved, error);
    return BUCKET_FAILED;
}
