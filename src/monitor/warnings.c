/* The warnings of the health status: each fault that the monitor recognizes, how it is told apart
 * from the others, and the advice for the operator. The "observer" is the member that computes the
 * status. */
#include "monitor/described.h"
#include "quorum/releases.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define FROZEN_MS 7000 /* by then TCP has timed out on a dead host (world/peer/peer.c) */
#define SLOW_SYNC_US 100000
#define CLOCK_OFF_MS 1000
#define HALF_A_DAY_MS UINT64_C(43200000)
#define TO_JOIN "all members in --initial-cluster and --initial-cluster-state existing or join"
#define LOST_DIRECTORY                                                                             \
    "%s has lost its data directory: it is still running, but its writes will not survive a "      \
    "restart\n"

/* Restarted empty with its bootstrap flags, a member that began alone would create a second
 * cluster. Those from `synod init` never do. */
static const char *to_join(const struct view *view)
{
    return view->described ? "its installed settings" : TO_JOIN;
}

static const char *and_to_join(const struct view *view)
{
    return view->described ? " and its installed settings" : ", " TO_JOIN;
}

/* Removes and returns the member whose name sorts first. Indexes follow ids, but readers expect
 * name order. */
static uint32_t take_first(const struct view *view, member_set *set)
{
    uint32_t first = (uint32_t)__builtin_ctzll(*set);
    for (uint32_t i = first; i < MEMBERS_MAX; i++) {
        if ((*set & MEMBER_BIT(i)) &&
            strverscmp(view->members[i].name, view->members[first].name) < 0)
            first = i;
    }
    *set &= ~MEMBER_BIT(first);
    return first;
}

struct names view_names(const struct view *view, member_set set, const char *last)
{
    struct names names;
    struct text text = text_of(names.text, sizeof names.text);
    while (set != 0) {
        uint32_t first = take_first(view, &set);
        text_add(&text, text.size == 0 ? "" : set == 0 ? last : ", ");
        text_add(&text, view->members[first].name);
    }
    return names;
}

__attribute__((format(printf, 4, 0))) static void describe(struct warning *warning,
                                                           const char *kind, member_set members,
                                                           const char *format, va_list arguments)
{
    char both[4096];
    (void)vsnprintf(both, sizeof both, format, arguments);
    struct bytes rest = bytes_text(both);
    warning->kind = kind;
    warning->members = members;
    (void)bytes_to_string(bytes_cut(&rest, '\n'), warning->text, sizeof warning->text);
    (void)bytes_to_string(rest, warning->advice, sizeof warning->advice);
}

void health_warn(struct cluster_health *health, const char *kind, member_set members,
                 const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    health->last =
        health->warnings_count < WARNINGS_MAX ? &health->warnings[health->warnings_count++] : NULL;
    if (health->last != NULL)
        describe(health->last, kind, members, format, arguments);
    va_end(arguments);
}

void health_notice(struct cluster_health *health, const char *kind, member_set members,
                   const char *format, ...)
{
    va_list arguments;
    ensure(health->notices_count < NOTICES_MAX);
    va_start(arguments, format);
    health->last = &health->notices[health->notices_count++];
    describe(health->last, kind, members, format, arguments);
    va_end(arguments);
}

/* Do the voters that are up and have their data form a quorum? If not, a member that restarts with
 * an empty data directory may never become a voter again, so no advice may suggest that. */
static bool has_intact_quorum(const struct view *view, const struct cluster_health *health)
{
    member_set intact = health->alive & configuration_voters(view->configuration);
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *member = &view->members[i];
        if (member->reported && (!member->report.votes || member->report.directory_lost))
            intact &= ~MEMBER_BIT(i);
    }
    return quorum_suffices(&view->configuration->quorums, intact);
}

/* --- Members that are not heard ---------------------------------------------------------------*/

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

