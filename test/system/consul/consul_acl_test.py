#!/usr/bin/python3
"""Consul's ACLs against their translation: every route, with fixed and random policies, at a member and through an agent.

Compared are the status of each response, the records that it shows, and the state after each write. Every function in ALLOWED
is a difference that doc/compatibility/consul.md lists.
"""
import collections
import dataclasses
import json
import os
import pathlib
import re
import sys
import uuid

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from agents import Agent
from consul_admin import Admin
from consul_cluster import Client

ROOT = "00000000-aaaa-4bbb-8ccc-000000000001"
KEYS = ["a", "a/", "a/b", "a/bc", "a0", "ab", "b/x", "z"]
NODES, SERVICES = ["n1", "n10", "n2"], ["web", "web-api", "db"]
RESOURCES = ("key", "service", "node", "session", "agent")
ANONYMOUS = [("key_prefix", "b/", "read"), ("service", "db", "read"), ("node_prefix", "", "read")]
RECORD = re.compile("|".join([*KEYS, "b/", *NODES, *SERVICES, r"(n\d+|own)-.*"]))
TTL = {"TTL": "1h", "Status": "passing"}


@dataclasses.dataclass
class Token:
    name: str
    secret: str | None
    policies: list = dataclasses.field(default_factory=list)

    def may(self, needed, resource, name):
        """Consul's decision. It only narrows the allowed differences."""
        order = ["read", "list", "write", "deny"]
        found = [(len(start), kind == resource, order.index(policy)) for rules in self.policies for kind, start, policy in rules
                 if (kind, start) == (resource, name) or (kind == f"{resource}_prefix" and name.startswith(start))]
        return self.secret == ROOT or (bool(found) and order.index(needed) <= max(found)[2] < order.index("deny"))


@dataclasses.dataclass
class Difference:
    token: Token
    route: str
    direct: bool  # Synod's side is a member, not an agent
    consul: tuple  # the status, and the set of records
    synod: tuple

    @property
    def statuses(self):
        return self.consul[0], self.synod[0]

    def on(self, pattern):
        return re.match(pattern, self.route) is not None


def no_user(d):
    """Without a default user, a request without a token is denied, where Consul filters its response."""
    return d.token.name == "none" and d.synod == (403, d.consul[1])


def members_are_public(d):
    """Every user sees the members, the Raft configuration and the members' health."""
    return (d.on("GET operator/") and d.statuses == (403, 200)) or \
        (d.on("GET agent/members") and d.synod == (200, d.consul[1] | {"a server"}))


def node_includes_agent(d):
    """A permission for a node includes its agent. At a member, agent/self describes only the caller."""
    needed = "read" if d.on("GET") else "write"
    if d.on("PUT agent/force-leave"):
        return d.statuses == (403, 500) and d.token.may(needed, "node", "n9")  # 500: no such agent
    return d.on(r"\w+ agent/(self|reload)") and d.statuses == (403, 200) and (d.direct or d.token.may(needed, "node", "app"))


def own_sessions(d):
    """At a member, a user with any write permission creates sessions for its own node."""
    return d.direct and d.on("PUT session/create .*own-session") and d.statuses == (403, 200) and \
        any(policy == "write" for rules in d.token.policies for _, _, policy in rules)


def services_by_name(d):
    """catalog/node filters services by name; Consul 1.7.3 does it by ID."""
    node = d.route.rpartition("/")[2]
    names = [name for name in SERVICES if d.token.may("read", "service", name)]
    return d.on("GET catalog/node/") and node in d.consul[1] and d.synod == (200, {node, *names, *(f"{node}-{name}" for name in names)})


def transaction_reads(d):
    """A transaction fails on an unreadable key instead of omitting it, and check-not-exists needs only read."""
    if d.on("PUT txn .*check-not-exists"):
        return d.statuses == (409, 200) and d.token.may("read", "key", "a/missing")
    return d.on('PUT txn .*"get') and d.statuses == (200, 409) and \
        not all(d.token.may("read", "key", key) for key in [*KEYS, *(key + "~" for key in KEYS)])


