/* The read-only Redis commands that describe streams, groups and consumers: XPENDING, XINFO, KEYS,
 * SCAN and others. Stored times are those of the log clock (replicated time, machine/clock.h).
 * Where Redis shows a Unix time, it is this member's wall clock minus the age. */
#include "front/redis/glob.h"
#include "front/redis/internal.h"

#define FULL_COUNT_DEFAULT 10u
#define CHECK_ROWS_MAX 32u
#define SCAN_STREAMS 1000u /* that one SCAN examines */

/* Like redis_spend, for rows that are examined and may not be part of the reply. */
static bool examine(struct redis_request *request, uint64_t rows)
{
    request->client->skips += rows;
    if (request->client->skips > REDIS_SKIPS_MAX)
        redis_fail(request, "ERR too many entries or names to examine: use a smaller range of "
                            "IDs, a pattern that begins with a prefix, or SCAN");
    return request->error == NULL;
}

static uint64_t log_time(const struct redis_request *request)
{
    return replica_log_time(request->client->front->carrier->replica);
}

static uint64_t age_of(const struct redis_request *request, uint64_t then_ms)
{
    uint64_t now = log_time(request);
    return now - min_u64(then_ms, now);
}

static int64_t time_of_day(uint64_t age_ms)
{
    uint64_t now = redis_wall_us() / 1000;
    return (int64_t)(now - min_u64(age_ms, now));
}

static void named_id(struct resp *out, const char *name, struct stream_id id)
{
    resp_text(out, name);
    resp_id(out, id);
}

/* Begins a map whose first field is a name. */
static void begin_named(struct resp *out, int members, struct bytes name)
{
    resp_header(out, RESP_MAP, members);
    resp_text(out, "name");
    resp_bulk(out, name);
}

/* Steps through the consumers of a group; `consumer` begins zeroed. */
static bool next_consumer(struct redis_request *request, const struct group_info *group,
                          struct consumer_info *consumer, uint64_t *ret_pending)
{
    const struct keyspace *streams = redis_streams(request);
    if (!streams_consumer_next(streams, group, consumer->number == 0 ? NULL : &consumer->name,
                               consumer) ||
        !redis_spend(request, REDIS_WORK_NAME))
        return false;
    *ret_pending = streams_consumer_pending(streams, group, consumer->number);
    return true;
}

/* --- Pending entries --------------------------------------------------------------------------*/

struct pending_query {
    struct redis_range range;
    uint64_t consumer; /* its number; 0: any consumer */
    uint64_t idle_ms;  /* the minimum idle time */
    bool full;         /* in the form of XINFO STREAM FULL */
};

static void write_pending(struct redis_request *request, const struct group_info *group,
                          struct pending_query query, struct resp *out)
{
    const struct keyspace *streams = redis_streams(request);
    bool with_owner = !query.full || query.consumer == 0;
    uint64_t now = log_time(request);
    size_t begin = out->bytes.size;
    uint64_t count = 0;
    struct pending_info pending;
    uint64_t most =
        min_u64(query.range.count, streams_idle_most(streams, group, query.idle_ms, now));
    struct stream_walk walk =
        streams_pendings(streams, group, query.consumer, query.range.least, query.range.greatest);
    while (count < most && streams_pendings_next(streams, group, &walk, &pending) &&
           examine(request, query.consumer == 0 ? 1 : REDIS_WORK_SEARCH)) {
        uint64_t idle = streams_idle(&pending, now);
        if (idle >= query.idle_ms && redis_spend(request, REDIS_WORK_NAME)) {
            int64_t time = query.full ? time_of_day(idle) : (int64_t)idle;
            int64_t never = query.full ? 0 : -1; /* for an entry without an owner */
            resp_header(out, RESP_ARRAY, with_owner ? 4 : 3);
            resp_id(out, pending.id);
            if (with_owner)
                resp_bulk(out, streams_consumer_name(streams, group, pending.consumer));
            resp_header(out, RESP_INTEGER, pending.consumer == 0 ? never : time);
            resp_count(out, pending.dead ? INT64_MAX : pending.deliveries);
            count++;
        }
    }
    resp_header_at(out, begin, RESP_ARRAY, (int64_t)count);
}

static int compare_names(const void *a, const void *b, const void *context)
{
    (void)context;
    return bytes_compare(((const struct consumer_info *)a)->name,
                         ((const struct consumer_info *)b)->name);
}

