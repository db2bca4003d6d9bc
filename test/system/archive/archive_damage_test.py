#!/usr/bin/python3
"""The archiver finds later damage to what the newest state needs, in a directory and in S3, and makes that state restorable again."""
import json
import os
import pathlib
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import etcd_api as api
import s3_mock

FLUSH = "--flush-interval=20ms"  # a pass begins every 1.2 s
FAILURES = 'synod_archive_failures_total{activity="chain"}'


class Files:
    """The objects of a directory, as a mapping."""

    def __init__(self, root):
        self.root = pathlib.Path(root)

    def __iter__(self):
        return (str(path.relative_to(self.root)) for path in self.root.rglob("[!.]*") if path.is_file())

    def __getitem__(self, name):
        return (self.root / name).read_bytes()

    def __setitem__(self, name, content):
        (self.root / name).write_bytes(content)

    def __delitem__(self, name):
        (self.root / name).unlink()


class Objects(dict):
    """The objects of the mock, which can refuse new bases, and notes when each object was last read."""

    def __init__(self):
        super().__init__()
        self.stores_bases, self.read = True, {}

    def __getitem__(self, name):
        self.read[name] = time.monotonic()
        return super().__getitem__(name)

    def __setitem__(self, name, content):
        if self.stores_bases or not name.startswith("base/"):
            super().__setitem__(name, content)


class Scene:
    def __init__(self, run, check, member, name, *flags):
        self.check, self.member, self.name = check, member, name
        if name.startswith("s3"):
            credentials = pathlib.Path(run.folder, "credentials")
            credentials.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret\n")
            self.server = s3_mock.Server()
            self.server.users["id"] = "secret", None
            self.objects = self.server.objects = Objects()
            self.archive = archives.Archive(run, name, f"s3://{s3_mock.BUCKET}",
                                            (f"--s3-endpoint={self.server.url}", f"--s3-credentials-file={credentials}"))
        else:
            self.archive = archives.Archive(run, name)
            self.objects = Files(self.archive.location)
        self.archiver = self.archive.follow([member.endpoint], FLUSH, *flags)
        self.await_verified()

    def put(self, value=b"v"):
        return self.member.api.Put(api.PutRequest(key=b"k", value=value), timeout=30).header.revision

    def await_verified(self):
        cluster.wait_until("the newest base is verified", lambda: (bases := self.archive.newest()["bases"]) and bases[-1]["verified_ms"],
                           pause=0.1)

    def chunk(self, size=5000):
        """Writes a large chunk, and some after it. Returns its name."""
        history = self.archive.newest()
        first = f"log/{history['history']:08}/{history['chunks']:012}"
        for value in os.urandom(size), b"later", b"last":
            self.put(value)
            self.archive.wait_covered()
        return next(name for name in list(self.objects) if name > first and name.startswith("log/") and len(self.objects[name]) > size)

    def piece(self):
        base = self.archive.newest()["bases"][-1]["id"]
        return next(name for name in list(self.objects) if base in name)

    def header(self):
        return f"history/{self.archive.newest()['history']:08}"

    def flip(self, name):
        content = self.objects[name]
        self.objects[name] = content[:-1] + bytes([content[-1] ^ 1])

    def truncate(self, name):
        self.objects[name] = self.objects[name][:100]

    def remove(self, name):
        del self.objects[name]

    def exports(self, revision):
        done = self.archive.command("export", "--as-of=latest", "--json", f"{self.name}-{archives.now_ms()}.db")
        return done.returncode == 0 and json.loads(done.stdout)["revision"] >= revision

    def recovers(self, damage, name, logged="stored a base"):
        before = self.archiver.log().count(logged)
        damage(name)
        revision = self.put()
        self.archiver.wait_logged(logged, before + 1)
        self.archive.wait_covered()
        self.await_verified()
        self.check(f"{self.name}: the newest state can be exported after: {damage.__name__} {name}", self.exports(revision))

    def metric_ms(self):
        return self.archiver.metrics()["synod_archive_covered_timestamp_seconds"] * 1000

    def await_status(self, state):
        def shown():
            return json.loads(cluster.http_get(self.member.client_url + "/status.json", 30)[1])["backup"]["archive"] or {}
        return cluster.wait_until(f"the archive is {state}", lambda: (found := shown()).get("state") == state and found, pause=0.1)


def repairs(scene):
    scene.recovers(scene.truncate, scene.chunk())
    scene.recovers(scene.flip, scene.piece())
    scene.recovers(scene.remove, scene.chunk())
    scene.recovers(scene.remove, scene.piece())
    scene.recovers(scene.flip, "synod-archive", "wrote it again")
    scene.recovers(scene.remove, "synod-archive", "wrote it again")
    time.sleep(3)
    history = scene.archive.newest()
    scene.check.equal("each loss has cost one base", (history["history"], len(history["bases"])), (1, 5))
    scene.check("and is counted", scene.archiver.metrics()[FAILURES] >= 4)
    scene.recovers(scene.flip, scene.header())


