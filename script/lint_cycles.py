"""The cycles step of script/lint: no call cycle between the files of src/replica, or between its folders.

It reads the symbol tables of the built objects, so taking a function's address counts like calling it.
"""

import graphlib
import os
import subprocess
from collections.abc import Callable, Iterator
from typing import NamedTuple

MODULE = "src/replica"


class Reference(NamedTuple):
    user: str
    symbol: str
    definer: str


def object_of(build: str, source: str) -> str:
    return f"{build}/CMakeFiles/synod_replica.dir/{source}.o"


def symbols(path: str, selection: str) -> list[str]:
    done = subprocess.run(["nm", "--extern-only", "--format=posix", selection, path], capture_output=True, text=True, check=True)
    return [line.split()[0] for line in done.stdout.splitlines()]


def references(build: str, sources: list[str]) -> list[Reference]:
    definers = {name: source for source in sources for name in symbols(object_of(build, source), "--defined-only")}
    return [Reference(source, name, definers[name])
            for source in sources for name in symbols(object_of(build, source), "--undefined-only") if name in definers]


def part_of(source: str) -> str:
    """The folder directly below the module. A file outside any such folder is a part by itself."""
    return f"{MODULE}/{os.path.relpath(source, MODULE).split('/')[0]}"


def find_cycle(found: list[Reference], node_of: Callable[[str], str]) -> list[Reference]:
    """One reference for each edge of a cycle, in the direction of the calls; empty if there is no cycle."""
    edges: dict[str, dict[str, Reference]] = {}
    for reference in found:
        user, definer = node_of(reference.user), node_of(reference.definer)
        if user != definer:
            edges.setdefault(user, {}).setdefault(definer, reference)
    try:
        graphlib.TopologicalSorter(edges).prepare()
    except graphlib.CycleError as error:
        nodes = error.args[1][::-1]
        return [edges[nodes[i]][nodes[i + 1]] for i in range(len(nodes) - 1)]
    return []


def findings(build: str, sources: list[str]) -> Iterator[str]:
    missing = [source for source in sources if not os.path.exists(object_of(build, source))]
    if missing:
        yield f"{missing[0]}:1: cycles: {object_of(build, missing[0])} is not built; build it, or set SYNOD_LINT_BUILD"
        return
    found = references(build, sources)
    groupings: dict[str, Callable[[str], str]] = {"files": str, "parts": part_of}
    for kind, node_of in groupings.items():
        cycle = find_cycle(found, node_of)
        if cycle:
            path = "; ".join(f"{edge.user} uses {edge.symbol} of {edge.definer}" for edge in cycle)
            yield f"{cycle[0].user}:1: cycles: call cycle between {kind}: {path}; return a value and let the loop act on it"
            return
