"""Wrong arguments, use after close, forks, signals and exit."""
import gc
import os
import signal
import threading

import cluster
import synod
from synod import Compare

from .rig import PATIENCE

WRONG = {
    TypeError: """db.put(1, "v"); db.put("k", None); db.put("k", 1); db.put("k", "v", lease="1"); db.get("k", revision=1.5);
        db.lock("l", ttl="1"); db.lock("l", timeout="1"); db.transaction(when=[True]); db.transaction(then=synod.Put("k", "v"));
        db.watch("k", prefix="k"); db.queue("q").push({}); db.transaction(when=[Compare.version("k", "==", "1")]); synod.connect(5);
        old.put("k"); old.put("k", 1); old.put("k", None); old.get("k", prefx=True); old.get({"kee": "k"}); old.get(None);
        old.proclaim(None, "v"); old.call(None, b"", 0); old.take("q", group=5); old.put("k", "v", 0, 0); synod.Client(endpoint="x")""",
    ValueError: """db.put("", "v"); db.delete_prefix(""); db.get("k", revision=2**70); db.get_prefix("k", limit=0); db.lease(0);
        db.lock("l", timeout=-1); db.lock("l", ttl=float("nan")); db.lock("l", permits=2, shared=True); db.queue("q", group="a\\0");
        db.watch("k", prefix=True, end="l"); db.watch("k", revision=1, existing=True); db.queue("q").push("", delay=1e300);
        db.transaction(when=[Compare.value("k", "=", "v")]); synod.connect([]); synod.connect("");
        old.put("k", {"data": b"v", "size": 10**9}); old.txn(then_count=5)""",
    RuntimeError: """db.lock("l").release(); db.lock("l").token""",
    AttributeError: "old.any; old.notified; old.wait; old.nothing",
}

FORK = """
    import os, sys
    db, old = synod.connect(), synod.Client()
    with db.lock("fork") as lock:
        if os.fork() == 0:
            for use in lambda: db.get("k"), lambda: lock.held, lambda: old.get("k"):
                try:
                    use()
                except synod.ForkError:
                    print("refused")
            print(synod.connect().count("fork/"))
            sys.exit()
        print(os.wait()[1], lock.held)
"""
WAITS = ["db.lock('taken').acquire()", "next(db.watch('quiet'))", "db.queue('quiet').take()",
         "synod.Client().await_deletion('stays', 0).wait()",
         "import asyncio\n  async def f(): await (await synod.aio.connect()).lock('taken').acquire()\n  asyncio.run(f())"]
INTERRUPTS = """
    import gc, random, signal, sys, time
    random.seed(1)
    def interrupt(*_):
        raise KeyboardInterrupt
    signal.signal(signal.SIGALRM, interrupt)
    db = synod.connect()
    def once(name):
        with db.lock(name, ttl=3600):
            pass
    once("warm-up")
    start = time.monotonic()
    once("warm-up")
    duration = min(time.monotonic() - start, 0.02)
    for i in range(200):
        try:
            signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-5, duration))
            once(f"interrupted/{i}")
            signal.setitimer(signal.ITIMER_REAL, 0)
        except KeyboardInterrupt:
            pass
    gc.collect()
    while db.count("interrupted/"):
        time.sleep(0.05)
"""


def arguments(rig):
    with synod.connect(rig.endpoints) as db, synod.Client(endpoints=rig.endpoints) as old:
        for kind, expressions in WRONG.items():
            for expression in map(str.strip, expressions.split(";")):
                rig.raises(expression, kind, lambda e=expression: eval(e, {"db": db, "old": old, "synod": synod, "Compare": Compare}))
        rig.raises("an unknown scheme", synod.InvalidError, lambda: synod.connect(f"ftp://{rig.nowhere}"))
        rig.raises("a timeout of 0", ValueError, lambda: synod.connect(rig.endpoints, timeout=0))
        lock, watch, task = db.lock("closed"), db.watch("k"), old.get("k")
        lock.acquire()
    db.close()
    old.close()
    for name, use in {"put": lambda: db.put("k", ""), "lock": lambda: db.lock("l"), "watch": lambda: next(watch), "wait": task.wait,
                      "held_ms": task.held_ms, "Client.get": lambda: old.get("k")}.items():
        rig.raises(f"{name} after close", synod.ClosedError, use, "closed")
    rig.raises("close() loses a lock", synod.LostError, lock.release, "closed")


def processes(rig, db):
    status, output, errors = rig.program("import warnings; warnings.simplefilter('ignore', DeprecationWarning)\nif True:" + FORK)
    rig.check.equal("a child cannot use or release its parent's lock", (status, output, errors), (0, 3 * "refused\n" + "1\n0 True\n", ""))
    outcome = rig.program("db = synod.connect(); db.lock('exit', ttl=3600).acquire(); watch = db.watch('k')")
    rig.check.equal("exit releases a lock", (outcome, db.count("exit/")), ((0, "", ""), 0))
    status, _, errors = rig.program(INTERRUPTS)
    rig.check("Ctrl-C at random points leaks no lock", status == 0, errors)
    db.put("stays", "")
    db.lock("taken").acquire()
    children = [rig.start(f"db = synod.connect()\nwith db.lock('held/{i}', ttl=3600):\n  print()\n  {wait}")
                for i, wait in enumerate(WAITS)]
    for child in children:
        cluster.in_time(child.stdout.readline)
    cluster.wait_until("two contenders", lambda: db.count("taken/") == 3)
    for child, wait in zip(children, WAITS):
        child.send_signal(signal.SIGINT)
        errors = child.communicate(timeout=PATIENCE)[1]
        rig.check(f"Ctrl-C in {wait.split()[-1]}", child.returncode == -signal.SIGINT and errors.endswith("KeyboardInterrupt\n"), errors)
    rig.check.equal("leaves no lock and no contender", (db.count("held/"), db.count("taken/")), (0, 1))
    child = rig.start("""
        import signal
        db = synod.connect()
        watch = db.watch("quiet")
        signal.signal(signal.SIGTERM, lambda *_: (db.put("stopped", ""), watch.close()))
        print()
        print(list(watch))""")
    cluster.in_time(child.stdout.readline)
    child.terminate()
    rig.check.equal("a signal handler may use the connection", child.communicate(timeout=PATIENCE), ("[]\n", ""))


def test(rig):
    arguments(rig)
    with synod.connect(rig.endpoints, timeout=PATIENCE) as db:
        processes(rig, db)

    def resources():
        return len(os.listdir("/proc/self/fd")), threading.active_count()
    gc.collect()
    before = resources()
    for _ in range(20):
        synod.connect(rig.endpoints, timeout=PATIENCE).get("k")
    rig.check("dropped connections free their threads and descriptors",
              cluster.wait_until("they are freed", lambda: all(now <= then for now, then in zip(resources(), before))))
