#!/usr/bin/python3
"""The x509 identities of ZooKeeper clients, and ssl.clientAuth. With --real, ZooKeeper 3.9 must give the same answers.
With --previous, members of the last release share the data."""
import base64
import logging
import os
import socket
import ssl
import struct
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from tls_setup import Authority
from zookeeper_real import Ensemble, Server

UTF8, NUMERIC, PRINTABLE, T61, IA5, UNIVERSAL, BMP = 12, 18, 19, 20, 22, 28, 30
CN, SERIAL, C, L, ST, STREET, O, OU, TITLE = (f"5504{number:02x}" for number in (3, 5, 6, 7, 8, 9, 10, 11, 12))
EMAIL, DC, UID, UNIQUE = "2a864886f70d010901", "0992268993f22c640119", "0992268993f22c640101", "0992268993f22c64012c"
NO_AUTH, INVALID_ACL, AUTH_FAILED = -102, -114, -115


def der(tag, body):
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else bytes([0x81, len(body)]) if len(body) < 256
                           else b"\x82" + len(body).to_bytes(2, "big")) + body


def rdn(oid, value, tag=UTF8):
    return der(0x30, der(6, bytes.fromhex(oid)) + der(tag, value.encode() if isinstance(value, str) else value))


MAILED = [rdn(CN, "app"), rdn(EMAIL, "a@b", IA5)]
MAILED_JAVA, MAILED_OPENSSL = "1.2.840.113549.1.9.1=#1603614062,CN=app", "emailAddress=a@b,CN=app"
# Each subject, and its name by X500Principal.getName().
SUBJECTS = [
    (MAILED, MAILED_JAVA),
    ([rdn(C, "DE", PRINTABLE), rdn(ST, "s"), rdn(L, "l"), rdn(O, "o"), rdn(OU, "u"), rdn(CN, "c")], "CN=c,OU=u,O=o,L=l,ST=s,C=DE"),
    ([rdn(SERIAL, "12", PRINTABLE), rdn(STREET, "Main 1"), rdn(TITLE, "é")], "2.5.4.12=#0c02c3a9,STREET=Main 1,2.5.4.5=#13023132"),
    ([rdn(DC, "org", IA5), rdn(DC, "example", IA5), rdn(UID, "ann")], "UID=ann,DC=example,DC=org"),
    ([rdn(UNIQUE, "ann")], "0.9.2342.19200300.100.1.44=#0c03616e6e"),
    ([rdn("2b06010401868d1f01", "x" * 200)], "1.3.6.1.4.1.99999.1=#0c81c8" + "78" * 200),
    ([rdn(O, "o"), rdn(CN, "a") + rdn(OU, "b") + rdn(UID, "c")], "CN=a+OU=b+UID=c,O=o"),
    ([rdn(OU, "b") + rdn(CN, "longer")], "OU=b+CN=longer"),
    ([rdn(CN, "Müller 東京 😀")], "CN=Müller 東京 😀"),
    ([rdn(CN, '#a#=,+<>;"\\/')], 'CN=\\#a\\#\\=\\,\\+\\<\\>\\;\\"\\\\/'),
    ([rdn(CN, "app,emailAddress=a@b")], "CN=app\\,emailAddress\\=a@b"),
    ([rdn(CN, "  a  b  "), rdn(O, " "), rdn(OU, "")], "OU=,O=\\ ,CN=\\ \\ a  b\\ \\ "),
    ([rdn(CN, "\r a\r\n\t\x7f\r")], "CN=\\\r\\ a\r\n\t\x7f\\\r"),
    ([rdn(CN, "plain", T61), rdn(O, "é", T61)], "O=é,CN=plain"),
    ([rdn(CN, "a=".encode("utf-16-be"), BMP)], "CN=\\00a\\00\\="),
    ([rdn(CN, "a".encode("utf-32-be"), UNIVERSAL), rdn(O, "12", NUMERIC)], "O=#12023132,CN=#1c0400000061"),
]
# Java 17 gives these the names of other subjects. Each has Java's name and Synod's.
AMBIGUOUS = [
    ([rdn(CN, b"M\xfcller", T61)], "CN=M\ufffdller", "CN=Müller"),
    ([rdn(CN, b"M\xf6ller", T61)], "CN=M\ufffdller", "CN=Möller"),
    ([rdn(CN, b"root", BMP)], "CN=root", "CN=\u726f\u6f74"),
    ([rdn(CN, "\0a\0=")], "CN=\\00a\\00\\=", None),
]


