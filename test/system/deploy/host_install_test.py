#!/usr/bin/python3
"""The install script of a host's folder, with real members.

Each host is a mount and PID namespace with a stand-in for systemctl, which needs root. deploy_test.py has the real systemd.
"""
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from install_host import Done, Host, write_program

# A program whose member must not stop, until it has given its answer in JSON. Then the real one returns.
REFUSES_ONCE = """#!/bin/sh
[ "$1" = status ] || exec /run/bin/real "$@"
case $* in *--json*) echo '{answer}' && {mv} /run/bin/real /run/bin/synod ;; *) echo "m1 must not stop" ;; esac
exit 1
"""
BAD = "peer-crl-file: /etc/synod/missing.crl"


def replace(path: pathlib.Path, old: str, new: str) -> None:
    assert old in path.read_text(), old
    path.write_text(path.read_text().replace(old, new))


def append(path: pathlib.Path, text: str) -> None:
    path.write_text(path.read_text() + text)


class Site:
    def __init__(self, run: Any) -> None:
        self.run, self.home, self.check = run, pathlib.Path(run.folder), cluster.Checks()
        self.description = self.home / "prod/cluster.yaml"
        self.hosts = [Host(run, f"m{n}") for n in (1, 2, 3)]
        self.synod("init", "prod", "m1=127.0.0.11", "m2=::1", "m3=127.0.0.13", "--archive", "/var/lib/the archive")
        replace(self.description, "\nsettings:\n", "\nsettings:\n  bcrypt-cost: 4\n  log-level: info\n")
        self.synod("init", "prod")

    def synod(self, *words: str) -> str:
        """As root, once the directory exists."""
        done = subprocess.run(["sh", "-c", '[ "$1" = init ] || . prod/root.env; exec "$0" "$@"', self.run.binary, *words], cwd=self.home,
                              env=self.run.environment(), capture_output=True, text=True, timeout=120, check=False)
        if done.returncode != 0:
            raise cluster.Failure(f"{words}: {done.stdout}{done.stderr}")
        return done.stdout

    def edit(self, old: str, new: str) -> None:
        replace(self.description, old, new)
        self.synod("init", "prod")

    def change_setting(self) -> str:
        """Returns the new variable."""
        hours = int(re.findall(r"retention: (\d+)h", self.description.read_text())[0])
        self.edit(f"retention: {hours}h", f"retention: {hours + 1}h")
        return f"RETENTION={hours + 1}h"

    def expect(self, what: str, done: Done, code: int, restarted: bool, said: str = "") -> None:
        self.check(what, (done.code, done.restarted) == (code, restarted) and said in done.said, done)

    def wait_may_stop(self, url: str, code: int) -> None:
        command = [self.run.binary, "status", "--may-stop", "--endpoints", url]
        cluster.wait_until(f"--may-stop gives {code}", lambda: subprocess.run(command, capture_output=True, check=False).returncode == code,
                           pause=0.1)


def first_install(s: Site) -> None:
    m1, m2, m3 = s.hosts
    s.synod("init", "other", "m1=127.0.0.11", "m2=10.0.0.2", "--archive", "/var/lib/other")
    s.expect("another host's folder is refused", m1.install(folder="other/m2"), 1, False, "for the host with the address 10.0.0.2")
    for name, days in ("behind", -2), ("ahead", 731):
        write_program(m1.root / "run/bin/date", f"#!/bin/sh\necho {int(time.time()) + days * 86400}\n".encode())
        s.expect(f"so are certificates if the host's clock is {name}", m1.install(), 1, False, "by this host's clock")
    (m1.root / "run/bin/date").unlink()
    (m1.data / "identity").touch()
    s.expect("so is other data", m1.install(), 1, False, "another member or cluster")
    (m1.data / "identity").unlink()
    for arguments in ["--wrong"], ["--may-stop"], ["--without", "m2"]:
        s.expect(f"so is {arguments}", m1.install(*arguments), 2, False, "usage")
    s.check("they change nothing", not m1.files.exists())
    s.edit("log-level: info", BAD)
    s.expect("a failed first start does not start the package's settings", m1.install(), 1, False, "exits at its start. Do not go on")
    s.edit(BAD, "log-level: info")
    s.expect("a new member waits", m1.install(), 0, True, "waits for its cluster")
    key = (m1.files / "server.key").stat()
    s.check.equal("only root and the service read keys", (key.st_uid, key.st_gid, key.st_mode & 0o777), (0, 987, 0o640))
    s.check("the earlier settings are saved", m1.settings.with_suffix(".before-init").exists())
    s.expect("repeating it restarts nothing", m1.install(), 0, False)
    s.expect("the archiver does not wait for a member on its host", m1.install(folder="prod/archiver"), 0, False, "will start once")
    m1.do("systemctl", "stop", "synod-archive")
    replace(m1.settings, ",m3=https://127.0.0.13:2380", "")
    s.expect("a waiting member restarts for a new list", m1.install(), 0, True)
    s.edit("log-level: info", BAD)
    s.expect("it gets its old settings back", m1.install(), 1, True, "runs with its old settings again")
    s.edit(BAD, "log-level: info")
    cluster.side_by_side([m2.install, m3.install])
    s.synod("apply", "prod", "--bootstrap")
    for host in s.hosts:
        host.wait_active()


