/* Asks every member for its load, so that a silent member delays no other. */
#include "cli/top/top.h"

#include <stdlib.h>

#define TIMEOUT_MS 2000

static const struct rpc_method rpc_load = {"/synod.v1.Top/Load",
                                           &synod__v1__top_response__descriptor, NULL};

struct top_source {
    bool asked;             /* in this round */
    bool due;               /* the call has begun, and its result is not collected yet */
    ProtobufCMessage *load; /* NULL: the last call failed, with `status` */
    struct grpc_status status;
};

static bool is_refusal(const struct grpc_status *status)
{
    return status->code == GRPC_PERMISSION_DENIED || grpc_status_needs_login(status);
}

void top_poll_open(struct top_poll *poll, struct session *session)
{
    *poll = (struct top_poll){.session = session};
    session_roster_open(session, &poll->roster); /* reading the member list would count as load */
    poll->sources = allocated(calloc(poll->roster.contacts_count, sizeof *poll->sources));
}

void top_poll_close(struct top_poll *poll)
{
    for (size_t i = 0; i < poll->roster.contacts_count; i++)
        protobuf_c_message_free_unpacked(poll->sources[i].load, NULL);
    synod_end(poll->renewal);
    roster_close(&poll->roster);
    free(poll->sources);
}

void top_poll_ask(struct top_poll *poll)
{
    roster_refresh(&poll->roster);
    for (size_t i = 0; i < poll->roster.contacts_count; i++)
        poll->sources[i].asked = false;
    if (poll->renewal != NULL && synod_wait(poll->renewal, 0)->status != SYNOD_PENDING) {
        synod_end(poll->renewal);
        poll->renewal = NULL;
    }
    (void)top_poll_collect(poll);
}

static const struct top_source *poll_contact(struct top_poll *poll, struct contact *contact)
{
    Synod__V1__TopRequest request = SYNOD__V1__TOP_REQUEST__INIT;
    struct top_source *source = &poll->sources[contact - poll->roster.contacts];
    if (source->due && !grpc_call_active(&contact->rpc.call)) {
        protobuf_c_message_free_unpacked(source->load, NULL);
        *source = (struct top_source){source->asked, .load = contact->rpc.response,
                                      .status = contact->rpc.status};
        contact->rpc.response = NULL;
    }
    if (!source->asked && !source->due)
        source->asked = source->due =
            rpc_start(&contact->rpc, &contact->connection, &rpc_load, &request.base, TIMEOUT_MS);
    return source;
}

static void add_member(struct top_poll *poll, const char *name, const ProtobufCMessage *load,
                       const struct grpc_status *status)
{
    bool silent = status->code == GRPC_OK || status->code == GRPC_DEADLINE_EXCEEDED;
    poll->members[poll->members_count++] =
        (struct top_member){name, (const void *)load,
                            status->code == GRPC_UNIMPLEMENTED ? "it is a proxy, or runs etcd"
                            : silent                           ? "it does not answer"
                                                               : status->message};
    poll->answers += load != NULL;
    poll->refusal = is_refusal(status) ? status : poll->refusal;
}

bool top_poll_collect(struct top_poll *poll)
{
    Synod__V1__TopRequest request = SYNOD__V1__TOP_REQUEST__INIT;
    const struct roster *roster = &poll->roster;
    bool settled = roster_step(&poll->roster);
    bool complete = settled || roster->count > 0;
    poll->members_count = poll->answers = 0;
    poll->refusal = NULL;
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_member *member = &roster->members[i];
        const struct top_source *source =
            member->reached ? poll_contact(poll, member->contact) : NULL;
        if (source != NULL)
            add_member(poll, member->name, source->load, &source->status);
        else
            add_member(poll, member->name, NULL, &member->rpc->status);
        complete &= source != NULL ? !source->due : settled;
    }
    for (size_t i = 0; roster->count == 0 && i < min_u64(roster->listed_count, MEMBERS_MAX); i++)
        add_member(poll, roster->contacts[i].endpoint.text, NULL,
                   &roster->contacts[i].health.status);
    if (poll->renewal == NULL && poll->refusal != NULL && poll->session->login.name[0] != '\0')
        poll->renewal = session_start(poll->session, &rpc_load, &request.base, 0);
    return complete;
}
