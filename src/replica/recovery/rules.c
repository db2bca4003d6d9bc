/* The rule by which a vote comes back. standing.c says why it is enough. */
#include "replica/recovery/rules.h"

member_set recall_told(const struct greeting *greetings, uint32_t count, enum standing standing)
{
    member_set set = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct greeting *greeting = &greetings[i];
        if (greeting->known && (standing == STANDING_NONE || greeting->standing == standing))
            set |= (member_set)1 << i;
    }
    return set;
}

member_set recall_ready(const struct greeting *greetings, uint32_t count)
{
    member_set set = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (greetings[i].ready)
            set |= (member_set)1 << i;
    }
    return set;
}

bool recall_settled(const struct greeting *greeting)
{
    return greeting->ready && greeting->standing == STANDING_WHOLE;
}

/* Either they can decide without the others, or (in even numbers) any two quorums meet in one of
 * them; then a member may vote before it has all that it forgot. */
static bool enough_remember(const struct configuration *configuration, member_set whole,
                            bool *ret_at_once)
{
    const struct quorum_system *quorums = &configuration->quorums;
    *ret_at_once = quorum_meets_in(quorums, configuration->count, whole);
    return *ret_at_once || quorum_suffices(quorums, whole);
}

bool recall_possible(const struct configuration *configuration, const struct greeting *greetings)
{
    bool at_once;
    member_set whole = recall_told(greetings, configuration->count, STANDING_WHOLE);
    return enough_remember(configuration, whole, &at_once);
}

struct recall recall_judge(const struct configuration *configuration, uint32_t self,
                           const struct greeting *greetings)
{
    uint32_t count = configuration->count;
    member_set whole = recall_told(greetings, count, STANDING_WHOLE);
    member_set needed = configuration_voters(configuration) & ~((member_set)1 << self);
    struct recall recall = {0};
    for (const struct greeting *greeting = greetings; greeting < greetings + count; greeting++) {
        /* What this member accepted and forgot lies within the longest log of those with a vote. */
        if (greeting->known && greeting->standing == STANDING_WHOLE && greeting->slot > recall.slot)
            recall.slot = greeting->slot;
        if (greeting->known && ballot_compare(greeting->ballot, recall.ballot) > 0)
            recall.ballot = greeting->ballot;
    }
    bool met = (needed & ~recall_told(greetings, count, STANDING_NONE)) == 0;
    bool enough = met && enough_remember(configuration, whole, &recall.at_once);
    recall.prepares = enough;
    recall.complete = enough && (needed & ~recall_ready(greetings, count)) == 0;
    return recall;
}

enum copy_verdict recall_judge_copy(const struct configuration *configuration, uint32_t self,
                                    const struct greeting *greetings)
{
    member_set whole = recall_told(greetings, configuration->count, STANDING_WHOLE);
    member_set needed = configuration_voters(configuration) & ~((member_set)1 << self);
    if (needed != 0 && (quorum_suffices(&configuration->quorums, whole) ||
                        recall_judge(configuration, self, greetings).prepares))
        return COPY_RECOVERS;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if ((needed >> i & 1) != 0 && (!greetings[i].ready || greetings[i].lost))
            return COPY_WAITS;
    }
    return COPY_CURRENT;
}
