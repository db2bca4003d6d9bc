#!/usr/bin/python3
"""`synod backup` prunes all old files of its own cluster, and no others. A save without a quorum replaces no good file."""
import hashlib
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
from production import ROOT


def synod(member, *words, text=True):
    run = member.cluster.run
    return subprocess.run([run.binary, *words, "--endpoints", member.endpoint, *member.cluster.client_flags(ROOT)], cwd=run.folder,
                          env=run.environment(), capture_output=True, text=text, timeout=120, check=False)


def put(member, value):
    member.api.Put(api.PutRequest(key=b"k", value=value), timeout=30, wait_for_ready=True)


def wipe(made):
    made.stop()
    shutil.rmtree(made.members[0].data)
    if made.access:
        made.access.root = made.access.app = ()


class Series:
    """A directory of backups. Each is dated back, so that the next one need not wait for another second."""

    def __init__(self, run, name):
        self.folder, self.years = pathlib.Path(run.folder, name), itertools.count(2001)

    def old_name(self):
        return self.folder / f"synod-{next(self.years)}0101T000000Z.db"

    def add(self, member):
        done = synod(member, "backup", self.folder, "--keep=1", "--timeout=30s")
        if done.returncode != 0:
            raise cluster.Failure(done.stderr)
        self.said = done.stderr
        return pathlib.Path(done.stdout.partition(": ")[0]).rename(self.old_name())

    def files(self):
        return sorted(self.folder.iterdir())


def same_settings(run, check):
    """All these clusters have the same cluster ID and member ID, and each has a higher revision than the last."""
    made, series = run.cluster(1, name="single").start(), Series(run, "shared")
    member = made.members[0]
    first = series.add(member)
    content = first.read_bytes()[:-32].replace(b"synodLineage", b"unknownField")
    kept = [first, series.old_name(), series.old_name()]
    kept[1].write_bytes(content + hashlib.sha256(content).digest())
    kept[2].write_bytes(b"damaged")

    def restore():
        subprocess.run([run.binary, "snapshot", "restore", first, "--data-dir", member.data, "--name", member.name,
                        "--initial-cluster", f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url,
                        "--initial-cluster-token", made.token], check=True, capture_output=True)

    for story, prepare, writes in ("a new cluster", lambda: None, 10), ("a restore", restore, 20), ("the same restore", restore, 30):
        wipe(made)
        prepare()
        made.start()
        for _ in range(writes):
            put(member, b"v")
        series.add(member)
        kept.append(series.add(member))
        check.equal(f"{story} prunes only its own files", series.files(), kept)
    check("the other files are counted", f"has {len(kept) - 1} backups of another" in series.said, series.said)

    member.stop()
    shutil.copytree(member.data, member.data + "-copy")
    made.start()
    for _ in range(20):
        put(member, b"only before the rollback")
    kept[-1] = series.add(member)
    check.equal("pruning continues after a restart", series.files(), kept)
    wipe(made)
    shutil.move(member.data + "-copy", member.data)
    made.start()
    series.add(member)
    check("a file that is ahead of its cluster stays", kept[-1].exists() and "is ahead" in series.said, series.said)
    made.stop()


def replaced_members(run, check):
    made, series = run.cluster(3, name="replaced", spare=2).start(), Series(run, "replaced-backups")
    initial, spares = made.members, made.machines[3:]
    for member in initial:
        check.equal(f"{member.name} continues the series", [series.add(member)], series.files())
    initial[0].kill()
    shutil.rmtree(initial[0].data)
    initial[0].start()
    made.wait_healthy()
    check.equal("and so does a member that has lost its disk", [series.add(initial[0])], series.files())
    made.join(spares[0])
    for member in initial:
        made.remove(member)
    made.join(spares[1])
    spares[1].stop()
    spares[1].start()
    made.wait_healthy()
    last = series.add(spares[1])
    check.equal("and one that has met no initial member", [last], series.files())

    made.stop()
    spares[1].start("--force-new-cluster")
    put(spares[1], b"recovered")
    series.add(spares[1])
    check.equal("a recovered cluster keeps the former one's file, and prunes its own", [last, series.add(spares[1])], series.files())
    made.stop()


def no_quorum(run, check):
    """A password login needs a quorum, so this cluster has none."""
    made = run.cluster(3, name="lost", plain=True).start()
    newer, other, stale = made.members
    folder = pathlib.Path(run.folder, "saves")
    folder.mkdir()
    good = folder / "latest.db"
    for value in b"first", b"second":  # so that its own log shows that it had caught up
        put(stale, value)
    stale.stop()
    made.leader()
    put(newer, b"in the good file")
    check.equal("a save with a quorum succeeds", synod(newer, "snapshot", "save", good, "--timeout=30s").returncode, 0)
    content = good.read_bytes()
    put(newer, b"after the good file")
    other.kill()

    def save(member, target=good):
        done = synod(member, "snapshot", "save", target, "--timeout=3s", "--json")
        result = json.loads(done.stdout)
        check.equal(f"a save from {member.name} fails, and keeps the good file",
                    (done.returncode, result["confirmed"], good.read_bytes() == content), (1, False, True))
        return pathlib.Path(result["file"])

    best = save(newer)
    check.equal("it uses another name", best.name, "latest.db.unconfirmed")
    newer.kill()
    stale.start()
    cluster.wait_until("the stale member answers", lambda: stale.status(5, patient=True))
    older = save(stale)
    check("older data replaces no newer unconfirmed file", b"after the good file" in best.read_bytes() and older != best, older)
    (folder / "link").symlink_to(good)
    save(stale, folder / "link")
    check.equal("a repetition, also through a link, adds no file", set(folder.iterdir()), {good, best, older, folder / "link"})
    done = synod(stale, "snapshot", "save", "-", "--timeout=3s", text=False)
    check("a pipe gets the data, and the command fails",
          done.returncode == 1 and hashlib.sha256(done.stdout[:-32]).digest() == done.stdout[-32:], done.stderr)
    done = synod(stale, "backup", folder, "--timeout=3s")
    check("backup fails too", done.returncode == 1 and (folder / "unconfirmed.db").exists(), done)
    made.stop()


def test(run):
    check = cluster.Checks()
    for story in same_settings, replaced_members, no_quorum:
        story(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
