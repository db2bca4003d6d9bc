#!/usr/bin/python3
"""The checks before an import from a real etcd, plain and --live, and the comparison of `synod import --check`."""
import json
import os
import subprocess
import sys
import urllib.request
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
import etcd_api as api
import shards
import tls_setup
from shards import put

MODES = (["--once"], ["--live"])
ROOTS = ["--source-user=root:pw", "--user=root:pw"]
V2, GAIN = "--accept=stays_behind", "--accept=access_gained"
check = cluster.Checks()


def start(run: Any, *flags: str, etcd: bool = False) -> Any:
    return shards.start(run, extra=["--bcrypt-cost=4", *flags], **({"server": [cluster.DEBIAN_ETCD]} if etcd else {}))


def synod(run: Any, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([run.binary, *words, "--timeout=60s"], capture_output=True, text=True, timeout=180, check=False,
                          stdin=subprocess.DEVNULL, env=run.environment())


def imports(run: Any, old: Any, new: Any, *flags: str) -> subprocess.CompletedProcess[str]:
    return synod(run, "import", old.endpoints[0], "--endpoints", new.endpoints[0], *flags)


def ends(what: str, done: subprocess.CompletedProcess[str], code: int, *words: str, without: str = "\0") -> None:
    output = done.stdout + done.stderr
    check(what, done.returncode == code and all(word in output for word in words) and without not in output, done)


def untouched(what: str, new: Any, **options: Any) -> None:
    listed = new.members[0].api.LeaseLeases(api.LeaseLeasesRequest(), timeout=60, **options)
    check.equal(f"{what}: nothing was written", (listed.header.revision, len(listed.leases)), (1, 0))


def sizes(run: Any) -> None:
    old, new = start(run, "--enable-v2", etcd=True), start(run, "--max-request-bytes=400000", "--quota-backend-bytes=3000000")
    source = old.members[0].api
    with urllib.request.urlopen(urllib.request.Request(old.members[0].client_url + "/v2/keys/k", b"value=v", method="PUT"), timeout=60):
        pass
    source.Txn(api.TxnRequest(success=[{"request_put": {"key": key, "value": bytes(250000)}} for key in (b"a", b"b\n")]), timeout=60)
    for number in range(12):
        put(source, b"random/%d" % number, os.urandom(300000))
    for mode in MODES:
        done = imports(run, old, new, *mode, "--check", "--json")
        found = {(line["state"], line["kind"]) for line in map(json.loads, done.stdout.splitlines()) if "kind" in line}
        check.equal(f"{mode} --check reports everything at once", (done.returncode, found),
                    (1, {("problem", "quota"), ("problem", "request_size"), ("problem", "stays_behind")}))
        ends(f"{mode} is refused even with --accept", imports(run, old, new, *mode, V2), 1,
             '"b\\x0a"', "--max-request-bytes 1048576", "--quota-backend-bytes", "nothing was written")
    untouched("too large", new)
    source.DeleteRange(api.DeleteRangeRequest(**shards.span(b"random/")), timeout=60)
    for key in (b"a", b"b\n", *(b"zeros/%d" % number for number in range(12))):
        put(source, key, bytes(300000))
    ends("data that fits when compressed is not refused", imports(run, old, new, "--check", V2), 0, "before compression")


def comparison(run: Any) -> None:
    for mode in MODES:
        old, new = start(run, etcd=True), start(run)
        source, target = old.members[0].api, new.members[0].api
        shards.fill(source, b"k/", 100, [shards.grant(source)])
        warnings = "1 warning" if "--live" in mode else "0 warnings"  # of the lease, whose TTL is too long to watch
        ends(f"{mode}: an empty target", imports(run, old, new, *mode, "--check"), 0, f"0 problems, {warnings}", "can begin")
        untouched(f"{mode} --check", new)
        ends(f"{mode}: the import", imports(run, old, new, *mode), 0)
        ends(f"{mode}: equal sides", imports(run, old, new, *mode, "--check"), 0, "100 compared, 0 different")
        put(target, b"k/000007", b"other")
        put(target, b"z")
        target.DeleteRange(api.DeleteRangeRequest(key=b"k/000000"), timeout=60)
        ends(f"{mode}: changes at the target", imports(run, old, new, *mode, "--check"), 1, "k/000000 is only at the source",
             "k/000007 has another value", "z is only at the target", "101 compared, 3 different")
        if mode == ["--once"]:
            shards.fill(source, b"more/", 100)
            lines = [json.loads(line) for line in imports(run, old, new, "--check", "--json").stdout.splitlines()]
            check.equal("changes at the source: 20 are named, and all counted",
                        (sum(line["state"] == "difference" for line in lines), lines[-1]["differences"]), (20, 103))
    ends("--check never aborts", imports(run, old, new, "--live", "--check", "--abort"), 2, "--abort")


def access(run: Any) -> None:
    old, new, unprotected = start(run, etcd=True), start(run), start(run)
    put(old.members[0].api, b"app/k")

    def at(made: Any, *words: str) -> None:
        ends(" ".join(words), synod(run, *words, "--endpoints", made.endpoints[0], "--user=root:pw"), 0)

    shards.enable_users(new, b"app/a", "pw")
    ends("--live would lock out anonymous clients", imports(run, old, new, "--live", ROOTS[1]), 1, "only at the target",
         "--accept=access_lost")
    ends("the plain import only warns of that", imports(run, old, new, "--check", ROOTS[1]), 0, "only at the target")
    ends("a target user without the root role", imports(run, old, new, "--check", "--user=app:secret"), 1, "root role (--user)")
    shards.enable_users(old, b"app/", "pw")
    at(old, "user", "add", "bob:pw")
    at(new, "user", "add", "eve:pw")
    at(new, "user", "grant-role", "eve", "app")
    at(new, "role", "grant-permission", "app", "read", "other")
    for mode in MODES:
        ends(f"{mode} would expose the keys", imports(run, old, unprotected, *mode, ROOTS[0]), 1, "only at the source", GAIN)
        ends(f"{mode} names who loses and gains access", imports(run, old, new, *mode, *ROOTS), 1, 'user "bob"',
             '"app" would lose read access at "app/"', '"app" would gain read access at "other"', '"eve" exists only')
    untouched("refused", unprotected)
    ends("a user that only the target has", imports(run, old, new, "--check", *ROOTS), 1, 'problem: the user "eve" exists only')
    at(new, "user", "revoke-role", "eve", "app")
    ends("does not count without a permission", imports(run, old, new, "--check", *ROOTS), 1, without='"eve"')
    at(new, "user", "add", "bob:pw")
    at(new, "role", "grant-permission", "app", "readwrite", "app/", "app/a")
    at(new, "role", "grant-permission", "app", "read", "app/b", "app0")
    ends("a gap between ranges", imports(run, old, new, "--check", *ROOTS), 1, 'would lose write access at "app/b"')
    at(new, "role", "grant-permission", "app", "readwrite", "app/b", "--from-key")
    ends("other ranges that cover the same keys", imports(run, old, new, "--check", *ROOTS), 1, "would gain", without="would lose")
    ends("a user who would gain access", imports(run, old, new, "--once", *ROOTS), 1, "would gain", GAIN)
    ends("--accept allows the gain", imports(run, old, new, "--check", GAIN, *ROOTS), 0, "warning: the user")
    at(old, "role", "grant-permission", "app", "read", "", "--prefix")
    limited = "--once", "--source-user=app:secret", ROOTS[1]
    ends("a source user without the root role", imports(run, old, new, *limited), 1, "not compared", "--accept=access_unknown")
    ends("can be accepted", imports(run, old, new, *limited, "--accept=access_unknown"), 0, "not compared")
    ends("--accept allows the exposure", imports(run, old, unprotected, "--live", GAIN + ",access_lost", ROOTS[0]), 0,
         "warning: authentication")
    ends("and a rerun after the switch needs no --accept", imports(run, old, unprotected, "--live", ROOTS[0]), 0)


def certificate_login(run: Any) -> None:
    """etcd 3.4 has no AuthStatus, and a client with a certificate has no token."""
    ca = tls_setup.Authority(run.folder, "ca")
    ca.issue("server")
    ca.issue("root", "/CN=root")
    old = run.cluster(1, ["--cert-file", ca.file("server"), "--key-file", ca.file("server", "key"), "--trusted-ca-file", ca.path,
                          "--client-cert-auth", "--bcrypt-cost=4"], "certificates", server=[cluster.DEBIAN_ETCD])
    member = old.members[0]
    url = tls_setup.https(member)
    member.start("--listen-client-urls", url)  # with both schemes on one port, etcd 3.4 sometimes refuses plain gRPC
    files = {"cacert": ca.path, "cert": ca.file("root"), "key": ca.file("root", "key")}
    login = ["--endpoints", url, *(f"--{flag}={path}" for flag, path in files.items())]
    cluster.wait_until("etcd to serve", lambda: synod(run, "put", "k", "v", *login).returncode == 0, pause=0.1)
    command = ["import", url, "--endpoints", start(run).endpoints[0], "--live", "--check",
               *(f"--source-{flag}={path}" for flag, path in files.items())]
    ends("a certificate alone is no authentication", synod(run, *command), 0)
    for words in ("user add root:pw", "role add root", "user grant-role root root", "auth enable"):
        ends(words, synod(run, *words.split(), *login), 0)
    ends("a login by certificate is", synod(run, *command), 1, "only at the source")


def test(run: Any) -> None:
    for part in (sizes, comparison, access, certificate_login):
        part(run)
        for made in run.clusters:
            made.stop()
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
