#!/usr/bin/python3
"""A member that cannot know what it promised does not start; one that ran out of space loses nothing.

 - A log directory that is gone is a loss, although the identity beside it is still there.
 - So is an identity, when the log is there: what the log says depends on whose it is.
 - A log that was trimmed, without the snapshot of what went, is a loss; with an older snapshot that
   still reaches it is not.
 - Damage in records that a snapshot replaces is only a warning. A zeroed last block is a loss.
 - A member whose next log segment cannot be made stops with a message that says so; started again
   when there is space, it has everything that was acknowledged. The lack of space is simulated by
   a limit on the size of files.
"""
import glob
import json
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc

VALUE = b"x" * 30000


def one_member(run, name, extra=()):
    made = run.cluster(size=1, name=name, extra=extra)
    return made, made.members[0]


def put_many(member, count, prefix=b"k"):
    """The keys that were acknowledged, until something fails. Over a connection of its own, as the
    member may have been another process before."""
    keys = []
    with api.Api(member.endpoint) as one:
        for number in range(count):
            key = prefix + b"%05d" % number
            try:
                one.Put(api.PutRequest(key=key, value=VALUE), timeout=20)
            except grpc.RpcError:
                break
            keys.append(key)
    return keys


def keys_of(member):
    everything = api.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)
    with api.Api(member.endpoint) as one:
        return {kv.key for kv in one.Range(everything, timeout=30).kvs}


def must_refuse(check, member, name, words):
    member.start()
    cluster.wait_until("the member ends", lambda: not member.alive())
    check(f"{name}: it does not start", member.process.returncode == 1, member.process.returncode)
    check(f"{name}: it says why", words in member.log_tail(1), member.log_tail(1))


def lost_log(run, check):
    made, member = one_member(run, "lost-log")
    made.start()
    put_many(member, 5)
    member.kill()
    shutil.rmtree(os.path.join(member.data, "log"))
    must_refuse(check, member, "the log is gone", "this member's log is missing")
    os.mkdir(os.path.join(member.data, "log"), 0o700)
    must_refuse(check, member, "the log is empty", "this member's log is missing")


def lost_identity(run, check):
    made, member = one_member(run, "lost-identity")
    made.start()
    keys = put_many(member, 5)
    member.kill()
    identity = os.path.join(member.data, "identity")
    os.rename(identity, identity + "-away")
    must_refuse(check, member, "the identity is gone", "this member's identity is missing")
    check("no other is made", not os.path.exists(identity))
    os.rename(identity + "-away", identity)
    made.start()
    check("with its identity back it has everything", keys_of(member) >= set(keys))
    member.kill()


def lost_snapshot(run, check):
    made, member = one_member(run, "lost-snapshot", ["--snapshot-count", "200"])
    made.start()
    keys = []
    while not glob.glob(os.path.join(member.data, "log", "*.floor")) and len(keys) < 8000:
        keys += put_many(member, 200, b"round%05d-" % len(keys))
    check("the log was trimmed", glob.glob(os.path.join(member.data, "log", "*.floor")))
    member.kill()
    snapshots = os.path.join(member.data, "snap")
    os.rename(snapshots, snapshots + "-away")
    must_refuse(check, member, "the snapshots are gone", "the log was trimmed up to slot")
    os.rename(snapshots + "-away", snapshots)
    made.start()
    check("with its snapshots back it has everything", keys_of(member) >= set(keys))
    member.kill()


def damaged_log(run, check):
    made, member = one_member(run, "damaged")
    made.start()
    keys = put_many(member, 5)
    member.stop()
    copy = member.data + "-copy"
    shutil.copytree(member.data, copy)
    made.start()
    put_many(member, 5, b"later")
    member.kill()
    with open(os.path.join(member.data, "log", "0000000000000001.log"), "r+b") as file:
        file.seek(4200)
        file.write(b"?")
    must_refuse(check, member, "a damaged log", "needs a copy of its data directory from before")
    shutil.rmtree(member.data)
    shutil.copytree(copy, member.data)
    made.start()
    check("with such a copy it has what was there then", keys_of(member) >= set(keys))
    check("and goes on", len(put_many(member, 5, b"again")) == 5)
    member.kill()


def zeroed_blocks(run, check):
    made, member = one_member(run, "zeroed", ["--snapshot-count", "10"])

    def journal(verb):
        return subprocess.run([run.binary, "journal", verb, member.data, "--json"], capture_output=True, text=True,
                              timeout=60, check=False)

    def zero_block(segment, offset):
        with open(os.path.join(member.data, "log", f"{segment:016x}.log"), "r+b") as file:
            file.seek(offset // 4096 * 4096)
            file.write(bytes(4096))

    made.start()
    keys = put_many(member, 25)
    cluster.wait_until("a checkpoint", lambda: '"type":255' in journal("dump").stdout)
    member.stop()
    zero_block(1, 4096)
    done = journal("verify")
    check("verify only warns", done.returncode == 0 and "byte 4096" in json.loads(done.stdout)["warning"], done)
    made.start()
    check("the member warns", "0000000000000001.log, byte 4096" in member.log_tail(50), member.log_tail(50))
    check("it has everything", keys_of(member) >= set(keys))
    member.stop()
    records = [json.loads(line) for line in journal("dump").stdout.splitlines()]
    zero_block(*max((record["segment"], record["offset"]) for record in records if record["type"] != 255))
    check.equal("verify finds a zeroed last block", journal("verify").returncode, 1)
    must_refuse(check, member, "a zeroed last block", "needs a copy of its data directory from before")


def no_space(run, check):
    made, member = one_member(run, "no-space")
    made.start()
    keys = put_many(member, 20)
    member.kill()
    server = run.server
    run.server = ["prlimit", f"--fsize={4 << 20}", *server]  # a segment is larger
    member.start()
    cluster.wait_until("it says that there is no room",
                       lambda: "this member refuses writes until there is free space" in member.log_tail(20))
    check("nothing that was acknowledged is lost", keys_of(member) >= set(keys))
    check("it refuses writes and lives", not put_many(member, 1, b"full") and member.alive())
    member.kill()
    run.server = server
    made.start()
    check("with room it goes on", len(put_many(member, 100, b"more")) == 100)
    member.kill()


def test(run):
    check = cluster.Checks()
    for part in (lost_log, lost_identity, lost_snapshot, damaged_log, zeroed_blocks, no_space):
        cluster.say(part.__name__.replace("_", " "))
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
