/* Methods: the calls that this server answers, by path. One table; everything that is not in it is
 * answered UNIMPLEMENTED in the words of etcd's own server. */
#ifndef SYNOD_FRONT_ETCD_METHOD_H
#define SYNOD_FRONT_ETCD_METHOD_H

#include "base/base.h"

struct call;

/* Who may call a method, while users are asked for who they are. */
enum access {
    ACCESS_ROOT,  /* what the table does not say is for root alone */
    ACCESS_USER,  /* any of them */
    ACCESS_ASKED, /* it depends on what is asked for: its handler asks (access.h), or the machine */
    ACCESS_ANYBODY, /* nobody has to say who he is */
};

struct method {
    const char *service;
    const char *name;
    enum access access;
    bool stream; /* more than one message in at least one direction, */
    bool duplex; /* or in both */
    /* It has one request, and answers when something has happened, however long that takes. */
    bool waits;
    /* Its refusals have the code UNKNOWN: etcd serves it by a client, and loses theirs. */
    bool uncoded;
    /* Its one message waits until the local state is linearizable. Who may ask is judged on that:
     * a member that was cut off does not know yet whether anybody has to say who he is. */
    bool fresh;
    bool raw; /* not in the table: it is a whole connection of another protocol (raw.h) */
    /* A message arrived. A unary call gets one at most; a call that is `busy` gets none. */
    void (*message)(struct call *call, struct bytes message);
    /* Streams: the client has said all that it had to say. NULL: the call ends well. */
    void (*half_closed)(struct call *call);
    /* The call asked to be woken, or its output has drained. May be NULL. */
    void (*woken)(struct call *call);
    /* The call is over, for whatever reason: give back what `state` holds. May be NULL. */
    void (*over)(struct call *call);
    /* After `over`, when the stream is closed and stream.delivered is final. May be NULL. */
    void (*gone)(struct call *call);
    /* The client has answered call_ping. */
    void (*alive)(struct call *call);
};

/* It belongs to synod.v1.Stream, whose limits are not those of etcd. */
bool method_of_streams(const struct method *method);

/* May a call go on for ever? Then it is not timed, and does not hold up a member that stops. */
static inline bool method_lasts(const struct method *method)
{
    return method->stream || method->waits;
}

static inline bool method_takes_several(const struct method *method)
{
    return method->stream && !method->waits;
}

#define METHODS_COUNT 71
extern const struct method methods[METHODS_COUNT];

/* Its place in the table; METHODS_COUNT for NULL, and for what is no method of gRPC. */
static inline size_t method_index(const struct method *method)
{
    size_t offset = (uintptr_t)method - (uintptr_t)methods;
    return offset < sizeof methods ? offset / sizeof *method : METHODS_COUNT;
}

/* A page of HTTP (page.c): the request and the answer are as over HTTP/1.1. */
extern const struct method page_method;

/* NULL, and the text of the refusal, for what is not offered. */
const struct method *method_find(struct bytes path, struct text *refusal);

#endif
