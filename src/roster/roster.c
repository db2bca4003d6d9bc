/* Identifies the server at each address, and finds an address for each member (roster.h). */
#include "roster/roster.h"

#include "terminal/print.h"

#include <stdlib.h>

#define LISTED_FIRST_MS                                                                            \
    500 /* no advertised URL is dialled while a listed endpoint has this time                      \
         */
#define BRIEF_TIMEOUT_MS 2000
#define ROUND_TRIPS_AN_ANSWER 6 /* TCP, TLS, HTTP/2 and a call, with two to spare */

const struct rpc_method rpc_health = {"/synod.Cluster/Health", &synod__health_response__descriptor,
                                      NULL};
const struct rpc_method rpc_member_state = {"/synod.Cluster/State",
                                            &synod__state_response__descriptor, NULL};
const struct rpc_method rpc_member_list = {"/etcdserverpb.Cluster/MemberList",
                                           &etcdserverpb__member_list_response__descriptor, NULL};
const struct rpc_method rpc_status = {"/etcdserverpb.Maintenance/Status",
                                      &etcdserverpb__status_response__descriptor, NULL};
static const struct rpc_method rpc_watch = {"/etcdserverpb.Watch/Watch",
                                            &etcdserverpb__watch_response__descriptor, NULL};

/* --- Identifying ------------------------------------------------------------------------------ */

/* A member may be as far away as a listed endpoint and the longest link between members. */
static uint64_t farthest_ms(const struct roster *roster)
{
    const json_t *pairs = json_object_get(roster->document, "round_trips");
    uint64_t listed_ms = 0;
    uint64_t link_us = 0;
    for (size_t i = 0; i < roster->listed_count; i++)
        listed_ms = max_u64(listed_ms, roster->contacts[i].connection.distance_ms);
    for (size_t i = 0; i < json_array_size(pairs); i++)
        link_us =
            max_u64(link_us, (uint64_t)field_number(json_array_get(pairs, i), "round_trip_us"));
    return listed_ms + link_us / 1000;
}

/* Once one member has answered, it reports on the others, so they get less time. */
static uint64_t timeout_of(const struct roster *roster)
{
    if (roster->document == NULL)
        return roster->timeout_ms;
    uint64_t distant_ms = min_u64(ROUND_TRIPS_AN_ANSWER * farthest_ms(roster), roster->timeout_ms);
    return max_u64(max_u64(BRIEF_TIMEOUT_MS, roster->timeout_ms * 2 / 5), distant_ms);
}

static void ask(struct contact *contact, const struct rpc_method *method)
{
    static char *no_token;
    Synod__HealthRequest request = SYNOD__HEALTH_REQUEST__INIT; /* empty, it fits every method */
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest watch = ETCDSERVERPB__WATCH_REQUEST__INIT;
    watch.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    watch.create_request = &create;
    if (method == &rpc_health && contact->roster->query != NULL)
        request.query = contact->roster->query;
    contact->pending = method == &rpc_health ? &contact->health : &contact->probe;
    contact->connection.token = contact->listed && method == &rpc_status ? NULL : &no_token;
    (void)rpc_start(contact->pending, &contact->connection, method,
                    method == &rpc_watch ? &watch.base : &request.base,
                    timeout_of(contact->roster));
    contact->connection.token = NULL;
}

/* A proxy forwards Health, so only State reveals it. etcd has neither, and from 3.6 on its Status
 * needs a login. Then the header comes from a watch, which it refuses in a response. */
