#!/usr/bin/python3
"""synod import zookeeper from files: compressed snapshots are read, and gaps are refused."""
import gzip
import os
import struct
import sys
import zlib

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute
from backups import tool
from zookeeper_import import Synod, sized, snapshot

E1, E2 = 1 << 32, 2 << 32


def stat(zxid, creates=0, pzxid=None):
    """czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion and owner, as a digest covers them."""
    return struct.pack(">5q3iq", zxid, zxid, zxid if pzxid is None else pzxid, 0, 0, 0, creates, 0, 0)


def digest(*nodes):
    parts = [stat(0, len(nodes), nodes[-1][1]), b"/zookeeper" + stat(0), *(path + stat(zxid) for path, zxid in nodes)]
    return struct.pack(">iq", 2, sum(map(zlib.crc32, parts)))


def record(zxid, kind, body):
    entry = struct.pack(">qiqqi", 1, 1, zxid, 0, kind) + body
    return struct.pack(">q", zlib.adler32(entry)) + sized(entry) + b"B"


def create(node, number, tail=b"", scheme=b"world"):
    acl = struct.pack(">ii", 1, 31) + sized(scheme) + sized(b"anyone")
    return record(node[1], 1, sized(node[0]) + sized(b"") + acl + b"\0" + struct.pack(">i", number) + tail)


def session(zxid, tail=b""):
    return record(zxid, -10, struct.pack(">i", 30000) + tail)


def log(*records, padding=64):
    return b"ZKLG" + struct.pack(">iq", 2, 0) + b"".join(records) + bytes(padding)


def snappy(data):
    """The stream format of snappy-java, with blocks that hold one literal each."""
    pieces = [data[at:at + 60] for at in range(0, len(data), 60)]
    return b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1) + b"".join(sized(bytes([len(p), (len(p) - 1) << 2]) + p) for p in pieces)


A, B, LOST, C = (b"/a", E1 + 1), (b"/b", E1 + 2), (b"/lost", E1 + 3), (b"/c", E2 + 1)
NEWEST = snapshot(A, B, LOST)
START = {"snapshot.100000000": snapshot(), "log.100000001": log(create(A, 1), create(B, 2))}
FOLLOWER = START | {"log.200000001": log(session(E2 + 1))}  # /lost came only in the leader's snapshot
WHOLE = START | {"log.100000003": log(create(LOST, 3))}
DIGESTS = START | {"log.100000001": log(create(A, 1, digest(A)), create(B, 2, digest(A, B))),
                   "log.200000001": log(session(E2 + 1, digest(A, B, LOST)))}

ACCEPTED = {
    "gzip": FOLLOWER | {"snapshot.100000003.gz": gzip.compress(NEWEST)},
    "snappy": FOLLOWER | {"snapshot.100000003.snappy": snappy(NEWEST)},
    "a damaged snapshot beside a whole copy": FOLLOWER | {"snapshot.100000003": NEWEST, "snapshot.100000003.gz": b"\x1f\x8b"},
    "a damaged snapshot that the logs cover": FOLLOWER | WHOLE | {"snapshot.100000003": NEWEST[:-40]},
    "a compressed log": START | {"log.100000003.gz": gzip.compress(log(create(LOST, 3)))},
    "an outdated copy of a log": {"snapshot.100000002": snapshot(A, B), "log.100000001.bak": START["log.100000001"],
                                  "log.100000001": log(create(A, 1), create(B, 2), create(LOST, 3))},
    "a damaged copy of a log": WHOLE | {"log.100000003.bak": log(create(LOST, 3), padding=0)[:-9]},
    "two copies of a log": {"snapshot.100000002": snapshot(A, B), "log.100000001.old": START["log.100000001"],
                            "log.100000001.gz": gzip.compress(log(create(A, 1), create(B, 2), create(LOST, 3)))},
    "a record torn by a crash": START | {"log.100000003": log(create(LOST, 3), session(E1 + 4)[:-9])},
    "a log without padding": START | {"log.100000003": log(create(LOST, 3), padding=0)},
    "digests that match": DIGESTS | {"log.100000003": log(create(LOST, 3, digest(A, B, LOST)))},
}
REFUSED = {
    "a damaged snapshot": FOLLOWER | {"snapshot.100000003": NEWEST[:-40]},
    "a damaged snapshot at the start of an epoch": FOLLOWER | {"snapshot.200000000": NEWEST[:-40]},
    "truncated gzip": FOLLOWER | {"snapshot.100000003.gz": gzip.compress(NEWEST)[:-20]},
    "truncated snappy": FOLLOWER | {"snapshot.100000003.snappy": snappy(NEWEST)[:-20]},
    "an unknown compression": FOLLOWER | {"snapshot.100000003.zst": b"\x28\xb5\x2f\xfd"},
    "a gap within an epoch": START | {"log.100000004": log(session(E1 + 4))},
    "a gap that a version shows": START | {"log.200000001": log(create(C, 4))},
    "a gap that a digest shows": DIGESTS,
    "a truncated log": START | {"log.100000003": log(create(LOST, 3), padding=0)[:-9]},
    "a damaged last record": START | {"log.100000003": log(create(LOST, 3).replace(b"lost", b"lust"))},
    "a snapshot that is ahead of the logs": START | {"snapshot.100000001": NEWEST},
}


