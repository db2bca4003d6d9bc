/* Session: connects, calls, tries the next endpoint, and says what went wrong.
 *
 * Waiting is turning the loop: everything else on it, a demo's writer for instance, goes on. */
#include "cli/session.h"

#include <stdlib.h>
#include <string.h>

/* How long a silent endpoint is waited for at first, where there is another. */
#define PATIENCE_MS 250

const struct option session_flags[] = {
    {.group = "Connection",
     .name = "endpoints",
     .kind = OPTION_LIST,
     .preset = "127.0.0.1:2379",
     .env = "SYNOD_ENDPOINTS",
     .env_other = "ETCDCTL_ENDPOINTS",
     .hint = "HOST:PORT,...",
     .help = "members to talk to, as host:port or URLs; the next is tried when one fails"},
    {.name = "cacert",
     .kind = OPTION_STRING,
     .env = "SYNOD_CACERT",
     .env_other = "ETCDCTL_CACERT",
     .hint = "FILE",
     .help = "TLS: believe members whose certificates these authorities signed (default: the "
             "system's)"},
    {.name = "cert",
     .kind = OPTION_STRING,
     .env = "SYNOD_CERT",
     .env_other = "ETCDCTL_CERT",
     .hint = "FILE",
     .help = "TLS: our own certificate, where members ask for one"},
    {.name = "key",
     .kind = OPTION_STRING,
     .env = "SYNOD_KEY",
     .env_other = "ETCDCTL_KEY",
     .hint = "FILE",
     .help = "TLS: the key of that certificate"},
    {.name = "insecure-skip-tls-verify",
     .kind = OPTION_BOOL,
     .env = "SYNOD_INSECURE_SKIP_TLS_VERIFY",
     .env_other = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
     .help = "TLS: believe whoever answers"},
    {.name = "timeout",
     .kind = OPTION_DURATION,
     .preset = "5s",
     .env = "SYNOD_TIMEOUT",
     .env_other = "ETCDCTL_COMMAND_TIMEOUT",
     .minimum = 1000000,
     .maximum = INT64_C(3600000000000),
     .help = "how long to wait for an answer"},
    {.name = "json", .kind = OPTION_BOOL, .help = "print JSON, for programs"},
    {.group = "Who you are, for a cluster that asks",
     .name = "user",
     .kind = OPTION_STRING,
     .env = "SYNOD_USER",
     .env_other = "ETCDCTL_USER",
     .hint = "NAME[:PASSWORD]",
     .help = "a user (synod help user)"},
    {.name = "password",
     .kind = OPTION_STRING,
     .env = "SYNOD_PASSWORD",
     .env_other = "ETCDCTL_PASSWORD",
     .hint = "TEXT",
     .help = "his password, if it is not behind his name; without any you are asked for it"},
    {.name = NULL},
};

#define METHOD(name, service_path, type, find_out)                                                 \
    const struct rpc_method rpc_##name = {"/etcdserverpb." service_path,                           \
                                          &etcdserverpb__##type##__descriptor, find_out}

METHOD(range, "KV/Range", range_response, NULL);
METHOD(put, "KV/Put", put_response, "read the key");
METHOD(delete_range, "KV/DeleteRange", delete_range_response, "read the keys");
METHOD(txn, "KV/Txn", txn_response, "read its keys");
METHOD(compact, "KV/Compact", compaction_response, "compact again");
METHOD(lease_grant, "Lease/LeaseGrant", lease_grant_response, "synod lease list");
METHOD(lease_revoke, "Lease/LeaseRevoke", lease_revoke_response, "synod lease list");
METHOD(lease_time_to_live, "Lease/LeaseTimeToLive", lease_time_to_live_response, NULL);
METHOD(lease_leases, "Lease/LeaseLeases", lease_leases_response, NULL);
METHOD(member_list, "Cluster/MemberList", member_list_response, NULL);
METHOD(member_add, "Cluster/MemberAdd", member_add_response, "synod member list");
/* All of these answer as a list does. */
METHOD(member_remove, "Cluster/MemberRemove", member_list_response, "synod member list");
METHOD(member_update, "Cluster/MemberUpdate", member_list_response, "synod member list");
METHOD(member_promote, "Cluster/MemberPromote", member_list_response, "synod member list");
METHOD(status, "Maintenance/Status", status_response, NULL);
METHOD(hash_kv, "Maintenance/HashKV", hash_kvresponse, NULL);
METHOD(move_leader, "Maintenance/MoveLeader", move_leader_response, "synod status");
METHOD(authenticate, "Auth/Authenticate", authenticate_response, NULL);

