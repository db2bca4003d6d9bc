/* Reconfiguration in the model checker: the rules of src/replica/loop/engine.c, in a minimal host.
 *
 * The entry that ends an era is proposed like any value. A member that delivers it records that the
 * era is over, and starts an engine for the next era after that slot. Every era has the same
 * members; those in no quorum are learners.
 *
 * Invariant: an engine sees only the records and messages of its own era. */
#include "explore/internal.h"

#define RECORD_END (RECORD_HOST + 1) /* the record's era began after this slot */

void explore_eras_init(struct explore *x)
{
    for (uint32_t era = 0; era < EXPLORE_ERAS_MAX; era++) {
        struct configuration *configuration = &x->eras[era];
        uint8_t voters = x->options.voters[era];
        configuration->count = x->options.members;
        for (uint32_t i = 0; i < x->options.members; i++)
            configuration->members[i] = (struct member){.id = 100 + i, .node = (uint16_t)(i + 1)};
        configuration->quorums =
            voters == 0 ? quorum_majority(x->options.members) : quorum_majority_of(voters);
    }
}

const struct configuration *explore_era_of(const struct explore *x,
                                           const struct explore_ledger *ledger, uint32_t slot)
{
    uint32_t era = 0;
    for (uint32_t i = 1; i < slot; i++)
        era += ledger->chosen[i] == VALUE_END + era + 1;
    return &x->eras[era];
}

void explore_era_end(struct explore *x)
{
    struct explore_image *image = x->image;
    x->over = false;
    image->era++;
    image->era_slot = image->applied;
    explore_host_engine(x);
    if (x->booting)
        return;
    explore_narrate(x, "is in era %u, behind slot %u", image->era + 1, image->era_slot);
    (void)explore_host_note(x, RECORD_END, image->era_slot);
    explore_host_begin(x);
}

void explore_era_jump(struct explore *x, uint8_t era, uint8_t slot)
{
    x->image->era = era;
    x->image->era_slot = slot;
    explore_host_engine(x);
    explore_host_begin(x);
}

void explore_era_compare(struct explore *x, const struct explore_message *message)
{
    if (message->era > x->image->era)
        explore_host_ask(x, CARRIES_FETCH, message->from, x->image->applied + 1u);
    else if (message->era < x->image->era && message->kind == CARRIES_ENGINE)
        explore_host_ask(x, CARRIES_ERA, message->from, 0);
}

/* What the old engine had accepted up to its end was chosen. */
static void replay_end(struct explore *x, const struct explore_record *record)
{
    uint32_t applied = EXPLORE_SLOTS_MAX + 1;
    while (record->era == x->image->era + 1 && applied != x->image->applied) {
        applied = x->image->applied;
        explore_host_input_once(x, (struct input){.kind = INPUT_END, .slot = record->slot});
    }
    ensure(record->era <= x->image->era); /* otherwise part of the log before it is missing */
}

bool explore_era_replay(struct explore *x, const struct explore_record *record)
{
    if (record->type == RECORD_END)
        replay_end(x, record);
    return record->type < RECORD_HOST && record->era == x->image->era;
}
