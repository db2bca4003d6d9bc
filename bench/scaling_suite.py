"""The scaling suite: the CPU time of work whose cost could grow with the product of two sizes, at a size and at ten times that size."""
import argparse
import collections
import contextlib
import http.client
import itertools
import json
import signal
import statistics
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import consul_cluster
import consul_programs
import consul_wire
import etcd_api as api
import suites
from table import Table

PATIENCE_S = 600
LOAD_BATCH = 1000  # puts in a transaction that loads keys
CHANGE_BATCH = 30  # and in one that makes history
PAGE = 500
INSTANCES = 500
WRITERS = 5  # more could exceed etcd's request timeout on the largest lease
FLAGS = ["--max-txn-ops", str(LOAD_BATCH), "--quota-backend-bytes", str(4 << 30)]

RESUME = "Resume watches, each on its own quiet prefix"
RESUME_SHARED = "Resume watches on one large quiet prefix"
STOP = "A member stops, and the other two resume its watches"
LOGIN = "A repeated login"
LEASE = "A user's write on a large lease"
WAKE = "Wake Consul's blocking queries"
LIST = f"A later page of a list, {PAGE} keys"

Results = Iterator[tuple[str, str, float]]  # the work, its size, and milliseconds of CPU time


def message(kind: str, /, **fields: Any) -> Any:
    return api.MESSAGES[kind](**fields)


def call(member: cluster.Member, method: str, /, metadata: Any = (), **fields: Any) -> Any:
    """Returns a future."""
    return getattr(member.api, method).future(message(api.METHODS[method][1], **fields), timeout=PATIENCE_S, metadata=metadata)


def put_all(member: cluster.Member, keys: Iterable[bytes], batch: int = LOAD_BATCH, lease: int = 0) -> int:
    """Returns the last revision."""
    pending: collections.deque[Any] = collections.deque()
    revision, rest = 0, iter(keys)
    while part := list(itertools.islice(rest, batch)):
        pending.append(call(member, "Txn", success=[{"request_put": {"key": key, "value": b"v", "lease": lease}} for key in part]))
        if len(pending) * batch > 4 * LOAD_BATCH:
            revision = max(revision, int(pending.popleft().result().header.revision))
    return max([revision, *(int(future.result().header.revision) for future in pending)])


