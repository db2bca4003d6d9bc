#!/usr/bin/python3
"""`consul snapshot save` against Synod, and `synod snapshot` on the file that it writes."""
import contextlib
import gzip
import io
import os
import pathlib
import sys
import tarfile

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import consul_cluster
from consul_admin import VALUE, VALUES, Admin, consul
from consul_wire import Connection
from member_process import is_sanitized


def round_trip(run, check, admin, path):
    status, text = consul(run, admin.member, "snapshot", "save", path)
    check("Consul's client saves and verifies", status == 0, text)
    check("status accepts the file", "checksum  valid" in admin("snapshot", "status", path))
    status, text = consul(run, admin.member, "snapshot", "restore", path)
    check("an online restore names the remedy", status == 1 and "501" in text and "synod snapshot restore" in text, text)
    made = consul_cluster.Synod(run, 1, name="restored")
    member = made.members[0]
    admin("snapshot", "restore", path, "--data-dir", member.data, "--name", member.name, "--initial-cluster",
          f"{member.name}={member.peer_url}", "--initial-advertise-peer-urls", member.peer_url,
          "--bump-revision", "1000", "--mark-compacted")
    made.start()
    check("the restored member has the values", all(member.http.get(f"kv/{n}?raw").body == VALUE for n in range(VALUES)))
    check.equal("its raised revision does not count as etcd data", member.http.get("snapshot").status, 200)


def slow_readers(check, member):
    before = cluster.resident_bytes(member.process.pid)
    with contextlib.ExitStack() as stack:
        for _ in range(4):
            connection = stack.enter_context(contextlib.closing(Connection(member.consul_port)))
            connection.send("GET", "/v1/snapshot").socket.recv(1)
        check.equal("four stalled downloads exclude a fifth", member.http.get("snapshot").status, 429)
        check.equal("but no write", member.http.put("kv/other", "x").status, 200)
        grown = cluster.resident_bytes(member.process.pid) - before
        if not is_sanitized(member.process.pid):
            check(f"together they take {grown} bytes, less than one backup", grown < len(VALUE) * VALUES)
    cluster.wait_until("a disconnect ends a download", lambda: member.http.get("snapshot?stale").status == 200)


def other_files(run, check, admin, path):
    good = admin.member.http.get("snapshot").body
    with tarfile.open(fileobj=io.BytesIO(gzip.decompress(good))) as archive:
        check.equal("the archive's files", archive.getnames(), ["meta.json", "state.bin", "SHA256SUMS"])
        plain = archive.extractfile("state.bin").read()
    server = consul_cluster.Reference(run, 1).start().members[0]
    for what, content, code, part in (
            ("state.bin alone", plain, 0, "can be restored"),
            ("a recompressed file", gzip.compress(gzip.decompress(good)), 0, "can be restored"),
            ("Consul's own snapshot", server.http.get("snapshot").body, 1, "synod import consul"),
            ("another gzip file", gzip.compress(plain), 1, "gunzip"),
            ("a changed byte", good[:9000] + bytes([good[9000] ^ 1]) + good[9001:], 1, "damaged"),
            *((f"a file cut at {end}", good[:end], 1, "truncated") for end in (3, 1000, 9000, -1))):
        pathlib.Path(path).write_bytes(content)
        status, text = admin.attempt("snapshot", "verify", path)
        check(f"verify: {what}", status == code and part in text, text)
    server.http.put("kv/kept", "yes").json()
    reply = server.http.put("snapshot", good)
    check("a Consul server refuses Synod's file, and keeps its data",
          "unsupported snapshot version" in reply.text and server.http.get("kv/kept?raw").text == "yes", reply)
    server.kill()


def permissions(check, admin):
    admin("put", "private", "x")
    check.equal("without authentication, Consul's port does not expose etcd keys", admin.member.http.get("snapshot").status, 403)
    admin("del", "private")
    check.equal("nor their history", admin.member.http.get("snapshot").status, 403)
    admin.add_user("root")
    admin.add_user("reader", ("readwrite", ""))
    secrets = [None, "wrong", *(admin.add_token(user)["secret"] for user in ("reader", "root"))]
    admin("auth", "enable")
    check.equal("only root's token gets a backup, even if root is the default user",
                [admin.client(secret).get("snapshot").status for secret in secrets], [403, 403, 403, 200])
    log = pathlib.Path(admin.member.log_path)
    cluster.wait_until("the audit log has the refusal", lambda: any(
        all(word in line for word in ("audit", "reader", "snapshot")) for line in log.read_text(encoding="utf-8").splitlines()))


def test(run):
    check, path = cluster.Checks(), os.path.join(run.folder, "backup.snap")
    flags = ["--bcrypt-cost", "4", "--consul-default-user", "root", "--audit-log", "admin"]
    admin = Admin(run, consul_cluster.Synod(run, 1, flags).start().members[0])
    other_files(run, check, admin, path)
    for n in range(VALUES):
        admin.member.http.put(f"kv/{n}", VALUE).json()
    slow_readers(check, admin.member)
    round_trip(run, check, admin, path)
    permissions(check, admin)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args())
