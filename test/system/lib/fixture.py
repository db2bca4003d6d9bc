"""Fixtures of stored data: their archives, their clusters, and the format versions in their files.

An archive, data/VERSION-NAME.tar.xz, holds the data directories m1, m2, ..., expected.json, and possibly backup.db.
"""
import glob
import os
import signal
import struct
import subprocess
import sys
import zlib
from typing import Any

import cluster
import etcd_api as api
import grpc
import jute
import streams  # noqa: F401 (registers the stream methods before a connection is made)

FOLDER = os.path.join(cluster.ROOT, "test", "system", "data")
PEER_PORT = 21999
PASSWORD = "fixture"
NO_SNAPSHOT = "--snapshot-count=1000000"
FREQUENT_SNAPSHOTS = "--snapshot-count=10"


def isolate_network() -> None:
    """Restarts the program in its own network namespace, because the peer URLs in a fixture are fixed.

    Without namespaces the program continues on the host, where a fixture's own loopback addresses make a conflict unlikely."""
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    script = 'PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && exec "$@"'
    if "SYNOD_TEST_UNSHARED" not in os.environ and subprocess.run(
            [*unshare, "sh", "-c", script, "sh", "true"], capture_output=True, check=False).returncode == 0:
        os.environ["SYNOD_TEST_UNSHARED"] = "1"
        os.execvp("unshare", [*unshare, "sh", "-c", script, "sh", sys.executable, *sys.argv])


def newest_snapshot(member: cluster.Member) -> tuple[int, str]:
    """Its slot and path; slot 0 if there is none."""
    paths = glob.glob(os.path.join(glob.escape(member.data), "snap", "*.snap"))
    return max(((int(os.path.basename(path)[:16], 16), path) for path in paths), default=(0, ""))


def formats(member: cluster.Member) -> dict[str, list[int]]:
    """The format versions in a stopped member's files (doc/formats/), and the cluster version in its newest snapshot."""
    def header(path: str, layout: str) -> int:
        with open(path, "rb") as file:
            return struct.unpack(layout, file.read(struct.calcsize(layout)))[0]

    found = {name: sorted({header(path, "<8xI") for path in glob.glob(os.path.join(glob.escape(member.data), pattern))})
             for name, pattern in (("identity", "identity"), ("log", "log/*.log"), ("snapshot", "snap/*.snap"))}
    # The file header, a block header, and the length and kind of the first record precede the state machine's format.
    return found | {"cluster version": [header(newest_snapshot(member)[1], "<64x8x5xH") - 2]}


class Deployment:
    """The cluster of one fixture. `features` names the kinds of data in it (fixture_data.py)."""

    def __init__(self, run: cluster.Run, name: str, size: int, features: list[str]) -> None:
        self.run, self.name, self.features = run, name, features
        self.cluster = run.cluster(size=size, name=name)
        self.cluster.token = "fixture"
        self.members: list[cluster.Member] = self.cluster.members
        self.folder: str = self.cluster.folder
        self.authenticated = False
        self.tokens: dict[str, str] = {}
        network = zlib.crc32(name.encode())
        for number, member in enumerate(self.members, 1):
            member.peer_url = member.advertised = f"http://127.{1 + network % 250}.{network >> 24}.{number}:{PEER_PORT}"
            member.zk_port, member.consul_port = run.take_ports(2)

    def start(self, *flags: str) -> None:
        """Returns when every member serves linearizable reads. A health check would fail while an alarm is active."""
        if "users" in self.features:
            flags += ("--bcrypt-cost=4",)
        for member in self.members:
            consul = [f"--listen-consul-urls=http://127.0.0.1:{member.consul_port}"] if "consul" in self.features else []
            if "znodes" in self.features:
                jute.start(member, "--zookeeper-max-session-timeout=1h", "--zookeeper-reads=linearizable", *consul, *flags)
            else:
                member.start(*consul, *flags)
        self.tokens.clear()
        for member in self.members:
            try:
                cluster.wait_until(f"{member.name} serves reads", lambda member=member: self.serves(member), pause=0.05)
            except cluster.Failure as failure:
                raise cluster.Failure(f"{failure}\n{member.log_tail(3)}") from None

    def serves(self, member: cluster.Member) -> bool:
        if not all(one.alive() for one in self.members):
            raise cluster.Failure("a member exited:\n" + "".join(one.log_tail(2) for one in self.members if not one.alive()))
        try:
            self.call(member, "Range", timeout=2, key=b"any")
        except grpc.RpcError:
            return False
        return True

    def stop(self, kill: bool = False) -> None:
        for member in self.members:
            member.send(signal.SIGKILL if kill else signal.SIGTERM)
        for member in self.members:
            cluster.wait_until(f"{member.name} exits", lambda member=member: not member.alive())

    def metadata(self, member: cluster.Member, timeout: float = 30) -> list[tuple[str, str]]:
        if self.authenticated and member.name not in self.tokens:
            request = api.AuthenticateRequest(name="root", password=PASSWORD)
            self.tokens[member.name] = member.api.Authenticate(request, timeout=timeout, wait_for_ready=True).token
        return [("token", self.tokens[member.name])] if self.authenticated else []

    def call(self, member: cluster.Member, method: str, request: Any = None, timeout: float = 30, **fields: Any) -> Any:
        """Calls a gRPC method, as root if authentication is enabled."""
        request = api.MESSAGES[api.METHODS[method][1]](**fields) if request is None else request
        return getattr(member.api, method)(request, timeout=timeout, wait_for_ready=True, metadata=self.metadata(member, timeout))

    def command(self, *words: str, member: cluster.Member | None = None) -> str:
        """Runs the program, as a client of `member` if one is given, and returns its output."""
        if member:
            words += ("--endpoints", member.endpoint, "--timeout=30s", *([f"--user=root:{PASSWORD}"] if self.authenticated else []))
        done = subprocess.run([self.run.binary, *words], capture_output=True, text=True, cwd=self.folder,
                              env=self.run.environment(), timeout=120, check=False)
        if done.returncode != 0:
            raise cluster.Failure(f"synod {' '.join(words)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def restore(self, backup: str) -> None:
        peers = ",".join(f"{member.name}={member.advertised}" for member in self.members)
        for member in self.members:
            self.command("snapshot", "restore", backup, "--keep-revisions", "--name", member.name, "--data-dir", member.data,
                         "--initial-cluster", peers, "--initial-advertise-peer-urls", member.advertised,
                         "--initial-cluster-token", self.cluster.token)

    def applied(self) -> int:
        return max(self.call(member, "Status").raftAppliedIndex for member in self.members)

    def add_slot(self) -> None:
        """Extends the log without changing any data. This also works under a NOSPACE alarm."""
        self.call(self.members[0], "DeleteRange", key=b"absent")

    def await_snapshots(self) -> None:
        """Extends the log until every member's snapshot covers all earlier writes. Needs FREQUENT_SNAPSHOTS."""
        slot = self.applied()
        cluster.wait_until("a new snapshot at every member", lambda: self.add_slot() or all(
            newest_snapshot(member)[0] > slot for member in self.members), pause=0.01)
