"""The link between members, for tests that speak on it without being one: doc/formats/link.md."""
import collections
import socket
import struct

VERSION = 3
HELLO, WELCOME, WRONG_CLUSTER, UNPROVEN = 0, 1, 3, 6
MAGIC = b"SYNODLNK"
GREETING = struct.Struct("<8sHHHHQI")  # without its checksum, as the proof
PROOF = struct.Struct("<QQ")
GREETING_SIZE, HELLO_SIZE = 32, 52

Hello = collections.namedtuple("Hello", "kind sender to cluster token echo", defaults=(0, 0))


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def checked(data):
    return data + struct.pack("<I", crc32c(data))


def encode(hello):
    greeting = GREETING.pack(MAGIC, VERSION, hello.kind, hello.sender, hello.to, hello.cluster, 1 << 20)
    return checked(greeting) + checked(PROOF.pack(hello.token, hello.echo))


def decode(data):
    """Of a hello, or of an answer, which has no proof; None: of neither."""
    if len(data) not in (GREETING_SIZE, HELLO_SIZE) or not data.startswith(MAGIC):
        return None
    _, _, kind, sender, to, cluster, _ = GREETING.unpack_from(data)
    proof = PROOF.unpack_from(data, GREETING_SIZE) if len(data) == HELLO_SIZE else ()
    return Hello(kind, sender, to, cluster, *proof)


def frame(head):
    """A message without an entry."""
    return checked(struct.pack("<II", len(head), 0)) + struct.pack("<II", crc32c(head), 0) + head


def connect(port):
    return socket.create_connection(("127.0.0.1", port), timeout=5)


def receive(one, size):
    """So many bytes, or fewer if it ends."""
    data = b""
    while len(data) < size:
        more = one.recv(size - len(data))
        if not more:
            break
        data += more
    return data


def greet(one, hello):
    """The answer; None: there was none."""
    one.sendall(encode(hello))
    return decode(receive(one, GREETING_SIZE))


def ask(port):
    """Who is there: a member tells its number and its cluster to whoever names a wrong one."""
    with connect(port) as one:
        answer = greet(one, Hello(HELLO, 1, 1, 0))
    return answer if answer and answer.kind == WRONG_CLUSTER else None
