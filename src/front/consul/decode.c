/* Typed access to JSON bodies, over Jansson. */
#include "front/consul/decode.h"

#include "base/json_text.h"
#include "net/base64.h"

#include <ctype.h>
#include <stdlib.h>

#define PARSE_FLAGS (JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK | JSON_ALLOW_NUL)
#define ITEMS_MAX 1024u   /* of a list or a map, which filters search for every record */
#define VALUES_MAX 65536u /* of a body; Jansson needs up to 250 bytes for each */
#define ESCAPE_SIZE (sizeof "\\u0000" - 1)
#define HIGH_SURROGATES 0xd800u
#define LOW_SURROGATES 0xdc00u
#define SURROGATES_END 0xe000u

struct decoder decoder_of(struct query *query, struct bytes body)
{
    return (struct decoder){.query = query, .arena = query_arena(query), .body = body};
}

void decoder_release(struct decoder *d)
{
    json_decref(d->root);
}

void decode_fail(struct decoder *d, const char *name, const char *problem)
{
    if (d->error[0] == '\0')
        snprintf(d->error, sizeof d->error, "%s %s", name, problem);
}

/* Only an object or an array holds more than one value. The parser ignores what follows it. */
static size_t count_values(struct bytes body)
{
    struct json_scanner scanner = {0};
    while (body.size > 0 && isspace(body.data[0]))
        body = bytes_from(body, 1);
    if (body.size > 0 && (body.data[0] == '{' || body.data[0] == '['))
        (void)json_scan(&scanner, body);
    return scanner.values;
}

static uint8_t take_after_spaces(struct bytes *text)
{
    while (text->size > 0 && isspace(text->data[0]))
        *text = bytes_from(*text, 1);
    return text->size > 0 ? bytes_take(text, 1).data[0] : 0;
}

/* Takes a colon and a nonempty array of bytes from the text, or nothing. */
static bool take_byte_array(struct bytes *text, struct buffer *bytes)
{
    struct bytes rest = *text;
    uint8_t next = take_after_spaces(&rest);
    if (next != ':' || take_after_spaces(&rest) != '[')
        return false;
    buffer_clear(bytes);
    do {
        unsigned value = (unsigned)take_after_spaces(&rest) - '0';
        if (value > 9)
            return false;
        while (value > 0 && value <= UINT8_MAX && rest.size > 0 && isdigit(rest.data[0]))
            value = 10 * value + bytes_take(&rest, 1).data[0] - '0';
        next = take_after_spaces(&rest);
        if (value > UINT8_MAX || (next != ',' && next != ']'))
            return false;
        buffer_u8(bytes, (uint8_t)value);
    } while (next == ',');
    *text = rest;
    return true;
}

/* Rewrites each Value that is an array of bytes as base64, which Jansson holds as one value. */
static struct bytes pack_byte_arrays(struct arena *arena, struct bytes body)
{
    const struct bytes name = bytes_text("\"Value\"");
    struct buffer out = buffer_over(arena_alloc(arena, 2 * body.size), 2 * body.size);
    struct buffer bytes = buffer_over(arena_alloc(arena, body.size), body.size);
    struct json_scanner scanner = {0};
    while (body.size > 0) {
        bool named = !scanner.in_string && body.size >= name.size &&
                     consul_same_name(bytes_of(body.data, name.size), name);
        struct bytes part = bytes_take(&body, named ? name.size : 1);
        (void)json_scan(&scanner, part);
        buffer_append(&out, part);
        if (named && take_byte_array(&body, &bytes)) {
            struct json json = json_into(&out);
            buffer_u8(&out, ':');
            json_base64(&json, NULL, buffer_bytes(&bytes));
        }
    }
    return buffer_bytes(&out);
}

/* The UTF-16 code unit of the escape that begins the text, or 0 if there is no such escape. */
static uint64_t escaped_unit(struct bytes text)
{
    uint8_t unit[2];
    struct reader r = reader_of(text);
    if (!read_if(&r, "\\u"))
        return 0;
    read_hex(&r, unit, sizeof unit);
    return r.failed ? 0 : (uint64_t)unit[0] << 8 | unit[1];
}

/* Like Go's decoder, replaces each invalid byte and each unpaired surrogate with U+FFFD. */
static struct bytes repair_characters(struct arena *arena, struct bytes body)
{
    const struct bytes replacement = bytes_text("\xef\xbf\xbd");
    size_t capacity = replacement.size * body.size;
    struct buffer out = buffer_over(arena_alloc(arena, capacity), capacity);
    while (body.size > 0) {
        uint64_t unit = escaped_unit(body);
        size_t size = bytes_begin(body, bytes_text("\\\\")) ? 2 : utf8_size(body);
        bool valid = size > 0;
        if (unit >= HIGH_SURROGATES && unit < SURROGATES_END) {
            uint64_t next = escaped_unit(bytes_from(body, ESCAPE_SIZE));
            valid = unit < LOW_SURROGATES && next >= LOW_SURROGATES && next < SURROGATES_END;
            size = valid ? 2 * ESCAPE_SIZE : ESCAPE_SIZE;
        }
        struct bytes character = bytes_take(&body, max_u64(size, 1));
        buffer_append(&out, valid ? character : replacement);
    }
    return buffer_bytes(&out);
}

