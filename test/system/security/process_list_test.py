#!/usr/bin/python3
"""A password on the command line is overwritten in the process list, and still works."""
import contextlib
import os
import pathlib
import socket
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

SECRET = "s3:cr=t"
# Each command waits for a server that never answers. None of the SECRET may remain, but the last column must.
LINES = [
    ("get k --user ann:{secret} --endpoints {server}", "--user ann:"),
    ("get k -user=ann:{secret} --endpoints={server}", "-user=ann:"),
    ("get k --user ann --password {secret} --endpoints {server}", "--user ann --password"),
    ("get k --password={secret} --password {secret} --user=ann --endpoints {server}", "--user=ann"),
    ("user add ann:{secret} --endpoints {server}", "add ann:"),
    ("user --endpoints {server} passwd -- ann:{secret}", "--endpoints {server} passwd"),
    ("user add --no-password ann --user root:{secret} --endpoints={server}", "--no-password ann"),
    ("limit set --user ann --writes 1 --user root:{secret} --endpoints {server}", "--user ann"),
    ("archive run archive --no-encryption --user ann:{secret} --endpoints {server}", "run archive"),
    ("make-mirror {server} --dest-user ann --dest-password {secret} --endpoints {server}", "make-mirror {server}"),
    ("make-mirror {server} --dest-user ann:{secret} --endpoints {server}", "--dest-user ann:"),
    ("import {server} --source-user ann:{secret} --source-password {secret} --endpoints {server}", "import {server}"),
    ("import zookeeper {server} --digest ann:{secret},bob:{secret} --endpoints {server}", "--digest ann:"),
    ("shard split a/ --to {server} --to-user ann:{secret} --to-password={secret} --endpoints {server}", "--to {server}"),
    ("bench queue --redis redis://ann:{secret}@{server} --endpoints {server}", "@{server}"),
    ("lock l --endpoints {server} -- synod user add ann:{secret} --password {secret}", "synod user add ann:"),
]


def listed(pid):
    return pathlib.Path(f"/proc/{pid}/cmdline").read_text(encoding="utf-8").replace("\0", " ")


def is_hidden(line):
    return not any(part in line for part in SECRET.split(":"))


def waiting_commands(run, check):
    for words, kept in LINES:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            silent.settimeout(60)
            server = f"127.0.0.1:{silent.getsockname()[1]}"
            command = run.spawn([run.binary, *words.format(secret=SECRET, server=server).split()],
                                env={**run.environment(), "SYNOD_TIMEOUT": "60s"})
            with contextlib.closing(silent.accept()[0]):
                line = listed(command.pid)
                command.kill()
        check(words, is_hidden(line) and kept.format(server=server) in line, line)


def running_commands(run, check):
    member = run.cluster(size=1, extra=["--bcrypt-cost=4", "--discovery-password", SECRET]).start().members[0]
    check("a member", is_hidden(listed(member.process.pid)), listed(member.process.pid))
    endpoints = ["--endpoints", member.endpoint, "--timeout=60s"]
    for words in (f"user add root:{SECRET}", "user grant root root", "auth enable"):
        subprocess.run([run.binary, *words.split(), *endpoints], check=True, stdout=subprocess.DEVNULL)
    holder = run.spawn([run.binary, "lock", "l", f"--user=root:{SECRET}", *endpoints, "--", "sh", "-c", 'echo $PPID "$@"; read -r _',
                        "sh", "--password", SECRET], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    guard, *arguments = holder.stdout.readline().split()
    check.equal("the login works, and the command gets its arguments intact", arguments, ["--password", SECRET])
    check("the lock and its guard", is_hidden(listed(holder.pid) + listed(guard)), listed(holder.pid) + listed(guard))
    holder.communicate("\n", timeout=60)


def test(run):
    check = cluster.Checks()
    waiting_commands(run, check)
    running_commands(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
