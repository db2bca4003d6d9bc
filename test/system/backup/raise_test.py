#!/usr/bin/python3
"""No counter that clients compare repeats after a restore or a recovery, in any protocol, and watchers must reload.

The parts: the same file is restored repeatedly; both kinds of recovery; a directory from etcd's tool; --keep-revisions; a wrong clock;
and directories that the last release has restored.
"""
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import disasters
import etcd_api as api
import grpc
import jute
import releases
import streams

check = cluster.Checks()
CALL = {"timeout": 60, "wait_for_ready": True}


class Site:
    """A cluster with all protocols, and the highest counters that its clients have seen."""

    def __init__(self, run, name, size=3):
        self.run = run
        self.made = consul_cluster.Synod(run, size, name=name)
        self.backup = os.path.join(self.made.folder, "backup.db")
        self.seen, self.names = {}, []

    def start(self, *flags):
        for member in self.made.members:
            jute.start(member, *flags)
        if self.made.profile:  # a restore ends all logins
            self.made.access.root = self.made.access.app = ()
        self.made.wait_ready()
        return self

    def save(self):
        self.made.as_root("snapshot", "save", self.backup)

    def use(self, member):
        header = member.api.Put(api.PutRequest(key=b"k", value=b"v"), **CALL).header
        member.api.Configure(streams.queue(b"jobs"), **CALL)
        member.api.Publish(streams.publishing(b"jobs", b"job"), **CALL)
        token = member.api.Take(streams.taking(b"jobs"), **CALL).deliveries[0].token
        member.http.put("kv/k", os.urandom(8))
        session = jute.Connection(member.zk_port, zxid=self.seen.get("zxid", 0))
        if not session.session:
            raise cluster.Failure(f"ZooKeeper's port refuses a client that has seen {self.seen}")
        created = session("create", "/n-", b"", jute.OPEN, 2)
        self.names.append(created.fields[0])
        session.close()
        now = {"revision": header.revision, "term": header.raft_term, "token": token, "zxid": created.zxid,
               "index": member.http.get("kv/k").index}
        self.seen = {name: max(value, self.seen.get(name, 0)) for name, value in now.items()}
        return now

    def check_raised(self, when):
        member, before = self.made.members[-1], self.seen
        watch = member.api.Watch(iter([api.WatchRequest(create_request={"key": b"k", "start_revision": before["revision"] + 1})]), **CALL)
        check(f"{when}: a resumed watch must reload", next(reply for reply in watch if reply.canceled).compact_revision > 0)
        watch.cancel()
        for path in ("kv/k", "kv/?recurse"):
            reply = member.http.get(f"{path}{'&' if '?' in path else '?'}index={before['index']}&wait=5m", timeout=60)
            check(f"{when}: a blocking query for {path} returns", reply.status in (200, 404), reply.text)
        check(f"{when}: with a higher index", reply.index > before["index"], reply.index)
        now = self.use(member)
        check.equal(f"{when}: all counters have risen", [name for name in now if now[name] <= before[name]], [])
        check(f"{when}: Lua can print the revision", now["revision"] < 10**14, now)


def restores(run):
    site = Site(run, "restores")
    site.made.start()
    unused = site.backup + ".unused"
    site.made.as_root("snapshot", "save", unused)
    site.made.stop()
    one = site.start().made.members[0]
    site.use(one)
    site.save()
    site.use(one)
    for when, backup, flags in (("a restore", site.backup, []), ("the same again", site.backup, []),
                                ("with etcdutl's flags", site.backup, ["--bump-revision=1000000000", "--mark-compacted"]),
                                ("a backup from before any use", unused, [])):
        disasters.restore(site.made.members, backup, *flags)
        site.start().check_raised(when)
    check("sequential znodes skip the lost names", sorted(set(site.names[:-1])) == site.names[:-1], site.names)
    revision = site.seen["revision"]
    site.made.stop()
    check.equal("a restart raises nothing", site.start().use(one)["revision"], revision + 1)
    disasters.restore(site.made.members, site.backup, program=cluster.need_program(cluster.DEBIAN_ETCDCTL))
    site.start().check_raised("a directory from etcd's tool")
    site.made.stop()


def recoveries(run):
    for name, flags in (("recover", []), ("forced", ["--force-new-cluster"])):
        site = Site(run, name).start()
        one, _, last = site.made.members
        site.use(last)
        last.stop()
        for _ in range(3):
            site.use(one)
        (disasters.lose_all_but if flags else disasters.recover)(last)
        site.start(*flags).check_raised(name)
        site.made.stop()


