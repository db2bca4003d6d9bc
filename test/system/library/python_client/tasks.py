"""The task API: programs written for release 0.3 work, and a write that nobody waits for is carried out or raises."""
import warnings

import synod
from synod import ffi, lib

from .rig import PATIENCE

# Each line starts `WRITE` and never waits for it.
UNWAITED = {
    "a statement": "db = synod.Client(); WRITE",
    "a statement before _exit": "import os; db = synod.Client(); WRITE; os._exit(0)",
    "a task kept until exit": "db = synod.Client(); task = WRITE",
    "a task kept until close": "db = synod.Client(); task = WRITE; db.close()",
    "a dropped task": "db = synod.Client(); [WRITE for _ in 'x']",
    "a task's block": "db = synod.Client()\nwith WRITE: pass",
    "a client that is dropped": "def f():\n  db = synod.Client(); task = WRITE\nf()",
    "a garbage cycle": "import gc; db = synod.Client(); l = [db, WRITE]; l.append(l); del db, l; gc.collect()",
}


def release_0_3(rig, db):
    check = rig.check
    puts = [db.put(f"old/{i}", b"v") for i in range(3)]
    check("writes are pipelined", all(put.wait().revision > 0 for put in puts) and puts[0].wait() is None)
    reply = db.get({"key": "old/", "prefix": True}, limit=2).wait()
    check.equal("dictionaries and options", (reply.count, reply.total, reply.pairs[0].key, reply.status), (2, 3, b"old/0", lib.SYNOD_OK))
    check.equal("options as a dictionary", db.get({"key": "old/", "end": "old/2"}, {"count_only": True}).wait().total, 2)
    done = db.txn(when=[{"keys": "old/0", "target": lib.SYNOD_IF_VALUE, "value": "v"}], then=[{"verb": lib.SYNOD_GET, "keys": "old/1"}])
    check.equal("a transaction, iterated", [one.results[0].pairs[0].value for one in done], [b"v"])
    with db.lease(30) as lease, db.lock("old-lock", value="me", ttl_s=30) as lock:
        number, held = lease.wait().lease, lock.wait()
        check("a lease and a lock", db.put("old/l", "", number).finish() == lib.SYNOD_OK and lock.held_ms() > 0 and lock.wait(0) is None)
        check("a proclamation", db.proclaim(held, "you").wait().succeeded and db.leader("old-lock").wait().pairs[0].value == b"you")
        check.equal("a status", rig.raises("an error", synod.Error, db.lock("old-lock", no_wait=True).wait).status, "SYNOD_BUSY")
        check("a release", lock.release().wait() and lock.handle is None)
    db.make_queue("old-q").wait()
    db.publish("old-q", "job").wait()
    job = db.take("old-q", group="g")
    check.equal("a job", job.wait().entries[0].fields[0].value, b"job")
    check("is settled", job.settle(lib.SYNOD_JOB_DONE, transaction={"then": [{"verb": lib.SYNOD_PUT, "keys": "old/r"}]}).wait().succeeded)
    db.publish("old-topic", "news").wait()
    check.equal("a topic", next(reply for reply in db.follow("old-topic", "") if reply.count).entries[0].body, b"news")
    check("a raw call", db.call("/etcdserverpb.Cluster/MemberList", b"", lib.SYNOD_CALL_READS).wait().bytes and db.outage_ms() == 0)
    check("a task from `lib`", synod.Task(db, lib.synod_connect(db.handle)).wait())
    error = ffi.new("struct synod_error *")
    check.equal("finish() returns a failure", (db.put("k", "", 1).finish(error), error.grpc_code), (lib.SYNOD_REFUSED, 5))


def repairs(rig, db):
    check = rig.check
    for i in range(20):
        db.put("new/a", str(i))
    [db.put(f"new/{name}", "") for name in "bc"]
    check.equal("writes without wait(), and prefix=True", [pair.value for pair in db.get("new/", prefix=True).wait().pairs],
                [b"19", b"", b""])
    check.equal("key fields in a watch and a deletion",
                (db.watch("new/", prefix=True, existing=True).wait().count, db.delete("new/b", end="new/z").wait().total), (3, 2))

    def statement():
        db.put("k", "v", lease=1)
    rig.raises("a failed statement raises", synod.RefusedError, statement, "put() failed")
    [db.put("k", "v", lease=1) for _ in "x"]
    rig.raises("a dropped failure raises in the next call", synod.RefusedError, db.connect, "put() failed")
    db.make_queue("new-q")
    db.publish("new-q", "job")
    job = db.take("new-q")
    job.wait()
    job.settle(lib.SYNOD_JOB_DONE)
    rig.raises("queues without wait()", synod.BusyError, db.take("new-q", no_wait=True).wait)
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        with db.lock("never-held"):
            pass
    check("a lock that is never waited for warns", any("before wait()" in str(one.message) for one in caught))
    for name, program in UNWAITED.items():
        outcome = rig.program(program.replace("WRITE", f"db.put({name!r}, 'v')"))
        check.equal(f"{name} is written", (outcome, db.get(name).wait().count), ((0, "", ""), 1))
        status, _, errors = rig.program(program.replace("WRITE", "db.put('k', 'v', 1)"))
        check("or fails the program", status == 1 and "lease not found" in errors, (status, errors))


LATE = """
import atexit
def goodbye():
    db.put("late/handler", "").wait()
atexit.register(goodbye)
import synod
class Last:
    def __init__(self, db):
        self.db = db
    def __del__(self):
        self.db.put("late/finalizer", "").wait()
db = synod.Client()
last, lock = Last(db), db.lock("late-lock", ttl_s=600)
lock.wait()
"""


def shutdown(rig, db):
    rig.check.equal("exit handlers and finalizers can use a client",
                    (rig.program(LATE, imported=False), db.get("late/", prefix=True).wait().count), ((0, "", ""), 2))
    rig.check.equal("and its lock is released", db.get("late-lock", prefix=True).wait().count, 0)
    status, output, errors = rig.program("""
        db = synod.Client(timeout_ms=1000)
        print(db.put("k", "v").wait(10))
        with db.put("k", "v") as task:
            print(task.wait(10))
        print(db.get("k").wait(10))
        """, rig.nowhere)
    rig.check("a write that the program gave up on is only logged", (status, output) == (0, "None\n" * 3) and "put() failed" in errors,
              (status, output, errors))


def test(rig):
    with synod.Client(endpoints=rig.endpoints, timeout_ms=PATIENCE * 1000) as db:
        release_0_3(rig, db)
        repairs(rig, db)
        shutdown(rig, db)
