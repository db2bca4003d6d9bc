#!/usr/bin/python3
"""The Go module's topics, barriers, fenced commits and connection settings, and the instructions of its README."""
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import applications
import backups
import cluster

ENTRIES = 150


class Rig:
    def __init__(self, run):
        self.driver = applications.build_go("go", "./internal/driver")
        self.run, self.check, self.made = run, cluster.Checks(), run.cluster().start()

    def start(self, *words, **variables):
        return applications.Application(self.made, [*self.driver, *map(str, words)], **variables)

    def synod(self, *words):
        return applications.synod(self.made, *words)

    def wait_arrivals(self, barrier, count):
        cluster.wait_until(f"{count} parties wait", lambda: int(self.synod("get", f"{barrier}/", "--prefix", "--count-only")) == count)


def readme(rig):
    """Builds and runs the README's program outside the checkout."""
    page = Path(cluster.ROOT, "go/README.md").read_text()
    folder = Path(rig.run.folder, "program")
    folder.mkdir()
    (folder / "main.go").write_text(re.search(r"```go\n(package main.*?)```", page, re.DOTALL)[1])
    commands = re.search(r"```sh\n(.*?)```", page, re.DOTALL)[1].replace("/path/to/synod", cluster.ROOT)
    done = subprocess.run(["bash", "-ec", f'go() {{ "$0" "$@"; }}\ngo mod init program\n{commands}go build -buildvcs=false',
                           applications.GO], cwd=folder, capture_output=True, text=True, check=False)
    if rig.check("the README's program builds", done.returncode == 0, done.stderr):
        program = applications.Application(rig.made, [str(folder / "program")])
        cluster.wait_until("it commits its job", lambda: rig.synod("get", "app/sizes/", "--prefix", "--count-only").strip() == "1")
        rig.check.equal("and stops cleanly", (program.stop(), program.process.returncode), ([], 0))


def queues(rig):
    check = rig.check
    check.equal("a push succeeds", rig.start("push", "app/q", "job").end(), ["ok"])
    check("and creates a queue", "until-done" in rig.synod("queue", "show", "app/q"))
    rig.synod("queue", "set", "app/q", "--hold=3s")
    first = rig.start("commit", "app/q")
    first.wait_for("started")
    first.process.send_signal(signal.SIGSTOP)
    second = rig.start("commit", "app/q")
    second.wait_for("started")
    first.process.send_signal(signal.SIGCONT)
    first.wait_for("context")
    first.type("stale")
    first.wait_for("commit")
    check.equal("a worker that has lost its job is told, and cannot commit", first.stop(), ["started", "context lost", "commit lost", "ok"])
    second.type("current")
    second.wait_for("commit")
    check.equal("the current one can", second.stop(), ["started", "commit ok", "ok"])
    check.equal("its result is stored", rig.synod("get", "app/results/", "--prefix", "--value-only").split(), ["current"])


def frozen_member(rig):
    """Three followers and three parties, so that each member is likely to have some."""
    check, made = rig.check, rig.made
    reader = rig.start("get", "app/key")
    followers = [rig.start("follow", "app/events", "0-0") for _ in range(3)]
    parties = [rig.start("barrier", "app/slow", 4, 2) for _ in range(3)]
    rig.wait_arrivals("app/slow", 3)
    publisher = rig.start("publish", "app/events", ENTRIES)
    followers[0].wait_for("20")
    killed = made.leader()
    killed.kill()
    killed.start()
    made.wait_healthy()
    frozen = made.leader()
    frozen.send(signal.SIGSTOP)
    reads = len(reader.lines)
    reader.wait_for("", reads + 20)
    slowest = max(map(int, reader.stop()[:-1]))
    check(f"a read leaves a frozen member within 15 s: {slowest} ms", slowest < 15000)
    parties.append(rig.start("barrier", "app/slow", 4, 2))
    check.equal("all parties pass both phases", [party.end() for party in parties], [["passed 1", "passed 2", "ok"]] * 4)
    check.equal("the publisher succeeds", publisher.end(), ["ok"])
    for follower in followers:
        follower.wait_for(str(ENTRIES - 1))
        check.equal("a follower gets each entry once, in order", follower.stop(), [*map(str, range(ENTRIES)), "cancelled", "ok"])
    frozen.send(signal.SIGCONT)
    made.wait_healthy()


def barriers(rig):
    check = rig.check
    party = rig.start("barrier", "app/b", 2, 1)
    rig.wait_arrivals("app/b", 1)
    check.equal("a party that is cancelled says so", party.stop(), ["cancelled"])
    check.equal("and has withdrawn", rig.synod("get", "app/b/", "--prefix", "--count-only").strip(), "0")

    party = rig.start("barrier", "app/b", 2, 1)
    rig.wait_arrivals("app/b", 1)
    wrong = rig.start("barrier", "app/b", 3, 1).end()
    check("another number of parties is an error", wrong[0].startswith("error") and "parties" in wrong[0], wrong)
    rig.synod("barrier", "open", "app/b")
    earlier, party = party, rig.start("barrier", "app/b", 2, 1)
    check.equal("a party of the run before a reset gets an error", earlier.end(), ["reset"])

    lease = rig.synod("get", "app/b/", "--prefix", "--keys-only").strip().rpartition("#")[2]
    rig.synod("lease", "revoke", lease)
    rig.wait_arrivals("app/b", 1)
    rig.synod("barrier", "arrive", "app/b", "--parties=2")
    check.equal("a party whose lease ends arrives again, and passes with the command line", party.end(), ["passed 1", "ok"])
    check.equal("a late party passes at once", rig.start("barrier", "app/b", 2, 1).end(), ["passed 1", "ok"])


def removals(rig):
    first, _ = (rig.synod("topic", "publish", "app/log", body).strip() for body in "ab")
    rig.synod("topic", "delete", "app/log")
    rig.synod("topic", "publish", "app/log", "c")
    follower = rig.start("follow", "app/log", first)
    follower.wait_for("c")
    rig.check.equal("a follower is told of a removal, and can go on", follower.stop(), ["lost", "c", "cancelled", "ok"])


def restore(rig):
    rig.synod("topic", "publish", "app/ledger", "kept")
    backup = os.path.join(rig.run.folder, "backup.db")
    rig.made.as_root("snapshot", "save", backup)
    rig.synod("topic", "publish", "app/ledger", "taken back")
    follower = rig.start("follow", "app/ledger", "0-0")
    follower.wait_for("taken back")
    rig.made.stop()
    for member in rig.made.members:
        shutil.rmtree(member.data)
    backups.restore(rig.run, rig.made, backup)
    for member in rig.made.members:
        member.start()
    rig.made.wait_healthy()
    rig.synod("topic", "publish", "app/ledger", "new")
    follower.wait_for("new")
    rig.check.equal("a follower is told of a restore", follower.stop(), ["kept", "taken back", "rewound", "new", "cancelled", "ok"])


USUAL = readme, queues, barriers, removals, frozen_member, restore
PARTS = {part.__name__: part for part in USUAL}


def test(run):
    rig = Rig(run)
    for name in run.arguments.part or [part.__name__ for part in USUAL]:
        cluster.say(name)
        PARTS[name](rig)
    rig.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--part", action="append", choices=PARTS, help="only this part; may be repeated (default: all)")
    cluster.main(test, parser.parse_args())
