"""The immutable results, and how they are copied out of a synod_reply."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from ._convert import bytes_from_c


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key with its value. `version` counts the puts since its creation. `lease` is a lease ID, or None."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int | None


@dataclass(frozen=True, slots=True)
class Event(KeyValue):
    """A key as it was after a change at `mod_revision`. `previous` is set only if the watch asks for it."""

    deleted: bool
    previous: KeyValue | None


@dataclass(frozen=True, slots=True)
class Range:
    """Keys in ascending order. `total` counts all matches, ignoring the limit. `revision` is the store's."""

    items: tuple[KeyValue, ...]
    total: int
    revision: int

    def __iter__(self) -> Iterator[KeyValue]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    def __getitem__(self, index: int) -> KeyValue:
        return self.items[index]


@dataclass(frozen=True, slots=True)
class OperationResult:
    """One operation of a transaction: the `items` that a Get read, and the `count` of keys read or deleted."""

    items: tuple[KeyValue, ...]
    count: int


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """True if all comparisons held. `results` has one entry for each operation of the branch that ran."""

    succeeded: bool
    revision: int
    results: tuple[OperationResult, ...]

    def __bool__(self) -> bool:
        return self.succeeded


@dataclass(frozen=True, slots=True)
class Leader:
    """The winner of an election: the value that it has proclaimed, its fencing token, and its key."""

    value: bytes
    token: int
    key: bytes


@dataclass(frozen=True, slots=True)
class Grant:
    """The first reply of a lock or a lease."""

    key: bytes
    token: int
    lease: int
    ttl: int


def _fields(pair: Any) -> tuple[bytes, bytes, int, int, int, int | None]:
    return bytes_from_c(pair.key), bytes_from_c(pair.value), pair.create_revision, pair.mod_revision, pair.version, pair.lease or None


def _items(reply: Any) -> tuple[KeyValue, ...]:
    return tuple(KeyValue(*_fields(reply.pairs[i])) for i in range(reply.count))


def read_range(reply: Any) -> Range:
    return Range(_items(reply), reply.total, reply.revision)


def read_events(reply: Any) -> list[Event]:
    pairs = (reply.pairs[i] for i in range(reply.count))
    return [Event(*_fields(pair), pair.deleted, KeyValue(*_fields(pair.before)) if pair.before else None) for pair in pairs]


def read_leaders(reply: Any) -> list[Leader]:
    return [Leader(item.value, item.create_revision, item.key) for item in _items(reply)]


def read_transaction(reply: Any) -> TransactionResult:
    results = tuple(OperationResult(_items(reply.results[i]), reply.results[i].total) for i in range(reply.count))
    return TransactionResult(reply.succeeded, reply.revision, results)


def read_grant(reply: Any) -> Grant:
    return Grant(bytes_from_c(reply.bytes), reply.token, reply.lease, reply.ttl_s)
