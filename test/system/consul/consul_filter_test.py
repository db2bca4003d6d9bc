#!/usr/bin/python3
"""?filter selects the same records as in Consul 1.7.3, and has limits. Also content negotiation, autopilot's health and /ui.

Accepted differences: the text of a syntax error, and `matches` on a key that a map lacks, which is true in Consul 1.7.3.
"""
import gzip
import json
import os
import re
import sys
import urllib.parse

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster

NODE = ["Node", "Address", "Meta", "Meta.rack", 'Meta["a-b"]', "TaggedAddresses.lan"]
SERVICE = ["ID", "Service", "Kind", "Tags", "Port", "Meta", "Meta.rack", "Weights", "Weights.Passing", "EnableTagOverride",
           "Connect.Native", "Proxy.Upstreams", "Proxy.LocalServicePort", "TaggedAddresses.lan.Port"]
CHECK = ["Node", "CheckID", "Status", "Notes", "ServiceName", "ServiceTags"]
SELECTORS = {
    "catalog/nodes": NODE, "catalog/node/n1": SERVICE, "catalog/node-services/n2": SERVICE,
    "agent/services": [name for name in SERVICE if not name.startswith(("Connect", "Proxy"))],  # Consul panics on those
    "catalog/service/web": ["Node", "NodeMeta.rack", "ServiceID", "ServiceTags", "ServicePort", "ServiceMeta", "ServiceWeights.Passing"],
    "health/node/n1": CHECK, "health/checks/web": CHECK, "health/state/warning": CHECK, "agent/checks": CHECK,
    "health/service/web": ["Checks", *(f"{parent}.{name}" for parent, names in (("Node", NODE), ("Service", SERVICE), ("Checks", CHECK))
                                       for name in names)]}
VALUES = ["n1", "web", '"web1"', "`a`", "b", "rack", "r1", '""', "80", "1", "true", "passing", '"é"', '`x"y\\z`', '"\\n"', "a.b"]
PATTERNS = ["^n[12]$", "w.b\\d+", "(?i)WEB", "^(a|r1|pass)", "^$", "^[^a-m]{2,3}$", "\\bx", "^(w?e*b)+1?$", "é$"]
WRONG = ["Nope == 1", "Node.Nope.More == 1", "Node ==", "(Node == a", "Node == a)", "Node = a", 'Node == "a', "a in", "Node matches `(`",
         "Node == a and", "CreateIndex == 1"]


def filtered(client, path, expression):
    return client.get(f"{path}?filter={urllib.parse.quote(expression)}")


def fill(client):
    for i in range(4):
        for name in ("web", "db"):
            service = {"ID": f"{name}{i}", "Service": name, "Tags": ["a", "b", "é"][:i], "Port": 79 + i, "EnableTagOverride": i == 1,
                       "Meta": {"rack": f"r{i}"} if i % 2 else {}}
            client.put("catalog/register", {
                "Node": f"n{i}", "Address": f"192.0.2.{i}", "NodeMeta": {"rack": f"r{i}", "a-b": "a"} if i else {}, "Service": service,
                "Checks": [{"CheckID": f"{name}{k}", "Name": "c", "ServiceID": service["ID"], "Notes": ['x"y\\z', "\n", "é", ""][i],
                            "Status": ["passing", "warning"][k]} for k in range(i % 3)]}).json()
    client.put("agent/service/register", {"Name": "own", "Tags": ["a"], "Port": 80, "Check": {"TTL": "1h"}})


def generate(random, selectors, depth):
    if depth and random.random() < 0.5:
        form = random.choice(["{} and {}", "{} or {}", "not ({} or {})", "( {} ) and not {}"])
        return form.format(generate(random, selectors, depth - 1), generate(random, selectors, depth - 1))
    selector, value = random.choice(selectors), random.choice(VALUES)
    forms = ["{s} == {v}", "{s}!={v}", "{v} in {s}", "{v} not in {s}", "{s} contains {v}", "{s} not contains {v}"]
    if re.search("(Tags|Meta|Checks|Upstreams)$", selector):
        forms = [*forms[2:], "{s} is empty", "{s} is not empty"]
    elif re.search("(Port|Passing|Override|Native)$", selector):
        forms, value = forms[:2], random.choice(["80", "1", "0", "true"])
    elif not re.search("Meta|Tagged", selector):
        forms += ["{s} matches `{p}`", "{s} not matches `{p}`"] * 2
    return random.choice(forms).format(s=selector, v=value, p=random.choice(PATTERNS))


