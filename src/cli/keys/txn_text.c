/*
 * Parses the text of `synod txn` into a TxnRequest.
 *
 * Words are unquoted in place, which never lengthens them. So the messages point into the text.
 */
#include "cli/keys/keys.h"

#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#define WORDS_MAX 8

struct words {
    ProtobufCBinaryData word[WORDS_MAX];
    bool quoted[WORDS_MAX];
    size_t count;
};

PRINTF_LIKE(2) static bool fail(struct txn_text *txn, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(txn->error, sizeof txn->error, format, arguments);
    va_end(arguments);
    return false;
}

/* Keywords ignore case. */
static bool is_word(ProtobufCBinaryData word, const char *text)
{
    return word.len == strlen(text) && strncasecmp((const char *)word.data, text, word.len) == 0;
}

/* The byte that the escape at `at` (after the backslash) stands for; moves past it; -1 if bad. */
static int unescape(const char **at, const char *end)
{
    if (*at == end)
        return -1;
    char c = *(*at)++;
    switch (c) {
    case 'n':
        return '\n';
    case 't':
        return '\t';
    case 'r':
        return '\r';
    case '"':
    case '\\':
        return c;
    case 'x':
        if (end - *at < 2 || hex_value((*at)[0]) < 0 || hex_value((*at)[1]) < 0)
            return -1;
        *at += 2;
        return hex_value((*at)[-2]) * 16 + hex_value((*at)[-1]);
    default:
        return -1;
    }
}

/* Unquotes in place the word that begins at *at. */
static bool quoted_word(struct txn_text *txn, const char **at, const char *end,
                        ProtobufCBinaryData *ret_word)
{
    uint8_t *out = (uint8_t *)(uintptr_t)*at;
    *ret_word = (ProtobufCBinaryData){0, out};
    for (++*at; *at < end && **at != '"';) {
        int byte = (uint8_t)*(*at)++;
        if (byte == '\\')
            byte = unescape(at, end);
        if (byte < 0)
            return fail(txn, "unknown escape in quotes");
        out[ret_word->len++] = (uint8_t)byte;
    }
    if (*at == end)
        return fail(txn, "missing closing quote");
    ++*at;
    if (*at < end && **at != ' ' && **at != '\t' && **at != '\r')
        return fail(txn,
                    "a space must follow a closing quote; write \\\" for a quote inside quotes");
    return true;
}

static bool split_words(struct txn_text *txn, const char *at, const char *end,
                        struct words *ret_words)
{
    ret_words->count = 0;
    for (;;) {
        while (at < end && (*at == ' ' || *at == '\t' || *at == '\r'))
            at++;
        if (at == end || (*at == '#' && ret_words->count == 0))
            return true;
        if (ret_words->count == WORDS_MAX)
            return fail(txn, "too many words");
        ProtobufCBinaryData *word = &ret_words->word[ret_words->count++];
        ret_words->quoted[ret_words->count - 1] = *at == '"';
        if (*at == '"') {
            if (!quoted_word(txn, &at, end, word))
                return false;
            continue;
        }
        *word = (ProtobufCBinaryData){0, (uint8_t *)(uintptr_t)at};
        while (at < end && *at != ' ' && *at != '\t' && *at != '\r')
            at++;
        word->len = (size_t)((const uint8_t *)at - word->data);
    }
}

static bool read_number(struct txn_text *txn, ProtobufCBinaryData word, int64_t *ret_number)
{
    char text[32];
    snprintf(text, sizeof text, "%.*s", (int)word.len, (const char *)word.data);
    if (word.len < sizeof text && number_parse(text, ret_number))
        return true;
    return fail(txn, "\"%s\" is not a number", text);
}

static bool read_lease(struct txn_text *txn, ProtobufCBinaryData word, int64_t *ret_id)
{
    char text[32];
    snprintf(text, sizeof text, "%.*s", (int)word.len, (const char *)word.data);
    if (word.len < sizeof text && lease_parse(text, ret_id))
        return true;
    return fail(txn, "invalid lease ID \"%s\"", text);
}

static bool read_operand(struct txn_text *txn, Etcdserverpb__Compare *compare,
                         ProtobufCBinaryData operand)
{
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        return read_number(txn, operand, &compare->version);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        return read_number(txn, operand, &compare->create_revision);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        return read_number(txn, operand, &compare->mod_revision);
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
        return read_lease(txn, operand, &compare->lease);
    default:
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        compare->value = operand;
        return true;
    }
}

static bool parse_compare(struct txn_text *txn, const struct words *words)
{
    static const char *const targets[] = {"version", "create", "mod", "value", "lease"};
    static const char *const results[] = {"=", ">", "<", "!="};
    size_t target = 0;
    size_t result = 0;
    if (words->count != 5)
        return fail(txn, "expected: if TARGET KEY OPERATOR OPERAND");
    while (target < 5 && !is_word(words->word[1], targets[target]))
        target++;
    while (result < 4 && !is_word(words->word[3], results[result]))
        result++;
    if (target == 5)
        return fail(txn, "TARGET must be value, version, create, mod or lease");
    if (result == 4)
        return fail(txn, "OPERATOR must be one of = != < >");
    Etcdserverpb__Compare *compare = arena_alloc(&txn->arena, sizeof *compare);
    etcdserverpb__compare__init(compare);
    compare->target = (Etcdserverpb__Compare__CompareTarget)target;
    compare->result = (Etcdserverpb__Compare__CompareResult)result;
    compare->key = words->word[2];
    txn->request.compare[txn->request.n_compare++] = compare;
    return read_operand(txn, compare, words->word[4]);
}

