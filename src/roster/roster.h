/*
 * The members of a cluster, and a connection to each, for commands that address members one by one.
 *
 * - Listed endpoints come first, and a member is identified by its response. An advertised URL is
 *   dialled only for a member that no listed endpoint leads to.
 * - Each connection is identified without credentials. An advertised URL gets them only once it has
 *   answered as the member that advertises it, and never in plain text if an endpoint has TLS.
 * - A member that this client cannot reach is not therefore down: ask the monitor (status_is_up).
 */
#ifndef SYNOD_ROSTER_ROSTER_H
#define SYNOD_ROSTER_ROSTER_H

#include "client/rpc.h"
#include "quorum/quorum.h"

#include <jansson.h>
#include <synod.pb-c.h>
#include <uv.h>

#define ROSTER_ADVERTISED_MAX (2 * (size_t)MEMBERS_MAX) /* further URLs are not dialled */
#define ROSTER_ALL (~(member_set)0)

extern const struct rpc_method rpc_health, rpc_member_state, rpc_member_list, rpc_status;

/* A connection to one address. */
struct contact {
    struct roster *roster; /* NULL: the slot is unused */
    struct grpc_endpoint endpoint;
    struct grpc_connection connection;
    bool listed;
    bool advertised; /* by a member that has needed it since the last refresh */
    bool proxy;
    bool verified;    /* the next two were read on the connection that is open now */
    uint64_t cluster; /* 0: it has never answered */
    uint64_t member;
    json_t *document;    /* its status; NULL: it has none, and `health` says why */
    struct rpc health;   /* the call for that */
    struct rpc probe;    /* the other calls that identify it */
    struct rpc *pending; /* one of those two; NULL: it has answered or failed */
    uint64_t epoch;      /* of the connection, when they began */
    struct rpc rpc;      /* the owner's call */
};

struct roster_member {
    uint64_t id;
    char name[256];
    struct contact *contact; /* where it answers, or else where it was tried; NULL: it has no URL */
    bool reached;            /* the contact is this member, and may get credentials */
    struct rpc *rpc;         /* the contact's if it is reached, and otherwise `missed` */
    struct rpc missed;       /* only its status is set */
};

struct roster {
    /* Set before roster_open; the rest must be zero. */
    uv_loop_t *loop; /* it polls `grpc`, and wakes at least every GRPC_TICK_MS */
    struct grpc_client *grpc;
    uint64_t timeout_ms;
    bool confidential; /* its calls carry a token or data, so they must not leave TLS */
    char *query;       /* for status documents; borrowed, or NULL */
    json_t *document;  /* the best-informed status so far; owned, or NULL */

    /* Read-only. The members are valid until the next step, in the order of their names. */
    uint64_t cluster;
    Etcdserverpb__MemberListResponse *list;
    struct roster_member members[MEMBERS_MAX];
    size_t count;
    struct contact *contacts; /* the listed ones first */
    size_t contacts_count;
    size_t listed_count;
    bool tls; /* a listed endpoint has TLS */
    uint64_t opened_ms;
};

/* Begins to identify the listed endpoints, which are copied. The roster must not move. */
void roster_open(struct roster *roster, const struct grpc_endpoint *endpoints, size_t count);
void roster_close(struct roster *roster);
/* Takes ownership of a member list, unless it is NULL. It decides the cluster, which is otherwise
 * that of the first listed endpoint that answers. It adds etcd's members, and URLs beyond a
 * member's first. */
void roster_learn(struct roster *roster, Etcdserverpb__MemberListResponse *list);
/* Asks every contact for its status again, and closes those that are no longer needed. */
void roster_refresh(struct roster *roster);
/* The same for one contact. */
void contact_identify(struct contact *contact);
/* Is it an advertised URL without TLS, which must get no confidential call? */
bool contact_leaves_tls(const struct contact *contact);
/* Updates the members without waiting. True: every contact has answered or failed. */
bool roster_step(struct roster *roster);
/* Runs the loop until that is so. */
void roster_settle(struct roster *roster);
/* NULL: there is none. */
const struct roster_member *roster_find(const struct roster *roster, uint64_t id);
/* Calls these members, by index, at once, and waits for each one's `rpc`. Nothing is retried. The
 * request may borrow from an earlier response. */
void roster_call(struct roster *roster, member_set members, const struct rpc_method *method,
                 const ProtobufCMessage *request, uint64_t timeout_ms);
/* Its name; or its ID, if it has never started and so has no name. */
void member_label(const Etcdserverpb__Member *member, struct text *out);

/* --- status.c: reading status documents (src/monitor/README.md) --------------------------------*/
/* These accept NULL and values of the wrong type, so a document needs no validation. */

/* The document in a response of rpc_health, owned; NULL: there is no usable one. */
json_t *status_parse(const ProtobufCMessage *response);
/* A field of an object; empty or 0 if it is missing. */
const char *field_text(const json_t *object, const char *key);
json_int_t field_number(const json_t *object, const char *key);
uint64_t field_id(const json_t *object, const char *key);
/* The member at this index or with this ID; or NULL. */
json_t *status_member_at(const json_t *document, size_t index);
json_t *status_member(const json_t *document, uint64_t id);
/* The client URL that the member in this document advertises. */
const char *status_client_url(const json_t *document, uint64_t id);
/* Does the document's member see the cluster accept writes? */
bool status_serves(const json_t *document);
bool status_is_as_informed(const json_t *document, const json_t *other);
/* Do the other members hear this member? One that has not `answered` this client either is down as
 * soon as its report is late. */
bool status_is_up(const json_t *document, uint64_t id, bool answered);

#endif