def change_other_keys(member: cluster.Member, count: int) -> None:
    put_all(member, (b"other/%d" % (i % (count // 6)) for i in range(count)), CHANGE_BATCH)


class Stopwatch:
    """The CPU time of some members, over all their threads."""

    def __init__(self, members: list[Any], options: argparse.Namespace) -> None:
        self.clocks = [~member.process.pid << 3 | 2 for member in members]  # as clock_getcpuclockid(3) returns them
        self.budget_s = options.seconds / 2
        self.samples: list[float] = []

    def now_ms(self) -> float:
        return sum(time.clock_gettime(clock) for clock in self.clocks) * 1000

    def await_idle(self) -> None:
        def idle() -> bool:
            before = self.now_ms()
            time.sleep(0.1)
            return self.now_ms() - before < 5 * len(self.clocks)
        cluster.wait_until("the members are idle", idle, PATIENCE_S, 0)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.await_idle()
        before = self.now_ms()
        yield
        self.samples.append(self.now_ms() - before)

    def median(self, work: Callable[[], None]) -> float:
        """Repeats `work`, which uses running() once, until the time is up. So slow work runs only once."""
        self.samples, end = [], time.monotonic() + self.budget_s
        while not self.samples or time.monotonic() < end:
            work()
        return statistics.median(self.samples)


def open_watches(member: cluster.Member, prefixes: list[bytes], revision: int) -> Any:
    requests = [message("WatchRequest", create_request={"key": prefix, "range_end": api.prefix_end(prefix), "start_revision": revision})
                for prefix in prefixes]
    return member.api.Watch(iter(requests), timeout=PATIENCE_S)  # type: ignore[attr-defined]


def await_each(stream: Any, count: int, field: str) -> None:
    """Until `count` watches have sent a response with this field."""
    seen = set()
    for response in stream:
        if response.canceled:
            raise cluster.Failure(f"a watch was cancelled: {response.cancel_reason}")
        if getattr(response, field):
            seen.add(response.watch_id)
        if len(seen) == count:
            return
    raise cluster.Failure(f"a watch stream ended after {len(seen)} of {count} watches had answered")


def own_prefixes(count: int) -> list[bytes]:
    return [b"watched/%05d/" % i for i in range(count)]


def history(run: cluster.Run, options: argparse.Namespace, name: str, scale: float) -> Results:
    """A list and watches that begin at an old revision. They share one store, because loading it takes the most time."""
    keys, listed, later, changes, watches = (int(size * scale) for size in (100000, 50000, 10000, 30000, 1000))
    system = systems.start(run, name, size=1, extra=FLAGS)
    member, stopwatch, pages = system.members[0], Stopwatch(system.members, options), min(20, listed // PAGE - 1)
    loaded = put_all(member, (b"large/%07d" % (i * 7919 % keys) for i in range(keys)))
    written = put_all(member, (b"large/%07d" % (i * 7919 % listed) for i in range(later)), 100)

    def page(number: int) -> None:
        start = b"large/%07d\0" % (number * PAGE - 1) if number else b"large/"
        found = call(member, "Range", key=start, range_end=b"large/%07d" % listed, limit=PAGE, revision=loaded).result()
        if (len(found.kvs), found.count) != (PAGE, listed - number * PAGE):
            raise cluster.Failure(f"{name}'s page {number} has {len(found.kvs)} keys and the count {found.count}")

    def read_pages() -> None:
        page(0)
        with stopwatch.running():
            for number in range(pages):
                page(1 + number)

    def resume(prefixes: list[bytes]) -> None:
        with stopwatch.running():
            await_each(stream := open_watches(member, prefixes, written + 1), watches, "events")
        stream.cancel()

    yield LIST, f"{listed:,} keys, {later:,} of them written later", stopwatch.median(read_pages) / pages
    change_other_keys(member, changes)
    put_all(member, (prefix + b"last" for prefix in [*own_prefixes(watches), b"large/"]), 100)  # its event shows that a watch has caught up
    yield RESUME, f"{watches:,} watches, {changes:,} changes", stopwatch.median(lambda: resume(own_prefixes(watches)))
    yield (RESUME_SHARED, f"{watches:,} watches, {keys:,} keys, {changes:,} changes",
           stopwatch.median(lambda: resume([b"large/"] * watches)))
    system.stop()


def stopping_member(run: cluster.Run, options: argparse.Namespace, name: str, scale: float) -> Results:
    watches, changes = int(350 * scale), int(200000 * min(scale, 1))
    system = systems.start(run, name, extra=FLAGS)
    leader, prefixes = system.cluster.leader(), own_prefixes(watches)
    stopping, other = (member for member in system.members if member is not leader)
    revision = put_all(leader, [b"first"]) + 1
    await_each(stream := open_watches(stopping, prefixes, revision), watches, "created")
    change_other_keys(leader, changes)
    system.cluster.settle(PATIENCE_S)
    stopwatch, shares = Stopwatch([leader, other], options), {leader: prefixes[::2], other: prefixes[1::2]}
    with stopwatch.running():
        stopping.send(signal.SIGTERM)
        stream.cancel()
        streams = {member: open_watches(member, share, revision) for member, share in shares.items()}
        put_all(leader, (prefix + b"last" for prefix in prefixes))
        for member, share in shares.items():
            await_each(streams[member], len(share), "events")
    yield STOP, f"{watches:,} watches, {changes:,} changes", stopwatch.samples[0]
    system.stop()


def authentication(run: cluster.Run, options: argparse.Namespace, name: str, scale: float) -> Results:
    keys, logins = int(10000 * scale), max(1, int(scale))
    system = systems.start(run, name, size=1, extra=FLAGS)
    member, stopwatch = system.members[0], Stopwatch(system.members, options)
    lease = call(member, "LeaseGrant", TTL=3600).result().ID
    put_all(member, (b"app/%07d" % i for i in range(keys)), lease=lease)
    for user in "root", "app":
        call(member, "UserAdd", name=user, password="password").result()
        call(member, "RoleAdd", name=user).result()
        call(member, "UserGrantRole", user=user, role=user).result()
    call(member, "RoleGrantPermission", name="app", perm={"permType": 2, "key": b"app/", "range_end": b"app0"}).result()  # read and write
    call(member, "AuthEnable").result()
    token = call(member, "Authenticate", name="app", password="password").result().token

    def at_once(count: int, method: str, **fields: Any) -> None:
        with stopwatch.running():
            for future in [call(member, method, **fields) for _ in range(count)]:
                future.result()

    yield LOGIN, f"{logins} at once", stopwatch.median(lambda: at_once(logins, "Authenticate", name="app", password="password")) / logins
    yield LEASE, f"{keys:,} keys", stopwatch.median(
        lambda: at_once(WRITERS, "Put", metadata=[("token", token)], key=b"app/key", value=b"v", lease=lease)) / WRITERS
    system.stop()


def blocking_queries(run: cluster.Run, options: argparse.Namespace, name: str, scale: float) -> Results:
    waiters, path, ports = int(100 * scale), "/v1/health/service/web?passing", itertools.count(1000)
    consul_wire.allow_connections(waiters)
    servers = (consul_cluster.Synod if name == "synod" else consul_cluster.Reference)(run, size=1, name=f"{name}-{waiters}").start()
    member, stopwatch = servers.members[0], Stopwatch(servers.members, options)
    clients = [http.client.HTTPConnection(member.consul_address, timeout=PATIENCE_S) for _ in range(waiters)]

    def register(number: int) -> None:
        reply = member.http.put("catalog/register", json.dumps({
            "Node": f"n{number}", "Address": f"127.1.{number // 256}.{number % 256}", "Service": {"Service": "web", "Port": next(ports)},
            "Check": {"CheckID": "c", "Name": "c", "Status": "passing", "ServiceID": "web"}}), timeout=PATIENCE_S)
        if reply.status != 200:
            raise cluster.Failure(f"{name} refused a registration: {reply.status} {reply.text[:200]}")

    def wake() -> None:
        index = member.http.get(path).index
        for client in clients:
            client.request("GET", f"{path}&index={index}", headers={"Accept-Encoding": "gzip"})  # as Go's client does
        if name == "synod":
            cluster.wait_until("all queries are blocked", lambda: consul_wire.blocked_queries(member) == waiters, PATIENCE_S)
        with stopwatch.running():
            register(0)
            for client in clients:
                response = client.getresponse()
                if not response.read() or response.status != 200 or int(response.headers["X-Consul-Index"]) <= index:
                    raise cluster.Failure(f"{name} answered a blocking query with status {response.status}, and without the change")

    for number in range(INSTANCES):
        register(number)
    yield WAKE, f"{waiters:,} queries, {INSTANCES} instances", stopwatch.median(wake)
    for client in clients:
        client.close()
    servers.stop()


def scaling(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    stores, catalogs = suites.beside_etcd(options), ["synod"]
    try:
        if options.peers:
            consul_programs.consul()
            catalogs.append("consul")
    except cluster.Unavailable as why:
        cluster.say(f"without consul: {why}")
    rows: dict[str, dict[str, dict[str, float]]] = {work: {} for work in (RESUME, RESUME_SHARED, STOP, LOGIN, LEASE, WAKE, LIST)}
    for scale in (0.1,) if options.quick else (1, 10):
        for scenario, names in (history, stores), (stopping_member, stores), (authentication, stores), (blocking_queries, catalogs):
            for name in names:
                for work, size, milliseconds in scenario(run, options, name, scale):
                    cluster.say(f"  {work} ({size}), {name}: {milliseconds:,.2f} ms")
                    rows[work].setdefault(size, {})[name] = milliseconds
    table = Table("scaling", "CPU time of the servers, in milliseconds; one member, unless the row says otherwise", [
        ("work", "work", ""), ("size", "size", ""), ("synod", "Synod", ",.2f"), ("etcd", "etcd", ",.2f"),
        ("consul", f"Consul {consul_programs.CONSUL}", ",.2f")])
    for work, sizes in rows.items():
        for size, figures in sizes.items():
            table.add(work=work, size=size, **figures)
    return [table]
