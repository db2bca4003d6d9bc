"""Topics and their followers."""

import collections
import contextlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from .. import _arguments as arguments
from .. import _protobuf
from .._arguments import Data
from .._errors import ClosedError, CompactedError, Error, LostError, RefusedError
from .._library import lib
from .._session import Session
from .._transaction import Compare
from . import _stream as stream
from ._feed import Feed
from ._stream import START, Entry


class GapError(CompactedError):
    """Entries of a topic were removed before this reader got them. A follower goes on with the next entry that is kept."""


class RewoundError(LostError):
    """A restore or recovery of the cluster took back entries that this reader has. Rebuild what was derived from them."""


@dataclass(frozen=True, slots=True)
class TopicInfo:
    """The number of entries that a topic keeps, their `size` in bytes, and the ID of the last entry that it ever had."""

    length: int
    size: int
    last_id: str


def _read_page(reply: Any) -> tuple[list[Entry], bool]:
    return stream.read_entries(reply), bool(reply.gap)


class Follower(Feed[Entry]):
    """An iterator over a topic's entries, from `Topic.follow`: each once and in order. It survives member failures.

    It raises GapError where entries were removed unread, and RewoundError if the cluster took back entries that it has read.
    """

    def __init__(self, session: Session, owner: object, name: bytes, after: str) -> None:
        super().__init__(session, owner)
        self._name = name.decode(errors="replace")
        self._call = session.start("follow", name, after)
        self._entries: collections.deque[Entry] = collections.deque()  # of one reply
        self._gap = False  # before those entries
        self._begun = False

    @property
    def outage(self) -> float:
        """For how many seconds it has been out of touch with the cluster, so that entries may be waiting; 0.0 otherwise."""
        return float(self._session.invoke("outage_ms", None)) / 1000

    def _receive(self) -> bool | None:
        with self._session.lock:
            try:
                page = self._call.poll(_read_page)
            except LostError as error:
                raise RewoundError(f"topic {self._name!r}: {str(error).removeprefix('lost: ')}") from None
            if page is None:
                return None
            self._entries.extend(page[0])
            self._gap, self._begun = page[1], True
            return True

    def _pop(self) -> Entry | None:
        self._session.check_open()
        with self._session.lock:
            if self._closed:
                raise ClosedError("the follower is closed")
            while not self._entries and not self._gap:
                if not self._receive():
                    return None
            if self._gap:
                self._gap = False
                raise GapError(f"entries of topic {self._name!r} were removed unread, or it never had this follower's position")
            return self._entries.popleft()

    def _take_arrived(self, enough: int) -> list[Entry]:
        """Returns the entries that need no wait. A gap or a failure is left for the next `get`."""
        entries: list[Entry] = []
        with self._session.lock, contextlib.suppress(Error):
            while len(entries) < enough and (self._entries or self._gap or self._receive()) and not self._gap:
                entries += self._entries
                self._entries.clear()
        return entries

    async def _begin(self) -> None:
        await self._call.waiters.until(lambda: self._begun or self._receive())

    async def _next(self, timeout: float | None) -> Entry | None:
        return self._pop() or await self._call.until(self._pop, timeout)

    def _end(self) -> None:
        self._call.end()


class Topic:
    """A log whose readers all see the same entries in the same order, from `Connection.topic`."""

    def __init__(self, session: Session, owner: object, name: bytes) -> None:
        self._session = session
        self._owner = owner  # keeps the connection open
        self._name = name
        self._description = f"topic {name.decode(errors='replace')!r}"

    def __repr__(self) -> str:
        return f"<synod {self._description}>"

    async def publish(self, body: Data, *, if_last: str | None = None, when: Iterable[Compare] = (), dedupe_id: Data | None = None) -> str:
        """Adds an entry and returns its ID.

        It raises ConflictError unless the topic's last ID is `if_last` ("0-0": it never had an entry), and GuardError unless all
        comparisons in `when` hold. For `dedupe_id`, see `Queue.push`.
        """
        dedupe_ids = None if dedupe_id is None else [dedupe_id]
        return (await self.publish_many([arguments.data("body", body)], if_last=if_last, when=when, dedupe_ids=dedupe_ids))[0]

    async def publish_many(
        self, bodies: Iterable[Data], *, if_last: str | None = None, when: Iterable[Compare] = (), dedupe_ids: Iterable[Data] | None = None
    ) -> list[str]:
        """Like `publish`, but adds up to 4,096 consecutive entries, all or none. They must fit into one request."""
        entries = stream.batch(self._name, bodies, dedupe_ids, when)
        if if_last is not None:
            entries["if_last"] = stream.checked_id("if_last", if_last)
        return await stream.append(self._session, entries)

    def follow(self, after: str | None = None) -> Follower:
        """Yields the entries after the ID `after`, and waits for more. None starts at the oldest entry that is kept."""
        return Follower(self._session, self._owner, self._name, "" if after is None else stream.checked_id("after", after))

    async def read(self, after: str | None = None, *, limit: int = 1000) -> list[Entry]:
        """Returns the next entries after the ID `after`, without waiting. Only an empty list means that there are no more.

        None starts at the oldest entry that is kept. It raises GapError and RewoundError as a follower does.
        """
        start = "" if after is None else stream.checked_id("after", after)
        most = arguments.integer("limit", limit, 1, 2**32 - 1)
        try:
            entries, gap = await self._session.request(_read_page, "read", self._name, start, most)
        except LostError as error:
            raise RewoundError(f"{self._description}: {str(error).removeprefix('lost: ')}") from None
        except RefusedError as error:
            if error.grpc_code != stream.MISSING:
                raise
            entries, gap = [], after not in (None, START)
        if gap and after is not None:
            raise GapError(f"entries of {self._description} after {after} were removed, or it never had that ID")
        return entries

    async def info(self) -> TopicInfo:
        """Returns the topic's current state. One that does not exist is empty, and its last ID is "0-0"."""
        found = await stream.describe(self._session, self._name)
        return TopicInfo(0, 0, START) if found is None else TopicInfo(found.length, found.size, found.last_id.decode())

    async def configure(self, *, max_length: int | None = None, max_bytes: int | None = None, max_age: float | None = None) -> None:
        """Changes the given limits, beyond which the oldest entries are removed. `max_age` is in seconds. 0 means none, as at first."""
        limits = {
            (2, b"max_length"): None if max_length is None else arguments.integer("max_length", max_length),
            (3, b"max_bytes"): None if max_bytes is None else arguments.integer("max_bytes", max_bytes),
            (4, b"max_age_ms"): None if max_age is None else arguments.milliseconds("max_age", max_age),
        }
        given = {field: value for field, value in limits.items() if value is not None}
        settings = _protobuf.encode(*((number, value) for (number, _), value in given.items()))
        changes = [(7, name) for _, name in given]
        await self._session.call("/synod.v1.Stream/Configure", (1, self._name), (2, settings), (6, True), *changes, (8, lib.SYNOD_TOPIC))

    async def trim(self, upto: str | None = None, *, when: Iterable[Compare] = ()) -> int:
        """Removes the entries up to and including the ID `upto`, or all, and returns their number. `when` guards it like a publish."""
        last = None if upto is None else stream.checked_id("upto", upto)
        return await stream.trim(self._session, lib.SYNOD_TOPIC, self._name, last, when)

    async def delete(self) -> bool:
        """Deletes the topic with its entries and limits, and returns whether it existed."""
        return await self._session.request(stream.read_total, "delete_as", lib.SYNOD_TOPIC, self._name, writes=True) > 0
