/* A minimal HTTP server for a program that has a few small pages and no client server. It answers
 * one GET request per connection, without TLS. */
#ifndef SYNOD_FRONT_HTTP_PAGE_SERVER_H
#define SYNOD_FRONT_HTTP_PAGE_SERVER_H

#include "net/net.h"

#define PAGE_CONNECTIONS_MAX 64 /* a further connection closes the oldest */

struct page_server { /* all zero: closed */
    union net_handle listener;
    /* Set these after page_server_open. A browser gets /metrics only under an IP address,
     * localhost, or one of these names (origin.h). */
    const char *const *hosts;
    size_t hosts_count;

    /* Private. */
    struct net_loop *net;
    const char *(*find)(void *owner, struct bytes path, struct bytes *ret_body);
    void *owner;
    struct page_connection *connections[PAGE_CONNECTIONS_MAX];
    uint32_t accepted;
};

/* `find` returns the page's content type, or NULL for 404. It sets the body in both cases, which is
 * copied. Returns 0 or a libuv error. Close the server in either case. */
int page_server_open(struct page_server *server, struct net_loop *net,
                     const struct sockaddr_storage *at,
                     const char *(*find)(void *owner, struct bytes path, struct bytes *ret_body),
                     void *owner);
/* The loop must run once more before the server is freed. */
void page_server_close(struct page_server *server);

#endif
