#!/usr/bin/python3
"""Resizes an ensemble under writes as ZooKeeper's charts and operators do: by file and by reconfig, with retained volumes.

With --real, ZooKeeper 3.9 runs the same procedures. The remaining checks are about rules that only Synod has.
"""
import contextlib
import json
import logging
import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from zookeeper_real import Server, word

RETRY = {"max_tries": -1, "delay": 0.05, "max_delay": 0.2}


@contextlib.contextmanager
def connected(*servers):
    client = KazooClient(",".join(server.address for server in servers), timeout=30, connection_retry=RETRY)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Fleet:
    """Five servers, of which the first runs alone, and a client that keeps writing to whichever serve."""

    def __init__(self, run, check, name, real, settings=()):
        self.run, self.check, self.name = run, check, name
        self.settings = ["initLimit=10", "syncLimit=5", "skipACL=yes", *settings]
        self.servers = {n: Server(run, f"{name}-{n}", synod=not real) for n in range(1, 6)}
        self.ports = {n: run.take_ports(2) for n in self.servers}
        self.observers, self.wildcards = set(), False
        self.acknowledged, self.done = [], threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)
        for n, server in self.servers.items():
            Path(server.data, "myid").write_text(f"{n}\n")

    def line(self, n, host="127.0.0.1"):
        role = "observer" if n in self.observers else "participant"
        return f"server.{n}={host}:{self.ports[n][0]}:{self.ports[n][1]}:{role};{self.servers[n].port}"

    def stop(self, *numbers):
        for server in (self.servers[n] for n in numbers):
            if server.process is not None:
                server.process.terminate()
                server.process.wait()

    def start(self, numbers, size):
        """Restarts these in turn with the first `size` server lines, each once the one before answers `ruok`."""
        for n in numbers:
            self.stop(n)
            server, (peer, api) = self.servers[n], self.ports[n]
            hosts = {k: "0.0.0.0" if self.wildcards and k == n else "127.0.0.1" for k in range(1, size + 1)}
            server.settings = [*self.settings, *(self.line(k, host) for k, host in hosts.items())]
            server.flags = [] if size else [f"listen-client-urls=http://127.0.0.1:{api}", f"advertise-client-urls=http://127.0.0.1:{api}",
                                            f"listen-peer-urls=http://127.0.0.1:{peer}"]
            server.start(wait=False)
            cluster.wait_until(f"server {n} runs", lambda port=server.port: word(port, "ruok") == "imok", 120, 0.05)

    def begin(self, size):
        self.start(range(1, max(size, 1) + 1), size)
        with connected(self.servers[1].wait()) as client:
            client.create("/w")
        self.writer.start()
        self.progress()
        return self

    def write(self):
        with connected(*self.servers.values()) as client:
            while not self.done.wait(0.02):
                with contextlib.suppress(KazooException, KazooTimeoutError):
                    self.acknowledged.append(client.create_async("/w/n-", sequence=True).get(timeout=5).rpartition("/")[2])

    def progress(self):
        before = len(self.acknowledged)
        cluster.wait_until("writes succeed", lambda: len(self.acknowledged) > before + 2, 120, 0.05)

    def voters(self):
        sizes = (re.search(r"zk_quorum_size\t(\d+)", answer) for server in self.servers.values()
                 if "zk_server_state\tleader" in (answer := word(server.port, "mntr")))
        return next((int(found[1]) for found in sizes if found), None)

    def expect(self, step, size, voters=None):
        """The first `size` servers serve every acknowledged write."""
        cluster.wait_until(f"{self.name}, {step}: the number of voters", lambda: self.voters() == (voters or size), 120, 0.1)
        self.progress()
        written = list(self.acknowledged)
        for n in range(1, size + 1):
            with connected(self.servers[n].wait()) as client:
                client.retry(client.sync, "/w")
                self.check.equal(f"{self.name}, {step}: server {n} lacks nothing", set(written) - set(client.get_children("/w")), set())
        self.check.equal(f"{self.name}, {step}: no name was acknowledged twice", len(set(written)), len(written))

    def reconfig(self, joining=(), leaving=()):
        def accepted():
            with contextlib.suppress(KazooException), connected(self.servers[1]) as client:
                return client.reconfig(",".join(map(self.line, joining)) or None, ",".join(map(str, leaving)) or None, None)
            return None
        cluster.wait_until("the reconfig is accepted", accepted, 120, 0.5)

    def synod(self, *arguments, at=1):
        return subprocess.run([self.run.binary, *arguments], capture_output=True, text=True, timeout=60, check=False,
                              cwd=Path(self.servers[at].data, "synod"))

    def status(self, *flags):
        return self.synod("status", "--endpoints", f"127.0.0.1:{self.ports[1][1]}", *flags)

    def notices(self):
        return json.loads(self.status("--json").stdout or "{}").get("notices")

    def log(self, n):
        return Path(f"{self.servers[n].data}.log").read_text()

    def end(self):
        self.done.set()
        self.writer.join()
        self.stop(*self.servers)


def by_file(fleet, real):
    fleet.begin(0)
    # ZooKeeper loses data if the empty servers come first, because they are a quorum.
    fleet.start([1, 2] if real else [2, 3, 1], 3)
    if real:
        fleet.servers[2].wait()
        fleet.start([3], 3)
    fleet.expect("1 to 3", 3)
    fleet.start([1, 2, 3, 4, 5], 5)
    fleet.expect("3 to 5", 5)
    fleet.stop(4, 5)
    fleet.start([1, 2, 3], 3)
    fleet.expect("5 to 3", 3)
    fleet.stop(3)
    fleet.progress()
    fleet.start([3], 3)
    fleet.start([1, 2, 3, 4, 5] if real else [5, 4, 3, 2, 1], 5)
    fleet.expect("3 to 5, with retained volumes", 5)
    fleet.stop(1, 2)
    fleet.progress()
    fleet.end()


