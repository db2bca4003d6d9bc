#!/usr/bin/python3
"""The record of applied descriptions stops outdated checkouts, and lets current ones and pipelines pass.

ssh and the install script are apply_ssh.py's stand-ins. deploy_test.py has real hosts.
"""
import json
import os
import pathlib
import pty
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import apply_ssh
import cluster
from apply_site import says

FAST = {"ETCD_BCRYPT_COST": "4"}
REPLACED = "was replaced by another at 20"


class Checkouts:
    def __init__(self, run):
        self.run, self.check, self.operator = run, cluster.Checks(), apply_ssh.Operator(run)
        self.site, self.home = self.operator.site, pathlib.Path(run.folder)

    def copy(self, name, *without):
        shutil.rmtree(self.home / name, ignore_errors=True)
        shutil.copytree(self.home / "prod", self.home / name, ignore=shutil.ignore_patterns(*without))

    def edit(self, name, old, new):
        path = self.home / name / "cluster.yaml"
        assert old in path.read_text(), old
        path.write_text(path.read_text().replace(old, new))

    def apply(self, name, *flags, typed=None):
        """With `typed`, its standard input is a terminal."""
        keyboard, terminal = pty.openpty()
        os.write(keyboard, f"{typed}\n".encode())
        done = subprocess.run([os.path.abspath(self.run.binary), "apply", name, *flags], env=self.operator.environment(), cwd=self.home,
                              stdin=terminal if typed else subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=180, check=False)
        os.close(keyboard)
        os.close(terminal)
        return done.returncode, done.stdout

    def may_write(self, prefix):
        return prefix in self.site.client("role", "get", "app")[1].split()

    def copies(self):
        return [pathlib.Path(self.site.data(number), "applied") for number in (1, 2, 3)]

    def newest(self):
        def agreed():
            numbers = {path.read_text().split()[1] if path.exists() else None for path in self.copies()}
            return len(numbers) == 1 and numbers.pop()
        return int(cluster.wait_until("all members have saved the same record", agreed))

    def restart(self, *numbers, **variables):
        self.site.kill(*numbers)
        self.site.start(*numbers, more={**FAST, **variables})
        cluster.wait_until("the members serve", lambda: all(self.site.client("member", "list", at=n)[0] == 0 for n in (1, 2, 3)))


def new_cluster(c):
    c.site.start(1, 2, 3, more=FAST)
    says(c.check, "bootstrap", c.apply("prod", "--bootstrap"), 0)
    c.site.settle()
    says(c.check, "a rollout", c.apply("prod", "--ssh"), 0, "Done: the cluster has")
    c.check.equal("the record has one entry", c.newest(), 1)
    c.check.equal("and the store is unused", json.loads(c.site.client("get", "", "--prefix", "--json")[1])["header"]["revision"], 1)
    c.check("the record has no password", c.site.password("app") not in c.copies()[0].read_text())
    c.edit("prod", "{readwrite: [app/], read: [shared/]}", "{read: [shared/], readwrite: [app/]}  # a comment")
    c.site.command("init", c.site.folder, "--renew")
    c.apply("prod")
    c.check.equal("comments, order and certificates make no entry", c.newest(), 1)


def replaced(c):
    c.copy("stale")
    c.edit("prod", "[app/]", "[app/, jobs/]")
    says(c.check, "a current checkout is not asked", c.apply("prod", typed="no"), 0, "done: grant")
    c.newest()
    c.restart(1, 2, 3)
    (c.home / "stale/secrets/app.password").write_text("never applied\n")
    for flags in ["--prune"], ["--prune", "--dry-run"], ["--ssh"], ["--ssh", "--prune"]:
        says(c.check, f"a replaced description is refused with {flags}", c.apply("stale", *flags, typed="yes"), 1, REPLACED, "git pull")
    says(c.check, "a run that only compares says so, and succeeds", c.apply("stale"), 0, REPLACED, "Nothing was changed")
    c.check.equal("none changes anything", (c.may_write("jobs/"), c.newest()), (True, 2))
    shutil.copy(c.home / "prod/secrets/app.password", c.home / "stale/secrets")
    c.edit("prod", "[app/, jobs/]", "[app/]")
    says(c.check, "an edit that waits for --prune", c.apply("prod"), 0, "Nothing was changed")
    c.check.equal("is not recorded", c.newest(), 2)
    says(c.check, "a current checkout may revert", c.apply("prod", "--prune"), 0, "done: revoke")
    c.edit("stale", "[app/]", "[app/, jobs/]")
    says(c.check, "an equal hash does not name the newest entry", c.apply("stale"), 1, REPLACED)
    says(c.check, "--overwrite goes back", c.apply("stale", "--overwrite"), 0, "done: grant")
    says(c.check, "which outdates the other checkout", c.apply("prod", "--prune"), 1, REPLACED)
    says(c.check, "the chart's runs are exempt", c.apply("prod", "--prune", "--leaving=", "--dry-run"), 0, "revoke")
    for name in "cluster.yaml", "bootstrapped":
        shutil.copy(c.home / "stale" / name, c.home / "prod")


