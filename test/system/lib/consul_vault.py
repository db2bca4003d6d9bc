"""Runs Vault with Consul's API as its storage."""
import itertools
import json
import os

import cluster
import consul_cluster
import consul_programs
from consul_clients import Program, eventually, write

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
