/* Sends a request of synod.v1.Limits to every member, without a quorum. An address counts for the
 * member that responds there, so a wrong advertised URL never changes another cluster's limits. */
#include "cli/limit/limit.h"

#include "cli/status/survey.h"

#include <stdlib.h>

#define OWN_ERROR "synod: "

static int by_name(const void *a, const void *b)
{
    return strverscmp(((const struct roster_member *)a)->name,
                      ((const struct roster_member *)b)->name);
}

/* The status document lists the members' own addresses, even if a proxy forwards it. */
static enum exit_code find_members(struct roster *roster)
{
    struct session *session = roster->session;
    Synod__HealthRequest request = SYNOD__HEALTH_REQUEST__INIT;
    enum exit_code code = session_try(session, &rpc_health, &request.base);
    if (session->rpc.status.code == GRPC_UNIMPLEMENTED)
        fputs("synod limit: the endpoint runs etcd or an older release of Synod\n", stderr);
    else if (code != EXIT_CODE_OK)
        session_print_error(session, &session->rpc.status);
    if (code != EXIT_CODE_OK)
        return code;
    const Synod__HealthResponse *response = session_response(session);
    json_t *document = json_loadb((const char *)response->json.data, response->json.len, 0, NULL);
    const json_t *members = json_object_get(document, "members");
    roster->cluster = strtoull(survey_text(document, "cluster"), NULL, 16);
    roster->count = min_u64(json_array_size(members), MEMBERS_MAX);
    for (size_t i = 0; i < roster->count; i++) {
        struct roster_member *member = &roster->members[i];
        const json_t *listed = json_array_get(members, i);
        member->id = strtoull(survey_text(listed, "id"), NULL, 16);
        snprintf(member->name, sizeof member->name, "%s", survey_text(listed, "name"));
        member->addressed =
            grpc_endpoint_parse(survey_text(listed, "client_url"), false, &member->endpoint,
                                member->error, sizeof member->error);
        snprintf(member->error, sizeof member->error, "it has not published a client URL yet");
    }
    json_decref(document);
    qsort(roster->members, roster->count, sizeof *roster->members, by_name);
    return EXIT_CODE_OK;
}

static void forget(struct roster_member *member)
{
    if (member->response != NULL)
        synod__v1__limits_response__free_unpacked(member->response, NULL);
    member->response = NULL;
}

/* Gives the target's response to the member that sent it, unless that member has one. */
static void take_response(struct roster *roster, struct target *target)
{
    Synod__V1__LimitsResponse *response = (void *)target->rpc.response;
    if (response == NULL || response->header == NULL ||
        response->header->cluster_id != roster->cluster)
        return;
    for (size_t i = 0; i < roster->count; i++) {
        struct roster_member *member = &roster->members[i];
        if (member->id == response->header->member_id && member->response == NULL) {
            member->response = response;
            member->endpoint = *target->endpoint;
            target->rpc.response = NULL;
        }
    }
}

static void explain(struct roster_member *member, const struct target *target)
{
    const struct grpc_status *status = &target->rpc.status;
    struct text error = text_of(member->error, sizeof member->error);
    if (status->code == GRPC_UNIMPLEMENTED)
        text_add(&error, "it runs an older release, which has no limits; upgrade it");
    else if (status->code == GRPC_OK)
        text_print(&error, "another server responds at %s; add the member's address to --endpoints",
                   target->endpoint->text);
    else
        text_add(&error, status->message);
}

/* Calls the first `listed` endpoints of the session, and the members' own. Returns the status of a
 * member that rejected the request or the user; otherwise its code is GRPC_OK. */
static struct grpc_status call_all(struct roster *roster, const struct rpc_method *method,
                                   const ProtobufCMessage *request, size_t listed)
{
    struct session *session = roster->session;
    struct grpc_endpoint *endpoints = allocated(calloc(MEMBERS_MAX + listed, sizeof *endpoints));
    struct roster_member *asked[MEMBERS_MAX];
    struct grpc_status rejection = {0};
    size_t count = 0;
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->members[i].addressed) {
            asked[count] = &roster->members[i];
            endpoints[count++] = roster->members[i].endpoint;
        }
    }
    memcpy(endpoints + count, session->endpoints, listed * sizeof *endpoints);
    struct target *targets =
        targets_call(session, method, request, session->timeout_ms, endpoints, count + listed);
    roster_release(roster); /* only now, because the request may borrow from a response */
    for (size_t i = 0; i < count + listed; i++) {
        const struct grpc_status *status = &targets[i].rpc.status;
        take_response(roster, &targets[i]);
        if (status->code == GRPC_INVALID_ARGUMENT || status->code == GRPC_PERMISSION_DENIED)
            rejection = *status;
        if (i >= count)
            continue;
        explain(asked[i], &targets[i]);
        asked[i]->in_doubt = method->how_to_check != NULL && status->sent && !status->answered;
    }
    targets_free(session, targets, count + listed);
    free(endpoints);
    return rejection;
}

enum exit_code roster_open(struct roster *roster, const struct rpc_method *method,
                           const ProtobufCMessage *request)
{
    struct session *session = roster->session;
    enum exit_code code = session_login_or_explain(session);
    if (code != EXIT_CODE_OK || (code = find_members(roster)) != EXIT_CODE_OK)
        return code;
    session_resolve(session);
    struct grpc_status rejection = call_all(roster, method, request, session->endpoints_count);
    if (rejection.code == GRPC_OK)
        return EXIT_CODE_OK;
    /* A missing login is INVALID_ARGUMENT too, with one of etcd's texts. */
    if (!bytes_begin(bytes_text(rejection.message), bytes_text(OWN_ERROR))) {
        print_safely(stderr, "synod limit: %s; log in with --user root:PASSWORD\n",
                     rejection.message);
        return EXIT_CODE_FAILED;
    }
    print_safely(stderr, "synod limit: %s\n", rejection.message + strlen(OWN_ERROR));
    return EXIT_CODE_USAGE;
}

void roster_change(struct roster *roster, const struct rpc_method *method,
                   const ProtobufCMessage *request)
{
    for (size_t i = 0; i < roster->count; i++)
        roster->members[i].addressed = roster->members[i].response != NULL;
    (void)call_all(roster, method, request, 0);
}

void roster_release(struct roster *roster)
{
    for (size_t i = 0; i < roster->count; i++)
        forget(&roster->members[i]);
}
