/* The subcommands of `synod shard`, which moves a key prefix from a source to a target cluster. */
#include "migrate/migrate.h"
#include "migrate/shard/mover.h"

static const struct rpc_method rpc_drop = SHARD_STEP("Drop");

enum exit_code shard_open_target(struct session *target, const struct options *options,
                                 const char *endpoints, const struct login *login, bool as_proxy)
{
    const struct options_spec plain = {.command = options->spec->command,
                                       .tables = {session_flags}};
    bool own_ca = !as_proxy && options_given(options, "to-cacert");
    bool own_cert = !as_proxy && options_given(options, "to-cert");
    const char *user = login != NULL ? login->name : "";
    const char *password = login != NULL ? login->password : "";
    if (login != NULL && !as_proxy && options_given(options, "to-user"))
        user = options_string(options, "to-user");
    if (login != NULL && !as_proxy &&
        (options_given(options, "to-user") || options_given(options, "to-password")))
        password = options_string(options, "to-password");
    const char *const values[][2] = {
        {"endpoints", endpoints},
        {"timeout", options_text(options, "timeout")},
        {"json", options_bool(options, "json") ? "true" : "false"},
        {"insecure-skip-tls-verify",
         options_bool(options, "insecure-skip-tls-verify") && !own_ca ? "true" : "false"},
        {"cacert", options_string(options, own_ca ? "to-cacert" : "cacert")},
        {"cert", options_string(options, own_cert ? "to-cert" : "cert")},
        {"key", options_string(options, own_cert ? "to-key" : "key")},
        {"user", user},
        {"password", password}};
    struct options theirs;
    char error[256];
    bool good = true;
    options_init(&theirs, &plain);
    for (size_t i = 0; good && i < COUNT_OF(values); i++)
        good = options_set(&theirs, values[i][0], values[i][1], error, sizeof error);
    enum exit_code code = good ? session_open(target, &theirs) : usage_error(options, "%s", error);
    target->command = "shard: the target";
    options_release(&theirs);
    return code;
}

/* session_call, with a remedy if the server has no such method. */
static enum exit_code call_shard(struct session *session, const struct rpc_method *method,
                                 const ProtobufCMessage *request)
{
    enum exit_code code = session_finish(
        session, method, session_start(session, method, request, SYNOD_CALL_REPEATABLE));
    if (session->rpc.status.code == GRPC_UNIMPLEMENTED)
        (void)fprintf(stderr, "synod %s: the server %s\n", session->command,
                      shard_unsupported(&session->rpc.status));
    else
        session_explain(session, method, code);
    return code;
}

/* --- split and repair ------------------------------------------------------------------------- */

static enum exit_code split(struct mover *mover, const char *const *local, size_t count)
{
    for (size_t i = 0; i < count; i++)
        mover->local_keys[mover->local_keys_count++] = pb_text(local[i]);
    if (mover->import.check.only)
        return split_check(mover);
    return mover_run(mover, "The target now serves the prefix. Take new backups of both clusters, "
                            "and run `synod apply`\nfor each if you use it. Then delete the "
                            "source's old copy with `synod shard drop PREFIX`.\n");
}

static enum exit_code with_target(struct session *source, const struct options *options,
                                  bool splits)
{
    const char *prefix = options->arguments[1];
    size_t count;
    const char *const *to = options_list(options, "to", &count);
    char endpoints[SHARD_ENDPOINTS_MAX + 1] = "";
    size_t size = 0;
    for (size_t i = 0; i < count && size < sizeof endpoints; i++)
        size += (size_t)snprintf(endpoints + size, sizeof endpoints - size, "%s%s",
                                 i > 0 ? "," : "", to[i]);
    if (size == 0 || size >= sizeof endpoints)
        return usage_error(options, "%s needs --to with the target's members (at most %u bytes)",
                           options->arguments[0], SHARD_ENDPOINTS_MAX);
    const char *const *local = options_list(options, "local", &count);
    if (count > SHARD_LOCAL_KEYS_MAX)
        return usage_error(options, "--local takes at most %u keys", SHARD_LOCAL_KEYS_MAX);
    for (size_t i = 0; i < count; i++) {
        if (local[i][0] == '\0' || strlen(local[i]) > FENCE_PREFIX_MAX ||
            bytes_begin(bytes_text(local[i]), bytes_text(prefix)))
            return usage_error(options, "--local takes keys of 1 to %u bytes outside PREFIX",
                               FENCE_PREFIX_MAX);
    }
    struct session target;
    struct mover mover;
    uint32_t accepted;
    enum exit_code code = risk_read_accepted(options, &accepted);
    if (code == EXIT_CODE_OK)
        code = shard_open_target(&target, options, endpoints, &source->login, false);
    if (code != EXIT_CODE_OK)
        return code;
    source->command = "shard: the source";
    mover_init(&mover, options, source, &target, prefix);
    mover.import.check.split = true;
    mover.import.check.accepted = accepted;
    mover.import.check.only = options_bool(options, "check");
    mover_identify(&mover, false);
    code =
        splits ? split(&mover, local, count) : mover_repair(&mover, options_bool(options, "force"));
    mover_release(&mover);
    session_release(&target);
    return code;
}

