/*
 * Runs a libsynod client inside a libuv loop, on which commands also have their timers, signals and
 * connections of other protocols.
 *
 * Most commands use synod.h. Those that measure, or query particular members, open their own
 * connections on the library's gRPC transport, which never retries.
 */
#ifndef SYNOD_SESSION_HOST_H
#define SYNOD_SESSION_HOST_H

#include "client/client.h"
#include "net/net.h"

#include <synod.h>

struct session_host {
    struct synod *synod;
    struct grpc_client *grpc; /* its transport */
    uv_loop_t loop;
    struct net_loop net;
    uv_poll_t readable;
    uv_prepare_t before_sleep;
    uv_timer_t tick;              /* the loop iterates at least every GRPC_TICK_MS */
    void (*on_tick)(void *owner); /* may be NULL */
    void *owner;
};

/* Takes ownership of the client; NULL: creates one without a user or a certificate. */
void session_host_init(struct session_host *host, struct synod *client);
/* Closes the client, and all that is open on the loop. */
void session_host_release(struct session_host *host);
/* Sets `*caught` when the signal comes, until the handle is closed. */
void session_host_catch(struct session_host *host, uv_signal_t *handle, int number, bool *caught);
/* Closes a command's own timers and signals, before they are freed. */
void session_host_close_handles(struct session_host *host);
/* A loop iteration with fewer system calls, for a command that has only its own gRPC connections.
 * It sleeps in the transport, and runs the libuv loop only when a timer is due. */
void session_host_poll_transport(struct session_host *host);

/* The allocator of the command line tool: malloc, counted. */
struct mem *session_mem(void);

#endif
