#!/usr/bin/python3
"""Jobs go through a queue while workers, members and the leader are killed all the time.

Workers are processes that a signal ends at a random moment; now and then one oversleeps its hold and goes on as
if nothing had happened. Each notes what it was given and when, and writes its results to the store in the step
that settles its jobs. Some jobs fail once, some always. In the end:

- every job that can be done was done, and its result is in the store exactly once;
- the dead letters are exactly those that always fail, each once, after exactly their deliveries;
- no job was delivered while somebody else's hold on it ran, and none after it was done.
"""
import array
import collections
import concurrent.futures
import glob
import json
import os
import random
import signal
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
import streams

HOLD = 1.0  # seconds
DRIFT = 0.01
DELIVERIES = 12
WORKERS = 4
BATCH = 200
PASSING = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED,
           grpc.StatusCode.INTERNAL, grpc.StatusCode.CANCELLED)


def fails(job, delivery):
    return job % 1009 == 0 or (job % 53 == 0 and delivery == 1)


def insist(members, method, request):
    """(when the attempt that was answered began, its answer); no answer for an old token."""
    def attempt():
        asked = time.monotonic()
        try:
            # A channel whose calls all fail at once is never given the time to connect again.
            return asked, getattr(random.choice(members), method)(request, timeout=10, wait_for_ready=random.random() < 0.1)
        except grpc.RpcError as error:
            if error.code() not in (*PASSING, grpc.StatusCode.ABORTED):
                raise
            return None if error.code() in PASSING else (asked, None)
    return cluster.wait_until(f"an answer to {method}", attempt, 120, 0.01)


def work(endpoints):
    """One life of a worker."""
    signal.setitimer(signal.ITIMER_REAL, random.uniform(0.2, 3))  # nobody handles the signal
    members = [api.Api(endpoint) for endpoint in endpoints]
    name = f"worker-{os.getpid()}-{time.monotonic_ns()}"
    with open(name, "wb", buffering=0) as notes:
        while True:
            asked, answer = insist(members, "Take", streams.taking(b"jobs", consumer=name.encode(), count=BATCH, wait_ms=100))
            got, deliveries = time.monotonic(), list(answer.deliveries)
            hand = [(int(streams.body(d.entry)), d.token, d.count) for d in deliveries]
            if not hand:
                continue
            notes.write(json.dumps([asked, got, hand]).encode() + b"\n")
            time.sleep(1.3 * HOLD if random.random() < 0.01 else random.uniform(0, 0.02))
            done = array.array("q", (n for job, token, count in hand if not fails(job, count) for n in (job, token)))
            request = streams.settling(deliveries, put=(b"result/%d" % hand[0][1], done.tobytes()))
            for item, (job, _, count) in zip(request.items, hand):
                item.outcome = streams.RETRY if fails(job, count) else streams.DONE
            notes.write(b"%f\n" % time.monotonic())  # from now on it lets go of those that failed
            insist(members, "Settle", request)


def keep_working(endpoints, seed):
    """This process may fork: it makes no channel, so grpc starts no thread in it."""
    assert len(os.listdir("/proc/self/task")) == 1
    while os.fork() != 0:
        if os.waitstatus_to_exitcode(os.wait()[1]) != -signal.SIGALRM:
            sys.exit(1)
        seed += 1
    random.seed(seed)
    work(endpoints)


def publish(members, jobs):
    for at in range(0, len(jobs), BATCH):
        bodies = [b"%d" % job for job in jobs[at:at + BATCH]]
        insist(members, "Publish", streams.publishing(b"jobs", *bodies, repeat_ids=bodies))


def kill_members(run, members, stop):
    """In turn the leader and anybody; sometimes all at once. Returns who was killed how often."""
    kills = collections.Counter()
    while not stop.wait(run.random.uniform(0.2, 0.8)):
        leader = members.leader()
        victims = [leader] if kills["rounds"] % 2 == 0 else [run.random.choice(members.members)]
        victims = members.members if kills["rounds"] % 10 == 3 else victims
        for victim in victims:
            victim.kill()
        time.sleep(run.random.uniform(0, 0.5))
        for victim in victims:
            victim.start()
        members.wait_healthy(120)
        kills.update(rounds=1, members=len(victims), leaders=leader in victims)
    return kills


