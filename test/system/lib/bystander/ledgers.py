"""What must not be lost: numbered writes to each store, the jobs of a queue, and the commands of a state machine."""
import abc
import collections
import itertools
import json
import time
from collections.abc import Iterable
from typing import Any, BinaryIO

from . import clients
from .part import Actor, Fault, Part, Problems


class Writer(Actor):
    def __init__(self, name: str, ledger: "Ledger") -> None:
        super().__init__(name)
        self.ledger, self.client_type = ledger, ledger.client_type

    def step(self) -> None:
        """A failed write is not repeated, so no number is sent twice."""
        number, sent = next(self.ledger.numbers), time.monotonic()
        self.write(number)
        self.ledger.acknowledged.append((number, sent, time.monotonic()))

    def write(self, number: int) -> None:
        self.ledger.write(self.client, number)


class Ledger(Part):
    client_type: type[clients.Client]

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name, key)
        self.numbers = itertools.count(1)
        self.acknowledged: list[tuple[int, float, float]] = []
        self.forgiven: list[tuple[float, float]] = []
        self.actors = [Writer("writer", self)]

    @abc.abstractmethod
    def write(self, client: Any, number: int) -> None: ...

    @abc.abstractmethod
    def read(self, client: Any) -> Iterable[int]:
        """Each stored number, as often as it was applied."""

    def forgive(self, since: float, until: float) -> None:
        self.forgiven.append((since, until))

    def owed(self) -> set[int]:
        return {number for number, sent, answered in list(self.acknowledged)
                if not any(answered >= since and sent <= until for since, until in self.forgiven)}

    def compare(self, owed: set[int], stored: Iterable[int], reader: str) -> Problems:
        counts = collections.Counter(stored)
        if missing := sorted(owed - counts.keys()):
            yield Fault.MISSING, f"{reader} misses {len(missing)} of {len(owed)} writes: {missing[:10]}"
        if repeated := sorted(number for number, count in counts.items() if count > 1):
            yield Fault.TWICE, f"{reader} finds these more than once: {repeated[:10]}"

    def inspect(self) -> Problems:
        owed = self.owed()
        with self.new_client() as client:
            yield from self.compare(owed, self.read(client), "a new client")


class EtcdKeys(Ledger):
    client_type = clients.Etcd

    def write(self, client: Any, number: int) -> None:
        client("Put", key=f"{self.key}/{number}".encode(), value=b"%d" % number)

    def read(self, client: Any) -> Iterable[int]:
        return [int(item.value) for item in client.under(f"{self.key}/")]


class Znodes(Ledger):
    client_type = clients.ZooKeeper

    def write(self, client: Any, number: int) -> None:
        if not self.acknowledged:
            client.ensure(self.key)
        client("create", f"{self.key}/{number}")

    def read(self, client: Any) -> Iterable[int]:
        client("sync", self.key)
        return map(int, client("get_children", self.key))


class ConsulKeys(Ledger):
    client_type = clients.Consul

    def write(self, client: Any, number: int) -> None:
        if not client("PUT", f"kv/{self.key}/{number}", number):
            raise clients.ConsulError(f"the write of {number} was refused")

    def read(self, client: Any) -> Iterable[int]:
        return [int(key.rpartition("/")[2]) for key in client("GET", f"kv/{self.key}/?keys&consistent") or ()]


class RedisStream(Ledger):
    client_type = clients.Redis

    def write(self, client: Any, number: int) -> None:
        client("XADD", self.key, "*", "number", number)

    def read(self, client: Any) -> Iterable[int]:
        return [int(fields[1]) for _, fields in client("XRANGE", self.key, "-", "+")]


class Worker(Actor):
    """Commits each job's result with its acknowledgement, under a key for that delivery. So a job that completes twice has two."""
    client_type = clients.Library

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name)
        self.key = key

    def step(self) -> None:
        queue = self.client.db.queue(self.key)
        while not self.stopping.is_set() and (job := queue.take(timeout=0)):
            job.ack(then=[clients.module("synod").Put(f"{self.key}-results/{job.body.decode()}/{job.token}", job.body)])


class Jobs(Ledger):
    client_type = clients.Library

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name, key)
        self.actors = [*self.actors, Worker("worker", key)]

    def write(self, client: Any, number: int) -> None:
        if not self.acknowledged:
            client.db.queue(self.key).configure(visibility_timeout=clients.TTL)
        client.db.queue(self.key).push(str(number))

    def read(self, client: Any) -> Iterable[int]:
        """A job is either still in the queue, or has its result. It can move from the first to the second between the reads."""
        unfinished = {int(job.preview) for job in client.db.queue(self.key).jobs()}
        finished = [int(item.value) for item in client.db.get_prefix(f"{self.key}-results/")]
        return [*finished, *unfinished.difference(finished)]


class Numbers:
    """The state machine: the list of its commands."""

    def __init__(self) -> None:
        self.applied: list[int] = []

    def apply(self, command: bytes) -> None:
        self.applied.append(int(command))

    def snapshot(self, out: BinaryIO) -> None:
        out.write(json.dumps(self.applied).encode())

    def restore(self, source: BinaryIO) -> None:
        self.applied = json.load(source)


class Replica(Writer):
    replica: Any = None

    def write(self, number: int) -> None:
        if self.replica is None:
            self.replica = self.client.db.replicate(self.ledger.key, Numbers())
        try:
            self.ledger.write(self.replica, number)
        except clients.module("synod").ReplicaError:
            self.leave()  # and start again, as a supervisor would
            raise

    def leave(self) -> None:
        replica, self.replica = self.replica, None
        if replica is not None:
            replica.close()


class Machine(Ledger):
    client_type = clients.Library

    def __init__(self, name: str, key: str) -> None:
        super().__init__(name, key)
        self.actors = self.replicas = [Replica("first", self), Replica("second", self)]

    def write(self, client: Any, number: int) -> None:
        client.submit(str(number))

    def read(self, client: Any) -> Iterable[int]:
        with client.read() as machine:
            return list(machine.applied)

    def advance(self) -> None:
        """The snapshot trims the log, so the record of any earlier snapshot becomes useless."""
        self.replicas[0].replica.snapshot()

    def inspect(self) -> Problems:
        owed = self.owed()
        for actor in self.replicas:
            if replica := actor.replica:
                yield from self.compare(owed, self.read(replica), f"the {actor.name} replica")
        with self.new_client() as client, client.db.replicate(self.key, Numbers()) as replica:
            yield from self.compare(owed, self.read(replica), "a new replica")
