#!/usr/bin/python3
"""Members that hold different data, and clusters that have split, are never reported as healthy.

 - A value is altered in a snapshot file, with valid checksums; the cluster is idle, then under full load.
 - An old image of a disk is put back in place while its only witness is down; writes trickle in.
 - `synod recover` is run on a member whose peers are still alive.

A member that a majority contradicts serves no data in any protocol. In a tie it goes on.
Each time the advice of `synod status` is followed. With --browser the dashboard is checked too.
"""
import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import grpc
from all_protocols import Fronts, Watcher, data_probes
from browser import Browser
from dashboard_page import HEALTHY, page_says
from tls_setup import command

SNAPSHOT_HEADER = 64


def crc32c(crc, data):
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def alter_snapshot(member, old, new):
    """Replaces bytes in the newest snapshot and recomputes its checksums (doc/formats/snapshot.md)."""
    path = max(pathlib.Path(member.data, "snap").glob("*.snap"))
    data = bytearray(path.read_bytes())
    if old not in data:
        raise cluster.Failure(f"{path} does not contain {old}")
    data = data.replace(old, new)
    at = SNAPSHOT_HEADER
    crc, = struct.unpack_from("<I", data, at - 4)
    while size := struct.unpack_from("<I", data, at)[0]:
        crc = crc32c(crc, data[at + 8:at + 8 + size])
        struct.pack_into("<I", data, at + 4, crc)
        at += 8 + size
    struct.pack_into("<I", data, at + 28, crc32c(crc, data[at:at + 28]))
    path.write_bytes(data)


def disk_image(member):
    """Without "origin": a volume keeps that file's birth time along with its contents, and a test cannot."""
    return {path: path.read_bytes() for path in pathlib.Path(member.data).rglob("*") if path.is_file() and path.name != "origin"}


def put_image_back(member, image):
    """Files keep their inodes, as after the rollback of a volume."""
    for path in disk_image(member).keys() - image.keys():
        path.unlink()
    for path, content in image.items():
        path.write_bytes(content)


def ask(method, request):
    """The first call after a restart may find the old connection."""
    def answer():
        with contextlib.suppress(grpc.RpcError):
            return method(request, timeout=10, wait_for_ready=True)
    return cluster.wait_until(f"an answer to {request}", answer)


def put(member, key, value=b"x"):
    ask(member.api.Put, api.PutRequest(key=key, value=value))


def local_value(member, key):
    return ask(member.api.Range, api.RangeRequest(key=key, serializable=True)).kvs[0].value


def members_differing(member):
    found = re.search(r"(?m)^synod_members_differing (\d+)", cluster.http_get(member.client_url + "/metrics")[1])
    return found and int(found.group(1))


