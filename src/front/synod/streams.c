/* The service synod.v1.Stream: publishing and consuming entries, and managing streams and groups.
 */
#include "front/synod/internal.h"
#include "service/stream/local/waiting.h"

#define PUBLISH_GUARDS 6u /* protobuf field numbers */
#define SETTLE_TXN 4u
#define TXN_COMPARE 1u
#define PAGE 100u       /* of streams, and of groups */
#define READ_PIECE 256u /* entries */

static const struct keyspace *call_streams(const struct call *call)
{
    return machine_keyspace(front_machine(call->front), KEYSPACE_STREAMS);
}

static bool call_stream_name(struct call *call, ProtobufCBinaryData name)
{
    if (call->meter.key_size == 0) /* a request names its stream before its group */
        meter_key(call, &call->meter, LOAD_REDIS, message_bytes(name));
    return call_require(call, name.len > 0 && name.len <= STREAM_NAME_MAX,
                        "synod: streams and groups need names, of at most 1024 bytes");
}

/* An empty id is 0-0. */
static bool call_stream_id(struct call *call, const char *text, struct stream_id *ret_id)
{
    *ret_id = STREAM_ID_ZERO;
    return call_require(call, text[0] == '\0' || stream_id_parse(bytes_text(text), 0, ret_id),
                        "synod: an entry ID must be two numbers, like 1700000000000-0");
}

static char *message_stream_id(struct arena *arena, struct stream_id id)
{
    struct text text = text_of(arena_alloc(arena, STREAM_ID_TEXT_SIZE), STREAM_ID_TEXT_SIZE);
    stream_id_text(&text, id);
    return text.data;
}

/* The failure of a write says whether anything may have been changed. */
void stream_reword(const struct call *call, enum status status, enum refusal refusal,
                   struct failure *failure)
{
    if (refusal == REFUSAL_TOO_MANY_OPS)
        failure->text = "synod: a stream may have at most 16384 groups: delete some; a request may "
                        "have at most 4096 entries or IDs, 256 streams, and --max-txn-ops "
                        "operations: send fewer at a time";
    else if (call->written && (status == STATUS_TIMEOUT || status == STATUS_STOPPED))
        *failure = (struct failure){GRPC_UNKNOWN, GRPC_OUTCOME_UNKNOWN
                                    ": the write may have been applied, or may be applied later"};
    else if (call->written && status == STATUS_NO_LEADER)
        failure->text = "synod: no leader; nothing was changed: try another member";
    else if (call->written && status == STATUS_NO_SPACE)
        failure->text = "synod: the disk is full, or stream entries have reached 75% of the quota: "
                        "settle, trim or delete some";
}

static Synod__V1__Entry *message_entry(struct arena *arena, const struct stream_entry *entry)
{
    struct reader r = reader_of(entry->fields.encoded);
    Synod__V1__Entry *into = message_new(arena, &synod__v1__entry__descriptor);
    into->id = message_stream_id(arena, entry->id);
    into->n_fields = entry->fields.pairs;
    into->fields = message_list(arena, &synod__v1__field__descriptor, into->n_fields);
    for (size_t i = 0; i < into->n_fields; i++) {
        into->fields[i]->name = message_data(stream_fields_read(&r));
        into->fields[i]->value = message_data(stream_fields_read(&r));
    }
    return into;
}

/* As call_decode, but the guards or the transaction are taken out first and go to convert_txn,
 * which bounds their depth and size. Without any, `ret_txn->kind` is 0. */
static void *decode_with_txn(struct call *call, struct bytes message, uint64_t number,
                             struct command *ret_txn)
{
    struct front *front = call->front;
    struct writer rest = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct writer txn = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct reader r = reader_of(message);
    struct wire_field seen;
    bool found = false;
    *ret_txn = (struct command){.txn = {0}};
    for (const uint8_t *at = r.at; field_next(&r, &seen); at = r.at) {
        /* protobuf-c would read the low bits of a number that no field can have. */
        r.failed |=
            seen.number > INT32_MAX >> 2 || (seen.number == number && seen.wire != WIRE_BYTES);
        found |= seen.number == number;
        if (seen.number != number) {
            write_bytes(&rest, bytes_of(at, (size_t)(r.at - at)));
        } else if (number == SETTLE_TXN) {
            write_bytes(&txn, seen.content);
        } else {
            write_varint(&txn, TXN_COMPARE << 3 | WIRE_BYTES);
            write_sized(&txn, seen.content);
        }
    }
    enum status status = r.failed ? STATUS_INVALID : STATUS_OK;
    if (status == STATUS_OK && found)
        status = convert_txn(writer_bytes(&txn), front->config.txn_ops_max, &front->arena, ret_txn);
    return call_understands(call, status) ? call_decode(call, writer_bytes(&rest)) : NULL;
}

