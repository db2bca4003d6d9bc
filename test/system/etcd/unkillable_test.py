#!/usr/bin/python3
"""lock, elect, barrier and queue work keep their claim until a process that they may not kill has ended.

As under sudo, one step of the command belongs to another user. A daemon that may stay holds nothing. This needs root.
"""
import contextlib
import functools
import os
import pathlib
import select
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api

KINDS = {"lock": "lock {} --ttl={ttl}", "elect": "elect {} me --ttl={ttl}", "close": "barrier close {} --ttl={ttl}",
         "arrive": "barrier arrive {} --parties=1 --ttl={ttl}", "work": "queue work {} --hold={ttl} --backoff=1h"}
# The step and the command each wait for a line from a descriptor of their own.
SCRIPT = """
{detach} setpriv --reuid=65534 bash -c 'echo step $$; read -r line <&$0' $0 &
read -r line <&$1
"""
CANNOT_KILL = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"]
WITHOUT_PROC = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "sh"]
NOTICE = "which cannot be killed"
SHORT_TTL_S = 6


class Holder:
    def __init__(self, run, member, kind, story, *flags, detach="", ttl="10m", within=()):
        self.run, self.member, self.kind, self.name = run, member, kind, f"{kind}-{story}"
        self.errors = pathlib.Path(run.folder, f"{self.name}.errors")
        self.flags = ["--endpoints", member.endpoint, "--timeout=60s"]
        if kind == "work":
            self.synod("queue", "push", self.name, "job")
        (step, self.to_step), (command, self.to_command) = os.pipe(), os.pipe()
        with self.errors.open("w") as errors:
            self.process = run.spawn([*within, *CANNOT_KILL, run.binary, *KINDS[kind].format(self.name, ttl=ttl).split(), *flags,
                                      *self.flags, "--", "bash", "-c", SCRIPT.format(detach=detach), str(step), str(command)],
                                     pass_fds=[step, command], stdout=subprocess.PIPE, stderr=errors, text=True)
        os.close(step)
        os.close(command)
        self.step = next(int(line.split()[1]) for line in self.process.stdout if line.startswith("step "))
        self.step_handle = os.pidfd_open(self.step)

    def synod(self, *words):
        return subprocess.run([self.run.binary, *words, *self.flags], check=True, capture_output=True, text=True).stdout

    def is_held(self):
        if self.kind == "work":
            listed = self.synod("queue", "jobs", self.name, "--json", "--state=held")
            return '"held"' in listed and "delivery 1:" not in self.errors.read_text()  # the worker may have taken it again
        keys = self.member.api.Range(api.RangeRequest(key=self.name.encode(), range_end=f"{self.name}0".encode()), timeout=60).kvs
        return any(key.lease for key in keys if key.key == self.name.encode() or key.key.startswith(f"{self.name}/".encode()))

    def step_runs(self):
        return not select.select([self.step_handle], [], [], 0)[0]

    def await_notice(self):
        cluster.wait_until(f"{self.name} gives up killing", lambda: NOTICE in self.errors.read_text() or not self.is_held())

    def end_command(self):
        os.write(self.to_command, b"\n")

    def end_step(self):
        os.write(self.to_step, b"\n")
        cluster.wait_until(f"{self.name} is released after the step", lambda: not self.is_held())

    def close(self):
        self.process.kill()
        os.close(self.to_step)
        os.close(self.to_command)


def held_beside_step(check, holder, code):
    holder.await_notice()
    check(f"{holder.name}: it is held while the step runs", holder.step_runs() and holder.is_held(), holder.errors.read_text())
    holder.end_step()
    if holder.kind != "work":
        check.equal(f"{holder.name}: the exit code", holder.process.wait(60), code)


def exits(run, check, member, kind):
    with contextlib.closing(Holder(run, member, kind, "exits")) as holder:
        holder.end_command()
        held_beside_step(check, holder, 0)
        check(f"{holder.name}: the step is named", f"process {holder.step} " in holder.errors.read_text())


def is_terminated(run, check, member, story, **options):
    with contextlib.closing(Holder(run, member, "lock", story, **options)) as holder:
        holder.process.terminate()
        held_beside_step(check, holder, 128 + signal.SIGTERM)


def overruns(run, check, member):
    with contextlib.closing(Holder(run, member, "work", "overruns", "--time-limit=5s")) as holder:
        held_beside_step(check, holder, None)
        check("the attempt has failed", '"retrying"' in holder.synod("queue", "jobs", holder.name, "--json"))


def loses_its_guard(run, check, member):
    with contextlib.closing(Holder(run, member, "lock", "loses-its-guard")) as holder:
        os.kill(os.getsid(holder.step), signal.SIGKILL)
        time.sleep(2)  # only the guard prints the notice
        check("without its guard, the lock is held while the step runs", holder.step_runs() and holder.is_held())
        holder.end_step()


def leaves_a_daemon(run, check, member, kind):
    with contextlib.closing(Holder(run, member, kind, "leaves-a-daemon", detach="setsid")) as holder:
        holder.end_command()
        cluster.wait_until(f"{holder.name} is released", lambda: not holder.is_held())
        check(f"{holder.name}: the daemon stays", holder.step_runs())


def hidden_but_killable(run, check, member):
    """The background process shares the output, so the output ends only when it has."""
    command = [*WITHOUT_PROC, run.binary, "lock", "hidden", "--endpoints", member.endpoint, "--timeout=60s", "--", "sh", "-c",
               "sleep 600 & exit 7"]
    done = subprocess.run(command, capture_output=True, timeout=120, check=False)
    check.equal("without /proc, a leftover is still killed", done.returncode, 7)


def outage(run, check, member):
    """The holders give up, but the pause does not count against their leases and jobs."""
    with contextlib.ExitStack() as stack:
        holders = [stack.enter_context(contextlib.closing(Holder(run, member, kind, "outage", ttl=f"{SHORT_TTL_S}s")))
                   for kind in ("lock", "close", "work")]
        member.process.send_signal(signal.SIGSTOP)
        cluster.wait_until("all give up", lambda: all(NOTICE in holder.errors.read_text() for holder in holders))
        member.process.send_signal(signal.SIGCONT)
        time.sleep(2 * SHORT_TTL_S)
        for holder in holders:
            held_beside_step(check, holder, 76)


def test(run):
    if os.geteuid() != 0:
        cluster.skip("it needs root, to run a step as another user")
    check = cluster.Checks()
    common = run, check, run.cluster(size=1).start().members[0]
    stories = [functools.partial(exits, *common, kind) for kind in KINDS]
    stories += [functools.partial(leaves_a_daemon, *common, kind) for kind in ("lock", "work")]
    stories += [functools.partial(is_terminated, *common, "is-terminated"),
                functools.partial(is_terminated, *common, "is-terminated-with-a-daemon", detach="setsid"),
                functools.partial(overruns, *common), functools.partial(loses_its_guard, *common)]
    cluster.side_by_side(stories)
    if subprocess.run([*WITHOUT_PROC, run.binary, "version"], capture_output=True, check=False).returncode == 0:
        is_terminated(*common, "has-no-proc", within=WITHOUT_PROC)
        hidden_but_killable(*common)
    else:
        cluster.skip_part("a machine without /proc, which needs a mount namespace and a build without sanitizers")
    outage(*common)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
