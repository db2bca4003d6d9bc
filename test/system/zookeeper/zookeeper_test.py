#!/usr/bin/python3
"""ZooKeeper's clients against three members, through kazoo and packet by packet: order, watches, identities, limits,
sessions that move and expire, a killed leader, reconfig, a lost quorum. Under the production profile all members have
connection threads; otherwise only one has.

That each answer is ZooKeeper's is shown by zookeeper_differential_test.py and zookeeper_clients_test.py.
"""
import logging
import os
import queue
import signal
import socket
import ssl
import sys
import time
import types

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute
import production
import tls_setup
import user_commands
from jute import OPEN, Connection
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl_credential

SUPER = ("auth", 0, "digest", "super:secret")
CREATED, DELETED, CHANGED, CHILDREN = 1, 2, 3, 4
LARGE = bytes(500000)


def start(member, number=None):
    number = number or int(member.name[1:])
    tls = [] if member.cluster.profile else ["--listen-zookeeper-urls=zks://127.0.0.1:PORT"]
    threads = [] if member.cluster.run.profile else [f"--front-threads={int(number == 2)}"]
    jute.start(member, *tls, "--advertise-zookeeper-address=127.0.0.1:PORT",
               f"--zookeeper-id={number if number < 4 else -1}", *threads,
               f"--audit-log={'all' if number == 3 else 'none'}", f"--zookeeper-reconfig={number != 2}",
               f"--zookeeper-max-client-connections={2 * (number == 4)}")


def connect(member, **how):
    """Tries again, as libraries do, while the member has no leader."""
    return cluster.wait_until("an answer", lambda: (one := Connection(member.zk_port, **how)).session is not None and one)


def brief(answers):
    """Of each answer its error, of each event its kind and path."""
    return [one and ((one.fields[0], one.fields[2].decode()) if one.name == "event" else one.error) for one in answers]


def check_order(check, made):
    for member in made.members[:2]:
        one, path = connect(member), f"/{member.name}"
        one("create", path, None, OPEN, 0)
        got = one.pipeline(*(request for i in range(700) for request in [("getData", path, True), ("setData", path, str(i), i)]))
        check(f"{member.name}: an event comes before the answer to its write", brief(got) == [0, (CHANGED, path), 0] * 700)
        check("a read sees the write before it, and no later one",
              [read.fields[0] for read in got[::3]] == [None, *(b"%d" % i for i in range(699))])
    check.equal("a multi has an error for each operation", [part[2] for part in one("multi", [
        ("create", "/n", "", OPEN, 0), ("check", "/n", 1), ("delete", "/n", -1)]).fields[0]], [0, -103, -2])
    check.equal("and so has multiRead", one("multiRead", [("getData", "/n", False), ("getChildren", "/zookeeper", False)]).fields,
                [[["error", -101, -101], ["getChildren", 0, [b"config", b"quota"]]]])
    check.equal("a recursive watch stays until it is removed", brief(one.pipeline(
        ("addWatch", "/r", 1), ("createContainer", "/r", "", OPEN, 4), ("createTTL", "/r/", "", OPEN, 6, 10 ** 9),
        ("removeWatches", "/r", 5), ("checkWatches", "/r", 3), ("setData", "/r", "", -1))),
        [0, (CREATED, "/r"), 0, (CREATED, "/r/0000000000"), 0, 0, -121, 0])
    check.equal("a hard quota holds", brief(one.pipeline(*(("create", path, data, OPEN, 0) for path, data in [
        ("/zookeeper/quota/r", ""), ("/zookeeper/quota/r/zookeeper_limits", "count=-1,bytes=-1=;countHardLimit=3"),
        ("/zookeeper/quota/r/zookeeper_stats", ""), ("/r/a", ""), ("/r/b", "")]))), [0, 0, 0, 0, -125])
    check.equal("bad requests are answered in their turn, and an unknown one ends the connection", brief([*one.pipeline(
        ("setData", "/r", "", -1), ("getData",), ("sync", "/"), ("unknown",)), one.next()]), [0, -5, 0, -6, None])


