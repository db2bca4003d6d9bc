#!/usr/bin/python3
"""The members as Redis sentinels: what they announce, whose connections they close, and which port they name.
With --control, their answers and notices are compared with those of a real Redis with three sentinels.
"""
import contextlib
import os
import pathlib
import re
import signal
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import production
import resp
import tls_setup
import user_commands
from resp import Client, code, named

NOTICES = {"+switch-master", "+sdown", "-sdown", "+odown", "-odown", "+slave", "+sentinel", "+new-epoch"}
# The deliberate differences of doc/compatibility/redis.md.
ONLY_OURS = {"failover-end"}
ONLY_THEIRS = re.compile(r"[-+](try-failover|vote-for-leader|elected-leader|failover-.*|selected-slave|promoted-slave|role-change|"
                         r"slave-reconf-.*|config-update-from|convert-to-slave|fix-slave-config|reboot|tilt)")
LETTUCE = "SUBSCRIBE failover-end fix-slave-config +elected-leader +switch-master +slave failover-end-for-timeout"


class Listener:
    """Collects (channel, message) until its connection ends."""

    def __init__(self, port, *commands):
        self.client, self.heard, self.closed = Client(port), [], False
        self.answers = [self.client(command) for command in commands]
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        try:
            while True:
                push = self.client.read()
                if not isinstance(push, list) or push[0] in ("message", "pmessage"):
                    self.heard.append(tuple(push[-2:]) if isinstance(push, list) else (push, ""))
        except OSError:
            self.closed = True

    def expect(self, channel, pattern=""):
        cluster.wait_until(f"{channel} {pattern}", lambda: any(c == channel and re.match(pattern, m) for c, m in self.heard), 40)


def master(port, name="mymaster", **options):
    return int(Client(port, **options)(f"SENTINEL get-master-addr-by-name {name}")[1])


def others(made, leader):
    return [member for member in made.members if member is not leader]


def check_moving(check, made):
    old = made.leader()
    new, third = others(made, old)
    Client(old.client_port)("XGROUP CREATE jobs g $ MKSTREAM")
    direct = Listener(old.client_port, "SUBSCRIBE news")
    made.make_leader(new)
    time.sleep(2)
    check("without Sentinel clients, a former leader closes no connection", not direct.closed)

    early = Listener(new.client_port, "SUBSCRIBE +switch-master")
    follower = Listener(third.client_port, "SUBSCRIBE news")
    application = Listener(third.client_port, "PUBLISH news m", "PSUBSCRIBE *")
    port = new.client_port
    cluster.wait_until("a follower names the leader", lambda: master(third.client_port) == port)
    subscriber, idle = Listener(port, "SUBSCRIBE news"), Listener(port, "PING")
    wildcard = Listener(port, "PSUBSCRIBE *-*", "SUBSCRIBE +4915")
    Client(third.client_port)("PUBLISH +4915 call")
    wildcard.expect("+4915", "call")
    readers = [Client(port).send(read) for read in ("XREAD BLOCK 0 STREAMS jobs $", "XREADGROUP GROUP g c BLOCK 0 STREAMS jobs >")]
    writer, added = Client(port), []
    made.make_leader(old)
    end = time.monotonic() + 10
    try:
        while time.monotonic() < end:
            added.append(writer("XADD log * f v"))
    except (ConnectionError, ssl.SSLEOFError):
        pass
    cluster.wait_until("the former master closes its clients", lambda: subscriber.closed and idle.closed and wildcard.closed, 10)
    check.equal("blocked readers are closed without a reply", [reader.rest() for reader in readers], [[], []])
    check.equal("every write that it applied was answered", Client(port)("XLEN log"), len(added))
    check.equal("listeners, and clients of other members, stay", [early.closed, follower.closed, direct.closed], [False] * 3)
    check.equal("an application's pattern brings no notice", application.heard, [("+4915", "call")])


