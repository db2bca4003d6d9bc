/* /metrics: etcd's names for what etcd has too, so that its dashboards and alerts work, and synod_
 * names for consensus, the log and the process. doc/operations/metrics.md says how to read each,
 * and a test keeps that page complete. */
#include "front/http/exposition.h"
#include "front/http/internal.h"
#include "store/store.h"

#include <math.h>
#include <stdio.h>

#define NS 1e9

static double flag(bool value)
{
    return value ? 1 : 0;
}

static void write_server(const struct replica_status *status, struct buffer *out)
{
    metric_gauge(out, "etcd_server_has_leader", "Whether a leader is known. 1 if there is one.",
                 flag(status->leader != 0));
    metric_gauge(out, "etcd_server_is_leader", "Whether this member leads.", flag(status->leading));
    metric_gauge(out, "etcd_server_is_learner", "Whether this member has no vote.",
                 flag(!status->votes));
    metric_counter(out, "etcd_server_leader_changes_seen_total", "Changes of leader seen.",
                   (double)status->leader_changes);
    metric_gauge(out, "etcd_server_proposals_committed_total", "The last slot known as chosen.",
                 (double)status->slot_chosen);
    metric_gauge(out, "etcd_server_proposals_applied_total", "The last slot applied.",
                 (double)status->slot_applied);
    metric_gauge(out, "etcd_server_proposals_pending", "Writes waiting to be applied.",
                 (double)status->proposals_pending);
    metric_counter(out, "etcd_server_proposals_failed_total", "Writes that came to nothing.",
                   (double)status->counts.proposals_failed);
    metric_gauge(out, "etcd_server_quota_backend_bytes", "The memory quota of the store.",
                 (double)status->quota_bytes);
}

static void write_versions(const char *api, struct buffer *out)
{
    char minor[32];
    const char *patch = strrchr(api, '.');
    (void)snprintf(minor, sizeof minor, "%.*s", patch == NULL ? 0 : (int)(patch - api), api);
    metric_info(out, "etcd_server_version", "The version of etcd's API.", "server_version", api);
    metric_info(out, "etcd_cluster_version", "The same without its patch level.", "cluster_version",
                minor);
    metric_info(out, "synod_version", "The version of Synod.", "version", SYNOD_VERSION);
}

static void write_id(struct buffer *out, const char *name, const char *help, const char *label,
                     uint64_t id)
{
    metric_head(out, METRIC_GAUGE, name, help);
    if (id != 0)
        metric_labelled(out, name, 1, "%s=\"%" PRIx64 "\"", label, id);
}

static void write_members(const struct replica_status *status, struct machine *machine,
                          struct buffer *out)
{
    const struct era *era = machine_era(machine);
    const struct configuration *members = &era->configuration;
    double voters = __builtin_popcountll(configuration_voters(members));
    const char *role = status->votes ? "follower" : "learner";
    write_id(out, "etcd_server_id", "This member.", "server_id", status->member);
    write_id(out, "synod_leader", "Whom this member believes to lead.", "leader", status->leader);
    metric_info(out, "synod_role", "What this member is now.", "role",
                status->leading ? "leader" : role);
    metric_gauge(out, "synod_era", "Grows with each change of members, quorums or engine.",
                 era->number);
    metric_head(out, METRIC_GAUGE, "synod_members", "Members of the cluster.");
    metric_sample(out, "synod_members", "role=\"voter\"", voters);
    metric_sample(out, "synod_members", "role=\"learner\"", members->count - voters);
    metric_head(out, METRIC_GAUGE, "etcd_network_known_peers", "The members, one sample each.");
    for (uint32_t i = 0; i < members->count; i++)
        metric_labelled(out, "etcd_network_known_peers", 1,
                        "Local=\"%" PRIx64 "\",Remote=\"%" PRIx64 "\"", status->member,
                        members->members[i].id);
}

