/* The service synod.Cluster: the health status, the request for a bootstrap, reading and
 * changing the consensus algorithm, and finishing an upgrade. */
#include "front/pages/pages.h"
#include "front/synod/applied.h"
#include "front/synod/internal.h"
#include "monitor/monitor.h"

static void call_cluster_health(struct call *call, const void *message)
{
    const Synod__HealthRequest *request = message;
    Synod__HealthResponse reply = SYNOD__HEALTH_RESPONSE__INIT;
    struct buffer document;
    buffer_init(&document, call->front->mem, WHOLE_RESPONSE_MAX);
    http_status_write(
        call->front, bytes_of(request->query, strnlen(request->query, HTTP_HEADER_MAX)), &document);
    reply.json = (ProtobufCBinaryData){document.size, document.data};
    call->meter.operation = NULL; /* `synod top` polls this, and must not show itself as load */
    call_reply(call, &reply.base);
    buffer_release(&document);
}

static void state_reply(struct call *call)
{
    static const Synod__StateResponse__State states[] = {
        [REPLICA_AWAITS_REQUEST] = SYNOD__STATE_RESPONSE__STATE__AWAITS_BOOTSTRAP,
        [REPLICA_BOOTSTRAPS] = SYNOD__STATE_RESPONSE__STATE__BOOTSTRAP_REQUESTED,
        [REPLICA_AWAITS_ADD] = SYNOD__STATE_RESPONSE__STATE__AWAITS_ADD,
        [REPLICA_MEMBER] = SYNOD__STATE_RESPONSE__STATE__MEMBER,
        [REPLICA_REMOVED] = SYNOD__STATE_RESPONSE__STATE__REMOVED};
    static const Synod__StateResponse__Cause causes[] = {
        [CAUSE_OTHER] = SYNOD__STATE_RESPONSE__CAUSE__OTHER,
        [CAUSE_NOT_ASKED] = SYNOD__STATE_RESPONSE__CAUSE__NOT_ASKED,
        [CAUSE_PEERS_NOT_ASKED] = SYNOD__STATE_RESPONSE__CAUSE__PEERS_NOT_ASKED,
        [CAUSE_OTHER_SETTINGS] = SYNOD__STATE_RESPONSE__CAUSE__OTHER_SETTINGS,
        [CAUSE_NOT_ADDED] = SYNOD__STATE_RESPONSE__CAUSE__NOT_ADDED,
        [CAUSE_RESTORED] = SYNOD__STATE_RESPONSE__CAUSE__RESTORED,
        [CAUSE_MAY_REJOIN] = SYNOD__STATE_RESPONSE__CAUSE__MAY_REJOIN};
    struct replica *replica = call->front->replica;
    struct arena *arena = &call->front->arena;
    struct replica_wait wait;
    char *urls[MEMBERS_MAX];
    Synod__StateResponse reply = SYNOD__STATE_RESPONSE__INIT;
    replica_wait(replica, &wait);
    monitor_adapt_wait(call->front->config.monitor, &wait);
    if (call->front->config.monitor != NULL)
        reply.stamp = arena_string(arena, bytes_text(monitor_stamp(call->front->config.monitor)));
    reply.client_certificate_expires_s = net_tls_leaf_expires(call->front->config.tls);
    reply.peer_certificate_expires_s = net_tls_leaf_expires(call->front->config.members_tls);
    reply.state = states[wait.state];
    reply.cluster_id = wait.cluster;
    reply.member_id = wait.state == REPLICA_AWAITS_ADD ? 0 : replica_header(replica).member;
    reply.detail = wait.detail;
    reply.cause = causes[wait.cause];
    reply.initial_peer_urls = urls;
    if (wait.state == REPLICA_AWAITS_REQUEST || wait.state == REPLICA_BOOTSTRAPS) {
        uint32_t count;
        const struct command_member *members = replica_members(replica, arena, &count);
        for (uint32_t i = 0; i < count; i++)
            urls[reply.n_initial_peer_urls++] = arena_string(arena, members[i].peer_urls[0]);
    }
    call_reply(call, &reply.base);
}

static void call_member_state(struct call *call, const void *message)
{
    (void)message;
    call->meter.operation = NULL; /* `synod top` asks this too */
    state_reply(call);
}

static void request_bootstrap(struct call *call)
{
    replica_request_bootstrap(call->front->replica);
    state_reply(call);
}

static void on_password_compared(struct call *call, const char *hash)
{
    if (hash == NULL)
        call_refuse(call, REFUSAL_PASSWORD_WRONG);
    else
        request_bootstrap(call);
}

