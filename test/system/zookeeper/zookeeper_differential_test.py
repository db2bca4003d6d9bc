#!/usr/bin/python3
"""The same random requests, pipelined, from four sessions, to ZooKeeper 3.9 and to three members of Synod.

Everything that comes back is compared in its order: answers, events, errors, zxids (from a common beginning), each field
of Stat. Of times only whether they are plausible; and what ZooKeeper takes out of a hash table, in any order. Sessions
authenticate, end, and move to other members with setWatches.
"""
import collections
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute
import zookeeper_real
from jute import OPEN
from kazoo.security import make_digest_acl_credential

SESSIONS = 4
SUPER = make_digest_acl_credential("super", "secret")
ACLS = [(31, "auth", ""), (19, "digest", make_digest_acl_credential("u0", "pw")), (29, "digest", "u1:wrong"),
        (13, "ip", "127.0.0.0/8"), (31, "ip", "10.0.0.1"), (31, "x509", "CN=a"), (1, "world", "anyone"),
        (30, "world", "anyone"), (16, "world", "anyone"), *OPEN]
BAD_ACLS = [(31, "world", "me"), (31, "digest", "u0"), (31, "ip", "1.2.3"), (31, "ip", "1.2.3.4/33"), (31, "nothing", "")]


class Side:
    """The sessions at one of the two systems. The last of them is super."""

    def __init__(self, ports):
        self.ports, self.owners, self.connections = ports, {0: 0}, {}
        for index in range(SESSIONS):
            self.connect(index, index)
        self.base = self.connections[0]("create", "/base", "", OPEN, 0).zxid - 1

    def connect(self, index, place, moves=False):
        old = self.connections.get(index)
        new = self.connections[index] = jute.Connection(self.ports[place % len(self.ports)], of=old if moves else None)
        self.owners.setdefault(new.session, len(self.owners))
        if old:
            old.close()
        if index == SESSIONS - 1:
            new("auth", 0, "digest", "super:secret")

    def send(self, index, requests):
        self.connections[index].send(*((one[0], one[1] + self.base, *one[2:]) if one[0].startswith("setWatches") else one
                                       for one in requests))

    def zxid(self, zxid):
        return zxid - self.base if zxid > 0 else zxid

    def plain(self, value):
        if isinstance(value, jute.Answer):
            fields = [sorted(value.fields[0])] if value.name == "whoAmI" else self.plain(value.fields)
            return value._replace(zxid=self.zxid(value.zxid), fields=fields)
        if isinstance(value, jute.Stat):
            return value._replace(czxid=self.zxid(value.czxid), mzxid=self.zxid(value.mzxid), pzxid=self.zxid(value.pzxid),
                                  ctime=abs(value.ctime / 1000 - time.time()) < 600, mtime=value.mtime >= value.ctime,
                                  owner=self.owners[value.owner])
        return list(map(self.plain, value)) if isinstance(value, list) else value


