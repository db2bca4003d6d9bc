#!/usr/bin/python3
"""`synod agent`: checks, repairs, failover, fencing, restarts, a full quota, restores and permissions."""
import asyncio
import concurrent.futures
import itertools
import json
import os
import pathlib
import re
import signal
import sys
import time
import uuid

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import releases
from agents import TTL_CHECK, Agent, listener, members
from backups import restore
from cluster import wait_until
from consul_admin import Admin

background = concurrent.futures.ThreadPoolExecutor(16).submit


def registrations(run, check):
    made = members(run, "registrations")
    agent, direct = Agent(made, "m1").start(), made.members[0].http
    agent.node = agent.http.get("agent/self").json()["Config"]["NodeName"]
    check.equal("an agent with a member's name gets a suffix, and both are listed",
                [(m["Name"], m["Status"]) for m in agent.http.get("agent/members").json()], [("m1", 1), ("m1-client", 1)])
    server, tcp = listener()
    agent.register("web", Address="10.0.0.7", Checks=[{**tcp, "CheckID": "tcp://web"}, {**tcp, "CheckID": "b"}, TTL_CHECK])
    healthy = {"tcp://web": "passing", "b": "passing", "service:web:3": "passing"}
    agent.wait_checks(healthy)
    check.equal("DNS over UDP and TCP", [agent.dig("web.service.consul", flag) for flag in ("+notcp", "+tcp")], ["10.0.0.7"] * 2)
    check.equal("checks keep their types", sorted(c["Type"] for c in agent.http.get("agent/checks").json().values()),
                ["tcp", "tcp", "ttl"])
    for path, body, headers, status in [
            ("agent/check/pass/b", None, {}, 500), ("agent/check/fail/serfHealth:agent", None, {}, 500),
            ("agent/check/deregister/serfHealth:agent", None, {}, 400),
            ("agent/check/register", {"Name": "serfHealth:agent", **TTL_CHECK}, {}, 400),
            ("agent/check/register", {"Name": "s", "Args": ["true"], "Interval": "1s"}, {}, 500),
            ("agent/check/register", "null", {}, 400), ("agent/service/register", "{", {}, 400),
            ("agent/service/register", "", {}, 400), ("agent/service/maintenance/%ff?enable=true", None, {}, 400),
            ("agent/service/register", '{"Name": "deep", "x": ' + "[" * 40 + "]" * 40 + "}", {}, 400),
            ("agent/service/deregister/unknown", None, {}, 200), ("agent/force-leave/m1-client", None, {}, 500),
            ("kv/a?token=a%0d%0aX:y", "", {}, 400), ("kv/a", "", {"Host": "rebound.example", "User-Agent": "Gecko/1"}, 403),
            ("kv/a", "", {"Origin": "http://other.example"}, 403), ("kv/a", "", {"X-Synod-Health-Check": "1"}, 403)]:
        check.equal(f"PUT {path} {body or headers or ''}", agent.http.put(path, body, headers=headers).status, status)

    agent.http.put("agent/service/maintenance/web?enable=true&reason=a+%26+b")
    direct.put("catalog/deregister", {"Node": agent.node})
    agent.wait_checks({**healthy, "_service_maintenance:web": "critical"})
    check.equal("a node that was removed returns whole",
                agent.http.get("agent/checks").json()["_service_maintenance:web"]["Notes"], "a & b")
    check.equal("and its service was never without maintenance",
                len({c["CreateIndex"] for c in agent.http.get("health/checks/web").json()}), 1)
    agent.http.put("agent/service/maintenance/web?enable=false")
    agent.register("web", Port=80, Check=tcp)
    for name in ("stray", "web"):
        direct.put("catalog/register", {"Node": agent.node, "SkipNodeUpdate": True, "Service": {"Service": name, "Port": 1}})
    wait_until("the repair", lambda: {k: s["Port"] for k, s in agent.http.get("agent/services").json().items()} == {"web": 80})
    server.close()
    agent.wait_checks({"service:web": "critical"})
    agent.register("web", Check=TTL_CHECK)
    check.equal("leaving removes the node and ends the agent",
                (agent.http.put("agent/leave").status, agent.process.wait(60), direct.get("catalog/node/m1-client").json()),
                (200, 0, None))
    agent.start().wait_checks({"service:web": "critical"})  # its initial status is long outdated
    agent.stop()
    direct.put("catalog/register", {"Node": "db", "Address": "10.0.0.8", "Service": {"Service": "db"}})
    Agent(made, "db").spawn().logs("A node without an agent")
    for name in ("127.0.0.1", "127.0.0.1-client"):
        Agent(made, name).start()
    check.equal("a direct client never gets an agent's node", direct.get("agent/self").json()["Config"]["NodeName"],
                "127.0.0.1-client-client")
    (agent.home / "registrations.json").write_text("{")
    check("a damaged file stops the start", agent.spawn().logs("remove it").process.wait(60) != 0)


