#!/usr/bin/python3
"""Data directories, backups and archives of earlier releases open whole, take writes, and survive restarts.

Every member must give the answers that the program which wrote the fixture gave. The cluster version must rise to the floor,
and the file formats must be those of the previous release. make_fixtures.py writes the fixtures in test/system/data/.
A fixture that names flags is opened with them, and keeps its compression.
A directory of `synod init` keeps its CAs, passwords and keys, and still manages its cluster (fixture_init.py).
"""
import concurrent.futures
import fnmatch
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import fixture
import fixture_data
import fixture_init
import fixture_machine
import grpc
import jute
from fixture import Deployment

FLOOR = 10  # the newest cluster version of the previous release
FLOOR_FORMATS = {"cluster version": [FLOOR], "log": [2]}
AT_ONCE = 6  # fixtures; most of their time is spent waiting for elections
NEW_FIELDS = r"/locks/locks/\d+/(clients|holders)|/streams/[^/]+/description/last_id"  # of responses, from 0.8 on


def is_skipped_pzxid(got: Any, wanted: Any, path: str) -> bool:
    """Up to 0.7, a restore skipped 2^44 zxids before it deleted the ephemeral nodes, and the fixtures have recorded that."""
    return path.endswith("/data and stat/1/10") and isinstance(got, int) and wanted == got + 2**44 + 1


def differences(got: Any, wanted: Any, path: str = "") -> Iterator[str]:
    if isinstance(got, dict) and isinstance(wanted, dict):
        for name in {**wanted, **got}:
            if name not in wanted and re.fullmatch(NEW_FIELDS, f"{path}/{name}"):
                continue
            yield from differences(got.get(name, "(missing)"), wanted.get(name, "(missing)"), f"{path}/{name}")
    elif isinstance(got, list) and isinstance(wanted, list) and len(got) == len(wanted):
        for index, pair in enumerate(zip(got, wanted)):
            yield from differences(*pair, f"{path}/{index}")
    elif got != wanted and not is_skipped_pzxid(got, wanted, path):
        yield f"{path}: got {got!r:.200}, wanted {wanted!r:.200}"


def require_equal(what: str, got: Any, wanted: Any) -> None:
    if found := list(differences(got, wanted)):
        raise cluster.Failure("\n          ".join([f"{what}: {len(found)} differences", *found[:8]]))


def compare(d: Deployment, when: str, notes: fixture_data.Notes, answers: list[dict[str, Any]]) -> None:
    for member, wanted in zip(d.members, answers):
        require_equal(f"{member.name} {when}", fixture_data.read(d, member, notes, list(wanted)), wanted)


def rewrite_large_values(d: Deployment) -> None:
    """The new values are compressed as the old ones were, so they need the same space."""
    for key in fixture_data.LARGE_KEYS:
        fixture_data.overwrite(d, key, fixture_data.large_value("rewritten"))
    require_equal("alarms after rewriting the values", fixture_data.plain(d.call(d.members[0], "Alarm").alarms), [])


def require_uncompressed(member: cluster.Member) -> None:
    with open(fixture.newest_snapshot(member)[1], "rb") as file:
        found = file.read().count(fixture_data.large_value("rewritten"))
    require_equal("uncompressed values in the snapshot", found, len(fixture_data.LARGE_KEYS))


def finish_imports(d: Deployment) -> None:
    """The status warns of the interrupted imports. An import of the same path finds its own record, and ends only that."""
    one, source = d.members[0], Deployment(d.run, d.name + "-source", 1, ["znodes"])

    def status_warns() -> bool:
        findings = json.loads(cluster.http_get(one.client_url + "/status.json", 30)[1])["verdict"]["findings"]
        return any(finding["kind"] == "import unfinished" for finding in findings)

    source.start()
    for path in fixture_data.UNFINISHED_IMPORTS:
        cluster.wait_until(f"the status warns of the import of {path}", status_warns, pause=0.1)
        with fixture_data.zookeeper(source, source.members[0], {}, "writer") as call:
            call("create", path, b"", jute.OPEN, 0)
        d.command("import", "zookeeper", f"127.0.0.1:{source.members[0].zk_port}", path, "--once", "--overwrite",
                  "--accept=source_replaced", member=one)
    cluster.wait_until("the status warns of no import", lambda: not status_warns(), pause=0.1)
    source.stop()


