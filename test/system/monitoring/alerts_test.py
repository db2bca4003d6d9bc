#!/usr/bin/python3
"""With two clusters in one Prometheus job, every alert fires for the sick cluster and only for it. The alerts and the
Grafana dashboard have the thresholds of `synod status`."""
import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import yaml

FOLDER = pathlib.Path(cluster.ROOT, "packaging/monitoring")
RISES = NOW = "0+60x90"


def slow(name):
    return {name + '_bucket{le="0.01"}': (RISES, 0), name + '_bucket{le="1.6"}': (RISES, RISES),
            name + '_bucket{le="+Inf"}': (RISES, RISES)}


def flag(metric, kind):
    return {f'synod_{metric}{{kind="{kind}"}}': (0, 1)}


# For each alert, its series with their values in a healthy and in a sick cluster.
FAULTS = {
    "SynodMemberDown": {"up": (1, 0)},
    "SynodPeerSilent": {"synod_peer_up": (1, 0)},
    "SynodDegraded": {"synod_health": (0, 1)},
    "SynodNoFailureIsSafe": {"synod_failures_tolerated": (1, 0), 'synod_members{role="voter"}': (3, 3)},
    "SynodNoLeader": {"etcd_server_has_leader": (1, 0)},
    "SynodLeaderChangesOften": {"etcd_server_leader_changes_seen_total": (1, RISES)},
    "SynodMemberLags": {"synod_slot_chosen": (5, 900), "synod_slot_applied": (5, 800)},
    "SynodWritesFail": {"etcd_server_proposals_failed_total": (0, RISES)},
    "SynodWritesSlow": slow("synod_commit_duration_seconds"),
    "SynodDiskSlow": slow("etcd_disk_wal_fsync_duration_seconds"),
    "SynodDiskLow": flag("warning", "low disk"),
    "SynodDiskFull": {"synod_journal_full": (0, 1)},
    "SynodQuotaLow": {"etcd_mvcc_db_total_size_in_bytes": (69, 70), "etcd_server_quota_backend_bytes": (100, 100)},
    "SynodQuotaFull": {'synod_alarm{alarm="NOSPACE"}': (0, 1)},
    "SynodQuotaFillsSoon": flag("notice", "quota forecast"),
    "SynodDiverged": {"synod_diverged": (0, 1), 'synod_alarm{alarm="CORRUPT"}': (0, 0)},
    "SynodStatesDiffer": {"synod_members_differing": (0, 1)},
    "SynodClockOff": {"synod_peer_clock_ahead_seconds": (0, -1)},
    "SynodCertificateExpires": {'synod_notice{kind="certificate expiring"}': (0, "1x40 0x50"),
                                'synod_warning{kind="certificate expiring"}': (0, "0x40 1x50")},
    "SynodCertificateExpired": flag("warning", "certificate expired"),
    "SynodCertificateFilesInvalid": flag("warning", "certificate files"),
    "SynodLimitReached": flag("warning", "limit"),
    "SynodArchiveRetentionStalled": flag("warning", "archive retention"),
    "SynodArchiveBehind": flag("warning", "archive behind"),
    "SynodArchiveOverdue": {'synod_warning{kind="archive overdue"}': (0, "1x40 0x50"),
                            'synod_notice{kind="archive overdue"}': (0, "0x40 1x50")},
    "SynodConnectionsRefused": {"synod_front_connections_refused_total": (0, RISES)},
    "SynodQueueOld": {'synod_group_oldest_seconds{stream="s",group="g"}': (1, 1000)},
    "SynodDeadLetters": {'synod_group_dead{stream="s",group="g"}': (0, 1)},
    "SynodConsulLocksWithoutExpiry": {"synod_consul_locks_without_expiry": (0, 1)},
    "SynodMoveUnfinished": {'synod_shard_prefixes{state="receiving"}': (0, 1)},
    "SynodTwoOwners": {"synod_proxy_two_owners": (0, 1)},
    "SynodAgentLostCluster": {"synod_agent_connected": (1, 0)},
    "SynodAgentDown": {"synod_agent_connected": (1, 1), "up": (1, 0)},
    "SynodAgentTokenRefused": {"synod_agent_token_refused": (0, 1)},
    "SynodArchiveAbsent": {"synod_archive_history": (1, "1x5 stale"), "synod_archive_cluster_id{ID}": (1, "1x5 stale"),
                           "synod_archive_covered_timestamp_seconds": (NOW, "1x5 stale")},
    "SynodArchiveStale": {"synod_archive_covered_timestamp_seconds": (NOW, 1)},
    "SynodArchiveUnverified": {"synod_archive_verified_timestamp_seconds": (NOW, 1), "synod_archive_base_interval_seconds": (9999, 60)},
    "SynodArchiveVerificationFailed": {'synod_archive_failures_total{activity="verify"}': (0, RISES)},
    "SynodArchiveLostObjects": {'synod_archive_failures_total{activity="chain"}': (0, RISES)},
}