static bool few_enough(struct call *call, size_t count)
{
    return call_require(call, count <= STREAM_ITEMS_MAX, "synod: at most 4096 entries at once");
}

/* --- Publish --------------------------------------------------------------------------------- */

static void on_published(struct call *call, const struct result *result)
{
    struct arena *arena = &call->front->arena;
    Synod__V1__PublishResponse reply = SYNOD__V1__PUBLISH_RESPONSE__INIT;
    reply.n_ids = STREAM_RESULT(result)->ids_count;
    reply.ids = arena_alloc(arena, reply.n_ids * sizeof *reply.ids);
    for (size_t i = 0; i < reply.n_ids; i++) {
        struct stream_id id = STREAM_RESULT(result)->ids[i];
        reply.ids[i] =
            stream_id_is_zero(id) ? arena_string(arena, BYTES_EMPTY) : message_stream_id(arena, id);
    }
    reply_now(call, &reply.base);
}

static bool entry_decode(struct call *call, const Synod__V1__Entry *entry,
                         struct stream_new_entry *into)
{
    struct arena *arena = &call->front->arena;
    struct bytes *strings = arena_alloc(arena, 2 * entry->n_fields * sizeof *strings);
    for (size_t i = 0; i < entry->n_fields; i++) {
        strings[2 * i] = message_bytes(entry->fields[i]->name);
        strings[2 * i + 1] = message_bytes(entry->fields[i]->value);
    }
    into->fields = stream_fields_of(arena, strings, (uint32_t)entry->n_fields);
    into->choice = entry->id[0] == '\0' || strcmp(entry->id, "*") == 0 ? ID_AUTO : ID_GIVEN;
    return into->choice == ID_AUTO || call_stream_id(call, entry->id, &into->id);
}

static void call_stream_publish(struct call *call, struct bytes message)
{
    struct command guards;
    const Synod__V1__PublishRequest *request =
        decode_with_txn(call, message, PUBLISH_GUARDS, &guards);
    if (request == NULL || !call_stream_name(call, request->stream) ||
        !few_enough(call, request->n_entries) ||
        !call_require(call,
                      request->n_repeat_ids == 0 || request->n_repeat_ids == request->n_entries,
                      "synod: give one repeat id for each entry, or none"))
        return;
    struct stream_new_entry *entries =
        arena_zero(&call->front->arena, request->n_entries * sizeof *entries);
    for (size_t i = 0; i < request->n_entries; i++) {
        if (!entry_decode(call, request->entries[i], &entries[i]))
            return;
        if (request->n_repeat_ids > 0)
            entries[i].repeat_id = message_bytes(request->repeat_ids[i]);
    }
    const struct command command = {
        .kind = COMMAND_STREAM_ADD,
        .payload = STREAM_PAYLOAD(.name = message_bytes(request->stream),
                                  .add = {.entries = entries,
                                          .entries_count = (uint32_t)request->n_entries,
                                          .producer = message_bytes(request->producer),
                                          .delay_ms = (uint64_t)request->delay_ms,
                                          .guards = guards.txn.compares,
                                          .guards_count = guards.txn.compares_count})};
    call_submit(call, &command, on_published);
}

/* --- Take ------------------------------------------------------------------------------------ */

struct taking {
    struct stream_gate gate;
    struct stream_source sources[]; /* followed by their names */
};

static void call_stream_take_woken(struct call *call)
{
    call_resume_taker(&((struct taking *)call->state)->gate);
}

