#!/usr/bin/python3
"""`synod import consul`, from Consul 1.7.3, from Synod, and from a mock that misbehaves.

With --measure N, it only times an import of N keys from Consul."""
import base64
import http.server
import itertools
import json
import os
import ssl
import subprocess
import sys
import threading
import time
import urllib.parse

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
import consul_programs
from tls_setup import Authority

MASTER, READER = "11111111-master-token", "22222222-2222-2222-2222-222222222222"
SAMPLE = {"app/empty": (b"", 0), "app/binary": (bytes(range(256)), 2**64 - 1), "app/folder/": (b"", 2**63),
          "app/größe ?#%+&": (b"odd", 1), "app//double": (b"slashes", 0), 'app/"12345678901234567890"\\\n': (b"quoted", 42),
          "app/\ufffd": (b"valid", 0), "other": (b"outside", 0), **{f"app/many/{i:04}": (b"%d" % i, i) for i in range(300)}}
LARGE = os.urandom(512 * 1024)


def encoded(value):
    return base64.b64encode(value).decode()


def fill(client, keys):
    operations = [{"KV": {"Verb": "set", "Key": key, "Value": encoded(value), "Flags": flags}} for key, (value, flags) in keys.items()]
    for start in range(0, len(operations), 64):
        client.put("txn", operations[start:start + 64]).json()


def content(client, prefix=""):
    reply = client.get(f"kv/{prefix}?recurse")
    return {e["Key"]: (base64.b64decode(e["Value"] or ""), e["Flags"]) for e in (reply.json() if reply.status != 404 else [])}


class Importer:
    def __init__(self, run, check, member):
        self.run, self.check, self.member = run, check, member

    def attempt(self, *arguments, **variables):
        return subprocess.run([self.run.binary, "import", "consul", "--endpoints", self.member.endpoint, "--timeout", "30s", *arguments],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False,
                              env=consul_programs.environment(self.run, **variables))

    def __call__(self, *arguments, **variables):
        """Returns the last report, and the warnings."""
        done = self.attempt(*arguments, "--json", **variables)
        if done.returncode != 0:
            raise cluster.Failure(f"import consul {arguments}: exit status {done.returncode}: {done.stderr}")
        return json.loads(done.stdout.splitlines()[-1]), done.stderr

    def fails(self, name, status, words, *arguments, **variables):
        done = self.attempt(*arguments, **variables)
        self.check(f"refused: {name}", done.returncode == status and words in done.stderr and "done" not in done.stdout,
                   f"exit status {done.returncode}: {done.stderr}")
        return done.stderr

    def checks(self, name, status, words, *arguments, **variables):
        done = self.attempt(*arguments, "--check", **variables)
        self.check(f"--check: {name}", done.returncode == status and all(word in done.stdout for word in words),
                   f"exit status {done.returncode}: {done.stdout}{done.stderr}")


