"""Loads libsynod, and reads its declarations from synod.h."""

import importlib
import json
import re
from pathlib import Path
from typing import Any

_HERE = Path(__file__).resolve().parent

try:
    _build = json.loads((_HERE / "build.json").read_text(encoding="utf-8"))
except FileNotFoundError:
    raise ImportError(f"{_HERE} is a source tree without libsynod. Run `pip install .` in the root of the repository.") from None

try:
    ffi: Any = importlib.import_module("cffi").FFI()
except ImportError as error:
    raise ImportError("synod requires cffi. Run `pip install cffi` or `apt-get install python3-cffi`.") from error

VERSION: str = _build["version"]

try:
    _header = (_HERE / _build["header"]).read_text(encoding="utf-8")
    ffi.cdef(re.sub(r'(?m)^(#.*|extern "C" \{|\})$', "", _header))
    lib: Any = ffi.dlopen(str(_HERE / _build["library"]))
except OSError as error:
    raise ImportError(
        f"cannot load libsynod: {str(error).partition('.  Additionally')[0]}\n"
        "It needs libssl.so.3, libcrypto.so.3, libnghttp2.so.14 and libprotobuf-c.so.1. On Debian or Ubuntu, run "
        "`apt-get install libssl3 libnghttp2-14 libprotobuf-c1`. If they are installed, reinstall synod from source on this system."
    ) from None

# The parameter names of each function, without the prefix "synod_".
PARAMETERS: dict[str, list[str]] = {
    name: re.findall(r"(\w+)(?:,|$)", parameters) for name, parameters in re.findall(r"(?m)^\w.*?synod_(\w+)\(([^)]*)\);", _header)
}

# cffi resolves names at their first use, with a lock and a parser that survive neither Ctrl-C nor a fork. So use them all now.
for _symbol in dir(lib):
    getattr(lib, _symbol)
for _struct in re.findall(r"(?m)^(struct \w+) \{", _header):
    ffi.typeof(f"{_struct} *")
    ffi.typeof(f"{_struct}[]")
for _type in "char[]", "enum synod_status", "struct synod_task **":
    ffi.typeof(_type)
