"""Real members for the system tests: processes of synod, or of etcd to compare with.

A `Run` is one execution of a test program: its folder (kept when it fails), its ports, its clusters,
all of which end with it whichever way it ends. Only processes started here are ever signalled.

The tests are written so that they pass against etcd as well (--system etcd): what they demand is
etcd's behaviour, not ours.

A test never forks, be it by os.fork, multiprocessing or a preexec_fn: grpc has threads. What a child
needs is set by env(1), setpriv(1) or prlimit(1).
"""
import argparse
import concurrent.futures
import contextlib
import faulthandler
import fcntl
import importlib.util
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import traceback
import urllib.error
import urllib.request

import grpc

import etcd_api as api
import production
from fault_proxy import FaultProxy

LIB = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.normpath(os.path.join(LIB, "../../.."))
ENGINES = sorted(entry.name for entry in os.scandir(os.path.join(ROOT, "src/consensus")) if entry.is_dir() and entry.name != "shared")
# etcd 3.4. A test never takes etcd or its tools from PATH, which may have another version; foreign.py has the current ones.
DEBIAN_ETCD, DEBIAN_ETCDCTL = "/usr/bin/etcd", "/usr/bin/etcdctl"
LEVEL = os.environ.get("SYNOD_TEST_LEVEL", "normal")
SKIPPED = 77  # the exit status of a skipped test, as in Automake and CTest
skipped_parts, failed_checks = [], []
# Read when the first channel is made. Before a fork grpc would wait for threads that wait for the fork.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"


def by_level(quick, normal, nightly):
    """With script/test --nightly --once a number, which sizes a campaign, is at most twice the normal one."""
    if "SYNOD_TEST_ONCE" in os.environ and isinstance(nightly, (int, float)):
        nightly = min(nightly, 2 * normal)
    return {"quick": quick, "nightly": nightly}.get(LEVEL, normal)


class Failure(Exception):
    """What was expected did not happen; the text says it all."""


class Unavailable(Exception):
    """Something that the test needs cannot be had here: a compiler, or a package out of a registry."""


def say(text):
    print(text, flush=True)


def skip_part(reason):
    """Reports a part of the test that cannot run here. script/test counts and repeats each such line."""
    skipped_parts.append(reason)
    say("SKIPPED: " + " ".join(str(reason).split()))


def skip(reason):
    """Ends a test that cannot run here at all, before or inside main()."""
    skip_part(reason)
    sys.exit(SKIPPED)


def need_module(name):
    """Imports a client library, or raises Unavailable."""
    if not importlib.util.find_spec(name.partition(".")[0]):
        raise Unavailable(f"the Python module {name} is not installed")
    return importlib.import_module(name)


def need_program(name):
    if not shutil.which(name):
        raise Unavailable(f"{name} is not installed")
    return name


def wait_until(what, condition, seconds=60, pause=0.02):
    """Returns the first true value of condition(); raises after so many seconds. The bounds of this
    and the other waits are for what never comes: a busy machine takes its time."""
    end = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            raise Failure(f"waited {seconds} s in vain: {what}")
        time.sleep(pause)


def side_by_side(calls, seconds=120):
    """Their results, each from a thread. The first failure is raised at once: the others may be waiting
    for the one that has failed."""
    pool = concurrent.futures.ThreadPoolExecutor(len(calls))
    futures = [pool.submit(call) for call in calls]
    done, left = concurrent.futures.wait(futures, seconds, concurrent.futures.FIRST_EXCEPTION)
    for future in done:
        future.result()
    if left:
        faulthandler.dump_traceback()
        raise Failure(f"waited {seconds} s in vain; the stacks above show for what")
    return [future.result() for future in futures]


def in_time(call, seconds=120):
    """For what has no deadline of its own, such as reading from a pipe."""
    return side_by_side([call], seconds)[0]


