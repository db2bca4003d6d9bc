/* /metrics: etcd's names for what etcd has too, so that its dashboards and alerts work, and synod_
 * names for consensus, the log and the process. doc/operations/metrics.md says how to read each,
 * and a test keeps that page complete. */
#include "front/pages/internal.h"
#include "quorum/releases.h"
#include "service/kv/local/lessor.h"
#include "service/stream/read.h"
#include "store/import_leases.h"

#include <math.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>

#define NS 1e9

static void write_server(const struct replica_status *status, struct buffer *out)
{
    metric_gauge(out, "etcd_server_has_leader", "Whether a leader is known. 1 if there is one.",
                 status->leader != 0);
    metric_gauge(out, "etcd_server_is_leader", "Whether this member is the leader.",
                 status->leading);
    metric_gauge(out, "etcd_server_is_learner",
                 "Whether this member is a learner or otherwise not a voter.", !status->votes);
    metric_counter(out, "etcd_server_leader_changes_seen_total", "Leader changes seen.",
                   status->leader_changes);
    metric_gauge(out, "etcd_server_proposals_committed_total",
                 "Index of the last committed log entry.", status->slot_chosen);
    metric_gauge(out, "etcd_server_proposals_applied_total", "Index of the last applied log entry.",
                 status->slot_applied);
    metric_gauge(out, "etcd_server_proposals_pending", "Writes waiting to be applied.",
                 status->proposals_pending);
    metric_counter(out, "etcd_server_proposals_failed_total", "Failed write proposals.",
                   status->counts.proposals_failed);
    metric_gauge(out, "etcd_server_quota_backend_bytes", "The memory quota of the store.",
                 status->quota_bytes);
    metric_gauge(out, "synod_store_compression_enabled", "1 if this member compresses values.",
                 status->compresses);
    metric_gauge(out, "synod_store_compression_backlog_bytes",
                 "Values that wait to be compressed, in bytes.", status->compression_backlog);
}

static void write_versions(const char *api, struct buffer *out)
{
    char minor[32];
    const char *patch = strrchr(api, '.');
    (void)snprintf(minor, sizeof minor, "%.*s", patch == NULL ? 0 : (int)(patch - api), api);
    metric_info(out, "etcd_server_version", "The version of etcd's API.", "server_version", api);
    metric_info(out, "etcd_cluster_version", "The major and minor version of etcd's API.",
                "cluster_version", minor);
    metric_info(out, "synod_version", "The version of Synod.", "version", SYNOD_VERSION);
}

static void write_id(struct buffer *out, const char *name, const char *help, const char *label,
                     uint64_t id)
{
    metric_header(out, METRIC_GAUGE, name, help);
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
    write_id(out, "etcd_server_id", "The ID of this member.", "server_id", status->member);
    write_id(out, "synod_cluster_id", "The ID of this member's cluster.", "cluster_id",
             status->cluster);
    write_id(out, "synod_leader", "The leader, as known to this member.", "leader", status->leader);
    metric_info(out, "synod_role", "The current role of this member.", "role",
                status->leading ? "leader" : role);
    metric_gauge(
        out, "synod_era",
        "Configuration number; increases with each change of members, quorums or algorithm.",
        era->number);
    metric_gauge(out, "synod_cluster_version",
                 "The cluster version; rises when an upgrade is finished.", era->cluster_version);
    metric_info(out, "synod_oldest_release", "The oldest release that can run in this cluster.",
                "release", oldest_release(era->cluster_version));
    metric_header(out, METRIC_GAUGE, "synod_members", "Members of the cluster.");
    metric_sample(out, "synod_members", "role=\"voter\"", voters);
    metric_sample(out, "synod_members", "role=\"learner\"", members->count - voters);
    metric_header(out, METRIC_GAUGE, "etcd_network_known_peers", "The members, one sample each.");
    for (uint32_t i = 0; i < members->count; i++)
        metric_labelled(out, "etcd_network_known_peers", 1,
                        "Local=\"%" PRIx64 "\",Remote=\"%" PRIx64 "\"", status->member,
                        members->members[i].id);
}

