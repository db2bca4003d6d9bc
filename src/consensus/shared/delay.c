/* Computes the adaptive election timeout from a peer's longest recent delay, which decays over
 * time, and from the round-trip time (delay.h). */
#include "consensus/shared/delay.h"

/* A stall that has happened once is likely to happen again, and may then be longer. */
#define DELAY_FACTOR 8u
#define HALF_LIFE_TIMEOUTS 30u
/* A lost packet costs several round trips. With default timings, 100 ms reach the full timeout. */
#define ROUND_TRIP_FACTOR 8u

static uint64_t remembered(const struct delays *delays, const struct engine_config *config,
                           uint64_t now)
{
    uint64_t age = now > delays->at_ns ? now - delays->at_ns : 0;
    uint64_t halvings = age / (HALF_LIFE_TIMEOUTS * config->election_ns);
    return halvings < 64 ? delays->longest_ns >> halvings : 0;
}

void delays_observe(struct delays *delays, const struct engine_config *config, uint64_t now,
                    uint64_t gap_ns)
{
    if (gap_ns <= config->heartbeat_ns || gap_ns >= config->election_ns)
        return;
    uint64_t delay = gap_ns - config->heartbeat_ns;
    if (delay >= remembered(delays, config, now))
        *delays = (struct delays){delay, now};
}

/* Two intervals let one heartbeat be lost. More frequent heartbeats do not shorten the timeout,
 * because they do not shorten a machine's stalls. */
static uint64_t shortest_timeout(const struct engine_config *config)
{
    return max_u64(config->heartbeat_ns, config->election_ns / 10) * 22 / 10;
}

uint64_t delays_timeout(const struct delays *delays, const struct engine_config *config,
                        uint64_t since, uint64_t round_trip_ns)
{
    uint64_t late = config->heartbeat_ns + DELAY_FACTOR * remembered(delays, config, since);
    uint64_t timeout = max_u64(late, shortest_timeout(config)) + ROUND_TRIP_FACTOR * round_trip_ns;
    return min_u64(timeout, config->election_ns);
}