@contextlib.contextmanager
def exclusively(name):
    """Keeps tests that run side by side from building or installing the same thing at once."""
    os.makedirs(os.path.join(ROOT, "build"), exist_ok=True)
    with open(os.path.join(ROOT, "build", f"{name}.lock"), "w", encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def has_ended(pid):
    """Also an orphan that nobody reaps."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            return file.read().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def http_get(url, timeout=3):
    """(status, body); status 0 when there was no answer."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=production.TLS))
    try:
        with opener.open(url, timeout=timeout) as reply:
            return reply.status, reply.read().decode(errors="replace")
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode(errors="replace")
    except (OSError, ValueError) as error:
        return 0, str(error)


def resident_bytes(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        for line in file:
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
    return 0


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="ascii") as file:
        fields = file.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Member:
    """One member: its ports and folder outlive its process."""

    def __init__(self, cluster, index):
        self.cluster = cluster
        self.name = f"m{index + 1}"
        self.client_port, self.peer_port = cluster.run.take_ports(2)
        self.endpoint = f"127.0.0.1:{self.client_port}"
        self.client_url = f"{cluster.scheme}://127.0.0.1:{self.client_port}"
        self.peer_url = self.advertised = f"{cluster.scheme}://127.0.0.1:{self.peer_port}"
        api.SECURED[self.endpoint] = cluster.access
        if cluster.proxy:
            # Members dial each other, and clients that shall feel faults dial them, by the proxy.
            between, before = cluster.run.take_ports(2)
            self.advertised = f"{cluster.scheme}://127.0.0.1:{between}"
            self.far_endpoint = f"127.0.0.1:{before}"
            api.SECURED[self.far_endpoint] = cluster.access
            cluster.proxy.listen(self.name, self.peer_port, between)
            cluster.proxy.listen(self.name, self.client_port, before, "clients")
        self.data = os.path.join(cluster.folder, self.name)
        self.log_path = os.path.join(cluster.folder, f"{self.name}.log")
        self.process = None
        self.joined = None  # whom it joined, itself included; None: it began with the cluster
        self.api = api.Api(self.endpoint)

    def flags(self):
        peers = ",".join(f"{m.name}={m.advertised}" for m in self.joined or self.cluster.founders)
        own = self.cluster.server is None
        engine = self.cluster.run.engine if own else None
        return [*(["--engine", engine] if engine else []),
                *(f"--{setting}" for setting in (self.cluster.run.settings if own else [])),
                *(self.cluster.profile.member_flags() if self.cluster.profile else []),
                "--name", self.name, "--data-dir", self.data,
                "--listen-client-urls", self.client_url, "--advertise-client-urls", self.client_url,
                "--listen-peer-urls", self.peer_url,
                "--initial-advertise-peer-urls", self.advertised, "--initial-cluster", peers,
                "--initial-cluster-token", self.cluster.token,
                "--initial-cluster-state", "existing" if self.joined else "new"]

    def start(self, *extra):
        assert not self.alive()
        server = self.cluster.server or self.cluster.run.server
        pinned = self.cluster.run.pinned if "serve" in server and "--config-file" not in extra else []  # a file overrides all flags
        with open(self.log_path, "ab") as log:
            self.process = self.cluster.run.spawn(
                [*server, *pinned, *self.flags(), *self.cluster.extra, *extra],
                stdout=log, stderr=log)
        if self.cluster.proxy:
            self.cluster.proxy.party(self.name, self.process.pid)

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def send(self, number):
        if self.alive():
            self.process.send_signal(number)

    def stop(self, number=signal.SIGTERM, seconds=60):
        """Ends it and returns its exit status as Popen tells it (-15: died by SIGTERM)."""
        if not self.alive():
            return self.process.returncode if self.process else None
        self.process.send_signal(number)
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise Failure(f"{self.name} did not end within {seconds} s of signal {number}") from None

    def kill(self):
        if self.alive():
            self.process.kill()
            self.process.wait()

    def status(self, timeout=1.0, patient=False):
        """Its StatusResponse, or None. A channel whose calls fail at once is not given the time to connect
        again: being patient is."""
        try:
            return self.api.Status(api.StatusRequest(), timeout=timeout, wait_for_ready=patient,
                                   metadata=self.cluster.metadata)
        except grpc.RpcError:
            return None

    def healthy(self):
        return http_get(self.client_url + "/health", 1.0)[0] == 200

    def log_tail(self, lines=8):
        try:
            with open(self.log_path, encoding="utf-8", errors="replace") as file:
                return "".join(file.readlines()[-lines:])
        except OSError:
            return ""


class Cluster:
    """`members` belong to it; `machines` are these, those that left, and `spare` ones that may join. It has the run's
    profile, unless it is `plain` or its `server` is another program."""

    def __init__(self, run, size=3, extra=(), name="cluster", proxied=False, server=None, spare=0, plain=False):
        self.run = run
        self.profile = None if plain or (server and run.binary not in server) else run.profile
        self.access = api.Access(self.profile.ca) if self.profile else None
        self.scheme = "https" if self.profile else "http"
        self.server = server  # the command of another system than the run's
        self.proxy = FaultProxy(run) if proxied else None
        self.extra = list(extra)
        self.metadata = ()  # who asks for the status of members, once users are enabled
        self.token = f"{name}-{os.getpid()}"
        self.folder = os.path.join(run.folder, name)
        os.makedirs(self.folder, exist_ok=True)
        self.machines = [Member(self, i) for i in range(size + spare)]
        self.founders = self.members = self.machines[:size]
        run.clusters.append(self)

    def start(self, seconds=60):
        for member in self.members:
            member.start()
        return self.wait_ready(seconds)

    def place(self, round_trips_ms):
        """Delays the links of a proxied cluster: {("m1", "m2"): 70}. "clients" names those at `far_endpoint`."""
        for (a, b), milliseconds in round_trips_ms.items():
            self.proxy.slow(a, b, delay=milliseconds / 2000)
            self.proxy.slow(b, a, delay=milliseconds / 2000)
        return self

    def wait_ready(self, seconds=60):
        """Healthy, and connected to: no test shall meet what happens to a channel that is being made."""
        self.wait_healthy(seconds)
        if self.profile and not self.access.root:
            self.create_users()
            self.log_in()
        for member in self.members:
            wait_until(f"a connection to {member.name}", lambda m=member: m.status(5, patient=True), seconds)
        return self

    def client_flags(self, user=production.APP):
        """What synod's commands and etcdctl need besides the endpoints."""
        return self.profile.client_flags(user) if self.profile else []

    def as_root(self, *words):
        """Runs a synod command that must succeed, and returns its output."""
        done = subprocess.run([self.run.binary, *words, "--endpoints", ",".join(m.client_url for m in self.living()), "--timeout=60s",
                               *self.client_flags(production.ROOT)], env=self.run.environment(), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failure(f"`synod {' '.join(words)}` exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def create_users(self):
        if "enabled" not in self.as_root("auth", "status"):  # restored data has its users
            for words in production.user_commands():
                self.as_root(*words)

    def log_in(self):
        def token(user):
            request = api.AuthenticateRequest(name=user.name, password=user.password)
            return (("token", self.members[0].api.Authenticate(request, timeout=60, wait_for_ready=True).token),)
        self.access.root, self.access.app = token(production.ROOT), token(production.APP)
        for member in self.members:  # after a linearizable read, it knows the users
            member.api.Range(api.RangeRequest(key=b"-"), timeout=60, wait_for_ready=True)

    def wait_healthy(self, seconds=60):
        def all_healthy():
            for member in self.members:
                if not member.alive():
                    raise Failure(f"{member.name} ended with status {member.process.returncode}:\n"
                                  f"{member.log_tail()}")
            return all(m.healthy() for m in self.members)
        wait_until("all members healthy", all_healthy, seconds)

    @property
    def endpoints(self):
        return [m.endpoint for m in self.members]

    def living(self):
        return [m for m in self.members if m.alive()]

    def leader_now(self):
        """The member that leads in the highest term that any living member knows; or None."""
        best = None
        for member in self.living():
            status = member.status()
            if status and status.leader and status.leader == status.header.member_id:
                if best is None or status.raftTerm > best[0]:
                    best = (status.raftTerm, member)
        return best[1] if best else None

    def leader(self, seconds=60):
        return wait_until("a leader", self.leader_now, seconds)

    def make_leader(self, wanted, seconds=90):
        """Hands the leadership to this member, again if it did not get there in time."""
        def leads():
            leader, target = self.leader_now(), wanted.status(5)
            if leader is not None and leader is not wanted and target is not None:
                try:
                    leader.api.MoveLeader(api.MoveLeaderRequest(targetID=target.header.member_id),
                                          timeout=10)
                except grpc.RpcError:
                    pass  # the next turn shows
            return leader is wanted
        wait_until(f"{wanted.name} leads", leads, seconds)

    def settle(self, seconds=20):
        """Waits until all living members have applied the same. An answer through one member says
        nothing about what the others have seen, unless the question was a linearizable one."""
        applied = {}

        def settled():
            nonlocal applied
            applied = {member.name: getattr(member.status(5), "raftAppliedIndex", None) for member in self.living()}
            return len(set(applied.values())) == 1 and None not in applied.values()
        try:
            wait_until("all members have applied the same", settled, seconds, 0.005)
        except Failure as failure:
            raise Failure(f"{failure}; their applied indexes: {applied}") from None

    def watches(self, index):
        """How many watches are open at a member, by its metrics; None: it does not say."""
        found = re.search(r"(?m)^etcd_debugging_mvcc_watcher_total (\d+)",
                          http_get(self.members[index].client_url + "/metrics", 10)[1])
        return int(found.group(1)) if found else None

    def change(self, what, call, done, seconds=90):
        """Asks one member after the other until the list of members is as wanted: a call that failed
        may have been done."""
        refused = None

        def changed():
            nonlocal refused
            one = self.run.random.choice(self.living() or self.members)
            try:
                if done(one.api.MemberList(api.MemberListRequest(linearizable=True), timeout=5).members):
                    return True
                call(one.api)
            except grpc.RpcError as error:
                refused = f"{one.name}: {error.details()}"
            return False
        try:
            wait_until(what, changed, seconds, 0.05)
        except Failure as failure:
            raise Failure(f"{failure}; the last answer: {refused}") from None

    def add(self, machine, learner=False):
        """Makes a member of a spare machine, which is not started yet."""
        wanted = api.MemberAddRequest(peerURLs=[machine.advertised], isLearner=learner)
        self.change(f"{machine.name} is added", lambda one: one.MemberAdd(wanted, timeout=5),
                    lambda found: any(machine.advertised in m.peerURLs for m in found))
        machine.joined = [*self.members, machine]

    def join(self, machine):
        """Adds a spare machine, starts it, and waits until it has its vote."""
        self.add(machine)
        machine.start()
        self.members = [*self.members, machine]
        self.change(f"{machine.name} has its vote", lambda _: None, lambda found: any(
            machine.advertised in m.peerURLs and m.name and not m.isLearner for m in found))
        wait_until(f"{machine.name} votes", lambda: not getattr(machine.status(5, patient=True), "isLearner", True))

    def remove(self, member):
        """It is no member any more; its process ends by itself."""
        self.members = [m for m in self.members if m is not member]

        def call(one):
            # An earlier call with an unknown outcome may have removed it by now.
            for found in one.MemberList(api.MemberListRequest(linearizable=True), timeout=5).members:
                if member.advertised in found.peerURLs:
                    one.MemberRemove(api.MemberRemoveRequest(ID=found.ID), timeout=5)
        self.change(f"{member.name} is removed", call,
                    lambda found: all(member.advertised not in m.peerURLs for m in found))

    def stop(self):
        for member in self.machines:
            member.kill()


def is_system_test():
    return os.path.realpath(sys.argv[0]).startswith(os.path.realpath(f"{ROOT}/test/system") + "/")


class Run:
    def __init__(self, arguments):
        self.arguments = arguments
        self.system = arguments.system
        binary = arguments.binary and os.path.abspath(arguments.binary)
        if self.system == "etcd":
            binary = DEBIAN_ETCD if binary is None else binary
            self.server = [binary]
        else:
            binary = os.path.join(ROOT, "build/release/synod") if binary is None else binary
            self.server = [binary, "serve"]
        self.engine = arguments.engine if self.system == "synod" else None
        self.settings = arguments.set if self.system == "synod" else []
        # Keeps a test from depending on the number of CPUs. Later flags win. Benchmarks keep the member's own choice.
        threads = [f"--{setting}" for setting in self.settings if setting.startswith("front-threads=")]
        self.pinned = (threads or ["--front-threads=2"]) if is_system_test() else []
        self.binary = binary
        if not binary or not os.access(binary, os.X_OK):
            sys.exit(f"{binary}: not there; build it first or name it with --binary")
        self.random = random.Random(arguments.seed)
        top = os.environ.get("SYNOD_TEST_RUNS", os.path.join(ROOT, "build", "test-runs"))
        name = os.path.basename(sys.argv[0]).removesuffix(".py")
        self.folder = os.path.join(top, f"{name}-{os.getpid()}")
        os.makedirs(self.folder, exist_ok=True)
        self.reservations, self.ports_lock = [], threading.Lock()
        self.ports = self.next_ports()
        self.clusters = []
        self.processes = []
        self.starter = concurrent.futures.ThreadPoolExecutor(1)
        secured = self.system == "synod" and getattr(arguments, "profile", None) == "production"
        self.profile = production.Profile(self) if secured else None

    def next_ports(self):
        first, last = (os.environ.get("SYNOD_TEST_PORTS") or wait_until("a free block of ports", self.reserve_ports, 300)).split("-")
        # Consecutive runs start at different ports, but each can use the whole range.
        ports = list(range(int(first), int(last) + 1))
        start = os.getpid() * 37 % len(ports)
        return iter(ports[start:] + ports[:start])

    def reserve_ports(self):
        """Returns a range that no other test uses. An abstract socket name holds it until this process exits."""
        reservation = socket.socket(socket.AF_UNIX)
        self.reservations.append(reservation)
        for first in range(15000, 32000, 1000):
            with contextlib.suppress(OSError):
                reservation.bind(f"\0synod-system-test-ports-{first}")
                return f"{first}-{first + 999}"
        return None

    def take_ports(self, count):
        """Free ports below the range that the kernel gives to outgoing connections."""
        taken = []
        while len(taken) < count:
            with self.ports_lock:
                port = next(self.ports, None)
                if port is None and "SYNOD_TEST_PORTS" not in os.environ:
                    self.ports = self.next_ports()
                    continue
            if port is None:
                raise Failure("the test has used all its ports; set SYNOD_TEST_PORTS to a larger range")
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    probe.bind(("127.0.0.1", port))
                    taken.append(port)
                except OSError:
                    pass
        return taken

    def environment(self):
        return {k: v for k, v in os.environ.items() if not k.startswith("ETCD") and not k.lower().endswith("_proxy")}

    def spawn(self, command, **options):
        """A process that does not survive this one. The kernel's parent-death signal follows the
        thread that started the child, so that is always the same, which ends with the program."""
        process = self.starter.submit(subprocess.Popen, ["setpriv", "--pdeathsig", "KILL", *command],
                                      stdin=options.pop("stdin", subprocess.DEVNULL),
                                      env=options.pop("env", self.environment()), cwd=self.folder,
                                      **options).result()
        self.processes.append(process)
        return process

    def cluster(self, *args, **kwargs):
        return Cluster(self, *args, **kwargs)

    def end(self, failed):
        for process in self.processes:
            if process.poll() is None:
                process.kill()
                process.wait()
        if failed or self.arguments.keep:
            say(f"logs and data are kept in {self.folder}")
        else:
            shutil.rmtree(self.folder, ignore_errors=True)


class Checks:
    """Named checks of one test program; the first line of a failure says what differed."""

    def __init__(self):
        self.good = 0
        self.bad = []

    def __call__(self, name, holds, detail=""):
        if holds:
            self.good += 1
            say(f"  ok      {name}")
        else:
            self.bad.append(name)
            failed_checks.append(name)
            say(f"  FAILED  {name}" + (f"\n          {detail}" if detail else ""))
        return holds

    def equal(self, name, got, wanted):
        return self(name, got == wanted, f"got {got!r}, wanted {wanted!r}")

    def finish(self):
        if self.bad:
            raise Failure(f"{len(self.bad)} of {self.good + len(self.bad)} checks failed: "
                          + "; ".join(self.bad[:10]))
        if not self.good and not skipped_parts:
            raise Failure("no check ran")
        if not self.good:
            sys.exit(SKIPPED)
        say(f"{self.good} checks held")


def parser(description, profile="plain"):
    made = argparse.ArgumentParser(description=description,
                                   formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("--binary", help="the server (default: build/release/synod, or Debian's etcd)")
    made.add_argument("--system", choices=["synod", "etcd"], default="synod")
    made.add_argument("--engine", help="synod's consensus engine (default: synod's own choice)")
    made.add_argument("--set", action="append", default=[], metavar="FLAG=VALUE",
                      help="a flag of synod serve, for every member; may be repeated")
    made.add_argument("--profile", choices=["production", "plain"], default=profile,
                      help=f"production: with TLS and authentication, if the test supports that (default: {profile})")
    made.add_argument("--seed", type=int, default=os.environ.get("SYNOD_TEST_SEED", "1"),
                      help="of everything that is drawn at random")
    made.add_argument("--keep", action="store_true", help="keep logs and data")
    return made


def in_namespaces(*kinds):
    """Starts this program anew in namespaces of its own, as unshare(1) names them; returns there."""
    if "SYNOD_TEST_UNSHARED" in os.environ:
        return
    if os.geteuid() != 0:
        skip("it needs root to create namespaces")
    trial = subprocess.run(["unshare", *kinds, "true"], capture_output=True, text=True, check=False)
    if trial.returncode != 0:
        skip(f"it cannot create namespaces here: {trial.stderr.strip()}")
    os.environ["SYNOD_TEST_UNSHARED"] = "1"
    os.execvp("unshare", ["unshare", *kinds, sys.executable, *sys.argv])


def refuse_fork():
    say("FAILED: a test must not fork (see cluster.py)\n" + "".join(traceback.format_stack()[:-1]))
    os._exit(1)


def terminated(*_):
    faulthandler.dump_traceback_later(5, exit=True)  # a `finally` on the way out may hang too
    sys.exit("ended by SIGTERM")


def main(test, arguments):
    """Runs test(run); exit status 0 only if it returned, SKIPPED if it cannot run here. SIGTERM, which is how
    script/test ends one that hangs, prints the stacks of all threads."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    # While calls fail at once, only this poller sees a new connection. At its usual 5 s it comes after
    # the attempt was given up, again and again: members that served seemed dead for over a minute.
    os.environ.setdefault("GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS", "100")
    run = Run(arguments)
    status = 1
    signal.signal(signal.SIGTERM, terminated)
    faulthandler.register(signal.SIGTERM, chain=True)  # needs no interpreter, which may be what is stuck
    faulthandler.enable()
    os.register_at_fork(before=refuse_fork)
    # A shell starts what runs in the background deaf to this one, and so would be all that is started here.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    say(f"{os.path.basename(sys.argv[0])}: {run.system}"
        + (f" --engine {run.engine}" if run.engine else "") + (" --profile production" if run.profile else "")
        + "".join(f" --{setting}" for setting in run.settings) + f", seed {arguments.seed}")
    try:
        test(run)
        status = 0
    except Unavailable as missing:
        skip_part(missing)
        status = SKIPPED
    except Failure as failure:
        say(f"FAILED: {failure}")
    except BaseException as error:  # a signal too; if it met a clean-up, this shows the failure that led there
        if isinstance(error, SystemExit) and error.code == SKIPPED:
            status = SKIPPED
        else:
            say("FAILED: " + traceback.format_exc())
    if status != 1 and failed_checks:
        say("FAILED: " + "; ".join(failed_checks[:10]))
        status = 1
    faulthandler.dump_traceback_later(120, exit=True)
    run.end(status == 1)
    sys.stdout.flush()
    # Threads may still wait for streams and pipes whose other ends are gone.
    os._exit(status)


