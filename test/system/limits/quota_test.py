#!/usr/bin/python3
"""The quota bounds a member's memory, and snapshots do not flood its disk.

 - backup: values are overwritten and compacted while a client reads a backup slowly. Resident memory
   stays under 1.3 times the quota plus the budgets for requests, and no request fails.
 - churn: the same at full speed without a backup, so that only snapshots delay compaction.
 - snapshots: small puts into a large store with a low --snapshot-count write under 15 bytes for each byte.

--full uses a quota of 256 MiB, and a store of 305 MiB with kubeadm's --snapshot-count 10000.
"""
import glob
import json
import os
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from etcd_keys import compact
from member_process import MIB, figure, sanitized

VALUE = 13200  # four fit into a slab page, and leave a fifth of it unused
KEY = 16


def bench(member, total, keys, size=VALUE, streams=32, prefix="bench/"):
    """Returns how many puts failed."""
    done = subprocess.run([member.cluster.run.binary, "bench", "put", "--endpoints", member.endpoint, "--json", "--quiet",
                           "--sequential", f"--total={total}", f"--keys={keys}", f"--key-size={KEY}", f"--value-size={size}",
                           "--values=random", f"--streams={streams}", f"--prefix={prefix}", "--timeout=60s"],
                          capture_output=True, text=True, check=False)
    return sum(error["count"] for error in json.loads(done.stdout)["errors"])


class SlowBackup(threading.Thread):
    """Reads 320 KiB a second until it is told to hurry."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.api = api.Api(member.endpoint)
        self.stream = self.api.Snapshot(api.SnapshotRequest(), timeout=600)
        next(self.stream)
        self.hurry, self.error = threading.Event(), None
        self.start()

    def run(self):
        try:
            for _ in self.stream:
                self.hurry.wait(0.1)
        except grpc.RpcError as error:
            self.error = error.details()

    def finish(self):
        self.hurry.set()
        self.join()
        self.api.close()
        return self.error


def overwrite(run, check, name, quota):
    """Half of the quota is live data; four times the quota is written, with a compaction after each eighth."""
    made = run.cluster(1, name=name, extra=["--quota-backend-bytes", str(quota)]).start()
    member = made.members[0]
    idle = cluster.resident_bytes(member.process.pid)
    keys = quota // 2 // VALUE
    failed = bench(member, keys, keys)
    backup = SlowBackup(member) if name == "backup" else None
    for _ in range(32):
        failed += bench(member, keys // 4, keys)
        compact(member)
    peak = figure(member, "status", "VmHWM") * 1024
    cluster.say(f"  {name}: quota {quota // MIB} MiB, peak {peak // MIB} MiB resident ({idle // MIB} idle), {failed} puts failed")
    budget = max(quota // 8, 8 * MIB) + max(quota // 16, 16 * MIB)  # for proposals, and for responses
    if not sanitized(member):
        check(f"{name}: memory is bounded", peak - idle < 1.3 * quota + budget, f"{peak // MIB} MiB")
    check.equal(f"{name}: no put fails", failed, 0)
    if backup:
        check.equal("the backup finishes", backup.finish(), None)
    made.stop()


def snapshots(run, check, stored, count, put):
    made = run.cluster(1, name="snapshots", extra=["--snapshot-count", str(count)]).start()
    member = made.members[0]
    keys = stored // VALUE

    def settle():
        time.sleep(0.2)
        cluster.wait_until("no snapshot is being written", lambda: not glob.glob(os.path.join(member.data, "snap", "*.tmp")), 120)
    failed = bench(member, keys, keys)
    # The load may take fewer than `count` entries. Its first snapshot is not a cost of the small puts.
    failed += bench(member, count, 1000, size=256, streams=1, prefix="small/")
    settle()
    check("snapshots: the load has a snapshot", bool(glob.glob(os.path.join(member.data, "snap", "*.snap"))))
    before = figure(member, "io", "wchar")
    failed += bench(member, put // (KEY + 256), 1000, size=256, streams=2, prefix="small/")
    settle()
    written = figure(member, "io", "wchar") - before
    cluster.say(f"  snapshots: {stored // MIB} MiB stored, {put / MIB:.1f} MiB put, {written // MIB} MiB written: "
                f"{written / put:.1f} times")
    check.equal("snapshots: no put fails", failed, 0)
    check("under 15 bytes are written for each byte put", written < 15 * put, f"{written / put:.1f}")
    made.stop()


def test(run):
    check = cluster.Checks()
    full, only = run.arguments.full, run.arguments.only
    for name in ("backup", "churn"):
        if only in (None, name):
            overwrite(run, check, name, (256 if full else 64) * MIB)
    if only in (None, "snapshots"):
        snapshots(run, check, *((305 * MIB, 10000, 22 * MIB) if full else (8 * MIB, 500, 8 * MIB)))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--full", action="store_true", help="the full sizes, which take some minutes")
    parser.add_argument("--only", choices=["backup", "churn", "snapshots"])
    cluster.main(test, parser.parse_args())
