"""Owns libsynod's client and its tasks, and makes them safe to use from any thread.

libsynod's own thread does the network I/O and renews leases. One Python thread per session, the dispatcher, wakes those
who wait for a reply, and frees the client at the end.

Invariant: a C pointer is used only under the session's lock, and only by calls that do not block. So no thread can free a
task that another one reads, and Ctrl-C always finds the interpreter in control.
"""

import atexit
import ctypes
import os
import select
import sys
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any, TypeVar

from . import _protobuf
from ._convert import bytes_from_c, call_c, call_into, from_c, to_c
from ._errors import ClosedError, Error, ForkError, UnknownOutcomeError, error_from_c, log
from ._library import ffi, lib
from ._waiting import Alarm, Waiters

T = TypeVar("T")

_linux: Any = os  # older type stubs lack eventfd
_DEFAULT_TIMEOUT_MS = 5000  # libsynod's
_DRAIN_POLL = 0.02  # seconds
_open_sessions: set["Session"] = set()


class NoMoreReplies(Exception):
    """The task has delivered all its replies."""


def ignore(_reply: Any) -> bool:
    """Reads a reply whose content does not matter."""
    return True


def _readable(descriptor: int, timeout: float | None) -> bool:
    """eventlet removes poll(), and makes select() yield to other green threads. The real select() fails above descriptor 1023."""
    if not hasattr(select, "poll"):
        return bool(select.select([descriptor], [], [], timeout)[0])
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    return bool(poller.poll(None if timeout is None else timeout * 1000))


