#!/usr/bin/python3
"""`synod proxy` leaves a member that is killed, frozen or partitioned, as a follower and as the leader.

Clients use only the proxy. Their history must be linearizable, a watcher must see no gap or repeat, and a 5 s lease must
survive. Resumption times are printed. --acceptance also enforces them, and needs a quiet machine.
A fault usually hits the leader in its first second, when it still has the full election timeout. That is the slowest case.
"""
import collections
import contextlib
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
import proxy_members
import verdict
from clients import Client, Watcher
from keep_alive import Renewer

from proxy import Proxy

FAULTS = ("killed", "frozen", "cut off from its peers", "cut off from everything")
TARGET_SECONDS = {"follower": 1, "leader": 2}
LENIENT_SECONDS = 20  # for a busy machine; without the proxy, a call to a frozen member never returns


def inject(made, victim, fault):
    if fault == "killed":
        victim.kill()
    elif fault == "frozen":
        victim.send(signal.SIGSTOP)
    else:
        others = [member.name for member in made.members if member is not victim]
        for other in others + ["clients"] * (fault == "cut off from everything"):
            made.proxy.cut(victim.name, other)
            made.proxy.cut(other, victim.name)


def heal(run, made, victim):
    made.proxy.heal()
    victim.send(signal.SIGCONT)
    if not victim.alive():
        proxy_members.start_member(run, victim)
    made.wait_ready()


def prepare(made, front, role):
    """Gives the member in use this role. Returns it, and a watch that the proxy has opened there."""
    def arranged():
        victim = next((member for member in made.members if member.far_endpoint == front.active()), None)
        if victim is None:
            return None
        if (made.leader() is victim) != (role == "leader"):
            made.make_leader(victim if role == "leader" else next(member for member in made.members if member is not victim))
            return None
        watch = proxy_members.watch(front.api, b"quiet")
        try:
            return next(watch).header.member_id == victim.status(30).header.member_id and (victim, watch)
        except grpc.RpcError:
            return None
    return cluster.wait_until(f"the proxy to use a {role}", arranged, 120)


def one_round(run, made, front, fault, role):
    """Returns the seconds until a read was answered, and what went wrong."""
    victim, watch = prepare(made, front, role)
    failovers, problems = front.metric("synod_proxy_failovers_total"), []
    inject(made, victim, fault)
    began = time.monotonic()

    def reads():
        try:
            return front.api.Range(api.RangeRequest(key=b"quiet"), timeout=LENIENT_SECONDS)
        except grpc.RpcError as error:
            if not proxy_members.are_etcd(run):  # etcd itself fails reads when the leader changes
                problems.append(f"a read failed: {error.code().name} {error.details()}")
            return None
    cluster.wait_until("a read", reads, LENIENT_SECONDS)
    seconds = time.monotonic() - began
    if watch.code() != grpc.StatusCode.UNAVAILABLE:
        problems.append(f"the watch ended with {watch.code().name}")
    cluster.wait_until("another member in use", lambda: front.active() not in (None, victim.far_endpoint))
    if front.metric("synod_proxy_failovers_total") <= failovers:
        problems.append("the failover was not counted")
    return victim, seconds, problems


def faults(run, check, made, front):
    through = [("proxy", front.endpoint)]
    clients = [Client(through, number, run.arguments.seed, pause=0.03) for number in range(1, 5)]
    ttl = 30 if proxy_members.are_etcd(run) else 5  # etcd alone can take 5 s to elect a leader on a busy machine
    watcher, renewer = Watcher(through, run.arguments.seed), Renewer(front, ttl)
    for thread in (*clients, watcher, renewer):
        thread.start()
    for fault in FAULTS:
        for role, target in TARGET_SECONDS.items():
            times, problems = [], collections.Counter()
            for _ in range(run.arguments.rounds):
                victim, seconds, found = one_round(run, made, front, fault, role)
                times.append(seconds)
                problems.update(found)
                cluster.wait_until("a renewal during the fault", lambda before=renewer.renewals: renewer.renewals > before)
                verdict.wait_acknowledged(clients, verdict.acknowledged(clients) + 10)
                heal(run, made, victim)
            check(f"{role} {fault}: reads resume after {statistics.median(times):.2f} s (median), {max(times):.2f} s at most",
                  not problems and max(times) < (target if run.arguments.acceptance else LENIENT_SECONDS), dict(problems))
    check(f"the {ttl} s lease has survived", not renewer.expired
          and front.api.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=renewer.lease), timeout=30).TTL > 0)
    renewer.running = False
    check("reads were retried", front.metric("synod_proxy_retries_total") > 0)
    verdict.stop(clients)
    events = verdict.conclude(run, made, clients, watcher)
    check(f"the history is linearizable, and the watcher saw each of its {events} events once", events > 50)


