"""What may have only one holder: the locks of four protocols, an election, a job and a pending Redis entry.

A claimant holds from the reply that grants its claim until it sends the last request that confirms it. So two terms overlap only
if the servers have told two clients that they hold, and a slow test machine cannot cause that.
"""
import abc
import contextlib
import dataclasses
import itertools
import time
from typing import Any

from . import clients
from .clients import TTL
from .part import Actor, Fault, Part, Problems

NO_TOKEN = 0


@dataclasses.dataclass
class Term:
    holder: str
    token: int
    began: float
    confirmed: float
    lost: float = 0.0  # when its holder was told


class Claimant(Actor):
    stale_s = 0  # for how long confirm() may miss that the cluster has gone back in time

    def __init__(self, name: str, contest: "Contest") -> None:
        super().__init__(name)
        self.contest, self.key = contest, contest.key
        self.term: Term | None = None
        self.yielding = False

    def prepare(self, client: Any) -> None:
        """Creates what is claimed. Only one claimant is asked to."""

    @abc.abstractmethod
    def acquire(self) -> int | None:
        """Returns the fencing token or NO_TOKEN, or None if another claimant holds."""

    @abc.abstractmethod
    def confirm(self) -> bool:
        """Does what the protocol's usual client does to keep its claim, and to learn of a loss."""

    @abc.abstractmethod
    def release(self) -> None:
        """Ends its session, where it has one, so that a lock which has lost its session stays blocked."""

    def step(self) -> None:
        if self.yielding:
            self.leave()
        elif self.term:
            asked = time.monotonic()
            if self.confirm():
                self.term.confirmed = asked
            else:
                self.term.lost = time.monotonic()
                self.leave()
        elif (token := self.acquire()) is not None:
            now = time.monotonic()
            self.term = Term(self.name, token, now, now)
            self.contest.terms.append(self.term)

    def leave(self) -> None:
        self.term = None
        self.release()


class EtcdLock(Claimant):
    """Like a session and TryLock of Go's `concurrency` package: the holder learns of a loss only through its lease."""
    client_type = clients.Etcd
    lease = 0
    renewed = 0.0

    def acquire(self) -> int | None:
        if self.lease and time.monotonic() > self.renewed + TTL / 3 and not self.confirm():
            self.lease = 0
        if not self.lease:
            self.lease, self.renewed = self.client("LeaseGrant", TTL=TTL).ID, time.monotonic()
        own = f"{self.key}/{self.lease:x}".encode()
        if not self.client.under(f"{self.key}/"):
            self.client("Put", key=own, lease=self.lease)
        first = min(self.client.under(f"{self.key}/"), key=lambda item: int(item.create_revision), default=None)
        return first.create_revision if first and first.key == own else None

    def step(self) -> None:
        # A holder is as quiet as a real one, so that a tool cannot find it by its traffic.
        if not self.term or self.yielding or time.monotonic() > self.renewed + TTL / 3:
            super().step()

    def works_since(self, moment: float) -> bool:
        return self.term.confirmed > moment if self.term else super().works_since(moment)

    def confirm(self) -> bool:
        alive: bool = self.client.renew(self.lease)
        self.renewed = time.monotonic()
        return alive

    def release(self) -> None:
        lease, self.lease = self.lease, 0
        if lease:
            self.client("LeaseRevoke", ID=lease)


class ZooKeeperLock(Claimant):
    """ZooKeeper's recipe. The holder learns of a loss only through its session."""
    client_type = clients.ZooKeeper
    session = 0

    def current_session(self) -> int:
        self.client("sync", self.key)
        return int((self.client.zk.client_id or [0])[0])

    def prepare(self, client: Any) -> None:
        client.ensure(self.key)

    def acquire(self) -> int | None:
        self.session = self.current_session()
        own = f"{self.session:x}-"
        children = sorted(self.client("get_children", self.key), key=lambda name: int(name[-10:]))
        if not any(name.startswith(own) for name in children):
            self.client("create", f"{self.key}/{own}", ephemeral=True, sequence=True)
        elif children[0].startswith(own):
            return int(self.client("get", f"{self.key}/{children[0]}")[1].czxid)
        return None

    def confirm(self) -> bool:
        session = self.current_session()
        if not session:
            raise clients.module("kazoo.exceptions").ConnectionLoss
        return session == self.session

    def release(self) -> None:
        self.client.close()


class ConsulLock(Claimant):
    """The holder learns of a loss only through its session, which lives for twice its TTL."""
    client_type = clients.Consul
    session = ""

    def acquire(self) -> int | None:
        if not self.session or not self.confirm():
            self.session = self.client("PUT", "session/create", {"TTL": f"{TTL // 2}s", "LockDelay": "1ms", "Checks": []})["ID"]
        found = self.client("GET", f"kv/{self.key}?consistent")
        if found and found[0].get("Session", self.session) != self.session:
            return None
        return NO_TOKEN if self.client("PUT", f"kv/{self.key}?acquire={self.session}", self.name) else None

    def confirm(self) -> bool:
        return bool(self.client("PUT", f"session/renew/{self.session}"))

    def release(self) -> None:
        session, self.session = self.session, ""
        if session:
            self.client("PUT", f"session/destroy/{session}")


