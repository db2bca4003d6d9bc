#!/usr/bin/python3
"""Members on three sides of the earth, with the timings that they have by default: 235 ms for a round
trip between any two. They elect a leader and serve; one that comes back gets what it missed about as
fast as if it were near; and a leader that dies is replaced.
"""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api

ONE_WAY = 0.1175
MEGABYTES = 60


def write(member, key, megabytes):
    value = b"v" * 1_000_000
    with api.Api(member.endpoint) as one:
        for first in range(0, megabytes, 4):
            calls = [one.Put.future(api.PutRequest(key=b"%s-%d" % (key, i), value=value),
                                    timeout=60, wait_for_ready=True)
                     for i in range(first, min(first + 4, megabytes))]
            for call in calls:
                call.result()


def holds(member, key):
    with api.Api(member.endpoint) as one:
        return one.Range(api.RangeRequest(key=key, serializable=True), timeout=10).count == 1


def catches_up(made, check, member, key, story):
    """The member is down; the others write."""
    other = next(m for m in made.members if m is not member)
    write(other, key, MEGABYTES)
    began = time.monotonic()
    member.start()
    cluster.wait_until(f"{member.name} catches up", lambda: member.healthy() and
                       holds(member, b"%s-%d" % (key, MEGABYTES - 1)), 120)
    took = time.monotonic() - began
    cluster.say(f"  {story}: {MEGABYTES / took:.1f} MB/s, start and election included")
    check(f"{story}: in less than 15 s", took < 15, f"{took:.1f} s")


def test(run):
    check = cluster.Checks()
    made = run.cluster(proxied=True)
    for a in made.members:
        for b in made.members:
            if a is not b:
                made.proxy.slow(a.name, b.name, delay=ONE_WAY)
    began = time.monotonic()
    made.start()
    took = time.monotonic() - began
    cluster.say(f"  all serve after {took:.1f} s")
    check("they serve within ten seconds", took < 10, f"{took:.1f} s")

    m3 = made.members[2]
    m3.kill()
    catches_up(made, check, m3, b"log", "from the log")
    leader = made.leader()
    leader.kill()
    began = time.monotonic()
    write(next(m for m in made.members if m is not leader), b"after", 1)
    took = time.monotonic() - began
    check("a killed leader is replaced", took < 8, f"{took:.1f} s")
    leader.start()
    made.stop()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
