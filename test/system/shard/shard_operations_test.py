#!/usr/bin/python3
"""Export, undo, restore, writes and the status know that a prefix has moved to another cluster."""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import etcd_api as api
import production
import shards
from shards import get, put

PREFIX = "/app/orders/"
KEY = PREFIX.encode() + b"1"


def synod(run, *words, at=(), user=production.ROOT, text=None):
    """`at` are the clusters whose first members are the endpoints."""
    flags = ["--endpoints", ",".join(made.members[0].client_url for made in at), *at[0].client_flags(user)] if at else []
    return subprocess.run([run.binary, words[0], *flags, *words[1:]], env={**run.environment(), "TMPDIR": run.folder}, cwd=run.folder,
                          text=True, input=text or "", capture_output=True, timeout=120, check=False)


def says(check, what, done, code, *words):
    output = " ".join((done.stdout + done.stderr).split())
    check(what, done.returncode == code and all(word in output for word in words), done)


def one(made):
    return made.members[0].api


def id_of(made):
    return f"{made.members[0].status(30).header.cluster_id:x}"


def split(run, source, target, prefix=PREFIX):
    source.as_root("shard", "split", prefix, "--to", ",".join(member.client_url for member in target.members))


def moment():
    time.sleep(0.3)
    now = archives.now_ms()
    time.sleep(0.3)
    return f"@{now / 1000:.3f}"


def archived(run, made):
    archive = archives.Archive(run, f"archive-{next(shards.names)}")
    archive.follow(made.endpoints)
    archive.wait_covered()
    return archive


def source_flags(archive):
    return "--from", archive.location, *archive.flags


def restore(run, made, path):
    member = made.members[0]
    if member.alive():
        member.stop()
    shutil.rmtree(member.data, ignore_errors=True)
    done = synod(run, "snapshot", "restore", path, "--name", member.name, "--data-dir", member.data, "--initial-cluster-token", made.token,
                 "--initial-cluster", f"{member.name}={member.advertised}", "--initial-advertise-peer-urls", member.advertised)
    done.check_returncode()
    member.start()
    made.wait_healthy()
    return done


def before_arrival(run, check):
    a, b = shards.start(run), shards.start(run)
    of_a, of_b = archived(run, a), archived(run, b)
    compacted = put(one(a), KEY, b"first")
    a.as_root("compact", str(put(one(a), b"other")))
    good = put(one(a), KEY, b"good")
    before = moment()
    put(one(a), KEY, b"bad")
    split(run, a, b)
    put(one(b), KEY, b"after")
    after = moment()
    of_a.wait_covered()
    of_b.wait_covered()
    for when in ("--as-of", before), ("--revision", "1"), ("--revision", str(good)):
        says(check, f"export {when}", of_b.command("export", "out.db", *when), 1, "not yet received", PREFIX, id_of(a), "--force")
        says(check, f"undo from the archive {when}", synod(run, "undo", PREFIX, *source_flags(of_b), *when, "--delete-new", at=[b]),
             1, "not yet received", id_of(a), "--other-cluster")
    check("nothing was exported", not os.path.exists(os.path.join(run.folder, "out.db")))
    says(check, "export --force", of_b.command("export", "out.db", "--as-of", before, "--force"), 0)
    says(check, "export of a later time", of_b.command("export", "out.db", "--as-of", after), 0)
    says(check, "undo to a later time", synod(run, "undo", PREFIX, *source_flags(of_b), "--as-of", after, at=[b]), 0, "1 already the same")
    for when in ("--as-of", before), ("--revision", str(compacted)):
        says(check, f"plain undo {when}", synod(run, "undo", PREFIX, *when, at=[b]), 1, id_of(a), "--other-cluster")
    says(check, "history that has moved with the keys", synod(run, "undo", PREFIX, "--revision", str(good), at=[b]), 0, "1 to change back")
    advised = "undo", PREFIX, *source_flags(of_a), "--other-cluster", "--apply"
    says(check, "the source's archive after the move", synod(run, *advised, "--as-of", after, at=[b]), 1, "had moved", id_of(b))
    says(check, "the source's archive before it", synod(run, *advised, "--as-of", before, at=[b]), 0)
    check.equal("has the earlier value", get(one(b), KEY), b"good")


def before_import(run, check):
    etcd = shutil.which(cluster.DEBIAN_ETCD)
    if etcd is None:
        cluster.skip_part("import --live needs etcd: apt install etcd-server")
        return
    a, b = shards.start(run, server=[etcd]), shards.start(run, plain=True)
    archive = archived(run, b)
    put(one(a), KEY)
    before = moment()
    says(check, "a live import", synod(run, "import", a.endpoints[0], "--live", at=[b]), 0)
    archive.wait_covered()
    says(check, "export", archive.command("export", "out.db", "--as-of", before), 1, "not yet received", "backups of that etcd")
    for flags in (), source_flags(archive):
        says(check, f"undo {flags[:1]}", synod(run, "undo", PREFIX, "--as-of", before, *flags, at=[b]), 1, "backups of that etcd")


