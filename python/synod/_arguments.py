"""Checks the arguments of the typed API, so that a mistake raises TypeError or ValueError before anything is sent."""

import math
import os
from collections.abc import Sequence
from typing import Any, Protocol, TypeAlias

from ._errors import InvalidError
from ._library import native

Data: TypeAlias = str | bytes | bytearray | memoryview
File: TypeAlias = str | os.PathLike[str]

_INT64_MAX = 2**63 - 1
_UINT32_MAX = 2**32 - 1
_ALL_KEYS = {"key": b"\0", "end": b"\0"}  # from the lowest key, with no end


class LeaseLike(Protocol):
    @property
    def id(self) -> int: ...


data = native.data
nonempty = native.nonempty


def text(name: str, value: object) -> bytes | None:
    """For a C string, which ends at its first zero byte."""
    if value is None:
        return None
    result = os.fsencode(value) if isinstance(value, os.PathLike) else data(name, value)
    if b"\0" in result:
        raise ValueError(f"{name} must not contain a zero byte")
    return result


def integer(name: str, value: object, least: int = 0, most: int = _INT64_MAX) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be between {least} and {most}, not {value}")
    return value


def optional(name: str, value: object) -> int:
    """A positive number, or None, which libsynod writes as 0."""
    return 0 if value is None else integer(name, value, 1)


def seconds(name: str, value: object) -> float:
    if not isinstance(value, (int, float)) or isinstance(value, bool):
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
    if not value >= 0:
        raise ValueError(f"{name} must be 0 or more seconds, not {value}")
    return value


def timeout(value: object) -> float | None:
    return None if value is None or value == math.inf else seconds("timeout", value)


def milliseconds(name: str, value: object, most: int = _INT64_MAX) -> int:
    result = seconds(name, value) * 1000
    if result > most:
        raise ValueError(f"{name} must be at most {most // 1000} seconds, not {value}")
    return math.ceil(result)


def ttl(value: object) -> int:
    if (isinstance(value, (int, float)) and value <= 0) or seconds("ttl", value) > _UINT32_MAX:
        raise ValueError(f"ttl must be more than 0 and at most {_UINT32_MAX} seconds, not {value}")
    return math.ceil(seconds("ttl", value))


def lease(value: object) -> int:
    return 0 if value is None else integer("lease", getattr(value, "id", value), -_INT64_MAX - 1)


def permits(count: object, shared: bool) -> int:
    """Returns synod_lock_options.permits."""
    number = integer("permits", count, 1, _UINT32_MAX - 1)
    if shared and number > 1:
        raise ValueError("give either permits or shared, not both")
    return _UINT32_MAX if shared else 0 if number == 1 else number


def keys(key: object, prefix: bool = False, end: object = None) -> dict[str, Any]:
    """Returns a synod_keys."""
    if not isinstance(prefix, bool):
        raise TypeError(f"prefix must be True or False, not {type(prefix).__name__}")
    if end is None:
        return {"key": data("prefix", key) if prefix else nonempty("key", key), "prefix": prefix}
    if prefix:
        raise ValueError("give either prefix or end, not both")
    return {"key": data("start", key), "end": nonempty("end", end)}


def keys_to_delete(key: object, prefix: bool, end: object, all_keys: object) -> dict[str, Any]:
    """Like `keys`, but selects every key only with `all_keys`, so that an empty variable deletes nothing."""
    if not isinstance(all_keys, bool):
        raise TypeError(f"all_keys must be True or False, not {type(all_keys).__name__}")
    selected = keys(key, prefix, end)
    endless = prefix or selected.get("end") == _ALL_KEYS["end"]
    if selected["key"] or not endless:
        return selected
    if not all_keys:
        raise ValueError(f"an empty {'prefix' if prefix else 'start'} selects every key: pass all_keys=True to confirm")
    return dict(_ALL_KEYS)


def config(endpoints: object, request_timeout: object, insecure: object, **texts: object) -> dict[str, Any]:
    """Returns the fields of synod_config that the caller has set."""
    if isinstance(endpoints, Sequence) and not isinstance(endpoints, (str, bytes)):
        endpoints = b",".join(data("an endpoint", one) for one in endpoints)
    if not isinstance(insecure, bool):
        raise TypeError(f"insecure must be True or False, not {type(insecure).__name__}")
    fields: dict[str, Any] = {name: text(name, value) for name, value in {"endpoints": endpoints, **texts}.items() if value is not None}
    for name in fields.keys() & {"cacert", "cert", "key"}:
        if fields[name] and not os.access(fields[name], os.R_OK):  # libsynod would keep retrying
            raise InvalidError(f"cannot read {name} {os.fsdecode(fields[name])!r}: check the path and its permissions")
    if request_timeout is not None:
        fields["timeout_ms"] = milliseconds("timeout", request_timeout, _UINT32_MAX)
        if fields["timeout_ms"] == 0:
            raise ValueError("timeout must be more than 0 seconds")
    return {**fields, "insecure": insecure}
