/*
 * synod defrag: asks members to defragment their databases.
 *
 * One at a time, because an etcd member serves no requests meanwhile.
 */
#include "cli/cluster/cluster.h"

#include <stdlib.h>

static const struct option flags[] = {
    {"cluster", OPTION_BOOL, .group = "Flags",
     .help = "defragment all cluster members, not only the given endpoints"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "defrag",
    .summary = "release space freed by deletions and compaction now",
    .description =
        "Synod members return freed memory in the background. This command does it at once, and\n"
        "the member keeps serving meanwhile. A large store may need a longer --timeout.\n"
        "Endpoints are processed one at a time.\n"
        "Exit codes: 0 all succeeded, 1 some failed, 2 usage error, 4 none responded.\n",
    .examples = "  synod compact now && synod defrag --cluster\n",
    .tables = {flags, session_flags},
};

static const struct rpc_method rpc_defragment = {
    "/etcdserverpb.Maintenance/Defragment", &etcdserverpb__defragment_response__descriptor, NULL};

static struct grpc_status defrag_one(struct session *session, const struct grpc_endpoint *endpoint)
{
    struct target *target = targets_ask(session, &rpc_defragment, endpoint, 1);
    const struct grpc_status status = target->rpc.status;
    enum exit_code code = session_exit_code(&status);
    if (session->json) {
        struct json json = json_begin();
        json_text(&json, "endpoint", endpoint->text);
        json_bool(&json, "done", code == EXIT_CODE_OK);
        json_end(&json);
    } else {
        print_safely(stdout, "%s is %sdefragmented\n", endpoint->text,
                     code == EXIT_CODE_OK ? "" : "not ");
    }
    fflush(stdout);
    targets_free(session, target, 1);
    return status;
}

static enum exit_code defrag_all(struct session *session, const struct grpc_endpoint *endpoints,
                                 size_t count)
{
    enum exit_code all = EXIT_CODE_UNREACHABLE;
    struct target *asked = allocated(calloc(count + 1, sizeof *asked));
    size_t judged = 0;
    for (size_t i = 0; i < count; i++) {
        asked[i].endpoint = &endpoints[i];
        asked[i].rpc.status = defrag_one(session, &endpoints[i]);
    }
    for (size_t i = 0; i < count; i++) {
        const struct grpc_status *status = &asked[i].rpc.status;
        enum exit_code one = session_exit_code(status);
        if (target_is_spare(asked, count, i)) {
            print_safely(stderr, "synod defrag: warning: skipped an address of %s: %s\n",
                         endpoints[i].name, status->message);
            continue;
        }
        if (one != EXIT_CODE_OK)
            session_print_error(session, status);
        all = judged++ == 0 || one == all ? one : EXIT_CODE_FAILED;
    }
    free(asked);
    return all;
}

static enum exit_code defrag(struct session *session, const struct options *options)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    enum exit_code code = session_call(session, &rpc_member_list, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    if (!options_bool(options, "cluster")) {
        session_resolve(session);
        return defrag_all(session, session->endpoints, session->endpoints_count);
    }
    const Etcdserverpb__MemberListResponse *response = session_response(session);
    const struct membership list = {response->members, response->n_members};
    size_t count;
    struct grpc_endpoint *endpoints = members_endpoints(&list, &count);
    code = defrag_all(session, endpoints, count);
    free(endpoints);
    return code;
}

const struct subcommand cmd_defrag = {&spec, .in_session = defrag};
