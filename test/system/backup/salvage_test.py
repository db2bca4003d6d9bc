#!/usr/bin/python3
"""`synod recover` continues from the intact part of damaged files, and keeps those files.

 - When all members have set their data aside, the status says so, and its advice works.
 - One log can be spread over several name prefixes, beside later logs.
 - A sole member, also a recovered one, refuses to start on damage, and can be recovered.
 - A snapshot is used with the log after it, or alone. Entries after a gap are never used.
 - A segment of the wrong size is used up to the first record that was cut.
 - No member starts while its files are being replaced, and the command resumes from each step.
"""
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import production

KEYS = [b"salvaged-%03d" % number for number in range(30)]


def synod(run, *words):
    done = subprocess.run([run.binary, *words], stdin=subprocess.DEVNULL, env=run.environment(), capture_output=True,
                          text=True, timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


def files(member, pattern):
    return sorted(pathlib.Path(member.data).glob(pattern))


def contents(member, *patterns):
    return {hashlib.sha256(path.read_bytes()).digest() for pattern in patterns for path in files(member, pattern)}


def put(member, keys):
    for key in keys:
        member.api.Put(api.PutRequest(key=key, value=b"v"), timeout=60, wait_for_ready=True)


def keys_of(member):
    wanted = api.RangeRequest(key=b"salvaged-", range_end=b"salvaged.", keys_only=True)
    return [kv.key for kv in member.api.Range(wanted, timeout=60, wait_for_ready=True).kvs]


def logged(member, key):
    return any(key in path.read_bytes() for path in files(member, "log/*.log"))


def flip(path, offset):
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


def damage(member, key):
    log = next(path for path in files(member, "log/*.log") if key in path.read_bytes())
    flip(log, log.read_bytes().index(key))


def refuses(check, member, name, words):
    member.start()
    cluster.wait_until(f"{name}: the member exits", lambda: not member.alive())
    check(f"{name}: it says what to do", words in member.log_tail(1), member.log_tail(1))


def recovered_keys(run, check, made, name):
    member = made.members[0]
    before = contents(member, "damaged/*", "snap/*.snap")
    code, text = synod(run, "recover", member.data, "--force")
    check(f"{name}: the command succeeds", code == 0 and "may have been acknowledged" in text, text)
    made.start()
    check(f"{name}: the old files are kept", before <= contents(member, "before-recovery-*/*/*"))
    return keys_of(member)


def all_members(run, check):
    made = run.cluster(name="all", spare=1).start()
    m1, m2, m3 = made.members
    for key in KEYS:  # each in a batch of its own
        put(m1, [key])
        cluster.wait_until("all have the write", lambda key=key: all(logged(member, key) for member in made.members))
    made.stop()
    for member, index in ((m1, 5), (m2, 20), (m3, 10)):
        damage(member, KEYS[index])
        member.start()
    status = ["status", "--endpoints", ",".join(m.client_url for m in made.members), *made.client_flags(production.ROOT)]
    cluster.wait_until("the status says so", lambda: "set aside; run synod recover" in synod(run, *status)[1], pause=0.3)
    cluster.wait_until("it does not guess", lambda: "authentication unknown" in synod(run, *status)[1], pause=0.3)
    made.stop()
    for path in files(m2, "log/*"):  # a second incident
        path.rename(pathlib.Path(m2.data, "damaged", f"1-{path.name}"))
    ends = {}
    for member in made.members:
        before = contents(member, "damaged/*", "identity")
        code, text = synod(run, "recover", member.data)
        check("it says what is lost, and asks", code == 1 and re.search(r"loses +entries \d+ to \d+", text), text)
        check("it covers users", f"Authentication will be {'on' if made.profile else 'OFF'}" in text, text)
        check("it changes nothing", before == contents(member, "damaged/*", "identity") and not files(member, "recovering*"))
        ends[member] = int(re.search(r"up to entry (\d+)", text)[1])
    check("the logs can be compared", ends[m1] < ends[m3] < ends[m2], list(ends.values()))
    made.members = [m2]
    check.equal("it has the writes before the damage", recovered_keys(run, check, made, "set aside"), KEYS[:20])
    m2.stop()
    damage(m2, KEYS[15])
    refuses(check, m2, "a recovered member", "run synod recover")
    check.equal("it can be recovered again", recovered_keys(run, check, made, "again"), KEYS[:15])
    made.join(made.machines[3])
    check.equal("a new member gets the data", keys_of(made.machines[3]), KEYS[:15])
    made.stop()
    damage(m2, KEYS[10])
    warning = "describes other members"
    before = m2.log_tail(10000).count(warning)
    m2.start()
    cluster.wait_until("the headline", lambda: "this member's data was set aside" in synod(run, *status)[1], pause=0.3)
    text = synod(run, *status)[1]
    check("removed members are not missed", "silent" not in text and "is down" not in text, text)
    check.equal("nor compared with the flags", m2.log_tail(10000).count(warning), before)
    made.stop()


def interrupted(run, check, member):
    """Undoes the last renames of a finished recovery, one more each time."""
    renames = [("recovering", "before-recovery-1"), ("recovering/new/log", "log"), ("log", "recovering/log"),
               ("recovering/new/snap", "snap"), ("snap", "recovering/snap")]
    root = pathlib.Path(member.data)
    kept = contents(member, "before-recovery-1/*/*")
    for count in range(1, len(renames) + 1):
        (root / "before-recovery-1/new").mkdir()
        for source, target in renames[:count]:
            (root / target).rename(root / source)
        refuses(check, member, f"{count} renames are left", "run synod recover again")
        code, text = synod(run, "recover", member.data)
        check("the command finishes them", code == 0 and kept == contents(member, "before-recovery-1/*/*"), text)


def sole_member(run, check):
    made = run.cluster(size=1, name="sole", extra=["--snapshot-count", "10"]).start()
    member = made.members[0]

    def records():
        return [json.loads(line) for line in synod(run, "journal", "dump", member.data, "--json")[1].splitlines() if line[0] == "{"]

    def reset():
        member.stop()
        shutil.rmtree(member.data)
        shutil.copytree(member.data + "-copy", member.data)

    def stop_after_snapshot():
        slot = max(record["slot"] for record in records())
        cluster.wait_until("a snapshot",
                           lambda: put(member, [b"other"]) or any(int(p.stem, 16) > slot for p in files(member, "snap/*.snap")))
        member.stop()
        return files(member, "snap/*.snap")[-1]

    early = shutil.copy(stop_after_snapshot(), made.folder)
    made.start()
    put(member, KEYS[:10])
    stop_after_snapshot()
    made.extra = []
    made.start()
    put(member, KEYS[10:])
    member.stop()
    shutil.copytree(member.data, member.data + "-copy")

    if made.profile:
        for path in files(member, "snap/*.snap"):
            flip(path, 100)
        damage(member, b"root")
        text = synod(run, "recover", member.data)[1]
        check("it warns that authentication is lost", "Authentication will be OFF" in text, text)
        reset()

    damage(member, KEYS[2])
    damage(member, KEYS[25])
    refuses(check, member, "a sole member", "run synod recover")
    check.equal("damage below the snapshot costs nothing", recovered_keys(run, check, made, "sole"), KEYS[:25])
    member.stop()
    interrupted(run, check, member)
    made.start()
    check.equal("the interruptions lost nothing", keys_of(member), KEYS[:25])

    reset()
    shutil.rmtree(pathlib.Path(member.data, "log"))
    check.equal("a snapshot is enough", recovered_keys(run, check, made, "no log"), KEYS[:10])

    reset()
    pathlib.Path(member.data, "damaged").mkdir()
    for number, path in enumerate(files(member, "log/*") + files(member, "snap/*")):
        if path.suffix == ".snap":
            flip(path, 100)
        path.rename(pathlib.Path(member.data, "damaged", f"{number}-{path.name}"))
    check.equal("a whole log is enough", recovered_keys(run, check, made, "no snapshot"), KEYS)

    reset()
    damage(member, KEYS[2])
    check.equal("harmless damage needs no recovery", "already the only" in synod(run, "recover", member.data)[1], True)
    damage(member, KEYS[25])
    check.equal("the copy has a trimmed log", synod(run, "recover", member.data, "--force")[0], 0)
    for path in files(member, "snap/*.snap"):
        flip(path, 100)
    code, text = synod(run, "recover", member.data, "--force")
    check("such a log is not used without its snapshot", code == 1 and "restore a backup" in text, text)
    shutil.copy(early, pathlib.Path(member.data, "snap"))
    damage(member, KEYS[20])
    check.equal("nor with an earlier snapshot", recovered_keys(run, check, made, "gap"), [])
    member.stop()


def wrong_size(run, check):
    made = run.cluster(size=1, name="size").start()
    member = made.members[0]
    put(member, KEYS)
    member.stop()
    shutil.copytree(member.data, member.data + "-copy")
    log = next(path for path in files(member, "log/*.log") if KEYS[-1] in path.read_bytes())
    data = log.read_bytes()
    for name, path, size, kept in (("only zeros are cut", log, len(data) - 4096, KEYS),
                                   ("a record is cut", log, data.index(KEYS[20]), KEYS[:20]),
                                   ("the file has grown", log, len(data) + 100, KEYS),
                                   ("the first segment is cut", files(member, "log/*.log")[0], len(data) // 2, KEYS)):
        shutil.rmtree(member.data)
        shutil.copytree(member.data + "-copy", member.data)
        os.truncate(path, size)
        check.equal(f"{name}: the intact records are kept", recovered_keys(run, check, made, name), kept)
        member.stop()


def test(run):
    check = cluster.Checks()
    for part in (wrong_size, sole_member, all_members):
        cluster.say(part.__name__.replace("_", " "))
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args(sys.argv[1:]))