def story(alert, faults):
    series = {"synod_era": (1, 1), "synod_cluster_id{ID}": (1, 1), "synod_archive_history": (1, 1), "synod_archive_cluster_id{ID}": (1, 1),
              **faults}
    inputs = []
    for selector, values in series.items():
        name, _, own = selector.rstrip("}").partition("{")
        for which, value in zip(("well", "sick"), values):
            for member in "12":
                labels = ['job="db"', f'instance="{which}{member}"', own.replace("ID", f'cluster_id="{which}"')]
                inputs.append({"series": f"{name}{{{','.join(filter(None, labels))}}}",
                               "values": value if isinstance(value, str) else f"{value}+0x90"})
    firing = f'ALERTS{{alertname="{alert}",alertstate="firing"%s}}'
    sick = " or ".join(firing % f',{label}=~"sick.*"' for label in ("instance", "cluster_id"))
    return {"interval": "1m", "input_series": inputs, "promql_expr_test": [
        {"expr": f"group({sick})", "eval_time": "70m", "exp_samples": [{"labels": "{}", "value": 1}]},
        {"expr": f"{firing % ''} unless ({sick})", "eval_time": "70m", "exp_samples": []}]}


def test(run):
    check = cluster.Checks()
    rules = {}
    for file in sorted(FOLDER.glob("*rules.yml")):
        own = {rule["alert"]: rule["expr"] for group in yaml.safe_load(file.read_text())["groups"]
               for rule in group["rules"] if "alert" in rule}
        rules |= own
        stories = [story(alert, FAULTS[alert]) for alert in own]
        if "SynodCertificateExpires" in own:  # at a proxy
            stories.append(story("SynodCertificateExpires", {"synod_tls_certificate_expiry_timestamp_seconds": (99 * 86400, 86400)}))
        path = pathlib.Path(run.folder, "alerts.json")
        path.write_text(json.dumps({"rule_files": [str(file)], "evaluation_interval": "5m", "tests": stories}))
        done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True, timeout=300, check=False)
        check(f"{file.name}: {len(own)} alerts fire for the sick cluster only", done.returncode == 0, done.stdout + done.stderr)
    check.equal("every story has an alert", set(FAULTS), set(rules))

    header = pathlib.Path(cluster.ROOT, "src/monitor/thresholds.h").read_text()
    warning = int(re.search(r"#define QUOTA_WARNING_PERCENT (\d+)", header)[1]) / 100
    board = json.loads((FOLDER / "grafana.json").read_text())
    panels = [one for panel in board["panels"] for one in (panel, *panel.get("panels", ()))]
    quota, = (panel["fieldConfig"]["defaults"]["thresholds"]["steps"] for panel in panels if panel["title"] == "Quota used")
    check.equal("the alert and Grafana warn of the quota when the status does",
                (rules["SynodQuotaLow"].split()[-2:], quota[1]["value"]), ([">=", str(warning)], warning))
    metrics = cluster.http_get(run.cluster(1).start().members[0].client_url + "/metrics", 30)[1]
    kinds = re.compile(r'synod_(?:warning|notice)\{kind="[^"]+"\}')
    check.equal("each other threshold is the member's, and has an alert", set(kinds.findall(" ".join(rules.values()))),
                {kind for kind in kinds.findall(metrics) if not re.search("(low|full) quota", kind)})
    check("a member names its cluster", re.search(r'(?m)^synod_cluster_id\{cluster_id="[1-9a-f][0-9a-f]*"\} 1$', metrics))
    selectors = [one for panel in panels for target in panel.get("targets", ()) for one in re.findall(r"\{.*?\}", target["expr"])]
    check.equal(f"Grafana's {len(selectors)} selectors take one cluster",
                [one for one in selectors if 'instance=~"$instance"' not in one], [])
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
