#!/usr/bin/python3
"""What an archive meets in a year: new members, secrets from pipes, a wipe, two restores, and a rollback."""
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archive_exports as replay
import archives
import cluster
import fixture
import fixture_data
import releases
import s3_mock
from archive_exports import put


def changing_members(run, check):
    made = run.cluster(size=2, name="changing", spare=2).start()
    archive = archives.Archive(run, "changing-archive")
    archiver = archive.follow(made.endpoints)
    for old, new in zip(list(made.members), made.machines[2:], strict=True):
        archive.wait_covered()
        made.join(new)
        archive.wait_covered()
        made.remove(old)
        old.kill()
    revision = put(made.members[0])
    history = archive.wait_covered()
    check.equal("after all members were replaced, the history continues", (history["history"], history["revision"]), (1, revision))
    archiver.wait_logged("--endpoints lists no current member")
    archiver.stop()
    made.stop()


def hanging_member(run, check):
    made = run.cluster(name="hanging", extra=["--snapshot-count=10", "--unsafe-no-fsync"]).start()
    made.make_leader(made.members[1])
    archive = archives.Archive(run, "hanging-archive")
    archiver = archive.follow(made.endpoints, "--timeout=1s")
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    archive.wait_covered(archives.now_ms() + 500)
    for process in made.members[0].process, archiver.process:
        process.send_signal(signal.SIGSTOP)
    for _ in range(60):
        put(made.members[1], os.urandom(1 << 20))
    archiver.process.send_signal(signal.SIGCONT)
    check("the other members keep the log while the followed one hangs", archive.wait_covered()["history"] == 1, archiver.log())
    archiver.stop()
    for member in made.members:
        member.kill()


def secrets(run, check):
    made, server = run.cluster(size=1, name="secrets").start(), s3_mock.Server()
    server.users["id"] = "secret", None
    credentials = pathlib.Path(run.folder, "credentials")
    credentials.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret\n")
    ways = {"pipes": '"$@" --key-file <(cat key) --s3-credentials-file <(cat credentials)',
            "input": 'AWS_SHARED_CREDENTIALS_FILE=/dev/fd/7 exec "$@" --key-file - <key 7< <(cat credentials)',
            "removed": '"$@" --key-file removed.key --s3-credentials-file removed.credentials',
            "recreated": '"$@" --key-file key --s3-credentials-file removed.credentials'}
    for way, script in ways.items():
        archive = archives.Archive(run, way, f"s3://{s3_mock.BUCKET}/{way}",
                                   (f"--s3-credentials-file={credentials}", f"--s3-endpoint={server.url}"))
        shutil.copy(archive.key_file, f"{run.folder}/key")
        shutil.copy(credentials, f"{run.folder}/removed.credentials")
        with open(log := pathlib.Path(run.folder, f"{way}.log"), "wb") as file:
            process = run.spawn(["bash", "-c", script if "exec" in script else f"exec {script}", "bash", run.binary, "archive", "run",
                                 archive.location, f"--s3-endpoint={server.url}", "--flush-interval=50ms", "--base-every=200ms",
                                 "--retain=1m", "--endpoints", made.endpoints[0]], stderr=file,
                                env={name: value for name, value in run.environment().items() if not name.startswith("AWS_")})
        cluster.wait_until("it has started", lambda log=log: "following" in log.read_text())
        if way in ("removed", "recreated"):
            os.remove(archive.key_file)
            # The FIFO holds the next verification at its start, so that the file goes away exactly then.
            os.mkfifo(f"{run.folder}/fifo")
            os.rename(f"{run.folder}/fifo", f"{run.folder}/removed.credentials")
            with open(f"{run.folder}/removed.credentials", "wb"):
                os.remove(f"{run.folder}/removed.credentials")
                if way == "recreated":
                    shutil.copy(credentials, f"{run.folder}/removed.credentials")
        wanted = log.read_text().count("verifying the archive") + 3
        cluster.wait_until("two more verifications", lambda log=log,
                           wanted=wanted: log.read_text().count("verifying the archive") >= wanted)
        process.kill()
        check(f"secrets ({way}): verification works", '"error"' not in log.read_text(), log.read_text())
        check("the log names the archive", f'"archive":"{archive.location}"' in log.read_text(), log.read_text())

    done = archives.Archive(run, "no-certificate").command("run", "--endpoints", made.endpoints[0], "--cert=missing.crt",
                                                           "--key=missing.key")
    check("a missing client certificate is refused at the start", done.returncode != 0 and "missing.crt" in done.stderr, done)
    archiver = archives.Archive(run, "comment", f"{run.folder}/prod  # Frankfurt").follow(made.endpoints)
    archiver.wait_logged("following")
    check("a location with a comment is questioned", "includes a comment" in archiver.log(), archiver.log())
    archiver.stop()
    made.stop()


