/*
 * gRPC client: the poll loop, timers, and endpoint parsing.
 *
 * Timers are an unordered list, so setting one is O(1) and cannot fail. Few ever fire, and
 * deadlines are rounded up to ticks, so the list is seldom searched.
 */
#include "client/grpc/internal.h"

#include "net/verify.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#define EVENTS_MAX 256
static constexpr uint64_t TRUST_CHECK_MS = 1000;

/* Adds the scheme and etcd's default port, if the endpoint lacks them. */
static void complete_url(const char *text, bool tls, char *ret_url, size_t capacity)
{
    const char *usual = tls ? "https://" : "http://";
    const char *scheme = strstr(text, "://");
    const char *host = scheme != NULL ? scheme + 3 : text;
    if (strncmp(text, "unix", 4) == 0 && scheme != NULL) {
        snprintf(ret_url, capacity, "%s", text);
        return;
    }
    int size = (int)strcspn(host, "/");
    const char *colon = memrchr(host, ':', (size_t)size);
    const char *bracket = memrchr(host, ']', (size_t)size);
    bool port = colon != NULL && (bracket == NULL || colon > bracket);
    snprintf(ret_url, capacity, "%.*s%.*s%s", (int)(scheme != NULL ? host - text : 8),
             scheme != NULL ? text : usual, size, host, port ? "" : ":2379");
}

bool grpc_endpoint_parse(const char *text, bool tls, struct grpc_endpoint *ret_endpoint,
                         char *ret_error, size_t error_capacity)
{
    char url[300];
    struct net_address address;
    complete_url(text, tls, url, sizeof url);
    const char *problem = net_address_parse(url, &address);
    if (problem != NULL) {
        snprintf(ret_error, error_capacity, "\"%s\" is not an endpoint of the form host:port: %s",
                 text, problem);
        return false;
    }
    *ret_endpoint = (struct grpc_endpoint){.url = address};
    struct text plain = text_of(ret_endpoint->text, sizeof ret_endpoint->text);
    net_address_text(&address, &plain);
    return true;
}

void grpc_timer_init(struct grpc_timer *timer, void (*fire)(struct grpc_timer *timer))
{
    list_init(&timer->link);
    timer->fire = fire;
}

void grpc_timer_set(struct grpc_timer *timer, struct grpc_client *client, uint64_t at_ms)
{
    list_remove(&timer->link);
    if (at_ms == GRPC_NEVER)
        return;
    if (at_ms > client->now_ms)
        at_ms = (at_ms + GRPC_TICK_MS - 1) / GRPC_TICK_MS * GRPC_TICK_MS;
    timer->at_ms = at_ms;
    list_push(&client->timers, &timer->link);
    client->due_ms = min_u64(client->due_ms, at_ms);
}

static void fire_timers(struct grpc_client *client)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &client->timers);
    client->due_ms = GRPC_NEVER;
    while (!list_empty(&all)) { /* one that fires may stop any other */
        struct grpc_timer *timer = container_of(all.next, struct grpc_timer, link);
        bool due = timer->at_ms <= client->now_ms;
        grpc_timer_set(timer, client, due ? GRPC_NEVER : timer->at_ms);
        if (due)
            timer->fire(timer);
    }
}

uint64_t grpc_client_clock(struct grpc_client *client)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    client->now_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
    return client->now_ms;
}

static struct grpc_connection *find_revoked(struct grpc_client *client)
{
    list_each (at, &client->connections) {
        struct grpc_connection *connection = container_of(at, struct grpc_connection, link);
        bool is_open = connection->state == GRPC_READY || connection->state == GRPC_CONNECTING;
        if (is_open && !connection->in_session && connection->ssl != nullptr &&
            verify_is_revoked(connection->ssl))
            return connection;
    }
    return nullptr;
}

/* A handshake checks the CAs only once, and a proxy or an archiver stays connected for months. */
static void check_trust(struct grpc_client *client)
{
    client->trust_due_ms = client->now_ms + TRUST_CHECK_MS;
    net_tls_refresh(client->tls);
    if (client->tls_reloads == net_tls_reloads(client->tls))
        return;
    client->tls_reloads = net_tls_reloads(client->tls);
    /* The search begins anew, because the callbacks of a failure may close any connection. */
    for (struct grpc_connection *found; (found = find_revoked(client)) != nullptr;)
        connection_fail_with(found, NET_CAUSE_CERT_UNTRUSTED,
                             "the server's CA was removed from the trusted CAs");
}

void grpc_client_poll(struct grpc_client *client, int timeout_ms)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(client->epoll, events, EVENTS_MAX, timeout_ms);
    grpc_client_clock(client);
    for (int i = 0; i < count; i++)
        connection_socket_events(events[i].data.ptr, events[i].events);
    if (client->tls != nullptr && client->now_ms >= client->trust_due_ms)
        check_trust(client);
    if (client->now_ms >= client->due_ms)
        fire_timers(client);
}

void grpc_client_flush(struct grpc_client *client)
{
    while (!list_empty(&client->dirty)) {
        struct list *first = client->dirty.next;
        list_remove(first);
        connection_flush(container_of(first, struct grpc_connection, dirty));
    }
}

struct net_tls *grpc_client_tls(struct grpc_client *client)
{
    struct text problem = text_of(client->tls_problem, sizeof client->tls_problem);
    if (client->tls == NULL &&
        net_tls_open(&client->tls_config, &problem, &client->tls) != STATUS_OK)
        return NULL;
    return client->tls;
}

bool grpc_client_init(struct grpc_client *client)
{
    list_init(&client->connections);
    list_init(&client->dirty);
    list_init(&client->timers);
    grpc_client_clock(client);
    client->due_ms = GRPC_NEVER;
    client->tls_config.http2 = true;
    client->epoll = epoll_create1(EPOLL_CLOEXEC);
    return client->epoll >= 0;
}

void grpc_client_release(struct grpc_client *client)
{
    list_each (at, &client->connections)
        grpc_connection_close(container_of(at, struct grpc_connection, link));
    for (uint32_t i = 0; i < client->parked_count; i++)
        close(client->parked[i].lookup);
    if (client->epoll >= 0)
        close(client->epoll);
    free(client->token);
    net_tls_close(client->tls);
}
