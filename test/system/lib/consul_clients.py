"""Helpers for the tests that run Consul's client programs."""
import itertools
import os
import subprocess
import threading

import cluster
import consul_cluster
import consul_programs

serial = itertools.count(1)


def read(path):
    """The text of a file; empty if it does not exist."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    return path


class Program:
    """A client process. Its output goes to logs/NAME-N.log in the run's folder."""

    def __init__(self, run, name, command, **variables):
        self.name = name
        self.log_path = write(os.path.join(run.folder, "logs", f"{name}-{next(serial)}.log"), "")
        with open(self.log_path, "ab") as log:
            self.process = run.spawn(command, stdout=log, stderr=log, env=consul_programs.environment(run, **variables))

    @property
    def output(self):
        return read(self.log_path)

    def alive(self):
        return self.process.poll() is None

    def require_alive(self):
        if not self.alive():
            raise cluster.Failure(f"{self.name} exited with status {self.process.returncode}:\n{self.output[-2000:]}")

    def wait(self, seconds=180):
        """Returns the exit status."""
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise cluster.Failure(f"{self.name} did not exit within {seconds} s: see {self.log_path}") from None

    def succeed(self):
        """Returns the output of a program that must exit with status 0."""
        if self.wait() != 0:
            self.require_alive()
        return self.output

    def kill(self):
        self.process.kill()
        self.process.wait()


class Loop(threading.Thread):
    """Calls `step` repeatedly until stop(), which raises the exception that ended the loop, if any."""

    def __init__(self, step, pause=0.0):
        super().__init__(daemon=True)
        self.step, self.pause = step, pause
        self.stopping = threading.Event()
        self.error = None
        self.start()

    def run(self):
        try:
            while not self.stopping.wait(self.pause):
                self.step()
        except Exception as error:  # noqa: BLE001 - stop() raises it in the main thread
            self.error = error

    def stop(self):
        self.stopping.set()
        cluster.in_time(self.join, 300)
        if self.error:
            raise self.error


def balancers(made):
    """One balancer for each member, which it prefers. With a client behind each, killing the leader covers both cases:
    one client loses its own member, and the members of the other clients lose their leader."""
    return [consul_cluster.Balancer(made, member) for member in made.members]


def both_cases(made, balancer):
    """Yields a description and the current leader twice: with the balancer at a follower, then at the leader."""
    for case, at_leader in (("the client's member survives", False), ("the client's member is the killed leader", True)):
        leader = made.leader()
        balancer.move_to(leader if at_leader else follower(made, leader))
        yield case, leader


def follower(made, leader):
    return next(member for member in made.living() if member is not leader)


def wait_writable(made):
    """Waits until every living member has committed a write, which shows that it knows the new leader."""
    for member in made.living():
        cluster.wait_until(f"a write through {member.name}", lambda m=member: m.http.put("kv/probe", str(next(serial))).status == 200)


def eventually(check, name, observe, wanted, seconds=90):
    """Checks that observe() returns `wanted` within the time limit. A failure ends the test, because later steps depend on it."""
    seen = None

    def matches():
        nonlocal seen
        seen = observe()
        return seen == wanted
    try:
        cluster.wait_until(name, matches, seconds, 0.2)
    except cluster.Failure as failure:
        raise cluster.Failure(f"{failure}; got {seen!r}, wanted {wanted!r}") from None
    check(name, True)
