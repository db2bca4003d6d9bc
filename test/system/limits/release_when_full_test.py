#!/usr/bin/python3
"""Every protocol's locks can be released while the quota is full, and all other writes stay refused."""
import base64
import contextlib
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
import jute

SEMAPHORE = f"flags={0xe0f69a2baa414de0}"
EPHEMERAL = 1
MANY = 40
api.METHODS |= {method: (f"{service}/{method}", f"{method}Request", f"{method}Response", "unary_unary") for service, method in (
    ("v3lockpb.Lock", "Unlock"), ("v3electionpb.Election", "Campaign"), ("v3electionpb.Election", "Resign"))}


def b64(text):
    return base64.b64encode(text.encode()).decode()


def fill(made):
    def alarmed():
        with contextlib.suppress(grpc.RpcError):
            made.members[0].api.Put(api.PutRequest(key=b"app/fill", value=os.urandom(400000)), timeout=60)
        return "NOSPACE" in made.as_root("alarm", "list", "--json")
    cluster.wait_until("the quota is full", alarmed, 120)
    made.settle()


def consul(check, made):
    http = made.members[-1].http
    own, other = (http.put("session/create", "{}").json()["ID"] for _ in range(2))
    for key in ("same", "shorter", "longer", "empty", "txn1", "txn2", "kept", *(f"many/{i}" for i in range(MANY))):
        http.put(f"kv/app/{key}?acquire={own}", "node-1")
    http.put(f"kv/app/destroyed?acquire={other}", "node-2")
    http.put(f"kv/app/semaphore?{SEMAPHORE}", "ann,bob")
    yield

    def state(key, member=made.members[0]):
        entry, = member.http.get(f"kv/app/{key}").json()
        return base64.b64decode(entry["Value"] or "").decode(), entry.get("Session")

    def unlock(key):
        return {"KV": {"Verb": "unlock", "Key": f"app/{key}", "Session": own, "Value": b64("done")}}
    for key, value in (("same", "node-1"), ("shorter", "-"), ("longer", "x" * (6 + 1024)), ("empty", "")):
        answer = http.put(f"kv/app/{key}?release={own}", value).text
        check.equal(f"Consul: a release writes its value: {key}", [answer, *(state(key, member) for member in made.members)],
                    ["true", *[(value, None)] * len(made.members)])
    check.equal("Consul: in a transaction", (http.put("txn", json.dumps([unlock("txn1"), unlock("txn2")])).status, state("txn2")),
                (200, ("done", None)))
    cas = f"kv/app/semaphore?{SEMAPHORE}&cas={http.get('kv/app/semaphore').index}"
    check.equal("Consul: a semaphore can be left, but not joined",
                (http.put(cas, "ann,bob,cy").status, http.put(cas, "bob").text, state("semaphore")), (500, "true", ("bob", None)))
    write = {"KV": {"Verb": "set", "Key": "app/new", "Value": b64("x")}}
    refused = [http.put(f"kv/app/kept?release={own}", bytes(6 + 1025)), http.put(f"kv/app/kept?release={other}", "x"),
               http.put("txn", json.dumps([unlock("kept"), write])), http.put("kv/app/kept", "x")]
    check.equal("Consul: nothing else passes as a release", ([reply.status for reply in refused], state("kept")),
                ([500] * 4, ("node-1", own)))
    check("Consul: the error says how to release", "at most 1 KiB longer" in refused[0].text, refused[0].text)
    check.equal("Consul: destroying a session", (http.put(f"session/destroy/{other}").text, state("destroyed")), ("true", ("node-2", None)))
    cluster.side_by_side([lambda i=i: http.put(f"kv/app/many/{i}?release={own}", "node-1") for i in range(MANY)])
    check.equal("Consul: many releases at once", {state(f"many/{i}") for i in range(MANY)}, {("node-1", None)})


def etcd(check, made):
    member = made.members[-1]
    lease, revoked = (member.api.LeaseGrant(api.LeaseGrantRequest(TTL=3600), timeout=60).ID for _ in range(2))
    unlocked, deleted = (member.api.Lock(api.LockRequest(name=name, lease=lease), timeout=60).key for name in (b"app/l/1", b"app/l/2"))
    member.api.Lock(api.LockRequest(name=b"app/l/3", lease=revoked), timeout=60)
    leader = member.api.Campaign(api.CampaignRequest(name=b"app/l/4", lease=lease, value=b"me"), timeout=60).leader
    commands = [made.run.spawn([made.run.binary, *words.split(), "--ttl=1h", "--timeout=60s", "--endpoints", member.client_url,
                                *made.client_flags(), "--", "sh", "-c", "echo; read -r _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                for words in ("lock app/l/5", "lock app/l/6 --permits=2", "elect app/l/7 me", "barrier close app/l/8")]
    for command in commands:
        command.stdout.readline()
    yield
    member.api.Unlock(api.UnlockRequest(key=unlocked), timeout=60)
    member.api.Txn(api.TxnRequest(compare=[{"key": deleted, "result": 1, "version": 0}],
                                  success=[{"request_delete_range": {"key": deleted}}]), timeout=60)
    member.api.LeaseRevoke(api.LeaseRevokeRequest(ID=revoked), timeout=60)
    member.api.Resign(api.ResignRequest(leader=leader), timeout=60)
    for command in commands:
        command.communicate(b"\n", timeout=60)
    left = member.api.Range(api.RangeRequest(key=b"app/l/", range_end=b"app/l0"), timeout=60).kvs
    check.equal("etcd and the commands: no lock is left", [kv.key for kv in left], [])


def zookeeper(check, made):
    holder, closing = (jute.Connection(made.members[-1].zk_port) for _ in range(2))
    created = [client("create", path, "me", jute.OPEN, EPHEMERAL).error for client, path in ((holder, "/deleted"), (closing, "/closed"))]
    yield
    released = [holder("delete", "/deleted", -1).error, closing("close").error]
    check.equal("ZooKeeper: a delete, and the end of a session",
                (created, released, {"deleted", "closed"} & set(map(bytes.decode, holder("getChildren", "/", False).fields[0]))),
                ([0, 0], [0, 0], set()))


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, 3, ["--quota-backend-bytes", str(8 << 20)])
    for member in made.members:
        old = run.arguments.old and member is not made.members[-1]
        made.server = [run.arguments.old, "serve"] if old else None
        jute.start(member)
    made.wait_ready()
    stories = [story(check, made) for story in (consul, etcd, zookeeper)]
    for story in stories:  # until they hold their locks
        next(story)
    fill(made)
    for story in stories:
        next(story, None)
    check("the alarm is still raised", "NOSPACE" in made.as_root("alarm", "list", "--json"))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--old", metavar="BINARY", help="another release, for the members that the clients do not use")
    cluster.main(test, parser.parse_args())
