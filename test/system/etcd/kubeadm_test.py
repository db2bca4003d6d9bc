#!/usr/bin/python3
"""kubeadm can join members: its calls, in its order, made by Go's etcd client (kubeadm_join.go).

Two machines join one after the other, each as a learner that is promoted as soon as that is accepted.
"""
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster

SOURCE = os.path.join(cluster.ROOT, "test/system/etcd/kubeadm_join.go")
PROGRAM = os.path.join(cluster.ROOT, "build/kubeadm_join")


def build():
    """With Debian's compiler and Debian's sources of the client."""
    environment = {**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode",
                   "GOCACHE": os.path.join(cluster.ROOT, "build/go-cache")}
    done = subprocess.run(["/usr/bin/go", "build", "-o", PROGRAM, SOURCE], env=environment, text=True,
                          capture_output=True, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"{SOURCE} does not build:\n{done.stderr}")


def join(run, made, machine):
    program = run.spawn([PROGRAM, ",".join(made.endpoints), machine.advertised, machine.client_url],
                        text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    printed = []
    for line in program.stdout:
        printed.append(line)
        cluster.say(f"  {line.strip()}")
        if line.startswith("added"):
            machine.joined = [*made.members, machine]
            machine.start()
            made.members = machine.joined
    if program.wait(60) != 0:
        raise cluster.Failure(f"{machine.name} does not join: {printed[-1:]}\n{machine.log_tail()}")


def test(run):
    build()
    made = run.cluster(1, spare=2).start()
    for machine in made.machines[1:]:
        cluster.say(f"{machine.name} joins")
        join(run, made, machine)
    made.wait_healthy()
    cluster.say(f"{len(made.members)} members, two of them joined as kubeadm does it")


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
