/* What the status says about members that are far apart: their round trips, whether their reads are
 * local, and which setting the planner expects to be faster. It never proposes other members or
 * quorums, so the fault tolerance stays. */
#include "monitor/internal.h"

#include "monitor/described.h"

#define PAIRS_SHOWN_MAX 10
#define PERCENT_LOCAL 90         /* from here on, a member's reads count as local */
#define REQUESTS_MIN PLAN_LOAD_S /* fewer say nothing about the load */
#define STEP_COST 1.05           /* each further change must be worth this factor */

void regions_measure(struct monitor *m)
{
    const struct replica_counts *counts = &m->status.counts;
    struct load now = {counts->reads, counts->writes, counts->reads_local};
    struct load *then = &m->loads[m->samples_count % PLAN_LOAD_S];
    m->own.local_read_prefixes = m->status.read_prefixes_count;
    m->own.read_mode =
        1U + m->status.lease_reads + (m->status.local_reads && m->own.local_read_prefixes == 0);
    m->own.recent_reads = now.reads - then->reads;
    m->own.recent_writes = now.writes - then->writes;
    m->own.local_reads_percent =
        (now.local_reads - then->local_reads) * 100 / max_u64(m->own.recent_reads, 1);
    *then = now;
}

static uint64_t round_trip_us(const struct monitor *m, uint32_t a, uint32_t b)
{
    return replica_round_trip(m->config.replica, a, b) / 1000;
}

static uint64_t longest_us(const struct monitor *m)
{
    uint64_t longest = 0;
    for (uint32_t a = 0; a < m->view.configuration->count; a++) {
        for (uint32_t b = 0; b < a; b++)
            longest = max_u64(longest, round_trip_us(m, a, b));
    }
    return longest;
}

static void order_by_name(const struct view *view, uint32_t ret_indexes[MEMBERS_MAX])
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        uint32_t at = i;
        for (; at > 0 && strcmp(view->members[ret_indexes[at - 1]].name, view->members[i].name) > 0;
             at--)
            ret_indexes[at] = ret_indexes[at - 1];
        ret_indexes[at] = i;
    }
}

json_t *regions_round_trips(const struct monitor *m, struct text *line)
{
    const struct view *view = &m->view;
    if (longest_us(m) < FAR_MS * UINT64_C(1000))
        return NULL;
    json_t *pairs = json_array();
    uint32_t order[MEMBERS_MAX] = {0};
    order_by_name(view, order);
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        for (uint32_t k = i + 1; k < view->configuration->count; k++) {
            uint32_t a = order[i];
            uint32_t b = order[k];
            uint64_t us = round_trip_us(m, a, b);
            if (us == 0)
                continue;
            if (json_array_size(pairs) < PAIRS_SHOWN_MAX)
                text_print(line, "%s%s to %s %" PRIu64 " ms", line->size > 0 ? ", " : "",
                           view->members[a].name, view->members[b].name, (us + 500) / 1000);
            json_array_append_new(pairs,
                                  json_pack("{so sI}", "members",
                                            document_ids(view, MEMBER_BIT(a) | MEMBER_BIT(b)),
                                            "round_trip_us", (json_int_t)us));
        }
    }
    if (json_array_size(pairs) > PAIRS_SHOWN_MAX)
        text_print(line, ", and %zu more; the longest is %" PRIu64 " ms",
                   json_array_size(pairs) - PAIRS_SHOWN_MAX, (longest_us(m) + 500) / 1000);
    return pairs;
}

bool regions_have_prefixes(const struct monitor *m)
{
    bool found = false;
    for (uint32_t i = 0; i < m->view.configuration->count; i++)
        found |= m->view.members[i].reported && m->view.members[i].report.local_read_prefixes != 0;
    return found;
}