class Session:
    """A `struct synod`. `config` holds fields of `struct synod_config`; the environment supplies the rest."""

    def __init__(self, config: dict[str, Any], new_alarm: Callable[[], Alarm]) -> None:
        config = {**vars(from_c(lib.synod_environment())), **config, "thread": True}
        keep: list[Any] = []
        settings = to_c(ffi.typeof("struct synod_config *"), config, keep)
        self.timeout: float = (settings[0].timeout_ms or _DEFAULT_TIMEOUT_MS) / 1000
        self.new_alarm = new_alarm
        self.lock = threading.RLock()
        self.closed = False
        self.waiters: dict[Any, Waiters] = {}  # by task pointer
        self.pinned: set[Call] = set()  # locks, leases and writes that outlive the user's references
        self.detached: set[Call] = set()  # requests that run to their end without a waiter
        self.duties: weakref.WeakSet[Call] = weakref.WeakSet()  # releases and acknowledgements in flight
        self.closes_at_exit = False
        self._pid = os.getpid()
        self._finished = False
        self._closers = Waiters(new_alarm)
        self._thread = threading.Thread(target=self._dispatch, name="synod-dispatcher", daemon=True)
        self.event_fd = _linux.eventfd(0, _linux.EFD_CLOEXEC | _linux.EFD_NONBLOCK)
        error = ffi.new("struct synod_error *")
        self.handle = lib.synod_open(settings, error) or None
        try:
            if self.handle is None:
                raise error_from_c(error)
            self._thread.start()
        except Exception:
            lib.synod_close(self.handle or ffi.NULL)
            os.close(self.event_fd)
            raise
        _open_sessions.add(self)

    @property
    def forked(self) -> bool:
        return os.getpid() != self._pid

    def check_process(self) -> None:
        """Call this before taking the lock, which a thread of the parent may have held at the fork."""
        if self.forked:
            raise ForkError("this connection belongs to the parent process; connect again after a fork")

    def check_open(self) -> None:
        self.check_process()
        if self.closed:
            raise ClosedError("the connection is closed")

    def invoke(self, name: str, *arguments: object) -> Any:
        """Calls synod_NAME(client, ...)."""
        self.check_process()
        with self.lock:
            self.check_open()
            return call_c(name, self.handle, *arguments)

    def start(self, name: str, *arguments: object) -> "Call":
        """Starts the task synod_NAME(client, ...)."""
        self.check_process()
        call = Call(self)
        with self.lock:
            self.check_open()
            call_into(call.slot, name, [self.handle], arguments)
            call.register()
        return call

    async def request(self, read: Callable[[Any], T], name: str, *arguments: object, writes: bool = False) -> T:
        """Runs a task that has one reply."""
        call = self.start(name, *arguments)
        try:
            return await (call.outcome(read) if writes else call.reply(read))
        finally:
            call.end()

    async def call(self, method: str, *fields: tuple[int, int | bytes]) -> tuple[dict[int, int], dict[int, bytes]]:
        """Calls a gRPC method that may safely be repeated. See `_protobuf` for the fields and the result."""
        request = _protobuf.encode(*fields)
        reply = await self.request(lambda one: bytes_from_c(one.bytes), "call", method, request, lib.SYNOD_CALL_REPEATABLE, writes=True)
        return _protobuf.decode(reply)

    def check_reachable(self) -> None:
        """Raises UnavailableError if an outage has lasted for a whole timeout."""
        error = ffi.new("struct synod_error *")
        if self.invoke("outage_ms", error) >= self.timeout * 1000:
            raise error_from_c(error)

    def begin_close(self) -> None:
        if self.forked or self.closed:
            return
        with self.lock:
            self.closed = True
            if self.handle is not None:
                _linux.eventfd_write(self.event_fd, 1)

    async def close(self) -> None:
        """Returns when everything held has been released, or libsynod has given up."""
        self.begin_close()
        # A finalizer or a signal handler must not wait for the code that it has interrupted.
        interrupts = threading.current_thread() is self._thread or self.lock._is_owned()  # type: ignore[attr-defined]
        if not self.forked and not interrupts and not sys.is_finalizing():
            await self._closers.until(lambda: self._finished or None)

    def close_after_interpreter(self) -> None:
        """Keeps the session usable for exit handlers and finalizers. A C exit handler then releases what is held."""
        if self.forked:
            return
        with self.lock:
            if not self.closed:
                self.closes_at_exit = True
                _open_sessions.discard(self)
                function, handle = (ctypes.c_void_p(int(ffi.cast("uintptr_t", one))) for one in (lib.synod_close, self.handle))
                ctypes.CDLL(None)["__cxa_atexit"](function, handle, None)

    def join(self) -> None:
        self._thread.join()

    def _deliver(self, timeout: float | None) -> None:
        if _readable(self.event_fd, timeout):
            _linux.eventfd_read(self.event_fd)
        # The pointer is only a key here: another thread may have freed the task already.
        while task := lib.synod_notified(self.handle):
            if waiters := self.waiters.get(task):
                waiters.wake()

    def _dispatch(self) -> None:
        try:
            while not self.closed:
                self._deliver(None)
            deadline = time.monotonic() + self.timeout
            while (self.detached or self.duties) and time.monotonic() < deadline:
                self._deliver(_DRAIN_POLL)
        finally:
            self._free()

    def _free(self) -> None:
        with self.lock:
            self.closed = True
            handle, self.handle = self.handle, None
        for waiters in self.waiters.copy().values():
            waiters.wake()
        if not self.closes_at_exit:
            lib.synod_close(handle)
            os.close(self.event_fd)
        self.pinned.clear()
        _open_sessions.discard(self)
        self._finished = True
        self._closers.wake()


