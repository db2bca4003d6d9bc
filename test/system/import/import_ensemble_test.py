#!/usr/bin/python3
"""An import from ZooKeeper's files takes only the newest of an ensemble, and no import exposes protected nodes.

With --real, ZooKeeper 3.9 writes the files."""
import os
import re
import struct
import subprocess
import sys
import zlib
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from jute import OPEN, Connection
from zookeeper_import import Synod, sized, snapshot
from zookeeper_real import Ensemble, word

EPOCH = 1 << 32
PROTECTED = [(31, "ip", "127.0.0.1")]
check = cluster.Checks()


def imports(run, what, code, words, *arguments):
    done = subprocess.run([run.binary, "import", "zookeeper", *map(str, arguments), "--timeout=60s"], capture_output=True, text=True,
                          timeout=180, check=False, env=run.environment(), cwd=run.folder)
    check(what, done.returncode == code and words in done.stdout + done.stderr, done)


def write_files(data, values, epoch=1):
    """A snapshot with /app, and a log that sets its data to each of the values."""
    log = b"ZKLG" + struct.pack(">iq", 2, 0)
    for number, value in enumerate(values, 1):
        change = struct.pack(">qiqqi", 1, 1, EPOCH + 1 + number, 0, 5) + sized(b"/app") + sized(value) + struct.pack(">i", number)
        log += struct.pack(">q", zlib.adler32(change)) + sized(change) + b"B"
    folder = Path(data, "version-2")
    folder.mkdir(parents=True)
    (folder / "snapshot.100000001").write_bytes(snapshot((b"/app", EPOCH + 1)))
    (folder / "log.100000002").write_bytes(log + bytes(64))
    (folder / "currentEpoch").write_text(str(epoch))
    return data


def stopped_one_by_one(run):
    """The first server lacks the last write."""
    ensemble = Ensemble(run, ["preAllocSize=64"])
    if not run.arguments.real:
        for server in ensemble.servers:
            write_files(server.data, [b"earlier"] + [b"acknowledged"] * (server is not ensemble.servers[0]))
        return ensemble.servers
    leader = ensemble.start().leader()
    behind, follower = (server for server in ensemble.servers if server is not leader)
    client = Connection(leader.port)
    client("create", "/app", b"earlier", OPEN, 0)
    Connection(behind.port)("sync", "/")
    behind.kill()
    client("setData", "/app", b"acknowledged", -1)
    ensemble.kill()
    return behind, leader, follower


def value_at(port):
    return Connection(port).pipeline(("sync", "/"), ("getData", "/app", False))[-1].fields[0]


def on_other_hosts(run, behind, newest, third):
    target = Synod(run, "elsewhere").start()
    to = "--endpoints", target.member.endpoint
    for flags in ["--check"], []:
        imports(run, f"one server's files are not enough for {flags}", 1, "--accept=unverified_files", newest, *to, *flags)
    imports(run, "nor do they count twice", 1, "--accept=unverified_files", newest, *to, "--compare-with", newest)
    imports(run, "a directory without files is refused", 1, "must have a server's snapshots", newest, *to, "--compare-with", run.folder)
    imports(run, "older files are refused", 1, "import the files in", behind, *to, "--compare-with", third, "--accept=unverified_files")
    later_epoch = write_files(os.path.join(run.folder, "later-epoch"), [b"earlier"], epoch=9)
    imports(run, "a later epoch counts, as in an election", 1, "0x900000000", newest, *to, "--compare-with", later_epoch)
    imports(run, "the newest of a majority are imported", 0, "done", newest, *to, "--compare-with", behind)
    check.equal("with the last write", value_at(int(target.address.split(":")[1])), b"acknowledged")
    imports(run, "the comparison needs no other files", 0, "0 different", newest, *to, "--check")
    target.kill()


def in_place(run, servers):
    ports = run.take_ports(3)
    for server, port in zip(servers, ports):
        server.synod, server.flags = True, [f"listen-zookeeper-urls=zk://127.0.0.1:{port}"]
        server.start(wait=False)
    cluster.wait_until("Synod runs on temporary ports", lambda: all("Mode:" in word(port, "srvr") for port in ports), 120)
    for flags in ["--check"], []:
        imports(run, f"in place, older files are refused by {flags}", 1, 'run the import on the host of "server.', servers[0].data, *flags)
    servers[2].kill()
    imports(run, "the newest need no flag, also with a member down", 0, "done", servers[1].data)
    check.equal("the tree has the last write", value_at(ports[0]), b"acknowledged")
    for server in servers:
        server.kill()


def started_by_hand(run):
    """The page's cluster without authentication."""
    page = Path(cluster.ROOT, "doc/operations/migrate-from-zookeeper.md").read_text()
    serve, copy = re.search(r"<!-- run by: test/system/import/import_ensemble_test.py -->\n\n((?:    .*\n)+)", page)[1].strip().split("\n")
    check.equal("the page starts its members as this test does", serve, "synod serve --zoo-cfg /etc/zookeeper/zoo.cfg")
    source = Synod(run, "running").start()
    Connection(int(source.address.split(":")[1]))("create", "/kafka", b"secret", PROTECTED, 0)
    servers = Ensemble(run, synod=True).start().servers
    copy = copy.replace("10.0.0.7:2181", source.address).replace("unix:///var/lib/zookeeper/synod/synod.sock", servers[0].socket)
    words = [*copy.split()[3:], "--once", "--replace"]
    imports(run, "protected nodes need no override", 0, "done", *words)
    check.equal("and a client needs no login", Connection(servers[0].port)("getData", "/kafka", False).fields[0], b"secret")
    servers[2].kill()
    servers[2].open_api()
    servers[2].start()
    cluster.wait_until("the open port is reported",
                       lambda: '"etcd_port":2' in cluster.http_get(f"http://{servers[0].endpoint}/status.json", 60)[1])
    imports(run, "another member's open etcd port stops an import through the socket", 1, "--accept=authentication", *words)
    servers[0].kill()
    servers[0].settings.append("skipACL=yes")
    servers[0].start()
    imports(run, "and so does skipACL", 1, "--accept=acl_skipped", *words, "--accept=authentication")


def test(run):
    servers = stopped_one_by_one(run)
    on_other_hosts(run, *(server.data for server in servers))
    in_place(run, servers)
    started_by_hand(run)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="with a real ZooKeeper's files")
    cluster.main(test, parser.parse_args())
