#!/usr/bin/python3
"""With --zoo-cfg and without authentication, only ZooKeeper's own port and the owner's socket serve data."""
import os
import re
import shlex
import socket
import stat
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import grpc
from jute import Connection
from zookeeper_real import Ensemble, Server

SECRET = b"the-database-password"
REFUSAL = "serves only the status"
ALLOWED = {"synod.Cluster/Health", "synod.Cluster/State", "grpc.health.v1.Health/Check", "grpc.health.v1.Health/Watch",
           "grpc.health.v1.Health/List", "etcdserverpb.Maintenance/Status", "etcdserverpb.Cluster/MemberList",
           "etcdserverpb.Auth/AuthStatus", "etcdserverpb.Auth/Authenticate"}


def synod(run, *words, cwd=None):
    return subprocess.run([run.binary, *words, "--timeout=30s"], capture_output=True, text=True, timeout=120, check=False,
                          cwd=cwd or run.folder, env=run.environment())


def protect(server):
    connection = Connection(server.port)
    connection("auth", 0, "digest", "app:secret")
    if connection("create", "/vault", SECRET, [(31, "auth", "")], 0).error:
        raise cluster.Failure("cannot create the protected node")
    connection.close()


def exchange(endpoint, request):
    host, port = endpoint.split(":")
    with socket.create_connection((host, int(port)), 60) as wire:
        wire.sendall(request)
        answer = b""
        try:
            while not re.search(rb"listen-client-urls|\+OK", answer) and (more := wire.recv(65536)):
                answer += more
        except ConnectionResetError:
            pass
        return answer


