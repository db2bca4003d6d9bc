"""Measures the CPU time that a member spends on each request of Consul's API, while its store grows.

Every request has the same result at every size, so its cost should not grow. Lists of everything are left out.
"""
import glob
import itertools
import json
import socket
import struct
import time
from collections.abc import Callable, Iterable
from typing import Any

import cluster
import consul_cluster
import consul_wire

CALLER = "127.0.0.1"
# The node, service and status of instance number n. Three more instances of `web` pass, and have the tag `rare`.
SHAPES: dict[str, Callable[[int], tuple[str, str, str]]] = {
    "one service and node": lambda n: (CALLER, "web", "warning"),
    "one critical service": lambda n: (f"n{n}", "web", "critical"),
    "many services and nodes": lambda n: (f"n{n}", f"s{n}", "warning")}
READS = ["kv/big/0/0", "kv/missing", "kv/small/?recurse", "kv/?keys&separator=/", "kv/big/?keys&separator=/", "session/node/small",
         "catalog/datacenters", "catalog/service/web?tag=rare", "catalog/service/consul", "catalog/node/small",
         "catalog/node-services/small", "catalog/nodes?node-meta=rack:rare", "health/service/web?passing",
         "health/service/web?tag=rare", "health/service/web?node-meta=rack:rare", "health/checks/consul", "health/node/small",
         "health/state/passing", "agent/self", "agent/members", "agent/service/own", "agent/health/service/id/own",
         "agent/health/service/name/own", "agent/service/unknown", "status/leader", "status/peers", "operator/raft/configuration"]
QUESTIONS = [("web.service.consul", "A", 1), ("web.service.consul", "AAAA", 28), ("web.service.consul", "SRV", 33),
             ("rare.web.service.consul", "A", 1), ("none.web.service.consul", "A", 1), ("small.node.consul", "A", 1),
             ("1.0.9.192.in-addr.arpa", "PTR", 12), ("9.9.9.192.in-addr.arpa", "PTR", 12), ("consul", "NS", 2)]


def registration(node: str, service: str, instance: str, status: str, address: str, tag: str) -> dict[str, Any]:
    return {"Node": node, "Address": "192.0.2.1", "NodeMeta": {"rack": tag},
            "Service": {"ID": instance, "Service": service, "Address": address, "Port": 80, "Tags": [tag]},
            "Check": {"Name": instance, "ServiceID": instance, "Status": status}}


