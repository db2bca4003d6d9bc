"""The consul-growth suite: a member's CPU time for each request of Consul's API, in a small and in a large store."""
import argparse

import cluster
import consul_growth
from table import Table

SIZES = (1000, 100000)


def measure(run: cluster.Run, shape: str) -> Table:
    table = Table("consul-growth-" + shape.replace(" ", "-"), f"CPU time of one member by the number of instances and keys: {shape}", [
        ("what", "request", ""), ("small", f"at {SIZES[0]:,} (µs)", ",.0f"), ("large", f"at {SIZES[1]:,} (µs)", ",.0f"),
        ("ratio", "ratio", ".1f")])
    store, costs = consul_growth.Store(run, shape), []
    for size in SIZES:
        store.grow(size)
        costs.append({**store.costs_us({**store.reads(), **store.writes()}),
                      **{what: store.cost_us(work, 1) for what, work in store.periodic().items()}})
    store.stop()
    for what, small in costs[0].items():
        table.add(what=what, small=small, large=costs[1][what], ratio=costs[1][what] / small)
    return table


def consul_growth_suite(run: cluster.Run, _: argparse.Namespace) -> list[Table]:
    return [measure(run, shape) for shape in consul_growth.SHAPES]
