#!/usr/bin/python3
"""`synod shard split --check` finds what would harm clients, and a split refuses the same, and asks at a terminal."""
import json
import os
import pty
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import production
import shards

from proxy import Proxy


class Split:
    def __init__(self, run, source, target, prefix="/orders/"):
        self.run, self.source, self.target, self.prefix = run, source, target, prefix

    def __call__(self, *flags, stdin=subprocess.DEVNULL):
        return subprocess.run([self.run.binary, "shard", "split", self.prefix, "--endpoints", self.source.members[0].client_url,
                               "--to", self.target.members[0].client_url, *self.source.client_flags(production.ROOT),
                               "--timeout=60s", *flags], env=self.run.environment(), stdin=stdin, capture_output=True, text=True,
                              timeout=180, check=False)

    def findings(self, *flags):
        """The exit status, and each finding's level by its kind."""
        done = self("--check", "--json", *flags)
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        return done.returncode, {line["kind"]: line["state"] for line in lines if line.get("kind") not in (None, "access_unknown")}

    def answering(self, answer, *flags):
        ours, theirs = pty.openpty()
        os.write(ours, answer)
        done = self(*flags, stdin=theirs)
        os.close(ours)
        os.close(theirs)
        return done


def clients(run, check, split):
    source = split.source
    proxy = Proxy(run, source.endpoints, "--prefix", split.prefix).start()
    behind = shards.watch(proxy.api, key=b"/orders/1")
    elsewhere = shards.watch(source.members[1].api, key=b"/other")
    check.equal("a client behind the prefix's proxy is fine", split.findings(), (0, {}))
    direct = shards.watch(source.members[2].api, **shards.span(b"/"))
    check.equal("an idle watch at another member is a direct client", split.findings(), (1, {"direct_clients": "problem"}))
    for call in direct, behind, elsewhere:
        call.cancel()
    writer = shards.Writer(source.members[1].api, b"/orders/", 20)
    said = split("--check").stdout
    check("so is a writer, which is named", "127.0.0.1" in said and "synod proxy --prefix" in said, said)
    writer.running = False
    writer.join()
    check.equal("until it has gone", split.findings(), (0, {}))


def settings(run, check, split):
    source = split.source
    check.equal("Kubernetes needs its local keys", Split(run, source, split.target, "/registry/events/").findings(),
                (1, {"local_keys": "problem", "no_keys": "warning"}))
    check.equal("--to should list all members", Split(run, split.target, source).findings()[1].get("endpoints"), "warning")
    source.as_root("limit", "set", "--prefix", "/orders/big/", "--space", "1GiB")
    source.as_root("limit", "set", "--prefix", "/other/", "--space", "1GiB")
    said = split("--check").stdout
    check("a limit within the prefix does not move", '"/orders/big/" will not move' in said and "/other/" not in said, said)
    split.target.as_root("limit", "set", "--prefix", "/orders/big/", "--space", "1GiB")
    check.equal("unless the target has it", split.findings(), (0, {}))
    lease = shards.grant(source.members[0].api)
    for key in b"/orders/leased", b"/leased":
        shards.put(source.members[0].api, key, lease=lease)
    check.equal("a lease with keys on both sides", split.findings(), (1, {"refused": "problem"}))
    source.members[0].api.LeaseRevoke(api.LeaseRevokeRequest(ID=lease), timeout=60)

    small = shards.start(run, extra=["--quota-backend-bytes=2000000"])
    for number in range(8):
        shards.put(source.members[0].api, b"/large/%d" % number, run.random.randbytes(400_000))
    check.equal("a quota that is too small", Split(run, source, small, "/large/").findings(), (1, {"quota": "problem"}))
    uneven = shards.start(run, 3)
    uneven.members[2].stop()
    uneven.members[2].start("--quota-backend-bytes=2000000")
    cluster.wait_until("the small quota is known", lambda: '"quota_bytes":2000000' in "".join(
        subprocess.run([run.binary, "status", "--json", "--endpoints", uneven.members[0].client_url, *uneven.client_flags(production.ROOT)],
                       env=run.environment(), capture_output=True, text=True, timeout=60, check=False).stdout.split()))
    check.equal("on one member that --to omits", Split(run, source, uneven, "/large/").findings()[1].get("quota"), "problem")
    uneven.stop()
    check.equal("a history that may not fit", Split(run, source, small).findings()[1].get("quota"), "warning")
    source.as_root("limit", "remove", "--prefix", "/orders/big/")
    if source.profile:
        small.as_root("user", "passwd", "root:another")
        check.equal("another password", Split(run, source, small).findings("--to-user=root:another"),
                    (1, {"password": "problem", "quota": "warning"}))
    small.stop()
    check.equal("a fatal error is JSON too", Split(run, source, small).findings("--timeout=2s"), (4, {"error": "problem"}))


def asking(run, check, split):
    done = split.answering(b"no\n")
    check("at a terminal it says how many keys move, and asks", done.returncode == 1 and "keys with the prefix" in done.stderr, done.stderr)
    check.equal("nothing has begun without a yes", split.target.as_root("shard", "list").strip(),
                "no prefix has moved to or from this cluster")
    check.equal("a yes moves them", split.answering(b"yes\n").returncode, 0)
    check.equal("after which the check says so", split.findings(), (1, {"moved": "problem"}))
    check.equal("--yes does not ask", Split(run, split.source, shards.start(run), "/large/").answering(b"no\n", "--yes").returncode, 0)
    watch = shards.watch(split.source.members[0].api, key=b"/third/a")
    third = Split(run, split.source, shards.start(run), "/third/")
    for what, done in (("without a terminal", third()), ("at a terminal", third.answering(b"yes\n")), ("with --yes", third("--yes")),
                       ("with another override", third("--accept=streams"))):
        check(f"a problem stops the split {what}", done.returncode == 1 and "--accept=direct_clients" in done.stderr, done.stderr)
    check.equal("before it has begun", third.target.as_root("shard", "list").strip(), "no prefix has moved to or from this cluster")
    done = third("--accept=direct_clients")
    check("an accepted risk is a warning", done.returncode == 0 and "warning: these clients" in done.stderr, done.stderr)
    events = Split(run, split.source, shards.start(run), "/registry/events/")
    done = events()
    check("missing local keys stop it too", done.returncode == 1 and "--local /registry/health" in done.stderr, done.stderr)
    check.equal("until they are given", events("--local=/registry/events", "--local=/registry/health").returncode, 0)
    done = events()
    check("a rerun does not need them", done.returncode == 0 and "--local" not in done.stderr, done.stderr)
    watch.cancel()


def test(run):
    check = cluster.Checks()
    split = Split(run, shards.start(run, 3), shards.start(run))
    shards.fill(split.source.members[0].api, b"/orders/", 10)
    for part in clients, settings, asking:
        part(run, check, split)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args())
