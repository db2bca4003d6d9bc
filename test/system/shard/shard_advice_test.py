#!/usr/bin/python3
"""A split that fails prints only advice that works."""
import os
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import disks
import shards
from apply_site import says
from backups import restore
from shards import PREFIX, endpoints, get, put, start

KEY = PREFIX + b"k"


def shard(run, command, source, target, *flags):
    return shards.synod(run, "shard", command, PREFIX.decode(), "--endpoints", endpoints(source), "--to", endpoints(target), *flags)


def overtaken(run, check):
    source, loser, winner = start(run), start(run), start(run)
    put(source.members[0].api, KEY)
    relay = shards.Relay(run, source, "before", "Freeze")
    mover = relay.wait(shards.split(run, PREFIX, relay, loser))
    shards.split(run, PREFIX, source, winner).finish()
    relay.release()
    check.equal("a split to another target fails, and says why once", (mover.wait(), mover.output().count("to another target")), (1, 1))
    check("it advises no rerun", "again" not in mover.output(), mover.output())
    check.equal("the first target is the owner", shards.writable(PREFIX, source, loser, winner), [winner])


def two_owners(run, check):
    source, target = start(run), start(run)
    put(source.members[0].api, KEY)
    source.as_root("snapshot", "save", backup := os.path.join(run.folder, "before.db"))
    shards.split(run, PREFIX, source, target).finish()
    source.stop()
    shutil.rmtree(source.members[0].data)
    restore(run, source, backup)
    source.start()
    status, text = shard(run, "split", source, target, "--timeout=60s")
    says(check, "a split from a restored source names the repair", (status, text), 1, "two owners", "synod shard repair")
    check("it advises no rerun", "again" not in text, text)
    says(check, "the repair works", shard(run, "repair", source, target, "--force", "--timeout=60s"), 0)
    check.equal("the target is the owner", shards.writable(PREFIX, source, target), [target])


def slow_link(run, check):
    source, target = start(run), start(run, proxied=True)
    value = os.urandom(800_000)
    put(source.members[0].api, KEY, value)
    target.proxy.slow("clients", "m1", rate=200_000)
    far = target.members[0].far_endpoint
    status, text = shard(run, "split", source, far, "--timeout=2s")
    says(check, "a value needs longer than the timeout", (status, text.splitlines()[-1]), 5, "raise --timeout", "synod status")
    check("a retry names the remedy too", any("trying again" in line and "--timeout" in line for line in text.splitlines()), text)
    says(check, "a longer timeout works", shard(run, "split", source, far, "--timeout=60s"), 0)
    check("the value has arrived", get(target.members[0].api, KEY) == value)


def long_history(run, check):
    source, target = start(run), start(run, extra=["--quota-backend-bytes", "2000000"])
    for _ in range(40):
        put(source.members[0].api, KEY, os.urandom(100_000))
    status, text = shard(run, "split", source, target, "--check")
    says(check, "a history that may not fit needs a larger quota", (status, text), 0, "with its history", "--quota-backend-bytes")
    check("it advises no compaction, which would cancel watches", "compact" not in text, text)


def full_source(run, check):
    source = run.cluster(1, name="full-source")
    member = source.members[0]
    if not disks.start_nearly_full(source):
        return
    cluster.wait_until("the status shows it", lambda: "low disk" in cluster.http_get(f"{member.client_url}/status.json", 60)[1])
    says(check, "the check names the source's disk", shard(run, "split", source, start(run), "--check"), 0, "the disk of the source's")


PARTS = {part.__name__: part for part in (overtaken, two_owners, slow_link, long_history, full_source)}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args())
