"""Queues and their jobs."""

import contextlib
import dataclasses
import math
import traceback
from collections.abc import Iterable
from typing import Any, Self

from .. import _arguments as arguments
from .. import _protobuf
from .._arguments import Data
from .._errors import BusyError, ClosedError, Error, LostError, RefusedError, UnavailableError, UnknownOutcomeError
from .._library import lib
from .._results import TransactionResult, read_bytes, read_transaction
from .._session import Call, Session, ignore
from .._transaction import Compare, Operation, transaction_to_c
from . import _stream as stream
from ._hold import Hold
from ._jobs import JobInfo, JobState, list_jobs

_RETRY = 1  # an Outcome of proto/synod_stream.proto
_NEXT_MAX = 16  # queues to which one acknowledgement can push


@dataclasses.dataclass(frozen=True, slots=True)
class Push:
    """A job that `Job.ack` adds to the named queue, optionally after a `delay` in seconds."""

    queue: Data
    body: Data
    _: dataclasses.KW_ONLY
    delay: float = 0


@dataclasses.dataclass(frozen=True, slots=True)
class QueueInfo:
    """The numbers of a group's jobs that wait for a worker, are delayed, are held by a worker or until a retry, and are dead."""

    waiting: int
    delayed: int
    held: int
    dead: int

    @property
    def depth(self) -> int:
        """The number of jobs that are neither done nor dead."""
        return self.waiting + self.delayed + self.held


def _read_delivery(reply: Any) -> tuple[Any, int]:
    return reply.entries[0], reply.token


def _batches(pushes: Iterable[Push]) -> list[dict[str, Any]]:
    """Returns a synod_batch for each queue."""
    bodies: dict[bytes, list[Data]] = {}
    delays: dict[bytes, int] = {}
    for push in pushes:
        if not isinstance(push, Push):
            raise TypeError(f"`push` takes synod.Push objects, not {type(push).__name__}")
        name, delay_ms = arguments.nonempty("queue", push.queue), arguments.milliseconds("delay", push.delay)
        if delays.setdefault(name, delay_ms) != delay_ms:
            raise ValueError("jobs for the same queue must have the same delay")
        bodies.setdefault(name, []).append(push.body)
    if len(bodies) > _NEXT_MAX:
        raise ValueError(f"`push` can name at most {_NEXT_MAX} queues, not {len(bodies)}")
    return [{**stream.batch(name, bodies[name], None, ()), "delay_ms": delays[name], "queue": True} for name in bodies]


def _error_text(error: str | BaseException | None) -> bytes | None:
    if error is None:
        return None
    if isinstance(error, BaseException):
        error = "".join(traceback.format_exception_only(type(error), error)).strip()
    if not isinstance(error, str):
        raise TypeError(f"error must be a str or an exception, not {type(error).__name__}")
    return error.replace("\0", "\\0").encode(errors="backslashreplace")


class Job(Hold):
    """A job that this worker has taken. Its visibility timeout is extended until it is settled.

    The end of an `async with` block acknowledges the job. If the block raises, the job is retried, and the exception's text
    is stored with it. A job that is dropped unsettled returns to the queue. Settling raises LostError if another worker has
    received the job meanwhile.
    """

    def __init__(self, call: Call, queue: "Queue", entry: Any, token: int) -> None:
        super().__init__(call.session, queue._owner, f"job {entry.id.decode()}")
        self._call = call
        self._entry = entry
        self._token = token
        self._queue = queue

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

    @property
    def token(self) -> int:
        """The fencing token, which is greater in each later delivery. Pass it to the resource that receives the job's result."""
        return self._token

    async def _settle(self, settlement: dict[str, Any]) -> TransactionResult:
        self._session.check_open()
        call = self._take_call()
        if call is None:
            raise RuntimeError(f"{self._description} is already settled, or an attempt to settle it has failed")
        try:
            return await call.replace("settle_with", settlement, duty=f"settle {self._description}").conclude(read_transaction)
        except RefusedError as error:
            code = await self._fail(error) if settlement["outcome"] == lib.SYNOD_JOB_DONE else error.grpc_code
            if code == stream.MISSING:
                raise LostError(f"{self._description} was lost: its queue or group was deleted") from None
            raise

    async def _fail(self, refusal: RefusedError) -> int:
        """Ends the attempt after a refused acknowledgement, which has consumed the task. Returns the gRPC code of that request."""
        queue = self._queue
        delay_ms = arguments.milliseconds("retry_delay", queue._retry_delay)
        item = _protobuf.encode((1, self._entry.id), (2, self._token), (3, _RETRY), (4, delay_ms), (5, _error_text(refusal) or b""))
        try:
            await self._session.call("/synod.v1.Stream/Settle", (1, queue._name), (2, queue._group), (3, item))
        except (Error, ClosedError) as error:  # the job returns after its visibility timeout
            return int(getattr(error, "grpc_code", 0))
        return 0

    async def ack(
        self,
        *,
        when: Iterable[Compare] = (),
        then: Iterable[Operation] = (),
        otherwise: Iterable[Operation] = (),
        push: Iterable[Push] = (),
    ) -> TransactionResult:
        """Completes the job, whichever branch of the optional transaction runs, and adds the jobs in `push`.

        All of that commits atomically, so exactly once. If the cluster refuses a part, nothing commits, and the job is retried
        as after an exception.
        """
        transaction = transaction_to_c(when, then, otherwise)
        settlement: dict[str, Any] = {"outcome": lib.SYNOD_JOB_DONE}
        if batches := _batches(push):
            settlement["next"] = batches
        if any(transaction.values()):
            return await self._settle({**settlement, "transaction": transaction})
        return dataclasses.replace(await self._settle(settlement), succeeded=True)

    async def retry(self, delay: float | None = None, *, error: str | BaseException | None = None) -> None:
        """Returns the job to the queue, to be delivered again after `delay` seconds (default: the queue's `retry_delay`).

        The first 1,024 bytes of `error` are stored with the job, for `Queue.jobs`.
        """
        delay_ms = arguments.milliseconds("delay", self._queue._retry_delay if delay is None else delay)
        await self._settle({"outcome": lib.SYNOD_JOB_RETRY, "retry_ms": delay_ms, "error": _error_text(error)})

    async def reject(self, *, error: str | BaseException | None = None) -> None:
        """Makes the job a dead letter, which is not delivered again until `Queue.retry_dead`. `error` is as for `retry`."""
        await self._settle({"outcome": lib.SYNOD_JOB_DEAD, "error": _error_text(error)})

    async def __aenter__(self) -> "Self":
        self.check()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        delay = None if isinstance(error, Exception) else 0  # a cancellation is not the job's fault
        await self._leave(error, lambda: self.ack() if error is None else self.retry(delay, error=error))


