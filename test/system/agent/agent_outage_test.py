#!/usr/bin/python3
"""`synod agent` without a quorum, and what it does with unknown services, overridden tags and reloads."""
import json
import os
import pathlib
import signal
import sys
import threading
import types
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from agents import TTL_CHECK, Agent, listener, members
from cluster import wait_until
from consul_admin import Admin


def services(http, node="host"):
    reply = http.get(f"catalog/node/{node}")
    return (reply.json() or {}).get("Services", {}) if reply.status == 200 else {}


def saved(agent):
    path = agent.home / "registrations.json"
    return json.loads(path.read_text()) if path.exists() else {}


def secure(run, made, **users):
    """Enables authentication unless the profile has, and returns the tokens. Each is also in a file of its user's name."""
    admin, tokens = Admin(run, made.members[0]), {}
    for name, grants in {"root": [], **users}.items():
        if name != "root" or not made.profile:
            admin.add_user(name, *grants)
        tokens[name] = admin.add_token(name)["secret"]
        pathlib.Path(made.folder, name).write_text(tokens[name])
    if made.profile:
        made.settle()  # every member knows the tokens
        return tokens
    admin("auth", "enable")
    for member in made.members:
        member.http.token = tokens["root"]
    return tokens


def proxied(made, intercept):
    """The cluster behind a proxy. `intercept(path, forward)` returns the status and the body."""
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))

            def forward():
                connection = HTTPConnection(made.members[0].consul_address, timeout=30)
                connection.request(self.command, self.path, body, dict(self.headers))
                reply = connection.getresponse()
                return reply.status, reply.read()
            status, text = intercept(self.path, forward)
            self.wfile.write(b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (status, len(text), text))
        do_PUT = do_GET
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return types.SimpleNamespace(run=made.run, folder=made.folder, profile=None,
                                 members=[types.SimpleNamespace(consul_address=f"127.0.0.1:{server.server_port}")])


def alone(run, check):
    made = members(run, "alone", plain=True)  # with authentication, changes need the members: see with_tokens
    agent, member = Agent(made, "host").start(), made.members[0]
    http = agent.http
    server, tcp = listener()
    agent.register("old")
    agent.register("web", Tags=["a"], Check=tcp)
    agent.wait_checks({"service:web": "passing"})
    session, _ = agent.lock()
    paths = ["agent/self", "agent/services", "agent/health/service/name/web", "agent/health/service/id/old", "agent/checks"]

    def shapes():
        def shape(value):
            if isinstance(value, dict):
                return {key: 0 if key.endswith("Index") or key == "Stats" else shape(item) for key, item in value.items()}
            return [shape(item) for item in value] if isinstance(value, list) else value
        return [shape(http.get(path).json()) for path in paths]
    before = shapes()
    member.kill()
    check.equal("a change at the start of an outage is accepted", http.put("agent/maintenance?enable=false").status, 200)
    check.equal("the agent describes itself as the member did", shapes(), before)
    agent.logs("cannot renew the node")
    for path, body, status in [
            ("agent/service/deregister/old", None, 200), ("agent/service/register", {"Name": "new", "Check": tcp}, 200),
            ("agent/service/maintenance/web?enable=true", None, 200), ("agent/reload", None, 200),
            ("agent/service/maintenance/none?enable=true", None, 404), ("agent/service/maintenance/web", None, 400),
            ("agent/check/register", {"Name": "c", "ServiceID": "none", **TTL_CHECK}, 500), ("agent/service/register", {}, 400),
            ("agent/check/deregister/serfHealth", None, 400), ("agent/leave", None, 500), ("session/create", None, 500),
            (f"session/renew/{session}", None, 500), (f"kv/lock?acquire={session}", "", 500)]:
        check.equal(f"PUT {path} {body or ''}", http.put(path, body).status, status)
    agent.stop(signal.SIGKILL)
    agent.spawn().logs("listening")
    check.equal("the changes survive a restart", sorted(http.get("agent/services").json()), ["new", "web"])
    check.equal("and so does the description", http.get("agent/self").json()["Config"], before[0]["Config"])
    check.equal("it counts its registrations", http.get("agent/self").json()["Stats"]["agent"],
                {"check_monitors": "0", "check_ttls": "0", "checks": "3", "services": "2"})
    check.equal("a restarted agent accepts changes", http.put("agent/service/register", {"Name": "late"}).status, 200)
    check.equal("maintenance counts", http.get("agent/health/service/id/web").status, 503)
    wait_until("a new check runs", lambda: http.get("agent/health/service/name/new?format=text").text == "passing")
    server.close()
    wait_until("its failure shows", lambda: http.get("agent/health/service/name/new").status == 503)
    member.start()
    wait_until("the member", lambda: http.get("kv/lock").status == 200)
    agent.wait_checks({"service:web": "critical", "service:new": "critical", "_service_maintenance:web": "critical"})
    wait_until("all changes arrive", lambda: sorted(services(member.http)) == ["late", "new", "web"])


