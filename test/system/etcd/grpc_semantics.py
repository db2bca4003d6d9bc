#!/usr/bin/python3
"""The gRPC surface below etcdctl: synod answers as etcd does, message for message.

Each scene is a function that plays against one system and records what it got: replies as text with
ids and terms hidden, errors as code and message. It runs against a real three-member etcd and
against synod, and the records are compared. Some scenes are `demanded`: they check a written
contract of newer etcd versions than Debian's, on synod only.

At the end python3-etcd3, a client library of others, is used the way its users do.
"""
import difflib
import functools
import os
import queue
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import production
from etcd_api import CompactionRequest, PutRequest, RangeRequest, TxnRequest
from etcd_scenes import SCENES, Side, Watch, etcd3_client, get_op, play, put_op

# --- scenes: demanded of synod --------------------------------------------------------------------


def demanded(check, side):
    """Where Debian's etcd 3.4 cannot be the measure: it crashes, or has a bug fixed since."""
    side.put(b"y/a", b"1")
    side.delete(b"y/a")
    base = side.revision()
    side.call("compact", "Compact", CompactionRequest(revision=base, physical=True))
    watch = Watch(side)
    watch.create(b"y/a", start_revision=base)
    watch.next()
    reply = watch.next()
    check("a watch from exactly the compaction still sees a delete at it",
          reply != "silence" and len(reply.events) == 1 and reply.events[0].type == 1, str(reply))
    watch.requests.put(None)
    side.put(b"y/a", b"2")
    reply = watch.next()
    check("a watch goes on after the client closes its sending side",
          reply not in (None, "silence") and [event.kv.value for event in reply.events] == [b"2"], str(reply))
    # etcd's own answer to the expired deadline (UNKNOWN) sometimes overtakes the client's clock.
    nothing = queue.SimpleQueue()
    try:
        next(side.api.Watch(iter(nothing.get, None), timeout=0.3))
        check("a deadline ends a call that waits", False, "it answered")
    except grpc.RpcError as error:
        check.equal("a deadline ends a call that waits", error.code().name, "DEADLINE_EXCEEDED")
    nothing.put(None)
    failing_reads(check, side)
    for name, options in (("order", {"sort_order": 9}), ("target", {"sort_target": 9})):
        for where, request in (("", RangeRequest(key=b"y/a", **options)),
                               (" in a txn", TxnRequest(success=[get_op(b"y/a", **options)]))):
            try:
                (side.api.Txn if where else side.api.Range)(request, timeout=20)
                check(f"unknown sort {name}{where} is refused", False, "it answered")
            except grpc.RpcError as error:
                check.equal(f"unknown sort {name}{where} is refused",
                            (error.code().name, error.details()),
                            ("INVALID_ARGUMENT", "etcdserver: invalid sort option"))
    version = side.api.Status(api.StatusRequest(), timeout=20).version
    check.equal("the version is that of the API", version, "3.6.0")
    leader = side.made.leader()
    follower = next(m for m in side.made.members if m is not leader)
    target = follower.status(20).header.member_id
    reply = None
    for _ in range(10):  # a busy machine's disk may keep the successor from being elected in time
        try:
            side.made.make_leader(leader)
            reply = leader.api.MoveLeader(api.MoveLeaderRequest(targetID=target), timeout=20)
            break
        except grpc.RpcError as error:
            problem = error
    check("leadership moves when asked, without a header", reply is not None
          and not reply.HasField("header"), reply or problem)
    cluster.wait_until("the target leads", lambda: side.made.leader_now() is follower)


def failing_reads(check, side):
    """etcd 3.4 applies a part of such transactions, and its members differ from then on."""
    base = side.revision()
    for name, revision in (("compacted", 1), ("future", base + 5)):
        for order in (1, -1):
            ops = [put_op(b"y/lost"), get_op(b"y/a", revision=revision)][::order]
            try:
                side.api.Txn(TxnRequest(success=ops), timeout=20)
                check(f"a txn with a {name} read fails", False, "it succeeded")
            except grpc.RpcError as error:
                check(f"a txn with a {name} read fails", error.code().name == "OUT_OF_RANGE"
                      and name in error.details(), f"{error.code().name} {error.details()}")
    check.equal("and nothing of it was done", side.revision(), base)


