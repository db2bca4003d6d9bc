"""Shared by the tests of `synod shard` and `synod import --live`: movers, a relay that stops one at an exact call, and load."""
import collections
import concurrent.futures
import itertools
import json
import os
import pathlib
import queue
import subprocess
import threading
import time
import traceback

import cluster
import etcd_api as api
import grpc

from proxy import Proxy

MOVED = ("FAILED_PRECONDITION", "synod: prefix moved")
MOVING = ("UNAVAILABLE", "synod: prefix is moving")
OUTSIDE = ("FAILED_PRECONDITION", "synod: key outside this shard")
OK = ("OK", "")
names = itertools.count(1)


def start(run, size=1, **options):
    return run.cluster(size, name=f"cluster-{next(names)}", **options).start()


def span(prefix):
    return {"key": prefix or b"\0", "range_end": api.prefix_end(prefix)}


def put(one, key, value=b"v", lease=0, **options):
    """Returns the revision."""
    return one.Put(api.PutRequest(key=key, value=value, lease=lease), timeout=60, **options).header.revision


def get(one, key, **options):
    found = one.Range(api.RangeRequest(key=key), timeout=60, **options).kvs
    return found[0].value if found else None


def grant(one, ttl=3600):
    return one.LeaseGrant(api.LeaseGrantRequest(TTL=ttl), timeout=60).ID


def renew(one, lease):
    """Returns the TTL. A proxy ends the stream with UNAVAILABLE when it switches, and clients then open another."""
    def replies():
        try:
            return [next(one.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=lease)]), timeout=60))]
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            return []
    return cluster.wait_until("a renewal", replies)[0].TTL


def leases(one):
    return {lease.ID for lease in one.LeaseLeases(api.LeaseLeasesRequest(), timeout=60).leases}


def count(one, prefix):
    return one.Range(api.RangeRequest(**span(prefix), count_only=True), timeout=60).count


def fill(one, prefix, keys, attach=(0,)):
    for first in range(0, keys, 100):
        one.Txn(api.TxnRequest(success=[
            {"request_put": {"key": prefix + b"%06d" % i, "value": bytes(100), "lease": attach[i % len(attach)]}}
            for i in range(first, min(keys, first + 100))]), timeout=60)


def stored(one, prefix, revision=0):
    """The keys that a Synod member stores, even if it refuses them to clients."""
    call = one.channel.unary_unary("/synod.v1.Shard/Range", api.RangeRequest.SerializeToString, api.RangeResponse.FromString)
    return list(call(api.RangeRequest(**span(prefix), revision=revision), timeout=120).kvs)


def enable_users(made, prefix, password):
    """Adds root with this password, and app, which may write the prefix."""
    one = made.members[0].api
    for name in ("root", "app"):
        one.UserAdd(api.AuthUserAddRequest(name=name, password=password if name == "root" else "secret"), timeout=60)
        one.RoleAdd(api.AuthRoleAddRequest(name=name), timeout=60)
        one.UserGrantRole(api.AuthUserGrantRoleRequest(user=name, role=name), timeout=60)
    one.RoleGrantPermission(api.AuthRoleGrantPermissionRequest(name="app", perm={"permType": 2, **span(prefix)}), timeout=60)
    one.AuthEnable(api.AuthEnableRequest(), timeout=60)


def login(one):
    return [("token", one.Authenticate(api.AuthenticateRequest(name="app", password="secret"), timeout=60).token)]


def verdict_of(error):
    """The status code, and the text up to its second colon."""
    return error.code().name, ":".join((error.details() or "").split(":")[:2])


def outcome(call, request, **options):
    try:
        call(request, timeout=60, **options)
        return OK
    except grpc.RpcError as error:
        return verdict_of(error)


def watch(one, seconds=600, metadata=(), **create):
    requests = queue.SimpleQueue()
    requests.put(api.WatchRequest(create_request=create))
    call = one.Watch(iter(requests.get, None), timeout=seconds, metadata=metadata)
    if not call.add_callback(lambda: requests.put(None)):
        requests.put(None)
    return call


