#!/usr/bin/python3
"""What `synod proxy` does with calls in flight.

A write whose answer is lost is never sent again. A read is retried only until part of its answer has been passed on.
A client that stops reading costs less than 8 MiB and delays no other client. A client that reads is never cut off.
"""
import concurrent.futures
import itertools
import json
import os
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import gateway_client
import gateway_transports as transports
import grpc
import proxy_members
from slow_readers import Hungry, grpc_frames, read_all

from proxy import Proxy

MIB = 1 << 20
STALLED_MIB_MAX = 8
SMALL_WINDOW = [("grpc.http2.lookahead_bytes", 65536), ("grpc.http2.bdp_probe", 0)]
# etcd's client repeats a write that fails with one of these texts.
RESEND_TEXTS = ("there is no address available", "there is no connection available")
LARGE = api.RangeRequest(key=b"large/", range_end=b"large0")
LARGE_KEYS = [b"large/%03d" % number for number in range(160)]
numbers = itertools.count()


def in_use(made, front):
    made.wait_ready()
    return cluster.wait_until("a member in use", lambda: next(
        (member for member in made.members if front.active() in (member.endpoint, member.far_endpoint)), None))


def attempt(call, request):
    try:
        call(request, timeout=60)
        return "OK", ""
    except grpc.RpcError as error:
        return error.code().name, error.details()


def json_put(front, key):
    status, answer = transports.post(front, "kv/put", {"key": transports.b64(key)})
    return {200: "OK", 503: "UNAVAILABLE"}.get(status, status), answer.get("message", "")


def lose_answers(made, front, how):
    """Sends four writes while the member's answers are held back. Returns their outcomes, and how often each was applied."""
    victim = in_use(made, front)
    other = next(member for member in made.members if member is not victim).api
    keys, ttl = [b"once/%d" % next(numbers) for _ in range(3)], 10000 + next(numbers)

    def applied():
        leases = other.LeaseLeases(api.LeaseLeasesRequest(), timeout=30).leases
        return [*(sum(kv.version for kv in other.Range(api.RangeRequest(key=key), timeout=30).kvs) for key in keys),
                sum(other.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=lease.ID), timeout=30).grantedTTL == ttl for lease in leases)]
    # The write is nested in the failure branch, where the proxy must find it too.
    nested = api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(key=keys[1]))])
    txn = api.TxnRequest(compare=[api.Compare(key=b"absent", version=1)], success=[api.RequestOp(request_range=LARGE)],
                         failure=[api.RequestOp(request_txn=nested)])
    made.proxy.cut(victim.name, "clients")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        futures = [pool.submit(attempt, front.api.Put, api.PutRequest(key=keys[0])), pool.submit(attempt, front.api.Txn, txn),
                   pool.submit(json_put, front, keys[2]), pool.submit(attempt, front.api.LeaseGrant, api.LeaseGrantRequest(TTL=ttl))]
        cluster.wait_until("the writes to be applied or answered", lambda: all(applied()) or all(future.done() for future in futures))
        if how == "reset":
            made.proxy.reset("clients", victim.name)
        outcomes = [future.result() for future in futures]
    made.proxy.heal()
    front.api.Put(api.PutRequest(key=b"barrier"), timeout=30)
    return outcomes, applied()


def writes_once(check, made, front):
    for how in ("silence", "reset"):
        for _ in range(10):  # on a busy machine, the proxy may leave the member before a write arrives
            outcomes, applied = lose_answers(made, front, how)
            if max(applied) > 1 or all(code != "OK" for code, _ in outcomes):
                break
        check.equal(f"{how}: a put, a transaction, a JSON put and a grant with lost answers are applied once", applied, [1, 1, 1, 1])
        check(f"{how}: each fails with UNAVAILABLE, in words that make no client resend it",
              all(code == "UNAVAILABLE" and not any(words in text for words in RESEND_TEXTS) for code, text in outcomes), outcomes)


def lock_wait(check, made, front):
    leases = [front.api.LeaseGrant(api.LeaseGrantRequest(TTL=600), timeout=30).ID for _ in range(2)]
    front.api.Lock(api.LockRequest(name=b"lock", lease=leases[0]), timeout=30)
    victim = in_use(made, front)
    waiting = front.api.Lock.future(api.LockRequest(name=b"lock", lease=leases[1]), timeout=60)
    cluster.wait_until("the waiter's key", lambda: waiting.done() or front.api.Range(
        api.RangeRequest(key=b"lock/", range_end=b"lock0"), timeout=30).count == 2)
    victim.send(signal.SIGSTOP)
    check.equal("a wait for a lock at a frozen member ends with UNAVAILABLE", waiting.code().name, "UNAVAILABLE")
    victim.send(signal.SIGCONT)