json_t *decode_root(struct decoder *d, json_type type)
{
    json_error_t error;
    struct bytes body = d->body;
    if (body.size == 0) {
        snprintf(d->error, sizeof d->error, "EOF");
        return NULL;
    }
    size_t values = count_values(body);
    if (values > VALUES_MAX && type == JSON_ARRAY) { /* a transaction */
        body = pack_byte_arrays(d->arena, body);
        values = count_values(body);
    }
    if (values > VALUES_MAX) {
        decode_fail(d, "the body", "has more than 65,536 JSON values; send fewer");
        return NULL;
    }
    d->root = json_loadb((const char *)body.data, body.size, PARSE_FLAGS, &error);
    if (d->root == NULL && json_error_code(&error) != json_error_numeric_overflow) {
        body = repair_characters(d->arena, body);
        d->root = json_loadb((const char *)body.data, body.size, PARSE_FLAGS, &error);
    }
    if (d->root == NULL && json_error_code(&error) == json_error_numeric_overflow) {
        body = quote_long_integers(d->arena, repair_characters(d->arena, body));
        d->root = json_loadb((const char *)body.data, body.size, PARSE_FLAGS, &error);
    }
    if (d->root == NULL)
        decode_fail(d, "invalid JSON:", error.text);
    return decode_as(d, d->root, type, "the body");
}

bool decode_refuse_with(struct decoder *d, enum grpc_code code, const char *format,
                        struct bytes value)
{
    if (d->query != NULL)
        return query_fail_with(d->query, code, format, value);
    char storage[sizeof d->error - 1];
    struct buffer text = buffer_over(storage, sizeof storage);
    consul_format(&text, format, value);
    (void)bytes_to_string(buffer_bytes(&text), d->error, sizeof d->error);
    d->code = code;
    return false;
}

bool decode_refuse(struct decoder *d, enum grpc_code code, const char *text)
{
    return decode_refuse_with(d, code, "%s", bytes_text(text));
}

bool decode_ok(struct decoder *d, const char *prefix)
{
    char text[2 * sizeof d->error];
    if (d->error[0] == '\0')
        return true;
    snprintf(text, sizeof text, "%s%s", prefix, d->error);
    return decode_refuse(d, ERROR_400, text);
}

bool decode_done(struct decoder *d)
{
    return decode_ok(d, d->query != NULL || d->body.size > 0 ? "Request decode failed: " : "");
}

/* --- Fields ----------------------------------------------------------------------------------- */

bool decode_names_match(const char *given, const char *name)
{
    for (;; given++, name++) {
        while (*given == '_')
            given++;
        if (tolower((unsigned char)*given) != tolower((unsigned char)*name))
            return false;
        if (*name == '\0')
            return true;
    }
}

json_t *decode_find(json_t *object, const char *name)
{
    json_t *last = NULL;
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        if (decode_names_match(json_object_iter_key(at), name))
            last = json_object_iter_value(at);
    }
    return last;
}

json_t *decode_as(struct decoder *d, json_t *value, json_type type, const char *name)
{
    if (value == NULL || json_is_null(value))
        return NULL;
    if (json_typeof(value) == type)
        return value;
    decode_fail(d, name,
                type == JSON_OBJECT  ? "must be an object"
                : type == JSON_ARRAY ? "must be an array"
                                     : "must be a string");
    return NULL;
}

json_t *decode_field(struct decoder *d, json_t *object, const char *name, json_type type)
{
    return decode_as(d, decode_find(object, name), type, name);
}

struct bytes decode_string(struct decoder *d, json_t *object, const char *name)
{
    return json_bytes(decode_field(d, object, name, JSON_STRING));
}

static struct bytes decode_byte_array(struct decoder *d, const json_t *array, const char *name)
{
    uint8_t *bytes = arena_alloc(d->arena, json_array_size(array));
    for (size_t i = 0; i < json_array_size(array); i++) {
        const json_t *item = json_array_get(array, i);
        bytes[i] = (uint8_t)json_integer_value(item);
        if (!json_is_integer(item) || bytes[i] != json_integer_value(item))
            decode_fail(d, name, "must be base64, or an array of bytes");
    }
    return bytes_of(bytes, json_array_size(array));
}