def history(one, prefix, first, last):
    """The events from revision `first` to `last`, which must have one."""
    events, call = [], watch(one, 120, **span(prefix), start_revision=first)
    for reply in call:
        if reply.canceled:
            raise cluster.Failure(f"the watch from revision {first} was cancelled: {reply}")
        events += reply.events
        if events and events[-1].kv.mod_revision >= last:
            break
    call.cancel()
    return [event for event in events if event.kv.mod_revision <= last]


def difference(found, wanted):
    """An empty text if the lists are equal."""
    pair = next(((a, b) for a, b in itertools.zip_longest(found, wanted) if a != b), None)
    return f"{len(found)} items, wanted {len(wanted)}; first difference: {pair}" if pair else ""


def endpoints(*sides):
    """Takes clusters, relays, or URLs."""
    return ",".join(side if isinstance(side, str) else ",".join(side.endpoints) for side in sides)


def synod(run, *words):
    """Returns the exit status and all output."""
    done = subprocess.run([run.binary, *words], env=run.environment(), cwd=run.folder, text=True, timeout=300, check=False,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout


def listed(run, made, *flags):
    status, text = synod(run, "shard", "list", "--json", "--timeout=60s", "--endpoints", endpoints(made), *flags)
    if status != 0:
        raise cluster.Failure(f"synod shard list: {text}")
    return json.loads(text)


def states(run, source, target, *flags):
    """The states of the source's moves, and the target's own state."""
    own = listed(run, target, *flags)["own"]
    return [move["state"] for move in listed(run, source, *flags)["moves"]], own and own["state"]


def writable(prefix, *sides):
    """The clusters that accept a direct write."""
    return [made for made in sides
            if outcome(made.living()[0].api.Put, api.PutRequest(key=prefix + b"direct"), wait_for_ready=True) == OK]


class Mover:
    """A running `synod shard split` or `synod import --live`."""

    def __init__(self, run, *words):
        self.lines, self.log_path = [], os.path.join(run.folder, f"mover-{next(names)}.log")
        with open(self.log_path, "wb") as log:
            self.process = run.spawn([run.binary, *words, "--json", "--timeout=60s"], stdout=subprocess.PIPE, stderr=log, text=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(json.loads(line))

    def output(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as file:
            return f"{file.read()[-1500:]}\n{self.lines[-3:]}"

    def wait(self, seconds=300):
        """Returns the exit status. A crash is a failure."""
        try:
            status = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise cluster.Failure(f"the mover did not exit within {seconds} s: {self.output()}") from None
        self.reader.join(60)
        if status < 0:
            raise cluster.Failure(f"the mover died of signal {-status}: {self.output()}")
        return status

    def finish(self, state="done"):
        """Requires success, and returns the last line of progress."""
        if self.wait() != 0 or not self.lines or self.lines[-1]["state"] != state:
            raise cluster.Failure(f"the mover exited with {self.process.returncode}, wanted {state!r}: {self.output()}")
        return self.lines[-1]

    def kill(self):
        self.process.kill()
        self.process.wait()


def split(run, prefix, source, target, *flags):
    """Tests use direct clients on purpose, to see what the source refuses."""
    return Mover(run, "shard", "split", prefix.decode(), "--endpoints", endpoints(source), "--to", endpoints(target),
                 "--accept=direct_clients", *flags)


def throttled(requests):
    """A waiting mover asks for progress every 5 ms. On a busy machine, Python cannot relay that many responses."""
    due = 0.0
    for request in requests:
        if time.monotonic() >= due or not api.WatchRequest.FromString(request).HasField("progress_request"):
            due = time.monotonic() + 0.05
            yield request


class Relay(grpc.GenericRpcHandler):
    """Forwards a mover's gRPC calls to a cluster, and stops it at one of them.

    `method` is the last part of the path. The relay holds the first such call for which `matches(request bytes, earlier
    methods)` is true, either "before" the cluster gets it or "after" the cluster has answered. Later calls wait too."""

    def __init__(self, run, made, when, method, matches=lambda request, earlier: True):
        self.made, self.when, self.method, self.matches = made, when, method, matches
        self.apis = {member: api.Api(member.endpoint) for member in made.members}
        self.earlier, self.lock, self.sprung, self.delivers = [], threading.Lock(), False, True
        self.holding, self.released, self.answered = threading.Event(), threading.Event(), threading.Event()
        self.endpoints = [f"127.0.0.1:{run.take_ports(1)[0]}"]
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(32), [self], options=api.OPTIONS[1:3])
        self.server.add_insecure_port(self.endpoints[0])
        self.server.start()

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(lambda requests, context: self.forward(details.method, requests, context))

    def forward(self, path, requests, context):
        first, method = next(requests, b""), path.rpartition("/")[2]
        with self.lock:
            trapped = not self.sprung and method == self.method and self.matches(first, self.earlier)
            self.sprung |= trapped
            self.earlier.append(method)
        if trapped and self.when == "before":
            self.holding.set()
        if self.holding.is_set() and not (self.released.wait() and self.delivers):
            context.abort(grpc.StatusCode.UNAVAILABLE, "dropped by the test")
        requests = throttled(requests) if method == "Watch" else requests
        call = self.apis[self.made.living()[0]].channel.stream_stream(path)(
            iter([first]) if trapped and method != "Watch" else itertools.chain([first], requests), wait_for_ready=True, timeout=300,
            metadata=[pair for pair in context.invocation_metadata() if pair.key != "user-agent"])
        if not trapped:
            context.add_callback(call.cancel)
        try:
            for reply in call:
                if trapped:
                    self.answered.set()
                    self.holding.set()
                    self.released.wait()
                yield reply
        except grpc.RpcError as error:
            if trapped:
                self.answered.set()
                self.sprung = self.holding.is_set()  # a refused call is not the step yet
            context.abort(error.code(), error.details())

    def wait(self, mover):
        end = time.monotonic() + 120
        while not self.holding.wait(0.2):
            if mover.process.poll() is not None or time.monotonic() > end:
                raise cluster.Failure(f"no call of {self.method} among {collections.Counter(self.earlier)}: {mover.output()}")
        return mover

    def release(self, deliver=True):
        """With `deliver`, the held call reaches the cluster even if its mover is dead."""
        self.delivers = deliver
        self.released.set()
        if deliver and not self.answered.wait(60):
            raise cluster.Failure(f"no answer to the held {self.method}")


class Writer(threading.Thread):
    """Writes unique values at a steady rate, and logs in again when its token is refused, as etcd's client does."""

    def __init__(self, one, prefix, rate, lease=0, login=tuple):
        super().__init__(daemon=True)
        self.api, self.prefix, self.rate, self.lease, self.login = one, prefix, rate, lease, login
        self.running, self.written, self.failures, self.longest, self.last_began = True, [], [], 0.0, 0.0
        self.metadata = login()
        self.start()

    def run(self):
        due = time.monotonic()
        for number in itertools.takewhile(lambda _: self.running, itertools.count()):
            key, value, began = self.prefix + b"%d" % (number % 50), self.prefix + b"%d" % number, time.monotonic()
            try:
                self.written.append((self.write(key, value), key, value))
                self.last_began = began
            except grpc.RpcError as error:
                self.failures.append(f"{error.code().name} {error.details()}")
            self.longest = max(self.longest, time.monotonic() - began)
            due = max(due + 1 / self.rate, time.monotonic() - 0.1)
            time.sleep(max(0, due - time.monotonic()))

    def write(self, key, value):
        try:
            return put(self.api, key, value, self.lease, metadata=self.metadata)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAUTHENTICATED:
                raise
        self.metadata = self.login()
        return put(self.api, key, value, self.lease, metadata=self.metadata)


class Follower(threading.Thread):
    """Watches a prefix. Like etcd's client, it resumes only after UNAVAILABLE; `ended` has any other reason."""

    def __init__(self, endpoint, prefix, first):
        super().__init__(daemon=True)
        self.api, self.prefix, self.next, self.events, self.ended = api.Api(endpoint), prefix, first, [], None
        self.running, self.call = True, None
        self.start()

    def run(self):
        while self.running and self.ended is None:
            try:
                self.call = watch(self.api, 3600, **span(self.prefix), start_revision=self.next)
                for reply in self.call:
                    self.events += reply.events
                    self.next = reply.events[-1].kv.mod_revision + 1 if reply.events else self.next
                    if reply.canceled:
                        self.ended = reply.cancel_reason or f"compacted at {reply.compact_revision}"
                        return
                self.ended = "the stream ended with OK"
            except grpc.RpcError as error:
                self.ended = None if error.code() == grpc.StatusCode.UNAVAILABLE else f"{error.code().name} {error.details()}"
                time.sleep(0.02)

    def until(self, revision):
        """Stops, and returns the events up to that revision."""
        cluster.wait_until(f"the watcher to reach revision {revision}", lambda: self.next > revision or self.ended, 120)
        self.running = False
        self.call.cancel()
        return [event for event in list(self.events) if event.kv.mod_revision <= revision]


class Load:
    """Writers and a watcher that use one proxy."""

    def __init__(self, front, prefix, rate=100, writers=2):
        self.front, self.prefix, self.lease = front, prefix, grant(front.api)
        self.first = put(front.api, prefix + b"first")
        self.follower = Follower(front.endpoint, prefix, self.first)
        self.writers = [Writer(api.Api(front.endpoint), prefix + b"w%d/" % number, rate / writers, self.lease * (number % 2))
                        for number in range(writers)]
        self.flows()

    def flows(self):
        """Waits until every writer has made a new write. Returns the seconds."""
        began = time.monotonic()
        try:
            cluster.wait_until("a write by each writer", lambda: all(writer.last_began > began for writer in self.writers), 60, 0.005)
        except cluster.Failure as failure:
            raise cluster.Failure(f"{failure}: {self.failures()[-2:]}\n{self.front.log()[-1500:]}") from None
        return time.monotonic() - began

    def failures(self):
        return [failure for writer in self.writers for failure in writer.failures]

    def longest(self):
        return max(writer.longest for writer in self.writers)

    def written(self):
        return [write for writer in self.writers for write in writer.written]

    def problems(self, owner, may_fail=False):
        """Stops the load, and compares what its clients saw with the owner's history."""
        self.flows()
        for writer in self.writers:
            writer.running = False
        for writer in self.writers:
            writer.join()
        last = put(self.front.api, self.prefix + b"last")
        events = history(owner.living()[0].api, self.prefix, self.first, last)
        puts = [(event.kv.mod_revision, event.kv.key, event.kv.value) for event in events if event.kv.value.startswith(self.prefix + b"w")]
        lost, gap = sorted(set(self.written()) - set(puts)), difference(self.follower.until(last), events)
        return [text for found, text in (
            (self.failures() and not may_fail, f"{len(self.failures())} writes failed: {self.failures()[:2]}"),
            (lost, f"{len(lost)} acknowledged writes are lost: {lost[:3]}"),
            (len({value for _, _, value in puts}) != len(puts), "a write was applied twice"),
            (gap, f"the watcher saw another history ({self.follower.ended}): {gap}")) if found]


def parser(description, parts):
    made = cluster.parser(description)
    made.add_argument("--part", action="append", choices=parts, help="run only this part; may be repeated")
    return made


def main(parts, arguments):
    """Runs each part with processes of its own. A failed part does not keep the others from running."""
    def test(run):
        check = cluster.Checks()
        for name in arguments.part or parts:
            cluster.say(name)
            try:
                parts[name](run, check)
            except (cluster.Failure, grpc.RpcError):
                check(f"{name} runs to its end", False, traceback.format_exc())
            for thread in threading.enumerate():
                thread.running = False
            for process in run.processes:
                process.kill()
        check.finish()
    cluster.main(test, arguments)


PREFIX = b"app/"


def proxy_for(run, made, prefix=PREFIX):
    return Proxy(run, made.endpoints, "--prefix", prefix.decode()).start()


def etcdctl(run, front, name, *words):
    """Starts it, and returns the process and the path of its output."""
    path = pathlib.Path(run.folder, name + ".out")
    with open(path, "wb") as out:
        return run.spawn([cluster.DEBIAN_ETCDCTL, "--endpoints", front.endpoint, "--dial-timeout=60s", *words],
                         stdout=out, stderr=out), path
