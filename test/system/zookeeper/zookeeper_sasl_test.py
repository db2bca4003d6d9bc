#!/usr/bin/python3
"""SASL for ZooKeeper clients: DIGEST-MD5 with kazoo and packet by packet, sasl ACLs, required schemes, and invalid settings.

--foreign adds the Java client, Kerberos against MIT's KDC on loopback, and a cluster with a member of the last release.
--real runs the checks of shared behaviour against ZooKeeper 3.9 instead.
"""
import contextlib
import hashlib
import logging
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import jute
import releases
import zookeeper_real
from backups import tool
from jute import OPEN, Connection
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl
from puresasl.client import SASLClient

NO_AUTH, INVALID_ACL, AUTH_FAILED, AUTH_REQUIRED = -102, -114, -115, -124
PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
PASSWORDS = {"ann": "ann-secret", "bob": 'b\\o"b-secret', "super": "super-secret", "admin": "admin-secret"}
JAAS = r"""/* Users */ Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required // of this test
    user_ann="ann-secret" user_bob="b\\o\"b-secret"
    user_super="super-secret" user_admin="admin-secret";
};
Other { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="other-secret" user_super="replaced-secret"; };
"""


def write(run, name, text):
    Path(run.folder, name).write_text(text)
    return os.path.join(run.folder, name)


@contextlib.contextmanager
def serving(run, check, name, jaas, *settings, java=()):
    java = [*java, *([f"-Djava.security.auth.login.config={write(run, f'{name}.jaas', jaas)}"] if jaas else [])]
    server = zookeeper_real.Server(run, name, settings, ["-XX:TieredStopAtLevel=1", *java], synod=not run.arguments.real)
    with mock.patch.dict(os.environ, SERVER_JVMFLAGS=" ".join(java)):
        server.start()
    server.log = Path(f"{server.data}.log")
    yield server
    server.process.terminate()
    status = server.process.wait(60)
    if server.synod:
        check(f"{name}: a clean stop, no password in the log", status in (0, -15) and "-secret" not in server.log.read_text(), status)


def response(challenge, user, password, **changed):
    """RFC 2831. A directive that is changed to None is left out."""
    def md5(data):
        return hashlib.md5(data if isinstance(data, bytes) else data.encode())
    fields = {"username": user, "realm": "zk-sasl-md5", "nonce": re.search(rb'nonce="(.*?)"', challenge)[1].decode(), "cnonce": "c",
              "nc": "00000001", "qop": "auth", "digest-uri": "zookeeper/zk-sasl-md5", **changed}
    nonce = fields["nonce"]
    authorization = f":{fields['authzid']}" if "authzid" in fields else ""
    first = md5(md5(f"{user}:{fields['realm'] or ''}:{password}").digest() + f":{nonce}:c{authorization}".encode()).hexdigest()
    fields["response"] = md5(f"{first}:{nonce}:00000001:c:auth:{md5('AUTHENTICATE:' + fields['digest-uri']).hexdigest()}").hexdigest()
    return ",".join(f'{name}="{value}"' for name, value in fields.items() if value is not None)


def log_in(port, user, password=None, **changed):
    """The connection, and the answer to its response."""
    one = cluster.wait_until("a session", lambda: (new := Connection(port)).session and new)
    return one, one("sasl", response(one("sasl", "").fields[0], user, password or PASSWORDS[user], **changed))


def identities(one):
    return sorted(f"{scheme.decode()}:{name.decode()}" for scheme, name in one("whoAmI").fields[0] if scheme != b"ip")


