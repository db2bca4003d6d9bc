"""What queues and topics have in common: both are streams."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from .. import _arguments as arguments
from .._arguments import Data
from .._errors import BusyError, NotAppliedError, RefusedError
from .._library import lib
from .._session import Session
from .._transaction import Compare, transaction_to_c

START = "0-0"  # the ID before all entries

# gRPC codes
MISSING = 5
FULL = 8
_GUARD_FAILED = 10


class GuardError(RefusedError):
    """A comparison in `when` did not hold, so nothing was changed. With a fence, its lock or election is lost."""

    grpc_code = _GUARD_FAILED


class ConflictError(NotAppliedError):
    """The topic's last ID was not `if_last`, so nothing was published. Read the new entries, and decide again."""

    status = "SYNOD_BUSY"


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of a topic. Redis clients can add several `fields`, and `body` is empty then."""

    id: str
    body: bytes
    fields: dict[bytes, bytes]


def read_entries(reply: Any) -> list[Entry]:
    return [Entry(one.id.decode(), one.body, {field.name: field.value for field in one.fields or ()}) for one in reply.entries or ()]


def _read_ids(reply: Any) -> list[str]:
    return [(one.id or b"").decode() for one in reply.entries or ()]


def order(entry_id: str) -> tuple[int, int]:
    """Returns a value that sorts as the entries do. The IDs' text does not."""
    milliseconds, _, sequence = entry_id.partition("-")
    return int(milliseconds), int(sequence)


def checked_id(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be an entry's ID as a str, not {type(value).__name__}")
    milliseconds, _, sequence = value.partition("-")
    if not (value.isascii() and milliseconds.isdigit() and sequence.isdigit()):
        raise ValueError(f"{name} must be an entry's ID such as '1798169443120-0', or {START!r} for the start, not {value!r}")
    return value


def _listed(name: str, values: object) -> list[bytes]:
    if isinstance(values, (str, bytes, bytearray, memoryview)) or not isinstance(values, Iterable):
        raise TypeError(f"{name} must be a list, not {type(values).__name__}")
    return [arguments.data(f"each of {name}", value) for value in values]


def guards(when: Iterable[Compare]) -> list[Any]:
    return list(transaction_to_c(when, (), ())["when"])


def batch(name: bytes, bodies: Iterable[Data], dedupe_ids: Iterable[Data] | None, when: Iterable[Compare]) -> dict[str, Any]:
    """Returns a synod_batch."""
    contents = _listed("bodies", bodies)
    if len(contents) > lib.SYNOD_BATCH_MAX:
        raise ValueError(f"one call can add at most {lib.SYNOD_BATCH_MAX} entries, not {len(contents)}; split them")
    result = {"name": name, "bodies": contents, "count": len(contents), "when": guards(when)}
    if dedupe_ids is not None:
        result["repeat_ids"] = repeat_ids = [arguments.nonempty("a dedupe ID", one) for one in _listed("dedupe_ids", dedupe_ids)]
        if len(repeat_ids) != len(contents):
            raise ValueError(f"there are {len(contents)} bodies, but {len(repeat_ids)} dedupe_ids; give one for each")
    return result


def specific(error: RefusedError) -> RefusedError:
    return GuardError(str(error)) if error.grpc_code == _GUARD_FAILED else error


async def append(session: Session, entries: dict[str, Any]) -> list[str]:
    """Adds a synod_batch, and returns the IDs."""
    if not entries["count"]:
        session.check_open()
        return []
    try:
        return await session.request(_read_ids, "append", entries, writes=True)
    except BusyError as error:
        raise ConflictError(str(error)) from None
    except RefusedError as error:
        raise specific(error) from None


async def describe(session: Session, name: bytes, group: bytes | None = None) -> Any:
    """Returns a copy of the synod_stream, or None if the name is unused."""
    found = await session.request(lambda reply: reply.streams or [], "describe", name, {"group": group})
    return found[0] if found else None


def read_total(reply: Any) -> int:
    return int(reply.total)


async def trim(session: Session, kind: int, name: bytes, upto: str | None, when: Iterable[Compare]) -> int:
    conditions = guards(when)
    try:
        return await session.request(read_total, "trim_as", kind, name, upto, conditions, len(conditions), writes=True)
    except RefusedError as error:
        if error.grpc_code == MISSING:
            return 0
        raise specific(error) from None
