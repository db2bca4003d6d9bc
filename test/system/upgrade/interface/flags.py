"""Commands and their flags: what the parser accepts. Every probe ends in --help, so no command runs."""
import json
import re
import subprocess
from typing import Any

from .build import Build

# Subcommands with their own flags.
NESTED = ["bench engines", "bench lock", "bench queue", "bench topic",
          "archive keygen", "archive run", "archive list", "archive verify", "archive export", "archive retire"]
SAMPLES = ["text", "2", "2s", "10000"]  # the first that a flag accepts shows the kind of its value


def help_of(build: Build, command: str, *flags: str) -> dict[str, Any] | None:
    """None if the parser rejects the flags, or if the last of them takes --help=json as its value."""
    done = subprocess.run([build.binary, *command.split(), *flags, "--help=json", "--help"],
                          env={}, stdin=subprocess.DEVNULL, capture_output=True, timeout=120, check=False)
    return json.loads(done.stdout) if done.returncode == 0 and done.stdout.startswith(b"{") else None


def usable_form(build: Build, command: str, name: str, default: str = "") -> set[str]:
    forms = [f"--{name}", *(f"--{name}={value}" for value in [*SAMPLES, default] if value)]
    return next(({f"flag {command}: {form}"} for form in forms if help_of(build, command, form)), set())


def discover(build: Build, command: str, listed: list[dict[str, Any]]) -> set[str]:
    facts = set()
    for flag in listed:
        facts |= usable_form(build, command, flag["name"], flag["default"])
        facts |= {f"flag {command}: --{flag['name']}={choice}" for choice in flag["choices"]}
    if command == "serve":  # it also accepts flags and aliases of etcd that --help omits
        declared = build.candidates("src/cli/serve", r'(?:\{|\.alias = )"([a-z0-9-]+)"')
        for name in declared - {flag["name"] for flag in listed}:
            facts |= usable_form(build, command, name)
    return facts


def commands_to_probe(build: Build, recorded: set[str]) -> set[str]:
    commands = {fact.removeprefix("command ") for fact in recorded if fact.startswith("command ")}
    return commands | build.candidates("src/cli", r'(?:\.command = |options_spec \w+ = \{\s*)"([a-z-]+)"') | set(NESTED)


def collect(build: Build, recorded: set[str]) -> set[str]:
    facts = set()
    for command in commands_to_probe(build, recorded):
        if described := help_of(build, command):
            facts.add(f"command {command}")
            facts |= {f"default {command}: --{flag['name']}={flag['default']}" for flag in described["flags"] if flag["default"]}
            if build.discover:
                facts |= discover(build, command, described["flags"])
    for fact in recorded - facts:
        if (flag := re.fullmatch(r"flag ([^:]+): (.*)", fact)) and help_of(build, flag[1], flag[2]):
            facts.add(fact)
    return facts
