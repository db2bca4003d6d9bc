#!/usr/bin/python3
"""Three members of Synod, then three of ZooKeeper 3.9, from the same zoo.cfg on this machine; both sync.

Sets and gets of 256 bytes on 10,000 nodes, from 100 connections with 10 requests outstanding on each; memory after
that; and the longest wait of a follower's client that writes while the leader is killed. Takes under two minutes, most
of it for Java to compile what is hot. Needs the target zookeeper_load of the build that --binary names.
"""
import json
import os
import statistics
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../test/system"))
import cluster  # noqa: E402
from zookeeper_real import AS_SHIPPED, Ensemble  # noqa: E402


def begin(run, *arguments):
    program = os.path.join(os.path.dirname(run.binary), "bench/zookeeper_load")
    return run.spawn([program, *map(str, arguments)], stdout=subprocess.PIPE)


def figures(generator):
    said = generator.communicate(timeout=600)[0]
    if generator.returncode != 0:
        raise cluster.Failure("the load generator failed")
    return json.loads(said)


def throughput(run, ensemble, verb, warmup):
    def used():
        return sum(cluster.cpu_seconds(server.process.pid) for server in ensemble.servers), sum(os.times()[2:4])
    figures(begin(run, verb, ensemble.addresses, 100, 10, warmup, 0))
    before = used()
    got = figures(begin(run, verb, ensemble.addresses, 100, 10, run.arguments.seconds, 0))
    servers, generator = (after - first for first, after in zip(before, used()))
    if got["errors"]:
        raise cluster.Failure(f"{got['errors']} requests were lost with their connections")
    return {f"{verb}s a second": got["per_second"], f"{verb}: 99 % within, ms": got["p99_us"] / 1000,
            f"{verb}: processor time of all members, µs": servers * 1e6 / got["done"],
            f"{verb}: the generator is busy, %": generator * 100 / run.arguments.seconds}


def pause(run, ensemble):
    leader = ensemble.leader()
    follower = next(server for server in ensemble.servers if server is not leader)
    generator = begin(run, "set", follower.address, 1, 1, 0.6, 0.9)
    time.sleep(1)
    with ensemble.without(leader):
        return figures(generator)["pause_us"] / 1000


def measure(run, synod):
    ensemble = Ensemble(run, synod=synod, java=AS_SHIPPED).start()
    figures(begin(run, "create", ensemble.addresses, 3, 100, 600, 0))
    warmup = 1 if synod else run.arguments.warmup
    found = throughput(run, ensemble, "set", warmup) | throughput(run, ensemble, "get", warmup / 2)
    found["resident memory of a member, MB"] = statistics.mean(
        cluster.resident_bytes(server.process.pid) for server in ensemble.servers) / 1e6
    pauses = [pause(run, ensemble) for _ in range(3)]
    cluster.say(f"{'Synod' if synod else 'ZooKeeper'} paused for " + ", ".join(f"{ms:.0f}" for ms in pauses) + " ms")
    ensemble.kill()
    return found | {"no writes after a killed leader, median, ms": statistics.median(pauses)}


def compare(run):
    ours = measure(run, True)
    theirs = {} if run.arguments.alone else measure(run, False)
    cluster.say("\n| | Synod | ZooKeeper | times better |\n|---|---|---|---|")
    for name, value in ours.items():
        other = theirs.get(name)
        better = other and "generator" not in name and (value / other if "a second" in name else other / value)
        cells = (f"{cell:,.{0 if cell >= 100 else 1}f}" if cell else "" for cell in (value, other, better))
        cluster.say(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--seconds", type=float, default=5, help="of each measurement")
    options.add_argument("--warmup", type=float, default=30, help="seconds of sets for ZooKeeper before; half of gets")
    options.add_argument("--alone", action="store_true", help="without ZooKeeper")
    cluster.main(compare, options.parse_args())
