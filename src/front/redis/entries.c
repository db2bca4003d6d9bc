/* The Redis commands that add and remove stream entries, or change a whole stream. Each has a
 * function that builds its replicated command, and one that replies with the result. */
#include "front/redis/internal.h"

#include <openssl/sha.h>

#define TRIM_LIMIT_DEFAULT ((uint64_t)100 * REDIS_BLOCK)
#define CONTENT_ID_SIZE 16

/* KEEPREF, DELREF or ACKED, if that is the next word. */
static bool word_references(struct redis_request *request, enum stream_references *references)
{
    if (word_option(request, "keepref", 0))
        *references = REFERENCES_KEEP;
    else if (word_option(request, "delref", 0))
        *references = REFERENCES_DROP;
    else if (word_option(request, "acked", 0))
        *references = REFERENCES_ACKED;
    else
        return false;
    return true;
}

bool word_id_list(struct redis_request *request, const struct stream_id **ids, uint32_t *count)
{
    bool nack = request->command->plan == redis_xnack; /* Redis words its errors differently */
    const char *not_positive = nack ? "ERR numids must be a positive integer"
                                    : "ERR Number of IDs must be a positive integer";
    if (!word_option(request, "ids", 1))
        return false;
    uint64_t number = word_count(request, not_positive);
    if (number == 0)
        redis_fail(request, not_positive);
    if (number > words_left(request))
        redis_fail(request, nack ? "ERR number of IDs doesn't match numids"
                                 : "ERR The `numids` parameter must match the number of arguments");
    request->ids_count = *count = request->error == NULL ? (uint32_t)number : 0;
    *ids = word_ids(request, *count);
    return true;
}

/* --- Trimming ---------------------------------------------------------------------------------*/

/* An option that XADD and XTRIM share, if one comes next. */
static bool word_trim(struct redis_request *request, struct stream_trim *trim, bool *limited)
{
    if (word_option(request, "limit", 1)) {
        trim->limit = word_within(request, 0, INT64_MAX, "ERR The LIMIT argument must be >= 0.");
        *limited = true;
        return true;
    }
    bool by_length = word_option(request, "maxlen", 1);
    if (!by_length && !word_option(request, "minid", 1))
        return word_references(request, &trim->references);
    if (trim->by != TRIM_NONE)
        redis_fail(request, "ERR syntax error, MAXLEN and MINID options at the same time are not "
                            "compatible");
    trim->by = by_length ? TRIM_LENGTH : TRIM_LEAST_ID;
    if (!word_option(request, "=", 1) && word_option(request, "~", 1))
        trim->block = REDIS_BLOCK;
    if (by_length)
        trim->length = word_within(request, 0, INT64_MAX, "ERR The MAXLEN argument must be >= 0.");
    else
        trim->least = word_id(request);
    return true;
}

static void trim_complete(struct redis_request *request, struct stream_trim *trim, bool limited)
{
    if (trim->limit != 0 && trim->by == TRIM_NONE)
        redis_fail(request, "ERR syntax error, LIMIT cannot be used without specifying a trimming "
                            "strategy");
    if (trim->by == TRIM_NONE && request->command->plan == redis_xtrim)
        redis_fail(request, "ERR syntax error, XTRIM must be called with a trimming strategy");
    if (limited && trim->block == 0)
        redis_fail(request, "ERR syntax error, LIMIT cannot be used without the special ~ option");
    if (!limited && trim->block != 0)
        trim->limit = TRIM_LIMIT_DEFAULT;
}

void redis_xtrim(struct redis_request *request, struct command *command)
{
    struct stream_trim *trim = &STREAM_COMMAND(command)->cut.trim;
    bool limited = false;
    command->kind = COMMAND_STREAM_CUT;
    STREAM_COMMAND(command)->name = word_next(request);
    while (words_left(request) > 0) {
        if (!word_trim(request, trim, &limited))
            redis_fail(request, redis_syntax);
    }
    trim_complete(request, trim, limited);
}

void redis_xdel(struct redis_request *request, struct command *command)
{
    command->kind = COMMAND_STREAM_CUT;
    STREAM_COMMAND(command)->name = word_next(request);
    STREAM_COMMAND(command)->cut.ids_count = words_left(request);
    STREAM_COMMAND(command)->cut.ids = word_ids(request, words_left(request));
}

void word_deletion(struct redis_request *request, struct stream_cut *cut)
{
    bool chosen = word_references(request, &cut->trim.references);
    bool listed = word_id_list(request, &cut->ids, &cut->ids_count);
    if (!chosen)
        (void)word_references(request, &cut->trim.references);
    if (!listed || words_left(request) > 0)
        redis_fail(request, redis_syntax);
}

