#!/usr/bin/python3
"""A member that installs a peer's snapshot does not hold two stores.

A follower is paused until the others have trimmed their logs. While it catches up:

 - its memory stays under 1.3 times the quota, plus the buffers of the transfer;
 - a watch that was open before continues without a gap;
 - serializable reads are refused with UNAVAILABLE, or are right and never go back;
 - /livez succeeds, and /readyz gives the reason;
 - Redis, ZooKeeper, Consul and DNS refuse or answer correctly, and no size is reported as 0.

In a second cluster, the file that such a follower receives is damaged: it restarts and catches up.

--wiped measures how long a new member with an empty data directory takes instead.
"""
import glob
import json
import os
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from all_protocols import Fronts, Watcher
from etcd_keys import compact
from member_process import MIB, figure, sanitized

VALUE = 10000
REASON = "installing a snapshot"


class Reader(threading.Thread):
    """Counts the keys with serializable reads."""

    def __init__(self, member, keys):
        super().__init__(daemon=True)
        self.member, self.keys = member, keys
        self.done, self.wrong, self.refused = threading.Event(), [], 0
        self.start()

    def run(self):
        request = api.RangeRequest(key=b"bench/", range_end=b"bench0", count_only=True, serializable=True)
        revision = 0
        while not self.done.wait(0.001):
            try:
                reply = self.member.api.Range(request, timeout=60)
                if reply.count != self.keys or reply.header.revision < revision:
                    self.wrong.append(f"{reply.count} keys at revision {reply.header.revision}")
                revision = reply.header.revision
            except grpc.RpcError as error:
                self.refused += 1
                if error.code() != grpc.StatusCode.UNAVAILABLE or REASON not in error.details():
                    self.wrong.append(str(error))


class Prober(threading.Thread):
    """Collects the distinct results of a function."""

    def __init__(self, ask):
        super().__init__(daemon=True)
        self.ask, self.done, self.answers = ask, threading.Event(), set()
        self.start()

    def run(self):
        while not self.done.wait(0.002):
            try:
                self.answers.add(self.ask())
            except (OSError, grpc.RpcError) as error:
                self.answers.add((None, repr(error)))


def fill(member, keys):
    """Returns how many puts failed."""
    synod = member.cluster.run.arguments.bench or member.cluster.run.binary
    done = subprocess.run([synod, "bench", "put", "--endpoints", member.endpoint, "--json", "--quiet", "--sequential",
                           f"--total={keys}", f"--keys={keys}", f"--value-size={VALUE}", "--values=random", "--streams=32",
                           "--timeout=60s"], capture_output=True, text=True, check=False)
    return sum(error["count"] for error in json.loads(done.stdout)["errors"])


def revision_of(member):
    status = member.status(5)
    return status.header.revision if status else 0


def own_role(member):
    document = json.loads(cluster.http_get(member.client_url + "/status.json", 60)[1])
    report = next(one["report"] for one in document["members"] if one["id"] == document["member"])
    return report["role"], report["votes"], report["installing"]


def snapshot_slot(member):
    _, page = cluster.http_get(member.client_url + "/metrics", 30)
    return next(float(line.split()[1]) for line in page.splitlines() if line.startswith("synod_snapshot_slot "))


def fall_behind(made, leader, late):
    """Fills the log until the paused member can only catch up by snapshot. The history stays for its watch."""
    others = [member for member in made.members if member is not late]
    late.send(signal.SIGSTOP)
    # A transaction whose comparison (version > 0) fails leaves the store as it is.
    filler = api.TxnRequest(compare=[{"key": b"none", "result": 1, "version": 0}],
                            success=[{"request_put": {"key": b"none", "value": bytes(MIB)}}])
    marks = [b"%d" % number for number in range(80)]  # more than the link and the log keep for a peer
    for mark in marks:
        leader.api.Txn(filler, timeout=60)
        leader.api.Put(api.PutRequest(key=b"mark", value=mark), timeout=60)
    slot = leader.status(30).raftAppliedIndex

    def trimmed():
        leader.api.Txn(filler, timeout=60)
        return all(snapshot_slot(member) > slot for member in others)
    cluster.wait_until("the others have trimmed their logs", trimmed, 600)
    return marks


def damage_download(member):
    """Flips a bit of the partial file, after the member has checked that block."""
    for path in glob.glob(member.data + "/**/*.part", recursive=True):
        if os.path.getsize(path) > MIB // 4:
            with open(path, "r+b", buffering=0) as file:
                os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, 4096)[0] ^ 1]), 4096)
            return True
    return False


