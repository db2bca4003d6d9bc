#!/usr/bin/python3
"""A long queue is as fast as one of ten entries, and takes no more memory than promised.

Two members, each alone, get the same work in turns: publish, take, settle. Compared is their processor time,
which does not depend on what else the machine does. Snapshots are not in it: they write
no more than the log does, and `synod bench queue --backlog` includes them. Memory is what the kernel counts as resident.
"""
import glob
import os
import statistics
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import streams

BODY = b"x" * 128
CONTENT = len(b"data" + BODY)
BATCH = 1000


def busy_ns(member):
    total = 0
    for path in glob.glob(f"/proc/{member.process.pid}/task/*/schedstat"):
        with open(path, encoding="ascii") as file:
            total += int(file.read().split()[0])
    return total


def rests(member):
    before = busy_ns(member)
    time.sleep(2)
    return busy_ns(member) - before < 1e7


def cost_of_a_job(member, batch, rounds):
    request, before = streams.publishing(b"q", *[BODY] * batch), busy_ns(member)
    for _ in range(rounds):
        member.api.Publish(request)
        assert all(member.api.Settle(streams.settling(member.api.Take(streams.taking(b"q", count=batch)).deliveries)).settled)
    return (busy_ns(member) - before) / batch / rounds


def growth(member, call, request, count):
    """Resident bytes for each of so many entries. The first half fills what is there in any case: buffers, and
    the recent log."""
    resident = []
    for _ in range(2):
        for _ in range(count // 2 // BATCH):
            call(request)
        resident.append(cluster.resident_bytes(member.process.pid))
    return (resident[1] - resident[0]) / (count // 2)


def test(run):
    check, entries = cluster.Checks(), run.arguments.entries
    short, long = (run.cluster(1, ["--quota-backend-bytes", "-1"], name).start().members[0] for name in ("short", "long"))
    for member in short, long:
        member.api.Configure(streams.queue(b"q"))
        member.api.Publish(streams.publishing(b"q", *[BODY] * 10))
    each = growth(long, long.api.Publish, streams.publishing(b"q", *[BODY] * BATCH), entries) - CONTENT
    check(f"an entry takes {each:.0f} bytes beside its content", each <= 150)
    cluster.wait_until("the snapshot of the filling is written", lambda: rests(long), 600)
    for batch, rounds in (10, 20), (BATCH, 1):  # the second leaves little but the work on the queue itself
        pairs = [(cost_of_a_job(short, batch, rounds), cost_of_a_job(long, batch, rounds)) for _ in range(41)]
        few, many = (statistics.median(costs) / 1000 for costs in zip(*pairs))
        check(f"in batches of {batch}, a job takes {few:.2f} us behind 10 entries and {many:.2f} us behind {entries}",
              many < 1.3 * few)
    each = growth(long, long.api.Take, streams.taking(b"q", count=BATCH), entries // 5)
    check(f"a pending entry takes {each:.0f} bytes more", each <= 200)
    full = streams.metric(long, "etcd_mvcc_db_total_size_in_bytes")
    check("the member's size shows it", full > entries * CONTENT)
    long.api.Delete(api.DeleteRequest(stream=b"q"))
    cluster.wait_until("a deleted queue gives its memory back",
                       lambda: streams.metric(long, "etcd_mvcc_db_total_size_in_bytes") < full / 100, 300, 0.2)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--entries", type=int, default=5000000)
    cluster.main(test, parser.parse_args())
