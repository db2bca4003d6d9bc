#!/usr/bin/python3
"""synod import zookeeper. The source is another Synod, or with --real a ZooKeeper 3.9, whose files are then
imported too: a client keeps its session over the move. A backup carries what was imported."""
import glob
import itertools
import json
import logging
import os
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import zookeeper_real
from backups import restore, tool
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import ACL, ANYONE_ID_UNSAFE, make_digest_acl
from zookeeper_import import Synod

SECRET = [make_digest_acl("ann", "secret", all=True), ACL(1, ANYONE_ID_UNSAFE)]


def connect(address):
    client = KazooClient(address, timeout=30, auth_data=[("digest", "ann:secret")], command_retry={"max_tries": 10},
                         connection_retry={"max_tries": -1, "max_delay": 0.2})
    client.start(120)
    return client


def dump(client, path):
    data, stat = client.get(path)
    found = {path: (data, stat, client.get_acls(path)[0])}
    for child in client.get_children(path):
        found |= dump(client, f"{path}/{child}")
    return found


def same(check, what, got, wanted):
    check(f"{what}: {len(wanted)} nodes", got == wanted,
          str([(path, got.get(path), wanted.get(path)) for path in got | wanted if got.get(path) != wanted.get(path)])[:2000])


def churn(random, client, going):
    while going():
        path = "/top/app" + "".join(f"/{random.choice('abc')}" for _ in range(random.randint(1, 3)))
        data = random.choice([None, b"", random.randbytes(20)])
        multi = client.transaction()
        multi.create(f"{path}/m", b"1")
        multi.set_data(path, b"2", random.choice([-1, 0]))
        try:
            random.choice([lambda: client.create(path, data, makepath=True), multi.commit,
                           lambda: client.create(path, data, SECRET, sequence=True), lambda: client.set(path, data),
                           lambda: client.set_acls(path, SECRET), lambda: client.delete(path, recursive=True)])()
        except KazooException:
            pass


def accept_importer(address):
    """Returns the importer's next connection, which gets no answer. Other clients resume a session."""
    host, port = address.split(":")
    with socket.create_server((host, int(port))) as listener:
        listener.settimeout(60)
        while True:
            connection = listener.accept()[0]
            if connection.recv(28, socket.MSG_WAITALL)[20:] == bytes(8):
                return connection
            connection.close()