class Queue:
    """A work queue with at-least-once delivery, from `Connection.queue`. `async for` takes jobs without end."""

    def __init__(
        self, session: Session, owner: object, name: bytes, options: dict[str, Any], retry_delay: float, limit_ms: int | None
    ) -> None:
        self._session = session
        self._owner = owner  # keeps the connection open
        self._name = name
        self._options = options
        self._group: bytes = options["group"] or b"workers"
        self._retry_delay = retry_delay
        self._limit_ms = limit_ms
        self._exists = False

    def __repr__(self) -> str:
        return f"<synod queue {self._name.decode(errors='replace')!r}>"

    async def _create(self) -> None:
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
        """Returns this group's dead letters to the queue, and gives their number."""
        total, after = 0, b""
        while True:
            try:
                numbers, strings = await self._session.call("/synod.v1.Stream/Retry", (1, self._name), (2, self._group), (4, after))
            except RefusedError as error:
                if error.grpc_code == stream.MISSING:
                    return total
                raise
            total += numbers.get(2, 0)
            if not (after := strings.get(3, b"")):
                return total

    async def push(self, body: Data, *, delay: float = 0, dedupe_id: Data | None = None, when: Iterable[Compare] = ()) -> str | None:
        """Adds a job and returns its ID. A job with a `delay` in seconds has no ID yet.

        A second push with the same `dedupe_id` adds nothing within the queue's repeat window (by default 100 seconds).
        That makes a retry after UnknownOutcomeError safe. It raises GuardError unless all comparisons in `when` hold.
        """
        content = arguments.data("body", body)
        repeat_id = None if dedupe_id is None else arguments.nonempty("dedupe_id", dedupe_id)
        if when != ():
            return (await self.push_many([content], delay=delay, dedupe_ids=[repeat_id] if repeat_id else None, when=when))[0]
        options = None
        if repeat_id or delay != 0:
            options = {"delay_ms": arguments.milliseconds("delay", delay), "repeat_id": repeat_id or b""}
        return (await self._session.request(read_bytes, "push", self._name, content, options, writes=True)).decode() or None

    async def push_many(
        self, bodies: Iterable[Data], *, delay: float = 0, dedupe_ids: Iterable[Data] | None = None, when: Iterable[Compare] = ()
    ) -> list[str | None]:
        """Like `push`, but adds up to 4,096 jobs, all or none. They must fit into one request, which has 1.5 MiB by default."""
        jobs = {**stream.batch(self._name, bodies, dedupe_ids, when), "delay_ms": arguments.milliseconds("delay", delay), "queue": True}
        return [job_id or None for job_id in await stream.append(self._session, jobs)]

    async def info(self) -> QueueInfo:
        """Counts this group's jobs. `depth` is the number that are still to be done."""
        found = await stream.describe(self._session, self._name, self._group)
        return QueueInfo(0, 0, 0, 0) if found is None else QueueInfo(found.waiting, found.delayed, found.held, found.dead)

    async def jobs(self, state: JobState | None = None, *, limit: int = 1000) -> list[JobInfo]:
        """Lists this group's jobs that are not done, or those in one `state`, without taking them. Delivered jobs come first."""
        return await list_jobs(self._session, self._name, self._group, state, arguments.integer("limit", limit, 1))

    async def purge(self) -> int:
        """Removes all jobs for all groups, even those that are held or delayed, and returns their number. The settings stay."""
        return await stream.trim(self._session, lib.SYNOD_QUEUE, self._name, None, ())

    async def delete(self) -> bool:
        """Deletes the queue with its jobs and settings, and returns whether it existed."""
        self._exists = False
        return await self._session.request(stream.read_total, "delete_as", lib.SYNOD_QUEUE, self._name, writes=True) > 0

    async def take(self, timeout: float | None = None) -> Job | None:
        """Waits for a job. Returns None after `timeout` seconds; 0 does not wait, and None waits through any outage.

        The cluster ends the wait, so a timeout loses no job. If it does not answer, the call can take the connection's
        timeout longer. It then raises UnavailableError if no member has been reachable for that long.

        If the wait is cancelled, a job that is on its way returns to the queue, and that delivery does not count.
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
            entry, token = await call.reply(_read_delivery)
            if self._limit_ms is not None:
                call.invoke("limit_job", self._limit_ms, arguments.milliseconds("retry_delay", self._retry_delay))
            job = Job(call, self, entry, token)
            return job
        except RefusedError:
            self._exists = False  # it may have been deleted
            raise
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
