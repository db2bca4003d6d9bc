"""The regions suite: the latency at each of three distant members, beside the limit that the distances set."""
import argparse
import statistics
import time
from collections.abc import Callable
from typing import Any

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import etcd_api as api
import suites
from regions_test import THREE
from table import Table

SITES = ("m1", "m2", "m3")
LIMIT_MS = (70, 70, 140)  # one round trip to the nearest quorum
SECONDS = 4
PUTS_A_SECOND = 100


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


def measure(made: Any) -> dict[str, float]:
    found = {}
    for member in made.members:
        found[f"get_{member.name}"] = median_ms(member.api.Range, lambda: api.MESSAGES["RangeRequest"](key=b"k"), 10)
    for member in made.members:
        for reader in made.members:  # an idle member gives up its follower lease
            reader.api.Range(api.MESSAGES["RangeRequest"](key=b"k"), timeout=30)
        found[f"put_{member.name}"] = median_ms(member.api.Put, lambda: api.MESSAGES["PutRequest"](key=b"k", value=b"v"), PUTS_A_SECOND)
    return found


def start(run: cluster.Run, name: str, *flags: str) -> systems.EtcdLike:
    system: systems.EtcdLike = systems.start(run, name, extra=flags, round_trips=THREE)
    system.cluster.make_leader(system.members[0])
    return system


def regions(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    table = Table("regions", f"Medians in ms at each member, for 10 linearizable gets or {PUTS_A_SECOND} puts a second; m1 leads, 70 ms "
                  "from m2 and 140 ms from m3, which are 200 ms apart",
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
    system = start(run, "synod", "--read-mode", "local")
    table.add(system="synod, local reads", **measure(system.cluster))
    system.stop()
    return [table]
