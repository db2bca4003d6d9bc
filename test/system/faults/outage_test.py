#!/usr/bin/python3
"""Time counts against a lock holder only while it could have renewed.

Clients of each of 3 members hold an etcd lock, a ZooKeeper ephemeral node and a Consul lock through faults that outlast their TTL:

  freeze  both followers get SIGSTOP, so the leader has no quorum
  kill    both followers get SIGKILL, and restart afterwards
  pause   all members get SIGSTOP

A live holder keeps retrying its renewal. It must hold its lock when service resumes, which is at the first successful write, and
also one TTL later. The client that waits for an etcd lock must get it only when the holder releases it.

Beside each live holder is a dead one, which stops renewing just before the fault. It must lose its lock within its TTL plus 3 s
after service resumes.
"""
import concurrent.futures
import contextlib
import os
import signal
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
import jute

FAULTS = ("freeze", "kill", "pause")
TTL_S = 4
GRACE_S = 3
RENEWAL_INTERVAL_S = 0.25
RENEWAL_TIMEOUT_S = 2
TIMEOUT_S = 30
EPHEMERAL = 1


class Expired(Exception):
    """The cluster replied that the lease or session has ended."""


class Holder:
    """A client of one member that takes the lock `name`. `owner` is its lease or session.

    renew() makes one attempt and returns whether it succeeded. owners(member, prefix) returns the owner of each lock by name,
    from a linearizable read that renews nothing."""

    def __init__(self, member, name):
        self.member, self.name = member, name
        self.stopping, self.expired, self.renewed_at = threading.Event(), False, 0

    def keep_renewing(self):
        try:
            while not self.stopping.is_set():
                began = time.monotonic()
                if self.renew():
                    self.renewed_at = began
                self.stopping.wait(RENEWAL_INTERVAL_S)
        except Expired:
            self.expired = True
        finally:
            self.disconnect()

    def disconnect(self):
        """Drops the connection, if there is one, without ending the lease or session."""


class Etcd(Holder):
    def __init__(self, member, name):
        super().__init__(member, name)
        self.api = api.Api(member.endpoint)
        self.owner = self.api.LeaseGrant(api.LeaseGrantRequest(TTL=TTL_S), timeout=TIMEOUT_S, wait_for_ready=True).ID
        self.api.Lock(api.LockRequest(name=name.encode(), lease=self.owner), timeout=TIMEOUT_S)

    def renew(self):
        try:
            replies = list(self.api.LeaseKeepAlive(iter([api.LeaseKeepAliveRequest(ID=self.owner)]), timeout=RENEWAL_TIMEOUT_S,
                                                   wait_for_ready=True))
        except grpc.RpcError:
            return False
        if replies and replies[0].TTL <= 0:
            raise Expired
        return bool(replies)

    def disconnect(self):
        self.api.close()

    @staticmethod
    def queued(member, prefix):
        """The keys of holders and waiters, oldest first."""
        request = api.RangeRequest(key=prefix.encode(), range_end=api.prefix_end(prefix.encode()))
        return sorted(member.api.Range(request, timeout=TIMEOUT_S, wait_for_ready=True).kvs, key=lambda kv: kv.create_revision)

    @classmethod
    def owners(cls, member, prefix):
        return {kv.key.decode().partition("/")[0]: kv.lease for kv in reversed(cls.queued(member, prefix))}


class ZooKeeper(Holder):
    def __init__(self, member, name):
        super().__init__(member, name)
        self.connection = self.first = jute.Connection(member.zk_port, timeout=TTL_S * 1000)
        self.owner = self.first.session
        if not self.owner or self.first.timeout != TTL_S * 1000:
            raise cluster.Failure(f"{member.name} granted no ZooKeeper session with a timeout of {TTL_S} s")
        self.first("create", f"/{name}", b"", jute.OPEN, EPHEMERAL)

    def renew(self):
        with contextlib.suppress(OSError):
            self.connection = self.connection or jute.Connection(self.member.zk_port, of=self.first, timeout=TTL_S * 1000)
            if self.connection.session == 0:
                raise Expired
            self.connection.socket.settimeout(RENEWAL_TIMEOUT_S)
            if self.connection.session and (answer := self.connection("ping")) and not answer.error:
                return True
        self.disconnect()
        return False

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    @staticmethod
    def owners(member, prefix):
        def read():
            with contextlib.suppress(OSError), contextlib.closing(jute.Connection(member.zk_port)) as reader:
                if reader.session and (listed := reader.pipeline(("sync", "/"), ("getChildren", "/", False))[-1]):
                    names = [name for name in map(bytes.decode, listed.fields[0]) if name.startswith(prefix)]
                    *answers, closed = reader.pipeline(*(("exists", f"/{name}", False) for name in names), ("close",))
                    if closed:
                        return [{name: answer.fields[0].owner for name, answer in zip(names, answers) if not answer.error}]
            return None
        return cluster.wait_until(f"{member.name} lists the znodes", read, TIMEOUT_S)[0]