const char rpc_watch_path[] = "/etcdserverpb.Watch/Watch";
const char rpc_lease_keep_alive_path[] = "/etcdserverpb.Lease/LeaseKeepAlive";
const char rpc_snapshot_path[] = "/etcdserverpb.Maintenance/Snapshot";

static void rpc_forget(struct rpc *rpc)
{
    if (rpc->response != NULL)
        protobuf_c_message_free_unpacked(rpc->response, NULL);
    rpc->response = NULL;
}

static void on_rpc_message(struct grpc_call *call, struct bytes message)
{
    struct rpc *rpc = call->owner;
    rpc_forget(rpc);
    rpc->response =
        protobuf_c_message_unpack(rpc->method->response, NULL, message.size, message.data);
    if (rpc->response != NULL && rpc->on_response != NULL)
        rpc->on_response(rpc->owner, rpc->response);
}

static void on_rpc_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct rpc *rpc = call->owner;
    rpc->status = *status;
    rpc->ended_ns = uv_hrtime();
    rpc->done = true;
    if (status->code == GRPC_OK && rpc->response == NULL) {
        rpc->status.code = GRPC_INTERNAL;
        snprintf(rpc->status.message, sizeof rpc->status.message, "malformed answer");
    }
}

void rpc_init(struct rpc *rpc)
{
    memset(rpc, 0, sizeof *rpc);
    grpc_call_init(&rpc->call);
    rpc->call.on_message = on_rpc_message;
    rpc->call.on_end = on_rpc_end;
    rpc->call.owner = rpc;
}

void rpc_release(struct rpc *rpc)
{
    grpc_call_release(&rpc->call);
    rpc_forget(rpc);
}

/* Ends a call that has found no connection. */
static void rpc_unsent(struct rpc *rpc, const struct grpc_connection *connection)
{
    rpc_forget(rpc);
    rpc->done = true;
    rpc->status = (struct grpc_status){.code = GRPC_UNAVAILABLE};
    memcpy(rpc->status.message, connection->error, sizeof connection->error);
}

bool rpc_start(struct rpc *rpc, struct grpc_connection *connection, const struct rpc_method *method,
               const ProtobufCMessage *request, uint64_t timeout_ms)
{
    rpc_forget(rpc);
    rpc->method = method;
    rpc->done = false;
    rpc->started_ns = uv_hrtime();
    grpc_call_begin(&rpc->call);
    grpc_call_pack(&rpc->call, request);
    bool stays_open = method->path == rpc_watch_path; /* a watch ends with its request */
    if (grpc_call_start(&rpc->call, connection, method->path, timeout_ms, stays_open))
        return true;
    rpc_unsent(rpc, connection);
    return false;
}

const char *session_file(const struct options *options, const char *flag)
{
    const char *file = options_string(options, flag);
    return file[0] != '\0' ? file : NULL;
}

bool session_tls(const struct options *options, struct net_tls_config *ret_config)
{
    *ret_config = (struct net_tls_config){
        .mem = cli_mem(),
        .certificate = session_file(options, "cert"),
        .key = session_file(options, "key"),
        .trusted = session_file(options, "cacert"),
        .trusts_all = options_bool(options, "insecure-skip-tls-verify"),
        .http2 = true,
    };
    if ((ret_config->certificate == NULL) == (ret_config->key == NULL))
        return true;
    (void)options_complain(options->spec, "--cert and --key belong together");
    return false;
}

struct grpc_endpoint *endpoints_parse(const struct options *options, size_t *ret_count)
{
    size_t count;
    const char *command = options->spec->command;
    const char *const *texts = options_list(options, "endpoints", &count);
    struct grpc_endpoint *endpoints = calloc(count + 1, sizeof *endpoints);
    bool tls = session_file(options, "cacert") != NULL || session_file(options, "cert") != NULL;
    char error[400];
    *ret_count = count;
    if (count == 0) {
        fprintf(stderr, "synod %s: no endpoint given\n", command);
        free(endpoints);
        return NULL;
    }
    for (size_t i = 0; endpoints != NULL && i < count; i++) {
        if (!grpc_endpoint_parse(texts[i], tls, &endpoints[i], error, sizeof error)) {
            fprintf(stderr, "synod %s: %s\n", command, error);
            free(endpoints);
            return NULL;
        }
    }
    return endpoints;
}

