/*
 * Failover from a member that answers, but is cut off from its peers.
 *
 * While a request is slow, the member is asked whether it has a leader. While it has none, writes
 * are held back, and a second connection, the scout, asks the other endpoints in turn. The client
 * moves only if one of them has a leader and the member still has none. So a slow member is never
 * left, an election is only a delay, and calls that need no quorum work without one.
 *
 * With one endpoint, only a stream starts that search. A load balancer may lead the scout to
 * another member.
 *
 * A member needs an election timeout to notice that it is cut off. The first write on a connection
 * therefore waits for a login or a linearizable read, the barrier.
 *
 * Callbacks only record answers. Connections change in the timer.
 */
#include "client/task.h"

#define HEALTH "/grpc.health.v1.Health/Check" /* needs no login */
#define MEMBER_LIST "/etcdserverpb.Cluster/MemberList"
#define LINEARIZABLE "\x08\x01"
#define STALL_MS 250
#define POLL_MS_MIN 50 /* it grows with the time without a leader */
#define POLL_MS_MAX 500
#define WANTED_MS 1000 /* for how long it keeps asking after the last slow request */

static struct synod_cluster *cluster_of(struct failover *failover)
{
    return container_of(failover, struct synod_cluster, failover);
}

static uint64_t now_ms(struct failover *failover)
{
    return cluster_of(failover)->client->grpc.now_ms;
}

static void run_in(struct failover *failover, uint64_t ms)
{
    grpc_timer_set(&failover->timer, &cluster_of(failover)->client->grpc, now_ms(failover) + ms);
}

static void wake_blocked(struct failover *failover)
{
    struct synod *client = cluster_of(failover)->client;
    failover->holding = false;
    list_splice(&client->runnable, &client->blocked);
}

/* If memory runs out, nothing is asked until the next poll. */
static void ask(struct grpc_call *call, struct grpc_connection *connection, const char *path,
                struct bytes request, uint64_t timeout_ms)
{
    if (grpc_call_active(call) || connection->state != GRPC_READY)
        return;
    grpc_call_begin(call);
    uint8_t *space = grpc_call_message(call, request.size);
    if (space == NULL)
        return;
    (void)bytes_copy(space, request);
    (void)grpc_call_start(call, connection, path, timeout_ms, false);
}

/* --- Answers --------------------------------------------------------------------------------- */

void failover_no_leader(struct failover *failover)
{
    if (!failover->leaderless) {
        failover->leaderless = true;
        failover->leaderless_ms = now_ms(failover);
        run_in(failover, 0);
    }
    failover_check(failover);
}

static void on_probe(struct grpc_call *call, const struct grpc_status *status)
{
    struct failover *failover = call->owner;
    if (status->error != ERROR_NO_LEADER) {
        if (failover->leaderless)
            wake_blocked(failover);
        failover->leaderless = false;
    } else if (!failover->leaderless) {
        failover_no_leader(failover);
    } else if (failover->search == SEARCH_FOUND) {
        failover->search = SEARCH_DECIDED;
        run_in(failover, 0);
    }
}

static void on_scout_probe(struct grpc_call *call, const struct grpc_status *status)
{
    struct failover *failover = call->owner;
    if (failover->scout.state != GRPC_READY)
        return;
    failover->search = status->code == GRPC_OK ? SEARCH_FOUND : SEARCH_NEXT;
    if (failover->search == SEARCH_FOUND)
        run_in(failover, 0);
}

static void on_scout(struct grpc_connection *scout)
{
    struct failover *failover = scout->owner;
    failover->search = SEARCH_ASKING;
    if (scout->state == GRPC_READY)
        run_in(failover, 0);
}

/* A refusal, as for a missing permission, is left for the write to meet. */
static void on_barrier(struct grpc_call *call, const struct grpc_status *status)
{
    struct failover *failover = call->owner;
    if (status->answered && status->code == GRPC_UNAVAILABLE) {
        failover->cannot_serve = !failover->leaderless; /* otherwise the scout decides */
        run_in(failover, 0);
    } else if (cluster_of(failover)->connection.state == GRPC_READY) {
        failover->confirmed = true;
        failover->diverged = status->error == ERROR_CORRUPT;
        wake_blocked(failover);
    }
}

/* --- Moving ---------------------------------------------------------------------------------- */

