#!/usr/bin/python3
"""--root-password-hash-file: until authentication is first enabled, only root is served, through etcd's gRPC API.

The parts: every protocol on a restored backup without authentication; client certificates; three members through
crashes, lagging, `auth disable` and a join; the same flag of `snapshot restore`; and files without a valid hash.
"""
import glob
import json
import os
import re
import socket
import ssl
import struct
import sys
import tempfile
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_wire
import etcd_api as api
import grpc
import jute
import resp
from status_warnings import synod, warnings
from tls_setup import Authority

PASSWORD = "first secret"
HASH = "$2b$04$LyO1.KQiSfiIyOFVrIb6PuXBzzNKyWt0ichTTvmcVtV5pLHI9ry9y"
ROOT = f"--user=root:{PASSWORD}"
WHY = "until authentication is enabled"
NO_AUTH = -102
GET = api.RangeRequest(key=b"k")
WATCH = api.WatchRequest(create_request=api.WatchCreateRequest(key=b"k"))
# An empty request gets no response here.
REQUESTS = {"/etcdserverpb.Watch/Watch": WATCH.SerializeToString()}


def hash_flag(run, name, content=HASH):
    path = os.path.join(run.folder, f"{name}.hash")
    with open(path, "w", encoding="utf-8") as file:
        file.write(content)
    return f"--root-password-hash-file={path}"


def answer_to(method, request, token=()):
    """Repeats the call while a member restarts, or the leader changes."""
    def once():
        try:
            return [method(request, timeout=20, metadata=token, wait_for_ready=True)]
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
            return None
    return cluster.wait_until("an answer", once)[0]


def error_of(method, request, token=()):
    """None if the call succeeds."""
    try:
        answer_to(method, request, token)
        return None
    except grpc.RpcError as error:
        return error.details()


def explained(method, request, token=()):
    return WHY in (error_of(method, request, token) or "")


def log_in(member, password=PASSWORD):
    request = api.AuthenticateRequest(name="root", password=password)
    return (("token", answer_to(member.api.Authenticate, request).token),)


def must(run, members, *words):
    code, text = synod(run, members, *words, *(["--timeout=50s"] if members else []))
    if code != 0:
        raise cluster.Failure(f"synod {' '.join(words)}: {text}")
    return text


def post(member, path, body, token=()):
    headers = {"Content-Type": "application/json", **({"Authorization": token[0][1]} if token else {})}
    request = urllib.request.Request(member.client_url + path, json.dumps(body).encode(), headers)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as reply:
            return reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def dns_code(port):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(20)
        udp.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + b"\6consul\7service\6consul\0\0\1\0\1", ("127.0.0.1", port))
        return udp.recv(4096)[3] & 15


def grpc_paths():
    for name in glob.glob(os.path.join(cluster.ROOT, "proto", "*.proto")):
        with open(name, encoding="utf-8") as file:
            text = file.read()
        for service, body in re.findall(r"(?ms)^service (\w+) \{(.*?)^\}", text):
            package = re.search(r"(?m)^package ([\w.]+);", text)[1]
            yield from (f"/{package}.{service}/{method}" for method in re.findall(r"(?m)^\s*rpc (\w+)", body))


def codes(member, paths, token=()):
    """How each method answers a request without content."""
    found = {}
    for path in paths:
        call = member.api.channel.stream_stream(path)(iter([REQUESTS.get(path, b"")]), timeout=20, metadata=token)
        try:
            next(call, None)
            found[path] = grpc.StatusCode.OK
        except grpc.RpcError as error:
            found[path] = error.code()
        call.cancel()
    return found


def restore(run, member, backup, *flags, peers=()):
    member.stop()
    os.rename(member.data, tempfile.mkdtemp(dir=os.path.dirname(member.data)))
    return must(run, [], "snapshot", "restore", backup, "--name", member.name, "--data-dir", member.data,
                "--initial-advertise-peer-urls", member.peer_url, *flags,
                "--initial-cluster", ",".join(f"{m.name}={m.peer_url}" for m in (member, *peers)))


