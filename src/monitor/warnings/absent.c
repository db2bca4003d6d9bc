/* Warnings about a member that the observer does not hear: it is down, frozen, cut off, rejected
 * or restarting. */
#include "monitor/warnings/warnings.h"

#include <stdio.h>
#include <time.h>

#define FROZEN_MS 7000 /* by then TCP has timed out on a dead host (world/peer/peer.c) */
#define HALF_A_DAY_MS UINT64_C(43200000)

struct since {
    char text[64];
};

/* " since 14:02", or nothing for a member that was never heard. */
static struct since silent_since(const struct view *view, uint64_t silent_ms)
{
    struct since since = {""};
    struct tm parts;
    char clock[32];
    time_t then = (time_t)((view->wall_ms - silent_ms) / 1000) + (time_t)view->zone_minutes * 60;
    if (silent_ms < SILENT_EVER && gmtime_r(&then, &parts) != NULL &&
        strftime(clock, sizeof clock, silent_ms < HALF_A_DAY_MS ? "%H:%M" : "%F %H:%M", &parts) > 0)
        (void)snprintf(since.text, sizeof since.text, " since %s%s", clock,
                       view->zoned ? "" : " UTC");
    return since;
}

/* The name of a restored member that waits for its bootstrap; NULL if there is none. */
static const char *restored_member(const struct view *view)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *member = &view->members[i];
        if (member->reported && member->report.bootstrapping && member->report.slot > 0)
            return member->name;
    }
    return NULL;
}

/* If two members reject each other, the observer is a suspect too when it reaches no other
 * member. */
static member_set suspects(const struct view *view, uint32_t index,
                           const struct cluster_health *health)
{
    bool observer_alone = health->alive == MEMBER_BIT(view->self);
    return MEMBER_BIT(index) | (observer_alone ? health->alive : 0);
}

static void warn_of_distrust(const struct view *view, uint32_t index, const char *verifier,
                             const char *holder, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(health, "certificate", suspects(view, index, health),
                "%s does not trust the CA of %s: %s connects to %s and reports \"%s\"", verifier,
                holder, view->members[view->self].name, member->name, member->reason);
    health_advise(health,
                  "If that is the cluster's CA, add it to the --peer-trusted-ca-file of %s. "
                  "Otherwise give %s a certificate of the cluster's CA (--peer-cert-file, "
                  "--peer-key-file). Changed files are reloaded without a restart.",
                  verifier, holder);
}

static void warn_of_certificate(const struct view *view, uint32_t index,
                                struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *self = view->members[view->self].name;
    member_set blamed = suspects(view, index, health);
    bool certain = blamed == MEMBER_BIT(index);
    if (member->distrust == DISTRUST_OWN_CA) {
        warn_of_distrust(view, index, member->name, self, health);
    } else if (member->distrust == DISTRUST_PEER_CA && !certain) {
        warn_of_distrust(view, index, self, member->name, health);
    } else {
        health_warn(health, "certificate", blamed,
                    "%s has a wrong certificate: %s connects to %s and reports \"%s\"",
                    view_names(view, blamed, " or ").text, self, member->name, member->reason);
        if (!certain)
            health_advise(health, "Check the status on the other members to see which one.");
        health_advise(health,
                      "Install a valid certificate for its address, signed by the cluster's CA "
                      "(--peer-cert-file, --peer-key-file), and that CA's certificate "
                      "(--peer-trusted-ca-file). Changed files are reloaded without a restart.");
    }
    described_advise(view, health, REMEDY_CERTIFICATES);
}

/* The observer is an empty initial member, so the other cluster has the only data. */
static void warn_of_own_cluster(const struct view *view, uint32_t index,
                                struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(health, "rejected", MEMBER_BIT(index),
                "%s is in another cluster than %s: it was first started with other settings, or "
                "was restored",
                member->name, view->members[view->self].name);
    health_advise(health,
                  "The members that wait for it have no data to save. To keep the data of "
                  "%s, stop them, and move their data directories aside. Then add them "
                  "one at a time with `synod member add`, with %s in --endpoints.",
                  member->name, member->name);
    health_advise(health,
                  "To start empty instead, stop %s, move its data directory aside, and "
                  "start it with the same --initial-cluster and --initial-cluster-token as "
                  "the others. If you are restoring a backup, restore it on all members.",
                  member->name);
}

