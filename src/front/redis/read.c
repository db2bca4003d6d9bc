/* The Redis commands that return stream entries: XRANGE, XREAD and XREADGROUP, with their blocking
 * forms. */
#include "front/redis/internal.h"

#define ENTRIES_AT_ONCE 128u
/* The limit of one XREAD. The client reads the rest with its next call. */
#define XREAD_ENTRIES_MAX (REDIS_WORK_MAX / 2)

const struct keyspace *redis_streams(const struct redis_request *request)
{
    return machine_keyspace(front_machine(request->client->front->carrier), KEYSPACE_STREAMS);
}

enum refusal redis_readable(const struct redis_request *request, struct bytes name)
{
    return access_range(request->client->call, &(struct key_range){.key = name});
}

bool redis_find(struct redis_request *request, struct bytes name, struct stream_info *ret_stream)
{
    return redis_spend(request, REDIS_WORK_SEARCH) &&
           redis_allowed(request, redis_readable(request, name)) &&
           streams_find(redis_streams(request), name, ret_stream);
}

void resp_id(struct resp *out, struct stream_id id)
{
    char buffer[STREAM_ID_TEXT_SIZE];
    struct text text = text_of(buffer, sizeof buffer);
    stream_id_text(&text, id);
    resp_bulk(out, bytes_of(buffer, text.size));
}

/* Writes its id and fields as the first two elements of an array of `parts`. */
static void write_entry(struct resp *out, const struct stream_entry *entry, int parts)
{
    resp_header(out, RESP_ARRAY, parts);
    resp_id(out, entry->id);
    if (entry->fields.pairs == 0)
        resp_null(out, RESP_ARRAY);
    else
        resp_header(out, RESP_ARRAY, 2 * (int64_t)entry->fields.pairs);
    buffer_append(&out->bytes, entry->fields.encoded);
}

void resp_entry(struct resp *out, const struct stream_entry *entry)
{
    write_entry(out, entry, 2);
}

/* --- Ranges -----------------------------------------------------------------------------------*/

uint64_t redis_write_range(struct redis_request *request, const struct stream_info *stream,
                           struct redis_range range, struct resp *out)
{
    struct stream_entry entries[ENTRIES_AT_ONCE];
    struct stream_id *edge = range.reverse ? &range.greatest : &range.least;
    size_t begin = out->bytes.size;
    uint64_t count = 0;
    for (bool more = true; more && count < range.count;) {
        uint32_t wanted = (uint32_t)min_u64(range.count - count, ENTRIES_AT_ONCE);
        uint32_t found = streams_range(redis_streams(request), stream, range.least, range.greatest,
                                       range.reverse, entries, wanted);
        for (uint32_t i = 0; i < found && more; i++, count++) {
            resp_entry(out, &entries[i]);
            *edge = entries[i].id;
            more = redis_spend(request, 1) && (range.bytes == 0 || out->bytes.size < range.bytes);
        }
        more = more && found == wanted &&
               (range.reverse ? stream_id_previous(edge) : stream_id_next(edge));
    }
    resp_header_at(out, begin, RESP_ARRAY, (int64_t)count);
    return count;
}

void redis_xlen(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    resp_count(out, redis_find(request, word_next(request), &stream) ? stream.length : 0);
}

void redis_xrange(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    struct redis_range range = {.reverse = word_is(request->words[0], "xrevrange"),
                                .count = UINT64_MAX};
    range.least = word_as_bound(request, request->words[range.reverse ? 3 : 2], false);
    range.greatest = word_as_bound(request, request->words[range.reverse ? 2 : 3], true);
    for (request->at = 4; words_left(request) > 0;) {
        if (word_option(request, "count", 1))
            range.count = word_count(request, NULL);
        else
            redis_fail(request, redis_syntax);
    }
    if (!redis_find(request, request->words[1], &stream))
        resp_header(out, RESP_ARRAY, 0);
    else if (range.count == 0)
        resp_null(out, RESP_ARRAY);
    else
        (void)redis_write_range(request, &stream, range, out);
}

