/* Round-trip times between cloud regions, for the placement planner and the simulator. They are
 * Azure's published medians over the 30 days to 2 July 2026, averaged over both directions. */
#include "quorum/quorum.h"

const char *const region_names[REGIONS] = {
    "virginia",  "iowa",      "washington", "toronto",   "saopaulo", "dublin", "london",
    "amsterdam", "frankfurt", "pune",       "singapore", "tokyo",    "sydney"};

/* From each region but the first to those before it. */
static const uint16_t round_trips_ms[REGIONS - 1][REGIONS - 1] = {
    {31},                                                        /* Iowa */
    {78, 42},                                                    /* Washington */
    {21, 29, 62},                                                /* Toronto */
    {120, 150, 180, 132},                                        /* Sao Paulo */
    {74, 104, 140, 78, 174},                                     /* Dublin */
    {80, 108, 146, 81, 182, 13},                                 /* London */
    {86, 114, 147, 92, 189, 19, 14},                             /* Amsterdam */
    {95, 122, 158, 99, 198, 27, 17, 14},                         /* Frankfurt */
    {204, 228, 218, 202, 306, 148, 137, 140, 142},               /* Pune */
    {236, 198, 166, 224, 338, 176, 168, 172, 168, 60},           /* Singapore */
    {172, 136, 102, 156, 264, 228, 228, 235, 235, 126, 73},      /* Tokyo */
    {201, 180, 166, 201, 298, 265, 262, 268, 266, 152, 96, 104}, /* Sydney */
};

uint32_t region_find(const char *name)
{
    uint32_t region = 0;
    size_t size = strlen(name);
    if (strcmp(name, "sea") == 0) /* Seattle */
        name = "was";
    while (region < REGIONS && (size == 3 ? memcmp(region_names[region], name, size)
                                          : strcmp(region_names[region], name)) != 0)
        region++;
    return region;
}

uint32_t region_round_trip_ms(uint32_t a, uint32_t b)
{
    ensure(a < REGIONS && b < REGIONS);
    return a == b ? 0 : round_trips_ms[(a > b ? a : b) - 1][a < b ? a : b];
}
