#!/usr/bin/python3
"""What fills the store (synod.v1.Space) in all four data models, and space limits."""
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import jute
import resp
from browser_api import DENIED, INVALID, Api, raw
from dashboard_page import ask

KIB = 1024


def measure(api, **request):
    """The response, and its rows by protocol and label or prefix."""
    answer = api.must("space/measure", **request)
    return answer, {(row.get("protocol", ""), row.get("label") or raw(row.get("prefix")).decode()):
                    {name: int(row.get(f"{name}_bytes", 0)) for name in ("live", "history", "uncompressed")}
                    | {"keys": int(row.get("keys", 0))} for row in answer.get("rows", [])}


def fill(member, api):
    for i in range(100):
        api.must("/v3/kv/put", key=b"/registry/pods/default/%d" % (i % 20), value=b"x" * 900)
    api.must("/v3/lease/grant", ID=7, TTL=600)
    zk = jute.Connection(member.zk_port)
    zk.pipeline(*(("create", path, b"", jute.OPEN, 0) for path in ("/kafka", "/kafka/topics")))
    zk.pipeline(*(("create", f"/kafka/topics/{i}", b"z" * 100, jute.OPEN, 0) for i in range(500)))
    resp.Client(member.redis_port).pipeline(*(["XADD", f"jobs:mail:{i % 2}", "*", "f", "r" * 20] for i in range(6000)))
    for i in range(30):
        member.http.put(f"kv/vault/logical/{i}", b"c" * 500)
    member.http.put("agent/service/register", {"Name": "web"})
    return zk


def models(check, api):
    answer, rows = measure(api)
    pods = rows["etcd", "/registry/pods/"]
    check("etcd's keys have their history apart", pods["keys"] == 20 and 80 * 900 < pods["history"] < 80 * KIB, pods)
    check.equal("and their exact size", pods["uncompressed"], sum(len(f"/registry/pods/default/{i}") + 900 for i in range(20)))
    check.equal("znodes are counted one by one", rows["zookeeper", "/kafka/topics/"]["keys"], 500)
    check.equal("streams are grouped by colons", rows["redis", "jobs:mail:"]["keys"], 2)
    check.equal("Consul's keys are counted", rows["consul", "vault/logical/"]["keys"], 30)
    check.equal("what has no prefix has a label",
                [rows[name]["keys"] for name in (("etcd", "leases"), ("zookeeper", "sessions"))], [1, 1])
    check("also the catalog, which includes the members", rows["consul", "catalog services"]["keys"] >= 1)
    used, sizes = int(answer["used_bytes"]), [row["live"] + row["history"] for row in rows.values()]
    check("the rows add up to what the quota counts", abs(sum(sizes) - used) < used / 50, (sum(sizes), used))
    check("little of that is overhead", rows["", "overhead"]["live"] < used / 20, rows["", "overhead"])
    check.equal("the largest row is the first", sizes, sorted(sizes, reverse=True))
    check.equal("a prefix selects in every model",
                [sorted(measure(api, prefix=prefix, depth=1)[1]) for prefix in (b"jobs:mail:", b"/kafka/", b"vault", b"none")],
                [[("redis", "jobs:mail:0"), ("redis", "jobs:mail:1")], [("zookeeper", "/kafka/topics"), ("zookeeper", "/kafka/topics/")],
                 [("consul", "vault/logical/")], []])
    check.equal("an overlong prefix is refused", api("space/measure", prefix=b"x" * 1025), INVALID)


def limits(check, made):
    def synod(*words):
        return subprocess.run([made.run.server[0], *words, "--endpoints", first.endpoint], check=False,
                              capture_output=True, text=True, timeout=60)

    def used(member):
        limit, = Api(member).must("limits/list")["limits"]
        return None if limit.get("counting") else int(limit.get("used", 0))

    first, _, last = made.members
    api = Api(first)
    api.must("/v3/kv/put", key=b"app/old", value=b"x" * 993)
    check.equal("a space limit is set", synod("limit", "set", "--prefix", "app/", "--space", "2000").returncode, 0)
    api.must("/v3/kv/put", key=b"app/leased", value=b"x" * 990, lease=7)
    refused = synod("put", "app/new", "x")
    check("a put beyond it is refused with a remedy", refused.returncode == 1 and '"app/" has 2000 bytes' in refused.stderr
          and "synod limit set" in refused.stderr, refused)
    check("once, and it is logged", first.log_tail(1000).count("exceeds the space limit") == 1
          and b'synod_space_limit_exceeded_total{action="refused"} 1\n' in ask(first.client_port, "/metrics")[2])
    check.equal("without an alarm", api.must("/v3/maintenance/alarm").get("alarms"), None)
    last.stop()
    made.leader()
    api.must("/v3/lease/revoke", ID=7)
    check.equal("a revoked lease frees its space", synod("put", "app/new", "x").returncode, 0)
    last.start()
    made.wait_ready()
    cluster.wait_until("a restarted member has counted its keys", lambda: used(last) == 1008)


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, 3, extra=["--bcrypt-cost", "4"])
    for member in made.members:
        member.redis_port, = run.take_ports(1)
        jute.start(member, f"--listen-redis-urls=redis://127.0.0.1:{member.redis_port}")
    jute.wait_listed(made)
    member = made.members[0]
    api = Api(member)
    zk = fill(member, api)
    models(check, api)
    zk.close()
    limits(check, made)

    api.add_user("root")
    api.add_user("app", (b"a", b"z", "READWRITE"))
    api.must("/v3/auth/enable")
    root = api.log_in("root")
    check.equal("only root may measure", api.log_in("app")("space/measure"), DENIED)
    root.must("/v3/maintenance/alarm", action="ACTIVATE", alarm="NOSPACE")
    for other in made.members[1:]:
        other.kill()
    check.equal("it works under NOSPACE and without a quorum", measure(root)[1]["etcd", "/registry/pods/"]["keys"], 20)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
