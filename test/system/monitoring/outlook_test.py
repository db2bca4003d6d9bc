#!/usr/bin/python3
"""The status warns of the quota, certificate files and limits while every member is up, and each warning ends with its cause."""
import json
import os
import resource
import shutil
import subprocess
import sys
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import archives
import cluster
import grpc
from certificate_chains import Pki
from member_process import logged
from status_warnings import synod


def document(member):
    return json.loads(cluster.http_get(member.client_url + "/status.json")[1])


def await_warnings(member, *kinds):
    """The status, once it has exactly these warnings."""
    def found():
        status = document(member)
        return {warning["kind"] for warning in status["verdict"]["findings"]} == set(kinds) and status
    return cluster.wait_until(f"the warnings {kinds}", found, seconds=25, pause=0.1)


def metric(member, name):
    page = cluster.http_get(member.client_url + "/metrics")[1]
    lines = (page.decode() if isinstance(page, bytes) else page).splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(name + " "))


def line_of(status):
    return next(line["text"] for line in status["summary"] if line["topic"] == "certificate")


def quota(run, check):
    port = next(iter(run.take_ports(1)))
    made = run.cluster(size=1, name="quota", extra=["--quota-backend-bytes", str(8 << 20), "--auto-compaction-retention", "2h",
                                                    "--listen-consul-urls", f"http://127.0.0.1:{port}"]).start()
    member = made.members[0]
    url = f"http://127.0.0.1:{port}/v1/kv/app/"
    count = 0
    while member.status().dbSize < 0.71 * (8 << 20):
        count += 1
        urllib.request.urlopen(urllib.request.Request(f"{url}{count}", os.urandom(100000), method="PUT"), timeout=20).close()
    status = await_warnings(member, "low quota")
    check("Consul's keys count, and the warning precedes any refusal", 70 <= status["quota"]["percent"] < 75, status["quota"])
    check("no compaction is advised for live data", "compact now" not in status["verdict"]["findings"][0]["advice"])
    check.equal("the metric", metric(member, 'synod_warning{kind="low quota"}'), 1)
    check.equal("the settings", status["settings"], {"authentication": False, "client_tls": "off", "peer_tls": "off", "retention_s": 7200,
                                                     "retention_revisions": 0, "limits": 0, "unreported": []})
    urllib.request.urlopen(urllib.request.Request(url + "?recurse", method="DELETE"), timeout=20).close()
    await_warnings(member)


def limits(run, check):
    made = run.cluster(size=2, name="limits").start()
    one, two = made.members
    await_warnings(one)
    check.equal("a limit is set", synod(run, [one], "limit", "set", "--prefix", "secret/", "--space", "100")[0], 0)
    check.equal("it refuses", synod(run, [two], "put", "secret/a", "x" * 200)[0], 1)
    status = await_warnings(one, "limit")
    check("the other member knows, and names no prefix", status["settings"]["limits"] == 1 and "secret" not in json.dumps(status))
    synod(run, [one], "limit", "set", "--host", "127.0.0.1", "--write-bytes", "1KiB")

    def rate_is_named():
        synod(run, [two], "put", "a", "x" * 5000)
        return "a rate limit is refusing" in json.dumps(document(one))
    cluster.wait_until("the rate limit is named", rate_is_named, seconds=20)
    if cluster.LEVEL != "quick":
        await_warnings(one)


