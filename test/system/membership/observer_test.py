#!/usr/bin/python3
"""A learner in a far region, 100 ms away from three members that vote: it answers serializable reads at
once, none older than --max-staleness, and refuses them when it is cut off; writes go through it in one
round trip, over links that are there, also while the leader is replaced; and only so many learn as
--max-learners says.
"""
import os
import statistics
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc

ROUND_TRIP = 0.1
BOUND = 1.0
KEY = b"counter"


class Writer(threading.Thread):
    """Counts up through one member, and notes when it heard of each number."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.member, self.going = member, True
        self.heard = [(0.0, 0)]
        self.start()

    def run(self):
        while self.going:
            number = self.heard[-1][1] + 1
            self.member.api.Put(api.PutRequest(key=KEY, value=b"%d" % number), timeout=30)
            self.heard.append((time.monotonic(), number))

    def complete_at(self, moment):
        return next(number for heard, number in reversed(list(self.heard)) if heard <= moment)

    def end(self):
        self.going = False
        self.join()


def timed(call):
    began = time.monotonic()
    call()
    return time.monotonic() - began


def read(member):
    """(when it was asked, the number, how old the state was by the member's word in seconds)"""
    asked = time.monotonic()
    reply, call = member.api.Range.with_call(api.RangeRequest(key=KEY, serializable=True), timeout=30)
    age = dict(call.trailing_metadata()).get("synod-state-age-ms")
    return asked, int(reply.kvs[0].value) if reply.kvs else 0, int(age) / 1000


def reads_are_young(check, made, far):
    writer = Writer(made.members[0])
    time.sleep(2 * BOUND)
    took, ages, old = [], [], 0
    for _ in range(300):
        began = time.monotonic()
        asked, number, age = read(far)
        took.append(time.monotonic() - began)
        ages.append(age)
        old += number < writer.complete_at(asked - BOUND)
        time.sleep(0.01)
    writer.end()
    cluster.say(f"  a serializable read: {statistics.median(took) * 1000:.1f} ms in the median, "
                f"of a state up to {max(ages):.2f} s old")
    check("serializable reads do not cross the sea", statistics.median(took) < ROUND_TRIP / 4)
    check("none shows an older state than it may", old == 0, f"{old} of {len(took)}")
    check("their ages are within the bound", max(ages) <= BOUND, f"{max(ages)}")


def who_is_cut_off_says_so(check, made, far):
    others = [m for m in made.members if m is not far]
    for other in others:
        made.proxy.cut(far.name, other.name)
        made.proxy.cut(other.name, far.name)
    began, code = time.monotonic(), None
    while code is None and time.monotonic() < began + 30:
        try:
            read(far)
            served = time.monotonic() - began
            time.sleep(0.01)
        except grpc.RpcError as error:
            code = error
    check("cut off, it serves no longer than the bound", served < BOUND, f"{served:.2f} s")
    check("then clients are to ask another", code is not None and code.code() is grpc.StatusCode.UNAVAILABLE
          and "max-staleness" in code.details(), f"{code}")
    for other in others:
        made.proxy.mend(far.name, other.name)
        made.proxy.mend(other.name, far.name)
        keep_far(made, far, other)

    def serves():
        try:
            return read(far)
        except grpc.RpcError:
            return None
    cluster.wait_until("it serves again", serves)


def writes_cross_once(check, made, far):
    def write(member):
        member.api.Put(api.PutRequest(key=b"far", value=b"x"), timeout=30)
    leader = made.leader()
    near = statistics.median(timed(lambda: write(leader)) for _ in range(20))
    took = statistics.median(timed(lambda: write(far)) for _ in range(20))
    cluster.say(f"  a write: {near * 1000:.0f} ms at the leader, {took * 1000:.0f} ms from afar, in the median")
    check("a write takes one round trip more from afar", took - near < 1.5 * ROUND_TRIP)
    writer = Writer(far)
    time.sleep(0.5)
    leader = made.leader()
    leader.kill()
    time.sleep(5)
    writer.end()  # it would have failed
    pauses = [b[0] - a[0] for a, b in zip(writer.heard[1:], writer.heard[2:])]
    cluster.say(f"  the leader was killed: its longest write took {max(pauses):.2f} s")
    check("no write through it fails when the leader dies", writer.heard[-1][0] > time.monotonic() - 1)
    leader.start()
    made.wait_healthy()


def only_so_many_learn(check, made):
    def add(port):
        try:
            made.members[0].api.MemberAdd(api.MemberAddRequest(
                peerURLs=[f"http://127.0.0.1:{port}"], isLearner=True), timeout=30)
            return None
        except grpc.RpcError as error:
            return error.code().name, error.details()
    first, second = made.run.take_ports(2)
    check.equal("a second one may learn", add(first), None)
    check.equal("a third one may not", add(second),
                ("FAILED_PRECONDITION", "etcdserver: too many learner members in cluster"))


def keep_far(made, far, other):
    made.proxy.slow(far.name, other.name, delay=ROUND_TRIP / 2)
    made.proxy.slow(other.name, far.name, delay=ROUND_TRIP / 2)


def test(run):
    check = cluster.Checks()
    made = run.cluster(proxied=True, spare=1, extra=["--max-staleness", f"{BOUND}s", "--max-learners", "2"])
    made.start()
    far = made.machines[-1]
    for other in made.members:
        keep_far(made, far, other)
    made.add(far, learner=True)
    far.start()
    made.members = [*made.members, far]
    made.wait_ready()
    reads_are_young(check, made, far)
    who_is_cut_off_says_so(check, made, far)
    writes_cross_once(check, made, far)
    only_so_many_learn(check, made)
    made.stop()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
