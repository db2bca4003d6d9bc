#!/usr/bin/python3
"""Catching up over slow links, with default flags.

A member receives a snapshot over a 10 Mbit/s link that pauses for 3 s in every 10 s. The links may carry at most
1.2 times the snapshot's size. Then a write that takes longer than the election timeout crosses slow links.
"""
import glob
import itertools
import os
import re
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api

RATE = 1250000  # bytes a second
VALUE_BYTES = 100000


def synod(run, *arguments):
    subprocess.run([run.binary, *arguments], check=True, capture_output=True, timeout=300)


def make_backup(run):
    seed = run.cluster(1, name="seed").start()
    for number in range(run.arguments.megabytes * 1000000 // VALUE_BYTES):
        seed.members[0].api.Put(api.PutRequest(key=b"%d" % number, value=os.urandom(VALUE_BYTES)), timeout=30)
    path = os.path.join(run.folder, "backup.db")
    synod(run, "snapshot", "save", path, "--endpoints", seed.members[0].endpoint)
    seed.stop()
    return path


def start(run, member, binary):
    run.server = [binary or run.binary, "serve"]
    member.start()


def restored_cluster(run):
    """Its members have the data in a snapshot only."""
    backup = make_backup(run)
    made = run.cluster(3, proxied=True)
    peers = ",".join(f"{m.name}={m.advertised}" for m in made.members)
    for member in made.members:
        synod(run, "snapshot", "restore", backup, "--name", member.name, "--data-dir", member.data, "--initial-cluster", peers,
              "--initial-cluster-token", made.token, "--initial-advertise-peer-urls", member.advertised)
    for member in made.members:
        start(run, member, run.arguments.receiver if member is made.members[2] else run.arguments.source)
    return made.wait_ready()


def log_count(member, text):
    with open(member.log_path, errors="replace") as log:
        return log.read().count(text)


def bytes_sent(members):
    """As the senders count them: this includes bytes that a broken connection has lost."""
    pages = (cluster.http_get(f"{m.client_url}/metrics", 30)[1] for m in members)
    pattern = r"^etcd_network_peer_sent_bytes_total\S* (\S+)$"
    return sum(float(value) for page in pages for value in re.findall(pattern, page, re.MULTILINE))


def receive_snapshot(run, made, check):
    *sources, receiver = made.members
    lines = [pair for m in sources for pair in ((m.name, receiver.name), (receiver.name, m.name))]
    receiver.stop()
    shutil.rmtree(receiver.data)
    made.leader()
    size = max(os.path.getsize(path) for path in glob.glob(os.path.join(sources[0].data, "snap", "*.snap")))
    for line in lines:
        made.proxy.slow(*line, rate=RATE)
    before, began, paused = bytes_sent(sources), time.monotonic(), False
    receiver.joined = made.members
    start(run, receiver, run.arguments.receiver)

    def installed():
        nonlocal paused
        if paused != (1.5 <= (time.monotonic() - began) % 10 < 4.5):
            paused = not paused
            for line in lines:
                made.proxy.cut(*line, flow="hold" if paused else "pass")
        return log_count(receiver, "installed a snapshot")

    cluster.wait_until("the snapshot is installed", installed, 60 + 3 * size / RATE, 0.05)
    sent = bytes_sent(sources) - before
    made.proxy.heal()
    cluster.say(f"  {size} bytes in {time.monotonic() - began:.0f} s; {sent:.0f} bytes sent ({sent / size:.3f} times)")
    check("at most 1.2 times the snapshot was sent", size <= sent <= 1.2 * size)
    check.equal("the transfer began once", log_count(receiver, "receiving a snapshot"), 1)
    made.wait_ready()
    keys = receiver.api.Range(api.RangeRequest(key=b"\0", range_end=b"\0", count_only=True), timeout=30).count
    check.equal("the member has every key", keys, run.arguments.megabytes * 1000000 // VALUE_BYTES)


def write_large_value(run, check):
    """In a new cluster: after a bulk transfer, the proxy's socket buffers would take the whole value at once.

    All links are equally slow. If the followers had a faster one, they would rightly replace the leader after 4 s.
    """
    made = run.cluster(3, name="large", proxied=True)
    for source, sink in itertools.permutations(made.members, 2):
        made.proxy.slow(source.name, sink.name, rate=500000)
    leader = made.start().leader()
    value = os.urandom(1400000)
    before, term = bytes_sent([leader]), leader.status(30).raftTerm
    leader.api.Put(api.PutRequest(key=b"large", value=value), timeout=60)
    sent = bytes_sent([leader]) - before
    check("each follower was sent the large value once", sent < 3 * len(value), f"{sent:.0f} bytes")
    check.equal("the large value caused no election", leader.status(30).raftTerm, term)


def test(run):
    check = cluster.Checks()
    made = restored_cluster(run)
    receive_snapshot(run, made, check)
    if run.engine in ("mencius", "fastpaxos"):
        cluster.skip_part("the large write: this engine changes the term when a write is slow")
    elif not run.arguments.source and not run.arguments.receiver:
        made.stop()
        write_large_value(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--megabytes", type=int, default=4, help="size of the snapshot")
    parser.add_argument("--source", help="another version of synod for the members that serve the snapshot")
    parser.add_argument("--receiver", help="another version of synod for the member that receives it")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