@contextlib.contextmanager
def kazoo(server, **options):
    client = KazooClient(server.address, timeout=40, sasl_options=options)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def zkcli(run, server, module, *commands):
    jaas = write(run, "client.jaas", f"Client {{ {module}; }};")
    done = subprocess.run(
        ["java", "-XX:TieredStopAtLevel=1", f"-Djava.security.auth.login.config={jaas}", "-Dzookeeper.fips-mode=false",
         f"-Djava.security.krb5.conf={run.folder}/krb5.conf", "-Dzookeeper.server.principal=zookeeper/127.0.0.1",
         "-cp", zookeeper_real.classpath(), "org.apache.zookeeper.ZooKeeperMain", "-server", server.address],
        input="\n".join([*commands, "quit\n"]), capture_output=True, text=True, timeout=180, check=False)
    return done.stdout + done.stderr


def digest_module(password):
    return f'org.apache.zookeeper.server.auth.DigestLoginModule required username="ann" password="{password}"'


def check_acls(check, server):
    with kazoo(server, mechanism="DIGEST-MD5", username="ann", password=PASSWORDS["ann"]) as client:
        client.create("/ann", b"x", acl=[make_acl("auth", "", all=True), make_acl("sasl", "bob", read=True)])
        check.equal("kazoo authenticates, and auth expands to its sasl identity",
                    [(entry.perms, *entry.id) for entry in client.get_acls("/ann")[0]], [(31, "sasl", "ann"), (1, "sasl", "bob")])
    ann, bob, super_user, admin = (log_in(server.port, user)[0] for user in PASSWORDS)
    anonymous = Connection(server.port)
    check.equal("sasl ACLs are enforced", [[one("getData", "/ann", False).error, one("setData", "/ann", "", -1).error]
                                           for one in (ann, bob, super_user, admin, anonymous)],
                [[0, 0], [0, NO_AUTH], [0, 0], [0, 0], [NO_AUTH, NO_AUTH]])
    check.equal("whoAmI", [identities(ann), identities(admin)], [["sasl:ann"], ["sasl:admin", "super:"]])
    check.equal("an authorization identity grants nothing", identities(log_in(server.port, "bob", authzid="admin")[0]), ["sasl:bob"])
    check.equal("names in ACLs are validated", [anonymous("create", "/v", "", [(31, "sasl", name)], 2).error for name in (
        "a/b@R", "a/b/c", "a@b@c", "a/b/c@R", "a@R/x")], [0, 0, INVALID_ACL, INVALID_ACL, INVALID_ACL])
    ann.pipeline(("multi", [("create", "/multi", "", [(31, "sasl", "ann")], 0)]), ("setACL", "/multi", [(1, "sasl", "bob")], -1))
    check.equal("multi and setACL take them", bob("getACL", "/multi").fields[0], [[1, b"sasl", b"bob"]])


def check_failures(check, server):
    for what, user, changed in [
            ("a wrong password", "ann", {"password": "wrong-secret"}), ("an unknown user", "eve-secret", {"password": "x"}),
            ("another realm", "ann", {"realm": "other"}), ("no realm", "ann", {"realm": None}),
            ("another nonce", "ann", {"nonce": "old"}), ("another service", "ann", {"digest-uri": "imap/zk-sasl-md5"})]:
        one, answer = log_in(server.port, user, **changed)
        check.equal(f"{what} fails and closes the connection", (answer.error, one.next()), (AUTH_FAILED, None))
    if not server.synod:
        return
    for token in ["", None, "username", 'username="ann', "realm,nonce", "=", b"a=\0", "a=b," * 2000, bytes(200000)]:
        one = Connection(server.port)
        one("sasl", "")
        check.equal(f"the response {token!r:.20} fails", (one("sasl", token).error, one.next()), (AUTH_FAILED, None))
    check.equal("a connection authenticates once", log_in(server.port, "ann")[0]("sasl", "").error, AUTH_FAILED)
    check("the log says why", "wrong password (user ann)" in server.log.read_text())


