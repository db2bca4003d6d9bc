/* Computes the health status in three steps: which members hear each other, which quorums that
 * allows, and a one-sentence headline. The "observer" is the member that computes it. */
#include "monitor/health.h"

#include "monitor/described.h"

#include <ctype.h>

#define HEARSAY_MS 1500 /* longer than the interval between two reports */
#define TRIALS_MAX 8192 /* member sets to try per status: all subsets of 13 */

struct observer {
    const struct view *view;
    const struct quorum_system *quorums;
    uint32_t count;
    member_set voters;
    member_set linked[MEMBERS_MAX]; /* both ways; itself included */
    member_set able;                /* voters that can vote now */
    member_set sound;               /* the subset that can be relied on after a failure */
    uint32_t trials;
};

static uint32_t size_of(member_set set)
{
    return (uint32_t)__builtin_popcountll(set);
}

/* --- Connectivity ----------------------------------------------------------------------------- */

/* Another member's report counts only if it heard this member well after the observer did.
 * Otherwise it may have lost contact too, and not reported that yet. */
static void find_alive(const struct view *view, uint32_t index, struct cluster_health *health)
{
    uint16_t node = view->configuration->members[index].node;
    struct report_peer own = report_peer(&view->members[view->self].report, node);
    health->silent_ms[index] = SILENT_EVER;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *hearer = &view->members[i];
        struct report_peer peer = report_peer(&hearer->report, node);
        uint64_t silent = peer.silent_ms + hearer->report_age_ms;
        if (!hearer->reported)
            continue;
        if (silent < health->silent_ms[index])
            health->silent_ms[index] = silent;
        if (peer.connected && peer.silent_ms < CUT_MS)
            health->hears[i] |= MEMBER_BIT(index);
        if (peer.connected && silent < SILENT_MS &&
            (i == view->self || silent + HEARSAY_MS < own.silent_ms))
            health->alive |= MEMBER_BIT(index);
    }
}

member_set health_alive(const struct view *view)
{
    struct cluster_health health = {.alive = MEMBER_BIT(view->self)};
    for (uint32_t i = 0; i < view->configuration->count; i++)
        find_alive(view, i, &health);
    return health.alive;
}

/* A member whose report is missing is taken to hear all that do not deny hearing it. */
static void find_links(struct observer *observer, struct cluster_health *health)
{
    const struct view_member *members = observer->view->members;
    for (uint32_t a = 0; a < observer->count; a++) {
        for (uint32_t b = 0; b < observer->count && !members[a].reported; b++) {
            if (!members[b].reported || (health->hears[b] & MEMBER_BIT(a)))
                health->hears[a] |= MEMBER_BIT(b);
        }
        health->hears[a] =
            health->alive & MEMBER_BIT(a) ? (health->hears[a] & health->alive) | MEMBER_BIT(a) : 0;
    }
    for (uint32_t a = 0; a < observer->count; a++) {
        for (uint32_t b = 0; b < observer->count; b++) {
            if ((health->hears[a] & MEMBER_BIT(b)) && (health->hears[b] & MEMBER_BIT(a)))
                observer->linked[a] |= MEMBER_BIT(b);
        }
    }
}

static void find_able(struct observer *observer, member_set alive)
{
    for (uint32_t i = 0; i < observer->count; i++) {
        const struct view_member *member = &observer->view->members[i];
        const struct report *report = &member->report;
        if (!(alive & observer->voters & MEMBER_BIT(i)))
            continue;
        if (member->reported &&
            (!report->votes || report->disk_full || report->disk_wait_ms >= STUCK_MS))
            continue;
        observer->able |= MEMBER_BIT(i);
        if (observer->linked[i] == MEMBER_BIT(i) &&
            !quorum_phase2(observer->quorums, MEMBER_BIT(i)))
            continue; /* it is isolated, so it has failed already */
        if (member->restarts > 0)
            continue;
        if (member->reported && !report->diverged && !report->directory_lost &&
            member->lag_s < LAGGING_S)
            observer->sound |= MEMBER_BIT(i);
    }
}

/* --- Quorums ----------------------------------------------------------------------------------*/

static bool is_quorum(const struct observer *observer, member_set set)
{
    return quorum_suffices(observer->quorums, set);
}

/* True if some member of the set is linked to enough of the others to be elected and to commit. */
static bool can_go_on(const struct observer *observer, member_set set)
{
    for (uint32_t i = 0; i < observer->count; i++) {
        if ((set & MEMBER_BIT(i)) && is_quorum(observer, set & observer->linked[i]))
            return true;
    }
    return false;
}

