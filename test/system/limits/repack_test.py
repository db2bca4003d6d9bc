#!/usr/bin/python3
"""Memory that a few survivors would pin is returned, for each protocol's data, by `synod defrag` and in the background.

Each round fills half of the quota with values of a new size, and deletes all but one in 25. The member must then be within the bound
of doc/operations/limits.md, and its data must be unchanged. The default quota follows memory.high only in a new cluster."""
import base64
import os
import random
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import jute
import resp
from backups import tool

MIB = 1 << 20
QUOTA = 32 * MIB
GROUP = 25
SIZES = range(2000, 6000, 500)


def key_of(size, group, n):
    return f"{'spent' if n else 'filed'}/{size}/{group}/{n}"


class Keys:
    @staticmethod
    def put(member, pairs):
        member.api.Txn(api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(key=key.encode(), value=value))
                                               for key, value in pairs]), timeout=30)

    @staticmethod
    def delete_spent(member):
        member.api.DeleteRange(api.DeleteRangeRequest(key=b"spent/", range_end=b"spent0"), timeout=30)
        revision = member.api.Put(api.PutRequest(key=b"mark"), timeout=30).header.revision
        member.api.Compact(api.CompactionRequest(revision=revision), timeout=30)

    @staticmethod
    def read(member, size):
        request = api.RangeRequest(key=f"filed/{size}/".encode(), range_end=f"filed/{size}0".encode())
        return {pair.key.decode(): pair.value for pair in member.api.Range(request, timeout=30).kvs}


class Rows:
    @staticmethod
    def put(member, pairs):
        member.http.put("txn", [{"KV": {"Verb": "set", "Key": key, "Value": base64.b64encode(value).decode()}}
                                for key, value in pairs]).json()

    @staticmethod
    def delete_spent(member):
        member.http.delete("kv/spent/?recurse").json()

    @staticmethod
    def read(member, size):
        return {entry["Key"]: base64.b64decode(entry["Value"]) for entry in member.http.get(f"kv/filed/{size}/?recurse").json()}


class Znodes:
    def __init__(self, member):
        self.client, self.spent = jute.Connection(member.zk_port), []

    def put(self, _, pairs):
        paths = {"/" + key.replace("/", "-"): value for key, value in pairs}
        assert not any(answer.error for answer in self.client.pipeline(*(("create", *pair, jute.OPEN, 0) for pair in paths.items())))
        self.spent.append([path for path in paths if path.startswith("/spent")])

    def delete_spent(self, _):
        while self.spent:
            assert not any(answer.error for answer in self.client.pipeline(*(("delete", path, -1) for path in self.spent.pop())))

    def read(self, _, size):
        names = [name.decode() for name in self.client("getChildren", "/", False).fields[0]]
        return {name.replace("-", "/"): self.client("getData", f"/{name}", False).fields[0]
                for name in names if name.startswith(f"filed-{size}-")}


class Entries:
    """One stream for each size, from whose middle entries are deleted."""

    def __init__(self, member):
        self.client, self.spent = resp.Client(member.client_port), []

    def put(self, _, pairs):
        stream = pairs[0][0].split("/")[1]
        ids = self.client.pipeline(*(["XADD", stream, "*", key, value] for key, value in pairs))
        self.spent.append(["XDEL", stream, *ids[1:]])

    def delete_spent(self, _):
        assert set(self.client.pipeline(*self.spent)) == {GROUP - 1}
        self.spent = []

    def read(self, _, size):
        return {key: value.encode("latin-1") for _, (key, value) in self.client(f"XRANGE {size} - +")}