def check_notices(check, made):
    old = made.leader()
    port = others(made, old)[0].client_port
    own = Listener(port, "SENTINEL get-master-addr-by-name orders", "SUBSCRIBE +switch-master")
    asker = Client(port)
    asker.pipeline(*(f"SENTINEL master name{n}" for n in range(100)))
    check.equal("a name has a limit", code(asker("SENTINEL master " + "n" * 257)), "ERR")
    everything, lettuce = Listener(port, "PSUBSCRIBE *"), Listener(port, LETTUCE)
    forged = asker.pipeline("PUBLISH +switch-master forged", "PUBLISH __sentinel__:hello forged")
    early = Client(port)  # a login would wait for the election

    def named_now():
        return int(early("SENTINEL get-master-addr-by-name mymaster")[1])
    old.kill()
    named_at_once = named_now()
    cluster.wait_until("the dead leader is not named", lambda: named_now() != old.client_port)
    new = made.leader()
    check("no follower is named during an election", named_at_once in (old.client_port, new.client_port))
    own.expect("+switch-master", f"orders 127.0.0.1 {old.client_port} 127.0.0.1 {new.client_port}$")
    everything.expect("failover-end")
    lettuce.expect("failover-end")
    check.equal("the latest names are announced", {m.split()[0] for c, m in everything.heard if c == "+switch-master"},
                {"synod", "mymaster", *(f"name{n}" for n in range(84, 100))})
    check.equal("clients cannot publish notices", (code(forged[1]), [m for _, m in everything.heard if m == "forged"]), ("ERR", []))
    old.start()
    everything.expect("-sdown", f"slave 127.0.0.1:{old.client_port} .* @ mymaster ")
    made.wait_ready()


def check_stops(check, made):
    for _ in range(cluster.by_level(2, 3, 12)):
        member = made.leader()
        reads = [f"XREADGROUP GROUP g w{n} BLOCK 0 STREAMS jobs >" for n in range(8)] + ["XREAD BLOCK 0 STREAMS jobs $"] * 4
        readers = [Client(member.client_port).send(read) for read in reads]
        time.sleep(0.3)
        member.stop()
        check.equal("a planned stop sends blocked readers nothing", [r for reader in readers for r in reader.rest()], [])
        member.start()
        made.wait_ready()


def check_users(check, run, made):
    old = made.leader()
    if made.profile:  # as in make_users, the user gets no permission for the channels of notices
        made.as_root("role", "revoke", production.APP.name, "", "--prefix")
        made.settle()
    else:
        user_commands.make_users(user_commands.Shell(run, made))
    new = others(made, old)[0]
    login = f"AUTH app {production.APP.password if made.profile else user_commands.SECRETS['app']}"
    check.equal("a sentinel wants a login", code(Client(new.client_port, user=None)("SENTINEL masters")), "NOAUTH")
    listener = Listener(new.client_port, login, LETTUCE)
    check.equal("notices need no permission", code(listener.answers[1]), ["subscribe", "failover-end", 1])
    old.kill()
    listener.expect("+switch-master")
    asker = Client(new.client_port)
    check("a quorum is confirmed", asker.pipeline(login, "SENTINEL ckquorum any")[1].startswith("+OK 2 usable"))
    others(made, old)[1].kill()
    cluster.wait_until("its loss is reported", lambda: code(asker("SENTINEL ckquorum any")) == "NOQUORUM")


def check_ports(check, run):
    """The client port is plain, and clients with TLS have their own."""
    authority = tls_setup.Authority(run.folder, "authority")
    _, certificate, _, key = authority.issue("server")
    context = ssl.create_default_context(cafile=authority.path)
    made = run.cluster(3, ["--cert-file", certificate, "--key-file", key], "ports", plain=True)
    ports = dict(zip(made.members, run.take_ports(3)))

    def start(member):
        member.start("--listen-redis-urls", f"rediss://127.0.0.1:{ports[member]}")

    def agree():
        return {master(port, tls=context) for port in ports.values()} == {ports[made.leader()]}
    for member in made.members:
        start(member)
    made.wait_ready()
    cluster.wait_until("all name the leader's Redis port", agree, 10)
    moved = others(made, made.leader())[0]
    moved.stop()
    ports[moved], = run.take_ports(1)
    start(moved)
    made.wait_ready()
    cluster.wait_until("a restarted member learns the ports", agree, 10)
    made.make_leader(moved)
    cluster.wait_until("the others learn its new port", agree, 10)
    check.equal("plain clients get the client port", master(moved.client_port), moved.client_port)
    down, restarted = others(made, moved)
    down.kill()
    restarted.stop()
    start(restarted)

    def lists_all():
        with contextlib.suppress(OSError):
            answer = Client(ports[restarted], tls=context)("SENTINEL sentinels m")
            return isinstance(answer, list) and {int(named(one)["port"]) for one in answer} == {ports[moved], ports[down]}
    cluster.wait_until("a restarted member learns the port of a member that is down", lists_all, 30)
    made.stop()
    start(moved)

    def sentinels():
        with contextlib.suppress(OSError):
            answer = Client(ports[moved], tls=context)("SENTINEL sentinels m")
            return isinstance(answer, list) and [answer]  # TRYAGAIN while it expects a leader
    check.equal("a member that is not ready lists no port without TLS", cluster.wait_until("it answers", sentinels), [[]])
    made.stop()