static bool begins_unquoted(const struct words *words, size_t index, const char *start)
{
    return !words->quoted[index] && bytes_begin(bytes_pb(words->word[index]), bytes_text(start));
}

/* KEY [RANGE_END | --prefix] from word 2 on. A misplaced flag, a comment or a word in single quotes
 * must not become a bound of the range. */
static bool parse_range(struct txn_text *txn, const struct words *words,
                        ProtobufCBinaryData *ret_key, ProtobufCBinaryData *ret_end)
{
    if (words->count < 3 || words->count > 4)
        return fail(txn, "expected: get|del KEY [RANGE_END | --prefix]");
    *ret_key = words->word[2];
    if (words->count == 3)
        return true;
    *ret_end = words->word[3];
    bool prefix = is_word(words->word[3], "--prefix");
    if (!prefix && (begins_unquoted(words, 2, "--") || begins_unquoted(words, 2, "'") ||
                    begins_unquoted(words, 3, "--") || begins_unquoted(words, 3, "#")))
        return fail(txn, "expected: get|del KEY [RANGE_END | --prefix]; use double quotes for a "
                         "key that begins with --, # or '");
    if (prefix) {
        ret_end->data = arena_alloc(&txn->arena, ret_key->len + 1);
        ret_end->len = prefix_end(ret_key->data, ret_key->len, ret_end->data);
        if (ret_key->len == 0) /* the wire format has no empty key */
            *ret_key = pb_bytes(bytes_of("", 1));
    }
    return true;
}

static bool parse_put(struct txn_text *txn, const struct words *words,
                      Etcdserverpb__RequestOp *operation)
{
    Etcdserverpb__PutRequest *put = arena_alloc(&txn->arena, sizeof *put);
    etcdserverpb__put_request__init(put);
    operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    operation->request_put = put;
    bool has_lease = words->count == 6 && is_word(words->word[4], "--lease");
    if (words->count != 4 && !has_lease)
        return fail(txn, "expected: put KEY VALUE [--lease ID]");
    put->key = words->word[2];
    put->value = words->word[3];
    return !has_lease || read_lease(txn, words->word[5], &put->lease);
}

static bool parse_operation(struct txn_text *txn, const struct words *words,
                            Etcdserverpb__RequestOp *operation)
{
    ProtobufCBinaryData verb = words->count > 1 ? words->word[1] : (ProtobufCBinaryData){0, NULL};
    if (is_word(verb, "put"))
        return parse_put(txn, words, operation);
    if (is_word(verb, "get")) {
        Etcdserverpb__RangeRequest *range = arena_alloc(&txn->arena, sizeof *range);
        etcdserverpb__range_request__init(range);
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        operation->request_range = range;
        return parse_range(txn, words, &range->key, &range->range_end);
    }
    if (is_word(verb, "del")) {
        Etcdserverpb__DeleteRangeRequest *del = arena_alloc(&txn->arena, sizeof *del);
        etcdserverpb__delete_range_request__init(del);
        operation->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        operation->request_delete_range = del;
        if (words->count == 4 && words->word[2].len == 0 && is_word(words->word[3], "--prefix"))
            txn->all_keys_line = txn->line;
        return parse_range(txn, words, &del->key, &del->range_end);
    }
    return fail(txn, "the operation must be put, get or del");
}

static bool parse_line(struct txn_text *txn, const char *at, const char *end)
{
    struct words words;
    if (!split_words(txn, at, end, &words))
        return false;
    if (words.count == 0)
        return true;
    if (is_word(words.word[0], "if"))
        return parse_compare(txn, &words);
    bool then = is_word(words.word[0], "then");
    if (!then && !is_word(words.word[0], "else"))
        return fail(txn, "a line must start with if, then or else");
    Etcdserverpb__RequestOp *operation = arena_alloc(&txn->arena, sizeof *operation);
    etcdserverpb__request_op__init(operation);
    if (then)
        txn->request.success[txn->request.n_success++] = operation;
    else
        txn->request.failure[txn->request.n_failure++] = operation;
    return parse_operation(txn, &words, operation);
}

bool txn_text_parse(struct txn_text *txn, char *text, size_t size)
{
    size_t lines = 1;
    *txn = (struct txn_text){.request = ETCDSERVERPB__TXN_REQUEST__INIT};
    arena_init(&txn->arena, session_mem());
    for (size_t i = 0; i < size; i++)
        lines += text[i] == '\n' ? 1 : 0;
    txn->request.compare = arena_alloc(&txn->arena, lines * sizeof *txn->request.compare);
    txn->request.success = arena_alloc(&txn->arena, lines * sizeof *txn->request.success);
    txn->request.failure = arena_alloc(&txn->arena, lines * sizeof *txn->request.failure);
    for (struct bytes rest = bytes_of(text, size); rest.size > 0;) {
        struct bytes line = bytes_cut(&rest, '\n');
        txn->line++;
        if (!parse_line(txn, (const char *)line.data, (const char *)line.data + line.size))
            return false;
    }
    if (txn->request.n_compare + txn->request.n_success + txn->request.n_failure == 0)
        return fail(txn, "the transaction is empty");
    return true;
}

void txn_text_release(struct txn_text *txn)
{
    arena_release(&txn->arena);
}
