#!/usr/bin/python3
"""`synod archive run` with a directory archive: coverage, failover, new histories, two archivers, retention and errors."""
import contextlib
import glob
import itertools
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import etcd_api as api
import grpc
from archive_exports import put
from production import APP, ROOT


def synod(run, *arguments):
    return subprocess.run([run.binary, *arguments], text=True, capture_output=True, env=run.environment(), timeout=60, check=True).stdout


def wipe(member):
    """Removes the data of a cluster's only member. The users go with it, so the next wait_ready() must set them up again."""
    shutil.rmtree(member.data)
    if access := member.cluster.access:
        access.root = access.app = ()


class Load:
    """Writes about `rate` keys a second, and notes when each revision was acknowledged."""

    def __init__(self, member, rate, threads=1):
        self.acknowledged, self.running = [], True
        self.threads = [threading.Thread(target=self.write, args=(member, threads / rate), daemon=True) for _ in range(threads)]
        for thread in self.threads:
            thread.start()

    def write(self, member, interval):
        began = time.monotonic()
        with api.Api(member.endpoint) as one:
            for count in itertools.takewhile(lambda _: self.running, itertools.count()):
                time.sleep(max(0.0, began + count * interval - time.monotonic()))
                try:
                    reply = one.Put(api.PutRequest(key=b"load/%d" % (count % 100), value=b"x" * 100), timeout=5)
                    self.acknowledged.append((archives.now_ms(), reply.header.revision))
                except grpc.RpcError:
                    pass

    def stop(self):
        self.running = False
        for thread in self.threads:
            thread.join()


def verifies(check, story, archive):
    done = archive.command("verify")
    check(f"{story}: the archive verifies", done.returncode == 0, done.stderr)


def exported_revision(archive, *target):
    path = os.path.join(archive.run.folder, f"{archive.name}-{archives.now_ms()}.db")
    done = archive.command("export", *target, path)
    if done.returncode != 0:
        raise cluster.Failure(done.stderr)
    return int(re.search(r'"revision": ?(\d+)', synod(archive.run, "snapshot", "status", "--json", path))[1])


def failover_and_disaster(run, check):
    made = run.cluster(name="three", proxied=True).start()
    m1, m2, m3 = made.members
    made.make_leader(m3)
    archive = archives.Archive(run, "failover")
    archiver = archive.follow([m1.endpoint], "--timeout=1s")
    archive.wait_covered()
    for other in m2, m3:
        made.proxy.cut(m1.name, other.name)
        made.proxy.cut(other.name, m1.name)
    revision = put(m3)
    history = archive.wait_covered()
    check("it leaves a cut-off member for one that it has discovered, and covers no time without its writes",
          history["history"] == 1 and exported_revision(archive, f"--slot={history['last_slot']}") == revision, history)
    made.proxy.heal()
    archiver.stop()

    archiver = archive.follow([m2.endpoint, m3.endpoint], "--timeout=1s")
    archive.wait_covered()
    made.wait_ready()
    m2.send(signal.SIGSTOP)
    revision = put(m3)
    check("it leaves a frozen member", archive.wait_covered()["revision"] >= revision)
    m2.send(signal.SIGCONT)
    archiver.stop()

    archiver = archive.follow(made.endpoints, "--flush-interval=1s")
    archive.wait_covered()
    load = Load(m3, 1000, threads=8)
    time.sleep(cluster.by_level(2.5, 3.5, 20) + run.random.random())
    for member in made.members:
        member.send(signal.SIGKILL)
    archiver.kill()
    load.stop()
    history = archive.newest()
    restored = exported_revision(archive, "--as-of=latest")
    lost = [when for when, revision in load.acknowledged if revision > restored]
    span_ms = max(lost, default=0) - min(lost, default=0)
    check(f"all members and the archiver die after {len(load.acknowledged)} writes: {span_ms} ms of them are lost",
          span_ms <= 3000 and len(lost) < len(load.acknowledged))
    check("every write that was acknowledged by the covered time is restored", all(when >= history["to_ms"] for when in lost))
    check.equal("all of that is one history with one base", (history["history"], len(history["bases"])), (1, 1))

    m1.start("--force-new-cluster")
    archiver = archive.follow(made.endpoints)
    check.equal("--force-new-cluster: the history", archive.wait_covered()["history"], 2)
    archiver.stop()

    archiver = archive.follow([m1.endpoint], "--flush-interval=1s")
    archive.wait_covered()
    load = Load(m1, 100)
    cluster.wait_until("a write is acknowledged", lambda: load.acknowledged)
    time.sleep(1.8)
    m1.send(signal.SIGKILL)
    load.stop()
    archiver.stop()
    check.equal("only the cluster dies: `latest` includes the writes after the last covered time",
                exported_revision(archive, "--as-of=latest"),
                exported_revision(archive, "--history=2", f"--slot={archive.newest()['last_slot']}"))


