#!/usr/bin/python3
"""Requests of Consul's API cost CPU time by their result, not by the size of the store or of the request's padding.

Reads that use the member's local indexes must also agree with full lists.
"""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_growth

SMALL, LARGE = 100, 6000


def growth(check, store):
    """A request that read the whole store would cost at least 10 times as much."""
    costs = []
    for size in (SMALL, LARGE):
        store.grow(size)
        costs.append(store.costs_us(store.reads()))
    for what, small in costs[0].items():
        check(f"{what} does not grow", costs[1][what] < 4 * small + 300, f"{small:.0f} us, then {costs[1][what]:.0f} us")


def padding(check, store):
    plain, padded = (store.cost_us(lambda more=more: store.call("GET", f"catalog/services?node-meta=rack:none{more}"), 3)
                     for more in ("", "%41" * 1000 + "&a" * 2000))
    check("a long query string is read once", padded < 4 * plain + 3000, f"{plain:.0f} us, and {padded:.0f} us with padding")
    for count, status in ((30000, 200), (33000, 400)):
        reply = store.member.http.put("agent/service/register", {"Name": "own", "x": [{}] * count})
        check.equal(f"a body with {count} objects", (reply.status, "65,536" in reply.text), (status, status == 400))


def byte_arrays(check, store):
    """The bytes of a transaction's values do not count as JSON values."""
    client = store.member.http
    for field, count, value in (("Value", 1, bytes(range(256)) * 400), ("value", 100, bytes(range(100)) * 10)):
        reply = client.put("txn", [{"KV": {"Verb": "set", "Key": f"bytes/{n}", field: [*value, n]}} for n in range(count)])
        check(f"{count} arrays of {len(value)} bytes are stored",
              client.get(f"kv/bytes/{count - 1}?raw").body == bytes([*value, count - 1]), reply.text[:200])
    for end in ("256]", "-1]", "1.5]", "01]", "1 2]", "{}]", "]", "1"):
        reply = client.put("txn", '[{"KV":{"Verb":"set","Key":"bytes/0","Value":[' + "0," * 70000 + end + "}}]")
        check.equal(f"an array that ends with {end}", reply.status, 400)
    client.delete("kv/bytes/?recurse")


def agreement(check, store):
    def get(path):
        return store.call("GET", path).json()
    for node, instance, status, tag in (("Z", "a", "passing", "RARE"), ("a", "b", "warning", "rare"), ("n1", "i1", "passing", "rare")):
        store.put("catalog/register", consul_growth.registration(node, "web", instance, status, "", tag))
    store.put("catalog/deregister", {"Node": "small", "ServiceID": "rare1"})
    store.put("catalog/deregister", {"Node": "n2"})
    entries = get("health/service/web")
    for query, selects in (("tag=rare", lambda entry: entry["Service"]["Tags"][0].lower() == "rare"),
                           ("passing", lambda entry: entry["Checks"][0]["Status"] == "passing"),
                           ("node-meta=rack:rare", lambda entry: entry["Node"]["Meta"]["rack"] == "rare")):
        check.equal(f"?{query} agrees with the full list", get(f"health/service/web?{query}"), list(filter(selects, entries)))
    check.equal("checks by status", get("health/state/warning"), [each for each in get("health/state/any") if each["Status"] == "warning"])
    check.equal("nodes by metadata", [node["Node"] for node in get("catalog/nodes?node-meta=rack:rare")], ["a", "n1", "small"])
    check.equal("a service's tags", get("catalog/services")["web"], ["RARE", "common", "rare"])
    for method in ("PUT", "DELETE"):
        store.call(method, "kv/big/new")
        changed = store.call("GET", "kv/?keys&separator=/").index
        store.put("kv/elsewhere", method)
        reply = store.call("GET", "kv/big/?keys&separator=/")
        check.equal(f"a large prefix after a {method}", (reply.index, reply.json()),
                    (changed, ["big/0/", "big/1/", "big/2/"] + ["big/new"] * (method == "PUT")))


def many_checks(check, store):
    """The index entries of this one instance exceed the largest row."""
    node = "n" * 500
    for batch in range(66):
        store.put("catalog/register", {"Node": node, "Address": "127.0.0.9", "Service": {"ID": "w", "Service": "w"}, "Checks": [
            {"CheckID": f"{batch}-{i}-" + "x" * 1100, "Name": "c", "ServiceID": "w", "Status": "passing"} for i in range(255)]})
    check("an instance with 16,830 checks is listed", "w" in store.call("GET", "catalog/services").json())
    store.put("catalog/deregister", {"Node": node})
    check("and removed", "w" not in store.call("GET", "catalog/services").json())


def test(run):
    check, store = cluster.Checks(), consul_growth.Store(run, "one critical service")
    for part in (growth, padding, byte_arrays, agreement, many_checks):
        part(check, store)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
