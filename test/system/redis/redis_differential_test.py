#!/usr/bin/python3
"""Random stream commands go to a real Redis and to Synod, and get the same answers: field for field, type for type,
errors letter by letter. In RESP 2 and 3, in pipelines and transactions, through any member, while leaders are killed.

Not compared:
 - times: idle times, times of delivery, and so the ids that `*` makes of the time (it is used behind an id of the future);
 - the minutes of a time to live, because the log's clock stops during an election;
 - radix-tree-keys and radix-tree-nodes, which tell how Redis stores a stream; and the order of KEYS;
 - the IDMP statistics and nacked-count in XINFO STREAM, which Synod does not have;
 - `lag` and `entries-read` after commands that may falsify the counters. A second phase compares them without those.
Synod follows Redis 8: select one with --redis-server, and its newer commands are sent too. With Debian's 7.0, the default:
 - `inactive` and `active-time` (7.2) are taken out of Synod's answers;
 - `lag`, which 7.0 overstates after a trim, is compared with the number of unread entries;
 - a consumer is created before it reads or claims: 7.0 creates it only if it gets something;
 - XSETID names no id below one that was deleted (7.2 refuses that);
 - ENTRIESREAD is no more than the entries that were added (8.2 lowers it to that);
 - of the error for unbalanced streams, reworded in 7.2, the first two words are compared;
 - when `<ms>-*` runs out of numbers, 7.0 says by mistake that "elements are too large"; Synod has the text of 7.2.
Not sent:
 - a wrong argument for a stream or group that is missing: Redis names one fault, Synod may name the other;
 - `~` where whole blocks would go: which entries share a block is each server's own matter.
"""
import collections
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import resp

STREAMS, GROUPS, CONSUMERS = ["a", "b", "c\xe9 \r\n"], ["g", "h"], ["x", "y", ""]
LAST = 2 ** 64 - 1
FUTURE = 4 * 10 ** 12
HOUR = 3600000
WRONG = ["", "x", "1x", "1-x", "1-2-3", "(", "(-", "1.5", "99999999999999999999", "COUNT", "IDLE"]
TTLS = ["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"]
UNCOMPARED = {"lag", "entries-read", "idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added",
              "iids-duplicates", "nacked-count"}


