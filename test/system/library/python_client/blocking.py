"""The blocking API on a healthy cluster."""
import dataclasses
import gc
import importlib.util
import inspect
import json
import os
import pickle
import subprocess
import threading

import cluster
import synod
from synod import Compare, Delete, Get, Put

from .rig import PATIENCE, readme_blocks


def keys(rig, db):
    check = rig.check
    first = db.put("k/a", "1")
    db.put(b"k/b\0\xff", bytearray(b"\0\xfe"))
    db.put("k/é", "")
    check.equal("get", db.get("k/a"), synod.KeyValue(b"k/a", b"1", first, first, 1, None))
    check.equal("binary and empty values, and a missing key", (db.get(b"k/b\0\xff").value, db.get("k/é").value, db.get("k/")),
                (b"\0\xfe", b"", None))
    page = db.get_prefix("k/", limit=2, keys_only=True)
    check.equal("a prefix with a limit", ([item.value for item in page], page.total, db.count("k/")), ([b"", b""], 3, 3))
    check.equal("ranges", (len(db.get_range("k/a", "k/b")), db.get_range("k/c", None, stale=False)[0].key), (1, "k/é".encode()))
    seen = db.get("k/a")
    swaps = [db.compare_and_swap("k/a", expected, "2") for expected in (None, "0", seen, seen, "2")]
    check.equal("compare-and-swap", (swaps, db.compare_and_swap("k/new", None, "")), ([False, False, True, False, True], True))
    check.equal("a read of the past", db.get("k/a", revision=first), seen)
    rig.raises("results are frozen", dataclasses.FrozenInstanceError, lambda: setattr(seen, "value", b""))
    done = db.transaction(when=[Compare.value("k/a", "==", "2"), Compare.exists("k/a"), Compare.lease("k/a", "==", None)],
                          then=[Put("t", "x"), Get("k/", prefix=True, limit=1), Delete("k/new")])
    check.equal("a transaction", (bool(done), [(len(one.items), one.count) for one in done.results]), (True, [(0, 0), (1, 4), (0, 1)]))
    done = db.transaction(when=[Compare.version("k/a", "<", 1)], then=[Delete("t")], otherwise=[Get("t")])
    check.equal("its other branch", (bool(done), done.results[0].items[0].value), (False, b"x"))
    check.equal("deletions", (db.delete("t"), db.delete("t"), db.delete_range("k/a", "k/b"), db.delete_prefix("k/")), (True, False, 1, 2))
    error = rig.raises("a refusal", synod.RefusedError, lambda: db.put("k", "v", lease=12345), "lease not found")
    copy = pickle.loads(pickle.dumps(error))
    check.equal("survives pickling", (type(copy), copy.status, copy.grpc_code), (synod.RefusedError, "SYNOD_REFUSED", 5))
    rig.cluster.as_root("compact", str(done.revision))
    rig.raises("a compacted read", synod.CompactedError, lambda: db.get("k/a", revision=first))
    rig.raises("a compacted watch", synod.CompactedError, lambda: next(db.watch("k/a", revision=first)))


def watches(rig, db):
    first = db.put("w/a", "1")
    with db.watch("w/", prefix=True, existing=True, previous=True) as watch:
        db.transaction(then=[Put("w/b", "2"), Delete("w/a")])
        events = [(e.key, e.deleted, e.previous and e.previous.value) for e in (watch.get(PATIENCE) for _ in range(3))]
        rig.check.equal("a watch", events, [(b"w/a", False, None), (b"w/b", False, None), (b"w/a", True, b"1")])
        rig.check.equal("its timeout", watch.get(0.05), None)
        rest = rig.background(list, watch)
    rig.check.equal("closing it ends another thread's iteration", rest.result(PATIENCE), [])
    rig.check.equal("a watch of the past", next(db.watch("w/a", revision=first)).value, b"1")
    with db.lease(ttl=30) as lease:
        db.put("w/leased", "", lease=lease)
        rig.check.equal("a lease", (db.get("w/leased").lease, lease.ttl, lease.held), (lease.id, 30, True))
    rig.check.equal("its end deletes its keys", (db.get("w/leased"), lease.held), (None, False))
    lease = db.lease(ttl=2)
    rig.command("lease", "revoke", f"{lease.id:x}")
    rig.check("a revoked lease is noticed", lease.wait_lost(PATIENCE))
    rig.raises("and raises at its end", synod.LostError, lease.revoke)


