"""Plays the script of zookeeper_clients_test.py through kazoo."""
import logging
import os
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import ZookeeperError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, Id


def plain(value):
    if isinstance(value, ZnodeStat):
        return value._replace(czxid=hex(value.czxid), mzxid=hex(value.mzxid), pzxid=hex(value.pzxid), ctime=0, mtime=0,
                              ephemeralOwner=value.ephemeralOwner == client.client_id[0])
    return list(map(plain, value)) if isinstance(value, (list, tuple)) else value


def say(text):
    os.write(1, f"{text}\n".encode())


def watch(event):
    if event.path:
        say(f"event {event.type} {event.path}")


def multi(path, data, version):
    made = client.transaction()
    made.create(path + "/m-", data, sequence=True)
    made.check(path, version)
    made.set_data(path, data)
    return made.commit()


def children(path):
    names, stat = client.get_children(path, watch, include_data=True)
    return sorted(names), stat


def play(verb, path, data, number):
    return {"create": lambda: client.create(path, data, ephemeral=bool(number & 1), sequence=bool(number & 2), include_data=True),
            "set": lambda: client.set(path, data, number), "delete": lambda: client.delete(path, number),
            "get": lambda: client.get(path, watch), "exists": lambda: client.exists(path, watch),
            "children": lambda: children(path), "getacl": lambda: client.get_acls(path),
            "setacl": lambda: client.set_acls(path, [ACL(number, Id(data.decode(), "anyone"))]),
            "auth": lambda: client.add_auth("digest", data.decode()), "sync": lambda: client.sync(path),
            "multi": lambda: multi(path, data, number)}[verb]()


logging.disable()
client = KazooClient(sys.argv[1], timeout=4)
client.add_listener(lambda state: say("Expired") if state == "LOST" else None)
client.start(60)
for words in map(str.split, sys.stdin):
    try:
        say(f"{words[0]} {plain(play(words[0], words[1], words[2].encode(), int(words[3])))}")
    except ZookeeperError as error:
        say(f"{words[0]} {error!r}")
