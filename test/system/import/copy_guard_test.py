#!/usr/bin/python3
"""Every command that copies data notices a source that is its target, or was restored or replaced, and a finished import
stays finished. The sources are a real etcd, ZooKeeper and Consul."""
import dataclasses
import json
import os
import pty
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_programs
import etcd_api as api
import foreign
import zookeeper_real
from background_command import Command
from copy_sources import Consul, Etcd, Target, ZooKeeper, names

ITSELF = ("is a member of this cluster", "same cluster")
REPLACED = "restored or replaced"


@dataclasses.dataclass
class Copy:
    name: str
    source: type
    words: str  # SOURCE and TARGET stand for the addresses
    follows: bool = True  # otherwise a slow link keeps it running
    once: tuple = ()  # the flags with which it ends by itself


IMPORT = Copy("import", Etcd, "import SOURCE --endpoints TARGET", once=("--once",))
LIVE = Copy("import --live", Etcd, "import SOURCE --live --endpoints TARGET", follows=False)
MIRROR = Copy("make-mirror", Etcd, "make-mirror TARGET --endpoints SOURCE")
ZOOKEEPER = Copy("import zookeeper", ZooKeeper, "import zookeeper SOURCE --endpoints TARGET", once=("--once",))
CONSUL = Copy("import consul", Consul, "import consul http://SOURCE --endpoints TARGET", follows=False)
SPLIT = Copy("shard split", Etcd, "shard split old --endpoints SOURCE --to TARGET")


class Trial:
    def __init__(self, run, check, copy):
        self.run, self.copy, self.checks = run, copy, check
        self.source, self.target = copy.source(run), Target(run)
        self.port = self.source.port_at(self.target)
        self.source.fill("old", 3)

    def check(self, what, holds, detail=""):
        self.checks(f"{self.copy.name}: {what}", holds, detail)

    def words(self, *flags):
        text = self.copy.words.replace("SOURCE", self.source.address).replace("TARGET", self.target.member.endpoint)
        return [*text.split(), "--timeout=20s", *flags]

    def once(self, *flags, stdin=subprocess.DEVNULL):
        done = subprocess.run([self.run.binary, *self.words(*self.copy.once, *flags)], env=self.run.environment(), stdin=stdin,
                              capture_output=True, text=True, timeout=180, check=False)
        self.output = done.stdout
        return done.returncode, done.stdout + done.stderr

    def expect(self, what, flags, status, words=""):
        code, said = self.once(*flags.split())
        self.check(what, code == status and words in said, f"{code}: {said}")

    def begin(self):
        """Returns the command once it has copied the key old0, and before it can end."""
        if not self.copy.follows:
            self.source.fill("pad", 200, 4000)
            self.source.link.slow("source", "command", rate=400_000)
        running = Command(self.run, f"copy-{next(names)}", *self.words())
        if self.copy is CONSUL:
            cluster.wait_until("the first keys", lambda: self.has("old0"))
        else:
            running.says("following" if self.copy.follows else "comparing")
        self.source.link.cut("source", "command")
        return running

    def has(self, name):
        return self.source.get(self.port, name) is not None

    def stops(self, what, running, words):
        self.source.reconnect()
        code, said = running.process.wait(120), running.output()
        self.check(f"it stops {what}", code in (1, 2) and any(one in said for one in words), said)
        self.check("and advises nothing that loses changes", "--rev" not in said and "--replace" not in said, said)
        if self.copy is not LIVE:  # its target serves no clients
            self.check("and keeps the copy", self.has("old0") and not self.has("new0"))

    def alarms(self):
        return list(self.source.server.api.Alarm(api.AlarmRequest(), timeout=60, wait_for_ready=True).alarms)


def own_address(t):
    t.source.put(t.port, "old0", b"kept")
    t.source.link.redirect("source", t.port)
    for flags in [()] if t.copy is MIRROR else [("--check",), ("--replace",) if t.copy in (ZOOKEEPER, CONSUL) else ()]:
        code, said = t.once(*flags)
        t.check(f"it refuses its own cluster with {flags}", code in (1, 2) and any(one in said for one in ITSELF), said)
    t.check("whose data stays", t.source.get(t.port, "old0") == b"kept")
    if t.copy is not MIRROR:
        t.once("--check", "--json")
        t.check("--check --json says that it has failed", json.loads(t.output.splitlines()[-1])["state"] == "failed", t.output)


