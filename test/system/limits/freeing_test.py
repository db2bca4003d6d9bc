#!/usr/bin/python3
"""Each way to release, expire, delete or compact works under an exhausted rate limit, a full space limit and a full quota.
The exceptions are those of doc/operations/overload.md."""
import base64
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_wire
import jute
import resp

RATE, SPACE, QUOTA = "a rate limit", "a space limit", "a full quota"
STREAM_COMMANDS = ["XACK {} g 1-1", "XACKDEL {} g IDS 1 1-1", "XNACK {} g FAIL IDS 1 1-1", "XDEL {} 1-1", "XDELEX {} IDS 1 1-1",
                   "XTRIM {} MAXLEN 0", "XGROUP DELCONSUMER {} g c", "XGROUP DESTROY {} g", "DEL {}", "UNLINK {}"]


def b64(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def compaction(key="compact_rev_key", value="12345", more=()):
    return {"compare": [{"key": b64(key), "target": "VERSION", "version": 0}],
            "success": [{"request_put": {"key": b64(key), "value": b64(value)}}, *more], "failure": [{"request_range": {"key": b64(key)}}]}


class Trial:
    def __init__(self, run, check, condition):
        self.run, self.check, self.condition = run, check, condition
        self.zk_port, = run.take_ports(1)
        self.made = consul_cluster.Synod(run, 1, name=condition.split()[1], ttl_min="1s", extra=[
            f"--listen-zookeeper-urls=zk://127.0.0.1:{self.zk_port}", f"--quota-backend-bytes={4 << 20}"]).start()
        self.member = self.made.members[0]
        self.gateway, self.http = consul_wire.Connection(self.member.client_port), consul_wire.Connection(self.member.consul_port)
        self.redis, self.zk = resp.Client(self.member.client_port), jute.Connection(self.zk_port)
        self.redis.socket.settimeout(20)
        self.zk.socket.settimeout(20)

    def synod(self, line):
        return subprocess.run([self.run.binary, *line.split(), "--endpoints", self.member.endpoint], capture_output=True,
                              env=self.run.environment(), check=False, timeout=60).returncode == 0

    def post(self, route, **request):
        """None: it was refused."""
        response = self.gateway.request("POST", route if route[0] == "/" else f"/v3/{route}", json.dumps(request).encode())
        return response.json() if response.status == 200 else None

    def consul(self, method, path, body=b""):
        response = self.http.request(method, f"/v1/{path}", body if isinstance(body, bytes) else json.dumps(body).encode())
        return (response.json() if response.body else True) if response.status == 200 else None

    def undelayed(self, command):
        """None: it is delayed."""
        client = resp.Client(self.member.client_port)
        client.socket.settimeout(1 if self.condition == RATE else 20)
        try:
            return client(command)
        except TimeoutError:
            return None
        finally:
            client.close()

    def etcd_ways(self):
        for key in "c/1", "c/2", "c/3", "c/4":
            assert self.post("kv/put", key=b64(key))
        leases = [self.post("lease/grant", TTL=600)["ID"] for _ in range(2)]
        lock = self.post("lock/lock", name=b64("c/lock"), lease=leases[0])["key"]
        leader = self.post("election/campaign", name=b64("c/election"), lease=leases[0])["leader"]
        guarded = {"compare": [{"key": b64("c/2"), "target": "VERSION", "version": 1}],
                   "success": [{"request_delete_range": {"key": b64("c/2")}}], "failure": [{"request_range": {"key": b64("c/2")}}]}
        return [
            ("DeleteRange", lambda: self.post("kv/deleterange", key=b64("c/1"))),
            ("a conditional delete", lambda: self.post("kv/txn", **guarded)),
            ("Unlock", lambda: self.post("lock/unlock", key=lock)),
            ("Resign", lambda: self.post("election/resign", leader=leader)),
            ("LeaseRevoke", lambda: self.post("lease/revoke", ID=leases[1])),
            ("synod del", lambda: self.synod("del c/3")),
            ("Kubernetes' compaction transaction", lambda: self.post("kv/txn", **compaction()), QUOTA),
            ("the same with a large value", lambda: self.post("kv/txn", **compaction(value="1" * 33)), RATE, SPACE, QUOTA),
            ("the same on another key", lambda: self.post("kv/txn", **compaction("compact_rev_key2")), RATE, SPACE, QUOTA),
            ("the same with a second put", lambda: self.post("kv/txn", **compaction(more=[{"request_put": {"key": b64("c/5")}}])),
             RATE, SPACE, QUOTA),
            ("a delete with a put", lambda: self.post("kv/txn", success=[
                {"request_delete_range": {"key": b64("c/4")}}, {"request_put": {"key": b64("moved")}}]), RATE, QUOTA),
            ("many reads beside a delete", lambda: self.post("kv/txn", success=[
                {"request_delete_range": {"key": b64("c/none")}}, *[{"request_range": {"key": b64("c/4")}}] * 9]), RATE),
            ("Compact", lambda: self.post("kv/compaction", revision=2)),
            ("synod compact", lambda: self.synod("compact now")),
            ("Defragment", lambda: self.post("maintenance/defragment") is not None)]

    def stream_ways(self):
        for name in [*range(len(STREAM_COMMANDS)), "multi", "forced", "purged", "deleted", "flushed"]:
            self.redis.pipeline(f"XADD s{name} 1-1 a b", f"XGROUP CREATE s{name} g 0", f"XREADGROUP GROUP g c STREAMS s{name} >")
        assert self.post("/synod/v1/stream/publish", stream=b64("jobs"), entries=[{"fields": [{"name": b64("a")}]}])
        job = self.post("/synod/v1/stream/take", streams=[b64("jobs")], group=b64("g"), consumer=b64("c"))["deliveries"][0]
        return [
            *((command.format("s"), lambda line=command, name=f"s{i}": self.redis(line.format(name)) in (1, [1]))
              for i, command in enumerate(STREAM_COMMANDS)),
            ("XNACK with FORCE", lambda: self.undelayed("XNACK sforced g FAIL IDS 1 1-1 force") == 1, RATE),
            ("MULTI with XDEL", lambda: self.redis.pipeline("MULTI", "XDEL smulti 1-1", "EXEC")[-1] == [1]),
            ("Settle", lambda: self.post("/synod/v1/stream/settle", stream=b64("jobs"), group=b64("g"),
                                         items=[{"id": job["entry"]["id"]}])),
            ("Purge", lambda: self.post("/synod/v1/stream/purge", stream=b64("spurged"), upto="1-1")),
            ("Delete of a stream", lambda: self.post("/synod/v1/stream/delete", stream=b64("sdeleted"))),
            ("FLUSHDB", lambda: self.redis("FLUSHDB") == "+OK"),
            ("FLUSHALL", lambda: self.redis("FLUSHALL") == "+OK")]

    def zookeeper_ways(self):
        for path in "/1", "/2", "/3", "/4":
            assert not self.zk("create", path, b"x", jute.OPEN, 0).error
        return [
            ("delete of a znode", lambda: not self.zk("delete", "/1", -1).error),
            ("multi with delete",
             lambda: self.zk("multi", [("check", "/2", 0), ("delete", "/2", -1)]).fields[0][1][:2] == ["delete", 0]),
            ("delete in a new session", lambda: not jute.Connection(self.zk_port)("delete", "/3", -1).error),
            ("delete in the dashboard", lambda: self.post("/synod/v1/browser/write-znode", verb="DELETE", path=b64("/4")) is not None),
            ("closeSession", lambda: not self.zk("close").error)]

    def consul_ways(self):
        session = self.consul("PUT", "session/create")["ID"]
        for key in "1", "2", "3", "tree/1", "edited":
            assert self.consul("PUT", f"kv/{key}", b"x")
        for key in "lock1", "lock2", "lock3":
            assert self.consul("PUT", f"kv/{key}?acquire={session}")
        assert self.consul("PUT", "catalog/register", {"Node": "n", "Address": "127.0.0.1"})
        assert self.consul("PUT", "agent/service/register", {"Name": "web"})
        assert self.consul("PUT", "agent/check/register", {"Name": "ttl", "TTL": "10m"})
        index = self.consul("GET", "kv/2")[0]["ModifyIndex"]
        return [
            ("DELETE of a key", lambda: self.consul("DELETE", "kv/1")),
            ("DELETE with ?cas", lambda: self.consul("DELETE", f"kv/2?cas={index}")),
            ("DELETE with ?recurse", lambda: self.consul("DELETE", "kv/tree?recurse")),
            ("?release", lambda: self.consul("PUT", f"kv/lock1?release={session}")),
            ("?release with a large value", lambda: self.consul("PUT", f"kv/lock2?release={session}", b"x" * 2000), QUOTA),
            ("a transaction that unlocks and deletes", lambda: self.consul("PUT", "txn", [
                {"KV": {"Verb": "unlock", "Key": "lock3", "Session": session}}, {"KV": {"Verb": "delete", "Key": "3"}}])),
            ("a transaction that deletes and sets", lambda: self.consul("PUT", "txn", [
                {"KV": {"Verb": "delete", "Key": "3"}}, {"KV": {"Verb": "set", "Key": "4"}}]), RATE, QUOTA),
            ("session/destroy", lambda: self.consul("PUT", f"session/destroy/{session}")),
            ("catalog/deregister", lambda: self.consul("PUT", "catalog/deregister", {"Node": "n"})),
            ("service/deregister", lambda: self.consul("PUT", "agent/service/deregister/web")),
            ("check/deregister", lambda: self.consul("PUT", "agent/check/deregister/ttl"))]

    def expiries(self):
        assert self.post("kv/put", key=b64("c/expires"), lease=self.post("lease/grant", TTL=2)["ID"])
        session = self.consul("PUT", "session/create", {"TTL": "1s"})["ID"]
        owner = jute.Connection(self.zk_port, timeout=1)
        assert not owner("create", "/expires", b"", jute.OPEN, 1).error
        owner.close()
        return lambda: ("kvs" not in self.post("kv/range", key=b64("c/expires")) and not self.consul("GET", f"session/info/{session}")
                        and jute.Connection(self.zk_port)("exists", "/expires", False).error)

    def impose(self):
        if self.condition == RATE:
            assert self.synod("limit set --host 127.0.0.1 --writes 1 --write-bytes 1 --read-bytes 1")
        elif self.condition == SPACE:
            assert self.synod("limit set --prefix c --space 1")
        for i in range(1000):
            if not self.post("kv/put", key=b64(f"c/fill{i}"), value=b64(os.urandom(50000))):
                break
        if self.condition == QUOTA:
            cluster.wait_until("the alarm", lambda: not self.post("kv/put", key=b64("more"), value=b64(os.urandom(50000)))
                               and self.post("maintenance/alarm").get("alarms"))
        if self.condition == RATE:
            assert not self.post("kv/range", key=b64("c/fill0")) or not self.post("kv/range", key=b64("c/fill0"))

    def try_all(self):
        ways = self.etcd_ways() + self.stream_ways() + self.zookeeper_ways() + self.consul_ways()
        expired = self.expiries()
        self.impose()
        for name, attempt, *refused_under in ways:
            works = self.condition not in refused_under
            self.check.equal(f"under {self.condition}, {name} {'works' if works else 'is refused'}", bool(attempt()), works)
        if self.condition == RATE:  # looking for the expired data needs reads
            assert self.synod("limit set --replace --host 127.0.0.1 --write-bytes 1")
            assert not all(self.post("kv/put", key=b64("debt"), value=b64("x" * 1000)) for _ in range(2))
        cluster.wait_until(f"under {self.condition}, leases and sessions expire", expired)
        self.made.stop()


def test(run):
    check = cluster.Checks()
    for condition in RATE, SPACE, QUOTA:
        Trial(run, check, condition).try_all()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
