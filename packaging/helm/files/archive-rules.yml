# Alerts for `synod archive run`. Load this file only if you run an archiver, because SynodArchiveAbsent fires without one.
# A job may have the archivers of several clusters. Those of one cluster count as standbys for one archive.
# An archiver that has been gone for a day is forgotten, unless it was the only one.
groups:
  - name: synod-archive
    rules:
      - alert: SynodArchiveAbsent
        expr: >-
          absent(synod_archive_covered_timestamp_seconds)
          or (count by (job) (max_over_time(synod_archive_history[1d])) unless count by (job) (synod_archive_history)
            unless count by (job) (max_over_time(synod_archive_cluster_id{cluster_id!="0"}[1d])))
          or (count by (job, namespace, cluster, cluster_id) (
              max_over_time(synod_archive_cluster_id{cluster_id!="0"}[1d]) unless ignoring (cluster_id) synod_archive_cluster_id)
            unless count by (job, namespace, cluster, cluster_id) (synod_archive_cluster_id))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No archiver reports metrics, so new writes may have no backup. Check that `synod archive run` is running."
          runbook: doc/operations/backup.md
      - alert: SynodArchiveStale
        expr: >-
          time() - max by (job, namespace, cluster, cluster_id) (synod_archive_covered_timestamp_seconds
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_archive_cluster_id) > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.job }} {{ $labels.cluster_id }} cannot restore the last 10 minutes. Read the archiver's log."
          runbook: doc/operations/backup.md
      - alert: SynodArchiveUnverified
        expr: >-
          time() - max by (job, namespace, cluster, cluster_id) (synod_archive_verified_timestamp_seconds
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_archive_cluster_id)
          > 2 * max by (job, namespace, cluster, cluster_id) (synod_archive_base_interval_seconds
          * on (job, namespace, cluster, instance) group_left (cluster_id) synod_archive_cluster_id)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} {{ $labels.cluster_id }} has no recent verified base, so nothing expires. Read the archiver's log."
          runbook: doc/operations/backup.md
      - alert: SynodArchiveVerificationFailed
        expr: increase(synod_archive_failures_total{activity="verify"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A replay of the archive of {{ $labels.instance }} has failed, so some times may not be restorable. Run `synod archive verify`."
          runbook: doc/operations/backup.md
      - alert: SynodArchiveLostObjects
        expr: >-
          increase(synod_archive_failures_total{activity="chain"}[1h]) > 0
          or (synod_archive_failures_total{activity="chain"} > 0 unless synod_archive_failures_total{activity="chain"} offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.instance }} has lost objects, so some times may not be restorable. Run `synod archive verify`, and check the storage."
          runbook: doc/operations/archive.md