enum exit_code shard_split(struct session *source, const struct options *options)
{
    return with_target(source, options, true);
}

enum exit_code shard_repair(struct session *source, const struct options *options)
{
    return with_target(source, options, false);
}

/* --- list ------------------------------------------------------------------------------------- */

enum exit_code shard_list(struct session *session)
{
    Synod__V1__ShardListRequest request = SYNOD__V1__SHARD_LIST_REQUEST__INIT;
    return call_shard(session, &rpc_shard_list, &request.base);
}

/* --- drop ------------------------------------------------------------------------------------- */

/* Until the target is active, the source's copy may be the only complete one. An active target
 * answers Activate only if the proof is of its own move, and changes nothing. */
static enum exit_code check_target_active(const struct options *options,
                                          const Synod__V1__ShardRecord *move)
{
    struct session target;
    if (move->endpoints[0] == '\0') {
        (void)fputs("synod shard: nothing was deleted: " GRPC_PREFIX_UNCONFIRMED "\n", stderr);
        return EXIT_CODE_FAILED;
    }
    enum exit_code code = shard_open_target(&target, options, move->endpoints, NULL, false);
    if (code != EXIT_CODE_OK)
        return code;
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = move->prefix;
    code = call_shard(&target, &rpc_shard_locate, &request.base);
    const Synod__V1__ShardResponse *found = session_response(&target);
    const Synod__V1__ShardRecord *own = code == EXIT_CODE_OK ? found->own : NULL;
    if (own == NULL || own->phase != PHASE(ACTIVE) ||
        !bytes_equal(bytes_pb(own->prefix), bytes_pb(move->prefix)) || found->header == NULL ||
        found->header->cluster_id != move->cluster ||
        session_try(&target, &rpc_shard_activate, &move->base) != EXIT_CODE_OK) {
        print_safely(stderr,
                     "synod shard: cannot confirm that the target at %s serves the prefix, so "
                     "nothing was deleted. If it is running, run `synod shard split` again to "
                     "finish the move, or to record the target's new address\n",
                     move->endpoints);
        if (code == EXIT_CODE_OK)
            code = EXIT_CODE_FAILED;
    }
    session_release(&target);
    return code;
}

static void report_drop(const struct session *session, uint64_t left)
{
    if (session->json) {
        struct json json = json_begin();
        json_text(&json, "state", left > 0 ? "dropping" : "done");
        json_u64(&json, "keys_left", left);
        json_end(&json);
    } else if (left > 0) {
        printf("dropping  %s keys left\n", format_count(left).text);
    } else {
        puts("The old copy is deleted. Its memory is freed by the next compaction.");
    }
    (void)fflush(stdout);
}

enum exit_code shard_drop_copy(struct session *session, const struct options *options)
{
    const char *prefix = options->arguments[1];
    Synod__V1__ShardRecord request = SYNOD__V1__SHARD_RECORD__INIT;
    request.prefix = pb_text(prefix);
    enum exit_code code = call_shard(session, &rpc_shard_locate, &request.base);
    const Synod__V1__ShardResponse *found = session_response(session);
    if (code != EXIT_CODE_OK)
        return code;
    if (found->n_moves == 0 || found->moves[0]->phase == PHASE(FROZEN) ||
        !bytes_is(bytes_pb(found->moves[0]->prefix), prefix)) {
        print_safely(stderr,
                     "synod shard: this cluster has no finished move of the prefix \"%s\": see "
                     "`synod shard list`\n",
                     prefix);
        return EXIT_CODE_NOTHING;
    }
    code = check_target_active(options, found->moves[0]);
    uint64_t reported_ns = uv_hrtime();
    for (uint64_t left = 1; left > 0 && code == EXIT_CODE_OK;) {
        code = call_shard(session, &rpc_drop, &request.base);
        found = session_response(session);
        left = code == EXIT_CODE_OK && found->n_moves > 0 ? found->moves[0]->keys : 0;
        if (code == EXIT_CODE_OK && (left == 0 || uv_hrtime() - reported_ns > SECOND)) {
            report_drop(session, left);
            reported_ns = uv_hrtime();
        }
    }
    return code;
}
