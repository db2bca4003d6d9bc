"""What the application is made of: parts, which can be inspected, and their actors, which are threads with a client each."""
import abc
import contextlib
import enum
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import cluster

from . import clients

PAUSE_S = 0.2  # between an actor's steps


class Fault(enum.Enum):
    TWO_HOLDERS = "has two holders"
    TAKEN = "was taken from its holder"
    OLD_TOKEN = "gave out a fencing token that is not the highest"
    MISSING = "lacks what was acknowledged"
    TWICE = "applied a write twice"
    GHOST = "lists a member that has left"
    EARLY = "opened before all parties had arrived"
    STUCK = "does not work"
    CRASH = "raised an exception that is no error of its client"


class Finding(NamedTuple):
    part: str
    fault: Fault


Problems = Iterator[tuple[Fault, str]]


class Actor(abc.ABC):
    """Repeats step() while it runs. An error of its client is recorded, and the next step tries again."""
    client_type: type[clients.Client]

    def __init__(self, name: str) -> None:
        self.name = name
        self.client: Any = None
        self.thread: threading.Thread | None = None
        self.stopping = threading.Event()
        self.succeeded = 0.0  # when its latest successful step began
        self.error = ""  # the latest
        self.crash = ""

    @abc.abstractmethod
    def step(self) -> None: ...

    def leave(self) -> None:
        """Gives back what it holds, when it stops."""

    def interrupt(self) -> None:
        """Ends a step that has no time limit. Another thread calls it."""

    def works_since(self, moment: float) -> bool:
        return self.succeeded > moment

    def start(self, addresses: clients.Addresses) -> None:
        assert self.thread is None
        self.client = self.client_type(addresses)
        self.stopping.clear()
        self.thread = threading.Thread(target=self.run, name=self.name, daemon=True)
        self.thread.start()

    def run(self) -> None:
        while not self.stopping.is_set():
            began = time.monotonic()
            if self.attempt(self.step):
                self.succeeded = began
            self.stopping.wait(PAUSE_S)
        self.attempt(self.leave)
        self.attempt(self.client.close)

    def attempt(self, call: Callable[[], None]) -> bool:
        try:
            call()
            return True
        except clients.reported_errors() as error:
            self.error = clients.describe(error)
        except Exception:  # noqa: BLE001 (it becomes a finding)
            self.crash = traceback.format_exc()
        return False

    def has_stopped(self) -> bool:
        if self.thread is not None and self.thread.is_alive():
            self.interrupt()
            return False
        self.thread = None
        return True


class Part(abc.ABC):
    """One pattern, under the name `key`."""
    actors: Sequence[Actor]

    def __init__(self, name: str, key: str) -> None:
        self.name, self.key = name, key

    @abc.abstractmethod
    def inspect(self) -> Problems:
        """Compares what its actors were told with each other, and with the cluster."""

    def advance(self) -> None:
        """Takes the pattern's next step, such as the handover of a lock. Raises Failure if that does not happen."""

    def forgive(self, since: float, until: float) -> None:
        """Accepts the loss of what was written between these times."""

    def await_progress(self) -> None:
        began = time.monotonic()
        self.wait("a successful request by each client", lambda: all(actor.works_since(began) for actor in self.running()))

    def running(self) -> list[Actor]:
        return [actor for actor in self.actors if actor.thread]

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        try:
            cluster.wait_until(what, condition, pause=0.05)
        except cluster.Failure as failure:
            errors = {actor.name: actor.error for actor in self.actors if actor.error}
            raise cluster.Failure(f"{self.name}: {failure}; the latest errors: {errors}") from None

    @contextlib.contextmanager
    def new_client(self) -> Iterator[Any]:
        """A client like that of its first actor, for another thread."""
        first = self.actors[0]
        with contextlib.closing(first.client_type(first.client.addresses)) as client:
            client.failures = first.client.failures  # so that it begins with an address that works
            yield client