def new_histories(run, check):
    made = run.cluster(size=1, name="histories").start()
    member = made.members[0]
    archive = archives.Archive(run, "histories-archive")
    backup = os.path.join(run.folder, "backup.db")
    made.as_root("snapshot", "save", backup)
    archivers = [archive.follow(made.endpoints) for _ in range(2)]

    def after(story, number, prepare, writes=3):
        """The archivers are frozen meanwhile, so that the new log can outgrow the archive."""
        time.sleep(0.35)  # so that they have seen the old revision since their last flush
        for archiver in archivers:
            archiver.process.send_signal(signal.SIGSTOP)
        member.stop()
        prepare()
        member.start()
        made.wait_ready()
        revision = max(put(member, story.encode()) for _ in range(writes))
        for archiver in archivers:
            archiver.process.send_signal(signal.SIGCONT)
        history = archive.wait_covered()
        check.equal(f"{story}: the history and its revision", (history["history"], history["revision"]), (number, revision))

    def restore():
        wipe(member)
        synod(run, "snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name,
              "--initial-cluster", f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url,
              "--initial-cluster-token", made.token)

    archive.wait_covered()
    after("a restart", 1, lambda: None)
    after("wiped, with a shorter log", 2, lambda: wipe(member), writes=1)
    after("wiped, with a longer log", 3, lambda: wipe(member), writes=30)
    after("restored", 4, restore)
    after("restored from the same file", 5, restore, writes=30)
    cluster.wait_until("both archivers follow", lambda: all(one.metrics()["synod_archive_history"] == 5 for one in archivers))
    check.equal("two archivers stop cleanly", [one.stop() for one in archivers], [0, 0])
    check.equal("they began each history once", sum(one.log().count("began a new history") for one in archivers), 5)

    member.stop()
    member.start("--snapshot-count=10")
    made.wait_ready()
    for _ in range(cluster.by_level(30, 30, 150)):
        put(member, os.urandom(1 << 20))
    member.stop()
    made.start()
    archiver = archive.follow(made.endpoints)
    history = archive.wait_covered()
    check("a trimmed log begins a new history, and the log says why",
          history["history"] == 6 and "trimmed" in archiver.log(), archiver.log())
    check("its base has several pieces", history["bases"][0]["size"] > 16 << 20, history)
    archiver.stop()
    verifies(check, "six histories", archive)
    made.stop()


def forgotten_digests(run, check):
    """A member keeps the digests of 65,536 slots. Further back, the archiver compares the last entry."""
    made = run.cluster(size=1, name="forgotten", extra=["--unsafe-no-fsync", "--snapshot-count=1000000"]).start()
    member = made.members[0]
    archive = archives.Archive(run, "forgotten-archive")

    def resume(writes):
        run.spawn([run.binary, "bench", "put", f"--total={writes}", "--quiet", "--endpoints", member.endpoint, *made.client_flags()],
                  stdout=subprocess.DEVNULL).wait()
        archiver = archive.follow(made.endpoints)
        archive.wait_covered()
        put(member)
        archiver.stop()
        return archive.newest()["history"], "log differs" in archiver.log()

    resume(1)
    member.stop()
    wipe(member)
    made.start()
    check.equal("without digests, a wiped cluster begins a new history", resume(67000), (2, True))
    check.equal("and the same cluster continues it", resume(67000), (2, False))
    verifies(check, "after a long pause", archive)
    made.stop()


