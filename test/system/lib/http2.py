"""HTTP/2 and gRPC by hand: for clients that break the rules, or keep them and do not read."""
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RST, SETTINGS, PUSH, PING, GOAWAY, WINDOW, CONTINUATION = range(10)


def frame(kind, payload=b"", flags=0, stream=0, length=None):
    size = len(payload) if length is None else length
    return struct.pack(">I", size)[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def literal(name, value):
    """One header field in HPACK, without compression."""
    def text(part):
        if len(part) < 127:
            return bytes([len(part)]) + part
        rest, coded = len(part) - 127, b"\x7f"
        while rest >= 128:
            coded += bytes([rest % 128 + 128])
            rest //= 128
        return coded + bytes([rest]) + part
    return b"\0" + text(name) + text(value)


def request(path=b"/etcdserverpb.KV/Range", extra=()):
    fields = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path),
              (b":authority", b"x"), (b"content-type", b"application/grpc"), (b"te", b"trailers")]
    return b"".join(literal(*field) for field in [*fields, *extra])


def call(body, stream=1, path=b"/etcdserverpb.KV/Range", end=True, extra=()):
    return (frame(HEADERS, request(path, extra), 4, stream)
            + frame(DATA, body, 1 if end else 0, stream))


START = PREFACE + frame(SETTINGS)
