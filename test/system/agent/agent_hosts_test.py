#!/usr/bin/python3
"""Hosts that run `synod agent` die, or are partitioned from the members.

A dead host's services must leave DNS within 15 s. In each of 50 partitions, `consul lock` must stop its child before the
next holder's child starts. Each host is a set of namespaces, and has no route to anywhere else.
"""
import functools
import json
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_network
import consul_programs
from consul_clients import eventually, read, write
from consul_network import Host, shell

check = cluster.Checks()

HOSTS, ROUNDS = 25, 2
# Both children append to one file, which gives the order of events. /proc/uptime is CLOCK_BOOTTIME.
NOTE = 'note() { read -r now _ </proc/uptime; echo "$1 $now" >>"$EVENTS"; }; '
HOLDER = NOTE + "trap 'note stopped; exit' TERM; note started; sleep infinity & wait"
SUCCESSOR = NOTE + "note succeeded"


def dead_host(standby, hosts):
    def addresses():
        return sorted(standby.start("dig", [*consul_programs.dig(), "@127.0.0.1", "-p", "8600", "+short",
                                            "web.service.consul"]).succeed().split())
    victim, survivor = hosts
    both = sorted(host.address for host in hosts)
    eventually(check, "DNS lists both hosts' services", addresses, both)
    began = time.monotonic()
    victim.kill()
    eventually(check, "DNS lists only the surviving host", addresses, [survivor.address])
    took = time.monotonic() - began
    check(f"the dead host's service leaves DNS within 15 s: {took:.1f} s", took < 15)
    boot_web(victim)
    eventually(check, "the service returns to DNS after a reboot", addresses, both)


def boot_web(host):
    write(f"{host.config_dir}/web.json", json.dumps(
        {"service": {"name": "web", "port": 80, "check": {"http": "http://localhost/", "interval": "1s"}}}))
    host.boot().start("web", ["/usr/bin/python3", "-m", "http.server", "80"])
    return host


def partition(made, standby, host, key, delay, silent):
    """Returns the children's events in order, each with its time in seconds after the partition."""
    path = f"{host.folder}/{key}"
    lock = [*consul_programs.consul(), "lock", f"-name={key}", key]
    holder = host.start("lock", [*lock, HOLDER], EVENTS=path, SHELL="/bin/sh")
    cluster.wait_until(f"{host.name} holds the lock", lambda: holder.require_alive() or read(path), pause=0.2)
    successor = standby.start("lock", [*lock, SUCCESSOR], EVENTS=path, SHELL="/bin/sh")
    cluster.wait_until("the successor has a session", lambda: successor.require_alive() or any(
        session["Name"] == key for session in made.get(f"session/node/{standby.name}")), pause=0.2)
    time.sleep(delay)
    began = time.clock_gettime(time.CLOCK_BOOTTIME)
    if silent:
        host.disconnect()
    else:
        shell(f"ip link set to-{host.name} down")
    successor.succeed()
    events = {name: float(when) - began for name, when in map(str.split, read(path).splitlines())}
    host.reconnect()
    holder.wait()
    cluster.wait_until(f"the node {host.name} is alive again", host.alive, pause=0.5)
    return events


def partitions(run, made, standby):
    hosts = [Host(made, f"host{number}").boot() for number in range(HOSTS)]
    results = []
    for number in range(ROUNDS):
        # The delays spread the partitions over the agent's renewal interval and the client's blocking query.
        results += cluster.side_by_side([
            functools.partial(partition, made, standby, host, f"{host.name}-{number}", run.random.uniform(0, 15), index % 4 != 0)
            for index, host in enumerate(hosts)], 400)
    wrong = [events for events in results if list(events) != ["started", "stopped", "succeeded"] or events["stopped"] < 0]
    if check.equal(f"in {len(results)} partitions, the child stops before the next holder's starts", wrong, []):
        for what, times in (("partition to stop", [events["stopped"] for events in results]),
                            ("partition to next holder", [events["succeeded"] for events in results]),
                            ("stop to next holder", [events["succeeded"] - events["stopped"] for events in results])):
            cluster.say(f"  {what}: {min(times):.1f} to {max(times):.1f} s")


def test(run):
    consul_network.build(run)
    made = consul_network.Synod(run).start()
    standby = Host(made, "standby").boot()
    dead_host(standby, [boot_web(Host(made, name)) for name in ("web1", "web2")])
    partitions(run, made, standby)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    consul_network.enter(consul_programs.consul, consul_programs.dig)
    cluster.main(test, arguments)
