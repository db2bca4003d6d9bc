#!/usr/bin/python3
"""The command line and libsynod follow a moved prefix, and the status shows where it went.

The test drives one move itself, so that it can stop between two steps. With --browser it also checks the dashboard.
"""
import json
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from browser import Browser
from tls_setup import Authority

SPANS = "more than one cluster"


def call(member, method, request, response=api.ShardResponse):
    return member.api.channel.unary_unary(f"/synod.v1.{method}", type(request).SerializeToString, response.FromString)(request, timeout=60)


class Move:
    """The steps of src/service/shard/README.md, for a source that has never been compacted."""

    def __init__(self, source, target, prefix, endpoints=None):
        self.source, self.target, self.prefix = source, target, prefix
        call(source, "Shard/Prepare", api.ShardRecord(prefix=prefix))
        reply = call(target, "Shard/Receive", api.ShardRecord(prefix=prefix, cluster=source.status(60).header.cluster_id))
        self.attempt, self.id, self.copied, self.frozen = reply.own.number, reply.header.cluster_id, 1, None
        self.record = api.ShardRecord(prefix=prefix, cluster=self.id, ticket=reply.own.ticket, endpoints=endpoints or target.client_url)

    def copy(self, upto):
        changes, before = [], self.keys(self.copied)
        for revision in range(self.copied + 1, upto + 1):
            now = self.keys(revision)
            changes += [pair for pair in now.values() if pair.mod_revision == revision]
            changes += [api.KeyValue(key=key, mod_revision=revision) for key in before if key not in now]
            before = now
        leases = call(self.source, "Shard/Leases", api.ShardListRequest(), api.ShardLeases)
        call(self.target, "Shard/SetLeases", api.ShardLeases(ids=leases.ids, ttls=leases.ttls, number=self.attempt))
        if upto > self.copied:
            call(self.target, "Import/Copy", api.CopyRequest(after=self.copied, upto=upto, changes=changes))
        self.copied = upto

    def keys(self, revision):
        request = api.RangeRequest(key=self.prefix, range_end=api.prefix_end(self.prefix), revision=revision)
        return {pair.key: pair for pair in call(self.source, "Shard/Range", request, api.RangeResponse).kvs}

    def freeze(self):
        self.frozen = call(self.source, "Shard/Freeze", self.record).moves[0]

    def commit(self):
        """Leaves the activation to the first client. On a slow machine, a freeze may time out."""
        def committed():
            if not self.frozen:
                self.freeze()
            self.copy(self.frozen.revision)
            try:
                return call(self.source, "Shard/Commit", api.ShardRecord(prefix=self.prefix, number=self.frozen.number))
            except cluster.grpc.RpcError:
                self.frozen = None
                return None
        cluster.wait_until("the move is committed", committed)
        return self

    def redirect(self, endpoints):
        self.record.endpoints = endpoints
        call(self.source, "Shard/Redirect", self.record)


