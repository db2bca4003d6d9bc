#!/usr/bin/python3
"""The documented interface of earlier releases is still there.

interface/record/ lists it, one fact per line. Each collector in interface/ observes one part of a build.
New facts pass; a recorded fact that is no longer observed fails. At a release, --record adds the new facts that
the release documents (interface/documented.py).
The check runs each collector once, so a collector must wait for the state in which its facts show.
"""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from interface import c_library, commands, deployment, flags, members, protocol, python_module, record, shards, tools
from interface.build import Build
from interface.documented import Documentation

PARTS = {"flags": flags, "commands": commands, "tools": tools, "members": members, "shards": shards, "deployment": deployment,
         "protocol": protocol, "c_library": c_library, "python_module": python_module}
RECORDINGS = 3


def missing_facts(build, part):
    recorded = record.read(part)
    if not recorded:
        raise cluster.Failure(f"{record.path(part)} is missing or empty")
    return recorded - PARTS[part].collect(build, recorded)


def add_facts(build, documentation, part):
    """Only facts that every recording observes are recorded, so that the check does not depend on timing."""
    stable = set.intersection(*(PARTS[part].collect(build, record.read(part)) for _ in range(RECORDINGS)))
    cluster.say(f"  {part}: {record.add(part, set(filter(documentation.shows, stable)))} facts added")


def test(run):
    build = Build(run, run.arguments.build or os.path.dirname(run.binary), discover=run.arguments.record)
    parts = run.arguments.part or list(PARTS)
    if run.arguments.record:
        documentation = Documentation(build)
        cluster.side_by_side([lambda part=part: add_facts(build, documentation, part) for part in parts], 570)
        build.discover = False
    check = cluster.Checks()
    for part, missing in zip(parts, cluster.side_by_side([lambda part=part: missing_facts(build, part) for part in parts], 570)):
        check(f"{part}: {len(record.read(part))} recorded facts", not missing,
              "\n          ".join(f"removed or changed: {fact}" for fact in sorted(missing)))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--build", help="the CMake build directory that has libsynod (default: the directory of --binary)")
    parser.add_argument("--part", action="append", choices=list(PARTS), help="only this part; may be repeated")
    parser.add_argument("--record", action="store_true", help="add new documented facts to the record, then check; never removes a fact")
    cluster.main(test, parser.parse_args())
