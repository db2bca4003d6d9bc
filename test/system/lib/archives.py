"""Runs `synod archive` for tests."""
from __future__ import annotations

import json
import os
import pathlib
import subprocess
import time
from typing import Any

import cluster
import etcd_api as api
import production


def now_ms() -> int:
    return int(time.time() * 1000)


def bad_machine(run: cluster.Run, **faults: str) -> dict[str, str]:
    """The variables for a process that has the given faults of bad_machine.c."""
    library = os.path.join(run.folder, "bad_machine.so")
    if not os.path.exists(library):
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, f"{cluster.LIB}/bad_machine.c"], check=True)
    return {"LD_PRELOAD": library, **faults,
            "ASAN_OPTIONS": f"{os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"}


def wrong_clock(run: cluster.Run, path: os.PathLike[str] | str) -> dict[str, str]:
    """The variables for a process whose clock set_clock changes."""
    return bad_machine(run, BAD_CLOCK=os.fspath(path))


def start_member(run: cluster.Run, variables: dict[str, str], **options: Any) -> cluster.Cluster:
    """A cluster of one member that has these variables, and the run's profile."""
    made: cluster.Cluster = run.cluster(size=1, **options)
    made.server = ["env", *(f"{name}={value}" for name, value in variables.items()), *run.server]
    made.start()
    return made


def set_clock(path: os.PathLike[str], error_seconds: int) -> None:
    beside = pathlib.Path(f"{path}.next")
    beside.write_text(str(error_seconds), encoding="utf-8")
    beside.rename(path)


class Archive:
    """An encrypted archive in the run's folder, or at `location` with the given --s3-* flags."""

    def __init__(self, run: cluster.Run, name: str = "archive", location: str | None = None, flags: tuple[str, ...] = ()) -> None:
        self.run, self.name = run, name
        self.location = location or os.path.join(run.folder, name)
        self.key_file = os.path.join(run.folder, f"{name}.key")
        self.flags = ["--key-file", self.key_file, *flags]
        self.started = 0
        subprocess.run([run.binary, "archive", "keygen", self.key_file], check=True, stdout=subprocess.DEVNULL)

    def command(self, action: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.run.binary, "archive", action, self.location, *self.flags, *arguments], text=True,
                              capture_output=True, env=self.run.environment(), cwd=self.run.folder, timeout=300, check=False)

    def histories(self) -> list[dict[str, Any]]:
        """From `list --json`; none if the archive cannot be read yet."""
        output = self.command("list", "--json").stdout
        return list(json.loads(output)["histories"]) if output else []

    def newest(self) -> dict[str, Any]:
        return (self.histories() or [{"history": 0, "bases": [], "verified_ms": 0}])[-1]

    def wait_covered(self, time_ms: int | None = None) -> dict[str, Any]:
        """Returns the newest history once it reaches that time, by default the present."""
        wanted = now_ms() + 1 if time_ms is None else time_ms
        history: dict[str, Any] = cluster.wait_until(
            f"{self.name} covers {wanted}", lambda: (found := self.newest()).get("to_ms", 0) >= wanted and found, pause=0.1)
        return history

    def follow(self, endpoints: list[str], *flags: str, variables: dict[str, str] | None = None) -> Archiver:
        return Archiver(self, endpoints, *flags, variables=variables)


class Archiver:
    """`synod archive run`. Unless the flags say otherwise, it flushes every 100 ms, and every 600 ms when idle."""

    def __init__(self, archive: Archive, endpoints: list[str], *flags: str, variables: dict[str, str] | None = None) -> None:
        run = archive.run
        archive.started += 1
        self.archive = archive
        self.log_path = os.path.join(run.folder, f"{archive.name}-{archive.started}.log")
        self.url = f"http://127.0.0.1:{run.take_ports(1)[0]}"
        if api.SECURED.get(endpoints[0]):
            flags = (*run.profile.client_flags(production.ROOT), *flags)  # reading the log needs the root role
        with open(self.log_path, "wb") as log:
            self.process = run.spawn([run.binary, "archive", "run", archive.location, *archive.flags, "--flush-interval=100ms",
                                      "--endpoints", ",".join(endpoints), "--listen-metrics-url", self.url, *flags], stderr=log,
                                     env={**run.environment(), **(variables or {})})

    def log(self) -> str:
        with open(self.log_path, encoding="utf-8") as file:
            return file.read()

    def wait_logged(self, words: str, times: int = 1) -> None:
        cluster.wait_until(f"{self.log_path} says {words!r}", lambda: self.log().count(words) >= times)

    def metrics(self) -> dict[str, float]:
        lines = cluster.http_get(self.url + "/metrics", 30)[1].splitlines()
        return {line.split()[0]: float(line.split()[1]) for line in lines if line.startswith("synod_")}

    def stop(self) -> int:
        """Makes it flush and exit. Returns the exit code."""
        self.process.terminate()
        return int(self.process.wait(60))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
