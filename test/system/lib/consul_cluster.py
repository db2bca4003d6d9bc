"""Clusters that serve Consul's API in the system tests: Synod members, or Consul 1.7.3 servers as the reference.

`Synod` and `Reference` have the same interface: `members`, `start()`, `living()`, `leader()`, `wait_ready()`. Each member
has `http` (a `Client`), `consul_port`, `consul_address`, `dns_port`, `start()`, `kill()` and `alive()`.

Under the production profile, Synod serves only HTTPS, and `http` sends the token of production.APP.
"""
import contextlib
import dataclasses
import http.client
import json
import os
import socket
import threading

import cluster
import consul_programs
import production


@dataclasses.dataclass
class Reply:
    """Status 0 means that there was no reply; the body is then the error."""
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self):
        return self.body.decode(errors="replace")

    @property
    def index(self):
        return int(self.headers["X-Consul-Index"])

    def json(self):
        if self.status not in (200, 409):
            raise cluster.Failure(f"expected JSON, got status {self.status}: {self.text[:300]}")
        return json.loads(self.body)


class Client:
    """An HTTP client that opens one connection per request, so threads can share it.

    `source` is the loopback address to connect from, which names the caller's node in Synod. With a `profile`, it uses
    HTTPS."""

    def __init__(self, port, token=None, source=None, profile=None):
        self.port, self.token, self.source, self.profile = port, token, source, profile

    def variables(self):
        """The environment variables that give Consul's programs the same CA and token."""
        return {**({"CONSUL_HTTP_SSL": "true", "CONSUL_CACERT": self.profile.ca} if self.profile else {}),
                **({"CONSUL_HTTP_TOKEN": self.token} if self.token else {})}

    def request(self, method, path, body=None, headers=None, timeout=30):
        """`path` is relative to /v1/ unless it starts with a slash. A body that is not bytes or text is sent as JSON."""
        if not isinstance(body, (bytes, str, type(None))):
            body = json.dumps(body)
        headers = {**({"X-Consul-Token": self.token} if self.token else {}), **(headers or {})}
        options = {"host": "127.0.0.1", "port": self.port, "timeout": timeout, "source_address": (self.source, 0) if self.source else None}
        connection = (http.client.HTTPSConnection(**options, context=production.TLS) if self.profile
                      else http.client.HTTPConnection(**options))
        try:
            connection.request(method, path if path.startswith("/") else f"/v1/{path}",
                               body.encode() if isinstance(body, str) else body, headers)
            reply = connection.getresponse()
            return Reply(reply.status, reply.headers, reply.read())
        except (OSError, http.client.HTTPException) as error:
            return Reply(0, http.client.HTTPMessage(), repr(error).encode())
        finally:
            connection.close()

    def get(self, path, **options):
        return self.request("GET", path, **options)

    def put(self, path, body=None, **options):
        return self.request("PUT", path, body, **options)

    def delete(self, path, **options):
        return self.request("DELETE", path, **options)


def app_client(made, port, source=None):
    """An application's client for a member or a balancer of this cluster."""
    return Client(port, production.APP.consul_token if made.profile else None, source, made.profile)


def serves(member):
    """Whether the member answers a linearizable read and has registered its `consul` service.

    The name alone does not show that: a restored catalog can have an old member of the same name."""
    if not member.alive():
        raise cluster.Failure(f"{member.name} exited with status {member.process.returncode}: see {member.log_path}")
    reply = member.http.get("catalog/service/consul?consistent", timeout=10)
    port = member.rpc_port if isinstance(member, Server) else member.consul_port
    return reply.status == 200 and (member.name, port) in [(entry["Node"], entry["ServicePort"]) for entry in reply.json()]


class Member(cluster.Member):
    """A Synod member with Consul's HTTP listener and, optionally, its DNS listener."""

    def __init__(self, made, index, dns):
        super().__init__(made, index)
        self.consul_port, self.dns_port = made.run.take_ports(2)
        self.consul_address = f"127.0.0.1:{self.consul_port}"
        self.http = app_client(made, self.consul_port)
        self.dns = dns

    def flags(self):
        return [*super().flags(), "--listen-consul-urls", f"{self.cluster.scheme}://{self.consul_address}",
                *(["--listen-consul-dns", f"127.0.0.1:{self.dns_port}"] if self.dns else [])]


class Synod(cluster.Cluster):
    """`ttl_min` is the shortest session TTL, such as "1s". The other options are those of cluster.Cluster."""

    def __init__(self, run, size=3, extra=(), dns=False, ttl_min=None, spare=0, **options):
        super().__init__(run, 0, [*extra, *(["--consul-session-ttl-min", ttl_min] if ttl_min else [])], **options)
        self.machines = [Member(self, index, dns) for index in range(size + spare)]
        self.founders = self.members = self.machines[:size]

    def create_users(self):
        super().create_users()
        if not json.loads(self.as_root("user", "token", "list", "--json"))["tokens"]:  # restored data has its tokens
            for user in (production.ROOT, production.APP):
                self.as_root("user", "token", "add", user.name, "--secret-file", self.profile.token_file(user))

    def wait_ready(self, seconds=60):
        super().wait_ready(seconds)
        cluster.wait_until("all members serve Consul's API", lambda: all(map(serves, self.members)), seconds, 0.05)
        return self


