/* Warnings about members with different states or histories, and about a second cluster. */
#include "monitor/warnings/warnings.h"

bool view_has_diverged(const struct view *view, uint32_t index)
{
    const struct view_member *member = &view->members[index];
    return member->reported && (member->report.diverged || (view->corrupt & MEMBER_BIT(index)));
}

/* Has the reporter found that its state differs from that of this node? */
static bool reports_difference(const struct report *report, uint16_t node)
{
    for (uint32_t i = 0; i < report->peers_count; i++) {
        if (report->peers[i].node == node)
            return (report->differing_peers >> i & 1) != 0;
    }
    return false;
}

/* The members whose state differs from this one's. One side's report is enough: only the member
 * that is ahead may be able to compare. Members that do not hear each other may still be at the
 * same slot. */
static member_set conflicts_of(const struct view *view, uint32_t index)
{
    const struct member *members = view->configuration->members;
    const struct report *own = &view->members[index].report;
    member_set conflicts = 0;
    for (uint32_t i = 0; i < view->configuration->count && view->members[index].reported; i++) {
        const struct report *other = &view->members[i].report;
        if (!view->members[i].reported || view_has_diverged(view, i))
            continue;
        if (reports_difference(own, members[i].node) ||
            reports_difference(other, members[index].node) ||
            (own->slot == other->slot && own->digest != 0 && other->digest != 0 &&
             own->digest != other->digest))
            conflicts |= MEMBER_BIT(i);
    }
    return conflicts;
}

/* Of two members that differ, the one with more conflicts is on the smaller side, and is named. In
 * a tie both are. */
static void find_difference(const struct view *view, uint32_t index, struct cluster_health *health)
{
    member_set others = conflicts_of(view, index);
    bool outnumbered = false;
    members_each (other, others) {
        member_set theirs = conflicts_of(view, other);
        outnumbered |= __builtin_popcountll(theirs) <= __builtin_popcountll(others);
    }
    if (!outnumbered)
        return;
    health->differing |= MEMBER_BIT(index);
    health_warn(health, "differs", MEMBER_BIT(index),
                "%s has another state than %s: too many disks were lost or restored at once, or a "
                "machine is faulty",
                view->members[index].name, view_names(view, others, " and ").text);
    health_advise(health, "Each side may hold acknowledged writes that the other lacks, so run "
                          "`synod snapshot save FILE` against each.");
    if (view->described)
        health_advise(health, "Then stop the side that you want to discard, and start it with an "
                              "empty data directory and its installed settings.");
    else
        health_advise(health, "Then stop the side that you want to discard, and start it with an "
                              "empty data directory, " TO_JOIN ".");
    health_advise(health,
                  "If that side is half or more of the voters, see `synod help recover` instead.");
}

static void warn_of_lost_writes(const struct view *view, uint32_t index,
                                struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(health, "lost writes", MEMBER_BIT(index),
                "%s has writes that the cluster has lost, at least up to its revision %" PRIu64
                ": a member ran on an old copy of its disk, and the majority continued from there",
                member->name, member->report.revision);
    health_advise(
        health,
        "%s has stopped serving. Save its state with `synod snapshot save FILE --endpoints %s`.",
        member->name, member->client_url);
    if (view->described)
        health_advise(health, "Then stop it, move its data directory aside and keep it, and start "
                              "it with an empty one and its installed settings.");
    else
        health_advise(health, "Then stop it, move its data directory aside and keep it, and start "
                              "it with an empty one, " TO_JOIN ".");
    health_advise(health, "The backup may lack the last writes. To read them all, run `synod "
                          "recover` on a copy of the kept directory, and start that copy on an "
                          "isolated machine. Repeat the writes that you need.");
}

static void warn_of_corruption(const struct view *view, uint32_t index,
                               struct cluster_health *health)
{
    const char *name = view->members[index].name;
    if (view->configuration->count == 1) {
        health_warn(health, "corrupt", MEMBER_BIT(index),
                    "%s has diverged: the CORRUPT alarm is raised", name);
        health_advise(health,
                      "It is the only member, so keep its data directory. Restore a backup into a "
                      "new directory, or accept its state with `synod alarm disarm`.");
        return;
    }
    health_warn(health, "corrupt", MEMBER_BIT(index),
                "%s has diverged: its state differs from that of the other members", name);
    health_advise(health, "It serves no data. It may hold acknowledged writes that the others "
                          "lack, so run `synod snapshot save FILE` against it.");
    if (view->described)
        health_advise(health, "Then stop it, move its data directory aside, and start it with an "
                              "empty one and its installed settings.");
    else
        health_advise(
            health,
            "Then stop it, move its data directory aside, and start it with an empty one, " TO_JOIN
            ".");
    if (view->corrupt != 0)
        health_advise(health, "Then run `synod alarm disarm`.");
    health_advise(health,
                  "If half or more of the voters have diverged, see `synod help recover` instead.");
}

void health_find_divergence(const struct view *view, struct cluster_health *health)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        bool diverged = view_has_diverged(view, i);
        if (diverged)
            health->differing |= MEMBER_BIT(i);
        if (view->members[i].reported && view->members[i].report.abandoned)
            warn_of_lost_writes(view, i, health);
        else if (diverged)
            warn_of_corruption(view, i, health);
        else
            find_difference(view, i, health);
    }
}

void health_find_doubt(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    if (member->report.doubtful_slot != 0 && !view_has_diverged(view, index)) {
        health_warn(health, "lost writes", MEMBER_BIT(index),
                    "%s had writes that the cluster may have lost, up to slot %" PRIu64
                    ": a member ran on an old copy of its disk",
                    member->name, member->report.doubtful_slot);
        health_advise(health,
                      "Check the writes from around the time when that copy was restored. Then "
                      "restart %s to clear this warning.",
                      member->name);
    }
}

void health_find_rival(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    uint64_t rival = member->report.rival;
    if (rival == RIVAL_NONE || rival >= RIVAL_KINDS)
        return;
    health_warn(health, "rival", MEMBER_BIT(index), "%s %s", member->name,
                rival_cause((enum rival)rival));
    health_advise(health, "%s", rival_remedy((enum rival)rival));
}

void health_find_caller(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    if (!member->report.unknown_caller)
        return;
    health_warn(health, "unknown member", MEMBER_BIT(index),
                "%s may serve a second cluster: a member that it does not know keeps connecting",
                member->name);
    health_advise(health, "Find the caller's address in the log of %s.", member->name);
    if (view->described)
        health_advise(health,
                      "If the caller's cluster has the data that you want, run `synod snapshot "
                      "save FILE --endpoints %s`, stop %s, move its data directory aside, and "
                      "start it with its installed settings.",
                      member->client_url, member->name);
    else
        health_advise(
            health,
            "If the caller's cluster has the data that you want, run `synod snapshot save FILE "
            "--endpoints %s`, stop %s, move its data directory aside, and start it with " TO_JOIN
            ".",
            member->client_url, member->name);
    health_advise(health, "Otherwise stop the caller.");
}
