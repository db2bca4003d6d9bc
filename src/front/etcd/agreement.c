/* The service synod.Cluster: how the cluster is, how it agrees, and changing that. */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <synod.pb-c.h>

void call_cluster_health(struct call *call, struct bytes message)
{
    const Synod__HealthRequest *request =
        call_decode(call, &synod__health_request__descriptor, message);
    Synod__HealthResponse reply = SYNOD__HEALTH_RESPONSE__INIT;
    struct buffer document;
    if (request == NULL)
        return;
    http_status_write(call->front->http,
                      bytes_of(request->query, strnlen(request->query, HTTP_HEAD_MAX)), &document);
    reply.json = (ProtobufCBinaryData){document.size, document.data};
    call_reply(call, &reply.base);
    buffer_release(&document);
}

static void agreement_reply(struct call *call)
{
    struct replica_agreement agreement;
    replica_agreement(call->front->replica, &agreement);
    Synod__AgreementResponse reply = SYNOD__AGREEMENT_RESPONSE__INIT;
    reply.era = agreement.era;
    reply.slot = agreement.slot;
    reply.engine = (char *)(uintptr_t)agreement.engine;
    reply.quorums = agreement.quorums;
    reply.direct_acks = agreement.direct_acks;
    char *voters[MEMBERS_MAX];
    for (uint32_t i = 0; i < agreement.voters; i++)
        voters[i] = agreement.names[i];
    reply.voters = voters;
    reply.n_voters = agreement.voters;
    call_reply(call, &reply.base);
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL)
        agreement_reply(call);
}

void call_agreement(struct call *call, struct bytes message)
{
    if (call_decode(call, &synod__agreement_request__descriptor, message) != NULL)
        call_read(call, on_fresh);
}

/* It is in the log. A read shows that the new engine works. */
static void read_after(struct request *request, enum status status, const struct result *result,
                       request_done_fn done)
{
    struct call *call = container_of(request, struct call, request);
    if (status != STATUS_OK)
        call_fail(call, failure_of_status(status));
    else if (result->refusal != REFUSAL_NONE)
        call_fail(call, failure_of_refusal(result->refusal));
    else
        call_read(call, done);
}

static void on_changed(struct request *request, enum status status, const struct result *result)
{
    read_after(request, status, result, on_fresh);
}

static void submit(struct call *call, const struct replica_change *change, request_done_fn done)
{
    char room[1024];
    struct text why = text_of(room, sizeof room);
    text_add(&why, "synod: ");
    call_ask(call, done);
    if (!replica_change(call->front->replica, &call->request, change, &why))
        call_fail_text(call, GRPC_INVALID_ARGUMENT, room);
}

/* The first era may only have raised the cluster's level. */
static void on_fresh_direct(struct request *request, enum status status,
                            const struct result *result)
{
    static const struct replica_change direct = {.engine = "", .quorums = "", .acks = ACKS_DIRECT};
    struct call *call = call_done(request, status);
    (void)result;
    if (call == NULL)
        return;
    if (machine_era(replica_machine(call->front->replica))->direct_acks)
        agreement_reply(call);
    else
        submit(call, &direct, on_changed);
}

static void on_changed_direct(struct request *request, enum status status,
                              const struct result *result)
{
    read_after(request, status, result, on_fresh_direct);
}

static void audit_change(struct call *call, const struct replica_change *change)
{
    char room[1024];
    struct text fields = text_of(room, sizeof room);
    text_add(&fields, ",\"engine\":");
    text_json(&fields, bytes_text(change->engine));
    text_add(&fields, ",\"quorums\":");
    text_json(&fields, bytes_text(change->quorums));
    if (change->acks != ACKS_UNCHANGED)
        text_add(&fields,
                 change->acks == ACKS_DIRECT ? ",\"acks\":\"direct\"" : ",\"acks\":\"leader\"");
    if (change->member != 0) {
        text_add(&fields, ",\"member\":\"");
        text_hex(&fields, change->member);
        text_add(&fields, "\",\"rank\":");
        text_u64(&fields, change->rank);
    }
    audit_fields(call, &fields);
}

void call_change(struct call *call, struct bytes message)
{
    const Synod__ChangeRequest *request =
        call_decode(call, &synod__change_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->rank > UINT8_MAX) {
        call_fail_text(call, GRPC_INVALID_ARGUMENT, "synod: the highest rank is 255");
        return;
    }
    struct replica_change change = {.era = request->era,
                                    .engine = request->engine,
                                    .quorums = request->quorums,
                                    .member = request->member,
                                    .rank = (uint8_t)request->rank};
    if (strcmp(request->acks, "direct") == 0) {
        change.acks = ACKS_DIRECT;
    } else if (strcmp(request->acks, "leader") == 0) {
        change.acks = ACKS_LEADER;
    } else if (request->acks[0] != '\0') {
        call_fail_text(call, GRPC_INVALID_ARGUMENT, "synod: acks is either leader or direct");
        return;
    }
    audit_change(call, &change);
    submit(call, &change, change.acks == ACKS_DIRECT ? on_changed_direct : on_changed);
}