/* True if `holds` is true for `set` with any `count` members of `pool` added or removed. Also false
 * when there are too many combinations to try. */
static bool holds_for_any(struct observer *observer,
                          bool (*holds)(const struct observer *, member_set), member_set set,
                          member_set pool, uint32_t count)
{
    if (count == 0)
        return ++observer->trials <= TRIALS_MAX && holds(observer, set);
    while (size_of(pool) >= count) {
        member_set one = pool & -pool;
        pool ^= one;
        if (!holds_for_any(observer, holds, set ^ one, pool, count - 1))
            return false;
    }
    return true;
}

/* An established leader needs only a phase 2 quorum, which may be smaller than an election's. */
static int find_leader(const struct observer *observer)
{
    const struct view *view = observer->view;
    for (uint32_t leader = 0; leader < observer->count; leader++) {
        member_set followers = 0;
        bool named = false;
        for (uint32_t i = 0; i < observer->count; i++) {
            const struct view_member *member = &view->members[i];
            bool follows = member->reported &&
                           member->report.leader == view->configuration->members[leader].node;
            named |= follows;
            followers |= follows || !member->reported ? MEMBER_BIT(i) : 0;
        }
        if (named && (followers & MEMBER_BIT(leader)) &&
            quorum_phase2(observer->quorums, followers & observer->able & observer->linked[leader]))
            return (int)leader;
    }
    return -1;
}

/* Observation overrides the quorum arithmetic: writes are waiting at a member that is fully caught
 * up. */
static bool is_stalled(const struct observer *observer, int leader)
{
    for (uint32_t i = 0; i < observer->count; i++) {
        const struct view_member *member = &observer->view->members[i];
        if ((observer->sound & observer->linked[leader] & MEMBER_BIT(i)) && member->reported &&
            member->report.stalled_ms >= STUCK_MS + CUT_MS && member->lag_slots == 0)
            return true;
    }
    return false;
}

static struct observer observer_of(const struct view *view)
{
    return (struct observer){.view = view,
                             .quorums = &view->configuration->quorums,
                             .count = view->configuration->count,
                             .voters = configuration_voters(view->configuration)};
}

/* Fills in `alive`, `hears` and `leader`. */
static void survey(struct observer *observer, struct cluster_health *health)
{
    health->alive = MEMBER_BIT(observer->view->self);
    for (uint32_t i = 0; i < observer->count; i++)
        find_alive(observer->view, i, health);
    find_links(observer, health);
    find_able(observer, health->alive);
    health->leader = find_leader(observer);
}

bool health_serves(const struct view *view)
{
    struct observer observer = observer_of(view);
    struct cluster_health health = {0};
    survey(&observer, &health);
    return health.leader >= 0 && !is_stalled(&observer, health.leader);
}

/* Open connections outlive a certificate, but a restarted member needs new ones. */
static member_set reliable(const struct observer *observer)
{
    return observer->sound & ~view_bad_certificates(observer->view);
}

/* Waiting does not help a member that even a healthy cluster needs, so that one may stop. */
static member_set find_must_run(const struct observer *observer)
{
    member_set sound = reliable(observer);
    member_set set = 0;
    for (uint32_t i = 0; i < observer->count; i++) {
        member_set others = ~MEMBER_BIT(i);
        if (is_quorum(observer, observer->voters & others) && !can_go_on(observer, sound & others))
            set |= MEMBER_BIT(i);
    }
    return set & observer->able;
}

/* --- The headline -----------------------------------------------------------------------------*/

static void say_count(struct text *text, uint32_t count)
{
    static const char *const words[] = {"no", "one", "two", "three", "four", "five", "six"};
    if (count < COUNT_OF(words))
        text_add(text, words[count]);
    else
        text_u64(text, count);
}

