#!/usr/bin/python3
"""The example workers in Go and Node commit each result once, while members and workers are killed and frozen.

They also keep a job beyond its visibility timeout, store a failure's text, and give a job back when they stop.
"""
import json
import os
import re
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import applications
import cluster
import etcd_api as api
import production

QUEUE = "app/jobs"
HOLD_S = 4
LEAVES_WITHIN_S = 15


class Rig:
    def __init__(self, run):
        if run.arguments.worker == "go":
            self.command = applications.build_go("examples/go", "./worker")
        else:
            self.command = [cluster.need_program("node"), os.path.join(cluster.ROOT, "examples/node/worker.mjs")]
        self.check, self.made = cluster.Checks(), run.cluster().start()
        self.synod("queue", "set", QUEUE, f"--hold={HOLD_S}s")

    def synod(self, *words):
        return applications.synod(self.made, *words)

    def worker(self, **variables):
        return applications.Application(self.made, self.command, **variables)

    def push(self, *milliseconds):
        return self.synod("queue", "push", QUEUE, *map(str, milliseconds)).split()

    def results(self):
        """By job ID. A key's version counts how often it was committed."""
        request = api.RangeRequest(key=b"app/results/", range_end=b"app/results0")
        found = self.made.leader().api.Range(request, timeout=60, wait_for_ready=True)
        return {kv.key.decode().rpartition("/")[2]: kv for kv in found.kvs}

    def result(self, job):
        return cluster.wait_until(f"job {job} has a result", lambda: self.results().get(job), 120, 0.1).value.decode()

    def stop(self, *workers):
        for worker in workers:
            worker.process.terminate()
        for worker in workers:
            worker.end()
        self.check("SIGTERM stops the workers cleanly", all(one.process.returncode == 0 for one in workers),
                   [one.lines[-5:] for one in workers])


def holder_of(job, workers):
    return cluster.wait_until(f"a worker starts {job}", lambda: next((one for one in workers if one.count(f"started {job}")), None))


def long_job(rig):
    workers = [rig.worker(), rig.worker()]
    job, = rig.push(3 * HOLD_S * 1000)
    holder_of(job, workers)
    frozen = next(member for member in rig.made.members if member is not rig.made.leader())
    frozen.send(signal.SIGSTOP)
    cluster.wait_until("it is done", lambda: any(one.count("committed") or one.count("delivery 2") for one in workers))
    frozen.send(signal.SIGCONT)
    rig.check.equal("a job is kept for three visibility timeouts, beside a frozen member", rig.result(job), "delivery 1")
    rig.stop(*workers)


def stopping(rig):
    worker = rig.worker()
    worker.wait_for(f"committed {rig.push(0)[0]}")
    time.sleep(0.3)  # it waits for the next job
    worker.process.send_signal(signal.SIGSTOP)
    job, = rig.push(5000)
    worker.process.terminate()  # while the job is on its way
    worker.process.send_signal(signal.SIGCONT)
    worker.end()
    for _ in range(3):
        worker = rig.worker()
        worker.wait_for(f"started {job}")
        worker.stop()
    worker = rig.worker()
    rig.check.equal("stopped workers use up no delivery", rig.result(job), "delivery 1")
    began = time.monotonic()
    rig.stop(worker)
    rig.check("an idle worker does not wait for its call's time limit", time.monotonic() - began < 4)


def logins(rig):
    if not rig.made.profile:
        return
    worker = rig.worker()
    worker.wait_for(f"committed {rig.push(0)[0]}")
    rig.made.as_root("user", "passwd", production.APP.login)
    rig.made.log_in()
    rig.check("a worker logs in again when its token is revoked", rig.result(rig.push(0)[0]).startswith("delivery"))
    rig.stop(worker)
    refused = rig.worker(SYNOD_USER="app:wrong")
    rig.check("a wrong password ends the worker", "authentication failed" in "".join(refused.end()), refused.lines)


def failing(rig):
    rig.synod("queue", "set", QUEUE, "--max-deliveries=2", "--dead=app/dead")
    worker = rig.worker()
    job, = rig.push("no number")
    letter = rig.synod("topic", "follow", "app/dead", "--all", "--count=1")
    rig.check("a job that fails twice is a dead letter with the error", job in letter and "is not a number" in letter, letter)
    rig.stop(worker)
    rig.synod("queue", "set", QUEUE, "--max-deliveries=0")