def certificates(run, check):
    made = run.cluster(size=3, name="certificates")
    pki = Pki(made.folder)
    ca = pki.ca("root", days=400)
    good = pki.leaf(ca, days=100)
    for member in made.members:
        member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
    files = [shutil.copy(good, os.path.join(made.folder, member.name + ".pem")) for member in made.members]
    for member, file in zip(made.members, files):
        member.start("--peer-cert-file", file, "--peer-key-file", pki.leaf_key, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth")
    made.wait_ready()
    observer = made.members[0]
    status = await_warnings(observer)
    check.equal("valid certificates", (status["certificate"]["state"], status["settings"]["peer_tls"]), ("valid", "on"))
    for what, source in (("a damaged file", pki.write("damaged")), ("an expired file", pki.leaf(ca, days=0)),
                         ("another CA", pki.leaf(pki.ca("other")))):
        if what == "an expired file":
            cluster.wait_until("it has expired", lambda file=source: time.time() > os.path.getmtime(file) + 1.1)
        shutil.copy(source, files[2])
        status = await_warnings(observer, "certificate files")
        check.equal(f"no failure is safe with {what}", status["verdict"]["failures_tolerated"], 0)
        check("the summary says what is wrong", made.members[2].name in line_of(status) and "next expiry" not in line_of(status))
        shutil.copy(good, files[2])
        check.equal("the right file ends that", await_warnings(observer)["verdict"]["failures_tolerated"], 1)
    made.members[2].kill()
    cluster.wait_until("a member that is down is unknown", lambda: document(observer)["settings"]["peer_tls"] == "unknown")


def ca_change(run, check):
    made = run.cluster(size=3, name="ca")
    pki = Pki(made.folder)
    old, new = pki.ca("old", days=400), pki.ca("new", days=400)
    both = pki.join([old, new])

    def install(member, leaf, trusted):
        for source, name in ((leaf, ".pem"), (trusted, ".ca")):
            os.replace(pki.join([source]), os.path.join(made.folder, member.name + name))

    first, second = pki.leaf(old), pki.leaf(new)
    for member in made.members:
        member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
        install(member, first, old)
    for member in made.members:
        path = os.path.join(made.folder, member.name)
        member.start("--peer-cert-file", path + ".pem", "--peer-key-file", pki.leaf_key, "--peer-trusted-ca-file", path + ".ca")
    made.wait_ready()
    observer, _, changed = made.members
    await_warnings(observer)
    lost = logged(observer, "lost the connection")
    faults = [("a CA of its own", second, both), ("a wrong name", pki.issue(old, "leaf", "subjectAltName=DNS:other.invalid"), old)]
    if cluster.LEVEL != "quick":
        faults.append(("a wrong key usage", pki.leaf(old, "extendedKeyUsage=serverAuth"), old))
    for what, leaf, trusted in faults:
        install(changed, leaf, trusted)
        check.equal(f"no failure is safe with {what}", await_warnings(observer, "certificate files")["verdict"]["failures_tolerated"], 0)
        cluster.wait_until("only that member is named", lambda: line_of(document(observer)).endswith(f" of {changed.name}"), seconds=20)
        install(changed, first, old)
        check.equal("the right files end that", await_warnings(observer)["verdict"]["failures_tolerated"], 1)
    failed = sum(logged(member, "would fail") for member in made.members)
    for leaf, trusted in ((first, both), (second, both), (second, new)):
        if trusted == new:
            check.equal("no link is closed until its CA is removed", logged(observer, "lost the connection"), lost)
        for member in made.members:
            install(member, leaf, trusted)
            time.sleep(0.4 if cluster.LEVEL == "quick" else 1.2)
    time.sleep(3)
    check.equal("the documented rotation leaves no warning", await_warnings(observer)["verdict"]["findings"], [])
    check.equal("nor a failed trial", sum(logged(member, "would fail") for member in made.members), failed)


def distrusted_ca(run, check):
    """One member sees its own check fail, and the other gets a TLS alert. Both name the same cause."""
    made = run.cluster(size=2, name="distrust")
    pki = Pki(made.folder)
    old, new = pki.ca("old", days=400), pki.ca("new", days=400)
    one, two = made.members
    for member in made.members:
        member.peer_url = member.advertised = member.peer_url.replace("http:", "https:")
    for member, leaf, trusted in (one, pki.leaf(old), pki.join([old, new])), (two, pki.leaf(new), new):
        member.start("--peer-cert-file", leaf, "--peer-key-file", pki.leaf_key, "--peer-trusted-ca-file", trusted,
                     "--peer-client-cert-auth")
    said = f"{two.name} does not trust the CA of {one.name}"
    for member in made.members:
        url = member.client_url + "/status.json"
        check(f"{member.name} names the CA", cluster.wait_until(said, lambda url=url: said in str(cluster.http_get(url)), seconds=25))


def passing_failure(run, check):
    made = run.cluster(size=1, name="passing")
    pki = Pki(made.folder)
    member, leaf = made.members[0], pki.leaf(pki.ca("root"))
    member.start("--cert-file", leaf, "--key-file", pki.leaf_key,
                 "--listen-client-http-urls", f"https://127.0.0.1:{next(iter(run.take_ports(1)))}")
    made.wait_ready()
    limit = resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (3, limit[1]))
    os.utime(leaf)
    cluster.wait_until("the reload fails", lambda: logged(member, "cannot reload certificates"), seconds=20)
    resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, limit)
    await_warnings(member)
    cluster.wait_until("the recovery is logged", lambda: logged(member, "reloaded certificates"), seconds=5)
    check.equal("the failure is logged once", logged(member, "cannot reload certificates"), 1)
    folder, ca = made.folder, pki.ca("early")
    config = pki.write(f"[ca]\ndefault_ca=x\n[x]\ndatabase={pki.write()}\nnew_certs_dir={folder}\nrand_serial=yes\n"
                       "default_md=sha256\npolicy=p\n[p]\ncommonName=supplied\n")
    early = pki.write()
    subprocess.run(["openssl", "ca", "-batch", "-notext", "-config", config, "-cert", ca, "-keyfile", pki.keys[ca], "-ss_cert",
                    pki.issue(None, "early"), "-startdate", "20900101000000Z", "-enddate", "20910101000000Z", "-out", early],
                   check=True, capture_output=True, timeout=20)
    os.replace(early, leaf)
    await_warnings(member, "certificate files")
    check("a certificate that is not valid yet is not used", logged(member, "not valid yet"))


