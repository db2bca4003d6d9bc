#!/usr/bin/python3
"""The target knows the state of its import: the status, the reserved leases, and --zoo-cfg."""
import json
import logging
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import urllib.request
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import cluster
from zoo_cfg import Server
from zookeeper_real import word

FIRST_LEASE = 0x8073796E6F640000


def synod(run: Any, target: str, *words: str) -> tuple[int, str]:
    done = subprocess.run([run.binary, *words, "--endpoints", target, "--timeout=60s"], env=run.environment(),
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180, check=False)
    return done.returncode, done.stdout + done.stderr


def must(run: Any, target: str, *words: str) -> str:
    code, said = synod(run, target, *words)
    if code != 0:
        raise cluster.Failure(f"`synod {' '.join(words)}` exited with {code}: {said}")
    return said


def warnings(target: str) -> dict[str, str]:
    """The status's warnings about imports, with their advice."""
    findings = json.loads(cluster.http_get(f"http://{target}/status.json", 60)[1])["verdict"]["findings"]
    return {found["text"].split(":")[0]: found["advice"] for found in findings if found["kind"].startswith("import")}


def dismissal(advice: str) -> list[str]:
    return str(re.findall(r"`synod (lease revoke \w+)`", advice)[0]).split()


def follow(run: Any, target: str, *words: str) -> Any:
    process = run.spawn([run.binary, "import", *words, "--endpoints", target, "--json", "--timeout=60s"],
                        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if not any(json.loads(line)["state"] == "following" for line in process.stdout):
        raise cluster.Failure(f"the import of {words} ended with {process.wait()}: {process.stderr.read()}")
    return process


def interrupt(run: Any, target: str, *words: str) -> None:
    process = follow(run, target, *words)
    process.send_signal(signal.SIGKILL)
    process.wait()


def has_stopped(process: Any) -> bool:
    return "another run has finished" in process.communicate(timeout=60)[1] and process.returncode == 1


def forgotten(run: Any, check: Any) -> None:
    """An import is still following when another one finishes."""
    source, target = (run.cluster(1, name=name).start().members[0].endpoint for name in ("left", "used"))
    must(run, source, "lease", "grant", "900", "--id", "7")
    must(run, source, "put", "lock", "held", "--lease", "7")
    following, switching = follow(run, target, source), follow(run, target, source)
    must(run, target, "import", source, "--once")
    switching.send_signal(signal.SIGTERM)
    check("a forgotten import does not switch again", has_stopped(switching))
    must(run, source, "lease", "revoke", "7")
    check("nor does it follow etcd", has_stopped(following))
    check("so the lock keeps its holder", "held" in must(run, target, "get", "lock"))

    old, new = Server(run, "zk-left", []).start().wait(), Server(run, "zk-used", []).start().wait()
    source, target = f"127.0.0.1:{old.port}", new.flags[0].split("//")[1]
    old.call("create", "/a", b"old")
    following = follow(run, target, "zookeeper", source)
    must(run, target, "import", "zookeeper", source, "--once", "--replace")
    new.call("set", "/a", b"new")
    old.call("set", "/a", b"late")
    check("nor ZooKeeper", has_stopped(following) and new.call("get", "/a")[0] == b"new")


def repeated(run: Any, check: Any) -> None:
    """A supervisor starts the import again after it has finished."""
    source, target = (run.cluster(1, name=name).start().members[0].endpoint for name in ("done", "again"))
    must(run, source, "put", "key", "value")
    for _ in range(2):
        must(run, target, "import", source, "--once")
    code, said = synod(run, target, "import", source)
    check("a finished import does not follow again", code == 1 and "--resume" in said, said)
    must(run, target, "lease", "grant", "900")
    code, said = synod(run, target, "import", source, "--once")
    check("nor does it change a lease without keys", code == 1 and "--resume" in said, said)


def small_quota(run: Any, check: Any) -> None:
    old = Server(run, "zk-large", []).start().wait()
    target = run.cluster(1, ["--quota-backend-bytes=4000000"], name="small").start().members[0].endpoint
    for number in range(8):
        old.call("create", f"/{number}", run.random.randbytes(400000))
    code, said = synod(run, target, "import", "zookeeper", f"127.0.0.1:{old.port}", "--check")
    check("a tree of 80% of the quota does not pass the check", code == 1 and "only 75%" in said, said)


def etcd(run: Any, check: Any) -> None:
    source, target, copy = (run.cluster(1, name=name).start().members[0].endpoint for name in ("old", "new", "copy"))
    unfinished = "an import from etcd is unfinished"
    interrupt(run, target, source)
    code, said = synod(run, target, "import", source, "--live", "--check")
    check("a live import names the record that it cannot ignore", code == 1 and "lease revoke" in said, said)
    must(run, target, *dismissal(said))
    check.equal("its remedy works", warnings(target), {})

    must(run, source, "lease", "grant", "900", "--id", "7")
    must(run, source, "put", "lock", "held", "--lease", "7")
    interrupt(run, target, source)
    check.equal("an interrupted import shows", list(warnings(target)), [unfinished])
    code, said = synod(run, target, "import", source, "--check")
    check("--check fails because of it", code == 1 and "was interrupted" in said, said)
    check.equal("the lease list omits the record", json.loads(must(run, target, "lease", "list", "--json"))["leases"], ["7"])
    metrics = str(cluster.http_get(f"http://{target}/metrics", 60)[1])
    check.equal("and so do the metrics", re.findall(r"(?m)^(?:synod_store_leases|etcd_debugging_lease_revoked_total) .*", metrics),
                ["etcd_debugging_lease_revoked_total 0", "synod_store_leases 1"])
    must(run, target, "import", source, "--once")
    check.equal("running it again finishes it", warnings(target), {})
    code, said = synod(run, target, "import", source, "--once")
    check("a finished import with leased keys is not repeated", code == 1 and "--resume" in said, said)
    must(run, target, "import", source, "--check")
    must(run, target, "import", source, "--once", "--resume")

    finished = f"{FIRST_LEASE + 12:x}"
    must(run, copy, "import", target, "--live")
    check.equal("a move leaves the record behind", synod(run, copy, "lease", "ttl", finished)[0], 3)


def only_root(run: Any, check: Any) -> None:
    target = run.cluster(1, name="users").start().members[0].endpoint
    for words in ("user add root:secret", "user grant-role root root", "user add app:secret", "auth enable"):
        must(run, target, *words.split())
    for words in (["grant", "900", "--id", f"{FIRST_LEASE:x}"], ["revoke", f"{FIRST_LEASE:x}"]):
        code, said = synod(run, target, "lease", *words, "--user=app:secret")
        check(f"only root may {words[0]} a reserved lease", code == 1 and "permission denied" in said, said)
        must(run, target, "lease", *words, "--user=root:secret")
    must(run, target, "lease", "grant", "900", "--id", f"{FIRST_LEASE + 16:x}", "--user=app:secret")


def opens_session(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port), 60) as wire:
        wire.sendall(struct.pack(">iiqiqi16sb", 45, 0, 0, 10000, 0, 16, b"", 0))
        return wire.recv(4) != b""


