#!/usr/bin/python3
"""A member survives a full XFS file system after `cp -a` has shared the blocks of its log with a copy.

The copy is taken from a stopped member, and then from a running one. Each time the member must stay up, refuse writes,
and accept them again when there is space.

This needs root, loop devices and mkfs.xfs. It runs in a mount namespace of its own.
"""
import os
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from disks import FULL, do, fill
from key_sets import keys_of

VALUE = os.urandom(50000)


def put_until(member, code, acknowledged):
    def ends():
        if not member.alive():
            raise cluster.Failure(f"the member exited:\n{member.log_tail()}")
        key = os.urandom(8).hex().encode()
        try:
            member.api.Put(api.PutRequest(key=key, value=VALUE), timeout=3, wait_for_ready=True)
        except grpc.RpcError as error:
            return error.code() == code
        acknowledged.add(key)
        return code == grpc.StatusCode.OK
    cluster.wait_until(f"a put ends with {code.name}", ends, 120, pause=0.001)


def scenes(made, root, check):
    member, ballast, acknowledged = made.members[0], os.path.join(root, "ballast"), set()
    for state in "stopped", "running":
        put_until(member, grpc.StatusCode.OK, acknowledged)
        if state == "stopped":
            member.stop()
        cluster.wait_until("the copy", lambda state=state: do(
            "cp", "-aT", "--reflink=always", member.data, os.path.join(root, state), fails=True))
        if state == "stopped":
            made.start()
        fill(ballast)
        put_until(member, grpc.StatusCode.RESOURCE_EXHAUSTED, acknowledged)
        for _ in range(3):  # the other program also takes the space that the member frees
            fill(ballast)
            time.sleep(1)
        check(f"copied while {state}, it reports a full disk", member.alive() and FULL in member.log_tail(), member.log_tail())
        os.unlink(ballast)
        put_until(member, grpc.StatusCode.OK, acknowledged)
    member.kill()
    made.start()
    check.equal("after a restart nothing is missing", acknowledged - keys_of(member), set())


def test(run):
    check = cluster.Checks()
    made = run.cluster(1)
    image, root = os.path.join(run.folder, "image"), os.path.join(run.folder, "disk")
    os.mkdir(root)
    if not shutil.which("mkfs.xfs"):
        raise cluster.Unavailable("mkfs.xfs is missing: install xfsprogs")
    do("truncate", "-s", "320M", image)
    do("mkfs.xfs", "-q", "-m", "reflink=1", image)
    try:
        if not do("mount", "-o", "loop", image, root, fails=True):
            raise cluster.Unavailable("XFS cannot be mounted here: it needs a loop device and kernel support")
        made.members[0].data = os.path.join(root, "data")
        scenes(made.start(), root, check)
    finally:
        made.stop()
        do("umount", "-l", root, fails=True)
        os.unlink(image)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    if not do("unshare", "-m", "true", fails=True):
        cluster.skip("it needs root and permission to create a mount namespace")
    cluster.in_namespaces("-m")
    cluster.main(test, arguments)
