"""A persistent HTTP/1.1 connection for tests of Consul's API that send many requests or hold many blocking queries.

It sends the request target exactly as given. Sending and receiving are separate steps, so one thread can use many connections.
"""
import dataclasses
import json
import re
import resource
import select
import socket

import cluster


@dataclasses.dataclass
class Response:
    status: int
    headers: dict  # by lower-case name
    body: bytes

    @property
    def index(self):
        return int(self.headers["x-consul-index"])

    def json(self):
        return json.loads(self.body)

    def __str__(self):
        return f"{self.status} index={self.headers.get('x-consul-index')} {self.body[:700]!r}"


class Connection:
    """Connects at the first request, and again after a response that closes the connection."""

    def __init__(self, port):
        self.port, self.socket, self.buffer, self.method = port, None, b"", None

    def send(self, method, target, body=b""):
        if self.socket is None:
            self.socket = socket.create_connection(("127.0.0.1", self.port), 60)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.method = method
        header = f"{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n"
        try:
            self.socket.sendall(header.encode() + body)
        except (BrokenPipeError, ConnectionResetError):
            pass  # A server may reject a large body and close early; receive() reads its response.
        return self

    def fill(self):
        data = self.socket.recv(1 << 16)
        if not data:
            raise ConnectionError("the server closed the connection")
        self.buffer += data

    def until(self, mark):
        while mark not in self.buffer:
            self.fill()
        found, _, self.buffer = self.buffer.partition(mark)
        return found

    def take(self, count):
        while len(self.buffer) < count:
            self.fill()
        found, self.buffer = self.buffer[:count], self.buffer[count:]
        return found

    def body(self, headers):
        if self.method == "HEAD":
            return b""
        if "content-length" in headers:
            return self.take(int(headers["content-length"]))
        if headers.get("transfer-encoding") == "chunked":
            chunks = []
            while not chunks or chunks[-1]:
                chunks.append(self.take(int(self.until(b"\r\n"), 16) + 2)[:-2])
            return b"".join(chunks)
        while data := self.socket.recv(1 << 16):
            self.buffer += data
        return self.take(len(self.buffer))

    def receive(self):
        """Status 0 means that there was no valid response; the body is then the error."""
        try:
            first, *lines = self.until(b"\r\n\r\n").decode("latin-1").split("\r\n")
            headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
            response = Response(int(first.split()[1]), headers, self.body(headers))
        except (OSError, ValueError, IndexError) as error:
            response = Response(0, {"connection": "close"}, repr(error).encode())
        if response.headers.get("connection", "").lower() == "close":
            self.close()
        return response

    def request(self, method, target, body=b""):
        return self.send(method, target, body).receive()

    def close(self):
        if self.socket is not None:
            self.socket.close()
        self.socket, self.buffer = None, b""


def answered(connections, seconds=0):
    """The connections that have a response to read. Waits up to `seconds` for the first."""
    by_descriptor = {connection.socket.fileno(): connection for connection in connections}
    poller = select.poll()
    for descriptor in by_descriptor:
        poller.register(descriptor, select.POLLIN)
    return [by_descriptor[descriptor] for descriptor, _ in poller.poll(seconds * 1000)]


def allow_connections(count):
    """Raises the open-file limit of this process, which the servers that it starts later inherit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = count + 2000
    if hard < needed:
        raise cluster.Unavailable(f"{count} connections need {needed} open files, but the limit is {hard}: raise `ulimit -Hn`")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, needed), hard))


def blocked_queries(member):
    """The number of blocking queries that wait at a Synod member."""
    found = re.search(r"(?m)^synod_consul_blocking_queries (\d+)", cluster.http_get(member.client_url + "/metrics", 30)[1])
    if not found:
        raise cluster.Failure(f"{member.name} does not report the metric synod_consul_blocking_queries")
    return int(found.group(1))


def block(member, targets):
    """Sends each blocking query on its own connection, and waits until the member holds them all."""
    connections, before = [], blocked_queries(member)

    def all_blocked():
        for connection in answered(connections[-500:]):
            raise cluster.Failure(f"a query did not block: {connection.receive()}")
        return blocked_queries(member) == before + len(connections)
    for first in range(0, len(targets), 500):  # in batches that fit the listen backlog
        connections.extend(Connection(member.consul_port).send("GET", target) for target in targets[first:first + 500])
        cluster.wait_until(f"{len(connections)} queries are blocked", all_blocked)
    return connections
