/* Looking after streams through synod.v1.Stream: Configure, Describe, Delete, Retry. */
#include "front/etcd/streams/streams.h"
#include "front/server/call.h"

#define PAGE 100u /* of streams, and of groups */

static void reply_done(struct call *call)
{
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    Synod__V1__ConfigureResponse reply = SYNOD__V1__CONFIGURE_RESPONSE__INIT;
    reply.header = &header;
    call_reply(call, &reply.base);
}

/* --- Configure ------------------------------------------------------------------------------- */

/* Two commands, one after the other; both are judged before the first is submitted. */
struct configuring {
    struct command steps[2];
    uint32_t count;
    uint32_t next;
    uint8_t names[];
};

static void configure_next(struct call *call);

static void on_configured(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call != NULL)
        configure_next(call);
}

static void configure_next(struct call *call)
{
    struct configuring *c = call->state;
    if (c->next < c->count)
        call_submit(call, &c->steps[c->next++], on_configured);
    else
        reply_done(call);
}

/* enum stream_setting has the fields of both messages in their order. 0: there is no such field. */
static uint32_t setting_named(const char *name)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field_by_name(&synod__v1__settings__descriptor, name);
    if (field != NULL)
        return (uint32_t)SETTING_QUEUE << (field->id - 1);
    field = protobuf_c_message_descriptor_get_field_by_name(&synod__v1__group_settings__descriptor,
                                                            name);
    return field != NULL ? (uint32_t)SETTING_HOLD << (field->id - 1) : 0;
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

/* What would change nothing stays out of the log. */
static void configure_plan(struct call *call, const struct command *step, bool needed)
{
    struct configuring *c = call->state;
    enum refusal refusal = command_check(step, 0);
    if (refusal == REFUSAL_NONE)
        refusal = access_command(call, step);
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    else if (needed)
        c->steps[c->count++] = *step;
}

void call_stream_configure(struct call *call, struct bytes message)
{
    const Synod__V1__ConfigureRequest *request =
        call_decode(call, &synod__v1__configure_request__descriptor, message);
    if (request == NULL || !call_stream_name(call, request->stream) ||
        (request->group_settings != NULL && !call_stream_name(call, request->group)))
        return;
    uint32_t changes = request->partial || request->n_changes > 0 ? 0 : SETTING_ALL;
    for (size_t i = 0; i < request->n_changes; i++) {
        uint32_t setting = setting_named(request->changes[i]);
        if (setting == 0) {
            call_fail_text(call, GRPC_INVALID_ARGUMENT,
                           "synod: `changes` names fields of Settings and GroupSettings");
            return;
        }
        changes |= setting;
    }
    struct configuring *c = call_state(call, sizeof *c + message.size);
    struct writer names = writer_of(c->names, message.size);
    struct command step = {.kind = COMMAND_STREAM_CHANGE,
                           .stream.change = stream_step(request->settings, changes)};
    struct stream_info stream;
    struct group_info group;
    step.stream.name = write_copy(&names, message_bytes(request->stream));
    step.stream.group = write_copy(&names, message_bytes(request->group));
    bool exists = streams_find(call_streams(call), step.stream.name, &stream);
    step.stream.change.no_create = exists; /* then it needs no room in the quota */
    configure_plan(call, &step, !exists || step.stream.change.changes != 0);
    if (request->group.len > 0) {
        struct stream_group *change = &step.stream.group_change;
        step.kind = COMMAND_STREAM_GROUP;
        *change = group_step(request->group_settings, changes, &names);
        change->at_end = strcmp(request->group_from, "$") == 0;
        exists = exists && streams_group(call_streams(call), &stream, step.stream.group, &group);
        if (change->at_end || call_stream_id(call, request->group_from, &change->place))
            configure_plan(call, &step, !exists || change->changes != 0);
    }
    if (!call->finished)
        configure_next(call);
}

/* --- Describe -------------------------------------------------------------------------------- */

