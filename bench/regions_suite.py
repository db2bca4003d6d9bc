"""The regions suite: the latency at each of three distant members, beside the limit that the distances set."""
import argparse
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import etcd_api as api
import suites
from region_links import THREE
from table import Table

SITES = ("m1", "m2", "m3")
LIMIT_MS = (70, 70, 140)  # one round trip to the nearest quorum
SECONDS = 4
PUTS_A_SECOND = 100
PUTS_BESIDE_GETS = 50
PREFIX = "config/"


def median_ms(method: Any, request: Callable[[], Any], rate: int) -> float:
    """Calls begin at even intervals, whether or not the earlier ones have ended."""
    times: list[float] = []
    calls = []
    first = time.monotonic()
    for number in range(rate * SECONDS):
        time.sleep(max(0.0, first + number / rate - time.monotonic()))
        began = time.monotonic()
        calls.append(method.future(request(), timeout=30))
        calls[-1].add_done_callback(lambda _, began=began: times.append(time.monotonic() - began))
    for call in calls:
        call.result()
    return statistics.median(times) * 1000


def get() -> Any:
    return api.MESSAGES["RangeRequest"](key=PREFIX.encode() + b"k")


def put() -> Any:
    return api.MESSAGES["PutRequest"](key=b"other", value=b"v")


def measure(made: Any) -> dict[str, float]:
    found = {}
    for member in made.members:
        with ThreadPoolExecutor() as pool:
            writes = pool.submit(median_ms, made.members[0].api.Put, put, PUTS_BESIDE_GETS)
            found[f"get_{member.name}"] = median_ms(member.api.Range, get, 10)
            writes.result()
    for member in made.members:
        for reader in made.members:  # an idle member gives up its follower lease
            reader.api.Range(get(), timeout=30)
        found[f"put_{member.name}"] = median_ms(member.api.Put, put, PUTS_A_SECOND)
    return found


def start(run: cluster.Run, name: str, *flags: str) -> systems.EtcdLike:
    system: systems.EtcdLike = systems.start(run, name, extra=flags, round_trips=THREE)
    system.cluster.make_leader(system.members[0])
    return system


def regions(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    table = Table("regions", f"Medians in ms at each member, for linearizable gets beside {PUTS_BESIDE_GETS} puts a second to another "
                  f"key, and for {PUTS_A_SECOND} such puts a second; m1 leads, 70 ms from m2 and 140 ms from m3, which are 200 ms apart",
                  [("system", "system", ""), *((f"{kind}_{site}", f"{kind} {site}", ",.0f") for kind in ("get", "put") for site in SITES)])
    limits = {f"{kind}_{site}": ms for kind in ("get", "put") for site, ms in zip(SITES, LIMIT_MS, strict=True)}
    table.add(system="limit without leases", **limits)
    for name in reversed(suites.beside_etcd(options)):
        system = start(run, name)
        table.add(system=name, **measure(system.cluster))
        if name == "synod":
            system.cluster.as_root("member", "acks", "direct")
            table.add(system="synod, direct acknowledgements", **measure(system.cluster))
        system.stop()
    for name, flag in (("local reads", "--read-mode=local"), ("local reads for the gets' prefix", f"--local-read-prefix={PREFIX}")):
        system = start(run, "synod", flag)
        table.add(system=f"synod, {name}", **measure(system.cluster))
        system.stop()
    return [table]
