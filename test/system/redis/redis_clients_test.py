#!/usr/bin/python3
"""Redis 8 behaviour that Debian's Redis 7.0 cannot confirm: consumer group figures, the CLIENT subcommands, sharded
pub/sub and the errors for scripts."""
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import user_commands
from resp import Client, Error, Null, code, named


def connections(client, *options):
    return [dict(field.split("=", 1) for field in line.split(" ")) for line in client(["CLIENT", "LIST", *options]).splitlines()]


def block(admin, client, command):
    """Sends a blocking read, waits until it blocks, and returns the connection's ID."""
    number = client("CLIENT ID")
    client.send(command)
    cluster.wait_until("the read blocks", lambda: connections(admin, "ID", number)[0]["flags"] == "b")
    return number


def check_progress(check, c):
    def after(*commands):
        group = named(c.pipeline(*commands, "XINFO GROUPS p")[-1][0])
        full = named(named(c("XINFO STREAM p FULL"))["groups"][0])
        figures = [(one["entries-read"], one["lag"]) for one in (group, full)]
        return figures[0] if figures[0] == figures[1] else figures

    def add(first, last):
        return [f"XADD p {i} f v" for i in range(first, last + 1)]
    one, everything, null = "XREADGROUP GROUP g c COUNT 1 STREAMS p >", "XREADGROUP GROUP g c STREAMS p >", Null("$")
    check.equal("a new group", after(*add(1, 10), "XGROUP CREATE p g 0"), (null, 10))
    check.equal("a read", after(one), (1, 9))
    check.equal("trimmed entries do not count as lag", after("XTRIM p MAXLEN 4"), (1, 4))
    check.equal("the next read skips them", after(one), (7, 3))
    check.equal("a group that caught up has no lag", after(everything), (10, 0))
    check.equal("a deletion ahead makes the lag unknown", after(*add(11, 14), "XDEL p 12")[1], null)
    check.equal("until the group has passed it", after(everything), (14, 0))
    check.equal("an empty stream has no lag", after(*add(15, 16), "XTRIM p MAXLEN 0"), (14, 0))
    check.equal("SETID forgets the counter", after(*add(17, 19), "XGROUP SETID p g 0"), (null, 3))
    check.equal("SETID into the middle", after("XGROUP SETID p g 18"), (null, null))
    check.equal("SETID with the counter", after("XGROUP SETID p g 18 ENTRIESREAD 18"), (18, 1))
    check.equal("a given counter is kept", after("DEL p", *add(1, 4), "XGROUP CREATE p g $ ENTRIESREAD 3"), (3, 1))


def check_idle(check, made):
    c, other = (Client(member.client_port) for member in made.members[:2])
    poll = "XREADGROUP GROUP g w STREAMS q >"

    def consumer(client):
        return named(client("XINFO CONSUMERS q g")[0])

    def idle_drops(client, attempt, idle_ms):
        cluster.wait_until("the consumer is idle", lambda: consumer(client)["idle"] > idle_ms)
        before = consumer(client)
        attempt()
        if client is other:
            c("PUBLISH barrier m")  # a slow refresh can outlast its poll, but not a later write through the same member
        now = consumer(client)
        # `inactive` keeps running, so the difference is the time of the attempt.
        return now["inactive"] - now["idle"] > before["inactive"] - before["idle"] + idle_ms / 2
    c.pipeline("XGROUP CREATE q g 0 MKSTREAM", "XADD q 1 f v", poll, "XACK q g 1")
    check("an empty poll resets idle but not inactive", idle_drops(c, lambda: c(poll), 100))
    check("another member sees it after a second", idle_drops(other, lambda: c(poll), 1200))
    check("an empty claim resets idle", idle_drops(other, lambda: c("XAUTOCLAIM q g w 0 0"), 100))
    check("a read that timed out resets idle", idle_drops(other, lambda: c("XREADGROUP GROUP g w BLOCK 1 STREAMS q >"), 1200))
    made.settle()
    first, began = made.members[0].status(patient=True).raftIndex, time.monotonic()
    c.pipeline(*[poll] * 200)
    written = made.members[0].status(patient=True).raftIndex - first
    check("most empty polls write nothing to the log", written <= 5 + 5 * (time.monotonic() - began), written)


