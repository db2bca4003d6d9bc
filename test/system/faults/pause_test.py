#!/usr/bin/python3
"""After a pause, a member, a proxy and an agent drop the writes whose clients may have given up, and serve the others.

Each part freezes a process, sends it writes in several ways, and resumes it:
 - brief: a write is dropped only if its deadline has passed, or its client has cancelled it or has gone.
 - lengthy: a write without a deadline is refused too. Renewals and writes that have just arrived are served.
 - relayed: a proxy and an agent send a write again that their member has refused.
 - relays: a frozen proxy or agent does not forward a write that was given up.

libsynod must retry the refusal, which a mock server gives it.
"""
import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import time
from base64 import b64encode

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import agents
import cluster
import consul_cluster
import etcd_api as api
import grpc
import http2
import jute
import production
import resp

import proxy

BRIEF, LENGTHY = 2.2, 6.5  # seconds, on either side of the 5 s that a client without a deadline is assumed to wait


@contextlib.contextmanager
def frozen(process):
    process.send_signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        yield
    finally:
        process.send_signal(signal.SIGCONT)


class Frames:
    """A gRPC client that cancels nothing by itself, and can send before the server has accepted its connection."""

    def __init__(self, made, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        if made.profile:
            self.socket = production.TLS.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.token = [(b"token", made.access.app[0][1].encode())] if made.profile else []
        self.input, self.stream, self.ended = self.socket.makefile("rb"), -1, {}
        self.socket.sendall(http2.START)

    def put(self, key, timeout=None):
        self.stream += 2
        body = api.PutRequest(key=key.encode(), value=b"late").SerializeToString()
        self.socket.sendall(http2.call(struct.pack(">BI", 0, len(body)) + body, self.stream, b"/etcdserverpb.KV/Put",
                                       extra=self.token + ([(b"grpc-timeout", timeout.encode())] if timeout else [])))
        return self.stream

    def cancel(self, stream):
        self.socket.sendall(http2.frame(http2.RST, struct.pack(">I", 8), stream=stream))

    def wait(self, stream):
        while stream not in self.ended:
            size, kind, flags, of = struct.unpack(">3sBBI", self.input.read(9))
            self.input.read(int.from_bytes(size, "big"))
            if kind == http2.HEADERS and flags & 1:
                self.ended[of] = True

    def opened(self):
        self.wait(self.put("opened"))
        return self

    def close(self):
        self.input.close()
        self.socket.close()


class Web:
    """An HTTP/1.1 connection to Consul's API or etcd's gateway."""

    def __init__(self, made, port, secure=True):
        self.made = made
        self.connection = (http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=production.TLS)
                           if made.profile and secure else http.client.HTTPConnection("127.0.0.1", port, timeout=60))
        self.connection.connect()

    def opened(self):
        self.connection.request("GET", "/version")
        self.answer()
        return self

    def consul(self, path):
        self.connection.request("PUT", f"/v1/{path}", b"late" if path.startswith("kv/") else None,
                                {"X-Consul-Token": production.APP.consul_token} if self.made.profile else {})
        return self

    def gateway(self, key, timeout=None):
        headers = {"Authorization": self.made.access.app[0][1]} if self.made.profile else {}
        self.connection.request("POST", "/v3/kv/put", json.dumps({"key": b64encode(key.encode()).decode()}),
                                {**headers, **({"Grpc-Timeout": timeout} if timeout else {})})
        return self

    def answer(self):
        """The status, and whether the response says that the write was refused after a pause."""
        reply = self.connection.getresponse()
        text = reply.read().decode()
        is_consul = reply.status == 500
        return reply.status, reply.getheader("X-Synod-Paused") == "true" if is_consul else "was paused" in text

    def close(self):
        self.connection.close()


def redis(member):
    client = resp.Client(member.client_port)
    client("PING")
    return client


def create(client, name):
    client.send(("create", f"/{name}", b"", jute.OPEN, 0))
    return client


def stored(member, prefix):
    """What was written under the prefix in each protocol, without the prefix."""
    time.sleep(1)  # a write that is wrongly accepted needs time to show, and nothing signals that it is not
    member.api.Put(api.PutRequest(key=b"mark"), timeout=60)
    found = member.api.Range(api.RangeRequest(key=prefix.encode(), range_end=prefix.encode() + b"~"), timeout=60)
    consul = member.http.get(f"kv/{prefix}?keys")
    with contextlib.closing(redis(member)) as streams, contextlib.closing(jute.Connection(member.zk_port)) as znodes:
        names = {"etcd": [kv.key.decode() for kv in found.kvs], "Consul": consul.json() if consul.status != 404 else [],
                 "Redis": streams(f"KEYS {prefix}*"),
                 "ZooKeeper": [name.decode() for name in znodes("getChildren", "/", False).fields[0]]}
    return {protocol: kept for protocol, all_names in names.items()
            if (kept := sorted(name.removeprefix(prefix) for name in all_names if name.startswith(prefix)))}


