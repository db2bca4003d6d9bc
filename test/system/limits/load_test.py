#!/usr/bin/python3
"""synod.v1.Top names the client and the prefix of a flood, and rate limits hold in all four protocols."""
import base64
import contextlib
import functools
import json
import os
import re
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
import jute
import resp
from top_load import LOCAL, Http, encoded, repeating, row


def top(member, token=None):
    """The response, with decoded names."""
    def decode(row):
        return {name: base64.b64decode(value).decode() if name in ("name", "user", "key") else value for name, value in row.items()}
    status, text = Http(member.client_port, token=token).post("/synod/v1/top/load", limit=2000)
    assert status == 200, text
    return {"clients": [], "users": [], "prefixes": [], "slow": [], **json.loads(text, object_hook=decode)}


def synod(member, *arguments):
    subprocess.run([member.cluster.run.binary, *arguments, "--endpoints", member.endpoint], check=True, timeout=60,
                   stdout=subprocess.DEVNULL, env=member.cluster.run.environment())


@contextlib.contextmanager
def limited(member, *amounts, subject=("--host", LOCAL)):
    synod(member, "limit", "set", *subject, *amounts)
    try:
        yield
    finally:
        synod(member, "limit", "remove", *subject)


def flood(member, check):
    others = [Http(member.client_port, f"127.0.0.{10 + i}") for i in range(200)]
    flooder = Http(member.client_port, "127.0.0.2")

    def ranks_first():
        load = top(member)
        return len(load["clients"]) > 200 and (load["clients"][0]["name"], load["prefixes"][0]["name"]) == ("127.0.0.2", "flood")
    with repeating(lambda: [one.post("/v3/kv/range", key=encoded(f"app{i}/key")) for i, one in enumerate(others)]):
        cluster.wait_until("200 clients", lambda: len(top(member)["clients"]) >= 200)
        began = time.monotonic()
        with repeating(lambda: flooder.put(f"flood{time.monotonic_ns()}", "v" * 1000)):
            cluster.wait_until("the flooder and its prefix rank first", ranks_first)
            cluster.say(f"  ranked first after {time.monotonic() - began:.2f} s")
    check("the rates fall to zero", cluster.wait_until("no load", lambda: not top(member)["clients"]))
    check.equal("so does the total", top(member)["total"], {})


def protocols(member, check):
    redis, zk, consul = resp.Client(member.client_port), jute.Connection(member.zk_port), Http(member.consul_port)
    value, pod = "v" * 1000, b"/registry/pods/default/web"
    steps = {
        ("/registry/pods/", "etcd"): lambda: (member.api.Put(api.PutRequest(key=pod, value=value.encode())),
                                              member.api.Range(api.RangeRequest(key=pod))),
        ("jobs:mail:", "redis"): lambda: redis.pipeline(f"XADD jobs:mail:1 * f {value}", "XREAD COUNT 1 STREAMS jobs:mail:1 0"),
        ("/zk/", "zookeeper"): lambda: zk.pipeline(("setData", "/zk/node", value.encode(), -1), ("getData", "/zk/node", False)),
        ("config/", "consul"): lambda: (consul.request("PUT", "/v1/kv/config/a", value), consul.request("GET", "/v1/kv/config/a")),
    }
    watch = Http(member.client_port).connection
    watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encoded("watched/a")}}))
    events = watch.getresponse()
    events.readline()
    member.api.Put(api.PutRequest(key=b"watched/a", value=b"v" * 10000))
    events.readline()
    found = row(top(member)["prefixes"], "watched/")
    check("a watch's events count as read bytes", found.get("read_bytes", 0) > found.get("write_bytes", 0) > 0, found)
    watch.close()
    consul.request("PUT", "/v1/txn", json.dumps([{"KV": {"Verb": "get-tree", "Key": "tree/"}}]))
    check("a read-only Consul transaction counts under its first key", row(top(member)["prefixes"], "tree/").get("reads"))
    for (prefix, protocol), step in steps.items():
        for _ in range(5):
            step()
        load = top(member)
        found = row(load["prefixes"], prefix)
        writes, reads, written, read = (round(found.get(name, 0) * load["window_ms"] / 1000)
                                        for name in ("writes", "reads", "write_bytes", "read_bytes"))
        check(f"{protocol}: each request and its bytes are counted", found.get("protocol") == protocol and
              0 < writes <= 5 and 0 < reads <= 5 and written >= 1000 * writes and read >= 1000 * reads, found)