def check_unblock(check, made):
    admin, reader = (Client(made.members[0].client_port) for _ in range(2))
    interrupted = Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
    admin("XGROUP CREATE u g 0 MKSTREAM")
    for read in ("XREAD BLOCK 0 STREAMS u $", "XREADGROUP GROUP g c BLOCK 0 STREAMS u >"):
        for reason, wanted in (("", Null("*")), ("TIMEOUT", Null("*")), ("ERROR", interrupted)):
            unblock = f"CLIENT UNBLOCK {block(admin, reader, read)} {reason}"
            check.equal(f"UNBLOCK {reason} ends {read.split()[0]}", (admin.pipeline(unblock, unblock), reader.read()), ([1, 0], wanted))
    delivered = []
    for i in range(1, 21):
        number = block(admin, reader, "XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS u >")
        admin.pipeline(f"XADD u {i} f v", f"CLIENT UNBLOCK {number} ERROR")
        for answer in (reader.read(), reader("XREADGROUP GROUP g c NOACK STREAMS u >")):
            delivered += [entry[0] for entry in answer[0][1]] if isinstance(answer, list) else []
    check.equal("an entry that races with UNBLOCK is not lost", delivered, [f"{i}-0" for i in range(1, 21)])
    stranger = Client(made.members[1].client_port)
    check.equal("an ID means nothing on another member", stranger(f"CLIENT KILL ID {admin('CLIENT ID')} SKIPME no"), 0)


def check_list_and_kill(check, member):
    admin, worker, listener = Client(member.client_port), Client(member.client_port, 3), Client(member.client_port)
    number = worker.pipeline("CLIENT SETNAME w", "CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO lib-ver 1.2", "CLIENT NO-EVICT on",
                             "CLIENT NO-TOUCH on", "CLIENT ID", "MULTI", "PING")[5]
    address = f"127.0.0.1:{worker.socket.getsockname()[1]}"
    wanted = {"id": str(number), "addr": address, "name": "w", "lib-name": "lib", "lib-ver": "1.2", "flags": "xeT", "multi": "1",
              "resp": "3", "cmd": "ping", "user": "default"}
    listed, = connections(admin, "ID", number, 1 << 60)
    check.equal("LIST describes a connection", {name: listed[name] for name in wanted}, wanted)
    check("INFO describes the caller", admin("CLIENT INFO").startswith(f"id={admin('CLIENT ID')} addr="))
    listener.pipeline("SUBSCRIBE a", "PSUBSCRIBE b", "SSUBSCRIBE c")
    check.equal("LIST filters by type", [[one[name] for name in ("flags", "sub", "psub", "ssub")]
                                         for one in connections(admin, "TYPE", "pubsub")], [["P", "1", "1", "1"]])
    check.equal("filters that match nothing", admin.pipeline(
        "CLIENT KILL MAXAGE 9999", "CLIENT KILL TYPE replica", "CLIENT KILL USER nobody", f"CLIENT KILL ID {number} TYPE pubsub",
        f"CLIENT KILL ID {admin('CLIENT ID')}"), [0] * 5)
    bad = ["KILL 127.0.0.1:1", "KILL ID 0", "KILL TYPE normal x", "KILL TYPE x", "KILL SKIPME x", "KILL LADDR x", "KILL MAXAGE 0",
           "LIST x", "LIST ID x", "UNBLOCK x", "UNBLOCK 1 x", "SETINFO x y", "SETINFO LIB-VER \xe9", "NO-EVICT x",
           "TRACKING on", "CACHING yes", "PAUSE 1"]
    check.equal("bad and unsupported requests are errors", [one for one in bad if code(admin(f"CLIENT {one}")) != "ERR"], [])
    check.equal("tracking is off", admin.pipeline("CLIENT TRACKING off", "CLIENT GETREDIR", "CLIENT TRACKINGINFO", "CLIENT UNPAUSE"),
                ["+OK", -1, ["flags", ["off"], "redirect", -1, "prefixes", []], "+OK"])
    check.equal("KILL by address", (admin(f"CLIENT KILL {address}"), worker.rest()), ("+OK", []))
    check.equal("KILL by type", (admin("CLIENT KILL TYPE pubsub"), listener.rest()), (1, []))
    reader = Client(member.client_port)
    number = block(admin, reader, "XREAD BLOCK 0 STREAMS k $")
    check.equal("KILL closes a blocked client", (admin(f"CLIENT KILL ID {number}"), reader.rest()), (1, []))
    check.equal("a client that kills itself gets the reply first",
                admin.send(f"CLIENT KILL ID {admin('CLIENT ID')} SKIPME no", "PING").rest(), [1])


