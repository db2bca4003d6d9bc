"""Starts a server from a zoo.cfg file."""
from pathlib import Path

import cluster
from kazoo.client import KazooClient
from zookeeper_real import word


class Server:
    def __init__(self, run, name, lines, myid=None, variables=None, newline="\n", mark=""):
        self.run, self.variables = run, variables or {}
        self.port, api, peer = run.take_ports(3)
        self.data = Path(run.folder, name)
        self.data.mkdir()
        # A standalone member would otherwise take etcd's default ports.
        self.flags = [] if myid else [f"--listen-client-urls=http://127.0.0.1:{api}", f"--advertise-client-urls=http://127.0.0.1:{api}",
                                      f"--listen-peer-urls=http://127.0.0.1:{peer}"]
        lines = [*lines, f"dataDir={self.data}", f"clientPort={self.port}", "4lw.commands.whitelist=*"]
        Path(f"{self.data}.cfg").write_bytes((mark + newline.join(lines)).encode())
        if myid:
            (self.data / "myid").write_bytes(f"{mark}{myid}{newline}".encode())

    def start(self):
        with open(f"{self.data}.log", "ab") as log:
            variables = {**self.run.environment(), "JVMFLAGS": "-Dzookeeper.admin.enableServer=false", **self.variables}
            self.process = self.run.spawn([*self.run.server, *self.run.pinned, "--zoo-cfg", f"{self.data}.cfg", *self.flags],
                                          stdout=log, stderr=log, env=variables)
        return self

    def log(self):
        return Path(f"{self.data}.log").read_text()

    def wait(self, pause=0.05):
        def serves():
            if self.process.poll() is not None:
                raise cluster.Failure(f"{self.data.name} has ended: {self.log()[-600:]}")
            return "Mode:" in word(self.port, "srvr")
        cluster.wait_until(f"{self.data.name} serves", serves, 120, pause)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def refusal(self):
        return self.log() if self.start().process.wait(60) == 1 else ""

    def call(self, method, *arguments, **options):
        client = KazooClient(f"127.0.0.1:{self.port}", timeout=60, **options)
        client.start(60)
        try:
            return getattr(client, method)(*arguments)
        finally:
            client.stop()
            client.close()
