#!/usr/bin/python3
"""Automatic compaction goes on through leader changes, restarts and wrong clocks, and never removes history within the retention."""
import functools
import itertools
import os
import sys
import time
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import etcd_api as pb
import grpc

RETENTION = 5
FLAGS = ["--auto-compaction-retention", f"{RETENTION}s"]


def put(made):
    """The revision of a new version, and a time before it was written."""
    began = time.monotonic()

    def attempt():
        try:
            with pb.Api(made.leader().endpoint) as api:
                return api.Put(pb.PutRequest(key=b"k"), timeout=5).header.revision
        except grpc.RpcError:
            return None
    return cluster.wait_until("a write", attempt), began


def compacted(made, revision):
    try:
        with pb.Api(made.leader().endpoint) as api:
            api.Range(pb.RangeRequest(key=b"k", revision=revision), timeout=5)
    except grpc.RpcError as error:
        return "compacted" in error.details()
    return False


def restart(made, meanwhile=lambda: None):
    for member in made.members:
        member.kill()
    meanwhile()
    made.start()


def survives(check, made, what, disturb):
    """A revision may be compacted once the next one is older than the retention."""
    writes, early = [put(made)], []
    while not compacted(made, writes[0][0]) and len(writes) < 20:
        disturb()
        writes.append(put(made))
        time.sleep(1)
        early += [revision for (revision, _), (_, replaced) in itertools.pairwise(writes)
                  if compacted(made, revision) and time.monotonic() - replaced < RETENTION]
    check(f"compaction survives {what}", compacted(made, writes[0][0]))
    check.equal(f"nothing is compacted early after {what}", early, [])


def foreign_samples(check, run, source):
    """Old samples of high revisions must not be applied to another history."""
    samples = Path(source.data, "compaction-samples").read_bytes()
    made = run.cluster(1, FLAGS, name="other").start()
    for what, contents in (("another member's", samples), ("a damaged", samples[:-1]), ("an empty", b"")):
        first, began = put(made)
        for _ in range(50):
            put(made)
        restart(made, lambda contents=contents: Path(made.members[0].data, "compaction-samples").write_bytes(contents))
        time.sleep(1.5)
        check(f"{what} file is ignored", not compacted(made, first) or time.monotonic() - began > RETENTION)


def wrong_clocks(check, run):
    """The wall clock is wrong by a day for a few ticks of the compactor, while the member runs or when it starts."""
    clock = Path(run.folder, "clock")
    server = ["env", *(f"{name}={value}" for name, value in archives.wrong_clock(run, clock).items()), *run.server]

    def disturb(made, error, restarts):
        archives.set_clock(clock, error)
        if restarts:
            restart(made)
        put(made)
        time.sleep(RETENTION / 4)
        archives.set_clock(clock, 0)

    for error, restarts in itertools.product((86400, -86400), (False, True)):
        made = run.cluster(1, FLAGS, name=f"clock{error}{restarts}", server=server).start()
        survives(check, made, f"a clock error of {error} s{' at a start' * restarts}", functools.partial(disturb, made, error, restarts))
        made.stop()


def test(run):
    check, made = cluster.Checks(), run.cluster(3, FLAGS).start()
    turns = itertools.cycle(made.members)
    survives(check, made, "leader changes", lambda: made.make_leader(next(turns)))
    survives(check, made, "kills of all members", lambda: restart(made))
    made.stop()
    foreign_samples(check, run, made.members[0])
    wrong_clocks(check, run)
    made = run.cluster(1, ["--auto-compaction-mode", "revision", "--auto-compaction-retention", "3"], name="revisions").start()
    last = [put(made)[0] for _ in range(10)][-1]
    restart(made)
    cluster.wait_until("a compaction by revision soon after a start", lambda: compacted(made, last - 4), 30)
    check("3 revisions are kept", not compacted(made, last - 3))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
