#!/usr/bin/python3
"""The cluster goes on with another consensus engine, again and again, and clients hardly notice.

A client at each member writes one thing after the other and reads it back, while the engine is
changed by `synod member engine`. No request may fail; how long the slowest write waited is told. In
the end all members agree on every key.
"""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from cluster import ENGINES
from engine_rounds import member_engine
from writers import Pulse, Writer


def test(run):
    made = run.cluster().start()
    pulse = Pulse(run.folder, 0.5)
    writers = [Writer(m, pulse) for m in made.members]
    for thread in [pulse, *writers]:
        thread.start()
    took = []
    before = member_engine(run, made.members[0])
    for number in range(run.arguments.changes):
        stride = 1 + number // len(ENGINES) % (len(ENGINES) - 1)  # all in a row first, then from each to each
        wanted = ENGINES[(ENGINES.index(before["engine"]) + stride) % len(ENGINES)]
        began = time.monotonic()
        now = member_engine(run, made.members[number % 3], wanted)
        took.append(time.monotonic() - began)
        if now["engine"] != wanted or now["era"] != before["era"] + 1 or now["slot"] <= before["slot"]:
            raise cluster.Failure(f"{before} became {now}")
        before = now
        time.sleep(run.arguments.pause)
    for writer in writers:
        writer.running = False
    for writer in writers:
        writer.join()
    made.settle()
    slowest = max(w.longest for w in writers)
    failures = [text for writer in writers for text in writer.failures]
    text = (f"{run.arguments.changes} changes, in the median in {sorted(took)[len(took) // 2] * 1000:.0f}"
            f" ms; {sum(w.count for w in writers)} writes, {len(failures)} failed, the slowest in "
            f"{slowest * 1000:.0f} ms")
    if failures:
        raise cluster.Failure(f"{text}; {failures[0]}")
    cluster.say(text)


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--changes", type=int, default=cluster.by_level(5, 40, 1000))
    parser.add_argument("--pause", type=float, default=0.1, help="seconds between two changes")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
