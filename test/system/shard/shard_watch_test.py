#!/usr/bin/python3
"""A watch whose last event is compacted survives `synod shard split`, because it is told how far it has come.

Parts: etcdctl's watch, lock and election behind a proxy, and libsynod with and without one; the notifications of many watches
on one stream, with and without connection threads; a watch that is behind, at a member that applies the move late.
"""
import os
import pathlib
import queue
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import shards
from shards import PREFIX, etcdctl, proxy_for, put

MANY = 8000  # their notifications fill the windows of the client and the proxy


def compact(one):
    """Returns the current revision, which has no event under the prefix."""
    one.Compact(api.CompactionRequest(revision=[put(one, b"other") for _ in range(5)][-1]), timeout=60)
    return [put(one, b"other") for _ in range(5)][-1]


def clients(run, check):
    source, target = shards.start(run), shards.start(run)
    front, old = proxy_for(run, source), source.members[0].api
    watchers = {"etcdctl watch": etcdctl(run, front, "watch", "watch", "app/quiet")}
    for name, endpoint in ("directly", old.endpoint), ("through a proxy", front.endpoint):
        path = pathlib.Path(run.folder, f"{name}.out")
        with open(path, "wb") as out:
            watchers[f"synod watch {name}"] = run.spawn([run.binary, "watch", "app/quiet", "--endpoints", endpoint],
                                                        env=run.environment(), stdout=out, stderr=subprocess.STDOUT), path
    cluster.wait_until("the watches", lambda: put(old, b"app/quiet", b"before") and all(
        "before" in path.read_text() for _, path in watchers.values()))
    holders = [etcdctl(run, front, "holder", "lock", "app/lock"), etcdctl(run, front, "leader", "elect", "app/vote", "first")]
    cluster.wait_until("the holders", lambda: all(path.read_text() for _, path in holders))
    waiters = {"etcdctl lock": (*etcdctl(run, front, "waiter", "lock", "app/lock"), "app/lock/"),
               "etcdctl elect": (*etcdctl(run, front, "candidate", "elect", "app/vote", "second"), "second"),
               "etcdctl elect --listen": (*etcdctl(run, front, "observer", "elect", "--listen", "app/vote"), "second")}
    cluster.wait_until("the waiters", lambda: shards.count(old, b"app/lock/") == shards.count(old, b"app/vote/") == 2
                       and "first" in waiters["etcdctl elect --listen"][1].read_text())
    compact(old)
    shards.split(run, PREFIX, source, target).finish()
    put(front.api, b"app/quiet", b"after")
    for name, (process, path) in watchers.items():
        cluster.wait_until(name, lambda one=process, out=path: "after" in out.read_text() or one.poll() is not None)
        check(f"{name} reports the next change", "after" in path.read_text(), path.read_text()[-300:])
    for process, _ in holders:
        process.send_signal(signal.SIGINT)
    for name, (process, path, wanted) in waiters.items():
        cluster.wait_until(name, lambda one=process, out=path, text=wanted: text in out.read_text() or one.poll() is not None)
        check(f"a waiting {name} gets its turn", wanted in path.read_text(), path.read_text()[-300:])


class Stream:
    """Watches with the IDs 1, 2, ... on one stream, which is read only on request."""

    def __init__(self, endpoint, creations):
        self.api, self.requests, self.running = api.Api(endpoint, [("grpc.http2.bdp_probe", 0)]), queue.SimpleQueue(), True
        self.call, self.count = self.api.Watch(iter(self.requests.get, None), timeout=240), len(creations)
        for number, creation in enumerate(creations, 1):
            self.requests.put(api.WatchRequest(create_request={"watch_id": number, **creation}))
        for _ in creations:
            next(self.call)

    def ask_for_progress(self):
        while self.running:
            self.requests.put(api.WatchRequest(progress_request={}))
            time.sleep(0.005)

    def rest(self):
        """Reads to the end. Returns the revisions of each watch's events, and of its notifications."""
        events, notified, cancelled = {}, {}, 0
        try:
            for reply in self.call:
                if (cancelled := cancelled + reply.canceled) == self.count:
                    break
                if reply.events:
                    events.setdefault(reply.watch_id, []).extend(event.kv.mod_revision for event in reply.events)
                elif not reply.canceled:
                    notified.setdefault(reply.watch_id, []).append(reply.header.revision)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        self.running = False
        self.requests.put(None)
        return events, notified


def many(run, check):
    for threads in 0, 2:
        source, target = shards.start(run, extra=[f"--front-threads={threads}"]), shards.start(run)
        front, old = proxy_for(run, source), source.members[0].api
        quiet = [{"key": b"app/%d" % number} for number in range(MANY)]
        streams = {"while the client asks for progress": Stream(front.endpoint, quiet),
                   "through a proxy": Stream(front.endpoint, quiet[:MANY // 2]),
                   "directly": Stream(old.endpoint, [{**one, "progress_notify": True} for one in quiet[:MANY // 2]])}
        edges = Stream(front.endpoint, [{"key": b"app/last"}, {"key": b"app/future", "start_revision": 1000}, {"key": b"compact_rev_key"}])
        compact(old)
        last = put(old, b"app/last")
        threading.Thread(target=streams["while the client asks for progress"].ask_for_progress, daemon=True).start()
        shards.split(run, PREFIX, source, target).finish()
        put(old, b"compact_rev_key")
        for name, stream in streams.items():
            notified = stream.rest()[1]
            told = sum(notified.get(number) == [last] for number in range(1, stream.count + 1))
            check.equal(f"{threads} threads, {name}: each watch is told the last revision, once", told, stream.count)
            check.equal("and no later one", [one for one in notified.get(-1, []) if one > last], [])
        check.equal("neither the revision of an event is notified, nor one before the watch's start",
                    edges.rest(), ({1: [last]}, {3: [last]}))


def behind(run, check):
    """The member applies the last events, the move, the drop and later writes at once."""
    source, target = shards.start(run, 3), shards.start(run)
    leader = source.leader()
    late = next(member for member in source.members if member is not leader)
    put(leader.api, b"app/quiet")
    source.settle()
    stream = Stream(late.endpoint, [{"key": key, "progress_notify": True} for key in (b"app/quiet", b"app/busy", b"app/none")])
    late.process.send_signal(signal.SIGSTOP)
    compact(leader.api)
    busy = put(leader.api, b"app/busy")
    put(leader.api, b"other")
    moved = shards.split(run, PREFIX, leader.endpoint, target).finish()["revision"]
    check.equal("the drop", shards.synod(run, "shard", "drop", "app/", "--endpoints", leader.endpoint)[0], 0)
    put(leader.api, b"other")
    late.process.send_signal(signal.SIGCONT)
    events, notified = stream.rest()
    check.equal("a quiet watch is told the revision of the move, not the source's later ones",
                (notified.get(1), notified.get(3)), ([moved], [moved]))
    check("progress never passes an event that was not sent",
          (events, notified.get(2)) in (({}, [busy - 1]), ({2: [busy]}, [moved])), (events, notified, busy))


PARTS = {"clients": clients, "many": many, "behind": behind}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args(sys.argv[1:]))
