"""ZooKeeper's protocol, packet by packet: for what libraries hide, or refuse to send.

A request is a tuple of its name and its fields, as ("setData", "/a", b"x", -1).
"""
import collections
import io
import socket
import struct

import cluster
import etcd_api as api
import production

Stat = collections.namedtuple("Stat", "czxid mzxid ctime mtime version cversion aversion owner size children pzxid")
Answer = collections.namedtuple("Answer", "name zxid error fields")  # an event has the name "event"
OPEN = [(31, "world", "anyone")]
# Opcode, fields of the request and of the answer: int, long, bool, string, vector of strings, ACL, Stat, multi, who.
REQUESTS = {
    "create": (1, "ssAi", "s"), "delete": (2, "si", ""), "exists": (3, "s?", "S"), "getData": (4, "s?", "sS"),
    "setData": (5, "ssi", "S"), "getACL": (6, "s", "AS"), "setACL": (7, "sAi", "S"), "getChildren": (8, "s?", "V"),
    "sync": (9, "s", "s"), "ping": (11, "", ""), "getChildren2": (12, "s?", "VS"), "check": (13, "si", ""),
    "multi": (14, "M", "M"), "create2": (15, "ssAi", "sS"), "reconfig": (16, "sssq", "sS"),
    "checkWatches": (17, "si", ""), "removeWatches": (18, "si", ""), "createContainer": (19, "ssAi", "sS"),
    "createTTL": (21, "ssAiq", "sS"), "multiRead": (22, "M", "M"), "auth": (100, "iss", ""),
    "setWatches": (101, "qVVV", ""), "sasl": (102, "s", "s"), "getEphemerals": (103, "s", "V"),
    "getAllChildrenNumber": (104, "s", "i"), "setWatches2": (105, "qVVVVV", ""), "addWatch": (106, "si", "i"),
    "whoAmI": (107, "", "W"), "close": (-11, "", ""), "unknown": (500, "", ""), "error": (-1, "", "i"),
}
NAMES = {opcode: name for name, (opcode, _, _) in REQUESTS.items()}
XIDS = {"ping": -2, "auth": -4, "setWatches": -8, "setWatches2": -8}


def pack_one(kind, value):
    if kind == "s":
        value = value.encode() if isinstance(value, str) else value
        return struct.pack(">i", -1) if value is None else struct.pack(">i", len(value)) + value
    if kind in "VA":
        return pack("i", len(value)) + b"".join(pack("s", item) if kind == "V" else pack("iss", *item) for item in value)
    if kind == "M":
        return b"".join(pack("i?i" + REQUESTS[name][1], REQUESTS[name][0], False, -1, *fields)
                        for name, *fields in value) + pack("i?i", -1, True, -1)
    return struct.pack(">" + kind, value)


def pack(kinds, *values):
    return b"".join(map(pack_one, kinds, values))


def unpack_one(kind, source):
    if kind == "s":
        size = unpack_one("i", source)
        return None if size < 0 else source.read(size)
    if kind == "V":  # in no order that ZooKeeper promises
        return sorted(unpack_one("s", source) for _ in range(unpack_one("i", source)))
    if kind in "AW":
        return [unpack("iss" if kind == "A" else "ss", source) for _ in range(unpack_one("i", source))]
    if kind == "S":
        return Stat(*struct.unpack(">qqqqiiiqiiq", source.read(68)))
    if kind == "M":
        return [[NAMES[opcode], error, *unpack(REQUESTS[NAMES[opcode]][2], source)]
                for opcode, _, error in iter(lambda: unpack("i?i", source), [-1, True, -1])]
    return struct.unpack(">" + kind, source.read(struct.calcsize(kind)))[0]


def unpack(kinds, source):
    return [unpack_one(kind, source) for kind in kinds]


def packet(xid, name, *fields):
    return pack("s", pack("ii" + REQUESTS[name][1], xid, REQUESTS[name][0], *fields))


