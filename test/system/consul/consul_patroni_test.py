"""Patroni runs three PostgreSQL servers on three members while leaders, and then the primary, are killed.

A writer inserts rows throughout, and each server is polled for its role. There must never be two primaries, no acknowledged
row may be lost (synchronous mode), and the loss of a Synod leader alone must not cause a PostgreSQL failover. The services
that Patroni registers, with their HTTP checks, must name the primary and the replicas.

Patroni takes one address and does not fail over. Each Patroni connects through its own TCP balancer of the test, which
prefers one member and falls back to the others. The leader is killed once while the primary's Patroni is connected to a
follower, and once while it is connected to the leader. The killed member stays down for longer than a session lives.
"""
import json
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Loop, Program
from consul_patroni import TTL, Database, Node, check, check_history, require_programs


def leader_kills(made, database):
    primary = database.primary()
    identity = "SELECT pg_postmaster_start_time() WHERE NOT pg_is_in_recovery()"

    def state():
        return primary.query(identity), [entry.get("Session") for entry in database.get("kv/service/demo/leader")]
    before = state()
    for case, leader in consul_clients.both_cases(made, primary.balancer):
        with consul_cluster.without(made, leader):
            consul_clients.wait_writable(made)
            time.sleep(TTL + 5)  # a session that is not renewed ends in this time
            database.wait_writes()
            check.equal(f"{case}: the primary keeps its role and its session", state(), before)
        database.wait_healthy(case)


def primary_dies(made, database):
    old = database.primary()
    began = time.monotonic()
    old.kill()
    with consul_cluster.without(made, made.leader()):
        new = database.primary(old)
        database.wait_writes()
        check(f"the primary and the leader are killed together: {new.name} accepts writes after {time.monotonic() - began:.0f} s", True)
    database.check_services("with the old primary down", new, [node for node in database.nodes if node not in (old, new)])
    old.start()
    database.wait_healthy("after the old primary's restart")


def primary_is_cut_off(made, database):
    """The old primary keeps running and reaches its replicas. Only the session's lifetime prevents two primaries."""
    old = database.primary()
    member = old.balancer.preferred
    session = database.get("kv/service/demo/leader")[0]["Session"]
    renewed = time.monotonic()  # the test renews the session itself, to know a time before its last renewal
    check.equal("the primary's session is renewed", member.http.put(f"session/renew/{session}").status, 200)
    old.balancer.move_to(None)
    with consul_cluster.without(made, made.leader()):
        new = database.primary(old)
        waited = time.monotonic() - renewed
        check(f"the promotion waits for Patroni's ttl of {TTL} s: {waited:.1f} s", waited >= TTL)
        check(f"a primary that is cut off from all members is demoted before {new.name} is promoted",
              old.query("SELECT pg_is_in_recovery()") != [False])
        database.wait_writes()
    old.balancer.move_to(member)
    database.wait_healthy("after it reconnects")


def switchover(run, database):
    old = database.primary()
    new = cluster.wait_until("a synchronous standby", lambda: database.synchronous_standby(old), 120, 0.2)
    patronictl = [consul_programs.patroni()[0] + "ctl", "-c", old.config]
    Program(run, "patronictl", [*patronictl, "switchover", "--force", "--leader", old.name, "--candidate", new.name]).succeed()
    check.equal("patronictl switchover", database.primary(old).name, new.name)
    database.wait_healthy("after the switchover")
    database.wait_writes()
    members = json.loads(Program(run, "patronictl", [*patronictl, "list", "-f", "json"]).succeed())
    check.equal("patronictl list", {m["Member"]: m["Role"] == "Leader" for m in members}, {n.name: n is new for n in database.nodes})


def test(run):
    require_programs(run)
    made = consul_cluster.start(run)
    # By default a session is tied to the health of the Consul agent that created it.
    settings = {"checks": []} if run.arguments.reference else {}
    database = Database(made, [Node(run, f"pg{number}", balancer, **settings)
                               for number, balancer in enumerate(consul_clients.balancers(made), 1)])
    try:
        loops = [Loop(node.observe, 0.05) for node in database.nodes]
        for node in database.nodes:
            node.start()
        with database.wait_healthy("at the start").connect() as cursor:
            cursor.execute("CREATE TABLE rows (id integer PRIMARY KEY)")
        loops += [Loop(lambda node=node: database.insert(node), 0.3) for node in database.nodes]
        database.wait_writes()
        leader_kills(made, database)
        primary_dies(made, database)
        primary_is_cut_off(made, database)
        switchover(run, database)
        for loop in loops:
            loop.stop()
        check_history(database)
    finally:
        for node in database.nodes:
            node.kill()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
