/* Members that read only some prefixes locally: which prefixes each incarnation has, extra reads of
 * them, and which slots matter to those reads according to the reference model. */
#include "sim/workload_internal.h"

/* The workload's keys are k000, k001 and so on, and the first three are hot. */
static const char *const choices[] = {"k000", "k002", "k01", "k001", "k00", "x"};

struct sim_prefixes sim_draw_prefixes(const struct sim *sim, uint32_t index)
{
    const struct sim_options *options = sim_options(sim);
    uint64_t drawn = hash_fold(hash_fold(options->seed, index), sim_incarnation(sim, index));
    if (options->prefix_choice != 0)
        drawn = options->prefix_choice - 1;
    /* The last choice stands for a restart without prefixes. */
    uint32_t first = (uint32_t)(drawn % COUNT_OF(choices));
    if ((options->prefixed >> index & 1) == 0 || first == COUNT_OF(choices) - 1)
        return (struct sim_prefixes){0};
    return (struct sim_prefixes){&choices[first], 1 + (uint32_t)(drawn >> 32 & 1)};
}

static void on_probed(struct request *request, enum status status, const struct result *result)
{
    (void)status, (void)result;
    request->done = NULL;
}

void prefixes_cancel(struct workload *w, uint32_t index)
{
    if (w->probes[index].done != NULL)
        replica_cancel(&w->probes[index]);
    w->probes[index].done = NULL;
}

void prefixes_probe(void *owner, uint64_t unused)
{
    struct workload *w = owner;
    (void)unused;
    for (uint32_t i = 0; i < sim_members(w->sim) && !w->stopped; i++) {
        if (w->probes[i].done != NULL || sim_paused(w->sim, i) || !workload_up(w, i) ||
            sim_prefixes(w->sim, i).count == 0)
            continue;
        request_init(&w->probes[i], on_probed);
        replica_read_covered(sim_replica(w->sim, i), &w->probes[i]);
    }
}

static bool is_covered(struct sim_prefixes prefixes, struct bytes key)
{
    bool found = false;
    for (uint32_t i = 0; i < prefixes.count; i++)
        found |= bytes_begin(key, bytes_text(prefixes.of[i]));
    return found;
}

uint64_t truth_last_affecting(const struct truth *truth, struct sim_prefixes prefixes,
                              uint64_t after, uint64_t upto)
{
    for (uint64_t slot = upto; slot > after; slot--) {
        const struct truth_slot *before = truth_at_slot(truth, slot - 1);
        const struct truth_slot *now = truth_at_slot(truth, slot);
        if (now->compacted != before->compacted || now->access_changes != before->access_changes)
            return slot;
        for (uint32_t i = truth_seek(truth, before->revision + 1);
             i < truth->events_count && truth->events[i]->slot == slot; i++) {
            if (is_covered(prefixes, truth->events[i]->key->key))
                return slot;
        }
    }
    return after;
}
