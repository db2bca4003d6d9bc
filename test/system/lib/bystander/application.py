"""The application as a whole: starts, moves and stops its actors, and collects the findings of its parts."""
import functools
import time
from collections.abc import Callable, Collection, Iterable, Mapping

import cluster

from . import clients, ledgers, locks, meetings
from .clients import CONSUL, LIVE, MACHINE, TTL, WORK, ZNODES, Addresses
from .part import Actor, Fault, Finding, Part


class Bystander:
    def __init__(self) -> None:
        self.contests = [
            locks.Contest("etcd lock", f"{LIVE}etcd-lock", locks.EtcdLock),
            locks.Contest("Synod lock", f"{LIVE}lock", locks.LibraryLock),
            locks.Contest("election", f"{LIVE}election", locks.Election),
            locks.Contest("ZooKeeper lock", f"{ZNODES}/lock", locks.ZooKeeperLock),
            locks.Contest("Consul lock", f"{CONSUL}lock", locks.ConsulLock),
            locks.Contest("pending entry", f"{WORK}pending", locks.PendingEntry),
            locks.Contest("held job", f"{WORK}held", locks.HeldJob)]
        self.ledgers = [
            ledgers.EtcdKeys("etcd keys", f"{LIVE}keys"),
            ledgers.Znodes("znodes", f"{ZNODES}/nodes"),
            ledgers.ConsulKeys("Consul keys", f"{CONSUL}keys"),
            ledgers.RedisStream("Redis stream", f"{WORK}stream"),
            ledgers.Jobs("queue", f"{WORK}jobs"),
            ledgers.Machine("state machine", MACHINE)]
        parts = [*self.contests, *self.ledgers, meetings.Group("group", f"{LIVE}group"), meetings.Barrier("barrier", f"{LIVE}barrier")]
        self.parts = {part.name: part for part in parts}

    # Selections of actors

    def actors(self, *names: str) -> list[Actor]:
        """Those of these parts, or of all."""
        return [actor for name in names or self.parts for actor in self.parts[name].actors]

    def under(self, prefix: str) -> list[Actor]:
        return [actor for part in self.parts.values() if part.key.startswith(prefix) for actor in part.actors]

    def holders(self, *names: str) -> list[Actor]:
        return [holder for contest in self.contests if not names or contest.name in names for holder in contest.holders()]

    # What an operator does with an application

    def start(self, addresses: Addresses, actors: Iterable[Actor] | None = None) -> "Bystander":
        """The first start of these actors, or of all that do not run yet. Returns when their parts work."""
        actors = [actor for actor in self.actors() if not actor.thread] if actors is None else list(actors)
        self.prepare(addresses, actors)
        self.move(addresses, actors)
        return self.await_progress()

    def prepare(self, addresses: Addresses, actors: Collection[Actor]) -> None:
        """Creates what these actors claim."""
        for contest in self.contests:
            if claimant := next((one for one in contest.claimants if one in actors), None):
                client = claimant.client_type(addresses)
                claimant.prepare(client)
                client.close()

    def stop(self, actors: Iterable[Actor] | None = None) -> None:
        """They give back what they hold."""
        actors = self.actors() if actors is None else list(actors)
        for actor in actors:
            actor.stopping.set()
        cluster.wait_until("the application to stop", lambda: sum(not actor.has_stopped() for actor in actors) == 0, 120)

    def move(self, addresses: Addresses, actors: Collection[Actor]) -> None:
        """Restarts them with other addresses."""
        self.stop(actors)
        for actor in actors:
            actor.start(addresses)

    # What the application does

    def running(self) -> list[Part]:
        return [part for part in self.parts.values() if part.running()]

    def each(self, call: Callable[[Part], None]) -> None:
        cluster.side_by_side([functools.partial(call, part) for part in self.running()], 300)

    def await_progress(self) -> "Bystander":
        self.each(lambda part: part.await_progress())
        return self

    def advance(self) -> "Bystander":
        """Makes any earlier copy of the data outdated. Each lock changes hands, the group gets another member, the barrier opens
        a phase, and the state machine takes a snapshot."""
        self.each(lambda part: part.advance())
        return self.await_progress()

    def outlast_leases(self) -> None:
        """A lease whose renewals go to the wrong cluster does no harm until it expires."""
        time.sleep(TTL + 1)

    def forgive(self, since: float, *names: str) -> None:
        """Accepts that these parts, or all, lose what was written from that time.monotonic() until now."""
        for name in names or self.parts:
            self.parts[name].forgive(since, time.monotonic())

    # Checks

    def findings(self, advance: bool = True) -> dict[Finding, str]:
        """Inspects each part that runs. With `advance`, each must also take its next step, and is then inspected again."""
        found: dict[Finding, str] = {}

        def inspect(part: Part) -> None:
            for fault, detail in part.inspect():
                found.setdefault(Finding(part.name, fault), detail)

        def works(part: Part, *steps: Callable[[], None]) -> bool:
            try:
                for step in steps:
                    step()
                return True
            except clients.reported_errors() as error:
                found.setdefault(Finding(part.name, Fault.STUCK), clients.describe(error))
                return False

        def examine(part: Part) -> None:
            progresses = works(part, part.await_progress)
            if works(part, lambda: inspect(part)) and progresses and advance:
                works(part, part.advance, part.await_progress, lambda: inspect(part))
            for actor in part.actors:
                if actor.crash:
                    found[Finding(part.name, Fault.CRASH)] = actor.crash
        self.each(examine)
        return found

    def verify(self, check: cluster.Checks, when: str, *, locks_may_end: bool = False,
               expected: Mapping[Finding, str] | None = None) -> None:
        """With `locks_may_end`, a holder may be told that it has lost. `expected` has the product's known faults, each with its
        cause. Each of those must occur, so that its entry is removed with the fix."""
        found = {finding: detail for finding, detail in self.findings().items() if not (locks_may_end and finding.fault is Fault.TAKEN)}
        for finding, cause in (expected or {}).items():
            title = f"{when}, the {finding.part} {finding.fault.value}"
            if finding in found:
                cluster.say(f"  EXPECTED FAILURE  {title}, because {cause}: {found.pop(finding)}")
            else:
                check(f"expected failure: {title}", False, "it no longer occurs, so remove it from the expected failures")
        details = [f"{finding.part} {finding.fault.value}: {detail}" for finding, detail in found.items()]
        title = f"{when}, the application's {len(self.running())} parts are {'otherwise ' if expected else ''}right"
        check(title, not found, "\n          ".join(sorted(details)))