def copies(check, importer, source, url, *flags, **variables):
    """What any source must allow. The target is empty before and after."""
    target = importer.member.http
    fill(source, SAMPLE)
    source.put("kv/app/large", LARGE).json()
    session = source.put("session/create", {"Checks": []}).json()["ID"]
    source.put(f"kv/app/lock?acquire={session}", "holder").json()
    wanted, index = content(source), source.get("kv/?keys").index
    source.put("catalog/register", {"Node": "mainframe", "Address": "127.0.0.9", "Service": {"Service": "db"}}).json()
    importer.checks("what stays behind", 1, ["1 key is locked", "(1 node, such as", "mainframe", "--accept=external_services"],
                    url, *flags, **variables)
    importer.fails("external services", 1, "--accept=external_services", url, *flags, "--accept=held_locks", **variables)
    flags = (*flags, "--accept=held_locks")
    check.equal("it writes nothing", content(target), {})
    report, warnings = importer(url, *flags, "--prefix", "/app/", "--datacenter", "dc1", **variables)
    count = len(wanted) - 1
    check.equal("the report", report, {"state": "done", "read": count, "written": count, "deleted": 0, "locked": 1,
                                       "source_index": source.get("kv/app/?keys").index})
    check("keys under --prefix have their values and flags", content(target) == {k: v for k, v in wanted.items() if k != "other"})
    check("warnings name the lock and the key with //, and no ACL",
          "1 key is locked" in warnings and "app//double" in warnings and "ACL" not in warnings, warnings)
    entries = target.get("kv/?recurse").json()
    check("no key is locked, and all indexes are higher", all("Session" not in e and e["ModifyIndex"] > index for e in entries))
    importer.fails("a target with keys", 1, "add --replace", url, **variables)
    importer(url, *flags, "--prefix", "other", **variables)
    check("another prefix needs no --replace", content(target) == wanted)
    importer.checks("an exact copy", 0, [f"{len(wanted)} compared, 0 different"], url, *flags, **variables)
    source.delete("kv/app/many/00?recurse").json()
    source.put("kv/app/empty?flags=7").json()
    target.put("kv/app/extra", "x").json()
    target.put("kv/kept", "x").json()
    importer.checks("differences", 1, ["app/empty has a different", "app/extra is only in", "103 different"], url, **variables)
    report, _ = importer(url, *flags, "--replace", "--prefix", "app/", **variables)
    check.equal("--replace writes only the differences", (report["written"], report["deleted"]), (1, 101))
    check("and leaves other prefixes alone", content(target) == {**content(source), "kept": (b"x", 0)})
    importer.fails("a prefix without keys", 3, "no keys under none/", url, "--prefix", "none/", "--replace", **variables)
    importer.fails("an unknown datacenter", 1, "--datacenter", url, "--datacenter", "dc9", **variables)
    source.put("kv/bad/%FF", "x").json()
    importer.fails("a key that is not UTF-8", 1, "not valid UTF-8", url, "--replace", **variables)
    check("before anything is changed", "kept" in content(target))
    source.delete("kv/bad/?recurse").json()
    target.delete("kv/?recurse").json()


def from_consul(run, check, importer):
    try:
        consul_programs.consul()
    except cluster.Unavailable as missing:
        cluster.skip_part(missing)
        return
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": MASTER, "agent": MASTER}}
    server = consul_cluster.Reference(run, 1, config={"acl": acl, "primary_datacenter": "dc1"}).members[0]
    server.http.token = MASTER
    server.cluster.start()
    url = f"http://{server.consul_address}/"
    server.http.request("POST", "query", {"Name": "nearest", "Service": {"Service": "db"}}).json()
    server.http.put("kv/app/empty").json()
    importer.checks("a target without authentication", 1, ["problem: the source checks tokens", "--accept=prepared_queries"], url,
                    CONSUL_HTTP_TOKEN=MASTER)
    importer.fails("a target without authentication", 1, "add --accept=authentication", url, CONSUL_HTTP_TOKEN=MASTER)
    copies(check, importer, server.http, url, "--accept=authentication", CONSUL_HTTP_TOKEN=MASTER)
    importer.fails("an unknown token", 1, "403 (ACL not found)", url, CONSUL_HTTP_TOKEN="wrong")
    importer.fails("no token", 3, "--source-token-file or CONSUL_HTTP_TOKEN", url)
    server.http.put("acl/policy", {"Name": "reader", "Rules": 'key_prefix "app/many/" { policy = "read" }'}).json()
    server.http.put("acl/token", {"SecretID": READER, "Policies": [{"Name": "reader"}]}).json()
    path = os.path.join(run.folder, "token")
    with open(path, "w", encoding="ascii") as file:
        file.write(READER + "\n")
    accepted = "--accept=authentication,external_services,prepared_queries"
    importer.fails("a limited token", 1, "--accept=hidden_keys", url, accepted, "--source-token-file", path)
    accepted += ",hidden_keys"
    report, warnings = importer(accepted, CONSUL_HTTP_ADDR=server.consul_address,
                                CONSUL_HTTP_TOKEN_FILE=path, CONSUL_HTTP_TOKEN="wrong")
    check("that risk can be accepted", report["written"] == 200 and "ACLs may hide" in warnings, (report, warnings))
    check.equal("--source-token-file", importer(url, "--replace", accepted, "--source-token-file", path)[0]["read"], 200)
    importer.member.http.put("kv/hidden", "x").json()
    importer.fails("--replace with a limited token", 1, "would delete the key hidden", url, "--replace", "--source-token-file", path)
    check.equal("it keeps the key", importer.member.http.get("kv/hidden?raw").text, "x")
    importer.member.http.delete("kv/?recurse").json()
    server.kill()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def respond(self, status, body, index=0):
        mock = self.server
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = f"HTTP/1.1 {status} X\r\nx-consul-index: {index or mock.index}\r\n{mock.fields}".encode()
        if mock.framing == "chunked":
            pieces = [body[i:i + 7000] for i in range(0, len(body), 7000)] + [b""]
            whole = head + b"Transfer-Encoding: chunked\r\n\r\n" + b"".join(b"%x\r\n%s\r\n" % (len(p), p) for p in pieces)
        else:
            whole = head + (b"Content-Length: %d\r\n" % len(body) if mock.framing == "sized" else b"") + b"\r\n" + body
        sent = mock.tamper(self.command, whole)
        self.close_connection = mock.framing != "chunked" or sent != whole
        self.wfile.write(sent)

    def do_GET(self):
        if urllib.parse.urlsplit(self.path).path == "/v1/acl/token/self":
            self.respond(401, b"ACL support disabled")
        elif not self.path.startswith("/v1/kv/"):
            self.respond(200, [])
        elif "?keys" not in self.path:
            self.respond(404, b"", self.server.last_index)
        else:
            self.server.before_list()
            self.respond(200, sorted(self.server.keys))

    def do_PUT(self):
        mock = self.server
        keys = [op["KV"]["Key"] for op in json.loads(self.rfile.read(int(self.headers["Content-Length"])))]
        mock.before_read()
        errors = [{"OpIndex": i, "What": "missing"} for i, key in enumerate(keys) if key not in mock.keys]
        if len(keys) > mock.batch_max:
            self.respond(413, b"too large")
        elif errors:
            self.respond(409, {"Results": None, "Errors": errors})
        else:
            self.respond(200, {"Results": [{"KV": {"Key": key, "Value": encoded(mock.keys[key]), "Flags": 0, "ModifyIndex": mock.index}}
                                           for key in keys if key not in mock.hidden]})