class Call:
    """A `struct synod_task`. It ends with its last reference."""

    def __init__(self, session: Session, duty: str | None = None) -> None:
        """A task with a `duty`, such as "release the lock", runs to its end even if nobody waits for it."""
        self.session = session
        self.slot: list[Any] = []  # the pointer, until it is freed. NULL is valid: its reply is SYNOD_NO_MEMORY
        self.waiters = Waiters(session.new_alarm)
        self._duty = duty
        self._in_use = False
        self.ended = False

    def register(self) -> None:
        """Lets the dispatcher find the waiters, once `slot` is filled."""
        self.session.waiters[self.slot[0]] = self.waiters

    @property
    def handle(self) -> Any:
        return None if self.ended or self.session.handle is None or not self.slot else self.slot[0]

    def use(self, action: Callable[[Any], T]) -> T:
        """Runs `action` on the task's pointer. A signal handler that ends the task meanwhile takes effect afterwards."""
        self.session.check_process()
        with self.session.lock:
            if self._in_use:
                raise RuntimeError("reentrant call: a signal handler used an object that it had interrupted")
            try:
                self._in_use = True
                if self.handle is None:
                    raise ClosedError("the connection is closed" if self.session.closed else "the task has ended")
                return action(self.slot[0])
            finally:
                self._in_use = False
                if self.ended:
                    self._free()

    def poll(self, read: Callable[[Any], T]) -> T | None:
        """Returns `read` of the next reply, or raises the failure. If there is none yet, it asks for a wake-up."""

        def take(handle: Any) -> T | None:
            reply = lib.synod_wait(handle, 0)
            if reply.status == lib.SYNOD_OK:
                return read(reply[0])
            if reply.status == lib.SYNOD_PENDING:
                lib.synod_notify(handle, self.session.event_fd)
                return None
            if reply.status == lib.SYNOD_DONE:
                raise NoMoreReplies
            raise error_from_c(reply)

        return self.use(take)

    async def next(self, read: Callable[[Any], T], timeout: float | None) -> T | None:
        return await self.waiters.until(lambda: self.poll(read), timeout)

    async def reply(self, read: Callable[[Any], T]) -> T:
        result = await self.next(read, None)
        assert result is not None
        return result

    async def outcome(self, read: Callable[[Any], T]) -> T:
        """Waits for the reply to a write."""
        try:
            return await self.reply(read)
        except ClosedError:
            raise UnknownOutcomeError("the connection was closed before the write was answered") from None

    def replace(self, name: str, *arguments: object, duty: str | None = None) -> "Call":
        """Calls synod_release or synod_settle, which free this task and return another."""

        def consume(handle: Any) -> Call:
            successor = Call(self.session, duty)
            try:
                call_into(successor.slot, name, map(list.pop, [self.slot]), arguments)
            finally:
                if successor.slot:
                    self.ended = True
                    self.session.waiters.pop(handle, None)
                    successor.register()
                    if duty is not None:
                        self.session.duties.add(successor)
                else:  # an argument was wrong
                    self.slot = [handle]
            return successor

        return self.use(consume)

    async def conclude(self, read: Callable[[Any], T]) -> T:
        """Like `outcome`, but the request goes on in the background if the wait is cancelled or interrupted."""
        try:
            result = await self.outcome(read)
        except Error:
            self.end()
            raise
        except BaseException:
            self._detach()
            raise
        self.end()
        return result

    def _detach(self) -> None:
        def look() -> None:
            try:
                if self.poll(ignore) is None:
                    return
            except (Error, ClosedError) as error:
                if not self.ended:
                    log.warning("could not %s: %s", self._duty, error)
            except NoMoreReplies:
                pass
            self.waiters.callbacks.discard(look)
            self.end()

        self.session.detached.add(self)
        self.waiters.callbacks.add(look)
        look()

    def end(self) -> None:
        """Frees the task. libsynod releases its lock, lease or job in the background."""
        self.ended = True
        self.session.detached.discard(self)
        self.session.duties.discard(self)
        if not self.slot or self.session.handle is None or self.session.forked:
            return
        with self.session.lock:
            if not self._in_use:
                self._free()

    def _free(self) -> None:
        if self.slot and self.session.handle is not None:
            self.session.waiters.pop(self.slot[0], None)
            list(map(lib.synod_end, map(list.pop, [self.slot])))  # in one step, as in call_into
        self.session.pinned.discard(self)
        self.waiters.wake()

    def __del__(self) -> None:
        if "ended" not in vars(self):  # __init__ was interrupted
            return
        if self._duty is not None and self.handle is not None and not self.session.forked:
            self._detach()
        else:
            self.end()


@atexit.register
def _close_all() -> None:
    """Releases locks, leases and jobs, so that others need not wait for them to expire."""
    sessions = [session for session in _open_sessions.copy() if not session.forked]
    for session in sessions:
        session.begin_close()
    for session in sessions:
        session.join()
