/* Asks every member for its load over a connection of its own, so that a silent member delays no
 * other. The members are discovered from the status document, as in `synod status`. */
#include "cli/status/survey.h"
#include "cli/top/top.h"

#include <stdlib.h>

#define TIMEOUT_MS 2000 /* for each call, once the members are known */

static const struct rpc_method rpc_load = {"/synod.v1.Top/Load",
                                           &synod__v1__top_response__descriptor, NULL};

struct top_source {
    bool open;
    struct grpc_endpoint endpoint;
    struct grpc_connection connection;
    struct rpc health_rpc, load_rpc;
    bool health_due, load_due;    /* the call has begun, and its result is not collected yet */
    json_t *document;             /* its last status document; or NULL */
    Synod__V1__TopResponse *load; /* NULL: the last call failed, with `status` */
    struct grpc_status status;
};

bool top_is_refusal(const struct grpc_status *status)
{
    return status->code == GRPC_PERMISSION_DENIED || status->code == GRPC_UNAUTHENTICATED ||
           strstr(status->message, "user name is empty") != NULL ||
           strstr(status->message, "revision of auth store is old") != NULL;
}

static void source_ask(struct top_poll *poll, struct top_source *source)
{
    Synod__HealthRequest health = SYNOD__HEALTH_REQUEST__INIT;
    Synod__V1__TopRequest load = SYNOD__V1__TOP_REQUEST__INIT;
    uint64_t timeout_ms = poll->document != NULL ? TIMEOUT_MS : poll->session->timeout_ms;
    grpc_connection_hurry(&source->connection);
    if (!source->health_due)
        (void)rpc_start(&source->health_rpc, &source->connection, &rpc_health, &health.base,
                        timeout_ms);
    if (!source->load_due)
        (void)rpc_start(&source->load_rpc, &source->connection, &rpc_load, &load.base, timeout_ms);
    source->health_due = source->load_due = true;
}

static void source_open(struct top_poll *poll, struct top_source *source,
                        const struct grpc_endpoint *endpoint)
{
    *source = (struct top_source){.open = true, .endpoint = *endpoint};
    source->connection.endpoints = &source->endpoint;
    source->connection.endpoints_count = 1;
    rpc_init(&source->health_rpc);
    rpc_init(&source->load_rpc);
    grpc_connection_open(&source->connection, poll->session->client.grpc);
    source_ask(poll, source);
}

static void source_close(struct top_source *source)
{
    if (!source->open)
        return;
    rpc_release(&source->health_rpc);
    rpc_release(&source->load_rpc);
    grpc_connection_close(&source->connection);
    json_decref(source->document);
    protobuf_c_message_free_unpacked((ProtobufCMessage *)source->load, NULL);
    *source = (struct top_source){0};
}

static void source_collect(struct top_source *source)
{
    if (source->health_due && source->health_rpc.done) {
        const Synod__HealthResponse *health = (const void *)source->health_rpc.response;
        source->health_due = false;
        json_decref(source->document);
        source->document =
            health != NULL ? json_loadb((const char *)health->json.data, health->json.len, 0, NULL)
                           : NULL;
    }
    if (source->load_due && source->load_rpc.done) {
        source->load_due = false;
        protobuf_c_message_free_unpacked((ProtobufCMessage *)source->load, NULL);
        source->load = (Synod__V1__TopResponse *)source->load_rpc.response;
        source->load_rpc.response = NULL;
        source->status = source->load_rpc.status;
    }
}

void top_poll_open(struct top_poll *poll, struct session *session)
{
    session_resolve(session);
    *poll = (struct top_poll){session, .sources_count = session->endpoints_count + MEMBERS_MAX};
    poll->sources = allocated(calloc(poll->sources_count, sizeof *poll->sources));
    for (size_t i = 0; i < session->endpoints_count; i++)
        source_open(poll, &poll->sources[i], &session->endpoints[i]);
}

void top_poll_close(struct top_poll *poll)
{
    for (size_t i = 0; i < poll->sources_count; i++)
        source_close(&poll->sources[i]);
    if (poll->renewal != NULL)
        synod_end(poll->renewal);
    json_decref(poll->document);
    free(poll->sources);
}

void top_poll_ask(struct top_poll *poll)
{
    for (size_t i = 0; i < poll->sources_count; i++)
        if (poll->sources[i].open)
            source_ask(poll, &poll->sources[i]);
    if (poll->renewal != NULL && synod_wait(poll->renewal, 0)->status != SYNOD_PENDING) {
        synod_end(poll->renewal);
        poll->renewal = NULL;
    }
}

