"""Queues and their jobs."""

import contextlib
import dataclasses
import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from .. import _arguments as arguments
from .. import _protobuf
from .._arguments import Data
from .._convert import bytes_from_c, from_c
from .._errors import BusyError, UnavailableError, UnknownOutcomeError
from .._library import lib
from .._results import TransactionResult, read_transaction
from .._session import Call, Session, ignore
from .._transaction import Compare, Operation, transaction_to_c
from ._hold import Hold

if TYPE_CHECKING:
    from typing_extensions import Self


def _read_entry(reply: Any) -> object:
    return from_c(reply.entries[0])


class Job(Hold):
    """A job that this worker has taken. Its visibility timeout is extended until it is settled.

    The end of an `async with` block acknowledges the job. If the block raises, the job is retried. A job that is dropped
    unsettled returns to the queue. Settling raises LostError if another worker has received the job meanwhile.
    """

    def __init__(self, call: Call, owner: object, entry: Any, retry_delay: float) -> None:
        super().__init__(call.session, owner, f"job {entry.id.decode()}")
        self._call = call
        self._entry = entry
        self._retry_delay = retry_delay

    @property
    def id(self) -> str:
        """The entry's ID, which is the same in every delivery."""
        return str(self._entry.id.decode())

    @property
    def body(self) -> bytes:
        """What was pushed. Empty if the entry has several fields."""
        return bytes(self._entry.body)

    @property
    def fields(self) -> dict[bytes, bytes]:
        """All fields of the entry. Redis clients can add several."""
        return {field.name: field.value for field in self._entry.fields or ()}

    @property
    def deliveries(self) -> int:
        """How often the job has been delivered, including this time."""
        return int(self._entry.deliveries)

    async def _settle(self, outcome: int, options: dict[str, Any]) -> TransactionResult:
        self._session.check_open()
        call = self._take_call()
        if call is None:
            raise RuntimeError(f"{self._description} is already settled, or an attempt to settle it has failed")
        return await call.replace("settle", outcome, options, duty=f"settle {self._description}").conclude(read_transaction)

    async def ack(
        self, *, when: Iterable[Compare] = (), then: Iterable[Operation] = (), otherwise: Iterable[Operation] = ()
    ) -> TransactionResult:
        """Completes the job, whichever branch of the optional transaction runs. Both commit atomically, so exactly once.

        If the cluster refuses the transaction, the job is delivered again after its visibility timeout.
        """
        transaction = transaction_to_c(when, then, otherwise)
        if any(transaction.values()):
            return await self._settle(lib.SYNOD_JOB_DONE, {"transaction": transaction})
        return dataclasses.replace(await self._settle(lib.SYNOD_JOB_DONE, {}), succeeded=True)

    async def retry(self, delay: float | None = None) -> None:
        """Returns the job to the queue, to be delivered again after `delay` seconds (default: the queue's `retry_delay`)."""
        delay_ms = arguments.milliseconds("delay", self._retry_delay if delay is None else delay)
        await self._settle(lib.SYNOD_JOB_RETRY, {"retry_ms": delay_ms})

    async def reject(self) -> None:
        """Makes the job a dead letter, which is not delivered again until `Queue.retry_dead`."""
        await self._settle(lib.SYNOD_JOB_DEAD, {})

    async def __aenter__(self) -> "Self":
        self.check()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        delay = None if isinstance(error, Exception) else 0  # a cancellation is not the job's fault
        await self._leave(error, lambda: self.ack() if error is None else self.retry(delay))