def lists_what_is_left(scene):
    def listed(time_ms):
        return any(span["from_ms"] <= time_ms <= span["to_ms"] for span in scene.archive.newest()["spans"])

    def exported(time_ms):
        return scene.archive.command("export", "--force", f"--as-of=@{time_ms / 1000:.3f}", f"at-{archives.now_ms()}.db").returncode == 0

    def while_stopped(name):
        scene.archiver.stop()
        scene.flip(name)
        scene.archiver = scene.archive.follow([scene.member.endpoint], FLUSH)

    for damage, choose in (scene.flip, scene.piece), (scene.flip, scene.chunk), (while_stopped, scene.chunk):
        scene.chunk()
        name, what = choose(), f"{damage.__name__} {choose.__name__}"
        intact, lost_ms, bases = scene.objects[name], scene.archive.newest()["to_ms"], len(scene.archive.newest()["bases"])
        damage(name)
        cluster.wait_until("a new base is stored", lambda bases=bases: len(scene.archive.newest()["bases"]) > bases, pause=0.1)
        scene.await_verified()
        cluster.wait_until("list names the object", lambda name=name: name in scene.archive.command("list").stderr, 60, 0.1)
        now_ms = scene.archive.newest()["to_ms"]
        scene.check.equal(f"{what}: list and export agree on a lost time and on a new one",
                          [listed(lost_ms), exported(lost_ms), listed(now_ms), exported(now_ms)], [False, False, True, True])
        scene.objects[name] = intact
        scene.check.equal(f"{what}: the object from a copy brings that time back",
                          [listed(lost_ms), exported(lost_ms), scene.archive.command("list").returncode], [True, True, 0])


def unreadable_files(scene):
    """A folder in an object's place stands for a bad sector."""
    def obstruct(name):
        path = scene.objects.root / name
        path.rename(scene.objects.root.parent / "away")
        path.mkdir()

    scene.recovers(obstruct, scene.chunk())
    header = scene.header()
    obstruct(header)
    cluster.wait_until("nothing is covered without the header", lambda: scene.metric_ms() == 0)
    scene.await_status("behind")
    (scene.objects.root / header).rmdir()
    (scene.objects.root.parent / "away").rename(scene.objects.root / header)
    scene.await_status("running")
    revision = scene.put()
    scene.archive.wait_covered()
    scene.check("the history continues once its header is readable", scene.exports(revision) and scene.header() == header)


def no_new_base(scene):
    """The newest state stays unrestorable across several loads of the archive."""
    scene.await_status("running")
    name = scene.chunk()
    damaged_ms = archives.now_ms()
    scene.objects.stores_bases = False
    scene.flip(name)
    scene.check("the status warns, and goes back", 0 < scene.await_status("behind")["covered_ms"] < damaged_ms)
    time.sleep(3)
    scene.check("and so do the metrics", 0 < scene.metric_ms() < damaged_ms)
    scene.check("that time can be exported",
                scene.archive.command("export", "--force", f"--as-of=@{scene.metric_ms() / 1000:.3f}", "before.db").returncode == 0)
    scene.check.equal("the log names the object once", scene.archiver.log().count(name), 1)
    revision = scene.put()
    scene.objects.stores_bases = True
    scene.check("a new base ends the warning", scene.await_status("running")["covered_ms"] > damaged_ms and scene.exports(revision))


def rate(scene):
    name = scene.chunk(100_000)
    following = f"{name[:-12]}{int(name[-12:]) + 1:012}"
    read = scene.objects.read
    since = time.monotonic()
    cluster.wait_until("both chunks are reread", lambda: since < read[name] < read[following])
    scene.check("100 KB at 50 KB/s delay the next read by 2 s", read[following] - read[name] > 1.9, read[following] - read[name])
    scene.check.equal("an intact archive gets no further base", (len(scene.archive.newest()["bases"]), scene.archiver.metrics()[FAILURES]),
                      (1, 0))


def test(run):
    check = cluster.Checks()
    for name, story, *flags in (("directory", repairs), ("s3", repairs), ("unreadable", unreadable_files), ("s3-full", no_new_base),
                                ("listed", lists_what_is_left), ("s3-slow", rate, "--reread-rate=50KB")):
        made = run.cluster(size=1, name=f"{name}-cluster").start()
        scene = Scene(run, check, made.members[0], name, *flags)
        story(scene)
        check.equal(f"{name}: the archiver's exit code", scene.archiver.stop(), 0)
        made.stop()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
