#!/usr/bin/python3
"""Writes the fixtures of one release to test/system/data/, with the answers of that release's program.

    test/system/upgrade/make_fixtures.py --binary PROGRAM COMMIT [NAME...]

For a release that stores a new kind of data, first add a writer and a reader to fixture_data.py, and the feature to PLANS.
Never regenerate a release's fixtures with another program.
"""
import dataclasses
import functools
import json
import os
import socket
import subprocess
import sys
import tarfile
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import fixture
import fixture_data
import fixture_init
import jute
from fixture import Deployment

DIGEST_SLOTS = 256
SERVICES = ("users", "keys", "moments", "locks", "streams", "znodes")


@dataclasses.dataclass(frozen=True)
class Plan:
    size: int
    engine: str
    features: tuple[str, ...]
    killed: bool = False
    backup: bool = False
    archive: bool = False  # the fixture is an archive of the cluster, instead of its data directories
    imported: bool = False  # its data comes from `synod import`
    recovered: bool = False  # it goes through `synod recover` between the parts, which raises its revision
    flags: tuple[str, ...] = ()
    keeps_flags: bool = False  # the test opens it with these flags too


FIRST_RELEASE = "78ddaf0"
FIRST_PLANS = {
    "one": Plan(1, "multipaxos", ("keys",), backup=True),
    "one-raft-killed": Plan(1, "raft", ("keys",), killed=True),
    "multipaxos-killed": Plan(3, "multipaxos", ("keys",), killed=True),
    "raft": Plan(3, "raft", ("keys",), backup=True),
    "alarm": Plan(3, "multipaxos", ("keys", "alarm")),
}
PLANS = {
    "keys": Plan(1, "multipaxos", ("keys", "engine", "learner"), backup=True),
    "users": Plan(1, "raft", ("users", "keys"), killed=True),
    "one": Plan(1, "multipaxos", SERVICES, backup=True),
    "multipaxos-killed": Plan(3, "multipaxos", (*SERVICES, "engine", "configuration"), killed=True),
    "raft": Plan(3, "raft", SERVICES[1:], backup=True),
    "zab": Plan(3, "zab", ("keys",)),
    "mencius": Plan(3, "mencius", ("keys",), killed=True),
    "fastpaxos": Plan(3, "fastpaxos", ("keys",)),
    "alarm": Plan(3, "multipaxos", ("keys", "alarm")),
    "imported": Plan(1, "multipaxos", ("keys", "znodes", "consul", "imports"), backup=True, imported=True),
    "recovered": Plan(1, "multipaxos", ("locks", "streams", "znodes", "consul"), backup=True, recovered=True),
    "jobs": Plan(3, "raft", ("keys", "jobs"), killed=True, backup=True),
    "machine": Plan(1, "multipaxos", ("machine",), killed=True, backup=True),
    "zstd": Plan(1, "multipaxos", ("keys",), flags=("--value-compression=on",)),
    # With LZ4, its values would exceed the quota.
    "zstd-quota": Plan(1, "multipaxos", ("large",), flags=("--value-compression=on", "--quota-backend-bytes=196KiB"),
                       keeps_flags=True),
    "uncompressed": Plan(1, "multipaxos", ("large", "uncompressed"), flags=("--value-compression=off",), keeps_flags=True),
    "consul": Plan(1, "multipaxos", ("keys", "consul", "discovery"), killed=True, backup=True),
    "shards": Plan(1, "raft", ("shards",), backup=True),
    "expiry": Plan(1, "raft", ("keys", "expiry"), killed=True, backup=True),
    "archive-expiry": Plan(1, "multipaxos", ("keys", "expiry"), archive=True),
    "archive": Plan(1, "multipaxos", SERVICES, archive=True),
    "archive-consul": Plan(1, "raft", ("keys", "consul", "discovery"), archive=True),
    "archive-patterns": Plan(1, "multipaxos", ("jobs", "machine"), archive=True),
    "init": Plan(1, "multipaxos", ("init", "applied")),
}