static json_int_t era_of(const json_t *document)
{
    return json_integer_value(json_object_get(document, "era"));
}

static uint64_t id_of(const json_t *object, const char *key)
{
    return strtoull(survey_text(object, key), NULL, 16);
}

/* The first answer decides the cluster, and the newest configuration its members. */
static void take_document(struct top_poll *poll, json_t *document)
{
    if (!json_is_array(json_object_get(document, "members")) || document == poll->document)
        return;
    if (poll->document == NULL || (id_of(document, "cluster") == id_of(poll->document, "cluster") &&
                                   era_of(document) >= era_of(poll->document))) {
        json_decref(poll->document);
        poll->document = json_incref(document);
    }
}

static bool is_member(const struct top_poll *poll, const struct top_source *source, uint64_t id)
{
    const Etcdserverpb__ResponseHeader *header = source->load != NULL ? source->load->header : NULL;
    uint64_t cluster = header != NULL ? header->cluster_id : id_of(source->document, "cluster");
    uint64_t member = header != NULL ? header->member_id : id_of(source->document, "member");
    return cluster == id_of(poll->document, "cluster") && member == id;
}

/* A given endpoint comes first, because the advertised URL may be unreachable from here. `own` is
 * the member's slot, which is opened if it is needed. NULL: the member has no usable URL. */
static struct top_source *source_of(struct top_poll *poll, const json_t *member,
                                    struct top_source *own)
{
    struct grpc_endpoint endpoint;
    char error[400];
    for (size_t i = 0; i < poll->session->endpoints_count; i++) {
        /* A proxy forwards a member's status, but not its load. */
        if (poll->sources[i].status.code != GRPC_UNIMPLEMENTED &&
            is_member(poll, &poll->sources[i], id_of(member, "id"))) {
            source_close(own);
            return &poll->sources[i];
        }
    }
    if (!grpc_endpoint_parse(survey_text(member, "client_url"), false, &endpoint, error,
                             sizeof error)) {
        source_close(own);
        return NULL;
    }
    if (own->open && !net_address_equal(&own->endpoint.url, &endpoint.url))
        source_close(own);
    if (!own->open)
        source_open(poll, own, &endpoint);
    return own;
}

static void add_member(struct top_poll *poll, const char *name, const struct top_source *source,
                       bool identified)
{
    struct top_member *member = &poll->members[poll->members_count++];
    *member = (struct top_member){name, .load = identified ? source->load : NULL};
    if (member->load != NULL)
        poll->answers++;
    else if (source == NULL)
        member->problem = "it advertises no client URL";
    else if (source->load != NULL)
        member->problem = "another member answers at its client URL";
    else if (source->status.code == GRPC_UNIMPLEMENTED)
        member->problem = "it runs an older version of Synod, or etcd";
    else if (source->status.code == GRPC_OK || source->status.code == GRPC_DEADLINE_EXCEEDED)
        member->problem = "it does not answer";
    else
        member->problem = source->status.message;
    if (source != NULL && top_is_refusal(&source->status))
        poll->refusal = &source->status;
}

bool top_poll_collect(struct top_poll *poll)
{
    Synod__V1__TopRequest request = SYNOD__V1__TOP_REQUEST__INIT;
    size_t given = poll->session->endpoints_count;
    bool complete = true;
    for (size_t i = 0; i < poll->sources_count; i++) {
        source_collect(&poll->sources[i]);
        take_document(poll, poll->sources[i].document);
    }
    poll->members_count = poll->answers = 0;
    poll->refusal = NULL;
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const json_t *member = json_array_get(json_object_get(poll->document, "members"), i);
        struct top_source *source = &poll->sources[given + i];
        if (member != NULL) {
            source = source_of(poll, member, source);
            add_member(poll, survey_text(member, "name"), source,
                       source != NULL && is_member(poll, source, id_of(member, "id")));
            complete &= source == NULL || !source->load_due;
            continue;
        }
        source_close(source);
        if (poll->document == NULL && i < given) {
            add_member(poll, poll->sources[i].endpoint.text, &poll->sources[i], true);
            complete &= !poll->sources[i].load_due && !poll->sources[i].health_due;
        }
    }
    if (poll->renewal == NULL && poll->refusal != NULL && poll->session->login.name[0] != '\0')
        poll->renewal = session_start(poll->session, &rpc_load, &request.base, 0);
    return complete;
}