static void write_alarms(struct machine *machine, struct buffer *out)
{
    bool full = machine_alarmed(machine, ALARM_NO_SPACE, 0);
    bool corrupt = machine_alarmed(machine, ALARM_CORRUPT, 0);
    metric_header(out, METRIC_GAUGE, "synod_alarm", "Whether an alarm is raised in the cluster.");
    metric_sample(out, "synod_alarm", "alarm=\"NOSPACE\"", full);
    metric_sample(out, "synod_alarm", "alarm=\"CORRUPT\"", corrupt);
}

static void write_proposals(const struct replica_counts *counts, struct buffer *out)
{
    metric_counter(out, "synod_proposals_seen_total",
                   "Log entries proposed by this member or received by it.", counts->entries_seen);
    metric_counter(out, "synod_proposals_accepted_total", "Entries written to this member's log.",
                   counts->entries_accepted);
    metric_counter(out, "synod_proposals_agreed_total",
                   "Log entries committed and applied on this member.", counts->entries_agreed);
    metric_seconds(out, "etcd_server_apply_duration_seconds", "Time to apply a log entry.",
                   &counts->apply_ns, SHORT_FIRST_NS);
    metric_seconds(out, "etcd_disk_backend_commit_duration_seconds",
                   "Time to apply a log entry; the state is in memory, so there is no separate "
                   "backend commit.",
                   &counts->apply_ns, SHORT_FIRST_NS);
    metric_counter(out, "etcd_server_slow_apply_total", "Entries that took over 100 ms to apply.",
                   counts->applies_slow);
    metric_counter(out, "etcd_server_heartbeat_send_failures_total",
                   "Heartbeats that the leader sent at least one interval late.",
                   counts->heartbeats_late);
    metric_seconds(out, "synod_read_round_duration_seconds",
                   "Time to confirm a round of linearizable reads.", &counts->read_round_ns,
                   SHORT_FIRST_NS);
    metric_counter(out, "etcd_server_slow_read_indexes_total",
                   "Rounds of linearizable reads that took over 500 ms.", counts->read_rounds_slow);
    metric_counter(out, "etcd_server_read_indexes_failed_total",
                   "Linearizable reads that could not be confirmed.", counts->reads_failed);
}

static void write_leases(const struct lease_counts *counts, struct buffer *out)
{
    metric_counter(out, "etcd_debugging_lease_granted_total", "Leases granted.",
                   counts->ttl_s.count);
    metric_histogram(out, "etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.",
                     &counts->ttl_s, 1, 1);
    metric_counter(out, "etcd_debugging_lease_revoked_total", "Leases revoked or expired.",
                   counts->revoked);
    metric_counter(out, "etcd_debugging_lease_renewed_total",
                   "Lease renewals, counted by the leader.", counts->renewed);
    metric_counter(out, "etcd_debugging_server_lease_expired_total",
                   "Expired leases, counted by the leader.", counts->expired);
}

static void write_maintenance(const struct replica_status *status, struct buffer *out)
{
    const struct replica_counts *counts = &status->counts;
    metric_real(out, METRIC_GAUGE, "etcd_debugging_mvcc_db_compaction_last",
                "Unix time at which the last compaction ended.",
                (double)counts->compacted_ms / 1e3);
    metric_histogram(out, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                     "Duration of each step of a compaction.", &counts->compact_slice_ns,
                     SHORT_FIRST_NS / 1e6, 1e6);
    metric_histogram(out, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                     "Total duration of compactions.", &counts->compact_ns, LONG_FIRST_NS / 1e6,
                     1e6);
    metric_seconds(out, "etcd_debugging_snap_save_total_duration_seconds",
                   "Time to write a snapshot.", &counts->snapshot_save_ns, LONG_FIRST_NS);
    metric_seconds(out, "etcd_snap_db_save_total_duration_seconds",
                   "Time to receive and load a snapshot from another member.",
                   &counts->snapshot_fetch_ns, LONG_FIRST_NS);
    metric_gauge(out, "etcd_server_snapshot_apply_in_progress_total",
                 "Whether a snapshot is being received.", status->receives_snapshot);
}