def other_protocols(check, one, consul_port, dns_port, consul_token):
    redis = resp.Client(one.client_port)
    for command in ("XADD s * a b", "XRANGE s - +", "PUBLISH c m", "SUBSCRIBE c", "AUTH root old", ["AUTH", "root", PASSWORD]):
        answer = redis(command)
        check(f"Redis refuses {command}", resp.code(answer) == "NOAUTH" and WHY in answer.text, answer)
    zk = jute.Connection(one.zk_port)
    for request in (("create", "/n", "", jute.OPEN, 0), ("getChildren", "/", False), ("addWatch", "/", 1)):
        check.equal(f"ZooKeeper refuses {request[0]}", zk(*request).error, NO_AUTH)
    check("ZooKeeper refuses a stored user", zk("auth", 0, "synod", "root:old").error != 0)
    consul = consul_wire.Connection(consul_port)
    for method, target in (("GET", "kv/k"), ("PUT", "kv/k"), ("PUT", "session/create"), ("GET", "catalog/nodes"), ("GET", "snapshot")):
        for query in ("", f"?token={consul_token}"):
            answer = consul.request(method, f"/v1/{target}{query}")
            check(f"Consul refuses {method} {target} for {'a token' if query else 'the default user'}",
                  answer.status == 403 and WHY.encode() in answer.body, answer)
    check.equal("DNS is refused", dns_code(dns_port), 5)


def protocols(run, check):
    consul_port, dns_port = run.take_ports(2)
    made = run.cluster(size=1, name="protocols", extra=["--bcrypt-cost=4"]).start()
    one, = made.members
    backup = os.path.join(made.folder, "open.db")
    for words in (["put", "k", "v"], ["user", "add", "root:old"], ["user", "grant-role", "root", "root"], ["snapshot", "save", backup]):
        must(run, [one], *words)
    restore(run, one, backup)
    made.start()
    consul_token = re.findall(r"[0-9a-f]{8}-[0-9a-f-]{27}", must(run, [one], "user", "token", "add", "root"))[-1]
    one.stop()
    jute.start(one, hash_flag(run, "protocols"), f"--listen-consul-urls=http://127.0.0.1:{consul_port}",
               f"--listen-consul-dns=127.0.0.1:{dns_port}", "--consul-default-user=root")
    made.wait_healthy()
    cluster.wait_until("the log says what to do", lambda: WHY in one.log_tail(50))
    code, found = warnings(run, [one])
    check("so does the status", code == 1 and "synod apply" in str(found.get("authentication pending")), (code, found))
    check("an anonymous read is refused with the reason", explained(one.api.Range, GET))
    check("and a write", explained(one.api.Put, api.PutRequest(key=b"k", value=b"changed")))
    watch = one.api.Watch(iter([WATCH]), timeout=20)
    check("and a watch, with the exact text that clients compare", next(watch).cancel_reason.endswith("etcdserver: user name is empty"))
    watch.cancel()
    for name, password in (("root", "old"), ("root", ""), ("root", HASH), ("app", PASSWORD)):
        check(f"{name} cannot log in with {password!r}",
              error_of(one.api.Authenticate, api.AuthenticateRequest(name=name, password=password)))
    check("AuthStatus is true to the state", not one.api.AuthStatus(api.AuthStatusRequest(), timeout=20).enabled)
    for page in ("/livez", "/readyz", "/metrics"):
        check.equal(f"{page} answers", cluster.http_get(one.client_url + page, 20)[0], 200)
    token = log_in(one)
    check("the gateway refuses a login", WHY in post(one, "/v3/auth/authenticate", {"name": "root", "password": PASSWORD}))
    for path in ("/v3/kv/range", "/v3/kv/put"):
        check(f"the gateway refuses {path}", all(WHY in post(one, path, {"key": "aw=="}, given) for given in ((), token)))
    other_protocols(check, one, consul_port, dns_port, consul_token)
    check.equal("root reads the unchanged key", one.api.Range(GET, timeout=20, metadata=token).kvs[0].value, b"v")
    lease = one.api.LeaseGrant(api.LeaseGrantRequest(TTL=60), timeout=20, metadata=token).ID
    check.equal("root takes a lock", error_of(one.api.Lock, api.LockRequest(name=b"l", lease=lease), token), None)
    check("`auth disable` is no way out", "never been enabled" in synod(run, [one], "auth", "disable", ROOT)[1])
    paths = sorted(set(grpc_paths()) - {"/etcdserverpb.Auth/Authenticate"})
    anonymous = codes(one, paths)
    own = codes(one, [path for path in paths if path.startswith("/synod.")], token)
    check.equal("root's token opens none of Synod's own methods", [p for p in own if own[p] == grpc.StatusCode.OK != anonymous[p]], [])
    must(run, [one], "auth", "enable", ROOT)
    check("the warning ends with that", "authentication pending" not in warnings(run, [one])[1])
    enabled = codes(one, paths)
    check("all gRPC methods were tried", len(paths) > 100, len(paths))
    check.equal("each answers an anonymous client as with authentication",
                {path: (anonymous[path], enabled[path]) for path in paths if anonymous[path] != enabled[path]}, {})
    check.equal("Consul serves afterwards",
                consul_wire.Connection(consul_port).request("PUT", f"/v1/kv/k?token={consul_token}").status, 200)

    must(run, [one], "auth", "disable", "--user=root:old")
    backup = os.path.join(made.folder, "disabled.db")
    must(run, [one], "snapshot", "save", backup)
    restore(run, one, backup)
    one.start(hash_flag(run, "protocols"))
    made.wait_healthy()
    check("a backup from after `auth disable` is guarded again", explained(one.api.Range, GET))
    made.stop()