static void take_answer(struct contact *contact)
{
    struct rpc *rpc = contact->pending;
    const struct rpc_method *next = NULL;
    const Etcdserverpb__ResponseHeader *header = NULL;
    if (rpc->method == &rpc_member_state) {
        contact->proxy = rpc->status.error == ERROR_PROXY_REFUSES;
        contact->health.status = rpc->status;
        next = rpc->status.answered ? &rpc_health : NULL;
    } else if (rpc->method == &rpc_health) {
        next = rpc->status.code == GRPC_UNIMPLEMENTED ? &rpc_status : NULL;
    } else if (rpc->response == NULL) {
        next = rpc->method == &rpc_status && rpc->status.answered ? &rpc_watch : NULL;
    } else if (rpc->method == &rpc_status) {
        header = ((const Etcdserverpb__StatusResponse *)rpc->response)->header;
    } else {
        header = ((const Etcdserverpb__WatchResponse *)rpc->response)->header;
    }
    if (next != NULL) {
        ask(contact, next);
        return;
    }
    grpc_call_cancel(&rpc->call);
    contact->pending = NULL;
    json_decref(contact->document);
    contact->document = status_parse(rpc == &contact->health ? rpc->response : NULL);
    if (header == NULL && contact->document == NULL)
        return; /* a slow server on the same connection is still the same one */
    contact->cluster = header != NULL ? header->cluster_id : field_id(contact->document, "cluster");
    contact->member = header != NULL ? header->member_id : field_id(contact->document, "member");
    contact->verified = contact->cluster != 0 && contact->epoch == contact->connection.epoch;
}

void contact_identify(struct contact *contact)
{
    if (contact->pending != NULL)
        return;
    contact->epoch = contact->connection.epoch;
    rpc_forget(&contact->health);
    ask(contact, contact->verified ? &rpc_health : &rpc_member_state);
}

static void on_connection(struct grpc_connection *connection)
{
    struct contact *contact = connection->owner;
    contact->verified = false;
    if (connection->state == GRPC_READY)
        contact_identify(contact);
}

static void contact_open(struct contact *contact, struct roster *roster,
                         const struct grpc_endpoint *endpoint)
{
    *contact = (struct contact){roster, *endpoint,
                                .listed = contact < roster->contacts + roster->listed_count};
    contact->connection = (struct grpc_connection){&contact->endpoint, .endpoints_count = 1,
                                                   .owner = contact, .on_state = on_connection,
                                                   .dial_timeout_ms = timeout_of(roster) / 2};
    rpc_init(&contact->health);
    rpc_init(&contact->probe);
    rpc_init(&contact->rpc);
    grpc_connection_open(&contact->connection, roster->grpc);
    contact_identify(contact);
}

static void contact_close(struct contact *contact)
{
    if (contact->roster == NULL)
        return;
    rpc_release(&contact->health);
    rpc_release(&contact->probe);
    rpc_release(&contact->rpc);
    grpc_connection_close(&contact->connection);
    json_decref(contact->document);
    *contact = (struct contact){0};
}

/* --- Finding each member ---------------------------------------------------------------------- */

bool contact_leaves_tls(const struct contact *contact)
{
    const struct roster *roster = contact->roster;
    return roster->confidential && roster->tls && !contact->listed && !contact->endpoint.url.tls;
}

static bool leads_to(const struct contact *contact, uint64_t id)
{
    return contact->verified && contact->cluster == contact->roster->cluster &&
           contact->member == id && !contact->proxy && !contact_leaves_tls(contact);
}

static void try_url(struct roster *roster, struct roster_member *member, const char *url, bool dial)
{
    struct grpc_endpoint endpoint;
    struct contact *found = NULL;
    struct contact *unused = NULL;
    char error[8];
    if (url[0] == '\0' || !grpc_endpoint_parse(url, roster->tls, &endpoint, error, sizeof error))
        return;
    for (size_t i = roster->contacts_count; i-- > 0;) {
        if (roster->contacts[i].roster == NULL)
            unused = &roster->contacts[i];
        else if (net_address_equal(&roster->contacts[i].endpoint.url, &endpoint.url))
            found = &roster->contacts[i];
    }
    if (dial && found == NULL && unused != NULL)
        contact_open(found = unused, roster, &endpoint);
    if (found == NULL)
        return;
    found->advertised |= dial || found->listed;
    if (member->contact == NULL ||
        (!leads_to(member->contact, member->id) &&
         (leads_to(found, member->id) || contact_leaves_tls(member->contact))))
        member->contact = found;
}

