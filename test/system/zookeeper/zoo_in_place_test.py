#!/usr/bin/python3
"""Replaces ZooKeeper in its own directories, as the migration page says, and goes back.

With --real, ZooKeeper 3.9 writes the files, must refuse to start after the migration, and must serve again after the way back.
"""
import os
import re
import shutil
import struct
import subprocess
import sys
import time
import zlib
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from jute import OPEN, Connection, pack
from zookeeper_real import Ensemble, Server, word

ASIDE = "version-2.before-synod"
FINISHED_RECORD = "8073796e6f64000d"  # the lease that an import from ZooKeeper leaves


def directories(server):
    return [Path(server.data), *(Path(line.partition("=")[2]) for line in server.settings if line.startswith("dataLogDir="))]


def call(server, *request):
    connection = Connection(server.port)
    answer = connection.pipeline(("sync", "/"), request)[-1]
    connection("close")
    connection.close()
    return answer


def value(server):
    return call(server, "getData", "/kafka", False).fields[0]


def write_files(server):
    """A snapshot with /kafka, and a log that sets its data."""
    stat = struct.pack(">5q3i2q", -1, *[0] * 9)
    nodes = b"".join(pack("ss", path, "") + stat for path in ("", "/zookeeper", "/zookeeper/quota", "/kafka"))
    tree = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0) + nodes + pack("s", "/")
    change = struct.pack(">qiqqi", 1, 1, 6, 0, 5) + pack("ssi", "/kafka", "old", 1)
    for directory in directories(server):
        (directory / "version-2").mkdir(parents=True)
    (directories(server)[0] / "version-2/snapshot.5").write_bytes(tree + pack("qs", zlib.adler32(tree), "/"))
    (directories(server)[-1] / "version-2/log.6").write_bytes(
        b"ZKLG" + struct.pack(">iqq", 2, 0, zlib.adler32(change)) + pack("s", change) + b"B" + bytes(64))


def contents(servers, name):
    return [{file.name: zlib.crc32(file.read_bytes()) for file in (directory / name).iterdir()}
            for server in servers for directory in directories(server)]


def start(servers, synod=True):
    for server in servers:
        server.synod = synod
        server.start(wait=False)
    for server in servers:
        server.wait()


def kill(servers):
    for server in servers:
        server.kill()


def replaced(server):
    return all((directory / "version-2").is_file() for directory in directories(server))


def await_takeover(servers):
    cluster.wait_until("the files are replaced", lambda: all(Path(directories(s)[-1], "synod/replaced-zookeeper").exists() and replaced(s)
                                                             for s in servers))


def log(server):
    return Path(f"{server.data}.log").read_text()


def command(run, *words):
    subprocess.run([run.binary, *words], capture_output=True, timeout=120, check=True, env=run.environment(), cwd=run.folder)


def run_import(run, server, name="."):
    logs = [f"--log-dir={directory / name}" for directory in directories(server)[1:]]
    return subprocess.run([run.binary, "import", "zookeeper", str(Path(server.data, name)), *logs, "--timeout=60s",
                           *(["--check"] if name == ASIDE else [])],
                          capture_output=True, text=True, timeout=120, check=False, env=run.environment())


def migrate(run, check, servers, source):
    ports = run.take_ports(len(servers))
    for server, port in zip(servers, ports):
        server.synod, server.flags = True, [f"listen-zookeeper-urls=zk://127.0.0.1:{port}"]
        server.start(wait=False)
    cluster.wait_until("Synod runs on temporary ports", lambda: all("Mode:" in word(port, "srvr") for port in ports), 120)
    done = run_import(run, source)
    check("the import finds the member by itself", done.returncode == 0 and "bypass" not in done.stdout + done.stderr, done)
    for server in servers:
        server.process.terminate()
        server.process.wait()
        server.flags = []
    check("on a temporary port, the files stay", not any(replaced(server) for server in servers))


def go_back(servers):
    for directory in (directory for server in servers for directory in directories(server)):
        subprocess.run(re.search(r"rm -f .*", (directory / "version-2").read_text())[0], shell=True, cwd=directory, check=True)


def in_place(run, check, servers):
    source, real = servers[0], run.arguments.real
    if real:
        start(servers, synod=False)
        call(source, "create", "/kafka", b"old", OPEN, 0)
        kill(servers)
    else:
        for server in servers:
            write_files(server)
    before = contents(servers, "version-2")
    migrate(run, check, servers, source)
    start(servers[:2])
    call(source, "setData", "/kafka", b"new", -1)
    start(servers[2:])  # it was down at the switch
    await_takeover(servers)
    check.equal("every directory is renamed, with its files unchanged", contents(servers, ASIDE), before)
    check("the log says so", all(ASIDE in log(server) for server in servers))
    done = run_import(run, source)
    check("another import is told", "Synod has replaced this ZooKeeper" in done.stderr and ASIDE in done.stderr, done)
    check("as is a reader of the note", f"synod import zookeeper DATA_DIR/{ASIDE} " in Path(source.data, "version-2").read_text())
    check("and can name the old files", "/kafka" in (done := run_import(run, source, ASIDE)).stdout + done.stderr, done)

    kill(servers)
    for server in servers if real else []:
        server.synod = False
        check("ZooKeeper does not start", server.start(wait=False).process.wait(180) != 0)
    Path(source.data, "version-2").unlink()  # as after a crash between the two renames
    if len(servers) > 1:
        shutil.rmtree(directories(servers[1])[-1] / "synod")
        Path(servers[2].data, "version-2").unlink()
        Path(servers[2].data, "version-2").mkdir()
    start(servers)
    await_takeover(servers)
    check.equal("Synod restarts: without the note, without its data, and with an empty directory",
                [value(server) for server in servers], [b"new"] * len(servers))

    kill(servers)
    go_back(servers)
    check.equal("the note's command brings the files back", contents(servers, "version-2"), before)
    if real:
        start(servers, synod=False)
        check.equal("ZooKeeper serves its old tree", [value(server) for server in servers], [b"old"] * len(servers))
        call(source, "setData", "/kafka", b"newest", -1)
        kill(servers)
    source.synod = True
    check("Synod no longer starts with its own tree", source.start(wait=False).process.wait(60) == 1 and "has come back" in log(source))

    for server in servers:
        shutil.rmtree(directories(server)[-1] / "synod")
    Path(source.data, ASIDE).mkdir()
    migrate(run, check, servers, source)
    source.flags = [f"listen-zookeeper-urls=zk://127.0.0.1:{source.port}"]
    start(servers)
    await_takeover(servers)
    check.equal("a second migration works, also with ZooKeeper's port as a flag", value(source), b"newest" if real else b"old")
    check("and keeps earlier files", f"mv {ASIDE}.2 " in Path(source.data, "version-2").read_text())
    kill(servers)