enum exit_code session_open(struct session *session, const struct options *options)
{
    memset(session, 0, sizeof *session);
    session->command = options->spec->command;
    session->json = options_bool(options, "json");
    session->timeout_ms = (uint64_t)options_duration_ns(options, "timeout") / 1000000;
    struct net_tls_config tls;
    if (!session_tls(options, &tls))
        return EXIT_CODE_USAGE;
    session->endpoints = endpoints_parse(options, &session->endpoints_count);
    if (session->endpoints == NULL)
        return EXIT_CODE_USAGE;
    enum exit_code code = login_read(options, &session->login);
    if (code != EXIT_CODE_OK) {
        free(session->endpoints);
        return code;
    }
    grpc_client_init(&session->client, &tls);
    rpc_init(&session->rpc);
    session->connection.endpoints = session->endpoints;
    session->connection.endpoints_count = session->endpoints_count;
    session->connection.dial_timeout_ms =
        session->endpoints_count > 1 ? PATIENCE_MS : session->timeout_ms;
    grpc_connection_open(&session->connection, &session->client);
    return EXIT_CODE_OK;
}

void session_release(struct session *session)
{
    rpc_release(&session->rpc);
    grpc_client_release(&session->client);
    free(session->endpoints);
}

enum exit_code session_exit_code(const struct grpc_status *status)
{
    switch (status->code) {
    case GRPC_OK:
        return EXIT_CODE_OK;
    case GRPC_UNAVAILABLE:
    case GRPC_DEADLINE_EXCEEDED:
        return EXIT_CODE_UNREACHABLE;
    default:
        return EXIT_CODE_FAILED;
    }
}

void session_print_error(const struct session *session, const struct grpc_status *status)
{
    fprintf(stderr, "synod %s: %s (%s)\n", session->command,
            status->message[0] != '\0' ? status->message : "failed",
            grpc_code_name((unsigned)status->code));
}

bool session_unanswered(const struct grpc_status *status)
{
    return status->code == GRPC_UNAVAILABLE || status->code == GRPC_DEADLINE_EXCEEDED ||
           status->code == GRPC_CANCELED || status->code == GRPC_INTERNAL ||
           strstr(status->message, GRPC_OUTCOME_UNKNOWN) == status->message;
}

/* A write that was sent, and that no member has refused, may be done. An unhealthy cluster refuses
 * to change its members, with a code that would leave it open. */
static enum exit_code outcome_of(const struct rpc_method *method, const struct grpc_status *status)
{
    bool refused = !session_unanswered(status) ||
                   strcmp(status->message, "etcdserver: unhealthy cluster") == 0;
    return status->code != GRPC_OK && !refused && status->sent && method->find_out != NULL
               ? EXIT_CODE_IN_DOUBT
               : session_exit_code(status);
}

/* Runs the loop until an endpoint has spoken. False, with the status in session->rpc, at the
 * deadline or, unless it is patient, when all of them have refused. */
static bool wait_for_connection(struct session *session, uint64_t deadline_ms, bool patient)
{
    struct grpc_connection *connection = &session->connection;
    uv_run(&session->client.loop, UV_RUN_NOWAIT); /* it may have ended since the last call */
    while (connection->state != GRPC_READY) {
        bool late = uv_now(&session->client.loop) >= deadline_ms;
        if (late || (!patient && connection->refusals >= session->endpoints_count)) {
            if (connection->failures == 0)
                grpc_connection_rotate(connection, "it does not answer");
            rpc_unsent(&session->rpc, connection);
            connection->refusals = 0;
            return false;
        }
        uv_run(&session->client.loop, UV_RUN_ONCE);
    }
    return true;
}

static enum exit_code try_endpoints(struct session *session, const struct rpc_method *method,
                                    const ProtobufCMessage *request)
{
    uv_update_time(&session->client.loop);
    uint64_t deadline = uv_now(&session->client.loop) + session->timeout_ms;
    struct grpc_status *status = &session->rpc.status;
    for (size_t attempt = 0; attempt < session->endpoints_count; attempt++) {
        if (!wait_for_connection(session, deadline, false))
            break;
        uint64_t now = uv_now(&session->client.loop);
        (void)rpc_start(&session->rpc, &session->connection, method, request,
                        now < deadline ? deadline - now : 1);
        while (!session->rpc.done)
            uv_run(&session->client.loop, UV_RUN_ONCE);
        if (status->code != GRPC_UNAVAILABLE || (status->sent && method->find_out != NULL))
            break;
        /* A failed connection has moved on already; an answer "unavailable" leaves it to us. */
        if (session->connection.state == GRPC_READY && session->endpoints_count > 1)
            grpc_connection_rotate(&session->connection, "unavailable");
    }
    return outcome_of(method, status);
}

