"""Writes to an archived cluster, exports a point in time, and restores the export."""
import json
import time

import archives
import backups
import cluster
import etcd_api as api

FEATURES = ["znodes", "consul"]

api.METHODS |= {
    "Position": ("synod.v1.Archive/Position", "PositionRequest", "PositionResponse", "unary_unary"),
    "Follow": ("synod.v1.Archive/Follow", "FollowRequest", "FollowResponse", "stream_stream"),
    "ReadBase": ("synod.v1.Archive/ReadBase", "BaseRequest", "BaseResponse", "stream_stream"),
}


def position(member, metadata=()):
    return member.api.Position(api.PositionRequest(), timeout=30, metadata=metadata, wait_for_ready=True)


def export(archive, *flags):
    done = archive.command("export", "out.db", "--json", *flags)
    if done.returncode not in (0, 1):
        raise cluster.Failure(f"export {flags} exited with {done.returncode}: {done.stderr}")
    return done


def exported(archive, *flags):
    done = export(archive, "--force", *flags)
    if done.returncode != 0:
        raise cluster.Failure(f"export {flags}: {done.stderr}")
    return json.loads(done.stdout)


def as_of(ms):
    return f"--as-of=@{ms // 1000}.{ms % 1000:03}"


def instant():
    """A time that is after every acknowledged write, and before every later one."""
    time.sleep(0.002)
    now = archives.now_ms()
    time.sleep(0.002)
    return now


def restore(run, member, tool, result):
    """With the command that the export has printed."""
    backups.tool(run, *tool, *result["restore"].split()[1:], "--name", member.name, "--data-dir", member.data,
                 "--initial-cluster", f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url)


def put(member, value=b"v"):
    with api.Api(member.endpoint) as one:
        return one.Put(api.PutRequest(key=b"k", value=value), timeout=30, wait_for_ready=True).header.revision
