/* Sends a request of synod.v1.Limits to every member, without a quorum. */
#include "cli/limit/limit.h"

const Synod__V1__LimitsResponse *limits_of(const struct roster_member *member)
{
    return (const void *)member->rpc->response;
}

const char *limits_error(const struct roster_member *member)
{
    return member->rpc->status.message;
}

static enum exit_code explain_rejection(const struct grpc_status *status)
{
    static const char own[] = "synod: ";
    if (grpc_status_needs_login(status) || status->error == ERROR_DENIED) {
        print_safely(stderr, "synod limit: %s; log in with --user root:PASSWORD\n",
                     status->message);
        return EXIT_CODE_FAILED;
    }
    if (status->code != GRPC_INVALID_ARGUMENT && status->code != GRPC_PERMISSION_DENIED)
        return EXIT_CODE_OK;
    bool prefixed = bytes_begin(bytes_text(status->message), bytes_text(own));
    print_safely(stderr, "synod limit: %s\n", status->message + (prefixed ? strlen(own) : 0));
    return status->code == GRPC_INVALID_ARGUMENT ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
}

enum exit_code limits_open(struct limits *limits, const struct rpc_method *method,
                           const ProtobufCMessage *request)
{
    struct session *session = limits->session;
    struct roster *roster = &limits->roster;
    enum exit_code code = session_login_or_explain(session);
    if (code != EXIT_CODE_OK)
        return code;
    code = session_roster(session, roster);
    roster_settle(roster);
    if (roster->document == NULL && code != EXIT_CODE_OK) {
        session_print_error(session, &session->rpc.status);
        return code;
    }
    if (roster->document == NULL) {
        fputs("synod limit: the endpoint runs etcd, not Synod\n", stderr);
        return EXIT_CODE_FAILED;
    }
    roster_call(roster, ROSTER_ALL, method, request, session->synod->timeout_ms);
    code = EXIT_CODE_OK;
    for (size_t i = 0; i < roster->count && code == EXIT_CODE_OK; i++)
        code = explain_rejection(&roster->members[i].rpc->status);
    return code;
}

void limits_change(struct limits *limits, const struct rpc_method *method,
                   const ProtobufCMessage *request)
{
    member_set responded = 0;
    for (size_t i = 0; i < limits->roster.count; i++)
        responded |= (member_set)(limits_of(&limits->roster.members[i]) != NULL) << i;
    roster_call(&limits->roster, responded, method, request, limits->session->synod->timeout_ms);
}
