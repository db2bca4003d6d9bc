"""The overload suite: a small client beside one that floods the same member with large puts."""
import argparse
import json
import signal
import subprocess
import time
from typing import Any

import cluster
import suites
import systems
from table import Table

FLOOD = ["--connections", "32", "--streams", "100", "--value-size", "100000", "--values", "random", "--keys", "100"]
RATE = 50
SMALL = ["--rate", str(RATE), "--streams", "1000", "--prefix", "small/"]
SETTLE_S = 1
QUOTA = ["--quota-backend-bytes", "8000000000"]


def begin(run: cluster.Run, endpoint: str, *flags: str) -> "subprocess.Popen[bytes]":
    process: subprocess.Popen[bytes] = run.spawn(
        [run.binary, "bench", "put", "--endpoints", endpoint, *flags, "--json", "--quiet"],
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    return process


def result(process: "subprocess.Popen[bytes]") -> Any:
    return next(iter(json.loads(process.communicate()[0])["operations"].values()))


def one_round(run: cluster.Run, name: str, extra: list[str], seconds: int) -> dict[str, float]:
    system = systems.start(run, name, extra=[*QUOTA, *extra])
    leader = system.leader_first()[0]
    flooder = begin(run, leader, *FLOOD, "--duration", "120s")
    time.sleep(SETTLE_S)
    small = result(begin(run, leader, *SMALL, "--total", str(RATE * seconds)))  # a total, so that the slowest puts count too
    flooder.send_signal(signal.SIGINT)
    flood = result(flooder)
    system.stop()
    return {"errors": small["errors"], "flood": flood["per_second"],
            **({"p50_ms": small["p50_us"] / 1000, "p99_ms": small["p99_us"] / 1000} if small["done"] else {})}


def overload(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    variants: dict[str, tuple[str, list[str]]] = {
        "synod": ("synod", []), "synod --fair-admission=false": ("synod", ["--fair-admission=false"]),
        **({"etcd": ("etcd", [])} if "etcd" in options.peers else {})}
    rounds = [{label: one_round(run, name, extra, options.seconds) for label, (name, extra) in variants.items()}
              for _ in range(options.rounds)]
    table = Table("overload", f"{RATE} small puts a second for {options.seconds} s beside 3,200 puts of 100 KB in flight, both at the "
                  f"leader of three members; errors of all {options.rounds} rounds, otherwise medians",
                  [("system", "system", ""), ("errors", "errors", ",.0f"), ("p50_ms", "p50 (ms)", ",.0f"),
                   ("p99_ms", "p99 (ms)", ",.0f"), ("flood", "flood puts/s", ",.0f")])
    for label in variants:
        samples = [each[label] for each in rounds]
        table.add(system=label, errors=sum(sample["errors"] for sample in samples),
                  **{key: suites.median(samples, key) for key in ("p50_ms", "p99_ms", "flood")})
    return [table]