/* The consumers that have pending entries, by name. */
static void write_owners(struct redis_request *request, const struct group_info *group,
                         struct resp *out)
{
    const struct keyspace *streams = redis_streams(request);
    struct arena *arena = &request->client->front->arena;
    struct consumer_info *owners = NULL;
    size_t count = 0;
    for (uint64_t number = 0;
         streams_owner_next(streams, group, &number) && redis_spend(request, REDIS_WORK_NAME);) {
        owners = arena_more(arena, owners, count, sizeof *owners);
        owners[count++] = (struct consumer_info){
            .name = streams_consumer_name(streams, group, number), .number = number};
    }
    if (count > 1)
        sort_stable(owners, arena_alloc(arena, count * sizeof *owners), count, sizeof *owners,
                    compare_names, NULL);
    resp_header(out, RESP_ARRAY, (int64_t)count);
    for (size_t i = 0; i < count; i++) {
        resp_header(out, RESP_ARRAY, 2);
        resp_bulk(out, owners[i].name);
        resp_decimal(out, streams_consumer_pending(streams, group, owners[i].number));
    }
}

static void write_summary(struct redis_request *request, const struct group_info *group,
                          struct resp *out)
{
    struct pending_info first;
    struct pending_info last;
    resp_header(out, RESP_ARRAY, 4);
    resp_count(out, group->pending);
    if (!streams_pending_from(redis_streams(request), group, 0, STREAM_ID_ZERO, &first) ||
        !streams_pending_last(redis_streams(request), group, &last)) {
        resp_null(out, RESP_BULK);
        resp_null(out, RESP_BULK);
        resp_null(out, RESP_ARRAY);
        return;
    }
    resp_id(out, first.id);
    resp_id(out, last.id);
    write_owners(request, group, out);
}

void redis_xpending(struct redis_request *request, struct resp *out)
{
    const struct keyspace *streams = redis_streams(request);
    struct pending_query query = {.full = false};
    struct stream_info stream;
    struct group_info group;
    struct consumer_info consumer = {.number = 0};
    request->at = 3;
    if (request->count > 3) {
        if (request->count < 6 || request->count > 9)
            redis_fail(request, redis_syntax);
        if (word_option(request, "idle", 1))
            query.idle_ms = word_count(request, NULL);
        struct bytes least = word_next(request);
        struct bytes greatest = word_next(request);
        query.range.count = word_count(request, NULL);
        query.range.least = word_as_bound(request, least, false);
        query.range.greatest = word_as_bound(request, greatest, true);
    }
    if (!redis_find(request, request->words[1], &stream) ||
        !streams_group(streams, &stream, request->words[2], &group)) {
        redis_fail(request, redis_no_group);
    } else if (request->count == 3) {
        write_summary(request, &group, out);
    } else if (words_left(request) > 0 &&
               !streams_consumer(streams, &group, word_next(request), &consumer)) {
        resp_header(out, RESP_ARRAY, 0);
    } else {
        query.consumer = consumer.number;
        write_pending(request, &group, query, out);
    }
}

/* --- XINFO ------------------------------------------------------------------------------------*/

/* Writes three fields of a map. */
static void write_progress(const struct keyspace *streams, const struct stream_info *stream,
                           const struct group_info *group, struct resp *out)
{
    const int64_t values[] = {streams_entries_read(streams, stream, group),
                              streams_lag(streams, stream, group)};
    named_id(out, "last-delivered-id", group->last_id);
    for (size_t i = 0; i < 2; i++) {
        resp_text(out, i == 0 ? "entries-read" : "lag");
        if (values[i] == (i == 0 ? -1 : STREAM_LAG_UNKNOWN))
            resp_null(out, RESP_BULK);
        else
            resp_header(out, RESP_INTEGER, values[i]);
    }
}

static void write_group_fully(struct redis_request *request, const struct stream_info *stream,
                              const struct group_info *group, const struct redis_range *range,
                              struct resp *out)
{
    struct pending_query query = {.range = *range, .full = true};
    struct consumer_info consumer = {.number = 0};
    resp_named_count(out, "pel-count", group->pending);
    resp_text(out, "pending");
    write_pending(request, group, query, out);
    resp_text(out, "consumers");
    resp_header(out, RESP_ARRAY, (int64_t)group->consumers);
    for (uint64_t pending; next_consumer(request, group, &consumer, &pending);) {
        bool active = consumer.active_ms != STREAM_NEVER;
        uint64_t seen_ms = redis_seen_ms(request, stream->name, group->name, &consumer);
        begin_named(out, 5, consumer.name);
        resp_text(out, "seen-time");
        resp_header(out, RESP_INTEGER, time_of_day(age_of(request, seen_ms)));
        resp_text(out, "active-time");
        resp_header(out, RESP_INTEGER,
                    active ? time_of_day(age_of(request, consumer.active_ms)) : -1);
        resp_named_count(out, "pel-count", pending);
        resp_text(out, "pending");
        query.consumer = consumer.number;
        write_pending(request, group, query, out);
    }
}