class Mock(http.server.ThreadingHTTPServer):
    """The part of Consul that an import uses. A "sized" response is followed by an unannounced close."""

    def __init__(self, run, tls=None):
        super().__init__(("127.0.0.1", run.take_ports(1)[0]), Handler)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.indexes = itertools.count(1000, 100)  # a source that goes back is refused
        self.reset()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        pass  # an import that fails closes its connection early

    def reset(self, **changes):
        self.keys, self.index, self.hidden = {f"k{i:03}": b"v" for i in range(100)}, next(self.indexes), ()
        self.framing, self.fields, self.batch_max, self.last_index = "chunked", "", 64, 0
        self.before_list = self.before_read = lambda: None
        self.tamper = lambda _, response: response
        vars(self).update(changes)
        return self.url

    def copied_to(self, member):
        return content(member.http) == {key: (value, 0) for key, value in self.keys.items()}


def first_time(action, otherwise=lambda *_: None):
    pending = [action]
    return lambda *arguments: (pending.pop() if pending else otherwise)(*arguments)


def changing_sources(check, importer, mock):
    def change():
        del mock.keys["k001"]
        mock.keys.update(k099=b"changed", new=b"new")
        mock.index += 1

    def lock_after_the_checks(_, response):
        copying = importer.member.http.get("kv/k000?raw").text == "late"
        return response.replace(b'"Flags": 0, ', b'"Flags": 0, "Session": "s", ') if copying else response

    def churn():
        mock.index += 1

    def interfere():
        if importer.member.http.get("kv/k000?raw").text == "mine":
            importer.member.http.put("kv/k000", "another client's")
    report, _ = importer(mock.reset(before_read=first_time(change)), "--replace")
    check("a source that changes is read again", report["source_index"] == mock.index and mock.copied_to(importer.member), report)
    importer.fails("a source that keeps changing", 1, "still receiving writes", mock.reset(before_list=churn), "--replace")
    importer.fails("another writer at the target", 1, "the key k000 differs",
                   mock.reset(keys={"k000": b"mine"}, before_list=interfere), "--replace")
    mock.reset(framing="eof", tamper=lock_after_the_checks, before_read=first_time(churn))
    mock.keys["k000"] = b"late"
    importer.fails("a lock that is acquired during the import", 1, "The import is unfinished", mock.url, "--replace")
    importer(mock.reset(), "--replace")
    importer(mock.reset(), "--replace", "--prefix", "k")
    copied = mock.index
    importer.fails("a prefix of a restored source", 1, "was already copied", mock.reset(index=copied - 50, keys={"k000": b"v"}),
                   "--replace", "--prefix", "k")
    importer(mock.reset(index=copied - 50, last_index=copied), "--replace", "--prefix", "k")
    check("a prefix's index may fall, as it does when Consul forgets a deletion", mock.copied_to(importer.member))
    importer(mock.reset(index=2**40), "--replace")
    check("an equal key with a lower index gets a higher one", importer.member.http.get("kv/k000").index > 2**40)


