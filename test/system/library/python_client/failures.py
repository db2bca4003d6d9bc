"""The leader is killed, and then the cluster stops answering. This part runs last."""
import signal
import threading

import cluster
import synod

from .rig import PATIENCE


def leader_dies(rig):
    leader = rig.cluster.leader()
    endpoints = [leader.endpoint, *(one for one in rig.cluster.endpoints if one != leader.endpoint)]
    with synod.connect(endpoints, timeout=PATIENCE) as db, db.lock("survivor", ttl=30) as lock, db.watch("f/", prefix=True) as watch:
        queue = db.queue("survivors")
        queue.push("job")
        with queue.take(PATIENCE) as job:
            written, unknown = [], []

            def write():
                for i in range(100):
                    try:
                        db.put(f"f/{i:03}", "")
                        written.append(b"f/%03d" % i)
                    except synod.UnknownOutcomeError:
                        unknown.append(b"f/%03d" % i)
            writer = rig.background(write)
            cluster.wait_until("the first writes", lambda: len(written) > 10, pause=0.001)
            leader.kill()
            writer.result(2 * PATIENCE)
            db.put("f/end", "")
            rig.check("a lock and a job survive the leader", lock.held and job.held)
        stored = [item.key for item in db.get_prefix("f/")]
        rig.check.equal("every acknowledged write is stored", [key for key in stored if key not in unknown], [*written, b"f/end"])
        rig.check.equal("the watch saw each once", sorted(watch.get(PATIENCE).key for _ in stored), stored)


def close_during_ack(rig):
    living = rig.cluster.living()
    with synod.connect(living[0].endpoint, timeout=PATIENCE) as db:
        db.queue("closing").push("job")
        job = db.queue("closing").take(PATIENCE)
        for member in living:
            member.send(signal.SIGSTOP)
        acknowledged = rig.background(job.ack)
        cluster.wait_until("the request", lambda: db._inner._session.duties)
        threading.Timer(0.3, lambda: [member.send(signal.SIGCONT) for member in living]).start()
    rig.check.equal("close() completes another thread's acknowledgement", acknowledged.exception(PATIENCE), None)


def waits_outlast_an_outage(rig):
    living = rig.cluster.living()
    with synod.connect([member.endpoint for member in living], timeout=2) as db:
        holder, standby = (db.election("outage", name, ttl=2) for name in "ab")
        holder.acquire()
        waits = [rig.background(standby.acquire)]
        cluster.wait_until("two candidates", lambda: db.count("outage/") == 2)
        known = db.queue("outage")
        known.take(0)
        for member in living:
            member.kill()
        waits += [rig.background(wait) for wait in (db.lock("begun").acquire, known.take, db.queue("outage").take)]
        rig.check("the holder learns of an outage", holder.wait_lost(PATIENCE))
        rig.raises("a limited wait for a lock ends", synod.UnavailableError, lambda: db.lock("limited").acquire(2.5))
        rig.raises("so does one for a job", synod.UnavailableError, lambda: known.take(0.5))
        for member in living:
            member.start()
        cluster.wait_until("the members", lambda: all(member.healthy() for member in living))
        rig.command("queue", "push", "outage", "--timeout=60s", "1", "2")
        outcomes = [wait.exception(PATIENCE) or wait.result() for wait in waits]
        rig.check("unlimited waits outlast it, also if they begin in it",
                  [type(one) for one in outcomes] == [bool, bool, synod.Job, synod.Job] and all(outcomes), outcomes)


def cluster_freezes(rig):
    living = rig.cluster.living()
    with synod.connect(living[0].endpoint, timeout=2) as db:
        lock, queue = db.lock("frozen", ttl=2), db.queue("frozen")
        lock.acquire()
        queue.take(0)
        for member in living:
            member.send(signal.SIGSTOP)
        rig.raises("an unanswered write has an unknown outcome", synod.UnknownOutcomeError, lambda: db.put("k", "v"))
        rig.check("a lock that cannot be renewed is lost", lock.wait_lost(PATIENCE))
        rig.raises("and raises at its end", synod.LostError, lambda: lock.__exit__(None, None, None))
        rig.cluster.stop()

        def refuses():
            try:
                return queue.take(0.1)
            except synod.UnavailableError:
                return True
        rig.check("a long outage does not pass for an empty queue", cluster.wait_until("take() raises", refuses))
        rig.raises("an unsent write is not applied", synod.NotAppliedError, lambda: db.put("k", "v"))
    status, _, errors = rig.program("synod.Client(timeout_ms=200).put('k', 'v')", rig.nowhere)
    rig.check("an unwaited write to no cluster raises", status == 1 and "synod.UnavailableError" in errors, errors)


def test(rig):
    close_during_ack(rig)
    leader_dies(rig)
    waits_outlast_an_outage(rig)
    cluster_freezes(rig)
