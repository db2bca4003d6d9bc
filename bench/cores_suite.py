"""The cores suite: the CPU time that a read of pods costs Synod's core thread, beside the totals of Synod and etcd.

The core thread limits a member on any number of cores, so this says more about larger machines than a rate does.
"""
import argparse
import contextlib
from typing import NamedTuple

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import generators
import large_suite
import suites
from large_suite import MB, VALUE, Figures
from lists_suite import PAGE, fill_pods
from table import Table
from tls_setup import Authority

FRONT_THREADS = 2
CONNECTIONS = 8


class Read(NamedTuple):
    name: str
    secure: bool
    operation: str
    streams: int
    requests: int  # in a round, for each of --seconds


READS = [Read(f"page of {PAGE} pods", False, "range", 1, 40), Read("get of a pod", False, "get", 1, 2000),
         Read("get of a pod", False, "get", 8, 4000), Read(f"page of {PAGE} pods, TLS", True, "range", 1, 40)]


def measure(system: systems.EtcdLike, read: Read, total: int, flags: list[str]) -> Figures:
    """Microseconds per request. A fixed number of requests leaves none in flight that would cost time without being counted."""
    span = ["--span", str(PAGE)] if read.operation == "range" else []
    before, spent = system.thread_seconds()["core"], generators.Spent(system)
    report = generators.synod_bench(system.run, system, (read.operation, CONNECTIONS, read.streams), 60, "--total", str(total),
                                    "--warmup", "0s", "--leader-only", "--timeout", "60s", *span, *flags, whole=True)
    if report["series"]["done"] != total:
        raise cluster.Failure(f"{system.name} answered {report['series']['done']} of {total} requests")
    return {"core": (system.thread_seconds()["core"] - before) * 1e6 / total, "total": spent.per_request(total)[0]}


def compare(started: dict[str, systems.EtcdLike], read: Read, options: argparse.Namespace, flags: list[str]) -> list[Figures]:
    """A row for each build of Synod. Ratios are taken within a round, because the machine's speed drifts between rounds."""
    for system in started.values():
        measure(system, read, read.requests, flags)  # warm-up
    rounds: dict[str, list[Figures]] = {label: [] for label in started if label != "etcd"}
    for _ in range(options.rounds):
        found = {label: measure(system, read, read.requests * options.seconds, flags) for label, system in started.items()}
        etcd = found["etcd"]["total"] if "etcd" in found else None
        cluster.say(f"  {read.name}: " + ", ".join(f"{label} {figures['total']:,.0f} us" for label, figures in found.items()))
        for label, samples in rounds.items():
            own = found[label]
            samples.append({**own, "etcd": etcd, "core_ratio": suites.ratio(own["core"], etcd),
                            "total_ratio": suites.ratio(own["total"], etcd)})
    return [{"request": read.name + ("" if label == "synod" else f" ({label})"), "load": suites.shape_name(CONNECTIONS, read.streams),
             **{key: suites.median(samples, key) for key in samples[0]}}
            for label, samples in rounds.items()]


def cores(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    keys = max(large_suite.data_size(options, 100 * MB) // VALUE, 2 * PAGE)
    large_suite.require(run, "cores", memory=20 * keys * VALUE, disk=25 * keys * VALUE)
    authority = Authority(run.folder, "cores")
    authority.issue("member")
    certificates = ["--cacert", authority.path, *authority.issue("client")]
    variants = {name: (name, None) for name in suites.beside_etcd(options)}
    if options.baseline:
        variants["baseline"] = ("synod", options.baseline)
    table = Table("cores", f"CPU time per request, {keys:,} pods of 10 KB, at the leader of three members, "
                  f"`--front-threads {FRONT_THREADS}`; medians of {options.rounds}",
                  [("request", "request", ""), ("load", "load", ""),
                   ("core", "Synod's core thread (µs)", ",.0f"), ("total", "Synod's total (µs)", ",.0f"),
                   ("etcd", "etcd's total (µs)", ",.0f"), ("core_ratio", "core thread / etcd", ".2f"),
                   ("total_ratio", "total / etcd", ".2f")])
    for secure in (False, True):
        client = certificates if secure else []
        with contextlib.ExitStack() as stack:
            started = {}
            for label, (name, binary) in variants.items():
                threads = [f"--front-threads={FRONT_THREADS}"] if name == "synod" else []
                extra = ["--quota-backend-bytes", str(10 * keys * VALUE), *threads]
                started[label] = stack.enter_context(large_suite.running(
                    large_suite.Secured(run, name, authority, extra, binary) if secure
                    else systems.start(run, name, extra=extra, binary=binary)))
                fill_pods(started[label], keys, client)
            for read in READS:
                if read.secure == secure:
                    for row in compare(started, read, options, ["--keys", str(keys - PAGE), *client]):  # so that every page is full
                        table.add(**row)
    return [table]
