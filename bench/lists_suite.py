"""The lists suite: pages and watch events of 10 KB pods, beside a bare socket that sends as many bytes."""
import argparse
import os
import selectors
import signal
import socket
import ssl
import subprocess
import sys
import time

import systems  # isort: skip (it puts the test harness on the path)
import cluster
import generators
import large_suite
import overload_suite
import suites
from large_suite import MB, VALUE, Figures, Samples
from table import Table
from tls_setup import Authority

PAGE = 500
CLIENTS = (1, 8)
WATCHED_KEYS = 100
WATCHERS_PER_KEY = 10
PODS = ["--values", "pods", "--value-size", str(VALUE)]


def serve_pages(descriptor: str, *certificate: str) -> None:
    """The bare server for one connection: answers each byte with a page."""
    link = socket.socket(fileno=int(descriptor)).accept()[0]
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*certificate)
        link = context.wrap_socket(link, server_side=True)
    page = os.urandom(PAGE * VALUE)
    while link.recv(1):
        link.sendall(page)


def bare_socket(run: cluster.Run, clients: int, authority: Authority | None) -> Figures:
    certificate = [authority.file("member"), authority.file("member", "key")] if authority else []
    left: dict[socket.socket, int] = {}
    with socket.create_server(("127.0.0.1", 0)) as listener, selectors.DefaultSelector() as ready:
        servers = [run.spawn([sys.executable, os.path.abspath(__file__), str(listener.fileno()), *certificate],
                             pass_fds=[listener.fileno()], stderr=subprocess.DEVNULL) for _ in range(clients)]
        for _ in servers:
            link = socket.create_connection(listener.getsockname())
            if authority:
                link = ssl.create_default_context(cafile=authority.path).wrap_socket(link, server_hostname="127.0.0.1")
            link.send(b"?")
            left[link] = PAGE * VALUE - len(link.recv(65536))  # waits until the server has started
            ready.register(link, selectors.EVENT_READ, link)
        space, pages, began = bytearray(256 * 1024), 0, time.monotonic()
        while time.monotonic() < began + run.arguments.seconds:
            for key, _ in ready.select():
                goal = max(0, left[key.data] - len(space))  # TLS returns one record at a time
                while left[key.data] > goal:
                    left[key.data] -= key.data.recv_into(space)
                if left[key.data] == 0:
                    pages, left[key.data] = pages + 1, PAGE * VALUE
                    key.data.send(b"?")
    for server, link in zip(servers, left):
        server.kill()
        server.wait()
        link.close()
    return {"per_second": pages / run.arguments.seconds}


def fill_pods(system: systems.EtcdLike, keys: int, client: list[str]) -> None:
    run = system.run
    generators.fill(run, system, ["--keys", str(keys), "--timeout", "60s", *PODS, *client])
    large_suite.await_compression(system)
    os.sync()
    stored = generators.run_tool(run, [run.binary, "get", "bench/", "--prefix", "--count-only", "--endpoints", system.endpoints, *client])
    if str(keys) not in stored.replace(",", ""):
        raise cluster.Failure(f"{system.name} does not have {keys} pods: {stored}")


def measure(system: systems.EtcdLike, keys: int, client: list[str]) -> dict[str, Figures]:
    run, seconds = system.run, system.run.arguments.seconds
    pages = ["--span", str(PAGE), "--keys", str(keys - PAGE), "--timeout", "60s", *client]  # so that every page is full
    fill_pods(system, keys, client)
    found = {f"pages, {count} x 1": generators.synod_bench(run, system, ("range", count, 1), seconds, *pages) for count in CLIENTS}
    try:
        found["RangeStream, 8 x 1"] = generators.synod_bench(run, system, ("range", 8, 1), seconds, *pages, "--range-stream")
    except cluster.Failure as why:
        if system.name != "etcd" or "unknown method" not in str(why):
            raise
        cluster.say("  skipped: this etcd has no RangeStream")

    listing = run.spawn([run.binary, "bench", "range", "--endpoints", system.endpoints, "--connections", "8", *pages,
                         "--duration", "1h", "--quiet"], stdout=subprocess.DEVNULL)
    puts = overload_suite.result(overload_suite.begin(run, system.endpoints, "--rate", "100", "--streams", "100", "--warmup", "1s",
                                                      "--total", str(100 * seconds), "--prefix", "small/", *client))
    listing.send_signal(signal.SIGINT)
    if listing.wait() != 0 or puts["errors"]:
        raise cluster.Failure(f"requests to {system.name} failed while it served pages and puts")
    found["puts beside 8 x 1 pages"] = {"per_second": puts["per_second"], "p50_ms": puts["p50_us"] / 1000, "p99_ms": puts["p99_us"] / 1000}

    spent = generators.Spent(system)
    report = generators.synod_bench(run, system, ("watch", 10, 4), seconds, *PODS, "--keys", str(WATCHED_KEYS), "--watchers",
                                    str(WATCHED_KEYS * WATCHERS_PER_KEY), "--total", str(keys // 2), "--warmup", "0s",
                                    "--rate", "1000000", *client, whole=True)
    if report["events"] != report["events_expected"]:
        raise cluster.Failure(f"{system.name} delivered {report['events']} of {report['events_expected']} events")
    found["watch events"] = {name: figure for name, figure in generators.figures(report["operations"]["event"], spent, 1).items()
                             if not name.endswith("_ms")}  # latencies would count from a schedule that no system can keep
    return found


def lists(run: cluster.Run, options: argparse.Namespace) -> list[Table]:
    keys = max(large_suite.data_size(options, 200 * MB) // VALUE, 2 * PAGE)
    large_suite.require(run, "lists", memory=15 * keys * VALUE, disk=20 * keys * VALUE)
    authority = Authority(run.folder, "lists")
    authority.issue("member")
    client = ["--cacert", authority.path, *authority.issue("client")]
    extra = ["--quota-backend-bytes", str(10 * keys * VALUE)]
    variants = {name: (name, None) for name in suites.beside_etcd(options)}
    if options.baseline:
        variants["baseline"] = ("synod", options.baseline)
    tables = []
    for secure in (False, True):
        samples = Samples()
        for _ in range(options.rounds):
            for label, (name, binary) in variants.items():
                with large_suite.running(large_suite.Secured(run, name, authority, extra, binary) if secure
                                         else systems.start(run, name, extra=extra, binary=binary)) as system:
                    for load, figures in measure(system, keys, client if secure else []).items():
                        samples.add(load, label, figures)
            for count in CLIENTS:
                samples.add(f"pages, {count} x 1", "bare socket", bare_socket(run, count, authority if secure else None))
        tables += samples.medians(Table(
            "lists-tls" if secure else "lists", f"{keys:,} pods of 10 KB, {PAGE} per page, {WATCHERS_PER_KEY} watchers per key, three "
            f"members, {'mutual' if secure else 'no'} TLS; medians of {options.rounds}",
            [("load", "load", ""), *large_suite.RATE_COLUMNS, ("client_us", "client CPU per request (µs)", ",.0f")]))
    return tables


if __name__ == "__main__":
    serve_pages(*sys.argv[1:])