static void on_taken(struct call *call, const struct result *result)
{
    struct front *front = call->front;
    const struct stream_source *sources = ((struct taking *)call->state)->sources;
    uint64_t now = machine_clock(front_machine(front))->now;
    Synod__V1__TakeResponse reply = SYNOD__V1__TAKE_RESPONSE__INIT;
    reply.n_deliveries = STREAM_RESULT(result)->deliveries_count;
    reply.deliveries = arena_alloc(&front->arena, reply.n_deliveries * sizeof(void *));
    for (size_t i = 0; i < reply.n_deliveries; i++) {
        const struct stream_delivery *delivery = &STREAM_RESULT(result)->deliveries[i];
        Synod__V1__Delivery *into = reply.deliveries[i] =
            message_new(&front->arena, &synod__v1__delivery__descriptor);
        into->stream = message_data(sources[delivery->source].name);
        into->entry = message_entry(&front->arena, &delivery->entry);
        into->token = (int64_t)delivery->token;
        into->count = delivery->deliveries;
        into->hold_ms = delivery->due_ms != STREAM_NEVER ? (int64_t)(delivery->due_ms - now) : 0;
    }
    reply_now(call, &reply.base);
}

static void call_stream_take(struct call *call, const void *message)
{
    const Synod__V1__TakeRequest *request = message;
    if (!call_stream_name(call, request->group) ||
        !call_require(call, request->n_streams > 0 && request->n_streams <= STREAM_SOURCES_MAX,
                      "synod: the request must name 1 to 256 streams"))
        return;
    struct taking *taking = call_state(
        call, sizeof *taking + request->n_streams * sizeof *taking->sources + call->message_size);
    struct stream_source *sources = taking->sources;
    call_init_gate(call, &taking->gate, 0);
    struct writer names = writer_of(sources + request->n_streams, call->message_size);
    for (size_t i = 0; i < request->n_streams; i++)
        sources[i].name = write_copy(&names, message_bytes(request->streams[i]));
    const struct stream_taker taker = {message_bytes(request->consumer),
                                       .count = request->count > 0 ? request->count : 1,
                                       .gate = &taking->gate};
    const struct command command = {
        .kind = COMMAND_STREAM_TAKE,
        .payload = STREAM_PAYLOAD(.group = message_bytes(request->group),
                                  .take = {.sources = sources,
                                           .sources_count = (uint32_t)request->n_streams,
                                           .takers = &taker,
                                           .takers_count = 1,
                                           .first_only = true,
                                           .make_group = true})};
    uint64_t wait_ms = request->wait_ms == 0 ? STREAM_NEVER : (uint64_t)request->wait_ms;
    if (!call_may_submit(call, &command))
        return;
    call->written = true;
    stream_take(call->front->replica, call_when_applied(call, on_taken), &command,
                request->wait_ms < 0 ? 0 : wait_ms);
}

/* --- Settle ---------------------------------------------------------------------------------- */

static void on_settled(struct call *call, const struct result *result)
{
    Synod__V1__SettleResponse reply = SYNOD__V1__SETTLE_RESPONSE__INIT;
    struct arena *arena = &call->front->arena;
    reply.n_settled = STREAM_RESULT(result)->fates_count;
    reply.settled = arena_alloc(arena, reply.n_settled * sizeof *reply.settled);
    for (size_t i = 0; i < reply.n_settled; i++)
        reply.settled[i] = STREAM_RESULT(result)->fates[i] != FATE_MISSING;
    if (STREAM_RESULT(result)->txn != NULL) {
        reply.txn = message_txn(arena, STREAM_RESULT(result)->txn);
        (void)with_header(call, &reply.txn->base, revision_now(call));
    }
    reply_now(call, &reply.base);
}

static void settle_again(struct call *call)
{
    call_method(call)->message(call, bytes_of(call->state, call->state_size));
}