def reserved_keys(d):
    """Key rules never cover _consul/, so they do not allow deleting all keys at once."""
    return d.route == "DELETE kv/?recurse" and d.statuses == (200, 403) and d.token.secret != ROOT


def catalog_needs_each(d):
    """catalog/register needs write on the node even if that is unchanged; removing a service or its check needs write on the service."""
    if d.on("PUT catalog/register") and "SkipNodeUpdate" not in d.route:
        return d.statuses == (200, 403) and not d.token.may("write", "node", "n2")
    found = re.match(r"PUT catalog/deregister .*n2-(web|db)", d.route)
    return found and d.statuses == (200, 403) and not d.token.may("write", "service", found[1])


def other_records(d):
    """Whatever the token: agent/health omits the node's checks, and a check's ServiceName follows its service."""
    return d.statuses == (200, 200) and (
        (d.on("GET agent/health/") and d.consul[1] - {"own-check"} == d.synod[1])
        or (d.on(r'PUT \S+/register .*"db", "ID": "\w+-web"') and d.consul[1] - {"then web"} == d.synod[1]))


ALLOWED = [no_user, members_are_public, node_includes_agent, own_sessions, services_by_name, transaction_reads, reserved_keys,
           catalog_needs_each, other_records]


def text_of(rules, as_json):
    if as_json:
        return json.dumps({kind: [{name: [{"policy": policy}]} for other, name, policy in rules if other == kind] for kind, _, _ in rules})
    return "".join(f'{kind} "{name}" {{\n  policy = "{policy}"\n}}\n' for kind, name, policy in rules)


def fixed_policies(own):
    for resource in RESOURCES:
        for policy in ("read", "write"):
            yield f"{resource}-{policy}", [[(f"{resource}_prefix", "", policy)]]
    yield "deny", [[(f"{resource}_prefix", "", "deny") for resource in RESOURCES]]
    yield "all-read", [[(f"{resource}_prefix", "", "read") for resource in RESOURCES]]
    yield "all-write", [[(f"{resource}_prefix", "", "write") for resource in RESOURCES]]
    yield "deny-wins", [[("key_prefix", "", "write"), ("key_prefix", "a/", "write"), ("service_prefix", "", "write"),
                         ("node_prefix", "", "write"), ("session", own, "write")],
                        [("key_prefix", "a/", "deny"), ("key", "a/b", "list"), ("service", "web", "deny"), ("node", "n1", "deny")]]


def random_policies(chance, own):
    names = {"key": KEYS, "service": SERVICES, "node": [*NODES, own], "session": [*NODES, own], "agent": [own]}

    def rule():
        resource = chance.choice(RESOURCES[:4] * 3 + RESOURCES[4:])
        name, prefix = chance.choice(names[resource]), chance.random() < 0.65
        name = name[:chance.choice([0, chance.randint(0, len(name)), len(name)])] if prefix else name
        policy = chance.choice(["read", "write", "write", "deny", *["list"] * (resource == "key")])
        inexpressible = policy == "deny" and (resource == "agent" or (resource == "session" and not name))
        return resource + "_prefix" * prefix, name, "read" if inexpressible else policy
    return [[rule() for _ in range(chance.randint(2, 9))] for _ in range(chance.randint(1, 3))]


def records(value):
    if isinstance(value, dict):
        return records([*value, *value.values()])
    if isinstance(value, list):
        return set().union(*map(records, value))
    return {value} if isinstance(value, str) and RECORD.fullmatch(value) else set()


