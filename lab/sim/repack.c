/* Repacks the members' data at random moments, in small slices, and moves blocks at random.
 *
 * This needs no oracle of its own: freed memory is overwritten (pool.c), so a stale pointer fails
 * `digest` or `model`, or panics. It has its own random numbers and takes no simulated time, so a
 * run must be the same with and without it. */
#include "machine/repack.h"

#include "replica/internal.h"
#include "sim/internal.h"

#define SLICE_PERCENT 10U /* of the loop iterations */
#define MOVE_PERCENT 70U
#define BUDGET_MAX 8000U

struct sim_repack {
    struct packer packer;
    struct prng prng;
    struct repack passes[]; /* of each member; a position is valid in any state */
};

static bool should_move(struct packer *packer, const void *at, size_t size)
{
    (void)at;
    (void)size;
    return draw_percent(&container_of(packer, struct sim_repack, packer)->prng, MOVE_PERCENT);
}

static void repack_start(struct sim *sim)
{
    struct sim_repack *all =
        mem_zero(&sim->pool.mem, sizeof *all + COUNT_OF(sim->members) * sizeof all->passes[0]);
    all->packer.should_move = should_move;
    all->prng = prng_seed(~sim->options.seed);
    for (size_t i = 0; i < COUNT_OF(sim->members); i++)
        repack_init(&all->passes[i], &all->packer, &sim->pool.mem);
    sim->repack = all;
}

void repack_sometimes(struct sim_member *m)
{
    if (m->sim->repack == NULL)
        repack_start(m->sim);
    struct sim_repack *all = m->sim->repack;
    struct repack *pass = &all->passes[m->index];
    if (m->replica->installing || m->replica->failed || !draw_percent(&all->prng, SLICE_PERCENT) ||
        machine_repack(m->replica->machine, pass, 1 + prng_below(&all->prng, BUDGET_MAX)))
        return;
    repack_release(pass);
    repack_init(pass, &all->packer, &m->sim->pool.mem);
}
