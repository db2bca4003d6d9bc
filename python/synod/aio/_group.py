"""Group membership. A member is the key GROUP/MEMBER under a lease."""

import contextlib
import types
from collections.abc import Generator, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

from .. import _arguments as arguments
from .._arguments import Data
from .._errors import ClosedError, CompactedError, Error, LostError, RefusedError, UnavailableError, log
from .._results import KeyValue, read_events, read_grant
from .._session import Call, Session, ignore
from .._transaction import Compare, Put
from .._waiting import Waiters
from ._background import Background
from ._cache import Mirror, Views

if TYPE_CHECKING:
    from ._connection import Connection

_RETRY_PAUSE = 1  # seconds


@dataclass(frozen=True, slots=True)
class GroupView:
    """The members of a group at one revision: their names, in the order in which they joined, and their values."""

    revision: int
    members: Mapping[str, bytes]


class Membership:
    """One member's presence in a group, from `Group.join`. It joins again whenever its lease is lost or its key deleted.

    `await` or `async with` joins. The end of the block leaves.
    """

    def __init__(self, db: "Connection", session: Session, key: bytes, value: bytes, ttl: int) -> None:
        self._db = db
        self._session = session
        self._key = key
        self._value = value
        self._ttl = ttl
        self._waiters = Waiters(session.new_alarm)
        self._lease: Call | None = None
        self._next_lease: Call | None = None  # while its key moves to that one
        self._changes: Call | None = None  # of its key
        self._has_read_key = False
        self._lease_id = 0
        self._replaced = False
        self._joined = False
        self._left = False

    def __repr__(self) -> str:
        return f"<synod member {self._key.decode(errors='replace')!r}>"

    @property
    def present(self) -> bool:
        """True while it is in the group and, by this machine's clock, its lease cannot have expired. Sends no request.

        It becomes false once this process hears that another has joined under the same name.
        """
        self._session.check_process()
        with self._session.lock:
            lease = self._lease
            if self._left or self._session.closed or lease is None or self._has_dropped_out() or self._replaced:
                return False
            return bool(lease.invoke("held_ms") > 0)

    def _watch(self) -> Call:
        if self._changes is not None:
            self._changes.end()
        self._changes = self._session.start("watch", arguments.keys(self._key, False, None), {"existing": True})
        self._changes.waiters.callbacks.add(self._waiters.wake)
        self._has_read_key = False
        return self._changes

    def _key_has_lease(self, changes: Call) -> bool:
        """Reads what has become of its key, and notes whether another process has it."""
        while (events := changes.poll(read_events)) is not None:
            if events or not self._has_read_key:  # a later reply without events only reports progress
                holder = events[-1].lease if events and not events[-1].deleted else None
                if holder is None:
                    return False
                self._has_read_key, self._replaced = True, holder != self._lease_id
        return True

    def _has_dropped_out(self) -> bool:
        with self._session.lock:
            if self._lease is None or self._changes is None:
                return True
            with contextlib.suppress(Error):
                self._lease.poll(ignore)
                try:
                    listed = self._key_has_lease(self._changes)
                except (CompactedError, UnavailableError):
                    listed = self._key_has_lease(self._watch())
                if listed:
                    return False
            self._changes.end()
            self._changes = None
            self._waiters.wake()
            return True

    async def _write_key(self, lease: int) -> bool:
        """Returns whether it has the key. Only the first join takes it from another member."""
        if not self._joined:
            await self._db.put(self._key, self._value, lease=lease)
            return True
        put = Put(self._key, self._value, lease=lease)
        for holder in (self._lease_id, None):  # in this order, because the previous lease can expire in between
            if (await self._db.transaction(when=[Compare.lease(self._key, "==", holder)], then=[put])).succeeded:
                return True
        return False

    async def _enter(self) -> None:
        """The previous lease ends only after the key has moved to the new one, so that the others see no needless absence."""
        lease = self._session.start("lease", self._ttl)
        unused: Call | None = lease
        try:
            grant = await lease.reply(read_grant)
            with self._session.lock:
                if self._left:
                    return
                self._next_lease = lease
            has_key = await self._write_key(grant.lease)
            lease.waiters.callbacks.add(self._waiters.wake)
            with self._session.lock:
                self._watch()
                unused, self._lease, self._next_lease = self._lease, lease, None
                self._lease_id, self._replaced = grant.lease, not has_key
        finally:
            if unused is not None:
                unused.end()

    async def _stay(self) -> None:
        try:
            while await self._waiters.until(lambda: self._left or self._has_dropped_out() or None) and not self._left:
                try:
                    await self._enter()
                except RefusedError as error:
                    if not self._left:
                        log.warning("%r cannot join its group again, and keeps trying: %s", self, error)
                except Error:
                    pass  # `Connection.outage` reports it
                await self._waiters.until(lambda: self._left or None, _RETRY_PAUSE)
        finally:
            if self._left:
                self._abandon()

    def _abandon(self) -> None:
        with self._session.lock:
            calls, self._lease, self._changes = (self._lease, self._changes), None, None
        for call in filter(None, calls):
            call.end()

    async def leave(self) -> None:
        """Leaves the group. A second call does nothing. If it raises, the member is removed when its lease expires."""
        self._session.check_process()
        with self._session.lock:
            self._left = True
            leases, self._lease, self._next_lease = (self._next_lease, self._lease), None, None
            self._waiters.wake()
            if self._session.closed:
                return
            releases = [lease.replace("release", duty=f"remove {self!r}") for lease in leases if lease and not lease.ended]
        for release in releases:
            with contextlib.suppress(LostError):
                await release.conclude(ignore)

    def __await__(self) -> Generator[Any, None, "Membership"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Self":
        if self._left:
            raise ClosedError("this member has left; call join() again")
        if not self._joined:
            await self._enter()
            self._joined = True
            Background(self._session, "synod-member", self._stay)
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._session.forked:
            return
        if isinstance(error, (KeyboardInterrupt, GeneratorExit)):  # these must not wait
            self._left = True
            self._abandon()
            self._waiters.wake()
            return
        try:
            await self.leave()
        except (Error, ClosedError) as failure:
            log.warning("%r is removed only when its lease expires: %s", self, failure)


class Group:
    """The processes that are alive under one name, from `Connection.group`."""

    def __init__(self, db: "Connection", session: Session, name: bytes) -> None:
        self._db = db
        self._session = session
        self._prefix = name + b"/"

    def __repr__(self) -> str:
        return f"<synod group {self._prefix[:-1].decode(errors='replace')!r}>"

    def _view(self, items: Iterable[KeyValue], revision: int) -> GroupView:
        ordered = sorted(items, key=lambda item: item.create_revision)
        members = {item.key[len(self._prefix) :].decode(errors="backslashreplace"): item.value for item in ordered}
        return GroupView(revision, types.MappingProxyType(members))

    def join(self, member: str, value: Data = b"", *, ttl: float = 10) -> Membership:
        """Joins under the name `member`, with a `value` such as an address. It replaces an earlier member of that name.

        If this process dies, the member is removed after `ttl` seconds (rounded up).
        """
        self._session.check_open()
        key = self._prefix + arguments.nonempty("member", member)
        return Membership(self._db, self._session, key, arguments.data("value", value), arguments.ttl(ttl))

    async def view(self) -> GroupView:
        """Returns the current members."""
        found = await self._db.get_prefix(self._prefix)
        return self._view(found, found.revision)

    def views(self) -> Views[GroupView]:
        """Yields the current members, and again after each change."""
        mirror = Mirror(self._session, self._prefix)
        return Views(mirror, self._db, lambda view: self._view(view.values(), view.revision), shared=False)
