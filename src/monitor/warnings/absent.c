/* Warnings about a member that the observer does not hear: it is down, frozen, cut off, rejected
 * or restarting. */
#include "monitor/warnings/warnings.h"

#include <stdio.h>
#include <time.h>

#define FROZEN_MS 7000 /* by then TCP has timed out on a dead host (world/peer/peer.c) */
#define HALF_A_DAY_MS UINT64_C(43200000)

static void say_since(const struct view *view, uint64_t silent_ms, char *ret_text, size_t capacity)
{
    struct tm parts;
    char clock[32];
    time_t then = (time_t)((view->wall_ms - silent_ms) / 1000) + (time_t)view->zone_minutes * 60;
    ret_text[0] = '\0';
    if (silent_ms < SILENT_EVER && gmtime_r(&then, &parts) != NULL &&
        strftime(clock, sizeof clock, silent_ms < HALF_A_DAY_MS ? "%H:%M" : "%F %H:%M", &parts) > 0)
        (void)snprintf(ret_text, capacity, " since %s%s", clock, view->zoned ? "" : " UTC");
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
static void find_refusal(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *self = view->members[view->self].name;
    member_set blamed =
        MEMBER_BIT(index) | (health->alive == MEMBER_BIT(view->self) ? health->alive : 0);
    struct names names = view_names(view, blamed, " or ");
    bool tls = member->trouble == LINK_TLS;
    bool distrusted = tls && strstr(member->reason, "handshake: unknown CA") != NULL;
    bool distrusts = tls && blamed != MEMBER_BIT(index) && strstr(member->reason, "issuer") != NULL;
    if (distrusted || distrusts)
        health_warn(health, "certificate", blamed,
                    "%s does not trust the CA of %s: %s connects to %s and reports \"%s\"\n"
                    "If that is the cluster's CA, add it to the --peer-trusted-ca-file of %s. "
                    "Otherwise give %s a certificate of the cluster's CA (--peer-cert-file, "
                    "--peer-key-file). Changed files are reloaded without a restart.",
                    distrusts ? self : member->name, distrusts ? member->name : self, self,
                    member->name, member->reason, distrusts ? self : member->name,
                    distrusts ? member->name : self);
    else if (tls)
        health_warn(health, "certificate", blamed,
                    "%s has a wrong certificate: %s connects to %s and reports \"%s\"\n"
                    "%sInstall a valid certificate for its address, signed by the cluster's CA "
                    "(--peer-cert-file, --peer-key-file), and that CA's certificate "
                    "(--peer-trusted-ca-file). Changed files are reloaded without a restart.",
                    names.text, self, member->name, member->reason,
                    blamed == MEMBER_BIT(index)
                        ? ""
                        : "Check the status on the other members to see which one. ");
    else if (member->foreign && restored_member(view) != NULL)
        health_warn(health, "rejected", MEMBER_BIT(index),
                    "%s was not restored like %s: a member of another cluster answers at %s\n"
                    "If you have just restored the cluster, stop %s, move its data directory "
                    "aside, and restore it like the others, with the same snapshot, flags and "
                    "release. If you did not mean to restore %s, stop that member instead.",
                    member->name, restored_member(view), member->peer_url, member->name,
                    restored_member(view));
    else
        health_warn(
            health, "rejected", blamed,
            "%s does not accept %s as its peer: %s\n"
            "Check which process listens at %s, and read the logs of both members.%s",
            member->name, self, member->reason, member->peer_url,
            !member->foreign
                ? ""
                : " If you have just restored the cluster, stop each member that was not "
                  "restored, move its data directory aside, and restore it like the others. The "
                  "status of a restored member names them.");
    if (tls || member->foreign)
        described_advise(view, health, tls ? REMEDY_CERTIFICATES : REMEDY_FOREIGN);
}

/* Is it too early to blame the network, or a machine, for this member's silence? */
static bool is_connecting(const struct view *view, uint32_t index, uint64_t silent_ms)
{
    bool observer_fresh = view->members[view->self].fresh && silent_ms >= SILENT_EVER;
    if (view->running & MEMBER_BIT(index))
        return observer_fresh || silent_ms < CUT_MS;
    return observer_fresh && view->members[index].trouble == LINK_FINE;
}

static const char *if_data_is_lost(const struct view *view, const struct cluster_health *health)
{
    if (!health_has_intact_quorum(view, health))
        return "If half or more of the voters or their data are lost for good, see `synod help "
               "recover`.";
    return view->described ? APPLY " also starts it, even if its data or settings are lost."
                           : "If its data directory is lost, start it with " TO_JOIN ".";
}

static void find_absent(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *name = member->name;
    char since[64];
    uint64_t silent = health->silent_ms[index];
    bool connected =
        report_peer(&view->members[view->self].report, view->configuration->members[index].node)
            .connected;
    say_since(view, silent, since, sizeof since);
    if (is_connecting(view, index, silent)) {
        health_warn_connecting(view, index, health->alive, health);
    } else if (view->running & MEMBER_BIT(index)) {
        health_warn(
            health, "cut off", MEMBER_BIT(index),
            "%s is cut off%s: it is running and responds to this client, but cannot reach %s\n"
            "Repair the network between them: check firewalls and routes to and from %s.",
            name, since, view_names(view, health->alive, " or ").text, member->peer_url);
    } else if (member->trouble == LINK_CLOSED && view->bootstrapping) {
        health_warn(health, "down", MEMBER_BIT(index),
                    "%s is down%s: its machine is up, but the process is not running\n"
                    "Start %s with the same --initial-cluster as the other members.",
                    name, since, name);
        described_advise(view, health, REMEDY_INITIAL_MEMBERS);
    } else if (member->unnamed && silent >= SILENT_EVER &&
               (member->trouble == LINK_CLOSED || member->trouble == LINK_UNREACHABLE)) {
        const char *state = member->trouble == LINK_CLOSED ? "down" : "silent";
        health_warn(
            health, state, MEMBER_BIT(index),
            "%s is %s: it was added, but has not started%s\n"
            "Run the command that `synod member add` printed, on the machine at %s, or start the "
            "member there with --initial-cluster-state join. To undo the "
            "addition, run `synod member remove %s`.",
            name, state, member->trouble == LINK_CLOSED ? "" : " or is unreachable",
            member->peer_url, name);
        described_advise(view, health, REMEDY_ADDED);
    } else if (member->trouble == LINK_CLOSED) {
        health_warn(health, "down", MEMBER_BIT(index),
                    "%s is down%s: its machine is up, but the process is not running\n"
                    "Start %s again. Check the end of its log; if it ends abruptly, look for an "
                    "out-of-memory kill. %s",
                    name, since, name, if_data_is_lost(view, health));
    } else if (member->trouble == LINK_MUTE ||
               (member->trouble == LINK_FINE && connected && silent >= FROZEN_MS)) {
        health_warn(
            health, "frozen", MEMBER_BIT(index),
            "%s is silent%s: its connections are still open, so the process is frozen, or a proxy "
            "in front of it is\n"
            "Resume %s if it was paused (`kill -CONT`); otherwise kill and restart it.",
            name, since, name);
    } else {
        health_warn(health, "silent", MEMBER_BIT(index),
                    "%s is silent%s: nothing answers at %s\n"
                    "Check its machine and the network, and start %s. %s",
                    name, since, member->peer_url, name,
                    health->leader >= 0
                        ? "If it is permanently lost, replace it (`synod help member`)."
                        : "It may still be serving in another network partition. Only if "
                          "a quorum is permanently lost, see `synod help recover`.");
        if (health->leader >= 0)
            described_advise(view, health, REMEDY_LOST_HOST);
    }
}

void health_find_absent(const struct view *view, struct cluster_health *health)
{
    for (member_set left = configuration_all(view->configuration); left != 0;) {
        uint32_t i = view_take_first(view, &left);
        const struct view_member *member = &view->members[i];
        if (member->trouble == LINK_TLS || member->trouble == LINK_REJECTED)
            find_refusal(view, i, health);
        else if (member->restarts > 0 && health->silent_ms[i] < SILENT_MS)
            health_warn(
                health, "restarting", MEMBER_BIT(i),
                "%s keeps restarting: it has restarted %" PRIu32 " times in a row\n"
                "Read the end of its log from before a restart. If that ends abruptly, look for an "
                "out-of-memory kill or a failing liveness probe, which should use /livez.",
                member->name, member->restarts);
        else if (!(health->alive & MEMBER_BIT(i)))
            find_absent(view, i, health);
        else if (!member->reported && (health->hears[view->self] & MEMBER_BIT(i)))
            health_warn(
                health, "no report", MEMBER_BIT(i),
                "%s does not report yet: it is connected, and may be starting or catching up\n"
                "If this persists, check its log.",
                member->name);
    }
}
