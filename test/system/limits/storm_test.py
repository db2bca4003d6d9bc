#!/usr/bin/python3
"""A crowd that connects with TLS, or disconnects, all at once is served over many loop iterations.

The member is frozen while the crowd acts, so it finds all events in one poll. Its metrics show how far it had got when it answered.
"""
import concurrent.futures
import contextlib
import os
import re
import signal
import socket
import ssl
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_wire
from tls_setup import openssl

CROWD = 500
HANDSHAKE_TIMEOUT_S = 5
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"


@contextlib.contextmanager
def frozen(member):
    def stopped():
        with open(f"/proc/{member.process.pid}/stat", encoding="ascii") as file:
            return file.read().rpartition(")")[2].split()[0] == "T"
    member.process.send_signal(signal.SIGSTOP)
    try:
        cluster.wait_until("the member is frozen", stopped)
        yield
    finally:
        member.process.send_signal(signal.SIGCONT)


def open_connections(probe):
    return int(re.search(rb"(?m)^synod_front_connections (\d+)", probe.receive().body)[1])


def hello(context, port):
    connection = context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), do_handshake_on_connect=False)
    connection.setblocking(False)
    with contextlib.suppress(ssl.SSLWantReadError):
        connection.do_handshake()
    connection.settimeout(60)
    return connection


def served(connection):
    try:
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        return connection.recv(4096).startswith(b"HTTP/1.1 200")
    except OSError:
        return False


def test(run):
    check = cluster.Checks()
    consul_wire.allow_connections(2 * CROWD)
    port, plain = run.take_ports(2)
    pem = f"{run.folder}/server.pem"  # with a slow key, most handshakes have to wait on any machine
    openssl("req", "-x509", "-newkey", "rsa:3072", "-nodes", "-subj", "/CN=server", "-keyout", pem + ".key", "-out", pem)
    member, = run.cluster(1, ["--cert-file", pem, "--key-file", pem + ".key", "--front-threads=0",
                              "--listen-metrics-urls", f"http://127.0.0.1:{plain}",
                              "--listen-client-http-urls", f"https://127.0.0.1:{port}"]).start().members
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    with frozen(member):
        crowd = [hello(context, port) for _ in range(CROWD)]
        probe = consul_wire.Connection(plain).send("GET", "/metrics")
    accepted = open_connections(probe)
    check("another port is served before the crowd is accepted", accepted < CROWD // 2, f"{accepted} connections")
    cluster.wait_until("the crowd is accepted", lambda: open_connections(probe.send("GET", "/metrics")) > CROWD // 2)
    time.sleep(HANDSHAKE_TIMEOUT_S + 1)
    with concurrent.futures.ThreadPoolExecutor(50) as pool:  # one at a time, a busy machine would reach the longer timeout too
        count = sum(pool.map(served, crowd))
    check("handshakes that had to wait outlast the usual timeout", count > CROWD // 5, f"{count} were served")
    for connection in crowd:
        connection.close()

    crowd = [socket.create_connection(("127.0.0.1", member.client_port), 60) for _ in range(CROWD)]
    for connection in crowd:
        connection.sendall(HTTP2_PREFACE)
        connection.recv(4096)
    with frozen(member):
        for connection in crowd:
            connection.close()
        probe = consul_wire.Connection(plain).send("GET", "/metrics")
    left = open_connections(probe)
    check("another port is served before the crowd is closed", left > CROWD // 4, f"{left} connections")
    cluster.wait_until("the crowd is closed", lambda: open_connections(probe.send("GET", "/metrics")) < 10)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