static void call_stream_settle(struct call *call, struct bytes message)
{
    struct command txn;
    const Synod__V1__SettleRequest *request = decode_with_txn(call, message, SETTLE_TXN, &txn);
    if (request == NULL || !few_enough(call, request->n_items))
        return;
    struct stream_settlement *items =
        arena_alloc(&call->front->arena, request->n_items * sizeof *items);
    for (size_t i = 0; i < request->n_items; i++) {
        const Synod__V1__Settlement *item = request->items[i];
        items[i] = (struct stream_settlement){.token = (uint64_t)item->token,
                                              .outcome = (enum stream_outcome)item->outcome,
                                              .ms = (uint64_t)item->ms};
        if (!call_stream_id(call, item->id, &items[i].id) ||
            !call_require(call, (unsigned)item->outcome <= OUTCOME_DEAD,
                          "synod: the outcome must be DONE, RETRY, EXTEND or DEAD"))
            return;
    }
    const struct command command = {
        .kind = COMMAND_STREAM_SETTLE,
        .payload = STREAM_PAYLOAD(.name = message_bytes(request->stream),
                                  .group = message_bytes(request->group),
                                  .settle = {.items = items,
                                             .items_count = (uint32_t)request->n_items,
                                             .txn = txn.kind == COMMAND_TXN ? &txn.txn : NULL})};
    call->meter.exempt = txn.kind != COMMAND_TXN || rates_exempts(&txn);
    if (call_submit_within_budget(call, &command, on_settled))
        return;
    if (call->state == NULL)
        (void)bytes_copy(call_state(call, message.size), message);
    call->again = settle_again;
}

/* --- Read ------------------------------------------------------------------------------------ */

/* Nothing is queued for a reader. It continues from its position whenever its client has capacity.
 */
struct reading {
    struct stream_source place;
    uint64_t stream;                   /* its number when it was last read; 0: there was none */
    struct stream_deletions deletions; /* since then */
    uint64_t left;
    bool follow;
    bool answered;
    bool waits;
    uint8_t name[];
};

static void on_entries(struct call *call)
{
    ((struct reading *)call->state)->waits = false;
    call_wake(call);
}

/* Whether a deletion of the stream may have cost the reader entries. `now` has the same name. */
static bool lost_by_deletion(const struct reading *reading, const struct stream_info *now)
{
    /* A wait ends only for an entry. If no stream is left, that entry was deleted too. */
    if (reading->deletions.unread || (reading->deletions.number != 0 && now->number == 0))
        return true;
    if (reading->stream == 0 || reading->stream == now->number)
        return false;
    /* It has not seen the deletion, or its position skips entries of the new stream. */
    return reading->deletions.number != reading->stream || !stream_id_is_zero(now->trimmed) ||
           (now->length > 0 && stream_id_compare(now->first, reading->place.after) <= 0);
}

/* Sends the next piece, if there is one. True: there may be more. */
static bool read_piece(struct call *call, struct reading *reading)
{
    struct arena *arena = &call->front->arena;
    struct stream_id *after = &reading->place.after;
    struct stream_entry entries[READ_PIECE];
    Synod__V1__Entry *messages[READ_PIECE];
    Synod__V1__ReadResponse reply = SYNOD__V1__READ_RESPONSE__INIT;
    struct stream_info stream;
    struct stream_id least = *after;
    const struct reading before = *reading;
    uint32_t count = 0;
    if (streams_find(call_streams(call), reading->place.name, &stream) && stream_id_next(&least))
        count = streams_range(call_streams(call), &stream, least, STREAM_ID_MAX, false, entries,
                              READ_PIECE);
    reply.lost = lost_by_deletion(reading, &stream);
    if (stream_id_compare(*after, stream.trimmed) < 0) {
        reply.lost = true;
        *after = stream.trimmed;
    }
    size_t bytes = 0;
    size_t piece = call_piece_size(call);
    for (; reply.n_entries < count && bytes < piece && reading->left > 0; reading->left--) {
        const struct stream_entry *entry = &entries[reply.n_entries];
        messages[reply.n_entries++] = message_entry(arena, entry);
        bytes += entry->fields.encoded.size;
        *after = entry->id;
    }
    if (!call_await_budget(call, bytes)) {
        *after = before.place.after;
        reading->left = before.left;
        return true;
    }
    reading->stream = stream.number;
    reading->deletions = (struct stream_deletions){0};
    reply.entries = messages;
    reply.upto = message_stream_id(arena, *after);
    if (reply.n_entries > 0 || reply.lost || !reading->answered)
        send_at(call, &reply.base, revision_now(call));
    reading->answered = true;
    return count == READ_PIECE || reply.n_entries < count;
}