def login(port, user=production.APP):
    """The requests that log in at this port: none without the production profile."""
    return [("auth", 0, "synod", user.login)] if user and api.SECURED.get(f"127.0.0.1:{port}") else []


class Connection:
    """Asks for a new session, or for that of `of`. Then `session` is its id; 0: expired; None: no answer.
    At a port in api.SECURED it uses TLS and logs in as `user`, unless the caller brings its own `tls`."""

    def __init__(self, port, of=None, timeout=10 ** 6, zxid=0, read_only=False, tls=None, user=production.APP):
        secured = not tls and api.SECURED.get(f"127.0.0.1:{port}")
        tls = production.TLS if secured else tls
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.input, self.asked, self.xid, self.session = self.socket.makefile("rb"), collections.deque(), 0, None
        self.socket.sendall(pack("s", pack("iqiqs" + "?" * (read_only is not None), 0, zxid, timeout,
                                           *((of.session, of.password) if of else (0, bytes(16))), read_only)))
        if source := self.packet():
            _, self.timeout, self.session, self.password = unpack("iiqs", source)
            self.read_only = source.read()
        if secured and user and self.session:
            answer, = self.pipeline(*login(port, user))
            if answer is None:
                self.session = None
            elif answer.error:
                raise cluster.Failure(f"{user.name} cannot log in at port {port}: {answer}")

    def packet(self):
        try:
            head = self.input.read(4)
            size = int.from_bytes(head, "big")
            body = self.input.read(size)
        except ConnectionError:
            return None
        return io.BytesIO(body) if len(head) == 4 and len(body) == size else None

    def send(self, *requests):
        packets = []
        for request in requests:
            self.xid += 1
            self.asked.append((XIDS.get(request[0], self.xid), request[0]))
            packets.append(packet(self.asked[-1][0], *request))
        self.socket.sendall(b"".join(packets))

    def next(self):
        """An answer or an event; None when the server has closed the connection."""
        source = self.packet()
        if source is None:
            self.asked.clear()
            return None
        xid, zxid, error = unpack("iqi", source)
        expected, name = (-1, "event") if xid == -1 else self.asked.popleft()
        fields = [] if error else unpack("iis" if xid == -1 else REQUESTS[name][2], source)
        assert xid == expected and (error or not source.read()), (xid, expected, name, source.getvalue())
        return Answer(name, zxid, error, fields)

    def pipeline(self, *requests):
        """All that comes until these, and those sent before, are answered."""
        self.send(*requests)
        got = []
        while self.asked:
            got.append(self.next())
        return got

    def __call__(self, *request):
        return self.pipeline(request)[-1]

    def close(self):
        self.input.close()
        self.socket.close()


def start(member, *flags):
    """Starts a member of a cluster.py with an address for ZooKeeper's clients, which is its `zk_port`."""
    if not hasattr(member, "zk_port"):
        member.zk_port, = member.cluster.run.take_ports(1)
    api.SECURED[f"127.0.0.1:{member.zk_port}"] = member.cluster.access
    member.start(f"--listen-zookeeper-urls={'zks' if member.cluster.profile else 'zk'}://127.0.0.1:{member.zk_port}",
                 *(flag.replace("PORT", str(member.zk_port)) for flag in flags))


def library_options(made):
    """What kazoo needs to connect to this cluster."""
    return {"use_ssl": True, "ca": made.profile.ca, "auth_data": [("synod", production.APP.login)]} if made.profile else {}


def wait_listed(made):
    """Until every member is in /zookeeper/config: from then on only clients move the zxid."""
    made.wait_ready()
    client = cluster.wait_until("a session", lambda: (one := Connection(made.members[0].zk_port)).session and one)
    cluster.wait_until("all members in the config node", lambda: (
        client("getData", "/zookeeper/config", False).fields[0] or b"").count(b"server.") == len(made.members))
    client("close")
