"""The frozen suite: a healthy watcher and a large read beside watchers that read nothing."""
import argparse
import os
import resource
import statistics
import time

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import etcd_api as api
import http2
import suites
from member_process import peak_resident
from slow_readers import QUOTA, WATCH, call, frames, freeze, watch_of
from table import Table

CROWDS = (120, 1000)
SIZE = 400_000
KEY = b"config"


def measure(run: cluster.Run, name: str, count: int) -> dict[str, float]:
    system = systems.start(run, name, size=1, extra=["--quota-backend-bytes", str(QUOTA)])
    [member] = system.members
    frozen = []
    for number in range(count):
        if number == count // 2:
            healthy = member.api.Watch(iter([watch_of(KEY)]), timeout=120)
            next(healthy)
        frozen.append(freeze(member.client_port, http2.START + call(WATCH, watch_of(KEY))))
        next(payload for kind, _, payload in frames(frozen[-1]) if kind == http2.DATA)
    value = os.urandom(SIZE)
    began = time.monotonic()
    member.api.Put(api.MESSAGES["PutRequest"](key=KEY, value=value), timeout=120)
    if next(healthy).events[0].kv.value != value:
        raise cluster.Failure(f"{name} delivered a wrong event")
    event_ms, reads_ms = (time.monotonic() - began) * 1000, []
    for _ in range(3):
        began = time.monotonic()
        member.api.Range(api.MESSAGES["RangeRequest"](key=KEY), timeout=120)
        reads_ms.append((time.monotonic() - began) * 1000)
        time.sleep(0.5)
    found = {"event_ms": event_ms, "read_ms": max(reads_ms), "peak": peak_resident(member) / 2**20}
    healthy.cancel()
    for client in frozen:
        client.close()
    system.stop()
    return found


def frozen(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    table = Table("frozen", f"One value of 400 kB for frozen watchers and a healthy one; one member, a quota of 256 MiB; "
                  f"medians of {options.rounds}",
                  [("frozen", "frozen watchers", ",d"), ("system", "system", ""), ("event_ms", "put to event (ms)", ",.0f"),
                   ("read_ms", "slowest of 3 reads (ms)", ",.0f"), ("peak", "peak memory (MiB)", ",.0f")])
    for count in CROWDS:
        for name in suites.beside_etcd(options):
            rounds = [measure(run, name, count) for _ in range(options.rounds)]
            table.add(frozen=count, system=name, **{key: statistics.median(found[key] for found in rounds) for key in rounds[0]})
    return [table]