static void call_stream_read_woken(struct call *call)
{
    struct reading *reading = call->state;
    if (reading->waits || !call_await_space(call))
        return;
    if (!call_passes(call,
                     access_range_still(call, &(struct key_range){.key = reading->place.name})))
        return;
    bool more = read_piece(call, reading);
    if (call->finished || reading->left == 0 || (!more && !reading->follow)) {
        call_finish(call);
    } else if (more) {
        call_wake(call);
    } else {
        reading->waits = true;
        stream_await_entries(call->front->replica, call_then(call, on_entries), &reading->place, 1,
                             STREAM_NEVER, &reading->deletions);
    }
}

static void call_stream_read(struct call *call, const void *message)
{
    const Synod__V1__ReadRequest *request = message;
    if (!call_stream_name(call, request->stream))
        return;
    struct bytes name = message_bytes(request->stream);
    struct stream_info stream;
    enum refusal refusal = access_range(call, &(struct key_range){.key = name});
    if (!streams_find(call_streams(call), name, &stream) && refusal == REFUSAL_NONE &&
        !request->follow)
        refusal = REFUSAL_NO_STREAM;
    call->meter.exempt = request->follow; /* like a watch */
    if (!call_passes(call, refusal) || !rates_admit(call))
        return;
    struct reading *reading = call_state(call, sizeof *reading + name.size);
    reading->place.name = bytes_of(memcpy(reading->name, name.data, name.size), name.size);
    reading->left = request->count > 0 ? request->count : UINT64_MAX;
    reading->follow = request->follow;
    if (strcmp(request->after, "$") == 0)
        reading->place.after = stream.last;
    else if (request->after[0] == '\0')
        reading->place.after = stream.trimmed;
    else if (!call_stream_id(call, request->after, &reading->place.after))
        return;
    call_wake(call);
}

/* --- Configure ------------------------------------------------------------------------------- */

/* Submits two commands in sequence. Both are checked before the first is submitted. */
struct configuring {
    struct command steps[2];
    uint32_t count;
    uint32_t next;
    uint8_t names[];
};

static void configure_next(struct call *call, const struct result *result)
{
    struct configuring *c = call->state;
    if (c->next < c->count)
        call_submit(call, &c->steps[c->next++], configure_next);
    else
        reply_done(call, result);
}

/* 0: neither Settings nor GroupSettings has such a field. */
static uint32_t setting_named(const char *name)
{
    static const struct {
        const char *field;
        enum stream_setting setting;
    } settings[] = {
        {"queue", SETTING_QUEUE},
        {"max_length", SETTING_MAX_LENGTH},
        {"max_bytes", SETTING_MAX_BYTES},
        {"max_age_ms", SETTING_MAX_AGE},
        {"repeat_window_ms", SETTING_REPEAT_WINDOW},
        {"hold_ms", SETTING_HOLD},
        {"max_deliveries", SETTING_MAX_DELIVERIES},
        {"dead", SETTING_DEAD},
        {"max_pending", SETTING_MAX_PENDING},
    };
    for (size_t i = 0; i < COUNT_OF(settings); i++) {
        if (strcmp(name, settings[i].field) == 0)
            return settings[i].setting;
    }
    return 0;
}

static struct stream_change stream_step(const Synod__V1__Settings *from, uint32_t changes)
{
    if (from == NULL)
        return (struct stream_change){.verb = STREAM_CONFIGURE};
    return (struct stream_change){.verb = STREAM_CONFIGURE,
                                  .changes = changes & (SETTING_HOLD - 1),
                                  .settings = {from->queue, from->max_length, from->max_bytes,
                                               (uint64_t)from->max_age_ms,
                                               (uint64_t)from->repeat_window_ms}};
}

