"""OpenTofu's `consul` backend stores and locks its state on three members while leaders are killed and restarted.

Covers init, apply, workspaces, lock contention, force-unlock, and a state of several MB, which OpenTofu splits into chunks.
The configuration uses only the built-in provider, so OpenTofu downloads nothing.

OpenTofu takes one address and does not fail over. It connects through a TCP balancer of the test, which prefers one member
and falls back to the others. The leader is killed while an apply holds the lock, once with that apply connected to a
follower and once to the leader. The apply must keep its lock and save its state. OpenTofu does not retry a write, so an
apply whose write is in progress during a kill can fail; this test kills between its writes.
"""
import base64
import hashlib
import json
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_clients
import consul_cluster
import consul_programs
from consul_clients import Program, write

check = cluster.Checks()

# The provisioner keeps an apply, and therefore its lock, open while the file `hold` exists.
CONFIGURATION = """
terraform {
  backend "consul" {
    path = "tofu/state"
  }
}
variable "release" {}
resource "terraform_data" "release" {
  triggers_replace = var.release
  provisioner "local-exec" {
    command = "touch applying; while [ -e hold ] && kill -0 $PPID; do sleep 0.1; done"
  }
}
resource "terraform_data" "payload" {
  input = sensitive(file("payload"))
}
output "release" {
  value = terraform_data.release.triggers_replace
}
"""
LOCKED = "Error acquiring the state lock"


class Checkout:
    """One user's working directory. Users share nothing but the backend."""

    def __init__(self, run, name, target):
        self.run, self.target = run, target
        self.folder = os.path.join(run.folder, name)
        write(self.path("main.tf"), CONFIGURATION)
        write(self.path("payload"), "small")
        self("init")

    def path(self, name):
        return os.path.join(self.folder, name)

    def start(self, *arguments):
        return Program(self.run, f"tofu-{arguments[0]}", [*consul_programs.opentofu(), f"-chdir={self.folder}", *arguments],
                       CONSUL_HTTP_ADDR=self.target.consul_address, TF_INPUT="0", TF_CLI_ARGS="-no-color")

    def __call__(self, *arguments):
        return self.start(*arguments).succeed().strip()

    def apply(self, release, *options):
        return self.start("apply", "-auto-approve", f"-var=release={release}", *options)

    def hold(self, release):
        """Starts an apply and returns when it holds the lock."""
        write(self.path("hold"), "")
        os.remove(write(self.path("applying"), ""))
        program = self.apply(release)
        cluster.wait_until("the apply runs", lambda: program.require_alive() or os.path.exists(self.path("applying")), 120, 0.1)
        return program

    def release(self):
        return self("output", "-raw", "release")


def refused(user):
    """The ID of the lock that blocks this user's apply."""
    program = user.apply("refused")
    found = program.wait() and LOCKED in program.output and re.search(r"ID: +([0-9a-f-]{36})", program.output)
    if not found:
        raise cluster.Failure(f"an apply was not refused with the holder's lock ID:\n{program.output[-2000:]}")
    return found[1]


def workspaces(alice, bob):
    alice.apply("first").succeed()
    check.equal("another user reads the state", bob.release(), "first")
    alice("workspace", "new", "staging")
    alice.apply("staged").succeed()
    check.equal("workspaces have separate states", (alice.release(), bob.release()), ("staged", "first"))
    check.equal("workspace list", bob("workspace", "list").split(), ["*", "default", "staging"])
    alice("workspace", "select", "default")
    alice("workspace", "delete", "-force", "staging")
    check.equal("workspace delete", bob("workspace", "list").split(), ["*", "default"])


def kills(made, alice, bob):
    for case, leader in consul_clients.both_cases(made, alice.target):
        holder = alice.hold(case)
        lock = refused(bob)
        with consul_cluster.without(made, leader):
            consul_clients.wait_writable(made)
            check.equal(f"{case}: the same lock still blocks a second apply", refused(bob), lock)
            os.remove(alice.path("hold"))
            holder.succeed()
            check.equal(f"{case}: the apply saves its state", bob.release(), case)


def contention(alice, bob):
    before = json.loads(bob("state", "pull"))["serial"]
    holder = alice.hold("holder")
    waiter = bob.apply("waiter", "-lock-timeout=170s")
    cluster.wait_until("the second apply waits", lambda: waiter.require_alive() or "Acquiring state lock" in waiter.output, 120, 0.1)
    os.remove(alice.path("hold"))
    holder.succeed()
    check("-lock-timeout waits for the holder and plans from its state", '"holder" -> "waiter"' in waiter.succeed(), waiter.output)
    check("both applies are saved", alice.release() == "waiter" and json.loads(bob("state", "pull"))["serial"] >= before + 2)


def large_state(run, made, alice, bob):
    def chunks():
        reply = bob.target.http.get("kv/tofu/state/tfstate.?keys")
        return len(reply.json()) if reply.status != 404 else 0
    for _, leader in consul_clients.both_cases(made, alice.target):
        payload = base64.b64encode(run.random.randbytes(1500_000)).decode()
        write(alice.path("payload"), payload)
        alice.apply("large").succeed()
        with consul_cluster.without(made, leader):
            consul_clients.wait_writable(made)
            state = alice("state", "pull")
            stored = next(r for r in json.loads(state)["resources"] if r["name"] == "payload")["instances"][0]["attributes"]["input"]
            check.equal(f"a state of {len(state) / 1e6:.1f} MB is intact after a leader kill",
                        hashlib.sha256(stored["value"].encode()).hexdigest(), hashlib.sha256(payload.encode()).hexdigest())
            check.equal("it is stored in chunks of 512 KiB, and older chunks are deleted", chunks(), len(state) // 524288 + 1)
    if not run.arguments.reference:  # Consul closes the connection during the upload, and OpenTofu may then miss the error
        carol = Checkout(run, "carol", made.members[2])
        write(carol.path("payload"), base64.b64encode(run.random.randbytes(6000_000)).decode())
        carol.apply("direct").succeed()
        check("without a balancer, the 413 reply makes OpenTofu split a 16 MB state", bob.release() == "direct" and chunks() > 30)
    bob.apply("small").succeed()
    check.equal("a small state replaces the chunks", (alice.release(), chunks()), ("small", 0))


def force_unlock(alice, bob):
    write(alice.path("payload"), "small")
    holder = alice.hold("crashed")
    lock = refused(bob)
    holder.kill()
    check("force-unlock succeeds", "successfully unlocked" in bob("force-unlock", "-force", lock))
    check.equal("it destroys the holder's session", bob.target.http.get(f"session/info/{lock}").json(), [])
    # -lock-timeout does not wait during the lock-delay, because the lock has no holder then.
    cluster.wait_until("an apply after the lock-delay", lambda: bob.apply("recovered").wait() == 0, 120, 1)
    check.equal("another user applies after the lock-delay", alice.release(), "recovered")


def test(run):
    consul_programs.opentofu()
    made = consul_cluster.start(run)
    alice, bob = (Checkout(run, name, consul_cluster.Balancer(made, member)) for name, member in zip(("alice", "bob"), made.members))
    workspaces(alice, bob)
    kills(made, alice, bob)
    contention(alice, bob)
    large_state(run, made, alice, bob)
    force_unlock(alice, bob)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, consul_cluster.parser(__doc__).parse_args())
