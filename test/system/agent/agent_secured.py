"""Three members and their agents with mutual TLS and tokens: Synod, or Consul 1.7.3 as the reference.

`consul tls` makes the certificates. Both classes have `add_token(name, rules)` and `agent_command(agent, config)`, besides the
interface of consul_cluster.py. The members' `http` clients use a token with all permissions.
"""
import contextlib
import http.client
import json
import os
import ssl

import cluster
import consul_cluster
import consul_programs
from consul_admin import Admin
from consul_clients import Program, write

SERVER_NAME = "server.dc1.consul"
ADDRESS = "127.0.0.3"  # of the members' HTTPS ports; their certificates name only SERVER_NAME, localhost and 127.0.0.1
CA = "consul-agent-ca.pem"  # like the other certificates, in the run's folder, where all programs start
ROOT_TOKEN = "6f1b6c1e-52c1-4b8e-9d53-0d6a3c0f7a11"
# On a busy machine, the applications' many processes can delay a renewal until the agent fences itself. A Vault that is just becoming
# active then seals itself. So members and agents get a higher priority. They also get their own session, because Linux may share
# the processors among sessions first (autogroup).
PRIORITY = ["setsid", *(["nice", "-n", "-10"] if os.geteuid() == 0 else [])]
ACL = {"enabled": True, "default_policy": "deny"}
NODE_POLICY = 'node "NODE" { policy = "write" }\nservice_prefix "" { policy = "read" }\n'


def certificate(kind):
    return f"dc1-{kind}-consul-0.pem", f"dc1-{kind}-consul-0-key.pem"


def consul_tls(kind):
    cert, key = certificate(kind)
    return {"ca_file": CA, "cert_file": cert, "key_file": key, "verify_incoming": True, "verify_outgoing": True,
            "verify_server_hostname": True}


class TlsClient(consul_cluster.Client):
    def __init__(self, run, port):
        super().__init__(port, ROOT_TOKEN)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.load_verify_locations(os.path.join(run.folder, CA))
        self.context.load_cert_chain(*(os.path.join(run.folder, name) for name in certificate("client")))

    def request(self, method, path, body=None, headers=None, timeout=30):
        with contextlib.closing(http.client.HTTPSConnection(ADDRESS, self.port, timeout=timeout, context=self.context)) as connection:
            try:
                connection.request(method, f"/v1/{path}", body, {"X-Consul-Token": self.token, **(headers or {})})
                reply = connection.getresponse()
                return consul_cluster.Reply(reply.status, reply.headers, reply.read())
            except (OSError, http.client.HTTPException) as error:
                return consul_cluster.Reply(0, http.client.HTTPMessage(), repr(error).encode())


class Member(consul_cluster.Member):
    """Serves Consul's API only over TLS."""

    def __init__(self, made, index):
        super().__init__(made, index, dns=False)
        self.consul_address = f"{ADDRESS}:{self.consul_port}"
        self.http = TlsClient(made.run, self.consul_port)

    def flags(self):
        cert, key = certificate("server")
        return [*cluster.Member.flags(self), "--listen-consul-urls", f"https://{self.consul_address}",
                "--cert-file", cert, "--key-file", key, "--trusted-ca-file", CA, "--client-cert-auth"]


class Synod(consul_cluster.Synod):
    def __init__(self, run):
        super().__init__(run, 0)
        self.machines = self.founders = self.members = [Member(self, index) for index in range(3)]
        run.server = [*PRIORITY, *run.server]
        self.admin = Admin(run, self.members[0])

    def start(self, seconds=60):
        for member in self.members:
            member.start()
        self.wait_healthy(seconds)
        self.admin("user", "add", "root:password")
        self.admin("role", "add", "root")
        self.admin("user", "grant", "root", "root")
        self.admin("user", "token", "add", "root", "--secret-file", "-", given=ROOT_TOKEN.encode())
        self.admin("auth", "enable")
        self.admin.user = "root:password"
        return self.wait_ready(seconds)

    def wait_ready(self, seconds=60):
        cluster.wait_until("all members serve Consul's API", lambda: all(map(consul_cluster.serves, self.members)), seconds, 0.1)
        return self

    def leader_now(self):
        return next((m for m in self.living() if "\netcd_server_is_leader 1" in cluster.http_get(f"{m.client_url}/metrics")[1]), None)

    def add_token(self, name, rules):
        self.admin.add_user(name)
        self.admin("role", "grant", name, "--consul-policy", write(os.path.join(self.folder, f"{name}.policy"), rules))
        return self.admin.add_token(name)["secret"]

    def agent_command(self, agent, config):
        cert, key = certificate("client")
        return [*PRIORITY, self.run.binary, "agent", "--config-file", write(f"{agent.data}.json", json.dumps(config)),
                "--join", ",".join(f"https://{member.consul_address}" for member in self.members),
                "--cacert", CA, "--cert", cert, "--key", key]


class Reference(consul_cluster.Reference):
    def __init__(self, run):
        super().__init__(run, config={**consul_tls("server"), "acl": {**ACL, "tokens": {"master": ROOT_TOKEN, "agent": ROOT_TOKEN}}})
        for member in self.members:
            member.http.token = ROOT_TOKEN

    def add_token(self, name, rules):
        client = self.members[0].http
        cluster.wait_until(f"the policy {name}", lambda: client.put("acl/policy", {"Name": name, "Rules": rules}).status == 200, 60, 0.5)
        return client.put("acl/token", {"Policies": [{"Name": name}]}).json()["SecretID"]

    def agent_command(self, agent, config):
        config = {**config, **consul_tls("client"), "acl": {**ACL, **config["acl"]}, "bind_addr": "127.0.0.1",
                  "ports": {**config["ports"], "serf_lan": agent.gossip_port}, "disable_update_check": True,
                  "retry_join": [f"127.0.0.1:{member.gossip_port}" for member in self.members], "retry_interval": "1s"}
        return [*consul_programs.consul(), "agent", "-config-file", write(f"{agent.data}.json", json.dumps(config))]


class Agent:
    """The agent of one node. `token` is that of the node's program, and `http` uses it. There is no default token."""

    def __init__(self, made, name, token):
        self.made, self.name, self.token = made, name, token
        port, dns_port, self.gossip_port = made.run.take_ports(3)
        self.consul_address, self.http = f"127.0.0.1:{port}", consul_cluster.Client(port, token)
        self.data = os.path.join(made.folder, f"agent-{name}")
        self.command = made.agent_command(self, {
            "node_name": name, "data_dir": self.data, "advertise_addr": "127.0.0.1", "ports": {"http": port, "dns": dns_port},
            "acl": {"tokens": {"agent": made.add_token(f"node-{name}", NODE_POLICY.replace("NODE", name))}}})
        self.start()

    def start(self):
        self.program = Program(self.made.run, f"agent-{self.name}", self.command, CONSUL_TLS_SERVER_NAME=SERVER_NAME)

    def alive(self):
        self.program.require_alive()
        reply = self.made.living()[0].http.get(f"health/node/{self.name}")
        return reply.status == 200 and any((one["CheckID"], one["Status"]) == ("serfHealth", "passing") for one in reply.json())


def start(run):
    """Starts the cluster that the options of consul_cluster.parser() select."""
    for words in ("ca create", "cert create -server", "cert create -client"):
        Program(run, "consul-tls", [*consul_programs.consul(), "tls", *words.split()]).succeed()
    return (Reference if run.arguments.reference else Synod)(run).start()