def by_reconfig(fleet):
    fleet.begin(1)
    for size in (3, 5):
        for n in (size - 1, size):
            fleet.start([n], n)
            fleet.reconfig(joining=[n])
            fleet.servers[n].wait()
        fleet.expect(f"up to {size}", size)
    fleet.stop(4)
    fleet.reconfig(leaving=[4, 5])
    fleet.expect("5 to 3", 3)
    fleet.stop(5)
    fleet.start([4], 4)
    fleet.reconfig(joining=[4])
    fleet.observers = {5}
    fleet.reconfig(joining=[5])
    fleet.start([5], 5)
    fleet.expect("a voter and an observer, with retained volumes", 5, voters=4)
    fleet.observers = set()
    fleet.reconfig(leaving=[5])
    fleet.reconfig(joining=[5])
    fleet.expect("the observer is removed, and added as a voter", 5)
    fleet.stop(1, 2)
    fleet.progress()
    fleet.end()


def stale_files(fleet):
    """Each step would change the membership if a difference were enough."""
    check = fleet.check

    def stays(name, voters):
        cluster.wait_until("status reports the difference", fleet.notices, 60, 0.2)
        time.sleep(2.5)  # two rounds of reports
        check.equal(name, fleet.voters(), voters)
        check.equal(f"{name}: members", len(json.loads(fleet.status("--json").stdout)["members"]), voters)

    fleet.begin(3).expect("bootstrap", 3)
    fleet.start([1], 4)
    stays("one changed file of three is not followed", 3)
    for n in (2, 3):
        fleet.stop(n)
        Path(fleet.servers[n].data, "synod", "server-lines").unlink()
        fleet.start([n], 4)
        fleet.servers[n].wait()
    stays("the first start after an upgrade changes nothing", 3)
    check("the log names the difference", "server lines in zoo.cfg differ" in fleet.log(2), fleet.log(2))
    status = fleet.status()
    check("status shows it, and stays healthy", status.returncode == 0 and "server lines in zoo.cfg" in status.stdout, status)
    fleet.start([4], 4)
    command, = re.findall(r"`synod ([^`]+)`", fleet.notices()[0]["advice"])
    check.equal("the advised command works", fleet.synod(*shlex.split(command)).returncode, 0)
    fleet.expect("added by command", 4)
    cluster.wait_until("the notice ends", lambda: fleet.notices() == [], 60, 0.2)

    fleet.synod("member", "remove", "server.4", "--endpoints", "unix://synod.sock")
    cluster.wait_until("the removed server stops serving", lambda: "Mode:" not in word(fleet.servers[4].port, "srvr"), 60, 0.1)
    check.equal("it keeps running", word(fleet.servers[4].port, "ruok"), "imok")
    read = fleet.synod("get", "x", "--serializable", "--timeout", "1s", "--endpoints", "unix://synod.sock", at=4)
    check("and answers no serializable read", read.returncode != 0 and "not found" not in read.stderr and read.stdout == "", read)
    fleet.start([1, 2, 3], 4)
    stays("unchanged files do not undo a removal by command", 3)
    fleet.end()


def observers_and_wildcards(fleet):
    fleet.wildcards, fleet.observers = True, {3, 4}
    fleet.begin(4).expect("bootstrap with two observers", 4, voters=2)
    fleet.observers = {4}
    fleet.start([5, 1, 2, 3, 4], 5)
    fleet.expect("one is promoted and one added", 5, voters=4)
    fleet.end()


def two_standalone_servers(fleet):
    fleet.start([1, 2], 0)
    for n in (1, 2):
        with connected(fleet.servers[n].wait()) as client:
            client.create("/w", str(n).encode())
    fleet.stop(1, 2)
    fleet.start([3, 1, 2], 3)
    for n, other in ((1, 2), (2, 1)):
        cluster.wait_until(f"server {n} waits", lambda n=n, other=other: f'"member":"server.{other}"' in fleet.log(n), 60, 0.1)
    serving = ["Mode:" in word(fleet.servers[n].port, "srvr") for n in (1, 2, 3)]
    fleet.check.equal("two trees are not served as one ensemble", serving, [False] * 3)
    fleet.stop(2)
    shutil.rmtree(Path(fleet.servers[2].data, "synod"))
    fleet.start([2], 3)
    with connected(fleet.servers[2].wait()) as client:
        fleet.check.equal("the tree that is kept is served", client.get("/w")[0], b"1")
    fleet.stop(*fleet.servers)


def test(run):
    logging.disable()
    real = run.arguments.real
    check = cluster.Checks()
    by_file(Fleet(run, check, "file", real), real)
    by_reconfig(Fleet(run, check, "reconfig", real, ["reconfigEnabled=true", "standaloneEnabled=false"]))
    if not real:
        stale_files(Fleet(run, check, "stale", real))
        two_standalone_servers(Fleet(run, check, "trees", real))
        observers_and_wildcards(Fleet(run, check, "observers", real))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="run ZooKeeper instead of Synod")
    cluster.main(test, parser.parse_args())