def kills(run, check, made):
    archive = archives.Archive(run, "kills")
    flags = "--base-every=1s", "--retain=15m"
    load = Load(made.members[0], 100)
    archivers = [archive.follow(made.endpoints, *flags) for _ in range(2)]
    archive.wait_covered()
    failures = []
    for _ in range(count := cluster.by_level(3, 8, 50)):
        time.sleep(run.random.uniform(0, 0.5))
        archivers.pop(run.random.randrange(2)).kill()
        archivers.append(archive.follow(made.endpoints, *flags))
        if (done := archive.command("verify")).returncode != 0:
            failures.append(done.stderr)
    check.equal(f"the archive verifies after each of {count} kills of one of two archivers", failures, [])
    load.stop()
    history = archive.wait_covered()
    check.equal("it has one history, with every write", (history["history"], exported_revision(archive, "--as-of=latest")),
                (1, load.acknowledged[-1][1]))
    for archiver in archivers:
        archiver.stop()


def retention(run, check, made):
    archive = archives.Archive(run, "retention")
    load = Load(made.members[0], 20)
    archiver = archive.follow(made.endpoints, "--base-every=500ms", "--retain=1s")
    first = archive.wait_covered()["bases"][0]

    def objects(pattern):
        return [path for path in glob.glob(f"{archive.location}/**", recursive=True) if pattern in path and os.path.isfile(path)]

    check("a base has pieces", objects(first["id"]))
    cluster.wait_until("the first base is removed", lambda: not objects(first["id"]))
    history = archive.newest()
    check("the window stays restorable from a verified base",
          history["from_ms"] <= archives.now_ms() - 1000 and history["bases"][0]["verified_ms"] > 0, history)
    archiver.stop()
    load.stop()
    verifies(check, "after retention", archive)

    damaged = archive.newest()["bases"]
    for base in damaged:
        os.truncate(objects(base["id"])[0], 100)
    put(made.members[0])
    archiver = archive.follow(made.endpoints, "--base-every=500ms", "--retain=1s")
    archiver.wait_logged("verification failed")
    cluster.wait_until("the damaged bases expire", lambda: not any(objects(base["id"]) for base in damaged))
    check("a failed verification is counted", archiver.metrics()['synod_archive_failures_total{activity="verify"}'] >= 1)
    archiver.stop()
    verifies(check, "after damaged bases have expired", archive)


def outage_during_verification(run, check, made):
    archive = archives.Archive(run, "interrupted")
    archiver = archive.follow(made.endpoints)
    base = cluster.wait_until("the first base is verified", lambda: (found := archive.newest())["verified_ms"] and found["bases"][0])
    archiver.stop()
    folder, = glob.glob(f"{archive.location}/base/*/*{base['id']}")
    os.rename(folder, archive.location + "-away")
    os.symlink(archive.key_file, folder)
    check.equal("verify during an outage: exit code", archive.command("verify").returncode, 4)
    put(made.members[0])
    archiver = archive.follow(made.endpoints, "--base-every=1s", "--retain=15m")
    archiver.wait_logged("verifying the archive", 2)
    log = archiver.log()
    os.remove(folder)
    os.rename(archive.location + "-away", folder)
    archiver.wait_logged("verified the archive")
    check("an outage is retried, and is not a failed verification",
          "cannot access the archive" in log and "verification failed" not in log, log)
    archiver.stop()


