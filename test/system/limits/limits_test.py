#!/usr/bin/python3
"""What is scarce ends writes or connections, and never a member; and there is a way back.

 - quota: the store fills up until writes are refused. Everything is deleted, compacted at that very
   revision, defragmented, and the alarm is lowered: then every member takes writes at once. Started
   with a lower quota than what it has, a member serves reads and says that it is full.
 - memory: members that may use little, each in a control group of its own, are filled by many clients
   until they refuse, killed, and started again (needs root and control groups, else it says so).
 - descriptors: more idle clients than a member may have open files. It refuses the last of them and says
   so, and its log goes on to new files. It does so too among silent strangers at the members' port.
"""
import os
import random
import re
import signal
import socket
import sys
import threading

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc

FULL = "etcdserver: mvcc: database space exceeded"
BUSY = "etcdserver: too many requests"
QUOTA_MIB = 16
MEMORY_MIB = 256
CLIENTS = 12


def refusal(call, request):
    """Why the call was refused; None: it was not."""
    try:
        call(request, timeout=20, wait_for_ready=True)
        return None
    except grpc.RpcError as error:
        return error.details()


def puts(tag, size):
    """A request that stores 64 KiB or more: small values one by one would take all day."""
    value = random.Random(0).randbytes(size)  # it must not compress
    count = max(1, min(128, (1 << 16) // max(1, size)))
    return api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(
        key=f"{tag}-{i}".encode(), value=value)) for i in range(count)])


def fill(members, size, tag=""):
    """Puts until there is no room; returns how many requests there was room for."""
    for count in range(1 << 20):
        why = refusal(members[count % len(members)].api.Txn, puts(f"{tag}{count}", size))
        if why == FULL:
            return count
        if why not in (None, BUSY):
            raise cluster.Failure(f"a member that fills up answered {why!r}")
    raise cluster.Failure("it is never full")


def alarms(member):
    return member.api.Alarm(api.AlarmRequest(), timeout=20).alarms


def lower(member):
    for alarm in alarms(member):
        member.api.Alarm(api.AlarmRequest(action=2, memberID=alarm.memberID, alarm=alarm.alarm), timeout=20)


def empty(member):
    """etcd's procedure for a full cluster, with nothing written in between."""
    reply = member.api.DeleteRange(api.DeleteRangeRequest(key=b"\0", range_end=b"\0"), timeout=20)
    member.api.Compact(api.CompactionRequest(revision=reply.header.revision), timeout=20)
    for other in member.cluster.members:
        other.api.Defragment(api.DefragmentRequest(), timeout=20)
    lower(member)
    member.cluster.settle()  # a member judges by its own store whether there is room, as etcd's do


def restart(made):
    for member in made.members:
        member.stop(signal.SIGKILL)
    for member in made.members:
        member.start()
    for member in made.members:
        cluster.wait_until(f"{member.name} serves again",
                           lambda m=member: not m.alive() or m.status(5, patient=True))
    return [member.alive() for member in made.members]


# --- quota ----------------------------------------------------------------------------------------


def quota(run, check):
    made = run.cluster(name="quota", extra=[f"--quota-backend-bytes={QUOTA_MIB << 20}"]).start()
    for size in (100000, 1000, 0):
        requests = fill(made.members, size)
        empty(run.random.choice(made.members))
        found = [refusal(m.api.Put, api.PutRequest(key=b"again")) for m in made.members]
        check.equal(f"{requests} requests with values of {size} bytes filled it; emptied, every member "
                    "takes writes", found, [None] * 3)
    fill(made.members[:1], 100000, "kept")
    lower(made.members[0])
    made.extra = [f"--quota-backend-bytes={QUOTA_MIB << 18}"]
    check.equal("with a quarter of the quota they start", restart(made), [True] * 3)
    cluster.wait_until("an alarm", lambda: alarms(made.members[0]))
    check.equal("they refuse writes", [refusal(m.api.Put, api.PutRequest(key=b"a")) for m in made.members],
                [FULL] * 3)
    found = [m.api.Range(api.RangeRequest(key=b"kept0-0"), timeout=20).count for m in made.members]
    check.equal("they serve reads", found, [1] * 3)
    empty(made.members[2])
    check.equal("emptied, they take writes",
                [refusal(m.api.Put, api.PutRequest(key=b"a")) for m in made.members], [None] * 3)
    made.stop()


# --- memory ---------------------------------------------------------------------------------------

ENTER = """#!/bin/sh
# A member enters the control group with its name before it begins.
for word; do [ "$last" = --name ] && name=$word; last=$word; done
echo $$ >{group}-$name/cgroup.procs || exit 9
exec {binary} "$@"
"""


