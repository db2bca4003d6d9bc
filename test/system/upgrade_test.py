#!/usr/bin/python3
"""A rolling upgrade under load from the last release to this build, and the rolling rollback.

Both run twice: with etcd clients only, at the lowest cluster version, and then with Redis streams and ZooKeeper as well.
No acknowledged write is lost, no read is stale (verdict.py), and no file format or cluster version changes.
In mixed clusters, members of each version recover from an empty disk, and the engine changes.
If the release lacks a feature, that is turned on last: the cluster version rises only after the last member was upgraded.
Otherwise the release raises the cluster version to the highest, and the upgrade and rollback run once more.
Clusters without load are rolled back too, after an idle period and after a snapshot.
"""
import os
import shutil
import subprocess
import sys
import time

import cluster
import fixture
import jute
import resp
import verdict
from clients import PREFIX, Client, Leaseholder, Operation, Prober, Watcher
from protocol_load import StreamLoad, ZnodeLoad
from recover_test import keys_of, names, put

IDLE_S = 4  # long enough for the records that a member writes when its log is quiet

# The commit of the last release: members of one release and the next work together. Whoever makes a release
# writes it here.
RELEASE = "629a928b"
# The last release without stream expiry.
RELEASE_0_5 = "4d34e5d9"
# The last release that ignores --era, and spells x509 identities as OpenSSL does.
RELEASE_0_4 = "c4d0cfe9"
# Other tests need this build as a member that has Consul's API, but is too old for agents.
BEFORE_0_4 = "99dc942e"
# Other tests need 0.2.0 as a member that is too old for Consul's API, sharding and compression.
RELEASE_0_2 = "4733f3a"

# Flags that must not raise the version of an existing cluster. Every member has them after its first start.
IGNORED = ["--feature-gates=LeaseCheckpoint=true", "--experimental-enable-lease-checkpoint"]

# For each release, the flags of the first start, which keep a new cluster at version 1.
BOOTSTRAP = {commit: ["--value-compression=off"] for commit in (RELEASE, RELEASE_0_5, RELEASE_0_4, BEFORE_0_4)} | {RELEASE_0_2: IGNORED}

# Flags that turn on a feature which the release lacks. It waits for the last member, and then rules out a rollback.
NEWS = {RELEASE_0_2: ["--lease-checkpoint-interval=100ms"]}


@cluster.exclusively("release")
def release(commit=RELEASE_0_2):
    """Its program, built once from the history."""
    folder = os.path.join(cluster.ROOT, "build", "releases", commit)
    binary = os.path.join(folder, "synod")
    if os.path.exists(binary):
        return binary
    archive = shutil.which("git") and subprocess.run(["git", "-C", cluster.ROOT, "archive", commit], capture_output=True, check=False)
    if not archive or archive.returncode != 0:
        cluster.skip(f"commit {commit} is not in this clone: run git fetch --unshallow, or pass --old BINARY")
    source = os.path.join(folder, "source")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(source)
    cluster.say(f"building {commit}")
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    # The cheapest build. Warnings are off, because a newer compiler must not reject a released source tree.
    configure = ["cmake", "--preset", "quick", "-DSYNOD_OPTIMIZE=-O0;-g0;-w", "-DCMAKE_C_FLAGS_RELEASE="]
    for command in (configure, ["cmake", "--build", "--preset", "quick", "--target", "synod"]):
        done = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise cluster.Failure(f"{commit} does not build:\n{(done.stdout + done.stderr)[-3000:]}")
    shutil.copy(os.path.join(source, "build", "quick", "synod"), binary + ".new")
    os.rename(binary + ".new", binary)
    shutil.rmtree(source)
    return binary