class Side:
    """The same records in Consul or Synod. `own` is the node that agent/ paths refer to."""

    def __init__(self, port, own):
        self.port, self.own, self.root, self.sessions = port, own, Client(port, ROOT), {}

    def must(self, path, body=None):
        reply = self.root.put(path, body)
        if reply.status != 200:
            raise cluster.Failure(f"PUT {path}: {reply.status} {reply.text}")
        return reply

    def fill(self, family):
        if family in ("kv", "txn"):
            self.root.delete("kv/?recurse")
            self.must("txn", [{"KV": {"Verb": "set", "Key": key, "Value": "eA=="}} for key in KEYS])
        elif family == "agent":
            self.must("agent/service/register?replace-existing-checks",
                      {"Name": "web", "ID": "own-web", "Check": {"CheckID": "own-web-check", **TTL}})
            self.must("agent/check/register", {"Name": "own-check", **TTL})
            for path in ("service/deregister/own-new", "check/deregister/own-new", "maintenance?enable=false",
                         "service/maintenance/own-web?enable=false"):
                self.root.put(f"agent/{path}")
        else:
            if family == "catalog":
                self.fill_catalog()
            for session in self.root.get("session/list").json():
                self.must(f"session/destroy/{session['ID']}")
            for node in NODES:
                self.sessions[node] = self.must("session/create", {"Node": node, "Name": f"{node}-session", "Checks": [],
                                                                   "NodeChecks": [], "LockDelay": "0s"}).json()["ID"]

    def fill_catalog(self):
        self.must("catalog/deregister", {"Node": "n2"})
        for node in NODES:
            for service in SERVICES:
                self.must("catalog/register", {
                    "Node": node, "Address": "127.0.0.9", "Service": {"Service": service, "ID": f"{node}-{service}"},
                    "Checks": [{"Name": f"{node}-check", "Status": "passing"},
                               {"Name": f"{node}-{service}-check", "ServiceID": f"{node}-{service}", "Status": "passing"}]})

    def state(self, family):
        paths = {"agent": ["agent/services", "agent/checks"], "catalog": ["catalog/node/n2", "health/node/n2"], "session": ["session/list"]}
        replies = [self.root.get(path) for path in paths.get(family, ["kv/?keys"])]
        return {f"then {name}" for reply in replies if reply.status == 200 for name in records(reply.json())}

    def ask(self, token, route, body):
        method, path = route.split()
        path = re.sub(r"<(\w+)>", lambda found: self.sessions[found[1]], path)
        reply = Client(self.port, token.secret).request(method, path, body)
        family = re.match(r"\w+", path)[0]
        shown = set()
        if reply.status == 200 and reply.headers["Content-Type"] == "application/json" and reply.body:
            shown = records(reply.json())
            if path == "agent/members" and any(member["Tags"]["role"] == "consul" for member in reply.json()):
                shown.add("a server")
        if method != "GET" and (route, body) not in READS:
            shown |= self.state(family)
            if reply.status == 200:
                self.fill(family)
        denied = reply.status == 500 and re.search("Permission denied|ACL not found", reply.text)
        return 403 if denied else reply.status, shown


def txn(*operations):
    return "PUT txn", [{"KV": {"Verb": verb, "Key": key}} for verb, key in operations]


def catalog(verb, **fields):
    return f"PUT catalog/{verb}", {"Node": "n2", "Address": "127.0.0.9", **fields}


READS = [(f"GET {path}", None) for path in [
    *(f"kv/{key}" for key in [*KEYS, "a/missing"]), "kv/?recurse", "kv/a/?recurse", "kv/?keys", "kv/?keys&separator=/", "kv/a?raw",
    "session/list", *(f"session/{path}" for node in NODES for path in (f"node/{node}", f"info/<{node}>")),
    "catalog/datacenters", "catalog/nodes", "catalog/services", "health/state/any", "health/state/passing",
    *(f"{path}/{node}" for node in NODES for path in ("catalog/node", "catalog/node-services", "health/node")),
    *(f"{path}/{name}" for name in SERVICES for path in ("catalog/service", "health/service", "health/checks")),
    "agent/self", "agent/members", "agent/services", "agent/checks", "agent/service/own-web", "agent/health/service/id/own-web",
    "agent/health/service/name/web", "status/leader", "status/peers", "operator/raft/configuration", "operator/autopilot/health",
    "snapshot"]] + [txn(("get", "a/b")), txn(("get-tree", "a")), txn(("check-not-exists", "a/missing"))]
