/* Explains to the operator why this member cannot vote yet, and what to do about it. */
#include "replica/recovery/state.h"

/* Peers that have reported a loss. Others count as lost only while behind or unconfirmed. */
static member_set without_data(const struct replica *r)
{
    member_set set = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set |= (member_set)r->handshakes->of[i].lost << i;
    return set;
}

#define TO_ADD "`synod apply DIR` or `synod member add`"

static const char awaits_add[] =
    "this member has no data, and never bootstraps, because a cluster may exist already. Unless it "
    "is a member there, add it with " TO_ADD ". It then joins by itself, if --initial-cluster "
    "lists a running member. To create a new cluster instead, stop all members of the old one, and "
    "erase this data directory";

static const char restored_waits[] =
    "this member was restored from a backup, but has heard of a running cluster, so it never "
    "bootstraps. It joins if that cluster began with this data directory: start the other members. "
    "To restore the cluster instead, stop all members, restore each one into an empty data "
    "directory, including this one, and only then start them";

/* The members that keep a restored cluster from bootstrapping, although they run. */
static member_set not_restored(const struct replica *r)
{
    if (r->config.identity->generation == 0 || metadata_cluster_exists(r))
        return 0;
    member_set set = without_data(r) | bootstrap_foreign(r);
    if (voter_is_new(r))
        return set & ~r->config.absent;
    bool certain = peers_await_restore(r) || reported(r, VOTER_UNKNOWN) == others(r);
    return certain ? set | (member_set)1 << self_index(r) : 0;
}

/* For an empty member with --initial-cluster-state join. NULL: the usual texts apply. */
static const char *on_request_text(const struct replica *r, member_set *ret_members,
                                   enum replica_cause *ret_cause)
{
    *ret_members = voter_is_new(r) ? bootstrap_foreign(r) : 0;
    if (voter_is_waiting(r)) {
        *ret_cause = CAUSE_NOT_ADDED;
        return awaits_add;
    }
    if (*ret_members != 0) {
        *ret_cause = CAUSE_OTHER_SETTINGS;
        return "no bootstrap is possible, because these members have other settings or run in "
               "another cluster. To create a cluster, restart all members with the same "
               "--initial-cluster, --initial-cluster-token and --engine, and then ask for a "
               "bootstrap. To join their cluster, add this member with " TO_ADD;
    }
    if (r->metadata->vote.held) {
        *ret_cause = CAUSE_NOT_ASKED;
        return "this member has no data, has heard of no cluster, and creates none by itself. To "
               "create a new cluster, run `synod apply DIR --bootstrap`, or set bootstrap=true in "
               "the Helm chart. If the cluster exists, do not: start its members, and check that "
               "--initial-cluster lists one of them";
    }
    return NULL;
}

/* For a restored cluster that has not bootstrapped. NULL: the usual texts apply. */
static const char *restore_text(const struct replica *r, member_set *ret_members,
                                enum replica_cause *ret_cause)
{
    *ret_members = 0;
    if (voter_is_waiting(r) && voter_is_restored(r)) {
        *ret_cause = CAUSE_RESTORED;
        return restored_waits;
    }
    if (voter_is_waiting(r))
        return NULL;
    *ret_members = not_restored(r);
    if (*ret_members == 0)
        return NULL;
    if (voter_is_new(r) && (*ret_members & ~bootstrap_foreign(r)) != 0)
        return "the restored cluster cannot bootstrap, because these members have met a cluster "
               "from an earlier restore, or lack the restored data: if it has not served clients "
               "yet, stop all members, restore each one into an empty data directory from the same "
               "snapshot, and only then start them. Otherwise see doc/operations/disks.md";
    return "the restored cluster cannot bootstrap, because these members were not restored, were "
           "restored differently, or have lost their data: if it has not served clients yet, stop "
           "them, move their data directories aside, and restore them from the same snapshot with "
           "the same flags and release, or repeat the import. Otherwise see "
           "doc/operations/disks.md";
}

static bool is_empty(const struct replica *r)
{
    return voter_is_waiting(r) || (voter_is_new(r) && machine_slot(r->machine) == 0);
}

/* An empty member has the first configuration, whose silent members may have been replaced. */
static const char *lost_text(const struct replica *r, member_set *silent)
{
    const struct identity *identity = r->config.identity;
    if (machine_slot(r->machine) != 0 || identity->members_count == identity->initial_members)
        return "this member has lost data, and cannot vote until these members answer or a quorum "
               "of intact members restores its vote; start those that are down, unless they "
               "were removed";
    *silent = 0;
    return "this member has lost data, and cannot vote until it has caught up: start all current "
           "members, and see synod status";
}

/* NULL if there is nothing to report. `ret_members` gets the members that the message refers to.
 * `ret_cause` is set only if the message has a code. */
