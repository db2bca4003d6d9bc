/* Entries on their way through synod.v1.Stream: Publish, Take, Settle, Read. */
#include "front/etcd/convert.h"
#include "front/etcd/streams/streams.h"
#include "front/server/call.h"

#define PUBLISH_GUARDS 6u /* numbers of fields */
#define SETTLE_TXN 4u
#define TXN_COMPARE 1u
#define READ_PIECE 256u /* entries */

const struct keyspace *call_streams(const struct call *call)
{
    return machine_keyspace(replica_machine(call->front->replica), KEYSPACE_STREAMS);
}

static bool demand(struct call *call, bool condition, const char *text)
{
    if (!condition)
        call_fail(call, (struct failure){GRPC_INVALID_ARGUMENT, text});
    return condition;
}

bool call_stream_name(struct call *call, ProtobufCBinaryData name)
{
    return demand(call, name.len > 0 && name.len <= STREAM_NAME_MAX,
                  "synod: streams and groups need names, of at most 1024 bytes");
}

bool call_stream_id(struct call *call, const char *text, struct stream_id *ret_id)
{
    *ret_id = STREAM_ID_ZERO;
    return demand(call, text[0] == '\0' || stream_id_parse(bytes_text(text), 0, ret_id),
                  "synod: the id of an entry is two numbers, like 1700000000000-0");
}

char *message_stream_id(struct arena *arena, struct stream_id id)
{
    struct text text = text_of(arena_alloc(arena, STREAM_ID_TEXT_SIZE), STREAM_ID_TEXT_SIZE);
    stream_id_text(&text, id);
    return text.data;
}

struct call *call_stream_written(struct request *request, enum status status,
                                 const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    if (status == STATUS_TIMEOUT || status == STATUS_STOPPED)
        call_fail_text(call, GRPC_UNKNOWN,
                       GRPC_OUTCOME_UNKNOWN ": it may have been done, or may still be");
    else if (status == STATUS_NO_LEADER)
        call_fail_text(call, GRPC_UNAVAILABLE,
                       "synod: no leader; nothing was changed: ask another member");
    else if (status == STATUS_NO_SPACE)
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                       "synod: no room on the disk or in the quota, of which entries may fill "
                       "three quarters: settle, trim or delete some");
    arena_reset(&call->front->reply);
    return call_written(request, status, result);
}

static Synod__V1__Entry *message_entry(struct arena *arena, const struct stream_entry *entry)
{
    struct reader r = reader_of(entry->fields.encoded);
    Synod__V1__Entry *into = arena_alloc(arena, sizeof *into);
    Synod__V1__Field *fields = arena_alloc(arena, entry->fields.pairs * sizeof *fields);
    synod__v1__entry__init(into);
    into->id = message_stream_id(arena, entry->id);
    into->n_fields = entry->fields.pairs;
    into->fields = arena_alloc(arena, into->n_fields * sizeof(void *));
    for (size_t i = 0; i < into->n_fields; i++) {
        synod__v1__field__init(&fields[i]);
        fields[i].name = message_data(stream_fields_read(&r));
        fields[i].value = message_data(stream_fields_read(&r));
        into->fields[i] = &fields[i];
    }
    return into;
}

/* As call_decode, but the guards or the transaction are taken out first and go to convert_txn,
 * which bounds their depth and size. Without any, `ret_txn->kind` is 0. */
static void *decode_with_txn(struct call *call, const ProtobufCMessageDescriptor *descriptor,
                             struct bytes message, uint64_t number, struct command *ret_txn)
{
    struct front *front = call->front;
    struct writer rest = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct writer txn = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct reader r = reader_of(message);
    struct field_seen seen;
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
    return call_understands(call, status) ? call_decode(call, descriptor, writer_bytes(&rest))
                                          : NULL;
}

static bool few_enough(struct call *call, size_t count)
{
    return demand(call, count <= STREAM_ITEMS_MAX, "synod: at most 4096 entries at once");
}

/* --- Publish --------------------------------------------------------------------------------- */

static void on_published(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call == NULL)
        return;
    struct arena *arena = &call->front->reply;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    Synod__V1__PublishResponse reply = SYNOD__V1__PUBLISH_RESPONSE__INIT;
    reply.header = &header;
    reply.n_ids = result->stream.ids_count;
    reply.ids = arena_alloc(arena, reply.n_ids * sizeof *reply.ids);
    for (size_t i = 0; i < reply.n_ids; i++) {
        struct stream_id id = result->stream.ids[i];
        reply.ids[i] =
            stream_id_is_zero(id) ? message_text(arena, BYTES_EMPTY) : message_stream_id(arena, id);
    }
    call_reply(call, &reply.base);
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