class Upgrade:
    def __init__(self, run, made, old):
        self.run, self.made, self.prober = run, made, Prober(made, run.random.random())
        self.programs = {"old": [old, "serve", *IGNORED], "new": [*run.server, *IGNORED]}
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
        self.formats = self.formats or found
        if found != self.formats:
            raise cluster.Failure(f"the formats of {member.name} changed from {self.formats} to {found}")

    def roll(self, version):
        """Installs the version on every member, the leader last."""
        leader = self.made.leader()
        for member in sorted(self.made.members, key=lambda member: member is leader):
            self.install(member, version)

    def command(self, *words):
        """Of the new version, by a member that has it."""
        done = subprocess.run([self.run.binary, *words, "--endpoints", self.made.members[0].endpoint],
                              text=True, capture_output=True, check=False)
        text = (done.stdout + done.stderr).strip()
        if done.returncode != 0:
            raise cluster.Failure(f"synod {' '.join(words)}: {text}")
        cluster.say(f"  {text}")

    def set_limit(self, old):
        """Leaves a file of limits on the members, which the old release must read or ignore after the rollback."""
        if self.run.arguments.release not in (BEFORE_0_4, RELEASE_0_2):
            self.command("limit", "set", "--host", "192.0.2.1", "--writes", "1")
            return

        def output(*words):
            return subprocess.run([self.run.binary, *words, "--endpoints", self.made.members[0].endpoint],
                                  text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False).stdout
        cluster.wait_until("a limit reaches the new members only", lambda: all(
            text in output("limit", "set", "--host", "192.0.2.1", "--writes", "1")
            for text in (f"missed {old.name}: it runs an older release", "in effect on 2 of 3")), pause=0.5)

    def era_is_refused(self, old):
        """An old member must not make a change with a wrong --era, even if it cannot check the flag."""
        reason = "cannot check --era" if self.run.arguments.release in (RELEASE_0_4, BEFORE_0_4, RELEASE_0_2) else "has changed the cluster"
        done = subprocess.run([self.run.binary, "member", "remove", old.name, "--force", "--era=9999", "--endpoints", old.endpoint],
                              text=True, capture_output=True, check=False)
        if done.returncode != 1 or reason not in done.stderr:
            raise cluster.Failure(f"--era at the old version: {done}")

    def too_late(self, member):
        """The log has what the old version does not know: it says so, and ends."""
        member.stop()
        self.run.server = self.programs["old"]
        member.start()
        cluster.wait_until(f"{member.name} ends", lambda: not member.alive())
        if not any(words in member.log_tail(1) for words in ("use a newer one", "written by a newer version")):
            raise cluster.Failure(f"{member.name} ended for another reason:\n{member.log_tail()}")
        cluster.say(f"  {member.name} cannot go back any more")
        self.start(member, "new")

    def with_keys(self):
        one, two, three = self.made.members
        self.install(one, "new")
        if self.formats["cluster version"] != [1]:
            raise cluster.Failure(f"a rise of the cluster version would not show: the old version already has {self.formats}")
        cluster.wait_until("a new member finds a cluster with old ones healthy", lambda: subprocess.run(
            [self.run.binary, "status", "--endpoints", one.endpoint], capture_output=True, check=False).returncode == 0, pause=0.5)
        self.command("member", "engine", "raft")
        self.install(two, "new")
        self.set_limit(three)
        self.era_is_refused(three)
        self.install(three, "new")
        cluster.wait_until("a warning that lease checkpoints stay off", lambda: "--lease-checkpoint-interval" in three.log_tail(1000))
        self.roll("old")

    def with_all_protocols(self):
        one, two, three = self.made.members
        # A ZooKeeper listener raises the cluster version. That happens here, while all members run the old release.
        self.zookeeper, self.formats = True, None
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

    def with_compression(self):
        one = self.made.members[0]
        self.stop(one)
        self.run.server = [*self.programs["old"], "--value-compression=lz4"]
        jute.start(one)
        cluster.wait_until("the cluster version rises", lambda: '"cluster-version":8' in one.log_tail(1000))
        self.made.wait_healthy()
        self.formats = {**self.formats, "cluster version": [8]}
        for version in ("new", "old"):
            self.large("put", version)  # written by the version that is about to be replaced
            self.roll(version)
        for version in ("new", "old"):
            self.large("get", version)

    def large(self, verb, name):
        """Writes or reads a value that is large enough to be compressed. The history's check covers it."""
        key = f"{PREFIX}large-{name}"
        cluster.wait_until(f"a {verb} of a large value", lambda: self.prober.perform(
            Operation(self.prober.put(key, padding=4000) if verb == "put" else {"get": key}), 5).outcome == "ok")

    def with_news(self, flags):
        one, two, three = self.made.members
        self.programs["new"] = [*self.programs["new"], *flags]
        self.install(one, "new")
        self.install(two, "new")
        self.made.make_leader(one)
        cluster.wait_until("the leader names the old member", lambda: f"upgrade {three.name} first" in one.log_tail(1000))
        self.install(three, "new")  # checks that the formats are still the old ones

        def raised():
            two.stop()
            version = fixture.formats(two)["cluster version"]
            self.start(two, "new")
            return version > self.formats["cluster version"]
        cluster.wait_until("the cluster version rises", raised, pause=1)
        self.too_late(two)