class Store:
    """One member, with as many keys as instances, and a tenth as many sessions."""

    def __init__(self, run: cluster.Run, shape: str, name: str = "") -> None:
        self.made = consul_cluster.Synod(run, 1, dns=True, ttl_min="100ms", name=name or shape.replace(" ", "-")).start()
        self.member, self.shape, self.size = self.made.members[0], shape, 0
        self.connections = [consul_wire.Connection(self.member.consul_port) for _ in range(200)]
        self.udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.udp.settimeout(60)
        self.udp.connect(("127.0.0.1", self.member.dns_port))
        for n in range(3):
            self.put("catalog/register", registration("small", "web", f"rare{n}", "passing", f"192.9.0.{n}", "rare"))
        self.put("agent/service/register", {"Name": "own", "Check": {"TTL": "24h"}})
        self.put("agent/service/register", {"Name": "probed", "Check": {"TCP": self.member.consul_address, "Interval": "1s"}})
        self.put("kv/small/key")
        self.session = self.put("session/create", {"Node": "small", "Checks": [], "TTL": "24h"}).json()["ID"]

    def stop(self) -> None:
        for connection in [self.udp, *self.connections]:
            connection.close()
        self.member.kill()

    def call(self, method: str, path: str, body: Any = None) -> Any:
        reply = self.connections[0].request(method, f"/v1/{path}", b"" if body is None else json.dumps(body).encode())
        if reply.status not in (200, 404, 429, 503):
            raise cluster.Failure(f"{method} {path}: {reply}")
        return reply

    def put(self, path: str, body: Any = None) -> Any:
        return self.call("PUT", path, body)

    def put_all(self, path: str, bodies: Iterable[Any], at_once: int = 200) -> None:
        left = iter(bodies)
        while batch := list(itertools.islice(left, at_once)):
            for sent in [self.connections[n].send("PUT", f"/v1/{path}", json.dumps(body).encode()) for n, body in enumerate(batch)]:
                if (reply := sent.receive()).status != 200:
                    raise cluster.Failure(f"PUT {path}: {reply}")

    def ask(self, name: str, kind: int) -> bytes:
        labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
        self.udp.send(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack(">BHH", 0, kind, 1))
        return self.udp.recv(512)

    def grow(self, size: int) -> None:
        """`size` is a multiple of 100."""
        numbers, place = range(self.size, size), SHAPES[self.shape]
        self.put_all("catalog/register", (registration(*place(n)[:2], f"i{n}", place(n)[2], f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}",
                                                       "common") for n in numbers))
        self.put_all("txn", ([{"KV": {"Verb": "set", "Key": f"big/{n % 3}/{n}"}} for n in range(first, first + 100)]
                             for first in numbers[::100]), 10)
        self.put_all("session/create", ({"Node": place(n)[0], "Checks": [], "TTL": "24h"} for n in numbers[::10]))
        self.size = size

    def cpu_us(self) -> float:
        total = 0
        for path in glob.glob(f"/proc/{self.member.process.pid}/task/*/schedstat"):
            with open(path, encoding="ascii") as file:
                total += int(file.read().split()[0])
        return total / 1000

    def cost_us(self, work: Callable[[], Any], rounds: int) -> float:
        """The cheapest round, which is the one that background work has disturbed least."""
        costs = []
        for _ in range(rounds):
            before, count, deadline = self.cpu_us(), 0, time.monotonic() + 0.02
            while count == 0 or (count < 10 and time.monotonic() < deadline):
                work()
                count += 1
            costs.append((self.cpu_us() - before) / count)
        return min(costs)

    def costs_us(self, commands: dict[str, Callable[[], Any]]) -> dict[str, float]:
        """Takes two passes, because background work after a bulk load can outlast all rounds of the first command."""
        first = {what: self.cost_us(work, 3) for what, work in commands.items()}
        return {what: min(first[what], self.cost_us(work, 3)) for what, work in commands.items()}

    def reads(self) -> dict[str, Callable[[], Any]]:
        def get(path: str) -> Callable[[], Any]:
            return lambda: self.call("GET", path)

        def ask(name: str, kind: int) -> Callable[[], Any]:
            return lambda: self.ask(name, kind)
        paths = READS + (["catalog/services"] if self.shape.startswith("one") else [])
        return {**{path: get(path) for path in paths}, "session/info": get(f"session/info/{self.session}"),
                **{f"DNS {label} {name}": ask(name, kind) for name, label, kind in QUESTIONS},
                "/metrics": lambda: cluster.http_get(self.member.client_url + "/metrics", 60),
                "/status.json": lambda: cluster.http_get(self.member.client_url + "/status.json", 60)}

    def writes(self) -> dict[str, Callable[[], Any]]:
        put, node, turn = self.put, SHAPES[self.shape](0)[0], itertools.count()
        added = registration(node, "web", "added", "passing", "192.9.1.1", "common")
        return {
            "kv put, delete": lambda: (put("kv/big/new"), self.call("DELETE", "kv/big/new")),
            "kv put, delete tree": lambda: (put("kv/tree/new"), self.call("DELETE", "kv/tree/?recurse")),
            "txn": lambda: put("txn", [{"KV": {"Verb": "set", "Key": "big/txn", "Flags": next(turn)}},
                                       {"KV": {"Verb": "get-tree", "Key": "small/"}}]),
            "lock, unlock": lambda: [put(f"kv/big/lock?{verb}={self.session}") for verb in ("acquire", "release")],
            "session create, destroy": lambda: put("session/destroy/" + put("session/create").json()["ID"]),
            "session renew": lambda: put(f"session/renew/{self.session}"),
            "catalog register, DNS, deregister": lambda: (put("catalog/register", added), self.ask("web.service.consul", 1),
                                                          put("catalog/deregister", {"Node": node, "ServiceID": "added"})),
            "agent register, deregister": lambda: (put("agent/service/register", {"Name": "web", "ID": "mine"}),
                                                   put("agent/service/deregister/mine")),
            "agent deregister of an unknown ID": lambda: put("agent/service/deregister/unknown"),
            "check pass, fail": lambda: [put(f"agent/check/{verb}/service:own") for verb in ("pass", "fail")],
            "service maintenance": lambda: [put(f"agent/service/maintenance/own?enable={on}") for on in ("true", "false")]}

    def periodic(self) -> dict[str, Callable[[], Any]]:
        return {"1 s of probes, census and 20 expiries":
                lambda: (self.put_all("session/create", [{"TTL": "100ms"}] * 20), time.sleep(1))}
