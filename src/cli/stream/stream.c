/* Helpers of `synod queue` and `synod topic`, and the verb `topic follow`. */
#include "cli/stream/stream.h"

#include "cli/follow.h"

#include "service/stream/command.h"

#include <stdlib.h>

#define GROUPS_NAMED 5u /* in a message */
#define GROUP_SHOWN 40u /* characters */

const struct rpc_method rpc_describe = {STREAM_PATH "Describe",
                                        &synod__v1__describe_response__descriptor, NULL};

int64_t stream_flag_ms(const struct options *options, const char *flag)
{
    return (int64_t)(((uint64_t)options_duration_ns(options, flag) + MILLISECOND - 1) /
                     MILLISECOND);
}

struct formatted stream_format_ms(int64_t ms)
{
    struct formatted out;
    int64_t s = ms / 1000;
    if (ms < 1000)
        snprintf(out.text, sizeof out.text, "%" PRId64 "ms", ms);
    else if (s < 60)
        snprintf(out.text, sizeof out.text, "%.2gs", (double)ms / 1000);
    else if (s < 3600)
        snprintf(out.text, sizeof out.text, "%" PRId64 "m%" PRId64 "s", s / 60, s % 60);
    else
        snprintf(out.text, sizeof out.text, "%" PRId64 "h%" PRId64 "m", s / 3600, s / 60 % 60);
    return out;
}

static enum exit_code call(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request, unsigned flags)
{
    const struct grpc_status *status = &session->rpc.status;
    enum exit_code code =
        session_finish(session, method, session_start(session, method, request, flags));
    session_explain(session, method, code);
    return code == EXIT_CODE_FAILED && status->code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : code;
}

enum exit_code stream_call(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request)
{
    return call(session, method, request, SYNOD_CALL_REPEATABLE);
}

enum exit_code stream_call_once(struct session *session, const struct rpc_method *method,
                                const ProtobufCMessage *request)
{
    return call(session, method, request, 0);
}

enum exit_code stream_choose_group(struct session *session, const struct options *options,
                                   const char **ret_group)
{
    static char only[STREAM_NAME_MAX + 1];
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = pb_text(options->arguments[1]);
    *ret_group = options_given(options, "group") ? options_string(options, "group") : "workers";
    if (options_given(options, "group"))
        return EXIT_CODE_OK;
    enum exit_code code = session_try(session, &rpc_describe, &request.base);
    const Synod__V1__DescribeResponse *response = session_response(session);
    if (session->rpc.status.code == GRPC_NOT_FOUND)
        return EXIT_CODE_OK;
    session_explain(session, &rpc_describe, code);
    if (code != EXIT_CODE_OK || response->n_streams != 1)
        return code;
    const Synod__V1__StreamInfo *stream = response->streams[0];
    if (stream->n_groups == 1) {
        struct text name = text_of(only, sizeof only);
        text_bytes(&name, bytes_pb(stream->groups[0]->name));
        *ret_group = only;
    }
    /* An unwanted new group would process every job again, or keep them all in the queue. */
    bool chosen = stream->n_groups <= 1;
    char buffer[GROUPS_NAMED * (GROUP_SHOWN + 16)];
    struct text names = text_of(buffer, sizeof buffer);
    for (size_t i = 0; i < stream->n_groups; i++) {
        chosen |= bytes_equal(bytes_pb(stream->groups[i]->name), bytes_text(*ret_group));
        if (i < GROUPS_NAMED) {
            text_add(&names, i > 0 ? ", " : "");
            text_quote(&names, bytes_pb(stream->groups[i]->name), GROUP_SHOWN);
        }
    }
    text_add(&names, stream->n_groups > GROUPS_NAMED ? ", ..." : "");
    return chosen
               ? code
               : usage_error(options, "the stream has several groups (%s); select one with --group",
                             buffer);
}

enum exit_code stream_existing_group(struct session *session, const struct options *options,
                                     const char **ret_group)
{
    enum exit_code code = stream_choose_group(session, options, ret_group);
    const Synod__V1__DescribeResponse *response = session_response(session);
    if (!options_given(options, "group") && response != NULL && response->n_streams == 1 &&
        response->streams[0]->n_groups == 0)
        *ret_group = "";
    return code;
}

void json_fields(struct json *json, const char *key, const struct synod_entry *entry)
{
    json_object_begin(json, key);
    for (size_t i = 0; i < entry->fields_count; i++) {
        char *name = escape_bytes(bytes_synod(entry->fields[i].name));
        json_bytes(json, name, bytes_synod(entry->fields[i].value));
        free(name);
    }
    json_object_end(json);
}

/* --- synod topic follow ----------------------------------------------------------------------- */

struct follower {
    bool json;
    int64_t count; /* entries still to print; 0: no end */
    bool skips_gaps;
    bool missed; /* it has stopped at a gap */
};

static void print_entry(const struct synod_entry *entry, bool as_json)
{
    struct json json = json_of(stdout);
    if (as_json) {
        json_object_begin(&json, NULL);
        json_text(&json, "id", entry->id);
        json_fields(&json, "fields", entry);
        json_object_end(&json);
    } else {
        printf("%s  ", entry->id);
        if (entry->fields_count == 1)
            print_value(bytes_synod(entry->body), "");
        else
            json_fields(&json, NULL, entry);
    }
    putchar('\n');
}

static bool print_entries(void *owner, const struct synod_reply *reply)
{
    struct follower *f = owner;
    if (reply->gap && !f->skips_gaps) {
        fprintf(stderr,
                "synod topic: entries were removed before they were read, or the topic never had "
                "that ID. Start again with --all, or add --skip-gaps to continue past them\n");
        f->missed = true;
        return false;
    }
    if (reply->gap)
        fprintf(stderr, "synod topic: entries were removed before they were read\n");
    for (size_t i = 0; i < reply->count; i++) {
        print_entry(&reply->entries[i], f->json);
        if (f->count > 0 && --f->count == 0)
            return false;
    }
    return fflush(stdout) == 0;
}

enum exit_code stream_follow(struct session *session, const struct options *options)
{
    struct follower f = {.json = session->json,
                         .count = options_number(options, "count"),
                         .skips_gaps = options_bool(options, "skip-gaps")};
    bool all = options_bool(options, "all");
    if (all && options_given(options, "from"))
        return usage_error(options, "--from cannot be combined with --all");
    const char *after =
        all || options_given(options, "from") ? options_string(options, "from") : NULL;
    struct synod_task *task =
        synod_follow(session->synod, synod_text(options->arguments[1]), after);
    enum exit_code code = follow_with_reports(session, task, FOLLOW_ALWAYS, print_entries, &f);
    return f.missed ? EXIT_CODE_LOST : code;
}