/* Omitted while the store is empty for the installation of a snapshot. */
static void write_contents(struct machine *machine, struct buffer *out)
{
    const struct store *store = machine_store(machine);
    uint64_t size = store_size(store) + machine_keyspaces_size(machine);
    metric_gauge(out, "etcd_mvcc_db_total_size_in_bytes", "Memory used by the store, in bytes.",
                 size);
    metric_gauge(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
                 "Memory used by the store, in bytes; defragmentation would free none of it.",
                 size);
    metric_gauge(out, "etcd_debugging_mvcc_db_total_size_in_bytes",
                 "Memory used by the store, in bytes, under the name that older dashboards use.",
                 size);
    metric_gauge(out, "synod_store_history_bytes", "Memory that a compaction would free, in bytes.",
                 store_size(store) - store_size_in_use(store));
    metric_gauge(out, "synod_store_logical_bytes",
                 "Size of the store without compression, in bytes.",
                 store_logical_size(store) + machine_keyspaces_size(machine));
    metric_gauge(out, "etcd_debugging_mvcc_keys_total", "Current number of keys.",
                 store_keys(store));
    metric_gauge(out, "synod_store_leases", "Current number of leases.",
                 store_client_leases(store));
}

static void write_state(struct machine *machine, struct buffer *out)
{
    const struct store *store = machine_store(machine);
    struct store_counts counts = store_counts(store);
    metric_counter(out, "etcd_mvcc_put_total", "Keys written.", counts.puts);
    metric_counter(out, "etcd_mvcc_delete_total", "Keys deleted.", counts.deletes);
    metric_gauge(out, "etcd_debugging_mvcc_total_put_size_in_bytes",
                 "Bytes of keys and values written.", counts.put_bytes);
    metric_counter(out, "etcd_debugging_mvcc_db_compaction_keys_total",
                   "Key versions freed by compactions.", counts.compacted);
    metric_gauge(out, "etcd_debugging_mvcc_watcher_total", "Open watches.", watch_count(store));
    metric_gauge(out, "etcd_debugging_mvcc_current_revision", "The store's revision.",
                 (uint64_t)store_revision(store));
    metric_gauge(out, "etcd_debugging_auth_revision", "The revision of users and roles.",
                 machine_stored_users(machine)->revision);
    metric_gauge(out, "etcd_debugging_mvcc_compact_revision",
                 "The revision of the last compaction.", (uint64_t)store_compacted(store));
}

/* The journal counts its syncs in a plain array that has the layout of a histogram's buckets. */
static void write_journal(const struct journal_stats *stats, struct buffer *out)
{
    struct histogram sync = {.count = stats->syncs, .sum = stats->sync_ns_total};
    _Static_assert(sizeof sync.buckets == sizeof stats->sync_buckets, "one shape of histogram");
    memcpy(sync.buckets, stats->sync_buckets, sizeof sync.buckets);
    metric_seconds(out, "etcd_disk_wal_fsync_duration_seconds", "Duration of log syncs.", &sync,
                   MILLISECOND / 10);
    metric_counter(out, "synod_journal_records_total", "Records written to the log.",
                   stats->records);
    metric_counter(out, "synod_journal_bytes_total", "Bytes written to the log.", stats->bytes);
    metric_gauge(out, "etcd_disk_wal_write_bytes_total", "Bytes written to the log.", stats->bytes);
    metric_gauge(out, "synod_journal_batch_records_max",
                 "Largest number of records in one log sync.", stats->batch_records_max);
    metric_gauge(out, "synod_journal_segments", "Number of log segment files.", stats->segments);
    metric_gauge(out, "synod_journal_disk_bytes", "Disk space used by the log, in bytes.",
                 stats->disk_bytes);
    metric_gauge(out, "synod_journal_full",
                 "Whether the disk is too full for the next log segment.", stats->full);
}