def certificates(run, check):
    """These writes rely on the state machine's check, which allows everything while authentication is disabled."""
    made = run.cluster(size=1, name="certificates")
    one, = made.members
    authority = Authority(made.folder, "ca")
    authority.issue("server")
    as_root = [*authority.issue("root"), "--cacert", authority.path]
    https_port, zk_port = run.take_ports(2)
    one.start(hash_flag(run, "certificates"), f"--listen-client-urls={one.client_url},https://127.0.0.1:{https_port}",
              f"--listen-zookeeper-urls=zks://127.0.0.1:{zk_port}", "--client-cert-auth", "--trusted-ca-file", authority.path,
              "--cert-file", authority.file("server"), "--key-file", authority.file("server", "key"))
    made.wait_healthy()
    for words in (["put", "k", "v"], ["get", "k"], ["user", "add", "root:mine"]):
        code, text = synod(run, [], *words, *as_root, f"--endpoints=https://127.0.0.1:{https_port}")
        check(f"a certificate for root cannot {words[0]}", code != 0 and WHY in text, text)
    context = ssl.create_default_context(cafile=authority.path)
    context.load_cert_chain(authority.file("root"), authority.file("root", "key"))
    zk = jute.Connection(zk_port, tls=context)
    for request in (("create", "/n", "", jute.OPEN, 0), ("getChildren", "/", False), ("addWatch", "/", 1)):
        check.equal(f"nor {request[0]} in ZooKeeper", zk(*request).error, NO_AUTH)
    check.equal("nor XADD in Redis", resp.code(resp.Client(https_port, tls=context)("XADD s * a b")), "NOAUTH")
    for words in (["user", "add", "root:mine"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
        must(run, [one], *words, ROOT)
    check.equal("the same connection writes afterwards", zk("create", "/n", "", jute.OPEN, 0).error, 0)
    made.stop()


def restart(made):
    for member in made.members:
        member.kill()
    for member in made.members:
        member.start()
    made.wait_healthy()


def life_cycle(run, check):
    made = run.cluster(size=3, spare=1, name="cycle",
                       extra=[hash_flag(run, "cycle", f"root:{HASH.replace('$2b$', '$2y$')}\n\n"), "--bcrypt-cost=4"])
    one, two, three, four = made.machines
    restart(made)
    token = log_in(one)
    check.equal("every member accepts root's token",
                [error_of(m.api.Put, api.PutRequest(key=b"k"), token) for m in made.members], [None] * 3)
    must(run, [one], "user", "add", "root:second", ROOT)
    must(run, [one], "user", "grant-role", "root", "root", ROOT)
    restart(made)
    check("a crash before `auth enable` opens nothing", all(explained(m.api.Range, GET) for m in made.members))

    three.stop()
    error_of(one.api.AuthEnable, api.AuthEnableRequest(), token)  # a repeated call is refused if the first took effect
    check("the first token enables authentication", answer_to(one.api.AuthStatus, api.AuthStatusRequest()).enabled)
    check.equal("the first token ends with that", error_of(one.api.Range, GET, token), "etcdserver: invalid auth token")
    for member in (one, two):
        member.kill()
    three.start()
    stale = api.RangeRequest(key=b"k", serializable=True)
    check("a lagging member serves no anonymous read", "user name is empty" in (error_of(three.api.Range, stale) or ""))
    restart(made)
    check("the hash is ignored", "invalid user ID or password" in synod(run, [three], "get", "k", ROOT)[1])
    check("an anonymous client cannot disable authentication", error_of(one.api.AuthDisable, api.AuthDisableRequest()))
    must(run, [three], "auth", "disable", "--user=root:second")
    must(run, [three], "user", "delete", "root")
    check.equal("no role appears", list(answer_to(three.api.RoleList, api.AuthRoleListRequest()).roles), [])
    for name in ("synod-auth-was-enabled", "synod-auth-was-enabled\0"):
        check(f"the marker cannot be read or deleted as {name!r}",
              error_of(three.api.RoleGet, api.AuthRoleGetRequest(role=name))
              and error_of(three.api.RoleDelete, api.AuthRoleDeleteRequest(role=name)))
    restart(made)
    made.join(four)
    check.equal("`auth disable` holds after a restart and for a new member", [error_of(m.api.Range, GET) for m in made.members], [None] * 4)
    made.stop()


def restored_root(run, check):
    made = run.cluster(size=1, spare=1, name="restored", extra=["--bcrypt-cost=4"]).start()
    one, two = made.machines
    flag = hash_flag(run, "restored")
    rootless, passwordless, changed = (os.path.join(made.folder, f"{name}.db") for name in ("rootless", "passwordless", "changed"))
    for words in (["user", "add", "app:old"], ["snapshot", "save", rootless], ["user", "add", "root", "--no-password"],
                  ["user", "grant-role", "root", "root"], ["snapshot", "save", passwordless]):
        must(run, [one], *words)
    check("a backup without root is restored as it is", "no password was replaced" in restore(run, one, rootless, flag))
    restore(run, one, passwordless, flag)
    made.start()
    for words in (["auth", "enable"], ["user", "passwd", "root:old", ROOT], ["snapshot", "save", changed, "--user=root:old"]):
        must(run, [one], *words)
    text = restore(run, one, changed)
    check("a plain restore says that old passwords return", "All users have the passwords" in text and flag.partition("=")[0] in text, text)
    restore(run, one, changed, flag)
    restart(made)
    logins = (("root", PASSWORD), ("root", "old"), ("app", "old"))
    work = [not error_of(one.api.Authenticate, api.AuthenticateRequest(name=name, password=word)) for name, word in logins]
    check.equal("only root's password is replaced", work, [True, False, True])

    os.makedirs(two.data, exist_ok=True)
    restore(run, one, changed, flag, peers=[two])
    restore(run, two, changed, peers=[one])
    one.start()
    two.start()
    cluster.wait_until("members with different hashes refuse each other", lambda: "restored differently" in one.log_tail(50))
    two.stop()
    made.stop()
    target = os.path.join(made.folder, "refused")
    code, text = synod(run, [], "snapshot", "restore", changed, "--data-dir", target, hash_flag(run, "plain", "hunter2"))
    check("a bad hash restores nothing", code == 1 and "bcrypt" in text and not os.path.exists(target), text)


def bad_files(run, check):
    contents = ["", "hunter2", HASH[:-1], HASH + "x", f"{HASH}\n{HASH}", f"app:{HASH}", HASH.replace("$04$", "$03$"),
                HASH.replace("$2b$", "$2x$"), HASH + "\0", HASH + " " * 200 + "x"]
    flags = [hash_flag(run, f"bad{number}", content) for number, content in enumerate(contents)]
    one, = run.cluster(size=1, name="bad").members
    for flag in (*flags, f"--root-password-hash-file={run.folder}", f"--root-password-hash-file={run.folder}/missing"):
        code, text = synod(run, [], "serve", *one.flags(), flag)
        check(f"{os.path.basename(flag)} is refused", code != 0 and flag.partition("=")[2] in text and "hunter2" not in text, text)


def test(run):
    check = cluster.Checks()
    parts = (protocols, certificates, life_cycle, restored_root, bad_files)
    cluster.side_by_side([lambda part=part: part(run, check) for part in parts], 300)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
