#!/usr/bin/python3
"""An export of an earlier time has the last users, roles, tokens and authentication switch, and a restore names its users."""
import json
import os
import pathlib
import shutil
import subprocess
import sys
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import backups
import cluster
from archive_exports import as_of, export, exported, instant

ROOT = "--user=root:pw"


class Site:
    """One member with a Consul port, and its archive."""

    def __init__(self, run, name):
        self.run, [self.port] = run, run.take_ports(1)
        self.cluster = run.cluster(size=1, name=name, plain=True, extra=[f"--listen-consul-urls=http://127.0.0.1:{self.port}"]).start()
        self.member, self.archive = self.cluster.members[0], archives.Archive(run, f"{name}-archive")

    def attempt(self, line, login=ROOT, stdin=""):
        return subprocess.run([self.run.binary, *line.split(), "--endpoints", self.member.endpoint, "--timeout=60s", login], input=stdin,
                              capture_output=True, text=True, cwd=self.run.folder, env=self.run.environment(), check=False)

    def do(self, *lines, stdin=""):
        for line in lines:
            done = self.attempt(line, stdin=stdin)
            if done.returncode != 0:
                raise cluster.Failure(f"{line}: {done.stderr}")
        return done.stdout

    def enable(self):
        self.do("user add root", stdin="pw\n")
        self.do("user grant root root", "auth enable")

    def token(self, user):
        return json.loads(self.do(f"user token add {user} --json"))

    def accepts(self, token):
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}/v1/catalog/nodes", headers={"X-Consul-Token": token["secret"]})
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60):
                return True
        except urllib.error.HTTPError as error:
            if error.code != 403:
                raise
            return False

    def follow(self, archive=None):
        archive = archive or self.archive
        archiver = archive.follow(self.cluster.endpoints, ROOT)
        archive.wait_covered()
        return archiver

    def finish(self, archiver):
        archiver.archive.wait_covered()
        archiver.stop()

    def replace(self, path=None):
        """Starts again from a backup, or empty. Returns what the restore has printed."""
        self.member.kill()
        shutil.rmtree(self.member.data)
        flag = dict(zip(self.member.flags(), self.member.flags()[1:], strict=False))
        names = "--name", "--data-dir", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls"
        said = path and backups.tool(self.run, self.run.binary, "snapshot", "restore", path, *(f"{name}={flag[name]}" for name in names))
        self.member.start()
        self.cluster.wait_healthy()
        return said


def changes(result):
    return {(change["change"], change.get("name")) for change in result["access_changes"]}


def revocations(run, check):
    site = Site(run, "revoked")
    site.enable()
    site.do("user add leaver", "user add app", "user add demoted", stdin="old\n")
    site.do("role add apps", "role add gone", "role grant apps readwrite a", "role grant apps readwrite b", "user grant app apps",
            "user grant leaver apps", "user grant demoted root", "put a good")
    old = site.token("root")
    archiver = site.follow()
    earlier = as_of(instant())
    site.do("user passwd app", "user add joiner", stdin="new\n")
    site.do("put a bad", "user delete leaver", "user revoke demoted root", "role revoke apps b", "role delete gone",
            f"user token delete {old['id']}")
    check("a user cannot make itself root", site.attempt("user grant app root", "--user=app:new").returncode != 0)
    new = site.token("root")
    site.finish(archiver)
    wanted = {("user_deleted", "leaver"), ("user_added", "joiner"), ("user_password", "app"), ("user_roles", "demoted"),
              ("role_permissions", "apps"), ("role_deleted", "gone"), ("token_deleted", old["id"]), ("token_added", new["id"])}

    def allowed():
        tries = ("leaver:old", "a"), ("app:old", "a"), ("app:new", "a"), ("app:new", "b"), ("demoted:old", "a")
        return ([f"{login} {key}" for login, key in tries if site.attempt(f"put {key} x", f"--user={login}").returncode == 0] +
                [name for name, token in (("old", old), ("new", new)) if site.accepts(token)])

    said = site.archive.command("export", "out.db", earlier).stdout
    check("the export says what differs", "Deleted users: leaver\n" in said and "--old-users" in said, said)
    check.equal("the latest state differs in nothing", changes(exported(site.archive, "--as-of=latest")), set())
    check.equal("--old-users changes nothing", changes(exported(site.archive, earlier, "--old-users")), set())
    said = site.replace("out.db")
    check("a restore names the users, and warns of agents", "users: app, demoted, leaver, root." in said and "agents" in said, said)
    check.equal("--old-users brings back the old access", allowed(), ["leaver:old a", "app:old a", "demoted:old a", "old"])
    result = exported(site.archive, earlier)
    check.equal("the changes", (changes(result), result["access_incomplete"]), (wanted, False))
    site.replace("out.db")
    check("the data is the earlier one", "good" in site.do("get a"))
    check.equal("only the last access works", allowed(), ["app:new a", "new"])

    archiver = site.follow()
    site.do("user delete demoted")
    site.finish(archiver)
    wanted = wanted - {("user_roles", "demoted")} | {("user_deleted", "demoted")}
    check.equal("a deletion after a restore counts", changes(exported(site.archive, earlier)), wanted)
    check.equal("also for the end of the earlier history", changes(exported(site.archive, "--as-of=latest", "--history=1")),
                {("user_deleted", "demoted")})
    other_clusters(run, check, site, earlier, wanted)


