/* The planner's latency model for Mencius. There is no closed formula once writes overlap, because
 * each waits for the slots before its own and saves other members a skip. So this file simulates
 * rotations (one slot of each member), always with the same random arrivals. */
#include "plan/model.h"

#include <math.h>

#define LONG_AFTER 1e7 /* ms after which a rotation has no more effect */

/* Each member uses its slot when its next write comes, or skips it when it hears that another has
 * used one. */
static void spread(const struct model *m, const double *writes, double *ret_used)
{
    for (uint32_t i = 0; i < m->count; i++) {
        ret_used[i] = writes[i];
        for (uint32_t k = 0; k < m->count; k++)
            ret_used[i] = fmin(ret_used[i], writes[k] + m->world->sync + m->r[k][i] / 2);
    }
}

/* Advances the member's delivery time from the previous rotation's. Returns when it delivers its
 * own slot. */
static double deliver(const struct model *m, const double *chosen, uint32_t member,
                      struct rotation *rotation)
{
    double *delivered = &rotation->delivered[member];
    double own = 0;
    for (uint32_t k = 0; k < m->count; k++) {
        uint32_t owner = (m->leader + k) % m->count;
        *delivered = fmax(*delivered, chosen[owner] + m->r[owner][member] / 2);
        own = owner == member ? *delivered : own;
    }
    return m->layout->ordered || member == m->leader ? own : *delivered;
}

static double next_write(const struct model *m, uint32_t member, struct prng *prng)
{
    double draw = -log((double)(1 + prng_below(prng, 999999)) / 1e6);
    return m->slots[member] > 0 ? draw / m->slots[member] : INFINITY;
}

/* Starts with one isolated write through each member. If writes never overlap, that is all. */
void rotations_play(const struct model *m, struct rotations *ret_rotations)
{
    struct prng prng = prng_seed(1);
    struct rotation rotation = {0};
    double quorum[PLAN_MEMBERS_MAX] = {0};
    double used[PLAN_MEMBERS_MAX] = {0};
    double written[PLAN_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < m->count; i++) {
        quorum[i] = model_when(m, ACCEPTS, i, i) + m->world->sync;
        ret_rotations->write[i] = 0;
    }
    ret_rotations->count = m->apart ? m->count : ROTATIONS;
    for (uint32_t k = 0; k < ret_rotations->count; k++) {
        double writes[PLAN_MEMBERS_MAX] = {0};
        double chosen[PLAN_MEMBERS_MAX] = {0};
        for (uint32_t i = 0; i < m->count; i++) {
            double alone = i == k ? k * LONG_AFTER : INFINITY;
            writes[i] = k < m->count ? alone : used[i] + next_write(m, i, &prng);
        }
        spread(m, writes, used);
        for (uint32_t i = 0; i < m->count; i++)
            chosen[i] = used[i] + m->world->sync + (used[i] == writes[i] ? quorum[i] : 0);
        rotation.begun = used[m->leader];
        chosen[m->leader] = fmax(chosen[m->leader], rotation.begun + m->holders);
        rotation.declared = fmax(rotation.declared, chosen[m->leader]);
        for (uint32_t i = 0; i < m->count; i++) {
            double took = deliver(m, chosen, i, &rotation) - used[i];
            if (used[i] == writes[i])
                ret_rotations->write[i] += (took - ret_rotations->write[i]) / ++written[i];
        }
        rotation.rate = m->apart ? m->slots[k] : 0;
        ret_rotations->of[k] = rotation;
    }
    for (uint32_t k = m->count; k + 1 < ret_rotations->count; k++)
        ret_rotations->of[k].rate = 1 / (rotation.begun - ret_rotations->of[m->count].begun);
}

double rotations_held_up(const struct model *m, const struct rotations *rotations, uint32_t member,
                         double from)
{
    double sum = 0;
    double next = INFINITY;
    for (uint32_t k = rotations->count; k-- > 0;) {
        const struct rotation *rotation = &rotations->of[k];
        double known = member == m->leader ? rotation->declared
                                           : rotation->begun + m->r[m->leader][member] / 2;
        double first = fmax(0, rotation->delivered[member] - from - known);
        double last = fmax(0, rotation->delivered[member] - from - next);
        sum += rotation->rate * (first * first - last * last) / 2;
        next = known;
    }
    return sum;
}