static void write_alarms(struct machine *machine, struct buffer *out)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(machine, &count);
    bool full = false;
    bool corrupt = false;
    for (uint32_t i = 0; i < count; i++) {
        full |= alarms[i].kind == ALARM_NO_SPACE;
        corrupt |= alarms[i].kind == ALARM_CORRUPT;
    }
    metric_head(out, METRIC_GAUGE, "synod_alarm", "Whether an alarm is raised in the cluster.");
    metric_sample(out, "synod_alarm", "alarm=\"NOSPACE\"", flag(full));
    metric_sample(out, "synod_alarm", "alarm=\"CORRUPT\"", flag(corrupt));
}

static void write_proposals(const struct replica_counts *counts, struct buffer *out)
{
    metric_counter(out, "synod_proposals_seen_total", "Entries proposed here, or sent here.",
                   (double)counts->entries_seen);
    metric_counter(out, "synod_proposals_accepted_total", "Entries written to this member's log.",
                   (double)counts->entries_accepted);
    metric_counter(out, "synod_proposals_agreed_total", "Entries chosen, and applied here.",
                   (double)counts->entries_agreed);
    metric_seconds(out, "etcd_server_apply_duration_seconds", "Applying an entry to the state.",
                   &counts->apply_ns, SHORT_FIRST_NS);
    metric_seconds(out, "etcd_disk_backend_commit_duration_seconds",
                   "The same: the state is in memory, and needs no other commit.",
                   &counts->apply_ns, SHORT_FIRST_NS);
    metric_counter(out, "etcd_server_slow_apply_total", "Entries that took over 100 ms to apply.",
                   (double)counts->applies_slow);
    metric_counter(out, "etcd_server_heartbeat_send_failures_total",
                   "Times that the leader was a heartbeat interval late.",
                   (double)counts->heartbeats_late);
    metric_seconds(out, "synod_read_round_duration_seconds",
                   "From asking for a round of reads to serving it.", &counts->read_round_ns,
                   SHORT_FIRST_NS);
    metric_counter(out, "etcd_server_slow_read_indexes_total", "Rounds that took over 500 ms.",
                   (double)counts->read_rounds_slow);
    metric_counter(out, "etcd_server_read_indexes_failed_total",
                   "Reads that waited for a round in vain.", (double)counts->reads_failed);
}

static void write_leases(const struct replica_counts *counts, struct buffer *out)
{
    metric_counter(out, "etcd_debugging_lease_granted_total", "Leases granted.",
                   (double)counts->lease_ttl_s.count);
    metric_histogram(out, "etcd_debugging_lease_ttl_total", "Their times to live, in seconds.",
                     &counts->lease_ttl_s, 1, 1);
    metric_counter(out, "etcd_debugging_lease_revoked_total", "Leases that ended.",
                   (double)counts->leases_revoked);
    metric_counter(out, "etcd_debugging_lease_renewed_total", "Renewals, counted by the leader.",
                   (double)counts->leases_renewed);
    metric_counter(out, "etcd_debugging_server_lease_expired_total",
                   "Leases that ran out, counted by the leader.", (double)counts->leases_expired);
}

static void write_upkeep(const struct replica_status *status, struct buffer *out)
{
    const struct replica_counts *counts = &status->counts;
    metric_gauge(out, "etcd_debugging_mvcc_db_compaction_last",
                 "When the last compaction ended, since 1970.", (double)counts->compacted_ms / 1e3);
    metric_histogram(out, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                     "Slices of compactions.", &counts->compact_slice_ns, SHORT_FIRST_NS / 1e6,
                     1e6);
    metric_histogram(out, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                     "Whole compactions.", &counts->compact_ns, LONG_FIRST_NS / 1e6, 1e6);
    metric_seconds(out, "etcd_debugging_snap_save_total_duration_seconds", "Writing a snapshot.",
                   &counts->snapshot_save_ns, LONG_FIRST_NS);
    metric_seconds(out, "etcd_snap_db_save_total_duration_seconds",
                   "Receiving and loading another member's snapshot.", &counts->snapshot_fetch_ns,
                   LONG_FIRST_NS);
    metric_gauge(out, "etcd_server_snapshot_apply_in_progress_total",
                 "Whether one is being received.", flag(status->receives_snapshot));
}

