#!/usr/bin/python3
"""Memory that a few survivors would pin is returned, for keys and for rows, by `synod defrag` and in the background.

Each round fills half of the quota with values of a new size, and deletes all but one in 25. The member must then be within the bound
of doc/operations/limits.md, and its data must be unchanged. The default quota follows memory.high only in a new cluster."""
import base64
import os
import random
import re
import subprocess

import cluster
import consul_cluster
import etcd_api as api
from backup_test import tool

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


def default_quota(run, check):
    """The member sees a made-up cgroup tree, in a mount namespace of its own."""
    tree = os.path.join(run.folder, "cgroup")
    os.mkdir(tree)
    enter = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /sys/fs/cgroup && exec "$@"', tree]
    if subprocess.run([*enter, "grep", "-q", "^0::", "/proc/self/cgroup"], capture_output=True, check=False).returncode != 0:
        cluster.skip_part("memory.high: there are no mount namespaces or no cgroups of version 2 here")
        return

    def quota_under(made, high):
        for name, limit in (("memory.max", 1024 * MIB), ("memory.high", high)):
            with open(os.path.join(tree, name), "w", encoding="ascii") as file:
                file.write(f"{limit}\n")
        made.start().stop()
        with open(made.members[0].log_path, encoding="utf-8") as file:
            return int(re.findall(r'quota-backend-bytes"?[:=] ?(\d+)', file.read())[-1]) // MIB

    run.server, before = [*enter, *run.server], run.server
    new, old = run.cluster(1, name="new"), run.cluster(1, name="old")
    check.equal("a new cluster follows memory.high, also after a restart", [quota_under(new, 256 * MIB) for _ in range(2)], [64, 64])
    check.equal("an existing cluster keeps its quota", [quota_under(old, high) for high in ("max", 256 * MIB)], [256, 256])
    run.server = before


def test(run):
    check = cluster.Checks()
    default_quota(run, check)
    with open(run.binary, "rb") as file:
        sanitized = re.search(rb"__[atm]san_init", file.read()) is not None
    if sanitized:
        cluster.skip_part("the bound on memory: a sanitizer has its own allocator")
    for model in (Keys, Rows):
        name = model.__name__.lower()
        made = consul_cluster.Synod(run, 1, extra=["--quota-backend-bytes", str(QUOTA)], name=name).start()
        member = made.members[0]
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