def undo_skips(run, check):
    a, b, c = (shards.start(run) for _ in range(3))
    archive = archived(run, a)
    kept = b"/app/a", b"/app/orders", b"/app/orders0", b"/app/z"
    for key in KEY, b"/app/users/1", *kept:
        revision = put(one(a), key, b"good")
    put(one(a), KEY, b"newer")
    split(run, a, b)
    split(run, a, c, "/app/users/")
    archive.wait_covered()
    for stage in "moved", "dropped":
        for flags in (), source_flags(archive):
            what, undo = f"{stage} {flags[:1]}", ("undo", "/app/", "--revision", str(revision), *flags)
            for key in kept:
                one(a).DeleteRange(api.DeleteRangeRequest(key=key), timeout=60)
            preview = synod(run, *undo, at=[a], user=production.APP)
            says(check, f"{what}: preview", preview, 0, "4 to restore", f'Skipping keys: the prefix "{PREFIX}"', b.members[0].client_url)
            found = json.loads(synod(run, *undo, "--json", at=[a]).stdout or "{}")
            check.equal(f"{what}: JSON", [(move["prefix"], move["cluster_id"]) for move in found.get("moved", [])],
                        [(PREFIX, id_of(b)), ("/app/users/", id_of(c))])
            put(one(a), kept[-1])
            one(a).DeleteRange(api.DeleteRangeRequest(key=kept[-1]), timeout=60)
            since = re.findall(r"--unchanged-since \d+", preview.stdout) or [""]
            says(check, f"{what}: a deletion after the preview", synod(run, *undo, *shlex.split(since[0]), "--apply", at=[a]),
                 1, "3 restored, 1 in conflict", "Skipping")
            says(check, f"{what}: apply", synod(run, *undo, "--apply", "--delete-new", at=[a]), 0, "1 restored", "Skipping")
            check.equal(f"{what}: values", [get(one(a), key) for key in kept] + [get(one(b), KEY)], [b"good"] * 4 + [b"newer"])
        says(check, f"{stage}: only moved keys", synod(run, "undo", PREFIX, "--revision", str(revision), at=[a]), 1,
             f"synod undo {PREFIX} --endpoints {b.members[0].client_url}")
        a.as_root("shard", "drop", PREFIX)
    says(check, "all keys", synod(run, "undo", "", "--all-keys", "--revision", str(revision), at=[a]), 0, "4 already the same")
    done = synod(run, "undo", "/app/z", "--revision", str(revision), at=[a])
    check("other prefixes are not mentioned", done.returncode == 0 and "Skipping" not in done.stdout, done)


def wrong_clock(run, check):
    error = pathlib.Path(run.folder, "clock")
    a = shards.start(run, server=["env", *map("=".join, archives.bad_machine(run, BAD_CLOCK=str(error)).items()), *run.server])
    put(one(a), KEY)
    split(run, a, shards.start(run))
    synod(run, "moment", "--as-of", "0s", at=[a])
    error.write_text("7200")
    revision = put(one(a), b"/app/kept/1")
    says(check, "the advice knows of the move", synod(run, "undo", "/app/", "--as-of", "0s", at=[a]), 1, "a clock", "a longer prefix")
    says(check, "and works", synod(run, "watch", "/app/kept/", "--prefix", "--rev", str(revision), "--count", "1", at=[a]), 0, "kept/1")
    says(check, "only moved keys", synod(run, "undo", PREFIX, "--as-of", "0s", at=[a]), 1, f"synod undo {PREFIX} --endpoints")


def copies(run, check):
    a, b = shards.start(run), shards.start(run)
    put(one(a), KEY)
    split(run, a, b)
    target = id_of(b), b.members[0].client_url
    for words in (("put", PREFIX + "2", "v"), ("del", PREFIX + "2"), ("txn",), ("lock", PREFIX + "lock", "--", "true"),
                  ("elect", PREFIX + "leader", "me", "--", "true"), ("barrier", "close", PREFIX + "gate"),
                  ("barrier", "arrive", PREFIX + "meeting", "--parties=1")):
        done = synod(run, *words, at=[a], text=f"then put {PREFIX}3 v\n")
        check(f"{words[:2]} names the target once", done.returncode == 0 and target[0] not in done.stdout
              and [done.stderr.count(word) for word in target] == [1, 1], done)
    for words, made in (("get", KEY.decode()), a), (("put", "other", "v"), a), (("put", KEY.decode(), "v"), b):
        done = synod(run, *words, at=[made])
        check(f"{words[:2]} says nothing", (done.returncode, done.stderr) == (0, ""), done)
    a.as_root("snapshot", "save", path := os.path.join(run.folder, "source.db"))
    done = restore(run, run.cluster(1, name="spare"), path)
    check("a restore names the target", all(word in done.stderr for word in (PREFIX, *target)), done)


