"""The `consul` 1.7.3 command line works unchanged on three members while leaders are killed and restarted.

Covers kv (with export and import), lock (also -n), watch, members, catalog, services, maint and operator raft list-peers.

`consul` takes one address and does not fail over. Each client here connects through a TCP balancer of the test, which
prefers one member and falls back to the others. There is a client at every member, so each kill covers both cases: the
client's member survives, and the client's member is the killed leader. A command that is in progress during a kill may
fail, and is then run again. A running `consul watch` and the holder of a lock must survive.
"""
import base64
import json
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Loop, Program, eventually, read, write

check = cluster.Checks()

# The command that runs under a lock. It logs when it enters and leaves, and stays while its hold file exists.
CRITICAL_SECTION = """\
trap 'echo "leave $2" >>"$1/log"; exit' TERM
echo "enter $2" >>"$1/log"
sleep 0.1
while [ -e "$1/hold-$2" ] && kill -0 $PPID; do sleep 0.1; done
trap '' TERM
echo "leave $2" >>"$1/log"
"""


class Cli:
    def __init__(self, run, target):
        self.run, self.target = run, target

    def start(self, *arguments):
        return Program(self.run, f"consul-{arguments[0]}", [*consul_programs.consul(), *arguments],
                       CONSUL_HTTP_ADDR=self.target.consul_address, **self.target.http.variables())

    def __call__(self, *arguments):
        return self.start(*arguments).succeed().strip()

    def refusal(self, *arguments):
        """The output of a command that fails; empty if it succeeds."""
        program = self.start(*arguments)
        return program.output if program.wait() else ""

    def table(self, *arguments):
        return [line.split() for line in self(*arguments).splitlines()[1:]]


def fields(detailed):
    return dict(re.findall(r"(?m)^(\w+) +(.*)$", detailed))


def keys(run, one, other):
    one("kv", "put", "-flags=18446744073709551615", "app/db/host", "db.example")
    entry = fields(other("kv", "get", "-detailed", "app/db/host"))
    check.equal("kv get at another member", (entry["Value"], entry["Flags"]), ("db.example", "18446744073709551615"))
    cas = ["-cas", f"-modify-index={entry['ModifyIndex']}"]
    one("kv", "put", *cas, "-flags=7", "app/db/host", "db2.example")
    check("kv put -cas rejects a stale index", "CAS failed" in other.refusal("kv", "put", *cas, "app/db/host", "x"))
    check("kv delete -cas rejects a stale index", "CAS failed" in other.refusal("kv", "delete", *cas, "app/db/host"))
    binary = base64.b64encode(run.random.randbytes(512 * 1024)).decode()
    one("kv", "put", "-base64", "app/blob", "@" + write(os.path.join(run.folder, "blob"), binary))
    one("kv", "put", "app/größe 1", "")
    check.equal("kv get -keys", other("kv", "get", "-keys", "app/").splitlines(), ["app/blob", "app/db/", "app/größe 1"])
    check.equal("kv get -recurse", other("kv", "get", "-recurse", "app/db"), "app/db/host:db2.example")
    exported = one("kv", "export", "app/")
    check("kv export has all keys, flags and a 512 KiB value", [(e["key"], e["flags"], e["value"]) for e in json.loads(exported)] ==
          [("app/blob", 0, binary), ("app/db/host", 7, "ZGIyLmV4YW1wbGU="), ("app/größe 1", 0, "")], exported[-300:])
    one("kv", "delete", "-recurse", "app/")
    check("kv delete -recurse", "No key exists" in other.refusal("kv", "get", "app/db/host"))
    other("kv", "import", "@" + write(os.path.join(run.folder, "export.json"), exported))
    check("kv import restores the export", one("kv", "export", "app/") == exported)


def membership(made, consul):
    names = [member.name for member in made.members]
    eventually(check, "members lists three live servers",
               lambda: [row[0] for row in consul.table("members") if row[2:4] == ["alive", "server"]], names)
    eventually(check, "operator raft list-peers shows the leader and three voters",
               lambda: sorted((row[0], row[3], row[4]) for row in consul.table("operator", "raft", "list-peers")) ==
               [(name, "leader" if name == made.leader().name else "follower", "true") for name in names], True)
    check.equal("catalog nodes -service=consul", [row[0] for row in consul.table("catalog", "nodes", "-service=consul")], names)