def odd_sources(run, check, importer, mock):
    def cut(method):
        return lambda command, response: response[:-20] if command == method else response

    def replaced(old, new):
        return lambda _, response: response.replace(old, new)

    def always(response):
        return lambda *_: response
    cut_once = first_time(cut("PUT"), lambda _, response: response)
    outage = iter([b"HTTP/1.0 500 X\r\n\r\nNo cluster leader", b"", b"", b""])
    away = {"keys": {"k": b"v"}, "tamper": lambda c, r: next(outage, r) if c == "PUT" else r}
    for name, changes in [("an outage", away),
                          ("Content-Length and a silent close", {"framing": "sized"}), ("bodies that end at EOF", {"framing": "eof"}),
                          ("a limit on transactions", {"batch_max": 5}),
                          ("one truncated response", {"tamper": lambda c, r: cut_once(c, r) if c == "PUT" else r})]:
        importer.member.http.delete("kv/?recurse").json()
        importer(mock.reset(**changes))
        check(f"a source with {name}", mock.copied_to(importer.member))
    for name, words, changes in [
        ("the header about filtered results", "ACLs have hidden", {"fields": "X-Consul-Results-Filtered-By-ACLs: true\r\n"}),
        ("a source with ACLs, and no token", "ACLs may hide", {"tamper": replaced(b"HTTP/1.1 401", b"HTTP/1.1 403")}),
    ]:
        importer.member.http.delete("kv/?recurse").json()
        errors = importer.fails(name, 1, words, mock.reset(**changes))
        check("it writes nothing, and names the way out", not content(importer.member.http) and "=hidden_keys" in errors, errors)
        _, warnings = importer(mock.url, "--accept=hidden_keys,authentication")
        check("--accept copies the visible keys", words in warnings and mock.copied_to(importer.member), warnings)
    for name, status, words, changes in [
        ("a truncated list", 4, "truncated response", {"tamper": cut("GET")}),
        ("truncated values", 4, "truncated response", {"tamper": cut("PUT"), "framing": "sized"}),
        ("a list that is truncated at EOF", 1, "malformed or truncated", {"tamper": cut("GET"), "framing": "eof"}),
        ("bad base64", 1, "malformed or truncated", {"tamper": replaced(b"dg==", b"d!==")}),
        ("negative flags", 1, "malformed or truncated", {"tamper": replaced(b'"Flags": 0', b'"Flags":-1')}),
        ("a web server", 1, "does not respond like Consul", {"tamper": always(b"HTTP/1.0 200 OK\r\n\r\n<html>")}),
        ("another protocol", 1, "not valid HTTP", {"tamper": always(b"SSH-2.0-x\r\n")}),
        ("a huge response", 1, "larger than 256 MiB", {"tamper": always(b"HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n")}),
        ("403, with its text escaped", 1, "403 (no\\x1b[2J)", {"tamper": always(b"HTTP/1.0 403 X\r\n\r\nno\x1b[2J")}),
        ("a key that is too long", 1, "limit is 8192", {"keys": {"k" * 8193: b""}}),
        ("a listed key that cannot be read", 1, "lists the key k007", {"hidden": ("k007",)}),
        ("an index that is too high", 1, "too high", {"index": 2**60}),
    ]:
        importer.fails(name, status, words, mock.reset(**changes), "--replace")
    importer.fails("a source that stalls", 4, "no answer within --timeout",
                   mock.reset(before_list=lambda: time.sleep(20)), "--timeout", "300ms")
    importer.fails("a closed port", 4, "connection refused", f"127.0.0.1:{run.take_ports(1)[0]}")
    importer.fails("the target itself", 1, "is a member of this cluster", importer.member.consul_address, "--replace")
    importer.fails("etcd's port", 1, "the port", importer.member.client_url)
    importer.fails("no URL", 2, "CONSUL_HTTP_ADDR")
    importer.fails("a flag for ZooKeeper", 2, "does not apply to Consul", mock.url, "--digest", "a:b")
    importer.fails("a token with a line break", 2, "CONSUL_HTTP_TOKEN", mock.url, CONSUL_HTTP_TOKEN="a\r\nX: y")
    for url in (f"{mock.url}/ui?token=hidden", mock.url.replace("//", "//user:hidden@"), mock.url.replace("http", "ftp")):
        check("the message does not repeat the URL", "hidden" not in importer.fails(url, 2, "must look like", url))


