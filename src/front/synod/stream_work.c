/* synod.v1.Stream: publishing, taking and settling jobs. */
#include "front/synod/streams.h"

/* Handles the request once more, from the copy that keep_message has made. */
static void handle_again(struct call *call)
{
    call_method(call)->message(call, bytes_of(call->state, call->state_size));
}

static void keep_message(struct call *call, struct bytes message)
{
    if (call->state == NULL)
        (void)bytes_copy(call_state(call, message.size), message);
}

/* --- Publish --------------------------------------------------------------------------------- */

static char **message_new_ids(struct arena *arena, const struct stream_result *result)
{
    char **texts = arena_alloc(arena, result->ids_count * sizeof *texts);
    for (size_t i = 0; i < result->ids_count; i++) {
        struct stream_id id = result->ids[i];
        texts[i] =
            stream_id_is_zero(id) ? arena_string(arena, BYTES_EMPTY) : message_stream_id(arena, id);
    }
    return texts;
}

static void on_published(struct call *call, const struct result *result)
{
    Synod__V1__PublishResponse reply = SYNOD__V1__PUBLISH_RESPONSE__INIT;
    reply.n_ids = STREAM_RESULT(result)->ids_count;
    reply.ids = message_new_ids(&call->front->arena, STREAM_RESULT(result));
    reply.knows_queue = true;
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

/* Everything but the guards. */
static bool add_decode(struct call *call, const Synod__V1__PublishRequest *request,
                       struct stream_add *ret_add)
{
    if (!call_stream_name(call, request->stream) || !call_few_enough(call, request->n_entries) ||
        !call_require(call,
                      request->n_repeat_ids == 0 || request->n_repeat_ids == request->n_entries,
                      "synod: give one repeat id for each entry, or none") ||
        !call_require(call, request->if_last[0] == '\0' || request->delay_ms == 0,
                      "synod: `if_last` cannot be combined with a delay"))
        return false;
    struct stream_new_entry *entries =
        arena_zero(&call->front->arena, request->n_entries * sizeof *entries);
    for (size_t i = 0; i < request->n_entries; i++) {
        if (!entry_decode(call, request->entries[i], &entries[i]))
            return false;
        if (request->n_repeat_ids > 0)
            entries[i].repeat_id = message_bytes(request->repeat_ids[i]);
    }
    *ret_add = (struct stream_add){.entries = entries,
                                   .entries_count = (uint32_t)request->n_entries,
                                   .producer = message_bytes(request->producer),
                                   .delay_ms = (uint64_t)request->delay_ms,
                                   .queue = request->queue,
                                   .if_last = request->if_last[0] != '\0'};
    if (request->n_repeat_ids > 0)
        ret_add->arrival = stream_arrival(call->front->replica, &call->front->arena);
    return call_stream_id(call, request->if_last, &ret_add->last);
}

static void publish(struct call *call, struct bytes message, bool conditional)
{
    struct command guards;
    struct stream_add add;
    const Synod__V1__PublishRequest *request =
        decode_with_txn(call, message, FIELD_GUARDS, &guards);
    if (request == NULL || !add_decode(call, request, &add) ||
        !call_require(call, add.if_last == conditional,
                      "synod: call PublishIf with `if_last`, and Publish without it"))
        return;
    add.guards = guards.txn.compares;
    add.guards_count = guards.txn.compares_count;
    struct command command = {
        .kind = COMMAND_STREAM_PUBLISH,
        .payload = STREAM_PAYLOAD(.name = message_bytes(request->stream), .add = add)};
    call_submit(call, &command, on_published);
}

static void call_stream_publish(struct call *call, struct bytes message)
{
    publish(call, message, false);
}

static void call_stream_publish_if(struct call *call, struct bytes message)
{
    publish(call, message, true);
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

static bool take_is_valid(struct call *call, const Synod__V1__TakeRequest *request)
{
    return call_stream_name(call, request->group) &&
           call_require(call, request->n_streams > 0 && request->n_streams <= STREAM_SOURCES_MAX,
                        "synod: the request must name 1 to 256 streams");
}

static void call_stream_take(struct call *call, const void *message)
{
    const Synod__V1__TakeRequest *request = message;
    if (!take_is_valid(call, request))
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

static void call_stream_end_take(struct call *call, const void *message)
{
    const Synod__V1__TakeRequest *request = message;
    if (!take_is_valid(call, request))
        return;
    const struct stream_source source = {.name = message_bytes(request->streams[0])};
    const struct stream_taker taker = {.consumer = message_bytes(request->consumer)};
    const struct command command = {
        .kind = COMMAND_STREAM_TAKE,
        .payload =
            STREAM_PAYLOAD(.group = message_bytes(request->group), .take = {.sources = &source,
                                                                            .sources_count = 1,
                                                                            .takers = &taker,
                                                                            .takers_count = 1})};
    if (!call_passes(call, access_command(call, &command)))
        return;
    stream_end_takes(call->front->replica, &command);
    reply_done(call, NULL);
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
    reply.n_ids = STREAM_RESULT(result)->ids_count;
    reply.ids = message_new_ids(arena, STREAM_RESULT(result));
    if (STREAM_RESULT(result)->txn != NULL) {
        reply.txn = message_txn(arena, STREAM_RESULT(result)->txn);
        (void)with_header(call, &reply.txn->base, revision_now(call));
    }
    reply_now(call, &reply.base);
}

static bool items_decode(struct call *call, const Synod__V1__SettleRequest *request,
                         struct stream_settle *settle)
{
    struct arena *arena = &call->front->arena;
    struct stream_settlement *items = arena_alloc(arena, request->n_items * sizeof *items);
    settle->items = items;
    settle->items_count = (uint32_t)request->n_items;
    for (size_t i = 0; i < request->n_items; i++) {
        const Synod__V1__Settlement *item = request->items[i];
        items[i] = (struct stream_settlement){
            .token = (uint64_t)item->token,
            .outcome = (enum stream_outcome)item->outcome,
            .ms = (uint64_t)item->ms,
            .error = bytes_text(message_job_error(arena, bytes_text(item->error)))};
        if (!call_stream_id(call, item->id, &items[i].id) ||
            !call_require(call, (unsigned)item->outcome <= OUTCOME_RETURN,
                          "synod: the outcome must be DONE, RETRY, EXTEND, DEAD or RELEASE"))
            return false;
    }
    return true;
}

static bool next_decode(struct call *call, const Synod__V1__SettleRequest *request,
                        struct stream_settle *settle)
{
    if (!call_require(call, request->n_next <= STREAM_NEXT_MAX,
                      "synod: `next` may name at most 16 streams"))
        return false;
    struct stream_next *next = arena_alloc(&call->front->arena, request->n_next * sizeof *next);
    settle->next = next;
    settle->next_count = (uint32_t)request->n_next;
    for (size_t i = 0; i < request->n_next; i++) {
        bool distinct = true;
        next[i].name = message_bytes(request->next[i]->stream);
        for (size_t j = 0; j < i; j++)
            distinct &= !bytes_equal(next[i].name, next[j].name);
        if (!call_require(call, distinct, "synod: `next` must name each stream only once") ||
            !call_require(call, request->next[i]->n_guards == 0,
                          "synod: `next` cannot have guards") ||
            !add_decode(call, request->next[i], &next[i].add))
            return false;
    }
    return true;
}

static void settle(struct call *call, struct bytes message, bool publishes)
{
    struct command txn;
    struct command command = {.kind = COMMAND_STREAM_HAND_ON};
    struct stream_command *asked = STREAM_COMMAND(&command);
    const Synod__V1__SettleRequest *request = decode_with_txn(call, message, FIELD_TXN, &txn);
    if (request == NULL)
        return;
    *asked = (struct stream_command){message_bytes(request->stream), message_bytes(request->group),
                                     .settle = {.txn = txn.kind == COMMAND_TXN ? &txn.txn : NULL}};
    if (!call_few_enough(call, request->n_items) ||
        !call_require(call, (request->n_next > 0) == publishes,
                      "synod: call SettleAndPublish with `next`, and Settle without it") ||
        !items_decode(call, request, &asked->settle) || !next_decode(call, request, &asked->settle))
        return;
    if (!publishes)
        command.kind = COMMAND_STREAM_REPORT;
    call->meter.exempt = !publishes && (txn.kind != COMMAND_TXN || rates_exempts(&txn));
    if (call_submit_within_budget(call, &command, on_settled))
        return;
    keep_message(call, message);
    call->again = handle_again;
}

static void call_stream_settle(struct call *call, struct bytes message)
{
    settle(call, message, false);
}

static void call_stream_settle_and_publish(struct call *call, struct bytes message)
{
    settle(call, message, true);
}

const struct method stream_work_methods[] = {
    {"Publish", "/synod/v1/stream/publish", ACCESS_ASKED, .message = call_stream_publish},
    {"Take", "/synod/v1/stream/take", ACCESS_ASKED, .waits = true, .woken = call_stream_take_woken,
     .request = call_stream_take},
    {"Settle", "/synod/v1/stream/settle", ACCESS_ASKED, .message = call_stream_settle},
    {"PublishIf", "/synod/v1/stream/publishif", ACCESS_ASKED, .message = call_stream_publish_if},
    {"SettleAndPublish", "/synod/v1/stream/settleandpublish", ACCESS_ASKED,
     .message = call_stream_settle_and_publish},
    {"EndTake", "/synod/v1/stream/endtake", ACCESS_ASKED, .unlimited = true,
     .request = call_stream_end_take},
    {0},
};
