#!/usr/bin/python3
"""The archiver against a store that fails, lies, stalls and disappears, with wrong clocks and kills.

Whenever the archiver claims a time, that time and an earlier one are exported, and compared with a model of the writes. A seed
chooses the store and the faults, but not their exact timing. To repeat one, pass --seed N --seeds 1."""
import bisect
import concurrent.futures
import glob
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import bolt_file
import cluster
import etcd_api as api
import s3_mock
from archives import now_ms

FLUSH_MS = 20
HOLE_SECONDS = 60 * FLUSH_MS / 1000 + 10  # the stated time, and some for a busy machine
FAULTS = 5  # random ones, for each seed


def require(holds, problem):
    if not holds:
        raise cluster.Failure(problem)


class Model:
    """Writes one key at a time, and remembers the data at each revision."""

    def __init__(self, member, rng):
        self.states, self.sent, self.acknowledged = [{}], [0], [0]  # from revision 1
        self.running = True
        self.thread = threading.Thread(target=self.write, args=(member, rng), daemon=True)
        self.thread.start()

    def write(self, member, rng):
        with api.Api(member.endpoint) as one:
            while self.running:
                time.sleep(rng.choice([0.005, 0.02, 0.02, 0.02, 0.15]))
                key, state = b"k%d" % rng.randrange(8), dict(self.states[-1])
                deletes = key in state and rng.random() < 0.2
                if deletes:
                    del state[key]
                else:
                    state[key] = rng.randbytes(20)
                self.states.append(state)
                self.sent.append(now_ms())
                if deletes:
                    one.DeleteRange(api.DeleteRangeRequest(key=key), timeout=60, wait_for_ready=True)
                else:
                    one.Put(api.PutRequest(key=key, value=state[key]), timeout=60, wait_for_ready=True)
                self.acknowledged.append(now_ms() + 1)

    def revisions(self, from_ms, to_ms):
        """From the last one that was acknowledged before `from_ms`, to the last one that was sent by `to_ms`."""
        require(self.thread.is_alive(), "a write has failed")
        return range(bisect.bisect_left(self.acknowledged, from_ms), bisect.bisect_right(self.sent, to_ms) + 1)


class Directory:
    """The archiver writes through a link, which stands for a mount point. Exports read the volume itself."""

    def __init__(self, folder):
        self.link, self.volume, self.bare = (os.path.join(folder, name) for name in ("link", "volume", "bare"))
        self.writer, self.reader = (self.link, ()), (self.volume, ())
        self.faults = []
        self.set_present(True)

    def set_present(self, present):
        os.makedirs(self.volume if present else self.bare, exist_ok=True)
        os.symlink(self.volume if present else self.bare, self.link + "-next")
        os.rename(self.link + "-next", self.link)

    def names(self):
        return [os.path.relpath(path, self.volume) for path in glob.glob(f"{self.volume}/*/*/**", recursive=True) if os.path.isfile(path)]

    def remove(self, name):
        os.remove(os.path.join(self.volume, name))

    def is_quiet(self):
        return True

    def close(self):
        pass


class Bucket:
    """The archiver's server has faults. Exports read the same objects from another one."""

    def __init__(self, folder):
        credentials = pathlib.Path(folder, "credentials")
        credentials.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret\n")
        self.objects = {}
        self.servers = s3_mock.Server(), s3_mock.Server()
        for server in self.servers:
            server.users["id"], server.objects, server.page_size = ("secret", None), self.objects, 50
        self.servers[1].lock = self.servers[0].lock
        self.writer, self.reader = ((f"s3://{s3_mock.BUCKET}", (f"--s3-endpoint={server.url}", f"--s3-credentials-file={credentials}"))
                                    for server in self.servers)
        busy, empty = s3_mock.error(503, "SlowDown"), b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        self.faults = [("PUT", [(200, b"")]), ("PUT", [(200, b"")] * 3), ("PUT", [s3_mock.error(200, "InternalError")]),
                       ("PUT", ["garble"]),
                       ("PUT", ["lost"]), ("PUT", [s3_mock.error(412, "PreconditionFailed")]), ("PUT", [busy] * 3), ("PUT", [0.7]),
                       ("PUT", [s3_mock.error(403, "AccessDenied")] * 2), ("GET", [busy, "cut", 0.5]),
                       ("GET", [None, s3_mock.error(404, "NoSuchKey")]), ("LIST", [(200, empty)])]

    def set_present(self, present):
        self.servers[0].objects = self.objects if present else {}

    def names(self):
        return list(self.objects)

    def remove(self, name):
        with self.servers[0].lock:
            del self.objects[name]

    def is_quiet(self):
        return not any(self.servers[0].faults.values())

    def close(self):
        for server in self.servers:
            server.shutdown()
            server.server_close()