static struct stream_group group_step(const Synod__V1__GroupSettings *from, uint32_t changes,
                                      struct writer *names)
{
    struct stream_group step = {
        .verb = GROUP_CONFIGURE, .entries_read = -1, .settings.hold_ms = STREAM_HOLD_DEFAULT_MS};
    if (from != NULL) {
        step.changes = changes & ~(uint32_t)(SETTING_HOLD - 1);
        step.settings = (struct group_settings){(uint64_t)from->hold_ms, from->max_deliveries,
                                                from->max_pending,
                                                write_copy(names, message_bytes(from->dead))};
    }
    return step;
}

/* Checks a command, and queues it if `needed`. Commands that change nothing stay out of the log. */
static void configure_plan(struct call *call, const struct command *step, bool needed)
{
    struct configuring *c = call->state;
    if (call_passes(call, command_check(step, 0)) &&
        call_passes(call, access_command(call, step)) && needed)
        c->steps[c->count++] = *step;
}

static void call_stream_configure(struct call *call, const void *message)
{
    const Synod__V1__ConfigureRequest *request = message;
    if (!call_stream_name(call, request->stream) ||
        (request->group_settings != NULL && !call_stream_name(call, request->group)))
        return;
    uint32_t changes = request->partial || request->n_changes > 0 ? 0 : SETTING_ALL;
    for (size_t i = 0; i < request->n_changes; i++) {
        uint32_t setting = setting_named(request->changes[i]);
        if (!call_require(call, setting != 0,
                          "synod: `changes` must name fields of Settings or GroupSettings"))
            return;
        changes |= setting;
    }
    struct configuring *c = call_state(call, sizeof *c + call->message_size);
    struct writer names = writer_of(c->names, call->message_size);
    struct command step = {.kind = COMMAND_STREAM_CHANGE,
                           .payload =
                               STREAM_PAYLOAD(.change = stream_step(request->settings, changes))};
    struct stream_info stream;
    struct group_info group;
    STREAM_COMMAND(&step)->name = write_copy(&names, message_bytes(request->stream));
    STREAM_COMMAND(&step)->group = write_copy(&names, message_bytes(request->group));
    bool exists = streams_find(call_streams(call), STREAM_COMMAND(&step)->name, &stream);
    STREAM_COMMAND(&step)->change.no_create = exists; /* then it needs no space in the quota */
    configure_plan(call, &step, !exists || STREAM_COMMAND(&step)->change.changes != 0);
    if (request->group.len > 0) {
        struct stream_group *change = &STREAM_COMMAND(&step)->group_change;
        step.kind = COMMAND_STREAM_GROUP;
        *change = group_step(request->group_settings, changes, &names);
        change->at_end = strcmp(request->group_from, "$") == 0;
        exists = exists &&
                 streams_group(call_streams(call), &stream, STREAM_COMMAND(&step)->group, &group);
        if (change->at_end || call_stream_id(call, request->group_from, &change->last_id))
            configure_plan(call, &step, !exists || change->changes != 0);
    }
    if (!call->finished)
        configure_next(call, NULL);
}

/* --- Describe -------------------------------------------------------------------------------- */

static Synod__V1__GroupInfo *message_group(struct call *call, const struct stream_info *stream,
                                           const struct group_info *group)
{
    struct front *front = call->front;
    struct group_backlog backlog =
        streams_backlog(call_streams(call), stream, group, replica_log_time(front->replica));
    Synod__V1__GroupInfo *into = message_new(&front->arena, &synod__v1__group_info__descriptor);
    into->name = message_data(group->name);
    into->pending = group->pending;
    into->waiting = backlog.waiting;
    into->held = backlog.held;
    into->dead = backlog.dead;
    into->oldest_ms = (int64_t)backlog.oldest_ms;
    into->redeliveries = group->redeliveries;
    into->place = message_stream_id(&front->arena, group->last_id);
    into->settings = message_new(&front->arena, &synod__v1__group_settings__descriptor);
    into->settings->hold_ms = (int64_t)group->settings.hold_ms;
    into->settings->max_deliveries = group->settings.max_deliveries;
    into->settings->max_pending = group->settings.max_pending;
    into->settings->dead = message_data(group->settings.dead);
    return into;
}