def changes(s: Site) -> None:
    m1 = s.hosts[0]
    replace(m1.settings, ",m3=https://127.0.0.13:2380", "")
    m1.settings.write_text(re.sub(r"ETCD_(SETTINGS_STAMP|EXPECT_ARCHIVER)=.*\n", "", m1.settings.read_text()))
    append(m1.settings, "ETCD_LISTEN_METRICS_URLS='http://0.0.0.0:2391'\n")
    s.synod("init", "prod", "--renew")
    s.expect("certificates, the list and the stamp need no restart", m1.install("--by-apply"), 0, False)
    s.check("they are installed", (m1.files / "peer.crt").read_text() == (s.home / "prod/m1/peer.crt").read_text())
    new = s.change_setting()
    done = m1.install("--by-apply", LAST_STEP="1", SIGNAL="HUP")
    s.expect("a setting restarts the member, in spite of SIGHUP", done, 0, True, "is ready")
    s.check("it has the setting, and the host's own", new in m1.environment_of_process() and ":2391" in m1.environment_of_process())
    s.check("apply's copy needs no advice", "delete it" not in done.said, done)
    (m1.files / ".restart-synod").touch()
    s.expect("a marker without old settings gets its restart", m1.install(), 0, True)

    program = m1.program.read_bytes()
    write_program(m1.program, b'#!/bin/sh\n[ "$1" != serve ] || exit 255\n')
    s.expect("a new program that exits stops the rollout", m1.install(), 1, True, "Do not go on")
    s.expect("also when it is repeated", m1.install(), 1, False, "Do not go on")
    write_program(m1.program, program)
    s.expect("a stopped member starts", m1.install(), 0, True)
    m1.wait_active()
    write_program(m1.program, program + b"\0")
    s.expect("a new program restarts the member", m1.install(), 0, True, "its program changed")
    write_program(m1.program, program + b"\0")
    s.expect("the same program does not", m1.install(), 0, False)


def kills(s: Site) -> None:
    m1 = s.hosts[0]
    for step in m1.killed_installs(s.change_setting):
        done = m1.install()
        hours = re.findall(r"retention: (\d+h)", s.description.read_text())[0]
        s.check(f"a change is completed after a kill at step {step}", done.code == 0 and f"={hours}" in m1.environment_of_process(), done)
    m1.wait_active()
    good = m1.settings.read_text()
    s.edit("log-level: info", BAD)
    s.synod("init", "prod", "--renew")
    s.expect("a bad setting is taken back", m1.install(), 1, True, "runs with its old settings again")
    s.check("the new certificates stay", (m1.files / "peer.crt").read_text() == (s.home / "prod/m1/peer.crt").read_text())
    for step in m1.killed_installs(lambda: None):
        s.expect(f"also after a kill at step {step}", m1.install(), 1, True, "runs with its old settings again")
        assert m1.settings.read_text() == good
    s.expect("--stop stops the member", m1.install("--stop"), 0, True, "is stopped")
    s.expect("a stopped member gets its settings back too", m1.install(), 1, True, "runs with its old settings again")
    s.edit(BAD, "log-level: info")
    m1.wait_active()