def churn(member, model):
    """Returns the survivors."""
    kept, source = {}, random.Random(0)
    for size in SIZES:
        for group in range(QUOTA // 2 // size // GROUP):
            pairs = [(key_of(size, group, n), source.randbytes(size)) for n in range(GROUP)]
            model.put(member, pairs)
            kept.update(pairs[:1])
        model.delete_spent(member)
        cluster.wait_until("the deleted values are freed", lambda: member.status(30).dbSize < QUOTA // 3)
    return kept


def last_run(member):
    """Its log since the line with its resource limits."""
    return member.log_tail(1000).rsplit("descriptors", 1)[-1]


def default_quota(run, check):
    """The member sees a made-up cgroup tree, in a mount namespace of its own."""
    tree = os.path.join(run.folder, "cgroup")
    os.mkdir(tree)
    enter = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /sys/fs/cgroup && exec "$@"', tree]
    if subprocess.run([*enter, "grep", "-q", "^0::", "/proc/self/cgroup"], capture_output=True, check=False).returncode != 0:
        cluster.skip_part("memory.high: there are no mount namespaces or no cgroups of version 2 here")
        return

    def set_high(high):
        for name, limit in (("memory.max", 1024 * MIB), ("memory.high", high)):
            with open(os.path.join(tree, name), "w", encoding="ascii") as file:
                file.write(f"{limit}\n")

    def quotas(made):
        for member in made.members:
            cluster.wait_until("the member is ready", lambda one=member: "ready to serve" in last_run(one))
        return [int(float(re.search(r"(?m)^etcd_server_quota_backend_bytes (\S+)", page)[1])) // MIB
                for page in (cluster.http_get(member.client_url + "/metrics", 30)[1] for member in made.members)]

    def quotas_under(made, high):
        set_high(high)
        found = quotas(made.start())
        made.stop()
        return found

    run.server, before = [*enter, *run.server], run.server
    for size in 1, 3:
        new = run.cluster(size, name=f"new{size}")
        check.equal(f"a new cluster of {size} follows memory.high, also after a restart",
                    [quotas_under(new, 256 * MIB) for _ in range(2)], [[64] * size] * 2)
    old = run.cluster(3, name="old")
    check.equal("an existing cluster keeps its quota", [quotas_under(old, high) for high in ("max", 256 * MIB)], [[256] * 3] * 2)
    erased, *others = old.members
    shutil.rmtree(erased.data)
    erased.start()
    cluster.wait_until("the erased member has reached no peer", lambda: cluster.http_get(erased.client_url + "/livez")[0] == 200)
    for member in others:
        member.start()
    check.equal("so does its erased member that starts first", quotas(old.wait_ready()), [256] * 3)
    check("which warns of memory.high", "ignores the cgroup's memory.high" in last_run(erased))
    old.stop()
    check.equal("also after a restart", quotas_under(old, 256 * MIB), [256] * 3)
    run.server = before


def test(run):
    check = cluster.Checks()
    default_quota(run, check)
    with open(run.binary, "rb") as file:
        sanitized = re.search(rb"__[atm]san_init", file.read()) is not None
    if sanitized:
        cluster.skip_part("the bound on memory: a sanitizer has its own allocator")
    for kind in (Keys, Rows, Znodes, Entries):
        name = kind.__name__.lower()
        made = consul_cluster.Synod(run, 1, extra=["--quota-backend-bytes", str(QUOTA)], name=name)
        member = made.members[0]
        jute.start(member)
        made.wait_ready()
        with open(f"/proc/{member.process.pid}/status", encoding="ascii") as status:
            check("the kernel does not refill released memory with huge pages", "THP_enabled:\t1" not in status.read())
        model = kind(member) if kind in (Znodes, Entries) else kind
        kept = churn(member, model)
        bound = member.status(30).dbSize * 3 // 2 + 96 * MIB
        if not sanitized:
            cluster.wait_until(f"{name}: the member is within its bound without being asked",
                               lambda pid=member.process.pid, most=bound: cluster.resident_bytes(pid) <= most, 20)
        before, digest = cluster.resident_bytes(member.process.pid), member.api.HashKV(api.HashKVRequest(), timeout=30).hash
        tool(run, run.binary, "defrag", "--endpoints", member.endpoint, "--timeout", "60s")
        cluster.say(f"  {name}: {before // MIB} MiB resident, {cluster.resident_bytes(member.process.pid) // MIB} MiB after defrag, "
                    f"for {member.status(30).dbSize // MIB} MiB of data")
        check.equal(f"{name}: the hash is the same", member.api.HashKV(api.HashKVRequest(), timeout=30).hash, digest)
        found = {key: value for size in SIZES for key, value in model.read(member, size).items()}
        check(f"{name}: the survivors are intact", found == kept)
        made.stop()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
