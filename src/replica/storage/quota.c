/* Room for writes. Past the memory quota they are refused before the log, with reads, deletions and
 * compaction going on, and the alarm is raised that has every member refuse them until somebody
 * lowers it. Where the disk is full this member alone refuses them, until there is room again; and
 * all do when so many disks are full that nothing can be decided.
 *
 * Invariant: the alarm is never raised by a state that is behind. A member that has not yet
 * seen how the others made room would take it away from them again. */
#include "replica/internal.h"

#define FULL_NS (3 * SECOND)            /* a peer whose disk is full says so every second */
#define CEILING_MIN (UINT64_C(1) << 20) /* even if keys have taken everything */

#define BOOST_SCARCE 8U /* a slice of compaction then takes a few milliseconds */
#define BOOST_OVERDRAWN 64U

uint64_t space_used(const struct replica *r)
{
    return store_size(machine_store(r->machine)) + machine_keyspaces_size(r->machine);
}

/* Is more in memory than the quota and so many tenths of it? */
static bool exceeds_quota(const struct replica *r, uint64_t tenths)
{
    uint64_t quota = r->config.quota_bytes;
    uint64_t used = space_used(r);
    return quota != 0 && used > quota && used - quota > quota / 10 * tenths;
}

uint64_t space_headroom(const struct replica *r)
{
    uint64_t quota = r->config.quota_bytes;
    if (quota == 0 || quota > INT64_MAX)
        return INT64_MAX;
    return quota / 10 + quota - min_u64(space_used(r), quota);
}

/* While a compaction is pending, superseded versions do not count against the quota. They still
 * take memory: above 110% of the quota the compaction gets priority (make_room), and above 120%
 * writes are refused until it has freed enough. */
static bool is_full(const struct replica *r, uint64_t cost)
{
    const struct store *store = machine_store(r->machine);
    uint64_t quota = r->config.quota_bytes;
    uint64_t size = store_compacting(store) ? store_size_in_use(store) : store_size(store);
    return (quota != 0 && size + machine_keyspaces_size(r->machine) + cost >= quota) ||
           exceeds_quota(r, 2);
}

uint64_t space_backlog(const struct replica *r)
{
    uint64_t part = r->config.quota_bytes / 8;
    if (r->config.quota_bytes == 0 || part > BACKLOG_BYTES_MAX)
        return BACKLOG_BYTES_MAX;
    return part < BACKLOG_BYTES_MIN ? BACKLOG_BYTES_MIN : part;
}

uint64_t space_ceiling(const struct replica *r, unsigned keyspace)
{
    uint64_t part = r->config.quota_bytes / 8 * 7;
    uint64_t others = store_size(machine_store(r->machine)) + machine_keyspaces_size(r->machine) -
                      keyspace_size(machine_keyspace(r->machine, keyspace));
    if (r->config.quota_bytes == 0)
        return 0;
    return others + CEILING_MIN < part ? part - others : CEILING_MIN;
}

bool space_scarce(const struct replica *r)
{
    uint64_t quota = r->config.quota_bytes;
    return quota != 0 && store_compacting(machine_store(r->machine)) &&
           space_used(r) >= quota / 8 * 7;
}

