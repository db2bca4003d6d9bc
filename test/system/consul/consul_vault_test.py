"""Two Vault servers use three members as their HA storage while leaders, and then the active Vault, are killed.

A writer stores secrets throughout. No acknowledged secret may be lost, the standby must take over when the active server
dies, and the service that Vault registers must name the active server in the catalog and in DNS.

Vault takes one address and does not fail over. Each Vault connects through its own TCP balancer of the test, which prefers
one member and falls back to the others. The leader is killed once while the active Vault is connected to a follower, and
once while it is connected to the leader. A request to Vault that is in progress during a kill may fail.
"""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Loop, Program, eventually
from consul_vault import ACTIVE, Vault, check, initialize, passing_ports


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
