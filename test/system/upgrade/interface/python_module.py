"""The installed Python module, as python_probe.py sees it from a process of its own."""
import sys

from .build import HERE, Build, output_of


def collect(build: Build, _recorded: set[str]) -> set[str]:
    path = build.prefix / "lib/python3/dist-packages"
    return set(output_of("env", "-i", f"PYTHONPATH={path}", sys.executable, "-B", HERE / "python_probe.py").splitlines())
