#!/usr/bin/python3
"""Text that users write: flag values as etcd accepts them, files from other systems, and names with control characters.

With --browser, the dashboard is checked in Chromium too; with --keep, its screenshot stays.
"""
import json
import os
import re
import socket
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../lib"))

import browser
import cluster
import jute
from tls_setup import Authority

BOM = b"\xef\xbb\xbf"
NAME = "x\x1b[31m\x07\x9b\u202ey\u2066z"
SHOWN = r"x\x1b[31m\x07\xc2\x9b\xe2\x80\xaey\xe2\x81\xa6z"
HIDDEN = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")


def synod(member, *arguments, given=b""):
    """Exit status and all output."""
    done = subprocess.run([member.cluster.run.binary, *arguments], input=given, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          env={"SYNOD_ENDPOINTS": member.endpoint}, cwd=member.cluster.folder, timeout=60, check=False)
    return done.returncode, done.stdout.decode()


def listed(member):
    return json.loads(synod(member, "member", "list", "--json")[1])[0]


def write(member, name, data):
    path = os.path.join(member.cluster.folder, name)
    with open(path, "wb") as file:
        file.write(data)
    return path


def as_on_windows(text):
    return BOM + text.replace("\n", "\r\n").encode()


def launch(member, command, **variables):
    with open(member.log_path, "ab") as log:
        member.process = member.cluster.run.spawn(command, stdout=log, stderr=log, env={**member.cluster.run.environment(), **variables})
    member.cluster.wait_ready()


def flag_values(run, check):
    member, = run.cluster(1, name="values").members
    launch(member, [
        *run.server, *member.flags(), "-log-level", "INFO", "-log-format=", "--max-txn-ops=1_000_000", "--auth-token-ttl=0",
        "--bcrypt-cost=99", "--max-request-bytes=1KiB", "--quota-backend-bytes=0x400_0000", "--max-concurrent-streams=0",
        "--snapshot-count=18446744073709551615", "--watch-progress-notify-interval=1ms", "--auth-token=simple,a=b",
        "--auto-compaction-mode=Revision", "--auto-compaction-retention=5m", "--grpc-keepalive-interval=2562047h",
        f"--advertise-client-urls= HTTP://localhost:1 ,\n{member.client_url}", f"--initial-cluster= m1 = {member.peer_url} ,\n",
        "--listen-client-urls", member.client_url, "--proxy=off", "--proxy-dial-timeout=1000", "-v", "--config=x", "--max-learners=0"],
        ETCD_DEBUG="yes", ETCD_EXPERIMENTAL_MAX_LEARNERS="2")
    check.equal("URLs are trimmed and unique", sorted(listed(member)["client_urls"]), [member.client_url, "http://localhost:1"])
    check.equal("a size with a unit", [synod(member, "put", "k", "v" * size)[0] for size in (900, 1100)], [0, 1])
    log = member.log_tail(200)
    for text in ('"quota-backend-bytes":67108864', "--max-txn-ops=1_000_000 is out of range; using 100000", "using 100 ms",
                 "--auth-token-ttl=0 is out of range; using 300", "--bcrypt-cost=99 is out of range; using 10", "never be compacted"):
        check(f"logged: {text}", text in log, log)
    member.kill()
    for flag, status, text in (("--proxy=on", 1, "v2 proxy"), ("--max-txn-ops=-1", 2, "between"), ("--max-request-bytes=1XB", 2, "8MiB"),
                               ("--log-level=loud", 1, "--log-level must be"), ("--initial-cluster=,", 1, "initial cluster")):
        said = synod(member, "serve", *member.flags(), "--data-dir=refused", flag)
        check(f"refused: {flag}", said[0] == status and text in said[1], said)


def under_the_name_etcd(run, check):
    member, = run.cluster(1, name="etcd-name").members
    program = os.path.join(member.cluster.folder, "etcd")
    os.symlink(os.path.abspath(run.binary), program)
    launch(member, [program, "--advertise-client-urls=http://localhost:1", *member.flags(), "--quota-backend-bytes=0400000000"])
    check.equal("as etcd, the last list counts", listed(member)["client_urls"], [member.client_url])
    check("and a leading zero is octal", '"quota-backend-bytes":67108864' in member.log_tail(200))
    member.kill()


