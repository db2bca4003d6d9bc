#!/usr/bin/python3
"""Vault, Patroni and Traefik run through `synod agent`, with tokens and TLS, across a leader kill and a minute without a quorum.

Two Vault servers, three PostgreSQL servers, Traefik and a web service each have an agent, and a token made from a Consul
policy. Writers and observers run throughout. There must never be two active Vaults or two primaries, no acknowledged write
may be lost, and Traefik must route every request. At the end the agents of the active Vault and of the primary are killed,
so that both roles move. No program is restarted or unsealed again.
"""
import contextlib
import json
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import agent_secured
import cluster
import consul_clients
import consul_cluster
import consul_patroni as patroni
import consul_programs
import consul_traefik as discovery
import consul_vault as vault
from consul_clients import Loop, eventually

check = vault.check = patroni.check = cluster.Checks()

OUTAGE_SECONDS = 60
POLICIES = {
    # From "ACLs" on the page of Vault's Consul storage backend.
    "vault": json.dumps({"key_prefix": {"vault/": {"policy": "write"}}, "service": {"vault": {"policy": "write"}},
                         "agent_prefix": {"": {"policy": "read"}}, "session_prefix": {"": {"policy": "write"}}}),
    # From "Consul" in Patroni's YAML settings, for the default namespace and the scope `demo`.
    "patroni": """service_prefix "demo" { policy = "write" }
                  key_prefix "service/demo" { policy = "write" }
                  session_prefix "" { policy = "write" }""",
    # Traefik's manual gives no policy. Consul's API requires these rules for what its two providers read.
    "traefik": """key_prefix "traefik" { policy = "read" }
                  node_prefix "" { policy = "read" }
                  service_prefix "" { policy = "read" }""",
    "web": 'service "web" { policy = "write" }'}
NODES = {"vault1": "vault", "vault2": "vault", "pg1": "patroni", "pg2": "patroni", "pg3": "patroni", "edge": "traefik", "web1": "web"}


class Vaults:
    def __init__(self, made, agents):
        self.made = made
        self.servers = [vault.Vault(made.run, agent.name, agent, token=agent.token) for agent in agents]
        _, self.secrets = vault.initialize(*self.servers)
        self.periods = []
        self.loops = [Loop(lambda step=step, server=server: step(server), 0.1)
                      for server in self.servers for step in (self.observe, self.secrets.store)]

    def observe(self, server):
        """A server counts as active between consecutive answers that say so."""
        period = None
        for _ in range(40):
            asked = time.monotonic()
            if server.health() != vault.ACTIVE:
                return
            if period is None:
                self.periods.append(period := [server.name, time.monotonic(), time.monotonic()])
            period[2] = max(period[2], asked)
            time.sleep(0.05)

    def active(self):
        return cluster.wait_until("an active Vault", lambda: next((s for s in self.servers if s.health() == vault.ACTIVE), None), 180, 0.2)

    def wait_healthy(self, when):
        self.secrets.wait_writes()
        active = self.active()
        standby, = (server for server in self.servers if server is not active)
        eventually(check, f"{when}: {active.name} is active, {standby.name} is the standby, and the catalog says so",
                   lambda: (standby.health(), vault.passing_ports(self.made.living()[0])), (vault.STANDBY, [[active.port], [standby.port]]))

    def finish(self):
        for loop in self.loops:
            loop.stop()
        check.equal(f"none of {len(self.secrets.acknowledged)} acknowledged secrets is lost", self.secrets.missing(self.active()), [])
        patroni.check_exclusive("active Vaults", self.periods)


class Routes:
    """Traefik, and two instances of the web service. The first one stays registered."""

    def __init__(self, made, edge, web):
        self.made, self.edge, self.web = made, edge, web
        self.first, self.second = discovery.Instance(made.run), discovery.Instance(made.run)
        self.first.register(web)
        for key, value in (("routers/kv/rule", "Path(`/kv`)"), ("routers/kv/service", "kv")):
            discovery.put(made.members[0], f"kv/traefik/http/{key}", value)
        self.traefik = self.start_traefik()
        self.expect("at the start: Traefik routes", [self.first])
        self.requests, self.failures = 0, []
        self.loop = Loop(self.request, 0.1)

    def start_traefik(self, *flags):
        return discovery.Traefik(self.made.run, None, [self.edge], *flags, CONSUL_HTTP_TOKEN=self.edge.token)

    def request(self):
        for route in ("catalog", "kv"):
            status, body = cluster.http_get(f"http://127.0.0.1:{self.traefik.ports[0]}/{route}", 30)
            self.requests += 1
            if status != 200:
                self.failures.append((time.strftime("%X"), route, status, body))

    def expect(self, name, instances):
        routed = instances[-1].port
        discovery.put(self.made.living()[0], "kv/traefik/http/services/kv/loadbalancer/servers/0/url", f"http://127.0.0.1:{routed}")
        eventually(check, name, self.traefik.view, self.traefik.expect([one.port for one in instances], [], routed), 180)

    def registered(self):
        """After an outage, the agent refuses until it has reached the new leader."""
        with contextlib.suppress(cluster.Failure):
            self.second.register(self.web)
            return True
        return False

    def wait_healthy(self, when):
        cluster.wait_until("the agent accepts a registration", self.registered, 20, 0.5)
        self.expect(f"{when}: Traefik follows a registration and a key", [self.first, self.second])
        self.second.deregister(self.web)
        self.expect(f"{when}: Traefik follows a deregistration", [self.first])

    def finish(self):
        self.loop.stop()
        check(f"Traefik routed all {self.requests} requests", self.requests and not self.failures,
              f"{len(self.failures)} failed: {self.failures[:2]} to {self.failures[-1:]}")


