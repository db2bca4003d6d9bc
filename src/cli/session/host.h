/* Host: a client of libsynod inside a loop of libuv, on which commands have their timers, signals
 * and connections of other protocols.
 *
 * Commands ask the cluster by synod.h. Those that measure, or that ask one member after the other,
 * open connections of their own on the library's transport, where nothing is tried again. */
#ifndef SYNOD_CLI_SESSION_HOST_H
#define SYNOD_CLI_SESSION_HOST_H

#include "client/client.h"
#include "net/net.h"

#include <synod.h>

struct cli_host {
    struct synod *synod;
    struct grpc_client *grpc; /* its transport */
    uv_loop_t loop;
    struct net_loop net;
    uv_poll_t readable;
    uv_prepare_t before_sleep;
    uv_timer_t tick; /* the loop turns at least every GRPC_TICK_MS */
};

/* Takes the client over; NULL: one without a user or a certificate. */
void cli_host_init(struct cli_host *host, struct synod *client);
/* Closes the client, and all that is open on the loop. */
void cli_host_release(struct cli_host *host);
/* Sets `*caught` when the signal comes, until the handle is closed. */
void cli_host_catch(struct cli_host *host, uv_signal_t *handle, int number, bool *caught);
/* Closes a command's own timers and signals, before their memory goes. */
void cli_host_close_handles(struct cli_host *host);
/* As one turn of the loop, for who has only connections of his own and counts system calls: it
 * sleeps in the transport, and looks at the loop when a timer is due. */
void cli_host_turn_transport(struct cli_host *host);

/* The allocator of the command line tool: malloc, counted. */
struct mem *cli_mem(void);

#endif
