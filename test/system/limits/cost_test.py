#!/usr/bin/python3
"""A command with a small result costs the same CPU time in a collection of 10 times the size, and is not refused for what it skips.

Each protocol has a function that grows its collections, and a table of commands. consul_cost_test.py has Consul's other reads.
"""
import hashlib
import itertools
import os
import struct
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_growth
import etcd_api as pb
import jute
import resp

SMALL, LARGE = 2000, 20000
HOUR = 3600 * 1000
# These examine the whole collection, so they only have to succeed, at no more than linear cost.
LINEAR = {"range with a revision filter", "range sorted by revision", "KEYS *:7", "getAllChildrenNumber of a deep tree",
          # The digest of each such log entry covers all users and roles.
          "user add, delete", "role add, delete", "role grant, revoke", "permission grant, revoke"}


def chunks(items, size=200):
    left = iter(items)
    while chunk := list(itertools.islice(left, size)):
        yield chunk


def call_all(method, requests):
    for chunk in chunks(requests):
        for future in [method.future(request, timeout=60) for request in chunk]:
            future.result()


def etcd(store):
    api = pb.Api(store.member.endpoint)
    big = {"key": b"big/", "range_end": b"big0"}

    def grow(numbers):
        call_all(api.LeaseGrant, (pb.LeaseGrantRequest(ID=n + 10, TTL=9000) for n in numbers))
        for prefix in (b"big", b"gone"):
            call_all(api.Txn, (pb.TxnRequest(success=[{"request_put": {"key": b"%s/%06d" % (prefix, n), "lease": 10}} for n in chunk])
                               for chunk in chunks(numbers, 100)))
        api.DeleteRange(pb.DeleteRangeRequest(key=b"gone/", range_end=b"gone0"))
        call_all(api.RoleAdd, (pb.AuthRoleAddRequest(name=f"r{n}") for n in numbers[::2]))
        call_all(api.UserAdd, (pb.AuthUserAddRequest.FromString(field(1, b"u%d" % n) + field(3, b"\x08\x01")) for n in numbers[::2]))

    def ranged(**fields):
        return lambda: api.Range(pb.RangeRequest(**fields))

    def watch():
        revision = api.Put(pb.PutRequest(key=b"big/w")).header.revision
        stream = api.Watch(iter([pb.WatchRequest(create_request={**big, "start_revision": revision})]))
        next(reply for reply in stream if reply.events)
        stream.cancel()
    permission = {"key": b"k"}
    return grow, {
        "get": ranged(key=b"big/000007"), "first page": ranged(**big, limit=5), "count": ranged(**big, count_only=True),
        "page of keys": ranged(key=b"big/001000", range_end=b"big0", limit=5, keys_only=True),
        "last page": ranged(**big, limit=5, sort_order=2),
        "range of deleted keys": ranged(key=b"gone/", range_end=b"gone0", limit=5),
        "range with a revision filter": ranged(**big, limit=5, min_mod_revision=1 << 40),
        "range sorted by revision": ranged(**big, limit=1, sort_order=2, sort_target=3),
        "put, delete on a large lease": lambda: (api.Put(pb.PutRequest(key=b"big/x", lease=10)),
                                                 api.DeleteRange(pb.DeleteRangeRequest(key=b"big/x"))),
        "delete of deleted keys": lambda: api.DeleteRange(pb.DeleteRangeRequest(key=b"gone/", range_end=b"gone0")),
        "txn": lambda: api.Txn(pb.TxnRequest(compare=[{"key": b"none"}], success=[{"request_range": {**big, "limit": 1}}])),
        "watch": watch,
        "lease grant, revoke": lambda: (api.LeaseGrant(pb.LeaseGrantRequest(ID=1, TTL=60)), api.LeaseRevoke(pb.LeaseRevokeRequest(ID=1))),
        "lease renewal": lambda: list(api.LeaseKeepAlive(iter([pb.LeaseKeepAliveRequest(ID=10)]))),
        "lease TTL": lambda: api.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=10)),
        "status": lambda: api.Status(pb.StatusRequest()),
        "user get": lambda: api.UserGet(pb.AuthUserGetRequest(name="u8")),
        "role get": lambda: api.RoleGet(pb.AuthRoleGetRequest(role="r8")),
        "user add, delete": lambda: (api.UserAdd(pb.AuthUserAddRequest.FromString(field(1, b"a") + field(3, b"\x08\x01"))),
                                     api.UserDelete(pb.AuthUserDeleteRequest(name="a"))),
        "role add, delete": lambda: (api.RoleAdd(pb.AuthRoleAddRequest(name="a")), api.RoleDelete(pb.AuthRoleDeleteRequest(role="a"))),
        "role grant, revoke": lambda: (api.UserGrantRole(pb.AuthUserGrantRoleRequest(user="u8", role="r8")),
                                       api.UserRevokeRole(pb.AuthUserRevokeRoleRequest(name="u8", role="r8"))),
        "permission grant, revoke": lambda: (api.RoleGrantPermission(pb.AuthRoleGrantPermissionRequest(name="r8", perm=permission)),
                                             api.RoleRevokePermission(pb.AuthRoleRevokePermissionRequest(role="r8", **permission)))}