def services(run, consul):
    def passing():
        return sorted(entry["Service"]["ID"] for entry in json.loads(consul("watch", "-type=service", "-service=web", "-passingonly=true")))

    def catalog():
        return [line.split() for line in consul("catalog", "services", "-tags").splitlines()]
    check.equal("catalog datacenters", consul("catalog", "datacenters"), "dc1")
    consul("services", "register", "-name=web", "-id=web-1", "-port=8001", "-tag=blue", "-meta=version=1")
    definition = write(os.path.join(run.folder, "web.json"), json.dumps(
        {"service": {"name": "web", "id": "web-2", "port": 8002, "tags": ["green"], "check": {"ttl": "1h", "status": "passing"}}}))
    consul("services", "register", definition)
    eventually(check, "services register, by flags and by file", catalog, [["consul"], ["web", "blue,green"]])
    eventually(check, "watch -type=service lists both instances", passing, ["web-1", "web-2"])
    for what, scope, left in (("a service", ["-service=web-1"], ["web-2"]), ("the node", [], [])):
        consul("maint", "-enable", "-reason=new disk", *scope)
        eventually(check, f"maint -enable takes {what} out of service", passing, left)
        check("maint shows the reason", "new disk" in consul("maint"))
        consul("maint", "-disable", *scope)
        eventually(check, f"maint -disable returns {what} to service", passing, ["web-1", "web-2"])
    consul("services", "deregister", "-id=web-1")
    consul("services", "deregister", definition)
    eventually(check, "services deregister", catalog, [["consul"]])


class Counter:
    """Increments one key with `kv get` and `kv put -cas`. The value lists the increments, so a lost one is identified."""

    def __init__(self, consul, name):
        self.consul, self.name = consul, name
        self.attempts, self.acknowledged, self.rejected = 0, [], []

    def step(self):
        get = self.consul.start("kv", "get", "-detailed", "counter")
        if get.wait():
            return
        entry = fields(get.output)
        self.attempts += 1
        mark = f"{self.name}{self.attempts}"
        refusal = self.consul.refusal("kv", "put", "-cas", f"-modify-index={entry['ModifyIndex']}", "counter", f"{entry['Value']},{mark}")
        if not refusal:
            self.acknowledged.append(mark)
        elif "CAS failed" in refusal:
            self.rejected.append(mark)


def kill_leaders(made, kills, progress):
    """Requires progress() to grow before each kill, while the killed leader is down, and at the end."""
    def advance():
        target = progress() + 3
        cluster.wait_until("the clients make progress", lambda: progress() >= target, 180, 0.05)
    for _ in range(kills):
        advance()
        with consul_cluster.without(made, made.leader()):
            consul_clients.wait_writable(made)
            advance()
    advance()


def keys_during_kills(made, clients, kills):
    clients[0]("kv", "put", "counter", "start")
    watches = [consul.start("watch", "-type=key", "-key=counter", "cat") for consul in clients]
    counters = [Counter(consul, name) for consul, name in zip(clients, "abc")]
    loops = [Loop(counter.step, 0.1) for counter in counters]
    kill_leaders(made, kills, lambda: sum(len(counter.acknowledged) for counter in counters))
    for loop in loops:
        loop.stop()
    value = clients[0]("kv", "get", "counter")
    marks = value.split(",")
    acknowledged = {mark for counter in counters for mark in counter.acknowledged}
    check.equal(f"none of {len(acknowledged)} acknowledged `kv put -cas` is lost in {kills} leader kills", acknowledged - set(marks), set())
    check.equal("no rejected one is applied", [mark for counter in counters for mark in counter.rejected if mark in marks], [])
    encoded = base64.b64encode(value.encode()).decode()
    eventually(check, "a running watch at each member reports the last value", lambda: [encoded in w.output for w in watches], [True] * 3)
    for watch in watches:
        watch.kill()