def zookeeper(run: Any, check: Any) -> None:
    old, new = Server(run, "zk-old", []).start().wait(), Server(run, "zk-new", []).start().wait()
    source, target = f"127.0.0.1:{old.port}", new.flags[0].split("//")[1]
    unfinished = "an import from ZooKeeper is unfinished"
    for path in "/a", "/b":
        old.call("create", path, b"data")

    def restart() -> None:
        new.kill()
        starts = new.log().count("ready to serve")
        new.start()
        cluster.wait_until("it is ready", lambda: new.log().count("ready to serve") > starts, 120)

    def serves() -> list[bool]:
        return ["Mode:" in word(new.port, "srvr"), opens_session(new.port)]

    (new.data / "version-2").mkdir()
    restart()
    check.equal("a tree that was never written is not served", serves(), [False, False])
    cluster.wait_until("the status says why", lambda: any("refuses ZooKeeper's clients" in text for text in warnings(target)))
    interrupt(run, target, "zookeeper", source, "/a")
    restart()
    check.equal("nor is an unfinished import, after a restart", serves(), [False, False])
    said = must(run, target, "import", "zookeeper", source, "/b", "--once")
    check("ZooKeeper's files stay meanwhile", (new.data / "version-2").is_dir())
    check("another path does not finish it", "another path" in said and unfinished in warnings(target), said)
    must(run, target, "import", "zookeeper", source, "/a", "--once", "--replace")
    new.wait()
    check.equal("the same path does", (warnings(target), new.call("get", "/a")[0]), ({}, b"data"))
    interrupt(run, target, "zookeeper", source, "/b", "--replace")
    check("a later import locks no client out", opens_session(new.port))
    must(run, target, *dismissal(warnings(target)[unfinished]))
    check.equal("the advice dismisses it", warnings(target), {})

    (old.data / "version-2").mkdir()
    old.kill()
    check.equal("a tree that clients wrote needs no import", old.start().wait().call("get", "/a")[0], b"data")


def consul(run: Any, check: Any) -> None:
    source = f"http://127.0.0.1:{run.take_ports(1)[0]}"
    run.cluster(1, name="consul-old", extra=[f"--listen-consul-urls={source}"]).start()
    target = run.cluster(1, name="consul-new").start().members[0].endpoint
    urllib.request.urlopen(urllib.request.Request(f"{source}/v1/kv/a/key", b"value", method="PUT"), timeout=60).close()
    for slot in range(4):
        must(run, target, "lease", "grant", "900", "--id", f"{FIRST_LEASE + 8 + slot:x}")
    said = must(run, target, "import", "consul", source, "--prefix", "a/")
    check("an import runs although no ID is free for its record", "4 others are unfinished" in said, said)
    check.equal("other prefixes stay unfinished", list(warnings(target)), ["an import from Consul is unfinished"])
    must(run, target, "import", "consul", source, "--replace")
    check.equal("until all keys are imported", warnings(target), {})


def test(run: Any) -> None:
    check = cluster.Checks()
    logging.disable()
    for part in etcd, forgotten, repeated, small_quota, only_root, zookeeper, consul:
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