def field(number, value):
    """A protobuf field of fewer than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


def consul(store):
    api = pb.Api(store.member.endpoint)
    add, listed, delete = (api.channel.unary_unary(f"/synod.v1.Tokens/{name}") for name in ("AddToken", "ListTokens", "DeleteToken"))

    def token_id(n):
        return struct.pack(">QQ", 0, n)

    def token(n, user):
        return field(1, field(1, token_id(n)) + field(2, user)) + field(2, hashlib.sha256(token_id(n)).digest())

    def user(name):
        api.UserAdd(pb.AuthUserAddRequest.FromString(field(1, name) + field(3, b"\x08\x01")))

    def grow(numbers):
        call_all(add, (token(n + 10, b"many") for n in numbers))
        store.grow(numbers.stop // 2)
    user(b"many")
    user(b"few")
    add(token(1, b"few"))
    return grow, {
        "token add, delete": lambda: (add(token(2, b"many")), delete(field(1, token_id(2)))),
        "tokens of one user": lambda: listed(field(1, b"few")),
        "last page of tokens": lambda: listed(field(2, token_id(2 * store.size + 5))),
        "user with a token": lambda: (user(b"brief"), add(token(3, b"brief")), api.UserDelete(pb.AuthUserDeleteRequest(name="brief"))),
        **store.writes()}


def redis(store):
    client = resp.Client(store.member.client_port)

    def run(*commands):
        answers = client.pipeline(*commands)
        for command, answer in zip(commands, answers):
            if isinstance(answer, resp.Error):
                raise cluster.Failure(f"{command}: {answer.text}")
        return answers

    def grow(numbers):
        for chunk in chunks(numbers):
            run(*(each for n in chunk for each in (f"XADD s {n + 1} f v", f"XADD name:{n} 1 f v", f"XGROUP CREATECONSUMER s g c{n}")),
                "XREADGROUP GROUP g busy STREAMS s >")
        run(f"XCLAIM s g late 0 {numbers.stop} IDLE {HOUR}")
        answers = run(*(f"XPENDING s g IDLE {HOUR} - + 9 {who}" for who in ("", "late", "busy")))
        found = [[entry[0] for entry in answer] for answer in answers]
        idle = [f"{size}-0" for size in (SMALL, LARGE) if size <= numbers.stop]
        assert found == [idle, idle, []], found
        answers = run("XPENDING s g", "KEYS name:7", "KEYS *:7", "KEYS name:19[8]?", "DBSIZE")
        assert answers == [[numbers.stop, "1-0", idle[-1], [["busy", str(numbers.stop - len(idle))], ["late", str(len(idle))]]],
                           ["name:7"], ["name:7"], [f"name:198{n}" for n in range(10)], numbers.stop + 1], answers
    run("XGROUP CREATE s g 0 MKSTREAM")
    commands = [
        "XLEN s", "XRANGE s - + COUNT 5", "XREVRANGE s + - COUNT 5", "XREAD COUNT 5 STREAMS s 1000", "XPENDING s g", "XPENDING s g - + 5",
        "XPENDING s g - + 5 late", f"XPENDING s g IDLE {9 * HOUR} - + 5", f"XPENDING s g IDLE {9 * HOUR} - + 5 busy",
        f"XAUTOCLAIM s g c1 {9 * HOUR} 0 COUNT 5", "XAUTOCLAIM s g busy 0 0 COUNT 5", "XCLAIM s g busy 0 7", "XACK s g 0-1",
        "XREADGROUP GROUP g busy COUNT 5 STREAMS s 0", "XREADGROUP GROUP g c1 COUNT 5 STREAMS s >", "XINFO STREAM s", "XINFO GROUPS s",
        "XTRIM s MINID 1", "XTRIM s MAXLEN 999999", "XDEL s 0-1", "XGROUP CREATECONSUMER s g new; XGROUP DELCONSUMER s g new",
        "XGROUP CREATE s new $; XGROUP SETID s new 0; XGROUP DESTROY s new", "XADD new * f v; DEL new", "MULTI; XLEN s; EXEC",
        "EXISTS name:7", "TYPE s", "DBSIZE", "KEYS name:7", "KEYS s*", "KEYS *:7", "SCAN 0 MATCH s*", "SCAN 0 COUNT 5",
        "INFO", "PUBLISH c m"]
    return grow, {command: lambda command=command: run(*command.split("; ")) for command in commands}


def restricted_user(check, store):
    """Streams that a user may not read are skipped too."""
    api = pb.Api(store.member.endpoint)
    for name in ("root", "few"):
        api.UserAdd(pb.AuthUserAddRequest(name=name, password="secret"))
        api.RoleAdd(pb.AuthRoleAddRequest(name=name))
        api.UserGrantRole(pb.AuthUserGrantRoleRequest(user=name, role=name))
    api.RoleGrantPermission(pb.AuthRoleGrantPermissionRequest(name="few", perm={"key": b"name:7"}))
    api.AuthEnable(pb.AuthEnableRequest())
    client = resp.Client(store.member.client_port)
    check.equal("redis: a user who may read one stream", client.pipeline("AUTH few secret", "KEYS *", "DBSIZE"), ["+OK", ["name:7"], 1])
    check.equal("redis: root counts all", client.pipeline("AUTH root secret", "DBSIZE"), ["+OK", LARGE + 1])
    answers = client.pipeline("MULTI", *["KEYS *:7"] * 30, "EXEC")[-1]
    check("redis: what one reply examines is bounded", answers[0] == ["name:7"] and "SCAN" in answers[-1].text, answers[-1])


def zookeeper(store):
    client = jute.Connection(store.member.zk_port)

    def run(*requests):
        for answer in client.pipeline(*requests):
            if answer.error:
                raise cluster.Failure(str(answer))

    def create(path, flags=0):
        return ("create", path, b"", jute.OPEN, flags)

    def grow(numbers):
        for chunk in chunks(numbers):
            run(*(request for n in chunk for request in (create(f"/wide/{n}", 1), create(f"/deep/{n}"), create(f"/deep/{n}/leaf"),
                                                         ("getData", f"/deep/{n}/leaf", True))))
        for _ in numbers[::20]:
            jute.Connection(store.member.zk_port).close()

    def session():
        other = jute.Connection(store.member.zk_port)
        other.pipeline(create("/wide/own", 1), ("close",))
        other.close()
    run(create("/wide"), create("/deep"))
    requests = {
        "getChildren above large trees": [("getChildren2", "/", False)], "getChildren within one": [("getChildren", "/deep/7", False)],
        "exists": [("exists", "/wide", False)], "getData": [("getData", "/wide/7", False)], "getACL": [("getACL", "/wide")],
        "setData": [("setData", "/wide", b"x", -1)], "setACL": [("setACL", "/wide", jute.OPEN, -1)], "sync": [("sync", "/wide")],
        "create, delete": [create("/wide/new", 1), ("delete", "/wide/new", -1)], "sequential create": [create("/wide/s", 2)],
        "multi": [("multi", [create("/deep/new"), ("check", "/wide", -1), ("delete", "/deep/new", -1)])],
        "getEphemerals": [("getEphemerals", "/deep")], "getAllChildrenNumber": [("getAllChildrenNumber", "/wide")],
        "getAllChildrenNumber of a deep tree": [("getAllChildrenNumber", "/deep")],
        "addWatch, removeWatches": [("addWatch", "/deep", 1), ("removeWatches", "/deep", 3)], "ping": [("ping",)]}
    return grow, {"session": session, **{what: lambda each=each: run(*each) for what, each in requests.items()}}


def survey(check, store, protocol):
    grow, commands = protocol(store)
    costs = []
    for numbers in (range(SMALL), range(SMALL, LARGE)):
        grow(numbers)
        costs.append(store.costs_us(commands))
    for what, small in costs[0].items():
        figures = f"{small:.0f} us, then {costs[1][what]:.0f} us"
        cluster.say(f"  {protocol.__name__}: {what}: {figures}")
        check(f"{protocol.__name__}: {what}", costs[1][what] < (25 if what in LINEAR else 3) * small + 150, figures)


def test(run):
    check = cluster.Checks()
    for protocol in (etcd, consul, redis, zookeeper):
        if run.arguments.protocol in (None, protocol.__name__):
            store = consul_growth.Store(run, "many services and nodes", protocol.__name__)
            if protocol is zookeeper:
                store.member.stop()
                jute.start(store.member)
                store.made.wait_ready()
            survey(check, store, protocol)
            if protocol is redis:
                restricted_user(check, store)
            store.stop()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--protocol", choices=["etcd", "consul", "redis", "zookeeper"], help="survey only this protocol")
    cluster.main(test, parser.parse_args())