WRITES = [
    *((f"PUT kv/{key}", "y") for key in [*KEYS, "a/new"]), ("DELETE kv/a/b", None), ("PUT kv/a/new?cas=0", "y"),
    ("PUT kv/ab?acquire=<n1>", "y"), ("PUT kv/ab?release=<n1>", "y"), *((f"DELETE kv/{key}?recurse", None) for key in ("", "a", "a/", "b")),
    txn(("set", "a/new"), ("delete", "z")), txn(("delete-tree", "a/")), txn(("set", "z"), ("get", "a")),
    ("PUT session/create", {"Name": "own-session"}),
    ("PUT session/create", {"Name": "n1-new", "Node": "n1", "Checks": [], "NodeChecks": []}),
    *((f"PUT session/{verb}/<{node}>", None) for verb in ("renew", "destroy") for node in ("n1", "n10")),
    catalog("register", NodeMeta={"a": "b"}), catalog("register", Service={"Service": "db", "ID": "n2-new"}),
    catalog("register", Service={"Service": "db", "ID": "n2-web"}, SkipNodeUpdate=True),
    catalog("register", Service={"Service": "web", "ID": "n2-new"}, SkipNodeUpdate=True),
    catalog("register", Check={"Name": "n2-new"}, SkipNodeUpdate=True),
    catalog("register", Check={"Name": "n2-new", "ServiceID": "n2-db"}, SkipNodeUpdate=True),
    catalog("deregister"), catalog("deregister", ServiceID="n2-web"), catalog("deregister", CheckID="n2-check"),
    catalog("deregister", CheckID="n2-db-check"),
    ("PUT agent/service/register", {"Name": "db", "ID": "own-new"}), ("PUT agent/service/register", {"Name": "db", "ID": "own-web"}),
    ("PUT agent/check/register", {"Name": "own-new", **TTL}),
    ("PUT agent/check/register", {"Name": "own-new", "ServiceID": "own-web", **TTL}),
    *((f"PUT agent/check/{verb}/{name}", {"Status": "passing"}) for name in ("own-check", "own-web-check")
      for verb in ("pass", "warn", "fail", "update", "deregister")),
    *((f"PUT agent/{path}", None) for path in ("service/deregister/own-web", "service/maintenance/own-web?enable=true",
                                               "maintenance?enable=true", "force-leave/n9", "reload", "leave"))]


