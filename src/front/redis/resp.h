/* RESP, the wire format of Redis, in versions 2 and 3. These functions do no I/O. */
#ifndef SYNOD_FRONT_REDIS_RESP_H
#define SYNOD_FRONT_REDIS_RESP_H

#include "base/base.h"

#define RESP_WORDS_MAX 65536 /* in a request */
#define RESP_LINE_MAX 16384u /* bytes of an inline command, or of an error */

enum resp_type {
    RESP_STATUS = '+',
    RESP_ERROR = '-',
    RESP_INTEGER = ':',
    RESP_BULK = '$',
    RESP_ARRAY = '*',
    RESP_MAP = '%',  /* in RESP 2 an array of twice the length */
    RESP_PUSH = '>', /* in RESP 2 an array */
};

enum resp_parsed {
    RESP_MORE, /* the input ends too early; nothing was taken */
    RESP_WHOLE,
    RESP_BAD,
};

/* A RESP2 value. For an array, only its header. */
struct resp_token {
    enum resp_type type;
    int64_t number;    /* an integer; or a length, where -1 is null */
    struct bytes text; /* borrowed from the input */
};

/* Parses a decimal number as Redis does: no plus sign, no leading zero, no space. */
bool resp_number(struct bytes text, int64_t *ret_number);
/* Takes a token from the front of the input. */
enum resp_parsed resp_token(struct bytes *input, struct resp_token *ret_token);

/* The progress of scanning one request; zeroed for a new one. It ensures that nothing is scanned
 * twice, however fragmented the input is. */
struct resp_scan {
    size_t size;
    uint32_t words; /* in the request; for an inline command, an upper bound */
    uint32_t seen;
};

/* Finds the end of the first request in the input: an array of bulk strings, or an inline command.
 * Also returns RESP_BAD if the request announces more than `size_max` bytes. */
enum resp_parsed resp_scan(struct resp_scan *scan, struct bytes input, size_t size_max);
/* Splits a complete request into words, which borrow from it. An inline command is unquoted in
 * place. Returns false if its quotes are unbalanced. */
bool resp_words(uint8_t *request, const struct resp_scan *scan, struct bytes *ret_words,
                uint32_t *ret_count);

/* An output buffer. Exceeding its limit sets its `failed` flag, which stays set. */
struct resp {
    struct buffer bytes;
    bool version3;
};

/* An integer, or the header of an array, a map or a push. */
void resp_header(struct resp *out, enum resp_type type, int64_t number);
/* The same, inserted at `offset`, for callers that count elements while writing them. */
void resp_header_at(struct resp *out, size_t offset, enum resp_type type, int64_t number);
/* An integer that is not negative. */
void resp_count(struct resp *out, uint64_t count);
/* A status or an error; ends of lines in it become spaces. */
void resp_line(struct resp *out, enum resp_type type, struct bytes line);
void resp_status(struct resp *out, const char *status);
/* Bulk strings. */
void resp_bulk(struct resp *out, struct bytes bytes);
void resp_text(struct resp *out, const char *text);
void resp_decimal(struct resp *out, uint64_t number);
/* RESP 2 has one null for bulk strings and one for arrays. */
void resp_null(struct resp *out, enum resp_type type);
/* A field of a map. */
void resp_named_count(struct resp *out, const char *name, uint64_t count);
void resp_named_text(struct resp *out, const char *name, const char *text);

#endif
