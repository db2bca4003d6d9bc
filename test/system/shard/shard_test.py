#!/usr/bin/python3
"""`synod shard split`, `list` and `drop` with real clients behind `synod proxy --prefix`.

Parts: a split under load; what each side refuses; splits that must not begin; chains and nested prefixes; the empty prefix;
TLS with authentication. Pauses are printed. --acceptance splits 100,000
leased keys at 1,000 writes/s, requires a pause below 250 ms, and needs a quiet machine.
"""
import json
import os
import pathlib
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import shards
import tls_setup
from keep_alive import Renewer
from shards import MOVED, MOVING, OK, OUTSIDE, PREFIX, etcdctl, get, grant, outcome, proxy_for, put, span
from stalls import Stalls

from proxy import Proxy

# --- A split under load ----------------------------------------------------------------------------------------------------


class Locks:
    """Two locks, each with a holder and a waiter: one taken by `etcdctl lock`, and one by the Lock service."""

    def __init__(self, run, front):
        self.front = front
        self.holder, self.held = etcdctl(run, front, "holder", "lock", "app/recipe")
        cluster.wait_until("etcdctl to hold the lock", self.held.read_text)
        self.waiter, self.waited = etcdctl(run, front, "waiter", "lock", "app/recipe")
        self.owner, self.next = Renewer(front, 10), Renewer(front, 10)
        self.owner.start()
        self.next.start()
        self.key = self.lock(self.owner).result().key
        self.waiting = self.lock(self.next)
        cluster.wait_until("both waiters", lambda: [shards.count(front.api, name) for name in (b"app/recipe/", b"app/service/")] == [2, 2])

    def lock(self, renewer):
        return self.front.api.Lock.future(api.LockRequest(name=b"app/service", lease=renewer.lease), timeout=3600)

    def check(self, check):
        for renewer in (self.owner, self.next):
            cluster.wait_until("a renewal", lambda one=renewer, before=renewer.renewals: one.renewals > before)
        check("leases are renewed across the move", not self.owner.expired and not self.next.expired)
        check("etcdctl still holds its lock, and the other still waits",
              self.holder.poll() is None and self.waiter.poll() is None and not self.waited.read_text(),
              self.held.read_text() + self.waited.read_text())
        self.holder.terminate()
        cluster.wait_until("the waiting etcdctl", self.waited.read_text)
        check("the waiting etcdctl gets the lock", self.waited.read_text().startswith("app/recipe/"), self.waited.read_text())
        self.waiter.terminate()
        self.waiter.wait(60)
        if self.waiting.done():
            check.equal("a waiting Lock call is told to retry", self.waiting.code().name, "UNAVAILABLE")
            self.waiting = self.lock(self.next)
        time.sleep(0.3)
        check("the Lock service's lock is still held", not self.waiting.done() and get(self.front.api, self.key) is not None)
        self.owner.running = False
        self.front.api.LeaseRevoke(api.LeaseRevokeRequest(ID=self.owner.lease), timeout=60)
        check.equal("its waiter gets it", self.waiting.result(60).key, b"app/service/%x" % self.next.lease)
        self.next.running = False


def populate(one, given):
    """Returns the leases, and the compaction revision. Deletions are made at that revision and after it."""
    granted = [lease for part in cluster.side_by_side(
        [lambda i=i: [grant(one) for _ in range(i, given.leases, 16)] for i in range(16)], 900) for lease in part]
    shards.fill(one, b"app/key/", given.keys, granted)
    compacted = one.DeleteRange(api.DeleteRangeRequest(**span(b"app/key/00000")), timeout=60).header.revision
    one.Compact(api.CompactionRequest(revision=compacted), timeout=60)
    shards.fill(one, b"app/key/", 150, granted)
    put(one, b"other/key")
    one.DeleteRange(api.DeleteRangeRequest(**span(b"app/key/00001")), timeout=60)
    return granted, compacted


