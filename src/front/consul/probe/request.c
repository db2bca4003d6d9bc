/* Writes the request of an HTTP probe, with the defaults of Consul's agent. */
#include "front/consul/probe/request.h"

#include <openssl/evp.h>
#include <stdio.h>

static struct bytes method_of(const struct consul_definition *definition)
{
    return definition->method.size > 0 ? definition->method : bytes_text("GET");
}

/* The first value of a header; empty if there is none. */
static struct bytes header_value(const struct consul_definition *definition, const char *wanted)
{
    struct bytes rest = definition->headers;
    for (struct bytes name, value;
         consul_list_next(&rest, &name) && consul_list_next(&rest, &value);) {
        if (consul_same_name(name, bytes_text(wanted)))
            return value;
    }
    return BYTES_EMPTY;
}

static void write_field(struct buffer *out, struct bytes name, struct bytes value)
{
    buffer_append(out, name);
    buffer_text(out, ": ");
    buffer_append(out, value);
    buffer_text(out, "\r\n");
}

static void write_path(struct buffer *out, struct bytes path)
{
    if (!bytes_begin(path, bytes_text("/")))
        buffer_text(out, "/");
    for (size_t i = 0; i < path.size; i++) {
        char escape[4];
        if (path.data[i] > ' ' && path.data[i] < 0x80) {
            buffer_u8(out, path.data[i]);
        } else {
            snprintf(escape, sizeof escape, "%%%02X", path.data[i]);
            buffer_text(out, escape);
        }
    }
}

/* Takes one byte or one %XX escape. */
static uint8_t take_unescaped(struct bytes *rest)
{
    uint8_t c = bytes_take(rest, 1).data[0];
    if (c != '%' || rest->size < 2 || hex_value(rest->data[0]) < 0 || hex_value(rest->data[1]) < 0)
        return c;
    const uint8_t *digits = bytes_take(rest, 2).data;
    return (uint8_t)(hex_value(digits[0]) * 16 + hex_value(digits[1]));
}

static void write_credentials(struct buffer *out, struct bytes rest)
{
    bool needs_colon = memchr(rest.data, ':', rest.size) == NULL;
    buffer_text(out, "Authorization: Basic ");
    while (rest.size > 0 || needs_colon) {
        uint8_t group[3];
        uint8_t encoded[5];
        int size = 0;
        while (size < 3 && rest.size > 0)
            group[size++] = take_unescaped(&rest);
        if (size < 3 && needs_colon) {
            group[size++] = ':';
            needs_colon = false;
        }
        buffer_append(out, bytes_of(encoded, (size_t)EVP_EncodeBlock(encoded, group, size)));
    }
    buffer_text(out, "\r\n");
}

/* A check cannot set the fields that frame the request, so it cannot append a second one. */
static void write_headers(struct buffer *out, struct bytes rest)
{
    static const char *const reserved[] = {"Host", "Connection", "Content-Length",
                                           "Transfer-Encoding"};
    for (struct bytes name, value;
         consul_list_next(&rest, &name) && consul_list_next(&rest, &value);) {
        bool skip = false;
        for (size_t i = 0; i < COUNT_OF(reserved); i++)
            skip |= consul_same_name(name, bytes_text(reserved[i]));
        if (!skip)
            write_field(out, name, value);
    }
}

void probe_request_write(const struct consul_definition *definition,
                         const struct consul_target *target, struct buffer *out)
{
    struct bytes method = method_of(definition);
    struct bytes host = header_value(definition, "Host");
    buffer_append(out, method);
    buffer_text(out, " ");
    write_path(out, target->path);
    buffer_text(out, " HTTP/1.1\r\n");
    write_field(out, bytes_text("Host"), host.size > 0 ? host : target->authority);
    if (header_value(definition, "User-Agent").size == 0)
        buffer_text(out, "User-Agent: Consul Health Check\r\n");
    if (header_value(definition, "Accept").size == 0)
        buffer_text(out, "Accept: text/plain, text/*, */*\r\n");
    if (header_value(definition, "Authorization").size == 0 && target->credentials.size > 0)
        write_credentials(out, target->credentials);
    write_headers(out, definition->headers);
    if (definition->body.size > 0 || bytes_is(method, "POST") || bytes_is(method, "PUT") ||
        bytes_is(method, "PATCH")) {
        char digits[24];
        snprintf(digits, sizeof digits, "%zu", definition->body.size);
        write_field(out, bytes_text("Content-Length"), bytes_text(digits));
    }
    buffer_text(out, CONSUL_PROBE_HEADER ": 1\r\nConnection: close\r\n\r\n");
    buffer_append(out, definition->body);
}

void probe_label(const struct consul_definition *definition, const struct consul_target *target,
                 struct text *text)
{
    struct bytes url = definition->target;
    struct bytes credentials = target->credentials;
    const uint8_t *colon =
        credentials.size > 0 ? memchr(credentials.data, ':', credentials.size) : NULL;
    if (definition->type == CONSUL_CHECK_TCP) {
        text_add(text, "TCP connect ");
    } else {
        text_add(text, "HTTP ");
        text_bytes(text, method_of(definition));
        text_add(text, " ");
    }
    if (colon != NULL) {
        text_bytes(text, bytes_of(url.data, (size_t)(colon - url.data)));
        text_add(text, ":xxxxx");
        url = bytes_from(url, (size_t)(credentials.data - url.data) + credentials.size);
    }
    text_bytes(text, url);
}
