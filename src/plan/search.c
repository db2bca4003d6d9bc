/* Searches all layouts for the best one (plan.h), starting with the fewest members. Latency is
 * computed only if the distances give a layout a chance, and downtime only if the latency does. */
#include "plan/plan.h"

#include <math.h>

#define MEMBERS_MOST 7
#define AT_A_SITE_MAX 3
#define WORTH_IT                                                                                   \
    1.05 /* more members, another engine or a second choice have to be faster by this factor */
/* Among equally fast layouts the simpler one wins, then the one with less downtime. These penalties
 * are in ms: per non-default option, per minute of downtime a year, and per ms of write latency
 * (the load may have no writes). */
#define TIE_OPTION 0.05
#define TIE_MINUTE 1e-5
#define TIE_WRITE 1e-6

struct search {
    const struct plan_world *world;
    const struct plan_goals *goals;
    struct plan_layout layout;
    uint64_t layouts;
    uint32_t fewest; /* the fewest members of any kept layout; 0: none was kept */
    /* For each merit, by the number of members. */
    double scores[PLAN_MERITS][PLAN_MEMBERS_MAX + 1];
    struct plan_choice best[PLAN_MERITS][PLAN_MEMBERS_MAX + 1];
};

/* True if the score beats all layouts with the same number of members, or fewer. */
static bool wins(const struct search *s, enum plan_merit merit, double score)
{
    if (merit == PLAN_SMALLEST && s->fewest != 0 && s->fewest < s->layout.count)
        return false;
    for (uint32_t count = 1; count <= s->layout.count; count++) {
        bool last = count < s->layout.count && s->layout.count == MEMBERS_MOST;
        if (s->best[merit][count].layout.count != 0 &&
            s->scores[merit][count] <= score * (last ? WORTH_IT : 1))
            return false;
    }
    return true;
}

/* Another engine must beat the default by more than the prediction error. */
static double handicap(const struct search *s)
{
    return s->layout.engine != engines_all[0] && (s->goals->engines & 1) ? WORTH_IT : 1;
}

static bool may_win(const struct search *s, double write, double read)
{
    const struct plan_world *world = s->world;
    double request = (world->writes * write + world->reads * read) / (world->writes + world->reads);
    return wins(s, PLAN_FASTEST, request) || wins(s, PLAN_WRITES, write + request / 100) ||
           wins(s, PLAN_SMALLEST, request);
}

/* Mencius is expensive to evaluate. So do that only if it could win with non-overlapping writes,
 * and with reads that wait no longer than in Multi-Paxos. */
static bool mencius_may_win(const struct search *s)
{
    struct plan_world idle = *s->world;
    struct plan_layout plain = s->layout;
    idle.writes = 1e-6;
    plain.engine = &engine_multipaxos;
    return may_win(s, handicap(s) * plan_times(&idle, &s->layout).mean.write,
                   handicap(s) * plan_times(s->world, &plain).mean.read) &&
           (wins(s, PLAN_SMALLEST, 0) || plan_downtime(s->world, &s->layout) <= s->goals->downtime);
}

static void evaluate(struct search *s, uint32_t options)
{
    if (s->layout.engine == &engine_mencius && s->goals->fixed.count == 0 && !mencius_may_win(s))
        return;
    struct plan_times times = plan_times(s->world, &s->layout);
    double downtime = -1;
    for (enum plan_merit merit = 0; merit < PLAN_MERITS; merit++) {
        double score =
            merit == PLAN_WRITES ? times.mean.write + times.request / 100 : times.request;
        score = score * handicap(s) + options * TIE_OPTION + times.mean.write * TIE_WRITE;
        if (times.writes_max < s->world->writes || !wins(s, merit, score))
            continue;
        if (downtime < 0)
            downtime = plan_downtime(s->world, &s->layout);
        score += downtime * TIE_MINUTE;
        if (!wins(s, merit, score) || (merit != PLAN_SMALLEST && downtime > s->goals->downtime))
            continue;
        s->scores[merit][s->layout.count] = score;
        s->best[merit][s->layout.count] = (struct plan_choice){merit, s->layout, times, downtime};
        s->fewest = s->fewest != 0 ? s->fewest : s->layout.count;
    }
}

static void try_modes(struct search *s, struct quorum_system quorums, uint32_t options)
{
    const struct plan_goals *goals = s->goals;
    struct plan_layout *layout = &s->layout;
    layout->quorums = quorums;
    if (!plan_survives(s->world, layout, goals->domain, goals->spare))
        return;
    s->layouts++;
    for (uint32_t e = 0; engines_all[e] != NULL; e++) {
        layout->engine = engines_all[e];
        /* Raft and Zab send what Multi-Paxos does, and allow fewer quorums. */
        if ((goals->engines >> e & 1) == 0 || (layout->engine->electors_meet && goals->engines & 1))
            continue;
        for (uint32_t mode = 0; mode < 2 * PLAN_READ_MODES; mode++) {
            layout->reads = mode / 2;
            layout->direct_acks = mode % 2;
            if ((goals->read_modes >> layout->reads & 1) &&
                (goals->acks >> layout->direct_acks & 1) && plan_possible(layout))
                evaluate(s, options + mode / 2 + mode % 2);
        }
    }
}