static void warn_of_rejection(const struct view *view, uint32_t index,
                              struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *restored = restored_member(view);
    if (member->foreign && restored != NULL) {
        health_warn(health, "rejected", MEMBER_BIT(index),
                    "%s was not restored like %s: a member of another cluster answers at %s",
                    member->name, restored, member->peer_url);
        health_advise(health,
                      "If you have just restored the cluster, stop %s, move its data directory "
                      "aside, and restore it like the others, with the same snapshot, flags and "
                      "release. If you did not mean to restore %s, stop that member instead.",
                      member->name, restored);
    } else if (member->foreign && view->bootstrapping) {
        warn_of_own_cluster(view, index, health);
    } else if (member->foreign && health->leader >= 0) {
        health_warn(health, "rejected", MEMBER_BIT(index),
                    "%s does not accept %s as its peer: a member of another cluster answers at %s",
                    member->name, view->members[view->self].name, member->peer_url);
        health_advise(health,
                      "This cluster still serves. Read the log of that member, or run `synod "
                      "status` with only its client URL. If it was restored or recovered on "
                      "purpose, stop this cluster's members. Otherwise keep them running, stop "
                      "%s, move its data directory aside, and start it with " TO_JOIN ".",
                      member->name);
    } else {
        health_warn(health, "rejected", suspects(view, index, health),
                    "%s does not accept %s as its peer: %s", member->name,
                    view->members[view->self].name, member->reason);
        health_advise(health,
                      "Check which process listens at %s, and read the logs of both members.",
                      member->peer_url);
        if (member->foreign)
            health_advise(
                health,
                "If you have just restored the cluster, stop each member that was not "
                "restored, move its data directory aside, and restore it like the others. The "
                "status of a restored member names them.");
    }
    if (member->foreign)
        described_advise(view, health, REMEDY_FOREIGN);
}

/* Is it too early to blame the network, or a machine, for this member's silence? */
static bool is_connecting(const struct view *view, uint32_t index, uint64_t silent_ms)
{
    bool observer_fresh = view->members[view->self].fresh && silent_ms >= SILENT_EVER;
    if (view->running & MEMBER_BIT(index))
        return observer_fresh || silent_ms < CUT_MS;
    return observer_fresh && view->members[index].trouble == LINK_FINE;
}

/* It was added, has never been heard, and no process answers at its address. */
static bool has_not_started(const struct view_member *member, uint64_t silent_ms)
{
    bool no_process = member->trouble == LINK_CLOSED || member->trouble == LINK_UNREACHABLE;
    return member->unnamed && silent_ms >= SILENT_EVER && no_process;
}

static bool is_frozen(const struct view *view, uint32_t index, uint64_t silent_ms)
{
    enum link_trouble trouble = view->members[index].trouble;
    struct report_peer link =
        report_peer(&view->members[view->self].report, view->configuration->members[index].node);
    return trouble == LINK_MUTE ||
           (trouble == LINK_FINE && link.connected && silent_ms >= FROZEN_MS);
}

static void warn_of_unstarted(const struct view *view, uint32_t index,
                              struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    if (member->trouble == LINK_CLOSED)
        health_warn(health, "down", MEMBER_BIT(index),
                    "%s is down: it was added, but has not started", member->name);
    else
        health_warn(health, "silent", MEMBER_BIT(index),
                    "%s is silent: it was added, but has not started or is unreachable",
                    member->name);
    health_advise(
        health,
        "Run the command that `synod member add` printed, on the machine at %s, or start the "
        "member there with --initial-cluster-state join. To undo the addition, run `synod member "
        "remove %s`.",
        member->peer_url, member->name);
    described_advise(view, health, REMEDY_ADDED);
}

