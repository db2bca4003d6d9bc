/*
 * Sends frames on an established outgoing link.
 *
 * The frames of one loop iteration are written with one system call. While that write is pending,
 * new ones collect for the next. Invariant: a frame is sent whole and in order, or not at all. When
 * the queue is full, the new frame is dropped.
 */
#include "world/real_internal.h"

/* An empty socket is not checked again for this long. Every client request reads the state of the
 * links, but a backlog matters only if it lasts for a good part of a timeout. */
#define DRAINED_MS 10
#define LARGE_WRITE_BYTES 16384U /* after such a write it is checked at once */

uint64_t send_queued(const struct peer *peer)
{
    return peer->filling.size + net_stream_unsent(&peer->stream);
}

/* The socket takes megabytes at once, so an empty queue here does not mean that they have left. */
bool send_backlogged(struct peer *peer)
{
    if (peer->state != DIAL_UP)
        return false;
    if (net_stream_unsent(&peer->stream) > 0)
        return true;
    uint64_t now_ms = uv_now(peer->real->config.loop);
    if (now_ms < peer->drained_ms + DRAINED_MS)
        return false;
    if (net_stream_backlogged(&peer->stream))
        return true;
    peer->drained_ms = now_ms;
    return false;
}

/* One frame may be larger than the queue, and a leader has a few of that kind in flight. */
static bool send_fits(struct peer *peer, uint64_t size)
{
    uint64_t queued = send_queued(peer);
    if (queued == 0 || size > peer->largest)
        peer->largest = size;
    return queued + size <= peer->real->config.queue_bytes_max ||
           queued + size <= 5 * peer->largest;
}

void send_add(struct peer *peer, struct bytes header, struct blob *entry)
{
    uint64_t size = (uint64_t)header.size + blob_bytes(entry).size;
    bool up = peer->state == DIAL_UP;
    bool allowed = header.size <= MSG_HEADER_MAX && size <= peer->message_max;
    if (up && allowed && send_fits(peer, size + FRAME_HEADER_SIZE)) {
        peer->counters.messages_sent++;
        outbox_add(&peer->filling, header, entry);
        return;
    }
    peer->counters.messages_dropped++;
    if (up && !allowed) {
        peer_log(peer, LOG_ERROR, "dropped a peer message that exceeds the size limit", NULL, NULL);
    } else if (up && !peer->dropping) {
        peer_log(peer, LOG_WARN, "a peer is reading too slowly; dropping messages to it", NULL,
                 NULL);
        peer->dropping = true;
    }
}

void send_done(struct net_stream *stream)
{
    struct peer *peer = container_of(stream, struct peer, stream);
    outbox_clear(&peer->writing);
    if (peer->dropping)
        peer_log(peer, LOG_INFO, "a slow peer has resumed reading", NULL, NULL);
    peer->dropping = false;
}

void send_write(struct peer *peer)
{
    if (peer->state != DIAL_UP || peer->write_error != 0 || peer->stream.writing ||
        peer->filling.size == 0)
        return;
    struct outbox filled = peer->filling;
    peer->filling = peer->writing;
    peer->writing = filled;

    unsigned count;
    uv_buf_t *vectors = outbox_vectors(&peer->writing, &count);
    int waits = net_stream_write(&peer->stream, vectors, count, false);
    if (waits < 0) {
        peer->write_error = waits;
        return;
    }
    peer->counters.bytes_sent += peer->writing.size;
    if (peer->writing.size >= LARGE_WRITE_BYTES)
        peer->drained_ms = 0;
    if (waits == 0)
        send_done(&peer->stream);
}

void send_flush(struct peer *peer)
{
    send_write(peer);
    if (peer->state == DIAL_UP && peer->write_error != 0)
        dial_fail(peer, "cannot write", peer->write_error);
}

void send_clear(struct peer *peer)
{
    peer->write_error = 0;
    outbox_clear(&peer->filling);
    outbox_clear(&peer->writing);
    peer->dropping = false;
}