class World:
    def __init__(self, run, direct):
        self.direct, self.own = direct, "127.0.0.1" if direct else "app"
        acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": ROOT, "agent": ROOT}}
        server = consul_cluster.Reference(run, 1, name=f"consul-{self.own}", config={"acl": acl, "log_level": "err"}).members[0]
        server.name = self.own
        server.start()
        self.made = consul_cluster.Synod(run, 1, ["--bcrypt-cost", "4"], name=f"synod-{self.own}").start()
        self.admin = Admin(run, self.made.members[0])
        self.admin.add_user("root")
        self.admin("user", "token", "add", "root", "--secret-file", "-", given=ROOT.encode())
        self.admin("auth", "enable")
        self.admin.user = "root:password"
        port = self.made.members[0].consul_port
        if not direct:
            config = pathlib.Path(self.made.folder, "agent.json")
            config.write_text(json.dumps({"acl": {"tokens": {"agent": ROOT}}}))
            port = Agent(self.made, self.own, "--config-file", config).start().port
        self.consul, self.synod = self.sides = Side(server.consul_port, self.own), Side(port, self.own)
        cluster.wait_until("Consul has ACLs and its node", lambda: self.consul.root.get("acl/policies").status == 200
                           and "serfHealth" in self.consul.root.get(f"health/node/{self.own}").text
                           and self.consul.root.get("operator/autopilot/health").status == 200, pause=0.2)
        for side in self.sides:
            for family in ("catalog", "kv", "agent"):
                side.fill(family)
        cluster.wait_until("the agents have synchronized", lambda: all(
            {"own-check", "own-web-check"} <= records(side.root.get("health/state/passing").json()) for side in self.sides), pause=0.2)

    def token(self, name, policies):
        token, flags, links = Token(name, str(uuid.uuid4()), policies), [], []
        for number, rules in enumerate(policies):
            path = pathlib.Path(self.made.folder, f"{name}-{number}.policy")
            path.write_text(text_of(rules, number == 1))
            flags += ["--consul-policy", str(path)]
            links.append({"ID": self.consul.must("acl/policy", {"Name": f"{name}-{number}", "Rules": path.read_text()}).json()["ID"]})
        if name == "guest":
            self.consul.must("acl/token/00000000-0000-0000-0000-000000000002", {"Policies": links})
        else:
            self.consul.must("acl/token", {"SecretID": token.secret, "Policies": links})
        self.admin.add_user(name)
        self.admin("role", "grant", name, *flags)
        self.admin("user", "token", "add", name, "--secret-file", "-", given=token.secret.encode())
        return token

    def allow_anonymous(self):
        self.token("guest", [ANONYMOUS])
        member = self.made.members[0]
        member.stop()
        member.start("--consul-default-user", "guest")
        cluster.wait_until("the default user reads", lambda: Client(self.synod.port).get("kv/b/x").status == 200)

    def compare(self, tokens, requests):
        for token in tokens:
            for route, body in requests:
                if route.endswith(("/leave", "/reload")) and self.direct:
                    continue  # a member has neither
                if route.endswith("/leave") and (token.secret == ROOT or "write" in [
                        policy for rules in token.policies for kind, _, policy in rules if kind.startswith(("agent", "node"))]):
                    continue  # one of the two might stop
                consul, synod = (side.ask(token, route, body) for side in self.sides)
                yield Difference(token, f"{route} {json.dumps(body) if body else ''}".strip(), self.direct, consul, synod)


def compare(run, check, direct):
    world, chance = World(run, direct), run.random
    tokens = [Token("none", None), Token("unknown", str(uuid.uuid4())), Token("management", ROOT),
              *(world.token(*named) for named in fixed_policies(world.own)),
              *(world.token(f"random-{number}", random_policies(chance, world.own)) for number in range(run.arguments.policies))]
    results = list(world.compare(tokens, READS))  # before the writes, which Consul's agent passes to its catalog at some time
    anonymous = [Token("default", None, [ANONYMOUS]), Token("anonymous", "anonymous", [ANONYMOUS])]
    results += world.compare(tokens[:1], [request for request in WRITES if "agent/" not in request[0]])
    world.allow_anonymous()
    results += world.compare(anonymous, READS)
    results += world.compare(tokens[1:] + anonymous, WRITES)
    accepted, unlisted = collections.Counter(), collections.defaultdict(list)
    for result in results:
        if result.consul != result.synod:
            if rule := next((rule for rule in ALLOWED if rule(result)), None):
                accepted[rule.__doc__] += 1
            else:
                unlisted[result.route, result.statuses].append(result)
    for text, count in accepted.most_common():
        cluster.say(f"  allowed {count:4} times: {text}")
    for (route, statuses), found in unlisted.items():
        last = found[-1]
        cluster.say(f"DIFFERENT {route} {statuses}: {[each.token.name for each in found][:6]}\n  only Consul: "
                    f"{sorted(last.consul[1] - last.synod[1])}; only Synod: {sorted(last.synod[1] - last.consul[1])}\n"
                    f"  {last.token.policies}")
    where = "at a member" if direct else "through an agent"
    statuses = collections.Counter(result.consul[0] for result in results)
    check(f"{where}: {len(results)} requests, allowed and denied ones", min(statuses[200], statuses[403]) > len(results) / 5, str(statuses))
    check(f"{where}: no unlisted differences", not unlisted, f"{len(unlisted)} kinds")


def test(run):
    check = cluster.Checks()
    for direct in (True, False):
        compare(run, check, direct)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--policies", type=int, default=cluster.by_level(3, 10, 100), help="number of tokens with random policies")
    cluster.main(test, parser.parse_args())