static void say_margin(struct observer *observer, struct cluster_health *health, struct text *text)
{
    member_set sound = reliable(observer);
    member_set needed = 0;
    while (health->tolerated < size_of(sound) &&
           holds_for_any(observer, can_go_on, sound, sound, health->tolerated + 1))
        health->tolerated++;
    for (uint32_t i = 0; i < observer->count; i++)
        needed |= can_go_on(observer, sound & ~MEMBER_BIT(i)) ? 0 : sound & MEMBER_BIT(i);
    if (health->health != HEALTH_GOOD) /* a comma between two names would read as a list */
        text_add(text, health->tolerated == 0 && needed != sound ? "; " : ", ");
    if (health->tolerated > 0) {
        text_add(text, observer->trials > TRIALS_MAX ? "at least " : "");
        say_count(text, health->tolerated);
        text_add(text,
                 health->tolerated == 1 ? " more failure is safe" : " more failures are safe");
    } else if (needed != sound) {
        text_print(text, "%s must not fail", view_names(observer->view, needed, " and ").text);
    } else if (health->health != HEALTH_GOOD) {
        text_add(text, "no further failure is safe");
    } else {
        text_add(text,
                 observer->count == 1 ? "the only member must not fail" : "every voter is needed");
    }
}

/* Names the members of `missing` that would complete a quorum with `present`: each one that
 * suffices alone, or else a minimal set. If even all are too few, it names all, because a member
 * without a vote waits for the others to recover it. */
static void say_wanted(struct observer *observer, member_set present, member_set missing,
                       struct text *text)
{
    member_set each = 0;
    member_set wanted = missing;
    for (uint32_t i = observer->count; i-- > 0;) {
        if ((missing & MEMBER_BIT(i)) && is_quorum(observer, present | MEMBER_BIT(i)))
            each |= MEMBER_BIT(i);
        if (is_quorum(observer, present | (wanted & ~MEMBER_BIT(i))))
            wanted &= ~MEMBER_BIT(i);
    }
    if (each == 0 && wanted != missing &&
        holds_for_any(observer, is_quorum, present, missing, size_of(wanted))) {
        say_count(text, size_of(wanted));
        text_add(text, " of ");
        wanted = missing;
    }
    text_add(text, view_names(observer->view, each ? each : wanted, each ? " or " : " and ").text);
}

static void say_remedy(struct observer *observer, const struct cluster_health *health,
                       struct text *text)
{
    const struct view *view = observer->view;
    member_set present = observer->able & observer->linked[view->self];
    member_set apart = observer->voters & ~observer->linked[view->self];
    member_set stopped = apart & ~health->alive & ~view->running;
    member_set answering = 0; /* something answers at their address */
    member_set foreign = 0;
    for (uint32_t i = 0; i < observer->count; i++) {
        foreign |= view->members[i].foreign ? MEMBER_BIT(i) : 0;
        enum link_trouble trouble = view->members[i].trouble;
        answering |= trouble == LINK_CLOSED || trouble == LINK_UNREACHABLE ? 0 : MEMBER_BIT(i);
    }
    if (is_quorum(observer, present)) { /* only through the observer, which cannot lead */
        text_print(text, "reconnect %s", view_names(view, present, " and ").text);
        return;
    }
    if (apart != 0 && (apart & ~foreign) == 0) {
        const struct view_member *self = &view->members[view->self];
        text_print(text, "%s %s in another cluster than %s", view_names(view, apart, " and ").text,
                   size_of(apart) == 1 ? "is" : "are", self->name);
        text_add(text, view->bootstrapping && self->report.slot == 0
                           ? ", which has no data yet"
                           : "; finish any restore on all members");
        return;
    }
    member_set cut = apart & ~stopped; /* they run, and need another remedy */
    if (cut != 0 && stopped != 0) {
        if (is_quorum(observer, present | stopped)) {
            apart = stopped;
        } else if (is_quorum(observer, present | cut)) {
            apart = cut;
            stopped = 0;
        } else {
            text_print(text, "reconnect %s, and ", view_names(view, cut, " and ").text);
            present |= cut;
            apart = stopped;
        }
    }
    if (apart == 0)
        text_add(text, "repair ");
    else if (stopped == 0)
        text_add(text, "reconnect ");
    else if ((stopped & ~answering) == apart)
        text_add(text, "start ");
    else
        text_add(text, "bring back ");
    say_wanted(observer, present, apart != 0 ? apart : observer->voters & ~present, text);
}

static void say_wait(const struct view *view, struct cluster_health *health, struct text *text)
{
    const struct replica_wait *wait = &view->wait;
    member_set self = view->self < view->configuration->count ? MEMBER_BIT(view->self) : 0;
    text_print(text, "Not a member: %s", wait->summary);
    health_warn(health, "no vote", self, "this member has no vote: it is %s", wait->summary);
    health_advise(health, "%c%s.", toupper((unsigned char)wait->detail[0]), wait->detail + 1);
}