class Commands:
    """Each method gives commands about one stream and group. Ids are drawn near those that were added last."""

    def __init__(self, random, modern):
        self.random, self.pick, self.modern = random, random.choice, modern
        self.top = dict.fromkeys(STREAMS, 1)
        self.key = self.group = self.consumer = None
        self.days = 1

    def maybe(self, chance, *words):
        return words if self.random.random() < chance else ()

    def id(self):
        ms = max(0, self.top[self.key] - int(self.random.expovariate(0.2)))
        return self.pick([ms, f"{ms}-0", f"{ms}-0", f"{ms}-1"])

    def ids(self):
        return [self.id() for _ in range(self.random.randint(1, 4))]

    def bound(self, usual):
        odd = self.pick(["-", "+", "(0-0", f"({LAST}-{LAST}", LAST])
        return self.pick([usual, usual, usual, self.id(), f"({self.id()}", odd])

    def count(self):
        return self.maybe(0.6, "COUNT", self.pick([1, 1, 2, 2, 3, 5, 100, 0, -1]))

    def trim(self):
        exact = self.maybe(0.3, "=")
        return self.pick([("MAXLEN", *exact, self.random.randint(-1, 25)), ("minid", *exact, self.id()),
                          ("MAXLEN", "~", 1000, *self.maybe(0.5, "LIMIT", 5))]) + self.maybe(0.05, "LIMIT", 1) + self.references()

    def references(self):
        return self.maybe(0.5, self.pick(["KEEPREF", "DELREF", "ACKED"])) if self.modern else ()

    def id_list(self):
        ids = self.ids()
        return "IDS", len(ids), *ids

    def xdelex(self):
        yield ["XDELEX", self.key, *self.references(), *self.id_list()]

    def xackdel(self):
        yield ["XACKDEL", self.key, self.group, *self.references(), *self.id_list()]

    def xnack(self):
        yield ["XNACK", self.key, self.group, self.pick(["SILENT", "FAIL"]), *self.id_list(),
               *self.maybe(0.2, "RETRYCOUNT", self.pick([0, 7])), *self.maybe(0.2, "FORCE")]

    def introduce(self, key):
        if self.modern and self.random.random() < 0.8:
            return ["PING"]
        return ["XGROUP", "CREATECONSUMER", key, self.group, self.consumer]

    def xadd(self):
        self.top[self.key] += self.pick([0, 1, 1, 1])
        ms = self.top[self.key]
        fields = [self.random.randbytes(self.pick([0, 1, 5, 40])) for _ in range(self.pick([2, 2, 4, 6]))]
        yield ["XADD", self.key, *self.maybe(0.1, "NOMKSTREAM"), *self.maybe(0.1, *self.trim()),
               self.pick([f"{ms}-*"] * 5 + [ms, f"{ms}-1", f"{ms}-{LAST}", self.id(), self.pick([0, "0-*"])]), *fields]

    def at_the_end_of_ids(self):
        yield ["XADD", "far", f"{self.pick([FUTURE, LAST])}-{self.pick([0, LAST - 1])}", "f", "v"]
        yield from [["XADD", "far", "*", "f", "v"]] * 2
        yield from (["XSETID", "far", self.pick([5, FUTURE + 9])], ["XREVRANGE", "far", "+", "-"], ["UNLINK", "far"])

    def xdel(self):
        yield ["XDEL", self.key, *self.ids()]

    def xtrim(self):
        yield ["XTRIM", self.key, *self.trim()]

    def xrange(self):
        low, high = self.bound("-"), self.bound("+")
        yield [*self.pick([("XRANGE", self.key, low, high), ("xrevrange", self.key, high, low)]), *self.count()]

    def xread(self):
        keys = [self.key, *self.maybe(0.4, self.pick(STREAMS))]
        yield ["XREAD", *self.count(), "STREAMS", *keys, *(self.pick([0, self.id(), self.id(), "$", *["+"] * self.modern]) for _ in keys)]

    def xreadgroup(self):
        keys = [self.key, *self.maybe(0.3, self.pick(STREAMS))]
        yield from map(self.introduce, keys)
        yield ["XREADGROUP", "GROUP", self.group, self.consumer, *self.count(), *self.maybe(0.1, "NOACK"),
               *self.maybe(0.01, "BLOCK", 1), "STREAMS", *keys, *(self.pick([">", ">", ">", 0, self.id()]) for _ in keys)]

    def xack(self):
        yield ["XACK", self.key, self.group, *self.ids()]

    def xpending(self):
        yield ["XPENDING", self.key, self.group,
               *self.maybe(0.7, *self.maybe(0.3, "IDLE", self.pick([0, HOUR])), self.bound("-"), self.bound("+"),
                           self.pick([-1, 1, 3, 100, 100]), *self.maybe(0.4, self.consumer))]

    def xclaim(self):
        yield self.introduce(self.key)
        yield ["XCLAIM", self.key, self.group, self.consumer, self.pick([0, 0, -1, HOUR]), *self.ids(),
               *self.maybe(0.3, "IDLE", self.pick([2 * HOUR, -5])), *self.maybe(0.1, "TIME", self.pick([5, FUTURE])),
               *self.maybe(0.2, "RETRYCOUNT", self.pick([-1, 0, 7])), *self.maybe(0.3, "FORCE"),
               *self.maybe(0.3, "JUSTID"), *self.maybe(0.1, "LASTID", self.id())]

    def xautoclaim(self):
        yield self.introduce(self.key)
        yield ["XAUTOCLAIM", self.key, self.group, self.consumer, self.pick([0, HOUR]), self.bound("0"),
               *self.count(), *self.maybe(0.3, "JUSTID")]

    def xgroup(self):
        place = [self.pick([0, "$", self.id()]), *self.maybe(0.3, "ENTRIESREAD", self.pick([0, -1, -2]))]
        verb, *rest = self.pick([("CREATE", *place, *self.maybe(0.5, "MKSTREAM"))] * 8 + [("SETID", *place)] * 2
                                + [("DELCONSUMER", self.consumer)] * 2 + [("DESTROY",)])
        yield ["XGROUP", verb, self.key, self.group, *rest]

    def xinfo(self):
        yield ["XINFO", *self.pick([("STREAM", self.key), ("STREAM", self.key, "FULL", *self.count()),
                                    ("GROUPS", self.key), ("CONSUMERS", self.key, self.group)])]

    def xsetid(self):
        self.top[self.key] += 1
        yield ["XSETID", self.key, self.top[self.key],
               *self.maybe(0.3, "ENTRIESADDED", self.pick([-1, 3, self.top[self.key] * 2])),
               *self.maybe(0.3, "MAXDELETEDID", self.id())]

    def look(self):
        yield self.pick([["XLEN", self.key], ["XLEN", self.key], ["TYPE", self.key], ["EXISTS", *STREAMS, self.key],
                         ["KEYS", "".join(self.random.choices(["*", "?", "[a-b]", "[^a]", "c", "\\a"], k=2))],
                         ["XNOTHING", *self.ids()], ["XINFO", "nothing"], ["PUBLISH", self.key, "news"]])

    def delete(self):
        yield self.pick([["DEL", self.key, *self.maybe(0.3, self.pick(STREAMS))]] * 9 + [["FLUSHALL"]])

    def expire(self):
        """No stream expires by itself during the test. Deadlines never repeat, so GT and LT do not depend on timing."""
        self.days = self.days * 7 % 9973
        ms = self.pick([self.days * 24 * HOUR] * 18 + [-5000, 2 ** 63 - 1])
        at = FUTURE * 2 + ms if 0 < ms < FUTURE else min(ms, 0)
        options = [self.pick(["NX", "XX", "gt", "LT"] * 5 + ["NEVER"]) for _ in range(self.pick([0, 0, 1, 1, 2]))]
        verb, time = self.pick([("EXPIRE", ms // 1000), ("PEXPIRE", ms), ("EXPIREAT", at // 1000), ("PEXPIREAT", at)])
        yield self.pick([[verb, self.key, self.pick([time] * 20 + ["soon"]), *options]] * 4 + [["PERSIST", self.key]])
        yield [self.pick(TTLS), self.key]

    def spoiled(self):
        """A command is cut short, or one of its last words is wrong."""
        for key in STREAMS:
            yield ["XGROUP", "CREATE", key, self.group, 0, "MKSTREAM"]
        *before, last = self.pick([self.xadd, self.xdel, self.xtrim, self.xrange, self.xread, self.xack, self.xpending,
                                   self.xclaim, self.xautoclaim, self.xgroup, self.xinfo, self.xsetid,
                                   *[self.xdelex, self.xackdel, self.xnack] * self.modern])()
        at = self.random.randint(min(4, len(last)), len(last))
        yield from before
        yield self.pick([last[:-1], last[:at] + [self.pick(WRONG)] + last[at + 1:]])

    def some(self, count):
        weights = {self.xadd: 28, self.xreadgroup: 14, self.xack: 7, self.xdel: 3, self.xtrim: 2, self.xrange: 7,
                   self.xread: 5, self.xpending: 8, self.xclaim: 6, self.xautoclaim: 5, self.xgroup: 6, self.xinfo: 10,
                   self.xsetid: 1, self.look: 4, self.delete: 0.5, self.spoiled: 3, self.at_the_end_of_ids: 0.2,
                   self.expire: 5}
        if self.modern:
            weights.update({self.xdelex: 2, self.xackdel: 3, self.xnack: 3})
        for make in self.random.choices(list(weights), list(weights.values()), k=count):
            self.key, self.group, self.consumer = self.pick(STREAMS), self.pick(GROUPS), self.pick(CONSUMERS)
            yield from make()


def timeless(rows):
    """Of pending entries: the time is the last but one."""
    return [[*row[:-2], type(row[-2]), row[-1]] for row in rows]


def plain_info(answer, modern):
    kept = type(answer)()
    for name, value in resp.named(answer).items():
        if name in ("radix-tree-keys", "radix-tree-nodes", "idle", "seen-time"):
            value = type(value)
        elif isinstance(value, list) and name in ("pending", "groups", "consumers"):
            value = timeless(value) if name == "pending" else [plain_info(one, modern) for one in value]
        elif name in ("inactive", "active-time"):
            value = value == -1
        if name not in UNCOMPARED and (modern or name not in ("inactive", "active-time")):
            kept += [name, value]
    return type(answer), kept


def plain(command, answer, modern):
    """Without what is not compared."""
    if not modern and isinstance(answer, resp.Error) and answer.text.startswith("ERR Unbalanced"):
        return "ERR Unbalanced"
    if answer == resp.Error("ERR Elements are too large to be stored"):
        return resp.Error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
    if not isinstance(answer, list):
        return answer
    if command[0] == "XINFO":
        return plain_info(answer, modern) if command[1] == "STREAM" else [plain_info(one, modern) for one in answer]
    if command[0] == "XPENDING" and len(command) > 3:
        return timeless(answer)
    return type(answer), sorted(answer) if command[0] == "KEYS" else answer


def compare(commands, ours, theirs, history, modern):
    """`history` gets each command with Redis's answer."""
    for command, our, their in zip(commands, ours, theirs, strict=True):
        if command == ["EXEC"] and isinstance(our, list) and isinstance(their, list):
            compare(commands[1:-1], our, their, history, modern)
        elif command[0] in TTLS and isinstance(our, int) and isinstance(their, int) and min(our, their) > 0 and (
                abs(our - their) < (HOUR if command[0][0] == "P" else HOUR // 1000)):
            history.append((command, their))
        elif plain(command, our, modern) != plain(command, their, modern):
            before = "\n".join(f"    {str(c)[:150]} -> {str(a)[:100]}" for c, a in history[-10:])
            raise cluster.Failure(f"{command}\n  Synod: {our}\n  Redis: {their}\n  after\n{before}")
        elif their != "+QUEUED":
            history.append((command, their))


def progress_commands(random):
    """The life of one stream with one group, with no command that sets a counter."""
    top = 0
    yield ["DEL", "p"]
    yield ["XGROUP", "CREATE", "p", "g", 0, "MKSTREAM"]
    for _ in range(60):
        near = max(0, top - random.randint(0, 6))
        command, = random.choices([
            ["XADD", "p", top + 1, "f", "v"], ["XREADGROUP", "GROUP", "g", "c", "COUNT", random.randint(1, 3), "STREAMS", "p", ">"],
            ["XTRIM", "p", "MAXLEN", random.randint(0, 5)], ["XDEL", "p", near], ["XGROUP", "SETID", "p", "g", random.choice([0, near, "$"])],
        ], [24, 8, 3, 2, 1])
        top += command[0] == "XADD"
        yield command


def compare_progress(run, synod, redis, modern):
    """Synod may know a figure that Redis reports as null. A known lag is always the number of unread entries."""
    seen = collections.Counter()
    for _ in range(max(5, run.arguments.commands // 400)):
        commands = list(progress_commands(run.random))
        probed = [one for command in commands[2:] for one in (command, "XINFO GROUPS p", "XRANGE p - +")]
        ours, theirs = (client.pipeline(*commands[:2], *probed)[2:] for client in (synod, redis))
        for at in range(0, len(probed), 3):
            our, their = (resp.named(answers[at + 1][0]) for answers in (ours, theirs))
            done = commands[:at // 3 + 3]
            place = int(their["last-delivered-id"].split("-")[0])
            unread = sum(int(entry[0].split("-")[0]) > place for entry in theirs[at + 2])
            right = our["lag"] == unread or isinstance(our["lag"], resp.Null)
            if modern:
                right &= our["lag"] == their["lag"] or isinstance(their["lag"], resp.Null)
                # IDs count from 1, so the group has read up to `place`. The count may be lower while unread entries are missing.
                missing = unread < sum(command[0] == "XADD" for command in done) - place
                right &= our["entries-read"] == their["entries-read"] or (
                    isinstance(our["entries-read"], int) and our["entries-read"] <= place
                    and (missing or our["entries-read"] == place))
            if not right:
                raise cluster.Failure(f"{unread} entries are unread\n  Synod: {our}\n  Redis: {their}\n  after {done}")
            seen.update({"states": 1, "known lag": our["lag"] == unread,
                         **{f"same {name}": our[name] == their[name] for name in ("lag", "entries-read")}})
    cluster.say(f"group progress: {dict(seen)}")
    if seen["known lag"] < seen["states"] / 2:
        raise cluster.Failure("the lag was null in most states")


def compare_expired(synod, redis):
    """A stream expires with its groups, which ends a blocked read. Its successor has no expiry."""
    commands = ["XGROUP CREATE e g $ MKSTREAM", "PEXPIRE e 50"]
    after = ["TTL e", "XADD e 1 f v", "TTL e", "XINFO GROUPS e"]
    answers = []
    for client in (synod, redis):
        before = client.pipeline(*commands)
        ended = client("XREADGROUP GROUP g c BLOCK 0 STREAMS e >")
        answers.append([before, isinstance(ended, resp.Error), client.pipeline(*after)])
    if answers[0] != answers[1]:
        raise cluster.Failure(f"after an expiry\n  Synod: {answers[0]}\n  Redis: {answers[1]}")


def test(run):
    port = resp.start_redis(run, "--hz", "500", program=run.arguments.redis_server)
    made = run.cluster().start()
    redis = {version: resp.Client(port, version) for version in (2, 3)}
    synod = {(m, version): resp.Client(m.client_port, version) for m in made.members for version in (2, 3)}
    release = resp.named(redis[3]("HELLO 3"))["version"]
    modern = tuple(map(int, release.split("."))) >= (8, 8)
    cluster.say(f"comparing with Redis {release}")
    source, history, kills = Commands(run.random, modern), [], 0
    while len(history) < run.arguments.commands:
        commands = list(source.some(run.random.choice([1, 5, 40])))
        if run.random.random() < 0.3:
            commands = [["MULTI"], *commands, [run.random.choice(["EXEC"] * 9 + ["DISCARD"])]]
        victim = made.leader() if len(history) > 1500 + 10000 * kills else None
        member, version = run.random.choice([key for key in synod if key[0] is not victim])
        client = synod[member, version].send(*commands)
        if victim:
            victim.kill()
        theirs = redis[version].pipeline(*commands)
        compare(commands, [client.read() for _ in commands], theirs, history, modern)
        if victim:
            kills += 1
            victim.start()
            made.wait_ready()
            synod.update({(victim, version): resp.Client(victim.client_port, version) for version in (2, 3)})
    compare_progress(run, synod[made.members[0], 2], redis[2], modern)
    compare_expired(synod[made.members[0], 2], redis[2])
    fruitful = collections.Counter(c[0].upper() for c, a in history if a and not isinstance(a, (resp.Error, resp.Null)))
    errors = sum(isinstance(answer, resp.Error) for _, answer in history)
    cluster.say(f"answers that were neither empty nor errors: {dict(fruitful.most_common())}")
    if errors > len(history) / 2:
        raise cluster.Failure(f"{errors} of {len(history)} answers were errors: that shows too little")
    cluster.say(f"{len(history)} commands got the same answers ({errors} of them errors); leaders killed: {kills}")


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--commands", type=int, default=cluster.by_level(2000, 4000, 100000))
    options.add_argument("--redis-server", default="redis-server", help="the program to compare with: Redis 7.0, or 8.8 and later")
    cluster.main(test, options.parse_args())
