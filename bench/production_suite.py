"""The production suite: the puts and linearizable gets of the load suite, on a cluster from `synod init`."""
import argparse

import deployed  # isort: skip (it puts the test harness on the path)
import cluster
import generators
import large_suite
import suites
from table import Table


def production(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    samples = large_suite.Samples()
    for _ in range(options.rounds):
        for name in suites.beside_etcd(options):
            system = deployed.Deployed(run, name)
            for load in suites.PUTS + suites.LINEARIZABLE_GETS:
                samples.add(load.name, name, generators.steady(run, system, load.load, options.seconds, *load.flags, *system.bench_flags()))
            system.stop()
    return samples.medians(Table(
        "production", f"Puts and gets of {suites.VALUE} B, {suites.KEYS:,} keys, three members from `synod init` (TLS, authentication, "
        f"default threads), as the user `app` on all members; medians of {options.rounds}", suites.LOAD_COLUMNS))