/* In any other state the hash may be out of date, and the call changes nothing. */
static void call_bootstrap(struct call *call, const void *message)
{
    const Synod__BootstrapRequest *request = message;
    struct replica_wait wait;
    replica_wait(call->front->replica, &wait);
    if (wait.state != REPLICA_AWAITS_REQUEST)
        state_reply(call);
    else if (call->front->config.root_hash == NULL)
        request_bootstrap(call);
    else if (!password_compare_root(call, bytes_text(request->password), on_password_compared))
        call_fail(call, failure_too_many_requests);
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
    reply.cluster_version = machine_era(front_machine(call->front))->cluster_version;
    char *voters[MEMBERS_MAX];
    for (uint32_t i = 0; i < agreement.voters; i++)
        voters[i] = agreement.names[i];
    reply.voters = voters;
    reply.n_voters = agreement.voters;
    call_reply(call, &reply.base);
}

static void call_agreement(struct call *call, const void *message)
{
    (void)message;
    call_when_fresh(call, agreement_reply);
}

/* The change is in the log. A linearizable read shows that the new algorithm works. */
static void on_changed(struct call *call, const struct result *result)
{
    (void)result;
    call_when_fresh(call, agreement_reply);
}

static void submit(struct call *call, const struct replica_change *change)
{
    char buffer[1024];
    struct text why = text_of(buffer, sizeof buffer);
    text_add(&why, "synod: ");
    if (!call_require_timely(call))
        return;
    if (!replica_change(call->front->replica, call_when_applied(call, on_changed), change, &why))
        call_fail_text(call, GRPC_INVALID_ARGUMENT, buffer);
}

static void audit_change(struct call *call, const struct replica_change *change)
{
    char buffer[1024];
    struct text fields = text_of(buffer, sizeof buffer);
    text_add(&fields, ",\"engine\":");
    text_json(&fields, bytes_text(change->engine));
    text_add(&fields, ",\"quorums\":");
    text_json(&fields, bytes_text(change->quorums));
    if (change->acks != ACKS_UNCHANGED)
        text_add(&fields,
                 change->acks == ACKS_DIRECT ? ",\"acks\":\"direct\"" : ",\"acks\":\"leader\"");
    if (change->member != 0)
        text_print(&fields, ",\"member\":\"%" PRIx64 "\",\"rank\":%u", change->member,
                   change->rank);
    audit_fields(call, &fields);
}

static void call_change(struct call *call, const void *message)
{
    const Synod__ChangeRequest *request = message;
    struct replica_change change = {.era = request->era,
                                    .engine = request->engine,
                                    .quorums = request->quorums,
                                    .member = request->member,
                                    .rank = (uint8_t)request->rank};
    if (strcmp(request->acks, "direct") == 0)
        change.acks = ACKS_DIRECT;
    else if (strcmp(request->acks, "leader") == 0)
        change.acks = ACKS_LEADER;
    if (!call_require(call, request->rank <= UINT8_MAX, "synod: the highest rank is 255") ||
        !call_require(call, change.acks != ACKS_UNCHANGED || request->acks[0] == '\0',
                      "synod: acks must be leader or direct"))
        return;
    audit_change(call, &change);
    submit(call, &change);
}

static void call_finish_upgrade(struct call *call, const void *message)
{
    (void)message;
    if (machine_era(front_machine(call->front))->cluster_version == CLUSTER_VERSION_LATEST) {
        agreement_reply(call);
        return;
    }
    char buffer[32];
    struct text fields = text_of(buffer, sizeof buffer);
    text_print(&fields, ",\"cluster-version\":%d", CLUSTER_VERSION_LATEST);
    audit_fields(call, &fields);
    submit(call, &(struct replica_change){.engine = "", .quorums = "", .finishes_upgrade = true});
}

const struct method agreement_methods[] = {
    {"Health", NULL, ACCESS_ANYBODY, .anytime = true, .request = call_cluster_health},
    {"State", NULL, ACCESS_ANYBODY, .anytime = true, .request = call_member_state},
    {"Bootstrap", NULL, ACCESS_ANYBODY, .anytime = true, .request = call_bootstrap},
    {"Applied", NULL, ACCESS_ROOT, .diagnostic = true, .request = call_applied},
    {"Agreement", NULL, ACCESS_USER, .request = call_agreement},
    {"Change", NULL, ACCESS_ROOT, .fresh = true, .request = call_change},
    {"FinishUpgrade", NULL, ACCESS_ROOT, .fresh = true, .request = call_finish_upgrade},
    {"MemberAdd", NULL, ACCESS_ROOT, .fresh = true, .request = call_member_add},
    {"MemberRemove", NULL, ACCESS_ROOT, .fresh = true, .request = call_member_remove},
    {"MemberPromote", NULL, ACCESS_ROOT, .fresh = true, .request = call_member_promote},
    {0},
};
