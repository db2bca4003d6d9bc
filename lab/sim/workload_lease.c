/*
 * Lease clients and the `lease` oracle. A lease lasts as long as its client was told, across leader
 * changes and with any clock drift within the bound. A lease that was reported gone never
 * reappears, and a lease that is not renewed expires.
 *
 * Invariant: a TTL is counted in true time from when the client sent its request, less the maximum
 * drift of a member's clock, and without outages (service.c).
 */
#include "sim/draw.h"
#include "sim/workload_internal.h"

#include <stdio.h>

#define RECENT 6u
#define MILLION 1000000

/* Ids are assigned consecutively from 1. */
static struct known_lease *known(struct workload *w, int64_t id)
{
    return id >= 1 && id <= w->leases_count ? &w->leases[id - 1] : NULL;
}

int64_t lease_pick(struct workload *w)
{
    if (w->leases_count == 0)
        return 0;
    uint32_t recent = w->leases_count < RECENT ? w->leases_count : RECENT;
    return w->leases_count - (int64_t)prng_below(w->prng, recent);
}

int64_t lease_reserve(struct workload *w, int64_t ttl)
{
    w->leases =
        sim_grow(w->mem, w->leases, &w->leases_capacity, w->leases_count + 1, sizeof *w->leases);
    w->leases[w->leases_count] = (struct known_lease){.id = w->leases_count + 1, .ttl = ttl};
    return ++w->leases_count;
}

void lease_note_use(struct workload *w, int64_t id)
{
    known(w, id)->asked_ns = sim_now(w->sim);
}

static uint64_t lifetime(const struct workload *w, int64_t ttl)
{
    uint64_t ns = (uint64_t)ttl * WORKLOAD_S;
    return ns - ns / MILLION * w->options->drift - WORKLOAD_MS;
}

static uint64_t alive_until(const struct ask *ask, int64_t ttl)
{
    return ask->call_ns + lifetime(ask->workload, ttl);
}

/* --- Expiry ---------------------------------------------------------------------------------- */

static void check_ended(struct workload *w, const struct known_lease *lease)
{
    const struct truth_lease *truth = truth_lease(w->truth, lease->id);
    if (truth == NULL || truth->slot_ended == 0 || !truth->expired || lease->revoking ||
        !lease->granted)
        return;
    uint64_t early = sim_ended_early(w->sim, RENEWAL_OF_LEASE, lease->alive_until,
                                     lifetime(w, lease->ttl), truth->ended_ns);
    if (early > 0)
        workload_violation(w, "lease", "a lease ended before its time (id, ms too early)", NULL,
                           lease->id, (int64_t)(early / WORKLOAD_MS));
}

/* A new lessor could start from the checkpoint at any time, so it must never promise less than the
 * lease's holder was told. */
static void check_checkpoint(struct workload *w, const struct known_lease *lease)
{
    const struct truth_lease *truth = truth_lease(w->truth, lease->id);
    if (truth == NULL || truth->slot_ended != 0 || truth->remaining == 0 || !lease->granted)
        return;
    uint64_t end = sim_now(w->sim) + (uint64_t)truth->remaining * WORKLOAD_S;
    if (end < lease->alive_until)
        workload_violation(w, "lease", "a checkpoint would end a lease early (id, ms too early)",
                           NULL, lease->id, (int64_t)((lease->alive_until - end) / WORKLOAD_MS));
}

void lease_on_checkpoint(void *owner, const struct truth_lease *truth)
{
    const struct known_lease *lease = known(owner, truth->id);
    if (lease != NULL)
        check_checkpoint(owner, lease);
}

void lease_on_ended(void *owner, const struct truth_lease *truth)
{
    struct workload *w = owner;
    struct known_lease *lease = known(w, truth->id);
    if (lease == NULL)
        return;
    check_ended(w, lease);
    if (!truth->expired || truth->keys_ended == 0)
        return;
    /* No client asked for the expiry, but the history must allow its keys to be gone from now
     * on. */
    struct history_op op = {.kind = HISTORY_REVOKE, .lease = truth->id};
    struct history_request request = {.then = &op, .then_count = 1};
    w->lost = sim_grow(w->mem, w->lost, &w->lost_capacity, w->lost_count + 1, sizeof *w->lost);
    struct lost_write *lost = &w->lost[w->lost_count++];
    lost->expired = truth;
    lost->history = history_call(w->history, w->options->clients, ++w->clock, &request);
}

/* Whether the request is about the lease that currently has this id. */
static bool current(const struct ask *ask, const struct known_lease *lease)
{
    return ask->epoch == lease->epoch;
}