def frozen_worker(rig):
    slow = rig.worker()
    job, = rig.push(1500)
    slow.wait_for(f"started {job}")
    slow.process.send_signal(signal.SIGSTOP)
    other = rig.worker()
    rig.check.equal("another worker takes over from a frozen one", rig.result(job), "delivery 2")
    rig.stop(other)
    slow.process.send_signal(signal.SIGCONT)
    following, = rig.push(0)
    slow.wait_for(f"committed {following}")
    rig.check.equal("which commits nothing when it resumes", (slow.count(f"committed {job}"), rig.results()[job].version), (0, 1))
    rig.stop(slow)


def faults(rig):
    made, draw = rig.made, rig.made.run.random
    workers = [rig.worker() for _ in range(4)]
    everyone, jobs = list(workers), []

    def committed():
        return sum(one.count("committed") for one in everyone)

    def work_goes_on():
        before = committed()
        cluster.wait_until("the workers commit", lambda: committed() >= before + 4)

    for fault in ["kill", "freeze"] * cluster.by_level(1, 2, 6):
        jobs += rig.push(*(draw.randrange(400) for _ in range(60)))
        work_goes_on()
        member = draw.choice([made.leader(), draw.choice(made.members)])
        victim = workers.pop(draw.randrange(len(workers)))
        number = signal.SIGKILL if fault == "kill" else signal.SIGSTOP
        member.send(number)
        victim.process.send_signal(number)
        work_goes_on()
        if fault == "kill":
            member.kill()
            member.start()
            everyone.append(victim := rig.worker())
        else:
            time.sleep(HOLD_S + 1)  # the frozen worker's job is delivered again
            member.send(signal.SIGCONT)
            victim.process.send_signal(signal.SIGCONT)
        workers.append(victim)
        made.wait_healthy()
    cluster.wait_until("every job has a result", lambda: set(jobs) <= set(rig.results()), 180, 0.2)
    rig.stop(*workers)
    results = rig.results()
    rig.check.equal(f"none of {len(jobs)} results was committed twice", [job for job in jobs if results[job].version != 1], [])
    claims = re.findall(r"committed (\S+)", "\n".join(line for one in everyone for line in one.lines))
    rig.check.equal("no two workers claim the same result", len(claims), len(set(claims)))
    rig.check("some jobs were delivered again", any(results[job].value != b"delivery 1" for job in jobs))
    shown = json.loads(rig.synod("queue", "show", QUEUE, "--json"))
    rig.check("the queue is empty", re.search(r'"length": 0\b', json.dumps(shown)), shown)


def frozen_member(rig):
    """With six idle workers, one almost surely waits at the member that freezes."""
    workers = [rig.worker() for _ in range(6)]
    while not all(one.count("committed") for one in workers):
        for job in rig.push(*[300] * len(workers)):
            rig.result(job)
    time.sleep(0.5)
    frozen = next(member for member in rig.made.members if member is not rig.made.leader())
    frozen.send(signal.SIGSTOP)
    began = time.monotonic()
    before = [one.count("started") for one in workers]
    rig.push(*[60000] * len(workers))
    cluster.wait_until("each worker has a job", lambda: all(one.count("started") > count for one, count in zip(workers, before)))
    took = time.monotonic() - began
    rig.check(f"idle workers leave a frozen member within {LEAVES_WITHIN_S} s: {took:.1f} s", took < LEAVES_WITHIN_S)
    rig.stop(*workers)
    frozen.send(signal.SIGCONT)


USUAL = stopping, long_job, failing, logins, frozen_worker, faults, frozen_member  # the last one leaves jobs behind
PARTS = {part.__name__: part for part in USUAL}


def test(run):
    rig = Rig(run)
    for name in run.arguments.part or [part.__name__ for part in USUAL]:
        cluster.say(name)
        PARTS[name](rig)
    rig.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--worker", choices=["go", "node"], default="go")
    parser.add_argument("--part", action="append", choices=PARTS, help="only this part; may be repeated (default: all)")
    cluster.main(test, parser.parse_args())