def wrong_clocks(run, check):
    """The member and the archiver share a wrong clock, so neither can correct the other. archive_fault_test.py has the other cases."""
    archive, clock = archives.Archive(run, "clocks"), pathlib.Path(run.folder, "clock")
    variables = archives.wrong_clock(run, clock)
    made = archives.start_member(run, variables, name="clock-cluster")
    flags = "--base-every=1s", "--retain=15m"
    archiver = archive.follow(made.endpoints, *flags, variables=variables)
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    first = archive.newest()["bases"][0]["id"]
    for story, days, restarts in ("ahead", 30, False), ("behind", -30, False), ("ahead since a restart", 30, True):
        if restarts:
            archiver.stop()
        archives.set_clock(clock, days * 86400)
        if restarts:
            archiver = archive.follow(made.endpoints, *flags, variables=variables)
        cluster.wait_until("a wrong time is verified",
                           lambda: abs((archive.newest()["verified_ms"] or archives.now_ms()) - archives.now_ms()) > 10**9)
        number = archive.newest()["history"]
        archives.set_clock(clock, 0)
        cluster.wait_until("a new history", lambda number=number: archive.newest()["history"] > number and archive.newest().get("to_ms"))
        revision = put(made.members[0])
        moment = archives.now_ms() + 1
        time.sleep(0.3)
        latest = put(made.members[0])
        archive.wait_covered()
        check.equal(f"{story}: afterwards, a time and `latest` are right",
                    [exported_revision(archive, f"--as-of={when}") for when in (f"@{moment / 1000:.3f}", "latest")], [revision, latest])
        check("the metrics claim no future time", archiver.metrics()["synod_archive_covered_timestamp_seconds"] <= time.time())
        check.equal("nothing has expired", archive.histories()[0]["bases"][0]["id"], first)
    archiver.stop()
    made.stop()


def idle_after_a_write(run, check, made):
    """An idle archiver flushes only at every sixth interval."""
    archive = archives.Archive(run, "idle")
    archiver = archive.follow(made.endpoints, "--flush-interval=1s")
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    revision, written_ms = put(made.members[0]), archives.now_ms()
    history = archive.wait_covered(written_ms)
    check("a write that is followed by idleness is covered before the idle flush",
          history["revision"] == revision and history["to_ms"] < written_ms + 5000, history)
    archiver.stop()


def outage_and_signal(run, check, made):
    member = made.members[0]
    archive = archives.Archive(run, "outage")
    archiver = archive.follow(made.endpoints)
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    archiver.process.send_signal(signal.SIGSTOP)
    folders = [path for path in glob.glob(archive.location + "/*") if os.path.isdir(path)]
    for folder in folders:
        os.rename(folder, folder + "-away")
        os.symlink(archive.key_file, folder)
    archiver.process.send_signal(signal.SIGCONT)
    revision, written_ms = put(member), archives.now_ms()
    cluster.wait_until("several failures", lambda: archiver.metrics()['synod_archive_failures_total{activity="bucket"}'] >= 3)
    check("an outage stops the coverage", archiver.metrics()["synod_archive_covered_timestamp_seconds"] * 1000 < written_ms)
    for folder in folders:
        os.remove(folder)
        os.rename(folder + "-away", folder)
    history = archive.wait_covered()
    check.equal("the history continues after it", (history["history"], history["revision"]), (1, revision))
    cluster.wait_until("the end is logged, which follows the write to the archive", lambda: "accessible again" in archiver.log())
    check.equal("the outage and its end are logged once",
                [archiver.log().count(words) for words in ("cannot access the archive", "accessible again")], [1, 1])
    with open(os.path.join(cluster.ROOT, "doc/operations/metrics.md"), encoding="utf-8") as page, \
            open(os.path.join(cluster.ROOT, "packaging/monitoring/archive-rules.yml"), encoding="utf-8") as rules:
        served = {name.split("{")[0] for name in archiver.metrics()}
        check.equal("metrics.md explains its metrics", set(re.findall(r"synod_archive_\w+", page.read())), served)
        check.equal("the alerts use only those", set(re.findall(r"synod_archive_\w+", rules.read())) - served, set())
    archiver.stop()

    archiver = archive.follow(made.endpoints, "--flush-interval=1m")
    archive.wait_covered()
    revision, written_ms = put(member), archives.now_ms()
    check.equal("SIGTERM: exit code", archiver.stop(), 0)
    history = archive.newest()
    check("it has covered the last write", history["to_ms"] >= written_ms and history["revision"] == revision, history)


