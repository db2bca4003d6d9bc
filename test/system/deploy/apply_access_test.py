#!/usr/bin/python3
"""Access that was taken away stays away: after `synod apply --restore`, and on the hosts that `--prune` leaves.

The real install scripts run, on the hosts of install_host.py, which needs root.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from apply_site import says
from install_host import Host, write_program

# Both reach the host whose process is in $HOSTS/ADDRESS/pid. While the file `fail` matches a command, it fails.
SSH = r"""#!/bin/bash
while [ "$1" != -- ]; do [ "$1" != -G ] || exit 0; shift; done
[ -e "$HOSTS/$2/pid" ] || exit 255
! grep -qEf "$HOSTS/fail" <<<"$3" || exit 1
spaces=/proc/$(<"$HOSTS/$2/pid")/ns
exec nsenter --mount=$spaces/mnt --pid=$spaces/pid_for_children env PATH=/run/bin:$PATH sh -c "cd '$HOSTS/$2' && $3"
"""
SCP = r"""#!/bin/bash
while [ "$1" != -- ]; do shift; done
cp -r "$2" "$HOSTS/${3%%:*}/${3#*:}"
find "$2" -type f -printf '%f\n' >>"$HOSTS/${3%%:*}/received"
"""
USERS = """users:
  app: {readwrite: [app/, wide/], roles: [auditor]}
  contractor: {read: [app/]}
