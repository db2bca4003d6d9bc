#!/usr/bin/python3
"""Protected znodes leave a member only to root, through its socket, or with --expose-protected-znodes."""
import base64
import json
import os
import re
import stat
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import grpc
import jute

from proxy import Proxy

SECRET = b"the-database-password"
OWN = [(31, "auth", "")]
FLAG = "--expose-protected-znodes"
WAYS = ("log in as root", FLAG, "Unix socket")


def synod(run, *words):
    return subprocess.run([run.binary, *words, "--timeout=30s"], capture_output=True, text=True, timeout=120, check=False,
                          cwd=run.folder, env=run.environment())


def start(member, *flags):
    jute.start(member, *flags)
    member.cluster.wait_ready()


def write(member, *requests):
    client = cluster.wait_until("a session", lambda: (one := jute.Connection(member.zk_port)).session and one)
    for answer in client.pipeline(("auth", 0, "digest", "app:secret"), *requests):
        if answer.error:
            raise cluster.Failure(f"a request failed: {answer}")
    return client


def socket_of(member):
    return f"unix://{os.path.relpath(member.data, member.cluster.run.folder)}/synod.sock"


def save(run, endpoint, *flags):
    """The file, or else the error."""
    path = Path(run.folder, "saved.db")
    path.unlink(missing_ok=True)
    done = synod(run, "snapshot", "save", str(path), "--endpoints", endpoint, *flags)
    return path.read_bytes() if done.returncode == 0 else done.stderr.encode()


def names_the_ways(said):
    return all(way.encode() in said for way in WAYS) and SECRET not in said


def request(url, body=None):
    try:
        with urllib.request.urlopen(url, body if body is None else json.dumps(body).encode(), 60) as response:
            return response.read()
    except urllib.error.HTTPError as error:
        return error.read()


def is_archived(archive, endpoint, *flags):
    archiver = archive.follow([endpoint], *flags)
    wanted = archives.now_ms()
    cluster.wait_until("the archiver is refused, or succeeds",
                       lambda: FLAG in archiver.log() or archive.newest().get("to_ms", 0) >= wanted, pause=0.1)
    archiver.stop()
    return not names_the_ways(archiver.log().encode())


def what_is_protected(run, check, member):
    write(member, ("create", "/public", b"", jute.OPEN, 0))
    saved = save(run, member.endpoint)
    check("a tree without ACLs needs no permission", b"/public" in saved, saved[:300])
    for acl, name, refused in (([(1, "world", "anyone"), (31, "ip", "127.0.0.1")], "that all may read", False),
                               ([(30, "world", "anyone")], "that nobody may read", True),
                               ([(1, "world", "anyone"), *OWN], "with a password hash in its ACL", True)):
        client = write(member, ("create", "/node", SECRET, acl, 0))
        check.equal(f"a node {name} is protected", names_the_ways(save(run, member.endpoint)), refused)
        client("delete", "/node", -1)
    check("a snapshot is allowed again once they are deleted", b"/zookeeper" in save(run, member.endpoint))


def other_ways_out(run, check, member, consul_port):
    check("the gateway, and so the dashboard, refuses", names_the_ways(request(f"{member.client_url}/v3/maintenance/snapshot", {})))
    check("so does Consul's snapshot", b"Permission denied" in request(f"http://127.0.0.1:{consul_port}/v1/snapshot"))
    proxy = Proxy(run, [socket_of(member)]).start()
    check("and a proxy in front of the socket", b"does not forward" in save(run, proxy.endpoint))
    proxy.process.terminate()


def paths(run, check, member):
    """The operator's views name nothing below a node that its ACL hides."""
    holder = write(member, ("create", "/vault/customer", b"", OWN, 0), ("create", "/vault/customer/lock", b"", OWN, 1))

    def shows(endpoint, *flags):
        holder("getData", "/vault/customer/lock", False)
        done = synod(run, "top", *flags, "--json", "--endpoints", endpoint)
        if done.returncode != 0:
            raise cluster.Failure(f"synod top failed: {done.stderr}")
        return "customer" in done.stdout

    for flags in ("--space", "--depth=3"), ("--once",):
        cluster.wait_until(f"top {flags[0]} shows the path at the socket", lambda flags=flags: shows(socket_of(member), *flags))
        check(f"top {flags[0]} does not at the port", not shows(member.endpoint, *flags))
    url = f"{member.client_url}/synod/v1/browser/znode-sessions"
    listed = [base64.b64decode(row.get("first_ephemeral", "")) for row in json.loads(request(url, {}))["sessions"]]
    check.equal("the dashboard's sessions end the path at the protected node", [path for path in listed if path], [b"/vault/"])
    guess = json.loads(request(url, {"prefix": base64.b64encode(b"/vault/cust").decode()}))
    check("and confirm no guess", not guess.get("sessions"), guess)
    deleted = "/gone", "/gone/merger", "/gone/merger/plan"
    write(member, *(("create", path, b"", OWN, 0) for path in deleted), *(("delete", path, -1) for path in reversed(deleted)))
    tops = [synod(run, "top", "--once", "--json", "--endpoints", at).stdout for at in (socket_of(member), member.endpoint)]
    check.equal("top hides the paths of a deleted protected tree too", ["merger" in top for top in tops], [True, False])