def quiet_rollback(run, old, size, killed):
    """All members are rolled back at once, so that no peer can make up for a log that the old version misreads."""
    old = [old, "serve", *BOOTSTRAP[run.arguments.release]]
    made = run.cluster(size=size, name=f"quiet-{size}-{killed}", extra=["--snapshot-count", "100"], server=old).start()
    written = set()

    def restart(server):
        for member in made.members:
            member.kill() if killed else member.stop()
        made.server = server
        made.start()

    for when, count in (("an idle period", 5), ("a snapshot", 250)):
        restart([*run.server, *BOOTSTRAP[run.arguments.release]])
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


def expiry_rollback(run, old):
    """Only an EXPIRE that takes effect rules out a rollback to 0.5. Later releases keep the expiry."""
    old, new = ([*program, *BOOTSTRAP[run.arguments.release]] for program in ([old, "serve"], run.server))
    made = run.cluster(size=1, name="expiry", server=new).start()
    member, = made.members

    def expect(commands, wanted):
        answers = resp.Client(member.client_port).pipeline(*commands)
        if answers[-len(wanted):] != wanted:
            raise cluster.Failure(f"{commands}: {answers}")

    def restart(server):
        member.kill()
        made.server = server
        made.start()

    expect(["XADD s 1 f v", "EXPIRE s soon", "EXPIRE none 9", "EXPIRE s 9 XX", "EXPIRE s 9 GT", "PERSIST s", "TTL s"], [0, 0, 0, 0, -1])
    expect(["MULTI", "XADD t 1 f v", "DEL t", "EXPIRE t 9", "EXPIRE s 9 XX", "PERSIST s", "EXEC"], [["1-0", 1, 0, 0, 0]])
    restart(old)
    expect(["XLEN s"], [1])
    restart(new)
    expect(["XADD t 1 f v", "EXPIRE t 9000", "XADD t 2 f v"], ["1-0", 1, "2-0"])
    restart(new if run.arguments.release == RELEASE_0_5 else old)
    expect(["PERSIST t"], [1])
    if run.arguments.release != RELEASE_0_5:
        made.stop()
        return
    member.stop()
    made.server = old
    member.start()
    cluster.wait_until("the old release refuses the data", lambda: not member.alive())
    if not any(words in member.log_tail(1) for words in ("use a newer one", "written by a newer version")):
        raise cluster.Failure(f"{member.name} ended for another reason:\n{member.log_tail()}")
    made.stop()


def test(run):
    commit = run.arguments.release
    old = run.arguments.old or release(commit)
    cluster.side_by_side([lambda size=size, killed=killed: quiet_rollback(run, old, size, killed)
                          for size in (1, 3) for killed in (False, True)], 300)
    if commit in (RELEASE, RELEASE_0_5):
        expiry_rollback(run, old)
    new = run.server
    run.server = [old, "serve", *BOOTSTRAP[commit]]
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
        if commit in NEWS:
            upgrade.with_news(NEWS[commit])
        else:
            upgrade.with_compression()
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
    parser.add_argument("--release", choices=list(BOOTSTRAP), default=RELEASE, help="the commit to upgrade from")
    parser.add_argument("--old", metavar="BINARY", help="that release, if it is built already")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
