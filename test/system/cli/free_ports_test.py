#!/usr/bin/python3
"""A member, a proxy and an archiver that are given port 0 log the port that each listener got, and advertise it."""
import json
import os
import socket
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute
from shell_commands import shell

ANY = "127.0.0.1:0"
LISTENERS = {"listen-client-urls": f"http://{ANY}", "listen-client-http-urls": f"http://{ANY}", "listen-peer-urls": f"http://{ANY}",
             "listen-metrics-urls": f"http://{ANY}", "listen-redis-urls": f"redis://{ANY}", "listen-zookeeper-urls": f"zk://{ANY}",
             "listen-zookeeper-admin-urls": f"http://{ANY}", "listen-consul-urls": f"http://{ANY}", "listen-consul-dns": ANY}
DNS_QUERY = b"\x12\x34\0\0\0\1\0\0\0\0\0\0\6consul\7service\6consul\0\0\1\0\1"


def start(run, name, words, ready):
    """Returns the process, the chosen address of each flag, and the log's entries."""
    log = Path(run.folder, f"{name}.log")
    with log.open("w") as file:
        process = run.spawn([run.binary, *words, "--log-format=json"], stderr=file)
    cluster.wait_until(f"the {name} is ready", lambda: ready(log.read_text()) or process.poll() is not None)
    if process.poll() is not None:
        raise cluster.Failure(log.read_text())
    entries = [json.loads(line) for line in log.read_text().split("\n")[:-1]]
    return process, {entry["flag"]: entry["address"] for entry in entries if entry["msg"] == "chose a free port"}, entries


def port_of(address):
    return int(address.rpartition(":")[2])


def exchange(kind, address, request):
    with socket.socket(type=kind) as connection:
        connection.settimeout(30)
        connection.connect(("127.0.0.1", port_of(address)))
        connection.sendall(request)
        return connection.recv(4096)


def member(run, check, name):
    flags = {**LISTENERS, "advertise-client-urls": f"http://{ANY}", "initial-advertise-peer-urls": f"http://{ANY}",
             "advertise-zookeeper-address": ANY, "data-dir": "data"}
    process, got, entries = start(run, name, ["serve", *(f"--{flag}={value}" for flag, value in flags.items())],
                                  lambda log: log.count("ready to serve") == len(LISTENERS))  # the socket, but not the peer port
    ready = [entry["address"] for entry in entries if "ready to serve" in entry["msg"] and not entry["address"].startswith("unix:")]
    check.equal("every listener has reported", sorted(got), sorted(LISTENERS))
    check.equal("the ready lines have the same ports", sorted(map(port_of, ready)),
                sorted(port_of(address) for flag, address in got.items() if flag != "listen-peer-urls"))
    for flag, path in (("client", "/health"), ("client-http", "/health"), ("peer", "/version"), ("metrics", "/metrics"),
                       ("zookeeper-admin", "/commands/ruok"), ("consul", "/v1/status/leader")):
        check.equal(f"the {flag} port answers", cluster.http_get(got[f"listen-{flag}-urls"] + path, 30)[0], 200)
    check("the Redis port answers", exchange(socket.SOCK_STREAM, got["listen-redis-urls"], b"PING\r\n") == b"+PONG\r\n")
    check("the ZooKeeper port answers", jute.Connection(port_of(got["listen-zookeeper-urls"]))("close").error == 0)
    check("the DNS port answers over UDP", exchange(socket.SOCK_DGRAM, got["listen-consul-dns"], DNS_QUERY)[:2] == DNS_QUERY[:2])
    url = got["listen-client-urls"]
    cluster.wait_until("the member list has the client URL",
                       lambda: f'"{url}"' in shell(run, f"{run.binary} member list --json --endpoints {url}")[1], pause=0.2)
    return process, url


def test(run):
    check = cluster.Checks()
    first, _ = member(run, check, "member")
    first.kill()
    first.wait()
    _, url = member(run, check, "restarted member")

    _, got, _ = start(run, "proxy", ["proxy", f"--endpoints={url}", f"--listen-client-urls=http://{ANY}",
                                     f"--listen-metrics-urls=http://{ANY}"], lambda log: "ready to serve" in log)
    check.equal("the proxy serves there", shell(run, f"{run.binary} put k v --timeout 30s --endpoints {got['listen-client-urls']}")[0], 0)
    check.equal("and its metrics", cluster.http_get(got["listen-metrics-urls"] + "/metrics", 30)[0], 200)

    os.mkdir(Path(run.folder, "archive"))
    _, got, _ = start(run, "archiver", ["archive", "run", "archive", "--no-encryption", f"--endpoints={url}",
                                        f"--listen-metrics-url=http://{ANY}"], lambda log: "archiving" in log)
    check.equal("the archiver serves its metrics there", cluster.http_get(got["listen-metrics-url"] + "/metrics", 30)[0], 200)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
