/*
 * Random distributions for the simulator. They use only integer arithmetic, so a seed gives the
 * same numbers with every compiler and on every machine.
 */
#ifndef SYNOD_SIM_DRAW_H
#define SYNOD_SIM_DRAW_H

#include "base/base.h"

/* An independent random stream, derived from the seed and a stream number. */
struct prng draw_stream(uint64_t seed, uint32_t stream);
/* True with the given probability. draw_chance() consumes no random number if it is 0. */
bool draw_percent(struct prng *prng, uint32_t percent);
bool draw_chance(struct prng *prng, uint32_t millionths);
/* Uniform, both ends included. */
uint64_t draw_between(struct prng *prng, uint64_t first, uint64_t last);
/* Between first (at least 1) and last, such that each power of two is as likely as the next. */
uint64_t draw_logarithmic(struct prng *prng, uint64_t first, uint64_t last);
/* Exponentially distributed with this mean (below 2^40), at least 1. */
uint64_t draw_exponential(struct prng *prng, uint64_t mean);

#endif
