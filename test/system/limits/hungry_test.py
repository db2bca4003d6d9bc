#!/usr/bin/python3
"""Clients that ask for much and read nothing: they wait alone, and their answers are not held.

The story of an audit: sixty clients that asked for a hundred keys of 1 MB each and never read kept the
core thread busy for 10.7 s and took 5.8 GB; a transaction of 195 bytes made an answer of 1.9 GB. So
while they wait, somebody else puts and gets all the time, and the member's memory is looked at; when
they are gone it has to come back.

How long somebody else waits is told by the processor time that the member spends meanwhile: a busy
machine makes everybody wait, a member that serves others first works for seconds.
"""
import os
import pathlib
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from slow_readers import Hungry

KEYS = 100
VALUE = 1 << 20
CLIENTS = 60
MANY = 600
# What is looked for is ten seconds and gigabytes.
BUSY_S = 0.5
HELD_MIB_MAX = 400
LEFT_MIB_MAX = 64
BIG = {"key": b"big/", "range_end": b"big0"}


def resident_mib(member):
    return cluster.resident_bytes(member.process.pid) / 2**20


class Prober(threading.Thread):
    """Somebody else, who writes and reads all the time: how much the member worked, at most, until it
    had answered both."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.api = member.api  # a connection that stands
        self.process = member.process.pid
        self.stopping, self.busiest, self.count, self.failures = False, 0, 0, []
        self.start()

    def run(self):
        while not self.stopping:
            before = cluster.cpu_seconds(self.process)
            try:
                self.api.Put(api.PutRequest(key=b"other", value=b"x"), timeout=30)
                self.api.Range(api.RangeRequest(key=b"other"), timeout=30)
            except grpc.RpcError as error:
                self.failures.append(f"{error.code().name} {error.details()}")
            self.busiest = max(self.busiest, cluster.cpu_seconds(self.process) - before)
            self.count += 1
            time.sleep(0.005)

    def stop(self, check, name):
        self.stopping = True
        self.join()
        check(f"{name}: others are served", self.busiest < BUSY_S and not self.failures,
              f"after {self.busiest:.2f} s of work; {self.failures[:3]}")


def fill(one):
    for number in range(KEYS):
        one.Put(api.PutRequest(key=b"big/%03d" % number, value=bytes([number]) * VALUE), timeout=30)


def unread(check, member, name, open_one, count=CLIENTS, meanwhile=None):
    """So many clients that do not read; what they cost others, and what is left of them."""
    before = resident_mib(member)
    prober = Prober(member)
    hungry = [open_one(i) for i in range(count)]
    if meanwhile is not None:
        meanwhile()
    most, end = 0, time.monotonic() + 2
    while time.monotonic() < end:
        most = max(most, resident_mib(member) - before)
        time.sleep(0.02)
    prober.stop(check, name)
    for one in hungry:
        one.close()
    left = 0
    for _ in range(100):
        left = resident_mib(member) - before
        if left < LEFT_MIB_MAX:
            break
        time.sleep(0.05)
    cluster.say(f"  {name}: {most:.0f} MiB more resident, {left:.0f} when they are gone; "
                f"{prober.count} others served, after {prober.busiest * 1000:.0f} ms of work at most")
    check(f"{name}: they are not held in memory", most < HELD_MIB_MAX, f"{most:.0f} MiB")
    check(f"{name}: the memory comes back", left < LEFT_MIB_MAX, f"{left:.0f} MiB")


def big_range():
    return api.RequestOp(request_range=api.RangeRequest(**BIG))


def ranges(check, member):
    def whole(index):
        return Hungry(member, b"/etcdserverpb.KV/Range",
                      [api.RangeRequest(**BIG, serializable=index % 2 == 0)],
                      0 if index % 3 == 0 else 2**31 - 1)
    def read():
        reply = member.api.Range(api.RangeRequest(**BIG, limit=50), timeout=30)
        check("who reads is given the same meanwhile",
              [kv.value for kv in reply.kvs] == [bytes([i]) * VALUE for i in range(50)])
    unread(check, member, "ranges that are not read", whole, meanwhile=read)


def refusal(one, txn):
    try:
        one.Txn(txn, timeout=60)
        return None
    except grpc.RpcError as error:
        return error


def transactions(check, member):
    """A gigabyte in 200 bytes."""
    small = api.TxnRequest(success=[big_range() for _ in range(12)])
    writing = api.TxnRequest(success=[api.RequestOp(request_put=api.PutRequest(key=b"written")),
                                      *[big_range() for _ in range(12)]])
    before = resident_mib(member)
    prober = Prober(member)
    for name, txn in (("reads", small), ("writes", writing)):
        error = refusal(member.api, txn)
        check(f"a transaction of {txn.ByteSize()} bytes that {name} is refused its answer",
              error is not None and error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
              and "limit" in error.details(), str(error))
    held = resident_mib(member) - before
    prober.stop(check, "transactions that are refused")
    check("the answer was not made", held < HELD_MIB_MAX, f"{held:.0f} MiB")
    check.equal("it has written nothing",
                member.api.Range(api.RangeRequest(key=b"written"), timeout=10).count, 0)
    seven = api.TxnRequest(success=[
        api.RequestOp(request_range=api.RangeRequest(key=b"big/%03d" % i)) for i in range(7)])
    reply = member.api.Txn(seven, timeout=30)
    check("one that asks for 7 MB gets them", [r.response_range.kvs[0].value for r in
          reply.responses] == [bytes([i]) * VALUE for i in range(7)])
    unread(check, member, "transactions that are not read",
           lambda i: Hungry(member, b"/etcdserverpb.KV/Txn", [seven]))


def watches(check, member):
    """From the first revision on: a hundred megabytes of large events, then ten of small ones, which
    many more clients ask for. What is kept for those lies between what stays."""
    def watch(keys, index):
        return Hungry(member, b"/etcdserverpb.Watch/Watch", [
            api.WatchRequest(create_request=api.WatchCreateRequest(**keys, start_revision=1))
            for _ in range(10)], 0 if index % 3 == 0 else 2**31 - 1, end=False)
    unread(check, member, "watches that are not read", lambda i: watch(BIG, i))
    for batch in range(0, 20000, 100):
        member.api.Txn(api.TxnRequest(success=[
            api.RequestOp(request_put=api.PutRequest(key=b"small/%05d" % i, value=b"x" * 500))
            for i in range(batch, batch + 100)]), timeout=30)
    small = {"key": b"small/", "range_end": b"small0"}
    unread(check, member, "many watches that are not read", lambda i: watch(small, i), MANY)


def test(run):
    check = cluster.Checks()
    member = run.cluster(1).start().members[0]
    fill(member.api)
    ranges(check, member)
    transactions(check, member)
    for thread in pathlib.Path(f"/proc/{member.process.pid}/task").iterdir():  # connection threads that fall behind the core
        if (thread / "comm").read_text() == "synod-front\n":
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 8)
    watches(check, member)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
