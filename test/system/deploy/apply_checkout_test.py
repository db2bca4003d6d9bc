#!/usr/bin/python3
"""A run that changes anything must start from the newest applied description, and apply takes away what it has granted.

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
import releases
from apply_site import says

FAST = {"ETCD_BCRYPT_COST": "4"}
OUTDATED = "does not start from the newest description"
REPLACED = "was applied earlier, and then replaced"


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

    def apply(self, name, *flags, terminal=False, program=None):
        """At a terminal, the operator would confirm anything."""
        keyboard, screen = pty.openpty()
        os.write(keyboard, b"yes\n")
        done = subprocess.run([os.path.abspath(program or self.run.binary), "apply", name, *flags],
                              env={**self.operator.environment(), "LOGNAME": f"{name} operator"}, cwd=self.home,
                              stdin=screen if terminal else subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=180, check=False)
        os.close(keyboard)
        os.close(screen)
        return done.returncode, done.stdout

    def pull(self, name, origin):
        for file in "cluster.yaml", "bootstrapped":
            shutil.copy(self.home / origin / file, self.home / name)

    def roles(self, user):
        """None: there is no such user."""
        code, output = self.site.client("user", "get", user, "--json")
        return sorted(json.loads(output)["roles"]) if code == 0 else None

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
    newest = c.newest()
    c.check.equal("and the store is unused", json.loads(c.site.client("get", "", "--prefix", "--json")[1])["header"]["revision"], 1)
    c.check("the record has no password", c.site.password("app") not in c.copies()[0].read_text())
    c.edit("prod", "{readwrite: [app/], read: [shared/]}", "{read: [shared/], readwrite: [app/]}  # a comment")
    c.site.command("init", c.site.folder, "--renew")
    c.apply("prod")
    c.check.equal("comments, order and certificates make no entry", c.newest(), newest)


def outdated(c):
    c.copy("stale")
    c.edit("prod", "[app/]", "[app/, jobs/]")
    says(c.check, "a current checkout may change the cluster", c.apply("prod"), 0, "done: grant")
    newest = c.newest()
    c.restart(1, 2, 3)
    for flags in ["--prune"], ["--prune", "--dry-run"], ["--ssh"], ["--ssh", "--force"]:
        says(c.check, f"an outdated one is refused with {flags}", c.apply("stale", *flags), 1, OUTDATED, "by prod?operator@", " at 20")
    says(c.check, "a run that only compares says so, and succeeds", c.apply("stale"), 0, OUTDATED, "Nothing was changed")
    c.edit("stale", "[shared/]", "[shared/, more/]")
    for terminal in False, True:
        says(c.check, f"so is an edit that undoes nothing, terminal={terminal}", c.apply("stale", terminal=terminal), 1, OUTDATED)
    c.check.equal("none changes anything", (c.may_write("jobs/"), c.may_write("more/"), c.newest()), (True, False, newest))
    shutil.copy(c.home / "prod/cluster.yaml", c.home / "stale")
    says(c.check, "the newest description may be applied again", c.apply("stale", "--ssh"), 0)
    c.edit("prod", "[app/, jobs/]", "[app/]")
    says(c.check, "an edit that waits for --prune fails", c.apply("prod"), 1, "role app has readwrite on prefix jobs/")
    c.check.equal("is not recorded", c.newest(), newest)
    says(c.check, "a current checkout may revert", c.apply("prod", "--prune"), 0, "done: revoke")
    says(c.check, "which another does not undo", c.apply("stale"), 1, OUTDATED)
    says(c.check, "except with --overwrite", c.apply("stale", "--overwrite"), 0, "done: grant")
    says(c.check, "which outdates the first", c.apply("prod", "--prune"), 1, OUTDATED, "by stale?operator@")
    says(c.check, "the chart's runs are exempt", c.apply("prod", "--prune", "--leaving=", "--dry-run"), 0, "revoke")
    c.pull("prod", "stale")
    c.edit("prod", "[app/, jobs/]", '[app/, "new\\nline/"]')
    fails = c.operator.mark(2, "fails")
    says(c.check, "after a pull a run begins, and is interrupted", c.apply("prod", "--ssh", "--prune"), 1, "has failed on")
    fails.unlink()
    c.edit("prod", '[app/, "new\\nline/"]', "[app/, jobs/]")
    says(c.check, "its correction needs no flag", c.apply("prod", "--ssh", "--prune"), 0)


def access(c):
    users = "  temp: {read: [temp/]}\n  lender: {read: [lent/]}\n  intern: {roles: [root]}\n"
    for words in ("user", "add", "migrated:x"), ("role", "add", "manual"):
        c.site.client(*words)
    c.edit("prod", "users:\n", f"users:\n{users}")
    c.site.command("init", c.site.folder)
    c.copy("stale")
    says(c.check, "users are added", c.apply("prod"), 0, "done: add user temp")
    for user, role in ("intern", "manual"), ("migrated", "lender"):
        c.site.client("user", "grant", user, role)
    c.edit("stale", users, "")
    says(c.check, "an outdated checkout is not told to prune them", c.apply("stale"), 0, OUTDATED)
    c.edit("prod", users, "  intern: {}\n")
    for flags in [], ["--ssh"], ["--dry-run"]:
        result = c.apply("prod", *flags)
        says(c.check, f"access that is no longer listed fails a run with {flags}", result, 1, "--prune", "  user temp,",
             "  user intern: role root")
        c.check("which does not say Done, and names nothing made by hand", not re.search("Done|migrated|manual", result[1]), result)
    says(c.check, "the chart's Job only reports it", c.apply("prod", "--keep-members"), 0, "synod user delete temp")
    says(c.check, "its hook revokes the roles", c.apply("prod", "--prune", "--leaving="), 0, "done: revoke role temp from user temp")
    c.check.equal("and deletes nobody", (c.roles("temp"), c.roles("intern")), ([], ["intern", "manual"]))
    shutil.copy(c.home / "prod/cluster.yaml", c.home / "pruned.yaml")
    c.edit("prod", "  intern: {}\n", users)
    c.apply("prod", "--prune", "--leaving=")
    c.check.equal("so a rollback restores them", (c.roles("temp"), c.roles("intern")), (["temp"], ["intern", "manual", "root"]))
    shutil.copy(c.home / "pruned.yaml", c.home / "prod/cluster.yaml")
    result = c.apply("prod", "--prune")
    says(c.check, "--prune removes it", result, 0, "done: delete user temp", "also has 1 user that apply has not created")
    c.check("and does not suggest deleting the others", "synod user delete" not in result[1], result)
    c.check.equal("they keep what was granted by hand", [c.roles(user) for user in ("temp", "lender", "intern", "migrated")],
                  [None, None, ["intern", "manual"], ["lender"]])
    c.check.equal("a role goes with its user, unless another has it", {"temp", "lender"} & set(c.site.client("role", "list")[1].split()),
                  {"lender"})
    c.site.client("user", "add", "temp:x")
    c.edit("prod", "  intern: {}\n", "")
    c.apply("prod", "--prune")
    c.check.equal("a user that is made again by hand stays", c.roles("temp"), [])


def adopted(c):
    c.site.client("user", "add", "older:x")
    c.site.client("user", "grant", "older", "manual")
    c.edit("prod", "users:\n", "users:\n  older: {roles: [root]}\n")
    c.apply("prod", "--ssh")
    c.check.equal("a user that was made by hand gets its listed roles", c.roles("older"), ["manual", "older", "root"])
    c.edit("prod", "  older: {roles: [root]}\n", "")
    c.apply("prod", "--prune")
    c.check.equal("and loses only those", c.roles("older"), ["manual"])


def secrets(c):
    c.copy("stale")
    c.site.write("secrets/app.password", "second\n")
    says(c.check, "a password is changed", c.apply("prod", "--set-passwords"), 0, "done: set the password")
    newest = c.newest()
    says(c.check, "old secrets do not bring the old one back", c.apply("stale", "--set-passwords"), 1, "lacks the newest version of")
    shutil.copy(c.home / "prod/bootstrapped", c.home / "stale")
    says(c.check, "nor after a pull", c.apply("stale", "--set-passwords"), 1, "lacks the newest version of the password of user app")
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
    says(c.check, "former CAs are refused even in a current checkout", c.apply("prod", "--ssh"), 1,
         "newest version of the CAs in")
    says(c.check, "except with --overwrite", c.apply("prod", "--ssh", "--overwrite"), 0)


def missing_password(c):
    c.copy("colleague")
    c.edit("prod", "users:\n", "users:\n  shop: {read: [shop/]}\n")
    says(c.check, "a new user's password is made up", c.apply("prod", "--ssh", "--set-passwords"), 0, "done: add user shop")
    c.pull("colleague", "prod")
    says(c.check, "a checkout without it may leave it", c.apply("colleague", "--ssh"), 0, "user shop cannot log in")
    says(c.check, "but not replace it", c.apply("colleague", "--ssh", "--set-passwords"), 1, "version of the password of user shop")
    shutil.copy(c.home / "prod/secrets/shop.password", c.home / "colleague/secrets")
    says(c.check, "the remedy works", c.apply("colleague", "--set-passwords"), 0, "Nothing to do")


def pipeline(c):
    def job(count, *flags):
        c.copy("job", "bootstrapped")
        c.edit("job", "settings:\n", f"settings:\n  snapshot-count: {count}\n")
        shutil.copy(c.home / "job/cluster.yaml", c.home / f"{count}.yaml")
        return c.apply("job", "--ssh", *flags)
    shutil.copy(c.home / "prod/cluster.yaml", c.home / "first.yaml")
    says(c.check, "a fresh clone does not show where it starts", job(1000), 1, OUTDATED, "--previous")
    says(c.check, "unless it is told", job(1000, "--previous=first.yaml"), 0)
    says(c.check, "it names the previous description", job(2000, "--previous=1000.yaml"), 0)
    (c.home / "never.yaml").write_text((c.home / "2000.yaml").read_text().replace("count: 2000", "count: 2500"))
    says(c.check, "or several", job(3000, "--previous=never.yaml,2000.yaml,1000.yaml"), 0)
    says(c.check, "a job can be repeated", job(3000, "--previous=2000.yaml"), 0)
    says(c.check, "an earlier one cannot", job(2000, "--previous=1000.yaml"), 1, REPLACED)
    says(c.check, "a revert needs --overwrite", job(2000, "--previous=3000.yaml"), 1, REPLACED)
    says(c.check, "an outdated branch is refused", job(4000, "--previous=2000.yaml"), 1, OUTDATED)
    says(c.check, "a missing file is an error", job(3000, "--previous=missing"), 2, "cannot read missing")
    says(c.check, "an invalid one is ignored", job(3000, "--previous=/dev/null"), 0, "ignoring --previous")
    (c.home / "prod/secrets/app.password").write_text("third\n")
    says(c.check, "a job sets a new password", job(3000, "--previous=2000.yaml", "--set-passwords"), 0, "done: set the password")
    says(c.check, "with it, the revert passes", job(2000, "--previous=3000.yaml", "--overwrite"), 0)
    says(c.check, "and a repeated job does not undo it", job(3000, "--previous=2000.yaml"), 1, REPLACED)
    shutil.copy(c.home / "2000.yaml", c.home / "prod/cluster.yaml")
    c.edit("prod", "count: 2000", "count: 5000")
    says(c.check, "an operator who has pulled the pipeline's commit is refused", c.apply("prod", "--ssh"), 1, OUTDATED)
    says(c.check, "and the remedy works", c.apply("prod", "--ssh", "--previous=2000.yaml"), 0)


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
    says(c.check, "the entries of an outage hide none that only the members have", c.apply("stale", "--ssh", "--prune"), 1, OUTDATED)
    says(c.check, "and the current checkout goes on", c.apply("prod", "--ssh"), 0)
    grant("prod", "ahead/")
    c.apply("prod")
    c.newest()
    c.site.kill(1, 2, 3)
    (c.home / "prod/bootstrapped").write_text(re.sub(r"(?m)^applied .*\n(?=(.*\n)*applied )", "", c.site.read("bootstrapped")))
    says(c.check, "a checkout ahead of the hosts may repair an outage", c.apply("prod", "--ssh", "--timeout=1ms"), 5, "installing m3")
    c.restart(1, 2, 3)
    says(c.check, "and finish afterwards", c.apply("prod", "--ssh"), 0)
    c.copy("colleague")
    grant("colleague", "four/")
    meanwhile = c.operator.mark(2, "meanwhile")
    meanwhile.write_text(f"'{os.path.abspath(c.run.binary)}' apply '{c.home}/colleague'")
    says(c.check, "a rollout notices a run in between", c.apply("prod", "--ssh", "--prune"), 1, OUTDATED, "Nothing more was changed")
    meanwhile.unlink()
    c.check("and does not undo it", c.may_write("four/"))
    c.pull("prod", "colleague")
    c.copy("tokenless")
    c.edit("tokenless", "token:", "#token:")
    says(c.check, "a dry run needs no token", c.apply("tokenless", "--ssh", "--dry-run"), 0)


def retry(c):
    """m1 has got a quota that is too low."""
    def install(quota):
        c.site.write("cluster.yaml", description.replace("settings:\n", f"settings:\n  quota-backend-bytes: {quota}\n"))
        c.site.command("init", c.site.folder)
        c.restart(1)
        (c.operator.hosts / "runs").write_text("")
    description = c.site.read("cluster.yaml")
    c.site.client("put", "large", os.urandom(20000).hex())
    install(8192)
    cluster.wait_until("m1 refuses writes", lambda: "space" in c.site.client("put", "a", "1", at=1)[1])
    says(c.check, "a retry does not spread a bad quota", c.apply("prod", "--ssh"), 1, "m1 already runs with these settings")
    c.check("to any host", len((c.operator.hosts / "runs").read_text().splitlines()) <= 1)
    install(100000000)
    says(c.check, "but its correction is finished", c.apply("prod", "--ssh"), 1, "[3/4] installing", "synod alarm disarm")
    c.site.client("alarm", "disarm")
    c.site.write("cluster.yaml", description)
    says(c.check, "and then writes work", c.apply("prod", "--ssh"), 0)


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
    c.apply("prod", "--overwrite")
    c.check.equal("the numbers go on without any copy, and under NOSPACE", c.newest(), newest + 7)
    for flags in [], ["--ssh"], ["--ssh", "--force", "--overwrite"]:
        result = c.apply("prod", *flags)
        says(c.check, f"a run with {flags} fails while writes are refused", result, 1, "writes are refused", "synod alarm disarm")
        c.check("and does not say Done", not re.search("Done|Nothing to do", result[1]), result)
    for flag in "--leaving=", "--keep-members":
        result = c.apply("prod", flag)
        c.check(f"{flag} does not block the chart's repair", result[0] == 0 and "warning: writes are refused" in result[1]
                and not re.search("Done|Nothing to do", result[1]), result)


def archive_key(c):
    c.site.client("user", "add", "archiver:x")
    c.site.write("cluster.yaml", c.site.read("cluster.yaml") + "archive: /srv/first\n")
    c.apply("prod", "--ssh")
    c.edit("prod", "archive: /srv/first\n", "")
    says(c.check, "an archiver's user that was made by hand is not deleted", c.apply("prod", "--prune"), 1, "synod user delete archiver")
    c.site.client("user", "delete", "archiver")
    c.site.command("init", c.site.folder, "--archive", "/srv/first", "--archive-host", apply_ssh.ARCHIVER)
    says(c.check, "an archiver is added", c.apply("prod", "--ssh"), 0)
    c.copy("stale")
    (c.home / "prod/secrets/archive.key").unlink()
    c.site.write("cluster.yaml", re.sub(r"(?m)^archive-key-sha256:.*\n", "", c.site.read("cluster.yaml")))
    c.edit("prod", "/srv/first", "/srv/second")
    says(c.check, "its key is changed", c.apply("prod", "--ssh"), 0)
    c.edit("stale", "/srv/first", "/srv/second")
    says(c.check, "an outdated checkout's key is refused", c.apply("stale", "--ssh"), 1, OUTDATED)


def last_release(c):
    """It writes the first record, and reads this release's after a rollback."""
    old = releases.release()

    def run_members(program):
        for number in 1, 2, 3:
            c.site.kill(number)
            c.site.start(number, more=FAST, server=[program, "serve"])
        cluster.wait_until("the members serve", lambda: all(c.site.client("member", "list", at=n)[0] == 0 for n in (1, 2, 3)))
    c.edit("prod", "users:\n", "users:\n  early: {}\n  late: {roles: [root]}\n")
    c.site.command("init", c.site.folder)
    c.site.start(1, 2, 3, more=FAST, server=[old, "serve"])
    says(c.check, "the last release bootstraps", c.apply("prod", "--bootstrap", program=old), 0)
    c.site.client("user", "add", "by-hand:x")
    c.copy("stale")
    c.edit("prod", "  early: {}\n", "")
    says(c.check, "and leaves a user", c.apply("prod", "--ssh", program=old), 1, "early")
    c.newest()
    run_members(c.run.binary)
    says(c.check, "its record stops an outdated checkout", c.apply("stale", "--ssh"), 1, OUTDATED)
    c.edit("prod", "late: {roles: [root]}", "late: {}")
    says(c.check, "what it has granted is removed", c.apply("prod", "--ssh", "--prune"), 0,
         "done: delete user early", "done: revoke role root from user late")
    c.check.equal("and the user that was made by hand stays", c.site.client("user", "get", "by-hand")[0], 0)
    c.newest()
    run_members(old)
    says(c.check, "after a rollback, it reads the new record", c.apply("stale", "--ssh", program=old), 1, OUTDATED)
    c.edit("prod", "[app/]", "[app/, jobs/]")
    result = c.apply("prod", "--ssh", program=old)
    c.check("and the current checkout goes on", result[0] == 0 and "warning" not in result[1] and c.may_write("jobs/"), result)
    c.edit("prod", "[app/, jobs/]", "[app/]")
    says(c.check, "with either release", c.apply("prod", "--prune"), 0, "done: revoke")


def test(run):
    c = Checkouts(run)
    parts = new_cluster, outdated, access, adopted, secrets, missing_password, archive_key, pipeline, interleaved, retry, damage
    for part in [last_release] if run.arguments.upgrade else parts:
        part(c)
    c.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--upgrade", action="store_true", help="instead, share the record with the last release")
    cluster.main(test, parser.parse_args())
