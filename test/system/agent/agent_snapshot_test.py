#!/usr/bin/python3
"""GET /v1/snapshot through `synod agent`: streaming, broken transfers, and the member's guards.

With --slow: a snapshot of 200 MB for a slow reader, and transfers in which one side stalls.
"""
import contextlib
import gzip
import http.client
import http.server
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from agents import PORTS, Agent, members
from consul_admin import VALUE, VALUES, Admin, consul
from tls_setup import Authority


def is_sanitized(run):
    """A sanitizer keeps freed memory. Its library may be linked statically."""
    return b"san_init" in pathlib.Path(run.binary).read_bytes()


def filled(run, name, count=VALUES):
    made = members(run, name)
    for n in range(count):
        made.members[0].http.put(f"kv/{n}", VALUE).json()
    agent = Agent(made, "host").start()
    agent.consul_address = f"127.0.0.1:{agent.port}"
    return made.members[0], agent


def begin(agent):
    """A response whose body is still unread."""
    connection = http.client.HTTPConnection("127.0.0.1", agent.port, 60)
    connection.request("GET", "/v1/snapshot", headers={"Connection": "close"})
    return connection.getresponse()


def is_broken(reply):
    try:
        reply.read()
    except (http.client.IncompleteRead, ConnectionError):
        return True
    return False


def is_snapshot(body):
    return body.startswith(b"\x1f\x8b") and b"SHA256SUMS" in gzip.decompress(body)


def streaming(run, check):
    member, agent = filled(run, "streaming")
    path = os.path.join(run.folder, "streamed.snap")
    before = cluster.resident_bytes(agent.process.pid)
    with contextlib.ExitStack() as stack:
        replies = [stack.enter_context(begin(agent)) for _ in range(4)]
        check.equal("four downloads exclude a fifth", [r.status for r in (*replies, agent.http.get("snapshot"))], [200] * 4 + [429])
        time.sleep(1)
        check.equal("but no write", agent.http.put("kv/other", "x").status, 200)
        grown = cluster.resident_bytes(agent.process.pid) - before
        check(f"unread, they take {grown} bytes of the agent", grown < 8 << 20 or is_sanitized(run))
        check("a download continues after a pause", is_snapshot(replies[0].read()))
        replies[1].close()
        stack.enter_context(begin(agent))
        cluster.wait_until("a disconnect frees the member's slot", lambda: agent.http.get("snapshot").status == 200)
    status, text = consul(run, agent, "snapshot", "save", path)
    check("Consul's client saves it", status == 0 and "can be restored" in Admin(run, member)("snapshot", "verify", path), text)
    for server in (member, agent):
        check.equal("no other spelling of the path looks like a success", [server.http.get(other).status for other in (
            "/v1/%73napshot", "/v1%2fsnapshot", "//v1/snapshot", "/v1/./snapshot", "/v1/snapshot/")], [400, 400, 400, 400, 404])
    with begin(agent) as reply:
        member.kill()
        check("the member's death breaks the transfer", is_broken(reply))
    agent.logs("stopped sending a snapshot")
    member.start()
    cluster.wait_until("the agent serves again", lambda: agent.http.get("kv/other").status == 200)
    with begin(agent) as reply:
        check.equal("the agent stops during a download", agent.stop(), 0)
        check("which breaks it", is_broken(reply))


def guards(run, check):
    authority = Authority(run.folder, "ca")
    authority.issue("server")
    with PORTS:
        made = consul_cluster.Synod(run, 1, name="guards", extra=[
            "--cert-file", authority.file("server"), "--key-file", authority.file("server", "key"),
            "--trusted-ca-file", authority.path, "--bcrypt-cost", "4", "--consul-default-user", "root"])
        port, = run.take_ports(1)
    member = made.members[0]
    member.start("--listen-consul-urls", f"http://{member.consul_address},https://127.0.0.1:{port}")
    made.wait_ready()
    plain = Agent(made, "plain").start()
    member.consul_address = f"https://127.0.0.1:{port}"
    secure = Agent(made, "secure", "--cacert", authority.path, *authority.issue("root")).start()

    def statuses(*tokens):
        return [[consul_cluster.Client(agent.port, token).get("snapshot").status for token in tokens] for agent in (plain, secure)]
    check.equal("without authentication, no agent bypasses TLS", statuses(None, "any"), [[403, 403]] * 2)
    admin = Admin(run, member)
    admin.add_user("root")
    admin.add_user("reader", ("readwrite", ""))
    reader, root = (admin.add_token(user)["secret"] for user in ("reader", "root"))
    admin("auth", "enable")
    file = pathlib.Path(made.folder, "token")
    file.write_text(root)
    secure.stop()
    secure.flags += ("--token-file", file, "--default-token-file", file)
    secure.start()
    check.equal("only the caller's own root token counts", statuses(None, "anonymous", "wrong", reader, root),
                [[403, 403, 403, 403, 200]] * 2)
    check("also in the query", is_snapshot(secure.http.get(f"snapshot?token={root}").body))
    check.equal("percent-encoding lends no token", secure.http.get("/v1/%73napshot").status, 400)


