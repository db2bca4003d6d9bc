/* Content negotiation: what a client accepts, and compressed responses. */
#include "front/consul/api.h"

#define ZLIB_CONST
#include <strings.h>
#include <zlib.h>

/* The minimum is Consul's. The maximum bounds the time that one response takes on the core thread.
 */
#define GZIP_BYTES_MIN 1400u
#define GZIP_BYTES_MAX ((size_t)1024 * 1024)
#define GZIP_WINDOW_BITS (16 + MAX_WBITS)
#define GZIP_MEMORY_LEVEL 6
#define HEADERS_MAX 16u

static bool accepts_gzip(struct bytes list)
{
    while (list.size > 0) {
        struct bytes weight = bytes_cut(&list, ',');
        struct bytes name = bytes_cut(&weight, ';');
        while (bytes_begin(name, bytes_text(" ")))
            name = bytes_from(name, 1);
        if (name.size < 4 || strncasecmp((const char *)name.data, "gzip", 4) != 0)
            continue;
        bool wanted = weight.size == 0;
        for (size_t i = 0; i < weight.size; i++)
            wanted |= weight.data[i] >= '1' && weight.data[i] <= '9';
        return wanted;
    }
    return false;
}

bool request_prefers(const struct route_request *request, const char *type)
{
    struct bytes value;
    return http_header_value(request, "Accept", &value) && bytes_begin(value, bytes_text(type));
}

void query_negotiate(struct query *query, const struct route_request *request)
{
    struct bytes value;
    query->prefers_text = request_prefers(request, "text/plain");
    /* Go clients accept gzip by default, and compressing stored values makes a read up to 14 times
     * as costly. Records of the catalog compress for less than it costs to encode them. */
    bool has_values =
        query->endpoint == consul_kv_endpoints || query->endpoint == consul_txn_endpoints;
    query->accepts_gzip =
        !has_values && http_header_value(request, "Accept-Encoding", &value) && accepts_gzip(value);
}

void query_compress(const struct query *query, struct bytes body, struct buffer *out)
{
    if (!query->accepts_gzip || body.size < GZIP_BYTES_MIN || body.size > GZIP_BYTES_MAX)
        return;
    z_stream stream = {.next_in = body.data,
                       .avail_in = (uInt)body.size,
                       .next_out = buffer_extend(out, body.size),
                       .avail_out = (uInt)body.size};
    out->size = 0;
    if (out->failed || deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW_BITS,
                                    GZIP_MEMORY_LEVEL, Z_DEFAULT_STRATEGY) != Z_OK)
        return;
    if (deflate(&stream, Z_FINISH) == Z_STREAM_END) /* otherwise it would not be smaller */
        out->size = stream.total_out;
    (void)deflateEnd(&stream);
}

void query_send(struct query *query, const struct http_response *response, struct bytes compressed)
{
    struct http_header headers[HEADERS_MAX] = {{"Content-Encoding", "gzip"},
                                               {"Vary", "Accept-Encoding"}};
    struct http_response sent = *response;
    if (compressed.size > 0) {
        for (size_t i = 0; sent.headers != NULL && sent.headers[i].name != NULL; i++) {
            ensure(i + 3 < HEADERS_MAX);
            headers[i + 2] = sent.headers[i];
        }
        sent.headers = headers;
        sent.body = compressed;
    }
    http_respond(query->call, &sent);
}