void redis_xdelex(struct redis_request *request, struct command *command)
{
    command->kind = COMMAND_STREAM_CUT;
    STREAM_COMMAND(command)->name = word_next(request);
    word_deletion(request, &STREAM_COMMAND(command)->cut);
}

bool redis_missing(const struct result *result)
{
    return result->refusal == REFUSAL_NO_STREAM || result->refusal == REFUSAL_NO_GROUP;
}

void redis_emit_count(struct redis_request *request, const struct result *result, struct resp *out)
{
    if (redis_missing(result) || redis_allowed(request, result->refusal))
        resp_count(out, request->total);
}

void redis_emit_fates(struct redis_request *request, const struct result *result, struct resp *out)
{
    static const int codes[] = {[FATE_MISSING] = -1, [FATE_DONE] = 1, [FATE_REFERENCED] = 2};
    bool missing = redis_missing(result);
    if (!missing && !redis_allowed(request, result->refusal))
        return;
    resp_header(out, RESP_ARRAY, request->ids_count);
    for (uint32_t i = 0; i < request->ids_count; i++)
        resp_header(out, RESP_INTEGER,
                    codes[missing ? FATE_MISSING : STREAM_RESULT(result)->fates[i]]);
}

/* --- Adding -----------------------------------------------------------------------------------*/

/* The idempotency key of IDMPAUTO. It is the sum of the pairs' hashes, because clients that keep
 * fields in a hash table may send them in another order when they retry. */
static struct bytes content_id(struct arena *arena, const struct stream_fields *fields)
{
    uint8_t *id = arena_zero(arena, CONTENT_ID_SIZE);
    struct reader r = reader_of(fields->encoded);
    for (uint32_t i = 0; i < fields->pairs; i++) {
        uint8_t hash[SHA256_DIGEST_LENGTH];
        const uint8_t *pair = r.at;
        (void)stream_fields_read(&r);
        (void)stream_fields_read(&r);
        SHA256(pair, (size_t)(r.at - pair), hash);
        for (size_t at = 0; at < CONTENT_ID_SIZE; at += sizeof(uint64_t))
            store_u64(id + at, load_u64(id + at) + load_u64(hash + at));
    }
    return bytes_of(id, CONTENT_ID_SIZE);
}

static void word_new_id(struct redis_request *request, struct stream_new_entry *entry)
{
    if (words_left(request) == 0 || word_option(request, "*", 0))
        return;
    struct bytes word = word_next(request);
    bool open = word.size > 2 && word.data[word.size - 1] == '*' &&
                memchr(word.data, '-', word.size) == word.data + word.size - 2;
    entry->choice = open ? ID_AUTO_SEQ : ID_GIVEN;
    entry->id = word_as_id(request, bytes_of(word.data, word.size - (open ? 2 : 0)), 0);
}

