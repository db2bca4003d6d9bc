"""A client of Redis's protocol that hides nothing, and a real Redis to compare with."""
import dataclasses
import shutil
import socket
import subprocess

import cluster
import etcd_api as api
import production


@dataclasses.dataclass(frozen=True)
class Error:
    text: str


@dataclasses.dataclass(frozen=True)
class Null:
    """RESP 2 has two of them, RESP 3 a third."""
    kind: str


class Map(list):
    """Names and values in turn, as RESP 2 has them."""


class Push(list):
    pass


def encode(command):
    """A list of words, or a text with spaces between them."""
    words = [w if isinstance(w, bytes) else str(w).encode()
             for w in (command.split() if isinstance(command, str) else command)]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)


def named(answer):
    return dict(zip(answer[::2], answer[1::2]))


def code(answer):
    """The first word of an error."""
    return answer.text.split()[0] if isinstance(answer, Error) else answer


class Client:
    """Strings come as text; a status with its "+". At a port in api.SECURED it uses TLS and logs in as `user`, unless the
    caller brings its own `tls`."""

    def __init__(self, port, version=2, tls=None, user=production.APP):
        secured = not tls and api.SECURED.get(f"127.0.0.1:{port}")
        tls = production.TLS if secured else tls
        self.socket = socket.create_connection(("127.0.0.1", port), 120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.file = self.socket.makefile("rb")
        if secured and user and (answer := self(["AUTH", user.name, user.password])) != "+OK":
            raise cluster.Failure(f"{user.name} cannot log in at port {port}: {answer}")
        if version == 3:
            self("HELLO 3")

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, *commands):
        self.socket.sendall(b"".join(map(encode, commands)))
        return self

    def read(self):
        line = self.file.readline().decode("latin-1")
        if not line.endswith("\r\n"):
            raise ConnectionResetError("the server has closed the connection")
        kind, text = line[0], line[1:-2]
        if kind in "+-":
            return Error(text) if kind == "-" else kind + text
        if kind == ":":
            return int(text)
        if kind == "_" or text == "-1":
            return Null(kind)
        if kind == "$":
            return self.file.read(int(text) + 2)[:-2].decode("latin-1")
        return {"*": list, "%": Map, ">": Push}[kind](self.read() for _ in range(int(text) * (1 + (kind == "%"))))

    def __call__(self, command):
        return self.send(command).read()

    def pipeline(self, *commands):
        self.send(*commands)
        return [self.read() for _ in commands]

    def rest(self):
        """All that comes until the connection ends."""
        answers = []
        try:
            while True:
                answers.append(self.read())
        except ConnectionError:
            return answers


def library_options(made):
    """What redis-py needs to connect to this cluster."""
    if not made.profile:
        return {}
    return {"ssl": True, "ssl_ca_certs": made.profile.ca, "username": production.APP.name, "password": production.APP.password}


def start_redis(run, *settings, program="redis-server"):
    """Returns its port."""
    if not shutil.which(program):
        raise cluster.Unavailable(f"{program} is not installed (script/deps full)")
    port, = run.take_ports(1)
    run.spawn([program, "--bind", "127.0.0.1", "--port", str(port), "--save", "", *settings],
              stdout=subprocess.DEVNULL)

    def answers():
        try:
            return Client(port)("PING") == "+PONG"
        except OSError:
            return False
    cluster.wait_until("Redis answers", answers)
    return port
