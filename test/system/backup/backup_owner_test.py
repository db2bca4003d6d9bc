#!/usr/bin/python3
"""`synod backup` prunes all old files of its own cluster, and no others. A save without a quorum replaces no good file.

No save or export destroys the snapshot of another history.
"""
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
from archives import Archive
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
    go_back(made, noticed=False)
    ahead = kept.pop().read_bytes()
    series.add(member)
    check("a file that is ahead of its cluster is reported", "is ahead" in series.said, series.said)
    for _ in range(40):
        put(member, b"after the rollback")
    before_copy = series.add(member)
    check("it stays when the cluster has caught up", ahead in map(pathlib.Path.read_bytes, series.files()), series.files())
    go_back(made, noticed=True)
    for _ in range(80):
        put(member, b"on the copy")
    series.add(member)
    check("so does a file from before a start on a copied directory", before_copy.exists(), series.files())
    made.stop()


def go_back(made, noticed):
    """Starts a single member on the copy of its directory. Without the file origin it cannot notice that, as on a volume's snapshot."""
    data = made.members[0].data
    made.stop()
    shutil.rmtree(data)
    shutil.copytree(data + "-copy", data)
    if not noticed:
        next(pathlib.Path(data).rglob("origin")).unlink()
    made.start()


def other_histories(run, check):
    made, folder = run.cluster(1, name="saved", plain=True).start(), pathlib.Path(run.folder, "latest")
    member, latest = made.members[0], folder / "latest.db"
    folder.mkdir()
    latest.touch()

    def write(story, keeps, command=lambda: synod(member, "snapshot", "save", latest, "--json", "--timeout=30s")):
        before, old = {path: path.read_bytes() for path in folder.iterdir()}, latest.read_bytes()
        done = command()
        kept = json.loads(done.stdout).get("kept")
        check(f"{story}: it succeeds, and {'names the kept file' if keeps else 'keeps no file'}",
              done.returncode == 0 and latest.read_bytes() != old and (kept in done.stderr if kept else True) and bool(kept) == keeps, done)
        wanted = {**before, latest: latest.read_bytes(), **({pathlib.Path(kept): old} if kept else {})}
        check(f"{story}: the files", {path: path.read_bytes() for path in folder.iterdir()} == wanted, os.listdir(folder))

    def advance(writes):
        for _ in range(writes):
            put(member, os.urandom(8))

    write("an empty file", False)
    member.stop()
    shutil.copytree(member.data, member.data + "-copy")
    made.start()
    advance(10)
    write("a later state", False)
    go_back(made, noticed=False)
    write("a cluster that has gone back", True)
    go_back(made, noticed=True)
    advance(10)
    write("a copied directory that has caught up", True)
    wipe(made)
    made.start()
    advance(20)
    write("a new cluster with the same settings", True)
    wipe(made)
    subprocess.run([run.binary, "snapshot", "restore", latest, "--data-dir", member.data, "--name", member.name, "--keep-revisions",
                    "--initial-cluster", f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url,
                    "--initial-cluster-token", made.token], check=True, capture_output=True)
    made.start()
    advance(40)
    write("a restored cluster", True)
    latest.write_bytes(latest.read_bytes()[:100])
    write("an unreadable file", True)

    def export(archive, *target):
        return lambda: archive.command("export", str(latest), "--json", *target)

    def extend(archive):
        archiver = archive.follow(made.endpoints)
        archive.wait_covered()
        advance(3)
        archive.wait_covered()
        archiver.stop()
        return archive, member.status(30).header.revision

    archive, revision = extend(Archive(run, "first"))
    write("an export over a snapshot", True, export(archive, f"--revision={revision - 1}"))
    write("an export of a later state", False, export(archive, f"--revision={revision}"))
    write("an export of an earlier state", False, export(archive, f"--revision={revision - 2}"))
    shutil.copytree(archive.location, archive.location + "-copy")
    extend(archive)
    write("an export from the extended archive", False, export(archive, "--as-of=latest"))
    archive.location += "-copy"
    write("an export from an archive that has lost its end", True, export(archive, "--as-of=latest"))
    wipe(made)
    made.start()
    advance(100)
    write("an export of another cluster", True, export(extend(Archive(run, "second"))[0], "--as-of=latest"))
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
    for story in same_settings, other_histories, replaced_members, no_quorum:
        story(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