def with_tokens(run, check):
    made = members(run, "tokens", 3)
    tokens = secure(run, made, node=[("readwrite", "_consul/"), ("readwrite", "lock")], other=[("readwrite", "x")])
    agent = Agent(made, "host", "--token-file", f"{made.folder}/node", own_tokens=True).start()
    http = agent.http
    http.token = tokens["node"]
    agent.register("web")
    session, _ = agent.lock()
    for member in made.members:
        if member is not agent.member():
            member.kill()
    agent.logs("cannot renew the node")
    for path, status in [("agent/self", 200), ("agent/services", 200), ("agent/checks", 200), ("agent/service/web", 200),
                         ("agent/health/service/name/web", 200), ("catalog/datacenters", 200),
                         ("health/service/web?max_stale=1h", 200), ("kv/lock", 500), ("kv/lock?max_stale=1h", 500),
                         (f"session/info/{session}", 500)]:
        check.equal(f"GET {path} without a quorum", http.get(path).status, status)
    check.equal("a change needs the members", http.put("agent/service/deregister/web").status, 500)
    http.token = tokens["other"]
    check.equal("permissions still apply", (http.get("agent/services").json(), http.get("agent/service/web").status), ({}, 403))


def enabled_meanwhile(run, check):
    made = members(run, "meanwhile", plain=True)
    agent, member = Agent(made, "host").start(), made.members[0]
    agent.register("web", Port=1)
    wait_until("the agent knows that authentication is disabled", lambda: "Self" in saved(agent))
    agent.stop()
    secure(run, made, node=[("readwrite", "_consul/")])
    member.kill()
    agent.flags = ("--token-file", f"{made.folder}/node")
    agent.spawn().logs("listening")
    check.equal("an agent that cannot know accepts changes", [agent.http.put(*request).status for request in [
        ("agent/service/deregister/web",), ("agent/service/register", {"Name": "new"})]], [200, 200])
    member.start()
    agent.logs("are undone")
    wait_until("the registry is saved", lambda: "Confirmed" not in saved(agent))
    check.equal("but does not deliver them with its own token",
                (list(services(member.http)), [r["Service"]["ID"] for r in saved(agent)["Records"]]), (["web"], ["web"]))
    member.kill()
    check.equal("and accepts no more", agent.http.put("agent/service/register", {"Name": "new"}).status, 500)


def locked_out(run, check):
    made = members(run, "locked", plain=True)
    agent = Agent(made, "host").start()
    agent.register("web")
    secure(run, made)
    agent.logs("cannot renew the node")
    check.equal("a refused renewal is no outage", (agent.http.get("agent/services").status,
                agent.http.put("agent/service/deregister/web").status), (403, 500))


def ghosts(run, check):
    made = members(run, "ghosts")
    tokens = secure(run, made, node=[("readwrite", "_consul/node/host"), ("read", "_consul/service/")],
                    web=[("readwrite", "_consul/service/web")])
    root, config = made.members[0].http, pathlib.Path(made.folder, "web.json")
    config.write_text(json.dumps({"service": {"name": "web-file", "token": tokens["web"]}}))
    agent = Agent(made, "host", "--token-file", f"{made.folder}/node", "--config-file", config, own_tokens=True).start()
    agent.http.token = tokens["web"]
    agent.register("web", Check=TTL_CHECK)
    session = root.put("session/create", {"Node": "host", "Checks": []}).json()["ID"]
    agent.stop()
    (agent.home / "registrations.json").unlink()
    agent.start()
    wait_until("only the known service stays", lambda: list(services(root)) == ["web-file"])
    check.equal("the node keeps its session", [s["ID"] for s in root.get("session/list").json()], [session])
    config.write_text(json.dumps({"service": {"name": "forbidden"}}))
    agent.http.token = tokens["node"]
    reply = agent.http.put("agent/reload")
    check("a reload that the members refuse fails", reply.status == 500 and "forbidden" in reply.text, reply)


