#!/usr/bin/python3
"""socket.io and FastStream reach the members through a load balancer, and pass a rolling restart without being restarted.

The programs in foreign/socketio and foreign/faststream take URL [CA-FILE], and work in numbered rounds. They print `round N`
if all messages of a round have arrived. For socket.io, each of three servers must also have found the sockets of all three.
"""
import contextlib
import itertools
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import foreign
import production


def in_background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


def relay(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def balance(listener: socket.socket, ports: list[int]) -> None:
    """Gives each connection to the next member that listens, even if it is not ready."""
    turns = itertools.cycle(ports)
    while True:
        client, _ = listener.accept()
        for port in itertools.islice(turns, len(ports)):
            with contextlib.suppress(OSError):
                member = socket.create_connection(("127.0.0.1", port))
                in_background(relay, client, member)
                in_background(relay, member, client)
                break
        else:
            client.close()


class Application:
    def __init__(self, run: cluster.Run, name: str, command: list[str]) -> None:
        self.name, self.log = name, os.path.join(run.folder, f"{name}.log")
        with open(self.log, "wb") as log:
            self.process = run.spawn(command, stdout=log, stderr=subprocess.STDOUT)

    def lines(self) -> list[str]:
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return log.read().splitlines()

    def check_works(self, check: cluster.Checks, when: str) -> None:
        """It must complete 5 new rounds in a row."""
        before = len(self.lines())

        def works() -> bool:
            return [line[:6] for line in self.lines()[before:][-5:]] == ["round "] * 5
        try:
            cluster.wait_until(f"{self.name} works {when}", works, 90)
        except cluster.Failure as failure:
            raise cluster.Failure(f"{failure}; exit status {self.process.poll()}; {self.lines()[-5:]}") from None
        check(f"{self.name} works {when}", self.process.poll() is None)


def test(run: cluster.Run) -> None:
    commands = {"socket.io": foreign.socketio(), "FastStream": foreign.faststream()}
    check, made = cluster.Checks(), run.cluster()
    made.start()
    port, = run.take_ports(1)
    in_background(balance, socket.create_server(("127.0.0.1", port)), [member.client_port for member in made.members])
    app = production.APP
    target = [f"rediss://{app.name}:{app.password}@127.0.0.1:{port}", made.profile.ca] if made.profile else [f"redis://127.0.0.1:{port}"]
    applications = []
    for name, command in commands.items():  # one after the other, so that socket.io's subscribers are on different members
        applications.append(Application(run, name, command + target))
        applications[-1].check_works(check, "at the start")
    leader = made.leader()
    for member in sorted(made.members, key=lambda member: member is leader):
        member.stop()
        for one in applications:
            one.check_works(check, f"while {member.name} is stopped")
        member.start()
        made.wait_ready()
    for one in applications:
        one.check_works(check, "after the rolling restart")
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