class Server:
    """A Consul server that listens on loopback and contacts only the other servers of its cluster."""

    def __init__(self, made, index):
        self.cluster = made
        self.name = f"m{index + 1}"
        self.consul_port, self.dns_port, self.rpc_port, self.gossip_port = made.run.take_ports(4)
        self.consul_address = f"127.0.0.1:{self.consul_port}"
        self.http = Client(self.consul_port)
        self.data = os.path.join(made.folder, self.name)
        self.log_path = f"{self.data}.log"
        self.process = None

    def start(self):
        members = self.cluster.members
        config = {
            "server": True, "bootstrap_expect": len(members), "node_name": self.name, "data_dir": self.data,
            "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "disable_update_check": True, "disable_coordinates": True,
            "ports": {"http": self.consul_port, "dns": self.dns_port, "server": self.rpc_port, "serf_lan": self.gossip_port,
                      "serf_wan": -1},
            "retry_join": [f"127.0.0.1:{other.gossip_port}" for other in members if other is not self], "retry_interval": "1s",
            "performance": {"raft_multiplier": 1}, "limits": {"http_max_conns_per_client": 20000},
            "autopilot": {"cleanup_dead_servers": False}, **self.cluster.config}
        with open(f"{self.data}.json", "w", encoding="utf-8") as file:
            json.dump(config, file)
        with open(self.log_path, "ab") as log:
            self.process = self.cluster.run.spawn([*consul_programs.consul(), "agent", "-config-file", f"{self.data}.json"],
                                                  stdout=log, stderr=log, env=consul_programs.environment(self.cluster.run))

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        if self.alive():
            self.process.kill()
            self.process.wait()


class Reference:
    """Consul 1.7.3 servers. `config` overrides entries of their configuration file. DNS is always on."""

    def __init__(self, run, size=3, ttl_min=None, name="reference", config=None):
        self.run, self.profile = run, None
        self.config = {**({"session_ttl_min": ttl_min} if ttl_min else {}), **(config or {})}
        self.folder = os.path.join(run.folder, name)
        os.makedirs(self.folder, exist_ok=True)
        self.members = [Server(self, index) for index in range(size)]

    def start(self, seconds=120):
        for member in self.members:
            member.start()
        return self.wait_ready(seconds)

    def wait_ready(self, seconds=120):
        def ready():
            if not all(map(serves, self.members)):
                return False
            reply = self.members[0].http.get("operator/raft/configuration")
            return reply.status == 200 and sum(server["Voter"] for server in reply.json()["Servers"]) == len(self.members)
        cluster.wait_until("all Consul servers serve and vote", ready, seconds, 0.1)
        return self

    def living(self):
        return [member for member in self.members if member.alive()]

    def leader(self, seconds=60):
        def find():
            return next((m for m in self.living() if m.http.get("status/leader").text.strip() == f'"127.0.0.1:{m.rpc_port}"'), None)
        return cluster.wait_until("a leader", find, seconds, 0.1)

    def stop(self):
        for member in self.members:
            member.kill()


def parser(description):
    made = cluster.parser(description)
    made.add_argument("--reference", action="store_true", help="run against Consul 1.7.3 servers instead of Synod")
    return made


def start(run, size=3, dns=False, ttl_min=None):
    """Starts the cluster that the options of parser() select."""
    if run.arguments.reference:
        return Reference(run, size, ttl_min).start()
    return Synod(run, size, dns=dns, ttl_min=ttl_min).start()


@contextlib.contextmanager
def without(made, member):
    """Kills the member with SIGKILL, and restarts it after the block."""
    member.kill()
    yield member
    member.start()
    made.wait_ready()


class Balancer:
    """A TCP load balancer, because Consul's clients take a single address.

    A new connection goes to `preferred` or, if that member refuses it, to the next one that accepts it. When a member
    dies, its connections are closed; no request is retried."""

    def __init__(self, made, preferred=None):
        self.members, self.preferred = made.members, preferred or made.members[0]
        self.consul_port, = made.run.take_ports(1)
        self.consul_address = f"127.0.0.1:{self.consul_port}"
        self.http = app_client(made, self.consul_port)
        self.connections = set()
        self.listener = socket.create_server(("127.0.0.1", self.consul_port), backlog=128)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.forward, args=[self.listener.accept()[0]], daemon=True).start()

    def connect(self):
        for member in (self.preferred, *self.members) if self.preferred else ():
            with contextlib.suppress(OSError):
                return socket.create_connection(("127.0.0.1", member.consul_port))
        return None

    def forward(self, client):
        with client:
            with contextlib.suppress(OSError):
                while self.preferred is None:
                    if not client.recv(65536) or self.preferred:
                        return
            server = self.connect()
            if server is None:
                return
            with server:
                for end in (client, server):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.connections.add(client)
                replies = threading.Thread(target=self.copy, args=[server, client], daemon=True)
                replies.start()
                self.copy(client, server)
                replies.join()
                self.connections.discard(client)

    @staticmethod
    def copy(source, target):
        """Keeps reading when the target has closed, so that a reply sent before the end of its request still arrives."""
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                with contextlib.suppress(OSError):
                    target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def move_to(self, member):
        """Closes all connections, so that the clients reconnect to this member. With None, their requests get no reply, as
        in a network partition."""
        self.preferred = member
        for client in list(self.connections):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
