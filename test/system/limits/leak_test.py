#!/usr/bin/python3
"""One host leaks a shared resource. It gets nearly all of it, another host and the operator are still served, the log and
`synod top` name it, and everything is returned when its connections close."""
import contextlib
import json
import os
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_wire
import etcd_api as api
import http2
import jute
import resp

LEAKER, OTHER = "127.0.0.1", "127.0.0.8"  # the operator is on the leaking host
DESCRIPTORS = 700
HTTP1 = b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n"


@contextlib.contextmanager
def on_other_host():
    connect = socket.create_connection
    socket.create_connection = lambda address, timeout: connect(address, timeout, (OTHER, 0))
    try:
        yield
    finally:
        socket.create_connection = connect


class Test:
    def __init__(self, run):
        self.run, self.check, self.open = run, cluster.Checks(), []
        run.server = ["prlimit", f"--nofile={DESCRIPTORS}:{DESCRIPTORS}", run.binary, "serve"]
        self.zk_port, = run.take_ports(1)
        self.member = consul_cluster.Synod(run, 1, extra=[
            f"--listen-zookeeper-urls=zk://127.0.0.1:{self.zk_port}", "--zookeeper-max-client-connections=0"]).start().members[0]

    def synod(self, *words):
        return subprocess.run([self.run.binary, *words, "--endpoints", self.member.endpoint], capture_output=True, text=True,
                              env=self.run.environment(), check=False, timeout=60)

    def holders(self):
        return {holder["resource"]: holder for holder in json.loads(self.synod("top", "--json").stdout)["holders"]}

    def keep(self, client):
        self.open.append(client)
        return client

    def verify(self, resource, served):
        with on_other_host():
            self.check(f"{resource}: another host is served", served())
        for command in ["status"], ["limit", "list"], ["compact", "now"]:
            self.synod("put", "a", "b")
            done = self.synod(*command)
            warns = command == ["status"] and done.returncode == 1 and "is refusing" in done.stdout
            self.check(f"{resource}: `synod {command[0]}` works", done.returncode == 0 or warns, done.stdout + done.stderr)
        holder = self.holders()[resource]
        self.check(f"{resource}: the host has nearly all", holder["host"] == LEAKER and holder["held"] > 0.95 * holder["limit"],
                   str(holder))
        self.check(f"{resource}: top names it", f"host {LEAKER} holds" in self.synod("top", "--once").stdout)
        lines = [line for line in self.member.log_tail(1 << 20).splitlines() if "largest-holder" in line and resource in line]
        self.check(f"{resource}: the log names it", 0 < len(lines) < 50 and all(LEAKER in line for line in lines), str(lines))
        while self.open:
            self.open.pop().close()
        cluster.wait_until(f"{resource} are returned", lambda: not self.holders())

    def greeted(self, port, greeting):
        client = socket.create_connection(("127.0.0.1", port), 20)
        with contextlib.suppress(ConnectionError):
            client.sendall(greeting)
            if client.recv(9):
                return self.keep(client)
        client.close()
        return None

    def connections(self):
        port = self.member.client_port
        for leak in ((port, http2.START), (port, HTTP1), (port, resp.encode("PING")), (self.zk_port, None),
                     (self.member.consul_port, HTTP1)):
            for _ in range(DESCRIPTORS):
                if leak[1]:
                    self.greeted(*leak)
                else:
                    with contextlib.suppress(ConnectionError):
                        self.keep(jute.Connection(self.zk_port))
            self.check("a health check on that host is answered", self.greeted(port, HTTP1))
            self.verify("connections", lambda: self.greeted(port, http2.START) and self.keep(jute.Connection(self.zk_port)).session)

    def watches(self):
        request = api.WatchRequest(create_request=api.WatchCreateRequest(key=b"n")).SerializeToString()
        message = b"\0" + len(request).to_bytes(4, "big") + request
        client = self.keep(socket.create_connection(("127.0.0.1", self.member.client_port), 60))
        client.sendall(http2.PREFACE + http2.frame(http2.SETTINGS, b"\0\4" + (1 << 30).to_bytes(4, "big"))
                       + http2.frame(http2.SETTINGS, flags=1) + http2.frame(http2.WINDOW, (1 << 30).to_bytes(4, "big"))
                       + http2.call(message, path=b"/etcdserverpb.Watch/Watch", end=False))
        windows, refused, source = {0: 65535, 1: 65535}, threading.Event(), client.makefile("rb")

        def read():
            while not refused.is_set():
                header = source.read(9)
                body = source.read(int.from_bytes(header[:3], "big"))
                if header[3] == http2.WINDOW:
                    windows[header[8]] += int.from_bytes(body, "big")
                for at in range(0, len(body) * (header[3] == http2.SETTINGS), 6):
                    windows[1] += (body[at:at + 2] == b"\0\4") * (int.from_bytes(body[at + 2:at + 6], "big") - 65535)
                if b"too many" in body:
                    source.close()
                    refused.set()

        threading.Thread(target=read, daemon=True).start()
        sent = len(message)
        for _ in range(1001):
            sent += 1000 * len(message)
            cluster.wait_until("a window", lambda need=sent: refused.is_set() or min(windows.values()) >= need, pause=0.002)
            client.sendall(http2.frame(http2.DATA, message * 1000, 0, 1))
        cluster.wait_until("a refusal", refused.is_set)

        def served():
            other = self.keep(consul_wire.Connection(self.member.client_port))
            other.send("POST", "/v3/watch", b'{"create_request": {"key": "bg=="}}')
            return b"cancel" not in other.until(b'"created":true') + other.buffer

        self.verify("watches", served)

    def patterns(self):
        client = self.keep(resp.Client(self.member.client_port))
        refused = sum(isinstance(client(f"PSUBSCRIBE p{i}*"), resp.Error) for i in range(1030))
        self.check.equal("one host gets 1,024 patterns", refused, 6)
        client("PUNSUBSCRIBE p0*")
        self.check.equal("it can replace one", client("PSUBSCRIBE new*"), ["psubscribe", "new*", 1024])
        self.verify("redis-patterns", lambda: self.keep(resp.Client(self.member.client_port))("PSUBSCRIBE x*") == ["psubscribe", "x*", 1])

    def znode_watches(self):
        def watch(client, first, count):
            return client("setWatches", 0, [], [f"/{first + i:04000}" for i in range(count)], [])

        for _ in range(4):  # a connection may have 128 MiB
            client = self.keep(jute.Connection(self.zk_port))
            for first in range(0, 15000, 200):
                assert watch(client, first, 200)
        for count, accepted in (1100, True), (200, False):  # 61,115 of these fit
            client = self.keep(jute.Connection(self.zk_port))
            self.check.equal(f"{count} more watches", all(watch(client, first, 100) for first in range(0, count, 100)), accepted)
        self.verify("zookeeper-watch-bytes", lambda: watch(self.keep(jute.Connection(self.zk_port)), 0, 200))

    def queries(self):
        def query(stream, name):
            fields = [(b":method", b"GET"), (b":scheme", b"http"), (b":authority", b"127.0.0.1"),
                      (b":path", b"/v1/kv/%s?index=1000000000" % name)]
            return http2.frame(http2.HEADERS, b"".join(http2.literal(*field) for field in fields), 5, stream)

        for first in range(0, 32000, 1000):
            client = self.keep(socket.create_connection(("127.0.0.1", self.member.consul_port), 60))
            client.sendall(http2.START + b"".join(query(2 * i + 1, b"%01000d" % (first + i)) for i in range(1000)))
        cluster.wait_until("a refusal", lambda: "consul-query-bytes" in self.member.log_tail(1 << 20))

        def status():
            client = self.keep(consul_wire.Connection(self.member.consul_port))
            return client.request("GET", f"/v1/kv/{0:01000}?index=1000000000&wait=10ms").status

        self.check.equal("that host's next query is refused", status(), 429)
        self.verify("consul-query-bytes", lambda: status() == 404)


def test(run):
    consul_wire.allow_connections(2 * DESCRIPTORS)
    made = Test(run)
    for part in run.arguments.parts.split(","):
        getattr(made, part)()
    made.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--parts", default="connections,patterns,queries", help="also: watches, znode_watches (500 MiB)")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