static bool word_producer(struct redis_request *request, struct bytes *producer,
                          struct bytes *repeat_id)
{
    bool given = word_option(request, "idmp", 2);
    if (!given && !word_option(request, "idmpauto", 1))
        return false;
    if (producer->size > 0)
        redis_fail(request, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
    *producer = word_next(request);
    *repeat_id = given ? word_next(request) : BYTES_EMPTY;
    if (producer->size == 0 || (given && repeat_id->size == 0))
        redis_fail(request, "ERR syntax error, IDMP/IDMPAUTO requires non-empty IDs");
    return true;
}

/* Only PUBLISH has the time of arrival. */
static void date_add(struct redis_front *front, struct command *command)
{
    command->kind = COMMAND_STREAM_PUBLISH;
    STREAM_COMMAND(command)->add.arrival = stream_arrival(front->carrier->replica, &front->arena);
}

void redis_xadd(struct redis_request *request, struct command *command)
{
    struct arena *arena = &request->client->front->arena;
    struct stream_add *add = &STREAM_COMMAND(command)->add;
    struct stream_new_entry *entry = arena_zero(arena, sizeof *entry);
    bool limited = false;
    command->kind = COMMAND_STREAM_ADD;
    STREAM_COMMAND(command)->name = word_next(request);
    add->entries = entry;
    add->entries_count = 1;
    while (words_left(request) > 0 && !word_is(request->words[request->at], "*")) {
        if (word_option(request, "nomkstream", 0))
            add->no_create = true;
        else if (!word_trim(request, &add->trim, &limited) &&
                 !word_producer(request, &add->producer, &entry->repeat_id))
            break;
    }
    word_new_id(request, entry);
    trim_complete(request, &add->trim, limited);
    if (words_left(request) == 0 || words_left(request) % 2 != 0)
        redis_fail(request, redis_arity);
    if (entry->choice == ID_GIVEN && stream_id_is_zero(entry->id))
        redis_fail(request, "ERR The ID specified in XADD must be greater than 0-0");
    if (entry->choice != ID_AUTO && add->producer.size > 0)
        redis_fail(request, "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated "
                            "IDs");
    bool by_content = add->producer.size > 0 && entry->repeat_id.size == 0;
    if (by_content && words_left(request) / 2 > STREAM_ITEMS_MAX)
        redis_fail(request, "ERR too many fields for IDMPAUTO: use IDMP");
    if (request->error != NULL)
        return;
    entry->fields = stream_fields_of(arena, &request->words[request->at], words_left(request) / 2);
    if (by_content)
        entry->repeat_id = content_id(arena, &entry->fields);
    if (entry->repeat_id.size > 0)
        date_add(request->client->front, command);
}

void redis_emit_added(struct redis_request *request, const struct result *result, struct resp *out)
{
    if (result->refusal == REFUSAL_NO_STREAM)
        resp_null(out, RESP_BULK);
    else if (result->refusal == REFUSAL_ID_NOT_GREATER)
        redis_fail(request, "ERR The ID specified in XADD is equal or smaller than the target "
                            "stream top item");
    else if (redis_allowed(request, result->refusal))
        resp_id(out, STREAM_RESULT(result)->ids[0]);
}

/* --- Whole streams ----------------------------------------------------------------------------*/

static struct stream_change *plan_change(struct command *command, enum stream_verb verb,
                                         struct bytes name)
{
    command->kind = COMMAND_STREAM_CHANGE;
    STREAM_COMMAND(command)->name = name;
    STREAM_COMMAND(command)->change.verb = verb;
    return &STREAM_COMMAND(command)->change;
}

void redis_xsetid(struct redis_request *request, struct command *command)
{
    struct stream_change *change = plan_change(command, STREAM_SET_ID, word_next(request));
    change->last = word_id(request);
    change->added = -1;
    while (words_left(request) > 0) {
        if (word_option(request, "entriesadded", 1))
            change->added =
                (int64_t)word_within(request, 0, INT64_MAX, "ERR entries_added must be positive");
        else if (word_option(request, "maxdeletedid", 1))
            change->max_deleted = word_id(request);
        else
            redis_fail(request, redis_syntax);
        if (stream_id_compare(change->last, change->max_deleted) < 0)
            redis_fail(request, "ERR The ID specified in XSETID is smaller than the provided "
                                "max_deleted_entry_id");
    }
}

/* IDMP-MAXSIZE has no effect: no idempotency key is forgotten before its window ends. */
void redis_xcfgset(struct redis_request *request, struct command *command)
{
    struct stream_change *change = plan_change(command, STREAM_CONFIGURE, word_next(request));
    change->no_create = true;
    while (words_left(request) > 0) {
        if (word_option(request, "idmp-duration", 1)) {
            change->changes = SETTING_REPEAT_WINDOW;
            change->settings.repeat_window_ms =
                1000 * word_within(request, 1, 86400,
                                   "ERR IDMP-DURATION must be between 1 and 86400 seconds");
        } else if (word_option(request, "idmp-maxsize", 1)) {
            (void)word_within(request, 1, INT64_MAX, "ERR IDMP-MAXSIZE must be positive");
        } else {
            redis_fail(request, redis_syntax);
        }
    }
}

void redis_del(struct redis_request *request, struct command *command)
{
    struct stream_change *change = plan_change(command, STREAM_DELETE, word_next(request));
    change->also = &request->words[request->at];
    change->also_count = words_left(request);
}

void redis_flush(struct redis_request *request, struct command *command)
{
    (void)plan_change(command, STREAM_DELETE_ALL, BYTES_EMPTY);
    if (!word_option(request, "sync", 0))
        (void)word_option(request, "async", 0);
    if (words_left(request) > 0)
        redis_fail(request, redis_syntax);
}

void redis_emit_changed(struct redis_request *request, const struct result *result,
                        struct resp *out)
{
    if (result->refusal == REFUSAL_ID_NOT_GREATER)
        redis_fail(request,
                   "ERR The ID specified in XSETID is smaller than the target stream top item");
    else if (redis_allowed(request, result->refusal) && STREAM_RESULT(result)->more &&
             request->queued)
        redis_fail(request, "ERR only some of the streams were deleted: repeat it without MULTI");
    resp_status(out, "OK");
}
