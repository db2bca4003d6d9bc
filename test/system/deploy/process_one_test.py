#!/usr/bin/python3
"""As process 1 of a container, every long-running command ends on SIGTERM and SIGINT.

The kernel drops a signal for process 1 unless it has a handler. Each command gets one while it waits for a file early in
its start, while it waits for a server that never answers, and while it works.
"""
import functools
import os
import signal
import socket
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster


def status_after(run, arguments, number):
    """The exit status, or None if the command ignores the signal."""
    outer = run.spawn(["env", "--default-signal", "unshare", "--pid", "--kill-child", run.binary, *arguments],
                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def started():
        if outer.poll() is not None:
            raise cluster.Failure(f"{arguments} exited with {outer.returncode} before the signal")
        with open(f"/proc/{outer.pid}/task/{outer.pid}/children", encoding="ascii") as file:
            children = file.read().split()
        return children and os.path.samefile(f"/proc/{children[0]}/exe", run.binary) and int(children[0])
    cluster.wait_until("the command starts", started)
    time.sleep(1)
    os.kill(started(), number)
    try:
        return outer.wait(15)
    except subprocess.TimeoutExpired:
        outer.kill()
        return None


def commands(run, name, url):
    client, peer, proxy, agent = (f"http://127.0.0.1:{port}" for port in run.take_ports(4))
    return {"serve": ["serve", "--name=a", f"--data-dir={name}-member", f"--listen-client-urls={client}",
                      f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                      f"--initial-cluster=a={peer}" + ("" if name == "working" else f",b={url}"),
                      f"--initial-cluster-state={'new' if name == 'working' else 'existing'}"],
            "proxy": ["proxy", f"--endpoints={url}", f"--listen-client-urls={proxy}"],
            "agent": ["agent", f"--join={url}", f"--data-dir={name}-agent", f"--listen-consul-urls={agent}",
                      "--listen-consul-dns="],
            "archive": ["archive", "run", f"{name}-archive", *([] if name == "reading" else ["--no-encryption"]), f"--endpoints={url}"],
            "backup": ["backup", "--every=1h", f"{name}-backup", f"--endpoints={url}"],
            "make-mirror": ["make-mirror", url, "--prefix=a", "--dest-prefix=b", f"--endpoints={url}"],
            "watch": ["watch", "a", f"--endpoints={url}"]}


def test(run):
    check = cluster.Checks()
    member = run.cluster(1).start().members[0]
    os.mkfifo(os.path.join(run.folder, "fifo"))
    files = {"serve": "--config-file", "agent": "--token-file", "archive": "--key-file"}
    with socket.create_server(("127.0.0.1", run.take_ports(1)[0])) as silent:
        nowhere = f"http://127.0.0.1:{silent.getsockname()[1]}"
        for name, url, number in (("reading", nowhere, signal.SIGINT), ("waiting", nowhere, signal.SIGTERM),
                                  ("working", member.client_url, signal.SIGTERM)):
            lines = commands(run, name, url)
            if name == "reading":
                lines = {command: [*lines[command], f"{flag}=fifo"] for command, flag in files.items()}
            statuses = cluster.side_by_side([functools.partial(status_after, run, line, number) for line in lines.values()])
            for command, status in zip(lines, statuses, strict=True):
                check(f"{command} ends on {number.name} while {name}", status in (0, 128 + number), str(status))
    check.finish()


if __name__ == "__main__":
    ARGUMENTS = cluster.parser(__doc__).parse_args()
    cluster.in_namespaces("--mount")
    cluster.main(test, ARGUMENTS)
