#!/usr/bin/python3
"""Whatever the network and the machine do, the history is linearizable; and it goes on afterwards.

Members dial each other, and clients dial members, through a proxy that cuts lines (both ways, one way,
between two of three), delays and throttles them, takes connections and says nothing, resets them,
changes bytes, and replays what was said before (fault_proxy.py). Members are stopped, killed, and
killed all at once. First every fault by itself, each with what must be seen of it; then stars among
five members, in which one alone reaches the others; then faults drawn from a seed, at times several
at once. Meanwhile clients record a history, which is checked in the end (verdict.py). While a quorum
is connected, and whenever one has been healed, a write must succeed within a bounded time.
"""
import itertools
import os
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import verdict
from clients import Client, Leaseholder, Watcher
from random_faults import World, bridge, half_open, kill, kill_all, mute, one_way, partition, resets, slow, stop

ROUND = 15  # draws with one cluster: a search gets longer with every unknown outcome

# --- faults: each leaves the cluster hurt; `heal` mends it ----------------------------------------


def all_apart(world):
    """Nobody has a quorum: nothing is acknowledged."""
    flow = world.flow()
    for a, b in world.pairs():
        world.proxy.cut(a, b, flow)
    world.wait(0.5, 2.5)


def star(world):
    """The leader is gone, and those that are left hear one of them alone. It misses what the others
    wrote last, and nobody knows whether that is chosen: the leader did not hear that they had it."""
    world.made.wait_healthy()  # whoever still looks for its leader waits long between two candidacies
    leader = world.leader()
    hub, *points = world.random.sample(world.others(leader), len(world.names) - 1)
    world.proxy.cut(leader, hub, "hold")
    for point in points:
        world.proxy.cut(point, leader, "hold")
    world.prober.write([world.member(leader)], 0.1)
    world.isolate(leader)
    for a, b in itertools.combinations(points, 2):
        world.cut_both(a, b, "drop")
    began = time.monotonic()
    world.must_write([hub])
    cluster.say(f"    {hub} alone reaches {', '.join(points)}: it served after "
                f"{1000 * (time.monotonic() - began):.0f} ms")


def narrow(world):
    for a, b in world.random.sample(world.pairs(), world.random.randint(1, 3)):
        world.proxy.slow(a, b, rate=world.random.choice([2000, 20000, 200000]))
    world.wait(1.0, 3.0)


def corrupt(world):
    for _ in range(world.random.randint(3, 20)):
        world.proxy.corrupt(*world.random.choice(world.pairs()))
        world.wait(0.02, 0.12)


def replay(world):
    """Old messages again, over a second connection, which takes the place of the first."""
    for _ in range(world.random.randint(2, 8)):
        world.proxy.replay(*world.random.choice(world.pairs()))
        world.wait(0.05, 0.3)


def clients_lines(world):
    name = world.victim()
    kind = world.random.choice(["in", "out", "silent", "slow", "reset"])
    if kind in ("in", "out"):
        world.proxy.cut(*(("clients", name) if kind == "in" else (name, "clients")), world.flow())
    elif kind == "silent":
        world.proxy.accept("clients", name, "silent")
        world.proxy.reset("clients", name)
    elif kind == "slow":
        world.proxy.slow("clients", name, delay=0.1, jitter=0.3)
        world.proxy.slow(name, "clients", delay=0.1, jitter=0.3)
    for _ in range(8 if kind == "reset" else 0):
        world.proxy.reset("clients", name)
        world.wait(0, 0.2)
    world.must_write(world.others(name))
    world.wait(0.3, 1.5)


def wake_alone(world):
    """A leader sleeps while another one is elected, and wakes up to clients only."""
    name = world.leader()
    world.member(name).send(signal.SIGSTOP)
    world.must_write(world.others(name))
    world.isolate(name)
    world.wait(0.2, 2.0)
    world.member(name).send(signal.SIGCONT)
    world.wait(0.5, 2.0)


NETWORK = [partition, all_apart, mute, one_way, bridge, slow, narrow, half_open, resets, corrupt,
           replay, clients_lines]
MACHINE = [stop, wake_alone, kill, kill_all]


def network(world):
    """etcd relies on TCP's own checksum, or on TLS, against changed bytes."""
    return [f for f in NETWORK if f is not corrupt or world.run.system == "synod"]


def play(world, faults):
    """Does them one upon the other, then heals. Those after the first find a hurt cluster, from which
    nothing can be demanded."""
    names, began = " + ".join(f.__name__ for f in faults), time.monotonic()
    demands = world.prober.must_write
    for index, fault in enumerate(faults):
        if index > 0 or len(faults) > 1:
            world.prober.must_write = lambda members=None: None
        try:
            fault(world)
        finally:
            world.prober.must_write = demands
        world.counts[fault.__name__] = world.counts.get(fault.__name__, 0) + 1
    if world.random.random() < 0.4:
        names += f", all but one healed: {1000 * world.heal_a_quorum():.0f} ms"
    names += f", all healed: {1000 * world.heal():.0f} ms"
    if world.random.random() < 0.5:
        world.made.wait_healthy(60)
    cluster.say(f"  {names}; {time.monotonic() - began:.1f} s")


