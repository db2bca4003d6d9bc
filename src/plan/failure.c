/* The planner's failure model: which failures a layout survives, and its expected downtime. Members
 * are in zones, and zones in regions. Each fails independently, and takes down everything in it.
 * Treating members as independent would overstate availability a hundredfold (Ford et al. 2010). */
#include "plan/plan.h"

#include <math.h>

/* The fraction of time that each is down: a large cloud's SLA for a machine and for a region, and a
 * guess for a zone. */
#define MEMBER_DOWN 0.005
#define ZONE_DOWN 0.001
#define REGION_DOWN 0.0001
#define LEADER_FAILURES 4 /* a year */
#define YEAR_MINUTES 525960

uint32_t plan_zone(const struct plan_world *world, const struct plan_layout *layout,
                   uint32_t member)
{
    uint32_t before = 0;
    for (uint32_t i = 0; i < member; i++)
        before += layout->sites[i] == layout->sites[member];
    return before % world->sites[layout->sites[member]].zones;
}

static member_set everybody(const struct plan_layout *layout)
{
    return ((member_set)1 << layout->count) - 1;
}

static member_set at_site(const struct plan_layout *layout, uint32_t site)
{
    member_set set = 0;
    for (uint32_t i = 0; i < layout->count; i++)
        set |= (member_set)(layout->sites[i] == site) << i;
    return set;
}

/* The members that fail with this member's zone or region. */
static member_set domain_of(const struct plan_world *world, const struct plan_layout *layout,
                            enum plan_domain domain, uint32_t member)
{
    member_set set = domain == PLAN_NOTHING ? 0 : at_site(layout, layout->sites[member]);
    for (uint32_t i = 0; domain == PLAN_ZONE && i < layout->count; i++)
        if (plan_zone(world, layout, i) != plan_zone(world, layout, member))
            set &= ~((member_set)1 << i);
    return set;
}

bool plan_survives_site(const struct plan_layout *layout, uint32_t site)
{
    return quorum_suffices(&layout->quorums, everybody(layout) & ~at_site(layout, site));
}

/* True if `alive` remains a quorum after any `more` of the candidates fail too. */
static bool go_on_without(const struct plan_layout *layout, member_set alive, member_set candidates,
                          int more)
{
    bool all = quorum_suffices(&layout->quorums, alive);
    for (member_set left = candidates; all && more > 0 && left != 0; left &= left - 1)
        all = go_on_without(layout, alive & ~(left & -left), left & (left - 1), more - 1);
    return all;
}

bool plan_survives(const struct plan_world *world, const struct plan_layout *layout,
                   enum plan_domain domain, int members)
{
    for (uint32_t i = 0; i < (domain == PLAN_NOTHING ? 1 : layout->count); i++) {
        member_set alive = everybody(layout) & ~domain_of(world, layout, domain, i);
        if (!go_on_without(layout, alive, alive, members))
            return false;
    }
    return true;
}

/* chances[set] is the probability that exactly those members are alive. Adds a component that is
 * down with probability `down`, and takes the members `with` along. */
static void may_fail(double *chances, member_set all, member_set with, double down)
{
    for (member_set alive = 0; alive <= all; alive++) {
        double moved = chances[alive] * down;
        chances[alive] -= moved;
        chances[alive & ~with] += moved;
    }
}

double plan_downtime(const struct plan_world *world, const struct plan_layout *layout)
{
    double chances[1 << PLAN_MEMBERS_MAX] = {0};
    member_set all = everybody(layout);
    double still = 0;
    chances[all] = 1;
    for (uint32_t i = 0; i < layout->count; i++) {
        may_fail(chances, all, (member_set)1 << i, MEMBER_DOWN);
        for (enum plan_domain domain = PLAN_ZONE; domain <= PLAN_REGION; domain++) {
            member_set with = domain_of(world, layout, domain, i);
            if (with >> i == 1) /* count each domain once, at its last member */
                may_fail(chances, all, with, domain == PLAN_ZONE ? ZONE_DOWN : REGION_DOWN);
        }
    }
    for (member_set alive = 0; alive <= all; alive++) {
        /* Mencius needs a phase 1 to go on without any owner. */
        bool led = (alive >> layout->leader & 1) && layout->engine->owner == NULL;
        if (led ? !quorum_phase2(&layout->quorums, alive)
                : !quorum_suffices(&layout->quorums, alive))
            still += chances[alive];
    }
    double gap = plan_failover(world, layout, true);
    return still * YEAR_MINUTES + (isinf(gap) ? 0 : LEADER_FAILURES * gap / 60000);
}