def failover(run, check):
    made = members(run, "failover", 3)
    agent = Agent(made, "host").start()
    session, watch = agent.lock()
    waiting = background(agent.http.get, watch, timeout=200)
    for number in (signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP):
        member = agent.member()
        member.send(number)
        check.equal(f"a read is answered after {number.name}", agent.http.get("kv/lock").json()[0].get("Session"), session)
        wait_until("another member", lambda member=member: agent.member() is not member)
        member.kill()
        member.start()
        made.wait_ready()
    check("the blocking query has survived", not waiting.done())
    frozen = agent.member()
    frozen.send(signal.SIGSTOP)
    reply = agent.http.put("kv/once", "x")
    check("a write that was sent is not repeated", reply.status == 500 and "may still take effect" in reply.text
          and agent.http.get("kv/once").status == 404, reply)
    frozen.kill()
    agent.member().kill()
    check.equal("without quorum the query fails", waiting.result().status, 500)
    check.equal("but stale reads and DNS work", (agent.http.get("kv/lock?stale").status, agent.dig("host.node.consul")),
                (200, "127.0.0.1"))
    frozen.start()
    wait_until("the agent serves again", lambda: agent.http.get("kv/lock").status == 200)
    check.equal("the session is intact", agent.http.get("kv/lock").json()[0].get("Session"), session)


def freezing(run, check):
    made = members(run, "freezing")
    agent, dead, direct = Agent(made, "host").start(), Agent(made, "dead").start(), made.members[0].http
    agent.register("web")
    session, watch = agent.lock()
    check.equal("a session is bound to serfHealth", direct.get(f"session/info/{session}").json()[0]["NodeChecks"], ["serfHealth"])
    waiting = background(agent.http.get, watch, timeout=200)
    twin = Agent(made, "host").spawn().logs("has this node name")
    check.equal("a second agent with the name does not serve", twin.http.put("session/create").status, 500)
    dead.stop()
    agent.process.send_signal(signal.SIGSTOP)
    twin.logs("joined the cluster")
    check.equal("it replaces the failed one, whose session and services are gone",
                (direct.get("session/list").json(), direct.get("catalog/service/web").json()), ([], []))
    agent.process.send_signal(signal.SIGCONT)
    check.equal("a late response is withheld", waiting.result().status, 500)
    check.equal("the former agent does not serve", agent.logs("has this node name").http.get("kv/lock").status, 500)
    dead.wait_checks({"serfHealth": "critical"})
    check.equal("a stopped agent is listed as failed", [m["Status"] for m in direct.get("agent/members").json()], [1, 4, 1])
    check.equal("force-leave removes it", (twin.http.put("agent/force-leave/dead").status, direct.get("catalog/node/dead").json()),
                (200, None))


def reboot(run, check):
    made = members(run, "reboot")
    orphan = pathlib.Path(made.folder, "orphan.json")
    orphan.write_text(json.dumps({"check": {"name": "extra", "service_id": "web", "ttl": "1h"}}))
    agent = Agent(made, "host", "--config-file", orphan).start()
    server, tcp = listener()
    agent.register("web", Check={**tcp, "FailuresBeforeCritical": 1000})
    agent.wait_checks({"service:web": "passing", "extra": "critical"})
    agent.stop()
    server.close()
    agent.wait_checks({"serfHealth": "critical", "service:web": "passing", "extra": "critical"})
    lost = {"ID": (agent.home / "node-id").read_text(), "Starting": True}  # a renewal whose response the agent misses
    made.members[0].http.put("synod/node/host/v1/synod/renew", lost).json()
    agent.start().wait_checks({"service:web": "critical", "extra": "critical"})
    check.equal("a service that died with its node stays out of DNS", agent.dig("web.service.consul"), "")


