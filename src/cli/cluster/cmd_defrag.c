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

/* Prints the result at once, because the next member may take long. */
static void note(const struct session *session, struct target *ret_asked,
                 const struct grpc_endpoint *endpoint, const struct grpc_status *status)
{
    if (session->json) {
        struct json json = json_begin();
        json_text(&json, "endpoint", endpoint->text);
        json_bool(&json, "done", status->code == GRPC_OK);
        json_end(&json);
    } else {
        print_safely(stdout, "%s is %sdefragmented\n", endpoint->text,
                     status->code == GRPC_OK ? "" : "not ");
    }
    fflush(stdout);
    *ret_asked = (struct target){endpoint, .rpc.status = *status};
}

static enum exit_code conclude(const struct session *session, const struct target *asked,
                               size_t count)
{
    enum exit_code all = EXIT_CODE_UNREACHABLE;
    size_t judged = 0;
    for (size_t i = 0; i < count; i++) {
        const struct grpc_status *status = &asked[i].rpc.status;
        enum exit_code one = session_exit_code(status);
        if (target_is_spare(asked, count, i)) {
            print_safely(stderr, "synod defrag: warning: skipped an address of %s: %s\n",
                         asked[i].endpoint->name, status->message);
            continue;
        }
        if (one != EXIT_CODE_OK)
            session_print_error(session, status);
        all = judged++ == 0 || one == all ? one : EXIT_CODE_FAILED;
    }
    return all;
}

static enum exit_code defrag_all(struct session *session, struct roster *roster, bool cluster)
{
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    struct target *asked = allocated(calloc(session->endpoints_count + MEMBERS_MAX, sizeof *asked));
    size_t count = 0;
    if (cluster)
        roster_settle(roster);
    for (size_t i = 0; cluster && i < roster->count; i++) {
        const struct roster_member *member = &roster->members[i];
        roster_call(roster, (member_set)1 << i, &rpc_defragment, &request.base,
                    session->timeout_ms);
        if (member->contact != NULL)
            note(session, &asked[count++], &member->contact->endpoint, &member->rpc->status);
    }
    for (; !cluster && count < session->endpoints_count; count++) {
        struct target *target =
            targets_ask(session, &rpc_defragment, &session->endpoints[count], 1);
        note(session, &asked[count], target->endpoint, &target->rpc.status);
        targets_free(session, target, 1);
    }
    enum exit_code code = conclude(session, asked, count);
    free(asked);
    return code;
}

static enum exit_code defrag(struct session *session, const struct options *options)
{
    struct roster roster;
    enum exit_code code = session_roster(session, &roster);
    session_explain(session, &rpc_member_list, code);
    if (code == EXIT_CODE_OK)
        code = defrag_all(session, &roster, options_bool(options, "cluster"));
    roster_close(&roster);
    return code;
}

const struct subcommand cmd_defrag = {&spec, .in_session = defrag};
