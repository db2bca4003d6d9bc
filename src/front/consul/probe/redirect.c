/* Resolves the location of a redirect (RFC 3986, section 5), and decides what the next request
 * keeps of the last one. */
#include "front/consul/probe/redirect.h"

#include "net/http/syntax.h"

bool redirect_is_followed(const struct consul_definition *definition, unsigned status)
{
    struct bytes mark;
    (void)http_fields_find(definition->headers, CONSUL_PROBE_HEADER, &mark);
    return ((status >= 301 && status <= 303) || status == 307 || status == 308) &&
           !bytes_is(mark, CONSUL_NO_REDIRECTS);
}

/* Takes the bytes before the first of `stops`. */
static struct bytes take_until(struct bytes *text, const char *stops)
{
    size_t size = 0;
    while (size < text->size && strchr(stops, text->data[size]) == NULL)
        size++;
    return bytes_take(text, size);
}

/* Appends each segment with a slash before it, and resolves "." and "..". The URL's path begins at
 * `root`. */
static void append_segments(struct buffer *url, size_t root, struct bytes path)
{
    for (bool last = false; !last;) {
        struct bytes segment = take_until(&path, "/");
        bool dots = bytes_is(segment, ".") || bytes_is(segment, "..");
        last = bytes_take(&path, 1).size == 0;
        while (bytes_is(segment, "..") && url->size > root && url->data[--url->size] != '/')
            continue;
        buffer_text(url, !dots || last ? "/" : "");
        buffer_append(url, dots ? BYTES_EMPTY : segment);
    }
}

/* Appends the path and query that a reference stands for. `base` is the same part of a URL. */
static void append_resolved(struct buffer *url, struct bytes base, struct bytes reference)
{
    size_t root = url->size;
    struct bytes base_path = take_until(&base, "?");
    struct bytes path = take_until(&reference, "?");
    if (bytes_begin(path, bytes_text("/"))) {
        append_segments(url, root, bytes_from(path, 1));
    } else if (path.size > 0) {
        while (base_path.size > 0 && base_path.data[--base_path.size] != '/')
            continue;
        buffer_append(url, base_path);
        append_segments(url, root, path);
    } else {
        buffer_append(url, base_path);
    }
    buffer_append(url, path.size > 0 || reference.size > 0 ? reference : base);
}

static void resolve(struct bytes base, struct bytes location, struct buffer *url)
{
    struct bytes reference = take_until(&location, "#");
    struct bytes rest = reference;
    struct bytes scheme = take_until(&base, ":");
    struct bytes first = take_until(&rest, ":/?");
    bool has_scheme = bytes_begin(rest, bytes_text(":"));
    reference = has_scheme ? bytes_from(rest, 1) : reference;
    bool absolute = has_scheme || bytes_begin(reference, bytes_text("//"));
    base = bytes_from(base, 1);
    struct bytes *source = absolute ? &reference : &base;
    buffer_append(url, has_scheme ? first : scheme);
    buffer_text(url, ":");
    buffer_append(url, bytes_take(source, 2));
    buffer_append(url, take_until(source, "/?#"));
    append_resolved(url, absolute ? BYTES_EMPTY : take_until(&base, "#"), reference);
}

const char *redirect_follow(struct consul_definition *definition, unsigned status,
                            struct bytes location, struct buffer *url)
{
    struct consul_target from;
    struct consul_target to;
    (void)consul_target_parse(definition, &from);
    resolve(definition->target, location, url);
    if (url->failed)
        return "it is too long";
    definition->target = buffer_bytes(url);
    const char *problem = consul_target_parse(definition, &to);
    if (problem != NULL)
        return problem;
    bool same_host = strcasecmp(from.address.host, to.address.host) == 0;
    if (!same_host)
        definition->server_name = BYTES_EMPTY;
    if (!same_host || (from.address.tls && !to.address.tls))
        definition->headers = BYTES_EMPTY;
    if (status <= 303) {
        definition->method =
            bytes_is(definition->method, "HEAD") ? definition->method : BYTES_EMPTY;
        definition->body = BYTES_EMPTY;
    }
    return NULL;
}