def wait_healthy(when, vaults, database, routes):
    began = time.monotonic()

    def timed(name, *steps):
        for step in steps:
            step()
        cluster.say(f"  {when}: {name} after {time.monotonic() - began:.0f} s")
    cluster.side_by_side([lambda: timed("Vault", lambda: vaults.wait_healthy(when)),
                          lambda: timed("Patroni", database.wait_writes, lambda: database.wait_healthy(when)),
                          lambda: timed("Traefik", lambda: routes.wait_healthy(when))], 600)


def leader_kill(made, vaults, database, routes):
    def state():
        return (vaults.active().name, database.primary().query("SELECT pg_postmaster_start_time()"),
                [database.get(f"kv/{key}")[0].get("Session") for key in ("vault/core/lock", "service/demo/leader")])
    before = state()
    with consul_cluster.without(made, made.leader()):
        consul_clients.wait_writable(made)
        time.sleep(35)  # Vault's session, the longer one, ends after 30 s without a renewal
        check.equal("the leader is killed: the active Vault and the primary keep their roles and sessions", state(), before)
        wait_healthy("without the old leader", vaults, database, routes)


def outage(made, vaults, database, routes):
    leader = made.leader()
    victims = [leader, consul_clients.follower(made, leader)]
    for member in victims:
        member.kill()
    end = time.monotonic() + OUTAGE_SECONDS
    time.sleep(patroni.TTL + 5)
    check.equal("without a quorum: Patroni has demoted the primary",
                [node.name for node in database.nodes if node.query("SELECT pg_is_in_recovery()") == [False]], [])
    stored = len(vaults.secrets.acknowledged)
    reply = routes.web.http.get("agent/services")
    check("without a quorum: an agent lists its services", reply.status == 200 and f"web-{routes.first.port}" in reply.json(), reply.text)
    late = routes.start_traefik("--providers.consulCatalog.stale=true")
    time.sleep(max(20, end - time.monotonic()))
    check.equal("without a quorum: a new Traefik with stale reads finds the service", late.view()[0][0], [routes.first.port])
    late.programs[0].kill()
    check.equal("without a quorum: Vault acknowledges no secret", len(vaults.secrets.acknowledged), stored)
    for member in victims:
        member.start()
    made.wait_ready()
    wait_healthy("after the outage", vaults, database, routes)


def agents_die(vaults, database, routes):
    """The programs keep running, so they must give up their roles before the others take over."""
    active, primary = vaults.active(), database.primary()
    standby, = (server for server in vaults.servers if server is not active)
    agents = [active.balancer, primary.balancer]
    for agent in agents:
        agent.program.kill()
    eventually(check, "the active Vault's agent is killed: the standby takes over", standby.health, vault.ACTIVE, 180)
    check(f"the primary's agent is killed: {database.primary(primary).name} takes over", True)
    for agent in agents:
        agent.start()
    wait_healthy("after the agents' restart", vaults, database, routes)


def check_permissions(agents):
    for name, own, other in (("vault1", "vault/none", "service/demo/leader"), ("pg1", "service/demo/none", "vault/core/lock"),
                             ("edge", "traefik/none", "vault/core/lock")):
        check.equal(f"the token of {name} reads only its own keys",
                    [agents[name].http.get(f"kv/{key}").status for key in (own, other)], [404, 403])


def test(run):
    consul_programs.vault()
    consul_programs.traefik()
    patroni.require_programs(run)
    made = agent_secured.start(run)
    tokens = {name: made.add_token(name, rules) for name, rules in POLICIES.items()}
    agents = {name: agent_secured.Agent(made, name, tokens[policy]) for name, policy in NODES.items()}
    eventually(check, "all agents join", lambda: [name for name, agent in agents.items() if not agent.alive()], [])
    check_permissions(agents)
    database = patroni.Database(made, [patroni.Node(run, name, agents[name], token=tokens["patroni"]) for name in ("pg1", "pg2", "pg3")])
    try:
        loops = [Loop(node.observe, 0.05) for node in database.nodes]
        for node in database.nodes:
            node.start()
        vaults, routes = Vaults(made, [agents["vault1"], agents["vault2"]]), Routes(made, agents["edge"], agents["web1"])
        with database.wait_healthy("at the start").connect() as cursor:
            cursor.execute("CREATE TABLE rows (id integer PRIMARY KEY)")
        loops += [Loop(lambda node=node: database.insert(node), 0.3) for node in database.nodes]
        vaults.wait_healthy("at the start")
        leader_kill(made, vaults, database, routes)
        outage(made, vaults, database, routes)
        agents_die(vaults, database, routes)
        for loop in loops:
            loop.stop()
        patroni.check_history(database)
        vaults.finish()
        routes.finish()
    finally:
        for node in database.nodes:
            node.kill()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