def other_clusters(run, check, site, earlier, wanted):
    site.replace()
    site.enable()
    site.finish(site.follow())
    done = export(site.archive, earlier)
    check.equal("a cluster that began empty does not count", changes(json.loads(done.stdout)), wanted)
    check("the export says so", "history 3 is of another cluster" in done.stderr, done.stderr)
    site.do("snapshot save foreign.db")
    elsewhere = Site(run, "elsewhere")
    elsewhere.replace("foreign.db")
    elsewhere.finish(elsewhere.follow(site.archive))
    check.equal("nor does the restore of other data", changes(exported(site.archive, earlier)), wanted)
    elsewhere.replace("out.db")
    elsewhere.do("user delete joiner")
    elsewhere.finish(elsewhere.follow(site.archive))
    check.equal("a restore on other hosts counts", changes(exported(site.archive, earlier)), wanted - {("user_added", "joiner")})
    site.member.kill()
    elsewhere.member.kill()


def switch_and_damage(run, check):
    site = Site(run, "opened")
    site.do("user add first", "user add second", "user add third", "user add root", stdin="pw\n")
    archiver = site.follow()
    earlier = as_of(instant())
    site.do("user delete first", "user grant root root", "auth enable")
    token = site.token("root")
    site.finish(archiver)
    archiver = site.follow()
    chunk = site.archive.wait_covered()["chunks"]
    site.do("user delete second")
    site.finish(archiver)
    wanted = {("auth_enabled", None), ("user_deleted", "first"), ("user_roles", "root"), ("token_added", token["id"])}
    os.truncate(pathlib.Path(site.archive.location, f"log/00000001/{chunk:012}"), 60)
    done = export(site.archive, earlier, "--force")
    result = json.loads(done.stdout)
    check.equal("the changes before a damaged chunk count", (changes(result), result["access_incomplete"]), (wanted, True))
    check("the export warns of the rest", "may lack changes of users" in done.stderr, done.stderr)
    check("without --force, it is refused", export(site.archive, earlier).returncode == 1)
    shutil.copy(f"{run.folder}/out.db", f"{run.folder}/closed.db")

    site.do("user delete third")
    os.truncate(pathlib.Path(site.archive.location, f"log/00000001/{site.archive.newest()['chunks']:012}"), 60)
    site.finish(site.follow())
    result = exported(site.archive, earlier)
    check.equal("the history after a gap counts", (len(site.archive.histories()), changes(result), result["access_incomplete"]),
                (2, wanted | {("user_deleted", "second"), ("user_deleted", "third")}, False))
    site.replace("closed.db")
    check("authentication stays enabled", site.attempt("get a", "--user=").returncode != 0)
    check("the first token of a cluster without other Consul data works", site.accepts(token))
    site.member.kill()


def test(run):
    check = cluster.Checks()
    revocations(run, check)
    switch_and_damage(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
