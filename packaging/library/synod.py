"""libsynod for Python, read from its header: synod_NAME(client, ...) is Client.NAME(...), and
synod_NAME(task, ...) is Task.NAME(...). Options are keywords, other structures dictionaries.

    with synod.Client(endpoints="10.0.0.1,10.0.0.2") as db, db.lock("reloader", ttl_s=5) as lock:
        print(lock.wait().token)
        for reply in db.watch({"key": "config/", "prefix": True}, existing=True):
            print([(pair.key, pair.value) for pair in reply.pairs])
"""
import pathlib
import re
import types

import cffi

_prefix = pathlib.Path(__file__).resolve().parents[3]
ffi = cffi.FFI()
ffi.cdef(re.sub(r'(?m)^(#.*|extern "C" \{|\})$', "", (_prefix / "@CMAKE_INSTALL_INCLUDEDIR@/synod.h").read_text()))
lib = ffi.dlopen(str(_prefix / "@CMAKE_INSTALL_LIBDIR@/libsynod.so.@PROJECT_VERSION@"))


class Error(Exception):
    """`status` is "SYNOD_UNKNOWN", "SYNOD_LOST" and so on."""

    def __init__(self, failure):
        super().__init__(ffi.string(failure.message).decode(errors="replace"))
        self.status = ffi.string(ffi.cast("enum synod_status", failure.status))


def _to_c(kind, value, keep):
    value = value.encode() if isinstance(value, str) else getattr(value, "__dict__", value)
    if kind.kind == "pointer":
        if value is None:
            return ffi.NULL
        items = value if isinstance(value, bytes) else [_to_c(kind.item, one, keep) for one in (value if isinstance(value, list) else [value])]
        keep.append(ffi.new(f"{kind.item.cname}[]", items))
        return keep[-1]
    if kind.kind != "struct":
        return 0 if value is None else value
    fields = dict(kind.fields)
    if isinstance(value, bytes):
        value = {"key": value} if "key" in fields else {"data": value, "size": len(value)}
    counts = {f"{name}_count": len(one) for name, one in value.items() if f"{name}_count" in fields}
    keep.append(ffi.new(f"{kind.cname} *", {**counts, **{name: _to_c(fields[name].type, one, keep) for name, one in value.items()}}))
    return keep[-1][0]


def _from_c(value, count=None):
    if not isinstance(value, ffi.CData):
        return value
    kind = ffi.typeof(value)
    if kind.cname == "struct synod_bytes":
        return ffi.unpack(value.data, value.size)
    if kind.kind == "struct":
        count = getattr(value, "count", getattr(value, "fields_count", None))
        return types.SimpleNamespace(**{name: _from_c(getattr(value, name), count) for name, _ in kind.fields})
    if not value or kind.cname == "char *":
        return ffi.string(value) if value else None
    return _from_c(value[0]) if count is None else [_from_c(value[i]) for i in range(count)]


class _Handle:
    handle = client = None

    def _live(self):
        return self.handle is not None and (self.client is None or self.client.handle is not None)

    def __getattr__(self, name):
        function = getattr(lib, f"synod_{name}" if name != "any" else name)  # it would give a task two owners
        kinds = ffi.typeof(function).args[1:]

        def call(*arguments, **options):
            if not self._live():
                raise ValueError("the client or task is closed")
            keep = []
            arguments += (options or None,) * (len(arguments) < len(kinds) or bool(options))
            result = function(self.handle, *(_to_c(*pair, keep) for pair in zip(kinds, arguments, strict=True)))
            if name in ("close", "end", "finish", "release", "settle"):
                self.handle = None
            return Task(self.client or self, result) if ffi.typeof(function).result.cname == "struct synod_task *" else result
        return call

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self._live():
            (self.end if self.client else self.close)()

    __del__ = __exit__


class Client(_Handle):
    """Keywords are those of struct synod_config, on top of the environment. It has a thread."""

    def __init__(self, **config):
        keep, error = [], ffi.new("struct synod_error *")
        config = {**vars(_from_c(lib.synod_environment())), **config, "thread": True}
        self.handle = lib.synod_open(_to_c(ffi.typeof("struct synod_config *"), config, keep), error) or None
        if self.handle is None:
            raise Error(error)


class Task(_Handle):
    """It ends with its last reference: keep that of a lock, a lease or a job."""

    def __init__(self, client, handle):
        self.client, self.handle = client, handle

    def wait(self, timeout_ms=None):
        """A copy of the next reply; None if there is none in time, or no more. A failure is raised."""
        while True:  # in slices, for Ctrl-C
            reply = self.__getattr__("wait")(200 if timeout_ms is None else timeout_ms)
            if reply.status > lib.SYNOD_DONE:
                raise Error(reply)
            if reply.status != lib.SYNOD_PENDING or timeout_ms is not None:
                return _from_c(reply[0]) if reply.status == lib.SYNOD_OK else None

    def __iter__(self):
        return iter(self.wait, None)