def outcome(reply):
    """The IDs in the records, apart from those of the server's own node; or the error."""
    if reply.status != 200:
        return reply.status, re.sub(r"(?s).*(no match found|Unmatched|Unterminated|regular expression).*", r"\1", reply.text)
    return 200, sorted(re.findall(r'"(?:Node|ID|ServiceID|CheckID)":"(n\d|web\d|db\d|own|service:own)"', reply.text))


def compare(run, check, consul, synod):
    cases = [("catalog/nodes", expression) for expression in WRONG]
    cases += [(path, generate(run.random, selectors, 2)) for path, selectors in SELECTORS.items() for _ in range(60)]
    results = [(case, *(outcome(filtered(client, *case)) for client in (consul, synod))) for case in cases]
    differences = [str(result) for result in results if result[1] != result[2]]
    check("filters agree with Consul", not differences, "\n".join(sorted(differences, key=len)[:20]))
    check("many filters select something", sum(theirs[0] == 200 and bool(theirs[1]) for _, theirs, _ in results) > 150)


def limits(check, client):
    check.equal("catalog/services", filtered(client, "catalog/services", "ServiceID == web1").json(), {"web": ["a"]})
    check.equal("a missing key matches no pattern", len(filtered(client, "catalog/nodes", "Meta.rack matches `.*`").json()), 3)
    for expression, word in (("(" * 33 + "ID==a" + ")" * 33, "32 nested"), (" or ".join(["ID==a"] * 129), "128 comparisons"),
                             ("ID==" + "a" * 4096, "4096 bytes"), ("ID matches `(a{99}){99}`", "1024 states"),
                             (" or ".join(["ID matches a"] * 17), "16 patterns")):
        reply = filtered(client, "catalog/nodes", expression)
        check(f"the limit of {word}", reply.status == 500 and word in reply.text, reply)
    client.put("catalog/register", {"Node": "long", "Address": "a", "Check": {"Name": "c", "Notes": "a" * 100000}}).json()
    check.equal("a pattern does not backtrack", filtered(client, "health/node/long", "Notes matches `(a+)+b`").json(), [])
    reply = filtered(client, "health/node/long", "Notes matches `(a?){400}b`")
    check("a costly pattern is stopped", reply.status == 400 and "takes too long" in reply.text, reply)


def negotiation(check, member):
    client = member.http
    plain = client.get("catalog/service/web?pretty")
    packed = client.get("catalog/service/web?pretty", headers={"Accept-Encoding": "br, gzip;q=0.5"})
    check.equal("gzip", (packed.headers["Content-Encoding"], gzip.decompress(packed.body), packed.index), ("gzip", plain.body, plain.index))
    client.put("kv/large", "a" * 10000).json()
    reply = client.put("txn", [{"KV": {"Verb": "get", "Key": "large"}}], headers={"Accept-Encoding": "gzip"})
    check.equal("no gzip for a transaction", (reply.status, reply.headers["Content-Encoding"]), (200, None))
    for path, accepted in (("catalog/service/web?pretty", "gzip;q=0"), ("status/leader", "gzip"), ("kv/large", "gzip")):
        check.equal(f"no gzip for {path}", client.get(path, headers={"Accept-Encoding": accepted}).headers["Content-Encoding"], None)
    check.equal("Accept: text/plain", client.get("agent/health/service/id/own", headers={"Accept": "text/plain"}).text, "critical")
    browser = {"Accept": "text/html,application/xhtml+xml,*/*"}
    check.equal("browsers reach the dashboard", [client.get(path, headers=browser).headers["Location"]
                                                 for path in ("/", "/ui", "/ui/dc1/services")], [member.client_url] * 3)
    for accept in ("*/*", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"):  # the second is Java's default
        check.equal(f"the greeting for Accept: {accept}", client.get("/", headers={"Accept": accept}).text, "Consul Agent")


def autopilot(made):
    def shows(status, tolerance, healthy):
        reply = made.members[0].http.get("operator/autopilot/health")
        body = json.loads(reply.body)
        return (reply.status, body["Healthy"], body["FailureTolerance"], sum(server["Healthy"] for server in body["Servers"])) == (
            status, status == 200, tolerance, healthy)
    cluster.wait_until("autopilot reports 3 healthy servers", lambda: shows(200, 1, 3))
    made.members[2].kill()
    cluster.wait_until("autopilot reports the failed server", lambda: shows(429, 0, 2))


def test(run):
    check = cluster.Checks()
    consul = consul_cluster.Reference(run, 1).start().members[0].http
    made = consul_cluster.Synod(run).start()
    member = made.members[0]
    fill(consul)
    fill(member.http)
    compare(run, check, consul, member.http)
    limits(check, member.http)
    negotiation(check, member)
    autopilot(made)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