def check_sessions(check, made):
    first, other = connect(made.members[0]), connect(made.members[2], read_only=None)
    check.equal("an old library gets no byte that it does not know", (first.read_only, other.read_only), (b"\0", b""))
    seen = first("create", "/mine", "", OPEN, 1).zxid
    other.pipeline(("setData", "/m1", "", -1), ("create", "/w1499", "", OPEN, 0))
    moved = connect(made.members[1], of=first, zxid=seen)
    check.equal("a session moves with its nodes, and loses its old connection",
                (moved("getEphemerals", "/").fields, first.next()), ([[b"/mine"]], None))
    check.equal("setWatches tells what was missed, and sets the others", brief(moved.pipeline(
        ("setWatches2", seen, ["/m1", "/m2", "/gone"], [f"/w{i}" for i in range(1500)], ["/"], ["/mine"], []),
        ("create", "/w512", "", OPEN, 0), ("close",))),
        [(CHANGED, "/m1"), (DELETED, "/gone"), (CREATED, "/w1499"), (CHILDREN, "/"), 0, (CREATED, "/w512"), 0, (DELETED, "/mine"), 0])
    for password in (bytes(16), other.password[:15], None):
        check.equal("a wrong password gets no session", connect(
            made.members[0], of=types.SimpleNamespace(session=other.session, password=password)).session, 0)
    check.equal("who has seen the future is turned away", Connection(made.members[0].zk_port, zxid=1 << 60).session, None)
    owner = connect(made.members[0])
    owner("create", "/silent", "", OPEN, 1)
    other.pipeline(("sync", "/"), ("exists", "/silent", True))
    began = time.monotonic()
    silent = connect(made.members[1], of=owner, timeout=1, user=None)  # it may expire before a login is answered
    silent.send(*jute.login(made.members[1].zk_port), ("addWatch", "/silent", 0))
    check.equal("a silent session expires, not before its time",
                (silent.timeout, brief([other.next()]), time.monotonic() - began > 0.29), (300, [(DELETED, "/silent")], True))
    check("its connection ends without another event", all(one.name != "event" for one in iter(silent.next, None)))
    check.equal("and its client is told so", connect(made.members[2], of=owner).session, 0)


def check_identities(check, made, tls):
    ann, stranger, certified = connect(made.members[1]), connect(made.members[1]), connect(made.members[1], tls=tls)
    ann.pipeline(("auth", 0, "digest", "ann:pw"), ("create", "/ann", "", [
        (31, "auth", ""), (1, "ip", "127.0.0.0/8"), (2, "x509", "O=a\\, b,CN=app")], 0))
    check.equal("only an admin sees a digest's hash", [one("getACL", "/ann").fields[0][0][2].decode() for one in (ann, stranger)],
                [make_digest_acl_credential("ann", "pw"), "ann:x"])
    write = ("setData", "/ann", "", -1)
    check.equal("ACLs know digests and certificates", brief(one(*write) for one in (ann, certified, stranger)), [0, 0, -102])
    check.equal("super counts from its place in the line", brief(stranger.pipeline(write, SUPER, write)), [-102, 0, 0])
    check.equal("whoAmI", ann("whoAmI").fields, [[[b"ip", b"127.0.0.1"], [b"digest", b"ann"]]])
    for request in [("auth", 0, "x509", ""), ("auth", 0, "super", ""), ("auth", 0, "synod", "fast")]:
        one = connect(made.members[0])
        check.equal(f"{request} fails", brief([one(*request), one.next()]), [-115, None])