def locks(rig, db):
    check = rig.check
    with db.lock("l") as lock:
        check.equal("a held lock", (lock.held, db.lock("l").acquire(0), db.lock("l").acquire(0.1)), (True, False, False))
        rig.raises("a timeout in `with`", synod.BusyError, db.lock("l", timeout=0.05).__enter__, "0.05 s")
        rig.raises("it is not reentrant", RuntimeError, lock.acquire, "not reentrant")
        cluster.wait_until("contenders that gave up have left", lambda: db.count("l/") == 1)
        check("its fence holds", db.transaction(when=[lock.fence]))
        token, watcher = lock.token, rig.background(lock.wait_lost)
    check.equal("released", (lock.held, db.count("l/"), bool(db.transaction(when=[lock.fence])), watcher.result(PATIENCE)),
                (False, 0, False, False))
    with lock:
        check("the token grows", lock.token > token)
        lock.release()

    def lose(error=None):
        with db.lock("l") as lost:
            db.delete(lost.key)
            if error:
                raise error
    for _ in range(3):
        rig.raises("a lock that is lost at the last moment raises", synod.LostError, lose)
    rig.raises("but does not hide the block's exception", KeyError, lambda: lose(KeyError()))
    lock.acquire()
    db.delete(lock.key)
    check("a loss is noticed", lock.wait_lost(PATIENCE) and not lock.held)
    rig.raises("and check() raises", synod.LostError, lock.check, "deleted")
    db.lock("unreferenced").acquire()
    gc.collect()
    check("a lock outlives its last reference", not db.lock("unreferenced").acquire(0.2))
    check.equal("a semaphore", [db.lock("s", permits=2).acquire(0) for _ in range(3)], [True, True, False])
    check.equal("readers", [db.lock("rw", shared=shared).acquire(0) for shared in (True, True, False)], [True, True, False])
    with db.observe("e") as leaders, db.election("e", "one") as election:
        check.equal("an election", (next(leaders), db.leader("e")), 2 * (synod.Leader(b"one", election.token, election.key),))
        election.proclaim("two")
        check.equal("a proclamation", next(leaders).value, b"two")
    check.equal("a resignation", db.leader("e"), None)
    rig.raises("a former leader cannot proclaim", synod.LostError, lambda: election.proclaim("three"))


def queues(rig, db):
    check, queue = rig.check, db.queue("q", retry_delay=0)
    check.equal("an empty queue", (queue.take(0), queue.take(0.05)), (None, None))
    queue = db.queue("q2", retry_delay=0)
    entry = queue.push("a", dedupe_id="once")
    check.equal("a repeated push", queue.push("a", dedupe_id="once"), entry)

    def fail():
        with queue.take(PATIENCE):
            raise KeyError
    rig.raises("a job's exception passes", KeyError, fail)
    queue.take(PATIENCE)  # dropped
    with next(queue) as job:
        check.equal("failed and dropped jobs come again", (job.id, job.body, job.fields, job.deliveries), (entry, b"a", {b"data": b"a"}, 3))
    rig.raises("a job is settled once", RuntimeError, job.ack, "already settled")
    check.equal("a delayed job has no ID", queue.push("b", delay=0.05), None)
    with queue.take(PATIENCE) as job:
        rig.raises("a malformed result leaves the job held", TypeError, lambda: job.ack(then=["put"]))
        check("a result commits with the job", job.ack(then=[Put("result", job.body)]) and db.get("result").value == b"b")
    queue.push("c")
    check("a failed comparison", not queue.take(PATIENCE).ack(when=[Compare.missing("result")]))
    queue.push("d")
    queue.take(PATIENCE).reject()
    queue.push("e")
    queue.take(PATIENCE).retry(3600)
    check.equal("acknowledged, rejected and postponed jobs stay away", queue.take(0), None)
    rig.cluster.as_root("limit", "set", "--prefix", "full/", "--space", "1")
    queue.push("f")
    rig.raises("a result over a space limit is refused", synod.RefusedError,
               lambda: queue.take(PATIENCE).ack(then=[Put("full/result", "f")]), "space limit exceeded")
    limits = json.loads(rig.cluster.as_root("limit", "list", "--json"))["limits"]
    check.equal("and is not retried", [limit["exceeded"] for limit in limits], [1])
    rig.cluster.as_root("limit", "remove", "--prefix", "full/")


def threads(rig, db):
    db.put("counter", "0")

    def work():
        for _ in range(10):
            with db.lock("counter"):
                db.put("counter", str(int(db.get("counter").value) + 1))
    cluster.side_by_side([work] * 8)
    rig.check.equal("8 threads share a connection and a lock", db.get("counter").value, b"80")

    def until_closed(action):
        try:
            while True:
                action()
        except (synod.ClosedError, synod.UnknownOutcomeError):
            return True
    for _ in range(10):
        other, begun = synod.connect(rig.endpoints, timeout=PATIENCE), threading.Event()
        actions = [lambda o=other, b=begun: (o.put("race", ""), b.set()), lambda o=other: o.get("race"), other.watch("race").get,
                   other.queue("idle").take, other.lock("unreferenced").acquire]
        ends = [rig.background(until_closed, action) for action in actions]
        begun.wait(PATIENCE)
        other.close()
        assert all(end.result(PATIENCE) for end in ends)
    rig.check("close() ends the calls of other threads", other.closed)