/* --- What XREAD and XREADGROUP share ----------------------------------------------------------*/

/* Parses an option that only XREADGROUP has. */
static bool word_group_option(struct redis_request *request, struct stream_take *take,
                              struct stream_taker *taker)
{
    const char *option;
    if (word_option(request, "group", 2)) {
        option = "GROUP";
        request->group = word_next(request);
        taker->consumer = word_next(request);
    } else if (word_option(request, "noack", 0)) {
        option = "NOACK";
        take->no_ack = true;
    } else if (word_option(request, "claim", 1)) {
        option = "CLAIM";
        request->variant = take->claim = true;
        int64_t idle_ms =
            word_integer(request, "ERR min-idle-time is not an integer or out of range");
        if (idle_ms < 0)
            redis_fail(request, "ERR min-idle-time must be a positive integer");
        take->idle_ms = min_u64((uint64_t)idle_ms, STREAM_MS_MAX);
    } else {
        return false;
    }
    if (request->command->plan == NULL)
        redis_fail_for(
            request, "ERR The %w option is only supported by XREADGROUP. You called XREAD instead.",
            bytes_text(option));
    return true;
}

/* Parses everything before the names of the streams. */
static void word_read_options(struct redis_request *request, struct stream_take *take,
                              struct stream_taker *taker)
{
    while (request->error == NULL && !word_option(request, "streams", 1)) {
        if (word_option(request, "count", 1)) {
            taker->count = (uint32_t)min_u64(word_count(request, NULL), UINT32_MAX);
        } else if (word_option(request, "maxcount", 1)) {
            taker->total = (uint32_t)min_u64(
                word_within(request, 1, INT64_MAX, "ERR MAXCOUNT must be a positive integer"),
                UINT32_MAX);
        } else if (word_option(request, "maxsize", 1)) {
            taker->bytes =
                word_within(request, 1, INT64_MAX, "ERR MAXSIZE must be a positive integer");
        } else if (word_option(request, "block", 1)) {
            int64_t ms = word_integer(request, "ERR timeout is not an integer or out of range");
            if (ms < 0)
                redis_fail(request, "ERR timeout is negative");
            request->wait_ms =
                ms == 0 || (uint64_t)ms > STREAM_MS_MAX ? STREAM_NEVER : (uint64_t)ms;
        } else if (!word_group_option(request, take, taker)) {
            redis_fail(request, redis_syntax);
        }
    }
    if (words_left(request) % 2 != 0)
        redis_fail_for(
            request,
            "ERR Unbalanced '%n' list of streams: for each stream key an %w "
            "must be specified.",
            bytes_text(request->command->plan != NULL ? "ID or '>'" : "ID, '+', or '$'"));
    if (taker->total != 0 && taker->total < taker->count)
        redis_fail(request, "ERR MAXCOUNT must be greater than or equal to COUNT");
    if (words_left(request) / 2 > STREAM_SOURCES_MAX)
        (void)redis_allowed(request, REFUSAL_TOO_MANY_OPS);
}

/* Parses the names of the streams, and with the callback the id to read each from. Does so only
 * when the request first runs. */
static void word_sources(struct redis_request *request,
                         void (*word_start)(struct redis_request *, struct stream_source *))
{
    if (request->sources != NULL || request->error != NULL)
        return;
    request->sources_count = words_left(request) / 2;
    size_t size = request->sources_count * sizeof *request->sources;
    request->sources = mem_zero(request->client->front->mem, size);
    (void)call_hold_input(request->client->call, size, 0);
    for (uint32_t i = 0; i < request->sources_count; i++)
        request->sources[i].name = word_next(request);
    for (uint32_t i = 0; i < request->sources_count; i++)
        word_start(request, &request->sources[i]);
}

