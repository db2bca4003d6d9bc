#!/usr/bin/python3
"""Consul's API on three members, where it depends on the cluster or on the transport.

 - A session lives twice its TTL, also through a change of leader, and its lock-delay outlives a leader.
 - Without a quorum: status 500, truthful stale reads, and blocked linearizable queries fail.
 - Members are the service "consul", and their health follows them. A caller is the same node at every member.
 - A member that receives a snapshot wakes its blocked queries. A restored backup never repeats an index.
 - TLS, HTTP/2 and nodes that are named by certificates. Oversized bodies. The quota. What is not implemented.
"""
import concurrent.futures
import json
import os
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import production
from archives import bad_machine
from backups import restore
from tls_setup import Authority

background = concurrent.futures.ThreadPoolExecutor(4)


def retried(call):
    """Repeats a request until it succeeds. Only for requests that may take effect twice."""
    def succeeded():
        reply = call()
        return reply if reply.status in (200, 404) else None
    return cluster.wait_until("a successful response", succeeded, pause=0.05)


def session(client, **fields):
    return retried(lambda: client.put("session/create", fields)).json()["ID"]


def waiting(member):
    text = cluster.http_get(member.client_url + "/metrics")[1]
    return int(text.split("\nsynod_consul_blocking_queries ")[1].split()[0])


def block(member, path):
    """Starts a blocking query, and returns its future once it waits."""
    index = retried(lambda: member.http.get(path)).index
    future = background.submit(member.http.get, f"{path}&index={index}&wait=100s", timeout=110)
    cluster.wait_until("the query blocks", lambda: waiting(member) > 0)
    return future


def sessions(check, made):
    leader = made.leader()
    other = next(member for member in made.members if member is not leader)
    held = session(other.http, TTL="2s", LockDelay="3s")
    rival = session(other.http)
    check.equal("the lock is acquired", other.http.put(f"kv/lock?acquire={held}", "a").text, "true")
    released = block(other, "kv/lock?consistent")
    check.equal("the session is renewed", other.http.put(f"session/renew/{held}").status, 200)
    killed = time.monotonic()
    with consul_cluster.without(made, leader):
        reply = released.result()
        if reply.status != 200:  # on a slow machine, the election can outlast a blocked query
            cluster.wait_until("the session ends", lambda: other.http.get(f"session/info/{held}").text == "[]")
            reply = other.http.get("kv/lock")
        check("the session lives twice its TTL after the leader fails", time.monotonic() - killed >= 4)
        check("the lock is released", "Session" not in reply.json()[0], reply.text)
    check.equal("an ended session cannot be renewed", other.http.put(f"session/renew/{held}").status, 404)

    held = session(other.http, LockDelay="3s")
    other.http.put(f"kv/delayed?acquire={held}")
    destroyed = time.monotonic()
    other.http.put(f"session/destroy/{held}")
    with consul_cluster.without(made, made.leader()):
        client = made.living()[0].http
        cluster.wait_until("the lock-delay ends", lambda: client.put(f"kv/delayed?acquire={rival}").text == "true", pause=0.05)
        check("the lock-delay outlives the leader", time.monotonic() - destroyed >= 3)
    other.http.put(f"session/destroy/{rival}")


def no_quorum(check, made):
    alone, *others = made.members
    alone.http.put("kv/k", "v")
    blocked = block(alone, "kv/k?consistent")
    for member in others:
        member.kill()
    write = background.submit(alone.http.put, "kv/k", "w")
    reply = blocked.result()
    check.equal("a blocked query fails without a quorum", (reply.status, reply.text), (500, "No cluster leader"))
    check.equal("there is no leader", alone.http.get("status/leader").json(), "")
    reply = alone.http.get("kv/k?stale&raw")
    check.equal("a stale read works", (reply.text, reply.headers["X-Consul-KnownLeader"]), ("v", "false"))
    check("it reports its age", int(reply.headers["X-Consul-LastContact"]) > 2000, reply.headers)
    reply = write.result()
    check("a write fails with 500", reply.status == 500 and reply.text.startswith("No cluster leader"), reply)
    for member in others:
        member.start()
    made.wait_ready()


