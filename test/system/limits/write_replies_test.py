#!/usr/bin/python3
"""Many clients at once get output that cannot wait: replies to writes, and published messages.

Each kind adds up to several times the output budget. All clients read, so none may be cut off.
"""
import base64
import concurrent.futures
import json
import os
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import jute
import resp
import streams

JOB = "j" * 10_000
LARGE = "v" * 400_000


def count_right(clients, ask):
    def right(client):
        try:
            return bool(ask(client))
        except (OSError, ValueError):
            return False
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        return sum(pool.map(right, clients))


def send_together(member, clients, requests):
    member.process.send_signal(signal.SIGSTOP)
    try:
        for n, client in enumerate(clients):
            client.send(*requests(n))
    finally:
        member.process.send_signal(signal.SIGCONT)


def check_workers(check, member, admin, workers):
    def expect(what, right):
        check.equal(what, count_right(workers, right), len(workers))

    def alone(when):
        admin("XGROUP SETID jobs alone 0")
        check.equal(f"a lone worker gets all {when}",
                    len(admin("XREADGROUP GROUP alone c COUNT 200 STREAMS jobs >")[0][1]), 200)

    count = len(workers)
    admin.pipeline(*(f"XADD jobs {n + 1} f {JOB}" for n in range(count + 200)), "XGROUP CREATE jobs alone 0")
    # Each group begins at another entry, so that no two replies can be shared.
    admin.pipeline(*(f"XGROUP CREATE jobs g{n} {n}" for n in range(count)))
    alone("at first")
    send_together(member, workers, lambda n: [f"XREADGROUP GROUP g{n} c COUNT 50 STREAMS jobs >"])
    expect("XREADGROUP", lambda w: w.read()[0][1][-1][1] == ["f", JOB])
    send_together(member, workers, lambda n: [["XCLAIM", "jobs", f"g{n}", "c", 0, *range(n + 1, n + 51), "FORCE"]])
    expect("XCLAIM", lambda w: len(w.read()) == 50)
    send_together(member, workers, lambda n: [f"XAUTOCLAIM jobs g{n} c 0 0"])
    expect("XAUTOCLAIM", lambda w: len(w.read()[1]) == 50)
    send_together(member, workers, lambda n: [f"XREADGROUP GROUP g{n} c STREAMS jobs 0"])
    expect("XREADGROUP of the history", lambda w: w.read()[0][1][-1][1] == ["f", JOB])
    send_together(member, workers, lambda n: ["MULTI", "XADD log * f v", f"XRANGE jobs {n} + COUNT 50", "EXEC"])
    expect("EXEC", lambda w: len([w.read() for _ in range(4)][-1][1]) == 50)

    admin.pipeline(*(f"XGROUP CREATE {name} g{n} 0 MKSTREAM" for n in range(count) for name in ("big", f"own{n}")))
    send_together(member, workers, lambda n: [f"XREADGROUP GROUP g{n} c BLOCK 0 STREAMS own{n} big > >"])
    cluster.wait_until("the workers block", lambda: f"blocked_clients:{count}\r" in admin("INFO clients"))
    alone("beside blocked workers")
    admin.pipeline("MULTI", *(f"XADD own{n} * f v" for n in range(count)), f"XADD big * f {LARGE}", "EXEC")
    expect("blocked workers", lambda w: w.read()[1][1][0][1] == ["f", LARGE])


def check_subscribers(check, member, admin, clients):
    """Each has another pattern, and a PUBLISH of its own in flight."""
    def receives(client):
        replies = [client.read() for _ in range(2)]
        return 0 in replies and any(reply != 0 and reply[-1] == LARGE for reply in replies)

    clients = clients[:200]  # a host may have only so many patterns
    for n, client in enumerate(clients):
        client.pipeline("HELLO 3", f"PSUBSCRIBE new[s{n}]")
    admin.send(f"PUBLISH news {LARGE}")
    send_together(member, clients, lambda n: [f"PUBLISH other {n}"])
    check.equal("subscribers", count_right(clients, receives), len(clients))


def check_takers(check, member, count):
    def take(n):
        request = streams.taking(b"big")
        request.group = b"t%d" % n
        return len(member.api.Take(request, timeout=120).deliveries) == 1

    check.equal("Take", count_right(range(count), take), count)


def check_consul(check, member, count):
    def transaction(n):
        reply = member.http.put("txn", [{"KV": {"Verb": "set", "Key": f"k{n}"}},
                                        {"KV": {"Verb": "get-tree" if n % 2 else "get", "Key": "big"}},
                                        {"KV": {"Verb": "get", "Key": "big"}}], timeout=120)
        return base64.b64decode(json.loads(reply.body)["Results"][-1]["KV"]["Value"]).decode() == LARGE

    member.http.put("kv/big", LARGE)
    check.equal("Consul transactions", count_right(range(count), transaction), count)


def check_zookeeper(check, member, count):
    def expect(what, requests):
        send_together(member, clients, lambda _: requests)
        check.equal(what, count_right(clients, lambda c: all((a := c.next()) and not a.error for _ in requests)), count)

    clients = [jute.Connection(member.zk_port) for _ in range(count)]
    clients[0].pipeline(("create", "/big", LARGE.encode(), jute.OPEN, 0), ("create", "/k", b"", jute.OPEN, 0))
    write = ("setData", "/k", b"", -1)
    expect("ZooKeeper reads between writes", [write, *[("getData", "/big", False)] * 8, write])
    expect("ZooKeeper multi", [("multi", [write] * 300), ("getData", "/big", False)] * 2)


def test(run):
    check = cluster.Checks()
    made = consul_cluster.Synod(run, size=1, extra=["--quota-backend-bytes", str(256 << 20)])
    member, = made.members
    jute.start(member)
    made.wait_ready()
    admin, *workers = (resp.Client(member.client_port) for _ in range(run.arguments.workers + 1))
    check_workers(check, member, admin, workers)
    check_subscribers(check, member, admin, workers)
    check_takers(check, member, 100)
    check_consul(check, member, 50)
    check_zookeeper(check, member, 16)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__, profile="production")
    parser.add_argument("--workers", type=int, default=100, help="the number of Redis clients")
    cluster.main(test, parser.parse_args())