class Consul(Holder):
    def __init__(self, member, name):
        super().__init__(member, name)
        # A Consul session lasts twice its stated TTL.
        self.owner = member.http.put("session/create", {"TTL": f"{TTL_S * 1000 // 2}ms"}).json()["ID"]
        member.http.put(f"kv/{name}?acquire={self.owner}").json()

    def renew(self):
        status = self.member.http.put(f"session/renew/{self.owner}", timeout=RENEWAL_TIMEOUT_S).status
        if status == 404:
            raise Expired
        return status == 200

    @staticmethod
    def owners(member, prefix):
        def read():
            reply = member.http.get(f"kv/{prefix}?recurse&consistent")
            return reply if 0 < reply.status < 500 else None
        reply = cluster.wait_until(f"{member.name} lists the Consul keys", read, TIMEOUT_S)
        return {entry["Key"]: entry.get("Session") for entry in reply.json()}


KINDS = (Etcd, ZooKeeper, Consul)


class Waiter:
    """Waits for an etcd holder's lock. Its own lease outlasts the test, so it gets the lock if the holder loses it."""

    def __init__(self, holder, member, pool):
        self.holder, self.member = holder, member
        self.lease = member.api.LeaseGrant(api.LeaseGrantRequest(TTL=86400), timeout=TIMEOUT_S).ID
        self.granted = pool.submit(self.lock)
        cluster.wait_until(f"a waiter for {holder.name}", lambda: any(kv.lease == self.lease for kv in Etcd.queued(member, holder.name)))

    def lock(self):
        while True:
            try:
                return self.member.api.Lock(api.LockRequest(name=self.holder.name.encode(), lease=self.lease), wait_for_ready=True)
            except grpc.RpcError:
                time.sleep(RENEWAL_INTERVAL_S)


def can_write(member, seconds):
    try:
        member.api.Put(api.PutRequest(key=b"probe"), timeout=seconds, wait_for_ready=True)
    except grpc.RpcError:
        return False
    return True


