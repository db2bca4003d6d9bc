/* The pieces of HTTP's syntax (RFC 9110, section 5) that the client's response parser shares with
 * the server's request parser. */
#ifndef SYNOD_NET_HTTP_SYNTAX_H
#define SYNOD_NET_HTTP_SYNTAX_H

#include "base/base.h"

#include <strings.h>

/* Compares a field name or a token, ignoring case. */
static inline bool http_token_is(struct bytes token, const char *text)
{
    return token.size == strlen(text) &&
           strncasecmp((const char *)token.data, text, token.size) == 0;
}

/* Removes spaces and tabs from both ends. */
static inline struct bytes http_trim(struct bytes text)
{
    while (text.size > 0 && (text.data[0] == ' ' || text.data[0] == '\t'))
        text = bytes_from(text, 1);
    while (text.size > 0 && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t'))
        text.size--;
    return text;
}

/* Does a comma-separated list contain the token? */
static inline bool http_list_has(struct bytes list, const char *token)
{
    while (list.size > 0) {
        if (http_token_is(http_trim(bytes_cut(&list, ',')), token))
            return true;
    }
    return false;
}

/* Finds the first field with this name. `fields` alternates names and values, each written by
 * buffer_sized. If there is none, the value is empty and the result false. */
static inline bool http_fields_find(struct bytes fields, const char *name, struct bytes *ret_value)
{
    for (struct reader r = reader_of(fields); reader_left(&r) > 0 && !r.failed;) {
        struct bytes found = read_sized(&r);
        *ret_value = read_sized(&r);
        if (http_token_is(found, name))
            return true;
    }
    *ret_value = BYTES_EMPTY;
    return false;
}

/* False unless the text is only digits of this base, with a value of at most INT64_MAX. */
static inline bool http_parse_size(struct bytes text, unsigned base, uint64_t *ret_size)
{
    struct reader r = reader_of(text);
    *ret_size = read_digits(&r, base, INT64_MAX);
    return reader_done(&r);
}

#endif