def quota(run, check):
    made = members(run, "quota", extra=["--quota-backend-bytes", "1000000", "--value-compression", "off"])
    agent = Agent(made, "host").start()
    server, tcp = listener()
    agent.register("web", Check=tcp)
    agent.wait_checks({"service:web": "passing"})
    session = agent.http.put("session/create", {"Checks": ["serfHealth", "service:web"]}).json()["ID"]
    check.equal("SIGTERM ends the agent", agent.stop(), 0)
    agent.start()
    wait_until("a full quota", lambda: "quota" in agent.http.put(f"kv/{uuid.uuid4()}", "x" * 100000).text)
    agent.stop(signal.SIGKILL)
    changed = pathlib.Path(made.folder, "web.json")
    changed.write_text(json.dumps({"service": {"name": "web", "port": 1, "check": {**tcp, "notes": "refused by the quota"}}}))
    agent.flags = ("--advertise-consul-address", "10.0.0.9", "--config-file", changed)
    agent.start()
    time.sleep(cluster.by_level(12, 12, 60))
    check.equal("restarts and a full quota end no session", [s["ID"] for s in agent.http.get("session/list").json()], [session])
    server.close()
    agent.wait_checks({"service:web": "critical"})


def restoring(run, check):
    made = members(run, "restoring", 3)
    agent = Agent(made, "host").start()
    for name in ("old", "kept"):
        agent.register(name, Check=TTL_CHECK)
    session, _ = agent.lock()
    backup = f"{made.folder}/backup.db"
    Admin(run, made.members[0])("snapshot", "save", backup)
    agent.http.put("agent/service/deregister/old")
    agent.register("new", Check=TTL_CHECK)
    agent.http.put("agent/check/fail/service:kept")
    later = Agent(made, "later").start()
    agent.stop()  # after a start, it reads the statuses before it accepts a second change
    agent.start().register("new", Check=TTL_CHECK)
    agent.register("new", Check=TTL_CHECK)
    for member in made.members:
        member.kill()
        member.data += "-restored"
    restore(run, made, backup)
    if made.profile:
        made.access.root = made.access.app = ()  # a restore ends logins, but keeps Consul tokens
    agent.logs("cannot renew the node")
    made.start()
    began = time.monotonic()
    agent.wait_checks({"service:kept": "critical", "service:new": "passing"}, 15)
    later.wait_checks({}, 15)
    cluster.say(f"the catalog was right {time.monotonic() - began:.1f} s after the restore")
    check.equal("the node has not failed", [s["ID"] for s in agent.http.get("session/list").json()], [session])


def permissions(run, check):
    made = members(run, "permissions", plain=True)
    admin, tokens = Admin(run, made.members[0]), {}
    for name, kind, prefix in [("root", "readwrite", "x"), ("node", "readwrite", "_consul/"), ("guest", "read", "_consul/"),
                               ("web", "readwrite", "_consul/service/web")]:
        admin.add_user(name, (kind, prefix))
        tokens[name] = admin.add_token(name)["secret"]
        pathlib.Path(made.folder, name).write_text(tokens[name])
    admin("auth", "enable")
    root = made.members[0].http = admin.client(tokens["root"])
    Agent(made, "host", "--token-file", f"{made.folder}/web").spawn().logs("write permission for _consul/node/host").stop()
    agent = Agent(made, "host", "--token-file", f"{made.folder}/node").start()
    agent.http.token = tokens["node"]
    agent.register("db", Check=TTL_CHECK)
    agent.http.token = tokens["web"]
    agent.register("web", Check=TTL_CHECK)
    saved = agent.home / "registrations.json"
    before = root.get("catalog/node/host").index, saved.read_text()
    for name in ("web", "guest", None):
        agent.http.token = tokens.get(name)
        check.equal(f"the token of {name} is refused", {agent.http.put(*request).status for request in [
            ("agent/service/register", {"Name": "other"}), ("agent/service/register", {"Name": "web", "ID": "db"}),
            ("agent/check/register", {"Name": "disk", **TTL_CHECK}), ("agent/service/deregister/db",),
            ("agent/check/deregister/service:db",), ("agent/check/fail/service:db",), ("agent/maintenance?enable=true",),
            ("agent/service/maintenance/db?enable=true",), ("agent/leave",), ("agent/reload",), ("agent/force-leave/host",),
            ("session/create",)]}, {403})
    check.equal("and has changed nothing", (root.get("catalog/node/host").index, saved.read_text()), before)
    check.equal("saved tokens are private", saved.stat().st_mode & 0o777, 0o600)
    check("DNS does not use the agent's token", "REFUSED" in agent.dig("web.service.consul", "+noshort", "+comments"))
    agent.stop()
    root.put("catalog/deregister", {"Node": "host", "ServiceID": "web"})
    agent.flags += ("--default-token-file", f"{made.folder}/guest")
    agent.start().wait_checks({"service:db": "passing", "service:web": "critical"})
    check.equal("it uses the default token", agent.dig("db.service.consul"), "127.0.0.1")
    server, tcp = listener()
    agent.http.token = tokens["web"]
    agent.register("web", Check={**tcp, "CheckID": "tcp"})
    agent.wait_checks({"service:db": "passing", "tcp": "passing"})
    admin("user", "delete", "web", "--user", "root:password")
    server.close()
    agent.wait_checks({"service:db": "passing", "tcp": "critical"})


