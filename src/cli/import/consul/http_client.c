/* See http_client.h. */
#include "cli/import/consul/http_client.h"

void http_client_init(struct http_client *client)
{
    buffer_init(&client->head, cli_mem(), HTTP_HEAD_MAX);
    buffer_init(&client->chunks, cli_mem(), HTTP_CLIENT_BODY_MAX);
}

static void hang_up(struct http_client *client)
{
    if (client->dialed)
        dial_close(&client->dial);
    client->dialed = false;
}

void http_client_release(struct http_client *client)
{
    hang_up(client);
    buffer_release(&client->head);
    buffer_release(&client->chunks);
}

/* Runs the loop once. False: no more input will arrive. */
static bool turn(struct http_client *client)
{
    struct dial *dial = &client->dial;
    if (dial->why[0] != '\0')
        return false;
    uv_run(&client->host->loop, UV_RUN_ONCE);
    if (uv_hrtime() - dial->heard_ns > client->timeout_ms * MILLISECOND)
        dial_give_up(dial, "no answer within --timeout");
    return true;
}

static enum http_outcome read_head(struct http_client *client, struct buffer *request,
                                   struct http_response_head *ret_head)
{
    struct buffer *input = &client->dial.input;
    enum http_parsed parsed;
    size_t used;
    do {
        dial_send(&client->dial, request);
        parsed = http_parse_response(buffer_bytes(input), ret_head, &used);
    } while (parsed == HTTP_PARSED_MORE && turn(client));
    if (parsed == HTTP_PARSED_MORE)
        return input->size == 0 ? HTTP_OUTCOME_NO_REPLY : HTTP_OUTCOME_TRUNCATED;
    if (parsed != HTTP_PARSED_REQUEST)
        return HTTP_OUTCOME_MALFORMED;
    /* The input moves while the body arrives, so the header's fields refer to a copy. */
    buffer_clear(&client->head);
    buffer_append(&client->head, bytes_of(input->data, used));
    buffer_consume(input, used);
    (void)http_parse_response(buffer_bytes(&client->head), ret_head, &used);
    return HTTP_OUTCOME_OK;
}

/* A body that ends with the connection may be truncated unnoticed. Its content has to show that. */
static enum http_outcome read_body(struct http_client *client, struct http_reply *reply)
{
    const struct http_request *framing = &reply->head.framing;
    struct buffer *input = &client->dial.input;
    enum http_parsed parsed = HTTP_PARSED_MORE;
    buffer_clear(&client->chunks);
    do {
        size_t used = 0;
        if (!reply->head.until_close && (input->size > 0 || !framing->has_body))
            parsed =
                http_parse_body(buffer_bytes(input), framing, &client->chunks, &reply->body, &used);
        if (framing->chunked && used > 0)
            buffer_consume(input, used);
        if (client->chunks.failed ||
            max_u64(input->size, framing->body_size) > HTTP_CLIENT_BODY_MAX)
            return HTTP_OUTCOME_TOO_LARGE;
    } while (parsed == HTTP_PARSED_MORE && turn(client));
    if (reply->head.until_close) {
        reply->body = buffer_bytes(input);
        return HTTP_OUTCOME_OK;
    }
    return parsed == HTTP_PARSED_REQUEST ? HTTP_OUTCOME_OK
           : parsed == HTTP_PARSED_MORE  ? HTTP_OUTCOME_TRUNCATED
                                         : HTTP_OUTCOME_MALFORMED;
}

static enum http_outcome exchange(struct http_client *client, struct bytes request,
                                  struct http_reply *reply)
{
    struct buffer unsent;
    buffer_init(&unsent, cli_mem(), INT32_MAX);
    buffer_append(&unsent, request);
    if (!client->dialed)
        dial_open_as(&client->dial, client->host, &client->address, client->server_name,
                     client->tls);
    client->dialed = true;
    client->dial.heard_ns = uv_hrtime();
    buffer_clear(&client->dial.input);
    *reply = (struct http_reply){0};
    enum http_outcome outcome = read_head(client, &unsent, &reply->head);
    buffer_release(&unsent);
    if (outcome == HTTP_OUTCOME_OK)
        outcome = read_body(client, reply);
    if (outcome == HTTP_OUTCOME_OK) {
        if (!reply->head.framing.keep_alive)
            dial_give_up(&client->dial, "the server closes the connection");
        return outcome;
    }
    struct text problem = text_of(reply->problem, sizeof reply->problem);
    if (outcome == HTTP_OUTCOME_TOO_LARGE)
        text_print(&problem, "the response is larger than %zu MiB", HTTP_CLIENT_BODY_MAX >> 20);
    else if (outcome == HTTP_OUTCOME_MALFORMED)
        text_add(&problem, "the response is not valid HTTP/1.1");
    else
        text_print(&problem, "%s%s",
                   outcome == HTTP_OUTCOME_TRUNCATED ? "truncated response: " : "",
                   client->dial.why);
    hang_up(client);
    return outcome;
}

enum http_outcome http_client_send(struct http_client *client, const char *method,
                                   struct bytes target, const char *fields, struct bytes body,
                                   struct http_reply *ret_reply)
{
    char storage[NET_HOST_MAX + 128];
    struct text standard = text_of(storage, sizeof storage);
    text_add(&standard, " HTTP/1.1\r\nUser-Agent: synod/" SYNOD_VERSION "\r\nHost: ");
    if (client->address.local)
        text_add(&standard, "localhost");
    else
        net_address_text(&client->address, &standard);
    text_print(&standard, "\r\nContent-Length: %zu\r\n", body.size);

    struct buffer request;
    buffer_init(&request, cli_mem(), INT32_MAX);
    buffer_text(&request, method);
    buffer_text(&request, " ");
    buffer_append(&request, target);
    buffer_text(&request, storage);
    buffer_text(&request, fields);
    buffer_text(&request, "\r\n");
    buffer_append(&request, body);

    if (client->dialed && client->dial.why[0] != '\0')
        hang_up(client);
    bool reused = client->dialed;
    enum http_outcome outcome = exchange(client, buffer_bytes(&request), ret_reply);
    if (outcome == HTTP_OUTCOME_NO_REPLY && reused)
        outcome = exchange(client, buffer_bytes(&request), ret_reply);
    buffer_release(&request);
    return outcome;
}
