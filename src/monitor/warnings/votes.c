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
    health_warn(health, "no vote", MEMBER_BIT(index),
                "%s has no vote yet: it is waiting for the remaining initial members (%s)",
                view->members[index].name, view_names(view, missing, " and ").text);
    health_advise(health,
                  "Start them: a new cluster bootstraps only with all its initial members. To "
                  "bootstrap without one that has never had data, restart the others with "
                  "--initial-cluster-without NAME. If they are running, read its log.");
    described_advise(view, health, REMEDY_INITIAL_MEMBERS);
}

static void warn_of_recovery(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    bool old_copy = member->report.rolled_back;
    if (old_copy)
        health_warn(health, "no vote", MEMBER_BIT(index),
                    "%s has no vote yet: its data directory is an old copy", member->name);
    else
        health_warn(health, "no vote", MEMBER_BIT(index),
                    "%s has no vote yet: its data directory is new, or was lost, damaged or copied",
                    member->name);
    if (health_has_intact_quorum(view, health))
        health_advise(health, "Keep all other members running: it recovers from them and then "
                              "votes. Start or remove any voter that is down.");
    else
        health_advise(health, "Keep all members running, start any voter that is down, and do not "
                              "empty any data directory. If you have just restored the cluster, "
                              "follow the advice in a member's log instead.");
    if (!old_copy && view->described)
        health_advise(health, "If the directory was only moved, add ETCD_DATA_DIR_MOVED=true to "
                              "the end of /etc/default/synod for one start.");
    else if (!old_copy)
        health_advise(
            health,
            "If the directory was only moved, restart the member once with --data-dir-moved.");
    health_advise(
        health,
        "If half or more of the voters have lost their data for good, see `synod help recover`.");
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
    if (report->installing) {
        health_warn(
            health, "installing", MEMBER_BIT(index),
            "%s is installing a snapshot: it does not vote or serve until the snapshot is loaded",
            name);
        health_advise(health, "Keep it and the other members running. It resumes automatically.");
    } else if (view->bootstrapping && missing != 0 && !report->votes) {
        warn_of_bootstrap(view, index, missing, health);
    } else if (view->configuration->members[index].awaits &&
               !configuration_by_majority(view->configuration)) {
        health_warn(health, "not promoted", MEMBER_BIT(index),
                    "%s cannot become a voter: members are promoted only under majority quorums",
                    name);
        health_advise(
            health,
            "Run `synod member quorum majority`. Once %s votes, you can set other quorums again.",
            name);
    } else if (voter && !report->votes) {
        warn_of_recovery(view, index, health);
    } else if (report->catching_up && !voter) {
        health_warn(health, "catching up", MEMBER_BIT(index),
                    "%s is catching up: it serves no data until it has received the cluster's",
                    name);
        health_advise(
            health,
            "Keep it running. If this persists, check its log and its links to the other members.");
    } else if (member->lag_s >= LAGGING_S) {
        health_warn(health, "lagging", MEMBER_BIT(index),
                    "%s is lagging: it is %" PRIu64 " slot%s and at least %" PRIu64 " s behind",
                    name, member->lag_slots, member->lag_slots == 1 ? "" : "s", member->lag_s);
        health_advise(health,
                      "If the lag does not shrink and no other warning explains it, give %s more "
                      "network bandwidth or CPU, or reduce the write load.",
                      name);
    }
}

struct argument {
    char text[260];
};

/* The survivor's data directory as a shell word, or a placeholder. Only the survivor knows it, so
 * clients prefer its status (document.c). */
static struct argument survivor_directory(const struct view *view, int survivor)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-";
    struct argument argument;
    struct text text = text_of(argument.text, sizeof argument.text);
    const char *path = view->directory;
    bool known = survivor == (int)view->self && path != NULL;
    if (!known || strlen(path) >= 256 || strpbrk(path, "'`\n") != NULL)
        text_add(&text, "DATA_DIR");
    else if (path[strspn(path, plain)] != '\0')
        text_print(&text, "'%s'", path);
    else
        text_add(&text, path);
    return argument;
}

void health_find_lost_quorum(const struct view *view, struct cluster_health *health)
{
    member_set lost = 0;
    health->survivor = health_find_survivor(view, health);
    if (health->survivor < 0)
        return;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].report.lost)
            lost |= MEMBER_BIT(i);
    }
    lost &= configuration_voters(view->configuration);
    health_warn(
        health, "quorum lost", lost,
        "%s cannot vote again: too many data directories are old copies, or were lost or damaged",
        view_names(view, lost, " and ").text);
    health_advise(
        health,
        "If their latest directories still exist, as on a volume that is not mounted, restart them "
        "with those. Otherwise stop all members. On %s, which has the most complete log, copy the "
        "data directory, run `synod recover %s` as its owner, and start the member again.",
        view->members[health->survivor].name, survivor_directory(view, health->survivor).text);
    if (view->described)
        health_advise(health, "Writes that it lacks are lost; if a backup is newer, restore that "
                              "instead (" APPLY_RESTORE
                              "). After the recovery, move the other members' data directories "
                              "aside, and run " APPLY_PRUNE ", which starts and adds them.");
    else
        health_advise(
            health,
            "Writes that it lacks are lost; if a backup is newer, restore that instead. Then add "
            "the others back, one at a time: move the data directory aside, run `synod member add "
            "NAME --peer-urls URL`, and start the member with the flags that this prints.");
}
