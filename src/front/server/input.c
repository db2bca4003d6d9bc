/* The input budget: memory held for requests that are still arriving or waiting.
 *
 * A connection may hold as much as is still free. One connection therefore gets at most half of
 * the budget, however many are open, and a busy connection is not limited by idle ones. A host
 * may hold three times what is free, so at most three quarters. Uploads that stop making progress
 * expire, so that their memory returns to the budget. */
#include "front/server/call.h"

/* Even when the budget is used up, a connection may hold this fraction of it (64 KiB of 256 MiB),
 * until the total reaches twice the budget. */
#define RESERVE_PART 4096u
/* Likewise for a host (16 MiB of 256 MiB), until the total exceeds the budget by a quarter. */
#define HOST_RESERVE_PART 16u
/* Stalls are counted in checks, not in elapsed time, so a pause of this member expires nothing. */
#define STALL_CHECKS 3u

static uint64_t total_held(const struct front *front)
{
    return atomic_load_explicit(&front->input_bytes, memory_order_relaxed);
}

static uint64_t session_held(const struct front_session *session)
{
    return atomic_load_explicit(&session->input_bytes, memory_order_relaxed);
}

static uint64_t host_held(const struct front_session *session)
{
    return atomic_load_explicit(&session->host->input_bytes, memory_order_relaxed);
}

static bool within_share(const struct front_session *session)
{
    const struct front *front = session->io->front;
    uint64_t budget = front->config.input_bytes_max;
    uint64_t total = total_held(front);
    /* Half of a small budget may be less than the largest write, as large as it is in JSON. */
    uint64_t largest = front->config.request_bytes_max * 3 / 2;
    uint64_t kept_free = max_u64(session_held(session), host_held(session) / 3);
    return total <= budget && kept_free + total <= max_u64(budget, 2 * largest);
}

/* One host's small requests can take the rest of the budget, but not the reserves beyond it. */
static bool within_reserve(const struct front_session *session)
{
    uint64_t budget = session->io->front->config.input_bytes_max;
    uint64_t total = total_held(session->io->front);
    uint64_t of_host = host_held(session);
    return (session_held(session) <= budget / RESERVE_PART && of_host <= budget &&
            total / 2 <= budget) ||
           (of_host <= budget / HOST_RESERVE_PART && total <= budget + budget / 4);
}

bool input_full(const struct front_session *session)
{
    return !within_share(session) && !within_reserve(session);
}

/* Small requests may exceed the share: a connection's large uploads must not block its own lease
 * renewals. */
bool input_admits(const struct front_session *session, size_t size)
{
    const struct front *front = session->io->front;
    uint64_t budget = front->config.input_bytes_max;
    return size <= CALL_STATE_INLINE || !input_full(session) ||
           (size <= FRONT_INPUT_SMALL && host_held(session) <= budget + budget / 8 &&
            session_held(session) + total_held(front) <= budget + budget / 2);
}

bool input_hold(struct front_session *session, size_t more, size_t less)
{
    uint64_t change = (uint64_t)more - less;
    atomic_fetch_add_explicit(&session->input_bytes, change, memory_order_relaxed);
    atomic_fetch_add_explicit(&session->io->front->input_bytes, change, memory_order_relaxed);
    atomic_fetch_add_explicit(&session->host->input_bytes, change, memory_order_relaxed);
    return more < less || !input_full(session);
}

/* --- Stalled uploads ---------------------------------------------------------------------------*/

bool input_stalled(struct front_socket *socket, uint8_t *silent_checks)
{
    if (++*silent_checks <= STALL_CHECKS)
        return false;
    limit_log_socket(socket, LIMIT_UPLOAD_STALL, "");
    return true;
}

static void on_stall_check(struct timer *timer)
{
    struct front_socket *socket = container_of(timer, struct front_socket, stall_timer);
    bool reading = !socket->io->waiting && !socket->stream.writing;
    if (!reading || socket->transport->check_uploads(socket))
        input_watch(socket);
}

void input_init(struct front_socket *socket)
{
    timer_init(&socket->stall_timer, on_stall_check);
}

void input_watch(struct front_socket *socket)
{
    if (!heap_contains(&socket->stall_timer.item))
        timer_set(&socket->io->timers, &socket->stall_timer,
                  socket->io->front->config.upload_stall_ms / STALL_CHECKS);
}