static void write_state(struct machine *machine, struct buffer *out)
{
    const struct store *store = machine_store(machine);
    double size = (double)(store_size(store) + machine_keyspaces_size(machine));
    struct store_counts counts = store_counts(store);
    metric_gauge(out, "etcd_mvcc_db_total_size_in_bytes", "Memory that the store takes.", size);
    metric_gauge(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
                 "The same: there is nothing that a defragmentation would free.", size);
    metric_gauge(out, "etcd_debugging_mvcc_db_total_size_in_bytes",
                 "The same, as older boards call it.", size);
    metric_gauge(out, "synod_store_history_bytes", "What a compaction would free of it.",
                 (double)(store_size(store) - store_size_in_use(store)));
    metric_counter(out, "etcd_mvcc_put_total", "Keys set.", (double)counts.puts);
    metric_counter(out, "etcd_mvcc_delete_total", "Keys deleted.", (double)counts.deletes);
    metric_gauge(out, "etcd_debugging_mvcc_total_put_size_in_bytes",
                 "Bytes of keys and values set.", (double)counts.put_bytes);
    metric_counter(out, "etcd_debugging_mvcc_db_compaction_keys_total",
                   "Versions that compactions freed.", (double)counts.compacted);
    metric_gauge(out, "etcd_debugging_mvcc_keys_total", "Living keys.", (double)store_keys(store));
    metric_gauge(out, "etcd_debugging_mvcc_watcher_total", "Open watches.",
                 (double)watch_count(store));
    metric_gauge(out, "etcd_debugging_mvcc_current_revision", "The store's revision.",
                 (double)store_revision(store));
    metric_gauge(out, "etcd_debugging_auth_revision", "The revision of users and roles.",
                 (double)machine_users(machine)->revision);
    metric_gauge(out, "etcd_debugging_mvcc_compact_revision", "The last compaction.",
                 (double)store_compacted(store));
    metric_gauge(out, "synod_store_leases", "Leases.", (double)store_leases(store));
}

/* The journal counts its syncs in plain arrays of the same shape. */
static void write_journal(const struct journal_stats *stats, struct buffer *out)
{
    struct histogram sync = {.count = stats->syncs, .sum = stats->sync_ns_total};
    _Static_assert(sizeof sync.buckets == sizeof stats->sync_buckets, "one shape of histogram");
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++)
        sync.buckets[i] = stats->sync_buckets[i];
    metric_histogram(out, "etcd_disk_wal_fsync_duration_seconds", "Syncs of the log.", &sync, 1e-4,
                     NS);
    metric_counter(out, "synod_journal_records_total", "Records written.", (double)stats->records);
    metric_counter(out, "synod_journal_bytes_total", "Bytes written.", (double)stats->bytes);
    metric_gauge(out, "etcd_disk_wal_write_bytes_total", "The same.", (double)stats->bytes);
    metric_gauge(out, "synod_journal_batch_records_max", "Most records in one sync.",
                 (double)stats->batch_records_max);
    metric_gauge(out, "synod_journal_segments", "Files of the log.", (double)stats->segments);
    metric_gauge(out, "synod_journal_disk_bytes", "Disk that the log takes.",
                 (double)stats->disk_bytes);
    metric_gauge(out, "synod_journal_full", "Whether the disk has no room for the next file.",
                 flag(stats->full));
}

