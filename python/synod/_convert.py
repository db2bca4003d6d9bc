"""Converts between Python values and the structures of synod.h."""

import functools
import types
from collections.abc import Iterable, Sequence
from typing import Any

from ._library import PARAMETERS, ffi, lib

_NEVER_NULL = {"held", "path"}  # parameters that libsynod reads without a check


@functools.cache
def fields_of(kind: Any) -> dict[str, Any]:
    """Maps the field names of a structure to their types. Other types have no fields."""
    return {name: field.type for name, field in kind.fields} if kind.kind == "struct" else {}


def _pointer_to_c(kind: Any, value: Any, keep: list[Any]) -> Any:
    if value is None:
        return ffi.NULL
    if kind.item.cname == "char":
        if not isinstance(value, bytes):
            raise TypeError(f"expected str or bytes, not {type(value).__name__}")
        items: Any = value
    else:
        items = [to_c(kind.item, one, keep) for one in (value if isinstance(value, (list, tuple)) else [value])]
    keep.append(ffi.new(f"{kind.item.cname}[]", items))
    return keep[-1]


def _struct_to_c(kind: Any, value: Any, keep: list[Any]) -> Any:
    fields = fields_of(kind)
    if isinstance(value, bytes) and "data" in fields:
        value = {"data": value, "size": len(value)}
    elif isinstance(value, bytes) and "prefix" in fields:
        value = {"key": value}
    if not isinstance(value, dict):
        wanted = "str or bytes" if "data" in fields or "prefix" in fields else "a dictionary"
        raise TypeError(f"expected {wanted}, not {type(value).__name__}")
    for name in value.keys() - fields.keys():
        raise TypeError(f"{kind.cname} has no field {name!r}; it has {', '.join(fields)}")
    members = {name: to_c(fields[name], one, keep) for name, one in value.items()}
    for name in fields:
        counter = "size" if name == "data" else f"{name}_count"
        if counter in fields:
            given = value.get(name)
            length = 0 if given is None else len(members[name]) - (name == "data")
            if name != "data":
                members.setdefault(counter, length)
            if not 0 <= members.get(counter, 0) <= length:
                raise ValueError(f"{counter} exceeds the length of {name}, which is {length}")
    keep.append(ffi.new(f"{kind.cname} *", members))
    return keep[-1][0]


def to_c(kind: Any, value: Any, keep: list[Any]) -> Any:
    """Returns `value` as the C type `kind`. The result borrows from `keep`."""
    if isinstance(value, ffi.CData):
        return value
    if isinstance(value, str):
        value = value.encode()
    elif isinstance(value, (bytearray, memoryview)):
        value = bytes(value)
    elif not isinstance(value, int):
        value = getattr(value, "__dict__", value)
    if kind.kind == "pointer":
        return _pointer_to_c(kind, value, keep)
    if kind.kind == "struct":
        return _struct_to_c(kind, value, keep)
    return 0 if value is None else value


def call_into(results: list[Any], name: str, handles: Iterable[Any], arguments: Sequence[object]) -> None:
    """Appends synod_NAME(handle, ...) to `results`, for the one handle in `handles`.

    No Python code runs between taking the handle and storing the result, so Ctrl-C cannot make a task lose its owner.
    """
    function = getattr(lib, f"synod_{name}")
    keep: list[Any] = []
    converted = []
    for parameter, kind, value in zip(PARAMETERS[name][1:], ffi.typeof(function).args[1:], arguments, strict=True):
        converted.append([to_c(kind, value, keep)])
        if parameter in _NEVER_NULL and (value is None or value in ([], ())):
            raise TypeError(f"{name}() requires `{parameter}`")
    results.extend(map(function, handles, *converted))


def call_c(name: str, handle: Any, *arguments: object) -> Any:
    """Calls synod_NAME(handle, ...) with converted arguments."""
    results: list[Any] = []
    call_into(results, name, [handle], arguments)
    return results[0]


def bytes_from_c(value: Any) -> bytes:
    return bytes(ffi.unpack(value.data, value.size))


def from_c(value: Any, count: int | None = None) -> Any:
    """Returns a deep copy in which structures are namespaces and arrays are lists."""
    if not isinstance(value, ffi.CData):
        return value
    kind = ffi.typeof(value)
    if kind.cname == "struct synod_bytes":
        return bytes_from_c(value)
    if kind.kind == "struct":
        count = getattr(value, "count", getattr(value, "fields_count", None))
        return types.SimpleNamespace(**{name: from_c(getattr(value, name), count) for name in fields_of(kind)})
    if not value or kind.cname == "char *":
        return ffi.string(value) if value else None
    return from_c(value[0]) if count is None else [from_c(value[i]) for i in range(count)]
