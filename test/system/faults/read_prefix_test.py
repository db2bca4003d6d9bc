#!/usr/bin/python3
"""--local-read-prefix in three regions. Covered reads are local beside writes to other keys, and stay linearizable through a lost
leader and a lost holder. A watch from the revision of a covered read misses nothing."""
import bisect
import itertools
import json
import os
import statistics
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import verdict
from clients import Client, Prober, Watcher, as_event
from history import as_found
from region_links import THREE, cut, synod

PREFIXES = {"m1": "h/0", "m2": "h/1", "m3": "h/0"}
COVERED, OTHER = b"h/0-timed", b"h/other"


def begin(run, name):
    made = run.cluster(proxied=True, name=name).place(THREE)
    for member in made.members:
        restart(member)
    made.wait_ready(90)
    made.make_leader(made.members[0])
    return made


def restart(member):
    member.start("--local-read-prefix", PREFIXES[member.name], "--local-read-prefix=spare/")


def median_ms(call, request):
    times = []
    for _ in range(7):
        began = time.monotonic()
        call(request, timeout=30)
        times.append((time.monotonic() - began) * 1000)
    return statistics.median(times)


def metric(member, name):
    text = cluster.http_get(member.client_url + "/metrics", 30)[1]
    return next(float(line.split()[1]) for line in text.splitlines() if line.startswith(name + " "))


def latencies(run, check):
    made = begin(run, "latencies")
    m1, _, m3 = made.members
    get, put = api.RangeRequest(key=COVERED), api.PutRequest(key=OTHER)
    cluster.wait_until("the leader's covered reads are local", lambda: median_ms(m1.api.Range, get) < 35)
    cluster.wait_until("the farthest member's covered reads are local", lambda: median_ms(m3.api.Range, get) < 70)
    check("other reads ask the leader", median_ms(m3.api.Range, api.RangeRequest(key=OTHER)) >= 140)
    check("other reads at the leader ask a quorum", median_ms(m1.api.Range, api.RangeRequest(key=OTHER)) >= 70)
    check("a covered write waits for the holder", median_ms(m1.api.Put, api.PutRequest(key=COVERED)) >= 140)
    cluster.wait_until("other writes wait for no holder", lambda: m3.api.Range(get, timeout=30) and median_ms(m1.api.Put, put) < 130)

    def lags(request):
        return m1.api.Put(put, timeout=30).header.revision > m3.api.Range(request, timeout=30).header.revision
    cluster.wait_until("a covered read has a revision below that of a completed write", lambda: lags(get))
    check("counting one key gives the current revision", not any(lags(api.RangeRequest(key=COVERED, count_only=True)) for _ in range(5)))
    txn = api.TxnRequest(success=[api.RequestOp(request_range=get)])
    cluster.wait_until("a covered transaction is local", lambda: median_ms(m3.api.Txn, txn) < 70)
    check("the metric counts local reads", 0 < metric(m3, "synod_reads_local_total") < metric(m3, "synod_reads_total"))

    def shares():
        m3.api.Range(get, timeout=30)
        members = json.loads(synod(made, "status", "--json").stdout)["members"]
        return any(member["name"] == "m3" and member["report"]["local_reads_percent"] > 0 for member in members)
    cluster.wait_until("the status has the share", shares)
    shown = synod(made, "status").stdout
    check("it names the prefixes' number, and advises no other read mode", "(2 prefixes)" in shown and "faster" not in shown, shown)
    refused = synod(made, "member", "acks", "direct")
    check("direct acknowledgements are refused", refused.returncode != 0 and "--local-read-prefix" in refused.stderr, refused)
    made.stop()


class Mirror(threading.Thread):
    """Reads the covered keys, watches them from the next revision for a second, and starts again."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.member, self.running, self.runs = member, True, []

    def run(self):
        keys = {"key": b"h/0", "range_end": b"h/1"}
        while self.running:
            try:
                read = self.member.api.Range(api.RangeRequest(**keys), timeout=3)
                self.runs.append((read, []))
                watch = api.WatchCreateRequest(start_revision=read.header.revision + 1, **keys)
                for reply in self.member.api.Watch(iter([api.WatchRequest(create_request=watch)]), timeout=1):
                    self.runs[-1][1].extend(map(as_event, reply.events))
            except grpc.RpcError:
                time.sleep(0.05)

    def misses(self, history):
        """The runs in which the read and the events after it are not the history without a gap."""
        history = [event for event in history if event[1].startswith("h/0")]
        wrong = []
        for read, events in self.runs:
            before = [event for event in history if event[0] <= read.header.revision]
            state = {key: found for key, found in {event[1]: event[2] for event in before}.items() if found is not None}
            if state != {kv.key.decode(): as_found(kv) for kv in read.kvs} or events != history[len(before):][:len(events)]:
                wrong.append(read.header.revision)
        return wrong


def raise_revisions(operations):
    """A covered read must also hold at the revision that earlier calls had seen, so the checkers get that one. Returns how many rose."""
    done = sorted((one for one in operations if one.outcome == "ok"), key=lambda one: one.returned)
    returns, seen = [one.returned for one in done], [0, *itertools.accumulate((one.revision for one in done), max)]
    raised = 0
    for one in done:
        key = "" if one.compares is not None else one.do[0].get("get") or one.do[0].get("range", "")
        least = seen[bisect.bisect_left(returns, one.call)]
        if key.startswith(PREFIXES[one.through]) and not one.serializable and one.revision < least:
            one.revision, raised = least, raised + 1
    return raised


def faults(run, check):
    made = begin(run, "faults")
    m1, m2, m3 = made.members
    endpoints = [(member.name, member.endpoint) for member in made.members]
    prober, watcher, mirror = Prober(made, "prefix"), Watcher(endpoints, "prefix"), Mirror(m3)
    clients = [Client(endpoints, number, "prefix", timeout=3) for number in range(1, 7)]
    for thread in (watcher, mirror, *clients):
        thread.start()
    verdict.wait_acknowledged(clients, 60)
    cut(made, prober, [("m1", "m3"), ("m2", "m3")], [m1, m2])
    cut(made, prober, [("m1", "m2"), ("m1", "m3")], [m2, m3])
    for member in (m3, m1):
        made.make_leader(m1)
        member.kill()
        prober.must_write([m2])
        restart(member)
        made.wait_healthy()
        verdict.wait_acknowledged(clients, verdict.acknowledged(clients) + 30)
    verdict.stop([mirror, *clients])
    raised = raise_revisions([one for client in (prober, *clients) for one in client.operations])
    cluster.say(f"  {raised} covered reads had a lower revision than an earlier call")
    check("the history is linearizable", verdict.conclude(run, made, [prober, *clients], watcher) > 0)
    check("watches from covered reads have received events", any(events for _, events in mirror.runs))
    check.equal("and have missed none", mirror.misses(watcher.events), [])
    made.stop()


def refusals(run, check):
    many = ",".join(f"p{number}/" for number in range(17))
    for prefixes, reason in (("/registry/pods/", "Kubernetes"), ("/reg", "Kubernetes"), ("a/,/", "Kubernetes"), (many, "at most 16"),
                             ("p" * 129, "128 bytes")):
        done = subprocess.run([run.binary, "serve", "--data-dir=/dev/null/none", "--local-read-prefix", prefixes], env=run.environment(),
                              capture_output=True, text=True, timeout=60, check=False)
        check(f"{prefixes[:20]} is refused", done.returncode != 0 and reason in done.stderr, done)


def test(run):
    check = cluster.Checks()
    cluster.side_by_side([lambda part=part: part(run, check) for part in (latencies, faults, refusals)], 300)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
