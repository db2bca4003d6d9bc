#!/usr/bin/python3
"""A backup keeps its Consul tokens on the way through etcd, unless the users change there.

etcd preserves Synod's own data without knowing it, so it does not delete the tokens of a user that it deletes.
"""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from backups import etcdctl, restore, to_etcd, tool
from member_process import logged


def synod(member, *words):
    run = member.cluster.run
    return tool(run, run.binary, *words, "--endpoints", member.endpoint)


def restored(run, etcd, name):
    """Returns the token list and the value of the key `k` in a cluster from etcd's backup."""
    etcdctl(etcd, "snapshot", "save", f"{name}.db")
    made = run.cluster(1, name=name)
    restore(run, made, f"{name}.db")
    member = made.start().members[0]
    return synod(member, "user", "token", "list"), synod(member, "get", "k")


def test(run):
    check = cluster.Checks()
    source = run.cluster(1, name="source").start().members[0]
    synod(source, "put", "k", "written in Synod")
    synod(source, "user", "add", "app:old")
    synod(source, "user", "token", "add", "app", "--description", "of the first app")
    synod(source, "snapshot", "save", "ours.db")
    etcd = to_etcd(run, check, "ours.db", [cluster.DEBIAN_ETCD], [cluster.DEBIAN_ETCDCTL])
    etcdctl(etcd, "put", "k", "written in etcd")

    tokens, _ = restored(run, etcd, "same-users")
    check("the same users keep their tokens", "of the first app" in tokens, tokens)

    etcdctl(etcd, "user", "delete", "app")
    etcdctl(etcd, "user", "add", "app:new")
    tokens, value = restored(run, etcd, "other-users")
    check("a new user does not inherit the tokens of a deleted one", "of the first app" not in tokens, tokens)
    check("the keys are restored", "written in etcd" in value, value)
    said = tool(run, run.binary, "snapshot", "restore", "other-users.db", "--data-dir", "again")
    check("the restore says so", "Consul tokens are dropped" in said, said)

    made = run.cluster(1, name="in-place")
    member = made.members[0]
    tool(run, cluster.DEBIAN_ETCDCTL, "snapshot", "restore", "other-users.db", "--name", member.name, "--data-dir", member.data,
         "--initial-cluster", f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url)
    made.start()
    check.equal("so does a member that starts on etcd's restore", logged(member, "dropped all Consul tokens"), 1)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
