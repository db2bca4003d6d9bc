#!/usr/bin/python3
"""Whoever reaches the members' port but is no member does no harm there, at no time.

A stranger knows all that is no secret: he asks a member who it is, greets it in the name of another,
and says what would hurt for ever if it were believed: that the cluster began with other disks, that the
member has lost a part of its past, and that there is an election of the highest round. He says it to members that have never met, to a cluster that
serves, and to members on their way back. It serves throughout, and after a restart of everything.
"""
import collections
import os
import struct
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import peer_link as link

# doc/formats/message.md
ENGINE, GREET = 1, 12
WHOLE = 3
START = 1 << 56          # of a member: later than any, and yet believed
HIGHEST = (1 << 62) - 1  # round or term


def varint(value):
    coded = b""
    while value >= 128:
        coded += bytes([value % 128 + 128])
        value //= 128
    return coded + bytes([value])


def head(kind):
    return struct.pack("<BQQ", kind, START, 1)


def memories(sender):
    """Of a member that has a vote, and has met a later start of the receiver, with a longer log."""
    own = struct.pack("<BBBQQQ", 0, WHOLE, 0, 666, START - 1, 1 << 40)
    receivers = struct.pack("<BQQQ", 0, START, START, 1 << 40)
    return own + receivers + struct.pack("<QHQ", HIGHEST, sender, 1 << 40)


def elections(sender):
    """A candidate's word in the highest round, for each engine; the other one drops it."""
    prepare = struct.pack("<BIBQHB", 4, 1, 0, HIGHEST, sender, 1) + varint(0) + varint(1)
    ordered = 8  # by the leader: nobody waits for a silence first
    vote = struct.pack("<BIB", 4, 1, ordered) + b"".join(
        varint(field) for field in (HIGHEST, 0, HIGHEST, HIGHEST - 1, 1))
    return prepare, vote


class Stranger:
    def __init__(self, random):
        self.random = random
        self.answers = collections.Counter()

    def hurt(self, port):
        """In the name of each other member."""
        asked = link.ask(port)
        for sender in {1, 2, 3} - {asked.sender} if asked else ():
            with link.connect(port) as one:
                answer = link.greet(one, link.Hello(
                    link.HELLO, sender, asked.sender, asked.cluster, *struct.unpack(
                        "<QQ", self.random.randbytes(16))))
                if answer:
                    self.answers[answer.kind] += 1
                self.speak(one, sender)

    def speak(self, one, sender):
        one.sendall(link.frame(head(GREET) + memories(sender) + self.random.randbytes(3 * 8)))
        time.sleep(0.05)  # believed once it is written down
        for words in (*elections(sender), self.random.randbytes(40)):
            one.sendall(link.frame(head(ENGINE) + words))
        time.sleep(0.05)
        one.sendall(self.random.randbytes(100))

    def visit(self, port):
        """False: nobody is there."""
        try:
            self.hurt(port)
        except ConnectionRefusedError:
            return False
        except OSError:
            pass  # it threw him out: its right
        return True


class Crowd:
    """Strangers at every port, all the while."""

    def __init__(self, stranger, made):
        self.stop = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(stranger, m.peer_port), daemon=True)
                        for m in made.members for _ in range(3)]

    def run(self, stranger, port):
        while not self.stop.is_set():
            if not stranger.visit(port):
                time.sleep(0.005)

    def __enter__(self):
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()


def must_serve(check, made, when):
    """Through every member, and what was written before is there."""
    for member in made.members:
        key = member.name.encode()

        def answered(call, request):
            def attempt():
                try:
                    return call(request, timeout=5)
                except grpc.RpcError:
                    return None
            return cluster.wait_until(f"{member.name} to serve {when}", attempt, 20)
        found = answered(member.api.Range, api.RangeRequest(key=key)).kvs
        answered(member.api.Put, api.PutRequest(key=key, value=when.encode()))
        check.equal(f"{member.name} serves {when}", [kv.value.decode() for kv in found], check.before)
    check.before = [when]


def restart(made):
    for member in made.members:
        member.stop()
    made.start(20)


def test(run):
    check = cluster.Checks()
    check.before = []
    stranger = Stranger(run.random)
    made = run.cluster()
    for member in made.members:
        member.start()
        cluster.wait_until(f"{member.name} to listen", lambda m=member: stranger.visit(m.peer_port))
        member.stop()
    made.start(20)
    must_serve(check, made, "after a stranger was there first")
    for member in made.members:
        stranger.visit(member.peer_port)
    must_serve(check, made, "after a stranger was there later")
    with Crowd(stranger, made):
        restart(made)
        must_serve(check, made, "among strangers")
    restart(made)
    must_serve(check, made, "after all that")
    check.equal("strangers were understood, and not believed", set(stranger.answers), {link.UNPROVEN})
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
