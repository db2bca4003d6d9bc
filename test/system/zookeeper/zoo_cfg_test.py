#!/usr/bin/python3
"""zoo.cfg files as container images, charts and editors write them."""
import logging
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from certificate_chains import Pki, read
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl
from zoo_cfg import Server
from zookeeper_real import word


def own_line_is_a_wildcard(run, check, wildcards):
    ports = {number: run.take_ports(2) for number in (1, 2, 3)}
    servers = []
    for own in ports:
        lines = [f"server.{number}={'0.0.0.0' if number == own and own in wildcards else f'127.0.0.{number}'}:{peer}:{api}"
                 for number, (peer, api) in ports.items()]
        servers.append(Server(run, f"wild-{len(wildcards)}-{own}", lines, myid=own).start())
    for server in servers:
        server.wait()
    servers[1].call("create", "/kept", b"yes")
    listed = cluster.wait_until("all are listed",
                                lambda: len(found := re.findall(r"server\.\d=([\d.]+):", word(servers[0].port, "conf"))) == 3 and found)
    check.equal(f"wildcards at {wildcards}: each member has its host", sorted(listed), ["127.0.0.1", "127.0.0.2", "127.0.0.3"])
    for lose_data in (False, True):
        servers[0].kill()
        if lose_data:
            shutil.rmtree(servers[0].data / "synod")
        check.equal(f"it restarts with{'out' * lose_data} its data", servers[0].start().wait().call("get", "/kept")[0], b"yes")
    for server in servers:
        server.kill()


def byte_order_mark(run, check):
    peer, api = run.take_ports(2)
    server = Server(run, "windows", ["clientPortAddress=127.0.0.2", f"server.01=0.0.0.0:{peer}:{api}|10.0.0.1:1:2"], myid=1,
                    newline="\r\n", mark="\ufeff").start()
    cluster.wait_until("it serves", lambda: "ready to serve" in server.log())
    check("the first line counts after a BOM", f"zk://127.0.0.2:{server.port}" in server.log() and word(server.port, "ruok") == "")
    server.kill()


def values_and_metrics(run, check):
    metrics, = run.take_ports(1)
    server = Server(run, "values", ["server.1=elsewhere.invalid:2888:3888", "dataLogDir=", "maxClientCnxns=-1", "skipACL=true",
                                    "minSessionTimeout=1", "secureClientPort=0", "enforceQuota=no", "metricsProvider.httpHost=127.0.0.1",
                                    f"metricsProvider.httpPort={metrics}", "metricsProvider.className=PrometheusMetricsProvider"],
                    variables={"SERVER_JVMFLAGS": "-Xmx1g -Djute.maxbuffer=50000000 -Dzookeeper.clientPort=1"}).start().wait()
    check("one server line needs no myid, and dataLogDir may be empty", (server.data / "synod").is_dir())
    check.equal("jute.maxbuffer comes from the JVM's options", server.call("create", "/large", bytes(3_000_000)), "/large")
    check("clamped values are logged", re.search(r"minSessionTimeout=\d+,jute.maxbuffer=3145728", server.log()), server.log())
    series = dict(re.findall(r"(?m)^(\w+) (\S+)$", cluster.http_get(f"http://127.0.0.1:{metrics}/metrics", 60)[1]))
    check.equal("the Prometheus provider's names", [series.get(name) for name in ("znode_count", "watch_count", "fsynctime_count")],
                [series[name] for name in ("zk_znode_count", "zk_watch_count", "zk_cnt_fsynctime")])
    server.kill()


def security_switches(run, check):
    for value, skips in (("yes", True), ("true", False)):
        server = Server(run, f"skip-{value}", [f"skipACL={value}", "sessionRequireClientSASLAuth=ture"]).start().wait()
        server.call("create", "/private", b"x", [make_digest_acl("ann", "secret", all=True)])
        try:
            readable = server.call("get", "/private")[0] == b"x"
        except NoAuthError:
            readable = False
        check.equal(f"skipACL={value}, and its warning", (readable, "ACLs are not checked" in server.log()), (skips, skips))
        server.kill()
    check("a mistyped switch is logged", "sessionRequireClientSASLAuth=false" in server.log(), server.log())


