/*
 * synod lease: grant, revoke, keep-alive, ttl, list.
 *
 * keep-alive fails over between members, so it loses a lease only if none answers for a whole TTL.
 */
#include "cli/cli.h"

static const struct option flags[] = {
    {"id", OPTION_STRING, .group = "Flags", .hint = "ID",
     .help = "grant: use this lease ID (hexadecimal) instead of a generated one"},
    {"keys", OPTION_BOOL, .help = "ttl: also list the attached keys"},
    {"once", OPTION_BOOL, .help = "keep-alive: renew once and exit"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "lease",
    .summary = "grant, renew, inspect and revoke leases",
    .arguments = "grant TTL | keep-alive ID | ttl ID | revoke ID | list",
    .description =
        "Keys attached to a lease (put --lease ID) are deleted when the lease is revoked, or\n"
        "is not renewed for TTL seconds. Lease IDs are hexadecimal.\n"
        "keep-alive renews the lease four times per TTL, until Ctrl-C or until the lease\n"
        "ends. It exits with 4 if no member answers for the TTL plus --timeout, because the\n"
        "lease may have expired.\n"
        "Exit codes: 0 success, 1 rejected by the server, 2 usage error, 3 lease not found\n"
        "(ttl, keep-alive), 4 cannot connect or timed out, 5 no response to a grant or revoke\n"
        "(it may still take effect).\n",
    .examples = "  synod lease grant 30\n"
                "  synod put service/a 10.0.0.1:80 --lease 32695410dcc0ca06\n"
                "  synod lease keep-alive 32695410dcc0ca06\n"
                "  synod lease ttl 32695410dcc0ca06 --keys\n"
                "  synod lease revoke 32695410dcc0ca06\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {flags, session_flags},
};

static void print_lease(const struct session *session, const Etcdserverpb__ResponseHeader *header,
                        int64_t id, int64_t ttl, const char *sentence)
{
    if (session->json) {
        struct json json = json_answer(header);
        json_id(&json, "id", (uint64_t)id);
        json_i64(&json, "ttl", ttl);
        json_end(&json);
    } else {
        printf("lease %" PRIx64 " %s", (uint64_t)id, sentence);
        if (ttl > 0)
            printf(" for %" PRId64 " s", ttl);
        putchar('\n');
    }
    fflush(stdout);
}

static enum exit_code lease_grant(struct session *session, const struct options *options)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    const char *id = options_string(options, "id");
    if (options->arguments_count < 2 || !number_parse(options->arguments[1], &request.ttl) ||
        request.ttl <= 0)
        return usage_error(options, "grant requires a TTL in seconds");
    if (id[0] != '\0' && !lease_parse(id, &request.id))
        return usage_error(options, "invalid lease ID \"%s\"; expected a hexadecimal number", id);
    enum exit_code code = session_call(session, &rpc_lease_grant, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__LeaseGrantResponse *response = session_response(session);
    print_lease(session, response->header, response->id, response->ttl, "granted");
    return EXIT_CODE_OK;
}

static enum exit_code lease_revoke(struct session *session, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    enum exit_code code = session_call(session, &rpc_lease_revoke, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__LeaseRevokeResponse *response = session_response(session);
    print_lease(session, response->header, id, 0, "revoked");
    return EXIT_CODE_OK;
}

static void print_ttl_json(const Etcdserverpb__LeaseTimeToLiveResponse *response)
{
    struct json json = json_answer(response->header);
    json_id(&json, "id", (uint64_t)response->id);
    json_i64(&json, "ttl", response->ttl);
    json_i64(&json, "granted_ttl", response->grantedttl);
    json_array_begin(&json, "keys");
    for (size_t i = 0; i < response->n_keys; i++)
        json_bytes(&json, NULL, bytes_pb(response->keys[i]));
    json_array_end(&json);
    json_end(&json);
}

static enum exit_code lease_ttl(struct session *session, const struct options *options, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    request.keys = options_bool(options, "keys");
    enum exit_code code = session_call(session, &rpc_lease_time_to_live, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = session_response(session);
    if (session->json) {
        print_ttl_json(response);
    } else if (response->ttl < 0) {
        fprintf(stderr, "synod lease: lease %" PRIx64 " not found\n", (uint64_t)id);
    } else {
        printf("lease %" PRIx64 " has %" PRId64 " of %" PRId64 " s left\n", (uint64_t)id,
               response->ttl, response->grantedttl);
        for (size_t i = 0; i < response->n_keys; i++)
            print_line(bytes_pb(response->keys[i]));
    }
    return response->ttl < 0 ? EXIT_CODE_NOTHING : EXIT_CODE_OK;
}

static enum exit_code lease_list(struct session *session)
{
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_lease_leases, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Etcdserverpb__LeaseLeasesResponse *response = session_response(session);
    if (session->json) {
        struct json json = json_answer(response->header);
        json_array_begin(&json, "leases");
        for (size_t i = 0; i < response->n_leases; i++)
            json_id(&json, NULL, (uint64_t)response->leases[i]->id);
        json_array_end(&json);
        json_end(&json);
        return EXIT_CODE_OK;
    }
    for (size_t i = 0; i < response->n_leases; i++)
        printf("%" PRIx64 "\n", (uint64_t)response->leases[i]->id);
    return EXIT_CODE_OK;
}

/* --- keep-alive ------------------------------------------------------------------------------ */

struct keepalive {
    const struct session *session;
    bool once;
};

static bool print_renewal(void *owner, const struct synod_reply *reply)
{
    const struct keepalive *keepalive = owner;
    Etcdserverpb__ResponseHeader header = {.cluster_id = reply->cluster_id,
                                           .member_id = reply->member_id,
                                           .revision = reply->revision,
                                           .raft_term = reply->term};
    if (reply->status != SYNOD_OK)
        return true;
    print_lease(keepalive->session, &header, reply->lease, reply->ttl_s, "renewed");
    return !keepalive->once;
}

static enum exit_code lease_keep_alive(struct session *session, const struct options *options,
                                       int64_t id)
{
    struct keepalive keepalive = {session, options_bool(options, "once")};
    enum exit_code code =
        session_follow(session, synod_keep_alive(session->synod, id), print_renewal, &keepalive);
    return code == EXIT_CODE_LOST ? EXIT_CODE_NOTHING : code;
}

static enum exit_code lease(struct session *session, const struct options *options)
{
    const char *verb = options->arguments[0];
    int64_t id = 0;
    warn_unless_verb(options, "id", "grant");
    warn_unless_verb(options, "keys", "ttl");
    warn_unless_verb(options, "once", "keep-alive keepalive");
    if (strcmp(verb, "grant") == 0)
        return lease_grant(session, options);
    if (strcmp(verb, "list") == 0)
        return lease_list(session);
    bool revoke = strcmp(verb, "revoke") == 0;
    bool ttl = strcmp(verb, "ttl") == 0;
    if (!revoke && !ttl && strcmp(verb, "keep-alive") != 0 && strcmp(verb, "keepalive") != 0)
        return usage_error(options, "unknown subcommand \"lease %s\"", verb);
    if (options->arguments_count != 2 || !lease_parse(options->arguments[1], &id))
        return usage_error(options, "%s requires a lease ID", verb);
    if (revoke)
        return lease_revoke(session, id);
    return ttl ? lease_ttl(session, options, id) : lease_keep_alive(session, options, id);
}

const struct subcommand cmd_lease = {&spec, .in_session = lease, .follows = true};
