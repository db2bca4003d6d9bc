#!/usr/bin/python3
"""A member notices that its log has lost its end, or that older files were copied over its own.

The last release starts and runs on the same directories in between, which must raise no false alarm.
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from disks import do
from key_sets import keys_of, names, put, wait_logged
from releases import release

LOST_END = "the disk has lost its end"
COPIED = "the data directory was copied or moved"


def segment_with(member, key):
    return min(path for path in pathlib.Path(member.data, "log").glob("*.log") if key in path.read_bytes())


def zero_from(member, key):
    """Zeroes the log from the batch that has this key."""
    path = segment_with(member, key)
    image = path.read_bytes()
    kept = image.index(key) // 512 * 512
    path.write_bytes(image[:kept].ljust(len(image), b"\0"))
    for later in path.parent.glob("*.log"):
        if later > path:
            later.unlink()


def recover(program, member):
    return subprocess.run([program, "recover", member.data, "--force"], capture_output=True, text=True, check=False)


def sole_member(run, check):
    made = run.cluster(1, name="sole").start()
    member, kept = made.members[0], names(b"kept")
    put(member, kept)
    put(member, [b"dropped", b"dropped too"])
    member.stop()
    zero_from(member, b"dropped")
    done = subprocess.run([run.binary, "journal", "verify", member.data], capture_output=True, text=True, check=False)
    check("synod journal verify finds the loss", done.returncode == 1 and LOST_END in done.stderr, done.stderr)
    for attempt in "first", "second":
        member.start()
        cluster.wait_until("it ends or serves", lambda: not member.alive() or member.healthy())
        said = member.log_tail(3)
        check(f"the {attempt} start is refused, with the remedy",
              not member.alive() and LOST_END in said and "synod recover" in said, said)
    done = recover(run.binary, member)
    check("synod recover says that entries may be lost", done.returncode == 0 and "loses" in done.stdout, done.stdout + done.stderr)
    made.start()
    check.equal("it continues from the intact part", keys_of(member), kept)
    made.stop()


def with_peers(run, check):
    made = run.cluster(3, name="three").start()
    member, keys = made.members[0], names(b"key")
    put(member, sorted(keys))
    wait_logged(member, keys)
    member.stop()
    zero_from(member, min(keys))
    member.start()
    cluster.wait_until("it votes again", lambda: not getattr(member.status(), "isLearner", True))
    check("it reports the loss", LOST_END in member.log_tail(100), member.log_tail(100))
    check.equal("it has every write", keys_of(member), keys)
    made.stop()


def copied_back(run, check):
    """The copy's mark is newer than its log, as when the log is copied first."""
    made = run.cluster(1, name="copied").start()
    member, copy, kept = made.members[0], os.path.join(run.folder, "nightly"), names(b"kept")
    put(member, kept)
    mark = pathlib.Path(member.data, "high-water")
    cluster.wait_until("the copy", lambda: do("cp", "-aT", member.data, copy, fails=True))
    put(member, [b"later"])
    member.stop()
    shutil.copy(mark, copy)
    do("cp", "-aT", copy, member.data)
    made.start()
    check("files that are copied back count as a copy", COPIED in member.log_tail(100), member.log_tail(100))
    check.equal("its mark proves nothing", keys_of(member), kept)
    made.stop()


def last_release_in_between(run, check, old):
    made = run.cluster(1, name="rollback", server=[old, "serve"]).start()
    member, keys = made.members[0], set()

    def life(server, name, killed):
        made.server = server
        made.start()
        check.equal(f"{name}: it has every write", keys_of(member), keys)
        written = names(name.encode())
        put(member, sorted(written))
        keys.update(written)
        member.kill() if killed else member.stop()

    member.stop()
    for killed in False, True:
        life(run.server, f"new {killed}", killed)
        life([old, "serve"], f"old {killed}", killed)
    check("neither release sees a copy", COPIED not in member.log_tail(1000))
    check("no loss was reported", LOST_END not in member.log_tail(1000))


def test(run):
    check = cluster.Checks()
    sole_member(run, check)
    with_peers(run, check)
    copied_back(run, check)
    last_release_in_between(run, check, run.arguments.old or release())
    check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--old", help="the last release's program")
    cluster.main(test, options.parse_args())