def check_local_port(check, run):
    """The client port has TLS and another host's address, and the plain port is on loopback."""
    _, certificate, _, key = tls_setup.Authority(run.folder, "local-authority").issue("server")
    client, peer, port = run.take_ports(3)
    for host in "192.0.2.1", "127.0.0.1":
        with open(path := os.path.join(run.folder, f"{host}.log"), "w+", encoding="utf-8") as log:
            process = run.spawn([*run.server, *run.pinned, f"--data-dir={host}", f"--cert-file={certificate}", f"--key-file={key}",
                                 f"--listen-client-urls=https://127.0.0.1:{client}", f"--advertise-client-urls=https://{host}:{client}",
                                 f"--listen-peer-urls=http://127.0.0.1:{peer}", f"--listen-redis-urls=redis://127.0.0.1:{port}"],
                                stderr=log)
            cluster.wait_until("it serves", lambda path=path: "ready to serve" in pathlib.Path(path).read_text(encoding="utf-8"))
            check.equal(f"advertised as {host}: a plain client gets the plain port",
                        Client(port)("SENTINEL get-master-addr-by-name m"), ["127.0.0.1", str(port)])
            process.terminate()
            process.wait(30)


class Ours:
    def __init__(self, run):
        self.made = run.cluster(name="compared").start()
        self.members = {member.client_port: member for member in self.made.members}
        self.sentinels = list(self.members)

    def send(self, port, number):
        self.members[port].send(number)

    def start(self, port):
        self.members[port].kill()
        self.members[port].start()

    def fail_over(self, sentinel):
        self.made.make_leader(self.members[sentinel])


class Theirs:
    """Each of three machines has a data node and a sentinel, which fail together."""

    def __init__(self, run):
        self.run, self.processes = run, {}
        self.machines = dict(zip(run.take_ports(3), run.take_ports(3)))
        self.sentinels = list(self.machines.values())
        first = next(iter(self.machines))
        for port, sentinel in self.machines.items():
            self.configure(port, "save ''", "repl-diskless-sync-delay 0", f"dbfilename {port}.rdb",
                           *[f"replicaof 127.0.0.1 {first}"] * (port != first))
            self.configure(sentinel, f"sentinel monitor mymaster 127.0.0.1 {first} 2",
                           "sentinel down-after-milliseconds mymaster 1000", "sentinel failover-timeout mymaster 4000")
            self.start(port)

    def configure(self, port, *lines):
        with open(os.path.join(self.run.folder, f"{port}.conf"), "w", encoding="ascii") as file:
            file.write("\n".join(["bind 127.0.0.1", f"port {port}", f"dir {self.run.folder}", *lines, ""]))

    def send(self, port, number):
        for process in self.processes[port]:
            process.send_signal(number)

    def start(self, port):
        self.processes[port] = [self.run.spawn(["redis-server", os.path.join(self.run.folder, f"{one}.conf"), *mode],
                                               stdout=subprocess.DEVNULL)
                                for one, mode in ((port, []), (self.machines[port], ["--sentinel"]))]

    def fail_over(self, sentinel):
        cluster.wait_until("a failover begins", lambda: Client(sentinel)("SENTINEL failover mymaster") == "+OK", pause=0.5)


def shape(value):
    """Without addresses, IDs and numbers, but with the types of RESP."""
    if isinstance(value, list):
        return type(value).__name__, [shape(one) for one in value]
    return re.sub(r"\d+", "N", re.sub(r"\b[0-9a-f]{40}\b", "ID", value)) if isinstance(value, str) else type(value).__name__