def nodes(check, made):
    def alive():
        return [entry["Node"]["Node"] for entry in retried(lambda: first.http.get("health/service/consul?passing")).json()]
    first, second, third = made.members
    cluster.wait_until("all members pass", lambda: alive() == ["m1", "m2", "m3"])
    one, same, other = (consul_cluster.app_client(made, member.consul_port, source) for member, source in
                        ((first, "127.0.0.2"), (second, "127.0.0.2"), (second, "127.0.0.3")))
    for client in (one, other):
        client.put("agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
    check.equal("another member takes the caller's report", same.put("agent/check/pass/service:web").status, 200)
    check.equal("callers are separate nodes", [(entry["Node"]["Address"], entry["Checks"][1]["Status"])
                                               for entry in third.http.get("health/service/web").json()],
                [("127.0.0.2", "passing"), ("127.0.0.3", "critical")])
    check.equal("unrelated parameters select nothing", len(third.http.get("health/service/web?wait=1s&index=1").json()), 2)
    content = one.get("agent/service/web").headers["X-Consul-ContentHash"]
    changed = background.submit(one.get, f"agent/service/web?hash={content}&wait=20s")
    cluster.wait_until("the query blocks on the hash", lambda: waiting(first) > 0)
    same.put("agent/service/register", {"Name": "web", "Port": 81})
    check.equal("a query that blocks on a content hash sees the change", changed.result().json()["Port"], 81)
    same.put("agent/service/deregister/web")
    check.equal("a node that owns nothing is removed", third.http.get("catalog/node/127.0.0.2").json(), None)

    third.kill()
    cluster.wait_until("a stopped member turns critical", lambda: alive() == ["m1", "m2"])
    shutil.rmtree(third.data)
    third.start()
    cluster.wait_until("it passes again, from an empty disk", lambda: alive() == ["m1", "m2", "m3"])
    made.wait_ready()
    check.equal("it has the catalog", len(third.http.get("catalog/service/web?stale").json()), 1)


def paused_member(check, made):
    leader = made.leader()
    behind = next(member for member in made.members if member is not leader)
    leader.http.put("kv/tree/gone", "x")
    made.settle()
    blocked = block(behind, "kv/tree/?recurse&stale")
    behind.send(signal.SIGSTOP)
    retried(lambda: leader.http.delete("kv/tree/gone"))
    for i in range(300):
        retried(lambda i=i: leader.http.put("kv/filler", str(i) * 50000))
    behind.send(signal.SIGCONT)
    check.equal("a member that fell behind reports a deletion", blocked.result().status, 404)
    made.wait_ready()


def restored(run, check, made):
    first = made.members[0]
    held = session(first.http, TTL="1h")
    first.http.put(f"kv/kept?flags=18446744073709551615&acquire={held}", "old")
    before = first.http.get("kv/kept").json()
    backup = os.path.join(run.folder, "backup.db")
    subprocess.run([run.binary, "snapshot", "save", backup, "--endpoints", first.endpoint, *made.client_flags(production.ROOT)],
                   check=True, capture_output=True)
    first.http.put("kv/kept", "lost")
    lost = first.http.get("kv/kept").index
    made.stop()

    again = consul_cluster.Synod(run, 1, name="restored")
    member = again.members[0]
    restore(run, again, backup)
    # On a slow disk, the member serves the backup's catalog before it has registered itself.
    again.server = ["env", *(f"{name}={value}" for name, value in bad_machine(run, BAD_DISK=run.folder).items()), *run.server]
    again.extra += [f"--{setting}" for setting in run.settings]
    again.start()
    check.equal("a backup has keys, flags and locks, and a client with a lost index hears of it",
                member.http.get(f"kv/kept?index={lost}&wait=60s", timeout=20).json(), before)
    check.equal("it has sessions", member.http.put(f"session/renew/{held}").status, 200)
    check("no index is used twice", member.http.get("kv/?keys").index > lost)
    check.equal("the old members have left the catalog",
                [entry["Node"] for entry in member.http.get("catalog/service/consul").json()], ["m1"])
    again.stop()


def transports(run, check):
    authority = Authority(run.folder, "ca")
    authority.issue("server")
    identity = authority.issue("m1")
    made = consul_cluster.Synod(run, 1, name="tls", plain=True, extra=[
        "--cert-file", authority.file("server"), "--key-file", authority.file("server", "key"), "--trusted-ca-file", authority.path,
        "--quota-backend-bytes", "4000000"])
    member = made.members[0]
    port, = run.take_ports(1)
    member.start("--listen-consul-urls", f"http://{member.consul_address},https://127.0.0.1:{port}")
    made.wait_ready()

    def curl(version, path, *arguments):
        done = subprocess.run(["curl", "-sS", version, "--cacert", authority.path, *identity, "-w", "\n%{http_version} %{http_code}",
                               f"https://127.0.0.1:{port}/v1/{path}", *arguments],
                              capture_output=True, text=True, check=False, env=run.environment())
        body, _, status = done.stdout.rpartition("\n")
        return status, body + done.stderr
    large = os.path.join(run.folder, "large")
    with open(large, "wb") as file:
        file.write(bytes(8 << 20))
    check.equal("a snapshot does not bypass TLS", member.http.get("snapshot").status, 403)
    for option, version in (("--http1.1", "1.1"), ("--http2", "2")):
        check.equal(f"HTTP/{version}: a snapshot", curl(option, "snapshot", "-o", f"{large}.snap"), (f"{version} 200", ""))
        check.equal(f"HTTP/{version}: a restore", curl(option, "snapshot", "-T", large)[0], f"{version} 501")
        check.equal(f"HTTP/{version}: a write", curl(option, "kv/a", "-XPUT", "-d", version), (f"{version} 200", "true"))
        check.equal(f"HTTP/{version}: a read that waits", curl(option, "kv/a?raw&index=999&wait=50ms"), (f"{version} 200", version))
        check.equal(f"HTTP/{version}: an error", curl(option, "kv/a?dc=x"), (f"{version} 500", "No path to datacenter"))
        check.equal(f"HTTP/{version}: the certificate names the node, which is never that of a member",
                    json.loads(curl(option, "agent/self")[1])["Config"]["NodeName"], "m1-client")
        status, body = curl(option, "txn", "-XPUT", "--data-binary", f"@{large}")
        check(f"HTTP/{version}: an oversized body", status == f"{version} 413" and "is too large" in body, (status, body))
    reply = member.http.put("kv/large", bytes(30 << 20))
    check("a client that sends everything before it reads gets the error too", reply.status == 413, reply)
    check.equal("the largest value fits", [member.http.put("kv/large", bytes(size)).status for size in (524288, 524289)], [200, 413])
    return member


def quota(check, member):
    held = session(member.http, TTL="1h")
    member.http.put(f"kv/lock?acquire={held}")
    replies = [member.http.put(f"kv/fill/{i}", bytes(500000)) for i in range(10)]
    check("the quota is enforced", replies[-1].status == 500 and "--quota-backend-bytes" in replies[-1].text, replies[-1])
    check.equal("renewing, releasing and deleting go on", [
        member.http.put(f"session/renew/{held}").status, member.http.put(f"kv/lock?release={held}").text,
        member.http.delete("kv/fill?recurse").text], [200, "true", "true"])


def large_prefix(run, check):
    member, = consul_cluster.Synod(run, 1, name="prefix", extra=["--quota-backend-bytes", str(256 << 20)]).start().members
    for i in range(30):
        retried(lambda i=i: member.http.put(f"kv/big/{i}", bytes(500000)))
    reply = member.http.get("kv/big/?recurse")
    check("a response over the limit names the remedy", reply.status == 413 and "--quota-backend-bytes" in reply.text, reply.status)
    cluster.wait_until("the same advice in the log", lambda: "response-size" in member.log_tail(100))
    member.stop()
    member.start("--quota-backend-bytes", str(512 << 20))
    member.cluster.wait_ready()
    check.equal("which works", len(member.http.get("kv/big/?recurse").json()), 30)


def unsupported(check, client):
    for method, path, body, word in (
            ("GET", "connect/ca/roots", None, "service mesh"), ("PUT", "config", {}, "service mesh"),
            ("PUT", "agent/service/register", {"Name": "a", "Connect": {"SidecarService": {}}}, "service mesh"),
            ("PUT", "agent/join/127.0.0.1", None, "gossip"), ("GET", "peerings", None, "federation"),
            ("GET", "kv/a?ns=team", None, "namespaces"), ("GET", "query", None, "prepared queries"),
            ("PUT", "snapshot", None, "synod snapshot restore"),
            ("PUT", "agent/check/register", {"Name": "a", "Args": ["true"], "Interval": "1s"}, "Args"),
            ("PUT", "agent/service/register", {"Name": "a", "Namespace": "team"}, "Namespace"),
            ("PUT", "agent/check/register", {"Name": "a", "TTL": "1s", "Partition": "team"}, "Partition"),
            ("PUT", "catalog/register", {"Node": "a", "Address": "a", "Partition": "team"}, "Partition"),
            ("PUT", "catalog/register", {"Node": "a", "Address": "a", "Service": {"Service": "a", "PeerName": "b"}}, "PeerName"),
            ("PUT", "catalog/register", {"Node": "a", "Address": "a", "Check": {"Name": "a", "Definition": {"SessionName": "b"}}},
             "SessionName"),
            ("PUT", "catalog/deregister", {"Node": "a", "ServiceID": "a", "Namespace": "team"}, "Namespace"),
            ("PUT", "txn", [{"Node": {"Verb": "get"}}], "only KV")):
        reply = client.request(method, path, body)
        check(f"{method} {path} gets 501", reply.status == 501 and word in reply.text, reply)


def listeners(check, client):
    """Named ports and socket paths come back from discovery."""
    ports = [{"Name": "metrics", "Port": 9090, "Default": False}, {"Name": "http", "Port": 8080, "Default": True}]
    wanted = {"Port": 8080, "Ports": ports, "SocketPath": "/run/a.sock", "TaggedAddresses": {"wan": {"Address": "a", "Port": 1}}}
    body = {**wanted, "Name": "multi", "Port": 0, "Namespace": "default"}
    check.equal("a service may have named ports", client.put("agent/service/register", body).status, 200)
    for prefix, service in (("", client.get("agent/service/multi").json()), ("Service", client.get("catalog/service/multi").json()[0]),
                            ("", client.get("health/service/multi?filter=Service.SocketPath+matches+sock").json()[0]["Service"])):
        check.equal("discovery returns them", {name: service.get(prefix + name) for name in wanted}, wanted)
    for fields, word in (({"Port": 1}, "differs"), ({"Ports": ports[:1]}, "Default"), ({"Ports": [8080]}, "object"),
                         ({"Ports": [ports[1], {**ports[1], "Name": "b"}]}, "Default"), ({"Ports": ports * 2}, "different Name"),
                         ({"Ports": [{"Name": "a", "Default": True}]}, "above 0"), ({"Ports": ports * 33}, "64")):
        reply = client.put("agent/service/register", {**body, **fields})
        check(f"invalid ports get 400 with {word}", reply.status == 400 and word in reply.text, reply)
    client.put("agent/service/deregister/multi")
    reply = client.put("catalog/register", {"Node": "a", "Address": "a", "Check": {"Name": "c", "Node": "b"}})
    check("the check of another node is refused", reply.status == 500 and "does not match" in reply.text, reply)


def bounds(check, member):
    client = member.http
    check.equal("a member's node cannot be overwritten", client.put("catalog/register", {"Node": "m1", "Address": "a"}).status, 500)
    check.equal("filters are bounded", client.get("health/service/a?" + "tag=a&" * 33).status, 400)
    check.equal("tags are bounded", client.put("agent/service/register", {"Name": "a", "Tags": [""] * 1025}).status, 400)
    huge = {"Name": "x" * 500000, "Checks": [{"TTL": "9s"}] * 255}
    check.equal("names are bounded", client.put("agent/service/register", huge).status, 400)
    checks = [{"Name": f"c{i}"} for i in range(65)]
    check.equal("the checks of a node are bounded", [client.put("catalog/register", {"Node": "n", "Address": "a", "Checks": some}).status
                                                     for some in (checks[:64], checks[:64], checks[64:])], [200, 200, 400])
    check.equal("a probe cannot write", client.put("kv/a", "x", headers={"X-Synod-Health-Check": "1"}).status, 403)
    client.put("catalog/register", {"Node": "127.0.0.7-client", "Address": "a"})
    caller = consul_cluster.app_client(member.cluster, member.consul_port, "127.0.0.7")
    check.equal("a similar node does not capture a caller", caller.get("agent/self").json()["Config"]["NodeName"], "127.0.0.7")
    for i in range(70):
        retried(lambda i=i: client.put(f"kv/big/{i}", bytes(500000)))
    guard, delete, write = ({"KV": {"Verb": verb, "Key": key}}
                            for verb, key in (("get", "absent"), ("delete-tree", "big/"), ("set", "big/x")))
    check.equal("a failed transaction keeps a large tree", client.put("txn", [guard, delete]).status, 409)
    check.equal("replacing it would need too much memory", client.put("txn", [delete, write]).status, 413)
    check.equal("it is still whole", len(client.get("kv/big/?keys").json()), 70)
    check.equal("a transaction can delete it", (client.put("txn", [write, delete]).status, client.get("kv/big/?keys").status), (200, 404))


def bad_flags(run, check):
    for flag, value in (("--consul-check-networks", "10.0.0.0/33"), ("--consul-datacenter", "a b"), ("--consul-domain", ".."),
                        ("--advertise-consul-address", "a:8500"), ("--listen-consul-urls", "127.0.0.1:8500")):
        member = consul_cluster.Synod(run, 1, name="flags").members[0]
        member.start(flag, value)
        cluster.wait_until(f"{flag} {value} is rejected", lambda m=member: not m.alive())
        check(f"the error names {flag}", flag in member.log_tail(1), member.log_tail())


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, ttl_min="1s", extra=["--snapshot-count", "50"]).start()
    unsupported(check, made.members[0].http)
    check.equal("the etcd port does not look like an empty Consul", cluster.http_get(made.members[0].client_url + "/v1/kv/a")[0], 501)
    sessions(check, made)
    no_quorum(check, made)
    paused_member(check, made)
    nodes(check, made)
    listeners(check, made.members[0].http)
    bounds(check, made.members[0])
    restored(run, check, made)
    quota(check, transports(run, check))
    large_prefix(run, check)
    bad_flags(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
