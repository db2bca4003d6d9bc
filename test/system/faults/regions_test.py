#!/usr/bin/python3
"""Three regions with default timers. Lease reads, local reads and direct acknowledgements stay linearizable through a lost region,
a cut link and a rolling restart. Everything also works at round trips of 700 ms, and for distant clients and proxies."""
import json
import os
import signal
import statistics
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import verdict
from clients import Client, Prober, Watcher
from region_links import THREE, cut, synod

import proxy

FARTHEST = dict.fromkeys(THREE, 700)
KEY = b"h/timed"


def begin(run, name, round_trips, *flags):
    made = run.cluster(proxied=True, name=name, extra=flags).place(round_trips).start(90)
    made.make_leader(made.members[0])
    return made


def read_ms(member):
    times = []
    for _ in range(5):
        began = time.monotonic()
        member.api.Range(api.RangeRequest(key=KEY), timeout=30)
        times.append((time.monotonic() - began) * 1000)
    return statistics.median(times)


def faults(run, check, mode):
    made = begin(run, mode, THREE, "--read-mode", "quorum" if mode == "direct" else mode)
    m1, m2, m3 = made.members
    if mode == "direct":
        made.as_root("member", "acks", "direct")
    elif mode == "local":
        cluster.wait_until("reads at the farthest member are local", lambda: read_ms(m3) < 60)
    else:
        cluster.wait_until("the leader reads under a lease", lambda: read_ms(m1) < 35)
    endpoints = [(member.name, member.endpoint) for member in made.members]
    prober, watcher = Prober(made, mode), Watcher(endpoints, mode)
    clients = [Client(endpoints, number, mode, timeout=3) for number in range(1, 7)]
    for thread in (watcher, *clients):
        thread.start()
    verdict.wait_acknowledged(clients, 20)
    cut(made, prober, [("m1", "m2"), ("m1", "m3")], [m2, m3])
    made.make_leader(m1)
    cut(made, prober, [("m1", "m3")], [m2])
    for member in (m3, m2, m1):
        member.stop()
        member.start()
        made.wait_healthy()
        prober.must_write([member])
    verdict.stop(clients)
    check(f"{mode}: the history is linearizable", verdict.conclude(run, made, [prober, *clients], watcher) > 0)
    made.stop()


def operator(run, check):
    made = begin(run, "operator", THREE)
    m1, m2, m3 = made.members
    cluster.wait_until("the status advises a read mode", lambda: "--read-mode" in synod(made, "status").stdout.partition("faster")[2])
    shown = synod(made, "status")
    check("the advice leaves the health alone", shown.returncode == 0, shown)
    pairs = json.loads(synod(made, "status", "--json").stdout)["round_trips"]
    measured = sorted(pair["round_trip_us"] / 1000 for pair in pairs)
    check("it has the round trips", all(0 <= got - want < 50 for got, want in zip(measured, THREE.values(), strict=True)), measured)
    check("it says that no reads are local", "Local reads: none at" in shown.stdout, shown.stdout)
    planned = subprocess.run([run.binary, "plan", f"rtt from {m1.client_url}", "layout m1 m2* m3", "read-mode quorum", "acks direct",
                              "--json", *made.client_flags()], env=run.environment(), capture_output=True, text=True, check=True)
    commands = [line.split()[1:-2] for line in json.loads(planned.stdout)["plans"][0]["changes"]]
    check.equal("the planner has this cluster's commands", commands, [["member", "acks", "direct"], ["member", "rank", "m2", "2"]])
    m1.stop()
    check("a stopped leader hands over to the nearer member", made.leader() is m2)
    m1.start()
    made.wait_healthy()

    made.place({("clients", "m1"): 140, ("clients", "m2"): 200})
    home, served = m3.status(5).header.member_id, []
    m3.stop()
    near = proxy.Proxy(run, [member.far_endpoint for member in (m3, m1, m2)]).start()
    stream = near.api.Watch(iter([api.WatchRequest(create_request=api.WatchCreateRequest(key=KEY))]), timeout=120)
    next(stream)
    m3.start()

    def at_home():
        served.append(near.api.Put(api.PutRequest(key=KEY), timeout=30).header)
        return served[-1].member_id == home
    cluster.wait_until("the proxy returns to its nearest member, and no write fails", at_home)
    seen = 0
    while seen < served[-1].revision:
        seen = next(stream).events[-1].kv.mod_revision
    check("a watch from before the switch continues", served[0].member_id != home)
    former = next(member for member in (m1, m2) if member.status(5).header.member_id == served[0].member_id)
    former.send(signal.SIGSTOP)
    check.equal("it ends if its member freezes", stream.code(), grpc.StatusCode.UNAVAILABLE)
    former.send(signal.SIGCONT)
    near.stop()
    made.stop()