class Lock:
    """A lock (limit 1) or semaphore, and the log of the commands that ran under it."""

    def __init__(self, run, name, limit):
        self.name, self.limit = f"{name}-{limit}", limit
        self.folder = os.path.join(run.folder, self.name)
        self.script = write(os.path.join(self.folder, "section.sh"), CRITICAL_SECTION)

    def start(self, consul, name, *options):
        return consul.start("lock", f"-n={self.limit}", "-shell=false", *options, self.name, "sh", self.script, self.folder, name)

    def log(self):
        return read(os.path.join(self.folder, "log")).splitlines()

    def most_holders(self):
        inside, most = set(), 0
        for event, name in map(str.split, self.log()):
            (inside.add if event == "enter" else inside.discard)(name)
            most = max(most, len(inside))
        return most


def held_across_a_kill(run, made, clients):
    """The lock has one holder and the semaphore two. Each kind of holder is placed at the leader and at a follower."""
    leader = made.leader()
    at_leader = clients[made.members.index(leader)]
    at_follower = clients[made.members.index(consul_clients.follower(made, leader))]
    if run.arguments.reference:
        at_leader = at_follower  # Consul ends the sessions of an agent that dies, so its holders lose their locks
    plan = [(Lock(run, "at-leader", 1), [at_leader]), (Lock(run, "at-follower", 1), [at_follower]),
            (Lock(run, "at-both", 2), [at_leader, at_follower])]
    holders, holds = [], []
    for lock, places in plan:
        for number, consul in enumerate(places):
            holds.append(write(os.path.join(lock.folder, f"hold-holder{number}"), ""))
            holders.append(lock.start(consul, f"holder{number}"))
        eventually(check, f"lock {lock.name} is taken", lock.most_holders, lock.limit)
    with consul_cluster.without(made, leader):
        consul_clients.wait_writable(made)
        waiters = [lock.start(consul, f"waiter{number}") for lock, _ in plan for number, consul in enumerate(clients)]
        # `consul lock` gives up a lock after three failed reads, one second apart.
        impatient = [lock.start(at_leader, "impatient", "-timeout=4s") for lock, _ in plan]
        check("lock -timeout fails while the lock is held", all(p.wait() and "timeout" in p.output for p in impatient),
              [p.output for p in impatient])
    check.equal("all holders keep their locks through the kill", [p.output for p in holders if not p.alive()], [])
    check.equal("no waiter has entered", [len(lock.log()) for lock, _ in plan], [lock.limit for lock, _ in plan])
    for hold in holds:
        os.remove(hold)
    for program in (*holders, *waiters):
        program.succeed()
    check.equal("all waiters run after the release, within the limit", [(len(lock.log()), lock.most_holders()) for lock, _ in plan],
                [(2 * (lock.limit + 3), lock.limit) for lock, _ in plan])


def contention_during_kills(run, made, clients, kills):
    """A release that fails during a kill blocks the lock for up to 45 s: twice the session's TTL, plus the lock-delay."""
    locks = [Lock(run, "contended", limit) for limit in (1, 2)]
    loops = [Loop(lambda lock=lock, consul=consul, name=name: lock.start(consul, name, "-timeout=10s").wait(), 0.1)
             for lock in locks for consul, name in zip(clients, "abc")]
    kill_leaders(made, kills, lambda: min(len(lock.log()) for lock in locks) // 2)
    for loop in loops:
        loop.stop()
    for lock in locks:
        check(f"lock -n={lock.limit} stays within its limit in {len(lock.log()) // 2} acquisitions and {kills} leader kills",
              1 <= lock.most_holders() <= lock.limit, f"{lock.most_holders()} holders: see {lock.folder}/log")


def test(run):
    consul_programs.consul()
    made = consul_cluster.start(run)
    direct = [Cli(run, member) for member in made.members]
    clients = [Cli(run, balancer) for balancer in consul_clients.balancers(made)]
    keys(run, direct[0], direct[1])
    membership(made, direct[2])
    services(run, direct[0])
    keys_during_kills(made, clients, cluster.by_level(1, 2, 20))
    held_across_a_kill(run, made, clients)
    if cluster.LEVEL == "nightly":
        contention_during_kills(run, made, clients, cluster.by_level(1, 3, 10))
    membership(made, direct[0])
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
