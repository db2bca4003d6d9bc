"""The connection: keys and transactions, and the source of all other objects."""

import inspect
import weakref
from collections.abc import Generator, Iterable, Sequence
from typing import Any, Self

from .. import _arguments as arguments
from .._arguments import Data, File, LeaseLike
from .._results import (
    Event,
    KeyValue,
    Leader,
    Range,
    TransactionResult,
    read_events,
    read_items,
    read_leaders,
    read_range,
    read_revision,
    read_transaction,
)
from .._session import Session, ignore
from .._transaction import Compare, Operation, Put, transaction_to_c
from .._waiting import LoopAlarm
from ._barrier import Barrier
from ._cache import Cache
from ._group import Group
from ._lease import Lease
from ._lock import Election, Lock
from ._queue import Queue
from ._replica import SNAPSHOT_AFTER, M, Replica
from ._stream import START, checked_id
from ._topic import Topic
from ._watch import Watch

_NO_END = b"\0"


class Connection:
    """A connection to a cluster, from `synod.aio.connect`. Any number of tasks may share it.

    Keys and values are str (encoded as UTF-8) or bytes, and come back as bytes. Times are in seconds. A write that is
    cancelled may or may not be applied.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        weakref.finalize(self, session.begin_close).atexit = False

    @property
    def closed(self) -> bool:
        """True once `close` has been called."""
        return self._session.closed

    @property
    def outage(self) -> float:
        """For how many seconds no member has been reachable, or a watch has been unable to resume; 0.0 otherwise.

        A watch cannot resume while its member is cut off from the others. It keeps trying, and misses no change.
        """
        return float(self._session.invoke("outage_ms", None)) / 1000

    async def close(self) -> None:
        """Releases all locks, leases and jobs, and disconnects. Calls that are still waiting raise."""
        await self._session.close()

    def __await__(self) -> Generator[Any, None, "Connection"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Self":
        try:
            await self._session.request(ignore, "connect")
        except BaseException:
            self._session.begin_close()
            raise
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, GeneratorExit):  # a coroutine that is being closed cannot wait
            self._session.begin_close()
        else:
            await self.close()

    async def _read(self, keys: dict[str, Any], revision: int | None, limit: int | None = None, **flags: bool) -> Range:
        options = {"revision": arguments.optional("revision", revision), "limit": arguments.optional("limit", limit)}
        return await self._session.request(read_range, "get", keys, {**options, **{name: bool(on) for name, on in flags.items()}})

    async def _delete(self, keys: dict[str, Any]) -> int:
        return await self._session.request(lambda reply: int(reply.total), "delete", keys, writes=True)

    async def _grant(self, ttl: float) -> int:
        """Returns the ID of a lease that nobody renews."""
        granted, _ = await self._session.call("/etcdserverpb.Lease/LeaseGrant", (1, arguments.ttl(ttl)))
        return granted[2]

    async def get(self, key: Data, *, revision: int | None = None, stale: bool = False) -> KeyValue | None:
        """Returns the key, or None if it does not exist.

        `revision` reads the past. `stale` lets one member answer without a quorum, possibly with old data.
        """
        options = {"revision": arguments.optional("revision", revision), "stale": bool(stale)} if revision is not None or stale else None
        found = await self._session.request(read_items, "get", arguments.nonempty("key", key), options)
        return found[0] if found else None

    async def get_prefix(
        self, prefix: Data, *, limit: int | None = None, revision: int | None = None, keys_only: bool = False, stale: bool = False
    ) -> Range:
        """Returns the keys that begin with `prefix`. An answer can have at most 64 MiB."""
        return await self._read(arguments.keys(prefix, True), revision, limit, keys_only=keys_only, stale=stale)

    async def get_range(
        self,
        start: Data,
        end: Data | None,
        *,
        limit: int | None = None,
        revision: int | None = None,
        keys_only: bool = False,
        stale: bool = False,
    ) -> Range:
        """Returns the keys from `start` up to but excluding `end`. With None there is no end."""
        keys = arguments.keys(start, end=_NO_END if end is None else end)
        return await self._read(keys, revision, limit, keys_only=keys_only, stale=stale)

    async def count(self, prefix: Data) -> int:
        """Returns the number of keys that begin with `prefix`."""
        return (await self._read(arguments.keys(prefix, True), None, count_only=True)).total

    async def put(self, key: Data, value: Data, *, lease: LeaseLike | int | None = None, ttl: float | None = None) -> int:
        """Sets a key and returns the new revision. The key is deleted when its `lease` ends, or after `ttl` seconds (rounded up)."""
        key, value = arguments.nonempty("key", key), arguments.data("value", value)
        lease_id = 0 if lease is None else arguments.lease(lease)
        if ttl is not None and lease is not None:
            raise ValueError("give either lease or ttl, not both")
        if ttl is not None:
            lease_id = await self._grant(ttl)
        return await self._session.request(read_revision, "put", key, value, lease_id, writes=True)

    async def delete(self, key: Data) -> bool:
        """Deletes a key and returns whether it existed."""
        return await self._delete(arguments.keys(key)) > 0

    async def delete_prefix(self, prefix: Data, *, all_keys: bool = False) -> int:
        """Deletes the keys that begin with `prefix` and returns their number. An empty prefix needs `all_keys`."""
        return await self._delete(arguments.keys_to_delete(prefix, True, None, all_keys))

    async def delete_range(self, start: Data, end: Data | None, *, all_keys: bool = False) -> int:
        """Deletes the keys from `start` up to but excluding `end`, and returns their number.

        With None there is no end, and an empty `start` then needs `all_keys`.
        """
        return await self._delete(arguments.keys_to_delete(start, False, _NO_END if end is None else end, all_keys))

    async def compare_and_swap(
        self, key: Data, expected: Data | KeyValue | None, value: Data, *, lease: LeaseLike | int | None = None
    ) -> bool:
        """Sets a key only if it is as expected, and returns whether it was.

        `expected` is the current value, None for a missing key, or a result of `get` if the key must not have changed since.
        """
        if expected is None:
            condition = Compare.missing(key)
        elif isinstance(expected, KeyValue):
            condition = Compare.mod_revision(key, "==", expected.mod_revision)
        else:
            condition = Compare.value(key, "==", expected)
        return (await self.transaction(when=[condition], then=[Put(key, value, lease=lease)])).succeeded

    async def transaction(
        self, *, when: Iterable[Compare] = (), then: Iterable[Operation] = (), otherwise: Iterable[Operation] = ()
    ) -> TransactionResult:
        """Atomically runs `then` if all comparisons in `when` hold, or else `otherwise`."""
        return await self._session.request(read_transaction, "txn", transaction_to_c(when, then, otherwise), writes=True)

    def watch(
        self,
        key: Data,
        *,
        prefix: bool = False,
        end: Data | None = None,
        revision: int | None = None,
        existing: bool = False,
        previous: bool = False,
    ) -> Watch[Event]:
        """Yields every change of a key, a prefix or a range, once and in order.

        It starts now, at `revision`, or, with `existing`, by yielding the current keys. `previous` fills `Event.previous`.
        It raises CompactedError if the history that it needs is gone.
        """
        options = {"revision": arguments.optional("revision", revision), "existing": bool(existing), "before": bool(previous)}
        return Watch(self._session.start("watch", arguments.keys(key, prefix, end), options), self, read_events, begun=False)

    def lease(self, ttl: float = 10) -> Lease:
        """Grants a lease. It expires `ttl` seconds (rounded up) after this process stops renewing it."""
        self._session.check_open()
        return Lease(self._session, self, arguments.ttl(ttl))

    def lock(
        self, name: Data, *, ttl: float = 10, timeout: float | None = None, value: Data = b"", permits: int = 1, shared: bool = False
    ) -> Lock:
        """Returns a lock that is not yet acquired. It uses the keys below `name` and a slash, as `etcdctl lock` does.

        If the holder dies, the lock is free after `ttl` seconds. `timeout` limits the wait for it; None waits forever,
        also through an outage. A waiter whose lease expires meanwhile goes to the end of the queue.
        `permits` makes it a semaphore. `shared` acquires it as a reader, alongside other readers. etcd supports neither.
        `value` names the holder in listings (default: the host name and process ID).
        """
        self._session.check_open()
        options: dict[str, Any] = {"ttl_s": arguments.ttl(ttl), "permits": arguments.permits(permits, shared)}
        if holder := arguments.data("value", value):
            options["value"] = holder
        return Lock(self._session, self, arguments.nonempty("name", name), options, arguments.timeout(timeout))

    def election(self, name: Data, value: Data, *, ttl: float = 10, timeout: float | None = None) -> Election:
        """Returns a candidacy. Acquiring it waits until this candidate leads, and publishes `value`. Releasing it resigns."""
        self._session.check_open()
        options = {"value": arguments.data("value", value), "ttl_s": arguments.ttl(ttl)}
        return Election(self._session, self, arguments.nonempty("name", name), options, arguments.timeout(timeout))

    async def leader(self, name: Data) -> Leader | None:
        """Returns the current leader of an election, or None."""
        leaders = await self._session.request(read_leaders, "leader", arguments.nonempty("name", name))
        return leaders[0] if leaders else None

    def observe(self, name: Data) -> Watch[Leader]:
        """Yields the leader of an election, and again whenever the leader or its value changes. It may skip short terms."""
        return Watch(self._session.start("observe", arguments.nonempty("name", name)), self, read_leaders, begun=True)

    def queue(
        self, name: Data, *, group: str = "workers", consumer: str | None = None, retry_delay: float = 1, time_limit: float | None = None
    ) -> Queue:
        """Returns a queue, which is created at its first use. etcd has no queues.

        Each `group` receives each job. `consumer` names this worker in listings (default: the host name and process ID).
        A job that fails is delivered again after `retry_delay` seconds. A job that is not settled within `time_limit` seconds
        fails, and this worker loses it.
        """
        self._session.check_open()
        arguments.milliseconds("retry_delay", retry_delay)
        options = {"group": arguments.text("group", group), "consumer": arguments.text("consumer", consumer)}
        limit_ms = None if time_limit is None else arguments.milliseconds("time_limit", time_limit)
        if limit_ms == 0:
            raise ValueError("time_limit must be more than 0 seconds")
        return Queue(self._session, self, arguments.nonempty("name", name), options, retry_delay, limit_ms)

    def topic(self, name: Data) -> Topic:
        """Returns a topic, which is created at its first publish. etcd has no topics."""
        self._session.check_open()
        return Topic(self._session, self, arguments.nonempty("name", name))

    def cache(self, prefix: Data) -> Cache:
        """Loads the keys that begin with `prefix`, at most 64 MiB, and keeps this copy current."""
        return Cache(self._session, self, arguments.data("prefix", prefix))

    def group(self, name: Data) -> Group:
        """Returns a group of processes. Its members are the keys below `name` and a slash, so store nothing else there."""
        self._session.check_open()
        return Group(self, self._session, arguments.nonempty("name", name))

    def barrier(self, name: Data, parties: int, *, party: Data | None = None, ttl: float = 10) -> Barrier:
        """Returns a barrier for so many `parties`. It uses the key `name` and those below it. etcd has no barriers.

        Arrivals under the same `party` name count once (default: a unique name). If this process dies while it waits, its
        arrival counts for another `ttl` seconds.
        """
        self._session.check_open()
        options = {"party": b"" if party is None else arguments.nonempty("party", party), "ttl_s": arguments.ttl(ttl)}
        return Barrier(self, self._session, arguments.nonempty("name", name), arguments.integer("parties", parties, 1, 2**32 - 1), options)

    def replicate(self, name: Data, machine: M, *, after: str | None = None, snapshot_after: int = SNAPSHOT_AFTER) -> Replica[M]:
        """Makes `machine` a replica of the state machine `name`, which uses the keys and topics below `name` and a slash.

        The machine starts from the current snapshot. One that stores its own state can pass the ID of its last command as
        `after` instead. A snapshot is taken when the log exceeds `snapshot_after` bytes and the last snapshot's size, or
        earlier if space is short.
        """
        self._session.check_open()
        for method in "apply", "snapshot", "restore":
            found = getattr(machine, method, None)
            if not callable(found) or inspect.iscoroutinefunction(found):
                raise TypeError(f"a state machine needs the method {method}(), which must not be async; see synod.StateMachine")
        position = START if after is None else checked_id("after", after)
        least = arguments.integer("snapshot_after", snapshot_after, 1)
        return Replica(self, self._session, arguments.nonempty("name", name), machine, position, least)


def connect(
    endpoints: str | Sequence[str] | None = None,
    *,
    user: str | None = None,
    password: str | None = None,
    cacert: File | None = None,
    cert: File | None = None,
    key: File | None = None,
    insecure: bool = False,
    timeout: float | None = None,
) -> Connection:
    """Connects to a cluster and logs in. Use it with `async with` or `await`. The arguments are those of `synod.connect`."""
    config = arguments.config(endpoints, timeout, insecure, user=user, password=password, cacert=cacert, cert=cert, key=key)
    return Connection(Session(config, LoopAlarm))