class Issuer(Authority):
    """Encodes certificates itself, because openssl req cannot choose string types."""

    def __init__(self, folder, name):
        super().__init__(folder, name)
        self.name, self.count = der(0x30, der(0x31, rdn(CN, name))), 0
        self.client_key = self.issue(f"{name}-client")[3]
        self.public = subprocess.check_output(["openssl", "pkey", "-in", self.client_key, "-pubout", "-outform", "der"])

    def client(self, subject, until=b"491231000000Z"):
        self.count += 1
        algorithm = der(0x30, der(6, bytes.fromhex("2a8648ce3d040302")))
        body = der(0x30, der(0xa0, der(2, b"\2")) + der(2, bytes([self.count])) + algorithm + self.name +
                   der(0x30, der(23, b"200101000000Z") + der(23, until)) +
                   der(0x30, b"".join(der(0x31, one) for one in subject)) + self.public)
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=body)
        text = base64.encodebytes(der(0x30, body + algorithm + der(3, b"\0" + signature))).decode()
        path = f"{self.path}.{self.count}"
        Path(path).write_text(f"-----BEGIN CERTIFICATE-----\n{text}-----END CERTIFICATE-----\n")
        return path, self.client_key


def sized(text):
    return struct.pack(">i", len(text.encode())) + text.encode()


def secured(port, authority, certificate):
    context = ssl.create_default_context(cafile=authority.path)
    if certificate:
        context.load_cert_chain(*certificate)
    return context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="127.0.0.1")


class Client:
    """kazoo has no whoAmI."""

    def __init__(self, server, certificate):
        self.wire = secured(server.secure, server.authority, certificate).makefile("rwb")
        self.exchange(struct.pack(">iqiqi16sb", 0, 0, 30000, 0, 16, b"", 0))

    def exchange(self, packet):
        self.wire.write(struct.pack(">i", len(packet)) + packet)
        self.wire.flush()
        if len(size := self.wire.read(4)) < 4:
            raise ConnectionError
        return self.wire.read(int.from_bytes(size, "big"))

    def call(self, opcode, body=b"", xid=1):
        answer = self.exchange(struct.pack(">ii", xid, opcode) + body)
        self.rest = answer[16:]
        return struct.unpack(">i", answer[12:16])[0]

    def take(self, size):
        taken, self.rest = self.rest[:size], self.rest[size:]
        return taken

    def number(self):
        return int.from_bytes(self.take(4), "big")

    def text(self):
        """ZooKeeper encodes each half of a surrogate pair separately."""
        return self.take(self.number()).decode(errors="surrogatepass").encode("utf-16", "surrogatepass").decode("utf-16")

    def names(self):
        self.call(107)
        return [name for scheme, name in [(self.text(), self.text()) for _ in range(self.number())] if scheme == "x509"]

    def create(self, path, scheme, name=""):
        return self.call(1, sized(path) + sized("") + struct.pack(">ii", 1, 31) + sized(scheme) + sized(name) + bytes(4))

    def get(self, path):
        self.call(9, sized(path))
        return self.call(4, sized(path) + b"\0")

    def set(self, path):
        return self.call(5, sized(path) + sized("v") + struct.pack(">i", -1))

    def acl(self, path):
        self.call(6, sized(path))
        return [(self.number(), self.text(), self.text())[2] for _ in range(self.number())]


def add_tls(run, server, authority):
    server.authority, (server.secure,) = authority, run.take_ports(1)
    server.settings += [f"secureClientPort={server.secure}", "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
                        f"ssl.keyStore.location={run.folder}/both.pem", f"ssl.trustStore.location={authority.path}"]
    return server


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def single(run, authority, name, *settings, scheme="http", flags=()):
    server = add_tls(run, Server(run, name, settings, synod=not run.arguments.real), authority)
    server.api, peer = run.take_ports(2)
    server.flags = [f"listen-client-urls={scheme}://127.0.0.1:{server.api}", f"advertise-client-urls={scheme}://127.0.0.1:{server.api}",
                    f"listen-peer-urls=http://127.0.0.1:{peer}", *flags]
    server.start()
    if not server.synod:  # ZooKeeper opens its TLS port only after the plain one serves
        cluster.wait_until("the TLS port is open", lambda: listens(server.secure))
    return server


def subjects(run, check, authority):
    server = single(run, authority, "subjects")
    cases = SUBJECTS + [(subject, synod if server.synod else java) for subject, java, synod in AMBIGUOUS]
    clients = [Client(server, authority.client(subject)) for subject, _ in cases]
    for client, (_, name) in zip(clients, cases):
        check.equal(f"whoami: {ascii(name)[:60]}", client.names(), [name] if name else [])
    clients = clients if server.synod else clients[:len(SUBJECTS)]
    owners = [number for number, client in enumerate(clients) if client.create(f"/{number}", "auth") == 0]
    check.equal("each auth ACL admits only its owner",
                [(number, other) for number in owners for other, client in enumerate(clients) if client.get(f"/{number}") == 0],
                [(number, number) for number in range(len(clients)) if cases[number][1]])
    owner, other = clients[:2]
    check.equal("an auth ACL's entries", [owner.acl("/0"), other.acl("/1")],
                [[MAILED_JAVA, MAILED_OPENSSL] if server.synod else [MAILED_JAVA], [SUBJECTS[1][1]]])
    for path, name, result in (("/java", MAILED_JAVA, 0), ("/openssl", MAILED_OPENSSL, 0 if server.synod else NO_AUTH)):
        check.equal(f"an ACL for {name}", [other.create(path, "x509", name), owner.get(path), owner.set(path), other.get(path)],
                    [0, result, result, NO_AUTH])
    server.kill()