def check_users(check, made, tls):
    member, secret = made.members[2], user_commands.SECRETS
    shell = user_commands.Shell(made.run, made)
    user_commands.make_users(shell)
    user_commands.must(shell("role", "grant", "app", "readwrite", "/m1", user="root"))
    app, certified = connect(member), connect(member, tls=tls)
    tries = [("setData", "/m1", "", -1), ("getData", "/m1", False), ("setData", "/m2", "", -1), ("getData", "/m2", False)]
    check.equal("with the cluster's users enabled, nobody gets nothing", brief(app.pipeline(*tries)), [-102] * 4)
    check.equal("nor room in the log, by an empty or a broken multi", brief(app.pipeline(("multi", []), ("multi",))), [-102] * 2)
    check.equal("nor room for watches", brief(app.pipeline(
        ("addWatch", "/", 1), ("setWatches", 0, [], ["/no"], []), ("checkWatches", "/no", 3))), [-102, -102, -121])
    check.equal("a user has the rights of its roles, also as super", brief(app.pipeline(
        ("auth", 0, "synod", f"app:{secret['app']}"), SUPER, *tries, ("reconfig", None, "1", None, -1))), [0, 0, 0, 0, -102, -102, -102])
    check.equal("a certificate names one", brief(certified.pipeline(*tries)), [0, 0, -102, -102])
    check.equal("a wrong password fails", app("auth", 0, "synod", "root:guess").error, -115)
    cluster.wait_until("the audit log has the last login", lambda: '"command":"auth","name":"root"' in member.log_tail(100))
    log = member.log_tail(100)
    check("and the writes, and no password",
          '"setData","name":"/m2","identities":"digest:super","outcome":"PermissionDenied"' in log
          and secret["app"] not in log, log)
    watcher = connect(member)
    watcher.pipeline(("auth", 0, "synod", f"app:{secret['app']}"), ("getData", "/m1", True))
    user_commands.must(shell("user", "passwd", "app", user="root", stdin=secret["new"] + "\n"))
    began = time.monotonic()
    check("a new password closes who would miss its events", watcher.next() is None and time.monotonic() < began + 8)
    user_commands.must(shell("auth", "disable", user="root"))


def check_tls_records(check, member, tls):
    """kazoo needs a record to end with each packet. A large packet is sent in pieces, whose data must not be taken for lengths."""
    one = connect(member, tls=tls)
    for data in (LARGE, b"x" * len(LARGE)):
        one("create", "/records", data, OPEN, 0)
        one.send(("getData", "/records", False), ("exists", "/records", False))
        ends, wanted = [0], [len(data) + 92, len(data) + 92 + 88]
        while ends[-1] < wanted[-1] and (record := one.socket.recv(1 << 16)):
            ends.append(ends[-1] + len(record))
        check("a large answer has few TLS records, and shares none", len(ends) < 200 and ends[-2:] == wanted, (len(ends), ends[-2:]))
        one.asked.clear()
        one("delete", "/records", -1)


def check_limits(check, made):
    member = made.members[0]
    deaf, other = connect(member), connect(member)
    deaf.pipeline(("create", "/large", LARGE, OPEN, 0), ("create", "/count", "", OPEN, 0))
    deaf.send(*[("setData", "/count", "", -1), ("getData", "/large", False)] * 200)
    cluster.wait_until("its first write", lambda: other("exists", "/count", False).fields[0].version)
    for _ in range(30):  # agreements enough for all the rest
        other("setData", "/m2", "", -1)
    check("who does not read 100 MB has to wait", other("exists", "/count", False).fields[0].version < 200)
    check("and gets it all in the end", all(deaf.next().error == 0 for _ in range(400)))
    check.equal("an answer has a limit", deaf("multiRead", [("getData", "/large", False)] * 80).error, -5)
    for junk in (jute.pack("i", 1 << 20), jute.pack("i", -1), jute.pack("s", "x")):
        one = connect(member)
        one.socket.sendall(junk)
        check.equal(f"{junk} ends the connection", one.next(), None)
    deaf("delete", "/large", -1)