def cut_reads(run, check, made, front):
    victim = in_use(made, front)
    made.proxy.slow(victim.name, "clients", rate=2 * MIB)
    before = made.proxy.stats()["bytes"]
    future = front.api.Range.future(LARGE, timeout=100)
    cluster.wait_until("part of the answer", lambda: made.proxy.stats()["bytes"] > before + MIB or future.done())
    made.proxy.reset("clients", victim.name)
    made.proxy.heal()
    check("a range that is cut off arrives whole or fails with UNAVAILABLE", future.code() == grpc.StatusCode.UNAVAILABLE
          or (future.code() == grpc.StatusCode.OK and [kv.key for kv in future.result().kvs] == LARGE_KEYS), future.code())
    if run.arguments.members == "etcd":  # 3.4 has no RangeStream
        return
    with api.Api(front.endpoint, SMALL_WINDOW) as slow:
        stream = slow.RangeStream(LARGE, timeout=100)
        keys = [kv.key for kv in next(stream).range_response.kvs]
        victim = in_use(made, front)
        victim.kill()
        try:
            for part in stream:
                keys += [kv.key for kv in part.range_response.kvs]
        except grpc.RpcError:
            pass
        check.equal("a range stream that is cut off fails with UNAVAILABLE", stream.code().name, "UNAVAILABLE")
    check(f"its {len(keys)} keys are the first ones, each once", keys == LARGE_KEYS[:len(keys)] and len(keys) < len(LARGE_KEYS))
    proxy_members.start_member(run, victim)