def moved_address(t):
    running = t.begin()
    t.source.link.redirect("source", t.port)
    t.stops("when the address moves to the target", running, (*ITSELF, REPLACED))


def rebuilt_source(t):
    running = t.begin()
    t.source.replace()
    t.source.fill("new", 250)  # past the revision of the copy
    t.stops("when the source is rebuilt", running, [REPLACED])
    if t.copy is not MIRROR:
        for flags in ["", "--check", *(["--replace"] if t.copy in (ZOOKEEPER, CONSUL) else [])]:
            code, said = t.once(*flags.split())
            t.check(f"and refuses to run again with {flags!r}", code == 1 and (t.copy is LIVE or t.has("old0")), said)
    if t.copy is LIVE:
        t.check("and leaves the new etcd writable", not t.alarms())
    if t.copy in (ZOOKEEPER, CONSUL):
        t.expect("also with the override for newer data", "--overwrite", 1, "--accept=source_replaced")
        t.expect("unless that risk is accepted", "--replace --accept=source_replaced", 0, "done")


def restored_source(t):
    t.source.save()
    t.source.put(t.source.port, "old0", b"lost")
    running = t.begin()
    t.source.replace(restored=True)
    t.source.fill("new", 250)
    t.stops("when the source is restored", running, [REPLACED])
    t.check("with its last change", t.copy is LIVE or t.source.get(t.port, "old0") == b"lost")


def interrupted(t):
    running = t.begin()
    t.source.server.kill()
    t.source.start()
    t.source.put(t.source.port, "later", b"v")
    t.source.reconnect()
    if t.copy.follows:
        cluster.wait_until("it continues after an ordinary restart", lambda: t.has("later"))
        running.process.send_signal(signal.SIGKILL)
    else:
        t.check("it outlasts an ordinary restart", running.process.wait(120) == 0 and t.has("later"), running.output())
        t.target = Target(t.run)
        t.port = t.source.port_at(t.target)
    if t.copy is CONSUL:
        t.begin().process.send_signal(signal.SIGKILL)
        t.source.reconnect()
    if t.copy not in (MIRROR, LIVE):
        t.expect("an interrupted run resumes without a flag", "", 0, "done")


def at_terminal(t, answer):
    ours, theirs = pty.openpty()
    os.write(ours, answer)
    result = t.once("--replace", stdin=theirs)
    os.close(ours)
    os.close(theirs)
    return result


def repeated(t):
    t.expect("the first run", "--replace", 0, "done")
    t.expect("a second one needs --replace", "", 1, "--replace")
    t.source.put(t.source.port, "old1", b"changed at the source")
    with t.source.client(t.port):
        t.expect("which works while clients only read", "--replace", 0, "done")
        t.source.put(t.port, "new0", b"v")
        t.expect("but not once they have written", "--replace", 1, "--overwrite")
    t.check("so their data stays", t.has("new0"))
    code, said = at_terminal(t, b"no\n")
    t.check("with idle data it asks at a terminal", code == 1 and "1 newer" in said and t.has("new0"), said)
    t.expect("and elsewhere says what it deletes", "--replace", 0, "1 newer")
    t.source.put(t.port, "old0", b"overwritten")
    with t.source.client(t.port):
        t.expect("a changed value counts too", "--replace", 1, "--overwrite")
        t.expect("--overwrite overrides the guard", "--overwrite", 0, "done")
    other = Etcd(t.run)
    other.fill("key", 1)
    code = Command(t.run, f"live-{next(names)}", "import", other.address, "--live", "--endpoints", t.target.member.endpoint)
    code.ends(t.checks, "the record blocks no live import", 0, "done")
    t.source.put(t.port, "new0", b"v")
    with t.source.client(t.port):
        t.expect("and outlasts it", "--replace", 1, "--overwrite")


