/* Encodes and decodes a member's status report (report.h). One table lists the numeric fields, for
 * both the wire format and /status.json. Add new fields at its end, for compatibility. */
#include "monitor/report.h"

#define FIGURE_MAX (UINT64_C(1) << 53) /* JSON parsers lose precision above this */
#define FIGURE(name) #name, offsetof(struct report, name)

static const struct {
    const char *name;
    size_t at;
} figures[] = {
    {FIGURE(leader)},
    {FIGURE(term)},
    {FIGURE(slot)},
    {FIGURE(revision)},
    {FIGURE(votes)},
    {FIGURE(diverged)},
    {FIGURE(disk_full)},
    {FIGURE(directory_lost)},
    {FIGURE(disk_wait_ms)},
    {FIGURE(sync_median_us)},
    {FIGURE(sync_p99_us)},
    {FIGURE(writes)},
    {FIGURE(write_p99_us)},
    {FIGURE(stalled_ms)},
    {FIGURE(store_bytes)},
    {FIGURE(quota_bytes)},
    {FIGURE(uptime_s)},
    {FIGURE(state_age_ms)},
    {FIGURE(digest)},
    {FIGURE(state_digest)},
    {FIGURE(checkpoint_digest)},
    {FIGURE(differing_peers)},
    {FIGURE(logical_bytes)},
    {FIGURE(installing)},
    {FIGURE(catching_up)},
    {FIGURE(majority_slot)},
    {FIGURE(majority_digest)},
    {FIGURE(starved)},
    {FIGURE(log_blocked)},
    {FIGURE(abandoned)},
    {FIGURE(doubtful_slot)},
    {FIGURE(rolled_back)},
    {FIGURE(server_lines)},
    {FIGURE(server_lines_age)},
    {FIGURE(server_lines_differ)},
    {FIGURE(limits_digest)},
    {FIGURE(era)},
    {FIGURE(lost)},
    {FIGURE(bootstrapping)},
    {FIGURE(applied_term)},
    {FIGURE(unapplied)},
    {FIGURE(accepted_term)},
    {FIGURE(unknown_caller)},
};

const char *report_figure(const struct report *report, size_t index, uint64_t *ret_value)
{
    if (index >= COUNT_OF(figures))
        return NULL;
    uint64_t value = *(const uint64_t *)((const char *)report + figures[index].at);
    *ret_value = value < FIGURE_MAX ? value : FIGURE_MAX;
    return figures[index].name;
}

struct report_peer report_peer(const struct report *report, uint16_t node)
{
    for (uint32_t i = 0; i < report->peers_count; i++) {
        if (report->peers[i].node == node)
            return report->peers[i];
    }
    return (struct report_peer){.node = node, .silent_ms = SILENT_EVER};
}

void report_encode(struct buffer *out, const struct report *report)
{
    uint64_t value;
    buffer_u8(out, COUNT_OF(figures));
    for (size_t i = 0; report_figure(report, i, &value) != NULL; i++)
        buffer_varint(out, value);
    buffer_sized(out, bytes_text(report->version));
    buffer_sized(out, bytes_text(report->metrics_url));
    buffer_u8(out, (uint8_t)report->peers_count);
    for (uint32_t i = 0; i < report->peers_count; i++) {
        buffer_u16(out, report->peers[i].node);
        buffer_u8(out, report->peers[i].connected);
        buffer_varint(out, report->peers[i].silent_ms);
    }
}

static uint64_t read_up_to(struct reader *r, uint64_t max)
{
    uint64_t value = read_varint(r);
    r->failed |= value > max;
    return r->failed ? 0 : value;
}

bool report_decode(struct bytes bytes, struct report *ret_report)
{
    struct reader r = reader_of(bytes);
    *ret_report = (struct report){0};
    for (size_t i = 0, count = read_u8(&r); i < count; i++) {
        uint64_t value = read_up_to(&r, FIGURE_MAX);
        if (i < COUNT_OF(figures))
            *(uint64_t *)((char *)ret_report + figures[i].at) = value;
    }
    (void)bytes_to_string(read_sized(&r), ret_report->version, sizeof ret_report->version);
    (void)bytes_to_string(read_sized(&r), ret_report->metrics_url, sizeof ret_report->metrics_url);
    ret_report->peers_count = (uint32_t)read_up_to(&r, MEMBERS_MAX);
    for (uint32_t i = 0; i < ret_report->peers_count; i++) {
        ret_report->peers[i].node = read_u16(&r);
        ret_report->peers[i].connected = read_u8(&r) != 0;
        ret_report->peers[i].silent_ms = read_up_to(&r, SILENT_EVER);
    }
    return !r.failed;
}
