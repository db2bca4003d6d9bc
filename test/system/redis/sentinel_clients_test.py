#!/usr/bin/python3
"""Redis libraries in their sentinel modes follow a frozen leader's replacement, a leadership transfer, a killed leader's
replacement and a rolling restart. Each must resume by itself while the member is still away, lose no acknowledged write, and
log no warning or error while the cluster is healthy.

With --control they run against three hosts that each have a real Redis and a sentinel. Redis replicates asynchronously, so
lost writes are only counted there.

The programs in foreign/sentinel* take STREAM MASTER-NAME SENTINEL... Each adds numbered entries, reads them with a blocking
XREAD, and calls again after a failure, always with the same client objects. It prints `acked N`, `read N` and `failed TEXT`.
Any other line is the library's log or one of its error events.
"""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign
import resp

LIBRARIES = {
    "debian-redis-py": lambda: foreign.sentinel_python(debian=True),
    "redis-py": foreign.sentinel_python,
    "jedis": lambda: foreign.sentinel_java("jedis", "JedisWorkload"),
    "lettuce": lambda: foreign.sentinel_java("lettuce", "LettuceWorkload"),
    "lettuce-replicas": lambda: foreign.sentinel_java("lettuce", "LettuceWorkload", "-Dreplicas=true"),
    # Lettuce 6, which Spring Boot 3 uses, subscribes by a pattern. The newer one names its channels.
    "lettuce-6-replicas": lambda: foreign.sentinel_java("lettuce-6", "LettuceWorkload", "-Dreplicas=true"),
    "redisson": lambda: foreign.sentinel_java("redisson", "RedissonWorkload"),
    "node-redis": lambda: foreign.sentinel_node("redis", "6.4.0"),
    "ioredis": lambda: foreign.sentinel_node("ioredis", "6.2.0"),
    "go-redis": foreign.sentinel_go,
}
RESUME_SECONDS = 30
# go-redis's log has no levels. These lines report no problem. It asks all sentinels at once, and cancels the slower calls.
INFORMATION = re.compile(r"sentinel: (new master=|discovered new sentinel=|selected addr=|GetMasterAddr.*: context canceled$)")


class Application:
    """A running client program, and what it has printed."""

    def __init__(self, run, name, command):
        self.name = name
        self.acked, self.read, self.complaints = [0], [0], []
        self.process = run.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        threading.Thread(target=self.listen, args=[os.path.join(run.folder, f"{name}.log")], daemon=True).start()

    def listen(self, path):
        with open(path, "w", encoding="utf-8", buffering=1) as log:
            for line in self.process.stdout:
                log.write(f"{time.strftime('%T')} {line}")
                if progress := re.fullmatch(r"(acked|read) (\d+)\n", line):
                    (self.acked if progress[1] == "acked" else self.read).append(int(progress[2]))
                elif not INFORMATION.search(line):
                    self.complaints.append(line.rstrip()[:300])

    def passed(self, number):
        return min(self.acked[-1], self.read[-1]) >= number


def ask(port, command):
    with contextlib.closing(resp.Client(port)) as client:
        client.socket.settimeout(10)
        return client(command)