def outdated_edit(c):
    c.copy("stale")
    c.edit("prod", "[app/, jobs/]", '[app/, "new\\nline/"]')
    c.edit("prod", "client-port", "load-balancer: lb.example.com\nclient-port")
    says(c.check, "a colleague applies changes", c.apply("prod", "--ssh", "--prune"), 0)
    c.edit("stale", "[shared/]", "[shared/, more/]")
    lost = "take away user app: write on prefix new", "bring back user app: write on prefix jobs/"
    says(c.check, "an outdated edit lists what it would undo, and asks", c.apply("stale", "--prune", typed="no"), 1, *lost, "Type yes")
    says(c.check, "without a terminal it drops no load balancer", c.apply("stale", "--ssh"), 1, "take away load balancer lb.example.com")
    c.check("neither changes anything", not c.may_write("jobs/") and not c.may_write("more/"))
    result = c.apply("stale")
    says(c.check, "but it changes permissions, with a warning", result, 0, "warning", lost[1], "done: grant read on prefix more/")
    c.check("which has only what this run does", "take away" not in result[1], result)
    says(c.check, "that run does not make it current", c.apply("stale", "--ssh", "--prune"), 1, lost[0], "load balancer")
    says(c.check, "a confirmation does", c.apply("stale", "--ssh", "--prune", typed="yes"), 0, "done: revoke")
    c.edit("stale", "[shared/, more/]", "[shared/]")
    says(c.check, "so it may revert", c.apply("stale", "--prune"), 0, "done: revoke")
    for name in "cluster.yaml", "bootstrapped":
        shutil.copy(c.home / "stale" / name, c.home / "prod")


def secrets(c):
    c.copy("stale")
    c.site.write("secrets/app.password", "second\n")
    says(c.check, "a password is changed", c.apply("prod", "--set-passwords"), 0, "done: set the password")
    newest = c.newest()
    says(c.check, "old secrets do not bring the old one back", c.apply("stale", "--set-passwords"), 1, "secrets were replaced")
    shutil.copy(c.home / "prod/bootstrapped", c.home / "stale")
    says(c.check, "after a pull it is named", c.apply("stale", "--set-passwords", typed="no"), 1,
         "earlier version of the password of user app")
    says(c.check, "a run that leaves it passes", c.apply("stale", "--ssh"), 0, "user app cannot log in")
    c.copy("locked-out")
    (c.home / "locked-out/secrets/root.password").write_text("outdated\n")
    c.edit("locked-out", "settings:\n", "settings:\n  audit-log: admin\n")
    says(c.check, "a wrong password of root restarts no member", c.apply("locked-out", "--ssh"), 1, "m1 was not restarted")
    says(c.check, "as a dry run says", c.apply("locked-out", "--ssh", "--dry-run"), 0, "would change no settings")
    says(c.check, "and outdates no checkout", c.apply("prod", "--ssh"), 0)
    c.copy("partial", "app.password", "peer-ca.*", "*.key")
    says(c.check, "so does one that lacks secrets", c.apply("partial"), 0)
    c.check.equal("neither adds an entry", c.newest(), newest)
    c.site.command("init", str(c.home / "other"), "m1=localhost")
    trusted = c.site.read("secrets/peer-ca.crt")
    c.site.write("secrets/peer-ca.crt", trusted + (c.home / "other/secrets/peer-ca.crt").read_text())
    c.apply("prod")
    c.check.equal("nor do CAs that are not installed", c.newest(), newest)
    says(c.check, "a CA is added", c.apply("prod", "--ssh"), 0)
    c.site.write("secrets/peer-ca.crt", trusted)
    says(c.check, "former CAs are refused even in a current checkout", c.apply("prod", "--ssh"), 1, "earlier version of the CAs in")
    says(c.check, "except with --overwrite", c.apply("prod", "--ssh", "--overwrite"), 0)


