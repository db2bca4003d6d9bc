#!/usr/bin/python3
"""The service synod.v1.Archive at one member: entries, bases, limits and authentication.
The simulator tests what is served under faults (lab/sim/archivers.c)."""
import glob
import os
import queue
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from archive_exports import position

MIB = 1 << 20
STREAMS_MAX = 16
Code = grpc.StatusCode


class Stream:
    def __init__(self, method, metadata=()):
        self.requests = queue.Queue()
        self.responses = method(iter(self.requests.get, None), metadata=metadata, timeout=120)

    def answer(self):
        """The next response, or the code that ended the stream."""
        try:
            return next(self.responses)
        except grpc.RpcError as error:
            return error.code()

    def ask(self, request):
        self.requests.put(request)
        return self.answer()

    def close(self):
        self.requests.put(None)
        assert list(self.responses) == []


def put(member, key, value):
    member.api.Put(api.PutRequest(key=key, value=value), timeout=60)


def read_base(member, min_slot=0):
    """Its slot and its bytes, or the code of the failure."""
    stream = Stream(member.api.ReadBase)
    data = b""
    while True:
        piece = stream.ask(api.BaseRequest(min_slot=min_slot))
        if isinstance(piece, Code):
            return piece
        assert 0 < len(piece.data) <= MIB
        data += piece.data
        if len(data) == piece.size:
            stream.close()
            return piece.slot, data


def newest_snapshot(member):
    return max(glob.glob(os.path.join(member.data, "snap", "*.snap")))


def entries(member, check):
    slot, _ = read_base(member)
    follow = Stream(member.api.Follow)
    got = follow.ask(api.FollowRequest(slot=slot + 100, wait_ms=10))
    check("a future slot gets an empty response", not got.entries and not got.trimmed, got)

    before = position(member)
    follow.requests.put(api.FollowRequest(slot=before.slot + 1, wait_ms=60000))
    time.sleep(0.1)
    put(member, b"marker", b"1")
    got = follow.answer()
    check("a waiting request gets the next entry", b"marker" in got.entries[0].entry, got)
    check.equal("with the digests before it", got.previous, before.digests)
    check.equal("and after it", got.entries[-1].digests, position(member).digests)

    first = position(member).slot + 1
    for i, size in enumerate([300_000] * 5 + [20 * MIB, 10]):
        put(member, b"k%d" % i, os.urandom(size))
    slot, last, sizes = first, position(member).slot, []
    while slot <= last:
        got = follow.ask(api.FollowRequest(slot=slot, keep_slot=first, wait_ms=10000))
        sizes.append([len(one.entry) for one in got.entries])
        slot += len(got.entries)
    check("a response has at most 1 MiB, or one entry", all(sum(s) <= MIB or len(s) == 1 for s in sizes), sizes)
    check("and the large entry arrives", max(map(sum, sizes)) > 20 * MIB, sizes)
    check.equal("slot 0 is invalid", follow.ask(api.FollowRequest()), Code.INVALID_ARGUMENT)


