/* Whatever members report, there is a verdict, and it promises no more than their quorums allow. */
#include "base/status.h"
#include "monitor/health.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct view view;
    static struct cluster_health verdict;
    struct reader r = reader_of(bytes_of(data, size));
    struct configuration configuration = {.count = 1 + read_u8(&r) % 7U};
    configuration.quorums = quorum_majority(configuration.count);
    view = (struct view){.configuration = &configuration, .running = read_u8(&r)};
    for (uint32_t i = 0; i < configuration.count; i++) {
        struct view_member *member = &view.members[i];
        configuration.members[i].node = (uint16_t)(i + 1);
        member->trouble = (enum link_trouble)(read_u8(&r) % (LINK_REJECTED + 1));
        member->reason = "";
        member->reported = report_decode(read_sized(&r), &member->report) || i == view.self;
    }
    health_compute(&view, &verdict);
    ensure(verdict.headline[0] != '\0' && verdict.tolerated * 2 < configuration.count);
    return 0;
}