def check_effort(check, made):
    """At their full size, such requests would hold every member for many seconds."""
    def errors(kind, parts):
        return {part[1] for part in one(kind, parts).fields[0]}

    one, watcher = connect(made.members[0]), connect(made.members[0])
    paths, stats, deep = ["/long", "/longer"], "/zookeeper/quota/zookeeper_stats", "/" + "d" * 100
    for client in (one, watcher):
        client.pipeline(*(("auth", 0, "digest", f"{i}:") for i in range(63)))
    for path in paths:
        one("create", path, "", [(1, "digest", f"{path}:{i}") for i in range(255)] + OPEN, 0)
        watcher("addWatch", path, 0)
    for kind, name, last, refused in [("multi", "check", -1, {0, -8, -2}), ("multiRead", "getData", False, {0, -8})]:
        check.equal(f"a {kind} may use a long ACL often", errors(kind, [(name, "/long", last)] * 200), {0})
        check.equal("but not search such lists over and over", errors(kind, [(name, path, last) for path in paths] * 100), refused)
    one("multi", [("setData", path, "", -1) for path in paths] * 10)
    check("nor may a watcher", None in [watcher.next() for _ in range(20)])
    check.equal("many nodes are no effort", errors("multi", [("create", "/long/", "", OPEN, 3)] * 1000), {0})
    one.pipeline(*(("create", top + deep * i, "", OPEN, 0) for top in ("", "/zookeeper/quota") for i in range(1, 31)))
    for what, parts in [("counting them again and again", [("create", stats, "", OPEN, 0), ("delete", stats, -1)] * 50),
                        ("multiplying identities", [("create", "/long/", "", [(i, "auth", "") for i in range(8)], 3)] * 50),
                        ("looking for very deep quotas", [("setData", deep * 30, "", -1)] * 50)]:
        check.equal(f"{what} is", errors("multi", parts), {0, -8, -2})
    one("close")


def check_killed_leader(check, made):
    leader = made.leader()
    members = sorted(made.members, key=lambda member: member is not leader)
    holder, waiter = (KazooClient(",".join(f"127.0.0.1:{member.zk_port}" for member in order), timeout=120, randomize_hosts=False,
                                  command_retry={"max_tries": -1, "deadline": 60}, **jute.library_options(made))
                      for order in (members, members[::-1]))
    holder.start(60)
    waiter.start(60)
    session, lock, seen = holder.client_id, holder.Lock("/lock", "holder"), queue.Queue()
    lock.acquire(timeout=60)
    holder.create("/jobs")
    holder.DataWatch("/news", lambda data, _: seen.put(data))
    writes = [holder.create_async("/jobs/", b"%d" % i, sequence=True) for i in range(100)]
    writes[10].get(timeout=60)
    leader.kill()
    waiter.retry(waiter.ensure_path, "/news")
    check("kazoo's watch outlives a killed leader", cluster.wait_until("the news", lambda: seen.get(timeout=60) == b""))
    check.equal("as do its session and its lock", (holder.client_id, waiter.retry(waiter.Lock("/lock").contenders)), (session, ["holder"]))
    check("no write that was acknowledged is lost", all(
        holder.retry(holder.get, write.value)[0] == b"%d" % i for i, write in enumerate(writes) if write.wait(60) and write.successful()))
    holder.stop()
    check("the lock goes with the session", waiter.Lock("/lock").acquire(timeout=60))
    waiter.stop()
    start(leader)
    made.wait_ready()


def check_reconfig(check, made):
    spare, admin = made.machines[3], connect(made.members[0], user=production.ROOT)
    line = f"server.9=127.0.0.1:{spare.peer_port}:0"

    def reconfig(joining=None, leaving=None, members=None, version=-1):
        return admin("reconfig", joining, leaving, members, version)

    def done(**how):
        """Members have to be heard of, and to catch up, first. A leader that leaves may cost the connection."""
        def answered():
            nonlocal admin
            answer = reconfig(**how)
            if answer is None:
                admin = connect(made.members[0], of=admin, user=production.ROOT)
                admin(*SUPER)
            return answer and answer.fields
        return cluster.wait_until(f"reconfig {how}", answered, pause=0.1)[0].decode()

    check.equal("reconfig needs its flag, and the right", brief(
        [connect(made.members[1])("reconfig", line, None, None, -1), reconfig(line), admin(*SUPER)]), [-123, -102, 0])
    text, stat = admin("getData", "/zookeeper/config", False).fields
    lines = [f"server.{m.name[1:]}=127.0.0.1:{m.peer_port}:0:participant;127.0.0.1:{m.zk_port}" for m in made.members]
    check.equal("the config node", sorted(text.decode().split()), [*lines, f"version={stat.mzxid:x}"])
    check.equal("what cannot be done changes nothing", (brief([
        reconfig(line, version=1), reconfig(f"{line},group.1=1:2"), reconfig(f"{line},{line}"), reconfig(line, "1,2"),
        reconfig(leaving="1,2,3"), reconfig(f"{line},{lines[0].replace('participant', 'observer')}")]), done()),
        ([-103, -8, -8, -13, -13, -8], text.decode()))
    check("an observer joins", f"{line}:observer;127.0.0.1:7" in done(joining=f"{line}:observer;7", version=stat.mzxid))
    spare.joined = [*made.members, spare]
    start(spare)
    cluster.wait_until("it announces its address under that number", lambda: f"{line}:observer;127.0.0.1:{spare.zk_port}" in done())
    both = [connect(spare), connect(spare)]
    check.equal("it serves as many from one address as it was told", (both[1]("exists", "/m1", False).error,
                Connection(spare.zk_port).session), (0, None))
    after = done(members=",".join([*lines[:2], line]))
    check.equal("and takes another one's place", sorted(after.split())[:-1], [*lines[:2], f"{line}:participant"])
    made.members = [*made.members[:2], spare]
    check.equal("which ends", made.machines[2].process.wait(60), 0)
    spare.kill()
    start(spare, 2)
    cluster.wait_until("two members have one number", lambda: done().count("server.2=") == 2)
    refused = cluster.wait_until("an answer", lambda: done() and reconfig(leaving="2"))
    check.equal("a number that two have removes neither", (refused.error, done().count("server.2=")), (-8, 2))
    cluster.wait_until("the log says why", lambda: "several members have this number" in made.members[0].log_tail(100))


