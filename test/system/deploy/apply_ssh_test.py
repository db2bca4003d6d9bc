#!/usr/bin/python3
"""`synod apply --ssh` visits the hosts in a safe order, stops at the first failure, and passes no name or path to a shell.

The members are real. ssh and scp are stand-ins that run the remote command in a directory for each host, where a stand-in
for the install script records its arguments. deploy_test.py uses real sshd and systemd.
"""
from __future__ import annotations

import fcntl
import json
import os
import pathlib
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import apply_site
import cluster
from apply_ssh import ARCHIVER, Operator


def first_runs(operator: Operator, check: cluster.Checks) -> None:
    site = operator.site
    site.command("init", site.folder, "--archive", "/srv/archive", "--archive-host", ARCHIVER)
    done = operator.apply("--bootstrap", "--dry-run")
    check("a dry run names the hosts, and visits none",
          done.returncode == 0 and done.stdout.count("would install") == 4 and not operator.runs, done)
    down = operator.mark(2, "down")
    done = operator.apply("--bootstrap")
    check("a bootstrap ends at once if a host is unreachable", done.returncode == 1 and "m2 (" in done.stderr, done)
    down.unlink()
    site.start(1, 2, 3, more={"ETCD_ELECTION_TIMEOUT": "3000", "ETCD_BCRYPT_COST": "4"})
    done = operator.apply("--bootstrap", "--json")
    check.equal("JSON stays alone on standard output", json.loads(done.stdout)["installed"], ["m1", "m2", "m3", "archiver"])


def guards(operator: Operator, check: cluster.Checks) -> None:
    site = operator.site
    site.start(3, more={"ETCD_ELECTION_TIMEOUT": "3000", "ETCD_BCRYPT_COST": "4"})
    site.settle()
    mute = operator.mark(2, "mute")
    done = operator.apply()
    check("and passes its consent on", done.returncode == 0 and sum("--may-stop yes" in line for line in operator.runs) == 1, done)
    mute.unlink()
    down = [operator.mark(number, "down") for number in (1, 3)]
    done = operator.apply()
    check("without the locks of most hosts, it restarts no member", done.returncode == 1 and "rule out another run" in done.stderr, done)
    for path in down:
        path.unlink()
    for path in operator.hosts.glob(f"{apply_site.host(2)}/synod-apply-*"):
        with path.open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            done = operator.apply("--timeout", "1s")
        check(f"it waits for the lock {path.suffix or 'of a run'}",
              (done.returncode, operator.runs) == (4, []) and path.name in done.stderr, done)
    check.equal("there are two", len(list(operator.hosts.glob(f"{apply_site.host(2)}/synod-apply-*"))), 2)
    site.kill(3)


def dry_runs(operator: Operator, check: cluster.Checks) -> None:
    site = operator.site
    description = site.read("cluster.yaml")
    site.write("cluster.yaml", description.replace("settings:\n", "settings:\n  snapshot-cuont: 5\n"))
    check.equal("a dry run rejects a misspelled setting", operator.apply("--dry-run").returncode, 2)
    apply_site.says(check, "and a run without --ssh names it", site.apply(), 0, "snapshot-cuont")
    site.write("cluster.yaml", description.replace("users:\n", "users:\n  new: {read: [new/]}\n"))
    done = operator.apply("--dry-run")
    check("a dry run plans a user that has no password yet", done.returncode == 0 and "add user new" in done.stdout, done)
    site.write("cluster.yaml", description)