static void write_consensus(const struct replica_status *status, struct buffer *out)
{
    metric_info(out, "synod_engine", "The consensus algorithm in use.", "engine",
                status->engine == NULL ? "" : status->engine);
    metric_gauge(out, "synod_ballot_round", "The current ballot round (Raft term).", status->term);
    metric_real(out, METRIC_GAUGE, "synod_leaderless_seconds",
                "Time since a leader was last known, or since the start.",
                (double)status->leaderless_ns / NS);
    metric_real(out, METRIC_GAUGE, "synod_journal_wait_seconds",
                "How long the current log write has been waiting for the disk.",
                (double)status->disk_wait_ns / NS);
    metric_gauge(out, "synod_slot_proposed", "Index of the last proposed log entry.",
                 status->slot_proposed);
    metric_gauge(out, "synod_slot_chosen", "Index of the last committed log entry.",
                 status->slot_chosen);
    metric_gauge(out, "synod_slot_applied", "Index of the last applied log entry.",
                 status->slot_applied);
    metric_gauge(out, "synod_snapshot_slot", "Log index of the last snapshot.",
                 status->snapshot_slot);
    metric_counter(out, "synod_elections_total", "Elections started.", status->elections);
    metric_counter(out, "synod_ballots_burned_total", "Failed ballots.", status->ballots_burned);
    metric_counter(out, "synod_batches_total", "Batches proposed.", status->counts.batches);
    metric_counter(out, "synod_commands_total", "Commands proposed.", status->counts.commands);
    metric_counter(out, "synod_reads_total", "Linearizable reads.", status->counts.reads);
    metric_counter(
        out, "synod_reads_local_total",
        "Linearizable reads that a read lease answered without waiting for another member.",
        status->counts.reads_local);
    metric_counter(out, "synod_read_rounds_total",
                   "Quorum rounds that confirmed linearizable reads.", status->counts.read_rounds);
    metric_gauge(out, "synod_diverged", "Whether this member's state differs from the others'.",
                 status->diverged);
    metric_histogram(out, "synod_batch_commands", "Commands in a batch.",
                     &status->counts.batch_commands, 1, 1);
    metric_seconds(out, "synod_commit_duration_seconds",
                   "Time from submitting a write to applying it.", &status->counts.commit_ns,
                   MILLISECOND / 10);
}

static void write_stages(const struct replica_stages *stages, struct buffer *out)
{
    metric_seconds(out, "synod_batch_queue_duration_seconds",
                   "Time from a batch's first command until the batch is sent to the leader.",
                   &stages->queue_ns, MILLISECOND / 100);
    metric_seconds(out, "synod_batch_agree_duration_seconds",
                   "Time from sending a batch until it is committed and next to be applied.",
                   &stages->agree_ns, MILLISECOND / 100);
    metric_seconds(out, "synod_batch_apply_duration_seconds",
                   "Time to apply a committed batch and answer its requests.", &stages->apply_ns,
                   MILLISECOND / 100);
}

/* --- The other members -------------------------------------------------------------------------*/

#define PEER_SILENT_S 3 /* members report to each other every second */

struct peer_metric {
    enum metric_type type;
    const char *name;
    const char *label;
    const char *help;
    double value; /* NAN: this member does not know */
};