# --- python3-etcd3, as its users use it -----------------------------------------------------------


def python_etcd3(check, made):
    member = made.members[2]
    client = etcd3_client(made, member.client_port, 20)
    client.put("py/a", "1")
    check.equal("get", client.get("py/a")[0], b"1")
    check.equal("get of nothing", client.get("py/none"), (None, None))
    client.put("py/b", "2")
    pairs = [(m.key, v) for v, m in client.get_prefix("py/", sort_order="descend")]
    check.equal("get_prefix", pairs, [(b"py/b", b"2"), (b"py/a", b"1")])
    check.equal("replace", (client.replace("py/a", "1", "9"), client.replace("py/a", "1", "8")),
                (True, False))
    check.equal("put_if_not_exists", (client.put_if_not_exists("py/n", "1"),
                                      client.put_if_not_exists("py/n", "1")), (True, False))
    done, replies = client.transaction(
        compare=[client.transactions.value("py/a") == "9", client.transactions.version("py/b") > 0],
        success=[client.transactions.put("py/c", "3"), client.transactions.get("py/c")],
        failure=[client.transactions.delete("py/a")])
    check("transaction", done and replies[1][0][0] == b"3", str(replies))
    lease = client.lease(60)
    client.put("py/leased", "x", lease=lease)
    check("lease", 0 < lease.remaining_ttl <= 60 and lease.keys == [b"py/leased"])
    check.equal("lease refresh", [r.TTL for r in lease.refresh()], [60])
    lease.revoke()
    check.equal("revoked", client.get("py/leased")[0], None)
    with client.lock("py-lock", ttl=10) as lock:
        check("lock", lock.is_acquired())
    # Not asked: a second client that waits. Debian's python3-tenacity breaks that in the library.
    check("lock is released", not lock.is_acquired())
    events, cancel = client.watch_prefix("py/w/")
    time.sleep(0.3)
    client.put("py/w/1", "one")
    client.delete("py/w/1")
    seen = [next(events) for _ in range(2)]
    cancel()
    check.equal("watch", [type(e).__name__ for e in seen], ["PutEvent", "DeleteEvent"])
    check.equal("delete_prefix", client.delete_prefix("py/").deleted, 4)
    check.equal("members", sorted(m.name for m in client.members), ["m1", "m2", "m3"])
    check("status", client.status().leader is not None)
    client = etcd3_client(made, member.client_port, 20, production.ROOT)
    # The library omits the token from this one call.
    client.maintenancestub.Hash = functools.partial(client.maintenancestub.Hash, metadata=client.metadata)
    check.equal("alarms", list(client.list_alarms()), [])
    check("hash", isinstance(client.hash(), int))
    with open("/dev/null", "wb") as sink:
        client.snapshot(sink)


def test(run):
    check = cluster.Checks()
    other = cluster.Run(cluster.parser("").parse_args(["--system", "etcd"]))
    other.folder, other.ports, other.processes = run.folder, run.ports, run.processes
    made = [other.cluster(name="etcd"), run.cluster(name="other")]
    for one in made:
        for member in one.members:
            member.start()
    for one in made:
        one.wait_ready()
    sides = [Side(made[0], "etcd"), Side(made[1], f"{run.system} (this one)")]
    for scene in SCENES:
        if run.arguments.only and run.arguments.only not in scene.__name__:
            continue
        threads = [threading.Thread(target=play, args=(s, scene)) for s in sides]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        found = list(difflib.unified_diff(sides[0].lines, sides[1].lines, sides[0].label,
                                          sides[1].label, n=0, lineterm=""))
        check(f"{scene.__name__}: {len(sides[0].lines)} answers",
              not found and not any("broke off" in x for x in sides[0].lines),
              "\n          ".join(line[:400] for line in found or sides[0].lines[-1:]))
        revisions = [side.revision() for side in sides]
        while revisions[0] != revisions[1]:  # so that the scenes behind it are not all different
            low = sides[revisions.index(min(revisions))]
            low.api.Put(PutRequest(key=b"align"), timeout=20)
            revisions = [side.revision() for side in sides]
    if run.system == "synod":
        demanded(check, sides[1])
    python_etcd3(check, made[1])
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", help="only scenes with this in their name")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