class RedisHost:
    """A Redis server and a sentinel that fail together, as the two roles of a member do. It has the methods of cluster.Member."""

    def __init__(self, run, index, first):
        self.run, self.name, self.processes = run, f"r{index + 1}", []
        self.client_port, self.sentinel_port = run.take_ports(2)
        self.endpoint = f"127.0.0.1:{self.sentinel_port}"
        self.folder = os.path.join(run.folder, self.name)
        os.makedirs(self.folder)
        name, master = run.arguments.master_name, f"127.0.0.1 {(first or self).client_port}"
        # Only processes are killed, so nothing needs a sync. A slow one would block Redis for longer than the clients wait.
        server = [f"port {self.client_port}", "appendonly yes", "appendfsync no", 'save ""', "repl-diskless-sync-delay 0",
                  f"replica-priority {index + 1}"]
        files = {"server": server + ([f"replicaof {master}"] if first else []),
                 "sentinel": [f"port {self.sentinel_port}", f"sentinel monitor {name} {master} 2",
                              f"sentinel down-after-milliseconds {name} 2000", f"sentinel failover-timeout {name} 5000"]}
        for role, lines in files.items():
            with open(os.path.join(self.folder, f"{role}.conf"), "w", encoding="utf-8") as file:
                file.write("\n".join(["bind 127.0.0.1", f'dir "{self.folder}"', f"logfile {role}.log", *lines, ""]))

    def start(self):
        self.processes = [self.run.spawn(["redis-server", os.path.join(self.folder, "server.conf")]),
                          self.run.spawn(["redis-server", os.path.join(self.folder, "sentinel.conf"), "--sentinel"])]

    def send(self, number):
        for process in self.processes:
            process.send_signal(number)

    def stop(self, number=signal.SIGTERM):
        self.send(number)
        for process in self.processes:
            process.wait(60)


class RedisCluster:
    """It has the methods of cluster.Cluster."""

    def __init__(self, run):
        if not shutil.which("redis-server"):
            raise cluster.Unavailable("redis-server is not installed (script/deps full)")
        self.name, self.members = run.arguments.master_name, []
        for index in range(3):
            self.members.append(RedisHost(run, index, self.members[0] if index else None))
        self.endpoints = [host.endpoint for host in self.members]

    def start(self):
        for host in self.members:
            host.start()
            cluster.wait_until(f"{host.name} answers", lambda host=host: self.role(host))
        self.wait_ready()

    @staticmethod
    def role(host):
        with contextlib.suppress(OSError):
            answer = ask(host.client_port, "ROLE")
            return answer if isinstance(answer, list) else None

    def leader_now(self):
        """The master, if both replicas follow it and every sentinel sees all servers and sentinels in their roles."""
        roles = [self.role(host) for host in self.members]
        masters = [host for host, role in zip(self.members, roles) if role and role[0] == "master"]
        if len(masters) != 1 or sum(bool(role) and role[2:4] == [masters[0].client_port, "connected"] for role in roles) != 2:
            return None
        for host in self.members:
            try:
                seen = [resp.named(one) for what in ("masters", f"replicas {self.name}", f"sentinels {self.name}")
                        for one in ask(host.sentinel_port, f"SENTINEL {what}")]
            except OSError:
                return None
            if ([one["flags"] for one in seen] != ["master", "slave", "slave", "sentinel", "sentinel"]
                    or int(seen[0]["port"]) != masters[0].client_port or any(one["master-link-status"] != "ok" for one in seen[1:3])):
                return None
        return masters[0]

    def leader(self):
        return cluster.wait_until("a master with two replicas and three sentinels", self.leader_now, 90, 0.2)

    wait_ready = leader

    def make_leader(self, wanted):
        """Only for the first host, which has the best replica-priority."""
        def leads():
            if self.leader() is wanted:
                return True
            ask(wanted.sentinel_port, f"SENTINEL failover {self.name}")
            return False
        cluster.wait_until(f"{wanted.name} is the master", leads, 90, 1)


