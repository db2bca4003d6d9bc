#!/usr/bin/python3
"""`synod top` counts time in all four protocols, and each command that it prints reduces the cause when it is run."""
import json
import os
import shlex
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import jute
import resp
from top_load import Http, encoded, put, repeating, row, synod, top

HEAVY, LIGHT = "127.0.0.7", "127.0.0.8"


def follow(run, command):
    subprocess.run([run.binary, *shlex.split(command)[1:]], env=run.environment(), check=True, timeout=60, stdout=subprocess.DEVNULL)


def commands(text):
    return [line.strip() for line in text.splitlines() if line.startswith("  synod ")]


def stall(member):
    """Makes one write slow."""
    other = member.cluster.members[1]
    other.send(signal.SIGSTOP)
    with repeating(lambda: Http(member.client_port, "127.0.0.9").put("stalled")):
        time.sleep(0.2)
        other.send(signal.SIGCONT)


def blames(run, member, host):
    """The first report that names the host as the cause."""
    def report():
        stall(member)
        text = synod(run, member, "top").stdout
        return f"Requests are slow, and host {host} causes" in text and text
    return cluster.wait_until(f"top names {host}", report)


def idle(run, member):
    cluster.wait_until("no load", lambda: not top(run, member)["clients"])


def time_of_protocols(run, check, member):
    redis, zk = resp.Client(member.client_port), jute.Connection(member.zk_port)
    consul, etcd = Http(member.consul_port), Http(member.client_port)
    zk.pipeline(*(("create", path, b"", jute.OPEN, 0) for path in ("/zk", "/zk/node")))
    steps = {"etcd/": lambda: etcd.post("/v3/kv/range", key=encoded("etcd/a")),
             "redis:": lambda: redis.pipeline("XRANGE redis:a - +", "PING"),
             "/zk/": lambda: zk.pipeline(("getData", "/zk/node", False), ("exists", "/other", False)),
             "consul/": lambda: consul.request("GET", "/v1/kv/consul/a")}
    time.sleep(0.5)  # which must not count as work
    zk.pipeline(("setData", "/zk/node", b"", -1), ("getData", "/zk/node", False), ("setData", "/zk/node", b"", -1))
    found = row(top(run, member)["prefixes"], "/zk/")
    check("waiting is not counted", found["busy"] < 0.2, found)
    for prefix, step in steps.items():
        with repeating(step):
            check(f"time is counted for {prefix}", cluster.wait_until(
                f"time for {prefix}", lambda prefix=prefix: row(top(run, member)["prefixes"], prefix).get("busy")) < 1)


def scans(run, check, member):
    """A sorted range runs in many steps, and has a tiny response."""
    scanner, reader = Http(member.client_port, HEAVY), Http(member.client_port, LIGHT)
    for batch in range(160):
        scanner.post("/v3/kv/txn", success=[{"request_put": {"key": encoded(f"jobs/{batch}-{i}")}} for i in range(125)])
    put(member, b"app/routes", os.urandom(100000))
    idle(run, member)
    with repeating(lambda: scanner.post("/v3/kv/range", key=encoded("jobs/"), range_end=encoded("jobs0"), limit=1,
                                        sort_order="DESCEND", sort_target="MOD"),
                   lambda: (reader.post("/v3/kv/range", key=encoded("app/routes")), time.sleep(0.1))):
        check.equal("a scan is blamed, and gets no limit on bytes", commands(blames(run, member, HEAVY)), [])


def exempt(run, check, member):
    watch = Http(member.client_port, HEAVY).connection
    watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encoded("watched")}}) * 20)
    events = watch.getresponse()
    with repeating(lambda: (put(member, b"watched", os.urandom(20000), LIGHT), events.read1(1 << 20), time.sleep(0.05))):
        text = blames(run, member, HEAVY)
    check.equal("watches get no limit", commands(text), [])
    watch.close()
    idle(run, member)
    deleter = Http(member.client_port, HEAVY)
    with repeating(lambda: deleter.post("/v3/kv/deleterange", key=encoded("k" * 100000))):
        check.equal("deletions get no limit", commands(blames(run, member, HEAVY)), [])


def leak(run, check, member):
    """A refusal for a leak is shown with its holder, and no command would end it."""
    idle(run, member)
    leaker = resp.Client(member.client_port)
    leaker.send("PSUBSCRIBE " + " ".join(f"p{i}*" for i in range(1024)))
    for _ in range(1024):
        leaker.read()
    refused = leaker("PSUBSCRIBE more*")
    text = synod(run, member, "top").stdout
    check("a leak is named, without advice", isinstance(refused, resp.Error) and "holds 1024" in text and "synod" not in text, text)
    leaker.close()


def limits_work(run, check, member):
    client = Http(member.client_port, HEAVY)
    large = os.urandom(25000).hex()
    floods = {"--read-bytes": lambda: client.post("/v3/kv/range", key=encoded("app/routes")),
              "--write-bytes": lambda: client.put("flood", large)}
    for flag, request in floods.items():
        served = []

        def rate(served=served):
            before = sum(served)
            time.sleep(1)
            return sum(served) - before
        idle(run, member)
        with repeating(lambda served=served, request=request: (served.append(request()[0] == 200), time.sleep(0.01))):
            before = rate()
            command, = cluster.wait_until("a command", lambda: commands(blames(run, member, HEAVY)))
            check(f"the advice is {flag}", f"limit set --host {HEAVY} {flag} " in command, command)
            follow(run, command)
            after = rate()
            check("it halves the flood", after <= before / 2, (command, before, after))
            check.equal("a limited client gets no second limit", top(run, member).get("suggestion"), None)
        synod(run, member, "limit", "remove", "--host", HEAVY)


def space(run, check):
    member, = run.cluster(1, ["--quota-backend-bytes", "1 MiB"], "small").start().members

    def report():
        return synod(run, member, "top", "--space").stdout
    put(member, b"keep/a", os.urandom(130000))
    put(member, b"logs/a", os.urandom(850000))
    put(member, b"logs/b", os.urandom(850000), status=429)
    cluster.wait_until("the alarm is raised", lambda: "NOSPACE" in synod(run, member, "alarm", "list").stdout)
    text = synod(run, member, "put", "k", "v").stderr
    check("a refused put names the next step", "space exceeded" in text and "`synod status`" in text, text)
    text = report()
    check("no command helps a store that is full of live data", "Live data takes 9" in text and not commands(text), text)
    synod(run, member, "del", "logs/", "--prefix")
    text = report()
    command, = commands(text)
    check("history leads to a compaction, with its cost", "compact now" in command and "cannot be undone" in text, text)
    follow(run, command)
    cluster.wait_until("the compaction frees the history", lambda: top(run, member, "--space")["used_bytes"] < 200000)
    text = report()
    command, = commands(text)
    check("then only the alarm is left", "alarm disarm" in command and "delet" not in text and "limit" not in text, text)
    follow(run, command)
    check("writes work again, and the advice ends", synod(run, member, "put", "k", "v").returncode == 0 and not commands(report()))


def test(run):
    check = cluster.Checks()
    space(run, check)
    made = consul_cluster.Synod(run, 2, ["--election-timeout", "3000"])
    for member in made.members:
        jute.start(member)
    member = made.wait_ready().members[0]
    for scene in (time_of_protocols, scans, exempt, leak, limits_work):
        scene(run, check, member)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
