/* The invariants of flow control. The limits are the documented ones, not the server's constants.
 */
#include "flow.h"

#define CALL_WINDOW (64 * KIB)
#define CONNECTION_WINDOW (512 * KIB)
#define PIECE_MAX (256 * KIB)
#define STALL_TICKS (5000 / TICK_MS + 3) /* the first checks can still see earlier progress */

static struct call *call_at(struct list *link)
{
    return container_of(link, struct call, stream.link);
}

static size_t unread_of(const struct client *client)
{
    const struct front_session *session = client->session;
    return session->output_bytes + session->blocked_bytes + session->borrowed_bytes;
}

static uint64_t written_to(const struct client *client)
{
    const struct front_socket *socket = client->session->socket;
    return socket != NULL ? (uint64_t)socket->stream.written : 0;
}

bool lanes_have_waiters(void)
{
    return lanes_large_waiting(flow.front) || !list_empty(&flow.front->lanes[LANE_HUGE].queued);
}

/* --- Cuts and evictions ----------------------------------------------------------------------- */

static void check_eviction(struct client *victim)
{
    require(flow.scarce, "no connection is evicted below the total");
    for (struct client *other = flow.clients; other < clients_end(); other++) {
        require(other->session->evicted || other->unread == 0 ||
                    other->progress_latest >= victim->progress_earliest,
                "the connection that has made no progress for longest is evicted first");
    }
    victim->evicted = true;
    flow.cuts++;
    flow.reached[EVICTION] = true;
}

static void observe_progress(struct client *client)
{
    size_t unread = unread_of(client);
    uint64_t activity = written_to(client) + client->session->progress;
    if (unread == client->unread && activity == client->activity)
        return;
    if (!client->session->evicted && unread != client->unread &&
        (unread < client->unread || client->unread == 0))
        client->progress_earliest = flow.observations;
    client->progress_latest = flow.observations;
    client->unread = unread;
    client->activity = activity;
    flow.trace = hash_fold(hash_fold(flow.trace, flow.observations), activity << 24 ^ unread);
}

void observe(bool may_cut)
{
    const struct front *front = flow.front;
    uint64_t in_lanes = front->lanes[LANE_LARGE].used + front->lanes[LANE_EXPRESS].used +
                        front->lanes[LANE_HUGE].used + front->loan.used;
    flow.observations++;
    for (struct client *client = flow.clients; client < clients_end(); client++)
        observe_progress(client);
    require(front->unread_bytes <= front->config.unread_bytes_max, "unread output fits the total");
    require(front->held_bytes <= flow.budget + front->loan.used, "held output fits the budget");
    require(front->reserved_bytes <= flow.budget / 2 + in_lanes,
            "reservations beyond half of the budget use a lane");
    if (front->calls_cut == flow.cuts)
        return;
    for (struct client *client = flow.clients; client < clients_end(); client++) {
        client->holding_ticks = 0;
        if (client->session->evicted && !client->evicted)
            check_eviction(client);
    }
    /* These clients cause too little output that cannot wait to exceed the budget. */
    require(may_cut || front->calls_cut == flow.cuts,
            "a call is cut only for stalling while others wait");
    flow.reached[STALL_CUT] |= front->calls_cut > flow.cuts;
    flow.cuts = front->calls_cut;
}

/* A client that resets a call frees its lane, so its next holder has the full time again. */
void check_holders(void)
{
    for (struct client *client = flow.clients; client < clients_end(); client++) {
        const struct call *holder = NULL;
        list_each (at, &client->session->streams) {
            if (call_at(at)->pending != NULL && (holder == NULL || call_at(at) == client->holder))
                holder = call_at(at);
        }
        if (client->pace == STALLED && holder != client->holder)
            client->holding_ticks = 0;
        client->holder = holder;
        client->holding_ticks =
            holder != NULL && lanes_have_waiters() ? client->holding_ticks + 1 : 0;
        if (client->holding_ticks > STALL_TICKS) {
            require(client->pace != STALLED, "a stalled holder is cut while others wait");
            flow.reached[SLOW_HOLDER] = true;
        }
    }
}

/* --- Counts ----------------------------------------------------------------------------------- */

static void check_call(const struct call *call)
{
    const struct stream *stream = &call->stream;
    size_t found = stream->own_output ? 0 : stream_unsent(stream).size;
    for (const struct mail *mail = NULL; (mail = mail_next(&flow.io->actions, mail)) != NULL;) {
        if (mail->about == call && mail->kind == ACTION_OUTPUT)
            found += mail->size;
    }
    for (const struct mail *mail = NULL; (mail = mail_next(&flow.io->events, mail)) != NULL;) {
        if (mail->about == call && mail->kind == EVENT_TAKEN)
            found += io_event_size(bytes_of(mail + 1, mail->size));
    }
    /* A finished stream owes its last credit until it is gone. */
    require(stream->finished ? call->waiting >= found : call->waiting == found,
            "a call's count is its bytes in buffers and mailboxes, plus the credit owed");
    require(call->waiting < CALL_WINDOW + PIECE_MAX,
            "a call exceeds its window by one piece at most");
    flow.reached[CALL_WINDOW_FULL] |= call->waiting >= CALL_WINDOW;
}

