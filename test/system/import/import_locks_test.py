#!/usr/bin/python3
"""No import finishes while a lock is held at its source, and none is blocked once the holder has stopped.

The sources are Debian's etcd, and Synod's ZooKeeper and Consul ports."""
import itertools
import os
import signal
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from background_command import Command
from copy_sources import Target
from jute import OPEN, Connection

ACCEPT = "--accept=held_locks"
EPHEMERAL = 1
numbers = itertools.count()


def importing(run, target, *words):
    return Command(run, f"import-{next(numbers)}", "import", *words, "--endpoints", target.member.endpoint, "--timeout=60s")


def is_unfinished(target):
    return "import unfinished" in cluster.http_get(f"{target.member.client_url}/status.json", 60)[1]


def etcd(run, check):
    source, target = run.cluster(1, name="etcd", server=[cluster.DEBIAN_ETCD]).start().members[0], Target(run)

    def hold(key, lease, ttl):
        source.api.LeaseGrant(api.LeaseGrantRequest(ID=lease, TTL=ttl), timeout=60)
        source.api.Put(api.PutRequest(key=key, lease=lease), timeout=60)

    def renew(lease, stop):
        while not stop.wait(0.3):
            list(source.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=lease)]), timeout=60))

    hold(b"event", 1, 3600)
    for lease, ttl in (2, 3600), (3, 20):
        stop = threading.Event()
        hold(b"leader/%d-s" % ttl, lease, ttl)
        holder = threading.Thread(target=renew, args=(lease, stop))
        holder.start()
        running = importing(run, target, source.endpoint)
        running.says("following")
        running.process.send_signal(signal.SIGINT)
        running.ends(check, f"a renewed lease of {ttl} s stops the switch", 1, f'"leader/{ttl}-s", is still being renewed')
        check("and leaves the import unfinished", is_unfinished(target))
        stop.set()
        holder.join()
    importing(run, target, source.endpoint, "--once").ends(check, "it finishes once the holders have stopped", 0, "done")
    copied = target.member.api.Range(api.RangeRequest(key=b"leader/3600-s"), timeout=60).kvs
    check.equal("and a lock comes along", [kv.lease for kv in copied], [2])

    target = Target(run)
    hold(b"lock/1f", 0x1f, 3600)
    importing(run, target, source.endpoint, "--check").ends(check, "--check warns of a lock", 0, "may be locks")
    importing(run, target, source.endpoint, "--once", "--lock-timeout=1s").ends(
        check, "a lock whose next renewal may not be due yet stops it too", 1, ACCEPT)
    importing(run, target, source.endpoint, "--once", ACCEPT).ends(check, "unless that is accepted", 0, "done")


def zookeeper(run, check):
    source, target = Target(run), Target(run)
    words = "zookeeper", f"127.0.0.1:{source.zookeeper_port}", "/app"
    holder = Connection(source.zookeeper_port)
    holder.pipeline(*(("create", path, b"", OPEN, 0) for path in ("/app", "/app/locks")), ("create", "/app/locks/a", b"", OPEN, EPHEMERAL))
    importing(run, target, *words, "--check").ends(check, "running clients do not fail the check", 0, "finishes only after")
    importing(run, target, *words, "--once", "--lock-timeout=0s").ends(check, "an ephemeral node stops the switch", 1, '"/app/locks/a"')
    check("and leaves the import unfinished", is_unfinished(target))
    holder("delete", "/app/locks/a", -1)

    running = importing(run, target, *words)
    running.says("following")
    holder("create", "/app/locks/b", b"", OPEN, EPHEMERAL)
    running.process.send_signal(signal.SIGINT)
    running.says("Waiting up to")
    check("it waits for a node that was created while it followed", "/app/locks/b" in running.output(), running.output())
    holder("close")
    running.ends(check, "and finishes when the session ends", 0, "done")

    holder = Connection(source.zookeeper_port)
    holder("create", "/elsewhere", b"", OPEN, EPHEMERAL)
    importing(run, target, *words, "--once", "--replace", "--lock-timeout=0s").ends(check, "other paths do not count", 0, "done")
    holder("create", "/app/locks/c", b"", OPEN, EPHEMERAL)
    importing(run, target, *words, "--check").ends(check, "the comparison reports a new holder", 1, ACCEPT)
    importing(run, target, *words, "--once", "--replace", ACCEPT).ends(check, "a rehearsal can accept it", 0, "warning: the source has 1")


def consul(run, check):
    source, target = Target(run), Target(run)
    words, theirs = ("consul", source.member.consul_address), source.member.http
    theirs.put("kv/app/setting", "v").json()
    session = theirs.put("session/create", {"Checks": []}).json()["ID"]
    theirs.put(f"kv/db/leader?acquire={session}", "me").json()
    remedy = f"session/destroy/{session}"
    for flags in ["--check"], []:
        importing(run, target, *words, *flags).ends(check, f"a locked key stops {flags}", 1, remedy)
    check.equal("before the first write", target.member.http.get("kv/app/setting").status, 404)
    importing(run, target, *words, "--prefix=app/").ends(check, "other prefixes do not count", 0, "done")
    importing(run, target, *words, "--prefix=db/", ACCEPT).ends(check, "a rehearsal can accept it", 0, "warning: 1 key is locked")
    theirs.put(remedy).json()
    importing(run, target, *words, "--replace").ends(check, "the remedy works", 0, "done")


def test(run):
    check = cluster.Checks()
    for part in consul, zookeeper, etcd:
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