def settle(site):
    """Returns the master's port, and that of a sentinel on another machine."""
    def view(port):
        client = Client(port)
        replicas, sentinels = ([named(one) for one in client(f"SENTINEL {kind} mymaster")] for kind in ("replicas", "sentinels"))
        now = master(port)
        states = [(one["flags"], one["master-link-status"], int(one["master-port"])) for one in replicas]
        return states == [("slave", "ok", now)] * 2 and [one["flags"] for one in sentinels] == ["sentinel"] * 2 and now

    def settled():
        try:
            views = {view(port) for port in site.sentinels}
        except (OSError, TypeError):
            return None
        return len(views) == 1 and views.pop()
    port = cluster.wait_until("the sentinels agree", settled, 120, 0.2)
    return port, next(one for one in site.sentinels if one != getattr(site, "machines", {}).get(port, port))


def record_answers(site):
    _, sentinel = settle(site)
    answers = {}
    for version in (2, 3):
        client = Client(sentinel, version)
        for question in ("master", "replicas", "slaves", "sentinels", "get-master-addr-by-name", "ckquorum"):
            answers[f"{question} in RESP{version}"] = shape(client(f"SENTINEL {question} mymaster"))
        answers[f"masters in RESP{version}"] = shape(client("SENTINEL masters")[-1])
        answers[f"myid in RESP{version}"] = shape(client("SENTINEL myid"))
    client = Client(sentinel)
    return answers, (client("ROLE")[0], named(client("HELLO"))["mode"], re.search(r"redis_mode:(\w+)", client("INFO"))[1])


def record_fault(site, number):
    """Returns the forms of the notices until the old master is back, and whether its clients were closed."""
    old, sentinel = settle(site)
    listener = Listener(sentinel, "PSUBSCRIBE *")
    clients = [Listener(old, "SUBSCRIBE news"), Listener(old, "XLEN s")]
    if number is None:
        site.fail_over(sentinel)
    else:
        site.send(old, number)
    listener.expect("+switch-master", f"mymaster 127.0.0.1 {old} ")
    if number is not None:
        listener.expect("+sdown", f"slave 127.0.0.1:{old} ")
        site.start(old) if number == signal.SIGKILL else site.send(old, signal.SIGCONT)
        listener.expect("-sdown", f"slave 127.0.0.1:{old} ")
    cluster.wait_until("the old master's clients are closed", lambda: all(client.closed for client in clients), 90)
    settle(site)
    return {(channel, shape(message)) for channel, message in listener.heard if " synod " not in f" {message}"}


def compare(check, run):
    resp.start_redis(run)  # or skips
    sites = [Ours(run), Theirs(run)]
    (ours, our_role), (theirs, their_role) = map(record_answers, sites)
    for question, answer in theirs.items():
        check.equal(question, ours[question], answer)
    check.equal("ROLE, HELLO and INFO differ as documented", (our_role, their_role),
                (("master", "standalone", "standalone"), ("sentinel",) * 3))
    heard = [set(), set()]
    for name, number in (("a manual failover", None), ("a kill", signal.SIGKILL), ("a freeze", signal.SIGSTOP)):
        for forms, site in zip(heard, sites):
            forms.update(record_fault(site, number))
        cluster.say(f"  {name} is announced, and closes the old master's clients")
    # A real sentinel sees +odown only if its own poll finds the quorum, and +sentinel when another one changes.
    optional = {"+odown", "-odown", "+sentinel"}
    check.equal("our notices have Sentinel's forms", {one for one in heard[0] - heard[1] if one[0] not in ONLY_OURS | optional}, set())
    check.equal("Sentinel's notices are ours, or documented",
                {one for one in heard[1] - heard[0] if not ONLY_THEIRS.fullmatch(one[0]) and one[0] not in optional - {"+odown"}}, set())
    check.equal("no other channel is used", {channel for channel, _ in heard[0]} - NOTICES, set())


def test(run):
    check = cluster.Checks()
    if run.arguments.control:
        compare(check, run)
    else:
        made = run.cluster(extra=["--bcrypt-cost=4"]).start()
        check_moving(check, made)
        check_notices(check, made)
        check_stops(check, made)
        check_users(check, run, made)
        made.stop()
        check_ports(check, run)
        check_local_port(check, run)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--control", action="store_true", help="compare with real sentinels")
    cluster.main(test, parser.parse_args())
