/* Encodes and decodes a member's status report (report.h). One table lists the numeric fields in
 * the order of the wire format. Add new fields at its end, for compatibility. */
#include "monitor/report.h"

#define FIGURE_MAX (UINT64_C(1) << 53) /* JSON parsers lose precision above this */
#define FIGURES_ESSENTIAL 43           /* up to unknown_caller; these always fit */
#define FIGURE(field) NULL, offsetof(struct report, field)
#define SHOWN(field) #field, offsetof(struct report, field)

static const struct {
    const char *name; /* in /status.json; NULL: only peers get it */
    size_t at;
} figures[] = {
    {SHOWN(leader)},
    {SHOWN(term)},
    {SHOWN(slot)},
    {SHOWN(revision)},
    {SHOWN(votes)},
    {SHOWN(diverged)},
    {SHOWN(disk_full)},
    {FIGURE(directory_lost)},
    {FIGURE(disk_wait_ms)},
    {FIGURE(sync_median_us)},
    {SHOWN(sync_p99_us)},
    {FIGURE(writes)},
    {FIGURE(write_p99_us)},
    {FIGURE(stalled_ms)},
    {SHOWN(store_bytes)},
    {SHOWN(quota_bytes)},
    {SHOWN(uptime_s)},
    {SHOWN(state_age_ms)},
    {FIGURE(digest)},
    {FIGURE(state_digest)},
    {FIGURE(checkpoint_digest)},
    {FIGURE(differing_peers)},
    {SHOWN(logical_bytes)},
    {SHOWN(installing)},
    {SHOWN(catching_up)},
    {FIGURE(majority_slot)},
    {FIGURE(majority_digest)},
    {FIGURE(starved)},
    {FIGURE(log_blocked)},
    {FIGURE(abandoned)},
    {FIGURE(doubtful_slot)},
    {FIGURE(rolled_back)},
    {FIGURE(server_lines)},
    {FIGURE(server_lines_age)},
    {SHOWN(server_lines_differ)},
    {FIGURE(limits_digest)},
    {SHOWN(era)},
    {FIGURE(lost)},
    {FIGURE(bootstrapping)},
    {FIGURE(applied_term)},
    {FIGURE(unapplied)},
    {FIGURE(accepted_term)},
    {FIGURE(unknown_caller)},
    {FIGURE(tls[PORT_CLIENTS].use)},
    {FIGURE(tls[PORT_CLIENTS].expires_s)},
    {FIGURE(tls[PORT_CLIENTS].life_s)},
    {FIGURE(tls[PORT_CLIENTS].files)},
    {FIGURE(tls[PORT_MEMBERS].use)},
    {FIGURE(tls[PORT_MEMBERS].expires_s)},
    {FIGURE(tls[PORT_MEMBERS].life_s)},
    {FIGURE(tls[PORT_MEMBERS].files)},
    {FIGURE(history_bytes)},
    {FIGURE(quota_full_in_s)},
    {FIGURE(retention_s)},
    {FIGURE(retention_revisions)},
    {FIGURE(limits)},
    {FIGURE(limits_hit)},
    {FIGURE(archive_sequence)},
    {FIGURE(archive_state)},
    {FIGURE(archive_covered_ms)},
    {FIGURE(archive_due_ms)},
    {FIGURE(snapshot_sequence)},
    {FIGURE(snapshot_covered_ms)},
    {FIGURE(tls[PORT_CLIENTS].generated)},
    {FIGURE(failed_trials)},
    {FIGURE(failed_tls_links)},
    {SHOWN(disk_low)},
    {FIGURE(retention_stalled)},
    {FIGURE(archive_clock_ms)},
    {FIGURE(archive_age_ms)},
    {SHOWN(snapshot_age_ms)},
    {FIGURE(set_aside)},
    {FIGURE(archive_id)},
    {FIGURE(archive_retired)},
    {FIGURE(archive_fault)},
    {FIGURE(archiver_tls.expires_s)},
    {FIGURE(archiver_tls.life_s)},
    {SHOWN(read_mode)},
    {SHOWN(recent_reads)},
    {SHOWN(recent_writes)},
    {SHOWN(local_reads_percent)},
    {FIGURE(local_read_prefixes)},
    {FIGURE(rival)},
    {SHOWN(zookeeper_files)},
    {SHOWN(zookeeper_epoch)},
    {SHOWN(zookeeper_counter)},
    {SHOWN(etcd_port)},
    {FIGURE(backup_refused)},
};

static uint64_t figure_at(const struct report *report, size_t index)
{
    return min_u64(*(const uint64_t *)((const char *)report + figures[index].at), FIGURE_MAX);
}

const char *report_shown(const struct report *report, size_t index, uint64_t *ret_value)
{
    for (size_t i = 0; i < COUNT_OF(figures); i++) {
        if (figures[i].name != NULL && index-- == 0) {
            *ret_value = figure_at(report, i);
            return figures[i].name;
        }
    }
    return NULL;
}

struct report_peer report_peer(const struct report *report, uint16_t node)
{
    for (uint32_t i = 0; i < report->peers_count; i++) {
        if (report->peers[i].node == node)
            return report->peers[i];
    }
    return (struct report_peer){.node = node, .silent_ms = SILENT_EVER};
}

static void encode(struct buffer *out, const struct report *report, uint8_t count)
{
    buffer_u8(out, count);
    for (size_t i = 0; i < count; i++)
        buffer_varint(out, figure_at(report, i));
    buffer_sized(out, bytes_text(report->version));
    buffer_sized(out, bytes_text(report->metrics_url));
    buffer_u8(out, (uint8_t)report->peers_count);
    for (uint32_t i = 0; i < report->peers_count; i++) {
        buffer_u16(out, report->peers[i].node);
        buffer_u8(out, report->peers[i].connected);
        buffer_varint(out, report->peers[i].silent_ms);
    }
}

/* The previous release drops a report above REPORT_SIZE_MAX, so that limit cannot grow. Only a
 * cluster of about 30 members, most of them never heard, can reach it. */
void report_encode(struct buffer *out, const struct report *report)
{
    const struct buffer empty = *out;
    encode(out, report, COUNT_OF(figures));
    if (!out->failed)
        return;
    *out = empty;
    encode(out, report, FIGURES_ESSENTIAL);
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
