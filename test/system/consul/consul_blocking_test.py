#!/usr/bin/python3
"""Thousands of blocking queries at one member: their memory, which of them a write wakes, and their release."""
import base64
import os
import socket
import struct
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_wire
from consul_wire import answered, block, blocked_queries
from member_process import is_sanitized

BYTES_PER_QUERY = 10000  # 100 MB for 10,000 queries


class Watchers:
    """Groups of blocked queries by name."""

    def __init__(self, member, check):
        self.member, self.check, self.groups = member, check, {}

    def add(self, name, paths):
        """Blocks each path at the current index of the first, which must be the highest."""
        index = self.member.http.get(paths[0]).index
        self.groups[name] = block(self.member, [f"/v1/{path}{'&' if '?' in path else '?'}index={index}&wait=10m" for path in paths])

    def all(self):
        return [connection for group in self.groups.values() for connection in group]

    def expect(self, what, *names):
        """Checks that exactly these groups wake, and returns their responses."""
        woken = [connection for name in names for connection in self.groups.pop(name)]
        responses = [connection.receive() for connection in woken]
        for connection in woken:
            connection.close()
        others = len(answered(self.all(), 0.1))
        self.check.equal(f"{what} wakes {' and '.join(names) or 'no query'}",
                         (sum(response.status in (200, 404) for response in responses), others, blocked_queries(self.member)),
                         (len(woken), 0, len(self.all())))
        return responses


def fill(client, count):
    client.put("kv/config/retired/greeting", "first").json()
    client.delete("kv/config/?recurse").json()
    for first in range(0, count, 100):
        client.put("txn", [{"KV": {"Verb": "set", "Key": f"idle/{n}", "Value": "YQ=="}} for n in range(first, first + 100)]).json()
    for key in ("hot", "tree/a", "doomed", "about", "nearby", "config/orders/greeting"):
        client.put(f"kv/{key}", "first").json()


def check_wakeups(watchers, writer, check):
    writer.put("kv/unrelated", "x").json()
    watchers.expect("a write to another key")
    writer.put("kv/config/orders/greeting", "second").json()
    watchers.expect("a write to the nearest key", "an empty prefix", "an emptied prefix", "a missing neighbor")
    writer.put("kv/hot", "first").json()
    watchers.expect("a write that changes nothing")
    writer.put("kv/hot", "second").json()
    values = {base64.b64decode(response.json()[0]["Value"]) for response in watchers.expect("a write to a key", "the key")}
    check.equal("every woken query has the new value", values, {b"second"})
    writer.put("kv/tree/b", "x").json()
    watchers.expect("a new key under a prefix", "the prefix")
    writer.put("txn", [{"KV": {"Verb": "set", "Key": "absent"}}, {"KV": {"Verb": "delete", "Key": "doomed"}}]).json()
    responses = watchers.expect("a transaction", "the created key", "the deleted key")
    check.equal("they see the key appear and disappear", (responses[0].status, responses[-1].status), (200, 404))
    writer.put("session/create").json()
    watchers.expect("a new session", "the sessions")
    writer.put("agent/service/register", {"Name": "web", "Port": 81})
    watchers.expect("a changed service", "the service")


def check_release(member, connections, check):
    for number, connection in enumerate(connections):
        if number % 2:  # close with a reset
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.close()
    check("clients that disconnect free their queries", cluster.wait_until("no blocked query", lambda: blocked_queries(member) == 0))
    index, began = member.http.get("kv/hot").index, time.monotonic()
    timed = [consul_wire.Connection(member.consul_port).send("GET", f"/v1/kv/hot?index={index}&wait=500ms") for _ in range(100)]
    responses = [timed[0].receive()]
    check("a query waits for its whole wait time", time.monotonic() - began >= 0.49)
    responses += [connection.receive() for connection in timed[1:]]
    check.equal("then it returns the unchanged key", {(response.status, response.index) for response in responses}, {(200, index)})
    check.equal("and is freed", blocked_queries(member), 0)


def test(run):
    check, count = cluster.Checks(), run.arguments.queries
    consul_wire.allow_connections(count + 1000)
    made = consul_cluster.Synod(run).start()
    leader = made.leader()
    member = next(each for each in made.members if each is not leader)
    fill(leader.http, count)
    for name in ("web", "db"):
        leader.http.put("agent/service/register", {"Name": name, "Port": 80})
    watchers, before = Watchers(member, check), cluster.resident_bytes(member.process.pid)
    watchers.add("idle keys", [f"kv/idle/{n}" for n in reversed(range(count))])
    each = (cluster.resident_bytes(member.process.pid) - before) // count
    if is_sanitized(member.process.pid):
        cluster.say(f"  a query takes {each} bytes; the bound does not apply to a build with sanitizers")
    else:
        check(f"a query takes {each} bytes, less than {BYTES_PER_QUERY}", each < BYTES_PER_QUERY)
    for name, path, copies in (("the key", "kv/hot", 500), ("the prefix", "kv/tree/?recurse", 50), ("the created key", "kv/absent", 20),
                               ("the deleted key", "kv/doomed", 20), ("the sessions", "session/list", 20),
                               ("the service", "health/service/web", 20), ("another service", "health/service/db", 20),
                               ("a missing key", "kv/never", 20), ("another prefix", "kv/idle/1?keys", 20),
                               ("an emptied prefix", "kv/config/retired/?recurse", 20),
                               ("an empty prefix", "kv/config/application/?recurse", 20), ("a missing neighbor", "kv/config/other", 20)):
        watchers.add(name, [path] * copies)
    check_wakeups(watchers, leader.http, check)
    check_release(member, watchers.all(), check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--queries", type=int, default=cluster.by_level(1000, 4000, 8000), help="queries that no write concerns")
    cluster.main(test, parser.parse_args())