def lasting_faults(run, check):
    made = run.cluster(size=1, name="lasting").start()

    def start(name):
        server = s3_mock.Server()
        server.users["id"] = "secret", None
        archive = archives.Archive(run, name, f"s3://{s3_mock.BUCKET}",
                                   (f"--s3-endpoint={server.url}", f"--s3-credentials-file={credentials}"))
        return server, archive

    credentials = pathlib.Path(run.folder, "credentials")
    credentials.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret\n")
    for name, fault, words in ("drops", (200, b""), "was accepted, but is not there"), ("damages", "garble", "is damaged"):
        server, archive = start(name)
        server.faults["PUT"] = [None, None, *[fault] * 1000]  # after the marker
        archiver = archive.follow(made.endpoints)
        archiver.wait_logged(words)
        began = time.monotonic()
        cluster.wait_until("five attempts", lambda server=server: len(server.faults["PUT"]) <= 995)
        check(f"a store that {name} every object is reported, and retried with pauses", time.monotonic() > began + 0.5)
        server.faults["PUT"] = []
        archive.wait_covered()
        archiver.stop()

    archive = archives.Archive(run, "rotting")
    archiver = archive.follow(made.endpoints)
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    number = archive.wait_covered()["chunks"]
    archive.wait_covered()
    archiver.stop()
    os.truncate(f"{archive.location}/log/00000001/{number:012}", 60)
    archiver = archive.follow(made.endpoints)
    archiver.wait_logged("verified the archive")
    check("after damage, a restart makes the present restorable again", replay.export(archive, "--as-of=latest").returncode == 0)
    archiver.stop()

    server, archive = start("unlistable")
    archiver = archive.follow(made.endpoints, "--flush-interval=20ms")
    cluster.wait_until("the first base is verified", lambda: archive.newest()["verified_ms"])
    server.faults["LIST"] = [s3_mock.error(403, "AccessDenied")] * 1000
    archiver.wait_logged("cannot access the archive")
    began = time.time()
    check("archiving goes on while lists fail",
          cluster.wait_until("a later time", lambda: archiver.metrics()["synod_archive_covered_timestamp_seconds"] > began))
    archiver.stop()
    made.stop()


def counters(d):
    """Writes to both protocols, and returns the zxid and Consul's index."""
    member = d.members[0]
    fixture_data.consul(member, "PUT", "kv/k", os.urandom(8))
    with fixture_data.zookeeper(d, member, {}, "writer") as call:
        stat = call("setData", "/", b"x", -1)[0]
    return stat.mzxid, fixture_data.consul(member, "GET", "kv/k")[0]["ModifyIndex"]


def restores_and_a_wipe(run, check):
    d, archive = fixture.Deployment(run, "restored", 1, replay.FEATURES), archives.Archive(run, "restored-archive")
    d.start()
    archiver = archive.follow(d.cluster.endpoints, "--base-every=1s", "--retain=10m")
    archive.wait_covered()
    times = [replay.instant()]  # before the first use of ZooKeeper
    for _ in range(2):
        seen = counters(d)
        times.append(replay.instant())
    for moment in reversed(times):
        archive.wait_covered()
        result = replay.exported(archive, replay.as_of(moment))
        d.stop(kill=True)
        shutil.rmtree(d.members[0].data)
        replay.restore(run, d.members[0], [run.binary], result)
        d.start()
        now = counters(d)
        check("after each restore, the zxid and Consul's index are higher than any before", now[0] > seen[0] and now[1] > seen[1],
              (now, seen))
        seen = now
    last = archive.wait_covered()
    os.remove(f"{run.folder}/out.db")  # an export from before the restore would be kept, with a warning
    check.equal("`latest` is the restored cluster, without a warning", replay.export(archive, "--as-of=latest").stderr, "")

    for _ in range(2):
        d.stop(kill=True)
        shutil.rmtree(d.members[0].data)
        d.start()
        archive.wait_covered()
        put(d.members[0])
    done = replay.export(archive, "--as-of=latest")
    check("after two wipes, `latest` names the lost cluster",
          done.returncode == 1 and f"add --history {last['history']} for" in done.stderr, done)
    check.equal("and that gives the lost cluster", replay.exported(archive, "--as-of=latest", f"--history={last['history']}")["revision"],
                last["revision"])
    done = archive.command("export", "-", "--as-of=latest", f"--history={last['history']}")
    check("an export to a dash is refused", done.returncode == 1 and not os.path.exists(f"{run.folder}/-"), done)
    archiver.stop()
    d.stop(kill=True)


def rollback(run, check):
    """Both releases take turns at the archive of an upgraded cluster, which gets a hole."""
    new, old = run.binary, run.arguments.old or releases.release()
    made, archive = run.cluster(size=1, name="rollback", server=[old, "serve"]).start(), archives.Archive(run, "rollback-archive")
    made.stop()
    made.server = None
    made.start()
    for turn, run.binary in enumerate([old, new, old, new]):
        archiver = archive.follow(made.endpoints)
        archive.wait_covered()
        if turn == 1:
            os.remove(f"{archive.location}/log/00000001/000000000001")
            cluster.wait_until("a base after the hole", lambda: len(archive.newest()["bases"]) == 2)
        revision, moment = put(made.members[0]), replay.instant()
        archive.wait_covered()
        archiver.stop()
        for name, binary in ("the last release", old), ("this build", new):
            done = subprocess.run([binary, "archive", "export", archive.location, f"{run.folder}/out.db", *archive.flags, "--json",
                                   replay.as_of(moment)], capture_output=True, text=True, check=False)
            check(f"turn {turn}: {name} exports the last write", done.returncode == 0 and json.loads(done.stdout)["revision"] == revision,
                  done)
    made.stop()


def test(run):
    check = cluster.Checks()
    for story in changing_members, hanging_member, secrets, lasting_faults, restores_and_a_wipe, rollback:
        if run.arguments.only in story.__name__:
            story(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", default="", help="run only the parts whose names contain this")
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    arguments = parser.parse_args()
    fixture.isolate_network()
    cluster.main(test, arguments)