static Synod__V1__GroupInfo *message_group(struct call *call, const struct stream_info *stream,
                                           const struct group_info *group)
{
    struct front *front = call->front;
    struct group_backlog backlog =
        streams_backlog(call_streams(call), stream, group, replica_log_time(front->replica));
    Synod__V1__GroupInfo *into = arena_alloc(&front->arena, sizeof *into);
    synod__v1__group_info__init(into);
    into->name = message_data(group->name);
    into->pending = group->pending;
    into->waiting = backlog.waiting;
    into->held = backlog.held;
    into->dead = backlog.dead;
    into->oldest_ms = (int64_t)backlog.oldest_ms;
    into->redeliveries = group->redeliveries;
    into->place = message_stream_id(&front->arena, group->place);
    into->settings = arena_alloc(&front->arena, sizeof *into->settings);
    synod__v1__group_settings__init(into->settings);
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
    Synod__V1__StreamInfo *into = arena_alloc(arena, sizeof *into);
    synod__v1__stream_info__init(into);
    into->name = message_data(stream->name);
    into->length = stream->length;
    into->bytes = stream->bytes;
    into->delayed = stream->delayed;
    into->added = stream->added;
    into->groups_count = stream->groups;
    into->last_id = message_stream_id(arena, stream->last);
    into->settings = arena_alloc(arena, sizeof *into->settings);
    synod__v1__settings__init(into->settings);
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

void call_stream_describe(struct call *call, struct bytes message)
{
    const Synod__V1__DescribeRequest *request =
        call_decode(call, &synod__v1__describe_request__descriptor, message);
    if (request == NULL)
        return;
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
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.streams = streams;
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    else
        call_reply(call, &reply.base);
}

/* --- Delete, Retry --------------------------------------------------------------------------- */

static void on_deleted(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call != NULL && result->stream.count == 0)
        call_refuse(call, REFUSAL_NO_STREAM);
    else if (call != NULL)
        reply_done(call);
}

void call_stream_delete(struct call *call, struct bytes message)
{
    const Synod__V1__DescribeRequest *request =
        call_decode(call, &synod__v1__describe_request__descriptor, message);
    if (request == NULL || !call_stream_name(call, request->stream))
        return;
    struct command command = {.kind = COMMAND_STREAM_CHANGE,
                              .stream = {message_bytes(request->stream),
                                         message_bytes(request->group),
                                         .change = {.verb = STREAM_DELETE}}};
    if (request->group.len > 0) {
        command.kind = COMMAND_STREAM_GROUP;
        command.stream.group_change = (struct stream_group){.verb = GROUP_DESTROY};
    }
    call_submit(call, &command, on_deleted);
}

static void on_retried(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_stream_written(request, status, result);
    if (call == NULL)
        return;
    Synod__V1__RetryResponse reply = SYNOD__V1__RETRY_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.count = result->stream.count;
    if (result->stream.more)
        reply.next = message_stream_id(&call->front->reply, result->stream.next);
    call_reply(call, &reply.base);
}

void call_stream_retry(struct call *call, struct bytes message)
{
    const Synod__V1__RetryRequest *request =
        call_decode(call, &synod__v1__retry_request__descriptor, message);
    if (request == NULL)
        return;
    struct stream_id *ids = arena_alloc(&call->front->arena, request->n_ids * sizeof *ids);
    struct command command = {
        .kind = COMMAND_STREAM_GROUP,
        .stream = {message_bytes(request->stream), message_bytes(request->group),
                   .group_change = {
                       .verb = GROUP_REVIVE, .ids = ids, .ids_count = (uint32_t)request->n_ids}}};
    bool good = call_stream_id(call, request->after, &command.stream.group_change.place);
    for (size_t i = 0; good && i < request->n_ids; i++)
        good = call_stream_id(call, request->ids[i], &ids[i]);
    if (good)
        call_submit(call, &command, on_retried);
}
