"""Kills or stops leaders, and measures the pause in writes."""
import signal
import threading
import time

import cluster
import etcd_api as api
import grpc


class Writer(threading.Thread):
    """Writes through one member; a call that fails is tried again at once."""

    def __init__(self, member, done):
        super().__init__(daemon=True)
        self.member, self.done = member, done
        self.running = True
        self.paused = False

    def run(self):
        with api.Api(self.member.endpoint) as one:
            count, patience = 0, 0.1
            while self.running:
                if self.paused:
                    time.sleep(0.005)
                    continue
                count += 1
                request = api.PutRequest(key=b"failover/" + self.member.name.encode(),
                                         value=b"%d" % count)
                try:
                    one.Put(request, timeout=patience)
                    self.done.append(time.monotonic())
                    patience = 0.1
                except grpc.RpcError:
                    patience = min(3.2, 2 * patience)  # a busy machine may need longer
                    time.sleep(0.002)


def hurt(made, writers, done, number):
    """Signals the leader and returns the seconds without a successful write."""
    leader = made.leader()
    for writer in writers:
        writer.paused = writer.member is leader
    time.sleep(0.3)
    began = time.monotonic()
    leader.process.send_signal(number)
    if number == signal.SIGKILL:
        leader.process.wait()

    def resumed():
        later = [t for t in list(done) if t > began]
        return later if len(later) > 30 and later[-1] - began > 0.5 else None
    try:
        later = cluster.wait_until("writes again", resumed, 60)
        if number == signal.SIGSTOP:  # a shorter freeze is a pause, which lengthens the adaptive timeout
            time.sleep(max(0, began + 1.2 - time.monotonic()))
    finally:
        leader.send(signal.SIGCONT)
    before = max((t for t in list(done) if t <= began), default=began)
    times = [max(before, began - 0.05), *later]
    pause = max(b - a for a, b in zip(times, times[1:]))
    if number == signal.SIGKILL:
        leader.start()
    made.wait_healthy()
    # Its first election timeouts, so that the next leader's loss is that of a settled cluster.
    time.sleep(max(1.5, began + 4.7 - time.monotonic()) if number == signal.SIGSTOP else 0.5)
    return pause


def measure(made, writers, done, number, count):
    pauses = []
    for _ in range(count):
        pauses.append(hurt(made, writers, done, number))
        cluster.say(f"  {signal.Signals(number).name} {len(pauses):2d}: "
                    f"{pauses[-1] * 1000:6.0f} ms without a write")
    return pauses


def lose_leaders(made, kills, stops):
    """Signal -> the pauses that it caused."""
    done = []
    writers = [Writer(m, done) for m in made.members]
    for writer in writers:
        writer.start()
    found = {signal.SIGKILL: measure(made, writers, done, signal.SIGKILL, kills)}
    time.sleep(1.5)  # a new leader gets the full election timeout at first
    found[signal.SIGSTOP] = measure(made, writers, done, signal.SIGSTOP, stops)
    for writer in writers:
        writer.running = False
    return found
