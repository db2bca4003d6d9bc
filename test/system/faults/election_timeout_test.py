#!/usr/bin/python3
"""A frozen leader is replaced well before the default election timeout, unless that timeout is set explicitly.

On a busy machine members wait longer on purpose. So the fast case is skipped if it was slow while this process, or a sync
on the members' disk, was stalled too.
"""
import os
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import leader_loss
from stalls import Stalls

FAST, SLOW = 0.6, 0.8  # seconds without a write
STALL = 0.03  # members that are stalled for this long wait noticeably longer


def pause_after_freeze(made):
    pauses = leader_loss.lose_leaders(made, 0, 1)[signal.SIGSTOP]
    made.stop()
    return pauses[0]


def by_default(run, check):
    made = run.cluster(name="default").start()
    with Stalls(run.folder) as stalls:
        pause = leader_loss.lose_leaders(made, 0, 1)[signal.SIGSTOP][0]
    made.stop()
    if pause >= FAST and stalls.longest > STALL:
        cluster.skip_part(f"fast failover needs a quieter machine: {stalls}")
    else:
        check("with default flags, a frozen leader is replaced quickly", pause < FAST, f"writes resumed after {pause * 1000:.0f} ms")


def by_flag(run):
    return run.cluster(name="flag", extra=["--election-timeout=1000"]).start()


def by_environment(run):
    return run.cluster(name="environment", server=["env", "ETCD_ELECTION_TIMEOUT=1000", *run.server]).start()


def by_file(run):
    """A member with a configuration file ignores its other flags."""
    made = run.cluster(name="file")
    for member in made.members:
        words = [part for word in member.flags() for part in (word.split("=", 1) if word.startswith("--") else [word])]
        path = os.path.join(made.folder, f"{member.name}.yml")
        with open(path, "w", encoding="utf-8") as file:
            file.writelines(f"{flag[2:]}: {value}\n" for flag, value in zip(words[::2], words[1::2]))
            file.write("election-timeout: 1000\n")
        member.start("--config-file", path)
    return made.wait_ready()


def test(run):
    check = cluster.Checks()
    by_default(run, check)
    for source, start in (("a flag", by_flag), ("the environment", by_environment), ("a file", by_file)):
        pause = pause_after_freeze(start(run))
        check(f"a timeout from {source} is fixed", pause > SLOW, f"writes resumed after {pause * 1000:.0f} ms")
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
