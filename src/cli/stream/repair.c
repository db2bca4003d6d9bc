/* The verbs that act on the entries of a stream: retry, release, remove, cancel, purge and trim. */
#include "cli/stream/stream.h"
#include "service/stream/command.h"

#include <stdlib.h>

#define DELAYED "delayed-" /* how the ID of a delayed job begins */

static const struct rpc_method rpc_retry = {
    STREAM_PATH "Retry", &synod__v1__retry_response__descriptor, "synod queue show"};
static const struct rpc_method rpc_settle = {
    STREAM_PATH "Settle", &synod__v1__settle_response__descriptor, "synod queue jobs"};
static const struct rpc_method rpc_purge = {
    STREAM_PATH "Purge", &synod__v1__purge_response__descriptor, "synod queue show"};

static size_t ids_count(const struct options *options)
{
    return (size_t)options->arguments_count - 2;
}

static void print_count(const struct session *session, const char *field, const char *word,
                        uint64_t count)
{
    if (session->json)
        printf("{\"%s\":%" PRIu64 "}\n", field, count);
    else
        printf("%" PRIu64 " %s\n", count, word);
}

/* The exit code of a verb that has acted on `count` of the IDs in its arguments. */
static enum exit_code check_count(const struct options *options, uint64_t count,
                                  const char *complaint)
{
    if (count >= ids_count(options))
        return EXIT_CODE_OK;
    fflush(stdout);
    fprintf(stderr, "synod %s: %s\n", options->spec->command, complaint);
    return EXIT_CODE_NOTHING;
}

/* Refuses arguments that are not the IDs of entries. `states` names the jobs that the verb takes.
 */
static enum exit_code check_ids(const struct options *options, const char *states)
{
    for (size_t i = 0; i < ids_count(options); i++) {
        const char *id = options->arguments[2 + i];
        if (bytes_begin(bytes_text(id), bytes_text(DELAYED)))
            return usage_error(options,
                               "%s is a delayed job; to run it now, push its body again, and then "
                               "cancel it. `synod queue jobs` shows only the start of a long body",
                               id);
        if (!stream_id_parse(bytes_text(id), 0, &(struct stream_id){0}))
            return usage_error(options,
                               "%s is not the ID of a %s job; `synod queue jobs NAME` lists those",
                               id, states);
    }
    return EXIT_CODE_OK;
}

enum exit_code stream_retry(struct session *session, const struct options *options)
{
    Synod__V1__RetryRequest request = SYNOD__V1__RETRY_REQUEST__INIT;
    char after[STREAM_ID_TEXT_SIZE] = "0";
    const char *group;
    uint64_t count = 0;
    if (check_ids(options, "dead") != EXIT_CODE_OK)
        return EXIT_CODE_USAGE;
    enum exit_code code = stream_choose_group(session, options, &group);
    request.stream = pb_text(options->arguments[1]);
    request.group = pb_text(group);
    request.ids = options->arguments + 2;
    request.n_ids = ids_count(options);
    request.after = after;
    while (code == EXIT_CODE_OK && after[0] != '\0') {
        code = stream_call(session, &rpc_retry, &request.base);
        const Synod__V1__RetryResponse *response = session_response(session);
        if (code != EXIT_CODE_OK)
            break;
        count += response->count;
        snprintf(after, sizeof after, "%s", response->next);
    }
    if (code != EXIT_CODE_OK)
        return code;
    print_count(session, "retried", "requeued", count);
    return check_count(options, count, "some of these IDs do not belong to dead jobs");
}