def import_part(d: Deployment, source: Deployment, part: str) -> None:
    """Writes the part to another cluster, and copies it from there with `synod import`."""
    if part == "snapshot":
        source.start()
    origin = source.members[0]
    for number in range(4):
        lease = source.call(origin, "LeaseGrant", TTL=fixture_data.MONTH_S).ID if number == 3 else 0
        source.call(origin, "Put", key=f"{part}/{number % 3}".encode(), value=b"v" * number, lease=lease)
    source.call(origin, "DeleteRange", key=f"{part}/1".encode())
    fixture_data.write_znodes(source, part, {})
    d.command("import", origin.endpoint, "--once", *(["--resume"] if part == "log" else []), member=d.members[0])
    d.command("import", "zookeeper", f"127.0.0.1:{origin.zk_port}", "/" + part, "--once", "--digest", f"root:{fixture.PASSWORD}",
              "--accept=authentication", member=d.members[0])
    fixture_data.consul(origin, "PUT", f"kv/{part}/key", b"imported")
    d.command("import", "consul", f"http://127.0.0.1:{origin.consul_port}", f"--prefix={part}/", member=d.members[0])
    interrupt_import(d, source, fixture_data.UNFINISHED_IMPORTS[fixture_data.PARTS.index(part)])


def interrupt_import(d: Deployment, source: Deployment, path: str) -> None:
    """Kills an import of a znode while it follows its source, so that its record stays unfinished."""
    origin = source.members[0]
    with fixture_data.zookeeper(source, origin, {}, "writer") as call:
        call("create", path, b"", jute.OPEN, 0)
        call("close")
    importer = d.run.spawn([d.run.binary, "import", "zookeeper", f"127.0.0.1:{origin.zk_port}", path, "--endpoints", d.members[0].endpoint],
                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    cluster.wait_until(f"the import of {path}", lambda: path in fixture_data.read_znodes(d, d.members[0], {}), pause=0.2)
    importer.kill()
    importer.wait()


def write_part(d: Deployment, part: str, notes: fixture_data.Notes) -> None:
    # The snapshot's alarm stays active, so the log can add nothing but a second alarm.
    features = ["alarm"] if part == "log" and "alarm" in d.features else d.features
    for feature, write in fixture_data.WRITERS.items():
        if feature in features:
            write(d, part, notes)
    # Members publish their digests in the log. A later release must compute the same ones when it replays the log.
    if part == "log" or len(d.members) == 1:
        goal = (d.applied() // DIGEST_SLOTS + 1) * DIGEST_SLOTS + 8
        while d.applied() < goal:
            d.add_slot()


def record_backup(d: Deployment, version: str, expected: dict[str, Any]) -> dict[str, Any]:
    names = [name for name in expected["answers"][0] if name not in fixture_data.NOT_IN_BACKUPS]
    if version == FIRST_RELEASE:  # it could save a backup, but not read one
        live = expected["answers"][0]
        return {"answers": {name: live[name] for name in names}, "status": {"revision": live["revision"]}}
    restored = Deployment(d.run, d.name + "-restored", 1, d.features)
    restored.authenticated = d.authenticated
    restored.restore(os.path.join(d.folder, "backup.db"))
    restored.start()
    answers = fixture_data.read(restored, restored.members[0], expected["notes"], names)
    restored.stop()
    return {"answers": answers, "status": json.loads(d.command("snapshot", "status", "backup.db", "--json"))}


def pack(d: Deployment, names: list[str]) -> None:
    private = [text.encode() for text in (d.run.folder, cluster.ROOT, socket.gethostname()) if len(text) > 5]

    def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        if os.path.basename(entry.name) == "origin":  # it would mark the unpacked directory as a copy
            return None
        if entry.isfile():
            with open(os.path.join(d.folder, entry.name), "rb") as file:
                content = file.read()
            if any(text in content for text in private):
                raise cluster.Failure(f"{entry.name} contains a path or the name of this machine")
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = 0, 0, "", "", 0
        return entry

    with tarfile.open(os.path.join(fixture.FOLDER, d.name + ".tar.xz"), "w:xz", preset=9) as archive:
        for name in names:
            archive.add(os.path.join(d.folder, name), name, filter=anonymous)


def make_archive(d: Deployment, version: str, notes: fixture_data.Notes, names: list[str]) -> None:
    """The first part is in the archive's base, and the second in its log. The answers come from a `snapshot save`."""
    archive = archives.Archive(d.run, os.path.join(d.name, "archive"))
    archiver = archive.follow(d.cluster.endpoints, *([f"--user=root:{fixture.PASSWORD}"] if d.authenticated else []))
    archive.wait_covered()
    write_part(d, "log", notes)
    d.command("snapshot", "save", "backup.db", member=d.members[0])
    archive.wait_covered()
    archiver.stop()
    d.stop()
    backup = record_backup(d, version, {"answers": [names], "notes": notes})
    backup["status"] = {"revision": backup["status"]["revision"]}  # the hash also covers the slot
    expected = {"features": d.features, "notes": notes, "archive": True, "backup": backup}
    with open(os.path.join(d.folder, "expected.json"), "w", encoding="ascii") as file:
        json.dump(expected, file, indent=1)
    pack(d, ["expected.json", "archive", "archive.key"])


def make_init(d: Deployment) -> None:
    fixture_init.write(d)
    with open(os.path.join(d.folder, "expected.json"), "w", encoding="ascii") as file:
        json.dump({"features": d.features}, file, indent=1)
    pack(d, ["expected.json", "site", "outdated", "m1"])


def make(run: cluster.Run, version: str, name: str, plan: Plan) -> None:
    d = Deployment(run, f"{version}-{name}", plan.size, list(plan.features))
    if "init" in plan.features:
        make_init(d)
        return
    notes: fixture_data.Notes = {}
    names = [answer for answer, (feature, _) in fixture_data.READERS.items() if feature in plan.features]
    write = functools.partial(write_part, d, notes=notes)
    if plan.imported or plan.recovered:
        names = [answer for answer in names if answer not in ("history", "sessions")]
    if plan.imported:
        write = functools.partial(import_part, d, Deployment(run, d.name + "-source", 1, d.features))
    d.start(f"--engine={plan.engine}", *plan.flags, fixture.FREQUENT_SNAPSHOTS)
    write("snapshot")
    d.await_snapshots()
    d.stop()
    if plan.recovered:
        d.command("recover", "--force", d.members[0].data)
    d.start(f"--engine={plan.engine}", *plan.flags, "--expose-protected-znodes", fixture.NO_SNAPSHOT)
    if plan.archive:
        make_archive(d, version, notes, names)
        return
    log_start = d.applied()
    write("log")
    expected = {"features": d.features, "notes": notes, "answers": [fixture_data.read(d, member, notes, names) for member in d.members]}
    if plan.keeps_flags:
        expected["flags"] = plan.flags
    if plan.backup:
        d.command("snapshot", "save", "backup.db", member=d.members[0])
    d.stop(kill=plan.killed)
    if not all(0 < fixture.newest_snapshot(member)[0] <= log_start for member in d.members):
        raise cluster.Failure(f"{d.name}: a snapshot covers the part that was meant for the log")
    if version != FIRST_RELEASE:  # its directories are converted, and cannot be rolled back
        expected["formats"] = [fixture.formats(member) for member in d.members]
    if plan.backup:
        expected["backup"] = record_backup(d, version, expected)
    with open(os.path.join(d.folder, "expected.json"), "w", encoding="ascii") as file:
        json.dump(expected, file, indent=1)
    pack(d, ["expected.json", *(["backup.db"] if plan.backup else []), *(member.name for member in d.members)])
    cluster.say(f"  wrote {d.name}")


def make_all(run: cluster.Run) -> None:
    version = run.arguments.commit
    plans = FIRST_PLANS if version == FIRST_RELEASE else PLANS
    cluster.side_by_side([lambda name=name: make(run, version, name, plans[name]) for name in run.arguments.names or plans], 600)


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("commit", help="the release's abbreviated commit, which names its fixtures")
    parser.add_argument("names", nargs="*", help="the fixtures to write (default: all)")
    arguments = parser.parse_args(sys.argv[1:])
    fixture.isolate_network()
    cluster.main(make_all, arguments)
