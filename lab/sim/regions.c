/* Network delays between members in different cloud regions, from a table of round-trip times. */
#include "sim/internal.h"

#include "quorum/quorum.h"

/* Members are assigned to the run's regions round-robin. */
static uint32_t region_of(const struct sim_options *options, uint32_t index)
{
    if (options->placed != 0)
        return (options->placed >> 4 * (index % options->regions) & 15) % REGIONS;
    uint32_t first = (uint32_t)(hash_u64(options->seed) % REGIONS);
    return (first + index % options->regions * 5) % REGIONS;
}

uint64_t regions_delay_ns(const struct sim_options *options, uint32_t from, uint32_t to)
{
    if (options->regions == 0)
        return 0;
    return region_round_trip_ms(region_of(options, from), region_of(options, to)) * MS / 2;
}
