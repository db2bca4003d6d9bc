#!/usr/bin/python3
"""Removing a CA from a trusted file ends the open connections that depend on it, and no others."""
import contextlib
import os
import pathlib
import socket
import ssl
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import agents
import cluster
import consul_cluster
import etcd_api as api
import grpc
import jute
from tls_setup import Authority, https, openssl

from proxy import Proxy

PING = b"*1\r\n$4\r\nPING\r\n"
VERSION = b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
LEADER = b"GET /v1/status/leader HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"


class Site:
    """The certificates `old-one` and `new-one`, of two CAs."""

    def __init__(self, run: cluster.Run) -> None:
        self.run, self.old, self.new = run, Authority(run.folder, "old"), Authority(run.folder, "new")
        self.old.issue("old-one")
        self.new.issue("new-one")

    def trust(self, name: str, *cas: str) -> str:
        path = pathlib.Path(self.run.folder, f"{name}.trusted")
        draft = path.with_suffix(".draft")
        draft.write_text("".join(pathlib.Path(ca).read_text(encoding="ascii") for ca in cas), encoding="ascii")
        return str(draft.rename(path))

    def trust_both(self, name: str) -> str:
        return self.trust(name, self.old.path, self.new.path)

    def serves_as(self, name: str, prefix: str = "--") -> list[str]:
        return [f"{prefix}cert-file", self.new.file(name), f"{prefix}key-file", self.new.file(name, "key")]

    def context(self, name: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.new.path)
        context.load_cert_chain(self.new.file(name), self.new.file(name, "key"))
        return context

    def connect(self, port: int, name: str) -> ssl.SSLSocket:
        return self.context(name).wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="127.0.0.1")


def answers(connection: ssl.SSLSocket, request: bytes) -> bool:
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        connection.sendall(request)
        return bool(connection.recv(65536))
    return False


def listeners(check: cluster.Checks, site: Site) -> None:
    run = site.run
    consul_port, zookeeper_port = run.take_ports(2)
    demands = [*site.serves_as("new-one"), "--client-cert-auth", "--trusted-ca-file", site.trust_both("clients")]
    made = run.cluster(size=1, extra=demands)
    member = made.members[0]
    member.start("--listen-client-urls", https(member), "--listen-consul-urls", f"https://127.0.0.1:{consul_port}",
                 "--listen-zookeeper-urls", f"zks://127.0.0.1:{zookeeper_port}")
    made.wait_ready()
    front = Proxy(run, [member.client_url], *demands, scheme="https").start()
    kinds = {"Redis": (member.client_port, PING), "HTTP": (member.client_port, VERSION), "Consul": (consul_port, LEADER),
             "the proxy": (front.client_port, VERSION)}
    leaving, staying = ({kind: site.connect(port, name) for kind, (port, _) in kinds.items()} for name in ("old-one", "new-one"))
    session = jute.Connection(zookeeper_port, tls=site.context("old-one"))
    for kind, (_, request) in kinds.items():
        check(f"{kind} serves both CAs", answers(leaving[kind], request) and answers(staying[kind], request))
    late = socket.create_connection(("127.0.0.1", member.client_port), 30)
    check("a connection waits before its handshake", answers(site.connect(member.client_port, "new-one"), PING))

    # The remaining CA is reissued, so that the file has neither of its former certificates.
    reissued = site.new.file("reissued")
    openssl("req", "-x509", "-key", site.new.key, "-subj", "/CN=new", "-days", "80", "-out", reissued)
    site.trust("clients", reissued)
    for kind, (_, request) in kinds.items():
        cluster.wait_until(f"{kind} ends the old CA's connection", lambda at=leaving[kind], sent=request: not answers(at, sent), 20)
        check(f"{kind} keeps that of a reissued CA", answers(staying[kind], request))
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        check.equal("ZooKeeper's connection ends", session.socket.recv(1), b"")
    served = False
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        served = answers(site.context("old-one").wrap_socket(late, server_hostname="127.0.0.1"), PING)
    check("a handshake that was delayed until after the removal fails", not served)
    front.stop()
    made.stop()


def peers(check: cluster.Checks, site: Site) -> None:
    """m3 goes on trusting both CAs, so it closes no link itself."""
    made = site.run.cluster(size=3, name="peers")
    *others, third = made.members
    for member in made.members:
        member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
    for member in made.members:
        member.start("--peer-client-cert-auth", "--peer-trusted-ca-file", site.trust_both(member.name),
                     *site.serves_as("old-one" if member is third else "new-one", "--peer-"))
    made.wait_ready()
    for member in others:
        site.trust(member.name, site.new.path)
    cluster.wait_until("the old CA's member is alone", lambda: not third.healthy())
    cluster.wait_until("the others serve", lambda: all(member.healthy() for member in others))
    lines = [line for member in others for line in member.log_tail(1000).splitlines() if "its CA has left" in line]
    check("only the links of that member have ended", lines and all("m3" in line for line in lines), lines)
    made.stop()


def servers(check: cluster.Checks, site: Site) -> None:
    """The proxy and the agent leave a member whose CA they no longer trust."""
    run = site.run
    made = consul_cluster.Synod(run, 1, name="servers", extra=site.serves_as("old-one"))
    member = made.members[0]
    secure_port = run.take_ports(1)[0]
    member.start("--listen-client-urls", https(member), "--listen-consul-urls", f"https://127.0.0.1:{secure_port}")
    made.wait_ready()
    trusted = site.trust_both("servers")
    front = Proxy(run, [https(member)], "--cacert", trusted).start()
    member.consul_address = f"https://127.0.0.1:{secure_port}"
    agent = agents.Agent(made, "node", "--cacert", trusted).start()

    def proxy_writes() -> bool:
        with contextlib.suppress(grpc.RpcError):
            return bool(front.api.Put(api.PutRequest(key=b"k"), timeout=5))
        return False

    def agent_writes() -> bool:
        with contextlib.suppress(TimeoutError):
            return bool(agent.http.put("kv/k", "v", timeout=5).status == 200)
        return False
    check("both write", proxy_writes() and agent_writes())
    site.trust("servers", site.new.path)
    cluster.wait_until("neither writes", lambda: [proxy_writes(), agent_writes()] == [False, False], 40)
    site.trust_both("servers")
    cluster.wait_until("both return with the CA", lambda: proxy_writes() and agent_writes())


def test(run: cluster.Run) -> None:
    check, site = cluster.Checks(), Site(run)
    listeners(check, site)
    peers(check, site)
    servers(check, site)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
