#!/usr/bin/python3
"""A rolling upgrade under load from the last release to this build, the rolling rollback, and the end of the upgrade.

Upgrade and rollback run twice: with etcd clients only, and then with Redis streams and
ZooKeeper as well. No acknowledged write is lost, no read is stale (verdict.py), no file format changes, and the cluster
version stays at the floor. In mixed clusters, members of each release recover from an empty disk, and the engine changes.
After `synod upgrade finish`, the last release refuses to start, and changes nothing.
Clusters without load are rolled back too, after an idle period and after a snapshot.
"""
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import fixture
import jute
import verdict
from clients import PREFIX, Client, Leaseholder, Operation, Prober, Watcher
from key_sets import keys_of, names, put
from protocol_load import StreamLoad, ZnodeLoad
from releases import release

IDLE_S = 4  # long enough for the records that a member writes when its log is quiet
FLOOR = 10  # the last release's newest cluster version


class Upgrade:
    def __init__(self, run, made, old):
        self.run, self.made, self.prober = run, made, Prober(made, run.random.random())
        self.programs = {"old": [old, "serve"], "new": run.server}
        self.loads, self.zookeeper = [], False
        self.formats = None  # as the old version writes them

    def install(self, member, version, empty=False):
        self.stop(member)
        if empty:
            shutil.rmtree(member.data)
        self.start(member, version)
        if empty:
            cluster.wait_until(f"{member.name} votes again",
                               lambda: not getattr(member.status(), "isLearner", True))
        for load in self.loads:
            load.await_progress()
        cluster.say(f"  {member.name} runs the {version} version{' on an empty disk' if empty else ''}")

    def start(self, member, version):
        self.run.server = self.programs[version]
        if self.zookeeper:
            jute.start(member)
        else:
            member.start()
        self.prober.must_write()
        self.made.wait_healthy()

    def stop(self, member):
        """Stops it once it has written a new snapshot, and checks the formats of its files."""
        slot = cluster.wait_until(f"the status of {member.name}", lambda: member.status(5, patient=True)).raftAppliedIndex
        cluster.wait_until(f"a new snapshot at {member.name}", lambda: fixture.newest_snapshot(member)[0] > slot)
        member.stop()
        found = fixture.formats(member)
        found["log"] = found["log"][-1:]  # older segments stay until they are trimmed
        self.formats = self.formats or found
        if found != self.formats:
            raise cluster.Failure(f"the formats of {member.name} changed from {self.formats} to {found}")

    def roll(self, version):
        """Installs the version on every member, the leader last."""
        leader = self.made.leader()
        for member in sorted(self.made.members, key=lambda member: member is leader):
            self.install(member, version)

    def attempt(self, *words, at=None):
        """Runs the new release's command, and returns its exit code and output."""
        done = subprocess.run([self.run.binary, *words, "--endpoints", (at or self.made.members[0]).endpoint, "--timeout=30s"],
                              text=True, capture_output=True, check=False)
        return done.returncode, (done.stdout + done.stderr).strip()

    def command(self, *words):
        code, text = self.attempt(*words)
        if code != 0:
            raise cluster.Failure(f"synod {' '.join(words)}: {text}")
        cluster.say(f"  {text}")

    def expect(self, wanted_code, wanted_text, *words, at=None):
        code, text = self.attempt(*words, at=at)
        if code != wanted_code or wanted_text not in " ".join(text.split()):
            raise cluster.Failure(f"synod {' '.join(words)} exited with {code}, and said: {text}")

    def with_keys(self):
        one, two, three = self.made.members
        self.stop(one)
        if self.formats["cluster version"] != [FLOOR]:
            raise cluster.Failure(f"the last release does not bootstrap at the floor: {self.formats}")
        self.start(one, "new")
        cluster.wait_until("a new member finds a cluster with old ones healthy", lambda: self.attempt("status")[0] == 0, pause=0.5)
        self.command("member", "engine", "raft")
        self.install(two, "new")
        self.command("limit", "set", "--host", "192.0.2.1", "--writes", "1")  # leaves a file that the old release must read
        self.expect(1, f"first start this release on {three.name}", "upgrade", "finish")
        self.expect(1, "start that release on every member first", "upgrade", "finish", at=three)
        self.install(three, "new")
        self.large("put", "new")
        self.roll("old")
        self.large("get", "new")

    def with_all_protocols(self):
        one, two, three = self.made.members
        self.zookeeper = True
        for member in self.made.members:
            member.stop()
            self.start(member, "old")
        self.loads = [kind(self.made.members, self.run.arguments.seed) for kind in (StreamLoad, ZnodeLoad)]
        for load in self.loads:
            load.start()
            load.await_progress()
        self.install(one, "new")
        self.install(two, "new")
        self.install(three, "old", empty=True)  # only new members can send it a snapshot
        self.command("member", "engine", "multipaxos")
        self.install(three, "new")
        self.roll("old")
        self.install(one, "new", empty=True)  # only old members can

    def large(self, verb, name):
        """Writes or reads a value that is large enough to be compressed. The history's check covers it."""
        key = f"{PREFIX}large-{name}"
        cluster.wait_until(f"a {verb} of a large value", lambda: self.prober.perform(
            Operation(self.prober.put(key, padding=4000) if verb == "put" else {"get": key}), 5).outcome == "ok")

    def finish(self):
        self.large("put", "old")
        self.roll("new")
        self.large("get", "old")
        self.expect(0, "run `synod upgrade finish`", "status")
        for _ in range(2):
            self.expect(0, f"Cluster version: {FLOOR + 1}", "upgrade", "finish")
        self.formats["cluster version"] = [FLOOR + 1]
        if "upgrade finish" in self.attempt("status")[1]:
            raise cluster.Failure("the status still asks to finish the upgrade")
        self.stop(self.made.members[1])
        refuse_old_release(self.made.members[1], self.programs["old"], self.run)
        self.start(self.made.members[1], "new")


