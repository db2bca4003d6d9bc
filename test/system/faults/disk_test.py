#!/usr/bin/python3
"""A disk that fails is the end of its member, of nothing that was acknowledged, and not of the cluster.
One that is full is not even that.

Every member has a small file system of its own: ext4 on a loop device. Under the load of clients that
record their history, the leader's or a follower's

 - fills up;
 - becomes read-only, as ext4 does to a file system in which it found an error;
 - fails to sync: its device is an image on a volume that is full, so that blocks which were never
   written cannot be written any more.

A member whose disk is full must live, refuse writes, and take them again by itself when there is room. Where
two of three are full the third one must refuse them too, and say why.
From the others' faults it must end by itself and say why; and started again, once the disk is well, it
must come back with everything. The others must serve. The histories are checked (verdict.py).

This needs root and loop devices. It runs in a mount namespace of its own, which takes the mounts along
when it ends, whichever way it ends.
"""
import os
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import verdict
from clients import Client, Prober, Watcher
from disks import FULL, do, fill
from history import KEYS, Operation

IMAGE_MIB = 160
BULK = 60000  # bytes of a value that is to fill the log
INSIDE = "SYNOD_DISK_TEST_INSIDE"


class Disk:
    """The file system of one member: ext4 on a loop device over an image in a tmpfs."""

    def __init__(self, folder):
        self.volume, self.root = folder + "-volume", folder + "-disk"
        for path in (self.volume, self.root):
            os.makedirs(path)
        do("mount", "-t", "tmpfs", "-o", f"size={IMAGE_MIB + 8}m", "none", self.volume)
        self.image = os.path.join(self.volume, "image")
        with open(self.image, "wb") as file:
            file.truncate(IMAGE_MIB << 20)
        do("mkfs.ext4", "-q", "-m", "0", self.image)
        self.mount()

    def mount(self):
        do("mount", "-o", "loop", self.image, self.root)

    def unmount(self):
        do("umount", self.root)

    def remove(self):
        do("umount", "-l", self.root, fails=True)
        do("umount", "-l", self.volume, fails=True)

    # How it gets hurt, and well again while its member is down.

    def fill_up(self):
        fill(os.path.join(self.root, "ballast"))

    def empty(self):
        os.unlink(os.path.join(self.root, "ballast"))

    def make_read_only(self):
        do("mount", "-o", "remount,abort", self.root)

    def repair(self):
        self.unmount()
        # 1: there was something to repair.
        code = subprocess.run(["e2fsck", "-fp", self.image], capture_output=True, check=False).returncode
        if code not in (0, 1):
            raise cluster.Failure(f"e2fsck -fp of a member's image: exit status {code}")
        self.mount()

    def fill_the_volume(self):
        """What is still zero in the image gives up its blocks, and gets none again."""
        # Frozen, for what is written between the look at a block and its end would be lost.
        do("fsfreeze", "-f", self.root)
        try:
            do("fallocate", "--dig-holes", self.image)
            fill(os.path.join(self.volume, "ballast"))
        finally:
            do("fsfreeze", "-u", self.root)

    def empty_the_volume(self):
        os.unlink(os.path.join(self.volume, "ballast"))
        self.repair()


ROOM = "this member accepts writes"
OTHERS_FULL = "the disks of other members are full"

# name: how it is hurt, how it is repaired, one of these words says what is wrong
FAULTS = {
    "full": (Disk.fill_up, Disk.empty, [FULL]),
    "read-only": (Disk.make_read_only, Disk.repair, ["read-only", "input/output error"]),
    "failing sync": (Disk.fill_the_volume, Disk.empty_the_volume,
                     ["input/output error", "no space left", "read-only"]),
}


class Bulk(Client):
    """A client that fills the log."""

    held = threading.Lock()

    def step(self):
        with self.held:
            self.perform(Operation(self.put(self.random.choice(KEYS), padding=BULK)), timeout=5)


def fill_and_empty(made, disks, victims, role, prober):
    """The disks of some members are full for a while, and their members live."""
    def all_say(word):
        for victim in victims:
            if not victim.alive():
                raise cluster.Failure(f"full, {role}: {victim.name} ended:\n{victim.log_tail()}")
        return all(word in victim.log_tail(1 << 30)[said[victim]:] for victim in victims)
    said = {victim: len(victim.log_tail(1 << 30)) for victim in victims}
    others = [m for m in made.members if m not in victims]
    with Bulk.held:  # or the last one may get a segment that the others lack, and never need another
        for victim in victims:
            disks[victim.name].fill_up()
    cluster.wait_until("members whose disks are full refuse writes", lambda: all_say(FULL), 300)
    decide = 2 * len(others) > len(made.members)
    if decide:
        prober.must_write(others)
    for other in others if not decide else []:
        must_refuse(other)
    if not others:
        must_read(victims)
    for victim in victims:
        disks[victim.name].empty()
    cluster.wait_until("they take writes again", lambda: all_say(ROOM), 60)
    made.wait_healthy(60)
    prober.write_through_each()
    rest = "the others served" if decide else "the third refused writes" if others else "served reads"
    cluster.say(f"  full, {role} {' '.join(v.name for v in victims)}: lived, and {rest}")