/* Not retried: a second request could take a job from the worker that has just received it. */
enum exit_code stream_release(struct session *session, const struct options *options)
{
    Synod__V1__SettleRequest request = SYNOD__V1__SETTLE_REQUEST__INIT;
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    const char *group;
    uint64_t count = 0;
    if (check_ids(options, "held or retrying") != EXIT_CODE_OK)
        return EXIT_CODE_USAGE;
    enum exit_code code = stream_choose_group(session, options, &group);
    item.outcome = SYNOD__V1__OUTCOME__RELEASE;
    request.stream = pb_text(options->arguments[1]);
    request.group = pb_text(group);
    request.items = (Synod__V1__Settlement *[]){&item};
    request.n_items = 1;
    for (size_t i = 0; i < ids_count(options) && code == EXIT_CODE_OK; i++) {
        item.id = options->arguments[2 + i];
        code = stream_call_once(session, &rpc_settle, &request.base);
        const Synod__V1__SettleResponse *response = session_response(session);
        count += code == EXIT_CODE_OK && response->n_settled == 1 && response->settled[0];
    }
    if (code != EXIT_CODE_OK)
        return code;
    print_count(session, "released", "released", count);
    return check_count(options, count, "some of these IDs do not belong to held or retrying jobs");
}

/* Repeats the request until nothing is left, and adds to `count`. */
static enum exit_code purge(struct session *session, const Synod__V1__PurgeRequest *request,
                            uint64_t *count)
{
    for (bool more = true; more;) {
        enum exit_code code = stream_call(session, &rpc_purge, &request->base);
        const Synod__V1__PurgeResponse *response = session_response(session);
        if (code != EXIT_CODE_OK)
            return code;
        *count += response->count;
        more = response->more;
    }
    return EXIT_CODE_OK;
}

static enum exit_code purge_one(struct session *session, Synod__V1__Kind kind,
                                ProtobufCBinaryData stream, char *id, uint64_t *count)
{
    Synod__V1__PurgeRequest request = SYNOD__V1__PURGE_REQUEST__INIT;
    request.stream = stream;
    request.kind = kind;
    request.ids = &id;
    request.n_ids = 1;
    return purge(session, &request, count);
}

/* Removes the page's dead letters that the arguments name, and marks those in `removed`. */
static enum exit_code remove_letters_of(struct session *session, const struct options *options,
                                        const Synod__V1__JobsResponse *page, uint64_t *removed)
{
    enum exit_code code = EXIT_CODE_OK;
    for (size_t j = 0; j < page->n_jobs; j++) {
        const Synod__V1__Job *job = page->jobs[j];
        for (size_t i = 0; i < ids_count(options) && code == EXIT_CODE_OK; i++) {
            if (job->letter_id[0] != '\0' && strcmp(job->id, options->arguments[2 + i]) == 0)
                code = purge_one(session, SYNOD__V1__KIND__KIND_ANY, page->dead, job->letter_id,
                                 &removed[i]);
        }
    }
    return code;
}

/* A job in a dead-letter stream has another ID there, which only the list of jobs tells. */
static enum exit_code remove_letters(struct session *session, const struct options *options,
                                     uint64_t *removed)
{
    Synod__V1__JobsRequest request = SYNOD__V1__JOBS_REQUEST__INIT;
    Synod__V1__JobState dead = SYNOD__V1__JOB_STATE__JOB_DEAD;
    Synod__V1__JobsResponse *page = NULL;
    const char *group;
    enum exit_code code = stream_existing_group(session, options, &group);
    request.stream = pb_text(options->arguments[1]);
    request.group = pb_text(group);
    request.states = &dead;
    request.n_states = 1;
    request.limit = STREAM_WORK_MAX;
    for (bool more = code == EXIT_CODE_OK; more;) {
        code = stream_call(session, &rpc_jobs, &request.base);
        protobuf_c_message_free_unpacked((ProtobufCMessage *)page, NULL);
        if (code != EXIT_CODE_OK)
            return code;
        page = session_take_response(session);
        request.after = page->next;
        code = remove_letters_of(session, options, page, removed);
        more = code == EXIT_CODE_OK && page->next[0] != '\0' && page->dead.len > 0;
    }
    protobuf_c_message_free_unpacked((ProtobufCMessage *)page, NULL);
    return code;
}

