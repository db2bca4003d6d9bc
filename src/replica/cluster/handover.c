/* Handing the leadership over: because a client asks for it, because this member stops, or because
 * its disk hangs. */
#include "replica/internal.h"

#define HANG_NS SECOND /* a sync that takes less is slow, however short the election timeout is */

static struct request *transfer_request(const struct replica *r)
{
    return list_empty(&r->transfers) ? NULL : container_of(r->transfers.next, struct request, link);
}

/* It is done when the log names another lessor: then that one leads, and has written. The engine
 * gives a transfer up after an election timeout; as long again clients are served, then it is told
 * anew. */
static void transfer_tick(struct replica *r, uint64_t now)
{
    struct request *request = transfer_request(r);
    uint16_t lessor = lessor_node(r);
    if (request == NULL)
        return;
    if (lessor_round(r) > r->transfer_round && lessor != r->config.identity->self) {
        request_finish(request, lessor == r->transfer_node ? STATUS_OK : STATUS_NOT_LEADER, NULL);
    } else if (now >= request->deadline) {
        request_finish(request, STATUS_TIMEOUT, NULL);
    } else if (r->role == ROLE_LEADER && now >= r->transfer_again_ns) {
        r->transfer_again_ns = now + 2 * r->config.election_ns;
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = r->transfer_node});
    }
}

static void stop_tick(struct replica *r, uint64_t now)
{
    bool handed_over = r->role != ROLE_LEADER && replica_proposer(r) != NODE_NONE;
    if (r->stopped == NULL || r->stop_deadline == 0 || (!handed_over && now < r->stop_deadline))
        return;
    r->stop_deadline = 0;
    r->stopped(r->stop_owner);
}

/* A leader whose disk hangs or is full holds everybody back, but its heartbeats do not: it hands
 * over, unless somebody has said to whom. There is no timer of its own, for a leader wakes with
 * every heartbeat. */
static void stall_tick(struct replica *r, uint64_t now)
{
    uint64_t durable = journal_durable(r->journal);
    uint64_t patience = r->config.election_ns > HANG_NS ? r->config.election_ns : HANG_NS;
    bool idle = durable == journal_last(r->journal) && !journal_starves(r->journal);
    if (durable != r->durable_seen || idle) {
        r->durable_seen = durable;
        r->durable_ns = now;
    } else if (now - r->durable_ns >= patience && r->role == ROLE_LEADER &&
               r->era.configuration.count > 1 && transfer_request(r) == NULL) {
        r->durable_ns = now;
        replica_log(r, LOG_WARN, "this member's disk is stuck, or it was paused: it hands over",
                    "");
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = ranks_heir(r)});
    }
}

void handover_tick(struct replica *r, uint64_t now)
{
    transfer_tick(r, now);
    stop_tick(r, now);
    stall_tick(r, now);
}

uint64_t handover_wake(const struct replica *r)
{
    bool stopping = r->stopped != NULL && r->stop_deadline != 0;
    return requests_wake(&r->transfers, stopping ? r->stop_deadline : TIME_NEVER);
}

void handover_cancel(struct replica *r)
{
    if (transfer_request(r) != NULL)
        request_finish(transfer_request(r), STATUS_STOPPED, NULL);
}

void replica_transfer(struct replica *r, struct request *request, uint64_t member)
{
    enum status status = STATUS_NOT_FOUND;
    uint16_t node = NODE_NONE;
    member_set voters = configuration_voters(&r->era.configuration);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (r->era.configuration.members[i].id == member && (voters >> i & 1) != 0) {
            node = r->era.configuration.members[i].node;
            status = STATUS_OK;
        }
    }
    if (r->role != ROLE_LEADER)
        status = STATUS_NOT_LEADER;
    else if (transfer_request(r) != NULL)
        status = STATUS_BUSY;
    if (status != STATUS_OK || node == r->config.identity->self) {
        request_finish(request, status, NULL);
        return;
    }
    r->transfer_node = node;
    request->kind = REQUEST_TRANSFER;
    request->deadline = replica_clock(r) + r->request_timeout_ns;
    list_push(&r->transfers, &request->link);
    r->transfer_round = r->ballot.round > lessor_round(r) ? r->ballot.round : lessor_round(r);
    r->transfer_again_ns = 0;
}

void replica_stop(struct replica *r, void *owner, void (*stopped)(void *owner))
{
    r->stop_owner = owner;
    if (r->failed || !r->started || r->role != ROLE_LEADER || r->era.configuration.count == 1) {
        stopped(owner);
        return;
    }
    /* The handing over begins only when its lease for reads has run out. */
    r->stop_deadline = replica_clock(r) + r->config.lease_ns + r->config.election_ns;
    r->stopped = stopped;
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = ranks_heir(r)});
    replica_turn(r);
}
