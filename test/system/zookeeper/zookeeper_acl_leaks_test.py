#!/usr/bin/python3
"""What a client without permission learns of protected znodes through ZooKeeper's protocol.

With --real, ZooKeeper itself must give the same answers.
"""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from jute import OPEN, Connection
from zookeeper_real import Server, word

OWN = [(31, "auth", "")]
NO_AUTH, NO_WATCHER = -102, -121
CREATED, DELETED, CHANGED, CHILDREN = 1, 2, 3, 4
PERSISTENT, RECURSIVE = 0, 1


def connect(server, login=None):
    client = Connection(server.port)
    if login:
        client("auth", 0, "digest", login)
    return client


def do(client, *requests):
    for answer in client.pipeline(*requests):
        if answer.error:
            raise cluster.Failure(f"a request failed: {answer}")


def events(answers):
    return sorted((answer.fields[2].decode(), answer.fields[0]) for answer in answers if answer.name == "event")


def reconnect(check, server, owner):
    for request, more in ("setWatches", []), ("setWatches2", [[], []]):
        top = f"/{request}"
        data, children, new, gone, news = (f"{top}/{name}" for name in ("data", "children", "new", "gone", "news"))
        do(owner, *(("create", path, b"", OPEN, 0) for path in (top, data, children, gone, news)))
        seen = owner("exists", top, False).zxid
        do(owner, *(("setACL", path, OWN, -1) for path in (data, children, gone)), ("create", new, b"", OWN, 0),
           ("setData", data, b"x", -1), ("create", f"{children}/1", b"", OWN, 0), ("delete", gone, -1), ("setData", news, b"x", -1))
        replay = (request, seen, [data, gone, news], [new], [children], *more)
        public = [(gone, DELETED), (news, CHANGED)]  # `exists` tells any client that a node is gone
        other = connect(server)
        check.equal(f"{request} replays nothing of a protected node", events(other.pipeline(replay)), public)
        check.equal("and consumes its watch", other("checkWatches", data, 3).error, NO_WATCHER)
        check.equal("a client with permission misses nothing", events(connect(server, "owner:secret").pipeline(replay)),
                    sorted([*public, (data, CHANGED), (new, CREATED), (children, CHILDREN)]))


def live_watches(check, server, owner):
    do(owner, ("create", "/live", b"", OPEN, 0), ("create", "/live/vault", b"", OWN, 0))
    added, restored = connect(server), connect(server)
    do(added, ("addWatch", "/live", RECURSIVE), ("addWatch", "/live/vault", PERSISTENT))
    do(restored, ("setWatches2", owner("exists", "/live", False).zxid, ["/live/vault"], ["/live/vault/key"], ["/live/vault"],
                  ["/live/vault"], ["/live"]))
    do(owner, ("create", "/live/vault/key", b"", OWN, 0), ("setData", "/live/vault", b"x", -1), ("delete", "/live/vault/key", -1),
       ("delete", "/live/vault", -1), ("setData", "/live", b"x", -1))
    for name, client in ("added", added), ("restored", restored):
        check.equal(f"{name} watches report only the open node", events(client.pipeline(("sync", "/"))), [("/live", CHANGED)])


def reads(check, server, owner):
    do(owner, ("create", "/vault", b"x", OWN, 0), ("create", "/vault/holder", b"", OWN, 1),
       ("create", "/readable", b"", [*OWN, (1, "world", "anyone")], 0))
    other = connect(server)
    for request in (*((name, "/vault", True) for name in ("exists", "getData", "getChildren", "getChildren2")),
                    ("getACL", "/vault"), ("getAllChildrenNumber", "/vault")):
        check.equal(f"{request[0]} is refused", other(*request).error, NO_AUTH)
    check.equal("and leaves no watch", other("checkWatches", "/vault", 3).error, NO_WATCHER)
    for name, operation in ("multiRead", ("getData", "/vault", False)), ("multi", ("check", "/vault", 7)):
        check.equal(f"so is {operation[0]} in a {name}", other(name, [operation]).fields, [[["error", NO_AUTH, NO_AUTH]]])
    check.equal("getEphemerals lists no other session's nodes", other("getEphemerals", "/").fields, [[]])
    check("getACL masks a password hash", [31, b"digest", b"owner:x"] in other("getACL", "/readable").fields[0])
    words = "conf", "cons", "dump", "envi", "mntr", "srvr", "stat", "wchs"
    naming = [letters for letters in words if "holder" in word(server.port, letters)]
    check.equal("of the four-letter words without paths of watches, only dump names a hidden child", naming, ["dump"])


def test(run):
    check = cluster.Checks()
    server = Server(run, synod=not run.arguments.real)
    server.endpoint, peer = (f"127.0.0.1:{port}" for port in run.take_ports(2))
    server.open_api()
    server.flags.append(f"listen-peer-urls=http://{peer}")
    owner = connect(server.start(), "owner:secret")
    for part in reconnect, live_watches, reads:
        part(check, server, owner)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="test ZooKeeper instead, as a control")
    cluster.main(test, parser.parse_args())