static void warn_of_connecting(const struct view *view, uint32_t index, member_set peers,
                               struct cluster_health *health)
{
    health_warn(health, "connecting", MEMBER_BIT(index),
                "%s is not connected to %s yet: a member has just started, or a connection has "
                "just closed\n"
                "Wait a few seconds, and check again.",
                view->members[index].name, view_names(view, peers, " and ").text);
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
    if (!has_intact_quorum(view, health))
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
        warn_of_connecting(view, index, health->alive, health);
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

/* --- Links between members that are alive -----------------------------------------------------*/

/* The live members that this one does not hear. A link cut in both directions is attributed to its
 * lower index only. */
static member_set unheard(const struct cluster_health *health, uint32_t index, bool one_way)
{
    member_set found = 0;
    for (uint32_t i = one_way ? 0 : index; i < MEMBERS_MAX && (health->alive & MEMBER_BIT(index));
         i++)
        found |= ((health->hears[i] & MEMBER_BIT(index)) != 0) == one_way ? MEMBER_BIT(i) : 0;
    return found & health->alive & ~health->hears[index];
}

/* The subset of `senders` whose silence has lasted too long for a restart to explain it. Without a
 * report of the hearer, the opposite direction stands in. */
static member_set long_unheard(const struct view *view, uint32_t hearer, member_set senders)
{
    const struct member *listed = view->configuration->members;
    const struct view_member *own = &view->members[hearer];
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        struct report_peer link = own->reported
                                      ? report_peer(&own->report, listed[i].node)
                                      : report_peer(&view->members[i].report, listed[hearer].node);
        if (own->fresh || view->members[i].fresh || link.silent_ms < CUT_MS)
            senders &= ~MEMBER_BIT(i);
    }
    return senders;
}

static void find_connecting(const struct view *view, struct cluster_health *health)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        member_set senders = unheard(health, i, true) | unheard(health, i, false);
        senders &= ~long_unheard(view, i, senders);
        if (senders != 0)
            warn_of_connecting(view, i, senders, health);
    }
}

/* Does a member of `dialers` report that TLS fails with a member of `targets`? */
static bool tls_fails(const struct view *view, member_set dialers, member_set targets)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        if (!(dialers & MEMBER_BIT(i)) || !view->members[i].reported)
            continue;
        for (uint32_t k = 0; k < report->peers_count; k++) {
            int other = configuration_index(view->configuration, report->peers[k].node);
            if (other >= 0 && (targets & MEMBER_BIT(other)) && (report->failed_tls_links >> k & 1))
                return true;
        }
    }
    return false;
}

/* Members that cannot hear the same peers share one warning. */
static void find_cuts(const struct view *view, bool one_way, struct cluster_health *health)
{
    member_set told = 0;
    for (uint32_t a = 0; a < view->configuration->count; a++) {
        member_set senders = long_unheard(view, a, unheard(health, a, one_way));
        member_set deaf = 0;
        if (senders == 0 || (told & MEMBER_BIT(a)))
            continue;
        for (uint32_t b = a; b < view->configuration->count; b++)
            deaf |=
                long_unheard(view, b, unheard(health, b, one_way)) == senders ? MEMBER_BIT(b) : 0;
        told |= deaf;
        struct names from = view_names(view, senders, " and ");
        struct names to = view_names(view, deaf, " and ");
        if (tls_fails(view, senders, deaf) || tls_fails(view, deaf, senders)) {
            health_warn(
                health, "certificate", deaf | senders,
                "%s cannot hear %s: the TLS handshake between them fails\n"
                "Their logs give the reason, at \"cannot reach a peer\". Each must have the "
                "other's CA in --peer-trusted-ca-file, and a valid certificate for its own "
                "address. Changed files are reloaded without a restart.",
                to.text, from.text);
            described_advise(view, health, REMEDY_CERTIFICATES);
            continue;
        }
        health_warn(health, one_way ? "cut one way" : "cut link", one_way ? deaf : deaf | senders,
                    "%s cannot hear %s: the network between them is cut%s\n"
                    "Repair the network from %s to %s%s: check firewalls and routes to %s.",
                    to.text, from.text, one_way ? " in one direction only" : "", from.text, to.text,
                    one_way ? "" : " and back", view->members[a].peer_url);
    }
}

/* --- Faults that members report --------------------------------------------------------------- */

static void find_disk(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct report *report = &view->members[index].report;
    const char *name = view->members[index].name;
    bool stuck = report->disk_wait_ms >= STUCK_MS;
    if (report->directory_lost && has_intact_quorum(view, health))
        health_warn(health, "lost directory", MEMBER_BIT(index),
                    LOST_DIRECTORY "Keep the other members running, and restart %s with %s. It "
                                   "recovers its data from them.",
                    name, name, to_join(view));
    else if (report->directory_lost)
        health_warn(health, "lost directory", MEMBER_BIT(index),
                    LOST_DIRECTORY
                    "Keep %s running: too few other voters are up with their data. First "
                    "take a backup from it with "
                    "`synod snapshot save FILE --endpoints %s`. Then start any voter that "
                    "is down. If half or more of the voters "
                    "have lost their data, restore that backup or see `synod help recover`.",
                    name, name, view->members[index].client_url);
    else if (report->disk_full)
        health_warn(
            health, "full disk", MEMBER_BIT(index),
            "the disk of %s is full: it rejects writes\n"
            "Free space on that disk, but do not delete anything in the data directory. The member "
            "resumes automatically.",
            name);
    else if (stuck || report->sync_median_us >= SLOW_SYNC_US)
        health_warn(
            health, "slow disk", MEMBER_BIT(index),
            "%s has a slow disk: a sync takes %s %" PRIu64 " ms, and should take under 10 ms\n"
            "Stop other workloads on the disk of %s, or move its data directory to a faster disk.",
            name, stuck ? "over" : "about",
            stuck ? report->disk_wait_ms : report->sync_median_us / 1000, name);
    if (report->disk_low && !report->disk_full)
        health_warn(health, "low disk", MEMBER_BIT(index),
                    "the disk of %s is nearly full: less than %d MiB or no inode is free, and the "
                    "member rejects writes once its log cannot grow\n"
                    "Free space on that disk, but do not delete anything in the data directory.",
                    name, DISK_LOW_MIB);
}