class Outage:
    """One fault, with holders of its own."""

    def __init__(self, made, check, fault):
        self.made, self.check, self.fault = made, check, fault
        self.pool = concurrent.futures.ThreadPoolExecutor(64)
        self.renewals = {}
        self.live, self.dead = ({kind: [self.hold(kind, member, role) for member in made.members] for kind in KINDS}
                                for role in ("live", "dead"))
        self.waiters = [Waiter(holder, member, self.pool) for holder, member in zip(self.live[Etcd], made.members[1:] + made.members[:1])]

    def hold(self, kind, member, role):
        holder = kind(member, f"{self.fault}-{kind.__name__}-{role}-{member.name}")
        self.renewals[holder] = self.pool.submit(holder.keep_renewing)
        return holder

    def stop_renewing(self, groups):
        holders = [holder for group in groups.values() for holder in group]
        for holder in holders:
            holder.stopping.set()
        for holder in holders:
            self.renewals[holder].result(2 * TIMEOUT_S)

    def holding(self, kind, holders, member):
        owners = kind.owners(member, f"{self.fault}-{kind.__name__}-")
        return [holder for holder in holders if owners.get(holder.name) == holder.owner]

    def inject(self, seconds):
        """Returns a member that serves again, and the time of the first successful write."""
        made, leader = self.made, self.made.leader()
        for kind in KINDS:
            holders = self.live[kind] + self.dead[kind]
            if self.holding(kind, holders, leader) != holders:
                raise cluster.Failure(f"{self.fault}: a {kind.__name__} holder has no lock before the fault")
        cluster.say(f"{self.fault} for {seconds:g} s; the leader is {leader.name}")
        victims = [member for member in made.members if self.fault == "pause" or member is not leader]
        self.stop_renewing(self.dead)
        for member in victims:
            if self.fault == "kill":
                member.kill()
            else:
                member.send(signal.SIGSTOP)
        end = time.monotonic() + seconds
        time.sleep(seconds - 1)
        self.check(f"{self.fault}: no write succeeds during the fault", not can_write(leader, 1))
        time.sleep(max(0, end - time.monotonic()))
        for member in victims:
            if self.fault == "kill":
                jute.start(member)
            else:
                member.send(signal.SIGCONT)

        def write(member):
            cluster.wait_until(f"{member.name} accepts a write", lambda: can_write(member, 2))
            return member, time.monotonic()
        return next(concurrent.futures.as_completed([self.pool.submit(write, member) for member in made.members])).result()

    def time_ends(self, kind, member, resumed):
        """When each dead holder was first seen without its lock, in seconds after `resumed`. Omits those that keep it."""
        ends, dead = {}, self.dead[kind]
        while len(ends) < len(dead) and time.monotonic() < resumed + 2 * (TTL_S + GRACE_S):
            holding = self.holding(kind, dead, member)
            ends = {holder: time.monotonic() - resumed for holder in dead if holder not in holding} | ends
            time.sleep(0.1)
        return ends

    def check_live(self, when, member):
        for kind, live in self.live.items():
            holding = self.holding(kind, live, member)
            lost = [holder.member.name for holder in live if holder.expired or holder not in holding]
            self.check(f"{self.fault}: the live {kind.__name__} holders have their locks {when}", not lost,
                       f"the clients of {lost} lost theirs")
        granted = [waiter.holder.name for waiter in self.waiters if waiter.granted.done()]
        self.check(f"{self.fault}: no etcd waiter has the lock {when}", not granted, f"waiters got {granted}")

    def run(self, seconds):
        member, resumed = self.inject(seconds)
        timings = {kind: self.pool.submit(self.time_ends, kind, member, resumed) for kind in KINDS}
        self.check_live("when service resumes", member)
        time.sleep(TTL_S)
        for kind, timing in timings.items():
            ends = timing.result()
            times = ", ".join(f"{ends[holder]:.1f} s" if holder in ends else "still held" for holder in self.dead[kind])
            self.check(f"{self.fault}: the dead {kind.__name__} holders end within {TTL_S + GRACE_S} s ({times})",
                       all(holder in ends and ends[holder] <= TTL_S + GRACE_S for holder in self.dead[kind]))
        self.check_live("one TTL later", member)
        self.check.equal(f"{self.fault}: every live holder has renewed since service resumed",
                         [holder.name for live in self.live.values() for holder in live if holder.renewed_at < resumed], [])

        for waiter in self.waiters:
            for kv in Etcd.queued(member, waiter.holder.name):
                if kv.lease == waiter.holder.owner:
                    member.api.DeleteRange(api.DeleteRangeRequest(key=kv.key), timeout=TIMEOUT_S)
        concurrent.futures.wait([waiter.granted for waiter in self.waiters], TIMEOUT_S)
        self.check(f"{self.fault}: the etcd waiters get the locks after their release",
                   all(waiter.granted.done() and waiter.granted.result().key for waiter in self.waiters))
        self.stop_renewing(self.live)


def test(run):
    check, made = cluster.Checks(), consul_cluster.Synod(run, ttl_min="1s")
    for member in made.members:
        jute.start(member)
    for fault in run.arguments.fault or FAULTS:
        made.wait_ready()
        Outage(made, check, fault).run(run.arguments.seconds)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--fault", action="append", choices=FAULTS, help="run only this fault; may be repeated")
    parser.add_argument("--seconds", type=float, default=TTL_S + 2, help="the length of each fault (default: %(default)s)")
    arguments = parser.parse_args()
    if arguments.seconds <= TTL_S:
        parser.error(f"--seconds must exceed the TTL of {TTL_S} s")
    cluster.main(test, arguments)
