#!/usr/bin/python3
"""Deleting many keys in one request, and compacting them, costs neither the leadership nor a client's lease.

The keys are deleted by DeleteRange, by a transaction, and by revoking their lease. A follower receives the request.
Meanwhile each member keeps a lease of 3 s alive. Add --set=election-timeout=1000 for a fixed election timeout.
"""
import concurrent.futures
import contextlib
import os
import signal
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc

PUTS = 1000  # in one transaction
TTL = 3
EVERYTHING = {"key": b"k/", "range_end": b"k0"}
WAYS = {
    "range": lambda one, _: one.DeleteRange(api.DeleteRangeRequest(**EVERYTHING), timeout=120),
    "txn": lambda one, _: one.Txn(api.TxnRequest(success=[api.RequestOp(request_delete_range=EVERYTHING)]), timeout=120),
    "lease": lambda one, lease: one.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=120),
}


def load(member, keys, value, lease):
    """Serializes one transaction, and patches the keys' prefix for each request."""
    count = max(1, min(PUTS, 1000000 // (len(value) + 40)))
    puts = [api.RequestOp(request_put={"key": b"k/#######/%04d" % i, "value": value, "lease": lease}) for i in range(count)]
    template = api.TxnRequest(success=puts).SerializeToString()
    with grpc.insecure_channel(member.endpoint) as channel:
        txn = channel.unary_unary("/etcdserverpb.KV/Txn")

        def written(number):
            try:
                return txn(template.replace(b"#######", b"%07d" % number), timeout=30)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                return None
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda number: cluster.wait_until("a transaction", lambda: written(number)), range(-(-keys // count))))


@contextlib.contextmanager
def slowed(members, factor, seconds):
    """Lets the members run for only one part in `factor` of every 80 ms, for at most `seconds`."""
    done, end = threading.Event(), time.monotonic() + seconds

    def throttle():
        while factor > 1 and time.monotonic() < end and not done.wait(0.08 / factor):
            for member in members:
                member.send(signal.SIGSTOP)
            time.sleep(0.08 - 0.08 / factor)
            for member in members:
                member.send(signal.SIGCONT)
    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


class KeptLease(threading.Thread):
    def __init__(self, member):
        super().__init__(daemon=True)
        self.api, self.done = member.api, threading.Event()
        self.id = self.api.LeaseGrant(api.LeaseGrantRequest(TTL=TTL), timeout=30).ID
        self.start()

    def run(self):
        while not self.done.wait(TTL / 10):
            try:
                next(self.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=self.id)]), timeout=60), None)
            except grpc.RpcError:
                pass  # renewed in the next round, or found expired at the end

    def stop(self):
        """Returns whether the lease is still alive."""
        self.done.set()
        return self.api.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=self.id), timeout=60).TTL >= 0


def leadership(made):
    statuses = [cluster.wait_until("a status", lambda member=member: member.status(30)) for member in made.members]
    return {(status.leader, status.raftTerm) for status in statuses}


def count(member):
    def counted():
        try:
            return member.api.Range(api.RangeRequest(count_only=True, **EVERYTHING), timeout=60)
        except grpc.RpcError:
            return None
    return cluster.wait_until("a count of the keys", counted, 120).count


def delete(run, check, made, way):
    leader = made.leader()
    lease = leader.api.LeaseGrant(api.LeaseGrantRequest(TTL=3600), timeout=30).ID if way == "lease" else 0
    load(leader, run.arguments.keys, b"v" * run.arguments.value_size, lease)
    loaded = min(count(member) for member in made.members)
    check(f"{way}: {loaded} keys are loaded", loaded >= run.arguments.keys)
    leader = made.leader()
    follower = next(member for member in made.members if member is not leader)
    before, kept = leadership(made), [KeptLease(member) for member in made.members]
    time.sleep(2)  # lets the adaptive timeout settle
    began = time.monotonic()
    with slowed([leader] if run.arguments.leader_only else made.members, run.arguments.slowdown, run.arguments.slowdown_seconds):
        WAYS[way](follower.api, lease)
        count(leader)  # waits until the leader has applied it too
    cluster.say(f"{way}: answered after {time.monotonic() - began:.2f} s")
    check.equal(f"{way}: the keys are gone", [count(member) for member in made.members], [0] * 3)
    check.equal(f"{way}: leader and term are unchanged", leadership(made), before)
    full = leader.status(30).dbSize
    revision = follower.api.Put(api.PutRequest(key=b"later"), timeout=60).header.revision  # so that the tombstones go too
    follower.api.Compact(api.CompactionRequest(revision=revision), timeout=60)
    cluster.wait_until("the compaction", lambda: all(member.status(30).dbSize < full / 2 for member in made.members), 300, 0.2)
    time.sleep(2)  # an election or an expiry would have happened by then
    check.equal(f"{way}: also after the compaction", leadership(made), before)
    check.equal(f"{way}: no lease has expired", [one.stop() for one in kept], [True] * 3)


def test(run):
    check = cluster.Checks()
    made = run.cluster(extra=["--max-txn-ops", str(PUTS), "--quota-backend-bytes", str(4 << 30)]).start()
    for way in run.arguments.way or WAYS:
        delete(run, check, made, way)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--acceptance", action="store_true", help="5,000,000 keys; needs 3 GB of memory")
    parser.add_argument("--keys", type=int, help="how many keys (default: 200,000)")
    parser.add_argument("--value-size", type=int, default=8, help="bytes in each value (default: 8)")
    parser.add_argument("--slowdown", type=int, default=1, metavar="N", help="make the members N times slower while they delete")
    parser.add_argument("--slowdown-seconds", type=float, default=120, metavar="S", help="end the slowdown after S seconds (default: 120)")
    parser.add_argument("--leader-only", action="store_true", help="slow down only the leader, so that the followers wait for it")
    parser.add_argument("--way", action="append", choices=list(WAYS), help="how to delete (default: each in turn)")
    arguments = parser.parse_args(sys.argv[1:])
    arguments.keys = arguments.keys or (5000000 if arguments.acceptance else 200000)
    cluster.main(test, arguments)
