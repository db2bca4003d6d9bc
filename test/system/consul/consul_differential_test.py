#!/usr/bin/python3
"""Sends the same random requests to Consul 1.7.3 and to Synod, and compares status, headers and body.

  kv       KV, session and transaction requests, valid and invalid, and blocking queries. All keys are compared after each write.
  catalog  registrations and catalog and health reads, a tenth as many. Blocking queries at Synod watch each write.

Only the differences in ALLOWED are accepted, and the output counts them. Consul runs as one server, whose node is named 127.0.0.1
like the caller's node in Synod. Each round of requests goes to another Synod member. --reference compares Consul with itself.

Not generated, because the two states would differ afterwards:
  - A plain write of the same value to a key with a LockIndex. Synod changes nothing; Consul resets LockIndex and raises ModifyIndex.
  - A session with different Checks and NodeChecks. Synod uses both lists; Consul uses neither if one is empty.
  - agent/check/register for an existing check. Synod keeps its status; Consul may keep or reset it.
  - A new reason for a service that is in maintenance. Synod stores it; Consul keeps the first.
"""
import contextlib
import os
import re
import sys
import time
import urllib.parse

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_catalog_requests
import consul_cluster
import consul_requests
from consul_pair import ABSENT, Pair
from consul_requests import NODE, Request
from consul_wire import Connection, answered, blocked_queries

ROUND = 150  # requests with the same keys and sessions
ROUND_SECONDS = 40  # a round must end before its lock-delays of 60 s do


def operations_on(difference, verbs):
    key = difference.parent(difference.consul)["Key"]
    return [operation for operation in difference.request.operations if operation["Key"] == key and operation["Verb"] in verbs]


def lock_index_is_kept(d):
    """A plain write keeps LockIndex; Consul resets it to 0"""
    if d.field != "LockIndex":
        return False
    key = d.parent(d.consul)["Key"]
    theirs, ours = (entries.get(key, {}).get("LockIndex", 0) for entries in (d.pair.entries, d.pair.our_entries))
    if operations_on(d, ("set", "cas")):
        return d.theirs < d.ours <= ours + len(operations_on(d, ("lock",))) and (d.ours >= ours or len(d.request.operations) > 1)
    return d.ours - d.theirs == ours - theirs


def stored_index_is_reported(d):
    """A transaction's write that changes nothing reports the stored ModifyIndex; Consul reports one that it does not store"""
    if d.field != "ModifyIndex" or d.path[:2] != ("json", "Results"):
        return False
    stored = d.pair.our_entries.get(d.parent(d.consul)["Key"])
    return stored and d.ours == stored["ModifyIndex"] and any(
        (operation["Value"], operation["Flags"]) == (stored["Value"], stored["Flags"])
        for operation in operations_on(d, ("set", "cas", "lock")))


def more_operations(d):
    """A transaction may have 128 operations; Consul allows 64"""
    count = len(d.request.operations)
    if count > 128:
        return d.ours == f"Transaction contains too many operations ({count} > 128)"
    return count > 64 and (d.theirs, d.ours) == (413, 200)


def get_or_empty(d):
    """The verb get-or-empty of later Consul versions exists"""
    return [operation["Verb"] for operation in d.request.operations] == ["get-or-empty"] and (d.theirs, d.ours) == (409, 200)


def too_large_text(d):
    """The 413 for a large body says "is too large", which Vault looks for, and has no link to Consul's manual"""
    return d.field == "body" and d.consul["status"] == 413 and "too large" in d.theirs and "is too large" in d.ours


def decoder_text(d):
    """After "Request decode failed: " and "Failed to parse body: ", the explanation is not that of Go's JSON decoder"""
    return d.field == "body" and any(str(d.theirs).startswith(start) and str(d.ours).startswith(start)
                                     for start in ("Request decode failed: ", "Failed to parse body: "))


def distant_key_wakes_nothing(d):
    """A query on missing keys wakes for the nearest keys; Consul also wakes it if a distant key splits or merges their radix node"""
    return d.field == "woke" and d.theirs and d.consul["missing"] and not d.consul["near"]


def emptied_prefix(d):
    """An emptied prefix has the index of all keys and wakes for the nearest keys; in Consul, only once it has no tombstones"""
    if d.consul["status"] != 404 or not re.search("[?&](recurse|keys)", d.request.target):
        return False
    prefix = urllib.parse.unquote(d.request.target.removeprefix("/v1/kv/").partition("?")[0])
    if not any(key.startswith(prefix) for key in d.pair.used_keys):
        return False
    if d.field == "woke":
        return d.ours and d.consul["near"]
    return d.field == "x-consul-index" and d.ours == d.pair.our_index


def no_lost_wakeup(d):
    """A transaction that writes and then deletes a tree wakes the queries on the deleted keys; Consul can miss them"""
    later = [operation["Verb"] for operation in d.pair.last_write.operations[1:]]
    if d.field != "woke" or not d.ours or "delete-tree" not in later:
        return False
    queried = urllib.parse.unquote(d.request.target.removeprefix("/v1/kv/").partition("?")[0])
    return not d.consul["missing"] or any(
        operation["Verb"] in ("set", "cas", "lock") and operation["Key"].startswith(queried) for operation in d.pair.last_write.operations)