def write(run, name, files):
    folder = os.path.join(run.folder, name)
    os.makedirs(folder)
    for file_name, data in files.items():
        with open(os.path.join(folder, file_name), "wb") as file:
            file.write(data)
    return folder


def checks(run, check, target):
    whole = write(run, "whole", WHOLE)
    for scheme, words in ((b"custom", "custom scheme"), (b"sasl", "JAAS")):
        folder = write(run, scheme.decode(), START | {"log.100000003": log(create(LOST, 3, scheme=scheme))})
        said = tool(run, *target.importer, folder, "--replace", "--accept=authentication", fails=scheme == b"custom")
        said += "" if scheme == b"custom" else tool(run, *target.importer, folder, "--check")
        check(f"an ACL with the scheme {scheme.decode()}", words in said and "/lost" in said and "warning: ACLs use" not in said, said)
    check("--check: another ACL", "/lost has a different ACL" in tool(run, *target.importer, whole, "--check", fails=True))
    tool(run, *target.importer, whole, "--replace")
    check("--check: an exact copy", "0 different" in tool(run, *target.importer, whole, "--check"))
    said = tool(run, *target.importer, write(run, "start", START), "--check", fails=True)
    check("--check: an extra node", "/lost is only in this cluster" in said, said)


def skipped_sessions(run, check, target):
    lock = sized(b"/lock") + sized(b"") + struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone") + b"\1" + struct.pack(">i", 4)
    folder = write(run, "locked", WHOLE | {"log.100000004": log(session(E1 + 4), record(E1 + 5, 1, lock))})
    said = tool(run, *target.importer, folder, "--replace", "--grace=0s", fails=True)
    check("a lock must not stay behind", "/lock" in said and "--accept=held_locks" in said, said)
    check("with its session, it is imported", "1 session" in tool(run, *target.importer, folder, "--replace"))


def running_source(run, check, target):
    folder = write(run, "running", WHOLE)
    with open(os.path.join(folder, "log.100000003"), "ab"):  # as ZooKeeper keeps its newest log
        said = tool(run, *target.importer, folder, "--replace", fails=True)
        check("the files of a running ZooKeeper are refused", f"process {os.getpid()} " in said and "nothing was written" in said, said)
        said = tool(run, *target.importer, folder, "--replace", "--accept=authentication", fails=True)
        check("also if another risk is accepted", "--accept=source_running" in said, said)
        tool(run, *target.importer, folder, "--replace", "--accept=source_running")
    with open(os.path.join(folder, "log.100000003"), "rb"):
        check("a reader does not count", "done" in tool(run, *target.importer, folder, "--replace"))


def test(run):
    check = cluster.Checks()
    target = Synod(run, "target").start()
    for number, (what, files) in enumerate((ACCEPTED | REFUSED).items()):
        folder = write(run, f"files-{number}", files)
        said = tool(run, *target.importer, folder, "--replace", "--grace=0s", fails=what in REFUSED)
        if what in REFUSED:
            check(f"refused: {what}", "transactions are missing" in said, said)
        client = jute.Connection(int(target.address.split(":")[1]))
        check.equal(f"all nodes are there after {what}", [client("exists", path, False).error for path in ("/a", "/b", "/lost")], [0] * 3)
        client.close()
    checks(run, check, target)
    running_source(run, check, target)
    skipped_sessions(run, check, target)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
