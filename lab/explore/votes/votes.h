/* The model checker for the right to vote: visits every state that three members can reach under
 * the decisions of replica/recovery/vote.c and incarnations.c. See ../README.md. */
#ifndef SYNOD_EXPLORE_VOTES_H
#define SYNOD_EXPLORE_VOTES_H

#include "base/base.h"

#include <stdio.h>

struct votes_result {
    uint64_t states;
    uint32_t depth;
    bool complete;
    char violation[256]; /* empty: none */
};

/* The name of the i-th scenario; NULL after the last. */
const char *votes_scenario_name(size_t i);
/* Stops after `states_max` states, unless that is 0. The path to a violation is printed to `out`,
 * which may be NULL. */
void votes_explore(const char *scenario, uint64_t states_max, FILE *out,
                   struct votes_result *ret_result);

#endif
