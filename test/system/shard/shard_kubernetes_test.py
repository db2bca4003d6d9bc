#!/usr/bin/python3
"""Splits /registry/events/ off under a running Kubernetes API server, with mutual TLS and authentication.

A client creates events all the while, through two compactions before the split and two on each side after it. No request
may fail, and the API server must not panic, list again, lose a watch or meet an unknown lease. This runs without a watch
cache for events, which is the default, and with one.
"""
import json
import os
import re
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import shards
from kube_apiserver import CORE, EXAMPLE, KUBERNETES, Kubernetes, Ledger, Storage, example_flags, execute, programs

from proxy import Proxy

PREFIX = b"/registry/events/"
EVENTS = CORE + "events"
ROOT = ["--cacert=pki/ca.crt", "--cert=pki/root.crt", "--key=pki/root.key"]
TROUBLE = (r"panic|lease not found|prefix moved|prefix is moving|outside this shard|required revision|compact failed"
           r"|watch chan error|Terminating all watchers|unexpected ListAndWatch error|too old resource version")


class Reporter(threading.Thread):
    """Creates, updates and lists events, and watches them over one connection."""

    def __init__(self, kube):
        super().__init__(daemon=True)
        self.kube, self.running, self.versions, self.failures, self.slowest, self.seen = kube, True, [], [], 0, []
        stream = kube.open("GET", EVENTS + "?watch=1&timeoutSeconds=86400&labelSelector=reporter", seconds=None)
        self.watcher = threading.Thread(target=lambda: self.seen.extend(json.loads(line)["object"] for line in stream), daemon=True)
        self.watcher.start()
        self.start()

    def request(self, method, path, body=None):
        began = time.monotonic()
        with self.kube.open(method, path, body) as response:
            answer = json.load(response)
        self.slowest = max(self.slowest, time.monotonic() - began)
        if response.status >= 300:
            self.failures.append(f"{method} {path}: {answer}")
        elif body:
            self.versions.append(answer["metadata"]["resourceVersion"])
        return answer

    def run(self):
        while self.running:
            name = f"event-{len(self.versions)}-{len(self.failures)}"
            self.request("POST", EVENTS, {"metadata": {"name": name, "labels": {"reporter": "yes"}},
                                          "involvedObject": {"namespace": "default"}})
            self.request("PATCH", f"{EVENTS}/{name}", {"count": 2})
            found = self.request("GET", f"{EVENTS}?fieldSelector=metadata.name={name}").get("items", [])
            if [item.get("count") for item in found] != [2]:
                self.failures.append(f"a stale list of {name}: {found}")
            self.request("GET", EVENTS + "?limit=1")
            time.sleep(0.02)


def urls(storage):
    return ",".join(member.client_url for member in storage.members)


def start_proxy(run, main, *flags):
    name = "pki/kube-apiserver-etcd-client"
    return Proxy(run, urls(main).split(","), *flags, "--cacert=pki/ca.crt", f"--cert={name}.crt", f"--key={name}.key",
                 "--cert-file=pki/127.0.0.1.crt", "--key-file=pki/127.0.0.1.key", "--trusted-ca-file=pki/ca.crt",
                 "--client-cert-auth", scheme="https").start()


def compactions(ledger, *storages):
    """Writes until each cluster has been compacted twice."""
    seen = [set() for _ in storages]

    def twice():
        ledger.write()
        for storage, revisions in zip(storages, seen):
            revisions.add(storage.metric(storage.members[0], "etcd_debugging_mvcc_compact_revision"))
        return all(len(revisions) >= 3 for revisions in seen)
    cluster.wait_until("two compactions", twice, 180, 0.3)


def lists(kube):
    """How often the watch caches have listed their objects."""
    return re.findall(r"(?m)^apiserver_watch_cache_initializations_total.*", kube.insist("GET", "/metrics").decode())


def check_clients(check, kube, reporter):
    check("the reporter is still running", reporter.is_alive())
    reporter.running = False
    reporter.join()
    check.equal(f"none of {len(reporter.versions)} writes failed, no list was stale; slowest request {reporter.slowest:.2f} s",
                reporter.failures[:3], [])
    cluster.wait_until("the last event", lambda: len(reporter.seen) >= len(reporter.versions) or not reporter.watcher.is_alive())
    gap = shards.difference([item["metadata"].get("resourceVersion", item) for item in reporter.seen], reporter.versions)
    check("one watch has seen each write once, in order", not gap, gap)
    check.equal("every event is there", sum(name.startswith("event-") for name in kube.objects(EVENTS)), len(reporter.versions) // 2)


def split_events(run, check, folder, name, *flags):
    cluster.say(name)
    main, events = Storage(run, f"{name}-main"), Storage(run, f"{name}-events")
    fronts = [start_proxy(run, main), start_proxy(run, main, "--prefix", PREFIX.decode())]
    kube = Kubernetes(run, folder, [
        *(flag for flag in example_flags("apiserver-proxy.flags") if not flag.startswith("--etcd-servers")), *flags,
        f"--etcd-servers={fronts[0].client_url}", f"--etcd-servers-overrides=/events#{fronts[1].client_url}",
        "--etcd-compaction-interval=5s"])
    ledger, reporter = Ledger(kube), Reporter(kube)
    compactions(ledger, main)
    log_path = os.path.join(run.folder, "kube-apiserver.log")
    logged, listed = os.path.getsize(log_path), lists(kube)
    check.equal("events have a watch cache only if it was requested", any('"events' in line for line in listed), bool(flags))
    done = shards.split(run, PREFIX, urls(main), urls(events), "--local=/registry/events", "--local=/registry/health", *ROOT).finish()
    cluster.say(f"  split at revision {done['revision']}, pause {done['pause_ms']} ms")
    compactions(ledger, main, events)
    check.equal("the source drops its copy", shards.synod(run, "shard", "drop", PREFIX.decode(), "--endpoints", urls(main), *ROOT)[0], 0)
    compactions(ledger, main, events)
    check("the API server is running and ready", kube.server.poll() is None and kube.attempt("GET", "/readyz"))
    check_clients(check, kube, reporter)
    ledger.check_watch(check)
    check.equal("no other write failed", ledger.failed, 0)
    check("no watch cache listed again", listed and lists(kube) == listed, sorted(set(lists(kube)) - set(listed)))
    with open(log_path, encoding="utf-8", errors="replace") as file:
        file.seek(logged)
        check.equal("the API server logged no storage error", [line for line in file if re.search(TROUBLE, line)][:3], [])
    pairs = events.pairs(PREFIX.decode())
    check(f"the target has all {len(pairs)} events, with leases",
          len(pairs) >= len(reporter.versions) // 2 and all("lease" in pair for pair in pairs))

    before = kube.objects(EVENTS)
    kube.server.kill()
    kube.server.wait()
    for front in fronts:
        front.stop()
        front.start()
    kube.start()
    check("a new API server and new proxies find the same events", kube.objects(EVENTS) == before)
    for process in (kube.server, *fronts):
        process.kill()
    main.made.stop()
    events.made.stop()


def test(run):
    check, folder = cluster.Checks(), programs(run)
    execute(run, os.path.join(EXAMPLE, "certificates.sh"), "pki", "127.0.0.1")
    split_events(run, check, folder, "default")
    split_events(run, check, folder, "cached", "--watch-cache-sizes=events#100,events.events.k8s.io#100")
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--kubernetes", metavar="DIR", type=os.path.abspath,
                        help=f"has kube-apiserver (default: {KUBERNETES} from PATH or conda-forge)")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