void regions_describe_reads(const struct monitor *m, struct text *line)
{
    const struct view *view = &m->view;
    member_set by_quorum = 0;
    bool missed = false;
    uint32_t order[MEMBERS_MAX] = {0};
    order_by_name(view, order);
    for (uint32_t at = 0; at < view->configuration->count; at++) {
        uint32_t i = order[at];
        const struct view_member *member = &view->members[i];
        const struct report *report = &member->report;
        if (!member->reported || !report_is_complete(report))
            continue;
        if (report->read_mode == 1 + PLAN_QUORUM && report->local_reads_percent == 0 &&
            report->local_read_prefixes == 0) {
            by_quorum |= MEMBER_BIT(i);
            continue;
        }
        text_print(line, "%s%s ", line->size > 0 ? ", " : "", member->name);
        if (report->read_mode == 0)
            text_add(line, "unknown");
        else if (report->recent_reads == 0)
            text_add(line, "idle");
        else
            text_print(line, "%" PRIu64 "%%", report->local_reads_percent);
        if (report->local_read_prefixes != 0)
            text_print(line, " (%" PRIu64 " prefix%s)", report->local_read_prefixes,
                       report->local_read_prefixes > 1 ? "es" : "");
        missed |= report->read_mode == 1 + PLAN_LOCAL && report->recent_reads >= REQUESTS_MIN &&
                  report->local_reads_percent < PERCENT_LOCAL;
    }
    if (line->size > 0)
        text_print(line, " in the last %d s", PLAN_LOAD_S);
    if (missed && machine_era(replica_machine(m->config.replica))->direct_acks)
        text_add(line, " (direct acknowledgements rule them out: run `synod member acks leader`)");
    else if (missed)
        text_add(line, " (other reads waited for a write or a lease; if you have set --read-lease, "
                       "it must be at least four round trips on all members)");
    if (by_quorum != 0)
        text_print(line, "%snone at %s (--read-mode quorum)", line->size > 0 ? "; " : "",
                   view_names(view, by_quorum, " and ").text);
}

/* --- A faster setting --------------------------------------------------------------------------
 */

/* Each member is a site. Returns false if the members are too idle to show their load. */
static bool take_load(const struct view *view, struct plan_world *world)
{
    double reads = 0;
    double writes = 0;
    for (uint32_t i = 0; i < world->count; i++) {
        reads += (double)view->members[i].report.recent_reads;
        writes += (double)view->members[i].report.recent_writes;
    }
    bool measured = reads + writes >= REQUESTS_MIN;
    for (uint32_t i = 0; i < world->count; i++) {
        const struct report *report = &view->members[i].report;
        double own = (double)(report->recent_reads + report->recent_writes);
        world->sites[i].clients = measured ? own / (reads + writes) : 1.0 / world->count;
    }
    /* The model needs both rates above zero. */
    world->reads = measured ? reads / PLAN_LOAD_S + 1e-3 : PLAN_READS_USUAL;
    world->writes = measured ? writes / PLAN_LOAD_S + 1e-3 : PLAN_WRITES_USUAL;
    return measured;
}

/* False if the planner cannot model this cluster, as while its members differ in their read mode.
 */
static bool take_layout(const struct monitor *m, struct plan_world *world,
                        struct plan_layout *layout)
{
    const struct view *view = &m->view;
    const struct era *era = machine_era(replica_machine(m->config.replica));
    *world = plan_world_usual();
    *layout = (struct plan_layout){.count = view->configuration->count,
                                   .leader = (uint32_t)m->health.leader,
                                   .quorums = view->configuration->quorums,
                                   .engine = engine_by_id(era->engine),
                                   .reads = (enum plan_reads)(m->own.read_mode - 1),
                                   .direct_acks = era->direct_acks};
    if (layout->count > PLAN_MEMBERS_MAX || m->health.leader < 0 || layout->engine == NULL ||
        layout->engine->owner != NULL || m->own.read_mode == 0)
        return false;
    world->count = layout->count;
    for (uint32_t a = 0; a < layout->count; a++) {
        const struct report *report = &view->members[a].report;
        if (!view->members[a].reported || report->read_mode != m->own.read_mode ||
            report->local_read_prefixes != 0)
            return false;
        layout->sites[a] = a;
        for (uint32_t b = 0; b < layout->count; b++) {
            world->rtt[a][b] = a != b ? (double)round_trip_us(m, a, b) / 1000 : 0;
            if (a != b && world->rtt[a][b] == 0)
                return false;
        }
    }
    return plan_possible(layout);
}