def errors_and_users(run, check, made):
    member = made.members[0]
    archive = archives.Archive(run, "users")
    connection = ["--endpoints", member.endpoint, *([f"--cacert={made.profile.ca}"] if made.profile else [])]

    def refuses(story, code, words, *flags):
        done = archive.command("run", *connection, *flags)
        check(f"{story}: exit code {code} and the cause", done.returncode == code and words in done.stderr, done)

    refuses("no key", 2, "--no-encryption", "--key-file=")
    refuses("too many bases", 2, "raise --base-every", "--base-every=1m")
    refuses("months typed as minutes", 2, "m is minutes", "--retain=6m")
    done = archives.Archive(run, "url", "http://user:hunter2@127.0.0.1/x").command("list")
    check("the password in a mistaken URL is not shown",
          done.returncode == 1 and "s3://" in done.stderr and "hunter2" not in done.stderr, done)
    refuses("a metrics URL with TLS", 2, "--listen-metrics-url", "--listen-metrics-url=https://127.0.0.1:1")
    if not made.profile:
        for words in (f"user add {ROOT.login}", "role add root", "user grant-role root root", f"user add {APP.login}", "auth enable"):
            synod(run, *words.split(), *connection)
    refuses("no user", 1, "needs the root role")
    refuses("a user without root", 1, "needs the root role", f"--user={APP.login}")
    refuses("a wrong password", 1, "authentication failed", "--user=root:wrong")
    refuses("a wrong key", 1, "key", "--key-file", archives.Archive(run, "other").key_file)
    archiver = archive.follow(made.endpoints, f"--user={ROOT.login}")
    archive.wait_covered()
    synod(run, "user", "add", "root2:secret", *connection, f"--user={ROOT.login}")
    member.stop()
    member.start()
    check.equal("root logs in again after the member's restart", archive.wait_covered()["history"], 1)
    member.kill()
    check.equal("SIGTERM without a cluster: exit code", archiver.stop(), 0)


def slow_link(run, check):
    """One entry takes twice the timeout to arrive."""
    def relay(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(10000):
                target.sendall(data)
                time.sleep(len(data) / 100000)

    def accept():
        with contextlib.suppress(OSError):
            while near := listener.accept()[0]:
                far = socket.create_connection(("127.0.0.1", member.client_port))
                for ends in (near, far), (far, near):
                    threading.Thread(target=relay, args=ends, daemon=True).start()

    member, = run.cluster(size=1, name="slow-link").start().members
    with socket.create_server(("127.0.0.1", *run.take_ports(1))) as listener:
        threading.Thread(target=accept, daemon=True).start()
        endpoint = member.endpoint.replace(str(member.client_port), str(listener.getsockname()[1]))
        api.SECURED[endpoint] = api.SECURED.get(member.endpoint)
        archive = archives.Archive(run, "slow")
        archiver = archive.follow([endpoint], "--timeout=5s")
        cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
        put(member, run.random.randbytes(1000000))
        archive.wait_covered(archives.now_ms())
        check("a response that keeps arriving does not time out", "no response in time" not in archiver.log(), archiver.log())
        archiver.stop()


def test(run):
    check = cluster.Checks()
    made = run.cluster(size=1).start()
    for story in outage_and_signal, outage_during_verification, idle_after_a_write, retention, kills, errors_and_users:
        if run.arguments.only in story.__name__:
            story(run, check, made)
    for story in slow_link, wrong_clocks, new_histories, failover_and_disaster, *cluster.by_level([], [], [forgotten_digests]):
        if run.arguments.only in story.__name__:
            story(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", default="", help="run only the parts whose names contain this")
    cluster.main(test, parser.parse_args())