/* A member that gets little CPU also answers late, so that cause is checked first. */
static void find_speed(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *name = member->name;
    if (member->report.starved)
        health_warn(
            health, "little CPU", MEMBER_BIT(index),
            "%s gets little CPU: it often has to wait 20 ms or more before it runs\n"
            "Raise or remove the CPU limit of %s, and check its machine for other workloads, "
            "swapping and steal time.",
            name, name);
    else if (member->slow_ms > 0 && member->report.votes)
        health_warn(
            health, "slow link", MEMBER_BIT(index),
            "%s answers its peers late: its round trips take %" PRIu64 " ms longer than usual\n"
            "Check the network of %s for bandwidth limits, congestion and packet loss, and its "
            "machine for CPU limits.",
            name, member->slow_ms, name);
}

static void find_log(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const char *name = view->members[index].name;
    if (view->members[index].report.log_blocked)
        health_warn(health, "blocked log", MEMBER_BIT(index),
                    "%s is dropping log lines: its log output is blocked or full\n"
                    "Check the log collector or the file that receives the log of %s.",
                    name, name);
}

static void find_release(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *release = member->report.version;
    if (release[0] != '\0' && strverscmp(release, PREVIOUS_RELEASE) < 0)
        health_warn(health, "old release", MEMBER_BIT(index),
                    "%s runs release %s, which is too old to share a cluster with " SYNOD_VERSION
                    "\n"
                    "Install each release up to " PREVIOUS_RELEASE " on it first, in order.",
                    member->name, release);
}

static bool has_diverged(const struct view *view, uint32_t index)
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
        if (!view->members[i].reported || has_diverged(view, i))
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
    for (member_set left = others; left != 0; left &= left - 1) {
        member_set theirs = conflicts_of(view, (uint32_t)__builtin_ctzll(left));
        outnumbered |= __builtin_popcountll(theirs) <= __builtin_popcountll(others);
    }
    if (!outnumbered)
        return;
    health->differing |= MEMBER_BIT(index);
    health_warn(
        health, "differs", MEMBER_BIT(index),
        "%s has another state than %s: too many disks were lost or restored at once, or a machine "
        "is faulty\n"
        "Each side may hold acknowledged writes that the other lacks, so run `synod snapshot save "
        "FILE` against each. Then stop the side that you want to discard, and start it with an "
        "empty data directory%s. If that side is half or more of the voters, see `synod help "
        "recover` instead.",
        view->members[index].name, view_names(view, others, " and ").text, and_to_join(view));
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