def check_digest(run, check):
    with serving(run, check, "digest", JAAS, PROVIDER, "superUser.ops=admin") as server:
        check_acls(check, server)
        check_failures(check, server)
        if run.arguments.foreign:
            said = zkcli(run, server, digest_module(PASSWORDS["ann"]), "create /java x auth::cdrwa", "getAcl /java")
            check("Java authenticates with DIGEST-MD5", "SaslAuthenticated" in said and "'sasl,'ann" in said, said)
            said = zkcli(run, server, digest_module("wrong-secret"), "ls /")
            check("Java reports AuthFailed for a wrong password", "state:AuthFailed" in said, said)
    with serving(run, check, "off", None) as server:
        one = Connection(server.port)
        answer = one("sasl", "")
        check.equal("without SASL, the answer has a null token", (answer.error, answer.fields), (0, [None]))
        check.equal("the connection stays, and sasl ACLs are invalid", one("create", "/a", "", [(31, "sasl", "a")], 0).error, INVALID_ACL)
        if server.synod:
            check.equal("a second attempt ends it", (one("sasl", "").error, one.next()), (AUTH_FAILED, None))
            check("the log names the remedy", "SASL is not configured" in server.log.read_text())
        if run.arguments.foreign:
            said = zkcli(run, server, digest_module("any"), "ls /")
            check("Java reports AuthFailed without SASL", "state:AuthFailed" in said, said)


def check_policies(run, check):
    with serving(run, check, "required", JAAS, PROVIDER, "sessionRequireClientSASLAuth=true", "allowSaslFailedClients=true",
                 java=["-Dzookeeper.sasl.serverconfig=Other", "-Dzookeeper.SASLAuthenticationProvider.superPassword=new-secret"]) as server:
        for request in [("getData", "/", False), ("ping",), ("create", "/a", "", OPEN, 0)]:
            one = Connection(server.port)
            check.equal(f"{request[0]} needs SASL", (one("auth", 0, "digest", "a:b").error, one(*request).error, one.next()),
                        (0, AUTH_REQUIRED, None))
        check.equal("the section and the password of super are chosen by properties", [log_in(server.port, *login)[1].error for login in [
            ("ann", "other-secret"), ("super", "new-secret"), ("ann",), ("super", "replaced-secret")]],
                    [0, 0, AUTH_REQUIRED, AUTH_REQUIRED])
        check.equal("an authenticated client is served", log_in(server.port, "ann", "other-secret")[0]("exists", "/", False).error, 0)
    with serving(run, check, "lenient", JAAS, PROVIDER, "allowSaslFailedClients=true", "requireClientAuthScheme=sasl") as server:
        one, answer = log_in(server.port, "ann", "wrong-secret")
        check.equal("a failed client may stay, without an identity", (answer.error, answer.fields, identities(one)), (0, [None], []))
        check("requireClientAuthScheme gets a warning", not server.synod or "has no effect, as in ZooKeeper" in server.log.read_text())
    with serving(run, check, "enforced", JAAS, PROVIDER, "enforce.auth.enabled=true", "enforce.auth.schemes=digest") as server:
        one = Connection(server.port)
        one("auth", 0, "digest", "a:b")
        check.equal("only the listed schemes count", [each("exists", "/", False).error for each in (one, log_in(server.port, "ann")[0])],
                    [0, AUTH_REQUIRED])


def check_refusals(run, check):
    login = "java.security.auth.login.config=bad.jaas"
    for settings, jaas, remedy in [
            ("java.security.auth.login.config=none.jaas", "", "none.jaas: No such file"),
            (login, 'Server { M required user_a="a-secret";\nuser_b="b-secret"; };', "bad.jaas: line 2: expected required"),
            (login, 'Server { M required user_a="${a-secret}"; };', "unknown property"),
            (login, "Server { Krb5LoginModule required useTicketCache=true; };", "needs useKeyTab=true"),
            (login, 'Server { Krb5LoginModule required useKeyTab=true keyTab="none" principal="a/b@C"; };', "klist -k|no Kerberos support"),
            (f"{login}\nsessionRequireClientSASLAuth=true", "Client { M required; };", "a section named Server"),
            ("enforce.auth.enabled=true", "", "needs enforce.auth.schemes"),
            ("enforce.auth.enabled=true\nenforce.auth.schemes=sasl,ldap", "", 'unknown scheme "ldap"'),
            ("security.auth_to_local=RULE:[1:$2]", "", "invalid rule")]:
        write(run, "bad.jaas", jaas)
        said = tool(run, run.binary, "serve", "--zoo-cfg", write(run, "bad.cfg", f"dataDir=.\nclientPort=1\n{settings}"), fails=True)
        check(f"refused: {remedy}", re.search(remedy, said) and "-secret" not in said, said)