def served_methods(endpoint):
    """Of all that the member has, those that it does not refuse at this port."""
    metrics = cluster.http_get(f"http://{endpoint}/metrics", 60)[1]
    methods = {f"{service}/{name}" for name, service in
               re.findall(r'grpc_server_started_total{grpc_method="(\w+)",grpc_service="([\w.]+)"', metrics)}
    served = set()
    with grpc.insecure_channel(endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        for method in methods:
            call = channel.stream_stream(f"/{method}")(iter([b""]), timeout=60)
            try:
                next(call, None)
                served.add(method)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.PERMISSION_DENIED or REFUSAL not in error.details():
                    served.add(method)
            call.cancel()
    return methods, served


def only_status(run, check, endpoint):
    methods, served = served_methods(endpoint)
    check(f"of {len(methods)} gRPC methods, it serves only the status", len(methods) > 80 and served == ALLOWED, served ^ ALLOWED)
    host = f"Host: {endpoint}\r\n".encode()
    for path in b"/v3/maintenance/snapshot", b"/v3/kv/put", b"/v3/kv/range", b"/synod/v1/top/load":
        answer = exchange(endpoint, b"POST %s HTTP/1.1\r\n%sConnection: close\r\nContent-Length: 2\r\n\r\n{}" % (path, host))
        check(f"the gateway refuses {path.decode()}", REFUSAL.encode() in answer, answer)
    answer = exchange(endpoint, b"GET /v3/maintenance/snapshot HTTP/1.1\r\n%sConnection: Upgrade\r\nUpgrade: websocket\r\n"
                      b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n\x81\x82\0\0\0\0{}" % host)
    check("so does a WebSocket", REFUSAL.encode() in answer, answer)
    answer = exchange(endpoint, b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n")
    check("Redis is not served", b"+OK" not in answer, answer)
    pages = [cluster.http_get(f"http://{endpoint}{path}", 60)[0] for path in ("/", "/health", "/readyz", "/status.json")]
    check.equal("the pages are", pages, [200] * 4)
    for command in "status", "member list", "status --user=nobody:nothing":
        done = synod(run, *command.split(), "--endpoints", endpoint)
        check(f"and `synod {command}`", done.returncode == 0, done)
    for command in "top --once", "top --space", "limit list":
        done = synod(run, *command.split(), "--endpoints", endpoint)
        check(f"`synod {command}` gives the member's remedy",
              done.returncode == 1 and REFUSAL in done.stderr and "--user" not in done.stderr, done)


def saves(run, endpoint, *flags, cwd=None):
    path = Path(run.folder, "saved.db")
    path.unlink(missing_ok=True)
    done = synod(run, "snapshot", "save", str(path), "--endpoints", endpoint, *flags, cwd=cwd)
    return done.returncode == 0 and SECRET in path.read_bytes()


def remedy_works(run, check, server):
    said = synod(run, "snapshot", "save", "taken.db", "--endpoints", server.endpoint).stderr
    advice = re.search(r"--endpoints (\S+)( in its data directory)?", said)
    check("a snapshot is refused, and the remedy works", advice and saves(run, advice[1], cwd=advice[2] and f"{server.data}/synod"), said)


def ensemble(run, check):
    made = Ensemble(run, synod=True).start()
    first = made.servers[0]
    protect(first)
    only_status(run, check, first.endpoint)
    remedy_works(run, check, first)
    check.equal("only the owner can open the socket", stat.S_IMODE(Path(first.data, "synod/synod.sock").stat().st_mode) & 0o077, 0)
    for command in "member engine raft", f"member add server.4 --peer-urls http://127.0.0.1:{run.take_ports(1)[0]} --learner":
        done = synod(run, *shlex.split(command), "--endpoints", first.socket)
        check(f"`{command}` works at the socket", done.returncode == 0, done)
    archive = archives.Archive(run)
    archiver = archive.follow([first.socket])
    archive.wait_covered()
    first.kill()
    first.start()
    check("the socket and an archiver outlive a crash", saves(run, first.socket) and archive.wait_covered())
    archiver.stop()
    for command in "user add root:secret", "user grant root root", "auth enable":
        done = synod(run, *command.split(), "--endpoints", first.socket)
        check(f"`{command}` works at the socket", done.returncode == 0, done)
    check.equal("with authentication, the port serves root", [saves(run, first.endpoint, "--user=root:secret"), saves(run, first.endpoint)],
                [True, False])
    synod(run, "auth", "disable", "--user=root:secret", "--endpoints", first.endpoint)
    check("and no longer once that is disabled", not saves(run, first.endpoint, "--user=root:secret"))
    made.kill()


def one_server(run, name):
    peer, second = run.take_ports(2)
    server = Server(run, name, [f"server.1=127.0.0.1:{peer}:{second}"], synod=True)
    Path(server.data, "myid").write_text("1\n")
    server.endpoint = f"127.0.0.1:{second}"
    return server


def unusual_directories(run, check):
    for name in "long-" * 22, "with, comma":
        server = one_server(run, name).start()
        protect(server)
        remedy_works(run, check, server)
        server.process.terminate()
        server.process.wait()
        check("a stop removes the socket", not Path(server.data, "synod/synod.sock").exists())
    Path(server.data, "synod/synod.sock").mkdir()
    said = synod(run, "get", "k", "--endpoints", server.start().endpoint).stderr
    check("a member that cannot create its socket serves, and names the flag", "start the member with --listen-client-urls" in said, said)
    server.kill()


def explicit_urls(run, check):
    server = one_server(run, "explicit")
    server.flags = [f"listen-client-urls=http://{server.endpoint.replace('127.0.0.1', '0.0.0.0')}",
                    f"advertise-client-urls=http://{server.endpoint}"]
    protect(server.start())
    check("--listen-client-urls serves the whole API", synod(run, "put", "k", "v", "--endpoints", server.endpoint).returncode == 0)
    check.equal("but only the socket gives out the protected node", [saves(run, server.endpoint), saves(run, server.socket)], [False, True])
    check("the log warns of that address", "bypass all ZooKeeper ACLs" in Path(f"{server.data}.log").read_text())
    server.kill()


def default_port(run, check):
    server = Server(run, "standalone", synod=True).start()
    protect(server)
    server.endpoint = "127.0.0.1:2379"
    only_status(run, check, server.endpoint)
    remedy_works(run, check, server)
    server.kill()


def test(run):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    check = cluster.Checks()
    for part in ensemble, unusual_directories, explicit_urls, default_port:
        part(run, check)
    check.finish()


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    cluster.in_namespaces("--net")  # for the default ports
    cluster.main(test, arguments)