def snapshots(run, check):
    member = run.cluster(size=1, name="snapshots").members[0]
    consul_port, = run.take_ports(1)
    start(member, f"--listen-consul-urls=http://127.0.0.1:{consul_port}")
    what_is_protected(run, check, member)
    write(member, ("create", "/vault", SECRET, OWN, 0))
    said = save(run, member.endpoint)
    check("the refusal names all three ways", names_the_ways(said), said)
    advice = re.search(rb"--endpoints (unix:\S+)", said)
    check("the socket works", SECRET in save(run, advice[1].decode() if advice else socket_of(member)))
    check.equal("only for its owner", stat.S_IMODE(Path(member.data, "synod.sock").stat().st_mode) & 0o077, 0)
    other_ways_out(run, check, member, consul_port)
    paths(run, check, member)
    member.stop()
    start(member, FLAG)
    check("the flag works", SECRET in save(run, member.endpoint))
    check("also for an archiver", is_archived(archives.Archive(run, "exposed"), member.endpoint))
    member.stop()
    member.start()
    member.cluster.wait_ready()
    check("a member that does not serve ZooKeeper refuses too", names_the_ways(save(run, member.endpoint)))
    for command in "user add root:secret", "user grant root root", "user add app:secret", "auth enable":
        synod(run, *command.split(), "--endpoints", member.endpoint).check_returncode()
    check.equal("root's login works, and no other",
                [SECRET in save(run, member.endpoint, f"--user={name}:secret") for name in ("root", "app")], [True, False])
    check("also for an archiver", is_archived(archives.Archive(run, "by-root"), member.endpoint, "--user=root:secret"))
    member.stop()


def importing(run, check):
    source, target = (run.cluster(size=1, name=name).members[0] for name in ("source", "target"))
    for member in source, target:
        start(member)
    write(source, ("create", "/vault", SECRET, OWN, 0), ("create", "/vault/customer", b"", OWN, 0))("close")
    command = "import", "zookeeper", f"127.0.0.1:{source.zk_port}", "--digest=app:secret", "--accept=authentication"
    done = synod(run, *command, "--once", "--endpoints", target.endpoint)
    check("a first import reads nothing, and works at the port", done.returncode == 0, done)
    done = synod(run, *command, "--check", "--endpoints", target.endpoint)
    check("a comparison is refused there", done.returncode != 0 and names_the_ways(done.stderr.encode()), done)
    done = synod(run, *command, "--once", "--replace", "--endpoints", socket_of(target))
    check("the socket allows a second import", done.returncode == 0, done)
    with grpc.insecure_channel(target.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        for method, field, path, refused in (("ReadNodes", 1, b"/vault", True), ("ReadNodes", 2, b"/", True), ("Leaves", 1, b"/", True),
                                             ("ReadNodes", 1, b"/zookeeper", False), ("Leaves", 1, b"/zookeeper", False)):
            error = channel.unary_unary(f"/synod.v1.Tree/{method}").future(bytes([field << 3 | 2, len(path)]) + path, 60).exception()
            check.equal(f"{method} of {path.decode()} is refused", bool(error) and names_the_ways(error.details().encode()), refused)


def archiving(run, check):
    member = run.cluster(size=1, name="archiving", extra=["--snapshot-count=10"]).members[0]
    start(member)
    archive = archives.Archive(run)
    archiver = archive.follow([member.endpoint])
    write(member, ("create", "/open", b"", jute.OPEN, 0))
    check("an open tree is archived at the port", archive.wait_covered())
    write(member, ("multi", [("create", "/brief", SECRET, OWN, 0), ("delete", "/brief", -1)]))
    archiver.wait_logged(FLAG)
    archiver.stop()
    check("a running archiver is cut off by a node that only the log has", names_the_ways(archiver.log().encode()))
    for _ in range(30):
        write(member, ("setData", "/open", b"x", -1)).close()
    member.stop()
    start(member)
    check("a restart does not forget it", not is_archived(archive, member.endpoint))
    fresh = archives.Archive(run, "fresh")
    check("a new archive gets no base", not is_archived(fresh, member.endpoint) and not fresh.newest()["bases"])
    check("the archive continues at the socket", is_archived(archive, socket_of(member)))
    member.stop()


def warns(run, member):
    status = json.loads(synod(run, "status", "--json", "--endpoints", member.endpoint).stdout)
    return [warning for warning in status["verdict"]["findings"] if warning["kind"] == "backup refused"]


def status_warning(run, check):
    made = run.cluster(name="status")
    for member in made.members:
        jute.start(member)
    jute.wait_listed(made)
    first, second, third = made.members
    write(first, ("create", "/vault", SECRET, OWN, 0))
    check("protected znodes alone cause no warning", not warns(run, third))
    request(f"{first.client_url}/v3/maintenance/snapshot", {})
    warning = json.dumps(cluster.wait_until("another member warns", lambda: warns(run, third)))
    check("a refusal does, with all three ways", all(way in warning for way in ("as root", FLAG, "synod.sock")), warning)
    check("a snapshot from any member ends it", SECRET in save(run, socket_of(second))
          and cluster.wait_until("the warning ends", lambda: not warns(run, first)))
    is_archived(archives.Archive(run, "refused"), first.endpoint)
    check("a refused archiver causes it too", cluster.wait_until("the warning returns", lambda: warns(run, third)))
    synod(run, "archive", "retire", "--endpoints", second.endpoint).check_returncode()
    check("until it is retired", cluster.wait_until("the warning ends", lambda: not warns(run, first)))
    made.stop()


def test(run):
    os.chdir(run.folder)  # a socket's whole path may be too long
    check = cluster.Checks()
    for part in snapshots, archiving, importing, status_warning:
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
