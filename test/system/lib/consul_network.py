"""A network of namespaces for Consul's tests: members, and client hosts that run `synod agent`.

The test runs in its own network and mount namespaces, where a bridge connects the machines. No route leads outside.
"""
import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess

import cluster
import consul_cluster
import etcd_api
from consul_clients import Program, read, write

HUB = "10.77.0.1"  # the test's own address
numbers = itertools.count(11)


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def available():
    script = "mount -t tmpfs none /run; ip netns add trial; ip link add hub type bridge; ip link add type veth"
    return os.geteuid() == 0 and shutil.which("ip") and shutil.which("unshare") and subprocess.run(
        ["unshare", "--net", "--mount", "sh", "-ec", script], capture_output=True, check=False).returncode == 0


def enter(*installers):
    """Restarts the test in its own namespaces, or skips it. The installers run first, while registries are reachable."""
    if not available():
        cluster.skip("it needs network namespaces: run as root, with iproute2 installed")
    try:
        for install in installers:
            install()
    except cluster.Unavailable as missing:
        cluster.skip(missing)
    cluster.in_namespaces("--net", "--mount")


def build(run, files=None):
    """Creates the bridge. `files` replace those of /etc on all machines."""
    defaults = {"hosts": "127.0.0.1 localhost\n", "resolv.conf": "nameserver 127.0.0.1\n", "nsswitch.conf": "hosts: files\n"}
    for name, text in (files or defaults).items():
        shell(f"mount --bind '{write(os.path.join(run.folder, name), text)}' /etc/{name}")
    shell(f"""mount -t tmpfs none /run; ip link set lo up
              ip link add hub address 02:00:00:00:00:01 up type bridge; ip address add {HUB}/24 dev hub""")


def attach(name):
    """Creates a network namespace on the bridge, and returns its address."""
    address = f"10.77.0.{next(numbers)}"
    shell(f"""ip netns add {name}; ip link add to-{name} up master hub type veth peer eth0 netns {name}
              ip -n {name} address add {address}/24 dev eth0; ip -n {name} link set eth0 up; ip -n {name} link set lo up""")
    return address


class FarClient(consul_cluster.Client):
    def __init__(self, host, port):
        super().__init__(port)
        self.host = host

    def request(self, method, path, body=None, headers=None, timeout=30):
        connection = http.client.HTTPConnection(self.host, self.port, timeout, (HUB, 0))
        try:
            connection.request(method, f"/v1/{path}", body and json.dumps(body))
            reply = connection.getresponse()
            return consul_cluster.Reply(reply.status, reply.headers, reply.read())
        except OSError as error:
            return consul_cluster.Reply(0, http.client.HTTPMessage(), repr(error).encode())
        finally:
            connection.close()


class Member(consul_cluster.Member):
    def __init__(self, made, index):
        super().__init__(made, index, dns=False)
        self.address, self.consul_port = attach(self.name), 8500
        self.endpoint, self.consul_address = f"{self.address}:{self.client_port}", f"{self.address}:{self.consul_port}"
        self.client_url = f"http://{self.endpoint}"
        self.peer_url = self.advertised = f"http://{self.address}:{self.peer_port}"
        self.api, self.http = etcd_api.Api(self.endpoint), FarClient(self.address, self.consul_port)

    def start(self, *extra):
        self.cluster.server = ["ip", "netns", "exec", self.name, *self.cluster.run.server]
        super().start("--listen-consul-dns", f"{self.address}:8600", *extra)


class Synod(consul_cluster.Synod):
    """Three members on Consul's default ports, each in its own network namespace."""

    def __init__(self, run, **options):
        super().__init__(run, 0, **options)
        self.machines = self.founders = self.members = [Member(self, index) for index in range(3)]

    def get(self, path):
        """The JSON result of a read at the first member that answers; an empty list for status 404."""
        def ask():
            replies = (member.http.get(path, timeout=3) for member in self.living())
            return next((reply for reply in replies if reply.status in (200, 404)), None)
        reply = cluster.wait_until(f"an answer to {path}", ask)
        return reply.json() if reply.status == 200 else []

    def passing(self, service):
        """The nodes that have a passing instance."""
        return sorted(entry["Node"]["Node"] for entry in self.get(f"health/service/{service}?passing"))


class Host:
    """A client machine with its own host name. Its PID namespace makes all its processes, even daemons, end with it."""

    def __init__(self, made, name):
        self.made, self.run, self.name = made, made.run, name
        self.address = attach(name)
        self.folder = os.path.join(self.run.folder, name)
        self.config_dir = os.path.join(self.folder, "consul.d")
        os.makedirs(self.config_dir)
        with open(os.path.join(self.run.folder, "hosts"), "a", encoding="ascii") as file:
            file.write(f"{self.address} {name}\n")
        self.init = None

    def boot(self):
        """Starts the machine and its agent, and waits until the node is alive."""
        self.reconnect()
        parent = Program(self.run, f"{self.name}-init", [
            "ip", "netns", "exec", self.name, "unshare", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc",
            "sh", "-ec", f"hostname {self.name}; echo booted; sleep infinity & wait"])
        cluster.wait_until(f"{self.name} boots", lambda: parent.require_alive() or "booted" in parent.output)
        self.init = int(read(f"/proc/{parent.process.pid}/task/{parent.process.pid}/children"))
        agent = self.start("agent", [self.run.binary, "agent", "--join", ",".join(m.consul_address for m in self.made.members),
                                     "--data-dir", f"{self.folder}/agent", "--config-dir", self.config_dir])
        cluster.wait_until(f"the node {self.name} is alive", lambda: agent.require_alive() or self.alive(), pause=0.1)
        return self

    def alive(self):
        return any((c["CheckID"], c["Status"]) == ("serfHealth", "passing") for c in self.made.get(f"health/node/{self.name}"))

    def start(self, name, command, **variables):
        inside = ["nsenter", f"--target={self.init}", "--net", "--uts", "--ipc", "--pid", "--mount", "env", f"--chdir={self.folder}"]
        return Program(self.run, f"{self.name}-{name}", [*inside, *command], HOME=self.folder, **variables)

    def disconnect(self):
        """Drops all packets in both directions. The host's link stays up, so it gets no error."""
        shell(f"ip link set to-{self.name} nomaster")

    def reconnect(self):
        shell(f"ip link set to-{self.name} up master hub")

    def kill(self):
        """Like a power failure: no peer sees a connection close."""
        self.disconnect()
        os.kill(self.init, signal.SIGKILL)
        cluster.wait_until(f"the processes of {self.name} end", lambda: cluster.has_ended(self.init))
