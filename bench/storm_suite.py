"""The storm suite: many clients connect with TLS to the leader of a cluster from `synod init`, all at the same moment."""
import argparse
import concurrent.futures
import glob
import json
import os
import time
from typing import Any

import deployed  # isort: skip (it puts the test harness on the path)
import cluster
import consul_wire
import etcd_api as api
import generators
import grpc  # type: ignore[import]
import suites
from table import Table

FRONT_THREADS = (0, 2)
LIMIT_S = 120
WRITE_PAUSE_S = 0.01
KEY = deployed.PREFIX + "storm"
LEADER_CHANGES = "etcd_server_leader_changes_seen_total"


def generator(run: cluster.Run) -> str:
    """From the build of --binary, or else from a build of this checkout."""
    for build in (os.path.dirname(run.binary), *sorted(glob.glob(os.path.join(cluster.ROOT, "build/*")))):
        if os.access(path := os.path.join(build, "bench/storm_load"), os.X_OK):
            return path
    raise cluster.Failure("the load generator is missing: run `cmake --build --preset release --target storm_load`")


def measure(run: cluster.Run, system: deployed.Deployed, clients: int) -> dict[str, Any]:
    leader = system.leader()
    with system.connect(leader) as writer, concurrent.futures.ThreadPoolExecutor(1) as pool:
        login = api.MESSAGES["AuthenticateRequest"](name="app", password=system.password("app"))
        token = writer.Authenticate(login, timeout=60, wait_for_ready=True).token
        put, metadata = api.MESSAGES["PutRequest"](key=KEY.encode(), value=b"value"), [("token", token)]
        writer.Put(put, timeout=60, metadata=metadata)
        time.sleep(2)  # a new leader has a longer election timeout at first
        changes, spent = system.metric(LEADER_CHANGES), generators.Spent(system)
        load = pool.submit(generators.run_tool, run, [generator(run), leader, str(system.port), str(clients), str(LIMIT_S), token, KEY])
        longest, failed_writes = 0.0, 0
        while not concurrent.futures.wait([load], WRITE_PAUSE_S).done:
            began = time.monotonic()
            try:
                writer.Put(put, timeout=LIMIT_S, metadata=metadata)
            except grpc.RpcError:
                failed_writes += 1
            longest = max(longest, time.monotonic() - began)
        members_us, generator_us = spent.per_request(1)
    report = json.loads(load.result())
    return {"clients": report["in"], "seconds": report["seconds"], "failed": sum(report["first_failures"].values()),
            "leader_changes": max(count - changes[host] for host, count in system.metric(LEADER_CHANGES).items()),
            "longest_write_ms": longest * 1000, "failed_writes": failed_writes, "cpu_s": members_us / 1e6,
            "client_s": generator_us / 1e6, "reasons": report["first_failures"]}


def storm(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    generator(run)
    try:
        consul_wire.allow_connections(options.clients * 3 // 2)  # a member keeps a part of its files from clients
    except cluster.Unavailable as why:
        cluster.say(f"without storm: {why}, or lower --clients")
        return []
    samples: dict[int, list[dict[str, Any]]] = {threads: [] for threads in FRONT_THREADS}
    for _ in range(options.rounds):
        for threads, rounds in samples.items():
            system = deployed.Deployed(run, "synod", (f"--front-threads={threads}",))
            rounds.append(found := measure(run, system, options.clients))
            cluster.say(f"  --front-threads {threads}: {found['clients']:,} clients served after {found['seconds']:.1f} s")
            system.stop()
    table = Table("storm", f"{options.clients:,} clients connect at once with TLS to the leader of three members from `synod init`, and "
                  f"read a key; total and CPU times are medians of {options.rounds}, the rest is the worst round", [
                      ("threads", "connection threads", "d"), ("clients", "clients served", ",d"), ("seconds", "total time (s)", ".1f"),
                      ("failed", "failed first attempts", ",d"), ("leader_changes", "leader changes", ".0f"),
                      ("longest_write_ms", "longest write (ms)", ",.0f"), ("failed_writes", "failed writes", ",d"),
                      ("cpu_s", "members' CPU (s)", ".1f"), ("client_s", "generator's CPU (s)", ".1f")])
    for threads, rounds in samples.items():
        table.add(threads=threads, clients=min(found["clients"] for found in rounds),
                  **{key: suites.median(rounds, key) for key in ("seconds", "cpu_s", "client_s")},
                  **{key: max(found[key] for found in rounds) for key in ("failed", "leader_changes", "longest_write_ms", "failed_writes")})
        for reason, count in max(rounds, key=lambda found: int(found["failed"]))["reasons"].items():
            table.note(f"With {threads} connection threads, {count:,} first attempts failed ({reason}).")
    return [table]