/* Gets the index-th metric of a peer. Returns false after the last. */
static bool peer_metric(const struct replica_status *status, const struct monitor *monitor,
                        const struct replica_peer *peer, uint64_t now, size_t index,
                        struct peer_metric *ret_metric)
{
    const struct world_link *link = &peer->link;
    double silent = link->heard_ns == 0 ? NAN : (double)(now - link->heard_ns) / NS;
    double lag = status->slot_chosen > peer->slot ? (double)(status->slot_chosen - peer->slot) : 0;
    if (!status->leading && monitor != NULL)
        lag = (double)monitor_peer_lag(monitor, peer, status->slot_chosen);
    const struct peer_metric all[] = {
        {METRIC_GAUGE, "synod_peer_up", "To", "Whether a message from the peer arrived recently.",
         silent < PEER_SILENT_S},
        {METRIC_GAUGE, "synod_peer_silent_seconds", "To",
         "Time since the last message from the peer.", silent},
        {METRIC_GAUGE, "synod_peer_lag_slots", "To",
         "Committed log entries that the peer has not reported yet.", lag},
        {METRIC_GAUGE, "synod_peer_clock_ahead_seconds", "To",
         "The peer's wall clock minus this member's.",
         peer->contact == NULL ? NAN : (double)peer->contact->clock_ahead_ms / 1e3},
        {METRIC_GAUGE, "etcd_network_active_peers", "Remote",
         "Whether the connection to the peer is open.", link->up},
        {METRIC_COUNTER, "etcd_network_disconnected_peers_total", "Remote",
         "Lost connections to the peer.", (double)link->connects - link->up},
        {METRIC_COUNTER, "etcd_network_peer_sent_bytes_total", "To", "Bytes sent to the peer.",
         (double)link->bytes_sent},
        {METRIC_COUNTER, "etcd_network_peer_received_bytes_total", "From",
         "Bytes received from the peer.", (double)link->bytes_received},
        {METRIC_COUNTER, "synod_peer_messages_sent_total", "To", "Messages sent to the peer.",
         (double)link->messages_sent},
        {METRIC_COUNTER, "etcd_network_peer_sent_failures_total", "To",
         "Messages dropped because the peer was disconnected or read too slowly.",
         (double)link->messages_dropped},
        {METRIC_COUNTER, "etcd_network_peer_received_failures_total", "From",
         "Corrupt messages received from the peer.", (double)link->messages_damaged},
        {METRIC_GAUGE, "synod_peer_queued_bytes", "To", "Bytes queued for the peer.",
         (double)link->bytes_queued},
    };
    if (index < COUNT_OF(all))
        *ret_metric = all[index];
    return index < COUNT_OF(all);
}

static void write_peers(const struct replica_status *status, const struct monitor *monitor,
                        uint64_t now, struct buffer *out)
{
    struct peer_metric m;
    for (size_t index = 0; peer_metric(status, NULL, &(struct replica_peer){0}, now, index, &m);
         index++) {
        char local[32] = "";
        if (strcmp(m.label, "Remote") == 0)
            (void)snprintf(local, sizeof local, "Local=\"%" PRIx64 "\",", status->member);
        metric_header(out, m.type, m.name, m.help);
        for (uint32_t i = 0; i < status->peers_count; i++) {
            const struct replica_peer *peer = &status->peers[i];
            if (peer_metric(status, monitor, peer, now, index, &m) && !isnan(m.value))
                metric_labelled(out, m.name, m.value, "%s%s=\"%" PRIx64 "\"", local, m.label,
                                peer->id);
        }
    }
}

static void write_round_trips(const struct replica_status *status, struct buffer *out)
{
    static const char name[] = "etcd_network_peer_round_trip_time_seconds";
    static const struct histogram none;
    metric_header(out, METRIC_HISTOGRAM, name, "Round-trip time to the peer.");
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct replica_peer *peer = &status->peers[i];
        char labels[32];
        (void)snprintf(labels, sizeof labels, "To=\"%" PRIx64 "\"", peer->id);
        metric_buckets(out, name, labels,
                       peer->contact == NULL ? &none : &peer->contact->round_trips_ns,
                       SHORT_FIRST_NS / NS, NS);
    }
}

