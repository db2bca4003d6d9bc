/* Decides whether a write may enter the log: the member must be serving, and there must be backlog
 * capacity, quota and disk space.
 *
 * A write that exceeds the memory quota also raises the NOSPACE alarm, which makes every member
 * refuse writes until an operator clears it. Reads, deletions, compactions and releases of locks
 * (release.c) continue.
 *
 * Invariant: the alarm is raised only after a linearizable read. A member that is behind could
 * otherwise raise it again after the others have freed space. */
#include "replica/proposals/proposals.h"

#include "replica/proposals/release.h"
#include "replica/reads/reads.h"
#include "replica/storage/storage.h"

struct admission {
    struct replica *replica;
    struct request request; /* the read, and then the write that raises the alarm */
    uint64_t cost;          /* of the write that did not fit */
};

void admission_init(struct replica *r)
{
    r->admission = arena_zero(&r->parts, sizeof *r->admission);
    r->admission->replica = r;
}

/* The alarm waits while memory may come back by itself. */
static bool is_freeing_memory(struct replica *r)
{
    return store_compacting(machine_store(r->machine)) || compression_backlog(r) > 0 ||
           version_is_below_floor(r) || raise_is_due(r);
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct replica *r = container_of(request, struct admission, request)->replica;
    (void)result;
    if (status != STATUS_OK || !quota_is_full(r, r->admission->cost) || is_freeing_memory(r) ||
        machine_alarmed(r->machine, ALARM_NO_SPACE, 0))
        return;
    struct command command = {
        .kind = COMMAND_ALARM,
        .alarm = {.activate = true, .member = members_id(r, r->self), .alarm = ALARM_NO_SPACE}};
    replica_log(r, LOG_WARN,
                "the store has reached its quota: raising the NOSPACE alarm; see what "
                "fills it with `synod top --space`, delete keys, compact, "
                "and then disarm the alarm");
    request_init(request, request_ignore); /* the next refusal tries again */
    replica_submit(r, request, &command);
}

bool admission_has_space(struct replica *r, uint64_t cost)
{
    if (cost == 0)
        return true;
    if (journal_full(r->journal) || r->quorum_disks_full)
        return false;
    if (!quota_is_full(r, cost))
        return true;
    if (r->admission->request.kind == REQUEST_NONE &&
        !machine_alarmed(r->machine, ALARM_NO_SPACE, 0) && !is_freeing_memory(r)) {
        r->admission->cost = cost;
        request_init(&r->admission->request, on_fresh);
        replica_read(r, &r->admission->request);
    }
    return false;
}

/* A bulk command is refused at 75% of the quota, and raises no alarm there. */
static bool space_admits(struct replica *r, const struct command *command)
{
    uint64_t cost = command_cost(command) + operation_copies(machine_store(r->machine), command, 1);
    uint64_t quota = r->config.quota_bytes;
    const struct command_type *type = command_type(command->kind);
    if (type != NULL && type->overdraws && quota != 0 &&
        machine_keyspaces_size(r->machine) > quota + quota / 2 + replica_backlog_max(r))
        return false;
    if (cost > 0 && release_is_free(r, command))
        return true;
    bool bulk = cost > 0 && type != NULL && type->bulk;
    return !(bulk && quota_is_full(r, cost + quota / 4)) && admission_has_space(r, cost);
}

static enum status add_to_batch(struct replica *r, struct request *const *requests,
                                const struct command *commands, uint32_t count)
{
    enum status status = proposals_add(r, requests, commands, count, false);
    /* Only a write of keys may be larger. Other services size their replies by the usual limit. */
    bool of_keys = count == 1 && SERVICE_OF(commands->kind) == SERVICE_OF(COMMAND_PUT);
    if (status == STATUS_TOO_LARGE && of_keys && proposals_allow_large(r))
        return proposals_add(r, requests, commands, 1, true);
    return status;
}

/* Refuses all commands if the setup forbids one, because applying them would not. */
static bool setup_refuses(struct replica *r, struct request *const *requests,
                          const struct command *commands, uint32_t count)
{
    enum refusal refusal = REFUSAL_NONE;
    for (uint32_t i = 0; i < count && refusal == REFUSAL_NONE; i++)
        refusal = setup_admit(r->machine, &commands[i], requests[i]->who);
    for (uint32_t i = 0; i < count && refusal != REFUSAL_NONE; i++)
        request_refuse(requests[i], refusal);
    return refusal != REFUSAL_NONE;
}

void replica_submit_together(struct replica *r, struct request *const *requests,
                             const struct command *commands, uint32_t count)
{
    enum status status = replica_serving(r);
    ensure(count > 0 && count <= REPLICA_TOGETHER_MAX);
    if (status == STATUS_OK && setup_refuses(r, requests, commands, count))
        return;
    if (status == STATUS_OK && !proposals_admit(r, requests[0]->sender, commands, count))
        status = STATUS_BUSY;
    for (const struct command *command = commands; command < commands + count; command++) {
        if (status == STATUS_OK && !space_admits(r, command))
            status = STATUS_NO_SPACE;
    }
    if (status == STATUS_OK)
        status = add_to_batch(r, requests, commands, count);
    if (status == STATUS_OK)
        return;
    r->counts.proposals_failed += count;
    for (uint32_t i = 0; i < count; i++)
        request_finish(requests[i], status, NULL);
}

void replica_submit(struct replica *r, struct request *request, const struct command *command)
{
    replica_submit_together(r, &request, command, 1);
}

void admission_on_result(void *owner, uint64_t sequence, uint32_t index,
                         const struct result *result)
{
    struct replica *r = owner;
    if (result->refusal == REFUSAL_VALUE_DAMAGED)
        replica_log(r, LOG_ERROR,
                    "all members refused a put, because its value was damaged when this member "
                    "compressed it: check this machine's memory");
    struct request *request = proposals_request(r, sequence, index);
    if (request == NULL)
        return;
    if (result->refusal == REFUSAL_NO_SPACE &&
        release_retry(r, request, proposals_command(r, sequence, index)))
        return;
    request_finish(request, STATUS_OK, result);
}
