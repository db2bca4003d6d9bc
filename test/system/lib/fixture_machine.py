"""A user's replicated state machine in a fixture. Its replica is a program that uses the Python package of the build under test."""
import functools
import json
import os
import subprocess
import sys
from typing import Any

import cluster
from fixture import Deployment

REPLICA = """
import json, sys, synod

class History:
    def __init__(self):
        self.commands = []

    def apply(self, command):
        self.commands.append(command.decode())

    def snapshot(self, out):
        out.write(json.dumps(self.commands).encode().ljust(300_000))  # two pieces

    def restore(self, source):
        self.commands = json.load(source)

with synod.connect(sys.argv[1], timeout=60) as db, db.replicate("app/history", History()) as replica:
    for step in sys.argv[2:]:
        replica.snapshot() if step == "snapshot" else replica.submit(step)
    with replica.read() as history:
        print(json.dumps(history.commands))
"""


@cluster.exclusively("fixture-package")
@functools.cache
def package_path(run: cluster.Run) -> str:
    prefix = os.path.join(run.folder, "library")
    subprocess.run(["cmake", "--install", os.path.join(os.path.dirname(run.binary), "packaging/library"), "--prefix", prefix],
                   stdout=subprocess.DEVNULL, check=True)
    return os.path.join(prefix, "lib/python3/dist-packages")


def run_replica(d: Deployment, member: cluster.Member, *steps: str) -> list[str]:
    """Returns all commands that the machine has applied. No lease is left, whose expiry would change the revision."""
    done = subprocess.run([sys.executable, "-c", REPLICA, member.endpoint, *steps], capture_output=True, text=True, timeout=180,
                          env={**d.run.environment(), "PYTHONPATH": package_path(d.run)}, check=False)
    if done.returncode != 0:
        raise cluster.Failure(f"the replica exited with {done.returncode}: {done.stderr[-1000:]}")
    for lease in d.call(member, "LeaseLeases").leases:
        d.call(member, "LeaseRevoke", ID=lease.ID)
    return list(json.loads(done.stdout))


def write(d: Deployment, part: str, _: dict[str, Any]) -> None:
    run_replica(d, d.members[0], f"{part} 1", "snapshot", f"{part} 2")


def read(d: Deployment, member: cluster.Member, _: dict[str, Any]) -> list[str]:
    return run_replica(d, member)
