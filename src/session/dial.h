/* A client connection for protocols other than gRPC. It has no callbacks: the command runs the loop
 * itself and polls `input`. The first failure is kept in `why`. */
#ifndef SYNOD_SESSION_DIAL_H
#define SYNOD_SESSION_DIAL_H

#include "session/host.h"

struct dial {
    struct buffer input; /* the owner consumes it */
    uint64_t heard_ns;   /* when input, or the addresses of a name, last arrived */
    char why[256];       /* the failure; empty: none */
    struct net_stream stream;
    bool open;
    bool connected;
    bool looking_up;

    /* Private. The addresses of a name are tried in turn until one connects. */
    struct session_host *host;
    struct net_tls *tls;
    struct net_address named;
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    uint32_t tried;
    int lookup; /* this and the next are open while `looking_up` */
    uv_poll_t resolved;
    bool redialling; /* the stream is closing before the next attempt */
};

/* Does not block. Call dial_close even after a failure. */
void dial_open(struct dial *dial, struct session_host *host, const struct net_address *address,
               struct net_tls *tls);
/* Empties `output` if the connection can take it now; otherwise try again after a loop
 * iteration. */
void dial_send(struct dial *dial, struct buffer *output);
void dial_give_up(struct dial *dial, const char *why);
/* Closes the connection, and runs the loop until `dial` can be freed. */
void dial_close(struct dial *dial);

#endif
