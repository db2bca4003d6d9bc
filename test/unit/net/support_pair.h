/* Two ends of one connection on one loop, each of which writes down what it hears. */
#ifndef SYNOD_TEST_NET_SUPPORT_PAIR_H
#define SYNOD_TEST_NET_SUPPORT_PAIR_H

#include "base/support_mem.h"
#include "net/net.h"

#include <time.h>

struct pair;

struct side {
    struct net_stream stream;
    struct pair *pair;
    uint8_t buffer[16384];
    struct buffer heard;
    bool there; /* it is connected, or was accepted */
    unsigned written;
    int lost; /* why; 0: it is not */
    char why[256];
    bool closed;
};

struct pair {
    uv_loop_t loop;
    struct test_mem mem;
    struct net_loop net;
    union net_handle listener;
    bool listening;
    struct net_tls *client_tls; /* NULL: plain */
    struct net_tls *server_tls;
    bool plain_too;
    struct side client;
    struct side server;
    char folder[32]; /* for sockets that are files */
};

void pair_init(struct pair *pair);
/* Listens at a free port or, if `local`, at "socket" in the folder. Returns where. */
struct sockaddr_storage pair_listen(struct pair *pair, bool local);
/* Connects both sides, which then read; or only begins to. */
void pair_connect(struct pair *pair, const struct sockaddr_storage *to);
void pair_dial(struct pair *pair, const struct sockaddr_storage *to);
/* A question, an answer, and the end. */
void pair_talk(struct pair *pair);
/* Closes both sides, and forgets what they heard. */
void pair_part(struct pair *pair);
int side_say(struct side *side, const char *text);
/* Closes what is open and the loop; asserts that nothing is left. */
void pair_release(struct pair *pair);

extern const struct net_events side_events;
/* Turns the loop until it holds. The limit is in processor time, so a busy machine cannot fail it.
 */
#define PAIR_UNTIL(pair, condition)                                                                \
    do {                                                                                           \
        clock_t began = clock();                                                                   \
        while (!(condition)) {                                                                     \
            if (clock() - began > 10 * CLOCKS_PER_SEC)                                             \
                fail_msg("client: %s; server: %s", (pair)->client.why, (pair)->server.why);        \
            (void)uv_run(&(pair)->loop, UV_RUN_NOWAIT);                                            \
        }                                                                                          \
    } while (0)

#endif
