#!/usr/bin/python3
"""Readiness and the status are true with a missing link, a bad disk, a download, stalled retention and wrong clocks."""
import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import disks
import etcd_api as api
import production
import s3_mock
from member_process import logged

DAY_S = 86400


def document(member):
    return json.loads(cluster.http_get(member.client_url + "/status.json", 60)[1])


def await_warning(member, kind, wanted=True):
    cluster.wait_until(f"the warning {kind} is {wanted}", pause=0.1, seconds=120,
                       condition=lambda: any(found["kind"] == kind for found in document(member)["verdict"]["findings"]) == wanted)
    cluster.say(f"  ok      the warning {kind} {'begins' if wanted else 'ends'}")


def readiness(run, check):
    made = run.cluster(name="ready", proxied=True).start()
    leader = made.leader()
    restarted, other = (member for member in made.members if member is not leader)
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    manager.bind(f"\0synod-ready-{os.getpid()}")
    made.server = ["env", f"NOTIFY_SOCKET=@synod-ready-{os.getpid()}", *run.server]

    def notified():
        with contextlib.suppress(BlockingIOError):
            while b"READY=1" not in manager.recv(256):
                pass
            return True
        return False

    def probe():
        return cluster.http_get(restarted.client_url + "/readyz", 60)

    def restart():
        restarted.kill()
        notified()
        starts = logged(restarted, "ready to serve")
        restarted.start()
        cluster.wait_until("it has caught up", lambda: logged(restarted, "ready to serve") > starts)

    def waits():
        """A member that gets no CPU for 3 s counts as down, which rightly ends the wait of that start."""
        if notified():
            restart()
            return False
        code, page = probe()
        return code == 503 and f"peer_links failed: still connecting to {other.name};" in page

    made.proxy.cut(restarted.name, other.name)
    restart()
    cluster.wait_until("neither systemd nor /readyz hears that it is ready", waits, 120)
    made.proxy.heal()
    cluster.wait_until("with the link, systemd is notified", notified, 120)
    cluster.wait_until("and /readyz succeeds", lambda: probe()[0] == 200)
    other.kill()
    timeouts = logged(restarted, "ready without a link")
    restart()
    cluster.wait_until("it is ready while a member is down", notified, 120)
    check.equal("it does not wait for a member that is down", logged(restarted, "ready without a link"), timeouts)
    made.stop()


def low_disk(run, _):
    made = run.cluster(size=1, name="disk")
    member = made.members[0]
    if not (filler := disks.start_nearly_full(made)):
        return
    await_warning(member, "low disk")
    filler.unlink()
    await_warning(member, "low disk", False)
    made.stop()


def slow_disk(run, check):
    """Its few slow syncs follow many fast ones."""
    switch = pathlib.Path(run.folder, "slow")
    made = archives.start_member(run, archives.bad_machine(run, BAD_DISK=str(switch)), name="slow-disk")
    member, = made.members
    for seconds in 3, 8:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            member.api.Put(api.PutRequest(key=b"k"), timeout=60)
        switch.touch()
    verdict = document(member)["verdict"]["text"]
    check("the status reports a disk that became slow 8 s ago", "has a slow disk" in verdict, verdict)
    made.stop()


def hung_file_system(run, _):
    switch = pathlib.Path(run.folder, "statfs-hangs")
    made = archives.start_member(run, archives.bad_machine(run, BAD_STATFS=str(switch)), name="hung")
    member, = made.members
    switch.touch()
    end = time.monotonic() + 3  # it looks at its disk every second
    while time.monotonic() < end:
        member.api.Range(api.RangeRequest(key=b"k"), timeout=20)
    switch.unlink()
    cluster.say("  ok      a member serves while statfs hangs")
    made.stop()


