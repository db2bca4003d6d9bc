# Alerts for Prometheus. They take one job to be one cluster, whatever its name; "and synod_era" keeps
# those that use etcd's names away from other programs. Each is a measure and a threshold: adapt the latter.
groups:
  - name: synod
    rules:
      - alert: SynodMemberDown
        expr: (up{job=~".*synod.*"} or up and max_over_time(synod_era[1d])) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down: Prometheus cannot scrape it."
          runbook: doc/operations/runbook.md#a-member-is-silent
      - alert: SynodPeerSilent
        expr: synod_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives no messages from member {{ $labels.To }}."
          runbook: doc/operations/runbook.md#members-cannot-hear-each-other
      - alert: SynodDegraded
        expr: min by (job) (synod_health) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is degraded; run `synod status` for details."
          runbook: doc/operations/runbook.md#begin-here
      - alert: SynodNoFailureIsSafe
        expr: max by (job) (synod_failures_tolerated and on (job, instance) synod_members{role="voter"} > 2) == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} will lose quorum if one more member fails."
          runbook: doc/operations/runbook.md#begin-here
      - alert: SynodNoLeader
        expr: max by (job) (etcd_server_has_leader and synod_era) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader and cannot accept writes."
          runbook: doc/operations/runbook.md#no-quorum
      - alert: SynodLeaderChangesOften
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m]) and synod_era) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes frequently."
          runbook: doc/operations/runbook.md#the-leader-changes-often
      - alert: SynodMemberLags
        expr: max by (job) (synod_slot_chosen offset 1m) - on (job) group_right synod_slot_applied > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than 1 minute behind in applying committed entries."
          runbook: doc/operations/runbook.md#a-member-lags
      - alert: SynodWritesFail
        expr: (rate(etcd_server_proposals_failed_total[5m]) and synod_era) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Writes through {{ $labels.instance }} are failing."
          runbook: doc/operations/runbook.md#requests-are-slow-or-refused
      - alert: SynodWritesSlow
        expr: histogram_quantile(0.99, rate(synod_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 write latency of {{ $labels.instance }} exceeds 500 ms."
          runbook: doc/operations/runbook.md#requests-are-slow-or-refused
      - alert: SynodDiskSlow
        expr: (histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) and synod_era) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} exceeds 100 ms."
          runbook: doc/operations/runbook.md#a-disk-is-slow
      - alert: SynodDiskFull
        expr: synod_journal_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodQuotaLow
        expr: (etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes and synod_era) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodQuotaFull
        expr: max by (job) (synod_alarm{alarm="NOSPACE"}) == 1
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has reached its quota and rejects writes."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodDiverged
        expr: synod_diverged + ignoring (alarm) synod_alarm{alarm="CORRUPT"} > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a member with corrupt or diverged state."
          runbook: doc/operations/runbook.md#a-member-has-diverged
      - alert: SynodStatesDiffer
        expr: max by (job) (synod_members_differing) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "Members of {{ $labels.job }} hold different data; `synod status` names them."
          runbook: doc/operations/runbook.md#a-member-has-diverged
      - alert: SynodClockOff
        expr: abs(synod_peer_clock_ahead_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ by more than 1 s."
          runbook: doc/operations/runbook.md#a-clock-is-off
      - alert: SynodCertificateExpires
        expr: (synod_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          runbook: doc/operations/runbook.md#a-certificate-is-wrong
      - alert: SynodConnectionsRefused
        expr: rate(synod_front_connections_refused_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting client connections."
          runbook: doc/operations/runbook.md#requests-are-slow-or-refused
      - alert: SynodQueueOld
        expr: min by (job, stream, group) (synod_group_oldest_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job in queue {{ $labels.stream }} is {{ $value | humanizeDuration }} old."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodDeadLetters
        expr: max by (job, stream, group) (synod_group_dead) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.stream }} has dead letters."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodConsulLocksWithoutExpiry
        expr: max by (job) (synod_consul_locks_without_expiry) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Sessions without a TTL or a health check hold {{ $value }} Consul locks."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodMoveUnfinished
        expr: max by (job) (synod_shard_prefixes{state="receiving"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has been receiving a prefix for an hour, and refuses clients."
          runbook: doc/operations/runbook.md#a-prefix-has-moved-or-is-moving
      - alert: SynodTwoOwners
        expr: synod_proxy_two_owners > 0
        labels: {severity: critical}
        annotations:
          summary: "Two clusters serve the prefix of the proxy {{ $labels.instance }}. Run the `synod shard repair` command in its log."
          runbook: doc/operations/runbook.md#a-prefix-has-moved-or-is-moving