/* The alert rules use these, and so share the thresholds of the status. */
static void write_outlook(const struct monitor *monitor, const struct monitor_health *health,
                          struct buffer *out)
{
    static const char *const warnings[] = {
        "low quota",         "full quota",          "limit",           "certificate expired",
        "certificate files", "archive behind",      "archive overdue", "archive retention",
        "low disk",          "certificate expiring"};
    static const char *const notices[] = {"certificate expiring", "quota forecast",
                                          "archive overdue"};
    static const char covered[] = "synod_backup_covered_timestamp_seconds";
    static const char full[] = "synod_quota_full_in_seconds";
    metric_header(out, METRIC_GAUGE, "synod_warning",
                  "Whether the status has a warning of this kind.");
    for (size_t i = 0; i < COUNT_OF(warnings); i++)
        metric_labelled(out, "synod_warning", monitor_found(monitor, false, warnings[i]),
                        "kind=\"%s\"", warnings[i]);
    metric_header(out, METRIC_GAUGE, "synod_notice",
                  "Whether the status has a notice of this kind.");
    for (size_t i = 0; i < COUNT_OF(notices); i++)
        metric_labelled(out, "synod_notice", monitor_found(monitor, true, notices[i]),
                        "kind=\"%s\"", notices[i]);
    metric_header(out, METRIC_GAUGE, covered,
                  "Unix time up to which the last reported backup has the writes.");
    if (health->archive_covered_ms != 0)
        metric_sample(out, covered, "kind=\"archive\"", (double)health->archive_covered_ms / 1e3);
    if (health->snapshot_covered_ms != 0)
        metric_sample(out, covered, "kind=\"snapshot\"", (double)health->snapshot_covered_ms / 1e3);
    metric_header(out, METRIC_GAUGE, full,
                  "Time until the quota is full at the current growth, if that is within a day.");
    if (health->quota_full_in_s != 0)
        metric_sample(out, full, NULL, (double)health->quota_full_in_s);
}

static void write_health(struct monitor *monitor, struct buffer *out)
{
    if (monitor == NULL)
        return;
    struct monitor_health health = monitor_health(monitor);
    metric_gauge(out, "synod_health",
                 "Health status as seen by this member: 0 healthy, 1 degraded, 2 unavailable.",
                 health.health);
    metric_gauge(out, "synod_failures_tolerated",
                 "Number of further member failures that the cluster tolerates in the worst case.",
                 health.failures_tolerated);
    metric_gauge(out, "synod_members_differing",
                 "Running members whose state differs from that of the others.",
                 health.members_differing);
    write_outlook(monitor, &health, out);
}

static void write_shards(const struct machine *machine, struct buffer *out)
{
    const char *state;
    uint32_t count;
    metric_header(out, METRIC_GAUGE, "synod_shard_prefixes",
                  "Prefixes that this cluster has received or has moved away, by state.");
    for (uint32_t i = 0; monitor_shard_state(machine, i, &state, &count); i++)
        metric_labelled(out, "synod_shard_prefixes", count, "state=\"%s\"", state);
}

/* --- The groups of streams ---------------------------------------------------------------------*/

/* Metrics need no authentication, but stream names are protected like keys. So while authentication
 * is enabled, there is one sample without labels for all groups together. */

#define GROUPS_MAX 100u
#define STREAMS_MAX 2000u /* that are searched for groups */

enum {
    WAITING,
    HELD,
    DEAD,
    OLDEST,
    REDELIVERIES,
    GROUP_METRICS
};

