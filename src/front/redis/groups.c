/* The Redis commands that change consumer groups (XGROUP), and that acknowledge or claim their
 * pending entries. */
#include "front/redis/internal.h"

#define AUTOCLAIM_COUNT_DEFAULT 100u
#define AUTOCLAIM_COUNT_MAX (INT64_MAX / 16) /* as in Redis */

static void word_stream_and_group(struct redis_request *request, struct command *command,
                                  enum command_kind kind)
{
    command->kind = kind;
    STREAM_COMMAND(command)->name = word_next(request);
    STREAM_COMMAND(command)->group = word_next(request);
}

/* --- XGROUP -----------------------------------------------------------------------------------*/

static void plan_id(struct redis_request *request, struct command *command, enum group_verb verb)
{
    struct stream_group *change = &STREAM_COMMAND(command)->group_change;
    word_stream_and_group(request, command, COMMAND_STREAM_GROUP);
    struct bytes last_id = word_next(request);
    change->verb = verb;
    change->entries_read = -1;
    while (words_left(request) > 0) {
        if (verb == GROUP_CREATE && word_option(request, "mkstream", 0))
            change->make_stream = true;
        else if (word_option(request, "entriesread", 1))
            change->entries_read = word_integer(request, NULL);
        else
            redis_fail(request, redis_subcommand_syntax);
        if (change->entries_read < -1)
            redis_fail(request, "ERR value for ENTRIESREAD must be positive or -1");
    }
    if (word_is(last_id, "$"))
        change->at_end = true;
    else if (verb == GROUP_SET_ID && last_id.size == 1)
        change->last_id = word_as_bound(request, last_id, false);
    else
        change->last_id = word_as_id(request, last_id, 0);
}

void redis_xgroup_create(struct redis_request *request, struct command *command)
{
    plan_id(request, command, GROUP_CREATE);
}

void redis_xgroup_setid(struct redis_request *request, struct command *command)
{
    plan_id(request, command, GROUP_SET_ID);
}

void redis_xgroup_destroy(struct redis_request *request, struct command *command)
{
    word_stream_and_group(request, command, COMMAND_STREAM_GROUP);
    STREAM_COMMAND(command)->group_change.verb = GROUP_DESTROY;
}

void redis_xgroup_consumer(struct redis_request *request, struct command *command)
{
    struct stream_group *change = &STREAM_COMMAND(command)->group_change;
    word_stream_and_group(request, command, COMMAND_STREAM_GROUP);
    change->verb =
        word_is(request->words[1], "delconsumer") ? GROUP_DROP_CONSUMER : GROUP_ADD_CONSUMER;
    change->consumer = word_next(request);
}

void redis_emit_group(struct redis_request *request, const struct result *result, struct resp *out)
{
    bool destroys = request->command->plan == redis_xgroup_destroy;
    if (result->refusal == REFUSAL_NO_STREAM)
        redis_fail(request, "ERR The XGROUP subcommand requires the key to exist. Note that for "
                            "CREATE you may want to use the MKSTREAM option to create an empty "
                            "stream automatically.");
    else if (result->refusal != REFUSAL_NO_GROUP)
        (void)redis_allowed(request, result->refusal);
    else if (!destroys)
        redis_fail(request, redis_no_group_for_key);
    if (destroys)
        resp_count(out, result->refusal == REFUSAL_NONE);
    else if (request->command->plan == redis_xgroup_consumer)
        resp_count(out, request->total);
    else
        resp_status(out, "OK");
}

/* --- Settling ---------------------------------------------------------------------------------*/

/* Redis's clients have no delivery tokens, so they settle an entry regardless of its owner. */
static void settle_ids(struct redis_request *request, struct stream_settle *settle,
                       const struct stream_id *ids, uint32_t count, enum stream_outcome outcome)
{
    struct stream_settlement *items =
        arena_alloc(&request->client->front->arena, count * sizeof *items);
    for (uint32_t i = 0; i < count; i++)
        items[i] = (struct stream_settlement){.id = ids[i], .outcome = outcome};
    settle->items = items;
    settle->items_count = count;
}

void redis_xack(struct redis_request *request, struct command *command)
{
    word_stream_and_group(request, command, COMMAND_STREAM_SETTLE);
    uint32_t count = words_left(request);
    settle_ids(request, &STREAM_COMMAND(command)->settle, word_ids(request, count), count,
               OUTCOME_DONE);
}

void redis_xackdel(struct redis_request *request, struct command *command)
{
    struct stream_settle *settle = &STREAM_COMMAND(command)->settle;
    struct stream_cut cut = {.ids_count = 0};
    word_stream_and_group(request, command, COMMAND_STREAM_SETTLE);
    word_deletion(request, &cut);
    settle->remove = true;
    settle->references = cut.trim.references;
    settle_ids(request, settle, cut.ids, cut.ids_count, OUTCOME_DONE);
}