def status(run, check):
    a, b, c = shards.start(run), shards.start(run), shards.start(run, 3)
    b.as_root("snapshot", "save", empty := os.path.join(run.folder, "empty.db"))
    a.as_root("snapshot", "save", unsplit := os.path.join(run.folder, "unsplit.db"))
    put(one(a), KEY)
    split(run, a, b)
    split(run, a, c, "/app/users/")
    b.as_root("snapshot", "save", complete := os.path.join(run.folder, "complete.db"))
    ids = [id_of(made) for made in (a, b, c)]
    for order in [a, b, c], [c, b, a]:
        done = synod(run, "status", at=order, user=production.APP)
        says(check, "each cluster is shown", done, 0, *(f"Cluster {name}" for name in ids), "m3")
        check("with its prefixes", done.stdout.count(PREFIX) == 2 and "hidden" not in done.stdout, done)
    found = json.loads(synod(run, "status", "--json", at=[a, b, c]).stdout)
    check.equal("JSON", [document["cluster"] for document in (found, *found.get("other_clusters", []))], ids)
    for member, code, health in (c.members[2], 1, "Degraded"), (c.members[1], 3, "Unavailable"):
        member.kill()
        cluster.wait_until(f"the status is {health}", lambda wanted=code: synod(run, "status", at=[c]).returncode == wanted)
        says(check, f"another cluster is {health}", synod(run, "status", at=[a, c]), code, f"{health}: see cluster {ids[2]}")
    a.members[0].stop()
    says(check, "a source that is down", synod(run, "status", at=[a, b]), 1, "another shard", ids[0])
    says(check, "which matters only if it is listed", synod(run, "status", at=[b]), 0)
    a.start()
    b.members[0].stop()
    says(check, "a target that is down", synod(run, "status", at=[a, b]), 1, "does not answer", PREFIX)
    anonymous = ["--endpoints", f"{a.members[0].client_url},{b.members[0].client_url}", *a.client_flags()[:1]]
    says(check, "also without a login", synod(run, "status", *anonymous), 1, "does not answer")
    for token in b.token, "another ID":
        b.token = token
        restore(run, b, empty)
        for order in [a, b], [b, a]:
            says(check, "a target that has forgotten the move", synod(run, "status", at=order), 1, "has no owner", PREFIX, "Restore")
    restore(run, b, complete)
    split(run, a, b)
    says(check, "the advice works", synod(run, "status", at=[a, b]), 0)
    restore(run, a, unsplit)
    says(check, "two owners", synod(run, "status", at=[a, b]), 1, "a prefix has two owners")
    found = json.loads(synod(run, "status", "--json", at=[a, b]).stdout)
    check.equal("in JSON", (found["verdict"]["findings"][0]["kind"], found.get("overall", {}).get("health")), ("two owners", "degraded"))


def unfinished(run, check):
    a, b = shards.start(run, plain=True), shards.start(run, plain=True)
    put(one(a), KEY)
    relay = shards.Relay(run, a, "after", "Commit")
    relay.wait(shards.split(run, PREFIX.encode(), relay, b)).kill()
    relay.release(deliver=False)
    says(check, "a target that still receives", synod(run, "status", at=[a, b]), 1, "has no owner", "still receiving", "synod shard split")
    split(run, a, b)
    says(check, "the advice works", synod(run, "status", at=[a, b]), 0)

    small = shards.start(run, plain=True, extra=["--quota-backend-bytes=2000000"])
    for _ in range(8):  # the checks refuse keys that do not fit, but only warn of their history
        put(one(a), b"/large/key", run.random.randbytes(400_000))
    words = ["shard", "split", "/large/", "--to", small.members[0].client_url]
    says(check, "a target that is too small", synod(run, *words, at=[a]), 1, "quota")
    done = cluster.wait_until("the quota is reported", lambda: (found := synod(run, "status", at=[small])).returncode == 1 and found)
    says(check, "can only get a larger quota", done, 1, "cannot be deleted or compacted", "--quota-backend-bytes")
    small.members[0].stop()
    small.members[0].start("--quota-backend-bytes=20000000")
    cluster.wait_until("the alarm is cleared", lambda: synod(run, "alarm", "disarm", at=[small]).returncode == 0)
    says(check, "which works", synod(run, *words, at=[a]), 0)


PARTS = {part.__name__: part for part in (before_arrival, before_import, undo_skips, wrong_clock, copies, status, unfinished)}

if __name__ == "__main__":
    shards.main(PARTS, shards.parser(__doc__, PARTS).parse_args())