static void search(struct failover *failover)
{
    static char *no_token;
    struct grpc_connection *connection = &cluster_of(failover)->connection;
    struct grpc_connection *scout = &failover->scout;
    if (scout->state == GRPC_CLOSED) {
        *scout = (struct grpc_connection){.endpoints = connection->endpoints,
                                          .endpoints_count = connection->endpoints_count,
                                          .endpoint = (connection->endpoint + 1) %
                                                      connection->endpoints_count,
                                          .dial_timeout_ms = connection->probe_ms,
                                          .owner = failover,
                                          .on_state = on_scout,
                                          .token = &no_token};
        failover->search = SEARCH_ASKING;
        grpc_connection_open(scout, connection->client);
    } else if (failover->search == SEARCH_ASKING) {
        ask(&failover->scout_probe, scout, HEALTH, BYTES_EMPTY, 2 * connection->probe_ms);
    } else if (failover->search == SEARCH_NEXT) {
        grpc_connection_fail(scout, "it has no leader");
    } else if (failover->search == SEARCH_DECIDED) {
        failover_leave(failover, "the member has no leader");
        grpc_connection_adopt(connection, scout);
    }
}

static void on_timer(struct grpc_timer *timer)
{
    struct failover *failover = container_of(timer, struct failover, timer);
    uint64_t now = now_ms(failover);
    failover->holding &= !list_empty(&cluster_of(failover)->client->blocked);
    if (failover->holding)
        failover->wanted_until_ms = now + WANTED_MS;
    bool wanted = now < failover->wanted_until_ms;
    if (failover->former.state != GRPC_CLOSED && grpc_connection_idle(&failover->former))
        grpc_connection_close(&failover->former);
    if (failover->cannot_serve)
        failover_leave(failover, failover->barrier.status.message);
    failover->leaderless &= wanted; /* otherwise it is no longer known */
    if (failover->leaderless)
        search(failover);
    else
        grpc_connection_close(&failover->scout);
    if (wanted)
        ask(&failover->probe, &cluster_of(failover)->connection, HEALTH, BYTES_EMPTY, 0);
    if (failover->leaderless)
        run_in(failover, min_u64(POLL_MS_MIN + (now - failover->leaderless_ms) / 16, POLL_MS_MAX));
    else if (wanted || failover->former.state != GRPC_CLOSED)
        run_in(failover, STALL_MS);
}

void failover_leave(struct failover *failover, const char *why)
{
    grpc_connection_leave(&cluster_of(failover)->connection, &failover->former, why);
    run_in(failover, 0);
}

void failover_check(struct failover *failover)
{
    failover->wanted_until_ms = now_ms(failover) + WANTED_MS;
    if (list_empty(&failover->timer.link))
        run_in(failover, 0);
}

bool failover_admits(struct failover *failover)
{
    if (failover->stall_ms == 0 || (failover->confirmed && !failover->leaderless))
        return true;
    if (!failover->leaderless && !failover->cannot_serve)
        ask(&failover->barrier, &cluster_of(failover)->connection, MEMBER_LIST,
            bytes_text(LINEARIZABLE), 0);
    failover->holding = true;
    if (list_empty(&failover->timer.link))
        run_in(failover, failover->stall_ms);
    return false;
}

/* --- Lifecycle ------------------------------------------------------------------------------- */

void failover_init(struct failover *failover)
{
    struct grpc_call *calls[] = {&failover->probe, &failover->scout_probe, &failover->barrier};
    for (size_t i = 0; i < COUNT_OF(calls); i++) {
        grpc_call_init(calls[i]);
        calls[i]->owner = failover;
    }
    failover->probe.needs_leader = failover->scout_probe.needs_leader = true;
    failover->probe.on_end = on_probe;
    failover->scout_probe.on_end = on_scout_probe;
    failover->barrier.on_end = on_barrier;
    failover->scout.state = failover->former.state = GRPC_CLOSED;
    failover->stall_ms = STALL_MS;
    grpc_timer_init(&failover->timer, on_timer);
}

void failover_reset(struct failover *failover)
{
    failover->leaderless = failover->confirmed = failover->diverged = failover->cannot_serve =
        false;
    failover->holding = false; /* the client wakes them */
}

void failover_disconnect(struct failover *failover, const char *why)
{
    grpc_connection_fail(&failover->former, why);
    grpc_connection_close(&failover->former);
    grpc_connection_close(&failover->scout);
}

void failover_release(struct failover *failover)
{
    grpc_call_release(&failover->probe);
    grpc_call_release(&failover->scout_probe);
    grpc_call_release(&failover->barrier);
    list_remove(&failover->timer.link);
}