static const char *warning_text(const struct replica *r, member_set *ret_members,
                                enum replica_cause *ret_cause)
{
    bool is_new = r->metadata->vote.status == VOTER_NEW;
    const char *text = restore_text(r, ret_members, ret_cause);
    if (text == NULL && r->config.on_request && is_empty(r))
        text = on_request_text(r, ret_members, ret_cause);
    if (text != NULL)
        return text;
    *ret_members = others(r) & ~reported(r, VOTER_UNKNOWN) & ~(is_new ? r->config.absent : 0);
    if (r->metadata->vote.status == VOTER_INTACT) {
        *ret_members |= without_data(r);
        return "the data directory was copied or moved, and may be out of date: this member does "
               "not vote until every other voter has confirmed it, and these are unreachable or "
               "have lost their own data. If this directory is the member's latest state, restart "
               "it once with --data-dir-moved; with an old copy that flag can lose acknowledged "
               "writes";
    }
    if (voter_is_waiting(r))
        return "the cluster already exists, so this member waits to join it instead of "
               "bootstrapping. If it was removed, run `synod member add`, and it joins by itself. "
               "Otherwise restart it with a running member in --initial-cluster. To create a new "
               "cluster instead, stop all members of the old one, and erase this data directory";
    if (is_new && machine_slot(r->machine) == 0 && bootstrap_foreign(r) != 0) {
        *ret_members = bootstrap_foreign(r);
        return "these members run in another cluster, so this member does not bootstrap. To join "
               "them, run `synod member add`. To create a new cluster, start all members with the "
               "same --initial-cluster, --initial-cluster-token and --engine, and with empty data "
               "directories, because a directory with data overrides those flags";
    }
    if (*ret_members != 0 && is_new)
        return "waiting for the remaining initial members to start. To bootstrap without one that "
               "has never had data, name it in --initial-cluster-without";
    if (*ret_members != 0)
        return lost_text(r, ret_members);
    *ret_members = reported(r, VOTER_LOST);
    if (is_new && (*ret_members & ~without_data(r)) != 0) {
        *ret_members &= ~without_data(r);
        *ret_cause = CAUSE_PEERS_NOT_ASKED;
        return "waiting for these initial members to be asked for the bootstrap too. A member "
               "forgets the request when it restarts: run `synod apply DIR --bootstrap` again";
    }
    if (is_new && *ret_members != 0)
        return "no member has the cluster's bootstrap record, and these members have lost their "
               "data: if the cluster never served clients, restart them with empty data "
               "directories";
    member_set present = reported(r, VOTER_NEW) | (member_set)1 << self_index(r);
    if (is_new && !quorum_phase2(&r->era.configuration.quorums, present))
        return "bootstrapping a cluster needs more than half of its members: start some of those "
               "that --initial-cluster-without names";
    if (is_new && replica_now(r) < r->voter->listen_ns + WARN_INTERVAL_NS)
        return NULL;
    if (is_new)
        return "the bootstrap is waiting, because another initial member still expects a peer: "
               "check the members' logs, and give all of them the same --initial-cluster-without";
    if ((*ret_members & ~without_data(r)) != 0) {
        *ret_members &= ~without_data(r);
        return "this member has lost data, and cannot recover from these members yet: they are "
               "catching up, or their data directories are unconfirmed copies; see their logs";
    }
    if (!recovery_possible(&r->era.configuration, r->handshakes->of))
        return "so many members have lost their data that none of them can vote again; the "
               "remaining data can still be read and backed up: see doc/operations/disks.md";
    return NULL;
}

void voter_warn(struct replica *r, uint64_t now)
{
    member_set members;
    enum replica_cause cause;
    const char *what = NULL;
    if (!voter_is_intact(r) && !r->metadata->vote.refuses && now >= r->handshakes->warn_ns &&
        (members_vote(r) || r->metadata->vote.status == VOTER_NEW))
        what = warning_text(r, &members, &cause);
    if (what == NULL)
        return;
    r->handshakes->warn_ns = now + WARN_INTERVAL_NS;
    members_log(r, LOG_WARN, what, members);
}

static enum replica_state state_of(const struct replica *r)
{
    if (r->awaits_return || r->removal_evident || members_removed(r, r->self))
        return REPLICA_REMOVED;
    if (voter_is_new(r) && is_empty(r))
        return r->metadata->vote.held ? REPLICA_AWAITS_REQUEST : REPLICA_BOOTSTRAPS;
    bool unconfirmed =
        voter_is_lost(r) && machine_slot(r->machine) == 0 && !metadata_cluster_exists(r);
    return voter_is_waiting(r) || unconfirmed ? REPLICA_AWAITS_ADD : REPLICA_MEMBER;
}

static const char *wait_text(const struct replica *r, enum replica_state state,
                             member_set *ret_members, enum replica_cause *ret_cause)
{
    if (state == REPLICA_AWAITS_ADD && !voter_is_restored(r)) {
        *ret_cause = CAUSE_NOT_ADDED;
        return awaits_add;
    }
    if (state != REPLICA_REMOVED)
        return warning_text(r, ret_members, ret_cause);
    if (!r->config.rejoins)
        return "this member was removed, and will shut down";
    *ret_cause = CAUSE_MAY_REJOIN;
    return "this member was removed, and serves no clients. Stop it, or add it again with `synod "
           "apply DIR --prune` or `synod member add`. It then sets its data aside, and joins by "
           "itself";
}

void replica_wait(const struct replica *r, struct replica_wait *ret_wait)
{
    static const char *const summaries[] = {
        [REPLICA_AWAITS_REQUEST] = "waiting for a bootstrap request, or to find its cluster",
        [REPLICA_BOOTSTRAPS] = "waiting for the bootstrap to finish",
        [REPLICA_AWAITS_ADD] = "waiting to be added to its cluster",
        [REPLICA_REMOVED] = "removed from its cluster"};
    enum replica_state state = state_of(r);
    *ret_wait = (struct replica_wait){
        .state = state,
        .on_request = r->config.on_request,
        .cluster = state == REPLICA_AWAITS_ADD ? r->cluster_heard : r->config.identity->cluster,
        .summary = summaries[state]};
    struct text detail = text_of(ret_wait->detail, sizeof ret_wait->detail);
    member_set members = 0;
    if (state == REPLICA_MEMBER)
        return;
    const char *what = wait_text(r, state, &members, &ret_wait->cause);
    text_add(&detail, what != NULL ? what : "the initial members are bootstrapping the cluster");
    if (what != NULL && members != 0) {
        struct text names = text_of(ret_wait->members, sizeof ret_wait->members);
        members_names(r, members, &names);
        text_print(&detail, " (members: %s)", ret_wait->members);
    }
}