def reaping(run, check):
    agent = Agent(members(run, "reaping"), "host").start()
    for name, ttl in (("dead", "1s"), ("alive", "1h")):
        agent.register(name, Check={**TTL_CHECK, "TTL": ttl, "DeregisterCriticalServiceAfter": "1m"})
    began = time.monotonic()
    agent.wait_checks({"service:alive": "passing"}, 150)
    check("a critical service is deregistered, but not early", time.monotonic() - began > 60)


def rollback(run, check):
    """An agent of each release keeps its services and DNS through an upgrade of the members, and through the rollback."""
    old = releases.release()
    made = members(run, "rollback", 3, server=[old, "serve"])
    settings = pathlib.Path(made.folder, "passing.hcl")
    settings.write_text("dns_config { only_passing = true }")
    agents = [Agent(made, node, "--config-file", settings) for node in ("old", "new")]
    agents[0].binary = old
    for agent in agents:
        agent.start()
    for number, server in enumerate((None, [old, "serve"])):
        made.server = server
        for member in made.members:
            member.stop()
            member.start()
            made.wait_ready()
        for agent in agents:
            name = f"{agent.node}{number}"
            agent.register(name, Address="10.0.0.7", Check=TTL_CHECK)
            agent.wait_checks({f"service:{agent.node}{each}": "passing" for each in range(number + 1)})
            wait_until(f"DNS has {name}", lambda agent=agent, name=name: agent.dig(f"{name}.service.consul") == "10.0.0.7")
        direct = made.members[0].http
        reply = direct.put("catalog/register", {"Node": "x", "Address": "x", "Check": {"Name": "c", "Definition": {"TCP": "x:1"}}})
        check.equal("a check's definition is kept",
                    (reply.status, direct.get("health/node/x").json()[0]["Definition"]), (200, {"TCP": "x:1"}))
    check("the members have agreed on the state", "Healthy" in Admin(run, made.members[0])("status"))


async def simulate_agent(number, member, until):
    """Sends what an idle agent sends. All stop together, because a node fails soon after its agent has stopped."""
    await asyncio.sleep(number * 0.003)
    reader, writer = await asyncio.open_connection("127.0.0.1", member.consul_port)
    renewal = ("PUT", "renew", json.dumps({"ID": str(uuid.uuid4())}))
    for turn in itertools.takewhile(lambda _: time.monotonic() < until, itertools.count()):
        for method, name, body in [renewal] + [("GET", "contents", "")] * (turn % 10 == 0):
            writer.write(f"{method} /v1/synod/node/n{number}/v1/synod/{name} HTTP/1.1\r\nHost: localhost\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            header = await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", header)[1]))
        await asyncio.sleep(3)
    writer.close()


def thousand(run, check):
    async def simulate():
        until = time.monotonic() + 300
        await asyncio.gather(*(simulate_agent(number, made.members[number % 3], until) for number in range(1000)))
    made = members(run, "thousand", 3)
    agent = Agent(made, "host").start()
    asyncio.run(simulate())
    checks = made.members[0].http.get("health/state/passing").json()
    check.equal("no node has ever failed", sum(c["CreateIndex"] == c["ModifyIndex"] for c in checks), 1004)
    cluster.say(f"CPU seconds of the members in 300 s: {[cluster.cpu_seconds(m.process.pid) for m in made.members]}; one agent: "
                f"{cluster.cpu_seconds(agent.process.pid)} s, {cluster.resident_bytes(agent.process.pid) / 2**20:.1f} MiB")


USUAL = [registrations, failover, freezing, reboot, quota, restoring, permissions]
PARTS = {part.__name__: part for part in [*USUAL, reaping, rollback, thousand]}


def test(run):
    check = cluster.Checks()
    parts = [PARTS[name] for name in run.arguments.part] or USUAL
    cluster.side_by_side([lambda part=part: part(run, check) for part in parts], 900)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, default=[], help="the default is all but the last three")
    cluster.main(test, parser.parse_args())
