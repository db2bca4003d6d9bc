#!/usr/bin/python3
"""A member survives a full copy-on-write file system, where overwriting a file of zeros needs free space.

One member runs on btrfs on a loop device. The file system is filled by another program, and then by the
member's own log. The member must stay up, refuse writes, serve reads, and accept writes again when there is
space. Killed on the full disk, it must restart with every acknowledged write once there is space.

This needs root, loop devices and mkfs.btrfs. It runs in a mount namespace of its own.
"""
import os
import shutil
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from disks import FULL, do, fill

IMAGE_MIB = 400
VALUE = os.urandom(50000)


class Writer:
    def __init__(self, member):
        self.member, self.acknowledged, self.count = member, set(), 0

    def put(self, timeout=3):
        """The status code."""
        if not self.member.alive():
            raise cluster.Failure(f"the member exited:\n{self.member.log_tail()}")
        self.count += 1
        key = b"k%06d" % self.count
        try:
            self.member.api.Put(api.PutRequest(key=key, value=VALUE), timeout=timeout, wait_for_ready=True)
        except grpc.RpcError as error:
            return error.code()
        self.acknowledged.add(key)
        return grpc.StatusCode.OK

    def until(self, code):
        cluster.wait_until(f"a put ends with {code.name}", lambda: self.put() == code, 120, pause=0.001)

    def missing(self, serializable=False):
        request = api.RangeRequest(key=b"k", range_end=b"l", keys_only=True, serializable=serializable)
        return self.acknowledged - {kv.key for kv in self.member.api.Range(request, timeout=20, wait_for_ready=True).kvs}


def fill_up(ballast):
    """btrfs frees replaced blocks when it commits, so one round does not fill it."""
    for _ in range(3):
        fill(ballast)
        do("sync", "-f", ballast, fails=True)


def scenes(made, ballast, check):
    member = made.members[0]
    writer = Writer(member)
    for _ in range(40):  # past the first segment, which is small
        writer.until(grpc.StatusCode.OK)

    fill_up(ballast)
    writer.until(grpc.StatusCode.RESOURCE_EXHAUSTED)
    check("the log says that the disk is full", FULL in member.log_tail(100))
    check.equal("it serves reads", writer.missing(), set())
    deleted = member.api.DeleteRange(api.DeleteRangeRequest(key=writer.acknowledged.pop()), timeout=30).deleted
    check.equal("a deletion passes, in the space that the spare segment held", deleted, 1)
    os.unlink(ballast)
    writer.until(grpc.StatusCode.OK)

    # The other program also takes the space that the member frees.
    fill_up(ballast)
    writer.until(grpc.StatusCode.RESOURCE_EXHAUSTED)
    time.sleep(1.5)
    fill_up(ballast)
    for _ in range(3):
        try:
            member.api.DeleteRange(api.DeleteRangeRequest(key=b"absent"), timeout=0.5)
        except grpc.RpcError:
            pass
    check.equal("without any space it serves serializable reads", writer.missing(serializable=True), set())
    member.stop(signal.SIGKILL)
    member.start()
    cluster.wait_until("it starts or exits", lambda: not member.alive() or member.status() is not None)
    if not member.alive():
        check("a start on the full disk names the remedy", "free some disk space" in member.log_tail(), member.log_tail())
    cluster.say(f"  started on the full disk, it {'runs' if member.alive() else 'exits'}")
    os.unlink(ballast)
    do("sync", "-f", member.data)
    if not member.alive():
        member.start()
    writer.until(grpc.StatusCode.OK)
    check.equal("after the restart nothing is missing", writer.missing(), set())

    with open(ballast, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(member.data).free - (80 << 20))
    writer.until(grpc.StatusCode.RESOURCE_EXHAUSTED)
    check("its own log stops before the disk is full", shutil.disk_usage(member.data).free > 8 << 20)
    member.stop(signal.SIGKILL)
    member.start()
    cluster.wait_until("it restarts", lambda: member.status(patient=True))
    check.equal("it restarts without more space", writer.missing(), set())
    os.unlink(ballast)
    writer.until(grpc.StatusCode.OK)


def test(run):
    check = cluster.Checks()
    made = run.cluster(1)
    volume, root = os.path.join(run.folder, "volume"), os.path.join(run.folder, "disk")
    image = os.path.join(volume, "image")
    os.mkdir(volume)
    os.mkdir(root)
    if not shutil.which("mkfs.btrfs"):
        raise cluster.Unavailable("mkfs.btrfs is missing: install btrfs-progs")
    if not do("mount", "-t", "tmpfs", "none", volume, fails=True):
        raise cluster.Unavailable("file systems cannot be mounted here")
    try:
        do("truncate", "-s", f"{IMAGE_MIB}M", image)
        do("mkfs.btrfs", "-q", image)
        if not do("mount", "-o", "loop", image, root, fails=True):
            raise cluster.Unavailable("btrfs cannot be mounted here: it needs a loop device and kernel support")
        made.members[0].data = os.path.join(root, "data")
        scenes(made.start(), os.path.join(root, "ballast"), check)
    finally:
        made.stop()
        do("umount", "-l", root, fails=True)
        do("umount", "-l", volume, fails=True)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    if not do("unshare", "-m", "true", fails=True):
        cluster.skip("it needs root and permission to create a mount namespace")
    cluster.in_namespaces("-m")
    cluster.main(test, arguments)