def one_after_the_other(world):
    """Every fault alone, and that the proxy really did it."""
    for fault in [*network(world), *MACHINE]:
        if not any(done_for_sure(world, fault) for _ in range(5)):
            raise cluster.Failure(f"{fault.__name__}: the proxy did nothing: {world.proxy.stats()}")


def done_for_sure(world, fault):
    """Plays it; returns whether it came about. Nobody may have spoken on a line while it was hurt, and
    bytes that were changed may have been in what a reset threw away."""
    before, refused = world.proxy.stats(), world.refusals()
    play(world, [fault])
    now = world.proxy.stats()
    if fault is corrupt:
        refused = world.refusals() - refused
        cluster.say(f"    {now['corrupted'] - before['corrupted']} bytes changed, {refused} connections "
                    f"refused for it")
        return refused > 0
    wanted = {replay: "replays", resets: "resets", half_open: "connections"}.get(fault)
    return wanted is None or now[wanted] > before[wanted]


def at_random(world, count):
    for _ in range(count):
        faults = [world.random.choice(network(world) if world.random.random() < 0.75 else MACHINE)]
        while world.random.random() < 0.35:
            faults.append(world.random.choice([*network(world), *network(world), *MACHINE]))
        play(world, faults)


def rounds_of(run):
    """[(what, how many members, what to do with them)]"""
    left, found = run.arguments.faults, []
    if run.arguments.each == "yes":
        found.append(("every fault once", 3, one_after_the_other))
    if run.arguments.stars > 0 and run.system == "synod":  # etcd elects nobody then
        found.append((f"{run.arguments.stars} stars", 5,
                      lambda world: [play(world, [star]) for _ in range(run.arguments.stars)]))
    while left > 0:
        count = min(left, ROUND)
        found.append((f"{count} times, drawn", 3, lambda world, count=count: at_random(world, count)))
        left -= count
    return found


def play_round(run, number, size, deeds, tally):
    """A cluster, what is done to it, and the verdict. Returns how many faults there were, how long all
    that took, and the longest time from a heal to a write."""
    seed = f"{run.arguments.seed}-{number}"
    world = World(run, number, size)
    endpoints = [(m.name, m.far_endpoint) for m in world.members]
    watcher = Watcher(endpoints, seed)
    workers = [Client(endpoints, i, seed) for i in range(1, run.arguments.clients + 1)]
    workers += [Leaseholder(endpoints, i, seed) for i in (100, 101)]
    for thread in [watcher, *workers]:
        thread.start()
    began = time.monotonic()
    try:
        deeds(world)
        world.made.wait_healthy(60)
        faults = sum(world.counts.values())
        verdict.wait_acknowledged(workers, 5 * faults)
    finally:
        verdict.stop(workers)
    seconds = time.monotonic() - began
    world.prober.write_through_each()
    cluster.say("  " + ", ".join(f"{k} {v}" for k, v in sorted(world.counts.items())))
    cluster.say("  the proxy: " + ", ".join(f"{k} {v}" for k, v in world.proxy.stats().items()))
    verdict.conclude(run, world.made, [world.prober, *workers], watcher, tally)
    world.end()
    return faults, seconds, max(world.healed)


def test(run):
    rounds = rounds_of(run)
    results, tally = [], verdict.Tally()
    try:
        for number, (what, size, deeds) in enumerate(rounds):
            cluster.say(f"round {number} of {len(rounds)}: {what}, {size} members, "
                        f"{run.arguments.clients} clients")
            results.append(play_round(run, number, size, deeds, tally))
    finally:
        faults, seconds, healed = zip(*results) if results else ([], [], [0])
        cluster.say(f"{sum(faults)} faults in {sum(seconds):.0f} s; {tally}; served again at most "
                    f"{max(healed) * 1000:.0f} ms after a heal")


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--faults", type=int, default=cluster.by_level(4, 6, 1500),
                        help="how many to draw, after each was done once")
    parser.add_argument("--pace", type=float, default=cluster.by_level(0.3, 0.3, 1.0),
                        help="faults last so many times as long")
    parser.add_argument("--each", choices=["yes", "no"], default="yes",
                        help="first every fault by itself")
    parser.add_argument("--stars", type=int, default=cluster.by_level(1, 3, 50),
                        help="how often one of five alone reaches the others, after its leader is gone")
    parser.add_argument("--clients", type=int, default=6)
    cluster.main(test, parser.parse_args(sys.argv[1:]))