void call_stream_publish(struct call *call, struct bytes message)
{
    struct command guards;
    const Synod__V1__PublishRequest *request = decode_with_txn(
        call, &synod__v1__publish_request__descriptor, message, PUBLISH_GUARDS, &guards);
    if (request == NULL || !call_stream_name(call, request->stream) ||
        !few_enough(call, request->n_entries) ||
        !demand(call, request->n_repeat_ids == 0 || request->n_repeat_ids == request->n_entries,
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
        .stream = {.name = message_bytes(request->stream),
                   .add = {.entries = entries,
                           .entries_count = (uint32_t)request->n_entries,
                           .producer = message_bytes(request->producer),
                           .delay_ms = (uint64_t)request->delay_ms,
                           .guards = guards.txn.compares,
                           .guards_count = guards.txn.compares_count}}};
    call_submit(call, &command, on_published);
}

/* --- Take ------------------------------------------------------------------------------------ */

static void on_taken(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call == NULL)
        return;
    struct front *front = call->front;
    const struct stream_source *sources = call->state;
    uint64_t now = machine_clock(replica_machine(front->replica))->now;
    Etcdserverpb__ResponseHeader header = message_header_now(front);
    Synod__V1__TakeResponse reply = SYNOD__V1__TAKE_RESPONSE__INIT;
    reply.header = &header;
    reply.n_deliveries = result->stream.deliveries_count;
    reply.deliveries = arena_alloc(&front->reply, reply.n_deliveries * sizeof(void *));
    for (size_t i = 0; i < reply.n_deliveries; i++) {
        const struct stream_delivery *delivery = &result->stream.deliveries[i];
        Synod__V1__Delivery *into = reply.deliveries[i] = arena_alloc(&front->reply, sizeof *into);
        synod__v1__delivery__init(into);
        into->stream = message_data(sources[delivery->source].name);
        into->entry = message_entry(&front->reply, &delivery->entry);
        into->token = (int64_t)delivery->token;
        into->count = delivery->deliveries;
        into->hold_ms = delivery->due_ms != STREAM_NEVER ? (int64_t)(delivery->due_ms - now) : 0;
    }
    call_reply(call, &reply.base);
}

void call_stream_take(struct call *call, struct bytes message)
{
    const Synod__V1__TakeRequest *request =
        call_decode(call, &synod__v1__take_request__descriptor, message);
    if (request == NULL || !call_stream_name(call, request->group) ||
        !demand(call, request->n_streams > 0 && request->n_streams <= STREAM_SOURCES_MAX,
                "synod: name from 1 to 256 streams"))
        return;
    struct stream_source *sources =
        call_state(call, request->n_streams * sizeof *sources + message.size);
    struct writer names = writer_of(sources + request->n_streams, message.size);
    for (size_t i = 0; i < request->n_streams; i++)
        sources[i].name = write_copy(&names, message_bytes(request->streams[i]));
    const struct stream_taker taker = {message_bytes(request->consumer),
                                       .count = request->count > 0 ? request->count : 1};
    const struct command command = {
        .kind = COMMAND_STREAM_TAKE,
        .stream = {.group = message_bytes(request->group),
                   .take = {.sources = sources,
                            .sources_count = (uint32_t)request->n_streams,
                            .takers = &taker,
                            .takers_count = 1,
                            .first_only = true,
                            .make_group = true}}};
    uint64_t wait_ms = request->wait_ms == 0 ? STREAM_NEVER : (uint64_t)request->wait_ms;
    if (!call_may_submit(call, &command))
        return;
    call->written = true;
    call_ask(call, on_taken);
    replica_take(call->front->replica, &call->request, &command,
                 request->wait_ms < 0 ? 0 : wait_ms);
}

/* --- Settle ---------------------------------------------------------------------------------- */

static void on_settled(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call == NULL)
        return;
    Synod__V1__SettleResponse reply = SYNOD__V1__SETTLE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    Etcdserverpb__TxnResponse txn;
    struct arena *arena = &call->front->reply;
    reply.header = &header;
    reply.n_settled = result->stream.fates_count;
    reply.settled = arena_alloc(arena, reply.n_settled * sizeof *reply.settled);
    for (size_t i = 0; i < reply.n_settled; i++)
        reply.settled[i] = result->stream.fates[i] != FATE_MISSING;
    if (result->stream.txn != NULL) {
        convert_txn_result(result->stream.txn, arena, &txn);
        txn.header = &header;
        reply.txn = &txn;
    }
    call_reply(call, &reply.base);
}

