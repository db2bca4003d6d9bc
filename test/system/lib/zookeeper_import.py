"""Builds ZooKeeper snapshot files, and starts a member to import them into."""
import struct
import zlib


def sized(data):
    return struct.pack(">i", len(data)) + data


def snapshot(*nodes):
    """`nodes` are pairs of a path below the root and the zxid that created it."""
    data = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0)
    for path, zxid in ((b"", 0), (b"/zookeeper", 0), *nodes):
        data += sized(path) + sized(b"") + struct.pack(">5q3i2q", -1, zxid, zxid, 0, 0, 0, 0 if path else len(nodes), 0, 0, zxid)
    data += sized(b"/")
    return data + struct.pack(">q", zlib.adler32(data)) + sized(b"/")


class Synod:
    """One member, with what this test uses of zookeeper_real.Server."""

    def __init__(self, run, name, address=None):
        self.address = address or f"127.0.0.1:{run.take_ports(1)[0]}"
        self.cluster = run.cluster(1, name=name)
        self.member = self.cluster.members[0]
        self.kill = self.member.kill
        self.importer = [run.binary, "import", "zookeeper", "--endpoints", self.member.endpoint, "--timeout", "60s"]

    def start(self, *flags):
        self.member.start("--listen-zookeeper-urls", f"http://{self.address}", "--expose-protected-znodes", *flags)
        self.cluster.wait_healthy()
        return self