static void explain(struct roster_member *member)
{
    const struct contact *contact = member->contact;
    struct grpc_status *status = &member->missed.status;
    struct text text = text_of(status->message, sizeof status->message);
    status->code = GRPC_UNAVAILABLE;
    if (contact == NULL)
        text_add(&text, "it has not published a client URL yet");
    else if (contact_leaves_tls(contact))
        text_print(&text,
                   "it advertises %s without TLS, which must not get credentials; add the member's "
                   "https address to --endpoints",
                   contact->endpoint.text);
    else if (contact->connection.state != GRPC_READY && contact->connection.error[0] != '\0')
        text_add(&text, contact->connection.error);
    else if (contact->verified)
        text_print(&text, "another server responds at %s; add the member's address to --endpoints",
                   contact->endpoint.text);
    else
        text_add(&text, "it does not answer");
}

/* A listed endpoint with the member's ID but another URL may be another store, so the advertised
 * one is asked too. */
static void find_member(struct roster *roster, struct roster_member *member, bool dial)
{
    const char *url = status_client_url(roster->document, member->id);
    for (size_t i = roster->listed_count; i-- > 0;)
        member->contact =
            leads_to(&roster->contacts[i], member->id) ? &roster->contacts[i] : member->contact;
    if (member->contact != NULL) {
        const char *own = status_client_url(member->contact->document, member->id);
        dial = own[0] != '\0' && strcmp(own, url) != 0;
    }
    try_url(roster, member, url, dial);
    for (size_t i = 0; roster->list != NULL && i < roster->list->n_members; i++) {
        const Etcdserverpb__Member *listed = roster->list->members[i];
        for (size_t k = 0; listed->id == member->id && k < listed->n_clienturls; k++)
            try_url(roster, member, listed->clienturls[k], dial);
    }
    member->reached = member->contact != NULL && leads_to(member->contact, member->id);
    member->rpc = member->reached ? &member->contact->rpc : &member->missed;
    if (!member->reached)
        explain(member);
}

static int by_name(const void *a, const void *b)
{
    return strverscmp(((const struct roster_member *)a)->name,
                      ((const struct roster_member *)b)->name);
}

/* The status has the members' own URLs, even if a proxy forwards it. */
static void list_members(struct roster *roster)
{
    json_t *best = NULL;
    for (size_t i = roster->listed_count; i-- > 0 && roster->list == NULL;)
        roster->cluster =
            roster->contacts[i].cluster != 0 ? roster->contacts[i].cluster : roster->cluster;
    for (size_t i = 0; i < roster->contacts_count; i++) {
        const struct contact *contact = &roster->contacts[i];
        if (contact->cluster == roster->cluster && status_is_as_informed(contact->document, best))
            best = contact->document;
    }
    if (best != NULL || field_id(roster->document, "cluster") != roster->cluster) {
        json_incref(best);
        json_decref(roster->document);
        roster->document = best;
    }
    bool from_list = status_member_at(roster->document, 0) == NULL && roster->list != NULL;
    size_t count = from_list ? roster->list->n_members
                             : json_array_size(json_object_get(roster->document, "members"));
    roster->count = min_u64(count, MEMBERS_MAX);
    for (size_t i = 0; i < roster->count; i++) {
        const json_t *entry = status_member_at(roster->document, i);
        struct roster_member *member = &roster->members[i];
        *member = (struct roster_member){.id = from_list ? roster->list->members[i]->id
                                                         : field_id(entry, "id")};
        snprintf(member->name, sizeof member->name, "%s",
                 from_list ? roster->list->members[i]->name : field_text(entry, "name"));
    }
    qsort(roster->members, roster->count, sizeof *roster->members, by_name);
}

static bool any_pending(const struct roster *roster, size_t count)
{
    bool pending = false;
    for (size_t i = 0; i < count; i++)
        pending |= roster->contacts[i].pending != NULL;
    return pending;
}