def check_no_quorum(check, made):
    last, *others = made.members
    writer, exact = connect(last), connect(last)
    exact("auth", 0, "synod", "linearizable")
    for member in others:
        member.kill()
    check.equal("without a quorum neither sync nor a linearizable read is answered",
                (exact.send(("exists", "/m1", False)), writer("sync", "/"), exact.next()), (None, None, None))
    reader = connect(last, read_only=True)
    check.equal("who allows it may read", (reader.read_only, brief(reader.pipeline(
        ("getData", "/m1", False), ("setData", "/m1", "", -1), ("sync", "/"), ("multi", []), ("ping",)))), (b"\1", [0, -119, -119, -119, 0]))
    check.equal("others are sent on", Connection(last.zk_port).session, None)
    for member in others:
        start(member)
    check.equal("until there is a quorum again", reader.next(), None)
    back = connect(last, of=writer)
    check.equal("and no session has expired", back.session, writer.session)
    check.equal("a member stops with clients connected", (last.stop(), back.next()), (-signal.SIGTERM, None))


def start_cluster(run, authority, **options):
    made = run.cluster(**options, extra=[
        "--bcrypt-cost=4", "--zookeeper-min-session-timeout=300ms", "--zookeeper-max-session-timeout=10m", "--zookeeper-read-only",
        "--zookeeper-enforce-quota", "--zookeeper-super-digest", make_digest_acl_credential("super", "secret")])
    if not made.profile:
        _, certificate, _, key = authority.issue("server")
        made.extra += ["--cert-file", certificate, "--key-file", key, "--trusted-ca-file", authority.path]
    for member in made.members:
        start(member)
    jute.wait_listed(made)
    return made


def test(run):
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    check = cluster.Checks()
    authority = tls_setup.Authority(run.folder, "authority")
    tls = ssl.create_default_context(cafile=authority.path)
    tls.load_cert_chain(*authority.issue("app", "app/O=a, b")[1::2])
    made = start_cluster(run, authority, spare=1)
    mute = socket.create_connection(("127.0.0.1", made.members[0].zk_port), timeout=60)
    check_order(check, made)
    check_sessions(check, made)
    own = made
    if run.profile:  # these two parts need client certificates, and one enables authentication itself
        own = start_cluster(run, authority, name="users", plain=True)
        connect(own.members[2]).pipeline(("create", "/m1", "", OPEN, 0), ("create", "/m2", "", OPEN, 0))
    check_tls_records(check, made.members[1], None if run.profile else tls)
    check_identities(check, own, tls)
    check_users(check, own, tls)
    if run.profile:
        own.stop()
    check_limits(check, made)
    check_effort(check, made)
    check.equal("who never says anything does not keep its connection", mute.recv(1), b"")
    check_killed_leader(check, made)
    check_reconfig(check, made)
    check_no_quorum(check, made)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
