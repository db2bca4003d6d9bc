#!/usr/bin/python3
"""Value compression, as clients and operators see it.

Every way of reading returns the bytes that were written, and members agree whether they compress or not.
Each member's --value-compression alone selects its algorithm: auto is LZ4, on is Zstandard, and off is none.
"""
import json
import os
import queue
import random
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from compressed_values import (
    ALL,
    EDITIONS,
    ENABLED,
    KEYS,
    LOGICAL,
    PHYSICAL,
    SIZE,
    SNAPSHOTS,
    call,
    has_edition,
    key_of,
    metric,
    ratio,
    value_of,
    write,
)


def synod(run, *words):
    return subprocess.run([run.binary, *words], check=True, capture_output=True, text=True, timeout=120).stdout


def watched(member, count):
    requests = queue.Queue()
    requests.put(api.WatchRequest(create_request=api.WatchCreateRequest(start_revision=1, prev_kv=True, **ALL)))
    stream = member.api.Watch(iter(requests.get, None), timeout=60)
    events = []
    while len(events) < count:
        events += [(event.kv.value, event.prev_kv.value) for event in next(stream).events]
    requests.put(None)
    stream.cancel()
    return events


def check_reads(check, member, revisions):
    check(f"{member.name} has every edition", all(has_edition(member, edition, at) for edition, at in enumerate(revisions)))
    wanted = [(value_of(number, edition), value_of(number, edition - 1) if edition else b"")
              for edition in range(len(revisions)) for number in range(KEYS)]
    check(f"a watch at {member.name} replays them with their previous values", watched(member, len(wanted)) == wanted)
    values = [kv.value for kv in call(member, "Range", sort_target=4, sort_order=2, **ALL).kvs]
    check(f"{member.name} sorts by value", values == sorted((value_of(n, len(revisions) - 1) for n in range(KEYS)), reverse=True))


def check_writes_that_read(check, member, edition):
    compare = api.Compare(key=key_of(0), target=3, value=value_of(0, edition))
    check("a transaction compares a compressed value", call(member, "Txn", compare=[compare], success=[
        api.RequestOp(request_put=api.PutRequest(key=b"compared"))]).succeeded)
    for result, value, holds in ((3, b"other", True), (3, value_of(7, edition), False), (1, b"k8s", True), (2, b"k8s", False)):
        check.equal(f"comparison {result} of a range with {value[:5]}",
                    call(member, "Txn", compare=[api.Compare(target=3, result=result, value=value, **ALL)]).succeeded, holds)
    previous = call(member, "Put", key=key_of(1), ignore_value=True, prev_kv=True).prev_kv.value
    check("a put returns and keeps one", previous == call(member, "Range", key=key_of(1)).kvs[0].value == value_of(1, edition))
    deleted = call(member, "DeleteRange", prev_kv=True, **ALL).prev_kvs
    check("a deletion returns them", [kv.value for kv in deleted] == [value_of(number, edition) for number in range(KEYS)])


def restored(run, path, name, *flags):
    made = run.cluster(size=1, name=name, extra=flags)
    [member] = made.members
    subprocess.run([run.binary, "snapshot", "restore", path, "--keep-revisions", "--data-dir", member.data, "--name", member.name,
                    "--initial-cluster", f"{member.name}={member.advertised}", "--initial-advertise-peer-urls", member.advertised,
                    "--initial-cluster-token", made.token, *flags], check=True, capture_output=True, timeout=120)
    return member