/* All members have only the restored state, but some have heard of a cluster, and never bootstrap.
 */
static bool is_restore_stuck(const struct view *view)
{
    bool restored =
        view->waiting; /* only a restored member has data while it waits or bootstraps */
    bool waits = false;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        if (!view->members[i].reported || report->votes || report->lost || report->slot == 0 ||
            report->slot != view->members[0].report.slot)
            return false;
        restored |= report->bootstrapping != 0;
        waits |= !report->bootstrapping;
    }
    return restored && waits && view->self < view->configuration->count;
}

/* The states in which the usual warnings would mislead. False if there is none. */
static bool say_without_cluster(struct observer *observer, struct cluster_health *health,
                                struct text *text)
{
    const struct view *view = observer->view;
    if (view->self < observer->count && view->members[view->self].report.rival != RIVAL_NONE) {
        health_find_rival(view, view->self, health);
        text_add(text, "Not serving: this member knows of a rival cluster");
    } else if (health_is_blind(view) && view->wait.state != REPLICA_REMOVED) {
        health_warn_set_aside(view, health);
        text_add(text,
                 "Not serving: this member's data was set aside, so it cannot judge the cluster");
    } else if (health_is_set_aside(view)) {
        health_warn_set_aside(view, health);
        text_add(text, "No quorum: all remaining data was set aside; run synod recover");
    } else if (is_restore_stuck(view)) {
        health_warn(health, "no vote", observer->voters,
                    "the restored cluster cannot bootstrap: a member has met the cluster from an "
                    "earlier restore");
        health_advise(health, "If this persists, stop all members, restore each one into an empty "
                              "data directory, and only then start them.");
        described_advise(view, health, REMEDY_RESTORE);
        text_add(text, "No quorum: stop all members, restore all again, and then start them");
    } else {
        return false;
    }
    for (uint32_t i = 0; i < observer->count; i++)
        health->silent_ms[i] = SILENT_EVER;
    if (view->self == observer->count)
        return true;
    health->alive = MEMBER_BIT(view->self);
    for (uint32_t i = 0; i < observer->count; i++)
        find_alive(view, i, health);
    find_links(observer, health);
    return true;
}

void health_compute(const struct view *view, struct cluster_health *ret_health)
{
    struct observer observer = observer_of(view);
    *ret_health =
        (struct cluster_health){.health = HEALTH_UNAVAILABLE, .leader = -1, .survivor = -1};
    struct text text = text_of(ret_health->headline, sizeof ret_health->headline);
    if (say_without_cluster(&observer, ret_health, &text))
        return;
    if (view->wait.on_request && view->wait.state != REPLICA_MEMBER) {
        say_wait(view, ret_health, &text);
        health_warn_set_aside(view, ret_health);
        return;
    }
    if (view->self == observer.count || view->waiting) {
        text_add(&text, "Not a member: this one is still joining, or was removed; ask another");
        health_warn_set_aside(view, ret_health);
        return;
    }
    ensure(view->members[view->self].reported);
    survey(&observer, ret_health);
    health_find_warnings(view, ret_health);
    if (ret_health->leader < 0 && !can_go_on(&observer, observer.able))
        health_warn_set_aside(view, ret_health);
    observer.sound &= ~ret_health->differing;
    bool serves = ret_health->leader >= 0 && !is_stalled(&observer, ret_health->leader);
    if (serves || !view->long_outage)
        ret_health->must_run = find_must_run(&observer);

    if (serves) {
        const char *first = ret_health->warnings[0].text;
        const char *why = strstr(first, ": ");
        bool good = ret_health->warnings_count == 0;
        ret_health->health = good ? HEALTH_GOOD : HEALTH_DEGRADED;
        text_add(&text, good ? "Healthy: " : "Degraded: ");
        text_bytes(&text, bytes_of(first, why != NULL ? (size_t)(why - first) : strlen(first)));
        say_margin(&observer, ret_health, &text);
    } else if (ret_health->survivor >= 0) {
        text_print(&text, "No quorum: too many votes are lost; run synod recover on %s",
                   view->members[ret_health->survivor].name);
    } else if (!can_go_on(&observer, observer.able)) {
        text_add(&text, "No quorum: ");
        say_remedy(&observer, ret_health, &text);
    } else {
        text_add(&text,
                 ret_health->leader < 0
                     ? "No leader: a quorum is there, and is electing one"
                     : "Stalled: a quorum is there, but decides nothing; read the leader's log");
    }
}