static void find_state(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const struct report *report = &member->report;
    const char *name = member->name;
    bool voter = (configuration_voters(view->configuration) & MEMBER_BIT(index)) ||
                 view->configuration->members[index].awaits;
    if (has_diverged(view, index) || health->survivor >= 0)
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
            has_intact_quorum(view, health)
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
static void find_lost_quorum(const struct view *view, struct cluster_health *health)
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

static void find_lost_writes(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(
        health, "lost writes", MEMBER_BIT(index),
        "%s has writes that the cluster has lost, at least up to its revision %" PRIu64
        ": a member ran on an old copy of its disk, and the majority continued from there\n"
        "%s has stopped serving. Save its state with `synod snapshot save FILE --endpoints %s`. "
        "Then stop it, move its data directory aside and keep it, and start it with an empty "
        "one%s. The backup may lack the last writes. To read them all, run `synod "
        "recover` on a copy of the kept directory, and start that copy on an "
        "isolated machine. Repeat the writes that you need.",
        member->name, member->report.revision, member->name, member->client_url, and_to_join(view));
}

static void find_doubt(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    if (member->report.doubtful_slot != 0 && !has_diverged(view, index))
        health_warn(
            health, "lost writes", MEMBER_BIT(index),
            "%s had writes that the cluster may have lost, up to slot %" PRIu64
            ": a member ran on an old copy of its disk\n"
            "Check the writes from around the time when that copy was restored. Then restart %s "
            "to clear this warning.",
            member->name, member->report.doubtful_slot, member->name);
}

static void find_caller(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    if (member->report.unknown_caller)
        health_warn(
            health, "unknown member", MEMBER_BIT(index),
            "%s may serve a second cluster: a member that it does not know keeps connecting\n"
            "Find the caller's address in the log of %s. If the caller's cluster has the data that "
            "you want, run `synod snapshot save FILE --endpoints %s`, stop %s, move its data "
            "directory aside, and start it with %s. Otherwise stop the caller.",
            member->name, member->name, member->client_url, member->name, to_join(view));
}

/* A clock is off unless most clocks agree with it. The observer's own clock gets no preference. */
static void find_clock(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    int agreeing = 0;
    int64_t ahead = INT64_MAX;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        int64_t difference = member->clock_ahead_ms - view->members[i].clock_ahead_ms;
        if (!view->members[i].reported)
            continue;
        agreeing += llabs(difference) < CLOCK_OFF_MS ? 1 : -1;
        if (llabs(difference) >= CLOCK_OFF_MS && llabs(difference) < llabs(ahead))
            ahead = difference;
    }
    if (agreeing <= 0)
        health_warn(
            health, "clock off", MEMBER_BIT(index),
            "the clock of %s is off: it is %lld s %s the others\n"
            "Correct the clock of %s and run NTP. Consensus does not depend on it; certificates, "
            "tokens and timestamps do.",
            member->name, (llabs(ahead) + 500) / 1000, ahead > 0 ? "ahead of" : "behind",
            member->name);
}

static void find_divergence(const struct view *view, struct cluster_health *health)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        health->differing |= has_diverged(view, i) ? MEMBER_BIT(i) : 0;
        if (view->members[i].reported && view->members[i].report.abandoned)
            find_lost_writes(view, i, health);
        else if (has_diverged(view, i) && view->configuration->count == 1)
            health_warn(
                health, "corrupt", MEMBER_BIT(i),
                "%s has diverged: the CORRUPT alarm is raised\n"
                "It is the only member, so keep its data directory. Restore a backup into a new "
                "directory, or accept its state with `synod alarm disarm`.",
                view->members[i].name);
        else if (has_diverged(view, i))
            health_warn(
                health, "corrupt", MEMBER_BIT(i),
                "%s has diverged: its state differs from that of the other members\n"
                "It serves no data. It may hold acknowledged writes that the others lack, so run "
                "`synod snapshot save FILE` against it. Then stop it, move its data directory "
                "aside, and start it with an empty one%s.%s If half or more of the "
                "voters have diverged, see `synod help recover` instead.",
                view->members[i].name, and_to_join(view),
                view->corrupt != 0 ? " Then run `synod alarm disarm`." : "");
        else
            find_difference(view, i, health);
    }
}

/* An observer that is behind may not have learned yet that authentication is enabled. */
static void find_setup(const struct view *view, struct cluster_health *health)
{
    const struct view_member *self = &view->members[view->self];
    if (view->in_setup && health->leader >= 0 && self->lag_s == 0) {
        health_warn(health, "authentication pending", MEMBER_BIT(view->self),
                    "applications are locked out: authentication is not enabled yet, so %s serves "
                    "only root\n"
                    "Run `synod apply DIR`, or enable authentication as `synod auth --help` shows. "
                    "To run without it, restart the members without --root-password-hash-file.",
                    self->name);
        described_advise(view, health, REMEDY_AUTHENTICATION);
    }
}

/* Adds the most severe warnings first, and causes before effects: a cut link before the lag. */
void health_find_warnings(const struct view *view, struct cluster_health *health)
{
    static void (*const checks[])(const struct view *, uint32_t, struct cluster_health *) = {
        find_release, find_caller, find_disk,  find_state,
        find_speed,   find_doubt,  find_clock, find_log};
    find_divergence(view, health);
    find_lost_quorum(view, health);
    if (view->no_space)
        health_find_quota(view, health);
    health_find_certificates(view, health);
    find_setup(view, health);
    for (member_set left = configuration_all(view->configuration); left != 0;) {
        uint32_t i = take_first(view, &left);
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
    find_cuts(view, true, health);
    find_cuts(view, false, health);
    find_connecting(view, health);
    for (size_t check = 0; check < COUNT_OF(checks); check++) {
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            if (view->members[i].reported)
                checks[check](view, i, health);
        }
    }
    if (!view->no_space)
        health_find_quota(view, health);
    health_find_imports(view, health);
    health_find_expiry(view, health);
    health_find_limits(view, health);
    health_find_archive(view, health);
}