def pipeline(c):
    def job(count, *flags):
        c.copy("job", "bootstrapped")
        c.edit("job", "settings:\n", f"settings:\n  snapshot-count: {count}\n")
        shutil.copy(c.home / "job/cluster.yaml", c.home / f"{count}.yaml")
        return c.apply("job", "--ssh", *flags)
    says(c.check, "a fresh clone adds a setting", job(1000), 0)
    says(c.check, "but does not replace one blindly", job(2000), 1, "take away setting snapshot-count=1000", "--previous")
    says(c.check, "it names the previous description", job(2000, "--previous=1000.yaml"), 0)
    (c.home / "never.yaml").write_text((c.home / "2000.yaml").read_text().replace("count: 2000", "count: 2500"))
    says(c.check, "or several", job(3000, "--previous=never.yaml,2000.yaml,1000.yaml"), 0)
    says(c.check, "a job can be repeated", job(3000, "--previous=2000.yaml"), 0)
    says(c.check, "an earlier one cannot", job(2000, "--previous=1000.yaml"), 1, REPLACED)
    says(c.check, "a revert needs --overwrite", job(2000, "--previous=3000.yaml"), 1, REPLACED)
    says(c.check, "an outdated branch is refused", job(4000, "--previous=2000.yaml"), 1, "take away setting snapshot-count=3000")
    says(c.check, "a missing file is an error", job(3000, "--previous=missing"), 2, "cannot read missing")
    says(c.check, "an invalid one is ignored", job(3000, "--previous=/dev/null"), 0, "ignoring --previous")
    says(c.check, "the operator takes over again", c.apply("prod", "--ssh", "--overwrite"), 0)


def interleaved(c):
    def grant(name, prefix):
        c.edit(name, "readwrite: [", f"readwrite: [{prefix}, ")
    c.copy("stale")
    grant("prod", "one/")
    c.apply("prod")
    c.newest()
    c.site.kill(1, 2, 3)
    for prefix in "two/", "three/":
        grant("stale", prefix)
        c.apply("stale", "--ssh", "--timeout=1ms")
    c.restart(1, 2, 3)
    says(c.check, "the entries of an outage hide none that only the members have", c.apply("stale", "--ssh", "--prune", typed="no"), 1,
         "take away user app: write on prefix one/")
    says(c.check, "and the current checkout goes on", c.apply("prod", "--ssh"), 0)
    c.copy("colleague")
    grant("colleague", "four/")
    meanwhile = c.operator.mark(2, "meanwhile")
    meanwhile.write_text(f"'{os.path.abspath(c.run.binary)}' apply '{c.home}/colleague'")
    says(c.check, "a rollout notices a run in between", c.apply("prod", "--ssh", "--prune"), 1, REPLACED, "Nothing more was changed")
    meanwhile.unlink()
    c.check("and does not undo it", c.may_write("four/"))
    c.edit("prod", "users:\n", "users:\n  web: {read: [web/]}\n")
    c.apply("prod", "--ssh", "--overwrite")
    grant("colleague", "five/")
    known = (c.home / "colleague/bootstrapped").read_text()
    c.apply("colleague")
    c.check.equal("a checkout that lacks a newer user stays outdated", (c.home / "colleague/bootstrapped").read_text(), known)
    c.apply("prod", "--overwrite")
    c.copy("tokenless")
    c.edit("tokenless", "token:", "#token:")
    says(c.check, "a dry run needs no token", c.apply("tokenless", "--ssh", "--dry-run"), 0)


def damage(c):
    newest = c.newest()
    c.site.kill(1, 2)
    c.copies()[0].write_bytes(b"\0\xff")
    c.copies()[1].write_text(re.sub(r"^(\S+) \d+", rf"\1 {newest + 5}", c.copies()[1].read_text()))
    c.restart(1, 2)
    says(c.check, "damaged copies are ignored", c.apply("prod"), 0, "damaged record of m2")
    c.check.equal("and replaced", c.newest(), newest + 6)
    c.site.kill(1, 2, 3)
    for path in c.copies():
        path.unlink()
    c.restart(1, 2, 3, ETCD_QUOTA_BACKEND_BYTES="1024")
    cluster.wait_until("the store is full", lambda: "space" in c.site.client("put", "a", "x" * 2000)[1])
    c.apply("prod")
    c.check.equal("the numbers go on without any copy, and under NOSPACE", c.newest(), newest + 7)
    says(c.check, "a rollout says that writes are refused", c.apply("prod", "--ssh"), 0, "refuses writes", "Done, except")


def archive_key(c):
    c.site.command("init", c.site.folder, "--archive", "/srv/first", "--archive-host", apply_ssh.ARCHIVER)
    says(c.check, "an archiver is added", c.apply("prod", "--ssh"), 0)
    c.copy("stale")
    (c.home / "prod/secrets/archive.key").unlink()
    c.site.write("cluster.yaml", re.sub(r"(?m)^archive-key-sha256:.*\n", "", c.site.read("cluster.yaml")))
    c.edit("prod", "/srv/first", "/srv/second")
    says(c.check, "its key is changed", c.apply("prod", "--ssh"), 0)
    c.edit("stale", "/srv/first", "/srv/second")
    says(c.check, "an outdated checkout's key is refused", c.apply("stale", "--ssh"), 1, "earlier version of the archive key")


def test(run):
    c = Checkouts(run)
    for part in new_cluster, replaced, outdated_edit, secrets, archive_key, pipeline, interleaved, damage:
        part(c)
    c.check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