def slow_requests(member, check):
    """Writes are slow while the other member is stopped."""
    redis, zk, consul = resp.Client(member.client_port), jute.Connection(member.zk_port), member.http
    redis("XREAD BLOCK 200 STREAMS waits:a $")
    consul.get("kv/waits/a?index=999999999&wait=200ms")
    session = consul.put("session/create", {}).json()["ID"]
    other = member.cluster.members[1]

    def pause():
        cluster.wait_until("five writes", lambda: (load := top(member))["total"].get("writes", 0) * load["window_ms"] > 4500)
        time.sleep(0.15)
        other.send(signal.SIGCONT)
    cluster.wait_until("no load", lambda: not top(member)["clients"])
    other.send(signal.SIGSTOP)
    cluster.side_by_side([
        pause, lambda: member.api.Put(api.PutRequest(key=b"late", value=b"secret")), lambda: redis("XADD late * f secret"),
        lambda: zk("create", "/late", b"secret", jute.OPEN, 0), lambda: consul.put("kv/late?flags=4242", "secret"),
        lambda: consul.put(f"session/renew/{session}")])
    slow = top(member)["slow"]
    check.equal("slow requests are listed", {(one["protocol"], one["operation"], one.get("key"), one["outcome"]) for one in slow[:5]}, {
        ("etcd", "Put", "late", "OK"), ("redis", "xadd", "late", "OK"), ("zookeeper", "create", "/late", "OK"),
        ("consul", "kv/", "late", "OK"), ("consul", "session/renew/", None, "OK")})
    check("without values, query strings, session IDs or intended waits",
          not any(text in json.dumps(slow) for text in ("secret", "flags", session, "waits")), slow)


def admitted_rate(name, check, steps):
    """Each step returns how many of its writes were applied."""
    counts = []
    began = time.monotonic()
    with repeating(*(lambda step=step: counts.append(step()) for step in steps)):
        time.sleep(cluster.by_level(1, 1, 3))
    seconds = time.monotonic() - began
    check(f"{name}: a limit of 500 admits {sum(counts) / seconds:.0f} writes per second", 0 < sum(counts) <= 500 * (seconds + 0.25))


def write_rates(member, check):
    def etcd(client):
        puts = [client.Put.future(api.PutRequest(key=b"k")) for _ in range(20)]
        return sum(put.exception() is None for put in puts)

    def redis(client):
        assert all(isinstance(one, str) for one in client.pipeline(*["XADD s MAXLEN 1 * f v"] * 10))
        return 10

    def zookeeper(client):
        assert all(one.error == 0 for one in client.pipeline(*[("setData", "/zk", b"", -1)] * 10))
        return 10
    with limited(member, "--writes", "500"):
        for name, step, connect in (
                ("gRPC", etcd, lambda: member.api), ("Redis", redis, lambda: resp.Client(member.client_port)),
                ("ZooKeeper", zookeeper, lambda: jute.Connection(member.zk_port)),
                ("Consul", lambda client: client.request("PUT", "/v1/kv/k")[0] == 200, lambda: Http(member.consul_port))):
            time.sleep(0.2)
            admitted_rate(name, check, [functools.partial(step, connect()) for _ in range(8)])