def read_notes(paths):
    """(job, token, when it was received, until when it was surely held), by job and token."""
    hands = []
    for path in paths:
        with open(path, "rb") as file:
            lines = [json.loads(line) for line in file if line.endswith(b"\n")] + [float("inf")]
        for (asked, got, hand), let_go in zip(lines[::2], lines[1::2]):
            end = asked + HOLD * (1 - DRIFT)
            hands += [(job, token, got, min(end, let_go) if fails(job, count) else end) for job, token, count in hand]
    return sorted(hands)


def judge(run, member, jobs):
    check = cluster.Checks()
    notes = glob.glob(os.path.join(run.folder, "worker-*"))
    hands = read_notes(notes)
    results = array.array("q", b"".join(
        kv.value for kv in member.Range(api.RangeRequest(key=b"result/", range_end=b"result0"), timeout=120).kvs))
    done = dict(zip(results[::2], results[1::2]))
    letters = [{f.name: f.value for f in entry.fields}
               for piece in member.Read(api.ReadRequest(stream=b"dead"), timeout=120) for entry in piece.entries]
    again = [(one, other) for one, other in zip(hands, hands[1:]) if one[0] == other[0]]
    rescued = sum(not fails(one[0], 1) for one, _ in again)
    cluster.say(f"{len(notes) - WORKERS} workers killed; {len(hands)} deliveries, {rescued} of them because a worker "
                f"died or slept; {len(letters)} dead letters")
    check.equal("none is lost", [job for job in jobs if (job in done) == fails(job, DELIVERIES)][:5], [])
    check.equal("each result is written once", len(results) // 2, len(done))
    check.equal("the dead letters are those that always fail", sorted(int(letter[b"data"]) for letter in letters),
                [job for job in jobs if fails(job, DELIVERIES)])
    check.equal("after their deliveries", {int(letter[b"synod-deliveries"]) for letter in letters}, {DELIVERIES})
    check.equal("none is in two hands", [(a, b) for a, b in again if a[1] == b[1] or b[2] < a[3]][:5], [])
    check.equal("none is delivered after it was done", [h for h in hands if h[1] > done.get(h[0], h[1])][:5], [])
    check.finish()


def test(run):
    members = run.cluster(extra=["--snapshot-count", str(max(200, run.arguments.jobs // 400))]).start()
    clients = [member.api for member in members.members]
    jobs = range(run.arguments.jobs)
    insist(clients, "Configure", streams.queue(b"jobs", int(HOLD * 1000), max_deliveries=DELIVERIES, dead=b"dead"))
    workers = [run.spawn([sys.executable, os.path.abspath(__file__), f"--seed={run.random.getrandbits(48)}", "--work", *members.endpoints],
                         start_new_session=True) for _ in range(WORKERS)]

    def length():
        if killer.done() or any(worker.poll() is not None for worker in workers):
            raise cluster.Failure(f"a worker or a member has failed: {killer.done() and killer.result()}")
        return insist(clients, "Describe", api.DescribeRequest(stream=b"jobs"))[1].streams[0].length

    stop = threading.Event()
    killer = concurrent.futures.ThreadPoolExecutor(1).submit(kill_members, run, members, stop)
    began, step = time.monotonic(), 25 * BATCH
    try:
        for at in range(0, len(jobs), step):  # publishers meet failures all along, too
            cluster.wait_until("the workers keep up", lambda: length() <= 2 * step, 120, 0.05)
            publish(clients, jobs[at:at + step])
        cluster.wait_until("the queue is empty", lambda: length() == 0, 120, 0.05)
    finally:
        stop.set()
    for worker in workers:
        os.killpg(worker.pid, signal.SIGKILL)
    kills = killer.result()
    cluster.say(f"{len(jobs)} jobs in {time.monotonic() - began:.0f} s; {kills['members']} members killed, "
                f"{kills['leaders']} of them leaders")
    judge(run, members.wait_ready().members[0].api, jobs)


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--jobs", type=int, default=cluster.by_level(10000, 25000, 1000000))
    parser.add_argument("--work", nargs="+", metavar="ENDPOINT", help="be a worker of this test")
    arguments = parser.parse_args()
    if arguments.work:
        keep_working(arguments.work, arguments.seed)
    random.seed(arguments.seed)
    cluster.main(test, arguments)
