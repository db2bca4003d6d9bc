/* The regions of AWS, Google Cloud and Azure. Their round trips are estimates: the measured one
 * between the nearest regions of quorum/regions.c, corrected for the difference in distance. */
#include "cli/plan/question.h"

#include "quorum/quorum.h"

#include <ctype.h>
#include <math.h>

#define NAMES_MAX 4U
#define EARTH_RADIUS_KM 6371.0
#define KM_PER_MS 60.0 /* of round trip: light in fibre makes 100, but cables take detours */
#define SAME_CITY_MS 2.0

/* In degrees. */
struct position {
    double north;
    double east;
};

/* In the order of region_names. */
static const struct position measured[REGIONS] = {
    {39, -78}, {42, -94}, {47, -120}, {44, -79}, {-24, -47}, {53, -6},  {52, 0},
    {52, 5},   {50, 9},   {19, 74},   {1, 104},  {36, 140},  {-34, 151}};

/* Each name is a site of its own, because regions in one area fail separately. */
static const struct {
    struct position position;
    const char *names[NAMES_MAX];
} areas[] = {
    {{39, -78}, {"us-east-1", "us-east4", "eastus", "eastus2"}},
    {{40, -83}, {"us-east-2", "us-east5"}},
    {{33, -80}, {"us-east1"}},
    {{42, -94}, {"us-central1", "centralus"}},
    {{42, -88}, {"northcentralus"}},
    {{33, -97}, {"us-south1"}},
    {{29, -98}, {"southcentralus"}},
    {{41, -105}, {"westcentralus"}},
    {{41, -112}, {"us-west3"}},
    {{36, -115}, {"us-west4"}},
    {{33, -112}, {"westus3"}},
    {{34, -118}, {"us-west2"}},
    {{37, -122}, {"us-west-1", "westus"}},
    {{46, -120}, {"us-west-2", "us-west1"}},
    {{47, -120}, {"westus2"}},
    {{51, -114}, {"ca-west-1"}},
    {{44, -79}, {"northamerica-northeast2", "canadacentral"}},
    {{46, -74}, {"ca-central-1", "northamerica-northeast1"}},
    {{47, -71}, {"canadaeast"}},
    {{-24, -47}, {"sa-east-1", "southamerica-east1", "brazilsouth"}},
    {{-33, -71}, {"southamerica-west1"}},
    {{53, -6}, {"eu-west-1", "northeurope"}},
    {{52, 0}, {"eu-west-2", "europe-west2", "uksouth"}},
    {{51, -3}, {"ukwest"}},
    {{49, 2}, {"eu-west-3", "europe-west9", "francecentral"}},
    {{50, 4}, {"europe-west1"}},
    {{52, 5}, {"westeurope"}},
    {{53, 7}, {"europe-west4"}},
    {{50, 9}, {"eu-central-1", "europe-west3", "germanywestcentral"}},
    {{47, 9}, {"eu-central-2", "europe-west6", "switzerlandnorth"}},
    {{45, 9}, {"eu-south-1", "europe-west8", "italynorth"}},
    {{41, -3}, {"eu-south-2", "europe-southwest1", "spaincentral"}},
    {{52, 21}, {"europe-central2", "polandcentral"}},
    {{60, 11}, {"norwayeast"}},
    {{60, 17}, {"eu-north-1", "swedencentral"}},
    {{61, 27}, {"europe-north1"}},
    {{19, 73}, {"ap-south-1", "asia-south1", "westindia"}},
    {{19, 74}, {"centralindia"}},
    {{17, 78}, {"ap-south-2"}},
    {{13, 80}, {"southindia"}},
    {{29, 77}, {"asia-south2"}},
    {{1, 104}, {"ap-southeast-1", "asia-southeast1", "southeastasia"}},
    {{-6, 107}, {"ap-southeast-3", "asia-southeast2"}},
    {{22, 114}, {"ap-east-1", "asia-east2", "eastasia"}},
    {{24, 121}, {"asia-east1"}},
    {{38, 127}, {"ap-northeast-2", "asia-northeast3", "koreacentral"}},
    {{35, 136}, {"ap-northeast-3", "asia-northeast2", "japanwest"}},
    {{36, 140}, {"ap-northeast-1", "asia-northeast1", "japaneast"}},
    {{-34, 151}, {"ap-southeast-2", "australia-southeast1", "australiaeast"}},
    {{-38, 145}, {"ap-southeast-4", "australia-southeast2", "australiasoutheast"}},
    {{25, 55}, {"me-central-1", "uaenorth"}},
    {{26, 51}, {"me-south-1", "me-central1", "qatarcentral"}},
    {{32, 35}, {"il-central-1", "me-west1", "israelcentral"}},
    {{-34, 18}, {"af-south-1"}},
    {{-26, 28}, {"africa-south1", "southafricanorth"}},
};

uint32_t place_find(const char *name)
{
    char small[PLAN_NAME_MAX] = "";
    for (size_t i = 0; i < sizeof small - 1 && name[i] != '\0'; i++)
        small[i] = (char)tolower((unsigned char)name[i]);
    for (uint32_t i = 0; i < COUNT_OF(areas) * NAMES_MAX; i++) {
        const char *known = areas[i / NAMES_MAX].names[i % NAMES_MAX];
        if (known != NULL && strcmp(known, small) == 0)
            return REGIONS + i;
    }
    uint32_t region = region_find(small);
    return region < REGIONS ? region : PLACE_NONE;
}

static struct position position_of(uint32_t place)
{
    return place < REGIONS ? measured[place] : areas[(place - REGIONS) / NAMES_MAX].position;
}

/* Along a great circle. */
static double distance_km(uint32_t a, uint32_t b)
{
    const double radians = M_PI / 180;
    struct position p = position_of(a);
    struct position q = position_of(b);
    double cosine =
        sin(p.north * radians) * sin(q.north * radians) +
        cos(p.north * radians) * cos(q.north * radians) * cos((p.east - q.east) * radians);
    return EARTH_RADIUS_KM * acos(fmin(cosine, 1));
}

static uint32_t nearest_measured(uint32_t place)
{
    uint32_t nearest = 0;
    for (uint32_t region = 1; region < REGIONS; region++) {
        if (distance_km(place, region) < distance_km(place, nearest))
            nearest = region;
    }
    return nearest;
}

double place_round_trip_ms(uint32_t a, uint32_t b)
{
    uint32_t near_a = nearest_measured(a);
    uint32_t near_b = nearest_measured(b);
    double further_km = distance_km(a, b) - distance_km(near_a, near_b);
    return fmax(SAME_CITY_MS, round(region_round_trip_ms(near_a, near_b) + further_km / KM_PER_MS));
}
