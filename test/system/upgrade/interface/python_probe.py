"""Prints the public names and signatures of the module synod, and the environment variables that the library reads."""
import importlib
import inspect
import os
from collections.abc import Callable, Iterator
from typing import Any

PROTOCOLS = {"__init__", "__enter__", "__exit__", "__iter__"}
HANDLES = {"struct synod *": "Client", "struct synod_task *": "Task"}
SETTINGS = ["ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "PASSWORD", "TIMEOUT", "COMMAND_TIMEOUT"]


def signature_facts(name: str, function: Callable[..., object]) -> Iterator[str]:
    """One fact for each parameter, so that a new optional parameter is an addition."""
    parameters = list(inspect.signature(function).parameters.values())
    variadic = {inspect.Parameter.VAR_POSITIONAL: "*args", inspect.Parameter.VAR_KEYWORD: "**keywords"}
    yield f"function {name}: {sum(one.default is one.empty and one.kind not in variadic for one in parameters)} required parameters"
    for position, one in enumerate(parameters):
        place = "keyword" if one.kind == one.KEYWORD_ONLY else f"parameter {position}"
        yield f"function {name}: " + (variadic.get(one.kind) or f"{place} {one.replace(annotation=one.empty)}")


def declared_facts(module: Any) -> Iterator[str]:
    for name, value in vars(module).items():
        if name.startswith("_") or inspect.ismodule(value):
            continue
        yield f"name {name}"
        if inspect.isfunction(value):
            yield from signature_facts(name, value)
        elif inspect.isclass(value):
            yield from (f"class {name}: is a {base.__name__}" for base in value.__mro__[1:-1] if not base.__name__.startswith("_"))
            for member, function in inspect.getmembers(value, inspect.isfunction):
                if member in PROTOCOLS or not member.startswith("_"):
                    yield from signature_facts(f"{name}.{member}", function)


def generated_facts(module: Any) -> Iterator[str]:
    """The methods that the module derives from synod.h."""
    for symbol in dir(module.lib):
        function, method = getattr(module.lib, symbol), symbol.removeprefix("synod_")
        arguments = module.ffi.typeof(function).args if callable(function) else ()
        if arguments and (owner := HANDLES.get(arguments[0].cname)) and hasattr(object.__new__(getattr(module, owner)), method):
            yield f"method {owner}.{method}: {len(arguments) - 1} arguments"


def error_facts(module: Any) -> Iterator[str]:
    try:
        module.Client(endpoints="no-such-scheme://")
    except module.Error as error:
        yield from (f"attribute Error.{name}: {value!r} for a malformed endpoint" for name, value in vars(error).items())


def environment_facts(module: Any) -> Iterator[str]:
    for variable in (prefix + setting for prefix in ("SYNOD_", "ETCDCTL_") for setting in SETTINGS):
        os.environ[variable] = "2s"
        config = module.lib.synod_environment()
        yield from (f"env {variable}: sets {field}" for field in dir(config) if getattr(config, field))
        del os.environ[variable]


if __name__ == "__main__":
    synod = importlib.import_module("synod")
    for collector in (declared_facts, generated_facts, error_facts, environment_facts):
        for fact in collector(synod):
            print(fact)
