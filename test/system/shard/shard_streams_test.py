#!/usr/bin/python3
"""A split or a live import does not part streams from their keys unless that is accepted, and never cuts a pattern in two."""
import json
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import shards
from shards import PREFIX, put

RECORD = json.dumps({"format": 1, "position": "1-0", "slot": 0, "size": 0, "sha256": "0" * 64}).encode()  # doc/formats/state-machine.md
ACCEPT = "--accept=streams"


def publish(run, made, *names):
    for name in names:
        status, said = shards.synod(run, "topic", "publish", name, "entry", "--timeout=60s", "--endpoints", shards.endpoints(made))
        if status != 0:
            raise cluster.Failure(said)


def importing(run, source, target, *flags):
    return shards.Mover(run, "import", shards.endpoints(source), "--live", "--endpoints", shards.endpoints(target), *flags)


def refused(check, what, mover, *words, absent="no such text"):
    status, said = mover.wait(), mover.output()
    check(what, status == 1 and all(word in said for word in words) and absent not in said, said)


def streams(run, check):
    source, target = shards.start(run), shards.start(run)
    publish(run, source, "app/jobs", "app/audit/log", "apple")
    put(source.members[0].api, b"app/audit/snapshot", b"not a record")
    refused(check, "--check names the streams", shards.split(run, PREFIX, source, target, "--check"), "app/jobs", absent="apple")
    refused(check, "so does the split", shards.split(run, PREFIX, source, target), "app/jobs", "app/audit/log", ACCEPT)
    refused(check, "and a live import", importing(run, source, target), "apple", ACCEPT)
    check.equal("nothing has begun", shards.states(run, source, target), ([], None))
    shards.split(run, PREFIX, source, target, ACCEPT).finish()
    publish(run, source, "app/jobs")
    shards.split(run, PREFIX, source, target).finish()  # a rerun is not refused


def state_machines(run, check):
    source, target = shards.start(run), shards.start(run)
    publish(run, source, *(f"app/a{number}" for number in range(100)), "app/visits/log")  # on the second page
    put(source.members[0].api, b"app/visits/snapshot", RECORD)
    for prefix in PREFIX, b"app/visits/", b"app/visits/snap", b"app/visits/lock/":
        refused(check, f"there is no override for a state machine, with the prefix {prefix}",
                shards.split(run, prefix, source, target, ACCEPT), "state machines", '"app/visits"', absent="--accept")
    refused(check, "nor in a live import", importing(run, source, target, ACCEPT), '"app/visits"')
    shards.split(run, b"app/visits/results/", source, target).finish()


def barriers(run, check):
    source, target = shards.start(run), shards.start(run)
    put(source.members[0].api, b"app/run", b"phase 2")
    for prefix in b"app/run/", b"app/run/2", b"app/run/2/":
        refused(check, f"the prefix {prefix} would cut a barrier in two", shards.split(run, prefix, source, target), 'barrier "app/run"')
    shards.split(run, b"app/run/results/", source, target).finish()


def late_stream(run, check):
    source, target = shards.start(run), shards.start(run)
    relay = shards.Relay(run, source, "before", "Freeze")
    mover = relay.wait(shards.split(run, PREFIX, relay, target))
    publish(run, source, "app/late")
    relay.release()
    refused(check, "a stream that appears after the check", mover, "app/late")
    check("the source still accepts writes", shards.writable(PREFIX, source, target) == [source])


PARTS = {part.__name__: part for part in (streams, state_machines, barriers, late_stream)}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args())