def check_shards(check, made):
    publisher, listener = Client(made.members[0].client_port), Client(made.members[1].client_port, 3)
    check.equal("shard channels are counted separately", listener.pipeline("SUBSCRIBE x", "SSUBSCRIBE y", "PSUBSCRIBE z"),
                [["subscribe", "x", 1], ["ssubscribe", "y", 1], ["psubscribe", "z", 2]])
    publisher("SPUBLISH y m")
    check.equal("SPUBLISH reaches another member", listener.read(), ["smessage", "y", "m"])
    check.equal("PUBSUB and SUNSUBSCRIBE", listener.pipeline("PUBSUB SHARDCHANNELS", "PUBSUB CHANNELS", "PUBSUB SHARDNUMSUB x y",
                                                             "SUNSUBSCRIBE", "UNSUBSCRIBE"),
                [["y"], ["x"], ["x", 0, "y", 1], ["sunsubscribe", "y", 0], ["unsubscribe", "x", 1]])


def check_scripts(check, c):
    commands = [f"{name} x 0" for name in ("EVAL", "EVAL_RO", "EVALSHA", "EVALSHA_RO", "FCALL", "FCALL_RO")]
    commands += ["SCRIPT LOAD x", "SCRIPT EXISTS x", "FUNCTION LOAD x", "FUNCTION STATS"]
    check.equal("scripts get an error that libraries do not retry", {answer.text.split(":")[0] for answer in c.pipeline(*commands)},
                {"ERR scripts and functions are not supported"})
    answers = c.pipeline("MULTI", "XADD none 1 f v", "EVAL x 0", "EXEC", "EXISTS none")
    check.equal("a script aborts its transaction", list(map(code, answers[2:])), ["ERR", "EXECABORT", 0])
    check.equal("there is nothing to list or flush", c.pipeline("FUNCTION LIST", "SCRIPT FLUSH"), [[], "+OK"])


def check_permissions(check, run, made):
    user_commands.make_users(user_commands.Shell(run, made))
    root, reader, app, sibling, anonymous = (Client(made.members[0].client_port) for _ in range(5))
    for client, user in ((root, "root"), (reader, "root"), (app, "app"), (sibling, "app")):
        client(f"AUTH {user} {user_commands.SECRETS[user]}")
    number = block(root, reader, "XREAD BLOCK 0 STREAMS k $")
    check.equal("CLIENT needs a login", code(anonymous("CLIENT LIST")), "NOAUTH")
    check.equal("a user sees only its own connections", [one["user"] for one in connections(app)], ["app", "app"])
    check.equal("and cannot end those of others", app.pipeline(f"CLIENT UNBLOCK {number}", f"CLIENT KILL ID {number}",
                                                               f"CLIENT LIST ID {number}", "CLIENT KILL TYPE normal"), [0, 0, "", 1])
    app("XADD app/s 1 f v")
    check.equal("DBSIZE counts readable streams", (app("DBSIZE"), root("DBSIZE")), (1, len(root("KEYS *"))))
    check.equal("root can end any connection", (root("CLIENT KILL USER app"), app.rest()), (1, []))


def test(run):
    check = cluster.Checks()
    made = run.cluster(extra=["--bcrypt-cost=4"]).start()
    check_progress(check, Client(made.members[0].client_port))
    check_idle(check, made)
    check_unblock(check, made)
    check_list_and_kill(check, made.members[2])
    check_shards(check, made)
    check_scripts(check, Client(made.members[0].client_port))
    check_permissions(check, run, made)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