def stalled_clients(run, check, made):
    """Each kind of client gets a new proxy, so that memory freed earlier cannot hide its cost."""
    create = api.WatchCreateRequest(key=LARGE.key, range_end=LARGE.range_end)
    as_json = {"create_request": {"key": transports.b64(LARGE.key), "range_end": transports.b64(LARGE.range_end)}}

    def by_grpc(front, window):
        return Hungry(front, b"/etcdserverpb.Watch/Watch", [api.WatchRequest(create_request=create)], window, end=False)

    def by_http(front):
        connection, body = gateway_client.connect(front.client_port), json.dumps(as_json).encode()
        connection.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        return connection

    def by_library(front):
        return api.Api(front.endpoint, SMALL_WINDOW).Watch(iter([api.WatchRequest(create_request=create)]), timeout=300)
    kinds = {"a closed HTTP/2 window": lambda front: by_grpc(front, 0), "a full socket": lambda front: by_grpc(front, 2**31 - 1),
             "HTTP/1.1": by_http, "WebSocket": lambda front: transports.WebSocket(front, "/v3/watch").send(as_json), "gRPC": by_library}
    fronts = {kind: Proxy(run, made.endpoints[:1]).start() for kind in kinds}
    before = {kind: cluster.resident_bytes(front.pid) for kind, front in fronts.items()}
    stalled = {kind: stall(fronts[kind]) for kind, stall in kinds.items()}
    cluster.wait_until("the watches", lambda: made.watches(0) == len(kinds))
    for key in LARGE_KEYS:
        made.members[0].api.Put(api.PutRequest(key=key, value=bytes(MIB // 4)), timeout=60)
    time.sleep(1)  # time for a proxy without backpressure to read everything
    for kind, front in fronts.items():
        added = (cluster.resident_bytes(front.pid) - before[kind]) / MIB
        check(f"a watcher that is 40 MiB behind ({kind}) costs {added:.1f} MiB", added < STALLED_MIB_MAX)
        check.equal("  and other clients are served", len(front.api.Range(api.RangeRequest(key=LARGE_KEYS[0]), timeout=30).kvs), 1)
    events = (event.kv.key for reply in stalled["gRPC"] for event in reply.events)
    check("when it reads again, it gets every event in order", list(itertools.islice(events, len(LARGE_KEYS))) == LARGE_KEYS)
    for front in fronts.values():
        front.kill()


def stalled_neighbours(run, check, made):
    """All watches share one connection to the member. Those that stall must not stop one that reads."""
    front = Proxy(run, made.endpoints[:1]).start()
    request = api.WatchRequest(create_request=api.WatchCreateRequest(key=b"shared"))
    before = cluster.resident_bytes(front.pid)
    stalled = [Hungry(front, b"/etcdserverpb.Watch/Watch", [request], 0, end=False) for _ in range(50)]
    reader = front.api.Watch(iter([request]), timeout=200)
    next(reader)
    cluster.wait_until("the watches", lambda: front.metric("synod_proxy_requests_total") > len(stalled))
    missed, slowest, added = 0, 0.0, 0.0
    for _ in range(40):
        revision = front.api.Put(api.PutRequest(key=b"shared", value=bytes(MIB // 2)), timeout=60).header.revision
        began = time.monotonic()
        missed += [event.kv.mod_revision for event in next(reader).events] != [revision]
        slowest = max(slowest, time.monotonic() - began)
        added = max(added, (cluster.resident_bytes(front.pid) - before) / MIB / len(stalled))
    check(f"beside {len(stalled)} stalled watchers, one that reads gets every event (slowest: {slowest:.2f} s)", not missed)
    check(f"each of them costs {added:.1f} MiB", added < STALLED_MIB_MAX)
    check.equal("they cause no failover", front.metric("synod_proxy_failovers_total"), 0)
    check.equal("and do not keep the proxy from exiting", front.stop(), 0)


def stalled_range(run, check, made):
    front = Proxy(run, made.endpoints[:1]).start()
    before = cluster.resident_bytes(front.pid)
    stalled = Hungry(front, b"/etcdserverpb.KV/Range", [LARGE])
    cluster.wait_until("the request", lambda: front.metric("synod_proxy_requests_total") > 0)
    time.sleep(1)
    added = (cluster.resident_bytes(front.pid) - before) / MIB
    check(f"an unread range of 40 MiB costs {added:.1f} MiB", added < STALLED_MIB_MAX)
    stalled.close()
    front.stop()


def paused_neighbours(run, check, made):
    """Paused ranges and watches would fill an ordinary connection's window at the member. The watches also share their
    connection to the proxy with the calls that must proceed."""
    front = Proxy(run, made.endpoints[:1]).start()
    request = api.WatchRequest(create_request=api.WatchCreateRequest(key=LARGE.key, range_end=LARGE.range_end, start_revision=1))
    paused = [Hungry(front, b"/etcdserverpb.KV/Range", [LARGE], 0) for _ in range(8)]
    paused += [Hungry(front, b"/etcdserverpb.Watch/Watch", [request], 0, end=False) for _ in range(6)]
    with api.Api(front.endpoint, SMALL_WINDOW) as one:
        watches = [one.Watch(iter([request]), timeout=200) for _ in range(2)]
        cluster.wait_until("the calls", lambda: front.metric("synod_proxy_requests_total") == len(paused) + len(watches))
        check("beside paused calls, reads are answered",
              all(one.Range(api.RangeRequest(key=key), timeout=100).kvs for key in LARGE_KEYS[:40]))
        events = (event.kv.key for reply in watches[0] for event in reply.events)
        check("and a watch continues", list(itertools.islice(events, 40)) == LARGE_KEYS[:40])
        check.equal("no paused call had to end for that", front.metric("synod_proxy_stalled_calls_total"), 0)
    before = front.metric("synod_proxy_requests_total")
    paused += [Hungry(front, b"/etcdserverpb.KV/Range", [LARGE], 0) for _ in range(300)]
    cluster.wait_until("the further calls", lambda: front.metric("synod_proxy_requests_total") == before + 300)
    check("a read passes more stalled calls than the window holds", front.api.Range(api.RangeRequest(key=LARGE_KEYS[0]), timeout=100).kvs)
    front.kill()


def many_readers(run, check, made):
    """The responses exceed the proxy's budget, and the member sends them faster than the client reads."""
    front, calls = Proxy(run, made.endpoints[:1]).start(), 400
    request = api.RangeRequest(key=LARGE.key, range_end=LARGE.range_end, limit=4)
    client = Hungry(front, b"/etcdserverpb.KV/Range", [request]).socket
    client.sendall(b"".join(grpc_frames("/etcdserverpb.KV/Range", request.SerializeToString(), 2 * i + 1, True) for i in range(1, calls)))
    check.equal(f"{calls} ranges of 1 MiB on one connection all arrive", read_all(front, [client], calls * MIB)[0], 0)
    front.kill()


def test(run):
    check = cluster.Checks()
    made = proxy_members.start(run, proxied=True)
    stalled_clients(run, check, made)
    stalled_neighbours(run, check, made)
    stalled_range(run, check, made)
    if run.arguments.members == "synod":
        paused_neighbours(run, check, made)
        many_readers(run, check, made)
    front = Proxy(run, [member.far_endpoint for member in made.members]).start()
    writes_once(check, made, front)
    lock_wait(check, made, front)
    cut_reads(run, check, made, front)
    check.equal("the proxy exits cleanly", front.stop(), 0)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, proxy_members.parser(__doc__).parse_args(sys.argv[1:]))
