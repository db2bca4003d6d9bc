/* synod.v1.Stream: configuring and deleting streams and groups, and retrying and removing jobs. */
#include "front/synod/streams.h"

/* Restricts a CUT, a REMOVE or a CHANGE to the request's kind of stream. False: the call has
 * failed. Until the upgrade is finished, the log cannot carry that condition. The member then
 * checks its own state, which is why these methods are `fresh`. */
static bool restrict_to_kind(struct call *call, struct command *command, Synod__V1__Kind kind)
{
    struct stream_command *asked = STREAM_COMMAND(command);
    if (kind == SYNOD__V1__KIND__KIND_ANY)
        return true;
    if (!call_require(call,
                      kind == SYNOD__V1__KIND__KIND_QUEUE || kind == SYNOD__V1__KIND__KIND_TOPIC,
                      "synod: `kind` must be KIND_ANY, KIND_QUEUE or KIND_TOPIC"))
        return false;
    asked->meant_for = kind == SYNOD__V1__KIND__KIND_QUEUE ? STREAM_TYPE_QUEUE : STREAM_TYPE_TOPIC;
    if (machine_era(front_machine(call->front))->cluster_version >= CLUSTER_VERSION_STREAM_KINDS) {
        command->kind = command->kind == COMMAND_STREAM_CHANGE ? COMMAND_STREAM_TYPED_CHANGE
                                                               : COMMAND_STREAM_TYPED_REMOVE;
        return true;
    }
    enum refusal refusal = streams_type_refusal(call_streams(call), command);
    asked->meant_for = STREAM_TYPE_ANY;
    /* Only a user who may change the stream learns its kind. */
    return refusal == REFUSAL_NONE ||
           (call_passes(call, access_command(call, command)) && call_passes(call, refusal));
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
    bool changes_stream = STREAM_COMMAND(&step)->change.changes != 0;
    struct command restricted = step;
    if (changes_stream && !restrict_to_kind(call, &restricted, request->kind))
        return;
    configure_plan(call, &restricted, !exists || changes_stream);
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
    if (!call_stream_name(call, request->stream) ||
        !call_require(call, request->group.len == 0 || request->kind == SYNOD__V1__KIND__KIND_ANY,
                      "synod: give `kind` only to delete a whole stream, not with `group`"))
        return;
    struct command command = {.kind = COMMAND_STREAM_CHANGE,
                              .payload = STREAM_PAYLOAD(message_bytes(request->stream),
                                                        message_bytes(request->group),
                                                        .change = {.verb = STREAM_DELETE})};
    if (request->group.len > 0) {
        command.kind = COMMAND_STREAM_GROUP;
        STREAM_COMMAND(&command)->group_change = (struct stream_group){.verb = GROUP_DESTROY};
    }
    if (restrict_to_kind(call, &command, request->kind))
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

/* A delayed job's ID is its due time and its number after a prefix. */
static bool ids_decode(struct call *call, const Synod__V1__PurgeRequest *request,
                       struct stream_cut *cut)
{
    if (!call_few_enough(call, request->n_ids))
        return false;
    struct stream_id *ids = arena_alloc(&call->front->arena, request->n_ids * sizeof *ids);
    cut->ids = ids;
    cut->ids_count = (uint32_t)request->n_ids;
    for (size_t i = 0; i < request->n_ids; i++) {
        bool delayed = bytes_begin(bytes_text(request->ids[i]), bytes_text(DELAYED_PREFIX));
        const char *text = request->ids[i] + (delayed ? strlen(DELAYED_PREFIX) : 0);
        if (!call_require(call, i == 0 || delayed == cut->delayed,
                          "synod: remove delayed jobs and other entries in separate requests") ||
            !call_stream_id(call, text, &ids[i]))
            return false;
        cut->delayed = delayed;
    }
    return true;
}

static bool cut_decode(struct call *call, const Synod__V1__PurgeRequest *request,
                       struct stream_cut *ret_cut)
{
    struct stream_trim *trim = &ret_cut->trim;
    bool upto = request->upto[0] != '\0';
    int ways = upto + (request->keep > 0) + (request->n_ids > 0) + (request->delayed != 0);
    *ret_cut = (struct stream_cut){.trim = {.references = REFERENCES_DROP, .length = request->keep},
                                   .delayed = request->delayed};
    if (!call_require(call, ways == 1, "synod: give one of `upto`, `keep`, `ids` and `delayed`") ||
        !call_stream_id(call, request->upto, &trim->least))
        return false;
    if (upto && stream_id_next(&trim->least))
        trim->by = TRIM_LEAST_ID;
    else if (upto || request->keep > 0)
        trim->by = TRIM_LENGTH; /* after the largest possible ID, it keeps nothing */
    return ids_decode(call, request, ret_cut);
}

static void purge(struct call *call, struct bytes message, bool guarded)
{
    struct command guards;
    struct stream_cut cut;
    const Synod__V1__PurgeRequest *request = decode_with_txn(call, message, FIELD_GUARDS, &guards);
    if (request == NULL || !call_stream_name(call, request->stream) ||
        !call_require(call, (guards.txn.compares_count > 0) == guarded,
                      "synod: call PurgeIf with `guards`, and Purge without them") ||
        !cut_decode(call, request, &cut))
        return;
    cut.guards = guards.txn.compares;
    cut.guards_count = guards.txn.compares_count;
    struct command command = {
        .kind = cut.delayed || guarded ? COMMAND_STREAM_REMOVE : COMMAND_STREAM_CUT,
        .payload = STREAM_PAYLOAD(message_bytes(request->stream), .cut = cut)};
    if (restrict_to_kind(call, &command, request->kind))
        call_submit(call, &command, on_purged);
}

static void call_stream_purge(struct call *call, struct bytes message)
{
    purge(call, message, false);
}

static void call_stream_purge_if(struct call *call, struct bytes message)
{
    purge(call, message, true);
}

const struct method stream_manage_methods[] = {
    {"Configure", "/synod/v1/stream/configure", ACCESS_ASKED, .fresh = true,
     .request = call_stream_configure},
    {"Delete", "/synod/v1/stream/delete", ACCESS_ASKED, .fresh = true, .unlimited = true,
     .request = call_stream_delete},
    {"Retry", "/synod/v1/stream/retry", ACCESS_ASKED, .request = call_stream_retry},
    {"Purge", "/synod/v1/stream/purge", ACCESS_ASKED, .fresh = true, .unlimited = true,
     .message = call_stream_purge},
    {"PurgeIf", "/synod/v1/stream/purgeif", ACCESS_ASKED, .fresh = true, .unlimited = true,
     .message = call_stream_purge_if},
    {0},
};