def live(run, check, source, theirs):
    target = Synod(run, "target").start()
    command = [*target.importer, source.address, "/top/app"]
    for words, wrong in (("has no node", [*target.importer, source.address, "/none"]), ("--digest", command),
                         ("--source-user does not apply to a running", [*command, "--source-user=ann:secret"]),
                         ("--grace does not apply to a running", [*command, "--grace=1s"]),
                         ("--digest does not apply to ZooKeeper's files", [*target.importer, ".", "--digest=a:b"]),
                         ("--log-dir does not apply to etcd", [run.binary, "import", "127.0.0.1:1", "--log-dir=."]),
                         ("client port", [*target.importer, "127.0.0.1:1"])):
        said = tool(run, *wrong, fails=True)
        check(f"refused: {words}", words in said, said)
    command += ["--digest", "ann:secret"]
    ours = connect(target.address)
    said = tool(run, *command, "--once", fails=True)
    check("refused: the etcd port would expose a node", "bypass the ACLs" in said and "add --accept=authentication" in said, said)
    command += ["--accept=authentication"]
    said = tool(run, *command, "--check")
    check("--check names what is not kept, and writes nothing", "containers" in said and not ours.exists("/top"), said)
    tool(run, *command, "--once")
    same(check, "copied once", dump(ours, "/top/app"), dump(theirs, "/top/app"))
    check.equal("and nothing beside it", ours.get_children("/top"), ["app"])
    check("not over what is there", "--replace" in tool(run, *command, fails=True))

    stop = threading.Event()
    writer = threading.Thread(target=churn, args=(run.random, theirs, lambda: not stop.wait(0.002)))
    writer.start()
    importer = run.spawn([*command, "--replace", "--json"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    cluster.wait_until("it follows", lambda: json.loads(cluster.in_time(importer.stdout.readline))["state"] == "following")
    for name in ("first", "second", "after-a-restart", "last"):
        if name == "after-a-restart":
            source.kill()
            silent = accept_importer(source.address)
            source.start()
        theirs.retry(theirs.ensure_path, f"/top/app/{name}")
        cluster.wait_until(f"{name} arrives", lambda: ours.exists(f"/top/app/{name}"))
    silent.close()
    stop.set()
    cluster.in_time(writer.join)
    theirs.set_acls("/top/app/first", SECRET)  # which no watch tells
    importer.send_signal(signal.SIGINT)
    check.equal("the switch", (json.loads(cluster.in_time(importer.stdout.readlines)[-1])["state"], importer.wait(60)), ("done", 0))
    same(check, "followed", dump(ours, "/top/app"), dump(theirs, "/top/app"))
    check("--check passes", "0 different" in tool(run, *command, "--check"))
    check.equal("sequence numbers go on", *(side.create("/top/app/n", sequence=True) for side in (ours, theirs)))
    check("zxids go on", ours.last_zxid > theirs.last_zxid)
    return target, ours


def leader_without_quorum(run, check):
    source = zookeeper_real.Ensemble(run, ["syncLimit=30"]).start()
    leader, target = source.leader(), Synod(run, "after-leader").start()
    followers = [server for server in source.servers if server is not leader]
    importer = run.spawn([*target.importer, leader.address, "--timeout=5s", "--json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    cluster.wait_until("it follows", lambda: json.loads(cluster.in_time(importer.stdout.readline))["state"] == "following")
    for server in followers:
        server.process.send_signal(signal.SIGSTOP)
    importer.send_signal(signal.SIGINT)
    said = cluster.in_time(lambda: next((line for line in importer.stderr if "reconnecting" in line), ""))
    check("the switch does not trust a leader without a quorum", said and importer.poll() is None, said)
    for server in followers:
        server.process.send_signal(signal.SIGCONT)
    check.equal("and finishes when the quorum is back", importer.wait(120), 0)
    source.kill()
    target.kill()


def checks(run, check):
    """A second pair, whose ZooKeeper clients may write more than one request of an import can hold."""
    source, target = (Synod(run, name).start("--zookeeper-max-packet-bytes", "3000000") for name in ("wide", "narrow"))
    theirs, ours = connect(source.address), connect(target.address)
    for made in [theirs.create_async(path) for path in ("/kafka", "/kafka/a", "/kafka/a/x", *(f"/kafka/a-{i}" for i in range(300)))]:
        made.get()
    # It is not copied, so its ACL need not be readable.
    theirs.create("/kafka/owner", ephemeral=True, acl=[make_digest_acl("bob", "secret", all=True), ACL(1, ANYONE_ID_UNSAFE)])
    theirs.create("/kafka/large", b"x" * 2500000)
    theirs.create("/kafka/secret", acl=SECRET)
    ours.create("/solr")
    command = [*target.importer, f"127.0.0.1:{run.take_ports(1)[0]},{source.address}/kafka"]
    reports = [json.loads(line) for line in tool(run, *command, "--check", "--json", fails=True).splitlines() if line[0] == "{"]
    check.equal("all findings at once", {(r["state"], r["kind"]) for r in reports if "kind" in r},
                {("problem", "unreadable"), ("problem", "request_size"), ("warning", "ephemeral"), ("warning", "node_types")})
    command += ["--digest", "ann:secret", "--accept=authentication,held_locks"]
    said = tool(run, *command, "--once", fails=True)
    check("a large node is named before any write", "/kafka/large" in said and "--max-request-bytes" in said and not ours.exists("/kafka"), said)
    theirs.set("/kafka/large", b"x" * 1500000)
    check("a PATH outside the chroot", "outside the chroot" in tool(run, *command, "/solr", "--once", "--replace", fails=True))
    tool(run, *command, "--once", "--replace")
    check("only the chroot is replaced", ours.exists("/solr") and ours.exists("/kafka/large"))
    check("an exact copy", "305 compared, 0 different" in tool(run, *command, "--check"))
    theirs.set("/kafka/a-1", b"new")
    ours.set_acls("/kafka/a-2", SECRET)
    ours.set("/kafka/a-3", b"")
    theirs.delete(theirs.create("/kafka/a-4/gone"))
    ours.delete("/kafka/a/x")
    theirs.delete("/kafka/a-99")
    said = tool(run, *command, "--check", fails=True)
    for words in ("a-1 has different data", "a-2 has a different ACL", "a-3 has a different version", "a-4 has a different sequence",
                  "a/x is missing", "a-99 is only in this cluster", "6 different"):
        check(f"--check: {words}", words in said, said)
    for client, server in ((theirs, source), (ours, target)):
        client.stop()
        server.kill()


def backup(run, check, target, ours):
    ours.create("/held", ephemeral=True)
    wanted = dump(ours, "/top")
    tool(run, run.binary, "snapshot", "save", "tree.db", "--endpoints", f"unix://{target.member.data}/synod.sock")
    said, nodes = tool(run, run.binary, "snapshot", "verify", "tree.db"), len(wanted) + len(dump(ours, "/zookeeper")) + 1
    check("verify counts the root and what lasts below it", f", {nodes} znodes" in said, f"{nodes}: {said}")
    ours.create("/lost")
    session = ours.client_id
    target.kill()
    again = Synod(run, "restored", target.address)
    restore(run, again.cluster, "tree.db", "--keep-revisions")
    again.start()
    cluster.wait_until("the client returns, and begins anew", lambda: ours.client_id not in (None, session))
    same(check, "restored", dump(ours, "/top"), wanted)
    check.equal("without ephemeral nodes", sorted(ours.get_children("/")), ["top", "zookeeper"])


def files(run, check, source, theirs):
    commands = "create -c /top/container\ncreate -t 3600000 /top/hour\nsetquota -n 5 /top/app\nquit\n"
    subprocess.run(["java", "-XX:TieredStopAtLevel=1", "-cp", zookeeper_real.classpath(), "org.apache.zookeeper.ZooKeeperMain",
                    "-server", source.address], input=commands.encode(), capture_output=True, check=True)
    leaving = connect(source.address)
    for client in (leaving, theirs):
        client.create("/top/held", ephemeral=True, sequence=True)
    leaving.stop()
    wanted, session = dump(theirs, "/top") | dump(theirs, "/zookeeper/quota"), theirs.client_id
    early = Synod(run, "too-early")
    early.cluster.start()
    said = tool(run, *early.importer, source.data, fails=True)
    check("the files of a running ZooKeeper are refused", "still has" in said and "warning: process" not in said, said)
    tool(run, *early.importer, source.data, "--accept=authentication,source_running")
    early.cluster.stop()
    source.kill()
    target = Synod(run, "from-files", source.address)
    target.cluster.start()

    def newest(kind):
        return sorted(glob.glob(f"{source.data}/version-2/{kind}.*"), key=lambda path: -int(path.split(".")[-1], 16))

    for path in newest("snapshot")[:3]:
        os.truncate(path, 100)
    log = newest("log")[1]
    away = os.path.join(run.folder, "away")
    os.rename(log, away)
    check("a missing log is noticed", "missing" in tool(run, *target.importer, source.data, fails=True))
    os.rename(away, log)
    tool(run, *target.importer, source.data, "--accept=authentication")
    tool(run, *target.importer, source.data, "--check")
    target.member.stop()
    target.start()
    cluster.wait_until("the client returns", lambda: theirs.connected)
    check.equal("with its session", theirs.client_id, session)
    same(check, "from an older snapshot and the logs", dump(theirs, "/top") | dump(theirs, "/zookeeper/quota"), wanted)
    theirs.delete(theirs.create("/top/container/child"))
    cluster.wait_until("the container is still one", lambda: not theirs.exists("/top/container"), 120, 1)


def test(run):
    check = cluster.Checks()
    logging.disable()
    checks(run, check)
    real = run.arguments.real
    source = (zookeeper_real.Server(run, settings=["snapCount=100", "preAllocSize=64"]) if real else Synod(run, "source")).start()
    theirs = connect(source.address)
    theirs.create("/top/app/large", b"x" * 1000000, makepath=True)
    theirs.create("/top/app/secret", acl=SECRET)
    theirs.create("/top/application")
    for made in [theirs.create_async("/top/app/large/é", sequence=True) for _ in range(600 if real else 20)]:
        made.get()
    steps = itertools.count()
    churn(run.random, theirs, lambda: next(steps) < (500 if real else 60))
    backup(run, check, *live(run, check, source, theirs))
    if real:
        files(run, check, source, theirs)
        leader_without_quorum(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="from a real ZooKeeper")
    cluster.main(test, parser.parse_args())