class Scene:
    def __init__(self, run, check, browser, name, extra=()):
        self.run, self.check, self.browser, self.name = run, check, browser, name
        self.made = run.cluster(name=name, extra=extra).start()
        self.members = self.made.members

    def synod(self, *arguments, members=None):
        return command(self.run, self.run.binary, *arguments, "--endpoints", ",".join(m.endpoint for m in members or self.members))

    def verdict(self, members=None):
        return json.loads(self.synod("status", "--json", members=members)[1]).get("verdict", {"text": "", "findings": []})

    def wait_for(self, pattern, members=None):
        began = time.monotonic()
        cluster.wait_until(f"{self.name}: the status says {pattern}", lambda: re.match(pattern, self.verdict(members)["text"]), pause=0.1)
        self.check(f"{self.name}: the status says '{pattern}' after {time.monotonic() - began:.1f} s", True)

    def stays_reported(self, pattern):
        for member in self.members:
            cluster.wait_until(f"the metric of {member.name}", lambda m=member: members_differing(m) == 1)
            code, output = self.synod("status", members=[member])
            self.check(f"{self.name}: asked through {member.name}, the status and the metric report it",
                       code == 1 and re.search(pattern, output), output)

    def show(self, member, verdict):
        if self.browser:
            self.browser.open(member.client_url)
            self.check(f"{self.name}: the dashboard reports it", page_says(self.browser, verdict))
        if self.browser and self.run.arguments.keep:
            self.browser.screenshot(f"{self.run.folder}/{self.name}.png")
            pathlib.Path(self.run.folder, f"{self.name}.txt").write_text(self.synod("status")[1])

    def save(self, member, confirmed=True):
        """Returns the content of the backup."""
        path = f"{self.made.folder}/{member.name}.db"
        code, output = self.synod("snapshot", "save", path, members=[member])
        self.check(f"{self.name}: a backup can be saved through {member.name}", code == (0 if confirmed else 1), output)
        return pathlib.Path(path if confirmed else f"{path}.unconfirmed").read_bytes()

    def backups_skip(self, diverged, healthy, wrong):
        """Only the diverged member's data contains the bytes `wrong`."""
        folder, file = pathlib.Path(self.made.folder, "backups"), pathlib.Path(self.made.folder, "any.db")
        code, output = self.synod("snapshot", "save", str(file), members=[diverged, healthy])
        self.check("snapshot save skips a diverged member",
                   code == 0 and wrong not in file.read_bytes() and "warning" not in output, output)
        code, output = self.synod("snapshot", "save", str(file), members=[diverged])
        self.check("and uses another name if there is no other member", code == 1 and "has diverged" in output and
                   [wrong in one.read_bytes() for one in (file, pathlib.Path(f"{file}.unconfirmed"))] == [False, True], output)
        code, output = self.synod("snapshot", "save", str(file), members=[diverged, diverged])
        self.check("several endpoints never give its data", code == 1 and "only diverged members" in output, output)
        for members, expected in ([diverged, healthy], 0), ([diverged], 1):
            code, output = self.synod("backup", "--keep", "1", str(folder), members=members)
            self.check(f"backup exits with {expected}, and keeps only the majority's data",
                       code == expected and [wrong in one.read_bytes() for one in folder.iterdir()] == [False], output)

    def replace(self, member):
        member.stop()
        shutil.rmtree(member.data)
        member.joined = self.members
        member.start()
        self.wait_for(HEALTHY)
        self.check.equal(f"{self.name}: the metric is back to 0", [members_differing(m) for m in self.members], [0, 0, 0])

    @contextlib.contextmanager
    def full_load(self, member):
        load = self.run.spawn([self.run.binary, "bench", "put", "--endpoints", member.endpoint, "--streams", "32", "--duration", "10m"],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        slot = ask(member.api.Status, api.StatusRequest()).raftAppliedIndex
        cluster.wait_until("the load has begun", lambda: ask(member.api.Status, api.StatusRequest()).raftAppliedIndex > slot + 50)
        yield
        load.kill()

    @contextlib.contextmanager
    def trickle(self, member):
        done = threading.Event()

        def write():
            while not done.wait(0.05):
                put(member, b"trickle")
        threading.Thread(target=write, daemon=True).start()
        yield
        done.set()


def altered_value(scene):
    m1, m2, m3 = scene.members
    fronts = Fronts(m2)
    m2.stop()
    m2.start("--snapshot-count", "20")  # only m2, because a newer snapshot of a peer would repair it
    put(m1, b"balance", b"one hundred")

    def in_a_snapshot():
        put(m1, b"filler")
        with contextlib.suppress(FileNotFoundError):
            return any(b"one hundred" in path.read_bytes() for path in pathlib.Path(m2.data, "snap").glob("*.snap"))
    cluster.wait_until("m2 has a snapshot", in_a_snapshot)
    m2.stop()
    for _ in range(2):  # m1 must restart ahead of the altered snapshot, or it would install it
        put(m1, b"filler")
    for member in (m3, m1):  # m1 would remember the majority's digest, and so break the tie
        member.stop()
    alter_snapshot(m2, b"one hundred", b"two hundred")
    m1.start()
    m2.start(*fronts.flags)
    cluster.wait_until("two findings", lambda: [one["kind"] for one in scene.verdict()["findings"]].count("differs") == 2)
    output = " ".join(scene.synod("status")[1].split())
    scene.check("a tie names both sides, and their remedy once", output.count("! m1 has another state") ==
                output.count("! m2 has another state") == output.count("synod snapshot save") == 1, output)
    scene.check("the log reports it", "different states at the same slot" in m1.log_tail(100))
    put(m2, b"tie")
    scene.check.equal("both go on serving", [local_value(m, b"balance") for m in (m1, m2)], [b"one hundred", b"two hundred"])

    watcher = Watcher(m2)
    subscriber = socket.create_connection(("127.0.0.1", fronts.redis_port), timeout=60)
    subscriber.sendall(b"SUBSCRIBE news\r\n")
    subscriber.recv(4096)
    m3.start()
    blocked = cluster.http_get(fronts.consul_url + "/v1/kv/probe?stale&index=1000000&wait=10m", 60)
    scene.check("with a majority against it, m2 ends a blocking query", blocked[0] == 500 and "differs" in blocked[1], blocked)
    watcher.join(60)
    scene.check.equal("a watch", watcher.values, [grpc.StatusCode.DATA_LOSS])
    scene.check.equal("and a subscription", subscriber.recv(4096), b"")
    subscriber.close()
    with socket.create_connection(("127.0.0.1", fronts.redis_port), timeout=60) as client:
        client.sendall(b"WAIT 1 0\r\n")
        scene.check.equal("WAIT promises no replicas", client.recv(1), b"-")
    scene.check.equal("it serves only diagnosis and backups", [name for name, probe in data_probes(fronts).items() if probe() != "refused"],
                      ["Status", "HashKV", "a backup"])
    headline = "Degraded: m2 has diverged"
    scene.wait_for(headline)
    scene.stays_reported(headline)
    scene.show(m1, headline + ".*")
    scene.backups_skip(m2, m1, b"two hundred")
    scene.check("/health names the cause", "CORRUPT: this member has diverged" in cluster.http_get(m2.client_url + "/health", 60)[1])
    scene.check.equal("probes take the member out of service, but do not restart it",
                      [cluster.http_get(m2.client_url + page, 60)[0] for page in ("/livez", "/readyz?exclude=data_corruption")], [200, 503])
    for words in (["put", "skipped", "v"], ["get", "skipped"]):
        codes = [command(scene.run, scene.run.binary, *words, "--endpoints", f"{m2.endpoint},{other.endpoint}")[0]
                 for other in (m1, m2)]
        scene.check.equal(f"{words[0]} goes to the next endpoint, unless all have diverged", codes, [0, 1])
    scene.check.equal("the others stay healthy", [m.healthy() for m in scene.members], [True, False, True])

    for member in (m2, m3, m1):
        member.stop()
    m2.start()
    ask(m2.api.Status, api.StatusRequest())
    code, output = scene.synod("get", "balance", "--serializable", members=[m2])
    scene.check("restarted alone, m2 still serves no data", code == 1 and "two hundred" not in output, output)
    scene.check.equal("and its probes do not restart it again",
                      [cluster.http_get(m2.client_url + page, 60)[0] for page in ("/livez", "/readyz")], [200, 503])
    m1.start()
    m3.start()
    scene.wait_for(headline)

    with scene.full_load(m1):
        m2.stop()
        m2.start()
        scene.wait_for(headline)
        scene.stays_reported(headline)
    scene.save(m2, confirmed=False)
    note = pathlib.Path(m2.data, "diverged").read_bytes()
    scene.replace(m2)
    scene.check.equal("m2 serves the right value again", local_value(m2, b"balance"), b"one hundred")

    m2.stop()
    pathlib.Path(m2.data, "diverged").write_bytes(note)  # as if only its memory had been damaged
    m2.start()
    scene.wait_for(HEALTHY)
    scene.check.equal("a member that a restart has repaired serves again", local_value(m2, b"balance"), b"one hundred")
    marker = pathlib.Path(m2.data, "diverged")  # it is cleared in the background, and a kill before that keeps m2 quarantined
    cluster.wait_until("m2 has cleared its note", lambda: not marker.exists() or marker.stat().st_size == 0)
    scene.made.stop()
    m2.start()
    scene.check.equal("and then needs no majority for local reads", local_value(m2, b"balance"), b"one hundred")


def old_image(scene):
    m1, m2, m3 = scene.members
    put(m1, b"k", b"old")
    scene.made.settle()
    m3.stop()
    m1.stop()
    image = disk_image(m1)
    m1.start()
    for number in range(20):
        put(m1, b"a%d" % number, b"a lost write")
    put(m1, b"k", b"new")
    put(m2, b"last")
    time.sleep(1.5)  # m2 records that these slots are chosen
    m1.kill()
    m2.kill()
    put_image_back(m1, image)
    m1.start()
    m3.start()
    for number in range(5):
        put(m1, b"b%d" % number)
    scene.check.equal("m1 has lost a write", local_value(m1, b"k"), b"old")
    m2.start()
    headline = "Degraded: m2 has writes that the cluster has lost"
    scene.wait_for(headline)
    scene.check("the applied revision is given as a lower bound", "at least up to" in " ".join(scene.synod("status")[1].split()))
    with scene.trickle(m1):
        scene.stays_reported(headline)
    m2.stop()
    output = command(scene.run, scene.run.binary, "recover", shutil.copytree(m2.data, m2.data + "-copy"), "--force")[1]
    scene.check("recover does not advise against reading the fork", "unless this one has writes that were lost" in output, output)
    m2.start()
    scene.wait_for(headline)
    scene.check("m2 stays stopped after a restart", not m2.healthy() and "writes that the cluster has lost" in m2.log_tail(20))
    scene.check("the backup has the lost writes", b"a19" in scene.save(m2, confirmed=False))
    scene.backups_skip(m2, m1, b"a lost write")
    scene.replace(m2)
    scene.check.equal("the majority's history continues", local_value(m2, b"k"), b"old")


def split(scene):
    m1, m2, m3 = scene.members
    scene.wait_for(HEALTHY)
    m1.stop()
    pathlib.Path(m1.data, "diverged").write_text("1000000\n", encoding="ascii")  # a recovery overrules that
    code, output = command(scene.run, scene.run.binary, "recover", m1.data, "--force")
    scene.check("m1 is recovered as a cluster of its own", code == 0, output)
    m1.peer_url = m1.advertised = f"http://127.0.0.1:{scene.run.take_ports(1)[0]}"  # out of the former members' reach
    m1.start()
    put(m1, b"k", b"left")
    put(m2, b"k", b"right")
    headline = "Degraded: the cluster is split in two, and both sides serve"
    for members in ([m1, m2, m3], [m3, m1], [m2]):
        scene.wait_for(headline, members)
    scene.check.equal("the exit code is 1", scene.synod("status")[0], 1)
    scene.show(m2, headline)
    scene.save(m1)
    scene.save(m2)
    m2.stop()
    m3.stop()
    scene.wait_for("Healthy")


def no_false_alarm(scene):
    with scene.full_load(scene.members[0]):
        scene.replace(scene.members[2])
        scene.members[1].kill()
        scene.members[1].start()
        for member in scene.members:
            scene.made.make_leader(member)
            kinds = {finding["kind"] for finding in scene.verdict()["findings"]}
            scene.check.equal(f"no difference is found when {member.name} leads", kinds & {"differs", "corrupt", "split"}, set())
    scene.wait_for(HEALTHY)
    scene.check.equal("no member has logged a difference", [m.name for m in scene.members if "different states" in m.log_tail(10000)], [])


def test(run):
    check = cluster.Checks()
    browser = Browser(run, "--disable-sync", "--disable-quic") if run.arguments.browser else None
    if browser:
        browser.resize(1280)
    no_snapshots = ["--snapshot-count", "100000000"]
    for stage, extra in ((altered_value, no_snapshots), (old_image, []), (split, []), (no_false_alarm, ["--snapshot-count", "500"])):
        scene = Scene(run, check, browser, stage.__name__, extra)
        stage(scene)
        scene.made.stop()
    check.finish()


if __name__ == "__main__":
    options = cluster.parser(__doc__)
    options.add_argument("--browser", action="store_true", help="check the dashboard in Chromium; with --keep, save screenshots")
    cluster.main(test, options.parse_args())