def unsupported_guards(run, check):
    settings = ["quorum.auth.enableSasl=true", "ssl.crl=true", "ssl.ocsp=true", "ssl.quorum.crl=true", "ssl.quorum.ocsp=true",
                "admin.needClientAuth=true", "DigestAuthenticationProvider.digestAlg=SHA-256"]
    variables = ["SERVER_JVMFLAGS", "KAFKA_OPTS", "JAVA_OPTS", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "JVMFLAGS"]
    for setting, variable in zip(settings, variables):
        key = setting.partition("=")[0]
        in_file = Server(run, f"file-{key}", [setting]).refusal()
        as_option = Server(run, f"option-{key}", [], variables={variable: f"-Xmx1g -Dzookeeper.{setting}"}).refusal()
        check(f"{key} stops the start, also in {variable}", key in in_file and f"JVM option -Dzookeeper.{key}" in as_option, as_option)
    crl = "-Dzookeeper.ssl.crl"
    inner, outer, circle = (Path(run.folder, name) for name in ("inner options", "outer", "circle"))
    inner.write_text(f"-Xmx1g '{crl}=true'")
    outer.write_text(f"# it's a comment\n'-XX:VMOptionsFile={inner}'\n")
    circle.write_text(f"@{circle}")
    for number, (variable, text, wanted) in enumerate((
            ("JAVA_TOOL_OPTIONS", f'"{crl}=true"', crl), ("_JAVA_OPTIONS", f"'{crl}=true'", crl), ("JDK_JAVA_OPTIONS", f"'@{inner}'", crl),
            ("JVMFLAGS", f"@{outer}", crl), ("JVMFLAGS", f"@{outer}-missing", "No such file"), ("JVMFLAGS", f"@{circle}", "cannot read"),
            ("SERVER_JVMFLAGS", "-Dzookeeper.sslQuorum=true", "set sslQuorum=true in the file"))):
        said = Server(run, f"spelling-{number}", [], variables={variable: text}).refusal()
        check(f"so does {variable}={text}", wanted in said, said)
    options = "-Dzookeeper.ssl.crl=true -Dzookeeper.ssl.ocsp=true -Dzookeeper.ssl.ocsp=false -Dzookeeper.secureClientPort=1"
    server = Server(run, "guards-off", ["ssl.crl=false"], variables={"SERVER_JVMFLAGS": options}).start().wait()
    check.equal("unless a later option or the file turns it off", word(server.port, "ruok"), "imok")
    check("an option that ZooKeeper reads only from the file is logged", "zookeeper.secureClientPort" in server.log(), server.log())
    server.kill()


def single_member_probes(run, check):
    peer, api, admin = run.take_ports(3)
    server = Server(run, "single", [f"server.1=127.0.0.1:{peer}:{api}", "standaloneEnabled=false", "admin.enableServer=true",
                                    f"admin.serverPort={admin}", "admin.commandURL=/zk/admin"], myid=1).start().wait()
    check("with standaloneEnabled=false, a single member is the leader", "Mode: leader" in word(server.port, "srvr"))
    paths = ("/zk/admin/ruok", "/zk/admin", "/zk/admin/", "/zk/adminruok", "/commands/ruok")
    pages = [cluster.http_get(f"http://127.0.0.1:{admin}{path}", 60) for path in paths]
    check.equal("admin.commandURL moves the commands", [status for status, _ in pages], [200, 200, 200, 404, 404])
    check("and their links", '"command": "ruok"' in pages[0][1] and 'href="/zk/admin/ruok"' in pages[1][1], pages)
    server.kill()
    server = Server(run, "left-over", [f"server.1=192.0.2.1:{peer}:{api}"], myid=1).start().wait()
    check("a standalone server ignores a line for another machine", "ignoring the host" in server.log(), server.log())
    server.kill()


def serves_from_the_first_probe(run, check):
    """A new cluster elects its leader twice, one sync apart, so the probes must not pause."""
    lapses, early = [], []
    for attempt in range(3):
        server = Server(run, f"new-{attempt}", []).start().wait(pause=0)
        lapses += [answer for _ in range(200) if "Mode:" not in (answer := word(server.port, "srvr"))]
        server.kill()
        early += re.findall("became leader", server.log().partition("ready to serve")[2])
    check.equal("a new member is ready only after its last election", early, [])
    check.equal("a new member that has reported its mode keeps serving", lapses, [])