def must_read(members):
    """All disks are full. A member may have needed a new segment before the others did, and then it is behind."""
    refusing = []
    for member in members:
        began = time.monotonic()
        try:
            member.api.Range(api.RangeRequest(key=b"a"), timeout=20)
        except grpc.RpcError as error:
            at_once = error.details() == "etcdserver: request timed out" and time.monotonic() - began < 1
            applied = {one: one.status(20).raftAppliedIndex for one in members}
            refusing.append(member.name)
            if not at_once or applied[member] == max(applied.values()) or 2 * len(refusing) >= len(members):
                raise cluster.Failure(f"{refusing} serve no reads, at {list(applied.values())}: {error.details()}") from error


def must_refuse(member):
    """It has room, and nothing can be decided: at once, not when the time is up."""
    cluster.wait_until(f"{member.name} knows of full disks",
                       lambda: OTHERS_FULL in member.log_tail(1 << 30), 300)
    began = time.monotonic()
    try:
        member.api.Put(api.PutRequest(key=b"refused"), timeout=20)
    except grpc.RpcError as error:
        if error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and time.monotonic() - began < 1:
            return
        raise cluster.Failure(f"{member.name}: {error.details()}") from error
    raise cluster.Failure(f"{member.name} takes a write that nobody else has room for")


def hurt(run, made, disks, name, role, prober):
    """The disk of one member fails under load."""
    harm, repair, words = FAULTS[name]
    victim = run.random.choice(made.members)
    others = [m for m in made.members if m is not victim]
    made.make_leader(victim if role == "leader" else run.random.choice(others))
    if name == "full":
        fill_and_empty(made, disks, [victim], role, prober)
        return
    lines = len(victim.log_tail(1 << 30))
    began = time.monotonic()
    harm(disks[victim.name])
    cluster.wait_until(f"the member whose disk is {name} ends", lambda: not victim.alive(), 300)
    seconds = time.monotonic() - began
    said = victim.log_tail(1 << 30)[lines:]
    if victim.process.returncode != 1:
        raise cluster.Failure(f"{name}, {role}: it ended with status {victim.process.returncode}:\n"
                              f"{victim.log_tail()}")
    if not any(word in said.lower() for word in words):
        raise cluster.Failure(f"{name}, {role}: it does not say why it ended:\n{victim.log_tail()}")
    served = prober.must_write(others)
    # Started again while its disk is as it was, it may serve or end, but not crash.
    victim.start()
    time.sleep(0.5)
    if victim.alive():
        victim.stop(signal.SIGKILL)
    elif victim.process.returncode != 1:
        raise cluster.Failure(f"{name}, {role}: started on the same disk it ended with status "
                              f"{victim.process.returncode}:\n{victim.log_tail()}")
    repair(disks[victim.name])
    victim.start()
    made.wait_healthy(60)
    cluster.say(f"  {name}, {role} {victim.name}: ended after {seconds:.1f} s, the others served "
                f"{served * 1000:.0f} ms later\n    {reason(said)}")


def reason(said):
    return said.strip().splitlines()[-1][:300]


def scene(run, name, number, tally):
    made = run.cluster(name=f"{name.replace(' ', '-')}-{number}")
    disks = {}
    workers, watcher = [], None
    try:
        for member in made.members:
            disks[member.name] = Disk(member.data)
            member.data = os.path.join(disks[member.name].root, "data")
        made.start()
        prober = Prober(made, run.arguments.seed)
        endpoints = [(m.name, m.endpoint) for m in made.members]
        watcher = Watcher(endpoints, run.arguments.seed)
        workers = [Client(endpoints, i, run.arguments.seed) for i in range(1, 4)]
        workers.append(Bulk(endpoints, 4, run.arguments.seed, 0.02, 5))
        for thread in [watcher, *workers]:
            thread.start()
        for role in ("follower", "leader"):
            hurt(run, made, disks, name, role, prober)
        if name == "full":
            fill_and_empty(made, disks, made.members[1:], "two", prober)
            fill_and_empty(made, disks, made.members, "all", prober)
        verdict.stop(workers)
        prober.write_through_each()
        verdict.conclude(run, made, [prober, *workers], watcher, tally)
    finally:
        for worker in [*workers, *([watcher] if watcher else [])]:
            worker.running = False
        made.stop()
        for disk in disks.values():
            disk.remove()
        for member in made.members:
            member.api.close()


def cannot():
    """Why this cannot run here; None: it can."""
    if os.geteuid() != 0:
        return "it mounts file systems, so it needs root"
    if not do("unshare", "-m", "sh", "-c", "mount -t tmpfs none /mnt && dd if=/dev/zero of=/mnt/i "
              "bs=1M count=4 && mkfs.ext4 -q /mnt/i && mkdir /mnt/d && mount -o loop /mnt/i /mnt/d "
              "&& fsfreeze -f /mnt/d && fsfreeze -u /mnt/d",
              fails=True):
        return "no file system can be mounted here from a loop device"
    return None


def test(run):
    tally = verdict.Tally()
    for name in FAULTS:
        if not run.arguments.only or run.arguments.only == name:
            for number in range(run.arguments.times):
                cluster.say(name)
                scene(run, name, number, tally)
    cluster.say(f"every member came back; {tally}")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--only", choices=list(FAULTS), help="one of the faults")
    parser.add_argument("--times", type=int, default=cluster.by_level(1, 1, 20),
                        help="how often the disk of each role fails")
    arguments = parser.parse_args(sys.argv[1:])
    if INSIDE not in os.environ:
        why = cannot()
        if why:
            cluster.skip(why)
        os.environ[INSIDE] = "1"
        os.execvp("unshare", ["unshare", "-m", sys.executable, *sys.argv])
    cluster.main(test, arguments)