static void warn_of_down(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const char *name = view->members[index].name;
    health_warn(health, "down", MEMBER_BIT(index),
                "%s is down%s: its machine is up, but the process is not running", name,
                silent_since(view, health->silent_ms[index]).text);
    if (view->bootstrapping) {
        health_advise(health, "Start %s with the same --initial-cluster as the other members.",
                      name);
        described_advise(view, health, REMEDY_INITIAL_MEMBERS);
        return;
    }
    health_advise(health,
                  "Start %s again. Check the end of its log; if it ends abruptly, look for an "
                  "out-of-memory kill.",
                  name);
    if (!health_has_intact_quorum(view, health))
        health_advise(health, "If half or more of the voters or their data are lost for good, see "
                              "`synod help recover`.");
    else if (view->described)
        health_advise(health, APPLY " also starts it, even if its data or settings are lost.");
    else
        health_advise(health, "If its data directory is lost, start it with " TO_JOIN ".");
}

static void warn_of_silence(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(health, "silent", MEMBER_BIT(index), "%s is silent%s: nothing answers at %s",
                member->name, silent_since(view, health->silent_ms[index]).text, member->peer_url);
    health_advise(health, "Check its machine and the network, and start %s.", member->name);
    if (health->leader >= 0) {
        health_advise(health, "If it is permanently lost, replace it (`synod help member`).");
        described_advise(view, health, REMEDY_LOST_HOST);
    } else {
        health_advise(health, "It may still be serving in another network partition. Only if a "
                              "quorum is permanently lost, see `synod help recover`.");
    }
}

static void warn_of_unheard(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    uint64_t silent_ms = health->silent_ms[index];
    bool closed = member->trouble == LINK_CLOSED;
    if (is_connecting(view, index, silent_ms)) {
        health_warn_connecting(view, index, health->alive, health);
    } else if (view->running & MEMBER_BIT(index)) {
        health_warn(
            health, "cut off", MEMBER_BIT(index),
            "%s is cut off%s: it is running and responds to this client, but cannot reach %s",
            member->name, silent_since(view, silent_ms).text,
            view_names(view, health->alive, " or ").text);
        health_advise(health,
                      "Repair the network between them: check firewalls and routes to and from %s.",
                      member->peer_url);
    } else if (has_not_started(member, silent_ms) && !(closed && view->bootstrapping)) {
        warn_of_unstarted(view, index, health);
    } else if (closed) {
        warn_of_down(view, index, health);
    } else if (is_frozen(view, index, silent_ms)) {
        health_warn(health, "frozen", MEMBER_BIT(index),
                    "%s is silent%s: its connections are still open, so the process is frozen, or "
                    "a proxy in front of it is",
                    member->name, silent_since(view, silent_ms).text);
        health_advise(health,
                      "Resume %s if it was paused (`kill -CONT`); otherwise kill and restart it.",
                      member->name);
    } else {
        warn_of_silence(view, index, health);
    }
}

void health_find_absent(const struct view *view, struct cluster_health *health)
{
    for (member_set left = configuration_all(view->configuration); left != 0;) {
        uint32_t i = view_take_first(view, &left);
        const struct view_member *member = &view->members[i];
        if (member->trouble == LINK_TLS) {
            warn_of_certificate(view, i, health);
        } else if (member->trouble == LINK_REJECTED) {
            warn_of_rejection(view, i, health);
        } else if (member->restarts > 0 && health->silent_ms[i] < SILENT_MS) {
            health_warn(health, "restarting", MEMBER_BIT(i),
                        "%s keeps restarting: it has restarted %" PRIu32 " times in a row",
                        member->name, member->restarts);
            health_advise(
                health,
                "Read the end of its log from before a restart. If that ends abruptly, look for an "
                "out-of-memory kill or a failing liveness probe, which should use /livez.");
        } else if (!(health->alive & MEMBER_BIT(i))) {
            warn_of_unheard(view, i, health);
        } else if (!member->reported && (health->hears[view->self] & MEMBER_BIT(i))) {
            health_warn(
                health, "no report", MEMBER_BIT(i),
                "%s does not report yet: it is connected, and may be starting or catching up",
                member->name);
            health_advise(health, "If this persists, check its log.");
        }
    }
}