def quorum(s: Site) -> None:
    m1, m2, m3 = s.hosts
    m3.install("--stop")
    s.wait_may_stop("http://127.0.0.1:2391", 1)
    s.wait_may_stop("http://[::1]:2381", 1)
    s.change_setting()
    s.synod("init", "prod", "--renew")
    before = m1.settings.read_text()
    misleading = {"SYNOD_ENDPOINTS": "127.0.0.13:2379", "SYNOD_CACERT": "/missing", "ETCDCTL_USER": "a:b", "SYNOD_TIMEOUT": "x"}
    results = cluster.side_by_side([functools.partial(host.install, **misleading) for host in (m1, m2)])
    for address, done in zip(("its own metrics URL", "IPv6"), results):
        s.expect(f"a needed member keeps running, with {address}", done, 3, False, "must not stop")
    s.check("it gets the certificates, but not the settings", m1.settings.read_text() == before
            and (m1.files / "peer.crt").read_text() == (s.home / "prod/m1/peer.crt").read_text())
    s.expect("--force restarts it", m1.install("--force"), 0, True)
    m2.install("--stop")
    cluster.wait_until("m1 has no quorum", lambda: cluster.http_get("http://127.0.0.1:2391/readyz", 10)[0] == 503)
    s.change_setting()
    s.expect("a restart during an outage passes", m1.install(), 0, True, "waits for its cluster")
    cluster.side_by_side([m2.install, m3.install])
    for host in s.hosts:
        host.wait_active()


def unanswered(s: Site) -> None:
    m1 = s.hosts[0]
    description = s.description.read_text()
    s.edit("\nsettings:\n", "\nclient-certificates: true\nsettings:\n  listen-metrics-urls: https://0.0.0.0:2381\n")
    append(m1.settings, "ETCD_LISTEN_METRICS_URLS=\n")
    s.expect("a member gets client certificates, and loses its metrics port", m1.install(), 0, True)
    s.change_setting()
    done = m1.install()
    s.check("the script asks with the member's certificate", done[:2] == (0, True) and "warning" not in done.said, done)
    m1.do("kill", "-STOP", m1.show("MainPID"))
    s.change_setting()
    s.expect("a ready member that gives no answer keeps running", m1.install(), 4, False, "add --force")
    m1.do("kill", "-CONT", m1.show("MainPID"))
    s.expect("apply can forbid the restart", m1.install("--may-stop", "no"), 3, False)
    replace(m1.settings, "ETCD_LISTEN_METRICS_URLS=\n", "")
    s.description.write_text(description)
    s.synod("init", "prod")
    s.expect("or allow it", m1.install("--may-stop", "yes"), 0, True)
    m1.program.rename(m1.program.with_name("real"))
    write_program(m1.program, REFUSES_ONCE.format(answer='{"text":"any words","kind":"restarting"}', mv=shutil.which("mv")).encode())
    s.change_setting()
    s.expect("a restart loop is known by its kind", m1.install(), 0, True, "waiting up to 100 s")


def record(s: Site) -> None:
    m1, kept = s.hosts[0], s.hosts[0].root / "lib/synod-applied"
    shutil.copytree(s.home / "prod/m1", s.home / "applied")
    for first, flags, code, newest in (("2 a b", [], 0, "2 a b"), ("10 a c al@x", ["--by-apply"], 0, "10 a c al@x"),
                                       ("9 a d", ["--by-apply"], 1, "10 a c al@x"), ("9 a d", [], 0, "10 a c al@x"),
                                       ("1 f e", ["--by-apply"], 0, "1 f e")):
        (s.home / "applied/applied").write_text(f"synod-applied-1 {first}\n")
        s.check.equal(f"the record {first} with {flags}", (m1.install(*flags, folder="applied").code, kept.read_text()),
                      (code, f"synod-applied-1 {newest}\n"))
    (s.home / "applied/applied").write_text("synod-applied-1 2 f a\n")
    (m1.root / "lib/synod-applied.new/applied").mkdir(parents=True)
    s.expect("a record that cannot be written is no obstacle", m1.install(folder="applied"), 0, False, "cannot write")
    shutil.rmtree(m1.root / "lib/synod-applied.new")
    (s.home / "applied/root.hash").write_text("wrong\n")
    s.expect("a failing password's hash is left out", m1.install("--keep-root-hash", folder="applied"), 0, False, "up to date")
    m1.install("--stop")
    append(s.home / "applied/synod.default", "ETCD_QUOTA_BACKEND_BYTES=1\n")
    unchecked = "--keep-root-hash", "--may-stop", "no"
    s.expect("and a stopped member then gets no new settings", m1.install(*unchecked, folder="applied"), 3, False)
    s.expect("but starts with its own", m1.install(*unchecked), 0, True)
    m1.wait_active()


def restart_loop(s: Site) -> None:
    m1, m2, _ = s.hosts
    for _ in range(3):
        m1.install("--stop")
        m1.install()
        m1.wait_active()
    write_program(m2.program, m2.program.read_bytes() + b"after a loop")
    s.expect("planned restarts of another member only delay an install", m2.install(), 0, True)