class Stores(Pki):
    """A certificate with an intermediate CA, and key stores of it."""

    def __init__(self, folder):
        super().__init__(folder)
        self.root = self.ca("root")
        self.middle = self.ca("middle", issuer=self.root)
        self.own = self.leaf(self.middle)
        self.chain = self.join([self.own, self.middle])

    def export(self, password, *options):
        path = self.write()
        subprocess.run(["openssl", "pkcs12", "-export", "-out", path, "-passout", f"pass:{password}", *options], check=True)
        return path

    def key_store(self, password, *options):
        return self.export(password, "-in", self.own, "-inkey", self.leaf_key, "-certfile", self.join([self.root, self.middle]), *options)

    def trust_store(self, password, *options):
        return self.export(password, "-nokeys", "-in", self.root, *options)

    def encrypted_pem(self, password):
        key = subprocess.check_output(["openssl", "pkcs8", "-topk8", "-in", self.leaf_key, "-passout", f"pass:{password}"], text=True)
        return self.write(key + read(self.chain))


def store_lines(prefix, keys, trusted, password):
    lines = [f"{prefix}keyStore.location={keys}", f"{prefix}trustStore.location={trusted}"]
    return lines + [f"{prefix}{store}.{password}" for store in ("keyStore", "trustStore") if password]


def key_stores(run, check, pki):
    """Each member has another kind of store, and all verify each other."""
    kinds = [(pki.key_store("s\u00e9cret"), pki.trust_store("s\u00e9cret"), "passwordPath=" + pki.write("s\u00e9cret\n")),
             (pki.key_store("", "-legacy"), pki.trust_store("", "-legacy"), None),
             (pki.encrypted_pem("hunter2"), pki.root, "password=hunter2")]
    common = [f"server.{number}=127.0.0.1:{':'.join(map(str, run.take_ports(2)))}" for number in (1, 2, 3)]
    common += ["sslQuorum=true", "ssl.quorum.clientAuth=none", "client.portUnification=true"]
    servers = [Server(run, f"stores-{own}", common + store_lines("ssl.", *kind) + store_lines("ssl.quorum.", *kind), myid=own).start()
               for own, kind in enumerate(kinds, 1)]
    tls = {"use_ssl": True, "ca": pki.root, "certfile": pki.chain, "keyfile": pki.leaf_key}
    for server in servers:
        path = f"/{server.data.name}"
        check.equal(f"{server.data.name} serves over TLS", server.wait().call("create", path, **tls), path)
    files = [path for server in servers for path in server.data.rglob("*.pem")]
    check("no key is written and no password logged", not files and "hunter2" not in servers[2].log(), files)
    for server in servers:
        server.kill()


def unusable_key_stores(run, check, pki):
    keys, trusted, jks, cut = pki.key_store("right"), pki.trust_store("right"), pki.write(), pki.write()
    Path(jks).write_bytes(bytes.fromhex("feedfeed0000000200000000"))
    Path(cut).write_bytes(Path(keys).read_bytes()[:200])
    for number, (store, password, cause) in enumerate([
            (keys, "password=wrong", "wrong password"), (keys, None, "needs a password"), (keys, "passwordPath=absent", "absent: No such"),
            (trusted, "password=right", "no private key"), (jks, None, "keytool -importkeystore"), (cut, None, "truncated"),
            (pki.encrypted_pem("right"), "password=wrong", "check the password")]):
        said = Server(run, f"unusable-{number}", ["client.portUnification=true", *store_lines("ssl.", store, trusted, password)]).refusal()
        check(f"refused: {cause}", cause in said, said)


def key_store_as_trust_store(run, check, pki):
    """Java trusts the certificate of a key, but not its issuers."""
    keys, (secure,) = pki.key_store("right"), run.take_ports(1)
    server = Server(run, "both", [f"secureClientPort={secure}", *store_lines("ssl.", keys, keys, "password=right")]).start().wait()

    def answer(chain):
        context = ssl.create_default_context(cafile=pki.root)
        context.load_cert_chain(chain, pki.leaf_key)
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", secure), 60), server_hostname="127.0.0.1") as connection:
                connection.sendall(b"ruok")
                return connection.recv(4)
        except OSError:
            return b""
    check.equal("only the key's certificate is trusted", [answer(pki.chain), answer(pki.leaf(pki.root, name="other"))], [b"imok", b""])
    server.kill()


def test(run):
    logging.disable()
    check = cluster.Checks()
    own_line_is_a_wildcard(run, check, [1, 2, 3])
    own_line_is_a_wildcard(run, check, [1])
    byte_order_mark(run, check)
    values_and_metrics(run, check)
    security_switches(run, check)
    unsupported_guards(run, check)
    single_member_probes(run, check)
    serves_from_the_first_probe(run, check)
    pki = Stores(run.folder)
    key_stores(run, check, pki)
    unusable_key_stores(run, check, pki)
    key_store_as_trust_store(run, check, pki)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