def super_user(run, check, authority):
    for number, name in enumerate([MAILED_JAVA] if run.arguments.real else [MAILED_JAVA, MAILED_OPENSSL]):
        server = single(run, authority, f"super-{number}", f"X509AuthenticationProvider.superUser={name}")
        admin, other = (Client(server, authority.client(subject)) for subject in (MAILED, MAILED[:1]))
        check.equal(f"superUser={name}", [other.create("/n", "digest", "a:b"), admin.get("/n"), other.get("/n")], [0, 0, NO_AUTH])
        server.kill()


def admitted(server, certificate):
    try:
        return Client(server, certificate).names()
    except OSError:
        return "refused"


def api_answers(server, certificate):
    try:
        with secured(server.api, server.authority, certificate) as link:
            link.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            return link.recv(4) == b"HTTP"
    except OSError:
        return False


def client_auth(run, check, authority):
    good = authority.client(MAILED)
    certificates = [None, good, Issuer(run.folder, "unknown").client(MAILED), authority.client(MAILED, until=b"210101000000Z")]
    for mode, wanted in {"none": [[]] * 4, "WANT": [[], [MAILED_JAVA], "refused", "refused"],
                         "need": ["refused", [MAILED_JAVA], "refused", "refused"]}.items():
        server = single(run, authority, mode, f"ssl.clientAuth={mode}", scheme="https")
        check.equal(f"{mode}: no, a good, an untrusted and an expired certificate", [admitted(server, one) for one in certificates], wanted)
        if mode == "WANT" and wanted[0] == admitted(server, None):
            anonymous = Client(server, None)
            check.equal("a client without one has no identity",
                        [Client(server, good).create("/own", "auth"), anonymous.get("/own"), anonymous.create("/other", "auth"),
                         anonymous.call(100, bytes(4) + sized("x509") + sized(""), xid=-4)], [0, NO_AUTH, INVALID_ACL, AUTH_FAILED])
        if mode == "WANT" and server.synod:
            check.equal("Synod's own API still needs one", [api_answers(server, one) for one in (None, good)], [False, True])
        server.kill()
    for number, flag in enumerate([] if run.arguments.real else ["client-cert-auth", "client-cert-allowed-cn=app"]):
        server = single(run, authority, f"flag-{number}", "ssl.clientAuth=want", flags=[flag])
        check.equal(f"--{flag} overrides want", [admitted(server, one) for one in (None, good)], ["refused", [MAILED_JAVA]])
        server.kill()


def rolling_upgrade(run, check, authority, previous):
    ensemble, current = Ensemble(run, synod=True), run.server
    for server, binary in zip(ensemble.servers, (previous, previous, run.binary)):
        run.server = [binary, "serve"]
        add_tls(run, server, authority).start(wait=False)
    run.server = current
    old, _, new = (server.wait() for server in ensemble.servers)
    for number, (subject, name) in enumerate(SUBJECTS + [(subject, name) for subject, _, name in AMBIGUOUS if name]):
        certificate = authority.client(subject)
        clients, paths = [Client(server, certificate) for server in (old, new)], [f"/old-{number}", f"/new-{number}"]
        results = [client.create(path, "auth") for client, path in zip(clients, paths)]
        results += [action(path) for client in clients for path in paths for action in (client.get, client.set)]
        check.equal(f"both releases admit {ascii(name)[:60]}", results, [0] * 10)


def test(run):
    logging.disable()
    check, authority = cluster.Checks(), Issuer(run.folder, "authority")
    _, certificate, _, key = authority.issue("server")
    Path(run.folder, "both.pem").write_text(Path(key).read_text() + Path(certificate).read_text())
    if run.arguments.previous is not None:
        import releases
        rolling_upgrade(run, check, authority, run.arguments.previous or releases.release())
    else:
        subjects(run, check, authority)
        super_user(run, check, authority)
        client_auth(run, check, authority)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--real", action="store_true", help="test a real ZooKeeper")
    parser.add_argument("--previous", nargs="?", const="", metavar="BINARY", help="the last release; by default it is built")
    cluster.main(test, parser.parse_args())