def corrupt_member(check, made, front):
    victim = next(member for member in made.members if member.far_endpoint == front.active())
    identifier = victim.api.Status(api.StatusRequest(), timeout=30).header.member_id
    victim.api.Alarm(api.AlarmRequest(action=1, memberID=identifier, alarm=2), timeout=30)
    cluster.wait_until("a failover", lambda: front.active() != victim.far_endpoint)
    check("it leaves a member that has a CORRUPT alarm",
          front.api.Range(api.RangeRequest(key=b"a"), timeout=30).header.member_id != identifier)


def full_disk(run, check):
    made = run.cluster(3, name="full")
    for member in made.members:
        os.makedirs(member.data)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "none", member.data], check=True)
    leader = made.start().leader()
    full = next(member for member in made.members if member is not leader)
    front = Proxy(run, [full.endpoint, *(member.endpoint for member in made.members if member is not full)]).start()
    cluster.wait_until("it uses the first member", lambda: front.active() == full.endpoint)
    with open(f"{full.data}/ballast", "wb") as ballast:
        subprocess.run(["cat", "/dev/zero"], stdout=ballast, stderr=subprocess.DEVNULL, check=False)
    written = 0

    def writes():
        nonlocal written
        with contextlib.suppress(grpc.RpcError):
            front.api.Put(api.PutRequest(key=b"pad", value=os.urandom(500_000)), timeout=30)
            written += 1
        return written == 60
    cluster.wait_until("30 MB are written through the proxy", writes)
    check("it leaves a member whose disk is full", front.active() != full.endpoint)
    front.stop()
    made.stop()
    for member in made.members:
        subprocess.run(["umount", member.data], check=True)


def full_load(run, check, made, seconds):
    front = Proxy(run, made.endpoints).start()
    end, done, errors = time.monotonic() + seconds, 0, 0
    while time.monotonic() < end:
        report = json.loads(subprocess.run(
            [run.binary, "bench", "mixed", "--endpoints", front.client_url, "--connections=50", "--streams=20", "--timeout=60s",
             f"--duration={min(seconds, 10)}s", "--json", "--quiet", *made.client_flags()],
            env=run.environment(), capture_output=True, check=True).stdout)
        done += sum(series["done"] for series in report["operations"].values())
        errors += sum(series["errors"] for series in report["operations"].values())
        revision = front.api.Put(api.PutRequest(key=b"compact"), timeout=60).header.revision
        front.api.Compact(api.CompactionRequest(revision=revision), timeout=60)
    check.equal(f"{done} requests in {seconds} s of full load cause no failover and no error",
                (front.metric("synod_proxy_failovers_total"), errors), (0, 0))


def test(run):
    check = cluster.Checks()
    made = proxy_members.start(run, proxied=True)
    front = Proxy(run, [member.far_endpoint for member in made.members]).start()
    faults(run, check, made, front)
    if run.arguments.members == "synod":
        corrupt_member(check, made, front)
    front.stop()
    made.stop()
    if run.arguments.full_disk:
        full_disk(run, check)
    if run.arguments.load_seconds:
        full_load(run, check, proxy_members.start(run, "loaded"), run.arguments.load_seconds)
    check.finish()


if __name__ == "__main__":
    parser = proxy_members.parser(__doc__)
    parser.add_argument("--acceptance", action="store_true",
                        help="require reads to resume within 1 s (follower) or 2 s (leader); defaults to 20 rounds and 600 s of load")
    parser.add_argument("--rounds", type=int, help="repetitions of each fault in each role (default: 1, nightly 5)")
    parser.add_argument("--load-seconds", type=int, help="duration of full load, which must cause no failover (default: 0)")
    parser.add_argument("--full-disk", action="store_true", help="also fill the disk of the member in use; needs a mount namespace")
    arguments = parser.parse_args(sys.argv[1:])
    if arguments.full_disk:
        cluster.in_namespaces("--mount")
    if arguments.rounds is None:
        arguments.rounds = 20 if arguments.acceptance else cluster.by_level(1, 1, 5)
    if arguments.load_seconds is None:
        arguments.load_seconds = 600 if arguments.acceptance else 0
    cluster.main(test, arguments)
