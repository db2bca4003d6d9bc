#!/usr/bin/python3
"""A million znodes of 100 bytes: all that a member has resident is at most a third of what is live in
ZooKeeper's heap after a full collection. Both load the same snapshot."""
import os
import re
import struct
import sys
import time
import zlib

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import zookeeper_real
from backups import tool

PARENTS = CHILDREN = 1000


def write_snapshot(directory):
    def node(path, data=b"", creates=0):
        zxid, now = 1 << 32, int(time.time() * 1000)
        return struct.pack(f">i{len(path)}si{len(data)}sq4q3i2q", len(path), path.encode(), len(data), data, -1,
                           zxid, zxid, now, now, 0, creates, 0, 0, zxid)

    end = b"\0\0\0\1/"
    parts = [struct.pack(">4siqii", b"ZKSN", 2, -1, 0, 0), node("", creates=PARENTS), node("/zookeeper"),
             node("/zookeeper/quota"), node("/zookeeper/config")]
    for parent in range(PARENTS):
        parts.append(node(f"/group-{parent:03}", creates=CHILDREN))
        parts += [node(f"/group-{parent:03}/node-{child:010}", b"x" * 100) for child in range(CHILDREN)]
    whole = b"".join(parts) + end
    os.makedirs(directory)
    with open(os.path.join(directory, "snapshot.100000000"), "wb") as file:
        file.write(whole + struct.pack(">q", zlib.adler32(whole)) + end)


def test(run):
    check = cluster.Checks()
    real = zookeeper_real.Server(run, java=zookeeper_real.AS_SHIPPED)
    write_snapshot(os.path.join(real.data, "version-2"))
    member = run.cluster(1).start().members[0]
    tool(run, run.binary, "import", "zookeeper", real.data, "--log-dir", "none", "--endpoints", member.endpoint,
         "--timeout", "60s")
    ours = cluster.resident_bytes(member.process.pid)
    real.start()
    heap = 1024 * int(re.search(r"heap +total (\d+)K", tool(run, "jcmd", real.process.pid, "GC.heap_info"))[1])
    live = int(tool(run, "jcmd", real.process.pid, "GC.class_histogram").split()[-1])
    cluster.say(f"  synod: {ours / 1e6:.0f} MB resident; ZooKeeper: {heap / 1e6:.0f} MB of heap, {live / 1e6:.0f} MB live")
    check("a third of ZooKeeper's live objects", ours <= live / 3)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