class Scene:
    def __init__(self, run):
        self.run, self.check = run, cluster.Checks()
        self.authority = Authority(run.folder, "authority")
        self.authority.issue("server")
        made = [run.cluster(1, name=name, extra=["--bcrypt-cost=4", "--cert-file", self.authority.file("server"),
                                                 "--key-file", self.authority.file("server", "key")]) for name in "abcd"]
        self.a, self.b, self.c, self.d = (one.members[0] for one in made)
        self.first_url = f"http://127.0.0.1:{run.take_ports(1)[0]}"  # of b, until it restarts
        for member in (self.a, self.b, self.c, self.d):
            member.start("--listen-client-urls", f"https://{member.endpoint}" + (f",{self.first_url}" if member is self.b else ""))
        for one in made:
            one.wait_ready()
        self.browser = Browser(run) if run.arguments.browser else None

    def start(self, words, at=None, stdin=subprocess.DEVNULL):
        variables = {"SYNOD_ENDPOINTS": at or self.a.endpoint, "SYNOD_TIMEOUT": "30s"}
        line = [self.run.binary, *words.split()] if isinstance(words, str) else words
        return self.run.spawn(line, env={**self.run.environment(), **variables}, text=True, stdin=stdin,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def ends(self, what, process, status=0, says="", given=None):
        output = process.communicate(given, timeout=90)[0]
        good = process.returncode == status and says in output and "Sanitizer" not in output
        self.check(what, good, f"exit {process.returncode}: {output}")
        return output

    def synod(self, words, status=0, says="", at=None, given=None):
        return self.ends(f"synod {words[:80]}", self.start(words, at, subprocess.PIPE), status, says, given or "")

    def shards(self, member, flags=""):
        return json.loads(self.synod(f"status --json {flags}", at=member.endpoint))["shards"]

    def page(self, name, member, *texts, prefix=None, login=False):
        if not self.browser:
            return
        self.browser.resize(1280, height=1100)
        self.browser.open(member.client_url)
        if login:
            cluster.wait_until("the login form", lambda: "Log in to see keys" in self.browser.text(), pause=0.2)
            self.browser.evaluate("$('user').value = 'root'; $('password').value = 'secret'; $('login').querySelector('button').click()")
        seen = []

        def says():
            for view in ("", f"keys:{prefix or ''}"):
                self.browser.evaluate(f"location.hash = {json.dumps(view)}; new Promise(done => setTimeout(done, 300))")
                seen.append(self.browser.text())
            return all(text in "".join(seen) for text in texts)
        cluster.wait_until(f"the dashboard says {texts}", says)
        self.check.equal(f"the dashboard of {name} throws nothing", self.browser.errors, [])
        self.browser.screenshot(os.path.join(self.run.folder, f"{name}.png"))


def count(member, prefix):
    return member.api.Range(api.RangeRequest(key=prefix, range_end=api.prefix_end(prefix)), timeout=60).count


def across_the_move(s):
    for key in ("a", "p/1", "p/deep/1", "z"):
        s.synod(f"put {key} old")
    watch, leaders = s.start("watch p/ --prefix --rev 1 --json"), s.start("elect p/boss --watch")
    holder = s.start("elect p/boss ann --ttl 4s")
    cluster.wait_until("ann leads", lambda: count(s.a, b"p/boss/") == 1)
    waiter, party = s.start("elect p/boss bob --ttl 4s"), s.start("barrier arrive p/gate --parties 2 --ttl 4s")
    cluster.wait_until("bob and one party wait", lambda: count(s.a, b"p/boss/") == 2 and count(s.a, b"p/gate") >= 1)

    move = Move(s.a, s.b, b"p/")
    received_at = time.time()
    s.synod("status", says="is receiving keys from cluster", at=s.b.endpoint)
    s.synod("put p/x v --timeout 1s", 4, "Nothing was written", at=s.b.endpoint)
    s.page("receiving", s.b, "Being copied from", "They can be read when the move ends")
    move.copy(s.a.status(60).header.revision)
    move.freeze()
    paused = s.start("put p/paused v")
    time.sleep(0.3)
    move.commit()
    moved_at = time.monotonic()
    s.ends("a write waits for the move", paused)
    s.check.equal("and a client has activated the target", count(s.b, b"p/paused"), 1)

    s.synod("get p/1", says="old")
    s.synod("put p/2 new --commit-wait")
    s.synod("get p/2 --as-of 0s", says="new")
    s.synod(f"get p/1 --as-of @{received_at:.3f}", 1, "not kept that far back")
    s.synod("del p/1")
    s.synod("txn", given="if value p/2 = new\nthen put p/3 three\n")
    s.synod("get p/ --prefix", says="three")
    for words in ("get p --prefix", "get a z", "watch p --prefix", "del p/ q"):
        s.synod(words, 1, SPANS)
    s.synod("txn", 1, SPANS, given="then put p/4 v\nthen put health v\n")
    s.synod(f"get p/{'k' * 300}", 3)
    s.synod("barrier arrive p/gate --parties 2", says="is open")
    s.ends("the party that arrived before the move passes", party)
    s.synod("lock p/new --ttl 1h -- true")
    s.synod("barrier close p/single -- true")
    s.synod(f"make-mirror {s.d.endpoint} --prefix p/", 1, "prefix moved")
    s.synod("compact now", at=s.b.endpoint)

    time.sleep(max(0, moved_at + 6 - time.monotonic()))
    s.check.equal("holder and waiter outlive their TTL", (holder.poll(), waiter.poll(), count(s.b, b"p/boss/")), (None, None, 2))
    holder.send_signal(signal.SIGTERM)
    s.ends("the holder resigns", holder)
    seen = [leaders.stdout.readline(), leaders.stdout.readline()]
    s.check("an observer sees both leaders", "ann" in seen[0] and "bob" in seen[1], seen)
    s.b.api.DeleteRange(api.DeleteRangeRequest(key=b"p/boss/", range_end=b"p/boss0"), timeout=60)
    s.ends("the next holder learns of its loss", waiter, 76, "lost")
    last = s.b.api.Put(api.PutRequest(key=b"p/last"), timeout=60).header.revision
    revisions = []
    while last not in revisions:
        revisions.append(json.loads(watch.stdout.readline())["kv"]["mod_revision"])
    s.check("the watch has no repeat", revisions == sorted(revisions) and revisions[:2] == [3, 4], revisions)
    s.check.equal("and no gap", set(range(6, last + 1)) - set(revisions), set())
    left = [s.a.api.LeaseTimeToLive(api.LeaseTimeToLiveRequest(ID=one.ID), timeout=60).grantedTTL
            for one in s.a.api.LeaseLeases(api.LeaseLeasesRequest(), timeout=60).leases]
    s.check("the new lock has left no lease at the source", 3600 not in left)
    for process in (watch, leaders):
        process.terminate()
    return move


def status(s, move):
    s.check.equal("the source's status",
                  [(one["prefix"], one["state"], one["cluster_id"], one["endpoints"]) for one in s.shards(s.a)["moves"]],
                  [("p/", "moved", f"{move.id:x}", [s.b.client_url])])
    s.check.equal("the target's status", [s.shards(s.b)["own"][name] for name in ("prefix", "state")], ["p/", "active"])
    s.check("the advice to drop", "synod shard drop" in s.synod("status", says=s.b.client_url))
    s.page("source", s.a, "Served by cluster", "Moved and not shown: p/.", "synod shard drop", "z\told")
    s.page("source-moved", s.a, f"have moved to {s.b.client_url}", prefix="p/d")
    s.page("target", s.b, "Served here", "p/\t", "serves only the keys under p/")
    for state in ("moved", "dropped"):
        metrics = str(cluster.http_get(f"{s.a.client_url}/metrics"))
        s.check(f"the gauge counts it as {state}", f'synod_shard_prefixes{{state="{state}"}} 1' in metrics)
        call(s.a, "Shard/Drop", api.ShardRecord(prefix=b"p/"))
    s.check.equal("nothing is left to do", s.shards(s.a)["findings"], [])
    port, = s.run.take_ports(1)
    s.start(f"proxy --listen-client-urls http://127.0.0.1:{port}")
    cluster.wait_until("the proxy serves", lambda: s.start("get a", f"127.0.0.1:{port}").wait() == 0, pause=0.1)
    s.synod("status", says="Healthy", at=f"127.0.0.1:{port}")
    s.synod("get p/2", 1, "prefix moved", at=f"127.0.0.1:{port}")  # a client never bypasses its proxy
    s.synod("defrag", 1, "proxy", at=f"127.0.0.1:{port}")


def addresses(s, move):
    secure = f"--endpoints https://{s.a.endpoint} --cacert {s.authority.path}"
    s.synod(f"get p/2 {secure}", 1, "without TLS")
    move.redirect(f"https://{s.b.endpoint}")
    s.synod(f"get p/2 {secure}", says="new")
    move.redirect(s.d.client_url)
    s.synod("put p/astray v", 4, "this is not the cluster")
    s.check.equal("another cluster at that address gets nothing", count(s.d, b"p/"), 0)
    move.redirect(s.first_url)
    written = s.b.api.Put(api.PutRequest(key=b"p/2", value=b"first"), timeout=60).header.revision
    watch = s.start(f"watch p/2 --count 2 --rev {written}")
    s.check.equal("a watch reaches the target", watch.stdout.readline().split()[-1], "first")
    s.b.stop()
    move.redirect(f"{s.d.client_url},{s.b.client_url}")
    s.b.start()
    s.b.cluster.wait_ready()
    s.b.api.Put(api.PutRequest(key=b"p/2", value=b"again"), timeout=60)
    s.ends("a watch finds the target at its new address", watch, says="again")
    s.synod("get p/2", says="again")


def library(s):
    program = os.path.join(os.path.dirname(s.run.binary), "test", "library_moves")
    if not os.path.exists(program):
        cluster.skip_part("library_moves is missing: build the target library_programs")
        return lambda: None
    source, target = (s.run.cluster(1, name=name).start().members[0] for name in ("source", "target"))
    process = s.start([program], source.endpoint)
    s.check.equal("the program holds its leases", process.stdout.readline(), "ready\n")
    s.synod(f"shard split lib/ --to {target.client_url} --accept=direct_clients,held_locks", at=source.endpoint)
    s.synod("shard drop lib/", at=source.endpoint)
    source.api.Put(api.PutRequest(key=b"moved"), timeout=60)
    return lambda: s.ends("libsynod's leases follow their keys, or are reported lost", process)


def chain_and_users(s):
    s.synod(f"shard split p/deep/ --to {s.c.client_url}", at=s.b.endpoint)
    s.synod("get p/deep/1", says="old")
    s.synod("put p/deep/2 far")
    s.check.equal("a chain of two moves", count(s.c, b"p/deep/2"), 1)
    for member in (s.a, s.c):
        for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
            s.start(words, member.endpoint).wait()
    s.synod("get p/deep/2 --user root:secret", says="far")
    page = str(cluster.http_get(f"{s.a.client_url}/status.json"))
    s.check("/status.json hides prefixes and endpoints", "dropped" in page and '"prefix"' not in page and s.b.endpoint not in page, page)
    s.synod("status", says="need --user")
    s.check.equal("a user sees them", s.shards(s.a, "--user root:secret")["moves"][0]["prefix"], "p/")
    s.page("hidden", s.a, "log in to see it")
    s.page("logged-in", s.a, s.b.client_url, "Moved and not shown: p/.", login=True)


def test(run):
    s = Scene(run)
    library_ends = library(s)
    move = across_the_move(s)
    status(s, move)
    addresses(s, move)
    chain_and_users(s)
    library_ends()
    if s.browser:
        s.browser.close()
    s.check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--browser", action="store_true")
    cluster.main(test, parser.parse_args(sys.argv[1:]))