def data_directory(s: Site) -> None:
    m1, moved = s.hosts[0], "/var/lib/a volume/synod"
    usual = m1.settings.read_text()
    append(m1.settings, "ETCD_DATA_DIR=/var/lib/typo\n")
    s.expect("the running member shows where its data is", m1.install(), 1, False, "has its data in /var/lib/synod,")
    m1.settings.write_text(usual)
    (m1.files / "config.yaml").write_text('name: m1\ndata-dir: "/var/lib/in config"  # moved\n')
    for line, found in ("ETCD_DATA_DIR=/var/lib/second", "second"), ("ETCD_CONFIG_FILE=/etc/synod/config.yaml", "in config"):
        m1.settings.with_name("second").write_text(line)
        s.expect(f"a second file of the unit counts: {line}", m1.install(), 1, False, f"settings name /var/lib/{found},")
    m1.settings.with_name("second").unlink()
    described = f"log-level: info\n  data-dir: {moved}"
    s.edit("log-level: info", described)
    s.expect("a member does not leave its data behind", m1.install(), 1, False, f"of /var/lib/synod to {moved}")
    m1.do("sh", "-ec", 'systemctl stop synod; mkdir -p "${0%/*}"; mv /var/lib/synod "$0"; mkdir /var/lib/synod', moved)
    s.expect("the advice works", m1.install(), 0, True)
    m1.wait_active()
    dropin = m1.root / "etc/systemd/system/synod.service.d/synod-init.conf"
    s.check("the unit gets access", f'ReadWritePaths="{moved}"' in dropin.read_text())
    s.synod("init", "elsewhere", "m1=127.0.0.11")
    s.expect("the guards look there", m1.install("--check-restore", folder="elsewhere/m1"), 1, False, "another token")
    s.edit(described, "log-level: info")
    m1.do("sh", "-ec", 'systemctl stop synod; mv -T "$0" /var/lib/synod', moved)
    s.expect("it moves back", m1.install(), 0, True)
    s.check("and loses the access", not dropin.exists())
    m1.wait_active()


def moves(s: Site) -> None:
    m3 = s.hosts[2]
    s.expect("another cluster's m1 is refused", s.hosts[0].install(folder="other/m1"), 1, False, "--keep-data")
    s.expect("also for a restore", s.hosts[0].install("--check-restore", folder="other/m1"), 1, False, "another token")
    s.expect("which its own folder may begin", s.hosts[0].install("--check-restore"), 0, False)
    s.hosts[0].do("mount", "-n", "-t", "tmpfs", "-o", "size=8m", "none", "/var/lib/synod")
    s.expect("a restore does not begin on a full disk", s.hosts[0].install("--check-restore"), 1, False, "64 MiB")
    s.hosts[0].do("mount", "-n", "-o", "remount,size=100m", "/var/lib/synod")
    s.expect("nor on one that is too small", s.hosts[0].install("--check-restore", "--data-bytes", str(50 << 20)), 1, False, "114 MiB")
    s.hosts[0].do("umount", "-n", "/var/lib/synod")
    m3.install("--stop")
    s.expect("a member that was left out does not start with its data", m3.install("--new-member"), 1, False, "second one")
    m3.install()
    m3.wait_active()
    s.edit("127.0.0.13", "127.0.0.14")
    s.expect("so is a peer URL that the others do not know", m3.install("--force"), 1, False, "synod member update m3")
    replace(m3.settings, "ETCD_NAME=m3", 'ETCD_NAME="by-hand"')
    s.expect("--keep-data for another name does not excuse it", m3.install("--keep-data"), 1, False, "--keep-data --new-peer-url")
    s.synod("member", "update", "m3", "--peer-urls", "https://127.0.0.14:2380")
    s.expect("the advice works", m3.install("--keep-data", "--new-peer-url"), 0, True)
    m3.wait_active()
    replace(m3.settings, "ADVERTISE_PEER_URLS=https://127.0.0.14", "ADVERTISE_PEER_URLS=https://127.0.0.13")
    s.expect("--keep-data still moves a member that keeps its name", m3.install("--keep-data"), 0, True)