def reminders(operator: Operator, check: cluster.Checks) -> None:
    site = operator.site
    description, password = site.read("cluster.yaml"), site.read("secrets/archiver.password")
    site.write("secrets/archiver.password", "outdated\n")
    done = operator.apply()
    check("a password that fails is not installed",
          done.returncode == 1 and 9 not in operator.visited() and "--set-passwords" in done.stderr, done)
    site.write("secrets/archiver.password", password)
    site.write("cluster.yaml", description.replace(ARCHIVER, apply_site.host(8)).replace("[app/]", '[app/, app/*, "a/, b/"]'))
    done = operator.apply()
    check("the former archiver is named", done.returncode == 1 and f"the former archiver on {ARCHIVER}," in done.stderr, done)
    check.equal("doubtful prefixes get a warning", re.findall(r'check the prefix "(.*?)"', done.stderr), ["app/*", "a/, b/"])
    site.write("cluster.yaml", description)
    operator.apply("--prune")
    site.write("cluster.yaml", re.sub("  m2: .*\n", "", description))
    done = operator.apply("--json")
    check("a member that is no longer described is named", "No longer described: m2" in json.loads(done.stdout)["next"][0], done)
    site.write("cluster.yaml", f"client-certificates: true\n{description}")
    fails = operator.mark(2, "fails")
    told = [operator.apply()]
    fails.unlink()
    told += [operator.apply(), operator.apply()]
    check.equal("users' new certificates are named until a run has succeeded",
                [(done.returncode, "Users have new certificates" in done.stdout) for done in told], [(1, True), (0, True), (0, False)])
    site.write("cluster.yaml", description)


def later_runs(operator: Operator, check: cluster.Checks) -> None:
    site = operator.site
    site.client("member", "rank", "m3", "0")
    site.client("member", "rank", "m2", "0")
    cluster.wait_until("m1 leads", lambda: re.search(r"m1 +leader", site.client("status")[1]), 120, 0.5)
    site.kill(3)
    done = operator.apply()
    check.equal("a stopped host comes first, the leader last, and then the archiver", (done.returncode, operator.visited()),
                (0, [3, 2, 1, 9]))
    check("no script gets --force", all("--by-apply" in line and "--force" not in line for line in operator.runs), operator.runs)
    down = operator.mark(3, "down")
    done = operator.apply()
    check("an unreachable host is skipped, and fails the run",
          (done.returncode, operator.visited()) == (1, [2, 1, 9]) and "m3 (" in done.stderr, done)
    down.unlink()
    fails = operator.mark(2, "fails")
    done = operator.apply()
    check("the first failed script ends the run", (done.returncode, operator.visited()) == (1, [3, 2]) and "m2" in done.stderr, done)
    fails.unlink()
    needed = operator.mark(2, "needed")
    done = operator.apply("--overwrite")
    check("a member that must not stop holds up no other host, and fails the run",
          (done.returncode, operator.visited()) == (1, [3, 2, 1, 9]) and "m2 was not restarted" in done.stderr, done)
    check("--overwrite keeps that guard", all("--force" not in line for line in operator.runs))
    needed.unlink()
    mute = operator.mark(2, "mute")
    done = operator.apply()
    check("apply asks the cluster for a script that gets no answer",
          (done.returncode, operator.visited()) == (1, [3, 2, 1, 9]) and "no further failure is safe" in done.stderr, done)
    mute.unlink()
    vanishes = operator.mark(2, "vanishes")
    vanishes.write_text(str(site.processes[2].pid))
    done = operator.apply()
    check("a member that clients can no longer reach ends the run",
          (done.returncode, operator.visited()) == (1, [3, 2]) and "m2 no longer answers" in done.stderr, done)
    vanishes.unlink()
    site.start(2, more={"ETCD_ELECTION_TIMEOUT": "3000", "ETCD_BCRYPT_COST": "4"})
    apply_site.says(check, "it returns", site.apply(), 0)
    guards(operator, check)
    dry_runs(operator, check)
    reminders(operator, check)
    site.client("member", "remove", "m3")
    operator.apply()
    check.equal("a host that was removed is not started", sorted(operator.visited()), [1, 2, 9])
    site.write("secrets/root.password", "outdated\n")
    done = operator.apply()
    check("the members are installed even if root cannot log in", done.returncode == 1 and {1, 2} <= set(operator.visited()), done)
    check("but keep the hash of the password that works, and do not restart unchecked",
          all("--keep-root-hash --may-stop no" in line for line in operator.runs) and "root's password" in done.stderr, done)


def test(run: cluster.Run) -> None:
    operator, check = Operator(run), cluster.Checks()
    first_runs(operator, check)
    later_runs(operator, check)
    check.equal("no copy stays on a host", list(operator.hosts.glob("*/.synod-apply")), [])
    check.equal("the directory's name was never run", list(pathlib.Path(run.folder).rglob("injected")), [])
    check("ssh's checks of host keys stay as they are", not re.search("(?i)hostkey|knownhosts", (operator.hosts / "options").read_text()))
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
