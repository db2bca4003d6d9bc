"""The comparisons and operations that make up a transaction."""

from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass
from typing import Any, Literal, TypeAlias

from . import _arguments as arguments
from ._arguments import Data, LeaseLike
from ._library import lib

Relation: TypeAlias = Literal["==", "!=", "<", ">"]
Target: TypeAlias = Literal["value", "version", "create_revision", "mod_revision", "lease"]

_RELATIONS = {"==": lib.SYNOD_EQUAL, "!=": lib.SYNOD_NOT_EQUAL, "<": lib.SYNOD_LESS, ">": lib.SYNOD_GREATER}
_TARGETS = {name: getattr(lib, f"SYNOD_IF_{name.upper()}") for name in ("value", "version", "create_revision", "mod_revision", "lease")}


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition of a transaction, such as `Compare.value("state", "==", "ready")`.

    The numbers of a missing key are 0. Any comparison of a missing key's value is false.
    """

    key: Data
    target: Target
    relation: Relation
    operand: Data | int

    @classmethod
    def value(cls, key: Data, relation: Relation, value: Data) -> "Compare":
        """Compares the key's value, byte by byte."""
        return cls(key, "value", relation, value)

    @classmethod
    def version(cls, key: Data, relation: Relation, version: int) -> "Compare":
        """Compares the number of puts since the key was created."""
        return cls(key, "version", relation, version)

    @classmethod
    def create_revision(cls, key: Data, relation: Relation, revision: int) -> "Compare":
        """Compares the revision at which the key was created."""
        return cls(key, "create_revision", relation, revision)

    @classmethod
    def mod_revision(cls, key: Data, relation: Relation, revision: int) -> "Compare":
        """Compares the revision of the key's last change."""
        return cls(key, "mod_revision", relation, revision)

    @classmethod
    def lease(cls, key: Data, relation: Relation, lease: LeaseLike | int | None) -> "Compare":
        """Compares the ID of the key's lease."""
        return cls(key, "lease", relation, arguments.lease(lease))

    @classmethod
    def exists(cls, key: Data) -> "Compare":
        """Holds if the key exists."""
        return cls.version(key, ">", 0)

    @classmethod
    def missing(cls, key: Data) -> "Compare":
        """Holds if the key does not exist."""
        return cls.version(key, "==", 0)


@dataclass(frozen=True, slots=True)
class Get:
    """Reads a key, all keys with a prefix, or the keys from `key` up to but excluding `end`."""

    key: Data
    _: KW_ONLY
    prefix: bool = False
    end: Data | None = None
    limit: int | None = None


@dataclass(frozen=True, slots=True)
class Put:
    """Sets a key, optionally under a lease."""

    key: Data
    value: Data
    _: KW_ONLY
    lease: LeaseLike | int | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """Deletes a key, all keys with a prefix, or the keys from `key` up to but excluding `end`. An empty prefix needs `all_keys`."""

    key: Data
    _: KW_ONLY
    prefix: bool = False
    end: Data | None = None
    all_keys: bool = False


Operation: TypeAlias = Get | Put | Delete


def _comparison(compare: object) -> dict[str, Any]:
    if not isinstance(compare, Compare):
        raise TypeError(f"`when` takes synod.Compare objects, not {type(compare).__name__}")
    if compare.relation not in _RELATIONS:
        raise ValueError(f"the relation must be one of {', '.join(_RELATIONS)}, not {compare.relation!r}")
    if compare.target not in _TARGETS:
        raise ValueError(f"the target must be one of {', '.join(_TARGETS)}, not {compare.target!r}")
    fields = {"keys": arguments.keys(compare.key), "target": _TARGETS[compare.target], "relation": _RELATIONS[compare.relation]}
    if compare.target == "value":
        return {**fields, "value": arguments.data("value", compare.operand)}
    return {**fields, "number": arguments.integer(compare.target, compare.operand, -(2**63))}


def _operation(operation: object) -> dict[str, Any]:
    if isinstance(operation, Put):
        value, lease = arguments.data("value", operation.value), arguments.lease(operation.lease)
        return {"verb": lib.SYNOD_PUT, "keys": arguments.keys(operation.key), "value": value, "lease": lease}
    if not isinstance(operation, (Get, Delete)):
        raise TypeError(f"an operation must be synod.Get, synod.Put or synod.Delete, not {type(operation).__name__}")
    if isinstance(operation, Delete):
        keys = arguments.keys_to_delete(operation.key, operation.prefix, operation.end, operation.all_keys)
        return {"verb": lib.SYNOD_DELETE, "keys": keys}
    keys = arguments.keys(operation.key, operation.prefix, operation.end)
    return {"verb": lib.SYNOD_GET, "keys": keys, "get": {"limit": arguments.optional("limit", operation.limit)}}


def transaction_to_c(when: Iterable[Compare], then: Iterable[Operation], otherwise: Iterable[Operation]) -> dict[str, Any]:
    """Returns a synod_transaction."""
    for name, given in ("when", when), ("then", then), ("otherwise", otherwise):
        if not isinstance(given, Iterable):
            raise TypeError(f"`{name}` must be a list, not {type(given).__name__}")
    return {"when": list(map(_comparison, when)), "then": list(map(_operation, then)), "otherwise": list(map(_operation, otherwise))}
