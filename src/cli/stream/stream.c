#include "cli/stream/stream.h"

#include "service/stream/command.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

const struct rpc_method rpc_describe = {STREAM_PATH "Describe",
                                        &synod__v1__describe_response__descriptor, NULL};

int64_t stream_flag_ms(const struct options *options, const char *flag)
{
    return (int64_t)(((uint64_t)options_duration_ns(options, flag) + MILLISECOND - 1) /
                     MILLISECOND);
}

bool stream_try_elsewhere(struct session *session, const struct grpc_status *status)
{
    if (!session_unanswered(status))
        return false;
    if (session->connection.state == GRPC_READY && session->endpoints_count > 1)
        grpc_connection_rotate(&session->connection, status->message);
    return true;
}

void stream_pause(struct session *session, uint64_t ms)
{
    for (uint64_t end = uv_hrtime() + ms * MILLISECOND; uv_hrtime() < end;)
        uv_run(&session->client.loop, UV_RUN_ONCE);
}

enum exit_code stream_call(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request)
{
    const struct grpc_status *status = &session->rpc.status;
    uint64_t end = uv_hrtime() + session->timeout_ms * MILLISECOND;
    enum exit_code code = session_try(session, method, request);
    while (code == EXIT_CODE_IN_DOUBT && uv_hrtime() < end &&
           stream_try_elsewhere(session, status)) {
        stream_pause(session, STREAM_PAUSE_MS);
        if (session_try(session, method, request) == EXIT_CODE_OK)
            code = EXIT_CODE_OK;
    }
    session_explain(session, method, code);
    return code == EXIT_CODE_FAILED && status->code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : code;
}

static volatile sig_atomic_t interrupts = -1;

static void on_interrupt(int number)
{
    (void)number;
    interrupts++;
}

int stream_interrupts(void)
{
    if (interrupts < 0) {
        const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = SA_RESTART};
        interrupts = 0;
        sigaction(SIGINT, &action, NULL);
        sigaction(SIGTERM, &action, NULL);
    }
    return interrupts;
}

enum exit_code stream_choose_group(struct session *session, const struct options *options,
                                   const char **ret_group)
{
    static char only[STREAM_NAME_MAX + 1];
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = stream_text(options->arguments[1]);
    *ret_group = options_given(options, "group") ? options_string(options, "group") : "workers";
    if (options_given(options, "group"))
        return EXIT_CODE_OK;
    enum exit_code code = session_try(session, &rpc_describe, &request.base);
    const Synod__V1__DescribeResponse *response = session_response(session);
    if (session->rpc.status.code == GRPC_NOT_FOUND)
        return EXIT_CODE_OK;
    session_explain(session, &rpc_describe, code);
    if (code == EXIT_CODE_OK && response->n_streams == 1 && response->streams[0]->n_groups == 1) {
        struct text name = text_of(only, sizeof only);
        text_bytes(&name, bytes_pb(response->streams[0]->groups[0]->name));
        *ret_group = only;
    }
    return code;
}

bool stream_body(const Synod__V1__Entry *entry, struct bytes *ret_body)
{
    *ret_body = entry->n_fields == 1 ? bytes_pb(entry->fields[0]->value) : BYTES_EMPTY;
    return entry->n_fields == 1;
}

void json_fields(struct json *json, const char *key, const Synod__V1__Entry *entry)
{
    json_object_begin(json, key);
    for (size_t i = 0; i < entry->n_fields; i++) {
        char *name = escape_bytes(bytes_pb(entry->fields[i]->name));
        json_bytes(json, name, bytes_pb(entry->fields[i]->value));
        free(name);
    }
    json_object_end(json);
}