def under_load(run, check):
    given, source, target = run.arguments, shards.start(run, 3), shards.start(run, 3)
    front, old, new = proxy_for(run, source), source.members[1].api, target.members[1].api
    granted, compacted = populate(old, given)
    granted.append(grant(front.api))
    direct = shards.Follower(source.members[2].endpoint, PREFIX, compacted + 1)
    watcher, watched = etcdctl(run, front, "watch", "watch", "--prefix", "app/", f"--rev={compacted + 1}", "-w", "json")
    locks, load = Locks(run, front), shards.Load(front, PREFIX, given.rate, max(2, given.rate // 25))
    neighbour = shards.Writer(old, b"other/", 20)
    began, before = time.monotonic(), len(load.written())
    time.sleep(2 if given.acceptance else 0.3)
    usual = load.longest()
    mover = shards.split(run, PREFIX, source, target)
    done = mover.finish()
    load.flows()
    time.sleep(2 if given.acceptance else 0.3)
    seconds, longest = time.monotonic() - began, load.longest()
    rate = (len(load.written()) - before) / seconds
    check(f"{given.keys} keys with {given.leases} leases, {rate:.0f} writes/s for {seconds:.1f} s: the longest write took "
          f"{longest * 1000:.0f} ms ({usual * 1000:.0f} ms before the split); the mover reports {done['pause_ms']} ms",
          longest < 0.25 and rate > 0.9 * given.rate if given.acceptance else longest < 20)
    check.equal("the mover reports each state", list(dict.fromkeys(line["state"] for line in mover.lines)),
                ["copying", "comparing", "freezing", "frozen", "committed", "done"])
    check.equal("no write failed or was lost, and the watcher saw no gap or repeat", load.problems(target), [])
    neighbour.running = False
    check.equal("writes to other keys never failed", neighbour.failures, [])

    last = put(front.api, b"app/end")
    events = shards.history(new, PREFIX, compacted + 1, last)
    gap = shards.difference([event for event in events if event.kv.mod_revision <= done["revision"]], direct.until(last))
    check(f"both sides have the same {len(direct.events)} events above the compaction revision", not gap, gap)
    for revision in (compacted + 1, done["revision"]):
        gap = shards.difference(new.Range(api.RangeRequest(**span(PREFIX), revision=revision), timeout=120).kvs,
                                shards.stored(old, PREFIX, revision))
        check(f"and the same keys at revision {revision}", not gap, gap)
    check.equal("a watch from the compaction revision, whose deletions were not copied, is refused", next(
        reply for reply in shards.watch(new, 60, **span(PREFIX), start_revision=compacted) if reply.canceled or reply.events
    ).compact_revision, compacted + 1)
    cluster.wait_until("etcdctl watch", lambda: f'"mod_revision":{last},' in watched.read_text() or watcher.poll() is not None)
    watcher.kill()
    gap = shards.difference([event["kv"]["mod_revision"] for line in watched.read_text().splitlines() if line.startswith("{\"Header")
                             and line.endswith("}") for event in json.loads(line)["Events"]][:len(events)],
                            [event.kv.mod_revision for event in events])
    check("etcdctl watch saw no gap or repeat", not gap, gap)
    keyless = set(granted[:-1]) - {granted[i % given.leases] for i in range(max(given.keys, 150)) if not 10 <= i < 20}  # see populate
    check.equal("the leases with keys have moved, and so has the proxy's one without keys",
                set(granted) - shards.leases(front.api), keyless)
    check.equal("with its TTL", shards.renew(front.api, granted[0]), 3600)
    locks.check(check)
    put(front.api, b"app/brief", lease=grant(front.api, 1))
    check("leases expire at the target", cluster.wait_until("an expiry", lambda: get(front.api, b"app/brief") is None))


# --- Refusals --------------------------------------------------------------------------------------------------------------


def requests(one, key, end=b""):
    """Every way to touch a range: {name: (call, request)}."""
    where, made = {"key": key, "range_end": end}, {}
    for name, operation in (("range", {"request_range": where}), ("delete", {"request_delete_range": where}),
                            ("nested", {"request_txn": {"failure": [{"request_range": where}]}})):
        for branch in ("success", "failure"):
            made[f"{name} in {branch}"] = one.Txn, api.TxnRequest(**{branch: [operation]})
    return {**made, "range": (one.Range, api.RangeRequest(**where)),
            "serializable range": (one.Range, api.RangeRequest(**where, serializable=True)),
            "count": (one.Range, api.RangeRequest(**where, count_only=True)),
            "streamed range": (lambda request, **options: list(one.RangeStream(request, **options)), api.RangeRequest(**where)),
            "delete": (one.DeleteRange, api.DeleteRangeRequest(**where)),
            "compare": (one.Txn, api.TxnRequest(compare=[{**where, "version": 0}])),
            **({} if end else {"put": (one.Put, api.PutRequest(key=key)),
                               "put in failure": (one.Txn, api.TxnRequest(failure=[{"request_put": {"key": key}}]))})}


def watch_outcome(call, wanted):
    """`wanted` if the watch is cancelled with that text, or fails with it."""
    try:
        reply = next(call)
        reply = reply if reply.canceled or wanted == OK else next(call)
        return wanted if wanted[1] in reply.cancel_reason and reply.canceled == (wanted != OK) else str(reply)
    except grpc.RpcError as error:
        return shards.verdict_of(error)
    finally:
        call.cancel()


def check_all(check, what, one, wanted, *ranges):
    got = {(name, *where): outcome(*pair) for where in ranges for name, pair in requests(one, *where).items()}
    got.update({("watch", *where): watch_outcome(shards.watch(one, 20, **dict(zip(("key", "range_end"), where))), wanted)
                for where in ranges})
    check.equal(f"{what}: {len(got)} kinds of request get {' '.join(wanted)}", {key: one for key, one in got.items() if one != wanted}, {})


def while_frozen(run, check, source, target, front, lease):
    old = source.members[0].api
    spare = grant(old)
    put(old, b"app/spare", lease=spare)
    relay = shards.Relay(run, source, "before", "Freeze")
    relay.wait(shards.split(run, PREFIX, relay, target, "--local=app", "--local=local/key", "--accept=held_locks")).kill()
    with Stalls(run.folder) as stalls:
        began = time.monotonic()
        relay.release()
        held = front.api.Put.future(api.PutRequest(key=b"app/held"), timeout=60)
        got = cluster.side_by_side([
            lambda: outcome(old.Put, api.PutRequest(key=b"app/a", lease=lease)),
            lambda: outcome(old.LeaseRevoke, api.LeaseRevokeRequest(ID=spare)), lambda: outcome(old.Range, api.RangeRequest(key=b"app/a")),
            lambda: outcome(front.api.Range, api.RangeRequest(key=b"app/a")), lambda: outcome(old.Put, api.PutRequest(key=b"other")),
            lambda: shards.renew(old, lease), lambda: [move["state"] for move in shards.listed(run, source)["moves"]]])
        got, took = [*got, held.done()], time.monotonic() - began
    held.result()
    if took >= 2 and stalls.longest > 0.25:
        cluster.skip_part(f"the freeze ended before the probes did: {stalls}")
    else:
        check.equal("during a freeze, direct writes are refused and a proxy holds them; reads, renewals and other keys continue",
                    got, [MOVING, MOVING, OK, OK, OK, 3600, ["frozen"], False])
    check.equal("the target is receiving", shards.states(run, source, target)[1], "receiving")
    new = target.members[0].api
    check_all(check, "a receiving target", new, MOVING, (b"app/a",))
    check.equal("it also refuses grants and compaction", [outcome(new.LeaseGrant, api.LeaseGrantRequest(TTL=60)),
                                                          outcome(new.Compact, api.CompactionRequest(revision=2))], [MOVING] * 2)
    status, text = shards.synod(run, "shard", "drop", "app/", "--endpoints", shards.endpoints(source))
    check("a prefix that has not moved cannot be dropped", status != 0 and get(old, b"app/a") is not None, text)


def check_drop(run, check, source, target, lease, kept):
    old, new = source.members[0].api, target.members[0].api
    before, move, own = shards.count(new, PREFIX), shards.listed(run, source)["moves"][0], shards.listed(run, target)["own"]
    ids = [made.members[0].status(60).header.cluster_id for made in (target, source)]
    check.equal("`shard list` shows the move on both sides",
                [(one["prefix"], one["state"], int(one["cluster_id"], 16)) for one in (move, own)],
                [("app/", "moved", ids[0]), ("app/", "active", ids[1])])
    check("with endpoints and local keys", target.endpoints[0] in move["endpoints"][0] and "local/key" in own["local_keys"], (move, own))
    for _ in range(2):
        status, text = shards.synod(run, "shard", "drop", "app/", "--endpoints", shards.endpoints(source))
        check("`shard drop` succeeds, also when repeated", status == 0, text)
    check.equal("the source has no moved key left, and keeps its record",
                (shards.stored(old, PREFIX), shards.states(run, source, target)), ([], (["dropped"], "active")))
    check.equal("it revokes only the moved keys' leases", shards.leases(old) & {lease, kept}, {kept})
    check.equal("other keys and the target are unchanged", (get(old, b"kept"), shards.count(new, PREFIX)), (b"v", before))
    check_all(check, "a dropped prefix", old, MOVED, (b"app/a",))
    check.equal("a new proxy still finds the target", get(proxy_for(run, source).api, b"app/key/002400"), bytes(100))


def refusals(run, check):
    source, target = shards.start(run), shards.start(run)
    old, new, front = source.members[0].api, target.members[0].api, proxy_for(run, source)
    lease, waiter, kept = grant(old), grant(old), grant(old)
    shards.fill(old, b"app/key/", 2500, [lease])
    put(old, b"app/a", lease=lease)
    put(old, b"kept", lease=kept)
    put(old, b"compact_rev_key", b"7")
    old.Lock(api.LockRequest(name=b"app/lock", lease=lease), timeout=60)
    waiting = old.Lock.future(api.LockRequest(name=b"app/lock", lease=waiter), timeout=120)
    cluster.wait_until("the waiter", lambda: shards.count(old, b"app/lock/") == 2)
    while_frozen(run, check, source, target, front, lease)
    idle = [shards.watch(old, 60, key=b"app/idle"), shards.watch(old, 60, key=b"app/y", range_end=b"b")]
    unrelated = shards.watch(old, 120, key=b"b/watched")
    for call in (*idle, unrelated):
        next(call)
    done = shards.split(run, PREFIX, source, target, "--local=app", "--local=local/key", "--accept=held_locks").finish()

    check.equal("idle watches are cancelled without a write", [watch_outcome(call, MOVED) for call in idle], [MOVED] * 2)
    check("a direct lock wait ends", waiting.code().name == "UNAVAILABLE" and "moved" in waiting.details(), waiting.details())
    check.equal("a watch on other keys continues", put(old, b"b/watched"), next(unrelated).events[0].kv.mod_revision)
    check_all(check, "a moved prefix", old, MOVED, (b"app/",), (b"app/a",), (b"app/", b"app0"), (b"a", b"app/\0"),
              (b"app/z", b"b"), (b"\0", b"\0"), (b"a", b"\0"))
    check_all(check, "its neighbours", old, OK, (b"app",), (b"app0",), (b"a", b"app/"), (b"app0", b"b"))
    check.equal("so are old revisions, locks, and changes to its leases", [
        outcome(old.Range, api.RangeRequest(key=b"app/a", revision=2)), outcome(old.Lock, api.LockRequest(name=b"app/new", lease=kept)),
        outcome(old.LeaseRevoke, api.LeaseRevokeRequest(ID=lease)), outcome(old.Put, api.PutRequest(key=b"other", lease=lease))],
        [MOVED] * 4)
    check.equal("a direct renewal of a moved lease gets TTL 0",
                [shards.renew(old, lease), shards.renew(old, kept), shards.renew(front.api, lease)], [0, 3600, 3600])
    for name, one in (("the target", new), ("the proxy", front.api)):
        check_all(check, f"other keys at {name}", one, OUTSIDE,
                  (b"kept",), (b"app0",), (b"app", b"app0"), (b"app/", b"app1"), (b"\0", b"\0"))
        check_all(check, f"local keys at {name}", one, OK, (b"app",), (b"local/key",), (b"app/none",))
    check.equal("each side has its own compact_rev_key", [get(one, b"compact_rev_key") for one in (old, front.api)], [b"7", b"0"])
    check("the target continues above the source's revision", put(front.api, b"app/new") > done["revision"])
    check.equal("etcdctl finds both sides healthy",
                [tls_setup.command(run, cluster.DEBIAN_ETCDCTL, "endpoint", "health", "--endpoints", one.endpoint)[0]
                 for one in (old, new, front)], [0, 0, 0])
    check.equal("a prefix proxy refuses queues and Hold", [
        outcome(front.api.channel.unary_unary("/synod.v1.Stream/Publish"), b"")[0],
        outcome(lambda request, **options: next(front.api.Hold(request, **options)), api.AcquireRequest(name=b"app/x"))[0]],
        ["UNIMPLEMENTED"] * 2)
    check.equal("repeating a finished split succeeds", shards.split(run, PREFIX, source, target).finish()["revision"], done["revision"])
    check_drop(run, check, source, target, lease, kept)


def check_refused(check, what, mover, *words):
    status = mover.wait(120)
    check(f"{what} is refused", status != 0 and all(word in mover.output().lower() for word in words), mover.output())


def preconditions(run, check):
    source, target, used, leased = (shards.start(run) for _ in range(4))
    old = source.members[0].api
    put(used.members[0].api, b"key")
    grant(leased.members[0].api)
    shared = grant(old)
    for key in (b"app/a", b"app/inner/a", b"other"):
        put(old, key, lease=shared)
    check_refused(check, "a lease with keys on both sides", shards.split(run, PREFIX, source, target), "lease")
    put(old, b"other")
    check_refused(check, "a target with a key", shards.split(run, PREFIX, source, used), "empty")
    check_refused(check, "a target with a lease", shards.split(run, PREFIX, source, leased), "empty")
    check_refused(check, "a split into the source itself", shards.split(run, PREFIX, source, source))
    check_refused(check, "a prefix of 257 bytes", shards.split(run, b"x" * 257, source, target), "256")
    check.equal("none of that left a record", shards.states(run, source, target), ([], None))
    shards.split(run, PREFIX, source, target).finish()
    fresh = shards.start(run)
    for prefix in (PREFIX, b"app/inner/", b"ap"):
        check_refused(check, f"moving {prefix.decode()} after app/", shards.split(run, prefix, source, fresh), "moved")
    check_refused(check, "a second prefix for the same target", shards.split(run, b"other", source, target), "target")
    check_refused(check, "a prefix outside a shard", shards.split(run, b"other", target, fresh), "outside")
    check.equal("the unused target still serves", shards.writable(b"", fresh), [fresh])


# --- Shapes ----------------------------------------------------------------------------------------------------------------


def chains(run, check):
    a, b, c, d, e = (shards.start(run) for _ in range(5))
    prefixes = (b"app/inner/", b"app/rest/", b"second/")
    inner, rest, second = (shards.Load(proxy_for(run, a, prefix), prefix, 50) for prefix in prefixes)
    late = proxy_for(run, a, b"app/inner/")
    with late.paused():
        for prefix, source, target in ((PREFIX, a, b), (PREFIX, b, c), (b"app/inner/", c, d), (b"second/", a, e)):
            shards.split(run, prefix, source, target).finish()
            for load in (inner, rest, second):
                load.flows()
    check.equal("a prefix moves from A to B to C", rest.problems(c), [])
    check.equal("a part of it moves on to D", inner.problems(d), [])
    check.equal("a second prefix moves from A to E", second.problems(e), [])
    check.equal("each has one owner", [shards.writable(prefix, a, b, c, d, e) for prefix in prefixes], [[d], [c], [e]])
    check.equal("a paused proxy and a new one follow the whole chain",
                [get(front.api, b"app/inner/last") for front in (late, proxy_for(run, a, b"app/inner/"))], [b"v"] * 2)
    for made in (a, b):
        status, text = shards.synod(run, "shard", "drop", "app/", "--endpoints", shards.endpoints(made))
        check("a cluster in the chain drops its copy", status == 0 and not shards.stored(made.members[0].api, PREFIX), text)
    a.stop()
    b.stop()
    check.equal("running proxies no longer need the earlier owners", outcome(inner.front.api.Put, api.PutRequest(key=b"app/inner/x")), OK)


def everything(run, check):
    source, target = shards.start(run), shards.start(run)
    front, keys = proxy_for(run, source, b""), (b"\0", b"compact_rev_key", b"\xff\xff")
    for key in keys:
        put(front.api, key, b"7")
    load = shards.Load(front, b"")
    shards.split(run, b"", source, target).finish()
    check.equal("the empty prefix moves under load", load.problems(target), [])
    check.equal("with every key", [get(front.api, key) for key in keys], [b"7"] * 3)
    check.equal("and only the target serves", shards.writable(b"", source, target), [target])


def secured(run, check):
    """Each cluster has its own CA and root password. The proxy trusts both."""
    sides, authorities = [], [tls_setup.Authority(run.folder, name) for name in ("ca-source", "ca-target")]
    for number, ca in enumerate(authorities):
        ca.issue(f"server-{number}")
        made = run.cluster(1, name=f"secured-{number}", extra=[
            "--cert-file", ca.file(f"server-{number}"), "--key-file", ca.file(f"server-{number}", "key"), "--bcrypt-cost=4"])
        made.members[0].start("--listen-client-urls", f"{made.members[0].client_url},{tls_setup.https(made.members[0])}")
        sides.append(made.wait_ready())
    source, target = (tls_setup.https(made.members[0]) for made in sides)
    both = pathlib.Path(run.folder, "both.pem")
    both.write_bytes(b"".join(pathlib.Path(ca.path).read_bytes() for ca in authorities))
    trust, root = ["--cacert", authorities[0].path, "--to-cacert", authorities[1].path], ["--user=root", "--password=one"]
    shards.enable_users(sides[0], PREFIX, "one")
    check_refused(check, "a target without authentication", shards.split(run, PREFIX, source, target, *trust, *root), "authentication")
    shards.enable_users(sides[1], PREFIX, "two")
    check_refused(check, "a user other than root", shards.split(run, PREFIX, source, target, *trust, "--user=app:secret"), "permission")
    front = Proxy(run, [source], "--prefix=app/", "--cacert", str(both)).start()
    writer = shards.Writer(api.Api(front.endpoint), PREFIX, 100, login=lambda: shards.login(front.api))
    cluster.wait_until("a write", lambda: writer.written)
    done = shards.split(run, PREFIX, source, target, *trust, *root, "--to-user=root", "--to-password=two", "--accept=tls").finish()
    cluster.wait_until("a write at the target", lambda: writer.written[-1][0] > done["revision"] or writer.failures)
    writer.running = False
    writer.join()
    check.equal("with TLS and authentication, a client logs in again and no write fails", writer.failures[:3], [])
    token = shards.login(front.api)
    with grpc.insecure_channel(sides[1].members[0].endpoint) as channel:
        def locate(prefix, **options):
            return channel.unary_unary("/synod.v1.Shard/Locate")(bytes([0x12, len(prefix)]) + prefix, timeout=60, **options)
        check.equal("a target names its prefix only to users, and to callers that know it",
                    [PREFIX in response for response in (locate(b""), locate(b"a"), locate(b"other/"), locate(PREFIX + b"k"),
                                                         locate(b"", metadata=token))], [False, False, False, True, True])
    check("every write is at the target", all(get(front.api, key, metadata=token) == value
                                              for key, value in {key: value for _, key, value in writer.written}.items()))
    check.equal("a call without a token is still refused", outcome(front.api.Range, api.RangeRequest(key=b"app/0"))[0], "INVALID_ARGUMENT")
    drop = ["shard", "drop", "app/", "--endpoints", source, "--cacert", str(both)]
    check("only root may drop", shards.synod(run, *drop, "--user=app:secret")[0] != 0)
    status, text = shards.synod(run, *drop, *root)
    check("root may", status == 0, text)


PARTS = {"load": under_load, "refusals": refusals, "preconditions": preconditions, "chains": chains, "everything": everything,
         "secured": secured}

if __name__ == "__main__":
    parser = shards.parser(__doc__, PARTS)
    parser.add_argument("--acceptance", action="store_true", help="run only `load`, at full size, and require a pause below 250 ms")
    parser.add_argument("--keys", type=int, help="default: 3,000, or 100,000 with --acceptance")
    parser.add_argument("--leases", type=int, help="the keys share this many leases (default: one per 100 keys)")
    parser.add_argument("--rate", type=int, help="writes/s (default: 200, or 1,000 with --acceptance)")
    arguments = parser.parse_args(sys.argv[1:])
    arguments.keys = arguments.keys or (100000 if arguments.acceptance else 3000)
    arguments.leases = arguments.leases or max(1, arguments.keys // 100)
    arguments.rate = arguments.rate or (1000 if arguments.acceptance else 200)
    arguments.part = arguments.part or (["load"] if arguments.acceptance else None)
    shards.main(PARTS, arguments)
