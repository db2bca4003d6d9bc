/* One probe of an HTTP, TCP or gRPC check: lookup, guard, connection, request and response. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_PROBE_H
#define SYNOD_FRONT_CONSUL_PROBE_PROBE_H

#include "front/consul/target.h"
#include "front/server/call.h"

#define PROBE_TIMEOUT_MS_MAX 300000u

/* What the probes of a member share. The owner sets the first three, and zeroes the rest. */
struct probe_context {
    struct net_loop net;
    struct timers *timers;
    const struct consul_guard *guard;
    struct net_tls *tls[2][2]; /* by HTTP/2 and `skip_verify`; opened on first use */
    char input[16 * 1024];
};

struct probe_result {
    /* It says nothing about the target: the probe was cancelled, or this member was at fault. */
    bool inconclusive;
    enum consul_health status;
    struct bytes output; /* at most CONSUL_OUTPUT_MAX bytes, borrowed for the callback */
};

/* Each is called exactly once, in this order, and never before probe_start returns. */
struct probe_events {
    void (*result)(void *owner, const struct probe_result *result);
    /* The probe has released its descriptor and its thread. A lookup cannot be interrupted, so this
     * may come long after a timeout. */
    void (*ended)(void *owner);
};

struct probe;

/* Copies what it needs of the definition. */
struct probe *probe_start(struct probe_context *context, const struct consul_definition *definition,
                          const struct probe_events *events, void *owner);
/* Ends it as inconclusive. If the member is `stopping`, the probe does not wait for its lookup, and
 * its events may come before this returns. */
void probe_cancel(struct probe *probe, bool stopping);
/* After the last probe has ended. */
void probe_context_release(struct probe_context *context);

#endif
