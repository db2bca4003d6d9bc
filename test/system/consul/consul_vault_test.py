"""Two Vault servers use three members as their HA storage while leaders, and then the active Vault, are killed.

A writer stores secrets throughout. No acknowledged secret may be lost, the standby must take over when the active server
dies, and the service that Vault registers must name the active server in the catalog and in DNS.

Vault takes one address and does not fail over. Each Vault connects through its own TCP balancer of the test, which prefers
one member and falls back to the others. The leader is killed once while the active Vault is connected to a follower, and
once while it is connected to the leader. A request to Vault that is in progress during a kill may fail.
"""
import itertools
import json
import os
import time

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Loop, Program, eventually, write

check = cluster.Checks()

ACTIVE, STANDBY = 200, 429  # the statuses of sys/health


class Vault:
    def __init__(self, run, name, balancer, **settings):
        self.run, self.name, self.balancer = run, name, balancer
        self.port, cluster_port = run.take_ports(2)
        self.http = consul_cluster.Client(self.port)
        self.program = None
        self.config = write(os.path.join(run.folder, f"{name}.json"), json.dumps({
            "storage": {"consul": {"address": balancer.consul_address, "path": "vault/", **settings}},
            "listener": {"tcp": {"address": f"127.0.0.1:{self.port}", "cluster_address": f"127.0.0.1:{cluster_port}", "tls_disable": True}},
            "api_addr": f"http://127.0.0.1:{self.port}", "cluster_addr": f"https://127.0.0.1:{cluster_port}", "disable_mlock": True}))

    def start(self):
        self.program = Program(self.run, self.name, [*consul_programs.vault(), "server", f"-config={self.config}"])
        cluster.wait_until(f"{self.name} listens", self.health, 120, 0.2)

    def health(self):
        self.program.require_alive()
        return self.http.get("sys/health").status

    def unseal(self, key):
        if self.http.put("sys/unseal", {"key": key}).json()["sealed"]:
            raise cluster.Failure(f"{self.name} is still sealed: see {self.program.log_path}")


class Secrets:
    def __init__(self, token):
        self.headers = {"X-Vault-Token": token}
        self.numbers, self.acknowledged = itertools.count(), []

    def store(self, vault):
        number = next(self.numbers)
        if vault.http.put(f"secret/{number}", {"number": number}, headers=self.headers).status == 204:
            self.acknowledged.append(number)

    def wait_writes(self):
        target = len(self.acknowledged) + 10
        cluster.wait_until("acknowledged secrets", lambda: len(self.acknowledged) >= target, 180, 0.1)

    def missing(self, vault):
        listed = set(vault.http.get("secret/?list=true", headers=self.headers).json()["data"]["keys"])
        return [n for n in self.acknowledged
                if str(n) not in listed or vault.http.get(f"secret/{n}", headers=self.headers).json()["data"] != {"number": n}]


def passing_ports(member):
    return [sorted({entry["Service"]["Port"] for entry in member.http.get(f"health/service/vault?passing&tag={tag}").json()})
            for tag in ("active", "standby")]


def check_service(run, made, when, active, standby):
    member = made.living()[0]

    def srv():
        answer = Program(run, "dig", [*consul_programs.dig(), "-r", "@127.0.0.1", "-p", str(member.dns_port), "+short",
                                      "active.vault.service.consul", "SRV"]).succeed()
        return {int(line.split()[2]) for line in answer.splitlines()}
    eventually(check, f"{when}: the passing services are the active server and the standby", lambda: passing_ports(member),
               [[active.port], [standby.port]])
    eventually(check, f"{when}: active.vault.service.consul resolves to the active server", srv, {active.port})


def leader_kills(made, secrets, active, standby):
    def state():
        return active.health(), standby.health(), made.living()[0].http.get("kv/vault/core/lock").json()[0].get("Session")
    before = state()
    for case, leader in consul_clients.both_cases(made, active.balancer):
        with consul_cluster.without(made, leader):
            consul_clients.wait_writable(made)
            secrets.wait_writes()
        time.sleep(5)  # Vault gives up its lock when reads of it keep failing
        secrets.wait_writes()
        check.equal(f"{case}: the active server keeps its role and its session", state(), before)


def initialize(first, second):
    """Starts both servers, with the first as the active one. Returns the unseal key and the Secrets."""
    for vault in (first, second):
        vault.start()
    keys = first.http.put("sys/init", {"secret_shares": 1, "secret_threshold": 1}, timeout=120).json()
    for vault, role in ((first, ACTIVE), (second, STANDBY)):
        vault.unseal(keys["keys"][0])
        eventually(check, f"{vault.name} is unsealed and takes its role", vault.health, role)
    secrets = Secrets(keys["root_token"])
    check.equal("a secrets engine is mounted", first.http.put("sys/mounts/secret", {"type": "kv"}, headers=secrets.headers).status, 204)
    return keys["keys"][0], secrets


def test(run):
    consul_programs.vault()
    consul_programs.dig()
    made = consul_cluster.start(run, dns=True)
    first, second = vaults = [Vault(run, f"vault{number}", consul_cluster.Balancer(made, made.members[number])) for number in (1, 2)]
    key, secrets = initialize(first, second)
    check_service(run, made, "at the start", first, second)
    loops = [Loop(lambda vault=vault: secrets.store(vault), 0.1) for vault in vaults]
    secrets.wait_writes()
    leader_kills(made, secrets, first, second)
    began = time.monotonic()
    first.program.kill()
    with consul_cluster.without(made, made.leader()):
        eventually(check, "the active Vault and the leader are killed together: the standby takes over", second.health, ACTIVE, 180)
        cluster.say(f"  the takeover took {time.monotonic() - began:.0f} s")
        secrets.wait_writes()
    first.start()
    first.unseal(key)
    check_service(run, made, "after the takeover", second, first)
    for loop in loops:
        loop.stop()
    check.equal(f"none of {len(secrets.acknowledged)} acknowledged secrets is lost", secrets.missing(second), [])
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