def farthest(run, check):
    made = begin(run, "farthest", FARTHEST, "--read-mode", "local")
    m1, m2, m3 = made.members
    cluster.wait_until("reads are local at 700 ms", lambda: read_ms(m3) < 300)
    cluster.wait_until("the status is healthy at 700 ms", lambda: synod(made, "status").returncode == 0)
    check("the leader has stayed", made.leader() is m1)
    made.as_root("member", "rank", "m1", "2")
    began = time.monotonic()
    cluster.wait_until("reads are local again after a reconfiguration", lambda: read_ms(m3) < 300)
    cluster.say(f"  that took {time.monotonic() - began:.1f} s")
    made.place({("clients", member.name): 700 for member in made.members})
    endpoints = ",".join(f"{made.scheme}://{member.far_endpoint}" for member in made.members)
    for command in (["put", KEY.decode(), "far"], ["get", KEY.decode()], ["member", "list"], ["status"]):
        got = synod(made, *command, endpoints=endpoints)
        check(f"`{command[0]}` works 700 ms from all endpoints", got.returncode == 0, got)
    m1.kill()
    made.leader()
    got = synod(made, "put", KEY.decode(), "far", endpoints=endpoints)
    check("also if the first one is dead", got.returncode == 0, got)
    check("a killed leader is replaced at 700 ms", m2.api.Put(api.PutRequest(key=KEY), timeout=60).header.revision > 1)
    made.stop()


def joins(run, check):
    made = run.cluster(proxied=True, name="joins", spare=1).place({(name, "m4"): 700 for name in ("m1", "m2", "m3")}).start()
    newcomer = made.machines[3]
    made.add(newcomer)
    began = time.monotonic()
    newcomer.start()
    cluster.wait_until("the distant member serves", newcomer.healthy)
    check("a member joins over 700 ms within 30 s", time.monotonic() - began < 30, time.monotonic() - began)
    newcomer.kill()
    made.stop()


def first_token(run, check):
    made = run.cluster(proxied=True, name="token", plain=True).place({("m1", "m2"): 2, ("m1", "m3"): 700, ("m2", "m3"): 700}).start(90)
    m1, _, m3 = made.members
    made.make_leader(m1)
    for words in (["user", "add", "root:secret"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
        subprocess.run([run.binary, *words, "--endpoints", m1.client_url], env=run.environment(), capture_output=True, check=True)
    cluster.wait_until("the distant member requires a login", lambda: m3.status(5, patient=True) is None)
    token = m1.api.Authenticate(api.AuthenticateRequest(name="root", password="secret"), timeout=30).token
    calls = [method.future(request, timeout=30, metadata=(("token", token),)) for method, request in (
        (m3.api.Status, api.StatusRequest()), (m3.api.Put, api.PutRequest(key=KEY)), (m3.api.LeaseGrant, api.LeaseGrantRequest(TTL=60)),
        (m3.api.Range, api.RangeRequest(key=KEY, serializable=True)))]
    check.equal("a distant member accepts the first token at once", {call.code() for call in calls}, {grpc.StatusCode.OK})
    made.stop()


def test(run):
    check = cluster.Checks()
    parts = [lambda mode=mode: faults(run, check, mode) for mode in ("lease", "local", "direct")]
    parts += [lambda part=part: part(run, check) for part in (operator, farthest, joins, first_token)]
    cluster.side_by_side(parts, 300)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
