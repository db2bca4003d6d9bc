/* Calls wait by turning the loop; what must happen on time, whichever waits, happens in on_tick. */
#include "cli/lock/claim.h"

#include "base/duration.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#define RETRY_MS 100

const struct option claim_flags[] = {
    {.group = "Time",
     .name = "ttl",
     .kind = OPTION_DURATION,
     .preset = "10s",
     .minimum = (int64_t)SECOND,
     .maximum = (int64_t)(86400 * SECOND),
     .help = "of our lease: so long after our death the others go on without us"},
    {.name = "wait",
     .kind = OPTION_DURATION,
     .maximum = INT64_MAX,
     .help = "give up after waiting so long for others (default: never)"},
    {.name = NULL},
};

static const struct rpc_method rpc_renew = {
    rpc_lease_keep_alive_path, &etcdserverpb__lease_keep_alive_response__descriptor, NULL};
static const struct rpc_method rpc_watch = {rpc_watch_path,
                                            &etcdserverpb__watch_response__descriptor, NULL};

static volatile sig_atomic_t signalled;

static void on_signal(int number)
{
    signalled = number;
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / MILLISECOND;
}

void claim_end(struct claim *claim, int code, const char *why)
{
    child_signal(&claim->child, SIGKILL);
    if (claim->over)
        return;
    claim->over = true;
    claim->code = code;
    if (why != NULL)
        fprintf(stderr, "synod %s: %s%s\n", claim->session->command, why,
                claim->child.group != 0 ? "; the command was killed" : "");
}

/* A tenth is left for clocks that drift, and for the kill. */
static bool lease_is_sure(const struct claim *claim)
{
    return now_ms() < claim->renewed_ms + claim->ttl_ms / 10 * 9;
}

/* Should this process be stopped: later than it would kill the command itself, before the lease
 * ends. */
static void limit_child(const struct claim *claim)
{
    if (claim->lease != 0)
        child_limit(&claim->child,
                    (int64_t)(claim->renewed_ms + claim->ttl_ms / 20 * 19) - (int64_t)now_ms());
}

static void on_tick(uv_timer_t *tick)
{
    struct claim *claim = tick->data;
    int number = signalled;
    if (number != 0) {
        signalled = 0;
        if (claim->child.group != 0)
            child_signal(&claim->child, number);
        else
            claim_end(claim, claim->holding ? claim->child.code : 128 + number, NULL);
    }
    if (claim->holding && !claim->finished && !lease_is_sure(claim))
        claim_end(claim, EXIT_CODE_LOST, "lost: the lease could not be renewed in time");
    if (claim->child.group != 0)
        claim->finished = !child_running(&claim->child);
    if (claim->give_up_ms != 0 && now_ms() >= claim->give_up_ms)
        claim_end(claim, EXIT_CODE_BUSY, "gave up waiting");
}

/* Without a lease this still shows whether our member reaches the others. */
static void renew(struct claim *claim)
{
    struct session *session = claim->session;
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    uint64_t asked = now_ms();
    uint64_t timeout = session->timeout_ms;
    request.id = claim->lease;
    if (session->endpoints_count > 1 && timeout > claim->ttl_ms / 5)
        session->timeout_ms = claim->ttl_ms / 5; /* there must be time to ask the others */
    enum exit_code code = session_try(session, &rpc_renew, &request.base);
    session->timeout_ms = timeout;
    const Etcdserverpb__LeaseKeepAliveResponse *response = session_response(session);
    claim->renew_ms = asked + (code == EXIT_CODE_OK ? claim->ttl_ms / 4 : RETRY_MS);
    if (code == EXIT_CODE_OK && (claim->lease == 0 || response->ttl > 0))
        claim->renewed_ms = asked;
    else if (code == EXIT_CODE_OK)
        claim_end(claim, EXIT_CODE_LOST, "lost: the lease has ended");
    else if (asked > claim->renewed_ms + claim->ttl_ms + timeout)
        claim_end(claim, (int)code, session->rpc.status.message);
    else if (session->connection.state == GRPC_READY && session->endpoints_count > 1)
        grpc_connection_rotate(&session->connection, "it does not renew the lease");
    limit_child(claim);
}

static void turn(struct claim *claim)
{
    if (now_ms() >= claim->renew_ms)
        renew(claim);
    else
        uv_run(&claim->session->client.loop, UV_RUN_ONCE);
}

/* What another try may mend is not a failure. */
static void judge(struct claim *claim, const struct grpc_status *status)
{
    claim->retry_ms = now_ms() + RETRY_MS;
    if (status->code == GRPC_UNAUTHENTICATED)
        claim->renew_ms = 0; /* which logs in again */
    else if (status->code == GRPC_ABORTED || status->code == GRPC_NOT_FOUND)
        claim_end(claim, EXIT_CODE_LOST, status->message);
    else if (session_exit_code(status) == EXIT_CODE_FAILED)
        claim_end(claim, EXIT_CODE_FAILED, status->message);
}

const void *claim_call(struct claim *claim, const struct rpc_method *method,
                       const ProtobufCMessage *request)
{
    struct rpc *rpc = &claim->rpc;
    bool begun = false;
    while (!claim->over && !claim->finished) {
        if (!begun && now_ms() >= claim->retry_ms) {
            (void)rpc_start(rpc, &claim->session->connection, method, request, 0);
            begun = true;
        }
        turn(claim);
        if (!begun || claim->over)
            continue;
        const Etcdserverpb__WatchResponse *seen = (const void *)rpc->response;
        bool watched = method == &rpc_watch && seen != NULL && (seen->n_events || seen->canceled);
        if (watched || (rpc->done && rpc->status.code == GRPC_OK)) {
            grpc_call_cancel(&rpc->call);
            return rpc->response;
        }
        begun = !rpc->done;
        if (rpc->done)
            judge(claim, &rpc->status);
    }
    grpc_call_cancel(&rpc->call);
    return NULL;
}