def mirror(rig):
    for name in set(synod.aio.__all__) - {"connect"}:
        ours, theirs = ({member: inspect.isfunction(value) and list(inspect.signature(value).parameters.values())
                         for member, value in inspect.getmembers(getattr(package, name))
                         if not member.startswith("_") and value.__doc__ and member != "cancel_on_loss"}  # a thread cannot be cancelled
                        for package in (synod, synod.aio))
        rig.check(f"{name} has the same documented members in both APIs", ours == theirs and ours, (ours, theirs))
    rig.check.equal("so has connect", *(inspect.signature(package.connect).parameters for package in (synod, synod.aio)))


def expiry_and_dead_letters(rig, db):
    db.put("expiring", "v", ttl=3)
    rig.check("a key with a TTL expires", cluster.wait_until("its expiry", lambda: db.get("expiring") is None, PATIENCE, 0.1))
    queue = db.queue("poison", retry_delay=0)
    queue.configure(max_deliveries=2)
    queue.configure(visibility_timeout=90)
    queue.push("bad")
    for _ in range(2):
        queue.take(PATIENCE).retry()
    rig.check.equal("a job becomes a dead letter, and can be retried",
                    (queue.take(0), queue.retry_dead(), queue.take(PATIENCE).body), (None, 1, b"bad"))
    hasty = db.queue("hasty")
    hasty.configure(max_deliveries=1)
    hasty.push("on its way")
    rig.check("a timeout does not abandon a job that is on its way", hasty.take(1e-6) is not None)
    rig.check("the settings are stored", "--hold 1m30s --max-deliveries 2" in (shown := rig.command("queue", "show", "poison")), shown)


def all_keys(rig, db):
    for name, delete in (("delete_prefix()", lambda **more: db.delete_prefix("", **more)),
                         ("delete_range()", lambda **more: db.delete_range("", None, **more)),
                         ("Delete", lambda **more: db.transaction(then=[Delete("", prefix=True, **more)]))):
        db.put("kept", "v")
        rig.raises(f"{name} refuses to select every key", ValueError, delete, "all_keys=True")
        rig.check("and deletes nothing", db.get("kept") is not None)
        delete(all_keys=True)
        rig.check.equal("unless that is confirmed", db.count(""), 0)


def examples_are_typed(rig):
    if not os.path.exists("/usr/bin/mypy"):
        cluster.skip_part("mypy is not installed")
        return
    source = "\n".join(readme_blocks("python"))
    checked = subprocess.run(["/usr/bin/mypy", "--strict", "--cache-dir=/dev/null", "-c", source], cwd=rig.run.folder,
                             env={**os.environ, "PYTHONPATH": rig.packages}, capture_output=True, text=True, check=False)
    rig.check("the examples of the README pass mypy", checked.returncode == 0, checked.stdout + checked.stderr)


def green_threads(rig):
    if importlib.util.find_spec("eventlet") is None:
        cluster.skip_part("eventlet is not installed")
        return
    status, output, errors = rig.program("""
        import eventlet
        eventlet.monkey_patch()
        import synod
        db = synod.connect()
        def work():
            with db.lock("green"), db.queue("green").take() as job:
                return job.body
        workers = [eventlet.spawn(work) for _ in range(2)]
        while db.count("green/") < 2:
            eventlet.sleep(0.01)
        for body in "ab":
            db.queue("green").push(body)
        print(sorted(worker.wait() for worker in workers))
        db.lock("green", ttl=3600).acquire()""", imported=False)
    rig.check("green threads wait side by side under eventlet", (status, output) == (0, "[b'a', b'b']\n"), (status, output, errors))
    with synod.connect(rig.endpoints, timeout=PATIENCE) as db:
        rig.check.equal("and their exit releases a lock", db.count("green/"), 0)


def test(rig):
    typed = rig.background(examples_are_typed, rig)
    green_threads(rig)
    status, _, errors = rig.program("\n".join(readme_blocks("python")))
    rig.check.equal("the examples of the README", (status, errors), (0, ""))
    mirror(rig)
    with synod.connect(rig.cluster.endpoints, timeout=PATIENCE) as db:
        for part in keys, watches, locks, queues, expiry_and_dead_letters, threads, all_keys:
            part(rig, db)
    typed.result()
