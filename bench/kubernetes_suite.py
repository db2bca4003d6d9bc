"""The kubernetes suite: a real API server on each store, with the TLS settings of examples/kubernetes."""
import argparse
import functools
import http.client
import json
import os
import random
import shutil
import time
from collections.abc import Callable
from typing import Any

import cluster
import consul_programs
import large_suite
import suites
from kube_apiserver import CORE, EXAMPLE, TOKEN, Kubernetes, Storage, example_flags, execute, with_members
from table import Table

KUBERNETES = "1.34.3"
WRITERS = 16
PODS = CORE + "pods"
FLAGS = ["--etcd-compaction-interval=5m", "--disable-admission-plugins=ServiceAccount", "--enable-priority-and-fairness=false",
         "--feature-gates=ListFromCacheSnapshot=false"]
PROTOBUF = "application/vnd.kubernetes.protobuf"


def pod(number: int) -> dict[str, Any]:
    """About 10 KB when stored, with its managed fields."""
    draw = random.Random(number)
    variables = [{"name": f"SERVICE_{i}_URL", "value": f"https://{draw.randbytes(16).hex()}.default.svc.cluster.local:8443/api/v1"}
                 for i in range(54)]
    return {"metadata": {"name": f"pod-{number:06}", "labels": {"app": f"app-{number % 100}"}},
            "spec": {"containers": [{"name": "main", "image": f"example/app@sha256:{draw.randbytes(32).hex()}", "env": variables}]}}


def write_all(kube: Kubernetes, count: int, method: str, request: Callable[[int], tuple[str, Any]]) -> None:
    headers = {"Authorization": f"Bearer {TOKEN}", "Accept": PROTOBUF,
               "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}

    def write(first: int) -> None:
        connection = http.client.HTTPSConnection("127.0.0.1", kube.port, context=kube.tls, timeout=120)
        for number in range(first, count, WRITERS):
            path, body = request(number)
            connection.request(method, path, json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
            if response.status >= 300:
                raise cluster.Failure(f"{method} {path}: {response.status} {text[:300]!r}")
        connection.close()
    cluster.side_by_side([functools.partial(write, first) for first in range(WRITERS)], 7200)


def list_all(kube: Kubernetes) -> None:
    """A list at an exact revision bypasses the watch cache. No pod has the label, so the client has nothing to decode."""
    version = json.loads(kube.insist("GET", PODS + "?limit=1"))["metadata"]["resourceVersion"]
    kube.insist("GET", f"{PODS}?limit=500&labelSelector=absent&resourceVersion={version}&resourceVersionMatch=Exact")


def sent_bytes(store: Storage) -> float:
    return float(sum(store.metric(member, "etcd_network_client_grpc_sent_bytes_total") for member in store.members))


def restart(kube: Kubernetes) -> None:
    """Until /readyz succeeds and the watch cache serves pods."""
    kube.server.kill()
    kube.server.wait()
    kube.start()
    cluster.wait_until("the watch cache", lambda: kube.attempt("GET", PODS + "?resourceVersion=0&labelSelector=absent"), 600, 0.1)


def measure(run: cluster.Run, name: str, programs: str, count: int, table: Table) -> None:
    store = Storage(run, f"kubernetes-{name}", [shutil.which(run.arguments.etcd)] if name == "etcd" else None)
    kube = Kubernetes(run, programs, [*with_members(example_flags("apiserver.flags"), store, store), *FLAGS])
    pids = [member.process.pid for member in store.members]
    steps: dict[str, Callable[[], None]] = {
        "create": lambda: write_all(kube, count, "POST", lambda number: (PODS, pod(number))),
        "update": lambda: write_all(kube, count, "PATCH", lambda number: (f"{PODS}/pod-{number:06}", {"metadata": {"labels": {"v": "2"}}})),
        "list past the cache": lambda: list_all(kube),
        "restart until ready": lambda: restart(kube)}
    for step, work in steps.items():
        sent = sent_bytes(store)
        began, store_cpu = time.monotonic(), sum(map(cluster.cpu_seconds, pids))
        server_cpu = {kube.server.pid: cluster.cpu_seconds(kube.server.pid)}
        work()
        table.add(step=step, system=name, seconds=time.monotonic() - began, cpu=sum(map(cluster.cpu_seconds, pids)) - store_cpu,
                  server=cluster.cpu_seconds(kube.server.pid) - server_cpu.get(kube.server.pid, 0),
                  memory=max(map(cluster.resident_bytes, pids)) / 2**20)
        if sent_bytes(store) - sent < count * large_suite.VALUE / 2:
            raise cluster.Failure(f"{step}: the API server has not read the pods from the store")
        cluster.say(f"  {step}, {name}: {table.rows[-1]['seconds']:.1f} s")
    table.rows.sort(key=lambda row: list(steps).index(row["step"]))
    kube.server.kill()
    kube.server.wait()
    store.made.stop()


def kubernetes(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    size = large_suite.data_size(options, 200 * large_suite.MB)
    large_suite.require(run, "kubernetes", memory=40 * size, disk=40 * size)
    cluster.LEVEL = "nightly"  # allows the installation
    [server] = consul_programs.from_conda_forge("kube-apiserver", KUBERNETES, "--version", "kubernetes-server")
    execute(run, os.path.join(EXAMPLE, "certificates.sh"), "pki", "127.0.0.1")
    count = size // large_suite.VALUE
    table = Table("kubernetes", f"kube-apiserver {KUBERNETES} with {count:,} pods of 10 KB and {WRITERS} writers, on three members "
                  "with mutual TLS; one run", [
                      ("step", "step", ""), ("system", "system", ""), ("seconds", "seconds", ",.1f"), ("cpu", "members' CPU (s)", ",.2f"),
                      ("server", "API server's CPU (s)", ",.1f"), ("memory", "largest member (MiB)", ",.0f")])
    for name in suites.beside_etcd(options):
        measure(run, name, os.path.dirname(server), count, table)
    return [table]