/* Whether clients had already seen the lease's end when this request was sent. */
static bool gone_before(const struct ask *ask, const struct known_lease *lease)
{
    const struct truth_lease *truth = truth_lease(ask->workload->truth, lease->id);
    return current(ask, lease) && truth != NULL && truth->slot_ended != 0 &&
           truth->slot_ended <= ask->complete;
}

/* Whether the lease must have existed ever since this request was sent. */
static bool alive_since(const struct ask *ask, const struct known_lease *lease)
{
    return current(ask, lease) && lease->granted && !lease->revoking &&
           lease->slot <= ask->complete && sim_now(ask->workload->sim) < lease->alive_until;
}

/* Schedules the next request of the lease's holder. */
static void plan_next(struct ask *ask, const struct known_lease *lease)
{
    struct workload *w = ask->workload;
    struct client *c = &w->clients[ask->client];
    if (!c->holder || c->held != lease->id || c->held_epoch != lease->epoch)
        return;
    uint64_t now = sim_now(w->sim);
    uint64_t third = (uint64_t)lease->ttl * WORKLOAD_S / 3;
    c->wake_at = now + third / 2 + prng_below(w->prng, third);
    if (draw_percent(w->prng, 25) && lease->alive_until > now + 50 * WORKLOAD_MS)
        c->wake_at = lease->alive_until - 50 * WORKLOAD_MS + prng_below(w->prng, 200 * WORKLOAD_MS);
}

/* --- Answers --------------------------------------------------------------------------------- */

static void lease_granted(struct ask *ask, struct known_lease *lease, const struct result *result)
{
    struct workload *w = ask->workload;
    const struct truth_lease *truth = truth_lease(w->truth, lease->id);
    if (!current(ask, lease))
        return;
    if (truth == NULL || truth->ttl != lease->ttl || LEASE_RESULT(result)->ttl != lease->ttl) {
        workload_violation(w, "answer", "an acknowledged lease is not in the log", ask, lease->id,
                           LEASE_RESULT(result)->ttl);
        return;
    }
    lease->granted = true;
    lease->slot = truth->slot_granted;
    lease->alive_until = alive_until(ask, lease->ttl);
    w->counts.leases++;
    if (w->oracle->complete < truth->slot_granted)
        w->oracle->complete = truth->slot_granted;
    check_ended(w, lease);
}

static void lease_revoked(struct ask *ask, struct known_lease *lease)
{
    struct workload *w = ask->workload;
    if (!current(ask, lease))
        return;
    const struct truth_lease *truth = truth_lease(w->truth, lease->id);
    if (truth == NULL || truth->slot_ended == 0) {
        workload_violation(w, "answer", "an acknowledged revocation is not in the log", ask,
                           lease->id, 0);
    } else if (w->oracle->complete < truth->slot_ended) {
        w->oracle->complete = truth->slot_ended;
    }
}

static bool lease_answered(struct ask *ask, enum status status, enum refusal refusal)
{
    lease_note_use(ask->workload, ask->lease);
    return ask_answered(ask, status, refusal);
}

static void on_lease_written(struct request *request, enum status status,
                             const struct result *result)
{
    struct ask *ask = container_of(request, struct ask, request);
    struct workload *w = ask->workload;
    struct known_lease *lease = known(w, ask->lease);
    if (ask->kind == ASK_REVOKE && status == STATUS_OK && current(ask, lease))
        lease->revocations--;
    /* An id is reused only when it is certainly free. */
    if (ask->kind == ASK_GRANT && status == STATUS_OK && result->refusal == REFUSAL_LEASE_EXISTS)
        workload_violation(w, "lease", "a lease that nobody has exists", ask, lease->id, 0);
    if (lease_answered(ask, status, status == STATUS_OK ? result->refusal : REFUSAL_NONE)) {
        if (ask->kind == ASK_GRANT) {
            lease_granted(ask, lease, result);
            plan_next(ask, lease);
        } else {
            (void)history_ok(w->history, ask->history, ++w->clock, result->revision, true);
            lease_revoked(ask, lease);
            oracle_complete(w->oracle, result->revision);
            if (draw_percent(w->prng, 60))
                w->clients[ask->client].probe = ask->lease;
        }
    }
    ask_end(ask);
}

