#!/usr/bin/python3
"""An archive in SeaweedFS, a real S3 server: run, list, verify, export and retention, and an outage during which the
followed member is cut off.

SeaweedFS runs on loopback in a network namespace without routes, with made-up credentials."""
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import consul_programs
import etcd_api as api
import grpc
import s3_setup

VERSION = "4.18"
LOCATION = "s3://backups/prod é+x"
URL = "http://127.0.0.1:8333"


def find_weed():
    return consul_programs.from_conda_forge("weed", VERSION, package="seaweedfs")


class SeaweedFS:
    def __init__(self, run):
        self.run, self.process, self.secret = run, None, os.urandom(20).hex()
        os.environ.update(AWS_ACCESS_KEY_ID="synod", AWS_SECRET_ACCESS_KEY=self.secret, AWS_ENDPOINT_URL=URL)
        os.mkdir(f"{run.folder}/weed")
        pathlib.Path(run.folder, "s3.json").write_text(json.dumps({"identities": [
            {"name": "synod", "credentials": [{"accessKey": "synod", "secretKey": self.secret}], "actions": ["Admin"]}]}))

    def start(self):
        with open(f"{self.run.folder}/weed.log", "ab") as log:
            self.process = self.run.spawn(
                [*find_weed(), "-logtostderr", "server", "-dir=weed", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
                 "-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.minFreeSpace=0", "-volume.preStopSeconds=0", "-s3",
                 "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"],
                env={"HOME": self.run.folder, "TMPDIR": self.run.folder, "PATH": os.environ["PATH"]}, stdout=log, stderr=log)
        cluster.wait_until("SeaweedFS serves", lambda: "ListAllMyBucketsResult" in self.curl(""), 120, pause=0.2)

    def stop(self):
        self.process.terminate()
        self.process.wait(120)

    def curl(self, target, *flags):
        return subprocess.run(["curl", "-q", "-s", "-m", "30", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"synod:{self.secret}", *flags,
                               f"{URL}/{target}"], env=self.run.environment(), text=True, capture_output=True, check=False).stdout

    def names(self):
        listed = self.curl("backups?list-type=2")
        assert "<IsTruncated>false" in listed, listed
        return "\n".join(re.findall("<Key>(.*?)</Key>", listed))


class Writer:
    """Writes new keys through one member, and notes when each was acknowledged. A failed write fails the test."""

    def __init__(self, member):
        self.member, self.acknowledged, self.failures = member, [], []
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.ended.wait(0.02):
            key = os.urandom(12).hex().encode()
            try:
                self.member.api.Put(api.PutRequest(key=key, value=b"x"), timeout=30)
                self.acknowledged.append((time.time() * 1000, key))
            except grpc.RpcError as error:
                self.failures.append(error)

    def wait_for(self, count):
        wanted = len(self.acknowledged) + count
        cluster.wait_until(f"{count} more writes", lambda: len(self.acknowledged) >= wanted, 120)

    def stop(self):
        self.ended.set()
        self.thread.join()


def exports(check, name, archive, writer, time_ms):
    done = archive.command("export", "out.db", "--force", f"--as-of=@{time_ms // 1000}.{time_ms % 1000:03}")
    content = pathlib.Path(archive.run.folder, "out.db").read_bytes() if done.returncode == 0 else b""
    due = [key for at, key in writer.acknowledged if at < time_ms]
    missing = [key for key in due if key not in content]
    check(f"{name} has all {len(due)} acknowledged writes", due and not missing, f"{len(missing)} are missing; {done.stderr}")


def verifies(check, name, archive):
    done = archive.command("verify")
    check(name, done.returncode == 0, done.stderr)


def retention(run, check, made, weed):
    archive, writer = archives.Archive(run, "retention", LOCATION + "/retention"), Writer(made.members[0])
    archiver = archive.follow(made.endpoints, "--base-every=2s", "--retain=4s")
    first = archive.wait_covered()["bases"][0]["id"]
    check("the first base is in the bucket", first in weed.names())
    cluster.wait_until("the first base and chunk are removed", lambda: not re.search(f"{first}|log/0+1/0+1$", weed.names(), re.MULTILINE),
                       120, pause=0.5)
    check.equal("the archiver stops", archiver.stop(), 0)
    writer.stop()
    verifies(check, "the archive verifies after retention", archive)
    exports(check, "its end", archive, writer, archive.newest()["to_ms"])


def outage(run, check, made, weed):
    leader = made.leader()
    followed, other = (member for member in made.members if member is not leader)
    for i in range(20):  # a base of two pieces
        leader.api.Put(api.PutRequest(key=b"large%d" % i, value=os.urandom(2**20)), timeout=30)
    archive, writer = archives.Archive(run, "outage", LOCATION + "/outage"), Writer(leader)
    archiver = archive.follow([followed.endpoint, other.endpoint])
    archive.wait_covered()
    check("the archiver follows the first endpoint", followed.endpoint in archiver.log() and other.endpoint not in archiver.log(),
          archiver.log())

    weed.stop()
    times = [archives.now_ms()]
    archiver.wait_logged("cannot access the archive")
    for member in (leader, other):
        made.proxy.cut(followed.name, member.name)
        made.proxy.cut(member.name, followed.name)
    writer.wait_for(100)
    times.append(archives.now_ms())
    weed.start()
    end = archives.now_ms()

    def caught_up():
        times.append(archive.newest().get("to_ms", times[0]))
        return times[-1] > end
    cluster.wait_until("the coverage passes the outage", caught_up, 180)
    check.equal("the archiver stops", archiver.stop(), 0)
    writer.stop()
    check("the archiver has switched members", other.endpoint in archiver.log(), archiver.log())
    check("it has not mistaken the outage for a loss of objects", "retention has removed" not in archiver.log(), archiver.log())
    check.equal("no write has failed", writer.failures, [])
    check.equal("the history continues", len(archive.histories()), 1)
    for time_ms in sorted(set(times)):
        exports(check, f"the export at {time_ms - times[0]:+} ms", archive, writer, time_ms)
    verifies(check, "the archive verifies after the outage", archive)


def test(run):
    check, weed = cluster.Checks(), SeaweedFS(run)
    weed.start()
    s3_setup.fails(check, "a missing bucket", archives.Archive(run, "none", LOCATION).command("list"), "create the bucket")
    weed.curl("backups", "-X", "PUT")
    made = run.cluster(3, proxied=True)
    made.start()
    retention(run, check, made, weed)
    outage(run, check, made, weed)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    try:
        find_weed()  # installing it needs the network
    except cluster.Unavailable as missing:
        cluster.skip(missing)
    s3_setup.enter_namespaces()
    cluster.main(test, arguments)