def refuse_old_release(member, old, owner):
    """The stopped member's directory has what the old release does not know. It says so, and changes nothing."""
    def contents():
        return {path: path.read_bytes() for path in pathlib.Path(member.data).rglob("*")
                if path.is_file() and path.name != "lock"}  # which has the process ID
    before = contents()
    owner.server = old
    member.start()
    cluster.wait_until(f"{member.name} ends", lambda: not member.alive())
    if not any(words in member.log_tail(3) for words in ("use a newer one", "written by a newer version")):
        raise cluster.Failure(f"{member.name} ended for another reason:\n{member.log_tail()}")
    after = contents()
    if changed := [str(path) for path in before.keys() | after.keys() if before.get(path) != after.get(path)]:
        raise cluster.Failure(f"the old release changed {changed}")
    cluster.say(f"  {member.name} cannot go back any more")


def cluster_version(run, member):
    done = subprocess.run([run.binary, "status", "--json", "--endpoints", member.endpoint], capture_output=True, check=False)
    return json.loads(done.stdout).get("cluster_version")


def without_a_voter(run, old):
    """The cluster is upgraded while a voter is down. The removal of that voter reaches it, although it is old."""
    old = [old, "serve"]
    made = run.cluster(name="absent", server=old).start()
    one, two, three = made.members
    three.stop()
    for member in one, two:
        member.stop()
    made.server = run.server
    for member in one, two:
        member.start()
    cluster.wait_until("the upgraded members serve", lambda: cluster_version(run, one) == FLOOR, pause=0.2)
    cluster.wait_until("the removal", lambda: subprocess.run(
        [run.binary, "member", "remove", three.name, "--endpoints", one.endpoint], capture_output=True, check=False).returncode == 0)
    put(one, [b"written-after-the-removal"])
    made.server = old
    three.start()
    cluster.wait_until("the old member leaves", lambda: not three.alive(), 120)
    if "permanently removed" not in three.log_tail(5) or any(
            b"written-after-the-removal" in path.read_bytes() for path in pathlib.Path(three.data).rglob("*") if path.is_file()):
        raise cluster.Failure(f"{three.name} got a later write, or ended for another reason:\n{three.log_tail()}")
    # Only the log has the raise, because no snapshot has been written since.
    subprocess.run([run.binary, "upgrade", "finish", "--timeout=30s", "--endpoints", one.endpoint], capture_output=True, check=True)
    one.stop()
    refuse_old_release(one, old, made)
    made.stop()


def quiet_rollback(run, old, size, killed):
    """All members are rolled back at once, so that no peer can make up for a log that the old version misreads."""
    old = [old, "serve"]
    made = run.cluster(size=size, name=f"quiet-{size}-{killed}", extra=["--snapshot-count", "100"], server=old).start()
    written = set()

    def restart(server):
        for member in made.members:
            member.kill() if killed else member.stop()
        made.server = server
        made.start()

    for when, count in (("an idle period", 5), ("a snapshot", 250)):
        restart(run.server)
        keys = names(when.encode(), count)
        put(made.members[0], keys)
        written |= keys
        if count > 100:
            cluster.wait_until("snapshots", lambda: all(fixture.newest_snapshot(member)[0] >= 100 for member in made.members))
        time.sleep(IDLE_S)
        restart(old)
        for member in made.members:
            if keys_of(member) != written or member.status(5, patient=True).isLearner or "has no vote" in member.log_tail(1000):
                raise cluster.Failure(f"{member.name} lost writes or its vote in a rollback after {when}:\n{member.log_tail(20)}")
        cluster.say(f"  a cluster of {size} is {'killed' if killed else 'stopped'} and rolled back after {when}")
    made.stop()


def test(run):
    old = run.arguments.old or release()
    cluster.side_by_side([lambda: without_a_voter(run, old), *(
        lambda size=size, killed=killed: quiet_rollback(run, old, size, killed) for size in (1, 3) for killed in (False, True))], 300)
    new = run.server
    run.server = [old, "serve"]
    made = run.cluster(extra=["--snapshot-count", "100"]).start()
    run.server = new
    endpoints = [(m.name, m.endpoint) for m in made.members]
    watcher = Watcher(endpoints, str(run.arguments.seed))
    workers = [Client(endpoints, i, str(run.arguments.seed)) for i in range(1, 7)]
    workers.append(Leaseholder(endpoints, 100, str(run.arguments.seed)))
    for thread in [watcher, *workers]:
        thread.start()
    upgrade = Upgrade(run, made, old)
    tally = verdict.Tally()
    try:
        upgrade.with_keys()
        upgrade.with_all_protocols()
        upgrade.finish()
        verdict.wait_acknowledged(workers, 200)
    finally:
        verdict.stop([*workers, *upgrade.loads])
    upgrade.prober.write_through_each()
    for load in upgrade.loads:
        load.verify()
    verdict.conclude(run, made, [upgrade.prober, *workers], watcher, tally)
    cluster.say(f"longest wait for a write {upgrade.prober.longest * 1000:.0f} ms; {tally}")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