static void write_consensus(const struct replica_status *status, struct buffer *out)
{
    metric_info(out, "synod_engine", "The algorithm that decides.", "engine",
                status->engine == NULL ? "" : status->engine);
    metric_gauge(out, "synod_ballot_round", "Round of the ballot.", (double)status->term);
    metric_gauge(out, "synod_leaderless_seconds", "For how long no leader has been known.",
                 (double)status->leaderless_ns / NS);
    metric_gauge(out, "synod_journal_wait_seconds", "For how long the log has waited for the disk.",
                 (double)status->disk_wait_ns / NS);
    metric_gauge(out, "synod_slot_proposed", "The last slot proposed.",
                 (double)status->slot_proposed);
    metric_gauge(out, "synod_slot_chosen", "The last slot known as chosen.",
                 (double)status->slot_chosen);
    metric_gauge(out, "synod_slot_applied", "The last slot applied.", (double)status->slot_applied);
    metric_gauge(out, "synod_snapshot_slot", "The slot of the last snapshot.",
                 (double)status->snapshot_slot);
    metric_counter(out, "synod_elections_total", "Elections begun.", (double)status->elections);
    metric_counter(out, "synod_ballots_burned_total", "Ballots that came to nothing.",
                   (double)status->ballots_burned);
    metric_counter(out, "synod_batches_total", "Batches proposed.", (double)status->counts.batches);
    metric_counter(out, "synod_commands_total", "Commands proposed.",
                   (double)status->counts.commands);
    metric_counter(out, "synod_reads_total", "Linearizable reads.", (double)status->counts.reads);
    metric_counter(out, "synod_read_rounds_total", "Rounds that confirmed them.",
                   (double)status->counts.read_rounds);
    metric_gauge(out, "synod_diverged", "Whether this member's state differs from the others'.",
                 flag(status->diverged));
    metric_histogram(out, "synod_batch_commands", "Commands in a batch.",
                     &status->counts.batch_commands, 1, 1);
    metric_histogram(out, "synod_commit_duration_seconds",
                     "From submitting a write to applying it.", &status->counts.commit_ns, 1e-4,
                     NS);
}

static void write_stages(const struct replica_stages *stages, struct buffer *out)
{
    metric_histogram(out, "synod_batch_queue_duration_seconds",
                     "From a batch's first command to sending it to the leader.", &stages->queue_ns,
                     1e-5, NS);
    metric_histogram(out, "synod_batch_agree_duration_seconds",
                     "From there until it was chosen and its turn had come.", &stages->agree_ns,
                     1e-5, NS);
    metric_histogram(out, "synod_batch_apply_duration_seconds",
                     "From there until it was applied and its requests were answered.",
                     &stages->apply_ns, 1e-5, NS);
}

#define PEER_METRICS 12
#define PEER_SILENT_S 3 /* members report to each other every second */

static const struct {
    enum metric_type type;
    const char *name;
    const char *label;
    const char *help;
} peer_metrics[PEER_METRICS] = {
    {METRIC_GAUGE, "synod_peer_up", "To", "Whether a member was heard lately."},
    {METRIC_GAUGE, "synod_peer_silent_seconds", "To", "Since a member was last heard."},
    {METRIC_GAUGE, "synod_peer_lag_slots", "To",
     "Chosen slots that a member has not reported to this leader."},
    {METRIC_GAUGE, "synod_peer_clock_ahead_seconds", "To",
     "A member's wall clock less this one's."},
    {METRIC_GAUGE, "etcd_network_active_peers", "Remote",
     "Whether the connection to a member is open."},
    {METRIC_COUNTER, "etcd_network_disconnected_peers_total", "Remote", "Times that it broke."},
    {METRIC_COUNTER, "etcd_network_peer_sent_bytes_total", "To", "Bytes sent to a member."},
    {METRIC_COUNTER, "etcd_network_peer_received_bytes_total", "From",
     "Bytes that came from a member."},
    {METRIC_COUNTER, "synod_peer_messages_sent_total", "To", "Messages sent to a member."},
    {METRIC_COUNTER, "etcd_network_peer_sent_failures_total", "To",
     "Messages that a member did not get: it was not connected, or read too slowly."},
    {METRIC_COUNTER, "etcd_network_peer_received_failures_total", "From",
     "Messages that came damaged."},
    {METRIC_GAUGE, "synod_peer_queued_bytes", "To", "Bytes that wait to be sent to a member."},
};