enum exit_code session_login(struct session *session)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    if (session->login.name[0] == '\0')
        return EXIT_CODE_OK;
    request.name = session->login.name;
    request.password = session->login.password;
    free(session->client.token);
    session->client.token = NULL;
    enum exit_code code = try_endpoints(session, &rpc_authenticate, &request.base);
    const Etcdserverpb__AuthenticateResponse *response = session_response(session);
    if (code == EXIT_CODE_OK)
        session->client.token = strdup(response->token);
    /* A cluster that does not ask who we are need not be told. */
    bool unasked =
        strcmp(session->rpc.status.message, "etcdserver: authentication is not enabled") == 0;
    return unasked ? EXIT_CODE_OK : code;
}

/* A token may become too old between two calls. */
enum exit_code session_try(struct session *session, const struct rpc_method *method,
                           const ProtobufCMessage *request)
{
    enum exit_code code = EXIT_CODE_OK;
    if (session->client.token == NULL)
        code = session_login(session);
    if (code == EXIT_CODE_OK)
        code = try_endpoints(session, method, request);
    bool expired =
        session->client.token != NULL && session->rpc.status.code == GRPC_UNAUTHENTICATED;
    if (expired && session_login(session) == EXIT_CODE_OK)
        code = try_endpoints(session, method, request);
    return code;
}

const void *session_response(const struct session *session)
{
    return session->rpc.response;
}

void *session_take_response(struct session *session)
{
    void *response = session->rpc.response;
    session->rpc.response = NULL;
    return response;
}

enum exit_code session_call(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request)
{
    enum exit_code code = session_try(session, method, request);
    session_explain(session, method, code);
    return code;
}

void session_explain(const struct session *session, const struct rpc_method *method,
                     enum exit_code code)
{
    if (code != EXIT_CODE_OK)
        session_print_error(session, &session->rpc.status);
    if (code == EXIT_CODE_IN_DOUBT)
        fprintf(
            stderr,
            "The outcome is unknown: it may have been done, or may still be. To find out: %s.\n",
            method->find_out);
    else if (code == EXIT_CODE_UNREACHABLE)
        fprintf(stderr, "So nothing was %s.\n", method->find_out == NULL ? "read" : "written");
}

enum exit_code session_stream(struct session *session, struct grpc_call *call, const char *path,
                              bool patient)
{
    uv_update_time(&session->client.loop);
    uint64_t deadline = uv_now(&session->client.loop) + session->timeout_ms;
    enum exit_code code = wait_for_connection(session, deadline, patient) ? session_login(session)
                                                                          : EXIT_CODE_UNREACHABLE;
    if (code == EXIT_CODE_OK && !grpc_call_start(call, &session->connection, path, 0, true)) {
        rpc_unsent(&session->rpc, &session->connection);
        code = EXIT_CODE_UNREACHABLE;
    }
    if (code != EXIT_CODE_OK)
        session_print_error(session, &session->rpc.status);
    return code;
}

static void close_foreign(uv_handle_t *handle, void *argument)
{
    const struct session *session = argument;
    const void *own[] = {&session->client.flush, &session->client.tick,
                         &session->connection.stream.handle};
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++)
        if (handle == own[i])
            return;
    if (!uv_is_closing(handle))
        uv_close(handle, NULL);
}

void session_close_handles(struct session *session)
{
    uv_walk(&session->client.loop, close_foreign, session);
    /* Closing takes one turn of the loop; the tick bounds how long that lasts. */
    uv_run(&session->client.loop, UV_RUN_ONCE);
}

int session_command(const struct options_spec *spec, int argc, char **argv,
                    enum exit_code (*run)(struct session *session, const struct options *options))
{
    struct options options;
    struct session session;
    enum options_result result = options_parse(&options, spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    enum exit_code code = session_open(&session, &options);
    if (code == EXIT_CODE_OK) {
        code = run(&session, &options);
        session_release(&session);
    }
    options_release(&options);
    return (int)code;
}