def two_prefixes(t):
    """One application has switched over, while the next one's import is rehearsed."""
    t.source.fill("next", 2)
    t.expect("the first prefix", "--prefix=old", 0)
    t.source.link.heal()
    with t.source.client(t.port):
        t.target.member.http.delete("kv/old1").json()
        t.expect("a deletion is a change", "--prefix=old --replace", 1, "--overwrite")
        t.source.put(t.port, "old0", b"in use")
        t.expect("the second prefix", "--prefix=next", 0)
        t.source.put(t.source.port, "next0", b"changed at the source")
        t.expect("can be repeated", "--prefix=next --replace", 0)
        t.expect("but the first cannot", "--prefix=old --replace", 1, "--overwrite")


def emptied_by_clients(t):
    t.expect("the first run", "", 0)
    t.target.member.http.delete("kv/?recurse").json()
    with t.source.client(t.port):
        t.expect("keys that clients have deleted stay deleted", "", 1, "--overwrite")


def used_while_unfinished(t):
    running = t.begin()
    running.process.kill()
    t.source.reconnect()
    t.source.put(t.port, "new0", b"v")
    with t.source.client(t.port):
        t.expect("a resumed run spares what clients have written", "", 1, "--overwrite")
    t.expect("also after they have disconnected", "", 1, "--replace")
    t.check("so their data stays", t.has("new0"))
    t.expect("until the operator gives it up", "--replace", 0, "1 newer")


def repeated_after_rebuild(t):
    t.expect("the first run", "--replace", 0)
    t.source.replace()
    t.source.fill("new", 1)
    t.source.reconnect()
    t.expect("--replace refuses a rebuilt source, also with idle data", "--replace", 1, REPLACED)


def repeated_after_restore(t):
    t.source.save()
    t.source.put(t.source.port, "old0", b"lost")
    t.expect("the first run", "--replace", 0)
    t.source.replace(restored=True)
    t.source.reconnect()
    t.expect("--replace refuses a restored source", "--replace", 1, REPLACED)


def brief_clients(t):
    t.expect("the first run", "--replace", 0)
    t.source.put(t.port, "new0", b"v")
    running = Command(t.run, f"copy-{next(names)}", *t.words("--replace"))
    cluster.wait_until("its end", lambda: not t.has("old0") or running.process.poll() is not None, pause=0.2)
    running.ends(t.checks, "clients that connect for each request count", 1, "--overwrite")


def restored_with_logins(t):
    """etcd does not answer a token that is newer than its log."""
    for words in "user add root:secret", "user grant-role root root", "auth enable":
        subprocess.run([cluster.DEBIAN_ETCDCTL, "--endpoints", t.source.server.endpoint, *words.split()], check=True, capture_output=True)
    t.source.server.kill()
    shutil.copytree(t.source.server.data, t.source.server.data + ".saved")
    t.source.server.start()
    put = [cluster.DEBIAN_ETCDCTL, "--endpoints", t.source.server.endpoint, "--user=root:secret", "--command-timeout=60s",
           "--dial-timeout=60s", "put"]
    for number in range(10):
        subprocess.run([*put, f"later{number}", "v"], check=True, capture_output=True)
    running = Command(t.run, f"copy-{next(names)}", *t.words("--user=root:secret", "--timeout=5s"))
    running.says("following")
    t.source.server.kill()
    shutil.rmtree(t.source.server.data)
    os.rename(t.source.server.data + ".saved", t.source.server.data)
    t.source.server.start()
    t.stops("when a source with logins is restored", running, [REPLACED])


def resumed_mirror(t):
    running = Command(t.run, f"copy-{next(names)}", *t.words("--rev=5"))
    running.says("following")
    t.source.put(t.port, "old0", b"v")
    t.source.replace()
    t.source.fill("new", 10)
    t.stops("before its first event too", running, [REPLACED])


def finished_then_rebuilt(t):
    t.expect("the first run", "", 0, "done")
    for count in 1, 3:  # below the revision of the switch, and at it
        t.source.replace()
        t.source.fill("new", count)
        t.source.reconnect()
        code, said = t.once()
        t.check("a finished import leaves a rebuilt etcd alone", code == 1 and not t.alarms(), said)