/* NAN: this member does not know. */
static double peer_value(const struct replica_status *status, const struct replica_peer *peer,
                         uint64_t now, unsigned metric)
{
    const struct world_link *link = &peer->link;
    double silent = link->heard_ns == 0 ? NAN : (double)(now - link->heard_ns) / NS;
    double lag = status->slot_chosen > peer->slot ? (double)(status->slot_chosen - peer->slot) : 0;
    const double values[PEER_METRICS] = {
        flag(silent < PEER_SILENT_S),
        silent,
        status->leading ? lag : NAN,
        peer->contact == NULL ? NAN : (double)peer->contact->clock_ahead_ms / 1e3,
        flag(link->up),
        (double)link->connects - flag(link->up),
        (double)link->bytes_sent,
        (double)link->bytes_received,
        (double)link->messages_sent,
        (double)link->messages_dropped,
        (double)link->messages_damaged,
        (double)link->bytes_queued,
    };
    return values[metric];
}

static void write_peers(const struct replica_status *status, uint64_t now, struct buffer *out)
{
    for (unsigned metric = 0; metric < PEER_METRICS; metric++) {
        const char *name = peer_metrics[metric].name;
        const char *label = peer_metrics[metric].label;
        char local[32] = "";
        if (strcmp(label, "Remote") == 0)
            (void)snprintf(local, sizeof local, "Local=\"%" PRIx64 "\",", status->member);
        metric_head(out, peer_metrics[metric].type, name, peer_metrics[metric].help);
        for (uint32_t i = 0; i < status->peers_count; i++) {
            double value = peer_value(status, &status->peers[i], now, metric);
            if (!isnan(value))
                metric_labelled(out, name, value, "%s%s=\"%" PRIx64 "\"", local, label,
                                status->peers[i].id);
        }
    }
}

static void write_round_trips(const struct replica_status *status, struct buffer *out)
{
    static const char name[] = "etcd_network_peer_round_trip_time_seconds";
    static const struct histogram none;
    metric_head(out, METRIC_HISTOGRAM, name, "Round trips to a member.");
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct replica_peer *peer = &status->peers[i];
        char labels[32];
        (void)snprintf(labels, sizeof labels, "To=\"%" PRIx64 "\"", peer->id);
        metric_buckets(out, name, labels,
                       peer->contact == NULL ? &none : &peer->contact->round_trips_ns,
                       SHORT_FIRST_NS / NS, NS);
    }
}

static void write_verdict(struct monitor *monitor, struct buffer *out)
{
    uint32_t tolerated;
    if (monitor == NULL)
        return;
    metric_gauge(out, "synod_health",
                 "This member's verdict: 0 healthy, 1 degraded, 2 unavailable.",
                 monitor_health(monitor, &tolerated));
    metric_gauge(out, "synod_failures_tolerated",
                 "How many more members may fail, whichever they are.", tolerated);
}

void http_metrics_write(struct http_front *front, struct buffer *out)
{
    struct replica_status status;
    struct replica *replica = front->config.replica;
    replica_status(replica, &status);
    write_versions(front->config.api_version, out);
    write_server(&status, out);
    write_members(&status, replica_machine(replica), out);
    write_alarms(replica_machine(replica), out);
    write_proposals(&status.counts, out);
    write_leases(&status.counts, out);
    write_upkeep(&status, out);
    write_state(replica_machine(replica), out);
    http_stream_metrics(replica, out);
    write_journal(&status.journal, out);
    write_consensus(&status, out);
    write_stages(&status.counts.stages, out);
    write_peers(&status, replica_now(replica), out);
    write_round_trips(&status, out);
    http_health_metrics(front, out);
    http_process_metrics(front, out);
    write_verdict(front->config.monitor, out);
    if (front->config.metrics != NULL)
        front->config.metrics(front->config.owner, out);
}