static void check_session(const struct client *client)
{
    const struct front_session *session = client->session;
    size_t waiting = 0;
    bool write_reported = true;
    list_each (at, &session->streams) {
        check_call(call_at(at));
        waiting += call_at(at)->waiting;
    }
    for (const struct mail *mail = NULL; (mail = mail_next(&flow.io->events, mail)) != NULL;) {
        const struct call *call = mail->about;
        if (mail->kind == EVENT_GONE && call->stream.session == session)
            waiting += call->waiting;
        write_reported &= mail->about != session;
    }
    size_t backlog = session->socket != NULL ? session->socket->stream.rest.size : 0;
    require(!write_reported ||
                (backlog > 0 ? session->blocked_bytes >= backlog : session->blocked_bytes == 0),
            "a blocked write is counted until it ends");
    require(session->output_bytes == waiting, "a connection's count is the sum of its calls'");
    require(waiting < CONNECTION_WINDOW + PIECE_MAX + client->channels_count * KIB,
            "a connection exceeds its window by one piece and tiny responses at most");
    flow.reached[CONNECTION_WINDOW_FULL] |= !list_empty(&session->blocked);
}

static void check_not_cut(const struct client *client)
{
    if (client->may_be_cut || client->hung_up || client->evicted)
        return;
    require(client_connected(client), "a reading client keeps its connection");
    for (unsigned i = 0; i < client->channels_count; i++) {
        const struct channel *channel = &client->channels[i];
        require(!channel->closed || channel->succeeded || channel->reset,
                "a reading client's calls succeed");
    }
}

void check_counts(void)
{
    const struct front *front = flow.front;
    uint64_t unread = flow.elsewhere;
    uint64_t reserved = 0;
    uint64_t held = 0;
    for (struct client *client = flow.clients; client < clients_end(); client++) {
        check_session(client);
        check_not_cut(client);
        unread += client->evicted ? 0 : unread_of(client);
        reserved += client->session->reserved;
    }
    list_each (at, &front->holders)
        held += container_of(at, struct call, holding)->held;
    require(front->unread_bytes == unread && front->reserved_bytes == reserved,
            "the totals are the sums over all connections");
    require(list_empty(&front->shared) ? front->held_bytes == held : front->held_bytes <= held,
            "held output is the sum over its holders, with shared parts counted once");
    flow.reached[SHARED_PART] |= front->held_bytes < held;
    flow.reached[RESERVATION] |= reserved > 0;
    flow.reached[LANE_WAIT] |= !list_empty(&front->lanes[LANE_LARGE].queued);
    flow.reached[EXPRESS_USED] |= front->lanes[LANE_EXPRESS].used > 0;
    flow.reached[LOAN_USED] |= front->loan.used > 0;
    flow.reached[HUGE_WAIT] |= !list_empty(&front->lanes[LANE_HUGE].queued);
}

/* --- A settled server ------------------------------------------------------------------------- */

/* A buffer's capacity can be twice its size, of which half can be sent already. The constant is for
 * the scratch buffers that all connections share. */
void check_memory(void)
{
    for (struct client *client = flow.clients; client < clients_end(); client++)
        require(!client->evicted || !client_connected(client), "an evicted connection is closed");
    uint64_t buffered = flow.front->unread_bytes - flow.front->loan.used - flow.elsewhere;
    require(flow.mem.used <= 5120 * KIB + 4 * buffered + flow.front->held_bytes,
            "the counts bound the allocated memory");
}

static uint64_t output_produced(void)
{
    uint64_t hash = flow.front->held_bytes;
    for (struct client *client = flow.clients; client < clients_end(); client++)
        hash = hash_fold(hash, written_to(client) + unread_of(client));
    return hash;
}

void check_no_lost_wakeup(void)
{
    uint64_t before = output_produced();
    require(!output_can_admit(flow.front), "no call waits for a lane that has space");
    for (struct client *client = flow.clients; client < clients_end(); client++) {
        list_each (at, &client->session->streams) {
            if (call_at(at)->stream.known)
                call_wake(call_at(at));
        }
    }
    server_settle();
    require(output_produced() == before,
            "with no work pending, waking every call produces no output");
}

void check_all_arrived(void)
{
    const struct front *front = flow.front;
    uint64_t failed = 0;
    for (struct client *client = flow.clients; client < clients_end(); client++) {
        failed += !client_connected(client) && !client->hung_up;
        for (unsigned i = 0; client_connected(client) && i < client->channels_count; i++) {
            const struct channel *channel = &client->channels[i];
            bool cut = channel->closed && !channel->succeeded && !channel->reset;
            require(cut || channel->reset || channel_complete(client, channel),
                    "all output arrives");
            failed += cut;
        }
    }
    require(failed <= front->calls_cut, "only a cut or an eviction fails a client");
    require(front->unread_bytes == flow.elsewhere && front->held_bytes == 0 &&
                front->reserved_bytes == 0 && list_empty(&front->readers) &&
                list_empty(&front->holders) && list_empty(&front->shared) &&
                front->pending_calls == 0 && front->loan.used == 0,
            "all counts reach zero");
    for (unsigned i = 0; i < OUTPUT_LANES; i++)
        require(front->lanes[i].used == 0 && list_empty(&front->lanes[i].queued),
                "all lanes become empty");
}
