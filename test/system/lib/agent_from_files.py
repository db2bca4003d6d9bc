"""Starts `synod agent` from Consul's configuration files."""
import pathlib
import subprocess

import cluster
import consul_cluster
import consul_programs


class Agent:
    """Its ports and data directory come from a file."""

    def __init__(self, run, name):
        self.run = run
        self.home = pathlib.Path(run.folder, name)
        self.files, self.temporary, self.log = self.home / "consul.d", self.home / "tmp", self.home / "agent.log"
        self.files.mkdir(parents=True)
        self.temporary.mkdir()
        self.port, self.dns_port = run.take_ports(2)
        self.http = consul_cluster.Client(self.port)
        self.write("0.hcl", f'node_name = "{name}" data_dir = "{name}/data" ports {{ http = {self.port} dns = {self.dns_port} }}')

    def write(self, name, text):
        (self.files / name).write_text(text)

    def spawn(self, *flags, **variables):
        with self.log.open("w") as log:
            self.process = self.run.spawn([self.run.binary, "agent", f"-config-dir={self.files}", *flags], stderr=log,
                                          env={**self.run.environment(), "TMPDIR": str(self.temporary), **variables})
        return self.process

    def wait(self, what, condition):
        def holds():
            if self.process.poll() is not None:
                raise cluster.Failure(f"the agent exited: {self.log.read_text()}")
            return condition()
        return cluster.wait_until(what, holds)

    def services(self):
        reply = self.http.get("agent/services")
        return {name: service["Port"] for name, service in reply.json().items()} if reply.status == 200 else None

    def wait_services(self, **ports):
        self.wait(f"the services are {ports}", lambda: self.services() == ports)

    def consul_reload(self):
        return subprocess.run([*consul_programs.consul(), "reload", f"-http-addr=127.0.0.1:{self.port}"], text=True,
                              capture_output=True, env=consul_programs.environment(self.run), timeout=60, check=False)