def sole_member(run):
    site = Site(run, "sole", 1).start()
    one, = site.made.members
    site.use(one)
    site.made.stop()
    shutil.copytree(one.data, one.data + ".old", ignore=shutil.ignore_patterns("synod.sock"))
    site.start().use(one)
    for name, flags in (("recover", []), ("forced", ["--force-new-cluster"])):
        site.made.stop()
        shutil.rmtree(one.data)
        shutil.copytree(one.data + ".old", one.data)
        if not flags:
            disasters.recover(one)
        site.start(*flags).check_raised(f"{name}, a sole member's old copy")
    site.made.stop()
    shutil.rmtree(one.data)
    shutil.copytree(one.data + ".old", one.data)
    site.start().check_raised("a sole member's old copy, started as usual")
    revision = site.seen["revision"]
    site.made.stop()
    shutil.copytree(one.data, one.data + ".moved", ignore=shutil.ignore_patterns("synod.sock"))
    shutil.rmtree(one.data)
    shutil.move(one.data + ".moved", one.data)
    check.equal("a declared move raises nothing", site.start("--data-dir-moved").use(one)["revision"], revision + 1)
    revision += 1
    site.made.stop()
    check.equal("a forgotten flag raises nothing", site.start("--force-new-cluster").use(one)["revision"], revision + 1)
    site.made.stop()


def exact_copy(run):
    site = Site(run, "exact", 1).start()
    one, = site.made.members
    first, last = site.use(one), site.use(one)
    site.save()
    disasters.restore([one], site.backup, "--keep-revisions")
    site.start()
    earlier = one.api.Range(api.RangeRequest(key=b"k", revision=first["revision"]), **CALL)
    check.equal("--keep-revisions keeps the history", earlier.count, 1)
    now = site.use(one)
    check("and the counters", all(0 < now[name] - last[name] < 100 for name in ("revision", "token", "zxid", "index")), (last, now))
    site.made.stop()


def wrong_clock(run):
    site = Site(run, "clock").start()
    one, two, three = site.made.members
    site.use(one)
    site.save()
    site.use(one)
    site.made.stop()
    library = os.path.join(run.folder, "wrong_clock.so")
    subprocess.run([cluster.need_program("cc"), "-shared", "-fPIC", "-o", library, f"{cluster.LIB}/wrong_clock.c"], check=True)
    wrong = {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0"}
    shutil.rmtree(one.data)
    for words in (["recover", two.data, "--force"], disasters.restore_words(one, site.backup)):
        done = disasters.offline(run, *words, **wrong)
        check(f"{words[0]} refuses a wrong clock", done.returncode == 1 and "set the clock" in done.stderr, done)
    disasters.restore(site.made.members, site.backup)
    site.made.server = ["env", *(f"{name}={value}" for name, value in wrong.items()), *run.server]
    if not site.made.profile:  # no certificate is valid in 1970
        for member in site.made.members:
            member.start()
        cluster.wait_until("the log names the clock", lambda: "set the clock" in three.log_tail(20))
        try:
            served = three.api.Range(api.RangeRequest(key=b"k", serializable=True), timeout=2)
        except grpc.RpcError:
            served = None
        check("members with wrong clocks serve nothing", served is None and not three.healthy(), served)
        site.made.stop()
    site.made.server = None
    site.start().check_raised("after a crash before the raise")
    site.made.stop()
    if not site.made.profile:
        copy_at_a_wrong_time(run, wrong)


def copy_at_a_wrong_time(run, wrong):
    site = Site(run, "early", 1).start()
    one, = site.made.members
    site.use(one)
    site.made.stop()
    shutil.copytree(one.data, one.data + ".old", ignore=shutil.ignore_patterns("synod.sock"))
    site.start().use(one)
    site.made.stop()
    shutil.rmtree(one.data)
    shutil.move(one.data + ".old", one.data)
    site.made.server = ["env", *(f"{name}={value}" for name, value in wrong.items()), *run.server]
    one.start()
    cluster.wait_until("the copy waits for the clock", lambda: "set the clock" in one.log_tail(20))
    site.made.stop()
    site.made.server = None
    site.start().check_raised("a copy that was first started with a wrong clock")
    site.made.stop()


def last_release(run, old):
    site = Site(run, "old").start()
    site.use(site.made.members[0])
    site.save()
    site.use(site.made.members[0])
    disasters.restore(site.made.members, site.backup, program=old)
    site.start().check_raised("after a restore by the last release")
    site.made.stop()


def test(run):
    old = run.arguments.old and os.path.abspath(run.arguments.old)
    for part in (restores, recoveries, sole_member, exact_copy, wrong_clock):
        part(run)
    if not run.engine:
        last_release(run, old or releases.release())
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