def check_cluster(run, check):
    """Only m1 has SASL configured. With --foreign, m2 runs the last release, and m1 finally rolls back to it."""
    old = [run.arguments.old or releases.release(), "serve"] if run.arguments.foreign else None
    made = run.cluster()
    first, second, third = made.members
    configuration = f"dataDir=.\nclientPort=1\nadmin.enableServer=false\njava.security.auth.login.config={write(run, 'm1.jaas', JAAS)}"
    jute.start(first, "--zoo-cfg", write(run, "m1.cfg", configuration))
    jute.start(third)
    with mock.patch.object(run, "server", old or run.server):
        jute.start(second)
    jute.wait_listed(made)
    with serving(run, check, "source", JAAS) as source:
        Connection(source.port)("create", "/imported", "", [(31, "sasl", "ann"), (17, "world", "anyone")], 0)
        tool(run, run.binary, "import", "zookeeper", "--endpoints", first.endpoint, "--once", "--accept=authentication",
             source.address, "/imported")
    ann, bob = log_in(first.zk_port, "ann")[0], log_in(first.zk_port, "bob")[0]
    check.equal("imported sasl ACLs match", [one("setData", "/imported", "", -1).error for one in (ann, bob)], [0, NO_AUTH])
    answers = [*ann.pipeline(("create", "/a", "", [(31, "auth", "")], 0),
                             ("create", "/b", "", [(31, "sasl", "bob"), (1, "world", "anyone")], 0),
                             ("create", "/a/child", "", OPEN, 0), ("setData", "/b", "ann", -1)), bob("setData", "/b", "bob", 0)]
    check.equal("writes with sasl identities", [answer.error for answer in answers], [0, 0, 0, NO_AUTH, 0])

    def agrees(member):
        one = cluster.wait_until("a session", lambda: member.healthy() and (new := Connection(member.zk_port)).session and new)
        _, data, child, hidden = one.pipeline(
            ("sync", "/"), ("getData", "/b", False), ("exists", "/a/child", False), ("getData", "/a", False))
        return (data.fields[0], data.fields[1].version, child.error, hidden.error) == (b"bob", 1, 0, NO_AUTH)
    check("every member applies them alike", agrees(second) and agrees(third))
    first.stop()
    with mock.patch.object(run, "server", old or run.server):
        jute.start(first)
    check("and so does a member that replays its log", agrees(first))
    made.stop()


@contextlib.contextmanager
def realm(run):
    """A KDC for SYNOD.TEST on loopback, with one keytab for each principal."""
    path = f"{os.environ['PATH']}:/usr/sbin"
    if not all(shutil.which(name, path=path) for name in ("krb5kdc", "kadmin.local", "kinit")):
        raise cluster.Unavailable("MIT Kerberos is not installed: run script/deps nightly")
    port, = run.take_ports(1)
    configuration = write(run, "krb5.conf", f"""[libdefaults]
        default_realm = SYNOD.TEST
        dns_lookup_kdc = false
        dns_lookup_realm = false
        dns_canonicalize_hostname = false
        rdns = false
        [realms]
        SYNOD.TEST = {{
            kdc = 127.0.0.1:{port}
            kdc_listen = 127.0.0.1:{port}
            kdc_tcp_listen = 127.0.0.1:{port}
            database_name = {run.folder}/principals
            key_stash_file = {run.folder}/stash
        }}
        """)
    with mock.patch.dict(os.environ, PATH=path, KRB5_CONFIG=configuration, KRB5_KDC_PROFILE=configuration,
                         KRB5CCNAME=f"{run.folder}/tickets", KRB5RCACHEDIR=run.folder):
        tool(run, "kdb5_util", "create", "-s", "-P", "master")
        for name in ("zookeeper/127.0.0.1", "other/127.0.0.1", "ann", "kafka/broker1"):
            tool(run, "kadmin.local", "addprinc", "-randkey", name)
            tool(run, "kadmin.local", "ktadd", "-k", f"{name.split('/')[0]}.keytab", name)
        kdc = run.spawn(["krb5kdc", "-n"], stderr=subprocess.DEVNULL)
        cluster.wait_until("a ticket", lambda: subprocess.run(
            ["kinit", "-k", "-t", f"{run.folder}/ann.keytab", "ann"], capture_output=True, check=False).returncode == 0, pause=0.2)
        yield
        kdc.kill()


