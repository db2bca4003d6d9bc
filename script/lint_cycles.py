"""Finds cycles for script/lint: between modules, and between the files or the folders of src/replica.

The layers step passes includes. The cycles step reads the symbol tables of the built objects, so taking a function's
address counts like calling it.
"""

import glob
import graphlib
import os
import subprocess
from collections.abc import Callable, Iterator
from typing import NamedTuple

REPLICA = "src/replica"
# The one allowed cycle: the machine calls the services through the table in src/service/table.c.
SERVICE_TABLE = {"services", "services_end"}


class Reference(NamedTuple):
    user: str
    symbol: str
    definer: str


def objects_of(build: str, sources: list[str]) -> dict[str, str]:
    """source -> its object, for those that are built into a module's library"""
    built = glob.glob(f"{glob.escape(build)}/CMakeFiles/synod_*.dir/src/**/*.c.o", recursive=True)
    newest = {path.rpartition(".dir/")[2].removesuffix(".o"): path for path in sorted(built, key=os.path.getmtime)}
    return {source: newest[source] for source in sources if source in newest}


def symbols(objects: dict[str, str], selection: str) -> Iterator[tuple[str, str]]:
    """(source, symbol)"""
    sources = {path: source for source, path in objects.items()}
    done = subprocess.run(["nm", "--print-file-name", "--extern-only", "--format=posix", selection, *sources],
                          capture_output=True, text=True, check=True)
    for line in done.stdout.splitlines():
        path, _, symbol = line.rpartition(": ")
        yield sources[path], symbol.split()[0]


def references(objects: dict[str, str]) -> list[Reference]:
    definers = {name: source for source, name in symbols(objects, "--defined-only")}
    return [Reference(source, name, definers[name]) for source, name in symbols(objects, "--undefined-only") if name in definers]


def part_of(source: str) -> str:
    """The folder directly below the module. A file outside any such folder is a part by itself."""
    return f"{REPLICA}/{os.path.relpath(source, REPLICA).split('/')[0]}"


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


def include_findings(includes: list[Reference], module_of: Callable[[str], str]) -> Iterator[str]:
    if cycle := find_cycle(includes, module_of):
        path = "; ".join(f"{edge.user} includes {edge.symbol}" for edge in cycle)
        yield f"{cycle[0].user}:1: layers: cycle between modules: {path}; move what they share into a lower module"


def call_finding(kind: str, cycle: list[Reference], remedy: str) -> str:
    path = "; ".join(f"{edge.user} uses {edge.symbol} of {edge.definer}" for edge in cycle)
    return f"{cycle[0].user}:1: cycles: call cycle between {kind}: {path}; {remedy}"


def findings(build: str, sources: list[str]) -> Iterator[str]:
    objects = objects_of(build, sources)
    missing = [source for source in sources if source not in objects and not source.endswith("/main.c")]
    if missing:
        yield f"{missing[0]}:1: cycles: it is not built in {build}; build it, or set SYNOD_LINT_BUILD"
        return
    found = [reference for reference in references(objects) if reference.symbol not in SERVICE_TABLE]
    if cycle := find_cycle(found, lambda source: objects[source].rpartition(".dir/")[0]):
        yield call_finding("modules", cycle, "move what they share into a lower module")
    inside = [edge for edge in found if edge.user.startswith(f"{REPLICA}/") and edge.definer.startswith(f"{REPLICA}/")]
    groupings: dict[str, Callable[[str], str]] = {"files": str, "parts": part_of}
    for kind, node_of in groupings.items():
        if cycle := find_cycle(inside, node_of):
            yield call_finding(kind, cycle, "return a value and let the loop act on it")
            return