class Game:
    def __init__(self, random, sides):
        self.random, self.sides = random, sides
        self.root, self.numbered, self.zxid, self.drawn = "", [], 0, 0
        self.seen = collections.Counter()

    def rarely(self, usual, *others, chance=0.04):
        return self.random.choice(others) if self.random.random() < chance else usual

    def path(self):
        path = self.root + "".join("/" + self.random.choice("abé") for _ in range(self.random.choice([1, 1, 1, 2, 2, 3])))
        path = self.rarely(path, self.root, *self.numbered[-4:], chance=0.15)
        return self.rarely(path, path + "/", path + "//a", path + "/..", path + "\0", path + "\x7f", path[1:], chance=0.02)

    def acl(self):
        some = self.random.choices(ACLS, k=self.random.randint(1, 4))
        return self.rarely(self.rarely(OPEN, some, chance=0.25), [], [*some, self.random.choice(BAD_ACLS)])

    def write(self, *more):
        choice = self.random.choice
        name = choice(["create", "create", "create2", "createContainer", "createTTL", *["delete", "setData"] * 3, *more])
        data, version = choice([None, b"", self.random.randbytes(self.random.randrange(40))]), self.rarely(-1, 0, 1, 2, -2, chance=0.3)
        if name == "createTTL":
            return name, self.path(), data, self.acl(), choice([5, 5, 6]), self.rarely(10 ** 9, 0, -1, 1 << 40)
        if name.startswith("create"):
            return name, self.path(), data, self.acl(), 4 if name == "createContainer" else choice([0, 0, 0, 0, 1, 2, 3])
        return name, self.path(), *{"setData": [data], "setACL": [self.acl()]}.get(name, []), version

    def read(self, *names):
        return self.random.choice(names), self.path(), self.random.random() < 0.5

    def request(self):
        choice, between = self.random.choice, self.random.randint
        return choice([
            *[lambda: self.write("setACL")] * 8,
            *[lambda: self.read("exists", "getData", "getChildren", "getChildren2")] * 5,
            *[lambda: ("multi", [self.write("check", "check") for _ in range(choice([0, 1, 2, 2, 2, 3, 5]))])] * 2,
            lambda: ("multiRead", [self.read("getData", "getChildren") for _ in range(between(0, 4))]),
            *[lambda: (choice(["getACL", "getACL", "sync", "getEphemerals", "getAllChildrenNumber"]), self.path())] * 2,
            lambda: self.rarely(("addWatch", self.path(), between(0, 1)), ("whoAmI",)),
            *[lambda: (choice(["checkWatches", "removeWatches"]), self.path(), between(1, 5))] * 2])()

    def compare(self, index, requests, order=list):
        for side in self.sides:
            side.send(index, requests)
        theirs, ours = (order(side.plain(side.connections[index].pipeline())) for side in self.sides)
        if theirs != ours:
            at = next(i for i, pair in enumerate(zip([*theirs, 0], [*ours, 1])) if pair[0] != pair[1])
            before = requests[:1 + sum(one.name != "event" for one in theirs[:at])]
            raise cluster.Failure(f"after {self.drawn} operations, session {index} sent\n" + "\n".join(map(str, before))
                                  + f"\nZooKeeper: {theirs[at:at + 2]}\nSynod:     {ours[at:at + 2]}")
        for one in ours:
            self.seen[one.name, one.error] += 1
            self.zxid = max(self.zxid, one.zxid)
            if one.name.startswith("create") and one.fields and one.fields[0][-10:].isdigit():
                self.numbered.append(one.fields[0].decode())
        return ours

    def play(self, index, requests, order=list):
        """One session speaks, and then the others fetch their events."""
        self.compare(index, requests, order)
        for other in set(range(SESSIONS)) - {index}:
            self.compare(other, [("sync", "/")], order)

    def turn(self):
        index, what = self.random.randrange(SESSIONS), self.rarely("ask", "auth", "move", "close", chance=0.15)
        requests = [self.request() for _ in range(self.random.choice([1, 5, 20, 60]))]
        if what == "auth" and index < SESSIONS - 1:  # one digest each: ZooKeeper expands "auth" in the order of a hash set
            self.compare(index, [("auth", 0, "digest", f"u{index}:pw")])
        if what == "close":
            self.play(index, [("close",)], sorted)
        for side in self.sides if what in ("move", "close") else []:
            side.connect(index, self.drawn, what == "move")
        if what == "move":
            name, lists = self.random.choice([("setWatches", 3), ("setWatches2", 5)])
            requests[0] = (name, max(1, self.zxid - self.random.randrange(60)),
                           *([self.path() for _ in range(self.random.randrange(4))] for _ in range(lists)))
        self.drawn += len(requests)
        # ZooKeeper judges writes by the old ACL for as long as a setACL before them is under way: that is waited for.
        while end := next((i + 1 for i, one in enumerate(requests) if one[0] == "setACL"), 0):
            self.compare(index, requests[:end])
            del requests[:end]
        self.play(index, requests)

    def sweep(self):
        """Compares the whole subtree, and deletes it before a container's minute is over."""
        paths, level = [], [self.root]
        while level:
            paths += level
            got = self.compare(SESSIONS - 1, [("getChildren", path, False) for path in level])
            level = [f"{path}/{name.decode()}" for path, one in zip(level, got) if one.fields for name in one.fields[0]]
        self.play(SESSIONS - 1, [request for path in reversed(paths)
                                 for request in [("getData", path, False), ("getACL", path), ("delete", path, -1)]])

    def round(self):
        self.root, self.numbered = f"/base/{self.drawn}-", []
        self.play(0, [("create", self.root, "", OPEN, 0), ("create", f"{self.root}/kept", "", OPEN, 0)])
        for _ in range(20):
            self.turn()
        self.sweep()


def test(run):
    real = zookeeper_real.Server(run, settings=["clientPortAddress=127.0.0.1", "forceSync=no", "maxSessionTimeout=600000",
                                                "authProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
                                                f"DigestAuthenticationProvider.superDigest={SUPER}"],
                                 java=["-XX:TieredStopAtLevel=1", "-Dznode.container.checkIntervalMs=2000000000"]).start()
    made = run.cluster(extra=["--zookeeper-max-session-timeout=10m", "--zookeeper-super-digest", SUPER])
    for member in made.members:
        jute.start(member)
    jute.wait_listed(made)
    game = Game(run.random, [Side([real.port]), Side([member.zk_port for member in made.members])])
    while game.drawn < run.arguments.operations:
        game.round()
    for name in sorted({name for name, _ in game.seen}):
        cluster.say(f"  {name:22}" + "  ".join(f"{error or 'ok'}: {count}" for (of, error), count
                                               in sorted(game.seen.items(), reverse=True) if of == name))
    cluster.say(f"{game.drawn} random operations, {game.seen['event', 0]} events: no difference")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--operations", type=int, default=cluster.by_level(5000, 10000, 100000))
    cluster.main(test, parser.parse_args())