def continue_work(d: Deployment, notes: fixture_data.Notes) -> None:
    """Uses the stored state that no read shows: delivery tokens, sequence numbers, the TTLs of znodes, and the paths of imports."""
    one = d.members[-1]
    if "large" in d.features:
        rewrite_large_values(d)
    if "imports" in d.features:
        finish_imports(d)
    if "machine" in d.features:
        commands = fixture_machine.run_replica(d, one)
        require_equal("the machine's commands", fixture_machine.run_replica(d, one, "new 1", "snapshot", "new 2"),
                      [*commands, "new 1", "new 2"])
    for alarm in d.call(one, "Alarm").alarms:
        d.call(one, "Alarm", action=2, memberID=alarm.memberID, alarm=alarm.alarm)
    for stream, entry, token in notes.get("deliveries", []):
        reply = d.call(one, "Settle", stream=stream.encode(), group=b"workers", items=[{"id": entry, "token": token}])
        require_equal(f"acknowledging a held job of {stream}", list(reply.settled), [True])
    if "streams" in d.features:
        with fixture_data.redis(d, one) as call:
            require_equal("the next stream ID", call("XADD snapshot.events 20-* new entry"), "20-1")
    for part in fixture_data.PARTS if "sessions" in notes else ():
        with fixture_data.zookeeper(d, one, {}, "writer") as call:
            created = call("getData", f"/{part}", False)[1]
            name, = call("create", f"/{part}/item-", b"new", jute.OPEN, fixture_data.ZK_SEQUENTIAL)
            require_equal("the next sequence number", int(name[-10:]), (created.cversion + created.children) // 2)
            call("delete", f"/{part}/due/child", -1)
            cluster.wait_until("a TTL node expires", lambda part=part: b"due" not in call("getChildren", f"/{part}", False)[0])
            call("close")


def write(d: Deployment, notes: fixture_data.Notes, names: list[str]) -> list[dict[str, Any]]:
    """Writes through every member, and returns each member's answers afterwards."""
    revision = d.call(d.members[0], "Range", key=b"any").header.revision
    for number, member in enumerate(d.members, 1):
        reply = d.call(member, "Put", key=b"new", value=member.name.encode())
        require_equal(f"the revision of a write through {member.name}", reply.header.revision, revision + number)
    return [fixture_data.read(d, member, notes, names) for member in d.members]


def check_directories(d: Deployment, expected: dict[str, Any]) -> None:
    notes, answers = expected["notes"], expected["answers"]
    flags = expected.get("flags", [])
    d.start(*flags, fixture.NO_SNAPSHOT)
    for wanted, formats in zip(answers, expected.get("formats", [])):
        if "configuration" in wanted and formats["cluster version"] != [FLOOR]:  # the rise is one reconfiguration
            d.add_slot()  # which waits for it
            now = fixture_data.read(d, d.members[0], notes, ["configuration"])["configuration"]
            wanted["configuration"] |= {"era": wanted["configuration"]["era"] + 1, "slot": now["slot"]}
    compare(d, "at the first start", notes, answers)
    continue_work(d, notes)
    answers = write(d, notes, list(answers[0]))
    d.stop(kill=True)
    d.start(*flags, fixture.FREQUENT_SNAPSHOTS)
    compare(d, "after a crash", notes, answers)
    answers = write(d, notes, list(answers[0]))
    d.await_snapshots()
    d.stop()
    if "uncompressed" in d.features:
        require_uncompressed(d.members[0])
    found = [fixture.formats(member) for member in d.members]
    for formats in found:
        formats["log"] = formats["log"][-1:]  # older segments stay until they are trimmed
    require_equal("file formats", found, [formats | FLOOR_FORMATS for formats in expected.get("formats", found)])
    d.start(*flags)
    compare(d, "after a start from a new snapshot", notes, answers)


def check_backup(d: Deployment, path: str, expected: dict[str, Any]) -> None:
    notes, backup = expected["notes"], expected["backup"]
    status = json.loads(d.command("snapshot", "status", path, "--json"))
    require_equal("snapshot status", {field: status.get(field) for field in backup["status"]}, backup["status"])
    d.command("snapshot", "verify", path)
    d.restore(path)
    d.start()
    if "shards" in d.features:  # a restored source names no target until the operator confirms it
        for move in backup["answers"]["shards"]["records"]["moves"]:
            move.pop("endpoints", None)
    compare(d, "after the restore", notes, [backup["answers"]])
    continue_work(d, notes)
    answers = write(d, notes, list(backup["answers"]))
    d.stop()
    d.start()
    compare(d, "after a restart", notes, answers)


def check_archive(d: Deployment, expected: dict[str, Any]) -> None:
    d.command("archive", "verify", "archive", "--key-file=archive.key")
    d.command("archive", "export", "archive", "--key-file=archive.key", "--as-of=latest", "backup.db")
    check_backup(d, os.path.join(d.folder, "backup.db"), expected)


def addresses_free(d: Deployment) -> bool:
    try:
        for member in d.members:
            socket.create_server((member.peer_url.split("/")[-1].split(":")[0], fixture.PEER_PORT)).close()
    except OSError:
        return False
    return True


def check_fixture(run: cluster.Run, check: cluster.Checks, name: str) -> None:
    folder = os.path.join(run.folder, name)
    os.makedirs(folder)
    subprocess.run(["tar", "-xf", os.path.join(fixture.FOLDER, name + ".tar.xz"), "-C", folder], check=True)
    with open(os.path.join(folder, "expected.json"), encoding="ascii") as file:
        expected = json.load(file)
    cases = []
    if "init" in expected["features"]:
        cases.append((name, 1, fixture_init.check))
    if "answers" in expected:
        cases.append((name, len(expected["answers"]), lambda d: check_directories(d, expected)))
    if "archive" in expected:
        cases.append((name, 1, lambda d: check_archive(d, expected)))
    elif "backup" in expected:
        cases.append((name + "-backup", 1, lambda d: check_backup(d, os.path.join(folder, "backup.db"), expected)))
    for case, size, body in cases:
        d = Deployment(run, case, size, expected["features"])
        d.authenticated = "users" in d.features
        if not addresses_free(d):
            cluster.skip_part(f"{case}: port {fixture.PEER_PORT} is in use, and network namespaces are not available")
            continue
        try:
            body(d)
            check(case, True)
        except (cluster.Failure, grpc.RpcError, OSError) as error:
            check(case, False, str(error))
        d.stop(kill=True)


def test(run: cluster.Run) -> None:
    check = cluster.Checks()
    names = fnmatch.filter(sorted(file.removesuffix(".tar.xz") for file in os.listdir(fixture.FOLDER)), run.arguments.only)
    if not names:
        raise cluster.Failure(f"no fixture in {fixture.FOLDER} matches {run.arguments.only}")
    with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(lambda name: check_fixture(run, check, name), names))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", default="*", metavar="PATTERN", help="the fixtures to open, such as '78ddaf0-*'")
    arguments = parser.parse_args(sys.argv[1:])
    fixture.isolate_network()
    cluster.main(test, arguments)
