"""The first two of five endpoints are cut off from their peers, and then all are."""
import cluster
import synod

from .rig import PATIENCE


def isolate(made, members):
    for member in members:
        for other in made.members:
            if other is not member:
                made.proxy.cut(member.name, other.name)
                made.proxy.cut(other.name, member.name)


def await_no_leader(members):
    cluster.wait_until("they have no leader", lambda: all((status := m.status()) and not status.leader for m in members))


def use(rig, db, name):
    db.put(name, "v")
    db.queue(name).push("job")
    with db.lock(f"{name}-lock", ttl=PATIENCE), db.queue(name).take(PATIENCE) as job:
        rig.check.equal(f"{name}: the write is applied once, and the job arrives", (db.get(name).version, job.body), (1, b"job"))


def test(rig):
    made = rig.run.cluster(size=5, name="partitions", proxied=True,
                           extra=["--bcrypt-cost=4", "--election-timeout=500", "--heartbeat-interval=50"]).start()
    leader = made.leader()
    members = sorted(made.members, key=lambda m: m is not leader)

    def connect(order, timeout=PATIENCE):
        return synod.connect([m.endpoint for m in order], timeout=timeout)

    with connect(members) as at_leader, connect(members[1:]) as at_follower, connect(members) as unused:
        at_leader.put("before", "")
        at_follower.put("before", "")
        isolate(made, members[:2])
        with connect(members) as db:
            use(rig, db, "just-now")
        await_no_leader(members[:2])
        use(rig, at_leader, "former-leader")
        use(rig, at_follower, "follower")
        with connect(members) as db:
            use(rig, db, "long-ago")

        isolate(made, members[2:])
        await_no_leader(members)
        rig.check("a stale read needs no quorum", unused.get("before", stale=True) is not None)

        def write():
            with connect(members, 1) as db:
                db.put("never", "")
        rig.raises("without a quorum, a write is not put in doubt", synod.UnavailableError, write)
        waiting = rig.background(at_leader.put, "after", "")
        made.proxy.heal()
        rig.check.equal("an election only delays a write", waiting.exception(2 * PATIENCE), None)
    made.stop()