def same_cluster_id(t):
    t.target = Target(t.run, start=False)
    t.target.member.advertised, t.target.made.token = t.source.server.advertised, t.source.made.token
    twin = t.run.cluster(1, name=f"twin-{next(names)}")
    twin.members[0].advertised, twin.token = t.target.member.advertised, t.target.made.token
    for made in twin, t.target.made:
        made.start()
    t.source.put(twin.members[0].client_port, "key", b"v")
    t.source.link.redirect("source", twin.members[0].client_port)
    ids = {one.status(30).header.cluster_id for one in (twin.members[0], t.target.member)}
    code, said = t.once()
    t.check("another cluster with the same ID is a valid source", len(ids) == 1 and code == 0, said)


def slow_link(t):
    t.source.fill("pad", 10, 30_000)
    t.source.link.slow("source", "command", rate=50_000)
    running = Command(t.run, f"copy-{next(names)}", *t.words(*t.copy.once))
    running.says("checking", 2)
    t.check("it shows progress on a slow link", "done" not in running.output())
    running.process.kill()


def full_disk(t):
    """The first endpoint is a follower that has no space left."""
    made = t.run.cluster(3, name=f"full-{next(names)}")
    for member in made.members:
        os.makedirs(member.data)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "none", member.data], check=True)
    leader = made.start().leader()
    full = next(member for member in made.members if member is not leader)
    with open(f"{full.data}/ballast", "wb") as ballast:
        subprocess.run(["cat", "/dev/zero"], stdout=ballast, stderr=subprocess.DEVNULL, check=False)
    t.source.fill("pad", 200, 100_000)  # more than a segment of the log
    t.target.member.endpoint = ",".join([full.endpoint, *(member.endpoint for member in made.members if member is not full)])
    t.expect("it leaves a member whose disk is full", "", 0, "done")
    cluster.wait_until("the status shows the full disk", lambda: "is full" in cluster.http_get(f"{leader.client_url}/status.json", 60)[1])
    t.expect("also if that member is behind from the start", "--check --timeout=5s", 0, "passed")
    made.stop()
    for member in made.members:
        subprocess.run(["umount", member.data], check=True)


TABLE = {
    own_address: [IMPORT, LIVE, MIRROR, ZOOKEEPER, CONSUL, SPLIT],
    same_cluster_id: [IMPORT],
    moved_address: [IMPORT, LIVE, MIRROR, ZOOKEEPER, CONSUL],
    rebuilt_source: [IMPORT, LIVE, MIRROR, ZOOKEEPER, CONSUL],
    restored_source: [IMPORT, LIVE, MIRROR, ZOOKEEPER, CONSUL],
    interrupted: [IMPORT, LIVE, MIRROR, ZOOKEEPER, CONSUL],
    repeated: [ZOOKEEPER, CONSUL],
    two_prefixes: [CONSUL],
    emptied_by_clients: [CONSUL],
    used_while_unfinished: [ZOOKEEPER, CONSUL],
    repeated_after_rebuild: [ZOOKEEPER, CONSUL],
    repeated_after_restore: [ZOOKEEPER, CONSUL],
    brief_clients: [CONSUL],
    restored_with_logins: [MIRROR],
    resumed_mirror: [MIRROR],
    finished_then_rebuilt: [LIVE],
    slow_link: [IMPORT, ZOOKEEPER, CONSUL],
    full_disk: [IMPORT, ZOOKEEPER, CONSUL],
}


def test(run):
    check = cluster.Checks()
    cluster.need_program(cluster.DEBIAN_ETCD)
    for scenario, copies in TABLE.items():
        for copy in copies if run.arguments.only in (None, scenario.__name__) else []:
            cluster.say(f"{scenario.__name__}: {copy.name}")
            trial = Trial(run, check, copy)
            scenario(trial)
            trial.source.server.kill()
            trial.source.link.end()
            trial.target.made.stop()
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", choices=[scenario.__name__ for scenario in TABLE])
    arguments = parser.parse_args()
    foreign.prefetch(zookeeper_real.classpath, consul_programs.consul)
    cluster.in_namespaces("--mount")
    cluster.main(test, arguments)