enum exit_code stream_remove(struct session *session, const struct options *options)
{
    uint64_t *removed = allocated(calloc(ids_count(options), sizeof *removed));
    uint64_t count = 0;
    enum exit_code code =
        stream_is_queue(options) ? remove_letters(session, options, removed) : EXIT_CODE_OK;
    for (size_t i = 0; i < ids_count(options) && code == EXIT_CODE_OK; i++) {
        if (removed[i] == 0)
            code = purge_one(session, stream_kind(options), pb_text(options->arguments[1]),
                             options->arguments[2 + i], &removed[i]);
        count += removed[i] > 0;
    }
    free(removed);
    if (code != EXIT_CODE_OK)
        return code;
    print_count(session, "removed", "removed", count);
    return check_count(options, count,
                       stream_is_queue(options)
                           ? "some of these IDs do not belong to jobs of this queue"
                           : "some of these IDs do not belong to entries of this topic");
}

enum exit_code stream_cancel(struct session *session, const struct options *options)
{
    Synod__V1__PurgeRequest request = SYNOD__V1__PURGE_REQUEST__INIT;
    uint64_t count = 0;
    request.stream = pb_text(options->arguments[1]);
    request.ids = options->arguments + 2;
    request.n_ids = ids_count(options);
    request.kind = stream_kind(options);
    for (size_t i = 0; i < request.n_ids; i++) {
        if (!bytes_begin(bytes_text(request.ids[i]), bytes_text(DELAYED)))
            return usage_error(options,
                               "%s is not the ID of a delayed job; `synod queue jobs NAME --state "
                               "delayed` lists those, and `synod %s remove` removes others",
                               request.ids[i], options->spec->command);
    }
    enum exit_code code = purge(session, &request, &count);
    if (code != EXIT_CODE_OK)
        return code;
    print_count(session, "cancelled", "cancelled", count);
    return check_count(options, count, "some of these jobs are no longer delayed, or do not exist");
}

/* Names the dead-letter streams that a purge has left with entries. */
static void report_letters(struct session *session, const Synod__V1__DescribeRequest *request)
{
    if (session->json || session_try(session, &rpc_describe, &request->base) != EXIT_CODE_OK)
        return;
    const Synod__V1__DescribeResponse *response = session_response(session);
    fflush(stdout);
    for (size_t i = 0; response->n_streams == 1 && i < response->streams[0]->n_groups; i++) {
        const Synod__V1__GroupInfo *group = response->streams[0]->groups[i];
        if (group->dead > 0 && group->settings != NULL && group->settings->dead.len > 0)
            print_safely(stderr,
                         "Dead letters are kept. To delete them too, run: synod queue purge %.*s\n",
                         (int)group->settings->dead.len, from_wire(group->settings->dead).data);
    }
}

enum exit_code stream_purge(struct session *session, const struct options *options)
{
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = pb_text(options->arguments[1]);
    enum exit_code code = stream_call(session, &rpc_describe, &request.base); /* does it exist? */
    if (code != EXIT_CODE_OK)
        return code;
    enum synod_kind kind = stream_is_queue(options) ? SYNOD_QUEUE : SYNOD_TOPIC;
    struct synod_task *task =
        synod_trim_as(session->synod, kind, from_wire(request.stream), nullptr, nullptr, 0);
    const struct synod_reply *reply = session_wait(session, task);
    code = session_report(session, reply);
    if (code == EXIT_CODE_OK)
        print_count(session, "removed", "removed", (uint64_t)reply->total);
    synod_end(task);
    if (code == EXIT_CODE_OK)
        report_letters(session, &request);
    return code;
}

enum exit_code stream_trim(struct session *session, const struct options *options)
{
    Synod__V1__PurgeRequest request = SYNOD__V1__PURGE_REQUEST__INIT;
    uint64_t count = 0;
    if (options_given(options, "upto") == options_given(options, "leave"))
        return usage_error(options, "trim requires either --upto or --leave");
    request.stream = pb_text(options->arguments[1]);
    request.upto = (char *)pb_text(options_string(options, "upto")).data;
    request.kind = stream_kind(options);
    request.keep = (uint64_t)options_number(options, "leave");
    enum exit_code code = purge(session, &request, &count);
    if (code == EXIT_CODE_OK)
        print_count(session, "removed", "removed", count);
    return code;
}