def wrong_token(run, check):
    made = members(run, "wrong")
    tokens = secure(run, made, node=[("readwrite", "_consul/")])
    server, tcp = listener()
    agents = []
    for kind in ("agent", "default"):
        config = pathlib.Path(made.folder, f"{kind}.json")
        config.write_text(json.dumps({"acl": {"tokens": {kind: tokens["node"]}},
                                      "service": {"name": "web", "check": {"tcp": tcp["TCP"], "interval": "1s"}}}))
        agent = Agent(made, kind, "--config-file", config, own_tokens=True).start()
        agent.wait_checks({"service:web": "passing"})
        config.write_text(config.read_text().replace(tokens["node"], "wrong"))
        agent.http.token = tokens["node"]
        agent.process.send_signal(signal.SIGHUP)
        agent.logs("refuse the node's new token")
        check.equal("a reload reports the refused token", agent.http.put("agent/reload").status, 500)
        agents.append(agent)
    server.close()
    for agent in agents:
        agent.wait_checks({"service:web": "critical"}, 20)


def cut_off(run, check):
    made, state = members(run, "cut", plain=True), types.SimpleNamespace(cut=False, taken=False)

    def intercept(path, forward):
        if state.taken and path.endswith("/renew"):
            return 200, b'{"ID": "another"}'
        return (500, b"No cluster leader") if state.cut and "agent/self" not in path else forward()
    agent = Agent(proxied(made, intercept), "host").start()
    agent.register("web")
    wait_until("the agent knows that authentication is disabled", lambda: "Self" in saved(agent))
    state.cut = True
    check.equal("a change is accepted", agent.http.put("agent/service/deregister/web").status, 200)
    agent.logs("cannot renew the node")
    check("a cut-off member does not confirm it", "Confirmed" in saved(agent), saved(agent))
    state.taken = True
    wait_until("no change without the node name", lambda: agent.http.put("agent/maintenance?enable=false").status == 500, 15)


def files(run, check):
    made = members(run, "files")
    direct, config = made.members[0].http, pathlib.Path(made.folder, "db.json")

    def define(tag, *more):
        config.write_text(json.dumps({"services": [{"name": "db", "port": 1, "tags": [tag], "enable_tag_override": True},
                                                   *({"name": name, "check": {"ttl": "1h"}} for name in more)]}))
    define("replica")
    agent = Agent(made, "host", "--config-file", config).start()
    wait_until("the service", lambda: services(direct))
    direct.put("catalog/register", {"Node": "host", "SkipNodeUpdate": True, "Service": {"Service": "db", "Tags": ["master"]}})
    wait_until("the repair", lambda: services(direct)["db"]["Port"] == 1)
    jobs = [f"job{number}" for number in range(30)]
    define("replica", *jobs)
    check.equal("a reload answers when the catalog has the checks",
                [agent.http.put(path).status for path in ("agent/reload", "agent/check/pass/service:job29")], [200, 200])
    check.equal("a repair and a reload keep overridden tags", services(direct)["db"]["Tags"], ["master"])
    define("canary")
    agent.http.put("agent/reload")
    check.equal("a reload applies new tags and removals", {k: s["Tags"] for k, s in services(direct).items()}, {"db": ["canary"]})
    agent.stop()
    define("stable")
    agent.start()
    wait_until("a restart applies new tags", lambda: services(direct)["db"]["Tags"] == ["stable"])
    check.equal("programs may use any host name, but browsers may not",
                [agent.http.get("agent/self", headers={"Host": "consul:8500", **headers}).status for headers in
                 ({}, {"User-Agent": "Gecko/1"}, {"Origin": "http://consul:8500"}, {"Sec-Fetch-Site": "same-origin"})],
                [200, 403, 403, 403])


def test(run):
    check = cluster.Checks()
    parts = [alone, with_tokens, enabled_meanwhile, locked_out, ghosts, files,
             wrong_token, cut_off]
    cluster.side_by_side([lambda part=part: part(run, check) for part in parts], 600)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