def lost_archive(run, check):
    made = run.cluster(size=1, name="lost").start()
    member, archive = made.members[0], archives.Archive(run)
    archiver = archive.follow(made.endpoints)
    cluster.wait_until("it is covered", lambda: (document(member)["backup"]["archive"] or {}).get("covered_ms"), pause=0.1)
    for what in ("gone", "emptied"):
        os.rename(archive.location, archive.location + "-away")
        if what == "emptied":
            os.mkdir(archive.location)
        found = await_warnings(member, "archive behind")["backup"]["archive"]
        check.equal(f"an archive that is {what} covers nothing", found["covered_ms"], 0)
        if what == "emptied":  # a write that was in progress may have created its parent directories there
            os.rename(archive.location, archive.location + "-emptied")
        os.rename(archive.location + "-away", archive.location)
        await_warnings(member)
    archiver.stop()


def archive_reports(run, check):
    member = run.cluster(size=1, name="archive").start().members[0]
    running, retired, now_ms = 1, 2, int(time.time() * 1000)

    def varint(number):
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)

    def report(kind, covered_ms=0, overdue_ms=60000):
        with grpc.insecure_channel(member.endpoint) as channel:
            call = channel.unary_unary("/synod.v1.Archive/Report")
            call(bytes([8, kind, 24]) + varint(covered_ms) + b"\x20" + varint(overdue_ms), timeout=20)
        found = document(member)["backup"]["archive"]
        return found and (found["state"], found["covered_ms"])

    stale_ms = now_ms - 3600000
    check.equal("retiring no archiver leaves no line", report(retired), None)
    check.equal("a long interval hides no lag", report(running, stale_ms, 2**32 - 1), ("behind", stale_ms))
    report(retired)
    check.equal("a new archiver inherits nothing", report(running), ("running", 0))
    report(running, now_ms)
    check.equal("a standby's older time is ignored", report(running, stale_ms), ("running", now_ms))
    report(running, now_ms, 1)
    check.equal("until the writer's report is due", report(running, stale_ms), ("behind", stale_ms))