static Synod__V1__StreamInfo *message_stream(struct call *call, const struct stream_info *stream,
                                             struct bytes only_group)
{
    struct arena *arena = &call->front->arena;
    Synod__V1__StreamInfo *into = message_new(arena, &synod__v1__stream_info__descriptor);
    into->name = message_data(stream->name);
    into->length = stream->length;
    into->bytes = stream->bytes;
    into->delayed = stream->delayed;
    into->added = stream->added;
    into->groups_count = stream->groups;
    into->last_id = message_stream_id(arena, stream->last);
    uint64_t now_ms = replica_log_time(call->front->replica);
    if (stream->expires_ms != 0)
        into->expires_in_ms = (int64_t)(max_u64(stream->expires_ms, now_ms + 1) - now_ms);
    into->settings = message_new(arena, &synod__v1__settings__descriptor);
    into->settings->queue = stream->settings.queue;
    into->settings->max_length = stream->settings.max_length;
    into->settings->max_bytes = stream->settings.max_bytes;
    into->settings->max_age_ms = (int64_t)stream->settings.max_age_ms;
    into->settings->repeat_window_ms = (int64_t)stream->settings.repeat_window_ms;
    into->groups = arena_alloc(arena, PAGE * sizeof(void *));
    const struct keyspace *keys = call_streams(call);
    struct group_info group;
    bool more = only_group.size > 0 ? streams_group(keys, stream, only_group, &group)
                                    : streams_group_next(keys, stream, NULL, &group);
    while (more && into->n_groups < PAGE) {
        into->groups[into->n_groups++] = message_group(call, stream, &group);
        more = only_group.size == 0 && streams_group_next(keys, stream, &group.name, &group);
    }
    return into;
}

static void call_stream_describe(struct call *call, const void *message)
{
    const Synod__V1__DescribeRequest *request = message;
    const struct keyspace *keys = call_streams(call);
    bool one = request->stream.len > 0;
    struct key_range range = {.key = message_bytes(request->stream)};
    if (!one) {
        uint8_t *end = arena_alloc(&call->front->arena, request->prefix.len + 1);
        range.key = request->prefix.len > 0 ? message_bytes(request->prefix) : bytes_of("", 1);
        range.end = bytes_of(end, prefix_end(request->prefix.data, request->prefix.len, end));
    }
    enum refusal refusal = access_range(call, &range);
    Synod__V1__StreamInfo *streams[PAGE];
    Synod__V1__DescribeResponse reply = SYNOD__V1__DESCRIBE_RESPONSE__INIT;
    struct bytes after = message_bytes(request->after);
    struct stream_info stream;
    bool more = bytes_compare(after, range.key) >= 0 ? streams_next(keys, &after, &stream)
                                                     : streams_find(keys, range.key, &stream) ||
                                                           streams_next(keys, &range.key, &stream);
    size_t limit = request->limit > 0 && request->limit < PAGE ? request->limit : PAGE;
    size_t groups = 0;
    while (refusal == REFUSAL_NONE && more && key_range_contains(&range, stream.name)) {
        reply.more = reply.n_streams == limit || groups >= PAGE;
        if (reply.more)
            break;
        streams[reply.n_streams] = message_stream(call, &stream, message_bytes(request->group));
        groups += streams[reply.n_streams++]->n_groups;
        more = streams_next(keys, &stream.name, &stream);
    }
    if (refusal == REFUSAL_NONE && one && reply.n_streams == 0)
        refusal = REFUSAL_NO_STREAM;
    if (refusal == REFUSAL_NONE && one && request->group.len > 0 && groups == 0)
        refusal = REFUSAL_NO_GROUP;
    reply.streams = streams;
    if (call_passes(call, refusal))
        reply_now(call, &reply.base);
}

/* --- Delete, Retry, Purge -------------------------------------------------------------------- */

static void on_deleted(struct call *call, const struct result *result)
{
    if (STREAM_RESULT(result)->count == 0)
        call_refuse(call, REFUSAL_NO_STREAM);
    else
        reply_done(call, result);
}

