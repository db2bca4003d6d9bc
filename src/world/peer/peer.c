/*
 * The set of peers, and the up and down events that the world's owner gets for each.
 *
 * The owner may call set_peers from any event, while callers on the stack hold a peer or walk the
 * list. So the call only marks and adds peers; links close and open at the end of the iteration.
 *
 * Invariant: up and down events alternate. Up requires our outgoing link. Down comes as soon as
 * either direction breaks, because a dead process loses both, and the first report is enough. A
 * lost incoming link is forgotten when either direction reconnects, which shows that the peer is
 * alive.
 */
#include "world/real_internal.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

/* A host that dies silently is noticed within about this time. */
#define PEER_DEAD_MS 5000
#define PEER_KEEPALIVE_IDLE_S 2
#define PEER_KEEPALIVE_INTERVAL_S 1
#define PEER_KEEPALIVE_COUNT 3

struct peer *peer_find(const struct real_world *real, uint16_t node)
{
    list_each (link, &real->peers) {
        struct peer *peer = container_of(link, struct peer, link);
        if (peer->node == node && !peer->leaving)
            return peer;
    }
    return NULL;
}

static bool peer_is_among(const struct peer *peer, const struct world_peer *peers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct net_address address;
        (void)net_address_parse(peers[i].url, &address);
        if (peers[i].node == peer->node && net_address_equal(&address, &peer->address))
            return true;
    }
    return false;
}

static void peer_name(struct peer *peer, struct bytes name)
{
    struct text text = text_of(peer->name, sizeof peer->name);
    if (name.size > 0)
        text_bytes(&text, name);
    else
        text_u64(&text, peer->node);
}

/* A member with an invalid address is still a peer, so that it is not told that it was removed. */
static void peer_add(struct real_world *real, const struct world_peer *wanted)
{
    struct peer *peer = mem_zero(real->world.mem, sizeof *peer);
    peer->real = real;
    peer->node = wanted->node;
    peer_name(peer, wanted->name);
    const char *problem = net_address_parse(wanted->url, &peer->address);
    if (problem == NULL && peer->address.port == 0 && !peer->address.local)
        problem = "its port is 0";
    if (peer->address.tls && real->tls_connect == NULL)
        problem = NO_TLS;
    peer->reachable = problem == NULL;
    if (problem != NULL && real->config.listen_count > 0) /* offline tools connect to nobody */
        peer_log(peer, LOG_ERROR, "cannot connect to a peer", wanted->url, problem);
    outbox_init(&peer->filling, real->world.mem);
    outbox_init(&peer->writing, real->world.mem);
    list_push(&real->peers, &peer->link);
    real_world_hold(real);
    dial_init(peer);
}

void peer_set_all(struct real_world *real, const struct world_peer *peers, uint32_t count)
{
    if (real->stopping)
        return;
    list_each (link, &real->peers) {
        struct peer *peer = container_of(link, struct peer, link);
        if (!peer_is_among(peer, peers, count))
            peer->leaving = true;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct peer *known = peer_find(real, peers[i].node);
        if (known != NULL)
            peer_name(known, peers[i].name);
        else if (peers[i].node != real->config.self)
            peer_add(real, &peers[i]);
    }
    /* The loop may be past on_iteration and about to sleep. Any event forces another iteration. */
    uv_async_send(&real->disk_finished);
}

void peer_hold(struct peer *peer)
{
    peer->callbacks_open++;
}

void peer_unhold(struct peer *peer)
{
    struct real_world *real = peer->real;
    ensure(peer->callbacks_open > 0);
    if (--peer->callbacks_open > 0)
        return;
    list_remove(&peer->link);
    outbox_release(&peer->filling);
    outbox_release(&peer->writing);
    mem_free(real->world.mem, peer, sizeof *peer);
    real_world_unhold(real);
}

/* Reports first: the owner may stop the world, which closes the connections walked here. */
static void peer_leave(struct peer *peer)
{
    struct real_world *real = peer->real;
    peer_log(peer, LOG_INFO, "closed the connections to a peer that was removed or has moved", NULL,
             NULL);
    dial_stop(peer);
    peer_report(peer);
    list_each (link, &real->incoming) {
        struct incoming *incoming = container_of(link, struct incoming, link);
        if (incoming->claims == peer)
            incoming_close(incoming, NULL);
    }
}