def check_backup(run, check, member, revisions):
    path = os.path.join(run.folder, "backup.db")
    synod(run, "snapshot", "save", path, "--endpoints", member.endpoint)
    check("a backup has the logical size", os.path.getsize(path) > KEYS * EDITIONS * SIZE)
    for mode in ("on", "off"):
        copy = restored(run, path, f"restored-{mode}", "--value-compression", mode)
        size = sum(entry.stat().st_size for entry in os.scandir(os.path.join(copy.data, "snap")))
        check(f"a restore with compression {mode} writes a snapshot of the expected size",
              (size < KEYS * EDITIONS * SIZE / 5) == (mode == "on"), size)
        copy.cluster.start()
        check("and has every edition", all(has_edition(copy, edition, at) for edition, at in enumerate(revisions)))
        copy.stop()
    copy = restored(run, path, "restored-over-quota")
    copy.start("--quota-backend-bytes", str(KEYS * EDITIONS * SIZE // 3))

    def put_succeeds():
        try:
            return copy.api.Put(api.PutRequest(key=b"early"), timeout=30, wait_for_ready=True)
        except grpc.RpcError:
            return None
    cluster.wait_until("a write to a store that fits only after compression", put_succeeds, pause=0)
    check.equal("early writes raise no alarm", list(call(copy, "Alarm").alarms), [])
    copy.stop()


def new_cluster(run, check):
    made = run.cluster(extra=SNAPSHOTS)
    one, two, plain = made.members
    one.start()
    two.start()
    plain.start("--value-compression", "off")
    made.wait_ready()
    revisions = write(plain, range(EDITIONS))  # other members would send it compressed values
    made.settle()
    check.equal("a new cluster compresses, except where that is off", [metric(m, ENABLED) for m in made.members], [1, 1, 0])
    check("history shrinks at least 10 times", ratio(one) > 10 and ratio(plain) == 1, (ratio(one), ratio(plain)))
    check.equal("the logical size is that of the member without compression", metric(one, LOGICAL), metric(plain, PHYSICAL))
    check.equal("the members' hashes are equal", len({call(member, "HashKV").hash for member in made.members}), 1)
    endpoints = ["--endpoints", one.endpoint]
    cluster.wait_until("both sizes in the status", lambda: "compressed to" in subprocess.run(
        [run.binary, "status", *endpoints], capture_output=True, text=True, check=False).stdout, pause=0.3)
    reports = [member["report"] for member in json.loads(cluster.http_get(one.client_url + "/status.json")[1])["members"]]
    check("and in status.json", any(report["logical_bytes"] > 5 * report["store_bytes"] for report in reports), reports)
    check_reads(check, one, revisions)
    check_backup(run, check, one, revisions)

    two.kill()
    two.start()
    made.wait_ready()
    check("a restarted member is as small", ratio(two) > 10, ratio(two))
    check_reads(check, two, revisions)
    check_writes_that_read(check, two, EDITIONS - 1)
    made.stop()


def transfer(run, check):
    """More than the 16 MiB of log that a member keeps, so that an empty one needs a snapshot."""
    made = run.cluster(name="transfer", extra=["--snapshot-count", "20", "--quota-backend-bytes", str(32 << 20)]).start()
    source, _, wiped = made.members
    for edition in range(100):
        call(source, "Put", key=b"large", value=value_of(0, edition, 1_000_000))
    check("100 MB fit into a quota of 32 MiB", metric(source, LOGICAL) > 100e6 and not source.status(5).errors)
    wiped.stop()
    shutil.rmtree(wiped.data)
    wiped.start("--value-compression", "off")
    cluster.wait_until("an installed snapshot", lambda: "installed a snapshot" in wiped.log_tail(1000))
    made.wait_ready()
    received = [json.loads(line)["bytes"] for line in wiped.log_tail(1000).splitlines() if "receiving a snapshot" in line]
    check("a transfer is compressed", 0 < max(received) < 32 << 20, received)
    check("a member with compression off reads what it received",
          all(call(wiped, "Range", key=b"large", revision=edition + 2).kvs[0].value == value_of(0, edition, 1_000_000)
              for edition in (0, 15, 16, 99)))
    made.stop()


def lost_quorum(run, check):
    made = run.cluster(2, name="recover", extra=SNAPSHOTS).start()  # of three members, the survivor could lack a write
    member = made.members[0]
    revisions = write(member, range(5))
    cluster.wait_until("a snapshot", lambda: metric(member, "synod_snapshot_slot") > 0)
    made.stop()
    synod(run, "recover", member.data, "--force")
    member.start()
    cluster.wait_until("the recovered member", lambda: member.status(5, patient=True))
    check("disaster recovery keeps the last edition", has_edition(member, len(revisions) - 1, 0))
    member.stop()


def io_threads(run, check):
    """I/O threads decompress LZ4 values. Under ThreadSanitizer, this also looks for races between lists, watches and writes."""
    made = run.cluster(name="threads", extra=["--value-compression", "lz4"])
    for member, threads in zip(made.members, (2, 0, 1)):
        member.start(f"--front-threads={threads}")
    made.wait_ready()
    threaded, direct, _ = made.members
    revisions = write(threaded, range(2))
    cluster.side_by_side([
        lambda: revisions.extend(write(threaded, range(2, 6))),
        lambda: check.equal("a watch beside lists and writes", len(watched(threaded, 6 * KEYS)), 6 * KEYS),
        *[lambda: check("lists beside writes", all(has_edition(threaded, 1, revisions[1]) and call(threaded, "Range", **ALL).count == KEYS
                                                   for _ in range(20)))] * 3])
    check_reads(check, threaded, revisions)
    call(threaded, "Put", key=key_of(3), value=b"plain")
    call(threaded, "Put", key=key_of(5), value=value_of(5, 0, 1_000_000))
    mixed = call(threaded, "Put", key=key_of(6)).header.revision
    call(threaded, "Put", key=key_of(7), value=value_of(7, 6))
    made.settle()

    def pairs(member, method, fields):
        reply = call(member, method, **fields)
        parts = [part.range_response for part in reply] if method == "RangeStream" else [reply]
        return [kv for part in parts for kv in part.kvs], parts[-1].count, parts[-1].more
    queries = [ALL, {**ALL, "limit": 5}, {**ALL, "revision": mixed}, {**ALL, "keys_only": True}, {**ALL, "sort_target": 3, "limit": 9},
               *({"key": key_of(number)} for number in range(2, 8))]
    for method in ("Range", "RangeStream"):
        check(f"{method} is the same with and without I/O threads",
              all(pairs(threaded, method, fields) == pairs(direct, method, fields) for fields in queries))
    made.stop()


def algorithms(run, check):
    """The size of these values tells the algorithms apart, because only Zstandard finds a repeat beyond 64 KiB."""
    count = 20

    def value(number):
        noise = random.Random(number).randbytes(4000)
        return noise + bytes(68_000) + noise

    def store(member):
        for number in range(count):
            call(member, "Put", key=key_of(number), value=value(number))
        member.cluster.settle()

    def algorithm(member):
        found = ratio(member)
        return "none" if found == 1 else "LZ4" if 7 < found < 10 else "Zstandard" if found > 14 else found

    for mode, wanted in (("on", "Zstandard"), ("auto", "LZ4"), ("lz4", "LZ4"), ("off", "none")):
        [member] = run.cluster(1, name=f"only-{mode}", extra=["--value-compression", mode]).start().members
        store(member)
        check.equal(f"a new cluster with {mode}", algorithm(member), wanted)
        member.stop()

    made = run.cluster(name="algorithms", extra=SNAPSHOTS)
    modes = dict(zip(made.members, ("auto", "on", "off")))
    for member, mode in modes.items():
        member.start("--value-compression", mode)
    fast, small, plain = made.wait_ready().members
    store(fast)
    check.equal("values that were logged in LZ4 stay so, except at a member with on",
                [algorithm(member) for member in (fast, small, plain)], ["LZ4", "Zstandard", "LZ4"])
    small.kill()
    small.start("--value-compression", "on")
    made.wait_ready().settle()
    check.equal("also after its restart", algorithm(small), "Zstandard")
    for member in made.members:
        check(f"{member.name} reads them", [kv.value for kv in call(member, "Range", **ALL).kvs] == list(map(value, range(count))))
    check.equal("the members' hashes are equal", len({call(member, "HashKV").hash for member in made.members}), 1)
    made.stop()


def turned_on_later(run, check):
    made = run.cluster(1, name="later", extra=[*SNAPSHOTS, "--value-compression", "off"]).start()
    [member] = made.members
    revisions = write(member, range(12))
    check.equal("off compresses nothing", (ratio(member), metric(member, ENABLED)), (1, 0))
    made.stop()
    made.extra = SNAPSHOTS
    made.start()
    check("without the flag, the existing values shrink", ratio(member) > 8, ratio(member))
    check_reads(check, member, revisions)
    made.stop()


def test(run):
    check = cluster.Checks()
    new_cluster(run, check)
    algorithms(run, check)
    turned_on_later(run, check)
    io_threads(run, check)
    transfer(run, check)
    lost_quorum(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