def from_init(run, check):
    """What `synod apply` and the install script ask of a member, and the advice that it gives."""
    made = run.cluster(size=3, name="described", extra=["--settings-stamp", "0a1b", "--expect-archiver"]).start()
    one, two, three = made.members

    def may_stop(member):
        words = [run.binary, "status", "--may-stop", "--endpoints", member.client_url]
        return subprocess.run(words, capture_output=True, check=False).returncode

    await_warnings(one)
    check.equal("a healthy cluster can spare a member", may_stop(one), 0)
    check.equal("an archiver that never ran is retired", synod(run, [two], "archive", "retire")[0], 0)
    cluster.wait_until("another member knows", lambda: (document(one)["backup"]["archive"] or {}).get("state") == "stopped")
    three.kill()
    check("the advice fits", "synod apply DIR --ssh" in await_warnings(one, "down")["verdict"]["findings"][0]["advice"])
    check.equal("a needed member must run, and a dead one is silent", (may_stop(one), may_stop(three)), (1, 4))
    said = subprocess.run([run.binary, "status", "--may-stop", "--json", "--endpoints", one.client_url], capture_output=True, check=False)
    check("the install script finds the warning's kind", b'"kind":"down"' in said.stdout, said)
    two.kill()
    cluster.wait_until("an outage may be repaired", lambda: may_stop(one) == 0, seconds=60, pause=0.5)

    made = run.cluster(size=1, name="empty")
    member, pki = made.members[0], Pki(made.folder)
    leaf = pki.leaf(pki.ca("root", days=5), days=100)
    secure = f"https://127.0.0.1:{next(iter(run.take_ports(1)))}"
    member.start("--settings-stamp", "0a1b", "--initial-cluster-state", "join", "--cert-file", leaf, "--key-file", pki.leaf_key,
                 "--listen-metrics-urls", secure)
    asked = [run.binary, "status", "--may-stop", "--endpoints", secure, "--insecure-skip-tls-verify"]
    cluster.wait_until("an empty member may stop", lambda: subprocess.run(asked, capture_output=True, check=False).returncode == 0)
    check("it is told of a restore", "--ssh --restore FILE" in document(member)["verdict"]["findings"][0]["advice"])
    with grpc.insecure_channel(member.endpoint) as channel:
        state = channel.unary_unary("/synod.Cluster/State")(b"", timeout=20)
    stamp, _, rest = state.rpartition(b"0a1b\x38")
    expiry, cause = rest[:-2], rest[-2:]
    expires_s = sum((byte & 127) << 7 * i for i, byte in enumerate(expiry))
    check("State has that advice and the stamp", b"--ssh --restore FILE" in stamp and stamp.endswith(b"\x32\x04"), state)
    check.equal("and the cause NOT_ASKED", cause, b"\x48\x02")
    check("and the expiry of the leaf, not of its CA", abs(expires_s - time.time() - 100 * 86400) < 3600, expires_s)


def expired_client_port(run, check):
    made = run.cluster(size=1, name="expired")
    pki = Pki(made.folder)
    member = made.members[0]
    member.start("--cert-file", pki.leaf(pki.ca("root"), days=0), "--key-file", pki.leaf_key,
                 "--listen-client-http-urls", f"https://127.0.0.1:{next(iter(run.take_ports(1)))}")
    made.wait_ready()
    status = await_warnings(member, "certificate expired")
    check.equal("the port is named", (status["certificate"]["for"], status["settings"]["client_tls"]), ("clients", "mixed"))


def test(run):
    check = cluster.Checks()
    for part in (quota, expired_client_port, certificates, ca_change, distrusted_ca, passing_failure, archive_reports, from_init,
                 lost_archive, limits):
        part(run, check)
    check.finish()


if __name__ == "__main__":
    cluster.main(test, cluster.parser(__doc__).parse_args(sys.argv[1:]))