def token_is_not_echoed(d):
    """The text "Conflicting flags: " does not repeat the token parameter"""
    return d.field == "body" and d.theirs.startswith("Conflicting flags: ") and d.ours == d.theirs.replace("&token=anything", "")


def empty_key_first(d):
    """A transaction with an empty key fails with only that error; Consul also lists its lock-delay errors"""
    return d.field == "Errors" and d.ours and d.ours == [
        error for error in d.theirs or () if not error["What"].endswith("due to lock delay")] and d.ours[0]["What"] == "Must provide key"


def error_order(d):
    """Of two errors in a request, an unknown datacenter and a renewal's missing session ID are reported first; Consul reports them last"""
    if d.consul["status"] < 400 or d.field not in ("status", "body"):
        return False
    return any(re.search(pattern, d.request.target) and d.synod.get("body") == text for pattern, text in (
        ("[?&]dc=(other|DC1)", "No path to datacenter"), (r"session/renew/\?", "Missing session")))


def current_service_tags(d):
    """A check's ServiceTags are the current tags of its service; Consul keeps those from the check's registration"""
    if d.field != "ServiceTags" or "CheckID" not in d.parent(d.consul):
        return False
    node, service = (d.parent(d.consul)[name] for name in ("Node", "ServiceID"))
    services = d.pair.connections[0].request("GET", f"/v1/catalog/node/{node}").json()["Services"]
    return d.ours == ",".join(services[service]["Tags"] or [])


def headers_of_errors(d):
    """A read that fails with 500 has no index or leader headers; Consul's session reads have them"""
    return d.consul["status"] == 500 and d.request.method == "GET" and "x-consul-" in str(d.field) and d.ours in (ABSENT, False)


def http_texts(d):
    """A 301 has no HTML body, and the 400 for invalid percent-encoding names the cause"""
    return d.field == "body" and (d.consul["status"] == 301 and d.ours == ""
                                  or d.theirs == "400 Bad Request" and "percent-encoding" in d.ours)


def escapes_in_errors(d):
    """Error texts escape an unprintable non-ASCII character by its UTF-8 bytes; Consul uses its code point"""
    return d.field == "What" and d.pair.indexes.match_text(d.theirs.replace(r"\u2028", r"\xe2\x80\xa8"), d.ours)


ALLOWED = [lock_index_is_kept, stored_index_is_reported, more_operations, get_or_empty, distant_key_wakes_nothing, emptied_prefix,
           too_large_text, decoder_text, token_is_not_echoed, empty_key_first, error_order, headers_of_errors, http_texts,
           escapes_in_errors, no_lost_wakeup, current_service_tags]


def compare_blocking(pair, generator, member):
    """Blocks reads on both servers, writes once, and compares which reads wake. Returns whether the states agree."""
    is_consul = isinstance(member, consul_cluster.Server)

    def wait_for_queries(count):  # a query on a missing key that arrives after the write would return at once
        cluster.wait_until(f"{count} blocked queries", lambda: is_consul or blocked_queries(member) == count)
    blocked = []
    wait_for_queries(0)
    for target in generator.watches():
        request = Request("GET", target)
        before = pair.fetch(request)
        connections = [Connection(each.port).send("GET", f"{target}{'&' if '?' in target else '?'}wait=5m&index={seen['x-consul-index']}")
                       for each, seen in zip(pair.connections, before)]
        blocked.append((request, before, connections))
    wait_for_queries(len(blocked))
    entries = pair.entries
    same = pair.ask(generator.write())
    changed = [key for key in {*entries, *pair.entries} if entries.get(key) != pair.entries.get(key)]
    for request, before, connections in blocked:
        now = pair.fetch(request)
        missing = before[0]["status"] == now[0]["status"] == 404
        name = urllib.parse.unquote(request.target.removeprefix("/v1/kv/").partition("?")[0])
        shared = max((os.path.commonprefix([name, key]) for key in entries), key=len, default="")
        near = any(key.startswith(shared) for key in changed)
        theirs, ours = (new["x-consul-index"] > old["x-consul-index"] for old, new in zip(before, now))
        ours = bool(answered(connections[1:], 10 if ours and (near or not missing) else 0))
        woke = [bool(answered(connections[:1], 10 if theirs and (ours or near or not missing) else 0)), ours]
        if all(woke):
            pair.compare(request, *(pair.view(request, connection.receive()) for connection in connections))
        else:
            pair.compare(request, *({"status": now[0]["status"], "missing": missing, "near": near, "woke": each} for each in woke))
        pair.statuses["blocking, woken" if woke[0] else "blocking, not woken"] += 1
        for connection in connections:
            connection.close()
    return same


