# Alerts for Prometheus. A job may have any name, and several clusters. "and synod_era" keeps the alerts that use
# etcd's names away from other programs. Those on synod_warning and synod_notice follow `synod status`.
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
        expr: >-
          min by (job, namespace, cluster, cluster_id) (synod_health
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.cluster_id }} is degraded; run `synod status` for details."
          runbook: doc/operations/runbook.md#begin-here
      - alert: SynodNoFailureIsSafe
        expr: >-
          max by (job, namespace, cluster, cluster_id) ((synod_failures_tolerated and ignoring (role) synod_members{role="voter"} > 2)
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.cluster_id }} will lose quorum if one more member fails."
          runbook: doc/operations/runbook.md#begin-here
      - alert: SynodNoLeader
        expr: >-
          max by (job, namespace, cluster, cluster_id) (etcd_server_has_leader
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.cluster_id }} has no leader and cannot accept writes."
          runbook: doc/operations/runbook.md#no-quorum
      - alert: SynodLeaderChangesOften
        expr: >-
          max by (job, namespace, cluster, cluster_id) (increase(etcd_server_leader_changes_seen_total[15m])
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} {{ $labels.cluster_id }} changes frequently."
          runbook: doc/operations/runbook.md#the-leader-changes-often
      - alert: SynodMemberLags
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_slot_chosen offset 1m
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id)
          - on (job, namespace, cluster, cluster_id) group_right () (synod_slot_applied
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 0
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
      - alert: SynodDiskLow
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="low disk"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.job }} {{ $labels.cluster_id }} is nearly full; `synod status` names the member."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodDiskFull
        expr: synod_journal_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodQuotaLow
        expr: (etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes and synod_era) >= 0.7
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodQuotaFull
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_alarm{alarm="NOSPACE"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.cluster_id }} has reached its quota and rejects writes."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodDiverged
        expr: synod_diverged + ignoring (alarm) synod_alarm{alarm="CORRUPT"} > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a member with corrupt or diverged state."
          runbook: doc/operations/runbook.md#a-member-has-diverged
      - alert: SynodStatesDiffer
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_members_differing
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "Members of {{ $labels.job }} {{ $labels.cluster_id }} hold different data; `synod status` names them."
          runbook: doc/operations/runbook.md#a-member-has-diverged
      - alert: SynodClockOff
        expr: abs(synod_peer_clock_ahead_seconds) >= 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ by 1 s or more."
          runbook: doc/operations/runbook.md#a-clock-is-off
      # The first branch is for proxies, which have no notices.
      - alert: SynodCertificateExpires
        expr: >-
          ((synod_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
          unless on (job, namespace, cluster, instance) synod_notice)
          or max by (job, namespace, cluster, cluster_id) (
          (synod_warning{kind="certificate expiring"} == 1 or synod_notice{kind="certificate expiring"})
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.job }} {{ $labels.cluster_id }} expires soon; `synod status` names it."
          runbook: doc/operations/runbook.md#a-certificate-is-wrong
      - alert: SynodCertificateExpired
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="certificate expired"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.job }} {{ $labels.cluster_id }} has expired. Renew it before you restart any member."
          runbook: doc/operations/runbook.md#a-certificate-is-wrong
      - alert: SynodCertificateFilesInvalid
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="certificate files"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} {{ $labels.cluster_id }} could not restart with the TLS files on its disk; `synod status` names it."
          runbook: doc/operations/runbook.md#a-certificate-is-wrong
      - alert: SynodQuotaFillsSoon
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_notice{kind="quota forecast"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "At its current growth, {{ $labels.job }} {{ $labels.cluster_id }} reaches its quota within a day."
          runbook: doc/operations/runbook.md#the-store-or-a-disk-is-full
      - alert: SynodLimitReached
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="limit"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A limit of {{ $labels.job }} {{ $labels.cluster_id }} is refusing or delaying requests; `synod status` says which."
          runbook: doc/operations/runbook.md#requests-are-slow-or-refused
      - alert: SynodArchiveBehind
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="archive behind"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.job }} {{ $labels.cluster_id }} lacks recent writes. Read the archiver's log."
          runbook: doc/operations/backup.md#backups-in-the-status
      - alert: SynodArchiveRetentionStalled
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_warning{kind="archive retention"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} {{ $labels.cluster_id }} can grow without limit; `synod status` says why."
          runbook: doc/operations/archive.md#outages
      - alert: SynodArchiveOverdue
        expr: >-
          max by (job, namespace, cluster, cluster_id) ((synod_warning{kind="archive overdue"} + synod_notice{kind="archive overdue"})
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The archiver of {{ $labels.job }} {{ $labels.cluster_id }} has stopped reporting. Start it, or run `synod archive retire`."
          runbook: doc/operations/backup.md#backups-in-the-status
      - alert: SynodConnectionsRefused
        expr: rate(synod_front_connections_refused_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting client connections."
          runbook: doc/operations/runbook.md#requests-are-slow-or-refused
      - alert: SynodQueueOld
        expr: >-
          min by (job, namespace, cluster, cluster_id, stream, group) (synod_group_oldest_seconds
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job in queue {{ $labels.stream }} of {{ $labels.job }} {{ $labels.cluster_id }} is {{ $value | humanizeDuration }} old."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodDeadLetters
        expr: >-
          max by (job, namespace, cluster, cluster_id, stream, group) (synod_group_dead
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.stream }} of {{ $labels.job }} {{ $labels.cluster_id }} has dead letters."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodConsulLocksWithoutExpiry
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_consul_locks_without_expiry
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Sessions without a TTL or a health check hold {{ $value }} Consul locks in {{ $labels.job }} {{ $labels.cluster_id }}."
          runbook: doc/operations/runbook.md#a-queue-or-a-lock-is-stuck
      - alert: SynodMoveUnfinished
        expr: >-
          max by (job, namespace, cluster, cluster_id) (synod_shard_prefixes{state="receiving"}
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_cluster_id) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.cluster_id }} has been receiving a prefix for an hour, and refuses clients."
          runbook: doc/operations/runbook.md#a-prefix-has-moved-or-is-moving
      - alert: SynodTwoOwners
        expr: synod_proxy_two_owners > 0
        labels: {severity: critical}
        annotations:
          summary: "Two clusters serve the prefix of the proxy {{ $labels.instance }}. Run the `synod shard repair` command in its log."
          runbook: doc/operations/runbook.md#a-prefix-has-moved-or-is-moving