class Trial:
    def __init__(self, run, made, commands):
        self.arguments, self.made, self.check = run.arguments, made, cluster.Checks()
        self.applications = []
        # One at a time: programs that start together can starve each other for longer than their libraries' timeouts.
        for name, command in commands.items():
            one = Application(run, name, [*command, name, run.arguments.master_name, *made.endpoints])
            self.applications.append(one)
            with contextlib.suppress(cluster.Failure):  # all_work reports it, with the application's complaints
                cluster.wait_until(f"{name} works", lambda one=one: one.passed(1) or one.process.poll() is not None, 90)

    def all_work(self, when):
        """Each application must write and read entries that it had not sent before."""
        began, took = time.monotonic(), {}
        goals = {one: one.acked[-1] + 5 for one in self.applications}

        def done():
            for one, goal in goals.items():
                if one.passed(goal):
                    took.setdefault(one, f" ({time.monotonic() - began:.1f} s)")
            return all(one in took or one.process.poll() is not None for one in goals)
        with contextlib.suppress(cluster.Failure):
            cluster.wait_until("the clients work", done, RESUME_SECONDS)
        for one, goal in goals.items():
            self.check(f"{one.name} works {when}{took.get(one, '')}", one in took,
                       f"acked {one.acked[-1]} and read {one.read[-1]} of {goal}; exit status {one.process.poll()}; {one.complaints[-3:]}")

    def all_quiet(self, when):
        time.sleep(self.arguments.watch)
        for one in self.applications:
            self.check(f"{one.name} logs nothing {when}", not one.complaints, f"{len(one.complaints)} lines: {one.complaints[:3]}")

    @contextlib.contextmanager
    def fault(self, name):
        """The body ends the fault. Clients may complain until they have had time to notice that."""
        cluster.say(f"{time.strftime('%T')} {name}")
        yield
        self.made.wait_ready()
        self.all_work(f"after {name}")
        time.sleep(self.arguments.watch)
        for one in self.applications:
            one.complaints.clear()
        self.all_quiet(f"after {name}")

    def nothing_lost(self):
        acked = {one: set(one.acked[1:]) for one in self.applications}
        self.all_work("at the end")
        port = self.made.leader().client_port
        for one, numbers in acked.items():
            lost = numbers - {int(fields[1]) for _, fields in ask(port, f"XRANGE {one.name} - +")}
            if self.arguments.control:
                cluster.say(f"          Redis lost {len(lost)} of {one.name}'s {len(numbers)} acknowledged writes")
            else:
                self.check.equal(f"{one.name} has lost none of {len(numbers)} acknowledged writes", sorted(lost), [])
                self.check.equal(f"{one.name} has read them all", sorted(numbers - set(one.read)), [])


def transfer(made, member):
    """A transfer includes its notices, and ends when the former leader closes its connections, about 1 s later."""
    made.make_leader(member)
    time.sleep(2)


def test(run):
    commands = {}
    for name in run.arguments.only or LIBRARIES:
        try:
            with cluster.exclusively("sentinel-clients"):
                commands[name] = LIBRARIES[name]()
        except cluster.Unavailable as why:
            cluster.skip_part(f"{name}: {why}")
    if not commands:
        raise cluster.Unavailable("no client library is available")
    made = RedisCluster(run) if run.arguments.control else run.cluster()
    made.start()
    first = made.members[0]  # the hardest one to lose as the leader: it is also the sentinel that clients ask first
    transfer(made, first)
    trial = Trial(run, made, commands)
    trial.all_work("at the start")
    if trial.check.bad:  # every later step would wait for that client in vain
        trial.check.finish()
    trial.all_quiet("at the start")
    with trial.fault("a freeze"):
        first.send(signal.SIGSTOP)
        trial.all_work("while the old leader is frozen")
        first.send(signal.SIGCONT)
    with trial.fault("a leadership transfer"):
        transfer(made, first)
    with trial.fault("a kill"):
        first.stop(signal.SIGKILL)
        trial.all_work("while the old leader is dead")
        first.start()
    with trial.fault("a rolling restart"):
        leader = made.leader()
        for member in sorted(made.members, key=lambda member: member is leader):
            member.stop()
            trial.all_work(f"while {member.name} is stopped")
            member.start()
            made.wait_ready()
    trial.nothing_lost()
    trial.check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--control", action="store_true", help="run against real Redis servers and sentinels")
    options.add_argument("--only", action="append", choices=LIBRARIES, help="a client to run; may be repeated (default: all)")
    options.add_argument("--master-name", default="synod", help="the master name that the clients ask for")
    options.add_argument("--watch", type=float, default=4, metavar="SECONDS",
                         help="how long clients may complain after a fault has ended, and how long they must then be quiet")
    cluster.main(test, options.parse_args())
