/* Computes the health status in three steps: which members hear each other, which quorums that
 * allows, and a one-sentence headline. The "observer" is the member that computes it. */
#include "monitor/verdict.h"

#define HEARSAY_MS 1500 /* longer than the interval between two reports */
#define TRIALS_MAX 8192 /* member sets to try per status: all subsets of 13 */

struct judge {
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
static void find_alive(const struct view *view, uint32_t index, struct cluster_verdict *verdict)
{
    uint16_t node = view->configuration->members[index].node;
    struct report_peer own = report_peer(&view->members[view->self].report, node);
    verdict->silent_ms[index] = SILENT_EVER;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct view_member *hearer = &view->members[i];
        struct report_peer peer = report_peer(&hearer->report, node);
        uint64_t silent = peer.silent_ms + hearer->report_age_ms;
        if (!hearer->reported)
            continue;
        if (silent < verdict->silent_ms[index])
            verdict->silent_ms[index] = silent;
        if (peer.connected && peer.silent_ms < CUT_MS)
            verdict->hears[i] |= MEMBER_BIT(index);
        if (peer.connected && silent < SILENT_MS &&
            (i == view->self || silent + HEARSAY_MS < own.silent_ms))
            verdict->alive |= MEMBER_BIT(index);
    }
}

/* A member whose report is missing is taken to hear all that do not deny hearing it. */
static void find_links(struct judge *judge, struct cluster_verdict *verdict)
{
    const struct view_member *members = judge->view->members;
    for (uint32_t a = 0; a < judge->count; a++) {
        for (uint32_t b = 0; b < judge->count && !members[a].reported; b++) {
            if (!members[b].reported || (verdict->hears[b] & MEMBER_BIT(a)))
                verdict->hears[a] |= MEMBER_BIT(b);
        }
        verdict->hears[a] = verdict->alive & MEMBER_BIT(a)
                                ? (verdict->hears[a] & verdict->alive) | MEMBER_BIT(a)
                                : 0;
    }
    for (uint32_t a = 0; a < judge->count; a++) {
        for (uint32_t b = 0; b < judge->count; b++) {
            if ((verdict->hears[a] & MEMBER_BIT(b)) && (verdict->hears[b] & MEMBER_BIT(a)))
                judge->linked[a] |= MEMBER_BIT(b);
        }
    }
}

static void find_able(struct judge *judge, member_set alive)
{
    for (uint32_t i = 0; i < judge->count; i++) {
        const struct view_member *member = &judge->view->members[i];
        const struct report *report = &member->report;
        if (!(alive & judge->voters & MEMBER_BIT(i)))
            continue;
        if (member->reported &&
            (!report->votes || report->disk_full || report->disk_wait_ms >= STUCK_MS))
            continue;
        judge->able |= MEMBER_BIT(i);
        if (judge->linked[i] == MEMBER_BIT(i) && !quorum_phase2(judge->quorums, MEMBER_BIT(i)))
            continue; /* it is isolated, so it has failed already */
        if (member->restarts > 0)
            continue;
        if (member->reported
                ? !report->diverged && !report->directory_lost && member->lag_s < LAGGING_S
                : member->older)
            judge->sound |= MEMBER_BIT(i);
    }
}

/* --- Quorums ----------------------------------------------------------------------------------*/

static bool is_quorum(const struct judge *judge, member_set set)
{
    return quorum_suffices(judge->quorums, set);
}

/* True if some member of the set is linked to enough of the others to be elected and to commit. */
static bool can_go_on(const struct judge *judge, member_set set)
{
    for (uint32_t i = 0; i < judge->count; i++) {
        if ((set & MEMBER_BIT(i)) && is_quorum(judge, set & judge->linked[i]))
            return true;
    }
    return false;
}

/* True if `holds` is true for `set` with any `count` members of `pool` added or removed. Also false
 * when there are too many combinations to try. */
static bool holds_for_any(struct judge *judge, bool (*holds)(const struct judge *, member_set),
                          member_set set, member_set pool, uint32_t count)
{
    if (count == 0)
        return ++judge->trials <= TRIALS_MAX && holds(judge, set);
    while (size_of(pool) >= count) {
        member_set one = pool & -pool;
        pool ^= one;
        if (!holds_for_any(judge, holds, set ^ one, pool, count - 1))
            return false;
    }
    return true;
}

/* An established leader needs only a phase 2 quorum, which may be smaller than an election's. */
static int find_leader(const struct judge *judge)
{
    const struct view *view = judge->view;
    for (uint32_t leader = 0; leader < judge->count; leader++) {
        member_set followers = 0;
        bool named = false;
        for (uint32_t i = 0; i < judge->count; i++) {
            const struct view_member *member = &view->members[i];
            bool follows = member->reported &&
                           member->report.leader == view->configuration->members[leader].node;
            named |= follows;
            followers |= follows || !member->reported ? MEMBER_BIT(i) : 0;
        }
        if (named && (followers & MEMBER_BIT(leader)) &&
            quorum_phase2(judge->quorums, followers & judge->able & judge->linked[leader]))
            return (int)leader;
    }
    return -1;
}

/* Observation overrides the quorum arithmetic: writes are waiting at a member that is fully caught
 * up. */
