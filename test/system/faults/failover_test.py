#!/usr/bin/python3
"""For how long do writes stand still when the leader goes?

A writer for each member writes one thing after the other. The leader is killed (SIGKILL) again and
again, then stopped (SIGSTOP) a few times; the pause is the longest time between two writes that
succeeded. Figures only: this fails when writes do not come back within a minute, not when they are slow.
"""
import json
import os
import statistics
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))


import cluster
from leader_loss import lose_leaders


def summary(name, pauses):
    text = (f"{name}: median {statistics.median(pauses) * 1000:.0f} ms, "
            f"lowest {min(pauses) * 1000:.0f}, highest {max(pauses) * 1000:.0f}, of {len(pauses)}")
    cluster.say(text)
    return text


def test(run):
    killed, stopped = lose_leaders(run.cluster().start(), run.arguments.kills, run.arguments.stops).values()
    figures = {"system": run.system, "kill_ms": [round(p * 1000) for p in killed],
               "stop_ms": [round(p * 1000) for p in stopped]}
    cluster.say(json.dumps(figures))
    lines = [summary("leader killed", killed)] + ([summary("leader stopped", stopped)]
                                                  if stopped else [])
    cluster.say("; ".join(lines))


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--kills", type=int, default=cluster.by_level(5, 8, 200))
    parser.add_argument("--stops", type=int, default=cluster.by_level(1, 2, 20))
    cluster.main(test, parser.parse_args(sys.argv[1:]))
