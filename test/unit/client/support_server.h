/* A server that says whatever a test wants, on a Unix socket, and a client of it. */
#ifndef SYNOD_TEST_CLIENT_SUPPORT_SERVER_H
#define SYNOD_TEST_CLIENT_SUPPORT_SERVER_H

#include "base/status.h"
#include "client/task.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define LITERAL(text) bytes_of(text, sizeof(text) - 1)

struct server {
    struct synod *client;
    char folder[32];
    struct sockaddr_un address;
    int listener;
    int socket;
    int32_t stream; /* the last that has got its headers */
};

/* Both endpoints of the client lead to it. */
static inline void server_open(struct server *s, const char *user)
{
    char endpoints[256];
    *s = (struct server){.folder = "/tmp/synod-client-"
                                   "XX"
                                   "XX"
                                   "XX",
                         .address.sun_family = AF_UNIX,
                         .socket = -1};
    ensure(mkdtemp(s->folder) != NULL);
    snprintf(s->address.sun_path, sizeof s->address.sun_path, "%s/s", s->folder);
    snprintf(endpoints, sizeof endpoints, "unix://%s/s,unix://%s/s", s->folder, s->folder);
    s->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ensure(bind(s->listener, (struct sockaddr *)&s->address, sizeof s->address) == 0);
    ensure(listen(s->listener, 8) == 0);
    s->client = synod_open(
        &(struct synod_config){.endpoints = endpoints, .user = user, .timeout_ms = 60000}, NULL);
    s->client->home.connection.dial_timeout_ms = 60000;
    s->client->home.failover.stall_ms = 0; /* it answers only the newest call */
}

static inline void server_close(struct server *s)
{
    s->client->timeout_ms = 0; /* nobody will take back what it holds */
    synod_close(s->client);
    close(s->socket);
    close(s->listener);
    unlink(s->address.sun_path);
    rmdir(s->folder);
}

static inline void server_say(struct server *s, struct bytes bytes)
{
    char unheard[4096];
    (void)send(s->socket, bytes.data, bytes.size, MSG_NOSIGNAL | MSG_DONTWAIT);
    client_run_once(s->client, 0);
    (void)recv(s->socket, unheard, sizeof unheard, MSG_DONTWAIT);
}

static inline void server_frame(struct server *s, uint8_t type, uint8_t flags, struct bytes body)
{
    uint8_t head[9] = {0, (uint8_t)(body.size >> 8), (uint8_t)body.size, type, flags, 0,
                       0, (uint8_t)(s->stream >> 8), (uint8_t)s->stream};
    (void)send(s->socket, head, sizeof head, MSG_NOSIGNAL | MSG_DONTWAIT);
    server_say(s, body);
}

/* Takes the client's next connection, and greets it. */
static inline void server_accept(struct server *s)
{
    int next;
    for (int tries = 0; (next = accept(s->listener, NULL, NULL)) < 0; tries++) {
        ensure(tries < 6000);
        client_run_once(s->client, s->client->grpc.now_ms + 10);
    }
    close(s->socket);
    s->socket = next;
    s->stream = 0;
    server_frame(s, 4, 0, LITERAL(""));
}

/* Begins a message of this size, in answer to the newest call. */
static inline void server_announce(struct server *s, size_t size)
{
    struct list *calls = &s->client->home.connection.calls;
    uint8_t prefix[] = {0, (uint8_t)(size >> 24), (uint8_t)(size >> 16), (uint8_t)(size >> 8),
                        (uint8_t)size};
    if (!list_empty(calls) &&
        container_of(calls->prev, struct grpc_call, link)->stream != s->stream) {
        s->stream = container_of(calls->prev, struct grpc_call, link)->stream;
        server_frame(s, 1, 4, LITERAL("\x88")); /* :status 200 */
    }
    server_frame(s, 0, 0, bytes_of(prefix, sizeof prefix));
}

static inline void server_message(struct server *s, struct bytes message)
{
    server_announce(s, message.size);
    for (size_t at = 0; at < message.size; at += 16384)
        server_frame(
            s, 0, 0,
            bytes_of(message.data + at, message.size - at < 16384 ? message.size - at : 16384));
}

static inline void server_status(struct server *s, const char *code)
{
    char block[32] = "";
    int size =
        snprintf(block + 1, sizeof block - 1, "\x0bgrpc-status%c%s", (int)strlen(code), code);
    server_frame(s, 1, 5, bytes_of(block, (size_t)size + 1));
}

#endif
