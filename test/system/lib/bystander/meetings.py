"""A group and a barrier."""
import time
from typing import Any

from . import clients
from .clients import TTL
from .part import Actor, Fault, Part, Problems


class GroupMember(Actor):
    client_type = clients.Library
    membership: Any = None

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name)
        self.key = key
        self.wanted, self.joined = 1, 0  # the number in its name

    def step(self) -> None:
        if self.joined != self.wanted:
            self.leave()
            self.membership = self.client.db.group(self.key).join(f"{self.name}-{self.wanted}", ttl=TTL)
            self.joined = self.wanted

    def works_since(self, moment: float) -> bool:
        membership = self.membership
        return super().works_since(moment) and self.joined == self.wanted and bool(membership and membership.present)

    def leave(self) -> None:
        membership, self.membership, self.joined = self.membership, None, 0
        if membership:
            membership.leave()


class Group(Part):
    """One member, which each advance replaces with another."""

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name, key)
        self.member = GroupMember("member", key)
        self.actors = [self.member]

    def advance(self) -> None:
        self.member.wanted += 1
        self.await_progress()

    def inspect(self) -> Problems:
        own = f"{self.member.name}-{self.member.wanted}"
        with self.new_client() as client:
            listed = client.db.group(self.key).view().members
            if own not in listed and self.member.works_since(0):
                yield Fault.MISSING, f"{own} is told that it is present, but the group lists {list(listed)}"
            # A former member with a lease is one that a restore has brought back. It ends with that lease.
            if ghosts := [item.key for item in client.db.get_prefix(f"{self.key}/") if not item.lease]:
                yield Fault.GHOST, f"these have no lease, and stay forever: {ghosts}"


class Party(Actor):
    """Waits without a time limit, in one phase after the other."""
    client_type = clients.Library

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name)
        self.key = key
        self.passed = 0

    def step(self) -> None:
        try:
            self.client.db.barrier(self.key, 2, party=self.name, ttl=TTL).wait(phase=self.passed + 1)
        except clients.module("synod").RefusedError:
            # A restore can take the barrier back. The error then says to arrive in the earlier phase.
            state = self.client.db.get(self.key)
            current = int(state.value.removeprefix(b"phase ")) if state else 1
            self.passed = min(self.passed, current - 1)
            raise
        self.passed += 1

    def interrupt(self) -> None:
        self.client.close()


class Barrier(Part):
    """One party waits, and the other arrives only in an advance."""

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name, key)
        self.party = Party("waiter", key)
        self.actors = [self.party]
        self.opened = 0  # the phase
        self.state: bytes | None = None  # the value of its key since then
        self.opened_at = 0.0

    def await_progress(self) -> None:
        with self.new_client() as client:
            self.wait("the party to arrive", lambda: client.db.get(f"{self.key}/{self.party.passed + 1}/{self.party.name}"))

    def advance(self) -> None:
        self.opened = self.party.passed + 1
        with self.new_client() as client:
            client.db.barrier(self.key, 2, party="latecomer", ttl=TTL).wait(60, phase=self.opened)
            self.state, self.opened_at = client.db.get(self.key).value, time.monotonic()
        self.wait("the waiting party to pass", lambda: self.party.passed >= self.opened)

    def forgive(self, since: float, until: float) -> None:
        if self.opened_at >= since:
            self.state = None

    def inspect(self) -> Problems:
        if self.party.passed > self.opened:
            yield Fault.EARLY, f"the party has passed phase {self.party.passed} alone"
        with self.new_client() as client:
            found = client.db.get(self.key)
        if self.state and (not found or found.value != self.state):
            yield Fault.MISSING, f"it had reached {self.state!r}, and is now at {found and found.value!r}"
