#!/usr/bin/python3
"""A Redis subscriber gets every message, or its connection is closed: also at a follower whose disk is full, and at one that
catches up from a snapshot. A watch that requires a leader leaves the full member too. This needs root."""
import os
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
from disks import fill
from resp import Client


def subscribe(member):
    clients = [Client(member.client_port), Client(member.client_port)]
    clients[0]("SUBSCRIBE news")
    clients[1]("PSUBSCRIBE new*")
    return clients


def publish(member, count):
    """Each message is followed by 2 MB of log, in 10 entries."""
    client = Client(member.client_port)
    for number in range(count):
        client(f"PUBLISH news {number}")
        for _ in range(10):
            client(["XADD", "s", "MAXLEN", "1", "*", "f", os.urandom(100000).hex()])


def closed_without_gap(check, what, clients):
    for client in clients:
        heard = [int(message[-1]) for message in client.rest()]
        check.equal(what, heard, list(range(len(heard))))


def test(run):
    check, made = cluster.Checks(), consul_cluster.Synod(run, extra=["--snapshot-count=20"])
    leader, follower, _ = made.members
    os.makedirs(follower.data)
    subprocess.run(["mount", "-n", "-t", "tmpfs", "-o", "size=256m,mode=700", "none", follower.data], check=True)
    made.start().make_leader(leader)
    steady, deaf = subscribe(leader)[0], subscribe(follower)
    follower.send(signal.SIGSTOP)
    publish(leader, 40)
    follower.send(signal.SIGCONT)
    closed_without_gap(check, "a snapshot closes the connection", deaf)
    check("the log says why", cluster.wait_until("the warning", lambda: "missed-messages" in follower.log_tail(1000)))

    made.settle(120)
    deaf, redis = subscribe(follower), Client(follower.client_port)
    watch = follower.api.Watch(iter([api.WatchRequest(create_request=api.WatchCreateRequest(key=b"k"))]),
                               metadata=[("hasleader", "true")], timeout=120)
    next(watch)
    fill(os.path.join(follower.data, "filler"))
    publish(leader, 40)
    closed_without_gap(check, "a full disk closes the connection", deaf)
    check.equal("and ends the watch", (watch.code(), watch.details()), (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader"))
    check("the log gives the true reason", "this member has a leader, but its disk" in follower.log_tail(1000))
    said = subprocess.run([run.binary, "get", "app/k", "--endpoints", follower.client_url, *made.client_flags()],
                          env=run.environment(), capture_output=True, text=True, check=False)
    check("so does a command", said.returncode == 4 and "disk is full" in said.stderr, said)
    said = redis("XLEN s")
    check("and Redis", "TRYAGAIN this member's disk is full" in str(said), said)
    said = follower.http.get("kv/app/k?consistent")
    check("and Consul", said.status == 500 and said.text.startswith("No cluster leader") and "disk is full" in said.text, said)
    cluster.wait_until("?max_stale counts the time that it is behind", lambda: follower.http.get("kv/app/k?max_stale=1s").status == 500)
    page = cluster.http_get(follower.client_url + "/readyz", 60)[1]
    check("and /readyz", "linearizable_read failed: the disk is full" in page, page)
    check("also in its check of the disk", "[-]disk failed: the disk is full" in page, page)
    check.equal("the leader's subscriber has every message", [int(steady.read()[-1]) for _ in range(80)], 2 * list(range(40)))

    os.remove(os.path.join(follower.data, "filler"))
    made.settle(120)
    back = subscribe(follower)[0]
    publish(leader, 1)
    check.equal("with space, the member delivers again", back.read()[-1], "0")
    made.stop()
    subprocess.run(["umount", "-n", follower.data], check=True)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__, profile="production").parse_args()
    cluster.in_namespaces("--mount")
    cluster.main(test, arguments)