def bases(member, check):
    last = position(member).slot
    slot, data = read_base(member, last)
    with open(newest_snapshot(member), "r+b") as file:
        check("a base is a new snapshot file if the last is too old", slot >= last and data == file.read())
        file.seek(len(data) // 2)
        file.write(bytes([data[len(data) // 2] ^ 1]))
    check.equal("a damaged snapshot fails the transfer", read_base(member), Code.UNAVAILABLE)
    check.equal("and the next gets a new file", len(read_base(member)[1]), len(data))


def limits(member, check):
    streams = [Stream(member.api.Follow) for _ in range(STREAMS_MAX + 1)]
    got = [stream.ask(api.FollowRequest(slot=1 << 40)) for stream in streams]
    check.equal("the number of streams is bounded", [one for one in got if isinstance(one, Code)],
                [Code.RESOURCE_EXHAUSTED])
    for stream in streams[:STREAMS_MAX]:
        stream.requests.put(api.FollowRequest(slot=1 << 40, wait_ms=60000))
    member.stop(seconds=30)
    check("waiting streams end with the member", all(s.answer() == Code.UNAVAILABLE for s in streams[:STREAMS_MAX]))
    member.cluster.start()
    follow = Stream(member.api.Follow)
    check("after a restart, the log before the snapshot is trimmed", follow.ask(api.FollowRequest(slot=1)).trimmed)
    follow.close()


def authentication(member, check):
    def log_in(name):
        return (("token", member.api.Authenticate(api.AuthenticateRequest(name=name, password="p")).token),)

    member.api.RoleAdd(api.AuthRoleAddRequest(name="root"))
    for name in ("root", "archiver", "app"):
        member.api.UserAdd(api.AuthUserAddRequest(name=name, password="p"))
    for name in ("root", "archiver"):
        member.api.UserGrantRole(api.AuthUserGrantRoleRequest(user=name, role="root"))
    follow, base = Stream(member.api.Follow), Stream(member.api.ReadBase)
    base.ask(api.BaseRequest())
    member.api.AuthEnable(api.AuthEnableRequest())
    check.equal("enabling authentication ends an anonymous transfer", base.ask(api.BaseRequest()),
                Code.INVALID_ARGUMENT)
    check.equal("and refuses an anonymous follower", follow.ask(api.FollowRequest(slot=1)), Code.INVALID_ARGUMENT)
    try:
        code = position(member, log_in("app"))
    except grpc.RpcError as error:
        code = error.code()
    check.equal("Position needs root", code, Code.PERMISSION_DENIED)

    token = log_in("archiver")
    follow, base = Stream(member.api.Follow, token), Stream(member.api.ReadBase, token)
    base.ask(api.BaseRequest())
    time.sleep(3.1)
    check.equal("an expired token cannot follow", follow.ask(api.FollowRequest(slot=1)), Code.UNAUTHENTICATED)
    check("but its transfer continues", len(base.ask(api.BaseRequest()).data) > 0)

    token = log_in("archiver")
    follow = Stream(member.api.Follow, token)
    follow.requests.put(api.FollowRequest(slot=position(member, token).slot + 1, wait_ms=60000))
    time.sleep(0.1)
    member.api.UserRevokeRole(api.AuthUserRevokeRoleRequest(name="archiver", role="root"), metadata=log_in("root"))
    check.equal("revoking root ends a waiting request", follow.answer(), Code.PERMISSION_DENIED)
    check.equal("and a transfer", base.ask(api.BaseRequest()), Code.PERMISSION_DENIED)
    member.api.AuthDisable(api.AuthDisableRequest(), metadata=log_in("root"))
    log = member.log_tail(1000)
    check("the audit log has the start of a stream",
          '"user":"archiver","from":"127.0.0.1","method":"ReadBase","event":"archive-stream-opened"' in log, log)
    check("and no line for Position", '"Position"' not in log)


def restore(run, member, check):
    backup = os.path.join(run.folder, "backup.db")
    before = position(member).generation
    subprocess.run([run.binary, "snapshot", "save", backup, "--endpoints", member.endpoint], check=True,
                   capture_output=True)
    member.stop()
    member.data += "-restored"
    subprocess.run([run.binary, "snapshot", "restore", backup, "--data-dir", member.data, "--name", member.name,
                    "--initial-cluster", f"{member.name}={member.advertised}", "--initial-advertise-peer-urls",
                    member.advertised], check=True, capture_output=True)
    member.cluster.start()
    check("a restore changes the generation", position(member).generation != before)
    slot, _ = read_base(member)
    got = Stream(member.api.Follow).ask(api.FollowRequest(slot=slot + 1, wait_ms=10000))
    check("the log follows the restored snapshot", len(got.entries) > 0, got)


def test(run):
    check = cluster.Checks()
    member = run.cluster(1, extra=["--max-request-bytes=33554432", "--audit-log=admin",
                                   "--auth-token-ttl=3"]).start().members[0]
    entries(member, check)
    bases(member, check)
    limits(member, check)
    authentication(member, check)
    restore(run, member, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