/* With `full`, includes consumers and that range of pending entries. With NULL, writes the short
 * form. */
static void write_groups(struct redis_request *request, const struct stream_info *stream,
                         const struct redis_range *full, struct resp *out)
{
    struct group_info group;
    resp_header(out, RESP_ARRAY, (int64_t)stream->groups);
    for (const struct bytes *after = NULL;
         streams_group_next(redis_streams(request), stream, after, &group) &&
         redis_spend(request, REDIS_WORK_NAME);
         after = &group.name) {
        begin_named(out, full != NULL ? 7 : 6, group.name);
        if (full == NULL) {
            resp_named_count(out, "consumers", group.consumers);
            resp_named_count(out, "pending", group.pending);
        }
        write_progress(redis_streams(request), stream, &group, out);
        if (full != NULL)
            write_group_fully(request, stream, &group, full, out);
    }
}

static bool word_stream(struct redis_request *request, struct stream_info *ret_stream)
{
    if (redis_find(request, word_next(request), ret_stream))
        return true;
    redis_fail(request, redis_no_key);
    return false;
}

void redis_xinfo_stream(struct redis_request *request, struct resp *out)
{
    struct redis_range range = {.greatest = STREAM_ID_MAX, .count = FULL_COUNT_DEFAULT};
    struct stream_info stream;
    if (!word_stream(request, &stream))
        return;
    bool full = word_option(request, "full", 0);
    if (full && words_left(request) == 2 && word_option(request, "count", 1)) {
        int64_t count = word_integer(request, NULL);
        range.count = count < 0 ? FULL_COUNT_DEFAULT : or_unlimited((uint64_t)count);
    }
    if (words_left(request) > 0)
        redis_fail(request, redis_subcommand_syntax);
    uint64_t blocks = (stream.length + REDIS_BLOCK - 1) / REDIS_BLOCK;
    resp_header(out, RESP_MAP, full ? 9 : 10);
    resp_named_count(out, "length", stream.length);
    resp_named_count(out, "radix-tree-keys", blocks); /* there is no such tree; clients expect it */
    resp_named_count(out, "radix-tree-nodes", blocks + 1);
    named_id(out, "last-generated-id", stream.last);
    named_id(out, "max-deleted-entry-id", stream.max_deleted);
    resp_named_count(out, "entries-added", stream.added);
    named_id(out, "recorded-first-entry-id", stream.first);
    if (full) {
        resp_text(out, "entries");
        (void)redis_write_range(request, &stream, range, out);
        resp_text(out, "groups");
        write_groups(request, &stream, &range, out);
        return;
    }
    resp_named_count(out, "groups", stream.groups);
    for (int last = 0; last < 2; last++) {
        struct stream_entry entry;
        resp_text(out, last ? "last-entry" : "first-entry");
        if (streams_range(redis_streams(request), &stream, range.least, range.greatest, last,
                          &entry, 1) == 1)
            resp_entry(out, &entry);
        else
            resp_null(out, RESP_BULK);
    }
}

void redis_xinfo_groups(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    if (word_stream(request, &stream))
        write_groups(request, &stream, NULL, out);
}

void redis_xinfo_consumers(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    struct group_info group;
    struct consumer_info consumer = {.number = 0};
    if (!word_stream(request, &stream) ||
        !streams_group(redis_streams(request), &stream, word_next(request), &group)) {
        redis_fail(request, redis_no_group_for_key);
        return;
    }
    resp_header(out, RESP_ARRAY, (int64_t)group.consumers);
    for (uint64_t pending; next_consumer(request, &group, &consumer, &pending);) {
        bool active = consumer.active_ms != STREAM_NEVER;
        uint64_t seen_ms = redis_seen_ms(request, stream.name, group.name, &consumer);
        begin_named(out, 4, consumer.name);
        resp_named_count(out, "pending", pending);
        resp_named_count(out, "idle", age_of(request, seen_ms));
        resp_text(out, "inactive");
        resp_header(out, RESP_INTEGER, active ? (int64_t)age_of(request, consumer.active_ms) : -1);
    }
}

/* --- Listing streams -------------------------------------------------------------------------- */

void redis_exists(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    uint64_t count = 0;
    while (words_left(request) > 0)
        count += redis_find(request, word_next(request), &stream);
    resp_count(out, count);
}

