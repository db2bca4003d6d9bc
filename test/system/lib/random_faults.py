"""Network and process faults, drawn at random for a cluster behind fault_proxy.py."""
import re
import signal
import time

import cluster
from clients import Prober

# Damage that checksums and the order of frames can tell, as members log it.
REFUSED = (r'"reason":"(checksum mismatch|larger than|malformed|invalid peer handshake|the remote side is not|the handshake response|'
           r'unexpected data)')


class World:
    """The members, the network between them, and what is done to both."""

    def __init__(self, run, number, size, spare=0):
        self.run, self.random = run, run.random
        self.made = run.cluster(size, proxied=True, name=f"round{number}", spare=spare,
                                extra=["--snapshot-count", "500"]).start()
        self.proxy = self.made.proxy
        self.prober = Prober(self.made, run.arguments.seed)
        self.counts = {}
        self.healed = []

    def end(self):
        self.made.stop()
        self.proxy.end()
        for machine in self.made.machines:
            machine.api.close()
        self.prober.close()

    @property
    def members(self):
        return self.made.members

    @property
    def names(self):
        return [m.name for m in self.members]

    def member(self, name):
        return next(m for m in self.made.machines if m.name == name)

    def leader(self):
        return (self.made.leader_now() or self.random.choice(self.members)).name

    def victim(self):
        """The leader, more often than not."""
        return self.leader() if self.random.random() < 0.6 else self.random.choice(self.names)

    def others(self, name):
        return [n for n in self.names if n != name]

    def pairs(self):
        return [(a, b) for a in self.names for b in self.names if a != b]

    def flow(self):
        return self.random.choice(["hold", "drop"])

    def cut_both(self, a, b, flow):
        self.proxy.cut(a, b, flow)
        self.proxy.cut(b, a, flow)

    def isolate(self, name):
        flow = self.flow()
        for other in self.others(name):
            self.cut_both(name, other, flow)

    def must_write(self, names):
        self.prober.must_write([self.member(n) for n in names])

    def wait(self, least, most):
        time.sleep(self.random.uniform(least, most) * self.run.arguments.pace)

    def mend(self):
        """All faults end."""
        self.proxy.heal()
        for machine in self.made.machines:
            machine.send(signal.SIGCONT)
        for member in self.members:
            if not member.alive() and member in self.members:  # it may have been removed just now
                code = member.process.returncode
                if code != -signal.SIGKILL:
                    raise cluster.Failure(f"{member.name} ended by itself with status {code}:\n"
                                          f"{member.log_tail()}")
                member.start()

    def heal(self):
        """All faults end: it must serve. Returns how soon."""
        self.mend()
        return self.served(self.members)

    def served(self, members):
        self.healed.append(self.prober.must_write(members))
        return self.healed[-1]

    def heal_a_quorum(self):
        """All but one are connected again: they must serve. Returns how soon."""
        left = self.random.choice(self.names)
        self.proxy.heal()
        self.isolate(left)
        for name in self.others(left):
            member = self.member(name)
            member.send(signal.SIGCONT)
            if not member.alive():
                member.start()
        return self.served([self.member(n) for n in self.others(left)])

    def refusals(self):
        found = 0
        for member in self.members:
            with open(member.log_path, encoding="utf-8", errors="replace") as file:
                found += sum(re.search(REFUSED, line) is not None for line in file)
        return found


def partition(world):
    """One is alone, the others go on."""
    name = world.victim()
    world.isolate(name)
    world.must_write(world.others(name))
    world.wait(0.2, 1.5)


def mute(world):
    """One hears, but is not heard; or is heard, but does not hear."""
    name, flow, hears = world.victim(), world.flow(), world.random.random() < 0.5
    for other in world.others(name):
        world.proxy.cut(*((name, other) if hears else (other, name)), flow)
    if hears:  # its heartbeats are missed; one that is heard may keep the others from electing
        world.must_write(world.others(name))
    world.wait(0.5, 2.5)


def one_way(world):
    world.proxy.cut(*world.random.choice(world.pairs()), world.flow())
    world.wait(0.5, 2.5)


def bridge(world):
    """Two do not reach each other; the third reaches both."""
    name = world.victim()
    world.cut_both(name, world.random.choice(world.others(name)), world.flow())
    world.wait(0.5, 3.0)


def slow(world):
    for a, b in world.random.sample(world.pairs(), world.random.randint(1, 4)):
        world.proxy.slow(a, b, delay=world.random.choice([0.005, 0.05, 0.2]),
                         jitter=world.random.choice([0, 0.05, 0.3]))
    world.wait(1.0, 3.0)


def half_open(world):
    """Connections to one are taken, and that is all; those that there were are reset."""
    name = world.victim()
    for other in world.others(name):
        dialer, target = (other, name) if world.random.random() < 0.7 else (name, other)
        world.proxy.accept(dialer, target, "silent")
        world.proxy.reset(dialer, target)
    world.wait(0.5, 4.0)


def resets(world):
    for _ in range(world.random.randint(10, 30)):
        world.proxy.reset(*world.random.choice(world.pairs()))
        world.wait(0.0, 0.15)


def stop(world):
    name = world.victim()
    world.member(name).send(signal.SIGSTOP)
    world.must_write(world.others(name))
    world.wait(0.2, 2.5)


def kill(world):
    name = world.victim()
    world.member(name).kill()
    world.must_write(world.others(name))
    world.wait(0.0, 1.0)


def kill_all(world):
    for member in world.members:
        if member.alive():
            member.process.send_signal(signal.SIGKILL)
    for member in world.members:
        member.process.wait(60)
