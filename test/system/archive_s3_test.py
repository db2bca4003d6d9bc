#!/usr/bin/python3
"""An archive in a mock of Amazon S3: signatures, pages, retries, credentials, addressing and errors.

It runs in a network namespace without routes. archive_seaweedfs_test.py uses a real server."""
import os
import pathlib
import ssl
import subprocess
import time

import archives
import cluster
import etcd_api as api
import s3_mock
from s3_mock import error

PREFIX = "a b/é+&<%41"
LOCATION = f"s3://{s3_mock.BUCKET}/{PREFIX}"
SECRET, TOKEN = os.urandom(20).hex() + "/+", os.urandom(900).hex() + "=="


def start_mock(tls=None):
    server = s3_mock.Server(tls)
    server.users["first"] = SECRET, TOKEN
    return server


def lister(run, server):
    """Returns a function that runs `synod archive list`, configured by variables."""
    def list_archive(*flags, location=LOCATION, **variables):
        environment = {**run.environment(), "AWS_ENDPOINT_URL": server.url, "AWS_ACCESS_KEY_ID": "first",
                       "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": TOKEN, "HOME": run.folder, **variables}
        return subprocess.run([run.binary, "archive", "list", location, *flags], env=environment, cwd=run.folder, text=True,
                              capture_output=True, timeout=120, check=False)
    return list_archive


def fails(check, name, done, *texts):
    output = done.stdout + done.stderr
    check(name, done.returncode == 1 and all(text in output for text in texts) and len(output) < 1500
          and not any(text in output for text in (SECRET[:12], TOKEN[:12], "\x9b")), f"{done.returncode}: {output}")


def page(contents, truncated="true"):
    return 200, f"<ListBucketResult>{contents}<IsTruncated>{truncated}</IsTruncated></ListBucketResult>".encode()


def errors(run, check):
    server = start_mock()
    listed = lister(run, server)
    fails(check, "a prefix without an archive", listed(), "there is no archive")
    fails(check, "a missing bucket", listed(location="s3://other"), "create the bucket")
    fails(check, "no credentials", listed(AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY=""), "set AWS_ACCESS_KEY_ID")
    fails(check, "a wrong secret", listed(AWS_SECRET_ACCESS_KEY="x"), "check the secret access key")
    fails(check, "a wrong token, which the server repeats", listed(AWS_SESSION_TOKEN=TOKEN + "x"), "check the session token")
    fails(check, "a wrong region", listed("--s3-region=eu-west-1"), "use --s3-region us-east-1")
    fails(check, "TLS to a plain port", listed(f"--s3-endpoint={server.url.replace('http', 'https')}"), "--s3-endpoint")
    for name, kind, response, text in [
            ("a redirect", "GET", error(301, "PermanentRedirect"), "use --s3-region ap-south-1"),
            ("a skewed clock", "GET", error(403, "RequestTimeTooSkewed"), "GMT; correct the clock"),
            ("a missing object without the permission to list", "GET", error(403, "AccessDenied"), "s3:ListBucket"),
            ("the 404 of a web server", "GET", (404, b"<html>"), "HTTP 404; check --s3-endpoint"),
            ("a long message with control characters", "GET", error(400, "Odd", "a\n\x9b2J" + "x" * 9000), r"a\n\xc2\x9b2J"),
            ("an incomplete list without a token", "LIST", page(""), "continuation token"),
            ("a list of another prefix", "LIST", page("<Contents><Key>other</Key></Contents>"), "lacks the requested prefix")]:
        server.faults[kind] = [response]
        fails(check, name, listed(), text)