def standalone(run, name):
    server = Server(run, name, ["preAllocSize=64", "server.1=127.0.0.1:{}:{}".format(*run.take_ports(2))])
    Path(server.data, "myid").write_text("1\n")
    return server


def before_the_import(run, check):
    server = standalone(run, "early")
    write_files(server)
    Path(server.data, "synod").mkdir()
    server.synod = True
    done = run_import(run, server)
    check("an import names the socket of a member that is down", done.returncode != 0 and "synod.sock" in done.stderr, done)
    server.start(wait=False)
    cluster.wait_until("it waits for an import", lambda: "until an import has finished" in log(server))
    check.equal("at ZooKeeper's port, the files stay for the import", run_import(run, server).returncode, 0)
    await_takeover([server])
    check.equal("and are renamed after it", value(server), b"old")
    server.kill()


def restart(server, *flags):
    server.kill()
    starts = log(server).count("ready to serve")
    server.flags = list(flags)
    server.start(wait=False)
    cluster.wait_until("it is ready", lambda: log(server).count("ready to serve") > starts, 120)


def outcome(server):
    """Whether it serves, and whether it has renamed the files."""
    time.sleep(1)
    return "Mode:" in word(server.port, "srvr"), replaced(server)


def clients_write_first(run, check):
    server = standalone(run, "smoke")
    write_files(server)
    port, = run.take_ports(1)
    server.synod, server.flags = True, [f"listen-zookeeper-urls=zk://127.0.0.1:{server.port}"]
    server.start(wait=False)
    cluster.wait_until("it is ready", lambda: "ready to serve" in log(server), 120)
    check.equal("ZooKeeper's port as a flag does not open an empty tree", outcome(server), (False, False))
    restart(server, f"listen-zookeeper-urls=zk://127.0.0.1:{port}")
    client = Connection(port)
    check.equal("a smoke test works at a temporary port", [client("create", "/smoke", b"", OPEN, 0).error,
                                                           client("delete", "/smoke", -1).error], [0, 0])
    client.close()
    restart(server)
    check.equal("but does not count as an import", outcome(server), (False, False))
    Path(server.data, "synod/awaits-import").unlink(missing_ok=True)
    restart(server)
    check.equal("a tree that clients wrote under an earlier release is served, and the files stay", outcome(server), (True, False))
    check("with a warning", "no record of a finished import" in log(server))

    restart(server, f"listen-zookeeper-urls=zk://127.0.0.1:{port}")
    check.equal("the import still works", run_import(run, server).returncode, 0)
    saved = str(Path(run.folder, "imported.db"))
    command(run, "snapshot", "save", saved, "--endpoints", server.socket)
    command(run, "lease", "revoke", FINISHED_RECORD, "--endpoints", server.socket)
    Path(server.data, "synod/awaits-import").touch()
    restart(server)
    check.equal("an import without a record is served, and the files stay", outcome(server), (True, False))
    server.kill()
    shutil.rmtree(Path(server.data, "synod"))
    peer = "http://" + server.settings[1].partition("=")[2].rpartition(":")[0]
    command(run, "snapshot", "restore", saved, f"--data-dir={server.data}/synod", "--name=server.1", f"--initial-cluster=server.1={peer}",
            f"--initial-advertise-peer-urls={peer}")
    restart(server)
    check.equal("a restore of an import takes over", (outcome(server), value(server)), ((True, True), b"old"))
    server.kill()
    shutil.rmtree(Path(server.data, "synod"))
    restart(server)
    check("an emptied member needs no import once version-2 is a plain file, and serves no empty tree",
          not Path(server.data, "synod/awaits-import").exists() and not outcome(server)[0])
    server.kill()


def test(run):
    check = cluster.Checks()
    servers = Ensemble(run, ["preAllocSize=64"]).servers
    for server in servers[:2]:
        server.settings.append(f"dataLogDir={server.data}-log")
    in_place(run, check, servers)
    in_place(run, check, [standalone(run, "long-" * 22)])
    before_the_import(run, check)
    clients_write_first(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="with a real ZooKeeper")
    cluster.main(test, parser.parse_args())
