#!/usr/bin/python3
"""Where doc/etcd.md says that Synod does as etcd 3.6 does, and Debian's 3.4 cannot be asked.

Every scene demands what a real 3.6 answers. With --current one is built and has to pass them too, so
the demands are etcd's and not ours.
"""
import queue
import random
import sys
import zlib

import grpc

import cluster
import etcd_api as api
import foreign

MIB = 1 << 20
TOO_LARGE = "etcdserver: request is too large"


def ask(member, method, **fields):
    """The reply, or the text of the error."""
    request = getattr(api, {"Compact": "Compaction"}.get(method, method) + "Request")(**fields)
    try:
        return getattr(member.api, method)(request, timeout=60, wait_for_ready=True)
    except grpc.RpcError as error:
        return error.details()


def put_op(key, value=b""):
    return api.RequestOp(request_put=api.PutRequest(key=key, value=value))


def hashes(begin, check):
    member, draw, seen = begin().members[0], random.Random(1), []

    def hash_at(revision):
        reply = ask(member, "HashKV", revision=revision)
        seen.append(reply if isinstance(reply, str) else (reply.hash, reply.compact_revision, reply.hash_revision))
        return seen[-1]
    ask(member, "LeaseGrant", ID=-7, TTL=1000)
    ask(member, "Put", key=b"stays")
    before = {}
    for _ in range(4):
        for _ in range(30):
            key, kind = b"k%d" % (draw.random() * 6), draw.random()
            if kind < 0.3:
                reply = ask(member, "DeleteRange", key=key, range_end=b"l" if kind < 0.1 else b"")
            elif kind < 0.5:
                reply = ask(member, "Txn", success=[put_op(key + b"x"), put_op(key, b"v")])
            else:
                reply = ask(member, "Put", key=key, value=b"v" * int(kind * 200), lease=-7 * (kind > 0.8))
            hash_at(0)
        revision = reply.header.revision - 3
        before[revision] = hash_at(revision)
        ask(member, "Compact", revision=revision, physical=True)
        for near in (-1, 1, 2, 9):
            hash_at(revision + near)
    check.equal("a revision keeps its hash when it is compacted", {at: hash_at(at) for at in before}, before)
    ask(member, "DeleteRange", key=b"\0", range_end=b"\0")
    hash_at(0)
    check.equal(f"{len(seen)} hashes are etcd's numbers", zlib.crc32(repr(seen).encode()), 3047855013)


def leases(begin, check):
    member = begin().members[0]
    for lease, ttl in ((1, 3000), (2, 1000), (3, 1000), (4, 2000)):
        ask(member, "LeaseGrant", ID=lease, TTL=ttl)
    next(member.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=2)]), timeout=60))
    check.equal("leases are listed as they end", [one.ID for one in ask(member, "LeaseLeases").leases], [3, 2, 4, 1])


def watch(member, count, **fields):
    """The responses with the first so many events."""
    requests, found = queue.Queue(), []
    requests.put(api.WatchRequest(create_request=api.WatchCreateRequest(**fields)))
    call = member.api.Watch(iter(requests.get, None), timeout=60)
    assert next(call).created
    while sum(map(len, found)) < count:
        found.append(next(call).events)
    call.cancel()
    requests.put(None)
    return found


def catching_up(begin, check):
    member = begin().members[0]
    for i in range(50):
        ask(member, "Txn", success=[put_op(b"rare"), *(put_op(b"x%d" % j) for j in range(127))])
        for one in [member.api.Put.future(api.PutRequest(key=b"k%d" % i, value=b"v" * 900), timeout=60) for _ in range(21)]:
            one.result()
    check.equal("a watch catches up by a thousand revisions",
                [len(events) for events in watch(member, 1050, key=b"k", range_end=b"l", start_revision=1)], [1000, 50])
    check.equal("also where its events are far apart", len(watch(member, 50, key=b"r", range_end=b"s", start_revision=1)), 1)


def nesting(begin, check):
    member = begin().members[0]
    call = member.api.channel.unary_unary("/etcdserverpb.KV/Txn")  # bytes: Python's parser gives up at 100 levels

    def field(number, content):
        return bytes([number << 3 | 2, len(content) & 127 | 128, len(content) >> 7]) + content

    def nested(depth):
        txn = api.TxnRequest(success=[put_op(b"deep", b"%d" % depth)]).SerializeToString()
        for _ in range(depth - 1):
            txn = field(2, field(4, txn))
        try:
            call(txn, timeout=60)
        except grpc.RpcError as error:
            return error.details()
        return int(ask(member, "Range", key=b"deep").kvs[0].value)
    check.equal("transactions nest as deep as they may have operations", [nested(depth) for depth in (9, 128, 129)],
                [9, 128, "etcdserver: too many operations in txn request"])


def small_requests(begin, check):
    member = begin("--max-request-bytes=256").members[0]
    check.equal("200 bytes of 256", ask(member, "Put", key=b"k", value=b"v" * 200).header.revision, 2)
    check.equal("256 and a key", ask(member, "Put", key=b"k", value=b"v" * 256), TOO_LARGE)


def large_requests(begin, check):
    """Larger than a segment of the log, and than what may wait for a link."""
    size = cluster.by_level(17, 17, 32) * MIB
    made = begin(f"--max-request-bytes={size}", size=3)
    leader = made.leader()
    through, away = (member for member in made.members if member is not leader)
    value = random.Random(1).randbytes(size - 100)
    away.kill()
    cluster.wait_until("the write is taken", lambda: not isinstance(ask(through, "Put", key=b"k", value=value), str))
    check.equal("more is refused", ask(through, "Put", key=b"k", value=bytes(size)), TOO_LARGE)
    leader.kill()
    for member, how in ((away, "was away"), (leader, "starts again")):
        member.start()
        cluster.wait_until(f"{member.name} is back", member.healthy)
        member.status(60, patient=True)
        check(f"{size // MIB} MiB reach a watch at a member that {how}",
              watch(member, 1, key=b"k", start_revision=1)[0][0].kv.value == value)
    reply = ask(through, "Txn", success=[api.RequestOp(request_range=api.RangeRequest(key=b"k", serializable=True))])
    check("and a transaction", reply.responses[0].response_range.kvs[0].value == value)


SCENES = [hashes, leases, catching_up, nesting, small_requests, large_requests]


def test(run):
    check = cluster.Checks()
    for server in [None, *([foreign.etcd_3_6()] if run.arguments.current else [])]:
        for scene in SCENES:
            if run.arguments.only not in (None, scene.__name__):
                continue
            name = f"{scene.__name__}-{'etcd' if server else run.system}"

            def begin(*flags, size=1, start=True, name=name, server=server):
                made = run.cluster(size, flags, name, server=server)
                return made.start() if start else made
            cluster.say(name)
            scene(begin, check)
            run.clusters[-1].stop()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--current", action="store_true", help=f"also against etcd {foreign.ETCD_3_6}")
    parser.add_argument("--only", choices=[scene.__name__ for scene in SCENES])
    cluster.main(test, parser.parse_args(sys.argv[1:]))
