"""Starts `synod agent` and the members behind it."""
import pathlib
import re
import signal
import socket
import subprocess
import threading

import cluster
import consul_cluster
import production
from cluster import wait_until

TTL_CHECK = {"TTL": "1h", "Status": "passing"}
PORTS = threading.Lock()


def members(run, name, size=1, **options):
    with PORTS:
        made = consul_cluster.Synod(run, size, name=name, **options)
    return made.start()


class Agent:
    """Under the production profile it reaches the members over TLS. Unless the test brings its `own_tokens`, the node, DNS
    and `http` then use the token of production.APP."""

    def __init__(self, made, node, *flags, own_tokens=False):
        self.made, self.node, self.flags, self.binary = made, node, flags, made.run.binary
        with PORTS:
            self.port, self.dns_port = made.run.take_ports(2)
        self.home = pathlib.Path(made.folder, f"{node}-{self.port}")
        self.log = self.home.with_suffix(".log")
        self.http = consul_cluster.Client(self.port)
        self.profile_flags = ["--cacert", made.profile.ca] if made.profile else []
        if made.profile and not own_tokens:
            self.profile_flags += ["--token-file", made.profile.token_file(), "--default-token-file", made.profile.token_file()]
            self.http.token = production.APP.consul_token

    def spawn(self):
        with self.log.open("w") as log:
            self.process = self.made.run.spawn(
                [self.binary, "agent", "--join", ",".join(m.consul_address for m in self.made.members),
                 "--node", self.node, "--data-dir", self.home, "--listen-consul-urls", f"http://127.0.0.1:{self.port}",
                 "--listen-consul-dns", f"127.0.0.1:{self.dns_port}", *self.profile_flags, *self.flags], stderr=log)
        return self

    def logs(self, text):
        wait_until(f"{text!r} in {self.log}", lambda: text in self.log.read_text())
        return self

    def start(self):
        return self.spawn().logs("joined the cluster")

    def stop(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        return self.process.wait(60)

    def member(self):
        address = re.findall(r"through ([\d.:]+)", self.log.read_text())[-1]
        return next(member for member in self.made.members if member.consul_address == address)

    def register(self, name, **fields):
        reply = self.http.put("agent/service/register?replace-existing-checks", {"Name": name, **fields})
        if reply.status != 200:
            raise cluster.Failure(f"registering {name}: {reply.status} {reply.text}")

    def lock(self):
        """Returns the session, and the path that waits for the loss of its lock."""
        session = self.http.put("session/create").json()["ID"]
        self.http.put(f"kv/lock?acquire={session}", "held")
        return session, f"kv/lock?index={self.http.get('kv/lock').index}"

    def dig(self, name, *flags):
        return subprocess.run(["dig", "+short", "@127.0.0.1", "-p", str(self.dns_port), name, *flags],
                              capture_output=True, text=True, check=False).stdout.strip()

    def wait_checks(self, wanted, seconds=60):
        """Waits until a member shows exactly these statuses for the node."""
        def statuses():
            reply = self.made.living()[0].http.get(f"health/node/{self.node}")
            return reply.status == 200 and {c["CheckID"]: c["Status"] for c in reply.json()}
        wait_until(f"{self.node} has {wanted}", lambda: statuses() == {"serfHealth": "passing", **wanted}, seconds, 0.1)


def listener():
    server = socket.create_server(("127.0.0.1", 0), backlog=1000)
    return server, {"TCP": f"localhost:{server.getsockname()[1]}", "Interval": "1s"}