/* Refusing writes would not be enough, because they also arrive through other members. */
static void make_room(struct replica *r)
{
    struct store *store = machine_store(r->machine);
    if (!store_compacting(store))
        return;
    bool overdrawn = exceeds_quota(r, 1);
    store_work_boost(store, overdrawn ? BOOST_OVERDRAWN : space_scarce(r) ? BOOST_SCARCE : 1);
    if (overdrawn && store_cancel_backups(store) > 0)
        replica_log(r, LOG_WARN,
                    "cancelled a backup that blocked a compaction while the store was over its "
                    "quota: read backups faster, or raise --quota-backend-bytes");
    if (overdrawn && store_work_blocked(store))
        snapshots_postpone(r);
    r->store_work |= !store_work_blocked(store); /* a saver may have moved on, or ended */
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct replica *r = container_of(request, struct replica, space.request);
    (void)result;
    if (status != STATUS_OK || !is_full(r, r->space.cost) ||
        store_compacting(machine_store(r->machine)) ||
        machine_alarmed(r->machine, ALARM_NO_SPACE, 0))
        return;
    struct command command = {
        .kind = COMMAND_ALARM,
        .alarm = {.activate = true, .member = members_id(r, r->self), .alarm = ALARM_NO_SPACE}};
    replica_log(r, LOG_WARN,
                "the store has used up its quota: alarm NOSPACE; delete, compact, then lower the "
                "alarm");
    request_init(request, request_ignore); /* the next refusal tries again */
    replica_submit(r, request, &command);
}

/* --- Disks ----------------------------------------------------------------------------------- */

void space_on_full(struct replica *r, int place)
{
    r->space.full_ns[place] = r->space.full_last_ns = replica_now(r) + FULL_NS;
}

void space_on_era(struct replica *r)
{
    memset(r->space.full_ns, 0, sizeof r->space.full_ns);
}

static void tell_full(struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        if (node != r->self)
            replica_send(r, node, &(struct message){.kind = MESSAGE_FULL}, NULL);
    }
}

member_set space_with_room(const struct replica *r, uint64_t now)
{
    member_set room = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        room |= (member_set)(r->space.full_ns[i] <= now) << i;
    return room;
}

bool replica_writable(const struct replica *r)
{
    return replica_proposer(r) != NODE_NONE && !journal_full(r->journal) &&
           quorum_phase2(&r->era.configuration.quorums, space_with_room(r, replica_now(r)));
}

static void note(struct replica *r, bool *known, bool full, const char *begins, const char *ends)
{
    if (full != *known)
        replica_log(r, full ? LOG_WARN : LOG_INFO, full ? begins : ends);
    *known = full;
}

void space_tick(struct replica *r, uint64_t now)
{
    struct space *s = &r->space;
    bool full = journal_full(r->journal);
    make_room(r);
    if (full && time_for(&s->look_ns, now, SECOND)) {
        journal_try_again(r->journal);
        if (journal_starves(r->journal))
            tell_full(r);
    }
    note(r, &s->peers_full,
         now < s->full_last_ns &&
             !quorum_phase2(&r->era.configuration.quorums, space_with_room(r, now)),
         "the disks of other members are full: writes are refused until there is room on them",
         "there is room on the disks of other members again: writes are taken");
    note(r, &s->disk_full, full, "the disk is full: this member refuses writes until there is room",
         "there is room on the disk again: this member takes writes");
}

uint64_t space_wake(const struct replica *r)
{
    return journal_full(r->journal) ? r->space.look_ns : TIME_NEVER;
}

bool space_for(struct replica *r, uint64_t cost)
{
    if (cost == 0)
        return true;
    if (journal_full(r->journal) || r->space.peers_full)
        return false;
    if (!is_full(r, cost))
        return true;
    if (r->space.request.kind == REQUEST_NONE && !machine_alarmed(r->machine, ALARM_NO_SPACE, 0) &&
        !store_compacting(machine_store(r->machine))) {
        r->space.cost = cost;
        request_init(&r->space.request, on_fresh);
        replica_read(r, &r->space.request);
    }
    return false;
}

bool space_admits(struct replica *r, const struct command *command)
{
    uint64_t cost = command_cost(command) + operation_copies(machine_store(r->machine), command, 1);
    uint64_t quota = r->config.quota_bytes;
    const struct command_type *type = command_type(command->kind);
    if (type != NULL && type->overdraws && quota != 0 &&
        machine_keyspaces_size(r->machine) > quota + quota / 2 + space_backlog(r))
        return false;
    bool bulk = cost > 0 && type != NULL && type->bulk;
    return !(bulk && is_full(r, cost + quota / 4)) && space_for(r, cost);
}