def kv_round(run, pair, member, number, count):
    """Returns the number of requests sent. A round ends early if the states differ, because all later answers would too."""
    generator = consul_requests.Generator(run.random, pair, f"r{number}/")
    sent, deadline = 0, time.monotonic() + ROUND_SECONDS
    same = pair.read_state()
    while sent < count and time.monotonic() < deadline:
        for request in generator.next():
            same = pair.ask(request)
            sent += 1
        if same and run.random.random() < 0.005:
            same = compare_blocking(pair, generator, member)
        if not same:
            break
    pair.clear()
    return sent


def catalog_views(pair, request):
    """Both responses, reduced to the compared fields."""
    views = pair.fetch(request)
    for view in views:
        view["has an index"] = view.pop("x-consul-index", 0) > 0
        if "json" in view:
            view["json"] = consul_catalog_requests.compared(request.target.removeprefix("/v1/").partition("?")[0], view["json"])
    return views


def indexed_body(response):
    """Without the output of TTL checks, which moves no index by itself. Consul's agents hold it back for minutes."""
    return re.sub(rb'"Output":"[^"]*"(?=,"ServiceID":[^{}]*"Type":"ttl")', b"", response.body)


@contextlib.contextmanager
def watching(pair, targets):
    """Blocks reads at Synod around a write. No index may fall. If a body changes, its index must rise and its query must wake."""
    synod = pair.connections[1]
    before = [synod.request("GET", target) for target in targets]
    waiting = [Connection(synod.port).send("GET", f"{target}{'&' if '?' in target else '?'}index={old.index}")
               for target, old in zip(targets, before)]
    yield
    for target, old, connection in zip(targets, before, waiting):
        new = synod.request("GET", target)
        changed = indexed_body(new) != indexed_body(old)
        follows = new.index > old.index and bool(answered([connection], 10)) if changed else new.index >= old.index
        pair.compare(Request("GET", target), *({"status": 200, "index and query follow the body": each} for each in (True, follows)))
        pair.statuses["watched, changed" if changed else "watched, unchanged"] += 1
        connection.close()


def catalog_round(run, pair, count):
    generator = consul_catalog_requests.Generator(run.random)
    for sent in range(1, count + 1):
        request = generator.write() if run.random.random() < 0.4 else generator.read()
        if request.method == "PUT":
            pair.last_write = request
        watched = request.method == "PUT" and not run.arguments.reference  # in Consul, the index of a removed node falls
        with watching(pair, generator.watches() if watched else []):
            consul, synod = catalog_views(pair, request)
        pair.statuses[consul["status"]] += 1
        same = pair.compare(request, consul, synod)
        for path in ("agent/services", "agent/checks", "session/list") if request.method == "PUT" else ():
            state = Request("GET", f"/v1/{path}")
            same &= pair.compare(state, *catalog_views(pair, state))
        if not same:
            break
    for request in generator.clear():
        pair.fetch(request)
    return sent


def start_consul(run, name):
    made = consul_cluster.Reference(run, 1, name=name, config={"check_update_interval": "0s", "log_level": "err"})
    made.members[0].name = NODE
    return made.start()


def summarize(pair, check, mode, sent):
    cluster.say(f"{mode}: {sent} requests; Consul's answers: "
                + ", ".join(f"{status}: {count}" for status, count in sorted(pair.statuses.items(), key=str)))
    for rule, count in pair.accepted.most_common():
        cluster.say(f"  allowed {count:6} times: {rule.__doc__}")
    check(f"{mode}: no other differences", not pair.failures,
          "\n          ".join(f"{count} times: {kind}" for kind, count in pair.failures.most_common()))
    check(f"{mode}: most requests were valid", pair.statuses[200] > sent / 2, str(pair.statuses))


def test(run):
    options, check = run.arguments, cluster.Checks()
    consul = start_consul(run, "consul").members[0]
    members = (start_consul(run, "other") if options.reference else consul_cluster.Synod(run, options.members).start()).members
    for mode in options.mode or ("kv", "catalog"):
        pair, sent, number = Pair(ALLOWED), 0, 0
        wanted = options.requests if mode == "kv" else max(ROUND, options.requests // 10)
        pair.connect([consul.consul_port, members[0].consul_port])
        if mode == "catalog":  # Synod removes a node that owns nothing; Consul's agent is always a node
            pair.fetch(Request("PUT", "/v1/session/create"))
        while sent < wanted and pair.failures.total() < options.max_differences:
            member = members[number % len(members)]
            pair.connect([consul.consul_port, member.consul_port])
            count, number = min(ROUND, wanted - sent), number + 1
            sent += kv_round(run, pair, member, number, count) if mode == "kv" else catalog_round(run, pair, count)
        pair.clear()
        summarize(pair, check, mode, sent)
    check.finish()


if __name__ == "__main__":
    parser = consul_cluster.parser(__doc__)
    parser.add_argument("--requests", type=int, default=cluster.by_level(1000, 3000, 100000), help="number of requests in kv mode")
    parser.add_argument("--mode", action="append", choices=["kv", "catalog"], help="run only this mode")
    parser.add_argument("--members", type=int, default=3, help="number of Synod members (3)")
    parser.add_argument("--max-differences", type=int, default=20, help="stop a mode after this many unexpected differences (20)")
    cluster.main(test, parser.parse_args())