static const struct {
    const char *name;
    const char *help;
} group_metrics[GROUP_METRICS] = {
    {"synod_group_waiting", "Stream entries that are ready for delivery to the consumer group."},
    {"synod_group_held", "Entries that are delivered but unacknowledged, or waiting for a retry."},
    {"synod_group_dead",
     "Dead letters: entries marked as dead, or in the group's dead-letter stream."},
    {"synod_group_oldest_seconds", "The age of the oldest entry that is neither settled nor dead."},
    {"synod_group_redeliveries_total", "Redeliveries of entries."},
};

struct sample {
    char labels[320];
    double values[GROUP_METRICS];
};

/* False: its names are too long for labels. */
static bool sample_group(struct replica *replica, const struct stream_info *stream,
                         const struct group_info *group, struct sample *into)
{
    const struct keyspace *keys = machine_keyspace(replica_machine(replica), KEYSPACE_STREAMS);
    struct group_backlog backlog = streams_backlog(keys, stream, group, replica_log_time(replica));
    *into = (struct sample){.values = {(double)backlog.waiting, (double)backlog.held,
                                       (double)backlog.dead, (double)backlog.oldest_ms / 1000,
                                       (double)group->redeliveries}};
    struct text labels = text_of(into->labels, sizeof into->labels);
    metric_label(&labels, "stream", stream->name);
    metric_label(&labels, "group", group->name);
    return !labels.truncated;
}

static void write_groups(struct replica *replica, struct buffer *out)
{
    const struct keyspace *keys = machine_keyspace(replica_machine(replica), KEYSPACE_STREAMS);
    bool named = !machine_users(replica_machine(replica))->enabled;
    struct sample samples[GROUPS_MAX];
    struct stream_info stream;
    struct group_info group;
    uint32_t count = 0;
    uint32_t visited = 0;
    uint64_t groups = 0;
    for (uint32_t i = 0;
         i < STREAMS_MAX && streams_next(keys, i > 0 ? &stream.name : NULL, &stream); i++) {
        /* A queue that never had a worker has no group yet, but its backlog must be reported. */
        bool groupless = stream.settings.queue && stream.groups == 0;
        group = (struct group_info){.stream = stream.number, .number = UINT64_MAX};
        if (groupless && visited++ < GROUPS_MAX)
            count += sample_group(replica, &stream, &group, &samples[count]);
        groups += stream.groups + groupless;
        for (uint32_t j = 0; visited < GROUPS_MAX &&
                             streams_group_next(keys, &stream, j > 0 ? &group.name : NULL, &group);
             j++, visited++)
            count += sample_group(replica, &stream, &group, &samples[count]);
    }
    metric_gauge(out, "synod_groups_omitted",
                 "Consumer groups omitted from the synod_group_* metrics.", groups - count);
    for (int m = 0; m < GROUP_METRICS; m++) {
        double all = 0;
        metric_header(out, m == REDELIVERIES ? METRIC_COUNTER : METRIC_GAUGE, group_metrics[m].name,
                      group_metrics[m].help);
        for (const struct sample *sample = samples; sample < samples + count; sample++) {
            if (named)
                metric_sample(out, group_metrics[m].name, sample->labels, sample->values[m]);
            else if (m != OLDEST)
                all += sample->values[m];
            else if (sample->values[m] > all)
                all = sample->values[m];
        }
        if (!named)
            metric_sample(out, group_metrics[m].name, NULL, all);
    }
}

/* --- The process, under the names that Prometheus' own libraries use ---------------------------*/

#define POLLED_AT_ONCE 64

/* The number after `name` in /proc/self/status; 0 if there is none. */
static uint64_t proc_status_value(const char *name)
{
    char status[4096] = "";
    FILE *file = fopen("/proc/self/status", "re");
    if (file != NULL) {
        status[fread(status, 1, sizeof status - 1, file)] = '\0';
        (void)fclose(file);
    }
    const char *found = strstr(status, name);
    return found == NULL ? 0 : strtoull(found + strlen(name), NULL, 10);
}