/* Every quorum system tried here stores a write on at least two disks. */
static void try_quorums(struct search *s)
{
    const struct plan_layout *layout = &s->layout;
    uint32_t count = layout->count;
    uint8_t weights[PLAN_MEMBERS_MAX];
    member_set groups[PLAN_MEMBERS_MAX] = {0};
    uint32_t groups_count = 0;
    bool given = s->goals->fixed.quorums.count != 0;
    try_modes(s, given ? s->goals->fixed.quorums : quorum_majority(count), 0);
    if (given || s->goals->majority || count < 4)
        return;
    for (uint32_t accept = 2; accept <= count / 2; accept++)
        try_modes(s, quorum_flexible(count, count + 1 - accept, accept), 2);
    for (uint32_t i = 0; i < count; i++) {
        weights[i] = i == layout->leader ? (uint8_t)(2 + count % 2) : 1;
        groups_count += i == 0 || layout->sites[i] != layout->sites[i - 1];
        groups[groups_count - 1] |= (member_set)1 << i;
    }
    try_modes(s, quorum_weighted(count, weights), 3);
    if (groups_count >= 3 && groups_count < count)
        try_modes(s, quorum_hierarchical(groups, groups_count), 3);
}

/* An optimistic bound: no engine beats Multi-Paxos with the smallest eligible quorums. */
static bool has_a_chance(const struct search *s)
{
    struct plan_layout ideal = s->layout;
    if (s->goals->fixed.count != 0)
        return true;
    uint32_t accept = s->goals->spare > 1 && ideal.count > 3 ? 3 : 2;
    ideal.quorums = quorum_flexible(ideal.count, ideal.count + 1 - accept, accept);
    ideal.engine = &engine_multipaxos;
    ideal.reads = PLAN_LOCAL;
    ideal.direct_acks = false;
    struct plan_waits local = plan_times(s->world, &ideal).mean;
    if ((s->goals->read_modes >> PLAN_LOCAL & 1) && may_win(s, local.write, local.read))
        return true;
    ideal.reads = PLAN_LEASE;
    double read = plan_times(s->world, &ideal).mean.read;
    ideal.direct_acks = true;
    return may_win(s, plan_times(s->world, &ideal).mean.write, read);
}

static void try_leaders(struct search *s)
{
    struct plan_layout *layout = &s->layout;
    const struct plan_layout *fixed = &s->goals->fixed;
    for (uint32_t i = 0; i < layout->count; i++) {
        bool alike = fixed->count == 0 && i > 0 && layout->sites[i] == layout->sites[i - 1];
        layout->leader = i;
        if ((fixed->leader < fixed->count ? i == fixed->leader : !alike) && has_a_chance(s))
            try_quorums(s);
    }
}

/* Tries every assignment of the members from `member` on to the sites from `first` on. */
static void try_sites(struct search *s, uint32_t member, uint32_t first)
{
    if (member == s->layout.count) {
        try_leaders(s);
        return;
    }
    for (uint32_t site = first; site < s->world->count; site++) {
        bool full = member >= AT_A_SITE_MAX && s->layout.sites[member - AT_A_SITE_MAX] == site;
        s->layout.sites[member] = site;
        if (!full && s->world->sites[site].zones > 0)
            try_sites(s, member + 1, site);
    }
}

/* NULL if no layout was kept. Layouts with more members were kept only if they are faster. */
static const struct plan_choice *best_of(const struct search *s, enum plan_merit merit)
{
    const struct plan_choice *best = NULL;
    double least = INFINITY;
    for (uint32_t count = PLAN_MEMBERS_MAX; count > 0; count--) {
        if (s->best[merit][count].layout.count == 0)
            continue;
        least = fmin(least, s->scores[merit][count]);
        if (s->scores[merit][count] <= least * WORTH_IT)
            best = &s->best[merit][count];
    }
    return best;
}

void plan_search(const struct plan_world *world, const struct plan_goals *goals,
                 struct plan_choices *ret_choices)
{
    struct search s = {.world = world, .goals = goals, .layout = goals->fixed};
    if (goals->fixed.count != 0)
        try_leaders(&s);
    for (uint32_t count = 3; goals->fixed.count == 0 && count <= MEMBERS_MOST; count += 2) {
        s.layout.count = count;
        try_sites(&s, 0, 0);
    }
    const struct plan_choice *fastest = best_of(&s, PLAN_FASTEST);
    const struct plan_choice *writes = best_of(&s, PLAN_WRITES);
    const struct plan_choice *smallest = best_of(&s, PLAN_SMALLEST);
    *ret_choices = (struct plan_choices){.layouts = s.layouts};
    if (fastest != NULL)
        ret_choices->of[ret_choices->count++] = *fastest;
    if (fastest != NULL && writes != NULL &&
        writes->times.mean.write * WORTH_IT < fastest->times.mean.write)
        ret_choices->of[ret_choices->count++] = *writes;
    if (smallest != NULL && (fastest == NULL || smallest->layout.count < fastest->layout.count))
        ret_choices->of[ret_choices->count++] = *smallest;
}