static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    struct ask *ask = container_of(request, struct ask, request);
    struct workload *w = ask->workload;
    struct known_lease *lease = known(w, ask->lease);
    if (lease_answered(ask, status, REFUSAL_NONE)) {
        int64_t ttl = LEASE_RESULT(result)->ttl;
        if (ttl <= 0 && w->clients[ask->client].held == lease->id)
            w->clients[ask->client].held = 0;
        if (ttl <= 0 && alive_since(ask, lease)) {
            workload_violation(w, "lease", "a lease that lives was not renewed", ask, lease->id,
                               ttl);
        } else if (ttl > 0 && gone_before(ask, lease)) {
            workload_violation(w, "lease", "a lease was renewed after its end", ask, lease->id,
                               ttl);
        } else if (ttl > 0 && current(ask, lease) && ttl != lease->ttl) {
            workload_violation(w, "lease", "a renewal tells another time to live", ask, lease->id,
                               ttl);
        } else if (ttl > 0 && current(ask, lease) && lease->granted) {
            uint64_t until = alive_until(ask, ttl);
            if (until > lease->alive_until)
                lease->alive_until = until;
            check_ended(w, lease);
            check_checkpoint(w, lease);
            plan_next(ask, lease);
        }
    }
    ask_end(ask);
}

static void on_queried(struct request *request, enum status status, const struct result *result)
{
    struct ask *ask = container_of(request, struct ask, request);
    struct workload *w = ask->workload;
    struct known_lease *lease = known(w, ask->lease);
    if (lease_answered(ask, status, REFUSAL_NONE)) {
        int64_t ttl = LEASE_RESULT(result)->ttl;
        if (ttl < 0 && alive_since(ask, lease))
            workload_violation(w, "lease", "a lease that lives is not known", ask, lease->id, ttl);
        else if (ttl >= 0 && gone_before(ask, lease))
            workload_violation(w, "lease", "a lease is known after its end", ask, lease->id, ttl);
        else if (ttl > lease->ttl && current(ask, lease))
            workload_violation(w, "lease", "a lease has more left than it was given", ask,
                               lease->id, ttl);
    }
    ask_end(ask);
}

/* --- Requests -------------------------------------------------------------------------------- */

/* A lease that has certainly ended, and has no pending revocation that could hit a reused id. */
static struct known_lease *lease_gone(struct workload *w)
{
    struct known_lease *lease = known(w, lease_pick(w));
    const struct truth_lease *truth = lease == NULL ? NULL : truth_lease(w->truth, lease->id);
    bool gone = truth != NULL && truth->slot_ended != 0 &&
                truth->slot_ended <= w->oracle->complete && lease->granted &&
                lease->revocations == 0;
    return gone ? lease : NULL;
}

static struct known_lease *lease_new(struct workload *w)
{
    struct known_lease *lease = lease_gone(w);
    if (lease != NULL && draw_percent(w->prng, 50)) {
        *lease = (struct known_lease){.id = lease->id, .epoch = lease->epoch + 1};
        return lease;
    }
    return known(w, lease_reserve(w, 0));
}

static struct known_lease *lease_grant(struct workload *w, uint32_t client, uint32_t index)
{
    int64_t least = lease_ttl_min(sim_replica(w->sim, index));
    struct known_lease *lease = lease_new(w);
    lease->ttl = least + (int64_t)prng_below(w->prng, 4);
    struct ask *ask = ask_new(w, ASK_GRANT, client, index);
    ask->lease = lease->id;
    ask->epoch = lease->epoch;
    ask->command = (struct command){.kind = COMMAND_LEASE_GRANT,
                                    .payload = LEASE_PAYLOAD(.id = lease->id, .ttl = lease->ttl)};
    ask_submit(ask);
    return lease;
}

static void lease_put(struct workload *w, uint32_t client, uint32_t index, int64_t id)
{
    struct command command = {.kind = COMMAND_PUT};
    char raw[24];
    int size = snprintf(raw, sizeof raw, "l%lld", (long long)id);
    command.put.key = arena_copy(&w->arena, bytes_of(raw, (size_t)size));
    command.put.value = workload_value(w);
    command.put.lease = id;
    if (!workload_admit(w, &command))
        return;
    struct ask *ask = ask_new(w, ASK_WRITE, client, index);
    ask->command = command;
    history_note(ask);
    ask_submit(ask);
}

static struct ask *lease_ask_new(struct workload *w, enum ask_kind kind, uint32_t client,
                                 uint32_t index, struct known_lease *lease)
{
    struct ask *ask = ask_new(w, kind, client, index);
    lease->asked_ns = sim_now(w->sim);
    ask->lease = lease->id;
    ask->epoch = lease->epoch;
    return ask;
}

static void lease_send(struct workload *w, enum ask_kind kind, uint32_t client, uint32_t index,
                       struct known_lease *lease)
{
    ask_submit(lease_ask_new(w, kind, client, index, lease));
}