def synod(run, made, member, *words):
    done = subprocess.run([run.binary, *words, "--endpoints", member.client_url, *made.client_flags(production.ROOT)],
                          env=run.environment(), capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def download(run, check):
    """A member without data has the first configuration, so it keeps no handshake of its peers until it has the snapshot."""
    made = run.cluster(name="download", proxied=True, extra=["--snapshot-count=20"]).start()
    source, other, empty = made.members
    made.make_leader(source)
    empty.stop()
    shutil.rmtree(empty.data)
    synod(run, made, source, "member", "rank", other.name, "0")
    for number in range(200):
        source.api.Put(api.PutRequest(key=b"%d" % (number % 8), value=os.urandom(1000000)), timeout=60)
    for peer in source, other:
        made.proxy.slow(peer.name, empty.name, rate=500000)
    empty.start()
    cluster.wait_until("the download begins", lambda: logged(empty, "receiving a snapshot"))
    before = logged(empty, "has lost data")
    time.sleep(7)  # the warning is repeated every 5 s
    check.equal("it does not ask for the peers to be started", logged(empty, "has lost data"), before)
    made.proxy.heal()
    made.stop()


def own_promotion(run, check):
    made = run.cluster(size=1, name="learner", spare=1).start()
    voter, learner = made.machines
    made.add(learner, learner=True)
    learner.start()
    cluster.wait_until("it has caught up", lambda: logged(learner, "ready to serve"))
    said = synod(run, made, learner, "member", "promote", learner.name)
    check("a learner refers its own promotion to a voter", "not supported for learner" in said and "--endpoints" in said, said)
    cluster.wait_until("which accepts it", lambda: "promoted" in synod(run, made, voter, "member", "promote", learner.name), pause=0.2)
    learner.stop()
    made.stop()


def stalled_retention(run, _):
    made, server = run.cluster(size=1, name="retention").start(), s3_mock.Server()
    server.users["id"] = "secret", None
    credentials = pathlib.Path(run.folder, "credentials")
    credentials.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret\n", encoding="ascii")
    archive = archives.Archive(run, "stalled", f"s3://{s3_mock.BUCKET}",
                               (f"--s3-endpoint={server.url}", f"--s3-credentials-file={credentials}"))
    archiver = archive.follow(made.endpoints, "--base-every=2s", "--retain=2s")
    archiver.wait_logged("stored a base")
    with server.lock:
        server.faults["DELETE"] = [s3_mock.error(403, "AccessDenied")] * 10000
    await_warning(made.members[0], "archive retention")
    with server.lock:
        server.faults["DELETE"] = []
    await_warning(made.members[0], "archive retention", False)
    archiver.kill()
    made.stop()


def wrong_clocks(run, check):
    made = run.cluster(size=2, name="clocks", plain=True)  # a wrong clock would invalidate certificates
    clocks = [os.path.join(made.folder, f"{name}.clock") for name in ("m1", "m2", "client")]
    for member, clock in zip(made.members, clocks, strict=False):
        made.server = ["env", *(f"{name}={value}" for name, value in archives.wrong_clock(run, clock).items()), *run.server]
        member.start()
    made.wait_ready()

    def ages():
        return [next(found["report"]["snapshot_age_ms"] for found in document(member)["members"] if found["name"] == member.name)
                for member in made.members]

    def saved():
        """The command gives up its report after a second."""
        subprocess.run([run.binary, "snapshot", "save", f"{made.folder}/saved.db", "--endpoints", made.endpoints[0], "--timeout=60s"],
                       env={**run.environment(), **archives.wrong_clock(run, clocks[2])}, check=True)
        return document(made.members[0])["backup"]["snapshot"]

    for clock, days in zip(clocks, (10, -10, -20), strict=True):
        archives.set_clock(clock, days * DAY_S)
    began = time.monotonic()
    cluster.wait_until("a snapshot is reported", saved)
    cluster.wait_until("the age grows on both members", lambda: min(ages()) > 1000, pause=0.1)
    for member, clock in zip(made.members, clocks, strict=False):
        archives.set_clock(clock, 30 * DAY_S)
        line = next(line["text"] for line in document(member)["summary"] if line["topic"] == "backup")
        check(f"{member.name} shows the true age", line.endswith((" s ago", " min ago")), line)
    check("no age exceeds the time that has passed", max(ages()) / 1000 <= time.monotonic() - began + 1)
    made.stop()


def test(run):
    check = cluster.Checks()
    for part in (readiness, low_disk, slow_disk, hung_file_system, download, own_promotion, stalled_retention, wrong_clocks):
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__, profile="production").parse_args(sys.argv[1:]))
