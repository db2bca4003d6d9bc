#!/usr/bin/python3
"""A member whose own disk hangs fails the chart's readiness probe, stays live, and is ready again when the disk recovers.
That holds for a follower and a leader, with and without writes. Disks that are all slow leave every member ready."""
import contextlib
import os
import pathlib
import re
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import etcd_api as api
import grpc
from archives import bad_machine
from cluster import http_get, wait_until

CHART = pathlib.Path(cluster.ROOT, "packaging/helm/templates/_member.tpl").read_text(encoding="utf-8")
PROBE, = re.findall(r'readinessProbe:\s+httpGet: \{path: "(.*?)"', CHART)
HANGS = 10**9


def set_disk(member, sync_ms):
    beside = pathlib.Path(f"{member.data}.next")
    beside.write_text(str(sync_ms), encoding="utf-8")
    beside.rename(f"{member.data}.disk")


def is_ready(member):
    return http_get(member.client_url + PROBE, 20)[0] == 200


@contextlib.contextmanager
def writes(member):
    over = threading.Event()

    def write():
        while not over.wait(0.1):
            with contextlib.suppress(grpc.RpcError):
                member.api.Put(api.PutRequest(key=b"app/k"), timeout=1)
    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    yield
    over.set()
    writer.join()


def hang(check, made, what, member, misses_writes):
    others = [other for other in made.members if other is not member]
    set_disk(member, HANGS)
    wait_until(f"{what}: the check names the disk",
               lambda: "[-]disk failed: a sync has taken" in http_get(member.client_url + "/readyz/disk")[1], 25, 0.2)
    check(f"{what}: it is not ready", not is_ready(member))
    check.equal(f"{what}: it is live", http_get(member.client_url + "/livez", 20)[0], 200)
    if misses_writes:
        wait_until(f"{what}: its stale reads report the wait",
                   lambda: int(member.http.get("kv/app/k?stale").headers["X-Consul-LastContact"]) > 4000)
    wait_until(f"{what}: the others are ready", lambda: all(map(is_ready, others)))
    wait_until(f"{what}: the status names the disk",
               lambda: f"{member.name} has a slow disk" in http_get(others[0].client_url + "/status.json", 20)[1])
    set_disk(member, 0)
    wait_until(f"{what}: it is ready again", lambda: is_ready(member))


def all_slow(check, made):
    """Each sync takes longer than the time after which one disk alone counts as hung."""
    for index, member in enumerate(made.members):
        set_disk(member, 6000 + 1000 * index)
    end, answers = time.monotonic() + 20, set()
    while time.monotonic() < end:
        answers |= {(member.name, *http_get(member.client_url + PROBE, 2)) for member in made.members}
        time.sleep(0.2)
    check.equal("slow disks leave all members ready", [answer for answer in answers if answer[1] != 200], [])
    for member in made.members:
        set_disk(member, 0)


def test(run):
    check, made = cluster.Checks(), consul_cluster.Synod(run)
    for member in made.members:
        made.server = ["env", *map("=".join, bad_machine(run, BAD_DISK=f"{member.data}.disk").items()), *run.server]
        member.start()
    made.wait_ready()
    leader = made.leader()
    first, second = (member for member in made.members if member is not leader)
    hang(check, made, "an idle follower", first, misses_writes=False)
    with writes(second):
        hang(check, made, "a follower", first, misses_writes=True)
        hang(check, made, "the leader", leader, misses_writes=True)
        all_slow(check, made)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args())
