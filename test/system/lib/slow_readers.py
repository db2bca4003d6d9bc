"""Raw clients that send requests, and read the responses late or never."""
import json
import re
import selectors
import socket
import struct
import time

import cluster
import etcd_api as api
import http2

RANGE, TXN, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn", "/etcdserverpb.Watch/Watch"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"

SIZE = 500_000
QUOTA = 256 << 20
ENCODED = SIZE * 4 // 3
WIDE = (http2.PREFACE + http2.frame(http2.SETTINGS, struct.pack(">HI", 4, 1 << 30))
        + http2.frame(http2.WINDOW, struct.pack(">I", 1 << 30)) + http2.frame(http2.SETTINGS, b"", 1))
REQUESTS, SIZES = {}, {}  # of the clients whose request, or the size of whose response, differs from the others'


def freeze(port, request):
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    client.settimeout(60)
    client.connect(("127.0.0.1", port))
    client.sendall(request)
    return client


def call(path, message, stream=1):
    return grpc_frames(path, message.SerializeToString(), stream, path not in (WATCH, KEEP_ALIVE))


def watch_of(key, **options):
    return api.WatchRequest(create_request=api.WatchCreateRequest(key=key, **options))


def frames(client):
    """Yields the type, stream and payload of each HTTP/2 frame."""
    source = client.makefile("rb")
    while len(header := source.read(9)) == 9:
        yield header[3], int.from_bytes(header[5:], "big"), source.read(int.from_bytes(header[:3], "big"))


def window(size):
    """SETTINGS with this window for streams, and as much for the connection."""
    opened = http2.frame(http2.SETTINGS, struct.pack(">HI", 4, size))
    if size > 65535:
        opened += http2.frame(http2.WINDOW, struct.pack(">I", size - 65535))
    return http2.PREFACE + opened


class Hungry:
    """A client that sends its requests and never reads. With a window of 0 it is the protocol that
    keeps the answers back, with a large one only the socket."""

    def __init__(self, member, path, messages, size=2**31 - 1, end=True):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        self.socket.connect(("127.0.0.1", member.client_port))
        body = b"".join(b"\0" + struct.pack(">I", m.ByteSize()) + m.SerializeToString()
                        for m in messages)
        self.socket.sendall(window(size) + http2.call(body, path=path, end=end))

    def close(self):
        self.socket.close()


def metric(member, name):
    return float(re.search(rf"(?m)^synod_front_{name} (\S+)", cluster.http_get(member.client_url + "/metrics", 30)[1])[1])


def connect(port, first=b""):
    client = socket.create_connection(("127.0.0.1", port), 60)
    client.sendall(first)
    return client


def grpc_frames(path, body, stream, end):
    data = struct.pack(">BI", 0, len(body)) + body
    return http2.frame(http2.HEADERS, http2.request(path.encode(), ()), 4, stream) + b"".join(
        http2.frame(http2.DATA, data[at:at + 16384], int(end and at + 16384 >= len(data)), stream) for at in range(0, len(data), 16384))


def http_call(port, line, body=None):
    text = "" if body is None else json.dumps(body)
    return lambda: connect(port), f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode(), ENCODED


def read_all(member, clients, size):
    """Returns how many clients did not get `size` bytes, and the member's largest resident memory meanwhile."""
    left, most, deadline = {client: SIZES.pop(client, size) for client in clients}, 0, time.monotonic() + 30
    with selectors.DefaultSelector() as selector:
        for client in clients:
            selector.register(client, selectors.EVENT_READ)
        while selector.get_map() and time.monotonic() < deadline:
            most = max(most, cluster.resident_bytes(member.process.pid))
            for key, _ in selector.select(0.05):
                try:
                    got = len(key.fileobj.recv(1 << 20))
                except ConnectionError:
                    got = 0
                left[key.fileobj] -= got
                if got == 0 or left[key.fileobj] <= 0:
                    selector.unregister(key.fileobj)
    return sum(rest > 0 for rest in left.values()), most
