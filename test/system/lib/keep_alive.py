"""A client that keeps many leases alive as etcd's Go client does: all on one stream, each a third of its TTL after its last answer.

It speaks HTTP/2 itself, because gRPC's library for Python is too slow for that on a busy machine."""
import collections
import json
import queue
import select
import ssl
import struct
import threading
import time
from collections.abc import Iterable
from typing import Any

import cluster
import etcd_api as api
import gateway_client
import grpc
import http2

WINDOW_MAX = 2 ** 31 - 1
WINDOW_FIRST = 65535
SETTING_WINDOW = 4
FRAME_MAX = 16384


class KeepAlive:
    """`server` is a member or a proxy. With `gateway`, the messages are JSON."""

    def __init__(self, server: Any, gateway: bool = False) -> None:
        self.gateway = gateway
        self.due: collections.deque[tuple[float, int]] = collections.deque()
        self.asked: collections.deque[int] = collections.deque()
        self.expired: set[int] = set()
        self.renewed: collections.Counter[int] = collections.Counter()
        self.windows = [WINDOW_FIRST, WINDOW_FIRST]  # of the connection and of the stream
        self.input = self.body = self.output = b""
        self.socket = gateway_client.connect(server.client_port, "h2")
        path = b"/v3/lease/keepalive" if gateway else b"/etcdserverpb.Lease/LeaseKeepAlive"
        token = gateway_client.login(server.endpoint, path.decode()).get("authorization")
        head = http2.request(path, [(b"authorization" if gateway else b"token", token.encode())] if token else [])
        if gateway:
            head = head.replace(http2.literal(b"content-type", b"application/grpc"), b"")
        self.socket.sendall(http2.PREFACE + http2.frame(http2.SETTINGS, struct.pack(">HI", SETTING_WINDOW, WINDOW_MAX))
                            + http2.frame(http2.WINDOW, struct.pack(">I", WINDOW_MAX - WINDOW_FIRST))
                            + http2.frame(http2.HEADERS, head, 4, 1))

    def add(self, leases: Iterable[int]) -> None:
        """They are renewed at once."""
        self.due.extendleft((0, lease) for lease in leases)

    def run(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            self.send_due(now)
            buffered = isinstance(self.socket, ssl.SSLSocket) and self.socket.pending()
            if buffered or select.select([self.socket], [], [], 0.02)[0]:
                self.receive()

    def close(self) -> None:
        self.socket.close()

    def encode(self, lease: int) -> bytes:
        if self.gateway:
            return b'{"ID":"%d"}' % lease
        message: bytes = api.LeaseKeepAliveRequest(ID=lease).SerializeToString()
        return struct.pack(">BI", 0, len(message)) + message

    def send_due(self, now: float) -> None:
        leases = []
        while self.due and self.due[0][0] <= now:
            leases.append(self.due.popleft()[1])
        self.asked.extend(leases)
        self.output += b"".join(map(self.encode, leases))
        while (size := min(len(self.output), FRAME_MAX, *self.windows)) > 0:
            self.socket.sendall(http2.frame(http2.DATA, self.output[:size], 0, 1))
            self.output, self.windows = self.output[size:], [window - size for window in self.windows]

    def receive(self) -> None:
        data = self.socket.recv(1 << 16)
        if not data:
            raise cluster.Failure("the connection of the renewals was closed")
        self.input += data
        while len(self.input) >= (end := 9 + int.from_bytes(self.input[:3], "big")):
            self.on_frame(self.input[3], self.input[4], self.input[8], self.input[9:end])
            self.input = self.input[end:]

    def on_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind in (http2.RST, http2.GOAWAY) or (kind in (http2.DATA, http2.HEADERS) and flags & 1):
            raise cluster.Failure(f"the stream of renewals has ended: {payload!r}")
        if kind == http2.DATA:
            self.body += payload
            self.take_answers()
        elif kind == http2.WINDOW:
            self.windows[stream] += int.from_bytes(payload, "big")
        elif kind == http2.SETTINGS and not flags:
            self.windows[1] += dict(struct.iter_unpack(">HI", payload)).get(SETTING_WINDOW, WINDOW_FIRST) - WINDOW_FIRST
            self.socket.sendall(http2.frame(http2.SETTINGS, flags=1))
        elif kind == http2.PING and not flags:
            self.socket.sendall(http2.frame(http2.PING, payload, flags=1))

    def take_answers(self) -> None:
        if self.gateway:
            *lines, self.body = self.body.split(b"\n")
            for line in lines:
                result = json.loads(line)["result"]
                self.on_answer(int(result["ID"]), int(result.get("TTL", 0)))
            return
        while len(self.body) >= (end := 5 + int.from_bytes(self.body[1:5], "big")):
            answer = api.LeaseKeepAliveResponse.FromString(self.body[5:end])
            self.body = self.body[end:]
            self.on_answer(answer.ID, answer.TTL)

    def on_answer(self, lease: int, ttl: int) -> None:
        if lease != self.asked.popleft():
            raise cluster.Failure(f"the renewal of lease {lease} was answered out of order")
        if ttl <= 0:
            self.expired.add(lease)
            return
        self.renewed[lease] += 1
        self.due.append((time.monotonic() + ttl / 3, lease))


class Renewer(threading.Thread):
    """Renews a lease as etcd's client does: on one stream, which it reopens only after an error."""

    def __init__(self, front, ttl):
        super().__init__(daemon=True)
        self.api, self.running, self.expired, self.renewals = api.Api(front.endpoint), True, False, 0
        self.lease = self.api.LeaseGrant(api.LeaseGrantRequest(TTL=ttl), timeout=30).ID

    def run(self):
        request = api.LeaseKeepAliveRequest(ID=self.lease)
        while self.running:
            requests = queue.Queue()
            requests.put(request)
            try:
                for reply in self.api.LeaseKeepAlive(iter(requests.get, None)):
                    self.expired |= reply.TTL <= 0
                    self.renewals += 1
                    time.sleep(0.5)
                    requests.put(request if self.running else None)
            except grpc.RpcError:
                time.sleep(0.05)
            requests.put(None)