/* Since Linux 6.2, the count is the size of /proc/self/fd. On older kernels, polling each possible
 * descriptor is much cheaper than listing that directory, which matters with tens of thousands of
 * clients. */
static uint64_t open_descriptors(void)
{
    struct stat directory;
    if (stat("/proc/self/fd", &directory) == 0 && directory.st_size > 0)
        return (uint64_t)directory.st_size;
    int slots = (int)proc_status_value("FDSize:");
    unsigned count = 0;
    for (int first = 0; first < slots; first += POLLED_AT_ONCE) {
        struct pollfd some[POLLED_AT_ONCE];
        for (int i = 0; i < POLLED_AT_ONCE; i++)
            some[i] = (struct pollfd){.fd = first + i};
        if (poll(some, POLLED_AT_ONCE, 0) < 0)
            break;
        for (int i = 0; i < POLLED_AT_ONCE; i++)
            count += (some[i].revents & POLLNVAL) == 0;
    }
    return count;
}

struct descriptors process_descriptors(void)
{
    struct rlimit limit = {0};
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    return (struct descriptors){open_descriptors(), limit.rlim_cur};
}

static double seconds(struct timeval time)
{
    return (double)time.tv_sec + (double)time.tv_usec / 1e6;
}

void http_process_metrics(const struct http_pages *pages, struct buffer *out)
{
    const struct descriptors descriptors = process_descriptors();
    struct rusage usage = {0};
    struct rlimit addresses = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    (void)getrlimit(RLIMIT_AS, &addresses);
    metric_gauge(out, "process_start_time_seconds",
                 "Unix time at which the member started listening.", pages->started_s);
    metric_real(out, METRIC_COUNTER, "process_cpu_seconds_total", "CPU time used, in seconds.",
                seconds(usage.ru_utime) + seconds(usage.ru_stime));
    metric_gauge(out, "process_resident_memory_bytes", "Resident memory.",
                 1024 * proc_status_value("VmRSS:"));
    metric_gauge(out, "process_virtual_memory_bytes", "Virtual memory size, in bytes.",
                 1024 * proc_status_value("VmSize:"));
    metric_gauge(out, "process_virtual_memory_max_bytes", "Maximum virtual memory size, in bytes.",
                 addresses.rlim_cur);
    metric_gauge(out, "synod_memory_used_bytes", "Memory allocated by Synod's modules, in bytes.",
                 pages->front->config.mem->used);
    metric_gauge(out, "process_open_fds", "Open file descriptors.", descriptors.open);
    metric_gauge(out, "os_fd_used", "Open file descriptors.", descriptors.open);
    metric_gauge(out, "process_max_fds", "Maximum number of open file descriptors.",
                 descriptors.most);
    metric_gauge(out, "os_fd_limit", "Maximum number of open file descriptors.", descriptors.most);
}

/* --- The page ----------------------------------------------------------------------------------*/

void http_metrics_write(struct http_pages *pages, struct buffer *out)
{
    struct replica_status status;
    struct replica *replica = pages->front->config.replica;
    replica_status(replica, &status);
    write_versions(pages->api_version, out);
    write_server(&status, out);
    write_members(&status, replica_machine(replica), out);
    write_alarms(replica_machine(replica), out);
    write_proposals(&status.counts, out);
    write_leases(lease_counts(replica), out);
    write_maintenance(&status, out);
    write_state(replica_machine(replica), out);
    if (!status.installing) {
        write_contents(replica_machine(replica), out);
        write_shards(replica_machine(replica), out);
        write_groups(replica, out);
    }
    write_journal(&status.journal, out);
    write_consensus(&status, out);
    write_stages(&status.counts.stages, out);
    write_peers(&status, pages->front->config.monitor, replica_now(replica), out);
    write_round_trips(&status, out);
    http_health_metrics(pages, out);
    http_process_metrics(pages, out);
    write_health(pages->front->config.monitor, out);
    front_metrics_write(pages->front, out);
}