def make_groups(names):
    """Control groups with little memory: the beginning of their paths; None: not here."""
    for top, limit in (("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")):
        begin = f"{top}/synod-limits-{os.urandom(4).hex()}"
        try:
            for name in names:
                os.mkdir(f"{begin}-{name}")
                with open(f"{begin}-{name}/{limit}", "w", encoding="ascii") as file:
                    file.write(str(MEMORY_MIB << 20))
            return begin
        except OSError:
            remove_groups(begin, names)
    return None


def remove_groups(begin, names):
    for name in names:
        try:
            os.rmdir(f"{begin}-{name}")
        except OSError:
            pass


def memory(run, check):
    names = ["m1", "m2", "m3"]
    group = make_groups(names)
    if group is None:
        cluster.skip_part("the memory limit: no memory cgroup can be created here")
        return
    enter = os.path.join(run.folder, "enter")
    with open(enter, "w", encoding="ascii") as file:
        file.write(ENTER.format(group=group, binary=run.binary))
    os.chmod(enter, 0o700)
    run.server = [enter, "serve"]
    made = run.cluster(name="memory")
    try:
        made.start()
        for size in (1000000, 1000):
            clients = [threading.Thread(target=fill, args=(made.members, size, f"{size}-{i}-"))
                       for i in range(CLIENTS)]
            for client in clients:
                client.start()
            for client in clients:
                client.join()
            stored = made.members[0].status(20).dbSize >> 20
            check.equal(f"{stored} MiB of values of {size} bytes, {MEMORY_MIB} MiB of memory: all live",
                        [m.alive() for m in made.members], [True] * 3)
            check.equal("killed and started again, they serve", restart(made), [True] * 3)
            empty(made.members[1])
    finally:
        made.stop()
        remove_groups(group, names)
        run.server = [run.binary, "serve"]


# --- descriptors ----------------------------------------------------------------------------------

DESCRIPTORS = 128
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])


def idle_client(member):
    """A connection that has said hello and then nothing; None: it was refused."""
    client = socket.create_connection(("127.0.0.1", member.client_port), 10)
    try:
        client.sendall(PREFACE)
        if client.recv(9):
            return client
    except OSError:
        pass
    client.close()
    return None


def descriptors(run, check):
    run.server = ["prlimit", f"--nofile={DESCRIPTORS}:{DESCRIPTORS}", run.binary, "serve"]
    made = run.cluster(name="descriptors", extra=[f"--quota-backend-bytes={256 << 20}"]).start()
    clients = [[idle_client(member) for _ in range(DESCRIPTORS + 20)] for member in made.members]
    served = [sum(c is not None for c in of_one) for of_one in clients]
    check(f"{DESCRIPTORS + 20} idle clients each: {served} are served, the others refused",
          all(10 < count < DESCRIPTORS for count in served))
    wrote = [refusal(made.members[i % 3].api.Txn, puts(f"{i}", 1000000)) for i in range(60)]
    check.equal("who was connected goes on writing, into new files of the log", set(wrote), {None})
    check.equal("all members live", [m.alive() for m in made.members], [True] * 3)
    for member in made.members:
        body = cluster.http_get(member.client_url + "/metrics")[1]
        found = re.search(r"(?m)^synod_front_connections_refused_total (\d+)", body)
        check(f"{member.name} has room to say so in its metrics, and does in its log",
              found and int(found.group(1)) > 0 and "refusing clients" in member.log_tail(1 << 20), body[:100])
    for client in sum(clients, []):
        if client:
            client.close()
    cluster.wait_until("room for others", lambda: idle_client(made.members[0]))
    made.stop()
    run.server = [run.binary, "serve"]


def strangers(run, check):
    run.server = ["prlimit", "--nofile=64:64", run.binary, "serve"]
    made = run.cluster(name="strangers").start()
    for member in made.members:  # the clients of this test are connected first
        refusal(member.api.Txn, puts("first", 1000000))
    silent = [socket.create_connection(("127.0.0.1", m.peer_port), 10) for m in made.members for _ in range(80)]
    silent += filter(None, [idle_client(m) for m in made.members for _ in range(20)])
    wrote = [refusal(made.members[i % 3].api.Txn, puts(f"{i}", 1000000)) for i in range(40)]
    check.equal("among silent strangers and idle clients the log goes on to new files", set(wrote), {None})
    check.equal("and nobody takes its disk for full",
                [m.name for m in made.members if "disk is full" in m.log_tail(1 << 20)], [])
    for stranger in silent:
        stranger.close()
    made.stop()
    run.server = [run.binary, "serve"]


def test(run):
    check = cluster.Checks()
    quota(run, check)
    memory(run, check)
    descriptors(run, check)
    strangers(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