void call_stream_settle(struct call *call, struct bytes message)
{
    struct command txn;
    const Synod__V1__SettleRequest *request =
        decode_with_txn(call, &synod__v1__settle_request__descriptor, message, SETTLE_TXN, &txn);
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
            !demand(call, (unsigned)item->outcome <= OUTCOME_DEAD,
                    "synod: an outcome is DONE, RETRY, EXTEND or DEAD"))
            return;
    }
    const struct command command = {
        .kind = COMMAND_STREAM_SETTLE,
        .stream = {.name = message_bytes(request->stream),
                   .group = message_bytes(request->group),
                   .settle = {.items = items,
                              .items_count = (uint32_t)request->n_items,
                              .txn = txn.kind == COMMAND_TXN ? &txn.txn : NULL}}};
    call_submit(call, &command, on_settled);
}

/* --- Read ------------------------------------------------------------------------------------ */

/* Nothing is queued for a reader: whenever its client has room, it reads on from its place. */
struct reading {
    struct stream_source place;
    uint64_t stream; /* its number when it was last read; 0: there was none */
    uint64_t left;
    bool follow;
    bool answered;
    bool waits;
    uint8_t name[];
};

static void on_entries(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    ((struct reading *)call->state)->waits = false;
    call_wake(call);
}

/* Sends the next piece, if there is anything to say; true: there may be more. */
static bool read_piece(struct call *call, struct reading *reading)
{
    struct arena *arena = &call->front->reply;
    struct stream_id *after = &reading->place.after;
    struct stream_entry entries[READ_PIECE];
    Synod__V1__Entry *messages[READ_PIECE];
    Synod__V1__ReadResponse reply = SYNOD__V1__READ_RESPONSE__INIT;
    struct stream_info stream;
    struct stream_id least = *after;
    uint32_t count = 0;
    if (streams_find(call_streams(call), reading->place.name, &stream) && stream_id_next(&least))
        count = streams_range(call_streams(call), &stream, least, STREAM_ID_MAX, false, entries,
                              READ_PIECE);
    reply.lost = reading->stream != 0 && reading->stream != stream.number;
    reading->stream = stream.number;
    if (stream_id_compare(*after, stream.trimmed) < 0) {
        reply.lost = true;
        *after = stream.trimmed;
    }
    arena_reset(arena);
    for (size_t bytes = 0; reply.n_entries < count && bytes < ANSWER_PIECE && reading->left > 0;
         reading->left--) {
        const struct stream_entry *entry = &entries[reply.n_entries];
        messages[reply.n_entries++] = message_entry(arena, entry);
        bytes += entry->fields.encoded.size;
        *after = entry->id;
    }
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.entries = messages;
    reply.upto = message_stream_id(arena, *after);
    if (reply.n_entries > 0 || reply.lost || !reading->answered)
        call_send(call, &reply.base);
    reading->answered = true;
    return count == READ_PIECE || reply.n_entries < count;
}

void call_stream_read_woken(struct call *call)
{
    struct reading *reading = call->state;
    if (reading == NULL || reading->waits || !call_has_room(call))
        return;
    enum refusal refusal =
        access_range_still(call, &(struct key_range){.key = reading->place.name});
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    bool more = read_piece(call, reading);
    if (call->finished || reading->left == 0 || (!more && !reading->follow)) {
        call_finish(call);
    } else if (more) {
        call_wake(call);
    } else {
        reading->waits = true;
        call_ask(call, on_entries);
        replica_await_entries(call->front->replica, &call->request, &reading->place, 1,
                              STREAM_NEVER);
    }
}

void call_stream_read(struct call *call, struct bytes message)
{
    const Synod__V1__ReadRequest *request =
        call_decode(call, &synod__v1__read_request__descriptor, message);
    if (request == NULL || !call_stream_name(call, request->stream))
        return;
    struct bytes name = message_bytes(request->stream);
    struct stream_info stream;
    enum refusal refusal = access_range(call, &(struct key_range){.key = name});
    if (!streams_find(call_streams(call), name, &stream) && refusal == REFUSAL_NONE &&
        !request->follow)
        refusal = REFUSAL_NO_STREAM;
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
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