bool claim_await_deletion(struct claim *claim, ProtobufCBinaryData key, int64_t token)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__WatchRequest watch = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType no_put =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    range.key = create.key = key;
    create.n_filters = 1;
    create.filters = &no_put;
    watch.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    watch.create_request = &create;
    for (;;) { /* again if the history was compacted under the watch */
        const Etcdserverpb__RangeResponse *found = claim_call(claim, &rpc_range, &range.base);
        if (found == NULL || found->n_kvs == 0 || found->header == NULL ||
            (token != 0 && found->kvs[0]->create_revision != token))
            return found != NULL;
        create.start_revision = found->header->revision + 1;
        const Etcdserverpb__WatchResponse *seen = claim_call(claim, &rpc_watch, &watch.base);
        if (seen == NULL || seen->n_events > 0)
            return seen != NULL;
    }
}

static void begin_waiting(struct claim *claim)
{
    uint64_t ns = (uint64_t)options_duration_ns(claim->options, "wait");
    claim->give_up_ms = ns == 0 ? 0 : now_ms() + ns / MILLISECOND;
}

bool claim_hold(struct claim *claim, char *const *argv, ProtobufCBinaryData key, int64_t token)
{
    char numbers[2][24];
    char *copy = strndup(key.len > 0 ? (const char *)key.data : "", key.len);
    const char *variables[] = {"SYNOD_LEASE", numbers[0],       token != 0 ? "SYNOD_TOKEN" : NULL,
                               numbers[1],    "SYNOD_LOCK_KEY", copy,
                               NULL};
    snprintf(numbers[0], sizeof numbers[0], "%" PRIx64, (uint64_t)claim->lease);
    snprintf(numbers[1], sizeof numbers[1], "%" PRId64, token);
    claim->give_up_ms = 0;
    while (!claim->over && now_ms() > claim->renewed_ms + claim->ttl_ms / 2)
        turn(claim); /* we may have slept since the answer came */
    if (!claim->over && argv[0] != NULL && !child_start(&claim->child, argv, variables, NULL))
        claim_end(claim, claim->child.code, NULL);
    limit_child(claim);
    claim->holding = !claim->over;
    if (token != 0 && claim_await_deletion(claim, data_of(bytes_text(copy)), token))
        claim_end(claim, EXIT_CODE_LOST, "lost: its key was deleted, or its lease has ended");
    while (!claim->finished && !claim->over)
        turn(claim);
    while (claim->child.group != 0)
        uv_run(&claim->session->client.loop, UV_RUN_ONCE);
    if (claim->child.code != 0)
        claim_end(claim, claim->child.code, NULL);
    claim->holding = claim->finished = false;
    free(copy);
    begin_waiting(claim);
    return !claim->over;
}

/* A lease too many runs out by itself, and one that is revoked twice is gone. */
static const struct rpc_method *repeatable(struct rpc_method *room, const struct rpc_method *method)
{
    *room = (struct rpc_method){method->path, method->response, NULL};
    return room;
}

static enum exit_code grant(struct claim *claim)
{
    struct rpc_method method;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = (int64_t)(claim->ttl_ms + 999) / 1000;
    enum exit_code code =
        session_try(claim->session, repeatable(&method, &rpc_lease_grant), &request.base);
    const Etcdserverpb__LeaseGrantResponse *response = session_response(claim->session);
    if (code == EXIT_CODE_OK) {
        claim->lease = response->id;
        claim->ttl_ms = (uint64_t)response->ttl * 1000;
    }
    return code;
}

static void revoke_lease(struct claim *claim)
{
    struct rpc_method method;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = claim->lease;
    if (session_try(claim->session, repeatable(&method, &rpc_lease_revoke), &request.base) ==
        EXIT_CODE_UNREACHABLE)
        fprintf(stderr, "synod %s: no answer to the release: the lease will run out instead\n",
                claim->session->command);
}

enum exit_code claim_run(struct session *session, const struct options *options, bool lease,
                         void (*work)(struct claim *claim))
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    Etcdserverpb__LeaseKeepAliveRequest probe = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct claim claim = {.session = session, .options = options, .renewed_ms = now_ms()};
    claim.ttl_ms = (uint64_t)options_duration_ns(options, "ttl") / MILLISECOND;
    enum exit_code code = lease ? grant(&claim) : session_try(session, &rpc_renew, &probe.base);
    if (code != EXIT_CODE_OK) {
        session_print_error(session, &session->rpc.status);
        return code;
    }
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (signal(numbers[i], on_signal) == SIG_IGN) /* as under nohup */
            (void)signal(numbers[i], SIG_IGN);
    }
    (void)signal(SIGTSTP, SIG_IGN); /* it would stop the renewals, and not the command */
    claim.renew_ms = claim.renewed_ms + claim.ttl_ms / 4;
    rpc_init(&claim.rpc);
    uv_timer_init(&session->client.loop, &claim.tick);
    claim.tick.data = &claim;
    uv_timer_start(&claim.tick, on_tick, GRPC_TICK_MS, GRPC_TICK_MS);
    begin_waiting(&claim);
    work(&claim);
    claim_end(&claim, EXIT_CODE_OK, NULL);
    rpc_release(&claim.rpc);
    if (lease)
        revoke_lease(&claim);
    session_close_handles(session);
    return (enum exit_code)claim.code;
}