def brief(check, made, member):
    port = member.client_port
    calls, closed = Frames(made, port).opened(), Frames(made, port).opened()
    gateway = [Web(made, port).opened() for _ in range(3)]
    consul = [Web(made, member.consul_port).opened() for _ in range(2)]
    streams = [redis(member) for _ in range(3)]
    znodes = [jute.Connection(member.zk_port) for _ in range(2)]
    with frozen(member.process):
        calls.put("b-expired", "500m")
        cancelled, waiting = calls.put("b-cancelled"), [calls.put("b-patient", "60S"), calls.put("b-waiting")]
        closed.put("b-closed")
        gone = [closed, gateway[0].gateway("b-json-closed"), consul[0].consul("kv/b-closed"),
                streams[0].send("XADD b-closed * a b"), streams[1].send("MULTI", "XADD b-multi * a b", "EXEC"),
                create(znodes[0], "b-closed")]
        gateway[1].gateway("b-json-expired", "500m")
        gateway[2].gateway("b-json-waiting")
        consul[1].consul("kv/b-waiting")
        streams[2].send("XADD b-waiting 1-1 a b")
        create(znodes[1], "b-waiting")
        queued = []
        if not made.profile:  # more than a member accepts in one loop iteration; with TLS, they could send no request
            gone += [Web(made, member.consul_port).consul(f"kv/b-queued-{i}") for i in range(40)]
            gone += [Frames(made, port), resp.Client(port).send(["XADD", "b-queued", "*", "a", "b"])]
            gone[-2].put("b-queued")
            queued.append(Web(made, member.consul_port).consul("kv/b-queued-waiting"))
        time.sleep(BRIEF)
        calls.cancel(cancelled)
        for client in gone:
            client.close()
    for stream in waiting:
        calls.wait(stream)
    check.equal("the gateway refuses a write whose deadline has passed", gateway[1].answer(), (503, True))
    check.equal("clients that still wait get no error",
                ([web.answer() for web in (gateway[2], consul[1], *queued)], streams[2].read(), znodes[1].next().error),
                ([(200, False)] * (2 + len(queued)), "1-1", 0))
    check.equal("only their writes are applied", stored(member, "b-"),
                {"etcd": ["json-waiting", "patient", "waiting"], "Consul": ["queued-waiting"] * len(queued) + ["waiting"],
                 "Redis": ["waiting"], "ZooKeeper": ["waiting"]})
    with open(member.log_path, encoding="utf-8") as log:
        check("the member logs the pause", "this process was paused" in log.read())


def lengthy(check, made, member):
    session = member.http.put("session/create", {"TTL": "1h"}).json()["ID"]
    lease = member.api.LeaseGrant(api.LeaseGrantRequest(TTL=3600), timeout=60).ID
    calls, streams = Frames(made, member.client_port).opened(), redis(member)
    consul, renewal, recent = (Web(made, member.consul_port).opened() for _ in range(3))
    hasty, patient = jute.Connection(member.zk_port, timeout=6000), jute.Connection(member.zk_port)
    behind = redis(member).send("XREAD BLOCK 0 STREAMS l-retried 0", "XADD l-behind * a b")
    cluster.wait_until("the member has read a write that must wait", lambda: "blocked_clients:1" in streams("INFO clients"))
    with frozen(member.process):
        calls.put("l-silent")
        unlimited = member.api.Put.future(api.PutRequest(key=b"l-unlimited"))
        waiting = member.api.Put.future(api.PutRequest(key=b"l-patient"), timeout=120)
        renewed = member.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=lease)]), timeout=120)
        consul.consul("kv/l-silent")
        renewal.consul(f"session/renew/{session}")
        streams.send("XADD l-silent * a b", "MULTI", "XADD l-multi * a b", "EXEC", "XLEN l-silent")
        create(hasty, "l-hasty")
        create(patient, "l-patient")
        time.sleep(LENGTHY)
        newest = calls.put("l-recent", "6S")
        recent.consul("kv/l-recent")
    calls.wait(newest)
    error = unlimited.exception(60)
    check("gRPC: a write without a deadline is refused as unavailable",
          error and error.code() == grpc.StatusCode.UNAVAILABLE and "nothing was changed" in error.details(), error)
    check.equal("Consul: the same", consul.answer(), (500, True))
    check.equal("Redis: the same, and a read is answered", [resp.code(streams.read()) for _ in range(5)],
                ["TRYAGAIN", "+OK", "+QUEUED", "TRYAGAIN", 0])
    check.equal("ZooKeeper: the connection closes if its session timeout is short", (hasty.next(), patient.next().error), (None, 0))
    check.equal("renewals are served", (next(renewed).TTL, renewal.answer()), (3600, (200, False)))
    check.equal("so are writes with time left", (waiting.exception(60), recent.answer()), (None, (200, False)))
    check.equal("a retry on the same connection succeeds",
                (consul.consul("kv/l-retried").answer(), streams("XADD l-retried 1-1 a b")), ((200, False), "1-1"))
    check.equal("a write that was read before the pause is refused too", resp.code([behind.read(), behind.read()][1]), "TRYAGAIN")
    check.equal("no refused write is applied", stored(member, "l-"),
                {"etcd": ["patient", "recent"], "Consul": ["recent", "retried"], "Redis": ["retried"], "ZooKeeper": ["patient"]})