static void begin_source(struct resp *out, const struct stream_source *source)
{
    if (!out->version3)
        resp_header(out, RESP_ARRAY, 2);
    resp_bulk(out, source->name);
}

static void end_sources(struct redis_request *request, struct resp *out, uint32_t count)
{
    if (count == 0 && request->interrupted)
        redis_fail(request, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
    else if (count == 0 && request->unblocked && request->client->dismissed)
        request->hangs_up = true;
    else if (count == 0)
        resp_null(out, RESP_ARRAY);
    else
        resp_header_at(out, 0, out->version3 ? RESP_MAP : RESP_ARRAY, count);
}

/* --- XREAD ------------------------------------------------------------------------------------*/

static void word_reader_start(struct redis_request *request, struct stream_source *source)
{
    struct stream_info stream;
    struct stream_entry last;
    bool with_last = word_option(request, "+", 0);
    if (!with_last && !word_option(request, "$", 0)) {
        if (word_option(request, ">", 0))
            redis_fail(request, "ERR The > ID can be specified only when calling XREADGROUP using "
                                "the GROUP <group> <consumer> option.");
        source->after = word_id(request);
    } else if (redis_find(request, source->name, &stream)) {
        source->after = stream.last;
        if (with_last && streams_range(redis_streams(request), &stream, STREAM_ID_ZERO,
                                       STREAM_ID_MAX, true, &last, 1) == 1) {
            source->after = last.id;
            (void)stream_id_previous(&source->after);
        }
    }
}

/* Returns the number of streams that had new entries. */
static uint32_t write_new_entries(struct redis_request *request, const struct stream_taker *limits,
                                  struct resp *out)
{
    uint64_t left = min_u64(or_unlimited(limits->total), XREAD_ENTRIES_MAX);
    uint32_t count = 0;
    for (uint32_t i = 0; i < request->sources_count; i++) {
        const struct stream_source *source = &request->sources[i];
        struct stream_info stream;
        size_t begin = out->bytes.size;
        struct redis_range range = {.least = source->after,
                                    .greatest = STREAM_ID_MAX,
                                    .count = min_u64(or_unlimited(limits->count), left),
                                    .bytes =
                                        min_u64(or_unlimited(limits->bytes), STREAM_WORK_BYTES)};
        if (!redis_find(request, source->name, &stream) || !stream_id_next(&range.least) ||
            begin >= range.bytes)
            continue;
        begin_source(out, source);
        uint64_t found = redis_write_range(request, &stream, range, out);
        if (found == 0)
            out->bytes.size = begin;
        left -= found;
        count += found > 0;
    }
    return count;
}

/* Runs again whenever its wait ends, because the entry that woke it may have been deleted by
 * then. */
void redis_xread(struct redis_request *request, struct resp *out)
{
    struct replica *replica = request->client->front->carrier->replica;
    struct stream_take unused = {.claim = false};
    struct stream_taker limits = {.count = 0};
    if (request->sources == NULL)
        request->began_ns = replica_now(replica);
    word_read_options(request, &unused, &limits);
    word_sources(request, word_reader_start);
    uint32_t count = write_new_entries(request, &limits, out);
    uint64_t waited_ms = (replica_now(replica) - request->began_ns) / 1000000;
    if (count > 0 || request->error != NULL || request->queued || request->unblocked ||
        waited_ms >= request->wait_ms) {
        end_sources(request, out, count);
        return;
    }
    redis_block(request);
    stream_await_entries(
        replica, redis_begin(request, redis_on_waited), request->sources, request->sources_count,
        request->wait_ms - (request->wait_ms == STREAM_NEVER ? 0 : waited_ms), NULL);
}

/* --- XREADGROUP -------------------------------------------------------------------------------*/

static void word_consumer_start(struct redis_request *request, struct stream_source *source)
{
    struct bytes word = word_next(request);
    if (word_is(word, "$") || word_is(word, "+"))
        redis_fail_for(request,
                       "ERR The %w ID is meaningless in the context of XREADGROUP: you want to "
                       "read the history of this consumer by specifying a proper ID, or use the > "
                       "ID to get new messages. The %w ID would just return an empty result set.",
                       word);
    source->history = !word_is(word, ">");
    if (source->history)
        source->after = word_as_id(request, word, 0);
}

void redis_xreadgroup(struct redis_request *request, struct command *command)
{
    struct stream_take *take = &STREAM_COMMAND(command)->take;
    struct stream_taker *taker = arena_zero(&request->client->front->arena, sizeof *taker);
    word_read_options(request, take, taker);
    if (request->group.data == NULL)
        redis_fail(request, "ERR Missing GROUP option for XREADGROUP");
    word_sources(request, word_consumer_start);
    for (uint32_t i = 0; i < request->sources_count; i++) {
        if (request->sources[i].history)
            request->wait_ms = 0;
    }
    taker->gate = &request->client->gate;
    call_init_gate(request->client->call, taker->gate, taker->bytes);
    taker->bytes = taker->gate->limit(taker->gate);
    taker->total = (uint32_t)min_u64(or_unlimited(taker->total), multi_share(request));
    request->consumer = taker->consumer;
    request->polled_ms = replica_log_time(request->client->front->carrier->replica);
    command->kind = COMMAND_STREAM_TAKE;
    STREAM_COMMAND(command)->group = request->group;
    take->sources = request->sources;
    take->sources_count = request->sources_count;
    take->takers = taker;
    take->takers_count = 1;
}

static uint64_t consumer_hash(struct bytes stream, struct bytes group, struct bytes consumer)
{
    return hash_bytes(hash_bytes(hash_bytes(0, stream), group), consumer);
}

static void note_empty_poll(const struct redis_request *request, struct bytes stream)
{
    uint64_t hash = consumer_hash(stream, request->group, request->consumer);
    struct redis_poll *poll = &request->client->front->polls[hash % REDIS_POLLS];
    if (poll->consumer != hash || poll->at_ms < request->polled_ms)
        *poll = (struct redis_poll){hash, request->polled_ms};
}

uint64_t redis_seen_ms(const struct redis_request *request, struct bytes stream, struct bytes group,
                       const struct consumer_info *consumer)
{
    uint64_t hash = consumer_hash(stream, group, consumer->name);
    const struct redis_poll *poll = &request->client->front->polls[hash % REDIS_POLLS];
    return poll->consumer == hash && poll->at_ms > consumer->seen_ms ? poll->at_ms
                                                                     : consumer->seen_ms;
}

void redis_emit_taken(struct redis_request *request, const struct result *result, struct resp *out)
{
    const struct stream_result *taken = STREAM_RESULT(result);
    uint32_t count = 0;
    if (redis_missing(result))
        redis_fail_for(request,
                       "NOGROUP No such key '%w' or consumer group '%g' in XREADGROUP with GROUP "
                       "option",
                       request->sources[taken->source].name);
    if (!redis_allowed(request, result->refusal))
        return;
    for (uint32_t i = 0, at = 0, end = 0; i < request->sources_count; i++) {
        const struct stream_source *source = &request->sources[i];
        bool claims = request->variant && !source->history;
        while (end < taken->deliveries_count && taken->deliveries[end].source == i)
            end++;
        if (at == end && !source->history) {
            note_empty_poll(request, source->name);
            continue;
        }
        count++;
        begin_source(out, source);
        resp_header(out, RESP_ARRAY, end - at);
        for (; at < end; at++) {
            write_entry(out, &taken->deliveries[at].entry, claims ? 4 : 2);
            if (claims) {
                resp_count(out, taken->deliveries[at].idle_ms);
                resp_count(out, taken->deliveries[at].deliveries - 1);
            }
        }
    }
    end_sources(request, out, count);
}