def archiver(s: Site) -> None:
    host = Host(s.run, "archiver", "synod-archive")
    dropin = host.root / "etc/systemd/system/synod-archive.service.d/synod-init.conf"
    append(host.settings, "AWS_REGION=kept")
    s.expect("the archiver starts", host.install("--force", "--by-apply"), 0, True)
    s.check("it can write to its directory",
            (host.root / "lib/the archive").stat().st_uid == 987 and 'ReadWritePaths="/var/lib/the archive"' in dropin.read_text())
    s.expect("it keeps running", host.install(), 0, False)
    write_program(host.program, host.program.read_bytes() + b"\0")
    s.expect("until its program changes", host.install(), 0, True)
    s.expect("another cluster's archiver is refused", host.install(folder="other/archiver"), 1, False, "archives another cluster")
    old_key, old_dropin = (host.files / "archive.key").read_text(), dropin.read_text()
    (s.home / "prod/secrets/archive.key").unlink()
    s.edit(re.findall("archive-key-sha256: .*", s.description.read_text())[0], "")
    s.expect("so is a new key for the old archive", host.install(), 1, False, "A new key needs an empty location")
    s.edit("/var/lib/the archive", "/var/lib/second")
    append(s.home / "prod/archiver/synod-archive.default", "SYNOD_CACERT=/missing\n")
    s.expect("it gets its old settings back", host.install(), 1, True, "runs with its old settings again")
    s.check("with their key and directory", ((host.files / "archive.key").read_text(), dropin.read_text()) == (old_key, old_dropin))
    s.synod("init", "prod")
    s.expect("a new location takes a new key", host.install(), 0, True)
    s.check("the old key is saved", (host.files / "archive.key.old").read_text() == old_key != (host.files / "archive.key").read_text())
    s.edit("/var/lib/second", "s3://backups/prod")
    (host.root / "etc/ssl/certs").mkdir(parents=True)
    shutil.copy(s.home / "prod/secrets/client-ca.crt", host.root / "etc/ssl/certs/ca-certificates.crt")
    (host.root / "etc/ssl/certs/ca-certificates.crt").chmod(0o644)
    append(host.settings, "AWS_ENDPOINT_URL=http://127.0.0.1:9\n")
    s.check("S3 asks for credentials", "add AWS_ACCESS_KEY_ID" in host.install().said)
    append(host.settings, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n")
    s.expect("and starts with them", host.install(), 0, True)
    s.check("they survive", "AWS_REGION=kept" in host.environment_of_process() and not dropin.exists())
    host.install("--stop")


def restore(s: Site) -> None:
    m1, m2, m3 = s.hosts
    s.synod("put", "a", "saved")
    s.synod("snapshot", "save", "saved.db")
    s.synod("put", "a", "later")
    flags = "--without", "m3", "--bump-revision", "5"
    arguments = "--restore", s.home / "saved.db", *flags
    s.expect("a running member is not restored", m1.install(*arguments), 1, False, "is running")
    m3.install("--stop")
    m1.install("--stop")
    (m1.data / "old").touch()
    applied = (m1.data / "applied").read_bytes()
    s.expect("nor is a bad file", m1.install("--restore", s.description, *flags), 1, False, "was not changed")
    s.check("the data stays", (m1.data / "old").exists() and (m1.data / "identity").exists())
    for step in m1.killed_installs(lambda: None, *arguments):
        s.expect(f"a restore that is killed at step {step} starts no member", m1.install(), 1, False, "Repeat the restore")
    s.check.equal("the old data is moved aside", len(list(m1.data.parent.glob("synod.old-*/old"))), 1)
    s.check("the member keeps its record", (m1.data / "applied").read_bytes() == applied)
    s.check("the new data is synod's", all(path.stat().st_uid == 987 for path in m1.data.rglob("*")) and not (m1.data / "old").exists())
    m2.do("mount", "--bind", "/var/lib/synod", "/var/lib/synod")
    s.expect("--force restores a running member, here on a mount point", m2.install(*arguments, "--force"), 0, True, "stays stopped")
    s.check.equal("which keeps the old data", len(list(m2.data.glob("synod.old-*/identity"))), 1)
    cluster.side_by_side([m1.install, m2.install])
    m1.wait_active()
    m2.wait_active()
    s.check.equal("the cluster has the snapshot", s.synod("get", "a", "--value-only").strip(), "saved")
    s.check("with a raised revision", int(json.loads(s.synod("get", "a", "--json"))["header"]["revision"]) > 1000000000)
    s.check("and without the member that is gone", "m3" not in s.synod("member", "list"))


def test(run: Any) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.umask(0o022)
    site = Site(run)
    for part in first_install, changes, kills, unanswered, quorum, record, restart_loop, data_directory, moves, archiver, restore:
        part(site)
    site.check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__).parse_args(sys.argv[1:])
    cluster.in_namespaces("--net", "--mount")
    cluster.main(test, options)