static void set_dead_time(struct peer *peer, uint64_t extra_ns)
{
    uv_os_fd_t file;
    const unsigned dead_ms = PEER_DEAD_MS + (unsigned)(extra_ns / MILLISECOND);
    if (peer->state == DIAL_UP && peer->stream.handle.any.type == UV_TCP &&
        uv_fileno(&peer->stream.handle.any, &file) == 0)
        setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &dead_ms, sizeof dead_ms);
}

void peer_hold_link(struct peer *peer, uint64_t ns)
{
    uint64_t until = real_world_now() + ns + PEER_DEAD_MS * MILLISECOND;
    if (until <= peer->held_until)
        return;
    peer->held_until = until;
    peer->held_ns = max_u64(peer->held_ns, ns);
    set_dead_time(peer, peer->held_ns);
}

void peer_end_iteration(struct peer *peer)
{
    if (peer->stopped)
        return;
    if (peer->held_until != 0 && real_world_now() >= peer->held_until) {
        peer->held_until = peer->held_ns = 0;
        set_dead_time(peer, 0);
    }
    if (peer->leaving)
        peer_leave(peer);
    else if (peer->state == DIAL_NEW && peer->reachable)
        dial_start(peer);
    else
        send_flush(peer);
}

void peer_report(struct peer *peer)
{
    bool up = peer->state == DIAL_UP && !peer->incoming_lost && !peer->leaving;
    const struct world_events *events = peer->real->config.events;
    if (up == peer->reported_up || peer->real->stopping)
        return;
    peer->reported_up = up;
    if (events->on_peer != NULL)
        events->on_peer(events->owner, peer->node, up);
}

void peer_handshake(const struct real_world *real, enum handshake_kind kind, uint16_t to,
                    uint8_t ret_raw[HANDSHAKE_SIZE])
{
    struct handshake handshake = {.version = LINK_VERSION,
                                  .kind = (uint16_t)kind,
                                  .from = real->config.self,
                                  .to = to,
                                  .cluster = real->config.cluster,
                                  .message_max = real->config.message_bytes_max};
    handshake_encode(&handshake, ret_raw);
}

void peer_tune_socket(struct net_stream *stream)
{
    /* Best effort: a link without these works, it only notices a dead host later. */
    net_stream_tune(stream, PEER_KEEPALIVE_IDLE_S);
    uv_os_fd_t file;
    if (stream->handle.any.type != UV_TCP || uv_fileno(&stream->handle.any, &file) != 0)
        return;
    const int interval = PEER_KEEPALIVE_INTERVAL_S;
    const int count = PEER_KEEPALIVE_COUNT;
    const unsigned dead_ms = PEER_DEAD_MS;
    setsockopt(file, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval);
    setsockopt(file, IPPROTO_TCP, TCP_KEEPCNT, &count, sizeof count);
    setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &dead_ms, sizeof dead_ms);
}

void peer_log(const struct peer *peer, enum log_level level, const char *message,
              const char *address, const char *reason)
{
    char buffer[768];
    struct text fields = text_of(buffer, sizeof buffer);
    log_field_text(&fields, "peer", peer->name);
    if (address != NULL)
        log_field_text(&fields, "address", address);
    if (reason != NULL)
        log_field_text(&fields, "reason", reason);
    /* Start-up scripts written for etcd wait for this field. */
    if (reason != NULL && peer->counters.foreign)
        log_field_text(&fields, "error", "cluster ID mismatch");
    log_write(&peer->real->log, level, "world/link", message, fields.data);
}

void real_world_close_revoked(struct real_world *real)
{
    static const char reason[] = "its certificate is in the CRL of --peer-crl-file, or its CA has "
                                 "left --peer-trusted-ca-file";
    list_each (link, &real->peers) {
        struct peer *peer = container_of(link, struct peer, link);
        if (peer->state == DIAL_UP && net_stream_is_revoked(&peer->stream))
            dial_fail(peer, reason, 0);
        if (peer->incoming != NULL && net_stream_is_revoked(&peer->incoming->stream))
            incoming_close(peer->incoming, reason);
    }
}