"""
CONSUL_PORT = 8500
Result = tuple[int, str]


class Site:
    def __init__(self, run: cluster.Run) -> None:
        self.run, self.home, self.check = run, pathlib.Path(run.folder), cluster.Checks()
        self.logins, self.secrets = self.home / "logins", self.home / "prod/secrets"
        self.logins.mkdir()
        self.fail_on("")
        for name, text in ("ssh", SSH), ("scp", SCP):
            write_program(self.logins / name, text.encode())
        self.environment = {**run.environment(), "HOSTS": str(self.logins), "PATH": f"{self.logins}:{os.environ['PATH']}"}

    def fail_on(self, pattern: str) -> None:
        (self.logins / "fail").write_text(pattern)

    def host(self, number: int, unit: str = "synod") -> Host:
        host = Host(self.run, f"h{number}", unit)
        self.name_host(f"127.0.0.{number}", host)
        return host

    def name_host(self, address: str, host: Host) -> None:
        (self.logins / address).mkdir()
        (self.logins / address / "pid").write_text(str(host.holder.pid))

    def synod(self, *words: str, given: str = "") -> Result:
        done = subprocess.run([self.run.binary, *words], cwd=self.home, env=self.environment, input=given, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=400, check=False)
        return done.returncode, done.stdout

    def apply(self, *flags: str) -> Result:
        return self.synod("apply", "prod", "--ssh", *flags)

    def restore(self, *flags: str) -> Result:
        return self.apply("--restore", "night.db", "--yes", *flags)

    def password(self, user: str) -> str:
        return (self.secrets / f"{user}.password").read_text().strip()

    def client(self, login: str, *words: str, given: str = "") -> Result:
        return self.synod(*words, "--endpoints=https://127.0.0.11:2379", f"--cacert={self.secrets}/client-ca.crt", f"--user={login}",
                          "--timeout=60s", given=given)

    def as_root(self, *words: str, given: str = "") -> str:
        return succeeded(self.client(f"root:{self.password('root')}", *words, given=given))

    def reads(self, login: str, key: str) -> bool:
        code, said = self.client(login, "get", key)
        assert code in (0, 1), said
        return code == 0 and "saved" in said

    def edit(self, pattern: str, replacement: str) -> None:
        path = self.home / "prod/cluster.yaml"
        text, count = re.subn(pattern, replacement, path.read_text(), flags=re.MULTILINE)
        assert count == 1, pattern
        path.write_text(text)

    def token(self, user: str) -> tuple[str, consul_cluster.Client]:
        """Its ID, and a client that uses it."""
        made = json.loads(self.as_root("user", "token", "add", user, "--json"))
        return made["id"], consul_cluster.Client(CONSUL_PORT, made["secret"])


def succeeded(result: Result) -> str:
    if result[0] != 0:
        raise cluster.Failure(result[1])
    return result[1]


def works(token: consul_cluster.Client) -> bool:
    status = token.get("kv/app/consul").status
    assert status in (200, 403), status
    return bool(status == 200)


def deploy(s: Site) -> Host:
    member = s.host(11)
    succeeded(s.synod("init", "prod", "m1=127.0.0.11"))
    s.edit(r"^settings:$", f"settings:\n  bcrypt-cost: 4\n  listen-consul-urls: http://127.0.0.1:{CONSUL_PORT}")
    s.edit(r"^users:\n(  .*\n)+", USERS)
    succeeded(s.apply("--bootstrap"))
    s.as_root("role", "add", "auditor")
    s.as_root("role", "grant", "auditor", "read", "audit/", "--prefix")
    for user in "stays", "leaves":
        s.as_root("user", "add", user, given="by-hand\n")
        s.as_root("user", "grant", user, "auditor")
    succeeded(s.apply())
    for key in "app/k", "wide/k", "audit/k":
        s.as_root("put", key, "saved")
    return member


def restores(s: Site, member: Host) -> None:
    check = s.check
    old_app, contractor = f"app:{s.password('app')}", f"contractor:{s.password('contractor')}"
    (_, kept), (revoked_id, revoked), (_, contractors) = s.token("app"), s.token("app"), s.token("contractor")
    kept.put("kv/app/consul", "saved")
    check("all access works", s.reads(old_app, "wide/k") and s.reads(old_app, "audit/k") and s.reads(contractor, "app/k")
          and s.reads("leaves:by-hand", "audit/k") and works(revoked) and works(contractors))
    s.as_root("snapshot", "save", "night.db")
    s.as_root("put", "app/k", "later")

    (s.secrets / "app.password").write_text("second\n")
    app = "app:second"
    says(check, "a password that is left unset fails the run", s.apply(), 1, "user app cannot log in", "--set-passwords")
    s.edit(r"^users:\n(  .*\n)+", "users:\n  app: {readwrite: [app/], write: [wide/]}\n")
    succeeded(s.apply("--prune", "--set-passwords"))
    s.as_root("user", "delete", "leaves")
    s.as_root("user", "token", "delete", revoked_id)
    _, newer = s.token("app")

    def check_described(when: str) -> None:
        check(f"{when}: the data is back", s.reads(app, "app/k") and works(kept))
        check.equal(f"{when}: a pruned user, its token, an old password, a narrowed permission and a revoked role stay away",
                    [s.reads(contractor, "app/k"), works(contractors), s.reads(old_app, "app/k"), s.reads(app, "wide/k"),
                     s.reads(app, "audit/k")], [False] * 5)
        check(f"{when}: a user that was made by hand stays", s.reads("stays:by-hand", "audit/k"))

    def check_unchanged(when: str, result: Result) -> None:
        """No change after the start means that the cluster has never served any other access."""
        check(f"{when}: the cluster starts with the right users", result[0] == 0 and "done: " not in result[1], result)
        check_described(when)

    def check_current(when: str, result: Result) -> None:
        check_unchanged(when, result)
        check.equal(f"{when}: changes by hand stay too", [s.reads("leaves:by-hand", "audit/k"), works(revoked), works(newer)],
                    [False, False, True])

    says(check, "the plan names the differences", s.restore("--dry-run"), 0, "without user contractor", "without user leaves")
    check_current("a running cluster", s.restore())
    s.fail_on("--restore ")
    says(check, "a restore is interrupted", s.restore(), 1, "All members are stopped")
    s.fail_on("")
    check_current("its repetition", s.restore())
    check.equal("no copy of the snapshot or the users is left", list(s.secrets.glob(".restore*")), [])

    s.as_root("user", "passwd", "app", given="third\n")
    says(check, "a password that was changed by hand is not replaced", s.restore(), 1, "user app was changed in the cluster", "No host")
    result = s.restore("--old-users", "--set-passwords")
    check_described("--old-users")
    check("which brings back what was changed by hand", result[0] == 0 and s.reads("leaves:by-hand", "audit/k") and works(revoked), result)

    member.do("systemctl", "stop", "synod")
    shutil.rmtree(member.data)
    (member.root / "lib/synod-applied").unlink()
    result = s.restore()
    check("a cluster that has lost its data and its record is restored", result[0] == 0, result)
    check_described("a lost cluster")
    check("and nothing is left to take away", not re.search(r"done: (delete|revoke|set the password)", result[1]), result)


def former_archivers(s: Site) -> None:
    check = s.check
    first, second = s.host(21, "synod-archive"), s.host(22, "synod-archive")
    succeeded(s.synod("init", "prod", "--archive", "/var/lib/archive", "--archive-host", "127.0.0.21"))
    succeeded(s.apply())
    old = f"archiver:{s.password('archiver')}"
    check("the archiver can read all keys", s.reads(old, "app/k"))

    s.edit(r"^archive-host: .*", "archive-host: 127.0.0.23")
    says(check, "a new host cannot be reached", s.apply("--prune"), 1, "not installed")
    check("so the archiver stays", first.show("MainPID") != "0" and s.reads(old, "app/k"))
    s.edit(r"^archive-host: .*", "archive-host: 127.0.0.22")
    says(check, "a dry run names the former host", s.apply("--prune", "--dry-run"), 0, "would stop the former archiver on 127.0.0.21",
         "set the password of user archiver")
    check("and changes nothing", first.show("MainPID") != "0" and old == f"archiver:{s.password('archiver')}")
    (s.logins / "127.0.0.21/received").unlink()
    says(check, "--prune moves the archiver", s.apply("--prune"), 0, "left the archive in /var/lib/archive", "has a new password")
    check("the former host's login has ended", not s.reads(old, "app/k"))
    check.equal("its service is stopped, and its secrets are erased",
                (first.show("MainPID"), list(first.files.iterdir()), "SYNOD_USER" in first.settings.read_text()), ("0", [], False))
    check.equal("it has received no new secret", set((s.logins / "127.0.0.21/received").read_text().split()), {"install", ".gitignore"})
    new = f"archiver:{s.password('archiver')}"
    check("the new host has the new password", new in second.settings.read_text() and s.reads(new, "app/k"))

    s.name_host("127.0.0.24", second)
    s.edit(r"^archive-host: .*", "archive-host: 127.0.0.24")
    says(check, "without --prune, a move fails", s.apply(), 1, "former archiver on 127.0.0.22")
    (s.secrets / "archiver.password").write_text("from-the-pipeline\n")
    succeeded(s.apply("--prune"))
    check("another name for the same machine keeps its archiver", second.show("MainPID") != "0" and (second.files / "archive.key").exists())
    check("a password that the operator has changed is used", s.reads("archiver:from-the-pipeline", "app/k"))

    (second.files / "archive.key").write_text("another cluster's\n")
    s.edit(r"^archive: .*\n", "")
    s.edit(r"^archive-host: .*\n", "")
    says(check, "another cluster's archiver is left alone", s.apply("--prune"), 0, "no archiver of this cluster", "delete user archiver")
    check("and keeps its key", (second.files / "archive.key").exists())


def former_members(s: Site, member: Host) -> None:
    check = s.check
    leaving, _ = s.host(12), s.host(13)
    s.edit(r"^  listen-consul-urls: .*\n", "")
    succeeded(s.synod("init", "prod", "m2=127.0.0.12", "m3=127.0.0.13"))
    succeeded(s.apply())
    s.edit(r"^  m2: .*\n", "")
    succeeded(s.apply())
    check("a member that is not removed keeps its keys", (leaving.files / "peer.key").exists())
    s.fail_on("--retire")
    says(check, "a failed script fails the run", s.apply("--prune"), 1, "done: remove member m2", "may still have its secrets")
    s.fail_on("")
    says(check, "the next run retires the host", s.apply("--prune"), 0, "synod is stopped and disabled", "left the data in /var/lib/synod.")
    check.equal("which has its data, and no keys", (leaving.show("MainPID"), list(leaving.files.iterdir()), any(leaving.data.iterdir())),
                ("0", [], True))

    (s.logins / "127.0.0.13/pid").unlink()
    s.edit(r"^  m3: .*\n", "")
    says(check, "a host that cannot be reached is named", s.apply("--prune"), 0, "The former host 127.0.0.13 still has its keys")
    result = s.apply("--prune")
    check("only once", result[0] == 0 and "former" not in result[1], result)
    check("the listed member keeps its keys", (member.files / "peer.key").exists())


def test(run: cluster.Run) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.umask(0o022)
    site = Site(run)
    member = deploy(site)
    if run.arguments.part == "restore":
        restores(site, member)
    else:
        former_archivers(site)
        former_members(site, member)
    site.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--part", choices=["restore", "hosts"], required=True)
    options = parser.parse_args(sys.argv[1:])
    cluster.in_namespaces("--net", "--mount")
    cluster.main(test, options)