class Trial:
    def __init__(self, run, seed):
        self.run, self.rng, self.name = run, random.Random(seed), f"seed-{seed}"
        self.folder = pathlib.Path(run.folder, self.name)
        self.folder.mkdir()
        self.story, self.exports, self.first_ms = [], 0, None
        self.store = (Bucket if seed % 2 else Directory)(self.folder)
        self.archive = archives.Archive(run, f"{self.name}/archive", *self.store.writer)
        self.reader = archives.Archive(run, f"{self.name}/reader", *self.store.reader)
        shutil.copy(self.archive.key_file, self.reader.key_file)
        self.expires = self.rng.random() < 0.3
        self.made = archives.start_member(run, self.clock("member"), name=f"{self.name}-cluster", extra=["--unsafe-no-fsync"])
        self.model = Model(self.made.members[0], random.Random(seed))
        self.start_archiver()

    def clock(self, whose):
        return archives.wrong_clock(self.run, self.folder / whose)

    def start_archiver(self):
        flags = ("--base-every=1s", "--retain=2s") if self.expires else ()
        self.archiver = self.archive.follow(self.made.endpoints, f"--flush-interval={FLUSH_MS}ms", *flags, variables=self.clock("archiver"))
        self.archiver.wait_logged("following a member")

    def claim(self):
        require(self.archiver.process.poll() is None, "the archiver has ended")
        return round(self.archiver.metrics()["synod_archive_covered_timestamp_seconds"] * 1000)

    # What must hold.

    def export(self, time_ms):
        """The revision, or else the refusal. Damage must not keep the data from an operator who follows the advice."""
        path = self.folder / "export.db"
        target = f"--as-of=@{time_ms // 1000}.{time_ms % 1000:03}", "--json", str(path)
        done = self.reader.command("export", *target)
        if "add --force" in done.stderr and {"garble", "hole"} & set(self.story):
            done = self.reader.command("export", "--force", *target)
        if done.returncode != 0:
            return done.stderr
        revision = json.loads(done.stdout)["revision"]
        require(bolt_file.keys_of(path) == self.model.states[revision - 1], f"revision {revision} has other data than the model")
        self.exports += 1
        return revision

    def is_listed(self, time_ms):
        return any(span["from_ms"] <= time_ms <= span["to_ms"] for history in self.reader.histories() for span in history["spans"])

    def check_claim(self):
        if not (claimed := self.claim()):
            return
        allowed = self.model.revisions(claimed, now_ms())
        require(claimed <= now_ms(), f"it claims {claimed}, which is in the future")
        got = self.export(claimed)
        require(got in allowed or (self.expires and now_ms() > claimed + 2000 and "not covered" in str(got)),
                f"the claimed time {claimed} should give a revision in {allowed}, but gives {got}")
        self.first_ms = self.first_ms or claimed
        self.check_earlier(self.first_ms + int(self.rng.random() * max(0, claimed - self.first_ms)))

    def check_earlier(self, time_ms):
        """A time that the archiver has recorded also has the writes during its read, so the next millisecond decides."""
        for moment in time_ms, time_ms + 1:
            allowed, listed, got = self.model.revisions(moment, moment), self.is_listed(moment), self.export(moment)
            if got in allowed or (isinstance(got, str) and not (listed and self.is_listed(moment))):
                return
            choice = re.search(r"a revision from (\d+) to (\d+)", str(got))
            if choice and "clock" in self.story and set(allowed) & set(range(int(choice[1]), int(choice[2]) + 1)):
                return
            if isinstance(got, str) or got < allowed.start:
                break
        raise cluster.Failure(f"the time {moment} should give a revision in {allowed}, but gives {got}")

    def check_for(self, seconds):
        time.sleep(seconds)
        self.check_claim()

    def recovers(self):
        began = now_ms()
        cluster.wait_until("the archiver covers the present", lambda: self.claim() > began, pause=0.05)
        self.check_claim()

    # The faults.

    def disappear(self):
        self.store.set_present(False)
        self.check_for(self.rng.uniform(0.05, 0.4))
        self.store.set_present(True)

    def misbehave(self):
        kind, faults = self.rng.choice(self.store.faults)
        self.story += [kind, *(fault for fault in faults if isinstance(fault, str))]
        self.store.servers[0].faults[kind] += faults
        cluster.wait_until("the faults are used", self.store.is_quiet)
        self.check_for(0.1)

    def discard(self):
        """The server acknowledges objects without storing them, until the claim has been checked."""
        server = self.store.servers[0]
        server.faults["PUT"] = [(200, b"")] * 1000
        cluster.wait_until("an object is discarded", lambda: len(server.faults["PUT"]) < 1000)
        self.check_for(0.1)
        with server.lock:
            server.faults["PUT"] = []

    def kill(self):
        self.archiver.kill()
        time.sleep(self.rng.uniform(0, 0.2))
        self.start_archiver()
        self.check_claim()

    def freeze(self):
        self.archiver.process.send_signal(signal.SIGSTOP)
        time.sleep(self.rng.uniform(0.1, 0.5))
        self.archiver.process.send_signal(signal.SIGCONT)

    def wrong_clock(self):
        whose = self.rng.choice(["archiver", "member"])
        seconds = self.rng.choice([-1, 1]) * self.rng.choice([100, 7200, 30 * 86400]) * (1 if whose == "member" else 1.75)
        self.story += ["clock", whose, seconds]
        archives.set_clock(self.folder / whose, int(seconds))
        if self.rng.random() < 0.5:
            self.kill()
        self.check_for(self.rng.uniform(0.1, 0.4))
        archives.set_clock(self.folder / whose, 0)

    def hole(self):
        """Removes an object that the archiver has counted."""
        def reports():
            return self.archiver.metrics()['synod_archive_failures_total{activity="chain"}']

        newest = self.reader.newest()
        names = self.store.names()
        pieces = [name for name in names if any(base["id"] in name for base in newest["bases"])]
        if not pieces:
            return
        first = min(int(name.split("/")[2].split("-")[0]) for name in pieces)
        chunks = [f"log/{newest['history']:08}/{number:012}" for number in range(first, newest["chunks"])]
        chunks = [name for name in chunks if name in names]
        name, before = self.rng.choice(self.rng.choice([pieces, chunks or pieces, chunks[-2:] or pieces])), reports()
        self.story.append(name)
        self.store.remove(name)
        cluster.wait_until(f"the loss of {name} is reported", lambda: reports() > before, HOLE_SECONDS, 0.05)

    def play(self):
        faults = [self.disappear, self.kill, self.freeze, self.wrong_clock, self.wrong_clock,
                  *[self.misbehave] * (4 if self.store.faults else 0),
                  *([] if self.expires else [self.hole])]
        self.recovers()
        for number in range(FAULTS + bool(self.store.faults)):
            fault = self.rng.choice(faults) if number < FAULTS else self.discard
            self.story.append(fault.__name__)
            fault()
            self.recovers()
        require(self.exports > FAULTS, f"only {self.exports} exports")

    def end(self):
        self.model.running = False
        self.model.thread.join()
        self.archiver.kill()
        self.made.stop()
        self.store.close()


def test(run):
    check = cluster.Checks()
    archives.wrong_clock(run, "")  # builds the library
    run.ports = itertools.cycle(list(run.ports))

    def attempt(seed):
        trial = Trial(run, seed)
        try:
            trial.play()
            problem = None
        except cluster.Failure as failure:
            problem = f"{failure}; after {trial.story}"
        trial.end()
        if check(f"seed {seed}: {trial.exports} exports", problem is None, problem):
            shutil.rmtree(trial.folder)

    first = run.arguments.seed
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(attempt, range(first, first + (run.arguments.seeds or cluster.by_level(4, 8, 200)))))
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--seeds", type=int, help="how many, from --seed on (default: 8; nightly 200)")
    cluster.main(test, parser.parse_args())