static void call_stream_delete(struct call *call, const void *message)
{
    const Synod__V1__DescribeRequest *request = message;
    if (!call_stream_name(call, request->stream))
        return;
    struct command command = {.kind = COMMAND_STREAM_CHANGE,
                              .payload = STREAM_PAYLOAD(message_bytes(request->stream),
                                                        message_bytes(request->group),
                                                        .change = {.verb = STREAM_DELETE})};
    if (request->group.len > 0) {
        command.kind = COMMAND_STREAM_GROUP;
        STREAM_COMMAND(&command)->group_change = (struct stream_group){.verb = GROUP_DESTROY};
    }
    call_submit(call, &command, on_deleted);
}

static void on_retried(struct call *call, const struct result *result)
{
    Synod__V1__RetryResponse reply = SYNOD__V1__RETRY_RESPONSE__INIT;
    reply.count = STREAM_RESULT(result)->count;
    if (STREAM_RESULT(result)->more)
        reply.next = message_stream_id(&call->front->arena, STREAM_RESULT(result)->next);
    reply_now(call, &reply.base);
}

static void call_stream_retry(struct call *call, const void *message)
{
    const Synod__V1__RetryRequest *request = message;
    struct stream_id *ids = arena_alloc(&call->front->arena, request->n_ids * sizeof *ids);
    struct command command = {
        .kind = COMMAND_STREAM_GROUP,
        .payload = STREAM_PAYLOAD(message_bytes(request->stream), message_bytes(request->group),
                                  .group_change = {.verb = GROUP_REVIVE,
                                                   .ids = ids,
                                                   .ids_count = (uint32_t)request->n_ids})};
    bool ok = call_stream_id(call, request->after, &STREAM_COMMAND(&command)->group_change.last_id);
    for (size_t i = 0; ok && i < request->n_ids; i++)
        ok = call_stream_id(call, request->ids[i], &ids[i]);
    if (ok)
        call_submit(call, &command, on_retried);
}

static void on_purged(struct call *call, const struct result *result)
{
    Synod__V1__PurgeResponse reply = SYNOD__V1__PURGE_RESPONSE__INIT;
    reply.count = STREAM_RESULT(result)->count;
    reply.more = STREAM_RESULT(result)->more;
    reply_now(call, &reply.base);
}

static void call_stream_purge(struct call *call, const void *message)
{
    const Synod__V1__PurgeRequest *request = message;
    struct stream_trim trim = {.by = TRIM_LEAST_ID, .references = REFERENCES_DROP};
    if (!call_stream_name(call, request->stream) ||
        !call_require(call, request->upto[0] != '\0',
                      "synod: `upto` must name the last entry to remove") ||
        !call_stream_id(call, request->upto, &trim.least))
        return;
    if (!stream_id_next(&trim.least))
        trim.by = TRIM_LENGTH; /* the largest possible ID: keep nothing */
    const struct command command = {
        .kind = COMMAND_STREAM_CUT,
        .payload = STREAM_PAYLOAD(message_bytes(request->stream), .cut = {.trim = trim})};
    call_submit(call, &command, on_purged);
}

const struct method stream_methods[] = {
    {"Publish", "/synod/v1/stream/publish", ACCESS_ASKED, .message = call_stream_publish},
    {"Take", "/synod/v1/stream/take", ACCESS_ASKED, .waits = true, .woken = call_stream_take_woken,
     .request = call_stream_take},
    {"Settle", "/synod/v1/stream/settle", ACCESS_ASKED, .message = call_stream_settle},
    {"Read", "/synod/v1/stream/read", ACCESS_ASKED, .stream = true, .waits = true, .fresh = true,
     .woken = call_stream_read_woken, .request = call_stream_read},
    {"Configure", "/synod/v1/stream/configure", ACCESS_ASKED, .fresh = true,
     .request = call_stream_configure},
    {"Describe", "/synod/v1/stream/describe", ACCESS_ASKED, .fresh = true,
     .request = call_stream_describe},
    {"Delete", "/synod/v1/stream/delete", ACCESS_ASKED, .unlimited = true,
     .request = call_stream_delete},
    {"Retry", "/synod/v1/stream/retry", ACCESS_ASKED, .request = call_stream_retry},
    {"Purge", "/synod/v1/stream/purge", ACCESS_ASKED, .fresh = true, .unlimited = true,
     .request = call_stream_purge},
    {0},
};
