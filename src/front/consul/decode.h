/* Reading JSON request bodies the way Go does: field names match in any case, null is the same as
 * absent, and unknown fields are ignored. Underscores in names are ignored too, because Consul
 * accepts the spelling of its configuration files.
 *
 * The first error is kept and later reads yield zeros, so a handler checks once, with decode_ok.
 * Results live until the handler returns. */
#ifndef SYNOD_FRONT_CONSUL_DECODE_H
#define SYNOD_FRONT_CONSUL_DECODE_H

#include "front/consul/api.h"

#include <jansson.h>

struct decoder {
    struct query *query; /* NULL in an agent, which reads `code` and `error` after a failure */
    struct arena *arena;
    enum grpc_code code;
    struct bytes body;
    json_t *root;
    char error[256]; /* empty: none */
    bool restored;   /* an agent has accepted this registration, perhaps in an earlier release */
};

struct decoder decoder_of(struct query *query, struct bytes body);
void decoder_release(struct decoder *d);
/* Parses the body, whose top level must be of this type. Returns NULL for null or an error. */
json_t *decode_root(struct decoder *d, json_type type);
/* Records an error about a field, unless there is one already. */
void decode_fail(struct decoder *d, const char *name, const char *problem);
/* Like query_fail_with and query_fail, but they also work without a query. */
bool decode_refuse_with(struct decoder *d, enum grpc_code code, const char *format,
                        struct bytes value);
bool decode_refuse(struct decoder *d, enum grpc_code code, const char *text);
/* False: there was an error, and the call has failed with `prefix` before its text. */
bool decode_ok(struct decoder *d, const char *prefix);
/* The same with Consul's usual prefix. */
bool decode_done(struct decoder *d);

bool decode_names_match(const char *given, const char *name);
/* The field, even if it is null. `object` may be NULL, here and below. */
json_t *decode_find(json_t *object, const char *name);
/* `value` if it has this type, and NULL if it is null. `name` is for the error. */
json_t *decode_as(struct decoder *d, json_t *value, json_type type, const char *name);
json_t *decode_field(struct decoder *d, json_t *object, const char *name, json_type type);

struct bytes decode_string(struct decoder *d, json_t *object, const char *name);
struct bytes decode_base64(struct decoder *d, json_t *object, const char *name);
bool decode_bool(struct decoder *d, json_t *object, const char *name);
uint64_t decode_number(struct decoder *d, json_t *object, const char *name, uint64_t max);
/* A Go duration, or a number of nanoseconds. `absent` is returned if there is none. */
int64_t decode_duration(struct decoder *d, json_t *object, const char *name, int64_t absent);
/* Go's text for a string that is no duration. */
void explain_duration(struct text *text, struct bytes value);

/* A packed list (service/consul/records.h) under construction, in the request's arena. */
struct packed {
    struct bytes bytes;
    size_t capacity;
};

void packed_add(struct decoder *d, struct packed *list, struct bytes item);
struct bytes decode_list(struct decoder *d, json_t *object, const char *name);
/* An object of strings, ordered by name. */
struct bytes decode_map(struct decoder *d, json_t *object, const char *name);
/* The names of an object's fields, sorted; terminated by NULL. */
const char **decode_names(struct decoder *d, json_t *object);

static inline struct bytes json_bytes(const json_t *string)
{
    return bytes_of(json_string_value(string), json_string_length(string));
}

#endif