/* Ranks are the operator's choice of a leader. */
static member_set possible_leaders(const struct view *view, uint32_t leader)
{
    const struct configuration *configuration = view->configuration;
    member_set set = 0;
    for (uint32_t i = 0; i < configuration->count; i++)
        set |= configuration->members[i].rank == configuration->members[leader].rank ? MEMBER_BIT(i)
                                                                                     : 0;
    bool may_rise = configuration->members[leader].rank < UINT8_MAX;
    return MEMBER_BIT(leader) | (may_rise ? set & configuration_voters(configuration) : 0);
}

static struct plan_layout fastest(const struct view *view, const struct plan_world *world,
                                  const struct plan_layout *now)
{
    struct plan_layout best = *now;
    struct plan_layout other = *now;
    double least = plan_times(world, now).request;
    members_each (leader, possible_leaders(view, now->leader)) {
        for (unsigned mode = 0; mode < 2 * PLAN_READ_MODES; mode++) {
            other.leader = leader;
            other.reads = (enum plan_reads)(mode / 2);
            other.direct_acks = mode % 2 != 0;
            if (!plan_possible(&other))
                continue;
            double cost = plan_times(world, &other).request;
            cost *= other.leader != now->leader ? STEP_COST : 1;
            cost *= other.reads != now->reads ? STEP_COST : 1;
            cost *= other.direct_acks != now->direct_acks ? STEP_COST : 1;
            if (cost < least) {
                least = cost;
                best = other;
            }
        }
    }
    return best;
}

/* In an order in which the members accept each step. */
static void describe_steps(const struct view *view, const struct plan_layout *now,
                           const struct plan_layout *best, struct text *advice)
{
    const char *mode = plan_read_mode(best->reads);
    if (now->direct_acks && !best->direct_acks)
        text_add(advice, "Run `synod member acks leader`. ");
    if (best->reads != now->reads && view->described)
        text_print(advice,
                   "Set `read-mode: %s` under `settings` in DIR/cluster.yaml, and run " APPLY ". ",
                   mode);
    else if (best->reads != now->reads)
        text_print(advice, "Restart the members one at a time with `--read-mode %s`. ", mode);
    if (best->reads != now->reads && best->reads != PLAN_QUORUM)
        text_add(advice, "If you have set read-lease, remove it in the same step. ");
    if (now->reads == PLAN_QUORUM && best->reads != PLAN_QUORUM)
        text_add(advice,
                 "That mode needs clock drift below 1%, and machines that are never paused. ");
    if (best->direct_acks && !now->direct_acks)
        text_add(advice, "Run `synod member acks direct`. ");
    if (best->leader != now->leader)
        text_print(advice, "Run `synod member rank %s %d`. ", view->members[best->leader].name,
                   view->configuration->members[best->leader].rank + 1);
    text_cut(advice, advice->size - 1);
}

bool regions_advise(const struct monitor *m, struct text *what, struct text *advice)
{
    struct plan_world world;
    struct plan_layout now;
    if (longest_us(m) < FAR_MS * UINT64_C(1000) || !take_layout(m, &world, &now))
        return false;
    bool measured = take_load(&m->view, &world);
    struct plan_layout best = fastest(&m->view, &world, &now);
    struct plan_times before = plan_times(&world, &now);
    struct plan_times after = plan_times(&world, &best);
    if (after.request * 100 > before.request * (100 - FASTER_PERCENT) ||
        before.request - after.request < FAR_MS)
        return false;
    text_print(what,
               "another setting should be faster on average: at %s load of %.0f reads/s and %.0f "
               "writes/s, a "
               "read would take %.0f ms (now %.0f), and a write %.0f ms (now %.0f)",
               measured ? "the current" : "an assumed", world.reads, world.writes, after.mean.read,
               before.mean.read, after.mean.write, before.mean.write);
    describe_steps(&m->view, &now, &best, advice);
    return true;
}