def addressing(run, check):
    """The certificate is only for the bucket's own host name."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=s3", "-keyout", "s3.key", "-out", "s3.crt",
                    "-addext", "subjectAltName=DNS:*.s3.localhost"], cwd=run.folder, check=True, capture_output=True)
    hosts = pathlib.Path(run.folder, "hosts")
    hosts.write_text(f"127.0.0.1 localhost s3.localhost {s3_mock.BUCKET}.s3.localhost\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{run.folder}/s3.crt", f"{run.folder}/s3.key")
    server = start_mock(tls)
    server.url = f"https://s3.localhost:{server.server_port}"
    listed = lister(run, server)
    fails(check, "an unknown CA", listed("--s3-addressing=virtual"), "--s3-cacert")
    fails(check, "a certificate for another name", listed("--s3-cacert=s3.crt"), "--s3-cacert")
    fails(check, "a virtual host over TLS", listed("--s3-addressing=virtual", AWS_CA_BUNDLE="s3.crt"), "there is no archive")
    check.equal("only that was served", {host for _, host, _ in server.seen}, {f"{s3_mock.BUCKET}.s3.localhost:{server.server_port}"})


def archiving(run, check, made):
    def write(value=b"x"):
        made.members[0].api.Put(api.PutRequest(key=b"key", value=value), timeout=30)

    server, credentials = start_mock(), pathlib.Path(run.folder, "credentials")
    credentials.write_text(f"[default]\naws_access_key_id=first\naws_secret_access_key={SECRET}\naws_session_token={TOKEN}\n")
    archive = archives.Archive(run, "archive", LOCATION, (f"--s3-endpoint={server.url}", f"--s3-credentials-file={credentials}"))
    for text, location, flags in [("create the bucket", "s3://other", ()), ("use --s3-region", LOCATION, ("--s3-region=eu-west-1",)),
                                  ("check the access key ID", LOCATION, ())]:
        users, server.users = server.users, {} if "key" in text else server.users
        refused = archives.Archive(run, text.replace(" ", "-"), location, (*archive.flags[2:], *flags))
        fails(check, f"the archiver does not start: {text}", refused.command("run", f"--endpoints={made.endpoints[0]}"), text)
        server.users = users
    for foreign in ("history/", "history/\x01", "log/00000001/README"):
        server.objects[f"{PREFIX}/{foreign}"] = b""
    server.faults.update(GET=[(502, b"<html>"), "cut"], LIST=[(200, b"<ListBucketResult>"), error(500, "InternalError")])
    fails(check, "reads are retried", archive.command("list"), "there is no archive")
    server.faults["PUT"] = [error(503, "SlowDown"), error(409, "ConditionalRequestConflict"), error(400, "RequestTimeout"), "lost"]
    write(os.urandom(2**20))
    archiver = archive.follow(made.endpoints)
    archive.wait_covered()
    check("writes are retried", not server.faults["PUT"] and "HTTP" not in archiver.log(), archiver.log())

    server.users["second"] = "other", None
    credentials.write_text("[default]\naws_access_key_id=second\naws_secret_access_key=other\n")
    server.faults["PUT"] = ["lost", "lost"]
    for _ in range(s3_mock.PAGE):
        write()
        history = archive.wait_covered()
    check.equal("the archiver uses rotated credentials", [user for kind, _, user in server.seen if kind == "PUT"][-1], "second")
    check.equal("a lost response does not begin another history", history["history"], 1)

    if cluster.LEVEL == "nightly":  # the archiver waits 10 s for its last write
        server.faults["PUT"] = ["hang"] * 100
        write()
        cluster.wait_until("a write hangs", lambda: len(server.faults["PUT"]) < 100)
        archiver.stop()
        check("SIGTERM cancels a call that hangs", "cancelled" in archiver.log(), archiver.log())
    archiver.stop()
    chunks = sum(key.startswith(f"{PREFIX}/log/00000001/0") for key in server.objects)
    check("a list has all pages", chunks > s3_mock.PAGE and archive.newest()["chunks"] == chunks, str(list(server.objects)))
    server.faults.update(LIST=[page("", "false")], GET=[None, error(500, "InternalError")])
    check.equal("the empty list of a failing server is requested again", archive.newest().get("chunks"), chunks)
    done = archive.command("verify")
    check("the archive verifies", done.returncode == 0, done.stderr)

    server.faults["PUT"], server.conditional = [], False
    fails(check, "a server that ignores If-None-Match is refused", archive.command("run", f"--endpoints={made.endpoints[0]}"),
          "If-None-Match")


def giving_up(run, check):
    def attempt(fault, text):
        server = start_mock()
        server.faults["GET"] = [fault] * 100
        began = time.monotonic()
        fails(check, f"a call gives up on {text}", lister(run, server)(), "attempts)", text)
        check("after 12 to 40 s", 12 < time.monotonic() - began < 40)
    cluster.side_by_side([lambda: attempt(error(503, "SlowDown"), "SlowDown"), lambda: attempt("hang", "timed out")])


def test(run):
    check = cluster.Checks()
    errors(run, check)
    addressing(run, check)
    made = run.cluster(1)
    made.start()
    archiving(run, check, made)
    if cluster.LEVEL == "nightly":
        giving_up(run, check)
    check.finish()


def enter_namespaces():
    """Also drops the user's AWS settings."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    cluster.in_namespaces("--net", "--mount")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


if __name__ == "__main__":
    arguments = cluster.parser(__doc__).parse_args()
    enter_namespaces()
    cluster.main(test, arguments)