def refusals(member, check):
    client, consul = Http(member.client_port), Http(member.consul_port)
    lease = member.api.LeaseGrant(api.LeaseGrantRequest(TTL=60)).ID
    session = json.loads(consul.request("PUT", "/v1/session/create", "{}")[1])["ID"]
    lock = json.loads(client.post("/v3/lock/lock", name=encoded("lock"), lease=lease)[1])["key"]
    assert consul.request("PUT", f"/v1/kv/lock?acquire={session}")[1].strip() == "true"
    stale = json.loads(consul.request("PUT", "/v1/session/create", "{}")[1])["ID"]
    with limited(member, "--write-bytes", "100"):
        check.equal("a write larger than the bucket is admitted", client.put("big", "v" * 100000)[0], 200)
        error = member.api.Put.future(api.PutRequest(key=b"k")).exception()
        check.equal("the next one is refused", (error.code(), error.details()), (grpc.StatusCode.RESOURCE_EXHAUSTED, (
            "synod: rate limit exceeded: host 127.0.0.1 is limited to 100 write bytes per second; "
            "retry later, or see `synod limit list`")))
        check.equal("with status 429 over HTTP", (client.put("k")[0], consul.request("PUT", "/v1/kv/k")[0]), (429, 429))
        check.equal("a lock can be released", client.post("/v3/lock/unlock", key=lock)[0], 200)
        check.equal("so can a Consul lock, but none can be acquired",
                    [consul.request("PUT", f"/v1/kv/lock?{verb}={session}")[0] for verb in ("release", "acquire")], [200, 429])
        check.equal("the dashboard can destroy a session", client.post("/synod/v1/consul/destroy-session", id=stale)[0], 200)
        check("refusals are counted", row(top(member)["clients"], LOCAL).get("refused"))
        check.equal("other hosts, reads, renewals, revocations and compaction pass", [
            Http(member.client_port, "127.0.0.2").put("k")[0], client.post("/v3/kv/range", key=encoded("k"))[0],
            client.post("/v3/lease/keepalive", ID=lease)[0], client.post("/v3/lease/revoke", ID=lease)[0],
            client.post("/v3/kv/compaction", revision=2)[0], consul.request("PUT", f"/v1/session/renew/{session}")[0],
            consul.request("PUT", f"/v1/session/destroy/{session}")[0]], [200] * 7)
    with limited(member, "--read-bytes", "100"):
        check.equal("reads stop after a large response, and writes go on", [
            client.post("/v3/kv/range", key=encoded("big"))[0], client.post("/v3/kv/range", key=encoded("k"))[0],
            client.post("/v3/kv/txn", success=[{"request_range": {"key": encoded("k")}}])[0],
            consul.request("GET", "/v1/kv/k")[0], client.put("k")[0]], [200, 429, 429, 429, 200])
        streamed = member.api.channel.unary_stream("/etcdserverpb.KV/RangeStream")(api.RangeRequest(key=b"k").SerializeToString())
        check.equal("so do streamed ranges", streamed.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
    with limited(member, "--write-bytes", "100", "--warn-only"):
        check.equal("a limit that only warns refuses nothing", [client.put("big", "v" * 100000)[0] for _ in range(2)], [200, 200])
        check("but is logged", "warned" in member.log_tail(20), member.log_tail())


def long_delay(member, check):
    """The debt would take hours to pay, and the session's timeout is 2 s."""
    quiet, crowded = jute.Connection(member.zk_port, timeout=2000), jute.Connection(member.zk_port, timeout=2000)
    silent, redis = jute.Connection(member.zk_port, timeout=2000), resp.Client(member.client_port)
    observer = jute.Connection(member.zk_port)
    for name, client in (("/quiet", quiet), ("/crowded", crowded), ("/silent", silent)):
        client("create", name, b"", jute.OPEN, 1)
    write = ("setData", "/zk", b"v" * 100000, -1)

    def ping():
        quiet.socket.sendall(jute.packet(-2, "ping"))

    def next_xid(client):
        return jute.unpack("i", client.packet())[0]
    with limited(member, "--write-bytes", "10"):
        quiet(*write)
        for client, count in ((quiet, 1), (crowded, 5), (silent, 1)):
            client.send(*[write] * count)
        redis.send("XADD s * f v")
        pongs = []
        until = time.monotonic() + 3
        while time.monotonic() < until:
            ping()
            pongs += [next_xid(quiet), next_xid(crowded)]
        check.equal("pings behind delayed requests are answered", set(pongs), {-2})
        check("the session of a silent client expires",
              cluster.wait_until("expiry", lambda: ping() or observer("exists", "/silent", False).error, pause=0.1))
        check.equal("the others survive", [observer("exists", name, False).error for name in ("/quiet", "/crowded")], [0, 0])
    check.equal("removing the limit ends the delays",
                [cluster.wait_until("a reply", lambda one=one: max(next_xid(one), 0), pause=0) for one in (quiet, crowded)], [3, 2])
    check("also for Redis", isinstance(redis.read(), str))


def users(member, check):
    for words in ("user add root:secret", "user grant root root", "user add app:secret", "role add app", "user grant app app",
                  "role grant app readwrite app/ --prefix"):
        synod(member, *words.split())
    synod(member, "limit", "set", "--user", "app", "--write-bytes", "100")
    synod(member, "auth", "enable")
    root, app = (json.loads(Http(member.client_port).post("/v3/auth/authenticate", name=name, password="secret")[1])["token"]
                 for name in ("root", "app"))
    check.equal("only root sees the load", [Http(member.client_port, token=token).post("/synod/v1/top/load")[0] == 200
                                            for token in (None, app, root)], [False, False, True])
    check.equal("a user's limit covers all its hosts, and no other user",
                [Http(member.client_port, host, token).put("app/k", "v" * 100000)[0]
                 for host, token in (("127.0.0.2", app), ("127.0.0.3", app), ("127.0.0.3", root))], [200, 429, 200])
    load = top(member, root)
    check("users are counted", row(load["users"], "app").get("refused") and row(load["clients"], "127.0.0.2").get("user") == "app", load)
    metrics = cluster.http_get(member.client_url + "/metrics")[1]
    check("metrics count refusals, and name no host",
          re.search(r'rate_limited_total\{action="refused"} [1-9]', str(metrics)) and "127.0.0.2" not in str(metrics))


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, 2, ["--zookeeper-min-session-timeout=2s"])
    for member in made.members:
        jute.start(member)
    member = made.wait_ready().members[0]
    jute.Connection(member.zk_port).pipeline(*(("create", path, b"", jute.OPEN, 0) for path in ("/zk", "/zk/node")))
    for scene in (flood, protocols, slow_requests, write_rates, refusals, long_delay, users):
        scene(member, check)
    check.equal("the member stops cleanly", member.stop(), -signal.SIGTERM)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