class PendingEntry(Claimant):
    """A stream's only entry. Its consumer reads it again to keep it, and another one claims it once it has been idle."""
    client_type = clients.Redis
    entry = ""

    def prepare(self, client: Any) -> None:
        client("XADD", self.key, "*", "job", "long")
        client("XGROUP", "CREATE", self.key, "workers", "0")

    def read(self, position: str) -> list[Any]:
        found = self.client("XREADGROUP", "GROUP", "workers", self.name, "STREAMS", self.key, position)
        return list(found[0][1]) if found else []

    def acquire(self) -> int | None:
        entries = self.read(">") or self.client("XAUTOCLAIM", self.key, "workers", self.name, TTL * 1000, "0")[1]
        self.entry = entries[0][0] if entries else ""
        return NO_TOKEN if entries else None

    def confirm(self) -> bool:
        return bool(self.read("0"))

    def release(self) -> None:
        entry, self.entry = self.entry, ""
        if entry and self.confirm():
            self.client("XCLAIM", self.key, "workers", self.name, 0, entry, "IDLE", TTL * 1000, "JUSTID")


class LibraryLock(Claimant):
    """`held` sends no request. It relies on the last renewal, and on the news that the client has received."""
    client_type = clients.Library
    stale_s = TTL
    hold: Any = None

    def create(self) -> Any:
        return self.client.db.lock(self.key, ttl=TTL)

    def acquire(self) -> int | None:
        lock = self.create()
        self.hold = lock if lock.acquire(timeout=1) else None
        return self.hold.token if self.hold else None

    def confirm(self) -> bool:
        return bool(self.hold.held)

    def release(self) -> None:
        hold, self.hold = self.hold, None
        if hold:
            with contextlib.suppress(clients.module("synod").LostError):
                self.give_back(hold)

    def give_back(self, hold: Any) -> None:
        hold.release()


class Election(LibraryLock):
    def create(self) -> Any:
        return self.client.db.election(self.key, self.name, ttl=TTL)


class HeldJob(LibraryLock):
    """A queue's only job, which takes as long as the test."""

    def prepare(self, client: Any) -> None:
        client.db.queue(self.key).configure(visibility_timeout=TTL)
        client.db.queue(self.key).push("long")

    def acquire(self) -> int | None:
        self.hold = self.client.db.queue(self.key, consumer=self.name).take(timeout=1)
        return self.hold.token if self.hold else None

    def give_back(self, hold: Any) -> None:
        hold.retry(0)


class Contest(Part):
    """Two claimants of one thing."""

    def __init__(self, name: str, key: str, kind: type[Claimant]) -> None:
        super().__init__(name, key)
        self.terms: list[Term] = []
        self.actors = self.claimants = [kind("first", self), kind("second", self)]
        self.tolerated_s = 0
        self.inspected = 0.0

    def holders(self) -> list[Claimant]:
        return [claimant for claimant in self.claimants if claimant.term]

    def await_grant(self, since: float) -> None:
        self.wait("a new holder", lambda: self.terms[-1].began > since)

    def forgive(self, since: float, until: float) -> None:
        self.tolerated_s = self.claimants[0].stale_s

    def await_progress(self) -> None:
        super().await_progress()
        self.wait("a holder", self.holders)
        super().await_progress()  # a former holder has now confirmed its claim again, or given it up

    def advance(self) -> None:
        self.wait("a holder", self.holders)
        holder = self.holders()[0]
        holder.yielding = True
        try:
            self.wait("the contender to take over", lambda: self.holders() and holder not in self.holders())
        finally:
            holder.yielding = False

    def inspect(self) -> Problems:
        terms = sorted(self.terms, key=lambda term: term.began)
        for earlier, later in itertools.combinations(terms, 2):
            overlap = min(earlier.confirmed, later.confirmed) - later.began
            if overlap > self.tolerated_s:
                yield Fault.TWO_HOLDERS, f"{earlier.holder} and {later.holder} both held it for {overlap:.1f} s"
        for earlier, later in itertools.pairwise(terms):
            if later.token != NO_TOKEN and later.token <= earlier.token:
                yield Fault.OLD_TOKEN, f"{later.holder} got {later.token} after {earlier.holder} had {earlier.token}"
        since, self.inspected = self.inspected, time.monotonic()
        for term in terms:
            if term.lost > since:
                yield Fault.TAKEN, f"{term.holder} lost it after {term.lost - term.began:.1f} s"