void redis_xnack(struct redis_request *request, struct command *command)
{
    struct stream_settle *settle = &STREAM_COMMAND(command)->settle;
    enum stream_outcome outcome = OUTCOME_RETRY;
    const struct stream_id *ids = NULL;
    uint32_t count = 0;
    word_stream_and_group(request, command, COMMAND_STREAM_SETTLE);
    if (word_option(request, "silent", 0))
        outcome = OUTCOME_RETURN;
    else if (word_option(request, "fatal", 0))
        outcome = OUTCOME_DEAD;
    else if (!word_option(request, "fail", 0))
        redis_fail(request, "ERR mode must be SILENT, FAIL, or FATAL");
    while (words_left(request) > 0) {
        if (word_option(request, "force", 0)) {
            settle->force = true;
        } else if (word_option(request, "retrycount", 1)) {
            settle->set_deliveries = true;
            settle->deliveries =
                word_within(request, 0, INT64_MAX, "ERR Invalid RETRYCOUNT value, must be >= 0");
        } else if (!word_id_list(request, &ids, &count)) {
            redis_fail_for(request, "ERR Unrecognized XNACK option '%w'", word_next(request));
        }
    }
    if (count == 0)
        redis_fail(request, "ERR syntax error, expected IDS keyword");
    settle_ids(request, settle, ids, count, outcome);
}

static bool group_answered(struct redis_request *request, const struct result *result)
{
    return redis_missing(result) ? redis_fail(request, redis_no_group)
                                 : redis_allowed(request, result->refusal);
}

void redis_emit_nacked(struct redis_request *request, const struct result *result, struct resp *out)
{
    if (group_answered(request, result))
        resp_count(out, STREAM_RESULT(result)->count);
}

/* --- Claiming ---------------------------------------------------------------------------------*/

static struct stream_claim *plan_claim(struct redis_request *request, struct command *command)
{
    struct stream_claim *claim = &STREAM_COMMAND(command)->claim;
    word_stream_and_group(request, command, COMMAND_STREAM_CLAIM);
    claim->consumer = word_next(request);
    claim->idle_ms = word_ms(request, "ERR Invalid min-idle-time argument for %U");
    return claim;
}

static void word_claim_option(struct redis_request *request, struct stream_claim *claim)
{
    if (word_option(request, "force", 0)) {
        claim->force = true;
    } else if (word_option(request, "justid", 0)) {
        request->variant = claim->just_id = true;
    } else if (word_option(request, "idle", 1)) {
        claim->given_by_wall = false;
        claim->given_ms = word_ms(request, "ERR Invalid IDLE option argument for XCLAIM");
    } else if (word_option(request, "time", 1)) {
        int64_t time = word_integer(request, "ERR Invalid TIME option argument for XCLAIM");
        claim->given_by_wall = time >= 0 && (uint64_t)time <= STREAM_MS_MAX; /* otherwise: now */
        claim->given_ms = claim->given_by_wall ? (uint64_t)time : 0;
    } else if (word_option(request, "retrycount", 1)) {
        int64_t count = word_integer(request, "ERR Invalid RETRYCOUNT option argument for XCLAIM");
        claim->set_deliveries = count >= 0;
        claim->deliveries = count >= 0 ? (uint64_t)count : 0;
    } else if (word_option(request, "lastid", 1)) {
        claim->last_id = word_id(request);
    } else {
        redis_fail_for(request, "ERR Unrecognized XCLAIM option '%w'", word_next(request));
    }
}

void redis_xclaim(struct redis_request *request, struct command *command)
{
    struct stream_claim *claim = plan_claim(request, command);
    struct stream_id id;
    while (claim->ids_count < words_left(request) &&
           stream_id_parse(request->words[request->at + claim->ids_count], 0, &id))
        claim->ids_count++;
    claim->ids = word_ids(request, claim->ids_count);
    while (words_left(request) > 0)
        word_claim_option(request, claim);
}

void redis_xautoclaim(struct redis_request *request, struct command *command)
{
    static const char bad_count[] = "ERR COUNT must be > 0";
    struct stream_claim *claim = plan_claim(request, command);
    uint64_t count = AUTOCLAIM_COUNT_DEFAULT;
    claim->scan = true;
    claim->start = word_as_bound(request, word_next(request), false);
    while (words_left(request) > 0) {
        if (word_option(request, "count", 1))
            count = word_count(request, bad_count);
        else if (word_option(request, "justid", 0))
            request->variant = claim->just_id = true;
        else
            redis_fail(request, redis_syntax);
        if (count == 0 || count > AUTOCLAIM_COUNT_MAX)
            redis_fail(request, bad_count);
    }
    claim->count = (uint32_t)min_u64(count, multi_share(request));
}

void redis_emit_claimed(struct redis_request *request, const struct result *result,
                        struct resp *out)
{
    if (!group_answered(request, result))
        return;
    resp_header(out, RESP_ARRAY, STREAM_RESULT(result)->deliveries_count);
    for (uint32_t i = 0; i < STREAM_RESULT(result)->deliveries_count; i++) {
        const struct stream_entry *entry = &STREAM_RESULT(result)->deliveries[i].entry;
        if (request->variant)
            resp_id(out, entry->id);
        else
            resp_entry(out, entry);
    }
}

void redis_emit_autoclaimed(struct redis_request *request, const struct result *result,
                            struct resp *out)
{
    if (!group_answered(request, result))
        return;
    resp_header(out, RESP_ARRAY, 3);
    resp_id(out, STREAM_RESULT(result)->next);
    redis_emit_claimed(request, result, out);
    resp_header(out, RESP_ARRAY, STREAM_RESULT(result)->ids_count);
    for (uint32_t i = 0; i < STREAM_RESULT(result)->ids_count; i++)
        resp_id(out, STREAM_RESULT(result)->ids[i]);
}