/* The check reads each of the user's permissions, so it counts as more rows if there are many. */
static bool may_list(struct redis_request *request, struct bytes name)
{
    const struct call *call = request->client->call;
    const struct users *users = front_users(call->front);
    const struct user *user = users->enabled ? users_find(users, call->who.name) : NULL;
    uint64_t rows = 2;
    for (uint32_t i = 0; user != NULL && i < user->roles_count && rows < CHECK_ROWS_MAX; i++) {
        const struct user_role *role = users_role(users, user->roles[i]);
        rows += 1 + (role != NULL ? role->permissions_count / 2 : 0);
    }
    return examine(request, min_u64(rows, CHECK_ROWS_MAX)) &&
           redis_readable(request, name) == REFUSAL_NONE;
}

void redis_dbsize(struct redis_request *request, struct resp *out)
{
    const struct key_range all = {.key = bytes_of("", 1), .end = bytes_of("", 1)};
    struct stream_walk walk = streams_names(redis_streams(request), BYTES_EMPTY, NULL);
    uint64_t count = 0;
    if (access_range(request->client->call, &all) == REFUSAL_NONE &&
        redis_readable(request, BYTES_EMPTY) == REFUSAL_NONE) {
        resp_count(out, walk.left);
        return;
    }
    for (struct bytes name; request->error == NULL && streams_names_next(&walk, &name);)
        count += may_list(request, name);
    resp_count(out, count);
}

void redis_type(struct redis_request *request, struct resp *out)
{
    struct stream_info stream;
    resp_status(out, redis_find(request, word_next(request), &stream) ? "stream" : "none");
}

bool redis_list_name(struct redis_request *request, struct bytes pattern, struct bytes name,
                     struct resp *out)
{
    bool listed = examine(request, 1 + min_u64(pattern.size * name.size, GLOB_STEPS_MAX) / 64) &&
                  glob_matches(pattern, name) && may_list(request, name) &&
                  redis_spend(request, REDIS_WORK_NAME);
    if (listed)
        resp_bulk(out, name);
    return listed;
}

/* Examines up to `most` streams after `after`, and lists those that match. Returns false if it
 * reached the end. Otherwise `ret_last` is the last stream examined. */
static bool write_names(struct redis_request *request, struct bytes pattern,
                        const struct bytes *after, uint32_t most, struct bytes *ret_last)
{
    struct resp *out = &request->client->front->out;
    struct stream_walk walk = streams_names(redis_streams(request), glob_prefix(pattern), after);
    size_t begin = out->bytes.size;
    int64_t count = 0;
    for (; most > 0 && request->error == NULL && streams_names_next(&walk, ret_last); most--)
        count += redis_list_name(request, pattern, *ret_last, out);
    resp_header_at(out, begin, RESP_ARRAY, count);
    return most == 0;
}

void redis_keys(struct redis_request *request, struct resp *out)
{
    struct bytes last;
    (void)out;
    (void)write_names(request, word_next(request), NULL, UINT32_MAX, &last);
}

/* A cursor is a number, but a position among streams is a name, so the member remembers the names
 * of recent cursors. An unknown cursor restarts the scan, because SCAN may repeat names but must
 * not miss any. */
void redis_scan(struct redis_request *request, struct resp *out)
{
    struct redis_front *front = request->client->front;
    uint64_t number = word_count(request, "ERR invalid cursor");
    struct bytes pattern = bytes_text("*");
    bool wanted = true;
    while (words_left(request) > 0) {
        if (word_option(request, "match", 1))
            pattern = word_next(request);
        else if (word_option(request, "type", 1))
            wanted = word_is(word_next(request), "stream");
        else if (!word_option(request, "count", 1) || word_integer(request, NULL) < 1)
            redis_fail(request, redis_syntax);
    }
    struct redis_cursor *cursor = &front->cursors[number % REDIS_CURSORS];
    struct bytes last = bytes_of(cursor->name, cursor->size);
    const struct bytes *after = number != 0 && number == cursor->number ? &last : NULL;
    number = 0;
    if (write_names(request, pattern, after, wanted ? SCAN_STREAMS : 0, &last) && wanted) {
        number = 1 + (replica_random(front->carrier->replica) >> 12); /* exact in a double */
        cursor = &front->cursors[number % REDIS_CURSORS];
        cursor->number = number;
        cursor->size = min_u64(last.size, sizeof cursor->name);
        memcpy(cursor->name, last.data, cursor->size);
    }
    struct bytes names = arena_copy(&front->arena, buffer_bytes(&out->bytes));
    buffer_clear(&out->bytes);
    resp_header(out, RESP_ARRAY, 2);
    resp_decimal(out, number);
    buffer_append(&out->bytes, names);
}