static bool is_stalled(const struct judge *judge, int leader)
{
    for (uint32_t i = 0; i < judge->count; i++) {
        const struct view_member *member = &judge->view->members[i];
        if ((judge->sound & judge->linked[leader] & MEMBER_BIT(i)) && member->reported &&
            member->report.stalled_ms >= STUCK_MS + CUT_MS && member->lag_slots == 0)
            return true;
    }
    return false;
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

static void say_margin(struct judge *judge, struct cluster_verdict *verdict, struct text *text)
{
    member_set sound = judge->sound;
    member_set needed = 0;
    while (verdict->tolerated < size_of(sound) &&
           holds_for_any(judge, can_go_on, sound, sound, verdict->tolerated + 1))
        verdict->tolerated++;
    for (uint32_t i = 0; i < judge->count; i++)
        needed |= can_go_on(judge, sound & ~MEMBER_BIT(i)) ? 0 : sound & MEMBER_BIT(i);
    if (verdict->health != HEALTH_GOOD) /* a comma between two names would read as a list */
        text_add(text, verdict->tolerated == 0 && needed != sound ? "; " : ", ");
    if (verdict->tolerated > 0) {
        text_add(text, judge->trials > TRIALS_MAX ? "at least " : "");
        say_count(text, verdict->tolerated);
        text_add(text,
                 verdict->tolerated == 1 ? " more failure is safe" : " more failures are safe");
    } else if (needed != sound) {
        text_print(text, "%s must not fail", view_names(judge->view, needed, " and ").text);
    } else {
        text_add(text, verdict->health == HEALTH_GOOD ? "no failure is safe"
                                                      : "no further failure is safe");
    }
}

/* Names the members of `missing` that would complete a quorum with `present`: each one that
 * suffices alone, or else a minimal set. If even all are too few, it names all, because a member
 * without a vote waits for the others to recover it. */
static void say_wanted(struct judge *judge, member_set present, member_set missing,
                       struct text *text)
{
    member_set each = 0;
    member_set wanted = missing;
    for (uint32_t i = judge->count; i-- > 0;) {
        if ((missing & MEMBER_BIT(i)) && is_quorum(judge, present | MEMBER_BIT(i)))
            each |= MEMBER_BIT(i);
        if (is_quorum(judge, present | (wanted & ~MEMBER_BIT(i))))
            wanted &= ~MEMBER_BIT(i);
    }
    if (each == 0 && wanted != missing &&
        holds_for_any(judge, is_quorum, present, missing, size_of(wanted))) {
        say_count(text, size_of(wanted));
        text_add(text, " of ");
        wanted = missing;
    }
    text_add(text, view_names(judge->view, each ? each : wanted, each ? " or " : " and ").text);
}

static void say_remedy(struct judge *judge, const struct cluster_verdict *verdict,
                       struct text *text)
{
    const struct view *view = judge->view;
    member_set present = judge->able & judge->linked[view->self];
    member_set apart = judge->voters & ~judge->linked[view->self];
    member_set stopped = apart & ~verdict->alive & ~view->running;
    member_set answering = 0; /* something answers at their address */
    for (uint32_t i = 0; i < judge->count; i++) {
        enum link_trouble trouble = view->members[i].trouble;
        answering |= trouble == LINK_CLOSED || trouble == LINK_UNREACHABLE ? 0 : MEMBER_BIT(i);
    }
    if (is_quorum(judge, present)) { /* only through the observer, which cannot lead */
        text_print(text, "reconnect %s", view_names(view, present, " and ").text);
        return;
    }
    text_add(text, apart == 0                        ? "repair "
                   : stopped == 0                    ? "reconnect "
                   : (stopped & ~answering) == apart ? "start "
                                                     : "bring back ");
    say_wanted(judge, present, apart != 0 ? apart : judge->voters & ~present, text);
}

void verdict_reach(const struct view *view, struct cluster_verdict *ret_verdict)
{
    const struct configuration *configuration = view->configuration;
    struct judge judge = {.view = view,
                          .quorums = &configuration->quorums,
                          .count = configuration->count,
                          .voters = configuration_voters(configuration)};
    *ret_verdict = (struct cluster_verdict){.health = HEALTH_UNAVAILABLE, .leader = -1};
    struct text text = text_of(ret_verdict->headline, sizeof ret_verdict->headline);
    if (view->self == judge.count) {
        text_add(&text, "Not a member: this one is still joining, or was removed; ask another");
        return;
    }
    ensure(view->members[view->self].reported);
    ret_verdict->alive = MEMBER_BIT(view->self);
    for (uint32_t i = 0; i < judge.count; i++)
        find_alive(view, i, ret_verdict);
    find_links(&judge, ret_verdict);
    find_able(&judge, ret_verdict->alive);
    ret_verdict->leader = find_leader(&judge);
    verdict_find(view, ret_verdict);
    judge.sound &= ~ret_verdict->differing;

    if (ret_verdict->leader >= 0 && !is_stalled(&judge, ret_verdict->leader)) {
        const char *first = ret_verdict->findings[0].text;
        const char *why = strstr(first, ": ");
        bool good = ret_verdict->findings_count == 0;
        ret_verdict->health = good ? HEALTH_GOOD : HEALTH_DEGRADED;
        text_add(&text, good ? "Healthy: " : "Degraded: ");
        text_bytes(&text, bytes_of(first, why != NULL ? (size_t)(why - first) : strlen(first)));
        say_margin(&judge, ret_verdict, &text);
    } else if (!can_go_on(&judge, judge.able)) {
        text_add(&text, "No quorum: ");
        say_remedy(&judge, ret_verdict, &text);
    } else {
        text_add(&text,
                 ret_verdict->leader < 0
                     ? "No leader: a quorum is there, and is electing one"
                     : "Stalled: a quorum is there, but decides nothing; read the leader's log");
    }
}