bool roster_step(struct roster *roster)
{
    for (struct contact *at = roster->contacts; at < roster->contacts + roster->contacts_count;
         at++)
        while (at->pending != NULL &&
               (at->pending->done || (at->pending->method == &rpc_watch && at->probe.response)))
            take_answer(at);
    list_members(roster);
    bool dial = !any_pending(roster, roster->listed_count) ||
                grpc_client_clock(roster->grpc) >= roster->opened_ms + LISTED_FIRST_MS;
    for (size_t i = 0; i < roster->count; i++)
        find_member(roster, &roster->members[i], dial);
    return !any_pending(roster, roster->contacts_count);
}

/* --- The owner's side ------------------------------------------------------------------------- */

void roster_open(struct roster *roster, const struct grpc_endpoint *endpoints, size_t count)
{
    roster->listed_count = count;
    roster->contacts_count = count + ROSTER_ADVERTISED_MAX;
    roster->contacts = allocated(calloc(roster->contacts_count, sizeof *roster->contacts));
    roster->cluster = field_id(roster->document, "cluster");
    roster->opened_ms = grpc_client_clock(roster->grpc);
    for (size_t i = 0; i < count; i++) {
        roster->tls |= endpoints[i].url.tls;
        contact_open(&roster->contacts[i], roster, &endpoints[i]);
    }
}

void roster_close(struct roster *roster)
{
    for (size_t i = 0; i < roster->contacts_count; i++)
        contact_close(&roster->contacts[i]);
    free(roster->contacts);
    json_decref(roster->document);
    protobuf_c_message_free_unpacked((ProtobufCMessage *)roster->list, NULL);
}

void roster_learn(struct roster *roster, Etcdserverpb__MemberListResponse *list)
{
    if (list == NULL)
        return;
    protobuf_c_message_free_unpacked((ProtobufCMessage *)roster->list, NULL);
    roster->list = list;
    roster->cluster = list->header != NULL ? list->header->cluster_id : 0;
}

void roster_refresh(struct roster *roster)
{
    for (size_t i = 0; i < roster->contacts_count; i++)
        roster->contacts[i].advertised = false;
    (void)roster_step(roster);
    for (struct contact *at = roster->contacts; at < roster->contacts + roster->contacts_count;
         at++) {
        if (!at->listed && !at->advertised) {
            contact_close(at);
            continue;
        }
        grpc_connection_hurry(&at->connection);
        contact_identify(at);
    }
    (void)roster_step(roster); /* no member keeps a closed contact */
}

void roster_settle(struct roster *roster)
{
    while (!roster_step(roster))
        uv_run(roster->loop, UV_RUN_ONCE);
}

const struct roster_member *roster_find(const struct roster *roster, uint64_t id)
{
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->members[i].id == id)
            return &roster->members[i];
    }
    return NULL;
}

void roster_call(struct roster *roster, member_set members, const struct rpc_method *method,
                 const ProtobufCMessage *request, uint64_t timeout_ms)
{
    ProtobufCMessage *earlier[MEMBERS_MAX] = {NULL};
    for (size_t i = 0; i < roster->count; i++) {
        struct roster_member *member = &roster->members[i];
        if (!member->reached || (members >> i & 1) == 0)
            continue;
        earlier[i] = member->rpc->response;
        member->rpc->response = NULL;
        member->reached = leads_to(member->contact, member->id); /* it may have broken since */
        if (member->reached) {
            (void)rpc_start(member->rpc, &member->contact->connection, method, request, timeout_ms);
        } else {
            member->rpc = &member->missed;
            explain(member);
        }
    }
    for (size_t i = 0; i < roster->count; i++) {
        protobuf_c_message_free_unpacked(earlier[i], NULL);
        while (roster->members[i].reached && grpc_call_active(&roster->members[i].rpc->call))
            uv_run(roster->loop, UV_RUN_ONCE);
    }
}

void member_label(const Etcdserverpb__Member *member, struct text *out)
{
    if (member->name[0] != '\0')
        text_add(out, member->name);
    else
        text_hex(out, member->id);
}