def files(run, check):
    member, = run.cluster(1, name="files").members
    authority, secure = Authority(member.cluster.folder, "ca"), f"https://127.0.0.1:{run.take_ports(1)[0]}"
    identity = authority.issue("own")
    for path in (authority.path, identity[1], identity[3]):
        with open(path, encoding="ascii") as file:
            write(member, path, as_on_windows(file.read()))
    config = write(member, "etcd.yml", as_on_windows(f"""name: from-file
version: 3.5.21
plugins: [{{name: a, options: {{b: [c]}}}}]
a: {{b: {{c: {{d: {{e: {{f: g}}}}}}}}}}
snapshot: {{schedule: daily}}
first: &first {{max-request-bytes: 0x400}}
second: &second {{max-request-bytes: 1000000, bcrypt-cost: 4}}
<<: [*first, *second]
data-dir: {member.data}
listen-client-urls: >
  {member.client_url},
  {secure}
advertise-client-urls: {member.client_url}
listen-peer-urls: {member.peer_url}
initial-advertise-peer-urls: {member.peer_url}
proxy: 'off'
client-transport-security:
  cert-file: {identity[1]}
  key-file: {identity[3]}
  trusted-ca-file: {authority.path}
"""))
    launch(member, [*run.server, "--config-file", config, "--name=a"], ETCD_NAME="b", ETCD_HEARTBEAT_INTERVAL="x", ETCD_CONFIG_FILE="y")
    check.equal("the file overrides a broken environment", listed(member)["name"], "from-file")
    check.equal("the first merged section wins", synod(member, "put", "k", "v" * 1100)[0], 1)
    check.equal("PEM files", synod(member, "put", "k", "v", "--endpoints", secure, "--cacert", authority.path, *identity)[0], 0)
    script, question = "then put a b\nthen put c d\n", "members vir ams tok\nclients vir 100%\n"
    check.equal("a transaction", synod(member, "txn", given=as_on_windows(script))[0], 0)
    check.equal("its value", synod(member, "get", "a", "--value-only"), (0, "b"))
    plain = synod(member, "plan", "-", given=question.encode())[1]
    check.equal("a plan", synod(member, "plan", "-", given=as_on_windows(question)), (0, plain))
    for arguments in (["txn"], ["plan", "-"], ["user", "add", "u"]):
        said = synod(member, *arguments, given=script.encode("utf-16"))
        check(f"{arguments[0]} names UTF-16", said[0] == 2 and "save it as UTF-8" in said[1], said)
    synod(member, "put", "file", given=as_on_windows("v\n"))
    check.equal("a value keeps its bytes", synod(member, "get", "file", "--value-only"), (0, "\ufeffv\r\n"))
    synod(member, "user", "add", "root", given=as_on_windows("secret\n"))
    synod(member, "user", "grant", "root", "root")
    check.equal("authentication is enabled", synod(member, "auth", "enable")[0], 0)
    check.equal("a password file", [synod(member, "get", "a", "--user", user)[0] for user in ("root:secret", "root:other")], [0, 1])
    member.kill()


def dashboard(run, check, member):
    page = browser.Browser(run)
    page.resize(1200)
    page.open(member.client_url)
    cluster.wait_until("the page shows the member", lambda: page.text().count(r"\u{202e}") >= 2)
    page.click("#to-data")
    cluster.wait_until("the page shows the key", lambda: r"\u{202e}" in page.text("#rows") and "value" in page.text("#rows"))
    markup = page.evaluate("document.documentElement.outerHTML")
    check("dashboard", not HIDDEN.search(markup) and not page.errors, (HIDDEN.findall(markup), page.errors))
    page.screenshot(f"{run.folder}/names.png")
    page.close()


def names(run, check):
    made = run.cluster(1, name="names")
    member, = made.members
    member.name = NAME
    jute.start(member, "--log-format=console", "--audit-log=all", "--zookeeper-words=*", "--zookeeper-reconfig")
    made.wait_ready()
    for command in ("member list", "status", "member rank N 2", "member remove N", "put N value", "get N", "watch N --rev 1 --count 1",
                    "queue push N job", "queue show", "queue show N", "user add N --no-password", "user list", "role add N",
                    "role grant N read N", "role get N", "user grant N N", "del N", "barrier close N", "barrier open N",
                    "get --limit N k"):
        said = synod(member, *(NAME if word == "N" else word for word in command.split()))[1]
        unnamed = command in ("status", "queue push N job", "member remove N", "del N")  # status shortens the name
        check(command, not HIDDEN.search(said) and (SHOWN in said or unnamed), repr(said))
    synod(member, "put", NAME, "value")
    said = synod(member, "get", NAME, "--json")[1]
    check("JSON decodes to the same key", not HIDDEN.search(said) and json.loads(said)["kvs"][0]["key"] == NAME, repr(said))
    check("status --json", not HIDDEN.search(synod(member, "status", "--json")[1]))
    check("metrics", not HIDDEN.search(str(cluster.http_get(member.client_url + "/metrics", 60)[1])))
    synod(member, "put", "text", "a\u200fb")
    check.equal("a value in a pipe is unchanged", synod(member, "get", "text"), (0, "text\ta\u200fb\n"))
    client = jute.Connection(member.zk_port)
    client("exists", "/a\u202eb", True)
    with socket.create_connection(("127.0.0.1", member.zk_port), timeout=60) as asking:
        asking.sendall(b"wchp")
        check("ZooKeeper's words", rb"/a\xe2\x80\xaeb" in asking.makefile("rb").read())
    client.close()
    if run.arguments.browser:
        dashboard(run, check, member)
    said = synod(member, "member", "add", "it's" + NAME, "--learner", "--peer-urls", f"http://127.0.0.1:{run.take_ports(1)[0]}")[1]
    word = re.search(r"--name (.*) \\\n", said)
    check("the command for a new member works in a shell", word and not HIDDEN.search(said) and
          subprocess.check_output(["bash", "-c", f"printf %s {word[1]}"]).decode() == "it's" + NAME, repr(said))
    log = member.log_tail(1000)
    check("the console log", r"\u202e" in log and not HIDDEN.search(log), HIDDEN.findall(log))


def test(run):
    check = cluster.Checks()
    for scene in (flag_values, under_the_name_etcd, files, names):
        scene(run, check)
    check.finish()


if __name__ == "__main__":
    parser = cluster.parser(__doc__)
    parser.add_argument("--browser", action="store_true", help="check the dashboard in Chromium")
    cluster.main(test, parser.parse_args())
