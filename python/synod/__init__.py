"""A client for Synod and etcd: keys, transactions, watches, leases, locks, elections and queues.

    with synod.connect("10.0.0.1,10.0.0.2,10.0.0.3") as db:
        with db.lock("deploy") as lock:
            db.transaction(when=[lock.fence], then=[synod.Put("version", "2")])

`synod.aio.connect` is the same for asyncio. `Client` and `Task` expose libsynod's C functions directly.
"""

from . import aio
from ._blocking import Connection, Election, Job, Lease, Lock, Queue, Watch, connect
from ._errors import (
    AuthenticationError,
    BusyError,
    ClosedError,
    CompactedError,
    Error,
    ForkError,
    InvalidError,
    LostError,
    NotAppliedError,
    PermissionDeniedError,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
)
from ._library import VERSION as _VERSION
from ._library import ffi, lib
from ._results import Event, KeyValue, Leader, OperationResult, Range, TransactionResult
from ._tasks import Client, Task
from ._transaction import Compare, Delete, Get, Put

__version__ = _VERSION

__all__ = [
    "AuthenticationError",
    "BusyError",
    "Client",
    "ClosedError",
    "CompactedError",
    "Compare",
    "Connection",
    "Delete",
    "Election",
    "Error",
    "Event",
    "ForkError",
    "Get",
    "InvalidError",
    "Job",
    "KeyValue",
    "Leader",
    "Lease",
    "Lock",
    "LostError",
    "NotAppliedError",
    "OperationResult",
    "PermissionDeniedError",
    "Put",
    "Queue",
    "Range",
    "RefusedError",
    "Task",
    "TransactionResult",
    "UnavailableError",
    "UnknownOutcomeError",
    "Watch",
    "aio",
    "connect",
    "ffi",
    "lib",
]

# Tracebacks, help() and pickles show the public names.
for _package, _names, _values in (__name__, __all__, globals()), (aio.__name__, aio.__all__, vars(aio)):
    for _name in _names:
        if isinstance(_values[_name], type):
            _values[_name].__module__ = _package
