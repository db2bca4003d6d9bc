"""Runs command lines of synod, and notes their exit codes, JSON fields and environment variables."""
import re
import shlex
import signal
import subprocess
from pathlib import Path

import cluster

from . import json_shape
from .build import Build

HAS_SUBCOMMANDS = {"alarm", "archive", "auth", "barrier", "bench", "journal", "lease", "limit", "member", "queue", "role", "shard",
                   "snapshot", "topic", "user"}


class Shell:
    """In a line, {name} stands for values[name], and leading NAME=VALUE words set variables; NAME= unsets one.
    Facts quote the line with its placeholders, so a recorded line must not be edited."""

    def __init__(self, build: Build, endpoint: str, **values: object) -> None:
        self.build = build
        self.directory = build.new_directory("shell")
        self.values = {"synod": build.binary, "dir": self.directory, "endpoint": endpoint, **values}
        self.variables = {"PATH": "/usr/bin:/bin", "TMPDIR": str(self.directory), "SYNOD_ENDPOINTS": endpoint, "SYNOD_TIMEOUT": "30s"}
        self.facts: set[str] = set()
        self.started = 0

    def start(self, line: str, stdin: str = "") -> tuple[subprocess.Popen[bytes], Path]:
        """Returns the process, and the path that its files share apart from their suffixes."""
        self.started += 1
        files = self.directory / str(self.started)
        variables = {**self.variables, "LD_PRELOAD": self.build.getenv_log, "GETENV_LOG": files.with_suffix(".env")}
        words = [word.format(**self.values) for word in shlex.split(line)]
        while words and re.match(r"[A-Z_]+=", words[0]):
            name, _, value = words.pop(0).partition("=")
            variables[name] = value
        command = ["env", "-i", *(f"{name}={value}" for name, value in variables.items() if value), self.build.binary, *words]
        files.with_suffix(".in").write_text(stdin)
        files.with_suffix(".line").write_text(line)
        with (files.with_suffix(".in").open() as given, files.with_suffix(".out").open("w") as out,
              files.with_suffix(".err").open("w") as err):
            return self.build.run.spawn(command, stdin=given, stdout=out, stderr=err), files

    def finish(self, line: str, process: subprocess.Popen[bytes], files: Path) -> tuple[int, str, set[str]]:
        try:
            code = process.wait(90)
        except subprocess.TimeoutExpired:
            process.kill()
            raise cluster.Failure(f"synod {line} did not end within 90 s") from None
        output = files.with_suffix(".out").read_text(errors="replace")
        command, *rest = [word for word in line.split() if not re.match(r"[A-Z_]+=", word)]
        facts = {f"exit {line}: {code}"}
        facts |= {f"env {command}: reads {name}" for name in files.with_suffix(".env").read_text().split()}
        if rest[-1:] == ["env"]:
            facts |= {f"env {command}: sets {name}" for name in re.findall(r"(?m)^(SYNOD_\w+)=", output) if name not in self.variables}
        if "--json" in rest:
            facts |= json_shape.facts(f"{command} {rest[0]}" if command in HAS_SUBCOMMANDS else command, output)
        return code, output, facts

    def run(self, line: str, stdin: str = "") -> str:
        _, output, facts = self.finish(line, *self.start(line, stdin))
        self.facts |= facts
        return output

    def script(self, lines: str) -> None:
        for line in lines.strip().splitlines():
            self.run(line.strip())

    def until(self, line: str, code: int = 0, containing: str = "") -> None:
        """Repeats a line until the cluster has reached a state."""
        last = ""

        def reached() -> bool:
            nonlocal last
            process, files = self.start(line)
            got, output, facts = self.finish(line, process, files)
            last = f"it exited with {got}: {output}{files.with_suffix('.err').read_text()}"
            if got == code and containing in output:
                self.facts |= facts
                return True
            return False
        try:
            cluster.wait_until(f"synod {line} exits with {code}", reached, pause=0.1)
        except cluster.Failure as failure:
            raise cluster.Failure(f"{failure}; {last}") from None

    def interrupt(self, line: str) -> None:
        """For a command that runs until it is stopped: sends SIGTERM after its first line of output."""
        process, files = self.start(line)
        cluster.wait_until(f"output of synod {line}", lambda: "\n" in files.with_suffix(".out").read_text() or process.poll() is not None)
        process.send_signal(signal.SIGTERM)
        self.facts |= {fact for fact in self.finish(line, process, files)[2] if not fact.startswith("exit ")}