def relayed(check, made, member):
    front, agent = proxy.Proxy(made.run, made.endpoints).start(), agents.Agent(made, "first").start()
    front.api.Put(api.PutRequest(key=b"opened"), timeout=60)
    agent.http.put("kv/opened")
    web = Web(made, agent.port, secure=False)
    with frozen(member.process):
        # The proxy's probes make its last request look new, so it takes two.
        puts = [front.api.Put.future(api.PutRequest(key=b"r-proxy"), timeout=120) for _ in range(2)]
        web.consul("kv/r-agent")
        time.sleep(LENGTHY)
    check.equal("a proxy and an agent retry", ([put.exception(60) for put in puts], web.answer()), ([None] * 2, (200, False)))
    check("the member has refused the first attempt", front.metric("synod_proxy_retries_total") > 0)
    check.equal("their writes are applied", stored(member, "r-"), {"etcd": ["proxy"], "Consul": ["agent"]})
    front.stop()
    agent.stop()


def relays(check, made, member):
    front, agent = proxy.Proxy(made.run, made.endpoints).start(), agents.Agent(made, "second").start()
    calls = Frames(made, front.client_port).opened()
    gone, waiting = (Web(made, agent.port, secure=False).opened() for _ in range(2))
    with frozen(front.process), frozen(agent.process):
        calls.put("p-expired", "500m")
        cancelled, last = calls.put("p-cancelled"), calls.put("p-waiting")
        gone.consul("kv/p-closed")
        waiting.consul("kv/p-waiting")
        time.sleep(BRIEF)
        calls.cancel(cancelled)
        gone.close()
    calls.wait(last)
    waiting.answer()
    check.equal("a proxy and an agent forward only the writes that are awaited", stored(member, "p-"),
                {"etcd": ["waiting"], "Consul": ["waiting"]})
    front.stop()
    with frozen(agent.process):
        waiting.consul("kv/p-silent")
        time.sleep(LENGTHY)
    check.equal("an agent marks its own refusal as a member does", waiting.answer(), (500, True))
    agent.stop()


def library(check, run):
    attempts = []

    def put(request, context):
        attempts.append(request)
        if len(attempts) == 1:
            context.abort(grpc.StatusCode.UNAVAILABLE, "synod: this member was paused or had fallen behind: nothing was changed, retry")
        return b""
    methods = {"Put": put, "Range": lambda *_: b""}
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler(
        "etcdserverpb.KV", {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()})])
    port = server.add_insecure_port(f"127.0.0.1:{run.take_ports(1)[0]}")
    server.start()
    done = subprocess.run([run.binary, "put", "k", "v", f"--endpoints=127.0.0.1:{port}", "--timeout=60s"], env=run.environment(),
                          capture_output=True, text=True, check=False)
    server.stop(0).wait()
    check.equal("libsynod retries a refused write", (done.returncode, done.stderr, len(attempts)), (0, "", 2))


def test(run):
    check, made = cluster.Checks(), consul_cluster.Synod(run, 1)
    member = made.members[0]
    jute.start(member)
    made.wait_ready()
    for part in brief, lengthy, relayed, relays:
        cluster.say(part.__name__)
        part(check, made, member)
    library(check, run)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