static void lease_ask_revoke(struct workload *w, uint32_t client, uint32_t index,
                             struct known_lease *lease)
{
    struct ask *ask = lease_ask_new(w, ASK_REVOKE, client, index, lease);
    lease->revoking = true;
    lease->revocations++;
    ask->command =
        (struct command){.kind = COMMAND_LEASE_REVOKE, .payload = LEASE_PAYLOAD(.id = lease->id)};
    history_note(ask);
    ask_submit(ask);
}

void lease_ask(struct workload *w, uint32_t client, uint32_t index)
{
    uint64_t what = prng_below(w->prng, 10);
    if (w->leases_count == 0 || what < 2) {
        (void)lease_grant(w, client, index);
        return;
    }
    int64_t id = lease_pick(w);
    if (what < 5) {
        lease_put(w, client, index, id);
        return;
    }
    struct known_lease *lease = known(w, id);
    if (what == 5)
        lease_ask_revoke(w, client, index, lease);
    else
        lease_send(w, what == 6 ? ASK_QUERY : ASK_RENEW, client, index, lease);
}

/* Prefers a paused member, which may still believe that it is the lessor when it resumes. */
void lease_probe(struct workload *w, uint32_t client)
{
    struct known_lease *lease = known(w, w->clients[client].probe);
    uint32_t members = sim_members(w->sim);
    uint32_t index = (uint32_t)prng_below(w->prng, members);
    w->clients[client].probe = 0;
    for (uint32_t i = 0; i < members && !sim_paused(w->sim, index); i++)
        index = (index + 1) % members;
    if (workload_up(w, index))
        lease_send(w, draw_percent(w->prng, 70) ? ASK_RENEW : ASK_QUERY, client, index, lease);
}

/* Usually renews in time, sometimes just as the lease expires, and eventually gives it up. */
void lease_hold(struct workload *w, uint32_t client, uint32_t index)
{
    struct client *c = &w->clients[client];
    struct known_lease *lease = known(w, c->held);
    if (lease == NULL || lease->epoch != c->held_epoch || lease->revoking) {
        lease = lease_grant(w, client, index);
        c->held = lease->id;
        c->held_epoch = lease->epoch;
        return;
    }
    uint64_t what = prng_below(w->prng, 20);
    if (what == 0)
        c->held = 0; /* let it expire */
    else if (what == 1)
        lease_ask_revoke(w, client, index, lease);
    else if (what < 5)
        lease_put(w, client, index, lease->id);
    else
        lease_send(w, what == 5 ? ASK_QUERY : ASK_RENEW, client, index, lease);
}

void lease_submit(struct ask *ask)
{
    struct replica *replica = sim_replica(ask->workload->sim, ask->index);
    if (ask->kind == ASK_RENEW) {
        request_init(&ask->request, on_renewed);
        lease_renew(replica, &ask->request, ask->lease);
    } else if (ask->kind == ASK_QUERY) {
        request_init(&ask->request, on_queried);
        lease_query(replica, &ask->request, ask->lease);
    } else {
        request_init(&ask->request, on_lease_written);
        replica_submit(replica, &ask->request, &ask->command);
    }
}

/* --- Final checks ---------------------------------------------------------------------------- */

/* An unused lease must expire within its TTL after the latest of: its grant, the last request about
 * it, the last change of lessor, and the end of the safety phase. Some slack allows for committing
 * the expiry. Short pauses of the leader must not keep changing the lessor, so those changes do not
 * count. */
bool lease_overdue(const struct workload *w, const struct truth_lease *truth)
{
    uint64_t slack = 4 * w->options->election_ns + 10 * WORKLOAD_S;
    uint64_t ttl = (uint64_t)truth->ttl * WORKLOAD_S;
    uint64_t from = max_u64(w->calm_ns, w->options->leader_pause_ns == 0 ? w->truth->lessor_ns : 0);
    if (truth->id >= 1 && truth->id <= w->leases_count && w->leases[truth->id - 1].asked_ns > from)
        from = w->leases[truth->id - 1].asked_ns;
    from = max_u64(from, sim_slow_quorum_end(w->sim)); /* its commits stop the timers for long */
    from = truth->granted_ns > from ? truth->granted_ns : from;
    return w->calm && truth->slot_ended == 0 && sim_now(w->sim) > from + ttl + ttl / 8 + slack;
}

void lease_judge(struct workload *w)
{
    const struct truth *t = w->truth;
    for (uint32_t i = 0; i < t->leases_count; i++) {
        if (lease_overdue(w, t->leases[i]))
            workload_violation(w, "lease", "a lease outlived its time", NULL, t->leases[i]->id,
                               t->leases[i]->ttl);
    }
}