class Queue:
    """A work queue with at-least-once delivery, from `Connection.queue`. `async for` takes jobs without end."""

    def __init__(self, session: Session, owner: object, name: bytes, options: dict[str, Any], retry_delay: float) -> None:
        self._session = session
        self._owner = owner  # keeps the connection open
        self._name = name
        self._options = options
        self._group: bytes = options["group"] or b"workers"
        self._retry_delay = retry_delay
        self._exists = False

    def __repr__(self) -> str:
        return f"<synod queue {self._name.decode(errors='replace')!r}>"

    async def _create(self) -> None:
        """Without this, a push would create a topic, which keeps its entries."""
        if not self._exists:
            self._exists = await self._session.request(ignore, "make_queue", self._name)

    async def configure(self, *, visibility_timeout: float | None = None, max_deliveries: int | None = None) -> None:
        """Changes the given settings of this group, for all its workers.

        The job of a worker that dies is delivered again after `visibility_timeout` seconds (at first 30). After
        `max_deliveries` deliveries, a job becomes a dead letter (at first 0: never).
        """
        hold_ms = 30_000 if visibility_timeout is None else arguments.milliseconds("visibility_timeout", visibility_timeout)
        if hold_ms == 0:
            raise ValueError("visibility_timeout must be more than 0 seconds")
        most = 0 if max_deliveries is None else arguments.integer("max_deliveries", max_deliveries, 0, 2**32 - 1)
        given = {b"hold_ms": visibility_timeout, b"max_deliveries": max_deliveries}
        changes = [(7, name) for name, value in given.items() if value is not None]
        settings = _protobuf.encode((1, hold_ms), (2, most))
        await self._create()
        await self._session.call("/synod.v1.Stream/Configure", (1, self._name), (3, self._group), (4, settings), (6, True), *changes)

    async def retry_dead(self) -> int:
        """Returns this group's dead letters to the queue, and gives their number. `synod queue show` counts them."""
        total, after = 0, b""
        while True:
            numbers, strings = await self._session.call("/synod.v1.Stream/Retry", (1, self._name), (2, self._group), (4, after))
            total += numbers.get(2, 0)
            if not (after := strings.get(3, b"")):
                return total

    async def push(self, body: Data, *, delay: float = 0, dedupe_id: Data | None = None) -> str | None:
        """Adds a job and returns its ID. A job with a `delay` in seconds has no ID yet.

        A second push with the same `dedupe_id` adds nothing within the queue's repeat window (by default 100 seconds).
        That makes a retry after UnknownOutcomeError safe.
        """
        content = arguments.data("body", body)
        repeat_id = b"" if dedupe_id is None else arguments.nonempty("dedupe_id", dedupe_id)
        options = {"delay_ms": arguments.milliseconds("delay", delay), "repeat_id": repeat_id}
        await self._create()
        entry = await self._session.request(lambda reply: bytes_from_c(reply.bytes), "publish", self._name, content, options, writes=True)
        return entry.decode() or None

    async def take(self, timeout: float | None = None) -> Job | None:
        """Waits for a job. Returns None after `timeout` seconds; 0 does not wait, and None waits through any outage.

        The cluster ends the wait, so a timeout loses no job. If it does not answer, the call can take the connection's
        timeout longer. It then raises UnavailableError if no member has been reachable for that long.

        Prefer `timeout` to cancellation. A job that is on its way when the wait is cancelled counts as delivered, and
        returns after its visibility timeout at the latest.
        """
        limit = arguments.timeout(timeout)
        while limit is None and not self._exists:
            with contextlib.suppress(UnavailableError, UnknownOutcomeError):
                await self._create()
        await self._create()
        wait_ms = lib.SYNOD_FOREVER if limit is None else math.ceil(min(limit * 1000, 2**62))
        call = self._session.start("take_within", self._name, wait_ms, self._options)
        job = None
        try:
            job = Job(call, self._owner, await call.reply(_read_entry), self._retry_delay)
            return job
        except BusyError:
            return None
        except UnavailableError:
            if not limit:
                raise
            self._session.check_reachable()
            return None
        finally:
            if job is None:
                call.end()

    def __aiter__(self) -> "Queue":
        return self

    async def __anext__(self) -> Job:
        job = await self.take()
        assert job is not None
        return job