def check_kerberos(run, check):
    def module(name):
        return (f'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false '
                f'keyTab="{run.folder}/{name.split("/")[0]}.keytab" principal="{name}"')
    jaas, java = f"Server {{ {module('zookeeper/127.0.0.1')}; }};", [f"-Djava.security.krb5.conf={run.folder}/krb5.conf"]
    short = ["kerberos.removeHostFromPrincipal=true", "kerberos.removeRealmFromPrincipal=true",
             "security.auth_to_local=RULE:[1:$1@$0](a.*@SYNOD.TEST)s/@.*/-x/ DEFAULT"]
    for name, settings, ann, kafka in [("kerberos", [], "ann@SYNOD.TEST", "kafka/broker1@SYNOD.TEST"), ("mapped", short, "ann-x", "kafka")]:
        with contextlib.ExitStack() as stack:
            with mock.patch.dict(os.environ, KRB5_CONFIG="/dev/null"):
                server = stack.enter_context(serving(run, check, name, jaas, PROVIDER, *settings, java=java))
            said = zkcli(run, server, module("kafka/broker1"), "create /kafka x auth::cdrwa", "getAcl /kafka")
            check(f"Java authenticates as {kafka}", "SaslAuthenticated" in said and f"'sasl,'{kafka}\n" in said, said)
            with kazoo(server, mechanism="GSSAPI") as client:
                client.create("/ann", acl=[make_acl("auth", "", all=True)])
                check.equal("kazoo authenticates", client.get_acls("/ann")[0][0].id, ("sasl", ann))
                denied = client.get_async("/kafka")
                denied.wait(60)
                check("another principal's node is protected", isinstance(denied.exception, NoAuthError))
            for token in ("", "not a ticket", ticket("other")):
                check.equal(f"the token {token!r:.20} fails", Connection(server.port)("sasl", token).error, AUTH_FAILED)
            used = ticket("zookeeper")
            check.equal("a token is valid once", [Connection(server.port)("sasl", used).error for _ in range(2)], [0, AUTH_FAILED])
            for one in [Connection(server.port) for _ in range(30)]:
                one.send(("sasl", ticket("zookeeper")))
                one.close()
            one = Connection(server.port)
            one("sasl", ticket("zookeeper"))
            check.equal("an unfinished exchange gives no identity", identities(one), [])


def ticket(service):
    return SASLClient("127.0.0.1", service, "GSSAPI").process()


def test(run):
    check = cluster.Checks()
    logging.disable()
    check_digest(run, check)
    check_policies(run, check)
    if not run.arguments.real:
        check_refusals(run, check)
        check_cluster(run, check)
    if run.arguments.foreign:
        with realm(run):
            check_kerberos(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--foreign", action="store_true", help="also Java, Kerberos and the last release")
    parser.add_argument("--real", action="store_true", help="against ZooKeeper")
    parser.add_argument("--old", metavar="BINARY", help="the last release, if it is built already")
    cluster.main(test, parser.parse_args())