def over_tls(run, check, importer):
    authority = Authority(run.folder, "ca")
    authority.issue("server")
    authority.issue("client")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.path)
    context.load_cert_chain(authority.file("server"), authority.file("server", "key"))
    context.verify_mode = ssl.CERT_REQUIRED
    mock = Mock(run, context)
    mock.keys["large"] = LARGE
    client = {"CONSUL_CLIENT_CERT": authority.file("client"), "CONSUL_CLIENT_KEY": authority.file("client", "key")}
    importer(mock.url.removeprefix("https://"), "--replace", CONSUL_HTTP_SSL="true", CONSUL_CACERT=authority.path, **client)
    check("TLS by Consul's variables", mock.copied_to(importer.member))
    report, _ = importer(mock.url, "--replace", "--source-cacert", authority.path, "--source-cert", authority.file("client"),
                         "--source-key", authority.file("client", "key"))
    check.equal("TLS by flags", report["read"], 101)
    importer.fails("an unknown CA", 4, "certificate", mock.url, **client)
    importer.fails("a certificate for another name", 4, "certificate", mock.url, "--source-server-name", "server.dc1.consul",
                   CONSUL_CACERT=authority.path, **client)
    importer.fails("no client certificate", 4, "cannot read from", mock.url, CONSUL_CACERT=authority.path)
    importer.fails("TLS flags with http://", 2, "https://", mock.url.replace("https", "http"), "--source-cacert", authority.path)


def plain_target(run, check, mock):
    """A target without Consul's listener, and with a small quota."""
    member = run.cluster(1, ["--quota-backend-bytes", "4000000", "--bcrypt-cost", "4"], name="plain").start().members[0]
    importer = Importer(run, check, member)
    check.equal("a target needs no Consul listener", importer(mock.reset())[0]["written"], 100)
    importer.fails("a value above --max-request-bytes", 1, '"huge" needs a request', mock.reset(keys={"huge": LARGE * 5}), "--replace")
    for arguments in (("user", "add", "root:pw"), ("user", "add", "app:pw"), ("user", "grant", "root", "root"), ("auth", "enable")):
        subprocess.run([run.binary, *arguments, "--endpoints", member.endpoint, "--timeout", "30s"], env=run.environment(),
                       stdout=subprocess.DEVNULL, timeout=120, check=True)
    importer.fails("a user without the root role", 1, "permission denied", mock.reset(), "--replace", "--user", "app:pw")
    text = importer.fails("a full target", 1, "--quota-backend-bytes", mock.reset(keys={f"k{i}": LARGE for i in range(12)}),
                          "--replace", "--user", "root:pw")
    check("before it writes", "nothing was written" in text, text)
    importer.checks("the keys are still there", 0, ["100 compared", "--consul-default-user"], mock.reset(), "--user", "root:pw")


def measure(run, check, importer, count):
    server = consul_cluster.Reference(run, 1).start().members[0]
    fill(server.http, {f"service/{i % 100}/config/{i}": (run.random.randbytes(256), i) for i in range(count)})
    began = time.monotonic()
    report, _ = importer(server.consul_address)
    cluster.say(f"  {count} keys of 256 bytes: {time.monotonic() - began:.1f} s")
    check.equal("all keys were written", report["written"], count)


def test(run):
    check = cluster.Checks()
    importer = Importer(run, check, consul_cluster.Synod(run, 1, name="target").start().members[0])
    if run.arguments.measure:
        measure(run, check, importer, run.arguments.measure)
    else:
        from_consul(run, check, importer)
        source = consul_cluster.Synod(run, 1, name="source").start().members[0]
        copies(check, importer, source.http, source.consul_address)
        mock = Mock(run)
        odd_sources(run, check, importer, mock)
        changing_sources(check, importer, mock)
        over_tls(run, check, importer)
        plain_target(run, check, mock)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--measure", type=int, metavar="N", help="time an import of N keys from Consul")
    cluster.main(test, parser.parse_args())