def failed_load(run, check, size):
    made = run.cluster(3, extra=["--quota-backend-bytes", str(2 * size)], name="damaged").start()
    leader = made.leader()
    late = next(member for member in made.members if member is not leader)
    check.equal("no put fails in the second cluster", fill(leader, size // VALUE), 0)
    made.settle(120)
    fall_behind(made, leader, late)
    goal = revision_of(leader)
    late.send(signal.SIGCONT)
    cluster.wait_until("the received file is damaged", lambda: damage_download(late), 300, 0.001)
    cluster.wait_until("the member has caught up", lambda: revision_of(late) >= goal and late.healthy(), 300)
    check("a failed load restarts the member", "restarting from this member's own data" in late.log_tail(1000))
    hashes = {member.api.HashKV(api.HashKVRequest(revision=goal), timeout=120).hash for member in made.members}
    check.equal("all members have the same data after that", len(hashes), 1)


def lagging(run, check, size):
    quota = size * 9 // 8
    made = run.cluster(3, extra=["--quota-backend-bytes", str(quota)]).start()
    leader = made.leader()
    late = next(member for member in made.members if member is not leader)
    fronts = Fronts(late)
    idle = cluster.resident_bytes(late.process.pid)
    keys = size // VALUE
    check.equal("no put fails", fill(leader, keys), 0)
    made.settle(120)
    watcher = Watcher(late)
    marks = fall_behind(made, leader, late)
    goal = revision_of(leader)
    with open(f"/proc/{late.process.pid}/clear_refs", "w", encoding="ascii") as file:
        file.write("5")  # resets VmHWM
    began = time.monotonic()
    late.send(signal.SIGCONT)
    reader = Reader(late, keys)
    live = Prober(lambda: cluster.http_get(late.client_url + "/livez", 60))
    ready = Prober(lambda: cluster.http_get(late.client_url + "/readyz?exclude=linearizable_read&exclude=peer_links", 60))
    probers = {name: Prober(probe) for name, probe in fronts.probes().items()}
    roles = Prober(lambda: own_role(late))
    cluster.wait_until("the snapshot is installed", lambda: "installed a snapshot" in late.log_tail(1000), 300)
    cluster.wait_until("the member has caught up", lambda: revision_of(late) >= goal and late.healthy(), 300)
    took = time.monotonic() - began
    for thread in (reader, live, ready, roles, *probers.values()):
        thread.done.set()
        thread.join()
    peak = figure(late, "status", "VmHWM") * 1024
    cluster.say(f"  quota {quota // MIB} MiB, peak {peak // MIB} MiB resident ({idle // MIB} idle), caught up in {took:.1f} s, "
                f"{reader.refused} reads refused")
    if not sanitized(late):
        check("memory is bounded", peak - idle < 1.3 * quota + 16 * MIB, f"{peak // MIB} MiB")
    check("the old state was freed first", "freeing the old state" in late.log_tail(1000))
    check.equal("reads are refused or right", reader.wrong[:3], [])
    check.equal("/livez succeeds", {code for code, _ in live.answers}, {200})
    check("/readyz gives the reason", all(code == 200 or REASON in text for code, text in ready.answers), str(ready.answers))
    check("its status is always there, and it has no vote while it installs",
          roles.answers and roles.answers <= {("follower", 1, 0), ("installing", 0, 1)}, str(roles.answers))
    for name, prober in probers.items():
        check(f"{name} is refused or right", prober.answers and prober.answers <= {"right", "refused"}, str(prober.answers))
    leader.api.Put(api.PutRequest(key=b"mark", value=b"last"), timeout=60)
    cluster.wait_until("the watch has the last event", lambda: len(watcher.values) > len(marks))
    check.equal("the watch has no gap", watcher.values, [*marks, b"last"])
    watcher.stream.cancel()
    hashes = {member.api.HashKV(api.HashKVRequest(revision=goal), timeout=120).hash for member in made.members}
    check.equal("all members have the same data", len(hashes), 1)
    made.stop()
    failed_load(run, check, size // 2)


def wiped(run, check, size):
    extra = ["--quota-backend-bytes", str(size * 2), "--snapshot-count", "1000"]
    made = run.cluster(1, extra=extra, spare=1).start()
    leader, new = made.machines
    keys = size // VALUE
    check.equal("no put fails", fill(leader, keys), 0)
    compact(leader)
    time.sleep(run.arguments.rest)
    goal = revision_of(leader)
    made.add(new, learner=True)
    before, began = cluster.cpu_seconds(leader.process.pid), time.monotonic()
    new.start()
    cluster.wait_until("the member has caught up", lambda: revision_of(new) >= goal, 600)
    cluster.say(f"  {size // MIB} MiB in {time.monotonic() - began:.2f} s; processor time: source "
                f"{cluster.cpu_seconds(leader.process.pid) - before:.2f} s, new member {cluster.cpu_seconds(new.process.pid):.2f} s")


def test(run):
    check = cluster.Checks()
    (wiped if run.arguments.wiped else lagging)(run, check, run.arguments.megabytes * MIB)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--megabytes", type=int, default=96, help="of random values")
    parser.add_argument("--wiped", action="store_true", help="measure the catch-up of a new member")
    parser.add_argument("--bench", help="the synod program that writes the values, if the server is another")
    parser.add_argument("--rest", type=float, default=0, help="seconds between the last put and that measurement")
    cluster.main(test, parser.parse_args())