def no_quorum(run, check):
    made = members(run, "quorum", 2)
    agent = Agent(made, "host").start()
    made.members[0].kill()
    agent.logs("cannot renew the node")
    check.equal("without a quorum, a snapshot is refused", agent.http.get("snapshot").status, 500)
    check("unless it may be stale", is_snapshot(agent.http.get("snapshot?stale").body))


def other_servers(run, check):
    """The address in --join may be that of a load balancer, or of something else."""
    gzipped = b"200 OK\r\nContent-Type: application/x-gzip\r\n"
    responses = {"redirect": b"307 Moved\r\nLocation: /\r\nContent-Length: 1\r\n\r\nx",
                 "empty": gzipped + b"Content-Length: 0\r\n\r\n", "unsized": gzipped + b"\r\nx",
                 "chunked": gzipped + b"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n",
                 "page": b"200 OK\r\nContent-Type: text/html\r\nContent-Length: 1\r\n\r\nx",
                 "short": gzipped + b"Content-Length: 9\r\n\r\nx"}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 " + responses[self.path.rpartition("=")[2]])

        def log_message(self, *_):
            pass
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with PORTS:
            made = consul_cluster.Synod(run, 1, name="other")
        made.members[0].consul_address = f"127.0.0.1:{server.server_port}"
        agent = Agent(made, "host").spawn().logs("listening")
        for name in responses:
            done = subprocess.run(["curl", "-sSf", f"http://127.0.0.1:{agent.port}/v1/snapshot?stale&kind={name}"],
                                  capture_output=True, env=run.environment(), timeout=60, check=False)
            check(f"curl fails: {name}", done.returncode in ((18, 52) if name == "short" else (22,)), done.stderr)
        check.equal("the agent survives them", agent.stop(), 0)
        server.shutdown()


def slow_reader(run, check):
    _, agent = filled(run, "slow", 400)
    before = peak = cluster.resident_bytes(agent.process.pid)
    began, pieces = time.monotonic(), []
    with begin(agent) as reply:
        while piece := reply.read(250000):
            pieces.append(piece)
            peak = max(peak, cluster.resident_bytes(agent.process.pid))
            time.sleep(35 if len(pieces) == 100 else 0.06)
    check(f"{sum(map(len, pieces))} bytes arrive in {time.monotonic() - began:.0f} s", is_snapshot(b"".join(pieces)))
    check(f"the agent grows from {before} to {peak} bytes", peak - before < 4 << 20 or is_sanitized(run))


def frozen_member(run, check):
    member, agent = filled(run, "frozen")
    with begin(agent) as reply:
        member.process.send_signal(signal.SIGSTOP)
        check("a silent member breaks the transfer", is_broken(reply))
    agent.logs("no data for 30 s")
    member.kill()


def stalled_reader(run, check):
    _, agent = filled(run, "stalled")
    with begin(agent) as reply:
        cluster.wait_until("the agent drops a caller that does not read", lambda: "stall" in agent.log.read_text(), 150)
        check("which breaks the transfer", is_broken(reply))


def test(run):
    check = cluster.Checks()
    parts = [slow_reader, frozen_member, stalled_reader] if run.arguments.slow else [streaming, guards, no_quorum, other_servers]
    cluster.side_by_side([lambda part=part: part(run, check) for part in parts], 600)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--slow", action="store_true", help="the cases that take minutes")
    cluster.main(test, parser.parse_args())