/* Go requires the padding, and skips line breaks. It accepts an array of numbers too. */
struct bytes decode_base64(struct decoder *d, json_t *object, const char *name)
{
    if (json_is_array(decode_find(object, name)))
        return decode_byte_array(d, decode_find(object, name), name);
    struct bytes text = decode_string(d, object, name);
    struct buffer out = buffer_over(arena_alloc(d->arena, text.size), text.size);
    if (!base64_decode(text, BASE64_STANDARD, &out))
        decode_fail(d, name, "has illegal base64 data");
    return buffer_bytes(&out);
}

bool decode_bool(struct decoder *d, json_t *object, const char *name)
{
    const json_t *value = decode_find(object, name);
    if (value != NULL && !json_is_null(value) && !json_is_boolean(value))
        decode_fail(d, name, "must be true or false");
    return json_is_true(value);
}

uint64_t decode_number(struct decoder *d, json_t *object, const char *name, uint64_t max)
{
    const json_t *value = decode_find(object, name);
    if (value == NULL || json_is_null(value))
        return 0;
    if (json_is_integer(value) && json_integer_value(value) >= 0 &&
        (uint64_t)json_integer_value(value) <= max)
        return (uint64_t)json_integer_value(value);
    uint64_t number;
    if (unquote_long_integer(json_bytes(value), &number) && number <= max)
        return number;
    char problem[64];
    snprintf(problem, sizeof problem, "must be an integer from 0 to %" PRIu64, max);
    decode_fail(d, name, problem);
    return 0;
}

void explain_duration(struct text *text, struct bytes value)
{
    size_t unit = value.size;
    while (unit > 0 && !isdigit(value.data[unit - 1]))
        unit--;
    if (unit == 0 || isalpha(value.data[0])) {
        text_add(text, "time: invalid duration ");
    } else if (unit == value.size) {
        text_add(text, "time: missing unit in duration ");
    } else {
        text_add(text, "time: unknown unit ");
        text_bytes(text, bytes_from(value, unit));
        text_add(text, " in duration ");
    }
    text_bytes(text, value);
}

int64_t decode_duration(struct decoder *d, json_t *object, const char *name, int64_t absent)
{
    const json_t *value = decode_find(object, name);
    int64_t ns = 0;
    if (value == NULL || json_is_null(value) ||
        (json_is_string(value) && json_string_length(value) == 0))
        return absent;
    if (json_is_integer(value))
        return json_integer_value(value);
    if (json_is_real(value) && json_real_value(value) > -9e18 && json_real_value(value) < 9e18)
        return (int64_t)json_real_value(value);
    if (!json_is_string(value)) {
        decode_fail(d, name, "must be a duration such as \"10s\"");
    } else if (!consul_parse_duration(json_bytes(value), &ns) && d->error[0] == '\0') {
        struct text text = text_of(d->error, sizeof d->error);
        explain_duration(&text, json_bytes(value));
    }
    return ns;
}

/* --- Lists and maps --------------------------------------------------------------------------- */

void packed_add(struct decoder *d, struct packed *list, struct bytes item)
{
    size_t size = list->bytes.size;
    size_t needed = size + VARINT_SIZE_MAX + item.size;
    uint8_t *data = (uint8_t *)list->bytes.data;
    if (data == NULL || needed > list->capacity) {
        list->capacity = 2 * needed;
        data = arena_alloc(d->arena, list->capacity);
        (void)bytes_copy(data, list->bytes);
    }
    size += store_varint(data + size, item.size);
    list->bytes = bytes_of(data, size + bytes_copy(data + size, item).size);
}

struct bytes decode_list(struct decoder *d, json_t *object, const char *name)
{
    json_t *array = decode_field(d, object, name, JSON_ARRAY);
    struct packed list = {0};
    if (json_array_size(array) > ITEMS_MAX)
        decode_fail(d, name, "may have 1024 items");
    for (size_t i = 0; i < json_array_size(array); i++)
        packed_add(d, &list, json_bytes(decode_as(d, json_array_get(array, i), JSON_STRING, name)));
    return list.bytes;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

const char **decode_names(struct decoder *d, json_t *object)
{
    size_t count = 0;
    const char **names =
        (const char **)arena_zero(d->arena, (json_object_size(object) + 1) * sizeof *names);
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at))
        names[count++] = json_object_iter_key(at);
    qsort((void *)names, count, sizeof *names, compare_names);
    return names;
}

struct bytes decode_map(struct decoder *d, json_t *object, const char *name)
{
    json_t *map = decode_field(d, object, name, JSON_OBJECT);
    struct packed list = {0};
    if (json_object_size(map) > ITEMS_MAX)
        decode_fail(d, name, "may have 1024 items");
    for (const char **key = decode_names(d, map); *key != NULL; key++) {
        packed_add(d, &list, bytes_text(*key));
        packed_add(d, &list,
                   json_bytes(decode_as(d, json_object_get(map, *key), JSON_STRING,
                                        "each value of a map")));
    }
    return list.bytes;
}
