#!/usr/bin/python3
"""A cluster is upgraded member by member while clients use it: from the last release to what was built now.

Nothing acknowledged is lost and nothing read is stale (verdict.py), as in kill_test. On the way members of both
versions teach each other from logs and snapshots, the engine changes, and one member goes back to the old
version, as people do who find something wrong.
"""
import os
import shutil
import subprocess
import sys

import cluster
import verdict
from clients import Client, Leaseholder, Prober, Watcher

# The commit of the last release: members of one release and the next work together. Whoever makes a release
# writes it here.
RELEASE = "e0e83ea7f9"

# A command that came later, so that it waits for the last member; empty if there is none yet.
NEWS = ["user", "add", "somebody", "--no-password"]


def release():
    """Its program, built once from the history."""
    folder = os.path.join(cluster.ROOT, "build", "releases", RELEASE)
    binary = os.path.join(folder, "synod")
    if os.path.exists(binary):
        return binary
    source = os.path.join(folder, "source")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(source)
    cluster.say(f"building {RELEASE}")
    archive = subprocess.run(["git", "-C", cluster.ROOT, "archive", RELEASE], capture_output=True, check=False)
    if archive.returncode != 0:
        return None  # not a whole clone
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    configure = ["cmake", "--preset", "debug"]  # built in a third of the time
    for command in (configure, ["cmake", "--build", "--preset", "debug", "--target", "synod"]):
        done = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise cluster.Failure(f"{RELEASE} does not build:\n{(done.stdout + done.stderr)[-3000:]}")
    shutil.copy(os.path.join(source, "build", "debug", "synod"), binary + ".new")
    os.rename(binary + ".new", binary)
    shutil.rmtree(source)
    return binary


class Upgrade:
    def __init__(self, run, made, old):
        self.run, self.made, self.prober = run, made, Prober(made, run.random.random())
        self.programs = {"old": [old, "serve"], "new": run.server}

    def install(self, member, version, empty=False):
        member.stop()
        if empty:
            shutil.rmtree(member.data)
        self.run.server = self.programs[version]
        member.start()
        self.prober.must_write()
        self.made.wait_healthy()
        if empty:
            cluster.wait_until(f"{member.name} votes again",
                               lambda: not getattr(member.status(), "isLearner", True))
        cluster.say(f"  {member.name} runs the {version} version{' on an empty disk' if empty else ''}")

    def command(self, *words, refused=None, stdin=None):
        """Of the new version, by a member that has it; `refused` with these words, or done."""
        done = subprocess.run([self.run.binary, *words, "--endpoints", self.made.members[0].endpoint],
                              input=stdin, text=True, capture_output=True, check=False)
        text = (done.stdout + done.stderr).strip()
        if (done.returncode == 0) == bool(refused) or (refused or "") not in text:
            raise cluster.Failure(f"synod {' '.join(words)}: {text}")
        cluster.say(f"  {text}")

    def too_late(self, member):
        """The log has what the old version does not know: it says so, and ends."""
        member.stop()
        self.run.server = self.programs["old"]
        member.start()
        cluster.wait_until(f"{member.name} ends", lambda: not member.alive())
        if "use a newer one" not in member.log_tail(1):
            raise cluster.Failure(f"{member.name} ended for another reason:\n{member.log_tail()}")
        cluster.say(f"  {member.name} cannot go back any more")
        self.install(member, "new")

    def story(self):
        one, two, three = self.made.members
        self.install(one, "new")
        cluster.wait_until("a new member finds a cluster with old ones healthy", lambda: subprocess.run(
            [self.run.binary, "status", "--endpoints", one.endpoint], capture_output=True, check=False).returncode == 0, pause=0.5)
        self.install(two, "old", empty=True)  # it learns from both
        self.install(one, "new", empty=True)
        self.command("member", "engine", "raft")
        self.install(two, "new")
        self.install(two, "old")
        self.install(two, "new")
        self.command("member", "engine", "multipaxos")
        self.command("member", "engine", "zab", refused="older version")
        self.command("put", "large", stdin="v" * 4_000_000, refused="older version")
        if NEWS:
            self.command(*NEWS, refused="older version")
        self.install(three, "new")
        if NEWS:
            self.command(*NEWS)
            self.too_late(two)


def test(run):
    old = run.arguments.old or release()
    if old is None:
        cluster.say(f"skipped: the history has no commit {RELEASE}")
        return
    new = run.server
    run.server = [old, "serve"]
    made = run.cluster(extra=["--snapshot-count", "300", "--max-request-bytes", str(4 << 20)]).start()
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
        upgrade.story()
        verdict.wait_acknowledged(workers, 200)
    finally:
        verdict.stop(workers)
    upgrade.prober.write_through_each()
    verdict.conclude(run, made, [upgrade.prober, *workers], watcher, tally)
    cluster.say(f"longest wait for a write {upgrade.prober.longest * 1000:.0f} ms; {tally}")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
