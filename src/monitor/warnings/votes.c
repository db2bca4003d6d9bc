/* Warnings about members that cannot vote or are behind, and about a quorum that is lost for good.
 */
#include "monitor/warnings/warnings.h"

/* Do the voters that are up and have their data form a quorum? If not, a member that restarts with
 * an empty data directory may never become a voter again, so no advice may suggest that. */
bool health_has_intact_quorum(const struct view *view, const struct cluster_health *health)
{
    member_set intact = health->alive & configuration_voters(view->configuration);
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *member = &view->members[i];
        if (member->reported && (!member->report.votes || member->report.directory_lost))
            intact &= ~MEMBER_BIT(i);
    }
    return quorum_suffices(&view->configuration->quorums, intact);
}

static void warn_of_bootstrap(const struct view *view, uint32_t index, member_set missing,
                              struct cluster_health *health)
{
    health_warn(
        health, "no vote", MEMBER_BIT(index),
        "%s has no vote yet: it is waiting for the remaining initial members (%s)\n"
        "Start them: a new cluster bootstraps only with all its initial members. To bootstrap "
        "without one that has never had data, restart the others with "
        "--initial-cluster-without NAME. If they are running, read its log.",
        view->members[index].name, view_names(view, missing, " and ").text);
    described_advise(view, health, REMEDY_INITIAL_MEMBERS);
}

void health_find_vote(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const struct report *report = &member->report;
    const char *name = member->name;
    bool voter = (configuration_voters(view->configuration) & MEMBER_BIT(index)) ||
                 view->configuration->members[index].awaits;
    if (view_has_diverged(view, index) || health->survivor >= 0)
        return;
    member_set missing = configuration_all(view->configuration) & ~health->alive;
    if (report->installing)
        health_warn(
            health, "installing", MEMBER_BIT(index),
            "%s is installing a snapshot: it does not vote or serve until the snapshot is loaded\n"
            "Keep it and the other members running. It resumes automatically.",
            name);
    else if (view->bootstrapping && missing != 0 && !report->votes)
        warn_of_bootstrap(view, index, missing, health);
    else if (view->configuration->members[index].awaits &&
             !configuration_by_majority(view->configuration))
        health_warn(
            health, "not promoted", MEMBER_BIT(index),
            "%s cannot become a voter: members are promoted only under majority quorums\n"
            "Run `synod member quorum majority`. Once %s votes, you can set other quorums again.",
            name, name);
    else if (voter && !report->votes)
        health_warn(
            health, "no vote", MEMBER_BIT(index),
            "%s has no vote yet: its data directory is %s\n"
            "%s%s If half or more of the voters have lost their data for good, see `synod help "
            "recover`.",
            name, report->rolled_back ? "an old copy" : "new, or was lost, damaged or copied",
            health_has_intact_quorum(view, health)
                ? "Keep all other members running: it recovers from them and then votes. Start or "
                  "remove any voter that is down."
                : "Keep all members running, start any voter that is down, and do not empty any "
                  "data directory. If you have just restored the cluster, follow the advice in "
                  "a member's log instead.",
            report->rolled_back ? ""
            : view->described ? " If the directory was only moved, add ETCD_DATA_DIR_MOVED=true to "
                                "the end of /etc/default/synod for one start."
                              : " If the directory was only moved, restart the member once with "
                                "--data-dir-moved.");
    else if (report->catching_up && !voter)
        health_warn(
            health, "catching up", MEMBER_BIT(index),
            "%s is catching up: it serves no data until it has received the cluster's\n"
            "Keep it running. If this persists, check its log and its links to the other members.",
            name);
    else if (member->lag_s >= LAGGING_S)
        health_warn(
            health, "lagging", MEMBER_BIT(index),
            "%s is lagging: it is %" PRIu64 " slot%s and at least %" PRIu64 " s behind\n"
            "If the lag does not shrink and no other warning explains it, give %s more network "
            "bandwidth or CPU, or reduce the write load.",
            name, member->lag_slots, member->lag_slots == 1 ? "" : "s", member->lag_s, name);
}

/* Only the survivor knows its data directory, so clients prefer its status (monitor.c). */
void health_find_lost_quorum(const struct view *view, struct cluster_health *health)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-";
    health->survivor = health_find_survivor(view, health);
    if (health->survivor < 0)
        return;
    const char *name = view->members[health->survivor].name;
    const char *path = view->directory;
    bool known = health->survivor == (int)view->self && path != NULL && strlen(path) < 256 &&
                 strpbrk(path, "'`\n") == NULL;
    const char *quote = known && path[strspn(path, plain)] != '\0' ? "'" : "";
    member_set lost = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++)
        lost |= view->members[i].report.lost ? MEMBER_BIT(i) : 0;
    lost &= configuration_voters(view->configuration);
    health_warn(
        health, "quorum lost", lost,
        "%s cannot vote again: too many data directories are old copies, or were lost or damaged\n"
        "If their latest directories still exist, as on a volume that is not mounted, restart them "
        "with those. Otherwise stop all members. On %s, which has the most complete log, copy the "
        "data directory, run `synod recover %s%s%s` as its owner, and start the member again. "
        "Writes that it lacks are lost; if a backup is newer, restore that instead%s",
        view_names(view, lost, " and ").text, name, quote, known ? path : "DATA_DIR", quote,
        view->described ? " (" APPLY_RESTORE "). After the recovery, move the other members' data "
                          "directories aside, and run " APPLY_PRUNE ", which starts and adds them."
                        : ". Then add the others back, one at a time: move the data directory "
                          "aside, run `synod member add NAME --peer-urls URL`, and start the "
                          "member with the flags that this prints.");
}
