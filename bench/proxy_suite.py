"""The proxy suite: `synod proxy` and `etcd grpc-proxy` in front of the same three Synod members.

Both forward to the leader only, and take turns in each round. Reads are linearizable, because grpc-proxy answers
serializable ones from its cache.
"""
import argparse
import re
import statistics
import subprocess

import cluster
import generators
import systems
from table import Table

from proxy import Proxy

KEYS = ("--keys", "10000")
CONNECTIONS, STREAMS = 100, 10
OPERATIONS = {"get": "reads", "put": "writes"}


class Front(systems.System):
    """One proxy. Processor time and memory are the proxy's own, without the members'."""

    def __init__(self, endpoint: str, process: "subprocess.Popen[bytes]") -> None:
        self.endpoints, self.processes = endpoint, (process,)

    def peak_mib(self) -> float:
        with open(f"/proc/{self.processes[0].pid}/status", encoding="ascii") as file:
            return int(re.findall(r"VmHWM:\s*(\d+)", file.read())[0]) / 1024


def synod_proxy(run: cluster.Run, leader: str) -> Front:
    started = Proxy(run, [leader]).start()
    assert started.process is not None
    return Front(started.endpoint, started.process)


def grpc_proxy(run: cluster.Run, leader: str) -> Front:
    endpoint = f"127.0.0.1:{run.take_ports(1)[0]}"
    process = run.spawn([run.arguments.etcd, "grpc-proxy", "start", "--endpoints", leader, "--listen-addr", endpoint,
                         "--advertise-client-url", endpoint], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    cluster.wait_until("etcd grpc-proxy to listen", lambda: cluster.http_get(f"http://{endpoint}/metrics")[0] == 200)
    return Front(endpoint, process)


def one_round(run: cluster.Run, front: Front, leader: str, seconds: int) -> dict[str, float]:
    found = {}
    for operation, what in OPERATIONS.items():
        loaded = generators.synod_bench(run, front, (operation, CONNECTIONS, STREAMS), seconds, *KEYS)
        direct, through = (generators.synod_bench(run, front, (operation, 1, 1), max(1, seconds // 2), *KEYS, "--endpoints", endpoint)
                           for endpoint in (leader, front.endpoints))
        found[f"{what}/s"] = loaded["per_second"]
        found[f"  proxy's CPU µs for one of these {what}"] = loaded["cpu_us"]
        found[f"  added median µs, {what} of a single client"] = (through["p50_ms"] - direct["p50_ms"]) * 1000
    return found


def proxy(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    title = f"One proxy in front of three Synod members, {CONNECTIONS} connections x {STREAMS} requests; medians of {options.rounds}"
    table = Table("proxy", title, [("what", "measurement", ""), ("ours", "synod proxy", ",.1f"), ("theirs", "etcd grpc-proxy", ",.1f"),
                                   ("ratio", "times better", ".1f")])
    members = systems.start(run, "synod")
    generators.fill(run, members, KEYS)
    leader = members.leader_first()[0]
    fronts = [synod_proxy(run, leader), *([grpc_proxy(run, leader)] if "etcd" in options.peers else [])]
    rounds = [[one_round(run, front, leader, options.seconds) for front in fronts] for _ in range(options.rounds)]
    columns = [{**{what: statistics.median(each[index][what] for each in rounds) for what in rounds[0][index]},
                "peak resident MiB": front.peak_mib()} for index, front in enumerate(fronts)]
    for what, ours in columns[0].items():
        theirs = columns[1][what] if len(columns) > 1 else None
        # Noise can make an added latency negative.
        ratio = (ours / theirs) ** (1 if "/s" in what else -1) if theirs and min(ours, theirs) > 0 else None
        table.add(what=what, ours=ours, theirs=theirs, ratio=ratio)
    for system in (*fronts, members):
        system.stop()
    return [table]


SUITES = [proxy]
